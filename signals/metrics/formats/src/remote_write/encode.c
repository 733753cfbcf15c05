/* Encodes labels, samples and histograms for remote_write requests. */
#include "tide/formats/write_encode.h"

#include "tide/base/binary.h"
#include "tide/codec/protobuf.h"
#include "tide/codec/protobuf_writer.h"

/* ---- Fields ---- */

static void put_uvarint(struct tide_buf *out, uint32_t field, uint64_t v)
{
    if (v != 0) /* proto3 omits zeros. */
        tide_protobuf_uvarint(out, field, v);
}

static void put_double(struct tide_buf *out, uint32_t field, uint64_t bits)
{
    if (bits != 0)
        tide_protobuf_fixed64(out, field, bits);
}

static size_t bytes_size(struct tide_slice bytes)
{
    return 1 + tide_uvarint_bytes(bytes.len) + bytes.len;
}

static size_t uvarint_size(uint64_t v)
{
    return v == 0 ? 0 : 1 + tide_uvarint_bytes(v);
}

static size_t double_size(uint64_t bits)
{
    return bits == 0 ? 0 : 9;
}

static size_t record_size(size_t content)
{
    return 1 + tide_uvarint_bytes(content) + content;
}

static void put_record(struct tide_buf *out, uint32_t field, size_t content)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES));
    tide_buf_uvarint(out, content);
}

static size_t sample_content(const struct tide_sample *s)
{
    return double_size(s->bits) + uvarint_size((uint64_t)s->ts_ms);
}

static void put_samples(struct tide_buf *out, const struct tide_sample *samples, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        put_record(out, 2, sample_content(&samples[i]));
        put_double(out, 1, samples[i].bits);
        put_uvarint(out, 2, (uint64_t)samples[i].ts_ms);
    }
}

static size_t samples_size(const struct tide_sample *samples, size_t count)
{
    size_t size = 0;

    for (size_t i = 0; i < count; i++)
        size += record_size(sample_content(&samples[i]));
    return size;
}

static void put_spans(struct tide_buf *out, uint32_t field, const struct tide_bucket_span *spans,
                      uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        uint64_t offset = tide_zigzag(spans[i].offset);

        put_record(out, field, uvarint_size(offset) + uvarint_size(spans[i].length));
        put_uvarint(out, 1, offset);
        put_uvarint(out, 2, spans[i].length);
    }
}

/* Appends buckets as a packed field: doubles, or differences of integers. */
static void put_buckets(struct tide_buf *out, uint32_t delta_field, uint32_t count_field,
                        const double *counts, uint32_t count, bool integers)
{
    struct tide_buf packed = {0};
    int64_t before = 0;

    if (count == 0)
        return;
    for (uint32_t i = 0; i < count; i++) {
        if (integers)
            tide_buf_varint(&packed, (int64_t)counts[i] - before);
        else
            tide_buf_u64(&packed, tide_value_bits(counts[i]));
        before = integers ? (int64_t)counts[i] : 0;
    }
    tide_protobuf_bytes(out, integers ? delta_field : count_field, tide_buf_view(&packed));
    out->failed = out->failed || packed.failed;
    tide_buf_deinit(&packed);
}

/* A count of 0 is not omitted, because the field
 * distinguishes integers from floats. */
void tide_write_encode_histogram_fields(struct tide_buf *out, int64_t ts_ms,
                                        const struct tide_histogram *h, bool integers)
{
    struct tide_buf custom = {0};

    if (integers) {
        tide_buf_uvarint(out, TIDE_WIRE_TAG(1, TIDE_WIRE_VARINT));
        tide_buf_uvarint(out, (uint64_t)h->count);
    } else {
        tide_buf_uvarint(out, TIDE_WIRE_TAG(2, TIDE_WIRE_64));
        tide_buf_u64(out, tide_value_bits(h->count));
    }
    put_double(out, 3, tide_value_bits(h->sum));
    put_uvarint(out, 4, tide_zigzag(h->schema));
    put_double(out, 5, tide_value_bits(h->zero_threshold));
    if (integers)
        put_uvarint(out, 6, (uint64_t)h->zero_count);
    else
        put_double(out, 7, tide_value_bits(h->zero_count));
    put_spans(out, 8, h->negative_spans, h->negative_span_count);
    put_buckets(out, 9, 10, h->negative, h->negative_count, integers);
    put_spans(out, 11, h->positive_spans, h->positive_span_count);
    put_buckets(out, 12, 13, h->positive, h->positive_count, integers);
    put_uvarint(out, 14, h->reset);
    put_uvarint(out, 15, (uint64_t)ts_ms);
    for (uint32_t i = 0; i < h->custom_count; i++)
        tide_buf_u64(&custom, tide_value_bits(h->custom_values[i]));
    if (custom.len > 0)
        tide_protobuf_bytes(out, 16, tide_buf_view(&custom));
    out->failed = out->failed || custom.failed;
    tide_buf_deinit(&custom);
}

/* ---- Series ---- */

static size_t label_content(const struct tide_label *label)
{
    return bytes_size(label->name) + bytes_size(label->value);
}

static size_t labels_size(struct tide_labels labels)
{
    size_t size = 0;

    for (size_t i = 0; i < labels.count; i++)
        size += record_size(label_content(&labels.pairs[i]));
    return size;
}

