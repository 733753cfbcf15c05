#include "model.h"

#include "tide/base/slice.h"

#include <math.h>

#define NODES_MAX 10000u
#define HOUR_S 3600.0
#define DAY_S 86400.0

/* The head is flushed into blocks of two hours. Compaction merges them into days, and days into
 * block ranges, each a quarter of its length after its end. */
#define FLUSH_S (2 * HOUR_S)
#define BLOCK_RANGE_S (14 * DAY_S)
/* So on average, the newest three quarters of such a length are not merged yet. */
#define UNMERGED 0.75
/* Samples leave memory an hour after the end of their two-hour partition (blocks.flush_delay). */
#define MEMORY_S (3 * HOUR_S)

/* A checkpoint has about the size of the head, and the log may grow to that size before the next
 * one. */
#define LOGS_OF_MEMORY 2
/* Compaction needs room for a new block range, but at most for this share of all blocks. */
#define COMPACTION_SHARE_MAX 0.25

/* The defaults of the configuration. */
#define SHARDS_ALONE 4
#define SPLIT_SERIES 500000.0
#define CACHE_BYTES (256.0 * 1024 * 1024)

/* How a cluster splits its shards. */
#define SPREAD_SERIES_MIN 4000.0
#define SPREAD_TOLERANCE 1.15
#define SHARDS_MAX 4096u

/* A long graph has this many steps, unless a series has fewer samples. */
#define GRAPH_STEPS 720
/* A block is divided by time into slices with up to this many samples of a series. */
#define SLICE_SAMPLES 480
/* rate() uses downsampled blocks if its window has this many intervals, and reads two samples of
 * each. */
#define WINDOW_ROWS_MIN 10
#define ROW_SAMPLES_READ 2

#define S3_CONNECTIONS 64
#define S3_PART_BYTES (16.0 * 1024 * 1024) /* Of an upload. */
#define S3_READ_BYTES (512.0 * 1024)       /* Adjacent pages are read in requests of this size. */
#define S3_LIST_EACH_S 600                 /* Each shard looks for unused objects. */

static const double row_lengths_s[CAPACITY_RESOLUTIONS] = {300, HOUR_S};

static const struct capacity_costs *costs_of(const struct capacity_model *model, uint32_t nodes)
{
    return nodes == 1 ? &model->alone : &model->cluster;
}

/* A cluster halves its shards until none is too large, or has more than the share of one node
 * (libcommon/cluster/src/placement/split.c). */
static double shards_of(const struct capacity_load *load, uint32_t nodes)
{
    const double series_max =
        fmin(SPLIT_SERIES, fmax(SPREAD_SERIES_MIN, load->series / nodes * SPREAD_TOLERANCE));
    uint32_t shards = 1;

    while (shards < SHARDS_MAX && load->series / shards > series_max)
        shards *= 2;
    return nodes == 1 ? SHARDS_ALONE : shards;
}

/* ---- Blocks ---- */

static double samples_per_s(const struct capacity_load *load)
{
    return load->series / load->interval_s;
}

static double created_per_s(const struct capacity_load *load)
{
    return fmin(load->series * load->churn_per_hour / HOUR_S, samples_per_s(load));
}

/* Returns at which rate blocks or downsampling intervals of a length get entries: each series has
 * one for each such length in which it has a sample. */
static double entries_per_s(const struct capacity_load *load, double length_s)
{
    return fmin(load->series / length_s + created_per_s(load), samples_per_s(load));
}

/* Returns how fast the blocks of samples grow, if they have this length. */
static double bytes_per_s(const struct capacity_load *load, const struct capacity_costs *costs,
                          double block_s)
{
    return samples_per_s(load) * costs->block_bytes +
           entries_per_s(load, block_s) * costs->index_bytes +
           created_per_s(load) * costs->create_bytes;
}

static double row_bytes_per_s(const struct capacity_load *load, const struct capacity_costs *costs,
                              double row_s)
{
    return entries_per_s(load, row_s) * costs->row_bytes +
           entries_per_s(load, BLOCK_RANGE_S) * costs->index_bytes;
}

/* Returns how long data is stored. A block is only deleted as a whole, so that is up to a block
 * range longer than the retention. */
static double stored_s(double retention_s)
{
    return retention_s + fmin(fmax(retention_s - BLOCK_RANGE_S / 4, DAY_S), BLOCK_RANGE_S);
}

