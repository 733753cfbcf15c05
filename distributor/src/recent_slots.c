#include "recent_slots_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <string.h>

/* Each half is open-addressed, and at most half full. */
#define SLOTS ((size_t)2 * TIDE__RECENT_SLOTS_MIN)

void tide__recent_slots_init(struct tide__recent_slots *slots)
{
    *slots = (struct tide__recent_slots){};
    for (size_t i = 0; i < TIDE__RECENT_STRIPES; i++)
        pthread_mutex_init(&slots->stripes[i].lock, NULL);
}

void tide__recent_slots_deinit(struct tide__recent_slots *slots)
{
    for (size_t i = 0; i < TIDE__RECENT_STRIPES; i++) {
        pthread_mutex_destroy(&slots->stripes[i].lock);
        tide_mem_free(slots->stripes[i].slots);
    }
}

static size_t place_of(uint64_t key)
{
    return (key >> 32) % SLOTS;
}

void tide__recent_prefetch(const struct tide__recent_slots *slots, uint64_t hash, uint64_t key)
{
    const struct tide__recent_slot *all = slots->stripes[hash % TIDE__RECENT_STRIPES].slots;

    /* A search usually ends within the next cache line. */
    for (size_t i = 0; all != NULL && i <= 2; i += 2)
        __builtin_prefetch(&all[2 * ((place_of(key) + i) % SLOTS)], 1);
}

struct tide__recent_stripe *tide__recent_lock(struct tide__recent_slots *slots, uint64_t hash)
{
    struct tide__recent_stripe *stripe = &slots->stripes[hash % TIDE__RECENT_STRIPES];

    pthread_mutex_lock(&stripe->lock);
    if (stripe->slots == NULL)
        stripe->slots = tide_mem_new_table(2 * SLOTS * sizeof(*stripe->slots));
    if (stripe->slots == NULL) {
        pthread_mutex_unlock(&stripe->lock);
        return NULL;
    }
    if (stripe->count >= TIDE__RECENT_SLOTS_MIN) {
        struct tide__recent_slot *all = stripe->slots;

        stripe->newer ^= 1;
        for (size_t i = 0; i < SLOTS; i++)
            all[2 * i + stripe->newer].key = 0;
        stripe->count = 0;
    }
    return stripe;
}

void tide__recent_unlock(struct tide__recent_stripe *stripe)
{
    pthread_mutex_unlock(&stripe->lock);
}

/* Returns the slot of a key, or else the empty one where it belongs. */
static struct tide__recent_slot *probe(struct tide__recent_slot *half, uint64_t key)
{
    size_t at = place_of(key);

    while (half[2 * at].key != 0 && half[2 * at].key != key)
        at = (at + 1) % SLOTS;
    return &half[2 * at];
}

struct tide__recent_slot *tide__recent_find(struct tide__recent_stripe *stripe, uint64_t key)
{
    struct tide__recent_slot *slot = probe(stripe->slots + stripe->newer, key | 1);

    if (slot->key == 0)
        slot = probe(stripe->slots + (stripe->newer ^ 1), key | 1);
    return slot->key == 0 ? NULL : slot;
}

void tide__recent_add(struct tide__recent_stripe *stripe, struct tide__recent_slot slot)
{
    TIDE_ASSERT(stripe->count < SLOTS - 1);
    slot.key |= 1;
    *probe(stripe->slots + stripe->newer, slot.key) = slot;
    stripe->count++;
}
