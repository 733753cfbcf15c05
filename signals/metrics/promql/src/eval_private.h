/* The state of one query, and the functions that the files of the evaluator share. */
#ifndef TIDE_PROMQL_EVAL_PRIVATE_H
#define TIDE_PROMQL_EVAL_PRIVATE_H

#include "functions/functions_private.h"
#include "matrix_private.h"

#include "tide/model/source.h"
#include "tide/promql/logs.h"
#include "tide/promql/parse.h"

#include <pthread.h>

/* Maximum number of threads that may work on one query, regardless of the pool's size. */
#define TIDE__SLOTS_MAX 64

/* The steps at which an expression is evaluated: those of the query or of a subquery, or a single
 * one. */
struct tide__grid {
    int64_t start_ms;
    int64_t step_ms;
    size_t step_count;
    size_t word_count;
    const int64_t *times_ms;
};

/* Series that were selected from the source. They are kept until the query ends, because label sets
 * borrow from them. */
struct tide__set_entry {
    struct tide_hash128 key; /* Hash of the selector. */
    int64_t mint_ms;
    int64_t maxt_ms;
    struct tide_downsample_hints downsample;
    unsigned too_coarse; /* See struct tide_downsample_hints. */
    struct tide_series_set *set;
    struct tide__set_entry *next;
};

/* The value of a subexpression that occurs more than once in the query. */
struct tide__shared {
    struct tide_hash128 key;
    struct tide__matrix *matrix;
    struct tide__shared *next;
};

/* A warning, or an info if `info` is true. See annotations.c. */
struct tide__annotation {
    bool info;
    size_t len;
    uint8_t text[];
};
static inline struct tide_slice tide__annotation_text(const struct tide__annotation *annotation)
{
    return (struct tide_slice){annotation->text, annotation->len};
}
struct tide__annotations {
    pthread_mutex_t lock; /* Protects the other members. No other lock is taken while it is held. */
    struct tide__annotation **list; /* Warnings, then infos, in alphabetical order. */
    size_t count;
    size_t capacity;
};

/* The state of pushdown in a query. See pushdown/client.c. */
struct tide__pushdown_state {
    bool defers_subqueries;     /* Each subquery sends its own request, so that it can be split. */
    bool must_defer_subqueries; /* Some subquery has to. */
    bool is_unsupported;        /* An ingester does not support pushdown. */
    /* The last request has failed, but changed the plan or the members above. The evaluation must
     * be repeated. */
    bool has_changed;
    unsigned requests; /* The number of the last request. */
};

struct tide__eval {
    struct tide_thread_pool *pool;
    unsigned slot_count;
    const struct tide_source *source;
    struct tide_logql_evaluator logql;
    struct tide_query_limits *limits; /* Never NULL. */
    struct tide_slice tenant;
    struct tide_promql query;
    struct tide_promql_times times;
    bool instant;
    bool no_cache; /* tide_engine_params explains it. */
    /* Downsampled data may have been read in place of raw samples. Where it is used depends on the
     * steps that are evaluated together, so the result must not be cached. */
    bool reads_downsampled;
    atomic_bool is_incomplete; /* Some could not be read, so no result is kept. Relaxed. */
    bool use_start_timestamps; /* tide_engine_options explains it. */
    int64_t lookback_ms;
    int64_t subquery_step_ms;
    int64_t resolution_max_ms;
    struct tide__results_cache *results; /* NULL: the query must not use the results cache. */
    /* Nodes that use the results cache and are being evaluated. */
    unsigned incremental_depth;
    uint64_t epoch; /* It ended before the query read anything (tide/signal/changes.h). */
    uint64_t scope; /* A hash of the shards that the source reads, if those are not all. */

    const struct tide__grid *grid; /* The steps of the node that is being evaluated. */
    struct tide_query_memory memory;
    /* Memory for label sets, one arena for each worker thread. It is freed with the query. */
    struct tide_query_memory slot_memory[TIDE__SLOTS_MAX];
    struct tide_query_memory lasting; /* See tide__eval_alloc_lasting(). */

