/* The interface between functions and operators. The operators read the series, compute the windows
 * and arguments, and handle metric names. A function computes plain arrays. A new function needs
 * its implementation, its row in tide/promql/function_table.h, and its test. */
#ifndef TIDE_PROMQL_FUNCTIONS_FUNCTIONS_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_FUNCTIONS_PRIVATE_H

#include "matrix/matrix_private.h"

#include "tide/promql/ast.h"

/* ---- The call ---- */

/* The value of an argument at all steps. A range vector is TIDE__ARG_NONE, because its samples are
 * in struct tide__range_args. */
enum tide__arg_kind { TIDE__ARG_NONE, TIDE__ARG_SCALAR, TIDE__ARG_STRING, TIDE__ARG_MATRIX };
struct tide__arg {
    enum tide__arg_kind kind;
    const double *scalar;        /* SCALAR: step_count values. */
    struct tide_slice string;    /* STRING. */
    struct tide__matrix *matrix; /* MATRIX. */
};

struct tide__call {
    struct tide__eval *eval;
    const struct tide_expr *expr; /* The call in the syntax tree. */
    size_t step_count;
    size_t word_count;
    const int64_t *step_ms; /* The evaluation time of each step, without offset and @. */
    const struct tide__arg *args;
    size_t arg_count;
    bool is_step_invariant; /* It is evaluated at one step, whose value stands for all. */
};
/* Frees the matrices among the arguments. */
void tide__call_deinit(struct tide__call *call);
/* Returns whether rate() accepts a metric name without an annotation. */
bool tide__is_counter_name(struct tide_slice name);

/* A call for some of its steps. */
struct tide__call_steps {
    struct tide__call call;
    struct tide__arg args[4]; /* No function of single series has more. */
};
/* Returns the call for `count` of its steps, from `first` on. It may be in `room`. */
const struct tide__call *tide__call_narrow(const struct tide__call *call, size_t first,
                                           size_t count, struct tide__call_steps *room);

/* Adds "PromQL warning: <text> (line:col)" or "PromQL info: …" to the result. The position is that
 * of argument `arg`, or of the call if arg is SIZE_MAX. Duplicates are dropped. Threads: safe to
 * call from several threads. */
void tide__call_warn(const struct tide__call *call, size_t arg, const char *format, ...)
    TIDE_PRINTF(3, 4);
void tide__call_info(const struct tide__call *call, size_t arg, const char *format, ...)
    TIDE_PRINTF(3, 4);

/* ---- Functions over a range vector ---- */

/* The windows over one array of timestamps, for the steps from its first sample to its last one.
 * Series with the same array share this, including what the function's `prepare` returned. */
struct tide__windows {
    const int64_t *times_ms; /* Strictly increasing. Staleness markers are removed. */
    /* NULL, unless the samples are reduced (tide_series_samples.weights), as far as the column
     * `reads` of the function allows. Then it has count + 1 entries: the number of raw samples that
     * the points before each one stand for. */
    const int64_t *raw_before;
    size_t count;
    size_t first_step; /* The step of the grid that is step 0 here. */
    size_t step_count;
    size_t word_count;
    /* Step s has the samples lo[s] <= i < hi[s], whose times are in (start, end]. */
    const uint32_t *lo;
    const uint32_t *hi;      /* Neither lo nor hi decreases from one step to the next. */
    const int64_t *start_ms; /* For each step: end_ms - range_ms. */
    const int64_t *end_ms;   /* For each step: its time, shifted by offset and @. */
    /* For each step: its time without the shift. predict_linear needs it. */
    const int64_t *step_ms;
    int64_t range_ms;
    /* The query's lookback. An `anchored` selector also has samples up to this long before the
     * first window; a `smoothed` selector has them on both sides. For other selectors, samples
     * outside the windows have no meaning. */
    int64_t lookback_ms;
    const uint64_t *present1; /* Steps with at least one sample. Bits beyond step_count are 0. */
    const uint64_t *present2; /* Steps with at least two samples. */
    void *prepared;           /* The result of the function's `prepare`, or NULL. */
};

