/* Sends requests to where the logs are. */
#include "engine_private.h"

#include "job_private.h"

#include "tide/shardrpc/read_client.h"
#include "tide/tenant/tenant.h"

struct fetch {
    struct tide__query *query;
    struct tide__request request;
    struct tide__sink sink;
    uint64_t records;
};

static enum tide_err take_record(void *context, struct tide_slice record)
{
    struct fetch *fetch = context;
    struct tide__query *query = fetch->query;
    struct tide_reader in = tide_reader(record);
    int64_t clock_ms;

    fetch->records++;
    if (tide_get_byte(&in) != TIDE__RECORD_STATS)
        return fetch->sink.take(fetch->sink.context, record);
    query->stats.parts += tide_get_uvarint(&in);
    query->stats.lines += tide_get_uvarint(&in);
    query->stats.bytes += tide_get_uvarint(&in);
    query->stats.matches += tide_get_uvarint(&in);
    clock_ms = (int64_t)tide_get_uvarint_max(&in, INT64_MAX / TIDE_NS_PER_MS);
    if (query->clock_ms == 0 || clock_ms < query->clock_ms)
        query->clock_ms = clock_ms;
    return tide_get_ok(&in); /* A later version may append more. */
}

/* ---- In a cluster ---- */

static enum tide_err run_local(void *context, struct tide_read_local *local, struct tide_diag *diag)
{
    struct fetch *fetch = context;
    const uint64_t records = fetch->records;
    struct tide__request request = fetch->request;
    enum tide_err err;

    request.shards = local->shards;
    request.shard_count = local->shard_count;
    err = tide__job_execute(&fetch->query->engine->options.local, &request, &local->limits,
                            (struct tide__sink){take_record, fetch}, diag);
    local->has_results = fetch->records > records;
    return err;
}

static enum tide_err take_result(void *context, struct tide_slice result, struct tide_arena *arena)
{
    struct tide_slice record;
    const enum tide_err err = tide__result_read(result, arena, &record);

    return err == TIDE_OK ? take_record(context, record) : err;
}

static enum tide_err fetch_from_cluster(struct fetch *fetch)
{
    static const struct tide_read_handler handler = {.run_local = run_local, .result = take_result};
    const struct tide_logs_engine_options *options = &fetch->query->engine->options;
    struct tide_buf message = {0};
    enum tide_err err = tide__request_write(&fetch->request, &message);
    struct tide_read_fanout fanout = {.view = options->view,
                                      .handler = &handler,
                                      .limits = fetch->query->limits,
                                      .local_node = options->local_node,
                                      .has_local = options->local.source != NULL,
                                      .signal = TIDE_SIGNAL_LOGS,
                                      .tenant = fetch->request.tenant,
                                      .query = tide_buf_view(&message),
                                      /* Shards differ in size, so a slow node need not be ill. */
                                      .leaders_only = true,
                                      .context = fetch,
                                      .diag = fetch->query->diag};

    if (err == TIDE_OK)
        err = tide_read_fanout_run(&fanout);
    tide_read_fanout_deinit(&fanout);
    tide_buf_deinit(&message);
    return err;
}

/* ---- Tenants ---- */

/* Returns whether a list such as "a|b" has a tenant. */
static bool has_tenant(struct tide_slice list, struct tide_slice tenant)
{
    for (struct tide_slice other; tide_tenant_next(&list, &other);)
        if (tide_slice_eq(other, tenant))
            return true;
    return false;
}

enum tide_err tide__fetch_records(struct tide__query *query, const struct tide__request *request,
                                  struct tide__sink sink)
{
    const struct tide_logs_engine_options *options = &query->engine->options;
    struct fetch fetch = {.query = query, .request = *request, .sink = sink};
    struct tide_slice rest = query->tenant;
    enum tide_err err = TIDE_OK;

    fetch.request.threads_max = query->threads_max;
    fetch.request.is_federated = tide_slice_find(rest, TIDE_SLICE("|")) != SIZE_MAX;
    while (err == TIDE_OK && tide_tenant_next(&rest, &fetch.request.tenant)) {
        if (has_tenant(rest, fetch.request.tenant))
            continue;
        err = options->view != NULL
                  ? fetch_from_cluster(&fetch)
                  : tide__job_execute(&options->local, &fetch.request, query->limits,
                                      (struct tide__sink){take_record, &fetch}, query->diag);
    }
    return err;
}

enum tide_err tide__fetch_hits(struct tide__query *query, const struct tide__request *request,
                               struct tide__hits *out)
{
    enum tide_err err = tide__hits_init(out, request, query->limits);

    if (err == TIDE_OK)
        err = tide__fetch_records(query, request, (struct tide__sink){tide__hits_take, out});
    if (err == TIDE_OK)
        tide__hits_sort(out);
    return err;
}
