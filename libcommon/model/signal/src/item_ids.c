#include "tide/signal/item_ids.h"

#include "tide/base/binary.h"
#include "tide/base/search.h"

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

void tide_item_id_pack(struct tide_item_id id, uint8_t out[TIDE_ITEM_ID_BYTES])
{
    tide_store_le32(out, id.key);
    tide_store_le64(out + 4, (uint64_t)id.time_ns);
    tide_store_le64(out + 12, id.hash);
}

static struct tide_item_id unpack(const uint8_t *from)
{
    return (struct tide_item_id){tide_load_le32(from), (int64_t)tide_load_le64(from + 4),
                                 tide_load_le64(from + 12)};
}

struct tide_item_id tide_item_ids_at(struct tide_slice ids, size_t i)
{
    return unpack(ids.ptr + i * TIDE_ITEM_ID_BYTES);
}

/* ---- Sorting ---- */

static int compare(struct tide_item_id a, struct tide_item_id b)
{
    if (a.key != b.key)
        return COMPARE(a.key, b.key);
    return a.time_ns != b.time_ns ? COMPARE(a.time_ns, b.time_ns) : COMPARE(a.hash, b.hash);
}

static int by_id(const void *a, const void *b)
{
    return compare(unpack(a), unpack(b));
}

static int by_time(const void *a, const void *b)
{
    const int64_t x = unpack(a).time_ns, y = unpack(b).time_ns;

    return COMPARE(x, y);
}

void tide_item_ids_sort(uint8_t *ids, size_t count)
{
    tide_sort(ids, count, TIDE_ITEM_ID_BYTES, by_id);
}

void tide_item_ids_sort_by_time(uint8_t *ids, size_t count)
{
    tide_sort(ids, count, TIDE_ITEM_ID_BYTES, by_time);
}

bool tide_item_ids_are_sorted(struct tide_slice ids)
{
    for (size_t i = 1; i < tide_item_ids_count(ids); i++)
        if (compare(tide_item_ids_at(ids, i - 1), tide_item_ids_at(ids, i)) > 0)
            return false;
    return true;
}

/* ---- Searching ---- */

/* Returns the ids from `first` to `last`, both inclusive. */
static struct tide_slice range(struct tide_slice ids, struct tide_item_id first,
                               struct tide_item_id last)
{
    size_t from = 0, to, high = tide_item_ids_count(ids);

    TIDE_SEARCH(from, high, mid, compare(tide_item_ids_at(ids, mid), first) < 0);
    to = from;
    high = tide_item_ids_count(ids);
    if (from == high || compare(tide_item_ids_at(ids, from), last) > 0)
        return (struct tide_slice){NULL, 0};
    TIDE_SEARCH(to, high, mid, compare(tide_item_ids_at(ids, mid), last) <= 0);
    return (struct tide_slice){ids.ptr + from * TIDE_ITEM_ID_BYTES,
                               (to - from) * TIDE_ITEM_ID_BYTES};
}

struct tide_slice tide_item_ids_of_keys(struct tide_slice ids, struct tide_key_range keys)
{
    return range(ids, (struct tide_item_id){keys.first, 0, 0},
                 (struct tide_item_id){keys.last, INT64_MAX, UINT64_MAX});
}

struct tide_slice tide_item_ids_between(struct tide_slice ids, uint32_t key, int64_t min_ns,
                                        int64_t max_ns)
{
    return range(ids, (struct tide_item_id){key, min_ns, 0},
                 (struct tide_item_id){key, max_ns, UINT64_MAX});
}

bool tide_item_ids_have(struct tide_slice ids, struct tide_item_id id)
{
    return range(ids, id, id).len > 0;
}
