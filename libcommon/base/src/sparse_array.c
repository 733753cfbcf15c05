#include "tide/base/sparse_array.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <stdbool.h>
#include <string.h>

#define PAGE_ITEMS TIDE_SPARSE_PAGE_ITEMS
#define PAGE_WORDS TIDE_SPARSE_PAGE_WORDS
/* A page is packed when more than one in so many of its items have been removed. */
#define PACK_RATIO 16u

/* ---- Pages ---- */

static size_t page_bytes(const struct tide_sparse_page *page, size_t item_bytes)
{
    return sizeof(*page) + page->capacity * item_bytes +
           (page->bitmap == NULL ? 0 : sizeof(*page->bitmap));
}

static void page_free(struct tide_sparse_page *page)
{
    if (page == NULL)
        return;
    tide_mem_free(page->items);
    tide_mem_free(page->bitmap);
    tide_mem_free(page);
}

/* Returns a page without items, or NULL if there is no memory. */
static struct tide_sparse_page *page_new(uint32_t capacity, size_t item_bytes)
{
    struct tide_sparse_page *page = tide_mem_new(sizeof(*page));

    if (page == NULL)
        return NULL;
    page->capacity = (uint16_t)capacity;
    page->items = tide_mem_alloc(capacity * item_bytes);
    if (page->items != NULL)
        return page;
    page_free(page);
    return NULL;
}

static enum tide_err set_capacity(struct tide_sparse_array *array, struct tide_sparse_page *page,
                                  uint32_t capacity, size_t item_bytes)
{
    uint8_t *items;

    TIDE_ASSERT(capacity >= page->count);
    if (capacity == page->capacity)
        return TIDE_OK;
    items = tide_mem_realloc(page->items, capacity * item_bytes);
    if (items == NULL)
        return TIDE_ERR_NO_MEMORY;
    array->bytes -= page->capacity * item_bytes;
    array->bytes += capacity * item_bytes;
    page->items = items;
    page->capacity = (uint16_t)capacity;
    return TIDE_OK;
}

static void compute_ranks(struct tide_sparse_bitmap *bitmap)
{
    uint32_t rank = 0;

    for (uint32_t word = 0; word < PAGE_WORDS; word++) {
        bitmap->ranks[word] = (uint16_t)rank;
        rank += (uint32_t)__builtin_popcountll(bitmap->words[word]);
    }
}

/* Gives a page a bitmap, unless it has one. */
static enum tide_err add_bitmap(struct tide_sparse_array *array, struct tide_sparse_page *page)
{
    if (page->bitmap != NULL)
        return TIDE_OK;
    page->bitmap = tide_mem_new(sizeof(*page->bitmap));
    if (page->bitmap == NULL)
        return TIDE_ERR_NO_MEMORY;
    array->bytes += sizeof(*page->bitmap);
    for (uint32_t offset = page->first; offset < (uint32_t)page->first + page->count; offset++)
        page->bitmap->words[offset / 64] |= UINT64_C(1) << offset % 64;
    compute_ranks(page->bitmap);
    return TIDE_OK;
}

/* Returns the first offset from `from` on that has an item, or PAGE_ITEMS. */
static uint32_t next_offset(const struct tide_sparse_page *page, uint32_t from)
{
    uint64_t wanted = UINT64_MAX << from % 64;

    if (page->bitmap == NULL) {
        if (from < page->first)
            return page->first;
        return from - page->first < page->count ? from : PAGE_ITEMS;
    }
    for (uint32_t word = from / 64; word < PAGE_WORDS; word++) {
        const uint64_t bits = page->bitmap->words[word] & wanted;

        if (bits != 0)
            return word * 64 + (uint32_t)__builtin_ctzll(bits);
        wanted = UINT64_MAX;
    }
    return PAGE_ITEMS;
}

void *tide_sparse_next(const struct tide_sparse_array *array, uint32_t *index, size_t item_bytes)
{
    uint32_t from = *index % PAGE_ITEMS;

    for (size_t number = *index / PAGE_ITEMS; number < array->page_count; number++) {
        const struct tide_sparse_page *page = array->pages[number];
        const uint32_t offset = page == NULL ? PAGE_ITEMS : next_offset(page, from);

        if (offset < PAGE_ITEMS) {
            *index = (uint32_t)number * PAGE_ITEMS + offset;
            return tide_sparse_find(array, *index, item_bytes);
        }
        from = 0;
    }
    return NULL;
}

