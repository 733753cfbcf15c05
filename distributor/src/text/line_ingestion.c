#include "line_ingestion_private.h"

#include "content_negotiation_private.h"
#include "write_request_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/base/units.h"
#include "tide/formats/text_labels.h"

#include <stdio.h>

/* Maximum number of bytes of a line that a message quotes. */
#define QUOTE_BYTES_MAX 200
/* Lines may have this many times the labels that a series may have, because those without a value
 * do not count. */
#define EMPTY_LABELS_FACTOR 4u

/* ---- Messages ---- */

static struct tide_slice find_line(struct tide_slice body, uint32_t number)
{
    const uint8_t *end;

    while (--number > 0 && body.len > 0 && (end = memchr(body.ptr, '\n', body.len)) != NULL)
        body = (struct tide_slice){end + 1, body.len - (size_t)(end + 1 - body.ptr)};
    return tide_slice_split(&body, '\n');
}

bool tide__lines_print(struct tide__stager *s, struct tide_slice body, uint32_t index,
                       struct tide_buf *out)
{
    const struct tide_slice line = tide_slice_trim(find_line(body, index));
    const struct tide_slice quoted = tide_slice_cut_utf8(line, QUOTE_BYTES_MAX);

    (void)s;
    tide_buf_printf(out, "line %u", index);
    if (!tide_slice_is_utf8(quoted))
        return true;
    tide_buf_printf(out, ", %.*s%s", TIDE_SLICE_ARGS(quoted), quoted.len < line.len ? "..." : "");
    return true;
}

/* Names a line in the response, if it is the first with an error. */
static void name_line(struct tide__lines *lines, uint32_t line, const char *why)
{
    struct tide_diag *diag = &lines->s->outcome->diag;
    struct tide_buf name = {0};

    if (diag->text[0] != '\0')
        return;
    (void)tide__lines_print(lines->s, tide_buf_view(&lines->s->decoded), line, &name);
    tide_diag_set(diag, "%.*s: %s", TIDE_SLICE_ARGS(tide_buf_view(&name)), why);
    tide_buf_deinit(&name);
}

void tide__lines_reject(struct tide__lines *lines, uint32_t line, uint32_t samples, const char *why)
{
    struct tide__write_outcome *outcome = lines->s->outcome;

    outcome->client_errors.counts[TIDE__CLIENT_ERROR_LINE_INVALID]++;
    outcome->series_refused++;
    tide__outcome_reject(outcome, TIDE__CLIENT_ERROR_LINE_INVALID, samples);
    name_line(lines, line, why);
}

/* Rejects a sample whose timestamp is in the wrong unit, and returns true then. */
static bool rejects_time(struct tide__lines *lines, const struct tide__line_sample *sample)
{
    struct tide_diag why = {{0}};

    if (!tide__stager_rejects_time(lines->s, sample->ts_ms, lines->head->unit_ns, &why))
        return false;
    name_line(lines, sample->line, why.text);
    return true;
}

/* ---- Series ---- */

/* Adds the labels of the head to those of a series. pairs has room for them. */
static void add_request_labels(const struct tide__lines_params *head, struct tide_label *pairs,
                               size_t *count)
{
    const size_t sent = *count;

    for (size_t i = 0; i < head->label_count; i++) {
        size_t at = 0;

        while (at < sent && !tide_slice_eq(pairs[at].name, head->labels[i].name))
            at++;
        pairs[at < sent ? at : (*count)++] = head->labels[i];
    }
    for (size_t i = 0; i < TIDE__FALLBACK_LABELS; i++) {
        const struct tide_label fallback = head->fallbacks[i];

        if (fallback.value.len > 0 &&
            tide_labels_get((struct tide_labels){pairs, *count}, fallback.name).len == 0)
            pairs[(*count)++] = fallback;
    }
}

/* Finds the shard and the reference of a series. Returns TIDE_END if it is not stored: relabeling
 * drops it, or its labels are bad or its owner is above its share, which has been counted. */
