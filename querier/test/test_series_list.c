/* A list of series has the order of tide_labels_cmp(), and each series once. */
#include <setjmp.h>

#include "tide/labels/json.h"
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "prometheus/series_list_private.h"

#include <stdlib.h>

/* More than are sorted by insertion, also among those that share their first labels. */
#define SERIES 3000u
#define LABELS_MAX 6u

static uint32_t below(uint64_t *seed, uint32_t bound)
{
    *seed = *seed * UINT64_C(6364136223846793005) + 1442695040888963407u;
    return (uint32_t)((*seed >> 33) % bound);
}

/* Returns labels of which some begin like others, and of which some sets occur several times. */
static struct tide_labels random_labels(struct tide_arena *arena, uint64_t *seed)
{
    static const char *const names[LABELS_MAX] = {"A", "__name__", "a", "a b", "ab", "b\"\n"};
    struct tide_label *pairs = tide_arena_new_array(arena, LABELS_MAX, sizeof(*pairs));
    size_t count = 0;

    assert_non_null(pairs);
    for (size_t i = 0; i < LABELS_MAX; i++) {
        static const char *const values[] = {"", "a", "a!", "a\"", "\xc3\xbc", "z"};
        const uint32_t value = below(seed, 6);

        if (value > 0)
            pairs[count++] =
                (struct tide_label){tide_slice_str(names[i]), tide_slice_str(values[value])};
    }
    return (struct tide_labels){pairs, count};
}

static int compare(const void *a, const void *b)
{
    return tide_labels_cmp(*(const struct tide_labels *)a, *(const struct tide_labels *)b);
}

struct array_set {
    struct tide_series_set base;
    const struct tide_labels *labels;
};

static enum tide_err array_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                  struct tide_labels *out)
{
    return tide_labels_copy(arena, ((struct array_set *)set)->labels[i], out);
}

/* Adds the series to an empty list, and sorts it. */
static void fill(struct series_list *list, const struct tide_labels *labels, size_t count)
{
    static const struct tide_series_set_ops ops = {.labels = array_labels};
    struct array_set set = {{&ops, count}, labels};

    assert_int_equal(tide__series_list_add(list, &set.base), TIDE_OK);
    assert_int_equal(tide__series_list_sort(list), TIDE_OK);
    assert_int_equal(tide__series_list_encode(list), TIDE_OK);
}

static void test_series_list__sorts_like_labels(void **state)
{
    struct call call = {.memory.arena = tide_arena_new(0)};
    struct series_list list = {.call = &call, .memory.limits = &call.limits};
    struct tide_labels sets[SERIES];
    struct tide_buf got = {0}, want = {0};
    struct tide_json json = tide_json(&got), plain = tide_json(&want);
    uint64_t seed = 7;
    size_t distinct = 0;

    (void)state;
    assert_non_null(call.memory.arena);
    for (size_t i = 0; i < SERIES; i++)
        sets[i] = random_labels(call.memory.arena, &seed);
    fill(&list, sets, SERIES);
    for (size_t i = 0; i < list.count; i++) {
        struct tide_labels labels;

        assert_int_equal(tide__series_list_get(&list, i, &labels), TIDE_OK);
        assert_true(tide_labels_eq(labels, sets[tide__series_list_origin(&list, i)]));
    }
    qsort(sets, SERIES, sizeof(sets[0]), compare);
    tide_json_array_begin(&plain);
    for (size_t i = 0; i < SERIES; i++)
        if (i == 0 || compare(&sets[i - 1], &sets[i]) != 0) {
            tide_json_labels(&plain, sets[i]);
            distinct++;
        }
    assert_true(distinct < SERIES);
    assert_int_equal(list.count, distinct);
    tide_json_array_begin(&json);
    for (size_t i = 0; i < list.count; i++)
        tide__series_list_write(&list, i, &json);
    assert_true(tide_slice_eq(tide_buf_view(&got), tide_buf_view(&want)));
    tide_buf_deinit(&got);
    tide_buf_deinit(&want);
    tide__series_list_deinit(&list);
    tide_arena_free(call.memory.arena);
}

/* A control character takes one byte in a label, and six in JSON. */
static void test_series_list__is_charged_for_its_json(void **state)
{
    static uint8_t text[100000];
    struct tide_label pair = {TIDE_SLICE("a"), {text, sizeof(text)}};
    struct call call = {.memory.arena = tide_arena_new(0)};
    struct series_list list = {.call = &call, .memory.limits = &call.limits};

    (void)state;
    assert_non_null(call.memory.arena);
    memset(text, 1, sizeof(text));
    fill(&list, &(struct tide_labels){&pair, 1}, 1);
    assert_true(atomic_load(&call.limits.memory_bytes) > 6 * sizeof(text));
    tide__series_list_deinit(&list);
    tide_arena_free(call.memory.arena);
}

static void test_series_list__without_series_is_sorted(void **state)
{
    struct call call = {.memory.arena = tide_arena_new(0)};
    struct series_list list = {.call = &call, .memory.limits = &call.limits};

    (void)state;
    assert_non_null(call.memory.arena);
    assert_int_equal(tide__series_list_sort(&list), TIDE_OK);
    assert_int_equal(list.count, 0);
    tide__series_list_deinit(&list);
    tide_arena_free(call.memory.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_series_list__sorts_like_labels),
        cmocka_unit_test(test_series_list__is_charged_for_its_json),
        cmocka_unit_test(test_series_list__without_series_is_sorted),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
