/* The plan of a query: a tree of nodes, each of which names an operator and has its inputs.
 * docs/design/query-plans.md has the invariants.
 *
 * tide__plan_build() makes one node for each node of the syntax tree, except for parentheses. The
 * passes (passes/) then change nodes, and put wrappers above them. A wrapper has one input, and the
 * same value and hash as that input. */
#ifndef TIDE_PROMQL_PLAN_PLAN_PRIVATE_H
#define TIDE_PROMQL_PLAN_PLAN_PRIVATE_H

#include "context/eval_private.h"

#include "tide/base/hash.h"
#include "tide/promql/engine.h"

enum tide__operator {
    TIDE__PLAN_LITERAL,     /* A number or a string. */
    TIDE__PLAN_SCALAR,      /* An operator or a function whose value is a scalar. */
    TIDE__PLAN_SCAN,        /* Selects series, and takes the last sample at each step. */
    TIDE__PLAN_RANGE,       /* The windows over the samples of the scan below it. */
    TIDE__PLAN_SUBQUERY,    /* The windows over its input, which it evaluates at other steps. */
    TIDE__PLAN_SAMPLE_TIME, /* The timestamp or start timestamp of the samples of a scan. */
    TIDE__PLAN_WINDOW,      /* A function over the windows of a range or a subquery. */
    TIDE__PLAN_MAP,         /* Changes each point on its own: abs(x), x * 2, -x. */
    TIDE__PLAN_FUNCTION,    /* A function that needs the whole values of its inputs. */
    TIDE__PLAN_ABSENT,      /* absent() and absent_over_time(). */
    TIDE__PLAN_INFO,        /* info(). Its second input only names series. */
    TIDE__PLAN_LOGS,        /* logql(). */
    TIDE__PLAN_AGGREGATE,
    TIDE__PLAN_JOIN, /* An operator between two vectors. */
    /* All others are wrappers. */
    TIDE__PLAN_REMOTE,         /* Takes the value that the ingesters have computed. */
    TIDE__PLAN_EXCHANGE,       /* Requests the values of the remote nodes below it. */
    TIDE__PLAN_BROADCAST,      /* Requests an aggregation, with the lookup sides of its joins. */
    TIDE__PLAN_STEP_INVARIANT, /* Evaluates one step and repeats it. */
    TIDE__PLAN_CACHE,          /* Evaluates only the steps that the results cache lacks. */
    TIDE__PLAN_MATERIALIZE,    /* Keeps the value for equal nodes. */
    TIDE__PLAN_SPLIT,          /* Evaluates intervals of steps if all need too much memory. */
    TIDE__PLAN_OPERATORS
};

/* A list of matchers that have nothing to release. NULL is the empty list. */
struct tide__matcher_list {
    struct tide_matcher matcher;
    const struct tide__matcher_list *next;
};

/* What is read from storage. */
struct tide__scan {
    struct tide_selector selector; /* As in the text, after the matchers that passes have added. */
    size_t added_count;
    /* No series that the text selects may satisfy one of these. */
    const struct tide__matcher_list *guards;
    /* A hash of the nodes for which only some of the series are read, or 0. It is a part of the
     * scan's hash, so that no other node takes such a value for its own. */
    uint64_t consumers;
    /* The dynamic filters of the joins above it that are being evaluated. */
    const struct tide__matcher_list *filters;
    int64_t resolution_max_ms; /* Downsampled data up to this may replace raw samples. */
    bool uses_summaries;       /* Storage may omit samples that the node above does not need. */
    enum tide_window_summary summary; /* What it then needs of each window. */
    /* Only counts and sums of its histograms are used, without a subquery in between. The evaluator
     * then detects counter resets itself. For other scans it uses what the client reported. */
    bool finds_resets;
};

/* An index that no input has. */
#define TIDE__NO_INPUT UINT32_MAX

struct tide__node {
    enum tide__operator op;
    uint32_t input_count;
    struct tide__node **inputs; /* In the order of tide_expr_child(). */
    /* Its parameters, type and position. Never parentheses. A wrapper has that of its input. */
    const struct tide_expr *expr;
    struct tide__scan *scan; /* SCAN. INFO has one without a selector, for the info series. */
    /* This hashes all that the value depends on, except steps and filters. */
    struct tide_hash128 hash;
    /* Why it is not pushed down. A static text, or NULL if it is, or if an input is the reason. */
    const char *reason;
    unsigned passes;        /* Bit i is set if pass i of enum tide_pass has changed or made it. */
    uint32_t lineage;       /* The input from which its rows and labels come, or TIDE__NO_INPUT. */
    uint32_t probe;         /* JOIN: the input that has a dynamic filter, or TIDE__NO_INPUT. */
    uint32_t occurrences;   /* Nodes of the plan with this hash. */
    bool is_repeated;       /* It is a vector that occurs more often than the node above it. */
    bool is_step_invariant; /* It has one value for all steps, because its scans have an `@`. */
    bool combines_series;   /* REMOTE, BROADCAST: the ingesters aggregate. */
    bool is_declined;       /* REMOTE, BROADCAST: it has turned out not to be worth a request. */
    bool is_nested;         /* EXCHANGE: one further up usually requests its values, too. */
};

