/* A group waits for its input: for the samples of clients by their usual delay, and beyond that
 * while all clients are behind, or a lack of memory holds up any; for scraped ones by the progress
 * of the scrapers; and, while it catches up or backfills, for the groups whose results it reads.
 * What arrives even later is left to repeat.c. */
#include "labels_private.h"
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#define NS_MS INT64_C(1000000)
/* The delays of a tenant are requested this often. So if a shard does not respond, only one group
 * waits for the timeout. */
#define DELAYS_EVERY_MS INT64_C(10000)
/* Right before an evaluation they may be only so old, while the shards respond. */
#define DELAYS_FRESH_MS 1000
/* Without a response for so long, nobody waits for clients. */
#define DELAYS_STALE_MS (3 * DELAYS_EVERY_MS)
#define DELAYS_TIMEOUT_MS 2000
/* After the wait for spans, their counts take 2 s to be added up. The rest is for the write. */
#define SPAN_METRICS_WRITE_MS 5000
/* A scraper that is gone with a backlog, or that stands still, gets this long. A supervisor usually
 * restarts a process much sooner. */
#define SCRAPER_PATIENCE_MS 60000

/* ---- Samples ---- */

struct tenant_delays {
    struct tide_map_node node;
    struct tide_ingestion_delays delays; /* All shards had these */
    int64_t known_ms;                    /* at this time of the wall clock. */
    int64_t due_ms;                      /* Monotonic clock: the next request, */
    int64_t fresh_due_ms;                /* and that for an evaluation. */
    int64_t available_ms;                /* Monotonic clock: all requests since then have worked, */
    bool is_unavailable;                 /* unless the last one has failed. */
    struct tide_buf
        arrivals; /* The same for these, a list of struct tide_arrival. Needs the lock. */
};

/* The responses of a tenant's shards. */
struct delays_response {
    struct tide_ingestion_delays all;
    int64_t asked_ms; /* Wall clock. */
    struct tide_buf arrivals;
};

/* Collects arrivals. Those of a shard whose clock is behind would look less late than they are. */
static void take_arrivals(struct delays_response *merged, const struct tide_ingestion_delays *shard)
{
    const int64_t behind_ms = tide_max_i64(merged->asked_ms - shard->clock_ms, 0);

    for (size_t i = 0; i < shard->arrival_count; i++) {
        struct tide_arrival period = shard->arrivals[i];

        period.end_ms += behind_ms;
        period.delay_ms += behind_ms;
        tide_buf_add(&merged->arrivals, &period, sizeof(period));
    }
}

static bool take_delays(void *context, const union tide_source_response *response)
{
    struct delays_response *merged = context;
    struct tide_ingestion_delays *all = &merged->all;

    if (response->delays.arrival_count > 0) {
        take_arrivals(merged, &response->delays);
        return true;
    }
    all->usual |= response->delays.usual;
    all->slowest_ms = tide_slowest_min(all->slowest_ms, response->delays.slowest_ms);
    /* As within a shard, only the clients with the newest samples count. */
    if (response->delays.newest_ms < all->newest_ms - TIDE_PUSH_DISORDER_MS)
        return true;
    if (all->newest_ms < tide_max_i64(response->delays.newest_ms, 0) - TIDE_PUSH_DISORDER_MS)
        all->arrived_ms = 0;
    all->arrived_ms = tide_max_i64(all->arrived_ms, response->delays.arrived_ms);
    all->newest_ms = tide_max_i64(all->newest_ms, response->delays.newest_ms);
    return true;
}

/* Returns the last known delays of a tenant. Errors do not stop rules, which may be alerts about
 * their reason. */
