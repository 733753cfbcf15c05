/* Parses and searches the nodes of B+ trees. */
#include "tide/blockfile/btree.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Columns are read in words of this size. */
#define PAD_BYTES 8u
/* More columns than one series can have labels. It bounds the memory of a parsed node. */
#define COLUMNS_MAX ((uint32_t)1 << 18)
/* The descriptions of the columns, and where the first texts begin. */
#define FETCH_BYTES 1024u

/* ---- Nodes ---- */

static struct tide_packed column_read(struct tide_reader *r, uint32_t rows)
{
    struct tide_packed column = {.tag = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX)};

    column.base = (uint64_t)tide_get_varint(r);
    column.slope = (uint64_t)tide_get_varint(r);
    column.width = tide_get_kind(r, 64);
    if (column.width > 56 && column.width < 64)
        tide_get_fail(r);
    if (column.width > 0) {
        column.step = tide_get_uvarint(r);
        column.mask = UINT64_MAX >> (64 - column.width);
    }
    column.bits = r->rest.ptr;
    (void)tide_get_slice(r, ((uint64_t)rows * column.width + 7) / 8);
    return column;
}

static bool keys_check(struct tide_btree_node *node)
{
    const struct tide_packed *keys = &node->columns[TIDE_BTREE_COLUMN_KEY];

    node->is_dense = keys->width == 0 && (keys->slope == 1 || node->rows == 1);
    for (uint32_t row = 1; !node->is_dense && row < node->rows; row++)
        if (tide_packed_get(keys, row - 1) >= tide_packed_get(keys, row))
            return false;
    if (node->rows > 0) {
        node->first_key = tide_packed_get(keys, 0);
        node->last_key = tide_packed_get(keys, node->rows - 1);
    }
    return node->first_key <= INT64_MAX && node->last_key <= INT64_MAX;
}

static bool text_starts_make(struct tide_btree_node *node, size_t bytes, uint32_t *starts)
{
    starts[0] = 0;
    for (uint32_t row = 0; row < node->rows; row++) {
        const uint64_t len = tide_btree_get(node, TIDE_BTREE_COLUMN_TEXT_BYTES, row);

        if (len > bytes - starts[row])
            return false;
        starts[row + 1] = starts[row] + (uint32_t)len;
    }
    node->text_starts = starts;
    return starts[node->rows] == bytes;
}

enum tide_err tide_btree_parse(struct tide_slice raw, struct tide_btree_node **out)
{
    struct tide_reader r = tide_reader(raw);
    const uint32_t level = tide_get_kind(&r, TIDE_BTREE_LEVELS_MAX - 1);
    const uint32_t rows = (uint32_t)tide_get_uvarint_max(&r, TIDE_BTREE_ROWS_MAX);
    const size_t text_bytes = tide_get_bytes(&r).len, head_bytes = raw.len - r.rest.len;
    const size_t start_count = text_bytes > 0 ? rows + 1 : 0;
    struct tide_btree_node *node;
    uint32_t columns = 0, *starts;
    uint8_t *copy;
    size_t bytes;

    for (; r.rest.len > 0 && columns < COLUMNS_MAX; columns++)
        (void)column_read(&r, rows);
    if (tide_get_end(&r) != TIDE_OK || raw.len > UINT32_MAX || (level > 0 && rows == 0) ||
        columns <
            (level > 0 ? (uint32_t)TIDE_BTREE_INNER_COLUMNS : (uint32_t)TIDE_BTREE_COLUMNS_COMMON))
        return TIDE_ERR_CORRUPT;
    bytes = sizeof(*node) + columns * sizeof(node->columns[0]) + start_count * sizeof(*starts) +
            raw.len + PAD_BYTES;
    node = tide_mem_alloc(bytes);
    if (node == NULL)
        return TIDE_ERR_NO_MEMORY;
    starts = (uint32_t *)(node->columns + columns);
    copy = (uint8_t *)(starts + start_count);
    memcpy(copy, raw.ptr, raw.len);
    memset(copy + raw.len, 0, PAD_BYTES);
    *node = (struct tide_btree_node){.cached.memory_bytes = bytes,
                                     .level = level,
                                     .rows = rows,
                                     .column_count = columns,
                                     .texts = copy + head_bytes - text_bytes};
    r = tide_reader((struct tide_slice){copy + head_bytes, raw.len - head_bytes});
    for (uint32_t i = 0; i < columns; i++)
        node->columns[i] = column_read(&r, rows);
    if (!keys_check(node) || (text_bytes > 0 && !text_starts_make(node, text_bytes, starts))) {
        tide_mem_free(node);
        return TIDE_ERR_CORRUPT;
    }
    *out = node;
    return TIDE_OK;
}

