/* Prints a plan as values of the Helm chart. The nodes of a plan have all roles, and the chart has
 * pods for each. So an ingester gets what a node needs, and the other pods come on top. */
#include "plan_private.h"

#include "tide/base/number.h"

#include <math.h>

/* Tidemark derives the sizes of its buffers from its memory limit, and has the full ones from this
 * size on. */
#define POD_BYTES_MIN (2 * GIB)
#define CORES_MIN 0.25
/* The roles were measured together. A stateless role gets this share of the work that it takes
 * part in, because the ingesters do most of it. */
#define STATELESS_SHARE 0.5
/* No ruler was measured. With the 347 rules of a Kubernetes fleet, one has needed about so much
 * heap for each series of the fleet. */
#define RULER_BYTES_PER_SERIES 300.0
/* Kubernetes and its own pods usually take the rest of a machine. */
#define ALLOCATABLE_SHARE 0.85

static void print_duration(struct tide_buf *out, const char *before, double seconds)
{
    char text[65];

    text[tide_duration_format(llround(seconds * 1000), text)] = '\0';
    /* The configuration refuses a retention in minutes alone. */
    if (tide_duration_is_minutes(tide_slice_str(text)))
        tide_buf_printf(out, "%s: %.0fs\n", before, seconds);
    else
        tide_buf_printf(out, "%s: %s\n", before, text);
}

static void print_config(const struct capacity_plan *plan, const char *bucket, struct tide_buf *out)
{
    const struct capacity_load *load = &plan->load;
    const double *downsampled_s = load->downsampled_retention_s;

    tide_buf_str(out, "config:\n");
    /* A plan without series must not delete the samples of an installation. */
    if (load->series > 0)
        print_duration(out, "  retention", load->retention_s);
    if (plan->nodes > 1)
        tide_buf_printf(out, "  cluster:\n    replication_factor: %u\n", load->replicas);
    /* A recording does not have the name of the label. */
    if (load->series > 0 && plan->measurements->senders > 1)
        tide_buf_str(out, "  ha:\n    # This is the label of the Prometheus Operator. Change it if "
                          "your pair has another.\n    replica_label: prometheus_replica\n");
    if (load->series > 0 && downsampled_s[RESOLUTION_1H] > 0) {
        tide_buf_str(out, "  blocks:\n    downsample: true\n");
        if (downsampled_s[RESOLUTION_5M] > 0)
            print_duration(out, "    retention_5m", downsampled_s[RESOLUTION_5M]);
        else
            tide_buf_str(out, "    downsample_hourly_only: true\n");
        print_duration(out, "    retention_1h", downsampled_s[RESOLUTION_1H]);
    }
    for (int i = 0; i < SIGNAL_COUNT; i++) {
        if (load->signals[i].per_s == 0)
            continue;
        tide_buf_printf(out, "  %s:\n", tide__signals[i].section);
        print_duration(out, "    retention", load->signals[i].retention_s);
    }
    if (load->cached_s > 0) {
        tide_buf_printf(out, "  tiering:\n    store: s3://%s\n", bucket);
        print_duration(out, "    after", load->cached_s);
    }
    if (load->has_bucket)
        tide_buf_printf(out, "s3:\n  bucket: \"%s\"\n", bucket);
}

/* Returns whole GiB, but no more than a machine has. */
static double pod_bytes_of(const struct capacity_plan *plan, double memory_bytes)
{
    return fmin(GIB * ceil(memory_bytes / GIB), plan->machine.memory_bytes);
}

/* cores: without headroom. No pod is larger than a machine. */
static void print_resources(const struct capacity_plan *plan, double cores, double memory_bytes,
                            struct tide_buf *out)
{
    const struct capacity_machine *machine = &plan->machine;
    const double requested = fmin(fmax(cores / CORES_FULL_MAX, CORES_MIN), machine->cores);
    const double mib = 1024 * pod_bytes_of(plan, memory_bytes) / GIB;

    tide_buf_printf(out,
                    "  resources: {requests: {cpu: %.0fm, memory: %.0fMi}, limits: {memory: "
                    "%.0fMi}}\n",
                    ceil(1000 * requested), mib, mib);
}

struct role {
    const char *name;
    double cores;    /* All its pods together have so many cores. */
    double pods_min; /* That must work, whatever their cores. */
    double pod_bytes;
    bool is_in_each_zone; /* Its clients would otherwise have to reach another zone. */
};

