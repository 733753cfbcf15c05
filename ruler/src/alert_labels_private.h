/* The labels that describe a metric. An alert is no metric, so it has none of them, whether its
 * series or its rule has them. Source: the change log of Prometheus 3.17. */
#ifndef TIDE_RULER_ALERT_LABELS_PRIVATE_H
#define TIDE_RULER_ALERT_LABELS_PRIVATE_H

#include "tide/base/slice.h"

#define TIDE__LABEL_TYPE "__type__"
#define TIDE__LABEL_UNIT "__unit__"

/* Returns whether this is the name of one of those two labels. */
static inline bool tide__is_type_or_unit(struct tide_slice name)
{
    return tide_slice_eq(name, TIDE_SLICE(TIDE__LABEL_TYPE)) ||
           tide_slice_eq(name, TIDE_SLICE(TIDE__LABEL_UNIT));
}

#endif
