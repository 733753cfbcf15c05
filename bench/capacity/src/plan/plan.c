#include "plan_private.h"

#include "measurements/units_private.h"
#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/memory_budget.h"
#include "tide/cluster/placement.h"
#include "tide/signal/block_name.h"

#include <math.h>

#define BLOCK_RANGE_S ((double)TIDE_BLOCK_RANGE_MS / 1000)
/* The compactor runs no more jobs at once than need this share of all blocks. */
#define COMPACTION_SHARE_MAX 0.25
/* Room for storage.min_free_disk_space, and for a small disk cache. A larger one uses the headroom.
 */
#define DISK_RESERVE_BYTES (2 * GIB)
/* A checkpoint has the head chunk file, and the series in at most this share of their heap. */
#define CHECKPOINT_HEAP_SHARE 0.25

/* A cluster, or what is left of it after a failure. A single process has one of each. */
struct deployment {
    double nodes, shards;
};

double tide__series_of_multiple(const struct measurements *m, double multiple)
{
    const double cloned = m->series - m->uncloned_series;

    return multiple <= 1 ? multiple * m->series : m->uncloned_series + multiple * cloned;
}

double tide__multiple_of_series(const struct measurements *m, double series)
{
    const double cloned = m->series - m->uncloned_series;

    return series <= m->series || cloned <= 0 ? series / m->series
                                              : (series - m->uncloned_series) / cloned;
}

static double fitted(const struct capacity_plan *plan, enum figure figure, double series)
{
    return tide__fit_at(&plan->fits.figures[figure], series);
}

/* ---- Blocks ---- */

/* Returns how long data is stored. A block is only deleted as a whole, so that is up to a block
 * range longer than the retention. Days become a range a quarter of its length after its end. */
static double stored_s(double retention_s)
{
    return retention_s + fmin(fmax(retention_s - BLOCK_RANGE_S / 4, DAY_S), BLOCK_RANGE_S);
}

/* Raw samples stay in place of a resolution that downsampling has skipped. */
static double raw_retention_s(const struct capacity_plan *plan)
{
    double retention_s = plan->load.retention_s;

    for (int i = 0; i < RESOLUTION_COUNT; i++)
        if (plan->measurements->history.downsampled_shares[i] == 0)
            retention_s = fmax(retention_s, plan->load.downsampled_retention_s[i]);
    return retention_s;
}

/* Returns the blocks that are younger than age_s. */
static struct capacity_blocks blocks_of(const struct capacity_plan *plan, double age_s)
{
    const struct capacity_load *load = &plan->load;
    const struct history *history = &plan->measurements->history;
    const double merged_share = history->seconds > 0 ? history->merged_share : 1;
    const double bytes_per_s = merged_share * fitted(plan, FIGURE_BLOCK_BYTES, load->series);
    struct capacity_blocks blocks = {.raw_bytes =
                                         bytes_per_s * stored_s(fmin(raw_retention_s(plan), age_s)),
                                     .bytes_per_day = bytes_per_s * DAY_S};

    for (int i = 0; i < RESOLUTION_COUNT; i++)
        if (load->downsampled_retention_s[i] > 0)
            blocks.downsampled_bytes += bytes_per_s * history->downsampled_shares[i] *
                                        stored_s(fmin(load->downsampled_retention_s[i], age_s));
    return blocks;
}

/* Returns one copy of the blocks of all signals that are younger than age_s. */
static double total_bytes(const struct capacity_plan *plan, double age_s)
{
    const struct capacity_blocks blocks = blocks_of(plan, age_s);
    double bytes = blocks.raw_bytes + blocks.downsampled_bytes;

    for (int i = 0; i < SIGNAL_COUNT; i++)
        bytes += tide__signal_block_bytes(&plan->signals[i], age_s);
    return bytes;
}

/* Returns one copy of the blocks that the disks keep, with tiering as a cache. */
static double local_bytes(const struct capacity_plan *plan)
{
    const double cached_s = plan->load.cached_s;

    return total_bytes(plan, cached_s > 0 ? cached_s : INFINITY);
}

static bool downsamples(const struct capacity_load *load)
{
    return load->downsampled_retention_s[RESOLUTION_1H] > 0;
}

/* ---- Nodes ---- */

/* Returns a node's part of a figure that was summed over the measured nodes. Each node has the
 * fixed costs, and the rest is divided equally. More replicas than were measured multiply it. */
