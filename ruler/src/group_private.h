/* The state of a group, and a single evaluation of it. */
#ifndef TIDE_RULER_GROUP_PRIVATE_H
#define TIDE_RULER_GROUP_PRIVATE_H

#include "alerts_private.h"
#include "backfill/time_ranges_private.h"
#include "dependencies_private.h"
#include "output_series_private.h"
#include "tenant_memory_quota_private.h"

#include "tide/promql/engine.h"

#include <stdatomic.h>

struct tide_logs_engine;

/* Everything that evaluations need. Borrowed; the texts never change. */
struct tide__eval_context {
    struct tide_engine *engine;
    const struct tide_source *source;
    struct tide_logs_engine *logs; /* For the lines in alerts. May be NULL. */
    struct tide__appender store;
    struct tide_labels external_labels;
    struct tide_slice external_url;
    int64_t timeout_ms;        /* For one query, and for all templates of a rule. */
    int64_t deadline_mono_ms;  /* For all of them, by tide_clock_mono_ms(). 0: none. */
    struct tide__quota *quota; /* For alerts and results. NULL: none. */
    uint64_t memory_bytes_max; /* The limit of one query. */
    struct tide_query_budget *budget;
    /* Queries that lack memory because other rules use it fail with TIDE_ERR_MEMORY_SHORT, so that
     * they are retried. */
    bool waits_for_memory;
    int64_t resend_ms;
    int64_t backfill_window_ms;            /* How far back results are recomputed; 0: never. */
    const struct tide_query_limits *whole; /* Canceling these ends evaluations. */
    _Atomic uint32_t *queries_begun;       /* Counts them. May be NULL. */
    const struct tide__dependents *readers;
    /* Returns whether samples that the group reads came since its evaluation began, or since the
     * last call. NULL: this is not known. */
    bool (*has_new_samples)(void *context, const struct tide__eval_context *env, int64_t data_ms);
    void *has_new_samples_context;
    /* Gets whether the alerts of the group's rule i must stay as they are for this time, because
     * senders have not caught up after an outage. NULL: they never must. Errors: those of
     * tide__rule_error_is_transient(), after which the evaluation is retried. */
    enum tide_err (*holds_alerts)(void *context, const struct tide__eval_context *env, size_t i,
                                  int64_t data_ms, bool *holds);
    void *holds_context;
};

struct tide__rule_state {
    struct tide__alerts alerts;
    struct tide__alerts alerts_before; /* During an evaluation that changes them. */
    bool alerts_changed;
    /* The last evaluation time at which samples were missing, for alerts; 0: none. */
    int64_t late_ns;
    bool is_incomplete; /* Samples are probably missing at the current evaluation time, too. */
    struct tide__outputs outputs;
    struct tide__charge charge;           /* For the alerts and the outputs. */
    char error[sizeof(struct tide_diag)]; /* Why the last evaluation failed; "": it did not. */
    int64_t evaluated_ns;                 /* Wall clock; 0: never. */
    uint64_t took_ns;
    int64_t stored_ns; /* The last evaluation time whose results were stored; 0: none. */
    bool is_known;     /* The KV entry has the rule. */
    /* For recording rules: times of data whose results have to be recomputed. */
    struct tide__time_ranges outdated;
    /* Times for which others have stored results, or may have. There, results are only added. */
    struct tide__time_ranges foreign;
    int64_t since_ms; /* Results before this time are not those of this expression; 0: not set. */
    /* This expression came into effect when data of this time was due; 0: not in this run. It may
     * catch up on earlier evaluations, for which the previous expression has stored results that
     * are not recorded in its state. */
    int64_t edited_ms;
    /* For alerting rules: since this time of data, senders have caught up; 0: not known. */
    int64_t caught_up_ms;
};

/* A time in which senders may not have reached the store. All are 0 if there was none. */
struct tide__outage {
    int64_t start_ms; /* The time of the last evaluation before the outage. */
    int64_t end_ms;
    int64_t extends_ms; /* An outage that starts before this time is part of this one. */
};

