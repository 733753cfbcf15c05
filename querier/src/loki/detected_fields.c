/* The endpoints detected_fields and detected_field/NAME/values: the structured metadata of the
 * newest entries of a query, and what the parsers json and logfmt find in their lines. */
#include "loki_private.h"

#include "tide/base/number.h"
#include "tide/base/units.h"
#include "tide/codec/json_reader.h"
#include "tide/logql/pipeline.h"

#include <ctype.h>

#define FIELDS_DEFAULT 1000
/* Deeper fields get no path. */
#define PATH_KEYS_MAX 32u
#define SAMPLED "only the newest line_limit lines were read, so fields and values may be missing"

/* In the order in which they are tried. */
enum parser { JSON, LOGFMT, PARSERS, NO_PARSER = PARSERS };
static const char *const parser_names[PARSERS] = {"json", "logfmt"};

struct field {
    struct tide_label pair;
    enum parser parser;
    const struct tide_logs_hit *hit;
};

struct detector {
    struct list fields;
    struct tide_slice wanted; /* The name of the only field that is kept; empty: all. */
    struct tide_logql_runner *runners[PARSERS];
    struct tide_buf line;            /* As a batch has it. */
    const struct tide_logs_hit *hit; /* The current one. */
    struct tide_json_reader *json;
};

/* ---- Finding fields ---- */

static enum tide_err start_runners(struct detector *d)
{
    /* Pipelines only read their stages. */
    static struct tide_logql_stage stages[PARSERS] = {{.kind = TIDE_LOGQL_JSON},
                                                      {.kind = TIDE_LOGQL_LOGFMT}};
    struct call *call = d->fields.call;
    enum tide_err err = (d->json = tide_json_reader_new()) == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (int p = 0; p < PARSERS && err == TIDE_OK; p++) {
        const struct tide_logql_log log = {.stages = &stages[p], .stage_count = 1};
        const struct tide_logql_pipeline *pipeline;

        err = tide_logql_pipeline_new(&log, &TIDE_LOGQL_OUTPUT_ALL, call->memory.arena, &pipeline);
        if (err == TIDE_OK)
            err = tide_logql_runner_new(pipeline, &call->limits, &d->runners[p]);
    }
    return err;
}

static void add_field(struct detector *d, struct tide_label pair, enum parser parser)
{
    if (tide_slice_starts(pair.name, TIDE_SLICE("__error")) ||
        (d->wanted.len > 0 && !tide_slice_eq(pair.name, d->wanted)))
        return;
    pair.name = tide__list_text(&d->fields, pair.name);
    pair.value = tide__list_text(&d->fields, pair.value);
    (void)tide__list_add(&d->fields, &(struct field){pair, parser, d->hit});
}

/* Adds the fields that a parser finds in a batch of one line. Returns TIDE_END if the line has
 * another format. */
static enum tide_err parse(struct detector *d, enum parser parser,
                           const struct tide_logs_batch *batch)
{
    struct tide_logql_runner *runner = d->runners[parser];
    struct tide_logql_labels labels;
    struct tide_logql_row row;
    enum tide_err err = tide_logql_runner_begin(runner, batch, 0, 1, false);

    if (err == TIDE_OK)
        err = tide_logql_runner_next(runner, &row);
    if (err != TIDE_OK || row.error.len > 0)
        return err == TIDE_OK ? TIDE_END : err;
    labels = tide_logql_runner_labels(runner);
    for (size_t i = 0; i < labels.count; i++)
        if (labels.categories[i] == TIDE_LOGQL_PARSED)
            add_field(d, labels.pairs[i], parser);
    return TIDE_OK;
}

static enum tide_err detect(struct detector *d, const struct tide_logs_hit *hit)
{
    static const uint8_t end[1 + TIDE_LOGS_PADDING] = {'\n'};
    const uint32_t offsets[2] = {0, (uint32_t)hit->line.len + 1};
    struct tide_logs_batch batch = {
        .stream = hit->stream, .count = 1, .times_ns = &hit->time_ns, .line_offsets = offsets};
    enum tide_err err = TIDE_END;

