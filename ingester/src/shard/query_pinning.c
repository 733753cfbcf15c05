/* Pins the shards that a query reads, after confirming that their replicas here are recent enough.
 */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/cond.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

/* Limit for one proof, which takes a round of messages, whatever the deadline of the query: after
 * it the caller looks for another leader. */
#define PROOF_TIMEOUT_MS 5000
/* How long a query waits here for the writes of its token, in all shards together. After that the
 * query tries another replica. */
#define TOKEN_WAIT_MS 200
/* A store that is away must not stop queries and alerts for longer after a start. */
#define COMPARISON_WAIT_MS 3000
#define COMPARISON_POLL_MS 2
/* How often a query that waits for proofs checks whether their thread is stuck. */
#define STUCK_POLL_MS 250

void tide_pinned_release(struct tide_pinned *pinned)
{
    for (size_t i = 0; pinned->pins != NULL && i < pinned->count; i++) {
        tide__state_head_unref(pinned->pins[i].head);
        tide__state_unref(pinned->pins[i].state);
    }
    tide_mem_free(pinned->pins);
    if (pinned->holds_blocks)
        tide__readers_end(&pinned->ingester->readers, pinned->epoch);
    *pinned = (struct tide_pinned){.count = 0};
}

static void pin_add(struct tide_pinned *pinned, struct tide_shard *shard)
{
    pinned->pins[pinned->count++] =
        (struct tide_pin){.shard = shard->id, .state = tide__shard_state(shard)};
}

/* The proof of one shard. */
struct confirmation {
    struct confirmations *confirmations;
    uint32_t id;
    struct tide_shard *shard; /* NULL: not here. */
    int64_t begun_ns;         /* When the proof began; 0: none was needed. */
    enum tide_err err;
};

/* The proofs of a query. All are started before the first is waited for. */
struct confirmations {
    size_t count;

    pthread_mutex_t lock; /* Last level: no other lock is taken under it. Guards what follows. */
    pthread_cond_t all;
    size_t refs;    /* The query, and each pending proof. */
    bool is_closed; /* The query waits no longer, and may have released the shards. */
    struct confirmation list[];
};

/* Drops a reference, and releases the lock. */
static void confirmations_unref_locked(struct confirmations *confirmations)
{
    size_t refs;

    TIDE_ASSERT(confirmations->refs > 0); /* Each shard responds once. */
    refs = --confirmations->refs;
    if (refs == 1)
        pthread_cond_signal(&confirmations->all);
    pthread_mutex_unlock(&confirmations->lock);
    if (refs > 0)
        return;
    pthread_cond_destroy(&confirmations->all);
    pthread_mutex_destroy(&confirmations->lock);
    tide_mem_free(confirmations);
}

static void proven(void *context, enum tide_err err, uint64_t applied)
{
    struct confirmation *confirmation = context;
    struct confirmations *confirmations = confirmation->confirmations;

    (void)applied;
    pthread_mutex_lock(&confirmations->lock);
    if (!confirmations->is_closed) {
        if (err == TIDE_OK && confirmation->begun_ns != 0)
            atomic_store(&confirmation->shard->confirmed_ns, confirmation->begun_ns);
        confirmation->err = err;
    }
    confirmations_unref_locked(confirmations);
}

/* Returns whether the replica has been confirmed since the read arrived, for it or for another. */
static bool is_confirmed(const struct tide_shard *shard, const struct tide_query_limits *limits)
{
    return limits != NULL && limits->anywhere && limits->received_mono_ns != 0 &&
           atomic_load(&shard->confirmed_ns) > limits->received_mono_ns;
}

/* Returns whether a proof or a read may never end, and another replica should serve it. While no
 * other one has taken over the leadership, waiting is the best chance. */
static bool shard_is_stuck(const struct tide_shard *shard)
{
    const enum tide_raft_fault fault = tide_raft_node_fault(shard->ingester->node);
    const struct tide_ingester_cluster *cluster = &shard->ingester->cluster;

    /* The view of the cluster is up to date even if a loop thread is stuck. */
    return (tide_raft_fault_blocks_loop(fault) || fault == TIDE_RAFT_FAULT_DISK_STALLED) &&
           cluster->leader(cluster->context, shard->id) != cluster->node;
}

