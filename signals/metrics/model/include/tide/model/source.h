/* The interface through which queries read series from the heads of this process, from blocks, or
 * from other nodes. */
#ifndef TIDE_MODEL_SOURCE_H
#define TIDE_MODEL_SOURCE_H

#include "tide/model/downsample.h"
#include "tide/model/histogram.h"
#include "tide/model/sample.h"
#include "tide/signal/arrivals.h"
#include "tide/signal/catalog.h"
#include "tide/signal/changes.h"
#include "tide/signal/query_limits.h"

/* The samples of one series in columns. Timestamps increase strictly, and stale markers are
 * included. Series that were scraped together share the same array times_ms, so that work on
 * timestamps is done once. The columns are valid until the next read with the same batch.
 *
 * A reader that allows it (tide_batch.edges, tide_select.downsample) may get reduced samples. They
 * have one form, whether they come from the edges of windows, from summaries or from downsampled
 * data (docs/design/windows.md): each is a point that stands for a run of raw samples. It has the
 * value of the last one, or their minimum, maximum or sum if the reader has asked for that. */
struct tide_series_samples {
    const int64_t *times_ms;
    const double *values; /* 0 if the sample is a histogram. */
    /* NULL if all samples are floats. Otherwise one entry for each sample, which is NULL for a
     * float. */
    const struct tide_histogram *const *histograms;
    size_t count;
    /* NULL if no sample has a start timestamp. Otherwise one for each sample, 0 if it has none. */
    const int64_t *starts_ms;
    /* NULL if each point is one raw sample. Otherwise for each point the number of raw samples in
     * its run; 0 if it only marks a counter reset. It is shared and kept like times_ms. */
    const uint32_t *weights;
    /* How many stored samples the read has left out because of tide_batch.edges. If any, the points
     * hold only for those windows, and they must neither be cut nor mixed with other samples. */
    uint32_t omitted;
    /* If true, no value is NaN, and there are no stale markers. False has no meaning. */
    bool no_nan;
};
/* Returns how many stored samples the series has in the range that was read. */
static inline size_t tide_samples_all(const struct tide_series_samples *samples)
{
    return samples->count + samples->omitted;
}
/* Returns how many raw samples point i stands for. */
static inline uint32_t tide_samples_raw(const struct tide_series_samples *samples, size_t i)
{
    return samples->weights == NULL ? 1 : samples->weights[i];
}
/* Returns about how many floats take as much memory as all samples, to choose the sizes of reads. A
 * usual histogram has some dozens of buckets. */
static inline size_t tide_samples_weight(const struct tide_series_samples *samples)
{
    return tide_samples_all(samples) * (samples->histograms == NULL ? 1 : 64);
}
/* Returns the memory that samples need: 16 bytes for each, and its histogram with the counts of its
 * buckets. */
uint64_t tide_samples_bytes(const struct tide_series_samples *samples);
struct tide_batch {
    struct tide_series_samples *series; /* count items, one for each series of the read. */
    size_t count;
    struct tide_arena *arena; /* Holds the columns. Each read resets it. */
    struct tide_diag *diag;   /* Receives the reason if a read fails. May be NULL. */

    /* The fields below make several consecutive reads cheaper. For a single read, leave them 0. */
    size_t ahead; /* Set by the caller: the number of following series that it will read next. */
    bool keeps;   /* Set by the caller: it will call tide_batch_end() after the last read. */
    /* Set by the caller, and then the same for all reads until tide_batch_end(): the set may omit
     * floats that are not needed, and repeat the histogram before in place of such a histogram.
     * NULL: all are needed. A set that changes the samples of another must not pass this on. */
    const struct tide_window_edges *edges;
    /* The caller clears this before each read. The series set sets it if the timestamp arrays of
     * this read, and of all earlier reads that set it, stay valid. Equal addresses then mean equal
     * arrays. */
    bool times_kept;
    /* Memory of the caller, or NULL. The set may store the values of the first series here, which
     * saves the caller a copy. It may also store the timestamps here if they do not stay valid. */
    double *room;
    int64_t *times_room;
    size_t room_count; /* Length of both. */
    void *kept;        /* Data of the series set between reads. free_kept identifies the set. */
    void (*free_kept)(void *kept);
};
/* Frees what the set has kept after consecutive reads. The limits that were given to `select` must
 * still exist. */
static inline void tide_batch_end(struct tide_batch *batch)
{
    if (batch->kept != NULL)
        batch->free_kept(batch->kept);
    batch->kept = NULL;
}

