/* Opens the replicas that the map has on this node, and destroys the others.
 *
 * Each shard has a place, which says which replicas the map wants on this node and which one the
 * log has. Every step can be repeated after a crash: the log knows a replica before it takes part
 * in anything, its files are deleted before the log forgets it, and only then another replica may
 * take its place. */
#include "replica_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

/* Pause after a failure. Each failure is logged. */
#define RETRY_MS 2000
/* A dropped replica looks this often whether its shard has a leader. */
#define LEADER_POLL_MS 200

enum work { WORK_NONE, WORK_CHECK, WORK_OPEN, WORK_DESTROY, WORK_FORGET };

/* ---- What is to be done ---- */

/* Returns the replica that should be on this node. The present one stays as long as the map has it.
 */
static uint64_t wanted(const struct slot *slot)
{
    for (uint32_t i = 0; i < slot->wanted_count; i++)
        if (slot->wanted[i] == slot->held)
            return slot->held;
    return slot->wanted_count > 0 ? slot->wanted[0] : 0;
}

/* Returns the state in which the map has the replica here, JOINING if it does not. */
static enum tide_replica_state wanted_state(const struct slot *slot, uint64_t replica)
{
    for (uint32_t i = 0; i < slot->wanted_count; i++)
        if (slot->wanted[i] == replica)
            return slot->states[i];
    return TIDE_REPLICA_JOINING;
}

static bool is_initial(const struct slot *slot, uint64_t replica)
{
    for (uint32_t i = 0; i < slot->initial_count; i++)
        if (slot->initial[i] == replica)
            return true;
    return false;
}

/* Returns what has to be done at a place. stale: the map is outdated, so no replica is added or
 * destroyed. */
static enum work work_of(const struct slot *slot, bool stale, uint64_t *replica)
{
    *replica = wanted(slot);
    if (slot->first_state != NULL &&
        ((slot->open && slot->held == *replica) || !is_initial(slot, *replica)))
        return WORK_FORGET;
    /* Without the first state, a replica could vote, but none might ever be able to lead. */
    if (slot->awaits_split && slot->first_state == NULL && slot->checked && slot->held == 0)
        return WORK_NONE;
    if (!slot->checked) {
        /* This is the usual case at a start. If the log has another replica, opening this one fails
         * and says so. */
        return slot->wanted_count == 1 && !stale && !slot->awaits_split &&
                       slot->first_state == NULL && slot->attach_routing == 0 &&
                       slot->states[0] == TIDE_REPLICA_INITIAL
                   ? WORK_OPEN
                   : WORK_CHECK;
    }
    if (slot->held != 0 && (slot->held != *replica || slot->dying != NULL)) {
        *replica = slot->held;
        return stale ? WORK_NONE : WORK_DESTROY;
    }
    if (*replica == 0 || slot->open || (stale && slot->held != *replica))
        return WORK_NONE;
    if (slot->held == 0 && wanted_state(slot, *replica) >= TIDE_REPLICA_LEAVING)
        return WORK_NONE; /* A replica that will leave need not be added first. The same holds for
                             states that only a newer program knows. */
    if (*replica == slot->lost)
        return WORK_NONE;
    return WORK_OPEN;
}

uint64_t tide__slot_lost(const struct slot *slot)
{
    return wanted(slot) == slot->lost ? slot->lost : 0;
}

/* ---- Doing it ---- */

/* Opens a replica, or finds out that the log has another one. */
static enum tide_err replica_check(struct tide_ingester *ingester, uint32_t id, struct slot *slot)
{
    uint64_t held = 0;
    enum tide_err err = tide_raft_node_group(ingester->node, id + 1, &held);

    if (err != TIDE_OK && err != TIDE_ERR_NOT_FOUND)
        return err;
    slot->held = err == TIDE_OK ? held : 0;
    slot->checked = true;
    return TIDE_OK;
}

enum tide_err tide__first_state_save(struct tide_shard *shard, struct shard_state *state,
                                     struct tide_buf *out, struct tide_diag *diag)
{
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;
    char path[4096];
    enum tide_err err;

    tide__fetched_path(shard, TIDE_RAFT_FIRST_CHECKPOINT, path, sizeof(path));
    err = tide__checkpoint_save(state, shard->id, TIDE_RAFT_FIRST_CHECKPOINT, NULL, path,
                                &descriptor, diag);
    if (err != TIDE_OK)
        return err;
    shard->prepared = tide__state_ref(state);
    shard->prepared_index = TIDE_RAFT_FIRST_CHECKPOINT;
    shard->prepared_crc = descriptor.crc;
    tide_proto_write(&descriptor, out);
    return tide_buf_ok(out);
}

