#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "push_wire_private.h"

#include "tide/base/mem.h"

static void test_push_wire__frames_come_back(void **state)
{
    struct tide_buf bytes = {0};
    struct tide__push_frame frame;
    struct tide__push_frame_item item;

    (void)state;
    tide__push_frame_begin(&bytes, 1000);
    tide__push_frame_add(&bytes, 3, TIDE_SLICE("one"));
    tide__push_frame_add(&bytes, 4095, TIDE_SLICE(""));
    assert_int_equal(tide__push_frame_open(tide_buf_view(&bytes), &frame), TIDE_OK);
    assert_int_equal(tide__push_frame_next(&frame, &item), TIDE_OK);
    assert_int_equal(item.id, 1000);
    assert_int_equal(item.shard, 3);
    assert_true(tide_slice_eq(item.bytes, TIDE_SLICE("one")));
    assert_int_equal(tide__push_frame_next(&frame, &item), TIDE_OK);
    assert_int_equal(item.id, 1001);
    assert_int_equal(item.shard, 4095);
    assert_int_equal(tide__push_frame_next(&frame, &item), TIDE_END);
    tide_buf_deinit(&bytes);
}

static void test_push_wire__frames_are_packed_when_it_pays(void **state)
{
    struct tide_buf bytes = {0};
    struct tide__push_frame frame;
    struct tide__push_frame_item item;

    (void)state;
    tide__push_frame_begin(&bytes, 5);
    tide__push_frame_add(&bytes, 3, TIDE_SLICE("one"));
    tide__push_frame_compress(&bytes);
    assert_int_equal(bytes.ptr[0], 1); /* Too short. */
    for (uint32_t i = 0; i < 200; i++)
        tide__push_frame_add(&bytes, i, TIDE_SLICE("the same labels as before"));
    tide__push_frame_compress(&bytes);
    assert_int_equal(bytes.ptr[0], 2);
    assert_in_range(bytes.len, 20, 200 * 8);
    assert_int_equal(tide__push_frame_decompress(&bytes), TIDE_OK);
    assert_int_equal(tide__push_frame_open(tide_buf_view(&bytes), &frame), TIDE_OK);
    for (uint32_t i = 0; i < 201; i++)
        assert_int_equal(tide__push_frame_next(&frame, &item), TIDE_OK);
    assert_int_equal(item.id, 205);
    assert_int_equal(item.shard, 199);
    assert_int_equal(tide__push_frame_next(&frame, &item), TIDE_END);
    /* A length that so few bytes cannot have, and bytes that are no block. */
    bytes.len = 0;
    tide_buf_add(&bytes, (const uint8_t[]){2, 0xff, 0xff, 0xff, 0x7f, 1, 2}, 7);
    assert_int_equal(tide__push_frame_decompress(&bytes), TIDE_ERR_CORRUPT);
    bytes.len = 0;
    tide_buf_add(&bytes, (const uint8_t[]){2, 20, 0xf0, 1, 2, 3}, 6);
    assert_int_equal(tide__push_frame_decompress(&bytes), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
}

/* ---- Responses ---- */

static const uint32_t some_refs[] = {7, 8, 5, TIDE_PUSH_NEW, 0x7fffffff, 0};
static const struct tide_push_reject some_rejects[] = {
    {0, TIDE_ERR_TOO_OLD}, {1, TIDE_ERR_NOT_FOUND}, {900, TIDE_ERR_LIMIT}};

static void encode_some(struct tide_buf *out)
{
    const struct tide_push_result stored = {.err = TIDE_OK};
    const struct tide_push_result failed = {.err = TIDE_ERR_INTERNAL};
    const struct tide_push_result told = {.err = TIDE_OK,
                                          .new_refs = some_refs,
                                          .new_ref_count = 6,
                                          .rejects = some_rejects,
                                          .reject_count = 3,
                                          .exemplar_reject_count = 2,
                                          .index = UINT64_MAX};
    uint64_t last = 0;

    tide__push_response_add(out, &last, 12, &stored);
    tide__push_response_add(out, &last, 11, &told);
    tide__push_response_add(out, &last, UINT64_MAX, &failed);
    tide__push_response_add(out, &last, 13, &stored);
}

static void check_told(const struct tide_push_result *result)
{
    assert_int_equal(result->err, TIDE_OK);
    assert_int_equal(result->new_ref_count, 6);
    assert_memory_equal(result->new_refs, some_refs, sizeof(some_refs));
    assert_int_equal(result->reject_count, 3);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(result->rejects[i].index, some_rejects[i].index);
        assert_int_equal(result->rejects[i].why, some_rejects[i].why);
    }
    assert_int_equal(result->exemplar_reject_count, 2);
    assert_true(result->index == UINT64_MAX);
}

