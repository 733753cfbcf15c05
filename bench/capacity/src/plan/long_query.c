/* Follows a long query through the blocks: which pages it reads, and what they take in memory. The
 * sizes are those of docs/format/block.md and docs/format/block-index.md. */
#include "block_layout_private.h"

#include <math.h>
#include <stddef.h>

/* Opening a block reads its end. */
#define OPEN_BYTES (12.0 * 1024)
/* With fewer series, more and more of the index is in the header. */
#define PAGED_INDEX_SERIES 2000
/* A leaf of the index has this many series, or values of a label. */
#define LEAF_ROWS 256
/* The part of an entry that is in the postings and not in the table of series. */
#define POSTINGS_BYTES 7.5
/* By how much a row is smaller without a fingerprint, but with other times than its neighbours. */
#define SHORT_ROW_SAVED_BYTES 5
/* Label values take twice as much memory as in a compressed page. */
#define VALUES_EXPANSION 2

/* A group of series has about a page for each slice, and at least half a page in all. In these
 * sizes, a chunk counts more than it has. */
#define PAGE_BYTES 8192.0
#define CHUNK_OVERHEAD_BYTES 32
/* A page describes each chunk, and each column of timestamps. */
#define CHUNK_HEAD_BYTES 1
#define COLUMN_BYTES 5
#define PARSED_CHUNK_BYTES 28
#define PARSED_COLUMN_BYTES 40

/* rate() uses downsampled blocks if its window has this many intervals, and reads two aggregates. A
 * chunk has this many intervals of one. */
#define WINDOW_ROWS_MIN 10
#define ROW_AGGREGATES_READ 2
#define CHUNK_ROWS 336

/* A series has a summary if it fills this many chunks of a block. A query uses it if at most this
 * share of the slices has an edge of a window. */
#define SUMMARY_CHUNKS_MIN 2
#define SUMMARY_EDGES_MAX 0.5

/* The buffers of a query and of the allocator grow until it has parsed this much. */
#define BUFFERS_FULL_BYTES (4.0 * 1024 * 1024)
/* The engine keeps the windows of long-lived targets for their other series, up to this size. */
#define WINDOWS_BYTES_MAX (48.0 * 1024 * 1024)

#define S3_CONNECTIONS 64
/* The requests for a block depend on each other, so about this many share a connection. */
#define S3_CONNECTION_REQUESTS 4

/* What the query reads of all blocks together. */
struct reading {
    double blocks;
    double paged_blocks;    /* Those whose index has its own pages. */
    double postings_blocks; /* Of these, those in which postings select the series. */
    double selected_blocks; /* Those that have a selected series. */
    double entries, short_entries, samples; /* Selected. */
    double scanned_samples; /* As many as take the same CPU time without summaries. */
    double rows; /* Downsampled intervals, once for all series that share their timestamps. */
    /* The pages, which also have other series. */
    double chunks, columns, chunk_bytes, series_bytes, values_bytes;
};

/* Blocks of one kind. */
struct period {
    double length_s;
    double blocks; /* In each shard. */
    double row_s;  /* 0: raw samples. */
};

/* Returns the probability that a shard has any of so many series. */
static double has_any(double series, double shards)
{
    return 1 - pow(1 - 1 / shards, series);
}

/* Returns how many rows the pages have that contain `selected` of `all` consecutive rows. The
 * selected ones form `runs` runs at random places. Only the part of a gap that exceeds a page is
 * skipped. */
static double rows_read(double selected, double all, double runs, double page_rows)
{
    const double gap = (all - selected) / runs;

    return selected + page_rows - 1 + (gap > 0 ? (runs - 1) * gap * -expm1(-page_rows / gap) : 0);
}

/* Returns whether a series is absent for most of such a time. */
static bool is_short_lived(const struct capacity_load *load, double length_s)
{
    return length_s * tide__capacity_created_per_s(load) > 2 * load->series;
}

/* Returns how many series of each selected target the query selects. */
static double series_per_target(const struct capacity_load *load)
{
    return fmax(1, load->long_series / load->targets);
}

/* Returns which share of a raw entry's chunks the query decodes. With a summary, these are one for
 * each step, and one more for a counter reset or a stale marker. */
static double decoded_share(const struct capacity_load *load, double chunks)
{
    const double edges = tide__capacity_slice_s(load) / load->long_step_s;

    return chunks >= SUMMARY_CHUNKS_MIN && edges <= SUMMARY_EDGES_MAX ? edges + 1 / chunks : 1;
}

/* The series of a metric are neighbours, sorted by target. Targets that are selected together and
 * began together are neighbours, too, so each generation of them is one run. */
