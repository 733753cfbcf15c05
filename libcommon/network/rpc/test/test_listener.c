/* What strangers can do to the port of a server. */
#include "support_rpc.h"

#include "tide/base/clock.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#define PATIENCE_MS 60000
#define PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"

static struct rig rig;

static int start(void **state)
{
    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.tokens = "right"});
    return 0;
}

static int stop(void **state)
{
    (void)state;
    rig_stop(&rig);
    return 0;
}

static void expect_echo(struct tide_slice message)
{
    struct tide_buf response = {0};

    assert_int_equal(rig_call(&rig, "/test.Rig/Echo", message, PATIENCE_MS, &response, NULL),
                     TIDE_OK);
    assert_int_equal(response.len, message.len);
    tide_buf_deinit(&response);
}

/* An attempt to connect has two seconds. On a slow machine, gRPC may need longer for what it has
 * already read from a stranger. */
static void expect_connection(void)
{
    const int64_t until_ms = tide_clock_mono_ms() + PATIENCE_MS;
    struct tide_buf response = {0};

    while (rig_call(&rig, "/test.Rig/Echo", TIDE_SLICE("x"), PATIENCE_MS, &response, NULL) ==
               TIDE_ERR_UNAVAILABLE &&
           tide_clock_mono_ms() < until_ms)
        rig_sleep_ms(10);
    tide_buf_deinit(&response);
    expect_echo(TIDE_SLICE("x"));
}

static bool is_closed(int fd)
{
    uint8_t room[256];
    ssize_t got;

    while ((got = recv(fd, room, sizeof(room), MSG_DONTWAIT)) > 0)
        continue;
    return got == 0 || errno != EAGAIN;
}

/* The stranger keeps sending, so that neither a handshake nor a ping can time out. A member whose
 * first message is a piece of a block, of 1 MiB, looks the same until its call is admitted. */
static void test_listener__an_endless_header_ends_its_connection(void **state)
{
    /* HEADERS, with a header "x" whose value has 1 GiB. */
    static const char begin[] = PREFACE "\0\0\11\1\0\0\0\0\1\0\1x\177\201\377\377\377\3";
    static uint8_t more[9 + 16384] = {0, 0x40, 0, 9, 0, 0, 0, 0, 1};
    int fd, frames = 0;

    (void)state;
#ifdef TEST_EMULATOR
    skip(); /* qemu-user returns only the first four bytes of TCP_INFO. */
#endif
    fd = rig_connect(rig.port);
    assert_int_equal(send(fd, begin, sizeof(begin) - 1, MSG_NOSIGNAL), sizeof(begin) - 1);
    while (!is_closed(fd) && send(fd, more, sizeof(more), MSG_NOSIGNAL) > 0) {
        assert_in_range(++frames, 0, 3000);
        rig_sleep_ms(10);
    }
    close(fd);
    assert_true(frames * 16384 > 1 << 20);
    expect_connection();
}

static void test_listener__strangers_replace_each_other_and_not_members(void **state)
{
    static const uint8_t large[1 << 20];
    struct rig_client member;
    int fds[80];

    (void)state;
    expect_connection();
    rig_client_open(&member, &rig, "/test.Rig/Echoes", 0);
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++)
        fds[i] = rig_connect(rig.port);
    /* Pauses are counted, because gRPC itself closes a silent connection after five seconds. */
    for (int pauses = 0; !is_closed(fds[0]); pauses++) {
        assert_in_range(pauses, 0, 400);
        rig_sleep_ms(10);
    }
    for (int i = 0; i < 5; i++) { /* An untrusted connection would be closed for this. */
        expect_echo((struct tide_slice){large, sizeof(large)});
        rig_sleep_ms(100);
    }
    assert_int_equal(rig_client_send(&member, TIDE_SLICE("stop"), SIZE_MAX), TIDE_OK);
    rig_client_wait_closed(&member);
    assert_int_equal(member.err, TIDE_ERR_NOT_LEADER);
    rig_client_deinit(&member);
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++)
        close(fds[i]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_listener__an_endless_header_ends_its_connection, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_listener__strangers_replace_each_other_and_not_members,
                                        start, stop),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
