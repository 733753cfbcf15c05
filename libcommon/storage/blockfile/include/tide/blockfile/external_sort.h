/* Sorts records of a fixed size in bounded memory: sorted runs go to a spill file, and are merged
 * as they are read. Errors with diag: those of files. TIDE_ERR_NO_MEMORY. After an error, only
 * freeing is allowed. Threads: one. */
#ifndef TIDE_BLOCKFILE_EXTERNAL_SORT_H
#define TIDE_BLOCKFILE_EXTERNAL_SORT_H

#include "tide/base/slice.h"

struct tide_sorter;

struct tide_sorter_options {
    const char *path; /* The file, if one is needed, is created beside it, and unlinked at once. */
    size_t record_bytes;
    int (*compare)(const void *a, const void *b);
    size_t run_bytes; /* It takes twice this memory, and 32 KiB for each run of half this size. */
};

TIDE_CHECK_RESULT enum tide_err tide_sorter_new(const struct tide_sorter_options *options,
                                                struct tide_sorter **out);
void tide_sorter_free(struct tide_sorter *sorter); /* NULL is allowed. */

/* Copies a record. */
TIDE_CHECK_RESULT enum tide_err tide_sorter_add(struct tide_sorter *sorter, const void *record,
                                                struct tide_diag *diag);
/* Copies the next record to *out, or returns TIDE_END. No record may be added afterwards. */
TIDE_CHECK_RESULT enum tide_err tide_sorter_next(struct tide_sorter *sorter, void *out,
                                                 struct tide_diag *diag);

#endif
