/* --verify finds each kind of difference, and nothing else. */
#include "support_import.h"

/* Returns the exit code for a series `a` with these samples on each side. */
static int verify(const char *in_source, const char *in_target)
{
    server_clear(&source);
    server_clear(&target);
    server_add(&source, "a", in_source);
    server_add(&target, "a", in_target);
    use_remote_source(0, 20, 10);
    options.verify = true;
    return run_import();
}

static void test_verify__names_the_first_difference_of_a_series(void **state)
{
    (void)state;
    assert_int_equal(verify("1=1 12=2 13=3", "1=1"), 3);
    expect_output("a at 1970-01-01T00:00:12Z: missing in Tidemark");
    expect_output("1 of 2 time ranges differ");
    assert_int_equal(verify("1=1", "1=1 2=2"), 3);
    expect_output("a at 1970-01-01T00:00:02Z: only in Tidemark");
    assert_int_equal(verify("1=1", "1=1.0000000000000002"), 3);
    expect_output("a at 1970-01-01T00:00:01Z: the values differ");
    assert_int_equal(verify("1=stale", "1=nan"), 3);
}

static void test_verify__is_not_deceived_by_equal_sums(void **state)
{
    (void)state;
    assert_int_equal(verify("1=1 2=2", "1=2 2=1"), 3);
    assert_int_equal(verify("1=1 2=2 2=2", "1=1"), 3); /* These would cancel with XOR. */
    assert_int_equal(verify("1=1 1=2", "1=2"), 3);
}

static void test_verify__ignores_order_repetitions_and_what_protocols_lose(void **state)
{
    (void)state;
    assert_int_equal(verify("3=3 1=1 1=1 15=5", "1=1 3=3 15=5"), 0);
    expect_output("compared 3 samples: 0 of 2 time ranges differ");
    assert_int_equal(verify("1=-0 2=-nan", "1=0 2=nan"), 0);
}

static void test_verify__fails_if_there_is_nothing_to_compare(void **state)
{
    (void)state;
    assert_int_equal(verify("50=1", "50=1"), 1);
}

static int verify_histograms(const char *in_source, const char *in_target)
{
    struct tide_arena *arena = tide_arena_new(0);
    int status;

    assert_int_equal(verify("1=0", "1=0"), 0);
    source.series[0].histogram = tide_histogram_parse(tide_slice_str(in_source), arena);
    target.series[0].histogram = tide_histogram_parse(tide_slice_str(in_target), arena);
    assert_non_null(source.series[0].histogram);
    assert_non_null(target.series[0].histogram);
    status = run_import();
    tide_arena_free(arena);
    return status;
}

static void test_verify__compares_the_populated_buckets_of_histograms(void **state)
{
    const char *original = "{{count:3 sum:5 offset:1 buckets:[1 2]}}";

    (void)state;
    assert_int_equal(verify_histograms(original, "{{count:3 sum:5 buckets:[0 1 2 0]}}"), 0);
    assert_int_equal(verify_histograms(original, "{{count:3 sum:5 buckets:[1 2]}}"), 3);
    assert_int_equal(verify_histograms(original, "{{count:3 sum:5 n_offset:1 n_buckets:[1 2]}}"),
                     3);
    assert_int_equal(
        verify_histograms(original, "{{schema:1 count:3 sum:5 offset:1 buckets:[1 2]}}"), 3);
}

/* The tasks of the clusters overlap, so that a window ends in the middle of the replicas' task. */
static void test_verify__agrees_with_an_import_and_covers_the_gaps_between_blocks(void **state)
{
    (void)state;
    block_write((struct block){
        .end_s = 40, .labels = "\"cluster\":\"us\"", .series = SERIES("a", "0=1 39=1")});
    block_write((struct block){.start_s = 16,
                               .end_s = 100,
                               .labels = "\"replica\":\"a\"",
                               .series = SERIES("a", "16=1 32=1 48=1 64=1")});
    block_write((struct block){.start_s = 16,
                               .end_s = 100,
                               .labels = "\"replica\":\"b\"",
                               .series = SERIES("a", "24=2 40=2 56=2 72=2 88=2")});
    block_write((struct block){.start_s = 200, .end_s = 300, .series = SERIES("a", "200=1")});
    assert_int_equal(run_import(), 0);
    options.verify = true;
    assert_int_equal(run_import(), 0);
    expect_output("compared 8 samples: 0 of 3 time ranges differ");
    server_add(&target, "other", "150=1");
    assert_int_equal(run_import(), 3);
    expect_output("other at 1970-01-01T00:02:30Z: only in Tidemark");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        IMPORT_TEST(test_verify__names_the_first_difference_of_a_series),
        IMPORT_TEST(test_verify__is_not_deceived_by_equal_sums),
        IMPORT_TEST(test_verify__ignores_order_repetitions_and_what_protocols_lose),
        IMPORT_TEST(test_verify__fails_if_there_is_nothing_to_compare),
        IMPORT_TEST(test_verify__compares_the_populated_buckets_of_histograms),
        IMPORT_TEST(test_verify__agrees_with_an_import_and_covers_the_gaps_between_blocks),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
