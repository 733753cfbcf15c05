/* Queries over a source in memory. Results are compared as text, or with a plain evaluator. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_plain.h"
#include "support_rounds.h"
#include "support_shortcuts.h"
#include "support_source.h"

#include "job_private.h"

#include "tide/base/mem.h"
#include "tide/traceengine/read_ops.h"

#include <stdio.h>
#include <stdlib.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define MS INT64_C(1000000)
#define S (1000 * MS)

static struct fake_traces fake;
static struct tide_traces_local local;
static struct tide_traces_engine *engine;
static struct tide_arena *arena;
static struct tide_query_limits limits;
static struct tide_traces_params params;
static struct tide_traces_result *result;
static struct tide_diag diag;

/* ---- Three traces ---- */

static struct tide_slice keep(struct tide_buf *bytes)
{
    const struct tide_slice copy = tide_arena_copy(arena, tide_buf_view(bytes));

    tide_buf_deinit(bytes);
    return copy;
}

static struct tide_slice attribute(const char *key, const char *value)
{
    struct tide_attribute_value packed = {TIDE_ATTRIBUTE_STRING, .bytes = tide_slice_str(value)};
    struct tide_buf out = {0};
    int64_t integer;

    if (tide_number_parse_i64(packed.bytes, &integer))
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_INT, .integer = integer};
    tide_attribute_pack(&out, tide_slice_str(key), &packed);
    return keep(&out);
}

static struct tide_span span_of(uint64_t id, uint64_t parent, int64_t start_ms, int64_t duration_ms,
                                const char *service, const char *name)
{
    static const struct tide_span_scope scope = {.name = {(const uint8_t *)"lib", 3}};
    struct tide_span_resource *resource = tide_arena_new_array(arena, 1, sizeof(*resource));

    resource->attributes = attribute("service.name", service);
    resource->service = tide_slice_str(service);
    return (struct tide_span){.id = id,
                              .parent_id = parent,
                              .start_ns = start_ms * MS,
                              .duration_ns = duration_ms * MS,
                              .resource = resource,
                              .scope = &scope,
                              .name = tide_slice_str(name),
                              .kind = parent == 0 ? TIDE_SPAN_KIND_SERVER : TIDE_SPAN_KIND_CLIENT};
}

static int set_up(void **state)
{
    static struct tide_span spans[6];
    static const struct tide_trace traces[] = {{.id = {0, 3}, .spans = spans, .span_count = 1},
                                               {.id = {0, 2}, .spans = spans + 1, .span_count = 2},
                                               {.id = {0, 1}, .spans = spans + 3, .span_count = 3}};
    struct tide_buf events = {0};

    (void)state;
    arena = tide_arena_new(0);
    spans[0] = span_of(6, 9, 30000, 8, "db", "query");
    spans[1] = span_of(4, 0, 20000, 300, "web", "GET");
    spans[2] = span_of(5, 4, 20100, 4, "db", "query");
    spans[3] = span_of(1, 0, 10000, 100, "web", "GET");
    spans[4] = span_of(2, 1, 10001, 200, "api", "call");
    spans[5] = span_of(3, 2, 10002, 2, "db", "query");
    spans[1].attributes = attribute("code", "500");
    spans[1].status = TIDE_SPAN_STATUS_ERROR;
    spans[3].attributes = attribute("code", "200");
    spans[5].attributes = attribute("table", "users");
    tide_span_event_pack(&events, spans[2].start_ns,
                         &(struct tide_span_event){spans[2].start_ns, TIDE_SLICE("retry"),
                                                   attribute("why", "lock"), 0});
    spans[2].events = keep(&events);
    fake_init(&fake, traces, COUNT(traces), 1);
    local.source = &fake.source;
    limits = (struct tide_query_limits){0};
    params = (struct tide_traces_params){.tenant = TIDE_SLICE("t"), .end_ns = 40 * S};
    assert_int_equal(tide_thread_pool_new(3, &local.pool), TIDE_OK);
    assert_int_equal(
        tide_traces_engine_new(&(struct tide_traces_engine_options){.local = local}, &engine),
        TIDE_OK);
    return 0;
}

