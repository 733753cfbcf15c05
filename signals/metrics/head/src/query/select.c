/* Selects series: takes references from the index and sorts them by identity. */
#include "read_private.h"

#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#define PREFETCH_AHEAD 16u

struct set {
    struct tide_series_set base;
    struct tide_head *head;
    struct tide_index *index; /* Keeps the index alive, because the head may replace it. */
    struct tide_query_limits *limits;
    struct tide_index_refs refs;
    uint64_t flushes;  /* Value of head->moves at the time of the selection. */
    int64_t sealed_ms; /* See tide_head_select_sealed(). INT64_MIN: all samples are read. */
    bool any_order;    /* The series are not sorted by identity. */
};

static struct set *set_of(struct tide_series_set *set)
{
    return (struct set *)set; /* base is its first member. */
}

static enum tide_err set_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                struct tide_labels *out)
{
    const struct set *s = set_of(set);
    const size_t left = s->refs.count - i;

    /* Callers usually get the labels of all series, whose order is not that in memory. */
    if (i % PREFETCH_AHEAD == 0)
        tide_index_prefetch(s->index, s->refs.refs + i,
                            left < PREFETCH_AHEAD ? left : PREFETCH_AHEAD);
    return tide_index_labels(s->index, s->refs.refs[i], arena, out);
}

static struct tide_slice set_label(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    return tide_index_label(set_of(set)->index, set_of(set)->refs.refs[i], name);
}

static enum tide_err set_label_values(struct tide_series_set *set, size_t first, size_t count,
                                      struct tide_slice name, struct tide_slice *out)
{
    const struct set *s = set_of(set);

    tide_index_label_values(s->index, s->refs.refs + first, count, name, out);
    return TIDE_OK;
}

static enum tide_err set_read(struct tide_series_set *set, size_t first, size_t count,
                              int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct set *s = set_of(set);
    const struct tide__view view = {tide__read_chosen_slice, s->flushes, s->sealed_ms};

    if (batch->ahead > s->refs.count - first - count)
        batch->ahead = s->refs.count - first - count;
    return tide__head_read(s->head, s->refs.refs + first, count, mint_ms, maxt_ms, &view, s->limits,
                           batch);
}

static enum tide_err set_count(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                               struct tide_diag *diag)
{
    const struct set *s = set_of(set);

    (void)diag;
    return tide__head_count(s->head, s->refs.refs + first, count, mint_ms, maxt_ms, s->flushes,
                            s->limits, size);
}

static void set_free(struct tide_series_set *set)
{
    struct set *s = set_of(set);

    if (s == NULL)
        return;
    tide_index_refs_deinit(&s->refs);
    tide_index_unref(s->index);
    tide_mem_free(s);
}

static uint32_t set_order_key(const struct tide_series_set *set, size_t i)
{
    const struct set *s = (const struct set *)set;

    return tide_index_order_key(s->index, s->refs.refs[i]);
}

static enum tide_err set_sort(struct tide_series_set *set)
{
    struct set *s = set_of(set);
    enum tide_err err = TIDE_OK;

    if (s->any_order)
        err = tide_index_sort(s->index, s->refs.refs, s->refs.count, s->limits);
    s->any_order = s->any_order && err != TIDE_OK;
    return err;
}

static enum tide_err set_reorder(struct tide_series_set *set, const uint32_t *order)
{
    struct set *s = set_of(set);
    uint32_t *refs = tide_mem_alloc(set->count * sizeof(*refs));

    if (refs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < set->count; i++)
        refs[i] = s->refs.refs[order[i]];
    for (size_t i = 0; i < set->count; i++)
        s->refs.refs[i] = refs[i];
    tide_mem_free(refs);
    s->any_order = true;
    return TIDE_OK;
}

static enum tide_err set_hashes(struct tide_series_set *set, size_t first, size_t count,
                                uint64_t seed, uint32_t *keys, uint64_t *fingerprints)
{
    const struct set *s = set_of(set);

    for (size_t i = 0; keys != NULL && i < count; i++)
        keys[i] = set_order_key(set, first + i);
    if (fingerprints != NULL)
        tide_index_fingerprints(s->index, s->refs.refs + first, count, seed, fingerprints);
    return TIDE_OK;
}

static const struct tide_series_set_ops set_ops = {
    .labels = set_labels,
    .label = set_label,
    .label_values = set_label_values,
    .read = set_read,
    .free = set_free,
    .order_key = set_order_key,
    .sort = set_sort,
    .reorder = set_reorder,
    .hashes = set_hashes,
    .count = set_count,
};

enum tide_err tide_head_read(struct tide_head *head, uint32_t ref, struct tide_batch *batch)
{
    return tide_head_read_range(head, &ref, 1, INT64_MIN, INT64_MAX, batch);
}

enum tide_err tide_head_read_range(struct tide_head *head, const uint32_t *refs, size_t count,
                                   int64_t min_ms, int64_t max_ms, struct tide_batch *batch)
{
    struct tide__view view = {tide__read_stored_slice, .sealed_ms = INT64_MIN};

    tide__head_lock_read(head);
    view.flushes = head->flushes;
    tide__head_unlock(head);
    return tide__head_read(head, refs, count, min_ms, max_ms, &view, NULL, batch);
}

uint32_t tide_head_set_ref(const struct tide_series_set *set, size_t i)
{
    return ((const struct set *)set)->refs.refs[i];
}

static void lock_take(void *context)
{
    tide__head_lock_read(context);
}

static void lock_release(void *context)
{
    tide__head_unlock(context);
}

struct tide_index_lock tide__head_index_lock(struct tide_head *head)
{
    return (struct tide_index_lock){lock_take, lock_release, head};
}

