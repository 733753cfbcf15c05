/* Describes or verifies block files of metrics, logs and traces. */
#ifndef TIDE_INSPECT_INSPECT_H
#define TIDE_INSPECT_INSPECT_H

#include "tide/base/slice.h"

struct tide_block_cache;

struct tide_inspect_options {
    struct tide_block_cache *cache; /* Borrowed. */
    bool verify; /* Checks every checksum and decodes all data, and prints only the counts. */
    bool series; /* The description also lists each series or stream. */
    bool json;   /* The description is one line of JSON. */
};

/* Reads a file, whose first bytes say which signal it has, and prints the result on standard
 * output. Errors, with diag: TIDE_ERR_CORRUPT; those of opening and reading the file. */
TIDE_CHECK_RESULT enum tide_err tide_inspect_block(const struct tide_inspect_options *options,
                                                   const char *path, struct tide_diag *diag);

#endif
