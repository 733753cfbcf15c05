/* Each error of a write leads to a row of the table of refusals that fits it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "refusal_table_private.h"

static const enum tide_err errors[] = {
#define ERROR(name, status, text) TIDE_ERR_##name,
    TIDE_ERR_MAP(ERROR)
#undef ERROR
};

static void test_refusal_table__only_errors_of_the_server_are_retried(void **unused)
{
    (void)unused;
    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++) {
        const bool is_servers = tide_err_http_status(errors[i]) >= 500;

        assert_int_equal(tide__waiting_helps(tide__request_refusal(errors[i])), is_servers);
        assert_int_equal(tide__waiting_helps(tide__item_refusal(errors[i])), is_servers);
    }
}

/* The specification of OTLP lets clients retry only after 429, 502, 503 and 504. */
static void test_refusal_table__otlp_never_gets_500(void **unused)
{
    (void)unused;
    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++)
        assert_int_not_equal(
            tide__refusal_status(tide__request_refusal(errors[i]), TIDE__STATUSES_OTLP_HTTP), 500);
}

static void test_refusal_table__a_lasting_lack_of_memory_is_a_partial_success(void **unused)
{
    const enum tide__refusal refusal = tide__item_refusal(TIDE_ERR_MEMORY_LIMIT);

    (void)unused;
    assert_int_equal(tide__refusal_status(refusal, TIDE__STATUSES_PLAIN), 400);
    assert_int_equal(tide__refusal_status(refusal, TIDE__STATUSES_OTLP_HTTP), 200);
    assert_int_equal(tide__refusal_status(refusal, TIDE__STATUSES_OTLP_GRPC), 200);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_refusal_table__only_errors_of_the_server_are_retried),
        cmocka_unit_test(test_refusal_table__otlp_never_gets_500),
        cmocka_unit_test(test_refusal_table__a_lasting_lack_of_memory_is_a_partial_success),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
