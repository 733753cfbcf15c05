#include "model_private.h"

#include "tide/cluster/placement.h"

#include <math.h>

#define HOUR_S 3600.0
#define DAY_S CAPACITY_DAY_S
#define MIB (1024.0 * 1024)

/* Samples leave memory an hour after the end of their two-hour partition (blocks.flush_delay). */
#define MEMORY_S (3 * HOUR_S)
/* A chunk in a block has up to this many samples. */
#define CHUNK_SAMPLES 480
/* A larger block range is merged into several blocks of whole days. */
#define BLOCK_BYTES_MAX (16 * 1024 * MIB)
/* Compaction needs room for a new block of each shard, but at most for this share of all blocks. */
#define COMPACTION_SHARE_MAX 0.25

/* The defaults of the configuration. */
#define SHARDS_ALONE 4
#define MEMORY_LIMIT_SHARE 0.85
#define SPLIT_SERIES 500000.0
#define CHECKPOINT_THRESHOLD_BYTES (64 * MIB)
#define DISK_FREE_BYTES_MIN (256 * MIB)

/* The files of the Raft log also have truncated entries: as many again, and this much more. */
#define LOG_SLACK_BYTES (48 * MIB)
/* Logs and traces take this many times their memory on the disk, in checkpoints and the log. */
#define BULK_DISK_OF_MEMORY 2

/* How a cluster splits its shards. */
#define SPREAD_SERIES_MIN 4000.0
#define SPREAD_BYTES_PER_S_MIN MIB
#define SPREAD_TOLERANCE 1.15

#define S3_PART_BYTES (16 * MIB) /* Of an upload. */
#define S3_LIST_EACH_S 600       /* Each shard looks for unused objects. */

const double capacity_row_lengths_s[CAPACITY_RESOLUTIONS] = {300, HOUR_S};

/* A cluster, or what is left of it after a failure. */
struct deployment {
    const struct capacity_costs *costs;
    double nodes, shards;
};

static double samples_per_s(const struct capacity_load *load)
{
    return load->series / load->interval_s;
}

double capacity_created_per_s(const struct capacity_load *load)
{
    return fmin(load->series * load->churn_per_hour / HOUR_S, samples_per_s(load));
}

/* Returns the most series that are in memory, which includes those that were replaced. */
static double head_series(const struct capacity_load *load)
{
    return load->series + MEMORY_S * capacity_created_per_s(load);
}

/* A cluster begins with one shard, and halves its shards until none is too large, or has more than
 * the share of one node (libcommon/cluster/src/placement/split.c). */
static uint32_t shards_of(const struct capacity_load *load, const struct capacity_costs *costs,
                          uint32_t nodes)
{
    const double written = (load->logs.per_day * costs->line_copied_bytes +
                            load->traces.per_day * costs->span_copied_bytes) /
                           DAY_S;
    const double written_max = fmax(SPREAD_BYTES_PER_S_MIN, written / nodes * SPREAD_TOLERANCE);
    const double series = head_series(load);
    const double series_max =
        fmin(SPLIT_SERIES, fmax(SPREAD_SERIES_MIN, series / nodes * SPREAD_TOLERANCE));
    uint32_t shards = load->shards > 0 ? load->shards : nodes == 1 ? SHARDS_ALONE : 1;

    while (nodes > 1 && 2 * shards <= TIDE_SHARDS_MAX &&
           (series / shards > series_max || written / shards > written_max))
        shards *= 2;
    return shards;
}

/* ---- Blocks ---- */

/* Returns at which rate blocks or downsampling intervals of a length get entries: each series has
 * one for each such length in which it has a sample. */
static double entries_per_s(const struct capacity_load *load, double length_s)
{
    return fmin(load->series / length_s + capacity_created_per_s(load), samples_per_s(load));
}

double capacity_slice_s(const struct capacity_load *load)
{
    return CHUNK_SAMPLES * load->interval_s;
}

/* Returns how fast the blocks of samples grow, if they have this length. */
static double bytes_per_s(const struct capacity_load *load, const struct capacity_costs *costs,
                          double block_s)
{
    return samples_per_s(load) * costs->block_bytes +
           entries_per_s(load, fmin(block_s, capacity_slice_s(load))) * costs->chunk_bytes +
           entries_per_s(load, block_s) * costs->index_bytes;
}