static enum tide_err page_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    struct tide_btree_node *node;
    const enum tide_err err = tide_btree_parse(raw, &node);

    if (err == TIDE_OK)
        *out = &node->cached;
    return err;
}

static const struct tide_page_type page_type = {.name = "a page of the index", .parse = page_parse};

uint32_t tide_btree_row(const struct tide_btree_node *node, uint64_t key)
{
    uint32_t low = 1, high = node->rows;

    TIDE_SEARCH(low, high, mid, tide_btree_get(node, TIDE_BTREE_COLUMN_KEY, mid) <= key);
    return low - 1;
}

/* Compares a row with a target that has a text. */
static int row_compare(const struct tide_btree_node *node, uint32_t row,
                       const struct tide_btree_target *target)
{
    const uint64_t key =
        node->is_dense ? node->first_key + row : tide_btree_get(node, TIDE_BTREE_COLUMN_KEY, row);
    struct tide_slice text;

    /* The separator of the first row in the range compares it with a row outside. */
    if (key < target->first || (key == target->first && node->level > 0))
        return -1;
    if (key >= target->end)
        return 1;
    text = tide_btree_text(node, row);
    if (target->after_prefix && tide_slice_starts(text, target->text))
        return -1;
    return tide_slice_cmp(text, target->text);
}

static uint32_t child_of(const struct tide_btree_node *node, const struct tide_btree_target *target)
{
    uint32_t low = 1, high = node->rows;

    if (target->end == 0)
        return tide_btree_row(node, target->first);
    TIDE_SEARCH(low, high, mid, row_compare(node, mid, target) <= 0);
    return low - 1;
}

/* ---- Descending ---- */

/* A node, as its parent describes it. */
struct child {
    struct tide_extent extent;
    uint32_t level;
    uint64_t key;        /* Its first row has this key. */
    uint64_t first, end; /* The keys that belong to it. */
};

enum tide_err tide_block_index_corrupt(const struct tide_block_index_reader *reader,
                                       const char *what)
{
    tide_diag_set(reader->diag, "block: the index is inconsistent: %s", what);
    return TIDE_ERR_CORRUPT;
}

static struct tide_btree_node *node_find(const struct tide_block_index_reader *reader,
                                         const struct child *child)
{
    return (struct tide_btree_node *)tide_page_find(reader->block, &page_type, child->extent);
}

/* Reads pages on behalf of the query: all of them into the cache if out is NULL, or else one. */
static enum tide_err pages_read(const struct tide_block_index_reader *reader,
                                struct tide_extent *extents, size_t count,
                                struct tide_cached_page **out)
{
    struct tide_waiter before = {0};
    enum tide_err err;

    if (reader->limits != NULL)
        before = tide_waiter_set(tide_query_waiter(reader->limits));
    err = out == NULL ? tide_page_prefetch(reader->block, &page_type, extents, count, reader->diag)
                      : tide_page_load(reader->block, &page_type, extents[0], out, reader->diag);
    if (reader->limits != NULL)
        (void)tide_waiter_set(before);
    return err;
}

