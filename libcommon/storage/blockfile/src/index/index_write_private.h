/* Writes the index of a block in bounded memory, by an external sort of its label pairs.
 * Consecutive series form a run, which has its own dictionary of pairs (write.c). At the end
 * the sorted dictionaries are merged, which gives names, pairs and postings, and then the series
 * are written with the ranks of their values (merge_runs.c). None of this is needed while the
 * series are those of a base (copy.c). One thread. */
#ifndef TIDE_BLOCKFILE_INDEX_INDEX_WRITE_PRIVATE_H
#define TIDE_BLOCKFILE_INDEX_INDEX_WRITE_PRIVATE_H

#include "tide/blockfile/dictionary.h"
#include "tide/blockfile/index_writer.h"
#include "tide/blockfile/label_reader.h"
#include "tide/blockfile/spill_file.h"

/* The series with a pair or a name. */
struct tide__symbol_summary {
    uint32_t series; /* 0: there are none yet. */
    uint32_t first, last;
    struct tide_block_time_range times;
};
/* Adds other series. */
void tide__symbol_summary_join(struct tide__symbol_summary *summary,
                               const struct tide__symbol_summary *other);

struct tide__index_run {
    uint32_t series, pairs;
    /* For each pair in sorted order: a record with name, value, id in the run, series, first, last,
     * times; then records with the distances between its series. */
    struct tide_spill_stream dictionary;
};

struct tide__index_runs {
    struct tide_spill *spill;
    struct tide__index_run *of;
    size_t count, capacity;
    uint32_t series;
    uint64_t seed;
    bool has_fingerprints;
    struct tide_block_time_range times; /* All series are within these times. */
    /* For each series: u32 key, times, number of pairs, their ids in the run. An id is written as
     * its distance to that in the same place of the run's series before, which compresses well. */
    struct tide_spill_stream rows;
};

struct tide_block_time_range tide__time_range_get(struct tide_reader *r);
/* Sets the columns of the times in the values of a row. */
void tide__time_range_columns(const struct tide_block_time_range *times, uint64_t *values);
/* Returns whether a series is absent for much of the time of all series. */
bool tide__is_short_lived(const struct tide_block_time_range *series,
                          const struct tide_block_time_range *all);
/* Appends what follows the roots. */
void tide__index_header_end(uint32_t pairs, uint32_t names, uint64_t seed, struct tide_buf *header);
/* Appends a column as it is. */
void tide__packed_copy(const struct tide_packed *column, uint32_t rows, struct tide_buf *out);

/* Implements tide_block_index_writer_finish(), once all streams are closed. */
TIDE_CHECK_RESULT enum tide_err tide__index_merge(struct tide__index_runs *runs,
                                                  struct tide_page_writer *file,
                                                  struct tide_buf *header, uint64_t *bytes,
                                                  struct tide_diag *diag);

/* ---- Copying (copy.c) ---- */

struct tide_block_index_base {
    struct tide_block_labels labels;
    uint32_t matched;         /* How many of its series have been announced. */
    bool is_match;            /* The series that was announced last is the last of these. */
    uint32_t copying_writers; /* Writers that may still copy it. */
};

/* Gets a series. The labels are valid until the next call with this base. */
TIDE_CHECK_RESULT enum tide_err tide__base_series(struct tide_block_index_base *base,
                                                  uint32_t number, uint32_t *key,
                                                  struct tide_labels *labels,
                                                  struct tide_diag *diag);
/* Returns whether all pages of the postings can be read. */
bool tide__base_has_intact_postings(const struct tide_block_index_base *base);
/* Implements tide_block_index_writer_finish() for all series of a base. The closed stream `times`
 * has their new times. */
TIDE_CHECK_RESULT enum tide_err
tide__index_copy(const struct tide_block_index_base *base, struct tide__index_runs *runs,
                 struct tide_spill_stream *times, struct tide_page_writer *file,
                 struct tide_buf *header, uint64_t *bytes, struct tide_diag *diag);

#endif
