/* Requests samples from one node. Pages are kept as they arrive; the reader decodes them. */
#include "client_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

static void request_free(struct tide__sample_request *request)
{
    while (request->first != NULL) {
        struct tide__page *page = request->first;

        request->first = page->next;
        tide_buf_deinit(&page->message);
        tide_mem_free(page);
    }
    tide_mem_free(request);
}

static void request_complete(struct tide__selection *selection,
                             struct tide__sample_request *request, enum tide_err err)
{
    struct tide__sample_request **at = &selection->requests;

    while (*at != request)
        at = &(*at)->next;
    *at = request->next;
    request->complete = true;
    request->err = err;
    if (request->abandoned)
        request_free(request);
}

static enum tide_err send_range(struct tide_read_call *call, const Series__Range *range)
{
    uint32_t *order = tide__selection_of(call)->order;
    struct tide_buf message = {0};
    Series__Range sent = *range;

    if (order != NULL) {
        sent.series = order + range->first;
        sent.n_series = range->count < tide_knobs.read_listed_series_max
                            ? (size_t)range->count
                            : tide_knobs.read_listed_series_max;
        sent.first = sent.count = 0;
    }
    tide_proto_write(&sent, &message);
    return tide_read_call_send_locked(call, &message);
}

enum tide_err tide__sample_request_start_locked(struct tide_read_call *call, size_t first,
                                                size_t count, int64_t mint_ms, int64_t maxt_ms,
                                                struct tide__sample_request **out)
{
    struct tide__selection *selection = tide__selection_of(call);
    struct tide__sample_request *request = tide_mem_new(sizeof(*request));
    enum tide_err err;

    if (request == NULL)
        return TIDE_ERR_NO_MEMORY;
    series__range__init(&request->range);
    request->range.id = selection->next_id++;
    request->range.first = first;
    request->range.count = count;
    request->range.min_ms = mint_ms;
    request->range.max_ms = maxt_ms;
    err = send_range(call, &request->range);
    if (err != TIDE_OK) {
        tide_mem_free(request);
        return err;
    }
    request->next = selection->requests;
    selection->requests = request;
    *out = request;
    return TIDE_OK;
}

void tide__sample_request_drop_locked(struct tide__sample_request *request)
{
    if (request->complete)
        request_free(request);
    else
        request->abandoned = true;
}

enum tide_err tide__selection_index(void *state, struct tide_slice part, uint64_t *bytes)
{
    struct tide__selection *selection = state;
    const enum tide_err err = tide_label_table_add(&selection->table, part);

    *bytes = tide_label_table_bytes(&selection->table);
    return err;
}

enum tide_err tide__selection_page(struct tide_read_call *call, struct tide_slice bytes,
                                   struct tide_buf *message)
{
    struct tide__selection *selection = tide__selection_of(call);
    struct tide__sample_request *request = selection->requests;
    struct tide__read_samples header;
    struct tide__page *page;
    enum tide_err err = tide__read_samples_open(bytes, &header);

    if (err != TIDE_OK)
        return err;
    while (request != NULL && request->range.id != header.id)
        request = request->next;
    if (request == NULL || header.series_count > request->range.count)
        return TIDE_ERR_CORRUPT;
    page = tide_mem_alloc(sizeof(*page));
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    *page = (struct tide__page){.message = *message, .bytes = bytes};
    *message = (struct tide_buf){0};
    *(request->last != NULL ? &request->last->next : &request->first) = page;
    request->last = page;
    request->range.first += header.series_count;
    request->range.count -= header.series_count;
    if (request->range.count > 0)
        err = send_range(call, &request->range);
    if (err != TIDE_OK || request->range.count == 0)
        request_complete(selection, request, err);
    return TIDE_OK;
}

void tide__selection_closed(void *state, enum tide_err err)
{
    struct tide__selection *selection = state;

    while (selection->requests != NULL)
        request_complete(selection, selection->requests, err);
}

void tide__selection_deinit(void *state)
{
    struct tide__selection *selection = state;

    TIDE_ASSERT(selection->requests == NULL);
    tide_label_table_deinit(&selection->table);
    tide_mem_free(selection->order);
}
