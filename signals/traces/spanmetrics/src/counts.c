#include "counts_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Beyond this many cells, 16 MiB, counts lose their times rather than take more memory. */
#define CELLS_MAX ((size_t)1 << 19)
#define PREFETCH_CELLS 16u

/* The default buckets of Prometheus' client libraries, and two shorter ones. */
const int64_t tide__bounds_us[TIDE__BUCKETS - 1] = {1000,    2500,    5000,    10000,  25000,
                                                    50000,   100000,  250000,  500000, 1000000,
                                                    2500000, 5000000, 10000000};

uint8_t tide__bucket_of(int64_t duration_ns)
{
    unsigned bucket = 0;

    for (size_t i = 0; i < TIDE__BUCKETS - 1; i++)
        bucket += duration_ns > tide__bounds_us[i] * 1000;
    return (uint8_t)bucket;
}

/* ---- Keys ---- */

static size_t name_pack(struct tide_slice name, uint8_t *out)
{
    if (name.len > TIDE__NAME_BYTES_MAX) {
        const struct tide_slice cut = tide_slice_cut_utf8(name, TIDE__NAME_BYTES_MAX);

        /* Of invalid UTF-8 nothing may be left, but an empty service would mean the overflow. */
        name.len = cut.len > 0 ? cut.len : TIDE__NAME_BYTES_MAX;
    }
    tide_copy(out, name.ptr, name.len);
    if (!tide_slice_is_utf8(name))
        for (size_t i = 0; i < name.len; i++)
            out[i] = out[i] < 0x80 ? out[i] : (uint8_t)'?';
    return name.len;
}

struct tide_slice tide__key_pack(const struct key *key, uint8_t room[TIDE__KEY_BYTES_MAX])
{
    size_t len = 4;

    room[0] = key->type;
    room[1] = key->kind;
    room[2] = key->status;
    room[3] = (uint8_t)name_pack(key->service, room + len);
    len += room[3];
    len += name_pack(key->name, room + len);
    return (struct tide_slice){room, len};
}

bool tide__key_unpack(struct tide_slice packed, struct key *out)
{
    struct tide_reader r = tide_reader(packed);

    out->type = tide_get_kind(&r, KEY_CALL);
    out->kind = tide_get_kind(&r, out->type == KEY_CALL ? (uint8_t)CONNECTION_VIRTUAL
                                                        : (uint8_t)TIDE_SPAN_KIND_CONSUMER);
    out->status = tide_get_kind(&r, out->type == KEY_CALL ? 0 : TIDE_SPAN_STATUS_ERROR);
    out->service = tide_get_slice(&r, tide_get_byte(&r));
    out->name = r.rest;
    if (out->service.len == 0 && (out->kind != 0 || out->status != 0 || out->name.len > 0))
        return false;
    return !r.failed && out->name.len <= TIDE__NAME_BYTES_MAX && tide_slice_is_utf8(out->service) &&
           tide_slice_is_utf8(out->name);
}

/* ---- The table ---- */

static uint64_t bytes_of(const struct label_set *set)
{
    return sizeof(*set) + set->node.key.len + set->capacity * sizeof(*set->cells);
}

static void label_set_free(void *entry)
{
    struct label_set *set = entry;

    tide_mem_free(set->cells);
    tide_mem_free(set);
}

void tide__counts_clear(struct counts *counts)
{
    tide_map_clear(&counts->label_sets, label_set_free);
    *counts = (struct counts){.cell_count = 0};
}

struct label_set *tide__counts_prefetch(const struct counts *counts, struct tide_slice key)
{
    struct label_set *set = tide_map_get(&counts->label_sets, key);

    for (size_t i = 0; set != NULL && i < set->count && i < PREFETCH_CELLS; i += 2)
        __builtin_prefetch(&set->cells[set->count - 1 - i]);
    return set;
}

