/* Random lines and pipelines for shortcuts_check(). TIDE_MODEL_SEEDS=N runs N blocks. */
#include "support_rounds.h"
#include "support_shortcuts.h"

#include "tide/base/unicode.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define PICK(list) ((list)[below(sizeof(list) / sizeof(*(list)))])
#define ID "4bf92f3577b34da6a3ce929d0e0e4736"

static uint64_t state;

static size_t below(size_t end)
{
    state = state * UINT64_C(6364136223846793005) + 1;
    return (size_t)(state >> 33) % end;
}

/* As a line has them, and as a parser extracts them from a string. */
static const char *const values[][2] = {{"foo", "foo"},
                                        {"bar", "bar"},
                                        {"shop", "shop"},
                                        {"FooBar", "FooBar"},
                                        {"", ""},
                                        {"12", "12"},
                                        {"-1.5", "-1.5"},
                                        {"1.5", "1.5"},
                                        {"true", "true"},
                                        {"null", "null"},
                                        {"x\\nfoo", "x\nfoo"},
                                        {"\\u0046oo", "Foo"},
                                        {"q\\\\u0041", "q\\u0041"},
                                        {"say \\\"no\\\"", "say \"no\""},
                                        {"dir\\\\", "dir\\"},
                                        {"one\xffzwo", "one zwo"},
                                        {"gr\\u00fcn", "gr\u00fcn"},
                                        {"gr\u00fcn", "gr\u00fcn"},
                                        {"di\u017f\u212a", "disk"},
                                        {"z a=12", "z a=12"},
                                        {"\u65e5\u672cid7", "\u65e5\u672cid7"},
                                        {"abcdefabcdefabcdef", "abcdefabcdefabcdef"},
                                        {"c0ffee42c0", "c0ffee42c0"},
                                        {"123456789.125", "123456789.125"},
                                        {"7", "7"},
                                        {ID, ID},
                                        {ID ID, ID ID},
                                        {ID ID ID ID ID, ID ID ID ID},
                                        {"abcdefghijklmnopqrstuvwxyz zyxwvutsrqponmlkjihgfedcba_ "
                                         "the-quick-brown-fox-jumps-over-the-lazy-dog",
                                         "quick"}};
static const char *const keys[] = {"a",   "a", "b",   "c", "d",           "a.b",
                                   "a_b", "m", "app", "1", "m_extracted", "_entry"};
static const char *const names[] = {"a", "a", "b", "c", "a_b", "m", "app", "_1", "m_extracted"};

static void add_fields(struct tide_buf *out, bool is_json)
{
    tide_buf_str(out, is_json ? "{" : "");
    for (size_t left = below(5); left > 0; left--) {
        const size_t form = below(12);

        tide_buf_printf(out, is_json ? "\"%s\":" : "%s=", PICK(keys));
        if (is_json && form < 2) {
            tide_buf_str(out, form == 0 ? "[" : " ");
            add_fields(out, true);
            tide_buf_str(out, form == 0 ? "]" : " ");
        } else if (form < 5) {
            tide_buf_str(out, is_json ? values[5 + below(5)][0] : PICK(values)[0]);
        } else {
            tide_buf_printf(out, "\"%s\"", PICK(values)[0]);
        }
        tide_buf_str(out, !is_json && form == 11 ? " a" : "");
        tide_buf_str(out, left == 1 ? "" : is_json ? "," : " ");
    }
    tide_buf_str(out, is_json ? "}" : "");
}

static const char *const regexes[] = {
    "(?i)disk", "(?i)foobar|none", "fo+",    "foo|bar", "oo", ".*ooB.*", "gr.n",    "ba[rz].*",
    "1\\.5|",   "Foo.*",           "say .+", ".*",      ".+", ".*2",     "(?i)FOO", "\\[.*|\\{.*"};

static void add_line_filter(struct tide_buf *out, struct tide_slice lines)
{
    const size_t start = below(lines.len), len = 1 + below(below(2) == 0 ? 8 : 140),
                 form = below(8);

    if (form < 2) {
        tide_buf_printf(out, "|~`%s`", PICK(regexes));
        return;
    }
    tide_buf_str(out, form == 2 ? "|=`absent` or " : "|=");
    tide_unicode_quote(form > 5
                           ? tide_slice_str(PICK(values)[1])
                           : (struct tide_slice){lines.ptr + start,
                                                 len < lines.len - start ? len : lines.len - start},
                       false, out);
}

