/* Parses pages of samples and of timestamp columns, and decodes their chunks. */
#include "samples_private.h"

#include "encoding/histograms_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <stdckdint.h>

static uint32_t number(struct tide_reader *r, uint64_t max)
{
    return (uint32_t)tide_get_uvarint_max(r, max);
}

/* ---- Pages of columns ---- */

static enum tide_err column_read(struct tide_reader *r, struct tide__column *out)
{
    const uint32_t count = number(r, TIDE_VALUES_MAX);
    int64_t times_ms[TIDE_VALUES_MAX];
    size_t used = 0;

    if (tide_times_decode(r->rest, count, times_ms, &used) != TIDE_OK || used > UINT16_MAX)
        return TIDE_ERR_CORRUPT;
    *out = (struct tide__column){.min_ms = times_ms[0],
                                 .max_ms = times_ms[count - 1],
                                 .bytes = tide_get_slice(r, used).ptr,
                                 .len = (uint16_t)used,
                                 .count = (uint16_t)count};
    return TIDE_OK;
}

static enum tide_err column_page_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    struct tide__column columns[TIDE__PAGE_COLUMNS_MAX];
    struct tide_reader r = tide_reader(raw);
    struct tide__column_page *page;
    uint32_t count = 0;
    uint8_t *content;
    size_t bytes;

    do {
        if (count == TIDE__PAGE_COLUMNS_MAX || column_read(&r, &columns[count++]) != TIDE_OK)
            return TIDE_ERR_CORRUPT;
    } while (r.rest.len > 0);
    bytes = sizeof(*page) + count * sizeof(*columns) + raw.len + TIDE_VALUES_PAD;
    page = tide_mem_alloc(bytes);
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    page->base.memory_bytes = bytes;
    page->count = count;
    content = memcpy(page->columns + count, raw.ptr, raw.len + TIDE_VALUES_PAD);
    for (uint32_t i = 0; i < count; i++) {
        page->columns[i] = columns[i];
        page->columns[i].bytes = content + (columns[i].bytes - raw.ptr);
    }
    *out = &page->base;
    return TIDE_OK;
}

const struct tide_page_type tide__column_page_type = {.name = "a page of timestamps",
                                                      .parse = column_page_parse};

void tide__column_decode(const struct tide__column *c, int64_t *times_ms)
{
    size_t used;
    enum tide_err err;

    if (c->step_ms != 0) {
        uint64_t at_ms = (uint64_t)c->min_ms;

        for (uint32_t i = 0; i < c->count; i++, at_ms += c->step_ms)
            times_ms[i] = (int64_t)at_ms;
        return;
    }
    err = tide_times_decode((struct tide_slice){c->bytes, c->len}, c->count, times_ms, &used);
    TIDE_ASSERT(err == TIDE_OK); /* column_read() has decoded the same bytes. */
}

/* ---- Pages of samples ---- */

struct tide__page *tide__page_new(const struct tide__page *like, size_t content_bytes)
{
    const size_t first_chunks = ((size_t)like->series + 2) / 2 * 2; /* Keeps the alignment. */
    const size_t bytes = sizeof(*like) + like->chunk_count * sizeof(*like->chunks) +
                         like->column_count * sizeof(*like->columns) +
                         first_chunks * sizeof(*like->first_chunks) + content_bytes +
                         TIDE_VALUES_PAD;
    struct tide__page *page = tide_mem_alloc(bytes);

    if (page == NULL)
        return NULL;
    *page = (struct tide__page){.base.memory_bytes = bytes,
                                .first_series = like->first_series,
                                .series = like->series,
                                .column_count = like->column_count,
                                .chunk_count = like->chunk_count,
                                .content_bytes = content_bytes};
    page->chunks = (void *)(page + 1);
    page->columns = (void *)(page->chunks + page->chunk_count);
    page->first_chunks = (void *)(page->columns + page->column_count);
    page->content = (void *)(page->first_chunks + first_chunks);
    memset(page->content + content_bytes, 0, TIDE_VALUES_PAD);
    return page;
}

