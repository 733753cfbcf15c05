/* Scrapes of a real program, to be replayed by a simulated fleet. */
#ifndef TIDE_LOADGEN_RECORDING_H
#define TIDE_LOADGEN_RECORDING_H

#include "tide/labels/labels.h"

/* Most series and scrapes of a recording. A fleet gives each of its instances all series. */
#define TIDE_RECORDING_SERIES_MAX 200000
#define TIDE_RECORDING_SCRAPES_MAX 1000
/* Most labels of a recorded series; a fleet adds some of its own. */
#define TIDE_RECORDING_LABELS_MAX 48

/* Immutable once all scrapes are added. */
struct tide_recording;

struct tide_recording *tide_recording_new(void); /* NULL: no memory. */
void tide_recording_free(struct tide_recording *recording);

/* Adds a scrape in the text format of Prometheus or OpenMetrics. The first one decides which series
 * there are. If a series stands there several times, each is a further scrape of it; so a file with
 * several scrapes can be added at once. Labels that a fleet sets itself (cluster, replica) are
 * dropped.
 *
 * Errors, with diag: TIDE_ERR_INVALID, with the line; TIDE_ERR_LIMIT; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_recording_add(struct tide_recording *recording,
                                                   struct tide_slice text, struct tide_diag *diag);

size_t tide_recording_series_count(const struct tide_recording *recording);
/* Returns the recorded labels of a series, sorted and borrowed. */
struct tide_labels tide_recording_labels(const struct tide_recording *recording, size_t series);
/* Returns the value at a step of an endless replay. Counters go on where the recording ends; other
 * series are played backwards and forwards in turn. */
double tide_recording_value(const struct tide_recording *recording, size_t series, uint64_t step);

#endif
