/* The life cycle of a call: setup, memory accounting and streamed responses. */
#include "querier_private.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/http/label_policy.h"

#define JSON_TYPE "application/json"

/* ---- The frame of a call ---- */

/* Implements tide_query_limits.yield: queries that need no bucket continue meanwhile. If too many
 * have yielded already, this one keeps its slot. */
static void yield_slot(void *context)
{
    const struct call *call = context;

    (void)!tide_http_slot_release(call->slot);
}

/* Implements tide_query_limits.stalled: only a query without a slot may wait for long. */
static bool keeps_waiting(void *context)
{
    struct call *call = context;

    if (tide_http_slot_release(call->slot))
        return true;
    atomic_store(&call->limits.shard_lost, true); /* A retry would hold the thread as well. */
    return false;
}

static void cancel(void *context)
{
    struct call *call = context;

    atomic_store_explicit(&call->limits.canceled, true, memory_order_relaxed);
}

enum tide_err tide__call_begin(struct call *call, struct tide_querier *querier,
                               struct tide_http_exchange *x)
{
    struct tide_slice rest, payer; /* The first of several tenants. */
    struct tide_querier_limits bounds = {0};
    int64_t timeout_ms;
    enum tide_err err;

    *call = (struct call){.querier = querier, .x = x, .memory.limits = &call->limits};
    err = querier->options.tenant(x, &call->tenant_names, &call->diag);
    if (err == TIDE_OK) {
        call->tenant = tide_http_restrict(x, call->tenant_names);
        call->bounds = bounds = tide__tenant_query_limits(querier, call->tenant_names);
        err = tide__param_duration(call, "timeout", false, bounds.timeout_ms, &timeout_ms);
    }
    if (err == TIDE_OK) {
        call->memory.arena = tide_arena_new(bounds.memory_bytes_max);
        err = call->memory.arena == NULL ? TIDE_ERR_NO_MEMORY : tide__call_consistency(call);
    }
    rest = call->tenant_names;
    if (err == TIDE_OK && tide_tenant_next(&rest, &payer))
        err = tide__share_enter(querier, payer, &call->share);
    if (err != TIDE_OK) {
        tide_arena_free(call->memory.arena);
        tide__call_fail(call, err);
        return err;
    }
    if (timeout_ms > bounds.timeout_ms)
        timeout_ms = bounds.timeout_ms;
    pthread_mutex_init(&call->missing_lock, NULL);
    /* The time in the queue counts, too. */
    call->limits.deadline_mono_ms = tide_clock_mono_ms() - tide_http_waited_ms(x) + timeout_ms;
    call->limits.memory_bytes_max = bounds.memory_bytes_max;
    call->limits.budget = tide__share_budget(call->share);
    tide_memory_consumer_begin(&call->consumer, TIDE_MEMORY_QUERY, &call->limits.canceled);
    call->limits.consumer = &call->consumer;
    call->outer_consumer = tide_memory_work_for(&call->consumer);
    call->limits.samples_max = bounds.samples_max;
    call->limits.series_max = bounds.series_max;
    call->slot = tide_http_slot();
    call->limits.yield = yield_slot;
    call->limits.yield_context = call;
    call->limits.stalled = keeps_waiting;
    call->limits.stalled_context = call;
    tide_http_on_disconnect(x, cancel, call);
    tide_http_set_write_deadline(x, call->limits.deadline_mono_ms, &call->limits.canceled);
    return TIDE_OK;
}

enum tide_err tide__query_begin(struct call *call, struct tide_querier *querier,
                                struct tide_http_exchange *x)
{
    enum tide_err err = tide__call_begin(call, querier, x);

    if (err != TIDE_OK)
        return err;
    err = tide__active_add(call);
    if (err != TIDE_OK) {
        tide__call_fail(call, err);
        tide__call_finish(call);
    }
    return err;
}

void tide__call_finish(struct call *call)
{
    tide_query_memory_deinit(&call->memory);
    tide_query_memory_release_all(&call->limits);
    tide_memory_work_for(call->outer_consumer);
    tide_memory_consumer_end(&call->consumer);
    tide__share_leave(call->querier, call->share);
    tide__active_remove(call);
    tide_mem_free(call->missing);
    pthread_mutex_destroy(&call->missing_lock);
}