static enum tide_err locate(struct tide__lines *lines, const struct tide__line_sample *sample,
                            uint32_t *shard, uint32_t *ref)
{
    struct tide__stager *s = lines->s;
    struct tide_diag diag = {{0}};
    struct tide_label *pairs = lines->pairs;
    const char *why = NULL;
    size_t count;
    enum tide_err err;

    if (tide__stager_find(s, sample->key, true, shard, ref)) {
        s->outcome->samples_dropped += tide__stager_known(*ref) == TIDE_END;
        return tide__stager_known(*ref);
    }
    tide_arena_reset(lines->arena);
    err = lines->labels(lines, sample->series, &count, &why);
    if (err == TIDE_OK) {
        add_request_labels(lines->head, pairs, &count);
        why = tide_text_series_validate(pairs, &count, &s->limits);
    }
    if (err == TIDE_OK && why == NULL) {
        const struct tide_labels labels = {pairs, count};
        const struct tide_hash128 identity =
            tide_labels_identity(s->body->tenant, labels, s->options.identity_seed);
        const struct tide__metered_item item = {
            .index = sample->line, .count = 1, .amount = 1, .time_ms = sample->ts_ms};

        err = tide__stager_add_series(s, sample->key, identity, labels, &item, shard, ref, &diag);
        if (err == TIDE_ERR_LIMIT)
            return TIDE_END;
        s->outcome->samples_dropped += err == TIDE_END;
        why = diag.text;
    }
    if (err == TIDE_OK && why != NULL && why != diag.text)
        err = TIDE_ERR_INVALID;
    if (err != TIDE_ERR_INVALID)
        return err;
    lines->refused_line = sample->line;
    tide__lines_reject(lines, sample->line, 1, why);
    return TIDE_END;
}

/* ---- Samples ---- */

struct staged_sample {
    uint32_t index; /* In the push for its shard. */
    uint32_t fraction_ns;
};

/* Returns a hash of the series of a sample. Lines with different texts may belong to one series,
 * for example if a label is dropped. Their shard reports that as a conflict, so only the pass that
 * replaces values has to read their labels. */
static struct tide_hash128 series_key(struct tide__lines *lines,
                                      const struct tide__line_sample *sample)
{
    const struct tide__stager *s = lines->s;
    struct tide_labels labels = {lines->pairs, 0};
    const char *why = NULL;
    size_t count;

    if (!s->body->replaces)
        return sample->key;
    tide_arena_reset(lines->arena);
    if (lines->labels(lines, sample->series, &count, &why) != TIDE_OK)
        return sample->key;
    add_request_labels(lines->head, lines->pairs, &count);
    if (tide_text_series_validate(lines->pairs, &count, &s->limits) != NULL)
        return sample->key;
    labels.count = count;
    if (tide_tenant_relabel_apply(&s->rules, labels, lines->arena, &labels) != TIDE_OK)
        return sample->key;
    return tide_labels_identity(s->body->tenant, labels, s->options.identity_seed);
}

/* Keeps only one value if the request has had a sample of this series and millisecond
 * already, and returns true then. Otherwise remembers the sample, which must be staged next. */
static bool deduplicate(struct tide__lines *lines, const struct tide__line_sample *sample,
                        uint32_t shard)
{
    struct tide_push_builder *builder = &tide__stager_stage(lines->s, shard)->builder;
    const struct tide_slice time = {(const uint8_t *)&sample->ts_ms, sizeof(sample->ts_ms)};
    const struct tide_hash128 series = series_key(lines, sample);
    struct tide_hash128 key = tide_hash128(time, series.lo);
    struct staged_sample staged = {builder->sample_count, sample->fraction_ns}, *earlier;
    uint32_t at;
    bool differs;

    key.hi ^= series.hi;
    if (lines->staged.failed || builder->values.failed)
        return false;
    if (!tide__ref_cache_get(lines->staged_indexes, key, &shard, &at)) {
        tide__ref_cache_put(lines->staged_indexes, key, shard,
                            (uint32_t)(lines->staged.len / sizeof(staged)));
        tide_buf_add(&lines->staged, &staged, sizeof(staged));
        return false;
    }
    earlier = (struct staged_sample *)(void *)lines->staged.ptr + at;
    /* After a split, the cache may have named another shard for the earlier sample. */
    builder = &tide__stager_stage(lines->s, shard)->builder;
    differs = !builder->values.failed &&
              memcmp(builder->values.ptr + earlier->index * sizeof(sample->bits), &sample->bits,
                     sizeof(sample->bits)) != 0;
    if (differs && !lines->s->body->protocol->last_write_wins) {
        tide__lines_reject(lines, sample->line, 1, tide_err_text(TIDE_ERR_DUPLICATE_TIMESTAMP));
        return true;
    }
    /* In InfluxDB, too, a point replaces one with exactly the same time. */
    tide__client_errors_note_ignored(&lines->s->outcome->client_errors,
                                     differs && sample->fraction_ns != earlier->fraction_ns,
                                     "of the points of a series in one millisecond, only the last "
                                     "one is stored");
    if (!builder->values.failed && sample->fraction_ns >= earlier->fraction_ns) {
        earlier->fraction_ns = sample->fraction_ns;
        memcpy(builder->values.ptr + earlier->index * sizeof(sample->bits), &sample->bits,
               sizeof(sample->bits));
    }
    lines->s->outcome->samples_superseded++;
    return true;
}

