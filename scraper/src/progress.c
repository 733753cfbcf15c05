/* How far this scraper has written its scrapes. Rules wait for that.
 *
 * A scrape moves from the schedule to the running ones, and then to the queue. Its stale markers
 * may wait in between. These places are read in the same order, so that none is missed on its way.
 */
#include "scraper_private.h"

#include "tide/base/integer.h"

/* The two clocks that make a target due are read one after the other, and each is rounded. */
#define ROUNDING_MS 2

bool tide__progress_get_locked(const struct tide_scraper *s, Scraper__Progress *out)
{
    const int64_t now_ms = tide_clock_wall_ms(), mono_ms = tide_clock_mono_ms();
    int64_t oldest_ms = now_ms;
    struct tide__queue_head head;

    if (s->schedule_count > 0 && s->schedule[0]->due_ms < mono_ms)
        oldest_ms -= mono_ms - s->schedule[0]->due_ms;
    oldest_ms -= ROUNDING_MS;
    for (struct tide_list_node *node = s->running.first; node != NULL; node = node->next) {
        const struct tide__scrape *scrape =
            TIDE_CONTAINER_OF(node, struct tide__scrape, running_node);

        oldest_ms = tide_min_i64(oldest_ms, scrape->ts_ms);
    }
    oldest_ms = tide_max_i64(oldest_ms, now_ms - TIDE__SLOW_SCRAPE_MS);
    oldest_ms = tide_min_i64(oldest_ms, tide__oldest_marker_locked(s));
    if (s->is_stopped && s->running.first == NULL && s->takeover_count == 0)
        oldest_ms = INT64_MAX; /* Nothing more will come, so rules need not notice its end. */
    head = tide__queue_head(s->queue);

    scraper__progress__init(out);
    out->tenant = tide_proto_bytes(s->options.tenant);
    out->queue = s->queue_id;
    out->now_ms = now_ms;
    out->written_ms = tide_min_i64(oldest_ms, head.ts_ms) - 1;
    if (head.added_ms != INT64_MAX)
        out->queued_ms = tide_max_i64(mono_ms - head.added_ms, 0);
    if (out->queued_ms >= TIDE__SPILL_MS)
        out->oldest_batch = (uint64_t)head.added_ms;
    return s->pools.count > 0 || head.added_ms != INT64_MAX;
}
