#include "repeats_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/http/server.h"

#include <stdio.h>

#define NS_PER_S 1000000000
/* A connection that has had no request for longer may have broken without a trace, and its sender
 * may have timed out. */
#define ACTIVE_MS 5000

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

/* ---- Several requests ---- */

struct numbered {
    uint64_t key;
    uint64_t count; /* That of its slot before the entry. */
};

void tide__logs_seen_init(struct tide__logs_seen *seen)
{
    tide__recent_slots_init(&seen->slots);
    seen->offset = (size_t)(tide_hash_keyed(TIDE_SLICE("positions")) >> 44) << 32;
}

/* Counts an entry, and returns how many equal ones have come before it. */
static uint32_t count_entry(struct tide__recent_stripe *stripe, uint64_t key, uint32_t connection,
                            bool begins_request)
{
    struct tide__recent_slot *slot = tide__recent_find(stripe, key);

    if (slot == NULL) {
        tide__recent_add(stripe, (struct tide__recent_slot){key, connection, 1});
        return 0;
    }
    /* This may be the retry of a request whose response was lost. */
    if (begins_request && slot->id != connection && !tide_http_is_active(slot->id, ACTIVE_MS))
        slot->count = 0;
    slot->id = connection;
    return slot->count++;
}

enum tide_err tide__logs_continue_repeats(const struct tide__logs_numbering *numbering,
                                          struct tide__logs_event *first)
{
    for (struct tide__logs_event *event = first; event != NULL; event = event->next) {
        const struct tide_logs_entry *entry = &event->entry;
        struct tide__recent_stripe *stripe;
        struct numbered numbered;

        if (entry->time_ns % NS_PER_S != 0 || event->id_hash != 0)
            continue;
        numbered.key =
            tide_hash64(entry->line, tide_hash64(entry->metadata, numbering->stream_hash +
                                                                      (uint64_t)entry->time_ns));
        stripe = tide__recent_lock(&numbering->seen->slots, numbered.key >> 1);
        if (stripe == NULL)
            return TIDE_ERR_NO_MEMORY;
        numbered.count =
            count_entry(stripe, numbered.key, numbering->connection, event->position == 0);
        tide__recent_unlock(stripe);
        /* Without an earlier request, it keeps the position that any distributor gives its retry.
         */
        if (numbered.count > event->position)
            event->position = numbering->seen->offset + numbered.count;
        tide_buf_add(numbering->numbered, &numbered, sizeof(numbered));
    }
    return tide_buf_ok(numbering->numbered);
}

void tide__logs_take_back(struct tide__logs_seen *seen, struct tide_slice numbered)
{
    for (size_t at = 0; at < numbered.len; at += sizeof(struct numbered)) {
        struct numbered entry;
        struct tide__recent_stripe *stripe;
        struct tide__recent_slot *slot;

        memcpy(&entry, numbered.ptr + at, sizeof(entry));
        stripe = tide__recent_lock(&seen->slots, entry.key >> 1);
        if (stripe == NULL)
            return;
        slot = tide__recent_find(stripe, entry.key);
        if (slot != NULL && slot->count > entry.count)
            slot->count = (uint32_t)entry.count;
        tide__recent_unlock(stripe);
    }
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