static void add_period(const struct capacity_load *load, const struct capacity_costs *costs,
                       double shards, struct period period, struct reading *sum)
{
    const double block_s = period.length_s / period.blocks, blocks = shards * period.blocks;
    const double generations = 1 + block_s * tide__capacity_created_per_s(load) / load->series;
    const bool is_short = is_short_lived(load, block_s);
    const double per_target = series_per_target(load);
    const double targets = load->long_series / per_target * generations;
    const double all_targets = load->targets * generations;
    const double all_series = load->series * generations / shards;
    const double paged = fmin(1, all_series / PAGED_INDEX_SERIES);
    /* The following are for a block that has any selected series. */
    const double chance = has_any(load->long_series * generations, shards);
    const double selected = load->long_series * generations / shards / chance;
    const double metric = selected + (all_targets - targets) / shards;
    const double runs = fmax(1, generations * has_any(load->long_series, shards) / chance);
    /* The following are for one entry. An aggregate has one sample in each interval. */
    const double interval_s = fmax(load->interval_s, period.row_s);
    const double aggregates = period.row_s > load->interval_s ? ROW_AGGREGATES_READ : 1;
    const double slice_s =
        period.row_s > 0 ? CHUNK_ROWS * period.row_s : tide__capacity_slice_s(load);
    const double samples = aggregates * block_s / interval_s / generations;
    const double chunks = aggregates * (1 + fmax(0, block_s / slice_s - 1) / generations);
    const double columns = shards * has_any(per_target, shards) / per_target; /* For each chunk. */
    /* The sum of n increments varies by the square root of n. */
    const double sample_bytes = costs->counter_bytes + log2(interval_s / load->interval_s) / 2 / 8;
    const double chunk_bytes = samples / chunks * sample_bytes + costs->chunk_bytes;
    const double page_chunks = fmax(1, PAGE_BYTES / (chunk_bytes + CHUNK_OVERHEAD_BYTES));
    /* A group ends with its metric, unless it would be too small. */
    const double grouped = fmax(fmin(metric, rows_read(selected, metric, runs, page_chunks)),
                                fmin(all_series, page_chunks / 2 / chunks));
    const double decoded = period.row_s > 0 ? 1 : decoded_share(load, chunks);
    const double selected_blocks = blocks * chance;
    const double read = selected_blocks * grouped * chunks * decoded;

    sum->blocks += blocks;
    sum->paged_blocks += blocks * paged;
    sum->postings_blocks += targets < all_targets ? selected_blocks * paged : 0;
    sum->selected_blocks += selected_blocks * aggregates;
    sum->entries += selected_blocks * selected * aggregates;
    sum->samples += selected_blocks * selected * samples * decoded;
    /* Series share no work at an edge, so at SUMMARY_EDGES_MAX nothing is saved yet. */
    sum->scanned_samples +=
        selected_blocks * selected * samples * fmin(decoded / SUMMARY_EDGES_MAX, 1);
    sum->rows += aggregates > 1 ? selected_blocks * selected * samples / aggregates * columns : 0;
    sum->chunks += read;
    sum->columns += read * columns;
    sum->chunk_bytes += read * chunk_bytes;
    sum->series_bytes +=
        selected_blocks * fmin(all_series, rows_read(selected, metric, runs, LEAF_ROWS)) *
        fmax(0, costs->index_bytes - POSTINGS_BYTES - (is_short ? SHORT_ROW_SAVED_BYTES : 0));
    if (!is_short)
        return;
    /* These series have no fingerprints, so their labels are read. Two of them differ for each
     * target: the names of the selected pods are neighbours, and their addresses are not. */
    sum->short_entries += selected_blocks * selected * aggregates;
    sum->values_bytes += selected_blocks * costs->label_bytes *
                         (fmin(all_targets, rows_read(targets, all_targets, 1, LEAF_ROWS)) +
                          fmin(all_targets, rows_read(targets, all_targets, runs, LEAF_ROWS)));
}

/* Returns the resolution that the query reads where it exists, or 0 if it reads raw samples. */
static double row_length_of(const struct capacity_load *load)
{
    double kept_s = load->retention_s, row_s = 0;

    for (int i = load->first_resolution; load->downsample && i < CAPACITY_RESOLUTIONS; i++) {
        if (load->long_step_s >= WINDOW_ROWS_MIN * tide__capacity_row_lengths_s[i] ||
            kept_s < load->long_offset_s + load->long_range_s)
            row_s = tide__capacity_row_lengths_s[i];
        kept_s = fmax(kept_s, load->row_retention_s[i]);
    }
    return row_s;
}

/* Returns how much of the query's range has an age between two limits. */
static double range_between(const struct capacity_load *load, double newest_s, double oldest_s)
{
    return fmin(oldest_s, load->long_offset_s + load->long_range_s) -
           fmax(newest_s, load->long_offset_s);
}

/* The head counts as a flushed block. Only merged blocks are downsampled, and a range begins
 * anywhere in one of them. */