/* Frees the last result, and prepares the next query. */
static void begin(const char *expr)
{
    tide_traces_result_free(result);
    result = NULL;
    assert_int_equal(limits.memory_bytes, 0);
    limits.series = 0;
    diag.text[0] = '\0';
    params.expr = tide_slice_str(expr);
}

static int tear_down(void **state)
{
    (void)state;
    begin("");
    tide_traces_engine_free(engine);
    tide_thread_pool_free(local.pool);
    tide_arena_free(arena);
    return 0;
}

/* ---- Results as text ---- */

static char shown[4096];

TIDE_PRINTF(1, 2) static void show(const char *format, ...)
{
    const size_t len = strlen(shown);
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(shown + len, sizeof(shown) - len, format, arguments);
    va_end(arguments);
}

static void show_attributes(struct tide_slice attributes)
{
    struct tide_reader in = tide_reader(attributes);
    char room[TIDE_TRACEQL_TEXT_BYTES];

    for (struct tide_attribute it; tide_attribute_next(&in, &it);) {
        const struct tide_slice text =
            tide_traceql_value_text(tide_traceql_value_of(&it.value), room);

        show(" %.*s=%.*s", TIDE_SLICE_ARGS(it.key), TIDE_SLICE_ARGS(text));
    }
}

static void show_summary(const struct tide_traces_summary *summary)
{
    show("#%d", (int)summary->id.lo);
    for (const struct tide_traces_span_set *set = summary->sets;
         set < summary->sets + summary->set_count; set++) {
        show(" [%u", set->matched);
        show_attributes(set->attributes);
        for (size_t i = 0; i < set->span_count; i++) {
            show(" (%d", (int)set->spans[i].id);
            show_attributes(set->spans[i].attributes);
            show(")");
        }
        show("]");
    }
    show(";");
}

static const char *text_of(enum tide_err err)
{
    shown[0] = '\0';
    if (err != TIDE_OK)
        return diag.text;
    for (size_t i = 0; i < result->summary_count; i++)
        show_summary(&result->summaries[i]);
    for (size_t i = 0; i < result->operation_count; i++)
        show("%.*s %.*s %d;", TIDE_SLICE_ARGS(result->operations[i].service),
             TIDE_SLICE_ARGS(result->operations[i].name), result->operations[i].kind);
    for (size_t i = 0; i < result->dependency_count; i++)
        show("%.*s>%.*s %d;", TIDE_SLICE_ARGS(result->dependencies[i].parent),
             TIDE_SLICE_ARGS(result->dependencies[i].child),
             (int)result->dependencies[i].call_count);
    for (size_t i = 0; i < result->tag_count; i++)
        show("%s %.*s;",
             result->tags[i].type != NULL ? result->tags[i].type
                                          : tide_traces_tag_scope_name(result->tags[i].scope),
             TIDE_SLICE_ARGS(result->tags[i].text));
    for (size_t i = 0; i < result->series_count; i++) {
        const struct tide_traces_series *series = &result->series[i];

        show_attributes(series->labels);
        for (size_t k = 0; k < series->sample_count; k++)
            show(" %.3g@%d", series->samples[k].value, (int)(series->samples[k].time_ms / 1000));
        for (size_t k = 0; k < series->exemplar_count; k++)
            show(" #%d:%.3g", (int)series->exemplars[k].trace_id.lo, series->exemplars[k].value);
        show(";");
    }
    show("%s", result->is_partial ? "…" : "");
    return shown;
}

static const char *search(const char *expr, uint32_t limit)
{
    begin(expr);
    return text_of(tide_traces_search(
        engine, &params, &(struct tide_traces_search){.limit = limit, .spans_per_set_max = 2},
        &limits, &result, &diag));
}

static const char *jaeger(struct tide_traces_criteria filter, const char *key, const char *value)
{
    const struct tide_attribute tag = {tide_slice_str(key),
                                       {TIDE_ATTRIBUTE_STRING, .bytes = tide_slice_str(value)}};

    filter.tags = &tag;
    filter.tag_count = tag.key.len > 0;
    begin("");
    return text_of(tide_traces_search(engine, &params,
                                      &(struct tide_traces_search){&filter, 10, 0, true}, &limits,
                                      &result, &diag));
}

static const char *names(const char *expr, unsigned scopes, uint32_t limit)
{
    begin(expr);
    return text_of(tide_traces_tag_names(engine, &params, scopes, limit, &limits, &result, &diag));
}

