/* A read can only be stale if a write is acknowledged before the replica that serves the read has
 * heard of it. So one ingester at a time is far from the others, but near the gateway. It gets more
 * reads than it has threads. Thus a read waits there after it has arrived, and meanwhile the
 * confirmations of earlier reads end. They must not count for it (docs/design/reads.md). */
#include "stale_reads.h"

#include "cluster.h"
#include "queries.h"
#include "scenarios.h"
#include "swarm.h"
#include "workload.h"
#include "writes.h"

#define INGESTERS 3
#define READERS 12
#define RECENT_MS 200

static bool is_over;

/* Unlike the thread of an ordinary client, it never waits for a read. */
static void *write_until_the_end(void *client)
{
    for (; !is_over; sim_sleep(sim_between(2 * SIM_MS, 20 * SIM_MS)))
        writes_send_batch(client, sim_wall() / SIM_MS);
    return NULL;
}

static void *read_until_the_end(void *client)
{
    for (; !is_over; sim_sleep(sim_between(0, 40 * SIM_MS)))
        queries_verify_some(client, sim_wall() / SIM_MS - RECENT_MS, sim_wall() / SIM_MS);
    return NULL;
}

/* The delay is too short to make the ingester unhealthy. */
static void lag_for_a_second(struct sim_machine *machine)
{
    sim_log("%s lags", machine->name);
    machine->nearby = 1u << (GATEWAY - sim_machines);
    machine->link_delay_us = swarm_between("lag in ms", 20, 50) * SIM_MS;
    /* If it is near another follower, that one confirms its reads in place of the leader. */
    if (swarm_is_on("lag behind one ingester", 50))
        machine->nearby |= 1u << (machine - sim_machines + sim_between(1, 2)) % INGESTERS;
    sim_sleep(SIM_SECOND);
    machine->link_delay_us = 0;
}

void stale_reads_run(void)
{
    struct client *client;

    /* A read that waits for the confirmation of another shard gives the first time to catch up. */
    cluster_configure("shards=%d", swarm_is_on("reads of two shards", 20) ? 2 : 1);
    /* An ingester then has four threads for reads, and the gateway sends up to twice as many. */
    cluster_configure("query.threads=1");
    cluster_configure("query.max_concurrency=8");
    cluster_create(INGESTERS, false);
    /* The other two commit a write in much less time than it takes to reach the third. */
    for (struct sim_machine *machine = sim_machines; machine <= GATEWAY; machine++) {
        machine->sync_us = SIM_MS;
        machine->latency_us = SIM_MS / 2;
    }
    /* Its own threads sleep beyond the end of the run. */
    client = workload_add((struct client){"tenant-0", .series = 2, .interval_us = 10000 * SIM_DAY},
                          SIM_SECOND, 1);
    sim_spawn(write_until_the_end, client);
    for (int i = 0; i < READERS; i++)
        sim_spawn(read_until_the_end, client);
    for (int i = 0; i < INGESTERS; i++)
        lag_for_a_second(&sim_machines[i]);
    is_over = true;
    cluster_await_stable();
    scenario_check_all();
}
