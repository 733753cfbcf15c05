#include "support_source.h"

#include "job_private.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/logengine/engine.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define S INT64_C(1000000000)
#define T0 (1000000 * S)
#define ALL "{app=~\".+\"}"

static struct fake_source fake;
static struct tide_engine *promql;
static struct tide_logs_engine *engine;
static struct tide_query_limits limits;
static struct tide_diag diag;
static uint64_t random_state;

static int64_t below(int64_t bound)
{
    random_state++;
    return (int64_t)(tide_hash64((struct tide_slice){NULL, 0}, random_state) % (uint64_t)bound);
}

static int setup(void **state)
{
    struct tide_logs_engine_options options = {.local.source = &fake.source};

    (void)state;
    fake_reset(&fake);
    limits = (struct tide_query_limits){0};
    assert_int_equal(
        tide_engine_new(&(struct tide_engine_options){.threads = 3, .cache_bytes_max = 8u << 20},
                        &promql),
        TIDE_OK);
    options.promql = options.local.engine = promql;
    assert_int_equal(tide_logs_engine_new(&options, &engine), TIDE_OK);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_logs_engine_free(engine);
    tide_engine_free(promql);
    fake_reset(&fake);
    return limits.memory_bytes == 0 ? 0 : 1;
}

static struct tide_logs_params params_of(const char *expr)
{
    return (struct tide_logs_params){.tenant = TIDE_SLICE("t"),
                                     .expr = tide_slice_str(expr),
                                     .start_ns = T0,
                                     .end_ns = T0 + 60 * S,
                                     .step_ns = 30 * S,
                                     .limit = 100};
}

static enum tide_err try_query(const struct tide_logs_params *params, struct tide_logs_result **out)
{
    diag.text[0] = '\0';
    limits.series = 0;
    *out = NULL;
    return tide_logs_query(engine, params, &limits, out, &diag);
}

static struct tide_logs_result *query(const struct tide_logs_params *params)
{
    struct tide_logs_result *result;

    if (try_query(params, &result) != TIDE_OK)
        fail_msg("%.*s: %s", TIDE_SLICE_ARGS(params->expr), diag.text);
    return result;
}

/* Prints series as `{a="b"} 1 _ 3;`. The text is valid until the next call. */
static const char *text_of(const struct tide_engine_result *result)
{
    static char text[4096];
    struct tide_buf out = {0};

    for (const struct tide_result_series *s = result->series;
         s != NULL && s < result->series + result->series_count; s++) {
        tide_labels_print(s->labels, &out);
        for (size_t i = 0; i < s->count; i++) {
            char number[TIDE_NUMBER_TEXT_MAX] = "_";
            const size_t len = tide_result_has(s, i) ? tide_number_format(s->values[i], number) : 1;

            tide_buf_printf(&out, " %.*s", (int)len, number);
        }
        tide_buf_byte(&out, ';');
    }
    tide_buf_byte(&out, '\0');
    snprintf(text, sizeof(text), "%s", (const char *)out.ptr);
    tide_buf_deinit(&out);
    return text;
}

static void expect_params(const struct tide_logs_params *params, const char *expected)
{
    struct tide_logs_result *result = query(params);

    assert_string_equal(text_of(result->metric), expected);
    tide_logs_result_free(result);
}

static void expect(const char *expr, const char *expected)
{
    const struct tide_logs_params params = params_of(expr);

    expect_params(&params, expected);
}

static void expect_error(struct tide_logs_params params, enum tide_err err, const char *text)
{
    struct tide_logs_result *result;

    assert_int_equal(try_query(&params, &result), err);
    if (strstr(diag.text, text) == NULL)
        fail_msg("%.*s: %s", TIDE_SLICE_ARGS(params.expr), diag.text);
}

/* Many entries share their time, and lie on the edges of windows or next to them. */
static void add_random(size_t count)
{
    for (size_t i = 0; i < count; i++)
        fake_add(&fake, (unsigned)below(FAKE_STREAMS), T0 + below(60) * 5 * S + below(3) - 1,
                 "v=%d k=%c", (int)below(200) - 50, "xxy"[below(3)]);
}

/* Returns the entries that pass `|= "k=x"`, in the order of a forward query. */
static const struct fake_entry **matching(size_t *count)
{
    static const struct fake_entry *sorted[FAKE_ENTRIES_MAX];

    *count = 0;
    for (size_t i = 0; i < fake.count; i++)
        if (strstr(fake.entries[i].line, "k=x") != NULL)
            sorted[(*count)++] = &fake.entries[i];
    qsort(sorted, *count, sizeof(struct fake_entry *), fake_compare);
    return sorted;
}

