/* Finds single series in the index of a block. */
#ifndef TIDE_BLOCK_QUERY_WANTED_SERIES_PRIVATE_H
#define TIDE_BLOCK_QUERY_WANTED_SERIES_PRIVATE_H

#include "series_set_private.h"

/* Adds the numbers of the series of tide_select.wanted to an empty list. */
TIDE_CHECK_RESULT enum tide_err
tide__index_find_wanted(const struct tide_block_index_reader *reader,
                        const struct tide_wanted_series *wanted, size_t count,
                        struct tide_ranges *out);

#endif
