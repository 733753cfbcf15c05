/* The list of running queries, canceling one by its id, and the memory that all of them share. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_querier.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static const struct tide_label pairs[] = {{TEXT("__name__"), TEXT("x")}};
static const int64_t times_ms[] = {1000, 2000, 3000};
static const double values[] = {1, 2.5, -3};
static const struct memory_series series[] = {{pairs, 1, times_ms, values, 3}};

static struct memory_source memory;
static struct service service;

/* A selection that goes on until its query is given up. */
static enum tide_err endless(void *context, const struct tide_select *select,
                             struct tide_query_limits *limits, struct tide_series_set **out,
                             struct tide_diag *diag)
{
    const struct timespec pause = {.tv_nsec = 2000000};
    enum tide_err err = TIDE_OK;

    (void)context;
    (void)select;
    (void)out;
    (void)diag;
    while (err == TIDE_OK) {
        nanosleep(&pause, NULL);
        err = tide_query_check(limits);
    }
    return err;
}

static int setup(void **state)
{
    (void)state;
    memory_source_init(&memory, series, 1);
    service_start(&service, &memory, (struct tide_querier_options){.bounds.timeout_ms = 0});
    return 0;
}

static int setup_endless(void **state)
{
    (void)state;
    memory_source_init(&memory, series, 1);
    memory.source.select = endless;
    service_start(&service, &memory, (struct tide_querier_options){.bounds.timeout_ms = 0});
    return 0;
}

static int setup_little_memory(void **state)
{
    (void)state;
    memory_source_init(&memory, series, 1);
    service_start(&service, &memory, (struct tide_querier_options){.total_memory_bytes_max = 100});
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    service_stop(&service);
    return 0;
}

/* A query leaves the list shortly after its response. */
static void wait_until_idle(void)
{
    int tries = 0;

    do {
        assert_true(tries++ < 10000);
        assert_int_equal(service_get(&service, "/api/v1/status/active_queries"), 200);
    } while (strcmp(service.body, "{\"status\":\"success\",\"data\":[]}") != 0);
}

struct asker {
    struct service service;
    const char *path;
    int status;
};

static void *ask(void *context)
{
    struct asker *asker = context;

    asker->status = service_get(&asker->service, asker->path);
    return NULL;
}

/* The id of the one query that runs, once it does. */
static unsigned long wait_for_query(void)
{
    const struct timespec pause = {.tv_nsec = 5000000};
    const char *id;

    for (int i = 0; i < 2000; i++) {
        assert_int_equal(service_get(&service, "/api/v1/status/active_queries"), 200);
        id = strstr(service.body, "\"id\":\"");
        /* It waits for its thread at first. */
        if (id != NULL && strstr(service.body, "\"state\":\"running\"") != NULL)
            return strtoul(id + 6, NULL, 10);
        nanosleep(&pause, NULL);
    }
    fail_msg("the query is not in the list");
    return 0;
}

static void cancels(const char *query_path, const char *call, const char *method)
{
    struct asker asker = {.service = service, .path = query_path};
    pthread_t thread;
    char path[128];

    asker.service.body = NULL;
    assert_int_equal(pthread_create(&thread, NULL, ask, &asker), 0);
    snprintf(path, sizeof(path), "/api/v1/status/active_queries/%lu", wait_for_query());
    assert_non_null(strstr(service.body, call));
    assert_non_null(strstr(service.body, "\"tenant\":\"t\""));
    assert_non_null(strstr(service.body, "\"query\":\"x\""));

    /* Not for others to see or to end. */
    assert_int_equal(service_request(&service, "GET", "other", "/api/v1/status/active_queries"),
                     200);
    assert_string_equal(service.body, "{\"status\":\"success\",\"data\":[]}");
    assert_int_equal(service_request(&service, method, "other", path), 404);
    assert_int_equal(service_request(&service, method, NULL, "/api/v1/status/active_queries/99999"),
                     404);
    assert_int_equal(service_request(&service, method, NULL, "/api/v1/status/active_queries/a"),
                     404);

    assert_int_equal(service_request(&service, method, NULL, path), 200);
    pthread_join(thread, NULL);
    assert_int_equal(asker.status, 503);
    assert_non_null(strstr(asker.service.body, "\"errorType\":\"canceled\""));
    free(asker.service.body);
    wait_until_idle();
    assert_int_equal(service_request(&service, method, NULL, path), 404);
}

static void test_active_queries__are_listed_and_canceled(void **state)
{
    (void)state;
    cancels("/api/v1/query?query=x&time=2", "\"endpoint\":\"/api/v1/query\"", "DELETE");
    cancels("/api/v1/query_range?query=x&start=1&end=2&step=1",
            "\"endpoint\":\"/api/v1/query_range\"", "POST");
    cancels("/api/v1/series?match[]=x", "\"endpoint\":\"/api/v1/series\"", "POST");
}