    struct tide__interval *interval; /* The innermost one. NULL: the steps cannot be split. */
    uint64_t matrix_bytes_max;       /* tide_engine_options explains it. Not 0. */
    unsigned split_depth;    /* Expressions that are being evaluated in several intervals. */
    unsigned memory_retries; /* Intervals that were shortened because memory ran out. */
    struct tide__forced_infos *forced_infos; /* See histogram.c. */

    struct tide__set_entry *sets;
    struct tide__shared *shared;
    bool explains;                     /* Samples are only counted (explain_private.h). */
    struct tide__plan_node *plan;      /* The nodes that other processes evaluate. NULL: none. */
    struct tide__optimized *optimized; /* By node id. NULL: the query is evaluated as written. */
    struct tide__pushdown_state pushdown_state;
    bool wants_sample_stats; /* Whether nodes are counted (sample_stats_private.h). */
    struct tide__sample_stats *sample_stats;
    struct tide__sample_stats **sample_stats_buckets; /* The same by key. NULL: there are none. */
    struct tide_node_stats *nodes; /* By node id. NULL: they are not counted (expr_stats.c). */
    struct tide_node_stats *node;  /* The node that is being evaluated, since node_since_ns. */
    int64_t node_since_ns;
    struct tide_pushdown_stats *pushdowns; /* The subexpressions that ingesters have evaluated. */
    size_t pushdown_count;
    uint32_t *pushdown_numbers;  /* By node id: its index in `pushdowns` plus 1, or 0. */
    struct tide_hash128 *hashes; /* By node id: a hash of the subtree. */
    bool *is_shared;             /* By node id: whether the value is kept or worth keeping. */
    /* By node id: whether the value is the same at all steps, because all selectors in it have an
     * `@`. */
    bool *is_fixed;
    /* By node id: whether only counts and sums of a selector's histograms are used, without a
     * subquery in between. The evaluator then detects counter resets itself. For other selectors it
     * uses what the client reported. */
    bool *finds_resets;
    struct tide__annotations annotations;

    /* Protects the text of `diag`. No other lock is taken while it is held. */
    pthread_mutex_t fail_lock;
    struct tide_diag diag;
    struct tide_query_limits own_limits;
};

/* ---- memory.c. A refused charge needs no message: tide__engine_end() adds it. ---- */

/* Creates an arena that cannot exceed the memory limit of the query. Use it where memory is charged
 * only after allocation. If an allocation in it fails, return tide__arena_no_memory(), which
 * distinguishes a reached limit from a lack of memory. */
struct tide_arena *tide__arena_new(const struct tide__eval *eval);
enum tide_err tide__arena_no_memory(struct tide__eval *eval, const struct tide_arena *arena);
/* Returns a worker's arena that lives as long as the query, or NULL if there is no memory. */
struct tide_arena *tide__slot_arena(struct tide__eval *eval, unsigned slot);
/* Returns an account with an arena of tide__arena_new(), which may be NULL. */
struct tide_query_memory tide__memory_new(const struct tide__eval *eval);

/* ---- engine.c, eval_query.c ---- */

/* Frees the kept values and the selections that are newer than these. */
void tide__eval_drop(struct tide__eval *eval, const struct tide__shared *shared,
                     const struct tide__set_entry *sets);

/* Begins a query: parses and checks it, and sets the grid to its steps. End it with
 * tide__engine_end(). Errors: as tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__engine_begin(struct tide_engine *engine,
                                                   const struct tide_engine_params *params,
                                                   const struct tide_source *source,
                                                   struct tide_query_limits *limits,
                                                   struct tide__eval **out, struct tide_diag *diag);
/* Lets a query use the results cache. Without this call, it may do so only if it must not omit
 * shards. */
void tide__engine_use_cache(const struct tide_engine *engine, struct tide__eval *eval);
/* Returns whether the engine pushes queries down now. */
bool tide__engine_pushes_down(const struct tide_engine *engine);
/* Evaluates the query for its result. Errors: as tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__engine_run(struct tide__eval *eval);
/* Frees the query. After an error, gives its message to diag first. */
void tide__engine_end(struct tide__eval *eval, enum tide_err err, struct tide_diag *diag);

/* ---- matrix.c ---- */

/* Merges rows that have equal labels and agree on dropping the metric name. Removes rows without
 * points and keeps the order. Errors: TIDE_ERR_EXECUTION with the message `conflict` if two such
 * rows have points at the same step; as tide__eval_no_memory(). */
