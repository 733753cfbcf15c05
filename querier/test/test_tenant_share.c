/* One tenant's queries cannot take the memory and the threads that others need. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "querier_private.h"

#include "tide/promql/engine.h"

#define TOTAL 1000

static int setup(void **state)
{
    static struct tide_querier querier;
    const struct tide_engine_options options = {.threads = 4};
    struct tide_engine *engine;

    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    querier = (struct tide_querier){
        .options = {.engine = engine, .total_memory_bytes_max = TOTAL},
        .budget = {.memory_bytes_max = TOTAL},
    };
    pthread_mutex_init(&querier.share_lock, NULL);
    *state = &querier;
    return 0;
}

static int teardown(void **state)
{
    struct tide_querier *querier = *state;

    assert_int_equal(querier->shares.count, 0);
    assert_int_equal(querier->budget.memory_bytes, 0);
    tide_engine_free(querier->options.engine);
    pthread_mutex_destroy(&querier->share_lock);
    return 0;
}

static struct share *enter(struct tide_querier *querier, const char *tenant,
                           struct tide_query_limits *limits)
{
    struct share *share;

    assert_int_equal(tide__share_enter(querier, tide_slice_str(tenant), &share), TIDE_OK);
    *limits = (struct tide_query_limits){.budget = tide__share_budget(share)};
    return share;
}

static void test_tenant_share__leaves_memory_for_others(void **state)
{
    struct tide_querier *querier = *state;
    struct tide_query_limits greedy, again, modest;
    struct tide_query_memory of_greedy = {.limits = &greedy};
    struct tide_query_memory of_again = {.limits = &again};
    struct tide_query_memory of_modest = {.limits = &modest};
    struct share *first = enter(querier, "greedy", &greedy), *second, *third;

    assert_int_equal(tide_query_memory_charge(&of_greedy, TOTAL / 4 * 3), TIDE_OK);
    assert_int_equal(tide_query_memory_charge(&of_greedy, 1), TIDE_ERR_LIMIT);
    second = enter(querier, "greedy", &again); /* Another query of the same tenant. */
    assert_int_equal(tide_query_memory_charge(&of_again, 1), TIDE_ERR_LIMIT);
    third = enter(querier, "modest", &modest);
    assert_int_equal(tide_query_memory_charge(&of_modest, TOTAL / 4), TIDE_OK);
    /* What is given back is free for those who have less than their part. */
    tide_query_memory_release(&of_greedy, TOTAL / 4);
    assert_int_equal(tide_query_memory_charge(&of_greedy, 1), TIDE_ERR_LIMIT);
    assert_int_equal(tide_query_memory_charge(&of_modest, TOTAL / 4), TIDE_OK);
    tide_query_memory_release(&of_modest, TOTAL / 2);
    tide__share_leave(querier, third);
    assert_int_equal(tide_query_memory_charge(&of_greedy, TOTAL / 4), TIDE_OK);
    tide_query_memory_release(&of_greedy, TOTAL / 4 * 3);
    tide__share_leave(querier, second);
    tide__share_leave(querier, first);
}

static void test_tenant_share__divides_threads(void **state)
{
    static const char *const names[] = {"a", "b", "c", "d", "e"};
    static const unsigned expected[] = {4, 2, 1, 1, 1};
    struct tide_querier *querier = *state;
    struct tide_query_limits limits;
    struct share *shares[5];

    for (size_t i = 0; i < 5; i++) {
        shares[i] = enter(querier, names[i], &limits);
        assert_int_equal(tide__share_threads(querier), expected[i]);
    }
    for (size_t i = 0; i < 5; i++)
        tide__share_leave(querier, shares[i]);
    assert_int_equal(tide__share_threads(querier), 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_tenant_share__leaves_memory_for_others, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_tenant_share__divides_threads, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
