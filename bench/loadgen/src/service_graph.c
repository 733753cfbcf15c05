#include "tide/loadgen/service_graph.h"

#include <math.h>

/* The time of a message on the network is between this and twice as much. */
#define NETWORK_NS 150000
/* The standard deviation of the logarithm of a latency: the 99th percentile is 4 times the median.
 */
#define LATENCY_SIGMA 0.6
#define DETAILED_PODS 4u

struct random {
    uint64_t seed;
    uint64_t position[2]; /* What the numbers are for, and how many were drawn. */
};

static uint64_t random_bits(struct random *r)
{
    r->position[1]++;
    return tide_hash64((struct tide_slice){(const uint8_t *)r->position, sizeof(r->position)},
                       r->seed);
}

/* Returns a number from 0 to below 1. */
static double random_ratio(struct random *r)
{
    return (double)(random_bits(r) >> 11) * 0x1p-53;
}

/* ---- Traces ---- */

struct simulation {
    const struct tide_service_graph *graph;
    struct random random;
    struct tide_trace_id trace_id;
    struct tide_simulated_span *spans;
    size_t count;
};

static int64_t draw_latency_ns(struct simulation *s, double median_ms)
{
    double normal =
        -2; /* The sum of four uniform numbers is nearly normal, with a variance of 1/3. */

    for (int i = 0; i < 4; i++)
        normal += random_ratio(&s->random);
    return (int64_t)(median_ms * 1e6 * exp(LATENCY_SIGMA * sqrt(3) * normal));
}

static int64_t draw_network_ns(struct simulation *s)
{
    return NETWORK_NS + (int64_t)(random_bits(&s->random) % NETWORK_NS);
}

static int64_t end_of(const struct tide_simulated_span *span)
{
    return span->start_ns + span->duration_ns;
}

/* Adds a span in the service of its parent, or of its operation if it is a server or a root. */
static struct tide_simulated_span *begin_span(struct simulation *s,
                                              const struct tide_simulated_span *parent,
                                              const struct tide_service_operation *operation,
                                              enum tide_span_kind kind, int64_t start_ns)
{
    const bool is_served = tide_span_kind_is_inbound(kind);

    s->spans[s->count] = (struct tide_simulated_span){
        .trace_id = s->trace_id,
        .id = random_bits(&s->random) | 1,
        .parent_id = parent != NULL ? parent->id : 0,
        .start_ns = start_ns,
        .service = parent == NULL || is_served ? operation->service : parent->service,
        .operation = operation,
        .kind = kind};
    if (s->graph->is_detailed)
        s->spans[s->count].pod = parent == NULL || is_served
                                     ? (uint32_t)(s->spans[s->count].id >> 40) % DETAILED_PODS
                                     : parent->pod;
    return &s->spans[s->count++];
}

static const struct tide_simulated_span *call(struct simulation *s,
                                              const struct tide_simulated_span *parent,
                                              const struct tide_service_operation *operation,
                                              int64_t start_ns);

/* Adds the span that does the work of an operation, and those of its calls. parent may be NULL. */
static const struct tide_simulated_span *run(struct simulation *s,
                                             const struct tide_simulated_span *parent,
                                             const struct tide_service_operation *operation,
                                             int64_t start_ns)
{
    static const enum tide_span_kind kinds[] = {[TIDE_CALL_HTTP] = TIDE_SPAN_KIND_SERVER,
                                                [TIDE_CALL_RPC] = TIDE_SPAN_KIND_SERVER,
                                                [TIDE_CALL_QUEUE] = TIDE_SPAN_KIND_CONSUMER,
                                                [TIDE_CALL_DATABASE] = TIDE_SPAN_KIND_CLIENT,
                                                [TIDE_CALL_INTERNAL] = TIDE_SPAN_KIND_INTERNAL};
    struct tide_simulated_span *span =
        begin_span(s, parent, operation, kinds[operation->protocol], start_ns);
    const int64_t own_ns = draw_latency_ns(s, operation->latency_ms);
    const int64_t calls_ns = start_ns + own_ns / 2;
    int64_t now_ns = calls_ns;

    for (size_t i = 0; i < TIDE_SERVICE_CALLS_MAX && s->count + 2 <= TIDE_SIMULATED_SPANS_MAX;
         i++) {
        const struct tide_simulated_span *child;

        if ((span->error != NULL && !operation->is_parallel) ||
            random_ratio(&s->random) >= operation->calls[i].probability)
            continue;
        child = call(s, span, &s->graph->operations[operation->calls[i].operation],
                     operation->is_parallel ? calls_ns : now_ns);
        now_ns = end_of(child) > now_ns ? end_of(child) : now_ns;
        span->error = span->error != NULL ? span->error : child->error;
    }
    span->is_cause = span->error == NULL && random_ratio(&s->random) < operation->error_ratio;
    if (span->is_cause)
        span->error = operation->error;
    span->duration_ns = now_ns + own_ns / 2 - start_ns;
    return span;
}

/* Adds the spans of a call, and returns the one in the caller. */
static const struct tide_simulated_span *call(struct simulation *s,
                                              const struct tide_simulated_span *parent,
                                              const struct tide_service_operation *operation,
                                              int64_t start_ns)
{
    const bool is_queued = operation->protocol == TIDE_CALL_QUEUE;
    const struct tide_simulated_span *served;
    struct tide_simulated_span *span;

    if (operation->protocol >= TIDE_CALL_DATABASE)
        return run(s, parent, operation, start_ns);
    span = begin_span(s, parent, operation,
                      is_queued ? TIDE_SPAN_KIND_PRODUCER : TIDE_SPAN_KIND_CLIENT, start_ns);
    served = run(s, span, operation, start_ns + draw_network_ns(s) * (is_queued ? 20 : 1));
    span->duration_ns = draw_network_ns(s) + (is_queued ? 0 : end_of(served) - start_ns);
    span->error = is_queued ? NULL : served->error;
    return span;
}

