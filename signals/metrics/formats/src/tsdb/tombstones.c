/* Reads tombstones, which mark deleted samples that are still in the block. Source: Prometheus'
 * tsdb/docs/format/tombstones.md. The checksum does not include the version. */
#include "tsdb_private.h"

#include "tide/base/mem.h"

static int compare(const void *a, const void *b)
{
    const struct tsdb_tombstone *x = a, *y = b;

    if (x->ref != y->ref)
        return x->ref < y->ref ? -1 : 1;
    return x->start_ms < y->start_ms ? -1 : x->start_ms > y->start_ms;
}

enum tide_err tide__tsdb_tombstones_read(struct tsdb_file *file, struct tsdb_tombstones *out,
                                         struct tide_diag *diag)
{
    struct tide_slice all;
    struct tsdb_tombstones stones = {NULL, 0};
    size_t capacity = 0;
    struct tide_slice content;
    struct tide_reader r;
    enum tide_err err;

    *out = stones;
    err = tide__tsdb_peek(file, 0, file->blob.size, &all, diag);
    if (all.len == 0)
        return err;
    if (all.len < 9 || tide__be32(all.ptr) != TSDB_TOMBSTONES_MAGIC)
        return tide__tsdb_fail(file, 0, "the file", "is not a tombstones file", diag);
    if (all.ptr[4] != TSDB_TOMBSTONES_VERSION)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "%s: version %u of tombstones is not supported, only %u", file->path,
                             all.ptr[4], TSDB_TOMBSTONES_VERSION);
    err = tide__tsdb_summed(file, 5, all.len - 9, "the list of tombstones", &content, diag);
    if (err != TIDE_OK)
        return err;
    r = tide_reader(content);
    while (err == TIDE_OK && r.rest.len > 0) {
        struct tsdb_tombstone stone;

        stone.ref = tide_get_uvarint(&r);
        stone.start_ms = tide_get_varint(&r);
        stone.end_ms = tide_get_varint(&r);
        if (r.failed) {
            err = tide__tsdb_fail(file, (uint64_t)(r.rest.ptr - all.ptr), "a tombstone",
                                  "is cut off", diag);
            break;
        }
        err = tide_mem_grow((void **)&stones.items, &capacity, stones.count + 1,
                            sizeof(*stones.items));
        if (err == TIDE_OK)
            stones.items[stones.count++] = stone;
    }
    if (err != TIDE_OK) {
        tide_mem_free(stones.items);
        return err;
    }
    tide_sort(stones.items, stones.count, sizeof(*stones.items), compare);
    *out = stones;
    return TIDE_OK;
}
