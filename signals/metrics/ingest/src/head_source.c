/* Implements tide_source for the heads of all shards on this node. */
#include "ingest_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/model/label_collector.h"
#include "tide/model/presence.h"

static enum tide_err failed(struct tide_diag *diag, enum tide_err err, const char *what)
{
    return tide_diag_err(diag, err, "%s: %s", what,
                         err == TIDE_ERR_LIMIT
                             ? "more series or memory than a query may use "
                               "(query.max_fetched_series_per_query, query.max_memory_per_query)"
                             : tide_err_text(err));
}

/* ---- Pinned shards ---- */

static enum tide_err pin(const struct ingest *ingest, const struct tide_select *select,
                         const struct tide_query_limits *limits, struct tide_pinned *out,
                         struct tide_diag *diag)
{
    const struct tide_pin_request request = {
        TIDE_SIGNAL_METRICS, select->tenant,  select->shards, select->shard_count,
        select->mint_ms,     select->maxt_ms, false};

    return tide_ingester_pin(ingest->ingester, &request, limits, out, diag);
}

static void blocks_begin(struct tide_pinned *pinned, const struct tide_select *select)
{
    if (select->catalog != NULL)
        tide_pinned_blocks_begin(pinned, select->mint_ms, select->maxt_ms, select->catalog);
}

static enum tide_err blocks_end(const struct filter *filter, const struct tide_pinned *pinned,
                                const struct tide_select *select)
{
    return select->catalog == NULL
               ? TIDE_OK
               : tide_pinned_blocks_end(pinned, &filter->tombstones, select->mint_ms,
                                        select->maxt_ms, select->catalog);
}

/* ---- Selections and requests ---- */

/* Implements tide_source.select: the shards in order of their keys, so in order of identity,
 * since a key is the top bits of that. */
static enum tide_err source_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    struct tide_series_set **parts, *joined;

    struct tide_select own;
    struct filter filter;
    struct tide_pinned pinned;
    size_t part_count = 0, series = 0;
    enum tide_err err = pin(context, select, limits, &pinned, diag);

    if (err != TIDE_OK)
        return err;
    /* The blocks stay until the set is freed. That would make a lookup count as a running query. */
    if (select->catalog != NULL && select->wanted == NULL)
        tide_pinned_hold_blocks(&pinned);
    err = tide__filter_begin(context, select, &pinned, &filter);
    own = tide__filter_select(&filter, select);
    parts = tide_mem_array(pinned.count, sizeof(struct tide_series_set *));
    if (parts == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        blocks_begin(&pinned, select);
    for (size_t i = 0; err == TIDE_OK && i < pinned.count; i++) {
        struct tenant *tenant = tide_pinned_head(&pinned, i);

        if (tenant == NULL || select->wanted != NULL || (own.limit > 0 && series >= own.limit))
            continue;
        err = tide_head_select(tenant->head, &own, limits, &parts[part_count]);
        if (err == TIDE_OK)
            series += parts[part_count++]->count;
    }
    if (err == TIDE_OK)
        err = blocks_end(&filter, &pinned, select);

    if (err == TIDE_OK) {
        err = tide__series_set_join(parts, part_count, &pinned, &joined);
        if (err == TIDE_OK)
            err = tide__filter_apply(&filter, select, limits, joined, out);
        tide_selector_tombstones_release(&filter.tombstones);
        return err;
    }
    tide_selector_tombstones_release(&filter.tombstones);
    for (size_t i = 0; i < part_count; i++)
        parts[i]->ops->free(parts[i]);
    tide_mem_free(parts);
    tide_pinned_release(&pinned);
    return failed(diag, err, "selecting series");
}

/* Lists names or values of labels of one tenant in one shard. */
static enum tide_err give_strings(struct tide_head *head,
                                  const struct tide_source_request *source_request,
                                  const struct filter *filter, struct tide_query_limits *limits,
                                  struct tide_label_collector *listing)
{
    const struct tide_select own = tide__filter_select(filter, &source_request->select);
    struct tide_select present = source_request->select;
    struct tide_series_set *set, *visible;
    enum tide_err err;

    if (listing->stopped)
        return TIDE_OK;
    if (!filter->in_heads)
        return tide_head_list(head, &source_request->select, source_request->name, limits, listing);
    present.present = true;
    err = tide_head_select(head, &own, limits, &set);
    if (err == TIDE_OK)
        err = tide__filter_apply(filter, &present, limits, set, &visible);
    if (err != TIDE_OK)
        return err;
    err = tide_series_strings(visible, source_request->name, limits, tide_label_collector_emit,
                              listing);
    visible->ops->free(visible);
    return err == TIDE_OK ? listing->err : err;
}

/* Gives the exemplars of one tenant in one shard. */
static enum tide_err give_exemplars(struct tenant *tenant, const struct tide_select *select,
                                    const struct filter *filter, struct tide_query_limits *limits,
                                    struct tide_response_sink sink)
{
    struct tide_arena *arena = tide_arena_new(limits->memory_bytes_max);
    struct tide_series_exemplars *found;
    enum tide_err err = TIDE_ERR_NO_MEMORY;
    size_t count = 0;
    bool more = true;

