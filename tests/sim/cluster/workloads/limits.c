/* A tenant that meets its limits. It writes all its series in each request, and often tries some
 * more. The series limit is exact, also while shards split and move: the tenant must get as many
 * series as it allows, and no more. The samples that a rejected request has for existing series
 * must be stored, and those of a request that exceeds the ingestion rate must not. */
#include "../kinds/kinds.h"
#include "../knobs.h"
#include "../queries.h"
#include "../requests.h"
#include "../swarm.h"
#include "../workload.h"
#include "workloads.h"

#include "tide/base/knobs.h"

#include <inttypes.h>

#define TENANT "limited"
#define SERIES_LIMIT_MAX 24
/* The client's mean rate is at most half of this, so it only has to wait now and then. */
#define SAMPLES_PER_SECOND 60
/* Series expire no sooner than this after their last sample: see docs/reference/limits.md. */
#define IDLE_US SIM_HOUR

static struct client *client;
static int64_t series_limit;
static int64_t admitted[SERIES_LIMIT_MAX], admitted_count, next_series;
static int64_t previous_sent_us;
/* After series have expired or were lost, the client does not know which ones the store has. */
static bool knows_series = true;
static bool has_owner, is_writing;

static void configure(const struct workload_plan *plan)
{
    static const char *const units[] = {"user", "metric", "owner"};
    const char *unit = units[swarm_between("limits.unit", 0, 2)];

    (void)plan;
    /* Evicted series count towards no limit. A release spares those of so small a tenant. */
    knobs_drawn()->idle_evicted_series_min = SERIES_LIMIT_MAX + 1;
    series_limit = sim_between(4, SERIES_LIMIT_MAX);
    cluster_configure("limits.tenants." TENANT ".max_global_series_per_%s=%" PRId64, unit,
                      series_limit);
    /* No series has this label, so all have the same owner. With owners, a tenth of a limit of the
     * whole tenant would be kept for the small ones. */
    has_owner = strcmp(unit, "user") != 0;
    cluster_configure("limits.tenants." TENANT ".cost_attribution_label=%s",
                      has_owner ? "team" : "");
    cluster_configure("limits.tenants." TENANT ".ingestion_rate=%d", SAMPLES_PER_SECOND);
    cluster_configure("limits.tenants." TENANT ".ingestion_burst_size=%d", 2 * SAMPLES_PER_SECOND);
}

/* Adds an item for each of some new series, and then for each admitted one. */
static struct post add_batch(int64_t new_count, int64_t time_ms)
{
    const size_t first = client->item_count;
    struct post post;

    for (int64_t i = 0; i < new_count + admitted_count; i++)
        model_add(client, i < new_count ? next_series++ : admitted[i - new_count], time_ms,
                  kinds_draw_indexed_weight(client));
    kind_samples.encode(client, first, &post);
    return post;
}

static void update_knowledge(void)
{
    knows_series &= sim_now() - previous_sent_us < IDLE_US && !model_may_have_lost(0, sim_now());
}

/* The model has learned which of the new series of a request were stored. */
static void check_admissions(const struct item *items, int64_t new_count, bool was_rejected)
{
    const int64_t offered = admitted_count + new_count;
    int64_t stored = admitted_count;

    for (int64_t i = 0; i < new_count; i++)
        stored += items[i].presence == ITEM_PRESENT;
    if (stored != (offered < series_limit ? offered : series_limit) ||
        was_rejected != (offered > series_limit))
        sim_fail("%" PRId64 " of %" PRId64 " series are stored with a limit of %" PRId64
                 ", and the request was %s",
                 stored, offered, series_limit, was_rejected ? "rejected" : "accepted");
    for (int64_t i = 0; i < new_count; i++)
        if (items[i].presence == ITEM_PRESENT)
            admitted[admitted_count++] = items[i].series;
}

/* Finds out which items of the last batch were stored. A query teaches the model nothing if an
 * undelete begins meanwhile, or if its results are not expected. */
static void learn_batch(size_t first, int64_t sent_us)
{
    bool is_uncertain;

    do {
        sim_sleep(SIM_MS);
        queries_learn(client, client->items[first].time_ms);
        knows_series &= queries_were_expected_since(sent_us);
        update_knowledge();
        is_uncertain = false;
        for (size_t i = first; i < client->item_count; i++)
            is_uncertain |= client->items[i].presence == ITEM_UNCERTAIN;
    } while (knows_series && is_uncertain);
}

