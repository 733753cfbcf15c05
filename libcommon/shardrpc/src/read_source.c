/* The source over all shards of the cluster. */
#include "read_client_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"

struct tide_cluster_source {
    struct tide_source source;
    struct tide_cluster_source_options options;
};

static enum tide_err source_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct tide_cluster_source *remote = context;
    const struct tide_source_request question = {.kind = TIDE_REQUEST_SERIES, .select = *select};
    struct tide__read_fanout fan = {
        .options = &remote->options, .question = &question, .limits = limits, .diag = diag};
    enum tide_err err = tide__read_fanout_run(&fan);

    if (err == TIDE_OK)
        err = tide__read_set_new(&fan, out);
    tide__read_fanout_deinit(&fan);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "selecting series: %s", tide_err_text(err));
}

static enum tide_err source_ask(void *context, const struct tide_source_request *question,
                                struct tide_query_limits *limits, struct tide_response_sink sink,
                                struct tide_diag *diag)
{
    const struct tide_cluster_source *remote = context;
    struct tide__read_fanout fan = {.options = &remote->options,
                                    .question = question,
                                    .limits = limits,
                                    .sink = sink,
                                    .diag = diag};
    enum tide_err err = tide__read_fanout_run(&fan);

    tide__read_fanout_deinit(&fan);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "asking: %s", tide_err_text(err));
}

/* ---- Life ---- */

enum tide_err tide_cluster_source_new(const struct tide_cluster_source_options *options,
                                      struct tide_cluster_source **out)
{
    struct tide_cluster_source *remote = tide_mem_new(sizeof(*remote));

    if (remote == NULL)
        return TIDE_ERR_NO_MEMORY;
    remote->options = *options;
    remote->source =
        (struct tide_source){.context = remote, .select = source_select, .request = source_ask};
    tide_metrics_register("tide_shardrpc_read");
    *out = remote;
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
