/* Loki's push requests. Source: Loki's documentation, "HTTP API", "Ingest logs". */
#include "decoders_private.h"

#include "tide/base/number.h"
#include "tide/base/unicode.h"
#include "tide/codec/compression.h"

#define NS_PER_S INT64_C(1000000000)

/* ---- Labels as text ---- */

/* Skips blanks, and then a character if it is next. */
static bool accept(struct tide_slice text, size_t *at, uint8_t c)
{
    while (*at < text.len && text.ptr[*at] == ' ')
        ++*at;
    if (*at == text.len || text.ptr[*at] != c)
        return false;
    ++*at;
    return true;
}

/* Reads a string in double quotes with the escapes of Go. */
static bool read_quoted(struct tide__logs_batch *batch, struct tide_slice text, size_t *at,
                        struct tide_slice *out)
{
    bool has_escape = false;
    size_t start;
    enum tide_err err;

    if (!accept(text, at, '"'))
        return false;
    for (start = *at; *at < text.len && text.ptr[*at] != '"'; ++*at)
        if (text.ptr[*at] == '\\' && *at + 1 < text.len) {
            has_escape = true;
            ++*at;
        }
    *out = (struct tide_slice){text.ptr + start, *at - start};
    if (!accept(text, at, '"'))
        return false;
    if (!has_escape || !tide__bulk_charge(&batch->base, out->len + 16))
        return true;
    err = tide_unicode_unquote((struct tide_slice){out->ptr - 1, out->len + 2}, batch->base.arena,
                               out);
    if (err != TIDE_ERR_INVALID)
        tide__bulk_fail(&batch->base, err);
    return err == TIDE_OK;
}

static bool read_pair(struct tide__logs_batch *batch, struct tide_slice text, size_t *at)
{
    struct tide_slice name = {text.ptr + *at, 0}, value;

    if (!read_quoted(batch, text, at, &name)) {
        while (*at < text.len && text.ptr[*at] != '=' && text.ptr[*at] != '"' &&
               text.ptr[*at] != ',')
            ++*at;
        name = tide_slice_trim((struct tide_slice){name.ptr, (size_t)(text.ptr + *at - name.ptr)});
    }
    if (!accept(text, at, '=') || !read_quoted(batch, text, at, &value))
        return false;
    tide__logs_pair(batch, name, value);
    return true;
}

/* Adds the pairs of a text such as {a="b", c="d"}. */
static void add_label_text(struct tide__logs_batch *batch, struct tide_slice text)
{
    size_t at = 0;
    bool ok = accept(text, &at, '{'), has_comma = true;

    while (ok && !accept(text, &at, '}')) {
        ok = has_comma && read_pair(batch, text, &at);
        has_comma = accept(text, &at, ',');
    }
    if (!ok || tide_slice_trim((struct tide_slice){text.ptr + at, text.len - at}).len > 0)
        tide__logs_problem(batch,
                           "the labels of the stream are not written as {name=\"value\", ...}");
}

/* ---- Protobuf ---- */

/* Reads a google.protobuf.Timestamp. One that is out of range becomes the nearest that is not. */
static int64_t read_timestamp(struct tide__logs_batch *batch, struct tide_slice bytes)
{
    struct tide_wire message = tide_wire_of(bytes);
    struct tide__bulk_field field;
    int64_t seconds = 0, ns = 0;

    while (tide__bulk_next_field(&batch->base, &message, &field)) {
        if (field.number == 1)
            seconds = (int64_t)field.integer;
        else if (field.number == 2)
            ns = (int32_t)field.integer;
    }
    if (seconds > INT64_MAX / NS_PER_S - 3)
        return INT64_MAX;
    return seconds < INT64_MIN / NS_PER_S + 3 ? INT64_MIN : seconds * NS_PER_S + ns;
}