/* ---- Log queries ---- */

static void check_hits(const struct tide_logs_params *params)
{
    struct tide_logs_result *result = query(params);
    size_t count, found = 0;
    const struct fake_entry **sorted = matching(&count);

    for (size_t i = 0; i < count && found < params->limit; i++) {
        const struct fake_entry *entry = sorted[params->forward ? i : count - 1 - i];

        if (entry->time_ns < params->start_ns || entry->time_ns >= params->end_ns ||
            (found > 0 &&
             llabs(entry->time_ns - result->hits[found - 1].time_ns) < params->interval_ns))
            continue;
        assert_true(found < result->hit_count);
        assert_int_equal(result->hits[found].time_ns, entry->time_ns);
        assert_true(tide_slice_eq(result->hits[found].line, tide_slice_str(entry->line)));
        assert_true(tide_labels_eq(result->hits[found].stream, fake_stream(entry->stream)));
        assert_true(tide_slice_eq(tide_labels_get(result->hits[found].parsed, TIDE_SLICE("k")),
                                  TIDE_SLICE("x")));
        found++;
    }
    assert_int_equal(result->hit_count, found);
    tide_logs_result_free(result);
}

static void test_log_query__agrees_with_sorting(void **state)
{
    struct tide_logs_params params = params_of(ALL " |= \"k=x\" | logfmt");

    (void)state;
    add_random(400);
    for (int round = 0; round < 200; round++) {
        fake.part_entries = (size_t)below(FAKE_PART_MAX) + 1;
        params.start_ns = T0 + below(40) * 5 * S;
        params.end_ns = params.start_ns + below(40) * 5 * S;
        params.limit = (uint32_t)below(round % 2 == 0 ? 8 : 300) + 1;
        params.forward = below(2) == 0;
        params.interval_ns = below(4) == 0 ? below(3) * 5 * S + 1 : 0;
        params.threads_max = (unsigned)below(4);
        check_hits(&params);
    }
    add_random(3000); /* An interval now needs several pages. */
    params = params_of(ALL " |= \"k=x\" | logfmt");
    params.end_ns = INT64_MAX;
    params.interval_ns = 10 * S;
    check_hits(&params);
    params.forward = true;
    check_hits(&params);
}

static void test_log_query__stops_when_its_entries_are_certain(void **state)
{
    struct tide_logs_params params = params_of(ALL);

    (void)state;
    for (unsigned i = 0; i < 1000; i++)
        fake_add(&fake, i % FAKE_STREAMS, T0 + i, "line");
    fake.part_entries = 10;
    params.limit = 15;
    params.threads_max = 1;
    for (int forward = 0; forward < 2; forward++) {
        struct tide_logs_result *result;

        params.forward = forward;
        result = query(&params);
        assert_int_equal(result->stats.parts, 2);
        assert_int_equal(result->stats.lines, 20);
        assert_int_equal(result->stats.bytes, 80);
        tide_logs_result_free(result);
    }
}

/* ---- Range aggregations ---- */

enum op {
    COUNT,
    BYTES,
    BYTES_RATE,
    RATE,
    SUM,
    AVG,
    MIN,
    MAX,
    STDVAR,
    STDDEV,
    QUANTILE,
    FIRST,
    LAST,
    COUNTER,
    OPS
};

/* The text before and after the range aggregation, and the streams in a series of the result. */
static const struct {
    const char *before, *after;
    unsigned streams;
} ops[OPS] = {{"sum by (app) (count_over_time(", "))", 3},
              {"bytes_over_time(", ")", 1},
              {"sum(bytes_rate(", "))", 6},
              {"sum without (pod) (rate(", "))", 3},
              {"sum(sum_over_time(", "))", 6},
              {"avg_over_time(", ") by (app)", 3},
              {"min by (app) (min_over_time(", "))", 3},
              {"max_over_time(", ") by ()", 6},
              {"stdvar_over_time(", ") without (pod)", 3},
              {"stddev_over_time(", ")", 1},
              {"quantile_over_time(0.3, ", ") by (app)", 3},
              {"first_over_time(", ")", 1},
              {"last_over_time(", ")", 1},
              {"rate_counter(", ")", 1}};

