/* Which operators the passes put where, and that release 0.3.0 has the same plans. */
#include "support_result.h"
#include "support_sharded.h"

#include "tide/base/hash.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define MINUTE_MS INT64_C(60000)

struct world {
    struct tide_engine *single, *querier;
    struct support_source *samples;
    struct support_sharded sharded;
    struct tide_changes changes;
};

static void add(struct world *w, const char *series, int64_t minutes)
{
    struct support_series *s = support_source_series(w->samples, series);

    for (int64_t t = 0; t < minutes; t++)
        support_series_append(s, t * MINUTE_MS, 1);
    tide_changes_mark(&w->changes, 0, minutes * MINUTE_MS);
}

static int world_begin(void **state)
{
    static struct world w;
    const struct tide_engine_options single = {.uses_optimizer = true, .cache_bytes_max = 1 << 20};
    const struct tide_engine_options querier = {.uses_optimizer = true, .uses_pushdown = true};

    w = (struct world){.samples = support_source_new()};
    tide_changes_init(&w.changes);
    w.samples->changes = &w.changes;
    assert_int_equal(tide_engine_new(&single, &w.single), TIDE_OK);
    assert_int_equal(tide_engine_new(&querier, &w.querier), TIDE_OK);
    add(&w, "h_bucket{a=\"1\", le=\"+Inf\"}", 60);
    add(&w, "h_bucket{a=\"2\", le=\"+Inf\"}", 60);
    add(&w, "y{a=\"1\"}", 20);
    support_sharded_init(&w.sharded, w.samples, 2, w.single);
    *state = &w;
    return 0;
}

static int world_end(void **state)
{
    struct world *w = *state;

    support_sharded_deinit(&w->sharded);
    support_source_free(w->samples);
    tide_changes_deinit(&w->changes);
    tide_engine_free(w->single);
    tide_engine_free(w->querier);
    return 0;
}

static struct tide_engine_params graph(const char *query)
{
    return (struct tide_engine_params){
        .expr = tide_slice_str(query), .start_ms = 300000, .end_ms = 1740000, .step_ms = 120000};
}

/* ---- Operators ---- */

/* Explains a query, and writes its operators like calls: "a(b c)". Returns the passes that have
 * made or changed any of them. */
static unsigned explain(struct world *w, struct tide_engine *engine,
                        struct tide_engine_params params, struct tide_buf *out)
{
    const struct tide_engine_plan *plan;
    struct support_result answer;
    unsigned passes = 0;

    params.explains = true;
    answer = support_ask(engine, &params,
                         engine == w->single ? &w->samples->source : &w->sharded.source, NULL);
    assert_int_equal(answer.err, TIDE_OK);
    plan = answer.result->plan;
    for (size_t i = 0; i < plan->operator_count; i++) {
        const uint32_t depth = plan->operators[i].depth;
        const uint32_t next = i + 1 < plan->operator_count ? plan->operators[i + 1].depth : 0;

        passes |= plan->operators[i].passes;
        tide_buf_str(out, plan->operators[i].name);
        for (uint32_t d = next; d < depth; d++)
            tide_buf_byte(out, ')');
        if (next > 0)
            tide_buf_byte(out, next > depth ? '(' : ' ');
    }
    tide_buf_byte(out, '\0');
    support_result_free(&answer);
    return passes;
}

static void expect_plan(struct world *w, struct tide_engine *engine, const char *query,
                        const char *expected)
{
    struct tide_buf text = {0};

    (void)explain(w, engine, graph(query), &text);
    assert_string_equal((const char *)text.ptr, expected);
    tide_buf_deinit(&text);
}

static void test_plan__has_the_operators_of_one_process(void **state)
{
    struct world *w = *state;

    expect_plan(w, w->single, "(sum((rate(x[5m]) * 2)))",
                "split(cache(aggregate(map(window(range(scan)) literal))))");
    /* Its annotations are about all steps, so only its input is cached. */
    expect_plan(w, w->single, "histogram_quantile(0.9, x)", "split(function(literal cache(scan)))");
    expect_plan(w, w->single, "timestamp(x @ 1) - x @ 2",
                "split(join(sample_time(scan) step_invariant(scan)))");
    expect_plan(w, w->single, "-x / -x",
                "split(cache(join(materialize(map(scan)) materialize(map(scan)))))");
    /* An aggregation streams its input again. */
    expect_plan(w, w->single, "sum(x) / max(x)",
                "split(cache(join(aggregate(scan) aggregate(scan))))");
    expect_plan(w, w->single, "absent_over_time(x[1h:])",
                "split(cache(absent(subquery(split(cache(scan))))))");
}

static void test_plan__has_the_operators_of_a_querier(void **state)
{
    struct world *w = *state;

    expect_plan(w, w->querier, "sum(x) / y",
                "split(exchange(join(remote(aggregate(scan)) remote(scan))))");
    /* The filtered side needs a request of its own. */
    expect_plan(w, w->querier, "x and on (a) y",
                "split(exchange(join(exchange(remote(scan)) remote(scan))))");
    expect_plan(
        w, w->querier, "sum(x unless on (a) y)",
        "split(exchange(broadcast(aggregate(join(remote(scan) materialize(remote(scan)))))))");
    expect_plan(w, w->querier, "last_over_time(sum(x)[1h:])",
                "split(exchange(window(subquery(split(exchange(remote(aggregate(scan))))))))");
}