/* Returns whether a shard needs a proof and may get one. Otherwise its result is final. */
static bool needs_proof(struct confirmation *confirmation, const struct tide_query_limits *limits)
{
    const struct tide_shard *shard = confirmation->shard;

    if (shard == NULL) {
        confirmation->err = TIDE_ERR_NOT_LEADER;
        return false;
    }
    if (is_confirmed(shard, limits)) {
        TIDE_CODE_PROBE("read: it uses the confirmation of another one");
        confirmation->err = TIDE_OK;
        return false;
    }
    return !shard_is_stuck(shard);
}

/* Starts the proofs of all shards at once, so that their messages share frames. requests has room
 * for all shards. */
static void start_proofs(struct tide_ingester *ingester, struct confirmations *confirmations,
                         const struct tide_query_limits *limits, int64_t timeout_ms,
                         struct tide_raft_read_request *requests)
{
    const bool anywhere = limits != NULL && limits->anywhere;
    const int64_t follower_ms = anywhere && timeout_ms > tide_knobs.read_follower_timeout_ms
                                    ? tide_knobs.read_follower_timeout_ms
                                    : timeout_ms;
    size_t count = 0;

    for (size_t i = 0; i < confirmations->count; i++) {
        struct confirmation *confirmation = &confirmations->list[i];
        struct tide_shard *shard = tide__shard_use(ingester, confirmation->id);
        bool leads;

        confirmation->shard = shard;
        if (!needs_proof(confirmation, limits))
            continue;
        leads = atomic_load_explicit(&shard->leads, memory_order_relaxed);
        confirmation->begun_ns = tide_clock_mono_ns();
        requests[count++] = (struct tide_raft_read_request){
            shard->group, leads ? timeout_ms : follower_ms, confirmation, shard->proposes_split};
    }
    confirmations->refs += count; /* No other thread knows them yet. */
    tide_raft_read(requests, count, anywhere, proven);
}

static bool any_is_stuck(const struct confirmations *confirmations)
{
    for (size_t i = 0; i < confirmations->count; i++)
        if (confirmations->list[i].shard != NULL && shard_is_stuck(confirmations->list[i].shard)) {
            TIDE_CODE_PROBE("read: the thread of a confirmation is stuck");
            return true;
        }
    return false;
}

/* Waits for the proofs. Their loop threads end them within timeout_ms, unless they are stuck. The
 * watchdog may not say so, or this replica may still lead, so the wait has that limit, too. */
static void await_proofs(struct confirmations *confirmations, int64_t timeout_ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + timeout_ms;
    bool is_stuck = false;

    pthread_mutex_lock(&confirmations->lock);
    while (confirmations->refs > 1 && !is_stuck) {
        if (tide_cond_wait_ms(&confirmations->all, &confirmations->lock, STUCK_POLL_MS))
            continue;
        pthread_mutex_unlock(&confirmations->lock);
        is_stuck = tide_clock_mono_ms() >= until_ms || any_is_stuck(confirmations);
        pthread_mutex_lock(&confirmations->lock);
    }
    confirmations->is_closed = true;
    pthread_mutex_unlock(&confirmations->lock);
}

/* A shard that cannot be read fails the query, unless it allows partial results. */
static enum tide_err missing(uint32_t shard, enum tide_err why, const char *detail,
                             const struct tide_query_limits *limits, struct tide_diag *diag)
{
    if (limits == NULL || limits->missing == NULL || why == TIDE_ERR_NO_MEMORY)
        return tide_diag_err(diag, why, "shard %u: %s", shard, detail);
    limits->missing(limits->missing_context, shard, why, detail);
    return TIDE_OK;
}

static enum tide_err not_answered(const struct confirmation *confirmation,
                                  const struct tide_query_limits *limits, struct tide_diag *diag)
{
    const char *detail = confirmation->err == TIDE_ERR_NOT_LEADER
                             ? "not led by this node"
                             : "failed to confirm with a quorum that this replica is up to date";

    return missing(confirmation->id, confirmation->err, detail, limits, diag);
}

