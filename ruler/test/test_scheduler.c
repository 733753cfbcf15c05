/* Which group a thread evaluates next. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "ruler_private.h"

#define RUNS 1000u
#define NS_S INT64_C(1000000000)

struct world {
    struct tide__run runs[RUNS], *list[RUNS];
    struct tide__group group;
    struct tide_ruler ruler;
    uint64_t random; /* Marsaglia, "Xorshift RNGs" (2003). */
};

static uint64_t below(struct world *w, uint64_t limit)
{
    w->random ^= w->random << 13;
    w->random ^= w->random >> 7;
    w->random ^= w->random << 17;
    return w->random % limit;
}

/* Returns the time when the first run that can be evaluated is due. */
static int64_t first_due(const struct world *w)
{
    int64_t due_ns = INT64_MAX;

    for (size_t i = 0; i < RUNS; i++)
        if (w->runs[i].owned && !w->runs[i].busy && w->runs[i].due_ns < due_ns)
            due_ns = w->runs[i].due_ns;
    return due_ns;
}

/* Evaluations end, and runs get another owner. */
static void change_something(struct world *w, int64_t now_ns)
{
    struct tide__run *run = &w->runs[below(w, RUNS)];

    if (run->busy) {
        run->due_ns = now_ns + (int64_t)below(w, 60) * NS_S;
        tide__run_done(&w->ruler, run);
    } else if (below(w, 100) == 0) {
        run->owned = !run->owned;
        tide__runs_changed(&w->ruler);
    }
}

static void test_scheduler__finds_the_first_run_that_is_due(void **state)
{
    static struct world w;
    int64_t now_ns = 1000 * NS_S;
    int found = 0;

    (void)state;
    w = (struct world){.group = {.interval_ms = 60000},
                       .ruler = {.runs = w.list, .set = {.group_count = RUNS}},
                       .random = 1};
    for (size_t i = 0; i < RUNS; i++) {
        w.list[i] = &w.runs[i];
        w.runs[i] = (struct tide__run){.state = {.group = &w.group},
                                       .owned = true,
                                       .due_ns = now_ns + (int64_t)below(&w, 60) * NS_S};
    }
    tide__runs_changed(&w.ruler);
    for (int step = 0; step < 20000; step++) {
        struct tide__run *next;
        int64_t due_ns;

        change_something(&w, now_ns);
        next = tide__scheduler_next(&w.ruler, now_ns, &due_ns);
        if (next != NULL) {
            assert_int_equal(next->due_ns, first_due(&w));
            assert_true(next->due_ns <= now_ns && next->owned && !next->busy);
            next->busy = true;
            found++;
        } else {
            assert_int_equal(due_ns, first_due(&w));
            now_ns += below(&w, 50) == 0 ? -NS_S : NS_S / 10; /* The clock may be set back. */
        }
    }
    assert_in_range(found, 1000, 20000);
}

static void test_scheduler__evaluations_go_before_backfills(void **state)
{
    static struct world w;
    const int64_t now_ns = 1000 * NS_S;
    int64_t due_ns;

    (void)state;
    w = (struct world){.group = {.interval_ms = 60000},
                       .ruler = {.runs = w.list, .set = {.group_count = 2}}};
    for (size_t i = 0; i < 2; i++) {
        w.list[i] = &w.runs[i];
        w.runs[i] = (struct tide__run){
            .state = {.group = &w.group}, .owned = true, .due_ns = now_ns - (int64_t)i * NS_S};
    }
    w.runs[1].next_ns = now_ns + 30 * NS_S; /* It only has old results to compute. */
    tide__runs_changed(&w.ruler);
    assert_ptr_equal(tide__scheduler_next(&w.ruler, now_ns, &due_ns), &w.runs[0]);
}

