/* Serves reads of series by other processes from a tide_source. */
#include "tide/readrpc/readrpc.h"

#include "wire_private.h"

#include "tide/base/knobs.h"
#include "tide/signal/query_memory.h"

/* Listed series are read one by one. This many earlier ones are searched for equal timestamps,
 * which are then sent once. */
#define SHARED_SERIES_BACK 64u

/* A selection. It is in the request's arena. */
struct cursor {
    struct tide_source_request request;
    struct tide_query_limits *limits;
    struct tide_series_set *set;
    struct tide_labels_encoder *encoder; /* NULL once the index is complete. */
    struct tide_query_memory encoder_memory;
    size_t indexed; /* Series whose labels were sent. */
};

/* ---- Requests ---- */

struct results {
    const struct tide_read_request *read;
    enum tide_request_kind kind;
    struct tide_arena *arena;
    enum tide_err err; /* The first error. */
};

static bool add_result(void *context, const union tide_source_response *response)
{
    struct results *r = context;

    if (r->err == TIDE_OK)
        r->err = tide__read_response_write(r->kind, response, r->arena, r->read->results);
    tide_arena_reset(r->arena);
    if (r->err == TIDE_OK)
        r->err = r->read->flush(r->read->context);
    return r->err == TIDE_OK;
}

static enum tide_err run_request(const struct tide_source *source,
                                 const struct tide_read_request *read,
                                 const struct tide_source_request *request, struct tide_diag *diag)
{
    struct results r = {.read = read, .kind = request->kind, .arena = tide_arena_new(0)};
    const enum tide_err err =
        r.arena == NULL ? TIDE_ERR_NO_MEMORY
                        : source->request(source->context, request, read->limits,
                                          (struct tide_response_sink){&r, add_result}, diag);

    tide_arena_free(r.arena);
    return err == TIDE_OK ? r.err : err;
}

static void cursor_close(void *state)
{
    struct cursor *cursor = state;

    if (cursor->set != NULL)
        cursor->set->ops->free(cursor->set);
    tide_labels_encoder_free(cursor->encoder);
    tide_query_memory_deinit(&cursor->encoder_memory);
    tide_matchers_release(cursor->request.select.matchers, cursor->request.select.matcher_count);
}

static enum tide_err cursor_open(const void *context, const struct tide_read_request *read,
                                 struct tide_read_cursor *out, struct tide_diag *diag)
{
    const struct tide_source *source = context;
    struct cursor *cursor = tide_arena_alloc(read->arena, sizeof(*cursor));
    struct tide_select *select;
    enum tide_err err;

    if (cursor == NULL)
        return TIDE_ERR_NO_MEMORY;
    *cursor = (struct cursor){.limits = read->limits, .encoder_memory.limits = read->limits};
    err = tide__query_read(read->message, read->arena, &cursor->request, diag);
    if (err != TIDE_OK)
        return err;
    select = &cursor->request.select;
    select->tenant = read->tenant;
    select->shards = read->shards;
    select->shard_count = read->shard_count;
    select->catalog = read->catalog;
    if (cursor->request.kind == TIDE_REQUEST_SERIES) {
        out->operation = "read series";
        cursor->encoder = tide_labels_encoder_new();
        err = cursor->encoder == NULL
                  ? TIDE_ERR_NO_MEMORY
                  : source->select(source->context, select, read->limits, &cursor->set, diag);
        if (err == TIDE_OK && select->any_order && cursor->set->ops->sort != NULL)
            err = cursor->set->ops->sort(cursor->set);
    } else {
        out->operation = cursor->request.kind == TIDE_REQUEST_PUSHDOWN ? "evaluate parts of a query"
                                                                       : "read metadata";
        err = run_request(source, read, &cursor->request, diag);
    }
    select->catalog = NULL;
    if (err == TIDE_OK && cursor->set != NULL) {
        out->state = cursor;
        out->count = cursor->set->count;
    } else {
        cursor_close(cursor);
    }
    return err;
}

/* ---- Labels ---- */

