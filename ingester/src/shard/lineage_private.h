/* Where the log of a shard comes from, so that two copies of it can tell whether one has all pushes
 * of the other. See "Old heads" in docs/design/history.md. None of it is in the digest.
 *
 * A tenure is the time in which one process writes the manifests of a shard. It has a random id. A
 * copy of the disks continues no tenure, because it runs in another process, and so begins a new
 * term of Raft. Two logs that name the same tenure are therefore equal until one of them ends it.
 */
#ifndef TIDE_INGESTER_SHARD_LINEAGE_PRIVATE_H
#define TIDE_INGESTER_SHARD_LINEAGE_PRIVATE_H

#include "tide/signal/signal.h"

#include "history.pb-c.h"

struct shard_state;
struct tide_shard;

/* A copy is recognized for this many restarts and changes of leaders of its original. */
#define TIDE__TENURES_MAX 32u
/* The last push of a tenure that goes on. */
#define TIDE__TENURE_OPEN UINT64_MAX

/* The newest tenure comes first. All zeros is none. */
struct tenures {
    uint64_t ids[TIDE__TENURES_MAX];
    uint64_t last_pushes[TIDE__TENURES_MAX]; /* Indexes of the log. */
    uint32_t count;
};

struct lineage {
    struct tenures tenures;
    /* The newest tenure ends with this term. 0: it is of an ancestor, and stays open. */
    uint64_t term;
    /* These two count once it has ended: the index of the catalog at its last push, and the time of
     * the earliest item that was written since. Results of rules are left out, because they are
     * computed again. INT64_MAX: there is none. */
    uint64_t catalog_index;
    int64_t written_from_ms[TIDE_SIGNALS];
};

/* ---- These are pure. ---- */

/* Returns whether there is a tenure, and the newest one has ended. */
bool tide__tenures_have_ended(const struct tenures *tenures);
/* Returns the tenures for a manifest that is written in the tenure with this id. */
struct tenures tide__tenures_next(const struct tenures *logged, uint64_t id);
/* Returns whether another copy has had all pushes of the newest tenure of `own`. `other` must be
 * from a later manifest than the last one of `own`. */
bool tide__tenures_contain(const struct tenures *other, const struct tenures *own);

/* Returns whether the process that has written a manifest has never led this copy of a shard. It is
 * false if either has no tenures. */
bool tide__tenures_are_foreign(const struct tenures *of_manifest, const struct tenures *own);

/* The message borrows from the tenures. */
void tide__tenures_to_message(const struct tenures *tenures, History__Tenures *out);
/* Returns none if the message is NULL or invalid. */
struct tenures tide__tenures_from_message(const History__Tenures *message);

/* ---- For the applier ---- */

/* Ends the newest tenure if tide_shard.applied_term is no longer its own. */
void tide__lineage_note_term(struct tide_shard *shard);
/* Notes a push that has just been applied. */
void tide__lineage_note_push(struct shard_state *state, enum tide_signal_id signal,
                             const struct tide_apply *apply);
/* Takes the tenures of a manifest that the shard logs in a term, or NULL for none. Under
 * state->lock. */
void tide__lineage_set(struct shard_state *state, const History__Tenures *message, uint64_t term);
/* Makes the lineage of a parent that of its new shard, which has another log. */
void tide__lineage_inherit(struct shard_state *state);

/* The part of a checkpoint. It must not be copied, and borrows from the state. */
struct lineage_message {
    History__Lineage message;
    History__Tenures tenures;
};
/* Returns &room->message, or NULL if the state has no tenures. */
History__Lineage *tide__lineage_to_message(struct shard_state *state, struct lineage_message *room);
/* message may be NULL. */
void tide__lineage_restore(struct shard_state *state, const History__Lineage *message);

#endif
