#include "hits_private.h"

#include "job_private.h"

#include "tide/base/assert.h"
#include "tide/base/heap.h"
#include "tide/base/mem.h"

#include <pthread.h>

/* ---- The heap ---- */

enum tide_err tide__hits_init(struct tide__hits *hits, const struct tide__request *request,
                              struct tide_query_limits *limits)
{
    *hits = (struct tide__hits){.limit = request->limit, .forward = request->forward};
    return tide_query_memory_init(&hits->memory, limits);
}

void tide__hits_deinit(struct tide__hits *hits)
{
    for (size_t i = 0; i < hits->count; i++)
        tide_mem_free(hits->items[i]);
    tide_mem_free(hits->items);
    tide_query_memory_deinit(&hits->memory);
}

static int compare(const struct tide__hit *a, const struct tide__hit *b)
{
    if (a->time_ns != b->time_ns)
        return a->time_ns < b->time_ns ? -1 : 1;
    if (!tide_slice_eq(a->stream, b->stream))
        return tide__packed_labels_cmp(a->stream, b->stream);
    if (a->sequence != b->sequence)
        return a->sequence < b->sequence ? -1 : 1;
    return (a->row > b->row) - (a->row < b->row);
}

/* Returns whether a comes before b in the result. */
static bool precedes(const struct tide__hits *hits, const struct tide__hit *a,
                     const struct tide__hit *b)
{
    return hits->forward ? compare(a, b) < 0 : compare(a, b) > 0;
}

/* The root is the last hit of the result. */
static bool follows(const void *context, const void *a, const void *b)
{
    return precedes(context, *(struct tide__hit *const *)b, *(struct tide__hit *const *)a);
}

static enum tide_err hit_read(struct tide_slice record, struct tide__hit *out)
{
    struct tide_reader in = tide_reader(record);

    if (tide_get_byte(&in) != TIDE__HITS)
        tide_get_fail(&in);
    out->time_ns = (int64_t)tide_get_uvarint_max(&in, INT64_MAX);
    out->stream = tide_get_bytes(&in);
    out->sequence = tide_get_uvarint(&in);
    out->row = tide_get_uvarint(&in);
    out->identity = tide_get_uvarint(&in);
    out->rest = in.rest;
    out->record = record;
    return tide_get_ok(&in);
}

/* Returns TIDE_END if the record is not among the first ones. */
static enum tide_err offer(struct tide__hits *hits, struct tide_slice record)
{
    const bool is_full = hits->count == hits->limit;
    struct tide__hit offered, *hit;
    enum tide_err err = hit_read(record, &offered);

    TIDE_ASSERT(hits->count <= hits->limit); /* A full heap only replaces its root. */
    if (err == TIDE_OK && is_full && !precedes(hits, &offered, hits->items[0]))
        return TIDE_END;
    if (err == TIDE_OK && !is_full)
        err = tide_query_memory_grow(&hits->memory, (void **)&hits->items, &hits->capacity,
                                     hits->count + 1, sizeof(struct tide__hit *));
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&hits->memory, sizeof(*hit) + record.len);
    if (err != TIDE_OK)
        return err;
    hit = tide_mem_alloc(sizeof(*hit) + record.len);
    if (hit == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(hit + 1, record.ptr, record.len);
    (void)hit_read((struct tide_slice){(const uint8_t *)(hit + 1), record.len}, hit);
    if (!is_full) {
        tide_heap_push(hits->items, hits->count++, &hit, sizeof(struct tide__hit *), follows, hits);
        return TIDE_OK;
    }
    tide_query_memory_release(&hits->memory, sizeof(*hit) + hits->items[0]->record.len);
    tide_mem_free(hits->items[0]);
    tide_heap_replace(hits->items, hits->count, 0, &hit, sizeof(struct tide__hit *), follows, hits);
    return TIDE_OK;
}

enum tide_err tide__hits_take(void *hits, struct tide_slice record)
{
    const enum tide_err err = offer(hits, record);

    return err == TIDE_END ? TIDE_OK : err;
}

void tide__hits_sort(struct tide__hits *hits)
{
    for (size_t count = hits->count; count > 1; count--) {
        struct tide__hit *last = hits->items[count - 1];

        hits->items[count - 1] = hits->items[0];
        tide_heap_replace(hits->items, count - 1, 0, &last, sizeof(struct tide__hit *), follows,
                          hits);
    }
}

enum tide_err tide__hit_decode(const struct tide__hit *hit, struct tide_arena *arena,
                               struct tide_logs_hit *out)
{
    struct tide_labels *const lists[] = {&out->stream, &out->metadata, &out->parsed};
    struct tide_reader in = tide_reader(tide_arena_copy(arena, hit->rest));
    enum tide_err err = in.rest.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    out->time_ns = hit->time_ns;
    if (err == TIDE_OK)
        out->line = tide_get_bytes(&in);
    for (size_t i = 0; err == TIDE_OK && i < 3; i++)
        err = tide__labels_read(tide_get_bytes(&in), arena, lists[i]);
    return err == TIDE_OK ? tide_get_end(&in) : err;
}

/* ---- The ingester's side ---- */

enum { BUFFER_STREAM, BUFFER_RECORD, BUFFER_LABELS };

struct search {
    const struct tide__request *request;
    /* Once the heap is full: the time of its last hit. Relaxed: an old value only costs work. */
    _Atomic int64_t cutoff_ns;

    pthread_mutex_t lock; /* Guards the heap. No other lock is taken while it is held. */
    struct tide__hits hits;
};

