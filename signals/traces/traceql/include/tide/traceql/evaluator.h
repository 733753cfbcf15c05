/* Evaluates TraceQL over one trace at a time. Spans are named by their index in the trace.
 *
 * An evaluator remembers its first error: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT, or one of
 * tide_query_check(). Results are empty or nil from then on, so a caller checks once for each
 * trace, with tide_traceql_evaluator_error(). Threads: one at a time for each evaluator. */
#ifndef TIDE_TRACEQL_EVALUATOR_H
#define TIDE_TRACEQL_EVALUATOR_H

#include "tide/traceql/ast.h"

struct tide_traceql_evaluator;

/* Its memory is charged to limits, which are borrowed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_traceql_evaluator_new(struct tide_query_limits *limits,
                                                           struct tide_traceql_evaluator **out);
void tide_traceql_evaluator_free(struct tide_traceql_evaluator *evaluator); /* NULL is allowed. */
TIDE_CHECK_RESULT enum tide_err
tide_traceql_evaluator_error(const struct tide_traceql_evaluator *evaluator);

/* Borrows a trace with fewer than 2^30 spans. All results are valid until the next call. */
void tide_traceql_load(struct tide_traceql_evaluator *evaluator, const struct tide_trace *trace);
/* Returns a zeroed array that lives as long as the results, or NULL after an error. */
void *tide_traceql_scratch(struct tide_traceql_evaluator *evaluator, size_t count,
                           size_t bytes_each);

/* ---- Span sets ---- */

/* The value of a by() or of an aggregate. */
struct tide_traceql_set_attribute {
    const struct tide_traceql_set_attribute *previous; /* That of an earlier stage. */
    struct tide_slice name;
    struct tide_traceql_value value;
};

struct tide_traceql_set {
    struct tide_traceql_set *next;
    const uint32_t *spans; /* Ascending. */
    size_t count;          /* Above 0. */
    const struct tide_traceql_set_attribute *attributes;
};

/* Returns the list of the span sets that a query yields, or NULL. No span is in two of them. The
 * time for each node of the query is O(n log n) for n spans. */
const struct tide_traceql_set *tide_traceql_evaluate(struct tide_traceql_evaluator *evaluator,
                                                     const struct tide_traceql_node *query);
/* Returns whether a span passes a TIDE_TRACEQL_FILTER. */
bool tide_traceql_matches(struct tide_traceql_evaluator *evaluator,
                          const struct tide_traceql_node *filter, uint32_t span);

/* ---- Fields ---- */

/* Returns the value of a field. For events and links it is that of the one with which the span has
 * passed a filter, or else of the first one that has it. */
struct tide_traceql_value tide_traceql_field_value(struct tide_traceql_evaluator *evaluator,
                                                   const struct tide_traceql_field *field,
                                                   uint32_t span);

/* Receives a field with a value that is not nil. Returns whether to continue. */
typedef bool (*tide_traceql_visitor)(void *context, const struct tide_traceql_field *field,
                                     struct tide_traceql_value value);
/* Passes the values of a field: one, or one for each event or link that has it. */
void tide_traceql_field_values(struct tide_traceql_evaluator *evaluator,
                               const struct tide_traceql_field *field, uint32_t span,
                               tide_traceql_visitor visitor, void *context);
/* Passes packed attributes as fields of a source. Returns false if the visitor has. */
bool tide_traceql_visit(struct tide_slice attributes, enum tide_traceql_source source,
                        tide_traceql_visitor visitor, void *context);
/* Passes all attributes of a span that have one of the sources in a set of 1 << source. */
void tide_traceql_attributes(struct tide_traceql_evaluator *evaluator, unsigned sources,
                             uint32_t span, tide_traceql_visitor visitor, void *context);

/* ---- The structure of a trace ---- */

#define TIDE_TRACEQL_NO_SPAN UINT32_MAX

/* Returns the parent of each span, or NULL after an error. Spans that would be their own ancestors
 * have none. A server with the id of a client, as in Zipkin, is its child. If several spans have
 * the id of a parent, that of a server is the first client among them, and that of other spans the
 * first server; failing that, it is the first of them. */
const uint32_t *tide_traceql_parents(struct tide_traceql_evaluator *evaluator);

#endif