    d->hit = hit;
    for (size_t i = 0; i < hit->metadata.count; i++)
        add_field(d, hit->metadata.pairs[i], NO_PARSER);
    for (size_t i = 0; i < hit->parsed.count; i++)
        add_field(d, hit->parsed.pairs[i], NO_PARSER);
    d->line.len = 0;
    tide_buf_slice(&d->line, hit->line);
    tide_buf_add(&d->line, end, sizeof(end));
    if (d->line.failed)
        return TIDE_ERR_NO_MEMORY;
    batch.lines = d->line.ptr;
    for (int p = 0; p < PARSERS && err == TIDE_END; p++)
        err = parse(d, (enum parser)p, &batch);
    return err == TIDE_OK || err == TIDE_END ? d->fields.err : err;
}

static int compare_fields(const void *a, const void *b)
{
    const struct field *x = a, *y = b;
    const int order = tide_slice_cmp(x->pair.name, y->pair.name);

    return order != 0 ? order : tide_slice_cmp(x->pair.value, y->pair.value);
}

/* ---- Paths in JSON. Logs Drilldown builds its filters from them. ---- */

/* Reads what the parser json makes of a key in a label name. The reader fails if the name differs.
 */
static void read_key(struct tide_reader *name, struct tide_slice key, bool is_first)
{
    key = tide_slice_trim(key);
    if (key.len > 0 && (!is_first || isdigit(key.ptr[0])) && tide_get_byte(name) != '_')
        tide_get_fail(name);
    for (size_t i = 0; i < key.len && !name->failed; i++)
        if ((key.ptr[i] & 0xc0) != 0x80 &&
            tide_get_byte(name) != (isalnum(key.ptr[i]) ? key.ptr[i] : '_'))
            tide_get_fail(name);
}

/* Continues a path of `depth` keys to the value for the rest of a name. Returns its length, or 0.
 */
static size_t find_path(const struct tide_json_value *object, struct tide_slice name, size_t depth,
                        struct tide_slice path[PATH_KEYS_MAX])
{
    if (object->type != TIDE_JSON_OBJECT)
        return object->type != TIDE_JSON_ARRAY && name.len == 0 ? depth : 0;
    TIDE_JSON_EACH_KEY (key, object) {
        struct tide_reader rest = tide_reader(name);
        size_t count;

        read_key(&rest, key->as.text, depth == 0);
        if (rest.failed || depth == PATH_KEYS_MAX)
            continue;
        path[depth] = key->as.text;
        count = find_path(key + 1, rest.rest, depth + 1, path);
        if (count > 0)
            return count;
    }
    return 0;
}

static void write_path(struct detector *d, struct tide_json *json, const struct field *field)
{
    const struct tide_slice name = field->pair.name, suffix = TIDE_SLICE(TIDE_LOGS_EXTRACTED);
    const struct tide_json_value *root = NULL;
    struct tide_slice path[PATH_KEYS_MAX];
    struct tide_diag ignored = {{0}};
    size_t count;

    if (tide_query_check(&d->fields.call->limits) != TIDE_OK ||
        tide_json_read(d->json, field->hit->line, &root, &ignored) != TIDE_OK)
        return;
    count = find_path(root, name, 0, path);
    if (count == 0 && tide_slice_ends(name, suffix))
        count = find_path(root, (struct tide_slice){name.ptr, name.len - suffix.len}, 0, path);
    if (count == 0)
        return;
    tide_json_field_array(json, "jsonPath");
    for (size_t i = 0; i < count; i++)
        tide_json_string(json, path[i]);
    tide_json_array_end(json);
}

/* ---- The response ---- */

/* A field gets the first of these types that all its values have. */
static const char *const type_names[] = {"int", "float", "boolean", "duration", "bytes", "string"};

/* Returns a bit for each type that a value has. */
static unsigned types_of(struct tide_slice value)
{
    int64_t integer;
    uint64_t bytes;
    double number;
    bool boolean;

    return (tide_number_parse_i64(value, &integer) ? 1u : 0) |
           (tide_units_parse_number(value, &number) ? 2u : 0) |
           (tide_http_api_parse_bool(value, &boolean) ? 4u : 0) |
           (tide_units_parse_duration(value, &integer) ? 8u : 0) |
           (tide_units_parse_bytes(value, &bytes) ? 16u : 0) | 32u;
}