#define TIDE__SAME_LABELS "vector cannot contain metrics with the same labelset"
TIDE_CHECK_RESULT enum tide_err tide__matrix_merge_same(struct tide__matrix *m,
                                                        const char *conflict);
/* Returns a matrix that may be changed: m itself, or a copy if m is cached. Takes ownership of
 * m. */
TIDE_CHECK_RESULT enum tide_err tide__matrix_own(struct tide__matrix *m, struct tide__matrix **out);
/* Must be called before an operation marks the metric names of all rows for removal, because rows
 * that differ only in this mark then become one. May replace *m, which has the steps of eval->grid.
 * The caller frees *m, also after a failure. Errors: those of tide__matrix_merge_same(). */
TIDE_CHECK_RESULT enum tide_err tide__matrix_merge_named(struct tide__matrix **m);
/* Copies the histograms of a segment into `arena`, and stores them in the row. */
TIDE_CHECK_RESULT enum tide_err tide__row_keep(struct tide__row *row,
                                               const struct tide__segment *segment,
                                               size_t step_count, struct tide_arena *arena);
/* Removes the points that are histograms. Returns true if there were any. Changes the row's
 * presence bits in place. */
bool tide__row_drop_histograms(struct tide__row *row, size_t step_count);
/* Removes rows without points. */
void tide__matrix_compact(struct tide__matrix *m);
/* Compares two rows by their labels, as qsort() wants it. A row whose metric name is to be removed
 * comes after one with the same labels whose name is not. */
int tide__rows_compare(const void *a, const void *b);
/* Sorts rows that way. Operators use it where the order of their operand's rows, which depends on
 * the source, would show in the result. */
void tide__rows_sort(struct tide__row *rows, size_t count);
/* Makes a sorted copy of the names without duplicates, in the query's arena. */
TIDE_CHECK_RESULT enum tide_err tide__names_sorted(struct tide__eval *eval,
                                                   const struct tide_slice *names, size_t count,
                                                   struct tide_slice **out, size_t *out_count);
/* Appends labels in the form of Prometheus' errors: {__name__="x", a="b"}. */
void tide__labels_print(struct tide_labels labels, struct tide_buf *out);
/* Which labels tide__labels_filter() removes in addition. */
enum tide__drop { TIDE__DROP_NOTHING, TIDE__DROP_METADATA };
/* Copies to `pairs` the labels whose name is in `names` (if keep) or not in `names` (otherwise),
 * except those that `drop` removes. `pairs` needs room for labels.count. Returns the number of
 * labels. */
size_t tide__labels_filter(struct tide_labels labels, const struct tide_slice *names, size_t count,
                           bool keep, enum tide__drop drop, struct tide_label *pairs);
/* Sets a label in `pairs`, which are sorted and have room for one more. An empty value removes the
 * label. Returns the new number of labels. */
size_t tide__labels_set(struct tide_label *pairs, size_t count, struct tide_slice name,
                        struct tide_slice value);
bool tide__is_metric_name(struct tide_slice name);
/* Returns whether a label describes the metric: __name__, __type__ or __unit__. These take no part
 * in matching and grouping unless they are named, and go when the values change their meaning. */
bool tide__is_metadata_label(struct tide_slice name);

/* A hash table from label sets, each with a one-bit tag, to consecutive numbers. */
struct tide__label_map {
    struct tide__eval *eval;
    struct tide_query_memory memory; /* Owns the arrays. */
    uint32_t *slots;                 /* Index + 1 into the entries. 0 if the slot is free. */
    size_t slot_count;
    struct tide_labels *labels;
    uint64_t *hashes; /* Hashes of the labels. The lowest bit is the tag. */
    size_t count;
};
/* Creates a map with room for count_max entries. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__label_map_init(struct tide__label_map *map,
                                                     struct tide__eval *eval, size_t count_max);
void tide__label_map_deinit(struct tide__label_map *map); /* It may be zeroed. */
/* Makes room for count_max label sets, at least as many as there are. Errors: as
 * tide__label_map_init(). */
