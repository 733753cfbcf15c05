#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>
#include <unistd.h>

#include "tide/base/blob.h"

static void test_blob__reads_ranges_of_a_file_that_is_gone(void **state)
{
    char path[] = "/tmp/tide_blob_XXXXXX";
    int fd = mkstemp(path);
    struct tide_blob blob = {0};
    struct tide_buf got = {0};

    (void)state;
    assert_int_equal(write(fd, "0123456789", 10), 10);
    close(fd);
    assert_int_equal(tide_blob_open_file(path, &blob, NULL), TIDE_OK);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(blob.size, 10);
    assert_int_equal(blob.read(blob.context, 7, 3, &got, NULL), TIDE_OK);
    assert_int_equal(blob.read(blob.context, 0, 2, &got, NULL), TIDE_OK);
    assert_int_equal(blob.read(blob.context, 10, 0, &got, NULL), TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&got), TIDE_SLICE("78901")));
    tide_buf_deinit(&got);
    tide_blob_close(&blob);
    tide_blob_close(&blob);
}

static void test_blob__failures_name_the_file(void **state)
{
    char path[] = "/tmp/tide_blob_XXXXXX";
    int fd = mkstemp(path);
    struct tide_blob blob = {0};
    struct tide_buf got = {0};
    struct tide_diag diag = {""};

    (void)state;
    close(fd);
    assert_int_equal(tide_blob_open_file(path, &blob, NULL), TIDE_OK);
    assert_int_equal(blob.read(blob.context, 0, 1, &got, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, path));
    assert_int_equal(got.len, 0);
    tide_buf_deinit(&got);
    tide_blob_close(&blob);
    assert_int_equal(unlink(path), 0);
    diag.text[0] = '\0';
    assert_int_equal(tide_blob_open_file(path, &blob, &diag), TIDE_ERR_NOT_FOUND);
    assert_non_null(strstr(diag.text, path));
    assert_int_equal(tide_blob_open_file("/tmp", &blob, NULL), TIDE_ERR_IO);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_blob__reads_ranges_of_a_file_that_is_gone),
        cmocka_unit_test(test_blob__failures_name_the_file),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
