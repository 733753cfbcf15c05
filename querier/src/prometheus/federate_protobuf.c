/* Writes samples as protobuf messages, the only form in which a Prometheus scrapes native
 * histograms. Source: prometheus/client_model, io/prometheus/client/metrics.proto. */
#include "federate_protobuf_private.h"

#include "tide/codec/protobuf_writer.h"

#include <math.h>

enum { TYPE_UNTYPED = 3, TYPE_HISTOGRAM = 4, TYPE_GAUGE_HISTOGRAM = 5 };

/* Appends *message as a field, and empties it. */
static void put_message(struct tide_buf *out, uint32_t field, struct tide_buf *message)
{
    tide_protobuf_bytes(out, field, tide_buf_view(message));
    out->failed = out->failed || message->failed;
    tide_buf_reset(message);
}

/* ---- Histograms ---- */

bool tide__classic_bucket_next(const struct tide_histogram *h, struct tide__classic_bucket *b)
{
    if (b->next > h->custom_count)
        return false;
    while (b->span < h->positive_span_count && b->in_span == h->positive_spans[b->span].length) {
        b->span_base += (int64_t)h->positive_spans[b->span++].offset + b->in_span;
        b->in_span = 0;
    }
    if (b->span < h->positive_span_count &&
        b->span_base + h->positive_spans[b->span].offset + b->in_span == b->next) {
        b->count += h->positive[b->stored++];
        b->in_span++;
    }
    b->bound = b->next < h->custom_count ? h->custom_values[b->next] : INFINITY;
    /* Rounding can leave the count of a computed histogram below the sum of its buckets. A reader
     * would then find a negative last bucket. */
    if (b->next++ == h->custom_count && h->count > b->count)
        b->count = h->count;
    return true;
}

static void put_classic(struct tide_buf *out, const struct tide_histogram *h)
{
    struct tide__classic_bucket bucket = {};
    struct tide_buf message = {};

    tide_protobuf_double(out, 2, h->sum);
    while (tide__classic_bucket_next(h, &bucket)) {
        tide_protobuf_double(&message, 2, bucket.bound);
        tide_protobuf_double(&message, 4, bucket.count);
        put_message(out, 3, &message);
    }
    tide_protobuf_double(out, 4, bucket.count);
    tide_buf_deinit(&message);
}

static void put_buckets(struct tide_buf *out, uint32_t span_field,
                        const struct tide_bucket_span *spans, uint32_t span_count,
                        uint32_t count_field, const double *counts, uint32_t count)
{
    struct tide_buf span = {0};

    for (uint32_t i = 0; i < span_count; i++) {
        tide_protobuf_sint(&span, 1, spans[i].offset);
        tide_protobuf_uvarint(&span, 2, spans[i].length);
        put_message(out, span_field, &span);
    }
    for (uint32_t i = 0; i < count; i++)
        tide_protobuf_double(out, count_field, counts[i]);
    tide_buf_deinit(&span);
}

static void put_histogram(struct tide_buf *out, const struct tide_histogram *h)
{
    tide_protobuf_double(out, 2, h->sum);
    tide_protobuf_double(out, 4, h->count);
    tide_protobuf_sint(out, 5, h->schema);
    tide_protobuf_double(out, 6, h->zero_threshold);
    tide_protobuf_double(out, 8, h->zero_count);
    put_buckets(out, 9, h->negative_spans, h->negative_span_count, 11, h->negative,
                h->negative_count);
    put_buckets(out, 12, h->positive_spans, h->positive_span_count, 14, h->positive,
                h->positive_count);
    if (h->negative_span_count == 0 && h->positive_span_count == 0)
        tide_protobuf_bytes(out, 12,
                            (struct tide_slice){NULL, 0}); /* Else it is taken for a classic one. */
}

/* ---- Families ---- */

void tide__metric_family_label(struct tide_buf *metric, struct tide_slice name,
                               struct tide_slice value)
{
    struct tide_buf label = {0};

    tide_protobuf_bytes(&label, 1, name);
    tide_protobuf_bytes(&label, 2, value);
    put_message(metric, 1, &label);
    tide_buf_deinit(&label);
}

void tide__metric_family_write(struct tide_slice name, struct tide_buf *metric, int64_t ts_ms,
                               double value, const struct tide_histogram *histogram,
                               struct tide_buf *out)
{
    const uint64_t type = histogram == NULL                      ? TYPE_UNTYPED
                          : histogram->reset == TIDE_RESET_GAUGE ? TYPE_GAUGE_HISTOGRAM
                                                                 : TYPE_HISTOGRAM;
    struct tide_buf message = {0};

    if (histogram == NULL)
        tide_protobuf_double(&message, 1, value);
    else if (tide_histogram_is_custom(histogram))
        put_classic(&message, histogram);
    else
        put_histogram(&message, histogram);
    put_message(metric, histogram == NULL ? 5 : 7, &message);
    tide_protobuf_uvarint(metric, 6, (uint64_t)ts_ms);
    tide_protobuf_bytes(&message, 1, name);
    tide_protobuf_uvarint(&message, 3, type);
    put_message(&message, 4, metric);
    tide_buf_bytes(out, tide_buf_view(&message));
    out->failed = out->failed || message.failed;
    tide_buf_deinit(&message);
}
