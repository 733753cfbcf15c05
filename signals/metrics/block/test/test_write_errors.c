/* Blocks that cannot be written, since some call to the file system fails. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/file.h"
#include "tide/block/block.h"

#include <stdio.h>
#include <unistd.h>

/* More than the writer's buffer holds, so that pages are written before the end. */
#define SAMPLES 200000u

/* Builds a block of one series with values that do not compress. */
static enum tide_err build(const char *path, struct tide_diag *diag)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = SAMPLES / 4};
    const struct tide_label label = {TIDE_SLICE("a"), TIDE_SLICE("b")};
    static int64_t times_ms[SAMPLES];
    static double values[SAMPLES];
    const struct tide_series_samples samples = {
        .times_ms = times_ms, .values = values, .count = SAMPLES};
    struct tide_block_builder *builder;
    struct tide_block_info info;
    uint64_t random = 1;
    enum tide_err err = tide_block_builder_new(&options, path, &builder, diag);

    if (err != TIDE_OK)
        return err;
    for (uint32_t i = 0; i < SAMPLES; i++) {
        random = random * 6364136223846793005u + 1442695040888963407u;
        times_ms[i] = i;
        values[i] = (double)random;
    }
    err = tide_block_builder_series(builder, (struct tide_hash128){1, 2},
                                    (struct tide_labels){&label, 1}, diag);
    if (err == TIDE_OK)
        err = tide_block_builder_add(builder, &samples, diag);
    if (err == TIDE_OK)
        return tide_block_builder_finish(builder, &info, diag);
    tide_block_builder_abort(builder);
    return err;
}

static void expect_whole(const char *path)
{
    struct tide_diag diag = {{0}};
    struct tide_block *block;
    struct tide_blob file;

    assert_int_equal(tide_blob_open_file(path, &file, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&file, NULL, &block, &diag), TIDE_OK);
    assert_int_equal(tide_block_verify(block, &diag), TIDE_OK);
    assert_int_equal(tide_block_info(block)->samples, SAMPLES);
    tide_block_unref(block);
}

/* There is no block after a failure. */
static void test_builder__leaves_no_half_block(void **state)
{
    char path[64], temporary[80];
    bool fired = true;
    int failures = 0;

    (void)state;
    snprintf(path, sizeof(path), "/tmp/tide-block-faults-%ld", (long)getpid());
    snprintf(temporary, sizeof(temporary), "%s.tmp", path);
    for (int nth = 1; fired; nth++) {
        struct tide_diag diag = {{0}};
        enum tide_err err;

        tide_test_file_fail_nth(nth);
        err = build(path, &diag);
        fired = tide_test_file_fired();
        assert_int_equal(err, fired ? TIDE_ERR_IO : TIDE_OK);
        assert_int_equal(fired, diag.text[0] != '\0');
        failures += fired;
        assert_int_not_equal(access(temporary, F_OK), 0);
        assert_int_equal(access(path, F_OK) == 0, !fired);
        assert_int_equal(build(path, &diag), TIDE_OK);
        expect_whole(path);
        unlink(path);
    }
    assert_true(failures >= 4); /* Create, two writes, rename. */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_builder__leaves_no_half_block),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