/* Adds as many pods as a failed node or zone takes away. */
static void print_role(const struct capacity_plan *plan, struct role role, struct tide_buf *out)
{
    const double zones = plan->load.zones;
    const double for_cores = role.cores / (plan->machine.cores * CORES_FULL_MAX);
    const double working = ceil(fmax(for_cores, role.pods_min));
    const double spare = zones > 0 ? ceil(working / (zones - 1)) : 1;
    const double pods = fmax(working + spare, role.is_in_each_zone ? zones : 0);

    tide_buf_printf(out, "%s:\n  replicas: %.0f\n", role.name, pods);
    print_resources(plan, role.cores / working, role.pod_bytes, out);
}

static void print_stateless_roles(const struct capacity_plan *plan, struct tide_buf *out)
{
    const struct capacity_use *use = &plan->normal;
    const double series = plan->load.series;
    /* This turns a part of a node's estimate into the upper end for all nodes. */
    const double scale = use->cores > 0 ? plan->nodes * use->high.cores / use->cores : 0;
    const double receiver_bytes =
        tide__fit_at(&plan->fits.figures[FIGURE_RECEIVER_BYTES], fmin(series, RECEIVER_SERIES_MAX));
    const struct role distributor = {
        "distributor", STATELESS_SHARE * scale * (use->write_cores + use->signal_cores),
        fmax(series / RECEIVER_SERIES_MAX, 1), GIB / 2 + receiver_bytes / MEMORY_FULL_MAX,
        .is_in_each_zone = true};
    const struct role querier = {"querier", STATELESS_SHARE * scale * use->query_cores, 1,
                                 .pod_bytes = POD_BYTES_MIN};
    /* Rules and dashboards were measured together, so either role could have all that work. */
    const struct role ruler = {
        "ruler", querier.cores, 1,
        .pod_bytes = fmax(RULER_BYTES_PER_SERIES * series / MEMORY_FULL_MAX, POD_BYTES_MIN)};
    const struct role compactor = {"compactor", scale * use->block_cores, 1,
                                   .pod_bytes = POD_BYTES_MIN};

    print_role(plan, distributor, out);
    print_role(plan, querier, out);
    if (series > 0)
        print_role(plan, ruler, out);
    if (plan->load.has_bucket)
        print_role(plan, compactor, out);
}

/* Prints as comments what the values need of Kubernetes, and cannot ask for. */
static void print_conditions(const struct capacity_plan *plan, double memory_bytes,
                             struct tide_buf *out)
{
    const struct capacity_machine *machine = &plan->machine;

    if (pod_bytes_of(plan, memory_bytes) > ALLOCATABLE_SHARE * machine->memory_bytes ||
        plan->degraded.high.cores / CORES_FULL_MAX > ALLOCATABLE_SHARE * machine->cores)
        tide_buf_str(out, "# Warning: A pod requests nearly all of --cores or --memory. It stays "
                          "Pending unless that much of a machine is allocatable and free.\n");
    if (plan->load.zones > 0)
        tide_buf_str(out, "# Replicas are spread over zones only with Kubernetes 1.35 or later "
                          "(docs/reference/helm.md).\n");
}

void tide__plan_print_helm(const struct capacity_plan *plan, const char *bucket,
                           struct tide_buf *out)
{
    const double memory_bytes =
        fmax(tide__memory_bytes_min(&plan->degraded, plan->nodes), POD_BYTES_MIN);
    const size_t left_out = json_array_size(plan->measurements->left_out);

    tide_buf_str(out,
                 "# Written by `tidemark capacity`. Check the retention: older data is deleted.\n");
    if (plan->load.series > 0)
        tide_buf_str(out, "# The plan was measured without " PLAN_EXCLUDES ".\n");
    for (size_t i = 0; i < plan->warnings.count; i++)
        tide_buf_printf(out, "# Warning: %s\n", plan->warnings.items[i]);
    print_conditions(plan, memory_bytes, out);
    if (left_out > 0)
        tide_buf_printf(out, "# The workload lacks %zu part%s of its source. See the plan.\n",
                        left_out, left_out == 1 ? "" : "s");
    tide_buf_printf(out, "mode: %s\n", plan->nodes == 1 ? "single" : "cluster");
    print_config(plan, bucket, out);
    if (plan->nodes == 1)
        tide_buf_str(out, "single:\n");
    else
        tide_buf_printf(out, "ingester:\n  replicas: %u\n  spread: DoNotSchedule\n", plan->nodes);
    tide_buf_printf(out, "  persistence: {size: %.0fGi}\n", ceil(plan->machine.disk_bytes / GIB));
    print_resources(plan, plan->degraded.high.cores, memory_bytes, out);
    if (plan->nodes > 1)
        print_stateless_roles(plan, out);
}