/* Most guards of a query that may be refuted. Each costs an evaluation. */
#define TIDE__REFUTED_MAX 8u

/* With the text and the times of a query, these determine its plan. */
struct tide__plan_options {
    unsigned disabled_passes;            /* As in struct tide_engine_params. */
    uint32_t refuted[TIDE__REFUTED_MAX]; /* Guards that do not hold: tide__guard_id(). */
    size_t refuted_count;
};

struct tide__plan {
    struct tide__node *root;
    /* The nodes that are not wrappers, by tide_expr.id. Those of parentheses are zeroed. */
    struct tide__node *nodes;
    uint32_t node_count;
    struct tide__plan_options options;
    bool is_optimized; /* One of TIDE_PASSES_OPTIMIZER has changed it. */
    bool has_subqueries;
};

static inline bool tide__is_wrapper(const struct tide__node *node)
{
    return node->op >= TIDE__PLAN_REMOTE;
}
/* Returns the first node from this one down that is not a wrapper. */
static inline struct tide__node *tide__unwrap(struct tide__node *node)
{
    while (tide__is_wrapper(node))
        node = node->inputs[0];
    return node;
}
static inline bool tide__has_pass(const struct tide__node *node, enum tide_pass pass)
{
    return (node->passes & TIDE_PASS_BIT(pass)) != 0;
}
static inline bool tide__is_enabled(const struct tide__plan *plan, enum tide_pass pass)
{
    return (plan->options.disabled_passes & TIDE_PASS_BIT(pass)) == 0;
}

/* ---- build.c ---- */

/* Makes the plan of a query whose durations are resolved, before all passes. It lives as long as
 * the query. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__plan_build(struct tide__eval *eval,
                                                 const struct tide_promql *query,
                                                 const struct tide__plan_options *options,
                                                 struct tide__plan *out);
/* Replaces *place with a wrapper whose input it is. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__plan_wrap(struct tide__eval *eval, struct tide__node **place,
                                                enum tide__operator op);

/* ---- hash.c ---- */

/* Sets `hash`, `occurrences` and `is_repeated` of all nodes. The plan must have no wrappers yet.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__plan_hash(struct tide__plan *plan);
/* Returns a hash of a node and the steps of a grid. */
struct tide_hash128 tide__node_key(const struct tide__node *node, const struct tide__grid *grid);
/* Computes a hash of all that decides which series a scan selects now. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__selection_hash(const struct tide__scan *scan,
                                                     struct tide_hash128 *out);
/* Returns the number by which processes name the guard of a scan for a label. It is odd. If two
 * guards have the same number, they are refuted together. */
uint32_t tide__guard_id(const struct tide__node *scan, struct tide_slice label);

/* ---- lineage.c. The labels of a node's rows usually come from one of its inputs. These inputs of
 * inputs form its lineage, which may end at a scan. Wrappers are no part of it. ---- */

/* Nothing looks further down a lineage. */
#define TIDE__LINEAGE_NODES_MAX 16u

/* Returns the next node of a lineage, or NULL. That of a join is its "many" side, or else its left
 * one. */
struct tide__node *tide__input_of(struct tide__node *node);
/* Returns the place of the other input of a join that has a lineage. */
struct tide__node **tide__lookup_of(struct tide__node *join);
/* Returns the scan at the end of a lineage, or NULL. */
struct tide__node *tide__lineage_scan(struct tide__node *node);
/* Returns the dynamic filters that the value of a node now depends on. */
const struct tide__matcher_list *tide__lineage_filters(struct tide__node *node);

/* Return whether a node that is no wrapper calls a function of this kind. */
bool tide__is_row_function(const struct tide__node *node); /* Each row comes from one row. */
bool tide__is_label_function(const struct tide__node *node);
bool tide__is_bucket_function(const struct tide__node *node); /* Such as histogram_quantile(). */

/* ---- matcher_list.c ---- */

/* Most joins of a query that wait for one side. In a cluster, each takes a round trip. */
#define TIDE__ORDERED_JOINS_MAX 8u
/* Most dynamic filters that one join makes, and the longest pattern of one. */
#define TIDE__FILTER_LABELS_MAX 4u
#define TIDE__FILTER_BYTES_MAX 8192u

/* Adds `name=~pattern` to the front of a list. Errors: TIDE_ERR_INVALID if the pattern is not an
 * alternation of literals; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__filter_add(const struct tide__matcher_list **list,
                                                 struct tide_slice name, struct tide_slice pattern,
                                                 struct tide_arena *arena);
size_t tide__matcher_list_count(const struct tide__matcher_list *list);
/* Returns a hash of a list, or `seed` if it is empty. */
uint64_t tide__matcher_list_hash(const struct tide__matcher_list *list, uint64_t seed);
bool tide__is_same_matcher(const struct tide_matcher *a, const struct tide_matcher *b);

/* ---- info_shift.c ---- */

/* Finds the time shift of the info series for info(expr): the `@` and `offset` that all selectors
 * in expr have, with those of the subqueries around them up to the first with an `@`. Returns false
 * and leaves *out unchanged if they differ, or if some vector comes from no selector. */
bool tide__info_shift(const struct tide_expr *expr, struct tide_shift *out);

#endif
