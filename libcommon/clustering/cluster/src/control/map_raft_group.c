/* The replica of group 0 on this node. The state of group 0 is the cluster map.
 *
 * A log entry has a whole map and the version that it follows. It counts only if that is the
 * version of the current map. So a leader that decides by an old map changes nothing, and an entry
 * that is applied twice counts once.
 *
 * Raft calls the callbacks on a loop thread. All other functions run on the reconciler thread. */
#include "control_private.h"
#include "map_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/file.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/raft/node.h"

#include <stdatomic.h>
#include <stdio.h>

#define GROUP_ID 0u
#define PROPOSE_MS 5000
#define LOG_INTERVAL_MS 10000

struct proposal {
    struct tide__group0 *group;
    enum tide_err err;
    bool done;
    bool given_up; /* The proposer waits no longer: proposal_end() frees it. */
};

struct tide__group0 {
    struct tide_control *control;
    struct tide_raft_group *raft; /* Used by the reconciler thread only. NULL: not open. */
    uint64_t replica;             /* The id of the replica here, while it is open or `stats` says
                                     that it is lost. */
    int64_t log_at_ms;
    atomic_bool quiescent; /* Set by the loop thread: group 0 exchanges no heartbeats. */
    /* tide__map_sequence() of the view's map at the last forced recovery; 0: there was none. */
    _Atomic uint64_t recovery_sequence;

    pthread_mutex_t lock; /* Guards the rest. No other lock is held with it. */
    pthread_cond_t ended;
    const struct tide_cluster_map *map; /* NULL: none yet. */
    uint64_t term;                      /* In which this replica leads; 0: it does not. */
    bool fetching;
    uint64_t ticket; /* Ticket of the fetch that must be completed. */
    /* Contents of the next report. */
    bool reports;
    bool reports_members; /* This replica leads, so that members is known. */
    struct tide_raft_group_stats stats;
    struct tide_raft_members members;
};

static void map_unref(const struct tide_cluster_map *map)
{
    tide_cluster_map_free((struct tide_cluster_map *)(uintptr_t)map);
}

/* ---- Callbacks ---- */

static void map_set(struct tide__group0 *group, struct tide_cluster_map *map)
{
    const struct tide_cluster_map *before;

    if (!tide__group0_is_superseded(group, map))
        tide_cluster_view_offer(group->control->view, map);
    pthread_mutex_lock(&group->lock);
    before = group->map;
    group->map = map;
    pthread_mutex_unlock(&group->lock);
    map_unref(before);
}

static void proposal_end(struct proposal *proposal, enum tide_err err)
{
    struct tide__group0 *group = proposal->group;
    bool given_up;

    pthread_mutex_lock(&group->lock);
    TIDE_ASSERT(!proposal->done); /* Raft ends each proposal exactly once. */
    proposal->err = err;
    proposal->done = true;
    given_up = proposal->given_up;
    pthread_cond_broadcast(&group->ended);
    pthread_mutex_unlock(&group->lock);
    if (given_up)
        tide_mem_free(proposal);
}

