/* Sends the pushdown requests of several queries as one.
 *
 * The engine sends a request in the middle of an evaluation, and waits for the responses. So each
 * query runs twice. The first run ends at its first request, which the batch records. In the second
 * run the batch recognizes that request by its bytes, and replays the responses. The engine knows
 * nothing of this, and a query that asks for anything else just gets it from the real source. */
#include "tide/promql/pushdown.h"

#include "pushdown/wire_private.h"
#include "query_private.h"

#include "tide/base/mem.h"
#include "tide/signal/query_memory.h"

struct part {
    struct tide_buf request;
    struct tide_buf responses; /* Each after its length, in the order of their arrival. */
};

struct tide_pushdown_batch {
    struct tide_engine *engine;
    const struct tide_source *source;
    struct tide_slice tenant;
    struct tide_query_memory memory;
    struct tide_source replay;
    uint64_t affinity;
    int64_t age_ms; /* The highest of its requests. */
    struct part parts[TIDE_PUSHDOWN_BATCH_MAX];
    size_t count;
    bool is_answered;
    enum tide_err err; /* The first failure to keep a response. */
};

/* ---- Recording ---- */

static enum tide_err refuse_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    (void)context, (void)select, (void)limits, (void)out, (void)diag;
    return TIDE_ERR_CANCELED;
}

static enum tide_err record_request(void *context, const struct tide_source_request *request,
                                    struct tide_query_limits *limits,
                                    struct tide_response_sink sink, struct tide_diag *diag)
{
    struct tide_pushdown_batch *batch = context;
    struct tide_buf bytes = {0};

    (void)limits, (void)sink, (void)diag;
    if (request->kind != TIDE_REQUEST_PUSHDOWN || batch->count == TIDE_PUSHDOWN_BATCH_MAX)
        return TIDE_ERR_CANCELED;
    tide_buf_slice(&bytes, request->pushdown.encoded);
    if (bytes.failed || tide_query_memory_charge(&batch->memory, bytes.len) != TIDE_OK) {
        tide_buf_deinit(&bytes);
        return TIDE_ERR_CANCELED;
    }
    if (batch->count == 0) /* The same queries then find their cached results again. */
        batch->affinity = request->affinity;
    if (request->age_ms > batch->age_ms)
        batch->age_ms = request->age_ms;
    batch->parts[batch->count++].request = bytes;
    return TIDE_ERR_CANCELED;
}

void tide_pushdown_batch_add(struct tide_pushdown_batch *batch, struct tide_engine_params params)
{
    const struct tide_source recorder = {
        .context = batch, .select = refuse_select, .request = record_request};
    struct tide_engine_result *result = NULL;
    struct tide_diag diag = {""};

    params.tenant = batch->tenant;
    if (tide_engine_query(batch->engine, &params, &recorder, batch->memory.limits, &result,
                          &diag) == TIDE_OK)
        tide_engine_result_free(result); /* It reads no samples. */
}

/* ---- Sending ---- */

static bool keep_response(void *context, const union tide_source_response *response)
{
    struct tide_pushdown_batch *batch = context;
    const struct tide_slice text = response->text;
    struct tide_buf *responses;

    if (batch->err == TIDE_OK && (text.len == 0 || text.ptr[text.len - 1] >= batch->count))
        batch->err = TIDE_ERR_CORRUPT;
    if (batch->err == TIDE_OK)
        batch->err = tide_query_memory_charge(&batch->memory, text.len);
    if (batch->err != TIDE_OK)
        return false;
    responses = &batch->parts[text.ptr[text.len - 1]].responses;
    tide_buf_bytes(responses, (struct tide_slice){text.ptr, text.len - 1});
    batch->err = tide_buf_ok(responses);
    return batch->err == TIDE_OK;
}

size_t tide_pushdown_batch_count(const struct tide_pushdown_batch *batch)
{
    return batch->count;
}

