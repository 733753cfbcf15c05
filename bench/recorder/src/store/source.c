#include "source_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/number.h"
#include "tide/base/text.h"

#include <stdarg.h>
#include <stdio.h>

/* Requests are sized for a few MiB. A response that is larger than this is cut off. */
#define RESPONSE_BYTES_MAX ((size_t)32 << 20)
#define PAUSE_MS_MAX 2000
#define RETRY_FOR_MS 30000
/* Longer queries would be refused by one of the stores. */
#define QUERY_BYTES_MAX 16384

enum tide_err tide__source_open(struct source *source)
{
    enum tide_err err = tide_loadtest_store_find(&source->store, source->diag);

    if (err != TIDE_OK)
        return err;
    if (source->at_ms == 0)
        source->at_ms = tide_clock_wall_ms() - source->store.kind->visible_after_ms;
    source->json = tide_json_reader_new();
    if (source->json == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* The store has responded once. From now on, a restart or a rate limit is waited out. */
    source->store.reader.retry_for_ms = RETRY_FOR_MS;
    err = tide_api_open(&source->store.reader, source->store.query_prefix, &source->api,
                        source->diag);
    source->api.is_browsing = true;
    return err;
}

void tide__source_close(struct source *source)
{
    tide_api_close(&source->api);
    tide_json_reader_free(source->json);
}

static enum tide_err malformed(const struct source *source)
{
    return tide_diag_err(source->diag, TIDE_ERR_INVALID,
                         "%s does not respond like the query API of Prometheus; check the URL",
                         tide_log_url(source->store.reader.url));
}

static enum tide_err check_status(const struct source *source,
                                  const struct tide_client_answer *answer)
{
    if (answer->status < 300)
        return TIDE_OK;
    /* Stores report their limits on series, samples and memory with these. */
    if (answer->status == 413 || answer->status == 422)
        return tide_diag_err(source->diag, TIDE_ERR_TOO_LARGE, "status %ld: %.200s", answer->status,
                             answer->text);
    return tide_diag_err(source->diag, TIDE_ERR_INVALID, "%s: status %ld: %.200s%s",
                         tide_log_url(source->store.reader.url), answer->status, answer->text,
                         answer->status == 404 ? "; check the URL, or give --query-url" : "");
}

/* VictoriaMetrics marks a response that lacks the series of some nodes. Others add a warning, also
 * if they have cut a list. */
static void note_warning(struct source *source, const struct tide_json_value *root)
{
    const struct tide_json_value *partial = tide_json_member(root, TIDE_SLICE("isPartial"));
    const struct tide_json_value *warnings = tide_json_member(root, TIDE_SLICE("warnings"));

    if (tide_json_is(partial, TIDE_JSON_BOOL) && partial->as.boolean)
        tide_diag_set(&source->warning, "the store said that a response was partial");
    if (tide_json_is(warnings, TIDE_JSON_ARRAY) && warnings->span > 1 &&
        warnings[1].type == TIDE_JSON_STRING)
        tide_diag_set(&source->warning, "the store warned: %.*s",
                      TIDE_SLICE_ARGS(warnings[1].as.text));
}

/* Sends a form, or a GET request if it is empty, and gets the member "data" of the response. */
static enum tide_err request(struct source *source, const char *path, struct tide_slice form,
                             const struct tide_json_value **out)
{
    struct tide_api *api = &source->api;
    struct tide_client_buffer body = {&api->answer, 0, RESPONSE_BYTES_MAX};
    const struct tide_client_sink sink = tide_client_buffer_sink(&body);
    const int64_t start_ms = tide_clock_mono_ms();
    const struct tide_json_value *root;
    struct tide_client_answer answer;
    enum tide_err err =
        form.len > 0 ? tide_client_post(api->client, path, form, &sink, &answer, source->diag)
                     : tide_client_get(api->client, path, &sink, &answer, source->diag);

    source->request_count++;
    /* So the store works for the recorder half of the time at most. */
    tide_clock_sleep_ms(tide_min_i64(tide_clock_mono_ms() - start_ms, PAUSE_MS_MAX));
    if (err == TIDE_OK)
        err = check_status(source, &answer);
    if (err != TIDE_OK)
        return err;
    source->received_bytes += api->answer.len;
    err = tide_json_read(source->json, tide_buf_view(&api->answer), &root, NULL);
    if (err == TIDE_ERR_TOO_LARGE)
        return tide_diag_err(source->diag, err, "the server's response is too large");
    if (err != TIDE_OK)
        return err == TIDE_ERR_INVALID ? malformed(source) : err;
    note_warning(source, root);
    *out = tide_json_member(root, TIDE_SLICE("data"));
    return *out == NULL ? malformed(source) : TIDE_OK;
}

enum tide_err tide__source_query(struct source *source, int64_t at_ms,
                                 const struct tide_json_value **out, const char *format, ...)
{
    struct tide_buf *form = &source->api.request;
    const struct tide_json_value *data = NULL;
    char query[QUERY_BYTES_MAX];
    char path[128];
    va_list arguments;
    int length;
    enum tide_err err;

    va_start(arguments, format);
    length = vsnprintf(query, sizeof(query), format, arguments);
    va_end(arguments);
    if (length < 0 || length >= QUERY_BYTES_MAX)
        return tide_diag_err(source->diag, TIDE_ERR_TOO_LARGE, "the selector is too long");
    (void)snprintf(path, sizeof(path), "%s/api/v1/query", source->api.prefix);
    tide_buf_reset(form);
    /* With `browse`, Tidemark does not count the query as a use of its metrics. */
    tide_buf_printf(form, "browse=1&time=%.3f&query=", (double)at_ms / 1000);
    tide_buf_percent_encoded(form, tide_slice_str(query));
    err = tide_buf_ok(form);
    if (err == TIDE_OK)
        err = request(source, path, tide_buf_view(form), &data);
    if (err != TIDE_OK)
        return err;
    *out = tide_json_member(data, TIDE_SLICE("result"));
    return tide_json_is(*out, TIDE_JSON_ARRAY) ? TIDE_OK : malformed(source);
}

static bool is_plain_name(struct tide_slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.ptr[i];
        const bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';

        if (!is_letter && (i == 0 || c < '0' || c > '9'))
            return false;
    }
    return true;
}

