/* Finds the newest traces that match. Each process keeps the best records so far, and stops when no
 * later part of its scan can have a better one. The querier merges them in the same way. */
#include "engine_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/tracechunk/builder.h"

#include <pthread.h>
#include <stdlib.h>

/* ---- The best records ---- */

struct hit {
    int64_t start_ns;
    struct tide_trace_id id;
    uint8_t *record; /* Owned. */
    size_t len;
};

struct hits {
    struct tide_query_memory *memory;
    size_t limit;
    struct hit *items;
    size_t count, capacity;
    bool is_sorted;
    /* No trace that starts earlier is needed. Relaxed: an old value only causes needless work. */
    _Atomic int64_t start_min_ns;
};

static int compare_hits(const void *a, const void *b)
{
    const struct hit *x = a, *y = b;
    int order;

    if (x->start_ns != y->start_ns)
        return x->start_ns > y->start_ns ? -1 : 1;
    order = tide_trace_id_compare(x->id, y->id);
    /* Traces of different tenants may have the same id. */
    return order != 0 ? order
                      : tide_slice_cmp((struct tide_slice){x->record, x->len},
                                       (struct tide_slice){y->record, y->len});
}

static void hits_cut(struct hits *hits, size_t count)
{
    for (; hits->count > count; hits->count--) {
        tide_mem_free(hits->items[hits->count - 1].record);
        tide_query_memory_release(hits->memory, hits->items[hits->count - 1].len);
    }
}

/* Sorts the hits, and drops those beyond the limit. */
static void hits_sort(struct hits *hits)
{
    if (hits->count > 0 && !hits->is_sorted)
        qsort(hits->items, hits->count, sizeof(*hits->items), compare_hits);
    hits->is_sorted = true;
    hits_cut(hits, hits->limit);
    if (hits->count == hits->limit)
        atomic_store_explicit(&hits->start_min_ns, hits->items[hits->count - 1].start_ns,
                              memory_order_relaxed);
}

static bool hits_need(const struct hits *hits, int64_t start_ns)
{
    return start_ns >= atomic_load_explicit(&hits->start_min_ns, memory_order_relaxed);
}

static enum tide_err hits_take(void *context, struct tide_slice record)
{
    struct hits *hits = context;
    struct tide_reader in = tide_reader(record);
    const uint8_t kind = tide_get_byte(&in);
    struct hit hit = {.start_ns = tide__get_ns(&in), .len = record.len};
    enum tide_err err;

    hit.id = tide__get_trace_id(&in);
    if (kind != TIDE__RECORD_HIT || in.failed)
        return TIDE_ERR_CORRUPT;
    if (!hits_need(hits, hit.start_ns))
        return TIDE_OK;
    err = tide_query_memory_grow(hits->memory, (void **)&hits->items, &hits->capacity,
                                 hits->count + 1, sizeof(hit));
    if (err == TIDE_OK)
        err = tide_query_memory_charge(hits->memory, record.len);
    if (err != TIDE_OK)
        return err;
    hit.record = tide_mem_alloc(record.len);
    if (hit.record == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(hit.record, record.ptr, record.len);
    hits->items[hits->count++] = hit;
    hits->is_sorted = false;
    /* Sorting in batches takes logarithmic time for each hit. */
    if (hits->count > hits->limit + hits->limit / 4)
        hits_sort(hits);
    return TIDE_OK;
}

static void hits_deinit(struct hits *hits)
{
    hits_cut(hits, 0);
    tide_mem_free(hits->items);
}

/* ---- Where the traces are ---- */

struct search {
    const struct tide__traces_request *request;
    const struct tide_traceql_node *query;
    struct tide__shown_fields shown;
    pthread_mutex_t lock; /* Guards the rest and the job's memory. */
    struct hits hits;
    bool is_partial; /* A summary is incomplete. */
};

static enum tide_err take_trace(void *context, struct tide__traces_worker *worker,
                                const struct tide_trace *trace)
{
    struct search *search = context;
    struct tide_buf *record = &worker->buffers[0];
    const struct tide_traceql_set *sets;
    bool is_complete;
    enum tide_err err;

    if (!hits_need(&search->hits, trace->spans[0].start_ns) ||
        (sets = tide_traceql_evaluate(worker->evaluator, search->query)) == NULL)
        return TIDE_OK;
    tide_buf_reset(record);
    tide_buf_byte(record, TIDE__RECORD_HIT);
    is_complete = tide__traces_summary_write(worker, trace, &search->shown,
                                             search->request->has_filter ? NULL : sets);
    err = search->request->whole_traces ? tide__traces_spans_write(worker, trace, record)
                                        : tide_buf_ok(record);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&search->lock);
    search->is_partial = search->is_partial || !is_complete;
    err = hits_take(&search->hits, tide_buf_view(record));
    pthread_mutex_unlock(&search->lock);
    return err;
}

static bool is_done(void *context, int64_t bound_ns)
{
    struct search *search = context;

    pthread_mutex_lock(&search->lock);
    if (search->hits.count >= search->hits.limit)
        hits_sort(&search->hits);
    pthread_mutex_unlock(&search->lock);
    return !hits_need(&search->hits, bound_ns);
}

enum tide_err tide__traces_job_search(struct tide__traces_job *job)
{
    const struct tide__traces_request *request = job->request;
    const struct tide_record_sink sink = job->shared->sink;
    struct search search = {.request = request,
                            .shown.spans_per_set_max = request->spans_per_set_max,
                            .hits = {.memory = &job->memory, .limit = request->limit}};
    enum tide_err err = request->has_filter
                            ? tide__traces_jaeger_filter(request, job->memory.arena,
                                                         &job->query.root, job->shared->diag)
                            : tide__traces_job_parse(job);

