/* Chooses among HA replicas in the pushes that format level 8 and those before have left in logs.
 */
#ifndef TIDE_INGEST_LEGACY_HA_TRACKER_PRIVATE_H
#define TIDE_INGEST_LEGACY_HA_TRACKER_PRIVATE_H

#include "pairs/ha_private.h"

/* The rules by which a sample is decided. A push names them. Each has the changes of those before.
 */
enum tide__ha_rules {
    TIDE__HA_RULES_0_1,
    TIDE__HA_RULES_0_2, /* A stale marker ends its range. */
    TIDE__HA_RULES_0_3  /* The other replica corrects the scrape interval, too. */
};

/* Decides whether a sample is stored. stale: it is a stale marker. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ha_series_take(struct tide__ha_series *m, uint32_t replica,
                                                     int64_t ts_ms, bool stale,
                                                     enum tide__ha_rules rules, bool *taken);
/* Gets the items that a push of format level 8 or before stores. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ha_track(const struct tide__ha_push *m,
                                               struct tide__ha_subset *out);

#endif
