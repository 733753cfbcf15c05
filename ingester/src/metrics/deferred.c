/* Moves samples from a shard's heads into blocks, with two items of its log:
 *
 *   SEAL     has a time. Samples before it that come from now on are stored in the head, and copied
 *            to a separate head as well. So blocks can be built from the head without a copy of it,
 *            however long that takes.
 *   PUBLISH  has the new blocks. They join the list of blocks, the head drops all samples before
 *            that time, and the copied ones are put back. A sample that is in a block too counts
 *            once.
 *
 * A SEAL replaces the one before, and a PUBLISH is valid only for the last SEAL. So a new leader
 * can begin again, whatever the old one has done. The SEAL reserves an index for the blocks. So
 * deletions that come while the blocks are being built apply to them, too. For changes by merges
 * see catalog_replace.c, for deletions delete.c. */
#include "shard/shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* Limit for one shard. Beyond it, pushes with such samples get TIDE_ERR_BUSY until the blocks are
 * published, and distributors send them again for a while. Putting this many samples back takes a
 * quarter of a second, in which the loop thread does nothing else; with more, other nodes could
 * take it for dead. */
#define DEFERRED_SAMPLES_MAX 2000000u

/* ---- What is noted apart ---- */

struct deferred *tide__deferred_ref(struct deferred *deferred)
{
    /* Relaxed: the caller has a reference already. */
    atomic_fetch_add_explicit(&deferred->refs, 1, memory_order_relaxed);
    return deferred;
}

