/* Lists of log lines or spans, without their content. A deletion by query evaluates its query once,
 * and stores such a list in its tombstones. Readers, flushes and compactions then only look items
 * up, whatever the query has cost, and the tombstone has none of the deleted text.
 *
 * A list is a slice of packed ids (docs/format/checkpoint.md, "Item ids"). A sorted list is in
 * ascending order of key, time and hash. Threads: any. */
#ifndef TIDE_SIGNAL_ITEM_IDS_H
#define TIDE_SIGNAL_ITEM_IDS_H

#include "tide/signal/routing.h"

struct tide_item_id {
    uint32_t key;    /* Its stream or trace has this key (signal.h). */
    int64_t time_ns; /* Not negative. */
    uint64_t hash;   /* This hashes its content, as the signal defines. */
};

#define TIDE_ITEM_ID_BYTES ((size_t)20)

void tide_item_id_pack(struct tide_item_id id, uint8_t out[TIDE_ITEM_ID_BYTES]);

static inline size_t tide_item_ids_count(struct tide_slice ids)
{
    return ids.len / TIDE_ITEM_ID_BYTES;
}
/* Returns id i, which is below the count. */
struct tide_item_id tide_item_ids_at(struct tide_slice ids, size_t i);

/* Sort `count` packed ids in place: into a sorted list, or by their times alone. */
void tide_item_ids_sort(uint8_t *ids, size_t count);
void tide_item_ids_sort_by_time(uint8_t *ids, size_t count);
bool tide_item_ids_are_sorted(struct tide_slice ids);

/* The following take a sorted list, and logarithmic time. Their results borrow from it. */

/* Returns the ids with a key in a range. */
struct tide_slice tide_item_ids_of_keys(struct tide_slice ids, struct tide_key_range keys);
/* Returns the ids with a key, and with a time from min_ns to max_ns, both inclusive. */
struct tide_slice tide_item_ids_between(struct tide_slice ids, uint32_t key, int64_t min_ns,
                                        int64_t max_ns);
bool tide_item_ids_have(struct tide_slice ids, struct tide_item_id id);

#endif
