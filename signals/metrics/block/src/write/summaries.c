/* Computes the summaries of long series, and writes them to pages. query/summary_private.h says
 * what they are for.
 *
 * The writer of samples works on a group of series at a time. Before it writes the group's pages,
 * tide__summaries_stage() decodes the chunks again, and encodes a summary for each series that
 * qualifies. Whether the file has room for them is known only when these pages are compressed. So
 * the summaries wait in `staged`, and tide__summaries_commit() keeps those that fit. */
#include "query/summary_private.h"

#include "samples_write_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"

/* An upper bound for the frame of a page, its count and its share of the page table. */
#define PAGE_OVERHEAD_BYTES 64u

struct slices {
    size_t count;
    size_t last; /* The slice of the last chunk so far. */
    double ends[2], sum;
    uint32_t flags;
    bool has_starts, are_whole;
    struct tide__slice_state states[TIDE__SUMMARY_SLICES_MAX];
    double columns[TIDE__SUMMARY_COLUMNS][TIDE__SUMMARY_SLICES_MAX];
};

/* ---- One series ---- */

/* Returns the flags that some consecutive values give to their slices. */
static uint32_t flags_of(const double *values, size_t count)
{
    const uint64_t sign = UINT64_C(1) << 63, infinity = UINT64_C(0x7ff) << 52;
    uint64_t unordered = 0;
    size_t rising = 1;

    /* This loop has no branches, so that it is vectorized. Only a NaN has a larger magnitude than
     * infinity, so only then does the first difference wrap around and set the top bit. The second
     * wraps around only for a zero, and keeps its top bit only if the sign is set: for -0. */
    for (size_t i = 0; i < count; i++) {
        const uint64_t bits = tide_value_bits(values[i]), magnitude = bits & ~sign;

        unordered |= (infinity - magnitude) | ((magnitude - 1) & bits);
    }
    while (rising < count && !(values[rising] < values[rising - 1]))
        rising++;
    return (unordered >= sign ? TIDE__SLICE_UNORDERED : 0u) |
           (rising < count ? TIDE__SLICE_FALLS : 0u);
}

/* Begins slices up to one. Their extremes repeat those before, which takes the least space. */
static void slices_extend(struct slices *s, size_t until)
{
    for (; s->count <= until; s->count++) {
        s->states[s->count] = (struct tide__slice_state){.samples = 0};
        for (enum tide__summary_column c = 0; c < TIDE__SUMMARY_COLUMNS; c++)
            s->columns[c][s->count] =
                s->count == 0 || c == TIDE__SUMMARY_SUM ? 0 : s->columns[c][s->count - 1];
    }
}

/* Adds the values of a chunk, which follows those that were added before. */
static void values_add(struct slices *s, size_t slice, const double *values, size_t count)
{
    const bool is_first = s->count == 0, begins_slice = slice >= s->count;
    const uint32_t own = flags_of(values, count),
                   shared = is_first ? 0 : flags_of((double[]){s->ends[1], values[0]}, 2);
    const double sum_before = s->sum;
    double results[TIDE__SUMMARY_COLUMNS] = {values[0], values[count - 1], 0};

    TIDE_ASSERT(slice < TIDE__SUMMARY_SLICES_MAX);
    slices_extend(s, slice);
    s->states[s->last].flags |= shared;
    s->states[slice].flags |= own | shared;
    s->states[slice].samples += (uint32_t)count;
    s->flags |= own | shared;
    s->ends[0] = is_first ? values[0] : s->ends[0];
    s->ends[1] = values[count - 1];
    s->last = slice;
    s->are_whole = s->are_whole && tide_values_add_exactly(values, count, &s->sum);
    results[TIDE__SUMMARY_SUM] = s->sum - sum_before;
    if ((own & TIDE__SLICE_UNORDERED) != 0)
        return;
    for (enum tide__summary_column c = 0; c < TIDE__SUMMARY_COLUMNS; c++) {
        double *to = &s->columns[c][slice];

        if (c != TIDE__SUMMARY_SUM && own != 0)
            results[c] = tide__summary_reduce(c, values, count);
        *to = begins_slice ? results[c] : tide__summary_reduce(c, (double[]){*to, results[c]}, 2);
    }
}

