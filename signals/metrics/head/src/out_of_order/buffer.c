/* Stores uncompressed out-of-order samples, sorted by time, in small arrays ("leaves"). Each sample
 * costs about its 16 bytes and one search, in whatever order and however far apart samples
 * arrive. */
#include "ooo_private.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Capacity of a leaf: it grows from MIN to MAX. The size of a leaf is always a power of two,
 * because allocators round sizes up. */
#define LEAF_MAX 63u
#define LEAF_MIN 3u
#define CACHE_LINE_BYTES 64u

struct tide__ooo_leaf {
    uint32_t count, capacity;
    struct tide_sample samples[];
};

static size_t leaf_bytes(uint32_t capacity)
{
    return sizeof(struct tide__ooo_leaf) + capacity * sizeof(struct tide_sample);
}

/* Returns the last leaf that begins at or before ts_ms, or the first leaf if there is none. */
static size_t leaf_of(const struct tide__ooo *ooo, int64_t ts_ms)
{
    size_t low = 0, high = ooo->leaf_count;

    while (high - low > 1) {
        const size_t mid = low + (high - low) / 2;

        if (ooo->leaves[mid]->samples[0].ts_ms <= ts_ms)
            low = mid;
        else
            high = mid;
    }
    return low;
}

/* Returns the index of the first sample at or after ts_ms. */
static uint32_t index_of(const struct tide__ooo_leaf *leaf, int64_t ts_ms)
{
    uint32_t low = 0, high = leaf->count;

    /* The common cases: a backfill in order, and the bounds of a partition. */
    if (high == 0 || leaf->samples[0].ts_ms >= ts_ms)
        return 0;
    if (leaf->samples[high - 1].ts_ms < ts_ms)
        return high;
    TIDE_SEARCH(low, high, mid, leaf->samples[mid].ts_ms < ts_ms);
    return low;
}

/* ---- Reading ---- */

struct tide__ooo_place tide__ooo_seek(const struct tide__ooo *ooo, int64_t ts_ms)
{
    struct tide__ooo_place place = {0, 0};

    if (ooo->leaf_count == 0)
        return place;
    place.leaf = leaf_of(ooo, ts_ms);
    place.at = index_of(ooo->leaves[place.leaf], ts_ms);
    if (place.at == ooo->leaves[place.leaf]->count)
        place = (struct tide__ooo_place){place.leaf + 1, 0};
    return place;
}

const struct tide_sample *tide__ooo_next(const struct tide__ooo *ooo, struct tide__ooo_place *place)
{
    const struct tide__ooo_leaf *leaf;
    const struct tide_sample *sample;

    if (place->leaf >= ooo->leaf_count)
        return NULL;
    leaf = ooo->leaves[place->leaf];
    sample = &leaf->samples[place->at++];
    if (place->at == leaf->count)
        *place = (struct tide__ooo_place){place->leaf + 1, 0};
    return sample;
}

const struct tide_sample *tide__ooo_before(const struct tide__ooo *ooo, int64_t ts_ms)
{
    struct tide__ooo_place place = tide__ooo_seek(ooo, ts_ms);

    if (place.at > 0)
        return &ooo->leaves[place.leaf]->samples[place.at - 1];
    return place.leaf == 0
               ? NULL
               : &ooo->leaves[place.leaf - 1]->samples[ooo->leaves[place.leaf - 1]->count - 1];
}

uint32_t tide__ooo_count_between(const struct tide__ooo *ooo, int64_t min_ms, int64_t max_ms)
{
    const struct tide__ooo_place from = tide__ooo_seek(ooo, min_ms);
    const struct tide__ooo_place to = max_ms == INT64_MAX
                                          ? (struct tide__ooo_place){ooo->leaf_count, 0}
                                          : tide__ooo_seek(ooo, max_ms + 1);
    uint32_t count = to.at;

    if (to.leaf < from.leaf || (to.leaf == from.leaf && to.at < from.at))
        return 0;
    for (size_t i = from.leaf; i < to.leaf; i++)
        count += ooo->leaves[i]->count;
    return count - from.at;
}

void tide__ooo_prefetch(const struct tide__ooo *ooo)
{
    const struct tide__ooo_leaf *leaf;

    if (ooo->leaf_count != 1)
        return;
    leaf = ooo->leaves[0];
    for (size_t at = 0; at < leaf_bytes(ooo->count + 1); at += CACHE_LINE_BYTES)
        __builtin_prefetch((const uint8_t *)leaf + at, 1);
}

/* ---- Changing ---- */

/* Makes room in the array of leaves for one more. */
static enum tide_err leaves_grow(struct tide__ooo *ooo)
{
    const bool had_one = ooo->leaves == &ooo->only_leaf;
    struct tide__ooo_leaf **leaves = had_one ? NULL : ooo->leaves;
    size_t capacity = ooo->leaf_capacity;
    enum tide_err err;

    if (ooo->leaf_count < capacity)
        return TIDE_OK;
    err = tide_mem_grow((void **)&leaves, &capacity, capacity + 1, sizeof(struct tide__ooo_leaf *));
    if (err != TIDE_OK)
        return err;
    if (had_one)
        leaves[0] = ooo->only_leaf;
    ooo->leaves = leaves;
    ooo->leaf_capacity = (uint32_t)capacity;
    return TIDE_OK;
}

