/* Remote read: responds with series and their samples, for another Prometheus. Series are in the
 * order of their labels, which its readers rely on.
 *
 * That is not the order in which they are stored, so each read would wait for its own round trip to
 * an ingester. Series are therefore read in the order of the set, which prefetches them, and are
 * kept in their encoding until their turn. Only long ones are worth a round trip each. */
#include "metric_usage_private.h"
#include "series_list_private.h"

#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/formats/remote_read.h"
#include "tide/formats/write_encode.h"
#include "tide/formats/write_request.h"
#include "tide/model/downsample_overlap.h"

/* Largest request: it has only matchers. */
#define REQUEST_BYTES_MAX (4u << 20)
#define FLUSH_BYTES (128u << 10)
#define WARNING_INTERVAL_MS 60000
/* The length of a run of series is chosen for samples at this interval, and has this limit. */
#define DENSE_INTERVAL_MS 1000
#define RUN_SERIES_MAX 64u
/* What is read ahead gets at most one part in so many of the memory that the query and the process
 * have left. Its buffer doubles. */
#define AHEAD_MEMORY_PART 8u

/* The encodings of the first series of a set. */
struct read_ahead {
    struct tide_buf bytes;
    size_t *ends; /* Where each series ends in those bytes. */
    size_t count, capacity;
    struct tide_query_memory memory;
};

struct reading {
    struct call *call;
    struct tide_remote_read_request request;
    struct tide_batch batch;
    struct tide_sample *samples; /* tide_mem */
    size_t sample_capacity;
    struct tide_buf result;          /* SAMPLES: the result of one query. */
    struct tide_buf out;             /* Frames to send, or the whole response. */
    struct tide_buf chunks;          /* Scratch memory for frames. */
    struct tide_query_memory memory; /* For result and out. It owns the arena of the batch. */
    struct tide_downsample_hints downsample;
    unsigned resolutions_read[TIDE_OVERLAPS]; /* See struct tide_downsample_hints. */
    bool reads_counts; /* The values of sums are replaced by their numbers of samples. */
    bool streaming;    /* The response has begun. */
};

static enum tide_err flush(struct reading *r)
{
    enum tide_err err = tide_buf_ok(&r->out);

    if (err != TIDE_OK)
        return err;
    if (!r->streaming)
        tide_http_begin(r->call->x, 200,
                        "application/x-streamed-protobuf; "
                        "proto=prometheus.ChunkedReadResponse");
    r->streaming = true;
    err = tide_query_check(&r->call->limits);
    if (err == TIDE_OK && r->out.len > 0)
        err = tide_http_write(r->call->x, tide_buf_view(&r->out));
    r->out.len = 0;
    return err;
}

static enum tide_err add_frames(struct reading *r, struct tide_labels labels,
                                const struct tide_series_samples *s, size_t query,
                                struct tide_buf *out)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < s->count;) {
        i += tide_read_frame(labels, s, i, query, &r->chunks, out);
        if (r->out.len >= FLUSH_BYTES)
            err = flush(r);
    }
    return err;
}

/* Appends the samples of a TimeSeries whose labels are in a buffer of their own. */
static struct tide_slice after_labels(struct tide_slice series, size_t label_bytes)
{
    struct tide_reader reader = tide_reader(series);
    struct tide_slice content;

    (void)tide_get_byte(&reader); /* The tag. */
    content = tide_get_bytes(&reader);
    if (content.len < label_bytes)
        return (struct tide_slice){NULL, 0};
    return (struct tide_slice){content.ptr + label_bytes, content.len - label_bytes};
}

