/* Property: any bytes are a frame of pushes, or responses, or corrupt; responses that are read
 * come back from what they are encoded to. */
#include "push_wire_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_frame(struct tide_slice sent)
{
    struct tide_buf whole = {0};
    struct tide__push_frame frame;
    struct tide__push_frame_item item;
    struct tide_slice bytes;
    enum tide_err err;

    tide_buf_slice(&whole, sent);
    err = tide__push_frame_decompress(&whole);
    bytes = tide_buf_view(&whole);
    if (err == TIDE_OK)
        err = tide__push_frame_open(bytes, &frame);

    while (err == TIDE_OK) {
        err = tide__push_frame_next(&frame, &item);
        if (err == TIDE_OK && item.bytes.len > 0) {
            TIDE_ASSERT(item.bytes.ptr >= bytes.ptr);
            TIDE_ASSERT(item.bytes.ptr + item.bytes.len <= bytes.ptr + bytes.len);
        }
    }
    TIDE_ASSERT(err == TIDE_END || err == TIDE_ERR_CORRUPT);
    tide_buf_deinit(&whole);
}

static void check_same(const struct tide_push_result *a, const struct tide_push_result *b)
{
    TIDE_ASSERT(a->err == b->err);
    TIDE_ASSERT(a->new_ref_count == b->new_ref_count);
    for (uint32_t i = 0; i < a->new_ref_count; i++)
        TIDE_ASSERT(a->new_refs[i] == b->new_refs[i]);
    TIDE_ASSERT(a->reject_count == b->reject_count);
    for (uint32_t i = 0; i < a->reject_count; i++) {
        TIDE_ASSERT(a->rejects[i].index == b->rejects[i].index);
        TIDE_ASSERT(a->rejects[i].why == b->rejects[i].why);
    }
    TIDE_ASSERT(a->exemplar_reject_count == b->exemplar_reject_count);
    TIDE_ASSERT(a->duplicate_count == b->duplicate_count);
    TIDE_ASSERT(tide_slice_eq(a->refusal, b->refusal));
}

static void check_responses(struct tide_slice bytes)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__push_responses responses;
    struct tide_push_result result;
    uint64_t id;
    enum tide_err err = tide__push_responses_open(bytes, &responses);

    while (err == TIDE_OK) {
        err = tide__push_responses_next(&responses, arena, &id, &result);
        if (err == TIDE_OK) {
            struct tide__push_responses again;
            struct tide_push_result same;
            struct tide_buf encoded = {0};
            uint64_t last = 0, same_id;

            tide__push_response_add(&encoded, &last, id, &result);
            TIDE_ASSERT(tide__push_responses_open(tide_buf_view(&encoded), &again) == TIDE_OK);
            TIDE_ASSERT(tide__push_responses_next(&again, arena, &same_id, &same) == TIDE_OK);
            TIDE_ASSERT(same_id == id);
            check_same(&result, &same);
            TIDE_ASSERT(tide__push_responses_next(&again, arena, &same_id, &same) == TIDE_END);
            tide_buf_deinit(&encoded);
        }
    }
    TIDE_ASSERT(err == TIDE_END || err == TIDE_ERR_CORRUPT);
    tide_arena_free(arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_frame((struct tide_slice){data, size});
    check_responses((struct tide_slice){data, size});
    return 0;
}
