#include "counts_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <math.h>

/* Longer keys count as a full table. This keeps a batch below TIDE_PUSH_BYTES_MAX. */
#define KEYS_BYTES_MAX ((size_t)6 << 20)
#define PREFETCH_CELLS 16u
#define SLOT_MAX (TIDE__SLOTS * (1 + TIDE__NATIVE_BUCKETS) - 1)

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

/* Returns the native bucket of a duration. It uses only operations that IEEE 754 defines exactly,
 * so all replicas agree. */
static unsigned native_bucket_of(uint64_t duration_us)
{
    /* 2^(i/8 - 1) */
    static const double bounds[] = {0.5,
                                    0.5452538663326288,
                                    0.5946035575013605,
                                    0.6484197773255048,
                                    0.7071067811865475,
                                    0.7711054127039704,
                                    0.8408964152537144,
                                    0.9170040432046711};
    int exponent = 0, bucket;
    const double fraction = frexp((double)duration_us / 1e6, &exponent);

    if (duration_us == 0)
        return 0;
    bucket = TIDE__NATIVE_SECOND + (exponent - 1) * 8;
    for (size_t i = 0; i < 8; i++)
        bucket += fraction > bounds[i];
    return (unsigned)bucket < TIDE__NATIVE_BUCKETS ? (unsigned)bucket : TIDE__NATIVE_BUCKETS - 1;
}

uint16_t tide__slot_with_native(unsigned slot, uint64_t duration_us)
{
    return (uint16_t)(slot + TIDE__SLOTS * (1 + native_bucket_of(duration_us)));
}

/* Returns one slot for all native buckets of a classic bucket: that of its upper bound. */
static uint16_t slot_coarsen(uint16_t slot)
{
    const unsigned classic = slot % TIDE__SLOTS, bucket = classic % TIDE__BUCKETS;
    const int64_t bound_us =
        bucket < TIDE__BUCKETS - 1 ? tide__bounds_us[bucket] : 2 * tide__bounds_us[bucket - 1];

    return slot < TIDE__SLOTS ? slot : tide__slot_with_native(classic, (uint64_t)bound_us);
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
    tide_map_clear(&counts->services, tide_mem_free);
    *counts = (struct counts){.cell_count = 0};
}

struct label_set *tide__counts_prefetch(const struct counts *counts, struct tide_slice key)
{
    struct label_set *set = tide_map_get(&counts->label_sets, key);

    for (size_t i = 0; set != NULL && i < set->count && i < PREFETCH_CELLS; i += 2)
        __builtin_prefetch(&set->cells[set->count - 1 - i]);
    return set;
}

static struct tide_slice usage_key(const struct key *key, uint8_t room[1 + TIDE__SERVICE_BYTES_MAX])
{
    room[0] = key->type;
    return (struct tide_slice){room, 1 + tide__service_pack(key->service, room + 1).len};
}

static struct label_set *label_set_new(struct counts *counts, struct tide_slice packed,
                                       const struct key *key)
{
    struct label_set *set = tide_map_add(&counts->label_sets, packed, sizeof(*set));
    uint8_t room[1 + TIDE__SERVICE_BYTES_MAX];

    if (set == NULL)
        return NULL;
    set->changed_ms = INT64_MAX;
    counts->bytes += bytes_of(set);
    counts->key_bytes += packed.len;
    if (key->is_overflow)
        return set;
    set->usage = tide_map_get(&counts->services, usage_key(key, room));
    if (set->usage == NULL)
        set->usage = tide_map_add(&counts->services, usage_key(key, room), sizeof(*set->usage));
    if (set->usage == NULL)
        return NULL;
    set->usage->label_set_count++;
    return set;
}

void tide__counts_remove(struct counts *counts, struct label_set *set)
{
    if (set->usage != NULL && --set->usage->label_set_count == 0) {
        tide_map_remove(&counts->services, &set->usage->node);
        tide_mem_free(set->usage);
    }
    counts->cell_count -= set->count;
    counts->bytes -= bytes_of(set);
    counts->key_bytes -= set->node.key.len;
    tide_map_remove(&counts->label_sets, &set->node);
    label_set_free(set);
}

/* The overflow label sets of services have a reserve beyond the limit. Half of it is only for
 * services that have other label sets, so a flood of service names cannot hide their errors. */
