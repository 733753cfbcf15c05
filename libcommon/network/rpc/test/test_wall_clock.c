/* The timers of gRPC wait until a time of the wall clock, which they compute from gettimeofday().
 * Here that function is an hour ahead of the kernel. So each wait lasts as long as if the clock had
 * been set back by an hour just after it began. */
#include "support_rpc.h"

#include "tide/base/clock.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/time.h>
#include <time.h>

#include <cmocka.h>

#define AHEAD_S 3600
#define TIMEOUT_MS 60000

int gettimeofday(struct timeval *restrict time, void *restrict zone)
{
    struct timespec now;
    const int result = clock_gettime(CLOCK_REALTIME, &now);

    (void)zone;
    *time = (struct timeval){.tv_sec = now.tv_sec + AHEAD_S, .tv_usec = now.tv_nsec / 1000};
    return result;
}

static enum tide_err echo(struct rig *rig)
{
    struct tide_buf response = {0};
    const enum tide_err err =
        rig_call(rig, "/test.Rig/Echo", TIDE_SLICE("x"), TIMEOUT_MS, &response, NULL);

    tide_buf_deinit(&response);
    return err;
}

static void test_channel__reconnects_although_the_wall_clock_was_set_back(void **state)
{
    static struct rig rig;
    const int64_t deadline_ms = tide_clock_mono_ms() + TIMEOUT_MS;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    tide_rpc_server_stop(rig.server, 0);
    assert_int_equal(echo(&rig), TIDE_ERR_UNAVAILABLE);
    rig_listen(&rig, rig.port);
    while (echo(&rig) != TIDE_OK) {
        assert_true(tide_clock_mono_ms() < deadline_ms);
        rig_sleep_ms(50);
    }
    rig_stop(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_channel__reconnects_although_the_wall_clock_was_set_back),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
