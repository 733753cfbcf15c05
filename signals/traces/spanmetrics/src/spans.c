/* Counts the spans of a shard, and pairs the ends of calls. */
#include "state_private.h"

#include "tide/base/assert.h"

/* Bounds the memory that a push can ask for. */
#define SPANS_REMEMBERED_MAX 100000000u
/* Spans that are prefetched together. */
#define GROUP_SPANS 16u

/* The spans of one trace that are being counted. */
struct counting {
    struct tide_span_metrics *state;
    struct tide_trace_id trace_id;
    uint64_t seed;
    int64_t clock_ms;
    size_t spans_max, label_sets_max;
};

/* Returns the hash of some numbers in the byte order of x86-64 and arm64. */
static uint64_t hash_words(const uint64_t *words, size_t count, uint64_t seed)
{
    return tide_hash64((struct tide_slice){(const uint8_t *)words, count * sizeof(*words)}, seed);
}

/* Returns the time of the first sample that includes something that has ended at end_ms. */
static int64_t sample_time(const struct counting *c, int64_t end_ms)
{
    const bool is_timely = end_ms <= c->clock_ms && end_ms >= c->clock_ms - TIDE__LATE_MS;

    return tide__round_up(is_timely ? end_ms : c->clock_ms, c->state->interval_ms);
}

static struct call_end end_of(const struct tide_span *span)
{
    const int64_t end_ns = span->start_ns + span->duration_ns;

    return (struct call_end){.end_ms = end_ns / 1000000 + (end_ns % 1000000 > 0),
                             .duration_us = (uint64_t)span->duration_ns / 1000,
                             .bucket = tide__bucket_of(span->duration_ns),
                             .is_failed = span->status == TIDE_SPAN_STATUS_ERROR,
                             .is_messaging = span->kind == TIDE_SPAN_KIND_PRODUCER ||
                                             span->kind == TIDE_SPAN_KIND_CONSUMER};
}

/* Returns NULL if there is no memory. */
static struct label_set *label_set_of(const struct counting *c, struct tide_slice key)
{
    return tide__counts_label_set(&c->state->pending, key, c->label_sets_max);
}

/* Counts a span in the first histogram of a label set, which is NULL if there was no memory. The
 * slowest span of a batch becomes its exemplar. */
static enum tide_err observe(const struct counting *c, struct label_set *set,
                             const struct call_end *end)
{
    const struct cell cell = {sample_time(c, end->end_ms), 1, end->duration_us, end->bucket};

    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (set->exemplar.time_ms == 0 || end->duration_us > set->exemplar.duration_us)
        set->exemplar =
            (struct exemplar){.time_ms = end->end_ms < c->clock_ms ? end->end_ms : c->clock_ms,
                              .duration_us = end->duration_us,
                              .trace_id = c->trace_id,
                              .bucket = end->bucket};
    return tide__counts_add(&c->state->pending, set, cell);
}

/* ---- Calls ---- */

/* Counts a call at the end of its server. client is NULL if it is outside of the trace. */
static enum tide_err count_call(const struct counting *c, struct tide_slice client_service,
                                const struct call_end *client, struct tide_slice server_service,
                                const struct call_end *server)
{
    const enum connection connection = client == NULL ? CONNECTION_VIRTUAL
                                       : client->is_messaging || server->is_messaging
                                           ? CONNECTION_MESSAGING
                                           : CONNECTION_DIRECT;
    const struct key key = {KEY_CALL, (uint8_t)connection, 0, client_service, server_service};
    const int64_t time_ms = sample_time(c, server->end_ms);
    uint8_t room[TIDE__KEY_BYTES_MAX];
    struct label_set *set = label_set_of(c, tide__key_pack(&key, room));
    enum tide_err err = observe(c, set, server);

    if (err == TIDE_OK && client != NULL)
        err = tide__counts_add(&c->state->pending, set,
                               (struct cell){time_ms, 1, client->duration_us,
                                             (uint8_t)(TIDE__SLOT_CLIENT + client->bucket)});
    if (err == TIDE_OK && (server->is_failed || (client != NULL && client->is_failed)))
        err = tide__counts_add(&c->state->pending, set,
                               (struct cell){time_ms, 1, 0, TIDE__SLOT_FAILED});
    return err;
}

