/* Adds the exemplars of a push to the ring of a tenant, and finds those that a query returns.
 *
 * Which HA replica is chosen for a time is known only when it is read. So the ring has the
 * exemplars of all replicas, under the labels of their series and one more label with the id of the
 * replica. The end of a flush drops those that it has not chosen. */
#include "ingest_private.h"

#include "tide/base/binary.h"
#include "tide/model/push_compression.h"

/* No client can send this name, because it is not UTF-8. It sorts after all others. */
#define REPLICA_LABEL TIDE_SLICE("\xff")

enum tide_err tide__tenant_exemplars(struct tenant *tenant, struct tide_exemplars **out)
{
    /* The shard's part of the limit. The additional key makes up for ranges that were rounded. */
    const uint64_t count =
        tenant->ingest->exemplars_max * (tide_keys_count(tenant->keys) + 1) >> 32;
    enum tide_err err = TIDE_OK;

    *out = atomic_load(&tenant->exemplars);
    if (*out == NULL)
        err = tide_exemplars_new(count < UINT32_MAX ? (uint32_t)count + 1 : UINT32_MAX, out);
    if (err == TIDE_OK)
        atomic_store(&tenant->exemplars, *out);
    return err;
}

/* ---- The label of a replica ---- */

static enum tide_err add_replica_label(uint32_t replica, struct tide_arena *arena,
                                       struct tide_labels *labels)
{
    struct tide_label *pairs = tide_arena_alloc(arena, (labels->count + 1) * sizeof(*pairs));
    uint8_t *id = tide_arena_alloc(arena, sizeof(replica));

    if (pairs == NULL || id == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(pairs, labels->pairs, labels->count * sizeof(*pairs));
    tide_store_le32(id, replica);
    pairs[labels->count] = (struct tide_label){REPLICA_LABEL, {id, sizeof(replica)}};
    *labels = (struct tide_labels){pairs, labels->count + 1};
    return TIDE_OK;
}

uint32_t tide__exemplars_take_replica(struct tide_labels *labels)
{
    const struct tide_label *last = labels->count == 0 ? NULL : &labels->pairs[labels->count - 1];

    if (last == NULL || !tide_slice_eq(last->name, REPLICA_LABEL) ||
        last->value.len != sizeof(uint32_t))
        return 0;
    labels->count--;
    return tide_load_le32(last->value.ptr);
}

/* ---- Adding ---- */

/* Gets the labels of the series of an exemplar, in arena or borrowed from the push. Errors:
 * TIDE_ERR_NOT_FOUND, TIDE_ERR_NO_MEMORY. */
static enum tide_err exemplar_series(struct tenant *tenant, const struct tide_push *push,
                                     uint32_t ref, struct tide_arena *arena,
                                     struct tide_labels *out)
{
    uint32_t resolved = 0;

    if ((ref & TIDE_PUSH_NEW) == 0)
        return tide_head_labels(tenant->head, ref - tenant->ref_base, arena, out);
    if (tide_push_series_resolved(&push->series[ref & ~TIDE_PUSH_NEW], &resolved))
        return tide_head_labels(tenant->head, resolved, arena, out);
    *out = push->series[ref & ~TIDE_PUSH_NEW].labels;
    return TIDE_OK;
}

/* Returns whether an exemplar of a replica belongs to a scrape that a flush has made a duplicate.
 */
static bool is_flushed(const struct applier *applier, const struct tenant *tenant, uint32_t replica,
                       const struct tide_push_exemplar *exemplar)
{
    const uint32_t *new_refs = (const uint32_t *)(const void *)applier->new_refs.ptr;
    const uint32_t ref = (exemplar->ref & TIDE_PUSH_NEW) != 0
                             ? new_refs[exemplar->ref & ~TIDE_PUSH_NEW]
                             : exemplar->ref - tenant->ref_base;

    return tide__ha_is_flushed(&tenant->tables[TABLE_HA], ref, replica, exemplar->exemplar.ts_ms);
}

/* A replay brings its newest period first, and clients write meanwhile. */
static enum tide_exemplar_order order_of(const struct applier *applier,
                                         const struct tide_push *push)
{
    if (applier->is_replayed)
        return TIDE_EXEMPLARS_ANY_ORDER;
    return push->has_rules_0_2 ? TIDE_EXEMPLARS_ASCENDING : TIDE_EXEMPLARS_STRICTLY_ASCENDING;
}

enum tide_err tide__exemplars_append(const struct applier *applier, struct tenant *tenant,
                                     const struct tide_push *push,
                                     struct tide_head_time_range range, uint32_t *rejected)
{
    struct tide_labels series = {NULL, 0};
    struct tide__ha_walk walk = {.push = push, .part = TIDE__HA_EXEMPLARS};
    uint32_t last_replica = 0;
    struct tide_exemplars *store = NULL;
    struct tide_arena *arena;
    enum tide_err known; /* TIDE_OK if the series of the last exemplar was found. */

