/* Optimized queries read less, and have the results, annotations and errors of those as written. */
#include "support_generate.h"
#include "support_result.h"
#include "support_rounds.h"
#include "support_sharded.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define PROPAGATION TIDE_PASS_BIT(TIDE_PASS_MATCHER_PROPAGATION)
#define FILTER TIDE_PASS_BIT(TIDE_PASS_DYNAMIC_FILTER)
#define BROADCAST TIDE_PASS_BIT(TIDE_PASS_BROADCAST_JOIN)
#define LABELS TIDE_PASS_BIT(TIDE_PASS_LABEL_FUNCTION_PUSHDOWN)
#define COMMON TIDE_PASS_BIT(TIDE_PASS_COMMON_SUBEXPRESSION)
#define PODS 6
#define MINUTES 30

struct world {
    struct tide_engine *single, *querier, *splitting_querier;
    struct support_source *samples;
    struct support_sharded sharded;
};

/* Adds a series that has samples from minute `first` to end - 1. */
static void add(struct support_source *src, const char *name, int pod, const char *more, int first,
                int end)
{
    char text[128];
    struct support_series *s;

    /* The names of pods must be escaped in a pattern. */
    (void)snprintf(text, sizeof(text), "%s{ns=\"%d\", pod=\"%s%d\", %s}", name, pod / 2,
                   pod % 2 == 0 ? "" : "(a|b)", pod, more);
    s = support_source_series(src, text);
    for (int t = first; t < end; t++)
        support_series_append(s, t * INT64_C(60000), (pod + t / 8 + (int)strlen(more)) % PODS);
}

static struct tide_engine *engine_new(bool uses_pushdown, uint64_t matrix_bytes_max)
{
    const struct tide_engine_options options = {.uses_pushdown = uses_pushdown,
                                                .uses_optimizer = true,
                                                .matrix_bytes_max = matrix_bytes_max};
    struct tide_engine *engine;

    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    return engine;
}

static int world_begin(void **state)
{
    static struct world w;

    w = (struct world){.single = engine_new(false, 0),
                       .querier = engine_new(true, 0),
                       .splitting_querier = engine_new(true, 512),
                       .samples = support_source_new()};
    for (int pod = 0; pod < PODS; pod++) {
        add(w.samples, "a_total", pod, "code=\"1\"", 0, MINUTES);
        add(w.samples, "a_total", pod, "code=\"20\"", 4 * pod, MINUTES);
        add(w.samples, "b", pod, "", 0, MINUTES - 4 * pod);
        add(w.samples, "info", pod, pod == 0 ? "node=\"0\"" : "node=\"1\"", 0, MINUTES);
        add(w.samples, "moved", pod, "node=\"0\"", 0, 15);
        add(w.samples, "typed", pod, "", 0, MINUTES);
        add(w.samples, "h_bucket", pod, "le=\"1\"", 0, MINUTES);
        add(w.samples, "h_bucket", pod, "le=\"+Inf\"", 0, MINUTES);
    }
    /* These make duplicates, each for only one pod. */
    add(w.samples, "moved", 4, "node=\"1\"", 15, MINUTES);
    add(w.samples, "typed", 4, "__type__=\"gauge\"", 0, MINUTES);
    add(w.samples, "orphan", PODS, "node=\"0\"", 0, MINUTES);
    add(w.samples, "orphan", PODS, "node=\"1\"", 0, MINUTES);
    support_sharded_init(&w.sharded, w.samples, 5, w.single);
    *state = &w;
    return 0;
}

static int world_end(void **state)
{
    struct world *w = *state;

    support_sharded_deinit(&w->sharded);
    support_source_free(w->samples);
    tide_engine_free(w->single);
    tide_engine_free(w->querier);
    tide_engine_free(w->splitting_querier);
    return 0;
}

static struct tide_engine_params graph(struct tide_slice expr)
{
    return (struct tide_engine_params){
        .expr = expr, .start_ms = 300000, .end_ms = 1740000, .step_ms = 120000};
}

static struct support_result ask(struct world *w, struct tide_engine *engine,
                                 struct tide_engine_params params)
{
    return support_ask(engine, &params,
                       engine == w->single ? &w->samples->source : &w->sharded.source, NULL);
}