struct label_set *tide__counts_label_set(struct counts *counts, struct tide_slice key,
                                         size_t label_sets_max)
{
    const uint8_t overflow[4] = {key.ptr[0]};
    struct label_set *set = tide__counts_prefetch(counts, key);

    if (set == NULL && counts->label_sets.count >= label_sets_max) {
        key = TIDE_MAP_KEY(overflow);
        set = tide_map_get(&counts->label_sets, key);
    }
    if (set != NULL)
        return set;
    set = tide_map_add(&counts->label_sets, key, sizeof(*set));
    if (set != NULL) {
        set->changed_ms = INT64_MAX;
        counts->bytes += bytes_of(set);
    }
    return set;
}

static bool is_before(const struct cell *a, const struct cell *b)
{
    return a->time_ms != b->time_ms ? a->time_ms < b->time_ms : a->slot < b->slot;
}

static void cell_merge(struct cell *into, const struct cell *cell)
{
    into->count = tide__add_saturating(into->count, cell->count);
    into->sum_us = tide__add_saturating(into->sum_us, cell->sum_us);
}

/* Adds a cell at exactly its time. */
static enum tide_err insert(struct counts *counts, struct label_set *set, const struct cell *cell)
{
    const size_t capacity = set->capacity;
    size_t at = 0, high = set->count;