static void add_label_filter(struct tide_buf *out, size_t depth)
{
    static const char *const others[] = {">1",  "<=7",  "==12",    "!=1.5",    ">1s",
                                         "=``", "!=``", "=`true`", "=`false`", "=`{}`"};
    const size_t form = below(depth == 0 ? 10 : 14);

    if (form >= 10) {
        tide_buf_str(out, "(");
        add_label_filter(out, depth - 1);
        tide_buf_str(out, form == 10 ? " and " : " or ");
        add_label_filter(out, depth - 1);
        tide_buf_str(out, ")");
        return;
    }
    tide_buf_str(out, PICK(names));
    tide_buf_str(out, form < 3    ? PICK(others)
                      : form == 3 ? "=~"
                      : form == 4 ? "!~"
                      : form == 5 ? "!="
                                  : "=");
    if (form >= 3)
        tide_unicode_quote(tide_slice_str(form < 5 ? PICK(regexes) : PICK(values)[1]), false, out);
}

static void add_stage(struct tide_buf *out, const char *form)
{
    for (const char *at = form; *at != '\0'; at++) {
        if (*at == '%')
            tide_buf_str(out, names[below(7)]);
        else
            tide_buf_byte(out, (uint8_t)*at);
    }
}

static void add_query(struct tide_buf *out, struct tide_slice lines)
{
    /* Each percent sign stands for the name of a label. */
    static const char *const parsers[] = {"|json",
                                          "|json",
                                          "|json",
                                          "|logfmt",
                                          "|logfmt",
                                          "|json|logfmt|drop __error__",
                                          "|json|logfmt|drop __error__",
                                          "|json|__error__=``",
                                          "",
                                          "|logfmt|json|drop __error__",
                                          "|logfmt --keep-empty",
                                          "|logfmt --strict",
                                          "|json %",
                                          "|json a,b,c|drop __error__",
                                          "|json %=`%`",
                                          "|json %=`%.%`",
                                          "|json a|logfmt",
                                          "|logfmt %",
                                          "|logfmt %=`%`",
                                          "|logfmt --strict %",
                                          "|regexp `(?P<%>bar|oo)`",
                                          "|pattern `<_>F<%>B`",
                                          "|unpack"};
    static const char *const changes[] = {"|label_format %=%",
                                          "|label_format %=%",
                                          "|label_format %=`{{.%}}`",
                                          "|label_format %=`{{.%}} {{.%}}`",
                                          "|label_format d=%,%=`{{.d}}`,e=%",
                                          "|label_format d=`x`,e=%,%=`{{.e}}`",
                                          "|label_format %=`foo`",
                                          "|label_format %=`{{contains \"oo\" __line__}}`",
                                          "|label_format %=`{{__timestamp__}}`",
                                          "|line_format `{{.%}}`",
                                          "|line_format `a={{.%}} {{__line__}}`",
                                          "|line_format `{{.%}}{{.%}}`",
                                          "|decolorize",
                                          "|drop %",
                                          "|drop %,%=`12`",
                                          "|keep %,%",
                                          "|keep a,b=`12`"};
    static const char *const ends[] = {
        "", "", "", "", "|unwrap %", "|unwrap b|__error__=``", "|keep a,c", "|b!=``|unwrap b"};

    add_stage(out, below(8) == 0 ? PICK(changes) : "");
    add_stage(out, PICK(parsers));
    add_stage(out, below(3) == 0 ? PICK(changes) : "");
    add_stage(out, below(6) == 0 ? PICK(parsers) : "");
    for (size_t left = below(8) == 0 ? below(3) : 1; left > 0; left--) {
        if (below(5) == 0) {
            add_line_filter(out, lines);
        } else {
            tide_buf_str(out, "|");
            add_label_filter(out, 2);
        }
    }
    add_stage(out, PICK(ends));
    tide_buf_byte(out, '\n');
}

