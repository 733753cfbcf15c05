/* Sums up the blocks and tombstones of tenants as JSON, for the status API. */
#include "tide/admin/admin.h"

#include "compaction_status_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/codec/json.h"
#include "tide/signal/block_name.h"

/* Most tenants that are listed. They are the ones with the largest blocks. */
#define TENANTS_MAX 100u
/* After waiting this long for shards that do not respond, the others are skipped. */
#define UNREACHABLE_MS 5000

struct sum {
    uint64_t blocks, bytes, samples;
    uint64_t log_bytes, log_lines; /* `bytes` includes the first. */
    uint64_t trace_bytes, spans;   /* The same. */
    int64_t min_ms, max_ms;
};

struct tenant_sum {
    struct tide_slice name;
    struct sum sum;
};

struct totals {
    struct tide_slice only;     /* This tenant; empty: all. */
    struct tide_arena *arena;   /* For the names of tenants. */
    struct tenant_sum *tenants; /* By rising name. */
    size_t tenant_count, tenant_capacity;
    size_t last; /* The one that was added to: most blocks follow one of the same tenant. */
    struct sum all;
    uint64_t tombstones;
    uint32_t unreachable; /* Shards that did not respond. */
    enum tide_err err;
};

static bool is_shown(const struct totals *g, struct tide_slice tenant)
{
    return g->only.len == 0 || tide_slice_eq(g->only, tenant);
}

static void add(struct sum *sum, const struct tide_block_entry *block)
{
    const uint64_t bytes = tide_block_part(block, block->bytes);
    const uint64_t items = tide_block_part(block, block->samples);

    sum->min_ms = sum->blocks == 0 || block->min_ms < sum->min_ms ? block->min_ms : sum->min_ms;
    sum->max_ms = sum->blocks == 0 || block->max_ms > sum->max_ms ? block->max_ms : sum->max_ms;
    sum->blocks++;
    sum->bytes += bytes;
    if (block->signal == TIDE_SIGNAL_LOGS) {
        sum->log_bytes += bytes;
        sum->log_lines += items;
    } else if (block->signal == TIDE_SIGNAL_TRACES) {
        sum->trace_bytes += bytes;
        sum->spans += items;
    } else if (tide_level_resolution_ms(block->level) == 0) {
        sum->samples += items;
    }
}

/* Sets last to the tenant, which is made if need be. */
static enum tide_err tenant_find(struct totals *g, struct tide_slice name)
{
    struct tide_slice copy;
    size_t low = 0, high = g->tenant_count;
    enum tide_err err;

    if (g->last < g->tenant_count && tide_slice_eq(g->tenants[g->last].name, name))
        return TIDE_OK;
    TIDE_SEARCH(low, high, mid, tide_slice_cmp(g->tenants[mid].name, name) < 0);
    g->last = low;
    if (low < g->tenant_count && tide_slice_eq(g->tenants[low].name, name))
        return TIDE_OK;
    copy = tide_arena_copy(g->arena, name);
    if (copy.ptr == NULL && name.len > 0)
        return TIDE_ERR_NO_MEMORY;
    err = tide_mem_grow((void **)&g->tenants, &g->tenant_capacity, g->tenant_count + 1,
                        sizeof(*g->tenants));
    if (err != TIDE_OK)
        return err;
    memmove(&g->tenants[low + 1], &g->tenants[low], (g->tenant_count - low) * sizeof(*g->tenants));
    g->tenants[low] = (struct tenant_sum){.name = copy};
    g->tenant_count++;
    return TIDE_OK;
}

static void count_block(void *context, const struct tide_block_entry *block)
{
    struct totals *g = context;

    if (!is_shown(g, block->tenant))
        return;
    if (g->err == TIDE_OK)
        g->err = tenant_find(g, block->tenant);
    if (g->err != TIDE_OK)
        return;
    add(&g->tenants[g->last].sum, block);
    add(&g->all, block);
}

static void count_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct totals *g = context;

    g->tombstones += !tide_tombstone_is_retention(tombstone) && is_shown(g, tombstone->tenant);
}

