/* Garbage collection: deletes the objects of marked blocks. This file gathers the facts about each
 * mark, and carries out what tide__block_decide() makes of them.
 *
 *   RESTORABLE ── the delay is over, or space is short, or a purge ──▶ FINAL
 *   FINAL ── it is in the manifests, and no query reads the block ──▶ the object is deleted
 *
 * The mark is then dropped. On the ingesters' disks it stays for a day as DELETED, because a node
 * that was down, or that was copying the block, may still come up with a file. During a
 * migration from those disks it stays until that is over, because only then are their files
 * deleted. */
#include "history_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/compare.h"
#include "tide/base/hash.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <stdio.h>

/* Blocks wait for the queries of other processes this long, or for the query timeout if that is
 * longer. If they take more than one part in FINAL_PART of the space of all blocks on a local disk,
 * that time is shorter. A query begins again if a block that it reads is gone. */
#define QUERIES_MS 150000
#define QUERIES_MS_MIN 10000
#define FINAL_PART 32u
#define DELETED_KEPT_MS INT64_C(86400000)
#define DELAYED_PURGE_LOG_MS 3600000

TIDE_COUNTER(deleted, "tide_ingester_gc_deleted_objects_total", "",
             "Objects of marked blocks that garbage collection has deleted.");

/* ---- How long marks wait ---- */

int64_t tide__gc_reader_wait_ms(const struct gc_policy *policy, struct mark mark, bool is_read_here)
{
    if (mark.reason == MARK_SPLIT) /* A recovery may still have to repeat the split. */
        return TIDE_BLOCK_UNREFERENCED_MS;
    if (!policy->has_remote_readers && !is_read_here)
        return 0;
    if (policy->takes_much_space && policy->is_local)
        return QUERIES_MS_MIN;
    return tide_max_i64(QUERIES_MS, policy->query_timeout_ms);
}

bool tide__gc_is_delay_over(const struct gc_policy *policy, struct mark mark)
{
    const int64_t age_ms = tide_max_i64(0, tide_wrapping_sub(policy->uptime_ms, mark.marked_ms));

    TIDE_ASSERT(policy->deletion_delay_ms >= 0);
    return age_ms >= policy->deletion_delay_ms || age_ms >= policy->yield_age_ms;
}

/* ---- The facts. All functions are called under the lock of the state. ---- */

static bool takes_much_space_locked(const struct shard_state *state)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < state->marked.count; i++)
        if (state->marked.list[i]->mark.state == MARK_FINAL)
            bytes +=
                tide_block_part(&state->marked.list[i]->entry, state->marked.list[i]->entry.bytes);
    return bytes > state->blocks.bytes / FINAL_PART;
}

/* Returns the age from which marks yield. If space is short, these are the older half by age, so
 * that what was removed last can be restored for longest. */
static int64_t yield_age_locked(const struct shard_state *state, bool lacks_space)
{
    int64_t oldest_ms = 0;

    if (!lacks_space && state->marked.count <= TIDE__MARKS_KEPT_MAX)
        return INT64_MAX;
    for (size_t i = 0; i < state->marked.count; i++) {
        const struct block *block = state->marked.list[i];

        if (block->mark.state == MARK_RESTORABLE)
            oldest_ms = tide_max_i64(
                oldest_ms, tide_wrapping_sub(state->blocks.uptime_ms, block->mark.marked_ms));
    }
    return oldest_ms / 2;
}

/* Returns the parts of the policy that do not depend on the state. It takes other locks. */
static struct gc_policy policy_of(const struct gc_run *run)
{
    struct tide_ingester *ingester = run->ingester;
    struct tide_objects *store = tide__store(ingester);
    const bool is_peerstore = store != NULL && tide_objects_is_peerstore(store);
    /* A bucket may have readers. */
    const bool is_shared =
        ingester->replicas != NULL || (store != NULL && tide_objects_is_remote(store));
    struct gc_policy policy = {.yield_age_ms = INT64_MAX,
                               .query_timeout_ms = ingester->options.query_timeout_ms,
                               .has_remote_readers = is_shared,
                               .is_local = is_peerstore || !is_shared};
    struct desired_settings *desired = tide__desired_settings_use(ingester);

    policy.deletion_delay_ms = desired->options.deletion_delay_ms;
    tide__desired_settings_unref(desired);
    return policy;
}