double capacity_merged_s(const struct capacity_load *load, const struct capacity_costs *costs,
                         double shards)
{
    const double day_bytes = DAY_S * bytes_per_s(load, costs, DAY_S) / shards;
    const double days = fmax(1, floor(BLOCK_BYTES_MAX / fmax(day_bytes, 1)));

    return CAPACITY_BLOCK_RANGE_S / ceil(CAPACITY_BLOCK_RANGE_S / DAY_S / days);
}

/* Returns how long data is stored. A block is only deleted as a whole, so that is up to a block
 * range longer than the retention. */
static double stored_s(double retention_s)
{
    return retention_s +
           fmin(fmax(retention_s - CAPACITY_BLOCK_RANGE_S / 4, DAY_S), CAPACITY_BLOCK_RANGE_S);
}

/* Blocks of logs and traces cover a day, and are deleted as a whole. */
static struct capacity_bulk_blocks bulk_blocks(const struct capacity_bulk *load, double bytes_each)
{
    const double per_day = load->per_day * bytes_each;

    return (struct capacity_bulk_blocks){per_day * (load->retention_s / DAY_S + 1), per_day};
}

static struct capacity_blocks blocks_of(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_costs *costs = on.costs;
    const double merged_s = capacity_merged_s(load, costs, on.shards);
    const double merged = bytes_per_s(load, costs, merged_s);
    const double days = bytes_per_s(load, costs, DAY_S);
    const double flushed = bytes_per_s(load, costs, CAPACITY_FLUSH_S);
    const double kept_s = stored_s(load->retention_s);
    struct capacity_blocks blocks = {
        .samples_bytes = kept_s * merged + fmin(kept_s, CAPACITY_DAYS_AGE_S) * (days - merged) +
                         CAPACITY_FLUSHED_AGE_S * (flushed - days),
        .samples_bytes_per_day = DAY_S * merged,
        .import_cpu_per_day = DAY_S * (samples_per_s(load) * costs->import_cpu +
                                       capacity_created_per_s(load) * costs->create_cpu +
                                       entries_per_s(load, merged_s) * costs->index_cpu)};

    blocks.logs = bulk_blocks(&load->logs, costs->line_block_bytes);
    blocks.traces = bulk_blocks(&load->traces, costs->span_block_bytes);
    for (int i = 0; load->downsample && i < CAPACITY_RESOLUTIONS; i++) {
        const double rows = entries_per_s(load, capacity_row_lengths_s[i]) * costs->row_bytes +
                            entries_per_s(load, merged_s) * costs->index_bytes;

        blocks.rows_bytes += rows * stored_s(load->row_retention_s[i]);
        blocks.rows_bytes_per_day += rows * DAY_S;
    }
    return blocks;
}

struct capacity_blocks capacity_blocks(const struct capacity_load *load,
                                       const struct capacity_costs *costs, uint32_t nodes)
{
    return blocks_of(load, (struct deployment){costs, nodes, shards_of(load, costs, nodes)});
}

static double total_bytes(struct capacity_blocks blocks)
{
    return blocks.samples_bytes + blocks.rows_bytes + blocks.logs.bytes + blocks.traces.bytes;
}

/* Returns the load without its cold blocks. They leave the disks as if they had expired. */
static struct capacity_load hot_load(const struct capacity_load *load)
{
    const double hot_s = load->cold_after_s > 0 ? load->cold_after_s : INFINITY;
    struct capacity_load hot = *load;

    hot.retention_s = fmin(hot.retention_s, hot_s);
    hot.logs.retention_s = fmin(hot.logs.retention_s, hot_s);
    hot.traces.retention_s = fmin(hot.traces.retention_s, hot_s);
    for (int i = 0; i < CAPACITY_RESOLUTIONS; i++)
        hot.row_retention_s[i] = fmin(hot.row_retention_s[i], hot_s);
    return hot;
}

/* ---- A long query ---- */

static double copies_of(const struct capacity_load *load, struct deployment on)
{
    return fmin(load->replicas, on.nodes);
}

/* A query uses as few nodes as have a replica of each shard. */
static struct capacity_query query_of(const struct capacity_load *load, struct deployment on)
{
    if (load->series == 0)
        return (struct capacity_query){.series = 0};
    return capacity_long_query(load, on.costs, on.shards,
                               fmin(on.shards, ceil(on.nodes / copies_of(load, on))));
}