TIDE_CHECK_RESULT enum tide_err tide__label_map_grow(struct tide__label_map *map, size_t count_max);
/* Returns the number of a label set with its tag. A new one gets the number map->count had before
 * the call. The labels are borrowed. `hash` is that of the labels: tide__labels_hash(). */
uint32_t tide__label_map_put_hashed(struct tide__label_map *map, struct tide_labels labels,
                                    uint64_t hash, bool tag);
static inline uint32_t tide__label_map_put_tagged(struct tide__label_map *map,
                                                  struct tide_labels labels, bool tag)
{
    return tide__label_map_put_hashed(map, labels, tide__labels_hash(labels), tag);
}
static inline uint32_t tide__label_map_put(struct tide__label_map *map, struct tide_labels labels)
{
    return tide__label_map_put_tagged(map, labels, false);
}

/* ---- annotations.c ---- */

/* Kept annotations of both kinds together. A result shows at most 10 of each kind, like Prometheus,
 * and the number of the others. */
#define TIDE__ANNOTATIONS_MAX 1000
/* Longest text of an annotation. */
#define TIDE__ANNOTATION_BYTES_MAX 1024
/* Adds a complete text, as another evaluation of the query has made it. */
void tide__annotation_keep(struct tide__eval *eval, bool info, struct tide_slice text);
void tide__annotate(struct tide__eval *eval, bool info, struct tide_promql_range pos,
                    const char *format, ...) TIDE_PRINTF(4, 5);
void tide__annotations_init(struct tide__annotations *annotations);
void tide__annotations_deinit(struct tide__annotations *annotations);
/* The functions below need no lock, because they are called while no other thread adds
 * annotations. */
void tide__annotations_clear(struct tide__annotations *annotations);
/* Exchanges two lists. */
void tide__annotations_swap(struct tide__annotations *a, struct tide__annotations *b);
/* Adds those of another list. */
void tide__annotations_join(struct tide__annotations *annotations,
                            const struct tide__annotations *more);
/* Returns whether both lists have the same annotations. */
bool tide__annotations_equal(const struct tide__annotations *a, const struct tide__annotations *b);

/* ---- eval_node.c ---- */

/* Evaluates an instant vector expression. The caller frees the matrix. It is NULL after a failure.
 */
TIDE_CHECK_RESULT enum tide_err
tide__eval_vector(struct tide__eval *eval, const struct tide_expr *expr, struct tide__matrix **out);
/* Returns a hash of the node and the steps of a grid. */
struct tide_hash128 tide__node_key(const struct tide__eval *eval, const struct tide_expr *expr,
                                   const struct tide__grid *grid);
/* Keeps a matrix under a key until the query ends. Takes ownership of m. Errors: as
 * tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__shared_add(struct tide__eval *eval, struct tide_hash128 key,
                                                 struct tide__matrix *m);
/* Returns the matrix with a key, or NULL. */
struct tide__matrix *tide__shared_find(const struct tide__eval *eval, struct tide_hash128 key);
/* Keeps the value of an expression on the current grid until the query ends, so that it is not
 * computed. Takes ownership of m. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err
tide__eval_keep(struct tide__eval *eval, const struct tide_expr *expr, struct tide__matrix *m);
/* Returns the kept value of an expression without parentheses on the current grid, or NULL. */
struct tide__matrix *tide__eval_kept(const struct tide__eval *eval, const struct tide_expr *expr);
/* Evaluates a scalar expression. Returns one value for each step of the grid. */
TIDE_CHECK_RESULT enum tide_err tide__eval_scalar(struct tide__eval *eval,
                                                  const struct tide_expr *expr, const double **out);
/* Does the same, and returns the values as a matrix of one row without labels. */
TIDE_CHECK_RESULT enum tide_err tide__eval_scalar_row(struct tide__eval *eval,
                                                      const struct tide_expr *expr,
                                                      struct tide__matrix **out);
/* Evaluates the arguments of a call. Range vectors, and instant vectors if skip_vectors is set, are
 * left as TIDE__ARG_NONE. */
TIDE_CHECK_RESULT enum tide_err tide__call_init(struct tide__eval *eval,
                                                const struct tide_expr *expr, bool skip_vectors,
                                                struct tide__call *out);
