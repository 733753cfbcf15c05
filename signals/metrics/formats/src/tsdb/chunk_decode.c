/* Chunks are untrusted. Bits beyond the end read as 0 and set `over`, so nothing outside the chunk
 * is read. No more memory is allocated than the remaining bits can fill. */
#include "chunk_private.h"

#include "tide/base/binary.h"

#include <math.h>

/* ---- Bits ---- */

/* Reads bits, most significant first. */
struct bits {
    const uint8_t *bytes;
    size_t at;
    size_t end;
    bool over;
};

static uint64_t take_bytewise(struct bits *bits, unsigned count)
{
    uint64_t v = 0;

    if (count > bits->end - bits->at) {
        bits->at = bits->end;
        bits->over = true;
        return 0;
    }
    while (count > 0) {
        const unsigned room = 8 - (unsigned)(bits->at % 8);
        const unsigned most = count < 8 ? count : 8;
        const unsigned n = most < room ? most : room;

        v = v << n | (((unsigned)bits->bytes[bits->at / 8] >> (room - n)) & ((1u << n) - 1));
        bits->at += n;
        count -= n;
    }
    return v;
}

static inline uint64_t take(struct bits *bits, unsigned count) /* count is 1 to 64. */
{
    const size_t at = bits->at;

    if (count > 56 || bits->end - at < 64)
        return take_bytewise(bits, count);
    bits->at += count;
    return __builtin_bswap64(tide_load_le64(bits->bytes + at / 8)) << at % 8 >> (64 - count);
}

static inline unsigned take_ones(struct bits *bits, unsigned max)
{
    unsigned n = 0;

    while (n < max && take(bits, 1) == 1)
        n++;
    return n;
}

static uint64_t take_uvarint(struct bits *bits)
{
    uint64_t v = 0, byte = 0x80;

    for (unsigned shift = 0; shift < 64 && byte >= 0x80; shift += 7) {
        byte = take(bits, 8);
        v |= (byte & 0x7f) << shift;
    }
    bits->over = bits->over || byte >= 0x80;
    return v;
}

/* Reads a signed number of width bits. Values above half of the range are negative. */
static uint64_t take_signed(struct bits *bits, unsigned width)
{
    const uint64_t v = take(bits, width);

    return width < 64 && v > (uint64_t)1 << (width - 1) ? v - ((uint64_t)1 << width) : v;
}

/* ---- Numbers ---- */

/* A number and how it last changed. */
struct number {
    uint64_t v;
    uint64_t delta;  /* Integers: difference to the previous one. */
    uint8_t leading; /* Floats: position of the bits that differed last. */
    uint8_t trailing;
};

/* Reads the bits in which a float differs from the previous one. */
static uint64_t take_xor(struct bits *bits, struct number *n, bool has_window)
{
    if (has_window) {
        const unsigned leading = (unsigned)take(bits, 5);
        unsigned width = (unsigned)take(bits, 6);

        if (width == 0) /* 64 does not fit into six bits, so it is written as 0. */
            width = 64;
        if (leading + width > 64) {
            bits->over = true;
            return n->v;
        }
        n->leading = (uint8_t)leading;
        n->trailing = (uint8_t)(64 - leading - width);
    }
    return n->v ^= take(bits, 64u - n->leading - n->trailing) << n->trailing;
}

static inline uint64_t next_float(struct bits *bits, struct number *n, bool first)
{
    if (first)
        return n->v = take(bits, 64);
    return take(bits, 1) == 0 ? n->v : take_xor(bits, n, take(bits, 1) == 1);
}

static uint64_t take_number(struct bits *bits, bool is_signed)
{
    const unsigned ones = take_ones(bits, TSDB_NUMBER_WIDTHS + 1);
    const unsigned width = ones == 0                    ? 0
                           : ones <= TSDB_NUMBER_WIDTHS ? tide__tsdb_number_widths[ones - 1]
                                                        : 64;

    return width == 0 ? 0 : is_signed ? take_signed(bits, width) : take(bits, width);
}

