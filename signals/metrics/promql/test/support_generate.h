/* Random PromQL queries that type check, from a seed: for round trips of the printer and for
 * comparing evaluators. */
#ifndef TIDE_PROMQL_SUPPORT_GENERATE_H
#define TIDE_PROMQL_SUPPORT_GENERATE_H

#include "tide/promql/parse.h"

struct generator {
    uint64_t state; /* The seed. */
    /* Choices are made by these bytes while there are any: what a fuzzer changes then changes one
     * choice. */
    const uint8_t *bytes;
    size_t byte_count;
    /* The names for selectors and grouping. NULL selects arbitrary names. */
    const char *const *metrics;
    size_t metric_count;
    const char *const *labels;
    size_t label_count;
    const char *const *values; /* Label values. */
    size_t value_count;
    /* Forms that only the parser cares about: odd blanks, comments, quoted names, all spellings of
     * numbers. */
    bool odd_spelling;
    bool duration_expressions;
    /* Unusual parameters, such as NaN for a count or years for an offset, and modifiers in invalid
     * places. */
    bool hostile;
    /* NULL: all functions. */
    bool (*fn_allowed)(enum tide_fn fn);
};

/* A number from 0 to below. */
uint32_t generator_below(struct generator *g, uint32_t below);
/* Appends a query of this type (not NONE) with about depth levels, at most 8. */
void generator_query(struct generator *g, enum tide_promql_type type, int depth,
                     struct tide_buf *out);

#endif
