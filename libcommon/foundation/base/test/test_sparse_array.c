#include "tide/base/sparse_array.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#define ITEM sizeof(uint64_t)
#define PAGE TIDE_SPARSE_PAGE_ITEMS
#define MODEL_ITEMS (3 * PAGE + 100)

static uint32_t random_below(uint64_t *seed, uint32_t bound)
{
    *seed = *seed * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(*seed >> 33) % bound;
}

/* Returns the value of an index in use. Its first byte is 0, like that of an unused item. */
static uint64_t value_of(uint32_t index)
{
    return ((uint64_t)index + 1) << 8;
}

static enum tide_err add(struct tide_sparse_array *array, uint32_t index)
{
    void *item = NULL;
    const enum tide_err err = tide_sparse_add(array, index, ITEM, &item);

    if (err == TIDE_OK) {
        assert_int_equal(*(uint64_t *)item, 0);
        *(uint64_t *)item = value_of(index);
    }
    return err;
}

/* Checks lookups, the iteration and the counters against a plain array. */
static void expect(const struct tide_sparse_array *array, const bool used[MODEL_ITEMS])
{
    size_t bytes = array->page_capacity * sizeof(void *), stored = 0, listed = 0, in_use = 0;
    const uint64_t *item;

    for (uint32_t index = 0; index < MODEL_ITEMS; index++) {
        item = tide_sparse_find(array, index, ITEM);
        assert_int_equal(item == NULL ? 0 : *item, used[index] ? value_of(index) : 0);
        in_use += used[index];
    }
    for (uint32_t index = 0; (item = tide_sparse_next(array, &index, ITEM)) != NULL; index++) {
        assert_ptr_equal(item, tide_sparse_find(array, index, ITEM));
        listed += *item != 0;
        stored++;
    }
    assert_int_equal(listed, in_use);
    assert_int_equal(stored, array->count);
    for (size_t i = 0; i < array->page_count; i++) {
        const struct tide_sparse_page *page = array->pages[i];

        if (page == NULL)
            continue;
        bytes += sizeof(*page) + page->capacity * ITEM;
        if (page->offsets != NULL)
            bytes += page->count <= TIDE_SPARSE_LIST_MAX ? page->count * sizeof(uint16_t)
                                                         : sizeof(struct tide_sparse_bitmap);
    }
    assert_int_equal(array->bytes, bytes);
}

/* Adds or removes some of the items of a random range, forwards or backwards. An allocation fails
 * somewhere in it. */
static void change_range(struct tide_sparse_array *array, bool used[MODEL_ITEMS], uint64_t *seed)
{
    static const uint32_t percents[] = {100, 100, 97, 50, 2};
    const uint32_t first = random_below(seed, 2) == 0 ? 0 : random_below(seed, MODEL_ITEMS);
    const uint32_t count = 1 + random_below(seed, MODEL_ITEMS - first);
    const uint32_t percent = percents[random_below(seed, 5)];
    const bool adds = random_below(seed, 2) == 0, backwards = random_below(seed, 4) == 0;

    tide_test_mem_fail_nth((int)random_below(seed, 30));
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t index = first + (backwards ? count - 1 - i : i);

        if (used[index] == adds || random_below(seed, 100) >= percent)
            continue;
        if (!adds)
            tide_sparse_remove(array, index, ITEM);
        used[index] = adds && add(array, index) == TIDE_OK;
    }
    (void)tide_test_mem_fired();
}

static void test_sparse__behaves_like_a_plain_array(void **state)
{
    const long live = tide_test_mem_live();

    (void)state;
    for (uint64_t run = 1; run <= 20; run++) {
        struct tide_sparse_array array = {0};
        bool used[MODEL_ITEMS] = {false};
        uint64_t seed = run;

        for (int step = 0; step < 15; step++) {
            struct tide_sparse_array copy = {0};

            change_range(&array, used, &seed);
            expect(&array, used);
            tide_test_mem_fail_nth((int)random_below(&seed, 30));
            if (tide_sparse_copy(&array, ITEM, &copy) == TIDE_OK)
                expect(&copy, used);
            (void)tide_test_mem_fired();
            tide_sparse_deinit(&copy);
        }
        tide_sparse_deinit(&array);
        assert_int_equal(tide_test_mem_live(), live);
    }
}

static void test_sparse__takes_memory_for_the_items_in_use(void **state)
{
    const uint32_t count = 20 * PAGE;
    struct tide_sparse_array array = {0};

    (void)state;
    for (uint32_t index = 0; index < count; index++)
        assert_int_equal(add(&array, index), TIDE_OK);
    assert_in_range(array.bytes, count * ITEM, count * ITEM * 101 / 100);
    for (uint32_t index = 0; index < count; index += 2)
        tide_sparse_remove(&array, index, ITEM);
    assert_in_range(array.bytes, count / 2 * ITEM, count / 2 * ITEM * 112 / 100);
    for (uint32_t index = 1; index < count; index += 2)
        if (index % (PAGE / 2) != 1)
            tide_sparse_remove(&array, index, ITEM);
    assert_in_range(array.bytes, 1, count / PAGE * (2 * ITEM + 40));
    for (uint32_t index = 1; index < count; index += PAGE / 2)
        tide_sparse_remove(&array, index, ITEM);
    assert_int_equal(array.bytes, 0);
}

static void test_sparse__finds_items_that_are_far_apart(void **state)
{
    struct tide_sparse_array array = {0};
    uint32_t index = 8;

    (void)state;
    assert_int_equal(add(&array, UINT32_MAX - 1), TIDE_OK);
    assert_int_equal(add(&array, 7), TIDE_OK);
    assert_null(tide_sparse_find(&array, 6, ITEM));
    assert_null(tide_sparse_find(&array, UINT32_MAX, ITEM));
    assert_non_null(tide_sparse_next(&array, &index, ITEM));
    assert_int_equal(index++, UINT32_MAX - 1);
    assert_null(tide_sparse_next(&array, &index, ITEM));
    tide_sparse_deinit(&array);
}

static void test_sparse__does_not_rebuild_a_long_table_for_each_item(void **state)
{
    struct tide_sparse_array array = {0};
    const uint32_t high = 100000000;
    uint32_t index = 0;

    (void)state;
    assert_int_equal(add(&array, high), TIDE_OK);
    tide_sparse_remove(&array, high, ITEM);
    assert_int_equal(array.page_count, high / PAGE + 1);
    assert_null(tide_sparse_next(&array, &index, ITEM));
    assert_int_equal(add(&array, high + 1), TIDE_OK);
    assert_non_null(tide_sparse_next(&array, &index, ITEM));
    assert_int_equal(index, high + 1);
    tide_sparse_deinit(&array);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_sparse__behaves_like_a_plain_array),
        cmocka_unit_test(test_sparse__takes_memory_for_the_items_in_use),
        cmocka_unit_test(test_sparse__finds_items_that_are_far_apart),
        cmocka_unit_test(test_sparse__does_not_rebuild_a_long_table_for_each_item),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
