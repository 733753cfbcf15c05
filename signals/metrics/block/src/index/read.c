/* Opens the index of a block, and reads its names, pairs and series. */
#include "block_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Costs in nanoseconds. That of a leaf is between finding it in the cache and reading it. */
#define LEAF_COST 400u
#define ROW_COST 3u
/* A scan checks the query's limits after this many visits. */
#define CHECK_EVERY 1024u
#define RECENT_SYMBOLS 256u

/* ---- The header ---- */

static enum tide_err tree_open(struct tide__btree *tree, uint32_t columns_min,
                               struct tide_reader *r)
{
    tree->columns_min = columns_min;
    return tide__btree_parse(tide_get_bytes(r), &tree->root);
}

enum tide_err tide__index_open(struct tide__block_index *index, struct tide_slice header,
                               uint64_t series, struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(header);
    enum tide_err err = series <= TIDE__INDEX_SERIES_MAX ? TIDE_OK : TIDE_ERR_CORRUPT;

    index->series_count = (uint32_t)series;
    if (err == TIDE_OK)
        err = tree_open(&index->names, TIDE__NAME_COLUMNS, &r);
    if (err == TIDE_OK)
        err = tree_open(&index->pairs, TIDE__PAIR_COLUMNS, &r);
    if (err == TIDE_OK)
        err = tree_open(&index->postings, TIDE__COLUMNS_COMMON, &r);
    if (err == TIDE_OK)
        err = tree_open(&index->series, TIDE__SERIES_LABELS, &r);
    index->pair_count = (uint32_t)tide_get_uvarint_max(&r, TIDE__INDEX_PAIRS_MAX);
    index->name_count = (uint32_t)tide_get_uvarint_max(&r, index->pair_count);
    index->seed_check = tide_get_u64(&r);
    if (err == TIDE_OK)
        err = tide_get_end(&r);
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "block: the header of the index is inconsistent");
    return err;
}

void tide__index_close(struct tide__block_index *index)
{
    tide_mem_free(index->names.root);
    tide_mem_free(index->pairs.root);
    tide_mem_free(index->postings.root);
    tide_mem_free(index->series.root);
}

uint64_t tide__index_memory_bytes(const struct tide__block_index *index)
{
    return index->names.root->cached.memory_bytes + index->pairs.root->cached.memory_bytes +
           index->postings.root->cached.memory_bytes + index->series.root->cached.memory_bytes;
}

uint64_t tide__index_seed_check(uint64_t seed)
{
    return tide_hash64(TIDE_SLICE("fingerprints"), seed);
}

enum tide_err tide__index_result(const struct tide__index_reader *reader, enum tide_err err)
{
    const struct tide_block *block = reader->block;

    if (err == TIDE_OK || err == TIDE_END || err == TIDE_ERR_NO_MEMORY || err == TIDE_ERR_LIMIT ||
        err == TIDE_ERR_TIMEOUT || err == TIDE_ERR_CANCELED)
        return err;
    /* The block was removed in the meantime, so the catalog has a replacement. */
    if (err == TIDE_ERR_NOT_FOUND)
        return TIDE_ERR_UNAVAILABLE;
    tide_log(TIDE_LOG_ERROR, "block", "failed to read a block index",
             "tenant=%s shard=%u name=%s error=%s", block->info.tenant, (unsigned)block->info.shard,
             block->file.name == NULL ? "?" : block->file.name,
             reader->diag == NULL || reader->diag->text[0] == '\0' ? tide_err_text(err)
                                                                   : reader->diag->text);
    return err;
}

/* ---- Time ranges ---- */

