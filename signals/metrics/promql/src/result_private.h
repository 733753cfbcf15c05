/* A query and its result. */
#ifndef TIDE_PROMQL_RESULT_PRIVATE_H
#define TIDE_PROMQL_RESULT_PRIVATE_H

#include "eval_private.h"

#include <stddef.h>

/* The caller of tide_engine_query() gets a pointer to the first member. The other members own the
 * memory that it points to. */
struct tide__result {
    struct tide_engine_result base;
    struct tide__eval eval;
    struct tide__matrix *matrix;
    struct tide_query_memory raw; /* Samples, if the query is a range selector. */
};
static inline struct tide__result *tide__result_of(struct tide__eval *eval)
{
    return (struct tide__result *)(void *)((uint8_t *)eval - offsetof(struct tide__result, eval));
}

#endif