/* ---- S3 ---- */

/* With tiering: the default of blocks.disk_cache_size, and the requests that read a block back. */
#define DISK_CACHE_BYTES 1073741824.0
#define READ_BACK_BYTES 4194304.0

static struct capacity_s3 s3_of(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_costs *costs = on.costs;
    const struct capacity_blocks blocks = blocks_of(load, on);
    const double rows = load->downsample ? CAPACITY_RESOLUTIONS : 0;
    const double objects = on.shards * (1 / CAPACITY_FLUSH_S + 1 / DAY_S +
                                        (1 + rows) / capacity_merged_s(load, costs, on.shards));
    const double merged = blocks.samples_bytes_per_day / DAY_S;
    const double unmerged =
        bytes_per_s(load, costs, CAPACITY_FLUSH_S) + bytes_per_s(load, costs, DAY_S);
    const double written = unmerged + merged + blocks.rows_bytes_per_day / DAY_S;
    const double read = unmerged + rows * merged;

    return (struct capacity_s3){
        .bytes = total_bytes(blocks),
        .writes =
            CAPACITY_MONTH_S * (objects + written / S3_PART_BYTES + on.shards / S3_LIST_EACH_S),
        .reads = CAPACITY_MONTH_S *
                 (objects * (1 + costs->s3_block_requests) + read / CAPACITY_S3_READ_BYTES +
                  load->long_queries_per_hour / HOUR_S * query_of(load, on).s3_requests)};
}

/* A block is written once, after a check of the store's owner, and read back. A sweep lists the
 * store three times, and renews a marker for each shard. */
static struct capacity_s3 cold_store_of(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_load hot = hot_load(load);
    const struct capacity_blocks blocks = blocks_of(load, on);
    const double objects = on.shards * (load->downsample ? 1 + CAPACITY_RESOLUTIONS : 1) /
                           capacity_merged_s(load, on.costs, on.shards);
    const double moved = (blocks.samples_bytes_per_day + blocks.rows_bytes_per_day) / DAY_S;

    return (struct capacity_s3){
        .bytes = total_bytes(blocks) - total_bytes(blocks_of(&hot, on)),
        .writes = CAPACITY_MONTH_S * (2 * objects + moved / S3_PART_BYTES +
                                      (3.0 * on.nodes + on.shards) / S3_LIST_EACH_S),
        .reads = CAPACITY_MONTH_S *
                 (2 * objects + moved / READ_BACK_BYTES +
                  load->long_queries_per_hour / HOUR_S * query_of(load, on).s3_requests)};
}

/* ---- Nodes ---- */

/* Returns the cores that all nodes together need for writes, flushes and compaction. */
static double write_cores(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_costs *costs = on.costs;
    const double entries = entries_per_s(load, CAPACITY_FLUSH_S) + entries_per_s(load, DAY_S) +
                           entries_per_s(load, capacity_merged_s(load, costs, on.shards)) *
                               (1 + (load->downsample ? CAPACITY_RESOLUTIONS : 0));

    return samples_per_s(load) * (costs->write_cpu + copies_of(load, on) * costs->copy_cpu +
                                  costs->block_cpu + (load->downsample ? costs->row_cpu : 0)) +
           capacity_created_per_s(load) * costs->create_cpu + entries * costs->index_cpu;
}

/* Returns the cores for queries of recent samples. Most of them read about an hour. */
static double query_cores(const struct capacity_load *load, const struct capacity_costs *costs)
{
    const double series_read = load->samples_read * load->interval_s / HOUR_S;

    return load->queries_per_s * (costs->query_cpu + series_read * costs->select_cpu +
                                  load->samples_read * costs->read_cpu);
}

/* The costs of a byte of a log line, or of a span; the last is for all of them. */
struct bulk_costs {
    double write_cpu, scan_cpu, block_bytes, sent_bytes, copied_bytes, memory_bytes;
};

