/* Verifies the golden blocks of the three signals, and damaged copies of them. */
#include "tide/inspect/inspect.h"

#include "tide/base/file.h"
#include "tide/block/block.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

static const char *const golden_paths[] = {
    "../../ingester/test/golden/store/objects/t/0/"
    "1700000000000-1700000030000-0-2f75be8c627e7320.block",
    "../../signals/logs/logblock/fuzz/corpus/block/golden.block",
    "../../signals/traces/traceblock/test/golden/block.bin"};

static enum tide_err verify(struct tide_slice bytes)
{
    struct tide_inspect_options options = {.verify = true};
    struct tide_diag diag = {""};
    char path[] = "/tmp/tide-inspect-XXXXXX";
    const int fd = mkstemp(path);
    enum tide_err err;

    assert_int_equal(write(fd, bytes.ptr, bytes.len), bytes.len);
    assert_int_equal(close(fd), 0);
    assert_int_equal(tide_block_cache_new(1 << 20, &options.cache), TIDE_OK);
    err = tide_inspect_block(&options, path, &diag);
    tide_block_cache_free(options.cache);
    assert_int_equal(unlink(path), 0);
    return err;
}

static void test_inspect__recognises_each_signal_and_finds_damage_in_its_data(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(golden_paths) / sizeof(golden_paths[0]); i++) {
        struct tide_buf file = {0};

        assert_int_equal(tide_file_read(golden_paths[i], 1 << 20, &file, NULL), TIDE_OK);
        assert_int_equal(verify(tide_buf_view(&file)), TIDE_OK);
        file.ptr[20] ^= 1; /* This is in the first page, which opening a block does not read. */
        assert_int_equal(verify(tide_buf_view(&file)), TIDE_ERR_CORRUPT);
        tide_buf_deinit(&file);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_inspect__recognises_each_signal_and_finds_damage_in_its_data),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