static enum tide_err change_read(struct tide_slice item, uint64_t *expected,
                                 struct tide_cluster_map **map, struct tide_diag *diag)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__MapChange *change =
        tide_proto_read_new(&cluster__map_change__descriptor, item, &arena, &err);

    if (change != NULL) {
        *expected = change->expected;
        err = tide_cluster_map_decode(tide_proto_slice(change->map), map, diag);
    } else {
        tide_diag_set(diag, "%s", tide_err_text(err));
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err apply(void *context, uint64_t index, struct tide_slice item, void *token)
{
    struct tide__group0 *group = context;
    struct tide_cluster_map *map = NULL;
    struct tide_diag diag = {""};
    uint64_t expected = 0, now;
    enum tide_err err = change_read(item, &expected, &map, &diag);
    bool taken;

    if (err != TIDE_OK) {
        tide_log(TIDE_LOG_ERROR, "cluster",
                 "failed to decode a Raft log entry of the control group", "index=%llu error=%s",
                 (unsigned long long)index, diag.text);
        return err;
    }
    TIDE_ASSERT(map != NULL);
    pthread_mutex_lock(&group->lock);
    now = group->map == NULL ? 0 : group->map->version;
    taken = now == expected && map->version > now;
    pthread_mutex_unlock(&group->lock);
    if (taken)
        map_set(group, map);
    else
        tide_cluster_map_free(map);
    if (token != NULL)
        proposal_end(token, taken ? TIDE_OK : TIDE_ERR_EXISTS);
    return TIDE_OK;
}

static enum tide_err restore(void *context, uint64_t index, struct tide_slice descriptor,
                             struct tide_diag *diag)
{
    struct tide__group0 *group = context;
    struct tide_cluster_map *map;
    enum tide_err err = tide_cluster_map_decode(descriptor, &map, diag);

    (void)index;
    if (err == TIDE_OK)
        map_set(group, map);
    return err;
}

static void failed(void *context, void *token, enum tide_err err)
{
    (void)context;
    proposal_end(token, err == TIDE_ERR_NOT_LEADER ? err : TIDE_ERR_UNAVAILABLE);
}

/* Takes note of a checkpoint to fetch. Its descriptor is the map, so there are no files to bring.
 * The reconciler thread completes the fetch, since it has the handle of the group. */
static void fetch(void *context, uint64_t ticket, uint64_t from, uint64_t index,
                  struct tide_slice descriptor)
{
    struct tide__group0 *group = context;

    (void)from, (void)index, (void)descriptor;
    pthread_mutex_lock(&group->lock);
    group->fetching = true;
    group->ticket = ticket;
    pthread_mutex_unlock(&group->lock);
    tide_worker_wake(group->control->reconciler);
}

static void leadership(void *context, bool leads, uint64_t term, uint64_t leader)
{
    struct tide__group0 *group = context;
    struct tide_control *control = group->control;

    (void)leader;
    pthread_mutex_lock(&group->lock);
    group->term = leads ? term : 0;
    pthread_mutex_unlock(&group->lock);
    pthread_mutex_lock(&control->lock);
    if (tide__control_leads_locked(control))
        control->led_ms = tide_clock_mono_ms();
    control->leading_since_ms = leads ? tide_clock_mono_ms() : 0;
    tide__reports_drop_locked(control);
    pthread_mutex_unlock(&control->lock);
    tide_worker_wake(control->reconciler);
    tide_control_set_leadership(control, TIDE_CLUSTER_CONTROL, term, leads);
}

static void quiescent(void *context, bool is_resting)
{
    struct tide__group0 *group = context;

    atomic_store(&group->quiescent, is_resting);
    tide_worker_wake(group->control->reconciler);
}

/* ---- Opening and destroying ---- */

static void log_failure(struct tide__group0 *group, const char *what, enum tide_err err,
                        const char *error)
{
    int64_t now_ms = tide_clock_mono_ms();

    if (now_ms < group->log_at_ms)
        return;
    group->log_at_ms = now_ms + LOG_INTERVAL_MS;
    tide_log(TIDE_LOG_ERROR, "cluster", what, "error=%s",
             error[0] != 0 ? error : tide_err_text(err));
}

static const struct tide_cluster_replica *find_replica(const struct tide_cluster_shard *shard,
                                                       uint64_t id)
{
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (shard->replicas[i].id == id)
            return &shard->replicas[i];
    return NULL;
}

/* Returns whether the map is new enough to know the replica and does not have it any more. */
static bool is_dropped(const struct tide_cluster_map *map, uint64_t replica)
{
    return find_replica(&map->control, replica) == NULL && (uint32_t)replica < map->next_replica;
}

/* If all disks are full, new nodes must still be able to join and to get replicas. */
static bool uses_reserve(struct tide_slice item)
{
    (void)item;
    return true;
}

static void open_replica(struct tide__group0 *group, const struct tide_cluster_map *map,
                         uint64_t replica, bool recreate, bool initial)
{
    struct tide_raft_group_options options = {.id = GROUP_ID, .replica = replica};
    struct tide_diag diag = {""};
    enum tide_err err;
    bool is_damaged;

    if (recreate && initial) {
        options.voters = map->control.initial;
        options.voter_count = map->control.initial_count;
    }
    options.app = (struct tide_raft_app){.context = group,
                                         .apply = apply,
                                         .restore = restore,
                                         .failed = failed,
                                         .uses_reserve = uses_reserve,
                                         .fetch = fetch,
                                         .leadership = leadership,
                                         .quiescent = quiescent};
    err = tide_raft_group_open(group->control->node, &options, &group->raft, &diag);
    /* A lost replica neither votes nor stores entries, and its reports make the cluster replace it.
     * That happens only while the other voters have a quorum without it. Its successor is a new
     * member, which has no vote before it has caught up. */
    is_damaged = err == TIDE_ERR_CORRUPT && !recreate;
    if (is_damaged) {
        tide_log(TIDE_LOG_ERROR, "cluster",
                 "the control group replica is damaged; it is replaced once the others have a "
                 "quorum without it",
                 "replica=%u error=%s", (unsigned)(uint32_t)replica, diag.text);
        diag = (struct tide_diag){""};
        err = tide_raft_group_open_lost(group->control->node, &options, &group->raft, &diag);
    }
    if (err != TIDE_OK) {
        group->raft = NULL;
        log_failure(group, "failed to open the control group replica; retrying", err, diag.text);
        return;
    }
    pthread_mutex_lock(&group->lock);
    group->replica = replica;
    group->reports = false;
    pthread_mutex_unlock(&group->lock);
    if (!is_damaged)
        tide_log(TIDE_LOG_INFO, "cluster", "opened a control group replica", "replica=%u",
                 (unsigned)(uint32_t)replica);
}

/* Reports a voter that the log does not know: this directory was restored from a copy that is older
 * than the replica, or has lost its log. The replica must not vote again, since it could contradict
 * itself, so the cluster replaces it. */
static void lose(struct tide__group0 *group, uint64_t replica)
{
    log_failure(group, "the control group replica will be replaced", TIDE_ERR_CORRUPT,
                "the data directory is stale, or its Raft log is missing");
    pthread_mutex_lock(&group->lock);
    group->replica = replica;
    group->reports = true;
    group->reports_members = false;
    group->stats = (struct tide_raft_group_stats){.lost = true};
    pthread_mutex_unlock(&group->lock);
}

static void open_wanted(struct tide__group0 *group, const struct tide_cluster_map *map)
{
    const struct tide_cluster_replica *wanted =
        tide_cluster_shard_replica_on(&map->control, group->control->identity.node);
    uint64_t logged = 0;
    enum tide_err err = tide_raft_node_group(group->control->node, GROUP_ID, &logged);

    if (err == TIDE_OK) {
        /* A replica that the map has dropped is opened, too, since only an open one can be
         * destroyed. */
        open_replica(group, map, logged, false, false);
    } else if (err != TIDE_ERR_NOT_FOUND) {
        log_failure(group, "failed to read the control group replica id from the Raft log", err,
                    "");
    } else if (wanted != NULL && wanted->state == TIDE_REPLICA_VOTER) {
        lose(group, wanted->id);
    } else if (wanted != NULL && wanted->state < TIDE_REPLICA_LEAVING) {
        open_replica(group, map, wanted->id, true, wanted->state == TIDE_REPLICA_INITIAL);
    }
}

/* Saves the log of a lost replica in DATA/aside. The others have all its committed maps, so it only
 * helps to find the cause, and a failure does not hold up the replacement. */
static void set_aside(struct tide__group0 *group)
{
    struct tide_diag diag = {""};
    char folder[TIDE__PATH_BYTES + 64], path[sizeof(folder) + 8];
    enum tide_err err;

    snprintf(folder, sizeof(folder), "%s/aside/control-replica-%u", group->control->data_dir,
             (unsigned)(uint32_t)group->replica);
    snprintf(path, sizeof(path), "%s/log", folder);
    err = tide_file_mkdirs(folder, &diag);
    if (err == TIDE_OK)
        err = tide_raft_group_dump(group->raft, path, &diag);
    if (err != TIDE_OK)
        log_failure(group, "failed to keep the log of a lost control group replica", err,
                    diag.text);
}

static void destroy(struct tide__group0 *group)
{
    struct tide_diag diag = {""};
    const struct tide_cluster_map *map;
    enum tide_err err = tide_raft_group_destroy(group->raft, &diag);

    if (err != TIDE_OK) {
        log_failure(group, "failed to delete the control group replica; retrying", err, diag.text);
        return;
    }
    group->raft = NULL;
    tide_log(TIDE_LOG_INFO, "cluster", "deleted the control group replica", "replica=%u",
             (unsigned)(uint32_t)group->replica);
    pthread_mutex_lock(&group->lock);
    map = group->map;
    group->map = NULL;
    group->term = 0;
    group->fetching = group->reports = false;
    pthread_mutex_unlock(&group->lock);
    map_unref(map);
    pthread_mutex_lock(&group->control->lock);
    group->control->leading_since_ms = 0;
    pthread_mutex_unlock(&group->control->lock);
}

/* ---- Members ---- */

static bool is_voter(const struct tide_cluster_replica *replica)
{
    return replica != NULL &&
           (replica->state == TIDE_REPLICA_INITIAL || replica->state == TIDE_REPLICA_VOTER);
}

static uint32_t voters_of(const struct tide_cluster_shard *shard)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < shard->replica_count; i++)
        count += is_voter(&shard->replicas[i]);
    return count;
}

