/* Tables that count keys, and the two queries that need nothing more: operations and dependencies.
 */
#include "engine_private.h"

#include <stdlib.h>

static enum tide_err add(struct tide_query_memory *memory, struct tide_map *table,
                         struct tide_slice key, uint64_t count)
{
    enum tide_err err;
    struct tide__count *entry = tide_query_memory_entry(memory, table, key, sizeof(*entry), &err);

    if (entry != NULL)
        entry->count += count;
    return err;
}

enum tide_err tide__traces_count(struct tide__traces_worker *worker)
{
    struct tide_buf *key = &worker->buffers[0];
    const enum tide_err err = key->failed
                                  ? TIDE_ERR_NO_MEMORY
                                  : add(&worker->memory, &worker->table, tide_buf_view(key), 1);

    tide_buf_reset(key);
    return err;
}

enum tide_err tide__traces_counts_send(struct tide__traces_job *job)
{
    struct tide_buf *record = &job->workers[0].buffers[0];
    enum tide_err err = TIDE_OK;

    for (unsigned i = 0; i < job->threads; i++)
        for (const struct tide__count *entry = tide_map_first(&job->workers[i].table);
             entry != NULL && err == TIDE_OK; entry = tide_map_next(entry)) {
            tide_buf_byte(record, TIDE__RECORD_COUNT);
            tide_buf_uvarint(record, entry->count);
            tide_buf_slice(record, entry->node.key);
            err = tide_record_send(job->shared->sink, record);
        }
    return err;
}

static enum tide_err take_count(void *context, struct tide_slice record)
{
    struct tide__traces_result *result = context;
    struct tide_reader in = tide_reader(record);
    const uint8_t kind = tide_get_byte(&in);
    const uint64_t count = tide_get_uvarint(&in);

    return kind != TIDE__RECORD_COUNT || in.failed
               ? TIDE_ERR_CORRUPT
               : add(&result->memory, &result->table, in.rest, count);
}

void *tide__traces_counts_fetch(struct tide__traces_result *result,
                                const struct tide__count_items *items, enum tide_err *err)
{
    uint8_t *array, *item;

    if (*err == TIDE_OK)
        *err = tide__traces_fetch(result, (struct tide_record_sink){take_count, result});
    item = array =
        tide_query_memory_array(&result->memory, result->table.count, items->bytes_each, err);
    if (array == NULL)
        return NULL;
    TIDE_MAP_EACH (const struct tide__count, entry, &result->table) {
        struct tide_reader key = tide_reader(entry->node.key);

        items->read(&key, entry->count, item);
        item += items->bytes_each;
        *err = tide_get_end(&key);
        if (*err != TIDE_OK)
            return NULL;
    }
    qsort(array, result->table.count, items->bytes_each, items->compare);
    return array;
}

/* ---- Operations ---- */

static enum tide_err count_operation(void *context, const struct tide_span_operation *operation)
{
    struct tide__traces_worker *worker = context;

    tide_buf_bytes(&worker->buffers[0], operation->service);
    tide_buf_bytes(&worker->buffers[0], operation->name);
    tide_buf_byte(&worker->buffers[0], operation->kind);
    return tide__traces_count(worker);
}

/* Span names with ids in them would make a list of services as large as the spans. */
static enum tide_err count_service(void *context, const struct tide_span_operation *operation)
{
    struct tide_buf *last = &((struct tide__traces_worker *)context)->buffers[1];

    if (last->len > 0 && tide_slice_eq(tide_buf_view(last), operation->service))
        return TIDE_OK;
    tide_buf_reset(last);
    tide_buf_slice(last, operation->service);
    return last->failed
               ? TIDE_ERR_NO_MEMORY
               : count_operation(context,
                                 &(struct tide_span_operation){.service = operation->service});
}

enum tide_err tide__traces_job_operations(struct tide__traces_job *job)
{
    const struct tide_traces_source *source = job->local->source;
    enum tide_err err;

