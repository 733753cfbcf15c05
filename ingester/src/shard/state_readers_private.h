/* How the other folders read the state of a shard. Only this folder takes the lock of a state, so
 * this is the whole list of what can hold up its applier.
 *
 * The caller has a reference to the state. Each call sees the state between two changes, but two
 * calls may see different ones. Callbacks run under the lock: they must not block, call another of
 * these functions, or keep pointers into the state. Threads: any. */
#ifndef TIDE_INGESTER_SHARD_STATE_READERS_PRIVATE_H
#define TIDE_INGESTER_SHARD_STATE_READERS_PRIVATE_H

#include "tide/signal/signal.h"

#include "store.pb-c.h"

struct head;
struct last_manifest;
struct lineage;
struct tide_objects;
struct shard_settings;
struct shard_state;

/* Calls `read` once. It is for what needs several parts of the state at one moment, or the whole
 * catalog. */
void tide__state_read(struct shard_state *state,
                      void (*read)(void *context, const struct shard_state *state), void *context);

/* ---- Heads ---- */

/* Calls visit with each head, in no order, until it returns something else than TIDE_OK. Returns
 * that. */
enum tide_err tide__state_each_head(struct shard_state *state,
                                    enum tide_err (*visit)(void *context, struct head *head),
                                    void *context);

/* Heads that can be used without the lock, because the list has a reference to each. */
struct head_list {
    struct head **heads;
    size_t count;
};
/* Lists the heads for which is_wanted returns true, in no order. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__state_list_heads(struct shard_state *state,
                                                       bool (*is_wanted)(const void *context,
                                                                         const struct head *head),
                                                       const void *context, struct head_list *out);
void tide__head_list_deinit(struct head_list *list);

/* Returns the number of heads of a signal. */
uint32_t tide__state_head_count(struct shard_state *state, enum tide_signal_id signal);

/* The sums of struct tide_head_usage over the heads of one signal. */
struct head_totals {
    uint64_t heads_with_items;
    uint64_t series, bytes, mapped_bytes;
    uint64_t refs_end; /* No head has given out this reference, or a higher one. */
};
struct head_totals tide__state_head_totals(struct shard_state *state, enum tide_signal_id signal);

/* These do for all heads of a signal what its operations of the same names do for one. The first
 * gives an estimate. The other two need the capability `backfills`, and find nothing without it.
 * *last_ms is only raised. Of the times that the third finds, it returns any one. */
bool tide__state_count_before(struct shard_state *state, enum tide_signal_id signal,
                              int64_t before_ms, uint64_t *items);
uint64_t tide__state_count_full(struct shard_state *state, enum tide_signal_id signal,
                                int64_t before_ms, int64_t *last_ms);
int64_t tide__state_ended_before(struct shard_state *state, enum tide_signal_id signal,
                                 int64_t old_ms, uint64_t bytes_min);

/* ---- Single values ---- */

struct state_summary {
    size_t block_count; /* The live blocks of all signals. */
    uint64_t block_bytes;
    bool is_sealed;        /* A flush has begun, and not ended. */
    bool has_open_choices; /* The last flush leaves samples in the heads for an HA replica. */
    bool awaits_listing;   /* It does not know yet which times it has to replay. */
    bool has_settings;     /* The log has had settings. */
    int64_t future_skew_ms_max;
    uint64_t incarnation;
    uint64_t catalog_index;            /* The last change of the catalog has this index. */
    uint64_t replay, archive_sequence; /* See struct archive_state. */
    uint64_t archive_floor;            /* See struct catalog. */
};
/* Takes constant time. */
struct state_summary tide__state_summary(struct shard_state *state);

/* Returns the label whose values are the owners of a tenant, as tide_arena_copy() does. It is empty
 * if the tenant has none. */
struct tide_slice tide__state_owner_label(struct shard_state *state, struct tide_slice tenant,
                                          struct tide_arena *arena);
/* Returns whether the catalog has a live block of this name. */
bool tide__state_has_block(struct shard_state *state, struct tide_slice name);
/* Returns whether it has a live or a marked one. */
bool tide__state_lists_block(struct shard_state *state, struct tide_slice name);
/* Returns the number of live blocks of a signal. It goes through the whole catalog. */
size_t tide__state_count_blocks(struct shard_state *state, enum tide_signal_id signal);

enum upload_state {
    UPLOAD_UNKNOWN, /* The log cannot vouch for it. */
    UPLOAD_RUNNING,
    UPLOAD_ABANDONED /* It was not published, and never will be. */
};
/* Returns what the log knows of an announced upload. */
enum upload_state tide__state_upload(struct shard_state *state, uint64_t id);

/* Gets the last manifest of the shard for a store, which may be NULL. Returns the incarnation that
 * goes with it. */
uint64_t tide__state_last_manifest(struct shard_state *state, struct tide_objects *store,
                                   struct last_manifest *out);
struct lineage tide__state_lineage(struct shard_state *state);
/* These return what tide__shard_settings_keep_less() does for a change from and to the settings in
 * force. */
bool tide__state_keeps_more_than(struct shard_state *state, const struct shard_settings *other);
bool tide__state_keeps_less_than(struct shard_state *state, const struct shard_settings *other);

/* Does what tide__kv_list() does. Errors: TIDE_ERR_UNAVAILABLE, the shard is attaching. */
TIDE_CHECK_RESULT enum tide_err
tide__state_kv_list(struct shard_state *state, struct tide_slice prefix, struct tide_slice after,
                    struct tide_arena *arena, Store__KvEntry ***out, size_t *count);
/* Returns the decimal number that the KV store has under a key, or 0 if it has none. */
int64_t tide__state_kv_number(struct shard_state *state, struct tide_slice key);

#endif
