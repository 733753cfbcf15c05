/* Estimates when the disk of the data directory will be full.
 *
 * How fast blocks grow follows from the list of blocks: from the size of those of the last
 * block range, and from how long retention keeps them. So compactions, a restart and a wrong clock
 * change nothing. How everything else on the disk grows follows from what was seen. */
#include "service_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <math.h>
#include <stdio.h>
#include <unistd.h>

#define HOUR_MS ((int64_t)3600 * 1000)
#define DAY_MS (24 * HOUR_MS)
/* How fast blocks grow is measured by the latest of them. Retention drops only whole blocks, which
 * span up to a block range, too. */
#define WINDOW_MS (14 * DAY_MS)
/* The growth of everything else is that of the last ten days. For longer than SPANS_AHEAD times
 * what was seen, nothing is foretold. */
#define STEP_MAX_MS ((int64_t)256 * TIDE_FORECAST_STEP_MS)
#define SPAN_MIN_MS HOUR_MS
#define SPANS_AHEAD 12
#define FORESEEN_MS (365 * DAY_MS)

TIDE_GAUGE(disk_size, "tide_disk_size_bytes", "", "Size of the disk with the data directory.");
TIDE_GAUGE(disk_free, "tide_disk_free_bytes", "",
           "Free space on the disk with the data directory.");
TIDE_GAUGE(
    full_time, "tide_disk_full_timestamp_seconds", "",
    "Predicted Unix time at which writes are rejected for lack of disk space; 0 if not expected.");

/* ---- How fast blocks grow ---- */

/* Blocks of one tenant and signal in one shard: the raw or the downsampled ones. */
struct kind {
    enum tide_signal_id signal;
    bool rows;
    uint64_t bytes;
    int64_t oldest_ms, newest_ms; /* Times of their samples. */
};

static bool is_of(const struct tide_block_entry *entry, const struct kind *kind)
{
    return entry->signal == kind->signal &&
           (tide_level_resolution_ms(entry->level) > 0) == kind->rows;
}

static struct kind kind_of(const struct catalog *blocks, size_t first, size_t end,
                           enum tide_signal_id signal, bool rows)
{
    struct kind kind = {signal, rows, 0, INT64_MAX, INT64_MIN};

    for (size_t i = first; i < end; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(blocks, i);

        if (!is_of(entry, &kind))
            continue;
        kind.bytes += tide_block_part(entry, entry->bytes);
        kind.oldest_ms = entry->min_ms < kind.oldest_ms ? entry->min_ms : kind.oldest_ms;
        kind.newest_ms = entry->max_ms > kind.newest_ms ? entry->max_ms : kind.newest_ms;
    }
    return kind;
}

/* Returns the bytes a millisecond in the last block range of the blocks; 0 if they are of less than
 * a day, since such blocks are not compacted yet and take more. */
static double rate_of(const struct catalog *blocks, size_t first, size_t end,
                      const struct kind *kind)
{
    const double span_ms = fmin((double)kind->newest_ms - (double)kind->oldest_ms, WINDOW_MS);
    const double since_ms = (double)kind->newest_ms - span_ms;
    double bytes = 0;

    if (kind->bytes == 0 || span_ms < (double)DAY_MS)
        return 0;
    for (size_t i = first; i < end; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(blocks, i);
        const double length_ms = (double)entry->max_ms - (double)entry->min_ms + 1;

        if (is_of(entry, kind) && (double)entry->max_ms >= since_ms)
            bytes += (double)tide_block_part(entry, entry->bytes) *
                     fmin(((double)entry->max_ms - since_ms + 1) / length_ms, 1);
    }
    return bytes / span_ms;
}

/* Returns how long the downsampled blocks of a tenant are kept, or its samples; INFINITY:
 * forever. */
static double kept_ms(const struct tide_signal_retention *retention, bool rows)
{
    int64_t longest_ms = retention->time_ms;

    for (size_t i = 0; rows && longest_ms > 0 && i < TIDE_RESOLUTIONS; i++)
        longest_ms = retention->rows_ms[i] > longest_ms ? retention->rows_ms[i] : longest_ms;
    return longest_ms == 0 || longest_ms == TIDE_RETENTION_FOREVER ? INFINITY : (double)longest_ms;
}

void tide__blocks_growth_add(const struct catalog *blocks, const struct shard_settings *settings,
                             const struct tide_shard_range *range, uint32_t shards,
                             const struct tide_map *tenant_sizes, struct blocks_growth *sum)
{
    /* Names begin with the tenant, so those of one stand together. */
    for (size_t first = 0, end; first < blocks->count; first = end) {
        const struct tide_slice tenant = tide__catalog_at(blocks, first)->tenant;
        const struct tenant_size *total = tide_map_get(tenant_sizes, tenant);

        end = first + 1;
        while (end < blocks->count && tide_slice_eq(tide__catalog_at(blocks, end)->tenant, tenant))
            end++;
        for (unsigned i = 0; i < 2 * TIDE_SIGNALS; i++) {
            const struct kind kind =
                kind_of(blocks, first, end, (enum tide_signal_id)(i / 2), i % 2 == 1);
            const struct tide_signal_retention retention =
                tide__shard_settings_retention(settings, kind.signal, tenant);
            const double rate = rate_of(blocks, first, end, &kind);
            /* These blocks keep their part of the total as it grows to the limit. If the total is
             * not known, all keys are taken to have the same size. */
            const double bytes_max =
                total != NULL && total->bytes[kind.signal] > 0
                    ? (double)retention.bytes_max *
                          fmin((double)kind.bytes / (double)total->bytes[kind.signal], 1)
                    : (double)tide_shard_range_part(range, tide_tenant_hash(tenant),
                                                    retention.bytes_max / shards);
            double most = rate * (kept_ms(&retention, kind.rows) + (double)WINDOW_MS);

            sum->bytes += kind.bytes;
            if (retention.bytes_max > 0)
                most = fmin(most, bytes_max);
            if (rate <= 0 || most <= (double)kind.bytes)
                continue;
            sum->bytes_per_ms += rate;
            if (isinf(most))
                continue;
            sum->ending_per_ms += rate;
            sum->ending_bytes += most - (double)kind.bytes;
        }
    }
}

