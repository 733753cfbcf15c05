/* The operations of the traces signal that involve span metrics. Each does its part for the state
 * of tide/spanmetrics/state.h, and leaves the pushes of spans to the head of pushes. */
#include "traceingest_private.h"

#include "tide/base/mem.h"

/* An applier keeps a decoder only up to this size, so that large pushes leave nothing behind. */
#define DECODER_BYTES_MAX ((size_t)1 << 20)

/* ---- Pushes and commands ---- */

struct applier {
    struct traces *traces;
    void *pushes;                        /* The applier of the head of pushes. */
    struct tide_traces_decoder *decoder; /* May be NULL. */
};

enum tide_err tide__trace_applier_new(void *context, struct tide_shard *shard, void **out)
{
    struct applier *applier = tide_mem_new(sizeof(*applier));

    if (applier == NULL ||
        tide_push_head_applier_new(context, shard, &applier->pushes) != TIDE_OK) {
        tide_mem_free(applier);
        return TIDE_ERR_NO_MEMORY;
    }
    applier->traces = context;
    *out = applier;
    return TIDE_OK;
}

void tide__trace_applier_free(void *context)
{
    struct applier *applier = context;

    tide_traces_decoder_free(applier->decoder);
    tide_mem_free(applier->pushes);
    tide_mem_free(applier);
}

enum tide_err tide__trace_decode(void *context, struct tide_apply *apply)
{
    struct applier *applier = context;
    struct tide_push_summary summary;
    enum tide_err err;

    if (!tide_span_command_is(apply->push))
        return tide_push_head_decode(applier->pushes, apply);
    err = tide_span_command_check(apply->push,
                                  tide_ingester_identity_seed(applier->traces->ingester), &summary);
    if (err == TIDE_OK) {
        apply->tenant = summary.tenant;
        apply->keys = summary.keys;
    }
    return err;
}

/* Decodes the spans of a push, and counts them for span metrics if it has an interval, and for
 * their owners unless these are NULL. */
static enum tide_err count_spans(struct applier *applier, struct tide_span_metrics *state,
                                 struct tide_owners *owners, const struct tide_traces_push *push)
{
    const bool has_metrics = push->span_metrics.interval_ms > 0;
    struct span_owners span_owners;
    struct tide_span_arrival arrival;
    struct tide_trace trace;
    enum tide_err err;

    if (applier->decoder == NULL && (applier->decoder = tide_traces_decoder_new()) == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (has_metrics)
        tide_span_arrival_init(&arrival, &push->span_metrics, push->clock_ms,
                               tide_ingester_identity_seed(applier->traces->ingester));
    if (owners != NULL)
        span_owners = (struct span_owners){.table = owners};
    err = tide_traces_decoder_open(applier->decoder, push->chunk, NULL);
    for (size_t i = 0; err == TIDE_OK && i < push->table.fragment_count; i++) {
        err = tide_traces_decoder_trace(applier->decoder, i, has_metrics ? arrival.columns : 0,
                                        &trace, NULL);
        if (err == TIDE_OK && has_metrics)
            err = tide_span_metrics_add(state, &arrival, &trace);
        if (err == TIDE_OK && owners != NULL)
            err = tide__span_owners_count(&span_owners, &trace);
    }
    if (tide_traces_decoder_bytes(applier->decoder) > DECODER_BYTES_MAX) {
        tide_traces_decoder_free(applier->decoder);
        applier->decoder = NULL;
    }
    return err;
}

enum tide_err tide__trace_apply(void *context, void *to, struct tide_apply *apply)
{
    struct applier *applier = context;
    struct trace_head *head = to;
    struct tide_owners *owners = apply->owners;
    struct tide_traces_push push;
    enum tide_err err;