/* The one query thread is busy: the next one waits, and can be ended where it stands. */
static void test_waiting_queries__are_listed_and_canceled(void **state)
{
    struct asker running = {.service = service, .path = "/api/v1/query?query=x&time=2"};
    struct asker waiting = {.service = service, .path = "/api/v1/query?query=waits&time=2"};
    const struct timespec pause = {.tv_nsec = 5000000};
    unsigned long first, second = 0;
    pthread_t threads[2];
    char path[128];

    (void)state;
    running.service.body = waiting.service.body = NULL;
    assert_int_equal(pthread_create(&threads[0], NULL, ask, &running), 0);
    first = wait_for_query();
    assert_non_null(strstr(service.body, "\"state\":\"running\""));
    assert_int_equal(pthread_create(&threads[1], NULL, ask, &waiting), 0);
    for (int i = 0; i < 2000 && second == 0; i++) {
        const char *at;

        assert_int_equal(service_get(&service, "/api/v1/status/active_queries"), 200);
        at = strstr(service.body, "},{\"id\":\"");
        if (at != NULL)
            second = strtoul(at + 9, NULL, 10);
        nanosleep(&pause, NULL);
    }
    assert_true(second > first);
    assert_non_null(strstr(
        service.body,
        "\"query\":\"waits\",\"address\":\"127.0.0.1\",\"rangeEnd\":\"2\",\"state\":\"waiting\""));
    assert_int_equal(service_request(&service, "GET", "other", "/api/v1/status/active_queries"),
                     200);
    assert_string_equal(service.body, "{\"status\":\"success\",\"data\":[]}");

    snprintf(path, sizeof(path), "/api/v1/status/active_queries/%lu", second);
    assert_int_equal(service_request(&service, "DELETE", "other", path), 404);
    assert_int_equal(service_request(&service, "DELETE", NULL, path), 200);
    pthread_join(threads[1], NULL);
    assert_int_equal(waiting.status, 503);
    assert_non_null(strstr(waiting.service.body, "\"errorType\":\"canceled\""));
    assert_non_null(strstr(waiting.service.body, "in the queue"));
    assert_int_equal(service_request(&service, "DELETE", NULL, path), 404);

    snprintf(path, sizeof(path), "/api/v1/status/active_queries/%lu", first);
    assert_int_equal(service_request(&service, "DELETE", NULL, path), 200);
    pthread_join(threads[0], NULL);
    assert_int_equal(running.status, 503);
    free(running.service.body);
    free(waiting.service.body);
    wait_until_idle();
}

/* How far test_beginning_queries__are_canceled() is. */
static _Atomic enum stage { IDLE, TAKEN, ASKED } stage;

/* Holds the query between the queue and the list of running queries until it is to be canceled. */
static enum tide_err slow_tenant(const struct tide_http_exchange *x, struct tide_slice *out,
                                 struct tide_diag *diag)
{
    const struct timespec pause = {.tv_nsec = 50000000};
    enum stage idle = IDLE;

    if (tide_slice_eq(tide_http_path(x), TIDE_SLICE("/api/v1/query"))) {
        if (atomic_compare_exchange_strong(&stage, &idle, TAKEN))
            while (stage != ASKED)
                nanosleep(&pause, NULL);
    } else {
        stage = ASKED;
    }
    return service_tenant(x, out, diag);
}

static void test_beginning_queries__are_canceled(void **state)
{
    const struct timespec pause = {.tv_nsec = 1000000};
    struct asker asker = {.path = "/api/v1/query?query=x&time=2"};
    pthread_t thread;

    (void)state;
    memory_source_init(&memory, series, 1);
    memory.source.select = endless;
    service_start(&service, &memory, (struct tide_querier_options){.tenant = slow_tenant});
    asker.service = service;
    assert_int_equal(pthread_create(&thread, NULL, ask, &asker), 0);
    while (stage != TAKEN)
        nanosleep(&pause, NULL);
    assert_true(tide_http_is_running(service.server, TIDE_HTTP_POOL_QUERY, 1, 3600000));
    assert_false(
        tide_http_is_running(service.server, TIDE_HTTP_POOL_QUERY, 1, 0)); /* Not just now. */
    assert_int_equal(service_request(&service, "DELETE", NULL, "/api/v1/status/active_queries/1"),
                     200);
    pthread_join(thread, NULL);
    assert_int_equal(asker.status, 503);
    assert_non_null(strstr(asker.service.body, "\"errorType\":\"canceled\""));
    free(asker.service.body);
    service_stop(&service);
}