static void write_list_path(const struct source *source, struct tide_slice label,
                            const char *matchers, struct tide_buf *out)
{
    tide_buf_printf(out, "%s/api/v1/%s", source->api.prefix, label.len > 0 ? "label/" : "labels");
    if (is_plain_name(label))
        tide_buf_slice(out, label);
    else
        tide_buf_percent_encoded(out, label);
    tide_buf_printf(out, "%s?browse=1&start=%.3f&end=%.3f", label.len > 0 ? "/values" : "",
                    (double)(source->at_ms - SOURCE_LOOKBACK_MS) / 1000,
                    (double)source->at_ms / 1000);
    if (matchers != NULL) {
        tide_buf_str(out, "&match%5B%5D=%7B");
        tide_buf_percent_encoded(out, tide_slice_str(matchers));
        tide_buf_str(out, "%7D");
    }
    tide_buf_byte(out, 0);
}

enum tide_err tide__source_list(struct source *source, struct tide_slice label,
                                const char *matchers, const struct tide_json_value **out)
{
    struct tide_buf *path = &source->api.request;
    enum tide_err err;

    tide_buf_reset(path);
    write_list_path(source, label, matchers, path);
    err = tide_buf_ok(path);
    if (err == TIDE_OK)
        err = request(source, (const char *)path->ptr, TIDE_SLICE(""), out);
    if (err != TIDE_OK)
        return err;
    /* Some versions of Prometheus write an empty list as null, which has no items either. */
    if (!tide_json_is(*out, TIDE_JSON_ARRAY) && !tide_json_is(*out, TIDE_JSON_NULL))
        return malformed(source);
    TIDE_JSON_EACH_ITEM (item, *out) {
        if (item->type != TIDE_JSON_STRING)
            return malformed(source);
    }
    return TIDE_OK;
}

