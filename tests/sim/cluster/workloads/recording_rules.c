/* A recording rule adds up the samples or lines of a client. Each result must have all that were
 * acknowledged before its time, and no others than those that were sent. Each evaluation time has
 * one result, whichever ruler has the group, and a result stays. Faults may leave gaps, and
 * in the end a backfill must close them. When the client is late, results must get all of its
 * items, whatever the object store does. */
#include "../faults.h"
#include "../knobs.h"
#include "../protocols.h"
#include "../queries.h"
#include "../requests.h"
#include "../stores.h"
#include "../swarm.h"
#include "../workload.h"
#include "workloads.h"

#include "tide/base/knobs.h"

#include <inttypes.h>

#define TENANT "recorded"
#define WINDOW_MS (SIM_HOUR / SIM_MS)
/* The clock of a ruler may be ahead by a tenth of this. */
#define CLOCK_ERROR_US SIM_SECOND
/* A ruler catches up on the evaluations of the last hour, and may do so before an older copy of the
 * disks has adopted the manifests. */
#define CATCH_UP_US (2 * SIM_HOUR)
#define LATE_US (20 * SIM_SECOND)
/* A repeat has ended this long after the last late item. */
#define HEALING_US (90 * SIM_SECOND)

struct result {
    int64_t time_ms, value;
};

static struct client *client;
static int64_t interval_ms, uploaded_us;
static int64_t late_from_ms = INT64_MAX; /* Late items may be as old as this. */
static struct tide_buf seen;             /* The results of the last check, as struct result. */

static void upload_group(void)
{
    const bool reads_logs = client->kind == CLIENT_LINES;
    struct post post = {.path = reads_logs ? "/loki/api/v1/rules/simulation"
                                           : "/config/v1/rules/simulation"};
    struct request request;

    tide_buf_printf(&post.body, "name: records\ninterval: %" PRId64 "ms\nrules:\n", interval_ms);
    tide_buf_printf(&post.body, "- record: total\n  expr: sum(%s[1h])) or vector(0)\n",
                    reads_logs ? "bytes_over_time({job=\"m\"}" : "sum_over_time(m");
    request = post_request(&post, TENANT);
    json_decref(requests_send(cluster_entry(), &request).json);
    uploaded_us = sim_now();
    tide_buf_deinit(&post.body);
}

static void configure(const struct workload_plan *plan)
{
    interval_ms = (plan->skips_hours ? 10 * SIM_MINUTE : 3 * SIM_SECOND) / SIM_MS;
    cluster_configure("ruler.max_ingestion_wait=2s"); /* Rules on logs always wait so long. */
    cluster_add_gateway_role("ruler");
}

static void start(const struct workload_plan *plan)
{
    const enum client_kind kind =
        swarm_is_on("recording_rules.logs", 30) ? CLIENT_LINES : CLIENT_SAMPLES;

    (void)plan;
    client = workload_add((struct client){TENANT, kind, .series = 3, .interval_us = 2 * SIM_SECOND},
                          4 * interval_ms * SIM_MS, 2);
    upload_group();
}

/* ---- Checks ---- */

/* Returns the time of the run at a Unix time. */
static int64_t run_time_us(int64_t time_ms)
{
    return time_ms * SIM_MS - (sim_wall() - sim_now());
}

/* The result must have all items that were acknowledged before known_us. */
static void check_value(const struct result *result, int64_t known_us)
{
    const int64_t time_us = run_time_us(result->time_ms);
    const bool has_seen_all = queries_were_expected_since(time_us) &&
                              !model_may_have_lost(time_us - SIM_HOUR, time_us + CATCH_UP_US);
    int64_t least = 0, most = 0;

    for (size_t i = 0; i < client->item_count; i++) {
        const struct item *item = &client->items[i];

        if (item->time_ms <= result->time_ms - WINDOW_MS || item->time_ms > result->time_ms)
            continue;
        if (has_seen_all && model_expectation(item, known_us) == ITEM_PRESENT)
            least += item->weight;
        most += item->weight;
    }
    if (result->value < least || result->value > most)
        sim_fail("a rule has recorded %" PRId64 " for %.3f, not %" PRId64 " to %" PRId64,
                 result->value, (double)time_us / SIM_SECOND, least, most);
}

/* Results are written before the state of their group, so a fault can repeat an evaluation. That
 * harms nobody, because both are results of the rule for that time, as check_value() verifies, and
 * only one is returned. */
static bool is_same_or_repeated(const struct result *old, const struct result *now)
{
    const bool may_be_repeated =
        old->time_ms >= late_from_ms || !requests_service_expected_since(run_time_us(old->time_ms));

    return now->time_ms == old->time_ms &&
           (now->value == old->value || (may_be_repeated && now->value > old->value));
}

static void check_still_there(const struct result *old, const struct result *results, size_t count)
{
    const int64_t time_us = run_time_us(old->time_ms);

    for (size_t i = 0; i < count; i++)
        if (is_same_or_repeated(old, &results[i]))
            return;
    if (!model_may_have_lost(time_us, sim_now()))
        sim_fail("the result of a rule for %.3f has changed or is gone",
                 (double)time_us / SIM_SECOND);
}

/* Returns the results, as struct result. */
static struct tide_buf query_results(void)
{
    const struct request request = {TENANT, .path = "/api/v1/query?query=total[2d]"};
    json_t *response = requests_send(cluster_entry(), &request).json;
    struct tide_buf results = {0};