/* Takes the states of the proven shards. They have all samples that were acknowledged before the
 * proofs began. */
static enum tide_err take(struct confirmations *confirmations,
                          const struct tide_query_limits *limits, struct tide_pinned *out,
                          struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < confirmations->count; i++) {
        struct confirmation *confirmation = &confirmations->list[i];

        if (err == TIDE_OK && confirmation->err == TIDE_OK)
            pin_add(out, confirmation->shard);
        else if (err == TIDE_OK)
            err = not_answered(confirmation, limits, diag);
        if (confirmation->shard != NULL)
            tide__shard_release(confirmation->shard);
    }
    return err;
}

static enum tide_err time_left(const struct tide_query_limits *limits, int64_t *out)
{
    *out = PROOF_TIMEOUT_MS;
    if (limits == NULL || limits->deadline_mono_ms == 0)
        return TIDE_OK;
    if (limits->deadline_mono_ms - tide_clock_mono_ms() < *out)
        *out = limits->deadline_mono_ms - tide_clock_mono_ms();
    return *out > 0 ? TIDE_OK : TIDE_ERR_TIMEOUT;
}

static uint32_t shard_of(const struct tide_pin_request *select, size_t i)
{
    return select->shards == NULL ? (uint32_t)i : select->shards[i];
}

static enum tide_err pin_confirmed(struct tide_ingester *ingester,
                                   const struct tide_pin_request *select, size_t count,
                                   const struct tide_query_limits *limits, struct tide_pinned *out,
                                   struct tide_diag *diag)
{
    struct confirmations *confirmations;
    struct tide_raft_read_request *requests;
    int64_t timeout_ms;
    enum tide_err err = time_left(limits, &timeout_ms);

    if (err != TIDE_OK)
        return err;
    confirmations = tide_mem_new(sizeof(*confirmations) + count * sizeof(confirmations->list[0]));
    requests = tide_mem_array(count, sizeof(*requests));
    if (confirmations == NULL || requests == NULL) {
        tide_mem_free(confirmations);
        tide_mem_free(requests);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_init(&confirmations->lock, NULL);
    tide_cond_init(&confirmations->all);
    confirmations->refs = 1;
    confirmations->count = count;
    for (size_t i = 0; i < count; i++)
        confirmations->list[i] = (struct confirmation){
            .confirmations = confirmations, .id = shard_of(select, i), .err = TIDE_ERR_UNAVAILABLE};
    start_proofs(ingester, confirmations, limits, timeout_ms, requests);
    tide_mem_free(requests);
    await_proofs(confirmations, timeout_ms);
    err = take(confirmations, limits, out, diag);
    pthread_mutex_lock(&confirmations->lock);
    confirmations_unref_locked(confirmations);
    return err;
}

/* Does the same without a proof: there is no cluster, so no other node
 * can lead. All samples acknowledged here have been applied. */
static enum tide_err pin_local(struct tide_ingester *ingester,
                               const struct tide_pin_request *select, size_t count,
                               const struct tide_query_limits *limits, struct tide_pinned *out,
                               struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, shard_of(select, i));

        if (shard == NULL) {
            err = missing(shard_of(select, i), TIDE_ERR_NOT_LEADER, "not here", limits, diag);
            continue;
        }
        if (!tide__shard_has_stopped(shard))
            pin_add(out, shard);
        else
            err = missing(shard->id, TIDE_ERR_NEWER, /* Retrying does not help. */
                          "a newer version of Tidemark has written to it", limits, diag);
        tide__shard_release(shard);
    }
    return err;
}

/* Waits until this replica has the write of the token, until until_ms at most: the entry may be on
 * its way, since followers learn some milliseconds later what is committed. Errors:
 * TIDE_ERR_CANCELED, TIDE_ERR_TIMEOUT. */
