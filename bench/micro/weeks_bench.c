/* Measures the CPU time of a query over 30 days of samples in blocks, on one core.
 * Input: 480 histogram buckets, 24 of each instance, and 480 gauges with two decimals, one of each
 * instance, with a fixed seed. There is a sample every minute, in blocks of 14 days with slices of
 * 8 hours, as after compaction. The pages are in memory. The result is the lowest CPU time of
 * several runs.
 * Baseline: 1 ns of CPU time per sample.
 * Usage: weeks_bench [runs [name]]. The default is 9 runs and all queries. Prints one line of JSON
 * for each query. */
#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/loadgen/fleet.h"
#include "tide/promql/engine.h"
#include "tide/source/merge.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define SERIES 480u
#define DAYS 30
#define INTERVAL_MS 60000
#define SCRAPES ((uint32_t)(DAYS * 86400000LL / INTERVAL_MS))
#define HOUR_MS INT64_C(3600000)
#define BLOCK_RANGE_MS (INT64_C(14) * 24 * HOUR_MS)
#define SLICE_MS (INT64_C(8) * HOUR_MS)
#define BLOCKS_MAX 4u
#define COUNTER "http_request_duration_seconds_bucket"
#define GAUGE "service_saturation_percent"

static void check(enum tide_err err, const struct tide_diag *diag)
{
    if (err == TIDE_OK)
        return;
    (void)fprintf(stderr, "weeks_bench: %s %s\n", tide_err_text(err), diag->text);
    exit(1);
}

/* ---- Blocks ---- */

struct blocks {
    struct tide_block_cache *cache;
    struct tide_block *blocks[BLOCKS_MAX];
    size_t count;
};

struct series {
    struct tide_fleet_target target;
    uint32_t k;
    struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
    struct tide_labels labels;
};

static int series_compare(const void *a, const void *b)
{
    return tide_series_cmp((*(const struct series *const *)a)->labels,
                           (*(const struct series *const *)b)->labels);
}

/* Adds the samples first to end - 1 of all series. */
static void write_series(struct tide_block_builder *builder, const struct tide_fleet *fleet,
                         uint32_t first, uint32_t end)
{
    static struct series all[SERIES], *sorted[SERIES];
    int64_t *times_ms = tide_mem_array(end - first, sizeof(*times_ms));
    double *values = tide_mem_array(end - first, sizeof(*values));
    const struct tide_series_samples samples = {
        .times_ms = times_ms, .values = values, .count = end - first};
    struct tide_diag diag = {""};
    size_t count = 0;

    for (uint32_t t = 0; t < tide_fleet_target_count(fleet); t++) {
        for (uint32_t k = 0; k < tide_fleet_series_of(fleet, t); k++) {
            struct series *s = &all[count];

            TIDE_ASSERT(count < SERIES);
            sorted[count++] = s;
            tide_fleet_target_init(fleet, t, 0, &s->target);
            s->k = k;
            s->labels = (struct tide_labels){s->pairs, tide_fleet_labels(&s->target, k, s->pairs)};
        }
    }
    qsort(sorted, count, sizeof(struct series *), series_compare);
    for (size_t n = 0; n < count; n++) {
        struct series *s = sorted[n];

        for (uint32_t i = first; i < end; i++) {
            times_ms[i - first] = tide_fleet_time_ms(fleet, s->target.index, i);
            values[i - first] = tide_fleet_value(&s->target, s->k, i);
        }
        check(tide_block_builder_series(
                  builder, tide_labels_identity(TIDE_SLICE("t"), s->labels, 0), s->labels, &diag),
              &diag);
        check(tide_block_builder_add(builder, &samples, &diag), &diag);
    }
    tide_mem_free(times_ms);
    tide_mem_free(values);
}

static void add_block(struct blocks *b, const struct tide_fleet *fleet, uint32_t first,
                      uint32_t end)
{
    const struct tide_block_builder_options options = {
        .tenant = TIDE_SLICE("t"), .level = 1, .slice_ms = SLICE_MS, .high_compression = true};
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_diag diag = {""};
    struct tide_blob blob;
    char path[64];

    (void)snprintf(path, sizeof(path), "/tmp/weeks-bench-%ld", (long)getpid());
    check(tide_block_builder_new(&options, path, &builder, &diag), &diag);
    write_series(builder, fleet, first, end);
    check(tide_block_builder_finish(builder, &info, &diag), &diag);
    check(tide_blob_open_file(path, &blob, &diag), &diag);
    check(tide_block_open(&blob, b->cache, &b->blocks[b->count++], &diag), &diag);
    (void)unlink(path);
}

static void make_blocks(struct blocks *b, const struct tide_fleet *fleet)
{
    const struct tide_diag none = {""};

    check(tide_block_cache_new((uint64_t)1 << 30, &b->cache), &none);
    for (uint32_t first = 0, end; first < SCRAPES; first = end) {
        const int64_t border =
            (fleet->start_ms + first * (int64_t)INTERVAL_MS) / BLOCK_RANGE_MS * BLOCK_RANGE_MS +
            BLOCK_RANGE_MS;

        /* Instances are scraped at different times within a minute. */
        for (end = first; end < SCRAPES && fleet->start_ms + end * (int64_t)INTERVAL_MS < border;)
            end++;
        add_block(b, fleet, first, end);
    }
}