bool tide__disk_has_blocks(const struct tide_ingester *ingester)
{
    char path[4096];

    if (ingester->replicas != NULL)
        return tide__repair_has_blocks(ingester);
    snprintf(path, sizeof(path), "%s/blocks", ingester->data_dir);
    return access(path, F_OK) == 0;
}

struct growth_sum {
    struct shard_settings settings;
    struct tide_map tenant_sizes;
    uint32_t initial_count;
    struct blocks_growth total;
};

static void add_growth(void *context, const struct shard_state *state)
{
    struct growth_sum *sum = context;

    tide__blocks_growth_add(&state->blocks, &sum->settings, &state->range, sum->initial_count,
                            &sum->tenant_sizes, &sum->total);
}

/* Sums up the blocks in the data directory. */
static struct blocks_growth blocks_growth(struct tide_ingester *ingester)
{
    const uint32_t shards = atomic_load(&ingester->shard_count);
    struct desired_settings *desired;
    struct growth_sum sum = {.initial_count = 0};

    if (shards == 0) /* Until the first map, initial_count may still be set. */
        return sum.total;
    desired = tide__desired_settings_use(ingester);
    sum.settings = tide__desired_shard_settings(ingester, desired);
    sum.initial_count = ingester->initial_count;
    tide__tenant_sizes_copy(ingester, &sum.tenant_sizes);
    for (uint32_t i = 0; i < shards && tide__disk_has_blocks(ingester); i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);
        struct shard_state *state;

        if (shard == NULL)
            continue;
        state = tide__shard_state(shard);
        tide__state_read(state, add_growth, &sum);
        sum.total.missing += tide__repair_missing_bytes(shard);
        tide__state_unref(state);
        tide__shard_release(shard);
    }
    tide_map_clear(&sum.tenant_sizes, tide_mem_free);
    tide__desired_settings_unref(desired);
    return sum.total;
}

/* ---- When the disk will be full ---- */

int64_t tide__disk_full_in_ms(const struct tide_forecast *others,
                              const struct blocks_growth *blocks, uint64_t room_bytes)
{
    const int64_t span_ms = tide_forecast_window_ms(others);
    struct tide_growth growth = {.bytes_per_ms = blocks->bytes_per_ms,
                                 .ending_per_ms = blocks->ending_per_ms};
    struct tide_growth all;
    int64_t in_ms;

    if (room_bytes == 0)
        return 0;
    if (blocks->ending_per_ms > 0)
        growth.ends_in_ms =
            (int64_t)fmin(blocks->ending_bytes / blocks->ending_per_ms, (double)(INT64_MAX / 2));
    all = growth;
    all.bytes_per_ms += tide_forecast_growth(others);
    in_ms = tide_growth_fills_in_ms(&all, room_bytes);
    if (span_ms < SPAN_MIN_MS || in_ms > SPANS_AHEAD * span_ms)
        in_ms = tide_growth_fills_in_ms(&growth, room_bytes);
    return in_ms > FORESEEN_MS ? INT64_MAX : in_ms;
}

void tide__disk_forecast_update(struct tide_ingester *ingester)
{
    struct disk *disk = &ingester->service->disk;
    uint64_t size, free_bytes, used, taken;
    struct blocks_growth blocks;
    int64_t in_ms, full_ms;

    if (tide_file_disk_bytes(ingester->data_dir, &size, &free_bytes, NULL) != TIDE_OK)
        return;
    atomic_store_explicit(&disk->bytes, size, memory_order_relaxed);
    atomic_store_explicit(&disk->free_bytes, free_bytes, memory_order_relaxed);
    tide_metric_set(&disk_size, (int64_t)size);
    tide_metric_set(&disk_free, (int64_t)free_bytes);
    if (!tide_forecast_due(&disk->others, tide_clock_mono_ms()))
        return;
    blocks = blocks_growth(ingester);
    used = (size > free_bytes ? size - free_bytes : 0) + blocks.missing;
    taken = ingester->options.disk_free_bytes_min + blocks.missing;
    disk->others.step_max_ms = STEP_MAX_MS;
    tide_forecast_observe(&disk->others, tide_clock_mono_ms(),
                          used > blocks.bytes ? used - blocks.bytes : 0);
    in_ms =
        tide__disk_full_in_ms(&disk->others, &blocks, free_bytes > taken ? free_bytes - taken : 0);
    full_ms = in_ms == INT64_MAX ? 0 : tide_clock_wall_ms() + in_ms;
    atomic_store_explicit(&disk->full_ms, full_ms, memory_order_relaxed);
    tide_metric_set(&full_time, full_ms / 1000);
}
