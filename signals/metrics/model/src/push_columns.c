/* Encodes the columns of a push, each in the smallest of several forms. A push is sent to every
 * replica and written to every log, so saving a few bytes per sample is worth a few nanoseconds.
 * Each push can be decoded without earlier ones, because log entries must be self-contained. */
#include "push_columns_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/integer.h"
#include "tide/model/sample.h"

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "columns are copied as they stand");

/* ---- Integers: timestamps and references ---- */

enum {
    FORM_RUNS = 0,   /* Pairs of a step (zigzag varint) and how many items have it (uvarint). */
    FORM_DELTAS = 1, /* The step of each item as zigzag varint. */
    FORM_RAW = 2,    /* Little-endian, as wide as the item. */
    FORM_PACKED = 3 /* The smallest item (varint), a width (u8), then the difference of each item in
                       that many bits. */
};
#define PACKED_BITS_MAX                                                                            \
    56u /* Each item then lies within the eight bytes that begin with its first byte. */

/* A column of references or timestamps. Series created together have consecutive references.
 * Subtracting each reference's position therefore turns a run of them into equal numbers. */
struct column {
    const uint8_t *items;
    uint32_t count;
    bool refs;
};

static inline int64_t item_at(const struct column *c, uint32_t i)
{
    if (c->refs) {
        uint32_t ref;

        memcpy(&ref, c->items + (size_t)i * sizeof(ref), sizeof(ref));
        return (int64_t)ref - (int64_t)i;
    } else {
        int64_t item;

        memcpy(&item, c->items + (size_t)i * sizeof(item), sizeof(item));
        return item;
    }
}

static uint32_t run_end(const struct column *c, uint32_t first)
{
    const int64_t item = item_at(c, first);
    uint32_t i = first + 1;

    while (i < c->count && item_at(c, i) == item)
        i++;
    return i;
}

/* Encoded size in each form. */
struct sizes {
    size_t runs, deltas, raw, packed;
    int64_t least;
    unsigned width; /* If above PACKED_BITS_MAX, FORM_PACKED is impossible. */
};

static struct sizes measure(const struct column *c)
{
    struct sizes s = {.raw = (size_t)c->count * (c->refs ? sizeof(uint32_t) : sizeof(int64_t)),
                      .least = item_at(c, 0)};
    int64_t most = s.least;
    int64_t before = 0;
    uint32_t end;

    for (uint32_t i = 0; i < c->count; i = end) {
        const int64_t item = item_at(c, i);
        const size_t step = tide_uvarint_bytes(tide_zigzag(tide_wrapping_sub(item, before)));

        end = run_end(c, i);
        s.runs += step + tide_uvarint_bytes(end - i);
        s.deltas += step + (end - i - 1);
        s.least = item < s.least ? item : s.least;
        most = item > most ? item : most;
        before = item;
    }
    s.width = tide_bit_width((uint64_t)most - (uint64_t)s.least);
    s.packed = s.width > PACKED_BITS_MAX ? SIZE_MAX
                                         : tide_uvarint_bytes(tide_zigzag(s.least)) + 1 +
                                               ((size_t)c->count * s.width + 7) / 8;
    return s;
}

static void encode_packed(const struct column *c, const struct sizes *s, struct tide_buf *out)
{
    const size_t bytes = ((size_t)c->count * s->width + 7) / 8;
    uint64_t gathered = 0;
    unsigned bits = 0;
    uint8_t *at;

    tide_buf_varint(out, s->least);
    tide_buf_byte(out, (uint8_t)s->width);
    at = tide_buf_reserve(out, bytes);
    if (at == NULL)
        return;
    for (uint32_t i = 0; i < c->count; i++) {
        gathered |= ((uint64_t)item_at(c, i) - (uint64_t)s->least) << bits;
        for (bits += s->width; bits >= 8; bits -= 8) {
            *at++ = (uint8_t)gathered;
            gathered >>= 8;
        }
    }
    if (bits > 0)
        *at = (uint8_t)gathered;
    out->len += bytes;
}

