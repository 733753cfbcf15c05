/* Carries out the split that the cluster map has begun (docs/design/cluster.md). The leader of the
 * parent links the blocks while the split is planned, and proposes the entry once the map has
 * the new shard. Each replica that has applied
 * it builds the two new states (shard/split.c), mostly from copies that it has made before
 * (split_copies.c), and passes one to the opener of the new shard.
 *
 * None of this is durable. The parent takes no checkpoint until a quorum of the new shard has its
 * first state on disk, so a replica that restarts applies the entry again. */
#include "replica_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/compare.h"
#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"
#include "tide/object/migration.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* While the map has a split, this node looks so often whether it has to propose it. */
#define POLL_MS 100
/* Pause after a failure. Each failure is logged. */
#define RETRY_MS 2000
/* After so many failures to prepare a split, it is canceled. */
#define FAILURES_MAX 5u
/* After a cancellation, the shard is not split automatically for this long. */
#define BACKOFF_MS 60000

TIDE_HISTOGRAM_SECONDS(split_seconds, "tide_ingester_split_duration_seconds", "",
                       "Time for which a split of a shard has paused a replica.");

/* ---- The leader ---- */

struct names {
    struct tide_buf text; /* Each name is followed by a NUL. */
    struct splits *splits;
};

/* Implements tide_catalog_sink.block. */
static void note_uncopied(void *context, const struct tide_block_entry *block)
{
    struct names *names = context;
    const struct splits *splits = names->splits;
    const uint64_t hash = tide_hash64(block->name, 0);

    if (splits->copied_count > 0 && bsearch(&hash, splits->copied, splits->copied_count,
                                            sizeof(hash), tide_compare_u64) != NULL)
        return;
    tide_buf_slice(&names->text, block->name);
    tide_buf_byte(&names->text, 0);
}

static enum tide_err copy_block(struct tide_ingester *ingester, const char *name,
                                const Store__Split *split, struct tide_diag *diag)
{
    struct splits *splits = &ingester->replicas->splits;
    struct tide_block_name copy;
    enum tide_err err = tide_mem_grow((void **)&splits->copied, &splits->copied_capacity,
                                      splits->copied_count + 1, sizeof(*splits->copied));

    if (!tide__split_block_name(tide_slice_str(name), split->shard, split->links, &copy))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s is not the name of a block", name);
    if (ingester->options.objects == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "this node has no block store");
    if (err == TIDE_OK)
        err = tide_objects_copy(ingester->options.objects, name, copy.text, diag);
    /* A lost block is then lost in both shards, and holds up neither. */
    if (err == TIDE_ERR_NOT_FOUND) {
        diag->text[0] = '\0';
        err = TIDE_OK;
    }
    if (err == TIDE_OK)
        splits->copied[splits->copied_count++] = tide_hash64(tide_slice_str(name), 0);
    return err;
}

/* Returns whether the split that is being prepared, if any, is no longer planned. */
static bool is_outdated(struct replicas *replicas)
{
    bool outdated;

    pthread_mutex_lock(&replicas->lock);
    outdated = replicas->splits.planned != replicas->map->planned_split;
    pthread_mutex_unlock(&replicas->lock);
    return outdated;
}

struct block_search {
    Store__Split *split;
    struct names *names; /* NULL: only the hash is wanted. */
};

/* Lists the blocks of the new shard that have not been copied, and sets the hash of them all. */
static void find_uncopied(void *context, const struct shard_state *state)
{
    const struct block_search *search = context;
    const struct tide_catalog_sink sink = {search->names, note_uncopied, NULL};

    search->split->blocks_hash =
        tide__split_blocks(state, search->split->position, search->names == NULL ? NULL : &sink);
}

