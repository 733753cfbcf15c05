#include "support_rpc.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <dirent.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

static struct rig rig;

static int start(void **state)
{
    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.pollers = 2});
    return 0;
}

static int stop(void **state)
{
    (void)state;
    rig_stop(&rig);
    return 0;
}

static void test_unary__answers_what_the_handler_says(void **state)
{
    (void)state;
    for (int i = 0; i < 100; i++) {
        struct tide_buf response = {0};
        char text[32];

        snprintf(text, sizeof(text), "message %d", i);
        assert_int_equal(
            rig_call(&rig, "/test.Rig/Echo", tide_slice_str(text), 10000, &response, NULL),
            TIDE_OK);
        assert_true(tide_slice_eq(tide_buf_view(&response), tide_slice_str(text)));
        tide_buf_deinit(&response);
    }
}

static void test_unary__carries_an_empty_message(void **state)
{
    struct tide_buf response = {0};

    (void)state;
    assert_int_equal(
        rig_call(&rig, "/test.Rig/Echo", (struct tide_slice){0}, 10000, &response, NULL), TIDE_OK);
    assert_int_equal(response.len, 0);
    tide_buf_deinit(&response);
}

static void test_unary__carries_large_messages(void **state)
{
    static const size_t sizes[] = {16 << 10, (1 << 20) + 1, 20 << 20};

    (void)state;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct tide_buf request = {0};
        struct tide_buf copy = {0};
        struct tide_buf response = {0};
        uint8_t *bytes = tide_buf_reserve(&request, sizes[i]);

        for (size_t b = 0; b < sizes[i]; b++)
            bytes[b] = (uint8_t)(b * 31 + b / 255);
        request.len = sizes[i];
        tide_buf_slice(&copy, tide_buf_view(&request));
        assert_int_equal(
            tide_rpc_call_wait(rig.channel, "/test.Rig/Echo", &request, 20000, &response, NULL),
            TIDE_OK);
        assert_true(tide_slice_eq(tide_buf_view(&response), tide_buf_view(&copy)));
        tide_buf_deinit(&copy);
        tide_buf_deinit(&response);
    }
}