/* Returns whether a replica is on a draining node, and the replication factor is too high for the
 * drain to finish. Such a replica should not lead: only the file of the leader can lower the
 * factor, and a node that is being removed keeps its old file. */
static bool is_on_blocked_drain(const struct tide_cluster_map *map, uint64_t replica)
{
    const struct tide_cluster_node *node = tide_cluster_map_node(map, TIDE_RAFT_NODE_OF(replica));

    return node != NULL && node->state == TIDE_NODE_DRAINING &&
           tide__cluster_map_staying_count(map) < map->replication;
}

/* Gives the lead to another voter, so that this replica can be removed or stopped. */
static enum tide_err transfer_leadership(struct tide__group0 *group,
                                         const struct tide_cluster_map *map,
                                         const struct tide_raft_members *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct tide_raft_member *member = &members->list[i];

        if (is_on_blocked_drain(map, member->replica))
            continue;
        if (member->replica != group->replica && member->role == TIDE_RAFT_VOTER &&
            member->recent && is_voter(find_replica(&map->control, member->replica)))
            return tide_raft_change(group->raft, TIDE_RAFT_TRANSFER, member->replica, 0);
    }
    return TIDE_ERR_UNAVAILABLE;
}

/* Starts one change that brings the group closer to the map. One that Raft does not take now is
 * tried again in the next turn. */