/* ---- Adding ---- */

/* Makes the table of pages reach to a page. Indexes mostly rise, so the page that was the last one
 * will hardly grow again, and gives up its spare room. */
static enum tide_err extend(struct tide_sparse_array *array, size_t number, size_t item_bytes)
{
    struct tide_sparse_page *last =
        array->page_count == 0 ? NULL : array->pages[array->page_count - 1];
    const size_t capacity = array->page_capacity;
    enum tide_err err = tide_mem_grow((void **)&array->pages, &array->page_capacity, number + 1,
                                      sizeof(struct tide_sparse_page *));

    if (err != TIDE_OK)
        return err;
    array->bytes += (array->page_capacity - capacity) * sizeof(struct tide_sparse_page *);
    while (array->page_count <= number)
        array->pages[array->page_count++] = NULL;
    return last == NULL ? TIDE_OK : set_capacity(array, last, last->count, item_bytes);
}

/* Creates a page whose first item will have this index. */
static enum tide_err add_page(struct tide_sparse_array *array, uint32_t index, size_t item_bytes)
{
    const size_t number = index / PAGE_ITEMS;
    const struct tide_sparse_page *before = number == 0 ? NULL : array->pages[number - 1];
    /* The page after a full one is likely to fill up, too. Then it is never copied to grow. */
    const bool continues = before != NULL && before->count == PAGE_ITEMS &&
                           index % PAGE_ITEMS == 0 && number + 1 == array->page_count;
    struct tide_sparse_page *page = page_new(continues ? PAGE_ITEMS : 1, item_bytes);

    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    page->first = (uint16_t)(index % PAGE_ITEMS);
    array->pages[number] = page;
    array->bytes += page_bytes(page, item_bytes);
    return TIDE_OK;
}

/* Adds a zeroed item at an offset that has none. */
static enum tide_err insert(struct tide_sparse_array *array, struct tide_sparse_page *page,
                            uint32_t offset, size_t item_bytes, void **out)
{
    uint32_t place = page->count;
    uint8_t *item;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(page->count < PAGE_ITEMS);
    if (page->count == page->capacity) {
        /* By a quarter, not double: a node may have small arrays for each tenant and shard. */
        const uint32_t capacity = page->capacity + page->capacity / 4u + 1;

        err = set_capacity(array, page, capacity < PAGE_ITEMS ? capacity : PAGE_ITEMS, item_bytes);
    }
    if (err == TIDE_OK && offset != (uint32_t)page->first + page->count)
        err = add_bitmap(array, page);
    if (err != TIDE_OK)
        return err;
    if (page->bitmap != NULL) {
        place = tide_sparse_rank(page->bitmap, offset);
        page->bitmap->words[offset / 64] |= UINT64_C(1) << offset % 64;
        for (uint32_t word = offset / 64 + 1; word < PAGE_WORDS; word++)
            page->bitmap->ranks[word]++;
    }
    item = page->items + place * item_bytes;
    memmove(item + item_bytes, item, (page->count - place) * item_bytes);
    memset(item, 0, item_bytes);
    page->count++;
    array->count++;
    *out = item;
    return TIDE_OK;
}

enum tide_err tide_sparse_add(struct tide_sparse_array *array, uint32_t index, size_t item_bytes,
                              void **out)
{
    const size_t number = index / PAGE_ITEMS;
    void *item = tide_sparse_find(array, index, item_bytes);
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(index < UINT32_MAX);
    if (item != NULL) {
        *out = item;
        return TIDE_OK;
    }
    if (number >= array->page_count)
        err = extend(array, number, item_bytes);
    if (err == TIDE_OK && array->pages[number] == NULL)
        err = add_page(array, index, item_bytes);
    if (err != TIDE_OK)
        return err;
    /* This cannot fail for a new page, so no page stays empty. */
    return insert(array, array->pages[number], index % PAGE_ITEMS, item_bytes, out);
}

/* ---- Removing ---- */

static bool is_unused(const uint8_t *item, size_t item_bytes)
{
    /* All bytes are zero if the first one is, and each equals the next. */
    return item[0] == 0 && memcmp(item, item + 1, item_bytes - 1) == 0;
}

