/* A copy of a volume may be behind the store in only some of its shards. It must not win the
 * others, which would leave two installations with a part of the store each. So a process writes
 * only while none of its replicas is fenced. It compares them all before its first manifest,
 * whenever one of its leaders is fenced, and every ten minutes. */
#include "history_private.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/object/migration.h"

/* How long one replica may take to catch up with its leader, and how long all of them may. */
#define REPLICA_WAIT_MS 1000
#define REPLICAS_WAIT_MS 3000
/* How long the first manifest of a process waits for replicas that have no leader. A shard with a
 * quorum must not depend on the others for longer. */
#define FIRST_WAIT_MS 20000
/* How long the verdict holds that a replica is fenced. */
#define FENCED_MS 5000

/* ---- One comparison ---- */

/* A store as it was listed, before any state was read. */
struct listed_store {
    struct tide_objects *objects;
    struct writer_candidate candidate;
    struct tide_manifest_list manifests;
};

/* Takes over the reference to the state. */
static bool is_state_fenced(const struct listed_store *store, uint32_t shard,
                            struct shard_state *state)
{
    const struct tide_manifest_list manifests = tide_manifests_of_shard(&store->manifests, shard);
    const bool is_attaching = atomic_load(&state->is_attaching);
    struct last_manifest last;
    struct writer_facts facts;

    (void)tide__known_manifest(state, store->objects, &manifests, &last);
    facts = tide__writer_facts(&store->candidate, &last, &manifests);
    tide__state_unref(state);
    return !is_attaching && tide__writer_decide(&facts).role != WRITER_ACTIVE;
}

/* A replica that knows the newest manifest needs no leader to prove it. One that does not may only
 * be lagging, so it has to catch up first. */
static enum replicas_verdict judge_replica(struct tide_ingester *ingester,
                                           const struct listed_store *store, uint32_t id,
                                           int64_t until_ms)
{
    struct tide_shard *shard;
    struct shard_state *state;

    if (tide__replica_is_opening(ingester, id))
        return REPLICAS_UNKNOWN;
    shard = tide__shard_use(ingester, id);
    if (shard == NULL)
        return REPLICAS_CURRENT;
    state = tide__shard_state(shard);
    tide__shard_release(shard);
    if (!is_state_fenced(store, id, state) || !tide__history_holds(ingester, id))
        return REPLICAS_CURRENT;
    if (tide_clock_mono_ms() >= until_ms ||
        tide__current_state(ingester, id, REPLICA_WAIT_MS, &state) != TIDE_OK)
        return REPLICAS_UNKNOWN;
    return is_state_fenced(store, id, state) ? REPLICAS_FENCED : REPLICAS_CURRENT;
}

enum tide_err tide__replicas_compare(struct tide_ingester *ingester, struct tide_objects *store,
                                     enum replicas_verdict *out, struct tide_diag *diag)
{
    struct listed_store listed = {0};
    enum tide_err err = tide_objects_pin(store, &listed.objects, diag);
    int64_t until_ms;

    if (err == TIDE_OK)
        err = tide__writer_candidate_read(ingester, listed.objects, &listed.candidate, diag);
    if (err == TIDE_OK)
        err =
            tide_manifests_list(listed.objects, TIDE_MANIFEST_ALL_SHARDS, &listed.manifests, diag);
    until_ms = tide_clock_mono_ms() + REPLICAS_WAIT_MS;
    *out = REPLICAS_CURRENT;
    for (uint32_t id = 0; err == TIDE_OK && id < ingester->shard_count; id++) {
        const enum replicas_verdict verdict = judge_replica(ingester, &listed, id, until_ms);

        if (verdict != REPLICAS_CURRENT)
            *out = verdict;
        if (verdict == REPLICAS_FENCED)
            break;
    }
    tide_mem_free(listed.manifests.list);
    tide_objects_unpin(listed.objects);
    return err;
}

/* ---- The verdict in force ---- */

static enum tide_err renew_locked(struct replicas_check *check, struct tide_diag *diag)
{
    struct tide_ingester *ingester = check->ingester;
    struct tide_objects *store = tide__store(ingester);
    const uint32_t take_over = tide__take_over_epoch(ingester);
    const uint64_t generation = tide_objects_generation(ingester->options.objects);
    const bool has_same_settings = take_over == check->take_over && generation == check->generation;
    enum replicas_verdict verdict;
    enum tide_err err;

    if (tide_clock_mono_ms() < check->next_ms && has_same_settings)
        return TIDE_OK;
    err =
        store == NULL ? TIDE_ERR_CONFLICT : tide__replicas_compare(ingester, store, &verdict, diag);
    if (err != TIDE_OK)
        return err;
    if (check->first_try_ms == 0) {
        check->first_try_ms = tide_clock_mono_ms();
        atomic_store(&ingester->comparison_progress_ms, check->first_try_ms);
    }
    if (verdict == REPLICAS_UNKNOWN && check->verdict == REPLICAS_UNKNOWN &&
        tide_clock_mono_ms() < check->first_try_ms + FIRST_WAIT_MS)
        return tide_diag_err(diag, TIDE_ERR_CONFLICT,
                             "other shards have not been compared with the store yet");
    /* An operator ends a fence, and the loss of a leader does not. */
    if (verdict == REPLICAS_UNKNOWN)
        verdict = check->verdict == REPLICAS_FENCED && has_same_settings ? REPLICAS_FENCED
                                                                         : REPLICAS_CURRENT;
    if (verdict != check->verdict && check->verdict != REPLICAS_UNKNOWN)
        atomic_fetch_add(&check->version, 1);
    check->verdict = verdict;
    check->take_over = take_over;
    check->generation = generation;
    check->next_ms = tide_clock_mono_ms() +
                     (verdict == REPLICAS_FENCED ? FENCED_MS : tide_knobs.sweep_interval_ms);
    return TIDE_OK;
}

enum tide_err tide__replicas_check(struct replicas_check *check, bool has_news, bool *is_fenced,
                                   struct tide_diag *diag)
{
    enum tide_err err;

    *is_fenced = false;
    if (tide__stores_are_read_only(check->ingester) || tide__store_is_replicated(check->ingester))
        return TIDE_OK;
    pthread_mutex_lock(&check->lock);
    if (has_news && check->verdict == REPLICAS_CURRENT)
        check->next_ms = 0;
    err = renew_locked(check, diag);
    *is_fenced = check->verdict == REPLICAS_FENCED;
    pthread_mutex_unlock(&check->lock);
    return err;
}