/* Stores the first state of a shard that begins from its manifests. All its initial replicas make
 * the same state. */
static enum tide_err attaching_state_save(struct tide_shard *shard, const struct slot *slot,
                                          struct tide_buf *out, struct tide_diag *diag)
{
    /* The ids of replicas are never used twice. The factor, 2^64 divided by the golden ratio,
     * spreads them over all 64 bits. */
    const uint64_t incarnation = slot->initial[0] * UINT64_C(0x9e3779b97f4a7c15);
    struct tide_routing routing = tide_ingester_routing(shard->ingester);
    struct shard_state *state;
    enum tide_err err;

    TIDE_ASSERT(shard->id < slot->attach_routing);
    routing.shard_count = slot->attach_routing;
    err = tide__state_new_attaching(shard->ingester, &routing, shard->id, incarnation, &state);
    if (err != TIDE_OK)
        return err;
    err = tide__first_state_save(shard, state, out, diag);
    tide__state_unref(state);
    return err;
}

static enum tide_err group_open(struct tide_shard *shard, const struct slot *slot,
                                struct tide_diag *diag)
{
    struct tide_raft_group_options options = {
        .id = shard->id + 1, .replica = shard->replica, .app = tide__shard_app(shard)};
    struct tide_buf descriptor = {0};
    enum tide_err err = TIDE_OK;

    options.app.fetch = tide__shard_fetch;
    options.app.leadership = tide__shard_leadership;
    if (slot->attach_routing != 0 && slot->held == 0 && is_initial(slot, shard->replica)) {
        err = attaching_state_save(shard, slot, &descriptor, diag);
    } else if (slot->first_state != NULL && slot->held == 0) {
        TIDE_CODE_PROBE("split: a new shard opens with its half");
        /* A recovery has repeated a complete split. No other replica builds this state. */
        if (slot->initial_count == 1 && shard->id < shard->ingester->complete_count)
            tide__state_invalidate_refs(slot->first_state);
        err = tide__first_state_save(shard, slot->first_state, &descriptor, diag);
    }
    /* A shard from a split never begins empty. Without its first state, a replica fetches it. */
    if (is_initial(slot, shard->replica) &&
        (shard->id < shard->ingester->initial_count || descriptor.len > 0)) {
        options.voters = slot->initial;
        options.voter_count = slot->initial_count;
        options.descriptor = tide_buf_view(&descriptor);
    }
    if (err == TIDE_OK)
        err = tide_raft_group_open(shard->ingester->node, &options, &shard->group, diag);
    tide_buf_deinit(&descriptor);
    return err;
}

/* Handles an error that says that the checkpoint or the log of a replica is damaged or missing.
 * Without its state the replica could never serve again, so it is reported as lost. It stays closed
 * and its files stay as they are, until the map drops it. That happens only while the other voters
 * have a quorum without it, and so have all committed entries. Its successor is a new member, which
 * has no vote before it has caught up. */
static enum tide_err report_damage(const struct tide_shard *shard, struct slot *slot,
                                   enum tide_err damage, const struct tide_diag *diag)
{
    if (replica_check(shard->ingester, shard->id, slot) != TIDE_OK || slot->held != shard->replica)
        return damage; /* The log does not have it yet, so the error has another cause. */
    tide__replica_mark_lost(shard);
    slot->lost = shard->replica;
    TIDE_CODE_PROBE("repair: a replica is damaged");
    tide_log(TIDE_LOG_ERROR, "ingester",
             "a replica is damaged; it is replaced once the others have a quorum without it",
             "shard=%u replica=%u error=%s", shard->id, (uint32_t)shard->replica, diag->text);
    return TIDE_OK;
}

static enum tide_err replica_open(struct tide_ingester *ingester, uint32_t id, uint64_t replica,
                                  struct slot *slot, struct tide_diag *diag)
{
    struct tide_raft_group_stats stats;
    struct tide_shard *shard;
    uint64_t checkpoint = 0;
    char dir[4096];
    enum tide_err err;

