/* Decides before a restore whether the retention of its target would undo it, or do harm.
 *
 * Time. The target drops what is older than its retention. That is expected for data which the
 * source would have dropped by now, too: every backup ages. It is an objection if the source would
 * still have the data, because then the target's settings are probably wrong. Backups of 0.1.0 and
 * 0.2.0 do not record the retention. There, a block shows that the source kept more if the target
 * would have dropped it already when the backup was taken.
 *
 * Size. The target deletes its oldest blocks as soon as those of a tenant exceed the size limit,
 * and counts duplicates until compaction has merged them. So all that a restore adds must fit
 * beside all that is there. The sizes in the backup only estimate what it adds, because blocks are
 * rewritten. If the estimate leaves doubt, a dry run measures it. */
#include "selection_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/rfc3339.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include "store.pb-c.h"

#include "backup.pb-c.h"

#include <inttypes.h>
#include <stdatomic.h>

/* How long an expired block may stay in a store, for a grace period or a clock that lags. */
#define EXPIRY_LAG_MS (INT64_C(2) * 3600 * 1000)
/* A rewritten block is taken to have at most so many times its size, and so many bytes more for
 * each shard of the target. */
#define GROWTH_FACTOR_MAX 4u
#define SHARD_OVERHEAD_BYTES 4096u

struct check {
    const struct tide_backup_options *options;
    const struct tide_backup_target *target;
    struct tide_backup_selection selection;
    const Backup__Backup *manifest;
    size_t objection_count;
};

/* The selected blocks of one tenant and signal. */
struct dataset {
    Store__BlockEntry **blocks;
    size_t count;
    enum tide_signal_id signal;
    struct tide_slice tenant;        /* In the target. */
    const Backup__Retention *source; /* NULL: the backup does not have it. */
    const Backup__Retention *target;
    int64_t now_ms; /* By the clock of the target. */
};

static void notify(const struct check *check, const struct dataset *set,
                   const struct tide_diag *what)
{
    struct tide_diag line = {""};

    tide_diag_set(&line, "%s of tenant %.*s: %s", tide_signal_name(set->signal),
                  TIDE_SLICE_ARGS(set->tenant), what->text);
    if (check->options->notice != NULL)
        check->options->notice(check->options->context, line.text);
}

static const Backup__Retention *retention_find(const Backup__Backup *message,
                                               struct tide_slice tenant, enum tide_signal_id signal)
{
    for (size_t i = 0; i < message->n_retentions; i++) {
        const Backup__Retention *retention = message->retentions[i];

        if (retention->signal == signal &&
            tide_slice_eq(tide_proto_slice(retention->tenant), tenant))
            return retention;
    }
    return NULL;
}

/* ---- Time ---- */

/* Returns the oldest time that a retention of time_ms keeps at now_ms. */
static int64_t oldest_kept(int64_t time_ms, int64_t now_ms)
{
    return time_ms <= 0 || now_ms < INT64_MIN + time_ms ? INT64_MIN : now_ms - time_ms;
}

/* Returns the oldest time that is kept in blocks with the resolution of this one. */
static int64_t oldest_kept_like(const Backup__Retention *retention, const Store__BlockEntry *block,
                                int64_t now_ms)
{
    for (size_t i = 0; i < TIDE_RESOLUTIONS && i < retention->n_downsampled_ms; i++)
        if (tide_level_resolution_ms(block->level) == tide_resolutions_ms[i])
            return oldest_kept(retention->downsampled_ms[i], now_ms);
    return oldest_kept(retention->raw_ms, now_ms);
}

/* Returns whether a block has selected times from since_ms on that are before before_ms. */
static bool has_times_between(const struct check *check, const Store__BlockEntry *block,
                              int64_t since_ms, int64_t before_ms)
{
    const int64_t first_ms =
        tide_max_i64(since_ms, tide_max_i64(block->min_ms, check->selection.start_ms));
    const int64_t last_ms = tide_min_i64(block->max_ms, check->selection.end_ms);

    return first_ms <= last_ms && first_ms < before_ms;
}

