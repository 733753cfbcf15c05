/* Random spans, and a plain model of what a store does with them. */
#ifndef TIDE_TRACECHUNK_SUPPORT_SPANS_H
#define TIDE_TRACECHUNK_SUPPORT_SPANS_H

#include "tide/tracechunk/push.h"

struct model_span {
    struct tide_trace_id trace;
    struct tide_span span;
};

/* A zeroed one is empty. */
struct span_model {
    struct model_span *spans;
    size_t count, capacity;
    bool has_all_types;       /* Set by the caller. Golden files have only strings and integers. */
    struct tide_arena *arena; /* Has the texts of random spans. */
};

void span_model_deinit(struct span_model *model);
/* Appends a span, and borrows what it points to. */
void span_model_add(struct span_model *model, struct tide_trace_id trace,
                    const struct tide_span *span);
/* Appends random spans with all kinds of fields, some of them twice. They belong to the traces
 * {1, 1} … {1, trace_count}, and start from start_ns on, within length_ns. */
void span_model_fill(struct span_model *model, uint64_t *seed, size_t count, size_t trace_count,
                     int64_t start_ns, int64_t length_ns);
/* Sorts the spans by trace and then by tide_span_compare(), and drops duplicates. */
void span_model_sort(struct span_model *model);
/* Returns the index of the first span of a trace in a sorted model, and gets how many it has. */
size_t span_model_find(const struct span_model *model, struct tide_trace_id id, size_t *count);
/* Asserts that a trace has exactly the spans that a sorted model has for it. */
void span_model_assert_trace(const struct span_model *model, const struct tide_trace *trace);
/* Appends a push of the tenant "team" with `count` spans from `first` on, for the seed 0. */
void span_model_push(const struct span_model *model, size_t first, size_t count,
                     struct tide_buf *out);

/* Returns a span of the service "api" with nothing but these fields. */
struct tide_span plain_span(uint64_t id, int64_t start_ns, int64_t duration_ns);
/* Returns a condition that some random spans satisfy, in the arena of a model. */
const struct tide_predicate *random_condition(struct span_model *model, uint64_t *seed);

#endif
