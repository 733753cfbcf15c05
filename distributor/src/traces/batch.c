#include "batch_private.h"

#include "tide/base/mem.h"
#include "tide/base/units.h"
#include "tide/signal/owners.h"

struct entry {
    struct entry *next;
    struct tide_trace_id trace_id;
    struct tide_span span;
};

struct tide__traces_shard {
    struct entry *first, *last;
};

/* ---- Lifecycle ---- */

struct tide__traces_batch *tide__traces_batch_new(void)
{
    struct tide__traces_batch *batch = tide_mem_new(sizeof(*batch));

    if (batch == NULL)
        return NULL;
    batch->builder = tide_traces_builder_new();
    batch->encoder = tide_traces_encoder_new();
    if (tide__bulk_batch_init(&batch->base) && batch->builder != NULL && batch->encoder != NULL)
        return batch;
    tide__traces_batch_free(batch);
    return NULL;
}

void tide__traces_batch_free(struct tide__traces_batch *batch)
{
    if (batch == NULL)
        return;
    tide__bulk_batch_deinit(&batch->base);
    for (size_t i = 0; i < TIDE__TRACES_BUFFERS; i++)
        tide_buf_deinit(&batch->buffers[i]);
    tide_traces_builder_free(batch->builder);
    tide_traces_encoder_free(batch->encoder);
    tide_mem_free(batch);
}

void tide__traces_batch_clear(struct tide__traces_batch *batch)
{
    for (size_t i = 0; i < TIDE__TRACES_BUFFERS; i++)
        tide_buf_reset(&batch->buffers[i]);
    batch->problem.len = 0;
    batch->shards = NULL;
    batch->last = NULL;
    batch->owned = NULL;
    tide_traces_builder_reset(batch->builder);
}

/* ---- Resources and scopes ---- */

static struct tide_slice take(struct tide__traces_batch *batch, size_t buffer)
{
    return tide__bulk_take(&batch->base, &batch->buffers[buffer]);
}

const struct tide_span_resource *tide__traces_resource(struct tide__traces_batch *batch,
                                                       struct tide_span_resource resource)
{
    struct tide_span_resource *copy = tide__bulk_alloc(&batch->base, sizeof(*copy));

    resource.attributes = tide__bulk_copy(&batch->base, take(batch, TIDE__SPAN_ATTRIBUTES));
    if (batch->base.err != TIDE_OK)
        return NULL;
    resource.service = tide_span_service(resource.attributes);
    *copy = resource;
    return copy;
}

const struct tide_span_scope *tide__traces_scope(struct tide__traces_batch *batch,
                                                 struct tide_span_scope scope)
{
    struct tide_span_scope *copy = tide__bulk_alloc(&batch->base, sizeof(*copy));

    scope.attributes = tide__bulk_copy(&batch->base, take(batch, TIDE__SPAN_ATTRIBUTES));
    if (batch->base.err != TIDE_OK)
        return NULL;
    *copy = scope;
    return copy;
}

/* ---- Spans ---- */

void tide__traces_problem(struct tide__traces_batch *batch, const char *problem)
{
    if (batch->problem.len == 0)
        batch->problem = tide_slice_str(problem);
}

/* Returns the size of the resource and the scope of a span, as far as the span before it does not
 * have them. before may be NULL. */
static size_t shared_bytes(const struct tide_span *span, const struct tide_span *before)
{
    return (before != NULL && before->resource == span->resource
                ? 0
                : tide_span_resource_bytes(span->resource)) +
           (before != NULL && before->scope == span->scope ? 0
                                                           : tide_span_scope_bytes(span->scope));
}

/* Returns the kind of error of a span with the reason in `rejection`, or TIDE__CLIENT_ERROR_COUNT
 * if it has none. */
static enum tide__client_error check_span(struct tide__traces_batch *batch,
                                          struct tide_trace_id trace_id,
                                          const struct tide_span *span)
{
    const size_t bytes = tide_span_bytes(span) + shared_bytes(span, NULL);
    const size_t bytes_max = batch->base.rules.record_bytes_max;
    struct tide_diag *why = &batch->base.rejection;
    enum tide__client_error error;

    why->text[0] = '\0';
    if (trace_id.hi == 0 && trace_id.lo == 0)
        tide__traces_problem(batch, "the trace id is missing or 0");
    if (span->id == 0)
        tide__traces_problem(batch, "the span id is missing or 0");
    if (span->start_ns == 0)
        tide__traces_problem(batch, "the start time is missing");
    if (span->duration_ns > INT64_MAX - span->start_ns)
        tide__traces_problem(batch, "the end time is after the year 2262");
    if (batch->problem.len > 0) {
        tide_diag_set(why, "%.*s",
                      TIDE_SLICE_ARGS(tide_slice_cut_utf8(batch->problem, TIDE__SHOWN_BYTES_MAX)));
        return TIDE__CLIENT_ERROR_SPAN_INVALID;
    }
    error = tide__bulk_check_time(&batch->base, span->start_ns, "traces.retention");
    if (error != TIDE__CLIENT_ERROR_COUNT || bytes <= bytes_max)
        return error;
    tide_diag_set(
        why,
        "the span has %zu bytes with its resource and scope, more than %zu (limits.max_span_size)",
        bytes, bytes_max);
    batch->base.outcome->too_large++;
    return TIDE__CLIENT_ERROR_LIMIT;
}

