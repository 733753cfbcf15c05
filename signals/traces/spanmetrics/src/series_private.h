/* The series of a label set: their names, labels and values. */
#ifndef TIDE_SPANMETRICS_SERIES_PRIVATE_H
#define TIDE_SPANMETRICS_SERIES_PRIVATE_H

#include "counts_private.h"

#include "tide/labels/labels.h"

/* A label set has two counters and two histograms. The series of a histogram are its buckets, its
 * sum and its count. Series are numbered by histogram, each followed by one of the counters. */
#define TIDE__HISTOGRAM_SERIES (TIDE__BUCKETS + 3)
#define TIDE__SERIES ((size_t)2 * TIDE__HISTOGRAM_SERIES)
#define TIDE__SERIES_LABELS_MAX 6u

/* The sums of the cells of a label set up to some time. */
struct sums {
    uint64_t counts[TIDE__SLOTS];
    uint64_t sums_us[2]; /* Of the first histogram, and of the client's. */
};

void tide__sums_add(struct sums *sums, const struct cell *cell);
void tide__span_series_values(enum key_type type, const struct sums *sums,
                              double out[TIDE__SERIES]);
/* Returns the labels of a series, which are in `room` and borrow from the key. */
struct tide_labels tide__span_series_labels(const struct key *key, size_t series,
                                            struct tide_label room[TIDE__SERIES_LABELS_MAX]);
/* Gets the value of an exemplar in one of the two histograms, or returns false if that has none. */
bool tide__exemplar_value(enum key_type type, size_t histogram, const struct exemplar *exemplar,
                          double *out);

#endif
