/* The repository where `tidemark backup` keeps backups. */
#include "tide/backup/repository.h"

#include "tide/object/backend.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

/* Processes in different containers may have the same id, so two places in one process must not
 * write the same file either. */
static void test_files_are_not_shared(void **state)
{
    char folder[] = "/tmp/test-backups-XXXXXX", unfinished[64];
    const struct tide_repository_options options = {.url = mkdtemp(folder), .writes = true};
    struct tide_repository first, second;

    (void)state;
    assert_non_null(options.url);
    assert_int_equal(tide_repository_open(&options, &first, NULL), TIDE_OK);
    assert_int_equal(tide_repository_open(&options, &second, NULL), TIDE_OK);
    assert_string_not_equal(first.temp_path, second.temp_path);
    tide_repository_close(&first);
    tide_repository_close(&second);
    (void)snprintf(unfinished, sizeof(unfinished), "%s/" TIDE_OBJECT_UNFINISHED, folder);
    assert_int_equal(rmdir(unfinished), 0);
    assert_int_equal(rmdir(folder), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_files_are_not_shared)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
