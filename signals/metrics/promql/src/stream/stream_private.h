/* A stream produces the rows of an expression that needs only one series at a time: a selector, a
 * range function, or operations on single elements. Several threads compute it in batches. A
 * consumer processes each row, so the whole matrix never has to be in memory.
 * No result depends on the order of the rows or on the borders of the batches. */
#ifndef TIDE_PROMQL_STREAM_STREAM_PRIVATE_H
#define TIDE_PROMQL_STREAM_STREAM_PRIVATE_H

#include "binary/binary_private.h"
#include "functions/functions_private.h"
#include "plan/plan_private.h"

#include "tide/model/downsample_overlap.h"

/* Maximum number of series in a batch. */
#define TIDE__BATCH_SERIES_MAX 256
/* Maximum number of operations that a stream can apply to its rows. */
#define TIDE__STREAM_OPS_MAX 8

/* Series that were selected from the source. They are kept until the query ends, because label sets
 * borrow from them. */
struct tide__set_entry {
    struct tide_hash128 key; /* Hash of the selector. */
    int64_t mint_ms;
    int64_t maxt_ms;
    struct tide_downsample_hints downsample;
    unsigned resolutions_read[TIDE_OVERLAPS]; /* See struct tide_downsample_hints. */
    struct tide_series_set *set;
    struct tide__set_entry *next;
};

/* The source of a query, and what the query has selected from it. */
struct tide__storage {
    struct tide__eval *eval;
    const struct tide_source *source;
    struct tide__set_entry *sets; /* The newest first. */
    uint32_t refuted_guard;       /* tide__guard_id() of a guard that has failed, or 0. */
    /* An ingester joins a metric with itself, which is right if each series meets only itself. A
     * join ignores __type__ and __unit__, so a series with one of them may have a partner in
     * another shard, and fails the selection with TIDE_ERR_TOO_LARGE. */
    bool serves_self_join;
    /* Downsampled data may have been read in place of raw samples. Where it is used depends on the
     * steps that are evaluated together, so the result must not be cached. */
    bool reads_downsampled;
    atomic_bool is_incomplete; /* Some series could not be read, so no result is kept. Relaxed. */
};

/* An operation on single elements: a function's `map`, a binary operator with a scalar, or the
 * unary minus. */
struct tide__row_op {
    enum { TIDE__ROW_MAP, TIDE__ROW_BINARY, TIDE__ROW_NEGATE } kind;
    struct tide_promql_range pos; /* BINARY: position of the operation. */
    const struct tide_expr *expr;
    const struct tide__function *function; /* MAP. */
    struct tide__call call;                /* MAP. */
    enum tide_binary_op op;                /* BINARY. */
    bool return_bool;
    bool swapped;
    const double *scalar;
};

enum tide__stream_kind {
    TIDE__STREAM_INSTANT,   /* The last sample in each step's lookback window. */
    TIDE__STREAM_TIMESTAMP, /* The time of that sample, for timestamp(selector). */
    TIDE__STREAM_START,     /* The start time of that sample, for start_timestamp(selector). */
    TIDE__STREAM_RANGE,     /* A function over each step's window. */
    TIDE__STREAM_ROWS       /* The rows of a matrix. */
};

/* Some of the selected series of a stream, which are read alike. */
struct tide__stream_part {
    struct tide_series_set *set;
    size_t first;                   /* The number that its first series has in the stream. */
    struct tide_window_edges edges; /* The samples that are needed. If count is 0, all are. */
};

struct tide__stream {
    struct tide__eval *eval;
    const struct tide__grid *grid;
    enum tide__stream_kind kind;
    size_t series_count;
    size_t batch_series;     /* Maximum number of series in a batch. */
    size_t batch_series_min; /* Those in a batch until it is known that series have few samples. */
    bool drop_name;

    /* The source of the samples: selected series, or the rows of a subquery. For TIDE__STREAM_ROWS
     * any matrix. */
    const struct tide__scan *scan;
    struct tide_series_set *set;
    struct tide__matrix *rows;
    bool owns_rows;
    const struct tide__grid *rows_grid; /* The steps of the subquery. */

