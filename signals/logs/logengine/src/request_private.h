/* Requests to the processes that store logs, and the records that they return. A single process
 * uses them as well, so it gives the same results as a cluster. Format:
 * docs/format/logs-read-rpc.md. */
#ifndef TIDE_LOGENGINE_REQUEST_PRIVATE_H
#define TIDE_LOGENGINE_REQUEST_PRIVATE_H

#include "tide/logengine/engine.h"
#include "tide/scatter/scatter.h"

/* The values are those of logs.Query.Kind. */
enum tide__kind {
    TIDE__HITS,
    TIDE__AGGREGATE,
    TIDE__VOLUMES,
    TIDE__LABELS,
    TIDE__MATCHES,
    TIDE__PATTERNS
};

/* The first byte of a record is the kind of its request, or this. */
#define TIDE__RECORD_STATS 255u

/* PromQL splits queries and subqueries into intervals with fewer steps. */
#define TIDE__STEPS_MAX (1u << 24)

/* proto/logs.proto describes the members. Everything is borrowed. */
struct tide__request {
    enum tide__kind kind;
    struct tide_slice tenant; /* Only one. It may be restricted. */
    const uint32_t *shards;   /* NULL: all. */
    size_t shard_count;
    struct tide_slice expr;
    int64_t start_ns, end_ns, step_ns;
    uint32_t step_count;
    unsigned threads_max;
    bool is_federated, no_cache;
    uint32_t limit;
    bool forward, is_tail;
    int64_t received_from_ms;
    enum tide_logs_volume_key key;
    const struct tide_slice *names;
    size_t name_count;
    uint64_t sample_bytes;
    bool lists_only;
};

/* Appends a logs.Query, which has neither tenant nor shards. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__request_write(const struct tide__request *request,
                                                    struct tide_buf *out);
/* Reads it into arena. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_UNSUPPORTED, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__request_read(struct tide_slice message, struct tide_arena *arena, struct tide__request *out);

/* Reads what tide_labels_pack() has written. Unlike tide_labels_unpack(), it accepts empty values.
 * The pairs are in arena, and their texts borrow from `packed`. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__labels_read(struct tide_slice packed, struct tide_arena *arena, struct tide_labels *out);
/* Compares two packed label sets like tide_labels_cmp(). They need not be valid. */
int tide__packed_labels_cmp(struct tide_slice a, struct tide_slice b);

#endif
