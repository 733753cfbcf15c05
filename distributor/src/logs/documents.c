/* Bodies of lines: plain text, NDJSON, and Elasticsearch's _bulk. A JSON document is stored as the
 * line that it is; it is parsed only for its time and for the fields that become labels.
 * Source: Elasticsearch's documentation, "Bulk API". */
#include "decoders_private.h"

#include "tide/base/ascii.h"
#include "tide/base/hex.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/base/user_text.h"
#include "tide/codec/json.h"

#define TIME_FORMS "a time in ISO 8601 or a number since 1970"

/* Gets the next line that is not empty, without its LF or CR LF. Files that were joined have a byte
 * order mark in further lines. */
static bool next_line(const struct tide__logs_batch *batch, struct tide_slice *rest,
                      struct tide_slice *out)
{
    while (rest->len > 0 && batch->base.err == TIDE_OK) {
        *out = tide_slice_split(rest, '\n');
        out->len -= out->len > 0 && out->ptr[out->len - 1] == '\r';
        (void)tide_user_text(out);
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

/* Returns a field of a document, or NULL. A dot is a part of a key, or leads into an object. The
 * depth of the document bounds the recursion, which visits each object at most once. */
static const struct tide_json_value *find_field(const struct tide_json_value *object,
                                                struct tide_slice path)
{
    const struct tide_json_value *value = path.len > 0 ? tide_json_member(object, path) : NULL;

    for (size_t dot = 0; value == NULL && object != NULL && dot < path.len; dot++)
        if (path.ptr[dot] == '.')
            value = find_field(tide_json_member(object, (struct tide_slice){path.ptr, dot}),
                               tide_slice_from(path, dot + 1));
    return value;
}

/* Reads seconds, milliseconds, microseconds or nanoseconds since 1970. The unit is the one with
 * which the number lies between first_ns and the year 2261. */
static bool read_epoch(int64_t whole, double fraction, int64_t first_ns, int64_t *out_ns)
{
    for (int64_t unit_ns = 1; unit_ns <= 1000000000; unit_ns *= 1000) {
        if (whole < first_ns / unit_ns || whole >= INT64_MAX / unit_ns)
            continue;
        /* A float64 has the time of today to less than a microsecond. */
        *out_ns = whole * unit_ns + (int64_t)(fraction * (double)unit_ns / 1000 + 0.5) * 1000;
        return true;
    }
    return false;
}

/* Reads a time in ISO 8601, or a number since 1970. Unless the field is known to hold the time, it
 * may be a duration or a day: then numbers begin in 2001 instead of 1973, and texts need a time of
 * day. */
static bool read_time(const struct tide_json_value *value, bool is_known, int64_t *out_ns)
{
    const int64_t first_ns = is_known ? INT64_C(100000000000000000) : INT64_C(1000000000000000000);
    int64_t whole = 0;
    double real = 0;

    if (tide_json_is(value, TIDE_JSON_INTEGER))
        return read_epoch(value->as.integer, 0, first_ns, out_ns);
    if (tide_json_is(value, TIDE_JSON_REAL))
        real = value->as.real;
    if (tide_json_is(value, TIDE_JSON_STRING)) {
        const struct tide_slice text = value->as.text;

        if ((is_known || text.len > sizeof("yyyy-mm-dd")) &&
            tide_time_parse_iso8601_ns(text, out_ns))
            return true;
        if (tide_number_parse_i64(text, &whole))
            return read_epoch(whole, 0, first_ns, out_ns);
        if (!tide_number_parse(text, &real))
            return false;
    }
    return real > 0 && real < 9e18 &&
           read_epoch((int64_t)real, real - (double)(int64_t)real, first_ns, out_ns);
}

/* Reads the first of the other fields that often hold the time. They may also mean something else,
 * so a text that is unreadable is reported but does not cost the document. */
static bool guess_time(struct tide__logs_batch *batch, const struct tide_json_value *document,
                       int64_t *out_ns)
{
    /* A number in `time` may be a duration in nanoseconds, so it is tried last. */
    static const char *const text_first[] = {"timestamp", "time", "ts", "timereported"};
    static const char *const number_last[] = {"timestamp", "ts", "timereported", "time"};
    const char *const *names =
        tide_json_is(tide_json_member(document, TIDE_SLICE("time")), TIDE_JSON_STRING)
            ? text_first
            : number_last;
    struct tide__client_errors *errors = &batch->base.outcome->client_errors;
    const char *unreadable = NULL;

    for (size_t i = 0; i < sizeof(text_first) / sizeof(text_first[0]); i++) {
        const struct tide_json_value *value = tide_json_member(document, tide_slice_str(names[i]));

        if (read_time(value, false, out_ns))
            return true;
        if (unreadable == NULL && tide_json_is(value, TIDE_JSON_STRING))
            unreadable = names[i];
    }
    if (unreadable != NULL && errors->counts[TIDE__CLIENT_ERROR_TIME_IGNORED]++ == 0)
        tide_diag_set(&errors->first,
                      "the field \"%s\" is not " TIME_FORMS
                      ", so its document has got the time of its arrival",
                      unreadable);
    return false;
}

/* Returns the time of a document, which may be NULL, or else that of its arrival. */
static int64_t time_of(struct tide__logs_batch *batch, struct tide_slice line,
                       const struct tide_json_value *document,
                       const struct tide__logs_params *params)
{
    const struct tide_json_value *standard = tide_json_member(document, TIDE_SLICE("@timestamp"));
    int64_t time_ns = 0;

    if (params->time_field.len > 0) {
        if (!read_time(find_field(document, params->time_field), true, &time_ns))
            tide__logs_problem(batch,
                               "the field that time_field names is missing, or is not " TIME_FORMS);
    } else if (standard != NULL && standard->type != TIDE_JSON_NULL) {
        if (!read_time(standard, true, &time_ns))
            tide__logs_problem(batch, "the field @timestamp is not " TIME_FORMS);
    } else if (document == NULL || !guess_time(batch, document, &time_ns)) {
        time_ns = tide__logs_arrival_ns(batch, line);
    }
    return time_ns;
}

/* Returns the field service.name of the Elastic Common Schema if it can be a label, or nothing. */
static struct tide_slice service_of(const struct tide__logs_batch *batch,
                                    const struct tide_json_value *document)
{
    const struct tide_json_value *name = find_field(document, TIDE_SLICE("service.name"));

    if (name == NULL) /* syslog-ng sends this. */
        name = tide_json_member(document, TIDE_SLICE("PROGRAM"));
    return tide_json_is(name, TIDE_JSON_STRING) &&
                   name->as.text.len <= batch->base.rules.limits.label_value_bytes_max &&
                   tide_slice_is_utf8(name->as.text)
               ? name->as.text
               : TIDE_SLICE("");
}

/* Adds a line with the pairs so far as labels. Returns false if it is rejected. */
static bool add_line(struct tide__logs_batch *batch, struct tide_slice line,
                     const struct tide_json_value *document, const struct tide__logs_params *params)
{
    /* This is the problem of the line, not of its labels. */
    const char *problem = batch->pairs.problem;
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
    batch->service_name = service_of(batch, document);
    tide__logs_stream(batch);
    batch->pairs.problem = problem;
    return tide__logs_entry(batch, time_of(batch, line, document, params), line);
}

/* Returns whether a body begins with the magic number of gzip, Zstandard, LZ4, xz, zlib at its
 * usual levels, or bzip2 at its default one. No text does. */
static bool is_compressed(struct tide_slice body)
{
    static const char *const magics[] = {
        "\x1f\x8b", "\x28\xb5\x2f\xfd", "\x04\x22\x4d\x18", "\xfd\x37\x7a\x58\x5a",
        "\x78\x01", "\x78\x9c",         "BZh91AY&SY"};

    for (size_t i = 0; i < sizeof(magics) / sizeof(magics[0]); i++)
        if (tide_slice_starts(body, tide_slice_str(magics[i])))
            return true;
    return false;
}

/* Returns whether a body is one JSON array of objects, and no lines that begin with a bracket. */
static bool is_array(struct tide__logs_batch *batch, struct tide_slice body)
{
    const struct tide_json_value *root = NULL;
    size_t at = 0;

    for (const char *expected = "[{"; *expected != '\0'; expected++, at++) {
        while (at < body.len && tide_is_one_of(body.ptr[at], " \t\r\n"))
            at++;
        if (at == body.len || body.ptr[at] != *expected)
            return false;
    }
    return tide_json_read(batch->base.json, body, &root, NULL) != TIDE_ERR_INVALID;
}

/* Fails the request if its body has no lines of text. */
static void check_body(struct tide__logs_batch *batch, struct tide_slice body)
{
    const char *why = tide_user_text(&body);

    if (why == NULL && is_compressed(body))
        why = "the body is compressed, but Content-Encoding does not say so";
    if (why == NULL && is_array(batch, body))
        why = "the body is a JSON array: send one object in each line";
    if (why != NULL)
        tide__bulk_fail(&batch->base, tide_diag_err(batch->base.diag, TIDE_ERR_INVALID, "%s", why));
}

void tide__logs_decode_lines(struct tide__logs_batch *batch, struct tide_slice body,
                             const struct tide__logs_params *params)
{
    struct tide_slice line;

    check_body(batch, body);
    while (next_line(batch, &body, &line))
        (void)add_line(batch, line, parse_object(batch, line), params);
}

/* ---- Elasticsearch ---- */

struct action {
    const char *name;
    struct tide_slice index, id; /* May be empty. */
};

/* Returns a copy of a member of an action, or `otherwise`. */
static struct tide_slice action_member(struct tide__logs_batch *batch,
                                       const struct tide_json_value *action, const char *name,
                                       struct tide_slice otherwise)
{
    const struct tide_json_value *value = tide_json_member(action, tide_slice_str(name));

    if (value == NULL || value->type == TIDE_JSON_NULL)
        return otherwise;
    return tide__bulk_copy(
        &batch->base, tide__logs_json_text(batch, value, "_index or _id is an object or an array"));
}

/* Returns false if the line is not an action. */
static bool read_action(struct tide__logs_batch *batch, struct tide_slice line,
                        const struct tide__logs_params *params, struct action *out)
{
    static const char *const names[] = {"index", "create", "update", "delete"};
    const struct tide_json_value *root = parse_object(batch, line);

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const struct tide_json_value *action = tide_json_member(root, tide_slice_str(names[i]));

        if (!tide_json_is(action, TIDE_JSON_OBJECT))
            continue;
        out->name = names[i];
        out->index = action_member(batch, action, "_index", params->index);
        out->id = action_member(batch, action, "_id", TIDE_SLICE(""));
        return true;
    }
    return false;
}

/* Appends what Elasticsearch says about one document. Typed clients require all these fields. */
static void write_result(struct tide__logs_batch *batch, const struct action *action,
                         bool is_accepted)
{
    struct tide_buf *items = &batch->base.outcome->items;
    const size_t before = items->len;
    const uint64_t unique = tide_hash64(TIDE_MAP_KEY(before), (uint64_t)batch->base.rules.now_ns);
    struct tide_json json = tide_json(items);
    char generated[2 * sizeof(unique) + 1];

    tide_json_object_begin(&json);
    tide_json_field_string(&json, "_index", action->index);
    tide_json_field_string(
        &json, "_id",
        action->id.len > 0
            ? action->id
            : tide_slice_str(tide_hex_encode((const uint8_t *)&unique, sizeof(unique), generated)));
    if (is_accepted) {
        tide_buf_str(items, ",\"_version\":1,\"result\":\"created\",\"_shards\":{\"total\":1,"
                            "\"successful\":1,\"failed\":0},\"_seq_no\":0,\"_primary_term\":1");
    } else {
        tide_json_field_object(&json, "error");
        tide_json_field_str(&json, "type", "illegal_argument_exception");
        tide_json_field_str(&json, "reason", batch->base.rejection.text);
        tide_json_object_end(&json);
    }
    tide_json_field_i64(&json, "status", is_accepted ? 201 : 400);
    tide_json_object_end(&json);
    tide__bulk_fail(&batch->base, tide_buf_ok(items));
    (void)tide__bulk_charge(&batch->base, items->len - before);
}

static void add_document(struct tide__logs_batch *batch, const struct action *action,
                         struct tide_slice text, const struct tide__logs_params *params)
{
    const struct tide_json_value *document = parse_object(batch, text);