/* Groups that have been quick so far may become slow together. */
static void test_scheduler__the_last_thread_is_for_other_tenants(void **state)
{
    static struct world w;
    const int64_t now_ns = 1000 * NS_S;
    int64_t due_ns;

    (void)state;
    w = (struct world){
        .group = {.interval_ms = 60000},
        .ruler = {.options = {.threads = 2}, .runs = w.list, .set = {.group_count = 1}}};
    w.list[0] = &w.runs[0];
    w.runs[0] = (struct tide__run){
        .state = {.group = &w.group, .evaluated_ns = 1}, .bucket = 7, .owned = true};
    tide__rule_queue_begin(&w.ruler.fair_queue, 7);
    assert_null(tide__scheduler_next(&w.ruler, now_ns, &due_ns));
    w.runs[0].bucket = 8;
    assert_ptr_equal(tide__scheduler_next(&w.ruler, now_ns, &due_ns), &w.runs[0]);
}

static void test_scheduler__some_spare_threads_are_for_quick_groups(void **state)
{
    static struct world w;
    const int64_t now_ns = 1000 * NS_S;
    int64_t due_ns;

    (void)state;
    w = (struct world){
        .group = {.interval_ms = 60000},
        .ruler = {.options = {.threads = 2}, .runs = w.list, .set = {.group_count = 1}}};
    w.list[0] = &w.runs[0];
    w.runs[0] = (struct tide__run){
        .state = {.group = &w.group, .took_ns = 5 * NS_S}, .bucket = 100, .owned = true};
    for (uint8_t bucket = 0; bucket < 2 + TIDE__SPARE_THREADS / 2; bucket++) {
        assert_ptr_equal(tide__scheduler_next(&w.ruler, now_ns, &due_ns), &w.runs[0]);
        tide__rule_queue_begin(&w.ruler.fair_queue, bucket);
    }
    assert_null(tide__scheduler_next(&w.ruler, now_ns, &due_ns));
    w.runs[0].state.took_ns = NS_S / 10;
    assert_ptr_equal(tide__scheduler_next(&w.ruler, now_ns, &due_ns), &w.runs[0]);
}

static void test_scheduler__owners_take_turns_within_a_tenant(void **state)
{
    static struct world w;
    struct tide__run *slow = &w.runs[0], *quick = &w.runs[1];
    const int64_t now_ns = 1000 * NS_S;
    int64_t due_ns;

    (void)state;
    w = (struct world){
        .group = {.interval_ms = 60000},
        .ruler = {.options = {.threads = 2}, .runs = w.list, .set = {.group_count = 2}}};
    w.list[0] = slow;
    w.list[1] = quick;
    *slow = (struct tide__run){.state = {.group = &w.group}, .owner_bucket = 1, .owned = true};
    *quick = (struct tide__run){
        .state = {.group = &w.group}, .owner_bucket = 2, .owned = true, .due_ns = NS_S};
    assert_ptr_equal(tide__scheduler_next(&w.ruler, now_ns, &due_ns), slow);

    /* Another group of the slow owner is evaluated. */
    tide__run_begin(&w.ruler, slow);
    assert_ptr_equal(tide__scheduler_next(&w.ruler, now_ns, &due_ns), quick);
    tide__run_end(&w.ruler, slow, 10 * NS_S);
    assert_ptr_equal(tide__scheduler_next(&w.ruler, now_ns, &due_ns), quick);

    /* However many owners it has, a tenant leaves half of the spare threads to others. */
    for (uint32_t i = 0; i < 2 + TIDE__SPARE_THREADS / 2; i++)
        tide__run_begin(&w.ruler, slow);
    assert_null(tide__scheduler_next(&w.ruler, now_ns, &due_ns));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_scheduler__finds_the_first_run_that_is_due),
        cmocka_unit_test(test_scheduler__evaluations_go_before_backfills),
        cmocka_unit_test(test_scheduler__the_last_thread_is_for_other_tenants),
        cmocka_unit_test(test_scheduler__owners_take_turns_within_a_tenant),
        cmocka_unit_test(test_scheduler__some_spare_threads_are_for_quick_groups),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
