#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "tide/base/mem.h"
#include "tide/base/regex_groups.h"

static struct tide_regex *compile(const char *pattern)
{
    struct tide_regex *regex = NULL;
    struct tide_diag diag = {""};

    if (tide_regex_new(tide_slice_str(pattern), &regex, &diag) != TIDE_OK)
        fail_msg("%s: %s", pattern, diag.text);
    return regex;
}

static bool matches(const char *pattern, const char *text)
{
    struct tide_regex *regex = compile(pattern);
    bool matched = tide_regex_match(regex, tide_slice_str(text));

    tide_regex_free(regex);
    return matched;
}

static void test_regex__is_anchored_and_dot_matches_newline(void **state)
{
    (void)state;
    assert_true(matches("a.c", "abc"));
    assert_true(matches("a.c", "a\nc"));
    assert_false(matches("a.c", "xabc"));
    assert_false(matches("a.c", "abcx"));
    assert_false(matches("a|b", "ab"));
    assert_true(matches("", ""));
    assert_false(matches("", "a"));
    assert_true(matches(".*", ""));
    assert_false(matches(".+", ""));
    assert_true(matches("(?i)PROD", "prod"));
    assert_true(matches("^a$", "a"));
    assert_true(matches("a(b)?", "ab"));
    assert_true(matches("caf\xc3\xa9.", "caf\xc3\xa9\xf0\x9f\x98\x80"));
    assert_true(matches("[\\]]+", "]]"));
    assert_true(matches("[](?<x>]+", "(?<x>]"));
    assert_true(matches("[[:alpha:](?<]+", "a(?<b"));
    assert_true(matches("\\Q(?<\\C\\E", "(?<\\C"));
    assert_true(matches("\\(?<", "(<"));
}

static void test_regex__takes_text_that_is_not_utf8(void **state)
{
    (void)state;
    assert_false(matches("ab", "\xff\xfe"));
    assert_true(matches("(?:\\x00|.*)b", "ab"));
    assert_true(matches(".{3}", "\xff\xfe\x80"));
    assert_true(matches(".{3}", "\xed\xa0\x80")); /* A surrogate is three invalid bytes. */
}

static bool always(void *context, size_t bytes)
{
    (void)context;
    (void)bytes;
    return true;
}

/* RE2 alone gets each of these wrong. The results are those of ReplaceAllString() in Go 1.26. */
static void test_regex__matches_as_in_go(void **state)
{
    static const struct {
        const char *pattern, *text, *replaced;
    } cases[] = {
        {"[a-z]|[Ee]", "E", "<E>"},
        {"K|[Kk]", "k", "<k>"},
        {"(?:[a-z]|[Ee])[0-9]", "E1", "<E1>"},
        {"warn|war(?i)n", "warN", "<warN>"},
        {"[a-z]|(?:E|e)", "E", "<E>"},
        {"[a-z]|[Ee](?s)", "E", "<E>"},
        {"[a-z]|[Ee]\\Q\\E", "E", "<E>"},
        {"[a-z]|(?i)\\Qe", "E", "<E>"},
        {"(?<x>[a-z]|(?i:\\x65))", "E", "<E>"},
        {"a|[Kk]", "\u212a", "\u212a"},
        {"a|[Ss]", "\u017f", "\u017f"},
        {"\\B", "s\u00e9s", "s\u00e9s"},
        {"\\B", "s\u212a", "s\u212a<>"},
        {"\\Bt+|\\B", "s\u00e9stt", "s\u00e9s<tt>"},
        {"(?U)(z)|\\B", "s\u00e9s\nz", "s\u00e9s\n<z>"},
        {"x.*z", "x\xffy\xc3z", "<x\xffy\xc3z>"},
        {"[^x]", "\xe9x\xa9\u00e9", "<\xe9>x<\xa9><\u00e9>"},
        {"\\x{fffd}+", "x\xff\ufffd\x80y", "x<\xff\ufffd\x80>y"},
        {"", "\xff\x80", "<>\xff<>\x80<>"},
    };
    const struct tide_regex_limits limits = {.bytes_max = 100, .may_search = always};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_slice text = tide_slice_str(cases[i].text);
        const struct tide_slice want = tide_slice_str(cases[i].replaced);
        const bool is_whole = want.len == text.len + 2 && want.ptr[0] == '<';
        struct tide_regex *regex = NULL;
        struct tide_buf got = {0};

        assert_int_equal(tide_regex_new_search(tide_slice_str(cases[i].pattern), &regex, NULL),
                         TIDE_OK);
        tide_regex_replace(regex, text, TIDE_SLICE("<$0>"), &limits, &got);
        if (!tide_slice_eq(tide_buf_view(&got), want) ||
            tide_regex_found(regex, text) != (want.len > text.len) ||
            matches(cases[i].pattern, cases[i].text) != is_whole)
            fail_msg("case %zu, %s", i, cases[i].pattern);
        tide_buf_deinit(&got);
        tide_regex_free(regex);
    }
}

