/* Pushes in the WAL archive. A push is its own record: it names nothing that only its head has, and
 * readers remove the items that a replay repeats. */
#include "pushhead_private.h"

void tide_push_head_record(void *applier, const struct tide_apply *apply, struct tide_buf *out)
{
    (void)applier;
    tide_buf_slice(out, apply->push);
}

enum tide_err tide_push_heads_export_record(void *context, struct tide_record_export *request)
{
    const struct tide_push_heads *heads = context;
    struct tide_push_header push;

    if (!heads->format->read(request->record, &push))
        return TIDE_ERR_CORRUPT;
    request->min_ms = push.items == 0 ? INT64_MAX : push.min_ns / TIDE_NS_PER_MS;
    request->max_ms = push.items == 0 ? INT64_MIN : push.max_ns / TIDE_NS_PER_MS;
    return TIDE_OK;
}

enum tide_err tide_push_heads_define(void *context, struct tide_archive_dictionary *dictionary,
                                     struct tide_slice tenant, struct tide_slice definitions)
{
    (void)context, (void)dictionary, (void)tenant, (void)definitions;
    return TIDE_ERR_CORRUPT;
}

enum tide_err tide_push_heads_import_record(const struct tide_push_heads *heads,
                                            struct tide_record_import *request,
                                            tide_push_cut_fn cut, void *context)
{
    struct tide_push_header push;

    if (!heads->format->read(request->record, &push))
        return TIDE_ERR_CORRUPT;
    if (tide_keys_count(tide_keys_intersect(push.keys, request->keys)) == 0)
        return TIDE_OK;
    if (request->tombstone_count > 0 || !tide_keys_contain(request->keys, push.keys))
        return cut(context, request->record, request->push);
    tide_buf_slice(request->push, request->record);
    return tide_buf_ok(request->push);
}