static void encode(const struct column *c, struct tide_buf *out)
{
    const struct sizes s = measure(c);
    int64_t before = 0;
    uint32_t end;

    if (s.runs <= s.deltas && s.runs <= s.raw && s.runs <= s.packed) {
        tide_buf_byte(out, FORM_RUNS);
        for (uint32_t i = 0; i < c->count; i = end) {
            end = run_end(c, i);
            tide_buf_varint(out, tide_wrapping_sub(item_at(c, i), before));
            tide_buf_uvarint(out, end - i);
            before = item_at(c, i);
        }
    } else if (s.deltas <= s.raw && s.deltas <= s.packed) {
        tide_buf_byte(out, FORM_DELTAS);
        for (uint32_t i = 0; i < c->count; i++) {
            tide_buf_varint(out, tide_wrapping_sub(item_at(c, i), before));
            before = item_at(c, i);
        }
    } else if (s.raw <= s.packed) {
        tide_buf_byte(out, FORM_RAW);
        tide_buf_add(out, c->items, s.raw);
    } else {
        tide_buf_byte(out, FORM_PACKED);
        encode_packed(c, &s, out);
    }
}

void tide__push_times_encode(const struct tide_buf *times, uint32_t count, struct tide_buf *out)
{
    TIDE_ASSERT(times->len >= count * sizeof(int64_t));
    encode(&(struct column){times->ptr, count, false}, out);
}

void tide__push_refs_encode(const struct tide_buf *refs, uint32_t count, struct tide_buf *out)
{
    TIDE_ASSERT(refs->len >= count * sizeof(uint32_t));
    encode(&(struct column){refs->ptr, count, true}, out);
}

/* Destination of decoded items. One of the two is set. */
struct target {
    int64_t *times;
    uint32_t *refs;
};

/* Sets the items from at to end-1 to the same number. */
static inline enum tide_err put(const struct target *to, size_t at, size_t end, int64_t item)
{
    if (to->refs == NULL) {
        TIDE_ASSERT(to->times != NULL);
        for (; at < end; at++)
            to->times[at] = item;
        return TIDE_OK;
    }
    if (item < -(int64_t)at || item > (int64_t)UINT32_MAX - (int64_t)(end - 1))
        return TIDE_ERR_CORRUPT;
    for (; at < end; at++)
        to->refs[at] = (uint32_t)(item + (int64_t)at);
    return TIDE_OK;
}

static enum tide_err decode_runs(struct tide_reader *r, const struct target *to, size_t count)
{
    int64_t item = 0;
    size_t at = 0;

    while (at < count) {
        const int64_t step = tide_get_varint(r);
        const uint64_t len = tide_get_uvarint(r);
        enum tide_err err;

        if (len == 0 || len > count - at)
            return TIDE_ERR_CORRUPT;
        item = tide_wrapping_add(item, step);
        err = put(to, at, at + (size_t)len, item);
        if (err != TIDE_OK)
            return err;
        at += (size_t)len;
    }
    return TIDE_OK;
}

static enum tide_err decode_deltas(struct tide_reader *r, const struct target *to, size_t count)
{
    enum tide_err err = TIDE_OK;
    int64_t item = 0;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        item = tide_wrapping_add(item, tide_get_varint(r));
        err = put(to, i, i + 1, item);
    }
    return err == TIDE_OK ? tide_get_ok(r) : err;
}

/* Loads eight bytes from ptr, of which only len exist; the others are 0. */
static uint64_t load(const uint8_t *ptr, size_t len)
{
    uint64_t word = 0;

    memcpy(&word, ptr, len < sizeof(word) ? len : sizeof(word));
    return word;
}

static enum tide_err decode_packed(struct tide_reader *r, const struct target *to, size_t count)
{
    const int64_t least = tide_get_varint(r);
    const uint8_t width = tide_get_kind(r, PACKED_BITS_MAX);
    const struct tide_slice packed = tide_get_slice(r, ((uint64_t)count * width + 7) / 8);
    const uint64_t mask = (UINT64_C(1) << width) - 1;
    enum tide_err err = tide_get_ok(r);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const size_t bit = i * width;
        const size_t byte = bit / 8;
        const uint64_t word = byte + 8 <= packed.len ? load(packed.ptr + byte, 8)
                                                     : load(packed.ptr + byte, packed.len - byte);