/* Writes the first field of a sorted list, and returns how many items it has. */
static size_t write_field(struct detector *d, struct tide_json *json, const struct field *fields,
                          size_t count)
{
    const struct field *of_json = NULL; /* That of the first hit. */
    unsigned types = ~0u, parsers = 0;
    uint64_t cardinality = 0;
    size_t i = 0;

    for (; i < count && tide_slice_eq(fields[i].pair.name, fields[0].pair.name); i++) {
        parsers |= 1u << fields[i].parser;
        if (fields[i].parser == JSON && (of_json == NULL || fields[i].hit < of_json->hit))
            of_json = &fields[i];
        if (i == 0 || compare_fields(&fields[i - 1], &fields[i]) != 0) {
            types &= types_of(fields[i].pair.value);
            cardinality++;
        }
    }
    tide_json_object_begin(json);
    tide_json_field_string(json, "label", fields[0].pair.name);
    tide_json_field_str(json, "type", type_names[__builtin_ctz(types)]);
    tide_json_field_u64(json, "cardinality", cardinality);
    tide_json_key_str(json, "parsers");
    if (parsers == 1u << NO_PARSER) {
        tide_json_null(json);
    } else {
        tide_json_array_begin(json);
        for (int p = 0; p < PARSERS; p++)
            if (parsers & 1u << p)
                tide_json_str(json, parser_names[p]);
        tide_json_array_end(json);
    }
    if (of_json != NULL)
        write_path(d, json, of_json);
    tide_json_object_end(json);
    return i;
}

/* is_sample: the query may have more entries than were read. */
static void respond(struct detector *d, uint32_t limit, bool is_sample)
{
    const bool lists_values = d->wanted.len > 0;
    const struct field *fields = d->fields.items;
    struct tide_slice warnings[2] = {{NULL, 0}};
    size_t i = 0, warning_count = 0;
    struct response response;

    tide__list_sort(&d->fields, compare_fields, lists_values);
    tide__response_begin_bare(&response, d->fields.call);
    tide_json_field_array(&response.json, lists_values ? "values" : "fields");
    for (size_t written = 0; i < d->fields.count && written < limit; written++) {
        if (lists_values)
            tide_json_string(&response.json, fields[i++].pair.value);
        else
            i += write_field(d, &response.json, &fields[i], d->fields.count - i);
        tide__response_flush(&response);
    }
    tide_json_array_end(&response.json);
    tide_json_field_u64(&response.json, "limit", limit);
    if (is_sample)
        warnings[warning_count++] = TIDE_SLICE(SAMPLED);
    if (i < d->fields.count)
        warnings[warning_count++] = TIDE__TRUNCATED;
    tide__response_end(&response, warnings, warning_count, NULL, 0);
}

enum tide_err tide__loki_detected_fields(struct call *call)
{
    struct detector d = {.fields = {.call = call, .item_bytes = sizeof(struct field)},
                         .wanted = tide_http_path_arg(call->x)};
    struct loki_request request = {.run = tide__loki_run_query};
    struct tide_logs_result *result = NULL;
    uint32_t limit = FIELDS_DEFAULT;
    enum tide_err err = tide__loki_params(call, &request.params);

    if (err == TIDE_OK)
        err = tide__loki_entry_limit(call, "line_limit", &request.params);
    if (err == TIDE_OK)
        err = tide__param_count(call, "field_limit", &limit); /* The older name. */
    if (err == TIDE_OK)
        err = tide__param_count(call, "limit", &limit);
    if (err == TIDE_OK)
        err = tide__logql_admit(call, &request.params, true);
    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &result);
    if (err == TIDE_OK)
        err = start_runners(&d);
    for (size_t i = 0; err == TIDE_OK && i < result->hit_count; i++)
        err = detect(&d, &result->hits[i]);
    if (err == TIDE_OK)
        respond(&d, limit, result->hit_count >= request.params.limit);
    for (int p = 0; p < PARSERS; p++)
        tide_logql_runner_free(d.runners[p]);
    tide_json_reader_free(d.json);
    tide_buf_deinit(&d.line);
    tide__list_deinit(&d.fields);
    tide_logs_result_free(result);
    return err;
}
