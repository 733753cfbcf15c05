/* Deletions. A command deletes the items that exist at its index: those in memory leave the heads,
 * and a tombstone hides those in blocks until a compaction erases them. Later items stay.
 *
 * The applier of a shard works for all tenants. So the signal cuts a long deletion into steps on
 * the leader. Each is a command of its own, and other items of the log come between them. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/units.h"
#include "tide/signal/item_ids.h"

/* Tombstones of pushes get this fraction of the room for tombstones; the rest is for deletions. */
#define PUSH_PART 2u

/* ---- Tombstones ---- */

static enum tide_err tombstone_add(struct tide_shard *shard, const Store__Tombstone *message)
{
    struct shard_state *state = shard->state;
    enum tide_err err;

    pthread_rwlock_wrlock(&state->lock);
    err = tide__tombstones_add(&state->blocks, message, shard->id,
                               tide__catalog_next_index(&state->blocks));
    pthread_rwlock_unlock(&state->lock);
    tide__history_note_change(shard);
    return err;
}

/* Keeps a tombstone that no live block needs for the marked ones. If it takes an index, an undelete
 * or an adoption that has not seen it fails. */
static void tombstone_add_for_marked(struct tide_shard *shard, const Store__Tombstone *message,
                                     bool takes_index)
{
    struct shard_state *state = shard->state;
    const size_t count = state->marked.tombstone_count;

    pthread_rwlock_wrlock(&state->lock);
    tide__tombstones_add_for_marked(&state->blocks, message, shard->id);
    if (takes_index)
        (void)tide__catalog_next_index(&state->blocks);
    pthread_rwlock_unlock(&state->lock);
    if (state->marked.tombstone_count != count)
        tide__history_note_change(shard);
}

/* Returns whether a block may have items that a new tombstone hides. */
static bool is_needed(const struct catalog *blocks, const struct tide_tombstone *tombstone)
{
    struct tide_tombstone newest = *tombstone;

    newest.index = UINT64_MAX;
    return tide__tombstone_needed(blocks, &newest);
}

bool tide_shard_tombstone_fits(const struct tide_shard *shard, struct tide_slice tenant)
{
    return tide__tombstones_accept(&shard->state->blocks, tenant, PUSH_PART);
}

enum tide_err tide_shard_tombstone_add(struct tide_shard *shard,
                                       const struct tide_tombstone *tombstone)
{
    const bool has_live = is_needed(&shard->state->blocks, tombstone);
    const Store__Tombstone *message;
    struct tide_arena *arena;
    enum tide_err err = TIDE_OK;

    if (!has_live && !is_needed(&shard->state->marked, tombstone))
        return TIDE_OK;
    arena = tide_arena_new(0);
    message = arena == NULL ? NULL : tide_tombstone_to_message(tombstone, arena);
    if (message == NULL)
        err = TIDE_ERR_NO_MEMORY;
    else if (has_live)
        err = tombstone_add(shard, message);
    else
        tombstone_add_for_marked(shard, message, false);
    tide_arena_free(arena);
    return err;
}

/* ---- Applying a deletion ---- */

static enum tide_err delete_in_head(struct shard_state *state, const struct tide_deletion *deletion)
{
    const struct head *head =
        tide__state_head_find(state, deletion->tombstone->signal, deletion->tombstone->tenant);
    enum tide_err err;

    if (head == NULL)
        return TIDE_OK;
    err = head->signal->deletions->delete_step(head->data, deletion);
    if (err == TIDE_OK && deletion->items && tide__state_head_usage(head).series == 0)
        tide__state_prune(state);
    return err;
}

static enum tide_err delete_in_blocks(struct tide_shard *shard, const Store__Deletion *deletion,
                                      const struct tide_tombstone *t, enum tide_err *outcome)
{
    tide__archive_note_deletion(shard->state);
    if (!is_needed(&shard->state->blocks, t)) {
        TIDE_CODE_PROBE("deletion: only marked blocks need a tombstone");
        tombstone_add_for_marked(shard, deletion->tombstone, deletion->takes_index);
        return TIDE_OK;
    }
    if (tide__tombstones_accept(&shard->state->blocks, t->tenant, 1))
        return tombstone_add(shard, deletion->tombstone);
    *outcome = TIDE_ERR_LIMIT;
    return TIDE_OK;
}

