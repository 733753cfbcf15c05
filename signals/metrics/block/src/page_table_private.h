/* Page tables: static B+-trees that give the pages for a key, and are read in place. A block has
 * one for samples, whose keys are series, and one for timestamp columns, whose keys number the
 * pages. */
#ifndef TIDE_BLOCK_PAGE_TABLE_PRIVATE_H
#define TIDE_BLOCK_PAGE_TABLE_PRIVATE_H

#include "tide/block/block.h"
#include "tide/blockfile/page.h"

/* Enough for 2^32 keys. */
#define TIDE__TABLE_LEVELS_MAX 6u

/* A page, or a node of the level below, with the keys first to first + count - 1. Neighbouring
 * entries of a leaf may have the same keys; they are a group. */
struct tide__table_entry {
    uint32_t first, count;
    struct tide_extent extent;
    int64_t min_ms, max_ms;
};

struct tide__table_node {
    struct tide_cached_page base;
    uint32_t level; /* 0 for leaves. */
    uint32_t count;
    struct tide__table_entry entries[];
};

/* Parses a node, which is a single allocation. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__table_parse(struct tide_slice raw,
                                                  struct tide__table_node **out);

/* ---- Reading ---- */

/* Returns the number after the last key of a table. NULL is allowed. */
static inline uint32_t tide__table_key_end(const struct tide__table_node *root)
{
    return root == NULL || root->count == 0
               ? 0
               : root->entries[root->count - 1].first + root->entries[root->count - 1].count;
}

/* A position in a table. Set block and root, and zero the rest. One thread. */
struct tide__table_cursor {
    struct tide_block *block;
    struct tide__table_node *root;
    struct tide__table_node *leaf;         /* Pinned, unless it is the root. May be NULL. */
    const struct tide__table_entry *group; /* The result of the last seek, in the leaf. */
    size_t group_count;
};

/* Moves to the group that has a key. Errors: TIDE_ERR_CORRUPT, also if there is none; those of
 * tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide__table_seek(struct tide__table_cursor *cursor, uint32_t key,
                                                 struct tide_diag *diag);
/* Releases the leaf. The cursor can be used again. */
void tide__table_release(struct tide__table_cursor *cursor);
/* Prefetches the nodes for the first keys, and reduces *count to their number, at least 1. Errors:
 * those of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide__table_prefetch(const struct tide__table_cursor *cursor,
                                                     const uint32_t *keys, size_t *count,
                                                     struct tide_diag *diag);

/* ---- Writing ---- */

/* Holds one unfinished node of each level. Zero it at first. */
struct tide__table_writer {
    struct tide__table_level {
        struct tide_buf entries;
        size_t count;
        struct tide__table_entry last, all; /* `all` sums up the entries. */
    } levels[TIDE__TABLE_LEVELS_MAX];
    struct tide_buf node;
};

/* Appends an entry, whose keys are those of the one before it or the next ones. The first key is 0.
 * Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide__table_add(struct tide__table_writer *table,
                                                struct tide_page_writer *writer,
                                                const struct tide__table_entry *entry,
                                                struct tide_diag *diag);
/* Writes the unfinished nodes but the root, which *root borrows from the table. */
TIDE_CHECK_RESULT enum tide_err tide__table_finish(struct tide__table_writer *table,
                                                   struct tide_page_writer *writer,
                                                   struct tide_slice *root, struct tide_diag *diag);
void tide__table_writer_deinit(struct tide__table_writer *table);

#endif