static uint64_t next_integer(struct bits *bits, struct number *n, bool first, bool is_signed)
{
    if (first) {
        n->v = take_number(bits, is_signed);
    } else {
        n->delta += take_number(bits, true);
        n->v += n->delta;
    }
    return n->v;
}

/* ---- Chunks ---- */

static enum tide_err corrupt(struct tide_diag *diag, const char *what)
{
    return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s", what);
}

static enum tide_err cut_off(struct tide_diag *diag)
{
    return corrupt(diag, "the chunk is truncated or malformed");
}

static enum tide_err check_time(const int64_t *times_ms, size_t i, struct tide_diag *diag)
{
    return i > 0 && times_ms[i] <= times_ms[i - 1]
               ? corrupt(diag, "its timestamps are not strictly increasing")
               : TIDE_OK;
}

static uint64_t next_time(struct bits *bits, struct number *time, size_t i)
{
    static const unsigned widths[] = {14, 17, 20, 64};
    unsigned ones;

    if (i == 0) {
        time->v = take_uvarint(bits);
        time->v = time->v >> 1 ^ (0 - (time->v & 1)); /* Zigzag. */
        return time->v;
    }
    if (i == 1) {
        time->delta = take_uvarint(bits);
    } else {
        ones = take_ones(bits, 4);
        time->delta += ones == 0 ? 0 : take_signed(bits, widths[ones - 1]);
    }
    return time->v += time->delta;
}

/* Skips the start timestamp after sample i. The top bit of the header says whether the first sample
 * has one. The other bits are the index from which on all have one, or 0. */
static void skip_start(struct bits *bits, unsigned header, size_t i)
{
    if (i == 0 && header >= 0x80)
        (void)take_uvarint(bits);
    else if (header % 0x80 != 0 && i >= header % 0x80)
        (void)take_number(bits, true);
}

/* Reads sample i of an XOR2 chunk into *time, and returns its value. Stale markers have their own
 * codes, so *value keeps the last other value. */
static uint64_t next_xor2(struct bits *bits, struct number *time, struct number *value, size_t i)
{
    /* The widths of the delta of deltas, by the number of ones in the control prefix. */
    static const unsigned widths[] = {0, 0, 13, 20, 64, 0};
    unsigned ones;

    if (i < 2) {
        (void)next_time(bits, time, i);
    } else {
        ones = take_ones(bits, 5);
        if (widths[ones] > 0) { /* Two's complement, unlike take_signed(). */
            const uint64_t sign = UINT64_C(1) << (widths[ones] - 1);

            time->delta += (take(bits, widths[ones]) ^ sign) - sign;
        }
        time->v += time->delta;
        if (widths[ones] == 0)
            return ones == 0   ? value->v
                   : ones == 5 ? TIDE_STALE_BITS
                               : take_xor(bits, value, take(bits, 1) == 1);
    }
    if (i == 0) {
        const uint64_t first = take(bits, 64);

        value->v = first == TIDE_STALE_BITS ? 0 : first;
        return first;
    }
    ones = take_ones(bits, 3);
    return ones == 0 ? value->v : ones == 3 ? TIDE_STALE_BITS : take_xor(bits, value, ones == 2);
}

enum float_chunk { FLOATS_XOR, FLOATS_XOR2, FLOATS_THANOS_COUNTER };

static enum tide_err decode_floats(struct bits *bits, size_t count, enum float_chunk kind,
                                   struct tide_arena *arena, struct tide_series_samples *out,
                                   struct tide_diag *diag)
{
    int64_t *times_ms = tide_arena_new_array(arena, count + 1, sizeof(*times_ms));
    double *values = tide_arena_new_array(arena, count + 1, sizeof(*values));
    const bool is_xor2 = kind == FLOATS_XOR2;
    const unsigned start_header = is_xor2 ? (unsigned)take(bits, 8) : 0;
    struct number time = {0}, value = {0};
    enum tide_err err = TIDE_OK;

