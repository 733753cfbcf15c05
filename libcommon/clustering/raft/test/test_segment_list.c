/* A log that has lost segments is not opened. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "log/segments_private.h"
#include "support_raft.h"

#include "tide/base/file.h"

#include <stdio.h>
#include <unistd.h>

#define PATH_BYTES (TEST_PATH_BYTES + 32)

struct log {
    char top[TEST_PATH_BYTES], dir[TEST_PATH_BYTES + 8], segment_list[PATH_BYTES];
    struct tide__segments segments;
    struct tide_diag diag;
};

static enum tide_err take(void *context, const struct tide__batch_view *batch, bool newest,
                          struct tide_diag *diag)
{
    (void)context;
    (void)batch;
    (void)newest;
    (void)diag;
    return TIDE_OK;
}

static enum tide_err log_open(struct log *log)
{
    const struct tide__segments_replay replay = {NULL, take};

    log->diag.text[0] = '\0';
    return tide__segments_open(log->dir, log->segment_list, false, &replay, &log->segments,
                               &log->diag);
}

static enum tide_err try_open(struct log *log)
{
    const enum tide_err err = log_open(log);

    tide__segments_close(&log->segments);
    return err;
}

static const char *segment(const struct log *log, unsigned number)
{
    static char path[PATH_BYTES];

    snprintf(path, sizeof(path), "%s/%010u.log", log->dir, number);
    return path;
}

/* Makes a log with the segments 2 to 4. A crash has prevented the first batch of number 5. */
static int setup(void **state)
{
    static struct log log;
    struct tide__batch batch = {{0}, {0}};
    struct tide__batch_view written;

    test_dir_make(log.top);
    snprintf(log.dir, sizeof(log.dir), "%s/log", log.top);
    snprintf(log.segment_list, sizeof(log.segment_list), "%s/segments", log.top);
    assert_int_equal(log_open(&log), TIDE_OK);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(tide__segments_begin(&log.segments, NULL), TIDE_OK);
        tide__batch_reset(&batch);
        assert_int_equal(tide__segments_append(&log.segments, &batch, &written, NULL), TIDE_OK);
    }
    assert_int_equal(tide__segments_drop_first(&log.segments, NULL), TIDE_OK);
    assert_int_equal(tide__segments_begin(&log.segments, NULL), TIDE_OK);
    tide__segments_close(&log.segments);
    tide__batch_deinit(&batch);
    assert_int_equal(try_open(&log), TIDE_OK);
    *state = &log;
    return 0;
}

static int teardown(void **state)
{
    test_dir_remove(((struct log *)*state)->top);
    return 0;
}

static void assert_lost(struct log *log, unsigned number)
{
    for (int round = 0; round < 2; round++) { /* The first try must not make it look complete. */
        assert_int_equal(try_open(log), TIDE_ERR_CORRUPT);
        assert_non_null(strstr(log->diag.text, segment(log, number)));
    }
}

static void test_segment_list__misses_the_first_and_the_last_segment(void **state)
{
    struct log *log = *state;
    char aside[PATH_BYTES];

    snprintf(aside, sizeof(aside), "%s/aside", log->top);
    for (unsigned number = 2; number <= 4; number += 2) {
        assert_int_equal(rename(segment(log, number), aside), 0);
        assert_lost(log, number);
        assert_int_equal(rename(aside, segment(log, number)), 0);
        assert_int_equal(try_open(log), TIDE_OK);
    }
}

static void test_segment_list__misses_the_batches_of_an_emptied_segment(void **state)
{
    for (off_t bytes = 30; bytes >= 0; bytes -= 10) {
        assert_int_equal(truncate(segment(*state, 4), bytes), 0);
        assert_lost(*state, 4);
    }
}

static void test_segment_list__tells_a_cut_segment_from_a_torn_write(void **state)
{
    const off_t header = 20, each = 20; /* Sizes of a segment's header and of an empty batch. */
    struct log *log = *state;
    struct tide__batch batch = {{0}, {0}};
    struct tide__batch_view written;

    assert_int_equal(log_open(log), TIDE_OK);
    assert_int_equal(tide__segments_begin(&log->segments, NULL), TIDE_OK);
    for (int i = 0; i < 3; i++) {
        tide__batch_reset(&batch);
        assert_int_equal(tide__segments_append(&log->segments, &batch, &written, NULL), TIDE_OK);
    }
    tide__segments_close(&log->segments);
    tide__batch_deinit(&batch);
    assert_int_equal(truncate(segment(log, 5), header + 3 * each + 7), 0); /* A torn fourth one. */
    assert_int_equal(try_open(log), TIDE_OK);
    for (off_t bytes = header + 3 * each - 1; bytes >= header + each; bytes--) {
        assert_int_equal(truncate(segment(log, 5), bytes), 0);
        assert_lost(log, 5);
    }
    assert_int_equal(unlink(log->segment_list), 0);
    assert_int_equal(try_open(log), TIDE_OK);
}

static void test_segment_list__misses_the_whole_folder(void **state)
{
    struct log *log = *state;

    test_dir_remove(log->dir);
    assert_lost(log, 2);
}

static void test_segment_list__has_the_documented_bytes(void **state)
{
    struct log *log = *state;
    struct tide_buf bytes = {0};

    assert_int_equal(tide_file_read(log->segment_list, 100, &bytes, NULL), TIDE_OK);
    assert_int_equal(bytes.len, 28);
    assert_memory_equal(bytes.ptr, "TMSEGS\0\2\2\0\0\0\4\0\0\0\5\0\0\0\0\0\0\0", 24);
    bytes.ptr[12] = 3;
    assert_int_equal(tide_file_save(log->segment_list, tide_buf_view(&bytes), NULL), TIDE_OK);
    assert_int_equal(try_open(log), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_segment_list__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(misses_the_first_and_the_last_segment),
        TEST(misses_the_batches_of_an_emptied_segment),
        TEST(tells_a_cut_segment_from_a_torn_write),
        TEST(misses_the_whole_folder),
        TEST(has_the_documented_bytes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
