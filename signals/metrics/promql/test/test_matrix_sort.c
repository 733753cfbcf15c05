/* Sorting many rows by four bytes at a time gives the order of comparing their labels. */
#include "matrix/matrix_private.h"
#include "support_rng.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#define ROWS_MAX 3000
#define PAIRS_MAX 5

/* Returns texts that are often equal, a prefix of each other, or have a zero in them. */
static struct tide_slice some_text(struct tide_arena *arena, bool long_ones)
{
    uint8_t text[64];
    size_t len = 1 + below(long_ones ? sizeof(text) - 1 : 3);

    memset(text, 'x', sizeof(text));
    text[len - 1] = (uint8_t) "\0xb\xc3"[below(4)];
    return tide_arena_copy(arena, (struct tide_slice){text, len});
}

static struct tide_labels some_labels(struct tide_arena *arena, bool long_ones)
{
    const size_t count = below(PAIRS_MAX + 1);
    struct tide_label *pairs = tide_arena_new_array(arena, PAIRS_MAX, sizeof(*pairs));
    size_t name = 0;

    for (size_t i = 0; i < count; i++) {
        name += 1 + below(2);
        pairs[i].name = tide_arena_copy(
            arena, (struct tide_slice){(const uint8_t *)"abcdefghijklmn" + name, 1});
        pairs[i].value = some_text(arena, long_ones);
    }
    return (struct tide_labels){pairs, count};
}

static void test_matrix_sort__orders_like_the_comparison(void **state)
{
    struct tide__row *rows = tide_mem_array(ROWS_MAX, sizeof(*rows));
    struct tide__row *want = tide_mem_array(ROWS_MAX, sizeof(*want));

    (void)state;
    for (size_t round = 0; round < 40; round++) {
        struct tide_arena *arena = tide_arena_new(0);
        const size_t count = round < 10 ? below(300) : below(ROWS_MAX);

        for (size_t i = 0; i < count; i++)
            rows[i] = (struct tide__row){.labels = i > 0 && below(10) == 0
                                                       ? rows[below(i)].labels
                                                       : some_labels(arena, round % 2 == 0),
                                         .drop_name = below(2) == 0};
        memcpy(want, rows, count * sizeof(*rows));
        qsort(want, count, sizeof(*want), tide__rows_compare);
        tide__rows_sort(rows, count);
        for (size_t i = 0; i < count; i++)
            assert_int_equal(tide__rows_compare(&rows[i], &want[i]), 0);
        tide_arena_free(arena);
    }
    tide_mem_free(rows);
    tide_mem_free(want);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_matrix_sort__orders_like_the_comparison),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