/* Each search reads all the rest, and then matches inside the next character. One search for each
 * of them would take hours, so that this test would time out. */
static void test_regex__skips_matches_inside_characters_in_linear_time(void **state)
{
    struct tide_regex *regex = NULL;
    struct tide_slice groups[2];
    struct tide_buf text = {0};

    (void)state;
    for (size_t i = 0; i < 1000000; i++)
        tide_buf_str(&text, "a\u00e9");
    tide_buf_str(&text, "a");
    assert_int_equal(tide_regex_new_search(TIDE_SLICE(".*z|\\B"), &regex, NULL), TIDE_OK);
    assert_false(tide_regex_found(regex, tide_buf_view(&text)));
    tide_regex_free(regex);

    assert_int_equal(tide_regex_new_search(TIDE_SLICE("\\B(b?)"), &regex, NULL), TIDE_OK);
    assert_int_equal(tide_regex_find_groups(regex, TIDE_SLICE("a\u00e9ab"), groups), TIDE_OK);
    assert_true(tide_slice_eq(groups[1], TIDE_SLICE("b")));
    tide_regex_free(regex);
    tide_buf_deinit(&text);
}

static void test_regex__gives_groups_of_the_text_itself_if_it_is_not_utf8(void **state)
{
    const struct tide_slice text = TIDE_SLICE("\xff\xff k=\xe9t\xe9 \x80");
    struct tide_regex *regex = compile(".*=(\\S+) .*"), *search = NULL;
    struct tide_slice groups[2];
    struct tide_buf out = {0};

    (void)state;
    assert_true(tide_regex_expand(regex, text, TIDE_SLICE("$1"), 100, &out));
    assert_true(tide_slice_eq(tide_buf_view(&out), TIDE_SLICE("\xe9t\xe9")));
    assert_int_equal(tide_regex_new_search(TIDE_SLICE("=(\\S+)"), &search, NULL), TIDE_OK);
    assert_int_equal(tide_regex_find_groups(search, text, groups), TIDE_OK);
    assert_ptr_equal(groups[1].ptr, text.ptr + 5);
    assert_int_equal(groups[1].len, 3);
    tide_buf_deinit(&out);
    tide_regex_free(search);
    tide_regex_free(regex);
}

static void test_regex__knows_both_forms_of_named_groups(void **state)
{
    (void)state;
    assert_true(matches("(?P<x>a)(?<y>b)", "ab"));
}

static void test_regex__refuses_with_a_reason(void **state)
{
    static const char *const bad[] = {"(",      "a)(b",
                                      "[a",     "*",
                                      "\\",     "(?<=a)b",
                                      "\\C",    "(a)\\1",
                                      "(?=a)",  "a{1001}",
                                      "(?<a",   "[b-a]",

                                      "\xff",   "((a{1,100}){1,100}){1,100}",
                                      "(?P=x)", "x\\"};

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct tide_regex *regex = NULL;
        struct tide_diag diag = {""};

        if (tide_regex_new(tide_slice_str(bad[i]), &regex, &diag) != TIDE_ERR_INVALID)
            fail_msg("accepted %s", bad[i]);
        assert_null(regex);
        assert_string_not_equal(diag.text, "");
        assert_true(tide_slice_is_utf8(tide_slice_str(diag.text)));
    }
}

static void test_regex__refuses_patterns_over_the_bound(void **state)
{
    static uint8_t pattern[TIDE_REGEX_BYTES_MAX + 1];
    struct tide_regex *regex = NULL;

    (void)state;
    memset(pattern, 'a', sizeof(pattern));
    assert_int_equal(tide_regex_new((struct tide_slice){pattern, sizeof(pattern)}, &regex, NULL),
                     TIDE_ERR_INVALID);
    tide_regex_free(NULL);
}

