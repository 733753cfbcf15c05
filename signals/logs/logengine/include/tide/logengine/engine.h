/* Evaluates LogQL over the logs of one process or of a cluster. Pipelines and range aggregations
 * run where the entries are stored. Everything above them runs on the PromQL engine. Results do not
 * depend on threads, shards or nodes, except for their statistics.
 *
 * All queries take these parameters:
 * limits  Deadline, cancellation, memory, series, missing shards and consistency. Not NULL. It must
 *         outlive the result, whose memory is charged to it.
 * out     Set on TIDE_OK. The caller frees it with tide_logs_result_free().
 * diag    Receives a message for the user who sent the query.
 * Errors: TIDE_ERR_INVALID if the text or a parameter is invalid, or if a range aggregation meets
 * an entry with __error__; TIDE_ERR_UNAVAILABLE and TIDE_ERR_NOT_LEADER, the query may be repeated;
 * those of tide_engine_query() and of the source.
 * Threads: any. */
#ifndef TIDE_LOGENGINE_ENGINE_H
#define TIDE_LOGENGINE_ENGINE_H

#include "tide/logmodel/source.h"
#include "tide/promql/engine.h"

struct tide_cluster_view;
struct tide_logs_engine;
struct tide_matches;

/* The logs of this process, and the threads that read them. Both are borrowed. */
struct tide_logs_local {
    const struct tide_logs_source *source;
    struct tide_engine *engine; /* Only its worker threads are used. */
};

/* Everything is borrowed until the engine is freed. */
struct tide_logs_engine_options {
    /* Evaluates the operators above range aggregations. Its queries can call logql() as long as the
     * new engine exists. */
    struct tide_engine *promql;
    struct tide_logs_local local;   /* Zeroed if the process is no ingester. */
    struct tide_cluster_view *view; /* NULL: there is no cluster, and `local` has all shards. */
    uint32_t local_node;            /* The node of this process, or 0. */
};

/* Errors: TIDE_ERR_NO_MEMORY. No PromQL query may run during these two calls. */
TIDE_CHECK_RESULT enum tide_err tide_logs_engine_new(const struct tide_logs_engine_options *options,
                                                     struct tide_logs_engine **out);
void tide_logs_engine_free(struct tide_logs_engine *engine); /* NULL is allowed. */

/* ---- Parameters and results ---- */

/* The highest limit of a log query. */
#define TIDE_LOGS_LIMIT_MAX 1000000u

/* Everything is borrowed during the call. */
struct tide_logs_params {
    /* One tenant, or several as in "a|b". Their streams then have the label __tenant_id__. */
    struct tide_slice tenant;
    struct tide_slice expr;
    /* Entries and streams: the start is inclusive, the end is not. Metric queries: the first step,
     * and the latest time of the last one. Neither is negative. */
    int64_t start_ns, end_ns;
    unsigned threads_max; /* For each process, the caller included. 0: the engine's setting. */

    /* Metric queries. */
    bool instant;    /* Evaluates only at start_ns. A log query is then invalid. */
    int64_t step_ns; /* Whole milliseconds, at least one. The caller limits the number of steps. */
    bool no_cache;   /* Does not use the results cache. */

    /* Log queries. */
    uint32_t limit;      /* From 1 to TIDE_LOGS_LIMIT_MAX. */
    bool forward;        /* The oldest entries first. */
    int64_t interval_ns; /* Skips entries that are closer than this to the previous result. */

    /* Patterns. A process that would read more than this of a tenant's lines reads a sample of at
     * most about this size, and estimates the counts. 0: it reads all. */
    uint64_t sample_bytes;
};

/* An entry after the pipeline. Each list is sorted by name, and no name is in two of them. Unlike
 * in other label sets, values may be empty. */
struct tide_logs_hit {
    int64_t time_ns;
    struct tide_slice line;
    struct tide_labels stream, metadata, parsed;
};

/* The size of some streams: what a query without a pipeline would return. */
struct tide_logs_volume {
    struct tide_labels labels;
    uint64_t streams, chunks, entries, bytes;
    /* With steps: step_bytes[i] is for the time from start_ns + i * step_ns to the next step. */
    const uint64_t *step_bytes;
    size_t step_count;
};

struct tide_logs_pattern_sample {
    uint32_t step; /* The time from start_ns + step * step_ns to the next step. */
    uint64_t lines;
};

/* Lines that differ only in their variables. */
struct tide_logs_pattern {
    struct tide_slice text; /* With <_> for each variable. All its lines pass the filter |>. */
    const struct tide_logs_pattern_sample *samples; /* The steps that have lines, in order. */
    size_t sample_count;
};

/* The work of all processes together. */
struct tide_logs_stats {
    uint64_t parts;           /* Parts of scans that were read. */
    uint64_t lines;           /* Entries that were read, before the pipeline. */
    uint64_t bytes;           /* The length of their lines. */
    uint64_t matches;         /* Entries that are known to have passed the pipeline. */
    uint64_t estimated_lines; /* Entries of which a sample was read. 0: the result is exact. */
    int64_t eval_ns;          /* Wall time of the query. */
};

