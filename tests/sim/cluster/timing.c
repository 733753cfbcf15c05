#include "timing.h"

#include "cluster.h"
#include "queries.h"
#include "stores.h"
#include "writes.h"

#include "tide/base/map.h"

#include <stdio.h>
#include <stdlib.h>

#define INGESTERS 3
#define REQUEST_US (10 * SIM_SECOND)
/* Enough series for a write to reach every shard. */
#define SERIES 20
/* The peers of a slow node agree on that within this time. */
#define VERDICT_US (16 * SIM_SECOND)
/* A querier also avoids a node for 5 s after a failed read. This is much longer. */
#define QUERIES_US (20 * SIM_SECOND)
/* The compactor of a node reads its shards, too, and may do so during this many queries. */
#define CHANCE_HITS_MAX 3
#define ALL_SLOW_US (40 * SIM_SECOND)
/* In a rolling restart, a write may wait for a new connection to a leader that has just started. */
#define WRITE_US_MAX (3 * SIM_SECOND)
/* No write may take so long while an ingester stops, because no election is needed. */
#define ELECTION_TIMEOUT_US SIM_SECOND

/* ---- Requests that are not repeated ---- */

/* Returns the value of a series in the metrics of a process. */
static double metric_of(struct sim_machine *machine, const char *series)
{
    const struct tide_slice request =
        TIDE_SLICE("GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n");
    struct tide_buf response = {0};
    char line_start[128];
    const char *found;
    double value;

    if (!sim_exchange(machine, request, REQUEST_US, &response))
        sim_fail("%s does not show its metrics", machine->name);
    tide_buf_byte(&response, '\0');
    snprintf(line_start, sizeof(line_start), "\n%s ", series);
    found = strstr((const char *)response.ptr, line_start);
    if (found == NULL)
        sim_fail("%s lacks the metric %s", machine->name, series);
    value = strtod(found + strlen(line_start), NULL);
    tide_buf_deinit(&response);
    return value;
}

/* Writes a sample at the present time to each series. The response has no JSON. */
static struct response write_once(int64_t timeout_us)
{
    struct request request = {"tenant-0", "POST", "/api/v1/import/prometheus", .headers = NULL};
    struct tide_buf body = {0};
    struct response response;

    for (int i = 0; i < SERIES; i++)
        tide_buf_printf(&body, "probe{n=\"%d\"} 1\n", i);
    request.body = tide_buf_view(&body);
    response = cluster_request(cluster_entry(), &request, timeout_us);
    json_decref(response.json);
    response.json = NULL;
    tide_buf_deinit(&body);
    return response;
}

static void create_idle_cluster(void)
{
    cluster_configure("shards=%d", INGESTERS);
    cluster_create(INGESTERS, false);
    cluster_post("/api/v1/admin/await_idle");
}

/* ---- Slow disks ---- */

/* Sends queries for some time, and returns whether an ingester has read its shards for them. */
static bool gets_reads(struct sim_machine *machine)
{
    const int64_t end_us = sim_now() + QUERIES_US;
    int hits = 0;

    for (; sim_now() < end_us; sim_sleep(200 * SIM_MS)) {
        const double before = metric_of(machine, "tide_raft_reads_total");

        if (cluster_get("tenant-0", "/api/v1/query?query=probe") == NULL)
            sim_fail("a query has failed");
        hits += metric_of(machine, "tide_raft_reads_total") > before;
    }
    sim_log("%s has read its shards during %d queries", machine->name, hits);
    return hits > CHANCE_HITS_MAX;
}

/* After the first seconds, a querier may send all reads to one node. Returns such a node. */
static struct sim_machine *find_serving_node(void)
{
    (void)gets_reads(&sim_machines[0]);
    for (int i = 0; i < INGESTERS; i++)
        if (gets_reads(&sim_machines[i]))
            return &sim_machines[i];
    sim_fail("no ingester gets reads");
    return NULL;
}

/* Without writes its reads are fast, so the querier cannot find out by itself. */
static void check_idle_node_is_avoided(void)
{
    struct sim_machine *machine = find_serving_node();

    machine->disk_fault = SIM_DISK_SLOW;
    sim_sleep(VERDICT_US);
    if (!cluster_has_alarm("unhealthy_node"))
        sim_fail("the slow disk of %s has raised no alarm", machine->name);
    if (gets_reads(machine))
        sim_fail("%s gets reads although its disk is slow", machine->name);
    machine->disk_fault = SIM_DISK_HEALTHY;
}

