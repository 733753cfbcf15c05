/* The source of an ingester: scans, lookups by id, and operations. */
#include "reader_private.h"

#include "tide/base/mem.h"
#include "tide/base/thread.h"

/* The operations of this many blocks are requested from a remote store at a time. */
#define OPEN_AHEAD 64u

/* Gets the ingester, and makes this thread's waits obey the query until end() is called. */
static enum tide_err begin(void *readiness, const struct tide_traces_select *select,
                           struct tide_ingester **ingester, struct tide_waiter *outer,
                           struct tide_diag *diag)
{
    *outer = tide_waiter_set(tide_query_waiter(select->limits));
    *ingester = tide_ingester_readiness_get(readiness);
    if (*ingester != NULL)
        return TIDE_OK;
    tide_diag_set(diag, "the ingester has not opened its shards yet");
    return TIDE_ERR_UNAVAILABLE;
}

static enum tide_err end(struct tide_waiter outer, enum tide_err err)
{
    (void)tide_waiter_set(outer);
    return err;
}

static enum tide_err scan(void *context, const struct tide_traces_select *select,
                          struct tide_traces_scan *out, struct tide_diag *diag)
{
    struct tide_ingester *ingester;
    struct tide_waiter outer;
    const enum tide_err err = begin(context, select, &ingester, &outer, diag);

    return end(outer, err == TIDE_OK ? tide__scan_open(ingester, select, out, diag) : err);
}

/* ---- Lookups ---- */

/* Finds the shard of a key among the selected ones. Returns false if none of them has it. */
static bool find_shard(struct tide_ingester *ingester, const struct tide_traces_select *select,
                       uint32_t key, uint32_t *out)
{
    const struct tide_query_shards *expected =
        select->limits == NULL ? NULL : &select->limits->expected;
    const struct tide_routing routing = tide_ingester_routing(ingester);
    const uint32_t tenant_hash = tide_tenant_hash(tide_policy_tenant_name(select->tenant));

    /* Without a cluster map, pinning fails. */
    *out = routing.shard_count == 0 ? 0 : tide_routing_shard(&routing, tenant_hash, key);
    /* Around a split, the querier's routing counts. Pinning checks it. */
    for (size_t i = 0; expected != NULL && i < expected->count; i++)
        if (tide_keys_have(tide_shard_range_keys(&expected->ranges[i], tenant_hash), key))
            *out = expected->shards[i];
    for (size_t i = 0; select->shards != NULL && i < select->shard_count; i++)
        if (select->shards[i] == *out)
            return true;
    return select->shards == NULL || routing.shard_count == 0;
}

struct found {
    tide_trace_sink sink;
    void *context;
    int64_t min_ns, max_ns; /* The starts of the trace's spans; all times until it is found. */
};

static enum tide_err pass_trace(void *context, const struct tide_trace *trace)
{
    struct found *found = context;

    found->min_ns = trace->spans[0].start_ns;
    found->max_ns = trace->spans[trace->span_count - 1].start_ns;
    return found->sink(found->context, trace);
}

/* Which damaged blocks matter is known only when the others have told the time of the trace. */
static enum tide_err read_trace(struct view *view, struct tide_trace_id id, struct found *found,
                                struct tide_diag *diag)
{
    const struct tide_traces_index_view *catalog = &view->shards[0].catalog;
    enum tide_err *damages = view->damages = tide_mem_array(catalog->block_count, sizeof(*damages));
    void *reader = NULL;
    enum tide_err err;

    if (damages == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__reader_begin(&reader, &view->shards[0], pass_trace, found, diag);
    if (err == TIDE_OK)
        err = tide__reader_finish(reader, tide__plan_lookup(reader, id));
    for (size_t i = 0; err == TIDE_OK && i < catalog->block_count; i++) {
        const struct tide_block_entry *entry = &catalog->blocks[i].entry;

        if (damages[i] != TIDE_OK && tide_traces_block_is_near(entry, found->min_ns, found->max_ns))
            err = tide_block_failure(entry, damages[i], "", view->select.limits, diag);
    }
    tide__reader_free(reader);
    tide_mem_free(damages);
    return err;
}

static enum tide_err lookup_in(struct tide_ingester *ingester, struct tide_traces_select select,
                               struct tide_trace_id id, tide_trace_sink sink, void *context,
                               struct tide_diag *diag)
{
    const uint32_t key = tide_trace_id_key(id, tide_ingester_identity_seed(ingester));
    struct view view;
    uint32_t shard, shard_now;
    enum tide_err err;

