/* Fills a view, and finds the tombstones of a run. */
#include "view_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

struct tide__time_span tide__span_of_ms(int64_t min_ms, int64_t max_ms)
{
    const int64_t last_ms = tide_logs_ms(INT64_MAX);

    if (max_ms < 0 || min_ms > last_ms)
        return TIDE__SPAN_EMPTY;
    return (struct tide__time_span){min_ms < 0 ? 0 : min_ms * TIDE_NS_PER_MS,
                                    max_ms >= last_ms ? INT64_MAX
                                                      : (max_ms + 1) * TIDE_NS_PER_MS - 1};
}

struct tide__time_span tide__view_span(const struct tide_logs_view *view)
{
    const int64_t start_ns = view->select.start_ns, end_ns = view->select.end_ns;

    if (end_ns <= 0)
        return TIDE__SPAN_EMPTY;
    /* Otherwise no selection could include the last timestamp, and a rewrite would lose it. */
    return (struct tide__time_span){start_ns < 0 ? 0 : start_ns,
                                    end_ns == INT64_MAX ? INT64_MAX : end_ns - 1};
}

enum tide_err tide__view_check(const struct tide_logs_view *view)
{
    if (view->stop != NULL && atomic_load_explicit(view->stop, memory_order_relaxed))
        return TIDE_ERR_CANCELED;
    return tide_query_check(view->select.limits);
}

/* ---- Filling ---- */

static bool is_wanted(const struct tide_logs_view *view, enum tide_signal_id signal,
                      struct tide_slice tenant, int64_t min_ms, int64_t max_ms)
{
    return view->err == TIDE_OK && signal == TIDE_SIGNAL_LOGS &&
           tide_slice_eq(tenant, view->select.tenant) &&
           tide__spans_overlap(tide__span_of_ms(min_ms, max_ms), tide__view_span(view));
}

static void block_add(void *context, const struct tide_block_entry *entry)
{
    struct tide_logs_view *view = context;
    const char *name;

    if (!is_wanted(view, entry->signal, entry->tenant, entry->min_ms, entry->max_ms))
        return;
    name = tide_arena_printf(view->arena, "%.*s", TIDE_SLICE_ARGS(entry->name));
    view->err = name == NULL ? TIDE_ERR_NO_MEMORY
                             : tide_mem_grow((void **)&view->blocks, &view->block_capacity,
                                             view->block_count + 1, sizeof(*entry));
    if (view->err != TIDE_OK)
        return;
    view->blocks[view->block_count] = *entry;
    view->blocks[view->block_count].tenant = view->select.tenant;
    view->blocks[view->block_count++].name = tide_slice_str(name);
}

static void tombstone_add(struct tide_logs_view *view, const struct tide_tombstone *tombstone,
                          bool hits_blocks, bool hits_pushes)
{
    struct tide__view_tombstone *copy;

    if (!is_wanted(view, tombstone->signal, tombstone->tenant, tombstone->min_ms,
                   tombstone->max_ms))
        return;
    view->err = tide_mem_grow((void **)&view->tombstones, &view->tombstone_capacity,
                              view->tombstone_count + 1, sizeof(*copy));
    if (view->err == TIDE_OK)
        view->err = tide_query_memory_charge(&view->memory, tombstone->item_ids.len);
    if (view->err != TIDE_OK)
        return;
    copy = &view->tombstones[view->tombstone_count];
    copy->hits_blocks = hits_blocks;
    copy->hits_pushes = hits_pushes;
    view->err = tide_tombstone_copy(view->arena, tombstone, &copy->tombstone);
    view->tombstone_count += view->err == TIDE_OK;
}

static void catalog_tombstone_add(void *context, const struct tide_tombstone *tombstone)
{
    tombstone_add(context, tombstone, true, tide_tombstone_is_retention(tombstone));
}

void tide_logs_view_add_tombstone(struct tide_logs_view *view,
                                  const struct tide_tombstone *tombstone)
{
    tombstone_add(view, tombstone, false, true);
}

void tide_logs_view_add_push(struct tide_logs_view *view, const struct tide_logs_head_push *push)
{
    if (view->err != TIDE_OK ||
        !tide__spans_overlap((struct tide__time_span){push->min_ns, push->max_ns},
                             tide__view_span(view)))
        return;
    view->err = tide_mem_grow((void **)&view->pushes, &view->push_capacity, view->push_count + 1,
                              sizeof(*push));
    if (view->err == TIDE_OK)
        view->pushes[view->push_count++] = *push;
}

const struct tide_catalog_sink *tide_logs_view_catalog(struct tide_logs_view *view)
{
    return &view->sink;
}

/* ---- Creating and freeing ---- */

