/* Lists of queries and canceling in a cluster, where the request also goes to other queriers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_querier.h"

static const struct tide_label pairs[] = {{TEXT("__name__"), TEXT("x")}};
static const int64_t times_ms[] = {1000};
static const double values[] = {1};
static const struct memory_series series[] = {{pairs, 1, times_ms, values, 1}};

static struct memory_source memory;
static struct service service;
/* The responses of the other processes. */
static struct tide_querier_lists peer_responses;

static void response(void *context, struct tide_http_exchange *x,
                     const struct tide_querier_list_request *list_request, struct tide_buf *own)
{
    struct tide_slice arrays[4] = {tide_buf_view(own)};
    struct tide_querier_lists lists = peer_responses;

    (void)context;
    for (size_t i = 0; i < peer_responses.array_count; i++)
        arrays[i + 1] = peer_responses.arrays[i];
    lists.about = list_request->about;
    lists.item = list_request->item;
    lists.arrays = arrays;
    lists.array_count++;
    tide_querier_lists_respond(x, &lists);
    tide_buf_deinit(own);
}

static const struct tide_querier_peers others = {
    .process = 0xab, .address = "q1:9009", .response = response};

static int setup(void **state)
{
    (void)state;
    memory_source_init(&memory, series, 1);
    service_start(&service, &memory, (struct tide_querier_options){.others = &others});
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    service_stop(&service);
    return 0;
}

static void test_query_lists__joins_the_lists_of_all_processes(void **state)
{
    const struct tide_slice arrays[] = {TIDE_SLICE("[{\"a\":1},{\"a\":2}]"), TIDE_SLICE("[]"),
                                        TIDE_SLICE("[{\"a\":3}]")};
    const char *const silent[] = {"q7:9009"};

    (void)state;
    peer_responses = (struct tide_querier_lists){.arrays = arrays, .array_count = 3};
    service_expect(&service, "/api/v1/status/active_queries", 200,
                   "{\"status\":\"success\",\"data\":[{\"a\":1},{\"a\":2},{\"a\":3}]}");
    peer_responses = (struct tide_querier_lists){.silent = silent, .silent_count = 1};
    service_expect(
        &service, "/api/v1/status/active_queries", 200,
        "{\"status\":\"success\",\"data\":[],\"warnings\":[\"q7:9009 did not respond, so its "
        "queries are missing\"]}");
    peer_responses = (struct tide_querier_lists){.failure = "no \"way\""};
    assert_int_equal(service_get(&service, "/api/v1/query?query=x&time=1"), 200);
    /* The only query thread has finished that call when it responds to this one. */
    assert_int_equal(service_get(&service, "/api/v1/labels"), 200);
    service_expect_part(&service, "/api/v1/status/top_queries", 200,
                        "{\"status\":\"success\",\"data\":[{\"process\":\"q1:9009\",\"tenant\":");
    assert_non_null(strstr(service.body, "\"only this process has responded: no \\\"way\\\"\""));
}

static void test_query_lists__a_query_may_be_canceled_elsewhere(void **state)
{
    const char path[] = "/api/v1/status/active_queries/cd-7";
    const struct tide_slice found = TIDE_SLICE("[\"cd-7\"]");
    const char *const silent[] = {"q7:9009"};

    (void)state;
    peer_responses = (struct tide_querier_lists){.arrays = &found, .array_count = 1};
    assert_int_equal(service_request(&service, "DELETE", NULL, path), 200);
    assert_string_equal(service.body, "{\"status\":\"success\",\"data\":{\"id\":\"cd-7\"}}");
    peer_responses = (struct tide_querier_lists){.array_count = 0};
    assert_int_equal(service_request(&service, "DELETE", NULL, path), 404);
    peer_responses = (struct tide_querier_lists){.silent = silent, .silent_count = 1};
    assert_int_equal(service_request(&service, "DELETE", NULL, path), 503);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_query_lists__joins_the_lists_of_all_processes, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_query_lists__a_query_may_be_canceled_elsewhere, setup,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
