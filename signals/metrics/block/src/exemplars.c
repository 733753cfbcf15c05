#include "exemplars_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/blockfile/bloom_filter.h"

/* Further exemplars of a series are dropped, so that a page fits into a frame. Those of a block
 * range take less, unless all have the longest labels. */
#define SERIES_BYTES_MAX ((size_t)2 << 20)

/* ---- Writing ---- */

static enum tide_err page_write(struct tide__exemplars_writer *w, struct tide_page_writer *pages,
                                struct tide_diag *diag)
{
    enum tide_err err = tide_buf_ok(&w->page);

    if (err == TIDE_OK)
        err = tide_page_writer_add(pages, tide_buf_view(&w->page), &w->entry.extent, diag);
    if (err == TIDE_OK)
        err = tide__table_add(&w->table, pages, &w->entry, diag);
    w->entry = (struct tide__table_entry){.first = w->entry.first + w->entry.count};
    tide_buf_reset(&w->page);
    return err;
}

/* Returns whether a time is more than the margin before another. */
static bool is_long_before(int64_t a_ms, int64_t b_ms)
{
    return a_ms < b_ms && (uint64_t)b_ms - (uint64_t)a_ms > TIDE_BLOCK_EXEMPLAR_MARGIN_MS;
}

static int64_t interval_of(int64_t ts_ms)
{
    return ts_ms / TIDE_BLOCK_EXEMPLAR_INTERVAL_MS - (ts_ms % TIDE_BLOCK_EXEMPLAR_INTERVAL_MS < 0);
}

enum tide_err tide__exemplars_add(struct tide__exemplars_writer *w, struct tide_page_writer *pages,
                                  uint32_t series, int64_t first_ms, int64_t last_ms,
                                  const struct tide_exemplar *list, size_t count,
                                  struct tide_diag *diag)
{
    struct tide__table_entry *entry = &w->entry;
    int64_t previous_ms = 0;

    TIDE_ASSERT(series >= entry->first + entry->count);
    tide_buf_reset(&w->list);
    for (const struct tide_exemplar *e = list; e < list + count && w->list.len < SERIES_BYTES_MAX;
         e++) {
        const bool is_first_of_page = w->page.len == 0 && w->list.len == 0;

        if (is_long_before(e->ts_ms, first_ms) || is_long_before(last_ms, e->ts_ms) ||
            (w->list.len > 0 && interval_of(e->ts_ms) == interval_of(previous_ms)))
            continue;
        entry->min_ms = is_first_of_page || e->ts_ms < entry->min_ms ? e->ts_ms : entry->min_ms;
        entry->max_ms = is_first_of_page || e->ts_ms > entry->max_ms ? e->ts_ms : entry->max_ms;
        tide_buf_varint(&w->list, (int64_t)((uint64_t)e->ts_ms - (uint64_t)previous_ms));
        tide_buf_u64(&w->list, e->bits);
        tide_labels_pack(e->labels, &w->list);
        previous_ms = e->ts_ms;
    }
    if (w->list.len == 0 || w->list.failed)
        return tide_buf_ok(&w->list);
    entry->count = series + 1 - entry->first;
    tide_buf_uvarint(&w->page, series);
    tide_buf_bytes(&w->page, tide_buf_view(&w->list));
    return w->page.len >= tide_knobs.block_exemplar_page_bytes ? page_write(w, pages, diag)
                                                               : tide_buf_ok(&w->page);
}

enum tide_err tide__exemplars_finish(struct tide__exemplars_writer *w,
                                     struct tide_page_writer *pages, struct tide_slice *root,
                                     struct tide_diag *diag)
{
    const enum tide_err err = w->page.len > 0 ? page_write(w, pages, diag) : TIDE_OK;

    *root = (struct tide_slice){NULL, 0};
    return err != TIDE_OK || w->entry.first == 0 ? err
                                                 : tide__table_finish(&w->table, pages, root, diag);
}

void tide__exemplars_writer_deinit(struct tide__exemplars_writer *w)
{
    tide__table_writer_deinit(&w->table);
    tide_buf_deinit(&w->page);
    tide_buf_deinit(&w->list);
}

/* ---- Reading ---- */

static const struct tide_page_type page_type = {.name = "a page of exemplars",
                                                .parse = tide_bytes_page_parse};

bool tide_block_has_exemplars(const struct tide_block *block)
{
    return block->exemplars != NULL;
}

