/* The file that keeps the cluster map. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "map_private.h"
#include "support_map.h"
#include "tide/base/file.h"

#include <stdio.h>
#include <unistd.h>

/* Returns the version of the map in the file. */
static uint64_t version_in(const char *path)
{
    struct tide_cluster_map *map = NULL;
    uint64_t version;

    assert_int_equal(tide__cluster_map_load(path, &map, NULL), TIDE_OK);
    version = map->version;
    tide_cluster_map_free(map);
    return version;
}

static void test_map_file__has_the_old_map_or_the_new_one(void **state)
{
    struct tide_cluster_map *before = support_map(1), *after = support_map(2);
    bool fired = true;
    int failures = 0;
    char path[64];

    (void)state;
    before->version = 7;
    after->version = 8;
    snprintf(path, sizeof(path), "/tmp/tide-map-file-%ld", (long)getpid());
    for (int nth = 1; fired; nth++) {
        struct tide_diag diag = {{0}};
        enum tide_err err;

        assert_int_equal(tide__cluster_map_save(path, before, &diag), TIDE_OK);
        tide_test_file_fail_nth(nth);
        err = tide__cluster_map_save(path, after, &diag);
        fired = tide_test_file_fired();
        assert_int_equal(err, fired ? TIDE_ERR_IO : TIDE_OK);
        failures += fired;
        if (err == TIDE_OK || version_in(path) != 7)
            assert_int_equal(version_in(path), 8);
        assert_int_equal(tide__cluster_map_save(path, after, NULL), TIDE_OK);
        assert_int_equal(version_in(path), 8);
    }
    assert_true(failures >= 6);
    unlink(path);
    tide_cluster_map_free(before);
    tide_cluster_map_free(after);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_map_file__has_the_old_map_or_the_new_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