    TIDE_ASSERT(TIDE_RAFT_NODE_OF(replica) == ingester->cluster.node);
    TIDE_ASSERT(!slot->open && slot->dying == NULL);
    /* An empty voter could vote for a leader that lacks entries which this replica has
     * acknowledged. The reports make the cluster replace it. */
    if (slot->held == 0 && wanted_state(slot, replica) == TIDE_REPLICA_VOTER) {
        slot->lost = replica;
        tide_log(TIDE_LOG_WARN, "ingester",
                 "replacing a replica: the data directory is stale, or its Raft log is missing",
                 "shard=%u replica=%u", id, (uint32_t)replica);
        return TIDE_OK;
    }
    err = tide__shard_new(ingester, id, &shard);
    if (err != TIDE_OK)
        return err;
    shard->replica = replica;
    tide__shard_path(shard, "", dir, sizeof(dir));
    err = tide_file_mkdirs(dir, diag);
    if (err == TIDE_OK)
        err = tide__checkpoint_newest(shard, &checkpoint, diag);
    if (err != TIDE_OK) {
        tide__shard_free(shard);
        return err;
    }
    err = group_open(shard, slot, diag);
    if (err != TIDE_OK) {
        if (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND)
            err = report_damage(shard, slot, err, diag);
        else if (err == TIDE_ERR_EXISTS)
            err = replica_check(ingester, id, slot); /* To destroy the old one first. */
        tide__shard_free(shard);
        return err;
    }
    slot->held = replica;
    slot->checked = true;
    tide_raft_group_stats(shard->group, &stats);
    if (tide__checkpoint_check(shard, checkpoint, stats.last_index, diag) != TIDE_OK) {
        /* It must not vote, because it has lost entries that it has acknowledged. */
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "replacing a replica: its log does not match its checkpoint", "shard=%u error=%s",
                 id, diag->text);
        tide__replica_mark_lost(shard);
        tide_raft_group_abandon(shard->group);
    } else {
        tide__checkpoint_cleanup(shard, true);
    }
    slot->open = true;
    tide__shard_register(shard);
    tide_worker_wake(
        ingester->replicas->splits.splitter); /* The replica may have applied a split already. */
    tide_worker_wake(ingester->replicas->splits.proposer);
    tide_log(TIDE_LOG_INFO, "ingester", "opened a replica", "shard=%u replica=%u index=%llu", id,
             (uint32_t)replica, (unsigned long long)stats.applied_index);
    return TIDE_OK;
}

/* Opens a shard only to destroy its replica. If that is lost or its log is damaged, its group says
 * so. */
static enum tide_err discarded_open(struct tide_ingester *ingester, uint32_t id, uint64_t replica,
                                    bool is_lost, struct tide_shard **out, struct tide_diag *diag)
{
    const struct slot nowhere = {.held = 0};
    struct tide_shard *shard;
    enum tide_err err = tide__shard_new(ingester, id, &shard);

    if (err != TIDE_OK)
        return err;
    shard->replica = replica;
    shard->is_discarded = true;
    if (!is_lost)
        err = group_open(shard, &nowhere, diag);
    if (is_lost || err == TIDE_ERR_CORRUPT) {
        const struct tide_raft_group_options options = {
            .id = id + 1, .replica = replica, .app = tide__shard_app(shard)};

        err = tide_raft_group_open_lost(ingester->node, &options, &shard->group, diag);
    }
    if (err != TIDE_OK) {
        tide__shard_free(shard);
        return err;
    }
    *out = shard;
    return TIDE_OK;
}

/* Takes the replica out of use, so that only destroying it is left. */
static enum tide_err dying_take(struct tide_ingester *ingester, uint32_t id, uint64_t replica,
                                struct slot *slot, struct tide_diag *diag)
{
    if (slot->dying != NULL)
        return TIDE_OK;
    if (!slot->open)
        return discarded_open(ingester, id, replica, replica == slot->lost, &slot->dying, diag);
    slot->dying = ingester->shards[id];
    slot->open = false;
    tide__shard_unregister(slot->dying);
    /* Only now, or its group could request another fetch, and draining would wait for that one. */
    tide__shard_fetch_cancel(slot->dying);
    tide__shard_drain(slot->dying);
    return TIDE_OK;
}

/* Removes all checkpoint files of the replica. Otherwise the next replica on this node would use
 * them, and find that they do not fit its log. */
static void files_clear(struct tide_shard *shard)
{
    pthread_mutex_lock(&shard->files_lock);
    shard->checkpoint_index = 0;
    shard->unsure = false;
    pthread_mutex_unlock(&shard->files_lock);
    tide__checkpoint_cleanup(shard, true);
}

/* What becomes of the files of a replica that the map has dropped. */
enum disposal { DISPOSAL_UNDECIDED, DISPOSAL_DELETE, DISPOSAL_SET_ASIDE };

/* The map drops a replica only while the others have all its data. But this node may learn of that
 * much later, when they are lost and it has the last copy. A leader shows that they are not,
 * unless it comes from a forced recovery, whose survivor may have been behind this replica. */
