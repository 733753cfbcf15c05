/* Converts the protobuf messages of targets and of Pushgateway clients.
 * Source: prometheus/client_model, io/prometheus/client/metrics.proto. */
#ifndef TIDE_FORMATS_METRIC_FAMILY_H
#define TIDE_FORMATS_METRIC_FAMILY_H

#include "tide/formats/exposition.h"
#include "tide/model/histogram.h"

/* Receives native histograms, which have no text form. */
struct tide_native_histogram_sink {
    void *context;
    /* Called with each histogram, whose schema may be up to 52, and then with NULL for each of its
     * exemplars. Both are borrowed. An error ends the conversion. */
    enum tide_err (*take)(void *context, const struct tide_exposition_item *item,
                          const struct tide_histogram *histogram);
    bool keeps_classic; /* The classic buckets of such a histogram are written, too. */
    bool skips_classic; /* A histogram that also has classic buckets is not taken. */
};

/* Appends the metrics as TIDE_EXPOSITION_LENIENT, without start timestamps.
 *
 * messages       MetricFamily messages, each prefixed with its length.
 * bytes_max      Size limit of the text, which repeats a name for each sample.
 * natives        NULL: native histograms keep only their classic buckets, count and sum.
 * dropped_count  Gets the number of histograms that have thus lost all their buckets. May be NULL.
 * Errors:        TIDE_ERR_CORRUPT, with static text in *why; TIDE_ERR_TOO_LARGE;
 *                TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_metric_families_print(struct tide_slice messages, size_t bytes_max,
                           const struct tide_native_histogram_sink *natives, struct tide_buf *out,
                           size_t *dropped_count, const char **why);

/* Receives the text in pieces. */
struct tide_family_text_sink {
    void *context;
    /* Called with whole lines, which are borrowed. An error ends the conversion. */
    enum tide_err (*take)(void *context, struct tide_slice text);
    struct tide_buf *buffer; /* Memory for a piece. */
};

/* Does the same, but passes the text on before it gets large. bytes_max limits the text of one
 * metric. Errors: the same, and those of the sinks. */
TIDE_CHECK_RESULT enum tide_err
tide_metric_families_stream(struct tide_slice messages, size_t bytes_max,
                            const struct tide_native_histogram_sink *natives,
                            const struct tide_family_text_sink *text, const char **why);

#endif
