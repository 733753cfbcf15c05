/* Queries that read several tenants. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "querier_private.h"
#include "support_querier.h"

#include "tide/model/tenant_federation.h"

/* Returns whether the engine sent a pushdown request to the source. */
static bool asks_for_parts(struct tide_engine *engine, struct memory_source *memory,
                           struct tide_slice tenant)
{
    const struct tide_source source = tide_tenant_federation_source(&memory->source);
    const struct tide_engine_params params = {
        .expr = TIDE_SLICE("sum(x)"), .tenant = tenant, .instant = true, .start_ms = 1000};
    struct tide_engine_result *result;
    struct tide_diag diag = {{0}};

    memory->asked_name.len = 0;
    if (tide_engine_query(engine, &params, &source, NULL, &result, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    tide_engine_result_free(result);
    return memory->asked_name.len > 0;
}

/* An older ingester does not evaluate parts for several tenants. It still does so for others. */
static void test_tenants__together_do_not_change_other_queries(void **state)
{
    const struct tide_engine_options options = {.threads = 1, .uses_pushdown = true};
    struct memory_source memory;
    struct tide_engine *engine;

    (void)state;
    memory_source_init(&memory, NULL, 0);
    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    assert_true(asks_for_parts(engine, &memory, TIDE_SLICE("a")));
    memory.err = TIDE_ERR_UNSUPPORTED;
    memory.failures = 1;
    (void)asks_for_parts(engine, &memory, TIDE_SLICE("a|b"));
    assert_int_equal(memory.err, TIDE_OK); /* It has rejected the first request. */
    assert_true(asks_for_parts(engine, &memory, TIDE_SLICE("a")));
    tide_engine_free(engine);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tenants__together_do_not_change_other_queries),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