/* What recomputations have done. */
struct tide__recompute_counts {
    uint64_t written; /* Results that were sent to the store, */
    uint64_t refused; /* and samples that it has rejected permanently. */
    uint64_t failed;  /* Evaluations of a rule at one evaluation time that failed. */
};

struct tide__group_state {
    const struct tide__group *group;
    struct tide__rule_state *rules; /* One for each rule. */
    int64_t eval_time_ns;           /* The time of the last evaluation; 0: none. */
    int64_t evaluated_ns;           /* Wall clock; 0: never. */
    uint64_t took_ns;
    uint64_t version;     /* The version of its KV entry. */
    bool series_restored; /* The outputs of the rules are those of the last evaluation time. */
    struct tide__group_deps *reads; /* NULL: not known yet. */
    uint8_t recompute_halvings;     /* How often fewer evaluation times were recomputed at once, for
                                    lack of     time. */
    struct tide__recompute_counts recomputed;
    uint64_t owner; /* The ruler that wrote the KV entry from which the state was read. */
    uint64_t
        late_seen; /* Late samples of that ruler's arrival tracker that the group has processed. */
    bool is_retired; /* The group was removed after its last evaluation time. */
    struct tide__outage outage;
};

/* Receives alerts of a rule that Alertmanagers must be notified of. */
typedef void (*tide__notify_func)(void *context, const struct tide__rule *rule,
                                  const struct tide__alert *alert);

/* Makes the state of a group that was never evaluated. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_state_init(struct tide__group_state *state,
                                                            const struct tide__group *group);
void tide__rule_group_state_deinit(struct tide__group_state *state);
/* Updates the dependencies of the group for the lookback delta of the engine. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_find_deps(struct tide__group_state *state,
                                                           const struct tide__eval_context *env);

/* Evaluates all rules of the group at an evaluation time, and stores their results. A rule that
 * fails keeps its error, and the others continue. Errors, after which the evaluation is retried:
 * results could not be stored. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_evaluate(struct tide__group_state *state,
                                                          const struct tide__eval_context *env,
                                                          int64_t eval_time_ns,
                                                          struct tide_diag *diag);
/* Calls notify for each alert that is due at the evaluation time, and marks it as sent. */
void tide__rule_group_notify(struct tide__group_state *state, const struct tide__eval_context *env,
                             int64_t eval_time_ns, tide__notify_func notify, void *context);
/* Makes those alerts due again that tide__rule_group_notify() gave for this evaluation time. */
void tide__rule_group_undo_notify(struct tide__group_state *state, int64_t eval_time_ns);

/* Returns when a query, or the templates of a rule, must end if they begin now. */
int64_t tide__rule_deadline(const struct tide__eval_context *env);
/* Sets the limits of a query that begins now. Errors: TIDE_ERR_CANCELED, the ruler stops;
 * TIDE_ERR_TIMEOUT, with diag. */
TIDE_CHECK_RESULT enum tide_err tide__rule_query_begin(const struct tide__eval_context *env,
                                                       struct tide_query_limits *limits,
                                                       struct tide_diag *diag);
/* Evaluates an expression for rules. Parameters and errors are those of tide_engine_query(); on
 * TIDE_OK the caller ends the query. TIDE_ERR_CANCELED: the ruler stops. */
TIDE_CHECK_RESULT enum tide_err
tide__rule_query(const struct tide__eval_context *env, const struct tide_engine_params *params,
                 const struct tide_source *source, struct tide_query_limits *limits,
                 struct tide_engine_result **out, struct tide_diag *diag);
/* Frees the result, which may be NULL, and gives back the memory that is still charged. All rules
 * share the budget. */
void tide__rule_query_end(struct tide_query_limits *limits, struct tide_engine_result *result);
/* Returns whether an evaluation that failed with this error may succeed soon, because a part of the
 * cluster is unavailable. */
