/* Passes committed entries to the application.
 * A damaged entry is skipped. All replicas have the same bytes and do the same checks, so all of
 * them skip it. An intact entry that this program cannot apply was written by a newer version: the
 * group stops before it and gives up leadership, and a newer version continues from there. While
 * memory is short or the application has paused, no entry is begun. */
#include "node_private.h"

#include "tide/base/assert.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

TIDE_COUNTER(applied_total, "tide_raft_applied_entries_total", "", "Raft log entries applied.");
TIDE_COUNTER(skipped_total, "tide_raft_skipped_entries_total", "",
             "Corrupted Raft log entries that all replicas skipped.");

/* Returns whether the application can apply all items of an entry. Checked before the first one is
 * applied. */
static bool is_readable(const struct tide_raft_group *group, const struct tide__payload *payload,
                        struct tide_reader rest)
{
    const struct tide_raft_app *app = &group->app;
    struct tide_slice item;

    if (app->readable == NULL)
        return true;
    for (uint32_t i = 0; i < payload->item_count; i++)
        if (!app->readable(app->context, tide_buf_view(&payload->items[i].data)))
            return false;
    while (tide__payload_next(&rest, &item) == TIDE_OK)
        if (!app->readable(app->context, item))
            return false;
    return true;
}

/* Applies all items of an entry. ours: the entry was proposed by this process, and its tokens have
 * not been used yet. */
static enum tide_err apply_items(struct tide_raft_group *group, uint64_t index,
                                 const struct tide__payload *payload, struct tide_reader rest,
                                 bool ours)
{
    const struct tide_raft_app *app = &group->app;
    enum tide_err err = TIDE_OK;
    struct tide_slice item;

    for (uint32_t i = 0; i < payload->item_count; i++) {
        const struct tide__item *own = &payload->items[i];
        struct tide__item unused = {.token = ours ? own->token : NULL};

        if (ours)
            tide__queue_bytes_add(group, -(int64_t)own->data.len);
        if (err == TIDE_OK)
            err = app->apply(app->context, index, tide_buf_view(&own->data), unused.token);
        if (err != TIDE_OK && ours)
            tide__proposals_failed(group, &unused, 1, TIDE_ERR_UNAVAILABLE);
    }
    while (err == TIDE_OK && tide__payload_next(&rest, &item) == TIDE_OK)
        err = app->apply(app->context, index, item, NULL);
    return err;
}

static void skip(struct tide_raft_group *group, uint64_t index, const struct tide__payload *payload,
                 bool ours)
{
    struct tide_buf bytes = {0};

    tide_metric_add(&skipped_total, 1);
    tide_log(TIDE_LOG_ERROR, "raft", "skipped a corrupted Raft log entry; all replicas skip it",
             "group=%u index=%llu bytes=%zu", (unsigned)group->id, (unsigned long long)index,
             payload->bytes);
    for (uint32_t i = 0; i < payload->part_count; i++)
        tide_buf_slice(&bytes, payload->parts[i]);
    if (group->app.skipped != NULL && tide_buf_ok(&bytes) == TIDE_OK)
        group->app.skipped(group->app.context, index, tide_buf_view(&bytes));
    tide_buf_deinit(&bytes);
    if (ours)
        tide__proposals_fail_first(group, TIDE_ERR_CORRUPT);
}

/* Records that the replica stops before this entry. The consequences follow later, because the core
 * is still running. */
static void stop(struct tide_raft_group *group, uint64_t index, enum tide_err err)
{
    atomic_store_explicit(&group->stopped_index, index, memory_order_relaxed);
    tide_log(TIDE_LOG_ERROR, "raft",
             "stopped a replica: a newer version of Tidemark is needed to apply the next log entry",
             "group=%u index=%llu error=%s", (unsigned)group->id, (unsigned long long)index,
             tide_err_text(err));
}

static enum tide_err apply_command(struct tide_raft_group *group, uint64_t index,
                                   const struct tide__entry *entry)
{
    struct tide_reader items;
    const bool broken = tide__payload_open(entry->payload, &items) != TIDE_OK;
    enum tide_err err;
    bool ours;

    if (!broken && !is_readable(group, entry->payload, items))
        return TIDE_ERR_NEWER;
    ours = tide__proposals_arrived(group, index, entry->term);
    if (broken) {
        skip(group, index, entry->payload, ours);
        return TIDE_OK;
    }
    if (!group->attached) /* The watchdog observes only loops. */
        return apply_items(group, index, entry->payload, items, false);
    atomic_store_explicit(&group->loop->is_applying, true, memory_order_release);
    err = apply_items(group, index, entry->payload, items, ours);
    atomic_store_explicit(&group->loop->is_applying, false, memory_order_relaxed);
    if (ours)
        tide__proposals_pop(group);
    return err;
}

bool tide__apply_entry(void *context, uint64_t index, const struct tide__entry *entry)
{
    struct tide_raft_group *group = context;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(index == group->applied + 1);
    if (atomic_load_explicit(&group->stopped_index, memory_order_relaxed) != 0)
        return false;
    group->starved = !tide_mem_is_available() ||
                     (group->app.paused != NULL && group->app.paused(group->app.context));
    if (group->starved)
        return false;
    if (group->app.note_term != NULL)
        group->app.note_term(group->app.context, entry->term);
    if (entry->type == TIDE__ENTRY_COMMAND)
        err = apply_command(group, index, entry);
    else /* It may have replaced a proposal, and be the last entry that this replica gets. */
        (void)tide__proposals_arrived(group, index, entry->term);
    if (err != TIDE_OK) {
        stop(group, index, err);
        return false;
    }
    /* No proposer waits for an entry that has passed. */
    TIDE_ASSERT(group->pending_front == group->pending_count ||
                group->pending[group->pending_front].index > index);
    group->applied = index;
    group->applied_term = entry->term;
    group->applied_some = true;
    tide_metric_add(&applied_total, 1);
    tide__sizes_add(group, index, entry->payload->bytes);
    return true;
}

void tide__replay(struct tide_raft_group *group, uint64_t end)
{
    struct tide__wal *wal = group->node->wal;
    struct tide__db_reader *reader;
    struct tide__entry entry;
    bool more = true;

    TIDE_ASSERT(!group->attached);
    if (group->applied + 1 >= end || tide__wal_reader_open(wal, group->generation, group->id,
                                                           group->applied + 1, &reader) != TIDE_OK)
        return;
    tide_mem_nofail(true);
    while (more && group->applied + 1 < end &&
           tide__db_reader_next(reader, &entry, NULL) == TIDE_OK) {
        more = tide__apply_entry(group, group->applied + 1, &entry);
        tide__payload_unref(entry.payload);
    }
    tide_mem_nofail(false);
    group->starved = false;
    tide__wal_reader_close(wal, reader);
}
