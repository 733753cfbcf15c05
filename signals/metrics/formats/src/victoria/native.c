/* A record has a name and a block, each after a big-endian length of 4 bytes. A block has two
 * columns of integers: times, and the digits of values that share one decimal exponent. The values
 * 1.5 and 2.25 are the digits 150 and 225 with the exponent -2. The largest and smallest integers
 * stand for the infinities and the stale marker.
 *
 * The header of a block has the first integer of each column. The others follow from zigzag
 * varints, which may be compressed with zstd. Depending on the encoding, a varint is the difference
 * from the integer before, or the change of that difference. A column with a constant difference
 * has one varint, and a constant column has none. */
#include "tide/formats/victoria_native.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/codec/compression.h"
#include "tide/codec/protobuf.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* Both are several times what VictoriaMetrics writes. */
#define PART_BYTES_MAX (4u << 20)
#define ROWS_MAX 65536u

enum { ESCAPE, TERMINATOR };
enum column_encoding {
    ZSTD_DELTA_OF_DELTA = 1,
    CONSTANT_DELTA,
    CONSTANT,
    ZSTD_DELTA,
    DELTA_OF_DELTA,
    DELTA
};

struct column {
    struct tide_slice data;
    int64_t first;
    uint8_t encoding;
};

static enum tide_err take_part(struct tide_reader *r, struct tide_slice *out)
{
    const uint32_t len = __builtin_bswap32(tide_get_u32(r));

    *out = tide_get_slice(r, len);
    return len > PART_BYTES_MAX ? TIDE_ERR_CORRUPT : r->failed ? TIDE_END : TIDE_OK;
}

/* Copies a text to *to without its escapes, and advances *to. */
static struct tide_slice take_text(struct tide_reader *r, uint8_t **to)
{
    const uint8_t *start = *to;

    for (uint8_t c = tide_get_byte(r); !r->failed && c != TERMINATOR; c = tide_get_byte(r))
        *(*to)++ = c == ESCAPE ? (uint8_t)(tide_get_byte(r) - '0') : c;
    return (struct tide_slice){start, (size_t)(*to - start)};
}

/* The metric name comes first, then names and values in turn. */
static enum tide_err decode_labels(struct tide_slice name, struct tide_arena *arena,
                                   struct tide_labels *out)
{
    struct tide_reader r = tide_reader(name);
    uint8_t *texts = tide_arena_alloc(arena, name.len + 1);
    struct tide_label *pairs;
    size_t terminators = 0, count = 0;

    for (size_t i = 0; i < name.len; i++)
        terminators += name.ptr[i] == TERMINATOR;
    pairs = tide_arena_new_array(arena, terminators / 2 + 2, sizeof(*pairs));
    if (texts == NULL || pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (bool is_first = true; r.rest.len > 0 && !r.failed; is_first = false) {
        /* Each label but the first and an incomplete last one takes two terminators. */
        TIDE_ASSERT(count < terminators / 2 + 2);
        pairs[count].name = is_first ? TIDE_SLICE(TIDE_LABEL_METRIC) : take_text(&r, &texts);
        pairs[count].value = take_text(&r, &texts);
        count += pairs[count].value.len > 0;
    }
    tide_labels_sort(pairs, count);
    *out = (struct tide_labels){pairs, count};
    return tide_get_ok(&r);
}

static enum tide_err add_up(const struct column *column, size_t rows, int64_t *out)
{
    const bool accumulates =
        column->encoding == DELTA_OF_DELTA || column->encoding == ZSTD_DELTA_OF_DELTA;
    const size_t stored = column->encoding == CONSTANT         ? 0
                          : column->encoding == CONSTANT_DELTA ? 1
                                                               : rows;
    struct tide_wire w = tide_wire_of(column->data);
    int64_t delta = 0;

    TIDE_ASSERT(rows > 0);
    TIDE_ASSERT(rows <= ROWS_MAX);
    out[0] = column->first;
    for (size_t i = 1; i < rows; i++) {
        uint64_t zigzag;

        if (i <= stored) {
            if (!tide_wire_uvarint(&w, &zigzag))
                return TIDE_ERR_CORRUPT;
            delta = tide_wrapping_add(accumulates ? delta : 0, tide_unzigzag(zigzag));
        }
        out[i] = tide_wrapping_add(out[i - 1], delta);
    }
    return w.at == w.end ? TIDE_OK : TIDE_ERR_CORRUPT;
}

static enum tide_err decode_column(struct column column, size_t rows, int64_t *out)
{
    struct tide_buf plain = {0};
    enum tide_err err =
        column.encoding == 0 || column.encoding > DELTA ? TIDE_ERR_CORRUPT : TIDE_OK;

