/* Waits until the background work that is due has ended, in one process or in a cluster.
 *
 * One kind of work causes the next: a flush needs a manifest, which lets blocks be deleted, which
 * the followers must learn. So it is not enough to see each worker idle once. This is the problem
 * of termination detection, and the solution is that of repeated waves with counters (Mattern,
 * "Algorithms for distributed termination detection", 1987).
 *
 * In a round, each ingester first applies what was committed in the round before, and then runs an
 * idle check (tide/base/idle.h). Each response has a counter of the changes in the ingester's
 * shards. A round is quiet if no counter has changed, and the cluster is stable with the same map
 * as before. The work has ended after QUIET_ROUNDS quiet rounds in a row.
 *
 * Writes and periodic work, such as rules and scrapes, do not count as changes. So the call also
 * ends under load, unless that load makes new work due all the time. */
#include "await_idle_private.h"

#include "tide/admin/cluster_status.h"
#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/mem.h"

#include "cluster.pb-c.h"
#include "shard.pb-c.h"

#include <stdatomic.h>

/* Some work changes no counter, but lets other work begin. For example, the end of a migration
 * lets the writer store its manifests. A further round sees that. */
#define QUIET_ROUNDS 2u
/* The pause between two polls doubles from the first to the second. */
#define POLL_MS_MIN 2
#define POLL_MS_MAX 100
/* The timeout of one request. A node that misses it is asked again. */
#define REQUEST_MS 2000

/* What is known of one ingester. */
struct ingester {
    uint32_t node;  /* Its number in the cluster map; 0 without a cluster. */
    uint64_t check; /* Its idle check of this round; 0: it has not begun. */
    bool has_passed;
    bool has_responded; /* In any round. */
    uint64_t changes;   /* From its last response. */
};

struct wait {
    const struct tide_shard_client *client;
    const _Atomic bool *stop, *canceled;
    int64_t deadline_ms;

    struct ingester ingesters[TIDE_CLUSTER_NODES_MAX];
    uint32_t ingester_count;
    uint64_t map_version;
    /* For each shard, the highest commit index of the earlier rounds, and that including this. */
    uint64_t committed[TIDE_SHARDS_MAX], committed_next[TIDE_SHARDS_MAX];
    uint32_t shard_count;

    bool is_quiet;           /* Nothing has changed in this round so far. */
    struct tide_diag busy;   /* What was last found to be busy. */
    struct tide_diag change; /* Why the last round that was not quiet was not. */
};

/* Replaces the reason that a timeout will give, and returns TIDE_ERR_BUSY. node may be 0. */
static enum tide_err note_busy(struct wait *wait, uint32_t node, const char *text)
{
    wait->busy = (struct tide_diag){""};
    if (node == 0)
        return tide_diag_err(&wait->busy, TIDE_ERR_BUSY, "%s", text);
    return tide_diag_err(&wait->busy, TIDE_ERR_BUSY, "node %u: %s", node, text);
}

/* If rounds follow each other, what is busy at the deadline is chance, and the change says more. */
static enum tide_err explain_timeout(const struct wait *wait, struct tide_diag *diag)
{
    const bool has_both =
        wait->change.text[0] != '\0' && strcmp(wait->change.text, wait->busy.text) != 0;

    return tide_diag_err(diag, TIDE_ERR_TIMEOUT, "background work has not ended: %s%s%s",
                         wait->busy.text, has_both ? "; before that, " : "",
                         has_both ? wait->change.text : "");
}

/* Pauses after the nth poll in a row that has found something busy. Errors with diag:
 * TIDE_ERR_TIMEOUT; TIDE_ERR_CANCELED. */
static enum tide_err pause_after(const struct wait *wait, uint32_t nth, struct tide_diag *diag)
{
    if (tide_clock_mono_ms() >= wait->deadline_ms)
        return explain_timeout(wait, diag);
    if (atomic_load_explicit(wait->stop, memory_order_relaxed) ||
        atomic_load_explicit(wait->canceled, memory_order_relaxed))
        return TIDE_ERR_CANCELED;
    tide_clock_sleep_ms(tide_backoff_ms(nth, POLL_MS_MIN, POLL_MS_MAX));
    return TIDE_OK;
}