static void change_members(struct tide__group0 *group, const struct tide_cluster_map *map,
                           const struct tide_raft_members *members)
{
    const uint32_t voters_min = voters_of(&map->control);
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; i < map->control.replica_count; i++) {
        const struct tide_cluster_replica *replica = &map->control.replicas[i];
        const struct tide_raft_member *member = tide_raft_member_find(members, replica->id);

        /* Higher numbers are states of newer versions. */
        if (replica->state >= TIDE_REPLICA_LEAVING)
            continue;
        /* A promotion blocks all other changes, and that of a learner which does not respond never
         * ends. After a recovery, the lost replicas are such learners until they are replaced. */
        if (member == NULL)
            err = tide_raft_change(group->raft, TIDE_RAFT_ADD, replica->id, 0);
        else if (member->role == TIDE_RAFT_LEARNER && member->recent)
            err = tide_raft_change(group->raft, TIDE_RAFT_PROMOTE, replica->id, 0);
        else
            continue;
        if (err == TIDE_OK)
            return;
    }
    for (uint32_t i = 0; i < members->count; i++) {
        const uint64_t replica = members->list[i].replica;
        const struct tide_cluster_replica *wanted = find_replica(&map->control, replica);
        const bool needs_voters = members->list[i].role == TIDE_RAFT_VOTER && voters_min > 0;

        if (wanted == NULL ? !is_dropped(map, replica) : wanted->state != TIDE_REPLICA_LEAVING)
            continue;
        err = replica == group->replica ? transfer_leadership(group, map, members)
                                        : tide_raft_change(group->raft, TIDE_RAFT_REMOVE, replica,
                                                           needs_voters ? voters_min : 1);
        if (err == TIDE_OK)
            return;
    }
    if (is_on_blocked_drain(map, group->replica))
        (void)transfer_leadership(group, map, members);
}

