/* The state of a group, and a single evaluation of it. */
#ifndef TIDE_RULER_GROUP_PRIVATE_H
#define TIDE_RULER_GROUP_PRIVATE_H

#include "alerts_private.h"
#include "dependencies_private.h"
#include "output_series_private.h"
#include "repeat_plan_private.h"
#include "tenant_memory_quota_private.h"

#include "tide/base/log.h"
#include "tide/model/push.h"
#include "tide/model/series_visitor.h"
#include "tide/promql/engine.h"

#include <stdatomic.h>

struct tide_auth;
struct tide_identity;
struct tide_logs_engine;
struct tide_ruler;

/* A group remembers this many outages. So a crash loop cannot hold an alert back for ever. */
#define TIDE__OUTAGES_MAX 8u

struct tide__time_range {
    int64_t from_ms, to_ms; /* The end is not part of it. */
};

/* Everything that evaluations need. Borrowed; the texts never change. */
struct tide__eval_context {
    struct tide_engine *engine;
    const struct tide_source *source;
    struct tide_logs_engine *logs; /* For the lines in alerts. May be NULL. */
    struct tide__appender store;
    struct tide_auth *auth; /* The users. May be NULL. */
    bool tenant_federation; /* Managed groups may read other tenants. */
    struct tide_labels external_labels;
    struct tide_slice external_url;
    int64_t timeout_ms;        /* For one query, and for all templates of a rule. */
    int64_t deadline_mono_ms;  /* For all of them, by tide_clock_mono_ms(). 0: none. */
    struct tide__quota *quota; /* For alerts and results. NULL: none. */
    uint64_t memory_bytes_max; /* The limit of one query. */
    struct tide_query_budget *budget;
    struct tide_memory_consumer *consumer; /* NULL: queries reserve nothing from the process. */
    /* Queries that lack memory because other rules use it fail with TIDE_ERR_MEMORY_SHORT, so that
     * they are retried. */
    bool waits_for_memory;
    /* The evaluation succeeds even if the series ALERTS cannot be stored, as in Prometheus. */
    bool drops_alert_series;
    /* The same for the results of recording rules in a group with alerts. They are backfilled. */
    bool defers_results;
    const struct tide_query_limits *whole; /* Canceling these ends evaluations. */
    _Atomic uint32_t *queries_begun;       /* Counts them. May be NULL. */
    /* NULL: a read fails if a shard is unavailable. Otherwise it goes on without that shard, and
     * sets this. */
    _Atomic bool *lacks_shards;
    /* A read sets this if it fails because its object store has stalled. May be NULL. */
    _Atomic bool *has_stalled;
    /* Returns whether a rule reads the results of an unreachable one of another group. May be NULL.
     */
    bool (*input_is_unreachable)(struct tide_ruler *ruler, const struct tide__group *group,
                                 const struct tide__rule *rule);
    bool is_repeat;           /* Alerts have been found by a repeat, and say so. */
    bool is_incomplete;       /* Samples usually arrive later than this evaluation has waited. */
    struct tide_ruler *ruler; /* NULL: no alert waits for senders. */
};

struct tide__rule_state {
    struct tide__alerts alerts;
    struct tide_map held;      /* The alerts that wait for senders: see outage/held_alerts.c. */
    bool has_failed_lag_check; /* The last check for such senders could not read its data. */
    /* This hashes the series that the last query of an alerting rule has returned. */
    uint64_t result_hash;
    struct tide__outputs outputs;
    struct tide__charge charge;           /* For the alerts and the outputs. */
    char error[sizeof(struct tide_diag)]; /* Why the last evaluation failed; "": it did not. */
    /* The error says nothing about its alerts: it is transient, or the rule is_unreachable. */
    bool keeps_alerts;
    bool is_unreachable;  /* It needs a block that cannot be read now, or results of such a rule. */
    int64_t evaluated_ns; /* Wall clock; 0: never. */
    uint64_t took_ns;
    int64_t stored_ns; /* The last evaluation time whose results were stored; 0: none. */
    /* The metadata that was last sent for the recorded metric, and when on the monotonic clock. */
    uint64_t metadata_hash;
    int64_t metadata_sent_ms;
    bool is_known;    /* The KV entry has the rule. */
    bool is_unedited; /* It has the same expression there. */
    struct tide_log_limit warnings;
};