/* Copies all series of another batch to this one, from index `at` on. Series that share timestamps
 * still share them. Errors: TIDE_ERR_NO_MEMORY, also if the limit of the arena is reached. */
TIDE_CHECK_RESULT enum tide_err tide_batch_copy(struct tide_batch *batch, size_t at,
                                                const struct tide_batch *from);

/* An upper bound for what a read returns. */
struct tide_read_size {
    uint64_t samples;
    uint64_t bytes; /* Memory of the samples (tide_samples_bytes()). */
};

/* What the reads that follow a prefetch will ask for, and where the pages go. All is borrowed. */
struct tide_series_prefetch {
    int64_t mint_ms, maxt_ms;
    const struct tide_window_edges *edges; /* As in struct tide_batch. */
    struct tide_prefetch_buffer *buffer;   /* See tide/blockfile/prefetch_buffer.h. */
};

/* The selected series, numbered from 0 to count - 1. Their order depends only on the data, unless
 * the caller did not ask for that. Threads: several threads may use a set, each with its own batch.
 */
struct tide_series_set;
struct tide_series_set_ops {
    /* Gets the label set of series i. It lives as long as the set or the arena. */
    enum tide_err (*labels)(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                            struct tide_labels *out);
    /* A set has one or both of the next two, and callers use tide_series_label_values(). `label`
     * is for sets in memory, where getting a label cannot fail. */
    struct tide_slice (*label)(struct tide_series_set *set, size_t i, struct tide_slice name);
    enum tide_err (*label_values)(struct tide_series_set *set, size_t first, size_t count,
                                  struct tide_slice name, struct tide_slice *out);
    /* Reads the samples with mint_ms <= time <= maxt_ms of `count` series, at least one,
     * beginning with `first`, into the batch. Counts the samples and checks the limits that were
     * given to `select`. */
    enum tide_err (*read)(struct tide_series_set *set, size_t first, size_t count, int64_t mint_ms,
                          int64_t maxt_ms, struct tide_batch *batch);
    void (*free)(struct tide_series_set *set);
    /* Returns the top 32 bits of the identity of series i. Sets are sorted by it, and then by
     * labels. If NULL, callers compute it from the labels. */
    uint32_t (*order_key)(const struct tide_series_set *set, size_t i);
    /* Puts the series in this order, if they were selected in another one (tide_select.any_order).
     * Their numbers change. NULL: they are always in order. */
    enum tide_err (*sort)(struct tide_series_set *set);
    /* Gives the series an order of the caller's choice: series i becomes the one that had the
     * number order[i]. Call it after `sort` and before the first read. Errors:
     * TIDE_ERR_UNSUPPORTED: the set cannot take this order, such as one that mixes shards, and must
     * be sorted again. May be NULL. */
    enum tide_err (*reorder)(struct tide_series_set *set, const uint32_t *order);
    /* Gets the order keys and tide_labels_fingerprint() of `count` series, beginning with `first`.
     * Either array may be NULL. If the function is NULL, callers compute both from the labels. */
    enum tide_err (*hashes)(struct tide_series_set *set, size_t first, size_t count, uint64_t seed,
                            uint32_t *keys, uint64_t *fingerprints);
    /* Adds to *size what `read` would return at most for the same series and times. It decodes no
     * values. If NULL, the size is unknown. */
    enum tide_err (*count)(struct tide_series_set *set, size_t first, size_t count, int64_t mint_ms,
                           int64_t maxt_ms, struct tide_read_size *size, struct tide_diag *diag);
    /* Fetches what `read` would need for the same series into a buffer, and returns when it is
     * there. Called for many sets at once, it makes their waits for a store overlap. Errors are
     * left to `read`. May be NULL. */
    void (*prefetch)(struct tide_series_set *set, size_t first, size_t count,
                     struct tide_series_prefetch prefetch);
};
struct tide_series_set {
    const struct tide_series_set_ops *ops;
    size_t count;
};

/* Gets the value of one label for `count` series, beginning with `first`: an empty slice for those
 * without it. The values live as long as the set. With many series in a call, this is fast enough
 * for grouping. Errors: those of `read`, because labels may have to be read from a block. */
TIDE_CHECK_RESULT static inline enum tide_err tide_series_label_values(struct tide_series_set *set,
                                                                       size_t first, size_t count,
                                                                       struct tide_slice name,
                                                                       struct tide_slice *out)
{
    if (set->ops->label_values != NULL)
        return set->ops->label_values(set, first, count, name, out);
    for (size_t i = 0; i < count; i++)
        out[i] = set->ops->label(set, first + i, name);
    return TIDE_OK;
}

