#include "tide/codec/column_frames.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/mem_retry.h"

#include <zstd.h>

/* Shorter frames are stored. Compressing one line of a push would cost microseconds to save a few
 * bytes; blocks are kept long enough to be worth it. */
#define FAST_BYTES_MIN 512u
#define DENSE_BYTES_MIN 32u
#define FAST_LEVEL 1
#define DENSE_LEVEL 3
#define LONG_MATCH_BYTES 7 /* The highest minimum that zstd has. */

/* zstd codes bytes, so a sequence of integers becomes two frames: a symbol of one byte for each
 * integer, and the bits that the symbols leave out. An integer below this limit is its own symbol.
 * Of a larger one, the symbol has the three highest bits, and the number `width` of the others:
 *
 *   1000 = binary 111 1101000      symbol 4 * 7 + 4 + binary 111 = 39, stored bits 1101000
 *
 * The three bits are 4 to 7, so each width has four symbols, and 16 to 255 cover the widths 2 to
 * 61. The low bits are close to random, and are stored as they are. zstd's Huffman code for the
 * symbols then takes each integer in about its entropy. */
#define LITERAL_SYMBOLS 16u

/* ---- Writing ---- */

void tide_frame_writer_deinit(struct tide_frame_writer *writer)
{
    tide_buf_deinit(&writer->out);
    tide_arena_free(writer->arena);
    ZSTD_freeCCtx(writer->zstd);
}

void *tide_frame_writer_array(struct tide_frame_writer *writer, size_t count, size_t bytes_each)
{
    void *array;

    TIDE_ASSERT_SLOW(count <= (SIZE_MAX - TIDE_FRAME_PADDING) / bytes_each);
    if (writer->out.failed)
        return NULL;
    array = tide_arena_alloc(writer->arena, count * bytes_each + TIDE_FRAME_PADDING);
    writer->out.failed = array == NULL;
    return array;
}

/* Returns the compressed bytes, or an empty slice if they are not worth decompressing. */
static struct tide_slice compress(struct tide_frame_writer *writer, struct tide_slice bytes)
{
    const bool is_dense = writer->compression == TIDE_FRAME_DENSE;
    const size_t capacity = ZSTD_compressBound(bytes.len);
    uint8_t *to;
    size_t len;

    if (bytes.len < (is_dense ? DENSE_BYTES_MIN : FAST_BYTES_MIN))
        return (struct tide_slice){NULL, 0};
    if (writer->zstd == NULL)
        writer->zstd = ZSTD_createCCtx();
    to = tide_frame_writer_array(writer, capacity, 1);
    if (to == NULL || writer->zstd == NULL) {
        writer->out.failed = true;
        return (struct tide_slice){NULL, 0};
    }
    if (is_dense && writer->long_matches_only) {
        ZSTD_CCtx_reset(writer->zstd, ZSTD_reset_session_only);
        ZSTD_CCtx_setParameter(writer->zstd, ZSTD_c_compressionLevel, FAST_LEVEL);
        ZSTD_CCtx_setParameter(writer->zstd, ZSTD_c_minMatch, LONG_MATCH_BYTES);
        len = ZSTD_compress2(writer->zstd, to, capacity, bytes.ptr, bytes.len);
    } else { /* This call ignores the parameters of the context. */
        len = ZSTD_compressCCtx(writer->zstd, to, capacity, bytes.ptr, bytes.len,
                                is_dense ? DENSE_LEVEL : FAST_LEVEL);
    }
    if (ZSTD_isError(len)) /* With this capacity, only memory can be short. */
        writer->out.failed = true;
    return (struct tide_slice){to, len < bytes.len - bytes.len / 32 ? len : 0};
}

void tide_frame_put(struct tide_frame_writer *writer, struct tide_slice bytes)
{
    const struct tide_slice compressed = compress(writer, bytes);

    tide_buf_uvarint(&writer->out, bytes.len * 2 + (compressed.len > 0));
    if (compressed.len > 0)
        tide_buf_bytes(&writer->out, compressed);
    else
        tide_buf_slice(&writer->out, bytes);
}

