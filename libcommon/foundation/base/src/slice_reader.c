/* The bounds-checked reader of tide/base/slice.h. */
#include "tide/base/slice.h"

#include "tide/base/binary.h"

uint8_t tide_get_kind(struct tide_reader *r, uint8_t max)
{
    uint8_t v = tide_get_byte(r);

    if (v <= max)
        return v;
    tide_get_fail(r);
    return 0;
}

uint32_t tide_get_u32(struct tide_reader *r)
{
    const uint8_t *at = tide_get_slice(r, 4).ptr;

    return at == NULL ? 0 : tide_load_le32(at);
}

uint64_t tide_get_u64(struct tide_reader *r)
{
    const uint8_t *at = tide_get_slice(r, 8).ptr;

    return at == NULL ? 0 : tide_load_le64(at);
}

uint64_t tide_get_long_uvarint(struct tide_reader *r)
{
    const size_t len_max = r->rest.len < 10 ? r->rest.len : 10;
    uint64_t v = 0;

    for (size_t i = 0; i < len_max; i++) {
        uint8_t byte = r->rest.ptr[i];

        v |= (uint64_t)(byte & 0x7f) << (7 * i);
        if (byte >= 0x80)
            continue;
        if (i == 9 && byte > 1) /* Bits over 64. */
            break;
        r->rest = (struct tide_slice){r->rest.ptr + i + 1, r->rest.len - i - 1};
        return v;
    }
    tide_get_fail(r);
    return 0;
}

int64_t tide_get_varint(struct tide_reader *r)
{
    return tide_unzigzag(tide_get_uvarint(r));
}

void tide_get_copy(struct tide_reader *r, void *out, size_t len)
{
    const uint8_t *at = tide_get_slice(r, len).ptr;

    if (len > 0 && at == NULL)
        memset(out, 0, len);
    else if (len > 0)
        memcpy(out, at, len);
}

size_t tide_get_count(struct tide_reader *r, size_t item_bytes_min)
{
    uint64_t count = tide_get_uvarint(r);

    if (count <= r->rest.len / (item_bytes_min == 0 ? 1 : item_bytes_min))
        return (size_t)count;
    tide_get_fail(r);
    return 0;
}

enum tide_err tide_get_ok(const struct tide_reader *r)
{
    return r->failed ? TIDE_ERR_CORRUPT : TIDE_OK;
}

enum tide_err tide_get_end(const struct tide_reader *r)
{
    return r->failed || r->rest.len > 0 ? TIDE_ERR_CORRUPT : TIDE_OK;
}
