/* Measures the cost of reading samples from several blocks instead of one. Input: targets of 100
 * series each, scraped every minute, cut into 1 to 360 blocks by time; of the series 4 in 10 are
 * constant, 3 are counters, 2 move now and then, 1 is noise. Seeded. They are read as the evaluator
 * reads them, the second time, when pages are in memory. Then many series with few samples each, in
 * three inputs: what finding them costs. CPU time, the least of some runs.
 * Usage: merge_bench [series [days [series of the second part]]]. Baseline: one block. Prints one
 * line of JSON for each result. */
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/source/merge.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define SERIES_PER_TARGET 100u
#define STEP_MS INT64_C(60000)
#define DAY_MS INT64_C(86400000)
#define SLICE_MS INT64_C(7200000)
#define START_MS (INT64_C(19675) * DAY_MS)
#define INPUTS_MAX 360u
#define RUNS 10
/* As the evaluator: series of a batch, and samples of a read. */
#define BATCH_SERIES 64u
#define READ_SAMPLES 65536u

static char path[64];
static uint64_t seed = 1;

static uint64_t draw(void)
{
    uint64_t z = seed += 0x9e3779b97f4a7c15u;

    z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9u;
    z = (z ^ z >> 27) * 0x94d049bb133111ebu;
    return z ^ z >> 31;
}

static void check(enum tide_err err, const struct tide_diag *diag)
{
    if (err != TIDE_OK) {
        fprintf(stderr, "merge_bench: %s %s\n", tide_err_text(err), diag->text);
        exit(1);
    }
}

static double cpu_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e9 + (double)t.tv_nsec;
}

/* ---- Blocks ---- */

struct data {
    size_t series;
    size_t samples; /* Each series has so many samples. */
    double *values;
};

static void data_make(struct data *d)
{
    d->values = tide_mem_alloc(d->series * d->samples * sizeof(*d->values));
    for (size_t i = 0; i < d->series; i++) {
        double v = (double)(draw() % 100000);

        for (size_t k = 0; k < d->samples; k++) {
            const uint64_t r = draw();

            if (i % 10 == 9)
                v = (double)(r % 100000) / 1000;
            else if (i % 10 >= 7)
                v += r % 8 == 0 ? (double)(r >> 60) : 0;
            else if (i % 10 >= 4)
                v += (double)(r % 50);
            d->values[i * d->samples + k] = v;
        }
    }
}

/* The samples first … first+count-1 of all series. */
static struct tide_block *block_make(const struct data *d, size_t first, size_t count,
                                     struct tide_block_cache *cache)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = SLICE_MS};
    const size_t targets = (d->series + SERIES_PER_TARGET - 1) / SERIES_PER_TARGET;
    int64_t *times_ms = tide_mem_array(count, sizeof(*times_ms));
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_diag diag = {""};
    struct tide_block *block;
    struct tide_blob blob;

    check(tide_block_builder_new(&options, path, &builder, &diag), &diag);
    for (size_t n = 0; n < targets * SERIES_PER_TARGET; n++) { /* Metric by metric. */
        const size_t target = n % targets, i = target * SERIES_PER_TARGET + n / targets;
        char text[3][64];
        const struct tide_label pairs[] = {
            {TIDE_SLICE("__name__"), {(const uint8_t *)text[0], strlen(text[0])}},
            {TIDE_SLICE("instance"), {(const uint8_t *)text[1], strlen(text[1])}},
            {TIDE_SLICE("job"), {(const uint8_t *)text[2], strlen(text[2])}}};
        struct tide_label labels[3];
        struct tide_labels set = {labels, 3};

        if (i >= d->series)
            continue;
        (void)snprintf(text[0], sizeof(text[0]), "metric_%03zu_total", i % SERIES_PER_TARGET);
        (void)snprintf(text[1], sizeof(text[1]), "10.0.%03zu.%03zu:9100", target / 250,
                       target % 250);
        (void)snprintf(text[2], sizeof(text[2]), "job-%04zu", target / 10);
        for (size_t k = 0; k < 3; k++)
            labels[k] = (struct tide_label){pairs[k].name, tide_slice_str(text[k])};
        for (size_t k = 0; k < count; k++)
            times_ms[k] =
                START_MS + (int64_t)(first + k) * STEP_MS + (int64_t)(target * 37 % 60000);
        check(tide_block_builder_series(builder, tide_labels_identity(options.tenant, set, 0), set,
                                        &diag),
              &diag);
        check(tide_block_builder_add(
                  builder,
                  &(struct tide_series_samples){.times_ms = times_ms,
                                                .values = d->values + i * d->samples + first,
                                                .count = count},
                  &diag),
              &diag);
    }
    check(tide_block_builder_finish(builder, &info, &diag), &diag);
    check(tide_blob_open_file(path, &blob, &diag), &diag);
    check(tide_block_open(&blob, cache, &block, &diag), &diag);
    unlink(path);
    tide_mem_free(times_ms);
    return block;
}

static struct tide_series_set *merge(struct tide_block **blocks, size_t count,
                                     struct tide_query_limits *limits)
{
    const struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    const struct tide_merge_options options = {.tenant = TIDE_SLICE("t"), .limits = limits};
    struct tide_merge_input inputs[INPUTS_MAX];
    struct tide_series_set *set;
    const struct tide_diag diag = {""};

    for (size_t p = 0; p < count; p++) {
        inputs[p] = (struct tide_merge_input){.min_ms = tide_block_info(blocks[p])->min_ms,
                                              .max_ms = tide_block_info(blocks[p])->max_ms};
        check(tide_block_select(blocks[p], &select, limits, &inputs[p].set), &diag);
    }
    check(tide_merge_sets(&options, inputs, count, &set), &diag);
    return set;
}