/* Returns the key of a client span. Until it arrives, the nth server that waits for it in a
 * generation has the key with this n, counted from 0. So none of them has to be searched for. */
static uint64_t call_key(const struct counting *c, uint64_t client_id, uint32_t nth)
{
    const uint64_t words[] = {c->trace_id.hi, c->trace_id.lo, client_id, nth};

    return hash_words(words, 4, c->seed);
}

static struct call_end *end_find(const struct generation *generation, uint64_t key)
{
    const size_t slot = tide__generation_find(generation, key);

    return slot == SIZE_MAX ? NULL : &generation->ends[slot];
}

/* Stores an end in the newer generation, in the place of any other with this key. */
static enum tide_err end_store(const struct counting *c, uint64_t key, struct tide_slice service,
                               struct call_end end)
{
    struct generation *newer = &c->state->calls.generations[0];
    uint32_t number = 0;
    size_t slot = 0;
    enum tide_err err = tide_symbols_add(&newer->services, service, &number);

    if (err == TIDE_OK)
        err = tide__window_add(&c->state->calls, key, c->clock_ms, &slot);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(number <= UINT16_MAX);
    end.service = (uint16_t)number;
    newer->ends[slot] = end;
    return TIDE_OK;
}

/* Counts the calls of the servers that wait for a client. The client stays, because it may have
 * more: a message has several consumers, and a proxy retries. */
static enum tide_err add_client(const struct counting *c, uint64_t id, struct tide_slice service,
                                const struct call_end *client)
{
    const uint64_t key = call_key(c, id, 0);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < 2; i++) {
        const struct generation *generation = &c->state->calls.generations[i];
        const struct call_end *first = end_find(generation, key);

        if (first != NULL && first->waiting == 0) /* Of clients with one id, the first counts. */
            return err;
        for (uint32_t n = 0; first != NULL && n < first->waiting && err == TIDE_OK; n++) {
            const struct call_end *server = end_find(generation, call_key(c, id, n));

            if (server != NULL)
                err = count_call(c, service, client,
                                 tide_symbols_text(&generation->services, server->service), server);
        }
    }
    return err == TIDE_OK ? end_store(c, key, service, *client) : err;
}

/* Counts the call of a server, or lets it wait for its client. */
static enum tide_err add_server(const struct counting *c, uint64_t parent_id,
                                struct tide_slice service, struct call_end server)
{
    const struct generation *generations = c->state->calls.generations;
    const uint64_t key = call_key(c, parent_id, 0);
    struct call_end *first = end_find(&generations[0], key);
    const struct call_end *client = first != NULL ? first : end_find(&generations[1], key);

    if (client != NULL && client->waiting == 0)
        return count_call(c,
                          tide_symbols_text(&generations[first == NULL].services, client->service),
                          client, service, &server);
    server.waiting = 1;
    return end_store(c, first == NULL ? key : call_key(c, parent_id, first->waiting++), service,
                     server);
}

static bool is_client(const struct tide_span *span)
{
    return span->kind == TIDE_SPAN_KIND_CLIENT || span->kind == TIDE_SPAN_KIND_PRODUCER;
}

static enum tide_err pair(const struct counting *c, const struct tide_span *span,
                          struct tide_slice service, const struct call_end *end)
{
    const bool is_server =
        span->kind == TIDE_SPAN_KIND_SERVER || span->kind == TIDE_SPAN_KIND_CONSUMER;

    if (span->kind == TIDE_SPAN_KIND_SERVER && span->parent_id == 0)
        return count_call(c, TIDE_SLICE("user"), NULL, service, end);
    if (!is_client(span) && (!is_server || span->parent_id == 0))
        return TIDE_OK;
    /* About half of all spans are clients or wait for one. */
    tide__window_advance(&c->state->calls, c->spans_max / 2, c->clock_ms);
    return is_client(span) ? add_client(c, span->id, service, end)
                           : add_server(c, span->parent_id, service, *end);
}

