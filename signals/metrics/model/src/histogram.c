/* Checks, copies and encodes native histograms (docs/format/histogram.md). */
#include "tide/model/histogram.h"

#include "tide/base/binary.h"
#include "tide/model/sample.h"

#include <inttypes.h>
#include <math.h>

/* Far more than any double needs (about 2^19 at the finest schema), and sums of indexes still
 * fit. */
#define INDEX_MAX (INT64_C(1) << 30)

/* The size of TIDE_HISTOGRAM_INTEGER_MAX as a uvarint, and that of a double. */
#define COUNT_BYTES_MAX ((size_t)8)

enum flag {
    FLAG_RESET = 3, /* Two bits with the value of enum tide_counter_reset. */
    FLAG_STALE = 4, /* Nothing follows, and no other flag is set. */
    FLAG_INTEGERS = 8
};

static bool is_schema(int64_t schema)
{
    return schema == TIDE_HISTOGRAM_SCHEMA_CUSTOM ||
           (schema >= TIDE_HISTOGRAM_SCHEMA_MIN && schema <= TIDE_HISTOGRAM_SCHEMA_MAX);
}

bool tide_histogram_is_stale(const struct tide_histogram *h)
{
    return tide_value_is_stale(h->sum);
}

/* ---- Shape: rules that decoding and checking share ---- */

/* Position while walking through the spans. */
struct walk {
    int64_t next; /* Index after the last bucket so far. */
    uint32_t buckets;
    uint32_t spans;
};

/* Consumes the next span. Returns what is wrong with it, or NULL. */
static const char *walk_span(struct walk *w, const struct tide_histogram *h,
                             const struct tide_bucket_span *span)
{
    if (span->offset < 0 && (w->spans > 0 || tide_histogram_is_custom(h)))
        return "a span has a negative offset";
    if (span->length > TIDE_HISTOGRAM_BUCKETS_MAX - w->buckets)
        return "it has too many buckets";
    w->next += (int64_t)span->offset + span->length;
    w->buckets += span->length;
    w->spans++;
    if (span->offset < -INDEX_MAX || w->next > INDEX_MAX)
        return "a bucket index is out of range";
    if (tide_histogram_is_custom(h) && w->next > (int64_t)h->custom_count + 1)
        return "it has fewer custom bounds than buckets";
    return NULL;
}

/* Checks a custom bound against the previous one. Returns what is wrong with it, or NULL. */
static const char *check_bound(double before, double bound)
{
    if (isnan(bound))
        return "a custom bound is NaN";
    if (bound <= before)
        return "custom bounds are not strictly increasing";
    if (isinf(bound) && bound > 0)
        return "the last custom bound is +Inf";
    return NULL;
}

/* ---- Check ---- */

static const char *check_spans(const struct tide_histogram *h, const struct tide_bucket_span *spans,
                               uint32_t span_count, uint32_t bucket_count)
{
    struct walk w = {0};

    for (uint32_t i = 0; i < span_count; i++) {
        const char *why = walk_span(&w, h, &spans[i]);

        if (why != NULL)
            return why;
    }
    return w.buckets == bucket_count ? NULL : "its spans do not add up to its number of buckets";
}

static const char *check_counts(const double *counts, uint32_t count)
{
    uint64_t bits = 0;

    for (uint32_t i = 0; i < count; i++)
        bits |= tide_value_bits(counts[i]);
    for (uint32_t i = 0; bits >> 63 != 0 && i < count; i++)
        if (counts[i] < 0)
            return "a bucket has a negative count";
    return NULL;
}

static const char *check_custom(const struct tide_histogram *h)
{
    if (h->zero_count != 0 || h->zero_threshold != 0)
        return "custom buckets must not have a zero bucket";
    if (h->negative_span_count > 0 || h->negative_count > 0)
        return "custom buckets must not have negative buckets";
    if (h->custom_count > TIDE_HISTOGRAM_BUCKETS_MAX)
        return "it has too many custom bounds";
    for (uint32_t i = 0; i < h->custom_count; i++) {
        const char *why;

        if (i == 0 && isinf(h->custom_values[0]) && h->custom_values[0] < 0)
            continue; /* Allowed: then the first bucket holds only -Inf. */
        why = check_bound(i == 0 ? -INFINITY : h->custom_values[i - 1], h->custom_values[i]);
        if (why != NULL)
            return why;
    }
    return NULL;
}

