/* A watch tells rules whether the scrapers have written their samples up to a time. It asks them
 * only when it is asked itself. docs/design/scrape-queue.md describes the bounds. Threads: any. */
#ifndef TIDE_SCRAPER_WATCH_H
#define TIDE_SCRAPER_WATCH_H

#include "tide/scraper/scraper.h"

struct tide_scraper_watch;

/* Makes a watch of this process's scraper, and of those in the cluster. Both are borrowed until
 * free, and either may be NULL. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_scraper_watch_new(struct tide_scraper *own,
                                                       struct tide_cluster_view *view,
                                                       struct tide_scraper_watch **out);
/* Waits for a broadcast that is on its way. NULL is allowed. */
void tide_scraper_watch_free(struct tide_scraper_watch *watch);

/* Returns whether a scraper may still write samples of a tenant with timestamps up to until_ms. It
 * does not block, so call it again soon after true.
 *
 * patience_ms  A scraper that has stood still for so long does not count. INT64_MAX: all do.
 * is_stalled   Set to true if such a scraper has not come that far, and unchanged otherwise. */
bool tide_scraper_watch_is_pending(struct tide_scraper_watch *watch, struct tide_slice tenant,
                                   int64_t until_ms, int64_t patience_ms, bool *is_stalled);

#endif
