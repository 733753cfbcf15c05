/* The replicated part of a split (tide/signal/routing.h).
 *
 * At a SPLIT entry, the state of the shard is retired: it is not changed any more, and the
 * replica applies nothing until another thread has built two new states from it (replica/split.c).
 * One replaces it, and the other is the first state of the new shard. The loop thread stays free
 * meanwhile, so the group keeps its leader and goes on replicating.
 *
 * No name is listed by two shards. Before the leader proposes the entry, it gives each block that
 * the new shard needs a second name: a link, or a copy before format level 7. A block with data of
 * both shards is marked as shared in both catalogs, and readers see only the keys of their own. */
#include "shard_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"

#include <stdlib.h>

/* A tenant is cut only if it has at least one part in this many of the weight of the shard. */
#define CUT_TENANT_PART 4u
/* A range with fewer keys of a tenant is not cut any more. This bounds the number of splits that a
 * single hot series or stream can cause. */
#define CUT_KEYS_MIN (UINT64_C(1) << 21)

/* ---- Where to split ---- */

struct tenant_weight {
    uint32_t hash;
    uint64_t weight;
};

static int by_hash(const void *a, const void *b)
{
    const struct tenant_weight *x = a, *y = b;

    return x->hash < y->hash ? -1 : x->hash > y->hash;
}

static uint64_t weight_of(const struct head *head, enum split_measure measure)
{
    const struct tide_head_usage usage = tide__state_head_usage(head);

    if (measure == SPLIT_BY_SERIES)
        return tide__is_bulk(head->signal) ? 0 : usage.series;
    /* The bytes written count, too: the heads of logs and traces are empty after each flush. An
     * empty head weighs 2, so that it can be halved. */
    return 2 + usage.bytes + atomic_load_explicit(&head->written_bytes, memory_order_relaxed);
}

/* These two fill the list with unsorted weights, and return their number. */
static size_t weigh_heads(struct shard_state *state, enum split_measure measure,
                          struct tenant_weight *list)
{
    size_t count = 0;

    TIDE__EACH_HEAD (head, state)
        list[count++] =
            (struct tenant_weight){tide_tenant_hash(head->tenant), weight_of(head, measure)};
    return count;
}

static size_t weigh_blocks(const struct catalog *blocks, enum split_measure measure,
                           struct tenant_weight *list)
{
    size_t count = 0;

    for (size_t i = 0; i < blocks->count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(blocks, i);

        if (i == 0 || !tide_slice_eq(entry->tenant, tide__catalog_at(blocks, i - 1)->tenant))
            list[count++] = (struct tenant_weight){tide_tenant_hash(entry->tenant), 0};
        list[count - 1].weight +=
            measure == SPLIT_BY_BLOCKS ? 1 : tide_block_part(entry, entry->bytes);
    }
    return count;
}

/* Returns the weights of the tenants, sorted by hash, or NULL if there is no memory. */
static struct tenant_weight *weights_new(struct shard_state *state, enum split_measure measure,
                                         size_t *count, uint64_t *total)
{
    const bool of_blocks = measure == SPLIT_BY_STORED_BYTES || measure == SPLIT_BY_BLOCKS;
    struct tenant_weight *list;
    size_t weights = 0;

    pthread_rwlock_rdlock(&state->lock);
    list = tide_mem_array(of_blocks ? state->blocks.count : state->head_count, sizeof(*list));
    if (list != NULL)
        weights = of_blocks ? weigh_blocks(&state->blocks, measure, list)
                            : weigh_heads(state, measure, list);
    pthread_rwlock_unlock(&state->lock);
    tide_sort(list, weights, sizeof(*list), by_hash);
    *count = 0;
    *total = 0;
    for (size_t i = 0; i < weights; i++) {
        *total += list[i].weight;
        if (*count > 0 && list[*count - 1].hash == list[i].hash)
            list[*count - 1].weight += list[i].weight;
        else
            list[(*count)++] = list[i];
    }
    return list;
}