static struct reading reading_of(const struct capacity_load *load,
                                 const struct capacity_costs *costs, double shards)
{
    const double flushed_s = range_between(load, 0, CAPACITY_FLUSHED_AGE_S);
    const double days_s = range_between(load, CAPACITY_FLUSHED_AGE_S, CAPACITY_DAYS_AGE_S);
    const double merged_s = range_between(load, CAPACITY_DAYS_AGE_S, INFINITY);
    const struct period periods[] = {{flushed_s, fmax(1, flushed_s / CAPACITY_FLUSH_S), 0},
                                     {days_s, fmax(1, days_s / CAPACITY_DAY_S), 0},
                                     {merged_s,
                                      1 + merged_s / tide__capacity_merged_s(load, costs, shards),
                                      row_length_of(load)}};
    struct reading sum = {.blocks = 0};

    for (size_t i = 0; i < sizeof(periods) / sizeof(periods[0]); i++)
        if (periods[i].length_s > 0)
            add_period(load, costs, shards, periods[i], &sum);
    return sum;
}

/* Returns the part of the query's range that is in S3. */
static double s3_part(const struct capacity_load *load)
{
    const double cold_s = load->long_offset_s + load->long_range_s - load->cold_after_s;

    if (load->cold_after_s == 0)
        return load->s3 ? 1 : 0;
    return fmin(fmax(cold_s / load->long_range_s, 0), 1);
}

struct capacity_query tide__capacity_long_query(const struct capacity_load *load,
                                                const struct capacity_costs *costs, double shards,
                                                double nodes)
{
    const struct reading r = reading_of(load, costs, shards);
    const double steps = load->long_range_s / load->long_step_s;
    const double per_target = series_per_target(load), points = load->long_groups * steps;
    const double windows =
        is_short_lived(load, load->long_range_s) ? 0 : load->long_series / per_target * steps;
    const double index_bytes = r.postings_blocks * costs->postings_bytes + r.series_bytes;
    const double parsed_bytes =
        r.paged_blocks * costs->cached_block_bytes +
        costs->cached_bytes * (index_bytes + r.values_bytes * VALUES_EXPANSION + r.chunk_bytes +
                               r.chunks * PARSED_CHUNK_BYTES + r.columns * PARSED_COLUMN_BYTES);
    const double parse_cpu_s = parsed_bytes * costs->cold_byte_cpu;
    struct capacity_query q = {
        .nodes = nodes,
        .series = load->long_series *
                  (1 + load->long_range_s * tide__capacity_created_per_s(load) / load->series),
        .samples = r.samples,
        .blocks = r.blocks,
        .row_s = range_between(load, CAPACITY_DAYS_AGE_S, INFINITY) > 0 ? row_length_of(load) : 0,
        .read_bytes = r.blocks * OPEN_BYTES + r.paged_blocks * costs->lookup_bytes + index_bytes +
                      r.values_bytes + r.chunk_bytes + r.chunks * CHUNK_HEAD_BYTES +
                      r.columns * COLUMN_BYTES,
        .cached_bytes = fmin(parsed_bytes / nodes, CAPACITY_CACHE_BYTES),
        .warm_cpu_s = costs->long_query_cpu + r.selected_blocks * costs->long_block_cpu +
                      r.entries * costs->long_entry_cpu + r.short_entries * costs->long_label_cpu +
                      r.scanned_samples * costs->long_sample_cpu + r.rows * costs->long_row_cpu +
                      points * costs->long_point_cpu};

    q.cold_cpu_s =
        q.warm_cpu_s + costs->cold_query_cpu + r.blocks * costs->cold_block_cpu + parse_cpu_s;
    /* A repetition finds only a part of its pages in a cache that is too small. */
    q.warm_cpu_s += parse_cpu_s * fmax(0, 1 - nodes * CAPACITY_CACHE_BYTES / parsed_bytes);
    /* Series are streamed, so their number does not count. Each bucket has its own sums. */
    q.memory_bytes = costs->long_query_bytes + r.blocks / nodes * costs->long_block_bytes +
                     fmin(1, parsed_bytes / nodes / BUFFERS_FULL_BYTES) * costs->long_buffer_bytes +
                     fmin(windows * costs->long_window_bytes, WINDOWS_BYTES_MAX) +
                     points * per_target * costs->long_sum_bytes;
    if (s3_part(load) > 0) {
        q.s3_requests = r.blocks + r.selected_blocks * costs->s3_block_requests +
                        r.postings_blocks + q.read_bytes / CAPACITY_S3_READ_BYTES;
        q.s3_requests *= s3_part(load);
        q.cold_cpu_s += q.s3_requests * costs->s3_request_cpu;
        q.memory_bytes += costs->s3_connection_bytes *
                          fmin(S3_CONNECTIONS, q.s3_requests / nodes / S3_CONNECTION_REQUESTS);
        /* The first requests for a block depend on each other. Blocks are read in parallel. */
        q.s3_wait_s = CAPACITY_S3_LATENCY_S *
                      (costs->s3_round_trips + q.s3_requests / S3_CONNECTIONS / nodes);
    }
    return q;
}
