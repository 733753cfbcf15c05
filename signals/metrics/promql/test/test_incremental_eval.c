/* Whatever happened to the samples meanwhile, a result computed with the cache has the same bits as
 * one without it. REUSE_ROUNDS makes the test longer, REUSE_SEED changes its choices. */
#include "support_generate.h"
#include "support_result.h"
#include "support_rounds.h"
#include "support_sharded.h"
#include "support_source.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#define SCRAPE_MS 15000
#define QUERIES 60

/* Samples that change, and three ways to query them: every sample is read, or a cache is used, or
 * the samples are divided among shards that evaluate pushed-down subexpressions with a cache. */
enum way { PLAIN, CACHED, SHARDED, WAYS };

struct world {
    struct support_source *samples;
    struct tide_changes changes;
    struct tide_engine *engines[WAYS];
    struct tide_engine *shards;
    int64_t now_ms;
    uint64_t samples_read[WAYS];
};

static struct tide_engine *engine_new(struct tide_engine_options options)
{
    struct tide_engine *engine;

    options.threads = 2;
    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    return engine;
}

static void world_init(struct world *w)
{
    const struct tide_engine_options cached = {.cache_bytes_max = 4 << 20};

    *w = (struct world){.samples = support_source_new(), .now_ms = 100 * SCRAPE_MS};
    tide_changes_init(&w->changes);
    w->samples->changes = &w->changes;
    w->engines[PLAIN] = engine_new((struct tide_engine_options){0});
    w->engines[CACHED] = engine_new(cached);
    w->engines[SHARDED] = engine_new((struct tide_engine_options){.uses_pushdown = true});
    w->shards = engine_new(cached);
}

static void world_deinit(struct world *w)
{
    for (int way = 0; way < WAYS; way++)
        tide_engine_free(w->engines[way]);
    tide_engine_free(w->shards);
    tide_changes_deinit(&w->changes);
    support_source_free(w->samples);
}

static int by_labels(const void *a, const void *b)
{
    return tide_labels_cmp(((const struct support_series *)a)->labels,
                           ((const struct support_series *)b)->labels);
}

/* Sorts the series as partial results are sorted: topk() prefers the first of equal rows. */
static void sort_series(struct world *w)
{
    qsort(w->samples->series, w->samples->count, sizeof(*w->samples->series), by_labels);
}

/* ---- Changes ---- */

/* Adds a sample at its place, unless there is one. */
static void put(struct world *w, struct support_series *s, int64_t ts_ms, double v)
{
    size_t at = s->count;

    while (at > 0 && s->times_ms[at - 1] >= ts_ms)
        at--;
    if (at < s->count && s->times_ms[at] == ts_ms)
        return;
    support_series_append(
        s,
        s->count == 0 || s->times_ms[s->count - 1] < ts_ms ? ts_ms : s->times_ms[s->count - 1] + 1,
        v);
    memmove(&s->times_ms[at + 1], &s->times_ms[at], (s->count - 1 - at) * sizeof(*s->times_ms));
    memmove(&s->values[at + 1], &s->values[at], (s->count - 1 - at) * sizeof(*s->values));
    s->times_ms[at] = ts_ms;
    s->values[at] = v;
    tide_changes_mark(&w->changes, ts_ms, ts_ms);
}

static void delete (struct world *w, struct support_series *s, int64_t min_ms, int64_t max_ms)
{
    size_t kept = 0;

    for (size_t i = 0; i < s->count; i++) {
        if (s->times_ms[i] >= min_ms && s->times_ms[i] <= max_ms)
            continue;
        s->times_ms[kept] = s->times_ms[i];
        s->values[kept++] = s->values[i];
    }
    s->count = kept;
    tide_changes_mark(&w->changes, min_ms, max_ms);
}

static void scrape(struct world *w, struct generator *g)
{
    w->now_ms += SCRAPE_MS;
    for (size_t i = 0; i < w->samples->count; i++) {
        struct support_series *s = &w->samples->series[i];

        if (generator_below(g, 20) == 0)
            continue;
        put(w, s, w->now_ms - (int64_t)(i % 3) * 1100,
            i % 3 == 1 ? (double)generator_below(g, 100000) / 7 - 2000
                       : (double)(w->now_ms / 1000 % 5000) * 0.1);
    }
}

