/* Which rejections make the scraper write a batch again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/distributor/distributor.h"
#include "tide/formats/write_encode.h"

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(1);
}

static void push(void *result, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *context)
{
    (void)shard;
    tide_buf_deinit(bytes);
    done(context, result);
}

/* Returns the status of a write of two samples to a shard that gives this result. */
static int status_after(struct tide_push_result result)
{
    const struct tide_push_sink sink = {.context = &result, .routing = routing, .push = push};
    const struct tide_label name = {TIDE_SLICE("__name__"), TIDE_SLICE("up")};
    const struct tide_sample samples[] = {{1700000000000, 0}, {1700000001000, 0}};
    struct tide_distributor_options options = {
        .sink = &sink, .limits = tide_write_limits_default, .cache_series_max = 100};
    struct tide_distributor *distributor = NULL;
    struct tide_buf body = {0};
    int status;

    assert_int_equal(tide_usage_new(&options.usage), TIDE_OK);
    assert_int_equal(tide_distributor_new(&options, &distributor), TIDE_OK);
    tide_write_encode_series(&body, (struct tide_labels){&name, 1}, samples, 2, NULL, 0);
    status = tide_distributor_write_scraped(distributor, TIDE_SLICE("t"), tide_buf_view(&body),
                                            TIDE_ENCODING_IDENTITY);
    tide_distributor_free(distributor);
    tide_usage_free(options.usage);
    tide_buf_deinit(&body);
    return status;
}

static void test_scraped__new_series_under_memory_pressure_are_not_retried(void **state)
{
    static const struct tide_push_reject rejects[] = {{0, TIDE_ERR_MEMORY_SHORT},
                                                      {1, TIDE_ERR_CLOCK}};

    (void)state;
    assert_int_equal(status_after((struct tide_push_result){.rejects = rejects, .reject_count = 1}),
                     400);
    assert_int_equal(status_after((struct tide_push_result){.rejects = rejects, .reject_count = 2}),
                     503);
    assert_int_equal(status_after((struct tide_push_result){.err = TIDE_ERR_MEMORY_SHORT}), 503);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_scraped__new_series_under_memory_pressure_are_not_retried)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