/* Implements tide__consumer.is_done. At the cutoff itself, the stream and the arrival decide. */
static bool is_beyond(void *context, int64_t time_ns)
{
    struct search *search = context;
    const int64_t cutoff_ns = atomic_load_explicit(&search->cutoff_ns, memory_order_relaxed);

    return search->request->forward ? time_ns > cutoff_ns : time_ns < cutoff_ns;
}

static uint64_t identity_of(const struct tide_logs_batch *batch, size_t row,
                            struct tide_slice stream)
{
    const struct tide_logs_entry entry = tide_logs_batch_entry(batch, row);

    return tide_hash64(entry.metadata,
                       tide_hash64(entry.line, tide_hash64(stream, (uint64_t)entry.time_ns)));
}

/* Appends the labels of one category, packed and after their length. */
static void write_category(const struct tide_logql_labels *labels,
                           enum tide_logql_category category, struct tide_buf *packed,
                           struct tide_buf *out)
{
    size_t count = 0;

    for (size_t i = 0; i < labels->count; i++)
        count += labels->categories[i] == category;
    tide_buf_reset(packed);
    tide_buf_uvarint(packed, count);
    for (size_t i = 0; i < labels->count; i++) {
        if (labels->categories[i] != category)
            continue;
        tide_buf_bytes(packed, labels->pairs[i].name);
        tide_buf_bytes(packed, labels->pairs[i].value);
    }
    tide_buf_bytes(out, tide_buf_view(packed));
    out->failed = out->failed || packed->failed;
}

/* Returns TIDE_END if the row is not among the first ones. */
static enum tide_err take_row(struct search *search, struct tide__worker *worker,
                              const struct tide_logs_batch *batch, const struct tide_logql_row *row)
{
    const struct tide_logql_labels labels = tide_logql_runner_labels(worker->runner);
    struct tide_buf *stream = &worker->buffers[BUFFER_STREAM];
    struct tide_buf *record = &worker->buffers[BUFFER_RECORD];
    enum tide_err err;

    if (stream->len == 0)
        tide_labels_pack(batch->stream, stream);
    tide_buf_reset(record);
    tide_buf_byte(record, TIDE__HITS);
    tide_buf_uvarint(record, (uint64_t)batch->times_ns[row->index]);
    tide_buf_bytes(record, tide_buf_view(stream));
    tide_buf_uvarint(record, batch->sequence);
    tide_buf_uvarint(record, row->index);
    tide_buf_uvarint(record, search->request->is_tail
                                 ? identity_of(batch, row->index, tide_buf_view(stream))
                                 : 0);
    tide_buf_bytes(record, row->line);
    for (int category = TIDE_LOGQL_STREAM; category <= TIDE_LOGQL_PARSED; category++)
        write_category(&labels, (enum tide_logql_category)category, &worker->buffers[BUFFER_LABELS],
                       record);
    if (stream->failed || record->failed)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_lock(&search->lock);
    err = offer(&search->hits, tide_buf_view(record));
    if (search->hits.count == search->hits.limit)
        atomic_store_explicit(&search->cutoff_ns, search->hits.items[0]->time_ns,
                              memory_order_relaxed);
    pthread_mutex_unlock(&search->lock);
    return err;
}

/* Takes the rows in the order of the result, so the first one that is not needed ends the batch. */
static enum tide_err take_batch(void *context, struct tide__worker *worker,
                                const struct tide_logs_batch *batch)
{
    struct search *search = context;
    const bool forward = search->request->forward;
    const int64_t cutoff_ns = atomic_load_explicit(&search->cutoff_ns, memory_order_relaxed);
    const size_t from = forward ? 0 : tide__batch_search(batch, cutoff_ns);
    const size_t to =
        forward && cutoff_ns < INT64_MAX ? tide__batch_search(batch, cutoff_ns + 1) : batch->count;
    enum tide_err err =
        from == to ? TIDE_END : tide_logql_runner_begin(worker->runner, batch, from, to, !forward);

    tide_buf_reset(&worker->buffers[BUFFER_STREAM]);
    while (err == TIDE_OK) {
        struct tide_logql_row row;

        err = tide_logql_runner_next(worker->runner, &row);
        if (err != TIDE_OK)
            break;
        worker->matches++;
        err = is_beyond(search, batch->times_ns[row.index]) ? TIDE_END
                                                            : take_row(search, worker, batch, &row);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

enum tide_err tide__job_hits(struct tide__job *job)
{
    const struct tide__request *request = job->request;
    struct search search = {.request = request, .cutoff_ns = request->forward ? INT64_MAX : 0};
    enum tide_err err = tide__hits_init(&search.hits, request, job->limits);

    if (err == TIDE_OK)
        err = tide__scan_compile(job, &job->query.root->u.log, &TIDE_LOGQL_OUTPUT_ALL);
    job->select.backward = !request->forward;
    job->select.received_from_ms = request->received_from_ms;
    if (request->is_tail) /* The identity covers what the pipeline drops. */
        job->select.hints.needs_lines = job->select.hints.needs_all_metadata = true;
    pthread_mutex_init(&search.lock, NULL);
    if (err == TIDE_OK)
        err = tide__scan(job, (struct tide__consumer){take_batch, is_beyond, &search, NULL});
    pthread_mutex_destroy(&search.lock);
    for (size_t i = 0; err == TIDE_OK && i < search.hits.count; i++)
        err = job->sink.take(job->sink.context, search.hits.items[i]->record);
    tide__hits_deinit(&search.hits);
    return err;
}
