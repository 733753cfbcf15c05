/* Compares line filters over batches of random lines with RE2, and with a plain search, on each
 * line. FILTER_ROUNDS sets the number of random patterns. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "batch_builder.h"
#include "match/match_private.h"
#include "support_rounds.h"

#include <stdlib.h>

#define PICK(array) (array)[below(sizeof(array) / sizeof((array)[0]))]

static uint64_t seed = 20260101;
static struct batch_builder builder;

static size_t below(size_t bound)
{
    seed ^= seed << 13;
    seed ^= seed >> 7;
    seed ^= seed << 17;
    return (size_t)(seed >> 20) % bound;
}

/* Few characters, so that patterns often match: with those that fold, newlines and invalid bytes.
 */
static void random_text(size_t pieces_max, struct tide_buf *out)
{
    static const char *const pieces[] = {
        "a",  "a",    "b",    "b", "A", "B", "k", "K", "s",  "S",   "\u212a", "\u017f", "ä",   "Ä",
        "\n", "\xff", "\xc3", " ", "1", "{", "]", "-", "ab", "ask", "@",      "`",      "\x01"};

    for (size_t count = below(pieces_max + 1); count > 0; count--)
        tide_buf_str(out, PICK(pieces));
}

static struct tide_logs_batch random_batch(size_t count, size_t pieces_max)
{
    struct tide_buf line = {0};

    builder_deinit(&builder);
    for (size_t i = 0; i < count; i++) {
        tide_buf_reset(&line);
        random_text(below(4) == 0 ? pieces_max : 4, &line);
        builder_line(&builder, tide_buf_view(&line));
    }
    tide_buf_deinit(&line);
    return builder_batch(&builder);
}

static void random_pattern(size_t depth, struct tide_buf *out)
{
    static const char *const atoms[] = {
        "a",           "b",       "a",      "b",       "A",    "k",       "S",    "ab",
        "ask",         "ä",       "\u212a", "\u017f",  " ",    "1",       "{",    "]",
        "@",           "\\n",     "\\-",    ".",       "^",    "$",       "\\b",  "\\w",
        "\\pL",        "\\p{Lu}", "\\x61",  "\\Qa\\E", "[ab]", "[aA]",    "[kK]", "[Bb1]",
        "[^a]",        "[]a]",    "[a-b]",  "[a-z]",   "[k-]", "[\\d-a]", "[@`]", "[äs]",
        "[[:upper:]]", "(?i)",    "(?-i)",  "(?s)",    "(?m)", "|",       "|"};
    static const char *const groups[] = {"(", "(?:", "(?i:", "(?-i:", "(?P<n>"};
    static const char *const repetitions[] = {"*",   "+",     "?",    "??",   "+?",   "{2}", "{0}",
                                              "{1}", "{0,2}", "{1,}", "{01}", "{,2}", "{1"};

    for (size_t count = 1 + below(4); count > 0; count--) {
        if (depth < 3 && below(6) == 0) {
            tide_buf_str(out, PICK(groups));
            random_pattern(depth + 1, out);
            tide_buf_byte(out, ')');
        } else {
            tide_buf_str(out, PICK(atoms));
        }
        if (below(5) == 0)
            tide_buf_str(out, PICK(repetitions));
    }
}

static void test_regex_filters__agree_with_re2(void **state)
{
    const char *setting = getenv("FILTER_ROUNDS");
    const long rounds = setting == NULL ? TEST_ROUNDS(800) : strtol(setting, NULL, 10);
    struct tide_logs_batch batch = {0};

    (void)state;
    for (long round = 0; round < rounds; round++) {
        struct tide_buf pattern = {0};

        if (round % 20 == 0)
            batch = random_batch(100, 40);
        tide_buf_str(&pattern, below(3) == 0 ? "(?i)" : "");
        random_pattern(0, &pattern);
        if (!agrees_with_re2(tide_buf_view(&pattern), &batch, round % 2 == 0))
            fail_msg("round %ld: %.*s", round, TIDE_SLICE_ARGS(tide_buf_view(&pattern)));
        tide_buf_deinit(&pattern);
    }
    builder_deinit(&builder);
}

/* Random patterns seldom have several long pieces that a line also has. */
static void test_regex_filters__with_several_pieces_agree_with_re2(void **)
{
    static const char *const pieces[] = {"ab",     "ba",      "ask",   "aa",     "(?:ab|bb)", "a ",
                                         "(ab)?",  "(ab)+",   "(?i)",  "(?-i)",  "[ab]b",     "|",
                                         "(a.*b)", "(ab|a.)", "b{2}a", "(?:ab)*"};
    const struct tide_logs_batch batch = random_batch(300, 60);

    for (long round = 0; round < TEST_ROUNDS(300); round++) {
        struct tide_buf pattern = {0};

        for (size_t count = 2 + below(3); count > 0; count--)
            tide_buf_printf(&pattern, "%s%s", PICK(pieces), below(4) == 0 ? "" : ".*");
        if (!agrees_with_re2(tide_buf_view(&pattern), &batch, round % 2 == 0))
            fail_msg("round %ld: %.*s", round, TIDE_SLICE_ARGS(tide_buf_view(&pattern)));
        tide_buf_deinit(&pattern);
    }
    builder_deinit(&builder);
}