/* ---- Each turn ---- */

struct checkpoint {
    struct tide__group0 *group;
    uint64_t index;
    struct tide_buf bytes;
};

static void checkpoint_take(void *context, uint64_t applied)
{
    struct checkpoint *checkpoint = context;

    checkpoint->index = applied;
    pthread_mutex_lock(&checkpoint->group->lock);
    if (checkpoint->group->map != NULL)
        tide_cluster_map_encode(checkpoint->group->map, &checkpoint->bytes);
    pthread_mutex_unlock(&checkpoint->group->lock);
}

static void checkpoint(struct tide__group0 *group)
{
    struct checkpoint taken = {.group = group};
    enum tide_err err = tide_raft_group_call(group->raft, checkpoint_take, &taken);

    if (err == TIDE_OK)
        err = tide_buf_ok(&taken.bytes);
    if (err == TIDE_OK && taken.bytes.len > 0)
        err = tide_raft_checkpoint(group->raft, taken.index, tide_buf_view(&taken.bytes));
    tide_buf_deinit(&taken.bytes);
    if (err != TIDE_OK)
        log_failure(group, "failed to checkpoint the control group; retrying", err, "");
}

static void complete_fetch(struct tide__group0 *group)
{
    uint64_t ticket;
    bool fetching;

    pthread_mutex_lock(&group->lock);
    fetching = group->fetching;
    ticket = group->ticket;
    group->fetching = false;
    pthread_mutex_unlock(&group->lock);
    if (fetching)
        tide_raft_fetched(group->raft, ticket, TIDE_OK);
}

bool tide__group0_maintain(struct tide__group0 *group, const struct tide_cluster_map *map)
{
    struct tide_raft_group_stats stats;
    struct tide_raft_members members;
    const struct tide_cluster_map *decided;
    /* Read before the statistics: if the group is quiescent, they then stay valid until it wakes.
     */
    const bool is_resting = atomic_load(&group->quiescent);
    bool leads;

    if (group->raft == NULL && map != NULL)
        open_wanted(group, map);
    if (group->raft == NULL)
        return map != NULL &&
               tide_cluster_shard_replica_on(&map->control, group->control->identity.node) == NULL;
    complete_fetch(group);
    tide_raft_group_stats(group->raft, &stats);
    if (map != NULL && is_dropped(map, group->replica)) {
        if (stats.lost)
            set_aside(group);
        destroy(group);
        return false;
    }
    leads = stats.leads && tide_raft_members(group->raft, &members) == TIDE_OK;
    pthread_mutex_lock(&group->lock);
    group->reports = true;
    group->reports_members = leads;
    group->stats = stats;
    if (leads)
        group->members = members;
    pthread_mutex_unlock(&group->lock);
    decided = tide__group0_map(group);
    if (leads && decided != NULL && members.settled)
        change_members(group, decided, &members);
    map_unref(decided);
    if (stats.log_bytes > tide_knobs.map_checkpoint_log_bytes && !stats.lost)
        checkpoint(group);
    return is_resting;
}

/* ---- For others ---- */

void tide__group0_note_recovery(struct tide__group0 *group)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(group->control->view);

    if (map != NULL)
        atomic_store(&group->recovery_sequence, tide__map_sequence(map->version));
    tide_cluster_view_release(group->control->view, map);
}

bool tide__group0_is_superseded(struct tide__group0 *group, const struct tide_cluster_map *map)
{
    return tide__map_sequence(map->version) < atomic_load(&group->recovery_sequence);
}

struct tide_cluster_map *tide__group0_map(struct tide__group0 *group)
{
    const struct tide_cluster_map *map;

    pthread_mutex_lock(&group->lock);
    map = group->term != 0 && !atomic_load(&group->control->is_deposed) && group->map != NULL
              ? tide__cluster_map_ref(group->map)
              : NULL;
    pthread_mutex_unlock(&group->lock);
    return (struct tide_cluster_map *)(uintptr_t)map;
}

