/* A hash table that remembers only its newest entries, for what must be noted about each point or
 * line at little cost. Threads: any. */
#ifndef TIDE_DISTRIBUTOR_RECENT_SLOTS_PRIVATE_H
#define TIDE_DISTRIBUTOR_RECENT_SLOTS_PRIVATE_H

#include <pthread.h>
#include <stdint.h>

#define TIDE__RECENT_STRIPES 4u
/* A stripe remembers at least so many slots, and at most twice as many. */
#define TIDE__RECENT_SLOTS_MIN 32768u

struct tide__recent_slot {
    uint64_t key; /* The table sets its lowest bit. */
    uint32_t id, count;
};

/* When the newer half is full, the older one is emptied and takes its place. */
struct tide__recent_stripe {
    pthread_mutex_t
        lock; /* No other lock is taken under it, except that of tide_http_is_active(). */
    /* The slots of the two halves alternate, so that one cache line has both places of a key. */
    struct tide__recent_slot *_Atomic slots;
    uint32_t newer; /* 0 or 1. */
    uint32_t count; /* The slots of the newer half that are in use. */
};

/* A stripe takes 2 MiB from its first use on. */
struct tide__recent_slots {
    struct tide__recent_stripe stripes[TIDE__RECENT_STRIPES];
};

void tide__recent_slots_init(struct tide__recent_slots *slots);
void tide__recent_slots_deinit(struct tide__recent_slots *slots);

/* Begins to load the place of a key, which is seldom in a cache of the processor. */
void tide__recent_prefetch(const struct tide__recent_slots *slots, uint64_t hash, uint64_t key);
/* Locks the stripe of a hash, and makes room for a few slots. Returns NULL if there is no memory.
 */
struct tide__recent_stripe *tide__recent_lock(struct tide__recent_slots *slots, uint64_t hash);
void tide__recent_unlock(struct tide__recent_stripe *stripe);
/* Returns NULL if the key is not there. A slot is valid until the stripe is unlocked. */
struct tide__recent_slot *tide__recent_find(struct tide__recent_stripe *stripe, uint64_t key);
/* Adds a slot for a key that is not there. */
void tide__recent_add(struct tide__recent_stripe *stripe, struct tide__recent_slot slot);

#endif