/* Returns the position that leaves `lacking` of a tenant's weight below it; 0: there is none. */
static uint64_t position_in(const struct tide_shard_range *range, struct tenant_weight tenant,
                            uint64_t lacking, uint64_t total)
{
    const struct tide_key_range keys = tide_shard_range_keys(range, tenant.hash);
    const uint64_t count = tide_keys_count(keys), slack = total / CUT_TENANT_PART / 2;

    /* No tenant is cut to gain little: that would cost it a second head and set of blocks. */
    if (lacking <= slack && 2 * lacking <= tenant.weight)
        return tide_position(tenant.hash, 0);
    if (tenant.weight - lacking <= slack)
        return tide_position(tenant.hash, UINT32_MAX) + 1;
    if (count < CUT_KEYS_MIN)
        return 0;
    return tide_position(tenant.hash, keys.first + (uint32_t)((double)count * (double)lacking /
                                                              (double)tenant.weight));
}

/* Returns the position before or after the median tenant, whichever separates more from it; 0: both
 * gain little. Cutting the tenant would leave all its blocks in both halves. */
static uint64_t position_beside(struct tenant_weight median, uint64_t below, uint64_t total)
{
    const uint64_t above = total - below - median.weight;

    if ((below > above ? below : above) <= total / CUT_TENANT_PART / 2)
        return 0;
    return below > above ? tide_position(median.hash, 0)
                         : tide_position(median.hash, UINT32_MAX) + 1;
}

/* Returns whether over three quarters of the stored bytes are in shared blocks. Their sizes are
 * estimates, and the more shards share a file, the more space it takes until all have rewritten it.
 * A shard that has doubled since its last split stays below this. */
static bool is_mostly_shared(struct shard_state *state)
{
    uint64_t own = 0;
    bool is_shared;

    pthread_rwlock_rdlock(&state->lock);
    for (size_t i = 0; i < state->blocks.count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(&state->blocks, i);

        own += entry->share == 0 ? entry->bytes : 0;
    }
    is_shared = own < state->blocks.bytes / 4;
    pthread_rwlock_unlock(&state->lock);
    return is_shared;
}

uint64_t tide__split_position(struct shard_state *state, enum split_measure measure)
{
    const struct tide_shard_range *range = &state->range;
    uint64_t total, below = 0, position = range->first + (range->last - range->first) / 2;
    size_t count, median = 0;
    struct tenant_weight *list;

    if (measure == SPLIT_BY_STORED_BYTES && is_mostly_shared(state))
        return 0;
    list = weights_new(state, measure, &count, &total);
    if (list == NULL)
        return 0;
    for (; median + 1 < count && below + list[median].weight <= total / 2; median++)
        below += list[median].weight;
    if (count > 0)
        position = measure == SPLIT_BY_BLOCKS
                       ? position_beside(list[median], below, total)
                       : position_in(range, list[median], total / 2 - below, total);
    tide_mem_free(list);
    return position > range->first && position <= range->last && !tide__state_is_retired(state)
               ? position
               : 0;
}

/* ---- The blocks of the new shard ---- */

struct tide_shard_range tide__split_range(const struct shard_state *state, uint64_t position,
                                          bool upper)
{
    struct tide_shard_range range = state->range;

    if (upper)
        range.first = position;
    else
        range.last = position - 1;
    return range;
}

uint64_t tide__split_blocks(const struct shard_state *state, uint64_t position,
                            const struct tide_catalog_sink *sink)
{
    const struct tide_shard_range upper = tide__split_range(state, position, true);
    uint64_t hash = 0;

    for (size_t i = 0; i < state->blocks.count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(&state->blocks, i);

        if (tide_keys_count(tide__block_keys_in(entry, &upper)) == 0)
            continue;
        hash += tide_hash64(entry->name, 0);
        if (sink != NULL)
            sink->block(sink->context, entry);
    }
    /* The new shard can undelete its part of these. Replicas may differ in them. */
    for (size_t i = 0; sink != NULL && i < state->marked.count; i++) {
        const struct block *block = state->marked.list[i];

        if (block->mark.state == MARK_RESTORABLE &&
            tide_keys_count(tide__block_keys_in(&block->entry, &upper)) > 0) {
            TIDE_CODE_PROBE("split: a restorable block is shared");
            sink->block(sink->context, &block->entry);
        }
    }
    return hash;
}

/* ---- The entry ---- */