static void change(struct world *w, struct generator *g)
{
    struct support_series *s = &w->samples->series[generator_below(g, (uint32_t)w->samples->count)];
    const int64_t ago_ms = (int64_t)generator_below(g, 200 * SCRAPE_MS);
    char text[64];

    switch (generator_below(g, 12)) {
    case 0: /* An out-of-order sample, or a backfill. */
        for (uint32_t i = 1 + generator_below(g, 4) * 10; i > 0; i--)
            put(w, s, w->now_ms - ago_ms - (int64_t)i * 1000, (double)generator_below(g, 1000));
        break;
    case 1:
        delete (w, s, w->now_ms - ago_ms, w->now_ms - ago_ms / 2);
        break;
    case 2:
        (void)snprintf(text, sizeof(text), "b{job=\"0\", new=\"%zu\"}", w->samples->count);
        put(w, support_source_series(w->samples, text), w->now_ms - ago_ms, 1);
        sort_series(w);
        break;
    case 3: /* No new samples this time. */
        break;
    default:
        scrape(w, g);
    }
}

/* ---- Queries ---- */

static struct tide_engine_params last_steps(const struct world *w, struct tide_slice expr,
                                            int64_t step_ms, int64_t steps)
{
    const int64_t end_ms = w->now_ms / step_ms * step_ms;

    return (struct tide_engine_params){.expr = expr,
                                       .start_ms = end_ms - (steps - 1) * step_ms,
                                       .end_ms = end_ms,
                                       .step_ms = step_ms};
}

/* A result with what it borrows. */
struct asked {
    struct support_sharded sharded;
    struct tide_query_limits limits;
    struct support_result answer;
};

static void ask(struct world *w, enum way way, const struct tide_engine_params *params,
                struct asked *out)
{
    const struct tide_source *source = &w->samples->source;

    *out = (struct asked){.limits = {.memory_bytes_max = 0}};
    if (way == SHARDED) {
        support_sharded_init(&out->sharded, w->samples, 3, w->shards);
        for (uint32_t i = 0; i < out->sharded.shard_count; i++)
            out->sharded.shards[i]->changes = &w->changes;
        source = &out->sharded.source;
    }
    out->answer = support_ask(w->engines[way], params, source, &out->limits);
    w->samples_read[way] += atomic_load(&out->limits.samples);
}

static void asked_free(struct asked *asked)
{
    support_result_free(&asked->answer);
    assert_int_equal(atomic_load(&asked->limits.memory_bytes), 0);
    support_sharded_deinit(&asked->sharded);
}

/* Compares the results of all engines. */
static void expect_same(struct world *w, const struct tide_engine_params *params)
{
    struct asked plain, other;

    ask(w, PLAIN, params, &plain);
    for (enum way way = CACHED; way < WAYS; way++) {
        struct tide_buf difference = {0};

        ask(w, way, params, &other);
        support_results_compare(&plain.answer, &other.answer, &difference);
        /* Partial results come in another order than series, and messages name the first ones. */
        if (difference.len == 0 && way == CACHED && plain.answer.err != TIDE_OK &&
            strcmp(plain.answer.diag.text, other.answer.diag.text) != 0)
            tide_buf_printf(&difference, "\"%s\" and \"%s\"", plain.answer.diag.text,
                            other.answer.diag.text);
        if (difference.len > 0)
            fail_msg("%.*s, way %d: %.*s", TIDE_SLICE_ARGS(params->expr), (int)way,
                     TIDE_SLICE_ARGS(tide_buf_view(&difference)));
        tide_buf_deinit(&difference);
        asked_free(&other);
    }
    asked_free(&plain);
}

static uint64_t number_from(const char *name, uint64_t otherwise)
{
    const char *text = getenv(name);

    return text == NULL ? otherwise : strtoull(text, NULL, 10);
}

static void add_series(struct world *w)
{
    static const char *const metrics[] = {"a_total", "b", "h_bucket"};
    static const char *const bounds[] = {"0.5", "1", "+Inf"};

    for (unsigned i = 0; i < 36; i++) {
        char text[128];

        (void)snprintf(text, sizeof(text), "%s{job=\"%u\", le=\"%s\"}", metrics[i % 3], i / 9,
                       bounds[i / 3 % 3]);
        (void)support_source_series(w->samples, text);
    }
    sort_series(w);
}

