/* Resources, scopes and the rare fields of a span as texts, for dictionaries. */
#include "chunk_private.h"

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
    return tide_get_end(&r) == TIDE_OK;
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