size_t tide_service_graph_trace(const struct tide_service_graph *graph, uint64_t number,
                                int64_t start_ns,
                                struct tide_simulated_span out[TIDE_SIMULATED_SPANS_MAX])
{
    struct simulation s = {.graph = graph, .random = {graph->seed, {number, 0}}, .spans = out};

    s.trace_id.hi = random_bits(&s.random) | 1;
    s.trace_id.lo = random_bits(&s.random);
    (void)run(&s, NULL, &graph->operations[random_bits(&s.random) % graph->entry_count], start_ns);
    return s.count;
}

/* ---- A graph of any size ---- */

#define TIERS 5u
/* Each service has so many operations that others call, and so many local ones. */
#define SERVED 6u
#define LOCAL 3u

struct maker {
    struct tide_arena *arena;
    struct random random;
    uint32_t service_count;
};

/* Returns the first service of a tier. With fewer services than tiers, the last tiers are empty. */
static uint32_t tier_start(const struct maker *m, uint32_t tier)
{
    const uint32_t start = m->service_count < TIERS ? tier : tier * m->service_count / TIERS;

    return start < m->service_count ? start : m->service_count;
}

static const char *noun_of(uint32_t index)
{
    static const char *const nouns[] = {"orders",   "carts",     "customers", "products",
                                        "invoices", "shipments", "reviews"};

    return nouns[index % (sizeof(nouns) / sizeof(nouns[0]))];
}

static struct tide_service_operation make_local(struct maker *m, uint32_t service, uint32_t index)
{
    static const char *const verbs[LOCAL] = {"SELECT", "UPDATE", "validate"};
    const bool is_database = index + 1 < LOCAL;

    return (struct tide_service_operation){
        .service = service,
        .name = tide_arena_printf(m->arena, "%s %s", verbs[index], noun_of(service)),
        .protocol = is_database ? TIDE_CALL_DATABASE : TIDE_CALL_INTERNAL,
        .latency_ms = 0.2 + 4 * random_ratio(&m->random),
        .error_ratio = is_database ? 0.001 : 0,
        .error = "the connection to the database was refused"};
}

static struct tide_service_operation make_served(struct maker *m, uint32_t tier, uint32_t service,
                                                 uint32_t index)
{
    static const double probabilities[] = {0.6, 0.3, 0.2};
    const uint32_t next = tier_start(m, tier + 1) * SERVED,
                   next_count = tier_start(m, tier + 2) * SERVED - next;
    const uint32_t local = m->service_count * SERVED + service * LOCAL;
    const char *noun = noun_of(service + index / 2);
    struct tide_service_operation operation = {
        .service = service,
        .latency_ms = exp(3 * random_ratio(&m->random)),
        .error_ratio = 0.002,
        .error = "context deadline exceeded",
        .is_parallel = index % 3 == 0,
        .calls = {{local + 2, 0.3}, {local, 0.8}, {local + 1, 0.2}}};

    operation.protocol = tier == 0 || service % 3 == 0 ? TIDE_CALL_HTTP
                         : index + 1 == SERVED         ? TIDE_CALL_QUEUE
                                                       : TIDE_CALL_RPC;
    if (operation.protocol == TIDE_CALL_HTTP)
        operation.name =
            tide_arena_printf(m->arena, "%s /api/v1/%s", index % 2 ? "POST" : "GET", noun);
    else if (operation.protocol == TIDE_CALL_RPC)
        operation.name =
            tide_arena_printf(m->arena, "shop.%s/%s", noun, index % 2 ? "Update" : "Get");
    else
        operation.name = tide_arena_printf(m->arena, "%s.changed", noun);
    /* The calls of a tier go round the operations of the next one, so that all are called. */
    for (uint32_t i = 0; i < 3 && next_count > 0; i++)
        operation.calls[LOCAL + i] = (struct tide_service_call){
            next + ((service * SERVED + index) * 3 + i) % next_count, probabilities[i]};
    return operation;
}

enum tide_err tide_service_graph_make(uint64_t seed, uint32_t service_count,
                                      struct tide_arena *arena, struct tide_service_graph *out)
{
    struct maker m = {arena, {seed, {UINT64_MAX, 0}}, service_count};
    const char **services = tide_arena_new_array(arena, service_count, sizeof(*services));
    struct tide_service_operation *operations =
        tide_arena_new_array(arena, service_count, (SERVED + LOCAL) * sizeof(*operations));
    bool ok = services != NULL && operations != NULL;

    for (uint32_t service = 0, tier = 0; ok && service < service_count; service++) {
        tier += service == tier_start(&m, tier + 1);
        services[service] = tide_arena_printf(arena, "service-%u", service);
        ok = services[service] != NULL;
        for (uint32_t i = 0; ok && i < SERVED + LOCAL; i++) {
            struct tide_service_operation *operation =
                &operations[i < SERVED ? service * SERVED + i
                                       : service_count * SERVED + service * LOCAL + i - SERVED];

            *operation = i < SERVED ? make_served(&m, tier, service, i)
                                    : make_local(&m, service, i - SERVED);
            ok = operation->name != NULL;
        }
    }
    *out = (struct tide_service_graph){
        seed, services, operations, tier_start(&m, 1) * SERVED, "production", NULL, true};
    return ok ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}
