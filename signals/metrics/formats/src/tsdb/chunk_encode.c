/* Encodes samples as chunks of Prometheus' TSDB. */
#include "chunk_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <math.h>

/* A chunk of histograms of this size takes no more samples. */
#define CHUNK_BYTES 16384u

/* ---- Bits ---- */

/* Writes bits, most significant first. */
struct bits {
    struct tide_buf *out;
    uint64_t pending; /* The lower `count` bits have not been written yet. */
    unsigned count;   /* Below 8 between calls. */
};

static void put_bits(struct bits *bits, uint64_t v, unsigned count)
{
    while (count > 0) {
        const unsigned room = 8 - bits->count;
        const unsigned n = count < room ? count : room;

        TIDE_ASSERT(n <= 8);
        bits->pending = (bits->pending << n) | ((v >> (count - n)) & ((1u << n) - 1));
        bits->count += n;
        count -= n;
        if (bits->count == 8) {
            tide_buf_byte(bits->out, (uint8_t)bits->pending);
            bits->pending = 0;
            bits->count = 0;
        }
    }
}

static void put_uvarint(struct bits *bits, uint64_t v)
{
    for (; v >= 0x80; v >>= 7)
        put_bits(bits, (v & 0x7f) | 0x80, 8);
    put_bits(bits, v, 8);
}

static bool fits(int64_t v, unsigned bits)
{
    const int64_t half = (int64_t)1 << (bits - 1);

    return -(half - 1) <= v && v <= half;
}

/* Writes by how much the distance between timestamps changed. */
static void put_change(struct bits *bits, int64_t change)
{
    if (change == 0) {
        put_bits(bits, 0, 1);
    } else if (fits(change, 14)) {
        put_bits(bits, 2, 2);
        put_bits(bits, (uint64_t)change, 14);
    } else if (fits(change, 17)) {
        put_bits(bits, 6, 3);
        put_bits(bits, (uint64_t)change, 17);
    } else if (fits(change, 20)) {
        put_bits(bits, 14, 4);
        put_bits(bits, (uint64_t)change, 20);
    } else {
        put_bits(bits, 15, 4);
        put_bits(bits, (uint64_t)change, 64);
    }
}

static unsigned leading_zeros(uint64_t v) /* v must not be 0. */
{
    unsigned n = 0;

    for (uint64_t bit = (uint64_t)1 << 63; (v & bit) == 0; bit >>= 1)
        n++;
    return n;
}

static unsigned trailing_zeros(uint64_t v) /* v must not be 0. */
{
    unsigned n = 0;

    for (; (v & 1) == 0; v >>= 1)
        n++;
    return n;
}

/* Position of the bits that differed last. */
struct window {
    bool set;
    unsigned leading;
    unsigned trailing;
};

static void put_value(struct bits *bits, struct window *window, uint64_t before, uint64_t value)
{
    const uint64_t changed = before ^ value;
    unsigned leading, trailing, width;

    if (changed == 0) {
        put_bits(bits, 0, 1);
        return;
    }
    put_bits(bits, 1, 1);
    leading = leading_zeros(changed);
    trailing = trailing_zeros(changed);
    if (leading > 31) /* The field has five bits. */
        leading = 31;
    if (window->set && leading >= window->leading && trailing >= window->trailing) {
        put_bits(bits, 0, 1);
    } else {
        *window = (struct window){true, leading, trailing};
        width = 64 - leading - trailing;
        put_bits(bits, 1, 1);
        put_bits(bits, leading, 5);
        put_bits(bits, width & 63, 6); /* 64 does not fit into six bits, so it is written as 0. */
    }
    put_bits(bits, changed >> window->trailing, 64 - window->leading - window->trailing);
}

/* Fills the last byte with zeros. */
static void put_padding(struct bits *bits)
{
    if (bits->count > 0)
        put_bits(bits, 0, 8 - bits->count);
}

/* ---- XOR ---- */

static void encode_floats(const int64_t *times_ms, const double *values, size_t count,
                          struct tide_buf *out)
{
    struct bits bits = {.out = out};
    struct window window = {.set = false};
    uint64_t distance = 0;

