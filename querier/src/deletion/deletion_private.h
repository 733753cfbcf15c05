/* The calls that delete samples, log lines and spans (docs/how-to/deletion.md). They are not
 * listed, traced or logged as queries, because their parameters may have the text that they delete.
 * All errors are explained in call->diag. */
#ifndef TIDE_QUERIER_DELETION_PRIVATE_H
#define TIDE_QUERIER_DELETION_PRIVATE_H

#include "querier_private.h"
#include "tide/scatter/matches.h"

/* The most items that one request deletes by their ids, which take 40 MB. */
#define TIDE__DELETION_IDS_MAX 2000000u

struct deletion {
    struct call *call;
    bool is_dry_run;
    struct tide_tombstone scope; /* The signal, the tenant and the time range. */
    int64_t start_ns, end_ns;    /* That range for the engines of logs and traces. */
    int64_t retry_until_ms;      /* Monotonic. */
    uint64_t items, series;      /* What a dry run or a search has found. */
    struct list warnings;        /* struct tide_slice. With any, the response has a body. */
};

/* Handles a request. `serve` deletes, or sets the result of a dry run. */
void tide__deletion_handle(struct tide_querier *querier, struct tide_http_exchange *x,
                           enum tide_signal_id signal, enum tide_err (*serve)(struct deletion *));
/* Reads the parameters start and end of a deletion of lines or spans. */
TIDE_CHECK_RESULT enum tide_err tide__deletion_read_range(struct deletion *deletion,
                                                          bool needs_start);
/* Refuses a time parameter that is a number, but hardly Unix seconds: it would select far more than
 * was meant. Errors: TIDE_ERR_INVALID, with the diag of the call. */
TIDE_CHECK_RESULT enum tide_err tide__deletion_check_unit(struct call *call, const char *name);
/* Comes before a search, which would miss the items of blocks that a shard adopts later. */
TIDE_CHECK_RESULT enum tide_err tide__deletion_await_adoption(const struct deletion *deletion);
/* Does what tide__call_retry() does, but only within the timeout of queries. */
bool tide__deletion_retry(const struct deletion *deletion, enum tide_err *err);
/* Replicates a tombstone in all shards. */
TIDE_CHECK_RESULT enum tide_err tide__deletion_apply(const struct deletion *deletion,
                                                     const struct tide_tombstone *tombstone);

/* Adds the items that a request selects to `matches`. It may be called again after an error. */
typedef enum tide_err (*tide__deletion_search)(struct deletion *deletion,
                                               struct tide_matches *matches,
                                               struct tide_diag *diag);
/* Searches for items, and then deletes them by their ids; a dry run counts them. With more than
 * ids_max, it applies `fallback` instead, or fails with TIDE_ERR_LIMIT if that is NULL. */
TIDE_CHECK_RESULT enum tide_err tide__deletion_by_ids(struct deletion *deletion,
                                                      tide__deletion_search search,
                                                      uint32_t ids_max,
                                                      const struct tide_tombstone *fallback);

/* ---- span_metrics.c. Both come before the deletion itself, so that repeating it completes them.
 * ---- */

/* Keeps the series of span metrics that a selection has from being written again. */
TIDE_CHECK_RESULT enum tide_err tide__span_metrics_end_series(const struct deletion *deletion,
                                                              const struct tide_select *select);
/* Deletes the series with a name, dimension or peer that only the spans of these queries have. No
 * span may match two of them, and the first starts at first_ns. Series that earlier spans have
 * begun stay, with a warning. Errors: with diag. */
TIDE_CHECK_RESULT enum tide_err tide__span_metrics_erase(struct deletion *deletion,
                                                         const struct tide_slice *queries,
                                                         size_t count, int64_t first_ns,
                                                         struct tide_diag *diag);

#endif
