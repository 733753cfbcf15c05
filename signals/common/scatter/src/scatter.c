/* The querier's side. */
#include "tide/scatter/scatter.h"

#include "tide/proto/proto.h"
#include "tide/shardrpc/read_client.h"
#include "tide/tenant/tenant.h"

#include "read.pb-c.h"

struct gather {
    const struct tide_scatter *scatter;
    struct tide_job job; /* For one tenant. */
    uint64_t local_records;
};

static enum tide_err take_local(void *context, struct tide_slice record)
{
    struct gather *gather = context;

    gather->local_records++;
    return gather->job.sink.take(gather->job.sink.context, record);
}

static enum tide_err run_local(void *context, struct tide_read_local *local, struct tide_diag *diag)
{
    struct gather *gather = context;
    const struct tide_job job = {.tenant = gather->job.tenant,
                                 .shards = local->shards,
                                 .shard_count = local->shard_count,
                                 .limits = &local->limits,
                                 .sink = {take_local, gather},
                                 .diag = diag};
    enum tide_err err;

    gather->local_records = 0;
    err = tide_job_execute(&job, gather->scatter->runner);
    local->has_results = gather->local_records > 0;
    return err;
}

static enum tide_err take_result(void *context, struct tide_slice message, struct tide_arena *arena)
{
    const struct tide_record_sink *sink = &((struct gather *)context)->job.sink;
    enum tide_err err;
    const Read__Record *result = tide_proto_read(&read__record__descriptor, message, arena, &err);

    return result == NULL ? err : sink->take(sink->context, tide_proto_slice(result->record));
}

static enum tide_err gather_from_cluster(struct gather *gather)
{
    static const struct tide_read_handler handler = {.run_local = run_local, .result = take_result};
    const struct tide_scatter *scatter = gather->scatter;
    struct tide_read_fanout fanout = {.view = scatter->view,
                                      .handler = &handler,
                                      .limits = gather->job.limits,
                                      .local_node = scatter->local_node,
                                      .has_local = scatter->has_local,
                                      .signal = scatter->signal,
                                      .tenant = gather->job.tenant,
                                      .shards = gather->job.shards,
                                      .shard_count = gather->job.shard_count,
                                      .key = scatter->key,
                                      .query = scatter->query,
                                      /* Their blocks may be only minutes old. */
                                      .age_ms = INT64_MAX,
                                      .leaders_only = scatter->leaders_only,
                                      /* Shards differ in size, so a slow node need not be ill. */
                                      .no_hedging = true,
                                      .context = gather,
                                      .diag = gather->job.diag};
    const enum tide_err err = tide_read_fanout_run(&fanout);

    tide_read_fanout_deinit(&fanout);
    return err;
}

/* Returns whether a list such as "a|b" has a tenant. */
static bool has_tenant(struct tide_slice list, struct tide_slice tenant)
{
    for (struct tide_slice other; tide_tenant_next(&list, &other);)
        if (tide_slice_eq(other, tenant))
            return true;
    return false;
}

enum tide_err tide_scatter_run(const struct tide_scatter *scatter)
{
    struct gather gather = {.scatter = scatter, .job = scatter->job};
    struct tide_slice rest = scatter->job.tenant;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_tenant_next(&rest, &gather.job.tenant))
        if (!has_tenant(rest, gather.job.tenant))
            err = scatter->view != NULL ? gather_from_cluster(&gather)
                                        : tide_job_execute(&gather.job, scatter->runner);
    return err;
}
