/* Static B+ trees, of which the index of a block consists. A node is a table of rows, sorted by a
 * 64-bit key, with bit-packed columns and one text for each row. It is read in place. The root is
 * in the block's header; all other nodes are pages. Layout: docs/format/block-index.md. */
#ifndef TIDE_BLOCKFILE_BTREE_H
#define TIDE_BLOCKFILE_BTREE_H

#include "tide/blockfile/page.h"
#include "tide/blockfile/range_set.h"

/* Inner nodes have at least two children, and there are fewer than 2^32 leaves. */
#define TIDE_BTREE_LEVELS_MAX 34u
#define TIDE_BTREE_LEAF_ROWS_MAX 256u
#define TIDE_BTREE_ROWS_MAX 1024u

/* The first columns of every node, and the further ones of inner nodes. */
enum { TIDE_BTREE_COLUMN_KEY, TIDE_BTREE_COLUMN_TEXT_BYTES, TIDE_BTREE_COLUMNS_COMMON };
enum {
    TIDE_BTREE_INNER_OFFSET = TIDE_BTREE_COLUMNS_COMMON,
    TIDE_BTREE_INNER_BYTES,
    TIDE_BTREE_INNER_COLUMNS
};

/* The value of a row is base + slope * row + step * its bits, modulo 2^64. */
struct tide_packed {
    uint64_t base, slope, step, mask;
    const uint8_t *bits; /* Followed by 8 readable bytes. */
    uint32_t tag;
    uint32_t width; /* 0 to 56, or 64. */
};

static inline uint64_t tide_packed_get(const struct tide_packed *column, uint32_t row)
{
    const size_t bit = (size_t)row * column->width;
    uint64_t word;

    memcpy(&word, column->bits + bit / 8, sizeof(word));
    return column->base + column->slope * row + column->step * (word >> bit % 8 & column->mask);
}

struct tide_btree_node {
    struct tide_cached_page cached;
    uint32_t level; /* 0 for a leaf. */
    uint32_t rows;  /* 0 only in the root of an empty tree. */
    uint32_t column_count;
    uint64_t first_key, last_key;
    bool is_dense; /* The keys are consecutive. */
    const uint8_t *texts;
    const uint32_t *text_starts; /* rows + 1 items; NULL if all texts are empty. */
    struct tide_packed columns[];
};

static inline uint64_t tide_btree_get(const struct tide_btree_node *node, unsigned column,
                                      uint32_t row)
{
    return tide_packed_get(&node->columns[column], row);
}
static inline struct tide_slice tide_btree_text(const struct tide_btree_node *node, uint32_t row)
{
    const uint32_t *starts = node->text_starts;

    return starts == NULL
               ? (struct tide_slice){node->texts, 0}
               : (struct tide_slice){node->texts + starts[row], starts[row + 1] - starts[row]};
}
/* Returns the last row whose key is at most `key`, or row 0. */
uint32_t tide_btree_row(const struct tide_btree_node *node, uint64_t key);

/* Parses a node into a single allocation. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_btree_parse(struct tide_slice raw,
                                                 struct tide_btree_node **out);

/* ---- Reading (btree.c) ---- */

struct tide_btree {
    struct tide_btree_node *root;
    uint32_t columns_min; /* A leaf has at least so many columns. */
};

/* The block that is read, and on whose behalf. Functions that take one, or a cursor, have the
 * errors of tide_page_load() and of the limits. */
struct tide_block_index_reader {
    struct tide_blockfile *block;
    struct tide_query_limits *limits; /* May be NULL. */
    struct tide_diag *diag;           /* May be NULL. */
};
/* Returns TIDE_ERR_CORRUPT, for content that contradicts itself. */
enum tide_err tide_block_index_corrupt(const struct tide_block_index_reader *reader,
                                       const char *what);

/* A place among the rows with the keys first … end-1, which are sorted by text: that of `text`, or
 * the one after all texts that begin with it. If end is 0, the place is the key `first`. */
struct tide_btree_target {
    uint64_t first, end;
    struct tide_slice text;
    bool after_prefix;
};

/* Collects the leaves that are read together. */
struct tide_btree_prefetch;
/* Adds the leaf of a target. Returns the first key after that leaf, or UINT64_MAX if no more should
 * be added. */
