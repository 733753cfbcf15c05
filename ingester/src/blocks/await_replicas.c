/* Makes a requested flush wait for the preferred HA replicas. It takes the newest samples, too, and
 * its choice among the replicas is final. So one that is behind must get the time to catch up
 * (docs/design/ha-deduplication.md). */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"

/* A replica is away if a scrape is overdue by so much, and it makes no progress for so long.
 * Prometheus retries at least every five seconds. Shards are flushed one after another, so only the
 * short time may add up. */
#define OVERDUE_MS 60000
#define STALL_MS 15000
#define POLL_MS 500

static bool has_choices(const void *, const struct head *head)
{
    return head->signal->vacuums != NULL;
}

/* Returns the earliest time for which a series of the shard awaits a replica, or INT64_MAX. */
static int64_t find_awaited(struct shard_state *state, int64_t since_ms)
{
    struct head_list list;
    int64_t awaited_ms = INT64_MAX;
    const enum tide_err err = tide__state_list_heads(state, has_choices, NULL, &list);

    for (size_t i = 0; err == TIDE_OK && i < list.count; i++)
        awaited_ms = tide_min_i64(
            awaited_ms, list.heads[i]->signal->vacuums->awaited_ms(list.heads[i]->data, since_ms));
    tide__head_list_deinit(&list);
    return awaited_ms;
}

int64_t tide__await_replicas(struct tide_shard *shard, int64_t requested_ms,
                             const _Atomic bool *stop)
{
    _Atomic int64_t *away_before_ms = &shard->ingester->blocks->away_before_ms;
    struct shard_state *state = tide__shard_state(shard);
    int64_t progress_ms = tide_clock_mono_ms(), last_ms = INT64_MIN, since_ms;
    int64_t skipped_ms = OVERDUE_MS / 2;

    for (;;) {
        int64_t awaited_ms;

        since_ms = atomic_load(&state->refuses_writes) ? 0 : tide__flush_awaits_since(shard, state);
        if (since_ms == 0)
            break;
        since_ms = tide_max_i64(since_ms, atomic_load(away_before_ms));
        awaited_ms = find_awaited(state, since_ms);
        if (awaited_ms >= requested_ms || atomic_load(stop) || !tide__shard_proposes(shard))
            break;
        if (awaited_ms != last_ms) {
            last_ms = awaited_ms;
            progress_ms = tide_clock_mono_ms();
        } else if (tide_clock_mono_ms() - progress_ms >= STALL_MS &&
                   tide_clock_wall_ms() - awaited_ms >= OVERDUE_MS) {
            /* Its other series, also in other shards, have stopped at about the same time. If they
             * have not, growing steps bound the number of waits to three. */
            TIDE_CODE_PROBE("flush: an HA replica that it waits for is away");
            atomic_store(away_before_ms, tide_min_i64(awaited_ms + skipped_ms, requested_ms));
            skipped_ms = tide_min_i64(4 * skipped_ms, INT32_MAX);
            continue;
        }
        TIDE_CODE_PROBE("flush: it waits for an HA replica");
        tide_clock_sleep_ms(POLL_MS);
    }
    tide__state_unref(state);
    return since_ms;
}
