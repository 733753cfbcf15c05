/* The KV store (tide/signal/kv.h) in the shards of this node. */
#ifndef TIDE_INGESTER_KV_H
#define TIDE_INGESTER_KV_H

#include "tide/ingester/ingester.h"

struct Store__KvEntry; /* proto/store.proto */
struct Store__Put;

/* Writes or removes an entry, waits for it, and gets its new version. Errors with diag: those of
 * tide_kv.put; TIDE_ERR_NOT_LEADER. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_kv_put(struct tide_ingester *ingester, uint32_t shard,
                                                     const struct Store__Put *put,
                                                     uint64_t *version, struct tide_diag *diag);
/* Gets a page of the entries whose keys begin with `prefix` and sort after `after`, in order and
 * allocated in arena. Call it again with the last key until the page is empty. With allows_stale,
 * any replica responds that has been up to date since it was opened. Errors: TIDE_ERR_NOT_LEADER,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_kv_list(struct tide_ingester *ingester,
                                                      uint32_t shard, struct tide_slice prefix,
                                                      struct tide_slice after, bool allows_stale,
                                                      struct tide_arena *arena,
                                                      struct Store__KvEntry ***out, size_t *count);

#endif