    if (times_ms == NULL || values == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        if (is_xor2) {
            values[i] = tide_value(next_xor2(bits, &time, &value, i));
            times_ms[i] = (int64_t)time.v;
            skip_start(bits, start_header, i);
        } else {
            times_ms[i] = (int64_t)next_time(bits, &time, i);
            values[i] = tide_value(next_float(bits, &value, i == 0));
        }
        if (bits->over)
            err = cut_off(diag);
        else if (kind != FLOATS_THANOS_COUNTER)
            err = check_time(times_ms, i, diag);
    }
    *out = (struct tide_series_samples){.times_ms = times_ms, .values = values, .count = count};
    return err;
}

/* ---- Histograms ---- */

/* State while decoding a chunk of histograms. */
struct histograms {
    struct bits bits;
    struct tide_arena *arena;
    struct tide_diag *diag;
    struct tide_histogram layout; /* The fields that all histograms of the chunk share. */
    struct number time, count, zero_count, sum;
    struct number *buckets; /* Positive buckets, then negative ones. */
    unsigned flags, start_header;
    bool integers;
};

static double take_threshold(struct bits *bits)
{
    const unsigned byte = (unsigned)take(bits, 8);

    return byte == 0     ? 0
           : byte == 255 ? tide_value(take(bits, 64))
                         : ldexp(0.5, (int)byte - TSDB_THRESHOLD_BIAS);
}

/* Reads a number of items that take at least one bit each. Returns false if the chunk cannot hold
 * that many. */
static bool take_count(struct histograms *h, uint32_t *out)
{
    const uint64_t count = take_number(&h->bits, false);

    *out = (uint32_t)count;
    return count <= TIDE_HISTOGRAM_BUCKETS_MAX && count <= h->bits.end - h->bits.at;
}

static enum tide_err take_spans(struct histograms *h, const struct tide_bucket_span **out,
                                uint32_t *span_count, uint32_t *bucket_count)
{
    struct tide_bucket_span *spans;
    uint64_t buckets = 0;

    if (!take_count(h, span_count))
        return corrupt(h->diag, "it has too many spans");
    spans = tide_arena_new_array(h->arena, *span_count + 1, sizeof(*spans));
    if (spans == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < *span_count; i++) {
        const uint64_t length = take_number(&h->bits, false);
        const int64_t offset = (int64_t)take_number(&h->bits, true);

        if (length > TIDE_HISTOGRAM_BUCKETS_MAX || offset != (int32_t)offset)
            return corrupt(h->diag, "a span is out of range");
        spans[i] = (struct tide_bucket_span){(int32_t)offset, (uint32_t)length};
        buckets += length;
    }
    if (buckets > TIDE_HISTOGRAM_BUCKETS_MAX)
        return corrupt(h->diag, "it has too many buckets");
    *out = spans;
    *bucket_count = (uint32_t)buckets;
    return TIDE_OK;
}

static enum tide_err take_bounds(struct histograms *h)
{
    double *bounds;

    if (!take_count(h, &h->layout.custom_count))
        return corrupt(h->diag, "it has too many custom bounds");
    bounds = tide_arena_new_array(h->arena, h->layout.custom_count + 1, sizeof(*bounds));
    if (bounds == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < h->layout.custom_count; i++) {
        const uint64_t thousandths = take_number(&h->bits, false);

        bounds[i] =
            thousandths == 0 ? tide_value(take(&h->bits, 64)) : (double)(thousandths - 1) / 1000;
    }
    h->layout.custom_values = bounds;
    return TIDE_OK;
}

static enum tide_err take_layout(struct histograms *h)
{
    struct tide_histogram *layout = &h->layout;
    struct tide_histogram empty;
    size_t buckets;
    double *zeros;
    int64_t schema;
    enum tide_err err;

