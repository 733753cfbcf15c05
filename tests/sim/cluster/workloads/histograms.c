/* A client of native histograms, some of which are late or deleted. See kinds/histograms.c. */
#include "../workload.h"
#include "workloads.h"

static void start(const struct workload_plan *plan)
{
    const struct client client = {"tenant-0",
                                  CLIENT_HISTOGRAMS,
                                  .series = (int)sim_between(1, 4),
                                  .interval_us = workloads_interval_us(plan),
                                  .late_us = sim_one_in(4) ? 0 : plan->history_us,
                                  .deletes = sim_one_in(2)};

    workload_add(client, plan->history_us, 8);
}

const struct workload workload_histograms = {"histograms", 40, .start = start};
