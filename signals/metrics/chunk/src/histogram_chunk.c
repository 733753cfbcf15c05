/* Encodes and decodes chunks of native histograms. They consist of bytes, not bits, because most of
 * the space is for buckets, and most differences of buckets fit into one byte. */
#include "tide/chunk/histogram_chunk.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/model/sample.h"

enum flag {
    FLAG_RESET = 3, /* Two bits with the value of enum tide_counter_reset. */
    FLAG_STALE = 4, /* Only the timestamp follows. */
    FLAG_INTEGERS = 8,
    FLAG_LAYOUT = 16, /* A new layout follows; the previous counts are taken as 0. */
};

/* The largest increase that takes one byte. */
#define SMALL_INCREASE_MAX 63
/* The most bytes of an encoded count. */
#define COUNT_BYTES_MAX 9u
/* Counts are encoded in pieces on the stack, so that a stream grows only by what it needs. */
#define PIECE_COUNTS 128u

/* Returns the integer from which a difference is taken. integers: all counts of the previous
 * histogram are integers. */
static int64_t base_of(double before, bool integers)
{
    return integers || tide_histogram_is_integer(before) ? (int64_t)before : 0;
}

/* The memory of a decoded sample without its arrays: the histogram, its pointer in a column, and
 * its timestamp. */
#define SAMPLE_BYTES (sizeof(struct tide_histogram) + sizeof(void *) + sizeof(int64_t))

static size_t layout_bytes(const struct tide_histogram *h)
{
    return (h->positive_span_count + h->negative_span_count) * sizeof(*h->positive_spans) +
           h->custom_count * sizeof(*h->custom_values);
}

/* ---- Append ---- */

void tide_histogram_chunk_deinit(struct tide_histogram_chunk *chunk)
{
    tide_buf_deinit(&chunk->stream);
    tide_buf_deinit(&chunk->layout);
    tide_mem_free(chunk->counts);
    *chunk = (struct tide_histogram_chunk){0};
}

void tide_histogram_chunk_reset(struct tide_histogram_chunk *chunk)
{
    tide_buf_reset(&chunk->stream);
    tide_buf_reset(&chunk->layout);
    *chunk = (struct tide_histogram_chunk){.stream = chunk->stream,
                                           .layout = chunk->layout,
                                           .counts = chunk->counts,
                                           .count_capacity = chunk->count_capacity};
}

/* Writes x without its leading and trailing zero bytes, and returns the end. */
static uint8_t *store_xor(uint8_t *to, uint64_t x)
{
    unsigned lead, len, trail;

    if (x == 0) {
        *to = 0;
        return to + 1;
    }
    lead = (unsigned)__builtin_clzll(x) / 8;
    trail = (unsigned)__builtin_ctzll(x) / 8;
    len = 8 - lead - trail;
    *to = (uint8_t)(lead << 4 | len);
    tide_store_le64(to + 1, x >> 8 * trail);
    return to + 1 + len;
}

/* Writes a byte for each difference of integers. Returns whether all were small increases. */
static bool store_small_increases(uint8_t *restrict to, const double *counts, const double *before,
                                  size_t count)
{
    uint64_t all = 0;

    for (size_t i = 0; i < count; i++) {
        /* Unlike a conversion, this is vectorised. */
        const uint64_t increase =
            tide_value_bits(counts[i] - before[i] + 0x1p52) ^ tide_value_bits(0x1p52);

        all |= increase;
        to[i] = (uint8_t)(increase << 1);
    }
    return all <= SMALL_INCREASE_MAX;
}

/* Writes counts relative to those of the chunk from index `at` on, which they replace. Returns the
 * end. */
static inline uint8_t *store_counts(uint8_t *to, struct tide_histogram_chunk *chunk, size_t at,
                                    const double *counts, size_t count, bool integers)
{
    double *before = chunk->counts + at;
    const bool before_integers = chunk->integers;

    if (!integers) {
        for (size_t i = 0; i < count; i++)
            to = store_xor(to, tide_value_bits(counts[i]) ^ tide_value_bits(before[i]));
    } else if (before_integers && store_small_increases(to, counts, before, count)) {
        to += count;
    } else {
        for (size_t i = 0; i < count; i++)
            to = tide_store_uvarint(
                to, tide_zigzag((int64_t)counts[i] - base_of(before[i], before_integers)));
    }
    memcpy(before, counts, count * sizeof(*counts));
    return to;
}

