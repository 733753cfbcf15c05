/* Revisions of the configuration are rolled out by restarts, without any command
 * (docs/design/settings.md). Each has its own limit of series, by which the checks recognize it. */
#include "settings.h"

#include "cluster.h"
#include "faults.h"
#include "requests.h"
#include "scenarios.h"
#include "workload.h"

#include <inttypes.h>
#include <stdio.h>

#define ROUNDS 3
#define HISTORY_DAYS 8
/* No client comes near a limit. */
#define FIRST_LIMIT 1000000

struct revision {
    int64_t series_max;
    int64_t retention_days;
};

/* The cluster must have one of these two. It must not go back once it has had the second. */
static struct revision applied, wanted;
static struct client *samples;

static struct revision new_revision(int64_t retention_days)
{
    static int64_t count;

    return (struct revision){FIRST_LIMIT + count++, retention_days};
}

/* Replaces the file of a machine, or with NULL, that of machines that have none of their own. */
static void give(const struct sim_machine *machine, struct revision revision)
{
    cluster_configure_machine(machine, "limits.max_global_series_per_user=%" PRId64,
                              revision.series_max);
    cluster_configure_machine(machine, "retention=%" PRId64 "d", revision.retention_days);
}

/* ---- Checks ---- */

/* Returns whether the gateway is known to use the wanted revision. */
static bool check_revision(void)
{
    const struct request request = {.tenant = "operator", .path = "/api/v1/status/installation"};
    const struct revision before = applied, wanted_before = wanted;
    const struct response response = cluster_request(GATEWAY, &request, SIM_SECOND);
    const json_t *limit = json_object_get(json_object_get(response.json, "data"), "seriesLimit");
    const int64_t series_max = (int64_t)json_number_value(limit);

    json_decref(response.json);
    if (series_max != 0 && series_max != before.series_max &&
        series_max != wanted_before.series_max && series_max != wanted.series_max)
        sim_fail("the cluster has the limit %" PRId64 " in place of %" PRId64 " or %" PRId64,
                 series_max, before.series_max, wanted.series_max);
    /* If a rollback has begun during the request, the answer may be from before both rollouts. */
    if (series_max != wanted.series_max || series_max != wanted_before.series_max)
        return false;
    applied = wanted;
    return true;
}

static void *watch(void *context)
{
    for (;; sim_sleep(700 * SIM_MS))
        (void)check_revision();
    return context;
}

static void await_wanted(void)
{
    for (const int64_t deadline_us = sim_now() + RECOVERY_US_MAX; !check_revision();
         sim_sleep(SIM_SECOND))
        if (sim_now() > deadline_us)
            sim_fail("the files with the limit %" PRId64 " do not take effect", wanted.series_max);
}

/* ---- Rollouts ---- */

static void restart_with(struct sim_machine *machine, struct revision revision)
{
    cluster_stop(machine, sim_one_in(2) ? sim_terminate : sim_power_off);
    give(machine, revision);
    sim_sleep(sim_between(0, 5 * SIM_SECOND));
    cluster_start(machine);
}

/* Restarts all ingesters but `absent`, which may be NULL. Others crash or are cut off meanwhile. */
static void roll_out(struct revision revision, const struct sim_machine *absent)
{
    const int first = (int)sim_between(0, ingester_count - 1);

    sim_log("roll out the limit %" PRId64 " and %" PRId64 " days", revision.series_max,
            revision.retention_days);
    requests_expect_service(false);
    wanted = revision;
    give(NULL, revision);
    for (int i = 0; i < ingester_count; i++) {
        struct sim_machine *machine = &sim_machines[(first + i) % ingester_count];
        struct sim_machine *victim = cluster_random_ingester();

        if (machine == absent)
            continue;
        if (sim_one_in(3))
            victim->cut_off = (uint32_t)sim_between(1, (1 << ingester_count) - 1);
        else if (victim != absent && sim_one_in(3))
            cluster_stop(victim, sim_kill);
        restart_with(machine, revision);
        sim_sleep(sim_between(0, 5 * SIM_SECOND));
        victim->cut_off = 0;
        if (victim != absent)
            cluster_start(victim);
    }
    await_wanted();
}

/* Lets any faults happen, and then more than the grace period of a retention pass. */
static void shake_and_wait(void)
{
    faults_inject_many(10 * SIM_SECOND);
    faults_fast_forward(2 * SIM_HOUR);
    workload_verify();
}

/* ---- Rounds. Each begins and ends with equal files on all ingesters. ---- */

static struct revision commit(void)
{
    const struct revision revision = new_revision(sim_between(4, 2 * HISTORY_DAYS));

    if (revision.retention_days * SIM_DAY < samples->retention_us)
        samples->retention_us = revision.retention_days * SIM_DAY;
    return revision;
}

/* One ingester misses a change, and returns with its old file. */
static void return_with_old_file(void)
{
    struct sim_machine *stale = cluster_random_ingester();

    give(stale, applied);
    cluster_stop(stale, sim_power_off);
    roll_out(commit(), stale);
    cluster_start(stale);
    shake_and_wait();
    restart_with(stale, wanted);
}

/* A retention that is far too short is reverted within its grace period. */
static void roll_back(void)
{
    const struct revision good = applied;

    roll_out(new_revision(1), NULL);
    roll_out(good, NULL);
    shake_and_wait();
}

/* Such a retention reaches only one ingester, and stays there for hours. */
static void abort_rollout(void)
{
    struct sim_machine *canary = cluster_random_ingester();

    requests_expect_service(false);
    restart_with(canary, new_revision(1));
    shake_and_wait();
    restart_with(canary, wanted);
}

void settings_run(void)
{
    static void (*const rounds[])(void) = {return_with_old_file, roll_back, abort_rollout};

    applied = wanted = new_revision(2 * HISTORY_DAYS);
    give(NULL, wanted);
    cluster_configure("shards=%" PRId64, sim_between(1, 3));
    cluster_create((int)sim_between(3, 5), sim_one_in(3));
    samples = workload_add((struct client){"tenant-0", .series = 10, .interval_us = 2 * SIM_SECOND,
                                           .retention_us = 2 * HISTORY_DAYS * SIM_DAY},
                           HISTORY_DAYS * SIM_DAY, 24);
    if (sim_one_in(2))
        cluster_compact();
    sim_spawn(watch, NULL);
    for (int round = 0; round < ROUNDS; round++) {
        /* An ingester keeps its file until a rollout reaches it. */
        for (int i = 0; i < ingester_count; i++)
            give(&sim_machines[i], wanted);
        rounds[sim_between(0, 2)]();
        cluster_await_stable();
    }
    await_wanted();
    scenario_check_all();
}