enum tide_err tide__apply_split(struct tide_shard *shard, const Store__Split *split,
                                enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    enum tide_err err;

    if (split->shard <= state->routing_epoch)
        return TIDE_OK; /* A leader has proposed it again. */
    if (split->shard <= shard->id || split->shard >= TIDE_SHARDS_MAX ||
        split->position <= state->range.first || split->position > state->range.last) {
        *outcome = TIDE_ERR_INVALID;
        return TIDE_OK;
    }
    if (state->is_vacuuming ||
        split->blocks_hash != tide__split_blocks(state, split->position, NULL)) {
        TIDE_CODE_PROBE("split: a vacuum or new blocks come in between");
        *outcome = TIDE_ERR_CONFLICT;
        return TIDE_OK;
    }
    /* The blocks of a flush that is under way would have the data of both shards. */
    err = tide__apply_seal(shard, state->next_index,
                           &(Store__Seal){.cut_ms = INT64_MIN, .signal = state->seal.signal});
    if (err != TIDE_OK)
        return err;
    state->split_shard = split->shard;
    state->split_position = split->position;
    state->split_links = split->links;
    state->routing_epoch = TIDE__EPOCH_RETIRED;
    if (shard->ingester->listeners.state_retired != NULL)
        shard->ingester->listeners.state_retired(shard->ingester);
    return TIDE_OK;
}

/* ---- The halves ---- */

static enum tide_err keep_heads(struct shard_state *half, const struct shard_state *whole,
                                bool upper)
{
    enum tide_err err = TIDE_OK;

    for (struct head *head = tide__state_head_next(half, NULL), *next;
         head != NULL && err == TIDE_OK; head = next) {
        const uint64_t kept = tide_keys_count(tide__state_keys(half, head->tenant));
        struct head *original = tide__state_head_find(whole, head->signal->id, head->tenant);

        next = tide__state_head_next(half, head);
        if (original != NULL) /* Rulers may not have asked for its late items yet. */
            tide__head_inherit_arrivals(head, original);
        if (kept == 0) {
            tide__state_head_remove(half, head);
        } else if (kept < tide_keys_count(tide__state_keys(whole, head->tenant))) {
            TIDE_CODE_PROBE("split: a head is cut in two");
            err = head->signal->heads->split(head->data, (uint32_t)whole->split_position, upper);
        }
    }
    return err;
}

static enum tide_err keep_blocks(struct shard_state *half, const struct shard_state *whole,
                                 uint32_t shard)
{
    const struct catalog_cut cut = {whole->range, half->range, shard, whole->split_links};
    enum tide_err err;

    tide__catalog_clear(&half->blocks);
    tide__catalog_clear(&half->marked);
    err = tide__catalog_cut(&whole->blocks, &whole->marked, &cut, &half->blocks, &half->marked);
    half->blocks.split_index = tide__catalog_next_index(&half->blocks);
    return err;
}

/* A new shard numbers its own manifests. Until it has one, a checkpoint cannot say that it follows
 * the store, so the replicas that build it must not say so either. */
static struct last_manifest inherited_manifest(const struct last_manifest *parents)
{
    return (struct last_manifest){
        .origin = parents->origin == MANIFEST_FOLLOWED ? MANIFEST_RECOVERING : parents->origin,
        .epoch = parents->epoch};
}

enum tide_err tide__split_half(const struct shard_state *whole, uint32_t shard, bool upper,
                               struct shard_state *half)
{
    enum tide_err err;

    half->range = tide__split_range(whole, whole->split_position, upper);
    half->routing_epoch = upper ? 0 : whole->split_shard;
    if (upper) {
        half->next_index = TIDE_RAFT_FIRST_CHECKPOINT + 1;
        tide__backlog_renumber(half, TIDE_RAFT_FIRST_CHECKPOINT, 0);
        tide__kv_deinit(&half->kv);           /* The KV store stays in the initial shards. */
        tide__uploads_deinit(&half->uploads); /* Their objects have the names of the parent. */
        tide__lineage_inherit(half);
        half->manifest = inherited_manifest(&half->manifest);
        half->cold_manifest = inherited_manifest(&half->cold_manifest);
    }
    err = keep_heads(half, whole, upper);
    return err == TIDE_OK ? keep_blocks(half, whole, upper ? whole->split_shard : shard) : err;
}
