/* Writes B+ trees from the leaves up. Only the last node of each level is in memory. */
#include "tide/blockfile/btree.h"

#include "index_write_private.h"

#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* ---- Columns ---- */

static uint32_t width_of(uint64_t largest)
{
    const uint32_t width = largest == 0 ? 0 : 64 - (uint32_t)__builtin_clzll(largest);

    return width > 56 ? 64 : width; /* A value must fit into one word at any bit offset. */
}

/* Returns the width of the values' distances from a line, and sets *base to where it begins. */
static uint32_t line_fit(const uint64_t *values, uint32_t rows, uint64_t slope, uint64_t *base)
{
    int64_t low = INT64_MAX, high = INT64_MIN;

    for (uint32_t row = 0; row < rows; row++) {
        const int64_t rest = (int64_t)(values[row] - slope * row);

        low = rest < low ? rest : low;
        high = rest > high ? rest : high;
    }
    *base = (uint64_t)low;
    return width_of((uint64_t)high - (uint64_t)low);
}

/* Subtracts base from the values, and divides them by their greatest common divisor. Returns it. */
static uint64_t values_reduce(uint64_t *values, uint32_t rows, uint64_t base)
{
    uint64_t step = 0;

    for (uint32_t row = 0; row < rows; row++) {
        values[row] -= base;
        if (step != 1 && values[row] != 0 && values[row] != step)
            step = tide_gcd(values[row], step);
    }
    for (uint32_t row = 0; step > 1 && row < rows; row++)
        values[row] /= step;
    return step;
}

static void bits_write(const uint64_t *values, uint32_t rows, const struct tide_packed *line,
                       struct tide_buf *out)
{
    const size_t bytes = ((size_t)rows * line->width + 7) / 8;
    uint8_t *to = tide_buf_reserve(out, bytes + sizeof(uint64_t));
    uint64_t word = 0;
    uint32_t filled = 0;

    if (to == NULL)
        return;
    for (uint32_t row = 0; row < rows; row++) {
        word |= (values[row] - line->base - line->slope * row) << filled;
        filled += line->width;
        memcpy(to, &word, sizeof(word));
        to += filled / 8;
        word = filled == 64 ? 0 : word >> (filled & ~7u);
        filled %= 8;
    }
    out->len += bytes;
}

static void column_head_write(const struct tide_packed *column, struct tide_buf *out)
{
    tide_buf_uvarint(out, column->tag);
    tide_buf_varint(out, (int64_t)column->base);
    tide_buf_varint(out, (int64_t)column->slope);
    tide_buf_byte(out, (uint8_t)column->width);
    if (column->width > 0)
        tide_buf_uvarint(out, column->step);
}

void tide_packed_write(uint32_t tag, uint64_t *values, uint32_t rows, struct tide_buf *out)
{
    struct tide_packed line = {.width = 0};
    uint64_t base, step = 0;

    if (line_fit(values, rows, 0, &base) > 0 && rows > 1) {
        struct tide_packed sloped = {.width = 0};

        step = values_reduce(values, rows, base);
        sloped.slope = (uint64_t)((int64_t)(values[rows - 1] - values[0]) / (int64_t)(rows - 1));
        line.width = line_fit(values, rows, 0, &line.base);
        sloped.width =
            sloped.slope == 0 ? line.width : line_fit(values, rows, sloped.slope, &sloped.base);
        if (sloped.width < line.width)
            line = sloped;
    }
    column_head_write(&(struct tide_packed){.tag = tag,
                                            .base = base + step * line.base,
                                            .slope = step * line.slope,
                                            .step = step,
                                            .width = line.width},
                      out);
    if (line.width > 0)
        bits_write(values, rows, &line, out);
}

void tide__packed_copy(const struct tide_packed *column, uint32_t rows, struct tide_buf *out)
{
    column_head_write(column, out);
    tide_buf_add(out, column->bits, ((size_t)rows * column->width + 7) / 8);
}

/* ---- Nodes ---- */

void tide_btree_writer_deinit(struct tide_btree_writer *w)
{
    for (uint32_t i = 0; i < TIDE_BTREE_LEVELS_MAX; i++) {
        tide_mem_free(w->levels[i].values);
        tide_buf_deinit(&w->levels[i].texts);
    }
    tide_buf_deinit(&w->more_columns);
    tide_buf_deinit(&w->raw);
    tide_buf_deinit(&w->last_text);
}

static uint32_t columns_of(const struct tide_btree_writer *w, uint32_t level)
{
    return level == 0 ? w->columns : (uint32_t)TIDE_BTREE_INNER_COLUMNS;
}

/* Encodes the node of a level into w->raw. */
static enum tide_err node_encode(struct tide_btree_writer *w, uint32_t level)
{
    const struct tide_btree_level *node = &w->levels[level];
    const uint32_t columns = columns_of(w, level);
    uint64_t values[TIDE_BTREE_ROWS_MAX];

    tide_buf_reset(&w->raw);
    tide_buf_byte(&w->raw, (uint8_t)level);
    tide_buf_uvarint(&w->raw, node->rows);
    tide_buf_bytes(&w->raw, tide_buf_view(&node->texts));
    for (uint32_t column = 0; column < columns; column++) {
        values[0] = 0; /* The empty tree. */
        for (uint32_t row = 0; row < node->rows; row++)
            values[row] = node->values[row * columns + column];
        tide_packed_write(0, values, node->rows == 0 ? 1 : node->rows, &w->raw);
    }
    if (level == 0)
        tide_buf_slice(&w->raw, tide_buf_view(&w->more_columns));
    return w->more_columns.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&w->raw);
}