struct tide_slice tide__result_label(const struct tide_json_value *item, struct tide_slice name)
{
    const struct tide_json_value *value =
        tide_json_member(tide_json_member(item, TIDE_SLICE("metric")), name);

    return tide_json_is(value, TIDE_JSON_STRING) ? value->as.text : TIDE_SLICE("");
}

bool tide__json_quoted_number(const struct tide_json_value *value, double *out)
{
    return tide_json_is(value, TIDE_JSON_STRING) && tide_number_parse(value->as.text, out);
}

struct tide_labels tide__result_labels(const struct source *source,
                                       const struct tide_json_value *metric,
                                       struct tide_label *pairs)
{
    size_t count = 0;

    TIDE_JSON_EACH_KEY (name, metric) {
        if (name[1].type == TIDE_JSON_STRING && name[1].as.text.len > 0 &&
            !tide_slice_eq(name->as.text, source->replica_label))
            pairs[count++] = (struct tide_label){name->as.text, name[1].as.text};
    }
    tide_labels_sort(pairs, count);
    return (struct tide_labels){pairs, count};
}

uint32_t tide__result_count(const struct tide_json_value *item)
{
    const struct tide_json_value *sample = tide_json_member(item, TIDE_SLICE("value"));
    double count;

    if (!tide_json_is(sample, TIDE_JSON_ARRAY) || sample->span != 3 ||
        !tide__json_quoted_number(sample + 2, &count))
        return 0;
    return count >= 0 && count <= UINT32_MAX ? (uint32_t)count : 0;
}

uint32_t tide__result_first_count(const struct tide_json_value *result)
{
    return result->span > 1 ? tide__result_count(result + 1) : 0;
}

static void write_label(struct tide_buf *out, struct tide_slice name)
{
    if (is_plain_name(name))
        tide_buf_slice(out, name);
    else
        tide_print_quoted(out, name);
}

/* Moves a text into an arena, as a string. */
static const char *take_text(struct tide_arena *arena, struct tide_buf *text)
{
    const char *copy = NULL;

    tide_buf_byte(text, 0);
    if (!text->failed)
        copy = (const char *)tide_arena_copy(arena, tide_buf_view(text)).ptr;
    tide_buf_deinit(text);
    return copy;
}

const char *tide__label_text(struct tide_arena *arena, struct tide_slice name)
{
    struct tide_buf text = {0};

    write_label(&text, name);
    return take_text(arena, &text);
}

const char *tide__matchers_with(struct tide_arena *arena, const char *matchers,
                                struct tide_slice name, enum tide_match_op op,
                                struct tide_slice value)
{
    static const char *const operators[] = {[TIDE_MATCH_EQ] = "=",
                                            [TIDE_MATCH_NE] = "!=",
                                            [TIDE_MATCH_RE] = "=~",
                                            [TIDE_MATCH_NRE] = "!~"};
    struct tide_buf text = {0};

    if (matchers == NULL)
        return NULL;
    if (matchers[0] != 0)
        tide_buf_printf(&text, "%s,", matchers);
    write_label(&text, name);
    tide_buf_str(&text, operators[op]);
    tide_print_quoted(&text, value);
    return take_text(arena, &text);
}

void tide__regex_add(struct tide_buf *regex, bool is_first, struct tide_slice value)
{
    if (!is_first)
        tide_buf_byte(regex, '|');
    for (size_t i = 0; i < value.len; i++) {
        if (value.ptr[i] != 0 && strchr("\\.+*?()|[]{}^$", value.ptr[i]) != NULL)
            tide_buf_byte(regex, '\\');
        tide_buf_byte(regex, value.ptr[i]);
    }
}
