/* The writes and queries that `tidemark bench` derives from a recording, for a caller that measures
 * a Tidemark by itself. The load has a timeline of its own, which may lie in the past. Each way of
 * sending continues where the last one was stopped.
 *
 * Threads: one at a time. The load sends from threads of its own. */
#ifndef TIDE_LOADTEST_REPLAY_LOAD_H
#define TIDE_LOADTEST_REPLAY_LOAD_H

#include "tide/loadgen/replay.h"

struct tide_replay_load;

/* All pointers are borrowed for the life of the load. */
struct tide_replay_load_options {
    const struct tide_recording *recording;
    const struct tide_replay *replay;  /* It replays that recording. */
    const char *write_url, *query_url; /* Requests have no credentials. */
    int64_t start_ms;                  /* The beginning of the timeline. */
    int64_t interval_ms; /* 0, or the scrape interval that replaces those of all targets. */
    double viewers;      /* So many people watch each dashboard. */
    uint32_t series;
};

/* Returns the fleet that a load with these options sends. */
struct tide_fleet tide_replay_load_fleet(const struct tide_replay *replay, uint32_t series,
                                         int64_t interval_ms);
/* Returns how many queries it sends in a second. That does not depend on its series. */
double tide_replay_load_queries_per_s(const struct tide_recording *recording, double viewers);

/* Errors, with diag: those of tide_loadtest_store_find(); TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_replay_load_new(const struct tide_replay_load_options *options,
                                                     struct tide_replay_load **out,
                                                     struct tide_diag *diag);
void tide_replay_load_free(struct tide_replay_load *load); /* Ends all requests. NULL is allowed. */

/* The next three functions return once the sending has begun. Their errors, with diag: those of
 * tide_client_new(). */

/* Sends the next duration_ms of the timeline in bulk, as fast as the store takes it. Only one
 * sender of a pair does so. The load must be stopped. */
TIDE_CHECK_RESULT enum tide_err tide_replay_load_fill(struct tide_replay_load *load,
                                                      int64_t duration_ms, struct tide_diag *diag);
/* Sends requests as Prometheus does, without end, at `speed` times the real pace. The load must be
 * stopped. */
TIDE_CHECK_RESULT enum tide_err tide_replay_load_pace(struct tide_replay_load *load, double speed,
                                                      struct tide_diag *diag);
/* Adds the queries to writes at the real pace. */
TIDE_CHECK_RESULT enum tide_err tide_replay_load_begin_queries(struct tide_replay_load *load,
                                                               struct tide_diag *diag);
void tide_replay_load_end_queries(struct tide_replay_load *load);
/* Ends the writes and queries after their current requests. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_replay_load_stop(struct tide_replay_load *load);

/* Counts are those since the writes or queries that now run have begun, and else 0. */
struct tide_replay_load_stats {
    double position_s;       /* How much of the timeline was sent. */
    double late_s;           /* How long the oldest write or query has been due. */
    uint64_t samples, bytes; /* Acknowledged. Those of a pair count twice. */
    uint64_t write_failures, queries, query_failures;
    char write_failure[256], query_failure[256]; /* The reason for one of them. */
    bool is_filled;                              /* A fill has sent everything. */
};
struct tide_replay_load_stats tide_replay_load_stats(struct tide_replay_load *load);

#endif