static const char *values(const char *expr, const char *tag, uint32_t limit)
{
    begin(expr);
    return text_of(tide_traces_tag_values(engine, &params, tide_slice_str(tag), limit, &limits,
                                          &result, &diag));
}

/* A step of 0 makes it an instant query. */
static const char *metrics(const char *expr, int64_t step_ns)
{
    begin(expr);
    return text_of(tide_traces_metrics(engine, &params,
                                       &(struct tide_traces_metrics){step_ns, step_ns == 0, 0},
                                       &limits, &result, &diag));
}

static const char *lookup(uint64_t id)
{
    begin("");
    return text_of(tide_traces_lookup(engine, &params, (struct tide_trace_id){0, id}, &limits,
                                      &result, &diag));
}

static const char *dependencies(void)
{
    begin("");
    return text_of(tide_traces_dependencies(engine, &params, &limits, &result, &diag));
}

static void assert_trace_equal(const struct tide_trace *a, const struct tide_trace *b)
{
    assert_true(tide_trace_id_eq(a->id, b->id));
    assert_int_equal(a->span_count, b->span_count);
    for (size_t i = 0; i < a->span_count; i++)
        assert_int_equal(tide_span_compare(&a->spans[i], &b->spans[i]), 0);
}

/* ---- Tests ---- */

static bool has_sets(const struct tide_traces_summary *summary, struct plain_sets expected)
{
    int found = 0;

    for (size_t i = 0; i < summary->set_count; i++) {
        unsigned mask = 0;

        for (size_t k = 0; k < summary->sets[i].span_count; k++)
            mask |= 1u << (summary->sets[i].spans[k].start_ns - summary->start_ns) / MS;
        for (int k = 0; k < expected.count; k++)
            found += expected.masks[k] == mask;
    }
    return found == expected.count && summary->set_count == (size_t)found;
}

/* Returns the number of matching traces, and sets the number of spans in each. */
static size_t check_search(const char *expr, uint32_t limit, double *span_counts)
{
    size_t count = 0;

    begin(expr);
    if (tide_traces_search(engine, &params,
                           &(struct tide_traces_search){.limit = limit, .spans_per_set_max = 100},
                           &limits, &result, &diag) != TIDE_OK)
        fail_msg("%s: %s", expr, diag.text);
    for (int t = 0; t < PLAIN_TRACES; t++) {
        const struct plain_sets expected = plain_evaluate(t);

        for (int i = 0; i < expected.count; i++)
            span_counts[t] += __builtin_popcount(expected.masks[i]);
        if (expected.count == 0 || count == limit)
            continue;
        if (count == result->summary_count || result->summaries[count].id.lo != (uint64_t)t + 1 ||
            !has_sets(&result->summaries[count], expected))
            fail_msg("%s: trace %d differs", expr, t + 1);
        count++;
    }
    if (count != result->summary_count)
        fail_msg("%s: too many traces", expr);
    return count;
}

static void test_search__agrees_with_a_plain_evaluator(void **state)
{
    const char *wanted = getenv("TRACEQL_QUERIES");
    const long count = wanted != NULL ? strtol(wanted, NULL, 10) : TEST_INPUT_ROUNDS(10000);
    long nonempty = 0;

    (void)state;
    plain_seed(34);
    for (long i = 0; i < count; i++) {
        double span_counts[PLAIN_TRACES] = {0};
        char counting[17000];
        const char *expr;

        if (i % 20 == 0) {
            tide_arena_reset(arena);
            fake_init(&fake, plain_traces(arena), PLAIN_TRACES, 1 + (size_t)i / 20 % 3);
        }
        expr = plain_query();
        params.threads_max = i % 16 == 0 ? 3 : 1;
        params.start_ns = 0;
        params.end_ns = INT64_MAX;
        nonempty += check_search(expr, i % 5 == 0 ? 2 : 100, span_counts) > 0;
        if (i % 8 != 0)
            continue;
        /* Each step has one trace. */
        (void)snprintf(counting, sizeof(counting), "%s | count_over_time()", expr);
        params.start_ns = 1100 * MS;
        params.end_ns = PLAIN_TRACES * S + 100 * MS;
        (void)metrics(counting, 100 * MS);
        assert_int_equal(result->series_count, 1);
        for (size_t t = 0; t < PLAIN_TRACES; t++) {
            const struct tide_traces_sample *sample =
                &result->series[0].samples[(PLAIN_TRACES - 1 - t) * 10];
            /* The first span of a trace is at the edge, and belongs to the step before. */
            const double first =
                t + 1 < PLAIN_TRACES ? sample[-1].value : span_counts[t] - sample->value;

            if (first + sample->value != span_counts[t] || first < 0 || first > 1)
                fail_msg("%s: trace %zu differs", counting, t + 1);
        }
    }
    print_message("%ld of %ld queries have a result\n", nonempty, count);
    assert_true(nonempty > count * 2 / 3);
}

