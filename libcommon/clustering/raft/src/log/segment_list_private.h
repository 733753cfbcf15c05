/* The segment list says which segments the log must have. Without it, a log that has lost its first
 * or last segments, or all, or the end of the last one, looks like a valid shorter one. Layout:
 * docs/format/raft-log.md. Threads: one at a time. */
#ifndef TIDE_RAFT_LOG_SEGMENT_LIST_PRIVATE_H
#define TIDE_RAFT_LOG_SEGMENT_LIST_PRIVATE_H

#include "tide/base/slice.h"

struct tide__segment_list {
    int fd;           /* -1: the log has no segment list. */
    const char *path; /* Borrowed. */
    /* These segments exist, and each has a durable batch. last is 0 while there is none. */
    uint32_t first, last;
    uint64_t seq; /* Batches with a lower sequence number were durable. More may have been. */
    struct tide_buf bytes; /* Kept, so that a change needs no memory. */
};

/* Reads the segment list, or creates an empty one. path may be NULL. The caller closes *out also
 * after an error. Errors, with the reason in diag: TIDE_ERR_CORRUPT; those of the file system. */
TIDE_CHECK_RESULT enum tide_err
tide__segment_list_open(const char *path, struct tide__segment_list *out, struct tide_diag *diag);
void tide__segment_list_close(struct tide__segment_list *segment_list);
/* Changes the segment list. Other segments are durable if `sync` is set. A new seq alone is not
 * synced, since an older one is still true. Needs no disk space, so that segments can be removed
 * from a full disk. Errors: those of the file system. */
TIDE_CHECK_RESULT enum tide_err tide__segment_list_set(struct tide__segment_list *segment_list,
                                                       uint32_t first, uint32_t last, uint64_t seq,
                                                       bool sync, struct tide_diag *diag);

#endif
