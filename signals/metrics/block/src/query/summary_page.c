/* Parses pages of summaries, and finds the summary of a series. */
#include "summary_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Five numbers and two chunks. */
#define SUMMARY_BYTES_MIN 9u
/* Operations on a single result would wait for each other, so there are several. */
#define LANES 8u
/* Read-ahead covers at most this many series and pages. */
#define AHEAD_SERIES 4096u
#define AHEAD_PAGES 256u

static inline double combine(enum tide__summary_column column, double a, double b)
{
    if (column == TIDE__SUMMARY_SUM)
        return a + b;
    return (column == TIDE__SUMMARY_MIN ? a < b : a > b) ? a : b;
}

/* Always inlined, so that each column gets a loop without branches. */
static inline __attribute__((always_inline)) double reduce(enum tide__summary_column column,
                                                           const double *values, size_t count)
{
    double result = column == TIDE__SUMMARY_SUM ? 0 : values[0], lanes[LANES];
    size_t i = 0;

    if (count >= LANES) {
        memcpy(lanes, values, sizeof(lanes));
        for (i = LANES; count - i >= LANES; i += LANES)
            for (size_t k = 0; k < LANES; k++)
                lanes[k] = combine(column, lanes[k], values[i + k]);
        for (size_t k = 0; k < LANES; k++)
            result = combine(column, result, lanes[k]);
    }
    for (; i < count; i++)
        result = combine(column, result, values[i]);
    return result;
}

double tide__summary_reduce(enum tide__summary_column column, const double *values, size_t count)
{
    TIDE_ASSERT(count > 0);
    if (column == TIDE__SUMMARY_SUM)
        return reduce(TIDE__SUMMARY_SUM, values, count);
    return column == TIDE__SUMMARY_MIN ? reduce(TIDE__SUMMARY_MIN, values, count)
                                       : reduce(TIDE__SUMMARY_MAX, values, count);
}

/* ---- Parsing ---- */

static void values_decode(struct tide_slice encoded, uint32_t slices, double *out)
{
    size_t used;
    const enum tide_err err = tide_values_decode(encoded, slices, (uint64_t *)(void *)out, &used);

    TIDE_ASSERT(err == TIDE_OK);
    TIDE_ASSERT(used == encoded.len);
}

/* Returns the state that a stored number stands for. The number is from 0 to INT32_MAX. */
static inline struct tide__slice_state state_of(double stored)
{
    const uint32_t number = (uint32_t)(int32_t)stored;

    return (struct tide__slice_state){.samples = number / TIDE__STATE_SAMPLE,
                                      .flags = number % TIDE__STATE_SAMPLE};
}

void tide__summary_decode_states(const struct tide__series_summary *summary,
                                 struct tide__slice_state *out)
{
    const size_t count = summary->slices;
    double stored[TIDE__SUMMARY_SLICES_MAX];

    values_decode(summary->states, summary->slices, stored);
    for (size_t i = 0; i < count; i++)
        out[i] = state_of(stored[i]);
}

void tide__summary_decode_column(const struct tide__series_summary *summary,
                                 enum tide__summary_column column, double *out)
{
    TIDE_ASSERT(column < TIDE__SUMMARY_COLUMNS);
    values_decode(summary->columns[column], summary->slices, out);
}

static bool values_parse(struct tide_reader *r, size_t count, double *values,
                         struct tide_slice *encoded)
{
    size_t used;

    if (r->failed ||
        tide_values_decode(r->rest, count, (uint64_t *)(void *)values, &used) != TIDE_OK)
        return false;
    *encoded = tide_get_slice(r, used);
    return true;
}

/* Sets s->all from the stored states. Returns false if they are invalid. */
static bool states_add_up(const double *states, struct tide__series_summary *s)
{
    uint64_t samples = 0;
    uint32_t flags = 0;

    for (size_t i = 0; i < s->slices; i++) {
        const double least = i == 0 || i + 1 == s->slices ? TIDE__STATE_SAMPLE : 0;

        if (!(states[i] >= least && states[i] <= INT32_MAX))
            return false;
        samples += state_of(states[i]).samples;
        flags |= state_of(states[i]).flags;
    }
    s->all = (struct tide__slice_state){.samples = (uint32_t)samples, .flags = flags};
    return samples <= TIDE__SUMMARY_SAMPLES_MAX;
}

/* *s has the summary before this one, or zeros. */
static bool summary_parse(struct tide_reader *r, struct tide__series_summary *s)
{
    double values[TIDE__SUMMARY_SLICES_MAX];
    struct tide_slice ends;
    unsigned contents;

    s->series += (uint32_t)tide_get_uvarint_max(r, UINT32_MAX - s->series);
    s->first_ms = tide_wrapping_add(s->first_ms, tide_get_varint(r));
    s->last_ms = tide_wrapping_add(s->last_ms, tide_get_varint(r));
    s->slices = (uint32_t)tide_get_uvarint_max(r, TIDE__SUMMARY_SLICES_MAX);
    contents = tide_get_kind(r, 2 * TIDE__SUMMARY_HAS_STARTS - 1);
    s->has_starts = (contents & TIDE__SUMMARY_HAS_STARTS) != 0;
    if (s->slices < 2 || s->first_ms >= s->last_ms || s->first_ms < -TIDE__SUMMARY_TIME_MS_MAX ||
        s->last_ms > TIDE__SUMMARY_TIME_MS_MAX || !values_parse(r, 2, values, &ends))
        return false;
    s->first = values[0];
    s->last = values[1];
    if (!values_parse(r, s->slices, values, &s->states) || !states_add_up(values, s))
        return false;
    for (enum tide__summary_column c = 0; c < TIDE__SUMMARY_COLUMNS; c++) {
        s->columns[c] = (struct tide_slice){NULL, 0};
        if ((contents >> c & 1) == 0)
            continue;
        if (!values_parse(r, s->slices, values, &s->columns[c]))
            return false;
        s->totals[c] = tide__summary_reduce(c, values, s->slices);
    }
    return true;
}

