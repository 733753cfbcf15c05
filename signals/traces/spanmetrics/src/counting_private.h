/* Counts spans and calls in the pending counts of a locked state. Errors of all functions:
 * TIDE_ERR_NO_MEMORY. */
#ifndef TIDE_SPANMETRICS_COUNTING_PRIVATE_H
#define TIDE_SPANMETRICS_COUNTING_PRIVATE_H

#include "state_private.h"

#include "tide/base/number.h"

/* What is the same for the spans of one trace in one push. */
struct counting {
    struct tide_span_metrics *state;
    struct tide_trace_id trace_id;
    uint64_t seed;
    int64_t clock_ms; /* When they arrived. */
    size_t spans_max;
    struct counts_limits limits;
    /* The state has seen extended settings. Until then it must change exactly as in 0.1.0. */
    bool is_extended;
};

/* Returns the hash of some numbers in the byte order of x86-64 and arm64. */
static inline uint64_t tide__hash_words(const uint64_t *words, size_t count, uint64_t seed)
{
    return tide_hash64((struct tide_slice){(const uint8_t *)words, count * sizeof(*words)}, seed);
}

/* ---- spans.c ---- */

/* Returns a counting with the settings of a state, and without a trace. */
struct counting tide__counting(struct tide_span_metrics *state, int64_t clock_ms, uint64_t seed);
/* Returns when something counts that has ended at end_ms. */
int64_t tide__counted_ms(const struct counting *c, int64_t end_ms);
/* Counts an end in the histogram of a label set that begins at first_slot. The label set is NULL if
 * there was no memory. */
TIDE_CHECK_RESULT enum tide_err tide__observe(const struct counting *c, struct label_set *set,
                                              unsigned first_slot, const struct call_end *end);

/* ---- attributes.c. Results borrow from the span, or are in `room`. ---- */

struct service tide__service_of(const struct tide_span_resource *resource);
/* Returns the value of a dimension, or an empty slice. */
struct tide_slice tide__dimension_of(const struct tide_span *span, struct tide_slice key,
                                     char room[TIDE_NUMBER_TEXT_MAX]);

/* What a client span says about the other end of its call. */
struct peer {
    struct tide_slice name; /* May be empty, but not for a database. */
    bool is_database;
};

struct peer tide__peer_of(const struct tide_span *span);

/* ---- calls.c ---- */

void tide__calls_prefetch(const struct counting *c, const struct tide_span *span);
/* Counts the calls that a new span completes, and remembers it for later ones. */
TIDE_CHECK_RESULT enum tide_err tide__calls_add(const struct counting *c,
                                                const struct tide_span *span,
                                                struct service service, struct call_end end);
/* Pairs the deferred ends that are due, or as many as possible if memory is short. */
TIDE_CHECK_RESULT enum tide_err tide__calls_resolve(const struct counting *c, bool is_short);
/* These drop deferred ends: those of the other half of a split, those with certain names, and those
 * before a time. */
void tide__calls_split(struct tide_span_metrics *state, uint64_t seed, uint32_t key, bool upper);
void tide__calls_forget(struct tide_span_metrics *state, struct fingerprints fingerprints);
void tide__calls_drop_before(struct tide_span_metrics *state, int64_t before_ms);
bool tide__deferred_ends_are_valid(struct tide_slice bytes);

#endif