static void test_push_wire__responses_come_back(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf bytes = {0};
    struct tide__push_responses responses;
    struct tide_push_result result;
    uint64_t id;

    (void)state;
    encode_some(&bytes);
    assert_int_equal(tide__push_responses_open(tide_buf_view(&bytes), &responses), TIDE_OK);
    assert_int_equal(tide__push_responses_next(&responses, arena, &id, &result), TIDE_OK);
    assert_int_equal(id, 12);
    assert_int_equal(result.err, TIDE_OK);
    assert_int_equal(result.new_ref_count, 0);
    assert_int_equal(tide__push_responses_next(&responses, arena, &id, &result), TIDE_OK);
    assert_int_equal(id, 11);
    check_told(&result);
    assert_int_equal(tide__push_responses_next(&responses, arena, &id, &result), TIDE_OK);
    assert_true(id == UINT64_MAX);
    assert_int_equal(result.err, TIDE_ERR_INTERNAL);
    assert_int_equal(tide__push_responses_next(&responses, arena, &id, &result), TIDE_OK);
    assert_int_equal(id, 13);
    assert_int_equal(result.index, 0);
    assert_int_equal(tide__push_responses_next(&responses, arena, &id, &result), TIDE_END);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

static void test_push_wire__a_refusal_comes_back_with_its_response(void **state)
{
    const struct tide_push_result sent = {.refusal = TIDE_SLICE("too many"),
                                          .is_owner_limit = true,
                                          .duplicate_count = 2,
                                          .index = 7};
    struct tide_buf bytes = {0};
    struct tide__push_responses responses;
    struct tide_push_result result;
    uint64_t id = 0;

    (void)state;
    tide__push_response_add(&bytes, &id, 1, &sent);
    tide__push_response_add(&bytes, &id, 2, &(struct tide_push_result){.err = TIDE_OK});
    assert_int_equal(tide__push_responses_open(tide_buf_view(&bytes), &responses), TIDE_OK);
    assert_int_equal(tide__push_responses_next(&responses, NULL, &id, &result), TIDE_OK);
    assert_true(tide_slice_eq(result.refusal, sent.refusal));
    assert_true(result.is_owner_limit);
    assert_int_equal(result.duplicate_count, 2);
    assert_int_equal(result.index, 7);
    assert_int_equal(tide__push_responses_next(&responses, NULL, &id, &result), TIDE_OK);
    assert_int_equal(result.refusal.len, 0);
    tide_buf_deinit(&bytes);
}

static enum tide_err read_all(struct tide_slice bytes)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__push_responses responses;
    struct tide_push_result result;
    uint64_t id;
    enum tide_err err = tide__push_responses_open(bytes, &responses);

    while (err == TIDE_OK)
        err = tide__push_responses_next(&responses, arena, &id, &result);
    tide_arena_free(arena);
    return err;
}

static void test_push_wire__a_cut_is_corrupt_or_ends_between_responses(void **state)
{
    struct tide_buf bytes = {0};
    size_t ends = 0;

    (void)state;
    encode_some(&bytes);
    for (size_t len = 0; len < bytes.len; len++) {
        uint8_t *copy = tide_mem_alloc(len);
        enum tide_err err;

        memcpy(copy, bytes.ptr, len);
        err = read_all((struct tide_slice){copy, len});
        assert_true(err == TIDE_END || err == TIDE_ERR_CORRUPT);
        ends += err == TIDE_END;
        tide_mem_free(copy);
    }
    assert_int_equal(ends, 4); /* After the version and three responses. */
    tide_buf_deinit(&bytes);
}

