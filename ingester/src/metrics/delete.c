/* Deletions. An item of the log deletes the samples that exist at its index: those in memory leave
 * the heads, and a tombstone hides those in blocks until a merge erases them. Samples that come
 * later stay.
 *
 * The loop thread of a shard works for all tenants. So the leader cuts a deletion with much work in
 * memory into parts, each an item of its own, and items of others come between them. */
#include "shard/shard_private.h"

#include "tide/base/mem.h"

/* Limit for the size of the regular expressions of one deletion: some milliseconds to compile. */
#define INSTRUCTIONS_MAX 50000u
/* Removing a whole series costs about as much as writing this many samples again. */
#define SERIES_SAMPLES 50u
/* Series that are removed in one go, under the lock of the head. */
#define SLICE_SERIES 512u

/* The series to look at, by their order keys (upper 32 bits of the identity), both inclusive. */
struct keys {
    uint32_t first, last;
};

/* ---- In a head ---- */

enum tide_err tide__delete_select(struct tide_head *head, const struct tide_tombstone *t,
                                  struct tide_query_limits *limits, struct tide_series_set **out)
{
    const struct tide_select select = {.tenant = t->tenant,
                                       .matchers = t->matchers,
                                       .matcher_count = t->matcher_count,
                                       .mint_ms = t->min_ms,
                                       .maxt_ms = t->max_ms};

    return tide_head_select_with_empty(head, &select, limits, out);
}

static bool is_touched(const struct tide_head_extent *extent, const struct tide_tombstone *t)
{
    return extent->samples > 0 && extent->first_ms <= t->max_ms && extent->last_ms >= t->min_ms;
}

static bool is_covered(const struct tide_head_extent *extent, const struct tide_tombstone *t)
{
    return extent->first_ms >= t->min_ms && extent->last_ms <= t->max_ms;
}

uint64_t tide__delete_cost(struct tide_head *head, uint32_t ref, const struct tide_tombstone *t)
{
    struct tide_head_extent extent;

    tide_head_extent(head, ref, &extent);
    if (!is_touched(&extent, t))
        return extent.samples == 0 ? SERIES_SAMPLES : 1;
    return SERIES_SAMPLES + (is_covered(&extent, t) ? 0 : extent.samples);
}

/* Returns the samples from low to high - 1 of a series. */
static struct tide_series_samples run_of(const struct tide_series_samples *s, size_t low,
                                         size_t high)
{
    struct tide_series_samples run = *s;

    run.count = high - low;
    run.times_ms += low;
    run.values += low;
    run.histograms = s->histograms == NULL ? NULL : s->histograms + low;
    run.starts_ms = s->starts_ms == NULL ? NULL : s->starts_ms + low;
    return run;
}

/* Deletes a part of a series by writing the rest of it again. */
static enum tide_err cut_series(struct tide_head *head, uint32_t ref,
                                const struct tide_tombstone *t, struct tide_batch *batch)
{
    const struct tide_series_samples *s;
    struct tide_series_samples before, after;
    size_t low = 0, high;
    enum tide_err err = tide_head_read(head, ref, batch);

    if (err != TIDE_OK)
        return err;
    s = &batch->series[0];
    while (low < s->count && s->times_ms[low] < t->min_ms)
        low++;
    for (high = low; high < s->count && s->times_ms[high] <= t->max_ms;)
        high++;
    if (low == high)
        return TIDE_OK;
    before = run_of(s, 0, low);
    after = run_of(s, high, s->count);
    tide_head_flush_begin(head, INT64_MAX);
    err = tide_head_clear(head, ref);
    if (err == TIDE_OK)
        err = tide__append_series(head, ref, &before);
    if (err == TIDE_OK)
        err = tide__append_series(head, ref, &after);
    tide_head_flush_end(head);
    return err;
}

/* A deletion in one head. */
struct deleting {
    struct tide_head *head;
    struct tenant *tenant; /* NULL: the head has the samples that are kept apart. */
    const struct tide_tombstone *t;
    struct tide_batch batch;
    uint32_t removed[SLICE_SERIES]; /* Series of which nothing stays. */
    size_t removed_count;
};

static enum tide_err remove_series(struct deleting *d)
{
    const size_t count = d->removed_count;

    d->removed_count = 0;
    return d->tenant == NULL ? tide_head_remove(d->head, d->removed, count)
                             : tide__tenant_remove(d->tenant, d->removed, count);
}

static enum tide_err delete_in_series(struct deleting *d, uint32_t ref)
{
    const struct tide_tombstone *t = d->t;
    struct tide_head_extent extent;
    enum tide_err err = TIDE_OK;

    tide_head_extent(d->head, ref, &extent);
    if ((is_touched(&extent, t) && is_covered(&extent, t)) ||
        (d->tenant != NULL && tide__idle_ends_within(d->tenant, ref, t->min_ms, t->max_ms))) {
        d->removed[d->removed_count++] = ref;
        return d->removed_count == SLICE_SERIES ? remove_series(d) : TIDE_OK;
    }
    if (d->tenant != NULL)
        err = tide__ha_series_delete(&d->tenant->tables[TABLE_MERGED], ref, t->min_ms, t->max_ms);
    return err == TIDE_OK && is_touched(&extent, t) ? cut_series(d->head, ref, t, &d->batch) : err;
}

