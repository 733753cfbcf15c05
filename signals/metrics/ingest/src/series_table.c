/* A sparse array with state for some series of a head. */
#include "series_table_private.h"

#include "tide/base/mem.h"

#define PAGE TIDE__SERIES_TABLE_PAGE

void tide__series_table_deinit(struct series_table *table)
{
    for (uint32_t ref = 0; tide__series_table_next(table, &ref) != NULL; ref++)
        tide__series_table_remove(table, ref);
    for (size_t i = 0; i < table->page_count; i++)
        tide_mem_free(table->pages[i]);
    tide_mem_free(table->pages);
    *table = (struct series_table){.type = table->type};
}

void *tide__series_table_next(const struct series_table *table, uint32_t *ref)
{
    while (*ref / PAGE < table->page_count) {
        void *item = tide__series_table_find(table, *ref);

        if (item != NULL)
            return item;
        *ref += table->pages[*ref / PAGE] == NULL ? PAGE - *ref % PAGE : 1;
    }
    return NULL;
}

enum tide_err tide__series_table_add(struct series_table *table, uint32_t ref, void **out)
{
    const size_t page = ref / PAGE;
    enum tide_err err =
        tide_mem_grow((void **)&table->pages, &table->page_capacity, page + 1, sizeof(uint8_t *));

    if (err != TIDE_OK)
        return err;
    while (table->page_count <= page)
        table->pages[table->page_count++] = NULL;
    if (table->pages[page] == NULL)
        table->pages[page] = tide_mem_array(PAGE, table->type->item_bytes);
    if (table->pages[page] == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = table->pages[page] + ref % PAGE * table->type->item_bytes;
    return TIDE_OK;
}

static void clear(const struct series_table_type *type, void *item)
{
    if (type->deinit != NULL)
        type->deinit(item);
    memset(item, 0, type->item_bytes);
}

void tide__series_table_remove(struct series_table *table, uint32_t ref)
{
    void *item = tide__series_table_find(table, ref);

    if (item != NULL)
        clear(table->type, item);
}

void tide__series_table_prune(struct series_table *table, struct tide_head *head)
{
    for (uint32_t page = 0; page < table->page_count; page++) {
        bool used = false;

        if (table->pages[page] == NULL)
            continue;
        for (uint32_t ref = page * PAGE; ref < (page + 1) * PAGE; ref++) {
            if (!tide_head_contains(head, ref))
                tide__series_table_remove(table, ref);
            used = used || tide__series_table_find(table, ref) != NULL;
        }
        if (!used) {
            tide_mem_free(table->pages[page]);
            table->pages[page] = NULL;
        }
    }
    while (table->page_count > 0 && table->pages[table->page_count - 1] == NULL)
        table->page_count--;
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
        clear(table->type, item);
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