/* A dashboard's list of instances that is no plain list of literals. */
static void test_regex__takes_the_names_of_a_fleet(void **state)
{
    struct tide_buf pattern = {0};
    struct tide_regex *regex = NULL;
    char text[64];

    (void)state;
    for (unsigned i = 0; i < 20000; i++)
        tide_buf_printf(&pattern, "%s10.%u.%u.%u:9100", i == 0 ? "" : "|", i / 62500, i / 250 % 250,
                        i % 250);
    assert_int_equal(tide_regex_new(tide_buf_view(&pattern), &regex, NULL), TIDE_OK);
    for (unsigned i = 0; i < 20000; i += 97) {
        (void)snprintf(text, sizeof(text), "10.%u.%u.%u:9100", i / 62500, i / 250 % 250, i % 250);
        assert_true(tide_regex_match(regex, tide_slice_str(text)));
        (void)snprintf(text, sizeof(text), "11.%u.%u.%u:9100", i / 62500, i / 250 % 250, i % 250);
        assert_false(tide_regex_match(regex, tide_slice_str(text)));
    }
    tide_regex_free(regex);
    tide_buf_deinit(&pattern);
}

static void expect_expand(const char *pattern, const char *text, const char *template_text,
                          const char *expected)
{
    struct tide_regex *regex = compile(pattern);
    struct tide_buf out = {0};

    assert_true(tide_regex_expand(regex, tide_slice_str(text), tide_slice_str(template_text),
                                  SIZE_MAX, &out));
    if (!tide_slice_eq(tide_buf_view(&out), tide_slice_str(expected)))
        fail_msg("%s: got %.*s", template_text, TIDE_SLICE_ARGS(tide_buf_view(&out)));
    tide_buf_deinit(&out);
    tide_regex_free(regex);
}

static void test_regex_expand__follows_gos_templates(void **state)
{
    (void)state;
    expect_expand("(.*):(.*)", "host:9090", "$1", "host");
    expect_expand("(.*):(.*)", "host:9090", "${2}-$1!", "9090-host!");
    expect_expand("(.*):(.*)", "host:9090", "$0", "host:9090");
    expect_expand("(.*):(.*)", "host:9090", "$1x", "");  /* The group "1x". */
    expect_expand("(.*):(.*)", "host:9090", "$3$9", ""); /* No such groups. */
    expect_expand("(.*):(.*)", "host:9090", "$01", "");
    expect_expand("(.*):(.*)", "host:9090", "$$1 $", "$1 $");
    expect_expand("(.*):(.*)", "host:9090", "${1", "${1");
    expect_expand("(.*):(.*)", "host:9090", "${}", "${}");
    expect_expand("(.*):(.*)", "host:9090", "$-", "$-");
    expect_expand("(.*):(.*)", "host:9090", "", "");
    expect_expand("(?P<h>.*):(?<p>.*)", "host:9090", "$p/${h}/$none", "9090/host/");
    expect_expand("(a)|(b)", "b", "<$1|$2>", "<|b>");
    expect_expand("v(?P<n>.)|w(?P<n>.*)", "w12", "$n", "12"); /* The group that matched. */
    expect_expand("(a)(a)(a)(a)(a)(a)(a)(a)(a)(a)(a)(a)(a)(a)(a)(a)(a)(b)", "aaaaaaaaaaaaaaaaab",
                  "$18", "b");
    expect_expand("", "", "x", "x");
}

static void test_regex_expand__fails_if_the_text_gets_too_long(void **state)
{
    static const char *const templates[] = {"$0$0", "abcdef", "$0-bc", "$0$0$0$0$0$0$0$0$0$0$0$0"};
    struct tide_regex *regex;

    (void)state;
    assert_int_equal(tide_regex_new(TIDE_SLICE(".*"), &regex, NULL), TIDE_OK);
    for (size_t i = 0; i < 4; i++) {
        struct tide_buf out = {0};

        tide_buf_str(&out, "before");
        assert_true(
            tide_regex_expand(regex, TIDE_SLICE("xyz"), tide_slice_str(templates[i]), 5, &out));
        assert_true(out.failed);
        assert_true(out.len <= strlen("before") + 6);
        tide_buf_reset(&out);
        assert_true(tide_regex_expand(regex, TIDE_SLICE("xyz"), TIDE_SLICE("$0ab"), 5, &out));
        assert_int_equal(tide_buf_ok(&out), TIDE_OK);
        tide_buf_deinit(&out);
    }
    tide_regex_free(regex);
}