    if (arena != NULL)
        err = tide__exemplars_find(tenant, select, limits, arena, &found, &count);
    for (size_t i = 0; err == TIDE_OK && more && i < count; i++) {
        err = tide_query_check(limits);
        for (size_t k = 0; err == TIDE_OK && more && k < found[i].count; k++) {
            const union tide_source_response answer = {
                .exemplar = {found[i].series, found[i].exemplars[k]}};

            if (!tide__filter_hides(filter, found[i].series, found[i].exemplars[k].ts_ms))
                more = sink.take(sink.context, &answer);
        }
    }
    tide_arena_free(arena);
    return err;
}

static void give_stats(struct tide_head *head, struct tide_response_sink sink)
{
    struct tide_head_stats stats;

    tide_head_stats(head, &stats);
    sink.take(sink.context, &(union tide_source_response){.stats = {.series = stats.series,
                                                                    .samples = stats.samples,
                                                                    .chunks = stats.chunks,
                                                                    .min_ms = stats.min_ms,
                                                                    .max_ms = stats.max_ms}});
}

/* Serves a request for one tenant in one shard. Names and values of labels go to the listing that
 * all shards share, everything else to the sink. */
static enum tide_err tenant_ask(struct tenant *tenant,
                                const struct tide_source_request *source_request,
                                const struct filter *filter, struct tide_query_limits *limits,
                                struct tide_label_collector *listing,
                                struct tide_response_sink sink)
{
    switch (source_request->kind) {
    case TIDE_REQUEST_LABELS:
        return give_strings(tenant->head, source_request, filter, limits, listing);
    case TIDE_REQUEST_EXEMPLARS:
        return give_exemplars(tenant, &source_request->select, filter, limits, sink);
    case TIDE_REQUEST_METADATA:
        return tide_metadata_table_each(atomic_load(&tenant->metadata), source_request->name, sink);
    case TIDE_REQUEST_STATS:
        give_stats(tenant->head, sink);
        return TIDE_OK;
    case TIDE_REQUEST_PAIRS:
        return tide_head_count_pairs(tenant->head, source_request->name, sink);
    case TIDE_REQUEST_DELAYS:
        sink.take(sink.context,
                  &(union tide_source_response){
                      .delays = tide_head_delays(tenant->head, tide_clock_mono_ms())});
        return TIDE_OK;
    default:
        return TIDE_ERR_UNSUPPORTED;
    }
}

/* Implements the sink of tide_pinned_arrivals(). */
static void give_arrivals(void *context, const struct tide_arrival *list, size_t count)
{
    const struct tide_response_sink *sink = context;
    const union tide_source_response response = {
        .delays = {.arrivals = list, .arrival_count = count, .clock_ms = tide_clock_wall_ms()}};

    sink->take(sink->context, &response);
}

/* Implements tide_source.request. */
static enum tide_err source_ask(void *context, const struct tide_source_request *source_request,
                                struct tide_query_limits *limits, struct tide_response_sink sink,
                                struct tide_diag *diag)
{
    struct tide_label_collector listing = {.sink = tide_response_text,
                                           .sink_context = &sink,
                                           .memory.limits = limits,
                                           .text_limit = source_request->text_limit};

    struct filter filter;
    struct tide_pinned pinned;
    enum tide_err err = pin(context, &source_request->select, limits, &pinned, diag);

    if (err != TIDE_OK)
        return err;
    err = tide__filter_begin(context, &source_request->select, &pinned, &filter);
    if (err == TIDE_OK)
        blocks_begin(&pinned, &source_request->select);
    for (size_t i = 0; err == TIDE_OK && i < pinned.count; i++)
        if (tide_pinned_head(&pinned, i) != NULL)
            err = tenant_ask(tide_pinned_head(&pinned, i), source_request, &filter, limits,
                             &listing, sink);
    if (err == TIDE_OK && source_request->kind == TIDE_REQUEST_DELAYS &&
        source_request->name.len > 0)
        tide_pinned_arrivals(&pinned, give_arrivals, &sink);
    if (err == TIDE_OK)
        err = blocks_end(&filter, &pinned, &source_request->select);

    tide_label_collector_deinit(&listing);
    tide_selector_tombstones_release(&filter.tombstones);
    tide_pinned_release(&pinned);
    return err == TIDE_OK ? TIDE_OK : failed(diag, err, "querying the heads");
}

/* Implements tide_source.changes. */
static enum tide_err source_changes(void *context, const struct tide_select *select, uint64_t since,
                                    const struct tide_query_limits *limits,
                                    const struct tide_changes_sink *sink, struct tide_diag *diag)
{
    struct tide_pinned pinned;
    enum tide_err err = pin(context, select, limits, &pinned, diag);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < pinned.count; i++) {
        const struct tenant *tenant = tide_pinned_head(&pinned, i);

        /* A tenant that is not there has changed if it was there before. */
        if (tide_pinned_changed(&pinned, i, since))
            sink->take(sink->context, select->mint_ms, select->maxt_ms);
        else if (tenant != NULL)
            tide_head_changes(tenant->head, since, select->mint_ms, select->maxt_ms, sink);
    }
    tide_pinned_release(&pinned);
    return TIDE_OK;
}

struct tide_source tide__source(struct ingest *ingest)
{
    return (struct tide_source){.context = ingest,
                                .select = source_select,
                                .request = source_ask,
                                .changes = source_changes};
}

const struct tide_source *tide_ingest_source(const struct tide_ingester *ingester)
{
    const struct ingest *ingest = tide_ingester_context(ingester, TIDE_SIGNAL_METRICS);

    return &ingest->source;
}