static void test_search__returns_summaries_with_span_sets(void **state)
{
    const struct tide_traces_summary *summary;

    (void)state;
    assert_string_equal(search("", 10), "#3 [1 (6)];#2 [2 (4) (5)];#1 [3 (1) (2)];");
    summary = &result->summaries[2];
    assert_true(summary->start_ns == 10 * S && summary->duration_ns == 201 * MS &&
                summary->has_root);
    assert_true(tide_slice_eq(summary->root_service, TIDE_SLICE("web")) &&
                tide_slice_eq(summary->root_name, TIDE_SLICE("GET")));
    assert_true(summary->span_count == 3 && summary->service_count == 3 &&
                summary->orphan_count == 0);
    assert_true(tide_slice_eq(summary->services[0].service, TIDE_SLICE("api")));
    assert_true(result->summaries[1].error_count == 1 &&
                result->summaries[1].services[1].error_count == 1);
    assert_true(!result->summaries[0].has_root && result->summaries[0].orphan_count == 1);
    assert_string_equal(
        search("{ span.code > 300 } | select(status, resource.service.name, .none)", 10),
        "#2 [1 (4 code=500 status=error service.name=web)];");
    assert_string_equal(
        search("{ rootName = `GET` } | by(kind) | count() > 1 | avg(duration) > 1ms", 10),
        "#1 [2 by(kind)=client count()=2 avg(duration)=101000000 (2 kind=client) (3 "
        "kind=client)];");
    assert_string_equal(search("{ event:timeSinceStart = 0s } | select(event.why)", 10),
                        "#2 [1 (5 event:timeSinceStart=0 why=lock)];");
    assert_string_equal(
        search("{ nestedSetParent<0 && true } &>> { duration < 3ms } | select(nestedSetLeft) "
               "with(most_recent=true)",
               10),
        "#1 [2 (1 nestedSetParent=-1 nestedSetLeft=1) (3 nestedSetParent=2 nestedSetLeft=3)];");
    assert_string_equal(search("{} | rate()", 10),
                        "this is a metrics query, and a search needs span sets");
    assert_string_equal(search("{}", 0), "the limit must be from 1 to 100000");
}

static void test_search__reads_only_what_it_needs(void **state)
{
    (void)state;
    params.threads_max = 1;
    assert_string_equal(search("{ name = `GET` }", 1), "#2 [1 (4)];");
    assert_true(result->stats.parts == 2 && result->stats.traces == 1);
    assert_string_equal(search("{ trace:id = `1` && kind = server }", 5),
                        "#1 [1 (1 kind=server)];");
    assert_true(result->stats.parts == 0 && result->stats.traces == 1);
    assert_string_equal(
        search("{ trace:id =~ `0{15}1|01` && kind = server } || { trace:id = `9` }", 5),
        "#1 [1 (1 kind=server)];");
    (void)search("{ trace:id = `1` || trace:id = `01` } || { trace:id =~ `0000000000000002|9` }",
                 5);
    assert_true(result->stats.parts == 0 && result->stats.traces == 2 &&
                result->summary_count == 2);
    (void)search("{ trace:id = `1` || name = `GET` }", 5);
    assert_true(result->stats.parts > 0 && result->summary_count == 2);
    assert_string_equal(search("{ .table = `orders` } > {}", 5), "");
    assert_int_equal(result->stats.traces, 0);
    params.start_ns = 11 * S;
    assert_string_equal(search("{ trace:id = `1` }", 5), "");
}