static void test_regex_expand__adds_nothing_without_a_match(void **state)
{
    struct tide_regex *regex = compile("a(.*)");
    struct tide_buf out = {0};

    (void)state;
    assert_false(tide_regex_expand(regex, TIDE_SLICE("b"), TIDE_SLICE("x$1"), SIZE_MAX, &out));
    assert_int_equal(out.len, 0);
    tide_regex_free(regex);
}

static void test_regex_range__holds_every_match(void **state)
{
    struct tide_regex *regex = compile("node_(cpu|memory|disk)_.*_total");
    struct tide_buf low = {0};
    struct tide_buf high = {0};

    (void)state;
    assert_true(tide_regex_range(regex, &low, &high));
    assert_true(tide_slice_cmp(tide_buf_view(&low), TIDE_SLICE("node_cpu_x_total")) <= 0);
    assert_true(tide_slice_starts(tide_buf_view(&low), TIDE_SLICE("node_")));
    assert_true(tide_slice_cmp(tide_buf_view(&high), TIDE_SLICE("node_memory_x_total")) >= 0);
    assert_true(tide_slice_starts(tide_buf_view(&high), TIDE_SLICE("node_")));
    tide_regex_free(regex);
    tide_buf_deinit(&low);
    tide_buf_deinit(&high);
    regex = compile(".*x");
    assert_false(tide_regex_range(regex, &low, &high));
    tide_regex_free(regex);
    regex = compile("\\Qopen"); /* The quotation would swallow what is put around it. */
    assert_true(tide_regex_match(regex, TIDE_SLICE("open")));
    assert_false(tide_regex_match(regex, TIDE_SLICE("open)$")));
    if (tide_regex_range(regex, &low, &high)) {
        assert_true(tide_slice_cmp(tide_buf_view(&low), TIDE_SLICE("open")) <= 0);
        assert_true(tide_slice_cmp(tide_buf_view(&high), TIDE_SLICE("open")) >= 0);
    }
    tide_regex_free(regex);
    tide_buf_deinit(&low);
    tide_buf_deinit(&high);
    /* A match of the alternation's longer branch lies in the range too. */
    regex = compile("a|aa|ab");
    assert_true(tide_regex_range(regex, &low, &high));
    assert_true(tide_slice_cmp(tide_buf_view(&high), TIDE_SLICE("ab")) >= 0);
    assert_true(tide_slice_cmp(tide_buf_view(&low), TIDE_SLICE("a")) <= 0);
    tide_regex_free(regex);
    tide_buf_deinit(&low);
    tide_buf_deinit(&high);
}

static void test_regex__survives_each_failed_allocation(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_regex *regex = NULL;
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_regex_new(TIDE_SLICE("(a)b"), &regex, NULL);
        if (!tide_test_mem_fired()) {
            assert_int_equal(err, TIDE_OK);
            tide_regex_free(regex);
            break;
        }
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_null(regex);
        assert_int_equal(tide_test_mem_live(), 0);
    }
    assert_int_equal(tide_test_mem_live(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_regex__is_anchored_and_dot_matches_newline),
        cmocka_unit_test(test_regex__takes_text_that_is_not_utf8),
        cmocka_unit_test(test_regex__matches_as_in_go),
        cmocka_unit_test(test_regex__skips_matches_inside_characters_in_linear_time),
        cmocka_unit_test(test_regex__gives_groups_of_the_text_itself_if_it_is_not_utf8),
        cmocka_unit_test(test_regex__knows_both_forms_of_named_groups),
        cmocka_unit_test(test_regex__refuses_with_a_reason),
        cmocka_unit_test(test_regex__refuses_patterns_over_the_bound),
        cmocka_unit_test(test_regex__takes_the_names_of_a_fleet),
        cmocka_unit_test(test_regex_expand__follows_gos_templates),
        cmocka_unit_test(test_regex_expand__fails_if_the_text_gets_too_long),
        cmocka_unit_test(test_regex_expand__adds_nothing_without_a_match),
        cmocka_unit_test(test_regex_range__holds_every_match),
        cmocka_unit_test(test_regex__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