static enum tide_err cursor_index(void *state, bool whole, struct tide_buf *out)
{
    struct cursor *cursor = state;
    struct tide_series_set *set = cursor->set;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && cursor->indexed < set->count &&
           (whole || tide_labels_encoder_bytes(cursor->encoder) < tide_knobs.read_message_bytes)) {
        const size_t i = cursor->indexed++;
        struct tide_labels labels;

        if (i % 1024 == 0)
            err = tide_query_check(cursor->limits);
        if (err == TIDE_OK)
            err = set->ops->labels(set, i, arena, &labels);
        if (err == TIDE_OK)
            err = tide_labels_encoder_add(cursor->encoder, labels);
        if (i % 64 == 63)
            tide_arena_reset(arena);
    }
    tide_arena_free(arena);
    if (err == TIDE_OK)
        err = tide_labels_encoder_take(cursor->encoder, out);
    if (err == TIDE_OK && cursor->indexed < set->count)
        err = tide_query_memory_hold(&cursor->encoder_memory,
                                     tide_labels_encoder_memory_bytes(cursor->encoder));
    if (err != TIDE_OK || cursor->indexed < set->count)
        return err;
    tide_labels_encoder_free(cursor->encoder);
    tide_query_memory_deinit(&cursor->encoder_memory);
    cursor->encoder = NULL;
    return TIDE_END;
}

/* ---- Samples ---- */

/* Returns whether a range has series, and the selection has them all. */
static bool is_selected(const Series__Range *range, size_t count)
{
    for (size_t i = 0; i < range->n_series; i++)
        if (range->series[i] >= count)
            return false;
    return range->n_series > 0 ||
           (range->count > 0 && range->first < count && range->count <= count - range->first);
}

/* Makes series i of a batch share the timestamps of a series shortly before it, if they are equal.
 */
static void times_share(struct tide_batch *batch, size_t i)
{
    struct tide_series_samples *s = &batch->series[i];

    for (size_t back = 1; s->count > 0 && back <= i && back <= SHARED_SERIES_BACK; back++) {
        const struct tide_series_samples *other = s - back;

        if (other->count == s->count && other->times_ms[0] == s->times_ms[0] &&
            memcmp(other->times_ms, s->times_ms, s->count * sizeof(*s->times_ms)) == 0) {
            s->times_ms = other->times_ms;
            return;
        }
    }
}

/* Reads the first series that a range lists. The list is in the batch's arena. */
static enum tide_err listed_read(struct tide_series_set *set, const Series__Range *range,
                                 struct tide_batch *batch)
{
    const size_t count = range->n_series < tide_knobs.read_served_series_max
                             ? range->n_series
                             : tide_knobs.read_served_series_max;
    struct tide_batch one = {.arena = tide_arena_new(0), .keeps = true};
    enum tide_err err = TIDE_OK;

    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    if (one.arena == NULL || batch->series == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (batch->count = 0; err == TIDE_OK && batch->count < count; batch->count++) {
        err =
            set->ops->read(set, range->series[batch->count], 1, range->min_ms, range->max_ms, &one);
        if (err == TIDE_OK)
            err = tide_batch_copy(batch, batch->count, &one);
        if (err == TIDE_OK)
            times_share(batch, batch->count);
    }
    tide_batch_end(&one);
    tide_arena_free(one.arena);
    return err;
}

static enum tide_err cursor_page(void *state, struct tide_slice bytes, struct tide_arena *arena,
                                 struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_series_set *set = ((struct cursor *)state)->set;
    struct tide_batch batch = {.arena = arena};
    Series__Range range;
    size_t done;
    enum tide_err err;
    const Series__Range *request = tide_proto_read(&series__range__descriptor, bytes, arena, &err);

    if (request == NULL)
        return err;
    if (!is_selected(request, set->count))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the requested series are not selected");
    range = *request; /* Reading resets the arena. */
    if (range.count > tide_knobs.read_served_series_max)
        range.count = tide_knobs.read_served_series_max;
    err = range.n_series > 0 ? listed_read(set, &range, &batch)
                             : set->ops->read(set, (size_t)range.first, (size_t)range.count,
                                              range.min_ms, range.max_ms, &batch);
    return err == TIDE_OK ? tide__read_batch_encode(range.id, &batch, out, &done) : err;
}

const struct tide_read_ops tide_metrics_read_ops = {cursor_open, cursor_index, cursor_page,
                                                    cursor_close};