/* A backfill of recording rules. Set the first three members. */
struct tide__backfill {
    struct tide__time_range times; /* The times of data that are left. */
    struct tide_slice rule;        /* Only rules with this name. Empty: all. */
    size_t steps;     /* Evaluation times of the next batch. It adapts to their cost. 0 means 1. */
    uint64_t written; /* Results that were sent to the store, */
    uint64_t refused; /* and samples that it has rejected permanently. */
    uint64_t failed;  /* Evaluations of a rule at one evaluation time that failed. */
    uint64_t skipped; /* Results that would lie between stored ones with a longer interval. */
    /* Gets the first warning of a query whose results were written. It may be NULL. */
    struct tide_diag *warning;
    /* It repeats evaluations: results that differ are replaced, and those that vanish end. */
    bool repeats;
    bool shares_series; /* A rule of another group may write the same series at the same times. */
};

struct tide__group_state {
    const struct tide__group *group;
    struct tide__rule_state *rules; /* One for each rule. */
    int64_t eval_time_ns;           /* The time of the last evaluation; 0: none. */
    int64_t evaluated_ns;           /* Wall clock; 0: never. */
    uint64_t took_ns;
    uint64_t version;     /* The version of its KV entry. */
    bool series_restored; /* The outputs of the rules are those of the last evaluation time. */
    int64_t loaded_ms;    /* Wall clock: when it was read from the KV store; 0: it was not. */
    uint64_t evaluator;   /* The ruler that has evaluated the group last. */
    bool is_retired;      /* The group was removed after its last evaluation time. */
    /* Times in which senders may not have reached the store, the newest first. */
    struct tide__time_range outages[TIDE__OUTAGES_MAX];
    size_t outage_count;
    /* Covers the outages whose grace period is over, as far as repeats reach back. */
    struct tide__time_range past_outages;
    struct tide__repeat_plan repeat;
    /* The results before then may have a gap whose start is not known yet. 0: they have none. */
    int64_t takeover_ms;
    int64_t wait_ms;        /* The last evaluation was due this long after its time. */
    int64_t batch_retry_ms; /* A batch has failed. There is no other before this time of data. */
    struct tide__backfill backfill; /* It fills in a new objective, or deferred results. */
    bool has_deferred;              /* The last evaluation has left results to the backfill. */
};

/* Makes the state of a group that was never evaluated. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_state_init(struct tide__group_state *state,
                                                            const struct tide__group *group);
void tide__rule_group_state_deinit(struct tide__group_state *state);

/* Evaluates all rules of the group at an evaluation time, and stores their results. A rule that
 * fails keeps its error, and the others continue. Errors, after which the evaluation is retried:
 * results could not be stored. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_evaluate(struct tide__group_state *state,
                                                          const struct tide__eval_context *env,
                                                          int64_t eval_time_ns,
                                                          struct tide_diag *diag);

/* Moves the alerts of rule i on by a result of its query. Stores and sends nothing. */
TIDE_CHECK_RESULT enum tide_err tide__rule_step_alerts(struct tide__group_state *state, size_t i,
                                                       const struct tide__eval_context *env,
                                                       int64_t eval_time_ns,
                                                       const struct tide_engine_result *result,
                                                       struct tide_diag *diag);

/* ---- late_alerts.c ---- */

/* Gives the group the alerts that would have fired at these times of its data, and have not. Those
 * that are still pending get their true start. *has_fired is set if any fires. Errors with diag,
 * after which to try again later: those of the source. */
