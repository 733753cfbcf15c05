/* Request: how fast is the evaluator without storage? The series are arrays in memory.
 * Input: counters with some resets, from a fixed seed, in two shapes. Wide: 100,000 series of 100
 * services and 100 scrape targets, with a sample every 15 s for an hour. Long: 480 series of 20
 * targets, with a sample every minute for 30 days, which stay in the cache like freshly decoded
 * samples.
 * Baseline: 150 to 250 million series-steps per second and core for a function over shared
 * timestamps; 1 ns per sample for long ranges; Prometheus reads 8 million samples per second.
 * Usage: promql_bench [threads [name]]. The default is 2 threads and all queries. CPU times are
 * those of the process, so other processes have little influence. */
#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/promql/engine.h"

#include <stdio.h>
#include <stdlib.h>

#include <time.h>

#define RUNS 15

struct shape {
    size_t series;
    size_t targets;
    size_t samples; /* In each series. */
    /* Number of value arrays, which the series use in turn. A few of them fit in the cache. */
    size_t distinct;
    int64_t interval_ms;
};

struct bench {
    struct shape shape;
    struct tide_source source;
    int64_t *times; /* targets x samples: each target has its own scrape times. */
    double *values; /* distinct x samples. */
    struct tide_label *pairs;
    size_t pair_count; /* In each series. */
    const char *only;  /* The selected query, or NULL for all. */
};

struct bench_set {
    struct tide_series_set set;
    const struct bench *bench;
    struct tide_query_limits *limits;
    uint32_t *found;
};

static struct tide_labels series_labels(const struct bench *b, size_t i)
{
    return (struct tide_labels){b->pairs + i * b->pair_count, b->pair_count};
}

static enum tide_err set_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                struct tide_labels *out)
{
    const struct bench_set *s = (const struct bench_set *)set;

    (void)arena;
    *out = series_labels(s->bench, s->found[i]);
    return TIDE_OK;
}

static struct tide_slice set_label(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    const struct bench_set *s = (const struct bench_set *)set;

    return tide_labels_get(series_labels(s->bench, s->found[i]), name);
}

static enum tide_err set_read(struct tide_series_set *set, size_t first, size_t count, int64_t mint,
                              int64_t maxt, struct tide_batch *batch)
{
    const struct bench_set *s = (const struct bench_set *)set;
    const struct shape shape = s->bench->shape;
    uint64_t samples = 0;

    tide_arena_reset(batch->arena);
    batch->times_kept = true;
    batch->count = count;
    batch->series = tide_arena_alloc(batch->arena, count * sizeof(*batch->series));
    if (batch->series == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        size_t series = s->found[first + i];
        const int64_t *times =
            s->bench->times + series / (shape.series / shape.targets) * shape.samples;
        int64_t from = (mint - times[0] + shape.interval_ms - 1) / shape.interval_ms;
        int64_t to = maxt < times[0] ? 0 : (maxt - times[0]) / shape.interval_ms + 1;

        from = mint <= times[0] ? 0 : from;
        to = to > (int64_t)shape.samples ? (int64_t)shape.samples : to;
        batch->series[i] = (struct tide_series_samples){
            .times_ms = times + from,
            .values = s->bench->values + series % shape.distinct * shape.samples + from,
            .count = to > from ? (size_t)(to - from) : 0};
        samples += batch->series[i].count;
    }
    return tide_query_count_samples(s->limits, samples);
}

static void set_free(struct tide_series_set *set)
{
    struct bench_set *s = (struct bench_set *)set;

    tide_mem_free(s->found);
    tide_mem_free(s);
}

static const struct tide_series_set_ops set_ops = {
    .labels = set_labels, .label = set_label, .read = set_read, .free = set_free};

static enum tide_err bench_select(void *context, const struct tide_select *select,
                                  struct tide_query_limits *limits, struct tide_series_set **out,
                                  struct tide_diag *diag)
{
    const struct bench *b = context;
    struct bench_set *s = tide_mem_new(sizeof(*s));

    (void)diag;
    TIDE_ASSERT(s != NULL);
    s->found = tide_mem_array(b->shape.series, sizeof(*s->found));
    TIDE_ASSERT(s->found != NULL);
    s->set.ops = &set_ops;
    s->bench = b;
    s->limits = limits;
    for (uint32_t i = 0; i < b->shape.series; i++)
        if (select->matcher_count == 1 ||
            tide_matchers_match(select->matchers, select->matcher_count, series_labels(b, i)))
            s->found[s->set.count++] = i;
    *out = &s->set;
    return TIDE_OK;
}