/* Blocks of logs and traces cover a day, and are deleted as a whole. */
static struct capacity_bulk_blocks bulk_blocks(const struct capacity_bulk *load, double bytes_each)
{
    const double per_day = load->per_day * bytes_each;

    return (struct capacity_bulk_blocks){per_day * (load->retention_s / DAY_S + 1), per_day};
}

struct capacity_blocks capacity_blocks(const struct capacity_load *load,
                                       const struct capacity_costs *costs)
{
    const double merged = bytes_per_s(load, costs, BLOCK_RANGE_S);
    const double days = bytes_per_s(load, costs, DAY_S);
    const double flushed = bytes_per_s(load, costs, FLUSH_S);
    const double kept_s = stored_s(load->retention_s);
    struct capacity_blocks blocks = {
        .samples_bytes = kept_s * merged +
                         fmin(kept_s, UNMERGED * BLOCK_RANGE_S) * (days - merged) +
                         UNMERGED * DAY_S * (flushed - days),
        .samples_bytes_per_day = DAY_S * merged,
        .import_cpu_per_day = DAY_S * (samples_per_s(load) * costs->import_cpu +
                                       created_per_s(load) * costs->create_cpu +
                                       entries_per_s(load, BLOCK_RANGE_S) * costs->index_cpu)};

    blocks.logs = bulk_blocks(&load->logs, costs->line_block_bytes);
    blocks.traces = bulk_blocks(&load->traces, costs->span_block_bytes);
    for (int i = 0; load->downsample && i < CAPACITY_RESOLUTIONS; i++) {
        const double rows = row_bytes_per_s(load, costs, row_lengths_s[i]);

        blocks.rows_bytes += rows * stored_s(load->row_retention_s[i]);
        blocks.rows_bytes_per_day += rows * DAY_S;
    }
    return blocks;
}

/* ---- A long query ---- */

/* Returns the resolution that a long graph reads, or 0 if it reads raw samples. */
static double row_length_of(const struct capacity_load *load)
{
    const double step_s = load->long_range_s / GRAPH_STEPS;
    double kept_s = load->retention_s, row_s = 0;

    for (int i = 0; load->downsample && i < CAPACITY_RESOLUTIONS; i++) {
        if (step_s >= WINDOW_ROWS_MIN * row_lengths_s[i] || kept_s < load->long_range_s)
            row_s = row_lengths_s[i];
        kept_s = fmax(kept_s, load->row_retention_s[i]);
    }
    return row_s;
}

/* Returns in how many slices of all shards the samples of a long query are. It reads at least a
 * part of a page in each. */
static double slices_of(const struct capacity_load *load, uint32_t nodes, double samples)
{
    const double shards = shards_of(load, nodes);
    const double slices =
        fmax(load->long_range_s / BLOCK_RANGE_S, samples / load->long_series / SLICE_SAMPLES);
    const double series =
        load->long_series * (1 + load->long_range_s / slices * created_per_s(load) / load->series);

    return slices * shards * (1 - pow(1 - 1 / shards, series));
}

static struct capacity_query query_of(const struct capacity_load *load,
                                      const struct capacity_model *model, uint32_t nodes)
{
    const struct capacity_costs *costs = costs_of(model, nodes);
    const double range_s = load->long_range_s, row_s = row_length_of(load);
    const double share = load->long_series / fmax(load->series, 1);
    /* Only merged block ranges are downsampled. */
    const double rows_s = row_s > 0 ? fmax(0, range_s - UNMERGED * BLOCK_RANGE_S) : 0;
    const double blocks = shards_of(load, nodes) * (1 + range_s / BLOCK_RANGE_S);
    const double entries = load->long_series + share * range_s * entries_per_s(load, BLOCK_RANGE_S);
    const double steps = load->long_series * fmin(GRAPH_STEPS, range_s / load->interval_s);
    struct capacity_query q = {
        .series = load->long_series + share * range_s * created_per_s(load),
        .samples = load->long_series * ((range_s - rows_s) / load->interval_s +
                                        rows_s / fmax(load->interval_s, row_s / ROW_SAMPLES_READ)),
        .row_s = rows_s > 0 ? row_s : 0};

    if (load->series == 0)
        return (struct capacity_query){.series = 0};
    q.read_bytes = blocks * costs->cold_block_bytes +
                   slices_of(load, nodes, q.samples) * costs->cold_slice_bytes +
                   entries * costs->cold_entry_bytes + q.samples * costs->block_bytes;
    q.warm_cpu_s = costs->query_cpu + blocks * costs->long_block_cpu +
                   entries * costs->long_entry_cpu + q.series * costs->long_series_cpu +
                   steps * costs->long_step_cpu + q.samples * costs->long_sample_cpu;
    q.cold_cpu_s = q.warm_cpu_s + costs->cold_query_cpu + blocks * costs->cold_block_cpu +
                   q.read_bytes * costs->cold_byte_cpu;
    q.cached_bytes = fmin(q.read_bytes * costs->cached_bytes, CACHE_BYTES);
    /* The repetition finds only a part of its pages in a cache that is too small. */
    if (q.cached_bytes == CACHE_BYTES)
        q.warm_cpu_s += (q.read_bytes - CACHE_BYTES / costs->cached_bytes) * costs->cold_byte_cpu;
    q.memory_bytes = costs->long_query_bytes + entries * costs->long_entry_bytes +
                     q.series * costs->long_series_bytes;
    if (load->s3) {
        q.s3_requests = blocks * costs->s3_block_requests + q.read_bytes / S3_READ_BYTES;
        q.cold_cpu_s += q.s3_requests * costs->s3_request_cpu;
        /* The first requests for a block depend on each other. Blocks are read in parallel. */
        q.s3_wait_s =
            CAPACITY_S3_LATENCY_S * (costs->s3_round_trips + q.s3_requests / S3_CONNECTIONS);
    }
    return q;
}

