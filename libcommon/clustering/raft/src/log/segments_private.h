/* The files of the log. Batches are appended to the newest file, the last segment, and synced. The
 * first segment is removed once nothing in it is needed. Layout: docs/format/raft-log.md.
 * Threads: one at a time. */
#ifndef TIDE_RAFT_LOG_SEGMENTS_PRIVATE_H
#define TIDE_RAFT_LOG_SEGMENTS_PRIVATE_H

#include "segment_list_private.h"

#include "tide/base/slice.h"

struct tide__segment {
    uint32_t bytes; /* Size of the file. */
    uint32_t used;  /* Bytes of values that are still needed. Counted by the user. */
};

struct tide__segments {
    char *dir;
    bool sync;
    int lock;          /* File descriptor that locks the folder; -1 if it is not locked. */
    int fd;            /* The last segment, or -1 if the next batch must begin one. */
    uint64_t reserved; /* Up to here the last segment has disk space. */
    uint64_t seq;      /* Sequence number of the next batch. */
    /* Segments are numbered without gaps. list[0] is number first. */
    uint32_t first;
    struct tide__segment *list;
    size_t count, capacity;
    struct tide__segment_list segment_list;
};

/* A batch that is being made. Both buffers are kept for the next one. */
struct tide__batch {
    struct tide_buf records; /* After tide__batch_reset() it has room for the head. */
    struct tide_buf values;
};

/* A batch as it was read or written. Its records are intact; its values were not checked. */
struct tide__batch_view {
    struct tide_slice records, values;
    uint32_t segment;
    uint32_t values_at; /* Where the values begin in the file. */
};

/* Takes the batches of all segments in order. newest: this is the last one of all, of which a crash
 * may have kept only a part. Returns TIDE_END if values of the newest batch are damaged. */
struct tide__segments_replay {
    void *context;
    enum tide_err (*batch)(void *context, const struct tide__batch_view *batch, bool newest,
                           struct tide_diag *diag);
};

/* Opens the segments in dir, and replays them. An incomplete batch at the very end is removed,
 * because it was never acknowledged. out->list is complete before the first batch is replayed. The
 * caller closes *out also after an error. segment_list may be NULL. Errors, with the reason in
 * diag: TIDE_ERR_CORRUPT, also if the segment list names segments or batches that are missing;
 * TIDE_ERR_UNSUPPORTED, the format has another version; TIDE_ERR_BUSY, another process uses dir;
 * those of the file system. */
TIDE_CHECK_RESULT enum tide_err tide__segments_open(const char *dir, const char *segment_list,
                                                    bool sync,
                                                    const struct tide__segments_replay *replay,
                                                    struct tide__segments *out,
                                                    struct tide_diag *diag);
void tide__segments_close(struct tide__segments *segments);

/* Returns whether the next batch should begin a new segment. */
bool tide__segments_full(const struct tide__segments *segments);
/* Begins a new segment. Errors: those of the file system. */
TIDE_CHECK_RESULT enum tide_err tide__segments_begin(struct tide__segments *segments,
                                                     struct tide_diag *diag);

void tide__batch_reset(struct tide__batch *batch);
void tide__batch_deinit(struct tide__batch *batch);
/* Appends a batch and makes it durable. *out borrows from it. After an error it is unknown whether
 * it is durable, and the segments must be opened again. Errors: TIDE_ERR_NO_MEMORY, those of the
 * file system. */
TIDE_CHECK_RESULT enum tide_err tide__segments_append(struct tide__segments *segments,
                                                      struct tide__batch *batch,
                                                      struct tide__batch_view *out,
                                                      struct tide_diag *diag);
/* Removes the first segment, which must not be the only one. Errors: those of the file system. */
TIDE_CHECK_RESULT enum tide_err tide__segments_drop_first(struct tide__segments *segments,
                                                          struct tide_diag *diag);

/* Opens a segment for reading. Returns a descriptor, or -1 and sets errno. Threads: any. */
int tide__segment_open(const char *dir, uint32_t number);

#endif