enum tide_err tide_logs_view_new(const struct tide_logs_view_options *options,
                                 struct tide_logs_view **out)
{
    struct tide_logs_view *view = tide_mem_new(sizeof(*view));

    if (view == NULL || (view->arena = tide_arena_new(0)) == NULL) {
        tide_mem_free(view);
        return TIDE_ERR_NO_MEMORY;
    }
    view->options = *options;
    view->select = *options->select;
    view->options.select = &view->select;
    view->memory.limits = view->select.limits;
    view->sink = (struct tide_catalog_sink){view, block_add, catalog_tombstone_add};
    *out = view;
    return TIDE_OK;
}

enum tide_err tide__view_of_input(const struct tide_block_input *input, uint64_t cache_bytes,
                                  struct tide_query_limits *limits, struct tide_logs_view **out)
{
    const struct tide_logs_select all = {.tenant = input->entries[0].tenant,
                                         .end_ns = INT64_MAX,
                                         .hints = TIDE_LOGS_HINTS_NONE,
                                         .limits = limits};
    struct tide_logs_view *view;
    enum tide_err err = tide_logs_view_new(&(struct tide_logs_view_options){.select = &all}, &view);

    if (err != TIDE_OK)
        return err;
    view->input = input;
    view->blocks = tide_mem_array(input->count, sizeof(*view->blocks));
    view->err =
        view->blocks == NULL ? TIDE_ERR_NO_MEMORY : tide_block_cache_new(cache_bytes, &view->cache);
    for (size_t i = 0; view->err == TIDE_OK && i < input->count; i++)
        view->blocks[view->block_count++] = input->entries[i];
    for (size_t i = 0; i < input->tombstone_count; i++)
        catalog_tombstone_add(view, &input->tombstones[i]);
    err = view->err;
    if (err == TIDE_OK)
        *out = view;
    else
        tide_logs_view_free(view);
    return err;
}

void tide_logs_view_free(struct tide_logs_view *view)
{
    if (view == NULL)
        return;
    if (view->options.blocks != NULL)
        tide_open_blocks_trim(view->options.blocks);
    if (view->options.release != NULL)
        view->options.release(view->options.context);
    for (size_t i = 0; i < view->tombstone_count; i++)
        tide_tombstone_release(&view->tombstones[i].tombstone);
    tide_query_memory_deinit(&view->memory);
    tide_block_cache_free(view->cache);
    tide_mem_free(view->blocks);
    tide_mem_free(view->pushes);
    tide_mem_free(view->tombstones);
    tide_arena_free(view->arena);
    tide_mem_free(view);
}

/* ---- Tombstones ---- */

static bool applies(const struct tide__view_tombstone *tombstone,
                    const struct tide__read_block *block, const struct tide_logs_head_push *push,
                    struct tide__time_span span)
{
    const struct tide_tombstone *t = &tombstone->tombstone;

    if (t->min_ms > tide_logs_ms(span.max_ns) || t->max_ms < tide_logs_ms(span.min_ns))
        return false;
    if (block != NULL)
        return tombstone->hits_blocks && t->shard == block->entry->shard &&
               t->index > block->entry->index;
    TIDE_ASSERT(push != NULL);
    return tombstone->hits_pushes && t->shard == push->shard && t->index > push->sequence;
}

bool tide__tombstones_apply(const struct tide_logs_view *view, const struct tide__read_block *block,
                            const struct tide_logs_head_push *push, struct tide__time_span span)
{
    for (size_t i = 0; i < view->tombstone_count; i++)
        if (applies(&view->tombstones[i], block, push, span))
            return true;
    return false;
}

enum tide__deletion tide__run_deletion(const struct tide_logs_view *view,
                                       const struct tide__chunk *chunk, const struct tide__run *run,
                                       struct tide_labels labels, const struct tide_tombstone **out)
{
    size_t count = 0;

    for (size_t i = 0; i < view->tombstone_count; i++) {
        const struct tide_tombstone *t = &view->tombstones[i].tombstone;

        if (!applies(&view->tombstones[i], chunk->block, chunk->push, run->span) ||
            !tide_matchers_match(t->matchers, t->matcher_count, labels))
            continue;
        if (t->item_ids.len > 0 &&
            tide_item_ids_between(t->item_ids, run->key, run->span.min_ns, run->span.max_ns).len ==
                0)
            continue;
        if (t->line_filter_count == 0 && t->item_ids.len == 0 &&
            t->min_ms <= tide_logs_ms(run->span.min_ns) &&
            t->max_ms >= tide_logs_ms(run->span.max_ns))
            return TIDE__DELETES_ALL;
        if (out != NULL)
            out[count] = t;
        count++;
    }
    if (out != NULL)
        out[count] = NULL;
    return count > 0 ? TIDE__DELETES_SOME : TIDE__DELETES_NONE;
}
