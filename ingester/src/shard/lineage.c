/* Keeps the tenures of a shard as its log is applied. lineage_private.h says what they are. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

/* ---- Tenures ---- */

bool tide__tenures_have_ended(const struct tenures *tenures)
{
    return tenures->count > 0 && tenures->last_pushes[0] != TIDE__TENURE_OPEN;
}

struct tenures tide__tenures_next(const struct tenures *logged, uint64_t id)
{
    struct tenures next = {.ids = {id}, .last_pushes = {TIDE__TENURE_OPEN}, .count = 1};

    /* An earlier tenure whose end is not known vouches for nothing. */
    for (uint32_t i = 0; i < logged->count && next.count < TIDE__TENURES_MAX; i++) {
        if (logged->ids[i] == id || logged->last_pushes[i] == TIDE__TENURE_OPEN)
            continue;
        next.ids[next.count] = logged->ids[i];
        next.last_pushes[next.count++] = logged->last_pushes[i];
    }
    return next;
}

bool tide__tenures_contain(const struct tenures *other, const struct tenures *own)
{
    for (uint32_t i = 0; tide__tenures_have_ended(own) && i < other->count; i++)
        if (other->ids[i] == own->ids[0])
            return other->last_pushes[i] >= own->last_pushes[0];
    return false;
}

bool tide__tenures_are_foreign(const struct tenures *of_manifest, const struct tenures *own)
{
    for (uint32_t i = 0; of_manifest->count > 0 && i < own->count; i++)
        if (own->ids[i] == of_manifest->ids[0])
            return false;
    return of_manifest->count > 0 && own->count > 0;
}

void tide__tenures_to_message(const struct tenures *tenures, History__Tenures *out)
{
    history__tenures__init(out);
    out->n_ids = out->n_last_pushes = tenures->count;
    out->ids = (uint64_t *)(uintptr_t)tenures->ids;
    out->last_pushes = (uint64_t *)(uintptr_t)tenures->last_pushes;
}

struct tenures tide__tenures_from_message(const History__Tenures *message)
{
    struct tenures tenures = {.count = 0};

    if (message == NULL || message->n_ids != message->n_last_pushes)
        return tenures;
    for (; tenures.count < message->n_ids && tenures.count < TIDE__TENURES_MAX; tenures.count++) {
        tenures.ids[tenures.count] = message->ids[tenures.count];
        tenures.last_pushes[tenures.count] = message->last_pushes[tenures.count];
    }
    return tenures;
}

/* ---- The applier ---- */

void tide__lineage_note_term(struct tide_shard *shard)
{
    struct shard_state *state = shard->state;
    struct lineage *lineage = &state->lineage;

    if (lineage->tenures.count == 0 || lineage->term == 0 ||
        tide__tenures_have_ended(&lineage->tenures) || shard->applied_term == lineage->term)
        return;
    pthread_rwlock_wrlock(&state->lock);
    lineage->tenures.last_pushes[0] = state->last_push.log_index;
    lineage->catalog_index = state->last_push.catalog_index;
    pthread_rwlock_unlock(&state->lock);
    TIDE_ASSERT(tide__tenures_have_ended(&lineage->tenures));
}

void tide__lineage_note_push(struct shard_state *state, enum tide_signal_id signal,
                             const struct tide_apply *apply)
{
    struct lineage *lineage = &state->lineage;

    state->last_push.log_index = state->next_index;
    state->last_push.catalog_index = state->blocks.last;
    if (!tide__tenures_have_ended(&lineage->tenures) || apply->is_replayed || apply->is_derived ||
        apply->earliest_ms >= lineage->written_from_ms[signal])
        return;
    pthread_rwlock_wrlock(&state->lock);
    lineage->written_from_ms[signal] = apply->earliest_ms;
    pthread_rwlock_unlock(&state->lock);
}

void tide__lineage_set(struct shard_state *state, const History__Tenures *message, uint64_t term)
{
    struct lineage *lineage = &state->lineage;

    /* Until the first tenure, the last push may be of an ancestor's log, or missing in the
     * checkpoint of one replica. The manifest takes its place, which only makes heads seem newer.
     */
    if (lineage->tenures.count == 0 || lineage->term == 0) {
        state->last_push.log_index = state->next_index;
        state->last_push.catalog_index = state->blocks.last;
    }
    *lineage = (struct lineage){tide__tenures_from_message(message), .term = term};
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        lineage->written_from_ms[signal] = INT64_MAX;
}

void tide__lineage_inherit(struct shard_state *state)
{
    struct lineage *lineage = &state->lineage;

    lineage->term = 0;
    for (uint32_t i = 0; i < lineage->tenures.count; i++)
        lineage->tenures.last_pushes[i] = TIDE__TENURE_OPEN;
}

/* ---- Checkpoints ---- */

History__Lineage *tide__lineage_to_message(struct shard_state *state, struct lineage_message *room)
{
    History__Lineage *out = &room->message;

    if (state->lineage.tenures.count == 0)
        return NULL;
    history__lineage__init(out);
    tide__tenures_to_message(&state->lineage.tenures, &room->tenures);
    out->tenures = &room->tenures;
    out->term = state->lineage.term;
    out->catalog_index = state->lineage.catalog_index;
    out->n_written_from_ms = TIDE_SIGNALS;
    out->written_from_ms = state->lineage.written_from_ms;
    out->last_push_log_index = state->last_push.log_index;
    out->last_push_catalog_index = state->last_push.catalog_index;
    return out;
}

void tide__lineage_restore(struct shard_state *state, const History__Lineage *message)
{
    struct lineage *lineage = &state->lineage;

    if (message == NULL)
        return;
    tide__lineage_set(state, message->tenures, message->term);
    lineage->catalog_index = message->catalog_index;
    for (size_t i = 0; i < message->n_written_from_ms && i < TIDE_SIGNALS; i++)
        lineage->written_from_ms[i] = message->written_from_ms[i];
    state->last_push.log_index = tide_min_u64(message->last_push_log_index, TIDE__TENURE_OPEN - 1);
    state->last_push.catalog_index = message->last_push_catalog_index;
}
