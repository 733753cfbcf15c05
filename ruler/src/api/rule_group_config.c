/* The HTTP APIs by which Grafana, mimirtool, lokitool and others manage rule groups: Mimir's for
 * PromQL, and Loki's for LogQL. They differ only in their paths, and return errors in plain text.
 * Sources: Mimir's documentation, "HTTP API"; Loki's, "Loki HTTP API". Clients find out by the text
 * "group does not exist" that there is such an API. */
#include "api_private.h"

#include "tide/base/hex.h"
#include "tide/base/utf8.h"
#include "tide/codec/json_reader.h"
#include "tide/codec/yaml_writer.h"
#include "tide/proto/proto.h"

/* The length of \uXXXX in JSON. */
static constexpr size_t UNIT_ESCAPE_BYTES = 6;

#define YAML_TYPE "application/yaml"
#define TEXT_TYPE "text/plain; charset=utf-8"

/* The names in a path. */
struct names {
    struct tide__managed_names of;
    struct tide_buf file_text, name_text;
    struct tide_diag diag;
};

static void names_deinit(struct names *names)
{
    tide_buf_deinit(&names->file_text);
    tide_buf_deinit(&names->name_text);
}

static enum tide_err decode(struct tide_slice text, struct tide_buf *to, struct tide_slice *out,
                            struct tide_diag *diag)
{
    if (text.len == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a name in the path is empty");
    if (!tide_http_decode(text, false, to))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "malformed percent-encoding in the path");
    *out = tide_buf_view(to);
    return tide_buf_ok(to);
}

/* Reads tenant, namespace and group. Some proxies decode %2F, so all but the last name belong to
 * the namespace, and all names if has_group is false. */
static enum tide_err read_names(const struct tide_ruler *ruler, const struct tide_http_exchange *x,
                                bool has_group, struct names *out)
{
    const struct tide_slice rules = TIDE_SLICE("/rules");
    struct tide_slice path = tide_http_path(x), group = {0};
    const size_t at = tide_slice_find(path, rules) + rules.len;
    enum tide_err err = ruler->options.tenant(x, &out->of.tenant, &out->diag);

    out->of.is_logql = tide__is_loki_path(path);
    path = (struct tide_slice){path.ptr + at, path.len - at};
    if (err != TIDE_OK || path.len == 0)
        return err;
    path = (struct tide_slice){path.ptr + 1, path.len - 1}; /* Without its slash. */
    for (size_t i = path.len; has_group && i-- > 0;)
        if (path.ptr[i] == '/') {
            group = (struct tide_slice){path.ptr + i + 1, path.len - i - 1};
            path.len = i;
            err = decode(group, &out->name_text, &out->of.name, &out->diag);
            break;
        }
    return err == TIDE_OK ? decode(path, &out->file_text, &out->of.file, &out->diag) : err;
}

/* ---- Responses ---- */

void tide__respond_text_error(struct tide_http_exchange *x, enum tide_err err,
                              const struct tide_diag *diag)
{
    const int status = tide_err_http_status(err);
    struct tide_buf body = {0};

    tide_buf_printf(&body, "%s\n", diag->text[0] == '\0' ? tide_err_text(err) : diag->text);
    if (status == 503)
        tide_http_add_header(x, "Retry-After", "1");
    tide_http_respond(x, status, TEXT_TYPE, &body);
}

/* warning may be empty. It has only the names of known keys, so it needs no escaping. */
static void respond_to_change(struct tide_http_exchange *x, enum tide_err err, struct names *names,
                              const char *warning)
{
    struct tide_buf body = {0};

    if (err == TIDE_ERR_NOT_FOUND)
        tide_diag_set(&names->diag, names->of.name.len > 0 ? "group does not exist"
                                                           : "group namespace does not exist");
    if (err == TIDE_OK) {
        tide_buf_str(&body, "{\"status\":\"success\"");
        if (warning[0] != '\0')
            tide_buf_printf(&body, ",\"warnings\":[\"%s\"]", warning);
        tide_buf_str(&body, "}");
        tide_http_respond(x, 202, "application/json", &body);
    } else {
        tide__respond_text_error(x, err, &names->diag);
    }
    names_deinit(names);
}

static bool begins_namespace(const struct tide__managed_groups *groups, size_t i)
{
    return i == 0 || !tide_slice_eq(tide_proto_slice(groups->list[i]->file),
                                    tide_proto_slice(groups->list[i - 1]->file));
}

/* Writes a mapping from namespaces to their groups, which must be sorted by namespace. */
static void write_namespaces(struct tide_yaml_writer *w, const struct tide__managed_groups *groups)
{
    tide_yaml_mapping_begin(w);
    for (size_t i = 0; i < groups->count; i++) {
        if (begins_namespace(groups, i)) {
            tide_yaml_write_string(w, tide_proto_slice(groups->list[i]->file));
            tide_yaml_sequence_begin(w);
        }
        tide_yaml_write_document(w, tide_proto_slice(groups->list[i]->text));
        if (i + 1 == groups->count || begins_namespace(groups, i + 1))
            tide_yaml_sequence_end(w);
    }
    tide_yaml_mapping_end(w);
}

