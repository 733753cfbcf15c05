/* Encodes remote_write bodies of version 1.0. */
#ifndef TIDE_FORMATS_WRITE_ENCODE_H
#define TIDE_FORMATS_WRITE_ENCODE_H

#include "tide/formats/write_request.h"

/* Appends the label records of one series as they appear in a TimeSeries. Labels are not
 * checked. */
void tide_write_encode_labels(struct tide_buf *out, struct tide_labels labels);
/* Appends one TimeSeries with label records that were encoded before. */
void tide_write_encode_run(struct tide_buf *body, struct tide_slice label_records,
                           const struct tide_sample *samples, size_t sample_count,
                           const struct tide_exemplar *exemplars, size_t exemplar_count);
/* Does the same, faster, for one sample. */
void tide_write_encode_sample(struct tide_buf *body, struct tide_slice label_records,
                              struct tide_sample sample);
/* Appends only the records of float samples, to a TimeSeries that the caller has begun. */
void tide_write_encode_floats(struct tide_buf *out, const int64_t *times_ms, const double *values,
                              size_t count);
/* Does the same for one native histogram with float counts. */
void tide_write_encode_histogram(struct tide_buf *out, int64_t ts_ms,
                                 const struct tide_histogram *histogram);
/* Appends the fields of a Histogram, which are the same in version 2.0. For `integers`, see
 * tide_write_histograms. */
void tide_write_encode_histogram_fields(struct tide_buf *out, int64_t ts_ms,
                                        const struct tide_histogram *h, bool integers);
/* Appends one TimeSeries. */
void tide_write_encode_series(struct tide_buf *body, struct tide_labels labels,
                              const struct tide_sample *samples, size_t sample_count,
                              const struct tide_exemplar *exemplars, size_t exemplar_count);
/* Native histograms of one series. If integers is set, counts are sent as integers and must be
 * integers. */
struct tide_write_histograms {
    const int64_t *times_ms;
    const struct tide_histogram *items;
    size_t count;
    bool integers;
};
/* Appends one TimeSeries with native histograms. */
void tide_write_encode_histograms(struct tide_buf *body, struct tide_labels labels,
                                  const struct tide_write_histograms *histograms);

/* Does the same with label records that were encoded before. */
void tide_write_encode_histogram_run(struct tide_buf *body, struct tide_slice label_records,
                                     const struct tide_write_histograms *histograms);
/* Appends one MetricMetadata. */
void tide_write_encode_metadata(struct tide_buf *body, const struct tide_metadata *metadata);

#endif
