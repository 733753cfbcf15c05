/* The source over all shards of a cluster. */
#include "tide/readrpc/readrpc.h"

#include "client_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"

struct tide_cluster_source {
    struct tide_source source;
    struct tide_cluster_source_options options;
};

struct read {
    const struct tide_cluster_source_options *options;
    const struct tide_source_request *request;
    struct tide_response_sink sink; /* Unused for TIDE_REQUEST_SERIES. */
    uint64_t emitted;               /* Responses that the sink has received. */
    bool stopped;                   /* The sink wants no more. */
};

static bool emit(void *context, const union tide_source_response *response)
{
    struct read *read = context;

    read->emitted++;
    read->stopped = read->stopped || !read->sink.take(read->sink.context, response);
    return !read->stopped;
}

static enum tide_err run_local(void *context, struct tide_read_local *local, struct tide_diag *diag)
{
    struct read *read = context;
    const struct tide_source *source = read->options->local;
    const uint64_t emitted = read->emitted;
    struct tide_source_request request = *read->request;
    struct tide_series_set *set = NULL;
    enum tide_err err;

    request.select.shards = local->shards;
    request.select.shard_count = local->shard_count;
    err = request.kind == TIDE_REQUEST_SERIES
              ? source->select(source->context, &request.select, &local->limits, &set, diag)
              : source->request(source->context, &request, &local->limits,
                                (struct tide_response_sink){read, emit}, diag);
    local->cursor = set;
    local->has_results = read->emitted > emitted;
    return err;
}

static enum tide_err on_result(void *context, struct tide_slice bytes, struct tide_arena *arena)
{
    struct read *read = context;
    union tide_source_response response;
    enum tide_err err;
    const Series__Result *result = tide_proto_read(&series__result__descriptor, bytes, arena, &err);

    if (result == NULL)
        return err;
    err = tide__read_response_of(read->request->kind, result, arena, &response);
    if (err == TIDE_OK && !read->stopped)
        emit(read, &response);
    return err;
}

static void local_free(void *cursor)
{
    struct tide_series_set *set = cursor;

    set->ops->free(set);
}

static const struct tide_read_handler request_handler = {.run_local = run_local,
                                                         .result = on_result};
static const struct tide_read_handler select_handler = {.run_local = run_local,
                                                        .result = on_result,
                                                        .state_bytes =
                                                            sizeof(struct tide__selection),
                                                        .index = tide__selection_index,
                                                        .page = tide__selection_page,
                                                        .closed = tide__selection_closed,
                                                        .state_deinit = tide__selection_deinit,
                                                        .local_free = local_free};

/* The caller deinitialises *fanout in any case. */
static enum tide_err run(struct read *read, struct tide_query_limits *limits,
                         struct tide_read_fanout *fanout, struct tide_diag *diag)
{
    const struct tide_source_request *request = read->request;
    struct tide_buf query = {0};
    enum tide_err err = tide__query_write(request, &query);

    *fanout = (struct tide_read_fanout){
        .view = read->options->view,
        .handler = request->kind == TIDE_REQUEST_SERIES ? &select_handler : &request_handler,
        .limits = limits,
        .local_node = read->options->local_node,
        .has_local = read->options->local != NULL,
        .signal = TIDE_SIGNAL_METRICS,
        .tenant = request->select.tenant,
        .shards = request->select.shards,
        .shard_count = request->select.shard_count,
        .query = tide_buf_view(&query),
        .catalog = request->select.catalog,
        .affinity = request->affinity,
        .age_ms = request->age_ms,
        .prefers_leaders = request->prefers_leaders,
        .context = read,
        .diag = diag};
    if (err == TIDE_OK)
        err = tide_read_fanout_run(fanout);
    tide_buf_deinit(&query);
    return err;
}

static enum tide_err source_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct tide_cluster_source *cluster = context;
    const struct tide_source_request request = {.kind = TIDE_REQUEST_SERIES, .select = *select};
    struct read read = {.options = &cluster->options, .request = &request};
    struct tide_read_fanout fanout;
    enum tide_err err = run(&read, limits, &fanout, diag);

    if (err == TIDE_OK)
        err = tide__cluster_set_new(&fanout, out);
    else
        tide_read_fanout_deinit(&fanout);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "selecting series: %s", tide_err_text(err));
}

static enum tide_err source_request(void *context, const struct tide_source_request *request,
                                    struct tide_query_limits *limits,
                                    struct tide_response_sink sink, struct tide_diag *diag)
{
    const struct tide_cluster_source *cluster = context;
    struct read read = {.options = &cluster->options, .request = request, .sink = sink};
    struct tide_read_fanout fanout;
    const enum tide_err err = run(&read, limits, &fanout, diag);

    tide_read_fanout_deinit(&fanout);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "reading from shards: %s", tide_err_text(err));
}

/* ---- Creating and freeing ---- */

enum tide_err tide_cluster_source_new(const struct tide_cluster_source_options *options,
                                      struct tide_cluster_source **out)
{
    struct tide_cluster_source *cluster = tide_mem_new(sizeof(*cluster));

    if (cluster == NULL)
        return TIDE_ERR_NO_MEMORY;
    cluster->options = *options;
    cluster->source = (struct tide_source){
        .context = cluster, .select = source_select, .request = source_request};
    tide_metrics_register("tide_shardrpc_read");
    *out = cluster;
    return TIDE_OK;
}

void tide_cluster_source_free(struct tide_cluster_source *source)
{
    tide_mem_free(source);
}

const struct tide_source *tide_cluster_source(const struct tide_cluster_source *source)
{
    return &source->source;
}