static void write_batch(int64_t new_count)
{
    const int64_t sent_us = sim_now(), time_ms = sim_wall() / SIM_MS;
    const size_t first = client->item_count;
    struct post post = add_batch(new_count, time_ms);
    struct request request = post_request(&post, TENANT);
    struct outcome outcome;

    request.may_be_rejected = true;
    outcome = requests_send(cluster_entry(), &request);
    json_decref(outcome.json);
    tide_buf_deinit(&post.body);
    update_knowledge();
    if (outcome.status / 100 == 2) {
        model_end_write(client, first, outcome.was_repeated);
    } else {
        model_end_rejected_write(client, first, outcome.was_repeated && !knows_series);
        if (knows_series)
            model_end_write(client, first + (size_t)new_count, outcome.was_repeated);
        learn_batch(first, sent_us);
    }
    if (knows_series)
        check_admissions(&client->items[first], new_count, outcome.status / 100 != 2);
    previous_sent_us = sent_us;
}

static void *write_forever(void *context)
{
    for (;;) {
        sim_sleep(sim_between(2 * SIM_MS, 2 * SIM_SECOND));
        is_writing = !workload_holds_changes();
        if (is_writing)
            write_batch(sim_one_in(3) ? sim_between(1, 4) : 0);
        is_writing = false;
    }
    return context;
}

static void start(const struct workload_plan *plan)
{
    (void)plan;
    client = model_add_client((struct client){TENANT, .uses_remote_write = sim_one_in(2)});
    previous_sent_us = sim_now();
    write_batch(2);
    sim_spawn(write_forever, NULL);
}

/* ---- At the end ---- */

/* Returns the number of series that the status has for the tenant or for its only owner. */
static int64_t reported_series(void)
{
    const json_t *limits;

    if (has_owner)
        return json_whole_number(
            json_at(cluster_get(TENANT, "/api/v1/status/owners?owner=__missing__"),
                    "owners.0.activeSeries"));
    limits = cluster_get(TENANT, "/api/v1/status/limits");
    EACH_ELEMENT (limit, limits)
        if (strcmp(json_text(json_at(limit, "limit")), "max_global_series_per_user") == 0)
            return json_whole_number(json_at(limit, "used"));
    return 0;
}

static void await_usage(void)
{
    for (const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;; sim_sleep(SIM_SECOND)) {
        const int64_t reported = reported_series();

        if (reported == admitted_count)
            return;
        if (sim_now() > deadline_us)
            sim_fail("the tenant has %" PRId64 " series, but its status says %" PRId64,
                     admitted_count, reported);
    }
}

/* Sends as fast as it can, until a request is refused. */
static void exceed_rate(void)
{
    const int64_t start_us = sim_now();

    for (int64_t accepted = 0;; accepted += admitted_count) {
        const size_t first = client->item_count;
        struct post post = add_batch(0, sim_wall() / SIM_MS);
        const struct request request = post_request(&post, TENANT);
        const struct response response = cluster_request(cluster_entry(), &request, SIM_MINUTE);
        /* A request may overdraw the burst. */
        const int64_t allowed =
            SAMPLES_PER_SECOND * (2 * SIM_SECOND + sim_now() - start_us) / SIM_SECOND +
            admitted_count;

        json_decref(response.json);
        tide_buf_deinit(&post.body);
        if (response.status / 100 != 2) {
            model_end_rejected_write(client, first, true);
            if (strstr(response.text, "samples a second") != NULL)
                model_end_refused_write(client, first);
            return;
        }
        model_end_write(client, first, false);
        if (accepted > allowed)
            sim_fail("the ingestion rate allows %" PRId64 " samples, but not %" PRId64, allowed,
                     accepted);
        if (sim_now() - start_us > 5 * SIM_SECOND) /* The disks or links are too slow for that. */
            return;
        sim_sleep(SIM_MS);
    }
}

static void finish(void)
{
    workload_hold_changes(true);
    while (is_writing)
        sim_sleep(100 * SIM_MS);
    update_knowledge();
    if (knows_series) {
        await_usage();
        exceed_rate();
        queries_verify_all(client);
    }
    workload_hold_changes(false);
}

const struct workload workload_limits = {"limits", 40, configure, start, .finish = finish};