static double part_of(const struct capacity_plan *plan, enum figure figure, struct deployment on)
{
    const double measured_nodes = plan->topology == TOPOLOGY_CLUSTER ? MEASURED_NODES : 1;
    const double copies = fmax((double)plan->load.replicas / MEASURED_NODES, 1);
    const double fixed = fitted(plan, figure, 0);
    const double growing = fitted(plan, figure, plan->load.series) - fixed;

    return fixed / measured_nodes + growing * copies / on.nodes;
}

/* Returns the peak of the WAL and the checkpoints of a node. Their own line says nothing about
 * larger sizes: a small WAL grows to a fixed size, and a large one to that of its checkpoint. So
 * beyond the measurements, each series adds its part of a checkpoint twice. */
static double wal_bytes_of(const struct capacity_plan *plan, double series)
{
    const struct fit *fits = plan->fits.figures;
    const double measured = plan->beyond > 0 ? fmin(series, plan->load.series / plan->beyond) : 0;
    const double checkpoint_bytes_per_series =
        fits[FIGURE_CHUNK_FILE_BYTES].slope + CHECKPOINT_HEAP_SHARE * fits[FIGURE_HEAP_BYTES].slope;

    return fitted(plan, FIGURE_WAL_BYTES, measured) +
           2 * checkpoint_bytes_per_series * (series - measured);
}

static void add_signals(const struct capacity_plan *plan, double data_share, struct deployment on,
                        struct capacity_use *use)
{
    const double work_share = fmax((double)plan->load.replicas / MEASURED_NODES, 1) / on.nodes;
    /* As for samples, but the largest merge is that of a day. */
    const double merge_share = plan->load.has_bucket ? 1 / on.shards : data_share;

    for (int i = 0; i < SIGNAL_COUNT; i++) {
        const struct signal_use signal =
            tide__signal_use(&plan->signals[i], data_share, work_share);

        use->signals[i] = signal;
        use->signal_cores += signal.cores;
        use->signal_memory_bytes += signal.memory_bytes;
        use->wal_bytes += signal.wal_bytes;
        use->compaction_bytes += merge_share * plan->signals[i].block_bytes_per_day;
        use->received_bytes_per_s += signal.peer_bytes_per_s;
        use->sent_bytes_per_s += signal.peer_bytes_per_s;
    }
}

/* Calculates what a node needs. Work is divided equally, and data in whole replicas. */
static struct capacity_use use_of(const struct capacity_plan *plan, struct deployment on)
{
    const struct capacity_load *load = &plan->load;
    const double copies = fmin(load->replicas, on.nodes);
    const double share = ceil(on.shards * copies / on.nodes) / on.shards;
    /* Each measured node had all series, so a node is like one of a run with these series. */
    const double series = share * load->series;
    /* Behind a load balancer, it also receives the series that other nodes store. */
    const double foreign_series = fmax(fmin(load->series, RECEIVER_SERIES_MAX) - series, 0);
    const double local = local_bytes(plan);
    const double merge_bytes = fmin(BLOCK_RANGE_S / DAY_S * plan->blocks.bytes_per_day,
                                    COMPACTION_SHARE_MAX * total_bytes(plan, INFINITY));
    /* With a bucket, a node has only the block that it is building, which is of one shard. Only the
     * block of a single day may exceed the limit of a merge. */
    const double one_block_bytes =
        fmin(merge_bytes / on.shards, fmax((double)tide_knobs.compaction_block_bytes_max,
                                           plan->blocks.bytes_per_day / on.shards));
    const double peer_bytes_per_s = part_of(plan, FIGURE_PEER_BYTES, on);
    struct capacity_use use = {
        .write_cores = part_of(plan, FIGURE_WRITE_CORES, on),
        .query_cores = part_of(plan, FIGURE_QUERY_CORES, on),
        .block_cores = part_of(plan, FIGURE_BLOCK_CORES, on),
        .heap_bytes = fitted(plan, FIGURE_HEAP_BYTES, series) +
                      plan->fits.figures[FIGURE_RECEIVER_BYTES].slope * foreign_series,
        .working_bytes = fitted(plan, FIGURE_WORKING_BYTES, series),
        .chunk_file_bytes = fitted(plan, FIGURE_CHUNK_FILE_BYTES, series),
        .block_bytes = load->has_bucket ? 0 : share * local,
        .compaction_bytes =
            load->has_bucket || load->cached_s > 0 ? one_block_bytes : merge_bytes * share,
        .wal_bytes = wal_bytes_of(plan, series),
        .received_bytes_per_s =
            fitted(plan, FIGURE_RECEIVED_BYTES, load->series) / on.nodes + peer_bytes_per_s,
        .sent_bytes_per_s = peer_bytes_per_s};