        err = put(to, i, i + 1, tide_wrapping_add(least, (int64_t)(word >> bit % 8 & mask)));
    }
    return err;
}

static enum tide_err decode(struct tide_reader *r, const struct target *to, size_t count)
{
    const uint8_t form = tide_get_byte(r);

    if (r->failed)
        return TIDE_ERR_CORRUPT;
    switch (form) {
    case FORM_RUNS:
        return decode_runs(r, to, count);
    case FORM_DELTAS:
        return decode_deltas(r, to, count);
    case FORM_RAW:
        if (to->refs != NULL)
            return tide__push_raw_decode(r, to->refs, count, sizeof(*to->refs));
        TIDE_ASSERT(to->times != NULL);
        return tide__push_raw_decode(r, to->times, count, sizeof(*to->times));
    case FORM_PACKED:
        return decode_packed(r, to, count);
    default:
        return TIDE_ERR_CORRUPT;
    }
}

enum tide_err tide__push_times_decode(struct tide_reader *r, int64_t *out, size_t count)
{
    return decode(r, &(struct target){.times = out}, count);
}

enum tide_err tide__push_refs_decode(struct tide_reader *r, uint32_t *out, size_t count)
{
    return decode(r, &(struct target){.refs = out}, count);
}

int64_t tide__push_column_least(struct tide_reader *r, size_t count, size_t item_bytes)
{
    const uint8_t form = tide_get_byte(r);
    int64_t item = 0, least = INT64_MAX;

    if (form == FORM_PACKED) {
        least = tide_get_varint(r);
        (void)tide_get_slice(r, ((uint64_t)count * tide_get_kind(r, PACKED_BITS_MAX) + 7) / 8);
    } else if (form == FORM_RAW) {
        const struct tide_slice raw = tide_get_slice(r, (uint64_t)count * item_bytes);

        for (size_t at = 0; item_bytes == sizeof(item) && at < raw.len; at += sizeof(item))
            least = tide_min_i64(least, (int64_t)load(raw.ptr + at, sizeof(item)));
    } else {
        for (uint64_t at = 0; at < count && !r->failed;) {
            item = tide_wrapping_add(item, tide_get_varint(r));
            least = tide_min_i64(least, item);
            at += form == FORM_RUNS ? tide_get_uvarint_max(r, count) : 1;
        }
    }
    return least;
}

enum tide_err tide__push_raw_decode(struct tide_reader *r, void *out, size_t count,
                                    size_t item_bytes)
{
    const struct tide_slice column = tide_get_slice(r, (uint64_t)count * item_bytes);

    tide_copy(out, column.ptr, column.len);
    return tide_get_ok(r);
}

/* ---- Values ---- */

enum { VALUES_SHORT = 0, VALUES_RAW = 1 };

/* Each value has a code of four bits that says how its bytes are encoded. Most values are integers,
 * or seconds in hundredths as the kernel counts them; others often have few significant bits. */
enum {
    CODE_WHOLE = 0,   /* + n, with n from 0 to 6: a zigzag integer of n bytes. */
    CODE_CENTS = 6,   /* + n, with n from 1 to 6: the same in hundredths. */
    CODE_TOP_4 = 13,  /* The upper 4 bytes of the float64; the rest are 0. */
    CODE_TOP_6 = 14,  /* The upper 6 bytes. */
    CODE_WHOLE_8 = 15 /* All 8 bytes. */
};
static const uint8_t code_bytes[16] = {0, 1, 2, 3, 4, 5, 6, 1, 2, 3, 4, 5, 6, 4, 6, 8};

/* Smaller numbers fit into 6 bytes with their sign. */
#define SHORT_MAX 140737488355328.0 /* 2^47 */

/* Returns the value of a number of hundredths. Division rounds to nearest, so this is the double
 * nearest to a decimal with two places, which is what a client gets by parsing or dividing such a
 * number. */
static double cents(int64_t number)
{
    return (double)number / 100.0;
}