/* ---- S3 ---- */

static struct capacity_s3 s3_of(const struct capacity_load *load,
                                const struct capacity_model *model, uint32_t nodes)
{
    const struct capacity_costs *costs = costs_of(model, nodes);
    const struct capacity_blocks blocks = capacity_blocks(load, costs);
    const double rows = load->downsample ? CAPACITY_RESOLUTIONS : 0;
    const double objects =
        shards_of(load, nodes) * (1 / FLUSH_S + 1 / DAY_S + (1 + rows) / BLOCK_RANGE_S);
    const double merged = bytes_per_s(load, costs, BLOCK_RANGE_S);
    const double unmerged = bytes_per_s(load, costs, FLUSH_S) + bytes_per_s(load, costs, DAY_S);
    const double written = unmerged + merged + blocks.rows_bytes_per_day / DAY_S;
    const double read = unmerged + rows * merged;

    return (struct capacity_s3){
        .bytes = blocks.samples_bytes + blocks.rows_bytes + blocks.logs.bytes + blocks.traces.bytes,
        .writes = CAPACITY_MONTH_S *
                  (objects + written / S3_PART_BYTES + shards_of(load, nodes) / S3_LIST_EACH_S),
        .reads = CAPACITY_MONTH_S *
                 (objects * costs->s3_block_requests + read / S3_READ_BYTES +
                  load->long_queries_per_hour / HOUR_S * query_of(load, model, nodes).s3_requests)};
}

/* ---- Nodes ---- */

