/* Checks the whole index of a block in bounded memory. Postings and series list the same labels in
 * different orders, so both are compared by a sum of hashes. */
#include "tide/blockfile/file.h"

#include "tide/base/mem.h"

#define POSTINGS_RANGES 4096u

/* The labels of a series: name << 32 | value, after the values of the names that sort first. */
struct label_list {
    uint64_t *items;
    size_t count, capacity;
};

struct check {
    struct tide_block_index_reader reader;
    struct tide_ranges series, pairs, hits;
    struct tide_block_postings_reader postings;
    uint64_t sum; /* Postings add to it, and series subtract. */
    uint32_t leading[TIDE_BLOCK_LEADING_NAMES];
    const struct tide_packed *leading_columns[TIDE_BLOCK_LEADING_NAMES]; /* In the current leaf. */
    struct label_list lists[2]; /* Even and odd series each have a list. */
    struct tide_block_time_range times;
};

static uint64_t mix(uint64_t x)
{
    x = (x ^ x >> 31) * UINT64_C(0x9e3779b97f4a7c15);
    return x ^ x >> 29;
}

/* Returns the hash of a label of some series, which is the sum of the hashes for each of them. */
static uint64_t label_hash(uint64_t label, struct tide_range series)
{
    return (mix(label) | 1) * (mix(series.end) - mix(series.first));
}

/* ---- Names, pairs and postings ---- */

/* Reads a symbol, and checks that it follows the text before, and that a search finds it. */
static enum tide_err symbol_verify(struct tide_btree_cursor *cursor, struct tide_range siblings,
                                   uint32_t id, struct tide_buf *before,
                                   struct tide_block_symbol *out)
{
    enum tide_err err = tide_block_symbol_read(cursor, id, out);

    if (err != TIDE_OK)
        return err;
    if (id > siblings.first && tide_slice_cmp(tide_buf_view(before), out->text) >= 0)
        return tide_block_index_corrupt(cursor->reader, "labels are not sorted");
    before->len = 0;
    tide_buf_slice(before, out->text);
    if (id == cursor->first || id + 1 == cursor->end) { /* Only these are next to separators. */
        const struct tide_btree_target target = {siblings.first, siblings.end, out->text, false};
        struct tide_btree_cursor search = {.reader = cursor->reader, .tree = cursor->tree};
        uint32_t at;
        bool found;

        err = tide_btree_search(&search, &target, &at, &found);
        tide_btree_release(&search);
        if (err == TIDE_OK && (!found || at != id))
            err = tide_block_index_corrupt(cursor->reader, "a label cannot be found");
    }
    return err == TIDE_OK ? tide_buf_ok(before) : err;
}

static enum tide_err postings_verify(struct check *c, const struct tide_block_symbol *pair,
                                     uint64_t label)
{
    uint64_t series = 0;

    for (uint32_t from = 0; from < pair->extent.end;) {
        enum tide_err err;

        tide_ranges_clear(&c->hits);
        err = tide_block_postings_intersect(&c->postings, pair, from, POSTINGS_RANGES, &c->hits);
        if (err != TIDE_OK)
            return err;
        if (c->hits.count == 0)
            break;
        for (size_t i = 0; i < c->hits.count; i++)
            c->sum += label_hash(label, tide_ranges_at(&c->hits, i));
        series += c->hits.numbers;
        from = tide_ranges_at(&c->hits, c->hits.count - 1).end;
    }
    return series == pair->series ? TIDE_OK
                                  : tide_block_index_corrupt(&c->reader, "postings are missing");
}

static enum tide_err pairs_verify(struct check *c, struct tide_btree_cursor *cursor,
                                  const struct tide_block_symbol *name)
{
    struct tide_buf before = {0};
    uint64_t series = 0, value_bytes = 0;
    enum tide_err err = TIDE_OK;

    for (uint32_t id = name->pairs.first; err == TIDE_OK && id < name->pairs.end; id++) {
        const uint64_t label = (uint64_t)name->id << 32 | (id - name->pairs.first + 1);
        struct tide_block_symbol pair;

        err = symbol_verify(cursor, name->pairs, id, &before, &pair);
        if (err == TIDE_OK && tide_block_value_is_inline(pair.series, pair.text.len, value_bytes))
            c->sum += pair.series * tide_hash64(pair.text, label);
        value_bytes += pair.text.len;
        if (err == TIDE_OK)
            err = postings_verify(c, &pair, label);
        if (err == TIDE_OK &&
            (pair.extent.first < name->extent.first || pair.extent.end > name->extent.end ||
             pair.times.min_ms < name->times.min_ms || pair.times.max_ms > name->times.max_ms))
            err =
                tide_block_index_corrupt(&c->reader, "a label pair does not match its label name");
        series += pair.series;
    }
    tide_buf_deinit(&before);
    return err != TIDE_OK || series == name->series
               ? err
               : tide_block_index_corrupt(&c->reader, "the series count of a label name is wrong");
}

static enum tide_err names_verify(struct check *c)
{
    const struct tide_block_index *index = &c->reader.block->index;
    const struct tide_range all = {0, index->name_count};
    struct tide_btree_cursor names = {.reader = &c->reader, .tree = &index->names};
    struct tide_btree_cursor pairs = {
        .reader = &c->reader, .tree = &index->pairs, .wanted = &c->pairs};
    struct tide_buf before = {0};
    uint32_t next_pair = 0;
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; err == TIDE_OK && id < all.end; id++) {
        struct tide_block_symbol name;

        err = symbol_verify(&names, all, id, &before, &name);
        if (err == TIDE_OK && name.pairs.first != next_pair)
            break;
        if (err == TIDE_OK)
            err = pairs_verify(c, &pairs, &name);
        next_pair = id + 1 < all.end && name.pairs.end == index->pair_count ? TIDE_BLOCK_INDEX_NONE
                                                                            : name.pairs.end;
    }
    tide_btree_release(&names);
    tide_btree_release(&pairs);
    tide_buf_deinit(&before);
    return err != TIDE_OK || next_pair == index->pair_count
               ? err
               : tide_block_index_corrupt(&c->reader, "some label pairs have no label name");
}