static enum tide_err blocks_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct tide_merge_options options = {.tenant = select->tenant,
                                               .limits = limits,
                                               .order = select->any_order ? TIDE_MERGE_ANY_ORDER
                                                                          : TIDE_MERGE_BY_IDENTITY};
    const struct blocks *b = context;
    struct tide_merge_input parts[BLOCKS_MAX];

    for (size_t i = 0; i < b->count; i++) {
        const struct tide_block_info *info = tide_block_info(b->blocks[i]);

        parts[i] = (struct tide_merge_input){
            .min_ms = info->min_ms, .max_ms = info->max_ms, .by_labels = select->any_order};
        check(tide_block_select(b->blocks[i], select, limits, &parts[i].set), diag);
    }
    return tide_merge_sets(&options, parts, b->count, out);
}

/* ---- Queries ---- */

static int64_t cpu_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

struct query {
    const char *name, *metric, *expr;
    int64_t step_ms;
};
static const struct query queries[] = {
    {"rate_5m", COUNTER, "sum by (service) (rate(" COUNTER "[5m]))", 300000},
    {"rate_1h", COUNTER, "sum by (service) (rate(" COUNTER "[1h]))", HOUR_MS},
    {"increase_30d", COUNTER, "sum by (service) (increase(" COUNTER "[30d]))", 0},
    {"avg_1h", GAUGE, "avg by (service) (avg_over_time(" GAUGE "[1h]))", HOUR_MS},
    {"max_1h", GAUGE, "max by (service) (max_over_time(" GAUGE "[1h]))", HOUR_MS},
    {"quantile_1h", GAUGE, "max by (service) (quantile_over_time(0.95, " GAUGE "[1h]))", HOUR_MS},
    {"stddev_1h", GAUGE, "avg by (service) (stddev_over_time(" GAUGE "[1h]))", HOUR_MS},
    {"sum_10m", GAUGE, "sum by (service) (" GAUGE ")", 600000},
    {"sum_1h", GAUGE, "sum by (service) (" GAUGE ")", HOUR_MS},
};

static void run(struct tide_engine *engine, struct blocks *blocks, const struct tide_fleet *fleet,
                const struct query *query, int runs)
{
    const struct tide_source source = {.context = blocks, .select = blocks_select};
    const int64_t end_ms = fleet->start_ms + SCRAPES * (int64_t)INTERVAL_MS;
    struct tide_engine_params params = {
        .tenant = TIDE_SLICE("t"),
        .expr = tide_slice_str(query->expr),
        .start_ms = query->step_ms == 0 ? end_ms : fleet->start_ms,
        .end_ms = end_ms,
        .step_ms = query->step_ms == 0 ? 1 : query->step_ms,
    };
    double least_ns = 1e18;
    uint64_t samples = 0;

    for (int i = 0; i <= runs; i++) { /* The first run only reads the pages into memory. */
        struct tide_query_limits limits = {.memory_bytes_max = (uint64_t)1 << 30};
        struct tide_engine_result *result;
        struct tide_diag diag = {""};
        const int64_t begun_ns = cpu_ns();
        double ns;

        check(tide_engine_query(engine, &params, &source, &limits, &result, &diag), &diag);
        ns = (double)(cpu_ns() - begun_ns);
        samples = result->stats.samples;
        tide_engine_result_free(result);
        if (i > 0 && ns < least_ns)
            least_ns = ns;
    }
    (void)printf("{\"bench\":\"weeks_%s\",\"unit\":\"CPU ns/sample\",\"min\":%.2f,\"runs\":%d,"
                 "\"samples\":%llu}\n",
                 query->name, least_ns / (double)samples, runs, (unsigned long long)samples);
    (void)fflush(stdout);
}

int main(int argc, char **argv)
{
    static const char *const metrics[] = {COUNTER, GAUGE};
    const int runs = argc > 1 ? atoi(argv[1]) : 9;
    const char *only = argc > 2 ? argv[2] : NULL;
    const struct tide_engine_options options = {.threads = 1};
    const struct tide_diag none = {""};
    struct tide_engine *engine;

    check(tide_engine_new(&options, &engine), &none);
    for (size_t m = 0; m < 2; m++) {
        struct tide_fleet fleet = {.seed = 1,
                                   .series_count = SERIES,
                                   .service_count = 20,
                                   .start_ms = 1700000000000,
                                   .interval_ms = INTERVAL_MS};
        struct blocks blocks = {.count = 0};

        TIDE_ASSERT(tide_fleet_choose(&fleet, metrics[m]));
        for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
            if (queries[i].metric != metrics[m] ||
                (only != NULL && strcmp(only, queries[i].name) != 0))
                continue;
            if (blocks.count == 0)
                make_blocks(&blocks, &fleet);
            run(engine, &blocks, &fleet, &queries[i], runs);
        }
        for (size_t i = 0; i < blocks.count; i++)
            tide_block_unref(blocks.blocks[i]);
        tide_block_cache_free(blocks.cache);
    }
    tide_engine_free(engine);
    return 0;
}
