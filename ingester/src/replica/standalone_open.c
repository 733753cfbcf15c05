/* Opens the shards of a process without a cluster, and those that it splits off as a reader.
 *
 * Such a split has the same entry and the same halves as in a cluster (split.c). The new shard is
 * durable before the file `splits` names it, and that before the parent gives up its keys. The
 * parent takes no checkpoint in between, so a start after a crash meets the entry again, and does
 * what is left. */
#include "replica_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/thread.h"

/* The start fails if a shard applies nothing for so long. Its whole replay may take longer, above
 * all while memory is spilled. */
#define READY_TIMEOUT_MS 600000
/* How often a start looks whether a replay has paused at a split. */
#define SPLIT_POLL_MS 100

struct opening {
    struct tide_shard *shard;
    enum tide_err err;
    struct tide_diag diag;
};

/* first_state is NULL unless the shard is new, and a split creates it. */
static enum tide_err shard_open(struct tide_shard *shard, struct shard_state *first_state,
                                struct tide_diag *diag)
{
    struct tide_raft_group_options group = {.id = shard->id + 1, .app = tide__shard_app(shard)};
    struct tide_raft_group_stats stats;
    struct tide_buf descriptor = {0};
    uint64_t checkpoint = 0;
    char dir[4096];
    enum tide_err err;

    tide__shard_path(shard, "", dir, sizeof(dir));
    err = tide_file_mkdirs(dir, diag);
    if (err == TIDE_OK)
        err = tide__checkpoint_newest(shard, &checkpoint, diag);
    if (err == TIDE_OK && first_state != NULL)
        err = tide__first_state_save(shard, first_state, &descriptor, diag);
    group.descriptor = tide_buf_view(&descriptor);
    if (err == TIDE_OK)
        err = tide_raft_group_open(shard->ingester->node, &group, &shard->group, diag);
    tide_buf_deinit(&descriptor);
    if (err != TIDE_OK)
        return err;
    tide_raft_group_stats(shard->group, &stats);
    err = tide__checkpoint_check(shard, checkpoint, stats.last_index, diag);
    if (err != TIDE_OK)
        return err;
    tide__checkpoint_cleanup(shard, false);
    return TIDE_OK;
}

/* ---- Splits ---- */

/* Opens and registers the new shard of a split. Nobody uses it while shard_count is lower. */
static enum tide_err child_open(struct tide_ingester *ingester, uint32_t id,
                                struct shard_state *upper, struct tide_diag *diag)
{
    struct tide_shard *child = NULL;
    uint64_t replica;
    enum tide_err err = tide_raft_node_group(ingester->node, id + 1, &replica);
    const bool is_new = err == TIDE_ERR_NOT_FOUND; /* Otherwise a crash has come in between. */

    if (err == TIDE_OK || is_new)
        err = tide__shard_new(ingester, id, &child);
    if (err != TIDE_OK)
        return err;
    err = shard_open(child, is_new ? upper : NULL, diag);
    if (child->group != NULL) /* An open group refers to its shard until the node is closed. */
        tide__shard_register(child);
    else
        tide__shard_free(child);
    return err;
}

/* Implements tide__child_starter. */
static enum tide_err start_child(struct tide_shard *parent, const struct shard_state *whole,
                                 struct shard_state *upper, struct tide_diag *diag)
{
    struct tide_ingester *ingester = parent->ingester;
    struct tide_routing routing = tide_ingester_routing(ingester);
    const uint32_t id = whole->split_shard;
    enum tide_err err = TIDE_OK;

    if (id < routing.shard_count) /* The parent replays a split that was complete. */
        return TIDE_OK;
    if (id > routing.shard_count)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s/splits lacks shard %u", ingester->data_dir,
                             routing.shard_count);
    if (ingester->shards[id] == NULL)
        err = child_open(ingester, id, upper, diag);
    if (err == TIDE_OK)
        err = tide_raft_group_wait_ready(ingester->shards[id]->group, READY_TIMEOUT_MS);
    if (err != TIDE_OK)
        return err;
    tide_split_table_add(ingester->splits, id,
                         (struct tide_split){parent->id, whole->split_position});
    routing.shard_count++;
    return tide__repeated_splits_write(ingester, &routing, diag);
}

/* Completes the split at which a shard has paused, if it has. The new shard gets queries only after
 * the parent has given up its keys, so none reads them twice. */