static enum tide_err delete_in_head(struct tide_head *head, struct tenant *tenant,
                                    const struct tide_tombstone *t, struct keys keys)
{
    struct deleting d = {.head = head, .tenant = tenant, .t = t, .batch.arena = tide_arena_new(0)};
    struct tide_series_set *set = NULL;
    enum tide_err err = d.batch.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide__delete_select(head, t, NULL, &set);
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        const uint32_t key = set->ops->order_key(set, i);

        if (key >= keys.first && key <= keys.last)
            err = delete_in_series(&d, tide_head_set_ref(set, i));
    }
    if (err == TIDE_OK)
        err = remove_series(&d);
    if (set != NULL)
        set->ops->free(set);
    tide_arena_free(d.batch.arena);
    return err == TIDE_OK ? tide_head_repack(head) : err;
}

/* ---- Items of the log ---- */

static enum tide_err delete_in_memory(struct shard_state *state, const struct tide_tombstone *t,
                                      struct keys keys)
{
    struct tenant *tenant = tide__state_tenant(state, t->tenant);
    enum tide_err err = TIDE_OK;

    if (tenant != NULL)
        err = delete_in_head(tenant->head, tenant, t, keys);
    if (err == TIDE_OK && tenant != NULL && tenant->deferred != NULL)
        err = delete_in_head(tenant->deferred->head, NULL, t, keys);
    if (err == TIDE_OK && tenant != NULL && tide_head_series_count(tenant->head) == 0)
        tide__state_prune(state);
    return err;
}

static enum tide_err delete_exemplars(struct shard_state *state, const struct tide_tombstone *t)
{
    struct tenant *tenant = tide__state_tenant(state, t->tenant);

    return tenant == NULL ? TIDE_OK
                          : tide_exemplars_delete(atomic_load(&tenant->exemplars), t->matchers,
                                                  t->matcher_count, t->min_ms, t->max_ms);
}

/* Adds the tombstone, if some block may have samples for it. */
static enum tide_err delete_in_blocks(struct shard *shard, const Store__Tombstone *message,
                                      const struct tide_tombstone *t, enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    struct blocks *blocks = &state->blocks;
    enum tide_err err;

    if (!tide__tombstone_needed(blocks, t))
        return TIDE_OK;
    if (!tide__tombstones_accept(blocks, t->tenant, 1)) {
        *outcome = TIDE_ERR_LIMIT;
        return TIDE_OK;
    }
    pthread_rwlock_wrlock(&state->tenants_lock);
    err = tide__tombstones_add(blocks, message, shard->id, tide__catalog_next_index(blocks));
    pthread_rwlock_unlock(&state->tenants_lock);
    return err;
}

/* Deletes samples in blocks and in memory, and exemplars. The tombstone comes first, so that no
 * reader sees a difference. */
static enum tide_err delete_all(struct shard *shard, const Store__Tombstone *message,
                                const struct tide_tombstone *t, enum tide_err *outcome)
{
    const struct keys all = {0, UINT32_MAX};
    enum tide_err err = delete_in_blocks(shard, message, t, outcome);

    if (err != TIDE_OK || *outcome != TIDE_OK)
        return err;
    err = delete_exemplars(shard->state, t);
    return err == TIDE_OK ? delete_in_memory(shard->state, t, all) : err;
}

enum tide_err tide__apply_deletion(struct shard *shard, uint8_t kind,
                                   const Store__Deletion *deletion, enum tide_err *outcome)
{
    const struct keys keys = {deletion->first_key, deletion->last_key};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_tombstone t;
    enum tide_err err = TIDE_ERR_CORRUPT;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (deletion->tombstone != NULL)
        err = tide_tombstone_from_message(deletion->tombstone, arena, &t);
    if (err == TIDE_OK) {
        t.index = UINT64_MAX; /* It is newer than all blocks. */
        if (kind == TIDE__ITEM_DELETE_PART)
            err = delete_in_memory(shard->state, &t, keys);
        else if (kind == TIDE__ITEM_DELETE_EXEMPLARS)
            err = delete_exemplars(shard->state, &t);
        else if (kind == TIDE__ITEM_DELETE_BLOCKS)
            err = delete_in_blocks(shard, deletion->tombstone, &t, outcome);
        else
            err = delete_all(shard, deletion->tombstone, &t, outcome);
        tide_tombstone_release(&t);
    }
    tide_arena_free(arena);
    return err;
}

void tide__deletion_write(uint8_t kind, const struct tide_tombstone *t, uint32_t first_key,
                          uint32_t last_key, struct tide_buf *item)
{
    struct tide_arena *arena = tide_arena_new(0);
    Store__Deletion deletion = STORE__DELETION__INIT;

    deletion.tombstone = arena == NULL ? NULL : tide_tombstone_to_message(t, arena);
    deletion.first_key = first_key;
    deletion.last_key = last_key;
    item->failed = item->failed || deletion.tombstone == NULL;
    tide__item_write(kind, &deletion, item);
    tide_arena_free(arena);
}