static const char *check_exponential(const struct tide_histogram *h)
{
    const char *why;

    if (h->custom_count > 0)
        return "custom bounds with an exponential schema";
    if (isnan(h->zero_threshold) || h->zero_threshold < 0)
        return "its zero threshold is negative or NaN";
    if (h->zero_count < 0)
        return "its zero bucket has a negative count";
    if (h->negative_count > TIDE_HISTOGRAM_BUCKETS_MAX - h->positive_count)
        return "it has too many buckets";
    why = check_spans(h, h->negative_spans, h->negative_span_count, h->negative_count);
    return why != NULL ? why : check_counts(h->negative, h->negative_count);
}

enum tide_err tide_histogram_check(const struct tide_histogram *h, struct tide_diag *diag)
{
    const char *why = NULL;

    if (tide_histogram_is_stale(h))
        return TIDE_OK;
    if (!is_schema(h->schema))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "histogram: its schema %" PRId32 " is unknown",
                             h->schema);
    if (h->count < 0)
        why = "its count is negative";
    else if (h->positive_span_count > TIDE_HISTOGRAM_BUCKETS_MAX ||
             h->negative_span_count > TIDE_HISTOGRAM_BUCKETS_MAX)
        why = "it has too many spans";
    else if (h->positive_count > TIDE_HISTOGRAM_BUCKETS_MAX)
        why = "it has too many buckets";
    if (why == NULL)
        why = tide_histogram_is_custom(h) ? check_custom(h) : check_exponential(h);
    if (why == NULL)
        why = check_spans(h, h->positive_spans, h->positive_span_count, h->positive_count);
    if (why == NULL)
        why = check_counts(h->positive, h->positive_count);
    return why == NULL ? TIDE_OK : tide_diag_err(diag, TIDE_ERR_INVALID, "histogram: %s", why);
}

/* ---- Equality ---- */

static bool same_bits(double a, double b)
{
    return tide_value_bits(a) == tide_value_bits(b);
}

static bool same_values(const double *a, uint32_t a_count, const double *b, uint32_t b_count)
{
    return a_count == b_count && (a_count == 0 || memcmp(a, b, a_count * sizeof(*a)) == 0);
}

bool tide_bucket_spans_eq(const struct tide_bucket_span *a, uint32_t a_count,
                          const struct tide_bucket_span *b, uint32_t b_count)
{
    if (a_count != b_count)
        return false;
    for (uint32_t i = 0; i < a_count; i++)
        if (a[i].offset != b[i].offset || a[i].length != b[i].length)
            return false;
    return true;
}

bool tide_histogram_bounds_eq(const struct tide_histogram *a, const struct tide_histogram *b)
{
    if (a->schema != b->schema)
        return false;
    return tide_histogram_is_custom(a)
               ? same_values(a->custom_values, a->custom_count, b->custom_values, b->custom_count)
               : same_bits(a->zero_threshold, b->zero_threshold);
}

bool tide_histogram_spans_eq(const struct tide_histogram *a, const struct tide_histogram *b)
{
    return tide_bucket_spans_eq(a->positive_spans, a->positive_span_count, b->positive_spans,
                                b->positive_span_count) &&
           tide_bucket_spans_eq(a->negative_spans, a->negative_span_count, b->negative_spans,
                                b->negative_span_count);
}

bool tide_histogram_eq(const struct tide_histogram *a, const struct tide_histogram *b)
{
    if (tide_histogram_is_stale(a) || tide_histogram_is_stale(b))
        return tide_histogram_is_stale(a) == tide_histogram_is_stale(b);
    return a->reset == b->reset && same_bits(a->count, b->count) && same_bits(a->sum, b->sum) &&
           tide_histogram_bounds_eq(a, b) && tide_histogram_spans_eq(a, b) &&
           (tide_histogram_is_custom(a) || same_bits(a->zero_count, b->zero_count)) &&
           same_values(a->positive, a->positive_count, b->positive, b->positive_count) &&
           same_values(a->negative, a->negative_count, b->negative, b->negative_count);
}