struct window {
    int64_t start_ns, end_ns;
    size_t count;
    double values[FAKE_ENTRIES_MAX];
    int64_t first_ns, last_ns;
};

static int doubles_compare(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static double plain_counter(const struct window *w)
{
    const double seen = (double)(w->last_ns - w->first_ns), gap = seen / (double)(w->count - 1);
    double before = (double)(w->first_ns - w->start_ns), after = (double)(w->end_ns - w->last_ns);
    double increase = 0;

    for (size_t i = 1; i < w->count; i++)
        increase += w->values[i] - (w->values[i] < w->values[i - 1] ? 0 : w->values[i - 1]);
    before = before < 1.1 * gap ? before : gap / 2;
    after = after < 1.1 * gap ? after : gap / 2;
    if (increase > 0 && w->values[0] >= 0)
        before = fmin(before, seen * w->values[0] / increase);
    return seen == 0 ? 0
                     : increase * (seen + before + after) / seen /
                           (double)(w->end_ns - w->start_ns) * 1e9;
}

static double plain_value(enum op op, struct window *w)
{
    const double n = (double)w->count, seconds = (double)(w->end_ns - w->start_ns) / 1e9;
    const double first = w->values[0], last = w->values[w->count - 1], counter = plain_counter(w);
    const size_t rank = (size_t)(0.3 * (n - 1));
    double sum = 0, variance = 0;

    qsort(w->values, w->count, sizeof(double), doubles_compare);
    w->values[w->count] = 0;
    for (size_t i = 0; i < w->count; i++)
        sum += w->values[i];
    for (size_t i = 0; i < w->count; i++)
        variance += (w->values[i] - sum / n) * (w->values[i] - sum / n) / n;
    return ((const double[OPS]){n, sum, sum / seconds, sum / seconds, sum, sum / n, w->values[0],
                                w->values[w->count - 1], variance, sqrt(variance),
                                w->values[rank] + (w->values[rank + 1] - w->values[rank]) *
                                                      (0.3 * (n - 1) - (double)rank),
                                first, last, counter})[op];
}

static void check_range(enum op op, const struct tide_logs_params *params, int64_t range_ns,
                        int64_t offset_ns, const struct tide_engine_result *result)
{
    static struct window w;
    size_t count, found = 0;
    const struct fake_entry **sorted = matching(&count);

    for (unsigned group = 0; group < FAKE_STREAMS / ops[op].streams; group++) {
        bool has_points = false;
        size_t step = 0;

        for (int64_t t = params->start_ns; t <= params->end_ns; t += params->step_ns, step++) {
            const struct tide_result_series *series;

            w.end_ns = t - offset_ns;
            w.start_ns = w.end_ns - range_ns;
            w.count = 0;
            for (size_t i = 0; i < count; i++) {
                const struct fake_entry *e = sorted[i];

                if (e->stream / ops[op].streams != group || e->time_ns <= w.start_ns ||
                    e->time_ns > w.end_ns)
                    continue;
                w.first_ns = w.count == 0 ? e->time_ns : w.first_ns;
                w.last_ns = e->time_ns;
                w.values[w.count++] =
                    op < RATE ? (double)strlen(e->line) : strtod(e->line + 2, NULL);
            }
            if (w.count == 0 && !has_points)
                continue;
            assert_true(found < result->series_count);
            series = &result->series[found];
            for (size_t i = 0; !has_points && i < step; i++)
                assert_false(tide_result_has(series, i));
            has_points = true;
            assert_int_equal(tide_result_has(series, step), w.count > 0);
            if (w.count > 0) {
                const double expected = plain_value(op, &w);

                if (!(fabs(series->values[step] - expected) <= 1e-9 * (1 + fabs(expected))))
                    fail_msg("%.*s: step %zu is %g, not %g", TIDE_SLICE_ARGS(params->expr), step,
                             series->values[step], expected);
            }
        }
        found += has_points;
    }
    assert_int_equal(result->series_count, found);
}

/* Each query is repeated with other times and late entries, so most results come from the cache. */
static void test_range_aggregation__agrees_with_a_plain_evaluator(void **state)
{
    uint64_t lines_cached = 0, lines_plain = 0;

    (void)state;
    for (int round = 0; round < 8 * OPS; round++) {
        const enum op op = (enum op)(round % OPS);
        const int64_t range_s = (below(round % 3 == 0 ? 80 : 8) + 1) * 5,
                      offset_s = below(5) * 5 - 10;
        char expr[200];
        struct tide_logs_params params;

        snprintf(expr, sizeof(expr), "%s" ALL " |= \"k=x\" %s [%ds] offset %ds%s", ops[op].before,
                 op < RATE ? "" : "| logfmt v | unwrap v", (int)range_s, (int)offset_s,
                 ops[op].after);
        params = params_of(expr);
        params.step_ns = (below(6) + 1) * 5 * S;
        params.start_ns = T0 + below(10) * 5 * S + below(2);
        fake_reset(&fake);
        add_random((size_t)below(200));
        for (int repeat = 0; repeat < 4; repeat++) {
            struct tide_logs_result *cached, *plain;

            params.start_ns += (below(4) - 1) * params.step_ns;
            params.end_ns = params.start_ns + (round % 5 == 0 ? 0 : 15 + below(3)) * params.step_ns;
            fake.part_entries = (size_t)below(FAKE_PART_MAX) + 1;
            add_random((size_t)below(7));
            params.no_cache = false;
            params.threads_max = 3;
            cached = query(&params);
            params.no_cache = true;
            params.threads_max = 1;
            plain = query(&params);
            check_range(op, &params, range_s * S, offset_s * S, plain->metric);
            assert_int_equal(cached->metric->series_count, plain->metric->series_count);
            for (size_t i = 0; i < plain->metric->series_count; i++) {
                const struct tide_result_series *a = &cached->metric->series[i],
                                                *b = &plain->metric->series[i];

                assert_memory_equal(a->present, b->present, sizeof(uint64_t));
                assert_memory_equal(a->values, b->values, b->count * sizeof(double));
            }
            lines_cached += cached->stats.lines;
            lines_plain += plain->stats.lines;
            tide_logs_result_free(cached);
            tide_logs_result_free(plain);
        }
    }
    assert_true(lines_cached < lines_plain * 3 / 4);
}

/* At T0, T0 + 30 s and T0 + 60 s, windows of 30 s have 1, 2 and 0 lines of a, and 0, 1 and 1 of b.
 */
static void add_few(void)
{
    fake_add(&fake, 0, T0, "v=1e300");
    fake_add(&fake, 0, T0 + S, "v=0.1 e=");
    fake_add(&fake, 1, T0 + 30 * S, "v=-1e300");
    fake_add(&fake, 3, T0 + 2 * S, "v=0");
    fake_add(&fake, 3, T0 + 31 * S, "v=NaN");
}
#define A "sum(count_over_time({app=\"a\"}[30s]))"
#define BY_APP "sum by (app) (count_over_time(" ALL "[30s]))"

static void test_metric_query__has_the_operators_of_logql(void **state)
{
    struct tide_logs_params instant = params_of("approx_topk(1, " BY_APP ")");

    (void)state;
    add_few();
    expect(A " / 0", "{} NaN NaN _;");
    expect("4 / (" A " - 1)", "{} NaN 4 _;");
    expect(A " / (" A " - 2) or vector(7)", "{} -1 NaN 7;");
    expect("-2 ^ " A " + bool on (x) 1", "{} -1 5 _;");
    expect(BY_APP " > bool ignoring (app) group_left " A, "{app=\"a\"} 0 0 _;{app=\"b\"} _ 0 _;");
    expect(BY_APP " * on (app) group_right (app) " BY_APP, "{app=\"a\"} 1 4 _;{app=\"b\"} _ 1 1;");
    expect("label_replace(count(" BY_APP "), \"x\", \"\\\"\", \"\", \"\")", "{x=\"\\\"\"} 1 2 1;");
    expect("absent_over_time({pod=~\".+\", app=\"a\"}[30s])", "{app=\"a\"} _ _ 1;");
    expect("absent_over_time({app=\"c\", pod=\"0\", pod!=\"1\"}[30s])", "{app=\"c\"} 1 1 1;");
    expect("sum(sum_over_time({app=\"a\"} | logfmt | unwrap v [2m] offset -30s))",
           "{} 0.1 0.1 0.1;");
    expect("max(max_over_time({app=\"b\"} | logfmt | unwrap v [1m]))", "{} _ 0 0;");
    expect_error(instant, TIDE_ERR_INVALID, "only supported on instant queries");
    instant.instant = true;
    instant.start_ns = T0 + 30 * S;
    expect_params(&instant, "{app=\"a\"} 2;");
    fake_add(&fake, 0, ++instant.start_ns, "late"); /* Steps keep their nanoseconds. */
    expect_params(&instant, "{app=\"a\"} 3;");
    instant.expr = TIDE_SLICE(ALL);
    expect_error(instant, TIDE_ERR_INVALID, "not supported as instant queries");
    expect_error(params_of("sum by (k) (rate(" ALL " | json [1m]))"), TIDE_ERR_INVALID,
                 "pipeline error: 'JSONParserErr'");
    expect_error(params_of("rate(" ALL "[290y] offset 290y)"), TIDE_ERR_INVALID, "out of range");
}

static void test_metric_query__matches_series_with_empty_labels(void **state)
{
#define BY_E "(e) (count_over_time({app=\"a\"} | logfmt e [30s]))"
    (void)state;
    add_few();
    expect("sum by " BY_E, "{e=\"\"} 1 2 _;");
    expect("sum by " BY_E " / avg by " BY_E " > bool 0", "{} 1 1 _;");
}

static void test_logql_function__is_an_instant_vector_in_promql(void **state)
{
    static const char *const cases[][2] = {
        {"logql(`" A "`) / 0", "{} +Inf +Inf _;"},
        {"logql(`" A " / 0`)", "{} NaN NaN _;"},
        {"logql(`1 + 1`) * time() > bool 0", "{} 1 1 1;"},
        {"sum_over_time(logql(`" A "`)[30s:10s])", "{} 1 6 2;"},
        {"logql(`sum by (e) (count_over_time({app=\"a\"} | logfmt --keep-empty [30s]))`)",
         "{} 1 2 _;"},
        {"logql(`" ALL "`)",
         "in logql(): logql() needs a metric query, such as count_over_time({…}[5m])"}};
    const struct tide_source no_metrics = {0};

    (void)state;
    add_few();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct tide_engine_params params = {.expr = tide_slice_str(cases[i][0]),
                                                  .tenant = TIDE_SLICE("t"),
                                                  .start_ms = T0 / 1000000,
                                                  .end_ms = T0 / 1000000 + 60000,
                                                  .step_ms = 30000};
        struct tide_engine_result *result = NULL;
        const enum tide_err err =
            tide_engine_query(promql, &params, &no_metrics, &limits, &result, &diag);

        assert_string_equal(err == TIDE_OK ? text_of(result) : diag.text, cases[i][1]);
        tide_engine_result_free(result);
        diag.text[0] = '\0';
    }
}