/* ---- What is asked for ---- */

/* Cuts a deletion in memory into parts: adds the last key of each part but the last to ends
 * (uint32_t). */
static enum tide_err plan_parts(struct tide_head *head, const struct tide_tombstone *t,
                                struct tide_buf *ends)
{
    struct tide_series_set *set;
    uint64_t cost = 0;
    enum tide_err err = tide__delete_select(head, t, NULL, &set);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < set->count; i++) {
        const uint32_t key = set->ops->order_key(set, i);

        cost += tide__delete_cost(head, tide_head_set_ref(set, i), t);
        if (cost < TIDE__DELETE_PART_COST || i + 1 == set->count ||
            set->ops->order_key(set, i + 1) == key)
            continue;
        tide_buf_add(ends, &key, sizeof(key));
        cost = 0;
    }
    set->ops->free(set);
    return tide_buf_ok(ends);
}

static enum tide_err propose_parts(struct shard *shard, const struct tide_tombstone *t,
                                   const struct tide_buf *ends)
{
    const uint32_t *last = (const uint32_t *)(const void *)ends->ptr;
    uint32_t first = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < ends->len / sizeof(*last); i++) {
        struct tide_buf item = {0};

        tide__deletion_write(TIDE__ITEM_DELETE_PART, t, first, last[i], &item);
        err = tide__shard_propose_wait(shard, &item, NULL);
        first = last[i] + 1;
    }
    return err;
}

/* Returns whether the list of tombstones has room for the deletion. If not, nothing should be
 * deleted in memory either. */
static bool accepts(struct shard_state *state, const struct tide_tombstone *tombstone)
{
    struct tide_tombstone t = *tombstone;
    bool accepts;

    t.index = UINT64_MAX;
    pthread_rwlock_rdlock(&state->tenants_lock);
    accepts = !tide__tombstone_needed(&state->blocks, &t) ||
              tide__tombstones_accept(&state->blocks, t.tenant, 1);
    pthread_rwlock_unlock(&state->tenants_lock);
    return accepts;
}

/* Deletes those samples in memory that take long. *kind becomes the kind of the item that deletes
 * the rest. */
static enum tide_err delete_parts(struct shard *shard, struct tenant *tenant,
                                  const struct tide_tombstone *t, uint8_t *kind)
{
    struct tide_buf ends = {0};
    enum tide_err err;

    *kind = TIDE__ITEM_DELETE;
    if (tide__delete_has_patterns(t)) {
        *kind = TIDE__ITEM_DELETE_BLOCKS;
        return tenant == NULL ? TIDE_OK : tide__delete_matched(shard, tenant, t);
    }
    err = tenant == NULL ? TIDE_OK : plan_parts(tenant->head, t, &ends);
    if (err == TIDE_ERR_UNAVAILABLE) /* Samples are on the move; then few are left in memory. */
        err = TIDE_OK;
    if (err == TIDE_OK)
        err = propose_parts(shard, t, &ends);
    tide_buf_deinit(&ends);
    return err;
}

static enum tide_err delete_from(struct shard *shard, const struct tide_tombstone *t)
{
    struct shard_state *state = tide__shard_state(shard);
    struct tenant *tenant = tide__state_tenant_use(state, t->tenant);
    struct tide_buf item = {0};
    uint8_t kind = 0;
    enum tide_err err = accepts(state, t) ? TIDE_OK : TIDE_ERR_LIMIT;

    if (err == TIDE_OK)
        err = delete_parts(shard, tenant, t, &kind);
    tide__tenant_unref(tenant);
    tide__state_unref(state);
    if (err != TIDE_OK)
        return err;
    tide__deletion_write(kind, t, 0, 0, &item);
    return tide__shard_propose_wait(shard, &item, NULL);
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
    return instructions > INSTRUCTIONS_MAX;
}

enum tide_err tide_ingester_delete(struct tide_ingester *ingester, uint32_t id,
                                   const struct tide_tombstone *tombstone, struct tide_diag *diag)
{
    struct shard *shard;
    enum tide_err err = TIDE_ERR_NOT_LEADER;

    if (is_too_complex(tombstone))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the regular expressions are too large for a deletion: split them");
    if (has_nameless(tombstone))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a matcher of a deletion names no label");
    shard = tide__shard_use(ingester, id);
    if (shard != NULL && tide__shard_proposes(shard))
        err = delete_from(shard, tombstone);
    if (shard != NULL)
        tide__shard_release(shard);
    if (err == TIDE_ERR_NOT_LEADER)
        return tide_diag_err(diag, err, "this node does not lead shard %u", id);
    if (err == TIDE_ERR_LIMIT)
        return tide_diag_err(diag, err,
                             "shard %u: too many deletions wait for a merge of its blocks: call "
                             "clean_tombstones first",
                             id);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "shard %u: %s", id, tide_err_text(err));
}
