/* Tells rulers what has arrived at the heads of a tenant, and when (docs/design/late-data.md). */
#include "shard_private.h"

#include "tide/base/clock.h"

void tide__head_note_push(struct head *head, const struct tide_apply *apply)
{
    if (apply->arrival == TIDE_ARRIVAL_NONE || apply->is_replayed)
        return;
    pthread_mutex_lock(&head->arrivals_lock);
    /* Without a client, this may be the replay of the log, long after rules have seen the push. */
    tide_arrivals_add(apply->arrival == TIDE_ARRIVAL_RESULTS ? &head->results : &head->items,
                      apply->arrival, apply->has_client ? tide_clock_wall_ms() : apply->clock_ms,
                      apply->oldest_ms);
    pthread_mutex_unlock(&head->arrivals_lock);
}

void tide__head_note_deletion(struct head *head)
{
    if (head == NULL)
        return;
    pthread_mutex_lock(&head->arrivals_lock);
    head->deleted_ms = tide_clock_wall_ms();
    pthread_mutex_unlock(&head->arrivals_lock);
}

void tide__head_inherit_arrivals(struct head *head, struct head *from)
{
    pthread_mutex_lock(&from->arrivals_lock);
    head->items = from->items;
    head->results = from->results;
    head->deleted_ms = from->deleted_ms;
    pthread_mutex_unlock(&from->arrivals_lock);
}

/* Copies the arrivals of a head, and returns their number. */
static size_t copy_arrivals(struct head *head, struct tide_arrival out[2 * TIDE_ARRIVALS_MAX + 1])
{
    size_t count = 0;

    pthread_mutex_lock(&head->arrivals_lock);
    for (size_t i = 0; i < head->items.count; i++)
        out[count++] = head->items.list[i];
    for (size_t i = 0; i < head->results.count; i++)
        out[count++] = head->results.list[i];
    if (head->deleted_ms != 0)
        out[count++] =
            (struct tide_arrival){.kind = TIDE_ARRIVAL_DELETION, .end_ms = head->deleted_ms};
    pthread_mutex_unlock(&head->arrivals_lock);
    return count;
}

void tide_pinned_arrivals(const struct tide_pinned *pinned,
                          void (*take)(void *context, const struct tide_arrival *list,
                                       size_t count),
                          void *context)
{
    static const enum tide_signal_id signals[] = {TIDE_SIGNAL_METRICS, TIDE_SIGNAL_LOGS};
    struct tide_arrival list[2 * TIDE_ARRIVALS_MAX + 1];

    for (size_t i = 0; i < pinned->count; i++)
        for (size_t k = 0; k < sizeof(signals) / sizeof(signals[0]); k++) {
            struct head *head =
                tide__state_head_use(pinned->pins[i].state, signals[k], pinned->tenant);
            const size_t count = head == NULL ? 0 : copy_arrivals(head, list);

            if (count > 0)
                take(context, list, count);
            tide__state_head_unref(head);
        }
}