static enum tide_err row_append(struct tide_btree_writer *w, uint32_t level, const uint64_t *values,
                                struct tide_slice text)
{
    struct tide_btree_level *node = &w->levels[level];
    const size_t columns = columns_of(w, level), at = node->rows * columns;

    if (at + columns > node->capacity && tide_mem_grow((void **)&node->values, &node->capacity,
                                                       at + columns, sizeof(*values)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    memcpy(node->values + at, values, columns * sizeof(*values));
    node->values[at + TIDE_BTREE_COLUMN_TEXT_BYTES] = text.len;
    node->rows++;
    tide_buf_slice(&node->texts, text);
    return tide_buf_ok(&node->texts);
}

static bool is_full(const struct tide_btree_writer *w, uint32_t level)
{
    const struct tide_btree_level *node = &w->levels[level];

    return node->rows == (level == 0 ? TIDE_BTREE_LEAF_ROWS_MAX : TIDE_BTREE_ROWS_MAX) ||
           (node->texts.len >= tide_knobs.btree_node_text_bytes && (level == 0 || node->rows > 1));
}

/* Returns the text under which a node is entered into its parent. For a leaf, that is as much of
 * its first text as distinguishes it from the last one of the leaf before. */
static struct tide_slice separator_of(const struct tide_btree_writer *w, uint32_t level)
{
    const struct tide_btree_level *node = &w->levels[level];
    struct tide_slice text = {node->texts.ptr, node->values[TIDE_BTREE_COLUMN_TEXT_BYTES]};
    size_t same = 0;

    if (level > 0)
        return text;
    if (!w->is_searched)
        return (struct tide_slice){NULL, 0};
    while (same < text.len && same < w->last_text.len && text.ptr[same] == w->last_text.ptr[same])
        same++;
    text.len = same < text.len ? same + 1 : same;
    return text;
}

/* Writes the node of a level, and enters it into its parent, which must have room. */
static enum tide_err node_write(struct tide_btree_writer *w, uint32_t level, struct tide_diag *diag)
{
    struct tide_btree_level *node = &w->levels[level];
    struct tide_extent extent;
    enum tide_err err = node_encode(w, level);

    if (err == TIDE_OK)
        err = (w->is_searched ? tide_page_writer_add : tide_page_writer_add_packed)(
            w->file, tide_buf_view(&w->raw), &extent, diag);
    if (err != TIDE_OK)
        return err;
    w->bytes += extent.bytes;
    err = row_append(w, level + 1,
                     (uint64_t[TIDE_BTREE_INNER_COLUMNS]){[TIDE_BTREE_COLUMN_KEY] = node->values[0],
                                                          [TIDE_BTREE_INNER_OFFSET] = extent.offset,
                                                          [TIDE_BTREE_INNER_BYTES] = extent.bytes},
                     separator_of(w, level));
    if (level == 0 && w->is_searched) {
        const size_t len =
            node->values[(node->rows - 1) * w->columns + TIDE_BTREE_COLUMN_TEXT_BYTES];

        w->last_text.len = 0;
        tide_buf_add(&w->last_text, node->texts.ptr + node->texts.len - len, len);
    }
    if (level == 0)
        w->more_columns.len = 0;
    node->rows = 0;
    node->texts.len = 0;
    return err == TIDE_OK ? tide_buf_ok(&w->last_text) : err;
}

/* Writes the node of a level, and before it those of its ancestors that are full. */
static enum tide_err level_flush(struct tide_btree_writer *w, uint32_t level,
                                 struct tide_diag *diag)
{
    uint32_t above = level + 1;
    enum tide_err err = TIDE_OK;

    while (above < TIDE_BTREE_LEVELS_MAX && is_full(w, above))
        above++;
    if (above == TIDE_BTREE_LEVELS_MAX)
        return tide_diag_err(diag, TIDE_ERR_LIMIT, "block: the index has too many levels");
    while (err == TIDE_OK && above > level)
        err = node_write(w, --above, diag);
    return err;
}

bool tide_btree_is_full(const struct tide_btree_writer *w)
{
    return is_full(w, 0);
}

enum tide_err tide_btree_flush(struct tide_btree_writer *w, struct tide_diag *diag)
{
    return level_flush(w, 0, diag);
}

enum tide_err tide_btree_add(struct tide_btree_writer *w, const uint64_t *values,
                             struct tide_slice text, struct tide_diag *diag)
{
    const enum tide_err err = is_full(w, 0) ? level_flush(w, 0, diag) : TIDE_OK;

    return err == TIDE_OK ? row_append(w, 0, values, text) : err;
}

enum tide_err tide_btree_finish(struct tide_btree_writer *w, struct tide_buf *header,
                                struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t level = 0; err == TIDE_OK; level++) {
        if (level + 1 == TIDE_BTREE_LEVELS_MAX || w->levels[level + 1].rows == 0) {
            err = node_encode(w, level);
            if (err != TIDE_OK || level > 0 || w->raw.len <= tide_knobs.btree_root_leaf_bytes_max)
                break;
        }
        err = level_flush(w, level, diag);
    }
    if (err != TIDE_OK)
        return err;
    tide_buf_bytes(header, tide_buf_view(&w->raw));
    return tide_buf_ok(header);
}