static void test_shortcuts__give_the_results_of_a_plain_scan(void **unused)
{
    static const char damage[] = "\"\\{}[]=,: \t\xc3";
    static const char *const numbers[] = {"9",    "99",   "0100",  "499", "500", "501", "\"610\"",
                                          "1000", "9999", "10000", "4:",  "/9",  "1e3", "5.5"};
    const char *wanted = getenv("TIDE_MODEL_SEEDS");
    const size_t seeds = wanted == NULL ? TEST_ROUNDS(200) : strtoul(wanted, NULL, 10);
    struct shortcut_counts counts = {0};

    (void)unused;
    for (size_t seed = 0; seed < seeds; seed++) {
        struct tide_buf lines = {0}, input = {0};

        state = seed;
        for (size_t left = 1 + below(seed % 4 < 2 ? 5 : 8); left > 0; left--) {
            tide_buf_byte(&lines, 0);
            add_fields(&lines, below(2) == 0);
        }
        for (size_t left = seed % 4 == 0 ? 3 : 0; left > 0; left--) {
            tide_buf_byte(&lines, 0);
            tide_buf_printf(&lines, "a=%zu b=%s", below(4), values[5 + below(3)][0]);
        }
        for (size_t left = seed % 4 == 1 ? 3 : 0; left > 0; left--) {
            tide_buf_byte(&lines, 0);
            tide_buf_printf(&lines, "d=%s", PICK(numbers));
        }
        for (size_t left = below(3); left > 0 && lines.len > 1; left--) {
            const size_t at = 1 + below(lines.len - 1);

            lines.ptr[at] = (uint8_t)PICK(damage);
        }
        for (size_t i = 0; i < 150; i++)
            add_query(&input, tide_buf_view(&lines));
        for (size_t i = 0; i < sizeof(values) / sizeof(*values); i++) {
            tide_buf_str(&input, "|json|logfmt|a=");
            tide_unicode_quote(tide_slice_str(values[i][1]), false, &input);
            tide_buf_byte(&input, '\n');
        }
        tide_buf_str(
            &input, "|detected_level=`warn`\n|detected_level!=`warn`\n|=`c0ffee42c0`\n|=`3456789`\n"
                    "|=`f3577b34`\n|logfmt|b>=1.5\n|json|b<12\n|logfmt|b>1|b<10\n|logfmt|a>1.0\n"
                    "|logfmt|b>1|unwrap b\n|logfmt|drop "
                    "b=`12`|b>1\n|logfmt|d>500\n|logfmt|d<=99\n|logfmt|d>1000\n");
        tide_buf_str(&input, "|logfmt|unwrap b\n|logfmt|unwrap d\n|json b|unwrap b\n|regexp "
                             "`(?P<a>oo)`|a=`oo`\n|pattern `<_>F<a>r`|a=`ooBa`");
        /* The length of a query decides its grouping. */
        for (int spaces = 0; spaces < 5; spaces++)
            tide_buf_printf(
                &input, "\n|json|logfmt|drop __error__|unwrap %s%*s\n|json a,b|drop __error__%*s",
                PICK(names), spaces, "", spaces, "");
        tide_buf_slice(&input, tide_buf_view(&lines));
        shortcuts_check(tide_buf_view(&input), &counts);
        tide_buf_deinit(&lines);
        tide_buf_deinit(&input);
    }
    print_message(
        "%zu found, %zu skipped, %zu narrowed, %zu grouped, %zu undecided, %zu unwrapped\n",
        counts.found, counts.skipped, counts.narrowed, counts.grouped, counts.undecided,
        counts.unwrapped);
    assert_true(counts.found > 5 * seeds && counts.skipped > 5 * seeds &&
                counts.grouped > 5 * seeds && counts.counted > 5 * seeds);
    assert_true(counts.narrowed > 5 * seeds && counts.undecided > seeds &&
                counts.unwrapped > seeds);
}

/* The columns have a value under the name of a key, which the parser does not find under that key.
 */
static void test_shortcuts__know_when_a_column_is_not_that_of_a_key(void **unused)
{
    static const char *const lines[] = {"{\"a\":null,\"a\":1}",
                                        "{\"a\":[2],\"a\":1}",
                                        "{\"a\":[1]}",
                                        "{\"a\":{\"b\":1}}",
                                        "{\"a.b\":1}",
                                        "a=1 a",
                                        "{\"a\":1,\"b\":\"x a_b=1 y\"}"};
    static const char *const stages[] = {"|json a", "|json a_b", "|logfmt a", "|json|logfmt"};
    struct shortcut_counts counts = {0};

    (void)unused;
    for (size_t i = 0; i < sizeof(lines) / sizeof(*lines); i++) {
        struct tide_buf input = {0};

        /* The length of a query decides its grouping, and that of all of them the format level. */
        for (int n = 0; n < 20; n++)
            tide_buf_printf(&input, "%s%*s\n%s|a!=`1`|a_b!=`1`\n", stages[n / 5], n % 5, "",
                            stages[n / 5]);
        tide_buf_str(&input, input.len % 4 == 0 ? " " : "");
        tide_buf_byte(&input, 0);
        tide_buf_str(&input, lines[i]);
        tide_buf_byte(&input, 0);
        tide_buf_str(&input, "{\"a\":3,\"a_b\":3}");
        shortcuts_check(tide_buf_view(&input), &counts);
        tide_buf_deinit(&input);
    }
    assert_true(counts.undecided > 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_shortcuts__give_the_results_of_a_plain_scan),
        cmocka_unit_test(test_shortcuts__know_when_a_column_is_not_that_of_a_key)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
