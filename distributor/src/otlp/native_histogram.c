/* Makes native histograms. Source: Prometheus documentation, "Native Histograms" specification,
 * "OTel exponential histograms". */
#include "reader_private.h"

#include "tide/base/binary.h"
#include "tide/base/mem.h"

#include <math.h>

#define TOO_MANY "it has too many buckets"
/* Bucket indexes that can be stored. */
#define INDEX_MAX (INT64_C(1) << 30)
/* The largest scale that SDKs use. */
#define SCALE_MAX 20

/* Adds a bucket that was sent, and counts it in *total. Empty ones are skipped. */
static enum tide_err add_bucket(struct native *room, int64_t index, uint64_t count, uint64_t *total,
                                const char **why)
{
    struct tide_buckets *buckets = &room->buckets;
    enum tide_err err;

    if (count == 0)
        return TIDE_OK;
    if (index > INDEX_MAX || index < -INDEX_MAX || count > UINT64_MAX - *total) {
        *why = "a bucket is out of range";
        return TIDE_ERR_INVALID;
    }
    if (buckets->count == TIDE_HISTOGRAM_BUCKETS_MAX) {
        *why = TOO_MANY;
        return TIDE_ERR_INVALID;
    }
    *total += count;
    err = tide_mem_grow((void **)&buckets->spans, &room->span_capacity, buckets->span_count + 1u,
                        sizeof(*buckets->spans));
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&buckets->counts, &room->count_capacity, buckets->count + 1u,
                            sizeof(*buckets->counts));
    if (err == TIDE_OK)
        tide_buckets_add(buckets, index, (double)count);
    return err;
}

/* Checks the histogram as remote_write does. */
static enum tide_err check(const struct tide_histogram *h, uint64_t total, uint64_t count,
                           const char **why)
{
    if (tide_histogram_check(h, NULL) != TIDE_OK)
        *why = "its buckets are invalid";
    else if (total > count)
        *why = "its buckets add up to more than its count";
    else if (total < count && !isnan(h->sum))
        *why = "its buckets add up to less than its count";
    return *why == NULL ? TIDE_OK : TIDE_ERR_INVALID;
}

/* Gets the varints of the next field with counts of a message Buckets. That is a packed list or,
 * as the SDK for .NET writes them, a single count. Returns false after the last one. */
static bool next_counts(struct tide_wire *buckets, struct tide_wire *out)
{
    struct tide_slice counts;
    uint32_t tag;

    while (buckets->at < buckets->end && tide_wire_tag(buckets, &tag)) {
        counts.ptr = buckets->at;
        if (tag == TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES) ? !tide_wire_bytes(buckets, &counts)
                                                     : !tide_wire_skip(buckets, tag))
            return false;
        if (TIDE_WIRE_FIELD(tag) == 2) {
            *out =
                tide_wire_of((struct tide_slice){counts.ptr, (size_t)(buckets->at - counts.ptr)});
            return true;
        }
    }
    return false;
}

/* Reads the buckets of one sign. Merges groups of 2^shift of them. */
static enum tide_err read_side(struct native *room, const struct buckets *side, unsigned shift,
                               uint64_t *total, const char **why)
{
    struct tide_wire fields = tide_wire_of(side->record), m;
    int64_t i = side->offset;
    enum tide_err err = TIDE_OK;

    room->buckets.span_count = room->buckets.count = 0;
    while (err == TIDE_OK && next_counts(&fields, &m)) {
        for (; m.at < m.end && err == TIDE_OK; i++) {
            uint64_t count;

            if (!tide_wire_uvarint(&m, &count)) {
                *why = m.why;
                return TIDE_ERR_INVALID;
            }
            /* Bucket i of OTLP has the upper bound of Prometheus' bucket i + 1. Shifting rounds
             * down, also below 0. */
            err = add_bucket(room, (i >> shift) + 1, count, total, why);
        }
    }
    return err;
}

enum tide_err tide__otlp_exponential(struct native rooms[2], const struct exponential *sent,
                                     uint64_t count, struct tide_histogram *h, const char **why)
{
    const int64_t scale = sent->scale;
    const unsigned shift =
        scale > TIDE_HISTOGRAM_SCHEMA_MAX ? (unsigned)(scale - TIDE_HISTOGRAM_SCHEMA_MAX) : 0;
    uint64_t total = sent->zero_count;
    enum tide_err err;

    if (scale < TIDE_HISTOGRAM_SCHEMA_MIN || scale > SCALE_MAX) {
        *why = "its scale is out of range: -4 to 20 are accepted";
        return TIDE_ERR_INVALID;
    }
    if (!(sent->zero_threshold >= 0) || isinf(sent->zero_threshold)) {
        *why = "its zero threshold is negative or not a finite number";
        return TIDE_ERR_INVALID;
    }
    err = read_side(&rooms[0], &sent->positive, shift, &total, why);
    if (err == TIDE_OK)
        err = read_side(&rooms[1], &sent->negative, shift, &total, why);
    if (err != TIDE_OK)
        return err;
    h->schema = (int32_t)(scale - shift);
    h->zero_threshold = sent->zero_threshold + 0.0; /* -0 becomes 0. */
    h->zero_count = (double)sent->zero_count;
    h->positive_spans = rooms[0].buckets.spans;
    h->positive_span_count = rooms[0].buckets.span_count;
    h->positive = rooms[0].buckets.counts;
    h->positive_count = rooms[0].buckets.count;
    h->negative_spans = rooms[1].buckets.spans;
    h->negative_span_count = rooms[1].buckets.span_count;
    h->negative = rooms[1].buckets.counts;
    h->negative_count = rooms[1].buckets.count;
    return check(h, total, count, why);
}

enum tide_err tide__otlp_custom(struct native *room, struct tide_slice bounds,
                                struct tide_slice counts, uint64_t count, struct tide_histogram *h,
                                const char **why)
{
    const size_t bound_count = bounds.len / 8, bucket_count = counts.len / 8;
    uint64_t total = 0;
    enum tide_err err;

    if (bound_count > TIDE_HISTOGRAM_BUCKETS_MAX || bucket_count > bound_count + 1) {
        *why = bucket_count > bound_count + 1 ? "it has more buckets than bounds" : TOO_MANY;
        return TIDE_ERR_INVALID;
    }
    room->buckets.span_count = room->buckets.count = 0;
    err = tide_mem_grow((void **)&room->bounds, &room->bound_capacity, bound_count + 1,
                        sizeof(*room->bounds));
    for (size_t i = 0; i < bound_count && err == TIDE_OK; i++)
        room->bounds[i] = tide_value(tide_load_le64(bounds.ptr + 8 * i));
    for (size_t i = 0; i < bucket_count && err == TIDE_OK; i++)
        err = add_bucket(room, (int64_t)i, tide_load_le64(counts.ptr + 8 * i), &total, why);
    /* A histogram may consist of a count and a sum only. */
    if (err == TIDE_OK && bucket_count == 0)
        err = add_bucket(room, (int64_t)bound_count, count, &total, why);
    if (err != TIDE_OK)
        return err;
    h->schema = TIDE_HISTOGRAM_SCHEMA_CUSTOM;
    h->positive_spans = room->buckets.spans;
    h->positive_span_count = room->buckets.span_count;
    h->positive = room->buckets.counts;
    h->positive_count = room->buckets.count;
    h->custom_values = room->bounds;
    h->custom_count = (uint32_t)bound_count;
    return check(h, total, count, why);
}
