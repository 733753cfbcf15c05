/* Evaluates pushed-down subexpressions in an ingester of a cluster, over its heads and the blocks
 * of its shards. */
#ifndef TIDE_TIDEMARK_PUSHDOWN_SETUP_H
#define TIDE_TIDEMARK_PUSHDOWN_SETUP_H

#include "cluster_settings.h"
#include "tide/config/config.h"

#include "tide/promql/engine.h"

struct pushdown;
/* heads: borrowed until close. */
TIDE_CHECK_RESULT enum tide_err pushdown_open(const struct tide_config *config,
                                              struct cluster_settings *cluster_settings,
                                              const struct tide_source *heads,
                                              struct pushdown **out);
/* Call it before the heads first answer. Without the seed, a series of a head is not always
 * recognised in the blocks. */
void pushdown_identity_seed_set(struct pushdown *pushdown, uint64_t identity_seed);
void pushdown_close(struct pushdown *pushdown); /* NULL is allowed. */
/* Returns a source that handles pushdown requests, and forwards everything else to the heads. */
const struct tide_source *pushdown_source(const struct pushdown *pushdown);
/* Returns its engine, whose threads and results cache also serve queries over logs. */
struct tide_engine *pushdown_engine(const struct pushdown *pushdown);

#endif