static void count_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    (void)shard;
    (void)why;
    (void)detail;
    ++*(int *)context;
}

static enum tide_err count_series(void *context, struct tide_slice record)
{
    *(int *)context += record.ptr[0] != TIDE__RECORD_STATS;
    return TIDE_OK;
}

/* The querier reads a missing shard elsewhere, so its entries would count twice. */
static void test_job__returns_nothing_of_a_missing_shard(void **state)
{
    static const uint32_t shards[] = {0, 1, 3};
    const struct tide_logs_local local = {&fake.source, promql};
    struct tide__request request = {.kind = TIDE__AGGREGATE,
                                    .expr = TIDE_SLICE("rate(" ALL "[30s])"),
                                    .start_ns = T0,
                                    .step_ns = 30 * S,
                                    .step_count = 3};
    static int missing; /* `limits` outlives this function. */

    (void)state;
    add_few();
    limits.missing = count_missing;
    limits.missing_context = &missing;
    for (int i = 0; i < 4; i++) { /* The last two find results in the cache. */
        int series = 0;
        struct tide__task task = {&local, &request};
        const struct tide_job job = {.tenant = TIDE_SLICE("t"),
                                     .shards = shards,
                                     .shard_count = 3,
                                     .limits = &limits,
                                     .sink = {count_series, &series}};

        fake.loses_shard_0 = i % 2 == 0;
        assert_int_equal(tide_job_execute(&job, (struct tide_job_runner){tide__log_job_run, &task}),
                         TIDE_OK);
        assert_int_equal(series, 2 + i % 2);
        assert_int_equal(missing, i / 2 + 1);
    }
}