void tide__gc_note_published(const struct history *published, const struct catalog *marked)
{
    for (size_t i = 0; i < published->marked.count; i++) {
        const struct block *listed = published->marked.list[i];
        struct block *block = tide__catalog_block(marked, listed->entry.name);

        if (block != NULL && listed->mark.state == MARK_FINAL)
            atomic_store(&block->is_published, true);
    }
}

static bool may_be_read(const struct gc_run *run, const struct gc_policy *policy,
                        const struct block *block)
{
    const int64_t waited_ms = tide_max_i64(0, tide_clock_mono_ms() - block->seen_ms);
    const bool is_read_here = !tide__readers_gone(&run->ingester->readers, block->readers_epoch);

    if (atomic_load(&block->is_purged) ||
        waited_ms >= tide__gc_reader_wait_ms(policy, block->mark, is_read_here))
        return false;
    if (is_read_here)
        tide_idle_note_busy("a query may still read a marked block of shard %u", run->shard);
    return true;
}

/* Returns the facts about a final or deleted mark, except what other shards say. */
static struct block_facts facts_locked(const struct gc_run *run, const struct gc_policy *policy,
                                       const struct block *block)
{
    struct block_facts facts = tide__block_facts(block);

    facts.is_writer = run->may_delete;
    facts.is_in_manifests = true;
    if (block->mark.state == MARK_DELETED) /* It has passed all checks before. */
        return facts;
    facts.is_in_manifests = !run->needs_manifest || atomic_load(&block->is_published);
    facts.may_be_read = may_be_read(run, policy, block);
    return facts;
}

static void note_urgency(void *is_urgent, const struct shard_state *state)
{
    *(bool *)is_urgent = takes_much_space_locked(state);
}

bool tide__gc_is_urgent(struct shard_state *state)
{
    bool is_urgent;

    tide__state_read(state, note_urgency, &is_urgent);
    return is_urgent;
}

bool tide__listing_has(const struct store_listing *listing, struct tide_slice name)
{
    const uint64_t hash = tide_hash64(name, 0);

    return listing->count > 0 &&
           bsearch(&hash, listing->hashes, listing->count, sizeof(hash), tide_compare_u64) != NULL;
}

/* ---- Changing marks ---- */

/* Changes the marks, unless the last index of the catalog is no longer `seen`. */
static enum tide_err change_marks(const struct gc_run *run, uint64_t seen,
                                  const struct tide_buf *changes)
{
    History__Edit edit = HISTORY__EDIT__INIT;

    if (changes->len == 0 || changes->failed)
        return tide_buf_ok(changes);
    edit.seen = seen;
    edit.marked = tide_proto_bytes(tide_buf_view(changes));
    return tide__history_propose(run->ingester, run->shard, TIDE__ITEM_EDIT, &edit);
}

/* ---- From restorable to final ---- */

struct final_marks {
    struct gc_run *run;
    struct gc_policy policy;
    bool lacks_space;

    struct tide_buf changes; /* They make the marks final. */
    size_t count, early_count;
    uint64_t seen; /* The catalog had this index. */
};

static void find_final(void *context, const struct shard_state *state)
{
    struct final_marks *found = context;
    struct gc_run *run = found->run;

    found->seen = state->blocks.last;
    found->policy.uptime_ms = state->blocks.uptime_ms;
    /* No mark yields while that would free nothing, or while earlier ones may still free enough. */
    if (!run->has_more)
        found->policy.yield_age_ms = yield_age_locked(state, found->lacks_space);
    for (size_t i = 0; i < state->marked.count; i++) {
        const struct block *block = state->marked.list[i];
        struct block_facts facts = tide__block_facts(block);
        struct mark mark = block->mark;

        if (mark.state != MARK_RESTORABLE)
            continue;
        facts.is_delay_over = tide__gc_is_delay_over(&found->policy, mark);
        if (found->count == tide_knobs.gc_batch_blocks ||
            tide__block_decide(&facts) != BLOCK_FINALIZE) {
            run->restorable_bytes += tide_block_part(&block->entry, block->entry.bytes);
            continue;
        }
        mark.state = MARK_FINAL;
        tide__changes_put_block(&found->changes, &block->entry, mark);
        found->early_count += tide_wrapping_sub(found->policy.uptime_ms, mark.marked_ms) <
                              found->policy.deletion_delay_ms;
        found->count++;
    }
}

enum tide_err tide__gc_finalize(struct gc_run *run)
{
    struct shard_state *state = tide__history_led_state(run->ingester, run->shard);
    struct final_marks found = {.run = run,
                                .policy = policy_of(run),
                                .lacks_space = tide__store_lacks_space(run->ingester)};
    enum tide_err err;

