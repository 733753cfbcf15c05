/* Pairs the ends of calls for the service graph. Services are packed: tide__service_pack().
 *
 * Two kinds of ends are deferred, because a count cannot be taken back. A server waits until its
 * sample is due, for a client with its own id, which B3 propagation gives it. A client that names
 * its peer waits for a server, and without one it has called an external service. */
#include "counting_private.h"

#include "tide/base/assert.h"

/* How long a client waits for its server. Tempo's default. */
#define PEER_WAIT_MS 10000
/* The memory of deferred ends, for each remembered span. */
#define DEFERRED_BYTES_PER_SPAN 16u
#define DEFERRED_BYTES_MIN 4096u

/* ---- Counting ---- */

/* Counts a call at the end of its server. client is NULL if it is outside of the trace. */
static enum tide_err count_call(const struct counting *c, enum connection connection,
                                struct tide_slice client_service, const struct call_end *client,
                                struct tide_slice server_service, struct call_end server)
{
    const struct service to = tide__service_unpack(server_service);
    uint8_t labels[TIDE__LABELS_BYTES_MAX], room[TIDE__KEY_BYTES_MAX];
    const struct key key = {
        .type = KEY_CALL,
        .kind = (uint8_t)connection,
        .service = tide__service_unpack(client_service),
        .name = to.name,
        .labels = {labels, tide__label_pack("server_service_namespace", to.name_space, labels)}};
    struct label_set *set =
        tide__counts_label_set(&c->state->pending, tide__key_pack(&key, room), &c->limits);
    struct call_end from = client != NULL ? *client : server;
    struct cell failures = {.slot = TIDE__SLOT_FAILED};
    enum tide_err err;

    /* Sampling is consistent, so both ends are kept as often as the rarer one. */
    from.weight = server.weight = from.weight > server.weight ? from.weight : server.weight;
    from.end_ms = server.end_ms;
    err = tide__observe(c, set, 0, &server);
    if (err == TIDE_OK && client != NULL)
        err = tide__observe(c, set, TIDE__SLOT_CLIENT, &from);
    if (err != TIDE_OK || (!server.is_failed && !from.is_failed))
        return err;
    failures.time_ms = tide__round_up(tide__counted_ms(c, server.end_ms), c->state->interval_ms);
    failures.count = server.weight;
    return tide__counts_add(&c->state->pending, set, failures, c->limits.cells_max);
}

static enum tide_err count_pair(const struct counting *c, struct tide_slice client_service,
                                struct call_end *client, struct tide_slice server_service,
                                const struct call_end *server)
{
    client->is_unpaired = false;
    return count_call(
        c, client->is_messaging || server->is_messaging ? CONNECTION_MESSAGING : CONNECTION_DIRECT,
        client_service, client, server_service, *server);
}

/* ---- Pairing ---- */

/* Returns the key of a client span. Until it arrives, the nth server that waits for it in a
 * generation has the key with this n, counted from 0. So none of them has to be searched for. */