static void test_query__keeps_to_its_limits(void **state)
{
    const char *by_value = "sum by (v) (count_over_time(" ALL " | logfmt [5m]))";

    (void)state;
    add_random(2000);
    limits.series_max = 2;
    tide_logs_result_free(query(&(struct tide_logs_params){
        .tenant = TIDE_SLICE("t"),
        .instant = true,
        .start_ns = T0 + 300 * S,
        .expr = TIDE_SLICE("sum by (k) (count_over_time(" ALL " | logfmt [5m]))")}));
    expect_error(params_of(by_value), TIDE_ERR_LIMIT, "limit on series");
    limits.series_max = 0;
    limits.memory_bytes_max = 20000;
    expect_error(params_of(by_value), TIDE_ERR_LIMIT, "memory");
    expect_error(params_of(ALL), TIDE_ERR_LIMIT, "memory");
    limits.memory_bytes_max = 0;
    limits.canceled = true;
    expect_error(params_of(by_value), TIDE_ERR_CANCELED, "");
    expect_error(params_of(ALL), TIDE_ERR_CANCELED, "");
    limits.canceled = false;
    fake.scan_err = TIDE_ERR_UNAVAILABLE;
    expect_error(params_of(by_value), TIDE_ERR_UNAVAILABLE, "the source fails");
}