    if (push->exemplar_count == 0)
        return TIDE_OK;
    known = tide__tenant_exemplars(tenant, &store);
    arena = tide_arena_new(0);
    if (arena == NULL)
        known = TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; known != TIDE_ERR_NO_MEMORY && i < push->exemplar_count; i++) {
        const struct tide_exemplar *exemplar = &push->exemplars[i].exemplar;
        const uint32_t replica = push->keeps_replicas ? tide__ha_replica_of(&walk, i) : 0;
        enum tide_err err;

        if (i == 0 || push->exemplars[i].ref != push->exemplars[i - 1].ref ||
            replica != last_replica) {
            tide_arena_reset(arena);
            known = exemplar_series(tenant, push, push->exemplars[i].ref, arena, &series);
            if (known == TIDE_OK && replica != 0)
                known = add_replica_label(replica, arena, &series);
            last_replica = replica;
        }
        err = tide_head_time_range_check(&range, exemplar->ts_ms);
        if (err == TIDE_OK)
            err = known;
        if (err == TIDE_OK &&
            (replica == 0 || !is_flushed(applier, tenant, replica, &push->exemplars[i])))
            err = tide_exemplars_add(store, series, exemplar, order_of(applier, push));
        if (err == TIDE_ERR_NO_MEMORY)
            known = err;
        else if (err != TIDE_OK)
            (*rejected)++;
    }
    tide_arena_free(arena);
    return known == TIDE_ERR_NO_MEMORY ? known : TIDE_OK;
}

/* ---- The end of a flush ---- */

/* Hides the exemplars of one replica before the cut that are not chosen. */
static enum tide_err drop_of_replica(struct tenant *tenant, struct tide_labels series,
                                     uint32_t replica, int64_t cut_ms, struct tide_arena *arena)
{
    struct tide_exemplars *store = atomic_load(&tenant->exemplars);
    struct tide_labels labels = series;
    struct tide_buf times = {0};
    enum tide_err err = add_replica_label(replica, arena, &labels);

    if (err != TIDE_OK)
        return err;
    tide_exemplars_times(store, labels, &times);
    err = tide_buf_ok(&times);
    if (err == TIDE_OK && times.len > 0) {
        const int64_t *times_ms = (const int64_t *)(const void *)times.ptr;
        const size_t own = times.len / sizeof(*times_ms);
        const struct tide_hash128 identity =
            tide_labels_identity(tenant->name, series, tenant->ingest->identity_seed);
        bool *keeps = tide_arena_new_array(arena, own, sizeof(*keeps));

        err = keeps == NULL ? TIDE_ERR_NO_MEMORY
                            : tide_head_find_chosen(tenant->head, identity, series, replica,
                                                    times_ms, own, keeps);
        for (size_t i = 0; err == TIDE_OK && i < own; i++)
            keeps[i] = keeps[i] || times_ms[i] >= cut_ms;
        if (err == TIDE_OK)
            tide_exemplars_drop(store, labels, keeps);
    }
    tide_buf_deinit(&times);
    return err;
}

enum tide_err tide__exemplars_drop_unchosen(struct tenant *tenant, uint32_t ref, int64_t cut_ms,
                                            struct tide_arena *arena)
{
    uint32_t replicas[TIDE_HEAD_REPLICAS_MAX];
    const size_t replica_count = tide_head_replicas(tenant->head, ref, replicas);
    struct tide_labels series;
    enum tide_err err;

