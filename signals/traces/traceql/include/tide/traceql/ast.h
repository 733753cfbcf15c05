/* The syntax tree of TraceQL. A tree is immutable, so threads may share it. */
#ifndef TIDE_TRACEQL_AST_H
#define TIDE_TRACEQL_AST_H

#include "tide/tracemodel/source.h"
#include "tide/traceql/value.h"

struct tide_matcher;

/* Greatest height of a syntax tree. Each operator of `a && b && …` and each stage of a pipeline
 * adds a level. The limit makes it safe to walk a tree recursively. */
#define TIDE_TRACEQL_DEPTH_MAX 256u

/* Where a value comes from. */
enum tide_traceql_source {
    /* Attributes. */
    TIDE_TRACEQL_UNSCOPED, /* The value is that of the span, or else of its resource. */
    TIDE_TRACEQL_RESOURCE,
    TIDE_TRACEQL_SPAN,
    TIDE_TRACEQL_EVENT,
    TIDE_TRACEQL_LINK,
    TIDE_TRACEQL_INSTRUMENTATION,
    /* Intrinsics. */
    TIDE_TRACEQL_SPAN_NAME,
    TIDE_TRACEQL_SPAN_DURATION,
    TIDE_TRACEQL_SPAN_KIND,
    TIDE_TRACEQL_SPAN_STATUS,
    TIDE_TRACEQL_SPAN_STATUS_MESSAGE,
    TIDE_TRACEQL_SPAN_ID,
    TIDE_TRACEQL_SPAN_PARENT_ID,
    TIDE_TRACEQL_SPAN_CHILD_COUNT,
    TIDE_TRACEQL_NESTED_SET_LEFT,
    TIDE_TRACEQL_NESTED_SET_RIGHT,
    TIDE_TRACEQL_NESTED_SET_PARENT,
    TIDE_TRACEQL_TRACE_ID,
    TIDE_TRACEQL_TRACE_DURATION,
    TIDE_TRACEQL_TRACE_ROOT_NAME,
    TIDE_TRACEQL_TRACE_ROOT_SERVICE,
    TIDE_TRACEQL_EVENT_NAME,
    TIDE_TRACEQL_EVENT_TIME_SINCE_START,
    TIDE_TRACEQL_LINK_TRACE_ID,
    TIDE_TRACEQL_LINK_SPAN_ID,
    TIDE_TRACEQL_INSTRUMENTATION_NAME,
    TIDE_TRACEQL_INSTRUMENTATION_VERSION,
    TIDE_TRACEQL_SPAN_START, /* An integer in nanoseconds. The language has no name for it. */
    TIDE_TRACEQL_SOURCES
};

struct tide_traceql_field {
    enum tide_traceql_source source;
    struct tide_slice key; /* Only an attribute has a key. */
};

static inline bool tide_traceql_is_attribute(enum tide_traceql_source source)
{
    return source <= TIDE_TRACEQL_INSTRUMENTATION;
}

struct tide_traceql_source_info {
    /* The prefix of an attribute, such as "span.", or the name of an intrinsic in results. */
    const char *name;
    const char *scoped_name; /* Another name of an intrinsic, or NULL. */
    enum tide_traceql_type type;
    unsigned column; /* An enum tide_span_column, or 0. */
};
extern const struct tide_traceql_source_info tide_traceql_sources[TIDE_TRACEQL_SOURCES];

/* Reads a name such as "span:kind" or "resource.a b". The key borrows from it, and has no escapes.
 * Returns false if it is no intrinsic and has no scope. */
bool tide_traceql_field_of(struct tide_slice name, struct tide_traceql_field *out);
/* Returns whether a field is resource.service.name. */
bool tide_traceql_is_service(const struct tide_traceql_field *field);

/* The comments name the members of a node that it uses. */
enum tide_traceql_op {
    /* A value for each span. */
    TIDE_TRACEQL_LITERAL, /* value */
    TIDE_TRACEQL_FIELD,   /* field */
    /* Jaeger's tags: some attribute with the key of `field` has the text `value`. Unless its source
     * is the resource, it may be anywhere in the span. The language has no syntax for it. */
    TIDE_TRACEQL_TAG,
    TIDE_TRACEQL_NEGATE, /* These three: left */
    TIDE_TRACEQL_NOT,
    TIDE_TRACEQL_EXISTS,
    TIDE_TRACEQL_AND, /* Down to POWER: left, right */
    TIDE_TRACEQL_OR,
    TIDE_TRACEQL_EQ,
    TIDE_TRACEQL_NE,
    TIDE_TRACEQL_LT,
    TIDE_TRACEQL_LE,
    TIDE_TRACEQL_GT,
    TIDE_TRACEQL_GE,
    TIDE_TRACEQL_MATCH, /* These two: also regex */
    TIDE_TRACEQL_NOT_MATCH,
    TIDE_TRACEQL_ADD,
    TIDE_TRACEQL_SUBTRACT,
    TIDE_TRACEQL_MULTIPLY,
    TIDE_TRACEQL_DIVIDE,
    TIDE_TRACEQL_MODULO,
    TIDE_TRACEQL_POWER,

    /* A number for each span set. */
    TIDE_TRACEQL_AGGREGATE, /* function, text, and left unless it counts */

