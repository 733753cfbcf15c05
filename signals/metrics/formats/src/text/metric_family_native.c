/* The native buckets of a message Histogram. */
#include "metric_family_private.h"

#include "tide/base/integer.h"

#include <math.h>

/* The finest schema of the specification. */
#define SCHEMA_FINEST 52

/* The fields of the negative side. Those of the positive one follow in the same order. */
enum { SPANS = 9, DELTAS, COUNTS, SIDE_FIELDS = 3 };
/* The field of each classic bucket. */
enum { CLASSIC_BUCKET = 3 };

static void add_count(struct tide__native_side *side, bool is_delta, uint64_t bits)
{
    double count = tide_value(bits);

    if (is_delta) {
        side->last = tide_wrapping_add(side->last, tide_unzigzag(bits));
        count = (double)side->last;
    }
    side->total += count;
    tide_buf_add(&side->counts, &count, sizeof(count));
}

static bool is_full(const struct tide__native_side *side)
{
    return side->counts.len / sizeof(double) > TIDE_HISTOGRAM_BUCKETS_MAX ||
           side->spans.len / sizeof(struct tide_bucket_span) > TIDE_HISTOGRAM_BUCKETS_MAX;
}

/* Returns what is wrong, or NULL. */
static const char *read_side(struct tide__native_side *side, const struct field *f, uint32_t tag)
{
    struct tide_wire w = tide_wire_of(f->bytes);
    struct tide_bucket_span span = {0, 0};
    uint64_t bits = 0;

    if (tag == NUMBER(DELTAS) || tag == DOUBLE(COUNTS)) {
        add_count(side, tag == NUMBER(DELTAS), f->bits);
    } else if (tag == BYTES(DELTAS) || tag == BYTES(COUNTS)) {
        while (w.at < w.end && !is_full(side) &&
               (tag == BYTES(DELTAS) ? tide_wire_uvarint(&w, &bits) : tide_wire_fixed64(&w, &bits)))
            add_count(side, tag == BYTES(DELTAS), bits);
    } else if (tag == BYTES(SPANS)) {
        for (struct field part = {0}; next_field(&w, &part);) {
            if (part.tag == NUMBER(1))
                span.offset = (int32_t)tide_unzigzag(part.bits);
            else if (part.tag == NUMBER(2))
                span.length = (uint32_t)part.bits;
        }
        tide_buf_add(&side->spans, &span, sizeof(span));
    }
    return is_full(side) ? "a native histogram has too many buckets" : w.why;
}

static bool is_valid(struct tide_histogram h, bool has_floats, double in_buckets)
{
    if (h.schema < TIDE_HISTOGRAM_SCHEMA_MIN || h.schema > SCHEMA_FINEST)
        return false;
    h.schema = 0; /* The receiver reduces one that is too fine. */
    if (!has_floats && h.count <= (double)TIDE_HISTOGRAM_INTEGER_MAX &&
        (isnan(h.sum) ? in_buckets > h.count : in_buckets != h.count))
        return false;
    return tide_histogram_check(&h, NULL) == TIDE_OK;
}

bool tide__family_histogram_is_only_native(struct tide_slice message)
{
    struct tide_wire w = tide_wire_of(message);
    bool has_spans = false;

    for (struct field f = {0}; next_field(&w, &f);) {
        if (f.tag == BYTES(CLASSIC_BUCKET))
            return false;
        has_spans |= f.tag == BYTES(SPANS) || f.tag == BYTES(SPANS + SIDE_FIELDS);
    }
    return has_spans;
}

enum tide_err tide__family_histogram_read(struct tide_slice message,
                                          struct tide__native_side sides[2],
                                          struct tide_histogram *h, const char **why)
{
    struct tide_wire w = tide_wire_of(message);
    bool has_floats = false;

    *h = (struct tide_histogram){.schema = 0};
    for (struct tide__native_side *side = sides; side < sides + 2; side++) {
        side->spans.len = side->counts.len = 0;
        side->last = 0;
        side->total = 0;
    }
    for (struct field f = {0}; w.why == NULL && next_field(&w, &f);) {
        const uint32_t side = (TIDE_WIRE_FIELD(f.tag) - SPANS) / SIDE_FIELDS;

        if (side < 2) {
            w.why = read_side(&sides[side], &f, f.tag - TIDE_WIRE_TAG(side * SIDE_FIELDS, 0));
        } else if ((f.tag == NUMBER(1) || f.tag == NUMBER(7)) && !has_floats) {
            *(f.tag == NUMBER(1) ? &h->count : &h->zero_count) = (double)f.bits;
        } else if ((f.tag == DOUBLE(4) || f.tag == DOUBLE(8)) && tide_value(f.bits) > 0) {
            *(f.tag == DOUBLE(4) ? &h->count : &h->zero_count) = tide_value(f.bits);
            has_floats = true;
        } else if (f.tag == DOUBLE(2) || f.tag == DOUBLE(6)) {
            *(f.tag == DOUBLE(2) ? &h->sum : &h->zero_threshold) = tide_value(f.bits);
        } else if (f.tag == NUMBER(5)) {
            h->schema = (int32_t)tide_unzigzag(f.bits);
        }
    }
    if (sides[0].spans.failed || sides[0].counts.failed || sides[1].spans.failed ||
        sides[1].counts.failed)
        return TIDE_ERR_NO_MEMORY;
    h->negative_spans = (const void *)sides[0].spans.ptr;
    h->negative_span_count = (uint32_t)(sides[0].spans.len / sizeof(*h->negative_spans));
    h->negative = (const void *)sides[0].counts.ptr;
    h->negative_count = (uint32_t)(sides[0].counts.len / sizeof(*h->negative));
    h->positive_spans = (const void *)sides[1].spans.ptr;
    h->positive_span_count = (uint32_t)(sides[1].spans.len / sizeof(*h->positive_spans));
    h->positive = (const void *)sides[1].counts.ptr;
    h->positive_count = (uint32_t)(sides[1].counts.len / sizeof(*h->positive));
    if (isnan(h->sum)) /* A target cannot send a stale marker. */
        h->sum = tide_value(TIDE_NAN_BITS);
    if (w.why == NULL && h->positive_span_count + h->negative_span_count == 0 &&
        h->zero_threshold == 0 && h->zero_count == 0)
        return TIDE_END;
    if (w.why == NULL && !is_valid(*h, has_floats, sides[0].total + sides[1].total + h->zero_count))
        w.why = "the schema, spans and counts of a native histogram do not fit together";
    *why = w.why;
    return w.why == NULL ? TIDE_OK : TIDE_ERR_CORRUPT;
}
