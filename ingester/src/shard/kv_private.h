/* The KV store: bytes that services of the cluster keep in a shard under a key. It is part of the
 * replicated state. */
#ifndef TIDE_INGESTER_SHARD_KV_PRIVATE_H
#define TIDE_INGESTER_SHARD_KV_PRIVATE_H

#include "tide/signal/kv.h"

#include "store.pb-c.h"

/* Limits of one shard. */
#define TIDE__KV_MAX 100000u
#define TIDE__KV_BYTES_MAX ((uint64_t)256 << 20)

/* Key and value follow it in memory. */
struct kv_entry {
    struct tide_slice key;
    struct tide_slice value;
    uint64_t version;
};

struct kv {
    struct kv_entry **list; /* By rising key. */
    size_t count, capacity;
    uint64_t bytes; /* All keys and values together. */
};

void tide__kv_deinit(struct kv *kv);
/* Returns the entry with this key, or NULL. */
const struct kv_entry *tide__kv_find(const struct kv *kv, struct tide_slice key);
/* Adds or replaces an entry, whatever the limits are. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__kv_set(struct kv *kv, struct tide_slice key,
                                             struct tide_slice value, uint64_t version);
/* Removes the entry with this key, if there is one. */
void tide__kv_remove(struct kv *kv, struct tide_slice key);
/* Makes messages of all KV entries, which borrow them. Returns false if there is no memory. */
bool tide__kv_to_messages(const struct kv *kv, struct tide_arena *arena, Store__KvEntry ***out,
                          size_t *count);
/* Errors: TIDE_ERR_CORRUPT if the messages are not in order; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__kv_restore(struct kv *kv, Store__KvEntry *const *messages,
                                                 size_t count);

/* Gets a page of entries, as tide_ingester_kv_list() describes it. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__kv_list(const struct kv *kv, struct tide_slice prefix,
                                              struct tide_slice after, struct tide_arena *arena,
                                              Store__KvEntry ***out, size_t *count);

#endif
