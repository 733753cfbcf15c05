/* Who may write to a store: one function decides what the leader of a shard does about it.
 *
 * The store names its writer in a record, with an epoch. Each shard has the epoch and the id of its
 * last manifest in its Raft log. Two comparisons follow, and neither involves a clock.
 *
 * 1. Is the record that of this installation, with the epoch of the shard? If not, somebody has
 *    taken the store over.
 * 2. Does the shard know the newest manifest? If not, another copy of the same data directories has
 *    written it: a clone, or this installation itself before its volume was rolled back. Copies
 *    have the same record, so only this tells them apart.
 *
 * A shard that fails either is fenced. That state is not stored anywhere. It follows from the store
 * at each step, and a fenced shard changes neither the store nor its own last manifest. So it stays
 * fenced, also after a restart, until an operator names a higher epoch:
 *
 *    UNKNOWN ──▶ ACTIVE ──▶ BEHIND, SUPERSEDED or RELEASED
 *                  ▲                      │ blocks.take_over
 *                  └── write ◀── adopt ◀── declare
 *
 * The order of these three actions makes a takeover safe without conditional writes. The new writer
 * stores its record, and then lists the manifests. The old one stores a manifest, and then lists
 * the records, before it deletes anything or reports a flush as done. At least one of them sees
 * what the other has stored. The models are the writer epochs of SlateDB, and the validation of
 * generations in Neon. */
#include "history_private.h"

#include "tide/base/assert.h"