static enum tide_err await_token(struct tide_shard *shard, const struct tide_query_limits *limits,
                                 int64_t until_ms, struct tide_raft_group_stats *out)
{
    const uint64_t index = tide_read_consistency_index(limits->read_consistency, shard->id);
    enum tide_err err = TIDE_OK;

    tide_raft_group_stats(shard->group, out);
    while (err == TIDE_OK && out->applied_index < index && tide_clock_mono_ms() < until_ms) {
        tide_clock_sleep_ms(2);
        tide_raft_group_stats(shard->group, out);
        err = tide_query_check(limits);
    }
    return err;
}

/* Returns why this replica of a shard may not serve the read; NULL: it may. */
static const char *not_fresh(uint32_t shard, const struct tide_read_consistency *read_consistency,
                             const struct tide_raft_group_stats *stats)
{
    if (stats->applied_index < tide_read_consistency_index(read_consistency, shard))
        return "this replica has not applied the write of the consistency token yet";
    if (stats->leads)
        return NULL;
    if (stats->complete_ms == 0)
        return "this replica has not caught up since its node started";
    return read_consistency->consistency == TIDE_CONSISTENCY_BOUNDED &&
                   tide_clock_mono_ms() - (int64_t)stats->complete_ms >
                       read_consistency->staleness_ms_max
               ? "this replica is too far behind"
               : NULL;
}

/* Takes the states of the replicas that are recent enough. *led gets the shards that this node has
 * to be proven to lead: a leader that was paused does not know that there is a newer one. */
static enum tide_err take_fresh(struct tide_ingester *ingester,
                                const struct tide_pin_request *select, size_t count,
                                const struct tide_query_limits *limits, struct tide_pinned *out,
                                uint32_t *led, size_t *led_count, struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + TOKEN_WAIT_MS;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const uint32_t id = shard_of(select, i);
        struct tide_shard *shard = tide__shard_use(ingester, id);
        struct tide_raft_group_stats stats = {0};
        const char *why = "not here";

        if (shard != NULL) {
            err = await_token(shard, limits, until_ms, &stats);
            why = not_fresh(id, limits->read_consistency, &stats);
        }
        if (err == TIDE_OK && why != NULL)
            err = missing(id, TIDE_ERR_UNAVAILABLE, why, limits, diag);
        else if (err == TIDE_OK && stats.leads &&
                 limits->read_consistency->consistency == TIDE_CONSISTENCY_BOUNDED)
            led[(*led_count)++] = id;
        else if (err == TIDE_OK)
            pin_add(out, shard);
        if (shard != NULL)
            tide__shard_release(shard);
    }
    return err;
}

static enum tide_err pin_relaxed(struct tide_ingester *ingester,
                                 const struct tide_pin_request *select, size_t count,
                                 const struct tide_query_limits *limits, struct tide_pinned *out,
                                 struct tide_diag *diag)
{
    uint32_t *led = tide_mem_array(count, sizeof(*led));
    const struct tide_pin_request rest = {.shards = led};
    size_t led_count = 0;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (led != NULL)
        err = take_fresh(ingester, select, count, limits, out, led, &led_count, diag);
    if (err == TIDE_OK && led_count > 0)
        err = pin_confirmed(ingester, &rest, led_count, limits, out, diag);
    tide_mem_free(led);
    return err;
}

/* Returns whether a pinned state has the keys that the querier expects, if it has said which. */
static bool has_expected_keys(const struct tide_pin *pin, uint32_t tenant_hash,
                              const struct tide_query_shards *expected)
{
    const struct tide_key_range keys = tide_shard_range_keys(&pin->state->range, tenant_hash);
    size_t low = 0, high = expected->count;
    struct tide_key_range wanted;

    TIDE_SEARCH(low, high, middle, expected->shards[middle] < pin->shard);
    if (low == expected->count || expected->shards[low] != pin->shard)
        return true;
    wanted = tide_shard_range_keys(&expected->ranges[low], tenant_hash);
    /* It still has the keys of the new shard, which may have acknowledged writes on other nodes. */
    if (tide__state_is_retired(pin->state) && tide_keys_count(keys) > 0 &&
        tide_position(tenant_hash, keys.last) >= pin->state->split_position) {
        TIDE_CODE_PROBE("read: a shard is paused for a split");
        return false;
    }
    return tide_keys_contain(keys, wanted) && tide_keys_contain(wanted, keys);
}

