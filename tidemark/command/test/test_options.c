/* Reading command lines by a table. */
#include "tide/command/options.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static struct values {
    bool follow;
    const char *url;
    struct tide_option_texts matches;
    uint32_t series;
    uint64_t bytes;
    int64_t step_ms;
    double churn;
} values;
static const struct tide_option_row rows[] = {
    {"-f, --follow", TIDE_OPTION_FLAG, &values.follow, ""},
    {"--web.url URL", TIDE_OPTION_TEXT, &values.url, ""},
    {"--match SELECTOR", TIDE_OPTION_TEXTS, &values.matches, ""},
    {"--series N", TIDE_OPTION_COUNT, &values.series, ""},
    {"--memory SIZE", TIDE_OPTION_BYTES, &values.bytes, ""},
    {"--step DURATION", TIDE_OPTION_DURATION, &values.step_ms, ""},
    {"--churn FRACTION", TIDE_OPTION_FRACTION, &values.churn, ""},
};
static char *argv[32];
static int rest_count;

/* Reads arguments that are separated by spaces. Returns the error, or "". */
static const char *read_line(const char *line)
{
    static char words[256];
    static struct tide_diag diag;
    char *rest = NULL;
    int argc = 0;

    values = (struct values){.follow = false};
    diag.text[0] = '\0';
    snprintf(words, sizeof(words), "command %s", line);
    for (char *word = strtok_r(words, " ", &rest); word != NULL; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    if (tide_options_read(TIDE_OPTIONS("", rows), argc, argv, &rest_count, &diag) == TIDE_OK)
        return "";
    return diag.text;
}

static void test_options__reads_numbers_with_their_units(void **state)
{
    (void)state;
    assert_string_equal(read_line("--series 1.5k --memory=2GiB --step 1h30m --churn 250%"), "");
    assert_int_equal(values.series, 1500);
    assert_int_equal(values.bytes, UINT64_C(2147483648));
    assert_int_equal(values.step_ms, 5400000);
    assert_true(values.churn == 2.5);
}

static void test_options__names_the_successor_of_a_removed_option(void **state)
{
    char help[1024] = "";
    FILE *out = fmemopen(help, sizeof(help), "w");

    (void)state;
    assert_string_equal(read_line("--lake x"), "unknown option --lake");
    tide_options_print_help(TIDE_OPTIONS("", rows), out);
    assert_int_equal(fclose(out), 0);
    assert_non_null(strstr(help, "--churn"));
    assert_null(strstr(help, "--like"));
}

static void test_options__separates_options_from_other_arguments(void **state)
{
    (void)state;
    assert_string_equal(read_line("a -f --match x=1 - --web-url=u=v --match=y -- --series"), "");
    assert_true(values.follow);
    assert_string_equal(values.url, "u=v");
    assert_int_equal(values.matches.count, 2);
    assert_string_equal(values.matches.items[1], "y");
    assert_int_equal(rest_count, 3);
    assert_string_equal(argv[1], "a");
    assert_string_equal(argv[2], "-");
    assert_string_equal(argv[3], "--series");
}

static void test_options__refuses_values_that_do_not_fit(void **state)
{
    static const char *const lines[] = {"--series 0",  "--series 3G", "--series NaN",
                                        "--memory -1", "--step 0s",   "--churn 2",
                                        "--follow=no", "--series",    "--web-url --follow"};

    (void)state;
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++)
        assert_string_not_equal(read_line(lines[i]), "");
}

static void test_options__suggests_a_name_and_does_not_repeat_the_value(void **state)
{
    (void)state;
    assert_string_equal(read_line("--sereis=secret"),
                        "unknown option --sereis; the nearest is --series");
    assert_string_equal(read_line("--password=secret"), "unknown option --password");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_options__reads_numbers_with_their_units),
        cmocka_unit_test(test_options__names_the_successor_of_a_removed_option),
        cmocka_unit_test(test_options__separates_options_from_other_arguments),
        cmocka_unit_test(test_options__refuses_values_that_do_not_fit),
        cmocka_unit_test(test_options__suggests_a_name_and_does_not_repeat_the_value),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