void tide_frame_put_integers(struct tide_frame_writer *writer, const uint64_t *values, size_t count)
{
    uint8_t *symbols = tide_frame_writer_array(writer, count, 1);
    uint8_t *bits = tide_frame_writer_array(writer, count, sizeof(uint64_t));
    uint64_t word = 0;
    unsigned used = 0; /* Bits of `word`; below 64. */
    size_t len = 0;

    if (symbols == NULL || bits == NULL)
        return;
    for (size_t i = 0; i < count; i++) {
        const uint64_t value = values[i];
        const unsigned width = value < LITERAL_SYMBOLS ? 0 : 61 - (unsigned)__builtin_clzll(value);
        const uint64_t low = value & ((UINT64_C(1) << width) - 1);

        symbols[i] = (uint8_t)(width == 0 ? value : 4 * width + 4 + (value >> width));
        TIDE_ASSERT_SLOW(width == 0 || (value >> width) / 4 == 1); /* Three bits are left. */
        word |= low << used;
        used += width;
        if (used >= 64) {
            memcpy(bits + len, &word, sizeof(word));
            len += sizeof(word);
            used -= 64;
            word = low >> (width - used);
        }
    }
    TIDE_ASSERT(len <= count * sizeof(uint64_t)); /* The last word ends within the padding. */
    memcpy(bits + len, &word, sizeof(word));
    tide_frame_put(writer, (struct tide_slice){symbols, count});
    tide_frame_put(writer, (struct tide_slice){bits, len + (used + 7) / 8});
}

/* ---- Reading ---- */

void tide_frame_reader_deinit(struct tide_frame_reader *reader)
{
    tide_arena_free(reader->arena);
    ZSTD_freeDCtx(reader->zstd);
}

void *tide_frame_reader_array(struct tide_frame_reader *reader, size_t count, size_t bytes_each)
{
    uint8_t *array;

    if (!tide_frame_expect(reader, true))
        return NULL;
    /* The caller has checked each count from a chunk against a limit. */
    TIDE_ASSERT_SLOW(count <= (SIZE_MAX - TIDE_FRAME_PADDING) / bytes_each);
    array = tide_arena_alloc(reader->arena, count * bytes_each + TIDE_FRAME_PADDING);
    if (array == NULL)
        reader->err = TIDE_ERR_NO_MEMORY;
    else
        memset(array + count * bytes_each, 0, TIDE_FRAME_PADDING);
    return array;
}

static bool decompress(struct tide_frame_reader *reader, struct tide_slice from, uint8_t *to,
                       size_t len)
{
    struct tide_reader start = tide_reader(from);

    /* The library also has decoders for its formats before RFC 8878, which are less hardened. */
    if (!tide_frame_expect(reader,
                           tide_get_u32(&start) == ZSTD_MAGICNUMBER &&
                               ZSTD_findFrameCompressedSize(from.ptr, from.len) == from.len))
        return false;
    while (reader->zstd == NULL) {
        reader->zstd = ZSTD_createDCtx();
        if (reader->zstd == NULL && !tide_mem_should_retry()) {
            reader->err = TIDE_ERR_NO_MEMORY;
            return false;
        }
    }
    return tide_frame_expect(reader,
                             ZSTD_decompressDCtx(reader->zstd, to, len, from.ptr, from.len) == len);
}

struct tide_slice tide_frame_get(struct tide_frame_reader *reader, size_t bytes_max)
{
    const uint64_t header = tide_get_uvarint_max(&reader->section, bytes_max * 2 + 1);
    const size_t len = (size_t)header / 2;
    const bool is_compressed = header % 2 != 0;
    const struct tide_slice from =
        is_compressed ? tide_get_bytes(&reader->section) : tide_get_slice(&reader->section, len);
    uint8_t *to = tide_frame_reader_array(reader, len, 1);

    TIDE_ASSERT(bytes_max < SIZE_MAX / 2); /* Otherwise the limit of the header wraps around. */
    if (to == NULL || (is_compressed && !decompress(reader, from, to, len)))
        return (struct tide_slice){NULL, 0};
    if (!is_compressed && len > 0)
        memcpy(to, from.ptr, len);
    return (struct tide_slice){to, len};
}

#define WIDTH(s) (((s) / 4 - 2) * ((s) >= (int)LITERAL_SYMBOLS))
#define SYMBOL(s)                                                                                  \
    {                                                                                              \
        (uint64_t)(WIDTH(s) == 0 ? (s) : 4 + (s) % 4) << WIDTH(s), (UINT64_C(1) << WIDTH(s)) - 1,  \
            WIDTH(s)                                                                               \
    }