static enum tide_err complete_split(struct tide_shard *parent, struct tide_diag *diag)
{
    struct tide_ingester *ingester = parent->ingester;
    struct shard_state *state = tide__shard_state(parent);
    const uint32_t child = tide__state_is_retired(state) ? state->split_shard : 0;
    struct split_copies none = {.state = NULL};
    enum tide_err err;

    tide__state_unref(state);
    if (child == 0)
        return TIDE_OK;
    err = tide__split_complete(parent, &none, start_child, diag);
    if (err == TIDE_OK && child == ingester->shard_count) {
        atomic_store(&ingester->shard_count, child + 1);
        atomic_store(&ingester->complete_count, child + 1);
        tide__shard_changed(parent);
    }
    return err;
}

enum tide_err tide__standalone_split(struct tide_ingester *ingester, struct tide_split split,
                                     struct tide_diag *diag)
{
    const uint32_t child = ingester->shard_count;
    struct tide_shard *parent;
    enum tide_err err;

    TIDE_ASSERT(ingester->replicas == NULL);
    TIDE_ASSERT(split.parent < child);
    if (child >= TIDE__SHARDS_MAX_STANDALONE)
        return tide_diag_err(diag, TIDE_ERR_EXISTS,
                             "a process without a cluster can have only %u shards",
                             TIDE__SHARDS_MAX_STANDALONE);
    parent = ingester->shards[split.parent];
    err = complete_split(parent, diag); /* An earlier call may have got as far as the entry. */
    if (err != TIDE_OK || ingester->shard_count > child)
        return err;
    err = tide__split_propose(parent, child, split.position, diag);
    if (err == TIDE_OK)
        err = complete_split(parent, diag);
    if (err == TIDE_OK && ingester->shard_count == child) /* The parent has had the entry before. */
        return tide_diag_err(diag, TIDE_ERR_EXISTS,
                             "%s/splits lacks shard %u: start with an empty data directory",
                             ingester->data_dir, child);
    return err;
}

/* ---- The start ---- */

static bool open_one(void *context, size_t index)
{
    struct opening *opening = (struct opening *)context + index;
    const bool was_nofail = tide_mem_nofail(true); /* A start waits for memory. */

    opening->err = shard_open(opening->shard, NULL, &opening->diag);
    tide_mem_nofail(was_nofail);
    return true;
}

/* Waits until a shard that was opened has replayed its log. */
static enum tide_err shard_await(struct tide_shard *shard, struct tide_diag *diag)
{
    struct tide_raft_group_stats stats = {0};
    int64_t idle_ms = 0;
    enum tide_err err;

    do {
        const uint64_t applied_before = stats.applied_index;
        enum tide_err split_err;

        err = tide_raft_group_wait_ready(shard->group, SPLIT_POLL_MS);
        split_err = complete_split(shard, diag);
        if (split_err != TIDE_OK)
            return split_err;
        tide_raft_group_stats(shard->group, &stats);
        idle_ms = stats.applied_index > applied_before ? 0 : idle_ms + SPLIT_POLL_MS;
    } while (err == TIDE_ERR_TIMEOUT && idle_ms < READY_TIMEOUT_MS);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "shard %u cannot be used: %s", shard->id,
                             tide_err_text(err));
    return TIDE_OK;
}

/* Opens all shards, and returns the error of the first one that fails. Each shard reads its own
 * checkpoint, and then replays its part of the log on a loop thread. So the waits for the replays
 * come last, where they delay no other shard. */
static enum tide_err open_all(struct opening *openings, uint32_t count, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    tide_thread_parallel_for(&tide_thread_pool_default, count, open_one, openings);
    for (uint32_t i = 0; i < count; i++) {
        struct opening *opening = &openings[i];

        if (opening->err == TIDE_OK)
            opening->err = shard_await(opening->shard, &opening->diag);
        if (opening->err != TIDE_OK && err == TIDE_OK)
            err = tide_diag_err(diag, opening->err, "%s", opening->diag.text);
    }
    return err;
}

enum tide_err tide__shards_open(struct tide_ingester *ingester, struct tide_diag *diag)
{
    const uint32_t shard_count = ingester->shard_count;
    struct opening *openings = tide_mem_array(shard_count, sizeof(*openings));
    enum tide_err err = openings == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < shard_count; i++) {
        err = tide__shard_new(ingester, i, &openings[i].shard);
        if (err == TIDE_OK)
            tide__shard_register(openings[i].shard);
    }
    if (err == TIDE_OK)
        err = open_all(openings, shard_count, diag);
    tide_mem_free(openings);
    return err;
}
