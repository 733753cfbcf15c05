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
static const char *const keys[] = {"a",   "a", "b",   "c", "d",          "a.b",
                                   "a_b", "m", "app", "1", "m_extracted"};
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
        tide_buf_str(out, left == 1 ? "" : is_json ? "," : " ");
    }
    tide_buf_str(out, is_json ? "}" : "");
}

static void add_query(struct tide_buf *out, struct tide_slice lines)
{
    static const char *const parsers[] = {"|json",
                                          "|json",
                                          "|logfmt",
                                          "|logfmt",
                                          "|json|logfmt|drop __error__",
                                          "|json|__error__=``",
                                          "",
                                          "|logfmt|drop m,a|json",
                                          "|logfmt --keep-empty",
                                          "|logfmt --strict",
                                          "|json a=`b`",
                                          "|regexp `(?P<a>bar|oo)`",
                                          "|pattern `<_>F<a>B`",
                                          "|logfmt|label_format a=b"};
    static const char *const ends[] = {"",     "",          "",          "",
                                       "|b>1", "|unwrap c", "|keep a,c", " or b=`12`"};
    static const char *const regexes[] = {"(?i)disk", "(?i)foobar|none", "fo+",  "foo|bar",
                                          "oo",       ".*ooB.*",         "gr.n", "ba[rz].*",
                                          "1\\.5|"};
    const size_t start = below(lines.len), len = 1 + below(below(2) == 0 ? 8 : 140),
                 form = below(8);

    if (form < 2) {
        tide_buf_str(out, below(4) == 0 ? "|=`absent` or " : "|=");
        tide_unicode_quote((struct tide_slice){lines.ptr + start,
                                               len < lines.len - start ? len : lines.len - start},
                           false, out);
    } else if (form == 2) {
        tide_buf_printf(out, "|~`%s`", PICK(regexes));
    } else {
        tide_buf_str(out, PICK(parsers));
        tide_buf_printf(out, "|%s", PICK(names));
        tide_buf_str(out, form == 3 ? "=~" : form < 6 ? "!=" : "=");
        tide_unicode_quote(tide_slice_str(form == 3 ? PICK(regexes) : PICK(values)[1]), false, out);
        tide_buf_str(out, PICK(ends));
    }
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
        for (size_t left = 1 + below(5); left > 0; left--) {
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
        for (size_t i = 0; i < 100; i++)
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
        tide_buf_str(&input, "|regexp `(?P<a>oo)`|a=`oo`\n|pattern `<_>F<a>r`|a=`ooBa`");
        tide_buf_slice(&input, tide_buf_view(&lines));
        shortcuts_check(tide_buf_view(&input), &counts);
        tide_buf_deinit(&lines);
        tide_buf_deinit(&input);
    }
    print_message("%zu found, %zu skipped, %zu grouped\n", counts.found, counts.skipped,
                  counts.grouped);
    assert_true(counts.found > 5 * seeds && counts.skipped > 5 * seeds &&
                counts.grouped > 5 * seeds && counts.counted > 5 * seeds);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_shortcuts__give_the_results_of_a_plain_scan)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
