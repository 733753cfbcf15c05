#include "engine_private.h"

#include "tide/base/mem.h"
#include "tide/cluster/view.h"
#include "tide/signal/signal.h"
#include "tide/tracechunk/builder.h"

enum tide_err tide_traces_engine_new(const struct tide_traces_engine_options *options,
                                     struct tide_traces_engine **out)
{
    *out = tide_mem_new(sizeof(**out));
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    (*out)->options = *options;
    return TIDE_OK;
}

void tide_traces_engine_free(struct tide_traces_engine *engine)
{
    tide_mem_free(engine);
}

/* ---- Results ---- */

void tide_traces_result_free(struct tide_traces_result *base)
{
    struct tide__traces_result *result = (struct tide__traces_result *)(void *)base;

    if (result == NULL)
        return;
    tide_traces_builder_free(result->builder);
    tide_query_memory_deinit(&result->memory);
    tide_mem_free(result);
}

enum tide_err tide__traces_begin(const struct tide_traces_engine *engine,
                                 const struct tide_traces_params *params,
                                 enum tide__traces_kind kind, struct tide_query_limits *limits,
                                 struct tide__traces_result **out, struct tide_diag *diag)
{
    struct tide__traces_result *result = tide_mem_new(sizeof(*result));

    if (result == NULL || tide_query_memory_init(&result->memory, limits) != TIDE_OK) {
        tide_mem_free(result);
        tide_diag_set(diag, "%s", tide_err_text(TIDE_ERR_NO_MEMORY));
        return TIDE_ERR_NO_MEMORY;
    }
    result->engine = engine;
    result->tenant = params->tenant;
    result->diag = diag;
    result->request = (struct tide__traces_request){
        .kind = kind,
        .expr = params->expr.len > 0 ? params->expr : TIDE_SLICE("{}"),
        .start_ns = params->start_ns,
        .end_ns = params->end_ns,
        .threads_max = params->threads_max,
        .reads_expired = params->reads_expired,
        .per_trace.spans_max = params->per_trace.spans_max > 0 ? params->per_trace.spans_max
                                                               : TIDE_TRACES_SPANS_PER_TRACE,
        .per_trace.bytes_max = params->per_trace.bytes_max > 0 ? params->per_trace.bytes_max
                                                               : TIDE_TRACES_BYTES_PER_TRACE};
    *out = result;
    return TIDE_OK;
}

enum tide_err tide__traces_end(struct tide__traces_result *result, enum tide_err err,
                               struct tide_traces_result **out)
{
    tide_traceql_release(&result->query);
    tide_map_clear(&result->table, NULL);
    tide_traces_decoder_free(result->decoder);
    if (err == TIDE_OK) {
        *out = &result->base;
        return TIDE_OK;
    }
    tide_diag_set(result->diag, "%s",
                  err == TIDE_ERR_LIMIT ? "query exceeded the memory limit" : tide_err_text(err));
    tide_traces_result_free(&result->base);
    return err;
}

enum tide_err tide__traces_parse(struct tide__traces_result *result, struct tide_slice text,
                                 struct tide_diag *diag)
{
    enum tide_err err;

    tide_traceql_release(&result->query);
    err =
        tide_traceql_parse(text, result->memory.limits, result->memory.arena, &result->query, diag);
    /* An invalid text takes memory as well. */
    return tide_query_memory_charge(&result->memory, 0) == TIDE_OK ? err : TIDE_ERR_LIMIT;
}

/* ---- Requests ---- */

struct fetch {
    struct tide_traces_result *result;
    struct tide_record_sink sink;
};

static enum tide_err take_record(void *context, struct tide_slice record)
{
    const struct fetch *fetch = context;
    struct tide_traces_stats *stats = &fetch->result->stats;
    struct tide_reader in = tide_reader(record);

    if (tide_get_byte(&in) != TIDE__RECORD_STATS)
        return fetch->sink.take(fetch->sink.context, record);
    stats->parts += tide_get_uvarint(&in);
    stats->traces += tide_get_uvarint(&in);
    stats->spans += tide_get_uvarint(&in);
    stats->bytes += tide_get_uvarint(&in);
    stats->truncated += tide_get_uvarint(&in);
    fetch->result->is_partial |= tide_get_kind(&in, 1) != 0;
    stats->damaged_blocks += tide_get_uvarint(&in);
    return tide_get_ok(&in); /* A later version may append more. */
}

/* Gets the key of a trace. Returns false if no map of the cluster is known. */
static bool find_key(struct tide_cluster_view *view, struct tide_trace_id id, uint32_t *key)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);

    if (map == NULL)
        return false;
    *key = tide_trace_id_key(id, map->identity_seed);
    tide_cluster_view_release(view, map);
    return true;
}

enum tide_err tide__traces_fetch(struct tide__traces_result *result, struct tide_record_sink sink)
{
    const struct tide_traces_engine_options *options = &result->engine->options;
    const struct tide__traces_request *request = &result->request;
    struct tide__traces_task task = {&options->local, request};
    struct fetch fetch = {&result->base, sink};
    struct tide_scatter scatter = {.job = {.tenant = result->tenant,
                                           .limits = result->memory.limits,
                                           .sink = {take_record, &fetch},
                                           .diag = result->diag},
                                   .runner = {tide__traces_job_run, &task},
                                   .view = options->view,
                                   .local_node = options->local_node,
                                   .has_local = options->local.source != NULL,
                                   .signal = TIDE_SIGNAL_TRACES};
    struct tide_buf message = {0};
    enum tide_err err = tide__traces_request_check(request, result->diag);
    uint32_t key;

    if (err == TIDE_OK && options->view != NULL) {
        err = tide__traces_request_write(request, &message);
        scatter.query = tide_buf_view(&message);
        if (request->kind == TIDE__LOOKUP && find_key(options->view, request->id, &key))
            scatter.key = &key;
    }
    if (err == TIDE_OK)
        err = tide_scatter_run(&scatter);
    tide_buf_deinit(&message);
    return err;
}
