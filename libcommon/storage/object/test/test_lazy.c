/* A store that comes late, and one that is not the one that was used before. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tide/base/file.h"
#include "tide/object/claim.h"

static char folder[64], mounted[96], away[96], temp[96];

static int setup(void **state)
{
    (void)state;
    snprintf(folder, sizeof(folder), "/tmp/tide_lazy_XXXXXX");
    assert_non_null(mkdtemp(folder));
    snprintf(mounted, sizeof(mounted), "%s/mounted", folder);
    snprintf(away, sizeof(away), "%s/away", folder);
    snprintf(temp, sizeof(temp), "%s/temp", folder);
    return 0;
}

static int teardown(void **state)
{
    char line[100];

    (void)state;
    snprintf(line, sizeof(line), "rm -rf '%s'", folder);
    return system(line);
}

static void make_file(const char *path)
{
    struct tide_file_writer *writer;

    assert_int_equal(tide_file_writer_begin(path, &writer, NULL), TIDE_OK);
    assert_int_equal(tide_file_writer_add(writer, TIDE_SLICE("x"), NULL), TIDE_OK);
    assert_int_equal(tide_file_writer_commit(writer, NULL), TIDE_OK);
}

static void test_lazy__serves_from_the_moment_it_can(void **state)
{
    struct tide_objects *objects;
    struct tide_diag diag = {""};
    struct tide_blob blob;

    (void)state;
    assert_int_equal(tide_objects_lazy(&objects), TIDE_OK);
    assert_false(tide_objects_is_configured(objects));
    assert_int_equal(tide_objects_get(objects, "a", &blob, &diag), TIDE_ERR_IO);
    assert_non_null(strstr(diag.text, "blocks.store"));
    /* No key is in the environment of tests. */
    assert_int_equal(
        tide_objects_lazy_set(objects, &(struct tide_objects_options){.url = "s3://some"}),
        TIDE_OK);
    assert_true(tide_objects_is_configured(objects));
    diag.text[0] = 0;
    assert_int_equal(tide_objects_get(objects, "a", &blob, &diag), TIDE_ERR_IO);
    assert_non_null(strstr(diag.text, "key"));
    assert_int_equal(tide_objects_lazy_set(objects, &(struct tide_objects_options){.url = mounted}),
                     TIDE_OK);
    make_file(temp);
    diag.text[0] = 0;
    assert_int_equal(tide_objects_put(objects, "a", temp, &diag), TIDE_ERR_IO);
    assert_non_null(strstr(diag.text, "is it mounted?"));
    assert_int_not_equal(access(mounted, F_OK), 0); /* Made by the claim only. */
    assert_int_equal(tide_objects_claim(objects, &(struct tide_objects_claim){1, 7}, temp, &diag),
                     TIDE_OK);
    make_file(temp);
    assert_int_equal(tide_objects_put(objects, "a", temp, &diag), TIDE_OK);
    assert_int_equal(tide_objects_get(objects, "a", &blob, &diag), TIDE_OK);
    tide_blob_close(&blob);
    tide_objects_cancel(objects);
    assert_int_equal(tide_objects_get(objects, "a", &blob, &diag), TIDE_ERR_CANCELED);
    tide_objects_close(objects);
}

static void test_lazy__a_cluster_has_a_store_of_its_own(void **state)
{
    const struct tide_objects_claim claim = {.identity = 0xabc};
    struct tide_objects *objects, *cluster;
    uint64_t store_id = 0;
    struct tide_diag diag = {""};
    struct tide_blob blob;

    (void)state;
    assert_int_equal(tide_objects_lazy(&objects), TIDE_OK);
    assert_int_equal(
        tide_objects_lazy_set(objects, &(struct tide_objects_options){.url = TIDE_OBJECTS_CLUSTER}),
        TIDE_OK);
    assert_true(tide_objects_is_configured(objects) && tide_objects_is_peerstore(objects));
    /* No other cluster can use such a store, so it needs no store ID. */
    assert_int_equal(tide_objects_check_claim(objects, &claim, &store_id, NULL), TIDE_OK);
    assert_int_not_equal(store_id, 0);
    assert_int_equal(tide_objects_get(objects, "a", &blob, &diag), TIDE_ERR_IO);
    assert_non_null(strstr(diag.text, "cluster"));
    assert_int_equal(tide_objects_open(&(struct tide_objects_options){.url = away}, &cluster, NULL),
                     TIDE_OK);
    tide_objects_lazy_set_peerstore(objects, cluster);
    make_file(temp);
    assert_int_equal(tide_objects_put(objects, "a", temp, NULL), TIDE_OK);
    assert_int_equal(tide_objects_get(cluster, "a", &blob, NULL), TIDE_OK);
    tide_blob_close(&blob);
    assert_int_equal(tide_objects_lazy_set(objects, &(struct tide_objects_options){.url = mounted}),
                     TIDE_OK);
    assert_false(tide_objects_is_peerstore(objects));
    assert_int_equal(tide_objects_get(objects, "a", &blob, NULL), TIDE_ERR_NOT_FOUND);
    tide_objects_close(objects);
    tide_objects_close(cluster);
}

static void test_mark__only_the_store_that_was_used_before(void **state)
{
    struct tide_objects_claim claim = {.identity = 0xabc},
                              other = {.identity = 0xdef, .store_id = 5};
    struct tide_objects_options options = {.url = mounted};
    struct tide_diag diag = {""};
    struct tide_objects *objects;
    uint64_t store_id = 0;

    (void)state;
    assert_int_equal(tide_objects_open(&options, &objects, &diag), TIDE_OK);
    assert_int_equal(tide_objects_check_claim(objects, &claim, &store_id, &diag),
                     TIDE_ERR_NOT_FOUND);
    claim.store_id = 9;
    assert_int_equal(tide_objects_claim(objects, &claim, temp, &diag), TIDE_OK);
    assert_int_equal(tide_objects_check_claim(objects, &claim, &store_id, &diag), TIDE_OK);
    /* Another ingester began at the same time: an installation that remembers no store ID takes the
     * lowest. */
    claim.store_id = 3;
    assert_int_equal(tide_objects_claim(objects, &claim, temp, &diag), TIDE_OK);
    claim.store_id = 0;
    assert_int_equal(tide_objects_check_claim(objects, &claim, &store_id, &diag), TIDE_OK);
    assert_true(store_id == 3);
    claim.store_id = 9;
    assert_int_equal(tide_objects_check_claim(objects, &claim, &store_id, &diag), TIDE_OK);
    assert_true(store_id == 9);
    /* The mount is gone. */
    assert_int_equal(rename(mounted, away), 0);
    diag.text[0] = 0;
    assert_int_equal(tide_objects_check_claim(objects, &claim, &store_id, &diag),
                     TIDE_ERR_NOT_FOUND);
    assert_non_null(strstr(diag.text, "mounted?"));
    assert_int_equal(rename(away, mounted), 0);
    assert_int_equal(tide_objects_check_claim(objects, &claim, &store_id, &diag), TIDE_OK);
    diag.text[0] = 0;
    assert_int_equal(tide_objects_check_claim(objects, &other, &store_id, &diag), TIDE_ERR_EXISTS);
    assert_non_null(strstr(diag.text, mounted));
    tide_objects_close(objects);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_lazy__serves_from_the_moment_it_can, setup, teardown),
        cmocka_unit_test_setup_teardown(test_lazy__a_cluster_has_a_store_of_its_own, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_mark__only_the_store_that_was_used_before, setup,
                                        teardown),
    };

    unsetenv("AWS_ACCESS_KEY_ID");
    return cmocka_run_group_tests(tests, NULL, NULL);
}
