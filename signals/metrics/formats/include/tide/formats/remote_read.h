/* Prometheus' remote read protocol: decodes and encodes requests and the frames of streamed
 * responses (proto/prometheus.proto). */
#ifndef TIDE_FORMATS_REMOTE_READ_H
#define TIDE_FORMATS_REMOTE_READ_H

#include "tide/model/source.h"

struct Prometheus__Chunk;

#define TIDE_READ_QUERIES_MAX 64
#define TIDE_READ_MATCHERS_MAX 256 /* Limit for one query. */

/* One query. The range may be empty (start after end). Hints are ignored. */
struct tide_read_query {
    int64_t start_ms; /* Both are inclusive, and limited to a quarter of the range of int64. */
    int64_t end_ms;
    const struct tide_matcher *matchers;
    size_t matcher_count;
};

struct tide_remote_read_request {
    struct tide_read_query *queries;
    size_t query_count;
    bool streamed; /* The client prefers STREAMED_XOR_CHUNKS to SAMPLES. */
};

/* Decodes an uncompressed ReadRequest into arena. After success, the caller calls
 * tide_remote_read_request_release() before it frees the arena.
 * Errors: TIDE_ERR_INVALID, with the reason in diag: the message is malformed, exceeds a limit
 * above, or accepts no known response type; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_remote_read_request_parse(struct tide_slice body,
                                                               struct tide_arena *arena,
                                                               struct tide_remote_read_request *out,
                                                               struct tide_diag *diag);
void tide_remote_read_request_release(
    struct tide_remote_read_request *request); /* May be called twice. */
/* Appends an uncompressed request. Only op, name and value of the matchers are used. Check
 * tide_buf_ok() afterwards. */
void tide_remote_read_request_encode(const struct tide_remote_read_request *request,
                                     struct tide_buf *out);

/* Appends one frame of a streamed response: its length, its checksum, and a ChunkedReadResponse for
 * query query_index with one series. The frame takes the samples from index first on, up to about 1
 * MiB. Returns how many it took, at least one. Check tide_buf_ok() afterwards. chunks is scratch
 * space and is emptied first. */
size_t tide_read_frame(struct tide_labels labels, const struct tide_series_samples *samples,
                       size_t first, size_t query_index, struct tide_buf *chunks,
                       struct tide_buf *out);

/* Longest frame accepted, about sixty times as long as the frames written here. */
#define TIDE_READ_FRAME_BYTES_MAX (64u << 20)

struct tide_read_series {
    struct tide_labels labels;
    struct Prometheus__Chunk **chunks; /* See prometheus.pb-c.h. */
    size_t chunk_count;
};
/* The content of one frame. A long series continues in the next frames. */
struct tide_read_frame_content {
    struct tide_read_series *series;
    size_t series_count;
    size_t query_index;
    bool omits_starts; /* The sender is a Tidemark, and has start timestamps for these samples. */
};
/* Decodes the frame at the beginning of bytes, and sets *taken to its length. The result is in
 * arena. Returns TIDE_END if the frame is incomplete. Errors: TIDE_ERR_CORRUPT, with the reason in
 * diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_read_frame_parse(struct tide_slice bytes,
                                                      struct tide_arena *arena,
                                                      struct tide_read_frame_content *out,
                                                      size_t *taken, struct tide_diag *diag);

#endif
