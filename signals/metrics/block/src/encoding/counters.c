/* A column is stored as its first value, its slope and a list. The slope is the smallest increase
 * from one row to the next. What the column has gained beyond the slope up to a row is that row's
 * growth, and the list has the growth of all rows but the first:
 *
 *   value    200  210  233  250  281  300  312  345      first value 200, slope 10
 *   growth          0   13   20   41   50   52   75
 *
 * Growth never falls, so the list can be in the Elias-Fano representation. That splits each integer
 * into `width` low bits and a high part. The low bits are stored one after the other. The high
 * parts share one bitmap, in which integer i sets bit i + its high part:
 *
 *   high part       0    1    2    5    6    6    9      width 3
 *   its bit         0    2    4    8   10   11   15
 *
 * The width is chosen so that the bitmap has at most three bits for each integer. To get integer i,
 * a reader finds the one with index i in the bitmap, and subtracts i from its position. It passes
 * the ones before it by counting those of 64 bits at a time. So a query can take two rows from a
 * column without decoding the others, which it could not with a list of differences.
 *
 * Most buckets of a histogram rarely change, and even two bits for each row would be too many. If
 * the total growth is less than half the steps, the list is sparse: it has an integer for each unit
 * of growth, which is the step at which that happened. These never fall either. */
#include "counters_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/integer.h"
#include "tide/model/sample.h"

#define VALUE_MAX (UINT64_C(1) << 53)
/* Begins a column that is encoded like floats. It reads as no growth and a slope of 0, which is
 * never written otherwise. */
#define AS_FLOATS TIDE_SLICE("\1\0")
/* An increase of this many times the mean is a burst. */
#define BURST_FACTOR 16u

/* An Elias-Fano list of `count` integers up to `max`. These two determine its size. */
struct list {
    size_t count;
    uint64_t max;
    size_t high_bits; /* All integers together have so many. */
    size_t bytes;
    unsigned width; /* Low bits of each integer. */
    bool is_sparse; /* It lists the step of each increase by 1, not the growth up to each step. */
};

/* Describes the list for a column that grows by `growth` in `steps` steps. Both are at least 1. */
static struct list list_of(size_t steps, uint64_t growth)
{
    struct list list = {.count = steps, .max = growth};

    TIDE_ASSERT(steps > 0);
    TIDE_ASSERT(growth > 0);
    if (growth < steps / 2)
        list = (struct list){.count = (size_t)growth, .max = steps - 1, .is_sparse = true};
    list.width = tide_bit_width(list.max / list.count / 2);
    list.high_bits = list.count + (size_t)(list.max >> list.width);
    list.bytes = (list.high_bits + list.count * list.width + 7) / 8;
    return list;
}

/* ---- Encode ---- */

static void list_write(const struct list *list, const uint64_t *items, struct tide_buf *out)
{
    uint8_t *to = tide_buf_reserve(out, list->bytes + sizeof(uint64_t));
    const unsigned width = list->width;
    unsigned used = list->high_bits % 8;
    uint64_t word;

    if (to == NULL)
        return;
    memset(to, 0, list->bytes + sizeof(word));
    for (size_t i = 0, count = list->count; i < count; i++) {
        const size_t bit = i + (size_t)(items[i] >> width);

        TIDE_ASSERT_SLOW(bit < list->high_bits);
        TIDE_ASSERT_SLOW(i == 0 || items[i - 1] <= items[i]);
        to[bit / 8] |= (uint8_t)(1u << bit % 8);
    }
    to += list->high_bits / 8;
    word = *to;
    for (size_t i = 0; width > 0 && i < list->count; i++) {
        word |= (items[i] & ((UINT64_C(1) << width) - 1)) << used;
        tide_store_le64(to, word);
        used += width;
        to += used / 8;
        word >>= used / 8 * 8;
        used %= 8;
    }
    out->len += list->bytes;
}

