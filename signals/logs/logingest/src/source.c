/* The source of an ingester: pins its shards, and puts their heads and catalogs into a view. */
#include "logingest_private.h"

#include "tide/base/mem.h"

/* What a view borrows. */
struct read {
    struct tide_logs_select select; /* Without the time that is past the retention. */
    struct tide_pinned pinned;
    struct tide_selector_tombstones selectors;
    struct tide_push_snapshot *snapshots; /* One for each pinned shard. */
};

static void read_free(void *context)
{
    struct read *read = context;

    for (size_t i = 0; read->snapshots != NULL && i < read->pinned.count; i++)
        tide_push_snapshot_deinit(&read->snapshots[i]);
    tide_mem_free(read->snapshots);
    tide_selector_tombstones_release(&read->selectors);
    tide_pinned_release(&read->pinned);
    tide_mem_free(read);
}

struct filling {
    struct tide_logs_view *view;
    uint32_t shard;
    uint64_t sequence;
};

static void fill_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    const struct filling *filling = context;
    struct tide_tombstone placed = *tombstone;

    placed.shard = filling->shard;
    placed.index = filling->sequence;
    tide_logs_view_add_tombstone(filling->view, &placed);
}

enum tide_err tide__snapshot_fill(const struct tide_push_snapshot *snapshot, uint32_t shard,
                                  struct tide_logs_view *view)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < snapshot->count; i++) {
        struct tide_push_record *record = snapshot->records[i];
        struct filling filling = {view, shard, record->sequence};

        if (record->kind == TIDE_RECORD_TOMBSTONE)
            err = tide_catalog_decode(tide_push_record_bytes(record),
                                      &(struct tide_catalog_sink){&filling, NULL, fill_tombstone});
        else
            tide_logs_view_add_push(
                view, &(struct tide_logs_head_push){.bytes = tide_push_record_bytes(record),
                                                    .sequence = record->sequence,
                                                    .min_ns = record->min_ns,
                                                    .max_ns = record->max_ns,
                                                    .shard = shard,
                                                    .indexes = &record->indexes});
    }
    return err;
}

static enum tide_err pin(const struct tide_ingester_readiness *readiness,
                         const struct tide_logs_select *select, struct tide_pinned *out,
                         struct tide_diag *diag)
{
    struct tide_ingester *ingester = tide_ingester_readiness_get(readiness);
    const struct tide_pin_request request = {TIDE_SIGNAL_LOGS,
                                             select->tenant,
                                             select->shards,
                                             select->shard_count,
                                             select->start_ns / TIDE_NS_PER_MS,
                                             select->end_ns / TIDE_NS_PER_MS,
                                             select->reads_expired};

    if (ingester != NULL)
        return tide_ingester_pin(ingester, &request, select->limits, out, diag);
    tide_diag_set(diag, "the ingester has not opened its shards yet");
    return TIDE_ERR_UNAVAILABLE;
}

/* The catalog lists the tombstones of retention only for shards with blocks. */
static void add_selectors(const struct read *read, uint32_t shard, struct tide_logs_view *view)
{
    for (size_t i = 0; i < read->selectors.count; i++) {
        struct tide_tombstone tombstone = read->selectors.list[i];

        tombstone.shard = shard;
        if (tombstone.max_ms >= tide_logs_ms(read->select.start_ns))
            tide_logs_view_add_tombstone(view, &tombstone);
    }
}

/* Reads the heads before the catalogs, so that a push that is flushed meanwhile is not missed. */
static enum tide_err fill(struct read *read, struct tide_logs_view *view)
{
    const struct tide_catalog_sink *catalog = tide_logs_view_catalog(view);
    const int64_t min_ms = tide_logs_ms(read->select.start_ns),
                  max_ms = tide_logs_ms(read->select.end_ns);
    const struct tide_push_filter filter = {read->select.start_ns, read->select.end_ns,
                                            read->select.received_from_ms};
    struct tide_pinned *pinned = &read->pinned;
    enum tide_err err = tide_pinned_selectors(pinned, &read->selectors);