static uint32_t higher(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

/* ---- The facts ---- */

static bool is_same(struct tide_manifest_id a, struct tide_manifest_id b)
{
    return tide_manifest_id_compare(a, b) == 0;
}

static bool is_attempt(const struct last_manifest *logged, struct tide_manifest_id id)
{
    for (uint32_t i = 0; i < logged->attempt_count; i++)
        if (is_same(id, logged->attempts[i]))
            return true;
    return false;
}

/* A shard logs each number once, and remembers those that have not reached the store. So any other
 * manifest with one of these numbers is of another copy. Format level 8 has only the last one. */
bool tide__manifest_has_rival(const struct tide_manifest_list *manifests,
                              const struct last_manifest *logged)
{
    const bool has_attempts = logged->stored_number > 0 || logged->attempt_count > 0;
    const uint64_t first_number = has_attempts ? logged->stored_number + 1 : logged->id.number;

    for (size_t i = manifests->count; i-- > 0;) {
        const struct tide_manifest_id id = manifests->list[i].id;

        if (id.number < first_number || tide_manifest_epoch(id) < logged->epoch)
            return false;
        if (id.number <= logged->id.number && !is_same(id, logged->id) && !is_attempt(logged, id))
            return true;
    }
    return false;
}

bool tide__store_is_ahead(const struct tide_manifest_list *manifests,
                          const struct last_manifest *known)
{
    const struct tide_manifest_object *newest = tide_manifests_last(manifests);

    if (newest == NULL || tide_manifest_epoch(newest->id) < known->epoch)
        return false;
    return newest->id.number > known->id.number || tide__manifest_has_rival(manifests, known);
}

struct last_manifest tide__last_manifest_next(const struct tide_manifest_list *manifests,
                                              const struct last_manifest *known,
                                              struct tide_manifest_id id)
{
    const struct tide_manifest_object *newest = tide_manifests_last(manifests);
    struct last_manifest next = {.id = id,
                                 .origin = MANIFEST_WRITTEN,
                                 .epoch = tide_manifest_epoch(id),
                                 .stored_number = known->stored_number};

    if (newest != NULL && newest->id.number > next.stored_number)
        next.stored_number = newest->id.number;
    /* Without room, the first attempt stays, because it may be the last manifest in the previous
     * store of a migration. So do the newest ones, which may still be on their way. */
    for (uint32_t i = 0; i < known->attempt_count; i++)
        if (known->attempts[i].number > next.stored_number &&
            (i != 1 || known->attempt_count < TIDE__MANIFEST_ATTEMPTS_MAX))
            next.attempts[next.attempt_count++] = known->attempts[i];
    if (known->id.number > next.stored_number)
        next.attempts[next.attempt_count++] = known->id;
    TIDE_ASSERT(next.attempt_count <= TIDE__MANIFEST_ATTEMPTS_MAX);
    return next;
}

struct writer_facts tide__writer_facts(const struct writer_candidate *candidate,
                                       const struct last_manifest *known,
                                       const struct tide_manifest_list *manifests)
{
    const struct tide_manifest_object *newest = tide_manifests_last(manifests);
    struct writer_facts facts = {.candidate = *candidate,
                                 .origin = known->origin,
                                 .own_epoch = known->epoch,
                                 .is_store_ahead = tide__store_is_ahead(manifests, known),
                                 .manifest_epoch =
                                     newest == NULL ? 0 : tide_manifest_epoch(newest->id)};

    facts.candidate.take_over = higher(candidate->take_over, tide_manifest_epoch(known->hot_id));
    return facts;
}

/* ---- The decision ---- */

static bool has_own_record(const struct writer_facts *facts, uint32_t epoch)
{
    const struct tide_writer_record record = facts->candidate.record;

    return record.exists && record.epoch == epoch && record.id == facts->candidate.id;
}

/* An epoch can be taken once. So a setting that stays in the configuration, or is copied with it,
 * does nothing after any copy of the shard has written in that epoch. */
static bool may_take_over(const struct writer_facts *facts)
{
    const uint32_t epoch = facts->candidate.take_over;

    return epoch > facts->own_epoch && epoch > facts->manifest_epoch &&
           (epoch > facts->candidate.record.epoch || has_own_record(facts, epoch));
}

/* Returns the epoch of a shard that does not take over. One that is recovering has lost a part of
 * its log, which may have had a takeover by its own installation. */
static uint32_t present_epoch(const struct writer_facts *facts)
{
    const struct tide_writer_record record = facts->candidate.record;

    if (facts->origin != MANIFEST_RECOVERING || (record.exists && record.id != facts->candidate.id))
        return facts->own_epoch;
    return higher(facts->own_epoch, higher(facts->manifest_epoch, record.epoch));
}

static enum writer_role role_in(const struct writer_facts *facts, uint32_t epoch)
{
    const struct tide_writer_record record = facts->candidate.record;

    if (record.exists && record.epoch >= epoch && !has_own_record(facts, epoch))
        return record.id == TIDE_WRITER_NONE ? WRITER_RELEASED : WRITER_SUPERSEDED;
    if (facts->origin == MANIFEST_FOLLOWED || facts->manifest_epoch > epoch)
        return WRITER_SUPERSEDED;
    if (facts->origin == MANIFEST_WRITTEN && facts->is_store_ahead)
        return WRITER_BEHIND;
    return WRITER_ACTIVE;
}

static enum writer_action action_in(const struct writer_facts *facts, uint32_t epoch)
{
    if (!has_own_record(facts, epoch))
        return WRITER_DECLARE;
    /* A reader has applied its own retention to what it adopted, so it adopts once more. */
    if (facts->is_store_ahead || facts->origin == MANIFEST_FOLLOWED)
        return WRITER_ADOPT;
    return WRITER_WRITE;
}

struct writer_decision tide__writer_decide(const struct writer_facts *facts)
{
    const struct tide_writer_record record = facts->candidate.record;
    struct writer_decision decision = {.action = WRITER_STOP, .is_takeover = may_take_over(facts)};

    decision.epoch = decision.is_takeover ? facts->candidate.take_over : present_epoch(facts);
    decision.role = decision.is_takeover ? WRITER_ACTIVE : role_in(facts, decision.epoch);
    if (decision.role == WRITER_ACTIVE && facts->is_other_shard_fenced)
        decision.role = WRITER_BEHIND;
    if (decision.role == WRITER_ACTIVE)
        decision.action = action_in(facts, decision.epoch);
    decision.next_epoch = 1 + higher(facts->own_epoch, higher(facts->manifest_epoch, record.epoch));

    /* Nothing is written below the epoch of the store, and no manifest without the own record. */
    if (decision.action != WRITER_STOP) {
        TIDE_ASSERT(decision.epoch >= record.epoch);
        TIDE_ASSERT(decision.epoch >= facts->manifest_epoch);
    }
    if (decision.action == WRITER_ADOPT || decision.action == WRITER_WRITE)
        TIDE_ASSERT(has_own_record(facts, decision.epoch));
    /* Only an operator makes a shard go on from the manifests of another copy. */
    if (decision.action != WRITER_STOP && facts->is_store_ahead)
        TIDE_ASSERT(decision.is_takeover || facts->origin == MANIFEST_RECOVERING);
    return decision;
}
