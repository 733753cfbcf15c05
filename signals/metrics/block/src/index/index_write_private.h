/* Writes the index of a block in bounded memory, by an external sort of its label pairs.
 * Consecutive series form a run, which has its own dictionary of pairs (write.c). At the end
 * the sorted dictionaries are merged, which gives names, pairs and postings, and then the series
 * are written with the ranks of their values (merge_runs.c). One thread. */
#ifndef TIDE_BLOCK_INDEX_INDEX_WRITE_PRIVATE_H
#define TIDE_BLOCK_INDEX_INDEX_WRITE_PRIVATE_H

#include "dictionary_private.h"
#include "index_private.h"
#include "spill_file_private.h"

struct tide__index_writer;

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__index_writer_new(const struct tide_block_builder_options *options, const char *path,
                       struct tide__index_writer **out);
void tide__index_writer_free(struct tide__index_writer *writer); /* NULL is allowed. */
/* Sets the seed of the fingerprints, unless series have been added. */
void tide__index_writer_seed(struct tide__index_writer *writer, uint64_t seed);
/* Adds the next series. Errors: TIDE_ERR_EXISTS, TIDE_ERR_INVALID, it does not come after the one
 * before, and nothing has changed; TIDE_ERR_LIMIT; those of tide__spill_flush(). */
TIDE_CHECK_RESULT enum tide_err tide__index_writer_series(struct tide__index_writer *writer,
                                                          uint32_t key, struct tide_labels labels,
                                                          struct tide_diag *diag);
/* Adds further timestamps of that series. Each series must get some. */
void tide__index_writer_times(struct tide__index_writer *writer, const int64_t *times_ms,
                              size_t count);
/* Writes the pages of the index and its header, and sets *bytes to their size. Errors: those above,
 * and those of tide__writer_page(). */
TIDE_CHECK_RESULT enum tide_err tide__index_writer_finish(struct tide__index_writer *writer,
                                                          struct tide__writer *file,
                                                          struct tide_buf *header, uint64_t *bytes,
                                                          struct tide_diag *diag);

/* ---- Between both steps ---- */

/* The series with a pair or a name. */
struct tide__symbol_summary {
    uint32_t series; /* 0: there are none yet. */
    uint32_t first, last;
    struct tide__time_range times;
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
    struct tide__spill_stream dictionary;
};

struct tide__index_runs {
    struct tide__spill *spill;
    struct tide__index_run *of;
    size_t count, capacity;
    uint32_t series;
    uint64_t seed;
    struct tide__time_range times; /* Of all series. */
    /* For each series: u32 key, u64 fingerprint, times, number of pairs, their ids in the run. */
    struct tide__spill_stream rows;
};

void tide__time_range_put(const struct tide__time_range *times, struct tide_buf *out);
struct tide__time_range tide__time_range_get(struct tide_reader *r);

/* Implements tide__index_writer_finish(), once all streams are closed. */
TIDE_CHECK_RESULT enum tide_err tide__index_merge(struct tide__index_runs *runs,
                                                  struct tide__writer *file,
                                                  struct tide_buf *header, uint64_t *bytes,
                                                  struct tide_diag *diag);

#endif