static uint64_t call_key(const struct counting *c, uint64_t client_id, uint32_t nth)
{
    const uint64_t words[] = {c->trace_id.hi, c->trace_id.lo, client_id, nth};

    return tide__hash_words(words, 4, c->seed);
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

/* Returns the client with an id and gets its service, or returns NULL. */
static struct call_end *client_find(const struct counting *c, uint64_t id,
                                    struct tide_slice *service)
{
    const uint64_t key = call_key(c, id, 0);
    const struct generation *generation = c->state->calls.generations;
    struct call_end *end = end_find(generation, key);

    if (end == NULL)
        end = end_find(++generation, key);
    if (end == NULL || end->waiting > 0)
        return NULL;
    *service = tide_symbols_text(&generation->services, end->service);
    return end;
}

/* About half of all spans are clients or wait for one. */
static size_t ends_max(const struct counting *c)
{
    return c->spans_max / 2;
}

/* Counts the calls of the servers that wait for a client. The client stays, because it may have
 * more: a message has several consumers, and a proxy retries. */
static enum tide_err add_client(const struct counting *c, uint64_t id, struct tide_slice service,
                                struct call_end *client)
{
    const uint64_t key = call_key(c, id, 0);
    enum tide_err err = TIDE_OK;

    tide__window_advance(&c->state->calls, ends_max(c), c->clock_ms);
    for (size_t i = 0; i < 2; i++) {
        const struct generation *generation = &c->state->calls.generations[i];
        const struct call_end *first = end_find(generation, key);

        /* If several clients have one id, the first counts. */
        if (first != NULL && first->waiting == 0)
            return err;
        for (uint32_t n = 0; first != NULL && n < first->waiting && err == TIDE_OK; n++) {
            const struct call_end *server = end_find(generation, call_key(c, id, n));

            if (server != NULL)
                err = count_pair(c, service, client,
                                 tide_symbols_text(&generation->services, server->service), server);
        }
    }
    return err == TIDE_OK ? end_store(c, key, service, *client) : err;
}

/* Counts the call of a server, or lets it wait for its client. */
static enum tide_err add_server(const struct counting *c, uint64_t parent_id,
                                struct tide_slice service, struct call_end server)
{
    const uint64_t key = call_key(c, parent_id, 0);
    struct tide_slice from = TIDE_SLICE("user");
    struct call_end *client, *first;

    if (parent_id == 0)
        return count_call(c, CONNECTION_VIRTUAL, from, NULL, service, server);
    tide__window_advance(&c->state->calls, ends_max(c), c->clock_ms);
    client = client_find(c, parent_id, &from);
    if (client != NULL)
        return count_pair(c, from, client, service, &server);
    first = end_find(&c->state->calls.generations[0], key);
    server.waiting = 1;
    return end_store(c, first == NULL ? key : call_key(c, parent_id, first->waiting++), service,
                     server);
}

/* ---- Deferred ends ---- */

struct deferred_end {
    struct tide_trace_id trace_id;
    uint64_t id, parent_id;
    int64_t arrival_ms;
    struct call_end end;
    struct tide_slice service;
    struct tide_slice peer; /* Empty for a server. */
};

static enum tide_err defer(const struct counting *c, const struct tide_span *span,
                           struct tide_slice service, struct tide_slice peer,
                           const struct call_end *end)
{
    struct tide_buf *out = &c->state->deferred;

    tide_buf_u64(out, c->trace_id.hi);
    tide_buf_u64(out, c->trace_id.lo);
    tide_buf_u64(out, span->id);
    tide_buf_u64(out, span->parent_id);
    tide_buf_uvarint(out, (uint64_t)c->clock_ms);
    tide__call_end_write(end, out);
    tide_buf_bytes(out, service);
    tide_buf_bytes(out, peer);
    return tide_buf_ok(out);
}

/* Returns false at the end, or if the bytes are invalid; the reader has then failed. */
static bool deferred_next(struct tide_reader *r, struct deferred_end *out)
{
    if (r->rest.len == 0)
        return false;
    out->trace_id.hi = tide_get_u64(r);
    out->trace_id.lo = tide_get_u64(r);
    out->id = tide_get_u64(r);
    out->parent_id = tide_get_u64(r);
    out->arrival_ms = tide__clock_clamp((int64_t)tide_get_uvarint_max(r, TIDE__TIME_MS_MAX));
    tide__call_end_read(r, &out->end);
    out->service = tide_get_bytes(r);
    out->peer = tide_get_bytes(r);
    if (out->service.len == 0)
        tide_get_fail(r);
    return !r->failed;
}

bool tide__deferred_ends_are_valid(struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);

    for (struct deferred_end end; deferred_next(&r, &end);)
        continue;
    return !r.failed;
}

/* Passes all deferred ends to `keeps`, the oldest first, and drops those for which it is false. */
static void deferred_filter(struct tide_buf *deferred,
                            bool (*keeps)(void *context, const struct deferred_end *end),
                            void *context)
{
    struct tide_reader r = tide_reader(tide_buf_view(deferred));
    struct deferred_end end;

    deferred->len = 0;
    for (struct tide_slice rest = r.rest; deferred_next(&r, &end); rest = r.rest) {
        if (!keeps(context, &end))
            continue;
        memmove(deferred->ptr + deferred->len, rest.ptr, rest.len - r.rest.len);
        deferred->len += rest.len - r.rest.len;
    }
    if (deferred->len == 0)
        tide_buf_deinit(deferred);
}

static size_t deferred_bytes_max(const struct counting *c)
{
    return DEFERRED_BYTES_MIN + DEFERRED_BYTES_PER_SPAN * c->spans_max;
}

struct resolution {
    struct counting c; /* That of the current end. */
    int64_t now_ms;
    bool is_short;
    enum tide_err err;
};

/* Makes an end the current one, and returns whether its sample is due. */
static bool is_due(struct resolution *r, const struct deferred_end *it, int64_t wait_ms)
{
    r->c.trace_id = it->trace_id;
    r->c.clock_ms = it->arrival_ms;
    return it->arrival_ms > r->now_ms + TIDE__MINUTE_MS /* The clock was set back. */ ||
           (it->arrival_ms + wait_ms <= r->now_ms &&
            tide__counted_ms(&r->c, it->end.end_ms) + wait_ms <=
                tide__last_due(r->now_ms, r->c.state->interval_ms));
}

static bool keeps_server(void *context, const struct deferred_end *it)
{
    struct resolution *r = context;
    struct tide_slice from = {NULL, 0};
    struct call_end *client;

    if (it->peer.len > 0 || r->err != TIDE_OK)
        return true;
    if (!is_due(r, it, 0) && !r->is_short) {
        /* Its client has a server, even if that ends much later. */
        client = client_find(&r->c, it->parent_id, &from);
        if (client != NULL)
            client->is_unpaired = false;
        return true;
    }
    client = client_find(&r->c, it->id, &from);
    r->err = client != NULL ? count_pair(&r->c, from, client, it->service, &it->end)
                            : add_server(&r->c, it->parent_id, it->service, it->end);
    return false;
}