    /* The time range to read. */
    int64_t mint_ms;
    int64_t maxt_ms;
    int64_t range_ms;
    const int64_t *start_ms; /* For each step: the window (start, end]. */
    const int64_t *end_ms;
    /* `set` has the series of both. The second has a set only if the function treats deltas in
     * another way, and some were selected. */
    struct tide__stream_part ordinary, deltas;
    bool smoothed;     /* INSTANT: interpolate between samples. */
    bool extended;     /* The selector is `anchored` or `smoothed`. */
    bool finds_resets; /* See struct tide__scan. */
    bool is_summed;    /* The rows go only into an aggregation, which drops empty buckets. */
    bool floats_only;  /* Used for info series: a histogram is an error. */
    const struct tide__function *function;
    struct tide__call call;

    /* Whether the info "metric might not be a counter" may still be needed. Relaxed access is
     * enough, because a duplicate info is dropped. */
    _Atomic bool counter_check;
    bool counter_one_name; /* All series have the same name, so one check is enough. */
    /* Position of the selector, for annotations about samples. */
    struct tide_promql_range counter_pos;

    struct tide__row_op ops[TIDE__STREAM_OPS_MAX];
    size_t op_count;

    /* The node that reads the samples: a scan, or a function over windows. NULL for
     * TIDE__STREAM_ROWS. */
    const struct tide__node *node;
    struct tide__sample_stats *sample_stats; /* Its counts. NULL: it is not counted. */
};

/* The memory that one thread needs to compute rows. */
struct tide__stream_worker;

/* ---- open.c. The errors are those of tide__select(). ---- */

/* Opens a stream of the last samples of a scan, or of their times. */
TIDE_CHECK_RESULT enum tide_err tide__stream_scan(struct tide__storage *storage,
                                                  const struct tide__node *scan,
                                                  enum tide__stream_kind kind,
                                                  struct tide__stream **out);
/* Makes a stream of a matrix. Takes ownership of m, even on an error. */
TIDE_CHECK_RESULT enum tide_err tide__stream_of(struct tide__eval *eval, struct tide__matrix *m,
                                                struct tide__stream **out);
/* Begins a stream that applies `function` to windows. Set its `call`, and then give it its samples
 * with one of the next two functions. */
TIDE_CHECK_RESULT enum tide_err tide__stream_of_function(struct tide__eval *eval,
                                                         const struct tide__node *node,
                                                         const struct tide__function *function,
                                                         struct tide__stream **out);
TIDE_CHECK_RESULT enum tide_err tide__stream_read_range(struct tide__stream *stream,
                                                        struct tide__storage *storage,
                                                        const struct tide__node *range);
/* Takes ownership of `rows`, even on an error. They have the steps of `grid`. */
TIDE_CHECK_RESULT enum tide_err tide__stream_read_subquery(struct tide__stream *stream,
                                                           const struct tide_subquery *subquery,
                                                           const struct tide__grid *grid,
                                                           struct tide__matrix *rows);
/* Merges those rows of a matrix that become one if the stream removes their names. Closes the
 * stream on an error. Errors: as tide__matrix_merge_named(). */
TIDE_CHECK_RESULT enum tide_err tide__stream_merge_named(struct tide__stream **stream);
/* Selects the series of a scan that have samples in [mint_ms, maxt_ms]. The storage owns them.
 * `stream` will read them, or is NULL if the samples themselves are the result.
 * Errors: those of tide_source.select; TIDE_ERR_EXECUTION if a guard fails. */
TIDE_CHECK_RESULT enum tide_err tide__select(struct tide__storage *storage,
                                             const struct tide__node *scan, int64_t mint_ms,
                                             int64_t maxt_ms, const struct tide__stream *stream,
                                             struct tide_series_set **out);