static struct tenant_delays delays_of(struct tide_ruler *ruler, struct tide_slice tenant,
                                      bool wants_fresh)
{
    const struct tide_source *source = ruler->environment.source;
    /* Followers see no refused push, and would take a sender that is held up for silent. */
    const struct tide_source_request request = {.kind = TIDE_REQUEST_DELAYS,
                                                .select = {.tenant = tenant},
                                                .name = TIDE_SLICE("arrivals"),
                                                .prefers_leaders = true};
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_query_limits limits = {.deadline_mono_ms = now_ms + DELAYS_TIMEOUT_MS};
    struct tenant_delays *entry, known = {0};
    struct delays_response response = {.asked_ms = tide_clock_wall_ms()};

    pthread_mutex_lock(&ruler->lock);
    entry = tide_map_get(&ruler->delays, tenant);
    if (entry == NULL) {
        entry = tide_map_add(&ruler->delays, tenant, sizeof(*entry));
        if (entry != NULL)
            entry->available_ms = now_ms;
    }
    if (entry != NULL && (wants_fresh ? entry->fresh_due_ms : entry->due_ms) <= now_ms) {
        enum tide_err err;

        entry->due_ms = entry->fresh_due_ms = now_ms + DELAYS_EVERY_MS;
        pthread_mutex_unlock(&ruler->lock);
        err = source->request(source->context, &request, &limits,
                              (struct tide_response_sink){&response, take_delays}, NULL);
        err = err == TIDE_OK ? tide_buf_ok(&response.arrivals) : err;
        pthread_mutex_lock(&ruler->lock);
        if (err == TIDE_OK) {
            const struct tide_buf before = entry->arrivals;

            entry->delays = response.all;
            entry->arrivals = response.arrivals;
            response.arrivals = before;
            entry->known_ms = response.asked_ms;
            entry->fresh_due_ms = tide_clock_mono_ms() + DELAYS_FRESH_MS;
        }
        if (entry->is_unavailable)
            entry->available_ms = tide_clock_mono_ms();
        entry->is_unavailable = err != TIDE_OK;
    }
    if (entry != NULL)
        known = *entry;
    pthread_mutex_unlock(&ruler->lock);
    tide_buf_deinit(&response.arrivals);
    return known;
}

void tide__tenant_delays_free(void *entry)
{
    tide_buf_deinit(&((struct tenant_delays *)entry)->arrivals);
    tide_mem_free(entry);
}

void tide__arrivals_check(struct tide_ruler *ruler, struct tide__group_state *state, unsigned kinds)
{
    const struct tide__group *group = state->group;
    struct tide__arrival_check check = {.known_ms = INT64_MAX,
                                        .kinds = kinds,
                                        .last_ms = tide__data_ms(group, state->eval_time_ns)};
    struct tide_slice rest = tide__read_tenants(group), tenant;
    struct tide_buf all = {0};

    while (tide_tenant_next(&rest, &tenant))
        check.known_ms =
            tide_min_i64(check.known_ms,
                         delays_of(ruler, tenant, tide__repeat_plan_owes(&state->repeat)).known_ms);
    if (check.known_ms <= state->repeat.checked_ms)
        return;
    pthread_mutex_lock(&ruler->lock);
    for (rest = tide__read_tenants(group); tide_tenant_next(&rest, &tenant);) {
        const struct tenant_delays *entry = tide_map_get(&ruler->delays, tenant);

        tide_buf_slice(&all, tide_buf_view(&entry->arrivals));
    }
    pthread_mutex_unlock(&ruler->lock);
    check.arrivals = (const struct tide_arrival *)(const void *)all.ptr;
    check.count = all.len / sizeof(*check.arrivals);
    if (!all.failed)
        tide__repeat_plan_check(&state->repeat, &check);
    tide_buf_deinit(&all);
}

/* Returns how long after their time the span metrics that a group reads are stored, or 0. They do
 * not count in the usual delays, for which all groups of a tenant wait. */
static int64_t span_metrics_delay_ms(const struct tide_ruler *ruler,
                                     const struct tide__group *group)
{
    struct tide_slice rest = tide__read_tenants(group), tenant;
    int64_t interval_ms = 0;

    while (tide_tenant_next(&rest, &tenant))
        interval_ms = tide_max_i64(
            interval_ms,
            tide_limits_get(ruler->options.tenant_limits, tenant).span_metrics_interval_ms);
    /* A search in the text also finds the names in regular expressions. */
    for (size_t i = 0; interval_ms > 0 && i < group->rule_count; i++)
        if (tide_slice_find(group->rules[i].expr, TIDE_SLICE("traces_span")) != SIZE_MAX ||
            tide_slice_find(group->rules[i].expr, TIDE_SLICE("traces_service_graph")) != SIZE_MAX)
            return tide_span_metrics_wait_ms(interval_ms) + SPAN_METRICS_WRITE_MS;
    return 0;
}

