/* How recent the samples must be that a query reads, and the tokens of writes.
 *
 * The answer to a write has a token, which names the place of its samples in the log of each shard.
 * A query with this token sees them, whichever replica answers it. As a text a token is a number of
 * the cluster, a dot, and a list of shard:index, with numbers in base 36 and commas between, in
 * rising order of the shards: "1jk4q7.0:2s,3:1a". */
#ifndef TIDE_SIGNAL_CONSISTENCY_H
#define TIDE_SIGNAL_CONSISTENCY_H

#include "tide/base/mem.h"
#include "tide/base/slice.h"

/* A write to more shards has no token, and queries accept no longer one. */
#define TIDE_TOKEN_POSITIONS_MAX 512u
/* Longest token: 8 characters for the cluster with its dot, and for each place 4 for a shard, 13
 * for an index, and 2 between. */
#define TIDE_TOKEN_BYTES_MAX (8 + (size_t)TIDE_TOKEN_POSITIONS_MAX * 19)

enum tide_consistency {
    TIDE_CONSISTENCY_STRONG,  /* All samples acknowledged before the query are seen: its leader
                                 answers. */
    TIDE_CONSISTENCY_BOUNDED, /* Any replica answers that had everything a short time ago. */
    TIDE_CONSISTENCY_ANY      /* Any replica answers. */
};

struct tide_log_position {
    uint32_t shard;
    uint64_t index;
};

struct tide_read_consistency {
    enum tide_consistency consistency;
    int64_t staleness_ms_max;              /* For TIDE_CONSISTENCY_BOUNDED. */
    const struct tide_log_position *after; /* The token, in rising order of the shards. */
    size_t after_count;
};

/* The cluster whose tokens are written and read. */
struct tide_token_cluster {
    uint64_t identity_seed;
    uint32_t shard_count;
};

/* Appends the text of a token. */
void tide_token_write(const struct tide_token_cluster *cluster,
                      const struct tide_log_position *places, size_t count, struct tide_buf *out);
/* Reads a token, which may come from anybody. An empty text names no places. *places is in arena.
 * Errors: TIDE_ERR_INVALID, also if it is a token of another cluster; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_token_read(const struct tide_token_cluster *cluster,
                                                struct tide_slice text, struct tide_arena *arena,
                                                const struct tide_log_position **places,
                                                size_t *count);
/* Returns the index that a replica of the shard must have applied; 0: any. */
uint64_t tide_read_consistency_index(const struct tide_read_consistency *read_consistency,
                                     uint32_t shard);

#endif