static void put_buckets(struct tide_histogram_chunk *chunk, size_t at, const double *counts,
                        size_t count, bool integers)
{
    uint8_t piece[PIECE_COUNTS * COUNT_BYTES_MAX];

    for (size_t done = 0; done < count; done += PIECE_COUNTS) {
        const size_t n = count - done < PIECE_COUNTS ? count - done : PIECE_COUNTS;
        const uint8_t *end = store_counts(piece, chunk, at + done, counts + done, n, integers);

        tide_buf_add(&chunk->stream, piece, (size_t)(end - piece));
    }
}

static void put_values(struct tide_histogram_chunk *chunk, const struct tide_histogram *h,
                       bool integers)
{
    const double totals[] = {h->count, h->zero_count};
    const size_t at = tide_histogram_row_totals(h);
    uint8_t piece[3 * COUNT_BYTES_MAX];
    uint8_t *end = store_xor(piece, tide_value_bits(h->sum) ^ chunk->sum_bits);

    end = store_counts(end, chunk, 0, totals, at, integers);
    tide_buf_add(&chunk->stream, piece, (size_t)(end - piece));
    put_buckets(chunk, at, h->positive, h->positive_count, integers);
    put_buckets(chunk, at + h->positive_count, h->negative, h->negative_count, integers);
    chunk->sum_bits = tide_value_bits(h->sum);
    chunk->integers = integers;
}

/* Appends the layout of the histogram if it differs from the current one. *is_new is set to whether
 * it does. */
static enum tide_err put_layout(struct tide_histogram_chunk *chunk, const struct tide_histogram *h,
                                size_t count_count, bool *is_new)
{
    struct tide_buf *out = &chunk->layout; /* The new one is encoded behind the current one. */
    const size_t start = out->len;
    struct tide_slice layout;
    enum tide_err err;

    tide_histogram_encode_layout(h, out);
    err = tide_buf_ok(out);
    if (err != TIDE_OK)
        return err;
    layout = (struct tide_slice){out->ptr + start, out->len - start};
    out->len = start;
    *is_new = !tide_slice_eq(layout, tide_buf_view(out));
    if (!*is_new)
        return TIDE_OK;
    tide_buf_slice(&chunk->stream, layout);
    memmove(out->ptr, layout.ptr, layout.len);
    out->len = layout.len;
    err = tide_mem_grow((void **)&chunk->counts, &chunk->count_capacity, count_count,
                        sizeof(*chunk->counts));
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < count_count; i++)
        chunk->counts[i] = 0;
    chunk->integers = true;
    chunk->decoded_bytes += layout_bytes(h);
    return TIDE_OK;
}

static enum tide_err put_histogram(struct tide_histogram_chunk *chunk, int64_t step,
                                   const struct tide_histogram *h)
{
    struct tide_buf *out = &chunk->stream;
    const size_t length = tide_histogram_row_length(h), start = out->len;
    const bool integers = tide_histogram_has_integers(h);
    bool is_new = false;
    enum tide_err err;

    tide_buf_byte(out, 0); /* Placeholder for the flags. */
    tide_buf_varint(out, step);
    err = put_layout(chunk, h, length, &is_new);
    if (err != TIDE_OK || out->failed)
        return TIDE_ERR_NO_MEMORY;
    out->ptr[start] = (uint8_t)((unsigned)h->reset | (integers ? FLAG_INTEGERS : 0u) |
                                (is_new ? FLAG_LAYOUT : 0u));
    put_values(chunk, h, integers);
    chunk->decoded_bytes += length * sizeof(*chunk->counts);
    return TIDE_OK;
}

enum tide_err tide_histogram_chunk_append(struct tide_histogram_chunk *chunk, int64_t ts_ms,
                                          const struct tide_histogram *h)
{
    int64_t delta_ms = chunk->count == 0 ? ts_ms : tide_wrapping_sub(ts_ms, chunk->last_ms);
    int64_t step = tide_wrapping_sub(delta_ms, chunk->delta_ms);
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(chunk->count == 0 || ts_ms > chunk->last_ms);
    if (tide_histogram_is_stale(h)) {
        tide_buf_byte(&chunk->stream, FLAG_STALE);
        tide_buf_varint(&chunk->stream, step);
    } else {
        err = put_histogram(chunk, step, h);
    }
    if (err == TIDE_OK)
        err = tide_buf_ok(&chunk->stream);
    if (err != TIDE_OK)
        return err;
    /* The second delta is written in full, because the first timestamp says nothing about it. */
    chunk->delta_ms = chunk->count == 0 ? 0 : delta_ms;
    if (chunk->count == 0)
        chunk->first_ms = ts_ms;
    chunk->last_ms = ts_ms;
    chunk->ends_stale = tide_histogram_is_stale(h);
    chunk->count++;
    chunk->decoded_bytes += SAMPLE_BYTES;
    return TIDE_OK;
}

