/* Frames of columns, when memory is short. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_allocations.h"

#include "tide/codec/column_frames.h"

/* So many symbols are compressed even in the fast way. */
#define COUNT 1024u
#define DICTIONARY TIDE_SLICE("\3one\0\5three")

static enum tide_err frames_read(struct tide_slice bytes, const uint64_t *expected,
                                 uint64_t *digest)
{
    struct tide_frame_reader reader = {.section = tide_reader(bytes), .arena = tide_arena_new(0)};
    const struct tide_slice *entries;
    const uint64_t *integers;

    if (reader.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* As decoders do, this goes on after a failure, and looks at the error only at the end. */
    integers = tide_frame_get_integers(&reader, COUNT);
    entries = tide_frame_entries(&reader, tide_frame_get(&reader, DICTIONARY.len), 3, 5);
    if (reader.err == TIDE_OK) {
        assert_memory_equal(integers, expected, COUNT * sizeof(*integers));
        assert_true(tide_slice_eq(entries[3], TIDE_SLICE("three")));
        digest_add(digest, bytes.ptr, bytes.len);
    }
    tide_frame_reader_deinit(&reader);
    return reader.err;
}

static enum tide_err round_trip(void *context, uint64_t *digest)
{
    struct tide_frame_writer writer = {.arena = tide_arena_new(0),
                                       .compression = *(enum tide_frame_compression *)context};
    uint64_t integers[COUNT];
    enum tide_err err;

    if (writer.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < COUNT; i++) /* They have all lengths from 0 to 64 bits. */
        integers[i] = (i * UINT64_C(0x9e3779b97f4a7c15)) >> i % 64;
    tide_frame_put_integers(&writer, integers, COUNT);
    tide_frame_put(&writer, DICTIONARY);
    err = tide_buf_ok(&writer.out);
    if (err == TIDE_OK)
        err = frames_read(tide_buf_view(&writer.out), integers, digest);
    tide_frame_writer_deinit(&writer);
    return err;
}

static void test_frames__survive_each_failed_allocation(void **state)
{
    (void)state;
    fail_each_allocation(round_trip, &(enum tide_frame_compression){TIDE_FRAME_FAST});
    fail_each_allocation(round_trip, &(enum tide_frame_compression){TIDE_FRAME_DENSE});
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_frames__survive_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
