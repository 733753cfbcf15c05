/* Which metrics a rule reads and writes. A metric is given by tide__name_hash() of its name. */
#ifndef TIDE_RULER_DEPENDENCIES_PRIVATE_H
#define TIDE_RULER_DEPENDENCIES_PRIVATE_H

#include "rules_private.h"

#include "tide/promql/parse.h"

/* Gets the metric of a selector. Returns false if it may select several. */
bool tide__selector_metric(const struct tide_selector *selector, uint64_t *out);
/* Finds the metrics that a rule reads. They are in arena. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__metrics_find(const struct tide_promql *query,
                                                   struct tide_arena *arena,
                                                   struct tide__rule *rule);
/* Returns whether the expression of a rule may read samples of this metric. */
bool tide__rule_reads(const struct tide__rule *rule, uint64_t metric);
/* Returns whether a template of the rule may make a query. */
bool tide__rule_has_template_queries(const struct tide__rule *rule);
/* Returns the metric of a rule's results. ALERTS also stands for ALERTS_FOR_STATE. */
static inline uint64_t tide__rule_metric(const struct tide__rule *rule)
{
    return tide__name_hash(rule->alerts ? TIDE_SLICE("ALERTS") : rule->name);
}

#endif