/* Does the same for a stream, with one more matcher and with other hints. */
TIDE_CHECK_RESULT enum tide_err
tide__select_part(struct tide__storage *storage, const struct tide__node *scan,
                  const struct tide__stream *stream, const struct tide_matcher *matcher,
                  struct tide_downsample_hints downsample, struct tide_series_set **out);
/* deltas.c. If a stream has selected series of deltas, makes them its second part. */
TIDE_CHECK_RESULT enum tide_err tide__stream_split_deltas(struct tide__stream *stream,
                                                          struct tide__storage *storage,
                                                          const struct tide__node *scan);
/* Frees the selections that are newer than `last`, which may be NULL. */
void tide__storage_drop(struct tide__storage *storage, const struct tide__set_entry *last);
/* guards.c. Checks the guards of a scan, and then selects its series with its dynamic filters.
 * `select` has the matchers of the scan. Errors: as tide__select(), in `diag`. */
TIDE_CHECK_RESULT enum tide_err tide__guarded_select(struct tide__storage *storage,
                                                     const struct tide__node *scan,
                                                     const struct tide_select *select,
                                                     struct tide_series_set **out,
                                                     struct tide_diag *diag);
/* downsample_hints.c. Returns how a stream can use downsampled data. Its windows must be set. */
struct tide_downsample_hints tide__downsample_hints(const struct tide__stream *stream);
/* Returns the same for its deltas, if it adds them up. */
struct tide_downsample_hints tide__downsample_hints_of_sums(const struct tide__stream *stream);
/* Returns whether a stream gets an estimate from tide_resolutions_ms[resolution], by what its
 * source has reported. stream is NULL for a range selector without a function. */
bool tide__is_estimate(const struct tide__stream *stream,
                       const unsigned resolutions_read[TIDE_OVERLAPS], size_t resolution);
/* Reads consecutive series. Adds a message if a limit is exceeded. */
TIDE_CHECK_RESULT enum tide_err tide__read(struct tide__eval *eval, struct tide_series_set *set,
                                           size_t first, size_t count, int64_t mint_ms,
                                           int64_t maxt_ms, struct tide_batch *batch);
void tide__stream_close(struct tide__stream *stream);
/* Estimates how many samples each series has in the time range that is read. */
size_t tide__stream_samples(const struct tide__stream *stream);

/* A batch that one thread computes. Call tide__stream_row() for its rows in order. */
struct tide__batch_run {
    struct tide__stream *stream;
    struct tide__stream_worker *worker;
    unsigned slot;
    size_t first;
    size_t count;
};
/* Computes row k of the batch. The arrays of *out are valid until the next row. */
TIDE_CHECK_RESULT enum tide_err tide__stream_row(struct tide__batch_run *run, size_t k,
                                                 struct tide__segment *out);
/* Gets the metric name of series i. Errors: those of the set. */
TIDE_CHECK_RESULT enum tide_err tide__stream_metric(const struct tide__stream *stream, size_t i,
                                                    struct tide_slice *out);
bool tide__stream_drops_name(const struct tide__stream *stream, size_t i);
/* Get the labels of series i. They are in `arena`, in the slot's arena, or in the stream's
 * source. */
enum tide_err tide__stream_labels_in(const struct tide__stream *stream, struct tide_arena *arena,
                                     size_t i, struct tide_labels *out);
enum tide_err tide__stream_labels(const struct tide__stream *stream, unsigned slot, size_t i,
                                  struct tide_labels *out);

/* Calls consume(context, run) for each batch, from several threads and in any order. Stops at the
 * first error. */
TIDE_CHECK_RESULT enum tide_err
tide__stream_run(struct tide__stream *stream, void *context,
                 enum tide_err (*consume)(void *context, struct tide__batch_run *run));

/* collect.c. Collects the rows that have points in a matrix, in any order. The rows of a matrix
 * keep their order. Closes the stream, even on an error. */
TIDE_CHECK_RESULT enum tide_err tide__stream_collect(struct tide__stream *stream,
                                                     struct tide__matrix **out);

#endif