    read->snapshots = tide_mem_array(pinned->count, sizeof(*read->snapshots));
    if (read->snapshots == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_pinned_hold_blocks(pinned);
    tide_pinned_blocks_begin(pinned, min_ms, max_ms, catalog);
    for (size_t i = 0; err == TIDE_OK && i < pinned->count; i++) {
        struct tide_push_head *head = tide_pinned_head(pinned, i);
        struct tide_push_snapshot *snapshot = &read->snapshots[i];

        if (head != NULL)
            err = tide_push_snapshot_take(head, &filter, snapshot);
        if (head != NULL && err == TIDE_OK && read->select.received_from_ms > 0) {
            err = tide__flushed_take(head, &filter, snapshot);
            if (read->select.misses_late_entries != NULL &&
                tide__flushed_has_lost(head, read->select.received_from_ms))
                *read->select.misses_late_entries = true;
        }
        if (err != TIDE_OK || snapshot->count == 0)
            continue;
        err = tide__snapshot_fill(snapshot, tide_pinned_shard(pinned, i), view);
        add_selectors(read, tide_pinned_shard(pinned, i), view);
    }
    return err == TIDE_OK
               ? tide_pinned_blocks_end(pinned, &read->selectors, min_ms, max_ms, catalog)
               : err;
}

static enum tide_err view_open(const struct tide_ingester_readiness *readiness,
                               const struct tide_logs_select *select, struct tide_logs_view **out,
                               struct tide_diag *diag)
{
    struct read *read = tide_mem_new(sizeof(*read));
    enum tide_err err =
        read == NULL ? TIDE_ERR_NO_MEMORY : pin(readiness, select, &read->pinned, diag);

    if (err == TIDE_OK) {
        const struct logs *logs = tide_ingester_context(read->pinned.ingester, TIDE_SIGNAL_LOGS);
        const int64_t oldest_ns = tide_ms_first_ns(tide_pinned_oldest(&read->pinned));

        read->select = *select;
        if (select->start_ns < oldest_ns)
            read->select.start_ns = oldest_ns < select->end_ns ? oldest_ns : select->end_ns;
        err = tide_logs_view_new(&(struct tide_logs_view_options){.select = &read->select,
                                                                  .blocks = logs->blocks,
                                                                  .release = read_free,
                                                                  .context = read},
                                 out);
    }
    if (err != TIDE_OK) {
        if (read != NULL)
            read_free(read);
        return err;
    }
    err = fill(read, *out);
    if (err != TIDE_OK)
        tide_logs_view_free(*out);
    return err;
}

static enum tide_err scan(void *context, const struct tide_logs_select *select,
                          struct tide_logs_scan *out, struct tide_diag *diag)
{
    struct tide_logs_view *view;
    const enum tide_err err = view_open(context, select, &view, diag);

    return err == TIDE_OK ? tide_logs_view_scan(view, out, diag) : err;
}

static enum tide_err streams(void *context, const struct tide_logs_select *select,
                             tide_logs_stream_sink sink, void *sink_context, struct tide_diag *diag)
{
    struct tide_logs_view *view;
    const enum tide_err err = view_open(context, select, &view, diag);

    return err == TIDE_OK ? tide_logs_view_streams(view, sink, sink_context, diag) : err;
}

static enum tide_err labels(void *context, const struct tide_logs_select *select,
                            struct tide_slice name, tide_string_sink sink, void *sink_context,
                            struct tide_diag *diag)
{
    struct tide_logs_view *view;
    const enum tide_err err = view_open(context, select, &view, diag);

    return err == TIDE_OK ? tide_logs_view_labels(view, name, sink, sink_context, diag) : err;
}

static enum tide_err changes(void *context, const struct tide_logs_select *select, uint64_t since,
                             const struct tide_changes_sink *sink, struct tide_diag *diag)
{
    const int64_t min_ms = tide_logs_ms(select->start_ns), max_ms = tide_logs_ms(select->end_ns);
    struct tide_pinned pinned;
    const enum tide_err err = pin(context, select, &pinned, diag);
    int64_t oldest_ms;

    if (err != TIDE_OK)
        return err;
    oldest_ms = tide_pinned_oldest(&pinned);
    if (min_ms < oldest_ms) /* These lines may have expired since. */
        sink->take(sink->context, min_ms, oldest_ms <= max_ms ? oldest_ms - 1 : max_ms);
    for (size_t i = 0; i < pinned.count; i++) {
        struct tide_push_head *head = tide_pinned_head(&pinned, i);

        if (tide_pinned_changed(&pinned, i, since)) {
            sink->take(sink->context, min_ms, max_ms);
        } else if (head != NULL) {
            pthread_mutex_lock(&head->lock);
            tide_changes_since(&head->changes, since, min_ms, max_ms, sink);
            pthread_mutex_unlock(&head->lock);
        }
    }
    tide_pinned_release(&pinned);
    return TIDE_OK;
}

struct tide_logs_source
tide_logs_ingester_source_when_ready(struct tide_ingester_readiness *readiness)
{
    return (struct tide_logs_source){.context = readiness,
                                     .scan = scan,
                                     .streams = streams,
                                     .labels = labels,
                                     .changes = changes};
}

const struct tide_logs_source *tide_logs_ingester_source(const struct tide_ingester *ingester)
{
    const struct logs *logs = tide_ingester_context(ingester, TIDE_SIGNAL_LOGS);

    return &logs->source;
}
