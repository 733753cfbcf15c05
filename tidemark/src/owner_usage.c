/* Shows what the owners of tenants use, in the API and as metrics, and runs the coordinator of
 * owners (docs/design/cost-attribution.md). Only the coordinator has the metrics, with the totals
 * of the whole cluster. */
#include "process.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"
#include "tide/base/worker.h"
#include "tide/ingester/owner_usage.h"
#include "tide/ingester/shard_service.h"
#include "tide/labels/policy.h"
#include "tide/signal/owners.h"
#include "tide/tenant/owner_shares.h"

#define ROUND_MS 10000
/* An incomplete round is repeated so many times after a shorter pause. */
#define RETRIES_MAX 3u
#define RETRY_MS 2000
/* A round is followed by a pause of at least so many times its duration, up to the longest pause.
 * That bounds the cost in a large cluster. */
#define PAUSE_FACTOR 10
#define PAUSE_MS_MAX 30000
/* The metrics of a round are left out when they are this old. */
#define STALE_MS 120000
/* The metrics have so many owners of all tenants together. Each has up to nine series. */
#define EXPORTED_MAX 20000u

/* ---- Metrics ---- */

enum family {
    SERIES,
    LIMITED,
    LIMIT,
    TENANT_LIMIT,
    NEW_SERIES,
    SAMPLES,
    LINES,
    SPANS,
    STORED,
    FAMILIES
};

static const struct {
    const char *name, *type, *help;
} families[FAMILIES] = {
    [SERIES] = {"tide_owner_active_series", "gauge", "Series of an owner in memory."},
    [LIMITED] = {"tide_owner_limited_series", "gauge",
                 "Series of an owner that count towards its own limit or that of its tenant."},
    [LIMIT] = {"tide_owner_series_limit", "gauge", "The series limit of an owner."},
    [TENANT_LIMIT] = {"tide_owner_tenant_series_limit", "gauge",
                      "The series limit that all owners of a tenant share."},
    [NEW_SERIES] = {"tide_owner_new_series_total", "counter", "Series that an owner has created."},
    [SAMPLES] = {"tide_owner_samples_total", "counter", "Samples stored for an owner."},
    [LINES] = {"tide_owner_log_lines_total", "counter", "Log lines stored for an owner."},
    [SPANS] = {"tide_owner_spans_total", "counter", "Spans stored for an owner."},
    [STORED] = {"tide_owner_stored_bytes", "gauge",
                "An owner's share of the bytes in blocks, by its samples, lines or spans. It is "
                "not measured."}};

/* The samples of one round. */
struct exposition {
    struct tide_buf samples[FAMILIES];
    size_t owner_count;
};

struct owner_coordinator {
    struct tide_shard_client client;
    struct tide_ingester *ingester; /* NULL: this process has no shards. */
    struct tide_worker *worker;
    uint32_t failures; /* Consecutive incomplete rounds. For the worker alone. */

    pthread_mutex_t lock; /* Guards what follows; taken alone. */
    struct exposition exposition;
    int64_t exposition_ms; /* When it was made, by tide_clock_mono_ms(). */
};

static void exposition_deinit(struct exposition *exposition)
{
    for (size_t i = 0; i < FAMILIES; i++)
        tide_buf_deinit(&exposition->samples[i]);
}

/* Appends a sample. signal may be NULL. */
static void print_sample(struct exposition *exposition, enum family family,
                         struct tide_slice tenant, struct tide_slice owner, const char *signal,
                         uint64_t value)
{
    struct tide_buf *out = &exposition->samples[family];

    tide_buf_printf(out, "%s{tenant=\"%.*s\",owner=\"", families[family].name,
                    TIDE_SLICE_ARGS(tenant));
    for (size_t i = 0; i < owner.len; i++) { /* A name has no control characters. */
        if (owner.ptr[i] == '"' || owner.ptr[i] == '\\')
            tide_buf_byte(out, '\\');
        tide_buf_byte(out, owner.ptr[i]);
    }
    if (signal != NULL)
        tide_buf_printf(out, "\",signal=\"%s", signal);
    tide_buf_printf(out, "\"} %llu\n", (unsigned long long)value);
}

/* Leaves out what an owner has never used, since most have only one signal. */
static void print_owner(struct exposition *out, const struct tide_tenant_owners *of,
                        const struct tide_owner_usage *owner)
{
    static const enum family items[TIDE_SIGNALS] = {
        [TIDE_SIGNAL_METRICS] = SAMPLES, [TIDE_SIGNAL_LOGS] = LINES, [TIDE_SIGNAL_TRACES] = SPANS};

    print_sample(out, SERIES, of->tenant, owner->name, NULL, owner->series);
    print_sample(out, NEW_SERIES, of->tenant, owner->name, NULL, owner->new_series);
    if (owner->series_max != 0 || of->series_max != 0)
        print_sample(out, LIMITED, of->tenant, owner->name, NULL, owner->limited_series);
    if (owner->series_max != 0)
        print_sample(out, LIMIT, of->tenant, owner->name, NULL, owner->series_max);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        if (owner->items[signal] > 0)
            print_sample(out, items[signal], of->tenant, owner->name, NULL, owner->items[signal]);
        if (owner->stored_bytes[signal] > 0)
            print_sample(out, STORED, of->tenant, owner->name, tide_signal_name(signal),
                         owner->stored_bytes[signal]);
    }
}