enum tide_err tide_pushdown_batch_send(struct tide_pushdown_batch *batch)
{
    struct tide_source_request request = {.kind = TIDE_REQUEST_PUSHDOWN,
                                          .select = {.tenant = batch->tenant},
                                          .affinity = batch->affinity,
                                          .age_ms = batch->age_ms};
    struct tide_slice requests[TIDE_PUSHDOWN_BATCH_MAX] = {{0}};
    struct tide_buf bytes = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    for (size_t i = 0; i < batch->count; i++)
        requests[i] = tide_buf_view(&batch->parts[i].request);
    tide__pushdown_batch_write(requests, batch->count, &bytes);
    request.pushdown.encoded = tide_buf_view(&bytes);
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        err = batch->source->request(batch->source->context, &request, batch->memory.limits,
                                     (struct tide_response_sink){batch, keep_response}, &diag);
    tide_buf_deinit(&bytes);
    if (batch->err != TIDE_OK)
        err = batch->err;
    batch->is_answered = err == TIDE_OK;
    return err;
}

/* ---- Replaying ---- */

/* Returns the part that has the responses to a request, or NULL. */
static const struct part *find_part(const struct tide_pushdown_batch *batch,
                                    const struct tide_source_request *request)
{
    if (!batch->is_answered || request->kind != TIDE_REQUEST_PUSHDOWN ||
        !tide_slice_eq(request->select.tenant, batch->tenant))
        return NULL;
    for (size_t i = 0; i < batch->count; i++)
        if (tide_slice_eq(tide_buf_view(&batch->parts[i].request), request->pushdown.encoded))
            return &batch->parts[i];
    return NULL;
}

static enum tide_err replay_request(void *context, const struct tide_source_request *request,
                                    struct tide_query_limits *limits,
                                    struct tide_response_sink sink, struct tide_diag *diag)
{
    const struct tide_pushdown_batch *batch = context;
    const struct part *part = find_part(batch, request);
    struct tide_reader responses;
    bool wants_more = true;

    if (part == NULL)
        return batch->source->request(batch->source->context, request, limits, sink, diag);
    responses = tide_reader(tide_buf_view(&part->responses));
    while (wants_more && responses.rest.len > 0) {
        const union tide_source_response response = {.text = tide_get_bytes(&responses)};

        wants_more = sink.take(sink.context, &response);
    }
    return TIDE_OK;
}

static enum tide_err forward_select(void *context, const struct tide_select *select,
                                    struct tide_query_limits *limits, struct tide_series_set **out,
                                    struct tide_diag *diag)
{
    const struct tide_source *source = ((const struct tide_pushdown_batch *)context)->source;

    return source->select(source->context, select, limits, out, diag);
}

const struct tide_source *tide_pushdown_batch_source(const struct tide_pushdown_batch *batch)
{
    return &batch->replay;
}

/* ---- Creating and freeing ---- */

struct tide_pushdown_batch *tide_pushdown_batch_new(struct tide_engine *engine,
                                                    const struct tide_source *source,
                                                    struct tide_slice tenant,
                                                    struct tide_query_limits *limits)
{
    struct tide_pushdown_batch *batch =
        tide__engine_pushes_down(engine) ? tide_mem_new(sizeof(*batch)) : NULL;

    if (batch == NULL)
        return NULL;
    batch->engine = engine;
    batch->source = source;
    batch->tenant = tenant;
    batch->memory.limits = limits;
    batch->replay =
        (struct tide_source){.context = batch, .select = forward_select, .request = replay_request};
    return batch;
}

void tide_pushdown_batch_free(struct tide_pushdown_batch *batch)
{
    if (batch == NULL)
        return;
    for (size_t i = 0; i < batch->count; i++) {
        tide_buf_deinit(&batch->parts[i].request);
        tide_buf_deinit(&batch->parts[i].responses);
    }
    tide_query_memory_deinit(&batch->memory);
    tide_mem_free(batch);
}