/* The one query thread is busy for longer than the next one is to take. */
static void test_waiting_queries__end_at_their_timeout(void **state)
{
    struct asker running = {.service = service, .path = "/api/v1/query?query=x&time=2"};
    char path[128];
    pthread_t thread;

    (void)state;
    running.service.body = NULL;
    assert_int_equal(pthread_create(&thread, NULL, ask, &running), 0);
    snprintf(path, sizeof(path), "/api/v1/status/active_queries/%lu", wait_for_query());
    service_expect_part(&service, "/api/v1/query?query=1&timeout=200ms", 503,
                        "\"timeout\",\"error\":\"query timed out in query queue");
    service_expect_part(&service, "/api/v1/query?query=1&timeout=0.2", 503,
                        "\"timeout\",\"error\":\"query timed out in query queue");
    assert_int_equal(service_request(&service, "DELETE", NULL, path), 200);
    pthread_join(thread, NULL);
    free(running.service.body);
    wait_until_idle();
}

/* Where /metrics and other calls work, they would wait for the locks that these hold up. */
static void test_active_queries__are_canceled_without_waiting_for_work(void **state)
{
    const struct tide_http_route *routes = service.routes.list;
    const size_t count = service.routes.count;
    size_t found = 0;

    (void)state;
    for (size_t i = 0; i < count; i++)
        if (strstr(routes[i].path, "/active_queries") != NULL) {
            assert_int_equal(routes[i].pool, TIDE_HTTP_POOL_PROBE);
            found++;
        }
    assert_int_equal(found, 2);
}

/* The list of expensive queries outlives them, and no budget counts it. */
static void test_top_queries__have_short_texts(void **state)
{
    struct tide_buf path = {0};

    (void)state;
    tide_buf_str(&path, "/api/v1/label/");
    for (int i = 0; i < 10000; i++)
        tide_buf_str(&path, "%ff");
    tide_buf_str(&path, "/values");
    tide_buf_byte(&path, 0);
    assert_int_equal(service_get(&service, (const char *)path.ptr), 400);
    tide_buf_deinit(&path);
    /* The only query thread has finished that call when it responds to this one. */
    assert_int_equal(service_get(&service, "/api/v1/labels"), 200);
    service_expect_part(&service, "/api/v1/status/top_queries", 200, "/api/v1/label/%ff%ff");
    assert_true(strlen(service.body) < 2000);
}

static void test_memory__over_the_budget_of_all_a_query_gets_its_bill(void **state)
{
    (void)state;
    service_expect_part(&service, "/api/v1/query?query=x&time=2", 422, "\"execution\"");
    assert_non_null(strstr(service.body, "query exceeded the memory limit: it held 0.0 MiB "
                                         "of 16.0 (query.max_memory_per_query) and asked for "));
    assert_non_null(strstr(service.body, "(query.max_total_memory)"));
    service_expect_part(&service, "/api/v1/series?match[]=x", 422, "(query.max_total_memory)");
    wait_until_idle();
    assert_int_equal(atomic_load(&service.querier->budget.memory_bytes), 0);
}

static void test_memory__is_given_back(void **state)
{
    (void)state;
    service_expect_part(&service, "/api/v1/query?query=x&time=2", 200, "2.5");
    service_expect_part(&service, "/api/v1/labels", 200, "__name__");
    service_expect_part(&service, "/api/v1/series?match[]=x", 200, "__name__");
    service_expect_part(&service, "/api/v1/metadata", 200, "success");
    service_expect_part(&service, "/api/v1/status/tsdb", 200, "__name__");
    wait_until_idle();
    assert_int_equal(atomic_load(&service.querier->budget.memory_bytes), 0);
}

/* Lists that a call gathers count for the budget of all, too. */
static void test_memory__of_lists_is_charged(void **state)
{
    (void)state;
    service_expect_part(&service, "/api/v1/labels", 422, "(query.max_total_memory)");
    service_expect_part(&service, "/api/v1/status/tsdb", 422, "(query.max_total_memory)");
    memory.metadata = (const struct tide_metadata[]){{.metric = TEXT("x"), .help = TEXT("h")}};
    memory.metadata_count = 1;
    service_expect_part(&service, "/api/v1/metadata", 422, "(query.max_total_memory)");
    wait_until_idle();
    assert_int_equal(atomic_load(&service.querier->budget.memory_bytes), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_waiting_queries__end_at_their_timeout, setup_endless,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_active_queries__are_listed_and_canceled, setup_endless,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_waiting_queries__are_listed_and_canceled,
                                        setup_endless, teardown),
        cmocka_unit_test(test_beginning_queries__are_canceled),
        cmocka_unit_test_setup_teardown(test_active_queries__are_canceled_without_waiting_for_work,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_top_queries__have_short_texts, setup, teardown),
        cmocka_unit_test_setup_teardown(test_memory__over_the_budget_of_all_a_query_gets_its_bill,
                                        setup_little_memory, teardown),
        cmocka_unit_test_setup_teardown(test_memory__is_given_back, setup, teardown),
        cmocka_unit_test_setup_teardown(test_memory__of_lists_is_charged, setup_little_memory,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
