/* Reads data points, and makes samples of them. */
#include "json_private.h"
#include "reader_private.h"

#include "tide/base/binary.h"
#include "tide/base/mem.h"

#include <math.h>
#include <stdio.h>

#define NS_PER_MS 1000000u
/* The flag of a point without a value. */
#define NO_RECORDED_VALUE 1u

/* A data point. Slices borrow from the body. */
struct point {
    const uint8_t *attributes;     /* Where the first attribute begins; NULL: there is none. */
    const uint8_t *attributes_end; /* Where the last one ends. */
    uint64_t start_ns;
    uint64_t time_ns;
    uint64_t flags;
    uint64_t value; /* Bits of a float64. */
    uint64_t count;
    uint64_t sum;
    struct tide_slice fault; /* What was invalid in its JSON; or empty. */
    bool has_value;
    bool has_sum;
    bool has_exemplars;
    struct exponential exponential;
};

/* The numbers of fields that differ between the kinds of points. */
struct layout {
    uint8_t attributes;
    uint8_t exemplars;
    uint8_t flags;
};
static const struct layout layouts[] = {[GAUGE] = {7, 5, 8},
                                        [SUM] = {7, 5, 8},
                                        [HISTOGRAM] = {9, 8, 10},
                                        [EXPONENTIAL] = {1, 11, 10},
                                        [SUMMARY] = {7, 0, 8}};

/* ---- Fields ---- */

/* Adds a list of 8-byte numbers. Lists in several pieces are joined. */
static bool add_numbers(struct tide_wire *m, uint32_t tag, struct numbers *list)
{
    struct tide_slice piece;

    if ((tag & 7) == TIDE_WIRE_64) {
        uint64_t ignored;

        piece = (struct tide_slice){m->at, 8};
        if (!tide_wire_fixed64(m, &ignored))
            return false;
    } else if (!tide_wire_bytes(m, &piece)) {
        return false;
    }
    if (piece.len % 8 != 0)
        return tide_wire_fail(m, "a list of 64-bit numbers is cut off");
    if (list->bytes.len == 0) {
        list->bytes = piece;
        return true;
    }
    if (list->joined.len == 0)
        tide_buf_slice(&list->joined, list->bytes);
    tide_buf_slice(&list->joined, piece);
    list->bytes = tide_buf_view(&list->joined);
    return !list->joined.failed || tide_wire_fail(m, "out of memory");
}

static bool read_buckets(struct tide_wire *w, struct buckets *out)
{
    struct tide_slice record;
    struct tide_wire m;
    uint64_t v;

    if (!tide_wire_bytes(w, &record))
        return false;
    out->record = record;
    m = tide_wire_of(record);
    while (m.at < m.end) {
        uint32_t tag;
        bool ok = tide_wire_tag(&m, &tag);

        if (ok && tag == TIDE_WIRE_TAG(1, TIDE_WIRE_VARINT)) {
            ok = tide_wire_uvarint(&m, &v);
            out->offset = ok ? (int32_t)tide_unzigzag(v) : 0;
        } else if (ok && (tag == TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES) ||
                          tag == TIDE_WIRE_TAG(2, TIDE_WIRE_VARINT))) {
            ok = tide_wire_skip(&m, tag); /* native_histogram.c reads the counts. */
        } else if (ok) {
            ok = tide_wire_other(&m, tag, 2);
        }
        if (!ok)
            return tide_wire_fail(w, m.why);
    }
    return true;
}

static bool number_field(struct tide_wire *m, uint32_t tag, struct point *p)
{
    uint64_t v;

    switch (tag) {
    case TIDE_WIRE_TAG(4, TIDE_WIRE_64):
        p->has_value = true;
        return tide_wire_fixed64(m, &p->value);
    case TIDE_WIRE_TAG(6, TIDE_WIRE_64):
        if (!tide_wire_fixed64(m, &v))
            return false;
        p->has_value = true;
        p->value = tide_value_bits((double)(int64_t)v);
        return true;
    default:
        return tide_wire_other(m, tag, 8);
    }
}

