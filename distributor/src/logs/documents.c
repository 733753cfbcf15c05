/* Bodies of lines: plain text, NDJSON, and Elasticsearch's _bulk. A JSON document is stored as the
 * line that it is; it is parsed only for its time and for the fields that become labels.
 * Source: Elasticsearch's documentation, "Bulk API". */
#include "decoders_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"

/* Gets the next line that is not empty, without its LF or CR LF. */
static bool next_line(const struct tide__logs_batch *batch, struct tide_slice *rest,
                      struct tide_slice *out)
{
    while (rest->len > 0 && batch->base.err == TIDE_OK) {
        *out = tide_slice_split(rest, '\n');
        out->len -= out->len > 0 && out->ptr[out->len - 1] == '\r';
        if (out->len > 0)
            return true;
    }
    return false;
}

/* ---- Documents ---- */

/* Returns the object that a line is, which is valid until the next one is parsed, or NULL. */
static const struct tide_json_value *parse_object(struct tide__logs_batch *batch,
                                                  struct tide_slice line)
{
    const struct tide_json_value *root = NULL;

    if (tide_slice_starts(tide_slice_trim(line), TIDE_SLICE("{")) &&
        tide_json_read(batch->base.json, line, &root, NULL) == TIDE_ERR_NO_MEMORY)
        tide__bulk_fail(&batch->base, TIDE_ERR_NO_MEMORY);
    return root;
}

/* Returns a field of a document, or NULL. A dot is a part of a key, or leads into an object. */
static const struct tide_json_value *find_field(const struct tide_json_value *object,
                                                struct tide_slice path)
{
    while (object != NULL && path.len > 0) {
        const struct tide_json_value *value = tide_json_member(object, path);

        if (value != NULL || memchr(path.ptr, '.', path.len) == NULL)
            return value;
        object = tide_json_member(object, tide_slice_split(&path, '.'));
    }
    return NULL;
}

/* Reads a time in RFC 3339, or in seconds, milliseconds, microseconds or nanoseconds since 1970.
 * The unit is the one with which a number lies between the years 2001 and 2261. */
static bool read_time(const struct tide_json_value *value, int64_t *out_ns)
{
    int64_t whole = 0;
    double fraction = 0;

    if (tide_json_is(value, TIDE_JSON_STRING) && !tide_number_parse_i64(value->as.text, &whole))
        return tide_time_parse_rfc3339_ns(value->as.text, out_ns);
    if (tide_json_is(value, TIDE_JSON_INTEGER))
        whole = value->as.integer;
    if (tide_json_is(value, TIDE_JSON_REAL) && value->as.real > 0 && value->as.real < 9e18) {
        whole = (int64_t)value->as.real;
        fraction = value->as.real - (double)whole;
    }
    for (int64_t unit_ns = 1; unit_ns <= 1000000000; unit_ns *= 1000) {
        if (whole < INT64_C(1000000000000000000) / unit_ns || whole >= INT64_MAX / unit_ns)
            continue;
        /* A float64 has the time of today to less than a microsecond. */
        *out_ns = whole * unit_ns + (int64_t)(fraction * (double)unit_ns / 1000 + 0.5) * 1000;
        return true;
    }
    return false;
}

/* Returns the time of a document, which may be NULL, or else that of its arrival. */
static int64_t time_of(struct tide__logs_batch *batch, const struct tide_json_value *document,
                       const struct tide__logs_params *params)
{
    static const char *const usual[] = {"@timestamp", "timestamp", "time", "ts", "timereported"};
    int64_t time_ns = 0;

    if (params->time_field.len > 0) {
        if (!read_time(find_field(document, params->time_field), &time_ns))
            tide__logs_problem(batch,
                               "the field that time_field names is missing, or is not a time");
        return time_ns;
    }
    for (size_t i = 0; document != NULL && i < sizeof(usual) / sizeof(usual[0]); i++)
        if (read_time(tide_json_member(document, tide_slice_str(usual[i])), &time_ns))
            return time_ns;
    return tide__logs_arrival_ns(batch);
}

