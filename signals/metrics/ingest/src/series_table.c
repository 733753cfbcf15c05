/* A sparse array with state for some series of a head. */
#include "series_table_private.h"

static void deinit_item(const struct series_table *table, void *item)
{
    if (table->type->deinit != NULL)
        table->type->deinit(item);
}

void tide__series_table_deinit(struct series_table *table)
{
    void *item;

    if (table->type->deinit != NULL)
        for (uint32_t ref = 0; (item = tide__series_table_next(table, &ref)) != NULL; ref++)
            table->type->deinit(item);
    tide_sparse_deinit(&table->items);
}

void *tide__series_table_next(const struct series_table *table, uint32_t *ref)
{
    void *item;

    while ((item = tide_sparse_next(&table->items, ref, table->type->item_bytes)) != NULL &&
           *(const uint32_t *)item == 0)
        ++*ref;
    return item;
}

enum tide_err tide__series_table_add(struct series_table *table, uint32_t ref, void **out)
{
    return tide_sparse_add(&table->items, ref, table->type->item_bytes, out);
}

static void remove_item(struct series_table *table, uint32_t ref, void *item)
{
    deinit_item(table, item);
    tide_sparse_remove(&table->items, ref, table->type->item_bytes);
}

void tide__series_table_remove(struct series_table *table, uint32_t ref)
{
    void *item = tide__series_table_find(table, ref);

    if (item != NULL)
        remove_item(table, ref, item);
}

void tide__series_table_prune(struct series_table *table, struct tide_head *head)
{
    void *item;

    for (uint32_t ref = 0; (item = tide__series_table_next(table, &ref)) != NULL; ref++)
        if (!tide_head_contains(head, ref))
            remove_item(table, ref, item);
}

void tide__series_table_write(const struct series_table *table, struct tide_buf *out)
{
    const void *item;

    for (uint32_t ref = 0, first = 0; (item = tide__series_table_next(table, &ref)) != NULL;
         first = ++ref) {
        tide_buf_uvarint(out, ref - first);
        table->type->write(item, out);
    }
}

enum tide_err tide__series_table_read_item(struct series_table *table, uint32_t ref,
                                           struct tide_reader *r)
{
    void *item;
    enum tide_err err = tide__series_table_add(table, ref, &item);

    if (err != TIDE_OK)
        return err;
    err = table->type->read(r, item);
    if (err == TIDE_OK && (r->failed || tide__series_table_find(table, ref) == NULL))
        err = TIDE_ERR_CORRUPT;
    if (err != TIDE_OK)
        remove_item(table, ref, item);
    return err;
}

enum tide_err tide__series_table_restore(struct series_table *table, struct tide_slice bytes,
                                         uint32_t ref_count)
{
    struct tide_reader r = tide_reader(bytes);
    enum tide_err err = TIDE_OK;

    for (uint64_t ref = 0; err == TIDE_OK && r.rest.len > 0; ref++) {
        ref += tide_get_uvarint_max(&r, UINT32_MAX);
        err = ref < ref_count ? tide__series_table_read_item(table, (uint32_t)ref, &r)
                              : TIDE_ERR_CORRUPT;
    }
    return err;
}