static void print_tenant(void *context, const struct tide_tenant_owners *of)
{
    struct exposition *out = context;

    if (of->series_max != 0)
        tide_buf_printf(&out->samples[TENANT_LIMIT], "%s{tenant=\"%.*s\"} %u\n",
                        families[TENANT_LIMIT].name, TIDE_SLICE_ARGS(of->tenant), of->series_max);
    for (size_t i = 0; i < of->count && out->owner_count < EXPORTED_MAX; i++) {
        print_owner(out, of, &of->owners[i]);
        out->owner_count++;
    }
}

static void collect(void *context, struct tide_buf *out)
{
    struct owner_coordinator *self = context;

    pthread_mutex_lock(&self->lock);
    for (size_t i = 0; i < FAMILIES; i++) {
        const struct tide_buf *samples = &self->exposition.samples[i];

        tide_metrics_family(out, families[i].name, families[i].type, families[i].help);
        if (!samples->failed && tide_clock_mono_ms() - self->exposition_ms < STALE_MS)
            tide_buf_slice(out, tide_buf_view(samples));
    }
    pthread_mutex_unlock(&self->lock);
}

/* ---- The coordinator ---- */

static int64_t turn(void *context)
{
    struct owner_coordinator *self = context;
    const int64_t begun_ms = tide_clock_mono_ms();
    struct exposition exposition = {.owner_count = 0}, before;
    enum tide_err err = TIDE_OK;
    int64_t pause_ms;

    if (tide_ingester_coordinates_owners(self->ingester))
        err = tide_owners_coordinate(&self->client, self->worker, print_tenant, &exposition);
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "tidemark", "failed to coordinate some owners; will retry",
                 "error=%s", tide_err_text(err));
    pthread_mutex_lock(&self->lock);
    before = self->exposition;
    self->exposition = exposition;
    self->exposition_ms = tide_clock_mono_ms();
    pthread_mutex_unlock(&self->lock);
    exposition_deinit(&before);

    pause_ms = PAUSE_FACTOR * (tide_clock_mono_ms() - begun_ms);
    self->failures = err == TIDE_OK ? 0 : self->failures + 1;
    if (self->failures > 0 && self->failures <= RETRIES_MAX)
        return RETRY_MS;
    return pause_ms < ROUND_MS ? ROUND_MS : pause_ms < PAUSE_MS_MAX ? pause_ms : PAUSE_MS_MAX;
}

enum tide_err process_owners_start(struct process *process)
{
    struct owner_coordinator *self = process->owners = tide_mem_new(sizeof(*self));

    if (self == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&self->lock, NULL);
    if (process->member == NULL) {
        self->ingester = process->ingester;
        self->client = tide_ingester_shard_client(process->ingester);
    } else {
        self->ingester = member_ingester(process->member);
        self->client.view = member_view(process->member);
    }
    tide_metrics_collector_add(collect, self);
    return self->ingester == NULL ? TIDE_OK : tide_worker_new(turn, self, 1, &self->worker);
}

void process_owners_stop(struct process *process)
{
    struct owner_coordinator *self = process->owners;

    if (self == NULL)
        return;
    tide_worker_free(self->worker);
    tide_metrics_collector_remove(collect, self);
    exposition_deinit(&self->exposition);
    pthread_mutex_destroy(&self->lock);
    tide_mem_free(self);
}

/* ---- The API ---- */

/* What the owners of a tenant were refused in each process, sorted by their names. */
struct refusals {
    struct tide_owner_refusals *list;
    size_t count;
};

static int by_owner(const void *a, const void *b)
{
    const struct tide_owner_refusals *x = a, *y = b;

    return tide_slice_cmp(x->owner, y->owner);
}

static void show_refusals(const struct refusals *all, struct tide_slice owner,
                          struct tide_json *json)
{
    static const char *const names[TIDE_REFUSED_KINDS] = {[TIDE_RATE_SAMPLES] = "samples",
                                                          [TIDE_RATE_LOG_BYTES] = "lines",
                                                          [TIDE_RATE_TRACE_BYTES] = "spans",
                                                          [TIDE_REFUSED_NEW_SERIES] =
                                                              "samplesOfNewSeries"};
    struct tide_owner_refusals sum = {.last_ms = INT64_MIN};
    size_t at = 0, end = all->count;

