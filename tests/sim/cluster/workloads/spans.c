/* A client of spans: see kinds/spans.c. In some seeds the store also makes span metrics of them,
 * which must count each span once, whatever is retried, and whichever replica leads. */
#include "../kinds/kinds.h"
#include "../requests.h"
#include "../swarm.h"
#include "../workload.h"
#include "workloads.h"

#include <inttypes.h>

static struct client *client;
/* Deleted spans may take their series with them, and the series of skipped hours may end. */
static bool is_counted;

static void configure(const struct workload_plan *plan)
{
    const bool has_metrics = swarm_is_on("spans.metrics", 50);

    is_counted = has_metrics && !plan->skips_hours;
    cluster_configure("span_metrics.interval=%ds", !has_metrics ? 0 : is_counted ? 5 : 60);
}

static void start(const struct workload_plan *plan)
{
    const int64_t history_us = is_counted ? 0 : SIM_DAY;
    const struct client spans = {"tenant-0",
                                 CLIENT_SPANS,
                                 .series = (int)sim_between(1, 4),
                                 .choices = 4,
                                 .interval_us = workloads_interval_us(plan),
                                 .late_us = history_us,
                                 .deletes = !is_counted && !sim_one_in(3)};

    client = workload_add(spans, history_us, is_counted ? 1 : 6);
}

static int64_t count_calls(void)
{
    const struct request request = {
        .tenant = client->tenant,
        .path = "/api/v1/query?query=sum(max_over_time(traces_spanmetrics_calls_total[1h]))"};
    json_t *response = requests_send(cluster_entry(), &request).json;
    const int64_t count = json_whole_number(json_at(response, "data.result.0.value.1"));

    json_decref(response);
    return count;
}

/* Stops the client, and waits until the counters have caught up with it. */
static void finish(void)
{
    const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;

    if (!is_counted)
        return;
    workload_hold_changes(true);
    for (;; sim_sleep(SIM_SECOND)) {
        const int64_t count = count_calls(), sent = (int64_t)client->item_count;

        if (count == sent)
            break;
        if (count > sent || sim_now() > deadline_us)
            sim_fail("the span metrics count %" PRId64 " of %" PRId64 " spans", count, sent);
    }
    workload_hold_changes(false);
}

const struct workload workload_spans = {"spans", 40, configure, start, .finish = finish};
