/* Counts the series that heads and blocks have in a time range, each once, in all and by label
 * pair. */
#include "storage_private.h"

#include "tide/labels/symbols.h"
#include "tide/signal/query_memory.h"

#define CHECK_EVERY 1024u
/* Separates the name from the value in a key. No UTF-8 text has this byte. */
#define BETWEEN 0xffu

static bool add_stats(void *context, const union tide_source_response *response)
{
    tide_source_stats_add(context, &response->stats);
    return true;
}

/* Requests the tenant's statistics and its list of blocks from the heads. The caller deinitialises
 * list, also after a failure. */
static enum tide_err request_recent(const struct tide_storage *storage,
                                    const struct tide_select *select,
                                    struct tide_query_limits *limits,
                                    struct tide_source_stats *stats, struct tide__block_list *list,
                                    struct tide_diag *diag)
{
    struct tide_source_request request = {.kind = TIDE_REQUEST_STATS,
                                          .select = {.tenant = select->tenant,
                                                     .mint_ms = INT64_MIN,
                                                     .maxt_ms = INT64_MAX,
                                                     .shards = select->shards,
                                                     .shard_count = select->shard_count}};
    enum tide_err err = tide__block_list_init(list, &request.select);

    request.select.catalog = &list->sink;
    *stats = TIDE_SOURCE_STATS_NONE;
    if (err == TIDE_OK)
        err = storage->recent->request(storage->recent->context, &request, limits,
                                       (struct tide_response_sink){stats, add_stats}, diag);
    return err == TIDE_OK ? tide__block_list_finish(list) : err;
}

/* Returns whether the counts that heads keep are those that a selection asks for. */
static bool heads_suffice(const struct tide_select *select, const struct tide_source_stats *heads,
                          const struct tide__block_list *list)
{
    return !select->present || (list->block_count == 0 && heads->min_ms >= select->mint_ms &&
                                heads->max_ms <= select->maxt_ms);
}

/* Selects all series that have a sample in the time range. */
static enum tide_err select_all(struct tide_storage *storage, const struct tide_select *select,
                                struct tide_query_limits *limits, struct tide_series_set **out,
                                struct tide_diag *diag)
{
    const struct tide_select all = {.tenant = select->tenant,
                                    .mint_ms = select->mint_ms,
                                    .maxt_ms = select->maxt_ms,
                                    .present = true,
                                    .any_order = true,
                                    .shards = select->shards,
                                    .shard_count = select->shard_count};

    return tide__storage_select(storage, &all, limits, out, diag);
}

enum tide_err tide__storage_stats(struct tide_storage *storage,
                                  const struct tide_source_request *request,
                                  struct tide_query_limits *limits, struct tide_response_sink sink,
                                  struct tide_diag *diag)
{
    struct tide_series_set *set = NULL;
    union tide_source_response response;
    struct tide__block_list list;
    enum tide_err err =
        request_recent(storage, &request->select, limits, &response.stats, &list, diag);

    if (err == TIDE_OK && !heads_suffice(&request->select, &response.stats, &list))
        err = select_all(storage, &request->select, limits, &set, diag);
    for (size_t i = 0; i < list.block_count; i++) {
        const struct tide_block_entry *entry = &list.blocks[i];
        const bool downsampled = tide_level_resolution_ms(entry->level) > 0;

        tide_source_stats_add(
            &response.stats,
            &(struct tide_source_stats){
                .samples = downsampled ? 0 : tide_block_part(entry, entry->samples),
                .min_ms = entry->min_ms,
                .max_ms = entry->max_ms});
    }
    if (set != NULL) {
        response.stats.series = set->count;
        set->ops->free(set);
    }
    if (err == TIDE_OK)
        sink.take(sink.context, &response);
    tide__block_list_deinit(&list);
    return err;
}

/* ---- Series by label pair ---- */

struct counting {
    struct tide_slice name; /* The label whose pairs are counted; empty: all. */
    struct tide_query_memory memory;
    struct tide_symbols keys; /* Name, BETWEEN, value. */
    struct tide_buf counts;   /* uint64_t, one for each key. */
    struct tide_buf key;
};

static enum tide_err count_pair(struct counting *c, const struct tide_label *pair)
{
    const uint64_t none = 0;
    uint32_t number;
    enum tide_err err;

    c->key.len = 0;
    tide_buf_slice(&c->key, pair->name);
    tide_buf_byte(&c->key, BETWEEN);
    tide_buf_slice(&c->key, pair->value);
    err = tide_buf_ok(&c->key);
    if (err == TIDE_OK)
        err = tide_symbols_add(&c->keys, tide_buf_view(&c->key), &number);
    if (err == TIDE_OK && number == c->counts.len / sizeof(none)) {
        tide_buf_add(&c->counts, &none, sizeof(none));
        err = tide_buf_ok(&c->counts);
    }
    if (err == TIDE_OK)
        ((uint64_t *)(void *)c->counts.ptr)[number]++;
    return err;
}

static enum tide_err count_series(struct counting *c, struct tide_series_set *set)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        struct tide_labels labels;

        if (i % CHECK_EVERY == 0)
            err = tide_query_check(c->memory.limits);
        if (err == TIDE_OK && i % CHECK_EVERY == 0)
            err = tide_query_memory_hold(&c->memory,
                                         tide_symbols_bytes(&c->keys) + c->counts.capacity);
        tide_arena_reset(arena);
        if (err == TIDE_OK)
            err = set->ops->labels(set, i, arena, &labels);
        for (size_t k = 0; err == TIDE_OK && k < labels.count; k++)
            if (c->name.len == 0 || tide_slice_eq(labels.pairs[k].name, c->name))
                err = count_pair(c, &labels.pairs[k]);
    }
    tide_arena_free(arena);
    return err;
}

static void emit_counts(const struct counting *c, struct tide_response_sink sink)
{
    const uint64_t *counts = (const uint64_t *)(const void *)c->counts.ptr;
    bool more = true;

    for (size_t i = 0; more && i < c->keys.count; i++) {
        const struct tide_slice key = tide_symbols_text(&c->keys, i);
        const size_t at = (size_t)((const uint8_t *)memchr(key.ptr, BETWEEN, key.len) - key.ptr);
        const struct tide_label pair = {{key.ptr, at}, {key.ptr + at + 1, key.len - at - 1}};

        more = sink.take(sink.context, &(union tide_source_response){.pair = {pair, counts[i]}});
    }
}

enum tide_err tide__storage_pairs(struct tide_storage *storage,
                                  const struct tide_source_request *request,
                                  struct tide_query_limits *limits, struct tide_response_sink sink,
                                  struct tide_diag *diag)
{
    struct counting counting = {.name = request->name, .memory.limits = limits};
    struct tide_series_set *set = NULL;
    struct tide_source_stats stats;
    struct tide__block_list list;
    enum tide_err err = request_recent(storage, &request->select, limits, &stats, &list, diag);
    const bool is_of_heads = heads_suffice(&request->select, &stats, &list);

    tide__block_list_deinit(&list);
    if (err != TIDE_OK)
        return err;
    if (is_of_heads)
        return storage->recent->request(storage->recent->context, request, limits, sink, diag);
    err = select_all(storage, &request->select, limits, &set, diag);
    if (err == TIDE_OK)
        err = count_series(&counting, set);
    if (err == TIDE_OK)
        emit_counts(&counting, sink);
    tide_query_memory_deinit(&counting.memory);
    if (set != NULL)
        set->ops->free(set);
    tide_symbols_deinit(&counting.keys);
    tide_buf_deinit(&counting.counts);
    tide_buf_deinit(&counting.key);
    return err;
}