/* Reads a field of a histogram or a summary. The quantiles of a summary are read later. */
static bool count_field(struct tide_otlp_reader *r, struct tide_wire *m, uint32_t tag,
                        enum metric_kind kind, struct point *p)
{
    uint64_t v;

    if (tag == TIDE_WIRE_TAG(4, TIDE_WIRE_64))
        return tide_wire_fixed64(m, &p->count);
    if (tag == TIDE_WIRE_TAG(5, TIDE_WIRE_64)) {
        p->has_sum = true;
        return tide_wire_fixed64(m, &p->sum);
    }
    if (kind == HISTOGRAM && TIDE_WIRE_FIELD(tag) == 6 &&
        ((tag & 7) == TIDE_WIRE_BYTES || (tag & 7) == TIDE_WIRE_64))
        return add_numbers(m, tag, &r->counts);
    if (kind == HISTOGRAM && TIDE_WIRE_FIELD(tag) == 7 &&
        ((tag & 7) == TIDE_WIRE_BYTES || (tag & 7) == TIDE_WIRE_64))
        return add_numbers(m, tag, &r->bounds);
    if (kind != EXPONENTIAL)
        return tide_wire_skip(m, tag);
    switch (tag) {
    case TIDE_WIRE_TAG(6, TIDE_WIRE_VARINT):
        if (!tide_wire_uvarint(m, &v))
            return false;
        p->exponential.scale = (int32_t)tide_unzigzag(v);
        return true;
    case TIDE_WIRE_TAG(7, TIDE_WIRE_64):
        return tide_wire_fixed64(m, &p->exponential.zero_count);
    case TIDE_WIRE_TAG(8, TIDE_WIRE_BYTES):
        return read_buckets(m, &p->exponential.positive);
    case TIDE_WIRE_TAG(9, TIDE_WIRE_BYTES):
        return read_buckets(m, &p->exponential.negative);
    case TIDE_WIRE_TAG(14, TIDE_WIRE_64):
        if (!tide_wire_fixed64(m, &v))
            return false;
        p->exponential.zero_threshold = tide_value(v);
        return true;
    default:
        return tide_wire_skip(m, tag);
    }
}

/* Reads the fields of a data point. Returns false if it is malformed, with the reason in m->why. */
static bool read_point(struct tide_otlp_reader *r, struct tide_wire *m, enum metric_kind kind,
                       struct point *p)
{
    const uint32_t attributes = TIDE_WIRE_TAG(layouts[kind].attributes, TIDE_WIRE_BYTES);
    const uint32_t exemplars = TIDE_WIRE_TAG(layouts[kind].exemplars, TIDE_WIRE_BYTES);
    const uint32_t flags = TIDE_WIRE_TAG(layouts[kind].flags, TIDE_WIRE_VARINT);
    struct tide_slice ignored;

    while (m->at < m->end) {
        const uint8_t *start = m->at;
        uint32_t tag;
        bool ok = tide_wire_tag(m, &tag);

        if (!ok)
            return false;
        if (tag == attributes) {
            ok = tide_wire_bytes(m, &ignored);
            if (p->attributes == NULL)
                p->attributes = start;
            p->attributes_end = m->at;
        } else if (tag == TIDE_WIRE_TAG(3, TIDE_WIRE_64)) {
            ok = tide_wire_fixed64(m, &p->time_ns);
        } else if (tag == TIDE_WIRE_TAG(2, TIDE_WIRE_64)) {
            ok = tide_wire_fixed64(m, &p->start_ns);
        } else if (tag == flags) {
            ok = tide_wire_uvarint(m, &p->flags);
        } else if (tag == exemplars) {
            p->has_exemplars = true;
            ok = tide_wire_bytes(m, &ignored);
        } else if (tag == TIDE_WIRE_TAG(TIDE__OTLP_FIELD_ERROR, TIDE_WIRE_BYTES)) {
            ok = tide_wire_bytes(m, &p->fault);
        } else if (kind == GAUGE || kind == SUM) {
            ok = number_field(m, tag, p);
        } else {
            ok = count_field(r, m, tag, kind, p);
        }
        if (!ok)
            return false;
    }
    return true;
}

/* ---- Samples ---- */

