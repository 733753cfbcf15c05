/* The numbers of entries in each group, for queries that only count. Those by run and level are
 * stored in the directory, because every page of logs draws them. */
#ifndef TIDE_LOGCHUNK_COUNTS_PRIVATE_H
#define TIDE_LOGCHUNK_COUNTS_PRIVATE_H

#include "directory_private.h"

/* A chunk with more levels, or with a longer one, stores no counts. */
#define TIDE__LOGS_LEVELS_MAX 16u
#define TIDE__LOGS_LEVEL_PAIR_BYTES_MAX 127u

/* Sets directory->levels from the packed metadata of each entry, if that is worth its bytes. */
void tide__logs_levels_write(struct tide_frame_writer *writer, const struct tide_slice *metadata,
                             struct tide__logs_directory *directory);

/* What has been decoded of the levels. It is zeroed at first. */
struct tide__logs_levels {
    struct tide_logs_batch representatives;
    uint32_t *counts; /* By run, and then by level. */
    uint32_t metadata_offsets[TIDE__LOGS_LEVELS_MAX + 1];
};

/* Returns whether the stored counts have all that the hints need, and if so decodes them. Returns
 * false, too, if the reader has failed. */
bool tide__logs_levels_read(struct tide__logs_input *input, const struct tide_logs_hints *hints,
                            struct tide__logs_levels *levels);

/* The rows of a batch with counts. It is zeroed for each chunk. */
struct tide__logs_counter {
    size_t count;
    size_t capacity; /* The entries of the longest run. A row stands for at least one. */
    int64_t *times_ns;
    uint16_t *groups;
    uint32_t *counts;
    uint32_t *pending; /* By group. All are 0 between calls. */
};

/* Removes all rows. The next ones must be for one run. Returns false if the reader has failed. */
bool tide__logs_counter_begin(struct tide__logs_input *input, struct tide__logs_counter *counter);
/* Adds a row for each level of a run. */
void tide__logs_counter_add_levels(struct tide__logs_counter *counter, int64_t time_ns,
                                   const struct tide__logs_levels *levels, size_t run_index);
/* Adds a row for each distinct one of `count` groups, which are below group_count. That is the same
 * for the whole chunk. Returns false if the reader has failed. */
bool tide__logs_counter_add_groups(struct tide__logs_input *input,
                                   struct tide__logs_counter *counter, int64_t time_ns,
                                   const uint16_t *groups, size_t count, size_t group_count);

#endif
