/* Copies an index for a block with the same series, leaf by leaf.
 *
 * Building an index sorts all labels and postings, and consecutive blocks often have exactly the
 * same series. So a new block can have an existing one as its base. Each series that is added is
 * compared with the next one of the base. If all are equal, both indexes have the same symbols,
 * series and postings, and differ only in the times at which these have samples.
 *
 * The copy then takes the leaves of the four trees as they are, and encodes only the times again.
 * Those of the series come from the writer. They are joined to give the times of each label pair,
 * and these to give the times of each name. The leaves come through the page cache, which has
 * verified their checksums. */
#include "index_write_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* ---- The base ---- */

/* Implements tide_btree_cursor.ahead for a scan of a whole tree. */
static void read_all_ahead(void *context, struct tide_btree_prefetch *prefetch, uint64_t key)
{
    (void)context;
    while (key != UINT64_MAX)
        key = tide_btree_prefetch_add(prefetch, &(struct tide_btree_target){.first = key});
}

enum tide_err tide_block_index_base_new(struct tide_blockfile *block,
                                        struct tide_query_limits *limits,
                                        struct tide_block_index_base **out)
{
    struct tide_block_index_base *base = tide_mem_new(sizeof(*base));

    if (base == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_block_labels_init(&base->labels, (struct tide_block_index_reader){block, limits, NULL});
    base->labels.series.ahead = read_all_ahead;
    *out = base;
    return TIDE_OK;
}

void tide_block_index_base_free(struct tide_block_index_base *base)
{
    if (base != NULL)
        tide_block_labels_deinit(&base->labels);
    tide_mem_free(base);
}

enum tide_err tide__base_series(struct tide_block_index_base *base, uint32_t number, uint32_t *key,
                                struct tide_labels *labels, struct tide_diag *diag)
{
    uint32_t row;
    enum tide_err err;

    base->labels.reader.diag = diag;
    err = tide_btree_seek_row(&base->labels.series, number, &row);
    if (err != TIDE_OK)
        return err;
    *key = (uint32_t)tide_btree_get(base->labels.series.leaf, TIDE_BLOCK_SERIES_HASH, row);
    return tide_block_labels_get(&base->labels, row, labels);
}

enum tide_err tide_block_index_base_next(struct tide_block_index_base *base, uint32_t key,
                                         struct tide_labels labels, struct tide_diag *diag)
{
    const struct tide_block_index *index = &base->labels.reader.block->index;
    struct tide_labels own_labels = {NULL, 0};
    uint32_t own_key = 0;
    enum tide_err err;

    base->is_match = false;
    if (base->copying_writers == 0 || base->matched == index->series_count ||
        index->pair_count > tide_knobs.block_index_copy_pairs_max)
        return TIDE_OK;
    err = tide__base_series(base, base->matched, &own_key, &own_labels, diag);
    /* Series that were short-lived in the base may need fingerprints now. */
    base->is_match = err == TIDE_OK && own_key == key && tide_labels_eq(own_labels, labels) &&
                     tide_block_has_fingerprints(base->labels.series.leaf);
    base->matched += base->is_match;
    return err;
}

bool tide__base_has_intact_postings(const struct tide_block_index_base *base)
{
    const struct tide_block_index_reader reader = {base->labels.reader.block,
                                                   base->labels.reader.limits, NULL};
    struct tide_btree_cursor cursor = {
        .reader = &reader, .tree = &reader.block->index.postings, .ahead = read_all_ahead};
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && cursor.end != UINT64_MAX)
        err = tide_btree_seek(&cursor, cursor.end);
    tide_btree_release(&cursor);
    return err == TIDE_OK;
}

/* ---- New times ---- */

struct copy {
    struct tide_block_index_reader reader;
    struct tide__index_runs *runs;
    struct tide_spill_stream *series_times;
    uint32_t series_done;
    struct tide_btree_cursor names;
    struct tide_block_time_range *pair_times; /* min_ms > max_ms until a series has the pair. */

    /* The current leaf. */
    struct tide_block_time_range times[TIDE_BTREE_LEAF_ROWS_MAX];
    bool drops_fingerprints;
};

/* Sets c->times for the rows of a leaf. */
typedef enum tide_err (*leaf_times)(struct copy *c, const struct tide_btree_node *leaf);

/* Extends the times of the pairs in one column of series. */
static enum tide_err column_join(struct copy *c, const struct tide_packed *column, uint32_t rows)
{
    struct tide_block_symbol name;
    enum tide_err err = tide_block_symbol_read(&c->names, column->tag, &name);

    for (uint32_t row = 0, id; err == TIDE_OK && row < rows; row++) {
        const struct tide_block_time_range *own = &c->times[row];
        struct tide_block_time_range *all;

        err = tide_block_label_pair(&c->reader, name.pairs, tide_packed_get(column, row), &id);
        if (err != TIDE_OK || id == TIDE_BLOCK_INDEX_NONE)
            continue;
        all = &c->pair_times[id];
        if (all->min_ms <= own->min_ms && all->max_ms >= own->max_ms &&
            all->gap_bits <= own->gap_bits)
            continue; /* Most series change nothing. */
        if (all->min_ms > all->max_ms)
            *all = *own;
        else
            tide_block_time_range_join(all, own);
    }
    return err;
}

static enum tide_err series_times(struct copy *c, const struct tide_btree_node *leaf)
{
    uint32_t short_lived = 0;
    enum tide_err err = TIDE_OK;