uint64_t tide_btree_prefetch_add(struct tide_btree_prefetch *prefetch,
                                 const struct tide_btree_target *target);
/* Adds the leaves that have the keys base + n, from the key `from` on, for all n in ranges. Returns
 * whether more may be added. */
bool tide_btree_prefetch_ranges(struct tide_btree_prefetch *prefetch, uint64_t base,
                                const struct tide_ranges *ranges, uint64_t from);
bool tide_btree_prefetch_is_full(const struct tide_btree_prefetch *prefetch);

/* Holds one leaf. The caller sets the fields up to `leaf`, and zeroes the others. */
struct tide_btree_cursor {
    const struct tide_block_index_reader *reader;
    const struct tide_btree *tree;
    /* If a leaf is not in the cache, those that will be needed next are read with it: the leaves of
     * the keys in `wanted`, or those that `ahead` adds. key is the first of the missing leaf. */
    const struct tide_ranges *wanted;
    void (*ahead)(void *context, struct tide_btree_prefetch *prefetch, uint64_t key);
    void *context;
    struct tide_btree_node *leaf;
    uint64_t first, end; /* The keys that belong to the leaf. */
};
/* Releases the leaf. The cursor can be used again. */
void tide_btree_release(struct tide_btree_cursor *cursor);
/* Moves to the leaf to which a key belongs. */
TIDE_CHECK_RESULT enum tide_err tide_btree_seek(struct tide_btree_cursor *cursor, uint64_t key);
/* Moves to a row that must exist, in a tree with consecutive keys. */
TIDE_CHECK_RESULT enum tide_err tide_btree_seek_row(struct tide_btree_cursor *cursor, uint64_t key,
                                                    uint32_t *row);
/* Gets the key of the first row that is not before the target, or target->end, and whether that row
 * has the text of the target. The keys of the tree are consecutive. */
TIDE_CHECK_RESULT enum tide_err tide_btree_search(struct tide_btree_cursor *cursor,
                                                  const struct tide_btree_target *target,
                                                  uint32_t *key, bool *found);

/* ---- Writing (btree_write.c) ---- */

/* The node that is being filled on one level. */
struct tide_btree_level {
    uint64_t *values; /* Row by row. */
    size_t capacity;
    struct tide_buf texts;
    uint32_t rows;
};

/* The caller sets the fields up to is_searched, and zeroes the others. Functions that take one have
 * the errors of tide_page_writer_add(). */
struct tide_btree_writer {
    struct tide_page_writer *file;
    uint32_t columns; /* A leaf has so many columns, with the common ones. */
    bool is_searched; /* Rows are searched by text, so inner nodes need separators. */
    /* Further columns of the current leaf, which the caller packs before it is written. */
    struct tide_buf more_columns;
    uint64_t bytes; /* Written to the file so far. */
    struct tide_btree_level levels[TIDE_BTREE_LEVELS_MAX];
    struct tide_buf raw, last_text;
};
void tide_btree_writer_deinit(struct tide_btree_writer *writer);
/* Appends a column of 1 to TIDE_BTREE_ROWS_MAX values, which it overwrites. */
void tide_packed_write(uint32_t tag, uint64_t *values, uint32_t rows, struct tide_buf *out);
/* Adds a row with a larger key than all before. values has an item for each column; that for the
 * length of the text is ignored. A full leaf is written first. */
TIDE_CHECK_RESULT enum tide_err tide_btree_add(struct tide_btree_writer *writer,
                                               const uint64_t *values, struct tide_slice text,
                                               struct tide_diag *diag);
/* Returns whether the next row would begin a new leaf. */
bool tide_btree_is_full(const struct tide_btree_writer *writer);
/* Writes the current leaf, which has rows. Another row must follow. */
TIDE_CHECK_RESULT enum tide_err tide_btree_flush(struct tide_btree_writer *writer,
                                                 struct tide_diag *diag);
/* Writes the remaining nodes, and appends the root to `header` with its length. */
TIDE_CHECK_RESULT enum tide_err tide_btree_finish(struct tide_btree_writer *writer,
                                                  struct tide_buf *header, struct tide_diag *diag);

#endif