/* Moves the items in use together, and clears the bits of the others. Returns the offset of the
 * last item, if one is left. */
static uint32_t drop_unused(struct tide_sparse_page *page, size_t item_bytes)
{
    const uint8_t *item = page->items;
    uint32_t kept = 0, last = 0;

    for (uint32_t offset = next_offset(page, 0); offset < PAGE_ITEMS;
         offset = next_offset(page, offset + 1)) {
        if (is_unused(item, item_bytes)) {
            page->bitmap->words[offset / 64] &= ~(UINT64_C(1) << offset % 64);
        } else {
            memmove(page->items + kept * item_bytes, item, item_bytes);
            kept++;
            last = offset;
        }
        item += item_bytes;
    }
    page->count = (uint16_t)kept;
    compute_ranks(page->bitmap);
    return last;
}

/* Frees the memory of the unused items of a page. If that needs memory and there is none, the page
 * only stays larger, and a later removal tries again. */
static void pack(struct tide_sparse_array *array, size_t number, size_t item_bytes)
{
    struct tide_sparse_page *page = array->pages[number];
    uint32_t last;

    if (add_bitmap(array, page) != TIDE_OK)
        return;
    array->count -= page->count;
    last = drop_unused(page, item_bytes);
    array->count += page->count;
    if (page->count == 0) {
        array->bytes -= page_bytes(page, item_bytes);
        array->pages[number] = NULL;
        page_free(page);
        return;
    }
    page->first = (uint16_t)next_offset(page, 0);
    if (last - page->first + 1 == page->count) {
        array->bytes -= sizeof(*page->bitmap);
        tide_mem_free(page->bitmap);
        page->bitmap = NULL;
    }
    if (set_capacity(array, page, page->count, item_bytes) == TIDE_OK)
        page->removals = 0;
}

void tide_sparse_remove(struct tide_sparse_array *array, uint32_t index, size_t item_bytes)
{
    void *item = tide_sparse_find(array, index, item_bytes);
    struct tide_sparse_page *page;

    TIDE_ASSERT(item != NULL);
    memset(item, 0, item_bytes);
    page = array->pages[index / PAGE_ITEMS];
    if (page->removals < PAGE_ITEMS)
        page->removals++;
    if (page->removals * PACK_RATIO > page->count)
        pack(array, index / PAGE_ITEMS, item_bytes);
    if (array->count == 0)
        tide_sparse_deinit(array);
}

/* ---- Whole arrays ---- */

/* Returns a copy without spare room, or NULL if there is no memory. */
static struct tide_sparse_page *page_copy(const struct tide_sparse_page *page, size_t item_bytes)
{
    struct tide_sparse_page *copy = page_new(page->count, item_bytes);

    if (copy == NULL)
        return NULL;
    memcpy(copy->items, page->items, page->count * item_bytes);
    copy->first = page->first;
    copy->count = page->count;
    copy->removals = page->removals;
    if (page->bitmap == NULL)
        return copy;
    copy->bitmap = tide_mem_alloc(sizeof(*copy->bitmap));
    if (copy->bitmap == NULL) {
        page_free(copy);
        return NULL;
    }
    *copy->bitmap = *page->bitmap;
    return copy;
}

enum tide_err tide_sparse_copy(const struct tide_sparse_array *array, size_t item_bytes,
                               struct tide_sparse_array *out)
{
    enum tide_err err;

    TIDE_ASSERT(out->page_count == 0);
    if (array->count == 0)
        return TIDE_OK;
    err = extend(out, array->page_count - 1, item_bytes);
    if (err != TIDE_OK)
        return err;
    for (size_t number = 0; number < array->page_count; number++) {
        if (array->pages[number] == NULL)
            continue;
        out->pages[number] = page_copy(array->pages[number], item_bytes);
        if (out->pages[number] == NULL)
            return TIDE_ERR_NO_MEMORY;
        out->count += out->pages[number]->count;
        out->bytes += page_bytes(out->pages[number], item_bytes);
    }
    return TIDE_OK;
}

void tide_sparse_deinit(struct tide_sparse_array *array)
{
    for (size_t number = 0; number < array->page_count; number++)
        page_free(array->pages[number]);
    tide_mem_free(array->pages);
    *array = (struct tide_sparse_array){0};
}