/* ---- Decode ---- */

static inline uint8_t get_byte(struct tide_reader *r)
{
    if (r->rest.len == 0)
        return tide_get_byte(r);
    r->rest.len--;
    return *r->rest.ptr++;
}

/* Reads a varint, which nearly always takes one or two bytes. */
static inline int64_t get_difference(struct tide_reader *r)
{
    const uint8_t *at = r->rest.ptr;
    size_t more;

    if (r->rest.len < 2 || (at[0] & at[1]) >= 0x80)
        return tide_get_varint(r);
    more = at[0] >> 7;
    r->rest = (struct tide_slice){at + 1 + more, r->rest.len - 1 - more};
    return tide_unzigzag((at[0] & 0x7fu) | (at[1] * more) << 7);
}

static inline uint64_t get_xor(struct tide_reader *r)
{
    const uint8_t head = get_byte(r);
    const unsigned lead = head >> 4, len = head & 15;
    uint64_t x = 0;

    if (head == 0)
        return 0;
    if (len == 0 || lead + len > 8 || len > r->rest.len) {
        tide_get_fail(r);
        return 0;
    }
    if (r->rest.len >= sizeof(x))
        x = tide_load_le64(r->rest.ptr);
    else
        memcpy(&x, r->rest.ptr, len);
    r->rest = (struct tide_slice){r->rest.ptr + len, r->rest.len - len};
    return x << 8 * (8 - len) >> 8 * lead;
}

/* Decodes one sample after another. It has the current one without making a histogram of it. */
struct decoder {
    struct tide_reader r;
    struct tide_arena *arena;
    size_t index; /* The next sample has this index. */
    int64_t time_ms, delta_ms;
    struct tide_histogram layout;
    size_t length; /* Its rows have this length. 0 if there is no layout yet. */
    uint8_t flags;
    uint64_t sum_bits;
    double *row;      /* The counts of the last sample that was no stale marker. */
    bool is_row_lent; /* A histogram has it, so it must not change. */
    bool integers;    /* Whether all its counts are integers, */
    uint64_t largest; /* and an upper limit of them. */
};

/* The next sample, as far as it is known without changing the current one. */
struct lookahead {
    uint8_t flags;
    bool grows; /* Both are counters of integers with the same layout, and no count falls. */
    /* Both are such counters, whether a count falls or not. Only then the rest is set. */
    bool has_totals;
    bool is_small; /* All buckets have small increases. */
    uint64_t sum_xor;
    int64_t count_difference;
};

static bool are_small_increases(struct tide_slice bytes, size_t count)
{
    uint64_t all = 0;

    if (count > bytes.len)
        return false;
    if (count < sizeof(all)) {
        for (size_t i = 0; i < count; i++)
            all |= bytes.ptr[i];
    } else {
        all = tide_load_le64(bytes.ptr + count - sizeof(all));
        for (size_t i = 0; i + sizeof(all) < count; i += sizeof(all))
            all |= tide_load_le64(bytes.ptr + i);
    }
    return (all & UINT64_C(0x8181818181818181)) == 0;
}

/* Returns whether none of count varints is negative, which the low bit of its first byte shows. */
static bool are_increases(struct tide_slice bytes, size_t count)
{
    unsigned signs = 0, is_first = 1;

    for (size_t i = 0; i < bytes.len && count > 0; i++) {
        signs |= bytes.ptr[i] & is_first;
        is_first = bytes.ptr[i] < 0x80;
        count -= is_first;
    }
    return signs == 0;
}

static bool is_integer_counter(uint8_t flags)
{
    return (flags & FLAG_INTEGERS) != 0 && (flags & FLAG_RESET) != TIDE_RESET_GAUGE;
}

/* Begins the next sample, and sets d->time_ms to its time. */
static inline enum tide_err look_ahead(struct decoder *d, struct lookahead *next)
{
    const uint8_t flags = get_byte(&d->r);
    const int64_t step = get_difference(&d->r), before_ms = d->time_ms;

    *next = (struct lookahead){.flags = flags};
    d->delta_ms = d->index == 0 ? 0 : tide_wrapping_add(d->delta_ms, step);
    d->time_ms = d->index == 0 ? step : tide_wrapping_add(before_ms, d->delta_ms);
    if ((d->index++ > 0 && d->time_ms <= before_ms) ||
        (flags != FLAG_STALE && (flags & ~(FLAG_RESET | FLAG_INTEGERS | FLAG_LAYOUT)) != 0))
        return TIDE_ERR_CORRUPT;
    if (is_integer_counter(d->flags) && is_integer_counter(flags) && (flags & FLAG_LAYOUT) == 0) {
        next->has_totals = true;
        next->sum_xor = get_xor(&d->r);
        next->count_difference = get_difference(&d->r);
        next->is_small = are_small_increases(d->r.rest, d->length - 1);
        next->grows = next->count_difference >= 0 &&
                      (next->is_small || are_increases(d->r.rest, d->length - 1));
    }
    return d->r.failed ? TIDE_ERR_CORRUPT : TIDE_OK;
}