    TIDE_ASSERT(share > 0);
    TIDE_ASSERT(share <= 1);
    if (downsamples(load))
        use.block_cores +=
            plan->measurements->history.downsampling_cores_per_series * load->series / on.nodes;
    add_signals(plan, share, on, &use);
    use.cores = use.write_cores + use.query_cores + use.block_cores + use.signal_cores;
    use.memory_bytes =
        use.heap_bytes + use.working_bytes + use.chunk_file_bytes + use.signal_memory_bytes;
    use.disk_bytes = use.block_bytes + use.compaction_bytes + use.wal_bytes + use.chunk_file_bytes +
                     DISK_RESERVE_BYTES;
    tide__use_set_range(plan, share, &use);
    return use;
}

double tide__memory_bytes_min(const struct capacity_use *use, uint32_t nodes)
{
    /* A cluster repairs only below a share of the memory limit. The chunk file is in the page
     * cache, which that limit does not count. */
    const double repair_share =
        TIDE_MEMORY_WRITE_LIMIT_PERCENT / 100.0 * TIDE_PLACEMENT_MEMORY_PERCENT_MAX / 100.0;
    const double for_repair = (use->high.memory_bytes - use->chunk_file_bytes) / repair_share;

    return fmax(use->high.memory_bytes / MEMORY_FULL_MAX, nodes > 1 ? for_repair : 0);
}

/* A resource of which a machine has too little. */
struct shortage {
    const char *option; /* That sets it. NULL: the machine suffices. */
    enum unit unit;
    double needed, available;
};

static struct shortage shortage_of(const struct capacity_plan *plan)
{
    const struct capacity_machine *has = &plan->machine;
    const struct capacity_use *use = &plan->degraded;
    const struct shortage resources[] = {
        {"--cores", UNIT_CORES, use->high.cores / CORES_FULL_MAX, has->cores},
        {"--memory", UNIT_BYTES, tide__memory_bytes_min(use, plan->nodes), has->memory_bytes},
        {"--disk", UNIT_BYTES, use->high.disk_bytes / DISK_FULL_MAX,
         has->disk_bytes > 0 ? has->disk_bytes : INFINITY}};

    for (size_t i = 0; i < sizeof(resources) / sizeof(resources[0]); i++)
        if (resources[i].needed > resources[i].available)
            return resources[i];
    return (struct shortage){.option = NULL};
}

/* Returns among how many nodes the load would have to be divided to give each as much as the
 * busiest one has after a failure. If each zone has a replica of every shard, the repair of a
 * single node stays in its zone. In a small zone, that is worse than the loss of a whole one. */
static uint32_t nodes_after_failure(const struct capacity_plan *plan)
{
    const struct capacity_load *load = &plan->load;
    const uint32_t left = plan->nodes - plan->failing;
    const uint32_t per_zone = load->zones == load->replicas ? plan->nodes / load->zones : 0;

    if (per_zone >= 2 && load->zones * (per_zone - 1) < left)
        return load->zones * (per_zone - 1);
    return left;
}

static double shard_series_max(const struct capacity_plan *plan)
{
    const struct fit *fits = plan->fits.figures;
    const double series_bytes = fits[FIGURE_HEAP_BYTES].slope - fits[FIGURE_RECEIVER_BYTES].slope;

    return tide_placement_shard_series_max(
        TIDE_PLACEMENT_SPLIT_SERIES_DEFAULT,
        plan->machine.memory_bytes * TIDE_MEMORY_WRITE_LIMIT_PERCENT / 100, series_bytes);
}

/* Returns the blocks whose size splits shards. In a bucket, those of samples are too few for it. */
static double splitting_bytes(const struct capacity_plan *plan)
{
    double bytes = 0;

    if (!plan->load.has_bucket)
        return local_bytes(plan);
    for (int i = 0; i < SIGNAL_COUNT; i++)
        bytes += tide__signal_block_bytes(&plan->signals[i], INFINITY);
    return bytes;
}

/* A cluster halves its shards until they fill its nodes, and none has too many series or too large
 * blocks. A disk without a size may be far larger than needed. */
static uint32_t shards_of(const struct capacity_plan *plan)
{
    const bool has_small_disk = !plan->load.has_bucket && plan->machine.disk_bytes > 0;
    const double bytes_max =
        fmin((double)TIDE_PLACEMENT_SHARD_BYTES_MAX,
             has_small_disk ? plan->machine.disk_bytes / TIDE_PLACEMENT_SHARDS_PER_DISK : INFINITY);
    const double wanted = fmax(plan->nodes, fmax(plan->load.series / shard_series_max(plan),
                                                 splitting_bytes(plan) / bytes_max));
    uint32_t shards = 1;

    while (shards < wanted && 2 * shards <= TIDE_SHARDS_MAX)
        shards *= 2;
    return shards;
}