/* Returns whether the target drops data of a block that the operator expects to get. */
static bool is_dropped_early(const struct check *check, const struct dataset *set,
                             const Store__BlockEntry *block)
{
    const int64_t target_ms = oldest_kept_like(set->target, block, set->now_ms);
    const int64_t source_ms =
        set->source == NULL ? target_ms : oldest_kept_like(set->source, block, set->now_ms);
    const int64_t taken_ms = oldest_kept(EXPIRY_LAG_MS, check->manifest->taken_ms);

    /* The operator has asked for these very times. That is not meant for Tidemark's own metrics,
     * which are kept only for days. */
    if (check->selection.start_ms > INT64_MIN &&
        !tide_slice_eq(set->tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
        return has_times_between(check, block, INT64_MIN, target_ms);
    if (set->source == NULL)
        return block->max_ms < oldest_kept_like(set->target, block, taken_ms);
    return has_times_between(check, block, source_ms, target_ms);
}

/* Returns whether a retention by selector may hide data of a block that the source would show. */
static bool may_be_hidden_early(const struct check *check, const struct dataset *set,
                                const Store__BlockEntry *block)
{
    int64_t source_ms;

    if (set->source == NULL)
        return false;
    source_ms = tide_max_i64(oldest_kept(set->source->selector_ms, set->now_ms),
                             oldest_kept_like(set->source, block, set->now_ms));
    return has_times_between(check, block, source_ms,
                             oldest_kept(set->target->selector_ms, set->now_ms));
}

static void check_times(struct check *check, const struct dataset *set)
{
    int64_t dropped_before_ms = INT64_MIN;
    char time[TIDE_RFC3339_TEXT_MAX];
    struct tide_diag what = {""};
    bool is_hidden = false;

    for (size_t i = 0; i < set->count; i++) {
        const Store__BlockEntry *block = set->blocks[i];

        if (is_dropped_early(check, set, block))
            dropped_before_ms =
                tide_max_i64(dropped_before_ms, oldest_kept_like(set->target, block, set->now_ms));
        is_hidden = is_hidden || may_be_hidden_early(check, set, block);
    }
    if (dropped_before_ms > INT64_MIN)
        tide_diag_set(&what, "the retention of the target would delete the data before %s",
                      tide_rfc3339_write(dropped_before_ms, 1000, 0, time));
    else if (is_hidden)
        tide_diag_set(
            &what, "a retention selector of the target would hide some series before %s",
            tide_rfc3339_write(oldest_kept(set->target->selector_ms, set->now_ms), 1000, 0, time));
    else
        return;
    notify(check, set, &what);
    check->objection_count++;
}

/* Removes the blocks whose selected data the target would delete at once. */
static void drop_expired(const struct check *check, struct dataset *set)
{
    struct tide_diag what = {""};
    size_t kept = 0;

    for (size_t i = 0; i < set->count; i++) {
        Store__BlockEntry *block = set->blocks[i];
        const int64_t last_ms = tide_min_i64(block->max_ms, check->selection.end_ms);

        if (last_ms >= oldest_kept_like(set->target, block, set->now_ms))
            set->blocks[kept++] = block;
    }
    if (kept == set->count)
        return;
    tide_diag_set(&what, "%zu of %zu blocks are older than the retention, and are left out",
                  set->count - kept, set->count);
    notify(check, set, &what);
    set->count = kept;
}

/* ---- Size ---- */

/* Returns the part of a block's size that counts for its shard, or 0 for an invalid entry. */
static uint64_t counted_bytes(const Store__BlockEntry *block)
{
    struct tide_block_entry entry;

    if (tide_block_entry_from_message(block, &entry) != TIDE_OK)
        return 0;
    return tide_block_part(&entry, entry.bytes);
}

static uint64_t stored_bytes(const Backup__Backup *listing, const struct dataset *set)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < listing->n_blocks; i++)
        if (listing->blocks[i]->signal == set->signal &&
            tide_slice_eq(tide_proto_slice(listing->blocks[i]->tenant), set->tenant))
            bytes += counted_bytes(listing->blocks[i]);
    return bytes;
}

/* Implements tide_backup_store.add for a dry run. */
static enum tide_err count_upload(void *context, const struct tide_backup_upload *upload,
                                  struct tide_slice block, struct tide_diag *diag)
{
    _Atomic uint64_t *bytes = context;

    (void)upload;
    (void)diag;
    /* Relaxed: the sum is read after the threads have ended. */
    atomic_fetch_add_explicit(bytes, block.len, memory_order_relaxed);
    return TIDE_OK;
}

/* Gets the size of the blocks that a restore would add, by writing and discarding them. */
static enum tide_err measure(const struct check *check, const struct dataset *set, uint64_t *out,
                             struct tide_diag *diag)
{
    _Atomic uint64_t bytes = 0;
    const struct tide_backup_store counter = {.context = (void *)&bytes, .add = count_upload};
    struct tide_backup_options options = *check->options;
    Backup__Backup part = *check->manifest;
    uint64_t items[TIDE_SIGNALS];
    enum tide_err err;

    options.store = &counter;
    options.bad_block = NULL; /* The restore itself reports them. */
    part.blocks = set->blocks;
    part.n_blocks = set->count;
    err = tide_backup_restore(&options, &part, check->target->sharding, check->target->as, items,
                              diag);
    *out = atomic_load_explicit(&bytes, memory_order_relaxed);
    return err;
}