    if (tide_span_command_is(apply->push))
        return tide_span_metrics_apply(head->span_metrics, apply->push,
                                       tide_ingester_identity_seed(applier->traces->ingester));
    /* Its spans were counted when it was first applied, unless that was rolled back. */
    if (apply->is_replayed &&
        (!apply->was_rolled_back || tide_push_head_is_retry(applier->pushes, to, apply)))
        return tide_push_head_apply(applier->pushes, head, apply);
    if (owners != NULL &&
        (apply->is_replayed || tide_push_head_is_retry(applier->pushes, to, apply)))
        owners = NULL;
    err = tide_traces_push_read(apply->push, &push, NULL);
    if (err == TIDE_OK && (push.span_metrics.interval_ms > 0 || owners != NULL))
        err = count_spans(applier, head->span_metrics, owners, &push);
    return err == TIDE_OK ? tide_push_head_apply(applier->pushes, head, apply) : err;
}

/* ---- Heads ---- */

bool tide__trace_head_is_empty(void *context, bool keeps_metadata, bool keeps_exemplars)
{
    struct trace_head *head = context;

    return tide_push_head_is_empty(head, keeps_metadata, keeps_exemplars) &&
           tide_span_metrics_is_empty(head->span_metrics);
}

enum tide_err tide__trace_head_expire(void *context, int64_t now_ms, bool *removed)
{
    struct trace_head *head = context;

    if (tide_span_metrics_is_empty(head->span_metrics))
        return TIDE_OK;
    tide_span_metrics_expire(head->span_metrics, now_ms);
    *removed = *removed || tide_span_metrics_is_empty(head->span_metrics);
    return TIDE_OK;
}

enum tide_err tide__trace_head_digest(void *context, struct tide_hash128 *out)
{
    struct trace_head *head = context;
    struct tide_buf bytes = {0};
    enum tide_err err = tide_push_head_digest(head, out);

    if (err != TIDE_OK)
        return err;
    tide_span_metrics_write(head->span_metrics, &bytes);
    tide_buf_u64(&bytes, out->hi);
    tide_buf_u64(&bytes, out->lo);
    *out = tide_hash128(tide_buf_view(&bytes), 0);
    err = tide_buf_ok(&bytes);
    tide_buf_deinit(&bytes);
    return err;
}

/* ---- Checkpoints ---- */

struct frozen {
    void *pushes;
    struct tide_buf span_metrics;
};

enum tide_err tide__trace_head_freeze(void *context, void **out)
{
    struct trace_head *head = context;
    struct frozen *frozen = tide_mem_new(sizeof(*frozen));

    if (frozen == NULL || tide_push_head_freeze(head, &frozen->pushes) != TIDE_OK) {
        tide_mem_free(frozen);
        return TIDE_ERR_NO_MEMORY;
    }
    tide_span_metrics_write(head->span_metrics, &frozen->span_metrics);
    if (frozen->span_metrics.failed) {
        tide__trace_head_frozen_free(frozen);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = frozen;
    return TIDE_OK;
}

void tide__trace_head_frozen_free(void *context)
{
    struct frozen *frozen = context;

    tide_push_head_frozen_free(frozen->pushes);
    tide_buf_deinit(&frozen->span_metrics);
    tide_mem_free(frozen);
}

enum tide_err tide__trace_head_checkpoint_write(const void *context,
                                                struct tide_file_writer *writer,
                                                struct tide_diag *diag)
{
    const struct frozen *frozen = context;
    struct tide_buf length = {0};
    enum tide_err err = tide_push_head_checkpoint_write(frozen->pushes, writer, diag);

    tide_buf_uvarint(&length, frozen->span_metrics.len);
    if (err == TIDE_OK)
        err = tide_buf_ok(&length);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, tide_buf_view(&length), diag);
    tide_buf_deinit(&length);
    return err == TIDE_OK ? tide_file_writer_add(writer, tide_buf_view(&frozen->span_metrics), diag)
                          : err;
}

/* ---- The generator ---- */

struct visiting {
    tide_span_metrics_visit visit;
    void *context;
};

static void visit_head(void *context, uint32_t shard, void *head)
{
    const struct visiting *visiting = context;

    visiting->visit(visiting->context, shard, ((struct trace_head *)head)->span_metrics);
}

void tide_traces_each_span_metrics(void *ingester, tide_span_metrics_visit visit, void *context)
{
    tide_ingester_each_led_head(ingester, TIDE_SIGNAL_TRACES, visit_head,
                                &(struct visiting){visit, context});
}
