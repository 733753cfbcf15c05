/* tests/cluster/test_accounting.py tests what requests count. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "accounting_private.h"

#include "tide/tenant/usage.h"

#include <stdio.h>

static void test_accounting__tenants_beyond_the_limit_count_together(void **state)
{
    static const struct tide__client_errors none;
    const struct tide__sent sent = {
        .signal = TIDE_SIGNAL_LOGS, .status = 204, .received = 3, .stored = 2, .errors = &none};
    struct tide__accounting accounting;
    struct tide_buf text = {0};

    (void)state;
    tide__accounting_init(&accounting);
    for (unsigned i = 0; i < TIDE_USAGE_LISTED_MAX + 10; i++) {
        char name[16];

        snprintf(name, sizeof(name), "t%u", i);
        tide__accounting_add(&accounting, tide_slice_str(name), &sent);
    }
    tide__accounting_add(&accounting, TIDE_SLICE("t0"), &sent);
    assert_int_equal(accounting.tenants.count, TIDE_USAGE_LISTED_MAX + 1);
    tide__accounting_collect(&accounting, &text);
    tide_buf_byte(&text, 0);
    assert_non_null(
        strstr((const char *)text.ptr, "stored_items_total{tenant=\"\",signal=\"logs\"} 20\n"));
    assert_non_null(
        strstr((const char *)text.ptr, "stored_items_total{tenant=\"t0\",signal=\"logs\"} 4\n"));
    assert_non_null(
        strstr((const char *)text.ptr, "received_items_total{tenant=\"t0\",signal=\"logs\"} 6\n"));
    tide_buf_deinit(&text);
    tide__accounting_deinit(&accounting);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_accounting__tenants_beyond_the_limit_count_together)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