static void test_unary__carries_each_error_and_its_detail(void **state)
{
    (void)state;
#define TRY(name_, status_, text_)                                                                 \
    {                                                                                              \
        struct tide_buf response = {0};                                                            \
        struct tide_diag diag = {0};                                                               \
                                                                                                   \
        assert_int_equal(                                                                          \
            rig_call(&rig, "/test.Rig/Fail", TIDE_SLICE(#name_), 10000, &response, &diag),         \
            TIDE_ERR_##name_);                                                                     \
        assert_string_equal(diag.text, "detail of " #name_ ": 100 %, \xc3\xa4\n");                 \
        assert_int_equal(response.len, 0);                                                         \
    }
    TIDE_ERR_MAP(TRY)
#undef TRY
}

static void test_unary__cuts_a_long_detail(void **state)
{
    struct tide_buf response = {0};
    struct tide_diag diag = {0};
    char text[600];

    (void)state;
    memset(text, 'x', sizeof(text));
    text[599] = '\0';
    assert_int_equal(
        rig_call(&rig, "/test.Rig/Fail", tide_slice_str(text), 10000, &response, &diag),
        TIDE_ERR_INTERNAL);
    assert_int_equal(strlen(diag.text), 400);
}

static void test_unary__tells_of_an_unknown_method_at_once(void **state)
{
    (void)state;
    for (int i = 0; i < 3; i++) {
        struct tide_buf response = {0};
        struct tide_diag diag = {0};

        assert_int_equal(
            rig_call(&rig, "/test.Rig/Nothing", TIDE_SLICE("x"), 120000, &response, &diag),
            TIDE_ERR_UNSUPPORTED);
        assert_non_null(strstr(diag.text, "/test.Rig/Nothing"));
    }
}

static void test_unary__keeps_the_deadline_and_passes_it_on(void **state)
{
    struct tide_buf response = {0};
    struct tide_reader reader;
    uint64_t left;
    int64_t before, took;
    struct rig own; /* The held call may reach its handler late, when another test runs. */

    (void)state;
    rig_start(&own, &(struct tide_rpc_options){0});
    assert_int_equal(rig_call(&own, "/test.Rig/Echo", TIDE_SLICE("x"), 60000, &response, NULL),
                     TIDE_OK);
    tide_buf_deinit(&response);
    before = tide_clock_mono_ms();
    assert_int_equal(rig_call(&own, "/test.Rig/Hold", TIDE_SLICE("x"), 300, &response, NULL),
                     TIDE_ERR_TIMEOUT);
    took = tide_clock_mono_ms() - before;
    assert_in_range(took, 290, 60000);
    rig_stop(&own); /* With a response that no caller waits for. */

    assert_int_equal(rig_call(&rig, "/test.Rig/Left", TIDE_SLICE("x"), 60000, &response, NULL),
                     TIDE_OK);
    reader = tide_reader(tide_buf_view(&response));
    left = tide_get_u64(&reader);
    assert_in_range(left, 40000, 61000);
    tide_buf_deinit(&response);
    assert_int_equal(rig_call(&rig, "/test.Rig/Left", TIDE_SLICE("x"), INT64_MAX, &response, NULL),
                     TIDE_OK);
    reader = tide_reader(tide_buf_view(&response));
    left = tide_get_u64(&reader);
    assert_true((int64_t)left == INT64_MAX);
    tide_buf_deinit(&response);
    assert_int_equal(rig_call(&rig, "/test.Rig/Echo", TIDE_SLICE("x"), 0, &response, NULL),
                     TIDE_ERR_TIMEOUT);
}

struct outcomes {
    struct rig_gate gate;
    int count[2]; /* OK, others. */
    enum tide_err last;
};

static void remember(void *context, enum tide_err err, const char *detail,
                     struct tide_buf *response)
{
    struct outcomes *outcomes = context;

    (void)response;
    assert_non_null(detail);
    pthread_mutex_lock(&outcomes->gate.lock);
    outcomes->count[err != TIDE_OK]++;
    if (err != TIDE_OK)
        outcomes->last = err;
    pthread_cond_broadcast(&outcomes->gate.cond);
    pthread_mutex_unlock(&outcomes->gate.lock);
}

static void call_async(struct outcomes *outcomes, const char *method)
{
    struct tide_buf request = {0};

    tide_buf_str(&request, "abc");
    tide_rpc_call(rig.channel, method, &request, 20000, remember, outcomes);
    assert_null(request.ptr);
}

static void wait_outcomes(struct outcomes *outcomes, int which, int count)
{
    pthread_mutex_lock(&outcomes->gate.lock);
    while (outcomes->count[which] < count)
        rig_gate_wait(&outcomes->gate);
    pthread_mutex_unlock(&outcomes->gate.lock);
}

static void test_unary__refuses_more_than_allowed_at_once(void **state)
{
    struct outcomes outcomes = {.count = {0}};

    (void)state;
    rig_gate_init(&outcomes.gate);
    for (int i = 0; i < 4; i++)
        call_async(&outcomes, "/test.Rig/Hold");
    rig_wait_held(&rig, 4);
    call_async(&outcomes, "/test.Rig/Hold");
    wait_outcomes(&outcomes, 1, 1);
    assert_int_equal(outcomes.last, TIDE_ERR_LIMIT);
    rig_release(&rig);
    wait_outcomes(&outcomes, 0, 4);
    assert_int_equal(outcomes.count[1], 1);
    /* The slots are free again. */
    call_async(&outcomes, "/test.Rig/Hold");
    rig_wait_held(&rig, 1);
    rig_release(&rig);
    wait_outcomes(&outcomes, 0, 5);
    rig_gate_deinit(&outcomes.gate);
}

static void *call_many(void *context)
{
    struct outcomes *outcomes = context;

    for (int i = 0; i < 200; i++)
        call_async(outcomes, "/test.Rig/Echo");
    return NULL;
}

static void test_unary__takes_many_at_once_from_many_threads(void **state)
{
    struct outcomes outcomes = {.count = {0}};
    pthread_t threads[4];

    (void)state;
    rig_gate_init(&outcomes.gate);
    for (int i = 0; i < 4; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, call_many, &outcomes), 0);
    for (int i = 0; i < 4; i++)
        pthread_join(threads[i], NULL);
    pthread_mutex_lock(&outcomes.gate.lock);
    while (outcomes.count[0] + outcomes.count[1] < 800)
        rig_gate_wait(&outcomes.gate);
    pthread_mutex_unlock(&outcomes.gate.lock);
    /* Over 256 at once are refused; all others must have got a response. */
    assert_true(outcomes.count[0] >= 256);
    if (outcomes.count[1] > 0)
        assert_int_equal(outcomes.last, TIDE_ERR_LIMIT);
    rig_gate_deinit(&outcomes.gate);
}

static void test_channel__ends_its_calls_as_canceled(void **state)
{
    struct outcomes outcomes = {.count = {0}};
    char address[64];

    (void)state;
    rig_gate_init(&outcomes.gate);
    for (int i = 0; i < 3; i++)
        call_async(&outcomes, "/test.Rig/Hold");
    rig_wait_held(&rig, 3);
    tide_rpc_channel_free(rig.channel);
    assert_int_equal(outcomes.count[1], 3);
    assert_int_equal(outcomes.last, TIDE_ERR_CANCELED);
    rig_release(&rig);
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)rig.port);
    assert_int_equal(tide_rpc_channel_new(rig.env, address, &rig.channel), TIDE_OK);
    rig_gate_deinit(&outcomes.gate);
}

static void *stop_server(void *context)
{
    tide_rpc_server_stop(rig.server, *(const int64_t *)context);
    return NULL;
}

static void test_server__stop_lets_calls_end_within_the_grace(void **state)
{
    struct outcomes outcomes = {.count = {0}};
    int64_t grace_ms = 120000;
    int64_t before = tide_clock_mono_ms();
    pthread_t thread;

    (void)state;
    rig_gate_init(&outcomes.gate);
    call_async(&outcomes, "/test.Rig/Hold");
    rig_wait_held(&rig, 1);
    assert_int_equal(pthread_create(&thread, NULL, stop_server, &grace_ms), 0);
    rig_sleep_ms(100);
    rig_release(&rig);
    wait_outcomes(&outcomes, 0, 1);
    pthread_join(thread, NULL);
    assert_true(tide_clock_mono_ms() - before < grace_ms);
    rig_listen(&rig, rig.port);
    rig_gate_deinit(&outcomes.gate);
}

/* Calls until one succeeds. Returns the sum of the pauses, which leaves out the time in which this
 * process does not run. */
static int64_t reconnect_ms(void)
{
    int64_t before = tide_clock_mono_ms();

    for (int64_t paused_ms = 0;; paused_ms += 20) {
        struct tide_buf response = {0};
        struct tide_diag diag = {0};
        enum tide_err err =
            rig_call(&rig, "/test.Rig/Echo", TIDE_SLICE("x"), 60000, &response, &diag);

        tide_buf_deinit(&response);
        if (err == TIDE_OK)
            return paused_ms;
        assert_int_equal(err, TIDE_ERR_UNAVAILABLE);
        assert_true(diag.text[0] != '\0');
        assert_true(tide_clock_mono_ms() - before < 60000);
        rig_sleep_ms(20);
    }
}

static void test_server__stop_cancels_what_outlasts_the_grace(void **state)
{
    struct outcomes outcomes = {.count = {0}};
    struct tide_buf response = {0};
    int64_t grace_ms = 100;
    int64_t before;
    pthread_t thread;

    (void)state;
    rig_gate_init(&outcomes.gate);
    reconnect_ms();
    call_async(&outcomes, "/test.Rig/Hold");
    rig_wait_held(&rig, 1);
    assert_int_equal(pthread_create(&thread, NULL, stop_server, &grace_ms), 0);
    wait_outcomes(&outcomes, 1, 1); /* The caller knows; the handler has not responded yet. */
    assert_true(outcomes.last == TIDE_ERR_UNAVAILABLE || outcomes.last == TIDE_ERR_CANCELED);
    rig_release(&rig);
    pthread_join(thread, NULL);

    before = tide_clock_mono_ms();
    assert_int_equal(rig_call(&rig, "/test.Rig/Echo", TIDE_SLICE("x"), 120000, &response, NULL),
                     TIDE_ERR_UNAVAILABLE);
    assert_true(tide_clock_mono_ms() - before < 60000); /* Not at its deadline. */
    rig_listen(&rig, rig.port);
    assert_true(reconnect_ms() < 10000);
    rig_gate_deinit(&outcomes.gate);
}

/* The pause before the next attempt has grown by then; a call after waking does not wait for it. */
static void test_channel__connects_at_once_when_woken(void **state)
{
    (void)state;
    tide_rpc_server_stop(rig.server, 0);
    rig.server = NULL;
    for (int i = 0; i < 30; i++) {
        struct tide_buf response = {0};

        assert_int_equal(rig_call(&rig, "/test.Rig/Echo", TIDE_SLICE("x"), 5000, &response, NULL),
                         TIDE_ERR_UNAVAILABLE);
        rig_sleep_ms(100);
    }
    rig_listen(&rig, rig.port);
    tide_rpc_channel_wake(rig.channel);
    assert_true(reconnect_ms() < 400);
}

static int count_open_files(void)
{
    DIR *dir = opendir("/proc/self/fd");
    int count = 0;

    assert_non_null(dir);
    while (readdir(dir) != NULL)
        count++;
    closedir(dir);
    return count;
}

static void test_channel__closes_an_idle_connection_and_opens_a_new_one(void **state)
{
    const int64_t until_ms = tide_clock_mono_ms() + 60000;
    int connected;

    (void)state;
    (void)reconnect_ms();
    connected = count_open_files();
    while (count_open_files() >= connected) {
        assert_true(tide_clock_mono_ms() < until_ms);
        tide_rpc_channel_close_idle(rig.channel, 0);
        rig_sleep_ms(10);
    }
    (void)reconnect_ms();
}

static void test_server__tells_of_an_address_that_is_taken(void **state)
{
    struct tide_rpc_server *server;
    struct tide_diag diag = {0};
    char address[64];

    (void)state;
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)rig.port);
    assert_int_equal(tide_rpc_server_new(rig.env, &server), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, address, &diag), TIDE_ERR_IO);
    assert_non_null(strstr(diag.text, address));
    tide_rpc_server_stop(server, 0);
    assert_int_equal(tide_rpc_server_new(rig.env, &server), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, "nonsense", NULL), TIDE_ERR_INVALID);
    tide_rpc_server_stop(server, 0);
}

