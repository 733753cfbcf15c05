/* A zone map: for each zone of consecutive references, a time range that has all samples of its
 * series. Series that are created together mostly end together, so a list of labels can pass over
 * those of another time without touching their records.
 *
 * The map may know nothing about a zone, and its ranges only grow. It is in no checkpoint: a
 * head that is restored builds it from the times of its chunks. */
#ifndef TIDE_HEAD_ZONE_MAP_PRIVATE_H
#define TIDE_HEAD_ZONE_MAP_PRIVATE_H

#include "tide/base/sparse_array.h"

/* About the series of a pod in one shard. */
#define TIDE__ZONE_REFS 64u

struct tide__zone {
    int64_t min_ms, max_ms;
    bool is_known;
};

/* Returns the zone of a series, or NULL if it is unknown. It moves when zones are added or removed.
 */
static inline struct tide__zone *tide__zone_of(const struct tide_sparse_array *zones, uint32_t ref)
{
    struct tide__zone *zone = tide_sparse_find(zones, ref / TIDE__ZONE_REFS, sizeof(*zone));

    return zone != NULL && zone->is_known ? zone : NULL;
}

/* Notes a sample. zone may be NULL. */
static inline void tide__zone_extend(struct tide__zone *zone, int64_t ts_ms)
{
    if (zone == NULL)
        return;
    zone->min_ms = ts_ms < zone->min_ms ? ts_ms : zone->min_ms;
    zone->max_ms = ts_ms > zone->max_ms ? ts_ms : zone->max_ms;
}

/* Returns whether a series is known to have no sample from mint_ms to maxt_ms. */
static inline bool tide__zone_excludes(const struct tide_sparse_array *zones, uint32_t ref,
                                       int64_t mint_ms, int64_t maxt_ms)
{
    const struct tide__zone *zone = tide__zone_of(zones, ref);

    return zone != NULL && (zone->max_ms < mint_ms || zone->min_ms > maxt_ms);
}

/* Notes a new series, whose reference is above all others. If it is the first of its zone, the zone
 * becomes known. Zone 0 never does, so that small heads need no memory for the map. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT static inline enum tide_err tide__zone_begin(struct tide_sparse_array *zones,
                                                               uint32_t ref)
{
    void *item = NULL;
    enum tide_err err;

    if (ref == 0 || ref % TIDE__ZONE_REFS != 0)
        return TIDE_OK;
    err = tide_sparse_add(zones, ref / TIDE__ZONE_REFS, sizeof(struct tide__zone), &item);
    if (err == TIDE_OK) {
        struct tide__zone *zone = item;

        zone->min_ms = INT64_MAX;
        zone->max_ms = INT64_MIN;
        zone->is_known = true;
    }
    return err;
}

#endif
