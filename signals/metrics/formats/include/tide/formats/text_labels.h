/* Validates the labels of a series in a text format. */
#ifndef TIDE_FORMATS_TEXT_LABELS_H
#define TIDE_FORMATS_TEXT_LABELS_H

#include "tide/formats/write_request.h"

/* Sorts labels, drops those with an empty value, and checks them against the limits. Returns a
 * static error message, or NULL. */
const char *tide_text_labels_validate(struct tide_label *pairs, size_t *count,
                                      const struct tide_write_limits *limits);
/* Does the same for the labels of a series, which need a metric name. */
const char *tide_text_series_validate(struct tide_label *pairs, size_t *count,
                                      const struct tide_write_limits *limits);

#endif