/* A series with floats and histograms is one TimeSeries. */
static void put_series(struct reading *r, struct tide_labels labels, size_t floats,
                       const struct tide_write_histograms *histograms, struct tide_buf *out)
{
    struct tide_buf other = {0}, head = {0};
    struct tide_slice a, b;

    r->chunks.len = 0;
    tide_write_encode_labels(&head, labels);
    tide_write_encode_series(&r->chunks, labels, r->samples, floats, NULL, 0);
    tide_write_encode_histograms(&other, labels, histograms);
    a = after_labels(tide_buf_view(&r->chunks), head.len);
    b = after_labels(tide_buf_view(&other), head.len);
    tide_buf_byte(out, 1 << 3 | 2);
    tide_buf_uvarint(out, head.len + a.len + b.len);
    tide_buf_slice(out, tide_buf_view(&head));
    tide_buf_slice(out, a);
    tide_buf_slice(out, b);
    if (tide_buf_ok(&r->chunks) != TIDE_OK || tide_buf_ok(&head) != TIDE_OK ||
        tide_buf_ok(&other) != TIDE_OK)
        out->failed = true;
    tide_buf_deinit(&other);
    tide_buf_deinit(&head);
}

static enum tide_err add_samples(struct reading *r, struct tide_labels labels,
                                 const struct tide_series_samples *s, struct tide_buf *out)
{
    struct tide_write_histograms histograms = {.integers = false};
    struct tide_histogram *items = NULL;
    int64_t *times_ms = NULL;
    size_t floats = 0;
    enum tide_err err = tide_query_memory_grow(&r->call->memory, (void **)&r->samples,
                                               &r->sample_capacity, s->count, sizeof(*r->samples));

    if (err == TIDE_OK && s->histograms != NULL) {
        items = tide_mem_array(s->count, sizeof(*items));
        times_ms = tide_mem_array(s->count, sizeof(*times_ms));
        err = items == NULL || times_ms == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    for (size_t i = 0; err == TIDE_OK && i < s->count; i++) {
        if (items != NULL && times_ms != NULL && s->histograms[i] != NULL) {
            items[histograms.count] = *s->histograms[i];
            /* Prometheus would trust a hint that may be about another predecessor. */
            if (items[histograms.count].reset != TIDE_RESET_GAUGE)
                items[histograms.count].reset = TIDE_RESET_UNKNOWN;
            times_ms[histograms.count++] = s->times_ms[i];
        } else {
            r->samples[floats++] = (struct tide_sample){.ts_ms = s->times_ms[i],
                                                        .bits = tide_value_bits(s->values[i])};
        }
    }
    histograms.items = items;
    histograms.times_ms = times_ms;
    if (err == TIDE_OK && histograms.count > 0)
        put_series(r, labels, floats, &histograms, out);
    else if (err == TIDE_OK)
        tide_write_encode_series(out, labels, r->samples, floats, NULL, 0);
    tide_mem_free(items);
    tide_mem_free(times_ms);
    return err;
}

/* Replaces sums by their numbers of samples. */
static enum tide_err sums_count(struct reading *r, struct tide_series_samples *sums)
{
    double *counts = tide_arena_new_array(r->batch.arena, sums->count, sizeof(*counts));

    if (counts == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < sums->count; i++)
        counts[i] = tide_samples_raw(sums, i);
    *sums = (struct tide_series_samples){
        .times_ms = sums->times_ms, .values = counts, .count = sums->count};
    return TIDE_OK;
}

static enum tide_err encode(struct reading *r, struct tide_labels labels,
                            struct tide_series_samples *samples, size_t query, struct tide_buf *out)
{
    enum tide_err err;

    if (samples->count == 0)
        return TIDE_OK;
    err = r->reads_counts ? sums_count(r, samples) : TIDE_OK;
    if (err == TIDE_OK)
        err = r->request.streamed ? add_frames(r, labels, samples, query, out)
                                  : add_samples(r, labels, samples, out);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

static enum tide_err read_batch(struct reading *r, struct tide_series_set *set, size_t first,
                                size_t count, size_t query)
{
    const struct tide_read_query *asked = &r->request.queries[query];
    const enum tide_err err =
        set->ops->read(set, first, count, asked->start_ms, asked->end_ms, &r->batch);

    return err == TIDE_OK ? tide_query_memory_charge(&r->memory, 0) : err;
}

/* Reads and encodes the next `count` series of a set. */
static enum tide_err read_run(struct reading *r, struct tide_series_set *set, size_t count,
                              size_t query, struct read_ahead *ahead)
{
    enum tide_err err = tide_mem_grow((void **)&ahead->ends, &ahead->capacity, ahead->count + count,
                                      sizeof(*ahead->ends));

    if (err == TIDE_OK)
        err = read_batch(r, set, ahead->count, count, query);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_labels labels;

        err = set->ops->labels(set, ahead->count, r->batch.arena, &labels);
        if (err == TIDE_OK)
            err = encode(r, labels, &r->batch.series[i], query, &ahead->bytes);
        ahead->ends[ahead->count++] = ahead->bytes.len;
    }
    if (err != TIDE_OK)
        return err;
    return tide_query_memory_hold(&ahead->memory,
                                  ahead->bytes.capacity + ahead->capacity * sizeof(*ahead->ends));
}

static enum tide_err read_ahead(struct reading *r, struct tide_series_set *set, size_t query,
                                struct read_ahead *ahead)
{
    const struct tide_read_query *asked = &r->request.queries[query];
    const uint64_t samples =
        1 + ((uint64_t)asked->end_ms - (uint64_t)asked->start_ms) / DENSE_INTERVAL_MS;
    const uint64_t run = tide_min_u64(1 + tide_knobs.query_read_samples / samples, RUN_SERIES_MAX);
    const struct tide_query_limits *limits = &r->call->limits;
    const uint64_t left = limits->memory_bytes_max == 0
                              ? UINT64_MAX
                              : tide_excess_u64(limits->memory_bytes_max, limits->memory_bytes);
    const uint64_t bytes_max =
        tide_min_u64(tide_min_u64(left, tide_memory_room()) / AHEAD_MEMORY_PART,
                     set->count * tide_knobs.remote_read_ahead_series_bytes);
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && ahead->count < set->count && ahead->bytes.len < bytes_max)
        err = read_run(r, set, tide_min_u64(run, set->count - ahead->count), query, ahead);
    return err;
}