/* Replaces the column that begins at out->ptr[start] if it is smaller as floats. */
static void floats_try(const uint64_t *values, size_t count, size_t start, struct tide_buf *out)
{
    const size_t end = out->len;
    uint64_t bits[TIDE_VALUES_MAX] = {0};
    size_t bytes;

    for (size_t i = 0; i < count; i++)
        bits[i] = tide_value_bits((double)values[i]);
    tide_buf_slice(out, AS_FLOATS);
    tide_values_encode(bits, count, out);
    bytes = out->len - end;
    out->len = end;
    if (!out->failed && bytes < end - start) {
        memcpy(out->ptr + start, out->ptr + end, bytes);
        out->len = start + bytes;
    }
}

void tide__counter_encode(const uint64_t *values, size_t count, struct tide_buf *out)
{
    const size_t steps = count - 1, start = out->len;
    uint64_t items[TIDE_VALUES_MAX], slope = UINT64_MAX, largest = 0, growth;
    size_t changes = 0;
    struct list list;

    TIDE_ASSERT(count >= 2);
    TIDE_ASSERT(count <= TIDE_VALUES_MAX);
    for (size_t i = 0; i < steps; i++) {
        const uint64_t increase = values[i + 1] - values[i];

        slope = increase < slope ? increase : slope;
        largest = increase > largest ? increase : largest;
        changes += increase > 0;
    }
    TIDE_ASSERT(values[steps] <= VALUE_MAX);
    TIDE_ASSERT(largest <= VALUE_MAX); /* The increase of a value that falls wraps around. */
    growth = values[steps] - values[0] - slope * steps;
    tide_buf_uvarint(out, growth << 1 | (slope > 0));
    if (slope > 0)
        tide_buf_uvarint(out, slope);
    tide_buf_uvarint(out, values[0]);
    if (growth == 0)
        return;
    list = list_of(steps, growth);
    for (size_t i = 0, listed = 0; i < steps; i++) {
        const uint64_t grown = values[i + 1] - values[0] - slope * (i + 1);

        if (!list.is_sparse)
            items[i] = grown;
        while (list.is_sparse && listed < grown)
            items[listed++] = i;
    }
    list_write(&list, items, out);
    /* A list pays for the mean increase at each step, so bursts make it large. Trying the other
     * encoding for every column would take several times as long. */
    if (list.bytes > 8 + changes * 3 / 2 ||
        (growth > steps && (largest - slope) * steps > BURST_FACTOR * growth))
        floats_try(values, count, start, out);
}

/* ---- Decode ---- */

void tide__counter_picks_finish(struct tide__counter_picks *picks)
{
    size_t row = 0;

    TIDE_ASSERT(picks->count > 0);
    TIDE_ASSERT(picks->rows[picks->count - 1] < picks->row_count);
    for (size_t i = 1; i < picks->count; i++)
        TIDE_ASSERT_SLOW(picks->rows[i - 1] < picks->rows[i]);
    for (uint16_t i = 0; i <= picks->count; i++)
        for (const size_t end = i < picks->count ? picks->rows[i] + 1u : picks->row_count;
             row < end; row++)
            picks->before[row] = i;
}

/* A position in the high bits of a list. */
struct cursor {
    const uint8_t *bytes;
    uint64_t word;    /* The ones of the current word that were not passed. */
    size_t end_bit;   /* Where that word ends. */
    size_t next, end; /* The indexes of the integers that these ones belong to. */
};

/* Returns the number of ones in a word. It adds neighbouring fields of 1, 2 and 4 bits, for which
 * the quotients are the masks 0x55..., 0x33... and 0x0f.... The product with 0x01... then adds all
 * bytes in the highest one. Source: Warren, "Hacker's Delight", section 5-1. The builtin is a call
 * on x86-64, which would make the loops below spill their registers. */
static inline size_t ones_of(uint64_t word)
{
    word -= word >> 1 & UINT64_MAX / 3;
    word = (word & UINT64_MAX / 5) + (word >> 2 & UINT64_MAX / 5);
    return (size_t)(((word + (word >> 4)) & UINT64_MAX / 17) * (UINT64_MAX / 255) >> 56);
}

