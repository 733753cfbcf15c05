/* What a listing costs, and that it is exact while series are removed. */
#include "support_series.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define PODS 400u
#define METRICS 50u

/* The series of pod p have the references from p * METRICS on. */
static struct tide_index *fleet_new(struct tide_arena *arena)
{
    struct tide_index *index = NULL;

    assert_int_equal(tide_index_new(&index), TIDE_OK);
    for (uint32_t i = 0; i < PODS * METRICS; i++)
        support_add(index, arena,
                    tide_arena_printf(arena, "metric=m%u,pod=p%u,zone=z%u", i % METRICS,
                                      i / METRICS, i / METRICS % 2));
    return index;
}

struct window {
    uint32_t first, end; /* The wanted references. */
    size_t tests, texts;
    struct tide_index *shrinking; /* Loses the tested series that are not wanted. May be NULL. */
};

static enum tide_err window_test(void *context, const uint32_t *refs, size_t count, bool *wanted)
{
    struct window *w = context;

    w->tests += count;
    for (size_t i = 0; i < count; i++) {
        wanted[i] = refs[i] >= w->first && refs[i] < w->end;
        if (!wanted[i] && w->shrinking != NULL)
            tide_index_remove(w->shrinking, &refs[i], 1);
    }
    return TIDE_OK;
}

static bool count_text(void *context, struct tide_slice text)
{
    (void)text;
    ((struct window *)context)->texts++;
    return true;
}

static struct window list(const struct tide_index *index, const char *name,
                          const struct tide_matcher *matcher, struct window w)
{
    const struct tide_index_filter filter = {.test = window_test, .context = &w};

    assert_int_equal(tide_index_list(index, tide_slice_str(name), matcher, matcher != NULL, &filter,
                                     NULL, NULL, count_text, &w),
                     TIDE_OK);
    return w;
}

static void test_list__tests_few_series_for_each_text_wherever_the_wanted_ones_are(void **state)
{
    const uint32_t tenth = PODS * METRICS / 10;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index = fleet_new(arena);
    const struct tide_matcher zone = support_matcher(arena, "zone", TIDE_MATCH_EQ, "z1");

    (void)state;
    for (uint32_t first = 0; first < PODS * METRICS; first += tenth) {
        const struct window window = {.first = first, .end = first + tenth};
        struct window w = list(index, "metric", NULL, window);

        assert_int_equal(w.texts, METRICS);
        assert_in_range(w.tests, METRICS, 25 * METRICS);
        w = list(index, "metric", &zone, window);
        assert_int_equal(w.texts, METRICS);
        assert_in_range(w.tests, METRICS, 25 * METRICS);
        w = list(index, "", NULL, window);
        assert_int_equal(w.texts, 3);
        assert_in_range(w.tests, 1, 25 * METRICS);
        assert_int_equal(list(index, "pod", NULL, window).texts, PODS / 10);
        assert_int_equal(list(index, "pod", &zone, window).texts, PODS / 20);
    }
    assert_int_equal(list(index, "pod", NULL, (struct window){.end = UINT32_MAX}).tests, PODS);
    tide_index_unref(index);
    tide_arena_free(arena);
}

/* Postings shrink, and turn from bitmaps into arrays, between the batches of a search. */
static void test_list__finds_a_single_series_while_others_are_removed(void **state)
{
    static const char *const names[] = {"metric", "pod", "zone", ""};

    (void)state;
    for (uint32_t i = 0; i < 4; i++) {
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_index *index = fleet_new(arena);
        const struct window one = {.first = 12347, .end = 12348, .shrinking = index};

        assert_int_equal(list(index, names[i], NULL, one).texts, i == 3 ? 3 : 1);
        tide_index_unref(index);
        tide_arena_free(arena);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_list__tests_few_series_for_each_text_wherever_the_wanted_ones_are),
        cmocka_unit_test(test_list__finds_a_single_series_while_others_are_removed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
