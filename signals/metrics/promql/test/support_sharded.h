/* Series divided among shards that evaluate pushed-down subexpressions, as the ingesters of a
 * cluster do. */
#ifndef TIDE_PROMQL_SUPPORT_SHARDED_H
#define TIDE_PROMQL_SUPPORT_SHARDED_H

#include "support_source.h"

#include "tide/promql/pushdown.h"

#define SUPPORT_SHARDS_MAX 16

struct support_sharded {
    struct tide_source source; /* The source of the querier. */
    const struct support_source *all;
    struct support_source *shards[SUPPORT_SHARDS_MAX]; /* They borrow the samples of `all`. */
    struct tide_pushdown *pushdowns[SUPPORT_SHARDS_MAX];
    uint32_t shard_count;
    size_t selections;  /* The querier selected series itself this often, */
    size_t requests;    /* sent this many pushdown requests, */
    size_t answered;    /* and got them. */
    enum tide_err last; /* After all responses, a pushdown request fails with this error. */
    /* Called with each response of a shard, which it may replace. May be NULL. */
    struct tide_slice (*spoil)(void *context, struct tide_slice answer);
    void *spoil_context;
};

/* Divides the series. `engine` evaluates the subexpressions. Aborts if there is no memory. */
void support_sharded_init(struct support_sharded *sharded, const struct support_source *all,
                          uint32_t shard_count, struct tide_engine *engine);
void support_sharded_deinit(struct support_sharded *sharded);

#endif