    if (leaf->rows > c->reader.block->index.series_count - c->series_done)
        return tide_block_index_corrupt(&c->reader, "there are too many series");
    c->series_done += leaf->rows;
    for (uint32_t row = 0; err == TIDE_OK && row < leaf->rows; row++) {
        err = tide_spill_get(c->runs->spill, c->series_times, c->reader.diag);
        c->times[row] = tide__time_range_get(&c->series_times->rest);
        short_lived += tide__is_short_lived(&c->times[row], &c->runs->times);
    }
    c->drops_fingerprints = short_lived > leaf->rows / 2;
    for (uint32_t i = TIDE_BLOCK_SERIES_LABELS; err == TIDE_OK && i < leaf->column_count; i++)
        err = column_join(c, &leaf->columns[i], leaf->rows);
    return err;
}

static enum tide_err pairs_times(struct copy *c, const struct tide_btree_node *leaf)
{
    if (leaf->last_key >= c->reader.block->index.pair_count)
        return tide_block_index_corrupt(&c->reader, "there are too many label pairs");
    memcpy(c->times, c->pair_times + leaf->first_key, leaf->rows * sizeof(*c->times));
    return TIDE_OK;
}

static enum tide_err names_times(struct copy *c, const struct tide_btree_node *leaf)
{
    for (uint32_t row = 0; row < leaf->rows; row++) {
        struct tide_block_symbol name;
        const enum tide_err err =
            tide_block_symbol_read(&c->names, (uint32_t)leaf->first_key + row, &name);

        if (err != TIDE_OK)
            return err;
        c->times[row] = c->pair_times[name.pairs.first];
        for (uint32_t id = name.pairs.first + 1; id < name.pairs.end; id++)
            tide_block_time_range_join(&c->times[row], &c->pair_times[id]);
    }
    return TIDE_OK;
}

/* ---- Trees ---- */

static enum tide_err leaf_copy(struct copy *c, const struct tide_btree_node *leaf, leaf_times times,
                               struct tide_btree_writer *to)
{
    static const struct tide_packed zeros;
    enum tide_err err;

    c->drops_fingerprints = false;
    err = times == NULL || leaf->rows == 0 ? TIDE_OK : times(c, leaf);
    for (uint32_t row = 0; err == TIDE_OK && row < leaf->rows; row++) {
        uint64_t values[TIDE_BLOCK_TIMES_END] = {tide_btree_get(leaf, TIDE_BTREE_COLUMN_KEY, row)};

        if (tide_btree_is_full(to))
            return tide_block_index_corrupt(&c->reader, "a leaf has too much text");
        tide__time_range_columns(&c->times[row], values);
        err = tide_btree_add(to, values, tide_btree_text(leaf, row), c->reader.diag);
    }
    for (uint32_t i = to->columns; i < leaf->column_count; i++)
        tide__packed_copy(c->drops_fingerprints && i == TIDE_BLOCK_SERIES_FINGERPRINT
                              ? &zeros
                              : &leaf->columns[i],
                          leaf->rows, &to->more_columns);
    return err;
}

/* Appends the new root to `root`, and adds the size of the pages to *bytes. times is NULL for a
 * tree without any. */
static enum tide_err tree_copy(struct copy *c, const struct tide_btree *tree, leaf_times times,
                               struct tide_page_writer *file, struct tide_buf *root,
                               uint64_t *bytes)
{
    const struct tide_block_index *index = &c->reader.block->index;
    struct tide_btree_cursor from = {.reader = &c->reader, .tree = tree, .ahead = read_all_ahead};
    struct tide_btree_writer to = {.file = file,
                                   .columns = times == NULL ? (uint32_t)TIDE_BTREE_COLUMNS_COMMON
                                                            : (uint32_t)TIDE_BLOCK_TIMES_END,
                                   .is_searched = tree == &index->names || tree == &index->pairs};
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && from.end != UINT64_MAX) {
        err = tide_btree_seek(&from, from.end);
        if (err == TIDE_OK)
            err = leaf_copy(c, from.leaf, times, &to);
        if (err == TIDE_OK)
            err = from.end == UINT64_MAX ? tide_btree_finish(&to, root, c->reader.diag)
                                         : tide_btree_flush(&to, c->reader.diag);
    }
    *bytes += to.bytes;
    tide_btree_release(&from);
    tide_btree_writer_deinit(&to);
    return err;
}

enum tide_err tide__index_copy(const struct tide_block_index_base *base,
                               struct tide__index_runs *runs, struct tide_spill_stream *times,
                               struct tide_page_writer *file, struct tide_buf *header,
                               uint64_t *bytes, struct tide_diag *diag)
{
    const struct tide_block_index *index = &base->labels.reader.block->index;
    struct copy c = {.reader = {base->labels.reader.block, base->labels.reader.limits, diag},
                     .runs = runs,
                     .series_times = times,
                     .names = {.reader = &c.reader, .tree = &index->names},
                     .pair_times = tide_mem_array(index->pair_count, sizeof(*c.pair_times))};
    struct tide_buf series_root = {0};
    enum tide_err err;

    if (c.pair_times == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t id = 0; id < index->pair_count; id++)
        c.pair_times[id].min_ms = INT64_MAX;
    *bytes = 0;
    /* The series come first, because they give the times of pairs and names. */
    err = tree_copy(&c, &index->series, series_times, file, &series_root, bytes);
    if (err == TIDE_OK)
        err = tree_copy(&c, &index->names, names_times, file, header, bytes);
    if (err == TIDE_OK)
        err = tree_copy(&c, &index->pairs, pairs_times, file, header, bytes);
    if (err == TIDE_OK)
        err = tree_copy(&c, &index->postings, NULL, file, header, bytes);
    tide_buf_slice(header, tide_buf_view(&series_root));
    tide__index_header_end(index->pair_count, index->name_count, runs->seed, header);
    *bytes += header->len;
    tide_btree_release(&c.names);
    tide_buf_deinit(&series_root);
    tide_mem_free(c.pair_times);
    return err == TIDE_OK ? tide_buf_ok(header) : err;
}
