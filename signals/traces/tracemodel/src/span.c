#include "tide/tracemodel/span.h"

#include <stdckdint.h>

uint32_t tide_trace_id_key(struct tide_trace_id id, uint64_t identity_seed)
{
    uint8_t bytes[16];
    for (unsigned i = 0; i < 8; i++) {
        bytes[i] = (uint8_t)(id.hi >> (56 - 8 * i));
        bytes[8 + i] = (uint8_t)(id.lo >> (56 - 8 * i));
    }
    return (uint32_t)(tide_hash64((struct tide_slice){bytes, sizeof bytes}, identity_seed) >> 32);
}

bool tide_trace_id_parse(struct tide_slice text, struct tide_trace_id *out)
{
    *out = (struct tide_trace_id){0, 0};
    if (text.len == 0 || text.len > 32)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        unsigned digit = text.ptr[i] - (unsigned)'0';
        if (digit > 9) {
            unsigned letter = (text.ptr[i] | 0x20u) - (unsigned)'a';
            if (letter > 5)
                return false;
            digit = letter + 10;
        }
        out->hi = out->hi << 4 | out->lo >> 60;
        out->lo = out->lo << 4 | digit;
    }
    return true;
}

struct tide_slice tide_span_service(struct tide_slice resource_attributes)
{
    struct tide_attribute_value value;
    if (tide_attribute_find(resource_attributes, TIDE_SLICE("service.name"), &value) &&
        value.type == TIDE_ATTRIBUTE_STRING && value.bytes.len > 0)
        return value.bytes;
    return TIDE_SLICE("unknown_service");
}

void tide_span_event_pack(struct tide_buf *out, int64_t span_start_ns,
                          const struct tide_span_event *event)
{
    tide_buf_varint(out, event->time_ns - span_start_ns);
    tide_buf_bytes(out, event->name);
    tide_buf_bytes(out, event->attributes);
    tide_buf_uvarint(out, event->dropped_attributes);
}

bool tide_span_event_next(struct tide_reader *events, int64_t span_start_ns,
                          struct tide_span_event *out)
{
    if (events->rest.len == 0)
        return false;
    if (ckd_add(&out->time_ns, span_start_ns, tide_get_varint(events)) || out->time_ns < 0)
        tide_get_fail(events);
    out->name = tide_get_bytes(events);
    out->attributes = tide_get_bytes(events);
    out->dropped_attributes = (uint32_t)tide_get_uvarint_max(events, UINT32_MAX);
    return !events->failed;
}

void tide_span_link_pack(struct tide_buf *out, const struct tide_span_link *link)
{
    tide_buf_u64(out, link->trace_id.hi);
    tide_buf_u64(out, link->trace_id.lo);
    tide_buf_u64(out, link->span_id);
    tide_buf_bytes(out, link->trace_state);
    tide_buf_bytes(out, link->attributes);
    tide_buf_uvarint(out, link->flags);
    tide_buf_uvarint(out, link->dropped_attributes);
}

bool tide_span_link_next(struct tide_reader *links, struct tide_span_link *out)
{
    if (links->rest.len == 0)
        return false;
    out->trace_id.hi = tide_get_u64(links);
    out->trace_id.lo = tide_get_u64(links);
    out->span_id = tide_get_u64(links);
    out->trace_state = tide_get_bytes(links);
    out->attributes = tide_get_bytes(links);
    out->flags = (uint32_t)tide_get_uvarint_max(links, UINT32_MAX);
    out->dropped_attributes = (uint32_t)tide_get_uvarint_max(links, UINT32_MAX);
    return !links->failed;
}

#define COMPARE_NUMBER(field)                                                                      \
    if (a->field != b->field)                                                                      \
    return a->field < b->field ? -1 : 1
#define COMPARE_BYTES(field)                                                                       \
    if (!tide_slice_eq(a->field, b->field))                                                        \
    return tide_slice_cmp(a->field, b->field)

int tide_span_resource_compare(const struct tide_span_resource *a,
                               const struct tide_span_resource *b)
{
    COMPARE_BYTES(attributes);
    COMPARE_BYTES(schema_url);
    COMPARE_NUMBER(dropped_attributes);
    return 0;
}

int tide_span_scope_compare(const struct tide_span_scope *a, const struct tide_span_scope *b)
{
    COMPARE_BYTES(name);
    COMPARE_BYTES(version);
    COMPARE_BYTES(attributes);
    COMPARE_BYTES(schema_url);
    COMPARE_NUMBER(dropped_attributes);
    return 0;
}

int tide_span_compare(const struct tide_span *a, const struct tide_span *b)
{
    int order;

    COMPARE_NUMBER(start_ns);
    COMPARE_NUMBER(id);
    COMPARE_NUMBER(parent_id);
    COMPARE_NUMBER(duration_ns);
    COMPARE_NUMBER(kind);
    COMPARE_NUMBER(status);
    COMPARE_NUMBER(flags);
    COMPARE_NUMBER(dropped_attributes);
    COMPARE_NUMBER(dropped_events);
    COMPARE_NUMBER(dropped_links);
    COMPARE_BYTES(name);
    COMPARE_BYTES(attributes);
    COMPARE_BYTES(events);
    COMPARE_BYTES(links);
    COMPARE_BYTES(status_message);
    COMPARE_BYTES(trace_state);
    order = a->resource == b->resource ? 0 : tide_span_resource_compare(a->resource, b->resource);
    return order != 0 || a->scope == b->scope ? order : tide_span_scope_compare(a->scope, b->scope);
}

/* Returns the rest of the first item of a list that has a prefix, or an empty slice. */
static struct tide_slice item_of(struct tide_slice list, uint8_t separator,
                                 struct tide_slice prefix)
{
    for (size_t begin = 0, end = 0; begin < list.len; begin = ++end) {
        struct tide_slice item;

        while (end < list.len && list.ptr[end] != separator)
            end++;
        item = tide_slice_trim((struct tide_slice){list.ptr + begin, end - begin});
        if (tide_slice_starts(item, prefix))
            return (struct tide_slice){item.ptr + prefix.len, item.len - prefix.len};
    }
    return TIDE_SLICE("");
}

uint64_t tide_span_adjusted_count(struct tide_slice trace_state)
{
    /* The threshold is the fraction of spans that were dropped, in up to 14 hexadecimal digits. */
    const struct tide_slice digits =
        item_of(item_of(trace_state, ',', TIDE_SLICE("ot=")), ';', TIDE_SLICE("th:"));
    struct tide_trace_id threshold = {0, 0};
    uint64_t all;
    double count;

    if (digits.len == 0 || digits.len > 14 || !tide_trace_id_parse(digits, &threshold))
        return TIDE_ADJUSTED_COUNT_ONE;
    all = UINT64_C(1) << 4 * digits.len;
    count = (double)all / (double)(all - threshold.lo);
    return (uint64_t)((count < 0x1p20 ? count : 0x1p20) * (double)TIDE_ADJUSTED_COUNT_ONE);
}
