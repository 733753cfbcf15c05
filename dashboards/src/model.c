/* What the server knows of Grafana's dashboard JSON. Source: Grafana documentation, "Dashboard JSON
 * model". */
#include "dashboards_private.h"

#include "tide/base/ascii.h"
#include "tide/base/hash.h"
#include "tide/codec/json.h"

#include <inttypes.h>
#include <stdio.h>

#define UID_BYTES_MAX 40u /* As in Grafana. */
#define TITLE_BYTES_MAX 256u
#define TAG_BYTES_MAX 64u
/* Real dashboards have about 12 levels. */
#define DEPTH_MAX 48u
static_assert(DEPTH_MAX < TIDE_JSON_DEPTH_MAX, "the writer must be able to write a dashboard");

/* Returns whether the containers in a value are nested at most `levels` deep. */
static bool is_within_depth(const struct tide_json_value *value, uint32_t levels)
{
    if (value->type != TIDE_JSON_ARRAY && value->type != TIDE_JSON_OBJECT)
        return true;
    if (levels == 0)
        return false;
    TIDE_JSON_EACH_ITEM (item, value) /* Keys are visited, too. */
        if (!is_within_depth(item, levels - 1))
            return false;
    return true;
}

static struct tide_slice text_of(const struct tide_json_value *value)
{
    return tide_json_is(value, TIDE_JSON_STRING) ? value->as.text : (struct tide_slice){NULL, 0};
}

static bool is_uid(struct tide_slice uid)
{
    for (size_t i = 0; i < uid.len; i++)
        if (!tide_is_word_char(uid.ptr[i]) && uid.ptr[i] != '-')
            return false;
    return uid.len <= UID_BYTES_MAX;
}

static void read_tags(const struct tide_json_value *tags, struct tide__dashboard_summary *out)
{
    if (!tide_json_is(tags, TIDE_JSON_ARRAY))
        return;
    TIDE_JSON_EACH_ITEM (tag, tags)
        if (text_of(tag).len > 0 && out->tag_count < TIDE__DASHBOARD_TAGS_MAX)
            out->tags[out->tag_count++] = tide_slice_cut_utf8(tag->as.text, TAG_BYTES_MAX);
}

enum tide_err tide__dashboard_parse(struct tide_json_reader *reader, struct tide_slice text,
                                    struct tide__dashboard *out, struct tide_diag *diag)
{
    struct tide__dashboard_summary *summary = &out->summary;
    const struct tide_json_value *root = NULL, *wrapped, *spec;
    const enum tide_err err = tide_json_read(reader, text, &root, diag);

    if (err != TIDE_OK)
        return err;
    wrapped = tide_json_member(root, TIDE_SLICE("dashboard"));
    if (tide_json_is(wrapped, TIDE_JSON_OBJECT))
        root = wrapped;
    *out = (struct tide__dashboard){.root = root};
    /* A resource has the dashboard in "spec", and its uid as the name in "metadata". */
    spec = tide_json_member(root, TIDE_SLICE("spec"));
    if (tide_json_is(spec, TIDE_JSON_OBJECT) && tide_json_member(root, TIDE_SLICE("title")) == NULL)
        summary->uid = text_of(
            tide_json_member(tide_json_member(root, TIDE_SLICE("metadata")), TIDE_SLICE("name")));
    else
        spec = root;
    summary->title = text_of(tide_json_member(spec, TIDE_SLICE("title")));
    if (summary->uid.len == 0)
        summary->uid = text_of(tide_json_member(spec, TIDE_SLICE("uid")));
    if (summary->title.len == 0 || summary->title.len > TITLE_BYTES_MAX ||
        !tide_slice_is_utf8(summary->title))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "a dashboard must be a JSON object with a \"title\" of 1 to %u bytes "
                             "of UTF-8",
                             TITLE_BYTES_MAX);
    if (!is_uid(summary->uid))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "\"uid\" must have at most %u letters, digits, - and _",
                             UID_BYTES_MAX);
    if (!is_within_depth(root, DEPTH_MAX))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the dashboard is nested more than %u deep",
                             DEPTH_MAX);
    if (summary->uid.len == 0) {
        (void)snprintf(out->derived_uid, sizeof(out->derived_uid), "%016" PRIx64,
                       tide_hash128(summary->title, 0).lo);
        summary->uid = tide_slice_str(out->derived_uid);
    }
    read_tags(tide_json_member(spec, TIDE_SLICE("tags")), summary);
    return TIDE_OK;
}

/* Recurses at most DEPTH_MAX times. */
static void write_value(struct tide_json *json, const struct tide_json_value *value)
{
    switch (value->type) {
    case TIDE_JSON_NULL:
        tide_json_null(json);
        break;
    case TIDE_JSON_BOOL:
        tide_json_bool(json, value->as.boolean);
        break;
    case TIDE_JSON_INTEGER:
        tide_json_i64(json, value->as.integer);
        break;
    case TIDE_JSON_REAL:
        tide_json_number(json, value->as.real);
        break;
    case TIDE_JSON_STRING:
        tide_json_string(json, value->as.text);
        break;
    case TIDE_JSON_ARRAY:
        tide_json_array_begin(json);
        TIDE_JSON_EACH_ITEM (item, value)
            write_value(json, item);
        tide_json_array_end(json);
        break;
    case TIDE_JSON_OBJECT:
        tide_json_object_begin(json);
        TIDE_JSON_EACH_KEY (key, value) {
            tide_json_key(json, key->as.text);
            write_value(json, key + 1);
        }
        tide_json_object_end(json);
        break;
    }
}

void tide__dashboard_write(const struct tide__dashboard *dashboard, struct tide_buf *out)
{
    struct tide_json json = tide_json(out);

    write_value(&json, dashboard->root);
}