static struct tide_slice text_of(const char *format, unsigned n)
{
    char *text = malloc(32);

    TIDE_ASSERT(text != NULL);
    (void)snprintf(text, 32, format, n);
    return tide_slice_str(text);
}

/* Interns values as sources do: equal texts have the same address. */
static void make_labels(struct bench *b)
{
    static const char *const les[] = {"0.005", "0.01", "0.05", "0.1", "0.5",
                                      "1",     "2.5",  "5",    "10",  "+Inf"};
    struct tide_slice services[100];
    struct tide_slice targets[100];

    for (unsigned i = 0; i < 100; i++)
        services[i] = text_of("service-%u", i);
    for (unsigned i = 0; i < b->shape.targets; i++)
        targets[i] = text_of("10.0.0.%u:9100", i);
    b->pair_count = 6;
    b->pairs = calloc(b->shape.series * b->pair_count, sizeof(*b->pairs));
    TIDE_ASSERT(b->pairs != NULL);
    for (unsigned i = 0; i < b->shape.series; i++) {
        struct tide_label *p = b->pairs + (size_t)i * b->pair_count;

        p[0] = (struct tide_label){TIDE_SLICE("__name__"), TIDE_SLICE("requests_total")};
        p[1] = (struct tide_label){TIDE_SLICE("code"),
                                   i / 10 % 5 == 0 ? TIDE_SLICE("500") : TIDE_SLICE("200")};
        p[2] = (struct tide_label){TIDE_SLICE("instance"),
                                   targets[i / (b->shape.series / b->shape.targets)]};
        p[3] = (struct tide_label){TIDE_SLICE("le"), tide_slice_str(les[i % 10])};
        p[4] = (struct tide_label){TIDE_SLICE("path"), text_of("/path/%u", i / 10)};
        p[5] = (struct tide_label){TIDE_SLICE("service"), services[i / 10 % 100]};
    }
}

static void make_samples(struct bench *b)
{
    const struct shape shape = b->shape;
    uint64_t state = 1;

    b->times = calloc(shape.targets * shape.samples, sizeof(*b->times));
    b->values = calloc(shape.distinct * shape.samples, sizeof(*b->values));
    TIDE_ASSERT(b->times != NULL && b->values != NULL);
    for (size_t t = 0; t < shape.targets; t++)
        for (size_t s = 0; s < shape.samples; s++)
            b->times[t * shape.samples + s] = (int64_t)(t * 137) + (int64_t)s * shape.interval_ms;
    for (size_t i = 0; i < shape.distinct; i++) {
        double v = 0;

        for (size_t s = 0; s < shape.samples; s++) {
            state = state * 6364136223846793005ULL + 1442695040888963407ULL;
            v = (state >> 52) == 0 ? 0 : v + (double)(state >> 58);
            b->values[i * shape.samples + s] = v;
        }
    }
}

static int by_size(const void *a, const void *b)
{
    double x = *(const double *)a;
    double y = *(const double *)b;

    return x < y ? -1 : x > y;
}

static double cpu_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

/* Runs a query. step_ms 0 means an instant query at the latest time. */
static void run(struct bench *b, struct tide_engine *engine, const char *name, const char *expr,
                int64_t step_ms)
{
    int64_t end_ms = (int64_t)b->shape.samples * b->shape.interval_ms - 60000;
    struct tide_engine_params params = {
        .expr = tide_slice_str(expr),
        .instant = step_ms == 0,
        .start_ms = step_ms == 0 ? end_ms : 300000,
        .end_ms = end_ms,
        .step_ms = step_ms,
    };
    double ms[RUNS];
    double cpu[RUNS];
    struct tide_engine_stats stats = {0};

    if (b->only != NULL && strcmp(b->only, name) != 0)
        return;
    for (size_t i = 0; i < RUNS; i++) {
        struct tide_query_limits limits = {0};
        struct tide_engine_result *result;
        struct tide_diag diag = {0};
        double before = cpu_ms();
        int64_t start = tide_clock_mono_ns();
        enum tide_err err = tide_engine_query(engine, &params, &b->source, &limits, &result, &diag);

        if (err != TIDE_OK) {
            (void)fprintf(stderr, "%s: %s\n", expr, diag.text);
            exit(1);
        }
        stats = result->stats;
        tide_engine_result_free(result);
        ms[i] = (double)(tide_clock_mono_ns() - start) / 1e6;
        cpu[i] = cpu_ms() - before;
    }
    qsort(ms, RUNS, sizeof(*ms), by_size);
    qsort(cpu, RUNS, sizeof(*cpu), by_size);
    (void)printf(
        "{\"bench\":\"promql_%s\",\"unit\":\"ms\",\"median\":%.2f,\"min\":%.2f,\"runs\":%d,"
        "\"cpu_min\":%.2f,\"cpu_ns_per_sample\":%.2f,\"m_series_steps_per_cpu_s\":%.0f,"
        "\"peak_mb\":%.1f}\n",
        name, ms[RUNS / 2], ms[0], RUNS, cpu[0], cpu[0] * 1e6 / (double)stats.samples,
        (double)b->shape.series * (double)stats.steps / cpu[0] / 1000,
        (double)stats.memory_peak_bytes / 1e6);
    (void)fflush(stdout);
}

