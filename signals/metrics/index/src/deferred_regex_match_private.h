/* Deferred matching of regular expressions. A selection holds the lock of its index, and some
 * expressions take milliseconds for a single value. So after a time budget the selection only
 * collects the values. They are matched without the lock, and then the selection restarts with the
 * results. */
#ifndef TIDE_INDEX_DEFERRED_REGEX_MATCH_PRIVATE_H
#define TIDE_INDEX_DEFERRED_REGEX_MATCH_PRIVATE_H

#include "index_private.h"

struct tide__deferred {
    const struct tide_index *index;
    const struct tide_matcher *matchers;
    struct tide__deferred_matcher *items; /* One for each matcher. */
    size_t count;
    /* On the clock of tide_clock_mono_ns(). From then on values are only collected. */
    int64_t until_ns;
    size_t bytes; /* Bytes of text matched since the clock was last read. */
    bool expired;
    struct tide_query_memory memory;
    enum tide_err err; /* Set if collecting a value failed. */
};

/* Initialises the state of a selection. Call tide__deferred_deinit() also after a failure. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__deferred_init(struct tide__deferred *deferred,
                                                    const struct tide_index *index,
                                                    const struct tide_matcher *matchers,
                                                    size_t count, struct tide_query_limits *limits);
void tide__deferred_deinit(struct tide__deferred *deferred);

/* [shared] Call this whenever the selection starts or restarts. */
void tide__deferred_begin(struct tide__deferred *deferred);
/* [shared] Returns whether a value satisfies a matcher. Also returns false if the match was
 * deferred. */
bool tide__deferred_match(struct tide__deferred *deferred, const struct tide_matcher *matcher,
                          const struct tide__name *name, uint32_t value);
/* Returns TIDE_END if matches were deferred, so that the selection must restart. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__deferred_check(const struct tide__deferred *deferred);
/* [none] Evaluates the deferred matches. Errors: TIDE_ERR_LIMIT, TIDE_ERR_TIMEOUT,
 * TIDE_ERR_CANCELED, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__deferred_evaluate(struct tide__deferred *deferred);

#endif
