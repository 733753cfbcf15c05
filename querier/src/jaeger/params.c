/* Reads the parameters of Jaeger's APIs: times, kinds and searches. */
#include "jaeger_private.h"

#include "tide/base/clock.h"
#include "tide/base/number.h"
#include "tide/codec/json_reader.h"

#include <ctype.h>

#define NS_PER_US 1000
/* Jaeger's defaults for a search. */
#define SEARCH_RANGE_NS (INT64_C(48) * 3600000 * TIDE_NS_PER_MS)
#define SEARCH_LIMIT 100u
/* Each tag is compared with all attributes of a span. */
#define TAGS_MAX 100u

/* ---- Times and names ---- */

enum tide_err tide__jaeger_time(struct call *call, const char *name, int64_t unit_ns, int64_t *ns)
{
    const struct tide_slice text = tide__param_text(call, name);
    int64_t value;

    if (text.len == 0)
        return TIDE_OK;
    if (!tide_number_parse_i64(text, &value))
        return tide__param_invalid(call, name,
                                   unit_ns == NS_PER_US ? "an integer in microseconds"
                                                        : "an integer in milliseconds");
    *ns = value < 0 ? 0 : value > TIDE__TIME_NS_MAX / unit_ns ? TIDE__TIME_NS_MAX : value * unit_ns;
    return TIDE_OK;
}

static int64_t before(int64_t time_ns, int64_t range_ns)
{
    return time_ns > range_ns ? time_ns - range_ns : 0;
}

enum tide_err tide__jaeger_lookback(struct call *call, int64_t lookback_ms, int64_t *start_ns,
                                    int64_t *end_ns)
{
    int64_t lookback_ns = lookback_ms * TIDE_NS_PER_MS;
    enum tide_err err = tide__jaeger_time(call, "lookback", TIDE_NS_PER_MS, &lookback_ns);

    *end_ns = tide_clock_wall_ns();
    if (err == TIDE_OK)
        err = tide__jaeger_time(call, "endTs", TIDE_NS_PER_MS, end_ns);
    *start_ns = before(*end_ns, lookback_ns);
    return err;
}

static enum tide_err check_order(struct call *call, const char *start_name, const char *end_name,
                                 int64_t start_ns, int64_t end_ns)
{
    if (start_ns <= end_ns)
        return TIDE_OK;
    return tide_diag_err(&call->diag, TIDE_ERR_INVALID, "%s must not be after %s", start_name,
                         end_name);
}

const char *tide__jaeger_v3_name(struct call *call, const char *name)
{
    char *snake = tide_arena_new_array(call->memory.arena, strlen(name) + 1, 2);

    if (snake == NULL)
        return name;
    for (size_t from = 0, to = 0; name[from] != '\0'; from++) {
        if (isupper((unsigned char)name[from]))
            snake[to++] = '_';
        snake[to++] = (char)tolower((unsigned char)name[from]);
    }
    return tide__param_text(call, name).len == 0 && tide__param_text(call, snake).len > 0 ? snake
                                                                                          : name;
}

enum tide_err tide__jaeger_v3_range(struct call *call, const char *start_name, const char *end_name,
                                    int64_t *start_ns, int64_t *end_ns)
{
    enum tide_err err;

    *start_ns = *end_ns = -1;
    err = tide__param_time_ns(call, tide__jaeger_v3_name(call, start_name), start_ns);
    if (err == TIDE_OK)
        err = tide__param_time_ns(call, tide__jaeger_v3_name(call, end_name), end_ns);
    if (err == TIDE_OK && (*start_ns < 0 || *end_ns < 0))
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID, "%s and %s are required", start_name,
                             end_name);
    return err == TIDE_OK ? check_order(call, start_name, end_name, *start_ns, *end_ns) : err;
}

enum tide_err tide__jaeger_kind(struct call *call, struct tide_slice text, uint8_t *out)
{
    for (*out = 0; *out <= TIDE_SPAN_KIND_CONSUMER; (*out)++)
        if (tide_slice_eq(text, tide_slice_str(tide__span_kind_name(*out))))
            return TIDE_OK;
    return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                         "invalid parameter \"spanKind\": \"%.*s\" is none of unspecified, "
                         "internal, server, client, producer and consumer",
                         TIDE_SLICE_ARGS(tide_slice_cut_utf8(text, 100)));
}

/* ---- Tags ---- */

static enum tide_err add_tag(struct list *tags, struct tide_slice key, struct tide_slice value)
{
    const struct tide_attribute tag = {
        tide__list_text(tags, key),
        {.type = TIDE_ATTRIBUTE_STRING, .bytes = tide__list_text(tags, value)}};

    if (tags->count == TAGS_MAX)
        return tide_diag_err(&tags->call->diag, TIDE_ERR_INVALID,
                             "a search may have at most %u tags", TAGS_MAX);
    return tide__list_add(tags, &tag) ? TIDE_OK : tags->err;
}

