/* Work that must not fail halfway waits for memory, and is not begun without any. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/mem.h"

#include <sys/resource.h>

static void test_mem_reserve__nofail_allocations_do_not_fail(void **state)
{
    void *memory;

    (void)state;
    tide_test_mem_fail_nth(1);
    assert_null(tide_mem_alloc(1));
    tide_mem_nofail(true);
    tide_test_mem_fail_nth(1);
    memory = tide_mem_alloc(1);
    assert_true(tide_test_mem_fired());
    tide_test_mem_fail_nth(0);
    tide_mem_nofail(false);
    assert_non_null(memory);
    tide_mem_free(memory);
}

static void test_mem_reserve__nothing_is_begun_without_a_reserve(void **state)
{
    struct rlimit before, none;

    (void)state;
#ifdef TEST_EMULATOR
    skip(); /* qemu-user ignores RLIMIT_AS. */
#endif
    assert_true(tide_mem_is_available());
    /* Uses the reserve, which cannot be made again without address space. */
    assert_int_equal(getrlimit(RLIMIT_AS, &before), 0);
    none = (struct rlimit){1 << 20, before.rlim_max};
    tide_mem_nofail(true);
    tide_test_mem_fail_nth(1);
    tide_mem_free(tide_mem_alloc(1));
    tide_mem_nofail(false);
    assert_int_equal(setrlimit(RLIMIT_AS, &none), 0);
    assert_false(tide_mem_is_available());
    assert_int_equal(setrlimit(RLIMIT_AS, &before), 0);
    assert_true(tide_mem_is_available());
}

static void test_mem_reserve__nothing_is_begun_when_the_system_would_end_the_process(void **state)
{
    (void)state;
    tide_mem_pressure_set(true);
    assert_false(tide_mem_is_available());
    tide_mem_pressure_set(false);
    assert_true(tide_mem_is_available());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_mem_reserve__nofail_allocations_do_not_fail),
        cmocka_unit_test(test_mem_reserve__nothing_is_begun_without_a_reserve),
        cmocka_unit_test(test_mem_reserve__nothing_is_begun_when_the_system_would_end_the_process),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
