#include "tide/blockfile/label_reader.h"

#include "tide/base/mem.h"
#include "tide/blockfile/file.h"

void tide_block_labels_init(struct tide_block_labels *lr, struct tide_block_index_reader reader)
{
    const struct tide_block_index *index = &reader.block->index;

    *lr = (struct tide_block_labels){.reader = reader,
                                     .series = {.reader = &lr->reader, .tree = &index->series},
                                     .names = {.reader = &lr->reader, .tree = &index->names}};
    for (size_t i = 0; i < TIDE_BLOCK_LABEL_CURSORS; i++) {
        lr->pairs[i].reader = &lr->reader;
        lr->pairs[i].tree = &index->pairs;
    }
}

void tide_block_labels_deinit(struct tide_block_labels *lr)
{
    tide_btree_release(&lr->series);
    tide_btree_release(&lr->names);
    for (size_t i = 0; i < TIDE_BLOCK_LABEL_CURSORS; i++)
        tide_btree_release(&lr->pairs[i]);
    for (size_t i = 0; i < lr->capacity; i++)
        tide_buf_deinit(&lr->last[i].text);
    tide_mem_free(lr->last);
    tide_mem_free(lr->labels);
}

enum tide_err tide_block_label_name_seek(struct tide_btree_cursor *names,
                                         const struct tide_packed *column, uint32_t *row,
                                         struct tide_range *pairs)
{
    const enum tide_err err = tide_btree_seek_row(names, column->tag, row);

    *pairs = (struct tide_range){0, 0};
    if (err != TIDE_OK)
        return err;
    pairs->first = (uint32_t)tide_btree_get(names->leaf, TIDE_BLOCK_NAME_FIRST_PAIR, *row);
    pairs->end = pairs->first + (uint32_t)tide_btree_get(names->leaf, TIDE_BLOCK_NAME_PAIRS, *row);
    return TIDE_OK;
}

enum tide_err tide_block_label_value_read(struct tide_btree_cursor *cursor, uint32_t pair,
                                          struct tide_slice *out)
{
    uint32_t row;
    const enum tide_err err = tide_btree_seek_row(cursor, pair, &row);

    *out = err == TIDE_OK ? tide_btree_text(cursor->leaf, row) : (struct tide_slice){NULL, 0};
    return err != TIDE_OK || out->len > 0
               ? err
               : tide_block_index_corrupt(cursor->reader, "a value is empty");
}

/* Makes room for the labels of any series in lr->series. */
static enum tide_err labels_reserve(struct tide_block_labels *lr)
{
    const size_t count = lr->series.leaf->column_count - TIDE_BLOCK_SERIES_LABELS;
    struct tide_label *labels;
    struct tide_block_last_label *last;

    if (count <= lr->capacity)
        return TIDE_OK;
    labels = tide_mem_realloc(lr->labels, count * sizeof(*labels));
    if (labels == NULL)
        return TIDE_ERR_NO_MEMORY;
    lr->labels = labels;
    last = tide_mem_realloc(lr->last, count * sizeof(*last));
    if (last == NULL)
        return TIDE_ERR_NO_MEMORY;
    lr->last = last;
    memset(last + lr->capacity, 0, (count - lr->capacity) * sizeof(*last));
    lr->capacity = count;
    return TIDE_OK;
}

/* Makes label i that of a column with a value other than 0. text is its inline value, or empty. */
static enum tide_err label_read(struct tide_block_labels *lr, size_t i,
                                const struct tide_packed *column, uint64_t value,
                                struct tide_slice text)
{
    struct tide_block_last_label *last = &lr->last[i];
    size_t name_len;
    uint32_t row, pair;
    enum tide_err err = TIDE_OK;

    if (last->value != 0 && last->name == column->tag) {
        last->text.len = lr->labels[i].name.len;
    } else {
        tide_buf_reset(&last->text);
        last->name = column->tag;
        err = tide_block_label_name_seek(&lr->names, column, &row, &last->pairs);
        if (err == TIDE_OK)
            tide_buf_slice(&last->text, tide_btree_text(lr->names.leaf, row));
    }
    last->value = last->fingerprint = 0;
    name_len = last->text.len;
    if (err == TIDE_OK)
        err = tide_block_label_pair(&lr->reader, last->pairs, value, &pair);
    if (err == TIDE_OK && text.len == 0)
        err = tide_block_label_value_read(&lr->pairs[i % TIDE_BLOCK_LABEL_CURSORS], pair, &text);
    if (err != TIDE_OK)
        return err;
    tide_buf_slice(&last->text, text);
    if (last->text.failed)
        return TIDE_ERR_NO_MEMORY;
    last->value = value;
    lr->labels[i] =
        (struct tide_label){{last->text.ptr, name_len}, {last->text.ptr + name_len, text.len}};
    return TIDE_OK;
}

enum tide_err tide_block_labels_get(struct tide_block_labels *lr, uint32_t row,
                                    struct tide_labels *out)
{
    const struct tide_btree_node *leaf = lr->series.leaf;
    struct tide_reader inlined = tide_reader(tide_btree_text(leaf, row));
    size_t count = 0;
    enum tide_err err = labels_reserve(lr);

    for (uint32_t c = TIDE_BLOCK_SERIES_LABELS; err == TIDE_OK && c < leaf->column_count; c++) {
        const struct tide_packed *column = &leaf->columns[c];
        const uint64_t value = tide_packed_get(column, row);
        struct tide_slice text = {NULL, 0};

        if (value == 0)
            continue;
        if (inlined.rest.len > 0)
            text = tide_block_inline_value(&inlined, column->tag);
        if (lr->last[count].value != value || lr->last[count].name != column->tag)
            err = label_read(lr, count, column, value, text);
        count++;
    }
    *out = (struct tide_labels){lr->labels, count};
    return err;
}