static enum tide_err page_enter(struct tide__exemplars_reader *reader, struct tide_extent extent,
                                struct tide_diag *diag)
{
    struct tide_cached_page *loaded;
    enum tide_err err;

    if (reader->page != NULL && reader->offset == extent.offset)
        return TIDE_OK;
    err = tide_page_load(&reader->table.block->file, &page_type, extent, &loaded, diag);
    if (err != TIDE_OK)
        return err;
    tide_page_unref(reader->page);
    reader->page = loaded;
    reader->offset = extent.offset;
    reader->rest = ((struct tide_bytes_page *)loaded)->bytes;
    return TIDE_OK;
}

/* Gets the encoded exemplars of a series in the current page, which may be none. */
static enum tide_err list_find(struct tide__exemplars_reader *reader, uint32_t series,
                               struct tide_slice *out)
{
    struct tide_reader r = tide_reader(reader->rest);

    *out = (struct tide_slice){NULL, 0};
    while (r.rest.len > 0) {
        const uint64_t number = tide_get_uvarint(&r);
        const struct tide_slice list = tide_get_bytes(&r);

        if (number == series)
            *out = list;
        if (number >= series)
            break;
        reader->rest = r.rest;
    }
    return tide_get_ok(&r);
}

static enum tide_err list_decode(struct tide_slice list, int64_t min_ms, int64_t max_ms,
                                 struct tide_arena *arena, struct tide_buf *out)
{
    struct tide_reader r = tide_reader(tide_arena_copy(arena, list));
    struct tide_exemplar e = {.ts_ms = 0};
    enum tide_err err = r.rest.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && r.rest.len > 0) {
        e.ts_ms = (int64_t)((uint64_t)e.ts_ms + (uint64_t)tide_get_varint(&r));
        e.bits = tide_get_u64(&r);
        err = tide_labels_unpack(&r, arena, &e.labels);
        if (err == TIDE_OK)
            err = tide_get_ok(&r);
        if (err == TIDE_OK && e.ts_ms >= min_ms && e.ts_ms <= max_ms)
            tide_buf_add(out, &e, sizeof(e));
    }
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

enum tide_err tide__exemplars_read(struct tide__exemplars_reader *reader, uint32_t series,
                                   int64_t min_ms, int64_t max_ms, struct tide_arena *arena,
                                   struct tide_buf *out, struct tide_diag *diag)
{
    const struct tide_block_info *info = &reader->table.block->info;
    struct tide_slice list;
    enum tide_err err;

    if (series >= tide__table_key_end(reader->table.root))
        return TIDE_OK;
    min_ms = min_ms > info->min_ms ? min_ms : info->min_ms;
    max_ms = max_ms < info->max_ms ? max_ms : info->max_ms;
    err = tide__table_seek(&reader->table, series, diag);
    if (err != TIDE_OK || reader->table.group->min_ms > max_ms ||
        reader->table.group->max_ms < min_ms)
        return err;
    err = page_enter(reader, reader->table.group->extent, diag);
    if (err != TIDE_OK)
        return err;
    err = list_find(reader, series, &list);
    if (err == TIDE_OK && list.len > 0)
        err = list_decode(list, min_ms, max_ms, arena, out);
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "block: the exemplars of series %u are corrupt", series);
    return err;
}

void tide__exemplars_reader_deinit(struct tide__exemplars_reader *reader)
{
    tide__table_release(&reader->table);
    tide_page_unref(reader->page);
}

enum tide_err tide__exemplars_verify(struct tide_block *block, struct tide_diag *diag)
{
    struct tide__exemplars_reader reader = {.table = {.block = block, .root = block->exemplars}};
    const uint32_t end = tide__table_key_end(block->exemplars);
    struct tide_buf list = {0};
    struct tide_arena *arena;
    enum tide_err err;

    if (end == 0)
        return TIDE_OK;
    if (end > block->info.series)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "block: exemplars belong to an unknown series");
    arena = tide_arena_new(0);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    for (uint32_t series = 0; err == TIDE_OK && series < end; series++) {
        tide_arena_reuse(arena);
        tide_buf_reset(&list);
        err = tide__exemplars_read(&reader, series, INT64_MIN, INT64_MAX, arena, &list, diag);
    }
    tide__exemplars_reader_deinit(&reader);
    tide_buf_deinit(&list);
    tide_arena_free(arena);
    return err;
}
