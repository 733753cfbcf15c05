/* Encodes a push again without some of its series or samples. Threads: any. */
#ifndef TIDE_MODEL_PUSH_FILTER_H
#define TIDE_MODEL_PUSH_FILTER_H

#include "tide/model/push.h"

struct tide_push_omissions {
    /* For each series, this has its index in the new push, or TIDE_PUSH_NEW if it is omitted with
     * its samples, histograms and exemplars. The indexes count up from 0. NULL: all series stay. */
    const uint32_t *places;
    /* This says for each sample, and then for each histogram, whether it is omitted. May be NULL.
     */
    const bool *items;
};

/* Fills an empty buffer with what is left of a push, in its order. The push has no states, no rule
 * range, and not the kind TIDE_PUSH_DELTAS. `kind` is the first byte of the result. Returns
 * TIDE_END if nothing is left. Errors: those of tide_push_encode(). */
TIDE_CHECK_RESULT enum tide_err tide_push_filter(const struct tide_push *push, uint8_t kind,
                                                 struct tide_push_omissions omissions,
                                                 struct tide_buf *out);

#endif
