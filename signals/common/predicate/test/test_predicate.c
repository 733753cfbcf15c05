#include "tide/predicate/predicate.h"

#include "support_random.h"

#include "tide/base/mem.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* The subjects are all combinations of three values for four fields, which `source` numbers. */
#define FIELDS 4u
#define SUBJECTS 81u

static struct tide_predicate_builder builder;
static size_t narrowed; /* The number of calls of narrow(). */

static int set_up(void **state)
{
    (void)state;
    builder = (struct tide_predicate_builder){.arena = tide_arena_new(0)};
    narrowed = 0;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tide_arena_free(builder.arena);
    return 0;
}

static enum tide_truth truth_at(size_t subject, unsigned field)
{
    for (; field > 0; field--)
        subject /= 3;
    return (enum tide_truth)(subject % 3);
}

static enum tide_truth test_leaf(void *subject, const struct tide_predicate *leaf)
{
    return truth_at(*(const size_t *)subject, leaf->source);
}

static void narrow(void *context, const struct tide_predicate *leaf, enum tide_truth excluded,
                   bool *candidates)
{
    (void)context;
    narrowed++;
    assert_non_null(memchr(candidates, true, SUBJECTS));
    for (size_t i = 0; i < SUBJECTS; i++)
        candidates[i] = candidates[i] && truth_at(i, leaf->source) != excluded;
}

static bool select_among(const struct tide_predicate *tree, bool candidates[SUBJECTS])
{
    bool scratch[TIDE_PREDICATE_SCRATCH_ARRAYS * SUBJECTS];

    return tide_predicate_select(
        tree, &(struct tide_predicate_selector){SUBJECTS, scratch, narrow, NULL}, candidates);
}

static const struct tide_predicate *leaf_of(unsigned field, unsigned cost)
{
    return tide_predicate_leaf(&builder, (struct tide_predicate){.source = field, .cost = cost});
}

/* Builds a tree, and gets its truth table. Without has_unknown, it is built without NULL. */
static const struct tide_predicate *random_tree(uint64_t *seed, unsigned depth, bool has_unknown,
                                                int truths[SUBJECTS])
{
    const size_t choice = random_below(seed, depth == 0 ? 8 : 24);
    const unsigned field = (unsigned)random_below(seed, FIELDS);
    const struct tide_predicate *a, *b;
    int others[SUBJECTS];

    if (choice < 8) {
        const bool is_unknown = choice == 1 && has_unknown;

        for (size_t i = 0; i < SUBJECTS; i++)
            truths[i] = choice == 0  ? TIDE_TRUTH_NO
                        : is_unknown ? TIDE_TRUTH_MAYBE
                        : choice < 4 ? TIDE_TRUTH_YES - (int)truth_at(i, field)
                                     : (int)truth_at(i, field);
        if (choice == 0 || is_unknown)
            return is_unknown ? NULL : &tide_predicate_never;
        return choice < 4
                   ? tide_predicate_absent(&builder, (struct tide_predicate){.source = field})
                   : leaf_of(field, (unsigned)random_below(seed, 3));
    }
    a = random_tree(seed, depth - 1, has_unknown, truths);
    b = random_tree(seed, depth - 1, has_unknown, others);
    for (size_t i = 0; i < SUBJECTS; i++)
        if (choice % 2 == 0 ? others[i] < truths[i] : others[i] > truths[i])
            truths[i] = others[i];
    return choice % 2 == 0 ? tide_predicate_and(&builder, a, b) : tide_predicate_or(&builder, a, b);
}

static void test_evaluation__agrees_with_truth_tables(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < 1000; round++) {
        uint64_t seed = round;
        const bool has_unknown = round % 2 == 0;
        int truths[SUBJECTS];
        const struct tide_predicate *tree = random_tree(&seed, 5, has_unknown, truths);
        bool candidates[SUBJECTS], expected[SUBJECTS];

        builder.leaf_count = 0;
        for (size_t i = 0; i < SUBJECTS; i++) {
            const enum tide_truth truth = tide_predicate_test(tree, test_leaf, &i);

            assert_int_equal(truth == TIDE_TRUTH_NO, truths[i] == TIDE_TRUTH_NO);
            assert_true(has_unknown || (int)truth == truths[i]);
            candidates[i] = random_below(&seed, 4) > 0;
            expected[i] = candidates[i] && truths[i] != TIDE_TRUTH_NO;
        }
        assert_int_equal(select_among(tree, candidates), memchr(expected, true, SUBJECTS) != NULL);
        assert_memory_equal(candidates, expected, SUBJECTS);
    }
}