static void test_search__takes_the_conditions_of_jaeger(void **state)
{
    const struct tide_traces_criteria any = {0}, db = {.service = TIDE_SLICE("db")};

    (void)state;
    assert_string_equal(jaeger(db, "", ""), "#3;#2;#1;");
    for (size_t i = 0; i < 3; i++)
        assert_trace_equal(&result->traces[i], &fake.traces[i]);
    assert_string_equal(jaeger(any, "code", "500"), "#2;");
    assert_string_equal(jaeger(db, "code", "500"), "");
    assert_string_equal(jaeger(db, "why", "lock"), "#2;");
    assert_string_equal(jaeger(db, "event", "retry"), "#2;");
    assert_string_equal(jaeger(any, "error", "true"), "#2;");
    assert_string_equal(
        jaeger((struct tide_traces_criteria){.name = TIDE_SLICE("GET")}, "error", "false"), "#1;");
    assert_string_equal(jaeger(any, "span.kind", "SERVER"), "#2;#1;");
    assert_string_equal(jaeger(any, "otel.scope.name", "lib"), "#3;#2;#1;");
    assert_string_equal(jaeger(any, "resource.service.name", "api"), "#1;");
    assert_string_equal(jaeger(any, "resource.code", "500"), "");
    assert_string_equal(
        jaeger((struct tide_traces_criteria){.duration_min_ns = 4 * MS, .duration_max_ns = 8 * MS},
               "", ""),
        "#3;#2;");
    params.end_ns = 20100 * MS;
    assert_string_equal(jaeger(db, "", ""), "#1;");
    params.tenant = TIDE_SLICE("a|b|a");
    assert_string_equal(jaeger(db, "", ""), "#1;#1;");
    assert_trace_equal(&result->traces[1], &fake.traces[2]);
}

static void test_lookup__returns_a_trace_of_any_size(void **state)
{
    const size_t count = 6000; /* Several chunks. */
    struct tide_span *spans = tide_arena_new_array(arena, count, sizeof(*spans));
    const struct tide_trace large = {.id = {0, 7}, .spans = spans, .span_count = count};

    (void)state;
    assert_string_equal(lookup(2), "");
    assert_int_equal(result->trace_count, 1);
    assert_trace_equal(result->traces, &fake.traces[1]);
    assert_string_equal(lookup(7), "");
    assert_int_equal(result->trace_count, 0);
    for (size_t i = 0; i < count; i++)
        spans[i] = span_of(i + 1, i, (int64_t)i, 1, "web", "step");
    fake_init(&fake, &large, 1, 1);
    assert_string_equal(lookup(7), "");
    assert_trace_equal(result->traces, &large);
    assert_false(result->traces[0].is_truncated);
    params.per_trace.spans_max = 10;
    assert_string_equal(lookup(7), "");
    assert_true(result->traces[0].is_truncated && result->traces[0].span_count == 10 &&
                result->stats.truncated == 1);
}

static void test_counts__list_operations_and_dependencies(void **state)
{
    (void)state;
    assert_string_equal(
        text_of(tide_traces_operations(engine, &params, TIDE_SLICE(""), &limits, &result, &diag)),
        "api  0;db  0;web  0;");
    tide_traces_result_free(result);
    assert_string_equal(
        text_of(tide_traces_operations(engine, &params, TIDE_SLICE("db"), &limits, &result, &diag)),
        "db query 3;");
    assert_string_equal(dependencies(), "api>db 1;web>api 1;web>db 1;");
    params.start_ns = 10002 * MS;
    params.tenant = TIDE_SLICE("a|b");
    assert_string_equal(dependencies(), "api>db 2;web>db 2;");
}