struct tide__range_args {
    /* Its args are the scalars, at their positions in the PromQL call. */
    const struct tide__call *call;
    const struct tide__windows *windows;
    const double *values; /* windows->count values, in the order of times_ms. */
    /* One start timestamp for each sample, 0 if it has none. NULL if no sample has one, or if the
     * query does not use them. */
    const int64_t *starts_ms;
    /* At least 32 * windows->count + 64 bytes, 16-byte aligned and uninitialised. */
    void *scratch;
    double *out; /* step_count values. The function sets those that are present. */
    /* word_count words, initially 0. The function sets the bits of its results. */
    uint64_t *out_present;

    /* The following are set only for series that have histograms, for the function `mixed`. */
    /* One entry for each sample, NULL if it is a float. */
    const struct tide_histogram *const *histograms;
    const struct tide_histogram **out_histograms; /* Results: step_count entries, initially NULL. */
    struct tide_arena *arena;                     /* Memory for results and intermediate values. */
    bool omits_buckets;       /* Only the counts and sums of the results are used. */
    bool keeps_empty_buckets; /* The results need not omit their empty buckets. */

    /* The metric name. Set if there are histograms or starts_ms. */
    struct tide_slice name;
};

/* ---- The table ---- */

struct tide__delta_function;

/* The code of a function. One of range, map, of_histogram, matrix and scalar is set, unless
 * the function has an operator of its own in the plan. */
struct tide__function {
    /* Computes one value for each step from a range vector. Called once for each series, from
     * several threads at once. */
    void (*range)(const struct tide__range_args *args);
    /* Optional, with `range`. Computes what depends only on the timestamps, once for each distinct
     * array. The result is allocated in `arena` and stored in windows->prepared. Returns NULL if
     * there is no memory. */
    void *(*prepare)(const struct tide__windows *windows, struct tide_arena *arena);
    /* Optional, with `range`. Replaces `range` for series that have histograms. Returns false if
     * there is no memory. Functions without it ignore histograms; the result then has an info if
     * there are floats as well (tide__range_floats() in over_time_histograms.c). */
    bool (*mixed)(const struct tide__function *function, const struct tide__range_args *args);
    /* Optional, with `range`. Replaces `range` and `mixed` for long windows that overlap, and
     * carries its state from step to step. It gets all steps at once, so it must check the deadline
     * (tide__work_add()) unless it takes linear time. Errors: TIDE_ERR_UNSUPPORTED, before it has
     * done anything, if the series must be computed window by window; as tide__range_run(). */
    enum tide_err (*slide)(const struct tide__function *function,
                           const struct tide__range_args *args);

    /* Optional, with `range`. Replaces the whole function for selected series of deltas. */
    const struct tide__delta_function *of_deltas;

    /* Computes each value on its own. Changes the values of one row in place, and removes an
     * element by clearing its bit in `present`. Scalar arguments are at their positions in
     * call->args; the first MATRIX argument is the vector. Without one, the function gets the
     * values of vector(time()). Called from several threads at once. */
    void (*map)(const struct tide__call *call, double *values, uint64_t *present);
    /* Computes a number from each histogram and removes floats. Functions without it remove
     * histograms. */
    double (*of_histogram)(const struct tide_histogram *h);

    /* Computes a whole matrix, for example for label_replace and histogram_quantile. *out is a new
     * matrix, or an argument that was changed in place, which is allowed if its `cached` is false.
     * The caller frees it, also after a failure. Called from one thread. */
    enum tide_err (*matrix)(const struct tide__call *call, struct tide__matrix **out);
    /* With `matrix`: its result needs no check for rows with equal labels. */
    bool keeps_rows_distinct;

    /* Computes a scalar for each step. */
    void (*scalar)(const struct tide__call *call, double *out);