/* ---- The cluster ---- */

static void list_ingesters(struct wait *wait, const struct tide_cluster_map *map)
{
    wait->ingester_count = 0;
    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].state != TIDE_NODE_REMOVED)
            wait->ingesters[wait->ingester_count++] = (struct ingester){.node = map->nodes[i].id};
    wait->map_version = map->version;
}

/* Returns TIDE_ERR_BUSY if the control leader has not finished a change of the cluster. */
static enum tide_err check_status(struct wait *wait, const struct tide_cluster_status *status)
{
    struct tide_diag problems = {""};

    if (status->known->control_leader == 0)
        return note_busy(wait, 0, "the control group has no leader");
    if (!tide_cluster_is_stable(status, &problems))
        return note_busy(wait, 0, problems.text);
    if (status->map->previous_store_id != 0)
        return note_busy(wait, 0, "blocks are being migrated to another object store");
    for (size_t i = 0; i < status->known->n_nodes; i++) {
        const Cluster__NodeStatus *node = status->known->nodes[i];
        const struct tide_cluster_node *in_map = tide_cluster_map_node(status->map, node->id);

        if (in_map == NULL || in_map->state == TIDE_NODE_REMOVED)
            continue;
        if (node->report == NULL || node->report->map_version < status->map->version)
            return note_busy(wait, node->id, "it does not follow the newest cluster map yet");
    }
    return TIDE_OK;
}

/* Returns TIDE_ERR_BUSY unless the cluster is stable, and its map is that of the last call. */
static enum tide_err check_cluster(struct wait *wait)
{
    struct tide_cluster_status status = {0};
    struct tide_diag cause = {""};
    enum tide_err err = tide_cluster_status(wait->client->view, REQUEST_MS, &status, &cause);

    if (err != TIDE_OK)
        return note_busy(wait, 0, cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    err = check_status(wait, &status);
    if (status.map->version != wait->map_version) {
        list_ingesters(wait, status.map);
        if (err == TIDE_OK)
            err = note_busy(wait, 0, "the cluster map has changed");
    }
    tide_cluster_status_deinit(&status);
    return err;
}

/* ---- Rounds ---- */

static void take_result(struct wait *wait, struct ingester *ingester,
                        const Shard__IdleCheck *result)
{
    if (ingester->has_responded && result->changes != ingester->changes) {
        wait->is_quiet = false;
        (void)note_busy(wait, ingester->node, "its shards have changed");
        wait->change = wait->busy;
    }
    ingester->has_responded = true;
    ingester->changes = result->changes;
    ingester->has_passed = result->busy[0] == '\0';
    for (uint32_t i = 0; i < result->n_commit_indexes && i < TIDE_SHARDS_MAX; i++) {
        if (result->commit_indexes[i] > wait->committed_next[i])
            wait->committed_next[i] = result->commit_indexes[i];
        if (i >= wait->shard_count)
            wait->shard_count = i + 1;
    }
}

/* Begins or polls the idle check of one ingester. Errors with diag: TIDE_ERR_BUSY, it has not
 * passed or does not respond; others if asking again would not help. */
static enum tide_err poll_ingester(struct wait *wait, struct ingester *ingester,
                                   struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Request request = SHARD__REQUEST__INIT;
    Shard__Response *response = NULL;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    request.ask = SHARD__REQUEST__METHOD__CHECK_IDLE;
    request.index = ingester->check;
    request.commit_indexes = wait->committed;
    request.n_commit_indexes = wait->shard_count;
    if (wait->client->view == NULL)
        err = tide_shard_call(wait->client, &request, INT64_MAX, arena, &response, diag);
    else
        err = tide_shard_call_node(wait->client->view, ingester->node, &request, REQUEST_MS, arena,
                                   &response, diag);
    if (err == TIDE_OK && response->idle_check == NULL)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "the response has no result of the check");
    if (err == TIDE_OK) {
        TIDE_ASSERT(response->idle_check != NULL);
        ingester->check = response->index;
        take_result(wait, ingester, response->idle_check);
        if (!ingester->has_passed)
            err = tide_diag_err(diag, TIDE_ERR_BUSY, "%s", response->idle_check->busy);
    } else if (err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_TIMEOUT) {
        err = tide_diag_err(diag, TIDE_ERR_BUSY, "it does not respond");
    }
    tide_arena_free(arena);
    return err;
}

