#include "block_layout_private.h"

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
#define BULK_FLUSH_S 1800
#define BULK_HEAD_BYTES_MAX (128 * MIB)
#define CHECKPOINT_THRESHOLD_BYTES (64 * MIB)
#define DISK_FREE_BYTES_MIN (256 * MIB)

/* The files of the Raft log also have truncated entries: as many again, and this much more. */
#define LOG_SLACK_BYTES (48 * MIB)
/* Logs and traces take this many times their memory on the disk, in checkpoints and the log. */
#define BULK_DISK_OF_MEMORY 2
/* An estimate of the share of their CPU time that distributors take, to parse and compress. */
#define BULK_RECEIVE_SHARE 0.4

/* The costs of a cluster include the messages between so many nodes. */
#define MEASURED_NODES 3
#define REQUEST_SAMPLES 2000 /* The default of Prometheus. */
#define BATCHES_PER_S_MAX 25 /* Of one distributor. More requests make its batches larger. */

/* How a cluster splits its shards. */
#define SPREAD_SERIES_MIN 4000.0
#define SPREAD_BYTES_PER_S_MIN MIB
#define SPREAD_TOLERANCE 1.15

#define S3_PART_BYTES (16 * MIB) /* Of an upload. */
#define S3_LIST_EACH_S 600       /* Each shard looks for unused objects. */

const double tide__capacity_row_lengths_s[CAPACITY_RESOLUTIONS] = {300, HOUR_S};

/* A cluster, or what is left of it after a failure. */
struct deployment {
    const struct capacity_costs *costs;
    double nodes, shards;
};

static double samples_per_s(const struct capacity_load *load)
{
    return load->series / load->interval_s;
}

/* Returns the cost of the samples of a second, from that of a float, a histogram and a bucket. */
static double cost_per_s(const struct capacity_load *load, double value, double histogram,
                         double bucket)
{
    return ((load->series - load->histograms) * value +
            load->histograms * (histogram + load->buckets * bucket)) /
           load->interval_s;
}

double tide__capacity_created_per_s(const struct capacity_load *load)
{
    return fmin(load->series * load->churn_per_hour / HOUR_S, samples_per_s(load));
}

double tide__capacity_head_series(const struct capacity_load *load)
{
    return load->series + MEMORY_S * tide__capacity_created_per_s(load);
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
    const double series = tide__capacity_head_series(load);
    const double series_max =
        fmin(CAPACITY_SPLIT_SERIES, fmax(SPREAD_SERIES_MIN, series / nodes * SPREAD_TOLERANCE));
    uint32_t shards = load->shards > 0 ? load->shards : nodes == 1 ? SHARDS_ALONE : 1;

    while (nodes > 1 && 2 * shards <= TIDE_SHARDS_MAX &&
           (series / shards > series_max || written / shards > written_max))
        shards *= 2;
    return shards;
}

/* ---- Blocks ---- */

/* Returns how many downsampled blocks each merged block gets. */
static double resolution_count(const struct capacity_load *load)
{
    return load->downsample ? CAPACITY_RESOLUTIONS - load->first_resolution : 0;
}

/* Returns at which rate blocks or downsampling intervals of a length get entries: each series has
 * one for each such length in which it has a sample. */
static double entries_per_s(const struct capacity_load *load, double length_s)
{
    return fmin(load->series / length_s + tide__capacity_created_per_s(load), samples_per_s(load));
}

double tide__capacity_slice_s(const struct capacity_load *load)
{
    return CHUNK_SAMPLES * load->interval_s;
}

/* Returns how fast the blocks of samples grow, if they have this length. */
static double bytes_per_s(const struct capacity_load *load, const struct capacity_costs *costs,
                          double block_s)
{
    return cost_per_s(load, costs->block_bytes, costs->histogram_block_bytes,
                      costs->bucket_block_bytes) +
           entries_per_s(load, fmin(block_s, tide__capacity_slice_s(load))) * costs->chunk_bytes +
           entries_per_s(load, block_s) * costs->index_bytes;
}