/* Compares a query with and without the optimizer. Returns how many series the optimizer has saved,
 * or -1 if the query fails. */
static int64_t compare(struct world *w, struct tide_engine *engine,
                       struct tide_engine_params params)
{
    struct support_result optimized = ask(w, engine, params), written;
    struct tide_buf difference = {0};
    int64_t saved = -1;

    params.disabled_passes = TIDE_PASSES_OPTIMIZER;
    written = ask(w, engine, params);
    optimized.omits_series = true;
    support_results_compare(&written, &optimized, &difference);
    if (difference.len > 0)
        fail_msg("%.*s: %.*s", TIDE_SLICE_ARGS(params.expr),
                 TIDE_SLICE_ARGS(tide_buf_view(&difference)));
    assert_string_equal(written.diag.text, optimized.diag.text);
    if (written.err == TIDE_OK) {
        const uint64_t before = written.result->stats.series,
                       after = optimized.result->stats.series;

        saved = before > after ? (int64_t)(before - after) : 0;
    }
    tide_buf_deinit(&difference);
    support_result_free(&written);
    support_result_free(&optimized);
    return saved;
}

static unsigned rules_below(const struct tide_engine_plan *plan, const struct tide_expr *expr)
{
    const struct tide_expr *child;
    unsigned rules = plan->nodes[expr->id].rules;

    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        rules |= rules_below(plan, child);
    return rules;
}

static unsigned rules_of(struct world *w, struct tide_engine *engine,
                         struct tide_engine_params params)
{
    struct support_result answer;
    unsigned rules;

    params.explains = true;
    answer = ask(w, engine, params);
    assert_int_equal(answer.err, TIDE_OK);
    rules = rules_below(answer.result->plan, answer.result->plan->root);
    support_result_free(&answer);
    return rules;
}

static void test_optimizer__applies_and_explains_its_rules(void **state)
{
    static const struct {
        const char *query;
        unsigned rules;
        int saved;
    } cases[] = {
        {"rate(a_total[5m]) and on (ns) b{ns='0'}", PROPAGATION, 8},
        {"b{ns='0'} unless on (ns) info", PROPAGATION, 4},
        {"b unless on (ns) info{ns='0'}", 0, 0},
        {"rate(b[5m]) and on (ns) info{ns='0'}", PROPAGATION, 4},
        {"histogram_quantile(0.5, sum by (le, ns) (rate(h_bucket[5m]))) and on (ns) b{ns='0'}",
         PROPAGATION, 8},
        {"histogram_fraction(0, 1, h_bucket) * on (pod) group_left info{node='0'}", FILTER, 10},
        {"histogram_quantile(0.5, h_bucket) and on (le) b{le='1'}", 0, 0},
        /* The guard for `node` fails, which is no reason to read all of a_total. */
        {"b{ns='0'} / ignoring (node) info or a_total and on (ns) info{ns='0'}", PROPAGATION, 8},
        {"b{ns=~'[0]'} / ignoring (code) a_total{code='1'}", PROPAGATION, 4},
        {"sum by (ns) (b) / sum by (ns) (info) * sum by (ns) (a_total{ns='0'})", PROPAGATION, 8},
        {"a_total{pod='0'} * on (pod) group_left topk by (pod) (1, moved)", PROPAGATION, 6},
        {"a_total * on (pod) group_left (node) info{node='0'}", FILTER, 10},
        {"a_total * on (pod) group_left info{node='1'}", FILTER, 2},
        {"b > 100 unless on (pod) a_total", FILTER, 12},
        {"b{original___tenant_id__='a'} and info", 0, 0},
        {"topk(1, b) and on (ns) info{ns='0'}", 0, 0},
        {"sum by (node) (a_total * on (pod) group_left (node) info{node='0'})", FILTER | BROADCAST,
         10},
        {"count(a_total unless on (pod) moved)", BROADCAST, 0},
        {"sum by (x) (label_replace(a_total, 'x', '$1', 'code', '(.).*'))", LABELS, 0},
        {"sum(label_replace(info, 'node', '$1', 'ns', '(.*)'))", 0, 0}, /* A guard fails. */
        {"sum(label_join(-b, 'x', '', 'ns')) or -b", COMMON, 0},
        {"sum(b) / (sum(b) + 1)", COMMON, 0},
    };
    struct world *w = *state;

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct tide_engine_params params = graph(tide_slice_str(cases[i].query));

        if (rules_of(w, w->querier, params) != cases[i].rules ||
            rules_of(w, w->single, params) != (cases[i].rules & ~(BROADCAST | LABELS)))
            fail_msg("%s has other rules", cases[i].query);
        if (compare(w, w->single, params) != cases[i].saved ||
            compare(w, w->querier, params) != cases[i].saved)
            fail_msg("%s reads other series", cases[i].query);
    }
    assert_int_equal(w->sharded.selections, 0);
}