/* A series that is looked up. A few others with the same metric and key may be found, too. */
struct tide_wanted_series {
    struct tide_slice metric;
    uint32_t key; /* The top 32 bits of its identity. */
    struct tide_labels labels;
};

struct tide_select {
    struct tide_slice tenant;
    const struct tide_matcher *matchers;
    size_t matcher_count;
    int64_t mint_ms; /* Series without a sample in [mint, maxt] may be omitted. */
    int64_t maxt_ms;
    /* Series without a sample in this range must be omitted, so that lists do not depend on where
     * samples are stored. Use such a set for labels only, because reading samples may fail with
     * TIDE_ERR_UNSUPPORTED. */
    bool present;
    /* Only so many series are needed, and only their labels; 0: all. They are the first in the
     * order of sets, unless any_order is set. */
    size_t limit;
    /* The caller takes the series in any order, such as that in which they are in memory. Reading
     * them is then faster. */
    bool any_order;
    /* Restricts the selection to these shards. NULL means all. Unknown shards are ignored. */
    const uint32_t *shards;
    size_t shard_count;
    /* Restricts a selection in a block to these order keys, the top 32 bits of identities. NULL
     * means all. */
    const struct tide_key_range *keys;
    /* If not NULL, only these series are selected, and only in blocks. They are sorted by metric
     * name, and then by key. Only a source of this process supports this. */
    const struct tide_wanted_series *wanted;
    size_t wanted_count;
    /* Receives the blocks that have samples between mint_ms and maxt_ms, because the source itself
     * reads only heads. Heads and blocks are a consistent snapshot. If samples are flushed later,
     * reads of the set fail with TIDE_ERR_UNAVAILABLE, and the caller must select again. NULL if
     * the caller needs no blocks. Other requests support this as well. */
    const struct tide_catalog_sink *catalog;
    struct tide_downsample_hints downsample; /* The downsampled data that the caller accepts. */
};

/* ---- Other requests ---- */

enum tide_request_kind {
    /* A selection. Used where selections and other requests are handled together. */
    TIDE_REQUEST_SERIES,
    /* Gets the label names of the matching series, or their values of the label `name`. The order
     * is undefined, and texts may occur several times. */
    TIDE_REQUEST_LABELS,
    /* Gets the exemplars of the matching series between mint_ms and maxt_ms. */
    TIDE_REQUEST_EXEMPLARS,

    /* The following requests use only the tenant and the shards of the selection. */

    /* Gets the metadata of the metric `name`, or of all metrics. Several shards may return the same
     * metric. */
    TIDE_REQUEST_METADATA,
    /* Gets statistics of the tenant in several parts, which tide_source_stats_add() adds up. This
     * request and the next count only the series of heads, which is fast. With select.present, a
     * source that has blocks counts all series with a sample between mint_ms and maxt_ms. */
    TIDE_REQUEST_STATS,
    /* Gets the number of series for each label pair, or for the pairs with the label `name`. The
     * same pair may occur several times, and the caller must add up its counts. */
    TIDE_REQUEST_PAIRS,
    /* Evaluates subexpressions of a PromQL query over the series of the shards. `pushdown` has the
     * query and subexpressions. Each response is a piece of a partial result, in `text`; their
     * order has no meaning. Only promql decodes either of them (docs/format/pushdown.md). A source
     * without pushdown fails with TIDE_ERR_UNSUPPORTED, and with TIDE_ERR_TOO_LARGE if it only
     * declines this request. */
    TIDE_REQUEST_PUSHDOWN,
    /* Gets the ingestion delays from each shard that has the tenant. If `name` is not empty,
     * further responses have the arrivals of its samples and lines. */
    TIDE_REQUEST_DELAYS
};

/* A query and the subexpressions to evaluate, as promql encodes them. */
struct tide_pushdown_query {
    struct tide_slice encoded;
};

struct tide_source_request {
    enum tide_request_kind kind;
    struct tide_select select;
    union {                     /* The kind determines the member. */
        struct tide_slice name; /* A label name, a metric name, or empty. */
        struct tide_pushdown_query pushdown;
    };
    /* For labels: only this many distinct texts are needed, whichever. The source may return more.
     * 0 means all. */
    size_t text_limit;
    /* In a cluster, requests with the same affinity go to the same replicas. 0: to any. */
    uint64_t affinity;
    /* For a pushdown: how long ago the earliest time is that it reads. */
    int64_t age_ms;
    bool prefers_leaders; /* In a cluster, followers respond only if their leader fails. */
};