/* Adds what logs or traces need on each node. stored_copies: of a block on the disks. */
static void add_bulk(const struct capacity_bulk *load, struct bulk_costs costs, double nodes,
                     double copies, double stored_copies, struct capacity_use *use)
{
    const double blocks_bytes = bulk_blocks(load, costs.block_bytes).bytes * stored_copies / nodes;
    const double rate = load->per_day / DAY_S;
    const double crossing = rate * costs.copied_bytes * (copies - 1.0 / nodes);

    if (rate == 0)
        return;
    use->cores += (rate * costs.write_cpu + load->scanned_per_day / DAY_S * costs.scan_cpu) / nodes;
    use->memory_bytes += costs.memory_bytes;
    use->blocks_bytes += blocks_bytes;
    use->disk_bytes += blocks_bytes + BULK_DISK_OF_MEMORY * costs.memory_bytes;
    use->received_bytes += (rate * costs.sent_bytes + crossing) / nodes;
    use->sent_bytes += crossing / nodes;
}

/* Returns the disk space for the checkpoints and the Raft log of a node with so many replicas. A
 * log grows to the size of the checkpoint before the next one. The next checkpoint needs room for
 * another copy of a shard, and a split for two. */
static double raft_bytes(double replicas, double checkpoint_bytes, bool splits)
{
    return (replicas + (splits ? 2 : 1)) * checkpoint_bytes +
           2 * replicas * fmax(checkpoint_bytes, CHECKPOINT_THRESHOLD_BYTES) + LOG_SLACK_BYTES;
}

/* Calculates what a node needs. Work is divided equally, and data in whole replicas. */
static struct capacity_use use_of(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_costs *costs = on.costs;
    const struct capacity_load hot = hot_load(load);
    const struct capacity_blocks blocks = blocks_of(&hot, on);
    const struct capacity_query query = query_of(load, on);
    const double rate = samples_per_s(load), nodes = on.nodes, copies = copies_of(load, on);
    const double replicas = ceil(on.shards * copies / nodes), share = replicas / on.shards;
    const double blocks_bytes = blocks.samples_bytes + blocks.rows_bytes;
    const double compaction_bytes =
        fmin(capacity_merged_s(load, costs, on.shards) / DAY_S * blocks.samples_bytes_per_day,
             COMPACTION_SHARE_MAX * blocks_bytes);
    const double bulk_nodes = fmin(nodes, on.shards * copies); /* Those that have a replica. */
    /* To the leader, unless that is the node that got the request, and from there to the others. */
    const double crossing = rate * costs->copied_bytes * (copies - 1 / nodes);
    struct capacity_use use = {
        .cores = costs->idle_cpu + (write_cores(load, on) + query_cores(load, costs) +
                                    load->long_queries_per_hour / HOUR_S * query.cold_cpu_s) /
                                       nodes,
        .series_bytes = share * head_series(load) * costs->series_bytes,
        .chunks_bytes = share * rate * MEMORY_S * costs->sample_bytes,
        .queries_bytes =
            fmin(blocks_bytes * costs->cached_bytes, CAPACITY_CACHE_BYTES) + query.memory_bytes,
        .blocks_bytes = load->s3 ? 0 : share * blocks_bytes,
        /* With S3, a node has only the block that it is building, which is that of one shard. */
        .compaction_bytes = compaction_bytes * (load->s3 ? 1 / on.shards : share),
        .received_bytes = (rate * costs->sent_bytes + crossing) / nodes,
        .sent_bytes = crossing / nodes};

    use.memory_bytes = costs->idle_bytes + use.series_bytes + use.chunks_bytes + use.queries_bytes;
    use.disk_bytes =
        use.blocks_bytes + use.compaction_bytes + use.chunks_bytes + DISK_FREE_BYTES_MIN +
        raft_bytes(replicas, (use.series_bytes + use.chunks_bytes) / replicas, nodes > 1);
    if (load->cold_after_s > 0)
        use.disk_bytes += DISK_CACHE_BYTES;
    add_bulk(&hot.logs,
             (struct bulk_costs){costs->line_write_cpu, costs->line_scan_cpu,
                                 costs->line_block_bytes, costs->line_sent_bytes,
                                 costs->line_copied_bytes, costs->lines_memory_bytes},
             bulk_nodes, copies, load->s3 ? 0 : copies, &use);
    add_bulk(&hot.traces,
             (struct bulk_costs){costs->span_write_cpu, costs->span_scan_cpu,
                                 costs->span_block_bytes, costs->span_sent_bytes,
                                 costs->span_copied_bytes, costs->spans_memory_bytes},
             bulk_nodes, copies, load->s3 ? 0 : copies, &use);
    return use;
}