/* Returns whether a shard of a single process has given keys to one that is not among shard_count.
 * Its querier states no ranges, because it uses the routing of the ingester. */
static bool has_unknown_child(const struct shard_state *state, uint32_t shard_count)
{
    const uint32_t epoch = state->routing_epoch;

    return state->ingester->replicas == NULL && epoch != TIDE__EPOCH_RETIRED &&
           epoch >= shard_count;
}

/* The disks may have gone back to a snapshot. Only the leader's first look at the store shows that,
 * and begins the replay of what the shard lacks. Returns whether reads still wait for that look. */
static bool awaits_comparison(struct tide_ingester *ingester, uint32_t shard)
{
    int64_t unset_ms = 0;

    if (ingester->has_archive == NULL || atomic_load(&ingester->is_compared[shard]))
        return false;
    if (atomic_load(&ingester->comparison_ms[shard]) == 0)
        (void)atomic_compare_exchange_strong(&ingester->comparison_ms[shard], &unset_ms,
                                             tide_clock_mono_ms() + COMPARISON_WAIT_MS);
    return tide_clock_mono_ms() <
               tide_max_i64(atomic_load(&ingester->comparison_ms[shard]),
                            atomic_load(&ingester->comparison_progress_ms) + COMPARISON_WAIT_MS) &&
           ingester->has_archive(ingester);
}

/* A leader waits for its comparison. A follower does not learn of it, so it returns false for as
 * long as its leader is new. A term is the time of its election. */
static bool await_comparison(struct tide_ingester *ingester, uint32_t id,
                             const struct tide_query_limits *limits)
{
    struct tide_shard *shard =
        awaits_comparison(ingester, id) ? tide__shard_use(ingester, id) : NULL;

    if (shard == NULL)
        return true;
    const bool leads = tide__shard_proposes(shard);
    struct tide_raft_group_stats stats;

    tide_raft_group_stats(shard->group, &stats);
    tide__shard_release(shard);
    while (leads && awaits_comparison(ingester, id) &&
           (limits == NULL || tide_query_check(limits) == TIDE_OK))
        tide_clock_sleep_ms(COMPARISON_POLL_MS);
    return leads || tide_clock_wall_ms() - (int64_t)stats.term >= COMPARISON_WAIT_MS;
}

/* Leaves out the shards that would give wrong answers. One that is attaching lacks its blocks. If a
 * split has given one other keys than the querier expects, some would be missed, or read twice.
 * shard_count is from before the shards were pinned. */
static enum tide_err drop_unfit(struct tide_pinned *pinned, uint32_t shard_count,
                                const struct tide_query_limits *limits, struct tide_diag *diag)
{
    const bool has_expected = limits != NULL && limits->expected.count > 0;
    const uint32_t tenant_hash = has_expected ? tide_tenant_hash(pinned->tenant) : 0;
    enum tide_err err = TIDE_OK;
    size_t kept = 0;

    /* The waits of all shards begin now, so that they do not add up. */
    for (size_t i = 0; pinned->tenant.len > 0 && i < pinned->count; i++)
        (void)awaits_comparison(pinned->ingester, pinned->pins[i].shard);
    for (size_t i = 0; i < pinned->count; i++) {
        const struct tide_pin pin = pinned->pins[i];
        const bool is_attaching = atomic_load(&pin.state->is_attaching);
        const bool is_stale = has_expected
                                  ? !has_expected_keys(&pin, tenant_hash, &limits->expected)
                                  : has_unknown_child(pin.state, shard_count);

        if (err != TIDE_OK ||
            (!is_attaching && !is_stale &&
             (pinned->tenant.len == 0 || await_comparison(pinned->ingester, pin.shard, limits)))) {
            pinned->pins[kept++] = pin;
            continue;
        }
        tide__state_unref(pin.state);
        if (is_stale) {
            TIDE_CODE_PROBE("read: the routing of a query is stale");
            err = missing(pin.shard, TIDE_ERR_STALE_ROUTING, "it is being split", limits, diag);
        } else {
            err = missing(pin.shard, TIDE_ERR_UNAVAILABLE,
                          "it has not read its manifest from the object store yet", limits, diag);
        }
    }
    pinned->count = kept;
    return err;
}

