/* Replays the lines or the spans of a recording at any multiple, by repeating them.
 *
 * A plain repetition would cost a store almost nothing: it drops duplicates, and compresses what it
 * has seen before. So each repetition but the first gets new identifiers, as new data would have.
 * Equal identifiers stay equal within a repetition, and all texts keep their length.
 *
 * A push is a function of the recording, the options and its number. Threads: any. */
#ifndef TIDE_PUSHREPLAY_PUSH_REPLAY_H
#define TIDE_PUSHREPLAY_PUSH_REPLAY_H

#include "tide/recording/recording.h"

/* Replayed streams have the label `cluster`, and replayed resources this attribute, with the value
 * "bench-SEED". So a query can count what has arrived. */
#define TIDE_REPLAY_RESOURCE_KEY "tidemark.bench"

struct tide_push_replay_options {
    uint64_t seed;
    double multiple;          /* The recorded rate is multiplied by this. Above 0. */
    int64_t start_ns, end_ns; /* From 0, and in this order. The end is exclusive. */
    /* A sender of lines pushes at least this often. 0: it waits until it has a full push. Spans are
     * sent in the requests in which they were recorded. */
    int64_t batch_wait_ns;
};

struct tide_push_replay {
    const char *path; /* The URL that takes the pushes has this path. */
    uint64_t push_count;
    uint64_t item_count;   /* Lines or spans in all pushes. */
    uint64_t byte_count;   /* Those lines have this size, with a line feed for each. 0 for spans. */
    uint64_t sender_count; /* Copies of the recorded machine or services. */
    /* Each line, and the start of each span, lies from this time to before options.end_ns. A trace
     * may begin before options.start_ns. */
    int64_t earliest_ns;
    const void *state;
    /* Appends a push as uncompressed protobuf, and returns its lines or spans. Pushes are numbered
     * from 0, and spread evenly over the time. Check tide_buf_ok() afterwards. */
    uint64_t (*make_push)(const void *state, uint64_t push, struct tide_buf *out);
};

/* Both borrow the recording, which must have lines or spans respectively, and keep their state in
 * the arena. They replay at least one line of each file, or one request. Errors: TIDE_ERR_LIMIT,
 * with diag, the multiple is too large; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_log_replay_init(const struct tide_recording *recording,
                                                     const struct tide_push_replay_options *options,
                                                     struct tide_arena *arena,
                                                     struct tide_push_replay *out,
                                                     struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err
tide_span_replay_init(const struct tide_recording *recording,
                      const struct tide_push_replay_options *options, struct tide_arena *arena,
                      struct tide_push_replay *out, struct tide_diag *diag);

#endif