/* Loads a node, unless *node is set already, and checks it against its parent. */
static enum tide_err node_get(const struct tide_block_index_reader *reader,
                              const struct child *child, struct tide_btree_node **node)
{
    if (*node == NULL) {
        struct tide_extent extent = child->extent;
        struct tide_cached_page *page;
        const enum tide_err err = pages_read(reader, &extent, 1, &page);

        if (err != TIDE_OK)
            return err;
        *node = (struct tide_btree_node *)page;
    }
    /* A query over many blocks finds few nodes in the processor's cache. Let the misses overlap. */
    for (size_t at = 0; at < FETCH_BYTES && sizeof(**node) + at < (*node)->cached.memory_bytes;
         at += 64)
        __builtin_prefetch((const uint8_t *)(*node)->columns + at);
    if ((*node)->level == child->level && (*node)->rows > 0 && (*node)->first_key == child->key &&
        (*node)->last_key < child->end)
        return TIDE_OK;
    tide_page_unref(&(*node)->cached);
    *node = NULL;
    return tide_block_index_corrupt(reader, "a page does not match its parent node");
}

/* Finds the leaf of a target, without loading it. The root is an inner node. */
static enum tide_err leaf_find(const struct tide_btree_cursor *cursor,
                               const struct tide_btree_target *target, struct child *child)
{
    struct tide_btree_node *node = cursor->tree->root;
    enum tide_err err = TIDE_OK;

    *child = (struct child){.end = UINT64_MAX};
    while (err == TIDE_OK) {
        const uint32_t row = child_of(node, target);

        child->extent.offset = tide_btree_get(node, TIDE_BTREE_INNER_OFFSET, row);
        child->extent.bytes = (uint32_t)tide_btree_get(node, TIDE_BTREE_INNER_BYTES, row);
        child->level = node->level - 1;
        child->key = tide_btree_get(node, TIDE_BTREE_COLUMN_KEY, row);
        if (row > 0)
            child->first = child->key;
        if (row + 1 < node->rows)
            child->end = tide_btree_get(node, TIDE_BTREE_COLUMN_KEY, row + 1);
        if (node != cursor->tree->root)
            tide_page_unref(&node->cached);
        if (child->level == 0)
            break;
        node = node_find(cursor->reader, child);
        err = node_get(cursor->reader, child, &node);
    }
    return err;
}

/* ---- Prefetching ---- */

struct tide_btree_prefetch {
    const struct tide_btree_cursor *cursor;
    struct tide_extent extents[TIDE_KNOB_MAX(btree_prefetch_pages_max)];
    size_t count;
    uint64_t bytes, bytes_max;
    struct child last;
    enum tide_err err;
};

bool tide_btree_prefetch_is_full(const struct tide_btree_prefetch *p)
{
    return p->err != TIDE_OK || p->count == tide_knobs.btree_prefetch_pages_max ||
           p->bytes >= p->bytes_max;
}

uint64_t tide_btree_prefetch_add(struct tide_btree_prefetch *p,
                                 const struct tide_btree_target *target)
{
    size_t i = 0;

    if (tide_btree_prefetch_is_full(p))
        return UINT64_MAX;
    if (target->end == 0 && target->first >= p->last.first && target->first < p->last.end)
        return p->last.end;
    p->err = leaf_find(p->cursor, target, &p->last);
    if (p->err != TIDE_OK)
        return UINT64_MAX;
    while (i < p->count && p->extents[i].offset != p->last.extent.offset)
        i++;
    if (i == p->count) {
        p->extents[p->count++] = p->last.extent;
        p->bytes += p->last.extent.bytes;
    }
    return p->last.end;
}

bool tide_btree_prefetch_ranges(struct tide_btree_prefetch *p, uint64_t base,
                                const struct tide_ranges *ranges, uint64_t from)
{
    uint64_t n = from > base ? from - base : 0;

    for (size_t i = 0; (i = tide_ranges_find(ranges, i, n)) < ranges->count;) {
        const uint32_t first = tide_ranges_at(ranges, i).first;
        const struct tide_btree_target target = {.first = base + (n > first ? n : first)};

        n = tide_btree_prefetch_add(p, &target) - base;
    }
    return !tide_btree_prefetch_is_full(p);
}