static void values_encode(const double *values, size_t count, struct tide_buf *out)
{
    uint64_t bits[TIDE__SUMMARY_SLICES_MAX];

    memcpy(bits, values, count * sizeof(*bits));
    tide_values_encode(bits, count, out);
}

static void slices_encode(const struct slices *s, struct tide_buf *out)
{
    /* Rising values have their extremes at their ends, and hardly anyone adds them up. */
    const bool rises = s->flags == 0;
    double states[TIDE__SUMMARY_SLICES_MAX];
    unsigned contents = s->has_starts ? TIDE__SUMMARY_HAS_STARTS : 0;

    /* A reader rejects any other summary as corrupt. */
    TIDE_ASSERT(s->count >= 2);
    TIDE_ASSERT(s->states[0].samples > 0);
    TIDE_ASSERT(s->states[s->count - 1].samples > 0);
    if (!rises)
        contents |= 1u << TIDE__SUMMARY_MIN | 1u << TIDE__SUMMARY_MAX;
    if (s->are_whole && (!rises || s->ends[0] == s->ends[1]))
        contents |= 1u << TIDE__SUMMARY_SUM;
    for (size_t i = 0; i < s->count; i++)
        states[i] = s->states[i].samples * TIDE__STATE_SAMPLE + s->states[i].flags;
    tide_buf_uvarint(out, s->count);
    tide_buf_byte(out, (uint8_t)contents);
    values_encode(s->ends, 2, out);
    values_encode(states, s->count, out);
    for (enum tide__summary_column c = 0; c < TIDE__SUMMARY_COLUMNS; c++)
        if ((contents >> c & 1) != 0)
            values_encode(s->columns[c], s->count, out);
}

static bool gets_summary(const struct tide__new_chunk *chunks, size_t count)
{
    const struct tide__new_chunk *last = &chunks[count - 1];
    uint64_t samples = 0;

    for (size_t i = 0; i < count; i++) {
        if ((chunks[i].kind & ~TIDE__CHUNK_STARTS) != TIDE__CHUNK_FLOATS)
            return false;
        samples += chunks[i].count;
    }
    return samples >= tide_knobs.block_summary_samples_min &&
           samples <= TIDE__SUMMARY_SAMPLES_MAX && chunks->min_ms >= -TIDE__SUMMARY_TIME_MS_MAX &&
           last->max_ms <= TIDE__SUMMARY_TIME_MS_MAX && last->slice > chunks->slice &&
           last->slice - chunks->slice < TIDE__SUMMARY_SLICES_MAX;
}

static enum tide_err series_stage(struct tide__summaries_writer *w, uint32_t series,
                                  const struct tide__new_chunk *chunks, size_t count,
                                  const uint8_t *content)
{
    struct slices s = {.are_whole = true};

    for (const struct tide__new_chunk *chunk = chunks; chunk < chunks + count; chunk++) {
        const struct tide_slice bytes = {content + chunk->at, chunk->len};
        double values[TIDE_VALUES_MAX];
        size_t used;

        if (tide_values_decode(bytes, chunk->count, (uint64_t *)(void *)values, &used) != TIDE_OK)
            return TIDE_ERR_CORRUPT;
        values_add(&s, (size_t)(chunk->slice - chunks->slice), values, chunk->count);
        s.has_starts = s.has_starts || (chunk->kind & TIDE__CHUNK_STARTS) != 0;
    }
    tide_buf_reset(&w->body);
    slices_encode(&s, &w->body);
    tide_buf_u32(&w->staged, series);
    tide_buf_varint(&w->staged, chunks->min_ms);
    tide_buf_varint(&w->staged, chunks[count - 1].max_ms);
    tide_buf_bytes(&w->staged, tide_buf_view(&w->body));
    return w->body.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&w->staged);
}

enum tide_err tide__summaries_stage(struct tide__summaries_writer *w, uint32_t first_series,
                                    const struct tide__new_chunk *chunks, size_t count,
                                    struct tide_buf *content)
{
    uint8_t *pad = tide_buf_reserve(content, TIDE_VALUES_PAD);
    enum tide_err err = TIDE_OK;