/* Implements tide_histogram_places() for one sign. `place` is that of the first bucket of whole. */
static bool side_places(const struct tide_bucket_span *part, uint32_t part_count,
                        const struct tide_bucket_span *whole, uint32_t whole_count, uint32_t place,
                        uint32_t *places)
{
    int64_t index = 0, start = 0, end = 0; /* The current span of whole is [start, end). */

    for (uint32_t i = 0, next = 0; i < part_count; i++) {
        index += part[i].offset;
        if (part[i].length == 0)
            continue;
        for (; next < whole_count && (next == 0 || end <= index); next++) {
            place += (uint32_t)(end - start);
            start = end + whole[next].offset;
            end = start + whole[next].length;
        }
        if (index < start || index + part[i].length > end)
            return false;
        for (const int64_t after = index + part[i].length; index < after; index++)
            *places++ = place + (uint32_t)(index - start);
    }
    return true;
}

bool tide_histogram_places(const struct tide_histogram *part, const struct tide_histogram *whole,
                           uint32_t *places)
{
    return side_places(part->positive_spans, part->positive_span_count, whole->positive_spans,
                       whole->positive_span_count, 0, places) &&
           side_places(part->negative_spans, part->negative_span_count, whole->negative_spans,
                       whole->negative_span_count, whole->positive_count,
                       places + part->positive_count);
}

/* ---- Copy ---- */

static const void *copy_array(struct tide_arena *arena, const void *items, size_t bytes, bool *ok)
{
    void *copy;

    if (bytes == 0)
        return NULL;
    copy = tide_arena_alloc(arena, bytes);
    if (copy == NULL)
        *ok = false;
    else
        memcpy(copy, items, bytes);
    return copy;
}

enum tide_err tide_histogram_copy(struct tide_arena *arena, const struct tide_histogram *h,
                                  struct tide_histogram *out)
{
    struct tide_histogram copy = *h;
    bool ok = true;

    copy.positive_spans = copy_array(arena, h->positive_spans,
                                     h->positive_span_count * sizeof(*h->positive_spans), &ok);
    copy.negative_spans = copy_array(arena, h->negative_spans,
                                     h->negative_span_count * sizeof(*h->negative_spans), &ok);
    copy.positive = copy_array(arena, h->positive, h->positive_count * sizeof(*h->positive), &ok);
    copy.negative = copy_array(arena, h->negative, h->negative_count * sizeof(*h->negative), &ok);
    copy.custom_values =
        copy_array(arena, h->custom_values, h->custom_count * sizeof(*h->custom_values), &ok);
    if (!ok)
        return TIDE_ERR_NO_MEMORY;
    *out = copy;
    return TIDE_OK;
}

/* ---- Encode ---- */

static uint8_t *put_spans(const struct tide_bucket_span *spans, uint32_t count, uint8_t *to)
{
    to = tide_store_uvarint(to, count);
    for (uint32_t i = 0; i < count; i++) {
        to = tide_store_uvarint(to, tide_zigzag(spans[i].offset));
        to = tide_store_uvarint(to, spans[i].length);
    }
    return to;
}

static uint8_t *put_doubles(const double *values, uint32_t count, uint8_t *to)
{
    tide_copy(to, values, count * sizeof(*values));
    return to + count * sizeof(*values);
}

void tide_histogram_encode_layout(const struct tide_histogram *h, struct tide_buf *out)
{
    const size_t integers = 3 + 2 * ((size_t)h->positive_span_count + h->negative_span_count);
    uint8_t *to = tide_buf_reserve(out, integers * tide_uvarint_bytes(UINT32_MAX) +
                                            ((size_t)h->custom_count + 1) * sizeof(double));

    if (to == NULL)
        return;
    to = tide_store_uvarint(to, tide_zigzag(h->schema));
    if (tide_histogram_is_custom(h))
        to =
            put_doubles(h->custom_values, h->custom_count, tide_store_uvarint(to, h->custom_count));
    else
        to = put_doubles(&h->zero_threshold, 1, to);
    to = put_spans(h->positive_spans, h->positive_span_count, to);
    if (!tide_histogram_is_custom(h))
        to = put_spans(h->negative_spans, h->negative_span_count, to);
    out->len = (size_t)(to - out->ptr);
}