/* Each error comes from series that cannot contribute to the result, or from different shards. */
static void test_optimizer__hides_no_error(void **state)
{
    static const char *const queries[] = {
        "b{ns='0'} * on (ns, pod) moved",
        "b{ns='0'} * ignoring (node) moved",
        "b{ns='0'} / typed",
        "b * on (pod) group_left orphan",
        "b * on (ns) group_left orphan{ns='3'}",
        "sum(b * on (pod) group_left orphan)",
        "(b * on (ns, pod) moved) and on (ns) info{ns='0'}",
        "b{ns='0'} * on (ns, pod) last_over_time(topk by (pod) (1, moved)[10m:1m])",
        "label_replace(moved, 'node', '', '', '') and on (pod) info{node='0'}",
        "sum(label_replace(moved, 'node', '', '', ''))",
        "sum(moved * on (pod) group_left (node) info)",
        "sum(typed * on (pod) group_left info)",
        "sum({__name__=~'info|moved'} * on (pod) group_left b)",
        "double_exponential_smoothing(b[5m], 2, 2) and on (ns) info{ns='none'}",
        "label_join(b, 'x', '', '') and on (pod) (info * on (pod) moved)",
    };
    struct world *w = *state;

    for (size_t i = 0; i < COUNT_OF(queries); i++) {
        assert_int_equal(compare(w, w->single, graph(tide_slice_str(queries[i]))), -1);
        assert_int_equal(compare(w, w->querier, graph(tide_slice_str(queries[i]))), -1);
    }
}

/* Guards first make two equal selectors differ, and those of a later rule make them equal again. */
static void test_optimizer__shares_no_partial_value(void **state)
{
    const struct tide_engine_params params = graph(
        TIDE_SLICE("(info{ns='0'} > 100) * b{ns='0'} or max by (ns, pod) (moved) * b{ns='0'}"));
    struct world *w = *state;

    assert_true(compare(w, w->single, params) >= 0);
    assert_true(compare(w, w->querier, params) >= 0);
}

/* As written, both sides share one selection. */
static void test_optimizer__keeps_a_query_within_its_series_limit(void **state)
{
    const struct tide_engine_params params =
        graph(TIDE_SLICE("rate(a_total{code='1'}[5m]) >= 0 and increase(a_total{code='1'}[5m])"));
    struct world *w = *state;

    for (uint64_t most = PODS - 1; most <= PODS; most++) {
        struct tide_query_limits limits = {.series_max = most};
        struct support_result answer =
            support_ask(w->single, &params, &w->samples->source, &limits);

        assert_int_equal(answer.err, most == PODS ? TIDE_OK : TIDE_ERR_LIMIT);
        support_result_free(&answer);
    }
    assert_int_equal(rules_of(w, w->single, params), FILTER);
}

/* Returns whether the ingesters have evaluated the root of a query, which must be a sum. */
static bool pushes_root_down(struct world *w, struct tide_engine_params params)
{
    const struct tide_engine_stats *stats;
    struct support_result answer;
    bool found = false;

    params.wants_sample_stats = true;
    assert_true(compare(w, w->querier, params) >= 0);
    answer = ask(w, w->querier, params);
    stats = &answer.result->stats;
    for (size_t i = 0; i < stats->pushdown_count; i++)
        found = found || tide_slice_starts(stats->pushdowns[i].expr, TIDE_SLICE("sum"));
    support_result_free(&answer);
    return found;
}

static void test_optimizer__broadcasts_only_small_sides(void **state)
{
    struct tide_engine_params params = graph(TIDE_SLICE("sum(b * on (pod) group_left info)"));

    assert_true(pushes_root_down(*state, params));
    params.step_ms = 90;
    assert_false(pushes_root_down(*state, params));
}