int64_t tide__ingestion_wait_ms(struct tide_ruler *ruler, const struct tide__group *group,
                                bool *is_incomplete)
{
    const int64_t max_ms = ruler->settings->wait_ms;
    const int64_t min_ms = max_ms > 0 ? span_metrics_delay_ms(ruler, group) : 0;
    /* Shards do not measure the delay of logs, which most senders batch for some seconds. */
    int64_t wait_ms = group->reads_logs ? max_ms : 0;
    struct tide_slice rest = tide__read_tenants(group), tenant;
    uint64_t delays = 0;

    while (wait_ms != max_ms && tide_tenant_next(&rest, &tenant))
        delays |= delays_of(ruler, tenant, false).delays.usual;
    *is_incomplete = false;
    for (int64_t delay_ms = TIDE_DELAY_MS; delays != 0; delays >>= 1, delay_ms += TIDE_DELAY_MS) {
        if ((delays & 1) != 0 && delay_ms <= max_ms)
            wait_ms = delay_ms;
        else if ((delays & 1) != 0) /* Waiting is of no use for samples that come later still. */
            *is_incomplete = delay_ms > group->offset_ms;
    }
    wait_ms = wait_ms > min_ms ? wait_ms : min_ms;
    return wait_ms > group->offset_ms ? wait_ms - group->offset_ms : 0;
}

/* ---- Scrapers and clients that are behind ----
 *
 * The bounds of the wait for scrapers only count the time in which the tenant's shards can be read.
 * Otherwise they would be used up after a long outage, just when the scrapers begin to write their
 * backlog. */

