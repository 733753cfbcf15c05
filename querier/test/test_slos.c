/* /api/v1/slos over the series that rules of objectives record. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_querier.h"

#include <math.h>

#define METRIC(name)                                                                               \
    {                                                                                              \
        TEXT("__name__"), TEXT(name)                                                               \
    }
#define SLO(id, service, name)                                                                     \
    {TEXT("sloth_id"), TEXT(id)}, {TEXT("sloth_service"), TEXT(service)},                          \
    {                                                                                              \
        TEXT("sloth_slo"), TEXT(name)                                                              \
    }

static const struct tide_label objective[] = {
    METRIC("slo:objective:ratio"), SLO("s-a", "s", "a"), {TEXT("team"), TEXT("web")}};
/* One for each cluster: the worst one counts. */
static const struct tide_label remaining_1[] = {METRIC("slo:period_error_budget_remaining:ratio"),
                                                {TEXT("cluster"), TEXT("1")},
                                                SLO("s-a", "s", "a")};
static const struct tide_label remaining_2[] = {METRIC("slo:period_error_budget_remaining:ratio"),
                                                {TEXT("cluster"), TEXT("2")},
                                                SLO("s-a", "s", "a")};
static const struct tide_label ratio_1[] = {
    METRIC("slo:sli_error:ratio_rate5m"), {TEXT("cluster"), TEXT("1")}, SLO("s-a", "s", "a")};
static const struct tide_label ratio_2[] = {
    METRIC("slo:sli_error:ratio_rate5m"), {TEXT("cluster"), TEXT("2")}, SLO("s-a", "s", "a")};
static const struct tide_label alert[] = {METRIC("ALERTS"),
                                          {TEXT("alertname"), TEXT("Burn")},
                                          {TEXT("alertstate"), TEXT("firing")},
                                          SLO("s-a", "s", "a")};
static const struct tide_label other[] = {METRIC("slo:objective:ratio"), SLO("s-b", "s", "b")};
/* Rules that are not complete, and another metric. */
static const struct tide_label lone[] = {METRIC("slo:error_budget:ratio"), SLO("s-c", "s", "c")};
static const struct tide_label foreign[] = {METRIC("x"), SLO("s-d", "s", "d")};

static const int64_t times_ms[] = {1000};
static const double high[] = {0.99}, low[] = {0.25};

#define SERIES(pairs, values)                                                                      \
    {                                                                                              \
        pairs, sizeof(pairs) / sizeof((pairs)[0]), times_ms, values, 1                             \
    }
static const struct memory_series series[] = {
    SERIES(other, low),   SERIES(remaining_1, high), SERIES(remaining_2, low),
    SERIES(ratio_1, low), SERIES(ratio_2, high),     SERIES(objective, high),
    SERIES(alert, high),  SERIES(lone, low),         SERIES(foreign, low)};

static void test_slos__shows_the_worst_of_each_objective(void **state)
{
    struct memory_source memory;
    struct service service;

    (void)state;
    memory_source_init(&memory, series, sizeof(series) / sizeof(series[0]));
    service_start(&service, &memory, (struct tide_querier_options){.bounds.timeout_ms = 0});
    service_expect(
        &service, "/api/v1/slos?time=2", 200,
        "{\"status\":\"success\",\"data\":{\"slos\":["
        "{\"id\":\"s-a\",\"service\":\"s\",\"name\":\"a\",\"labels\":{\"team\":\"web\"},"
        "\"objective\":0.99,\"errorBudget\":null,\"days\":null,\"budgetRemaining\":0.25,"
        "\"currentBurnRate\":null,\"periodBurnRate\":null,\"periodCovered\":null,"
        "\"errorRatios\":{\"5m\":0.99},\"alerts\":[{\"name\":\"Burn\",\"severity\":\"\"}]},"
        "{\"id\":\"s-b\",\"service\":\"s\",\"name\":\"b\",\"labels\":{},"
        "\"objective\":0.25,\"errorBudget\":null,\"days\":null,\"budgetRemaining\":null,"
        "\"currentBurnRate\":null,\"periodBurnRate\":null,\"periodCovered\":null,"
        "\"errorRatios\":{},\"alerts\":[]}]}}");
    memory.err = TIDE_ERR_IO;
    assert_int_equal(service_get(&service, "/api/v1/slos"), 500);
    service_stop(&service);
}

/* Every objective has a budget. One of its clusters has no events, and so no number. */
static void test_slos__keeps_objectives_apart(void **state)
{
    static const char *const ids[] = {"s-a", "s-b", "s-c", "s-d"};
    static const char *const metrics[] = {
        "slo:period_error_budget_remaining:ratio", "slo:objective:ratio",
        "slo:period_error_budget_remaining:ratio", "slo:current_burn_rate:ratio",
        "slo:current_burn_rate:ratio"};
    static const char *const clusters[] = {"1", "1", "2", "1", "2"};
    static const double values[] = {NAN, 0.99, 0.25, NAN, 2};
    struct tide_label pairs[20][3];
    struct memory_series all[20];
    struct memory_source memory;
    struct service service;

    (void)state;
    for (size_t i = 0; i < 20; i++) {
        pairs[i][0] = (struct tide_label){TEXT("__name__"), tide_slice_str(metrics[i % 5])};
        pairs[i][1] = (struct tide_label){TEXT("cluster"), tide_slice_str(clusters[i % 5])};
        pairs[i][2] = (struct tide_label){TEXT("sloth_id"), tide_slice_str(ids[i / 5])};
        all[i] = (struct memory_series){pairs[i], 3, times_ms, &values[i % 5], 1};
    }
    memory_source_init(&memory, all, 20);
    service_start(&service, &memory, (struct tide_querier_options){.bounds.timeout_ms = 0});
    assert_int_equal(service_get(&service, "/api/v1/slos?time=2"), 200);
    for (size_t i = 0; i < 4; i++) {
        const char *found = strstr(service.body, ids[i]);

        assert_non_null(found);
        assert_null(strstr(found + 1, ids[i]));
        found = strstr(found, "\"budgetRemaining\":");
        assert_non_null(found);
        assert_memory_equal(found, "\"budgetRemaining\":0.25,\"currentBurnRate\":2,", 43);
    }
    service_stop(&service);
}

static void test_slos__warn_of_a_missing_bucket(void **state)
{
    static const struct tide_label threshold[] = {METRIC("slo:latency_threshold:seconds"),
                                                  SLO("s-a", "s", "a")};
    static const struct tide_label bucket[] = {METRIC("slo:latency_bucket:seconds"),
                                               SLO("s-a", "s", "a")};
    static const double bounds[] = {0.25, 0.1, 0};
    static const char *const texts[] = {
        "\"alerts\":[]}",
        "\"warning\":\"No bucket ends at 0.25, so the next lower one is used: events above 0.1 ",
        "\"warning\":\"The histogram has series without a bucket at or below 0.25."};

    (void)state;
    for (size_t i = 0; i < 3; i++) {
        const struct memory_series all[] = {SERIES(bucket, &bounds[i]), SERIES(threshold, low),
                                            SERIES(objective, high)};
        struct memory_source memory;
        struct service service;

        memory_source_init(&memory, all, 3);
        service_start(&service, &memory, (struct tide_querier_options){.bounds.timeout_ms = 0});
        assert_int_equal(service_get(&service, "/api/v1/slos?time=2"), 200);
        assert_non_null(strstr(service.body, texts[i]));
        service_stop(&service);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_slos__shows_the_worst_of_each_objective),
        cmocka_unit_test(test_slos__keeps_objectives_apart),
        cmocka_unit_test(test_slos__warn_of_a_missing_bucket),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