/* Polls all who have not passed their check yet. own_check is that of this process, which may
 * compact without being an ingester. Errors as above. */
static enum tide_err poll_all(struct wait *wait, uint64_t own_check, struct tide_diag *diag)
{
    struct tide_diag own = {""};
    enum tide_err all = TIDE_OK;

    if (tide_idle_check_poll(own_check, &own) != TIDE_OK)
        all = note_busy(wait, 0, own.text);
    for (uint32_t i = 0; i < wait->ingester_count; i++) {
        struct ingester *ingester = &wait->ingesters[i];
        struct tide_diag cause = {""};
        const enum tide_err err =
            ingester->has_passed ? TIDE_OK : poll_ingester(wait, ingester, &cause);

        if (err == TIDE_ERR_BUSY)
            all = note_busy(wait, ingester->node, cause.text);
        else if (err != TIDE_OK)
            return tide_diag_err(diag, err, "%s", cause.text);
    }
    return all;
}

/* Returns whether the cluster map has changed since the ingesters were listed. One of them may have
 * been removed, and would never respond. */
static bool has_new_map(const struct wait *wait)
{
    const struct tide_cluster_map *map;
    bool is_new;

    if (wait->client->view == NULL)
        return false;
    map = tide_cluster_view_map(wait->client->view);
    is_new = map != NULL && map->version > wait->map_version;
    tide_cluster_view_release(wait->client->view, map);
    return is_new;
}

/* Runs one round, and sets wait->is_quiet. */
static enum tide_err run_round(struct wait *wait, struct tide_diag *diag)
{
    const uint64_t own_check = tide_idle_check_begin();
    enum tide_err err;

    wait->is_quiet = true;
    memcpy(wait->committed, wait->committed_next, sizeof(wait->committed));
    for (uint32_t i = 0; i < wait->ingester_count; i++) {
        wait->ingesters[i].check = 0;
        wait->ingesters[i].has_passed = false;
    }
    for (uint32_t nth = 0; (err = poll_all(wait, own_check, diag)) == TIDE_ERR_BUSY; nth++) {
        if (has_new_map(wait)) {
            wait->is_quiet = false;
            err = TIDE_OK;
            break;
        }
        err = pause_after(wait, nth, diag);
        if (err != TIDE_OK)
            break;
    }
    /* The ingesters have just reported to the control leader, so its status is current. */
    if (err == TIDE_OK && wait->client->view != NULL && check_cluster(wait) != TIDE_OK) {
        wait->is_quiet = false;
        wait->change = wait->busy;
    }
    return err;
}

enum tide_err tide__await_idle(const struct tide_shard_client *client, const _Atomic bool *stop,
                               const _Atomic bool *canceled, int64_t deadline_ms,
                               struct tide_diag *diag)
{
    struct wait *wait = tide_mem_new(sizeof(*wait));
    uint32_t quiet_rounds = 0, other_rounds = 0;
    enum tide_err err = TIDE_OK;

    if (wait == NULL)
        return TIDE_ERR_NO_MEMORY;
    wait->client = client;
    wait->stop = stop;
    wait->canceled = canceled;
    wait->deadline_ms = deadline_ms;
    /* In a cluster, the first round only finds the ingesters, and so is never quiet. */
    wait->ingester_count = client->view == NULL ? 1 : 0;
    while (err == TIDE_OK && quiet_rounds < QUIET_ROUNDS) {
        err = run_round(wait, diag);
        quiet_rounds = wait->is_quiet ? quiet_rounds + 1 : 0;
        if (err == TIDE_OK && !wait->is_quiet)
            err = pause_after(wait, other_rounds++, diag);
    }
    tide_mem_free(wait);
    return err;
}