static enum tide_err add_histogram(struct tide__stager *s, struct tide__shard_stage *stage,
                                   uint32_t ref, const struct tide__line_sample *sample)
{
    const size_t before = stage->builder.histograms.len;

    tide_push_add_histogram(&stage->builder, ref, sample->ts_ms, sample->histogram);
    tide_buf_add(&stage->histogram_items, &sample->line, sizeof(sample->line));
    s->staged_bytes += stage->builder.histograms.len - before;
    return tide__stager_fits(s, stage);
}

enum tide_err tide__lines_add(struct tide__lines *lines, const struct tide__line_sample *sample)
{
    struct tide__stager *s = lines->s;
    struct tide__shard_stage *stage;
    uint32_t shard, ref;
    enum tide_err err;

    if (++lines->sample_count > s->limits.samples_max) {
        s->outcome->diag.text[0] = '\0';
        return tide_diag_err(&s->outcome->diag, TIDE_ERR_TOO_LARGE,
                             "more than %u samples in one body", s->limits.samples_max);
    }
    if (!tide__time_is_ordinary(sample->ts_ms) && rejects_time(lines, sample))
        return TIDE_OK;
    err = locate(lines, sample, &shard, &ref);
    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    if (sample->histogram != NULL)
        return add_histogram(s, tide__stager_stage(s, shard), ref, sample);
    if (lines->staged_indexes != NULL && deduplicate(lines, sample, shard))
        return TIDE_OK;
    stage = tide__stager_stage(s, shard);
    tide_push_add_sample(&stage->builder, ref, sample->ts_ms, sample->bits);
    tide_buf_add(&stage->items, &sample->line, sizeof(sample->line));
    if (sample->exemplar != NULL) {
        const size_t before = stage->builder.exemplars.len;

        tide_push_add_exemplar(&stage->builder, ref, sample->exemplar);
        s->staged_bytes += stage->builder.exemplars.len - before;
    }
    return tide__stager_fits(s, stage);
}

/* Returns a seed that differs for requests whose heads give other labels. */
static uint64_t seed_of(const struct tide__lines *lines)
{
    const struct tide__lines_params *head = lines->head;
    uint64_t seed = lines->s->wire_seed + 1;

    for (size_t i = 0; i < head->label_count; i++)
        seed = tide_hash64(head->labels[i].value, tide_hash64(head->labels[i].name, seed));
    for (size_t i = 0; i < TIDE__FALLBACK_LABELS; i++)
        seed = tide_hash64(head->fallbacks[i].value, seed);
    return seed;
}

enum tide_err tide__lines_stage(struct tide__lines *lines, struct tide_slice body,
                                enum tide_err (*read)(struct tide__lines *lines,
                                                      struct tide_slice body))
{
    enum tide_err err;

    lines->head = lines->s->body->lines;
    lines->seed = seed_of(lines);
    lines->pairs_max = (size_t)lines->s->limits.labels_per_series_max * EMPTY_LABELS_FACTOR;
    lines->pairs = tide_mem_array(
        lines->pairs_max + TIDE__REQUEST_LABELS_MAX + TIDE__FALLBACK_LABELS, sizeof(*lines->pairs));
    lines->arena = tide_arena_new(0);
    err = lines->pairs == NULL || lines->arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    if (err == TIDE_OK && (lines->s->body->protocol->last_write_wins || lines->s->body->replaces))
        err = tide__ref_cache_new(lines->s->limits.samples_max, &lines->staged_indexes);
    if (err == TIDE_OK) {
        tide__ref_cache_begin(lines->s->options.cache);
        err = read(lines, body);
        tide__ref_cache_end(lines->s->options.cache);
    }
    tide__ref_cache_free(lines->staged_indexes);
    tide_buf_deinit(&lines->staged);
    tide_arena_free(lines->arena);
    tide_mem_free(lines->pairs);
    return err;
}

