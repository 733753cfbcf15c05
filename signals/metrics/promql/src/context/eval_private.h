/* The context of an evaluation: what every operator and all code below the operators may know about
 * the query. It has the steps, the settings, the memory, the annotations and the error. It knows
 * nothing about the plan. */
#ifndef TIDE_PROMQL_CONTEXT_EVAL_PRIVATE_H
#define TIDE_PROMQL_CONTEXT_EVAL_PRIVATE_H

#include "tide/base/thread.h"
#include "tide/promql/parse.h"
#include "tide/signal/query_limits.h"
#include "tide/signal/query_memory.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdckdint.h>

/* Maximum number of threads that may work on one query, regardless of the pool's size. */
#define TIDE__SLOTS_MAX 64

/* Steps in a word of a presence bitmap. Step s is bit (s % 64) of word (s / 64). */
#define TIDE__WORD_STEPS 64

static inline size_t tide__word_count(size_t step_count)
{
    return (step_count + TIDE__WORD_STEPS - 1) / TIDE__WORD_STEPS;
}

/* The steps at which a node is evaluated: those of the query or of a subquery, or some of them. */
struct tide__grid {
    int64_t start_ms;
    int64_t step_ms;
    size_t step_count;
    size_t word_count;
    const int64_t *times_ms;
};

/* What the caller has asked for. It does not change while the query runs. struct tide_engine_params
 * and struct tide_engine_options explain the members. */
struct tide__settings {
    struct tide_slice text;
    struct tide_slice tenant;
    struct tide_promql_times times;
    int64_t lookback_ms;
    int64_t subquery_step_ms;
    int64_t resolution_max_ms;
    bool instant;
    bool no_cache;
    bool use_start_timestamps;
    bool wants_sample_stats;
    bool explains;
};

/* How the steps are being split into intervals (interval_private.h). */
struct tide__splitting {
    struct tide__interval *interval; /* The innermost one. NULL: the steps cannot be split. */
    uint64_t matrix_bytes_max;       /* tide_engine_options explains it. Not 0. */
    unsigned depth;                  /* Nodes that are being evaluated in several intervals. */
    unsigned memory_retries;         /* Intervals that were shortened because memory ran out. */
    /* The steps are those of a subquery, and a shorter outer interval would make them much fewer.
     */
    bool follows_outer;
    struct tide__forced_infos *forced_infos; /* See functions/histogram.c. */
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

struct tide__eval {
    struct tide__settings settings;
    const struct tide__grid *grid; /* The steps of the node that is being evaluated. */
    struct tide__splitting splitting;

    struct tide_thread_pool *pool;
    unsigned slot_count;              /* Threads that may work on the query. */
    struct tide_query_limits *limits; /* Never NULL. */
    struct tide_query_memory memory;  /* See tide__eval_alloc(). */
    struct tide_query_memory lasting; /* See tide__eval_alloc_lasting(). */
    /* Memory for label sets, one arena for each worker thread. It is freed with `memory`. */
    struct tide_query_memory slot_memory[TIDE__SLOTS_MAX];

    struct tide__stats *stats; /* See stats/stats_private.h. */
    struct tide__annotations annotations;
    /* Protects the text of `diag`. No other lock is taken while it is held. */
    pthread_mutex_t fail_lock;
    struct tide_diag diag;
};

/* ---- eval.c ---- */

/* Prepares a context that is zeroed, or of which only the settings, the threads and `stats` are
 * set. Call tide__eval_deinit() in any case. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__eval_init(struct tide__eval *eval,
                                                struct tide_query_limits *limits);
void tide__eval_deinit(struct tide__eval *eval);
/* Sets the error message of the query, if it has none yet, and returns err. */
enum tide_err tide__eval_fail(struct tide__eval *eval, enum tide_err err, const char *format, ...)
    TIDE_PRINTF(3, 4);
/* Checks the deadline and cancellation. Called once for each batch of rows. Errors:
 * TIDE_ERR_TIMEOUT, TIDE_ERR_CANCELED. */
TIDE_CHECK_RESULT enum tide_err tide__eval_check(struct tide__eval *eval);

/* ---- memory.c. A refused charge needs no message: the end of the query adds it. ---- */

/* Allocates memory that lives as long as the query and is charged to its limits. Here and elsewhere
 * in the evaluator, that means until the end of the interval if the steps are split
 * (interval_private.h). Returns NULL if there is none or the limit is reached; then return
 * tide__eval_no_memory(eval). Only the thread that evaluates the plan may call this, not the
 * functions that run in worker threads. */
void *tide__eval_alloc(struct tide__eval *eval, size_t bytes);
/* Does the same for statistics and annotations that outlive all intervals. */
void *tide__eval_alloc_lasting(struct tide__eval *eval, size_t bytes);
bool tide__eval_over_limit(struct tide__eval *eval);
static inline enum tide_err tide__eval_no_memory(struct tide__eval *eval)
{
    return tide__eval_over_limit(eval) ? TIDE_ERR_LIMIT : TIDE_ERR_NO_MEMORY;
}
/* Returns whether an error of the evaluation is for the query's limit on memory. */
bool tide__is_memory_limit(const struct tide__eval *eval, enum tide_err err);
/* Creates an arena that cannot exceed the memory limit of the query. Use it where memory is charged
 * only after allocation. If an allocation in it fails, return tide__arena_no_memory(), which
 * distinguishes a reached limit from a lack of memory. */
struct tide_arena *tide__arena_new(const struct tide__eval *eval);
enum tide_err tide__arena_no_memory(struct tide__eval *eval, const struct tide_arena *arena);
/* Returns a worker's arena that lives as long as the query, or NULL if there is no memory. */
struct tide_arena *tide__slot_arena(struct tide__eval *eval, unsigned slot);
/* Returns an account with an arena of tide__arena_new(), which may be NULL. */
struct tide_query_memory tide__memory_new(const struct tide__eval *eval);

/* ---- grid.c ---- */

/* Makes a grid of step_count steps in the query's arena. */
TIDE_CHECK_RESULT enum tide_err tide__grid_new(struct tide__eval *eval, int64_t start_ms,
                                               int64_t step_ms, size_t step_count,
                                               const struct tide__grid **out);
/* Makes the steps at which a subquery must be evaluated for the windows of eval->grid. *out is NULL
 * if there are none. Errors: TIDE_ERR_EXECUTION if there are too many; as tide__grid_new(). */
TIDE_CHECK_RESULT enum tide_err tide__subquery_grid(struct tide__eval *eval,
                                                    const struct tide_subquery *subquery,
                                                    const struct tide__grid **out);
/* Applies `@` and offset to a time. The result is limited to ±TIDE_TIME_MS_MAX, so that a range and
 * the lookback can be added without overflow. */
int64_t tide__shifted(const struct tide_shift *shift, int64_t time_ms);
/* Returns a - b, or the nearest number that an int64_t has. */
static inline int64_t tide__saturating_sub(int64_t a, int64_t b)
{
    int64_t difference;

    if (ckd_sub(&difference, a, b))
        return b < 0 ? INT64_MAX : INT64_MIN;
    return difference;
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
void tide__annotate_list(struct tide__eval *eval, bool info, struct tide_promql_range pos,
                         const char *format, va_list arguments) TIDE_PRINTF(4, 0);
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

#endif