/* Entry: timestamp = 1, line = 2, structuredMetadata = 3 with name = 1 and value = 2. */
static void read_entry(struct tide__logs_batch *batch, struct tide_slice bytes)
{
    struct tide_wire message = tide_wire_of(bytes);
    struct tide__bulk_field field;
    struct tide_slice line = {NULL, 0};
    int64_t time_ns = 0;
    bool has_time = false;

    while (tide__bulk_next_field(&batch->base, &message, &field)) {
        has_time |= field.number == 1;
        if (field.number == 1)
            time_ns = read_timestamp(batch, field.bytes);
        else if (field.number == 2)
            line = field.bytes;
        else if (field.number == 3)
            tide__logs_pair(batch, tide__bulk_field_bytes(&batch->base, field.bytes, 1),
                            tide__bulk_field_bytes(&batch->base, field.bytes, 2));
    }
    if (!has_time)
        tide__logs_problem(batch, "the entry has no timestamp");
    (void)tide__logs_entry(batch, time_ns, line);
}

/* Stream: labels = 1, entries = 2. */
static void read_stream(struct tide__logs_batch *batch, struct tide_slice bytes)
{
    struct tide_wire message = tide_wire_of(bytes);
    struct tide__bulk_field field;

    add_label_text(batch, tide__bulk_field_bytes(&batch->base, bytes, 1));
    tide__logs_stream(batch);
    while (tide__bulk_next_field(&batch->base, &message, &field))
        if (field.number == 2)
            read_entry(batch, field.bytes);
}

void tide__logs_decode_loki_protobuf(struct tide__logs_batch *batch, struct tide_slice body,
                                     const struct tide__logs_params *params)
{
    struct tide_wire message;
    struct tide__bulk_field field;

    (void)params;
    batch->drops_repeats = true;
    tide__bulk_fail(&batch->base, tide_write_decompress(TIDE_ENCODING_SNAPPY, body,
                                                        batch->base.rules.limits.decoded_bytes_max,
                                                        &batch->base.bodies[1], batch->base.diag));
    if (batch->base.err == TIDE_ERR_INVALID && tide_slice_starts(body, TIDE_SLICE("{"))) {
        batch->base.diag->text[0] = '\0';
        tide_diag_set(batch->base.diag,
                      "the body is not Snappy protobuf: for JSON, send the header "
                      "Content-Type: application/json");
    }
    message = tide_wire_of(tide_buf_view(&batch->base.bodies[1]));
    while (tide__bulk_next_field(&batch->base, &message, &field))
        if (field.number == 1)
            read_stream(batch, field.bytes);
}

/* ---- JSON ---- */

/* Adds the members of an object as pairs. */
static void add_members(struct tide__logs_batch *batch, const struct tide_json_value *object,
                        const char *problem)
{
    if (object->type != TIDE_JSON_OBJECT) {
        if (object->type != TIDE_JSON_NULL)
            tide__logs_problem(batch, problem);
        return;
    }
    TIDE_JSON_EACH_KEY (key, object)
        tide__logs_pair(batch, key->as.text, tide__logs_json_text(batch, key + 1, problem));
}

/* Reads ["nanoseconds", "line", {metadata}], or {"ts": "RFC 3339", "line": "line"} of the old API.
 */
static void read_json_entry(struct tide__logs_batch *batch, const struct tide_json_value *entry)
{
    const struct tide_json_value *parts[3] = {NULL};
    size_t count = 0;
    int64_t time_ns = 0;

    if (entry->type == TIDE_JSON_ARRAY) {
        TIDE_JSON_EACH_ITEM (part, entry)
            if (count < 3)
                parts[count++] = part;
        if (!tide_json_is(parts[0], TIDE_JSON_STRING) ||
            !tide_number_parse_i64(parts[0]->as.text, &time_ns))
            tide__logs_problem(batch, "the timestamp is not a string with nanoseconds since 1970");
    } else {
        parts[0] = tide_json_member(entry, TIDE_SLICE("ts"));
        parts[1] = tide_json_member(entry, TIDE_SLICE("line"));
        if (!tide_json_is(parts[0], TIDE_JSON_STRING) ||
            !tide_time_parse_rfc3339_ns(parts[0]->as.text, &time_ns))
            tide__logs_problem(batch, "the entry is not an array of a timestamp and a line");
    }
    if (parts[2] != NULL)
        add_members(batch, parts[2], "the structured metadata is not an object of strings");
    if (!tide_json_is(parts[1], TIDE_JSON_STRING))
        tide__logs_problem(batch, "the line is not a string");
    (void)tide__logs_entry(batch, time_ns,
                           tide_json_is(parts[1], TIDE_JSON_STRING) ? parts[1]->as.text
                                                                    : TIDE_SLICE(""));
}

