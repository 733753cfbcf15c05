/* Chunks in a form that gives each value without decoding the ones before it. Pages that are read
 * repeatedly get it in memory; files never have it. The values are integers divided by a power of
 * ten. Each line of them is stored as its distance above a straight line, because counters and many
 * gauges are nearly straight for a while. This takes about as much memory as the chunk did. The
 * shortest chunks become plain doubles. */
#include "encoding/values_private.h"
#include "samples_private.h"

#include "tide/base/binary.h"
#include "tide/base/mem.h"

/* Values of a line; a multiple of eight, so that each line begins at a byte. */
#define LINE 240u
#define LINES_MAX ((TIDE_VALUES_MAX + LINE - 1) / LINE)
/* Fraction bits of a slope. */
#define SLOPE_BITS 8u
/* A chunk that would grow by more than this factor stays as it is. */
#define GROWTH_MAX 2u

/* Value i is base + (slope * i >> SLOPE_BITS) + an integer of `width` bits, modulo 2^64. */
struct line {
    uint64_t base;
    uint64_t slope;
    uint32_t width; /* 0 to 56. */
    uint32_t at;    /* Offset of its integers from the beginning of the chunk. */
};
struct random_access {
    double divisor;
    struct line lines[LINES_MAX]; /* Chunks with fewer values have fewer. */
};

static size_t line_count(size_t count)
{
    return (count + LINE - 1) / LINE;
}

static size_t head_bytes(size_t count)
{
    return offsetof(struct random_access, lines) + line_count(count) * sizeof(struct line);
}

static uint64_t rise(uint64_t slope, size_t i)
{
    return slope * i >> SLOPE_BITS;
}

/* ---- Encoding ---- */

static struct line line_of(const uint64_t *x, size_t count, uint64_t slope)
{
    int64_t low = INT64_MAX, high = INT64_MIN;
    uint64_t range;

    for (size_t i = 0; i < count; i++) {
        const int64_t distance = (int64_t)(x[i] - rise(slope, i));

        low = distance < low ? distance : low;
        high = distance > high ? distance : high;
    }
    range = (uint64_t)high - (uint64_t)low;
    return (struct line){.base = (uint64_t)low,
                         .slope = slope,
                         .width = range == 0 ? 0 : 64 - (uint32_t)__builtin_clzll(range)};
}

/* Finds the line of some integers, and replaces them with their distances from it. Returns false if
 * they are too far apart. */
static bool line_make(uint64_t *x, size_t count, struct line *line)
{
    const uint64_t growth = x[count - 1] - x[0];

    *line = line_of(x, count, 0);
    /* Falling lines are level. The limit keeps slope * i below 2^64. */
    if (count > 1 && growth < UINT64_C(1) << 48) {
        const struct line sloping = line_of(x, count, (growth << SLOPE_BITS) / (count - 1));

        if (sloping.width < line->width) /* Level lines are decoded faster. */
            *line = sloping;
    }
    for (size_t i = 0; i < count; i++)
        x[i] -= line->base + rise(line->slope, i);
    return line->width <= 56;
}

static size_t packed_bytes(size_t count, unsigned width)
{
    return (count * width + 63) / 64 * 8;
}

/* Packs integers, least significant bit first, into whole words. */
static void pack(const uint64_t *x, size_t count, unsigned width, struct tide_buf *out)
{
    unsigned filled = 0;
    uint64_t word = 0;

    for (size_t i = 0; i < count && width > 0; i++) {
        word |= x[i] << filled;
        filled += width;
        if (filled >= 64) {
            tide_buf_u64(out, word);
            filled -= 64;
            word = filled == 0 ? 0 : x[i] >> (width - filled);
        }
    }
    if (filled > 0)
        tide_buf_u64(out, word);
}

/* Appends the values of a short chunk as doubles. */
static void plain_convert(struct tide__chunk *chunk, struct tide_buf *out)
{
    uint64_t bits[TIDE_VALUES_MAX];
    double values[TIDE__RANDOM_ACCESS_PLAIN_MAX];
    size_t used;

    if (tide_values_decode(chunk->bytes, chunk->count, bits, &used) != TIDE_OK ||
        used != chunk->bytes.len || !tide_values_have_no_nan(chunk->bytes))
        return;
    chunk->bytes.len = chunk->count * sizeof(*values);
    memcpy(values, bits, chunk->bytes.len);
    tide_buf_add(out, values, chunk->bytes.len);
    chunk->is_random_access = true;
    chunk->rises = true;
    for (size_t i = 1; i < chunk->count; i++)
        chunk->rises = chunk->rises && values[i] >= values[i - 1];
}

/* Appends a chunk in this form, and changes the description accordingly. Omits and chunk alone if
 * that is not possible or takes too much memory. */