    /* From span sets to span sets. */
    TIDE_TRACEQL_FILTER,     /* left; NULL for {} */
    TIDE_TRACEQL_BOTH,       /* left && right */
    TIDE_TRACEQL_EITHER,     /* left || right */
    TIDE_TRACEQL_STRUCTURAL, /* left, right, relation, join */
    TIDE_TRACEQL_PIPE,       /* left | right */
    TIDE_TRACEQL_BY,         /* left, text */
    TIDE_TRACEQL_COALESCE,
    TIDE_TRACEQL_SELECT,           /* fields */
    TIDE_TRACEQL_AGGREGATE_FILTER, /* The aggregate `left`, the comparison `inner`, and value. */

    /* Series. */
    /* The spans of `left`, function, and the grouping `fields`. `right` is the argument, if any: a
     * field, or the filter of compare(). */
    TIDE_TRACEQL_METRIC,
    TIDE_TRACEQL_TOPK, /* These two: left, count */
    TIDE_TRACEQL_BOTTOMK,
    /* left, the comparison or arithmetic `inner`, and right. One side may be a literal. */
    TIDE_TRACEQL_SERIES_OPERATION
};

enum tide_traceql_function {
    TIDE_TRACEQL_COUNT,
    TIDE_TRACEQL_MIN,
    TIDE_TRACEQL_MAX,
    TIDE_TRACEQL_SUM,
    TIDE_TRACEQL_AVG,
    /* Only for metrics. */
    TIDE_TRACEQL_RATE,
    TIDE_TRACEQL_QUANTILE,
    TIDE_TRACEQL_HISTOGRAM,
    TIDE_TRACEQL_COMPARE,
    TIDE_TRACEQL_FUNCTIONS
};
/* Their names in metrics, such as "count_over_time". */
extern const char *const tide_traceql_metric_names[TIDE_TRACEQL_FUNCTIONS];

/* What a span of the right side is to one of the left side. */
enum tide_traceql_relation {
    TIDE_TRACEQL_CHILD,
    TIDE_TRACEQL_PARENT,
    TIDE_TRACEQL_DESCENDANT,
    TIDE_TRACEQL_ANCESTOR,
    TIDE_TRACEQL_SIBLING
};

enum tide_traceql_join {
    TIDE_TRACEQL_RELATED,   /* >:  the spans of the right side that are related. */
    TIDE_TRACEQL_UNRELATED, /* !>: those that are not. */
    TIDE_TRACEQL_UNION      /* &>: the related spans of both sides. */
};

struct tide_traceql_node {
    enum tide_traceql_op op, inner;
    const struct tide_traceql_node *left, *right;
    enum tide_traceql_type type; /* A value has this type, as far as the parser knows it. */
    enum tide_traceql_function function;
    enum tide_traceql_relation relation;
    enum tide_traceql_join join;
    struct tide_traceql_value value;
    struct tide_traceql_field field;
    const struct tide_matcher *regex;
    struct tide_slice text; /* Its text in the query. */
    const struct tide_traceql_field *fields;
    size_t field_count;
    const double *quantiles; /* Different, and from 0 to 1. */
    size_t quantile_count;
    int64_t count;            /* Above 0. For compare(): the most values of an attribute. */
    int64_t start_ns, end_ns; /* For compare(): the selection starts in (start, end], or both 0. */

    /* Set by tide_traceql_node_new(), for the whole subtree. */
    unsigned height;
    unsigned columns;       /* What it reads: a set of tide_span_column. */
    unsigned field_columns; /* The part of them that TIDE_TRACEQL_FIELD reads. */
};

/* Copies a node into an arena, and completes it. Returns NULL if there is no memory. */
const struct tide_traceql_node *tide_traceql_node_new(struct tide_arena *arena,
                                                      const struct tide_traceql_node *node);

static inline bool tide_traceql_is_series(const struct tide_traceql_node *node)
{
    return node->op >= TIDE_TRACEQL_METRIC;
}

static inline bool tide_traceql_is_comparison(enum tide_traceql_op op)
{
    return op >= TIDE_TRACEQL_EQ && op <= TIDE_TRACEQL_GE;
}

/* Applies a comparison, or an operator from ADD to POWER. Other types than it takes give false or
 * nil. So does a division of integers by 0. */
struct tide_traceql_value tide_traceql_apply(enum tide_traceql_op op, struct tide_traceql_value a,
                                             struct tide_traceql_value b);

/* Looking up more traces one by one is hardly faster than a scan. */
#define TIDE_TRACEQL_IDS_MAX 64u

/* The only traces that can match a query, if they are known. */
struct tide_traceql_ids {
    struct tide_trace_id items[TIDE_TRACEQL_IDS_MAX]; /* Distinct. */
    size_t count;
    bool are_known;
};

/* Finds what a source may skip for span sets or a TIDE_TRACEQL_METRIC. The hints are in arena, and
 * borrow the tree and the limits. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_traceql_hints(const struct tide_traceql_node *node,
                                                   struct tide_query_limits *limits,
                                                   struct tide_arena *arena,
                                                   struct tide_traces_hints *out,
                                                   struct tide_traceql_ids *ids);

#endif
