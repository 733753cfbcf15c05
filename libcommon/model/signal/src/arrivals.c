#include "tide/signal/arrivals.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

#include <string.h>

/* A new period begins after this time. */
#define PERIOD_MS 1000
/* An arrival that is further before the last one means that a clock was set back. */
#define DISORDER_MS_MAX 60000

static void merge(struct tide_arrival *into, const struct tide_arrival *other)
{
    into->end_ms = tide_max_i64(into->end_ms, other->end_ms);
    into->oldest_ms = tide_min_i64(into->oldest_ms, other->oldest_ms);
    into->delay_ms = tide_max_i64(into->delay_ms, other->delay_ms);
}

/* Returns how long periods i and i + 1 are together, compared with their age. */
static double blur_of(const struct tide_arrivals *arrivals, size_t i, int64_t now_ms)
{
    const int64_t end_ms = arrivals->list[i + 1].end_ms;

    return (double)(end_ms - arrivals->list[i].begin_ms) / (double)(now_ms - end_ms + PERIOD_MS);
}

static void make_room(struct tide_arrivals *arrivals, int64_t now_ms)
{
    struct tide_arrival *list = arrivals->list;
    size_t best = 0;

    for (size_t i = 1; i + 1 < arrivals->count; i++)
        if (blur_of(arrivals, i, now_ms) < blur_of(arrivals, best, now_ms))
            best = i;
    merge(&list[best], &list[best + 1]);
    arrivals->count--;
    memmove(&list[best + 1], &list[best + 2], (arrivals->count - best - 1) * sizeof(*list));
}

void tide_arrivals_add(struct tide_arrivals *arrivals, enum tide_arrival_kind kind,
                       int64_t arrived_ms, int64_t oldest_ms)
{
    const int64_t from_ms = tide_max_i64(oldest_ms, arrived_ms - TIDE_ARRIVALS_DELAY_MS_MAX);
    const struct tide_arrival arrival = {kind, arrived_ms, arrived_ms, from_ms,
                                         arrived_ms - tide_min_i64(from_ms, arrived_ms)};
    struct tide_arrival *last = arrivals->count == 0 ? NULL : &arrivals->list[arrivals->count - 1];

    TIDE_ASSERT(arrived_ms >= 0);
    if (last != NULL && arrived_ms < last->end_ms - DISORDER_MS_MAX) {
        arrivals->count = 0;
    } else if (last != NULL && arrived_ms < last->begin_ms + PERIOD_MS) {
        merge(last, &arrival);
        return;
    }
    if (arrivals->count == TIDE_ARRIVALS_MAX)
        make_room(arrivals, arrived_ms);
    arrivals->list[arrivals->count++] = arrival;
}