    layout->zero_threshold = take_threshold(&h->bits);
    schema = (int64_t)take_number(&h->bits, true);
    if (schema != (int32_t)schema)
        return corrupt(h->diag, "its schema is out of range");
    layout->schema = (int32_t)schema;
    err = take_spans(h, &layout->positive_spans, &layout->positive_span_count,
                     &layout->positive_count);
    if (err == TIDE_OK)
        err = take_spans(h, &layout->negative_spans, &layout->negative_span_count,
                         &layout->negative_count);
    if (err == TIDE_OK && schema == TIDE_HISTOGRAM_SCHEMA_CUSTOM)
        err = take_bounds(h);
    if (err != TIDE_OK)
        return err;
    if (h->bits.over)
        return cut_off(h->diag);
    /* Check only what bounds and indexes rely on. The code that stores the histograms checks their
     * counts. */
    buckets = (size_t)layout->positive_count + layout->negative_count;
    zeros = tide_arena_new_array(h->arena, buckets + 1, sizeof(*zeros));
    h->buckets = tide_arena_new_array(h->arena, buckets + 1, sizeof(*h->buckets));
    if (zeros == NULL || h->buckets == NULL)
        return TIDE_ERR_NO_MEMORY;
    empty = *layout;
    empty.positive = empty.negative = zeros;
    err = tide_histogram_check(&empty, h->diag);
    return err == TIDE_ERR_INVALID ? TIDE_ERR_CORRUPT : err;
}

/* Converts v to a double. Returns false if that is not exact. */
static bool whole(uint64_t v, double *out)
{
    const int64_t i = (int64_t)v;

    *out = (double)i;
    return i <= (int64_t)TIDE_HISTOGRAM_INTEGER_MAX && i >= -(int64_t)TIDE_HISTOGRAM_INTEGER_MAX;
}

static enum tide_err take_buckets(struct histograms *h, bool first, struct number *numbers,
                                  uint32_t count, const double **out)
{
    double *buckets = tide_arena_alloc(h->arena, ((size_t)count + 1) * sizeof(*buckets));
    uint64_t v = 0;

    if (buckets == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < count; i++) {
        if (!h->integers) {
            buckets[i] = tide_value(next_float(&h->bits, &numbers[i], first));
            continue;
        }
        /* Buckets are stored as differences to the previous bucket. */
        v += next_integer(&h->bits, &numbers[i], first, true);
        if (!whole(v, &buckets[i]))
            return corrupt(h->diag, "a bucket's count is over 2^53");
    }
    *out = buckets;
    return TIDE_OK;
}

static enum tide_err take_histogram(struct histograms *h, bool first, struct tide_histogram *out)
{
    enum tide_err err;

    *out = h->layout;
    if (h->integers) {
        if (!whole(next_integer(&h->bits, &h->count, first, false), &out->count) ||
            !whole(next_integer(&h->bits, &h->zero_count, first, false), &out->zero_count))
            return corrupt(h->diag, "a count is over 2^53");
    } else {
        out->count = tide_value(next_float(&h->bits, &h->count, first));
        out->zero_count = tide_value(next_float(&h->bits, &h->zero_count, first));
    }
    out->sum = tide_value(next_float(&h->bits, &h->sum, first));
    if (!first && tide_histogram_is_stale(out)) /* A stale marker has no buckets. */
        goto stale;
    if ((size_t)out->positive_count + out->negative_count > h->bits.end - h->bits.at)
        return cut_off(h->diag);
    err = take_buckets(h, first, h->buckets, out->positive_count, &out->positive);
    if (err == TIDE_OK)
        err = take_buckets(h, first, h->buckets + out->positive_count, out->negative_count,
                           &out->negative);
    if (err != TIDE_OK || !tide_histogram_is_stale(out))
        return err;

stale:
    *out = (struct tide_histogram){.sum = tide_value(TIDE_STALE_BITS)};
    return TIDE_OK;
}

/* Returns the reset hint of a histogram. A stored reset is kept only if the counts do not show it.
 */
static enum tide_counter_reset hint(uint64_t stored, const struct tide_histogram *before,
                                    const struct tide_histogram *h)
{
    if (tide_histogram_is_stale(h))
        return TIDE_RESET_UNKNOWN;
    if (stored == TSDB_RESET_GAUGE)
        return TIDE_RESET_GAUGE;
    if (stored == TSDB_RESET_YES)
        return tide__histogram_shows_reset(before, h) ? TIDE_RESET_UNKNOWN : TIDE_RESET_YES;
    return TIDE_RESET_UNKNOWN;
}