    /* The list covers all times, and clients need it before any search. */
    job->select.damaged_blocks = &job->stats.damaged_blocks;
    err = source->operations(source->context, &job->select, job->request->service,
                             job->request->service.len > 0 ? count_operation : count_service,
                             &job->workers[0], job->shared->diag);
    return err == TIDE_OK ? tide__traces_counts_send(job) : err;
}

static void read_operation(struct tide_reader *key, uint64_t count, void *item)
{
    struct tide_span_operation *operation = item;

    (void)count;
    operation->service = tide_get_bytes(key);
    operation->name = tide_get_bytes(key);
    operation->kind = tide_get_kind(key, TIDE_SPAN_KIND_CONSUMER);
}

static int compare_operations(const void *a, const void *b)
{
    const struct tide_span_operation *x = a, *y = b;
    int order = tide_slice_cmp(x->service, y->service);

    if (order == 0)
        order = tide_slice_cmp(x->name, y->name);
    return order != 0 ? order : x->kind - y->kind;
}

enum tide_err tide_traces_operations(struct tide_traces_engine *engine,
                                     const struct tide_traces_params *params,
                                     struct tide_slice service, struct tide_query_limits *limits,
                                     struct tide_traces_result **out, struct tide_diag *diag)
{
    static const struct tide__count_items items = {sizeof(struct tide_span_operation),
                                                   read_operation, compare_operations};
    struct tide__traces_result *result;
    enum tide_err err = tide__traces_begin(engine, params, TIDE__OPERATIONS, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    result->request.service = service;
    result->base.operations = tide__traces_counts_fetch(result, &items, &err);
    result->base.operation_count = result->table.count;
    return tide__traces_end(result, err, out);
}

/* ---- Dependencies ---- */

static enum tide_err count_calls(void *context, struct tide__traces_worker *worker,
                                 const struct tide_trace *trace)
{
    const struct tide_traces_select *select = context;
    const uint32_t *parents = tide_traceql_parents(worker->evaluator);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; parents != NULL && err == TIDE_OK && i < trace->span_count; i++) {
        const struct tide_span *child = &trace->spans[i];

        if (parents[i] == TIDE_TRACEQL_NO_SPAN || !tide__starts_in(child, select) ||
            tide_slice_eq(trace->spans[parents[i]].resource->service, child->resource->service))
            continue;
        tide_buf_bytes(&worker->buffers[0], trace->spans[parents[i]].resource->service);
        tide_buf_bytes(&worker->buffers[0], child->resource->service);
        err = tide__traces_count(worker);
    }
    return err;
}

enum tide_err tide__traces_job_dependencies(struct tide__traces_job *job)
{
    const enum tide_err err = tide__traces_scan(
        job, (struct tide__traces_consumer){.take = count_calls, .context = &job->select});

    return err == TIDE_OK ? tide__traces_counts_send(job) : err;
}

static void read_dependency(struct tide_reader *key, uint64_t count, void *item)
{
    struct tide_traces_dependency *dependency = item;

    dependency->parent = tide_get_bytes(key);
    dependency->child = tide_get_bytes(key);
    dependency->call_count = count;
}

static int compare_dependencies(const void *a, const void *b)
{
    const struct tide_traces_dependency *x = a, *y = b;
    const int order = tide_slice_cmp(x->parent, y->parent);

    return order != 0 ? order : tide_slice_cmp(x->child, y->child);
}

enum tide_err tide_traces_dependencies(struct tide_traces_engine *engine,
                                       const struct tide_traces_params *params,
                                       struct tide_query_limits *limits,
                                       struct tide_traces_result **out, struct tide_diag *diag)
{
    static const struct tide__count_items items = {sizeof(struct tide_traces_dependency),
                                                   read_dependency, compare_dependencies};
    struct tide__traces_result *result;
    enum tide_err err =
        tide__traces_begin(engine, params, TIDE__DEPENDENCIES, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    result->base.dependencies = tide__traces_counts_fetch(result, &items, &err);
    result->base.dependency_count = result->table.count;
    return tide__traces_end(result, err, out);
}