void tide_write_encode_labels(struct tide_buf *out, struct tide_labels labels)
{
    for (size_t i = 0; i < labels.count; i++) {
        put_record(out, 1, label_content(&labels.pairs[i]));
        tide_protobuf_bytes(out, 1, labels.pairs[i].name);
        tide_protobuf_bytes(out, 2, labels.pairs[i].value);
    }
}

static size_t exemplar_content(const struct tide_exemplar *e)
{
    return labels_size(e->labels) + double_size(e->bits) + uvarint_size((uint64_t)e->ts_ms);
}

void tide_write_encode_run(struct tide_buf *body, struct tide_slice label_records,
                           const struct tide_sample *samples, size_t sample_count,
                           const struct tide_exemplar *exemplars, size_t exemplar_count)
{
    size_t content = label_records.len + samples_size(samples, sample_count);

    for (size_t i = 0; i < exemplar_count; i++)
        content += record_size(exemplar_content(&exemplars[i]));
    put_record(body, 1, content);
    tide_buf_slice(body, label_records);
    put_samples(body, samples, sample_count);
    for (size_t i = 0; i < exemplar_count; i++) {
        put_record(body, 3, exemplar_content(&exemplars[i]));
        tide_write_encode_labels(body, exemplars[i].labels);
        put_double(body, 2, exemplars[i].bits);
        put_uvarint(body, 3, (uint64_t)exemplars[i].ts_ms);
    }
}

void tide_write_encode_series(struct tide_buf *body, struct tide_labels labels,
                              const struct tide_sample *samples, size_t sample_count,
                              const struct tide_exemplar *exemplars, size_t exemplar_count)
{
    struct tide_buf records = {0};

    tide_write_encode_labels(&records, labels);
    tide_write_encode_run(body, tide_buf_view(&records), samples, sample_count, exemplars,
                          exemplar_count);
    body->failed = body->failed || records.failed;
    tide_buf_deinit(&records);
}

/* Stores a Sample record, and returns its end. */
#define SAMPLE_BYTES_MAX (12 + TIDE_WIRE_VARINT_BYTES_MAX)
static inline uint8_t *store_sample(uint8_t *to, struct tide_sample sample)
{
    uint8_t *end = tide_store_uvarint(to + 12, (uint64_t)sample.ts_ms);

    to[0] = TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES);
    to[1] = (uint8_t)(end - to - 2);
    to[2] = TIDE_WIRE_TAG(1, TIDE_WIRE_64);
    tide_store_le64(to + 3, sample.bits);
    to[11] = TIDE_WIRE_TAG(2, TIDE_WIRE_VARINT);
    return end;
}

void tide_write_encode_floats(struct tide_buf *out, const int64_t *times_ms, const double *values,
                              size_t count)
{
    uint8_t *to = tide_buf_reserve(out, count * SAMPLE_BYTES_MAX);

    if (to == NULL)
        return;
    for (size_t i = 0; i < count; i++)
        to = store_sample(to, (struct tide_sample){times_ms[i], tide_value_bits(values[i])});
    out->len = (size_t)(to - out->ptr);
}

void tide_write_encode_histogram(struct tide_buf *out, int64_t ts_ms,
                                 const struct tide_histogram *histogram)
{
    const size_t record = tide_protobuf_begin(out, 4);

    tide_write_encode_histogram_fields(out, ts_ms, histogram, false);
    tide_protobuf_end(out, record);
}

void tide_write_encode_sample(struct tide_buf *body, struct tide_slice label_records,
                              struct tide_sample sample)
{
    const size_t inner = 10 + tide_uvarint_bytes((uint64_t)sample.ts_ms);
    const size_t content = label_records.len + 2 + inner;
    uint8_t *to = tide_buf_reserve(body, record_size(content));

    if (to == NULL)
        return;
    *to++ = TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES);
    to = tide_store_uvarint(to, content);
    tide_copy(to, label_records.ptr, label_records.len);
    body->len = (size_t)(store_sample(to + label_records.len, sample) - body->ptr);
}

void tide_write_encode_histogram_run(struct tide_buf *body, struct tide_slice label_records,
                                     const struct tide_write_histograms *histograms)
{
    const size_t series = tide_protobuf_begin(body, 1);

    tide_buf_slice(body, label_records);
    for (size_t i = 0; i < histograms->count; i++) {
        const size_t record = tide_protobuf_begin(body, 4);

        tide_write_encode_histogram_fields(body, histograms->times_ms[i], &histograms->items[i],
                                           histograms->integers);
        tide_protobuf_end(body, record);
    }
    tide_protobuf_end(body, series);
}

void tide_write_encode_histograms(struct tide_buf *body, struct tide_labels labels,
                                  const struct tide_write_histograms *histograms)
{
    struct tide_buf records = {0};

    tide_write_encode_labels(&records, labels);
    tide_write_encode_histogram_run(body, tide_buf_view(&records), histograms);
    body->failed = body->failed || records.failed;
    tide_buf_deinit(&records);
}

void tide_write_encode_metadata(struct tide_buf *body, const struct tide_metadata *m)
{
    put_record(body, 3,
               uvarint_size(m->kind) + bytes_size(m->metric) + bytes_size(m->help) +
                   (m->unit.len > 0 ? bytes_size(m->unit) : 0));
    put_uvarint(body, 1, m->kind);
    tide_protobuf_bytes(body, 2, m->metric);
    tide_protobuf_bytes(body, 4, m->help);
    if (m->unit.len > 0)
        tide_protobuf_bytes(body, 5, m->unit);
}
