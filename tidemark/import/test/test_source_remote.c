/* Reading from a server that breaks off, or whose responses are too large. */
#include "support_import.h"

static void test_source_remote__reads_a_range_again_after_its_response_broke_off(void **state)
{
    (void)state;
    server_add(&source, "a", "1=1 2=2 3=3");
    use_remote_source(0, 10, 10);
    source.breaks_left = 2;
    assert_int_equal(run_import(), 0);
    assert_int_equal(source.request_count, 3);
    assert_string_equal(stored("a"), "1=1 2=2 3=3");
    expect_output("sent 3 samples");
}

static void test_source_remote__gives_up_a_response_that_always_breaks_off(void **state)
{
    (void)state;
    server_add(&source, "a", "1=1 2=2 3=3");
    use_remote_source(0, 10, 10);
    source.breaks_left = 1000;
    assert_int_equal(run_import(), 1);
}

static void test_source_remote__halves_a_range_until_its_response_fits(void **state)
{
    const char *samples = "0=1 1=2 2=3 3=4 20=5 21=6 40=7 41=8 62=9 63=10";

    (void)state;
    server_add(&source, "a", samples);
    use_remote_source(0, 64, 64);
    source.is_not_streaming = true;
    options.remote.response_bytes_max = 100; /* A sample takes about 30 bytes. */
    assert_int_equal(run_import(), 0);
    assert_true(source.request_count > 4);
    assert_string_equal(stored("a"), samples);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        IMPORT_TEST(test_source_remote__reads_a_range_again_after_its_response_broke_off),
        IMPORT_TEST(test_source_remote__gives_up_a_response_that_always_breaks_off),
        IMPORT_TEST(test_source_remote__halves_a_range_until_its_response_fits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