/* Moves to the word with integer i. Returns false if the list has too few. */
static inline bool word_find(const struct list *list, struct cursor *c, size_t i)
{
    while (i >= c->end) {
        if (c->end_bit >= list->high_bits)
            return false;
        c->word = tide_load_le64(c->bytes + c->end_bit / 8);
        c->end_bit += 64;
        c->next = c->end;
        c->end += ones_of(c->word);
    }
    return true;
}

/* Returns integer i, which must follow those that were asked for before. The result is larger than
 * list->max if the list has too few. */
static inline uint64_t list_get(const struct list *list, struct cursor *c, size_t i)
{
    const size_t low_bit = list->high_bits + i * list->width;
    uint64_t high;

    if (!word_find(list, c, i))
        return UINT64_MAX;
    TIDE_ASSERT_SLOW(c->next <= i);
    for (; c->next < i; c->next++)
        c->word &= c->word - 1; /* This clears the lowest one. */
    TIDE_ASSERT_SLOW(c->word != 0);
    high = c->end_bit - 64 + (size_t)__builtin_ctzll(c->word) - i;
    c->word &= c->word - 1;
    c->next++;
    if (list->width == 0)
        return high;
    return high << list->width | (tide_load_le64(c->bytes + low_bit / 8) >> low_bit % 8 &
                                  ((UINT64_C(1) << list->width) - 1));
}

/* These two set the growth up to each pick, and return false if the list is corrupt. */
static bool dense_pick(struct list list, struct cursor c, const struct tide__counter_picks *picks,
                       uint64_t *grown)
{
    for (size_t i = picks->rows[0] == 0; i < picks->count; i++) {
        grown[i] = list_get(&list, &c, picks->rows[i] - 1u);
        if (grown[i] > list.max)
            return false;
    }
    return true;
}

static bool sparse_pick(struct list list, struct cursor c, const struct tide__counter_picks *picks,
                        uint64_t *grown)
{
    for (size_t i = 0; i < list.count; i++) {
        const uint64_t step = list_get(&list, &c, i);

        if (step > list.max)
            return false;
        if (picks->before[step + 1] == picks->count)
            break;
        grown[picks->before[step + 1]] = i + 1;
    }
    /* A pick without growth since the pick before has as much as that one. */
    for (uint64_t i = 0, most = 0; i < picks->count; i++)
        grown[i] = most = grown[i] > most ? grown[i] : most;
    return true;
}

static void floats_pick(struct tide_reader *r, const struct tide__counter_picks *picks, double *out,
                        size_t stride)
{
    uint64_t bits[TIDE_VALUES_MAX];
    size_t used;

    if (r->failed || tide_values_decode(r->rest, picks->row_count, bits, &used) != TIDE_OK) {
        tide_get_fail(r);
        return;
    }
    (void)tide_get_slice(r, used);
    for (size_t i = 0; i < picks->count; i++)
        out[i * stride] = tide_value(bits[picks->rows[i]]);
}

void tide__counter_pick(struct tide_reader *r, const struct tide__counter_picks *picks, double *out,
                        size_t stride)
{
    const size_t steps = picks->row_count - 1u;
    const uint64_t head = tide_get_uvarint_max(r, 2 * VALUE_MAX), growth = head >> 1;
    const uint64_t slope = (head & 1) != 0 ? tide_get_uvarint_max(r, VALUE_MAX) : 0;
    uint64_t grown[TIDE_VALUES_MAX], first;

    if (head == 1 && slope == 0) {
        floats_pick(r, picks, out, stride);
        return;
    }
    first = tide_get_uvarint_max(r, VALUE_MAX);
    memset(grown, 0, picks->count * sizeof(*grown));
    if (first + slope * steps + growth > VALUE_MAX)
        tide_get_fail(r);
    if (growth > 0) {
        const struct list list = list_of(steps, growth);
        const struct cursor c = {.bytes = tide_get_slice(r, list.bytes).ptr};

        if (!r->failed && !(list.is_sparse ? sparse_pick(list, c, picks, grown)
                                           : dense_pick(list, c, picks, grown)))
            tide_get_fail(r);
    }
    for (size_t i = 0; i < picks->count; i++)
        out[i * stride] = (double)(int64_t)(first + slope * picks->rows[i] + grown[i]);
}