/* Ends a deletion in old heads before the items that were written since their tenure. Returns
 * whether anything is left of it. Its proposer may have missed an adoption by another leader. */
static bool spare_new_items(const struct shard_state *state, uint64_t tenure,
                            struct tide_tombstone *t, enum tide_err *outcome)
{
    const struct lineage *lineage = &state->lineage;

    if (!tide__tenures_have_ended(&lineage->tenures) || lineage->tenures.ids[0] != tenure) {
        *outcome = TIDE_ERR_CONFLICT;
        return false;
    }
    if (t->min_ms >= lineage->written_from_ms[t->signal])
        return false;
    t->max_ms = tide_min_i64(t->max_ms, lineage->written_from_ms[t->signal] - 1);
    return true;
}

enum tide_err tide__apply_deletion(struct tide_shard *shard, uint8_t kind,
                                   const Store__Deletion *message, enum tide_err *outcome)
{
    const bool all = kind == TIDE__ITEM_DELETE || kind == TIDE__ITEM_DELETE_IDS;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_tombstone t;
    const struct tide_deletion deletion = {
        .tombstone = &t,
        .items = all || kind == TIDE__ITEM_DELETE_PART,
        .keys =
            all ? TIDE_KEYS_ALL : (struct tide_key_range){message->first_key, message->last_key},
        .attachments = all || kind == TIDE__ITEM_DELETE_ATTACHMENTS};
    enum tide_err err = TIDE_ERR_CORRUPT;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (message->tombstone != NULL)
        err = tide_tombstone_from_message(message->tombstone, arena, &t);
    if (err == TIDE_OK) {
        const bool has_items =
            message->tenure == 0 || spare_new_items(shard->state, message->tenure, &t, outcome);

        tide__head_note_deletion(tide__state_head_find(shard->state, t.signal, t.tenant));
        /* The tombstone comes first, so that no reader finds deleted items in a block. */
        if (all || kind == TIDE__ITEM_DELETE_BLOCKS)
            err = delete_in_blocks(shard, message, &t, outcome);
        if (err == TIDE_OK && *outcome == TIDE_OK && kind != TIDE__ITEM_DELETE_BLOCKS && has_items)
            err = delete_in_head(shard->state, &deletion);
        tide_tombstone_release(&t);
    }
    tide_arena_free(arena);
    return err;
}

/* ---- Requests ---- */

static void write_item(uint8_t kind, const struct tide_tombstone *t, Store__Deletion deletion,
                       struct tide_buf *item)
{
    struct tide_arena *arena = tide_arena_new(0);

    deletion.tombstone = arena == NULL ? NULL : tide_tombstone_to_message(t, arena);
    deletion.takes_index = true;
    item->failed = item->failed || deletion.tombstone == NULL;
    tide__item_write(kind, &deletion, item);
    tide_arena_free(arena);
}

void tide__deletion_write(uint8_t kind, const struct tide_tombstone *t, struct tide_buf *item)
{
    write_item(kind, t, (Store__Deletion)STORE__DELETION__INIT, item);
}

/* The steps of one deletion in the heads. */
struct steps {
    struct tide_shard *shard;
    uint64_t tenure; /* See store.Deletion. */
};

/* Implements tide_deletion_sink.step. */
static enum tide_err propose_step(void *context, const struct tide_deletion *step)
{
    const struct steps *steps = context;
    Store__Deletion deletion = STORE__DELETION__INIT;
    struct tide_buf item = {0};

    TIDE_ASSERT(step->items != step->attachments);
    deletion.first_key = step->keys.first;
    deletion.last_key = step->keys.last;
    deletion.tenure = steps->tenure;
    write_item(step->items ? TIDE__ITEM_DELETE_PART : TIDE__ITEM_DELETE_ATTACHMENTS,
               step->tombstone, deletion, &item);
    return tide__shard_propose_wait(steps->shard, &item, NULL);
}