static void test_incremental_eval__gives_the_same_answers_whatever_changes(void **state)
{
    static const char *const metrics[] = {"a_total", "b", "h_bucket"};
    static const char *const labels[] = {"job", "le"};
    static const char *const values[] = {"0", "1", "+Inf", "0.5"};
    const uint64_t rounds = number_from("REUSE_ROUNDS", TEST_ROUNDS(1500));
    struct generator g = {.state = number_from("REUSE_SEED", 1),
                          .metrics = metrics,
                          .metric_count = 3,
                          .labels = labels,
                          .label_count = 2,
                          .values = values,
                          .value_count = 4};
    struct tide_buf queries[QUERIES] = {{0}};
    struct world w;

    (void)state;
    world_init(&w);
    add_series(&w);
    for (int i = 0; i < 100; i++)
        scrape(&w, &g);
    for (int i = 0; i < QUERIES; i++)
        generator_query(&g, TIDE_PROMQL_VECTOR, 1 + i % 4, &queries[i]);
    for (uint64_t round = 0; round < rounds; round++) {
        const uint32_t query = generator_below(&g, QUERIES);
        const int64_t step_ms = query % 2 == 0 ? SCRAPE_MS : 21000;
        struct tide_engine_params params;

        if (round % 10 == 0)
            change(&w, &g);
        params = last_steps(&w, tide_buf_view(&queries[query]), step_ms, 70 + (int64_t)(round % 3));
        params.instant = generator_below(&g, 4) == 0;
        if (params.instant)
            params.start_ms = params.end_ms;
        /* A query keeps its passes, because they are a part of its key in the cache. */
        params.disabled_passes = support_pass_in_turn(query);
        expect_same(&w, &params);
    }
    for (int i = 0; i < QUERIES; i++)
        tide_buf_deinit(&queries[i]);
    assert_true(w.samples_read[CACHED] < w.samples_read[PLAIN] / 4 * 3);
    assert_true(w.samples_read[SHARDED] < w.samples_read[PLAIN] / 4 * 3);
    world_deinit(&w);
}

/* A dashboard that is refreshed reads the samples of few steps, also if its queries have
 * annotations. */
static void test_incremental_eval__a_refresh_computes_what_is_new(void **state)
{
    static const char *const queries[] = {"sum by (job) (rate(a_total[1m]))", "rate(b[1m])",
                                          "max by (job) (b offset 5m) / 2"};
    struct generator g = {.state = 1};
    struct world w;

    (void)state;
    world_init(&w);
    add_series(&w);
    for (int i = 0; i < 400; i++)
        scrape(&w, &g);
    for (int i = 0; i < 300; i++) {
        const struct tide_slice query = tide_slice_str(queries[i % 3]);
        const struct tide_engine_params params = last_steps(&w, query, SCRAPE_MS, 240);

        if (i % 3 == 0)
            scrape(&w, &g);
        if (i == 3) /* All results are in the cache. */
            memset(w.samples_read, 0, sizeof(w.samples_read));
        expect_same(&w, &params);
    }
    assert_true(w.samples_read[CACHED] < w.samples_read[PLAIN] / 15);
    assert_true(w.samples_read[SHARDED] < w.samples_read[PLAIN] / 15);
    world_deinit(&w);
}

/* An instant query computes the new steps of its subqueries. At the same time as before, it
 * computes nothing. */
static void test_incremental_eval__an_instant_query_computes_what_is_new(void **state)
{
    static const char *const queries[] = {"max_over_time(sum(rate(a_total[1m]))[30m:15s])",
                                          "sum(avg_over_time(rate(a_total[1m])[30m:15s]))"};
    struct generator g = {.state = 1};
    struct world w;

    (void)state;
    world_init(&w);
    add_series(&w);
    for (int i = 0; i < 400; i++)
        scrape(&w, &g);
    for (int i = 0; i < 100; i++) {
        const struct tide_engine_params params = {
            .expr = tide_slice_str(queries[i % 2]), .instant = true, .start_ms = w.now_ms};
        uint64_t read[WAYS];

        expect_same(&w, &params);
        if (i < 2) /* Now all results are in the cache. */
            memset(w.samples_read, 0, sizeof(w.samples_read));
        memcpy(read, w.samples_read, sizeof(read));
        expect_same(&w, &params);
        assert_int_equal(w.samples_read[CACHED], read[CACHED]);
        assert_int_equal(w.samples_read[SHARDED], read[SHARDED]);
        if (i % 2 == 1)
            scrape(&w, &g);
    }
    assert_true(w.samples_read[CACHED] < w.samples_read[PLAIN] / 15);
    assert_true(w.samples_read[SHARDED] < w.samples_read[PLAIN] / 15);
    world_deinit(&w);
}