/* Adds series i of a sorted list to the response. */
static enum tide_err add_series(struct reading *r, struct tide_series_set *set,
                                struct series_list *list, size_t i, size_t query,
                                const struct read_ahead *ahead)
{
    const size_t origin = tide__series_list_origin(list, i);
    struct tide_buf *out = r->request.streamed ? &r->out : &r->result;
    struct tide_labels labels;
    enum tide_err err;

    if (origin < ahead->count) {
        const size_t start = origin == 0 ? 0 : ahead->ends[origin - 1];

        if (start < ahead->ends[origin])
            tide_buf_slice(
                out, (struct tide_slice){ahead->bytes.ptr + start, ahead->ends[origin] - start});
        err = tide_buf_ok(out);
    } else {
        err = read_batch(r, set, origin, 1, query);
        if (err == TIDE_OK)
            err = tide__series_list_get(list, i, &labels);
        if (err == TIDE_OK)
            err = encode(r, labels, &r->batch.series[0], query, out);
    }
    if (err != TIDE_OK)
        return err;
    if (r->request.streamed)
        return r->out.len >= FLUSH_BYTES ? flush(r) : TIDE_OK;
    /* Compressing needs as much memory again. */
    return tide_query_memory_hold(&r->memory, 2 * (r->result.len + r->out.len));
}

/* Adds the series of a set in the order of their labels. Blocks have a similar order, so
 * consecutive reads mostly find their pages at hand. */
static enum tide_err read_series(struct reading *r, struct tide_series_set *set, size_t query)
{
    struct series_list list = {.call = r->call, .memory.limits = &r->call->limits};
    struct read_ahead ahead = {.memory.limits = &r->call->limits};
    enum tide_err err = tide__series_list_add(&list, set);