/* Frees the matrices among the arguments. */
void tide__call_deinit(struct tide__call *call);
/* Makes a grid of step_count steps in the query's arena. */
TIDE_CHECK_RESULT enum tide_err tide__grid_new(struct tide__eval *eval, int64_t start_ms,
                                               int64_t step_ms, size_t step_count,
                                               const struct tide__grid **out);

/* ---- pushdown/client.c ---- */

/* Sets eval->plan. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__pushdown_plan(struct tide__eval *eval);
/* Pushes the subexpressions of an expression down to the source for the steps of eval->grid, and
 * keeps their values. If the query is only explained, the source reports what the whole query
 * reads.
 * Errors: as tide_engine_query(); see also tide__pushdown_state.has_changed. TIDE_ERR_TOO_LARGE if
 * this query must read series instead, and TIDE_ERR_UNSUPPORTED if all queries must. */
TIDE_CHECK_RESULT enum tide_err tide__pushdown_eval(struct tide__eval *eval,
                                                    const struct tide_expr *expr);
/* Does the same for an aggregation above broadcast joins, which tide__pushdown_eval() omits. If the
 * lookup sides are too large, it pushes down the nodes below instead. Does nothing for other nodes.
 */
TIDE_CHECK_RESULT enum tide_err tide__pushdown_broadcast(struct tide__eval *eval,
                                                         const struct tide_expr *expr);

/* ---- expr_info.c ---- */

/* Computes a hash of everything the selector specifies. */
TIDE_CHECK_RESULT enum tide_err tide__selector_hash(const struct tide_selector *selector,
                                                    struct tide_hash128 *out);
/* Sets hashes, is_shared, is_fixed and finds_resets. */
TIDE_CHECK_RESULT enum tide_err tide__expr_info(struct tide__eval *eval);

/* ---- Operators ---- */

/* Computes an operator on two numbers. A comparison returns the left number and sets *keep to its
 * outcome. */
double tide__binary_number(enum tide_binary_op op, double lhs, double rhs, bool *keep);
/* Computes `vector op scalar` on one row in place, or `scalar op vector` if `swapped`. */
void tide__binary_row(enum tide_binary_op op, bool return_bool, bool swapped, const double *scalar,
                      size_t step_count, double *values, uint64_t *present);
/* Computes `vector op vector`. Both sides are borrowed. */
TIDE_CHECK_RESULT enum tide_err tide__binary_match(struct tide__eval *eval,
                                                   const struct tide_expr *expr,
                                                   const struct tide__matrix *lhs,
                                                   const struct tide__matrix *rhs,
                                                   struct tide__matrix **out);
TIDE_CHECK_RESULT enum tide_err tide__binary_set(struct tide__eval *eval,
                                                 const struct tide_expr *expr,
                                                 const struct tide__matrix *lhs,
                                                 const struct tide__matrix *rhs,
                                                 struct tide__matrix **out);
/* Sets the match group of each row. Rows are in one group if they have equal values for the labels
 * that `matching` uses. */
TIDE_CHECK_RESULT enum tide_err tide__match_groups(struct tide__eval *eval,
                                                   const struct tide_matching *matching,
                                                   const struct tide__matrix *m,
                                                   struct tide__label_map *map, uint32_t *groups);

TIDE_CHECK_RESULT enum tide_err
tide__aggregate(struct tide__eval *eval, const struct tide_expr *expr, struct tide__matrix **out);
/* Evaluates topk, bottomk, limitk, limit_ratio, quantile and count_values, which need the whole
 * matrix. Takes ownership of m. */
TIDE_CHECK_RESULT enum tide_err tide__aggregate_grouped(struct tide__eval *eval,
                                                        const struct tide_expr *expr,
                                                        struct tide__matrix *m,
                                                        struct tide__matrix **out);
/* Returns true if the expression determines the order of its rows, as sort() and topk() do. */
bool tide__is_ordered(const struct tide_expr *expr);
/* Finds the time shift of the info series for info(expr): the `@` and `offset` that all selectors
 * in expr have, with those of the subqueries around them up to the first with an `@`. Returns false
 * and leaves *out unchanged if they differ, or if some vector comes from no selector. */
bool tide__info_shift(const struct tide_expr *expr, struct tide_shift *out);

#endif