static void test_push_wire__refuses_what_cannot_be(void **state)
{
    static const struct {
        uint8_t bytes[12];
        size_t len;
    } bad[] = {
        {{2, 0, 0}, 3},                       /* Another version. */
        {{1, 0, 3}, 3},                       /* No such kind. */
        {{1, 0, 1, 0xff, 0xff, 3}, 6},        /* More references than bytes. */
        {{1, 0, 1, 1, 1, 0, 0}, 7},           /* Reference -1. */
        {{1, 0, 1, 0, 2, 5, 1, 0, 1, 0}, 10}, /* One sample refused twice. */
    };

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(read_all((struct tide_slice){bad[i].bytes, bad[i].len}), TIDE_ERR_CORRUPT);
}

static void test_push_wire__errors_keep_their_numbers(void **state)
{
    struct tide_buf bytes = {0};
    uint64_t last = 0;

    (void)state;
    tide__push_response_add(&bytes, &last, 0,
                            &(struct tide_push_result){.err = TIDE_ERR_NOT_LEADER});
    tide__push_response_add(&bytes, &last, 0,
                            &(struct tide_push_result){.err = TIDE_ERR_DISK_FULL});
    tide__push_response_add(&bytes, &last, 0, &(struct tide_push_result){.err = TIDE_ERR_EXISTS});
    /* This one has no number. */
    tide__push_response_add(&bytes, &last, 0,
                            &(struct tide_push_result){.err = TIDE_ERR_EXECUTION});
    assert_int_equal(bytes.len, 13);
    assert_memory_equal(bytes.ptr, ((const uint8_t[]){1, 0, 2, 15, 0, 2, 16, 0, 2, 25, 0, 2, 0}),
                        13);
    tide_buf_deinit(&bytes);
}

static void test_push_wire__errors_of_a_newer_peer_are_internal(void **state)
{
    static const uint8_t bytes[] = {1, 2, 2, 0xff, 0x7f};
    struct tide__push_responses responses;
    struct tide_push_result result;
    uint64_t id;

    (void)state;
    assert_int_equal(tide__push_responses_open((struct tide_slice){bytes, 5}, &responses), TIDE_OK);
    assert_int_equal(tide__push_responses_next(&responses, NULL, &id, &result), TIDE_OK);
    assert_int_equal(result.err, TIDE_ERR_INTERNAL);
}

/* ---- Verdicts ---- */

static void test_push_wire__only_what_may_change_is_sent_again(void **state)
{
    (void)state;
    assert_true(tide__push_is_retryable(TIDE_ERR_NOT_LEADER, 0));
    assert_true(tide__push_is_retryable(TIDE_ERR_UNAVAILABLE, 0));
    assert_false(tide__push_is_retryable(TIDE_OK, 0));
    assert_false(tide__push_is_retryable(TIDE_ERR_CORRUPT, 0));
    assert_false(tide__push_is_retryable(TIDE_ERR_TOO_LARGE, 0));
    assert_false(tide__push_is_retryable(TIDE_ERR_LIMIT, 0));
    assert_false(tide__push_is_retryable(TIDE_ERR_INVALID, 0));
    assert_true(tide__push_is_retryable(TIDE_ERR_DISK_FULL, 0));
    assert_false(tide__push_is_retryable(TIDE_ERR_DISK_FULL, TIDE__PUSH_DISK_FULL_MS));
}

static void test_push_wire__pauses_grow_to_a_tenth_of_a_second(void **state)
{
    (void)state;
    assert_int_equal(tide__retry_delay_ms(1), 20);
    assert_int_equal(tide__retry_delay_ms(3), 60);
    assert_int_equal(tide__retry_delay_ms(UINT32_MAX), 100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_push_wire__frames_come_back),
        cmocka_unit_test(test_push_wire__frames_are_packed_when_it_pays),
        cmocka_unit_test(test_push_wire__responses_come_back),
        cmocka_unit_test(test_push_wire__a_refusal_comes_back_with_its_response),
        cmocka_unit_test(test_push_wire__a_cut_is_corrupt_or_ends_between_responses),
        cmocka_unit_test(test_push_wire__refuses_what_cannot_be),
        cmocka_unit_test(test_push_wire__errors_keep_their_numbers),
        cmocka_unit_test(test_push_wire__errors_of_a_newer_peer_are_internal),
        cmocka_unit_test(test_push_wire__only_what_may_change_is_sent_again),
        cmocka_unit_test(test_push_wire__pauses_grow_to_a_tenth_of_a_second),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