double tide__capacity_merged_s(const struct capacity_load *load, const struct capacity_costs *costs,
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
    const double merged_s = tide__capacity_merged_s(load, costs, on.shards);
    const double merged = bytes_per_s(load, costs, merged_s);
    const double days = bytes_per_s(load, costs, DAY_S);
    const double flushed = bytes_per_s(load, costs, CAPACITY_FLUSH_S);
    const double kept_s = stored_s(load->retention_s);
    struct capacity_blocks blocks = {
        .samples_bytes = kept_s * merged + fmin(kept_s, CAPACITY_DAYS_AGE_S) * (days - merged) +
                         CAPACITY_FLUSHED_AGE_S * (flushed - days),
        .samples_bytes_per_day = DAY_S * merged,
        .import_cpu_per_day = DAY_S * (samples_per_s(load) * costs->import_cpu +
                                       tide__capacity_created_per_s(load) * costs->create_cpu +
                                       entries_per_s(load, merged_s) * costs->index_cpu)};

    blocks.logs = bulk_blocks(&load->logs, costs->line_block_bytes);
    blocks.traces = bulk_blocks(&load->traces, costs->span_block_bytes);
    for (int i = load->first_resolution; load->downsample && i < CAPACITY_RESOLUTIONS; i++) {
        const double rows =
            entries_per_s(load, tide__capacity_row_lengths_s[i]) * costs->row_bytes +
            entries_per_s(load, merged_s) * costs->index_bytes;

        blocks.rows_bytes += rows * stored_s(load->row_retention_s[i]);
        blocks.rows_bytes_per_day += rows * DAY_S;
    }
    return blocks;
}