    if (tide_exemplars_count(atomic_load(&tenant->exemplars)) == 0)
        return TIDE_OK;
    err = tide_head_labels(tenant->head, ref, arena, &series);
    for (size_t i = 0; err == TIDE_OK && i < replica_count; i++)
        err = drop_of_replica(tenant, series, replicas[i], cut_ms, arena);
    return err;
}

/* ---- Finding ---- */

/* Leaves out the exemplars of a replica that is not chosen at their time. */
static enum tide_err keep_chosen(struct tenant *tenant, uint32_t replica, struct tide_arena *arena,
                                 struct tide_series_exemplars *found)
{
    const struct tide_hash128 identity =
        tide_labels_identity(tenant->name, found->series, tenant->ingest->identity_seed);
    int64_t *times_ms = tide_arena_new_array(arena, found->count, sizeof(*times_ms));
    bool *is_chosen = tide_arena_new_array(arena, found->count, sizeof(*is_chosen));
    size_t kept = 0;
    enum tide_err err;

    if (times_ms == NULL || is_chosen == NULL)
        return TIDE_ERR_LIMIT;
    for (size_t i = 0; i < found->count; i++)
        times_ms[i] = found->exemplars[i].ts_ms;
    err = tide_head_find_chosen(tenant->head, identity, found->series, replica, times_ms,
                                found->count, is_chosen);
    for (size_t i = 0; err == TIDE_OK && i < found->count; i++)
        if (is_chosen[i])
            found->exemplars[kept++] = found->exemplars[i];
    found->count = kept;
    return err;
}

/* Merges the exemplars of one replica into those of another, by time. */
static enum tide_err merge(struct tide_series_exemplars *to,
                           const struct tide_series_exemplars *from, struct tide_arena *arena)
{
    const size_t count = to->count + from->count;
    struct tide_exemplar *all = tide_arena_new_array(arena, count, sizeof(*all));

    if (all == NULL)
        return TIDE_ERR_LIMIT;
    for (size_t i = 0, k = 0; i + k < count;) {
        if (k == from->count ||
            (i < to->count && to->exemplars[i].ts_ms <= from->exemplars[k].ts_ms)) {
            all[i + k] = to->exemplars[i];
            i++;
        } else {
            all[i + k] = from->exemplars[k];
            k++;
        }
    }
    to->exemplars = all;
    to->count = count;
    return TIDE_OK;
}

static int compare_series(const void *a, const void *b)
{
    return tide_labels_cmp(((const struct tide_series_exemplars *)a)->series,
                           ((const struct tide_series_exemplars *)b)->series);
}

/* Sorts the items, and leaves one for each series that has exemplars. */
static enum tide_err join_series(struct tide_series_exemplars *items, size_t *count,
                                 struct tide_arena *arena)
{
    size_t kept = 0;
    enum tide_err err = TIDE_OK;

    tide_sort(items, *count, sizeof(*items), compare_series);
    for (size_t i = 0; err == TIDE_OK && i < *count; i++) {
        if (items[i].count == 0)
            continue;
        if (kept > 0 && tide_labels_eq(items[kept - 1].series, items[i].series))
            err = merge(&items[kept - 1], &items[i], arena);
        else
            items[kept++] = items[i];
    }
    *count = kept;
    return err;
}

enum tide_err tide__exemplars_find(struct tenant *tenant, const struct tide_select *select,
                                   const struct tide_query_limits *limits, struct tide_arena *arena,
                                   struct tide_series_exemplars **out, size_t *count)
{
    bool has_replicas = false;
    enum tide_err err = tide_exemplars_collect(atomic_load(&tenant->exemplars), select->matchers,
                                               select->matcher_count, select->mint_ms,
                                               select->maxt_ms, limits, arena, out, count);

    for (size_t i = 0; err == TIDE_OK && i < *count; i++) {
        const uint32_t replica = tide__exemplars_take_replica(&(*out)[i].series);

        if (replica == 0)
            continue;
        has_replicas = true;
        err = tide_query_check(limits);
        if (err == TIDE_OK)
            err = keep_chosen(tenant, replica, arena, &(*out)[i]);
    }
    return err == TIDE_OK && has_replicas ? join_series(*out, count, arena) : err;
}