static enum tide_err check_size(struct check *check, const struct dataset *set,
                                struct tide_diag *diag)
{
    const struct tide_backup_selection *selection = &check->selection;
    const uint64_t limit = set->target->bytes_max;
    const uint64_t stored = stored_bytes(check->target->listing, set);
    const uint64_t room = stored < limit ? limit - stored : 0;
    const uint64_t overhead =
        (uint64_t)check->target->sharding->routing.shard_count * SHARD_OVERHEAD_BYTES;
    uint64_t added = 0, added_max = 0;
    struct tide_diag what = {""};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(limit > 0);
    for (size_t i = 0; i < set->count; i++) {
        const Store__BlockEntry *block = set->blocks[i];

        added_max += counted_bytes(block) * GROWTH_FACTOR_MAX + overhead;
        if (selection->matcher_count == 0 && block->min_ms >= selection->start_ms &&
            block->max_ms <= selection->end_ms)
            added += counted_bytes(block);
    }
    if (added_max <= room)
        return TIDE_OK;
    if (added <= room) /* The blocks that are selected as a whole do not decide it. */
        err = measure(check, set, &added, diag);
    if (err != TIDE_OK || added <= room)
        return err;
    tide_diag_set(&what,
                  "the target has %" PRIu64 " bytes, and the restore would add %" PRIu64
                  ". Its retention size of %" PRIu64 " would then delete the oldest data",
                  stored, added, limit);
    notify(check, set, &what);
    check->objection_count++;
    return TIDE_OK;
}

/* ---- Both ---- */

/* Checks a dataset against a response of tide_backup_store.retention. */
static enum tide_err check_against(struct check *check, struct dataset *set,
                                   const Backup__Backup *report, struct tide_diag *diag)
{
    set->target = retention_find(report, set->tenant, set->signal);
    set->now_ms = report->taken_ms;
    if (set->target == NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the target has not reported its retention");
    if (!check->target->skips_expired)
        check_times(check, set);
    drop_expired(check, set);
    if (set->target->bytes_max == 0 || check->target->ignores_size_limit)
        return TIDE_OK;
    return check_size(check, set, diag);
}

static enum tide_err check_dataset(struct check *check, struct dataset *set, struct tide_diag *diag)
{
    const struct tide_backup_store *store = check->options->store;
    const Backup__Backup *report = NULL;
    struct tide_arena *arena = NULL;
    struct tide_buf bytes = {0};
    enum tide_err err = store->retention(store->context, set->tenant, &bytes, diag);

    if (err == TIDE_OK)
        report =
            tide_proto_read_new(&backup__backup__descriptor, tide_buf_view(&bytes), &arena, &err);
    if (report != NULL)
        err = check_against(check, set, report, diag);
    tide_arena_free(arena);
    tide_buf_deinit(&bytes);
    return err;
}

static int by_dataset(const void *a, const void *b)
{
    const Store__BlockEntry *x = *(Store__BlockEntry *const *)a;
    const Store__BlockEntry *y = *(Store__BlockEntry *const *)b;
    const int order = tide_slice_cmp(tide_proto_slice(x->tenant), tide_proto_slice(y->tenant));

    return order != 0 ? order : (x->signal > y->signal) - (x->signal < y->signal);
}

/* Returns the dataset with which a sorted list of blocks begins. */
static struct dataset first_dataset(const struct check *check, Store__BlockEntry **blocks,
                                    size_t count)
{
    const struct tide_slice tenant = tide_proto_slice(blocks[0]->tenant);
    struct dataset set = {.blocks = blocks,
                          .count = 1,
                          .signal = (enum tide_signal_id)blocks[0]->signal,
                          .tenant = check->target->as.len > 0 ? check->target->as : tenant};

    while (set.count < count && by_dataset(&blocks[0], &blocks[set.count]) == 0)
        set.count++;
    set.source = retention_find(check->manifest, tenant, set.signal);
    return set;
}

enum tide_err tide_backup_check_retention(const struct tide_backup_options *options,
                                          const struct tide_backup_target *target,
                                          Backup__Backup *manifest, struct tide_diag *diag)
{
    struct check check = {options, target, tide__backup_selection(options), manifest, 0};
    size_t selected = 0, kept = 0;

    for (size_t i = 0; i < manifest->n_blocks; i++) {
        if (manifest->blocks[i]->signal >= TIDE_SIGNALS)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the backup lists an invalid block");
        if (tide_backup_selects(options, manifest->blocks[i]))
            manifest->blocks[selected++] = manifest->blocks[i];
    }
    tide_sort(manifest->blocks, selected, sizeof(Store__BlockEntry *), by_dataset);
    for (size_t done = 0; done < selected;) {
        struct dataset set = first_dataset(&check, &manifest->blocks[done], selected - done);
        enum tide_err err;

        done += set.count;
        err = check_dataset(&check, &set, diag);
        if (err != TIDE_OK)
            return err;
        for (size_t i = 0; i < set.count; i++)
            manifest->blocks[kept++] = set.blocks[i];
    }
    manifest->n_blocks = kept;
    if (check.objection_count > 0)
        return tide_diag_err(diag, TIDE_ERR_LIMIT, "the retention of the target does not fit");
    if (selected > 0 && kept == 0)
        return tide_diag_err(diag, TIDE_ERR_TOO_OLD,
                             "all selected data is older than the retention of the target");
    return TIDE_OK;
}
