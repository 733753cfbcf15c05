/* What the recorder infers from samples: counters, intervals, and the layout of histograms. */
#include "recorder_private.h"

#include "store/histogram_json_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "support_labels.h"

#define LIST(type, ...) (const type[]){__VA_ARGS__}, sizeof((type[]){__VA_ARGS__}) / sizeof(type)

static bool is_counter(const char *name, const double *values, size_t count)
{
    const struct tide_label label = label_of("__name__", name);

    return tide__is_counter(&(struct tide_recorded_series){
        .labels = {&label, 1}, .sample_count = (uint32_t)count, .values = values});
}

static void test_samples__tell_counters_from_gauges(void **state)
{
    (void)state;
    assert_true(is_counter("requests_total", LIST(double, 7)));
    assert_true(is_counter("requests_total", LIST(double, 7, 8, 9, 0, 1, 2)));
    assert_true(is_counter("node_vmstat_pgfault", LIST(double, 1, 2, 3, 4, 5, 6, 7, 8, 9)));
    assert_false(is_counter("thread_count", LIST(double, 7, 8, 6, 9, 8)));
    assert_false(is_counter("offset_sum", LIST(double, -3, -2, -1)));
    assert_false(is_counter("memory_bytes", LIST(double, 1, 1, 2, 2)));
}

static void test_samples__have_an_interval_despite_jitter_and_gaps(void **state)
{
    (void)state;
    assert_int_equal(tide__measure_interval(LIST(int64_t, 0, 15020, 29990, 90000, 105003)), 15000);
    assert_int_equal(tide__measure_interval(LIST(int64_t, 0, 2000, 30000, 32000, 60000, 62000)),
                     15000);
    assert_int_equal(tide__measure_interval(LIST(int64_t, 0, 251, 499)), 250);
    assert_int_equal(tide__measure_interval(LIST(int64_t, 0, 1)), TIDE_RECORDED_INTERVAL_MS_MIN);
    assert_int_equal(tide__measure_interval(LIST(int64_t, 5)), 0);
}

/* Restores a series from the JSON of its buckets, and compares its histograms with those in the
 * notation of Prometheus' tests. Returns the error. */
static enum tide_err restore(const char *const *pairs, size_t count)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_json_reader *reader = tide_json_reader_new();
    struct listed_histogram listed[4];
    struct tide_histogram restored[4];
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count / 2 && err == TIDE_OK; i++) {
        char *text =
            tide_arena_printf(arena, "{'count':'9','sum':'2','buckets':[%s]}", pairs[2 * i]);
        const struct tide_json_value *object;

        for (char *quote = strchr(text, '\''); quote != NULL; quote = strchr(quote, '\''))
            *quote = '"';
        assert_int_equal(tide_json_read(reader, tide_slice_str(text), &object, NULL), TIDE_OK);
        err = tide__histogram_read_json(object, arena, &listed[i]);
    }
    if (err == TIDE_OK)
        err = tide__histograms_restore(listed, count / 2, arena, restored);
    for (size_t i = 0; i < count / 2 && err == TIDE_OK; i++) {
        const char *text = tide_arena_printf(arena, "{{count:9 sum:2 %s}}", pairs[2 * i + 1]);

        if (!tide_histogram_eq(&restored[i], tide_histogram_parse(tide_slice_str(text), arena)))
            fail_msg("%s is not %s", pairs[2 * i], text);
    }
    tide_json_reader_free(reader);
    tide_arena_free(arena);
    return err;
}

#define RESTORE(...)                                                                               \
    restore((const char *[]){__VA_ARGS__}, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))

static void test_histograms__get_their_schemas_back(void **state)
{
    (void)state;
    assert_int_equal(
        RESTORE("", "schema:1 z_bucket_w:0.8",
                "[1,'-2','-1.414213562373095','1'],[1,'-1.414213562373095','-1','2'],"
                "[3,'-0.8','0.8','3'],[0,'0.8','1','3']",
                "schema:1 z_bucket_w:0.8 z_bucket:3 n_offset:1 n_buckets:[2 1] buckets:[3]",
                "[0,'0.8','1','4'],[0,'1','4','5']", "schema:-1 z_bucket_w:0.8 buckets:[4 5]"),
        TIDE_OK);
}

static void test_histograms__share_custom_bounds_in_a_series(void **state)
{
    (void)state;
    /* The first one alone would look like schema 0. */
    assert_int_equal(RESTORE("[0,'1','2','9']",
                             "schema:-53 custom_values:[1 2 5] offset:1 buckets:[9]",
                             "[0,'2','5','4'],[0,'5','+Inf','5']",
                             "schema:-53 custom_values:[1 2 5] offset:2 buckets:[4 5]"),
                     TIDE_OK);
}

static void test_histograms__that_make_no_sense_are_rejected(void **state)
{
    (void)state;
    assert_int_equal(RESTORE("[0,'2','4','1'],[0,'1','2','1']", ""), TIDE_ERR_INVALID);
    assert_int_equal(RESTORE("[0,'NaN','2','1']", ""), TIDE_ERR_INVALID);
    assert_int_equal(RESTORE("[0,'1','2','-1']", ""), TIDE_ERR_INVALID);
    assert_int_equal(RESTORE("[0,'1']", ""), TIDE_ERR_INVALID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_samples__tell_counters_from_gauges),
        cmocka_unit_test(test_samples__have_an_interval_despite_jitter_and_gaps),
        cmocka_unit_test(test_histograms__get_their_schemas_back),
        cmocka_unit_test(test_histograms__share_custom_bounds_in_a_series),
        cmocka_unit_test(test_histograms__that_make_no_sense_are_rejected),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