/* Inserts an empty leaf at index. */
static enum tide_err leaf_add(struct tide__ooo_table *table, struct tide__ooo *ooo, size_t index,
                              uint32_t capacity)
{
    struct tide__ooo_leaf *leaf;
    enum tide_err err = leaves_grow(ooo);

    if (err != TIDE_OK)
        return err;
    leaf = tide_mem_alloc(leaf_bytes(capacity));
    if (leaf == NULL)
        return TIDE_ERR_NO_MEMORY;
    leaf->count = 0;
    leaf->capacity = capacity;
    memmove(&ooo->leaves[index + 1], &ooo->leaves[index],
            (ooo->leaf_count - index) * sizeof(struct tide__ooo_leaf *));
    ooo->leaves[index] = leaf;
    ooo->leaf_count++;
    table->bytes += leaf_bytes(capacity);
    return TIDE_OK;
}

/* Makes room for a sample at place: enlarges the leaf, or moves a part of it to a new one. */
static enum tide_err make_room(struct tide__ooo_table *table, struct tide__ooo *ooo,
                               struct tide__ooo_place *place)
{
    struct tide__ooo_leaf *leaf = ooo->leaves[place->leaf], *next;
    const uint32_t capacity = leaf->capacity * 2 + 1;
    uint32_t kept = leaf->count / 2;
    enum tide_err err;

    if (leaf->count < leaf->capacity)
        return TIDE_OK;
    if (capacity <= LEAF_MAX) {
        leaf = tide_mem_realloc(leaf, leaf_bytes(capacity));
        if (leaf == NULL)
            return TIDE_ERR_NO_MEMORY;
        table->bytes += leaf_bytes(capacity) - leaf_bytes(leaf->capacity);
        leaf->capacity = capacity;
        ooo->leaves[place->leaf] = leaf;
        return TIDE_OK;
    }
    /* When samples arrive in order, forwards or backwards, keep the old leaf full. */
    if (place->at == leaf->count && place->leaf + 1 == ooo->leaf_count)
        kept = leaf->count;
    else if (place->at == 0 && place->leaf == 0)
        kept = 0;
    err = leaf_add(table, ooo, place->leaf + 1, LEAF_MAX);
    if (err != TIDE_OK)
        return err;
    next = ooo->leaves[place->leaf + 1];
    next->count = leaf->count - kept;
    memcpy(next->samples, &leaf->samples[kept], next->count * sizeof(*next->samples));
    leaf->count = kept;
    if (place->at > kept || (place->at == kept && kept == LEAF_MAX))
        *place = (struct tide__ooo_place){place->leaf + 1, place->at - kept};
    return TIDE_OK;
}

enum tide_err tide__ooo_insert(struct tide__ooo_table *table, struct tide__ooo *ooo,
                               struct tide_sample sample)
{
    struct tide__ooo_place place = {0, 0};
    struct tide__ooo_leaf *leaf;
    enum tide_err err = TIDE_OK;

    if (ooo->leaf_count == 0) {
        err = leaf_add(table, ooo, 0, LEAF_MIN);
    } else {
        place.leaf = leaf_of(ooo, sample.ts_ms);
        place.at = index_of(ooo->leaves[place.leaf], sample.ts_ms);
        err = make_room(table, ooo, &place);
    }
    if (err != TIDE_OK)
        return err;
    leaf = ooo->leaves[place.leaf];
    memmove(&leaf->samples[place.at + 1], &leaf->samples[place.at],
            (leaf->count - place.at) * sizeof(*leaf->samples));
    leaf->samples[place.at] = sample;
    leaf->count++;
    ooo->count++;
    table->samples++;
    tide__ooo_reach(table, sample.ts_ms);
    return TIDE_OK;
}

void tide__ooo_take(struct tide__ooo_table *table, struct tide__ooo *ooo, int64_t from_ms,
                    size_t count)
{
    const struct tide__ooo_place place = tide__ooo_seek(ooo, from_ms);
    size_t kept = place.leaf, end;

    for (end = place.leaf; count > 0; end++) {
        struct tide__ooo_leaf *leaf = ooo->leaves[end];
        const uint32_t at = end == place.leaf ? place.at : 0;
        const uint32_t gone = leaf->count - at < count ? leaf->count - at : (uint32_t)count;

        memmove(&leaf->samples[at], &leaf->samples[at + gone],
                (leaf->count - at - gone) * sizeof(*leaf->samples));
        leaf->count -= gone;
        ooo->count -= gone;
        table->samples -= gone;
        count -= gone;
    }
    for (size_t i = place.leaf; i < end; i++) {
        if (ooo->leaves[i]->count > 0) {
            ooo->leaves[kept++] = ooo->leaves[i];
            continue;
        }
        table->bytes -= leaf_bytes(ooo->leaves[i]->capacity);
        tide_mem_free(ooo->leaves[i]);
    }
    if (kept < end)
        memmove(&ooo->leaves[kept], &ooo->leaves[end],
                (ooo->leaf_count - end) * sizeof(struct tide__ooo_leaf *));
    ooo->leaf_count -= (uint32_t)(end - kept);
}
