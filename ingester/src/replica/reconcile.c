/* The reconciler follows the cluster map. It notes which replicas the map wants on this node, and
 * changes the members of the groups that this node leads until they match the map, one at a time.
 */
#include "replica_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

/* Time between two turns: while changes are due, and otherwise. */
#define STEP_MS 100
#define IDLE_MS 1000
/* Pause before the leadership of a shard is transferred again, if a transfer failed or leadership
 * came back. It doubles with each try. */
#define TRANSFER_BACKOFF_MS 2000
#define TRANSFER_BACKOFF_MS_MAX 64000
/* A transfer counts as under way for this long. */
#define TRANSFER_TIME_MS 1000
/* A new leader keeps the leadership for at least this long, even if another node is preferred. That
 * node may be about to stop. */
#define LED_MS_MIN 2000

/* ---- A new map ---- */

bool tide__replica_is_opening(struct tide_ingester *ingester, uint32_t shard)
{
    struct replicas *replicas = ingester->replicas;
    bool opens = false;

    if (replicas == NULL)
        return false;
    pthread_mutex_lock(&replicas->lock);
    if (replicas->slots != NULL) {
        const struct slot *slot = &replicas->slots[shard];

        opens = slot->wanted_count > 0 && !slot->open && (!slot->checked || slot->held != 0) &&
                slot->lost == 0;
    }
    pthread_mutex_unlock(&replicas->lock);
    return opens;
}

void tide__slot_note_unknown(struct slot *slot)
{
    if (slot->checked && slot->held != 0 && (uint32_t)slot->held >= slot->next_replica)
        slot->unknown = slot->held;
}

/* Notes which replicas of the shard the map has on this node. Those that leave come last. */
static void slot_set(struct slot *slot, const struct tide_cluster_shard *shard, uint32_t node,
                     uint32_t next_replica)
{
    slot->wanted_count = 0;
    for (int leaving = 0; leaving < 2; leaving++) {
        for (uint32_t i = 0; i < shard->replica_count && slot->wanted_count < 2; i++) {
            const struct tide_cluster_replica *replica = &shard->replicas[i];

            if (TIDE_RAFT_NODE_OF(replica->id) == node &&
                (replica->state == TIDE_REPLICA_LEAVING) == (leaving == 1)) {
                slot->states[slot->wanted_count] = replica->state;
                slot->wanted[slot->wanted_count++] = replica->id;
            }
        }
    }
    slot->initial_count = shard->initial_count;
    slot->attach_routing = shard->attach_routing;
    slot->recovery_replica = shard->recovery_replica;
    memcpy(slot->initial, shard->initial, sizeof(slot->initial));
    slot->retry_ms = 0;
    slot->next_replica = next_replica;
    tide__slot_note_unknown(slot);
}

/* Returns whether a split is creating the shard: for the first time, or again in a recovery. */
static bool is_pending(const struct tide_cluster_map *map, uint32_t id)
{
    const struct tide_cluster_shard *shard = &map->shards[id];

    return id >= tide_cluster_map_settled_count(map) ||
           (id >= map->shard_count - map->split_count && shard->replica_count == 1 &&
            shard->replicas[0].state == TIDE_REPLICA_INITIAL && shard->attach_routing == 0);
}

static void pending_set_locked(struct tide_ingester *ingester, const struct tide_cluster_map *map)
{
    uint16_t children[TIDE_SHARDS_MAX] = {0};

    for (uint32_t i = map->shard_count; i-- > 0;) { /* Children come before their parents. */
        struct slot *slot = &ingester->replicas->slots[i];
        const uint32_t parent = map->shards[i].split.parent;

        slot->is_pending = is_pending(map, i);
        slot->awaits_split =
            slot->is_pending && map->shards[i].attach_routing == 0 &&
            tide_cluster_shard_replica_on(&map->shards[parent], ingester->cluster.node) != NULL;
        if (slot->is_pending)
            children[parent] = (uint16_t)i;
        ingester->pending_children[i] = children[i];
    }
}