static bool may_read_samples(const struct tide__group *group, struct tide_slice tenant)
{
    if (tide_slice_eq(tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
        return false;
    for (size_t i = 0; i < group->rule_count; i++)
        if (group->rules[i].metric_count > 0 || group->rules[i].any_metric)
            return true;
    return false;
}

/* Returns whether all that a group reads comes from the clients of one tenant. Otherwise a wait for
 * those would hold up alerts about data that is there. */
static bool reads_only_clients(const struct tide_ruler *ruler, const struct tide__group *group,
                               struct tide_slice tenant)
{
    return tide_slice_eq(tide__read_tenants(group), tenant) && !group->reads_logs &&
           span_metrics_delay_ms(ruler, group) == 0;
}

/* Returns whether the clients of a tenant are all behind, as a Prometheus is during a flood of new
 * series, and will soon send the samples up to until_ms. The next sample that is on time ends the
 * wait. Silence ends it, too, for the sake of alerts about missing data.
 *
 * While memory is short, one queue that is behind is enough. The store itself is holding it up
 * then, and a query would see a part of a scrape, or parts of the scrapes of two HA replicas. */
static bool clients_are_behind(const struct tide_ruler_settings *settings,
                               const struct tenant_delays *shards, int64_t until_ms)
{
    const bool is_known = shards->known_ms >= tide_clock_wall_ms() - DELAYS_STALE_MS;
    const int64_t arrived_ms = shards->delays.arrived_ms, newest_ms = shards->delays.newest_ms;
    const bool are_sending = arrived_ms >= shards->known_ms - settings->wait_ms;
    const bool are_late = newest_ms < arrived_ms - settings->wait_ms;
    /* The queues of a client are not equally far, so the first must be well beyond the time. */
    const bool lack_samples = newest_ms < until_ms + settings->wait_ms;
    /* Waiting is of no use if a tenant gets nothing but old data. */
    const bool are_near = newest_ms >= until_ms - settings->scraper_wait_ms;
    const bool is_held_up = shards->delays.slowest_ms != 0 && shards->delays.slowest_ms < until_ms;

    TIDE_ASSERT(arrived_ms >= 0);
    return is_known && (is_held_up || (are_sending && are_late && lack_samples && are_near));
}

static enum tide__samples check_tenant(struct tide_ruler *ruler, const struct tide__group *group,
                                       struct tide_slice tenant, int64_t eval_time_ns,
                                       int64_t waited_ms)
{
    const struct tide_ruler_scrapers *scrapers = &ruler->options.scrapers;
    const int64_t max_ms = ruler->settings->wait_ms > 0 ? ruler->settings->scraper_wait_ms : 0;
    const int64_t patience_ms = tide_min_i64(max_ms, SCRAPER_PATIENCE_MS);
    const int64_t until_ms = tide__data_ms(group, eval_time_ns);
    struct tenant_delays shards;
    int64_t available_ms;
    bool is_stalled = false;

    if ((group->reads_logs || may_read_samples(group, tenant)) &&
        tide__is_being_restored(ruler, tenant))
        return TIDE__SAMPLES_PENDING;
    if (max_ms == 0 || !may_read_samples(group, tenant))
        return TIDE__SAMPLES_WRITTEN;
    shards = delays_of(ruler, tenant, true);
    available_ms = shards.is_unavailable ? 0 : tide_clock_mono_ms() - shards.available_ms;
    if (scrapers->are_pending == NULL ||
        !scrapers->are_pending(scrapers->context, tenant, until_ms,
                               available_ms >= patience_ms ? patience_ms : INT64_MAX,
                               &is_stalled)) {
        if (reads_only_clients(ruler, group, tenant) &&
            clients_are_behind(ruler->settings, &shards, until_ms))
            return waited_ms < max_ms ? TIDE__SAMPLES_BEHIND : TIDE__SAMPLES_LATE;
        return is_stalled ? TIDE__SAMPLES_LATE : TIDE__SAMPLES_WRITTEN;
    }
    if (shards.is_unavailable)
        return group->partial_strategy == TIDE__PARTIAL_WARN ? TIDE__SAMPLES_LATE
                                                             : TIDE__SAMPLES_PENDING;
    return tide_min_i64(waited_ms, available_ms) < max_ms ? TIDE__SAMPLES_PENDING
                                                          : TIDE__SAMPLES_LATE;
}

enum tide__samples tide__samples_check(struct tide_ruler *ruler, const struct tide__group *group,
                                       int64_t eval_time_ns, int64_t waited_ms)
{
    struct tide_slice rest = tide__read_tenants(group), tenant;
    enum tide__samples all = TIDE__SAMPLES_WRITTEN;

    while (tide_tenant_next(&rest, &tenant)) {
        const enum tide__samples one = check_tenant(ruler, group, tenant, eval_time_ns, waited_ms);

        if (one == TIDE__SAMPLES_LATE)
            all = one;
        else if (one != TIDE__SAMPLES_WRITTEN)
            return one;
    }
    return all;
}

/* ---- Other groups ---- */

static void take_progress(void *context, const struct tide_kv_entry *kv_entry)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Group *stored =
        tide_proto_read_new(&ruler__group__descriptor, kv_entry->value, &arena, &err);

    if (stored != NULL && !stored->is_retired)
        *(struct tide__group_progress *)context = (struct tide__group_progress){
            .version = kv_entry->version,
            .last_ns = stored->eval_time_ns,
            .next_ns = stored->eval_time_ns + stored->interval_ms * NS_MS,
            .owed_ms = stored->repeat == NULL ? TIDE__NOTHING_OWED : stored->repeat->results_ms,
            .is_backfilled =
                stored->backfill_from_ms >= stored->backfill_to_ms && stored->takeover_ms == 0};
    tide_arena_free(arena);
}

enum tide_err tide__group_progress_read(const struct tide_ruler *ruler, const char *key,
                                        struct tide__group_progress *out, struct tide_diag *diag)
{
    const struct tide_kv *kv = ruler->options.kv;

    *out = (struct tide__group_progress){.next_ns = INT64_MAX, .owed_ms = TIDE__NOTHING_OWED};
    return kv->get(kv->context, tide_slice_str(key), take_progress, out, diag);
}

/* Returns whether a rule may read the results of another one, whose name it selects. The rules of
 * all objectives have the same names, but each objective reads its own. */
static bool may_read(const struct tide__group *group, const struct tide__rule *rule,
                     const struct tide__rule *other)
{
    const struct tide_slice id = TIDE_SLICE("sloth_id");

    return !other->alerts && (!group->is_slo || tide_slice_eq(tide__rule_label(rule, id),
                                                              tide__rule_label(other, id)));
}

/* Returns the other groups whose results some rules of a group may read. */
static struct tide__state_keys inputs_of(struct tide_ruler *ruler, const struct tide__group *group,
                                         const struct tide__rule *rules, size_t count)
{
    const struct tide__rule_set *set = &ruler->set;
    struct tide_slice rest = tide__read_tenants(group), tenant;
    struct tide__state_keys inputs = {.count = 0};
    size_t end;

    tide__ruler_read_begin(ruler);
    while (tide_tenant_next(&rest, &tenant))
        for (const struct tide__rule *rule = rules; rule < rules + count; rule++)
            for (size_t m = 0; m < rule->metric_count; m++)
                for (size_t i = tide__rule_set_named(set, tenant, rule->metrics[m], &end); i < end;
                     i++)
                    if (set->groups[set->named[i].group] != group &&
                        may_read(group, rule, set->named[i].rule))
                        tide__state_keys_add(&inputs, set->groups[set->named[i].group]);
    tide__ruler_read_end(ruler);
    return inputs;
}

bool tide__reads_other_groups(struct tide_ruler *ruler, const struct tide__group *group)
{
    return inputs_of(ruler, group, group->rules, group->rule_count).count > 0;
}

struct unreachable_search {
    const struct tide__rule *rule;
    bool is_found;
};

static void take_unreachable(void *context, const struct tide_kv_entry *kv_entry)
{
    struct unreachable_search *search = context;
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Group *stored =
        tide_proto_read_new(&ruler__group__descriptor, kv_entry->value, &arena, &err);

    for (size_t i = 0; stored != NULL && !stored->is_retired && i < stored->n_rules; i++)
        search->is_found |=
            stored->rules[i]->is_unreachable &&
            tide__rule_reads(search->rule,
                             tide__name_hash(tide__rule_message_name(stored->rules[i])));
    tide_arena_free(arena);
}

bool tide__input_is_unreachable(struct tide_ruler *ruler, const struct tide__group *group,
                                const struct tide__rule *rule)
{
    const struct tide_kv *kv = ruler->options.kv;
    const struct tide__state_keys inputs = inputs_of(ruler, group, rule, 1);
    struct unreachable_search search = {.rule = rule};

    for (size_t i = 0; i < inputs.count && !search.is_found; i++)
        if (kv->get(kv->context, tide_slice_str(inputs.keys[i]), take_unreachable, &search, NULL) !=
            TIDE_OK)
            return false;
    return search.is_found;
}

struct tide__group_progress tide__input_progress(struct tide_ruler *ruler,
                                                 const struct tide__group *group)
{
    const struct tide__state_keys inputs = inputs_of(ruler, group, group->rules, group->rule_count);
    struct tide__group_progress all = {.next_ns = INT64_MAX,
                                       .owed_ms = TIDE__NOTHING_OWED,
                                       .is_backfilled = true},
                                one;

    for (size_t i = 0; i < inputs.count; i++) {
        if (tide__group_progress_read(ruler, inputs.keys[i], &one, NULL) != TIDE_OK)
            return (struct tide__group_progress){0};
        all.next_ns = one.next_ns < all.next_ns ? one.next_ns : all.next_ns;
        all.owed_ms = tide_min_i64(all.owed_ms, one.owed_ms);
        all.is_backfilled = all.is_backfilled && one.is_backfilled;
    }
    return all;
}

enum input_order {
    ORDER_NONE,    /* The clock orders an evaluation with those of the groups that it reads. */
    ORDER_AWAITED, /* It catches up, and waits for them. */
    ORDER_EXPIRED  /* It catches up, and has waited long enough. */
};

static enum input_order input_order(const struct tide__run *run, int64_t eval_time_ns,
                                    int64_t now_ns)
{
    const int64_t now_ms = now_ns / NS_MS;
    const int64_t back_ms = tide_max_i64(run->state.outages[0].to_ms, run->state.loaded_ms);
    const int64_t held_ns = run->inputs_until_ns - now_ns;
    const bool is_late = now_ns - eval_time_ns >= TIDE__LONG_NS;
    const bool was_missed =
        is_late && eval_time_ns / NS_MS < back_ms + TIDE__STARTUP_DELAY_MS && now_ms >= back_ms;
    const bool was_held = is_late && held_ns <= 0 && eval_time_ns < run->inputs_until_ns;

    if (run->lacked_shards) /* Its outage has no end yet, and the other group may wait for that. */
        return ORDER_NONE;
    if (was_missed && now_ms <= back_ms + TIDE__INPUT_WAIT_MS_MAX)
        return ORDER_AWAITED;
    /* The second bound is for a clock that was set back. */
    if (held_ns > 0 && held_ns < TIDE__INPUT_WAIT_MS_MAX * NS_MS * 2)
        return ORDER_AWAITED;
    return was_missed || was_held ? ORDER_EXPIRED : ORDER_NONE;
}

/* The group with the oldest evaluation time never waits, so groups may read each other. For the
 * same reason, no group waits for an evaluation at its own time or later, even if both results get
 * the same millisecond. It may then read the previous result, as it may when it is on time. */
bool tide__waits_for_inputs(struct tide_ruler *ruler, struct tide__run *run, int64_t eval_time_ns,
                            int64_t now_ns)
{
    const enum input_order order = input_order(run, eval_time_ns, now_ns);

    /* The repeat will cover the later evaluations, too. */
    if (order == ORDER_NONE || (order == ORDER_EXPIRED && run->repeat.overtaken_ms != 0))
        return false;
    if (run->inputs_ns < eval_time_ns || run->inputs_ns > now_ns)
        run->inputs_ns = tide__input_progress(ruler, run->state.group).next_ns;
    if (run->inputs_ns >= eval_time_ns)
        return false;
    if (order == ORDER_EXPIRED)
        run->repeat.overtaken_ms = tide__data_ms(run->state.group, eval_time_ns);
    return order == ORDER_AWAITED;
}
