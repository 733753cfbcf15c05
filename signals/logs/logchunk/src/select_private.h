/* Finds the entries of a chunk that may satisfy a predicate, without rebuilding any line. */
#ifndef TIDE_LOGCHUNK_SELECT_PRIVATE_H
#define TIDE_LOGCHUNK_SELECT_PRIVATE_H

#include "column_private.h"

/* The state for one chunk. Set the first three fields, and zero the rest. */
struct tide__logs_selector {
    struct tide__logs_input *input;
    struct tide__logs_decoded *lines;
    struct tide__logs_decoded *metadata; /* Like the directory's. */

    struct tide_logs_text_filter filter; /* Its function may be NULL. */
    bool *candidates;                    /* By entry. */
    bool *scratch;
    /* The leaves that were tested so far have their results here. */
    struct tide__logs_leaf_result *results;
    size_t result_count;
    const bool *escaped; /* For each byte: a parser may make it of something else in a line. */
};

/* Sets the candidates from `first` to before `end`, and returns the array of all entries. Returns
 * NULL if the reader has failed. */
bool *tide__logs_select_all(struct tide__logs_selector *selector, size_t first, size_t end);
/* Clears those candidates of such a range that cannot satisfy a predicate. They are entries of one
 * stream. Returns whether any is left; false, too, if the reader has failed. */
bool tide__logs_select(struct tide__logs_selector *selector, const struct tide_predicate *predicate,
                       struct tide_labels stream, size_t first, size_t end);

#endif
