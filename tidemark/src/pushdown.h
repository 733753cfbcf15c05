/* Evaluates parts of queries in an ingester of a cluster, over its heads and the blocks of its
 * shards. */
#ifndef TIDE_TIDEMARK_PUSHDOWN_H
#define TIDE_TIDEMARK_PUSHDOWN_H

#include "cluster_settings.h"
#include "config.h"

#include "tide/model/source.h"

struct evaluator;
/* heads: borrowed until close. */
TIDE_CHECK_RESULT enum tide_err evaluator_open(const struct config *config, struct common *common,
                                               const struct tide_source *heads,
                                               struct evaluator **out);
void evaluator_close(struct evaluator *evaluator); /* NULL is allowed. */
/* Returns a source that answers questions for parts, and passes everything else to the heads. */
const struct tide_source *evaluator_source(const struct evaluator *evaluator);

#endif