/* Orders shards by their keys of any one tenant. Those of one initial shard have the same `keys`.
 */
static int by_keys(const void *a, const void *b)
{
    const struct tide_shard_range *x = &((const struct tide_pin *)a)->state->range;
    const struct tide_shard_range *y = &((const struct tide_pin *)b)->state->range;

    if (x->keys.first != y->keys.first)
        return x->keys.first < y->keys.first ? -1 : 1;
    return (x->first > y->first) - (x->first < y->first);
}

/* Returns whether a shard may lack items that a query asks for, until it has replayed them. */
static bool is_incomplete(struct shard_state *state, const struct tide_pin_request *select)
{
    struct time_range lacking;

    if (!atomic_load(&state->archive.is_incomplete))
        return false;
    pthread_rwlock_rdlock(&state->lock);
    lacking = state->archive.incomplete[select->signal];
    pthread_rwlock_unlock(&state->lock);
    return lacking.min_ms <= lacking.max_ms && lacking.min_ms <= select->max_ms &&
           lacking.max_ms >= select->min_ms;
}

enum tide_err tide_ingester_pin(struct tide_ingester *ingester,
                                const struct tide_pin_request *select,
                                const struct tide_query_limits *limits, struct tide_pinned *out,
                                struct tide_diag *diag)
{
    const uint32_t shard_count = atomic_load(&ingester->shard_count);
    const size_t count = select->shards == NULL ? shard_count : select->shard_count;
    enum tide_err err;

    *out = (struct tide_pinned){.ingester = ingester,
                                .signal = select->signal,
                                .tenant = select->tenant,
                                .reads_expired = select->reads_expired};
    if (ingester->replicas != NULL && shard_count == 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
    out->pins = tide_mem_array(count, sizeof(*out->pins));
    if (out->pins == NULL)
        err = TIDE_ERR_NO_MEMORY;
    else if (ingester->replicas == NULL)
        err = pin_local(ingester, select, count, limits, out, diag);
    else if (limits != NULL && limits->read_consistency != NULL &&
             limits->read_consistency->consistency != TIDE_CONSISTENCY_STRONG)
        err = pin_relaxed(ingester, select, count, limits, out, diag);
    else
        err = pin_confirmed(ingester, select, count, limits, out, diag);
    TIDE_ASSERT(out->count <= count);
    if (err == TIDE_OK)
        err = drop_unfit(out, shard_count, limits, diag);
    if (err == TIDE_OK)
        qsort(out->pins, out->count, sizeof(*out->pins), by_keys);
    if (err != TIDE_OK)
        tide_pinned_release(out);
    for (size_t i = 0; select->tenant.len > 0 && i < out->count; i++) {
        if (is_incomplete(out->pins[i].state, select))
            tide_query_note_incomplete(limits);
        out->pins[i].head =
            tide__state_head_use(out->pins[i].state, select->signal, select->tenant);
    }
    return err;
}

static enum tide_err pin_state(struct tide_ingester *ingester, uint32_t shard,
                               const struct tide_query_limits *limits, struct shard_state **out,
                               struct tide_diag *diag)
{
    const struct tide_pin_request select = {.shards = &shard, .shard_count = 1};
    struct tide_pin pin = {.state = NULL};
    struct tide_pinned pinned = {.pins = &pin};
    const enum tide_err err = ingester->replicas == NULL
                                  ? pin_local(ingester, &select, 1, limits, &pinned, diag)
                                  : pin_confirmed(ingester, &select, 1, limits, &pinned, diag);