    EACH_ELEMENT (point, json_at(response, "data.result.0.values")) {
        const struct result result = {json_time_ms(json_at(point, "0")),
                                      json_whole_number(json_at(point, "1"))};

        tide_buf_add(&results, &result, sizeof(result));
    }
    json_decref(response);
    return results;
}

static void verify(void)
{
    const struct tide_buf found = query_results();
    const struct result *results = (const void *)found.ptr, *olds = (const void *)seen.ptr;
    const size_t count = found.len / sizeof(*results);

    for (size_t i = 0; i < count; i++) {
        if ((results[i].time_ms - results[0].time_ms) % interval_ms != 0)
            sim_fail("a rule has a result for %.3f, between two of its evaluations",
                     (double)run_time_us(results[i].time_ms) / SIM_SECOND);
        check_value(&results[i], run_time_us(results[i].time_ms) - CLOCK_ERROR_US);
    }
    for (size_t i = 0; i < seen.len / sizeof(*olds); i++)
        check_still_there(&olds[i], results, count);
    tide_buf_deinit(&seen);
    seen = found;
    if (model_may_have_lost(uploaded_us, uploaded_us))
        upload_group();
}

/* Returns how many of the results of the last check are from from_ms to before to_ms. */
static int64_t count_seen(int64_t from_ms, int64_t to_ms)
{
    const struct result *results = (const void *)seen.ptr;
    int64_t count = 0;

    for (size_t i = 0; i < seen.len / sizeof(*results); i++)
        count += results[i].time_ms >= from_ms && results[i].time_ms < to_ms;
    return count;
}

/* Lets an interval pass, and returns whether there is a result from since_ms on. */
static bool has_result_after_interval(int64_t since_ms)
{
    if (interval_ms * SIM_MS > RECOVERY_US_MAX)
        faults_fast_forward(interval_ms * SIM_MS);
    for (const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;
         count_seen(since_ms, INT64_MAX) == 0; verify()) {
        if (sim_now() > deadline_us)
            return false;
        sim_sleep(SIM_SECOND);
    }
    return true;
}

/* After a disaster, the group may have no stored state and belong to a ruler that is gone. It then
 * restarts when it is reassigned, which is only after the clock has skipped the interval. */
static void await_new_result(void)
{
    const int64_t since_ms = sim_wall() / SIM_MS;
    const bool may_restart = model_may_have_lost(uploaded_us, sim_now());

    if (!has_result_after_interval(since_ms) &&
        !(may_restart && has_result_after_interval(since_ms)))
        sim_fail("the recording rule is not evaluated any more");
}

/* Makes the client late for a while, and then compares the results of that time with its items. */
static void check_healing(void)
{
    const int64_t since_ms = sim_wall() / SIM_MS;
    const struct result *results;

    late_from_ms = since_ms - 2 * LATE_US / SIM_MS;
    client->late_us = LATE_US;
    if (stores_have_bucket() && sim_one_in(2))
        faults_disturb_s3();
    sim_sleep(3 * LATE_US);
    faults_heal_s3();
    client->late_us = 0;
    sim_sleep(HEALING_US);
    verify();
    results = (const void *)seen.ptr;
    for (size_t i = 0; i < seen.len / sizeof(*results); i++)
        if (results[i].time_ms >= since_ms && results[i].time_ms < since_ms + 3 * LATE_US / SIM_MS)
            check_value(&results[i], sim_now());
    if (count_seen(since_ms, since_ms + 3 * LATE_US / SIM_MS) < 3 * LATE_US / SIM_MS / interval_ms)
        sim_fail("a rule lacks results of the time in which its client was late");
}

static int64_t first_second_ms(void)
{
    return client->items[0].time_ms / 1000 * 1000;
}

/* Returns whether the backfill has succeeded. */
static bool backfill(int64_t to_ms)
{
    return cluster_run(CONSOLE,
                       "backfill-rules --url http://%s:9009 --tenant " TENANT " --from %" PRId64
                       " --to %" PRId64,
                       cluster_entry()->name, first_second_ms() / 1000, to_ms / 1000) == 0;
}

/* The pushes of a backfill replace samples, so a replay of the WAL archive must keep their order.
 * It ends at a result, because the ruler may still be catching up after that. */
static void verify_and_perhaps_backfill(void)
{
    verify();
    if (seen.len > 0 && sim_one_in(3))
        (void)backfill(((const struct result *)(const void *)(seen.ptr + seen.len))[-1].time_ms);
}

static void finish(void)
{
    const int64_t from_ms = first_second_ms();
    const int64_t count = (sim_wall() / SIM_MS - from_ms) / interval_ms - 1;
    const int64_t to_ms = from_ms + count * interval_ms;

    await_new_result();
    if (interval_ms * SIM_MS < LATE_US)
        check_healing();
    if (!backfill(to_ms))
        sim_fail("the rule cannot be backfilled");
    verify();
    for (int64_t time_ms = from_ms; time_ms < to_ms; time_ms += interval_ms)
        if (count_seen(time_ms, time_ms + interval_ms) != 1)
            sim_fail("after a backfill, a rule has no result in the interval from %.3f",
                     (double)run_time_us(time_ms) / SIM_SECOND);
}

const struct workload workload_recording_rules = {
    "recording_rules", 25, configure, start, verify_and_perhaps_backfill, finish};