    if (state == NULL)
        return TIDE_ERR_NOT_LEADER;
    tide__state_read(state, find_final, &found);
    tide__state_unref(state);
    err = change_marks(run, found.seen, &found.changes);
    if (err == TIDE_OK && found.early_count > 0)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "deleting marked blocks before blocks.deletion_delay is over",
                 "shard=%u blocks=%zu cause=%s", run->shard, found.early_count,
                 found.lacks_space ? "the disk is running out of space"
                                   : "there are too many marks");
    tide_buf_deinit(&found.changes);
    return err;
}

struct one_mark {
    struct tide_slice name;
    bool is_restorable;
    struct tide_buf changes; /* They make its mark final. */
    uint64_t seen;           /* The catalog had this index. */
};

static void finalize_one(void *context, const struct shard_state *state)
{
    struct one_mark *one = context;
    const struct block *block = tide__catalog_block(&state->marked, one->name);
    struct mark mark;

    one->seen = state->blocks.last;
    one->is_restorable = block != NULL && block->mark.state == MARK_RESTORABLE;
    if (!one->is_restorable)
        return;
    mark = block->mark;
    mark.state = MARK_FINAL;
    tide__changes_put_block(&one->changes, &block->entry, mark);
}

enum tide_err tide__gc_finalize_block(struct tide_ingester *ingester, uint32_t shard,
                                      struct tide_slice name)
{
    const struct gc_run run = {.ingester = ingester, .shard = shard};
    struct shard_state *state = tide__history_led_state(ingester, shard);
    struct one_mark one = {.name = name};
    enum tide_err err = TIDE_ERR_NOT_FOUND;

    if (state == NULL)
        return TIDE_ERR_NOT_LEADER;
    tide__state_read(state, finalize_one, &one);
    tide__state_unref(state);
    if (one.is_restorable)
        err = change_marks(&run, one.seen, &one.changes);
    tide_buf_deinit(&one.changes);
    return err;
}

/* ---- Deleting ---- */

/* Returns whether other shards may list the object of a marked block. On the ingesters' disks each
 * shard has its own hard link. */
static bool may_be_shared(const struct block *block, bool in_peerstore)
{
    return !in_peerstore &&
           (block->mark.reason == MARK_SPLIT || tide__block_is_shared(&block->entry));
}

/* Returns whether a sweep has to do with a DELETED mark: the object is back, or the mark is old. */
static bool is_deleted_mark_due(const struct gc_run *run, const struct block *block,
                                int64_t uptime_ms)
{
    return run->listing != NULL &&
           (tide__listing_has(run->listing, block->entry.name) ||
            tide_wrapping_sub(uptime_ms, block->mark.marked_ms) >= DELETED_KEPT_MS);
}

struct due_search {
    struct gc_run *run;
    struct gc_policy policy;
    bool has_cold_store, in_peerstore;
    struct catalog *due;
    struct block_facts *due_facts;
    enum tide_err err;
};

static void add_due(void *context, const struct shard_state *state)
{
    struct due_search *search = context;
    struct gc_run *run = search->run;
    struct gc_policy policy = search->policy;
    struct catalog *due = search->due;
    enum tide_err err = TIDE_OK;

    policy.uptime_ms = due->uptime_ms = state->blocks.uptime_ms;
    policy.takes_much_space = takes_much_space_locked(state);
    for (size_t i = 0;
         err == TIDE_OK && i < state->marked.count && due->count < tide_knobs.gc_batch_blocks;
         i++) {
        struct block *block = state->marked.list[i];
        struct block_facts facts;
        bool is_due;

        if (block->mark.state == MARK_RESTORABLE ||
            (search->has_cold_store && tide_block_name_is_cold(block->entry.name)))
            continue;
        facts = facts_locked(run, &policy, block);
        if (block->mark.state == MARK_DELETED) {
            is_due = is_deleted_mark_due(run, block, policy.uptime_ms);
        } else {
            is_due = tide__block_decide(&facts) == BLOCK_DELETE;
            atomic_store(&block->is_due, is_due);
            if (!is_due && block->mark.reason != MARK_SPLIT)
                run->has_more = true;
            if (run->listing == NULL && may_be_shared(block, search->in_peerstore)) {
                TIDE_CODE_PROBE("gc: a shared block waits for a sweep");
                is_due = false; /* Only a sweep asks the other shards. */
            }
        }
        if (!is_due || tide__catalog_has(&state->blocks, block->entry.name))
            continue;
        /* Both lists are sorted by name, so this one is the last. */
        search->due_facts[due->count] = facts;
        err = tide__catalog_put(due, &block->entry, block->mark);
    }
    search->err = err;
}