/* Returns the cores that all nodes together need for writes, flushes and compaction. */
static double write_cores(const struct capacity_load *load, const struct capacity_costs *costs,
                          double copies)
{
    const double entries =
        entries_per_s(load, FLUSH_S) + entries_per_s(load, DAY_S) +
        entries_per_s(load, BLOCK_RANGE_S) * (1 + (load->downsample ? CAPACITY_RESOLUTIONS : 0));

    return samples_per_s(load) * (costs->write_cpu + copies * costs->copy_cpu + costs->block_cpu +
                                  (load->downsample ? costs->row_cpu : 0)) +
           created_per_s(load) * costs->create_cpu + entries * costs->index_cpu;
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
static void add_bulk(const struct capacity_bulk *load, struct bulk_costs costs, uint32_t nodes,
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
    use->disk_bytes += blocks_bytes + LOGS_OF_MEMORY * costs.memory_bytes;
    use->received_bytes += (rate * costs.sent_bytes + crossing) / nodes;
    use->sent_bytes += crossing / nodes;
}

/* Calculates what each of `nodes` nodes needs, if the load is divided equally. */
static struct capacity_use use_of(const struct capacity_load *load,
                                  const struct capacity_model *model, uint32_t nodes)
{
    const struct capacity_costs *costs = costs_of(model, nodes);
    const struct capacity_blocks blocks = capacity_blocks(load, costs);
    const struct capacity_query query = query_of(load, model, nodes);
    const double rate = samples_per_s(load);
    const double copies = load->replicas < nodes ? load->replicas : nodes;
    const double share = copies / nodes, blocks_bytes = blocks.samples_bytes + blocks.rows_bytes;
    const double compaction_bytes = fmin(BLOCK_RANGE_S / DAY_S * blocks.samples_bytes_per_day,
                                         COMPACTION_SHARE_MAX * blocks_bytes);
    /* To the leader, unless that is the node that got the request, and from there to the others. */
    const double crossing = rate * costs->copied_bytes * (copies - 1.0 / nodes);
    struct capacity_use use = {
        .cores = costs->idle_cpu + (write_cores(load, costs, copies) + query_cores(load, costs) +
                                    load->long_queries_per_hour / HOUR_S * query.cold_cpu_s) /
                                       nodes,
        .series_bytes =
            share * (load->series + MEMORY_S * created_per_s(load)) * costs->series_bytes,
        .chunks_bytes = share * rate * MEMORY_S * costs->sample_bytes,
        /* A query is evaluated by one node. */
        .queries_bytes = fmin(blocks_bytes * costs->cached_bytes, CACHE_BYTES) + query.memory_bytes,
        .blocks_bytes = load->s3 ? 0 : share * blocks_bytes,
        /* With S3, a node has only the block that it is building, which is that of one shard. */
        .compaction_bytes = compaction_bytes * (load->s3 ? 1 / shards_of(load, nodes) : share),
        .received_bytes = (rate * costs->sent_bytes + crossing) / nodes,
        .sent_bytes = crossing / nodes};

    use.memory_bytes = costs->idle_bytes + use.series_bytes + use.chunks_bytes + use.queries_bytes;
    use.disk_bytes = use.blocks_bytes + use.compaction_bytes + use.chunks_bytes + costs->log_bytes +
                     LOGS_OF_MEMORY * (use.series_bytes + use.chunks_bytes);
    add_bulk(&load->logs,
             (struct bulk_costs){costs->line_write_cpu, costs->line_scan_cpu,
                                 costs->line_block_bytes, costs->line_sent_bytes,
                                 costs->line_copied_bytes, costs->lines_memory_bytes},
             nodes, copies, load->s3 ? 0 : copies, &use);
    add_bulk(&load->traces,
             (struct bulk_costs){costs->span_write_cpu, costs->span_scan_cpu,
                                 costs->span_block_bytes, costs->span_sent_bytes,
                                 costs->span_copied_bytes, costs->spans_memory_bytes},
             nodes, copies, load->s3 ? 0 : copies, &use);
    return use;
}

static bool suffices(const struct capacity_machine *machine, const struct capacity_use *use)
{
    return use->cores <= machine->cores * CAPACITY_CORES_FULL &&
           use->memory_bytes <= machine->memory_bytes * CAPACITY_MEMORY_FULL &&
           (machine->disk_bytes == 0 ||
            use->disk_bytes <= machine->disk_bytes * CAPACITY_DISK_FULL);
}

enum tide_err capacity_plan(const struct capacity_load *load, const struct capacity_model *model,
                            const struct capacity_machine *machine, struct capacity_plan *out,
                            struct tide_diag *diag)
{
    struct capacity_plan plan = {.nodes = load->replicas};

    for (; plan.nodes <= NODES_MAX; plan.nodes++) {
        if (load->replicas > 1)
            plan.failing = load->zones == 0 ? 1 : (plan.nodes + load->zones - 1) / load->zones;
        plan.degraded = use_of(load, model, plan.nodes - plan.failing);
        if (suffices(machine, &plan.degraded))
            break;
    }
    if (plan.nodes > NODES_MAX &&
        plan.degraded.queries_bytes > machine->memory_bytes * CAPACITY_MEMORY_FULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "a long query alone needs %.1f GB, too much for such a machine; give "
                             "more --memory, or less --long-series or --long-range",
                             plan.degraded.queries_bytes / 1e9);
    if (plan.nodes > NODES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%u such machines are too few for this load",
                             NODES_MAX);
    plan.normal = use_of(load, model, plan.nodes);
    plan.blocks = capacity_blocks(load, costs_of(model, plan.nodes));
    plan.query = query_of(load, model, plan.nodes);
    if (load->s3)
        plan.s3 = s3_of(load, model, plan.nodes);
    plan.disk_bytes = machine->disk_bytes > 0 ? machine->disk_bytes
                                              : plan.degraded.disk_bytes / CAPACITY_DISK_FULL;
    *out = plan;
    return TIDE_OK;
}
