#include "support_model.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define SEEDS 24

/* Random work on head and model; restarts decides whether the head is written and restored, too. */
static void work(struct model *m, int steps, bool restarts)
{
    for (int step = 0; step < steps; step++) {
        uint64_t choice = model_random(&m->random) % 64;

        if (choice < 1)
            model_truncate(m, m->now_ms - (int64_t)(model_random(&m->random) % 8) *
                                              m->options.partition_ms);
        else if (choice == 63)
            model_truncate_in_steps(m, m->now_ms - ((int64_t)(model_random(&m->random) % 6) - 1) *
                                                       m->options.partition_ms);
        else if (choice == 62)
            model_copy(m);
        else if (choice < 3)
            model_backfill(m);
        else if (choice < 4 && restarts)
            model_restart(m);
        else if (choice < 10)
            model_compare(m);
        else if (choice < 16)
            model_hibernate(m->head);
        else if (choice < 20 && m->options.chunk_file != NULL)
            model_map(m->head);
        else
            model_scrape(m);
    }
    model_compare(m);
}

static void test_head__equals_arrays_of_samples(void **state)
{
    struct tide_chunk_file *file = model_chunk_file(0);

    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct model m;

        print_message("seed %d\n", (int)seed);
        model_init_with(&m, seed, seed % 2 == 0 ? file : NULL);
        work(&m, 400, true);
        assert_int_equal(tide_chunk_file_stats(file).write_failures, 0);
        model_truncate(&m, INT64_MAX);
        assert_int_equal(tide_head_mapped_bytes(m.head), 0);
        model_compare(&m);
        model_deinit(&m);
    }
    tide_chunk_file_close(file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_head__equals_arrays_of_samples),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
