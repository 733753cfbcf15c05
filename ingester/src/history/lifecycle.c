/* The life of a block: one function decides whether a copy of it is made, kept or deleted.
 *
 * A block is an immutable file, of which there may be several copies: on the disks of its replicas,
 * on a disk that its shard has left, in the previous and the new store of a migration. Each
 * worker looks at one such place. It gathers facts about the copy there,
 * asks tide__block_decide(), and obeys. The answer follows from two questions.
 *
 * 1. Is the block needed? Only the Raft log of its shard can say so:
 *
 *      upload ──▶ LIVE ──▶ RESTORABLE ──▶ FINAL
 *         │        │ ▲─────────┘ undelete   ▲
 *         ▼        └────────────────────────┘ compacted or split
 *      ABANDONED
 *
 *    A live or restorable block is needed. A final or abandoned one will never be needed again. Of
 *    an unlisted one the log says nothing, so it may belong to another copy of the installation.
 *
 * 2. Is this place a home of the block? A home is where readers look for it.
 *
 * A needed block is copied to each home that lacks it. A copy is deleted in two cases: it is
 * surplus, because it is outside the homes and these have the block; or the block is garbage. So
 * no home ever loses a needed block, and no other place loses the last copy of one.
 *
 *   worker               place                            is it a home?
 *   garbage collection   the store                        yes
 *   repair               this node's disk                 yes
 *   handoff              this node's disk                 no: the shard has moved away
 *   migration            the new store                    yes
 *   migration cleanup    this node's disk                 retired: the cluster uses another store
 */
#include "history_private.h"

#include "tide/base/assert.h"

/* ---- The decision ---- */

static bool is_needed(const struct block_facts *facts)
{
    return facts->status == BLOCK_LIVE || facts->status == BLOCK_RESTORABLE;
}

static bool is_surplus(const struct block_facts *facts)
{
    return facts->place != PLACE_HOME && facts->homes_have_it;
}

static bool is_garbage(const struct block_facts *facts)
{
    if (is_needed(facts) || facts->status == BLOCK_UNKNOWN || facts->is_used_by_other_shard)
        return false;
    if (facts->status == BLOCK_UNLISTED)
        return facts->is_requested;
    /* Nobody reads a retired place, and no other copy of the installation writes to it. */
    if (facts->place == PLACE_RETIRED)
        return true;
    /* A clone has the log of its original, but not what that has done since. */
    if (!facts->is_writer)
        return false;
    /* No manifest has ever listed an abandoned block, and no query has read it. */
    if (facts->status == BLOCK_ABANDONED)
        return true;
    return facts->is_in_manifests && !facts->may_be_read;
}

static enum block_action decide(const struct block_facts *facts)
{
    if (facts->is_missing)
        return is_needed(facts) && facts->place == PLACE_HOME ? BLOCK_COPY : BLOCK_KEEP;
    if (is_surplus(facts) || is_garbage(facts))
        return BLOCK_DELETE;
    if (facts->status == BLOCK_RESTORABLE && facts->is_delay_over)
        return BLOCK_FINALIZE;
    return BLOCK_KEEP;
}

enum block_action tide__block_decide(const struct block_facts *facts)
{
    const enum block_action action = decide(facts);

    /* A block that is needed, or of which nothing is known, never loses its last copy. */
    if (action == BLOCK_DELETE && (is_needed(facts) || facts->status == BLOCK_UNKNOWN)) {
        TIDE_ASSERT(facts->place != PLACE_HOME);
        TIDE_ASSERT(facts->homes_have_it);
    }
    /* A last copy goes only on the word of the log or of an operator. */
    if (action == BLOCK_DELETE && !is_surplus(facts))
        TIDE_ASSERT(facts->status == BLOCK_FINAL || facts->status == BLOCK_ABANDONED ||
                    facts->is_requested);
    /* Deleted data does not spread, and no copy is made that would be surplus at once. */
    if (action == BLOCK_COPY) {
        TIDE_ASSERT(is_needed(facts));
        TIDE_ASSERT(facts->place == PLACE_HOME);
    }
    return action;
}

/* ---- Its facts ---- */

struct block_facts tide__block_facts(const struct block *block)
{
    struct block_facts facts = {.status = BLOCK_FINAL, .reason = block->mark.reason};

