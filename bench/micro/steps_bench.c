/* Measures how many series-steps per second one core computes, from chunks in memory to the result.
 * Input: 10,000 counters of a fleet in one head, with a fixed seed. They are histogram buckets, 24
 * of each instance, with a sample every 15 s. The queries have 1,440 steps of 15 s.
 * Baseline: 100 million series-steps per second and core.
 * Usage: steps_bench [threads [name]]. The default is 1 thread and all queries. */
#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/head/head.h"
#include "tide/loadgen/fleet.h"
#include "tide/promql/engine.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define SERIES 10000u
#define STEPS 1440
#define INTERVAL_MS 15000
#define RANGE_SCRAPES 20
#define SCRAPES (STEPS + RANGE_SCRAPES + 2)
#define RUNS 9
#define METRIC "http_request_duration_seconds_bucket"

static void check(enum tide_err err)
{
    if (err == TIDE_OK)
        return;
    (void)fprintf(stderr, "steps_bench: %s\n", tide_err_text(err));
    exit(1);
}

struct writer {
    struct tide_head *head;
    uint32_t refs[SERIES];
    int64_t times_ms[SERIES];
    uint64_t bits[SERIES];
    struct tide_head_rejects rejects;
};

static void add_series(struct writer *w, const struct tide_fleet *fleet,
                       struct tide_fleet_target *targets)
{
    for (uint32_t t = 0, i = 0; t < tide_fleet_target_count(fleet); t++) {
        tide_fleet_target_init(fleet, t, 0, &targets[t]);
        for (uint32_t k = 0; k < tide_fleet_series_of(fleet, t); k++, i++) {
            struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
            struct tide_labels labels = {pairs, tide_fleet_labels(&targets[t], k, pairs)};

            check(tide_head_series(w->head, tide_labels_identity(TIDE_SLICE("t"), labels, 0),
                                   labels, &w->refs[i]));
        }
    }
}

static void append_scrape(struct writer *w, const struct tide_fleet *fleet,
                          const struct tide_fleet_target *targets, uint32_t scrape)
{
    for (uint32_t t = 0, i = 0; t < tide_fleet_target_count(fleet); t++)
        for (uint32_t k = 0; k < tide_fleet_series_of(fleet, t); k++, i++) {
            w->times_ms[i] = tide_fleet_time_ms(fleet, t, scrape);
            w->bits[i] = tide_value_bits(tide_fleet_value(&targets[t], k, scrape));
        }
    check(
        tide_head_append(w->head, w->refs, w->times_ms, w->bits, NULL, SERIES, NULL, &w->rejects));
    TIDE_ASSERT(w->rejects.count == 0);
}

static struct tide_head *make_head(const struct tide_fleet *fleet)
{
    struct writer *w = tide_mem_new(sizeof(*w));
    struct tide_fleet_target *targets =
        tide_mem_array(tide_fleet_target_count(fleet), sizeof(*targets));
    struct tide_head *head;

    TIDE_ASSERT(w != NULL);
    TIDE_ASSERT(targets != NULL);
    check(tide_head_new(&tide_head_options_default, &w->head));
    add_series(w, fleet, targets);
    for (uint32_t scrape = 0; scrape < SCRAPES; scrape++)
        append_scrape(w, fleet, targets, scrape);
    head = w->head;
    tide_mem_free(targets);
    tide_mem_free(w);
    return head;
}

static enum tide_err head_select(void *context, const struct tide_select *select,
                                 struct tide_query_limits *limits, struct tide_series_set **out,
                                 struct tide_diag *diag)
{
    (void)diag;
    return tide_head_select(context, select, limits, out);
}

/* Returns the CPU time of the process, which depends less on other processes than elapsed time. */
static int64_t cpu_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

static int by_size(const void *a, const void *b)
{
    double x = *(const double *)a;
    double y = *(const double *)b;

    return (x > y) - (x < y);
}

static const char *only; /* The selected query, or NULL for all. */

static void run(struct tide_engine *engine, struct tide_head *head, const struct tide_fleet *fleet,
                const char *name, const char *expr)
{
    struct tide_source source = {.context = head, .select = head_select};
    int64_t start_ms = fleet->start_ms + (RANGE_SCRAPES + 1) * (int64_t)INTERVAL_MS;
    struct tide_engine_params params = {
        .tenant = TIDE_SLICE("t"),
        .expr = tide_slice_str(expr),
        .start_ms = start_ms,
        .end_ms = start_ms + (STEPS - 1) * (int64_t)INTERVAL_MS,
        .step_ms = INTERVAL_MS,
    };
    double ms[RUNS];
    uint64_t samples = 0;

    if (only != NULL && strcmp(only, name) != 0)
        return;
    for (size_t i = 0; i < RUNS; i++) {
        struct tide_query_limits limits = {0};
        struct tide_engine_result *result;
        struct tide_diag diag = {0};
        int64_t start_ns = cpu_ns();

        check(tide_engine_query(engine, &params, &source, &limits, &result, &diag));
        ms[i] = (double)(cpu_ns() - start_ns) / 1e6;
        samples = result->stats.samples;
        tide_engine_result_free(result);
    }
    qsort(ms, RUNS, sizeof(*ms), by_size);
    (void)printf(
        "{\"bench\":\"steps_%s\",\"unit\":\"CPU ms\",\"median\":%.1f,\"min\":%.1f,\"runs\":%d,"
        "\"samples\":%llu,\"m_series_steps_per_s\":%.0f,"
        "\"m_series_steps_per_s_best\":%.0f}\n",
        name, ms[RUNS / 2], ms[0], RUNS, (unsigned long long)samples,
        (double)SERIES * STEPS / ms[RUNS / 2] / 1000, (double)SERIES * STEPS / ms[0] / 1000);
    (void)fflush(stdout);
}

int main(int argc, char **argv)
{
    struct tide_engine_options options = {.threads = argc > 1 ? (unsigned)atoi(argv[1]) : 1};
    struct tide_fleet fleet = {.seed = 1,
                               .series_count = SERIES,
                               .service_count = 20,
                               .start_ms = 1700000000000,
                               .interval_ms = INTERVAL_MS};
    struct tide_engine *engine;
    struct tide_head *head;

    only = argc > 2 ? argv[2] : NULL;
    TIDE_ASSERT(tide_fleet_choose(&fleet, METRIC));
    check(tide_engine_new(&options, &engine));
    head = make_head(&fleet);
    run(engine, head, &fleet, "sum_rate", "sum by (service) (rate(" METRIC "[5m]))");
    run(engine, head, &fleet, "avg", "avg by (service) (" METRIC ")");
    run(engine, head, &fleet, "max_over_time", "max by (service) (max_over_time(" METRIC "[5m]))");
    tide_engine_free(engine);
    tide_head_free(head);
    return 0;
}