static enum tide_err chunks_read(struct tide_reader *r, struct tide__page *page,
                                 size_t content_bytes)
{
    struct tide_slice kinds;
    uint32_t chunks = 0, columns = 0;
    size_t at = 0;

    for (uint32_t i = 0; i < page->series; i++) {
        page->first_chunks[i] = chunks;
        chunks += number(r, page->chunk_count - chunks);
    }
    page->first_chunks[page->series] = chunks;
    kinds = tide_get_slice(r, page->chunk_count);
    if (chunks != page->chunk_count || kinds.len != page->chunk_count)
        return TIDE_ERR_CORRUPT;
    for (uint32_t i = 0; i < page->chunk_count; i++) {
        struct tide__chunk *chunk = &page->chunks[i];
        const bool has_histograms = (kinds.ptr[i] & TIDE__CHUNK_HISTOGRAMS) != 0;
        const uint32_t place = number(r, has_histograms ? TIDE_VALUES_MAX : columns);

        if (kinds.ptr[i] > (TIDE__CHUNK_HISTOGRAMS | TIDE__CHUNK_STARTS) ||
            (has_histograms && place == 0))
            return TIDE_ERR_CORRUPT;
        *chunk = (struct tide__chunk){.kind = kinds.ptr[i]};
        if (has_histograms)
            chunk->count = (uint16_t)place;
        else
            chunk->column = place == 0 ? columns++ : columns - place;
    }
    for (uint32_t i = 0; i < page->chunk_count; i++) {
        page->chunks[i].bytes =
            (struct tide_slice){page->content + at, number(r, content_bytes - at)};
        at += page->chunks[i].bytes.len;
    }
    return columns != page->column_count || at != content_bytes ? TIDE_ERR_CORRUPT : tide_get_ok(r);
}

/* Sets the step and the end of a regular column, and returns whether its timestamps rise. */
static bool step_set(struct tide__column *column, uint64_t step_ms)
{
    uint64_t length_ms;

    column->step_ms = step_ms;
    if (step_ms == 0 || ckd_mul(&length_ms, step_ms, (uint64_t)column->count - 1))
        return false;
    column->max_ms = (int64_t)((uint64_t)column->min_ms + length_ms);
    return column->max_ms >= column->min_ms;
}

static enum tide_err columns_read(struct tide_reader *r, struct tide__page *page)
{
    struct tide__column *const first = page->columns, *const end = first + page->column_count;
    uint64_t ref = 0, start_ms = 0, step_ms = 0;

    for (struct tide__column *c = first; c < end; c++) {
        const uint32_t n = number(r, 2 * TIDE_VALUES_MAX + 1);

        *c = (struct tide__column){.ref = n & 1, .count = (uint16_t)(n >> 1)};
        if (c->count == 0)
            return TIDE_ERR_CORRUPT;
    }
    for (struct tide__column *c = first; c < end; c++) {
        if (c->ref == 0)
            continue;
        ref += (uint64_t)tide_get_varint(r);
        if (ref == 0 || ref > UINT32_MAX)
            return TIDE_ERR_CORRUPT;
        c->ref = (uint32_t)ref;
    }
    for (struct tide__column *c = first; c < end; c++) {
        if (c->ref != 0)
            continue;
        start_ms += (uint64_t)tide_get_varint(r);
        c->min_ms = (int64_t)start_ms;
    }
    for (struct tide__column *c = first; c < end; c++) {
        if (c->ref != 0)
            continue;
        if (c->count > 1)
            step_ms += (uint64_t)tide_get_varint(r);
        if (!step_set(c, c->count > 1 ? step_ms : 1))
            return TIDE_ERR_CORRUPT;
    }
    return tide_get_ok(r);
}

