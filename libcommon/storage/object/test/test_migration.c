/* A pair of two folders: the newest store and the previous one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tide/base/file.h"
#include "tide/object/claim.h"
#include "tide/object/migration.h"

static char folder[64], before[96], after[96], temp[96];
static struct tide_objects *migration;

static void claim(const char *url)
{
    struct tide_objects *store;

    assert_int_equal(tide_objects_lazy(&store), TIDE_OK);
    assert_int_equal(tide_objects_lazy_set(store, &(struct tide_objects_options){.url = url}),
                     TIDE_OK);
    assert_int_equal(tide_objects_claim(store, &(struct tide_objects_claim){1, 7}, temp, NULL),
                     TIDE_OK);
    tide_objects_close(store);
}

static int setup(void **state)
{
    (void)state;
    snprintf(folder, sizeof(folder), "/tmp/tide_migration_XXXXXX");
    assert_non_null(mkdtemp(folder));
    snprintf(before, sizeof(before), "%s/before", folder);
    snprintf(after, sizeof(after), "%s/after", folder);
    snprintf(temp, sizeof(temp), "%s/temp", folder);
    claim(before);
    claim(after);
    assert_int_equal(tide_objects_migration(&migration), TIDE_OK);
    return 0;
}

static int teardown(void **state)
{
    char line[100];

    (void)state;
    tide_objects_close(migration);
    snprintf(line, sizeof(line), "rm -rf '%s'", folder);
    return system(line);
}

static void set(const char *current, const char *previous, uint64_t store_id)
{
    assert_int_equal(
        tide_objects_migration_set(migration, &(struct tide_objects_options){.url = current},
                                   &(struct tide_objects_options){.url = previous}, store_id),
        TIDE_OK);
}

static void put(const char *name)
{
    assert_int_equal(tide_file_save(temp, tide_slice_str(name), NULL), TIDE_OK);
    assert_int_equal(tide_objects_put(migration, name, temp, NULL), TIDE_OK);
    (void)remove(temp);
}

static enum tide_err get(const char *name)
{
    struct tide_blob blob;
    const enum tide_err err = tide_objects_get(migration, name, &blob, NULL);

    if (err == TIDE_OK)
        tide_blob_close(&blob);
    return err;
}

static bool count(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    (void)name, (void)size, (void)modified_ms;
    return ++*(size_t *)context < 10;
}

static size_t listed(void)
{
    size_t objects = 0;

    assert_int_equal(tide_objects_list(migration, "a/", count, &objects, NULL), TIDE_OK);
    return objects;
}

static void test_migration__a_pin_keeps_its_address(void **)
{
    struct tide_objects *pin;
    char pinned_folder[TIDE_OBJECT_PATH_BYTES];

    assert_int_equal(tide_objects_pin(tide_objects_current(migration), &pin, NULL), TIDE_ERR_IO);
    set(before, NULL, 0);
    assert_int_equal(tide_objects_pin(tide_objects_current(migration), &pin, NULL), TIDE_OK);
    set(after, before, 7);
    assert_int_equal(tide_file_save(temp, TIDE_SLICE("x"), NULL), TIDE_OK);
    assert_int_equal(tide_objects_put(pin, "a/1", temp, NULL), TIDE_OK);
    assert_true(tide_objects_folder(pin, pinned_folder));
    assert_string_equal(pinned_folder, before);
    tide_objects_unpin(pin);
    assert_int_equal(listed(), 0);
    set(before, NULL, 0);
    assert_int_equal(listed(), 1);
}

static void test_migration__has_what_either_store_has(void **state)
{
    uint64_t store_id = 0;

    (void)state;
    assert_false(tide_objects_is_configured(migration));
    set(before, NULL, 0);
    assert_true(tide_objects_is_configured(migration));
    put("a/1");
    put("a/2");
    assert_null(tide_objects_previous(migration, &store_id));

    set(after, before, 7);
    assert_non_null(tide_objects_previous(migration, &store_id));
    assert_int_equal(store_id, 7);
    put("a/3");
    assert_int_equal(get("a/1"), TIDE_OK);
    assert_int_equal(get("a/3"), TIDE_OK);
    assert_int_equal(get("a/4"), TIDE_ERR_NOT_FOUND);
    assert_int_equal(listed(), 1);
    /* The previous store may be needed again, so nothing is removed there. */
    assert_int_equal(tide_objects_remove(migration, "a/1", NULL), TIDE_OK);
    assert_int_equal(get("a/1"), TIDE_OK);

    /* Only new objects are in the newest store. */
    set(after, NULL, 0);
    assert_int_equal(get("a/2"), TIDE_ERR_NOT_FOUND);
    assert_int_equal(get("a/3"), TIDE_OK);
    assert_int_equal(listed(), 1);
    set(before, NULL, 0);
    assert_int_equal(listed(), 2);
}