struct capacity_blocks tide__capacity_blocks(const struct capacity_load *load,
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
static double queried_nodes(const struct capacity_load *load, struct deployment on)
{
    return fmin(on.shards, ceil(on.nodes / copies_of(load, on)));
}

static struct capacity_query query_of(const struct capacity_load *load, struct deployment on)
{
    if (load->series == 0)
        return (struct capacity_query){.series = 0};
    return tide__capacity_long_query(load, on.costs, on.shards, queried_nodes(load, on));
}

/* ---- S3 ---- */

/* With tiering: the default of blocks.disk_cache_size, and the requests that read a block back. */
#define DISK_CACHE_BYTES 1073741824.0
#define READ_BACK_BYTES 4194304.0

static struct capacity_s3 s3_of(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_costs *costs = on.costs;
    const struct capacity_blocks blocks = blocks_of(load, on);
    const double rows = resolution_count(load);
    const double objects =
        on.shards * (1 / CAPACITY_FLUSH_S + 1 / DAY_S +
                     (1 + rows) / tide__capacity_merged_s(load, costs, on.shards));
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
    const double objects = on.shards * (1 + resolution_count(load)) /
                           tide__capacity_merged_s(load, on.costs, on.shards);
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

/* Returns how many more nodes have a replica than in the cluster whose costs were measured. */
static double further_nodes(const struct capacity_load *load, struct deployment on)
{
    return fmax(fmin(on.nodes, on.shards * copies_of(load, on)) - MEASURED_NODES, 0);
}

/* The following functions return cores of all nodes together. */

static double scrape_cores(const struct capacity_load *load, const struct capacity_costs *costs)
{
    return load->scraped ? (load->series * costs->scrape_cpu + load->targets * costs->target_cpu) /
                               load->interval_s
                         : 0;
}

/* Each batch of a distributor reaches every node that has a replica, so a sample costs more in a
 * large cluster. */
static double store_cores(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_costs *costs = on.costs;
    const double requests =
        load->scraped ? load->targets / load->interval_s : samples_per_s(load) / REQUEST_SAMPLES;

    return samples_per_s(load) * copies_of(load, on) * costs->copy_cpu +
           cost_per_s(load, 0, costs->histogram_cpu, costs->bucket_cpu) +
           tide__capacity_created_per_s(load) * costs->create_cpu +
           fmin(requests, on.nodes * BATCHES_PER_S_MAX) * further_nodes(load, on) *
               costs->batch_cpu;
}

static double block_cores(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_costs *costs = on.costs;
    const double entries = entries_per_s(load, CAPACITY_FLUSH_S) + entries_per_s(load, DAY_S) +
                           entries_per_s(load, tide__capacity_merged_s(load, costs, on.shards)) *
                               (1 + resolution_count(load));

    return samples_per_s(load) * (costs->block_cpu + (load->downsample ? costs->row_cpu : 0)) +
           entries * costs->index_cpu;
}

/* Returns the cores for queries of recent samples. Most of them read about an hour. */
static double query_cores(const struct capacity_load *load, struct deployment on)
{
    const struct capacity_costs *costs = on.costs;
    const double series_read = load->samples_read * load->interval_s / HOUR_S;

    return load->queries_per_s *
           (costs->query_cpu + (queried_nodes(load, on) - 1) * costs->fanout_cpu +
            series_read * costs->select_cpu + load->samples_read * costs->read_cpu);
}

/* The costs of a byte of a log line, or of a span. */
struct bulk_costs {
    double write_cpu, scan_cpu, block_bytes, sent_bytes, copied_bytes;
    double head_bytes, memory_bytes; /* Memory for a byte in the heads, and besides these. */
};

/* Adds what logs or traces need on each node, and returns the memory. stored_copies: of a block on
 * the disks. */
static double add_bulk(const struct capacity_bulk *load, struct bulk_costs costs, double nodes,
                       double copies, double stored_copies, struct capacity_use *use)
{
    const double blocks_bytes = bulk_blocks(load, costs.block_bytes).bytes * stored_copies / nodes;
    const double rate = load->per_day / DAY_S;
    const double crossing = rate * costs.copied_bytes * (copies - 1.0 / nodes);
    const double head_bytes =
        fmin(rate * BULK_FLUSH_S * costs.copied_bytes * copies / nodes, BULK_HEAD_BYTES_MAX);
    const double memory_bytes = costs.memory_bytes + head_bytes * costs.head_bytes;

    if (rate == 0)
        return 0;
    use->write_cores += rate * costs.write_cpu / nodes;
    use->receive_cores += BULK_RECEIVE_SHARE * rate * costs.write_cpu / nodes;
    use->query_cores += load->scanned_per_day / DAY_S * costs.scan_cpu / nodes;
    use->blocks_bytes += blocks_bytes;
    use->disk_bytes += blocks_bytes + BULK_DISK_OF_MEMORY * memory_bytes;
    use->received_bytes += (rate * costs.sent_bytes + crossing) / nodes;
    use->sent_bytes += crossing / nodes;
    return memory_bytes;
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
        fmin(tide__capacity_merged_s(load, costs, on.shards) / DAY_S * blocks.samples_bytes_per_day,
             COMPACTION_SHARE_MAX * blocks_bytes);
    const double buckets_bytes = cost_per_s(load, 0, 0, costs->bucket_sent_bytes);
    const double bulk_nodes = fmin(nodes, on.shards * copies); /* Those that have a replica. */
    /* To the leader, unless that is the node that got the request, and from there to the others. */
    const double crossing = (rate * costs->copied_bytes + buckets_bytes) * (copies - 1 / nodes);
    struct capacity_use use = {
        .receive_cores = load->scraped ? 0 : rate * costs->write_cpu / nodes,
        .scrape_cores = scrape_cores(load, costs) / nodes,
        .block_cores = block_cores(load, on) / nodes,
        .query_cores =
            (query_cores(load, on) + load->long_queries_per_hour / HOUR_S * query.cold_cpu_s) /
            nodes,
        /* Scrapers divide the targets. Behind a load balancer, each distributor sees all series. */
        .receive_bytes = load->scraped
                             ? load->series / nodes * (costs->scrape_bytes + costs->reference_bytes)
                             : fmin(tide__capacity_head_series(load), CAPACITY_REFERENCES_MAX) *
                                   costs->reference_bytes,
        .series_bytes =
            share * tide__capacity_head_series(load) *
            fmax(costs->series_bytes + (load->labels - CAPACITY_LABELS) * costs->series_label_bytes,
                 0),
        .chunks_bytes = share * MEMORY_S *
                        cost_per_s(load, costs->sample_bytes, costs->histogram_head_bytes,
                                   costs->bucket_head_bytes),
        .queries_bytes = fmin(total_bytes(blocks) * costs->cached_bytes, CAPACITY_CACHE_BYTES) +
                         query.memory_bytes,
        .blocks_bytes = load->s3 ? 0 : share * blocks_bytes,
        /* With S3, a node has only the block that it is building, which is that of one shard. */
        .compaction_bytes = compaction_bytes * (load->s3 ? 1 / on.shards : share),
        .received_bytes = (rate * costs->sent_bytes + buckets_bytes + crossing) / nodes,
        .sent_bytes = crossing / nodes};

    use.write_cores = use.receive_cores + use.scrape_cores + store_cores(load, on) / nodes;
    use.disk_bytes =
        use.blocks_bytes + use.compaction_bytes + use.chunks_bytes + DISK_FREE_BYTES_MIN +
        raft_bytes(replicas, (use.series_bytes + use.chunks_bytes) / replicas, nodes > 1);
    if (load->cold_after_s > 0)
        use.disk_bytes += DISK_CACHE_BYTES;
    use.logs_bytes = add_bulk(&hot.logs,
                              (struct bulk_costs){costs->line_write_cpu, costs->line_scan_cpu,
                                                  costs->line_block_bytes, costs->line_sent_bytes,
                                                  costs->line_copied_bytes, costs->lines_head_bytes,
                                                  costs->lines_memory_bytes},
                              bulk_nodes, copies, load->s3 ? 0 : copies, &use);
    use.traces_bytes = add_bulk(
        &hot.traces,
        (struct bulk_costs){costs->span_write_cpu, costs->span_scan_cpu, costs->span_block_bytes,
                            costs->span_sent_bytes, costs->span_copied_bytes,
                            costs->spans_head_bytes, costs->spans_memory_bytes},
        bulk_nodes, copies, load->s3 ? 0 : copies, &use);
    use.cores = costs->idle_cpu + use.write_cores + use.block_cores + use.query_cores;
    use.memory_bytes = costs->idle_bytes + use.receive_bytes + use.series_bytes + use.chunks_bytes +
                       use.queries_bytes + use.logs_bytes + use.traces_bytes;
    return use;
}

struct capacity_use tide__capacity_use(const struct capacity_load *load,
                                       const struct capacity_model *model,
                                       const struct capacity_plan *plan)
{
    return use_of(load, (struct deployment){plan->nodes == 1 ? &model->alone : &model->cluster,
                                            plan->nodes, plan->shards});
}

double tide__capacity_memory_bytes_min(const struct capacity_use *use, uint32_t nodes)
{
    /* A cluster repairs only below a share of the memory limit. Sealed chunks are in the page
     * cache, which that limit does not count. */
    const double for_repair = (use->memory_bytes - use->chunks_bytes) /
                              (MEMORY_LIMIT_SHARE * TIDE_PLACEMENT_MEMORY_PERCENT_MAX / 100);

    return fmax(use->memory_bytes / CAPACITY_MEMORY_FULL, nodes > 1 ? for_repair : 0);
}

static bool suffices(const struct capacity_machine *machine, const struct capacity_use *use,
                     uint32_t nodes)
{
    return use->cores <= machine->cores * CAPACITY_CORES_FULL &&
           tide__capacity_memory_bytes_min(use, nodes) <= machine->memory_bytes &&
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

enum tide_err tide__capacity_plan(const struct capacity_load *load,
                                  const struct capacity_model *model,
                                  const struct capacity_machine *machine, struct capacity_plan *out,
                                  struct tide_diag *diag)
{
    struct capacity_plan plan = {.nodes = (uint32_t)fmax(load->replicas, load->nodes_min)};
    struct deployment on = {.costs = &model->alone};

    for (; plan.nodes <= TIDE_CLUSTER_NODES_MAX; plan.nodes++) {
        /* Each of these zones has a copy of everything, so the smallest one would decide. */
        if (load->zones == load->replicas && plan.nodes % load->zones != 0)
            continue;
        if (load->replicas > 1)
            plan.failing = load->zones == 0 ? 1 : (plan.nodes + load->zones - 1) / load->zones;
        plan.shards = shards_of(load, &model->cluster, plan.nodes);
        on = (struct deployment){plan.nodes == 1 ? &model->alone : &model->cluster,
                                 nodes_after_failure(load, &plan), plan.shards};
        while (plan.nodes > 1 && 2 * plan.shards <= TIDE_SHARDS_MAX &&
               splits_by_size(load, machine, on))
            on.shards = plan.shards *= 2;
        plan.degraded = use_of(load, on);
        if (suffices(machine, &plan.degraded, plan.nodes))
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
