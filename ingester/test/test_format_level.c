/* A store of one process goes to the next format level by itself, and can go back until then. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "support_ingester.h"

#include "tide/ingester/data_dir.h"

/* From now on this program stands for the next one, or for itself again. */
static void become_next(bool next)
{
    if (next)
        setenv("TIDEMARK_TEST_NEXT_FORMAT", "no release can read this data", 1);
    else
        unsetenv("TIDEMARK_TEST_NEXT_FORMAT");
}

static int teardown(void **state)
{
    become_next(false);
    tide_format_set(TIDE_FORMAT_LAST);
    return store_teardown(state);
}

static void await_level(uint32_t level)
{
    for (int i = 0; i < 6000 && tide_format() != level; i++)
        nanosleep(&(struct timespec){0, 10000000}, NULL);
    assert_int_equal(tide_format(), level);
}

static void test_format_level__a_store_goes_back_until_the_next_level_begins(void **state)
{
    struct store *store = *state;
    char level[32];
    struct tide_diag diag = {{0}};

    store_open(store);
    store_close(store);
    become_next(true);
    store->options.format_upgrade_delay_ms = 3600000;
    store_open(store);
    assert_int_equal(tide_format(), TIDE_FORMAT_LAST);
    store_close(store);
    become_next(false);
    store_open(store);
    store_close(store);

    become_next(true);
    store->options.format_upgrade_delay_ms = 0;
    store_open(store);
    await_level(TIDE_FORMAT_LAST + 1);
    store_close(store);
    become_next(false);
    assert_int_equal(store_open_err(store, &diag), TIDE_ERR_NEWER);
    (void)snprintf(level, sizeof(level), "format level %u", TIDE_FORMAT_LAST + 1);
    assert_non_null(strstr(diag.text, level));
    assert_non_null(strstr(diag.text, "+next or a later one"));
}

static void test_format_level__a_new_store_has_the_newest_level(void **state)
{
    struct store *store = *state;

    become_next(true);
    store->options.format_upgrade_delay_ms = 3600000;
    store_open(store);
    assert_int_equal(tide_format(), TIDE_FORMAT_LAST + 1);
    store_close(store);
    tide_format_set(TIDE_FORMAT_LAST);
    store_open(store);
    assert_int_equal(tide_format(), TIDE_FORMAT_LAST + 1);
}

static void test_format_level__levels_that_are_only_read_are_left_at_once(void **state)
{
    static const char *const files[] = {"level 6\nnext 7\nwaited-ms 5\nprogram 0.2.0\n",
                                        "level 7\nnext 0\nwaited-ms 0\nprogram 0.2.0\n",
                                        "level 7\nnext 8\nwaited-ms 5\nprogram 0.3.0\n",
                                        "level 8\nnext 9\nwaited-ms 5\nprogram 0.4.0\n"};
    struct store *store = *state;
    struct tide_format_state saved;

    store->options.format_upgrade_delay_ms = 3600000;
    store_open(store);
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        store_close(store);
        assert_int_equal(tide__text_write(store->dir, "format", files[i], NULL), TIDE_OK);
        store_open(store);
        assert_int_equal(tide__format_read(store->dir, &saved, NULL), TIDE_OK);
        assert_int_equal(saved.level, TIDE_FORMAT_WRITABLE_MIN);
        assert_int_equal(tide_format(), TIDE_FORMAT_WRITABLE_MIN);
    }
}

static void test_format_level__a_store_stays_closed_until_its_level_is_saved(void **state)
{
    struct store *store = *state;
    struct tide_diag diag = {{0}};
    char path[128];

    store_open(store);
    store_close(store);
    assert_int_equal(tide__text_write(store->dir, "format",
                                      "level 6\nnext 0\nwaited-ms 0\nprogram 0.1.0\n", NULL),
                     TIDE_OK);
    /* A directory under the temporary name keeps the file from being replaced. */
    (void)snprintf(path, sizeof(path), "%s/format.tmp", store->dir);
    assert_int_equal(mkdir(path, 0700), 0);
    assert_int_not_equal(store_open_err(store, &diag), TIDE_OK);
    assert_non_null(strstr(diag.text, "/format"));
    assert_int_equal(remove(path), 0);
    store_open(store);
}

static void test_format_level__a_store_of_a_development_build_is_refused(void **state)
{
    struct store *store = *state;
    struct tide_diag old = {{0}}, missing = {{0}};
    struct tide_standalone_dir dir;
    char path[128];

    store_open(store);
    store_close(store);
    assert_int_equal(tide__text_write(store->dir, "format",
                                      "level 5\nnext 0\nwaited-ms 0\nprogram 0.1.0\n", NULL),
                     TIDE_OK);
    assert_int_equal(store_open_err(store, &old), TIDE_ERR_UNSUPPORTED);
    assert_non_null(strstr(old.text, "level 5, which no release has used"));
    assert_int_equal(tide_ingester_inspect_dir(store->dir, &dir, NULL), TIDE_ERR_UNSUPPORTED);

    (void)snprintf(path, sizeof(path), "%s/format", store->dir);
    assert_int_equal(remove(path), 0); /* The first builds wrote no such file. */
    assert_int_equal(store_open_err(store, &missing), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(missing.text, "format is missing"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            test_format_level__a_store_goes_back_until_the_next_level_begins, store_setup,
            teardown),
        cmocka_unit_test_setup_teardown(test_format_level__a_new_store_has_the_newest_level,
                                        store_setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_format_level__levels_that_are_only_read_are_left_at_once, store_setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_format_level__a_store_stays_closed_until_its_level_is_saved, store_setup,
            teardown),
        cmocka_unit_test_setup_teardown(
            test_format_level__a_store_of_a_development_build_is_refused, store_setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
