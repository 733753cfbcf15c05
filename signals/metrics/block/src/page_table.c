/* Writes page tables from the leaves up, and searches them in place. */
#include "block_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#define ENTRY_BYTES_MIN 5u
/* Nodes of one level that are prefetched at once. */
#define PREFETCH_NODES_MAX 16u

static bool has_key(const struct tide__table_entry *entry, uint32_t key)
{
    return key - entry->first < entry->count;
}

/* ---- Writing ---- */

static void entry_add(struct tide__table_level *level, const struct tide__table_entry *entry)
{
    const struct tide__table_entry none = {.count = 0};
    const struct tide__table_entry *last = level->count == 0 ? &none : &level->last;
    struct tide__table_entry *all = &level->all;
    struct tide_buf *out = &level->entries;

    tide_buf_uvarint(out, level->count > 0 && entry->first == last->first ? 0 : entry->count);
    tide_buf_uvarint(out, entry->extent.offset - last->extent.offset - last->extent.bytes);
    tide_buf_uvarint(out, entry->extent.bytes);
    tide_buf_varint(out, (int64_t)((uint64_t)entry->min_ms - (uint64_t)last->min_ms));
    tide_buf_uvarint(out, (uint64_t)entry->max_ms - (uint64_t)entry->min_ms);
    if (level->count++ == 0)
        *all = *entry;
    all->count = entry->first + entry->count - all->first;
    all->min_ms = entry->min_ms < all->min_ms ? entry->min_ms : all->min_ms;
    all->max_ms = entry->max_ms > all->max_ms ? entry->max_ms : all->max_ms;
    level->last = *entry;
}

/* Moves the entries of a level to table->node. */
static enum tide_err node_make(struct tide__table_writer *table, unsigned number)
{
    struct tide__table_level *level = &table->levels[number];

    table->node.len = 0;
    tide_buf_uvarint(&table->node, number);
    tide_buf_uvarint(&table->node, level->count);
    tide_buf_uvarint(&table->node, level->all.first);
    tide_buf_slice(&table->node, tide_buf_view(&level->entries));
    level->entries.len = 0;
    level->count = 0;
    return level->entries.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&table->node);
}

/* Writes the node of a level, and those above it that become full. */
static enum tide_err node_write(struct tide__table_writer *table, struct tide_page_writer *writer,
                                unsigned number, struct tide_diag *diag)
{
    do {
        struct tide__table_entry all = table->levels[number].all;
        enum tide_err err = node_make(table, number++);

        TIDE_ASSERT(number < TIDE__TABLE_LEVELS_MAX);
        if (err == TIDE_OK)
            err = tide_page_writer_add(writer, tide_buf_view(&table->node), &all.extent, diag);
        if (err != TIDE_OK)
            return err;
        entry_add(&table->levels[number], &all);
    } while (table->levels[number].count >= tide_knobs.block_page_table_node_entries);
    return TIDE_OK;
}

enum tide_err tide__table_add(struct tide__table_writer *table, struct tide_page_writer *writer,
                              const struct tide__table_entry *entry, struct tide_diag *diag)
{
    struct tide__table_level *leaf = &table->levels[0];
    enum tide_err err = TIDE_OK;

    if (leaf->count >= tide_knobs.block_page_table_node_entries && entry->first != leaf->last.first)
        err = node_write(table, writer, 0, diag);
    entry_add(leaf, entry);
    return err;
}

static bool is_root(const struct tide__table_writer *table, unsigned number)
{
    for (unsigned i = number + 1; i < TIDE__TABLE_LEVELS_MAX; i++)
        if (table->levels[i].count > 0)
            return false;
    return table->levels[number].count <= tide_knobs.block_page_table_root_entries;
}

enum tide_err tide__table_finish(struct tide__table_writer *table, struct tide_page_writer *writer,
                                 struct tide_slice *root, struct tide_diag *diag)
{
    unsigned number = 0;
    enum tide_err err = TIDE_OK;

    for (; err == TIDE_OK && !is_root(table, number); number++)
        if (table->levels[number].count > 0)
            err = node_write(table, writer, number, diag);
    if (err == TIDE_OK)
        err = node_make(table, number);
    *root = tide_buf_view(&table->node);
    return err;
}

void tide__table_writer_deinit(struct tide__table_writer *table)
{
    for (unsigned i = 0; i < TIDE__TABLE_LEVELS_MAX; i++)
        tide_buf_deinit(&table->levels[i].entries);
    tide_buf_deinit(&table->node);
}

/* ---- Reading ---- */

enum tide_err tide__table_parse(struct tide_slice raw, struct tide__table_node **out)
{
    struct tide_reader r = tide_reader(raw);
    const uint64_t level = tide_get_uvarint_max(&r, TIDE__TABLE_LEVELS_MAX - 1);
    const size_t count = tide_get_count(&r, ENTRY_BYTES_MIN);
    struct tide__table_entry e = {.first = (uint32_t)tide_get_uvarint_max(&r, UINT32_MAX)};
    const size_t bytes = sizeof(**out) + count * sizeof(e);
    struct tide__table_node *node = tide_mem_alloc(bytes);

