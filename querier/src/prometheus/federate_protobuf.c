/* Writes samples as protobuf messages, the only form in which a Prometheus scrapes native
 * histograms. Source: prometheus/client_model, io/prometheus/client/metrics.proto. */
#include "federate_protobuf_private.h"

#include "tide/codec/protobuf.h"

enum { TYPE_UNTYPED = 3, TYPE_HISTOGRAM = 4, TYPE_GAUGE_HISTOGRAM = 5 };

static void put_number(struct tide_buf *out, uint32_t field, uint64_t number)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_VARINT));
    tide_buf_uvarint(out, number);
}

static void put_double(struct tide_buf *out, uint32_t field, double value)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_64));
    tide_buf_u64(out, tide_value_bits(value));
}

static void put_bytes(struct tide_buf *out, uint32_t field, struct tide_slice bytes)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES));
    tide_buf_bytes(out, bytes);
}

/* Appends *message as a field, and empties it. */
static void put_message(struct tide_buf *out, uint32_t field, struct tide_buf *message)
{
    put_bytes(out, field, tide_buf_view(message));
    out->failed = out->failed || message->failed;
    tide_buf_reset(message);
}

/* ---- Histograms ---- */

static void put_buckets(struct tide_buf *out, uint32_t span_field,
                        const struct tide_bucket_span *spans, uint32_t span_count,
                        uint32_t count_field, const double *counts, uint32_t count)
{
    struct tide_buf span = {0};

    for (uint32_t i = 0; i < span_count; i++) {
        tide_buf_uvarint(&span, TIDE_WIRE_TAG(1, TIDE_WIRE_VARINT));
        tide_buf_varint(&span, spans[i].offset);
        put_number(&span, 2, spans[i].length);
        put_message(out, span_field, &span);
    }
    for (uint32_t i = 0; i < count; i++)
        put_double(out, count_field, counts[i]);
    tide_buf_deinit(&span);
}

static void put_histogram(struct tide_buf *out, const struct tide_histogram *h)
{
    put_double(out, 2, h->sum);
    put_double(out, 4, h->count);
    tide_buf_uvarint(out, TIDE_WIRE_TAG(5, TIDE_WIRE_VARINT));
    tide_buf_varint(out, h->schema);
    put_double(out, 6, h->zero_threshold);
    put_double(out, 8, h->zero_count);
    put_buckets(out, 9, h->negative_spans, h->negative_span_count, 11, h->negative,
                h->negative_count);
    put_buckets(out, 12, h->positive_spans, h->positive_span_count, 14, h->positive,
                h->positive_count);
    if (h->negative_span_count == 0 && h->positive_span_count == 0)
        put_bytes(out, 12, (struct tide_slice){NULL, 0}); /* Else it is taken for a classic one. */
}

/* ---- Families ---- */

void tide__metric_family_label(struct tide_buf *metric, struct tide_slice name,
                               struct tide_slice value)
{
    struct tide_buf label = {0};

    put_bytes(&label, 1, name);
    put_bytes(&label, 2, value);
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
        put_double(&message, 1, value);
    else
        put_histogram(&message, histogram);
    put_message(metric, histogram == NULL ? 5 : 7, &message);
    put_number(metric, 6, (uint64_t)ts_ms);
    put_bytes(&message, 1, name);
    put_number(&message, 3, type);
    put_message(&message, 4, metric);
    tide_buf_bytes(out, tide_buf_view(&message));
    out->failed = out->failed || message.failed;
    tide_buf_deinit(&message);
}
