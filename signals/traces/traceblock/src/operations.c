/* The list of a block's operations. A page has each of its operations once. A block with many has
 * several pages, which may repeat each other's, so that the writer's memory is bounded. */
#include "block_private.h"

#include "tide/base/mem.h"

#define PAGE_TEXT_BYTES ((size_t)256 << 10)

static const struct tide_page_type page_type = {.name = "a list of operations",
                                                .parse = tide_bytes_page_parse};

/* ---- Writing ---- */

void tide__operations_init(struct tide__operations *list)
{
    const struct tide_dictionary empty = {.seed = tide_hash_keyed(TIDE_SLICE("operations"))};

    *list = (struct tide__operations){empty, empty};
}

void tide__operations_deinit(struct tide__operations *list)
{
    tide_dictionary_deinit(&list->services);
    tide_dictionary_deinit(&list->operations);
}

enum tide_err tide__operations_add(void *context, const struct tide_span_operation *operation)
{
    struct tide__operations *list = context;
    uint8_t start[1 + sizeof(uint32_t)] = {operation->kind};
    uint32_t id;
    const enum tide_err err = tide_dictionary_add(
        &list->services, &(struct tide_label){.value = operation->service}, &id);

    if (err != TIDE_OK)
        return err;
    memcpy(start + 1, &id, sizeof(id));
    return tide_dictionary_add(&list->operations,
                               &(struct tide_label){{start, sizeof(start)}, operation->name}, &id);
}

bool tide__operations_are_many(const struct tide__operations *list)
{
    return list->services.text_bytes + list->operations.text_bytes >= PAGE_TEXT_BYTES;
}

static void entries_put(const struct tide_dictionary *dictionary, struct tide_buf *out)
{
    tide_buf_uvarint(out, dictionary->count);
    for (size_t i = 0; i < dictionary->count; i++) {
        tide_buf_slice(out, dictionary->entries[i].pair.name);
        tide_buf_bytes(out, dictionary->entries[i].pair.value);
    }
}

enum tide_err tide__operations_write(struct tide__operations *list, struct tide_page_writer *file,
                                     struct tide_buf *extents, struct tide_diag *diag)
{
    struct tide_buf page = {0};
    struct tide_extent extent = {0, 0};
    enum tide_err err;

    if (list->operations.count == 0)
        return TIDE_OK;
    entries_put(&list->services, &page);
    entries_put(&list->operations, &page);
    tide__operations_deinit(list);
    if (page.failed)
        err = TIDE_ERR_NO_MEMORY;
    else if (page.len > TIDE_PAGE_FRAME_RAW_MAX)
        err = tide_page_writer_add_uncompressed(file, tide_buf_view(&page), &extent, diag);
    else
        err = tide_page_writer_add(file, tide_buf_view(&page), &extent, diag);
    tide_buf_deinit(&page);
    tide_buf_u64(extents, extent.offset);
    tide_buf_u32(extents, extent.bytes);
    return err == TIDE_OK ? tide_buf_ok(extents) : err;
}

/* ---- Reading ---- */

static enum tide_err page_read(const struct tide_block_index_reader *reader, struct tide_slice page,
                               struct tide_slice service, tide_span_operation_sink sink,
                               void *context)
{
    struct tide_reader r = tide_reader(page);
    /* A service has a name and an operation, which take 8 bytes at least. */
    const size_t count = tide_get_count(&r, 8);
    struct tide_slice *services = tide_mem_array(count, sizeof(*services));
    enum tide_err err = TIDE_OK;

    if (services == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++)
        services[i] = tide_get_bytes(&r);
    for (size_t left = tide_get_count(&r, 1); err == TIDE_OK && left > 0; left--) {
        const uint8_t kind = tide_get_kind(&r, TIDE_SPAN_KIND_CONSUMER);
        const uint32_t id = tide_get_u32(&r);
        const struct tide_slice name = tide_get_bytes(&r);

        if (r.failed || id >= count)
            tide_get_fail(&r);
        else if (service.len == 0 || tide_slice_eq(service, services[id]))
            err = sink(context, &(struct tide_span_operation){services[id], name, kind});
    }
    tide_mem_free(services);
    return err != TIDE_OK || tide_get_end(&r) == TIDE_OK
               ? err
               : tide_block_index_corrupt(reader, "a list of operations is invalid");
}

enum tide_err tide_traces_block_operations(const struct tide_block_index_reader *reader,
                                           struct tide_slice service, tide_span_operation_sink sink,
                                           void *context)
{
    const struct tide__traces_block *block = tide__traces_block(reader->block);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < block->operation_page_count; i++) {
        struct tide_cached_page *page = NULL;

        if (reader->limits != NULL)
            err = tide_query_check(reader->limits);
        if (err == TIDE_OK)
            err = tide_page_load(reader->block, &page_type, block->operation_pages[i], &page,
                                 reader->diag);
        if (err == TIDE_OK)
            err =
                page_read(reader, ((struct tide_bytes_page *)page)->bytes, service, sink, context);
        tide_page_unref(page);
    }
    return err;
}
