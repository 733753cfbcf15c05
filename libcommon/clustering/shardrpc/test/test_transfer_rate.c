/* The rate of file transfers, on a model of a link with a queue. */
#include "transfer_rate_private.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define MIB ((int64_t)1 << 20)

struct link {
    int64_t idle_bytes_per_s; /* What other traffic leaves. */
    int64_t response_ms;      /* With an empty queue. */
    int64_t queued_bytes;
    int64_t seen_ms; /* The response time that the next step gets, which is one step old. */
};

/* Sends for so many seconds, and returns the mean of the MiB that the link has carried in one. */
static int64_t send_for(struct tide__transfer_rate *rate, struct link *link, int64_t seconds)
{
    /* The sender waits when the queue has a fifth of a second. */
    const int64_t queue_bytes_max = link->idle_bytes_per_s / 5;
    int64_t total_bytes = 0;

    for (int64_t i = 0; i < seconds; i++) {
        const int64_t room_bytes = link->idle_bytes_per_s + queue_bytes_max - link->queued_bytes;
        const int64_t allowed_bytes = (int64_t)rate->bytes_per_s;
        const int64_t sent_bytes = allowed_bytes < room_bytes ? allowed_bytes : room_bytes;
        const int64_t waiting_bytes = link->queued_bytes + (sent_bytes > 0 ? sent_bytes : 0);
        const int64_t carried_bytes =
            waiting_bytes < link->idle_bytes_per_s ? waiting_bytes : link->idle_bytes_per_s;

        total_bytes += carried_bytes;
        tide__transfer_rate_step(rate, (uint64_t)(waiting_bytes - link->queued_bytes),
                                 link->seen_ms);
        link->queued_bytes = waiting_bytes - carried_bytes;
        link->seen_ms = link->response_ms + 1000 * link->queued_bytes / link->idle_bytes_per_s;
    }
    return total_bytes / seconds / MIB;
}

static void test_transfer_rate__uses_most_of_an_idle_link_without_filling_it(void **state)
{
    (void)state;
    for (int64_t response_ms = 2; response_ms <= 200; response_ms *= 10) {
        struct tide__transfer_rate rate = tide__transfer_rate_initial();
        struct link link = {1000 * MIB, response_ms, .seen_ms = response_ms};

        assert_in_range(send_for(&rate, &link, 3600), 500, 900);
    }
}

static void test_transfer_rate__gives_way_to_other_traffic_and_returns(void **state)
{
    struct tide__transfer_rate rate = tide__transfer_rate_initial();
    struct link link = {1000 * MIB, 2, .seen_ms = 2};

    (void)state;
    send_for(&rate, &link, 60);
    link.idle_bytes_per_s = 10 * MIB;
    send_for(&rate, &link, 8);
    assert_int_equal(rate.bytes_per_s, TIDE__TRANSFER_BYTES_PER_S_MIN);
    link.idle_bytes_per_s = 1000 * MIB;
    assert_true(send_for(&rate, &link, 60) > 400);
}

static void test_transfer_rate__a_lasting_delay_is_no_queue(void **state)
{
    struct tide__transfer_rate rate = tide__transfer_rate_initial();
    struct link link = {1000 * MIB, 2, .seen_ms = 2};

    (void)state;
    send_for(&rate, &link, 60);
    link.response_ms = 150;
    assert_true(send_for(&rate, &link, 300) < 50);
    send_for(&rate, &link, 300);
    assert_true(send_for(&rate, &link, 60) > 500);
}

static void test_transfer_rate__does_not_grow_while_it_is_unused(void **state)
{
    struct tide__transfer_rate rate = tide__transfer_rate_initial();

    (void)state;
    for (int i = 0; i < 1000; i++)
        tide__transfer_rate_step(&rate, 100 * MIB, 2);
    assert_in_range(rate.bytes_per_s, 100 * MIB, 250 * MIB);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_transfer_rate__uses_most_of_an_idle_link_without_filling_it),
        cmocka_unit_test(test_transfer_rate__gives_way_to_other_traffic_and_returns),
        cmocka_unit_test(test_transfer_rate__a_lasting_delay_is_no_queue),
        cmocka_unit_test(test_transfer_rate__does_not_grow_while_it_is_unused)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
