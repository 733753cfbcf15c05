/* What a tenant keeps beside its head for series that several HA replicas write.
 *
 * The head has the samples of all replicas, and chooses among them when they are read or flushed
 * (docs/design/ha-deduplication.md). Blocks then have the chosen ones for good. The leader compares
 * a late sample with them, but it cannot do so for one that arrives during the flush. So a flush
 * notes the time ranges that it has written. Such a sample stays if it is outside of these ranges
 * and an interval away from the samples of other replicas, or within a range that only its own
 * replica has written. From format level 10 on, a series afterwards keeps only the newest range. */
#ifndef TIDE_INGEST_PAIRS_HA_PRIVATE_H
#define TIDE_INGEST_PAIRS_HA_PRIVATE_H

#include "series_table_private.h"

#include <pthread.h>

/* ---- One series ---- */

/* Distances between two samples of one replica; the median is the scrape interval. */
#define TIDE__HA_SERIES_STEPS 3u

/* Samples farther from 1970 are not deduplicated, so that differences of times do not overflow. */
#define TIDE__HA_SERIES_TIME_MS_MAX (TIDE_HEAD_TIME_MS_MAX / 2)

/* Maximum number of gaps that a series remembers. Beyond that, the shortest one counts as
 * covered. */
#define TIDE__HA_SERIES_GAPS_MAX 255u

/* A gap of fewer than so many scrape intervals counts as covered once later samples for this long
 * are flushed. Targets with timestamps of their own, such as cAdvisor, have dozens a day. */
#define TIDE__HA_SHORT_GAP_INTERVALS 4
#define TIDE__HA_SHORT_GAP_AGE_MS (6 * INT64_C(3600000))

/* Stands for the replica of samples without a replica label, because a range needs a number. */
#define TIDE__HA_UNNAMED UINT32_MAX

/* Samples that are final, without a gap that another one would fit into. */
struct tide__ha_series_range {
    int64_t from_ms, to_ms; /* Both inclusive. */
    uint32_t first, last;   /* The replicas of these two samples. */
    bool mixed;             /* The samples are of several replicas. */
    bool ends_stale;        /* The last sample is a stale marker. Only ha_tracker.c sets it. */
};

/* A series that several replicas write. Replicas are known by tide__ha_replica_id(). */
struct tide__ha_series {
    /* Not 0 while the item is used. These and the last two are otherwise for ha_tracker.c alone. */
    uint32_t replica; /* Its samples are taken. */
    uint32_t other;   /* A replica whose samples are not taken; 0: none is known. */
    int64_t other_ms; /* Its newest sample; INT64_MIN: it says that the series has ended. */

    struct tide__ha_series_range newest; /* Its replicas are 0 while there is no range. */
    struct tide__ha_series_range *older; /* By rising time. */
    uint32_t older_count;
    uint32_t steps_ms[TIDE__HA_SERIES_STEPS]; /* 0: not known yet. */

    bool ended;  /* For its replica the series has ended. */
    bool marked; /* The newest sample taken is a stale marker. */
};

/* Returns how far from a sample that of another replica must be. */
int64_t tide__ha_reach(const struct tide__ha_series *m);
/* Returns whether a time is within one of the ranges. */
bool tide__ha_series_spans(const struct tide__ha_series *m, int64_t ts_ms);
/* Returns whether the ranges leave room for a sample. is_marker: it is known to be a stale marker.
 */
bool tide__ha_series_has_room(const struct tide__ha_series *m, uint32_t replica, int64_t ts_ms,
                              bool is_marker);
/* Adds a range, and joins it with those from which no gap separates it. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__ha_series_add(struct tide__ha_series *m,
                                                    struct tide__ha_series_range range);
/* Adds the time ranges that another record of the series covers. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ha_series_merge(struct tide__ha_series *m,
                                                      const struct tide__ha_series *from);

/* ---- The series of a tenant ---- */

/* For a table of struct tide__ha_series. */
extern const struct series_table_type tide__ha_series_type;
/* Gets the item of a series, which begins without a range. replica is not 0. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ha_series_get(struct series_table *table, uint32_t ref,
                                                    uint32_t replica, struct tide__ha_series **out);
/* Adds samples that a flush has written. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ha_series_add_run(struct series_table *table, uint32_t ref,
                                                        const struct tide_head_run *run);
/* Keeps only the newest range of a series. */
void tide__ha_series_forget_gaps(struct series_table *table, uint32_t ref);
/* Returns whether the flushed samples of a series make one of a replica a duplicate. */
static inline bool tide__ha_is_flushed(const struct series_table *table, uint32_t ref,
                                       uint32_t replica, int64_t ts_ms)
{
    const struct tide__ha_series *m = tide__series_table_find(table, ref);

    return m != NULL && !tide__ha_series_has_room(m, replica, ts_ms, false);
}
/* Makes a gap of a time range whose samples are deleted, if the table has the series. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ha_series_delete(struct series_table *table, uint32_t ref,
                                                       int64_t min_ms, int64_t max_ms);

/* ---- Pushes ---- */

/* Returns the number by which heads know a replica: a hash of its names. 0: it has no name. */
uint32_t tide__ha_replica_id(const struct tide_push_ha_replica *replica);

enum tide__ha_part { TIDE__HA_SAMPLES, TIDE__HA_HISTOGRAMS, TIDE__HA_EXEMPLARS, TIDE__HA_PARTS };
/* A walk through one part of a push. Set the first two, and zero the others. */
struct tide__ha_walk {
    const struct tide_push *push;
    enum tide__ha_part part;
    uint32_t next;    /* The next of the push's replicas. */
    uint32_t replica; /* The id of the present one. */
};
/* Returns the id of the replica of item i, which is not before that of the last call. */
uint32_t tide__ha_replica_of(struct tide__ha_walk *walk, uint32_t i);

/* Some of the items of a push. */
struct tide__ha_subset {
    struct tide_push push;
    const uint32_t *refs, *histogram_refs; /* References of the head. */
    const uint32_t *places; /* Where its samples, then its histograms, are in the whole push. */
};

/* The push that is deduplicated, with what is known of it. */
struct tide__ha_push {
    struct series_table *table;
    struct tide_head *head;
    const struct tide_push *push;
    const uint32_t *refs, *histogram_refs; /* References of the head. */
    const uint32_t *new_refs;              /* The same for the push's new series. */
    uint32_t ref_base;
    const struct tide_head_time_range *range;
    struct tide_arena *arena;
};
/* Copies some items of a push into the arena. `places` has the indexes of so many items of each
 * part in turn, and becomes out->places. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ha_subset(const struct tide__ha_push *m, uint32_t *places,
                                                const uint32_t counts[TIDE__HA_PARTS],
                                                struct tide__ha_subset *out);

/* ---- Metrics ---- */

/* Counts the samples that each HA replica has sent. */
struct tide__ha_counters {
    pthread_mutex_t lock;           /* Guards the others. No other lock is taken under it. */
    struct tide__ha_counter *items; /* By rising key. */
    size_t count, capacity;
    int64_t expiry_ms; /* When silent replicas are next looked for, by tide_clock_mono_ms(). */
};
void tide__ha_counters_init(struct tide__ha_counters *counts);
void tide__ha_counters_deinit(struct tide__ha_counters *counts);
/* Counts a push, so many of whose samples were duplicates. */
void tide__ha_counters_add(struct tide__ha_counters *counts, const struct tide_push *push,
                           size_t duplicates);
void tide__ha_counters_print(struct tide__ha_counters *counts, struct tide_buf *out);

#endif