    put_bits(&bits, count, 16);
    for (size_t i = 0; i < count; i++) {
        const uint64_t time = (uint64_t)times_ms[i];

        if (i == 0) {
            /* Zigzag. */
            put_uvarint(&bits, (time << 1) ^ (times_ms[0] < 0 ? UINT64_MAX : 0));
            put_bits(&bits, tide_value_bits(values[0]), 64);
            continue;
        }
        if (i == 1)
            put_uvarint(&bits, time - (uint64_t)times_ms[0]);
        else
            put_change(&bits, (int64_t)(time - (uint64_t)times_ms[i - 1] - distance));
        distance = time - (uint64_t)times_ms[i - 1];
        put_value(&bits, &window, tide_value_bits(values[i - 1]), tide_value_bits(values[i]));
    }
    put_padding(&bits);
}

/* ---- Histograms ---- */

static void put_varbit(struct bits *bits, uint64_t v, size_t width)
{
    if (width == TSDB_NUMBER_WIDTHS) {
        put_bits(bits, 0xff, 8);
        put_bits(bits, v, 64);
        return;
    }
    put_bits(bits, ((uint64_t)1 << (width + 2)) - 2, (unsigned)width + 2);
    put_bits(bits, v, tide__tsdb_number_widths[width]);
}

static void put_varbit_int(struct bits *bits, int64_t v)
{
    size_t width = 0;

    if (v == 0) {
        put_bits(bits, 0, 1);
        return;
    }
    while (width < TSDB_NUMBER_WIDTHS && !fits(v, tide__tsdb_number_widths[width]))
        width++;
    put_varbit(bits, (uint64_t)v, width);
}

static void put_varbit_uint(struct bits *bits, uint64_t v)
{
    size_t width = 0;

    if (v == 0) {
        put_bits(bits, 0, 1);
        return;
    }
    while (width < TSDB_NUMBER_WIDTHS && v >> tide__tsdb_number_widths[width] != 0)
        width++;
    put_varbit(bits, v, width);
}

static void put_zero_threshold(struct bits *bits, double threshold)
{
    int exponent;

    if (threshold == 0) {
        put_bits(bits, 0, 8);
    } else if (frexp(threshold, &exponent) == 0.5 && exponent >= -242 && exponent <= 11) {
        put_bits(bits, (uint64_t)((int64_t)exponent + TSDB_THRESHOLD_BIAS), 8);
    } else {
        put_bits(bits, 255, 8);
        put_bits(bits, tide_value_bits(threshold), 64);
    }
}

/* Writes a custom bound. Most are written by people and have at most three decimals, so an integer
 * of thousandths restores them exactly. */
static void put_bound(struct bits *bits, double bound)
{
    const double thousandths = bound * 1000;

    if (thousandths >= 0 && thousandths <= 33554430) {
        const uint64_t whole = (uint64_t)round(thousandths);

        if ((double)whole / 1000 == bound && (bound != 0 || !signbit(bound))) {
            put_varbit_uint(bits, whole + 1);
            return;
        }
    }
    put_bits(bits, 0, 1);
    put_bits(bits, tide_value_bits(bound), 64);
}

static void put_spans(struct bits *bits, const struct tide_bucket_span *spans, uint32_t count)
{
    put_varbit_uint(bits, count);
    for (uint32_t i = 0; i < count; i++) {
        put_varbit_uint(bits, spans[i].length);
        put_varbit_int(bits, spans[i].offset);
    }
}

static void put_layout(struct bits *bits, const struct tide_histogram *h)
{
    put_zero_threshold(bits, h->zero_threshold);
    put_varbit_int(bits, h->schema);
    put_spans(bits, h->positive_spans, h->positive_span_count);
    put_spans(bits, h->negative_spans, h->negative_span_count);
    if (h->schema != TIDE_HISTOGRAM_SCHEMA_CUSTOM)
        return;
    put_varbit_uint(bits, h->custom_count);
    for (uint32_t i = 0; i < h->custom_count; i++)
        put_bound(bits, h->custom_values[i]);
}

static bool is_integer(const struct tide_histogram *h)
{
    return tide_histogram_are_integers(&h->count, 1) &&
           tide_histogram_are_integers(&h->zero_count, 1) &&
           tide_histogram_are_integers(h->positive, h->positive_count) &&
           tide_histogram_are_integers(h->negative, h->negative_count);
}

static bool same_layout(const struct tide_histogram *a, const struct tide_histogram *b)
{
    if (a->schema != b->schema ||
        tide_value_bits(a->zero_threshold) != tide_value_bits(b->zero_threshold) ||
        a->custom_count != b->custom_count)
        return false;
    for (uint32_t i = 0; i < a->custom_count; i++)
        if (tide_value_bits(a->custom_values[i]) != tide_value_bits(b->custom_values[i]))
            return false;
    return tide_bucket_spans_eq(a->positive_spans, a->positive_span_count, b->positive_spans,
                                b->positive_span_count) &&
           tide_bucket_spans_eq(a->negative_spans, a->negative_span_count, b->negative_spans,
                                b->negative_span_count);
}

