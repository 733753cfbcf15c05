/* Keeps the state (series_state.c) of the series that a flush of format level 9 has evicted.
 *
 * The labels of such a series are freed. Its state stays under its identity, encoded as in
 * checkpoints, until the series is written again or would have expired. Memory must drain in any
 * case, so a tenant with many evicted series loses their state if the memory stays short. */
#include "ingest_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* A state among many outlasts this many evicting flushes. */
#define FLUSHES_MAX 15u

struct evicted {
    struct tide_map_node node;
    struct tide_hash128 identity; /* The key. */
    int64_t newest_ms, expires_ms;
    uint32_t name_hash; /* This hashes its metric name, so that most deletions can be ruled out. */
    uint32_t flushes;   /* Evicting flushes that have found it among many. */
    uint32_t state_bytes;
    uint8_t state[]; /* See tide__series_state_encode(). */
};

static uint32_t hash_name(struct tide_slice name)
{
    return (uint32_t)tide_hash64(name, 0);
}

static uint32_t key_of(const struct evicted *series)
{
    return (uint32_t)(series->identity.hi >> 32);
}

static struct tide_slice state_of(const struct evicted *series)
{
    return (struct tide_slice){series->state, series->state_bytes};
}

static void forget(struct tenant *tenant, struct evicted *series)
{
    tide_map_remove(&tenant->evicted, &series->node);
    tide_mem_free(series);
    if (tenant->evicted.count == 0)
        tide_map_clear(&tenant->evicted, NULL);
}

static enum tide_err add(struct tenant *tenant, const struct evicted *from, struct tide_slice state)
{
    struct evicted *series = tide_map_get(&tenant->evicted, TIDE_MAP_KEY(from->identity));
    enum tide_err err;

    if (series != NULL)
        forget(tenant, series);
    series = tide_mem_alloc(sizeof(*series) + state.len);
    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    *series = *from;
    series->state_bytes = (uint32_t)state.len;
    memcpy(series->state, state.ptr, state.len);
    err = tide_map_insert(&tenant->evicted, &series->node, TIDE_MAP_KEY(series->identity));
    if (err != TIDE_OK)
        tide_mem_free(series);
    return err;
}

/* ---- Leaving and returning ---- */

enum tide_err tide__evicted_add(struct tenant *tenant, uint32_t ref, int64_t newest_ms,
                                int64_t expires_ms)
{
    struct evicted series = {.newest_ms = newest_ms, .expires_ms = expires_ms};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf state = {0};
    struct tide_labels labels;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__series_state_encode(tenant, ref, &state);
    err = tide_buf_ok(&state);
    if (err == TIDE_OK)
        err = tide_head_labels(tenant->head, ref, arena, &labels);
    if (err == TIDE_OK) {
        series.identity = tide_labels_identity(tenant->name, labels, tenant->ingest->identity_seed);
        series.name_hash = hash_name(tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC)));
        err = add(tenant, &series, tide_buf_view(&state));
    }
    tide_buf_deinit(&state);
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__evicted_resume(struct tenant *tenant, struct tide_hash128 identity,
                                   uint32_t ref)
{
    struct evicted *series = tide_map_get(&tenant->evicted, TIDE_MAP_KEY(identity));
    enum tide_err err;

    if (series == NULL)
        return TIDE_OK;
    err = tide__series_state_decode(tenant, ref, state_of(series));
    if (err == TIDE_OK)
        err = tide__idle_add(tenant, ref, series->newest_ms, series->expires_ms);
    forget(tenant, series);
    return err;
}

/* ---- Forgetting ---- */

void tide__evicted_count_flush(struct tenant *tenant)
{
    if (tenant->evicted.count < tide_knobs.evicted_states_min)
        return;
    TIDE_MAP_EACH (struct evicted, series, &tenant->evicted)
        if (series->flushes++ == FLUSHES_MAX)
            forget(tenant, series);
}

bool tide__evicted_expire(struct tenant *tenant, int64_t now_ms, int64_t before_ms)
{
    const size_t count = tenant->evicted.count;

    TIDE_MAP_EACH (struct evicted, series, &tenant->evicted)
        if (series->expires_ms <= now_ms || series->newest_ms < before_ms)
            forget(tenant, series);
    return tenant->evicted.count < count;
}

/* Returns false if the tombstone names metrics, and none of them has this hash. */
static bool may_match(const struct tide_tombstone *t, uint32_t name_hash)
{
    for (size_t i = 0; i < t->matcher_count; i++) {
        const struct tide_matcher *m = &t->matchers[i];

        if (m->op == TIDE_MATCH_EQ && tide_slice_eq(m->name, TIDE_SLICE(TIDE_LABEL_METRIC)) &&
            hash_name(m->value) != name_hash)
            return false;
    }
    return true;
}

/* State that outlived its samples would make deduplication drop their replacements. The labels are
 * gone, so this also takes the state of series that the selector does not match. */
void tide__evicted_delete(struct tenant *tenant, const struct tide_tombstone *t,
                          struct tide_key_range keys)
{
    TIDE_MAP_EACH (struct evicted, series, &tenant->evicted)
        if (tide_keys_have(keys, key_of(series)) && series->newest_ms >= t->min_ms &&
            may_match(t, series->name_hash))
            forget(tenant, series);
}

void tide__evicted_split(struct tenant *tenant, struct tide_key_range other_keys)
{
    TIDE_MAP_EACH (struct evicted, series, &tenant->evicted)
        if (tide_keys_have(other_keys, key_of(series)))
            forget(tenant, series);
}

/* ---- Checkpoints ---- */

void tide__evicted_write(const struct tenant *tenant, struct tide_buf *out)
{
    TIDE_MAP_EACH (const struct evicted, series, &tenant->evicted) {
        tide_buf_u64(out, series->identity.hi);
        tide_buf_u64(out, series->identity.lo);
        tide_buf_varint(out, series->newest_ms);
        tide_buf_varint(out, series->expires_ms);
        tide_buf_u32(out, series->name_hash);
        tide_buf_uvarint(out, series->flushes);
        tide_buf_bytes(out, state_of(series));
    }
}

enum tide_err tide__evicted_restore(struct tenant *tenant, struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && r.rest.len > 0) {
        struct evicted series = {.flushes = 0};
        struct tide_slice state;

        series.identity.hi = tide_get_u64(&r);
        series.identity.lo = tide_get_u64(&r);
        series.newest_ms = tide_get_varint(&r);
        series.expires_ms = tide_get_varint(&r);
        series.name_hash = tide_get_u32(&r);
        series.flushes = (uint32_t)tide_get_uvarint_max(&r, FLUSHES_MAX);
        state = tide_get_bytes(&r);
        /* A push must not find the state corrupt. */
        err = r.failed ? TIDE_ERR_CORRUPT : tide__series_state_check(state);
        if (err == TIDE_OK)
            err = add(tenant, &series, state);
    }
    return err;
}
