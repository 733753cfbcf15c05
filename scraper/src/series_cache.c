/* Unpacked, a cache is a sequence of: the key (8 bytes), the length of the labels times two plus
 * is_tracked (4 bytes), and the labels. */
#include "series_cache_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/mem.h"
#include "tide/formats/write_encode.h"

#include <lz4.h>

#define HEADER_BYTES 12u

struct index_node {
    struct tide_map_node node;
    uint64_t key;
    size_t at;
};

static struct tide__cached_series *push(struct tide__series_cache *c,
                                        struct tide__cached_series series)
{
    if (c->count == c->capacity &&
        tide_mem_grow((void **)&c->series, &c->capacity, c->count + 1, sizeof(series)) != TIDE_OK) {
        c->failed = true;
        return NULL;
    }
    c->series[c->count] = series;
    return &c->series[c->count++];
}

void tide__series_cache_load(struct tide__series_cache *c, const struct tide__packed_cache *from)
{
    tide_map_clear(&c->index, NULL);
    if (c->nodes != NULL)
        tide_arena_reset(c->nodes);
    else
        c->nodes = tide_arena_new(0);
    tide_buf_reset(&c->records);
    tide_buf_reset(&c->seen);
    c->count = c->next = c->indexed = 0;
    c->has_changed = false;
    c->failed =
        c->nodes == NULL || tide_buf_reserve(&c->records, (size_t)from->unpacked_len + 1) == NULL;
    if (c->failed || from->unpacked_len == 0)
        return;
    c->records.len = (size_t)LZ4_decompress_safe(from->bytes, (char *)c->records.ptr,
                                                 (int)from->len, (int)from->unpacked_len);
    TIDE_ASSERT(c->records.len == from->unpacked_len);
    for (uint32_t at = 0; at < from->unpacked_len;) {
        const uint32_t word = tide_load_le32(c->records.ptr + at + 8);

        push(c, (struct tide__cached_series){.key = tide_load_le64(c->records.ptr + at),
                                             .offset = at + HEADER_BYTES,
                                             .len = word >> 1,
                                             .was_tracked = (word & 1) != 0});
        at += HEADER_BYTES + (word >> 1);
    }
}

void tide__series_cache_deinit(struct tide__series_cache *c)
{
    tide_map_clear(&c->index, NULL);
    tide_arena_free(c->nodes);
    tide_buf_deinit(&c->records);
    tide_buf_deinit(&c->seen);
    tide_mem_free(c->series);
    *c = (struct tide__series_cache){.count = 0};
}

/* Adds series `at` to a map, by its key or by its labels. Returns false if they are in it already.
 */
static bool index_add(struct tide__series_cache *c, struct tide_map *map, size_t at, bool by_labels)
{
    struct index_node *node = c->failed ? NULL : tide_arena_alloc(c->nodes, sizeof(*node));
    struct tide_slice key;

    c->failed = node == NULL;
    if (node == NULL)
        return false;
    *node = (struct index_node){.key = c->series[at].key, .at = at};
    key = by_labels ? tide__series_labels(c, &c->series[at]) : TIDE_MAP_KEY(node->key);
    if (tide_map_get(map, key) != NULL)
        return false;
    c->failed = tide_map_insert(map, &node->node, key) != TIDE_OK;
    return true;
}

struct tide__cached_series *tide__series_cache_find(struct tide__series_cache *c, uint64_t key)
{
    const struct index_node *node;

    if (c->next < c->count && c->series[c->next].key == key)
        return &c->series[c->next++];
    while (c->indexed < c->count)
        index_add(c, &c->index, c->indexed++, false);
    node = tide_map_get(&c->index, TIDE_MAP_KEY(key));
    if (node == NULL)
        return NULL;
    if (!c->series[node->at].is_seen) {
        c->next = node->at + 1;
        c->has_changed = true;
    }
    return &c->series[node->at];
}

struct tide__cached_series *tide__series_cache_add(struct tide__series_cache *c, uint64_t key,
                                                   size_t offset)
{
    c->has_changed = true;
    c->failed |=
        c->records.failed || c->records.len + c->count * HEADER_BYTES > LZ4_MAX_INPUT_SIZE / 2;
    return c->failed
               ? NULL
               : push(c, (struct tide__cached_series){.key = key,
                                                      .offset = (uint32_t)offset,
                                                      .len = (uint32_t)(c->records.len - offset)});
}

void tide__series_cache_see(struct tide__series_cache *c, struct tide__cached_series *s,
                            bool is_tracked)
{
    if (!s->is_seen)
        tide_buf_u32(&c->seen, (uint32_t)(s - c->series));
    s->is_seen = true;
    s->is_tracked |= is_tracked && s->len > 0;
    c->has_changed |= s->is_tracked != s->was_tracked;
}

/* Another text may stand for the same series, so labels decide whether one has ended. */
static void mark_stale(struct tide__series_cache *c, int64_t ts_ms, struct tide_buf *request)
{
    const struct tide_sample marker = {ts_ms, TIDE_STALE_BITS};
    struct tide_map written = {0};

    for (size_t i = 0; i < c->count; i++)
        if (c->series[i].is_seen)
            index_add(c, &written, i, true);
    for (size_t i = 0; i < c->count; i++) {
        const struct tide__cached_series *s = &c->series[i];

        if (s->is_seen || !s->was_tracked)
            continue;
        c->has_changed = true;
        if (index_add(c, &written, i, true))
            tide_write_encode_run(request, tide__series_labels(c, s), &marker, 1, NULL, 0);
    }
    tide_map_clear(&written, NULL);
}

static void pack_series(const struct tide__series_cache *c, const struct tide__cached_series *s,
                        struct tide_buf *out)
{
    tide_buf_u64(out, s->key);
    tide_buf_u32(out, s->len << 1 | s->is_tracked);
    tide_buf_slice(out, tide__series_labels(c, s));
}

static enum tide_err pack(const struct tide__series_cache *c, bool keeps_all,
                          struct tide__packed_cache *to)
{
    struct tide_buf plain = {0};
    char *room, *copy = NULL;
    int len;

    for (size_t at = 0; at < c->seen.len; at += sizeof(uint32_t))
        pack_series(c, &c->series[tide_load_le32(c->seen.ptr + at)], &plain);
    for (size_t i = 0; keeps_all && i < c->count; i++)
        if (!c->series[i].is_seen)
            pack_series(c, &c->series[i], &plain);
    len = LZ4_compressBound((int)plain.len);
    room = (char *)tide_buf_reserve(&plain, (size_t)len);
    if (room != NULL && !plain.failed) {
        len = LZ4_compress_default((const char *)plain.ptr, room, (int)plain.len, len);
        copy = tide_mem_alloc((size_t)len);
    }
    if (copy != NULL) {
        tide_mem_free(to->bytes);
        *to = (struct tide__packed_cache){memcpy(copy, room, (size_t)len), (uint32_t)len,
                                          (uint32_t)plain.len};
    }
    tide_buf_deinit(&plain);
    return copy == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__series_cache_commit(struct tide__series_cache *c, int64_t ts_ms, bool keeps_all,
                                        struct tide_buf *request, struct tide__packed_cache *to)
{
    if (c->seen.len / sizeof(uint32_t) < c->count) {
        c->has_changed |= !keeps_all;
        mark_stale(c, ts_ms, request);
    }
    if (c->failed || c->seen.failed || request->failed)
        return TIDE_ERR_NO_MEMORY;
    return c->has_changed ? pack(c, keeps_all, to) : TIDE_OK;
}