static void lines_convert(struct tide__chunk *chunk, struct tide_buf *out)
{
    uint64_t x[TIDE__VALUES_ROOM];
    const size_t count = chunk->count;
    size_t bytes = head_bytes(count);
    struct random_access head = {.divisor = 1};
    unsigned exponent;
    bool rises;

    if (!tide__values_integers(chunk->bytes, count, x, &exponent))
        return;
    head.divisor = tide__powers_of_ten[exponent];
    rises = tide__integers_rise(x, count);
    for (size_t at = 0, i = 0; at < count; at += LINE, i++) {
        const size_t n = count - at < LINE ? count - at : LINE;

        if (!line_make(x + at, n, &head.lines[i]))
            return;
        head.lines[i].at = (uint32_t)bytes;
        bytes += packed_bytes(n, head.lines[i].width);
    }
    if (bytes > GROWTH_MAX * chunk->bytes.len + head_bytes(count))
        return;
    tide_buf_add(out, &head, head_bytes(count));
    for (size_t at = 0, i = 0; at < count; at += LINE, i++)
        pack(x + at, count - at < LINE ? count - at : LINE, head.lines[i].width, out);
    chunk->bytes.len = bytes;
    chunk->is_random_access = true;
    chunk->rises = rises;
}

/* ---- Pages ---- */

static size_t aligned(size_t bytes)
{
    return (bytes + 7) & ~(size_t)7;
}

static void bytes_add(struct tide_buf *out, struct tide_slice bytes)
{
    static const uint8_t zeros[8];

    tide_buf_slice(out, bytes);
    tide_buf_add(out, zeros, aligned(bytes.len) - bytes.len);
}

/* Appends a chunk to content, where it takes a multiple of eight bytes. */
static void chunk_convert(struct tide__chunk *chunk, struct tide_buf *content)
{
    const size_t before = content->len;

    if (chunk->kind == TIDE__CHUNK_FLOATS && !chunk->is_random_access)
        (chunk->count <= TIDE__RANDOM_ACCESS_PLAIN_MAX ? plain_convert : lines_convert)(chunk,
                                                                                        content);
    if (content->len == before)
        bytes_add(content, chunk->bytes);
}

enum tide_err tide__page_convert(const struct tide__page *page, struct tide__page **out)
{
    struct tide__chunk *chunks = tide_mem_array(page->chunk_count, sizeof(*chunks));
    struct tide_buf content = {0};
    struct tide__page *copy = NULL;

    for (uint32_t i = 0; chunks != NULL && i < page->chunk_count; i++) {
        chunks[i] = page->chunks[i];
        chunk_convert(&chunks[i], &content);
    }
    if (chunks != NULL && tide_buf_ok(&content) == TIDE_OK)
        copy = tide__page_new(page, content.len);
    if (copy != NULL) {
        copy->is_converted = true;
        memcpy(copy->first_chunks, page->first_chunks,
               ((size_t)page->series + 1) * sizeof(*page->first_chunks));
        memcpy(copy->columns, page->columns, page->column_count * sizeof(*page->columns));
        tide_copy(copy->content, content.ptr, content.len);
        for (size_t i = 0, at = 0; i < page->chunk_count; at += aligned(chunks[i++].bytes.len)) {
            copy->chunks[i] = chunks[i];
            copy->chunks[i].bytes.ptr = copy->content + at;
        }
        *out = copy;
    }
    tide_mem_free(chunks);
    tide_buf_deinit(&content);
    return copy == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* ---- Decoding ---- */

static const struct random_access *random_access_of(const struct tide__chunk *chunk)
{
    return (const void *)chunk->bytes.ptr; /* It is aligned. */
}

static void lines_decode(const struct tide__chunk *chunk, uint64_t *bits)
{
    const struct tide__kernels *kernels = tide__kernels();
    const struct random_access *random_access = random_access_of(chunk);
    uint64_t x[TIDE__VALUES_ROOM];

    for (size_t at = 0; at < chunk->count; at += LINE) {
        const struct line *line = &random_access->lines[at / LINE];
        const size_t count = chunk->count - at < LINE ? chunk->count - at : LINE;
        uint64_t rise_now = 0;

        kernels->unpack(chunk->bytes.ptr + line->at, line->width, count, line->base, x + at);
        if (line->slope != 0)
            for (size_t i = 0; i < count; i++, rise_now += line->slope)
                x[at + i] += rise_now >> SLOPE_BITS; /* Like rise(), without multiplications. */
    }
    kernels->decimals(x, chunk->count, random_access->divisor, bits);
}

void tide__random_access_decode(const struct tide__chunk *chunk, uint64_t *bits)
{
    if (chunk->count <= TIDE__RANDOM_ACCESS_PLAIN_MAX)
        memcpy(bits, chunk->bytes.ptr, chunk->bytes.len);
    else
        lines_decode(chunk, bits);
}

void tide__random_access_pick(const struct tide__chunk *chunk, const struct tide_value_picks *picks,
                              double *picked)
{
    const struct random_access *random_access = random_access_of(chunk);

    if (chunk->count <= TIDE__RANDOM_ACCESS_PLAIN_MAX) {
        for (size_t i = 0; i < picks->count; i++)
            memcpy(&picked[i],
                   chunk->bytes.ptr + (picks->places[i] - picks->first) * sizeof(double),
                   sizeof(double));
        return;
    }
    for (size_t i = 0; i < picks->count; i++) {
        const uint32_t place = picks->places[i] - picks->first, k = place % LINE;
        const struct line *line = &random_access->lines[place / LINE];
        const size_t bit = (size_t)k * line->width;
        const uint64_t distance = tide_load_le64(chunk->bytes.ptr + line->at + bit / 8) >> bit % 8 &
                                  ((UINT64_C(1) << line->width) - 1);

        picked[i] = (double)(int64_t)(line->base + rise(line->slope, k) + distance) /
                    random_access->divisor;
    }
}