/* Returns how many requests the querier sends for a query. */
static size_t requests_of(struct world *w, struct tide_engine_params params, enum tide_err expected)
{
    const size_t before = w->sharded.requests;
    struct support_result answer = ask(w, w->querier, params);

    assert_int_equal(answer.err, expected);
    support_result_free(&answer);
    return w->sharded.requests - before;
}

static void test_optimizer__remembers_a_failed_guard_but_no_error(void **state)
{
    const struct tide_engine_params guarded = graph(TIDE_SLICE("b{ns='0'} / ignoring (node) info"));
    struct tide_engine_params failing =
        graph(TIDE_SLICE("a_total * on (pod) group_left moved{pod='4'}"));
    struct world *w = *state;

    /* The memory lasts until the clock reaches a multiple of ten minutes, which it may do once. */
    assert_int_equal(requests_of(w, guarded, TIDE_OK), 2);
    assert_true(requests_of(w, guarded, TIDE_OK) == 1 || requests_of(w, guarded, TIDE_OK) == 1);

    /* The pod has two series for some minutes. Later ones need not read all of a_total. */
    (void)requests_of(w, failing, TIDE_ERR_EXECUTION);
    failing.start_ms = 1500000;
    assert_int_equal(compare(w, w->querier, failing), 10);
}

static enum tide_err respond_with_delays(void *context, const struct tide_source_request *request,
                                         struct tide_query_limits *limits,
                                         struct tide_response_sink sink, struct tide_diag *diag)
{
    (void)context;
    (void)limits;
    (void)diag;
    assert_int_equal(request->kind, TIDE_REQUEST_DELAYS);
    (void)sink.take(sink.context, &(union tide_source_response){.delays.usual = 1});
    return TIDE_OK;
}

static void count_selector(void *count, struct tide_slice tenant,
                           const struct tide_selector *selector)
{
    (void)tenant;
    (void)selector;
    ++*(int *)count;
}

static void test_optimizer__reports_omitted_metrics_as_used(void **state)
{
    const struct tide_engine_params params = graph(TIDE_SLICE("missing > 0 and b"));
    struct tide_source source = ((struct world *)*state)->samples->source;
    int count = 0;
    const struct tide_engine_options options = {
        .uses_optimizer = true, .selects = count_selector, .selects_context = &count};
    struct tide_engine *engine;
    struct support_result answer;

    source.request = respond_with_delays;
    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    answer = support_ask(engine, &params, &source, NULL);
    assert_int_equal(answer.result->stats.series, 0);
    assert_int_equal(count, 2);
    support_result_free(&answer);
    tide_engine_free(engine);
}

/* ---- Random joins ---- */

/* A grammar in which an upper-case letter stands for one of its alternatives. */
static const char *const *const grammar['Z' + 1] = {
    ['E'] = (const char *const[]){"(J)",
                                  "(J)",
                                  "(J)",
                                  "A G (J)",
                                  "A G (E)",
                                  "A G (E)",
                                  "T",
                                  "T",
                                  "T",
                                  "(E > N)",
                                  "(E * 2)",
                                  "(-E)",
                                  "(+E)",
                                  "topk G (N, E)",
                                  "topk G (1, E)",
                                  "quantile G (0.5, E)",
                                  "limit_ratio(0.5, E)",
                                  "count_values G ('L', E)",
                                  "label_replace(E, 'L', '$1', 'L', '(.).*')",
                                  "A G (label_join(E, 'L', '', 'L'))",
                                  "last_over_time(E[6m:2m])",
                                  "timestamp(E)",
                                  "histogram_quantile(0.5, E)",
                                  "absent(E)",
                                  "sort(E)",
                                  "(E + scalar(sum(T)))",
                                  NULL},
    ['J'] =
        (const char *const[]){"E and M E", "E and M E", "E unless M E", "E or M E", "E O M E",
                              "E O E", "E O M group_left () E",
                              "E O on (ns, pod) group_left (node) E",
                              "E O on (pod) group_right () E",
                              "E O on (ns) group_left () A by (ns) (E)", "E O M fill (1) E", NULL},
    ['T'] = (const char *const[]){"S", "S", "S", "S", "S", "rate(S[3m])", "max_over_time(S[3m])",
                                  "(S offset 4m)", "histogram_quantile(0.5, h_bucket{F})",
                                  "(S @ 1000)", NULL},
    ['S'] = (const char *const[]){"a_total{F}", "a_total{F}", "b{F}", "b{F}", "info{F}", "info{F}",
                                  "moved{F}", "typed{F}", "orphan{F}",
                                  "{__name__=~'info|moved', F}", NULL},
    ['F'] = (const char *const[]){"", "", "", "ns='N'", "ns=~'[01]'", "pod='0'", "node='N'",
                                  "code='1'", "ns!='2'", NULL},
    ['M'] = (const char *const[]){"on (pod)", "on (ns, pod)", "on (L)", "on ()", "ignoring (L)",
                                  "ignoring (code, node)", NULL},
    ['G'] = (const char *const[]){"by (ns, pod)", "by (L)", "by (pod, L)", "without (L)", "", NULL},
    ['L'] = (const char *const[]){"ns", "pod", "node", "code", "x", "__name__", "le", NULL},
    ['A'] = (const char *const[]){"sum", "max", "count", NULL},
    ['O'] = (const char *const[]){"*", "-", ">=", "< bool", NULL},
    ['N'] = (const char *const[]){"0", "1", "2", "4", NULL},
};