static size_t regex_count(const struct tide_tombstone *t)
{
    size_t count = 0;

    for (size_t i = 0; i < t->matcher_count; i++)
        count += t->matchers[i].kind == TIDE_MATCH_REGEX;
    for (size_t i = 0; i < t->line_filter_count; i++)
        count += t->line_filters[i].regex != NULL;
    return count;
}

/* Each regular expression keeps an automaton for as long as its tombstone stays. */
static bool has_room_for_regexes(const struct catalog *blocks, const struct tide_tombstone *t)
{
    size_t count = regex_count(t);

    if (count == 0)
        return true;
    for (size_t i = 0; i < blocks->tombstone_count; i++)
        if (tide_slice_eq(blocks->tombstones[i]->tombstone.tenant, t->tenant))
            count += regex_count(&blocks->tombstones[i]->tombstone);
    return count <= TIDE__TOMBSTONES_TENANT_MAX;
}

/* Returns whether the catalog has room for the tombstone. If not, nothing should be deleted in
 * memory either. */
static bool has_room(struct shard_state *state, const struct tide_tombstone *t)
{
    bool has;

    pthread_rwlock_rdlock(&state->lock);
    has = !is_needed(&state->blocks, t) || (tide__tombstones_accept(&state->blocks, t->tenant, 1) &&
                                            has_room_for_regexes(&state->blocks, t));
    pthread_rwlock_unlock(&state->lock);
    return has;
}

/* Proposes the steps that come before the last one. */
static enum tide_err propose_plan(struct steps steps, const struct tide_tombstone *t)
{
    struct shard_state *state = tide__shard_state(steps.shard);
    struct head *head = tide__state_head_use(state, t->signal, t->tenant);
    enum tide_err err = TIDE_OK;

    if (head != NULL)
        err = head->signal->deletions->delete_plan(
            head->data, t, &(struct tide_deletion_sink){&steps, propose_step});
    tide__state_head_unref(head);
    tide__state_unref(state);
    return err;
}

static enum tide_err delete_in_heads(struct steps steps, const struct tide_tombstone *t)
{
    const struct tide_deletion items = {.tombstone = t, .items = true, .keys = TIDE_KEYS_ALL};
    const struct tide_deletion attachments = {.tombstone = t, .attachments = true};
    enum tide_err err = propose_plan(steps, t);

    if (err != TIDE_OK || tide_tombstone_has_regex(t))
        return err;
    err = propose_step(&steps, &items);
    return err == TIDE_OK ? propose_step(&steps, &attachments) : err;
}

enum tide_err tide__delete_in_heads(struct tide_shard *shard, const struct tide_tombstone *t)
{
    return delete_in_heads((struct steps){.shard = shard}, t);
}

enum tide_err tide__delete_old_items(struct tide_shard *shard, uint64_t tenure,
                                     const struct tide_tombstone *t)
{
    return delete_in_heads((struct steps){.shard = shard, .tenure = tenure}, t);
}

static enum tide_err delete_from(struct tide_shard *shard, const struct tide_tombstone *t)
{
    struct shard_state *state = tide__shard_state(shard);
    struct tide_buf item = {0};
    enum tide_err err = TIDE_OK;

    /* Blocks or replayed items would come later, and escape the deletion. */
    if (atomic_load(&state->is_attaching) || tide__state_summary(state).replay != 0)
        err = TIDE_ERR_UNAVAILABLE;
    tide__state_unref(state);
    if (err == TIDE_OK)
        err = propose_plan((struct steps){.shard = shard}, t);
    if (err != TIDE_OK)
        return err;
    tide__deletion_write(t->item_ids.len > 0           ? TIDE__ITEM_DELETE_IDS
                         : tide_tombstone_has_regex(t) ? TIDE__ITEM_DELETE_BLOCKS
                                                       : TIDE__ITEM_DELETE,
                         t, &item);
    return tide__shard_propose_wait(shard, &item, NULL);
}

/* Deletes those of the listed items that belong to the shard. Its keys can only become fewer
 * meanwhile, and the sender of the request then also asks the new shard. */
static enum tide_err delete_ids_from(struct tide_shard *shard, struct tide_tombstone t)
{
    struct shard_state *state = tide__shard_state(shard);

