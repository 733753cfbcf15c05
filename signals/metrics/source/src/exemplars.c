/* Lists exemplars: first those of the heads, then those of the blocks. One may be in both. */
#include "storage_private.h"

#include "tide/source/block_merge.h"

struct exemplars {
    /* The blocks are read with this, which lacks the time that has expired. */
    struct tide_select select;
    struct tide__block_query query;
    pthread_mutex_t lock; /* Guards the rest while several threads work. */
    struct tide_response_sink sink;
    bool is_stopped;
};

static bool take(void *context, const union tide_source_response *response)
{
    struct exemplars *e = context;
    bool more;

    pthread_mutex_lock(&e->lock);
    more = !e->is_stopped && e->sink.take(e->sink.context, response);
    e->is_stopped = !more;
    pthread_mutex_unlock(&e->lock);
    return more;
}

static bool give(void *context, struct tide_labels series, const struct tide_exemplar *exemplar)
{
    return take(context, &(union tide_source_response){.exemplar = {series, *exemplar}});
}

static enum tide_err block_list(void *context, size_t i)
{
    struct exemplars *e = context;
    const struct tide__block_list *list = &e->query.list;
    const struct tide_block_merge_source source = {e->query.blocks[i], list->blocks[i].shard,
                                                   list->blocks[i].index,
                                                   tide_block_select_keys(&list->blocks[i])};
    const struct tide_block_merge_options options = {.sources = &source,
                                                     .source_count = 1,
                                                     .select = e->select,
                                                     .tombstones = list->tombstones,
                                                     .tombstone_count = list->tombstone_count,
                                                     .limits = e->query.limits};
    struct tide_diag diag = {""};

    return tide_block_merge_each_exemplar(&options, give, e, &diag);
}

enum tide_err tide__storage_exemplars(struct tide_storage *storage,
                                      const struct tide_source_request *request,
                                      struct tide_query_limits *limits,
                                      struct tide_response_sink sink, struct tide_diag *diag)
{
    const struct tide_source *recent = storage->recent;
    const int64_t oldest_ms =
        storage->oldest_exemplar == NULL
            ? INT64_MIN
            : storage->oldest_exemplar(storage->context, request->select.tenant);
    struct exemplars e = {.select = request->select, .sink = sink};
    struct tide_source_request both = *request;
    enum tide_err err;

    e.select.mint_ms = oldest_ms > e.select.mint_ms ? oldest_ms : e.select.mint_ms;
    if (e.select.mint_ms > e.select.maxt_ms)
        return recent->request(recent->context, request, limits, sink, diag);
    pthread_mutex_init(&e.lock, NULL);
    err = tide__block_query_begin(&e.query, storage, &e.select, limits);
    both.select.catalog = &e.query.list.sink;
    if (err == TIDE_OK)
        err = recent->request(recent->context, &both, limits, (struct tide_response_sink){&e, take},
                              diag);
    if (err == TIDE_OK && !e.is_stopped)
        err = tide__block_query_open(&e.query, diag);
    if (err == TIDE_OK && !e.is_stopped)
        err = tide__block_query_each(&e.query, block_list, &e, diag);
    tide__block_query_end(&e.query);
    pthread_mutex_destroy(&e.lock);
    return err;
}
