/* The fair queue against a model: each key in order, keys round robin, each key bounded. */
#include "tide/base/fair_queue.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define KEYS 4
#define KEY_MAX 6

static struct tide_fair_item items[512];

static void push(struct tide_fair_queue *queue, const char *key, int n)
{
    assert_true(
        tide_fair_queue_push(queue, &items[n], tide_slice_str(key), TIDE_FAIR_NO_OWNER, SIZE_MAX));
}

static void pop(struct tide_fair_queue *queue, int n)
{
    assert_ptr_equal(tide_fair_queue_pop(queue, NULL, NULL), &items[n]);
}

static void test_fair_queue__serves_keys_round_robin(void **state)
{
    struct tide_fair_queue queue = {0};

    (void)state;
    for (int i = 0; i < 5; i++)
        push(&queue, "greedy", i);
    push(&queue, "late", 10);
    pop(&queue, 0);
    push(&queue, "later", 20);
    pop(&queue, 10); /* Ahead of older items of the greedy key. */
    pop(&queue, 1);
    pop(&queue, 20);
    push(&queue, "late", 11);
    pop(&queue, 2);
    pop(&queue, 11);
    pop(&queue, 3);
    pop(&queue, 4);
    assert_null(tide_fair_queue_pop(&queue, NULL, NULL));
}

struct model {
    int waiting[KEYS][KEY_MAX];
    int count[KEYS];
    int round[KEYS]; /* Keys in the order of service. */
    int round_count;
};

/* Returns the next item of any key but `blocked`, or -1. */
static int model_pop(struct model *model, int blocked)
{
    const int at = model->round_count > 0 && model->round[0] == blocked;
    int key, n;

    if (at == model->round_count)
        return -1;
    key = model->round[at];
    n = model->waiting[key][0];
    memmove(model->round + at, model->round + at + 1, (size_t)(KEYS - at - 1) * sizeof(int));
    memmove(model->waiting[key], model->waiting[key] + 1, (KEY_MAX - 1) * sizeof(int));
    if (--model->count[key] > 0)
        model->round[model->round_count - 1] = key;
    else
        model->round_count--;
    return n;
}

static bool has_other_key(void *context, struct tide_fair_item *item)
{
    return !tide_slice_eq(item->key, *(const struct tide_slice *)context);
}

static void test_fair_queue__agrees_with_a_model(void **state)
{
    static const char *const keys[] = {"", "a", "b", "tenant", "unused"};
    struct model model = {.round_count = 0};
    struct tide_fair_queue queue = {0};
    uint32_t random = 4711;
    int total = 0;

    (void)state;
    for (int i = 0; i < 20000; i++) {
        const int n = i % 512; /* No item waits for that long. */
        bool pops;
        int key;
        struct tide_slice name;

        random = random * 1664525 + 1013904223;
        pops = (random >> 16) % 2 == 0;
        key = (int)(random >> 24) % (KEYS + pops);
        name = tide_slice_str(keys[key]);
        if (pops) {
            const int expected = model_pop(&model, key);

            total -= expected >= 0;
            assert_ptr_equal(tide_fair_queue_pop(&queue, has_other_key, &name),
                             expected >= 0 ? &items[expected] : NULL);
        } else if (model.count[key] == KEY_MAX) {
            assert_false(
                tide_fair_queue_push(&queue, &items[n], name, TIDE_FAIR_NO_OWNER, KEY_MAX));
        } else {
            assert_true(tide_fair_queue_push(&queue, &items[n], name, TIDE_FAIR_NO_OWNER, KEY_MAX));
            if (model.count[key] == 0)
                model.round[model.round_count++] = key;
            model.waiting[key][model.count[key]++] = n;
            total++;
        }
        assert_int_equal(queue.count, total);
    }
}

static bool is_same(void *context, struct tide_fair_item *item)
{
    return item == context;
}

static struct tide_fair_item *take(struct tide_fair_queue *queue, int n)
{
    return tide_fair_queue_remove_if(queue, is_same, &items[n]);
}

static void test_fair_queue__removes_any_item(void **state)
{
    struct tide_fair_queue queue = {0};
    char freed[] = "a"; /* A key ends with its item. */

    (void)state;
    push(&queue, freed, 0);
    push(&queue, "a", 1);
    push(&queue, "b", 10);
    push(&queue, "c", 20);
    push(&queue, "a", 2);
    assert_null(take(&queue, 99));
    assert_int_equal(queue.count, 5);
    assert_ptr_equal(take(&queue, 0), &items[0]); /* The first of its key. */
    freed[0] = 'x';
    assert_ptr_equal(take(&queue, 2), &items[2]); /* The last. */
    assert_true(tide_fair_queue_push(&queue, &items[3], TIDE_SLICE("a"), TIDE_FAIR_NO_OWNER, 2));
    assert_ptr_equal(take(&queue, 10), &items[10]); /* The only one. */
    assert_null(take(&queue, 10));
    pop(&queue, 1);
    pop(&queue, 20);
    pop(&queue, 3);
    assert_null(tide_fair_queue_pop(&queue, NULL, NULL));
    assert_int_equal(queue.count, 0);
}

static void test_fair_queue__owners_take_turns_and_gain_their_key_nothing(void **state)
{
    static const uint64_t owners[] = {1, 1, 1, 2, 3};
    static const int order[] = {0, 10, 3, 11, 4, 12, 1, 2};
    struct tide_fair_queue queue = {0};

    (void)state;
    for (int i = 0; i < 5; i++)
        assert_true(tide_fair_queue_push(&queue, &items[i], TIDE_SLICE("a"), owners[i], SIZE_MAX));
    for (int i = 10; i < 13; i++)
        push(&queue, "b", i);
    for (size_t i = 0; i < sizeof(order) / sizeof(order[0]); i++)
        pop(&queue, order[i]);
}

static void test_fair_queue__an_owner_leaves_places_to_the_others(void **state)
{
    struct tide_fair_queue queue = {0};

    (void)state;
    for (uint64_t owner = 1; owner <= 4; owner++) {
        static const size_t counts[] = {0, 12, 15, 16, 16};

        while (tide_fair_queue_push(&queue, &items[queue.count], TIDE_SLICE("a"), owner, 16))
            continue;
        assert_int_equal(queue.count, counts[owner]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fair_queue__serves_keys_round_robin),
        cmocka_unit_test(test_fair_queue__agrees_with_a_model),
        cmocka_unit_test(test_fair_queue__removes_any_item),
        cmocka_unit_test(test_fair_queue__owners_take_turns_and_gain_their_key_nothing),
        cmocka_unit_test(test_fair_queue__an_owner_leaves_places_to_the_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