void tide__time_range_join(struct tide__time_range *range, const struct tide__time_range *other)
{
    const int64_t later_min_ms = other->min_ms > range->min_ms ? other->min_ms : range->min_ms;
    const int64_t earlier_max_ms = other->max_ms < range->max_ms ? other->max_ms : range->max_ms;
    const bool covers = range->min_ms <= other->min_ms && range->max_ms >= other->max_ms;
    const bool is_covered = other->min_ms <= range->min_ms && other->max_ms >= range->max_ms;

    /* More samples within a range make no gap larger. */
    if (covers && is_covered ? other->gap_bits < range->gap_bits
                             : is_covered || (!covers && other->gap_bits > range->gap_bits))
        range->gap_bits = other->gap_bits;
    if (later_min_ms > earlier_max_ms) {
        const uint32_t bits =
            64 - (uint32_t)__builtin_clzll((uint64_t)later_min_ms - (uint64_t)earlier_max_ms);

        range->gap_bits = bits > range->gap_bits ? bits : range->gap_bits;
    }
    range->min_ms = other->min_ms < range->min_ms ? other->min_ms : range->min_ms;
    range->max_ms = other->max_ms > range->max_ms ? other->max_ms : range->max_ms;
}

struct tide__time_range tide__time_range_read(const struct tide__btree_node *leaf, uint32_t row)
{
    const uint64_t min_ms = tide__btree_get(leaf, TIDE__TIMES_MIN, row);

    return (struct tide__time_range){
        (int64_t)min_ms, (int64_t)(min_ms + tide__btree_get(leaf, TIDE__TIMES_LENGTH, row)),
        (uint32_t)tide__btree_get(leaf, TIDE__TIMES_GAP, row)};
}

int64_t tide__time_unshifted(int64_t ts_ms)
{
    const int64_t rest_ms = ts_ms % TIDE_DOWNSAMPLE_SHIFT_MS;

    if (rest_ms >= TIDE_DOWNSAMPLE_SHIFT_MS / 2)
        return rest_ms - TIDE_DOWNSAMPLE_SHIFT_MS;
    return rest_ms < -TIDE_DOWNSAMPLE_SHIFT_MS / 2 ? rest_ms + TIDE_DOWNSAMPLE_SHIFT_MS : rest_ms;
}

struct tide__time_filter tide__time_filter_of(const struct tide_block_info *info,
                                              const struct tide_select *select)
{
    const int64_t mint_ms = select->mint_ms, maxt_ms = select->maxt_ms;
    struct tide__time_filter filter = {
        .mint_ms = mint_ms,
        .maxt_ms = maxt_ms,
        .takes_none = mint_ms > maxt_ms || mint_ms > info->max_ms || maxt_ms < info->min_ms,
        .takes_all = mint_ms <= info->min_ms && maxt_ms >= info->max_ms,
        .present = select->present,
        .is_downsampled = tide_level_resolution_ms(info->level) > 0};

    if (!filter.is_downsampled)
        return filter;
    filter.mint_ms = tide__time_unshifted(mint_ms);
    filter.maxt_ms = tide__time_unshifted(maxt_ms);
    if ((uint64_t)mint_ms - (uint64_t)filter.mint_ms ==
        (uint64_t)maxt_ms - (uint64_t)filter.maxt_ms) {
        filter.in_first_aggregate = filter.mint_ms == mint_ms;
    } else { /* Several aggregates. */
        filter.mint_ms = INT64_MIN;
        filter.maxt_ms = INT64_MAX;
    }
    return filter;
}

enum tide__presence tide__time_filter_test(const struct tide__time_filter *filter,
                                           const struct tide__time_range *range)
{
    const bool has_first = range->min_ms >= filter->mint_ms,
               has_last = range->max_ms <= filter->maxt_ms;
    const uint64_t length_ms = (uint64_t)filter->maxt_ms - (uint64_t)filter->mint_ms;

    if (filter->takes_all)
        return TIDE__PRESENT;
    if (range->max_ms < filter->mint_ms || range->min_ms > filter->maxt_ms)
        return TIDE__ABSENT;
    if (!filter->present)
        return TIDE__PRESENT;
    if (filter->is_downsampled)
        return filter->in_first_aggregate && has_first && has_last ? TIDE__PRESENT
                                                                   : TIDE__UNCERTAIN;
    return has_first || has_last || (range->gap_bits < 64 && length_ms >> range->gap_bits != 0)
               ? TIDE__PRESENT
               : TIDE__UNCERTAIN;
}

/* ---- Names and pairs ---- */

