/* Counts how much of their limits tenants use. In a cluster, each process reports that to the
 * leader of the first available shard every second. It learns how much other processes receive from
 * the same tenants, and thus its share of their ingestion rate limits. For a tenant at its limit,
 * it learns the same about each owner. */
#include "process.h"

#include "tide/base/clock.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/base/worker.h"
#include "tide/proto/proto.h"
#include "tide/shardrpc/client.h"
#include "tide/tenant/owner_shares.h"

#include "shard.pb-c.h"

#include <stddef.h>
#include <stdio.h>

#define TELL_MS 1000
#define ANSWER_MS 5000
/* A process keeps at least this part of a limit, for senders that change to it. */
#define SHARE_MIN 0.01

/* ---- Messages ---- */

struct gathered {
    struct tide_arena *arena;
    int64_t now_ms;
    Shard__Usage **list; /* With room for TIDE_USAGE_LISTED_MAX. */
    size_t count;
    bool failed; /* There was no memory. */
};

static Shard__Refusals *refusals_message(const struct gathered *g, const struct tide_rejections *r)
{
    Shard__Refusals *out = tide_arena_alloc(g->arena, sizeof(*out));

    if (out == NULL)
        return NULL;
    shard__refusals__init(out);
    out->limit = (char *)(uintptr_t)r->limit;
    out->count = r->count;
    out->age_ms = g->now_ms > r->last_ms ? (uint64_t)(g->now_ms - r->last_ms) : 0;
    out->text = tide_arena_printf(g->arena, "%s", r->text);
    return out->text == NULL ? NULL : out;
}

static void gather(void *context, const struct tide_tenant_usage *of)
{
    struct gathered *g = context;
    Shard__Usage *out;

    if (g->failed || g->count == TIDE_USAGE_LISTED_MAX)
        return;
    out = tide_arena_alloc(g->arena, sizeof(*out));
    g->failed = out == NULL;
    if (g->failed)
        return;
    shard__usage__init(out);
    out->tenant = tide_proto_bytes(tide_arena_copy(g->arena, of->tenant));
    out->samples_per_s = (uint64_t)(of->per_s[TIDE_RATE_SAMPLES] + 0.5);
    out->bytes_per_s = (uint64_t)(of->bytes_per_s[TIDE_RATE_SAMPLES] + 0.5);
    out->log_bytes_per_s = (uint64_t)(of->per_s[TIDE_RATE_LOG_BYTES] + 0.5);
    out->log_body_bytes_per_s = (uint64_t)(of->bytes_per_s[TIDE_RATE_LOG_BYTES] + 0.5);
    out->trace_bytes_per_s = (uint64_t)(of->per_s[TIDE_RATE_TRACE_BYTES] + 0.5);
    out->trace_body_bytes_per_s = (uint64_t)(of->bytes_per_s[TIDE_RATE_TRACE_BYTES] + 0.5);
    out->refusals =
        tide_arena_new_array(g->arena, of->refusal_count + 1, sizeof(Shard__Refusals *));
    g->failed = out->tenant.data == NULL || out->refusals == NULL;
    for (size_t i = 0; !g->failed && i < of->refusal_count; i++) {
        out->refusals[out->n_refusals] = refusals_message(g, &of->refusals[i]);
        g->failed = out->refusals[out->n_refusals++] == NULL;
    }
    g->list[g->count++] = out;
}

/* The messages about the owners of one tenant. */
struct owner_messages {
    struct gathered *g;
    struct tide_buf demands, refusals; /* Pointers to them. */
};

static void gather_demand(void *context, enum tide_rate rate, struct tide_owner_minute items,
                          uint64_t amount)
{
    struct owner_messages *messages = context;
    Shard__OwnerDemand *out = tide_arena_alloc(messages->g->arena, sizeof(*out));

    messages->g->failed |= out == NULL;
    if (out == NULL)
        return;
    shard__owner_demand__init(out);
    out->rate = rate;
    out->minute = items.minute;
    out->owner = items.owner;
    out->amount = amount;
    tide_buf_add(&messages->demands, &out, sizeof(Shard__OwnerDemand *));
}

static void gather_owner_refusals(void *context, const struct tide_owner_refusals *refusals)
{
    struct owner_messages *messages = context;
    struct gathered *g = messages->g;
    Shard__OwnerRefusals *out = tide_arena_alloc(g->arena, sizeof(*out));
    uint64_t *counts = tide_arena_alloc(g->arena, sizeof(refusals->counts));
    const struct tide_slice owner = tide_arena_copy(g->arena, refusals->owner);

    g->failed |= out == NULL || counts == NULL || owner.ptr == NULL;
    if (g->failed)
        return;
    shard__owner_refusals__init(out);
    out->owner = tide_proto_bytes(owner);
    out->counts = memcpy(counts, refusals->counts, sizeof(refusals->counts));
    out->n_counts = TIDE_REFUSED_KINDS;
    out->age_ms = g->now_ms > refusals->last_ms ? (uint64_t)(g->now_ms - refusals->last_ms) : 0;
    tide_buf_add(&messages->refusals, &out, sizeof(Shard__OwnerRefusals *));
}

