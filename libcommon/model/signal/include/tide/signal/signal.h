/* The interface between the store and one kind of telemetry: metrics, logs or traces.
 *
 * Ingesters and compactors replicate, checkpoint, flush, compact, move, repair and expire data
 * without knowing what it is. All that depends on the kind of data is behind one constant struct
 * tide_signal, which the program passes to them. It has a small table of operations for each
 * capability. They are called once for a push, a head or a block, never once for an item. A signal
 * calls the ingester through tide/ingester/shard.h.
 *
 *   item     the unit of data, which has a timestamp: a sample, a log line or a span
 *   key      32 bits that the signal derives from an item. A shard owns a range of the keys of
 *            a tenant (routing.h).
 *   head     the recent items of one tenant in one shard
 *   applier  the signal's state for one replica of a shard, and the thread that applies its log
 *
 * Operations that change a head run on the applier. They must be deterministic: the result may
 * depend only on the head and on the arguments, so that all replicas stay equal. After
 * TIDE_ERR_NO_MEMORY from one of them, the shard's state is not used any more.
 */
#ifndef TIDE_SIGNAL_SIGNAL_H
#define TIDE_SIGNAL_SIGNAL_H

#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/signal/arrivals.h"
#include "tide/signal/catalog.h"
#include "tide/signal/push_sink.h"

#include <pthread.h>

struct tide_admission_ops;
struct tide_archive_ops;
struct tide_block_ops;
struct tide_ingester;
struct tide_ingester_options;
struct tide_owner;
struct tide_owner_growth;
struct tide_owners;
struct tide_read_ops;
struct tide_shard;
struct tide_shard_limits;

/* ---- Pushes ---- */

/* The first byte of a push is signal * TIDE_PUSH_KINDS + kind. The signal defines the rest.
 */
#define TIDE_PUSH_KINDS 32u

/* The contents of a valid push. */
struct tide_push_summary {
    struct tide_slice tenant;   /* Borrows from the push. */
    struct tide_key_range keys; /* The keys that the push states; empty if it has none. */
    int64_t min_ms, max_ms;     /* Its oldest and newest item; min_ms > max_ms without items. */
    int64_t clock_ms;           /* The wall clock of its sender. */
};

/* A committed push. */
struct tide_apply {
    struct tide_slice push;
    /* Memory was short at the leader: items that need a new series get TIDE_ERR_MEMORY_SHORT. */
    bool no_new_series;
    /* A client on this node waits for the result. The state of the head must not depend on this. */
    bool has_client;
    /* It comes from the WAL archive (archive_ops.h). Its items were accepted once, so no limit
     * rejects them. Nothing is derived from them again, unless was_rolled_back is set. */
    bool is_replayed;
    /* It is replayed into a snapshot from before it, so the totals of the head lack its items. */
    bool was_rolled_back;
    bool is_archived; /* tide_archive_ops.record will follow. The head must not depend on this. */
    /* Set after `decode`: `apply` counts what it stores for these (owners.h). NULL: the tenant has
     * no owners. */
    struct tide_owners *owners;

    struct tide_slice tenant; /* Set by `decode`. Borrows from the push. */
    bool is_backfill;         /* Set by `decode`: all items are old enough to be flushed. */
    bool is_derived;          /* Set by `decode`: the items are results of rules. */
    /* Set by `decode`: the keys that the push states, as in struct tide_push_summary. A shard that
     * was split may no longer own them. */
    struct tide_key_range keys;
    /* Set by `apply`: no item that it has stored is later than both this time and the clock. */
    int64_t newest_ms;
    /* Lowered by `apply` from INT64_MAX: no item that it has stored is earlier. */
    int64_t earliest_ms;
    /* Set by `apply` if rules may read the items: their kind, the earliest timestamp that counts
     * (arrivals.h), and the time of the push by its sender's clock. */
    enum tide_arrival_kind arrival;
    int64_t oldest_ms, clock_ms;
    /* The response. Its arrays belong to the applier, and are valid until the next `decode`. */
    struct tide_push_result result;
};

