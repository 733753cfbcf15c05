#include "resources.h"

#include "cluster.h"

#include "tide/base/thread.h"

#include <inttypes.h>

#define MIB (INT64_C(1024) * 1024)

static const struct {
    const char *name;
    int64_t max;   /* For one machine, in any scenario. */
    int64_t noise; /* So much growth over a month is no sign of a leak. */
} resources[SIM_RESOURCES] = {
    [SIM_HEAP_BYTES] = {"bytes of memory", 128 * MIB, MIB},
    /* With all roles at work, a process has about 135, and more while a query fetches pages. */
    [SIM_THREADS] = {"threads", 160 + TIDE_THREAD_IO_LOOP_MAX, 4},
    /* Open blocks may take a quarter of the limit of 1,024, and further ones take none. */
    [SIM_DESCRIPTORS] = {"file descriptors", 1024 / 4 + 128, 8},
    [SIM_STREAMS] = {"RPC streams", 128, 8},
    [SIM_DISK_BYTES] = {"bytes on disk", 128 * MIB, 16 * MIB}, /* A segment of the WAL. */
    [SIM_INODES] = {"files", 1024, 16},
};

/* A single process can have the store on its disk. Each of its up to three shards keeps so many
 * earlier manifests there during the deletion delay (docs/reference/recovery.md). */
#define EARLIER_MANIFESTS_MAX 900
#define SINGLE_SHARDS_MAX 3

static int64_t max_of(enum sim_resource resource)
{
    const bool has_manifests = resource == SIM_INODES && cluster_is_single();

    return resources[resource].max +
           (has_manifests ? SINGLE_SHARDS_MAX * EARLIER_MANIFESTS_MAX : 0);
}

void resources_check(int64_t sums[SIM_RESOURCES])
{
    for (enum sim_resource resource = 0; resource < SIM_RESOURCES; resource++) {
        int64_t largest = 0;

        for (const struct sim_machine *machine = sim_machines; machine <= GATEWAY; machine++) {
            const int64_t used = sim_usage(machine, resource);

            if (used > max_of(resource))
                sim_fail("%s has %" PRId64 " %s", machine->name, used, resources[resource].name);
            largest = used > largest ? used : largest;
        }
        sim_log("at most %" PRId64 " %s", largest, resources[resource].name);
        sums[resource] += largest;
    }
}

void resources_check_growth(const int64_t before[SIM_RESOURCES], const int64_t after[SIM_RESOURCES])
{
    for (int i = 0; i < SIM_RESOURCES; i++) {
        const int64_t from = before[i] / RESOURCES_MONTH_DAYS, to = after[i] / RESOURCES_MONTH_DAYS;

        if (to > from + from / 10 + resources[i].noise)
            sim_fail("the %s have grown from %" PRId64 " to %" PRId64 " in a month",
                     resources[i].name, from, to);
    }
}