/* Makes a range, if it is not empty and ends at or before end_max. */
static bool range_make(uint64_t first, uint64_t count, uint32_t end_max, struct tide__range *out)
{
    *out = (struct tide__range){(uint32_t)first, (uint32_t)(first + count)};
    return first < end_max && count > 0 && count <= end_max - first;
}

enum tide_err tide__symbol_read(struct tide__btree_cursor *cursor, uint32_t id,
                                struct tide__symbol *out)
{
    const struct tide__block_index *index = &cursor->reader->block->index;
    const struct tide__btree_node *leaf;
    uint64_t series, spanned;
    uint32_t row;
    const enum tide_err err = tide__btree_seek_row(cursor, id, &row);

    *out = (struct tide__symbol){.id = id};
    if (err != TIDE_OK)
        return err;
    leaf = cursor->leaf;
    series = tide__btree_get(leaf, TIDE__SYMBOL_SERIES, row);
    spanned = series + tide__btree_get(leaf, TIDE__SYMBOL_SKIPPED, row);
    out->text = tide__btree_text(leaf, row);
    out->series = (uint32_t)series;
    out->times = tide__time_range_read(leaf, row);
    if (out->text.len == 0 || series == 0 || series > spanned || (series == 1 && spanned > 1) ||
        !range_make(tide__btree_get(leaf, TIDE__SYMBOL_FIRST, row), spanned, index->series_count,
                    &out->extent) ||
        (cursor->tree == &index->names &&
         !range_make(tide__btree_get(leaf, TIDE__NAME_FIRST_PAIR, row),
                     tide__btree_get(leaf, TIDE__NAME_PAIRS, row), index->pair_count, &out->pairs)))
        return tide__index_corrupt(cursor->reader, "a label is out of range");
    return TIDE_OK;
}

enum tide_err tide__index_name(const struct tide__index_reader *reader, struct tide_slice text,
                               struct tide__symbol *out)
{
    const struct tide__block_index *index = &reader->block->index;
    const struct tide__btree_target target = {.end = index->name_count, .text = text};
    struct tide__btree_cursor cursor = {.reader = reader, .tree = &index->names};
    uint32_t id;
    bool found;
    enum tide_err err = tide__btree_search(&cursor, &target, &id, &found);

    *out = (struct tide__symbol){.id = TIDE__INDEX_NONE};
    if (err == TIDE_OK && found)
        err = tide__symbol_read(&cursor, id, out);
    out->text = text;
    tide__btree_release(&cursor);
    return err;
}

/* ---- Series ---- */

const struct tide__packed *tide__label_column(const struct tide__btree_node *leaf, uint32_t name)
{
    uint32_t low = TIDE__SERIES_LABELS, high = leaf->column_count;

    TIDE_SEARCH(low, high, mid, leaf->columns[mid].tag < name);
    return low < leaf->column_count && leaf->columns[low].tag == name ? &leaf->columns[low] : NULL;
}

struct tide_slice tide__inline_value(struct tide_reader *text, uint32_t name)
{
    struct tide_reader r = *text;
    struct tide_slice value = {NULL, 0};

    if (r.rest.len > 0 && tide_get_uvarint(&r) == name) {
        value = tide_get_bytes(&r);
        *text = r;
    }
    return value;
}

enum tide__presence tide__series_test(const struct tide__time_filter *times,
                                      const struct tide_hash_range *hashes,
                                      const struct tide__btree_node *leaf, uint32_t row)
{
    struct tide__time_range range;

    if (hashes != NULL && (tide__btree_get(leaf, TIDE__SERIES_HASH, row) < hashes->first ||
                           tide__btree_get(leaf, TIDE__SERIES_HASH, row) > hashes->last))
        return TIDE__ABSENT;
    if (times->takes_all)
        return TIDE__PRESENT;
    range = tide__time_range_read(leaf, row);
    return tide__time_filter_test(times, &range);
}

