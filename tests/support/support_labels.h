/* Labels for unit tests. */
#ifndef TIDE_SUPPORT_SUPPORT_LABELS_H
#define TIDE_SUPPORT_SUPPORT_LABELS_H

#include "tide/labels/labels.h"

static inline struct tide_label label_of(const char *name, const char *value)
{
    return (struct tide_label){tide_slice_str(name), tide_slice_str(value)};
}

#endif
