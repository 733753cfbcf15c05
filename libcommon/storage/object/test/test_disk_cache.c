#include "tide/object/disk_cache.h"

#include "tide/base/clock.h"

#include <dirent.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#define PAGE TIDE_DISK_CACHE_PAGE_BYTES
#define FILE_BYTES UINT64_C(65536)
#define SIZE (10 * PAGE + 100)

static char dir[64];
static uint8_t content[SIZE];
static unsigned requests;
static size_t requested_bytes;
static struct tide_disk_cache *cache;
static struct tide_blob blob;

static enum tide_err remote_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    (void)context, (void)diag;
    assert_true(offset + len <= SIZE);
    requests++;
    requested_bytes = len;
    tide_buf_add(out, content + offset, len);
    return tide_buf_ok(out);
}

static void reopen(const char *name, uint64_t pages, uint64_t disk_free_bytes_min)
{
    const struct tide_disk_cache_options options = {dir, pages * FILE_BYTES, disk_free_bytes_min};

    tide_blob_close(&blob);
    tide_disk_cache_close(cache);
    assert_int_equal(tide_disk_cache_open(&options, &cache), TIDE_OK);
    blob = (struct tide_blob){.size = SIZE, .read = remote_read, .name = name, .remote = true};
    tide_disk_cache_wrap(cache, &blob);
}

/* Reads a range, checks it, and returns the number of requests. */
static unsigned cost(size_t offset, size_t len)
{
    struct tide_buf out = {0};

    requests = 0;
    tide_buf_byte(&out, 0);
    assert_int_equal(blob.read(blob.context, offset, len, &out, NULL), TIDE_OK);
    assert_int_equal(out.len, len + 1);
    assert_int_equal(memcmp(out.ptr + 1, content + offset, len), 0);
    tide_buf_deinit(&out);
    return requests;
}

enum action { COUNT, OVERWRITE, TRUNCATE, DELETE, AGE };

/* Does something to each file, and returns their number. */
static unsigned files(enum action action)
{
    DIR *folder = opendir(dir);
    const struct dirent *entry;
    unsigned count = 0;

    assert_non_null(folder);
    while ((entry = readdir(folder)) != NULL) {
        const int fd = openat(dirfd(folder), entry->d_name, O_WRONLY);

        if (fd < 0)
            continue;
        count++;
        assert_true(action != OVERWRITE || pwrite(fd, "damage", 6, 50) == 6);
        assert_true(action != TRUNCATE || ftruncate(fd, 60) == 0);
        assert_true(action != DELETE || unlinkat(dirfd(folder), entry->d_name, 0) == 0);
        assert_true(action != AGE || futimens(fd, (struct timespec[]){{1, 0}, {1, 0}}) == 0);
        close(fd);
    }
    closedir(folder);
    return count;
}

static void await_files(unsigned count)
{
    for (int i = 0; i < 12000 && files(COUNT) != count; i++)
        tide_clock_sleep_ms(10);
    assert_int_equal(files(COUNT), count);
}

static int setup(void **state)
{
    (void)state;
    for (size_t i = 0; i < SIZE; i++)
        content[i] = (uint8_t)(i % 251);
    snprintf(dir, sizeof(dir), "/tmp/tide-cache-XXXXXX");
    return mkdtemp(dir) == NULL ? -1 : rmdir(dir);
}

static int teardown(void **state)
{
    (void)state;
    tide_blob_close(&blob);
    tide_disk_cache_close(cache);
    cache = NULL;
    (void)files(DELETE);
    return rmdir(dir);
}

static void test_disk_cache__serves_any_range_after_a_restart(void **state)
{
    static const size_t edges[] = {0, 1, PAGE - 1, PAGE, PAGE + 1, 10 * PAGE, SIZE - 1, SIZE};

    (void)state;
    reopen("a", 100, 0);
    assert_int_equal(cost(PAGE - 1, 2), 1);
    assert_int_equal(cost(10 * PAGE, 1), 1);
    assert_int_equal(cost(5, SIZE - 5), 1);
    assert_int_equal(requested_bytes, 8 * PAGE); /* Neither end is fetched again. */
    reopen("a", 100, 0);
    for (size_t end = 1; end < sizeof(edges) / sizeof(edges[0]); end++)
        for (size_t begin = 0; begin < end; begin++)
            assert_int_equal(cost(edges[begin], edges[end] - edges[begin]), 0);
    reopen("b", 100, 0);
    assert_int_equal(cost(0, 1), 1);
}

static void test_disk_cache__replaces_damaged_and_rejected_pages(void **state)
{
    uint64_t size;

    (void)state;
    reopen("a", 100, 0);
    assert_int_equal(cost(0, SIZE), 1);
    for (enum action action = OVERWRITE; action <= DELETE; action++) {
        assert_int_equal(files(action), 11);
        assert_true(action != DELETE || rmdir(dir) == 0);
        assert_int_equal(cost(0, SIZE), 1);
        assert_int_equal(cost(0, SIZE), 0);
    }
    content[7]++;
    for (int readers = 0; readers < 2; readers++)
        assert_true(blob.try_other_copy(blob.context, &size));
    assert_int_equal(cost(0, 10), 1);
    reopen("a", 100, 0);
    assert_int_equal(cost(0, 10), 0);
}

static void test_disk_cache__is_bounded_in_size_and_age(void **state)
{
    (void)state;
    reopen("a", 3, 0);
    for (size_t i = 0; i < 10; i++) {
        assert_int_equal(cost(i * PAGE, 1), 1);
        assert_int_equal(cost(0, 1), 0);
    }
    await_files(3);
    reopen("a", 2, 0);
    await_files(2);
    (void)files(AGE);
    reopen("a", 2, 0);
    await_files(0);
}

static void test_disk_cache__yields_to_a_full_disk(void **state)
{
    (void)state;
    reopen("a", 100, UINT64_MAX);
    assert_int_equal(cost(0, SIZE), 1);
    await_files(0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_disk_cache__serves_any_range_after_a_restart, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_disk_cache__replaces_damaged_and_rejected_pages, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_disk_cache__is_bounded_in_size_and_age, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_disk_cache__yields_to_a_full_disk, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