static bool any_less(const double *a, const double *b, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (a[i] < b[i])
            return true;
    return false;
}

/* Returns whether a count fell. If the layouts differ, only the total is compared, as in
 * Prometheus. */
static bool went_down(const struct tide_histogram *before, const struct tide_histogram *h)
{
    return h->count < before->count ||
           (same_layout(before, h) && (h->zero_count < before->zero_count ||
                                       any_less(h->positive, before->positive, h->positive_count) ||
                                       any_less(h->negative, before->negative, h->negative_count)));
}

bool tide__histogram_shows_reset(const struct tide_histogram *before,
                                 const struct tide_histogram *h)
{
    return before != NULL && before->reset != TIDE_RESET_GAUGE && h->reset != TIDE_RESET_GAUGE &&
           !tide_histogram_is_stale(before) && !tide_histogram_is_stale(h) && went_down(before, h);
}

/* Returns whether h can follow before in the same chunk. All histograms of a chunk share one layout
 * and have no reset between them. Stale markers have no layout, so they get a chunk of their
 * own. */
static bool may_follow(const struct tide_histogram *before, const struct tide_histogram *h,
                       bool integers)
{
    if (tide_histogram_is_stale(before) || tide_histogram_is_stale(h) || !same_layout(before, h) ||
        (before->reset == TIDE_RESET_GAUGE) != (h->reset == TIDE_RESET_GAUGE) ||
        is_integer(h) != integers || h->reset == TIDE_RESET_YES)
        return false;
    return h->reset == TIDE_RESET_GAUGE || !went_down(before, h);
}

/* Returns the flags that say whether there was a reset before the chunk. */
static uint64_t flags_of(const struct tide_histogram *before, const struct tide_histogram *h)
{
    static const uint8_t flags[] = {[TIDE_RESET_UNKNOWN] = 0,
                                    [TIDE_RESET_YES] = TSDB_RESET_YES,
                                    [TIDE_RESET_NO] = TSDB_RESET_NO,
                                    [TIDE_RESET_GAUGE] = TSDB_RESET_GAUGE};

    if (tide_histogram_is_stale(h))
        return 0;
    if (h->reset != TIDE_RESET_GAUGE && tide__histogram_shows_reset(before, h))
        return TSDB_RESET_YES;
    return flags[h->reset];
}

/* State while encoding a chunk: the current histogram and the two before it, or NULL. */
struct histogram_bits {
    struct bits bits;
    const struct tide_histogram *h;
    const struct tide_histogram *before;
    const struct tide_histogram *before2;
    struct window sum;
    struct window *windows; /* For float counts: of the count, the zero count and each bucket. */
};

/* Writes an integer: the first as it is, the second as difference, later ones as change of that
 * difference. */
static void put_integer(struct histogram_bits *b, int64_t v, int64_t before, int64_t before2)
{
    put_varbit_int(&b->bits, b->before == NULL    ? v
                             : b->before2 == NULL ? v - before
                                                  : (v - before) - (before - before2));
}

/* Returns the difference of a bucket to the previous one. */
static int64_t bucket_delta(const double *buckets, uint32_t i)
{
    return (int64_t)buckets[i] - (i == 0 ? 0 : (int64_t)buckets[i - 1]);
}

static void put_integer_buckets(struct histogram_bits *b, const double *now, const double *before,
                                const double *before2, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        put_integer(b, bucket_delta(now, i), before == NULL ? 0 : bucket_delta(before, i),
                    before2 == NULL ? 0 : bucket_delta(before2, i));
}

static void put_float(struct histogram_bits *b, struct window *window, double v, double before)
{
    if (b->before == NULL)
        put_bits(&b->bits, tide_value_bits(v), 64);
    else
        put_value(&b->bits, window, tide_value_bits(before), tide_value_bits(v));
}

static void put_sum(struct histogram_bits *b)
{
    put_float(b, &b->sum, b->h->sum, b->before == NULL ? 0 : b->before->sum);
}