    if (document == NULL)
        tide__logs_problem(batch, "the document is not a JSON object");
    tide__logs_pair(batch, TIDE_SLICE("index"), action->index);
    batch->id_hash = action->id.len > 0 ? tide_hash64(action->id, 0) | 1 : 0;
    write_result(batch, action, add_line(batch, text, document, params));
}

void tide__logs_decode_document(struct tide__logs_batch *batch, struct tide_slice body,
                                const struct tide__logs_params *params)
{
    while (body.len > 0 && (body.ptr[body.len - 1] == '\n' || body.ptr[body.len - 1] == '\r'))
        body.len--;
    add_document(batch, &(struct action){"index", params->index, params->id}, body, params);
}

void tide__logs_decode_bulk(struct tide__logs_batch *batch, struct tide_slice body,
                            const struct tide__logs_params *params)
{
    struct tide_buf *items = &batch->base.outcome->items;
    struct tide_slice line;

    check_body(batch, body);
    for (size_t number = 1; next_line(batch, &body, &line); number++) {
        struct action action;

        /* Nothing says whether a document follows, so the items after it cannot be told apart. */
        if (!read_action(batch, line, params, &action)) {
            tide__bulk_fail(
                &batch->base,
                tide_diag_err(batch->base.diag, TIDE_ERR_INVALID,
                              "action %zu is not an object with \"index\" or \"create\"", number));
            return;
        }
        if (strcmp(action.name, "delete") == 0 || !next_line(batch, &body, &line))
            line = TIDE_SLICE("");
        if (strcmp(action.name, "delete") == 0 || strcmp(action.name, "update") == 0)
            tide__logs_problem(batch, "only the actions index and create are supported");
        tide_buf_str(items, number > 1 ? ",{\"" : "{\"");
        tide_buf_str(items, action.name);
        tide_buf_str(items, "\":");
        add_document(batch, &action, line, params);
        tide_buf_byte(items, '}');
    }
    tide__bulk_fail(&batch->base, tide_buf_ok(items));
}