/* Whichever steps have changed, none is evaluated twice: its sum would be doubled. */
static void test_incremental_eval__evaluates_each_step_once(void **state)
{
    const int64_t step_ms = 300000;
    int64_t asked = 0;
    struct support_series *series;
    struct world w;

    (void)state;
    world_init(&w);
    w.now_ms = 40 * step_ms;
    series = support_source_series(w.samples, "b");
    for (int64_t steps = 2; steps <= 9; steps++) {
        for (unsigned changed = 0; changed < 1u << steps; changed++, asked++) {
            struct tide_engine_params params = last_steps(&w, TIDE_SLICE("sum(b)"), step_ms, steps);

            params.lookback_ms = step_ms / 2;
            for (int64_t s = 0; s < steps; s++)
                if ((changed >> s & 1) != 0)
                    put(&w, series, params.start_ms + s * step_ms - step_ms / 4 + asked, 1);
            expect_same(&w, &params);
        }
    }
    world_deinit(&w);
}

/* Samples that change while a query runs: before its second selection. */
struct changing {
    struct world *w;
    size_t selections;
};

static enum tide_err select_and_change(void *context, const struct tide_select *select,
                                       struct tide_query_limits *limits,
                                       struct tide_series_set **out, struct tide_diag *diag)
{
    struct changing *c = context;
    const struct tide_source *samples = &c->w->samples->source;

    if (c->selections++ == 1)
        put(c->w, support_source_series(c->w->samples, "a_total{job=\"1\"}"), c->w->now_ms - 1, 7);
    return samples->select(samples->context, select, limits, out, diag);
}

static enum tide_err changes_of_changing(void *context, const struct tide_select *select,
                                         uint64_t since, const struct tide_query_limits *limits,
                                         const struct tide_changes_sink *sink,
                                         struct tide_diag *diag)
{
    const struct tide_source *samples = &((struct changing *)context)->w->samples->source;

    return samples->changes(samples->context, select, since, limits, sink, diag);
}

/* Both sums over a_total use one selection, which was made before the change. */
static void test_incremental_eval__values_are_as_old_as_what_they_are_made_of(void **state)
{
    struct generator g = {.state = 1};
    struct tide_engine_params params;
    struct changing changing;
    struct tide_source source;
    struct support_result first;
    struct world w;

    (void)state;
    world_init(&w);
    (void)support_source_series(w.samples, "a_total{job=\"0\"}");
    (void)support_source_series(w.samples, "b");
    for (int i = 0; i < 100; i++)
        scrape(&w, &g);
    params = last_steps(&w,
                        TIDE_SLICE("histogram_quantile(0.5, sum by (le) (a_total)) or "
                                   "sum(b) or sum by (job) (a_total)"),
                        SCRAPE_MS, 20);
    changing = (struct changing){.w = &w};
    source = (struct tide_source){
        .context = &changing, .select = select_and_change, .changes = changes_of_changing};
    first = support_ask(w.engines[CACHED], &params, &source, NULL);
    assert_int_equal(first.err, TIDE_OK);
    assert_int_equal(changing.selections, 2);
    support_result_free(&first);
    expect_same(&w, &params);
    world_deinit(&w);
}

/* Each subquery with an annotation is evaluated for one step more, but not all within it again. */
static void test_incremental_eval__of_nested_subqueries_costs_little(void **state)
{
    struct generator g = {.state = 1};
    struct tide_engine_params params;
    struct tide_buf expr = {0};
    struct changing counting;
    struct tide_source source;
    struct support_result answer;
    struct world w;

    (void)state;
    world_init(&w);
    (void)support_source_series(w.samples, "b");
    for (int i = 0; i < 200; i++)
        scrape(&w, &g);
    for (int i = 0; i < 14; i++)
        tide_buf_str(&expr, "max_over_time(");
    tide_buf_str(&expr, "rate(b[1m])");
    for (int i = 0; i < 14; i++)
        tide_buf_str(&expr, "[1m:15s])");
    params = last_steps(&w, tide_buf_view(&expr), SCRAPE_MS, 20);
    counting = (struct changing){.w = &w, .selections = 2}; /* Nothing changes. */
    source = (struct tide_source){
        .context = &counting, .select = select_and_change, .changes = changes_of_changing};
    answer = support_ask(w.engines[CACHED], &params, &source, NULL);
    assert_int_equal(answer.err, TIDE_OK);
    assert_in_range(counting.selections - 2, 1, 10);
    support_result_free(&answer);
    expect_same(&w, &params);
    tide_buf_deinit(&expr);
    world_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_incremental_eval__gives_the_same_answers_whatever_changes),
        cmocka_unit_test(test_incremental_eval__a_refresh_computes_what_is_new),
        cmocka_unit_test(test_incremental_eval__an_instant_query_computes_what_is_new),
        cmocka_unit_test(test_incremental_eval__evaluates_each_step_once),
        cmocka_unit_test(test_incremental_eval__values_are_as_old_as_what_they_are_made_of),
        cmocka_unit_test(test_incremental_eval__of_nested_subqueries_costs_little),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