    t.item_ids = tide_item_ids_of_keys(t.item_ids, tide__state_keys(state, t.tenant));
    tide__state_unref(state);
    t.min_ms = INT64_MAX;
    t.max_ms = 0;
    for (size_t i = 0; i < tide_item_ids_count(t.item_ids); i++) {
        const int64_t time_ms = tide_item_ids_at(t.item_ids, i).time_ns / TIDE_NS_PER_MS;

        t.min_ms = time_ms < t.min_ms ? time_ms : t.min_ms;
        t.max_ms = time_ms > t.max_ms ? time_ms : t.max_ms;
    }
    return t.item_ids.len == 0 ? TIDE_OK : delete_from(shard, &t);
}

/* Returns whether a matcher names no label. No series matches it, and a list of many would take
 * more memory than readers of a catalog allow (tide_proto_read()). */
static bool has_nameless(const struct tide_tombstone *t)
{
    for (size_t i = 0; i < t->matcher_count; i++)
        if (t->matchers[i].name.len == 0)
            return true;
    return false;
}

/* Returns whether compiling the regular expressions takes too long: each replica does it, and each
 * reader of the blocks. */
static bool is_too_complex(const struct tide_tombstone *t)
{
    size_t instructions = 0;

    for (size_t i = 0; i < t->matcher_count; i++)
        if (t->matchers[i].kind == TIDE_MATCH_REGEX)
            instructions += tide_regex_instructions(t->matchers[i].regex);
    for (size_t i = 0; i < t->line_filter_count; i++)
        if (t->line_filters[i].regex != NULL)
            instructions += tide_regex_instructions(t->line_filters[i].regex);
    return instructions > TIDE_TOMBSTONE_INSTRUCTIONS_MAX;
}

static enum tide_err explain_limit(uint32_t id, struct tide_diag *diag)
{
    return tide_diag_err(
        diag, TIDE_ERR_LIMIT,
        "shard %u: too many tombstones are waiting for compaction: call clean_tombstones first",
        id);
}

enum tide_err tide__deletion_check(struct tide_ingester *ingester, uint32_t id,
                                   const struct tide_tombstone *tombstone, struct tide_diag *diag)
{
    struct tide_shard *shard;
    bool fits = true;

    if (is_too_complex(tombstone))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the regular expressions are too large for a deletion: split them");
    if (has_nameless(tombstone))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a matcher of the deletion has no label name");
    if (!tide_item_ids_are_sorted(tombstone->item_ids))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the ids of the deletion are not sorted");
    shard = tide__shard_use(ingester, id);
    if (shard != NULL) {
        struct shard_state *state = tide__shard_state(shard);

        fits = has_room(state, tombstone);
        tide__state_unref(state);
        tide__shard_release(shard);
    }
    return fits ? TIDE_OK : explain_limit(id, diag);
}

enum tide_err tide_ingester_delete(struct tide_ingester *ingester, uint32_t id,
                                   const struct tide_tombstone *tombstone, struct tide_diag *diag)
{
    struct tide_shard *shard;
    enum tide_err err = tide__deletion_check(ingester, id, tombstone, diag);

    if (err != TIDE_OK)
        return err;
    err = TIDE_ERR_NOT_LEADER;
    shard = tide__shard_use(ingester, id);
    if (shard != NULL && tide__shard_proposes(shard))
        err = tombstone->item_ids.len > 0 ? delete_ids_from(shard, *tombstone)
                                          : delete_from(shard, tombstone);
    if (err == TIDE_OK) {
        atomic_store_explicit(&shard->deleted_tenants[tombstone->signal],
                              tide_tenant_hash(tombstone->tenant), memory_order_relaxed);
        atomic_store_explicit(&shard->deleted_ms[tombstone->signal], tide__clock_now(shard),
                              memory_order_relaxed);
    }
    if (shard != NULL)
        tide__shard_release(shard);
    if (err == TIDE_ERR_NOT_LEADER)
        return tide_diag_err(diag, err, "this node does not lead shard %u", id);
    if (err == TIDE_ERR_LIMIT)
        return explain_limit(id, diag);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "shard %u: %s", id, tide_err_text(err));
}