static inline double add_difference(struct decoder *d, double before, int64_t difference)
{
    /* A negative result wraps around to a huge one. */
    const uint64_t count = (uint64_t)base_of(before, d->integers) + (uint64_t)difference;

    d->largest = count > d->largest ? count : d->largest;
    return (double)(int64_t)count;
}

/* Reads a row of integers. It may take the place of the one before. */
static void read_integers(struct decoder *d, const struct lookahead *next, double *row)
{
    const double *before = d->row;
    const size_t buckets = d->length - 1;

    row[0] = add_difference(d, before[0],
                            next->has_totals ? next->count_difference : get_difference(&d->r));
    if (next->is_small && d->largest <= TIDE_HISTOGRAM_INTEGER_MAX - SMALL_INCREASE_MAX) {
        const uint8_t *restrict bytes = d->r.rest.ptr;

        for (size_t i = 0; i < buckets; i++)
            row[1 + i] = before[1 + i] + (bytes[i] >> 1);
        d->r.rest = (struct tide_slice){d->r.rest.ptr + buckets, d->r.rest.len - buckets};
        d->largest += SMALL_INCREASE_MAX;
        return;
    }
    for (size_t i = 1; i <= buckets; i++)
        row[i] = add_difference(d, before[i], get_difference(&d->r));
}

static enum tide_err read_layout(struct decoder *d)
{
    const enum tide_err err = tide_histogram_decode_layout(&d->r, d->arena, &d->layout);

    if (err != TIDE_OK)
        return err;
    d->length = tide_histogram_row_length(&d->layout);
    /* Each count takes at least a byte. Check this before allocating memory. */
    if (d->length > d->r.rest.len)
        return TIDE_ERR_CORRUPT;
    d->row = tide_arena_new_array(d->arena, d->length, sizeof(*d->row));
    d->is_row_lent = false;
    d->integers = true;
    return d->row == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Reads the rest of the next sample, which becomes the current one. */
static inline enum tide_err advance(struct decoder *d, const struct lookahead *next)
{
    const enum tide_err err = (next->flags & FLAG_LAYOUT) != 0 ? read_layout(d) : TIDE_OK;
    double *row = d->row;

    d->flags = next->flags;
    if (err != TIDE_OK || d->flags == FLAG_STALE)
        return err;
    if (row == NULL)
        return TIDE_ERR_CORRUPT;
    if (d->is_row_lent && (row = tide_arena_alloc(d->arena, d->length * sizeof(*row))) == NULL)
        return TIDE_ERR_NO_MEMORY;
    d->sum_bits ^= next->has_totals ? next->sum_xor : get_xor(&d->r);
    if ((d->flags & FLAG_INTEGERS) != 0)
        read_integers(d, next, row);
    else
        for (size_t i = 0; i < d->length; i++)
            row[i] = tide_value(tide_value_bits(d->row[i]) ^ get_xor(&d->r));
    d->row = row;
    d->is_row_lent = false;
    d->integers = (d->flags & FLAG_INTEGERS) != 0;
    /* Stale markers have an encoding of their own. */
    return d->r.failed || d->largest > TIDE_HISTOGRAM_INTEGER_MAX || d->sum_bits == TIDE_STALE_BITS
               ? TIDE_ERR_CORRUPT
               : TIDE_OK;
}

static inline void get_current(struct decoder *d, bool with_buckets, struct tide_histogram *h)
{
    if (d->flags == FLAG_STALE) {
        *h = (struct tide_histogram){.sum = tide_value(TIDE_STALE_BITS)};
        return;
    }
    *h = d->layout;
    h->reset = (enum tide_counter_reset)(d->flags & FLAG_RESET);
    h->sum = tide_value(d->sum_bits);
    if (with_buckets)
        tide_histogram_set_row(h, d->row);
    else
        tide_histogram_set_count(h, d->row[0]);
    d->is_row_lent = with_buckets;
}

enum tide_err tide_histogram_chunk_decode(struct tide_slice stream, size_t count,
                                          struct tide_arena *arena, int64_t *times_ms,
                                          struct tide_histogram *out)
{
    struct decoder d = {.r = tide_reader(stream), .arena = arena};

