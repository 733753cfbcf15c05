/* Finds the duplicates among overlapping runs in two steps. Their timestamps are compared first.
 * Only entries whose timestamp is in several runs are then compared, by a hash of 128 bits. Both
 * tables hold only what the part's own runs have; other runs are looked up in them. */
#include "scan_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

struct tide__time_slot {
    int64_t time_ns;
    uint32_t key;
    uint32_t first; /* 0: the slot is free. Else 1 + the first overlap that has it, or SHARED. */
};
#define SHARED UINT32_MAX

struct entry_key {
    struct tide_hash128 content;
    uint64_t stream;
    int64_t time_ns;
};

struct tide__entry_slot {
    struct tide_hash128 hash;          /* This hashes an entry_key. */
    const struct tide__overlap *first; /* The earliest known run that has it. NULL: free. */
};

static size_t slots_for(size_t entries)
{
    size_t count = 2;

    while (count < entries + entries / 2 + 1)
        count *= 2;
    return count;
}

void tide__duplicates_init(struct tide__duplicates *d, struct tide_query_limits *limits)
{
    /* Senders choose the timestamps and lines, and must not be able to make them collide. */
    *d = (struct tide__duplicates){.seed = tide_hash_keyed(TIDE_SLICE("duplicates")),
                                   .memory.limits = limits};
}

void tide__duplicates_deinit(struct tide__duplicates *d)
{
    tide_mem_free(d->slots);
    tide_query_memory_deinit(&d->memory);
}

static struct tide__time_slot *slot_of(const struct tide__duplicates *d, uint32_t key,
                                       int64_t time_ns)
{
    uint64_t hash = ((uint64_t)time_ns ^ d->seed) * UINT64_C(0x9e3779b97f4a7c15);
    size_t i;

    hash = (hash ^ hash >> 32 ^ key) * UINT64_C(0xbf58476d1ce4e5b9);
    i = (size_t)(hash >> 32) & (d->slot_count - 1);
    while (d->slots[i].first != 0 && (d->slots[i].time_ns != time_ns || d->slots[i].key != key))
        i = (i + 1) & (d->slot_count - 1);
    return &d->slots[i];
}

/* Makes room for more timestamps. */
static enum tide_err slots_reserve(struct tide__duplicates *d, size_t more)
{
    const size_t count = slots_for(d->time_count + more), old_count = d->slot_count;
    struct tide__time_slot *slots, *old = d->slots;
    enum tide_err err;

    if (count <= old_count)
        return TIDE_OK;
    err = tide_query_memory_charge(&d->memory, count * sizeof(*slots));
    if (err != TIDE_OK)
        return err;
    slots = tide_mem_array(count, sizeof(*slots));
    if (slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    d->slots = slots;
    d->slot_count = count;
    for (size_t i = 0; i < old_count; i++)
        if (old[i].first != 0)
            *slot_of(d, old[i].key, old[i].time_ns) = old[i];
    tide_mem_free(old);
    tide_query_memory_release(&d->memory, old_count * sizeof(*old));
    return TIDE_OK;
}

enum tide_err tide__duplicates_add_times(struct tide__duplicates *d, struct tide__part *part,
                                         struct tide__overlap *overlap,
                                         const struct tide_logs_batch *batch)
{
    const uint32_t key = overlap->run->key, number = (uint32_t)(overlap - part->overlaps) + 1;
    const enum tide_err err = slots_reserve(d, overlap->is_own ? batch->count : 0);

    TIDE_ASSERT(number <= part->overlap_count); /* Slots refer to overlaps by this number. */
    TIDE_ASSERT(d->entry_slots == NULL); /* That table is sized when all collisions are known. */
    for (size_t i = 0; err == TIDE_OK && i < batch->count; i++) {
        struct tide__time_slot *slot = slot_of(d, key, batch->times_ns[i]);

        if (slot->first == 0 && overlap->is_own) {
            *slot = (struct tide__time_slot){batch->times_ns[i], key, number};
            d->time_count++;
        }
        if (slot->first == 0 || slot->first == number)
            continue;
        if (slot->first != SHARED)
            part->overlaps[slot->first - 1].collides = true;
        overlap->collides = true;
        slot->first = SHARED;
    }
    return err;
}

enum tide_err tide__duplicates_end_times(struct tide__duplicates *d, const struct tide__part *part)
{
    size_t entries = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < part->overlap_count; i++) {
        const struct tide__overlap *o = &part->overlaps[i];

        entries += o->collides && o->is_own ? o->run->count : 0;
        d->others_collide |= o->collides && !o->is_own;
    }
    if (entries == 0)
        return TIDE_OK;
    d->entry_slot_count = slots_for(entries);
    d->entry_slots =
        tide_query_memory_calloc(&d->memory, d->entry_slot_count, sizeof(*d->entry_slots), &err);
    return err;
}

static struct tide__entry_slot *entry_slot_of(const struct tide__duplicates *d,
                                              struct tide_hash128 hash)
{
    struct tide__entry_slot *slots = d->entry_slots;
    size_t i = (size_t)hash.lo & (d->entry_slot_count - 1);

    while (slots[i].first != NULL && (slots[i].hash.lo != hash.lo || slots[i].hash.hi != hash.hi))
        i = (i + 1) & (d->entry_slot_count - 1);
    return &slots[i];
}

void tide__duplicates_add_entries(struct tide__duplicates *d, const struct tide__overlap *overlap,
                                  const struct tide_logs_batch *batch, bool *kept)
{
    const uint64_t stream = tide_labels_fingerprint(batch->stream, d->seed);

    for (size_t i = 0; i < batch->count; i++) {
        struct tide_logs_entry entry;
        struct tide__entry_slot *slot;
        struct tide_hash128 hash;
        struct entry_key key;

        if (!kept[i] || slot_of(d, overlap->run->key, batch->times_ns[i])->first != SHARED)
            continue;
        entry = tide_logs_batch_entry(batch, i);
        key = (struct entry_key){tide_hash128(entry.line, tide_hash64(entry.metadata, d->seed)),
                                 stream, entry.time_ns};
        hash = tide_hash128((struct tide_slice){(const uint8_t *)&key, sizeof(key)}, d->seed);
        slot = entry_slot_of(d, hash);
        if (slot->first != NULL && tide__overlap_is_earlier(slot->first, overlap))
            kept[i] = false;
        else if (slot->first != NULL || overlap->is_own)
            *slot = (struct tide__entry_slot){hash, overlap};
    }
}