void tide__deferred_unref(struct deferred *deferred)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    if (deferred == NULL || atomic_fetch_sub_explicit(&deferred->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide_head_free(deferred->head);
    tide_mem_free(deferred);
}

enum tide_err tide__deferred_new(const struct shard_state *state, struct tide_head *head,
                                 struct deferred **out)
{
    struct tide_head_options options = tide__state_head_options(state);
    struct deferred *deferred = tide_mem_new(sizeof(*deferred));
    enum tide_err err = deferred == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    options.series_max = UINT32_MAX; /* The limit was checked when these series were created. */
    if (err == TIDE_OK && head == NULL)
        err = tide_head_new(&options, &head);
    if (err != TIDE_OK) {
        tide_mem_free(deferred);
        return err;
    }
    atomic_init(&deferred->refs, 1);
    deferred->head = head;
    *out = deferred;
    return TIDE_OK;
}

static void drop_deferred(struct shard_state *state)
{
    for (size_t i = 0; i < TENANT_BUCKETS; i++) {
        for (struct tenant *tenant = state->tenants[i]; tenant != NULL; tenant = tenant->next) {
            tide__deferred_unref(tenant->deferred);
            tenant->deferred = NULL;
        }
    }
    state->seal.deferred_samples = 0;
    atomic_store_explicit(&state->full_before_ms, INT64_MIN, memory_order_relaxed);
}

static bool any_before(const int64_t *times_ms, size_t count, int64_t cut_ms)
{
    for (size_t i = 0; i < count; i++)
        if (times_ms[i] < cut_ms)
            return true;
    return false;
}

static bool has_before(const struct tide_push *push, int64_t cut_ms)
{
    return any_before(push->times_ms, push->sample_count, cut_ms) ||
           any_before(push->histogram_times_ms, push->histogram_count, cut_ms);
}

static bool is_old(const struct shard_state *state, const struct tide_push *push)
{
    return state->seal.index != 0 && has_before(push, state->seal.cut_ms);
}

bool tide__defer_is_full(struct shard_state *state, const struct tide_push *push)
{
    const bool full = state->seal.deferred_samples >= DEFERRED_SAMPLES_MAX && is_old(state, push);

    if (full)
        atomic_store_explicit(&state->full_before_ms, state->seal.cut_ms, memory_order_relaxed);
    return full;
}

enum tide_err tide__defer_check(struct shard *shard, struct tide_slice bytes)
{
    struct shard_state *state = tide__shard_state(shard);
    const int64_t cut_ms = atomic_load_explicit(&state->full_before_ms, memory_order_relaxed);
    struct tide_arena *arena;
    struct tide_push push;
    enum tide_err err;

    tide__state_unref(state);
    if (cut_ms == INT64_MIN || !tide__shard_proposes(shard))
        return TIDE_OK;
    arena = tide_arena_new(TIDE__APPLY_BYTES_MAX);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_push_decode(bytes, arena, &push);
    if (err == TIDE_OK && has_before(&push, cut_ms))
        err = TIDE_ERR_BUSY;
    tide_arena_free(arena);
    return err;
}

/* Samples for a head, as columns. */
struct columns {
    struct tide_buf refs;   /* uint32_t */
    struct tide_buf times;  /* int64_t */
    struct tide_buf values; /* uint64_t; or struct tide_slice of histograms */
    struct tide_buf starts; /* int64_t */
    size_t count;
};

static void columns_deinit(struct columns *c)
{
    tide_buf_deinit(&c->refs);
    tide_buf_deinit(&c->times);
    tide_buf_deinit(&c->values);
    tide_buf_deinit(&c->starts);
}

static void columns_add(struct columns *c, uint32_t ref, int64_t time_ms, const void *value,
                        size_t value_bytes, int64_t start_ms)
{
    tide_buf_add(&c->refs, &ref, sizeof(ref));
    tide_buf_add(&c->times, &time_ms, sizeof(time_ms));
    tide_buf_add(&c->values, value, value_bytes);
    tide_buf_add(&c->starts, &start_ms, sizeof(start_ms));
    c->count++;
}

/* Appends the columns to a head. No sample is refused for its age, which was checked when it came.
 */
static enum tide_err columns_append(const struct columns *c, struct tide_head *head,
                                    bool histograms)
{
    const uint32_t *refs = (const uint32_t *)(const void *)c->refs.ptr;
    const int64_t *times_ms = (const int64_t *)(const void *)c->times.ptr;
    const int64_t *starts_ms = (const int64_t *)(const void *)c->starts.ptr;
    struct tide_head_rejects rejects = {0};
    enum tide_err err = tide_buf_ok(&c->refs);

    if (err == TIDE_OK)
        err = tide_buf_ok(&c->times);
    if (err == TIDE_OK)
        err = tide_buf_ok(&c->values);
    if (err == TIDE_OK)
        err = tide_buf_ok(&c->starts);
    if (err == TIDE_OK && c->count > 0)
        err = histograms ? tide_head_append_histograms(
                               head, refs, times_ms,
                               (const struct tide_slice *)(const void *)c->values.ptr, starts_ms,
                               c->count, 0, NULL, &rejects)
                         : tide_head_append(head, refs, times_ms,
                                            (const uint64_t *)(const void *)c->values.ptr,
                                            starts_ms, c->count, NULL, &rejects);
    tide_mem_free(rejects.items);
    return err;
}

/* Finds series of one head in another. */
struct references {
    struct tide_head *from, *to;
    struct tide_slice tenant;
    uint64_t identity_seed;
    struct tide_arena *arena;
    uint32_t last_from, last_to; /* Samples of a series often follow each other. */
    bool some;
};

static enum tide_err reference(struct references *r, uint32_t from, uint32_t *to)
{
    struct tide_labels labels;
    enum tide_err err = TIDE_OK;

    if (!r->some || r->last_from != from) {
        tide_arena_reset(r->arena);
        err = tide_head_labels(r->from, from, r->arena, &labels);
        if (err == TIDE_OK)
            err = tide_head_series(r->to, tide_labels_identity(r->tenant, labels, r->identity_seed),
                                   labels, &r->last_to);
        if (err != TIDE_OK)
            return err;
        r->last_from = from;
        r->some = true;
    }
    *to = r->last_to;
    return TIDE_OK;
}

/* Returns whether the sample at index was refused. at moves along the rejects. */
static bool is_refused(const struct tide_head_rejects *rejects, size_t index, size_t *at)
{
    while (*at < rejects->count && rejects->items[*at].index < index)
        (*at)++;
    return *at < rejects->count && rejects->items[*at].index == index;
}

static enum tide_err defer(struct shard *shard, struct references *r, const struct tide_push *push,
                           const uint32_t *refs, const uint32_t *histogram_refs)
{
    const int64_t cut_ms = shard->state->seal.cut_ms;
    struct columns floats = {.count = 0}, histograms = {.count = 0};
    enum tide_err err = TIDE_OK;
    size_t at = 0;
    uint32_t ref = 0;

    for (size_t i = 0; err == TIDE_OK && i < push->sample_count; i++) {
        if (push->times_ms[i] >= cut_ms || is_refused(&shard->rejects, i, &at))
            continue;
        err = reference(r, refs[i], &ref);
        columns_add(&floats, ref, push->times_ms[i], &push->bits[i], sizeof(push->bits[i]),
                    push->starts_ms == NULL ? 0 : push->starts_ms[i]);
    }
    for (size_t i = 0; err == TIDE_OK && i < push->histogram_count; i++) {
        if (push->histogram_times_ms[i] >= cut_ms ||
            is_refused(&shard->rejects, push->sample_count + i, &at))
            continue;
        err = reference(r, histogram_refs[i], &ref);
        columns_add(&histograms, ref, push->histogram_times_ms[i], &push->histograms[i],
                    sizeof(push->histograms[i]),
                    push->histogram_starts_ms == NULL ? 0 : push->histogram_starts_ms[i]);
    }
    if (err == TIDE_OK)
        err = columns_append(&floats, r->to, false);
    if (err == TIDE_OK)
        err = columns_append(&histograms, r->to, true);
    shard->state->seal.deferred_samples += floats.count + histograms.count;
    columns_deinit(&floats);
    columns_deinit(&histograms);
    return err;
}

enum tide_err tide__defer(struct shard *shard, struct tenant *tenant, const struct tide_push *push,
                          const uint32_t *refs, const uint32_t *histogram_refs)
{
    struct references r = {.from = tenant->head,
                           .tenant = tenant->name,
                           .identity_seed = shard->ingester->identity_seed};
    enum tide_err err = TIDE_OK;

    if (!is_old(shard->state, push))
        return TIDE_OK;
    if (tenant->deferred == NULL)
        err = tide__deferred_new(shard->state, NULL, &tenant->deferred);
    if (err != TIDE_OK)
        return err;
    r.to = tenant->deferred->head;
    r.arena = tide_arena_new(0);
    err = r.arena == NULL ? TIDE_ERR_NO_MEMORY : defer(shard, &r, push, refs, histogram_refs);
    tide_arena_free(r.arena);
    return err;
}

/* ---- Putting back ---- */

enum tide_err tide__append_series(struct tide_head *head, uint32_t ref,
                                  const struct tide_series_samples *s)
{
    struct columns floats = {.count = 0}, histograms = {.count = 0};
    struct tide_buf encoded = {0};
    struct tide_buf ends = {0}; /* size_t: where each histogram ends. */
    enum tide_err err;

    for (size_t i = 0; i < s->count; i++) {
        const int64_t start_ms = s->starts_ms == NULL ? 0 : s->starts_ms[i];

        if (s->histograms != NULL && s->histograms[i] != NULL) {
            const struct tide_slice later = {NULL, 0};

            tide_histogram_encode(s->histograms[i], &encoded);
            tide_buf_add(&ends, &encoded.len, sizeof(encoded.len));
            columns_add(&histograms, ref, s->times_ms[i], &later, sizeof(later), start_ms);
        } else {
            const uint64_t bits = tide_value_bits(s->values[i]);

            columns_add(&floats, ref, s->times_ms[i], &bits, sizeof(bits), start_ms);
        }
    }
    err = tide_buf_ok(&encoded);
    if (err == TIDE_OK)
        err = tide_buf_ok(&ends);
    if (err == TIDE_OK)
        err = tide_buf_ok(&histograms.values);
    for (size_t i = 0, from = 0; err == TIDE_OK && i < histograms.count; i++) {
        const size_t end = ((const size_t *)(const void *)ends.ptr)[i];

        ((struct tide_slice *)(void *)histograms.values.ptr)[i] =
            (struct tide_slice){encoded.ptr + from, end - from};
        from = end;
    }
    if (err == TIDE_OK)
        err = columns_append(&floats, head, false);
    if (err == TIDE_OK)
        err = columns_append(&histograms, head, true);
    tide_buf_deinit(&encoded);
    tide_buf_deinit(&ends);
    columns_deinit(&floats);
    columns_deinit(&histograms);
    return err;
}

/* Puts the samples that were kept apart back, in the order of identity, which is the same on every
 * replica. */
static enum tide_err put_back(struct shard *shard, struct tenant *tenant)
{
    const struct tide_select all = {
        .tenant = tenant->name, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_set *set = NULL;
    enum tide_err err = batch.arena == NULL || arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_head_select(tenant->deferred->head, &all, NULL, &set);
    tide_head_series_max_set(tenant->head, UINT32_MAX); /* The limit was checked before. */
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        struct tide_labels labels;
        uint32_t ref;

        tide_arena_reset(arena);
        err = set->ops->labels(set, i, arena, &labels);
        if (err == TIDE_OK)
            err = tide_head_series(
                tenant->head,
                tide_labels_identity(tenant->name, labels, shard->ingester->identity_seed), labels,
                &ref);
        if (err == TIDE_OK)
            err = set->ops->read(set, i, 1, INT64_MIN, INT64_MAX, &batch);
        if (err == TIDE_OK)
            err = tide__append_series(tenant->head, ref, &batch.series[0]);
    }
    tide_head_series_max_set(tenant->head, shard->state->rules.series_max);
    if (set != NULL)
        set->ops->free(set);
    tide_arena_free(arena);
    tide_arena_free(batch.arena);
    return err;
}

/* ---- Items of the log ---- */

enum tide_err tide__apply_seal(struct shard *shard, uint64_t index, const Store__Seal *seal)
{
    struct shard_state *state = shard->state;
    const bool ends = seal->cut_ms == INT64_MIN;

    drop_deferred(state); /* All of it is in the heads. */
    state->seal.index = ends ? 0 : index;
    state->seal.cut_ms = seal->cut_ms;
    pthread_rwlock_wrlock(&state->tenants_lock);
    state->blocks.coming = 0;
    if (ends)
        tide__tombstones_expire(&state->blocks);
    else
        state->blocks.coming = tide__catalog_next_index(&state->blocks);
    TIDE_ASSERT((state->seal.index == 0) == (state->blocks.coming == 0));
    pthread_rwlock_unlock(&state->tenants_lock);
    return TIDE_OK;
}

/* Returns TIDE_ERR_CORRUPT if one of the entries is invalid. Then nothing of the item is applied.
 */
static enum tide_err check_blocks(Store__BlockEntry *const *blocks, size_t count)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_block_entry entry;

        err = tide_block_entry_from_message(blocks[i], &entry);
    }
    return err;
}