static void test_tags__are_scoped_filtered_and_bounded(void **state)
{
    (void)state;
    assert_string_equal(names("", 31, 10), "resource service.name;span code;span table;event why;");
    assert_string_equal(names("{ name = `query` }", 1u << TIDE_TRACES_TAGS_SPAN, 10),
                        "span table;");
    assert_string_equal(
        names("", 1u << TIDE_TRACES_TAGS_SPAN | 1u << TIDE_TRACES_TAGS_INTRINSIC, 1),
        "span code;intrinsic duration;…");
    assert_string_equal(values("", "span.code", 10), "int 200;int 500;");
    assert_string_equal(values("", "code", 1), "int 200;…");
    assert_string_equal(values("", "event.\"why\"", 10), "string lock;");
    assert_string_equal(values("{ status = error }", "duration", 10), "duration 300ms;");
    assert_string_equal(values("{ resource.service.name = `db` }", "name", 10), "string query;");
    assert_int_equal(result->stats.traces, 0);
    assert_string_equal(values("{ true }", "resource.service.name", 10),
                        "string api;string db;string web;");
    assert_int_equal(result->stats.traces, 0);
    assert_string_equal(values("{ .code = && status = error && && name = `GET`", ".code", 10),
                        "int 500;");
    assert_string_equal(values("{ status = error || .code = }", "status", 10),
                        "keyword error;keyword unset;");
}

static void test_metrics__compute_each_function(void **state)
{
    (void)state;
    params.start_ns = 15 * S;
    params.end_ns = 25 * S;
    assert_string_equal(metrics("{} | rate()", 10 * S), " __name__=rate 0.1@10 0.3@20 0.2@30;");
    assert_string_equal(metrics("{ false } | rate()", 0), " __name__=rate 0@25;");
    assert_string_equal(metrics("{} | count_over_time() by (span.code)", 10 * S),
                        " span.code=200 1@10 0@20 0@30; span.code=500 0@10 1@20 0@30; "
                        "span.code=nil 0@10 2@20 2@30;");
    params.start_ns = 0;
    params.end_ns = 40 * S;
    assert_string_equal(metrics("{} | min_over_time(duration) by (name, span.code)", 0),
                        " name=GET span.code=200 0.1@40; name=GET span.code=500 0.3@40; name=call "
                        "0.2@40; name=query 0.002@40;");
    assert_string_equal(metrics("{} | max_over_time(duration)", 20 * S),
                        " __name__=max_over_time 0.3@20 0.008@40;");
    assert_string_equal(metrics("{} | sum_over_time(.code)", 0), " __name__=sum_over_time 700@40;");
    assert_string_equal(metrics("{} | avg_over_time(.code)", 0), " __name__=avg_over_time 350@40;");
    assert_string_equal(
        metrics("{ duration > 99ms } | histogram_over_time(duration)", 0),
        " __bucket=0.134217728 1@40; __bucket=0.268435456 1@40; __bucket=0.536870912 1@40;");
    assert_string_equal(metrics("{} | quantile_over_time(.code, 1, .5, 1) by (kind)", 0),
                        " kind=server p=0.5 215@40; kind=server p=1 512@40;");
    assert_string_equal(metrics("{} | quantile_over_time(nestedSetLeft, .25, .8)", 0),
                        " p=0.25 0.972@40; p=0.8 2@40;");
    assert_non_null(strstr(metrics("{} | compare({ status = error }, 1)", 0),
                           " __meta_type=baseline name=query 3@40;"));
    assert_null(strstr(shown, "name=call"));
    assert_non_null(strstr(shown, " __meta_type=selection span.code=500 1@40;"));
    assert_non_null(strstr(shown, " __meta_type=baseline_total name=nil 5@40;"));
    assert_null(strstr(metrics("{} | compare({ status = error }, 1, 1, 2)", 0), "selection"));
    assert_string_equal(metrics("{}", 0),
                        "this is no metrics query: end it with a function such as | rate()");
    assert_string_equal(metrics("{} | rate()", MS),
                        "the query has more than 11000 steps: use a larger step");
    assert_string_equal(metrics("{} | rate()", INT64_MAX),
                        "the step must be above 0, and end before the year 2262");
}

