/* Shards that do not respond: queries are retried until they do, or report the missing shards. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_querier.h"

#include "tide/base/clock.h"

#include <stdio.h>
#include <stdlib.h>

static const struct tide_label pairs[] = {{TEXT("__name__"), TEXT("x")}};
static const int64_t times_ms[] = {1000, 2000, 3000};
static const double values[] = {1, 2.5, -3};
static const struct memory_series series[] = {{pairs, 1, times_ms, values, 3}};
static const struct tide_metadata metadata[] = {{.metric = TEXT("x"), .help = TEXT("h")}};

static struct memory_source memory;
static struct service service;

static int setup(void **state)
{
    (void)state;
    memory_source_init(&memory, series, 1);
    memory.metadata = metadata;
    memory.metadata_count = 1;
    service_start(&service, &memory, (struct tide_querier_options){.bounds.samples_max = 3});
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    service_stop(&service);
    return 0;
}

static void refuse(enum tide_err err, unsigned failures)
{
    pthread_mutex_lock(&memory.lock);
    memory.err = err;
    memory.failures = failures;
    memory.calls = 0;
    pthread_mutex_unlock(&memory.lock);
}

static void lose(size_t count)
{
    pthread_mutex_lock(&memory.lock);
    memory.missing[0] = 7;
    memory.missing[1] = 2;
    memory.missing_count = count;
    memory.calls = 0;
    pthread_mutex_unlock(&memory.lock);
}

#define CALLS                                                                                      \
    {"/api/v1/query?query=x&time=2", "2.5"}, {"/api/v1/series?match[]=x", "__name__"},             \
        {"/api/v1/query_range?query=x&start=1&end=3&step=1", "2.5"},                               \
        {"/api/v1/labels", "__name__"},                                                            \
    {                                                                                              \
        "/api/v1/label/__name__/values", "\"x\""                                                   \
    }

static void test_retry__until_the_source_answers(void **state)
{
    static const struct {
        const char *path;
        const char *part;
    } calls[] = {CALLS,
                 {"/api/v1/metadata", "\"help\":\"h\""},
                 {"/api/v1/query_exemplars?query=x&start=1&end=3", "success"},
                 {"/api/v1/status/tsdb", "seriesCountByMetricName"}};

    (void)state;
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        refuse(i % 2 == 0 ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_NOT_LEADER, 3);
        service_expect_part(&service, calls[i].path, 200, calls[i].part);
        assert_true(memory.calls >= 4);
        /* What the failed ones have read is not counted against the one that does not fail. */
        service_expect_part(&service, calls[i].path, 200, calls[i].part);
    }
}

static void test_retry__not_after_other_errors(void **state)
{
    (void)state;
    refuse(TIDE_ERR_LIMIT, 1);
    service_expect_part(&service, "/api/v1/query?query=x&time=2", 422, "execution");
    assert_int_equal(memory.calls, 1);
}

/* The client hears what the source says, not that time is up, and a little before it is. */
static void test_retry__no_longer_than_the_deadline(void **state)
{
    const int64_t start_ms = tide_clock_mono_ms();

    (void)state;
    refuse(TIDE_ERR_NOT_LEADER, 0);
    service_expect_part(&service, "/api/v1/query?query=x&time=2&timeout=1500ms", 503,
                        "\"errorType\":\"unavailable\",\"error\":\"the source says no\"");
    assert_true(tide_clock_mono_ms() - start_ms < 20000);
    assert_true(memory.calls >= 3 &&
                memory.calls <= 9); /* The pause grows: 10, 20, 40, 80, … ms. */
}

/* The last attempt may begin just before the deadline, and then fails for lack of time. */
static void test_retry__a_timeout_tells_why_the_query_was_retried(void **state)
{
    static const struct {
        const char *path;
        const char *part;
    } calls[] = {CALLS};

    (void)state;
    memory.later_err = TIDE_ERR_TIMEOUT;
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        refuse(TIDE_ERR_UNAVAILABLE, 1);
        service_expect_part(&service, calls[i].path, 503,
                            "; the previous attempt failed: the source says no\"");
        assert_non_null(strstr(service.body, "\"errorType\":\"timeout\""));
        service_expect_part(&service, calls[i].path, 503, "\"errorType\":\"timeout\"");
        assert_null(strstr(service.body, "attempt"));
    }
}

static void *cancel(void *context)
{
    struct service *with = context;
    const char *id = NULL;
    char path[128];

    while (id == NULL) {
        service_get(with, "/api/v1/status/active_queries");
        id = strstr(with->body, "\"id\":\"");
    }
    (void)snprintf(path, sizeof(path), "/api/v1/status/active_queries/%lu",
                   strtoul(id + 6, NULL, 10));
    service_request(with, "DELETE", NULL, path);
    return NULL;
}

static void test_retry__ends_when_it_is_canceled(void **state)
{
    struct service other = service;
    pthread_t thread;

    (void)state;
    other.body = NULL;
    refuse(TIDE_ERR_UNAVAILABLE, 0);
    assert_int_equal(pthread_create(&thread, NULL, cancel, &other), 0);
    service_expect_part(&service, "/api/v1/query?query=x&time=2", 503,
                        "\"errorType\":\"canceled\"");
    pthread_join(thread, NULL);
    free(other.body);
}

static void test_partial__answers_name_the_shards_that_are_missing(void **state)
{
    static const struct {
        const char *path;
        const char *part;
    } calls[] = {CALLS};
    char path[128];

    (void)state;
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        lose(2);
        (void)snprintf(path, sizeof(path), "%s%cpartial_response=true", calls[i].path,
                       strchr(calls[i].path, '?') == NULL ? '?' : '&');
        service_expect_part(
            &service, path, 200,
            ",\"warnings\":[\"partial response: shard 2 did not respond: temporarily unavailable\","
            "\"partial response: shard 7 did not respond: it has no leader\"]}");
        assert_non_null(strstr(service.body, calls[i].part));
        lose(0);
        service_expect_part(&service, path, 200, calls[i].part);
        assert_null(strstr(service.body, "warnings"));
    }
}

static void test_partial__only_when_asked_for(void **state)
{
    static const char *const values_of[] = {"", "false", "0", "F"};
    char path[128];

    (void)state;
    lose(1);
    for (size_t i = 0; i < sizeof(values_of) / sizeof(values_of[0]); i++) {
        (void)snprintf(path, sizeof(path),
                       "/api/v1/query?query=x&time=2&timeout=2s&partial_response=%s", values_of[i]);
        service_expect_part(&service, path, 503, "shard 7 has no leader");
    }
    service_expect_part(&service, "/api/v1/query?query=x&partial_response=maybe", 400,
                        "invalid parameter \\\"partial_response\\\"");
    service_expect_part(&service, "/api/v1/labels?partial_response=2", 400, "partial_response");
    service_expect_part(&service, "/api/v1/series?match[]=x&partial_response=-", 400,
                        "partial_response");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_retry__until_the_source_answers, setup, teardown),
        cmocka_unit_test_setup_teardown(test_retry__not_after_other_errors, setup, teardown),
        cmocka_unit_test_setup_teardown(test_retry__no_longer_than_the_deadline, setup, teardown),
        cmocka_unit_test_setup_teardown(test_retry__a_timeout_tells_why_the_query_was_retried,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_retry__ends_when_it_is_canceled, setup, teardown),
        cmocka_unit_test_setup_teardown(test_partial__answers_name_the_shards_that_are_missing,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_partial__only_when_asked_for, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
