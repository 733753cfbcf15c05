/* Metric usage: what is recorded, how the records of several processes are merged, and the API
 * response. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "metric_usage_private.h"
#include "support_querier.h"

#include "tide/base/clock.h"
#include "tide/promql/parse.h"
#include "tide/proto/proto.h"

#include <stdio.h>

/* ---- One KV entry in memory ---- */

struct world {
    struct tide_buf value;
    uint64_t version;
    int others; /* So often another process is quicker. */
};

static enum tide_err put(void *context, struct tide_slice key, struct tide_slice value,
                         uint64_t seen, uint64_t *version, struct tide_diag *diag)
{
    struct world *w = context;

    (void)diag;
    assert_true(tide_slice_eq(key, TIDE_SLICE("usage/t")));
    if (w->others > 0) {
        w->others--;
        return TIDE_ERR_CONFLICT;
    }
    assert_int_equal(seen, w->version);
    tide_buf_reset(&w->value);
    tide_buf_slice(&w->value, value);
    *version = ++w->version;
    return tide_buf_ok(&w->value);
}

static enum tide_err get(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag)
{
    struct world *w = context;
    const struct tide_kv_entry kv_entry = {key, tide_buf_view(&w->value), w->version};

    (void)diag;
    if (w->version > 0)
        sink(sink_context, &kv_entry);
    return TIDE_OK;
}

static struct tide_metric_usage *begin(struct world *w)
{
    const struct tide_kv kv = {.context = w, .put = put, .get = get};
    struct tide_metric_usage *usage;

    assert_int_equal(tide_metric_usage_new(&kv, &usage), TIDE_OK);
    return usage;
}

static void ask_tenants(struct tide_metric_usage *usage, const char *tenants, const char *selector)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_promql query;

    assert_int_equal(tide_promql_parse_selector(tide_slice_str(selector), arena, &query, NULL),
                     TIDE_OK);
    tide_metric_usage_record(usage, tide_slice_str(tenants), &query.root->u.selector);
    tide_promql_release(&query);
    tide_arena_free(arena);
}

static void ask(struct tide_metric_usage *usage, const char *selector)
{
    ask_tenants(usage, "t", selector);
}

/* Expects these patterns in the KV entry, with a blank after each. */
static void expect(struct tide_metric_usage *usage, const char *patterns)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf text = {0};
    enum tide_err err;
    const Usage__Metrics *metrics =
        tide__metric_usage_read(usage, TIDE_SLICE("t"), arena, &err, NULL);

    assert_int_equal(err, TIDE_OK);
    for (size_t i = 0; metrics != NULL && i < metrics->n_uses; i++) {
        tide_buf_slice(&text, tide_proto_slice(metrics->uses[i]->pattern));
        tide_buf_byte(&text, ' ');
    }
    tide_buf_byte(&text, 0);
    assert_string_equal((const char *)text.ptr, patterns);
    tide_buf_deinit(&text);
    tide_arena_free(arena);
}

/* ---- Tests ---- */

static void test_metric_usage__notes_names_and_patterns(void **state)
{
    struct world w = {0};
    struct tide_metric_usage *usage = begin(&w);

    (void)state;
    ask(usage, "up{job=\"a\"}");
    ask(usage, "{__name__=~\"b|a\"}");
    ask(usage, "{__name__=~\"node_.*\"}");
    ask(usage, "{__name__=~\".+\"}");
    ask(usage, "{__name__!=\"x\",job=\"a\"}");
    ask(usage, "browsed{__ignore_usage__=\"\"}");
    expect(usage, "");
    tide__metric_usage_write(usage);
    expect(usage, "=a =b =up ~node_.* ");
    assert_int_equal(w.version, 1);
    ask(usage, "up");
    tide__metric_usage_write(usage);
    assert_int_equal(w.version, 1); /* Once a day is enough. */
    tide_metric_usage_free(usage);
    tide_buf_deinit(&w.value);
}

static void test_metric_usage__processes_add_to_one_list(void **state)
{
    struct world w = {.others = 2};
    struct tide_metric_usage *one = begin(&w), *other = begin(&w);

    (void)state;
    ask(one, "b");
    ask(one, "d");
    ask(other, "a");
    ask(other, "d");
    ask(other, "e");
    tide__metric_usage_write(one);
    tide__metric_usage_write(other);
    expect(one, "=a =b =d =e ");
    w.others = 100; /* Nothing can be written now. What was noted is written later. */
    ask(one, "c");
    tide__metric_usage_write(one);
    w.others = 0;
    tide__metric_usage_write(one);
    expect(other, "=a =b =c =d =e ");
    tide_metric_usage_free(one);
    tide_metric_usage_free(other);
    tide_buf_deinit(&w.value);
}

/* Returns since when the list is complete. */
static int64_t complete_since(struct tide_metric_usage *usage, size_t *count)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err;
    const Usage__Metrics *metrics =
        tide__metric_usage_read(usage, TIDE_SLICE("t"), arena, &err, NULL);
    const int64_t since_ms = metrics->since_ms;

    *count = metrics->n_uses;
    tide_arena_free(arena);
    return since_ms;
}