static void test_migration__an_unavailable_store_hides_no_object_of_the_other(void **state)
{
    struct tide_diag diag = {""};
    struct tide_blob blob;

    (void)state;
    set(before, NULL, 0);
    put("a/1");
    /* This store cannot be opened, since no key is in the environment of tests. */
    set("s3://bucket", before, 7);
    assert_int_equal(get("a/1"), TIDE_OK);
    assert_int_equal(get("a/2"), TIDE_ERR_IO);

    set(before, "s3://bucket", 7);
    assert_int_equal(get("a/1"), TIDE_OK);
    put("a/3");
    /* It may be in the store that does not respond, so it is not called missing. */
    assert_int_equal(tide_objects_get(migration, "a/2", &blob, &diag), TIDE_ERR_IO);
    assert_non_null(strstr(diag.text, "previous block store"));
}

static void test_migration__copies_an_object_in_the_store_that_has_it(void **state)
{
    (void)state;
    set(before, NULL, 0);
    put("a/1");
    set(after, before, 7);
    put("a/2");
    assert_int_equal(tide_objects_copy(migration, "a/1", "b/1", NULL), TIDE_OK);
    assert_int_equal(tide_objects_copy(migration, "a/2", "b/2", NULL), TIDE_OK);
    assert_int_equal(tide_objects_copy(migration, "a/3", "b/3", NULL), TIDE_ERR_NOT_FOUND);
    assert_int_equal(get("b/1"), TIDE_OK);
    set(after, NULL, 0);
    assert_int_equal(get("b/2"), TIDE_OK);
    /* The current store may have the object, and the migration may be over. */
    set("s3://bucket", before, 7);
    assert_int_equal(tide_objects_copy(migration, "a/1", "c/1", NULL), TIDE_ERR_IO);
}

static void *swap(void *stop)
{
    for (uint64_t i = 1; !atomic_load((atomic_bool *)stop); i++)
        set(i % 2 == 0 ? before : after, i % 2 == 0 ? after : before, i);
    return NULL;
}

static void test_migration__finds_an_object_while_its_stores_change_places(void **state)
{
    atomic_bool stop = false;
    pthread_t thread;

    (void)state;
    set(before, NULL, 0);
    put("a/1");
    set(after, before, 1);
    put("a/2");
    assert_int_equal(pthread_create(&thread, NULL, swap, &stop), 0);
    for (int i = 0; i < 2000; i++) {
        assert_int_equal(get("a/1"), TIDE_OK);
        assert_int_equal(get("a/2"), TIDE_OK);
    }
    atomic_store(&stop, true);
    assert_int_equal(pthread_join(thread, NULL), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_migration__a_pin_keeps_its_address, setup, teardown),
        cmocka_unit_test_setup_teardown(test_migration__has_what_either_store_has, setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_migration__an_unavailable_store_hides_no_object_of_the_other, setup, teardown),
        cmocka_unit_test_setup_teardown(test_migration__copies_an_object_in_the_store_that_has_it,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_migration__finds_an_object_while_its_stores_change_places, setup, teardown),
    };

    unsetenv("AWS_ACCESS_KEY_ID");
    return cmocka_run_group_tests(tests, NULL, NULL);
}