static void check_no_disk_is_blamed(void)
{
    for (int i = 0; i < INGESTERS; i++)
        sim_machines[i].disk_fault = SIM_DISK_SLOW;
    for (const int64_t end_us = sim_now() + ALL_SLOW_US; sim_now() < end_us;
         sim_sleep(200 * SIM_MS)) {
        (void)write_once(SIM_SECOND); /* It only keeps the disks busy. */
        for (int i = 0; i < INGESTERS; i++)
            if (metric_of(&sim_machines[i], "tide_raft_node_fault{cause=\"disk_slow\"}") != 0)
                sim_fail("the disk of %s is blamed, although all are slow", sim_machines[i].name);
    }
    for (int i = 0; i < INGESTERS; i++)
        sim_machines[i].disk_fault = SIM_DISK_HEALTHY;
    cluster_await_stable();
}

void timing_slow_disks(void)
{
    create_idle_cluster();
    check_no_disk_is_blamed();
    check_idle_node_is_avoided();
}

/* ---- A rolling restart ---- */

static bool is_one_stopping;

static void *write_without_retries(void *context)
{
    for (;; sim_sleep(100 * SIM_MS)) {
        const struct response response =
            write_once(is_one_stopping ? ELECTION_TIMEOUT_US : WRITE_US_MAX);

        if (response.status / 100 != 2)
            sim_fail("a write has failed in a rolling restart: %d %s", response.status,
                     response.text);
    }
    return context;
}

void timing_rolling_restart(void)
{
    create_idle_cluster();
    if (write_once(REQUEST_US).status / 100 != 2) /* This one also opens the connections. */
        sim_fail("the first write has failed");
    sim_spawn(write_without_retries, NULL);
    for (int i = 0; i < INGESTERS; i++) {
        is_one_stopping = true;
        cluster_stop(&sim_machines[i], sim_terminate);
        sim_sleep(sim_between(ELECTION_TIMEOUT_US, 5 * SIM_SECOND));
        is_one_stopping = false;
        cluster_start(&sim_machines[i]);
        cluster_await_stable();
        cluster_post("/api/v1/admin/await_idle");
    }
}

/* ---- Reads from a bucket ---- */

#define PANELS 12
/* After 100 ms a querier asks another replica, too. With these delays, none takes so long. */
#define FAST_US 100

static struct tide_map fetched_ranges;
static int running_panels;

static void note_fetch(const char *key, const char *range)
{
    char name[512];

    if (strstr(key, ".block") == NULL)
        return;
    snprintf(name, sizeof(name), "%s of %s", range, key);
    if (tide_map_get(&fetched_ranges, tide_slice_str(name)) != NULL)
        sim_fail("the bytes %s are fetched again", name);
    if (tide_map_add(&fetched_ranges, tide_slice_str(name), sizeof(struct tide_map_node)) == NULL)
        sim_fail("out of memory");
}

/* Each panel has another text, which alone would send it to other replicas. */
static void *draw_panel(void *context)
{
    struct client *client = context;
    const int64_t time_ms = client->items[0].time_ms;

    queries_verify_range(client, time_ms - sim_between(1, 100000), time_ms);
    running_panels--;
    return NULL;
}

static void draw_dashboard(void)
{
    sim_sleep(QUERIES_US);
    cluster_post("/api/v1/admin/await_idle");
    sim_s3_observe_reads(note_fetch);
    running_panels = PANELS;
    for (size_t i = 0; i < PANELS; i++)
        sim_spawn(draw_panel, &model_clients[i % model_client_count]);
    while (running_panels > 0)
        sim_sleep(100 * SIM_MS);
    sim_s3_observe_reads(NULL);
}

void timing_bucket_reads(void)
{
    static const enum client_kind kinds[] = {CLIENT_SAMPLES, CLIENT_LINES, CLIENT_SPANS};
    size_t count_before;

    sim_set_processor_slowness(1);
    stores_configure();
    create_idle_cluster();
    for (struct sim_machine *machine = sim_machines; machine <= GATEWAY; machine++)
        machine->latency_us = machine->sync_us = FAST_US;
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
        writes_send_batch(model_add_client((struct client){"tenant-0", kinds[i], .series = SERIES}),
                          (sim_wall() - SIM_DAY) / SIM_MS);
    cluster_compact();
    draw_dashboard();
    count_before = fetched_ranges.count;
    cluster_stop(GATEWAY, sim_kill);
    cluster_start(GATEWAY);
    for (int i = 0; i < INGESTERS; i++) {
        cluster_stop(&sim_machines[i], sim_kill);
        cluster_start(&sim_machines[i]);
    }
    cluster_await_stable();
    draw_dashboard();
    /* With tiering, the disks have these blocks before any query. */
    if ((count_before == 0) != stores_have_tiering() || fetched_ranges.count != count_before)
        sim_fail("the dashboard has fetched %zu ranges, and %zu after a restart", count_before,
                 fetched_ranges.count - count_before);
}
