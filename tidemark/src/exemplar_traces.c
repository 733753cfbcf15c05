/* A compactor reads exemplars rarely, and may run in a process without a querier. So each list
 * opens its own source over heads and blocks. */
#include "exemplar_traces.h"

#include "tide/base/clock.h"
#include "tide/readrpc/readrpc.h"
#include "tide/source/storage.h"
#include "tide/tracemodel/span.h"

#define CACHE_BYTES ((uint64_t)8 << 20)
/* A shard that does not respond fails the compaction after this time. It is repeated later. */
#define TIMEOUT_MS 600000

struct listing {
    void (*sink)(void *context, uint64_t id_hi, uint64_t id_lo);
    void *context;
};

static bool take(void *context, const union tide_source_response *response)
{
    /* OpenTelemetry's name, and spellings that are common in client libraries. */
    static const char *const names[] = {"trace_id", "traceID", "traceId", "TraceID"};
    const struct listing *listing = context;

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        struct tide_trace_id id;

        if (tide_trace_id_parse(
                tide_labels_get(response->exemplar.exemplar.labels, tide_slice_str(names[i])), &id))
            listing->sink(listing->context, id.hi, id.lo);
    }
    return true;
}

enum tide_err exemplar_traces_list(void *context, struct tide_slice tenant, int64_t min_ms,
                                   int64_t max_ms, struct tide_query_limits *limits,
                                   void (*sink)(void *sink_context, uint64_t id_hi, uint64_t id_lo),
                                   void *sink_context, struct tide_diag *diag)
{
    const struct exemplar_traces *from = context;
    const struct tide_source_request request = {
        .kind = TIDE_REQUEST_EXEMPLARS,
        .select = {.tenant = tenant, .mint_ms = min_ms, .maxt_ms = max_ms}};
    struct tide_query_limits own = {.deadline_mono_ms = tide_clock_mono_ms() + TIMEOUT_MS,
                                    .whole = limits};
    struct tide_storage_options options = {.recent = from->heads,
                                           .objects =
                                               cluster_settings_objects(from->cluster_settings),
                                           .identity_seed = from->identity_seed,
                                           .cache_bytes_max = CACHE_BYTES};
    struct listing listing = {sink, sink_context};
    struct tide_cluster_source *cluster = NULL;
    struct tide_storage *storage = NULL;
    enum tide_err err = TIDE_OK;

    if (from->view != NULL)
        err = tide_cluster_source_new(&(struct tide_cluster_source_options){.view = from->view},
                                      &cluster);
    if (cluster != NULL)
        options.recent = tide_cluster_source(cluster);
    if (err == TIDE_OK)
        err = tide_storage_new(&options, &storage);
    if (err == TIDE_OK) {
        const struct tide_source source = tide_storage_source(storage);

        err = source.request(source.context, &request, &own,
                             (struct tide_response_sink){&listing, take}, diag);
    }
    if (err == TIDE_OK && atomic_load(&own.is_incomplete))
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the WAL archive is still being replayed");
    tide_storage_free(storage);
    tide_cluster_source_free(cluster);
    return err;
}