/* ---- Heads ---- */

enum tide_err tide__lines_label(struct tide__lines_params *head, struct tide_slice name,
                                struct tide_slice value, struct tide_diag *diag)
{
    for (size_t i = 0; i < head->label_count; i++)
        if (tide_slice_eq(head->labels[i].name, name))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "duplicate label %.*s",
                                 TIDE_SLICE_ARGS(name));
    if (name.len == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a label for all series has no name");
    if (head->label_count == TIDE__REQUEST_LABELS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "more than %u labels for all series",
                             TIDE__REQUEST_LABELS_MAX);
    head->labels[head->label_count++] = (struct tide_label){name, value};
    return TIDE_OK;
}

/* Reads the parameters extra_label, each with NAME=VALUE. */
static enum tide_err read_extra_labels(struct tide__lines_params *head, struct tide_diag *diag)
{
    struct tide_label label;
    enum tide_err err;
    size_t at = 0;

    do {
        err = tide__next_extra_label(head->x, &at, &label, diag);
        if (err == TIDE_OK)
            err = tide__lines_label(head, label.name, label.value, diag);
    } while (err == TIDE_OK);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Responds, and frees the parsed headers and parameters. */
static void respond(void *context, int status, const char *content_type, struct tide_buf *body)
{
    struct tide__lines_params *head = context;
    struct tide_http_exchange *x = head->x;

    tide_arena_free(head->arena);
    tide_http_respond(x, status, content_type, body);
}

static void add_token(void *context, const char *token)
{
    const struct tide__lines_params *head = context;

    tide_http_add_header(head->x, TIDE__TOKEN_HEADER, token);
}

static struct tide__lines_params *params_new(struct tide_http_exchange *x)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__lines_params *head =
        arena == NULL ? NULL : tide_arena_new_array(arena, 1, sizeof(*head));

    if (head == NULL) {
        tide_arena_free(arena);
        return NULL;
    }
    head->x = x;
    head->arena = arena;
    head->unit_ns = TIDE_NS_PER_MS;
    head->now_ms = tide_clock_wall_ms();
    return head;
}

void tide__lines_handle(struct tide_distributor *distributor, struct tide_http_exchange *x,
                        const struct tide__protocol *protocol,
                        enum tide_err (*head_read)(struct tide__lines_params *head,
                                                   struct tide_diag *diag))
{
    const struct tide_slice encoding = tide_http_header(x, "Content-Encoding");
    struct tide__write_caller caller = tide__http_caller(x);
    struct tide__lines_params *head = params_new(x);
    struct tide__write_body body = {.protocol = protocol,
                                    .bytes = tide_http_body(x),
                                    .encoding = TIDE_ENCODING_IDENTITY,
                                    .is_text = true,
                                    .lines = head};
    struct tide_diag diag = {{0}};
    struct tide_buf empty = {0};
    enum tide_err err;

    if (head == NULL) {
        tide_http_respond(x, 503, "text/plain; charset=utf-8", &empty);
        return;
    }
    caller.context = head;
    caller.respond = respond;
    caller.token = add_token;
    err = tide_tenant_of(x, &body.tenant, &diag);
    if (err == TIDE_OK && !tide_slice_eq(tide_http_method(x), TIDE_SLICE("DELETE")))
        err = tide_http_require_length(x, &diag);
    if (err == TIDE_OK)
        err = tide__negotiate_encoding(encoding, &body.encoding, &diag);
    if (err == TIDE_OK)
        err = head_read(head, &diag);
    if (err == TIDE_OK)
        err = read_extra_labels(head, &diag);
    if (err == TIDE_OK)
        err = tide_http_params_check(x, &diag);
    tide__write(distributor, &caller, &body, err, &diag);
}
