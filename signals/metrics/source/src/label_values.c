/* Lists names and values of labels: first those of recent series, then those that blocks add. They
 * come from the tables of the blocks. Series are only selected for a text that no series has but
 * those that a tombstone matches. */
#include "storage_private.h"

#include "tide/base/mem.h"
#include "tide/model/label_collector.h"
#include "tide/model/presence.h"
#include "tide/source/merge.h"

struct labels {
    const struct tide_source_request *request;
    struct tide__block_query query;
    bool with_tombstones; /* Which blocks are being searched. */
    pthread_mutex_t lock; /* Guards the collector while several threads work. */
    struct tide_label_collector collector;
};

/* The texts of a block with tombstones that were not given yet. */
struct candidates {
    struct labels *labels;
    struct tide_label_collector collector;
};

static bool emit(void *context, struct tide_slice text)
{
    struct labels *l = context;
    bool more;

    if (!l->query.parallel)
        return tide_label_collector_emit(&l->collector, text);
    pthread_mutex_lock(&l->lock);
    more = tide_label_collector_emit(&l->collector, text);
    pthread_mutex_unlock(&l->lock);
    return more;
}

static bool candidate_add(void *context, struct tide_slice text)
{
    struct candidates *c = context;
    bool given;

    pthread_mutex_lock(&c->labels->lock);
    given = tide_label_collector_has_emitted(&c->labels->collector, text);
    pthread_mutex_unlock(&c->labels->lock);
    return given || tide_label_collector_add_candidate(&c->collector, text);
}

/* Selects the series of block i that tombstones have left. */
static enum tide_err visible_select(struct tide__block_query *a, size_t i,
                                    const struct tide_select *select, struct tide_series_set **out)
{
    const struct tide_merge_options options = tide__block_query_merge_options(a, select);
    struct tide_merge_input input;
    enum tide_err err = tide__input_select(a, i, select, TIDE_DOWNSAMPLE_LAST, &input);

    return err == TIDE_OK ? tide_merge_sets(&options, &input, 1, out) : err;
}

static enum tide_err values_emit(struct candidates *c, size_t i, struct tide_select *select,
                                 struct tide_arena *arena)
{
    struct labels *l = c->labels;
    struct tide_series_set *set;
    enum tide_err err = tide_label_collector_narrow(&c->collector, l->request->name, arena, select);

    if (err == TIDE_OK)
        err = visible_select(&l->query, i, select, &set);
    if (err != TIDE_OK)
        return err;
    err = tide_series_strings(set, l->request->name, l->query.limits, emit, l);
    set->ops->free(set);
    return err;
}

static enum tide_err names_emit(struct candidates *c, size_t i, struct tide_select *select,
                                struct tide_arena *arena)
{
    const size_t last = select->matcher_count++;
    struct tide_matcher *matchers = tide_arena_new_array(arena, last + 1, sizeof(*matchers));
    enum tide_err err = TIDE_OK;
    bool more = true;

    if (matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(matchers, select->matchers, last * sizeof(*matchers));
    select->matchers = matchers;
    for (size_t k = 0; err == TIDE_OK && more && k < c->collector.seen.count; k++) {
        const struct tide_slice name = tide_symbols_text(&c->collector.seen, k);
        struct tide_series_set *set;

        err = tide_matcher_init(&matchers[last], TIDE_MATCH_NE, name, TIDE_SLICE(""), arena, NULL);
        if (err == TIDE_OK)
            err = visible_select(&c->labels->query, i, select, &set);
        if (err == TIDE_OK) {
            more = set->count == 0 || emit(c->labels, name);
            set->ops->free(set);
        }
    }
    return err;
}

/* Gives the texts of the series of a block that no tombstone matches. */
static enum tide_err untouched_emit(struct labels *l, size_t i, const struct tide_select *select)
{
    const struct tide__block_query *a = &l->query;
    const struct tide_tombstone **touched =
        tide_mem_array(a->list.tombstone_count, sizeof(const struct tide_tombstone *));
    enum tide_err err;

    if (touched == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_block_list_without(a->blocks[i], select, touched,
                                  tide__block_query_touched(a, i, touched), l->request->name,
                                  a->limits, emit, l);
    tide_mem_free(touched);
    return err;
}

/* Gives the texts of a block that some series has in spite of the tombstones. */
static enum tide_err visible_emit(struct labels *l, size_t i, const struct tide_select *listed)
{
    struct candidates c = {.labels = l, .collector.memory.limits = l->query.limits};
    struct tide_select select = l->request->select;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_block_list(l->query.blocks[i], listed, l->request->name,
                                              l->query.limits, candidate_add, &c);

    select.any_order = true;
    select.limit = 0;
    if (err == TIDE_OK)
        err = c.collector.err;
    if (err == TIDE_OK && c.collector.open > 0)
        err = (l->request->name.len > 0 ? values_emit : names_emit)(&c, i, &select, arena);
    tide_label_collector_deinit(&c.collector);
    tide_arena_free(arena);
    return err;
}

static bool has_enough(struct labels *l)
{
    bool enough;

    pthread_mutex_lock(&l->lock);
    enough = l->collector.stopped || l->collector.err != TIDE_OK;
    pthread_mutex_unlock(&l->lock);
    return enough;
}

static enum tide_err block_list(void *context, size_t i)
{
    struct labels *l = context;
    struct tide__block_query *a = &l->query;
    struct tide_select select = l->request->select;
    const bool deletes = tide__block_query_deleted(a, i, NULL) > 0 ||
                         (select.present && !tide__block_query_present(a, i));
    enum tide_err err;

    if (deletes != l->with_tombstones || has_enough(l))
        return TIDE_OK;
    select.keys = tide_block_select_keys(&a->list.blocks[i]);
    if (tide_level_resolution_ms(a->list.blocks[i].level) > 0)
        tide__downsampled_select_all(&select);
    if (!deletes)
        return tide_block_list(a->blocks[i], &select, l->request->name, a->limits, emit, l);
    err = untouched_emit(l, i, &select);
    return err == TIDE_OK ? visible_emit(l, i, &select) : err;
}

static bool take_recent(void *collector, const union tide_source_response *response)
{
    return tide_label_collector_emit(collector, response->text);
}

enum tide_err tide__storage_labels(struct tide_storage *storage,
                                   const struct tide_source_request *request,
                                   struct tide_query_limits *limits, struct tide_response_sink sink,
                                   struct tide_diag *diag)
{
    const struct tide_source *recent = storage->recent;
    struct labels l = {.request = request,
                       .collector = {.sink = tide_response_text,
                                     .sink_context = &sink,
                                     .memory.limits = limits,
                                     .text_limit = request->text_limit}};
    struct tide_source_request both = *request;
    enum tide_err err = tide__block_query_begin(&l.query, storage, &request->select, limits);

    pthread_mutex_init(&l.lock, NULL);
    both.select.catalog = &l.query.list.sink;
    if (err == TIDE_OK)
        err = recent->request(recent->context, &both, limits,
                              (struct tide_response_sink){&l.collector, take_recent}, diag);
    if (err == TIDE_OK && !has_enough(&l))
        err = tide__block_query_open(&l.query, diag);
    for (int pass = 0; pass < 2 && err == TIDE_OK && !has_enough(&l); pass++) {
        l.with_tombstones = pass == 1;
        err = tide__block_query_each(&l.query, block_list, &l, diag);
    }
    if (err == TIDE_OK)
        err = l.collector.err;
    tide__block_query_end(&l.query);
    tide_label_collector_deinit(&l.collector);
    pthread_mutex_destroy(&l.lock);
    return err;
}