    for (size_t i = 0; i < count; i++) {
        struct lookahead next;
        enum tide_err err = look_ahead(&d, &next);

        if (err == TIDE_OK)
            err = advance(&d, &next);
        if (err != TIDE_OK)
            return err;
        times_ms[i] = d.time_ms;
        get_current(&d, true, &out[i]);
    }
    return tide_get_end(&d.r);
}

enum tide_err tide_histogram_chunk_resume(struct tide_histogram_chunk *chunk,
                                          struct tide_slice stream, size_t count,
                                          struct tide_arena *scratch)
{
    struct decoder d = {.r = tide_reader(stream), .arena = scratch};

    tide_histogram_chunk_reset(chunk);
    for (; chunk->count < count; chunk->count++) {
        struct lookahead next;
        enum tide_err err = look_ahead(&d, &next);

        if (err == TIDE_OK)
            err = advance(&d, &next);
        if (err != TIDE_OK)
            return err;
        if (chunk->count == 0)
            chunk->first_ms = d.time_ms;
        if ((d.flags & FLAG_LAYOUT) != 0)
            chunk->decoded_bytes += layout_bytes(&d.layout);
        chunk->decoded_bytes +=
            SAMPLE_BYTES + (d.flags == FLAG_STALE ? 0 : d.length * sizeof(*d.row));
    }
    chunk->last_ms = d.time_ms;
    chunk->delta_ms = d.delta_ms;
    chunk->sum_bits = d.sum_bits;
    chunk->integers = d.integers;
    chunk->ends_stale = d.flags == FLAG_STALE;
    if (d.row != NULL) {
        if (tide_mem_grow((void **)&chunk->counts, &chunk->count_capacity, d.length,
                          sizeof(*d.row)) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        memcpy(chunk->counts, d.row, d.length * sizeof(*d.row));
        tide_histogram_encode_layout(&d.layout, &chunk->layout);
    }
    tide_buf_slice(&chunk->stream, stream);
    return chunk->stream.failed || chunk->layout.failed ? TIDE_ERR_NO_MEMORY : tide_get_end(&d.r);
}

/* Sets the last histogram of the read to the current sample, or to the one before if it is not
 * needed. `continues` and `is_continued` say whether it is in a run with each of its neighbours. */
static inline enum tide_err keep_current(struct decoder *d, struct tide_histogram_picker *picker,
                                         bool continues, bool is_continued,
                                         struct tide_histogram_read *read)
{
    const size_t i = read->count - 1;
    const bool is_inner = continues && is_continued;
    struct tide_histogram *h;

    if (is_inner && !tide_histogram_picker_needs(picker, read->times_ms + i)) {
        read->histograms[i] = read->histograms[i - 1];
        return TIDE_OK;
    }
    read->histograms[i] = h = tide_arena_alloc(d->arena, sizeof(*h));
    if (h == NULL)
        return TIDE_ERR_NO_MEMORY;
    get_current(d, !is_inner || !picker->omits_buckets, h);
    if (continues)
        tide_histogram_picker_mark(picker, h);
    return TIDE_OK;
}

enum tide_err tide_histogram_chunk_read(struct tide_slice stream, size_t count,
                                        struct tide_histogram_read *read)
{
    struct decoder d = {.r = tide_reader(stream), .arena = read->arena};
    struct tide_histogram_picker picker = tide_histogram_picker(read);
    bool continues = false;

    read->first = read->count = 0;
    while (d.index < count) {
        struct lookahead next;
        enum tide_err err = look_ahead(&d, &next);

        if (err == TIDE_OK && d.time_ms > read->maxt_ms)
            break;
        read->times_ms[read->count] = d.time_ms;
        if (err == TIDE_OK && read->count > 0)
            err = keep_current(&d, &picker, continues, next.grows, read);
        if (err == TIDE_OK)
            err = advance(&d, &next);
        if (err != TIDE_OK)
            return err;
        continues = read->count > 0 && next.grows;
        read->first += d.time_ms < read->mint_ms;
        read->count += d.time_ms >= read->mint_ms;
    }
    if (read->first + read->count == count && d.r.rest.len > 0)
        return TIDE_ERR_CORRUPT;
    return read->count == 0 ? TIDE_OK : keep_current(&d, &picker, continues, false, read);
}