/* A matrix of all series and steps would have 8 MB. */
static void test_metric_query__is_split_into_intervals(void **state)
{
    struct tide_logs_params params = params_of("count(count_over_time(" ALL " | logfmt [2s]))");
    struct tide_logs_result *result;

    (void)state;
    for (int i = -1; i < 1000; i++)
        fake_add(&fake, 0, T0 + i * S, "id=%d", i);
    params.step_ns = S;
    params.end_ns = T0 + 999 * S;
    limits.memory_bytes_max = 6u << 20;
    result = query(&params);
    assert_int_equal(result->metric->series[0].count, 1000);
    for (size_t i = 0; i < 1000; i++)
        assert_true(result->metric->series[0].values[i] == 2);
    assert_true(limits.memory_peak_bytes < 3u << 20);
    tide_logs_result_free(result);
}

/* ---- Indexes and tenants ---- */

/* Prints volumes as `{a="b"} streams entries bytes [bytes of steps];`, then texts. Frees the
 * result. */
static void expect_index(enum tide_err err, struct tide_logs_result *const *out,
                         const char *expected)
{
    struct tide_buf text = {0};

    assert_int_equal(err, TIDE_OK);
    for (size_t i = 0; i < (*out)->volume_count; i++) {
        const struct tide_logs_volume *v = &(*out)->volumes[i];

        tide_labels_print(v->labels, &text);
        tide_buf_printf(&text, " %d %d %d", (int)v->streams, (int)v->entries, (int)v->bytes);
        for (size_t s = 0; s < v->step_count; s++)
            tide_buf_printf(&text, " [%d]", (int)v->step_bytes[s]);
        tide_buf_byte(&text, ';');
    }
    for (size_t i = 0; i < (*out)->text_count; i++)
        tide_buf_printf(&text, "%.*s;", TIDE_SLICE_ARGS((*out)->texts[i]));
    tide_buf_byte(&text, '\0');
    assert_string_equal((const char *)text.ptr, expected);
    tide_buf_deinit(&text);
    tide_logs_result_free(*out);
}

static void test_indexes__give_labels_volumes_and_plans(void **state)
{
    const struct tide_slice names[] = {TIDE_SLICE("x"), TIDE_SLICE("app")};
    struct tide_logs_volume_params volume = {.key = TIDE_LOGS_BY_STREAM};
    struct tide_logs_params params = params_of("");
    struct tide_logs_result *r;

    (void)state;
    add_few();
    expect_index(tide_logs_labels(engine, &params, TIDE_SLICE(""), &limits, &r, NULL), &r,
                 "app;pod;");
    expect_index(tide_logs_labels(engine, &params, TIDE_SLICE("pod"), &limits, &r, NULL), &r,
                 "0;1;");
    expect_index(
        tide_logs_volumes(engine, &params, &volume, &limits, &r, NULL), &r,
        "{app=\"a\", pod=\"0\"} 1 2 15;{app=\"a\", pod=\"1\"} 1 1 8;{app=\"b\", pod=\"0\"} 1 2 8;");
    volume.key = TIDE_LOGS_BY_VALUES;
    expect_index(tide_logs_volumes(engine, &params, &volume, &limits, &r, NULL), &r, "{} 3 5 31;");
    volume = (struct tide_logs_volume_params){TIDE_LOGS_BY_VALUES, names, 2, true, false};
    expect_index(tide_logs_volumes(engine, &params, &volume, &limits, &r, NULL), &r,
                 "{app=\"a\"} 2 3 23 [15] [8];{app=\"b\"} 1 2 8 [3] [5];");
    volume.key = TIDE_LOGS_BY_NAME;
    expect_index(tide_logs_volumes(engine, &params, &volume, &limits, &r, NULL), &r,
                 "{app=\"\"} 3 5 31 [18] [13];");
    params =
        params_of("sum(rate({app=\"a\"} |= \"x\" [1s] offset 40s)) / avg(rate({app=\"c\"}[1s]))");
    expect_index(tide_logs_explain(engine, &params, &limits, &r, NULL), &r,
                 "{} 1 2 15;{} 0 0 0;sum(rate({app=\"a\"} |= \"x\" [1s] offset "
                 "40s));rate({app=\"c\"}[1s]);");
}

