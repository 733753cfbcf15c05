/* Compares what predicates and groups give for a push and a block with the pipeline on each entry.
 */
#ifndef TIDE_LOGENGINE_SUPPORT_SHORTCUTS_H
#define TIDE_LOGENGINE_SUPPORT_SHORTCUTS_H

#include "tide/base/slice.h"

/* Numbers of valid queries. */
struct shortcut_counts {
    size_t found;                /* They have a predicate, and results. */
    size_t skipped;              /* The index has excluded the chunk. */
    size_t grouped;              /* They have a parser, and got groups. */
    size_t narrowed;             /* Columns have excluded entries. */
    size_t undecided, unwrapped; /* Batches with groups that also had lines, or values. */
    size_t counted;              /* Batches with counts. */
};

/* The input is pipelines, one in each line, and then log lines, each after a NUL byte. These are
 * repeated in the stream {app="shop"}, some with the metadata `m`. Aborts if a result differs. */
void shortcuts_check(struct tide_slice input, struct shortcut_counts *counts);

#endif
