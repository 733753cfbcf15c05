#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/ingester/readiness.h"

static enum tide_err admits;

static enum tide_err admit(struct tide_diag *diag)
{
    (void)diag;
    return admits;
}

static void done(void *context, const struct tide_push_result *result)
{
    *(enum tide_err *)context = result->err;
}

/* Pushes bytes that no ingester can read, and returns the error of the readiness sink. */
static enum tide_err push(const struct tide_ingester_readiness *readiness)
{
    enum tide_err err = TIDE_OK;
    struct tide_buf bytes = {0};

    tide_buf_str(&bytes, "no push");
    readiness->sink.push(readiness->sink.context, STORE_SHARDS, &bytes, done, &err);
    return err;
}

static enum tide_err read(struct tide_ingester_readiness *readiness)
{
    const struct tide_source source = tide_ingest_source_when_ready(readiness);
    const struct tide_select select = {.tenant = TIDE_SLICE("team-a"), .maxt_ms = 1000};
    struct tide_query_limits limits = {0};
    struct tide_series_set *set = NULL;
    struct tide_diag diag = {{0}};
    const enum tide_err err = source.select(source.context, &select, &limits, &set, &diag);

    if (err == TIDE_OK)
        set->ops->free(set);
    return err;
}

static void count_change(void *context, int64_t min_ms, int64_t max_ms)
{
    (void)min_ms;
    (void)max_ms;
    ++*(int *)context;
}

/* Queries which samples have ever changed. */
static enum tide_err changes(struct tide_ingester_readiness *readiness, int *count)
{
    const struct tide_source source = tide_ingest_source_when_ready(readiness);
    const struct tide_select select = {.tenant = TIDE_SLICE("team-a"), .maxt_ms = 1000};
    struct tide_query_limits limits = {0};
    struct tide_diag diag = {{0}};

    *count = 0;
    return source.changes(source.context, &select, 0, &limits,
                          &(struct tide_changes_sink){count, count_change}, &diag);
}

static void test_readiness__lets_through_once_it_is_open(void **state)
{
    struct store *store = *state;
    struct tide_ingester_readiness readiness;
    int count;

    store_open(store);
    tide_ingester_readiness_init(&readiness, admit);
    assert_null(tide_ingester_readiness_get(&readiness));
    assert_int_equal(push(&readiness), TIDE_ERR_NOT_LEADER);
    assert_int_equal(read(&readiness), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(changes(&readiness, &count), TIDE_ERR_UNAVAILABLE);

    tide_ingester_readiness_set(&readiness, store->ingester);
    admits = TIDE_ERR_UNAVAILABLE;
    assert_int_equal(push(&readiness), TIDE_ERR_NO_MEMORY);
    admits = TIDE_OK;
    assert_int_equal(push(&readiness), TIDE_ERR_NOT_LEADER); /* The ingester has no such shard. */
    assert_int_equal(read(&readiness), TIDE_OK);
    assert_int_equal(changes(&readiness, &count), TIDE_OK);
    assert_true(count > 0);

    tide_ingester_readiness_set(&readiness, NULL);
    assert_int_equal(read(&readiness), TIDE_ERR_UNAVAILABLE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_readiness__lets_through_once_it_is_open, store_setup,
                                        store_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
