#include "tide/blockfile/entry_header.h"

#include "tide/base/units.h"

void tide_entry_header_write(const struct tide_block_entry *entry, uint32_t chunk_count,
                             struct tide_buf *out)
{
    tide_buf_bytes(out, entry->tenant);
    tide_buf_uvarint(out, entry->shard);
    tide_buf_uvarint(out, entry->level);
    tide_buf_uvarint(out, (uint64_t)entry->min_ms);
    tide_buf_uvarint(out, (uint64_t)entry->max_ms);
    tide_buf_uvarint(out, entry->series);
    tide_buf_uvarint(out, entry->samples);
    tide_buf_uvarint(out, chunk_count);
}

uint32_t tide_entry_header_read(struct tide_reader *r, char tenant[TIDE_BLOCK_TENANT_BYTES_MAX],
                                struct tide_block_entry *entry)
{
    uint32_t chunk_count;

    entry->tenant.ptr = (const uint8_t *)tenant;
    entry->tenant.len = (size_t)tide_get_uvarint_max(r, TIDE_BLOCK_TENANT_BYTES_MAX);
    tide_get_copy(r, tenant, entry->tenant.len);
    entry->shard = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
    entry->level = (uint32_t)tide_get_uvarint_max(r, UINT16_MAX);
    entry->min_ms = (int64_t)tide_get_uvarint_max(r, INT64_MAX / TIDE_NS_PER_MS);
    entry->max_ms = (int64_t)tide_get_uvarint_max(r, INT64_MAX / TIDE_NS_PER_MS);
    entry->series = tide_get_uvarint(r);
    entry->samples = tide_get_uvarint(r);
    chunk_count = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
    /* Each chunk is a page, which bounds the time that a walk through the table takes. */
    if (entry->min_ms > entry->max_ms || chunk_count == 0 ||
        chunk_count > entry->bytes / TIDE_PAGE_FRAME_HEAD_BYTES)
        tide_get_fail(r);
    return chunk_count;
}