static bool suffices(const struct capacity_machine *machine, const struct capacity_use *use,
                     bool repairs)
{
    const double repair_bytes_max =
        machine->memory_bytes * MEMORY_LIMIT_SHARE * TIDE_PLACEMENT_MEMORY_PERCENT_MAX / 100;

    /* Sealed chunks are in the page cache, which the memory limit does not count. */
    if (repairs && use->memory_bytes - use->chunks_bytes > repair_bytes_max)
        return false;
    return use->cores <= machine->cores * CAPACITY_CORES_FULL &&
           use->memory_bytes <= machine->memory_bytes * CAPACITY_MEMORY_FULL &&
           (machine->disk_bytes == 0 ||
            use->disk_bytes <= machine->disk_bytes * CAPACITY_DISK_FULL);
}

/* Returns among how many nodes the load would have to be divided to give each as much as the
 * busiest one has after a failure. If each zone has a replica of every shard, the repair of a
 * single node stays in its zone. In a small zone, that is worse than the loss of a whole one. */
static uint32_t nodes_after_failure(const struct capacity_load *load,
                                    const struct capacity_plan *plan)
{
    const uint32_t left = plan->nodes - plan->failing;
    const uint32_t per_zone =
        load->zones > 0 && load->zones == load->replicas ? plan->nodes / load->zones : 0;

    return per_zone >= 2 && load->zones * (per_zone - 1) < left ? load->zones * (per_zone - 1)
                                                                : left;
}

/* Returns whether a cluster splits its shards for the size of their blocks. A disk without a
 * size may be far larger than needed. */
static bool splits_by_size(const struct capacity_load *load, const struct capacity_machine *machine,
                           struct deployment on)
{
    const struct capacity_load hot = hot_load(load);
    const double bytes = total_bytes(blocks_of(&hot, on)) / on.shards;

    return bytes > (double)TIDE_PLACEMENT_SHARD_BYTES_MAX ||
           (!load->s3 && machine->disk_bytes > 0 &&
            bytes > machine->disk_bytes / TIDE_PLACEMENT_SHARDS_PER_DISK);
}

enum tide_err capacity_plan(const struct capacity_load *load, const struct capacity_model *model,
                            const struct capacity_machine *machine, struct capacity_plan *out,
                            struct tide_diag *diag)
{
    struct capacity_plan plan = {.nodes = load->replicas};
    struct deployment on = {.costs = NULL};

    for (; plan.nodes <= TIDE_CLUSTER_NODES_MAX; plan.nodes++) {
        if (load->replicas > 1)
            plan.failing = load->zones == 0 ? 1 : (plan.nodes + load->zones - 1) / load->zones;
        plan.shards = shards_of(load, &model->cluster, plan.nodes);
        on = (struct deployment){plan.nodes == 1 ? &model->alone : &model->cluster,
                                 nodes_after_failure(load, &plan), plan.shards};
        while (plan.nodes > 1 && 2 * plan.shards <= TIDE_SHARDS_MAX &&
               splits_by_size(load, machine, on))
            on.shards = plan.shards *= 2;
        plan.degraded = use_of(load, on);
        if (suffices(machine, &plan.degraded, plan.nodes > 1))
            break;
    }
    if (plan.nodes > TIDE_CLUSTER_NODES_MAX &&
        plan.degraded.queries_bytes > machine->memory_bytes * CAPACITY_MEMORY_FULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "a long query alone needs %.1f GB, too much for such a machine; give "
                             "more --memory, or less --long-groups or --long-range",
                             plan.degraded.queries_bytes / 1e9);
    if (plan.nodes > TIDE_CLUSTER_NODES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%d such machines are too few for this load, and a cluster has no "
                             "more; use larger machines, or several clusters",
                             TIDE_CLUSTER_NODES_MAX);
    on.nodes = plan.nodes;
    plan.normal = use_of(load, on);
    plan.blocks = blocks_of(load, on);
    plan.query = query_of(load, on);
    if (load->s3)
        plan.s3 = s3_of(load, on);
    else if (load->cold_after_s > 0)
        plan.s3 = cold_store_of(load, on);
    plan.disk_bytes = machine->disk_bytes > 0 ? machine->disk_bytes
                                              : plan.degraded.disk_bytes / CAPACITY_DISK_FULL;
    *out = plan;
    return TIDE_OK;
}