static void test_federation__labels_the_streams_of_each_tenant(void **state)
{
    struct tide_logs_params params = params_of(
        "sum by (__tenant_id__) (count_over_time({app=\"b\", __tenant_id__!=\"u\"}[30s]))");
    struct tide_logs_result *r;

    (void)state;
    add_few();
    params.tenant = TIDE_SLICE("v|u|t|v");
    expect_params(&params, "{__tenant_id__=\"t\"} _ 1 1;{__tenant_id__=\"v\"} _ 1 1;");
    params.expr = TIDE_SLICE("{app=\"b\"} | __tenant_id__!=\"t\"");
    r = query(&params);
    assert_int_equal(r->hit_count, 4);
    assert_true(tide_slice_eq(r->hits[0].stream.pairs[0].value, TIDE_SLICE("v")));
    tide_logs_result_free(r);
    expect_index(tide_logs_labels(engine, &params, TIDE_SLICE(""), &limits, &r, NULL), &r,
                 "__tenant_id__;app;pod;");
    expect_index(tide_logs_labels(engine, &params, TIDE_SLICE("__tenant_id__"), &limits, &r, NULL),
                 &r, "t;u;v;");
}

/* ---- Live tail ---- */

/* Polls until nothing is left, and counts how often each line "N …" is delivered. */
static size_t drain(struct tide_logs_tail *tail, uint8_t *delivered)
{
    size_t count = 0;

    for (bool more = true; more;) {
        struct tide_logs_result *result;

        assert_int_equal(tide_logs_tail_poll(tail, &limits, &result, &more, NULL), TIDE_OK);
        for (size_t i = 0; i < result->hit_count; i++, count++) {
            int64_t number;

            assert_true(tide_number_parse_i64(result->hits[i].line, &number));
            assert_true(i == 0 || result->hits[i - 1].time_ns <= result->hits[i].time_ns);
            delivered[number]++;
        }
        tide_logs_result_free(result);
    }
    return count;
}

static void test_tail__delivers_late_entries_and_bursts_once(void **state)
{
    static uint8_t delivered[FAKE_ENTRIES_MAX];
    struct tide_logs_params params = params_of(ALL " | drop pod");
    struct tide_logs_tail *tail;
    struct tide_logs_result *result;
    bool more;

    (void)state;
    for (int i = 0; i < 5; i++)
        fake_add(&fake, 0, T0 + 10 + i, "%d", i);
    params.limit = 2;
    assert_int_equal(tide_logs_tail_new(engine, &params, &tail, NULL), TIDE_OK);
    assert_int_equal(drain(tail, delivered), 2);
    assert_int_equal(drain(tail, delivered), 0);
    fake_add(&fake, 0, T0 - 1, "5");
    fake_add(&fake, 0, T0, "6");
    fake_add(&fake, 1, T0, "6"); /* The same after the pipeline, but another entry. */
    fake.scan_err = TIDE_ERR_UNAVAILABLE;
    assert_int_equal(tide_logs_tail_poll(tail, &limits, &result, &more, NULL),
                     TIDE_ERR_UNAVAILABLE);
    fake.scan_err = TIDE_OK;
    assert_int_equal(drain(tail, delivered), 2);
    assert_memory_equal(delivered, "\0\0\0\1\1\0\2", 7);
    for (int i = 7; i < 5500; i++) /* More than a page has one timestamp. */
        fake_add(&fake, 2, T0 + (i < 5200 ? 100 : i), "%d", i);
    assert_int_equal(drain(tail, delivered), 5500 - 7);
    for (int i = 7; i < 5500; i++)
        assert_int_equal(delivered[i], 1);
    tide_logs_tail_free(tail);
}