    if (err != TIDE_OK)
        return err;
    search.query = job->query.root;
    tide__traces_shown_fields_add(&search.shown, search.query);
    pthread_mutex_init(&search.lock, NULL);
    err = tide__traces_scan(job, (struct tide__traces_consumer){
                                     .take = take_trace,
                                     .is_done = is_done,
                                     .context = &search,
                                     .query = search.query,
                                     .columns = request->whole_traces ? TIDE_SPAN_COLUMNS_ALL : 0});
    pthread_mutex_destroy(&search.lock);
    job->is_partial = search.is_partial;
    hits_sort(&search.hits);
    for (size_t i = 0; err == TIDE_OK && i < search.hits.count; i++)
        err = sink.take(sink.context,
                        (struct tide_slice){search.hits.items[i].record, search.hits.items[i].len});
    hits_deinit(&search.hits);
    return err;
}

/* ---- The querier ---- */

static int compare_ids(const void *a, const void *b)
{
    return tide_trace_id_compare(((const struct tide_trace *)a)->id,
                                 ((const struct tide_trace *)b)->id);
}

/* Gives each summary its trace. */
static enum tide_err attach_traces(struct tide__traces_result *result)
{
    struct tide_traces_result *base = &result->base;
    const struct tide_trace *built;
    struct tide_trace *by_id, *traces;
    size_t count = 0;
    enum tide_err err = tide_traces_builder_finish(result->builder, &built, &count);

    by_id = tide_query_memory_array(&result->memory, count, sizeof(*by_id), &err);
    traces = tide_query_memory_array(&result->memory, base->summary_count, sizeof(*traces), &err);
    if (err != TIDE_OK)
        return err;
    memcpy(by_id, built, count * sizeof(*by_id));
    qsort(by_id, count, sizeof(*by_id), compare_ids);
    for (size_t i = 0; i < base->summary_count; i++) {
        const struct tide_trace key = {.id = base->summaries[i].id};

        traces[i] =
            *(const struct tide_trace *)bsearch(&key, by_id, count, sizeof(key), compare_ids);
        traces[i].is_truncated = base->summaries[i].is_truncated;
    }
    base->traces = traces;
    base->trace_count = base->summary_count;
    return TIDE_OK;
}

static enum tide_err read_hits(struct tide__traces_result *result, struct hits *hits)
{
    enum tide_err err = TIDE_OK;
    struct tide_traces_summary *summaries =
        tide_query_memory_array(&result->memory, hits->count, sizeof(*summaries), &err);

    TIDE_ASSERT(hits->is_sorted); /* The result takes the hits as they stand. */
    TIDE_ASSERT(hits->count <= hits->limit);
    result->base.summaries = summaries;
    result->base.summary_count = hits->count;
    /* Each record moves into the result, so that it is not held twice. */
    for (size_t i = hits->count; err == TIDE_OK && i-- > 0; hits_cut(hits, i)) {
        const size_t len = hits->items[i].len - 1;
        uint8_t *copy = tide_query_memory_array(&result->memory, len, 1, &err);
        struct tide_reader in = tide_reader((struct tide_slice){copy, len});

        if (copy == NULL)
            return err;
        memcpy(copy, hits->items[i].record + 1, len);
        err = tide__traces_summary_read(&result->memory, &in, &summaries[i]);
        if (err == TIDE_OK)
            err = result->request.whole_traces
                      ? tide__traces_spans_read(result, summaries[i].id, &in,
                                                &summaries[i].is_truncated)
                      : tide_get_end(&in);
    }
    return err == TIDE_OK && result->builder != NULL ? attach_traces(result) : err;
}

static enum tide_err set_filter(struct tide__traces_result *result,
                                const struct tide_traces_criteria *filter, struct tide_buf *tags)
{
    struct tide__traces_request *request = &result->request;
    const struct tide_traceql_node *checked;

    for (size_t i = 0; i < filter->tag_count; i++)
        tide_attribute_pack(tags, filter->tags[i].key, &filter->tags[i].value);
    request->has_filter = true;
    request->service = filter->service;
    request->name = filter->name;
    request->duration_min_ns = filter->duration_min_ns;
    request->duration_max_ns = filter->duration_max_ns;
    request->tags = tide_buf_view(tags);
    return tags->failed
               ? TIDE_ERR_NO_MEMORY
               : tide__traces_jaeger_filter(request, result->memory.arena, &checked, result->diag);
}

enum tide_err tide_traces_search(struct tide_traces_engine *engine,
                                 const struct tide_traces_params *params,
                                 const struct tide_traces_search *search,
                                 struct tide_query_limits *limits, struct tide_traces_result **out,
                                 struct tide_diag *diag)
{
    struct tide__traces_result *result;
    struct hits hits = {.limit = search->limit};
    struct tide_buf tags = {0};
    enum tide_err err = tide__traces_begin(engine, params, TIDE__SEARCH, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    hits.memory = &result->memory;
    result->request.limit = search->limit;
    result->request.spans_per_set_max = search->spans_per_set_max;
    result->request.whole_traces = search->whole_traces;
    err = search->filter != NULL ? set_filter(result, search->filter, &tags)
                                 : tide__traces_parse(result, result->request.expr, diag);
    if (err == TIDE_OK && result->query.metric_count > 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "this is a metrics query, and a search needs span sets");
    if (err == TIDE_OK)
        err = tide__traces_fetch(result, (struct tide_record_sink){hits_take, &hits});
    if (err == TIDE_OK) {
        hits_sort(&hits);
        err = read_hits(result, &hits);
    }
    hits_deinit(&hits);
    tide_buf_deinit(&tags);
    return tide__traces_end(result, err, out);
}