/* Each function sets one of the first five members, and the others are empty. */
struct tide_logs_result {
    /* A scalar, a vector or a matrix; NULL after a log query. Label values may be empty. */
    const struct tide_engine_result *metric;
    /* Sorted by time, then by the labels of the stored stream, then by arrival; in the opposite
     * order unless the query is forward. */
    const struct tide_logs_hit *hits;
    size_t hit_count;
    const struct tide_logs_volume *volumes; /* Sorted by labels. */
    size_t volume_count;
    const struct tide_slice *texts; /* Sorted, without duplicates. */
    size_t text_count;
    const struct tide_logs_pattern *patterns; /* The one with the most lines first. */
    size_t pattern_count;
    bool has_more_patterns; /* The limit has left some out. */
    /* For a tail: a flush has moved late entries out of its reach, so it may have missed some. */
    bool misses_late_entries;
    struct tide_logs_stats stats;
};

void tide_logs_result_free(struct tide_logs_result *result); /* NULL is allowed. */

/* ---- Queries ---- */

/* Evaluates a log query for `hits`, or a metric query for `metric`. */
TIDE_CHECK_RESULT enum tide_err tide_logs_query(struct tide_logs_engine *engine,
                                                const struct tide_logs_params *params,
                                                struct tide_query_limits *limits,
                                                struct tide_logs_result **out,
                                                struct tide_diag *diag);

/* Finds out from indexes what tide_logs_query() would read at most. `texts` has the parts of the
 * query that ingesters evaluate, in the order of the query, and volumes[i] belongs to texts[i]. */
TIDE_CHECK_RESULT enum tide_err tide_logs_explain(struct tide_logs_engine *engine,
                                                  const struct tide_logs_params *params,
                                                  struct tide_query_limits *limits,
                                                  struct tide_logs_result **out,
                                                  struct tide_diag *diag);

/* Adds all entries that a log query of one tenant returns to `matches` (tide/scatter/matches.h).
 * Its selector may be empty. An entry with __error__ gives TIDE_ERR_INVALID. After an error,
 * `matches` is incomplete. */
TIDE_CHECK_RESULT enum tide_err tide_logs_matches(struct tide_logs_engine *engine,
                                                  const struct tide_logs_params *params,
                                                  struct tide_query_limits *limits,
                                                  struct tide_matches *matches,
                                                  struct tide_diag *diag);

/* Sets `patterns` to the `limit` most frequent ones among the lines that a log query returns. Each
 * line that is not empty counts for one pattern. It uses step_ns, for at most
 * TIDE_LOGS_VOLUME_STEPS_MAX steps. */
TIDE_CHECK_RESULT enum tide_err tide_logs_patterns(struct tide_logs_engine *engine,
                                                   const struct tide_logs_params *params,
                                                   struct tide_query_limits *limits,
                                                   struct tide_logs_result **out,
                                                   struct tide_diag *diag);

/* The next two read mostly indexes, and are exact. params->expr is a log query, of which only the
 * selector counts, or empty or "{}" for all streams. */

/* Sets `texts` to the values of a stream label, or to all names if `name` is empty. */
TIDE_CHECK_RESULT enum tide_err
tide_logs_labels(struct tide_logs_engine *engine, const struct tide_logs_params *params,
                 struct tide_slice name, struct tide_query_limits *limits,
                 struct tide_logs_result **out, struct tide_diag *diag);

enum tide_logs_volume_key {
    TIDE_LOGS_BY_STREAM, /* One volume for each stream: the list of series. */
    /* One for each combination of the values of `names`, with those labels that its streams
     * have. Without names, at most one for all streams: the statistics. */
    TIDE_LOGS_BY_VALUES,
    /* One for each label name among `names`, or for all without names. Its only label has this name
     * and an empty value. */
    TIDE_LOGS_BY_NAME
};

struct tide_logs_volume_params {
    enum tide_logs_volume_key key;
    const struct tide_slice *names;
    size_t name_count;
    bool has_steps;  /* Uses params->step_ns for at most TIDE_LOGS_VOLUME_STEPS_MAX steps. */
    bool lists_only; /* Without steps: only the labels are needed, and the numbers may be 0. */
};
#define TIDE_LOGS_VOLUME_STEPS_MAX 11001u

/* Sets `volumes`. Their number counts against limits->series_max. */
TIDE_CHECK_RESULT enum tide_err
tide_logs_volumes(struct tide_logs_engine *engine, const struct tide_logs_params *params,
                  const struct tide_logs_volume_params *volume, struct tide_query_limits *limits,
                  struct tide_logs_result **out, struct tide_diag *diag);

/* ---- Live tail ---- */

/* Follows a log query. It holds nothing in the shards between polls. Threads: one at a time. */
struct tide_logs_tail;

/* Checks a log query, and copies tenant, expr, start_ns, limit and threads_max. Errors:
 * TIDE_ERR_INVALID, with diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_logs_tail_new(struct tide_logs_engine *engine,
                                                   const struct tide_logs_params *params,
                                                   struct tide_logs_tail **out,
                                                   struct tide_diag *diag);
void tide_logs_tail_free(struct tide_logs_tail *tail); /* NULL is allowed. */
/* Returns the memory that a tail keeps between polls, in bytes. No limits are charged for it. */
size_t tide_logs_tail_bytes(const struct tide_logs_tail *tail);
/* Sets `hits`, the oldest first. The first poll returns the newest `limit` entries from start_ns
 * on. Later ones return the entries from start_ns on that have arrived since, however late, and
 * each of them once. A burst may take several polls: *more is then set, and the caller need not
 * wait before the next one. A failed poll changes nothing, and may be repeated. */
TIDE_CHECK_RESULT enum tide_err tide_logs_tail_poll(struct tide_logs_tail *tail,
                                                    struct tide_query_limits *limits,
                                                    struct tide_logs_result **out, bool *more,
                                                    struct tide_diag *diag);

#endif
