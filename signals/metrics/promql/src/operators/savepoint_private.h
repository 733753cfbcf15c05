/* Savepoints let an operator free what a part of the execution has allocated, and undo what a
 * failed attempt has counted. */
#ifndef TIDE_PROMQL_OPERATORS_SAVEPOINT_PRIVATE_H
#define TIDE_PROMQL_OPERATORS_SAVEPOINT_PRIVATE_H

#include "operators_private.h"

struct tide__savepoint {
    const void *arena;
    const void *slot_arenas[TIDE__SLOTS_MAX];
    const struct tide__set_entry *sets;
    const struct tide__kept *kept;
    const struct tide__sample_stats *sample_stats;
    uint64_t series, samples;
    struct tide_node_stats nodes[]; /* If nodes are counted. */
};

/* Returns room for a savepoint, or NULL. Free it with tide_mem_free(). */
struct tide__savepoint *tide__savepoint_new(const struct tide__execution *x);
/* Records the state of the execution. */
void tide__savepoint_take(struct tide__savepoint *p, const struct tide__execution *x);
/* Frees all that was allocated since, and would otherwise live as long as the query. */
void tide__savepoint_free_since(const struct tide__savepoint *p, struct tide__execution *x);
/* Does the same, and undoes an attempt that has failed, except for its time. Its annotations stay,
 * because they are true. */
void tide__savepoint_roll_back(const struct tide__savepoint *p, struct tide__execution *x);

#endif