static bool admits(const struct counts *counts, const struct key *key,
                   const struct counts_limits *limits)
{
    const size_t count = counts->label_sets.count, reserve = limits->label_sets_max / 20 + 20;
    uint8_t room[1 + TIDE__SERVICE_BYTES_MAX];
    const struct service_usage *usage;

    if (key->service.name.len == 0)
        return true;
    if (limits->service_label_sets_max == 0)
        return count < limits->label_sets_max;
    usage = tide_map_get(&counts->services, usage_key(key, room));
    if (key->is_overflow)
        return count < limits->label_sets_max + (usage == NULL ? reserve : 2 * reserve) &&
               counts->key_bytes < KEYS_BYTES_MAX + KEYS_BYTES_MAX / 4;
    return count < limits->label_sets_max && counts->key_bytes < KEYS_BYTES_MAX &&
           (usage == NULL || usage->label_set_count < limits->service_label_sets_max);
}

/* Returns the key for the counts of one that is not admitted: that of its service's overflow, and
 * after that the one of the tenant's. */
static struct key overflow_of(const struct key *key, const struct counts_limits *limits)
{
    struct key overflow = {.type = key->type, .is_overflow = true};

    if (limits->service_label_sets_max == 0)
        return overflow;
    overflow.kind = key->kind;
    overflow.status = key->status;
    if (!key->is_overflow)
        overflow.service = key->service;
    return overflow;
}

struct label_set *tide__counts_label_set(struct counts *counts, struct tide_slice key,
                                         const struct counts_limits *limits)
{
    struct label_set *set = tide__counts_prefetch(counts, key);
    uint8_t room[TIDE__KEY_BYTES_MAX];
    struct key values;

    if (set != NULL)
        return set;
    (void)tide__key_unpack(key, &values);
    while (set == NULL && !admits(counts, &values, limits)) {
        values = overflow_of(&values, limits);
        key = tide__key_pack(&values, room);
        set = tide_map_get(&counts->label_sets, key);
    }
    return set != NULL ? set : label_set_new(counts, key, &values);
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

    TIDE_ASSERT(cell->slot <= SLOT_MAX);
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

enum tide_err tide__counts_add(struct counts *counts, struct label_set *set, struct cell cell,
                               size_t cells_max)
{
    set->last_ms = cell.time_ms > set->last_ms ? cell.time_ms : set->last_ms;
    if (counts->cell_count >= cells_max / 4 * 3)
        cell.slot = slot_coarsen(cell.slot);
    if (counts->cell_count >= cells_max && set->count > 0)
        cell.time_ms = set->cells[set->count - 1].time_ms;
    return insert(counts, set, &cell);
}

static int by_slot(const void *a, const void *b)
{
    return ((const struct cell *)a)->slot - ((const struct cell *)b)->slot;
}

static void fold(struct counts *counts, struct label_set *set, int64_t fold_ms)
{
    size_t old = 0, high = set->count, kept = 0;

    TIDE_SEARCH(old, high, mid, set->cells[mid].time_ms <= fold_ms);
    if (old == 0 || set->cells[old - 1].time_ms == 0)
        return;
    tide_sort(set->cells, old, sizeof(*set->cells), by_slot);
    for (size_t i = 0; i < old; i++) {
        set->cells[i].time_ms = 0;
        if (kept > 0 && set->cells[kept - 1].slot == set->cells[i].slot)
            cell_merge(&set->cells[kept - 1], &set->cells[i]);
        else
            set->cells[kept++] = set->cells[i];
    }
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
        if (set->last_ms >= idle_ms)
            fold(counts, set, fold_ms);
        else
            tide__counts_remove(counts, set);
    }
}

void tide__counts_drop_before(struct counts *counts, int64_t before_ms)
{
    TIDE_MAP_EACH (struct label_set, set, &counts->label_sets) {
        size_t old = 0, high = set->count;

        TIDE_SEARCH(old, high, mid, set->cells[mid].time_ms < before_ms);
        if (old == set->count) {
            tide__counts_remove(counts, set);
            continue;
        }
        memmove(set->cells, &set->cells[old], (set->count - old) * sizeof(*set->cells));
        set->count -= old;
        counts->cell_count -= old;
    }
}

void tide__counts_evict(struct counts *counts, size_t label_sets_max, int64_t idle_ms)
{
    TIDE_MAP_EACH (struct label_set, set, &counts->label_sets)
        if (set->last_ms < idle_ms && set->usage != NULL &&
            set->usage->label_set_count > label_sets_max)
            tide__counts_remove(counts, set);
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
        tide_buf_uvarint(out, cell->slot);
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
    out->slot = (uint16_t)tide_get_uvarint_max(r, SLOT_MAX);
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
        struct label_set *set = tide__counts_label_set(
            counts, encoded.key, &(struct counts_limits){.label_sets_max = SIZE_MAX});

        if (set == NULL)
            return TIDE_ERR_NO_MEMORY;
        set->last_ms = encoded.last_ms;
        set->exemplar = encoded.exemplar;
        while (err == TIDE_OK && tide__cell_next(&encoded, &cell))
            err = insert(counts, set, &cell);
    }
    return err;
}
