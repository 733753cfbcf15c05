/* Deletes spans: by TraceQL, by trace id, or all of a time range. */
#include "deletion_private.h"

#include "tide/traceengine/engine.h"

#include <inttypes.h>

/* Each is a lookup of its own. */
#define TRACE_IDS_MAX 1000u

static enum tide_err search(struct deletion *deletion, const struct tide_slice *queries,
                            size_t count, struct tide_matches *matches, struct tide_diag *diag)
{
    struct call *call = deletion->call;
    struct tide_traces_params params = {.tenant = call->tenant,
                                        .start_ns = deletion->start_ns,
                                        .end_ns = deletion->end_ns,
                                        .threads_max = tide__call_threads(call),
                                        .reads_expired = true};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        params.expr = queries[i];
        err = tide_traces_matches(call->querier->options.traces, &params, &call->limits, matches,
                                  diag);
    }
    if (err != TIDE_OK || deletion->is_dry_run || matches->count == 0 ||
        tide_matches_overflow(matches))
        return err;
    tide_item_ids_sort_by_time(matches->ids, matches->id_count);
    return tide__span_metrics_erase(
        deletion, queries, count,
        tide_item_ids_at((struct tide_slice){matches->ids, TIDE_ITEM_ID_BYTES}, 0).time_ns, diag);
}

static enum tide_err search_by_query(struct deletion *deletion, struct tide_matches *matches,
                                     struct tide_diag *diag)
{
    const struct tide_slice query = tide__param_text(deletion->call, "query");

    return search(deletion, &query, 1, matches, diag);
}

/* Gets the distinct values of the parameter trace_id. */
static enum tide_err read_ids(struct call *call, struct tide_trace_id ids[TRACE_IDS_MAX],
                              size_t *count)
{
    struct tide_slice text;

    *count = 0;
    for (size_t at = 0; tide_http_param_next(call->x, "trace_id", &at, &text);) {
        struct tide_trace_id id;
        size_t i = 0;

        if (!tide_trace_id_parse(text, &id) || (id.hi == 0 && id.lo == 0))
            return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                                 "\"%.*s\" is not a trace id of up to 32 hexadecimal digits",
                                 TIDE_SLICE_ARGS(tide_slice_cut_utf8(text, 100)));
        while (i < *count && !tide_trace_id_eq(ids[i], id))
            i++;
        if (i == TRACE_IDS_MAX)
            return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                                 "a deletion takes at most %u trace ids", TRACE_IDS_MAX);
        if (i == *count)
            ids[(*count)++] = id;
    }
    return TIDE_OK;
}

static enum tide_err search_by_ids(struct deletion *deletion, struct tide_matches *matches,
                                   struct tide_diag *diag)
{
    struct tide_trace_id ids[TRACE_IDS_MAX];
    struct tide_slice queries[TRACE_IDS_MAX] = {{NULL, 0}};
    size_t count;
    enum tide_err err = read_ids(deletion->call, ids, &count);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const char *query =
            tide_arena_printf(deletion->call->memory.arena,
                              "{trace:id=\"%016" PRIx64 "%016" PRIx64 "\"}", ids[i].hi, ids[i].lo);

        if (query == NULL)
            return TIDE_ERR_NO_MEMORY;
        queries[i] = tide_slice_str(query);
    }
    return err == TIDE_OK ? search(deletion, queries, count, matches, diag) : err;
}

static enum tide_err serve(struct deletion *deletion)
{
    struct call *call = deletion->call;
    const bool has_ids = tide__param_text(call, "trace_id").len > 0;
    const bool has_query = tide__param_text(call, "query").len > 0;
    const enum tide_err err = tide__deletion_read_range(deletion, !has_ids);

    if (err != TIDE_OK)
        return err;
    if (has_ids && has_query)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "a deletion takes either \"query\" or \"trace_id\"");
    if (!has_ids && !has_query && !deletion->is_dry_run)
        return tide__deletion_apply(deletion, &deletion->scope);
    return tide__deletion_by_ids(deletion, has_ids ? search_by_ids : search_by_query,
                                 TIDE__DELETION_IDS_MAX, NULL);
}

void tide__handle_delete_spans(void *context, struct tide_http_exchange *x)
{
    tide__deletion_handle(context, x, TIDE_SIGNAL_TRACES, serve);
}
