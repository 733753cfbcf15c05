#include "progress_table_private.h"

#include "queue/queue_private.h"

#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

/* Scrapers that have died with a backlog stay until rules give up on them. */
#define SCRAPERS_MAX 1024u
/* Times of peers are cut to this range, so that no calculation with them overflows. */
#define TIME_MS_MAX (INT64_C(1) << 60)
#define NEVER INT64_MAX

struct scraper {
    struct tide_map_node node;
    uint64_t tenant; /* Its hash. */
    uint64_t queue, oldest_batch;
    int64_t reported_ms; /* Its progress by its own clock, */
    int64_t written_ms;  /* and as rules take it. */
    bool has_backlog;

    /* Rounds, by the monotonic clock. */
    int64_t checked_ms; /* The last one. */
    int64_t heard_ms;   /* The last one to which it has responded. */
    int64_t still_ms;   /* The first one since which it has not moved, or NEVER. */
    int64_t silent_ms;  /* The first one since which it has not responded, or NEVER. */
};

void tide__progress_table_deinit(struct tide__progress_table *table)
{
    tide_map_clear(&table->scrapers, tide_mem_free);
}

static void forget(struct tide__progress_table *table, struct scraper *scraper)
{
    tide_map_remove(&table->scrapers, &scraper->node);
    tide_mem_free(scraper);
}

static int64_t in_range(int64_t ms)
{
    return tide_min_i64(tide_max_i64(ms, 0), TIME_MS_MAX);
}

void tide__progress_table_set(struct tide__progress_table *table, uint64_t process,
                              const Scraper__Progress *progress, struct tide__progress_round round)
{
    struct scraper *scraper = tide_map_get(&table->scrapers, TIDE_MAP_KEY(process));
    const int64_t reported_ms = in_range(progress->written_ms);
    const int64_t behind_ms = in_range(progress->now_ms) - reported_ms;
    /* Markers that wait behind a long backlog keep the time from moving, but not the queue. */
    const bool has_moved = scraper == NULL || scraper->reported_ms != reported_ms ||
                           scraper->oldest_batch != progress->oldest_batch;

    if (scraper == NULL && table->scrapers.count == SCRAPERS_MAX)
        forget(table, tide_map_first(&table->scrapers));
    if (scraper == NULL)
        scraper = tide_map_add(&table->scrapers, TIDE_MAP_KEY(process), sizeof(*scraper));
    if (scraper == NULL)
        return;
    tide_map_touch(&table->scrapers, &scraper->node);
    scraper->tenant = tide_hash_keyed(tide_proto_slice(progress->tenant));
    scraper->queue = progress->queue;
    scraper->oldest_batch = progress->oldest_batch;
    scraper->reported_ms = reported_ms;
    scraper->written_ms =
        tide_max_i64(reported_ms, round.wall_ms - behind_ms - TIDE__CLOCK_SKEW_MS);
    scraper->has_backlog = progress->queued_ms >= TIDE__SPILL_MS;
    scraper->checked_ms = scraper->heard_ms = round.mono_ms;
    scraper->still_ms = has_moved ? NEVER : tide_min_i64(scraper->still_ms, round.mono_ms);
    scraper->silent_ms = NEVER;
}

/* Returns whether a process that has responded in this round has the files of a silent one. */
static bool has_successor(const struct tide__progress_table *table, const struct scraper *silent,
                          struct tide__progress_round round)
{
    TIDE_MAP_EACH (const struct scraper, other, &table->scrapers)
        if (other->heard_ms >= round.mono_ms && other->queue == silent->queue)
            return true;
    return false;
}

void tide__progress_table_end(struct tide__progress_table *table, struct tide__progress_round round,
                              bool has_failed)
{
    TIDE_MAP_EACH (struct scraper, scraper, &table->scrapers) {
        if (scraper->heard_ms >= round.mono_ms)
            continue;
        scraper->checked_ms = round.mono_ms;
        scraper->still_ms = tide_min_i64(scraper->still_ms, round.mono_ms);
        if (has_failed)
            continue;
        scraper->silent_ms = tide_min_i64(scraper->silent_ms, round.mono_ms);
        if ((!scraper->has_backlog && round.mono_ms - scraper->silent_ms >= TIDE__SILENT_MS) ||
            has_successor(table, scraper, round))
            forget(table, scraper);
    }
}

struct tide__progress_verdict tide__progress_table_check(struct tide__progress_table *table,
                                                         struct tide_slice tenant, int64_t until_ms,
                                                         int64_t patience_ms)
{
    const uint64_t hash = tide_hash_keyed(tenant);
    struct tide__progress_verdict verdict = {false, false};

    TIDE_MAP_EACH (struct scraper, scraper, &table->scrapers) {
        /* Only time in which it was asked counts, because nobody asks while no group is due. */
        const bool is_stalled =
            scraper->still_ms != NEVER && scraper->checked_ms - scraper->still_ms >= patience_ms;

        if (scraper->tenant != hash || scraper->written_ms >= until_ms)
            continue;
        verdict.is_pending |= !is_stalled;
        verdict.is_stalled |= is_stalled;
        if (is_stalled && scraper->silent_ms != NEVER)
            forget(table, scraper);
    }
    return verdict;
}