/* Moves a list of pointers into the arena, and returns it. */
static void *take_list(struct gathered *g, struct tide_buf *list, size_t *count)
{
    void *copy = list->len == 0 ? NULL : tide_arena_alloc(g->arena, list->len);

    g->failed |= list->failed || (copy == NULL && list->len > 0);
    *count = copy == NULL ? 0 : list->len / sizeof(void *);
    if (copy != NULL)
        memcpy(copy, list->ptr, list->len);
    tide_buf_deinit(list);
    return copy;
}

static void gather_owners(struct tide_usage *usage, struct gathered *g, Shard__Usage *out)
{
    struct owner_messages messages = {.g = g};
    const struct tide_owner_report_sink sink = {&messages, gather_demand, gather_owner_refusals};

    tide_usage_report_owners(usage, tide_proto_slice(out->tenant), g->now_ms, &sink);
    out->owner_demands = take_list(g, &messages.demands, &out->n_owner_demands);
    out->owner_refusals = take_list(g, &messages.refusals, &out->n_owner_refusals);
}

static int by_tenant(const void *a, const void *b)
{
    const Shard__Usage *const *x = a, *const *y = b;

    return tide_slice_cmp(tide_proto_slice((*x)->tenant), tide_proto_slice((*y)->tenant));
}