/* Drops series whose newest sample is before mint_ms, and those without samples unless with_empty
 * is set. Errors: TIDE_ERR_UNAVAILABLE, samples have been flushed since the selection. */
static enum tide_err keep_living(struct tide_head *head, uint64_t flushes,
                                 struct tide_index_refs *refs, int64_t mint_ms, bool with_empty)
{
    size_t kept = 0;
    bool moved = false;

    for (size_t first = 0; first < refs->count && !moved;
         first += tide_knobs.head_select_slice_series) {
        size_t end = refs->count - first < tide_knobs.head_select_slice_series
                         ? refs->count
                         : first + tide_knobs.head_select_slice_series;

        tide__head_lock_read(head);
        for (size_t i = first; i < end; i++) {
            const struct tide__record *r = tide__record(&head->records, refs->refs[i]);

            if (i + PREFETCH_AHEAD < end) {
                const struct tide__record *later =
                    tide__record(&head->records, refs->refs[i + PREFETCH_AHEAD]);

                if (later != NULL)
                    __builtin_prefetch(&later->column);
            }
            if (r != NULL && (tide__has_since(head, refs->refs[i], r, mint_ms) ||
                              (with_empty && !tide__has_since(head, refs->refs[i], r, INT64_MIN))))
                refs->refs[kept++] = refs->refs[i];
        }
        moved = tide__head_has_flushed(head, flushes, mint_ms);
        tide__head_unlock(head);
    }
    refs->count = kept;
    return moved ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
}

/* Drops series without a sample in the time range. */
static enum tide_err keep_present(const struct set *set, struct tide_index_refs *refs,
                                  const struct tide_select *select)
{
    const size_t count = refs->count;
    bool *present = tide_mem_array(count, sizeof(*present));
    size_t kept = 0;
    enum tide_err err;

    if (present == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__head_find_present(set->head, refs->refs, count, select->mint_ms, select->maxt_ms,
                                  set->flushes, set->limits, present);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        if (present[i])
            refs->refs[kept++] = refs->refs[i];
    refs->count = kept;
    tide_mem_free(present);
    return err;
}

/* Drops the series that are outside of the time range, and those beyond the limit. If any will do,
 * it looks at no more than it needs, in slices that double. */
static enum tide_err keep_selected(struct set *set, const struct tide_select *select,
                                   bool with_empty)
{
    const size_t count = set->refs.count, limit = select->limit > 0 ? select->limit : count;
    size_t kept = 0, done = 0;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && done < count && kept < limit) {
        struct tide_index_refs slice = {
            .refs = set->refs.refs + done,
            .count = select->any_order ? tide_min_u64(count - done, done + limit) : count};

        done += slice.count;
        err = keep_living(set->head, set->flushes, &slice, select->mint_ms, with_empty);
        if (err == TIDE_OK && select->present)
            err = keep_present(set, &slice, select);
        memmove(set->refs.refs + kept, slice.refs, slice.count * sizeof(*slice.refs));
        kept += slice.count;
    }
    set->refs.count = kept;
    if (err == TIDE_OK && !select->any_order)
        err = set_sort(&set->base);
    set->refs.count = tide_min_u64(kept, limit);
    return err;
}

/* After a flush, the index still has all idle series, and a selection would examine each. */
static bool may_have_samples(const struct tide_head *head, const struct tide_select *select)
{
    return head->min_ms <= head->max_ms && select->mint_ms <= head->max_ms &&
           (!select->present || select->maxt_ms >= head->min_ms);
}

static enum tide_err select_series(struct tide_head *head, const struct tide_select *select,
                                   bool with_empty, struct tide_query_limits *limits,
                                   struct tide_series_set **out)
{
    const struct tide_index_lock lock = tide__head_index_lock(head);
    struct set *set = tide_mem_new(sizeof(*set));
    enum tide_err err = TIDE_OK;

    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    *set = (struct set){.base.ops = &set_ops,
                        .head = head,
                        .limits = limits,
                        .sealed_ms = INT64_MIN,
                        .any_order = true};
    tide__head_lock_read(head);
    set->flushes = head->flushes;
    set->index = tide__index_hold(head);
    if (tide__head_has_flushed(head, set->flushes, select->mint_ms))
        err = TIDE_ERR_UNAVAILABLE;
    else if (with_empty || may_have_samples(head, select))
        err = tide_index_select(set->index, select->matchers, select->matcher_count, limits, &lock,
                                &set->refs);
    /* The index releases the lock at times, so samples may have moved meanwhile. */
    if (err == TIDE_OK && tide__head_has_flushed(head, set->flushes, select->mint_ms))
        err = TIDE_ERR_UNAVAILABLE;
    tide__head_unlock(head);
    if (err == TIDE_OK)
        err = keep_selected(set, select, with_empty);
    if (err == TIDE_OK)
        err = tide_query_count_series(limits, set->refs.count);
    if (err != TIDE_OK) {
        set_free(&set->base);
        return err;
    }
    set->base.count = set->refs.count;
    *out = &set->base;
    return TIDE_OK;
}

enum tide_err tide_head_select(struct tide_head *head, const struct tide_select *select,
                               struct tide_query_limits *limits, struct tide_series_set **out)
{
    return select_series(head, select, false, limits, out);
}

enum tide_err tide_head_select_sealed(struct tide_head *head, const struct tide_select *select,
                                      int64_t cut_ms, struct tide_series_set **out)
{
    const enum tide_err err = select_series(head, select, false, NULL, out);

    if (err == TIDE_OK)
        set_of(*out)->sealed_ms = cut_ms;
    return err;
}

enum tide_err tide_head_select_with_empty(struct tide_head *head, const struct tide_select *select,
                                          struct tide_query_limits *limits,
                                          struct tide_series_set **out)
{
    return select_series(head, select, true, limits, out);
}
