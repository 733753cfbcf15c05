/* Opens the index of a block, and reads its names, pairs and series. */
#include "tide/blockfile/file.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Costs in nanoseconds. That of a leaf is between finding it in the cache and reading it. */
#define LEAF_COST 400u
#define ROW_COST 3u
/* A scan checks the query's limits after this many visits. */
#define CHECK_EVERY 1024u
#define RECENT_SYMBOLS 256u

/* ---- The header ---- */

static enum tide_err tree_open(struct tide_btree *tree, uint32_t columns_min, struct tide_reader *r)
{
    tree->columns_min = columns_min;
    return tide_btree_parse(tide_get_bytes(r), &tree->root);
}

enum tide_err tide_block_index_open(struct tide_block_index *index, struct tide_slice header,
                                    uint64_t series, struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(header);
    enum tide_err err = series <= TIDE_BLOCK_INDEX_SERIES_MAX ? TIDE_OK : TIDE_ERR_CORRUPT;

    index->series_count = (uint32_t)series;
    if (err == TIDE_OK)
        err = tree_open(&index->names, TIDE_BLOCK_NAME_COLUMNS, &r);
    if (err == TIDE_OK)
        err = tree_open(&index->pairs, TIDE_BLOCK_PAIR_COLUMNS, &r);
    if (err == TIDE_OK)
        err = tree_open(&index->postings, TIDE_BTREE_COLUMNS_COMMON, &r);
    if (err == TIDE_OK)
        err = tree_open(&index->series, TIDE_BLOCK_SERIES_LABELS, &r);
    index->pair_count = (uint32_t)tide_get_uvarint_max(&r, TIDE_BLOCK_INDEX_PAIRS_MAX);
    index->name_count = (uint32_t)tide_get_uvarint_max(&r, index->pair_count);
    index->seed_check = tide_get_u64(&r);
    if (err == TIDE_OK)
        err = tide_get_end(&r);
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "block: the header of the index is inconsistent");
    return err;
}

void tide_block_index_close(struct tide_block_index *index)
{
    tide_mem_free(index->names.root);
    tide_mem_free(index->pairs.root);
    tide_mem_free(index->postings.root);
    tide_mem_free(index->series.root);
}

uint64_t tide_block_index_memory_bytes(const struct tide_block_index *index)
{
    return index->names.root->cached.memory_bytes + index->pairs.root->cached.memory_bytes +
           index->postings.root->cached.memory_bytes + index->series.root->cached.memory_bytes;
}

uint64_t tide_block_index_seed_check(uint64_t seed)
{
    return tide_hash64(TIDE_SLICE("fingerprints"), seed);
}

/* ---- Time ranges ---- */

void tide_block_time_range_join(struct tide_block_time_range *range,
                                const struct tide_block_time_range *other)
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

struct tide_block_time_range tide_block_time_range_read(const struct tide_btree_node *leaf,
                                                        uint32_t row)
{
    const uint64_t min_ms = tide_btree_get(leaf, TIDE_BLOCK_TIMES_MIN, row);

    return (struct tide_block_time_range){
        (int64_t)min_ms, (int64_t)(min_ms + tide_btree_get(leaf, TIDE_BLOCK_TIMES_LENGTH, row)),
        (uint32_t)tide_btree_get(leaf, TIDE_BLOCK_TIMES_GAP, row)};
}

/* ---- Names and pairs ---- */

/* Makes a range, if it is not empty and ends at or before end_max. */
static bool range_make(uint64_t first, uint64_t count, uint32_t end_max, struct tide_range *out)
{
    *out = (struct tide_range){(uint32_t)first, (uint32_t)(first + count)};
    return first < end_max && count > 0 && count <= end_max - first;
}