/* Statistics of one tenant. */
struct tide_source_stats {
    uint64_t series;
    uint64_t samples;
    uint64_t chunks;
    int64_t min_ms, max_ms; /* INT64_MAX and INT64_MIN if there are no samples. */
};
#define TIDE_SOURCE_STATS_NONE                                                                     \
    ((struct tide_source_stats){.min_ms = INT64_MAX, .max_ms = INT64_MIN})
void tide_source_stats_add(struct tide_source_stats *sum, const struct tide_source_stats *more);

struct tide_series_exemplar {
    struct tide_labels series;
    struct tide_exemplar exemplar;
};

struct tide_pair_count {
    struct tide_label pair;
    uint64_t series;
};

/* Bit i of a set of delays says that samples arrive with a delay between i and i + 1 times this.
 * The last bit covers all longer delays. */
#define TIDE_DELAY_MS 512

/* The pushes of one client are at most so far out of order, because of its queues and of slow
 * scrapes. A push that is further behind the newest one is from another client, or an import. */
#define TIDE_PUSH_DISORDER_MS 60000

/* How late the samples of a tenant arrive. The results of rules and span metrics do not count. */
struct tide_ingestion_delays {
    uint64_t usual; /* The set of the delays that were usual in the last minute. */
    /* When the last push of the clients with the newest samples has arrived, or 0. It may have
     * been refused for lack of memory. */
    int64_t arrived_ms;
    int64_t newest_ms; /* The latest timestamp in all pushes, but at most arrived_ms. */
    /* While series are refused for lack of memory, the slowest queue of any client has only got to
     * this timestamp. Otherwise it is 0. */
    int64_t slowest_ms;
    /* A response that has these has nothing else: see TIDE_REQUEST_DELAYS. */
    const struct tide_arrival *arrivals;
    size_t arrival_count;
    int64_t clock_ms; /* The wall clock of their process, when it has responded. */
};

/* Returns the earlier of two values of slowest_ms, each of which may be 0. */
static inline int64_t tide_slowest_min(int64_t a_ms, int64_t b_ms)
{
    return a_ms == 0 || (b_ms != 0 && b_ms < a_ms) ? b_ms : a_ms;
}

/* A response. The kind of the request determines the member. */
union tide_source_response {
    struct tide_slice text;
    struct tide_series_exemplar exemplar;
    struct tide_metadata metadata;
    struct tide_source_stats stats;
    struct tide_pair_count pair;
    struct tide_ingestion_delays delays;
};

/* Receives the responses to a request. */
struct tide_response_sink {
    void *context;
    /* Receives a response, which is borrowed during the call. Returns false to stop. Further
     * responses may still arrive, because several shards respond. */
    bool (*take)(void *context, const union tide_source_response *response);
};
/* A tide_string_sink that passes each text to a struct tide_response_sink. */
bool tide_response_text(void *sink, struct tide_slice text);

/* ---- The source ---- */

struct tide_source {
    void *context;
    /* Selects series, whose samples can then be read. The caller frees *out with its ops. Errors:
     * TIDE_ERR_LIMIT, TIDE_ERR_TIMEOUT, TIDE_ERR_CANCELED, TIDE_ERR_NO_MEMORY,
     * TIDE_ERR_UNAVAILABLE. */
    enum tide_err (*select)(void *context, const struct tide_select *select,
                            struct tide_query_limits *limits, struct tide_series_set **out,
                            struct tide_diag *diag);
    /* Serves a request. If it fails, sink may already have received some responses. Errors: those
     * of `select`; TIDE_ERR_UNSUPPORTED if the source does not support the request. */
    enum tide_err (*request)(void *context, const struct tide_source_request *request,
                             struct tide_query_limits *limits, struct tide_response_sink sink,
                             struct tide_diag *diag);
    /* Calls sink with the time ranges between mint_ms and maxt_ms whose samples may have changed
     * after the epoch `since` (changes.h). Of the selection it uses only the tenant, the shards and
     * the times. NULL: the source does not track changes. Errors: those of `select`. */
    enum tide_err (*changes)(void *context, const struct tide_select *select, uint64_t since,
                             const struct tide_query_limits *limits,
                             const struct tide_changes_sink *sink, struct tide_diag *diag);
};

#endif