/* ---- Heads ---- */

/* What a new head is for. */
struct tide_head_spec {
    void *context;            /* From `open`. */
    struct tide_slice tenant; /* Valid until the head is freed. */
    /* Clients may cache references that a head gives out. They start here, above those of any
     * earlier head of the tenant in this shard. At most 2^30. */
    uint32_t ref_base;
    struct tide_key_range keys; /* The tenant's keys in the shard, until the head is split. */
};

struct tide_head_usage {
    uint64_t items;
    uint32_t series;
    uint32_t refs;         /* References given out since ref_base. Equal on all replicas. */
    uint64_t bytes;        /* On the heap. */
    uint64_t mapped_bytes; /* In mapped files. */
};

/* ---- Flushes ---- */

/* A request to write the items of a head before cut_ms into blocks. */
struct tide_flush {
    uint32_t shard;
    int64_t cut_ms;
    /* NULL, or else only its items are written, whatever the cut. They stay in the head. That is
     * not asked of a bulk signal, whose heads are small. */
    const struct tide_tombstone *only;
    const char *path;         /* The file in which to write each block. */
    const _Atomic bool *stop; /* If it is set, the flush ends early with TIDE_ERR_CANCELED. */
    /* Several heads are flushed at a time. Hold this while writing a large block, to bound memory.
     */
    pthread_mutex_t *large;
    /* Names the block at `path`, uploads it and removes the file. It sets the name, signal, shard
     * and index of the entry itself. Errors with diag: those of the object store. */
    enum tide_err (*upload)(const struct tide_flush *flush, const struct tide_block_entry *entry,
                            struct tide_diag *diag);
    void *context; /* For `upload`. */
};

/* The blocks of a flush are in the catalog. Series that later pushes depend on stay in the head,
 * without items. If they are evicted, what later pushes need to know of them stays. */
struct tide_flush_commit {
    int64_t cut_ms;
    int64_t now_ms; /* The time of the Raft log; INT64_MIN if it is unknown. */
    bool evicts;    /* Up to format level 9: series that have been idle for a while are evicted. */
    bool vacuums;   /* The shard has vacuums, to which the work on each series may be left. */
    int64_t active_since_ms; /* Series with an item from this time on stay, too. 0: none. */
    /* Series are evicted unless they were live at this time or later. 0: none are. */
    int64_t live_since_ms;
    /* Leaders compare late items with the blocks, so the head need not remember what it has
     * flushed. */
    bool is_compared;
    int64_t flushed_before_ms; /* The earlier blocks of the shard have no item from this time on. */
    uint32_t surprises;        /* As in tide_comparison. It differs between replicas. */
    const struct tide_shard_limits *limits; /* The tenant's limits on series. */
};

/* One step of a vacuum: a pass over the series of a head, between whose steps other items of the
 * Raft log are applied (docs/design/vacuum.md). All heads of a shard share the step. */
struct tide_vacuum_step {
    /* The work that is left for this step, where looking at one series counts 1. The signal
     * subtracts what it does, and stops soon after the budget has reached 0. */
    int64_t budget;
    bool has_removed; /* Set when a vacuum ends that may have left its head empty. */
};

/* Lets another thread use the applier. */
struct tide_applier_call {
    void *context;
    /* Calls fn on the applier between two items, and waits for it. Errors: TIDE_ERR_UNAVAILABLE and
     * TIDE_ERR_CANCELED, the head is no longer in use or the ingester stops; fn was not called. */
    enum tide_err (*call)(void *context, void (*fn)(void *argument), void *argument);
};

/* A request to copy the part of a head that has some keys, while pushes go on. */
struct tide_copy_request {
    struct tide_key_range keys;
    const char *path; /* A file that may be used meanwhile. */
    struct tide_applier_call applier;
};

/* ---- Deletions ---- */