static enum tide_err page_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    struct tide_reader r = tide_reader(raw);
    struct tide__series_summary s = {.series = 0};
    const size_t count = tide_get_count(&r, SUMMARY_BYTES_MIN),
                 bytes = sizeof(struct tide__summary_page) + count * sizeof(s) + r.rest.len +
                         TIDE_VALUES_PAD;
    struct tide__summary_page *page;

    if (count == 0)
        return TIDE_ERR_CORRUPT;
    page = tide_mem_new(bytes);
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    page->base.memory_bytes = bytes;
    r.rest.ptr = memcpy(page->summaries + count, r.rest.ptr, r.rest.len);
    while (page->count < count && summary_parse(&r, &s) &&
           (page->count == 0 || s.series > page->summaries[page->count - 1].series))
        page->summaries[page->count++] = s;
    if (page->count < count || tide_get_end(&r) != TIDE_OK) {
        tide_mem_free(page);
        return TIDE_ERR_CORRUPT;
    }
    *out = &page->base;
    return TIDE_OK;
}

const struct tide_page_type tide__summary_page_type = {.name = "a page of summaries",
                                                       .parse = page_parse};

/* ---- Finding ---- */

enum tide_err tide__summaries_prefetch(const struct tide__block_set *set, size_t first,
                                       size_t *count, struct tide_prefetch_buffer *buffer,
                                       struct tide_diag *diag)
{
    struct tide__table_cursor table = {.block = set->block, .root = set->block->summaries};
    const uint64_t bytes_max =
        buffer != NULL ? UINT64_MAX
                       : tide_page_prefetch_bytes(&set->block->file, set->sets_in_turns);
    const size_t most = *count < AHEAD_SERIES ? *count : AHEAD_SERIES;
    struct tide_extent extents[AHEAD_PAGES];
    uint32_t series[AHEAD_SERIES];
    size_t pages = 0, bytes = 0, i = 0;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(*count > 0 && first + *count <= set->base.count);
    tide__set_numbers(set, first, most, series);
    for (; err == TIDE_OK && i < most && pages < AHEAD_PAGES && bytes <= bytes_max; i++) {
        if (series[i] >= tide__table_key_end(table.root))
            continue;
        err = tide__table_seek(&table, series[i], diag);
        if (err == TIDE_OK &&
            (pages == 0 || extents[pages - 1].offset != table.group->extent.offset)) {
            extents[pages++] = table.group->extent;
            bytes += table.group->extent.bytes;
        }
    }
    tide__table_release(&table);
    *count = i;
    if (err != TIDE_OK)
        return err;
    return tide_prefetch_buffer_fill(buffer, &set->block->file, &tide__summary_page_type, extents,
                                     pages, diag);
}

static enum tide_err page_enter(struct tide__summary_cursor *cursor, struct tide_extent extent,
                                struct tide_diag *diag)
{
    struct tide_blockfile *file = &cursor->table.block->file;
    struct tide_cached_page *page = tide_page_find(file, &tide__summary_page_type, extent);
    enum tide_err err = TIDE_OK;

    if (page == NULL && cursor->set != NULL) {
        size_t count = cursor->set->base.count - cursor->position;

        err = tide__summaries_prefetch(cursor->set, cursor->position, &count, NULL, diag);
    }
    if (err == TIDE_OK && page == NULL)
        err = tide_page_load(file, &tide__summary_page_type, extent, &page, diag);
    if (err != TIDE_OK)
        return err;
    tide_page_unref((struct tide_cached_page *)cursor->page);
    cursor->page = (struct tide__summary_page *)page;
    cursor->offset = extent.offset;
    return TIDE_OK;
}

enum tide_err tide__summary_find(struct tide__summary_cursor *cursor, uint32_t series,
                                 const struct tide__series_summary **out, struct tide_diag *diag)
{
    const struct tide__summary_page *page = cursor->page;
    size_t at = cursor->next, high;
    enum tide_err err;

    *out = NULL;
    if (page == NULL || at >= page->count || page->summaries[at].series != series) {
        if (series >= tide__table_key_end(cursor->table.root))
            return TIDE_OK;
        err = tide__table_seek(&cursor->table, series, diag);
        if (err == TIDE_OK &&
            (page == NULL || cursor->offset != cursor->table.group->extent.offset))
            err = page_enter(cursor, cursor->table.group->extent, diag);
        if (err != TIDE_OK)
            return err;
        page = cursor->page;
        at = 0;
        high = page->count;
        TIDE_SEARCH(at, high, mid, page->summaries[mid].series < series);
        if (at == page->count || page->summaries[at].series != series)
            return TIDE_OK;
    }
    if (at + 2 < page->count) { /* A query reads the pages of many blocks in turn. */
        __builtin_prefetch(page->summaries[at + 1].states.ptr);
        __builtin_prefetch(&page->summaries[at + 2]);
        __builtin_prefetch(&page->summaries[at + 2].states);
    }
    cursor->next = at + 1;
    *out = &page->summaries[at];
    return TIDE_OK;
}

void tide__summary_cursor_release(struct tide__summary_cursor *cursor)
{
    tide__table_release(&cursor->table);
    tide_page_unref((struct tide_cached_page *)cursor->page);
    cursor->page = NULL;
}
