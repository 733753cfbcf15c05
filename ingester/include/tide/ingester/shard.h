/* The ingester's interface for signals (tide/signal/signal.h): the replicated state that decides
 * about a push, and the heads and blocks that a query reads. */
#ifndef TIDE_INGESTER_SHARD_H
#define TIDE_INGESTER_SHARD_H

#include "tide/base/worker.h"
#include "tide/ingester/ingester.h"

/* ---- The ingester. Threads: any. ---- */

/* Returns the number of shards; in a cluster 0 until the first map. */
uint32_t tide_ingester_shard_count(const struct tide_ingester *ingester);
/* Returns the routing with as many shards. The last one may still be splitting from its parent. */
struct tide_routing tide_ingester_routing(const struct tide_ingester *ingester);
/* Returns what tide_lifecycle_ops.open has created. The ingester must have this signal. */
void *tide_ingester_context(const struct tide_ingester *ingester, enum tide_signal_id signal);
/* Calls visit for each head of the signal on this node. It must not call the ingester. */
void tide_ingester_each_head(struct tide_ingester *ingester, enum tide_signal_id signal,
                             void (*visit)(void *context, void *head), void *context);
/* Does the same only in the shards that this node believes it leads, and that are not fenced. */
void tide_ingester_each_led_head(struct tide_ingester *ingester, enum tide_signal_id signal,
                                 void (*visit)(void *context, uint32_t shard, void *head),
                                 void *context);
/* Gives a signal a background thread, which calls fn only from the end of tide_ingester_open() to
 * the start of tide_ingester_close(). *out may be woken until the signal is closed. Only in
 * tide_lifecycle_ops.open. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_add_worker(struct tide_ingester *ingester,
                                                         tide_worker_fn fn, void *context,
                                                         struct tide_worker **out);

/* ---- One replica of a shard. Only in tide_push_ops.decode and .apply. ---- */

/* The time bounds for the items of a push. All replicas get the same. */
struct tide_push_bounds {
    int64_t oldest_ms, newest_ms; /* Items outside are rejected as too old or too new. */
    /* The clock is behind the time of the Raft log, so items after newest_ms are not the sender's
     * fault. Reject the whole push with TIDE_ERR_CLOCK, and it will be retried. */
    bool clock_is_behind;
    int64_t backfill_ms; /* A push is a backfill if all its items are before this time. */
    /* Items before this time are being flushed; INT64_MIN: none are. Those that arrive now are
     * deferred: they must survive tide_flush_ops.flush_commit. */
    int64_t sealed_ms;
    bool defer_is_full; /* Reject a push with such items with TIDE_ERR_OVERLOADED. */
    /* The WAL archive may have items up to this time that the head lacks. INT64_MIN: it has none.
     * INT64_MAX: its newest items are among them, so no series is known to be current. */
    int64_t unreplayed_ms;
    bool vacuums; /* The value that tide_flush_commit.vacuums will have. */
};

/* Returns the bounds for a push whose sender's clock showed clock_ms. */
struct tide_push_bounds tide_shard_bounds(const struct tide_shard *shard,
                                          enum tide_signal_id signal, struct tide_slice tenant,
                                          int64_t clock_ms);
/* Counts deferred items towards the limit of the shard. */
void tide_shard_deferred_add(struct tide_shard *shard, uint64_t items);
/* Returns the time from which on no item of the tenant is in a block or being flushed. */
int64_t tide_shard_unflushed_since(const struct tide_shard *shard, enum tide_signal_id signal,
                                   struct tide_slice tenant);

/* Returns whether a push may add a tombstone. Half of the room is reserved for deletions. */
bool tide_shard_tombstone_fits(const struct tide_shard *shard, struct tide_slice tenant);
/* Adds a copy of a tombstone, if a block may have items that it hides. Only the op, name and value
 * of its matchers are used. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide_shard_tombstone_add(struct tide_shard *shard,
                                                         const struct tide_tombstone *tombstone);

/* Returns the tenant's limits, as the log has them. Quotas are those of all shards together. */
const struct tide_shard_limits *tide_shard_limits(const struct tide_shard *shard,
                                                  struct tide_slice tenant);
/* Returns how many series with this label the tenant may have in the shard. A label without a name
 * stands for all series. The label for cost attribution has the name of an owner as its value.
 * Without a value, it stands for all series as far as owners that are not small may create them. */
uint32_t tide_shard_quota(const struct tide_shard *shard, struct tide_slice tenant,
                          struct tide_label label);
/* Returns whether an owner may use the part of its tenant's limit that is kept for small ones. */
bool tide_shard_owner_is_small(const struct tide_shard *shard, struct tide_slice tenant,
                               const struct tide_owner *owner);