/* A deletion in a head, or one step of it. */
struct tide_deletion {
    const struct tide_tombstone *tombstone;
    bool items; /* Deletes the matching items that have one of `keys`. */
    struct tide_key_range keys;
    bool attachments; /* Deletes what the signal stores beside items, such as exemplars. */
};

struct tide_deletion_sink {
    void *context;
    /* Replicates a step, and waits until it is applied. It has either `items` or `attachments`. */
    enum tide_err (*step)(void *context, const struct tide_deletion *step);
};

/* ---- Capabilities that every signal has ---- */

/* Creates and frees the signal's state for an ingester and for each of its replicas. */
struct tide_lifecycle_ops {
    /* Creates the signal's state for an ingester, before any shard is opened. The options live as
     * long as the ingester. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_IO. */
    enum tide_err (*open)(struct tide_ingester *ingester,
                          const struct tide_ingester_options *options, void **context);
    void (*close)(void *context);
    /* Appends the signal's own metrics in the text exposition format. Threads: any. */
    void (*collect)(void *context, struct tide_buf *out);
    /* Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*applier_new)(void *context, struct tide_shard *shard, void **applier);
    void (*applier_free)(void *applier);
};

/* Checks and applies pushes. `decode` and `apply` run on the applier, and the others on any thread,
 * before the push is in the Raft log. */
struct tide_push_ops {
    /* Returns the newest kind of push that this program reads, below TIDE_PUSH_KINDS. */
    uint8_t (*push_kind_last)(void);
    /* Reads only the header of a push. Returns false if it is unreadable. */
    bool (*peek)(struct tide_slice push, struct tide_slice *tenant, bool *has_new_series);
    /* Decodes a push, and checks that every replica will be able to apply it. Errors with diag:
     * TIDE_ERR_CORRUPT, TIDE_ERR_NEWER. Without diag: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*check)(void *context, struct tide_slice push, struct tide_push_summary *out,
                           struct tide_diag *diag);
    /* Replaces the sender's clock in a push. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
    enum tide_err (*set_clock)(struct tide_buf *push, int64_t clock_ms);
    /* Decodes a committed push into the applier, and changes no head. Sets result.err to reject the
     * whole push. Errors: TIDE_ERR_CORRUPT, every replica skips the push; TIDE_ERR_NO_MEMORY. */
    enum tide_err (*decode)(void *applier, struct tide_apply *apply);
    /* Adds the decoded push to the head of its tenant. While the shard is sealed, it must remember
     * the items before the cut, because `flush` may have missed them. Errors: as `decode`. */
    enum tide_err (*apply)(void *applier, void *head, struct tide_apply *apply);
};

/* Creates, measures and splits heads. Threads: any, unless the operation changes the head. */
struct tide_head_ops {
    /* Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*head_new)(const struct tide_head_spec *spec, void **head);
    void (*head_free)(void *head);
    void (*usage)(void *head, struct tide_head_usage *out);
    /* Returns whether nothing is left, so that the head may be removed. Metadata and exemplars
     * count only if they are kept. On the applier. */
    bool (*is_empty)(void *head, bool keeps_metadata, bool keeps_exemplars);
    /* Returns whether the head has items before before_ms, and estimates their number. exact: the
     * number is an upper bound that is equal on all replicas, which may take longer to compute. */
    bool (*count_before)(void *head, int64_t before_ms, bool exact, uint64_t *items);
    /* Invalidates cached query results of a time range, because blocks or tombstones have
     * changed. */
    void (*invalidate)(void *head, int64_t min_ms, int64_t max_ms);
    /* Computes a hash of the head's contents that is equal on all replicas. On the applier. */
    enum tide_err (*digest)(void *head, struct tide_hash128 *out);
    /* Splits a head at a key, and keeps the items from the key on if `upper` is set, else those
     * below it. Both halves of a shard start from the same checkpoint, so references stay valid. No
     * other thread may have the head yet. Both halves own keys of the tenant: a head that moves to
     * the new shard whole gets no call. */
    enum tide_err (*split)(void *head, uint32_t key, bool upper);
};

/* Removes items from a head, for retention and for deletions. On the applier, except for
 * `delete_plan`. */
struct tide_deletion_ops {
    /* Drops items before before_ms. It may keep some until a later call. */
    enum tide_err (*truncate)(void *head, int64_t before_ms);
    enum tide_err (*delete_step)(void *head, const struct tide_deletion *deletion);
    /* Cuts a long deletion into steps of some milliseconds each, on the leader. A last step deletes
     * the rest, unless the tombstone has regular expressions: replicas never evaluate those, so the
     * steps must have literal matchers and delete everything. Errors: those of the sink;
     * TIDE_ERR_LIMIT, TIDE_ERR_TIMEOUT, TIDE_ERR_NO_MEMORY. */
    enum tide_err (*delete_plan)(void *head, const struct tide_tombstone *tombstone,
                                 const struct tide_deletion_sink *sink);
    /* Returns whether the head may have items that a tombstone deletes. Threads: any. */
    bool (*has_items)(void *head, const struct tide_tombstone *tombstone);
};

/* Writes heads into checkpoints, and reads them back. */
struct tide_checkpoint_ops {
    /* Takes a snapshot of a head, on the applier. Writes wait meanwhile, so it should copy little.
     * The head outlives the snapshot. Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*freeze)(void *head, void **frozen);
    void (*frozen_free)(void *frozen);
    /* Writes a snapshot while pushes go on. Errors with diag: those of the writer. */
    enum tide_err (*checkpoint_write)(const void *frozen, struct tide_file_writer *writer,
                                      struct tide_diag *diag);
    /* Reads exactly what `checkpoint_write` wrote into a new head. Errors: TIDE_ERR_CORRUPT, which
     * may have diag; TIDE_ERR_NO_MEMORY. */
    enum tide_err (*checkpoint_read)(const struct tide_head_spec *spec, struct tide_reader *reader,
                                     void **head, struct tide_diag *diag);
};

/* Moves the items of a head into blocks. */
struct tide_flush_ops {
    /* Writes blocks, on the leader, while pushes go on. Errors with diag: those of `upload` and of
     * writing files. */
    enum tide_err (*flush)(void *head, const struct tide_flush *flush, struct tide_diag *diag);
    /* Drops the items before the cut, except those that were applied after the seal. It may begin a
     * vacuum for that, if commit->vacuums is set. On the applier. */
    enum tide_err (*flush_commit)(void *head, const struct tide_flush_commit *commit);
    /* Forgets which items were applied after the seal, which has ended. On the applier. */
    void (*unseal)(void *head);
};

/* ---- Optional capabilities ---- */

/* A signal with this table is a bulk signal. It gets only a share of the memory, of the Raft log's
 * queues and of the disk (struct tide_bulk_options), and its heads are flushed whole, by their
 * size. */
struct tide_bulk_ops {
    /* Returns the memory of all its heads in the ingester. Threads: any. */
    uint64_t (*bulk_bytes)(void *context);
};

/* Lets pushes name a series by a reference that its head has given out, in place of its labels
 * (docs/design/series-references.md). Threads: any, unless stated. */
struct tide_reference_ops {
    /* Appends the push whose abbreviated form followed TIDE_PUSH_ABBREVIATED. head may be NULL.
     * Errors: TIDE_ERR_NOT_FOUND, the head lacks a series; TIDE_ERR_CORRUPT; TIDE_ERR_NO_MEMORY. */
    enum tide_err (*expand)(void *context, void *head, struct tide_slice abbreviated,
                            struct tide_buf *out);
    /* Appends a shorter form of a push, which `peek` can read, and which may refer to the series of
     * its tenant's head. head may be NULL. After anything but TIDE_OK, the push is logged as it
     * is. */
    enum tide_err (*compress)(void *head, struct tide_slice push, struct tide_buf *out);
    /* Appends the push that `compress` was given, or one with the same effect on this head. head
     * may be NULL. Errors: TIDE_ERR_NOT_FOUND, the head has lost a series; TIDE_ERR_CORRUPT;
     * TIDE_ERR_NO_MEMORY. On the applier. */
    enum tide_err (*decompress)(void *context, void *head, struct tide_slice compressed,
                                struct tide_buf *out);
    /* Replaces the ref_base of the head's spec. On the applier. */
    void (*set_ref_base)(void *head, uint32_t ref_base);
};

/* Counts series, so that limits on series apply to the signal. Threads: any. */
struct tide_series_ops {
    /* Returns the number of series with a label, or of all series if its name is empty. Limits on
     * series count these. */
    uint32_t (*count_series)(void *head, struct tide_label label);
    /* Calls visit with each label whose series have a limit of their own, in any order. It may call
     * count_series. Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*each_limited_label)(void *head,
                                        void (*visit)(void *context, struct tide_label label),
                                        void *context);
};

/* Attributes series to their owners (owners.h). On the applier. */
struct tide_owner_ops {
    /* Finds the owner of each series again, the oldest series first, and keeps the numbers of
     * series in the table from then on. The table lives until the next call, or for as long as the
     * head is changed. NULL ends that. Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*assign_owners)(void *head, struct tide_owners *owners);
    /* Gets what makes an owner of that table grow. The texts are in arena. Errors:
     * TIDE_ERR_NO_MEMORY. */
    enum tide_err (*owner_growth)(void *head, const struct tide_owner *owner,
                                  struct tide_arena *arena, struct tide_owner_growth *out);
};

/* Drops what a head keeps beside its items when that has grown old. On the applier. */
struct tide_expiry_ops {
    /* Drops state that expires by the time of the Raft log, and sets *removed if series are gone.
     * It may begin a vacuum for that. */
    enum tide_err (*expire)(void *head, int64_t now_ms, bool *removed);
};

/* For a head that derives running totals from its items. */
struct tide_total_ops {
    /* Returns whether a push works on the totals, and has no items. Threads: any. */
    bool (*is_command)(struct tide_slice push);
    /* Makes the totals begin at 0, because another copy of the shard has stored higher ones. The
     * items before counted_before_ms are in those, and are not counted again. On the applier. */
    void (*restart)(void *head, int64_t counted_before_ms);
};

/* Gives hints for cutting a head while a backfill still writes to it. Threads: any. */
struct tide_backfill_ops {
    /* Returns the number of items before before_ms in full chunks, and sets *last_ms to the start
     * of the last partition that has some. */
    uint64_t (*count_full)(void *head, int64_t before_ms, int64_t *last_ms);
    /* Returns a time before which series of at least bytes_min have ended, or INT64_MIN. It ignores
     * series with items from old_ms on. */
    int64_t (*ended_before)(void *head, int64_t old_ms, uint64_t bytes_min);
};

/* Does long work on a head in steps (struct tide_vacuum_step). On the applier. */
struct tide_vacuum_ops {
    /* Returns whether `flush_commit` or `expire` has begun a vacuum that has not ended. Such a head
     * is neither frozen nor split, and its signal is not sealed again. */
    bool (*is_vacuuming)(void *head);
    /* Continues the vacuum. How far it gets may depend only on the head's content and the
     * budget. */
    enum tide_err (*vacuum)(void *head, struct tide_vacuum_step *step);
    /* Is called at a seal, and makes the flush and its vacuum leave the items that an HA replica
     * may yet replace, if it has written from since_ms on. Lowers *deferred_ms to a time before
     * which there are none of those. Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*defer_open)(void *head, int64_t cut_ms, int64_t since_ms, int64_t *deferred_ms);
    /* Returns the earliest time for which such a replica is awaited, or INT64_MAX. Threads: any. */
    int64_t (*awaited_ms)(void *head, int64_t since_ms);
};

/* Makes the split of a large head short. Copies of its halves are made ahead of the split, and
 * follow the head. On one background thread of each replica, except for `frozen_restrict`. */
struct tide_split_copy_ops {
    /* Makes a copy, which the head must outlive. It freezes the head for a while. Returns TIDE_END
     * if the head is so small that the split can copy it. Errors with diag: those of writing files.
     * Without: those of the applier; TIDE_ERR_NO_MEMORY. */
    enum tide_err (*copy_new)(void *head, const struct tide_copy_request *request, void **copy,
                              struct tide_diag *diag);
    /* Adds what the head has got since. Errors, after which the copy can only be freed:
     * TIDE_ERR_CONFLICT, the head has changed too much; TIDE_ERR_NO_MEMORY. */
    enum tide_err (*copy_update)(void *copy);
    /* Makes what `checkpoint_read` would make of a restricted snapshot. The head must not have
     * changed since the last update. Afterwards the copy can only be freed. Errors:
     * TIDE_ERR_NO_MEMORY. */
    enum tide_err (*copy_take)(void *copy, const struct tide_head_spec *spec, void **head);
    void (*copy_free)(void *copy);
    /* Lets a snapshot from `freeze` leave out items with other keys, to save time. The head that is
     * read from it is then split to these keys. Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*frozen_restrict)(void *frozen, struct tide_key_range keys);
};

/* Frees the unused memory of a head. On a background thread of each replica. */
struct tide_repack_ops {
    /* Returns quickly whether `repack` would free memory. */
    bool (*needs_repack)(void *head);
    /* Returns about how much memory `repack` takes while it runs. */
    uint64_t (*repack_bytes)(void *head);
    /* Frees memory by copying, which would take too long on the applier. The content of the head
     * stays the same, also after an error. Errors: those of `applier`; TIDE_ERR_NO_MEMORY. */
    enum tide_err (*repack)(void *head, const struct tide_applier_call *applier);
};

/* ---- The interface ---- */

/* A signal has a table of operations for each of its capabilities. It has a whole table or none: no
 * operation in a table is NULL. */
struct tide_signal {
    enum tide_signal_id id;
    const char *name;     /* Logs and errors call the signal by this name, such as "metrics". */
    int64_t partition_ms; /* Flushes cut heads at multiples of this time. Above 0. */

