/* Records running stores. store.c explains the steps. */
#ifndef TIDE_RECORDER_STORE_PRIVATE_H
#define TIDE_RECORDER_STORE_PRIVATE_H

#include "recorder_private.h"
#include "selection_private.h"
#include "source_private.h"

#include "tide/labels/symbols.h"

/* The state while all stores are recorded. */
struct stores {
    struct recorder *recorder;
    struct tide_arena *arena;   /* Lives as long as this. */
    struct tide_arena *scratch; /* Is reset after each target. */
    struct source *sources;     /* For each URL, one for each tenant. */
    size_t source_count;
    struct tide_symbols metric_names;
    struct surveyed_target *targets; /* Without the second replica of a pair. */
    size_t target_count;
    struct tide_map churn_of_jobs; /* See target.c. */
    struct tide_map identities;    /* Its entries are struct recorded_identity: see division.c. */
    size_t histogram_bytes;        /* The memory of the recorded native histograms. */
    size_t indexed_target_count;   /* The recorded targets whose values are in `identities`. */
};

/* Returns whether an error only says that a request was too large. If so, it clears the message,
 * after it has noted the omission of `matchers` unless that is NULL. */
bool tide__was_too_large(struct recorder *recorder, enum tide_err err, const char *matchers);

/* ---- pairs.c ---- */

/* Sets the source's replica label, if it stores both replicas of a pair. */
TIDE_CHECK_RESULT enum tide_err tide__find_replica_label(struct stores *stores,
                                                         struct source *source);
/* Returns whether the source is one of a pair, or keeps the samples of only one sender of a pair.
 */
bool tide__is_sent_by_pair(struct source *source);

/* ---- survey.c ---- */

/* Counts the active series of each metric in each target. Sets stores->targets and the recording's
 * source_series, and its sender_count if most targets are there twice. */
TIDE_CHECK_RESULT enum tide_err tide__survey(struct stores *stores);
/* Returns the matchers of all series of a target, in the scratch arena; NULL without memory. */
const char *tide__target_matchers(struct stores *stores, const struct surveyed_target *target);

/* ---- fetch.c ---- */

/* A request for samples names at most so many series, if they can be divided. */
#define FETCH_SERIES_MAX 2000u

/* Where samples are read from, and where they go. */
struct fetch {
    struct stores *stores;
    struct source *source;
    struct group *group;
    int64_t window_ms; /* Samples of so long a time are read. */
};

/* Adds the active series that the matchers select to the group, with their recent samples. What is
 * too large for the store or the recording becomes an omission. matchers: NULL means no memory. */
TIDE_CHECK_RESULT enum tide_err tide__fetch_series(const struct fetch *fetch, const char *matchers);

/* ---- division.c ---- */

/* Series of one metric in one target. */
struct metric_series {
    const char *matchers;
    uint64_t count;
};

/* Finds the label by whose values the series are best divided. It is empty if there is none. */
TIDE_CHECK_RESULT enum tide_err
tide__find_dividing_label(const struct fetch *fetch, const char *matchers, struct tide_slice *out);
/* Fetches about `quota` of the series of some metrics: all that have certain values of a label,
 * which may be empty. If the quota suffices, it fetches all, in requests of a bounded size. */
TIDE_CHECK_RESULT enum tide_err tide__fetch_share(const struct fetch *fetch,
                                                  const struct metric_series *metrics, size_t count,
                                                  struct tide_slice label, uint64_t quota);
/* Does both for one metric. */
TIDE_CHECK_RESULT enum tide_err tide__fetch_metric(const struct fetch *fetch,
                                                   struct metric_series metric, uint64_t quota);

/* ---- churn.c ---- */

/* Gets the share of a label's values that are replaced in an hour, among the series that the
 * matchers select. With an empty label, it is the share of these series. It is NAN if they are too
 * young, or if finding out would read too many samples, which is noted as an omission. */
TIDE_CHECK_RESULT enum tide_err tide__observe_churn(const struct fetch *fetch, const char *matchers,
                                                    struct tide_slice label, double *out);

/* ---- target.c ---- */

/* Records a target, and at most about metric_series_max series of each of its metrics. */
TIDE_CHECK_RESULT enum tide_err tide__record_target(struct stores *stores,
                                                    const struct chosen_target *chosen,
                                                    uint32_t metric_series_max, bool *has_churn);
/* Records a few series of one metric of a target, which other weights already stand for. */
TIDE_CHECK_RESULT enum tide_err tide__record_extra(struct stores *stores,
                                                   const struct surveyed_target *target,
                                                   struct metric_series metric);

/* ---- require.c ---- */

enum requirement {
    REQUIREMENT_HAD,    /* The recording had such series. */
    REQUIREMENT_ADDED,  /* Now it has some. */
    REQUIREMENT_NONE,   /* The source has no such active series. */
    REQUIREMENT_NO_ROOM /* The source has some, which do not fit. The caller notes the omission. */
};

/* Makes sure that the recording has series for a selector, if the source's tenant has some. */
TIDE_CHECK_RESULT enum tide_err tide__require_series(struct stores *stores, uint32_t tenant,
                                                     const struct tide_matcher *matchers,
                                                     size_t count, enum requirement *out);
/* Does the same for each metric name of the survey, and notes those that do not fit. */
TIDE_CHECK_RESULT enum tide_err tide__require_all_metrics(struct stores *stores);

/* ---- store_queries.c ---- */

/* Records the rules and dashboards of all tenants, and series for their selectors. */
TIDE_CHECK_RESULT enum tide_err tide__record_queries_of_stores(struct stores *stores);

#endif