    if (err == TIDE_OK)
        err = tide__series_list_sort(&list);
    if (err == TIDE_OK)
        err = read_ahead(r, set, query, &ahead);
    for (size_t i = 0; err == TIDE_OK && i < list.count; i++)
        err = add_series(r, set, &list, i, query, &ahead);
    tide_buf_deinit(&ahead.bytes);
    tide_mem_free(ahead.ends);
    tide_query_memory_deinit(&ahead.memory);
    tide_batch_end(&r->batch);
    tide__series_list_deinit(&list);
    return err;
}

static enum tide_err read_query(struct reading *r, size_t query)
{
    struct call *call = r->call;
    const struct tide_source *source = call->querier->options.source;
    const struct tide_read_query *asked = &r->request.queries[query];
    const struct tide_select select = {.tenant = call->tenant,
                                       .matchers = asked->matchers,
                                       .matcher_count = asked->matcher_count,
                                       .mint_ms = asked->start_ms,
                                       .maxt_ms = asked->end_ms,
                                       .any_order = true,
                                       .downsample = r->downsample};
    struct tide_series_set *set;
    enum tide_err err = TIDE_OK;

    if (asked->start_ms <= asked->end_ms) {
        err = tide__range_check(call, asked->end_ms - asked->start_ms);
        if (err != TIDE_OK)
            return err;
        err = source->select(source->context, &select, &call->limits, &set, &call->diag);
        if (err != TIDE_OK) {
            tide__call_explain_memory(call);
            return err;
        }
        if (set->count > 0)
            tide__metric_usage_record(call->querier->options.usage, call->tenant, select.matchers,
                                      select.matcher_count);
        err = tide__call_require_complete(call);
        if (err == TIDE_OK)
            err = read_series(r, set, query);
        set->ops->free(set);
    }
    if (err == TIDE_OK && !r->request.streamed) {
        /* ReadResponse.results: field 1, of bytes. */
        tide_buf_byte(&r->out, 1 << 3 | 2);
        tide_buf_bytes(&r->out, tide_buf_view(&r->result));
        r->result.len = 0;
        err = tide_buf_ok(&r->out);
    }
    return err;
}

/* Sends a response with samples. A large one is a stream: so its client cannot let it wait in
 * memory that is not charged to anybody. */
static void send_samples(struct reading *r, struct tide_buf *body)
{
    static const char type[] = "application/x-protobuf";
    struct tide_http_exchange *x = r->call->x;
    enum tide_err err;

    tide_http_add_header(x, "Content-Encoding", "snappy");
    if (body->len < FLUSH_BYTES) {
        tide__response_count(true);
        tide_http_respond(x, 200, type, body);
        return;
    }
    tide_buf_deinit(&r->out);
    tide_buf_deinit(&r->result);
    (void)!tide_query_memory_hold(&r->memory, body->len); /* It was more. */
    tide_http_begin(x, 200, type);
    err = tide_http_write(x, tide_buf_view(body));
    tide__response_count(err == TIDE_OK);
    tide_http_end(x, err == TIDE_OK);
    tide_buf_deinit(body);
}

