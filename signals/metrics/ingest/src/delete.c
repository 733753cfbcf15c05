/* Applies one step of a deletion to the samples and exemplars of a head. */
#include "ingest_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"

/* Removing a whole series costs about as much as writing this many samples again. */
#define SERIES_SAMPLES 50u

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

bool tide__delete_has_items(void *head, const struct tide_tombstone *t)
{
    const struct tenant *tenant = head;
    struct tide_series_set *set;
    bool has = false;

    if (tide__delete_select(tenant->head, t, NULL, &set) != TIDE_OK)
        return true;
    for (size_t i = 0; !has && i < set->count; i++) {
        struct tide_head_extent extent;

        tide_head_extent(tenant->head, tide_head_set_ref(set, i), &extent);
        has = is_touched(&extent, t);
    }
    set->ops->free(set);
    return has;
}

/* A deletion in one head. */
struct deleting {
    struct tide_head *head;
    struct tenant *tenant; /* NULL: the head has the samples that are kept apart. */
    const struct tide_tombstone *t;
    struct tide_batch batch;
    uint32_t removed[TIDE_KNOB_MAX(deletion_slice_series)]; /* Series of which nothing stays. */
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
    enum tide_err err = d->tenant == NULL ? TIDE_OK : tide__vacuum_ahead(d->tenant, &ref, 1);

    if (err != TIDE_OK)
        return err;
    tide_head_extent(d->head, ref, &extent);
    if ((is_touched(&extent, t) && is_covered(&extent, t)) ||
        (d->tenant != NULL && tide__idle_ends_within(d->tenant, ref, t->min_ms, t->max_ms))) {

        d->removed[d->removed_count++] = ref;
        return d->removed_count == tide_knobs.deletion_slice_series ? remove_series(d) : TIDE_OK;
    }
    if (d->tenant != NULL)
        err = tide__ha_series_delete(&d->tenant->tables[TABLE_HA], ref, t->min_ms, t->max_ms);
    if (err != TIDE_OK)
        return err;
    /* Deletions have ids from format level 10 on. Earlier logs are applied as they were. */
    return tide_head_delete(d->head, ref, (struct tide_head_time_range){t->min_ms, t->max_ms},
                            t->deletion != 0, &d->batch);
}

/* Returns whether a series of an HA pair has only older samples in the head. It may have flushed
 * later ones, whose time ranges would make their replacements look like duplicates. The
 * pushes of format level 8 name no replicas to the head, so its logs are applied as they were. */
static bool is_older_pair(const struct deleting *d, uint32_t ref)
{
    uint32_t replicas[TIDE_HEAD_REPLICAS_MAX];
    struct tide_head_extent extent;

    tide_head_extent(d->head, ref, &extent);
    return extent.samples > 0 && extent.last_ms < d->t->min_ms &&
           tide_head_replicas(d->head, ref, replicas) > 0;
}

/* Deletes in the series that have samples since the start of the deletion or none, or else in the
 * older ones of pairs. */
static enum tide_err delete_selected(struct deleting *d, struct tide_key_range keys,
                                     bool in_older_pairs)
{
    struct tide_tombstone selected = *d->t;
    struct tide_series_set *set;
    enum tide_err err;

    if (in_older_pairs)
        selected.min_ms = INT64_MIN;
    err = tide__delete_select(d->head, &selected, NULL, &set);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        const uint32_t ref = tide_head_set_ref(set, i);

        if (tide_keys_have(keys, set->ops->order_key(set, i)) &&
            (!in_older_pairs || is_older_pair(d, ref)))
            err = delete_in_series(d, ref);
    }
    if (err == TIDE_OK)
        err = remove_series(d);
    set->ops->free(set);
    return err;
}

static enum tide_err delete_in_head(struct tide_head *head, struct tenant *tenant,
                                    const struct tide_tombstone *t, struct tide_key_range keys)
{
    struct deleting d = {.head = head, .tenant = tenant, .t = t, .batch.arena = tide_arena_new(0)};
    enum tide_err err =
        d.batch.arena == NULL ? TIDE_ERR_NO_MEMORY : delete_selected(&d, keys, false);

    if (err == TIDE_OK && tenant != NULL && tenant->tables[TABLE_HA].items.count > 0)
        err = delete_selected(&d, keys, true);
    tide_arena_free(d.batch.arena);
    return err == TIDE_OK ? tide_head_repack(head) : err;
}

enum tide_err tide__delete_step(void *head, const struct tide_deletion *deletion)
{
    const struct tide_tombstone *t = deletion->tombstone;
    struct tenant *tenant = head;
    enum tide_err err = TIDE_OK;

    if (deletion->items)
        tide__evicted_delete(tenant, t, deletion->keys);
    if (deletion->attachments)
        err = tide_exemplars_delete(atomic_load(&tenant->exemplars), t->matchers, t->matcher_count,
                                    t->min_ms, t->max_ms);
    if (err == TIDE_OK && deletion->items)
        err = delete_in_head(tenant->head, tenant, t, deletion->keys);
    if (err == TIDE_OK && deletion->items && tenant->deferred != NULL) {
        TIDE_CODE_PROBE("head: a deletion meets deferred samples");
        err = delete_in_head(tenant->deferred->head, NULL, t, deletion->keys);
    }
    return err;
}