/* Drops the samples that are in blocks now, and puts back those that were kept apart. */
static enum tide_err drop_sealed(struct shard *shard, struct tenant *tenant,
                                 const Store__Publish *publish)
{
    const int64_t cut_ms = shard->state->seal.cut_ms;
    enum tide_err err;

    tide_head_flush_begin(tenant->head, cut_ms);
    err = publish->keeps_idle ? tide__tenant_flush(shard->state, tenant, publish->evicts)
                              : tide__tenant_truncate(tenant, cut_ms);
    if (err == TIDE_OK && tenant->deferred != NULL) {
        err = put_back(shard, tenant);
        TIDE_ASSERT(err != TIDE_OK || tide_head_sample_count(tenant->head) >=
                                          tide_head_sample_count(tenant->deferred->head));
    }
    tide_head_flush_end(tenant->head);
    return err == TIDE_OK ? tide_head_repack(tenant->head) : err;
}

enum tide_err tide__apply_publish(struct shard *shard, const Store__Publish *publish,
                                  enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    enum tide_err err = check_blocks(publish->blocks, publish->n_blocks);

    if (err != TIDE_OK)
        return err;
    if (publish->seal == 0 || publish->seal != state->seal.index ||
        publish->n_blocks > TIDE__BLOCKS_MAX - state->blocks.count) {
        *outcome = TIDE_ERR_BUSY;
        return TIDE_OK;
    }
    TIDE_ASSERT(state->blocks.coming != 0); /* The seal has reserved this index. */
    /* The blocks come before the heads drop the samples, since readers look at the heads first. */
    pthread_rwlock_wrlock(&state->tenants_lock);
    err = tide__catalog_add_all(&state->blocks, shard->id, state->blocks.coming, publish->blocks,
                                publish->n_blocks);
    state->blocks.coming = 0;
    pthread_rwlock_unlock(&state->tenants_lock);
    tide__catalog_note_change(shard);
    for (size_t i = 0; i < TENANT_BUCKETS; i++)
        for (struct tenant *t = state->tenants[i]; err == TIDE_OK && t != NULL; t = t->next)
            err = drop_sealed(shard, t, publish);
    drop_deferred(state);
    state->seal.index = 0;
    atomic_store_explicit(&state->published_ms, state->time.now_ms, memory_order_relaxed);
    tide__retention_blocks(shard);
    if (err == TIDE_OK)
        tide__state_prune(state);
    return err;
}

enum tide_err tide__apply_replace(struct shard *shard, const Store__Replace *change,
                                  enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    enum tide_err err = check_blocks(change->with, change->n_with);

    if (err != TIDE_OK)
        return err;
    pthread_rwlock_wrlock(&state->tenants_lock);
    err = tide__catalog_change(&state->blocks, shard->id, change);
    pthread_rwlock_unlock(&state->tenants_lock);
    tide__catalog_note_change(shard);
    if (err == TIDE_OK && change->n_with == 0)
        tide__state_prune(state); /* Merging may have left nothing of a tenant. */
    if (err == TIDE_ERR_BUSY || err == TIDE_ERR_LIMIT)
        *outcome = err;
    return err == TIDE_ERR_NO_MEMORY || err == TIDE_ERR_CORRUPT ? err : TIDE_OK;
}