static unsigned short_bytes(uint64_t zigzagged)
{
    return (tide_bit_width(zigzagged) + 7) / 8;
}

static unsigned choose(uint64_t bits, uint64_t *word)
{
    const double v = tide_value(bits);

    if (v > -SHORT_MAX && v < SHORT_MAX) { /* Not NaN. */
        const int64_t whole = (int64_t)v;

        if (tide_value_bits((double)whole) == bits) { /* Not -0. */
            *word = tide_zigzag(whole);
            return CODE_WHOLE + short_bytes(*word);
        }
    }
    if (v > -SHORT_MAX / 100 && v < SHORT_MAX / 100) {
        const int64_t hundredths = (int64_t)(v * 100.0 + (v < 0 ? -0.5 : 0.5));

        if (hundredths != 0 && tide_value_bits(cents(hundredths)) == bits) {
            *word = tide_zigzag(hundredths);
            return CODE_CENTS + short_bytes(*word);
        }
    }
    if ((bits & 0xffffffff) == 0) {
        *word = bits >> 32;
        return CODE_TOP_4;
    }
    *word = (bits & 0xffff) == 0 ? bits >> 16 : bits;
    return (bits & 0xffff) == 0 ? CODE_TOP_6 : CODE_WHOLE_8;
}

void tide__push_values_encode(const struct tide_buf *values, uint32_t count, struct tide_buf *out)
{
    const size_t code_count = ((size_t)count + 1) / 2;
    const size_t raw_bytes = (size_t)count * sizeof(uint64_t);
    const size_t start = out->len;
    uint8_t *codes;
    uint8_t *at;

    TIDE_ASSERT(values->len >= raw_bytes);
    tide_buf_byte(out, VALUES_SHORT);
    codes = tide_buf_reserve(out, code_count + raw_bytes);
    if (codes == NULL)
        return;
    memset(codes, 0, code_count);
    at = codes + code_count;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t bits, word;
        unsigned code;

        memcpy(&bits, values->ptr + (size_t)i * sizeof(bits), sizeof(bits));
        code = choose(bits, &word);
        codes[i / 2] = (uint8_t)(codes[i / 2] | code << (i % 2 * 4));
        /* Copies whole words, so that no branch depends on the length. Eight bytes per value are
         * reserved. */
        memcpy(at, &word, sizeof(word));
        at += code_bytes[code];
    }
    if ((size_t)(at - codes) < raw_bytes) {
        out->len += (size_t)(at - codes);
        return;
    }
    out->len = start;
    tide_buf_byte(out, VALUES_RAW);
    tide_buf_slice(out, (struct tide_slice){values->ptr, raw_bytes});
}

static uint64_t value_of(unsigned code, uint64_t word)
{
    if (code <= 6)
        return tide_value_bits((double)tide_unzigzag(word));
    if (code < CODE_TOP_4)
        return tide_value_bits(cents(tide_unzigzag(word)));
    return code == CODE_TOP_4 ? word << 32 : code == CODE_TOP_6 ? word << 16 : word;
}

enum tide_err tide__push_values_decode(struct tide_reader *r, uint64_t *out, size_t count)
{
    const uint8_t form = tide_get_kind(r, VALUES_RAW);
    struct tide_slice codes;

    if (form == VALUES_RAW)
        return tide__push_raw_decode(r, out, count, sizeof(*out));
    codes = tide_get_slice(r, ((uint64_t)count + 1) / 2);
    if (r->failed)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 0; i < count; i++) {
        const unsigned code = (unsigned)codes.ptr[i / 2] >> (i % 2 * 4) & 15u;
        const size_t bytes = code_bytes[code];
        uint64_t word;

        if (bytes > r->rest.len)
            return TIDE_ERR_CORRUPT;
        word = r->rest.len >= sizeof(word) ? load(r->rest.ptr, sizeof(word))
                                           : load(r->rest.ptr, bytes);
        if (bytes < sizeof(word))
            word &= (UINT64_C(1) << bytes * 8) - 1;
        out[i] = value_of(code, word);
        r->rest = (struct tide_slice){r->rest.ptr + bytes, r->rest.len - bytes};
    }
    return TIDE_OK;
}
