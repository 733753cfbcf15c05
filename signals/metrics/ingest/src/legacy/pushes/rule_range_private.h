/* Applies the rule ranges that format level 6 has left in logs. Such a push has all results of a
 * rule for a range of time, and a tombstone hides the earlier results in blocks. */
#ifndef TIDE_INGEST_LEGACY_RULE_RANGE_PRIVATE_H
#define TIDE_INGEST_LEGACY_RULE_RANGE_PRIVATE_H

#include "tide/ingester/shard.h"
#include "tide/model/push.h"

/* Checks the rule range of a push, if it has one. Errors with diag: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__rule_range_validate(const struct tide_push *push,
                                                          struct tide_diag *diag);
/* Returns whether a push with a rule range can be applied now. */
bool tide__rule_range_can_apply(struct tide_shard *shard, const struct tide_push *push,
                                int64_t sealed_ms);
/* Adds the tombstone. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rule_range_hide(struct tide_shard *shard,
                                                      const struct tide_push *push,
                                                      struct tide_arena *arena);

#endif