static enum tide_err decode_histograms(struct histograms *h, size_t count,
                                       const struct tide_histogram *before,
                                       struct tide_series_samples *out)
{
    struct tide_arena *arena = h->arena;
    int64_t *times_ms = tide_arena_new_array(arena, count + 1, sizeof(*times_ms));
    double *values = tide_arena_new_array(arena, count + 1, sizeof(*values));
    struct tide_histogram *items = tide_arena_new_array(arena, count + 1, sizeof(*items));
    const struct tide_histogram **histograms =
        tide_arena_new_array(arena, count + 1, sizeof(struct tide_histogram *));
    uint64_t stored = h->flags & TSDB_RESET_MASK;
    enum tide_err err = take_layout(h);

    if (times_ms == NULL || values == NULL || items == NULL || histograms == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        times_ms[i] = (int64_t)next_integer(&h->bits, &h->time, i == 0, true);
        err = take_histogram(h, i == 0, &items[i]);
        skip_start(&h->bits, h->start_header, i);
        if (err == TIDE_OK)
            err = h->bits.over ? cut_off(h->diag) : check_time(times_ms, i, h->diag);
        if (err != TIDE_OK)
            break;
        items[i].reset = hint(stored, before, &items[i]);
        if (stored != TSDB_RESET_GAUGE)
            stored = TSDB_RESET_NO; /* There is no reset within a chunk. */
        histograms[i] = before = &items[i];
    }
    *out = (struct tide_series_samples){
        .times_ms = times_ms, .values = values, .histograms = histograms, .count = count};
    return err;
}

enum tide_err tide_tsdb_chunk_decode(unsigned encoding, struct tide_slice data,
                                     const struct tide_histogram *before, struct tide_arena *arena,
                                     struct tide_series_samples *out, struct tide_diag *diag)
{
    struct bits bits = {.bytes = data.ptr, .end = 8 * data.len};
    struct histograms histograms = {.arena = arena, .diag = diag};
    /* These encodings have the flags in the top bits of the count. */
    const bool has_starts = encoding >= TIDE_TSDB_HISTOGRAM_ST;
    const unsigned first = (unsigned)take(&bits, 16);
    const size_t count = has_starts ? first & 0x3fff : first;

    if (encoding < TIDE_TSDB_XOR || encoding > TIDE_TSDB_FLOAT_HISTOGRAM_ST)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED, "chunks of encoding %u are not supported",
                             encoding);
    if (bits.over || count > bits.end)
        return cut_off(diag);
    if (encoding == TIDE_TSDB_XOR || encoding == TIDE_TSDB_XOR2)
        return decode_floats(&bits, count, encoding == TIDE_TSDB_XOR2 ? FLOATS_XOR2 : FLOATS_XOR,
                             arena, out, diag);
    histograms.flags = has_starts ? first >> 8 : (unsigned)take(&bits, 8);
    histograms.start_header = has_starts ? (unsigned)take(&bits, 8) : 0;
    histograms.bits = bits;
    histograms.integers = encoding == TIDE_TSDB_HISTOGRAM || encoding == TIDE_TSDB_HISTOGRAM_ST;
    return decode_histograms(&histograms, count, before, out);
}

bool tide_tsdb_chunk_has_starts(unsigned encoding, struct tide_slice data)
{
    /* In all three encodings, their header follows two bytes with the number of samples. */
    return encoding >= TIDE_TSDB_XOR2 && encoding <= TIDE_TSDB_FLOAT_HISTOGRAM_ST && data.len > 2 &&
           data.ptr[2] != 0;
}

enum tide_err tide_tsdb_refuse_starts(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "samples have start timestamps, which would be lost; add "
                         "--drop-start-timestamps to go on without them");
}

enum tide_err tide__tsdb_counter_decode(struct tide_slice data, struct tide_arena *arena,
                                        struct tide_series_samples *out, struct tide_diag *diag)
{
    struct bits bits = {.bytes = data.ptr, .end = 8 * data.len};
    const size_t count = (size_t)take(&bits, 16);

    if (bits.over || count > bits.end)
        return cut_off(diag);
    return decode_floats(&bits, count, FLOATS_THANOS_COUNTER, arena, out, diag);
}