/* ---- Series ---- */

/* Returns whether a comes before b, like tide_block_format.compare. */
static bool is_before(const struct label_list *a, const struct label_list *b)
{
    for (size_t i = 0; i < a->count && i < b->count; i++)
        if (a->items[i] != b->items[i])
            return a->items[i] < b->items[i];
    return a->count < b->count;
}

static enum tide_err series_verify(struct check *c, const struct tide_btree_node *leaf,
                                   uint32_t row, uint32_t number)
{
    struct label_list *list = &c->lists[number % 2];
    const struct tide_block_time_range times = tide_block_time_range_read(leaf, row);
    struct tide_reader inlined = tide_reader(tide_btree_text(leaf, row));
    size_t count = TIDE_BLOCK_LEADING_NAMES;
    uint64_t sum = 0;

    if (list->capacity < leaf->column_count &&
        tide_mem_grow((void **)&list->items, &list->capacity, leaf->column_count,
                      sizeof(*list->items)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    for (size_t k = 0; k < TIDE_BLOCK_LEADING_NAMES; k++)
        list->items[k] =
            c->leading_columns[k] == NULL ? 0 : tide_packed_get(c->leading_columns[k], row);
    for (uint32_t i = TIDE_BLOCK_SERIES_LABELS; i < leaf->column_count; i++) {
        const uint32_t name = leaf->columns[i].tag;
        const uint64_t value = tide_btree_get(leaf, i, row), label = (uint64_t)name << 32 | value;
        struct tide_slice text;

        if (value > UINT32_MAX)
            return tide_block_index_corrupt(&c->reader, "the labels of a series are out of range");
        if (value == 0)
            continue;
        list->items[count++] = label;
        sum += label_hash(label, (struct tide_range){number, number + 1});
        if (inlined.rest.len == 0)
            continue;
        text = tide_block_inline_value(&inlined, name);
        sum += text.len == 0 ? 0 : tide_hash64(text, label);
    }
    list->count = count;
    c->sum -= sum;
    if (tide_get_end(&inlined) != TIDE_OK)
        return tide_block_index_corrupt(&c->reader, "a series has a value without a label");
    if (times.min_ms > times.max_ms || (number > 0 && !is_before(&c->lists[1 - number % 2], list)))
        return tide_block_index_corrupt(&c->reader, "series or their times are not sorted");
    c->times.min_ms = times.min_ms < c->times.min_ms ? times.min_ms : c->times.min_ms;
    c->times.max_ms = times.max_ms > c->times.max_ms ? times.max_ms : c->times.max_ms;
    return TIDE_OK;
}

static enum tide_err leaf_verify(void *context, const struct tide_btree_node *leaf, uint32_t row,
                                 struct tide_range series)
{
    struct check *c = context;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = TIDE_BLOCK_SERIES_LABELS; i < leaf->column_count; i++)
        if ((i > TIDE_BLOCK_SERIES_LABELS && leaf->columns[i].tag <= leaf->columns[i - 1].tag) ||
            leaf->columns[i].tag >= c->reader.block->index.name_count)
            return tide_block_index_corrupt(&c->reader, "the labels of a series are out of range");
    for (size_t k = 0; k < TIDE_BLOCK_LEADING_NAMES; k++)
        c->leading_columns[k] = tide_block_label_column(leaf, c->leading[k]);
    for (uint32_t n = series.first; err == TIDE_OK && n < series.end; n++)
        err = series_verify(c, leaf, row++, n);
    return err;
}

enum tide_err tide_block_index_verify(struct tide_blockfile *block, bool has_entry_times,
                                      struct tide_diag *diag)
{
    struct check c = {.reader = {block, NULL, diag}, .times = {INT64_MAX, INT64_MIN, 0}};
    enum tide_err err = tide_ranges_add(&c.series, 0, block->index.series_count);

    tide_block_postings_begin(&c.postings, &c.reader, &c.pairs, &c.series);
    if (err == TIDE_OK)
        err = tide_ranges_add(&c.pairs, 0, block->index.pair_count);
    for (size_t k = 0; err == TIDE_OK && k < TIDE_BLOCK_LEADING_NAMES; k++) {
        struct tide_block_symbol name;

        err = tide_block_index_name(&c.reader, tide_slice_str(block->format->leading_names[k]),
                                    &name);
        c.leading[k] = name.id;
    }
    /* Series come first: their number is bounded by the size of the file only once they are read.
     */
    if (err == TIDE_OK)
        err = tide_block_series_scan(&c.reader, &c.series, leaf_verify, &c);
    if (err == TIDE_OK)
        err = names_verify(&c);
    if (err == TIDE_OK && c.sum != 0)
        err = tide_block_index_corrupt(&c.reader, "postings and series differ");
    if (err == TIDE_OK && has_entry_times &&
        (c.times.min_ms != block->entry.min_ms || c.times.max_ms != block->entry.max_ms))
        err = tide_block_index_corrupt(
            &c.reader, "the time range of the series differs from that of the block");
    tide_btree_release(&c.postings.cursor);
    tide_ranges_deinit(&c.series);
    tide_ranges_deinit(&c.pairs);
    tide_ranges_deinit(&c.hits);
    tide_mem_free(c.lists[0].items);
    tide_mem_free(c.lists[1].items);
    return err;
}
