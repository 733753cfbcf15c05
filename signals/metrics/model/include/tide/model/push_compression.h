/* Compresses the labels in a push, for the Raft log. A series that the shard has already becomes
 * its reference, and the labels of the others are compressed together. Decompression restores the
 * push, so it is applied exactly as if it had been logged as it came. Layout and reasons:
 * docs/format/push.md, "Compressed pushes". Threads: any. */
#ifndef TIDE_MODEL_PUSH_COMPRESSION_H
#define TIDE_MODEL_PUSH_COMPRESSION_H

#include "tide/model/push.h"

/* The series of the push's tenant. The functions are NULL if it has none. */
struct tide_series_dictionary {
    void *context;
    /* Gets a reference for each series, or TIDE_PUSH_NEW if it is unknown. */
    void (*find)(void *context, const struct tide_push_series *series, size_t count,
                 uint32_t *refs);
    /* Gets the labels of a series, in arena. Errors: TIDE_ERR_NOT_FOUND, TIDE_ERR_NO_MEMORY. */
    enum tide_err (*labels)(void *context, uint32_t ref, struct tide_arena *arena,
                            struct tide_labels *out);
};

/* Appends the compressed form of a push. Returns TIDE_END if it has too few labels to be worth it.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. After any of these, out may have a part. */
TIDE_CHECK_RESULT enum tide_err tide_push_compress(struct tide_slice push,
                                                   const struct tide_series_dictionary *dictionary,
                                                   struct tide_buf *out);

/* Appends the push that was compressed, of at most TIDE_PUSH_BYTES_MAX. It may still be invalid.
 * Errors: TIDE_ERR_NOT_FOUND, a reference no longer stands for the same series; TIDE_ERR_CORRUPT;
 * TIDE_ERR_NO_MEMORY. After an error, out may have a part. */
TIDE_CHECK_RESULT enum tide_err
tide_push_decompress(struct tide_slice compressed, const struct tide_series_dictionary *dictionary,
                     uint64_t identity_seed, struct tide_buf *out);

#endif
