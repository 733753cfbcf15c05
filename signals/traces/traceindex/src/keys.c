/* The keys and values of the index: docs/format/trace-index.md. */
#include "index_private.h"

#include "tide/base/assert.h"

struct key tide__key_new(enum key_kind kind)
{
    return (struct key){.bytes = {(uint8_t)kind}, .len = 1};
}

void tide__key_add(struct key *key, uint64_t value, size_t bytes)
{
    TIDE_ASSERT(bytes <= sizeof(key->bytes) - key->len);
    for (size_t i = bytes; i > 0; i--)
        key->bytes[key->len++] = (uint8_t)(value >> (8 * (i - 1)));
}

struct key tide__block_key(uint64_t number)
{
    struct key key = tide__key_new(KEY_BLOCK);

    tide__key_add(&key, number, NUMBER_BYTES);
    return key;
}

struct key tide__split_key(uint64_t number, uint32_t chunk)
{
    struct key key = tide__key_new(KEY_SPLIT);

    tide__key_add(&key, number, NUMBER_BYTES);
    tide__key_add(&key, chunk, sizeof(chunk));
    return key;
}

uint64_t tide__key_number(struct tide_slice key)
{
    uint64_t number = 0;

    for (size_t i = 1; key.len > NUMBER_BYTES && i <= NUMBER_BYTES; i++)
        number = number << 8 | key.ptr[i];
    return number;
}

struct key tide__trace_key(uint64_t tenant_seed, struct tide_trace_id id)
{
    struct key bytes = {.len = 0}, key = tide__key_new(KEY_TRACE);

    tide__key_add(&bytes, id.hi, sizeof(id.hi));
    tide__key_add(&bytes, id.lo, sizeof(id.lo));
    tide__key_add(&key, tide_hash64(tide__key_view(&bytes), tenant_seed), HASH_BYTES);
    return key;
}

void tide__location_write(struct tide_buf *out, const struct location *location)
{
    tide_buf_uvarint(out, location->number);
    tide_buf_uvarint(out, (uint64_t)location->chunk << 1 | (location->chunk_count > 1));
    if (location->chunk_count > 1)
        tide_buf_uvarint(out, location->chunk_count);
}

bool tide__location_next(struct tide_reader *locations, struct location *out)
{
    uint64_t chunk;

    if (locations->rest.len == 0)
        return false;
    out->number = tide_get_uvarint(locations);
    chunk = tide_get_uvarint_max(locations, UINT32_MAX);
    out->chunk = (uint32_t)(chunk >> 1);
    out->chunk_count = chunk & 1 ? (uint32_t)tide_get_uvarint_max(locations, INT32_MAX) : 1;
    return !locations->failed;
}