enum tide_err tide__series_scan(const struct tide__index_reader *reader,
                                const struct tide__ranges *series, tide__series_visitor visit,
                                void *context)
{
    struct tide__btree_cursor cursor = {
        .reader = reader, .tree = &reader->block->index.series, .wanted = series};
    size_t visits = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < series->count; i++) {
        const struct tide__range range = tide__ranges_at(series, i);

        for (uint32_t first = range.first, row, count; err == TIDE_OK && first < range.end;
             first += count) {
            err = tide__btree_seek_row(&cursor, first, &row);
            if (err != TIDE_OK)
                break;
            count = cursor.leaf->rows - row;
            count = count < range.end - first ? count : range.end - first;
            err = visit(context, cursor.leaf, row, (struct tide__range){first, first + count});
            if (err == TIDE_OK && ++visits % CHECK_EVERY == 0)
                err = tide_query_check(reader->limits);
        }
    }
    tide__btree_release(&cursor);
    return err == TIDE_END ? TIDE_OK : err;
}

uint64_t tide__series_scan_cost(const struct tide__ranges *series)
{
    uint64_t spanned, leaves = series->count + series->numbers / TIDE__BTREE_LEAF_ROWS_MAX;

    if (series->count == 0)
        return 0;
    spanned = tide__ranges_at(series, series->count - 1).end - tide__ranges_at(series, 0).first;
    if (leaves > spanned / TIDE__BTREE_LEAF_ROWS_MAX + 1)
        leaves = spanned / TIDE__BTREE_LEAF_ROWS_MAX + 1;
    return leaves * LEAF_COST + series->numbers * ROW_COST;
}

struct gathering {
    const struct tide__index_reader *reader;
    const struct tide__symbol *name;
    struct tide__ranges *out;
    size_t distinct;                 /* out->count after it was last sorted. */
    uint32_t recent[RECENT_SYMBOLS]; /* Ids plus 1 that are in `out`. */
};

static enum tide_err gather(struct gathering *g, uint32_t id)
{
    enum tide_err err = TIDE_OK;

    if (g->recent[id % RECENT_SYMBOLS] == id + 1)
        return TIDE_OK;
    g->recent[id % RECENT_SYMBOLS] = id + 1;
    if (g->out->count >= 2 * g->distinct + 16 * (size_t)RECENT_SYMBOLS) {
        err = tide__ranges_sort(g->out);
        g->distinct = g->out->count;
    }
    return err == TIDE_OK ? tide__ranges_add(g->out, id, id + 1) : err;
}

static enum tide_err pairs_gather(void *context, const struct tide__btree_node *leaf, uint32_t row,
                                  struct tide__range series)
{
    struct gathering *g = context;
    const struct tide__packed *column = tide__label_column(leaf, g->name->id);
    enum tide_err err = TIDE_OK;

    for (uint32_t n = series.first, pair; err == TIDE_OK && column != NULL && n < series.end; n++) {
        err = tide__label_pair(g->reader, g->name->pairs, tide__packed_get(column, row++), &pair);
        if (err == TIDE_OK && pair != TIDE__INDEX_NONE)
            err = gather(g, pair);
    }
    return err;
}

static enum tide_err names_gather(void *context, const struct tide__btree_node *leaf, uint32_t row,
                                  struct tide__range series)
{
    struct gathering *g = context;
    const uint32_t end = row + (series.end - series.first);
    enum tide_err err = TIDE_OK;

    for (uint32_t c = TIDE__SERIES_LABELS; err == TIDE_OK && c < leaf->column_count; c++) {
        uint32_t at = row;

        while (at < end && tide__btree_get(leaf, c, at) == 0)
            at++;
        if (leaf->columns[c].tag >= g->reader->block->index.name_count)
            err = tide__index_corrupt(g->reader, "a name is unknown");
        else if (at < end)
            err = gather(g, leaf->columns[c].tag);
    }
    return err;
}

enum tide_err tide__series_symbols(const struct tide__index_reader *reader,
                                   const struct tide__ranges *series,
                                   const struct tide__symbol *name, struct tide__ranges *out)
{
    struct gathering g = {.reader = reader, .name = name, .out = out};
    const enum tide_err err =
        tide__series_scan(reader, series, name == NULL ? names_gather : pairs_gather, &g);

    return err == TIDE_OK ? tide__ranges_sort(out) : err;
}