/* The protocol has no place for a warning. */
static void log_downsampled(const struct reading *r)
{
    static struct tide_log_limits warnings;

    if (r->resolutions_read[TIDE_OVERLAP_ANY] != 0 && !r->downsample.is_exact &&
        tide_log_is_due_for(&warnings, r->call->tenant, WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "querier",
                 "only downsampled data is left for a part of a remote read, which gets the first "
                 "and last sample of each interval",
                 "tenant=%.*s", TIDE_SLICE_ARGS(r->call->tenant));
}

static void response(struct reading *r)
{
    struct call *call = r->call;
    struct tide_buf body = {0};
    enum tide_err err = TIDE_OK;

    do {
        r->out.len = r->result.len = 0;
        tide_query_memory_release(&r->memory, r->memory.heap_bytes);
        err = TIDE_OK;
        for (size_t i = 0; err == TIDE_OK && i < r->request.query_count; i++)
            err = read_query(r, i);
    } while (!r->streaming && tide__call_retry_unless_replaying(call, &err));
    log_downsampled(r);
    if (err == TIDE_OK && r->request.streamed)
        err = flush(r);
    if (r->streaming) {
        tide__response_count(err == TIDE_OK);
        tide_http_end(call->x, err == TIDE_OK);
        return;
    }
    if (err == TIDE_OK)
        err = tide_write_compress(tide_buf_view(&r->out), &body);
    if (err != TIDE_OK) {
        if (err == TIDE_ERR_LIMIT && call->diag.text[0] == '\0')
            err = atomic_load(&call->limits.refused_bytes) > 0
                      ? tide__call_over_memory(call)
                      : tide_diag_err(&call->diag, TIDE_ERR_LIMIT,
                                      "query reads more samples or series than it may");
        tide_buf_deinit(&body);
        tide__call_fail(call, err);
        return;
    }
    send_samples(r, &body);
}

/* Reads the parameters that ask for the data of one resolution as it is stored. */
static enum tide_err read_resolution(struct reading *r)
{
    struct call *call = r->call;
    const struct tide_slice aggregate = tide__param_text(call, "aggregate");
    int64_t resolution_ms = 0;
    enum tide_err err = tide__param_duration(call, "resolution", false, 0, &resolution_ms);

    if (err != TIDE_OK)
        return err;
    if (resolution_ms != 0 && resolution_ms != tide_resolutions_ms[0] &&
        resolution_ms != tide_resolutions_ms[1])
        return tide__param_invalid(call, "resolution", "0, 5m or 1h");
    r->downsample.resolutions_read = r->resolutions_read;
    r->downsample.resolution_max_ms = resolution_ms;
    r->downsample.is_exact = tide__param_text(call, "resolution").len > 0;
    if (aggregate.len == 0)
        return TIDE_OK;
    r->reads_counts = tide_slice_eq(aggregate, TIDE_SLICE("count"));
    for (enum tide_downsample_aggregate a = 0; a < TIDE_DOWNSAMPLE_AGGREGATES; a++)
        if (tide_slice_eq(aggregate, tide_slice_str(tide_downsample_aggregate_name(a))) ||
            (r->reads_counts && a == TIDE_DOWNSAMPLE_SUM))
            r->downsample.aggregates = TIDE_DOWNSAMPLE_BIT(a);
    if (r->downsample.aggregates == 0 || resolution_ms == 0)
        return tide__param_invalid(
            call, "aggregate", "first, last, resets, min, max, sum or count, with a resolution");
    return TIDE_OK;
}

void tide__handle_remote_read(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};
    struct call call;
    struct reading r = {.call = &call, .batch.keeps = true, .memory.limits = &call.limits};
    enum tide_err err;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    r.batch.arena = r.memory.arena = tide_arena_new(call.limits.memory_bytes_max);
    err = r.batch.arena == NULL ? TIDE_ERR_NO_MEMORY : read_resolution(&r);
    if (err == TIDE_OK)
        err = tide_write_decompress(TIDE_ENCODING_SNAPPY, tide_http_body(x), REQUEST_BYTES_MAX,
                                    &body, &call.diag);
    if (err == TIDE_OK)
        err = tide_remote_read_request_parse(tide_buf_view(&body), call.memory.arena, &r.request,
                                             &call.diag);
    if (err == TIDE_OK) {
        response(&r);
        tide_remote_read_request_release(&r.request);
    } else {
        tide__call_fail(&call, err);
    }
    tide_query_memory_deinit(&r.memory);
    tide_mem_free(r.samples);
    tide_buf_deinit(&r.result);
    tide_buf_deinit(&r.out);
    tide_buf_deinit(&r.chunks);
    tide_buf_deinit(&body);
    tide__call_finish(&call);
}