bool tide_histogram_is_integer(double count)
{
    return count >= 0 && count <= (double)TIDE_HISTOGRAM_INTEGER_MAX &&
           same_bits((double)(int64_t)count, count);
}

bool tide_histogram_are_integers(const double *values, uint32_t count)
{
    uint64_t mismatch = 0;

    /* This loop is vectorised. Adding 2^52 rounds to an integer, and gives the exponent of 2^52
     * only for the numbers from 0 to below it. */
    for (uint32_t i = 0; i < count; i++) {
        const double shifted = values[i] + 0x1p52;

        mismatch |= (tide_value_bits(shifted - 0x1p52) ^ tide_value_bits(values[i])) |
                    (tide_value_bits(shifted) ^ tide_value_bits(0x1p52)) >> 52;
    }
    for (uint32_t i = 0; mismatch != 0 && i < count; i++)
        if (!tide_histogram_is_integer(values[i]))
            return false;
    return true;
}

bool tide_histogram_has_integers(const struct tide_histogram *h)
{
    return tide_histogram_is_integer(h->count) &&
           tide_histogram_are_integers(h->positive, h->positive_count) &&
           (tide_histogram_is_custom(h) ||
            (tide_histogram_is_integer(h->zero_count) &&
             tide_histogram_are_integers(h->negative, h->negative_count)));
}

/* Writes counts, each of which has COUNT_BYTES_MAX of room, and returns their end. */
static uint8_t *put_counts(const double *counts, uint32_t count, bool integers, uint8_t *to)
{
    if (!integers)
        return put_doubles(counts, count, to);
    for (uint32_t i = 0; i < count; i++)
        to = tide_store_uvarint(to, (uint64_t)(int64_t)counts[i]);
    return to;
}

void tide_histogram_encode(const struct tide_histogram *h, struct tide_buf *out)
{
    bool integers;
    uint8_t *to;

    if (tide_histogram_is_stale(h)) {
        tide_buf_byte(out, FLAG_STALE);
        return;
    }
    integers = tide_histogram_has_integers(h);
    tide_buf_byte(out, (uint8_t)((unsigned)h->reset | (integers ? FLAG_INTEGERS : 0u)));
    tide_histogram_encode_layout(h, out);
    to = tide_buf_reserve(out,
                          ((size_t)3 + h->positive_count + h->negative_count) * COUNT_BYTES_MAX);
    if (to == NULL)
        return;
    to = put_doubles(&h->sum, 1, to);
    to = put_counts(&h->count, 1, integers, to);
    if (!tide_histogram_is_custom(h))
        to = put_counts(&h->zero_count, 1, integers, to);
    to = put_counts(h->positive, h->positive_count, integers, to);
    if (!tide_histogram_is_custom(h))
        to = put_counts(h->negative, h->negative_count, integers, to);
    out->len = (size_t)(to - out->ptr);
}

/* ---- Decode ---- */