static enum tide_err write_groups(const struct tide__managed_groups *groups, bool is_single,
                                  struct tide_buf *out)
{
    struct tide_yaml_writer *w = tide_yaml_writer_begin(out);

    if (w == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (is_single)
        tide_yaml_write_document(w, tide_proto_slice(groups->list[0]->text));
    else
        write_namespaces(w, groups);
    return tide_yaml_writer_end(w);
}

/* ---- Handlers ---- */

void tide__handle_groups_get(void *context, struct tide_http_exchange *x)
{
    struct tide_ruler *ruler = context;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__managed_groups groups = {.count = 0};
    struct tide_buf body = {0};
    struct names names = {.of.file = {0}};
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : read_names(ruler, x, true, &names);

    if (err == TIDE_OK)
        err = tide__managed_list(ruler, &names.of, arena, &groups, &names.diag);
    if (err == TIDE_OK && names.of.name.len > 0 && groups.count == 0)
        err = tide_diag_err(&names.diag, TIDE_ERR_NOT_FOUND, "group does not exist");
    if (err == TIDE_OK)
        err = write_groups(&groups, names.of.name.len > 0, &body);
    if (err == TIDE_OK) {
        tide_http_respond(x, 200, YAML_TYPE, &body);
    } else {
        tide__respond_text_error(x, err, &names.diag);
        tide_buf_deinit(&body);
    }
    names_deinit(&names);
    tide_arena_free(arena);
}

/* Returns the UTF-16 code unit of the escape \uXXXX at this offset, or 0 if there is none. */
static uint32_t escaped_unit(struct tide_slice text, size_t at)
{
    uint8_t bytes[2];

    if (at + UNIT_ESCAPE_BYTES > text.len || text.ptr[at] != '\\' || text.ptr[at + 1] != 'u' ||
        !tide_hex_decode((struct tide_slice){text.ptr + at + 2, 4}, bytes, sizeof(bytes)))
        return 0;
    return (uint32_t)bytes[0] << 8 | bytes[1];
}

/* Appends JSON in which each escaped surrogate pair has become its character (RFC 8259, 7). */
static void join_surrogates(struct tide_slice json, struct tide_buf *out)
{
    for (size_t at = 0, len; at < json.len; at += len) {
        const uint32_t high = escaped_unit(json, at) - 0xd800;
        const uint32_t low = escaped_unit(json, at + UNIT_ESCAPE_BYTES) - 0xdc00;

        if (high < 0x400 && low < 0x400) {
            len = 2 * UNIT_ESCAPE_BYTES;
            tide_utf8_append(out, 0x10000 + (high << 10 | low));
        } else {
            /* An escaped backslash begins no further escape. */
            len = json.ptr[at] == '\\' && at + 1 < json.len ? 2 : 1;
            tide_buf_add(out, json.ptr + at, len);
        }
    }
}

/* Stores an uploaded group. Groups are kept and served as YAML, which reads JSON but for its
 * surrogate pairs. Other bodies stay as they are, because a backslash need not be an escape there.
 * Errors: those of tide__managed_put(). */
static enum tide_err put_group(struct tide_ruler *ruler, const struct tide__managed_names *names,
                               struct tide_slice body, struct tide_diag *diag)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    const struct tide_json_value *root;
    struct tide_buf joined = {};
    enum tide_err err =
        reader == NULL ? TIDE_ERR_NO_MEMORY : tide_json_read(reader, body, &root, NULL);

    tide_json_reader_free(reader);
    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? err : tide__managed_put(ruler, names, body, diag);
    join_surrogates(body, &joined);
    err = tide_buf_ok(&joined);
    if (err == TIDE_OK)
        err = tide__managed_put(ruler, names, tide_buf_view(&joined), diag);
    tide_buf_deinit(&joined);
    return err;
}

void tide__handle_group_post(void *context, struct tide_http_exchange *x)
{
    struct tide_ruler *ruler = context;
    struct names names = {.of.upload = x};
    enum tide_err err = read_names(ruler, x, false, &names);

    if (err == TIDE_OK)
        err = put_group(ruler, &names.of, tide_http_body(x), &names.diag);
    respond_to_change(x, err, &names, names.diag.text);
}

void tide__handle_groups_delete(void *context, struct tide_http_exchange *x)
{
    struct tide_ruler *ruler = context;
    struct names names = {.of.file = {0}};
    enum tide_err err = read_names(ruler, x, true, &names);

    /* Without its namespace, the name of a group would be taken for a whole namespace. */
    if (err == TIDE_OK &&
        tide_slice_find(tide_http_raw_path(x), TIDE_SLICE("/rules//")) != SIZE_MAX)
        err = tide_diag_err(&names.diag, TIDE_ERR_INVALID, "a name in the path is empty");
    if (err == TIDE_OK)
        err = tide__managed_remove(ruler, &names.of, &names.diag);
    respond_to_change(x, err, &names, "");
}
