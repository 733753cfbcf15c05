/* Documents: small pieces of state that services keep in the replicated logs of the shards, such as
 * which alerts of a group of rules are firing. The key selects the shard; if it has a part in
 * braces, this part alone does so, and documents with the same one are in one shard. */
#ifndef TIDE_SIGNAL_KV_H
#define TIDE_SIGNAL_KV_H

#include "tide/base/slice.h"

#define TIDE_KV_KEY_BYTES_MAX 1024u
#define TIDE_KV_VALUE_BYTES_MAX (16u << 20)

struct tide_kv_entry {
    struct tide_slice key;
    struct tide_slice value;
    uint64_t version; /* Grows with each change of the document. Never 0. */
};

/* Receives a document, which is borrowed during the call. */
typedef void (*tide_kv_sink)(void *context, const struct tide_kv_entry *document);

struct tide_kv {
    void *context;
    /* Writes a document, which is on the disks of most replicas then.
     *
     * seen     The version that is replaced; 0: there must be none with this key.
     * version  Set to the new version. After an error of other kinds than below it is unknown
     *          whether the document was written.
     * Errors:  TIDE_ERR_BUSY, the version is another one; TIDE_ERR_TOO_LARGE, TIDE_ERR_LIMIT;
     *          TIDE_ERR_UNAVAILABLE, TIDE_ERR_TIMEOUT. Blocks. */
    enum tide_err (*put)(void *context, struct tide_slice key, struct tide_slice value,
                         uint64_t seen, uint64_t *version, struct tide_diag *diag);
    /* Removes a document in the same way. */
    enum tide_err (*remove)(void *context, struct tide_slice key, uint64_t seen,
                            struct tide_diag *diag);
    /* Gives the document with this key to the sink, if there is one. The same holds as for list().
     */
    enum tide_err (*get)(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag);
    /* Gives all documents whose key begins with `prefix` to the sink, in no particular order. Only
     * one shard is asked if the prefix has a part in braces. It may miss changes of the last
     * moment, which put() and remove() would notice. Errors: TIDE_ERR_UNAVAILABLE,
     * TIDE_ERR_TIMEOUT: some are missing. Blocks. */
    enum tide_err (*list)(void *context, struct tide_slice prefix, tide_kv_sink sink,
                          void *sink_context, struct tide_diag *diag);
};

/* Returns the shard that keeps the document with this key. */
uint32_t tide_kv_shard(struct tide_slice key, uint32_t shard_count);
/* Returns the part of a key in braces, without them; empty if there is none. */
struct tide_slice tide_kv_hash_tag(struct tide_slice key);

#endif