static void test_plan__loses_only_the_pass_that_is_disabled(void **state)
{
    struct world *w = *state;
    struct tide_engine_params params = graph("sum(label_join(u, 'c', '', 'a')) or sum(v unless on "
                                             "(a) y) or -z / -z or (x and on (a, b) t{a='1'})");
    unsigned seen = 0;

    params.resolution_max_ms = 5 * MINUTE_MS;
    for (size_t i = 0; i < 2; i++) {
        struct tide_engine *engine = i == 0 ? w->single : w->querier;
        struct tide_buf text = {0};
        unsigned all;

        params.disabled_passes = 0;
        all = explain(w, engine, params, &text);
        seen |= all;
        for (enum tide_pass pass = 0; pass < TIDE_PASSES; pass++) {
            /* There is nothing to widen without pushdown. */
            const unsigned lost =
                TIDE_PASS_BIT(pass) | (pass == TIDE_PASS_PUSHDOWN ? TIDE_PASSES_WIDER_PUSHDOWN : 0);

            params.disabled_passes = TIDE_PASS_BIT(pass);
            assert_int_equal(explain(w, engine, params, &text), all & ~lost);
        }
        tide_buf_deinit(&text);
    }
    assert_int_equal(seen, TIDE_PASS_BIT(TIDE_PASSES) - 1);
}

/* The input of histogram_quantile() is cached, and has only the series that the other side allows.
 */
static void test_cache__does_not_serve_what_other_filters_have_selected(void **state)
{
    struct tide_engine_params params =
        graph("histogram_quantile(0.5, h_bucket) and on (a) y offset 40m");
    struct world *w = *state;

    params.start_ms = 50 * MINUTE_MS;
    params.end_ms = 58 * MINUTE_MS;
    for (size_t series = 1; series <= 2; series++) {
        struct support_result answer = support_ask(w->single, &params, &w->samples->source, NULL);

        assert_int_equal(answer.err, TIDE_OK);
        assert_int_equal(answer.result->series_count, series);
        assert_int_equal(answer.result->stats.series, 2 * series);
        support_result_free(&answer);
        if (series == 1) /* This changes no time at which the buckets are read. */
            add(w, "y{a=\"2\"}", 20);
    }
}

/* ---- Release 0.3.0 ---- */

/* Notes the version and a hash of a request, and responds as an ingester without series. */
static enum tide_err note_request(void *notes, const struct tide_source_request *request,
                                  struct tide_query_limits *limits, struct tide_response_sink sink,
                                  struct tide_diag *diag)
{
    const struct tide_slice bytes = request->pushdown.encoded;

    (void)limits, (void)sink, (void)diag;
    tide_buf_printf(notes, "v%d:%016llx ", bytes.ptr[0], (unsigned long long)tide_hash64(bytes, 0));
    return TIDE_OK;
}

/* Requests have the hashes of nodes. If they are equal, each release finds the nodes that the other
 * one asks for. The expected values are from a querier of 0.3.0, and must not change. */
static void test_pushdown__sends_the_requests_of_0_3_0(void **state)
{
    static const struct {
        const char *query, *requests;
    } cases[] = {
        {"sum by (a) (rate(x_total[5m] offset 1m)) / scalar(max(y @ 100))", "v3:68fa816380d1a7dd "},
        {"histogram_count(rate(x[5m])) > bool -1", "v3:738f02b0c3192bd0 "},
        {"rate(x_total[5m]) and on (a) y{a='1'}", "v6:ca21c84a5decfe3b "},
        {"rate(x[5m]) and on (a) y{a='1'}", "v6:1c2bf88cead82133 "},
        {"histogram_quantile(0.9, sum by (a, le) (rate(x_bucket[5m]))) and on (a) y{a='1'}",
         "v6:93eb107bd302e7af "},
        {"x{a='1'} / ignoring (b) y", "v6:f061e1f14c80d6fd "},
        {"x > 0 unless on (a) max_over_time(y[5m])", "v6:53f5e8e9965280c1 v6:eb2636264855b383 "},
        {"sum by (c) (x * on (a) group_left (c) topk by (a) (1, y))",
         "v6:d2df05f2f6b4afb2 v6:6233f599633f9f00 "},
        {"sum by (c) (label_replace(x, 'c', '$1', 'a', '(.)')) + max_over_time(sum(y)[1h:1m])",
         "v6:1acae30f8a7be548 "},
    };
    struct world *w = *state;

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct tide_engine_params params = graph(cases[i].query);
        struct tide_buf notes = {0};
        const struct tide_source source = {.context = &notes, .request = note_request};
        struct support_result answer = support_ask(w->querier, &params, &source, NULL);

        assert_int_equal(answer.err, TIDE_OK);
        tide_buf_byte(&notes, '\0');
        assert_string_equal((const char *)notes.ptr, cases[i].requests);
        tide_buf_deinit(&notes);
        support_result_free(&answer);
        /* An ingester of this release does not decline them. */
        answer = support_ask(w->querier, &params, &w->sharded.source, NULL);
        assert_int_equal(answer.err, TIDE_OK);
        assert_int_equal(w->sharded.answered, w->sharded.requests);
        support_result_free(&answer);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_##name, world_begin, world_end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(plan__has_the_operators_of_one_process),
        TEST(plan__has_the_operators_of_a_querier),
        TEST(plan__loses_only_the_pass_that_is_disabled),
        TEST(cache__does_not_serve_what_other_filters_have_selected),
        TEST(pushdown__sends_the_requests_of_0_3_0),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