/* ---- Spans ---- */

/* A span whose memory is being prefetched. Cache misses take most of the time of counting, and this
 * way those of several spans overlap. */
struct prepared {
    uint64_t fingerprint;
    struct tide_slice key;
    struct label_set *set; /* NULL: it was not in the table. */
    uint8_t room[TIDE__KEY_BYTES_MAX];
};

static void prepare(const struct counting *c, const struct tide_span *span, struct prepared *out)
{
    const struct key key = {KEY_OPERATION, span->kind, span->status, span->resource->service,
                            span->name};
    const uint64_t words[] = {
        c->trace_id.hi,  c->trace_id.lo,           span->id,
        span->parent_id, (uint64_t)span->start_ns, (uint64_t)span->duration_ns};

    out->key = tide__key_pack(&key, out->room);
    out->fingerprint = tide_hash64(out->key, hash_words(words, 6, c->seed));
    tide__window_prefetch(&c->state->spans, out->fingerprint);
    if (is_client(span))
        tide__window_prefetch(&c->state->calls, call_key(c, span->id, 0));
}

static enum tide_err count_span(const struct counting *c, const struct tide_span *span,
                                const struct prepared *prepared)
{
    struct window *spans = &c->state->spans;
    const struct call_end end = end_of(span);
    size_t slot;
    enum tide_err err;

    if (tide__generation_find(&spans->generations[0], prepared->fingerprint) != SIZE_MAX ||
        tide__generation_find(&spans->generations[1], prepared->fingerprint) != SIZE_MAX)
        return TIDE_OK;
    tide__window_advance(spans, c->spans_max, c->clock_ms);
    err = tide__window_add(spans, prepared->fingerprint, c->clock_ms, &slot);
    if (err == TIDE_OK)
        err = observe(c, prepared->set != NULL ? prepared->set : label_set_of(c, prepared->key),
                      &end);
    return err == TIDE_OK ? pair(c, span, tide__key_service(prepared->key), &end) : err;
}

static enum tide_err count_group(const struct counting *c, const struct tide_span *spans,
                                 size_t count)
{
    struct prepared prepared[GROUP_SPANS];
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count; i++)
        prepare(c, &spans[i], &prepared[i]);
    for (size_t i = 0; i < count; i++)
        prepared[i].set = tide__counts_prefetch(&c->state->pending, prepared[i].key);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = count_span(c, &spans[i], &prepared[i]);
    return err;
}

static uint32_t at_most(uint32_t value, uint32_t max)
{
    return value < max ? value : max;
}

enum tide_err tide_span_metrics_add(struct tide_span_metrics *state,
                                    const struct tide_span_arrival *arrival,
                                    const struct tide_trace *trace)
{
    const struct tide_span_metrics_settings *settings = &arrival->settings;
    const uint32_t label_sets_max = at_most(settings->label_sets_max, TIDE__LABEL_SETS_MAX);
    const struct counting c = {
        .state = state,
        .trace_id = trace->id,
        .seed = arrival->identity_seed,
        .clock_ms = tide__clock_clamp(arrival->clock_ms),
        .spans_max = at_most(settings->spans_remembered, SPANS_REMEMBERED_MAX),
        /* The aggregating shard decides what overflows. This bound leaves room for a flood of new
         * names beside all that it has admitted. */
        .label_sets_max = at_most(2 * label_sets_max + 1000, TIDE__LABEL_SETS_MAX)};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(settings->interval_ms > 0);
    pthread_mutex_lock(&state->lock);
    state->interval_ms =
        (uint32_t)tide__round_up(at_most(settings->interval_ms, TIDE__INTERVAL_MS_MAX), 1000);
    state->label_sets_max = label_sets_max;
    for (size_t i = 0; err == TIDE_OK && i < trace->span_count; i += GROUP_SPANS)
        err =
            count_group(&c, &trace->spans[i],
                        trace->span_count - i < GROUP_SPANS ? trace->span_count - i : GROUP_SPANS);
    pthread_mutex_unlock(&state->lock);
    return err;
}
