/* Sends requests to where the logs are. */
#include "engine_private.h"

#include "job_private.h"

#include "tide/labels/policy.h"

struct fetch {
    struct tide__query *query;
    struct tide_record_sink sink;
};

static enum tide_err take_record(void *context, struct tide_slice record)
{
    struct fetch *fetch = context;
    struct tide__query *query = fetch->query;
    struct tide_reader in = tide_reader(record);
    int64_t clock_ms;

    if (tide_get_byte(&in) != TIDE__RECORD_STATS)
        return fetch->sink.take(fetch->sink.context, record);
    query->stats.parts += tide_get_uvarint(&in);
    query->stats.lines += tide_get_uvarint(&in);
    query->stats.bytes += tide_get_uvarint(&in);
    query->stats.matches += tide_get_uvarint(&in);
    clock_ms = (int64_t)tide_get_uvarint_max(&in, INT64_MAX / TIDE_NS_PER_MS);
    if (query->clock_ms == 0 || clock_ms < query->clock_ms)
        query->clock_ms = clock_ms;
    query->stats.estimated_lines += tide_get_uvarint(&in);
    query->misses_late_entries |= tide_get_byte(&in) != 0;
    return tide_get_ok(&in); /* A later version may append more. */
}

enum tide_err tide__fetch_records(struct tide__query *query, const struct tide__request *request,
                                  struct tide_record_sink sink)
{
    const struct tide_logs_engine_options *options = &query->engine->options;
    const bool is_restricted = tide_policy_restricts(query->tenant);
    struct fetch fetch = {query, sink};
    struct tide__request sent = *request;
    struct tide__task task = {&options->local, &sent};
    struct tide_buf message = {0}, tenants = {0};
    enum tide_err err;

    sent.threads_max = query->threads_max;
    sent.is_federated = tide_slice_find(query->tenant, TIDE_SLICE("|")) != SIZE_MAX;
    /* A job selects by one list of matchers, so each selector of a policy gets its own. */
    if (is_restricted)
        tide_policy_split(query->tenant, &tenants);
    err = tide_buf_ok(&tenants);
    if (err == TIDE_OK && options->view != NULL)
        err = tide__request_write(&sent, &message);
    if (err == TIDE_OK)
        err = tide_scatter_run(&(struct tide_scatter){
            .job = {.tenant = is_restricted ? tide_buf_view(&tenants) : query->tenant,
                    .limits = query->limits,
                    .sink = {take_record, &fetch},
                    .diag = query->diag},
            .runner = {tide__log_job_run, &task},
            .view = options->view,
            .local_node = options->local_node,
            .has_local = options->local.source != NULL,
            /* A tail goes by the clocks of its replicas. */
            .leaders_only = sent.is_tail,
            .signal = TIDE_SIGNAL_LOGS,
            .query = tide_buf_view(&message)});
    tide_buf_deinit(&message);
    tide_buf_deinit(&tenants);
    return err;
}

enum tide_err tide__fetch_hits(struct tide__query *query, const struct tide__request *request,
                               struct tide__hits *out)
{
    enum tide_err err = tide__hits_init(out, request, query->limits);

    if (err == TIDE_OK)
        err = tide__fetch_records(query, request, (struct tide_record_sink){tide__hits_take, out});
    if (err == TIDE_OK)
        tide__hits_sort(out);
    return err;
}
