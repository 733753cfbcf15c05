/* Blocks that are made of the samples in memory. */
#ifndef TIDE_INGESTER_METRICS_FLUSH_PRIVATE_H
#define TIDE_INGESTER_METRICS_FLUSH_PRIVATE_H

#include "shard/shard_private.h"

struct tide__making {
    struct shard *shard;
    struct shard_state *state; /* The state at the seal, or a later one. */
    int64_t cut_ms;            /* Samples before it go into blocks. */
    const char *dir;           /* The folder for blocks that are being written. */
    const _Atomic bool *stop;  /* Set to end early, with TIDE_ERR_CANCELED. */

    /* The result. The caller frees the buffer, also after a failure. */
    struct tide_buf blocks; /* store.Publish messages. Together they can be read as one. */
    uint32_t count;
};

/* Makes the blocks of a shard, and puts them into the store of blocks. Errors: those of
 * tide_objects_put() and tide_block_builder_finish(). */
TIDE_CHECK_RESULT enum tide_err tide__make_blocks(struct tide__making *making,
                                                  struct tide_diag *diag);

#endif
