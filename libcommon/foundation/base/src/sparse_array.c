#include "tide/base/sparse_array.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <string.h>

#define PAGE_ITEMS TIDE_SPARSE_PAGE_ITEMS
#define PAGE_WORDS TIDE_SPARSE_PAGE_WORDS
/* A page is packed when more than one in so many of its items have been removed. */
#define PACK_RATIO 16u
/* An empty array keeps a longer table of pages. Otherwise a caller that adds and removes one item
 * with a high index again and again would build the whole table each time. */
#define FREED_PAGES_MAX 512u

/* ---- Pages ---- */

static bool has_bitmap(const struct tide_sparse_page *page)
{
    return page->offsets != NULL && page->count > TIDE_SPARSE_LIST_MAX;
}

static size_t offsets_bytes(const struct tide_sparse_page *page)
{
    if (page->offsets == NULL)
        return 0;
    return has_bitmap(page) ? sizeof(struct tide_sparse_bitmap) : page->count * sizeof(uint16_t);
}

static size_t page_bytes(const struct tide_sparse_page *page, size_t item_bytes)
{
    return sizeof(*page) + page->capacity * item_bytes + offsets_bytes(page);
}

static void page_free(struct tide_sparse_page *page)
{
    if (page == NULL)
        return;
    tide_mem_free(page->items);
    tide_mem_free(page->offsets);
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

/* ---- The offsets of a page ---- */

/* Returns the first offset from `from` on that has an item, or PAGE_ITEMS. */
static uint32_t next_offset(const struct tide_sparse_page *page, uint32_t from)
{
    const struct tide_sparse_bitmap *bitmap = page->offsets;
    uint64_t wanted = UINT64_MAX << from % 64;

    if (page->offsets == NULL) {
        if (from < page->first)
            return page->first;
        return from - page->first < page->count ? from : PAGE_ITEMS;
    }
    if (!has_bitmap(page)) {
        const uint16_t *list = page->offsets;
        const uint32_t place = tide_sparse_search(list, page->count, from);

        return place < page->count ? list[place] : PAGE_ITEMS;
    }
    for (uint32_t word = from / 64; word < PAGE_WORDS; word++) {
        const uint64_t bits = bitmap->words[word] & wanted;

        if (bits != 0)
            return word * 64 + (uint32_t)__builtin_ctzll(bits);
        wanted = UINT64_MAX;
    }
    return PAGE_ITEMS;
}

/* Lists the offsets of a page in their order. Returns their number. */
static uint32_t get_offsets(const struct tide_sparse_page *page, uint16_t list[PAGE_ITEMS])
{
    const uint32_t count = page->count;

    if (page->offsets != NULL && !has_bitmap(page)) {
        memcpy(list, page->offsets, count * sizeof(*list));
        return count;
    }
    for (uint32_t place = 0, from = 0; place < count; place++) {
        list[place] = (uint16_t)next_offset(page, from);
        from = list[place] + 1u;
    }
    return count;
}

/* Returns the bitmap of a list of offsets, or NULL if there is no memory. */
static struct tide_sparse_bitmap *bitmap_new(const uint16_t *list, uint32_t count)
{
    struct tide_sparse_bitmap *bitmap = tide_mem_new(sizeof(*bitmap));
    uint32_t rank = 0;

    if (bitmap == NULL)
        return NULL;
    for (uint32_t place = 0; place < count; place++)
        bitmap->words[list[place] / 64] |= UINT64_C(1) << list[place] % 64;
    for (uint32_t word = 0; word < PAGE_WORDS; word++) {
        bitmap->ranks[word] = (uint16_t)rank;
        rank += (uint32_t)__builtin_popcountll(bitmap->words[word]);
    }
    return bitmap;
}

/* Replaces the offsets and the count of a page, in the form that suits the list. The caller then
 * moves the items to match. Errors: TIDE_ERR_NO_MEMORY, and the page is unchanged. */
static enum tide_err set_offsets(struct tide_sparse_array *array, struct tide_sparse_page *page,
                                 const uint16_t *list, uint32_t count)
{
    void *offsets = NULL;

    TIDE_ASSERT(count > 0);
    if (list[0] + count - 1 != list[count - 1]) {
        const bool is_list = count <= TIDE_SPARSE_LIST_MAX;

        offsets = is_list ? tide_mem_alloc(count * sizeof(*list)) : bitmap_new(list, count);
        if (offsets == NULL)
            return TIDE_ERR_NO_MEMORY;
        if (is_list)
            memcpy(offsets, list, count * sizeof(*list));
    }
    array->bytes -= offsets_bytes(page);
    array->count -= page->count;
    tide_mem_free(page->offsets);
    page->offsets = offsets;
    page->first = list[0];
    page->count = (uint16_t)count;
    array->bytes += offsets_bytes(page);
    array->count += count;
    return TIDE_OK;
}

/* Adds an offset that the page does not have, and gets the place for its item. Errors: as
 * set_offsets(). */
static enum tide_err add_offset(struct tide_sparse_array *array, struct tide_sparse_page *page,
                                uint32_t offset, uint32_t *place)
{
    if (page->offsets == NULL && offset == (uint32_t)page->first + page->count) {
        *place = page->count;
    } else if (has_bitmap(page)) {
        struct tide_sparse_bitmap *bitmap = page->offsets;

        *place = tide_sparse_rank(bitmap, offset);
        bitmap->words[offset / 64] |= UINT64_C(1) << offset % 64;
        for (uint32_t word = offset / 64 + 1; word < PAGE_WORDS; word++)
            bitmap->ranks[word]++;
    } else {
        uint16_t list[PAGE_ITEMS];
        const uint32_t count = get_offsets(page, list);

        TIDE_ASSERT(count > 0); /* The first offset of a page is consecutive. */
        *place = tide_sparse_search(list, count, offset);
        memmove(list + *place + 1, list + *place, (count - *place) * sizeof(*list));
        list[*place] = (uint16_t)offset;
        return set_offsets(array, page, list, count + 1);
    }
    page->count++;
    array->count++;
    return TIDE_OK;
}

void *tide_sparse_next(const struct tide_sparse_array *array, uint32_t *index, size_t item_bytes)
{
    uint32_t from = *index % PAGE_ITEMS;

    if (array->count == 0)
        return NULL;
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

    if (number >= array->page_capacity) {
        /* Little spare room, because the table may be most of the memory of a sparse array. */
        const size_t capacity = number + number / 8 + 1;
        struct tide_sparse_page **pages = tide_mem_realloc(array->pages, capacity * sizeof(void *));

        if (pages == NULL)
            return TIDE_ERR_NO_MEMORY;
        array->bytes += (capacity - array->page_capacity) * sizeof(void *);
        array->pages = pages;
        array->page_capacity = capacity;
    }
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
    uint32_t place = 0;
    uint8_t *item;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(page->count < PAGE_ITEMS);
    if (page->count == page->capacity) {
        /* By a quarter, not double: a node may have small arrays for each tenant and shard. */
        const uint32_t capacity = page->capacity + page->capacity / 4u + 1;

        err = set_capacity(array, page, capacity < PAGE_ITEMS ? capacity : PAGE_ITEMS, item_bytes);
    }
    if (err == TIDE_OK)
        err = add_offset(array, page, offset, &place);
    if (err != TIDE_OK)
        return err;
    item = page->items + place * item_bytes;
    memmove(item + item_bytes, item, (page->count - 1 - place) * item_bytes);
    memset(item, 0, item_bytes);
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

/* Frees the memory of the unused items of a page. If that needs memory and there is none, the page
 * only stays larger, and a later removal tries again. */
static void pack(struct tide_sparse_array *array, size_t number, size_t item_bytes)
{
    struct tide_sparse_page *page = array->pages[number];
    uint16_t list[PAGE_ITEMS];
    uint16_t places[PAGE_ITEMS]; /* Those of the items in use. */
    const uint32_t count = get_offsets(page, list);
    uint32_t kept = 0;

    for (uint32_t place = 0; place < count; place++) {
        if (is_unused(page->items + place * item_bytes, item_bytes))
            continue;
        list[kept] = list[place];
        places[kept++] = (uint16_t)place;
    }
    if (kept == 0) {
        array->count -= count;
        array->bytes -= page_bytes(page, item_bytes);
        array->pages[number] = NULL;
        page_free(page);
        return;
    }
    if (set_offsets(array, page, list, kept) != TIDE_OK)
        return;
    for (uint32_t place = 0; place < kept; place++)
        memmove(page->items + place * item_bytes, page->items + places[place] * item_bytes,
                item_bytes);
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
    if (array->count == 0 && array->page_count <= FREED_PAGES_MAX)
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
    if (page->offsets == NULL)
        return copy;
    copy->offsets = tide_mem_alloc(offsets_bytes(page));
    if (copy->offsets == NULL) {
        page_free(copy);
        return NULL;
    }
    memcpy(copy->offsets, page->offsets, offsets_bytes(page));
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