TIDE_CHECK_RESULT enum tide_err tide__late_alerts_find(struct tide__group_state *state,
                                                       const struct tide__eval_context *env,
                                                       struct tide__time_range times,
                                                       bool *has_fired, struct tide_diag *diag);

/* ---- rule_query.c ---- */

/* Returns the query of rule i of a group for the data of this time. */
struct tide_engine_params tide__rule_params(const struct tide__group *group, size_t i,
                                            int64_t data_ms);
/* Returns when a query, or the templates of a rule, must end if they begin now. */
int64_t tide__rule_deadline(const struct tide__eval_context *env);
/* Lets a read with these limits leave out unavailable shards, if the evaluation allows that. */
void tide__rule_allow_partial(const struct tide__eval_context *env,
                              struct tide_query_limits *limits);
/* Returns whether a read of the evaluation has done so. */
bool tide__rule_lacks_shards(const struct tide__eval_context *env);
/* Sets the limits of a query that begins now. Errors: TIDE_ERR_CANCELED, the ruler stops;
 * TIDE_ERR_TIMEOUT, with diag. */
TIDE_CHECK_RESULT enum tide_err tide__rule_query_begin(const struct tide__eval_context *env,
                                                       struct tide_query_limits *limits,
                                                       struct tide_diag *diag);
/* Evaluates an expression for rules. Parameters and errors are those of tide_engine_query(); on
 * TIDE_OK the caller ends the query. TIDE_ERR_CANCELED: the ruler stops. */
TIDE_CHECK_RESULT enum tide_err tide__rule_query(const struct tide__eval_context *env,
                                                 const struct tide_engine_params *params,
                                                 struct tide_query_limits *limits,
                                                 struct tide_engine_result **out,
                                                 struct tide_diag *diag);
/* Frees the result, which may be NULL, and gives back the memory that is still charged. All rules
 * share the budget. */
void tide__rule_query_end(struct tide_query_limits *limits, struct tide_engine_result *result);
/* Returns whether an evaluation that failed with this error may succeed soon, because a part of the
 * cluster is unavailable. */
bool tide__rule_error_is_transient(enum tide_err err);

/* ---- source_tenants.c. Errors with diag: TIDE_ERR_FORBIDDEN. ---- */

/* Returns whether a group reads another tenant than its own. */
bool tide__reads_other_tenants(const struct tide__group *group);
/* Checks that a group may read its source tenants now. */
TIDE_CHECK_RESULT enum tide_err tide__sources_check(const struct tide__group *group,
                                                    const struct tide__eval_context *env,
                                                    struct tide_diag *diag);
/* Checks that a client may upload a group that reads other tenants, and gets the name of its
 * author, which borrows from the client. client is NULL if there are no users. */
TIDE_CHECK_RESULT enum tide_err tide__sources_check_upload(const struct tide__group *group,
                                                           const struct tide__eval_context *env,
                                                           const struct tide_identity *client,
                                                           struct tide_slice *author,
                                                           struct tide_diag *diag);
/* Checks that a client may backfill a group. */
TIDE_CHECK_RESULT enum tide_err tide__sources_check_backfill(const struct tide__group *group,
                                                             const struct tide__eval_context *env,
                                                             const struct tide_identity *client,
                                                             struct tide_diag *diag);

/* ---- backfill.c ---- */

/* The most evaluation times in one batch. */
#define TIDE__BACKFILL_STEPS_MAX 128u

static inline bool tide__backfill_is_pending(const struct tide__backfill *backfill)
{
    return backfill->times.from_ms < backfill->times.to_ms;
}
/* Returns the first time of data from time_ms on that the group is evaluated for. */
int64_t tide__first_data_ms(const struct tide__group *group, int64_t time_ms);
/* Returns whether a range query would give other results than single evaluations of a rule. */
bool tide__rule_reads_query_times(const struct tide__rule *rule);
/* Adds the missing results for a first part of the times, and removes that part. If it times out,
 * only makes the next batch smaller. Only a repeat changes stored results. Errors with diag,
 * after which to try again later: those of the source and of pushes. */