static struct tide_slice owner_of(struct tide__traces_batch *batch,
                                  const struct tide_span_resource *resource)
{
    const struct tide_slice label = tide__owner_meter_label(batch->base.rules.meter);
    struct tide_reader attributes = tide_reader(resource->attributes);
    struct tide_owner_search search = {.is_final = false};
    struct tide_attribute attribute;

    if (resource == batch->owned)
        return batch->owner;
    while (!search.is_final && tide_attribute_next(&attributes, &attribute))
        if (attribute.value.type == TIDE_ATTRIBUTE_STRING)
            tide_owner_search_add(&search, label, attribute.key, attribute.value.bytes);
    batch->owned = resource;
    batch->owner = search.value;
    return search.value;
}

static void reject_span(struct tide__traces_batch *batch, const struct tide_span *span,
                        enum tide__client_error kind)
{
    struct tide__bulk_outcome *outcome = batch->base.outcome;

    outcome->client_errors.counts[kind]++;
    outcome->client_errors.rejected[kind]++;
    if (tide__bulk_charge(&batch->base, sizeof(struct entry)) && outcome->rejected++ == 0)
        tide_diag_set(&outcome->first, "span %llu (service \"%.*s\", name \"%.*s\"): %s",
                      (unsigned long long)outcome->accepted + 1,
                      TIDE_SLICE_ARGS(
                          tide_slice_cut_utf8(span->resource->service, TIDE__SHOWN_BYTES_MAX / 4)),
                      TIDE_SLICE_ARGS(tide_slice_cut_utf8(span->name, TIDE__SHOWN_BYTES_MAX / 4)),
                      batch->base.rejection.text);
}

/* Returns the list of the shard of a trace, or NULL if the request has failed. */
static struct tide__traces_shard *shard_of(struct tide__traces_batch *batch,
                                           struct tide_trace_id trace_id)
{
    const struct tide__bulk_rules *rules = &batch->base.rules;

    if (batch->shards == NULL)
        batch->shards =
            tide_arena_new_array(batch->base.arena, rules->routing->count, sizeof(*batch->shards));
    if (batch->shards != NULL)
        return &batch->shards[tide_tenant_routing_find(
            rules->routing, tide_trace_id_key(trace_id, rules->identity_seed))];
    tide__bulk_fail(&batch->base, TIDE_ERR_NO_MEMORY);
    return NULL;
}

static void accept_span(struct tide__traces_batch *batch, struct tide_trace_id trace_id,
                        const struct tide_span *span)
{
    struct tide__bulk_batch *base = &batch->base;
    struct tide__traces_shard *shard = shard_of(batch, trace_id);
    struct entry *entry = tide__bulk_alloc(base, sizeof(*entry));

    if (entry == NULL)
        return;
    *entry = (struct entry){.trace_id = trace_id, .span = *span};
    entry->span.attributes = tide__bulk_copy(base, span->attributes);
    entry->span.events = tide__bulk_copy(base, span->events);
    entry->span.links = tide__bulk_copy(base, span->links);
    /* Each push has the resources and scopes of its spans, and the builder reads them for each
     * span. */
    (void)tide__bulk_charge(
        base, shared_bytes(span, shard->last != NULL ? &shard->last->span : NULL) / 2 +
                  shared_bytes(span, NULL) / 64);
    *(shard->last != NULL ? &shard->last->next : &shard->first) = entry;
    shard->last = entry;
    base->outcome->accepted++;
    base->outcome->bytes += tide_span_bytes(span) + shared_bytes(span, batch->last);
    batch->last = &entry->span;
}

void tide__traces_span(struct tide__traces_batch *batch, struct tide_trace_id trace_id,
                       struct tide_span *span)
{
    enum tide__client_error error;