bool tide__rule_error_is_transient(enum tide_err err);

/* ---- recompute.c ---- */

/* Records which results are wrong because samples came late, and which alerts were evaluated
 * without them. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_late(struct tide__group_state *state,
                                                      const struct tide__eval_context *env,
                                                      const struct tide_late_samples *late,
                                                      size_t count);
/* Returns whether results have to be recomputed. */
bool tide__rule_group_is_outdated(const struct tide__group_state *state);
/* Computes some of them, the newest first, and adds or replaces those that were wrong. Never
 * removes a result. Never touches alerts, because their notifications have been sent.
 *
 * until_ms  A time of tide_clock_mono_ms(). The call ends then, except that it computes at least
 *           one evaluation time of a rule.
 * Errors, after which to try again later: those of the source and of pushes. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_recompute(struct tide__group_state *state,
                                                           const struct tide__eval_context *env,
                                                           int64_t until_ms,
                                                           struct tide_diag *diag);

/* ---- restore_series.c ---- */

/* Finds the series that the rules wrote at the last evaluation time, when another ruler or an
 * earlier process evaluated the group. Errors: those of the source. */
TIDE_CHECK_RESULT enum tide_err
tide__rule_group_restore_series(struct tide__group_state *state,
                                const struct tide__eval_context *env, struct tide_diag *diag);
/* Returns whether it is known that a series with the name and the labels of this rule was written
 * by it. Otherwise no series are restored, since a staleness marker of one rule could come before a
 * value of the other. */
bool tide__rule_is_sole_writer(const struct tide__group *group, size_t i);

/* Returns whether sample i of a series is a staleness marker. */
static inline bool tide__sample_is_marker(const struct tide_series_samples *s, size_t i)
{
    return s->histograms == NULL || s->histograms[i] == NULL
               ? tide_value_is_stale(s->values[i])
               : tide_histogram_is_stale(s->histograms[i]);
}

/* The series that a rule has written, and what they depend on. */
struct tide__written {
    struct tide_series_set *set; /* Its samples can be read. */
    struct tide_query_limits limits;
    struct tide_arena *arena;
    struct tide_matcher *matchers;
    size_t matcher_count;
};
/* Selects them. The caller closes *written, also after an error. Errors: those of the source. */
TIDE_CHECK_RESULT enum tide_err
tide__written_open(struct tide__written *written, const struct tide__group *group,
                   const struct tide__rule *rule, const struct tide__eval_context *env,
                   int64_t mint_ms, int64_t maxt_ms, struct tide_diag *diag);
void tide__written_close(struct tide__written *written);
/* Returns whether these series have a sample at this time, or whether that cannot be found out. */
bool tide__may_have_written(const struct tide__group *group, const struct tide__rule *rule,
                            const struct tide__eval_context *env, int64_t time_ms);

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
                                                       uint64_t owner, bool annotations,
                                                       struct tide_buf *out);
/* Returns whether the message of a rule has the kind, name and labels of this one. */
bool tide__rule_has_key(const struct tide__rule *rule, const Ruler__Rule *message);
/* Returns whether it has the same expression. */
bool tide__rule_has_expr(const struct tide__rule *rule, const Ruler__Rule *message);
/* Returns the name in the message of a rule. */
struct tide_slice tide__rule_message_name(const Ruler__Rule *message);
/* Replaces the state of rule i with that of a rule of a stored group, which may be another one.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rule_state_read(struct tide__group_state *state, size_t i,
                                                      const Ruler__Group *group,
                                                      const Ruler__Rule *message);
/* Continues after the last evaluation time of a stored group, which may be another one. */
void tide__rule_group_resume(struct tide__group_state *state, const Ruler__Group *message);
/* Takes over what a message Group says about the rules that the group has. */
TIDE_CHECK_RESULT enum tide_err tide__rule_group_read(struct tide__group_state *state,
                                                      struct tide_slice message);

#endif