/* Remembers that the resource has a sample at this time, for target_info. */
static enum tide_err note_time(struct resource *resource, int64_t ts_ms)
{
    enum tide_err err;

    if (resource->time_count > 0 && resource->times_ms[resource->time_count - 1] == ts_ms)
        return TIDE_OK;
    err = tide_mem_grow((void **)&resource->times_ms, &resource->time_capacity,
                        resource->time_count + 1, sizeof(*resource->times_ms));
    if (err == TIDE_OK)
        resource->times_ms[resource->time_count++] = ts_ms;
    return err;
}

enum tide_err tide__otlp_emit(struct tide_otlp_reader *r, const struct tide_otlp_sample *sample)
{
    if (r->samples >= r->limits->samples_max)
        return TIDE_ERR_TOO_LARGE;
    r->samples++;
    return r->sink->sample(r->sink->context, sample);
}

/* Passes on the sample of one series of a point. Its key follows from that of the point: the
 * finalizer of splitmix64 separates the parts and the bounds. */
static enum tide_err emit_part(struct tide_otlp_reader *r, const struct tide_otlp_sample *point,
                               enum tide_otlp_part part, double bound, double value)
{
    struct tide_otlp_sample sample = *point;
    uint64_t x = tide_value_bits(bound) + (uint64_t)part * UINT64_C(0x9e3779b97f4a7c15);

    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    x ^= x >> 31;
    sample.series.key.hi ^= x;
    sample.series.key.lo += x;
    sample.series.part = part;
    sample.series.bound = bound;
    if (sample.bits != TIDE_STALE_BITS)
        sample.bits = tide_value_bits(value);
    return tide__otlp_emit(r, &sample);
}

static int by_value(const void *a, const void *b)
{
    const struct tide_exemplar *x = a, *y = b;

    return (tide_value(x->bits) > tide_value(y->bits)) -
           (tide_value(x->bits) < tide_value(y->bits));
}

/* Gives a bucket the exemplars, which are sorted by value, from *at up to its bound. */
static void take_exemplars(const struct tide_otlp_reader *r, size_t count, double bound, size_t *at,
                           struct tide_otlp_sample *sample)
{
    const size_t first = *at;

    while (*at < count && (bound == INFINITY || tide_value(r->exemplars[*at].bits) <= bound))
        (*at)++;
    sample->exemplar_count = *at - first;
    sample->exemplars = *at > first ? &r->exemplars[first] : NULL;
    if (*at > first)
        tide_sort(&r->exemplars[first], *at - first, sizeof(*r->exemplars), tide_exemplar_cmp);
}

/* Passes on the buckets of a histogram, which count what is at or below their bound. Each exemplar
 * goes to the first bucket that holds its value. */
static enum tide_err emit_buckets(struct tide_otlp_reader *r, const struct point *p,
                                  struct tide_otlp_sample *sample)
{
    const size_t counts = r->counts.bytes.len / 8, exemplar_count = sample->exemplar_count;
    uint64_t sum = 0;
    size_t at = 0;
    enum tide_err err = TIDE_OK;

    tide_sort(r->exemplars, exemplar_count, sizeof(*r->exemplars), by_value);
    for (size_t i = 0; i < r->bounds.bytes.len / 8 && i < counts && err == TIDE_OK; i++) {
        const double bound = tide_value(tide_load_le64(r->bounds.bytes.ptr + 8 * i));

        if (bound == INFINITY) /* The last bucket follows anyway. */
            break;
        sum += tide_load_le64(r->counts.bytes.ptr + 8 * i);
        take_exemplars(r, exemplar_count, bound, &at, sample);
        err = emit_part(r, sample, TIDE_OTLP_BUCKET, bound, (double)sum);
    }
    if (err != TIDE_OK)
        return err;
    take_exemplars(r, exemplar_count, INFINITY, &at, sample);
    return emit_part(r, sample, TIDE_OTLP_BUCKET, INFINITY, (double)p->count);
}

static enum tide_err emit_histogram(struct tide_otlp_reader *r, const struct point *p,
                                    struct tide_otlp_sample *sample)
{
    struct tide_otlp_sample plain = *sample;
    enum tide_err err;