static void test_select__tests_cheap_leaves_first_and_no_needless_ones(void **state)
{
    const struct tide_predicate *dear = leaf_of(1, 9), *cheap = leaf_of(0, 1);
    bool candidates[SUBJECTS] = {true}; /* All leaves are no for this subject. */

    (void)state;
    assert_ptr_equal(tide_predicate_and(&builder, dear, cheap)->children[0], cheap);
    assert_false(select_among(tide_predicate_and(&builder, dear, cheap), candidates));
    assert_int_equal(narrowed, 1);
    candidates[SUBJECTS - 1] = true;
    assert_true(select_among(tide_predicate_or(&builder, dear, cheap), candidates));
    assert_int_equal(narrowed, 2);
}

static void test_limits__make_a_tree_say_less(void **state)
{
    const struct tide_predicate *tree = leaf_of(0, 0);
    bool candidates[SUBJECTS] = {[1] = true}; /* Field 0 is maybe, and field 1 is no. */

    (void)state;
    for (unsigned depth = 0; depth <= TIDE_PREDICATE_SCRATCH_ARRAYS / 2; depth++) {
        tree = tide_predicate_or(&builder, leaf_of(1, 0), depth == 0 ? leaf_of(1, 0) : tree);
        tree = tide_predicate_and(&builder, leaf_of(0, 0), tree);
        candidates[1] = true;
        assert_int_equal(select_among(tree, candidates),
                         depth == TIDE_PREDICATE_SCRATCH_ARRAYS / 2);
    }
    while (builder.leaf_count < TIDE_PREDICATE_LEAVES_MAX)
        assert_non_null(leaf_of(0, 0));
    assert_ptr_equal(tide_predicate_and(&builder, tree, leaf_of(0, 0)), tree);
    assert_null(tide_predicate_or(&builder, tree, leaf_of(0, 0)));
    assert_null(tide_predicate_absent(&builder, (struct tide_predicate){.source = 0}));
    assert_false(builder.failed);
}

static void test_builder__survives_each_failed_allocation(void **state)
{
    (void)state;
    tide_test_mem_fail_in_arenas(true);
    for (int nth = 1;; nth++) {
        uint64_t seed = 3;
        int truths[SUBJECTS];
        const struct tide_predicate *tree;

        builder = (struct tide_predicate_builder){.arena = builder.arena};
        tide_test_mem_fail_nth(nth);
        tree = random_tree(&seed, 4, false, truths);
        for (size_t i = 0; i < SUBJECTS; i++)
            assert_true(truths[i] == TIDE_TRUTH_NO ||
                        tide_predicate_test(tree, test_leaf, &i) != TIDE_TRUTH_NO);
        if (!tide_test_mem_fired())
            break;
        assert_true(builder.failed);
    }
    tide_test_mem_fail_nth(0);
    tide_test_mem_fail_in_arenas(false);
}

static void test_leaves__compare_texts_and_ranges(void **state)
{
    const struct tide_slice texts[] = {TIDE_SLICE("ab"), TIDE_SLICE("cd"), TIDE_SLICE("x")};
    struct tide_predicate leaf = {.texts = texts, .text_count = 3, .min = 1, .max = 2};

    (void)state;
    assert_true(tide_predicate_allows_text(&leaf, TIDE_SLICE("")));
    assert_true(tide_predicate_allows_range(&leaf, NAN, NAN));
    leaf.op = TIDE_PREDICATE_IN;
    for (size_t i = 0; i < 3; i++)
        assert_true(tide_predicate_allows_text(&leaf, texts[i]));
    assert_false(tide_predicate_allows_text(&leaf, TIDE_SLICE("cde")));
    assert_false(tide_predicate_allows_range(&leaf, 1, 2));
    leaf.op = TIDE_PREDICATE_PREFIX;
    assert_true(tide_predicate_allows_text(&leaf, TIDE_SLICE("cde")));
    assert_false(tide_predicate_allows_text(&leaf, TIDE_SLICE("bcd")));
    leaf.op = TIDE_PREDICATE_CONTAINS;
    assert_true(tide_predicate_allows_text(&leaf, TIDE_SLICE("bcd")));
    assert_false(tide_predicate_allows_text(&leaf, TIDE_SLICE("bCd")));
    leaf.ignores_case = true;
    assert_true(tide_predicate_allows_text(&leaf, TIDE_SLICE("bCd")));
    assert_false(tide_predicate_allows_text(&leaf, TIDE_SLICE("")));
    leaf.op = TIDE_PREDICATE_RANGE;
    assert_true(tide_predicate_allows_range(&leaf, 2, 9));
    assert_true(tide_predicate_allows_range(&leaf, 0, 1));
    assert_false(tide_predicate_allows_range(&leaf, 2.5, 9));
    assert_false(tide_predicate_allows_range(&leaf, NAN, NAN));
    assert_false(tide_predicate_allows_text(&leaf, TIDE_SLICE("ab")));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_evaluation__agrees_with_truth_tables),
        TEST(test_select__tests_cheap_leaves_first_and_no_needless_ones),
        TEST(test_limits__make_a_tree_say_less),
        TEST(test_builder__survives_each_failed_allocation),
        TEST(test_leaves__compare_texts_and_ranges),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
