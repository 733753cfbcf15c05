#ifndef TIDE_ADMIN_COMPACTION_STATUS_PRIVATE_H
#define TIDE_ADMIN_COMPACTION_STATUS_PRIVATE_H

#include "tide/cluster/view.h"
#include "tide/codec/json.h"
#include "tide/compactor/compactor.h"

#include "shard.pb-c.h"

/* The merges of several compactors. */
struct tide__compactor_statuses {
    Shard__CompactorStatus **list; /* Freed with tide_mem_free(); the messages are in an arena. */
    size_t count, capacity;
};

/* Adds what a compactor of this process and the ingesters of a cluster do. Both may be NULL.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__compactor_statuses_collect(struct tide__compactor_statuses *all,
                                 struct tide_cluster_view *view, struct tide_compactor *compactor,
                                 struct tide_arena *arena);
/* Writes them as one object, or null if there is none. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__compactor_statuses_json(const struct tide__compactor_statuses *all, struct tide_json *json);

#endif