/* Six tenants make more entries than a tail remembers otherwise. */
static void test_tail__remembers_entries_until_their_time_has_passed(void **state)
{
    static uint8_t delivered[FAKE_ENTRIES_MAX];
    struct tide_logs_params params = params_of(ALL);
    struct tide_logs_tail *tail;

    (void)state;
    params.tenant = TIDE_SLICE("t|u|v|w|x|y");
    assert_int_equal(tide_logs_tail_new(engine, &params, &tail, NULL), TIDE_OK);
    assert_int_equal(drain(tail, delivered), 0);
    for (int i = 0; i < 8400; i++)
        fake_add(&fake, 0, INT64_MAX / 2 + i, "%d", i);
    assert_int_equal(drain(tail, delivered), 6 * 8400);
    fake.count = 0; /* A head no longer returns them, */
    assert_int_equal(drain(tail, delivered), 0);
    fake.count = 100; /* but a block does. */
    for (size_t i = 0; i < fake.count; i++)
        fake.entries[i].received_ms = INT64_MAX;
    assert_int_equal(drain(tail, delivered), 0);
    tide_logs_tail_free(tail);
}

/* ---- Failures ---- */

static enum tide_err run_kind(size_t kind, struct tide_logs_result **out)
{
    static const char *const exprs[] = {
        ALL " | logfmt", "1 / stdvar_over_time(" ALL " | logfmt | unwrap v [1m])",
        "quantile_over_time(0.5, " ALL
        " | logfmt | unwrap v [1m]) or absent_over_time({app=\"c\"}[1m])",
        "rate_counter(" ALL " | logfmt | unwrap v [1m])"};
    struct tide_logs_params params = params_of(exprs[kind % COUNT_OF(exprs)]);
    struct tide_logs_tail *tail = NULL;
    enum tide_err err;
    bool more;

    params.tenant = TIDE_SLICE("t|u");
    params.threads_max = 1;
    params.limit = 2;
    if (kind < 4)
        return try_query(&params, out);
    if (kind == 5)
        return tide_logs_explain(engine, &params, &limits, out, NULL);
    params.expr = TIDE_SLICE(ALL);
    params.sample_bytes = kind == 8;
    if (kind >= 7)
        return tide_logs_patterns(engine, &params, &limits, out, NULL);
    if (kind == 6)
        return tide_logs_labels(engine, &params, TIDE_SLICE(""), &limits, out, NULL);
    err = tide_logs_tail_new(engine, &params, &tail, NULL);
    if (err == TIDE_OK)
        err = tide_logs_tail_poll(tail, &limits, out, &more, NULL);
    tide_logs_tail_free(tail);
    return err;
}

static void test_query__survives_each_failed_allocation(void **state)
{
    (void)state;
    add_few();
    for (size_t kind = 0; kind < 9; kind++) {
        const long live = tide_test_mem_live();
        bool fired = true;

        for (int nth = 1; fired; nth++) {
            struct tide_logs_result *result = NULL;
            enum tide_err err;

            assert_int_equal(run_kind(kind, &result), TIDE_OK); /* It fills the cache. */
            tide_logs_result_free(result);
            result = NULL;
            tide_test_mem_fail_nth(nth);
            err = run_kind(kind, &result);
            fired = tide_test_mem_fired();
            if (err != TIDE_OK && (!fired || err != TIDE_ERR_NO_MEMORY))
                fail_msg("kind %zu, allocation %d: %s", kind, nth, tide_err_name(err));
            tide_logs_result_free(result);
            tide_engine_cache_clear(promql);
            assert_int_equal(tide_test_mem_live(), live);
            assert_int_equal(limits.memory_bytes, 0);
        }
    }
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(test_log_query__agrees_with_sorting),
        TEST(test_log_query__stops_when_its_entries_are_certain),
        TEST(test_range_aggregation__agrees_with_a_plain_evaluator),
        TEST(test_metric_query__has_the_operators_of_logql),
        TEST(test_metric_query__matches_series_with_empty_labels),
        TEST(test_logql_function__is_an_instant_vector_in_promql),
        TEST(test_job__returns_nothing_of_a_missing_shard),
        TEST(test_query__keeps_to_its_limits),
        TEST(test_metric_query__is_split_into_intervals),
        TEST(test_indexes__give_labels_volumes_and_plans),
        TEST(test_federation__labels_the_streams_of_each_tenant),
        TEST(test_tail__delivers_late_entries_and_bursts_once),
        TEST(test_tail__remembers_entries_until_their_time_has_passed),
        TEST(test_query__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