/* Gathers what this process knows about all tenants, or about one. */
static enum tide_err gather_all(const struct process *process, struct tide_slice tenant,
                                struct tide_arena *arena, struct gathered *out)
{
    *out = (struct gathered){.arena = arena, .now_ms = tide_clock_mono_ms()};
    out->list = tide_arena_new_array(arena, TIDE_USAGE_LISTED_MAX, sizeof(Shard__Usage *));
    if (out->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_usage_list(process->tenant_usage, tenant, out->now_ms, gather, out);
    for (size_t i = 0; i < out->count && !out->failed; i++)
        gather_owners(process->tenant_usage, out, out->list[i]);
    tide_sort(out->list, out->count, sizeof(Shard__Usage *), by_tenant);
    return out->failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Sends a report to the leader of the first available shard. With id 0, it only requests the usage
 * of the tenants. */
static enum tide_err ask(const struct process *process, uint64_t id, Shard__Usage **list,
                         size_t count, struct tide_arena *arena, Shard__Response **out,
                         struct tide_diag *diag)
{
    struct tide_cluster_view *view = member_view(process->member);
    const uint32_t shards = tide_cluster_view_routing(view).shard_count;
    Shard__Request request;

    shard__request__init(&request);
    while (request.shard + 1 < shards && tide_cluster_view_is_leaderless(view, request.shard))
        request.shard++;
    request.ask = SHARD__REQUEST__METHOD__USAGE;
    request.process = id;
    request.usage = list;
    request.n_usage = count;
    return tide_shard_call_leader(view, &request, 0, tide_clock_mono_ms() + ANSWER_MS, arena, out,
                                  diag);
}

/* ---- The thread ---- */

static double share_of(uint64_t here, uint64_t everywhere)
{
    const double part = everywhere > here ? (double)here / (double)everywhere : 1;

    return part < SHARE_MIN ? SHARE_MIN : part;
}

static void take_demands(struct tide_usage *usage, struct tide_slice tenant,
                         const Shard__Usage *others)
{
    for (size_t i = 0; i < others->n_owner_demands; i++) {
        const Shard__OwnerDemand *demand = others->owner_demands[i];

        if (demand->rate < TIDE_RATES)
            tide_usage_demand_elsewhere(usage, tenant, (enum tide_rate)demand->rate,
                                        (struct tide_owner_minute){demand->owner, demand->minute},
                                        demand->amount);
    }
}

/* Sets the part of each limit that this process may use: that of the bytes which it receives. */
static void share(const struct process *process, const struct gathered *own,
                  const Shard__Response *all)
{
    for (size_t i = 0; i < own->count && i < all->n_usage; i++) {
        const Shard__Usage *here = own->list[i], *everywhere = all->usage[i];
        const struct tide_slice tenant = tide_proto_slice(here->tenant);

        tide_usage_share_set(process->tenant_usage, tenant, TIDE_RATE_SAMPLES,
                             share_of(here->bytes_per_s, everywhere->bytes_per_s));
        tide_usage_share_set(
            process->tenant_usage, tenant, TIDE_RATE_LOG_BYTES,
            share_of(here->log_body_bytes_per_s, everywhere->log_body_bytes_per_s));
        tide_usage_share_set(
            process->tenant_usage, tenant, TIDE_RATE_TRACE_BYTES,
            share_of(here->trace_body_bytes_per_s, everywhere->trace_body_bytes_per_s));
        take_demands(process->tenant_usage, tenant, everywhere);
    }
}

static int64_t turn(void *context)
{
    struct process *process = context;
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    struct gathered own;

    /* After a failure the shares stay, and the next report is the retry. */
    if (arena != NULL &&
        gather_all(process, (struct tide_slice){NULL, 0}, arena, &own) == TIDE_OK &&
        own.count > 0 &&
        ask(process, process->tenant_usage_id, own.list, own.count, arena, &response, NULL) ==
            TIDE_OK)
        share(process, &own, response);
    tide_arena_free(arena);
    return TELL_MS;
}

/* ---- Metrics ---- */

static void print_sample(struct tide_buf *out, const char *name, struct tide_slice tenant,
                         const char *limit, double value)
{
    char labels[TIDE_TENANT_BYTES_MAX + 64];

    snprintf(labels, sizeof(labels), "tenant=\"%.*s\",limit=\"%s\"", TIDE_SLICE_ARGS(tenant),
             limit);
    tide_metrics_sample(out, name, labels, value);
}

struct printing {
    const struct process *process;
    struct tide_buf *out;
};

static void print_limits(void *context, const struct tide_tenant_usage *of)
{
    const struct printing *p = context;
    const struct tide_tenant_limits own =
        tide_limits_get(cluster_settings_limits(p->process->cluster_settings), of->tenant);
    struct tide_config_limit limit;

    for (size_t i = 0; tide_config_limit_next(&own, &i, &limit);)
        if (limit.value != 0)
            print_sample(p->out, "tide_tenant_limit", of->tenant, limit.name, (double)limit.value);
}

static void print_used(void *context, const struct tide_tenant_usage *of)
{
    const struct printing *p = context;
    const struct tide_tenant_limits own =
        tide_limits_get(cluster_settings_limits(p->process->cluster_settings), of->tenant);

    if (own.samples_per_s_max != 0)
        print_sample(p->out, "tide_tenant_limit_usage", of->tenant, "ingestion_rate",
                     of->per_s[TIDE_RATE_SAMPLES]);
    if (own.logs_bytes_per_s_max != 0)
        print_sample(p->out, "tide_tenant_limit_usage", of->tenant, "log_ingestion_rate",
                     of->per_s[TIDE_RATE_LOG_BYTES]);
    if (own.traces_bytes_per_s_max != 0)
        print_sample(p->out, "tide_tenant_limit_usage", of->tenant, "trace_ingestion_rate",
                     of->per_s[TIDE_RATE_TRACE_BYTES]);
}

static void print_refused(void *context, const struct tide_tenant_usage *of)
{
    const struct printing *p = context;

    for (size_t i = 0; i < of->refusal_count; i++)
        print_sample(p->out, "tide_tenant_refused_total", of->tenant, of->refusals[i].limit,
                     (double)of->refusals[i].count);
}

static void collect(void *context, struct tide_buf *out)
{
    static const struct {
        const char *name, *type, *help;
        tide_usage_sink print;
    } families[] = {
        {"tide_tenant_limit", "gauge", "Limits of the tenants that are active in this process.",
         print_limits},
        {"tide_tenant_limit_usage", "gauge", "Usage of per-tenant limits in this process.",
         print_used},
        {"tide_tenant_refused_total", "counter",
         "Samples and requests that this process refused because of a limit of their tenant.",
         print_refused}};
    const struct process *process = context;
    const struct tide_slice all = {NULL, 0};

    for (size_t i = 0; i < sizeof(families) / sizeof(families[0]); i++) {
        tide_metrics_family(out, families[i].name, families[i].type, families[i].help);
        tide_usage_list(process->tenant_usage, all, tide_clock_mono_ms(), families[i].print,
                        &(struct printing){process, out});
    }
}

/* ---- The limits API ---- */

/* Gets the number of series of a tenant in memory, in all shards, and whether all shards have
 * applied the limit max. */
static enum tide_err count_series(const struct process *process, struct tide_slice tenant,
                                  uint32_t max, struct tide_arena *arena, uint64_t *series,
                                  bool *in_force, struct tide_diag *diag)
{
    Store__Quota quota;

    store__quota__init(&quota);
    quota.tenant = tide_proto_bytes(tenant);
    quota.series_max = max;
    return tide_shards_quota_used(process->ingester,
                                  process->member == NULL ? NULL : member_view(process->member),
                                  &quota, arena, series, in_force, diag);
}

/* Gets what a tenant uses in all processes. */
static enum tide_err usage_of(const struct process *process, struct tide_slice tenant,
                              struct tide_arena *arena, Shard__Usage *out, struct tide_diag *diag)
{
    Shard__Usage *list = out;
    Shard__Response *response = NULL;
    struct gathered own;
    enum tide_err err;

    shard__usage__init(out);
    out->tenant = tide_proto_bytes(tenant);
    if (process->member != NULL) {
        err = ask(process, 0, &list, 1, arena, &response, diag);
        if (err == TIDE_OK && response->n_usage == 1)
            *out = *response->usage[0];
        return err;
    }
    err = gather_all(process, tenant, arena, &own);
    if (err == TIDE_OK && own.count == 1)
        *out = *own.list[0];
    return err;
}

enum tide_err process_owner_refusals(const struct process *process, struct tide_slice tenant,
                                     struct tide_arena *arena, struct tide_owner_refusals **out,
                                     size_t *count, struct tide_diag *diag)
{
    const int64_t now_ms = tide_clock_mono_ms();
    Shard__Usage usage;
    const enum tide_err err = usage_of(process, tenant, arena, &usage, diag);

    if (err != TIDE_OK)
        return err;
    *out = tide_arena_new_array(arena, usage.n_owner_refusals + 1, sizeof(**out));
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (*count = 0; *count < usage.n_owner_refusals; ++*count) {
        const Shard__OwnerRefusals *from = usage.owner_refusals[*count];
        struct tide_owner_refusals *to = &(*out)[*count];

        to->owner = tide_proto_slice(from->owner);
        to->last_ms = now_ms - (int64_t)from->age_ms;
        for (size_t kind = 0; kind < TIDE_REFUSED_KINDS && kind < from->n_counts; kind++)
            to->counts[kind] = from->counts[kind];
    }
    return TIDE_OK;
}

static void show_refusals(const Shard__Usage *usage, const char *limit, struct tide_json *json)
{
    const int64_t now_ms = tide_clock_wall_ms();
    const Shard__Refusals *refusals = NULL;

    for (size_t i = 0; i < usage->n_refusals; i++)
        if (strcmp(usage->refusals[i]->limit, limit) == 0)
            refusals = usage->refusals[i];
    tide_json_field_u64(json, "refused", refusals == NULL ? 0 : refusals->count);
    if (refusals == NULL)
        return;
    tide_json_field_number(json, "lastErrorTime",
                           (double)(now_ms - (int64_t)refusals->age_ms) / 1000);
    tide_json_field_str(json, "lastError", refusals->text);
}

enum tide_err process_limits_show(const struct process *process, struct tide_slice tenant,
                                  struct tide_json *json, struct tide_diag *diag)
{
    const struct tide_tenant_limits own =
        tide_limits_get(cluster_settings_limits(process->cluster_settings), tenant);
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Usage usage;
    struct tide_config_limit limit;
    uint64_t series = 0;
    bool in_force = false;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : usage_of(process, tenant, arena, &usage, diag);

    if (err == TIDE_OK)
        err = count_series(process, tenant, own.shard.series_max, arena, &series, &in_force, diag);
    tide_json_array_begin(json);
    for (size_t i = 0; err == TIDE_OK && tide_config_limit_next(&own, &i, &limit);) {
        tide_json_object_begin(json);
        tide_json_field_str(json, "limit", limit.name);
        if (limit.is_number)
            tide_json_field_u64(json, "max", limit.value);
        if (strcmp(limit.name, "max_global_series_per_user") == 0) {
            tide_json_field_u64(json, "used", series);
            tide_json_field_bool(json, "applied", in_force);
        } else if (strcmp(limit.name, "ingestion_rate") == 0) {
            tide_json_field_u64(json, "used", usage.samples_per_s);
        } else if (strcmp(limit.name, "log_ingestion_rate") == 0) {
            tide_json_field_u64(json, "used", usage.log_bytes_per_s);
        } else if (strcmp(limit.name, "trace_ingestion_rate") == 0) {
            tide_json_field_u64(json, "used", usage.trace_bytes_per_s);
        }
        show_refusals(&usage, limit.name, json);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    tide_arena_free(arena);
    return err;
}

/* ---- Lifecycle ---- */

enum tide_err process_usage_start(struct process *process, struct tide_diag *diag)
{
    enum tide_err err = tide_usage_new(&process->tenant_usage);

    if (err == TIDE_OK)
        err = tide_random_bytes(&process->tenant_usage_id, sizeof(process->tenant_usage_id), diag);
    if (err == TIDE_OK && process->member != NULL)
        err = tide_worker_new(turn, process, 1, &process->tenant_usage_worker);
    if (err == TIDE_OK)
        tide_metrics_collector_add(collect, process);
    return err;
}

void process_usage_stop(struct process *process)
{
    tide_worker_free(process->tenant_usage_worker);
    tide_metrics_collector_remove(collect, process);
    tide_usage_free(process->tenant_usage);
}
