/* Writes the index of a block in bounded memory, by an external sort of its label pairs.
 * Consecutive series form a run, which has its own dictionary of pairs (write.c). At the end
 * the sorted dictionaries are merged, which gives names, pairs and postings, and then the series
 * are written with the ranks of their values (merge_runs.c). One thread. */
#ifndef TIDE_BLOCKFILE_INDEX_INDEX_WRITE_PRIVATE_H
#define TIDE_BLOCKFILE_INDEX_INDEX_WRITE_PRIVATE_H

#include "tide/blockfile/dictionary.h"
#include "tide/blockfile/index_writer.h"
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

/* Postings are spilled in records of this many series. */
#define TIDE__RUN_POSTINGS 1024u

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
    struct tide_block_time_range times; /* Of all series. */
    /* For each series: u32 key, times, number of pairs, their ids in the run. An id is written as
     * its distance to that in the same place of the run's series before, which compresses well. */
    struct tide_spill_stream rows;
};

struct tide_block_time_range tide__time_range_get(struct tide_reader *r);

/* Implements tide_block_index_writer_finish(), once all streams are closed. */
TIDE_CHECK_RESULT enum tide_err tide__index_merge(struct tide__index_runs *runs,
                                                  struct tide_page_writer *file,
                                                  struct tide_buf *header, uint64_t *bytes,
                                                  struct tide_diag *diag);

#endif
