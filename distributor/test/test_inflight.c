#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "inflight_limits_private.h"

#define A TIDE_SLICE("team-a")
#define B TIDE_SLICE("team-b")
#define C TIDE_SLICE("team-c")

struct room {
    struct tide__inflight *inflight;
    struct tide__inflight_tenant *entered[64];
    uint64_t bytes[64];
    size_t count;
};

static enum tide_err enter(struct room *room, struct tide_slice name, uint64_t bytes)
{
    enum tide_err err =
        tide__inflight_acquire(room->inflight, name, bytes, &room->entered[room->count]);

    if (err == TIDE_OK)
        room->bytes[room->count++] = bytes;
    return err;
}

static void leave_last(struct room *room)
{
    room->count--;
    tide__inflight_release(room->inflight, room->entered[room->count], room->bytes[room->count]);
}

static void leave_first(struct room *room)
{
    tide__inflight_release(room->inflight, room->entered[0], room->bytes[0]);
    room->count--;
    for (size_t i = 0; i < room->count; i++) {
        room->entered[i] = room->entered[i + 1];
        room->bytes[i] = room->bytes[i + 1];
    }
}

static void empty(struct room *room)
{
    while (room->count > 0)
        leave_last(room);
    tide__inflight_free(room->inflight);
}

static void test_inflight__one_tenant_leaves_room_for_another(void **state)
{
    struct room room = {0};

    (void)state;
    assert_int_equal(tide__inflight_new(1000, &room.inflight), TIDE_OK);
    for (int i = 0; i < 7; i++)
        assert_int_equal(enter(&room, A, 100), TIDE_OK);
    /* Alone, it is the whole that is full, not its share. */
    assert_int_equal(enter(&room, A, 100), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(enter(&room, B, 100), TIDE_OK);
    empty(&room);
}

static void test_inflight__a_tenant_over_its_share_is_told_so_while_others_are_there(void **state)
{
    struct room room = {0};

    (void)state;
    assert_int_equal(tide__inflight_new(1000, &room.inflight), TIDE_OK);
    for (int i = 0; i < 7; i++)
        assert_int_equal(enter(&room, A, 100), TIDE_OK);
    assert_int_equal(enter(&room, B, 100), TIDE_OK);
    assert_int_equal(enter(&room, A, 100), TIDE_ERR_LIMIT);
    /* It gets no place as long as it has more than half, the other does. */
    leave_first(&room);
    assert_int_equal(enter(&room, A, 100), TIDE_ERR_LIMIT);
    for (int i = 0; i < 3; i++)
        assert_int_equal(enter(&room, B, 100), TIDE_OK);
    assert_int_equal(enter(&room, B, 100), TIDE_ERR_UNAVAILABLE); /* All is full. */
    leave_first(&room);
    leave_first(&room);
    assert_int_equal(enter(&room, A, 100), TIDE_OK);
    assert_int_equal(enter(&room, A, 100), TIDE_ERR_LIMIT);
    assert_int_equal(enter(&room, B, 100), TIDE_OK);
    /* A third one lowers the share of all. */
    leave_first(&room);
    assert_int_equal(enter(&room, C, 100), TIDE_OK);
    assert_int_equal(enter(&room, B, 1), TIDE_ERR_LIMIT);
    empty(&room);
}

static void test_inflight__a_large_request_passes_when_nobody_is_there(void **state)
{
    struct room room = {0};

    (void)state;
    assert_int_equal(tide__inflight_new(1000, &room.inflight), TIDE_OK);
    assert_int_equal(enter(&room, A, 5000), TIDE_OK);
    assert_int_equal(enter(&room, A, 1), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(enter(&room, B, 1), TIDE_ERR_UNAVAILABLE);
    leave_last(&room);
    assert_int_equal(enter(&room, B, 1), TIDE_OK);
    empty(&room);
}

static enum tide_err grow(struct room *room, size_t i, uint64_t bytes)
{
    return tide__inflight_grow(room->inflight, room->entered[i], bytes, &room->bytes[i]);
}

static void test_inflight__a_request_counts_with_what_becomes_of_it(void **state)
{
    struct room room = {0};

    (void)state;
    assert_int_equal(tide__inflight_new(1000, &room.inflight), TIDE_OK);
    for (int i = 0; i < 4; i++)
        assert_int_equal(enter(&room, A, 1), TIDE_OK);
    assert_int_equal(enter(&room, B, 1), TIDE_OK);
    /* A quarter at most, however large it is. */
    assert_int_equal(grow(&room, 0, 5000), TIDE_OK);
    assert_int_equal(room.bytes[0], 250);
    assert_int_equal(grow(&room, 1, 240), TIDE_OK);
    /* The share of one tenant is used up, and the other has its own. */
    assert_int_equal(grow(&room, 2, 240), TIDE_ERR_LIMIT);
    assert_int_equal(room.bytes[2], 1);
    assert_int_equal(grow(&room, 4, 250), TIDE_OK);
    assert_int_equal(grow(&room, 4, 10), TIDE_OK);
    assert_int_equal(room.bytes[4], 250);
    leave_first(&room);
    assert_int_equal(grow(&room, 1, 240), TIDE_OK);
    empty(&room); /* It asserts that nothing is left. */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_inflight__one_tenant_leaves_room_for_another),
        cmocka_unit_test(test_inflight__a_tenant_over_its_share_is_told_so_while_others_are_there),
        cmocka_unit_test(test_inflight__a_large_request_passes_when_nobody_is_there),
        cmocka_unit_test(test_inflight__a_request_counts_with_what_becomes_of_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
