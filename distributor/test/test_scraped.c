/* What the scraper learns of its writes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/distributor/distributor.h"
#include "tide/formats/write_encode.h"

#define SERIES 20u
#define SHARDS 2u

static struct world {
    struct tide_push_result results[SHARDS];
    uint32_t push_count[SHARDS];
    uint8_t kind; /* The last push was of this kind. */
    struct tide_push_sink shards;
    struct tide_distributor_options options;
    struct tide_distributor *distributor;
    struct tide_scraped_sink sink;
    struct tide_buf body;
    struct tide_scraped_write write;
    uint64_t refund_count; /* That of the next scrapes. */
} w;

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(SHARDS);
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    (void)context;
    w.kind = bytes->ptr[0];
    w.push_count[shard]++;
    tide_buf_deinit(bytes);
    done(done_context, &w.results[shard]);
}

static void add_series(struct tide_slice value)
{
    const struct tide_label labels[] = {{TIDE_SLICE("__name__"), TIDE_SLICE("up")},
                                        {TIDE_SLICE("n"), value}};

    tide_write_encode_series(&w.body, (struct tide_labels){labels, 2},
                             &(struct tide_sample){1700000000000, 0}, 1, NULL, 0);
}

static int setup(void **state)
{
    (void)state;
    w = (struct world){.shards = {.routing = routing, .push = push}};
    w.options = (struct tide_distributor_options){
        .sink = &w.shards, .limits = tide_write_limits_default, .cache_series_max = 100};
    w.options.limits.label_value_bytes_max = 8;
    assert_int_equal(tide_usage_new(&w.options.usage), TIDE_OK);
    assert_int_equal(tide_limits_new(&w.options.tenant_limits), TIDE_OK);
    assert_int_equal(tide_distributor_new(&w.options, &w.distributor), TIDE_OK);
    w.sink = tide_distributor_scraped_sink(w.distributor);
    for (size_t i = 0; i < SERIES; i++)
        add_series((struct tide_slice){(const uint8_t *)"abcdefghijklmnopqrst" + i, 1});
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_distributor_free(w.distributor);
    tide_limits_free(w.options.tenant_limits);
    tide_usage_free(w.options.usage);
    tide_buf_deinit(&w.body);
    tide_buf_deinit(&w.write.rejects);
    return 0;
}

/* Writes the body without the shards that have a bit in `skipped`. */
static void write_body(uint64_t skipped, bool is_exempt)
{
    tide_buf_deinit(&w.write.rejects);
    w.write = (struct tide_scraped_write){.tenant = TIDE_SLICE("t"),
                                          .body = tide_buf_view(&w.body),
                                          .skipped.words = {skipped},
                                          .is_exempt = is_exempt};
    w.sink.write(w.sink.context, &w.write);
    assert_int_equal(w.write.err, TIDE_OK);
}

static uint32_t rejected(enum tide_err why)
{
    const struct tide_push_reject *rejects = (const void *)w.write.rejects.ptr;
    uint32_t count = 0;

    for (size_t i = 0; i < w.write.rejects.len / sizeof(*rejects); i++)
        count += rejects[i].why == why;
    return count;
}

static void test_scraped__names_the_records_of_failed_and_skipped_shards(void **state)
{
    uint32_t in_second;

    (void)state;
    w.results[1].err = TIDE_ERR_TIMEOUT;
    write_body(0, false);
    in_second = rejected(TIDE_ERR_UNAVAILABLE);
    assert_in_range(in_second, 1, SERIES - 1);
    assert_int_equal(w.write.answered.words[0], 1);
    assert_int_equal(w.write.failed.words[0], 2);
    assert_int_equal(w.write.unstored.words[0], 2);
    assert_false(w.write.lacks_extras);

    tide_write_encode_metadata(&w.body, &(struct tide_metadata){.metric = TIDE_SLICE("up")});
    write_body(3, false);
    assert_int_equal(rejected(TIDE_ERR_UNAVAILABLE), SERIES);
    assert_int_equal(w.write.failed.words[0], 0);
    assert_int_equal(w.write.unstored.words[0], 3);
    assert_true(w.write.lacks_extras);
    assert_int_equal(w.push_count[0] + w.push_count[1], 2);
}

static void test_scraped__only_a_lasting_lack_of_memory_is_final(void **state)
{
    static const struct tide_push_reject rejects[] = {{0, TIDE_ERR_MEMORY_LIMIT},
                                                      {1, TIDE_ERR_MEMORY_SHORT}};

    (void)state;
    w.results[0] = (struct tide_push_result){.rejects = rejects, .reject_count = 1};
    write_body(0, false);
    assert_int_equal(rejected(TIDE_ERR_MEMORY_LIMIT), 1);
    assert_int_equal(w.write.unstored.words[0], 0);
    w.results[0].reject_count = 2;
    write_body(0, false);
    assert_int_equal(rejected(TIDE_ERR_UNAVAILABLE), 1);
    assert_int_equal(w.write.failed.words[0], 1);
    w.results[0] = (struct tide_push_result){.err = TIDE_ERR_MEMORY_SHORT};
    write_body(0, false);
    assert_int_equal(rejected(TIDE_ERR_MEMORY_SHORT), 0);
    assert_int_equal(w.write.failed.words[0], 1);
}