static enum tide_err sample_page_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    struct tide_reader r = tide_reader(raw);
    struct tide__page head, *page;
    size_t content_bytes;

    /* Each series, chunk and column takes at least a byte of the page. */
    head.first_series = number(&r, UINT32_MAX);
    head.series = number(&r, raw.len);
    head.column_count = number(&r, raw.len);
    head.chunk_count = number(&r, raw.len);
    content_bytes = number(&r, raw.len);
    if (tide_get_ok(&r) != TIDE_OK || head.series > UINT32_MAX - head.first_series)
        return TIDE_ERR_CORRUPT;
    page = tide__page_new(&head, content_bytes);
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (chunks_read(&r, page, content_bytes) != TIDE_OK || columns_read(&r, page) != TIDE_OK ||
        r.rest.len != content_bytes) {
        tide_mem_free(page);
        return TIDE_ERR_CORRUPT;
    }
    tide_get_copy(&r, page->content, content_bytes);
    for (uint32_t i = 0; i < page->chunk_count; i++)
        if ((page->chunks[i].kind & TIDE__CHUNK_HISTOGRAMS) == 0)
            page->chunks[i].count = page->columns[page->chunks[i].column].count;
    *out = &page->base;
    return TIDE_OK;
}

const struct tide_page_type tide__sample_page_type = {.name = "a page of samples",
                                                      .parse = sample_page_parse};

/* ---- Chunks ---- */

static enum tide_err starts_read(struct tide_reader *r, struct tide__decoded *out)
{
    int64_t start = 0;

    for (uint32_t at = 0; at < out->count;) {
        uint32_t run = number(r, out->count - at);

        start = (int64_t)((uint64_t)start + (uint64_t)tide_get_varint(r));
        if (run == 0)
            return TIDE_ERR_CORRUPT;
        for (; run > 0; run--)
            out->starts_ms[at++] = start;
    }
    return tide_get_ok(r);
}

enum tide_err tide__floats_decode(const struct tide__chunk *chunk, uint64_t *bits, size_t *used)
{
    if (!chunk->is_random_access)
        return tide_values_decode(chunk->bytes, chunk->count, bits, used);
    tide__random_access_decode(chunk, bits);
    *used = chunk->bytes.len;
    return TIDE_OK;
}

static enum tide_err floats_decode(const struct tide__chunk *chunk, struct tide_reader *r,
                                   uint64_t *bits, struct tide__decoded *out)
{
    size_t used = 0;
    enum tide_err err = tide__floats_decode(chunk, bits, &used);

    out->no_nan =
        err == TIDE_OK && (chunk->is_random_access || tide_values_have_no_nan(chunk->bytes));
    (void)tide_get_slice(r, used);
    return err;
}

/* Reads what follows the values of a chunk. */
static enum tide_err chunk_finish(const struct tide__chunk *chunk, struct tide_reader *r,
                                  struct tide__decoded *out)
{
    out->count = chunk->count;
    out->has_histograms = (chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0;
    out->has_starts = (chunk->kind & TIDE__CHUNK_STARTS) != 0;
    return (out->has_starts && starts_read(r, out) != TIDE_OK) || r->failed || r->rest.len > 0
               ? TIDE_ERR_CORRUPT
               : TIDE_OK;
}

enum tide_err tide__chunk_read_histograms(const struct tide__chunk *chunk,
                                          struct tide_histogram_read *read,
                                          struct tide__decoded *out)
{
    struct tide_reader r = tide_reader(chunk->bytes);
    const struct tide__encoded_histograms encoded = tide__histograms_get_encoded(&r, chunk->count);
    const enum tide_err err = chunk_finish(chunk, &r, out);

    if (err != TIDE_OK)
        return err;
    out->no_nan = false;
    for (size_t i = 1; out->has_starts && i < out->count; i++)
        if (out->starts_ms[i] != out->starts_ms[0])
            read->edges = NULL;
    return tide__histograms_decode(encoded, read);
}

enum tide_err tide__chunk_decode(const struct tide__chunk *chunk, struct tide_arena *arena,
                                 uint64_t *bits, struct tide__decoded *out)
{
    struct tide_reader r = tide_reader(chunk->bytes);
    enum tide_err err;

    if ((chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0) {
        const struct tide_histogram *histograms[TIDE_VALUES_MAX];
        struct tide_histogram_read all = {.mint_ms = INT64_MIN,
                                          .maxt_ms = INT64_MAX,
                                          .arena = arena,
                                          .times_ms = out->times_ms,
                                          .histograms = histograms};

        return tide__chunk_read_histograms(chunk, &all, out);
    }
    err = floats_decode(chunk, &r, bits, out);
    return err == TIDE_OK ? chunk_finish(chunk, &r, out) : err;
}