static enum disposal disposal_of(const struct tide_ingester_cluster *cluster, uint32_t id,
                                 const struct slot *slot)
{
    if ((uint32_t)slot->held < slot->recovery_replica)
        return DISPOSAL_SET_ASIDE;
    if (slot->is_pending || cluster->leader(cluster->context, id) != 0)
        return DISPOSAL_DELETE;
    return cluster->is_leaderless(cluster->context, id) ? DISPOSAL_SET_ASIDE : DISPOSAL_UNDECIDED;
}

/* Returns TIDE_END if it is too early to say whether the files of the replica are needed. */
static enum tide_err replica_destroy(struct tide_ingester *ingester, uint32_t id, uint64_t replica,
                                     struct slot *slot, struct tide_diag *diag)
{
    const struct tide_ingester_cluster *cluster = &ingester->cluster;
    const enum disposal disposal = disposal_of(cluster, id, slot);
    struct tide_shard *shard;
    struct tide_raft_group_stats stats;
    enum tide_err err;

    if (disposal == DISPOSAL_UNDECIDED)
        return TIDE_END;
    err = dying_take(ingester, id, replica, slot, diag);
    if (err != TIDE_OK)
        return err;
    shard = slot->dying;
    TIDE_ASSERT(replica == slot->held && replica == shard->replica);
    TIDE_ASSERT(!slot->open &&
                atomic_load(&shard->refs) == 0); /* What is destroyed is no longer in use. */
    if (disposal == DISPOSAL_SET_ASIDE || replica == slot->unknown ||
        tide__replica_has_lost_mark(shard))
        tide_raft_group_abandon(shard->group);
    tide_raft_group_stats(shard->group, &stats);
    if (stats.lost) {
        TIDE_CODE_PROBE("repair: the files of a lost replica are set aside");
        err = tide__replica_set_aside(shard, diag);
    }
    if (err != TIDE_OK)
        return err;
    files_clear(shard);
    err = tide_raft_group_destroy(shard->group, diag);
    if (err != TIDE_OK)
        return err;     /* Its group may still call the shard, so keep it and try again later. */
    files_clear(shard); /* It may have restored a checkpoint meanwhile. */
    if (atomic_load_explicit(&shard->leads, memory_order_relaxed))
        cluster->led(cluster->context, id, atomic_load_explicit(&shard->term, memory_order_relaxed),
                     false);
    tide__shard_free(shard);
    slot->dying = NULL;
    slot->held = 0;
    tide_log(TIDE_LOG_INFO, "ingester", "removed a replica", "shard=%u replica=%u", id,
             (uint32_t)replica);
    return TIDE_OK;
}

