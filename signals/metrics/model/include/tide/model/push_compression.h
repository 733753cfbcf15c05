/* The two short forms of a push. Both leave out labels that the shard has, and both are turned back
 * into a push before anything else looks at them.
 *
 *   abbreviated  On the way to the leader. It has only the identity of each series.
 *   compressed   In the Raft log. A series that the shard has is its reference, and the others take
 *                their label pairs from such series.
 *
 * Layout: docs/format/push.md. Reasons: docs/design/series-references.md. Threads: any. */
#ifndef TIDE_MODEL_PUSH_COMPRESSION_H
#define TIDE_MODEL_PUSH_COMPRESSION_H

#include "tide/model/push.h"

/* The series of the push's tenant. The functions are NULL if it has none. */
struct tide_series_dictionary {
    void *context;
    /* Gets a reference for each series, or TIDE_PUSH_NEW if it is unknown. */
    void (*find)(void *context, const struct tide_push_series *series, size_t count,
                 uint32_t *refs);
    /* Gets up to refs_max series with this tide_identity_key(), and returns their number. */
    size_t (*find_key)(void *context, uint32_t key, uint32_t *refs, size_t refs_max);
    /* Returns a series that has a label pair, or TIDE_PUSH_NEW if there is none. */
    uint32_t (*find_pair)(void *context, struct tide_label pair);
    /* Gets the tide_identity_key() of a series. Returns false if there is no such series. */
    bool (*key)(void *context, uint32_t ref, uint32_t *out);
    /* Gets the labels of a series, in arena. Errors: TIDE_ERR_NOT_FOUND, TIDE_ERR_NO_MEMORY. */
    enum tide_err (*labels)(void *context, uint32_t ref, struct tide_arena *arena,
                            struct tide_labels *out);
};

/* Appends the abbreviated form of a push, which tide_push_peek() can read. Returns false if the
 * push has no series or is unreadable, or if there is no memory; out may have a part then. */
bool tide_push_abbreviate(struct tide_slice push, struct tide_buf *out);

/* Appends the push that was abbreviated, of at most TIDE_PUSH_BYTES_MAX. It may still be invalid.
 * Errors: TIDE_ERR_NOT_FOUND, the dictionary lacks a series; TIDE_ERR_CORRUPT; TIDE_ERR_NO_MEMORY.
 * After an error, out may have a part. */
TIDE_CHECK_RESULT enum tide_err tide_push_expand(struct tide_slice abbreviated,
                                                 const struct tide_series_dictionary *dictionary,
                                                 uint64_t identity_seed, struct tide_buf *out);

/* Appends the compressed form of a push, which tide_push_peek() can read. Returns TIDE_END if the
 * push has no series.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_TOO_LARGE, TIDE_ERR_NO_MEMORY. After any of these, out may
 * have a part. */
TIDE_CHECK_RESULT enum tide_err tide_push_compress(struct tide_slice push,
                                                   const struct tide_series_dictionary *dictionary,
                                                   struct tide_buf *out);

/* What decompression makes of the series that the dictionary had. */
enum tide_known_series {
    TIDE_KNOWN_SERIES_RESTORED, /* They get their labels and identities back. */
    /* They become resolved series, which takes a small part of the time. A resolved series has no
     * labels, and in place of its identity only its key and its reference. */
    TIDE_KNOWN_SERIES_RESOLVED
};

/* Returns whether a series is a resolved one, and then gets its reference. No sender can pass a
 * series for one, because it would need an identity in which 65 bits are zero. */
static inline bool tide_push_series_resolved(const struct tide_push_series *series, uint32_t *ref)
{
    if (series->labels.count > 0 || (uint32_t)series->identity.hi != 0 ||
        series->identity.lo >= TIDE_PUSH_NEW)
        return false;
    *ref = (uint32_t)series->identity.lo;
    return true;
}

/* Appends the push that was compressed, of at most TIDE_PUSH_BYTES_MAX. It may still be invalid.
 * Errors: TIDE_ERR_NOT_FOUND, a reference no longer stands for the same series; TIDE_ERR_CORRUPT;
 * TIDE_ERR_NO_MEMORY. After an error, out may have a part. */
TIDE_CHECK_RESULT enum tide_err
tide_push_decompress(struct tide_slice compressed, const struct tide_series_dictionary *dictionary,
                     uint64_t identity_seed, enum tide_known_series known, struct tide_buf *out);

#endif
