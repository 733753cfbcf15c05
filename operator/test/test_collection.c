#include "collection_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define MINUTE_MS INT64_C(60000)

static void test_collection__only_an_unbroken_run_of_404_removes_objects(void **state)
{
    const struct tide_discovery_status missing = {.is_undefined = true};
    const struct tide_discovery_status failing = {.is_undefined = true, .error = {"503"}};
    struct tide__collection collection = {.is_watched = true};

    (void)state;
    assert_false(tide__collection_take_status(&collection, &missing, 10 * MINUTE_MS));
    assert_false(tide__collection_take_status(&collection, &failing, 11 * MINUTE_MS));
    assert_false(tide__collection_take_status(&collection, &missing, 20 * MINUTE_MS));
    assert_false(tide__collection_take_status(&collection, &missing, 24 * MINUTE_MS));
    assert_true(tide__collection_take_status(&collection, &missing, 25 * MINUTE_MS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_collection__only_an_unbroken_run_of_404_removes_objects),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