    TIDE_ASSERT(cell->slot < TIDE__SLOTS);
    set->changed_ms = cell->time_ms < set->changed_ms ? cell->time_ms : set->changed_ms;
    TIDE_SEARCH(at, high, mid, is_before(&set->cells[mid], cell));
    if (at < set->count && !is_before(cell, &set->cells[at])) {
        cell_merge(&set->cells[at], cell);
        return TIDE_OK;
    }
    if (tide_mem_grow((void **)&set->cells, &set->capacity, set->count + 1, sizeof(*cell)) !=
        TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    memmove(&set->cells[at + 1], &set->cells[at], (set->count++ - at) * sizeof(*cell));
    set->cells[at] = *cell;
    counts->cell_count++;
    counts->bytes += (set->capacity - capacity) * sizeof(*cell);
    return TIDE_OK;
}

enum tide_err tide__counts_add(struct counts *counts, struct label_set *set, struct cell cell)
{
    set->last_ms = cell.time_ms > set->last_ms ? cell.time_ms : set->last_ms;
    if (counts->cell_count >= CELLS_MAX && set->count > 0)
        cell.time_ms = set->cells[set->count - 1].time_ms;
    return insert(counts, set, &cell);
}

static void fold(struct counts *counts, struct label_set *set, int64_t fold_ms)
{
    struct cell sums[TIDE__SLOTS] = {{0}};
    size_t old = 0, kept = 0;

    for (; old < set->count && set->cells[old].time_ms <= fold_ms; old++)
        cell_merge(&sums[set->cells[old].slot], &set->cells[old]);
    if (old == 0 || set->cells[old - 1].time_ms == 0)
        return;
    for (size_t slot = 0; slot < TIDE__SLOTS; slot++)
        if (sums[slot].count > 0)
            set->cells[kept++] =
                (struct cell){0, sums[slot].count, sums[slot].sum_us, (uint8_t)slot};
    memmove(&set->cells[kept], &set->cells[old], (set->count - old) * sizeof(*set->cells));
    set->count -= old - kept;
    counts->cell_count -= old - kept;
    /* Only cells in use are limited, so a label set must not keep the memory of its peak. */
    if (set->count > 0 && set->capacity / 4 > set->count) {
        struct cell *cells = tide_mem_realloc(set->cells, 2 * set->count * sizeof(*cells));

        if (cells != NULL) {
            counts->bytes -= (set->capacity - 2 * set->count) * sizeof(*cells);
            set->cells = cells;
            set->capacity = 2 * set->count;
        }
    }
}

void tide__counts_compact(struct counts *counts, int64_t fold_ms, int64_t idle_ms)
{
    TIDE_MAP_EACH (struct label_set, set, &counts->label_sets) {
        if (set->last_ms >= idle_ms) {
            fold(counts, set, fold_ms);
            continue;
        }
        counts->cell_count -= set->count;
        counts->bytes -= bytes_of(set);
        tide_map_remove(&counts->label_sets, &set->node);
        label_set_free(set);
    }
}

/* ---- The encoded form ---- */

void tide__label_set_write(const struct label_set *set, struct tide_buf *out)
{
    int64_t time_ms = 0;
    size_t begin;

    tide_buf_bytes(out, set->node.key);
    tide_buf_uvarint(out, (uint64_t)set->last_ms);
    tide_buf_uvarint(out, (uint64_t)set->exemplar.time_ms);
    tide_buf_uvarint(out, set->exemplar.duration_us);
    tide_buf_byte(out, set->exemplar.bucket);
    tide_buf_u64(out, set->exemplar.trace_id.hi);
    tide_buf_u64(out, set->exemplar.trace_id.lo);
    tide_buf_u32(out, 0); /* The length of the cells, which is known only afterwards. */
    begin = out->len;
    for (size_t i = 0; i < set->count; i++) {
        const struct cell *cell = &set->cells[i];

        tide_buf_uvarint(out, (uint64_t)(cell->time_ms - time_ms));
        tide_buf_byte(out, cell->slot);
        tide_buf_uvarint(out, cell->count);
        tide_buf_uvarint(out, cell->sum_us);
        time_ms = cell->time_ms;
    }
    for (size_t i = 0; !out->failed && i < 4; i++)
        out->ptr[begin - 4 + i] = (uint8_t)((out->len - begin) >> 8 * i);
}

void tide__counts_write(const struct counts *counts, struct tide_buf *out)
{
    TIDE_MAP_EACH (const struct label_set, set, &counts->label_sets)
        tide__label_set_write(set, out);
}

bool tide__label_set_next(struct tide_reader *r, struct encoded_label_set *out)
{
    struct key key;

    if (r->rest.len == 0)
        return false;
    out->key = tide_get_bytes(r);
    out->last_ms = (int64_t)tide_get_uvarint_max(r, TIDE__TIME_MS_MAX);
    out->exemplar.time_ms = (int64_t)tide_get_uvarint_max(r, TIDE__TIME_MS_MAX);
    out->exemplar.duration_us = tide_get_uvarint(r);
    out->exemplar.bucket = tide_get_kind(r, TIDE__BUCKETS - 1);
    out->exemplar.trace_id.hi = tide_get_u64(r);
    out->exemplar.trace_id.lo = tide_get_u64(r);
    out->cells = tide_reader(tide_get_slice(r, tide_get_u32(r)));
    out->time_ms = 0;
    if (!tide__key_unpack(out->key, &key) || out->cells.rest.len == 0)
        tide_get_fail(r);
    return !r->failed;
}

bool tide__cell_next(struct encoded_label_set *set, struct cell *out)
{
    struct tide_reader *r = &set->cells;

    if (r->rest.len == 0)
        return false;
    set->time_ms += (int64_t)tide_get_uvarint_max(r, (uint64_t)(TIDE__TIME_MS_MAX - set->time_ms));
    out->time_ms = set->time_ms;
    out->slot = tide_get_kind(r, TIDE__SLOTS - 1);
    out->count = tide_get_uvarint(r);
    out->sum_us = tide_get_uvarint(r);
    if (out->count == 0)
        tide_get_fail(r);
    return !r->failed;
}

bool tide__counts_are_valid(struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    struct encoded_label_set set;
    struct cell cell;

    while (tide__label_set_next(&r, &set)) {
        while (tide__cell_next(&set, &cell))
            continue;
        if (set.cells.failed)
            return false;
    }
    return !r.failed;
}

enum tide_err tide__counts_read(struct counts *counts, struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    struct encoded_label_set encoded;
    struct cell cell;
    enum tide_err err = tide__counts_are_valid(bytes) ? TIDE_OK : TIDE_ERR_CORRUPT;

    while (err == TIDE_OK && tide__label_set_next(&r, &encoded)) {
        struct label_set *set = tide__counts_label_set(counts, encoded.key, SIZE_MAX);

        if (set == NULL)
            return TIDE_ERR_NO_MEMORY;
        set->last_ms = encoded.last_ms;
        set->exemplar = encoded.exemplar;
        while (err == TIDE_OK && tide__cell_next(&encoded, &cell))
            err = insert(counts, set, &cell);
    }
    return err;
}
