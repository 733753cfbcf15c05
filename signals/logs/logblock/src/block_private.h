/* The layout of a block of logs, shared by its writer and its readers: docs/format/log-block.md. */
#ifndef TIDE_LOGBLOCK_BLOCK_PRIVATE_H
#define TIDE_LOGBLOCK_BLOCK_PRIVATE_H

#include "tide/logblock/block.h"

/* Keeps the list of a chunk's runs within a page. */
#define TIDE__CHUNK_RUNS_MAX 32768u

struct tide__logs_block {
    struct tide_blockfile file;
    char tenant[TIDE_BLOCK_TENANT_BYTES_MAX];
    uint32_t chunk_count;
    struct tide_btree chunks;
};

static inline const struct tide__logs_block *tide__logs_block(const struct tide_blockfile *file)
{
    return (const struct tide__logs_block *)file;
}

static inline bool tide__logs_ranges_intersect(const struct tide_ranges *ranges,
                                               struct tide_range range)
{
    const size_t i = tide_ranges_find(ranges, 0, range.first);

    return i < ranges->count && tide_ranges_at(ranges, i).first < range.end;
}

/* Orders streams by service_name, so that those of a service share chunks, and then by all labels.
 */
int tide__logs_stream_cmp(struct tide_labels a, struct tide_labels b);
/* Compares only their service_name. */
int tide__logs_service_cmp(struct tide_labels a, struct tide_labels b);

/* Does what tide_logs_block_verify() does after it has checked the checksums. */
TIDE_CHECK_RESULT enum tide_err tide__logs_content_verify(struct tide_blockfile *block,
                                                          struct tide_diag *diag);

/* ---- The header, the table of chunks and the lists of runs (format.c) ---- */

/* `chunks` is from tide__logs_chunks_write(), `index` from tide_block_index_writer_finish(). */
void tide__logs_header_write(const struct tide_block_entry *entry, uint32_t chunk_count,
                             struct tide_slice chunks, struct tide_slice index,
                             struct tide_buf *out);
/* Writes the table, and appends its root. Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide__logs_chunks_write(struct tide_page_writer *file,
                                                        const struct tide_logs_chunk_info *chunks,
                                                        size_t count, struct tide_buf *root,
                                                        struct tide_diag *diag);
/* Calls visit for each chunk in order, until it returns an error. */
TIDE_CHECK_RESULT enum tide_err
tide__logs_chunks_each(const struct tide_block_index_reader *reader,
                       enum tide_err (*visit)(void *context, const struct tide_logs_chunk_info *),
                       void *context);

/* Append and read a run as its distance from *last, which is zeroed at first and becomes the run.
 */
void tide__logs_run_put(const struct tide_logs_block_run *run, struct tide_logs_block_run *last,
                        struct tide_buf *out);
void tide__logs_run_get(struct tide_reader *r, struct tide_logs_block_run *last);

/* ---- Bloom filters of metadata (metadata_filter.c) ---- */

uint64_t tide__logs_pair_hash(struct tide_label pair);
/* Adds the pairs of packed metadata. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__logs_pairs_add(struct tide_bloom_items *pairs, uint32_t chunk,
                                                     struct tide_slice metadata);
/* Does the same for all entries of a batch. */
TIDE_CHECK_RESULT enum tide_err tide__logs_pairs_add_batch(struct tide_bloom_items *pairs,
                                                           uint32_t chunk,
                                                           const struct tide_logs_batch *batch);

/* ---- prune.c ---- */

/* Removes the chunks that have no entry that satisfies the predicate of a query. */
TIDE_CHECK_RESULT enum tide_err
tide__logs_chunks_prune(const struct tide_block_index_reader *reader,
                        const struct tide_logs_block_query *query,
                        struct tide_logs_selection *selection);

#endif