    if (column.encoding == ZSTD_DELTA || column.encoding == ZSTD_DELTA_OF_DELTA) {
        err = tide_write_decompress(TIDE_ENCODING_ZSTD, column.data,
                                    rows * TIDE_WIRE_VARINT_BYTES_MAX, &plain, NULL);
        column.data = tide_buf_view(&plain);
    }
    if (err == TIDE_OK)
        err = add_up(&column, rows, out);
    tide_buf_deinit(&plain);
    return err;
}

/* Returns a correctly rounded power, which pow() does not promise. */
static double power_of_ten(uint64_t exponent)
{
    char text[32];

    snprintf(text, sizeof(text), "1e%llu", (unsigned long long)exponent);
    return strtod(text, NULL);
}

static void to_floats(const int64_t *digits, size_t rows, int64_t exponent, double *out)
{
    /* Go computes powers in these two steps. Values must have the bits that queries there return.
     */
    const uint64_t n = tide_magnitude(exponent);
    const double scale = n == 0 ? 1 : power_of_ten(n - n % 32) * power_of_ten(n % 32);

    for (size_t i = 0; i < rows; i++) {
        if (digits[i] == INT64_MAX - 1)
            out[i] = tide_value(TIDE_STALE_BITS);
        else if (digits[i] == INT64_MAX || digits[i] == INT64_MIN)
            out[i] = digits[i] > 0 ? HUGE_VAL : -HUGE_VAL;
        else
            out[i] = exponent < 0 ? (double)digits[i] / scale : (double)digits[i] * scale;
    }
}

/* With -precisionBits below 64, only the first and the last time are exact. */
static enum tide_err check_times(int64_t *times_ms, size_t rows, int64_t last_ms, bool is_lossy)
{
    for (size_t i = 1; i < rows; i++) {
        if (is_lossy)
            times_ms[i] = i + 1 == rows
                              ? last_ms
                              : tide_min_i64(tide_max_i64(times_ms[i], times_ms[i - 1]), last_ms);
        if (times_ms[i] < times_ms[i - 1])
            return TIDE_ERR_CORRUPT;
    }
    return times_ms[rows - 1] <= last_ms ? TIDE_OK : TIDE_ERR_CORRUPT;
}

static enum tide_err decode_block(struct tide_slice block, struct tide_arena *arena,
                                  struct tide_series_samples *out)
{
    struct tide_reader r = tide_reader(block);
    struct column times = {.first = tide_get_varint(&r)};
    const int64_t last_ms = tide_get_varint(&r);
    struct column digits = {.first = tide_get_varint(&r)};
    const size_t rows = tide_get_uvarint_max(&r, ROWS_MAX);
    const int64_t exponent = tide_get_varint(&r);
    int64_t *integers;
    double *values;
    bool is_lossy;
    enum tide_err err;

    times.encoding = tide_get_byte(&r);
    digits.encoding = tide_get_byte(&r);
    is_lossy = tide_get_byte(&r) < 64;
    times.data = tide_get_bytes(&r);
    digits.data = tide_get_bytes(&r);
    if (tide_get_end(&r) != TIDE_OK || rows == 0)
        return TIDE_ERR_CORRUPT;
    integers = tide_arena_alloc(arena, rows * sizeof(*integers));
    values = tide_arena_alloc(arena, rows * sizeof(*values));
    if (integers == NULL || values == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = decode_column(digits, rows, integers);
    if (err != TIDE_OK)
        return err;
    to_floats(integers, rows, exponent, values);
    err = decode_column(times, rows, integers);
    *out = (struct tide_series_samples){.times_ms = integers, .values = values, .count = rows};
    return err == TIDE_OK ? check_times(integers, rows, last_ms, is_lossy) : err;
}

enum tide_err tide_victoria_record_parse(struct tide_slice bytes, struct tide_arena *arena,
                                         struct tide_victoria_record *out, struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(bytes);
    struct tide_slice name, block = {NULL, 0};
    enum tide_err err = take_part(&r, &name);

    if (err == TIDE_OK)
        err = take_part(&r, &block);
    if (err == TIDE_OK)
        err = decode_labels(name, arena, &out->labels);
    if (err == TIDE_OK)
        err = decode_block(block, arena, &out->samples);
    out->bytes = bytes.len - r.rest.len;
    if (err == TIDE_OK || err == TIDE_END || err == TIDE_ERR_NO_MEMORY)
        return err;
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "a record is not in the native format of a supported VictoriaMetrics");
}
