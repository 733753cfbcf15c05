/* A sorted map of bytes on disk, in RocksDB, without a write-ahead log. After a crash it has the
 * writes up to some point, in their order.
 *
 * Errors with diag: TIDE_ERR_CORRUPT if files are damaged or missing, else TIDE_ERR_IO. Threads:
 * any, but one at a time for each batch. */
#ifndef TIDE_TRACEINDEX_LSM_PRIVATE_H
#define TIDE_TRACEINDEX_LSM_PRIVATE_H

#include "tide/base/slice.h"

struct lsm;

struct lsm_options {
    const char *dir;
    uint64_t memory_bytes;
    /* Returns whether a compaction drops an entry. It runs on RocksDB's threads, from the time of
     * opening on, and writes may wait for it. */
    bool (*is_obsolete)(void *context, struct tide_slice key, struct tide_slice value);
    void *context;
};

TIDE_CHECK_RESULT enum tide_err tide__lsm_open(const struct lsm_options *options, struct lsm **out,
                                               struct tide_diag *diag);
void tide__lsm_close(struct lsm *lsm); /* It flushes first. NULL is allowed. */
/* Removes the files of a map that is not open. */
TIDE_CHECK_RESULT enum tide_err tide__lsm_destroy(const char *dir, struct tide_diag *diag);

/* Replaces the content of `value`, which is empty if there is no such key. Errors: also
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__lsm_get(struct lsm *lsm, struct tide_slice key,
                                              struct tide_buf *value, struct tide_diag *diag);
/* Visits the keys from `first` to before `end` in order, until `visit` returns an error. */
TIDE_CHECK_RESULT enum tide_err tide__lsm_each(
    struct lsm *lsm, struct tide_slice first, struct tide_slice end,
    enum tide_err (*visit)(void *context, struct tide_slice key, struct tide_slice value),
    void *context, struct tide_diag *diag);

/* Changes that are written together. */
struct lsm_batch;
struct lsm_batch *tide__lsm_batch_new(void);
void tide__lsm_batch_free(struct lsm_batch *batch);
void tide__lsm_put(struct lsm_batch *batch, struct tide_slice key, struct tide_slice value);
void tide__lsm_delete(struct lsm_batch *batch, struct tide_slice key);
/* Writes a batch, and empties it. */
TIDE_CHECK_RESULT enum tide_err tide__lsm_write(struct lsm *lsm, struct lsm_batch *batch,
                                                struct tide_diag *diag);

/* Makes all writes so far durable. */
TIDE_CHECK_RESULT enum tide_err tide__lsm_flush(struct lsm *lsm, struct tide_diag *diag);
/* Rewrites the files with keys from `first` to `last`, and waits for that. */
void tide__lsm_compact(struct lsm *lsm, struct tide_slice first, struct tide_slice last);

uint64_t tide__lsm_disk_bytes(struct lsm *lsm);
/* Estimates the space that a compaction needs while it runs. */
uint64_t tide__lsm_compaction_bytes(struct lsm *lsm);
uint64_t tide__lsm_memory_bytes(struct lsm *lsm);

#endif