    TIDE_ASSERT((err == TIDE_OK) == (pinned.count == 1));
    if (err == TIDE_OK)
        *out = pin.state;
    return err;
}

enum tide_err tide__confirmed_state(struct tide_ingester *ingester, uint32_t shard,
                                    struct shard_state **out, struct tide_diag *diag)
{
    return pin_state(ingester, shard, NULL, out, diag);
}

enum tide_err tide__current_state(struct tide_ingester *ingester, uint32_t shard,
                                  int64_t timeout_ms, struct shard_state **out)
{
    const struct tide_query_limits limits = {.anywhere = true,
                                             .deadline_mono_ms = tide_clock_mono_ms() + timeout_ms};

    return pin_state(ingester, shard, &limits, out, NULL);
}

/* ---- Reading pinned shards ---- */

uint32_t tide_pinned_shard(const struct tide_pinned *pinned, size_t i)
{
    TIDE_ASSERT(i < pinned->count);
    return pinned->pins[i].shard;
}

void *tide_pinned_head(const struct tide_pinned *pinned, size_t i)
{
    TIDE_ASSERT(i < pinned->count);
    return pinned->pins[i].head == NULL ? NULL : pinned->pins[i].head->data;
}

bool tide_pinned_changed(const struct tide_pinned *pinned, size_t i, uint64_t since)
{
    TIDE_ASSERT(i < pinned->count);
    return atomic_load_explicit(&pinned->pins[i].state->epoch, memory_order_relaxed) > since;
}

void tide_pinned_hold_blocks(struct tide_pinned *pinned)
{
    TIDE_ASSERT(!pinned->holds_blocks);
    pinned->holds_blocks = true;
    pinned->epoch = tide__readers_begin(&pinned->ingester->readers);
}

void tide_pinned_blocks_begin(struct tide_pinned *pinned, int64_t min_ms, int64_t max_ms,
                              const struct tide_catalog_sink *sink)
{
    const struct catalog_filter filter = {pinned->signal, pinned->tenant, min_ms, max_ms};

    for (size_t i = 0; i < pinned->count; i++) {
        struct tide_pin *pin = &pinned->pins[i];

        pthread_rwlock_rdlock(&pin->state->lock);
        tide__catalog_read_begin(&pin->state->blocks, &filter, sink, &pin->read);
        pthread_rwlock_unlock(&pin->state->lock);
        if (pinned->tenant.len > 0) { /* The tenant may have got its first head meanwhile. */
            tide__state_head_unref(pin->head);
            pin->head = tide__state_head_use(pin->state, pinned->signal, pinned->tenant);
        }
    }
}

enum tide_err tide_pinned_blocks_end(const struct tide_pinned *pinned,
                                     const struct tide_selector_tombstones *selectors,
                                     int64_t min_ms, int64_t max_ms,
                                     const struct tide_catalog_sink *sink)
{
    const struct catalog_filter filter = {pinned->signal, pinned->tenant, min_ms, max_ms};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < pinned->count; i++) {
        const struct tide_pin *pin = &pinned->pins[i];

        pthread_rwlock_rdlock(&pin->state->lock);
        err = tide__catalog_read_end(&pin->state->blocks, &filter, sink, &pin->read);
        tide__selector_retention_list(selectors->selectors, pin->state, &filter, sink);
        pthread_rwlock_unlock(&pin->state->lock);
    }
    return err;
}

void tide_pinned_list(const struct tide_pinned *pinned, size_t i, struct tide_slice tenant,
                      const struct tide_catalog_sink *sink)
{
    const struct catalog_filter filter = {pinned->signal, tenant, INT64_MIN, INT64_MAX};
    struct shard_state *state = pinned->pins[i].state;
    struct catalog_read read;
    enum tide_err err;

    pthread_rwlock_rdlock(&state->lock);
    tide__catalog_read_begin(&state->blocks, &filter, sink, &read);
    err = tide__catalog_read_end(&state->blocks, &filter, sink, &read);
    pthread_rwlock_unlock(&state->lock);
    TIDE_ASSERT(err == TIDE_OK); /* Nothing has changed in between. */
}