    if (!find_shard(ingester, &select, key, &shard))
        return TIDE_OK;
    select.shards = &shard;
    select.shard_count = 1;
    select.start_ns = 0;
    select.end_ns = INT64_MAX;
    select.hints.condition_count = 0;
    select.hints.ignores_other_spans = false;
    err = tide__view_open(ingester, &select, true, &view, diag);
    /* A single process may have split the shard before it was pinned. */
    if (err == TIDE_OK && !find_shard(ingester, &select, key, &shard_now))
        err = tide_diag_err(diag, TIDE_ERR_STALE_ROUTING, "shard %u: it is being split", shard);
    if (err == TIDE_OK && view.pinned.count > 0)
        err = read_trace(&view, id, &(struct found){sink, context, 0, INT64_MAX}, diag);
    tide__view_close(&view);
    return err;
}

static enum tide_err lookup(void *context, const struct tide_traces_select *select,
                            struct tide_trace_id id, tide_trace_sink sink, void *sink_context,
                            struct tide_diag *diag)
{
    struct tide_ingester *ingester;
    struct tide_waiter outer;
    const enum tide_err err = begin(context, select, &ingester, &outer, diag);

    return end(outer,
               err == TIDE_OK ? lookup_in(ingester, *select, id, sink, sink_context, diag) : err);
}

/* ---- Operations ---- */

struct listing {
    struct tide_slice service;
    tide_span_operation_sink sink;
    void *context;
    enum tide_err sink_err; /* So that it is not taken for a failure of a block. */
    struct tide_diag *diag;
    uint64_t *damaged_blocks; /* As in tide_traces_select. */
};

static enum tide_err pass_operation(void *context, const struct tide_span_operation *operation)
{
    struct listing *listing = context;

    if (listing->service.len == 0 || tide_slice_eq(operation->service, listing->service))
        listing->sink_err = listing->sink(listing->context, operation);
    return listing->sink_err;
}

static enum tide_err list_head(const struct shard_view *shard, struct listing *listing)
{
    struct tide_traces_decoder *decoder;
    size_t first = 0, covered = 0;
    enum tide_err err = TIDE_OK;

    while (first < shard->head.count && !tide__view_scans_record(shard, (uint32_t)first))
        first++;
    if (first == shard->head.count)
        return TIDE_OK;
    decoder = tide_traces_decoder_new();
    if (decoder == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* The head's index also has the operations of deleted pushes. */
    if (shard->deletion_count == 0 || !shard->deletions[0].is_in_head)
        err = tide__head_index_operations(shard->head_index, &shard->head, decoder, pass_operation,
                                          listing, &covered, listing->diag);
    for (size_t i = covered; err == TIDE_OK && i < shard->head.count; i++) {
        if (!tide__view_scans_record(shard, (uint32_t)i))
            continue;
        err = tide_traces_decoder_open(decoder, tide__push_of(shard->head.records[i]).chunk,
                                       listing->diag);
        if (err == TIDE_OK)
            err = tide_traces_decoder_operations(decoder, pass_operation, listing, listing->diag);
    }
    tide_traces_decoder_free(decoder);
    return err;
}

static enum tide_err list_block(const struct shard_view *shard, uint32_t block,
                                struct listing *listing)
{
    struct tide_block_index_reader reader;
    struct tide_diag cause = {{0}};
    enum tide_err err = tide__view_open_block(shard, block, &reader, &cause);

    if (err == TIDE_OK)
        err = tide_traces_block_operations(&reader, listing->service, pass_operation, listing);
    tide_blockfile_unref(reader.block);
    if (listing->sink_err == TIDE_OK && listing->damaged_blocks != NULL && tide__is_damage(err)) {
        ++*listing->damaged_blocks;
        return TIDE_OK;
    }
    return listing->sink_err != TIDE_OK
               ? listing->sink_err
               : tide__view_failure(shard, block, err, &cause, listing->diag);
}

static enum tide_err skip_operation(void *context, const struct tide_span_operation *operation)
{
    (void)context;
    (void)operation;
    return TIDE_OK;
}

struct prefetch {
    const struct shard_view *shard;
    uint32_t first;
    struct tide_slice service;
};

/* Brings the operations of a block into the cache. Errors are left to the read that follows. */
static bool prefetch_block(void *context, size_t i)
{
    const struct prefetch *prefetch = context;
    const uint32_t block = prefetch->first + (uint32_t)i;
    uint64_t damaged = 0;

    if (tide__view_scans_block(prefetch->shard, block))
        (void)list_block(prefetch->shard, block,
                         &(struct listing){.service = prefetch->service,
                                           .sink = skip_operation,
                                           .damaged_blocks = &damaged});
    return true;
}

static enum tide_err list_shard(const struct shard_view *shard, struct listing *listing)
{
    const uint32_t count = (uint32_t)shard->catalog.block_count;
    enum tide_err err = list_head(shard, listing);

