/* What the heads of a copy give up at an adoption, over all short stories of two copies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "history/history_private.h"

#define STEPS_MAX 4u

enum step { PUSH, MANIFEST, RESTART, STEP_KINDS };

/* A log and the process that writes it. Each push of a story has a bit of its own. */
struct copy {
    struct shard_state *state;
    uint64_t term, tenure;
    uint32_t pushes, tenure_pushes; /* All that it has had, and those up to its tenure's end. */
    struct tenures stored;          /* Those of its last manifest. */
    uint32_t stored_pushes;         /* What it had then. */
    uint64_t manifests;
};

static uint64_t next_id;

static struct copy copy_new(void)
{
    struct copy copy = {.state = test_calloc(1, sizeof(*copy.state)), .term = ++next_id};

    pthread_rwlock_init(&copy.state->lock, NULL);
    return copy;
}

static void take(struct copy *copy, enum step step, uint32_t push)
{
    struct tide_shard shard = {.state = copy->state};
    const struct tenures *logged = &copy->state->lineage.tenures;
    History__Tenures message;

    if (step == RESTART) {
        copy->term = ++next_id;
        copy->tenure = 0;
    }
    shard.applied_term = copy->term;
    tide__lineage_note_term(&shard);
    copy->state->next_index++;
    if (step == PUSH) {
        tide__lineage_note_push(copy->state, TIDE_SIGNAL_METRICS,
                                &(struct tide_apply){.earliest_ms = push});
        copy->pushes |= 1u << push;
    }
    if (step == MANIFEST) {
        copy->tenure = copy->tenure != 0 ? copy->tenure : ++next_id;
        copy->stored = tide__tenures_next(logged, copy->tenure);
        copy->stored_pushes = copy->pushes;
        copy->manifests++;
        tide__tenures_to_message(&copy->stored, &message);
        tide__lineage_set(copy->state, &message, copy->term);
    }
    if (copy->tenure != 0)
        copy->tenure_pushes = copy->pushes;
}

/* The digits of a story are its steps, and a leading 1 ends it. */
static void tell(struct copy *copy, uint32_t story, uint32_t first_push)
{
    for (; story > 1; story /= STEP_KINDS)
        take(copy, (enum step)(story % STEP_KINDS), first_push++);
}

/* The copy goes through a checkpoint, as a restart may. */
static struct copy copy_of(const struct copy *original)
{
    struct copy copy = *original;
    struct lineage_message room;

    copy.state = copy_new().state;
    copy.state->next_index = original->state->next_index;
    tide__lineage_restore(copy.state, tide__lineage_to_message(original->state, &room));
    take(&copy, RESTART, 0);
    return copy;
}

/* Returns whether the store, which is that of `other`, is said to have the old heads of `own`. */
static bool check(const struct copy *own, const struct copy *other)
{
    const struct coverage flushed = {.of[TIDE_SIGNAL_METRICS].whole_index = 2};
    const struct lineage *lineage = &own->state->lineage;
    const struct old_heads decision = tide__old_heads_decide(
        &(struct old_heads_facts){.own = lineage,
                                  .foreign_tenures = &other->stored,
                                  .foreign_coverage = &flushed,
                                  .is_store_ahead = other->manifests > own->manifests});

    assert_int_equal(decision.flushed_before_ms[TIDE_SIGNAL_METRICS],
                     decision.is_contained ? INT64_MAX : INT64_MIN);
    if (!decision.is_contained)
        return false;
    assert_int_equal(own->tenure_pushes & ~other->stored_pushes, 0);
    for (uint32_t push = 0; push < 32; push++)
        if (((own->pushes & ~own->tenure_pushes) >> push & 1) != 0)
            assert_true(push >= lineage->written_from_ms[TIDE_SIGNAL_METRICS]);
    return true;
}

static void nothing_is_given_up_that_the_other_copy_has_not_had(void **)
{
    const uint32_t stories = 2 * STEP_KINDS * STEP_KINDS * STEP_KINDS;
    size_t contained = 0;

    for (uint32_t n = 0; n < stories * stories * stories; n++) {
        struct copy original = copy_new(), snapshot;

        take(&original, MANIFEST, 0);
        tell(&original, n % stories, 0);
        snapshot = copy_of(&original);
        tell(&original, n / stories % stories, STEPS_MAX);
        tell(&snapshot, n / stories / stories, 2 * STEPS_MAX);
        contained += check(&snapshot, &original);
        contained += check(&original, &snapshot);
        test_free(original.state);
        test_free(snapshot.state);
    }
    assert_true(contained > 10000);
}

static void a_snapshot_is_recognized_until_its_tenure_is_forgotten(void **)
{
    struct copy original = copy_new(), snapshot;

    take(&original, MANIFEST, 0);
    take(&original, PUSH, 1);
    snapshot = copy_of(&original);
    take(&snapshot, PUSH, 2);
    for (uint32_t tenures = 1; tenures <= TIDE__TENURES_MAX + 1; tenures++) {
        take(&original, MANIFEST, 0);
        assert_int_equal(check(&snapshot, &original), tenures <= TIDE__TENURES_MAX);
        take(&original, RESTART, 0);
    }
    test_free(original.state);
    test_free(snapshot.state);
}

static void a_shorter_retention_of_the_store_takes_nothing(void **)
{
    const struct lineage own = {.tenures = {.ids = {7}, .last_pushes = {5}, .count = 1}};
    const struct coverage flushed = {.of[TIDE_SIGNAL_LOGS].whole_index = 2};
    const struct old_heads decision =
        tide__old_heads_decide(&(struct old_heads_facts){.own = &own,
                                                         .foreign_tenures = &own.tenures,
                                                         .foreign_coverage = &flushed,
                                                         .is_store_ahead = true,
                                                         .may_lack_flushed = true});

    assert_true(decision.is_contained);
    assert_int_equal(decision.flushed_before_ms[TIDE_SIGNAL_LOGS], INT64_MIN);
}

static void a_new_shard_knows_the_manifests_of_its_parent_but_vouches_for_nothing(void **)
{
    struct copy parent = copy_new(), clone, child;

    take(&parent, MANIFEST, 0);
    take(&parent, PUSH, 1);
    clone = copy_of(&parent);
    take(&clone, MANIFEST, 0);
    take(&parent, MANIFEST, 0);
    child = copy_of(&parent);
    child.manifests = 0;
    tide__lineage_inherit(child.state);
    take(&child, RESTART, 0);
    assert_false(tide__tenures_are_foreign(&parent.stored, &child.state->lineage.tenures));
    assert_true(tide__tenures_are_foreign(&clone.stored, &child.state->lineage.tenures));
    assert_false(check(&child, &parent));
    assert_false(check(&child, &clone));
    test_free(parent.state);
    test_free(clone.state);
    test_free(child.state);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nothing_is_given_up_that_the_other_copy_has_not_had),
        cmocka_unit_test(a_snapshot_is_recognized_until_its_tenure_is_forgotten),
        cmocka_unit_test(a_new_shard_knows_the_manifests_of_its_parent_but_vouches_for_nothing),
        cmocka_unit_test(a_shorter_retention_of_the_store_takes_nothing)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
