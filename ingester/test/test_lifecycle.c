/* Checks the promises of tide__block_decide() for every combination of facts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "history/history_private.h"

#define STATUSES (BLOCK_ABANDONED + 1u)
#define PLACES (PLACE_RETIRED + 1u)
#define FLAGS 8u
#define COMBINATIONS (STATUSES * PLACES << FLAGS)

static struct block_facts combination(unsigned number)
{
    return (struct block_facts){.status = (enum block_status)((number >> FLAGS) % STATUSES),
                                .place = (enum block_place)((number >> FLAGS) / STATUSES),
                                .is_missing = number & 1u,
                                .homes_have_it = number & 2u,
                                .is_delay_over = number & 4u,
                                .is_requested = number & 8u,
                                .is_writer = number & 16u,
                                .is_in_manifests = number & 32u,
                                .may_be_read = number & 64u,
                                .is_used_by_other_shard = number & 128u};
}

static bool may_be_needed(const struct block_facts *facts)
{
    return facts->status == BLOCK_LIVE || facts->status == BLOCK_RESTORABLE ||
           facts->status == BLOCK_UNKNOWN || facts->is_used_by_other_shard;
}

static bool is_spare(const struct block_facts *facts)
{
    return facts->place != PLACE_HOME && facts->homes_have_it;
}

static void test_lifecycle__the_last_copy_of_a_needed_block_stays(void **state)
{
    (void)state;
    for (unsigned i = 0; i < COMBINATIONS; i++) {
        const struct block_facts facts = combination(i);

        if (may_be_needed(&facts) && !is_spare(&facts))
            assert_int_not_equal(tide__block_decide(&facts), BLOCK_DELETE);
    }
}

static void test_lifecycle__the_last_copy_of_an_unlisted_block_goes_only_on_request(void **state)
{
    (void)state;
    for (unsigned i = 0; i < COMBINATIONS; i++) {
        const struct block_facts facts = combination(i);

        if (facts.status == BLOCK_UNLISTED && !facts.is_requested && !is_spare(&facts))
            assert_int_equal(tide__block_decide(&facts), BLOCK_KEEP);
    }
}

static void test_lifecycle__a_store_in_use_loses_exactly_what_is_released(void **state)
{
    (void)state;
    for (unsigned i = 0; i < COMBINATIONS; i++) {
        const struct block_facts facts = combination(i);
        bool is_released = false;

        if (facts.is_missing || facts.place == PLACE_RETIRED || is_spare(&facts) ||
            may_be_needed(&facts))
            continue;
        if (facts.status == BLOCK_UNLISTED)
            is_released = facts.is_requested;
        if (facts.status == BLOCK_ABANDONED)
            is_released = facts.is_writer;
        if (facts.status == BLOCK_FINAL)
            is_released = facts.is_writer && facts.is_in_manifests && !facts.may_be_read;
        assert_int_equal(tide__block_decide(&facts), is_released ? BLOCK_DELETE : BLOCK_KEEP);
    }
}

static void test_lifecycle__spare_copies_and_retired_places_do_not_leak(void **state)
{
    (void)state;
    for (unsigned i = 0; i < COMBINATIONS; i++) {
        const struct block_facts facts = combination(i);
        const bool is_left_over = facts.place == PLACE_RETIRED && !may_be_needed(&facts) &&
                                  facts.status != BLOCK_UNLISTED;

        if (!facts.is_missing && (is_spare(&facts) || is_left_over))
            assert_int_equal(tide__block_decide(&facts), BLOCK_DELETE);
    }
}

static void test_lifecycle__homes_get_exactly_the_live_and_restorable_blocks(void **state)
{
    (void)state;
    for (unsigned i = 0; i < COMBINATIONS; i++) {
        const struct block_facts facts = combination(i);
        const bool belongs = facts.place == PLACE_HOME &&
                             (facts.status == BLOCK_LIVE || facts.status == BLOCK_RESTORABLE);

        assert_int_equal(tide__block_is_wanted(facts), belongs);
        assert_int_equal(tide__block_decide(&facts) == BLOCK_COPY, belongs && facts.is_missing);
    }
}

/* Otherwise two workers could undo each other's work for ever. */
static void test_lifecycle__a_new_copy_is_not_deleted(void **state)
{
    (void)state;
    for (unsigned i = 0; i < COMBINATIONS; i++) {
        struct block_facts facts = combination(i);

        if (tide__block_decide(&facts) != BLOCK_COPY)
            continue;
        facts.is_missing = false;
        assert_int_not_equal(tide__block_decide(&facts), BLOCK_DELETE);
    }
}

static void test_lifecycle__only_the_delay_ends_a_restorable_mark(void **state)
{
    (void)state;
    for (unsigned i = 0; i < COMBINATIONS; i++) {
        const struct block_facts facts = combination(i);
        const bool is_due = facts.status == BLOCK_RESTORABLE && facts.is_delay_over;

        if (!is_due || (facts.place == PLACE_HOME && !facts.is_missing))
            assert_int_equal(tide__block_decide(&facts) == BLOCK_FINALIZE, is_due);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_lifecycle__the_last_copy_of_a_needed_block_stays),
        cmocka_unit_test(test_lifecycle__the_last_copy_of_an_unlisted_block_goes_only_on_request),
        cmocka_unit_test(test_lifecycle__a_store_in_use_loses_exactly_what_is_released),
        cmocka_unit_test(test_lifecycle__spare_copies_and_retired_places_do_not_leak),
        cmocka_unit_test(test_lifecycle__homes_get_exactly_the_live_and_restorable_blocks),
        cmocka_unit_test(test_lifecycle__a_new_copy_is_not_deleted),
        cmocka_unit_test(test_lifecycle__only_the_delay_ends_a_restorable_mark),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