    if (tide_slice_eq(owner, TIDE_SLICE(TIDE_OWNER_MISSING)))
        owner = TIDE_SLICE("");
    TIDE_SEARCH(at, end, middle, tide_slice_cmp(all->list[middle].owner, owner) < 0);
    for (; at < all->count && tide_slice_eq(all->list[at].owner, owner); at++) {
        for (size_t kind = 0; kind < TIDE_REFUSED_KINDS; kind++)
            sum.counts[kind] += all->list[at].counts[kind];
        if (all->list[at].last_ms > sum.last_ms)
            sum.last_ms = all->list[at].last_ms;
    }
    if (sum.last_ms == INT64_MIN)
        return;
    tide_json_field_object(json, "refused");
    for (size_t kind = 0; kind < TIDE_REFUSED_KINDS; kind++)
        tide_json_field_u64(json, names[kind], sum.counts[kind]);
    tide_json_field_number(json, "lastTime",
                           (double)(tide_clock_wall_ms() - (tide_clock_mono_ms() - sum.last_ms)) /
                               1000);
    tide_json_object_end(json);
}

static void show_owner(const struct tide_owner_usage *owner, const struct refusals *refusals,
                       bool is_restricted, struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "name", owner->name);
    tide_json_field_u64(json, "activeSeries", owner->series);
    tide_json_field_u64(json, "activeSeriesDayAgo", owner->series_day_ago);
    tide_json_field_u64(json, "limitedSeries", owner->limited_series);
    tide_json_field_u64(json, "seriesLimit", owner->series_max);
    tide_json_field_u64(json, "newSeries", owner->new_series);
    tide_json_field_u64(json, "samples", owner->items[TIDE_SIGNAL_METRICS]);
    tide_json_field_u64(json, "lines", owner->items[TIDE_SIGNAL_LOGS]);
    tide_json_field_u64(json, "spans", owner->items[TIDE_SIGNAL_TRACES]);
    tide_json_field_object(json, "storedBytes");
    /* These are shares of the tenant's blocks, so they depend on the data of the others. */
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        tide_json_field_u64(json, tide_signal_name(signal),
                            is_restricted ? 0 : owner->stored_bytes[signal]);
    tide_json_object_end(json);
    show_refusals(refusals, owner->name, json);
    if (owner->growth.series > 0) {
        tide_json_field_object(json, "fastestGrowing");
        tide_json_field_string(json, "metric", owner->growth.metric);
        tide_json_field_string(json, "label", owner->growth.label);
        tide_json_object_end(json);
    }
    tide_json_object_end(json);
}

/* Returns whether a policy allows all series of an owner. The two special ones have those of many.
 */
static bool is_visible(const struct tide_policy *policy, struct tide_label owner)
{
    if (tide_slice_eq(owner.value, TIDE_SLICE(TIDE_OWNER_OVERFLOW)) ||
        tide_slice_eq(owner.value, TIDE_SLICE(TIDE_OWNER_MISSING)))
        return !policy->restricts;
    return tide_policy_allows_all_with(policy, owner);
}

static void show_tenant(const struct tide_tenant_owners *of, const struct refusals *refusals,
                        struct tide_slice only, const struct tide_policy *policy,
                        struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "label", of->label);
    tide_json_key_str(json, "since");
    tide_json_timestamp(json, of->since_ms > 0 ? of->since_ms : tide_clock_wall_ms());
    tide_json_field_u64(json, "maxOwners", of->owners_max);
    tide_json_field_u64(json, "tenantSeriesLimit", of->series_max);
    tide_json_field_array(json, "owners");
    for (size_t i = 0; i < of->count; i++)
        if ((only.len == 0 || tide_slice_eq(of->owners[i].name, only)) &&
            is_visible(policy, (struct tide_label){of->label, of->owners[i].name}))
            show_owner(&of->owners[i], refusals, policy->restricts, json);
    tide_json_array_end(json);
    tide_json_object_end(json);
}

enum tide_err process_owners_show(const struct process *process, struct tide_slice tenant,
                                  struct tide_slice only, struct tide_json *json,
                                  struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0), *refusals_arena = tide_arena_new(0);
    struct tide_tenant_owners owners;
    struct refusals refusals = {.count = 0};
    struct tide_policy policy = {.restricts = true};
    enum tide_err err = arena == NULL || refusals_arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_policy_init(&policy, tenant, diag);

    if (err == TIDE_OK)
        err = tide_owner_usage_get(&process->owners->client, tide_policy_tenant_name(tenant), only,
                                   arena, &owners, diag);
    if (err == TIDE_OK && owners.count > 0)
        err = process_owner_refusals(process, tide_policy_tenant_name(tenant), refusals_arena,
                                     &refusals.list, &refusals.count, diag);
    if (err == TIDE_OK) {
        tide_sort(refusals.list, refusals.count, sizeof(*refusals.list), by_owner);
        show_tenant(&owners, &refusals, only, &policy, json);
    }
    tide_policy_deinit(&policy);
    tide_arena_free(refusals_arena);
    tide_arena_free(arena);
    return err;
}
