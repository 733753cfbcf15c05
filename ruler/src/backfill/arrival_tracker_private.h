/* Tracks the arrival of a tenant's samples: how long to wait for them, and which ones arrived after
 * rules had evaluated their time. */
#ifndef TIDE_RULER_BACKFILL_ARRIVAL_TRACKER_PRIVATE_H
#define TIDE_RULER_BACKFILL_ARRIVAL_TRACKER_PRIVATE_H

#include "tide/base/slice.h"
#include "tide/model/source.h"

/* The longest delay that shards can measure. */
#define TIDE__ARRIVALS_WAIT_MS_MAX ((int64_t)63 * TIDE_DELAY_MS)

struct tide__arrival_tracker;
struct tide__arrival_trackers;
TIDE_CHECK_RESULT enum tide_err tide__arrival_trackers_new(struct tide__arrival_trackers **out);
void tide__arrival_trackers_free(struct tide__arrival_trackers *trackers); /* NULL is allowed. */
/* Returns the arrival tracker of a tenant, which lives as long as `trackers`; NULL if there is no
 * memory. Threads: any, as for all functions below. */
struct tide__arrival_tracker *tide__arrival_tracker_of(struct tide__arrival_trackers *trackers,
                                                       struct tide_slice tenant);

/* Returns how long after its time most samples have arrived, as far as that is not above
 * wait_max_ms. *is_partial: samples usually come that are later than this. */
int64_t tide__arrivals_wait_ms(struct tide__arrival_tracker *tracker, int64_t wait_max_ms,
                               bool *is_partial);
/* Returns how long to wait before a call of tide__arrivals_begin(), so that groups share a request
 * to the shards. */
int64_t tide__arrivals_pause_ms(struct tide__arrival_tracker *tracker, int64_t data_ms);
/* Call this before rules read the data of a time: samples up to it that arrive from now on are
 * late. Errors: those of the source. */
TIDE_CHECK_RESULT enum tide_err tide__arrivals_begin(struct tide__arrival_tracker *tracker,
                                                     const struct tide_source *source,
                                                     int64_t data_ms, int64_t timeout_ms,
                                                     struct tide_diag *diag);
/* Repeats the request for the same times, whose data rules have read meanwhile. Errors: those of
 * the source; TIDE_ERR_UNAVAILABLE if the source did not respond to the last request. */
TIDE_CHECK_RESULT enum tide_err tide__arrivals_refresh(struct tide__arrival_tracker *tracker,
                                                       const struct tide_source *source,
                                                       int64_t timeout_ms, struct tide_diag *diag);
/* Returns how many late samples had been found about half a minute ago. Those that came since may
 * be unknown to the ruler that had a group before this one. */
uint64_t tide__arrivals_recent(struct tide__arrival_tracker *tracker);
/* Appends the late samples that have been found after the first *seen (struct tide_late_samples),
 * and advances *seen. */
void tide__arrivals_late(struct tide__arrival_tracker *tracker, uint64_t *seen,
                         struct tide_buf *out);

#endif