enum tide_err tide_block_symbol_read(struct tide_btree_cursor *cursor, uint32_t id,
                                     struct tide_block_symbol *out)
{
    const struct tide_block_index *index = &cursor->reader->block->index;
    const struct tide_btree_node *leaf;
    uint64_t series, spanned;
    uint32_t row;
    const enum tide_err err = tide_btree_seek_row(cursor, id, &row);

    *out = (struct tide_block_symbol){.id = id};
    if (err != TIDE_OK)
        return err;
    leaf = cursor->leaf;
    series = tide_btree_get(leaf, TIDE_BLOCK_SYMBOL_SERIES, row);
    spanned = series + tide_btree_get(leaf, TIDE_BLOCK_SYMBOL_SKIPPED, row);
    out->text = tide_btree_text(leaf, row);
    out->series = (uint32_t)series;
    out->times = tide_block_time_range_read(leaf, row);
    if (out->text.len == 0 || series == 0 || series > spanned || (series == 1 && spanned > 1) ||
        !range_make(tide_btree_get(leaf, TIDE_BLOCK_SYMBOL_FIRST, row), spanned,
                    index->series_count, &out->extent) ||
        (cursor->tree == &index->names &&
         !range_make(tide_btree_get(leaf, TIDE_BLOCK_NAME_FIRST_PAIR, row),
                     tide_btree_get(leaf, TIDE_BLOCK_NAME_PAIRS, row), index->pair_count,
                     &out->pairs)))
        return tide_block_index_corrupt(cursor->reader, "a label is out of range");
    return TIDE_OK;
}

enum tide_err tide_block_index_name(const struct tide_block_index_reader *reader,
                                    struct tide_slice text, struct tide_block_symbol *out)
{
    const struct tide_block_index *index = &reader->block->index;
    const struct tide_btree_target target = {.end = index->name_count, .text = text};
    struct tide_btree_cursor cursor = {.reader = reader, .tree = &index->names};
    uint32_t id;
    bool found;
    enum tide_err err = tide_btree_search(&cursor, &target, &id, &found);

    *out = (struct tide_block_symbol){.id = TIDE_BLOCK_INDEX_NONE};
    if (err == TIDE_OK && found)
        err = tide_block_symbol_read(&cursor, id, out);
    out->text = text;
    tide_btree_release(&cursor);
    return err;
}

enum tide_err tide_block_symbols_each(const struct tide_block_index_reader *reader,
                                      const struct tide_btree *tree, const struct tide_ranges *ids,
                                      enum tide_err (*visit)(void *,
                                                             const struct tide_block_symbol *),
                                      void *context)
{
    struct tide_btree_cursor cursor = {.reader = reader, .tree = tree, .wanted = ids};
    size_t visits = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < ids->count; i++) {
        const struct tide_range range = tide_ranges_at(ids, i);

        for (uint32_t id = range.first; err == TIDE_OK && id < range.end; id++) {
            struct tide_block_symbol symbol;

            err = tide_block_symbol_read(&cursor, id, &symbol);
            if (err == TIDE_OK)
                err = visit(context, &symbol);
            if (err == TIDE_OK && ++visits % CHECK_EVERY == 0)
                err = tide_query_check(reader->limits);
        }
    }
    tide_btree_release(&cursor);
    return err;
}

/* ---- Series ---- */

const struct tide_packed *tide_block_label_column(const struct tide_btree_node *leaf, uint32_t name)
{
    uint32_t low = TIDE_BLOCK_SERIES_LABELS, high = leaf->column_count;

    TIDE_SEARCH(low, high, mid, leaf->columns[mid].tag < name);
    return low < leaf->column_count && leaf->columns[low].tag == name ? &leaf->columns[low] : NULL;
}

struct tide_slice tide_block_inline_value(struct tide_reader *text, uint32_t name)
{
    struct tide_reader r = *text;
    struct tide_slice value = {NULL, 0};

    if (r.rest.len > 0 && tide_get_uvarint(&r) == name) {
        value = tide_get_bytes(&r);
        *text = r;
    }
    return value;
}