/* The measured nodes replicated each series to two others, as nodes in three zones do. A sender
 * that picks any node finds one in its own zone only by chance. */
static struct zone_traffic zone_traffic_of(const struct capacity_plan *plan)
{
    const double zones = plan->load.zones;

    if (zones == 0)
        return (struct zone_traffic){0};
    return (struct zone_traffic){.node_bytes_per_s = plan->nodes * plan->normal.sent_bytes_per_s,
                                 .sender_bytes_per_s =
                                     fitted(plan, FIGURE_RECEIVED_BYTES, plan->load.series) *
                                     (zones - 1) / zones};
}

/* Calculates the plan for so many nodes. Errors, with diag: TIDE_ERR_INVALID. */
static enum tide_err plan_nodes(struct capacity_plan *plan, uint32_t nodes, struct tide_diag *diag)
{
    const struct capacity_load *load = &plan->load;
    const enum topology topology = nodes == 1 ? TOPOLOGY_SINGLE : TOPOLOGY_CLUSTER;
    const struct points *points = &plan->measurements->points[topology];
    struct deployment on = {nodes, 1};

    if (load->series > 0 && points->count < 2)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "this plan needs measurements of %s at two sizes or more",
                             nodes == 1 ? "a single process" : "a cluster");
    plan->nodes = nodes;
    plan->topology = topology;
    if (load->series > 0) {
        plan->fits = tide__fits_of(points);
        plan->beyond = load->series / points->items[points->count - 1].series;
    }
    for (int i = 0; i < SIGNAL_COUNT; i++) {
        const enum tide_err err =
            tide__signal_plan_init(&plan->measurements->signals[i].points[topology],
                                   load->signals[i], (enum bulk_signal)i, &plan->signals[i], diag);

        if (err != TIDE_OK)
            return err;
    }
    plan->blocks = blocks_of(plan, INFINITY);
    if (nodes > 1) {
        plan->shards = shards_of(plan);
        on.shards = plan->shards;
    }
    if (load->replicas > 1)
        plan->failing = load->zones == 0 ? 1 : (nodes + load->zones - 1) / load->zones;
    plan->normal = use_of(plan, on);
    on.nodes = nodes_after_failure(plan);
    plan->degraded = use_of(plan, on);
    return TIDE_OK;
}

enum tide_err tide__capacity_plan(const struct measurements *measurements,
                                  const struct capacity_load *load,
                                  const struct capacity_machine *machine, struct capacity_plan *out,
                                  struct tide_diag *diag)
{
    const uint32_t first = load->nodes_min > load->replicas ? load->nodes_min : load->replicas;
    struct capacity_plan plan = {.measurements = measurements, .load = *load, .machine = *machine};
    /* Zones may need a few more nodes than were asked for, so the loop may try none. */
    struct shortage shortage = {.option = NULL};

    if (downsamples(load) && measurements->history.seconds == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "downsampling was not measured");
    for (uint32_t nodes = first; nodes <= TIDE_CLUSTER_NODES_MAX; nodes++) {
        enum tide_err err;

        /* Each of these zones has a copy of everything, so the smallest one would decide. */
        if (load->zones == load->replicas && nodes % load->zones != 0)
            continue;
        err = plan_nodes(&plan, nodes, diag);
        if (err != TIDE_OK)
            return err;
        shortage = shortage_of(&plan);
        if (shortage.option != NULL)
            continue;
        if (machine->disk_bytes == 0)
            plan.machine.disk_bytes = plan.degraded.high.disk_bytes / DISK_FULL_MAX;
        plan.bucket_bytes =
            load->has_bucket || load->cached_s > 0 ? total_bytes(&plan, INFINITY) : 0;
        plan.between_zones = zone_traffic_of(&plan);
        tide__plan_add_notes(&plan);
        *out = plan;
        return TIDE_OK;
    }
    if (shortage.option == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--nodes: a cluster has at most %d, and each zone needs as many as "
                             "the others",
                             TIDE_CLUSTER_NODES_MAX);
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "%d such machines are too few for this load, and a cluster has no more: "
                         "%s is %s, and would have to be %s; use larger machines, or several "
                         "clusters",
                         TIDE_CLUSTER_NODES_MAX, shortage.option,
                         tide__figure_text(shortage.available, shortage.unit).text,
                         tide__figure_text(shortage.needed, shortage.unit).text);
}