static void test_scraped__only_exempt_records_pass_the_limits_of_labels(void **state)
{
    struct tide_diag why = {""};

    (void)state;
    tide_buf_reset(&w.body);
    add_series(TIDE_SLICE("longer than eight"));
    write_body(0, false);
    assert_int_equal(rejected(TIDE_ERR_INVALID), 1);
    w.sink.explain(w.sink.context, TIDE_SLICE("t"), tide_buf_view(&w.body), &why);
    assert_non_null(strstr(why.text, "max_label_value_length"));
    write_body(0, true);
    assert_int_equal(w.write.rejects.len, 0);
    assert_int_equal(w.kind, TIDE_PUSH_GENERATED);
}

static void test_scraped__an_exempt_push_that_waits_for_a_flush_pauses_no_shard(void **state)
{
    (void)state;
    w.results[1].err = TIDE_ERR_LIMIT;
    write_body(0, true);
    assert_in_range(rejected(TIDE_ERR_UNAVAILABLE), 1, SERIES - 1);
    assert_int_equal(w.write.answered.words[0], 3);
    assert_int_equal(w.write.unstored.words[0], 2);
    assert_int_equal(w.write.failed.words[0], 0);
    write_body(0, false);
    assert_int_equal(w.write.failed.words[0], 2);
}

static void test_scraped__has_its_own_kind_of_push(void **state)
{
    (void)state;
    write_body(0, false);
    assert_int_equal(w.kind, TIDE_PUSH_SCRAPED);
}

static enum tide_err admit(const char *owner, uint64_t sample_count, double smaller_per_s)
{
    const struct tide_scrape_demand demand = {.sample_count = sample_count,
                                              .bytes = 1,
                                              .refund_count = w.refund_count,
                                              .smaller_per_s = smaller_per_s,
                                              .owner = tide_slice_str(owner)};

    return w.sink.admit(w.sink.context, TIDE_SLICE("t"), &demand, &(struct tide_diag){""});
}

static void test_scraped__the_rate_limit_spares_small_targets_and_backlogs(void **state)
{
    const struct tide_limits_table table = {.others.samples_per_s_max = 10};

    (void)state;
    assert_int_equal(tide_limits_set(w.options.tenant_limits, &table), TIDE_OK);
    assert_int_equal(admit("", 1000000, 11), TIDE_OK);
    assert_int_equal(admit("", 1000000, 11), TIDE_ERR_LIMIT);
    assert_int_equal(admit("", 5, 10), TIDE_OK);
    write_body(0, false);
    assert_int_equal(w.write.rejects.len, 0);
}

static void test_scraped__small_targets_do_not_protect_an_owner_above_its_share(void **state)
{
    const struct tide_limits_table table = {.others.samples_per_s_max = 10};
    unsigned admitted = 0;

    (void)state;
    assert_int_equal(tide_limits_set(w.options.tenant_limits, &table), TIDE_OK);
    assert_int_equal(admit("first", 1000000, 1), TIDE_OK);
    /* The demands exceed the limit together, also if a minute ends in between. */
    for (int i = 0; i < 100; i++) {
        assert_int_equal(admit("calm", 2, 4), TIDE_OK);
        admitted += admit("many", 100, 9.9) == TIDE_OK;
    }
    assert_in_range(admitted, 1, 20);
}

static void test_scraped__what_the_shards_refuse_takes_no_share(void **state)
{
    const struct tide_limits_table table = {.others.samples_per_s_max = 10};

    (void)state;
    assert_int_equal(tide_limits_set(w.options.tenant_limits, &table), TIDE_OK);
    assert_int_equal(admit("first", 1000000, 1), TIDE_OK);
    assert_int_equal(admit("large", 400, 7), TIDE_OK); /* That is two thirds of a minute. */
    w.refund_count = 1000;
    assert_int_equal(admit("flood", 1001, 1), TIDE_OK);
    w.refund_count = 0;
    assert_int_equal(admit("large", 1, 7), TIDE_OK);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(test_scraped__names_the_records_of_failed_and_skipped_shards),
        TEST(test_scraped__only_a_lasting_lack_of_memory_is_final),
        TEST(test_scraped__only_exempt_records_pass_the_limits_of_labels),
        TEST(test_scraped__an_exempt_push_that_waits_for_a_flush_pauses_no_shard),
        TEST(test_scraped__has_its_own_kind_of_push),
        TEST(test_scraped__the_rate_limit_spares_small_targets_and_backlogs),
        TEST(test_scraped__small_targets_do_not_protect_an_owner_above_its_share),
        TEST(test_scraped__what_the_shards_refuse_takes_no_share),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
