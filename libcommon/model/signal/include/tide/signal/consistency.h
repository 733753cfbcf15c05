/* Read consistency levels, and tokens for reading one's own writes.
 *
 * The response to a write has a token with the position of the write in the Raft log of each shard.
 * A query with this token sees the write, whichever replica serves it. The text of a token is a
 * number that identifies the cluster, a dot, and a comma-separated list of shard:index, sorted by
 * shard. Numbers are in base 36: "1jk4q7.0:2s,3:1a". */
#ifndef TIDE_SIGNAL_CONSISTENCY_H
#define TIDE_SIGNAL_CONSISTENCY_H

#include "tide/base/mem.h"
#include "tide/base/slice.h"

/* A write to more shards gets no token, and queries reject longer tokens. */
#define TIDE_TOKEN_POSITIONS_MAX 512u
/* Longest token: 8 characters for the cluster with its dot, and for each position 4 for a shard, 13
 * for an index, and 2 separators. */
#define TIDE_TOKEN_BYTES_MAX (8 + (size_t)TIDE_TOKEN_POSITIONS_MAX * 19)

enum tide_consistency {
    TIDE_CONSISTENCY_STRONG, /* The read sees all acknowledged writes. */
    /* Any replica that was up to date within staleness_ms_max serves the read. */
    TIDE_CONSISTENCY_BOUNDED,
    TIDE_CONSISTENCY_ANY /* Any replica serves the read. */
};

struct tide_log_position {
    uint32_t shard;
    uint64_t index;
};

struct tide_read_consistency {
    enum tide_consistency consistency;
    int64_t staleness_ms_max;              /* For TIDE_CONSISTENCY_BOUNDED. */
    const struct tide_log_position *after; /* The token, sorted by shard. */
    size_t after_count;
};

/* The cluster whose tokens are written and read. */
struct tide_token_cluster {
    uint64_t identity_seed;
    uint32_t shard_count; /* The most shards that it can have. Only reading uses it. */
};

/* Appends the text of a token. */
void tide_token_write(const struct tide_token_cluster *cluster,
                      const struct tide_log_position *positions, size_t count,
                      struct tide_buf *out);
/* Parses an untrusted token. An empty text has no positions. *positions is in arena.
 * Errors: TIDE_ERR_INVALID, also if it is a token of another cluster; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_token_read(const struct tide_token_cluster *cluster,
                                                struct tide_slice text, struct tide_arena *arena,
                                                const struct tide_log_position **positions,
                                                size_t *count);
/* Returns the index that a replica of the shard must have applied; 0: any. */
uint64_t tide_read_consistency_index(const struct tide_read_consistency *read_consistency,
                                     uint32_t shard);

#endif