/* ---- Success ---- */

void tide__response_begin_bare(struct response *response, struct call *call)
{
    *response = (struct response){.call = call, .content_type = JSON_TYPE};
    response->json = tide_json(&response->buf);
    tide_json_object_begin(&response->json);
}

void tide__response_begin(struct response *response, struct call *call)
{
    tide__response_begin_bare(response, call);
    tide_json_field_str(&response->json, "status", "success");
    tide_json_key_str(&response->json, "data");
}

/* Sends all that was written. */
static void send(struct response *response)
{
    if (tide_buf_ok(&response->buf) != TIDE_OK)
        response->err = TIDE_ERR_NO_MEMORY;
    if (response->err == TIDE_OK && !response->streaming) {
        tide_http_begin(response->call->x, 200, response->content_type);
        response->streaming = true;
    }
    if (response->err == TIDE_OK)
        response->err = tide_http_write(response->call->x, tide_buf_view(&response->buf));
    response->buf.len = 0;
}

void tide__response_flush(struct response *response)
{
    if (response->buf.len < tide_knobs.response_flush_bytes)
        return;
    if (response->streaming && response->err == TIDE_OK &&
        atomic_load_explicit(&response->call->limits.canceled, memory_order_relaxed))
        response->err = TIDE_ERR_CANCELED;
    send(response);
}

static void write_annotations(struct response *response, const char *key,
                              const struct tide_slice *notes, size_t count, bool missing)
{
    if (count == 0 && !missing)
        return;
    tide_json_field_array(&response->json, key);
    for (size_t i = 0; i < count; i++)
        tide_json_string(&response->json, notes[i]);
    if (missing)
        tide__missing_write(response->call, &response->json);
    tide_json_array_end(&response->json);
}

void tide__response_end(struct response *response, const struct tide_slice *warnings,
                        size_t warning_count, const struct tide_slice *infos, size_t info_count)
{
    write_annotations(response, "warnings", warnings, warning_count,
                      tide__missing_any(response->call));
    write_annotations(response, "infos", infos, info_count, false);
    tide_json_object_end(&response->json);
    tide__response_finish(response);
}

void tide__response_finish(struct response *response)
{
    struct call *call = response->call;
    struct tide_query_memory memory = {.limits = &call->limits};
    bool is_long;

    /* A long response counts until its client has received it. */
    is_long = !response->streaming && response->err == TIDE_OK && !response->buf.failed &&
              response->buf.len >= tide_knobs.response_flush_bytes;
    if (is_long && tide_query_memory_charge(&memory, response->buf.len) != TIDE_OK) {
        tide_buf_deinit(&response->buf);
        tide__call_fail(call, tide__call_over_memory(call));
    } else if (is_long || response->streaming) {
        send(response);
        tide__response_count(response->err == TIDE_OK);
        tide_http_end(call->x, response->err == TIDE_OK);
        tide_buf_deinit(&response->buf);
        tide_query_memory_deinit(&memory);
    } else if (tide_buf_ok(&response->buf) != TIDE_OK) {
        tide_buf_deinit(&response->buf);
        tide__respond_error(call->x, TIDE_ERR_NO_MEMORY, "");
    } else if (response->err != TIDE_OK) {
        tide_buf_deinit(&response->buf);
        tide__call_fail(call, response->err);
    } else {
        tide__response_count(true);
        tide_http_respond(call->x, 200, response->content_type, &response->buf);
    }
}

void tide__respond_object(struct tide_querier *querier, struct tide_http_exchange *x,
                          void (*write)(const struct tide_querier *querier, struct tide_json *json))
{
    struct call call;
    struct response response;

    if (tide__call_begin(&call, querier, x) != TIDE_OK)
        return;
    tide__response_begin(&response, &call);
    tide_json_object_begin(&response.json);
    write(querier, &response.json);
    tide_json_object_end(&response.json);
    tide__response_end(&response, NULL, 0, NULL, 0);
    tide__call_finish(&call);
}