static enum tide_err copy_blocks(struct tide_shard *shard, struct shard_state *state,
                                 Store__Split *split, struct tide_diag *diag)
{
    struct splits *splits = &shard->ingester->replicas->splits;
    struct names names = {.splits = splits};
    enum tide_err err;

    if (splits->copied_for != split->shard)
        splits->copied_count = 0;
    splits->copied_for = split->shard;
    tide_sort(splits->copied, splits->copied_count, sizeof(*splits->copied), tide_compare_u64);
    tide__state_read(state, find_uncopied, &(struct block_search){split, &names});
    err = tide_buf_ok(&names.text);
    for (size_t at = 0; err == TIDE_OK && at < names.text.len;) {
        const char *name = (const char *)names.text.ptr + at;

        at += strlen(name) + 1;
        err = tide_worker_stopping(splits->proposer) || !tide__shard_proposes(shard) ||
                      is_outdated(shard->ingester->replicas)
                  ? TIDE_ERR_NOT_LEADER
                  : copy_block(shard->ingester, name, split, diag);
    }
    tide_buf_deinit(&names.text);
    return err;
}

/* Links the blocks of the new shard, and sets their hash. A reader needs no links: in the store of
 * another installation, a link is only a name for its target. */
static enum tide_err link_blocks(struct tide_shard *shard, Store__Split *split,
                                 struct tide_diag *diag)
{
    struct shard_state *state = tide__shard_state(shard);
    enum tide_err err = TIDE_OK;

    split->links = true;
    if (shard->ingester->replicas == NULL || tide__stores_are_read_only(shard->ingester))
        tide__state_read(state, find_uncopied, &(struct block_search){split, NULL});
    else
        err = copy_blocks(shard, state, split, diag);
    tide__state_unref(state);
    return err;
}

enum tide_err tide__split_propose(struct tide_shard *shard, uint32_t child, uint64_t position,
                                  struct tide_diag *diag)
{
    Store__Split split = STORE__SPLIT__INIT;
    struct tide_buf item = {0};
    enum tide_err err;

    split.shard = child;
    split.position = position;
    pthread_rwlock_rdlock(&shard->ingester->publish_lock);
    err = link_blocks(shard, &split, diag);
    if (err == TIDE_OK) {
        tide__item_write(TIDE__ITEM_SPLIT_LINKS, &split, &item);
        shard->proposes_split = true;
        err = tide__shard_propose_wait(shard, &item, NULL);
        shard->proposes_split = false;
    }
    pthread_rwlock_unlock(&shard->ingester->publish_lock);
    return err;
}

static bool may_change_routing(const struct tide_shard *shard, const struct shard_state *state)
{
    return !atomic_load(&state->is_attaching) && !shard->ingester->is_fenced[shard->id];
}

static bool note_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    (void)name, (void)size, (void)modified_ms;
    *(bool *)context = true;
    return false;
}

/* Returns whether the store is known to have manifests of a shard that does not exist yet. Then
 * this cluster was rolled back to before a split, and the number belongs to other keys. */
static bool has_manifests(const struct tide_ingester *ingester, uint32_t child)
{
    struct tide_objects *objects = ingester->options.objects;
    bool found = false;
    char prefix[64];

    snprintf(prefix, sizeof(prefix), TIDE_MANIFEST_PREFIX "%u/", child);
    if (objects != NULL && !tide_objects_is_peerstore(objects))
        (void)!tide_objects_list(objects, prefix, note_object, &found, NULL);
    return found;
}

/* Checks that a planned split gives the new shard no other keys than it has in the store. */
static enum tide_err check_plan(struct tide_shard *shard, const Store__Split *split,
                                struct tide_diag *diag)
{
    const struct replica_part *part = shard->replica_part;
    struct shard_state *state;
    bool is_allowed;

    if (tide__stores_are_read_only(shard->ingester)) {
        if (part->store_split_shard == split->shard &&
            part->store_split_position == split->position)
            return TIDE_OK;
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "a reader makes only the splits that its object store has");
    }
    state = tide__shard_state(shard);
    is_allowed = may_change_routing(shard, state) && !has_manifests(shard->ingester, split->shard);
    tide__state_unref(state);
    if (is_allowed)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                         "another copy of this cluster has used the object store");
}