static void run_wide(struct bench *b, struct tide_engine *engine)
{
    run(b, engine, "sum_rate", "sum by (service) (rate(requests_total[5m]))", 0);
    run(b, engine, "error_ratio",
        "sum by (service) (rate(requests_total{code=~\"5..\"}[5m])) / "
        "sum by (service) (rate(requests_total[5m]))",
        0);
    run(b, engine, "p99",
        "histogram_quantile(0.99, sum by (service, le) (rate(requests_total[5m])))", 0);
    run(b, engine, "sum", "sum(requests_total)", 0);
    run(b, engine, "sum_without", "sum without (instance, path) (requests_total)", 0);
    run(b, engine, "rate", "rate(requests_total[5m])", 0);
    run(b, engine, "topk", "topk(10, rate(requests_total[5m]))", 0);
    run(b, engine, "division", "requests_total / requests_total", 0);
    run(b, engine, "range_sum_rate", "sum by (service) (rate(requests_total[5m]))", 15000);
    run(b, engine, "range_avg", "avg by (service) (requests_total)", 15000);
    run(b, engine, "range_stddev", "stddev by (service) (rate(requests_total[5m]))", 15000);
    run(b, engine, "range_max_over_time", "max(max_over_time(requests_total[5m]))", 15000);
    run(b, engine, "range_sum_over_time", "sum(sum_over_time(requests_total[5m]))", 15000);
}

static void run_long(struct bench *b, struct tide_engine *engine)
{
    run(b, engine, "long_rate_5m", "sum by (service) (rate(requests_total[5m]))", 300000);
    run(b, engine, "long_rate_1h", "sum by (service) (rate(requests_total[1h]))", 3600000);
    run(b, engine, "long_increase", "sum(increase(requests_total[29d]))", 0);
    run(b, engine, "long_avg", "avg by (service) (avg_over_time(requests_total[1h]))", 3600000);
    run(b, engine, "long_max", "max by (service) (max_over_time(requests_total[1h]))", 3600000);
    run(b, engine, "long_quantile", "max(quantile_over_time(0.9, requests_total[1h]))", 3600000);
    run(b, engine, "long_stddev", "max(stddev_over_time(requests_total[1h]))", 3600000);
    run(b, engine, "long_sum", "sum by (service) (requests_total)", 600000);
}

static void run_shape(struct bench *b, struct shape shape, struct tide_engine *engine,
                      void (*queries)(struct bench *, struct tide_engine *))
{
    b->shape = shape;
    make_labels(b);
    make_samples(b);
    queries(b, engine);
    free(b->values);
    free(b->times);
    free(b->pairs);
}

int main(int argc, char **argv)
{
    struct tide_engine_options options = {.threads = argc > 1 ? (unsigned)atoi(argv[1]) : 2};
    struct tide_engine *engine;
    struct bench b = {.source = {.context = &b, .select = bench_select},
                      .only = argc > 2 ? argv[2] : NULL};

    if (tide_engine_new(&options, &engine) != TIDE_OK)
        return 1;
    run_shape(&b, (struct shape){100000, 100, 240, 100000, 15000}, engine, run_wide);
    run_shape(&b, (struct shape){480, 20, 43200, 3, 60000}, engine, run_long);
    tide_engine_free(engine);
    return 0;
}
