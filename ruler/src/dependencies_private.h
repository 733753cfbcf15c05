/* Which samples the rules of a group read. */
#ifndef TIDE_RULER_DEPENDENCIES_PRIVATE_H
#define TIDE_RULER_DEPENDENCIES_PRIVATE_H

#include "files/rules_private.h"

#include "tide/model/arrivals.h"
#include "tide/model/source.h"
#include "tide/promql/parse.h"
#include "tide/promql/sample_range.h"

/* Finds the metrics that a rule reads. They are in arena. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__metrics_find(const struct tide_promql *query,
                                                   struct tide_arena *arena,
                                                   struct tide__rule *rule);
/* Returns whether a rule may read samples of this metric; 0 means any metric. */
bool tide__rule_reads(const struct tide__rule *rule, uint64_t metric);
/* Returns the metric of a rule's results. */
static inline uint64_t tide__rule_metric(const struct tide__rule *rule)
{
    return tide_late_metric(rule->alerts ? TIDE_SLICE("ALERTS") : rule->name);
}

struct tide__rule_deps {
    /* The value at a time depends on the samples around it, as `needs` says. If not, it also
     * depends on fixed times, or on the start of the query. */
    bool is_steady;
    struct tide_promql_sample_range needs;
    /* It may read results of its own, or of later rules in the group. At each evaluation time it
     * gets those of the previous evaluation. */
    bool reads_back;
    bool reads_before; /* It may read results that earlier rules have for the same evaluation time.
                        */
};

/* Returns whether a rule may read some of these samples when it is evaluated for this time. */
bool tide__rule_depends_on_late(const struct tide__rule *rule, const struct tide__rule_deps *reads,
                                const struct tide_late_samples *late, int64_t data_ms);

struct tide__group_deps {
    struct tide_arena *arena;
    int64_t lookback_ms;
    struct tide__rule_deps *rules; /* One for each rule of the group. */
    bool reads_back; /* A recording rule reads its own results, or those of later rules. */
};

/* Finds out what the rules of a group read. The caller frees *out. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__group_deps_new(const struct tide__group *group,
                                                     int64_t lookback_ms,
                                                     struct tide__group_deps **out);
void tide__group_deps_free(struct tide__group_deps *reads); /* NULL is allowed. */

/* The metrics that recording rules of all groups read by name. Evaluations that began before the
 * rules were changed continue with the old ones. */
struct tide__dependents;
/* The caller calls tide__dependents_unref(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__dependents_new(struct tide__group *const *groups,
                                                     size_t count, struct tide__dependents **out);
struct tide__dependents *tide__dependents_ref(struct tide__dependents *readers);
void tide__dependents_unref(struct tide__dependents *readers); /* NULL is allowed. */
/* Returns whether recording rules of another group read the metric. readers may be NULL. */
bool tide__has_dependents(const struct tide__dependents *readers, uint64_t metric,
                          const struct tide__group *group);

/* A source without the results that a rule and later ones of its group have for one evaluation
 * time. They exist if the evaluation is repeated. */
struct tide__masked_source {
    struct tide_source source; /* For queries. */
    const struct tide_source *all;
    const struct tide__group *group;
    size_t rule; /* Index in the group. */
    int64_t time_ms;
};
void tide__masked_source_init(struct tide__masked_source *masked, const struct tide_source *all,
                              const struct tide__group *group, size_t rule, int64_t time_ms);

#endif