    span->attributes = take(batch, TIDE__SPAN_ATTRIBUTES);
    span->events = take(batch, TIDE__SPAN_EVENTS);
    span->links = take(batch, TIDE__SPAN_LINKS);
    if (batch->base.err != TIDE_OK)
        return;
    error = check_span(batch, trace_id, span);
    if (error == TIDE__CLIENT_ERROR_COUNT && tide__bulk_needs_owner(&batch->base) &&
        !tide__bulk_is_within_share(&batch->base, owner_of(batch, span->resource), span->start_ns,
                                    tide_span_bytes(span) + shared_bytes(span, batch->last)))
        error = TIDE__CLIENT_ERROR_LIMIT;
    if (error == TIDE__CLIENT_ERROR_COUNT)
        accept_span(batch, trace_id, span);
    else
        reject_span(batch, span, error);
    batch->problem.len = 0;
}

/* ---- Pushes ---- */

static enum tide_err end_push(struct tide__traces_batch *batch, uint32_t shard,
                              tide__bulk_push_sink sink, void *context)
{
    const struct tide__bulk_rules *rules = &batch->base.rules;
    struct tide_buf bytes = {0};
    enum tide_err err =
        tide_traces_push_encode(rules->tenant, rules->now_ns / TIDE_NS_PER_MS, rules->identity_seed,
                                batch->span_metrics, batch->builder, batch->encoder, &bytes);

    if (err == TIDE_OK)
        err = sink(context, shard, &bytes);
    tide_buf_deinit(&bytes);
    return err;
}

/* Counts the duplicates among the spans that were added to the builder. */
static enum tide_err count_repeated(const struct tide__traces_batch *batch, size_t added)
{
    const struct tide_trace *traces = NULL;
    size_t count = 0;
    const enum tide_err err = tide_traces_builder_finish(batch->builder, &traces, &count);

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        added -= traces[i].span_count;
    batch->base.outcome->repeated += added;
    return err;
}

enum tide_err tide__traces_batch_encode(struct tide__traces_batch *batch, tide__bulk_push_sink sink,
                                        void *context)
{
    const struct tide_tenant_routing *routing = batch->base.rules.routing;
    enum tide_err err = TIDE_OK;
    size_t added = 0;

    for (uint32_t i = 0; batch->shards != NULL && i < routing->count; i++) {
        for (const struct entry *entry = batch->shards[i].first; err == TIDE_OK && entry != NULL;
             entry = entry->next) {
            err = tide_traces_builder_add(batch->builder, entry->trace_id, &entry->span);
            added++;
            if (err != TIDE_OK ||
                (entry->next != NULL &&
                 tide_traces_builder_bytes(batch->builder) < TIDE_TRACES_PUSH_BYTES_TARGET))
                continue;
            err = count_repeated(batch, added);
            added = 0;
            if (err == TIDE_OK)
                err = end_push(batch, routing->shards[i].shard, sink, context);
        }
    }
    return err;
}

/* Adds the traces of the open chunk that have one of these keys to the builder. */
static enum tide_err add_traces(struct tide__traces_batch *batch,
                                struct tide_traces_decoder *decoder, struct tide_key_range keys)
{
    size_t count;
    const struct tide_trace_fragment *fragments = tide_traces_decoder_fragments(decoder, &count);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_trace_id id = fragments[i].id;
        struct tide_trace trace;

        if (!tide_keys_have(keys, tide_trace_id_key(id, batch->base.rules.identity_seed)))
            continue;
        err =
            tide_traces_decoder_trace(decoder, i, TIDE_SPAN_COLUMNS_ALL, &trace, batch->base.diag);
        for (size_t k = 0; err == TIDE_OK && k < trace.span_count; k++)
            err = tide_traces_builder_add(batch->builder, id, &trace.spans[k]);
    }
    return err;
}

enum tide_err tide__traces_reroute(struct tide__bulk_batch *base, struct tide_slice bytes,
                                   tide__bulk_push_sink sink, void *context)
{
    struct tide__traces_batch *batch = (struct tide__traces_batch *)base;
    const struct tide_tenant_routing *routing = base->rules.routing;
    struct tide_traces_decoder *decoder;
    struct tide_traces_push push;
    enum tide_err err = tide_traces_push_read(bytes, &push, base->diag);

    if (err != TIDE_OK)
        return err;
    batch->span_metrics = push.span_metrics;
    decoder = tide_traces_decoder_new();
    err = decoder == NULL ? TIDE_ERR_NO_MEMORY
                          : tide_traces_decoder_open(decoder, push.chunk, base->diag);
    for (uint32_t i = tide_tenant_routing_find(routing, push.keys.first);
         err == TIDE_OK && i <= tide_tenant_routing_find(routing, push.keys.last); i++) {
        err = add_traces(batch, decoder, routing->shards[i].keys);
        if (err == TIDE_OK && tide_traces_builder_bytes(batch->builder) > 0)
            err = end_push(batch, routing->shards[i].shard, sink, context);
    }
    tide_traces_decoder_free(decoder);
    return err;
}