    if (node == NULL)
        return TIDE_ERR_NO_MEMORY;
    node->base.memory_bytes = bytes;
    node->level = (uint32_t)level;
    node->count = (uint32_t)count;
    for (size_t i = 0; i < count; i++) {
        const uint32_t keys = (uint32_t)tide_get_uvarint_max(&r, UINT32_MAX - e.first - e.count);

        if (keys > 0) {
            e.first += e.count;
            e.count = keys;
        }
        e.extent.offset += e.extent.bytes + tide_get_uvarint(&r);
        e.extent.bytes = (uint32_t)tide_get_uvarint_max(&r, TIDE_PAGE_FRAME_BYTES_MAX);
        e.min_ms = (int64_t)((uint64_t)e.min_ms + (uint64_t)tide_get_varint(&r));
        e.max_ms = (int64_t)((uint64_t)e.min_ms + tide_get_uvarint(&r));
        if (e.max_ms < e.min_ms || (keys == 0 && (i == 0 || level > 0)))
            tide_get_fail(&r);
        node->entries[i] = e;
    }
    if (tide_get_end(&r) != TIDE_OK) {
        tide_mem_free(node);
        return TIDE_ERR_CORRUPT;
    }
    *out = node;
    return TIDE_OK;
}

static enum tide_err node_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    struct tide__table_node *node = NULL;
    const enum tide_err err = tide__table_parse(raw, &node);

    *out = (struct tide_cached_page *)node;
    return err;
}

static const struct tide_page_type node_type = {.name = "a page of the page table",
                                                .parse = node_parse};

/* Returns the first entry that has a key, or NULL. */
static const struct tide__table_entry *entry_find(const struct tide__table_node *node, uint32_t key)
{
    size_t low = 0, high = node->count;

    TIDE_SEARCH(low, high, mid, node->entries[mid].first + node->entries[mid].count <= key);
    return low < node->count && has_key(&node->entries[low], key) ? &node->entries[low] : NULL;
}

void tide__table_release(struct tide__table_cursor *cursor)
{
    if (cursor->leaf != NULL && cursor->leaf != cursor->root)
        tide_page_unref(&cursor->leaf->base);
    cursor->leaf = NULL;
    cursor->group = NULL;
    cursor->group_count = 0;
}

/* Goes from the root to the node of a level that has a key, and makes it the cursor's leaf. */
static enum tide_err descend(struct tide__table_cursor *cursor, uint32_t key, uint32_t level,
                             const struct tide__table_entry **out, struct tide_diag *diag)
{
    tide__table_release(cursor);
    cursor->leaf = cursor->root;
    for (uint32_t at = cursor->root->level; cursor->leaf->level == at; at--) {
        struct tide_cached_page *child;
        enum tide_err err;

        *out = entry_find(cursor->leaf, key);
        if (*out == NULL)
            break;
        if (at == level)
            return TIDE_OK;
        err = tide_page_load(&cursor->block->file, &node_type, (*out)->extent, &child, diag);
        tide__table_release(cursor);
        if (err != TIDE_OK)
            return err;
        cursor->leaf = (struct tide__table_node *)child;
    }
    tide__table_release(cursor);
    tide_diag_set(diag, "block: the page table is inconsistent");
    return TIDE_ERR_CORRUPT;
}

enum tide_err tide__table_seek(struct tide__table_cursor *cursor, uint32_t key,
                               struct tide_diag *diag)
{
    const struct tide__table_entry *entry, *end;

    if (cursor->group != NULL && has_key(cursor->group, key))
        return TIDE_OK;
    entry = cursor->leaf == NULL ? NULL : entry_find(cursor->leaf, key);
    if (entry == NULL) {
        const enum tide_err err = descend(cursor, key, 0, &entry, diag);

        if (err != TIDE_OK)
            return err;
    }
    cursor->group = entry;
    for (end = cursor->leaf->entries + cursor->leaf->count;
         entry < end && entry->first == cursor->group->first;)
        entry++;
    cursor->group_count = (size_t)(entry - cursor->group);
    return TIDE_OK;
}

enum tide_err tide__table_prefetch(const struct tide__table_cursor *cursor, const uint32_t *keys,
                                   size_t *count, struct tide_diag *diag)
{
    struct tide__table_cursor walk = {.block = cursor->block, .root = cursor->root};
    enum tide_err err = TIDE_OK;

    for (uint32_t level = cursor->root->level; err == TIDE_OK && level > 0; level--) {
        struct tide_extent extents[PREFETCH_NODES_MAX];
        const struct tide__table_entry *entry = NULL;
        size_t n = 0;

        for (size_t i = 0; err == TIDE_OK && i < *count; i++) {
            if (entry != NULL && has_key(entry, keys[i]))
                continue;
            if (n == PREFETCH_NODES_MAX) {
                *count = i;
                break;
            }
            err = descend(&walk, keys[i], level, &entry, diag);
            if (err == TIDE_OK)
                extents[n++] = entry->extent;
        }
        if (err == TIDE_OK)
            err = tide_page_prefetch(&cursor->block->file, &node_type, extents, n, diag);
    }
    tide__table_release(&walk);
    return err;
}

enum tide_err tide_block_pages(struct tide_block *block,
                               enum tide_err (*visit)(void *context,
                                                      const struct tide_block_page *page),
                               void *context, struct tide_diag *diag)
{
    struct tide__table_cursor cursor = {.block = block, .root = block->samples};
    enum tide_err err = TIDE_OK;

    for (uint32_t series = 0; err == TIDE_OK && series < block->info.series;) {
        err = tide__table_seek(&cursor, series, diag);
        for (size_t i = 0; err == TIDE_OK && i < cursor.group_count; i++) {
            const struct tide__table_entry *e = &cursor.group[i];
            const struct tide_block_page page = {.min_ms = e->min_ms,
                                                 .max_ms = e->max_ms,
                                                 .offset = e->extent.offset,
                                                 .stored_bytes = e->extent.bytes,
                                                 .first_series = e->first,
                                                 .series = e->count};

            series = e->first + e->count;
            err = visit(context, &page);
        }
    }
    tide__table_release(&cursor);
    return err;
}