/* Makes the slots for the first map. Sets *out to NULL if they exist already. */
static enum tide_err slots_make(struct tide_ingester *ingester, struct slot **out)
{
    struct replicas *replicas = ingester->replicas;

    *out = NULL;
    if (replicas->slots != NULL)
        return TIDE_OK;
    if (replicas->transfers == NULL)
        replicas->transfers = tide_mem_array(TIDE_SHARDS_MAX, sizeof(*replicas->transfers));
    if (replicas->transfers != NULL)
        *out = tide_mem_array(TIDE_SHARDS_MAX, sizeof(**out));
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Follows this map from now on. The map is stale if this node has followed a newer one before,
 * perhaps before a restart. Then no replica is added or destroyed, since the newer map may have
 * other replicas.
 *
 * The slots change together under the lock, because the workers destroy every replica that its
 * place does not want. */
static enum tide_err map_adopt(struct tide_ingester *ingester, const struct tide_cluster_map *map,
                               struct tide_diag *diag)
{
    struct replicas *replicas = ingester->replicas;
    bool stale = map->version < replicas->seen_version;
    struct tide_routing routing;
    struct slot *first;
    enum tide_err err = slots_make(ingester, &first);

    if (err != TIDE_OK)
        return err;
    if (map->version > replicas->seen_version) {
        err = tide__map_version_write(ingester, map->version, diag);
        if (err == TIDE_OK)
            replicas->seen_version = map->version;
        stale = err != TIDE_OK; /* Replicas that are here already are opened all the same. */
    }
    pthread_mutex_lock(&replicas->lock);
    TIDE_ASSERT(map->version >= replicas->map_version);
    TIDE_ASSERT(map->shard_count >= atomic_load(&ingester->shard_count));
    routing = tide_cluster_map_routing(map, ingester->splits);
    if (first != NULL) {
        replicas->slots = first;
        ingester->initial_count = routing.initial_count;
    }
    atomic_store(&ingester->shard_count, map->shard_count);
    atomic_store(&ingester->complete_count, map->shard_count - map->is_splitting);
    pending_set_locked(ingester, map);
    for (uint32_t i = 0; i < map->shard_count; i++)
        slot_set(&replicas->slots[i], &map->shards[i], ingester->cluster.node,
                 stale ? UINT32_MAX : map->next_replica);
    replicas->stale = stale;
    replicas->map_version = map->version;
    pthread_mutex_unlock(&replicas->lock);
    tide_worker_wake(replicas->openers);
    tide_worker_wake(ingester->replicas->splits.splitter);
    tide_worker_wake(replicas->splits.proposer);
    return err;
}

static bool map_fits(const struct tide_ingester *ingester, const struct tide_cluster_map *map)
{
    const uint32_t shard_count = atomic_load(&ingester->shard_count);

    return map->shard_count > 0 && map->shard_count <= TIDE_SHARDS_MAX &&
           map->identity_seed == ingester->identity_seed &&
           (shard_count == 0 || map->shard_count - map->split_count == ingester->initial_count);
}

void tide_ingester_map_set(struct tide_ingester *ingester, const struct tide_cluster_map *map)
{
    struct replicas *replicas = ingester->replicas;
    struct tide_cluster_map *copy;

    if (!map_fits(ingester, map)) {
        tide_log(TIDE_LOG_ERROR, "ingester", "ignored the cluster map of another cluster",
                 "version=%llu shards=%u", (unsigned long long)map->version, map->shard_count);
        return;
    }
    /* If there is no memory for a copy, the map is skipped; this node follows the next one. */
    if (tide_cluster_map_copy(map, &copy) != TIDE_OK)
        return;
    pthread_mutex_lock(&replicas->lock);
    if (copy->version > replicas->map_version &&
        (replicas->newest == NULL || copy->version > replicas->newest->version)) {
        struct tide_cluster_map *before = replicas->newest;

        replicas->newest = copy;
        copy = before;
    }
    pthread_mutex_unlock(&replicas->lock);
    tide_worker_wake(replicas->reconciler);
    tide_cluster_map_free(copy);
}

struct tide_cluster_map *tide__map_newer(struct tide_ingester *ingester,
                                         const struct tide_cluster_map *than)
{
    struct replicas *replicas = ingester->replicas;
    struct tide_cluster_map *copy = NULL;

    pthread_mutex_lock(&replicas->lock);
    if (replicas->map != NULL && !replicas->stale &&
        replicas->map->version == replicas->map_version &&
        (than == NULL || than->version < replicas->map_version) &&
        tide_cluster_map_copy(replicas->map, &copy) != TIDE_OK)
        copy = NULL;
    pthread_mutex_unlock(&replicas->lock);
    return copy;
}

/* ---- Leading ---- */

void tide__shard_leadership(void *context, bool leads, uint64_t term, uint64_t leader)
{
    struct tide_shard *shard = context;
    struct tide_ingester *ingester = shard->ingester;
    struct replicas *replicas = ingester->replicas;
    const bool led = atomic_load_explicit(&shard->leads, memory_order_relaxed);

    (void)leader;
    if (shard->is_discarded)
        return;
    if (leads == led &&
        (!leads || term == atomic_load_explicit(&shard->term, memory_order_relaxed)))
        return;
    atomic_store_explicit(&shard->term, term, memory_order_relaxed);
    atomic_fetch_add(&shard->surprises, 1);
    atomic_store_explicit(&shard->leads, leads, memory_order_relaxed);
    /* A new leader has applied all entries of earlier leaders, so it knows the current settings. If
     * they do not differ, the options may have changed meanwhile, and the note of that must stay.
     */
    if (leads && tide__shard_settings_differ(shard))
        atomic_store_explicit(&shard->settings_failed, true, memory_order_relaxed);
    shard->ingester->cluster.led(shard->ingester->cluster.context, shard->id, term, leads);
    if (leads) {
        tide__history_note_change(shard);
        tide_worker_wake(replicas->reconciler);
        tide_worker_wake(replicas->splits.proposer);
    }
}

/* Returns whether leadership may be transferred now. If so, notes that a transfer begins. */
static bool transfer_begin(struct transfer *transfer, uint32_t *under_way)
{
    const int64_t now_ms = tide_clock_mono_ms();

    if (now_ms < transfer->after_ms || *under_way >= tide_knobs.leader_transfers_max)
        return false;
    transfer->start_ms = now_ms;
    transfer->after_ms =
        now_ms + tide_backoff_ms(transfer->tries++, TRANSFER_BACKOFF_MS, TRANSFER_BACKOFF_MS_MAX);
    (*under_way)++;
    return true;
}

static void step_do(struct tide_shard *shard, const struct membership_step *step)
{
    static const char *const texts[] = {[TIDE_RAFT_ADD] = "adding a member",
                                        [TIDE_RAFT_PROMOTE] = "promoting a member to voter",
                                        [TIDE_RAFT_REMOVE] = "removing a member",
                                        [TIDE_RAFT_TRANSFER] = "transferring leadership"};
    enum tide_err err =
        tide_raft_change(shard->group, step->change, step->replica, step->voters_min);

    /* If Raft has rejected the change, the next turn decides again. */
    tide_log(err == TIDE_OK ? TIDE_LOG_INFO : TIDE_LOG_DEBUG, "ingester", texts[step->change],
             "shard=%u node=%u replica=%u error=%s", shard->id, TIDE_RAFT_NODE_OF(step->replica),
             (uint32_t)step->replica, tide_err_name(err));
}

/* Makes the next change that the shard's group needs, if this node leads it. Returns whether more
 * changes may be due soon. */
static bool shard_lead(struct replicas *replicas, struct tide_shard *shard, uint32_t *transfers)
{
    struct transfer *transfer = &replicas->transfers[shard->id];
    struct tide_raft_group_stats stats;
    struct tide_raft_members members;
    struct membership_step step;

    tide_raft_group_stats(shard->group, &stats);
    if (stats.lost) /* Raft has found damage or a conflict while the replica was open. */
        tide__replica_mark_lost(shard);
    if (!stats.leads) {
        /* Leadership has not come back during the pause, so the next transfer begins with the
         * shortest pause again. */
        if (tide_clock_mono_ms() >= transfer->after_ms)
            transfer->tries = 0;
        transfer->start_ms = 0;
        transfer->led_ms = 0;
        return false;
    }
    if (transfer->led_ms == 0)
        transfer->led_ms = tide_clock_mono_ms();
    if (tide_raft_members(shard->group, &members) != TIDE_OK)
        return true;
    tide__clock_learn(shard, &members);
    step =
        tide__membership_step(replicas->map, shard->id, &members, shard->replica, stats.last_index);
    if (!step.some)
        return step.wait;
    /* A leader transfers its leadership before another one removes it. */
    TIDE_ASSERT(step.replica != shard->replica ||
                (step.change != TIDE_RAFT_REMOVE && step.change != TIDE_RAFT_TRANSFER));
    if (step.by_preference && tide_clock_mono_ms() < transfer->led_ms + LED_MS_MIN)
        return true;
    if (step.change != TIDE_RAFT_TRANSFER || transfer_begin(transfer, transfers))
        step_do(shard, &step);
    return true;
}

static bool lead_all(struct tide_ingester *ingester)
{
    struct replicas *replicas = ingester->replicas;
    const int64_t now_ms = tide_clock_mono_ms();
    uint32_t transfers = 0;
    bool left = false;

    for (uint32_t i = 0; i < replicas->map->shard_count; i++) {
        const struct transfer *transfer = &replicas->transfers[i];

        transfers += transfer->start_ms != 0 && now_ms - transfer->start_ms < TRANSFER_TIME_MS;
    }
    /* The leaders of quiescent groups use these clocks, too. */
    if (tide__clocks_were_set(ingester))
        replicas->dirty.all_ms = 0;
    tide__dirty_begin(&replicas->dirty);
    for (uint32_t i = 0; i < replicas->map->shard_count; i++) {
        struct tide_shard *shard = tide__dirty_use(&replicas->dirty, ingester, i);
        bool more;

        if (shard == NULL)
            continue;
        more = shard_lead(replicas, shard, &transfers);
        if (more || replicas->transfers[i].tries > 0)
            replicas->dirty.seen[i] = 0;
        left = more || left;
        tide__shard_release(shard);
    }
    return left;
}

static void map_act(struct tide_ingester *ingester)
{
    struct tide_diag diag = {{0}};
    const struct tide_cluster_map *map = ingester->replicas->map;
    enum tide_err err = map_adopt(ingester, map, &diag);

    if (err != TIDE_OK)
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "failed to apply a new cluster map completely; will retry",
                 "version=%llu error=%s", (unsigned long long)map->version,
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* Follows map if it is newer than the current one, else frees it. map may be NULL. */
static void map_take(struct tide_ingester *ingester, struct tide_cluster_map *map)
{
    struct replicas *replicas = ingester->replicas;
    const bool newer = map != NULL && map_fits(ingester, map) &&
                       map->shard_count >= atomic_load(&ingester->shard_count) &&
                       (replicas->map == NULL || map->version > replicas->map->version);

    if (newer) {
        struct tide_cluster_map *before = replicas->map;

        pthread_mutex_lock(&replicas->lock);
        replicas->map = map;
        pthread_mutex_unlock(&replicas->lock);
        replicas->dirty.all_ms = 0;
        map = before;
    }
    tide_cluster_map_free(map);
    /* A map whose version could not be saved before is retried. */
    if (newer || (replicas->map != NULL && replicas->map->version > replicas->seen_version))
        map_act(ingester);
}

int64_t tide__reconcile_turn(void *context)
{
    struct tide_ingester *ingester = context;
    struct replicas *replicas = ingester->replicas;
    struct tide_cluster_map *map;

    pthread_mutex_lock(&replicas->lock);
    map = replicas->newest;
    replicas->newest = NULL;
    pthread_mutex_unlock(&replicas->lock);
    map_take(ingester, map);
    return replicas->map != NULL && replicas->slots != NULL && lead_all(ingester) ? STEP_MS
                                                                                  : IDLE_MS;
}