    for (uint32_t i = 0, prefetched = 0; err == TIDE_OK && i < count; i++) {
        const uint64_t waits = tide_waiter_waits();

        if (tide__view_scans_block(shard, i))
            err = list_block(shard, i, listing);
        if (err == TIDE_OK && tide_waiter_waits() != waits && i >= prefetched) {
            prefetched = count - i > OPEN_AHEAD ? i + OPEN_AHEAD : count;
            tide_thread_parallel_for(&tide_thread_pool_io, prefetched - i - 1, prefetch_block,
                                     &(struct prefetch){shard, i + 1, listing->service});
        }
    }
    return err;
}

static enum tide_err pass_span_operations(void *listing, const struct tide_trace *trace)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < trace->span_count; i++) {
        const struct tide_span *span = &trace->spans[i];

        err = pass_operation(listing, &(struct tide_span_operation){span->resource->service,
                                                                    span->name, span->kind});
    }
    return err;
}

/* No dictionary is read under a policy. The sink only tells the scan not to join traces. */
static enum tide_err skip_attribute(void *context, enum tide_attribute_place place,
                                    const struct tide_attribute *attribute)
{
    (void)context;
    (void)place;
    (void)attribute;
    return TIDE_OK;
}

/* Lists the operations of a restricted tenant from its spans, because the indexes of operations do
 * not have the resources. */
static enum tide_err scan_operations(struct tide_ingester *ingester,
                                     struct tide_traces_select select, struct listing *listing)
{
    struct tide_traces_scan parts;
    struct tide_traces_part part;
    void *scratch = NULL;
    enum tide_err err;

    select.hints = (struct tide_traces_hints){.attribute_sink = skip_attribute};
    err = tide__scan_open(ingester, &select, &parts, listing->diag);
    if (err != TIDE_OK)
        return err;
    while (err == TIDE_OK) {
        err = parts.next(parts.state, &part, listing->diag);
        if (err == TIDE_OK)
            err = parts.read(parts.state, &part, &scratch, pass_span_operations, listing,
                             listing->diag);
    }
    parts.scratch_free(scratch);
    parts.close(parts.state);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err operations(void *context, const struct tide_traces_select *select,
                                struct tide_slice service, tide_span_operation_sink sink,
                                void *sink_context, struct tide_diag *diag)
{
    struct listing listing = {service, sink, sink_context, TIDE_OK, diag, select->damaged_blocks};
    struct tide_ingester *ingester;
    struct tide_waiter outer;
    struct view view;
    enum tide_err err = begin(context, select, &ingester, &outer, diag);

    if (err != TIDE_OK)
        return end(outer, err);
    if (tide_policy_restricts(select->tenant))
        return end(outer, scan_operations(ingester, *select, &listing));
    err = tide__view_open(ingester, select, false, &view, diag);
    for (size_t i = 0; err == TIDE_OK && i < view.pinned.count; i++)
        err = list_shard(&view.shards[i], &listing);
    tide__view_close(&view);
    return end(outer, err);
}

static uint32_t key_of(void *context, struct tide_trace_id id)
{
    return tide_trace_id_key(id, tide_ingester_identity_seed(tide_ingester_readiness_get(context)));
}

struct tide_traces_source
tide_traces_ingester_source_when_ready(struct tide_ingester_readiness *readiness)
{
    return (struct tide_traces_source){readiness, scan, lookup, operations, key_of};
}

const struct tide_traces_source *tide_traces_ingester_source(const struct tide_ingester *ingester)
{
    const struct traces *traces = tide_ingester_context(ingester, TIDE_SIGNAL_TRACES);

    return &traces->source;
}
