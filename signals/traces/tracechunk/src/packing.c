/* Resources, scopes and the rare fields of a span as texts, for dictionaries. */
#include "chunk_private.h"

#include "tide/base/hash.h"

static uint32_t get_u32_varint(struct tide_reader *r)
{
    return (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
}

void tide__resource_pack(struct tide_buf *out, const struct tide_span_resource *resource)
{
    tide_buf_bytes(out, resource->attributes);
    tide_buf_bytes(out, resource->schema_url);
    tide_buf_uvarint(out, resource->dropped_attributes);
}

bool tide__resource_unpack(struct tide_slice packed, struct tide_span_resource *out)
{
    struct tide_reader r = tide_reader(packed);

    out->attributes = tide_get_bytes(&r);
    out->schema_url = tide_get_bytes(&r);
    out->dropped_attributes = get_u32_varint(&r);
    out->service = tide_span_service(out->attributes);
    out->fingerprint = 0;
    return tide_get_end(&r) == TIDE_OK;
}

bool tide__table_resource_unpack(struct tide_slice packed, struct tide_span_resource *out)
{
    if (!tide__resource_unpack(packed, out))
        return false;
    out->fingerprint = tide_hash_keyed(out->attributes);
    return true;
}

enum tide_err tide_traces_resources_read(struct tide_slice bytes, struct tide_arena *arena,
                                         struct tide_traces_resources *out)
{
    const size_t bytes_max = TIDE_TRACES_RESOURCES_BYTES_TARGET + TIDE_TRACES_CHUNK_BYTES_MAX;
    struct tide_frame_reader reader = {.section = tide_reader(bytes), .arena = arena};
    struct tide_reader texts;

    out->count =
        (size_t)tide_get_uvarint_max(&reader.section, bytes_max / TIDE_SPAN_OVERHEAD_BYTES);
    out->items = tide_frame_reader_array(&reader, out->count, sizeof(*out->items));
    texts = tide_reader(tide_frame_get(&reader, bytes_max));
    for (size_t i = 0; reader.err == TIDE_OK && i < out->count; i++)
        (void)tide_frame_expect(
            &reader, tide__table_resource_unpack(tide_get_bytes(&texts), &out->items[i]));
    (void)tide_frame_expect(&reader,
                            tide_get_end(&texts) == TIDE_OK && reader.section.rest.len == 0);
    reader.arena = NULL;
    tide_frame_reader_deinit(&reader);
    return reader.err;
}

void tide__scope_pack(struct tide_buf *out, const struct tide_span_scope *scope)
{
    tide_buf_bytes(out, scope->name);
    tide_buf_bytes(out, scope->version);
    tide_buf_bytes(out, scope->attributes);
    tide_buf_bytes(out, scope->schema_url);
    tide_buf_uvarint(out, scope->dropped_attributes);
}

bool tide__scope_unpack(struct tide_slice packed, struct tide_span_scope *out)
{
    struct tide_reader r = tide_reader(packed);

    out->name = tide_get_bytes(&r);
    out->version = tide_get_bytes(&r);
    out->attributes = tide_get_bytes(&r);
    out->schema_url = tide_get_bytes(&r);
    out->dropped_attributes = get_u32_varint(&r);
    return tide_get_end(&r) == TIDE_OK;
}

void tide__rest_pack(struct tide_buf *out, const struct tide_span *span)
{
    if ((span->flags | span->dropped_attributes | span->dropped_events | span->dropped_links |
         span->status_message.len | span->trace_state.len) == 0)
        return;
    tide_buf_uvarint(out, span->flags);
    tide_buf_uvarint(out, span->dropped_attributes);
    tide_buf_uvarint(out, span->dropped_events);
    tide_buf_uvarint(out, span->dropped_links);
    tide_buf_bytes(out, span->status_message);
    tide_buf_bytes(out, span->trace_state);
}

bool tide__rest_unpack(struct tide_slice packed, struct tide_span *out)
{
    struct tide_reader r = tide_reader(packed);

    out->flags = get_u32_varint(&r);
    out->dropped_attributes = get_u32_varint(&r);
    out->dropped_events = get_u32_varint(&r);
    out->dropped_links = get_u32_varint(&r);
    out->status_message = tide_get_bytes(&r);
    out->trace_state = tide_get_bytes(&r);
    return tide_get_end(&r) == TIDE_OK;
}