static void test_metrics__apply_operators_and_have_exemplars(void **state)
{
    (void)state;
    params.start_ns = 20 * S;
    assert_string_equal(metrics("{} | count_over_time() by (name) | topk(1)", 20 * S),
                        " name=GET 2@20; name=query 2@40;");
    assert_string_equal(metrics("{} | count_over_time() by (name) > 0 | bottomk(1)", 20 * S),
                        " name=call 1@20; name=query 2@40;");
    assert_string_equal(metrics("{} | max_over_time(duration) < 10ms", 20 * S),
                        " __name__=max_over_time 0.008@40;");
    assert_string_equal(metrics("1 - 2 * 3 / ({} | count_over_time())", 20 * S),
                        " __name__=count_over_time -0.5@20 -2@40;");
    assert_string_equal(
        metrics("({ status = error } | rate() by (name)) / ({} | rate() by (name))", 20 * S),
        " name=GET 0.5@20;");
    assert_string_equal(metrics("({} | rate()) / ({} | rate() by (kind))", 20 * S),
                        " kind=client 2@20 1@40; kind=server 2@20;");
    assert_string_equal(
        metrics("{ kind = server } | max_over_time(duration) with(exemplars=40)", 20 * S),
        " __name__=max_over_time 0.3@20 #1:0.1 #2:0.3;");
    assert_string_equal(metrics("{ kind = server } | count_over_time() with(exemplars=40)", 20 * S),
                        " __name__=count_over_time 2@20 0@40 #1:2 #2:2;");
    assert_string_equal(metrics("{} | quantile_over_time(.code, .5, 1) with(exemplars=40)", 20 * S),
                        " p=0.5 215@20 #1:200; p=1 512@20 #2:500;");
}

static void test_query__keeps_to_its_limits(void **state)
{
    (void)state;
    limits.series_max = 2;
    assert_string_equal(metrics("{} | rate() by (name)", 0), "query exceeded the limit on series");
    assert_string_equal(metrics("{} | quantile_over_time(duration, .1, .2, .3)", 0),
                        "query exceeded the limit on series");
    limits.series_max = 0;
    limits.memory_bytes_max = 600000;
    assert_string_equal(metrics("{} | rate() by (span:id)", 4 * MS),
                        "query exceeded the memory limit");
    limits.canceled = true;
    assert_string_equal(search("{}", 1), "canceled");
}

/* With its id, a query reads one trace and no parts, so only the work on its spans can notice. */
static void test_query__is_canceled_within_a_trace_with_large_values(void **state)
{
    char text[5000] = "";
    struct tide_span spans[2];
    const struct tide_trace trace = {.id = {0, 7}, .spans = spans, .span_count = 2};

    (void)state;
    memset(text, 'x', sizeof(text) - 1);
    spans[0] = span_of(1, 0, 1000, 1, text, "step");
    spans[1] = span_of(2, 1, 1001, 1, "other", "step");
    fake_init(&fake, &trace, 1, 1);
    limits.canceled = true;
    assert_string_equal(lookup(7), "canceled");
    limits.series_max = 1; /* It must not get to the second span. */
    assert_string_equal(metrics("{ trace:id = `7` } | rate() by (resource.service.name)", 0),
                        "canceled");
}

static enum tide_err flush(void *context)
{
    (*(int *)context)++;
    return TIDE_OK;
}

static void test_read_ops__serve_a_request(void **state)
{
    struct tide__traces_request request = {.kind = TIDE__SEARCH,
                                           .expr = TIDE_SLICE("{ kind = server }"),
                                           .end_ns = INT64_MAX,
                                           .per_trace.spans_max = 9,
                                           .per_trace.bytes_max = 999};
    static const uint32_t shard = 0;

    (void)state;
    for (; request.limit < 4; request.limit++) {
        struct tide_buf message = {0}, results = {0};
        struct tide_read_cursor cursor = {0};
        int records = 0;
        struct tide_read_request read = {.arena = arena,
                                         .tenant = TIDE_SLICE("t"),
                                         .shards = &shard,
                                         .shard_count = 1,
                                         .limits = &limits,
                                         .results = &results,
                                         .context = &records,
                                         .flush = flush};

        assert_int_equal(tide__traces_request_write(&request, &message), TIDE_OK);
        read.message = tide_buf_view(&message);
        assert_int_equal(tide_traces_read_ops.open(&local, &read, &cursor, NULL),
                         request.limit == 0 ? TIDE_ERR_CORRUPT : TIDE_OK);
        assert_int_equal(records, request.limit == 0 ? 0 : request.limit == 1 ? 2 : 3);
        tide_buf_deinit(&message);
        tide_buf_deinit(&results);
    }
}

