#ifndef TIDE_TRACEQL_EVALUATOR_PRIVATE_H
#define TIDE_TRACEQL_EVALUATOR_PRIVATE_H

#include "tide/signal/query_memory.h"
#include "tide/traceql/evaluator.h"

/* A span in the nested set model: the numbers of its descendants lie between its own. Source:
 * Celko, "Trees and Hierarchies in SQL for Smarties", chapter 4. */
struct tide__nested {
    uint32_t left, right;
    uint32_t child_count;
};

/* The event and the link with which a span has first passed a filter, as the packed list from there
 * on. Empty: none has. */
struct tide__matched {
    struct tide_slice events, links;
};

struct tide_traceql_evaluator {
    struct tide_query_memory memory; /* For the current trace. */
    enum tide_err err;
    uint64_t work; /* Since the last check of the deadline. */
    const struct tide_trace *trace;

    /* What is known about the trace. Each is computed when it is first needed. */
    struct {
        const uint32_t *parents;
        const struct tide__nested *nested;
        uint32_t *marks; /* For each span, and one for the parent of roots. All 0 between uses. */
        struct tide__matched *matched; /* For each span. NULL: none has any. */
        bool has_totals;               /* The next two fields are set. */
        const struct tide_span *root;
        int64_t duration_ns;
    } known;
};

/* A list of spans in ascending order. It may be empty. */
struct tide__spans {
    const uint32_t *items;
    size_t count;
};

#define TIDE__WORK_PER_CHECK 100000u

/* Counts work in units of about 10 ns, and checks the deadline from time to time. Returns false
 * after an error. */
static inline bool tide__traceql_work(struct tide_traceql_evaluator *evaluator, uint64_t units)
{
    evaluator->work += units;
    if (evaluator->work > TIDE__WORK_PER_CHECK && evaluator->err == TIDE_OK) {
        evaluator->work = 0;
        evaluator->err = tide_query_check(evaluator->memory.limits);
    }
    return evaluator->err == TIDE_OK;
}

/* ---- span.c ---- */

/* Returns the value of an expression outside of a filter. */
struct tide_traceql_value tide__traceql_span_value(struct tide_traceql_evaluator *evaluator,
                                                   const struct tide_traceql_node *node,
                                                   uint32_t span);

/* The result of an expression, as bits. */
enum tide__outcome { TIDE__OUTCOME_TRUE = 1, TIDE__OUTCOME_FALSE = 2, TIDE__OUTCOME_OTHER = 4 };

/* Returns the outcome of a tag, or of an expression on one field, for a value of that field.
 * Returns all outcomes if it could not finish. Threads: any. */
unsigned tide__traceql_outcome(const struct tide_traceql_node *node,
                               struct tide_query_limits *limits, struct tide_traceql_value value);

/* ---- predicate.c ---- */

/* A source checks each of them for each part that it may skip. */
#define TIDE__CONDITIONS_MAX 8u

struct tide__conditions {
    const struct tide_predicate *items[TIDE__CONDITIONS_MAX]; /* None is NULL. */
    size_t count;
};

/* Gets the conditions of a query, as tide_traces_hints has them. They are in the arena, and borrow
 * the query and the limits. Returns false if there is no memory. */
bool tide__traceql_conditions(const struct tide_traceql_node *query,
                              struct tide_query_limits *limits, struct tide_arena *arena,
                              struct tide__conditions *out);

/* ---- tree.c ---- */

/* Returns NULL after an error. */
const struct tide__nested *tide__traceql_nested(struct tide_traceql_evaluator *evaluator);
/* Returns the spans of `right` that have a relation to one of `left`, or with is_negated the
 * others.
 */
struct tide__spans tide__traceql_related(struct tide_traceql_evaluator *evaluator,
                                         enum tide_traceql_relation relation, bool is_negated,
                                         struct tide__spans left, struct tide__spans right);

#endif
