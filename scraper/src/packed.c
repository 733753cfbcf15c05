#include "packed_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <lz4.h>

enum tide_err tide__packed_set(struct tide_buf *plain, struct tide__packed *to)
{
    int len;
    char *room, *copy;

    if (plain->len > LZ4_MAX_INPUT_SIZE)
        return TIDE_ERR_NO_MEMORY;
    /* The result is made behind the input and then copied, so that it takes no spare room. */
    len = LZ4_compressBound((int)plain->len);
    room = (char *)tide_buf_reserve(plain, (size_t)len);
    if (room == NULL)
        return TIDE_ERR_NO_MEMORY;
    len = LZ4_compress_default((const char *)plain->ptr, room, (int)plain->len, len);
    TIDE_ASSERT(len > 0);
    copy = tide_mem_alloc((size_t)len);
    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(copy, room, (size_t)len);
    tide_mem_free(to->bytes);
    *to = (struct tide__packed){copy, (uint32_t)len, (uint32_t)plain->len};
    tide_buf_reset(plain);
    return TIDE_OK;
}

void tide__packed_read(const struct tide__packed *from, struct tide_buf *out)
{
    char *room = from->unpacked_len == 0 ? NULL : (char *)tide_buf_reserve(out, from->unpacked_len);
    int len;

    if (room == NULL)
        return;
    len = LZ4_decompress_safe(from->bytes, room, (int)from->len, (int)from->unpacked_len);
    TIDE_ASSERT(len == (int)from->unpacked_len);
    out->len += from->unpacked_len;
}

void tide__packed_deinit(struct tide__packed *packed)
{
    tide_mem_free(packed->bytes);
    *packed = (struct tide__packed){0};
}

enum tide_err tide__packed_list_add(struct tide__packed_list *list, struct tide_buf *plain)
{
    struct tide__packed item = {0};
    enum tide_err err;

    if (plain->len == 0)
        return tide_buf_ok(plain);
    err = tide_mem_grow((void **)&list->items, &list->capacity, list->count + 1, sizeof(item));
    if (err == TIDE_OK)
        err = tide__packed_set(plain, &item);
    if (err != TIDE_OK)
        return err;
    list->items[list->count++] = item;
    list->bytes += item.len;
    list->unpacked_bytes += item.unpacked_len;
    return TIDE_OK;
}

void tide__packed_list_deinit(struct tide__packed_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        tide__packed_deinit(&list->items[i]);
    tide_mem_free(list->items);
    *list = (struct tide__packed_list){0};
}