#define SYMBOLS_4(s) SYMBOL(s), SYMBOL((s) + 1), SYMBOL((s) + 2), SYMBOL((s) + 3)
#define SYMBOLS_16(s) SYMBOLS_4(s), SYMBOLS_4((s) + 4), SYMBOLS_4((s) + 8), SYMBOLS_4((s) + 12)
#define SYMBOLS_64(s)                                                                              \
    SYMBOLS_16(s), SYMBOLS_16((s) + 16), SYMBOLS_16((s) + 32), SYMBOLS_16((s) + 48)

/* The high bits that a symbol stands for, and the mask and the number of the stored ones. */
static const struct symbol {
    uint64_t high, mask;
    unsigned width;
} symbol_table[256] = {SYMBOLS_64(0), SYMBOLS_64(64), SYMBOLS_64(128), SYMBOLS_64(192)};

uint64_t *tide_frame_get_integers(struct tide_frame_reader *reader, size_t count)
{
    uint64_t *values = tide_frame_reader_array(reader, count, sizeof(*values));
    const void *mark = tide_arena_mark(reader->arena);
    const struct tide_slice symbols = tide_frame_get(reader, count);
    const struct tide_slice bits = tide_frame_get(reader, count * sizeof(uint64_t));
    size_t at = 0; /* In bits. */

    if (values == NULL || bits.ptr == NULL || !tide_frame_expect(reader, symbols.len == count))
        return NULL;
    for (size_t i = 0; i < count && at / 8 <= bits.len; i++) {
        const struct symbol symbol = symbol_table[symbols.ptr[i]];
        const unsigned width = symbol.width;
        uint64_t word;

        memcpy(&word, bits.ptr + at / 8, sizeof(word));
        word >>= at % 8;
        if (width > 56 && at % 8 + width > 64)
            word |= (uint64_t)bits.ptr[at / 8 + 8] << (64 - at % 8);
        values[i] = symbol.high | (word & symbol.mask);
        at += width;
    }
    tide_arena_rewind(reader->arena, mark);
    return tide_frame_expect(reader, (at + 7) / 8 == bits.len) ? values : NULL;
}

void tide_frame_skip(struct tide_frame_reader *reader, unsigned count)
{
    while (count-- > 0) {
        const uint64_t header = tide_get_uvarint(&reader->section);

        if (header % 2 != 0)
            (void)tide_get_bytes(&reader->section);
        else
            (void)tide_get_slice(&reader->section, (size_t)header / 2);
    }
}

struct tide_slice *tide_frame_entries(struct tide_frame_reader *reader, struct tide_slice contents,
                                      size_t count, size_t bytes_max)
{
    struct tide_slice *entries = tide_frame_reader_array(reader, count + 1, sizeof(*entries));
    struct tide_reader from = tide_reader(contents);

    if (entries == NULL)
        return NULL;
    entries[0] = (struct tide_slice){NULL, 0};
    for (size_t i = 1; i <= count; i++) {
        const size_t len = (size_t)tide_frame_code(&from);

        if (!tide_frame_expect(reader, !from.failed && len <= from.rest.len && len <= bytes_max))
            return NULL;
        entries[i] = (struct tide_slice){from.rest.ptr, len};
        from.rest = (struct tide_slice){from.rest.ptr + len, from.rest.len - len};
    }
    return tide_frame_expect(reader, from.rest.len == 0) ? entries : NULL;
}

struct tide_slice tide_frame_fetch(struct tide_frame_reader *reader, struct tide_slice first_page,
                                   const struct tide_pager *pager, size_t offset, size_t len)
{
    struct tide_slice page = first_page;

    if (!tide_frame_expect(reader, true) || len == 0)
        return (struct tide_slice){NULL, 0};
    if (offset >= page.len && offset - page.len < pager->bytes) {
        reader->err = pager->read(pager->context, offset - page.len, &page);
        TIDE_ASSERT(reader->err != TIDE_END);
        offset = 0;
    }
    if (!tide_frame_expect(reader, offset <= page.len && len <= page.len - offset))
        return (struct tide_slice){NULL, 0};
    return (struct tide_slice){page.ptr + offset, len};
}