/* Without these shortcuts all results would be right, but slow. */
static void test_prefilter__finds_the_literals(void **state)
{
    /* A capital stands for a letter in any case, and ! marks a literal that proves a match. */
    static const char *const examples[][2] = {
        {"(?i)failed|exception", "FAILED! EXCEPTION! "},
        {"(?i).*disk.*", "DISK! \u212a \u017f "},
        {"(?s).* error .*", " error ! "},
        {"[Ee]rror: colou?r", "Error: colour! Error: color! "},
        {"^a+ (get|put) \\d+", " get   put  "},
        {"user=\\w+|x{2}", "user= x "},
        {"(ab)+", "ab! "},
        {"[a-b]|[aA]", "a! b! A! "},
        {"a*", "! "},
        {"a|\\d", " "},
    };
    struct tide_arena *arena = tide_arena_new(0);

    (void)state;
    for (size_t i = 0; i < sizeof(examples) / sizeof(examples[0]); i++) {
        struct tide_logql_prefilter prefilter;
        struct tide_buf got = {0};

        assert_int_equal(
            tide__prefilter_of_regex(tide_slice_str(examples[i][0]), arena, &prefilter), TIDE_OK);
        for (const struct tide__literal *l = prefilter.literals;
             l < prefilter.literals + prefilter.count; l++) {
            for (size_t k = 0; k < l->text.len; k++)
                tide_buf_byte(&got, (uint8_t)(l->text.ptr[k] ^ (l->folded >> k & 1) << 5));
            tide_buf_str(&got, l->sufficient ? "! " : " ");
        }
        tide_buf_byte(&got, '\0');
        assert_string_equal((const char *)got.ptr, examples[i][1]);
        tide_buf_deinit(&got);
    }
    tide_arena_free(arena);
}

/* Appends a filter with two terms. Clears `passes` for the rows that it drops. */
static void random_filter(const struct tide_logs_batch *batch, struct tide_buf *query, bool *passes)
{
    const bool negated = below(2) == 0;
    const size_t len = batch->line_offsets[batch->count];
    struct tide_slice terms[2];

    for (size_t t = 0; t < 2; t++) {
        /* A part of all lines together, which may span several of them. */
        terms[t].len = below(4) == 0 ? below(100) : 1 + below(3);
        terms[t].ptr = batch->lines + below(len - terms[t].len);
        tide_buf_str(query, t == 1 ? " or " : negated ? " != " : " |= ");
        tide_unicode_quote(terms[t], false, query);
    }
    for (size_t i = 0; i < batch->count; i++) {
        const struct tide_slice line = tide_logs_batch_entry(batch, i).line;

        if ((tide_slice_find(line, terms[0]) != SIZE_MAX ||
             tide_slice_find(line, terms[1]) != SIZE_MAX) == negated)
            passes[i] = false;
    }
}

/* The batch is longer than a window, by rows and by bytes. */
static void test_substring_filters__agree_with_a_plain_search(void **state)
{
    struct tide_logs_batch batch = {0};

    (void)state;
    for (int round = 0; round < TEST_ROUNDS(30); round++) {
        const bool backward = round % 2 == 0;
        const size_t from = below(500), to = BUILDER_ROWS_MAX - below(500);
        bool passes[BUILDER_ROWS_MAX];
        struct tide_buf query = {0};
        struct tide_logql_row row;
        struct running r;

        if (round % TEST_ROUNDS(15) == 0)
            batch = random_batch(BUILDER_ROWS_MAX, round == 0 ? 100 : 600);
        memset(passes, true, sizeof(passes));
        tide_buf_str(&query, "{a=`b`}");
        for (size_t count = 1 + below(3); count > 0; count--)
            random_filter(&batch, &query, passes);
        assert_int_equal(running_begin(&r, tide_buf_view(&query), NULL), TIDE_OK);
        assert_int_equal(tide_logql_runner_begin(r.runner, &batch, from, to, backward), TIDE_OK);
        for (size_t k = from; k < to; k++) {
            const size_t index = backward ? to - 1 - (k - from) : k;

            if (passes[index] &&
                (tide_logql_runner_next(r.runner, &row) != TIDE_OK || row.index != index))
                fail_msg("row %zu: %.*s", index, TIDE_SLICE_ARGS(tide_buf_view(&query)));
        }
        assert_int_equal(tide_logql_runner_next(r.runner, &row), TIDE_END);
        running_end(&r);
        tide_buf_deinit(&query);
    }
    builder_deinit(&builder);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_regex_filters__agree_with_re2),
        cmocka_unit_test(test_regex_filters__with_several_pieces_agree_with_re2),
        cmocka_unit_test(test_prefilter__finds_the_literals),
        cmocka_unit_test(test_substring_filters__agree_with_a_plain_search),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
