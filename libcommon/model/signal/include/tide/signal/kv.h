/* A key-value store for small state of services, such as the firing alerts of a rule group. It is
 * replicated by the Raft logs of the shards, and the key determines the shard. If the key has a
 * hash tag (a part in braces, as in Redis Cluster), only the tag counts, so keys with the same tag
 * are in the same shard. */
#ifndef TIDE_SIGNAL_KV_H
#define TIDE_SIGNAL_KV_H

#include "tide/base/slice.h"

#define TIDE_KV_KEY_BYTES_MAX 1024u
#define TIDE_KV_VALUE_BYTES_MAX (16u << 20)
/* A version with this bit is that of an entry in a standby (tide/shardrpc/kv_failover.h). */
#define TIDE_KV_STANDBY ((uint64_t)1 << 63)

struct tide_kv_entry {
    struct tide_slice key;
    struct tide_slice value;
    uint64_t version; /* Increases with each change of the entry. Never 0. */
};

/* Receives an entry, which is borrowed during the call. */
typedef void (*tide_kv_sink)(void *context, const struct tide_kv_entry *entry);

struct tide_kv {
    void *context;
    /* Writes an entry by compare-and-swap, and blocks until a quorum has stored it.
     * seen     The expected version; 0: the key must not exist.
     * version  Set to the new version.
     * Errors: TIDE_ERR_CONFLICT, the version differs; TIDE_ERR_TOO_LARGE; TIDE_ERR_LIMIT. After
     * TIDE_ERR_UNAVAILABLE, TIDE_ERR_TIMEOUT or any other error, the entry may or may not have been
     * written. */
    enum tide_err (*put)(void *context, struct tide_slice key, struct tide_slice value,
                         uint64_t seen, uint64_t *version, struct tide_diag *diag);
    /* Removes an entry by compare-and-swap, like put(). */
    enum tide_err (*remove)(void *context, struct tide_slice key, uint64_t seen,
                            struct tide_diag *diag);
    /* Calls sink with the entry of this key, if it exists. Consistency and errors are those of
     * list(). */
    enum tide_err (*get)(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag);
    /* Calls sink with all entries whose key begins with `prefix`, in no particular order. Reads
     * only one shard if the prefix has a hash tag. May miss the latest changes; put() and remove()
     * would detect them. Blocks. Errors: TIDE_ERR_UNAVAILABLE, TIDE_ERR_TIMEOUT: the list is
     * incomplete. */
    enum tide_err (*list)(void *context, struct tide_slice prefix, tide_kv_sink sink,
                          void *sink_context, struct tide_diag *diag);
};

/* Writes an entry, or removes it if value is NULL, whatever its version is. Errors: those of put();
 * TIDE_ERR_CONFLICT only after several attempts; TIDE_ERR_NOT_FOUND, there is nothing to remove. */
TIDE_CHECK_RESULT enum tide_err tide_kv_replace(const struct tide_kv *kv, struct tide_slice key,
                                                const struct tide_slice *value,
                                                struct tide_diag *diag);

/* Returns the shard that stores this key. It is an initial shard: splits move no entries. */
uint32_t tide_kv_shard(struct tide_slice key, uint32_t initial_count);
/* Returns the hash tag of a key, without the braces; empty if there is none. */
struct tide_slice tide_kv_hash_tag(struct tide_slice key);

#endif