static void gather(struct totals *g, const struct tide_catalog *catalog)
{
    const struct tide_catalog_sink sink = {g, count_block, count_tombstone};
    const uint32_t shards = catalog->shard_count(catalog->context);
    int64_t silent_ms = 0;

    for (uint32_t shard = 0; shard < shards && g->err == TIDE_OK; shard++) {
        const int64_t start_ms = tide_clock_mono_ms();
        struct tide_diag diag = {{0}};
        uint64_t index;

        if (silent_ms < UNREACHABLE_MS &&
            catalog->list(catalog->context, shard, &sink, &index, &diag) == TIDE_OK)
            continue;
        g->unreachable++;
        silent_ms += tide_clock_mono_ms() - start_ms;
    }
}

/* ---- As JSON ---- */

static void json_sum(struct tide_json *json, const struct sum *sum)
{
    tide_json_field_u64(json, "blocks", sum->blocks);
    tide_json_field_u64(json, "bytes", sum->bytes);
    tide_json_field_u64(json, "samples", sum->samples);
    if (sum->log_lines > 0) {
        tide_json_field_u64(json, "logBytes", sum->log_bytes);
        tide_json_field_u64(json, "logLines", sum->log_lines);
    }
    if (sum->spans > 0) {
        tide_json_field_u64(json, "traceBytes", sum->trace_bytes);
        tide_json_field_u64(json, "spans", sum->spans);
    }
    if (sum->blocks > 0) {
        tide_json_field_i64(json, "minTimeMs", sum->min_ms);
        tide_json_field_i64(json, "maxTimeMs", sum->max_ms);
    }
}

static int by_bytes_descending(const void *a, const void *b)
{
    const struct tenant_sum *x = a, *y = b;

    if (x->sum.bytes != y->sum.bytes)
        return x->sum.bytes > y->sum.bytes ? -1 : 1;
    return tide_slice_cmp(x->name, y->name);
}

/* mergings is NULL if they are not shown. */
static enum tide_err json_all(struct tide_json *json, struct totals *g,
                              const struct tide__compactor_statuses *mergings)
{
    enum tide_err err = TIDE_OK;

    tide_json_object_begin(json);
    json_sum(json, &g->all);
    tide_json_field_u64(json, "deletions", g->tombstones);
    tide_json_field_u64(json, "unreachableShards", g->unreachable);
    tide_json_field_u64(json, "tenantCount", g->tenant_count);
    tide_json_field_array(json, "tenants");
    tide_sort(g->tenants, g->tenant_count, sizeof(*g->tenants), by_bytes_descending);
    for (size_t i = 0; i < g->tenant_count && i < TENANTS_MAX; i++) {
        tide_json_object_begin(json);
        tide_json_field_string(json, "tenant", g->tenants[i].name);
        json_sum(json, &g->tenants[i].sum);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    if (mergings != NULL) {
        tide_json_key_str(json, "compactor");
        err = tide__compactor_statuses_json(mergings, json);
    }
    tide_json_object_end(json);
    return err;
}

enum tide_err tide_block_status(const struct tide_catalog *catalog, struct tide_slice tenant,
                                struct tide_cluster_view *view, struct tide_compactor *compactor,
                                struct tide_buf *out)
{
    struct totals g = {.only = tenant, .arena = tide_arena_new(0)};
    struct tide__compactor_statuses mergings = {.count = 0};
    const bool shows_merges = tenant.len == 0; /* They name tenants. */
    struct tide_json json = tide_json(out);
    enum tide_err err;

    if (g.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    gather(&g, catalog);
    err = g.err;
    if (err == TIDE_OK && shows_merges)
        err = tide__compactor_statuses_collect(&mergings, view, compactor, g.arena);
    if (err == TIDE_OK) {
        tide_buf_str(out, "{\"status\":\"success\",\"data\":");
        err = json_all(&json, &g, shows_merges ? &mergings : NULL);
        tide_buf_str(out, "}");
        if (err == TIDE_OK)
            err = tide_buf_ok(out);
    }
    tide_mem_free(mergings.list);
    tide_mem_free(g.tenants);
    tide_arena_free(g.arena);
    return err;
}