/* Nanoseconds of CPU for all samples. */
static double read_all(struct tide_series_set *set, size_t row_samples, uint64_t *samples)
{
    const size_t step = row_samples >= READ_SAMPLES ? 1 : READ_SAMPLES / row_samples;
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    const struct tide_diag diag = {""};
    const double start_ns = cpu_ns();
    double ns;

    *samples = 0;
    for (size_t from = 0; from < set->count; from += BATCH_SERIES) {
        const size_t end = from + BATCH_SERIES < set->count ? from + BATCH_SERIES : set->count;

        for (size_t i = from, n; i < end; i += n) {
            n = end - i < step ? end - i : step;
            batch.ahead = i == from ? end - i - n : 0;
            batch.times_kept = false;
            check(set->ops->read(set, i, n, INT64_MIN, INT64_MAX, &batch), &diag);
            for (size_t k = 0; k < n; k++)
                *samples += batch.series[k].count;
        }
    }
    ns = cpu_ns() - start_ns;
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    return ns;
}

/* Nanoseconds of CPU for decoding every chunk where it stands: what no read can be faster than. */
static double decode_all(struct tide_block **blocks, size_t count)
{
    double least_ns = 1e18;

    for (int run = 0; run < RUNS; run++) {
        const double start_ns = cpu_ns();
        struct tide_diag diag = {""};
        double ns;

        for (size_t p = 0; p < count; p++)
            check(tide_block_verify(blocks[p], &diag), &diag);
        ns = cpu_ns() - start_ns;
        least_ns = ns < least_ns ? ns : least_ns;
    }
    return least_ns;
}

static void print(const char *name, size_t inputs, const char *unit, double value)
{
    printf("{\"bench\":\"merge_%s\",\"parts\":%zu,\"unit\":\"%s\",\"value\":%.2f}\n", name, inputs,
           unit, value);
    (void)fflush(stdout);
}

static void long_rows(size_t series, size_t days)
{
    static const size_t input_counts[] = {1, 2, 15, 30, 360};
    struct data d = {.series = series, .samples = days * (size_t)(DAY_MS / STEP_MS)};

    data_make(&d);
    for (size_t c = 0; c < sizeof(input_counts) / sizeof(input_counts[0]); c++) {
        const size_t inputs = input_counts[c], length = d.samples / inputs;
        struct tide_query_limits limits = {.memory_bytes_max = (uint64_t)8 << 30};
        struct tide_block *blocks[INPUTS_MAX];
        struct tide_block_cache *cache;
        const struct tide_diag diag = {""};
        double find_ns = 1e18, read_ns = 1e18;
        uint64_t samples = 0;

        check(tide_block_cache_new((uint64_t)4 << 30, &cache), &diag);
        for (size_t p = 0; p < inputs; p++)
            blocks[p] = block_make(&d, p * length, length, cache);
        for (int run = 0; run <= RUNS; run++) { /* The first fills the cache. */
            const double start_ns = cpu_ns();
            struct tide_series_set *set = merge(blocks, inputs, &limits);
            const double found_ns = cpu_ns() - start_ns;
            const double ns = read_all(set, d.samples, &samples);

            if (run > 0 && found_ns < find_ns)
                find_ns = found_ns;
            if (run > 0 && ns < read_ns)
                read_ns = ns;
            set->ops->free(set);
        }
        print("decode", inputs, "Msamples/s", (double)samples * 1000 / decode_all(blocks, inputs));
        print("find", inputs, "ms", find_ns / 1e6);
        print("read", inputs, "Msamples/s", (double)samples * 1000 / read_ns);
        for (size_t p = 0; p < inputs; p++)
            tide_block_unref(blocks[p]);
        tide_block_cache_free(cache);
    }
    tide_mem_free(d.values);
}

static void many_series(size_t series)
{
    struct data d = {.series = series, .samples = 24};
    const struct tide_diag diag = {""};
    struct tide_block_cache *cache;
    struct tide_block *blocks[3];

    data_make(&d);
    check(tide_block_cache_new((uint64_t)4 << 30, &cache), &diag);
    for (size_t p = 0; p < 3; p++)
        blocks[p] = block_make(&d, p * 8, 8, cache);
    for (size_t inputs = 1; inputs <= 3; inputs++) {
        struct tide_query_limits limits = {.memory_bytes_max = (uint64_t)8 << 30};
        double find_ns = 1e18, read_ns = 1e18;
        uint64_t samples = 0;

        for (int run = 0; run <= RUNS; run++) {
            const double start_ns = cpu_ns();
            struct tide_series_set *set = merge(blocks, inputs, &limits);
            const double found_ns = cpu_ns() - start_ns;
            const double ns = read_all(set, 8 * inputs, &samples);

            if (run > 0 && found_ns < find_ns)
                find_ns = found_ns;
            if (run > 0 && ns < read_ns)
                read_ns = ns;
            set->ops->free(set);
        }
        print("many_find", inputs, "ns/series", find_ns / (double)series);
        print("many_read", inputs, "ns/series", read_ns / (double)series);
    }
    for (size_t p = 0; p < 3; p++)
        tide_block_unref(blocks[p]);
    tide_block_cache_free(cache);
    tide_mem_free(d.values);
}

int main(int argc, char **argv)
{
    const size_t series = argc > 1 ? strtoul(argv[1], NULL, 10) : 500;
    const size_t days = argc > 2 ? strtoul(argv[2], NULL, 10) : 30;
    const size_t many = argc > 3 ? strtoul(argv[3], NULL, 10) : 100000;

    (void)snprintf(path, sizeof(path), "/tmp/merge-bench-%ld", (long)getpid());
    long_rows(series, days);
    many_series(many);
    return 0;
}