/* Reads a missing leaf together with those that the cursor needs next. */
static enum tide_err read_ahead(const struct tide_btree_cursor *cursor, const struct child *leaf)
{
    struct tide_btree_prefetch p = {.cursor = cursor,
                                    .extents = {leaf->extent},
                                    .count = 1,
                                    .bytes = leaf->extent.bytes,
                                    .bytes_max = tide_page_prefetch_bytes(cursor->reader->block, 1),
                                    .last = *leaf};

    if (cursor->wanted != NULL)
        (void)tide_btree_prefetch_ranges(&p, 0, cursor->wanted, leaf->key);
    else if (cursor->ahead != NULL)
        cursor->ahead(cursor->context, &p, leaf->key);
    return p.err != TIDE_OK || p.count == 1 ? p.err
                                            : pages_read(cursor->reader, p.extents, p.count, NULL);
}

/* ---- Cursors ---- */

void tide_btree_release(struct tide_btree_cursor *cursor)
{
    if (cursor->leaf != NULL && cursor->leaf != cursor->tree->root)
        tide_page_unref(&cursor->leaf->cached);
    cursor->leaf = NULL;
    cursor->first = cursor->end = 0;
}

static enum tide_err cursor_move(struct tide_btree_cursor *cursor,
                                 const struct tide_btree_target *target)
{
    struct child child = {.end = UINT64_MAX};
    struct tide_btree_node *leaf = cursor->tree->root;

    if (leaf->level > 0) {
        enum tide_err err = leaf_find(cursor, target, &child);

        if (err != TIDE_OK ||
            (cursor->leaf != NULL && child.first == cursor->first && child.end == cursor->end))
            return err;
        leaf = node_find(cursor->reader, &child);
        if (leaf == NULL)
            err = read_ahead(cursor, &child);
        if (err == TIDE_OK)
            err = node_get(cursor->reader, &child, &leaf);
        if (err != TIDE_OK)
            return err;
    }
    tide_btree_release(cursor);
    cursor->leaf = leaf;
    if (leaf->column_count < cursor->tree->columns_min || leaf->rows > TIDE_BTREE_LEAF_ROWS_MAX) {
        tide_btree_release(cursor);
        return tide_block_index_corrupt(cursor->reader, "a leaf has an invalid layout");
    }
    cursor->first = child.first;
    cursor->end = child.end;
    return TIDE_OK;
}

enum tide_err tide_btree_seek(struct tide_btree_cursor *cursor, uint64_t key)
{
    if (cursor->leaf != NULL && key >= cursor->first && key < cursor->end)
        return TIDE_OK;
    return cursor_move(cursor, &(struct tide_btree_target){.first = key});
}

enum tide_err tide_btree_seek_row(struct tide_btree_cursor *cursor, uint64_t key, uint32_t *row)
{
    const enum tide_err err = tide_btree_seek(cursor, key);
    uint64_t distance;

    *row = 0;
    if (err != TIDE_OK)
        return err;
    distance = key - cursor->leaf->first_key;
    if (!cursor->leaf->is_dense || distance >= cursor->leaf->rows)
        return tide_block_index_corrupt(cursor->reader, "a row is missing");
    *row = (uint32_t)distance;
    return TIDE_OK;
}

enum tide_err tide_btree_search(struct tide_btree_cursor *cursor,
                                const struct tide_btree_target *target, uint32_t *key, bool *found)
{
    uint32_t low = 0, high;
    uint64_t at;
    enum tide_err err;

    *key = (uint32_t)target->end;
    *found = false;
    if (target->first >= target->end)
        return TIDE_OK;
    err = cursor_move(cursor, target);
    if (err != TIDE_OK)
        return err;
    high = cursor->leaf->rows;
    TIDE_SEARCH(low, high, mid, row_compare(cursor->leaf, mid, target) < 0);
    at = cursor->leaf->first_key + low;
    if (!cursor->leaf->is_dense || at < target->first || at > target->end)
        return tide_block_index_corrupt(cursor->reader, "a row is missing");
    *key = (uint32_t)at;
    *found = low < cursor->leaf->rows && row_compare(cursor->leaf, low, target) == 0;
    return TIDE_OK;
}
