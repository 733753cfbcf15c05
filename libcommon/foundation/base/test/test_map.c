/* The map against an array of keys in order. */
#include "tide/base/map.h"
#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define KEYS 300u

struct entry {
    struct tide_map_node node;
    uint32_t number;
};

struct model {
    uint32_t order[KEYS];
    size_t count;
};

/* Keys of many lengths, among them the empty one and prefixes of others. */
static struct tide_slice key_of(uint32_t number, uint8_t bytes[KEYS])
{
    memset(bytes, (int)(number % 3), KEYS);
    return (struct tide_slice){bytes, (number + 2) / 3};
}

/* Returns whether the number was there. */
static bool model_remove(struct model *model, uint32_t number)
{
    for (size_t i = 0; i < model->count; i++)
        if (model->order[i] == number) {
            memmove(&model->order[i], &model->order[i + 1], (--model->count - i) * sizeof(number));
            return true;
        }
    return false;
}

static void check_order(const struct tide_map *map, const struct model *model)
{
    size_t i = 0;

    assert_int_equal(map->count, model->count);
    TIDE_MAP_EACH (const struct entry, entry, map)
        assert_int_equal(entry->number, model->order[i++]);
    assert_int_equal(i, model->count);
}

static void test_map__agrees_with_a_model(void **state)
{
    const long live = tide_test_mem_live();
    struct tide_map map = {0};
    struct model model = {.count = 0};
    uint32_t random = 1;

    (void)state;
    for (uint32_t step = 0; step < 20000; step++) {
        const bool grows = step / 2500 % 2 == 0;
        uint8_t bytes[KEYS];
        struct entry *entry;
        uint32_t number;
        bool keeps;

        random = random * 1664525 + 1013904223;
        number = (random >> 16) % KEYS;
        keeps = grows ? (random >> 8) % 8 != 0 : (random >> 8) % 64 == 0;
        entry = tide_map_get(&map, key_of(number, bytes));
        assert_int_equal(entry != NULL, model_remove(&model, number));
        if (entry != NULL)
            assert_int_equal(entry->number, number);
        if (keeps && entry != NULL) {
            tide_map_touch(&map, &entry->node);
        } else if (keeps) {
            entry = tide_map_add(&map, key_of(number, bytes), sizeof(*entry));
            entry->number = number;
        } else if (entry != NULL) {
            tide_map_remove(&map, &entry->node);
            tide_mem_free(entry);
        }
        if (keeps)
            model.order[model.count++] = number;
        check_order(&map, &model);
    }
    tide_map_clear(&map, tide_mem_free);
    assert_null(tide_map_first(&map));
    assert_int_equal(tide_test_mem_live(), live);
}

static void test_map__a_loop_may_remove_entries_and_the_table_shrinks(void **state)
{
    static struct entry entries[1000];
    struct tide_map map = {0};

    (void)state;
    for (uint32_t i = 0; i < 1000; i++) {
        entries[i].number = i;
        assert_int_equal(tide_map_insert(&map, &entries[i].node, TIDE_MAP_KEY(entries[i].number)),
                         TIDE_OK);
    }
    assert_true(tide_map_bytes(&map) >= 1000 * sizeof(void *));
    TIDE_MAP_EACH (struct entry, entry, &map)
        if (entry->number % 100 != 0)
            tide_map_remove(&map, &entry->node);
    assert_int_equal(map.count, 10);
    assert_true(tide_map_bytes(&map) <= 100 * sizeof(void *));
    for (uint32_t i = 0; i < 1000; i++)
        assert_ptr_equal(tide_map_get(&map, TIDE_MAP_KEY(i)), i % 100 == 0 ? &entries[i] : NULL);
    TIDE_MAP_EACH (struct entry, entry, &map)
        tide_map_remove(&map, &entry->node);
    assert_int_equal(tide_map_bytes(&map), 0);
}

static void test_map__a_replacement_keeps_the_position(void **state)
{
    (void)state;
    for (uint32_t count = 2; count < 20; count++) {
        struct entry entries[20], other = {.number = 1};
        struct tide_map map = {0};

        for (uint32_t i = 0; i < count; i++) {
            entries[i].number = i;
            assert_int_equal(
                tide_map_insert(&map, &entries[i].node, TIDE_MAP_KEY(entries[i].number)), TIDE_OK);
        }
        tide_map_replace(&map, &entries[1].node, &other.node, TIDE_MAP_KEY(other.number));
        assert_ptr_equal(tide_map_get(&map, TIDE_MAP_KEY(entries[1].number)), &other);
        assert_ptr_equal(tide_map_next(&entries[0]), &other);
        assert_ptr_equal(tide_map_next(&other), count > 2 ? &entries[2] : NULL);
        assert_int_equal(map.count, count);
        tide_map_clear(&map, NULL);
    }
}

static void test_map__is_unchanged_by_a_failed_allocation(void **state)
{
    const long live = tide_test_mem_live();
    struct tide_map map = {0};

    (void)state;
    for (uint32_t i = 0; i < 100; i++)
        for (int nth = 1; map.count == i; nth++) {
            const void *entry;

            tide_test_mem_fail_nth(nth);
            entry = tide_map_add(&map, TIDE_MAP_KEY(i), sizeof(struct entry));
            assert_int_equal(entry == NULL, tide_test_mem_fired());
            for (uint32_t k = 0; k <= i; k++)
                assert_int_equal(tide_map_get(&map, TIDE_MAP_KEY(k)) != NULL, k < map.count);
        }
    tide_map_clear(&map, tide_mem_free);
    assert_int_equal(tide_test_mem_live(), live);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_map__agrees_with_a_model),
        cmocka_unit_test(test_map__a_loop_may_remove_entries_and_the_table_shrinks),
        cmocka_unit_test(test_map__a_replacement_keeps_the_position),
        cmocka_unit_test(test_map__is_unchanged_by_a_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
