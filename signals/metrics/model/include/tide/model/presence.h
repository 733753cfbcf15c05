/* Finds the series of a set that have a sample in a time range. The series and label APIs need
 * this, so that their results do not depend on where samples are stored. */
#ifndef TIDE_MODEL_PRESENCE_H
#define TIDE_MODEL_PRESENCE_H

#include "tide/model/source.h"

/* Sets present[i] if series first + i of the set has a sample between mint_ms and maxt_ms, both
 * inclusive. Skips series whose present[i] is already true. Reads backwards from maxt_ms in growing
 * windows, so that most series cost only a few samples. Returns the errors of reading the set. */
TIDE_CHECK_RESULT enum tide_err
tide_series_find_present(struct tide_series_set *set, size_t first, size_t count, int64_t mint_ms,
                         int64_t maxt_ms, struct tide_query_limits *limits, bool *present);

/* Calls sink with the value that each series has for the label name, or with all its label names
 * when name is empty. Strings may repeat. Errors: those of the set, and of tide_query_check(). */
TIDE_CHECK_RESULT enum tide_err tide_series_strings(struct tide_series_set *set,
                                                    struct tide_slice name,
                                                    struct tide_query_limits *limits,
                                                    tide_string_sink sink, void *sink_context);

#endif