    if (pad == NULL)
        return TIDE_ERR_NO_MEMORY;
    memset(pad, 0, TIDE_VALUES_PAD);
    for (size_t first = 0, end = 0; err == TIDE_OK && first < count; first = end) {
        while (end < count && chunks[end].series == chunks[first].series)
            end++;
        if (gets_summary(chunks + first, end - first))
            err = series_stage(w, first_series + chunks[first].series, chunks + first, end - first,
                               content->ptr);
    }
    return err;
}

/* ---- Pages ---- */

static enum tide_err page_write(struct tide__summaries_writer *w, struct tide_page_writer *pages,
                                struct tide_diag *diag)
{
    enum tide_err err;

    TIDE_ASSERT(w->page_count > 0);
    TIDE_ASSERT(w->series >= w->entry.first);
    tide_buf_reset(&w->body);
    tide_buf_uvarint(&w->body, w->page_count);
    tide_buf_slice(&w->body, tide_buf_view(&w->page));
    w->entry.count = w->series + 1 - w->entry.first;
    err = tide_buf_ok(&w->body);
    if (err == TIDE_OK)
        err = tide_page_writer_add(pages, tide_buf_view(&w->body), &w->entry.extent, diag);
    if (err == TIDE_OK)
        err = tide__table_add(&w->table, pages, &w->entry, diag);
    w->stored_bytes += w->entry.extent.bytes + PAGE_OVERHEAD_BYTES;
    w->entry.first = w->series + 1;
    w->page.len = w->page_count = w->series = 0;
    w->first_ms = w->last_ms = 0;
    return err;
}

static bool has_room(const struct tide__summaries_writer *w, const struct tide_page_writer *pages)
{
    return (w->stored_bytes + w->page.len + PAGE_OVERHEAD_BYTES) *
               (100 + tide_knobs.block_summary_percent_max) <=
           tide_page_writer_bytes(pages) * tide_knobs.block_summary_percent_max;
}

enum tide_err tide__summaries_commit(struct tide__summaries_writer *w,
                                     struct tide_page_writer *pages, struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(tide_buf_view(&w->staged));
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && r.rest.len > 0) {
        const size_t before = w->page.len;
        const uint32_t series = tide_get_u32(&r);
        const int64_t first_ms = tide_get_varint(&r), last_ms = tide_get_varint(&r);

        /* Readers search the summaries of a page by their series. */
        TIDE_ASSERT(w->page_count == 0 || series > w->series);
        TIDE_ASSERT(first_ms < last_ms);
        tide_buf_uvarint(&w->page, series - w->series);
        tide_buf_varint(&w->page, first_ms - w->first_ms);
        tide_buf_varint(&w->page, last_ms - w->last_ms);
        tide_buf_slice(&w->page, tide_get_bytes(&r));
        err = tide_buf_ok(&w->page);
        if (err != TIDE_OK || !has_room(w, pages)) {
            w->page.len = before;
            continue;
        }
        w->page_count++;
        w->series = series;
        w->first_ms = first_ms;
        w->last_ms = last_ms;
        if (w->page.len >= tide_knobs.block_summary_page_bytes)
            err = page_write(w, pages, diag);
    }
    TIDE_ASSERT(!r.failed);
    tide_buf_reset(&w->staged);
    return err;
}

enum tide_err tide__summaries_finish(struct tide__summaries_writer *w,
                                     struct tide_page_writer *pages, struct tide_slice *root,
                                     struct tide_diag *diag)
{
    const enum tide_err err = w->page_count > 0 ? page_write(w, pages, diag) : TIDE_OK;

    *root = (struct tide_slice){NULL, 0};
    if (err != TIDE_OK || w->stored_bytes == 0)
        return err;
    return tide__table_finish(&w->table, pages, root, diag);
}

void tide__summaries_writer_deinit(struct tide__summaries_writer *w)
{
    tide__table_writer_deinit(&w->table);
    tide_buf_deinit(&w->staged);
    tide_buf_deinit(&w->body);
    tide_buf_deinit(&w->page);
}