/* Returns a member, or NULL. The request fails if that would hide an earlier one with its key. */
static const struct tide_json_value *
only_member(struct tide__logs_batch *batch, const struct tide_json_value *object, const char *name)
{
    if (batch->base.err == TIDE_OK && tide_json_member_is_shadowed(object, tide_slice_str(name)))
        tide__bulk_fail(&batch->base, tide_diag_err(batch->base.diag, TIDE_ERR_INVALID,
                                                    "an object repeats the key \"%s\"", name));
    return tide_json_member(object, tide_slice_str(name));
}

/* Returns the member with the first name, or NULL. The one with the second name takes its place if
 * it is missing, or if only that one has content. */
static const struct tide_json_value *either_member(struct tide__logs_batch *batch,
                                                   const struct tide_json_value *object,
                                                   const char *name, const char *other)
{
    const struct tide_json_value *value = only_member(batch, object, name);
    const struct tide_json_value *second;

    if (tide_json_has_content(value))
        return value;
    second = only_member(batch, object, other);
    return value == NULL || tide_json_has_content(second) ? second : value;
}

static void read_json_entries(struct tide__logs_batch *batch, const struct tide_json_value *entries)
{
    if (tide_json_is(entries, TIDE_JSON_ARRAY)) {
        TIDE_JSON_EACH_ITEM (entry, entries)
            read_json_entry(batch, entry);
    } else if (!tide_json_is(entries, TIDE_JSON_NULL)) {
        tide__logs_problem(batch, "the stream has no array \"values\"");
        (void)tide__logs_entry(batch, 0, TIDE_SLICE(""));
    }
}

/* Loki reads only `stream` and `values`. The old API had `labels` as text and `entries`, and
 * hand-written clients mix the two. */
static void read_json_stream(struct tide__logs_batch *batch, const struct tide_json_value *stream)
{
    const struct tide_json_value *labels = either_member(batch, stream, "stream", "labels");
    const struct tide_json_value *entries = either_member(batch, stream, "values", "entries");
    const struct tide_json_value *old_labels = tide_json_member(stream, TIDE_SLICE("labels"));
    const struct tide_json_value *old_entries = only_member(batch, stream, "entries");

    if (tide_json_is(labels, TIDE_JSON_STRING))
        add_label_text(batch, labels->as.text);
    else if (labels != NULL)
        add_members(batch, labels, "the labels of the stream are not an object of strings");
    if (old_labels != labels &&
        (tide_json_has_content(old_labels) || tide_json_is(old_labels, TIDE_JSON_STRING)))
        tide__client_errors_note_ignored(
            &batch->base.outcome->client_errors, 1,
            "a stream has both \"stream\" and \"labels\", so the \"labels\" are ignored");
    tide__logs_stream(batch);
    read_json_entries(batch, entries);
    if (old_entries != entries && tide_json_is(old_entries, TIDE_JSON_ARRAY))
        read_json_entries(batch, old_entries);
}

void tide__logs_decode_loki_json(struct tide__logs_batch *batch, struct tide_slice body,
                                 const struct tide__logs_params *params)
{
    const struct tide_json_value *root = NULL, *streams;

    (void)params;
    batch->drops_repeats = true;
    tide__bulk_fail(&batch->base, tide_json_read(batch->base.json, body, &root, batch->base.diag));
    streams = only_member(batch, root, "streams");
    if (tide_json_is(streams, TIDE_JSON_ARRAY)) {
        TIDE_JSON_EACH_ITEM (stream, streams)
            if (batch->base.err == TIDE_OK)
                read_json_stream(batch, stream);
    } else if (!tide_json_is(streams, TIDE_JSON_NULL)) {
        tide__bulk_fail(&batch->base, tide_diag_err(batch->base.diag, TIDE_ERR_INVALID,
                                                    "the body has no array \"streams\""));
    }
}
