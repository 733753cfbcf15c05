/* Lists that collect and sort the responses of several shards. */
#include "querier_private.h"

#include "tide/base/compare.h"
#include "tide/base/mem.h"

#include <stdlib.h>

/* Items after which the deadline is looked at. */
#define CHECK_EVERY 1024u

static void *item_of(const struct list *list, size_t i)
{
    return (char *)list->items + i * list->item_bytes;
}

struct tide_slice tide__list_text(struct list *list, struct tide_slice text)
{
    const struct tide_slice copy = tide_arena_copy(list->call->memory.arena, text);

    if (copy.len != text.len && list->err == TIDE_OK)
        list->err = tide__call_over_memory(list->call);
    return copy;
}

struct tide_labels tide__list_labels(struct list *list, struct tide_labels labels)
{
    struct tide_labels copy = {NULL, 0};

    if (tide_labels_copy(list->call->memory.arena, labels, &copy) != TIDE_OK &&
        list->err == TIDE_OK)
        list->err = tide__call_over_memory(list->call);
    return copy;
}

bool tide__list_add(struct list *list, const void *item)
{
    struct call *call = list->call;

    if (list->err == TIDE_OK && list->count % CHECK_EVERY == 0)
        list->err = tide_query_check(&call->limits);
    if (list->err == TIDE_OK)
        list->err = tide__call_charged(call, tide_query_memory_charge(&call->memory, 0));
    if (list->err == TIDE_OK)
        list->err = tide__call_charged(
            call, tide_query_memory_grow(&call->memory, &list->items, &list->capacity,
                                         list->count + 1, list->item_bytes));
    if (list->err != TIDE_OK)
        return false;
    memcpy(item_of(list, list->count++), item, list->item_bytes);
    return true;
}

enum tide_err tide__list_fetch(struct list *list, const struct tide_source_request *source_request,
                               bool (*take)(void *list, const union tide_source_response *response))
{
    const struct tide_source *source = list->call->querier->options.source;
    enum tide_err err = source->request(source->context, source_request, &list->call->limits,
                                        (struct tide_response_sink){list, take}, &list->call->diag);

    return err == TIDE_OK ? list->err : err;
}

void tide__list_sort(struct list *list, int (*compare)(const void *a, const void *b), bool distinct)
{
    size_t kept = 0;

    if (list->count == 0)
        return;
    qsort(list->items, list->count, list->item_bytes, compare);
    for (size_t i = 1; distinct && i < list->count; i++)
        if (compare(item_of(list, kept), item_of(list, i)) != 0)
            memmove(item_of(list, ++kept), item_of(list, i), list->item_bytes);
    if (distinct)
        list->count = kept + 1;
}

void tide__list_empty(struct list *list)
{
    list->count = 0;
    list->err = TIDE_OK;
}

void tide__list_deinit(struct list *list)
{
    tide_mem_free(list->items);
    list->items = NULL;
    list->count = list->capacity = 0;
}

/* ---- Lists of texts ---- */

bool tide__take_text(void *context, const union tide_source_response *response)
{
    const struct tide_slice text = tide__list_text(context, response->text);

    return tide__list_add(context, &text);
}

const struct tide_slice *tide__list_sort_texts(struct list *list)
{
    tide__list_sort(list, tide_compare_slices, true);
    return list->items;
}