    plain.exemplars = NULL;
    plain.exemplar_count = 0;
    err = emit_part(r, &plain, TIDE_OTLP_COUNT, 0, (double)p->count);
    if (err == TIDE_OK && p->has_sum)
        err = emit_part(r, &plain, TIDE_OTLP_SUM, 0, tide_value(p->sum));
    return err == TIDE_OK ? emit_buckets(r, p, sample) : err;
}

static enum tide_err emit_summary(struct tide_otlp_reader *r, const struct point *p,
                                  struct tide_slice record, struct tide_otlp_sample *sample,
                                  const char **why)
{
    struct tide_wire m = tide_wire_of(record);
    enum tide_err err = emit_part(r, sample, TIDE_OTLP_COUNT, 0, (double)p->count);

    if (err == TIDE_OK)
        err = emit_part(r, sample, TIDE_OTLP_SUM, 0, tide_value(p->sum));
    while (err == TIDE_OK && m.at < m.end) {
        struct tide_slice quantile;
        uint64_t bits[3] = {0};
        struct tide_wire q;
        uint32_t tag;

        if (!tide_wire_tag(&m, &tag))
            break;
        if (tag != TIDE_WIRE_TAG(6, TIDE_WIRE_BYTES)) {
            if (!tide_wire_skip(&m, tag))
                break;
            continue;
        }
        if (!tide_wire_bytes(&m, &quantile))
            break;
        for (q = tide_wire_of(quantile); q.at < q.end;) {
            bool ok = tide_wire_tag(&q, &tag);

            if (ok &&
                (tag == TIDE_WIRE_TAG(1, TIDE_WIRE_64) || tag == TIDE_WIRE_TAG(2, TIDE_WIRE_64)))
                ok = tide_wire_fixed64(&q, &bits[TIDE_WIRE_FIELD(tag)]);
            else if (ok)
                ok = tide_wire_other(&q, tag, 2);
            if (!ok) {
                *why = q.why;
                return TIDE_ERR_INVALID;
            }
        }
        err = emit_part(r, sample, TIDE_OTLP_QUANTILE, tide_value(bits[1]), tide_value(bits[2]));
    }
    return err;
}

static enum tide_err emit_native(struct tide_otlp_reader *r, const struct point *p,
                                 enum metric_kind kind, struct tide_otlp_sample *sample,
                                 const char **why)
{
    struct tide_histogram h = {.sum = tide_value(p->sum), .count = (double)p->count};
    enum tide_err err = TIDE_OK;

    if (sample->bits == TIDE_STALE_BITS) {
        h = (struct tide_histogram){.sum = tide_value(TIDE_STALE_BITS)};
    } else if (kind == HISTOGRAM) {
        err = tide__otlp_custom(&r->native[0], r->bounds.bytes, r->counts.bytes, p->count, &h, why);
    } else {
        err = tide__otlp_exponential(r->native, &p->exponential, p->count, &h, why);
    }
    if (err != TIDE_OK)
        return err;
    /* A delta that is lower than the one before is no counter reset. */
    if (sample->series.metric.is_delta && sample->bits != TIDE_STALE_BITS)
        h.reset = TIDE_RESET_GAUGE;
    sample->histogram = &h;
    err = tide__otlp_emit(r, sample);
    sample->histogram = NULL; /* The caller's sample outlives `h`. */
    return err;
}

/* ---- Points ---- */

static uint32_t delta_id_of(const struct tide_otlp_reader *r, const struct metric_data *data,
                            const struct point *p, struct tide_slice attributes)
{
    const uint64_t fields[] = {p->start_ns, p->time_ns, p->value, p->count, p->sum};
    const uint64_t seed = tide_hash64(data->metric.name, r->origin);

    return (uint32_t)tide_hash64(
        attributes,
        tide_hash64((struct tide_slice){(const uint8_t *)fields, sizeof(fields)}, seed));
}