/* Allocates an array for values that are read next. Without an arena it is NULL. */
static enum tide_err make_array(struct tide_arena *arena, size_t count, size_t bytes_each,
                                void **out)
{
    *out = NULL;
    if (arena == NULL || count == 0)
        return TIDE_OK;
    *out = tide_arena_alloc(arena, count * bytes_each);
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static double get_double(struct tide_reader *r)
{
    return tide_value(tide_get_u64(r));
}

static enum tide_err read_bounds(struct tide_reader *r, struct tide_arena *arena,
                                 struct tide_histogram *out)
{
    const size_t count = tide_get_count(r, sizeof(uint64_t));
    double *values, before = -INFINITY;
    void *memory;
    enum tide_err err;

    if (r->failed || count > TIDE_HISTOGRAM_BUCKETS_MAX)
        return TIDE_ERR_CORRUPT;
    err = make_array(arena, count, sizeof(*values), &memory);
    if (err != TIDE_OK)
        return err;
    values = memory;
    for (size_t i = 0; i < count; i++) {
        const double bound = get_double(r);

        if (r->failed ||
            (!(i == 0 && isinf(bound) && bound < 0) && check_bound(before, bound) != NULL))
            return TIDE_ERR_CORRUPT;
        if (values != NULL)
            values[i] = bound;
        before = bound;
    }
    out->custom_values = values;
    out->custom_count = (uint32_t)count;
    return TIDE_OK;
}

static enum tide_err read_spans(struct tide_reader *r, struct tide_arena *arena,
                                const struct tide_histogram *h,
                                const struct tide_bucket_span **spans, uint32_t *span_count,
                                uint32_t *bucket_count)
{
    const size_t count = tide_get_count(r, 2);
    struct tide_bucket_span *items;
    void *memory;
    struct walk w = {0};
    enum tide_err err;

    if (r->failed || count > TIDE_HISTOGRAM_BUCKETS_MAX)
        return TIDE_ERR_CORRUPT;
    err = make_array(arena, count, sizeof(*items), &memory);
    if (err != TIDE_OK)
        return err;
    items = memory;
    for (size_t i = 0; i < count; i++) {
        const int64_t offset = tide_get_varint(r);
        const uint64_t length = tide_get_uvarint_max(r, UINT32_MAX);
        struct tide_bucket_span span;

        if (r->failed || offset < INT32_MIN || offset > INT32_MAX)
            return TIDE_ERR_CORRUPT;
        span = (struct tide_bucket_span){(int32_t)offset, (uint32_t)length};
        if (walk_span(&w, h, &span) != NULL)
            return TIDE_ERR_CORRUPT;
        if (items != NULL)
            items[i] = span;
    }
    *spans = items;
    *span_count = (uint32_t)count;
    *bucket_count = w.buckets;
    return TIDE_OK;
}

enum tide_err tide_histogram_decode_layout(struct tide_reader *r, struct tide_arena *arena,
                                           struct tide_histogram *out)
{
    static const struct tide_histogram empty;
    const int64_t schema = tide_get_varint(r);
    enum tide_err err = tide_get_ok(r);

    if (err != TIDE_OK)
        return err;
    if (!is_schema(schema))
        return TIDE_ERR_CORRUPT;
    *out = empty;
    out->schema = (int32_t)schema;
    if (tide_histogram_is_custom(out)) {
        err = read_bounds(r, arena, out);
    } else {
        out->zero_threshold = get_double(r);
        err = tide_get_ok(r);
    }
    if (err == TIDE_OK && !(out->zero_threshold >= 0))
        err = TIDE_ERR_CORRUPT;
    if (err == TIDE_OK)
        err = read_spans(r, arena, out, &out->positive_spans, &out->positive_span_count,
                         &out->positive_count);
    if (err == TIDE_OK && !tide_histogram_is_custom(out))
        err = read_spans(r, arena, out, &out->negative_spans, &out->negative_span_count,
                         &out->negative_count);
    if (err == TIDE_OK && out->negative_count > TIDE_HISTOGRAM_BUCKETS_MAX - out->positive_count)
        err = TIDE_ERR_CORRUPT;
    return err;
}

static double get_count(struct tide_reader *r, bool integers)
{
    return integers ? (double)tide_get_uvarint_max(r, TIDE_HISTOGRAM_INTEGER_MAX) : get_double(r);
}

/* Reads up to count integers while they are too short to be out of range, and the input cannot end
 * within them. Returns their number. */
static uint32_t read_short_integers(struct tide_reader *r, uint32_t count, double *values)
{
    const uint8_t *at = r->rest.ptr, *const end = at + r->rest.len;
    uint32_t i = 0;

    for (; i < count && end - at >= 4; i++) {
        const uint32_t word = tide_load_le32(at);
        uint32_t v = word & 0x7f;

        if ((word & 0x80) == 0) {
            at += 1;
        } else if ((word & 0x8000) == 0) {
            v |= word >> 1 & 0x3f80;
            at += 2;
        } else if ((word & 0x800000) == 0) {
            v |= (word >> 1 & 0x3f80) | (word >> 2 & 0x1fc000);
            at += 3;
        } else {
            break;
        }
        values[i] = v;
    }
    r->rest = (struct tide_slice){at, (size_t)(end - at)};
    return i;
}

/* Does the same without the values. It takes all integers that end within seven bytes at once. */
static uint32_t skip_short_integers(struct tide_reader *r, uint32_t count)
{
    const uint64_t ones = UINT64_C(0x01010101010101);
    struct tide_slice rest = r->rest;
    uint32_t i = 0;

    while (rest.len >= sizeof(ones)) {
        const uint64_t ends = ~tide_load_le64(rest.ptr) >> 7 & ones;
        const uint32_t found = (uint8_t)(ends * ones >> 48);
        size_t bytes;

        if (ends == 0 || found > count - i)
            break;
        bytes = 8 - (size_t)__builtin_clzll(ends) / 8;
        rest = (struct tide_slice){rest.ptr + bytes, rest.len - bytes};
        i += found;
    }
    r->rest = rest;
    return i;
}

static enum tide_err read_counts(struct tide_reader *r, struct tide_arena *arena, bool integers,
                                 uint32_t count, const double **out)
{
    double *values;
    void *memory;
    enum tide_err err = make_array(arena, count, sizeof(*values), &memory);

    values = memory;
    if (err != TIDE_OK)
        return err;
    for (uint32_t i = 0; i < count && !r->failed; i++) {
        double v;

        if (integers)
            i += values == NULL ? skip_short_integers(r, count - i)
                                : read_short_integers(r, count - i, values + i);
        if (i == count)
            break;
        v = get_count(r, integers);
        if (values != NULL)
            values[i] = v;
    }
    *out = values;
    return tide_get_ok(r);
}

enum tide_err tide_histogram_decode(struct tide_reader *r, struct tide_arena *arena,
                                    struct tide_histogram *out)
{
    struct tide_reader at = *r;
    const uint8_t flags = tide_get_byte(&at);
    const bool integers = (flags & FLAG_INTEGERS) != 0;
    enum tide_err err = tide_get_ok(&at);

    if (err != TIDE_OK)
        return err;
    if (flags == FLAG_STALE) {
        *out = (struct tide_histogram){.sum = tide_value(TIDE_STALE_BITS)};
        *r = at;
        return TIDE_OK;
    }
    if ((flags & ~(unsigned)(FLAG_RESET | FLAG_INTEGERS)) != 0)
        return TIDE_ERR_CORRUPT;
    err = tide_histogram_decode_layout(&at, arena, out);
    if (err != TIDE_OK)
        return err;
    out->sum = get_double(&at);
    /* Stale markers have an encoding of their own. */
    if (tide_histogram_is_stale(out))
        return TIDE_ERR_CORRUPT;
    out->count = get_count(&at, integers);
    if (!tide_histogram_is_custom(out))
        out->zero_count = get_count(&at, integers);
    err = read_counts(&at, arena, integers, out->positive_count, &out->positive);
    if (err == TIDE_OK && !tide_histogram_is_custom(out))
        err = read_counts(&at, arena, integers, out->negative_count, &out->negative);
    if (err != TIDE_OK)
        return err;
    out->reset = (enum tide_counter_reset)(flags & FLAG_RESET);
    *r = at;
    return TIDE_OK;
}

enum tide_err tide_histogram_check_storable(const struct tide_histogram *h)
{
    struct tide_buf bytes = {0};
    enum tide_err err;

    tide_histogram_encode(h, &bytes);
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK) {
        struct tide_reader r = tide_reader(tide_buf_view(&bytes));
        struct tide_histogram decoded;

        err = tide_histogram_decode(&r, NULL, &decoded);
    }
    tide_buf_deinit(&bytes);
    return err;
}