static void test_metric_usage__tenants_without_data_get_no_document(void **state)
{
    struct world w = {0};
    struct tide_metric_usage *usage = begin(&w);

    (void)state;
    ask_tenants(usage, "t|t", "a");
    tide__metric_usage_write(usage);
    assert_int_equal(w.version, 0);
    ask(usage, "b");
    tide__metric_usage_write(usage);
    expect(usage, "=b ");
    ask_tenants(usage, "t|t", "c");
    tide__metric_usage_write(usage);
    expect(usage, "=b =c ");
    tide_metric_usage_free(usage);
    tide_buf_deinit(&w.value);
}

static void test_metric_usage__says_if_the_list_lacks_some(void **state)
{
    struct world w = {0};
    struct tide_metric_usage *usage = begin(&w);
    int64_t first_ms, then_ms;
    size_t count;

    (void)state;
    ask(usage, "up");
    tide__metric_usage_write(usage);
    first_ms = complete_since(usage, &count);
    for (int i = 0; i < 60000; i++) {
        char name[32];

        snprintf(name, sizeof(name), "metric_%d", i);
        ask(usage, name);
    }
    tide__metric_usage_write(usage);
    then_ms = complete_since(usage, &count);
    assert_true(then_ms > first_ms);
    assert_in_range(count, 1, 50000);
    ask(usage, "another"); /* There is room again. */
    tide__metric_usage_write(usage);
    assert_true(complete_since(usage, &count) >= then_ms);
    tide_metric_usage_free(usage);
    tide_buf_deinit(&w.value);
}

static void test_unused_metrics__begins_with_those_without_queries(void **state)
{
    static const struct tide_label x[] = {{TEXT("__name__"), TEXT("x")}};
    static const struct tide_label y[] = {{TEXT("__name__"), TEXT("y_total")}};
    static const struct tide_label z[] = {{TEXT("__name__"), TEXT("z")}};
    static const int64_t time_ms = 1000;
    static const double value = 1;
    static const struct memory_series series[] = {
        {x, 1, &time_ms, &value, 1}, {y, 1, &time_ms, &value, 1}, {z, 1, &time_ms, &value, 1}};
    const char path[] = "/api/v1/status/unused_metrics";
    struct world w = {0};
    struct memory_source memory;
    struct service service;
    struct tide_metric_usage *usage = begin(&w);

    (void)state;
    memory_source_init(&memory, series, 3);
    service_start(&service, &memory, (struct tide_querier_options){.usage = usage});
    service_expect_part(&service, path, 200,
                        "\"metrics\":[{\"name\":\"x\",\"series\":1},"
                        "{\"name\":\"y_total\",\"series\":1},{\"name\":\"z\",\"series\":1}]");
    tide__metric_usage_write(usage);
    assert_int_equal(w.version, 1); /* The list has begun. */
    ask(usage, "x");
    ask(usage, "{__name__=~\".*_total\"}");
    tide__metric_usage_write(usage);
    service_expect_part(&service, path, 200,
                        "\"metrics\":[{\"name\":\"z\",\"series\":1},"
                        "{\"name\":\"x\",\"series\":1,\"lastQuery\":\"2");
    service_expect_part(
        &service, "/api/v1/status/unused_metrics?limit=1", 200,
        "\"metrics\":[{\"name\":\"z\",\"series\":1}]},\"warnings\":[\"results truncated");
    service_stop(&service);
    tide_metric_usage_free(usage);
    tide_buf_deinit(&w.value);
}

/* Another Prometheus depends on what it federates, although it sends no query. */
static void test_unused_metrics__federation_is_a_use(void **state)
{
    static const struct tide_label x[] = {{TEXT("__name__"), TEXT("x")}};
    const int64_t time_ms = tide_clock_wall_ms() - 1000;
    const double value = 1;
    const struct memory_series series = {x, 1, &time_ms, &value, 1};
    struct world w = {0};
    struct memory_source memory;
    struct service service;
    struct tide_metric_usage *usage = begin(&w);

    (void)state;
    memory_source_init(&memory, &series, 1);
    service_start(&service, &memory,
                  (struct tide_querier_options){.usage = usage, .bounds.lookback_ms = 300000});
    service_expect_part(&service, "/federate?match[]=x&match[]=missing", 200, "x{");
    tide__metric_usage_write(usage);
    expect(usage, "=x ");
    service_stop(&service);
    tide_metric_usage_free(usage);
    tide_buf_deinit(&w.value);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_metric_usage__notes_names_and_patterns),
        cmocka_unit_test(test_metric_usage__processes_add_to_one_list),
        cmocka_unit_test(test_metric_usage__tenants_without_data_get_no_document),
        cmocka_unit_test(test_metric_usage__says_if_the_list_lacks_some),
        cmocka_unit_test(test_unused_metrics__begins_with_those_without_queries),
        cmocka_unit_test(test_unused_metrics__federation_is_a_use),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