/* Reports that this quota has kept a series from being created, so that the shard requests a larger
 * one. Returns the error for the series' items, which may differ between replicas. */
enum tide_err tide_shard_quota_exceeded(struct tide_shard *shard, struct tide_slice tenant,
                                        struct tide_label label);

/* ---- Queries. Threads: any, one at a time for each struct tide_pinned. ---- */

struct tide_pin_request {
    enum tide_signal_id signal;
    struct tide_slice tenant; /* Empty: no heads are pinned. */
    const uint32_t *shards;   /* NULL: all. */
    size_t shard_count;
    /* The query is incomplete if a shard still has to replay items between these times. */
    int64_t min_ms, max_ms;
    /* The retention hides nothing: see tide_pinned_oldest() and tide_pinned_selectors(). */
    bool reads_expired;
};

/* The states of some shards, which stay in memory until they are released. It may be moved by
 * assignment, and all zeros is an empty one. Callers read only `count`. */
struct tide_pinned {
    size_t count;
    struct tide_pin *pins;
    struct tide_ingester *ingester;
    enum tide_signal_id signal;
    struct tide_slice tenant; /* Borrowed from the request; not needed for releasing. */
    bool holds_blocks, reads_expired;
    uint64_t epoch;
};

/* Pins the requested shards, in the order of their keys. In a cluster each must first confirm that
 * its state is as recent as the limits require: by default, that it has all writes acknowledged
 * before the call. It must also have the keys of limits->expected. Other shards are left out if
 * limits->missing is set. limits may be NULL. Errors with diag: TIDE_ERR_NOT_LEADER,
 * TIDE_ERR_UNAVAILABLE, TIDE_ERR_TIMEOUT, TIDE_ERR_NEWER, TIDE_ERR_STALE_ROUTING. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_pin(struct tide_ingester *ingester,
                                                  const struct tide_pin_request *request,
                                                  const struct tide_query_limits *limits,
                                                  struct tide_pinned *out, struct tide_diag *diag);
void tide_pinned_release(struct tide_pinned *pinned);
/* Returns the number of the i-th shard. */
uint32_t tide_pinned_shard(const struct tide_pinned *pinned, size_t i);
/* Returns the tenant's head in the i-th shard, or NULL if it has none. */
void *tide_pinned_head(const struct tide_pinned *pinned, size_t i);
/* Returns whether anything in the i-th shard may have changed after this epoch
 * (tide/signal/changes.h) in a way that its head was not notified of. */
bool tide_pinned_changed(const struct tide_pinned *pinned, size_t i, uint64_t since);
/* Calls take with the tenant's arrivals, of all signals, in each shard that has some. */
void tide_pinned_arrivals(const struct tide_pinned *pinned,
                          void (*take)(void *context, const struct tide_arrival *list,
                                       size_t count),
                          void *context);
/* Delays the removal of blocks that compactions replace, until the shards are released. */
void tide_pinned_hold_blocks(struct tide_pinned *pinned);

/* Returns the time before which the tenant's items are past the retention in all pinned shards;
 * INT64_MIN: none are. Blocks keep such items until all of theirs are that old. */
int64_t tide_pinned_oldest(const struct tide_pinned *pinned);

/* What retention by selector hides of a tenant. The signal must apply it to its heads. */
struct tide_selector_tombstones {
    struct tide_tombstone *list;
    size_t count;
    struct tide_selector_set *selectors; /* Owns the matchers. */
};

/* Release *out also after an error. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_pinned_selectors(const struct tide_pinned *pinned,
                                                      struct tide_selector_tombstones *out);
void tide_selector_tombstones_release(struct tide_selector_tombstones *tombstones);

/* Pass the tenant's blocks and tombstones from min_ms to max_ms to sink. Call the first before
 * reading the heads, and the second after it. Then items that are flushed or overwritten meanwhile
 * may be found twice, but are never missed. The first may change what tide_pinned_head() returns.
 * Errors: TIDE_ERR_UNAVAILABLE, the query must start again. */
void tide_pinned_blocks_begin(struct tide_pinned *pinned, int64_t min_ms, int64_t max_ms,
                              const struct tide_catalog_sink *sink);
TIDE_CHECK_RESULT enum tide_err
tide_pinned_blocks_end(const struct tide_pinned *pinned,
                       const struct tide_selector_tombstones *selectors, int64_t min_ms,
                       int64_t max_ms, const struct tide_catalog_sink *sink);
/* Passes all blocks and tombstones of the signal that the i-th shard has now to sink: those of a
 * tenant, or of all if it is empty. It replaces the two functions above for a signal without
 * selectors and overwritten items. Call it after reading the heads. */
void tide_pinned_list(const struct tide_pinned *pinned, size_t i, struct tide_slice tenant,
                      const struct tide_catalog_sink *sink);

#endif
