/* The limits of a pool's queue. base/test_fair_queue checks the order. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "server_private.h"

#define WAITING 8

static struct tide_http_exchange exchanges[16];

static void push(struct tide__http_queue *queue, const char *key, int n)
{
    assert_true(tide__http_queue_push(queue, (struct tide_slice){(const uint8_t *)key, strlen(key)},
                                      TIDE_FAIR_NO_OWNER, &exchanges[n]));
}

static void pop(struct tide__http_queue *queue, int n)
{
    assert_ptr_equal(tide_fair_queue_pop(&queue->items, NULL, NULL), &exchanges[n].queued);
}

static void test_queue__one_key_leaves_room_for_others(void **state)
{
    const struct tide_slice greedy = TIDE_SLICE("greedy");
    struct tide__http_queue queue;

    (void)state;
    queue = (struct tide__http_queue){.max = WAITING};
    for (int i = 0; i < 6; i++)
        push(&queue, "greedy", i);
    assert_false(tide__http_queue_push(&queue, greedy, TIDE_FAIR_NO_OWNER, &exchanges[6]));
    push(&queue, "other", 7);
    push(&queue, "third", 8);
    assert_false(
        tide__http_queue_push(&queue, TIDE_SLICE("fourth"), TIDE_FAIR_NO_OWNER, &exchanges[9]));
    pop(&queue, 0);
    push(&queue, "greedy", 6);

    /* Without keys, no room is reserved for others. */
    queue = (struct tide__http_queue){.max = WAITING};
    for (int i = 0; i < WAITING; i++)
        push(&queue, "", i);
    assert_false(
        tide__http_queue_push(&queue, TIDE_SLICE(""), TIDE_FAIR_NO_OWNER, &exchanges[WAITING]));
    for (int i = 0; i < WAITING; i++)
        pop(&queue, i);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_queue__one_key_leaves_room_for_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