static void work(struct tide_ingester *ingester, uint32_t id, enum work what, uint64_t replica,
                 struct slot *slot)
{
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    switch (what) {
    case WORK_CHECK:
        err = replica_check(ingester, id, slot);
        break;
    case WORK_OPEN:
        err = replica_open(ingester, id, replica, slot, &diag);
        break;
    case WORK_DESTROY:
        err = replica_destroy(ingester, id, replica, slot, &diag);
        break;
    case WORK_FORGET:
    case WORK_NONE:
    default:
        break;
    }
    slot->retry_ms = err == TIDE_END ? tide_clock_mono_ms() + LEADER_POLL_MS : 0;
    if (err == TIDE_OK || err == TIDE_END)
        return;
    slot->retry_ms = tide_clock_mono_ms() + RETRY_MS;
    tide_log(TIDE_LOG_ERROR, "ingester",
             what == WORK_DESTROY ? "failed to remove a replica" : "failed to open a replica",
             "shard=%u replica=%u error=%s", id, (uint32_t)replica,
             diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* ---- The workers ---- */

/* Finds the next place with work, and returns whether there is one. *wait_ms: when to look again.
 */
static bool work_find(struct replicas *replicas, uint32_t shard_count, uint32_t *id,
                      enum work *what, uint64_t *replica, int64_t *wait_ms)
{
    const int64_t now_ms = tide_clock_mono_ms();

    *wait_ms = RETRY_MS;
    for (uint32_t i = 0; replicas->slots != NULL && i < shard_count; i++) {
        struct slot *slot = &replicas->slots[i];

        if (slot->busy)
            continue;
        *what = work_of(slot, replicas->stale, replica);
        if (*what == WORK_NONE)
            continue;
        if (slot->retry_ms <= now_ms) {
            *id = i;
            return true;
        }
        if (slot->retry_ms - now_ms < *wait_ms)
            *wait_ms = slot->retry_ms - now_ms;
    }
    return false;
}

static int64_t open_or_destroy(void *context)
{
    struct tide_ingester *ingester = context;
    struct replicas *replicas = ingester->replicas;
    struct slot *slot, copy;
    uint32_t id;
    uint64_t replica;
    enum work what;
    int64_t wait_ms = RETRY_MS;

    pthread_mutex_lock(&replicas->lock);
    if (tide_worker_stopping(replicas->openers) ||
        !work_find(replicas, atomic_load(&ingester->shard_count), &id, &what, &replica, &wait_ms)) {
        pthread_mutex_unlock(&replicas->lock);
        return wait_ms;
    }
    slot = &replicas->slots[id];
    slot->busy = true;
    copy = *slot;
    if (what == WORK_FORGET)
        slot->first_state = NULL;
    pthread_mutex_unlock(&replicas->lock);
    work(ingester, id, what, replica, &copy);
    if (what == WORK_FORGET)
        tide__state_unref(copy.first_state);
    if (copy.open)
        tide_worker_wake(replicas->fetchers); /* The replica may have requested a checkpoint before
                                                 it could be used. */
    pthread_mutex_lock(&replicas->lock);
    TIDE_ASSERT(slot->busy);
    TIDE_ASSERT(!copy.open || (copy.checked && copy.held != 0));
    slot->checked = copy.checked;
    slot->held = copy.held;
    slot->open = copy.open;
    slot->dying = copy.dying;
    slot->lost = copy.lost;
    slot->retry_ms = copy.retry_ms;
    slot->busy = false;
    tide__slot_note_unknown(slot);
    pthread_mutex_unlock(&replicas->lock);
    return 0;
}

/* ---- Life ---- */

enum tide_err tide__replicas_new(struct tide_ingester *ingester,
                                 const struct tide_ingester_cluster *cluster,
                                 struct tide_diag *diag)
{
    struct replicas *replicas = tide_mem_new(sizeof(*replicas));

    if (replicas == NULL)
        return TIDE_ERR_NO_MEMORY;
    ingester->cluster = *cluster;
    pthread_mutex_init(&replicas->lock, NULL);
    pthread_mutex_init(&replicas->fetch_lock, NULL);
    ingester->replicas = replicas;
    return tide__map_version_read(ingester, &replicas->seen_version, diag);
}

enum tide_err tide__replicas_start(struct tide_ingester *ingester)
{
    struct replicas *replicas = ingester->replicas;
    const uint32_t workers = ingester->options.loop_threads + 1;
    enum tide_err err;

    /* These must exist first, because the other workers wake them. */
    err = tide__splits_start(ingester);
    if (err == TIDE_OK)
        err = tide_worker_new(tide__fetch_turn, ingester, TIDE__FETCHERS, &replicas->fetchers);
    if (err == TIDE_OK)
        err = tide_worker_new(open_or_destroy, ingester,
                              workers < TIDE__WORKERS_MAX ? workers : TIDE__WORKERS_MAX,
                              &replicas->openers);
    if (err == TIDE_OK)
        err = tide_worker_new(tide__reconcile_turn, ingester, 1, &replicas->reconciler);
    return err;
}

void tide__replicas_stop(struct tide_ingester *ingester)
{
    struct replicas *replicas = ingester->replicas;

    if (replicas == NULL)
        return;
    tide_worker_stop(replicas->reconciler);
    tide__splits_stop(ingester);
    tide_worker_stop(replicas->openers);
    pthread_mutex_lock(&replicas->fetch_lock);
    replicas->fetch_stopping = true;
    pthread_mutex_unlock(&replicas->fetch_lock);
    for (uint32_t i = 0; i < atomic_load(&ingester->shard_count); i++)
        if (ingester->shards[i] != NULL)
            tide__shard_fetch_cancel(ingester->shards[i]);
    tide_worker_stop(replicas->fetchers);
}

void tide__replicas_free(struct tide_ingester *ingester)
{
    struct replicas *replicas = ingester->replicas;

    if (replicas == NULL)
        return;
    tide_worker_free(replicas->reconciler);
    tide_worker_free(replicas->openers);
    tide_worker_free(replicas->fetchers);
    tide__splits_free(ingester);
    for (uint32_t i = 0; replicas->slots != NULL && i < TIDE_SHARDS_MAX; i++) {
        tide__shard_free(replicas->slots[i].dying);
        tide__state_unref(replicas->slots[i].first_state);
    }
    tide_cluster_map_free(replicas->newest);
    tide_cluster_map_free(replicas->map);
    tide_mem_free(replicas->slots);
    tide_mem_free(replicas->transfers);
    pthread_mutex_destroy(&replicas->lock);
    pthread_mutex_destroy(&replicas->fetch_lock);
    tide_mem_free(replicas);
    ingester->replicas = NULL;
}
