/* What a ruler knows of the progress of scrapers. It reads no clock and does no I/O. The caller
 * excludes other threads. */
#ifndef TIDE_SCRAPER_PROGRESS_TABLE_PRIVATE_H
#define TIDE_SCRAPER_PROGRESS_TABLE_PRIVATE_H

#include "messages_private.h"

#include "tide/base/map.h"

/* A scraper without a backlog is forgotten after it has been silent for so long. By then its peers
 * take its targets. */
#define TIDE__SILENT_MS 3000
/* How far the clock of a scraper may be behind before rules no longer wait for it to catch up. */
#define TIDE__CLOCK_SKEW_MS 2000

/* A zeroed one is empty. */
struct tide__progress_table {
    struct tide_map scrapers; /* By the id of the process. */
};
void tide__progress_table_deinit(struct tide__progress_table *table);

/* When the scrapers were asked, by both clocks of this process. */
struct tide__progress_round {
    int64_t wall_ms, mono_ms;
};
/* Takes the response of a scraper. Without memory, it is ignored. */
void tide__progress_table_set(struct tide__progress_table *table, uint64_t process,
                              const Scraper__Progress *progress, struct tide__progress_round round);
/* Ends a round, after all its responses.
 * has_failed  The question may not have left this process, so no scraper counts as silent. */
void tide__progress_table_end(struct tide__progress_table *table, struct tide__progress_round round,
                              bool has_failed);

struct tide__progress_verdict {
    bool is_pending; /* A scraper that counts has not come that far. */
    bool is_stalled; /* The same for one that does not count. */
};
/* See tide_scraper_watch_is_pending(). It forgets the scrapers that are both stalled and silent. */
struct tide__progress_verdict tide__progress_table_check(struct tide__progress_table *table,
                                                         struct tide_slice tenant, int64_t until_ms,
                                                         int64_t patience_ms);

#endif