enum tide_err tide_block_series_scan(const struct tide_block_index_reader *reader,
                                     const struct tide_ranges *series,
                                     tide_block_series_visitor visit, void *context)
{
    struct tide_btree_cursor cursor = {
        .reader = reader, .tree = &reader->block->index.series, .wanted = series};
    size_t visits = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < series->count; i++) {
        const struct tide_range range = tide_ranges_at(series, i);

        for (uint32_t first = range.first, row, count; err == TIDE_OK && first < range.end;
             first += count) {
            err = tide_btree_seek_row(&cursor, first, &row);
            if (err != TIDE_OK)
                break;
            count = cursor.leaf->rows - row;
            count = count < range.end - first ? count : range.end - first;
            err = visit(context, cursor.leaf, row, (struct tide_range){first, first + count});
            if (err == TIDE_OK && ++visits % CHECK_EVERY == 0)
                err = tide_query_check(reader->limits);
        }
    }
    tide_btree_release(&cursor);
    return err == TIDE_END ? TIDE_OK : err;
}

uint64_t tide_block_series_scan_cost(const struct tide_ranges *series)
{
    uint64_t spanned, leaves = series->count + series->numbers / TIDE_BTREE_LEAF_ROWS_MAX;

    if (series->count == 0)
        return 0;
    spanned = tide_ranges_at(series, series->count - 1).end - tide_ranges_at(series, 0).first;
    if (leaves > spanned / TIDE_BTREE_LEAF_ROWS_MAX + 1)
        leaves = spanned / TIDE_BTREE_LEAF_ROWS_MAX + 1;
    return leaves * LEAF_COST + series->numbers * ROW_COST;
}

struct gathering {
    const struct tide_block_index_reader *reader;
    const struct tide_block_symbol *name;
    struct tide_ranges *out;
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
        err = tide_ranges_sort(g->out);
        g->distinct = g->out->count;
    }
    return err == TIDE_OK ? tide_ranges_add(g->out, id, id + 1) : err;
}

static enum tide_err pairs_gather(void *context, const struct tide_btree_node *leaf, uint32_t row,
                                  struct tide_range series)
{
    struct gathering *g = context;
    const struct tide_packed *column = tide_block_label_column(leaf, g->name->id);
    enum tide_err err = TIDE_OK;

    for (uint32_t n = series.first, pair; err == TIDE_OK && column != NULL && n < series.end; n++) {
        err =
            tide_block_label_pair(g->reader, g->name->pairs, tide_packed_get(column, row++), &pair);
        if (err == TIDE_OK && pair != TIDE_BLOCK_INDEX_NONE)
            err = gather(g, pair);
    }
    return err;
}

static enum tide_err names_gather(void *context, const struct tide_btree_node *leaf, uint32_t row,
                                  struct tide_range series)
{
    struct gathering *g = context;
    const uint32_t end = row + (series.end - series.first);
    enum tide_err err = TIDE_OK;

    for (uint32_t c = TIDE_BLOCK_SERIES_LABELS; err == TIDE_OK && c < leaf->column_count; c++) {
        uint32_t at = row;

        while (at < end && tide_btree_get(leaf, c, at) == 0)
            at++;
        if (leaf->columns[c].tag >= g->reader->block->index.name_count)
            err = tide_block_index_corrupt(g->reader, "a name is unknown");
        else if (at < end)
            err = gather(g, leaf->columns[c].tag);
    }
    return err;
}

enum tide_err tide_block_series_symbols(const struct tide_block_index_reader *reader,
                                        const struct tide_ranges *series,
                                        const struct tide_block_symbol *name,
                                        struct tide_ranges *out)
{
    struct gathering g = {.reader = reader, .name = name, .out = out};
    const enum tide_err err =
        tide_block_series_scan(reader, series, name == NULL ? names_gather : pairs_gather, &g);

    return err == TIDE_OK ? tide_ranges_sort(out) : err;
}
