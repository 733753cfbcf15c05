/* Encodes a push again without some of its series. Threads: any. */
#ifndef TIDE_MODEL_PUSH_FILTER_H
#define TIDE_MODEL_PUSH_FILTER_H

#include "tide/model/push.h"

/* Fills an empty buffer with a push that lacks some series, and their samples, histograms and
 * exemplars. All else keeps its order.
 *
 * push      It has neither states nor a rule range.
 * kind      The first byte of its encoded form.
 * places    For each of its series: its index in the new push, or TIDE_PUSH_NEW if it is omitted.
 *           The indexes count up from 0.
 *
 * Returns TIDE_END if nothing is left. Errors: those of tide_push_encode(). */
TIDE_CHECK_RESULT enum tide_err tide_push_filter(const struct tide_push *push, uint8_t kind,
                                                 const uint32_t *places, struct tide_buf *out);

#endif