static enum tide_err add_json_tags(struct list *tags, const char *name, struct tide_slice text)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    const struct tide_json_value *object = NULL;
    struct tide_diag diag = {{0}};
    enum tide_err err =
        reader == NULL ? TIDE_ERR_NO_MEMORY : tide_json_read(reader, text, &object, &diag);
    bool is_valid = err == TIDE_OK && tide_json_is(object, TIDE_JSON_OBJECT);

    if (is_valid) {
        TIDE_JSON_EACH_KEY (key, object) {
            is_valid &= tide_json_is(key + 1, TIDE_JSON_STRING);
            if (is_valid && err == TIDE_OK)
                err = add_tag(tags, key->as.text, key[1].as.text);
        }
    }
    tide_json_reader_free(reader);
    if (is_valid || err == TIDE_ERR_NO_MEMORY)
        return err;
    return tide__param_invalid(tags->call, name, "a JSON object whose values are strings");
}

/* Reads JSON objects from the parameter `name`, and KEY:VALUE from the parameter tag. */
static enum tide_err read_tags(struct call *call, const char *name, struct list *tags)
{
    struct tide_slice text;
    enum tide_err err = TIDE_OK;

    for (size_t at = 0; err == TIDE_OK && tide_http_param_next(call->x, name, &at, &text);)
        if (text.len > 0)
            err = add_json_tags(tags, name, text);
    for (size_t at = 0; err == TIDE_OK && tide_http_param_next(call->x, "tag", &at, &text);) {
        const size_t colon = tide_slice_find(text, TIDE_SLICE(":"));

        if (colon == SIZE_MAX)
            return tide__param_invalid(call, "tag", "KEY:VALUE");
        err = add_tag(tags, (struct tide_slice){text.ptr, colon},
                      (struct tide_slice){text.ptr + colon + 1, text.len - colon - 1});
    }
    return err;
}

/* ---- Searches ---- */

/* The names of the parameters of a search. */
struct search_names {
    const char *service, *operation, *duration_min, *duration_max, *tags, *limit;
};

static struct search_names v3_names(struct call *call)
{
    const char *depth = tide__jaeger_v3_name(call, "query.searchDepth");

    return (struct search_names){tide__jaeger_v3_name(call, "query.serviceName"),
                                 tide__jaeger_v3_name(call, "query.operationName"),
                                 tide__jaeger_v3_name(call, "query.durationMin"),
                                 tide__jaeger_v3_name(call, "query.durationMax"),
                                 "query.attributes",
                                 tide__param_text(call, depth).len > 0 ? depth
                                                                       : "query.num_traces"};
}

static enum tide_err read_range(struct call *call, bool is_v3, int64_t *start_ns, int64_t *end_ns)
{
    enum tide_err err;

    if (is_v3)
        return tide__jaeger_v3_range(call, "query.startTimeMin", "query.startTimeMax", start_ns,
                                     end_ns);
    *end_ns = tide_clock_wall_ns();
    err = tide__jaeger_time(call, "end", NS_PER_US, end_ns);
    *start_ns = before(*end_ns, SEARCH_RANGE_NS);
    if (err == TIDE_OK)
        err = tide__jaeger_time(call, "start", NS_PER_US, start_ns);
    *end_ns += NS_PER_US - 1; /* Responses round the start of a span down. */
    return err == TIDE_OK ? check_order(call, "start", "end", *start_ns, *end_ns) : err;
}

enum tide_err tide__jaeger_search(struct call *call, bool is_v3, bool whole_traces,
                                  struct tide_traces_result **out)
{
    const struct search_names names =
        is_v3 ? v3_names(call) : (struct search_names){"service",     "operation", "minDuration",
                                                       "maxDuration", "tags",      "limit"};
    struct list tags = {.call = call, .item_bytes = sizeof(struct tide_attribute)};
    struct tide_traces_criteria filter = {.service = tide__param_text(call, names.service),
                                          .name = tide__param_text(call, names.operation)};
    struct traces_request request = {.kind = TIDE__TRACES_SEARCH,
                                     .search = {.filter = &filter, .whole_traces = whole_traces}};
    enum tide_err err = read_range(call, is_v3, &request.params.start_ns, &request.params.end_ns);

    request.params.end_ns++; /* The engine's end is exclusive. */
    if (err == TIDE_OK && tide__param_text(call, "query.filter").len > 0)
        err = tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                            "the parameter \"query.filter\" is not supported: use "
                            "\"query.attributes\", or TraceQL in Tempo's API");
    if (err == TIDE_OK)
        err = tide__traces_durations(call, names.duration_min, names.duration_max,
                                     &filter.duration_min_ns, &filter.duration_max_ns);
    if (err == TIDE_OK)
        err = tide__traces_limit(call, names.limit, SEARCH_LIMIT, &request.search.limit);
    if (err == TIDE_OK)
        err = read_tags(call, names.tags, &tags);
    filter.tags = tags.items;
    filter.tag_count = tags.count;
    if (err == TIDE_OK)
        err = tide__traces_run(call, &request, out);
    tide__list_deinit(&tags);
    return err;
}