    if (block->mark.state == MARK_NONE)
        facts.status = BLOCK_LIVE;
    else if (block->mark.state == MARK_RESTORABLE)
        facts.status = BLOCK_RESTORABLE;
    return facts;
}

struct block_lookup {
    const struct tide_shard *shard;
    const char *name;
    struct block_record *out;
};

static void look_up(void *context, const struct shard_state *state)
{
    struct block_lookup *lookup = context;
    const char *name = lookup->name;
    struct block_record *out = lookup->out;
    const struct block *block;

    block = tide__catalog_block(&state->blocks, tide_slice_str(name));
    if (block == NULL)
        block = tide__catalog_block(&state->marked, tide_slice_str(name));
    if (block != NULL && block->entry.tenant.len <= sizeof(out->tenant)) {
        out->facts = tide__block_facts(block);
        out->has_entry = true;
        out->entry = block->entry;
        tide_copy(out->tenant, block->entry.tenant.ptr, block->entry.tenant.len);
        out->entry.tenant.ptr = out->tenant;
        out->entry.name = tide_slice_str(name);
    } else if (block == NULL && !lookup->shard->is_discarded &&
               !atomic_load(&state->is_attaching)) {
        out->facts.status = BLOCK_UNLISTED;
    }
}

void tide__block_lookup(struct tide_ingester *ingester, uint32_t shard_id, const char *name,
                        struct block_record *out)
{
    struct tide_shard *shard = tide__shard_use(ingester, shard_id);
    struct shard_state *state;

    out->facts = (struct block_facts){.status = BLOCK_UNKNOWN};
    out->has_entry = false;
    if (shard == NULL)
        return;
    state = tide__shard_state(shard);
    tide__state_read(state, look_up, &(struct block_lookup){shard, name, out});
    tide__state_unref(state);
    tide__shard_release(shard);
}

bool tide__block_is_wanted(struct block_facts facts)
{
    facts.is_missing = true;
    return tide__block_decide(&facts) == BLOCK_COPY;
}

struct wanted_listing {
    tide__block_sink sink;
    void *context;
    bool has_cold_store;
};

static void list_wanted(const struct catalog *list, const struct wanted_listing *listing)
{
    for (size_t i = 0; i < list->count; i++) {
        const struct block *block = list->list[i];

        if (!(listing->has_cold_store && tide_block_name_is_cold(block->entry.name)) &&
            tide__block_is_wanted(tide__block_facts(block)))
            listing->sink(listing->context, block);
    }
}

static void list_all_wanted(void *listing, const struct shard_state *state)
{
    list_wanted(&state->blocks, listing);
    list_wanted(&state->marked, listing);
}

void tide__blocks_list_wanted(struct shard_state *state, tide__block_sink sink, void *context)
{
    struct tide_objects *objects = state->ingester->options.objects;
    const bool has_cold_store = objects != NULL && tide_objects_cold(objects) != NULL;

    tide__state_read(state, list_all_wanted,
                     &(struct wanted_listing){sink, context, has_cold_store});
}

/* ---- Deleting ---- */

/* Returns the word by which the log explains a deletion. */
static const char *reason_of(const struct block_facts *facts)
{
    static const char *const of_marks[] = {[MARK_COMPACTED] = "compacted",
                                           [MARK_MOVED] = "moved",
                                           [MARK_SPLIT] = "split",
                                           [MARK_RETENTION] = "retention",
                                           [MARK_ERASED] = "erased"};

    if (is_surplus(facts))
        return facts->place == PLACE_RETIRED ? "migrated" : "handed_off";
    if (facts->status == BLOCK_FINAL)
        return of_marks[facts->reason];
    if (facts->status == BLOCK_ABANDONED)
        return facts->place == PLACE_RETIRED ? "left_over" : "unfinished_upload";
    return "unreferenced";
}

enum tide_err tide__block_delete(struct tide_objects *store, const char *name,
                                 const struct block_facts *facts, struct tide_diag *diag)
{
    if (tide__block_decide(facts) != BLOCK_DELETE)
        return TIDE_END;
    return tide_block_remove(store, name, reason_of(facts), diag);
}