static bool keeps_client(void *context, const struct deferred_end *it)
{
    struct resolution *r = context;
    const bool has_waited = is_due(r, it, PEER_WAIT_MS);
    const struct call_end *client;
    struct call_end end = it->end;
    struct tide_slice service;

    if (it->peer.len == 0 || r->err != TIDE_OK)
        return true;
    client = client_find(&r->c, it->id, &service);
    if (client != NULL && !client->is_unpaired)
        return false;
    if (!has_waited && (!r->is_short || r->c.state->deferred.len < deferred_bytes_max(&r->c) / 2))
        return true;
    /* The call counts after the wait, so that its sample is complete when it is first written. */
    end.end_ms += PEER_WAIT_MS;
    r->c.clock_ms += PEER_WAIT_MS;
    r->err = count_call(&r->c, CONNECTION_VIRTUAL, it->service, &end, it->peer, end);
    return false;
}

enum tide_err tide__calls_resolve(const struct counting *c, bool is_short)
{
    struct resolution r = {*c, c->clock_ms, is_short, TIDE_OK};

    deferred_filter(&c->state->deferred, keeps_server, &r);
    deferred_filter(&c->state->deferred, keeps_client, &r);
    return r.err;
}

struct half {
    uint64_t seed;
    uint32_t key;
    bool upper;
};

static bool is_in_half(void *context, const struct deferred_end *it)
{
    const struct half *half = context;

    return (tide_trace_id_key(it->trace_id, half->seed) >= half->key) == half->upper;
}

void tide__calls_split(struct tide_span_metrics *state, uint64_t seed, uint32_t key, bool upper)
{
    deferred_filter(&state->deferred, is_in_half, &(struct half){seed, key, upper});
}

static bool is_remembered(void *context, const struct deferred_end *it)
{
    return !tide__fingerprints_have_label(
        *(const struct fingerprints *)context,
        (struct tide_label){TIDE_SLICE(TIDE_SPAN_LABEL_PEER), it->peer});
}

void tide__calls_forget(struct tide_span_metrics *state, struct fingerprints fingerprints)
{
    deferred_filter(&state->deferred, is_remembered, &fingerprints);
}

static bool ends_from(void *from_ms, const struct deferred_end *deferred)
{
    return deferred->end.end_ms >= *(const int64_t *)from_ms;
}

void tide__calls_drop_before(struct tide_span_metrics *state, int64_t before_ms)
{
    deferred_filter(&state->deferred, ends_from, &before_ms);
}

/* ---- New spans ---- */

static bool is_client(const struct tide_span *span)
{
    return span->kind == TIDE_SPAN_KIND_CLIENT || span->kind == TIDE_SPAN_KIND_PRODUCER;
}

void tide__calls_prefetch(const struct counting *c, const struct tide_span *span)
{
    if (is_client(span))
        tide__window_prefetch(&c->state->calls, call_key(c, span->id, 0));
}

static enum tide_err add_client_span(const struct counting *c, const struct tide_span *span,
                                     struct tide_slice service, struct call_end end)
{
    const struct peer peer =
        c->is_extended ? tide__peer_of(span) : (struct peer){.is_database = false};
    uint8_t room[TIDE__NAME_BYTES_MAX];
    const struct tide_slice name = tide__name_pack(peer.name, room);
    enum tide_err err;

    if (peer.is_database)
        return count_call(c, CONNECTION_DATABASE, service, &end, name, end);
    end.is_unpaired = name.len > 0;
    err = add_client(c, span->id, service, &end);
    return err == TIDE_OK && end.is_unpaired ? defer(c, span, service, name, &end) : err;
}

enum tide_err tide__calls_add(const struct counting *c, const struct tide_span *span,
                              struct service service, struct call_end end)
{
    uint8_t room[TIDE__SERVICE_BYTES_MAX];
    struct tide_slice packed;

    if (!is_client(span) && span->kind != TIDE_SPAN_KIND_SERVER &&
        (span->kind != TIDE_SPAN_KIND_CONSUMER || span->parent_id == 0))
        return TIDE_OK;
    /* Deferred ends must not outlive the clients that the window is about to drop. */
    if (c->is_extended && (c->state->deferred.len >= deferred_bytes_max(c) ||
                           c->state->calls.generations[0].count >= ends_max(c))) {
        if (tide__calls_resolve(c, true) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        tide__window_advance(&c->state->calls, ends_max(c), c->clock_ms);
    }
    packed = tide__service_pack(service, room);
    if (is_client(span))
        return add_client_span(c, span, packed, end);
    return c->is_extended && span->kind == TIDE_SPAN_KIND_SERVER
               ? defer(c, span, packed, TIDE_SLICE(""), &end)
               : add_server(c, span->parent_id, packed, end);
}