static enum tide_err link_planned(struct tide_shard *shard, uint32_t child, uint64_t position,
                                  struct tide_diag *diag)
{
    Store__Split split = STORE__SPLIT__INIT;
    enum tide_err err;

    split.shard = child;
    split.position = position;
    err = check_plan(shard, &split, diag);
    if (err != TIDE_OK)
        return err;
    pthread_rwlock_rdlock(&shard->ingester->publish_lock);
    err = link_blocks(shard, &split, diag);
    pthread_rwlock_unlock(&shard->ingester->publish_lock);
    return err;
}

/* Links the blocks for a split, and proposes it unless it is only planned. Returns false after a
 * failure, which is logged. Otherwise it may still have to be repeated. */
static bool advance(struct tide_shard *shard, uint32_t child, uint64_t position, uint64_t planned)
{
    struct tide_diag diag = {{0}};
    const enum tide_err err = planned != 0 ? link_planned(shard, child, position, &diag)
                                           : tide__split_propose(shard, child, position, &diag);

    if (err == TIDE_OK && planned != 0)
        shard->replica_part->prepared_split = planned;
    if (err == TIDE_OK || err == TIDE_ERR_CONFLICT || err == TIDE_ERR_NOT_LEADER)
        return true;
    tide_log(TIDE_LOG_WARN, "ingester", "failed to split a shard; retrying", "shard=%u error=%s",
             shard->id, diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return false;
}

/* Returns a shard like tide__shard_use(), but only if this node leads it. */
static struct tide_shard *use_led(struct tide_ingester *ingester, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(ingester, id);

    if (shard == NULL || tide__shard_proposes(shard))
        return shard;
    tide__shard_release(shard);
    return NULL;
}

/* Notes that the map has another planned split, or none any more. */
static void plan_change(struct tide_ingester *ingester, uint64_t planned, uint32_t parent)
{
    struct splits *splits = &ingester->replicas->splits;
    struct tide_shard *shard =
        splits->planned == 0 ? NULL : use_led(ingester, splits->planned_parent);

    if (shard != NULL) {
        if (shard->replica_part->prepared_split != splits->planned) {
            TIDE_CODE_PROBE("split: a plan ends before it is prepared");
            shard->replica_part->split_after_ms = tide_clock_mono_ms() + BACKOFF_MS;
            /* The control leader may have begun again before it has heard of that. */
            if (parent == shard->id)
                shard->replica_part->failed_split = planned;
        }
        tide__shard_changed(shard);
        tide__shard_release(shard);
    }
    if (planned != 0) /* The links of a canceled split are removed. */
        splits->copied_count = 0;
    splits->planned = planned;
    splits->planned_parent = parent;
    splits->failures = 0;
}

/* Prepares the planned split. Returns when to go on. */
static int64_t prepare(struct tide_ingester *ingester, uint32_t child, struct tide_split split)
{
    struct splits *splits = &ingester->replicas->splits;
    struct tide_shard *shard = use_led(ingester, split.parent);
    bool ok = true;

    if (shard == NULL)
        return TIDE_WORKER_IDLE;
    /* The other replicas have begun to copy their heads at the same time. */
    if (shard->replica_part->prepared_split != splits->planned &&
        shard->replica_part->failed_split != splits->planned &&
        atomic_load_explicit(&splits->copied_plan, memory_order_relaxed) == splits->planned)
        ok = advance(shard, child, split.position, splits->planned);
    if (!ok && ++splits->failures >= FAILURES_MAX) {
        shard->replica_part->split_after_ms = tide_clock_mono_ms() + BACKOFF_MS;
        shard->replica_part->failed_split = splits->planned;
    }
    tide__shard_changed(shard);
    tide__shard_release(shard);
    return ok ? POLL_MS : RETRY_MS;
}

/* Returns whether the parent may drop the keys of a child: that waits for them, or exists already.
 */
static bool takes_over(const struct tide_ingester *ingester, uint32_t child)
{
    struct replicas *replicas = ingester->replicas;
    bool is_pending;

    pthread_mutex_lock(&replicas->lock);
    is_pending = replicas->slots[child].is_pending;
    pthread_mutex_unlock(&replicas->lock);
    return is_pending || ingester->cluster.leader(ingester->cluster.context, child) != 0;
}

/* Proposes the split that follows a routing, if this node leads the parent and that is its next
 * one. After a recovery, this may be any split of the past. Returns when to go on. */
static int64_t propose(struct tide_ingester *ingester, const struct tide_routing *before)
{
    const uint32_t child = before->shard_count;
    const struct tide_split split = tide_routing_split(before, child);
    struct tide_shard *shard = use_led(ingester, split.parent);
    struct shard_state *state;
    int64_t wait_ms = TIDE_WORKER_IDLE;

    if (shard == NULL)
        return wait_ms;
    state = tide__shard_state(shard);
    if (tide__state_last_child(state) < child) {
        const bool is_due = state->routing_epoch == tide_routing_epoch(before, split.parent) &&
                            takes_over(ingester, child);

        wait_ms = !is_due || advance(shard, child, split.position, 0) ? POLL_MS : RETRY_MS;
    }
    tide__state_unref(state);
    tide__shard_release(shard);
    return wait_ms;
}

static int64_t propose_turn(void *context)
{
    struct tide_ingester *ingester = context;
    struct replicas *replicas = ingester->replicas;
    struct tide_split split = {0, 0};
    struct tide_routing before;
    int64_t wait_ms = TIDE_WORKER_IDLE;
    uint64_t planned = 0;
    uint32_t count = 0;

    pthread_mutex_lock(&replicas->lock);
    if (replicas->map != NULL && replicas->map->version == replicas->map_version &&
        !replicas->stale) {
        count = replicas->map->shard_count;
        planned = replicas->map->planned_split;
        split = replicas->map->planned;
    }
    pthread_mutex_unlock(&replicas->lock);
    if (count == 0)
        return wait_ms;
    if (planned != replicas->splits.planned)
        plan_change(ingester, planned, split.parent);
    if (planned != 0)
        wait_ms = prepare(ingester, count, split);
    before = tide_ingester_routing(ingester);
    for (before.shard_count = before.initial_count; before.shard_count < count;
         before.shard_count++) {
        const int64_t own_ms = propose(ingester, &before);

        if (wait_ms == TIDE_WORKER_IDLE || own_ms == RETRY_MS)
            wait_ms = own_ms;
    }
    return wait_ms;
}

/* ---- Each replica ---- */

struct halves {
    struct tide_shard *shard;
    struct shard_state *whole, *lower, *upper;
    struct split_copies *copies;
    size_t copied_heads;   /* Those that were copied ahead. */
    enum tide_err errs[2]; /* The lower and the upper half each have a result. */
    struct tide_diag diags[2];
};

/* Runs on the loop thread. A checkpoint of another replica may have replaced the state. */
static void install_lower(void *context, uint64_t applied)
{
    struct halves *halves = context;

    (void)applied;
    if (halves->shard->state != halves->whole)
        return;
    tide__shard_state_set(halves->shard, tide__state_ref(halves->lower));
}

/* Implements tide__child_starter. */
static enum tide_err pass_upper(struct tide_shard *parent, const struct shard_state *whole,
                                struct shard_state *upper, struct tide_diag *diag)
{
    struct replicas *replicas = parent->ingester->replicas;
    struct slot *slot = &replicas->slots[whole->split_shard];

    (void)diag;
    pthread_mutex_lock(&replicas->lock);
    if (slot->first_state == NULL)
        slot->first_state = tide__state_ref(upper);
    pthread_mutex_unlock(&replicas->lock);
    tide_worker_wake(replicas->openers);
    return TIDE_OK;
}

/* Makes one half of the state. What has not been copied ahead goes through a checkpoint file. */
static bool half_build(void *context, size_t upper)
{
    struct halves *halves = context;
    struct tide_shard *shard = halves->shard;
    struct shard_state *whole = halves->whole, **half = upper ? &halves->upper : &halves->lower;
    const struct tide_shard_range range = tide__split_range(whole, whole->split_position, upper);
    struct tide_diag *diag = &halves->diags[upper];
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;
    char path[4096];
    enum tide_err err;

    tide__shard_path(shard, upper ? TIDE__FETCHED_PREFIX "upper" : TIDE__FETCHED_PREFIX "lower",
                     path, sizeof(path));
    pthread_mutex_lock(&shard->freeze_lock);
    err =
        tide__checkpoint_save(whole, shard->id, whole->next_index, &range, path, &descriptor, diag);
    pthread_mutex_unlock(&shard->freeze_lock);
    if (err == TIDE_OK)
        err = tide__checkpoint_read(shard, whole->next_index, &descriptor, path, half, diag);
    unlink(path);
    if (err == TIDE_OK)
        err = tide__split_copies_take(halves->copies, upper, *half);
    halves->errs[upper] = err == TIDE_OK ? tide__split_half(whole, shard->id, upper, *half) : err;
    return true;
}

static enum tide_err halves_build(struct halves *halves, struct tide_diag *diag)
{
    const uint64_t all_bytes = tide__split_memory_bytes(halves->whole);
    struct tide_memory_consumer memory;
    uint64_t copied_bytes;

    /* The shard is paused, so this does not wait. The split began because all replicas had room. */
    tide_memory_consumer_begin(&memory, TIDE_MEMORY_FLUSH, NULL);
    copied_bytes = tide__split_copies_finish(halves->copies, halves->whole);
    tide_memory_reserve_wait(&memory, all_bytes > copied_bytes ? all_bytes - copied_bytes : 0, 0,
                             NULL);
    tide_thread_parallel_for(&tide_thread_pool_default, 2, half_build, halves);
    halves->copied_heads = halves->copies->count;
    tide__split_copies_clear(halves->copies);
    tide_memory_consumer_end(&memory);
    for (unsigned i = 0; i < 2; i++)
        if (halves->errs[i] != TIDE_OK)
            return tide_diag_err(diag, halves->errs[i], "%s", halves->diags[i].text);
    return tide__limits_split(halves->lower, halves->upper);
}

/* Lets another replica lead, since this one acknowledges no writes. */
static void step_down(struct tide_shard *shard)
{
    /* It fails on a follower, and if no other replica can take over. */
    if (tide_raft_change(shard->group, TIDE_RAFT_TRANSFER, 0, 1) == TIDE_OK)
        tide_log(TIDE_LOG_INFO, "ingester", "transferring leadership: this replica is paused",
                 "shard=%u", shard->id);
}

enum tide_err tide__split_complete(struct tide_shard *shard, struct split_copies *copies,
                                   tide__child_starter start_child, struct tide_diag *diag)
{
    const int64_t start_ns = tide_clock_mono_ns();
    struct halves halves = {.shard = shard, .whole = tide__shard_state(shard), .copies = copies};
    enum tide_err err;

    if (!tide__state_is_retired(halves.whole)) {
        tide__state_unref(halves.whole);
        return TIDE_OK;
    }
    err = halves_build(&halves, diag);
    if (err == TIDE_OK)
        err = start_child(shard, halves.whole, halves.upper, diag);
    if (err == TIDE_OK)
        err = tide_raft_group_call(shard->group, install_lower, &halves);
    if (err == TIDE_OK) {
        const double seconds = (double)(tide_clock_mono_ns() - start_ns) / 1e9;

        pthread_mutex_lock(&shard->files_lock);
        shard->split_index = halves.whole->next_index;
        pthread_mutex_unlock(&shard->files_lock);
        tide__shard_changed(shard);
        tide_metric_observe(&split_seconds, seconds);
        tide_log(TIDE_LOG_INFO, "ingester", "split a replica",
                 "shard=%u new_shard=%u seconds=%.3f heads_copied_ahead=%zu", shard->id,
                 halves.whole->split_shard, seconds, halves.copied_heads);
    }
    tide__state_unref(halves.upper);
    tide__state_unref(halves.lower);
    tide__state_unref(halves.whole);
    return err;
}

/* Returns false if the replica is still paused. */
static bool split_replica(struct tide_shard *shard)
{
    struct tide_diag diag = {{0}};
    const enum tide_err err =
        tide__split_complete(shard, &shard->ingester->replicas->splits.copies, pass_upper, &diag);

    if (err == TIDE_OK)
        return true;
    tide_log(TIDE_LOG_ERROR, "ingester", "failed to split a replica; retrying", "shard=%u error=%s",
             shard->id, diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    step_down(shard);
    return false;
}

/* Gets the split that the map has planned or begun. Returns false if there is none. */
static bool next_split(struct replicas *replicas, struct tide_split *split, uint64_t *planned)
{
    const struct tide_cluster_map *map;
    bool is_found;

    pthread_mutex_lock(&replicas->lock);
    map = replicas->map;
    is_found = map != NULL && (map->planned_split != 0 || map->is_splitting);
    if (is_found) {
        *planned = map->planned_split;
        *split = *planned != 0 ? map->planned : map->shards[map->shard_count - 1].split;
    }
    pthread_mutex_unlock(&replicas->lock);
    return is_found;
}

/* Keeps copies for the next split, if this node has its parent. Returns when to go on. */
static int64_t copy_ahead(struct tide_ingester *ingester)
{
    struct splits *splits = &ingester->replicas->splits;
    struct tide_split split = {0, 0};
    struct tide_shard *shard = NULL;
    uint64_t planned = 0;

    if (next_split(ingester->replicas, &split, &planned))
        shard = tide__shard_use(ingester, split.parent);
    if (shard == NULL) {
        tide__split_copies_clear(&splits->copies);
        return TIDE_WORKER_IDLE;
    }
    if (tide__split_copies_keep(&splits->copies, shard, split.position) &&
        atomic_exchange_explicit(&splits->copied_plan, planned, memory_order_relaxed) != planned)
        tide_worker_wake(splits->proposer);
    tide__shard_release(shard);
    return POLL_MS;
}

static int64_t split_turn(void *context)
{
    struct tide_ingester *ingester = context;
    bool done = true;

    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        done = split_replica(shard) && done;
        tide__shard_release(shard);
    }
    return done ? copy_ahead(ingester) : RETRY_MS;
}

/* ---- Life ---- */

static void wake_splitter(struct tide_ingester *ingester)
{
    tide_worker_wake(ingester->replicas->splits.splitter);
}

enum tide_err tide__splits_start(struct tide_ingester *ingester)
{
    const enum tide_err err =
        tide_worker_new(propose_turn, ingester, 1, &ingester->replicas->splits.proposer);

    ingester->listeners.state_retired = wake_splitter;
    return err == TIDE_OK
               ? tide_worker_new(split_turn, ingester, 1, &ingester->replicas->splits.splitter)
               : err;
}

void tide__splits_stop(struct tide_ingester *ingester)
{
    tide_worker_stop(ingester->replicas->splits.proposer);
    tide_worker_stop(ingester->replicas->splits.splitter);
    tide__split_copies_clear(&ingester->replicas->splits.copies);
}

void tide__splits_free(struct tide_ingester *ingester)
{
    tide_worker_free(ingester->replicas->splits.proposer);
    tide_worker_free(ingester->replicas->splits.splitter);
    tide_mem_free(ingester->replicas->splits.copied);
}
