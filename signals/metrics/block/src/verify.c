/* Checks a whole block: first the checksum of every page, then the samples, summaries and
 * exemplars. */
#include "exemplars_private.h"
#include "query/summary_private.h"

#include "tide/base/mem.h"

struct check {
    struct tide_block *block;
    struct tide__pins pins;
    struct tide__summary_cursor summaries;
    struct tide_arena *arena;
    struct tide__decoded decoded;
    uint32_t series;    /* The one that is being checked. */
    uint32_t ahead_end; /* Series before it have been prefetched. */
    uint32_t numbers[TIDE__PREFETCH_SERIES_MAX];
    bool has_samples; /* The series has had samples so far, */
    int64_t last_ms;  /* and the last of them. */
    struct tide_block_info sums;
};

/* Implements tide__pins.missed. */
static enum tide_err read_ahead(void *context, struct tide_diag *diag)
{
    struct check *c = context;
    size_t count = 0;
    enum tide_err err;

    if (c->series < c->ahead_end)
        return TIDE_OK;
    for (; count < TIDE__PREFETCH_SERIES_MAX && c->series + count < c->block->info.series; count++)
        c->numbers[count] = c->series + (uint32_t)count;
    err = tide__samples_prefetch(
        c->block, c->numbers, &count,
        (struct tide_series_prefetch){.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX},
        tide_page_prefetch_bytes(&c->block->file, 1), diag);
    c->ahead_end = c->series + (uint32_t)count;
    return err;
}

static enum tide_err chunk_verify(struct check *c, const struct tide__page *page,
                                  const struct tide__table_entry *entry,
                                  const struct tide__chunk *chunk, struct tide_diag *diag)
{
    const struct tide__decoded *d = &c->decoded;
    uint64_t bits[TIDE_VALUES_MAX];
    int64_t min_ms, max_ms;
    enum tide_err err = tide__chunk_decode(chunk, c->arena, bits, &c->decoded);

    if (err != TIDE_OK)
        return err;
    if (d->has_histograms) {
        min_ms = d->times_ms[0];
        max_ms = d->times_ms[d->count - 1];
        c->sums.histograms += d->count;
        tide_arena_reuse(c->arena);
    } else {
        const struct tide__column *column = &page->columns[chunk->column];

        err = column->ref == 0 ? TIDE_OK : tide__pins_column(&c->pins, column, &column, diag);
        if (err != TIDE_OK)
            return err;
        min_ms = column->min_ms;
        max_ms = column->max_ms;
    }
    if (min_ms < entry->min_ms || max_ms > entry->max_ms ||
        (c->has_samples && min_ms <= c->last_ms))
        return TIDE_ERR_CORRUPT;
    c->has_samples = true;
    c->last_ms = max_ms;
    c->sums.samples += d->count;
    c->sums.chunks++;
    c->sums.min_ms = min_ms < c->sums.min_ms ? min_ms : c->sums.min_ms;
    c->sums.max_ms = max_ms > c->sums.max_ms ? max_ms : c->sums.max_ms;
    return TIDE_OK;
}

static enum tide_err summary_verify(struct check *c, uint64_t samples, struct tide_diag *diag)
{
    const struct tide__series_summary *s;
    const enum tide_err err = tide__summary_find(&c->summaries, c->series, &s, diag);

    if (err != TIDE_OK || s == NULL || (s->all.samples == samples && s->last_ms == c->last_ms))
        return err;
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "block: the summary of series %u does not match its samples", c->series);
}

static enum tide_err series_verify(struct check *c, struct tide_diag *diag)
{
    const uint64_t samples_before = c->sums.samples;
    enum tide_err err = tide__pins_seek(&c->pins, c->series, diag);

    c->has_samples = false;
    /* The pins cover all times, so they have a page for each entry of the group. */
    for (size_t i = 0; err == TIDE_OK && i < c->pins.page_count; i++) {
        const struct tide__table_entry *entry = &c->pins.samples.group[i];
        const struct tide__page *page = c->pins.pages[i].page;
        const uint32_t *first = &page->first_chunks[c->series - page->first_series];

        for (uint32_t k = first[0]; err == TIDE_OK && k < first[1]; k++) {
            err = chunk_verify(c, page, entry, &page->chunks[k], diag);
            if (err == TIDE_ERR_CORRUPT)
                tide_diag_set(diag, "block: chunk %u of the page at offset %llu is corrupt", k,
                              (unsigned long long)entry->extent.offset);
        }
    }
    if (err == TIDE_OK && !c->has_samples)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: series %u has no samples", c->series);
    return err == TIDE_OK ? summary_verify(c, c->sums.samples - samples_before, diag) : err;
}

static enum tide_err sums_verify(const struct tide_block_info *sums,
                                 const struct tide_block_info *info, struct tide_diag *diag)
{
    if (sums->samples == info->samples && sums->histograms == info->histograms &&
        sums->chunks == info->chunks && sums->min_ms == info->min_ms &&
        sums->max_ms == info->max_ms)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "block: the content (%llu samples, %llu chunks) or its time range does "
                         "not match the header (%llu samples, %llu chunks)",
                         (unsigned long long)sums->samples, (unsigned long long)sums->chunks,
                         (unsigned long long)info->samples, (unsigned long long)info->chunks);
}

static enum tide_err samples_verify(struct tide_block *block, struct tide_diag *diag)
{
    struct check *c = tide_mem_alloc(sizeof(*c));
    enum tide_err err;

    if (c == NULL)
        return TIDE_ERR_NO_MEMORY;
    c->block = block;
    c->ahead_end = 0;
    c->summaries =
        (struct tide__summary_cursor){.table = {.block = block, .root = block->summaries}};
    c->sums = (struct tide_block_info){.min_ms = INT64_MAX, .max_ms = INT64_MIN};
    c->arena = tide_arena_new(0);
    tide__pins_init(&c->pins, block);
    c->pins.missed = read_ahead;
    c->pins.context = c;
    err = c->arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    for (c->series = 0; err == TIDE_OK && c->series < block->info.series; c->series++)
        err = series_verify(c, diag);
    if (err == TIDE_OK)
        err = sums_verify(&c->sums, &block->info, diag);
    tide__pins_deinit(&c->pins);
    tide__summary_cursor_release(&c->summaries);
    tide_arena_free(c->arena);
    tide_mem_free(c);
    return err;
}

enum tide_err tide_block_verify(struct tide_block *block, struct tide_diag *diag)
{
    enum tide_err err = tide_blockfile_verify(&block->file, diag);

    if (err == TIDE_OK)
        err = tide_block_index_verify(&block->file,
                                      tide_level_resolution_ms(block->info.level) == 0, diag);
    if (err == TIDE_OK)
        err = samples_verify(block, diag);
    return err == TIDE_OK ? tide__exemplars_verify(block, diag) : err;
}