TIDE_CHECK_RESULT enum tide_err tide__backfill_batch(struct tide__backfill *backfill,
                                                     struct tide__group_state *state,
                                                     const struct tide__eval_context *env,
                                                     struct tide_diag *diag);

/* ---- outage/held_alerts.c ---- */

/* Sets is_held in the alerts of rule i, and in those that an evaluation has found, whose change
 * could be due to data that is missing after an outage. Errors, after which nothing is set:
 * TIDE_ERR_NO_MEMORY, and a transient error of a read, unless the previous call has had one, too.
 */
TIDE_CHECK_RESULT enum tide_err tide__outage_hold_alerts(struct tide__group_state *state, size_t i,
                                                         const struct tide__eval_context *env,
                                                         int64_t eval_time_ns,
                                                         struct tide__alerts *found);

/* ---- stored_series.c ---- */

/* Finds the series that the rules wrote at the last evaluation time, when another ruler or an
 * earlier process evaluated the group. Errors: those of the source. */
TIDE_CHECK_RESULT enum tide_err
tide__rule_group_restore_series(struct tide__group_state *state,
                                const struct tide__eval_context *env, struct tide_diag *diag);

/* Returns whether two rules may write the same series: kind and name are the same, and no label
 * distinguishes them. */
bool tide__rules_may_share(const struct tide__rule *a, const struct tide__rule *b);

/* Reads the series that have the name and the labels of a rule's results. */
TIDE_CHECK_RESULT enum tide_err
tide__results_read(const struct tide__group *group, const struct tide__rule *rule,
                   const struct tide__eval_context *env, struct tide__time_range times,
                   tide_series_visitor take, void *context, struct tide_diag *diag);

/* Plans a backfill from the last stored results to state->takeover_ms, and sets that to 0. */
TIDE_CHECK_RESULT enum tide_err tide__takeover_gap_find(struct tide__group_state *state,
                                                        const struct tide__eval_context *env,
                                                        struct tide_diag *diag);

/* Returns the labels of the series ALERTS or ALERTS_FOR_STATE of an alert, in `arena`. Returns
 * false if there is no memory. */
bool tide__alert_series(const struct tide__rule *rule, const struct tide__alert *alert,
                        bool for_state, struct tide_arena *arena, struct tide_labels *out);

/* ---- group_state.c ---- */

/* Returns whether a rule of a changed group continues with the state of this one: kind, name and
 * labels are the same. */
bool tide__rule_same(const struct tide__rule *a, const struct tide__rule *b);

/* Appends the state as a message Group of ruler.proto, if need be without annotations. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_write(const struct tide__group_state *state,
                                                       bool annotations, struct tide_buf *out);
/* Returns whether the message of a rule has the kind, name and labels of this one. */
bool tide__rule_has_key(const struct tide__rule *rule, const Ruler__Rule *message);
/* Returns whether it has the same expression. */
bool tide__rule_has_expr(const struct tide__rule *rule, const Ruler__Rule *message);
/* Returns the name in the message of a rule. */
struct tide_slice tide__rule_message_name(const Ruler__Rule *message);
/* Returns whether a stored rule is an alerting rule. */
bool tide__rule_message_alerts(const Ruler__Rule *message);
/* Replaces the state of rule i with that of a rule of a stored group, which may be another one.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rule_state_read(struct tide__group_state *state, size_t i,
                                                      const Ruler__Rule *message);
/* Continues after the last evaluation time of a stored group, which may be another one. */
void tide__rule_group_resume(struct tide__group_state *state, const Ruler__Group *message);
/* Takes over what a message Group says about the rules that the group has. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_read(struct tide__group_state *state,
                                                      struct tide_slice message);

#endif