static void test_request__keeps_all_its_members(void **state)
{
    const struct tide__traces_request sent = {TIDE__METRIC,
                                              TIDE_SLICE("a"),
                                              -1,
                                              9,
                                              3,
                                              {4, 5},
                                              true,
                                              {6, 7},
                                              8,
                                              9,
                                              true,
                                              true,
                                              TIDE_SLICE("b"),
                                              TIDE_SLICE("c"),
                                              10,
                                              11,
                                              TIDE_SLICE("\1d\0"),
                                              12,
                                              TIDE_SLICE("e"),
                                              13,
                                              2,
                                              true,
                                              true};
    struct tide__traces_request got;
    struct tide_buf message = {0};

    (void)state;
    assert_int_equal(tide__traces_request_write(&sent, &message), TIDE_OK);
    assert_int_equal(tide__traces_request_read(tide_buf_view(&message), arena, &got), TIDE_OK);
    shown[0] = '\0';
    show("%d %d %d %u %d %d ", got.kind, (int)got.start_ns, (int)got.end_ns, got.threads_max,
         (int)got.per_trace.spans_max, (int)got.per_trace.bytes_max);
    show("%d %d %u %u %d %d ", (int)got.id.hi, (int)got.id.lo, got.limit, got.spans_per_set_max,
         got.whole_traces, got.has_filter);
    show("%d %d %u %u %d ", (int)got.duration_min_ns, (int)got.duration_max_ns, got.scopes,
         got.metric_index, (int)got.step_ns);
    show("%c%c%c%c%c", got.expr.ptr[0], got.service.ptr[0], got.name.ptr[0], got.tags.ptr[1],
         got.tag.ptr[0]);
    assert_string_equal(shown, "6 -1 9 3 4 5 6 7 8 9 1 1 10 11 12 13 2 abcde");
    assert_true(got.reads_expired);
    tide_buf_deinit(&message);
}

static const char *some_query(int choice)
{
    switch (choice) {
    case 0:
        return search("{ name =~ `G.*` } &>> {} | by(name) | count() > 0 | select(event.why)", 1);
    case 1:
        return jaeger((struct tide_traces_criteria){0}, "event", "retry");
    case 2:
        return lookup(1);
    case 3:
        return dependencies();
    case 4:
        return names("{ true && ", 63, 3);
    case 5:
        return values("", "name", 3);
    case 6:
        return metrics("{ status = error } | compare({})", 0);
    default:
        return metrics("({} | quantile_over_time(duration, .5) | topk(1)) * 2 with(exemplars=2)",
                       20 * S);
    }
}

static void test_query__survives_each_failed_allocation(void **state)
{
    (void)state;
    params.threads_max = 1;
    tide_test_mem_fail_in_arenas(true);
    for (int choice = 0; choice < 8; choice++) {
        char expected[sizeof(shown)];
        bool has_failed = true;
        long live;

        (void)snprintf(expected, sizeof(expected), "%s", some_query(choice));
        assert_non_null(result);
        begin("");
        live = tide_test_mem_live();
        for (int nth = 1; has_failed; nth++) {
            const char *text;

            tide_test_mem_fail_nth(nth);
            text = some_query(choice);
            has_failed = tide_test_mem_fired();
            assert_string_equal(text, has_failed && result == NULL ? "out of memory" : expected);
            begin("");
            assert_int_equal(tide_test_mem_live(), live);
        }
    }
    tide_test_mem_fail_in_arenas(false);
}

static void test_shortcuts__do_not_change_results(void **state)
{
    unsigned found = 0;

    (void)state;
    for (uint64_t seed = 1; seed <= 30; seed++)
        found += shortcuts_check(seed, 15);
    assert_in_range(found, 200, 430);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_search__agrees_with_a_plain_evaluator),
        TEST(test_search__returns_summaries_with_span_sets),
        TEST(test_search__reads_only_what_it_needs),
        TEST(test_search__takes_the_conditions_of_jaeger),
        TEST(test_lookup__returns_a_trace_of_any_size),
        TEST(test_counts__list_operations_and_dependencies),
        TEST(test_tags__are_scoped_filtered_and_bounded),
        TEST(test_metrics__compute_each_function),
        TEST(test_metrics__apply_operators_and_have_exemplars),
        TEST(test_shortcuts__do_not_change_results),
        TEST(test_query__keeps_to_its_limits),
        TEST(test_query__is_canceled_within_a_trace_with_large_values),
        TEST(test_read_ops__serve_a_request),
        TEST(test_request__keeps_all_its_members),
        TEST(test_query__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
