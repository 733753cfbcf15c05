/* Time zones, from the system's database. A zone that is NULL is UTC. */
#ifndef TIDE_TEMPLATE_TIME_ZONE_PRIVATE_H
#define TIDE_TEMPLATE_TIME_ZONE_PRIVATE_H

#include "tide/base/map.h"

/* What holds in a zone at some time. */
struct tide__local_time_type {
    int64_t offset_s; /* East of UTC. */
    bool is_dst;
    struct tide_slice abbreviation; /* Empty: it has only its offset. */
};

/* A time in each year: on the nth weekday of a month, or on its last one if `week` is 5. */
struct tide__zone_rule {
    int64_t month, week, weekday, second;
};

/* One with only `standard` has a fixed offset. */
struct tide__zone {
    struct tide_slice name;
    struct tide_slice times, type_indexes, types, abbreviations; /* The tables of a TZif file. */
    /* These hold after the last transition. Without daylight.is_dst, only the first does. */
    struct tide__local_time_type standard, daylight;
    struct tide__zone_rule dst_start, dst_end;
};

/* Gets a zone by its IANA name. It lives until the cache is cleared, which is zeroed at first.
 * Errors: TIDE_ERR_NOT_FOUND, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__zone_load(struct tide_map *cache, struct tide_slice name,
                                                const struct tide__zone **out);
void tide__zone_cache_clear(struct tide_map *cache);

/* Times are seconds since 1970, within some million years. */
struct tide__local_time_type tide__zone_at(const struct tide__zone *zone, int64_t time_s);
/* Returns the time at which the clocks of a zone show local_s. If they skip it or show it twice,
 * the choice is that of Go. */
int64_t tide__zone_to_utc(const struct tide__zone *zone, int64_t local_s);

#endif
