/* Estimates how far a backfill has got in a head, so that a flush can take what is complete. */
#include "ingest_private.h"

#include "tide/signal/block_name.h"

/* About this many series of a tenant are examined, and at most one in PROBE_STEP_MIN. */
#define PROBES 256u
#define PROBE_STEP_MIN 64u

/* Gets the extents of evenly spaced series of a head, if all their samples are before old_ms.
 * Returns their number, and sets *step to the number of series that each stands for. */
static size_t probe(struct tide_head *head, int64_t old_ms, struct tide_head_extent out[PROBES],
                    uint64_t *step)
{
    const uint64_t end = tide_head_ref_count(head), series = tide_head_series_count(head);
    /* Most earlier references are those of series that have left. */
    const uint64_t refs = end < 2 * series ? end : 2 * series;
    size_t count = 0;

    *step = refs / PROBES < PROBE_STEP_MIN ? PROBE_STEP_MIN : refs / PROBES + 1;
    for (uint64_t back = *step; back <= refs; back += *step) {
        tide_head_extent(head, (uint32_t)(end - back), &out[count]);
        count += out[count].samples > 0 && out[count].last_ms < old_ms;
    }
    return count;
}

/* Returns the start of the block range that a backfill has reached in a head, if series that take
 * bytes_min have ended before it. Otherwise returns INT64_MIN. A series has ended if it has been
 * silent for twice as long as it was written. */
int64_t tide__ended_before(void *context, int64_t old_ms, uint64_t bytes_min)
{
    struct tide_head *head = ((struct tenant *)context)->head;
    struct tide_head_extent extents[PROBES];
    const uint64_t bytes = tide_head_bytes(head);
    uint64_t step = 0, ended = 0;
    const size_t count = bytes < bytes_min ? 0 : probe(head, old_ms, extents, &step);
    int64_t newest_ms = 0, before_ms;

    for (size_t i = 0; i < count; i++)
        newest_ms = extents[i].last_ms > newest_ms ? extents[i].last_ms : newest_ms;
    before_ms = newest_ms - newest_ms % TIDE_BLOCK_RANGE_MS;
    for (size_t i = 0; i < count; i++) {
        const struct tide_head_extent *e = &extents[i];

        if (e->last_ms < before_ms && (newest_ms - e->last_ms) / 2 > e->last_ms - e->first_ms)
            ended += step;
    }
    return bytes / (tide_head_series_count(head) + UINT64_C(1)) * ended >= bytes_min ? before_ms
                                                                                     : INT64_MIN;
}

uint64_t tide__count_full(void *head, int64_t before_ms, int64_t *last_ms)
{
    return tide_head_count_full(((struct tenant *)head)->head, INT64_MIN, before_ms, last_ms);
}