uint64_t tide__group0_term(struct tide__group0 *group)
{
    uint64_t term;

    pthread_mutex_lock(&group->lock);
    term = group->term;
    pthread_mutex_unlock(&group->lock);
    return atomic_load(&group->control->is_deposed) ? 0 : term;
}

Cluster__ShardReport *tide__group0_report(struct tide__group0 *group, struct tide_arena *arena)
{
    Cluster__ShardReport *report = NULL;

    pthread_mutex_lock(&group->lock);
    if (group->reports)
        report = tide_report_shard(TIDE_CLUSTER_CONTROL, group->replica, &group->stats,
                                   group->reports_members ? &group->members : NULL, arena);
    pthread_mutex_unlock(&group->lock);
    return report;
}

enum tide_err tide__group0_replace(struct tide__group0 *group, uint64_t version,
                                   const struct tide_cluster_map *map)
{
    struct proposal *proposal;
    struct tide_buf item = {0}, bytes = {0};
    Cluster__MapChange change;
    int64_t until_ms;
    enum tide_err err;
    bool in_time = true;

    TIDE_ASSERT(map->version > version);
    if (group->raft == NULL)
        return TIDE_ERR_NOT_LEADER;
    tide_cluster_map_encode(map, &bytes);
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK && bytes.len > TIDE_CLUSTER_MAP_BYTES_MAX)
        err = TIDE_ERR_LIMIT; /* No node could read it. */
    if (err != TIDE_OK) {
        tide_buf_deinit(&bytes);
        return err;
    }
    cluster__map_change__init(&change);
    change.expected = version;
    change.map = tide_proto_bytes(tide_buf_view(&bytes));
    tide_proto_write(&change, &item);
    tide_buf_deinit(&bytes);
    err = tide_buf_ok(&item);
    proposal = err == TIDE_OK ? tide_mem_new(sizeof(*proposal)) : NULL;
    if (proposal == NULL) {
        tide_buf_deinit(&item);
        return TIDE_ERR_NO_MEMORY;
    }
    proposal->group = group;
    tide_raft_propose(group->raft, &item, proposal);
    until_ms = tide_clock_mono_ms() + PROPOSE_MS;
    pthread_mutex_lock(&group->lock);
    while (!proposal->done && in_time)
        in_time = tide_cond_wait_until(&group->ended, &group->lock, until_ms);
    err = proposal->done ? proposal->err : TIDE_ERR_UNAVAILABLE;
    proposal->given_up = !proposal->done;
    if (proposal->given_up)
        proposal = NULL;
    pthread_mutex_unlock(&group->lock);
    tide_mem_free(proposal);
    return err;
}

void tide__group0_transfer_leadership(struct tide__group0 *group)
{
    struct tide_cluster_map *map = tide__group0_map(group);
    struct tide_raft_members members;

    if (group->raft != NULL && map != NULL && tide_raft_members(group->raft, &members) == TIDE_OK &&
        transfer_leadership(group, map, &members) != TIDE_OK)
        tide_log(TIDE_LOG_INFO, "cluster",
                 "no node is available for a leadership transfer of the control group",
                 "members=%u", members.count);
    tide_cluster_map_free(map);
}

enum tide_err tide__group0_new(struct tide_control *control, struct tide__group0 **out)
{
    struct tide__group0 *group = tide_mem_new(sizeof(*group));

    if (group == NULL)
        return TIDE_ERR_NO_MEMORY;
    group->control = control;
    pthread_mutex_init(&group->lock, NULL);
    tide_cond_init(&group->ended);
    *out = group;
    return TIDE_OK;
}

void tide__group0_free(struct tide__group0 *group)
{
    if (group == NULL)
        return;
    map_unref(group->map);
    pthread_cond_destroy(&group->ended);
    pthread_mutex_destroy(&group->lock);
    tide_mem_free(group);
}

enum tide_err tide__group0_propose(struct tide__group0 *group,
                                   const struct tide_cluster_map *current,
                                   const struct tide_cluster_map *map)
{
    TIDE_ASSERT(current == NULL || tide__cluster_map_follows(current, map));
    return tide__group0_replace(group, current == NULL ? 0 : current->version, map);
}