/* Returns the sample that all series of the point have in common. */
static struct tide_otlp_sample sample_of(const struct tide_otlp_reader *r,
                                         const struct metric_data *data, const struct point *p)
{
    const struct tide_slice attributes = {
        p->attributes, p->attributes != NULL ? (size_t)(p->attributes_end - p->attributes) : 0};
    struct tide_otlp_sample sample = {
        .series = {.metric = data->metric,
                   .key = tide_hash128(attributes, data->metric.key.lo),
                   .attributes = attributes,
                   .attributes_field = layouts[data->kind].attributes},
        .point = r->points - 1,

        .ts_ms = (int64_t)(p->time_ns / NS_PER_MS),
        .bits = (p->flags & NO_RECORDED_VALUE) != 0 ? TIDE_STALE_BITS : p->value};

    sample.series.key.hi ^= data->metric.key.hi;
    if (data->metric.is_delta)
        sample.delta_id = delta_id_of(r, data, p, attributes);
    else if (data->metric.kind != TIDE_KIND_GAUGE)
        sample.start_ms = (int64_t)(p->start_ns / NS_PER_MS);
    return sample;
}

/* Rejects a point that lacks what every sample needs. Returns whether it has done so. */
static bool refuse_incomplete(const struct tide_otlp_reader *r, const struct metric_data *data,
                              const struct point *p)
{
    char fault[128];
    const char *why = fault;

    if (p->fault.len > 0 && p->fault.len < sizeof(fault) && tide_slice_is_utf8(p->fault))
        (void)snprintf(fault, sizeof(fault), "%.*s", TIDE_SLICE_ARGS(p->fault));
    else if (p->time_ns == 0)
        why = "a data point has no time";
    else if ((data->kind == GAUGE || data->kind == SUM) && !p->has_value &&
             (p->flags & NO_RECORDED_VALUE) == 0)
        why = "a data point has no value";
    else
        return false;
    r->sink->refused(r->sink->context, &data->metric, 1, why);
    return true;
}

enum tide_err tide__otlp_point(struct tide_otlp_reader *r, const struct metric_data *data,
                               struct tide_slice record, const char **why)
{
    struct tide_wire m = tide_wire_of(record);
    struct tide_otlp_sample sample;
    struct point p = {0};
    const char *fault = NULL;
    enum tide_err err = TIDE_OK;

    r->counts.bytes.len = r->bounds.bytes.len = 0;
    tide_buf_reset(&r->counts.joined);
    tide_buf_reset(&r->bounds.joined);
    if (!read_point(r, &m, data->kind, &p)) {
        *why = m.why;
        return r->counts.joined.failed || r->bounds.joined.failed ? TIDE_ERR_NO_MEMORY
                                                                  : TIDE_ERR_INVALID;
    }
    r->points++;
    if (refuse_incomplete(r, data, &p))
        return TIDE_OK;
    sample = sample_of(r, data, &p);
    if (data->metric.is_delta && !isfinite(tide_value(data->kind == SUM ? p.value : p.sum))) {
        r->sink->refused(r->sink->context, &data->metric, 1,
                         "a data point with delta temporality is not a finite number");
        return TIDE_OK;
    }
    err = note_time(&r->resource, sample.ts_ms);
    if (err == TIDE_OK && p.has_exemplars && data->kind != GAUGE) {
        err = tide__otlp_exemplars(r, record, layouts[data->kind].exemplars, &sample.exemplar_count,
                                   why);
        /* A series accepts them in this order. SDKs send them in that of their reservoirs. */
        tide_sort(r->exemplars, sample.exemplar_count, sizeof(*r->exemplars), tide_exemplar_cmp);
        sample.exemplars = r->exemplars;
    }
    if (err != TIDE_OK)
        return err;
    if (data->kind == GAUGE || data->kind == SUM)
        return tide__otlp_emit(r, &sample);
    if (data->kind == SUMMARY)
        return emit_summary(r, &p, record, &sample, why);
    if (data->kind == HISTOGRAM && !r->options->custom_buckets)
        return emit_histogram(r, &p, &sample);
    err = emit_native(r, &p, data->kind, &sample, &fault);
    if (fault != NULL) {
        r->sink->refused(r->sink->context, &data->metric, 1, fault);
        return TIDE_OK;
    }
    return err;
}
