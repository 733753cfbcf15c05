/* Prints a plan as values of the Helm chart. The nodes of a plan have all roles, and the chart has
 * pods for each. So an ingester gets what a node needs, and the other pods come on top. */
#include "capacity_private.h"

#include "tide/base/number.h"

#include <math.h>
#include <stdio.h>

#define GIB 1073741824.0
/* Tidemark derives the sizes of its buffers from its memory limit, and has the full ones from this
 * size on. */
#define INGESTER_BYTES_MIN (2 * GIB)
#define CORES_MIN 0.25
#define QUERY_MEMORY_SHARE 0.25 /* The part of a pod that is planned for queries. */
#define TENANTS_DEFAULT 10000   /* That of limits.max_tenants. */

static void print_duration(const char *before, double seconds)
{
    char text[65];

    text[tide_duration_format(llround(seconds * 1000), text)] = '\0';
    /* The configuration refuses a retention in minutes alone. */
    if (tide_duration_is_minutes(tide_slice_str(text)))
        printf("%s: %.0fs\n", before, seconds);
    else
        printf("%s: %s\n", before, text);
}

static void print_config(const struct answer *answer, const char *bucket)
{
    const struct capacity_load *load = &answer->asked->load;

    printf("config:\n");
    if (load->series > 0)
        print_duration("  retention", load->retention_s);
    if (load->logs.per_day > 0)
        print_duration("  logs:\n    retention", load->logs.retention_s);
    if (load->traces.per_day > 0)
        print_duration("  traces:\n    retention", load->traces.retention_s);
    if (load->shards > 0)
        printf("  shards: %u\n", load->shards);
    if (answer->plan->nodes > 1)
        printf("  cluster:\n    replication_factor: %u\n", load->replicas);
    if (answer->asked->tenants >= TENANTS_DEFAULT)
        printf("  limits:\n    max_tenants: %u\n", 2 * answer->asked->tenants);
    if (load->downsample) {
        printf("  blocks:\n    downsample: true\n");
        if (load->first_resolution > 0)
            printf("    downsample_hourly_only: true\n");
        else
            print_duration("    retention_5m", load->row_retention_s[0]);
        print_duration("    retention_1h", load->row_retention_s[1]);
    }
    if (load->cold_after_s > 0) {
        printf("  tiering:\n    store: s3://%s\n", bucket);
        print_duration("    after", load->cold_after_s);
    }
    if (load->s3)
        printf("s3:\n  bucket: \"%s\"\n", bucket);
}

/* cores: without headroom. No pod is larger than a machine. */
static void print_resources(const struct answer *answer, double cores, double memory_bytes)
{
    const struct capacity_machine *machine = answer->machine;
    const double mib = 1024 * fmin(ceil(memory_bytes / GIB), machine->memory_bytes / GIB);

    printf("  resources: {requests: {cpu: %.0fm, memory: %.0fMi}, limits: {memory: %.0fMi}}\n",
           ceil(1000 * fmin(fmax(cores / CAPACITY_CORES_FULL, CORES_MIN), machine->cores)), mib,
           mib);
}

/* Returns how many pods of a stateless role must work to have these cores, and to cache the
 * references of these series. */
static double pods_for(const struct answer *answer, double cores, double series)
{
    return fmax(ceil(fmax(cores / (answer->machine->cores * CAPACITY_CORES_FULL),
                          series / CAPACITY_REFERENCES_MAX)),
                1);
}

/* Adds as many pods as a failed node or zone takes away. cores: of the whole role. */
static void print_role(const struct answer *answer, const char *role, double cores, double series,
                       double pod_bytes)
{
    const double zones = answer->asked->load.zones, working = pods_for(answer, cores, series);

    printf("%s:\n  replicas: %.0f\n", role,
           working + (zones > 0 ? ceil(working / (zones - 1)) : 1));
    print_resources(answer, cores / working, pod_bytes);
}

static void print_stateless_roles(const struct answer *answer)
{
    const struct capacity_load *load = &answer->asked->load;
    const struct capacity_plan *plan = answer->plan;
    const struct capacity_use *use = &plan->normal;
    const double receiving = plan->nodes * use->receive_cores;
    const double scraping = plan->nodes * use->scrape_cores;
    const double series = tide__capacity_head_series(load);

    print_role(answer, "distributor", receiving, load->scraped ? 0 : series,
               GIB / 2 + (load->scraped ? 0 : use->receive_bytes / CAPACITY_MEMORY_FULL));
    if (load->scraped)
        print_role(answer, "scraper", scraping, series,
                   GIB + plan->nodes * use->receive_bytes / pods_for(answer, scraping, series) /
                             CAPACITY_MEMORY_FULL);
    /* Ingesters evaluate most of a query. */
    print_role(answer, "querier", plan->nodes * use->query_cores / 2, 0,
               fmax(2 * GIB, plan->query.memory_bytes / QUERY_MEMORY_SHARE));
    if (load->s3)
        print_role(answer, "compactor", plan->nodes * use->block_cores, 0, 2 * GIB);
}

void tide__print_helm(const struct answer *answer, const char *bucket)
{
    const struct capacity_plan *plan = answer->plan;
    /* A pod that exceeds its memory is killed, so it gets the upper end of the range. */
    const double margin = answer->high.use.memory_bytes / plan->normal.memory_bytes;

    printf("# Written by `tidemark capacity`. Check the retention: older data is deleted.\n");
    tide__print_limits(answer, "# ");
    printf("mode: %s\n", plan->nodes == 1 ? "single" : "cluster");
    print_config(answer, bucket);
    if (plan->nodes == 1)
        printf("single:\n");
    else
        printf("ingester:\n  replicas: %u\n  spread: DoNotSchedule\n", plan->nodes);
    printf("  persistence: {size: %.0fGi}\n", ceil(plan->disk_bytes / GIB));
    print_resources(answer, plan->degraded.cores,
                    fmax(margin * tide__capacity_memory_bytes_min(&plan->degraded, plan->nodes),
                         INGESTER_BYTES_MIN));
    if (plan->nodes > 1)
        print_stateless_roles(answer);
}