static void test_server__listens_on_all_addresses_without_a_host(void **state)
{
    struct tide_rpc_server *server;
    struct rig other = {0};
    struct tide_buf response = {0};
    char address[64];

    (void)state;
    assert_int_equal(tide_rpc_server_new(rig.env, &server), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, ":0", NULL), TIDE_OK);
    snprintf(address, sizeof(address), "127.0.0.2:%u", (unsigned)tide_rpc_server_port(server));
    assert_int_equal(tide_rpc_channel_new(rig.env, address, &other.channel), TIDE_OK);
    assert_int_equal(rig_call(&other, "/test.Rig/Echo", TIDE_SLICE("x"), 60000, &response, NULL),
                     TIDE_ERR_UNSUPPORTED); /* The server's own response: it has no methods. */
    tide_rpc_channel_free(other.channel);
    tide_rpc_server_stop(server, 0);
}

static void test_unary__refuses_messages_over_the_bound(void **state)
{
    struct rig small;
    struct tide_buf response = {0};
    struct tide_buf request = {0};
    struct tide_diag diag = {0};

    (void)state;
    rig_start(&small, &(struct tide_rpc_options){.message_bytes_max = 1000});
    memset(tide_buf_reserve(&request, 1001), 'x', 1001);
    request.len = 1001;
    assert_int_equal(
        tide_rpc_call_wait(small.channel, "/test.Rig/Echo", &request, 10000, &response, &diag),
        TIDE_ERR_TOO_LARGE);
    memset(tide_buf_reserve(&request, 1000), 'x', 1000);
    request.len = 1000;
    assert_int_equal(
        tide_rpc_call_wait(small.channel, "/test.Rig/Echo", &request, 10000, &response, NULL),
        TIDE_OK);
    tide_buf_deinit(&response);
    rig_stop(&small);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_unary__answers_what_the_handler_says),
        cmocka_unit_test(test_unary__carries_an_empty_message),
        cmocka_unit_test(test_unary__carries_large_messages),
        cmocka_unit_test(test_unary__carries_each_error_and_its_detail),
        cmocka_unit_test(test_unary__cuts_a_long_detail),
        cmocka_unit_test(test_unary__tells_of_an_unknown_method_at_once),
        cmocka_unit_test(test_unary__keeps_the_deadline_and_passes_it_on),
        cmocka_unit_test(test_unary__refuses_more_than_allowed_at_once),
        cmocka_unit_test(test_unary__takes_many_at_once_from_many_threads),
        cmocka_unit_test(test_unary__refuses_messages_over_the_bound),
        cmocka_unit_test(test_channel__ends_its_calls_as_canceled),
        cmocka_unit_test(test_server__stop_lets_calls_end_within_the_grace),
        cmocka_unit_test(test_server__stop_cancels_what_outlasts_the_grace),
        cmocka_unit_test(test_channel__connects_at_once_when_woken),
        cmocka_unit_test(test_channel__closes_an_idle_connection_and_opens_a_new_one),
        cmocka_unit_test(test_server__tells_of_an_address_that_is_taken),
        cmocka_unit_test(test_server__listens_on_all_addresses_without_a_host),
    };

    return cmocka_run_group_tests(tests, start, stop);
}