static void put_integers(struct histogram_bits *b)
{
    static const struct tide_histogram none;
    const struct tide_histogram *h = b->h;
    const struct tide_histogram *before = b->before == NULL ? &none : b->before;
    const struct tide_histogram *before2 = b->before2 == NULL ? &none : b->before2;

    if (b->before == NULL) {
        put_varbit_uint(&b->bits, (uint64_t)h->count);
        put_varbit_uint(&b->bits, (uint64_t)h->zero_count);
    } else {
        put_integer(b, (int64_t)h->count, (int64_t)before->count, (int64_t)before2->count);
        put_integer(b, (int64_t)h->zero_count, (int64_t)before->zero_count,
                    (int64_t)before2->zero_count);
    }
    put_sum(b);
    put_integer_buckets(b, h->positive, before->positive, before2->positive, h->positive_count);
    put_integer_buckets(b, h->negative, before->negative, before2->negative, h->negative_count);
}

static void put_floats(struct histogram_bits *b)
{
    static const struct tide_histogram none;
    const struct tide_histogram *h = b->h;
    const struct tide_histogram *before = b->before == NULL ? &none : b->before;
    struct window *window = b->windows;

    put_float(b, window++, h->count, before->count);
    put_float(b, window++, h->zero_count, before->zero_count);
    put_sum(b);
    for (uint32_t i = 0; i < h->positive_count; i++)
        put_float(b, window++, h->positive[i], b->before == NULL ? 0 : before->positive[i]);
    for (uint32_t i = 0; i < h->negative_count; i++)
        put_float(b, window++, h->negative[i], b->before == NULL ? 0 : before->negative[i]);
}

/* Appends a chunk with the first of count histograms, as many as fit; stops at a NULL. Returns how
 * many it took. */
static size_t encode_histograms(const int64_t *times_ms,
                                const struct tide_histogram *const *histograms, size_t count,
                                const struct tide_histogram *before, bool *integers,
                                struct tide_buf *out)
{
    const struct tide_histogram marker = {.sum = histograms[0]->sum};
    const bool is_stale = tide_histogram_is_stale(histograms[0]);
    const struct tide_histogram *first = is_stale ? &marker : histograms[0];
    const size_t start = out->len;
    struct histogram_bits b = {.bits = {.out = out}};
    size_t n = 0;

    *integers = is_stale || is_integer(first);
    if (!*integers) {
        b.windows = tide_mem_array((size_t)2 + first->positive_count + first->negative_count,
                                   sizeof(*b.windows));
        if (b.windows == NULL) {
            out->failed = true;
            return count;
        }
    }
    put_bits(&b.bits, 0, 16); /* Number of samples, filled in at the end. */
    put_bits(&b.bits, flags_of(before, first), 8);
    put_layout(&b.bits, first);
    do {
        const int64_t step = n == 0 ? times_ms[0] : times_ms[n] - times_ms[n - 1];

        put_varbit_int(&b.bits, n < 2 ? step : step - (times_ms[n - 1] - times_ms[n - 2]));
        b.h = n == 0 ? first : histograms[n];
        if (*integers)
            put_integers(&b);
        else
            put_floats(&b);
        b.before2 = b.before;
        b.before = b.h;
        n++;
    } while (n < count && n < TIDE_TSDB_CHUNK_SAMPLES_MAX && out->len - start < CHUNK_BYTES &&
             histograms[n] != NULL && may_follow(histograms[n - 1], histograms[n], *integers));
    put_padding(&b.bits);
    tide_mem_free(b.windows);
    if (!out->failed) {
        out->ptr[start] = (uint8_t)(n >> 8);
        out->ptr[start + 1] = (uint8_t)n;
    }
    return n;
}

size_t tide_tsdb_chunk_encode(const struct tide_series_samples *samples, size_t first,
                              enum tide_tsdb_encoding *encoding, struct tide_buf *out)
{
    const struct tide_histogram *const *histograms = samples->histograms;
    const int64_t *times_ms = samples->times_ms + first;
    const size_t left = samples->count - first;
    size_t n = 0;
    bool integers;

    TIDE_ASSERT(first < samples->count);
    if (histograms != NULL && histograms[first] != NULL) {
        n = encode_histograms(times_ms, histograms + first, left,
                              first == 0 ? NULL : histograms[first - 1], &integers, out);
        *encoding = integers ? TIDE_TSDB_HISTOGRAM : TIDE_TSDB_FLOAT_HISTOGRAM;
        return n;
    }
    while (n < TIDE_TSDB_CHUNK_SAMPLES_MAX && n < left &&
           (histograms == NULL || histograms[first + n] == NULL))
        n++;
    encode_floats(times_ms, samples->values + first, n, out);
    *encoding = TIDE_TSDB_XOR;
    return n;
}