static void expand(struct generator *g, const char *text, int depth, struct tide_buf *out)
{
    for (; *text != '\0'; text++) {
        const char *const *choices;
        uint32_t count = 1;

        if (*text < 'A' || *text > 'Z') {
            tide_buf_byte(out, (uint8_t)*text);
            continue;
        }
        choices = grammar[*text == 'E' && depth == 0 ? 'T' : (size_t)*text];
        while (choices[count] != NULL)
            count++;
        expand(g, choices[generator_below(g, count)], depth - (*text == 'E'), out);
    }
}

static void test_optimizer__does_not_change_random_joins(void **state)
{
    const int rounds = TEST_ROUNDS(4000);
    struct world *w = *state;
    struct generator g = {.state = 49};
    int failed = 0, narrowed = 0;

    for (int i = 0; i < rounds; i++) {
        struct tide_buf text = {0};
        struct tide_engine_params params;
        int64_t saved;

        expand(&g, i % 3 == 0 ? "A G (J)" : "J", i % 4, &text);
        params = graph(tide_buf_view(&text));
        params.instant = i % 5 == 0;
        params.start_ms = params.instant ? 1000000 : params.start_ms;
        params.wants_sample_stats = params.wants_node_stats = i % 7 == 0;
        params.disabled_passes = support_pass_in_turn((uint64_t)i);
        saved = compare(w, w->single, params);
        (void)compare(w, i % 11 == 0 ? w->splitting_querier : w->querier, params);
        failed += saved < 0;
        narrowed += saved > 0;
        tide_buf_deinit(&text);
    }
    assert_in_range(failed, rounds / 10, rounds / 2);
    assert_true(narrowed > rounds / 10);
}

static void test_optimizer__survives_each_failed_allocation(void **state)
{
    struct tide_engine_params params = graph(TIDE_SLICE(
        "sum(b{ns='0'} * on (ns, pod) group_left max by (ns, pod) (info)) > 0 and moved"));
    struct world *w = *state;
    bool fired = true;

    params.instant = true;
    tide_test_mem_fail_in_arenas(true);
    for (int nth = 1; fired; nth++) {
        const long before = tide_test_mem_live();
        struct support_result answer;

        tide_test_mem_fail_nth(nth);
        answer = ask(w, w->querier, params);
        fired = tide_test_mem_fired();
        assert_true(answer.err == TIDE_OK || (fired && answer.err == TIDE_ERR_NO_MEMORY));
        support_result_free(&answer);
        assert_int_equal(tide_test_mem_live(), before);
    }
    tide_test_mem_fail_in_arenas(false);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_optimizer__##name, world_begin, world_end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(applies_and_explains_its_rules),        TEST(hides_no_error),
        TEST(broadcasts_only_small_sides),           TEST(reports_omitted_metrics_as_used),
        TEST(does_not_change_random_joins),          TEST(shares_no_partial_value),
        TEST(remembers_a_failed_guard_but_no_error), TEST(keeps_a_query_within_its_series_limit),
        TEST(survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