/* Copies the marked blocks that are due into `due`, and the facts about each to the same position
 * in due_facts, which has room for tide_knobs.gc_batch_blocks. */
static enum tide_err find_due(struct gc_run *run, struct shard_state *state, struct catalog *due,
                              struct block_facts *due_facts)
{
    struct due_search search = {.run = run,
                                .policy = policy_of(run),
                                .has_cold_store =
                                    tide_objects_cold(run->ingester->options.objects) != NULL,
                                .in_peerstore = tide__store_is_replicated(run->ingester),
                                .due = due,
                                .due_facts = due_facts};

    tide__state_read(state, add_due, &search);
    return search.err;
}

/* Deletes one block, and appends what becomes of its mark. */
static enum tide_err delete_block(const struct gc_run *run, const struct catalog *due, size_t i,
                                  struct block_facts facts, uint32_t routing_epoch,
                                  struct tide_buf *changes, struct tide_diag *diag)
{
    const struct block *block = due->list[i];
    const struct mark deleted_mark = {MARK_DELETED, block->mark.reason, due->uptime_ms};
    const bool in_peerstore = tide__store_is_replicated(run->ingester);
    const bool leaves_peerstore = tide__store_leaves_peerstore(run->ingester);
    enum link_use use = LINK_UNUSED;
    struct tide_block_name name;
    enum tide_err err;

    TIDE_ASSERT(block->mark.state != MARK_DELETED || run->listing != NULL);
    if (block->mark.state == MARK_DELETED && !tide__listing_has(run->listing, block->entry.name)) {
        if (leaves_peerstore)
            tide__changes_put_block(changes, &block->entry, deleted_mark);
        else
            tide__changes_remove_block(changes, block->entry.name);
        return TIDE_OK;
    }
    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(block->entry.name));
    if (may_be_shared(block, in_peerstore)) {
        (void)tide_block_name_target(block->entry.name, &name);
        use = run->listing == NULL
                  ? LINK_PENDING
                  : tide__links_find(run->listing->links, run->shard, routing_epoch, name.text);
    }
    facts.is_used_by_other_shard = use != LINK_UNUSED;
    err = tide__block_delete(run->ingester->options.objects, name.text, &facts, diag);
    if (err != TIDE_OK && err != TIDE_END)
        return err;
    if (err == TIDE_END && use != LINK_LIVE) { /* A shard that lists it will mark it by itself. */
        TIDE_CODE_PROBE("gc: another shard may still need a block");
        return TIDE_OK;
    }
    if (err == TIDE_OK && block->mark.state == MARK_FINAL)
        tide_metric_add(&deleted, 1);
    if (in_peerstore || leaves_peerstore)
        tide__changes_put_block(changes, &block->entry, deleted_mark);
    else
        tide__changes_remove_block(changes, block->entry.name);
    return TIDE_OK;
}

enum tide_err tide__gc_delete(struct gc_run *run, struct tide_diag *diag)
{
    struct shard_state *state = tide__history_led_state(run->ingester, run->shard);
    const int64_t until_ms = tide_clock_mono_ms() + tide_knobs.gc_batch_ms;
    struct catalog due = {.count = 0};
    struct block_facts *facts;
    struct tide_buf changes = {0};
    enum tide_err err, change_err;
    size_t done = 0;
    uint64_t seen;

    if (state == NULL)
        return TIDE_ERR_NOT_LEADER;
    facts = tide_mem_array(tide_knobs.gc_batch_blocks, sizeof(*facts));
    err = facts == NULL ? TIDE_ERR_NO_MEMORY : find_due(run, state, &due, facts);
    /* Only a sweep deletes some of the blocks, so it does not stop early. */
    while (err == TIDE_OK && done < due.count &&
           (run->listing != NULL || tide_clock_mono_ms() < until_ms)) {
        err = delete_block(run, &due, done, facts[done], state->routing_epoch, &changes, diag);
        done++;
    }
    run->has_more = run->has_more || done < due.count || due.count == tide_knobs.gc_batch_blocks;
    /* A final mark stays one, whatever has changed meanwhile. */
    seen = tide__state_summary(state).catalog_index;
    change_err = change_marks(run, seen, &changes);
    tide__state_unref(state);
    tide__catalog_deinit(&due);
    tide_mem_free(facts);
    tide_buf_deinit(&changes);
    return err == TIDE_OK ? change_err : err;
}
