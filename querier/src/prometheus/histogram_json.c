/* Writes native histograms in responses. Source: Prometheus 3 documentation, querying/api, "Native
 * histograms". */
#include "querier_private.h"

/* A bucket in a response. */
struct bucket {
    double lower;
    double upper;
    bool lower_inclusive;
    bool upper_inclusive;
    double count;
};

/* Writes the buckets. A number says which bounds belong to a bucket: 0, the upper one; 1, the lower
 * one; 2, none; 3, both. Without buckets there is no key. */
static void write_bucket(struct tide_json *json, const struct bucket *b, bool *any)
{
    if (b->count == 0)
        return;
    if (!*any) {
        tide_json_field_array(json, "buckets");
        *any = true;
    }
    tide_json_array_begin(json);
    tide_json_u64(json,
                  b->lower_inclusive ? (b->upper_inclusive ? 3 : 1) : (b->upper_inclusive ? 0 : 2));
    tide_json_value(json, b->lower);
    tide_json_value(json, b->upper);
    tide_json_value(json, b->count);
    tide_json_array_end(json);
}

static void write_positive(struct tide_json *json, const struct tide_histogram *h, bool *any)
{
    int64_t index = 0;
    uint32_t at = 0;

    for (uint32_t i = 0; i < h->positive_span_count; i++) {
        index += h->positive_spans[i].offset;
        for (uint32_t k = 0; k < h->positive_spans[i].length; k++, index++) {
            struct bucket b = {.lower = tide_histogram_bound(h, index - 1),
                               .upper = tide_histogram_bound(h, index),
                               .count = h->positive[at++]};

            b.lower_inclusive = tide_histogram_is_custom(h) ? index == 0 : false;
            b.upper_inclusive = tide_histogram_is_custom(h) || b.upper > 0;
            if (!tide_histogram_is_custom(h) &&
                b.lower < h->zero_threshold) /* The zero bucket holds the rest. */
                b.lower = h->zero_threshold;
            write_bucket(json, &b, any);
        }
    }
}

/* From the farthest from zero on, so that bounds rise over all buckets. */
static void write_negative(struct tide_json *json, const struct tide_histogram *h, bool *any)
{
    int64_t index = 0;
    uint32_t at = h->negative_count;

    for (uint32_t i = 0; i < h->negative_span_count; i++)
        index += (int64_t)h->negative_spans[i].offset + h->negative_spans[i].length;
    for (uint32_t i = h->negative_span_count; i-- > 0; index -= h->negative_spans[i].offset) {
        for (uint32_t k = 0; k < h->negative_spans[i].length; k++) {
            struct bucket b;

            index--;
            at--;
            b = (struct bucket){.lower = -tide_histogram_bound(h, index),
                                .upper = -tide_histogram_bound(h, index - 1),
                                .count = h->negative[at]};
            b.lower_inclusive = b.lower < 0;
            if (b.upper > -h->zero_threshold)
                b.upper = -h->zero_threshold;
            write_bucket(json, &b, any);
        }
    }
}

void tide__json_histogram(struct tide_json *json, int64_t ts_ms, const struct tide_histogram *h)
{
    const struct bucket zero = {-h->zero_threshold, h->zero_threshold, true, true, h->zero_count};
    bool any = false;

    tide_json_array_begin(json);
    tide_json_timestamp(json, ts_ms);
    tide_json_object_begin(json);
    tide_json_key_str(json, "count");
    tide_json_value(json, h->count);
    tide_json_key_str(json, "sum");
    tide_json_value(json, h->sum);
    if (!tide_histogram_is_custom(h)) {
        write_negative(json, h, &any);
        if (h->zero_count > 0)
            write_bucket(json, &zero, &any);
    }
    write_positive(json, h, &any);
    if (any)
        tide_json_array_end(json);
    tide_json_object_end(json);
    tide_json_array_end(json);
}
