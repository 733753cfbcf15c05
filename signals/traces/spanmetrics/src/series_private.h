/* The series of a label set: their names, labels and values. */
#ifndef TIDE_SPANMETRICS_SERIES_PRIVATE_H
#define TIDE_SPANMETRICS_SERIES_PRIVATE_H

#include "counts_private.h"

#include "tide/model/histogram.h"

/* A label set has two families of series. Each has the buckets of a classic histogram, and then
 * these. Series are numbered by family. */
enum part { PART_SUM = TIDE__BUCKETS, PART_COUNT, PART_COUNTER, PART_NATIVE };
#define TIDE__FAMILY_SERIES ((size_t)PART_NATIVE + 1)
#define TIDE__SERIES (2 * TIDE__FAMILY_SERIES)
#define TIDE__SERIES_LABELS_MAX (7 + TIDE_SPAN_DIMENSIONS_MAX)

/* The sums of the cells of a label set up to some time. */
struct sums {
    uint64_t counts[TIDE__SLOTS];
    /* The first histogram and that of the client each have one, as in the next two. */
    uint64_t sums_us[2];
    uint64_t native_counts[2][TIDE__NATIVE_BUCKETS], native_sums_us[2];
};

struct native_histogram {
    struct tide_histogram histogram; /* It points to the arrays. */
    struct tide_bucket_span spans[TIDE__NATIVE_BUCKETS];
    double counts[TIDE__NATIVE_BUCKETS];
};

void tide__sums_add(struct sums *sums, const struct cell *cell);
/* Gets the values of all series but PART_NATIVE. */
void tide__span_series_values(enum key_type type, const struct sums *sums,
                              double out[TIDE__SERIES]);
void tide__span_series_native(const struct sums *sums, size_t family, struct native_histogram *out);
/* Returns the metric of a series, or NULL if label sets of this type have no such series. */
const char *tide__span_series_metric(enum key_type type, size_t series);
/* Returns the labels of a series, which are in `room` and borrow from the key. */
struct tide_labels tide__span_series_labels(const struct key *key, size_t series,
                                            struct tide_label room[TIDE__SERIES_LABELS_MAX]);
/* Gets the value of an exemplar in one of the two histograms, or returns false if that has none. */
bool tide__exemplar_value(enum key_type type, size_t histogram, const struct exemplar *exemplar,
                          double *out);

#endif
