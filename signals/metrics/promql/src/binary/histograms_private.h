/* Binary operators with a native histogram on at least one side. */
#ifndef TIDE_PROMQL_BINARY_HISTOGRAMS_PRIVATE_H
#define TIDE_PROMQL_BINARY_HISTOGRAMS_PRIVATE_H

#include "binary_private.h"

/* A histogram if `h` is set, otherwise a float. */
struct tide__operand {
    double v;
    const struct tide_histogram *h;
};

enum tide__mixed_result {
    /* There is a result. For a comparison that is true, it is the left operand. */
    TIDE__MIXED_VALUE,
    TIDE__MIXED_FALSE, /* The comparison is false. */
    /* The operator is not defined for these operands. An annotation was added. */
    TIDE__MIXED_NOTHING,
    TIDE__MIXED_NO_MEMORY,
};

/* Computes any operator except the set operators. Two floats are allowed only for the trim
 * operators. Annotations refer to `pos`, the position of the operation. The result's histogram is
 * allocated in `arena`. Threads: safe to call from several threads. */
enum tide__mixed_result tide__binary_mixed(struct tide__eval *eval, struct tide_promql_range pos,
                                           enum tide_binary_op op, struct tide_arena *arena,
                                           struct tide__operand lhs, struct tide__operand rhs,
                                           struct tide__operand *out);

#endif
