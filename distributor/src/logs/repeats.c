#include "repeats_private.h"

#include "tide/base/mem.h"

#include <stdio.h>

static int compare_contents(const struct tide__logs_event *a, const struct tide__logs_event *b)
{
    int order;

    if (a->entry.time_ns != b->entry.time_ns)
        return a->entry.time_ns < b->entry.time_ns ? -1 : 1;
    if (a->id_hash != b->id_hash)
        return a->id_hash < b->id_hash ? -1 : 1;
    order = tide_slice_cmp(a->entry.line, b->entry.line);
    return order != 0 ? order : tide_slice_cmp(a->entry.metadata, b->entry.metadata);
}

static int by_content_and_position(const void *left, const void *right)
{
    const struct tide__logs_event *const *a = left, *const *b = right;
    const int order = compare_contents(*a, *b);

    return order != 0 ? order
                      : ((*a)->position > (*b)->position) - ((*a)->position < (*b)->position);
}

enum tide_err tide__logs_number_repeats(struct tide__logs_event *first)
{
    struct tide__logs_event **sorted, *event;
    size_t count = 0;
    bool times_rise = true;

    for (event = first; event != NULL; event = event->next, count++)
        times_rise &= event->next == NULL || event->entry.time_ns < event->next->entry.time_ns;
    if (times_rise)
        return TIDE_OK;
    sorted = tide_mem_array(count, sizeof(struct tide__logs_event *));
    if (sorted == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (event = first, count = 0; event != NULL; event = event->next) {
        event->position = count; /* For now in the whole list, which makes the sort stable. */
        sorted[count++] = event;
    }
    tide_sort(sorted, count, sizeof(struct tide__logs_event *), by_content_and_position);
    for (size_t i = 0; i < count; i++)
        sorted[i]->position = i > 0 && compare_contents(sorted[i - 1], sorted[i]) == 0
                                  ? sorted[i - 1]->position + 1
                                  : 0;
    tide_mem_free(sorted);
    return TIDE_OK;
}

void tide__logs_pack_event_id(const struct tide__logs_event *event, struct tide_buf *out)
{
    char id[24];

    if (event->id_hash != 0)
        snprintf(id, sizeof(id), "%016llx", (unsigned long long)event->id_hash);
    else
        snprintf(id, sizeof(id), "%zu", event->position);
    tide_buf_bytes(out, TIDE_SLICE(TIDE_LOGS_EVENT_ID));
    tide_buf_bytes(out, tide_slice_str(id));
    tide_buf_slice(out, event->entry.metadata);
}