    /* Optional, not with `range`. Validates the parameters before the computation. Reports errors
     * with tide__eval_fail() and TIDE_ERR_EXECUTION. */
    enum tide_err (*check)(const struct tide__call *call);
    /* Optional, with `range`. Does the same for each series. Ignores steps without samples. */
    enum tide_err (*check_range)(const struct tide__range_args *args);
};

/* What a function computes from deltas (TIDE_LABEL_TEMPORALITY). Each is the difference to the
 * sample before already, so nothing is subtracted or extrapolated. */
struct tide__delta_function {
    struct tide__function code;
    bool adds_up; /* It needs only the sum of each window. */
    enum { TIDE__PER_NOTHING, TIDE__PER_WINDOW, TIDE__PER_LAST_DISTANCE } divisor;
};
extern const struct tide__delta_function tide__deltas_total, tide__deltas_rate, tide__deltas_last,
    tide__deltas_last_rate;
/* Divides the results of function->code. Returns false if there is no memory. */
bool tide__deltas_divide(const struct tide__delta_function *function,
                         const struct tide__range_args *args);

/* Returns the code of a function. */
const struct tide__function *tide__function(enum tide_fn fn);

/* The last column of the table names the member that computes a function, and these macros declare
 * the code as tide__fn_NAME(). With CHECKED, tide__fn_NAME_check() validates the parameters. MIXED
 * names the member `mixed`, as tide__mixed_KERNEL(). With PREPARED, that is tide__mixed_NAME(), and
 * `prepare` is tide__PLAN_prepare(). SLIDING adds tide__slide_NAME() to other code. DELTAS adds
 * tide__deltas_KIND as `of_deltas`. DISTINCT sets keeps_rows_distinct. OPERATOR names no code:
 * plan/build.c chooses the operator by the properties of the function. */
#define TIDE__DECLARE_RANGE(name) void tide__fn_##name(const struct tide__range_args *args);
#define TIDE__DECLARE_CHECKED_RANGE(name)                                                          \
    TIDE__DECLARE_RANGE(name)                                                                      \
    enum tide_err tide__fn_##name##_check(const struct tide__range_args *args);
#define TIDE__DECLARE_MIXED(name, kernel) TIDE__DECLARE_RANGE(name)
#define TIDE__DECLARE_PREPARED(name, plan) TIDE__DECLARE_RANGE(name)
#define TIDE__DECLARE_SLIDING(name, code)                                                          \
    TIDE__DECLARE_##code enum tide_err tide__slide_##name(const struct tide__function *function,   \
                                                          const struct tide__range_args *args);
#define TIDE__DECLARE_DELTAS(kind, code) TIDE__DECLARE_##code
#define TIDE__DECLARE_MAP(name)                                                                    \
    void tide__fn_##name(const struct tide__call *call, double *values, uint64_t *present);
#define TIDE__DECLARE_OF_HISTOGRAM(name) double tide__fn_##name(const struct tide_histogram *h);
#define TIDE__DECLARE_MATRIX(name)                                                                 \
    enum tide_err tide__fn_##name(const struct tide__call *call, struct tide__matrix **out);
#define TIDE__DECLARE_CHECKED_MATRIX(name)                                                         \
    TIDE__DECLARE_MATRIX(name) enum tide_err tide__fn_##name##_check(const struct tide__call *call);
#define TIDE__DECLARE_SCALAR(name) void tide__fn_##name(const struct tide__call *call, double *out);
#define TIDE__DECLARE_DISTINCT_MATRIX(name) TIDE__DECLARE_MATRIX(name)
#define TIDE__DECLARE_OPERATOR
#define TIDE__DECLARE(id, name, args, variadic, result, status, series, depends, reads, modifiers, \
                      histograms, notes, trend, events, determined, code)                          \
    TIDE__DECLARE_##code
TIDE_PROMQL_FUNCTION_MAP(TIDE__DECLARE)

#endif