/* Adds a line with the pairs so far as labels. Returns false if it is rejected. */
static bool add_line(struct tide__logs_batch *batch, struct tide_slice line,
                     const struct tide_json_value *document, const struct tide__logs_params *params)
{
    struct tide_slice names = params->label_fields;

    while (names.len > 0 && document != NULL &&
           tide__bulk_charge(&batch->base, 1 + document->span / 8)) {
        const struct tide_slice name = tide_slice_split(&names, ',');
        const struct tide_json_value *value = find_field(document, name);

        if (value != NULL)
            tide__logs_pair(batch, name,
                            tide__logs_json_text(
                                batch, value, "a field of label_fields is an object or an array"));
    }
    for (size_t i = 0; i < params->extra_labels.count; i++)
        tide__logs_pair(batch, params->extra_labels.pairs[i].name,
                        params->extra_labels.pairs[i].value);
    tide__logs_stream(batch);
    return tide__logs_entry(batch, time_of(batch, document, params), line);
}

void tide__logs_decode_lines(struct tide__logs_batch *batch, struct tide_slice body,
                             const struct tide__logs_params *params)
{
    struct tide_slice line;

    while (next_line(batch, &body, &line))
        (void)add_line(batch, line, parse_object(batch, line), params);
}

/* ---- _bulk ---- */

/* Returns the name of the action in a line, and adds its index as a label. NULL: it is none. */
static const char *read_action(struct tide__logs_batch *batch, struct tide_slice line,
                               const struct tide__logs_params *params)
{
    static const char *const names[] = {"index", "create", "update", "delete"};
    const struct tide_json_value *root = parse_object(batch, line);

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const struct tide_json_value *action = tide_json_member(root, tide_slice_str(names[i]));
        const struct tide_json_value *index = tide_json_member(action, TIDE_SLICE("_index"));

        if (!tide_json_is(action, TIDE_JSON_OBJECT))
            continue;
        tide__logs_pair(batch, TIDE_SLICE("index"),
                        tide_json_is(index, TIDE_JSON_STRING)
                            ? tide__bulk_copy(&batch->base, index->as.text)
                            : params->index);
        return names[i];
    }
    return NULL;
}

static void write_item(struct tide__logs_batch *batch, const char *action, bool is_accepted)
{
    struct tide_buf *items = &batch->base.outcome->items;
    const size_t before = items->len;
    struct tide_json json = tide_json(items);

    tide_buf_str(items, before > 0 ? ",{\"" : "{\"");
    tide_buf_str(items, action);
    tide_buf_str(items, is_accepted ? "\":{\"status\":201" : "\":{\"status\":400,\"error\":");
    if (!is_accepted) {
        tide_json_object_begin(&json);
        tide_json_field_str(&json, "type", "illegal_argument_exception");
        tide_json_field_str(&json, "reason", batch->base.rejection.text);
        tide_json_object_end(&json);
    }
    tide_buf_str(items, "}}");
    tide__bulk_fail(&batch->base, tide_buf_ok(items));
    (void)tide__bulk_charge(&batch->base, items->len - before);
}

void tide__logs_decode_bulk(struct tide__logs_batch *batch, struct tide_slice body,
                            const struct tide__logs_params *params)
{
    struct tide_slice line;

    for (size_t number = 1; next_line(batch, &body, &line); number++) {
        const char *action = read_action(batch, line, params);
        const struct tide_json_value *document = NULL;

        /* Nothing says whether a document follows, so the items after it cannot be told apart. */
        if (action == NULL) {
            tide__bulk_fail(
                &batch->base,
                tide_diag_err(batch->base.diag, TIDE_ERR_INVALID,
                              "action %zu is not an object with \"index\" or \"create\"", number));
            return;
        }
        if (strcmp(action, "delete") != 0 && next_line(batch, &body, &line))
            document = parse_object(batch, line);
        if (strcmp(action, "delete") == 0 || strcmp(action, "update") == 0)
            tide__logs_problem(batch, "only the actions index and create are supported");
        else if (document == NULL)
            tide__logs_problem(batch, "the document is not a JSON object");
        write_item(batch, action, add_line(batch, line, document, params));
    }
}
