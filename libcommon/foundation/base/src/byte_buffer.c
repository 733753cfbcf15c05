/* The growable buffer of tide/base/slice.h. */
#include "tide/base/slice.h"

#include "tide/base/binary.h"
#include "tide/base/mem.h"

#include <stdarg.h>
#include <stdio.h>

#define BUF_CAPACITY_MIN 64

void tide_buf_deinit(struct tide_buf *buf)
{
    tide_mem_free(buf->ptr);
    *buf = (struct tide_buf){0};
}

bool tide_buf_grow(struct tide_buf *buf, size_t bytes)
{
    size_t wanted;
    uint8_t *moved;

    if (bytes > SIZE_MAX - buf->len)
        goto fail;
    wanted = buf->capacity > SIZE_MAX / 2 ? SIZE_MAX : buf->capacity * 2;
    if (wanted < BUF_CAPACITY_MIN)
        wanted = BUF_CAPACITY_MIN;
    if (wanted < buf->len + bytes)
        wanted = buf->len + bytes;
    moved = tide_mem_realloc(buf->ptr, wanted);
    if (moved == NULL)
        goto fail;
    buf->ptr = moved;
    buf->capacity = wanted;
    return true;

fail:
    buf->failed = true;
    return false;
}

void tide_buf_str(struct tide_buf *buf, const char *text)
{
    tide_buf_add(buf, text, strlen(text));
}

void tide_buf_printf(struct tide_buf *buf, const char *format, ...)
{
    va_list args;
    va_list again;
    uint8_t *to = tide_buf_reserve(buf, BUF_CAPACITY_MIN);
    size_t room;
    int len;

    if (to == NULL)
        return;
    va_start(args, format);
    va_copy(again, args);
    room = buf->capacity - buf->len;
    len = vsnprintf((char *)to, room, format, args);
    if (len >= 0 && (size_t)len >= room) {
        to = tide_buf_reserve(buf, (size_t)len + 1);
        if (to != NULL)
            len = vsnprintf((char *)to, (size_t)len + 1, format, again);
    }
    va_end(again);
    va_end(args);
    if (len < 0)
        buf->failed = true;
    else if (to != NULL)
        buf->len += (size_t)len;
}

void tide_buf_uvarint(struct tide_buf *buf, uint64_t v)
{
    uint8_t *to = tide_buf_reserve(buf, 10);

    if (to != NULL)
        buf->len += (size_t)(tide_store_uvarint(to, v) - to);
}

void tide_buf_varint(struct tide_buf *buf, int64_t v)
{
    tide_buf_uvarint(buf, tide_zigzag(v));
}

void tide_buf_u32(struct tide_buf *buf, uint32_t v)
{
    uint8_t bytes[4];

    tide_store_le32(bytes, v);
    tide_buf_add(buf, bytes, sizeof(bytes));
}

void tide_buf_u64(struct tide_buf *buf, uint64_t v)
{
    uint8_t bytes[8];

    tide_store_le64(bytes, v);
    tide_buf_add(buf, bytes, sizeof(bytes));
}

void tide_buf_bytes(struct tide_buf *buf, struct tide_slice s)
{
    tide_buf_uvarint(buf, s.len);
    tide_buf_slice(buf, s);
}
