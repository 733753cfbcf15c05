/* The approximate top k keys by weight in constant memory (Space-Saving), for lists such as
 * "queries that took the most time". */
#ifndef TIDE_BASE_TOP_K_H
#define TIDE_BASE_TOP_K_H

#include "tide/base/slice.h"

struct tide_top_k;

/* Returns an empty list, or NULL if there is no memory.
 *
 * entries_max  How many keys are kept, from 2.
 * value_bytes  The size of the caller's value for each key.
 *
 * Threads: the caller guards the list. */
struct tide_top_k *tide_top_k_new(size_t entries_max, size_t value_bytes);
/* NULL is allowed. */
void tide_top_k_free(struct tide_top_k *top);

/* Adds to the weight of a key, and returns its value for the caller to update. The value of a new
 * key is zeroed. A new key may replace the lightest one. The keys of one owner take at most half of
 * the list, so that they cannot evict all others.
 *
 * key     Copied. Names the key among those of its owner; the caller bounds its length.
 * weight  At least 0.
 *
 * Returns NULL if there is no memory for a new key.
 * Source: Metwally, Agrawal, El Abbadi, "Efficient computation of frequent and top-k elements in
 * data streams", ICDT 2005. */
void *tide_top_k_add(struct tide_top_k *top, struct tide_slice owner, struct tide_slice key,
                     double weight);

/* Returns the value of the nth key of the list, in no order, or NULL if there are fewer. Sets owner
 * and key, which are valid until the next call of tide_top_k_add(). */
const void *tide_top_k_at(const struct tide_top_k *top, size_t n, struct tide_slice *owner,
                          struct tide_slice *key);
/* Sets the weight of the nth key to 0, so that it is replaced first. */
void tide_top_k_demote(struct tide_top_k *top, size_t n);

#endif
