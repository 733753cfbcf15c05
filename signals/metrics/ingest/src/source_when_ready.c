/* A source that can be handed out before its ingester is open. */
#include "tide/ingest/ingest.h"

static enum tide_err closed(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the ingester has not opened its shards yet");
}
static const struct tide_source *inside(void *context)
{
    const struct tide_ingester *ingester = tide_ingester_readiness_get(context);

    return ingester == NULL ? NULL : tide_ingest_source(ingester);
}
static enum tide_err source_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct tide_source *s = inside(context);

    return s == NULL ? closed(diag) : s->select(s->context, select, limits, out, diag);
}
static enum tide_err source_ask(void *context, const struct tide_source_request *source_request,
                                struct tide_query_limits *limits, struct tide_response_sink sink,
                                struct tide_diag *diag)
{
    const struct tide_source *s = inside(context);

    return s == NULL ? closed(diag) : s->request(s->context, source_request, limits, sink, diag);
}
static enum tide_err source_changes(void *context, const struct tide_select *select, uint64_t since,
                                    const struct tide_query_limits *limits,
                                    const struct tide_changes_sink *sink, struct tide_diag *diag)
{
    const struct tide_source *s = inside(context);

    return s == NULL ? closed(diag) : s->changes(s->context, select, since, limits, sink, diag);
}

struct tide_source tide_ingest_source_when_ready(struct tide_ingester_readiness *readiness)
{
    return (struct tide_source){.context = readiness,
                                .select = source_select,
                                .request = source_ask,
                                .changes = source_changes};
}