    /* An ingester needs these tables. Compactors and backups need only the last one. */
    const struct tide_lifecycle_ops *lifecycle;
    const struct tide_push_ops *pushes;
    const struct tide_head_ops *heads;
    const struct tide_deletion_ops *deletions;
    const struct tide_checkpoint_ops *checkpoints;
    const struct tide_flush_ops *flushes;
    const struct tide_block_ops *blocks; /* tide/signal/block_ops.h */

    /* These are NULL if the signal lacks the capability. */
    const struct tide_bulk_ops *bulk;
    const struct tide_reference_ops *references;
    const struct tide_series_ops *series;
    const struct tide_owner_ops *owners;
    const struct tide_admission_ops *admission; /* tide/signal/admission_ops.h */
    const struct tide_expiry_ops *expiry;
    const struct tide_total_ops *totals;
    const struct tide_comparison_ops *comparisons; /* tide/signal/comparison_ops.h */
    const struct tide_backfill_ops *backfills;
    const struct tide_vacuum_ops *vacuums;
    const struct tide_split_copy_ops *split_copies;
    const struct tide_repack_ops *repacking;
    const struct tide_archive_ops *archive; /* tide/signal/archive_ops.h */
    const struct tide_read_ops *reads;      /* tide/signal/read_ops.h */
};

/* Returns the name of the first table of this header that the signal needs and lacks, or in which
 * an operation is NULL. Returns NULL if an ingester can use the signal. */
const char *tide_signal_incomplete_table(const struct tide_signal *signal);

/* The signals of a process, by their ids. NULL: the process does not store this signal. */
struct tide_signals {
    const struct tide_signal *of[TIDE_SIGNALS];
};

/* Returns the block operations of a signal, or NULL if the process does not store it. */
static inline const struct tide_block_ops *
tide_signals_block_ops(const struct tide_signals *signals, enum tide_signal_id id)
{
    return signals->of[id] == NULL ? NULL : signals->of[id]->blocks;
}

#endif
