/* Numbers the streams of a new block in bounded memory, by an external sort. Streams come in any
 * order, and get an id in the current generation. A generation that is full is sorted and spilled.
 * At the end, all are merged into the index. Errors: those of tide_spill_flush(). One thread. */
#ifndef TIDE_LOGBLOCK_STREAM_TABLE_PRIVATE_H
#define TIDE_LOGBLOCK_STREAM_TABLE_PRIVATE_H

#include "block_private.h"

#include "tide/base/map.h"
#include "tide/blockfile/index_writer.h"
#include "tide/blockfile/spill_file.h"

/* Valid until its generation ends. */
struct tide__logs_stream {
    struct tide_map_node node; /* The key is the packed labels. */
    struct tide_labels labels;
    uint32_t id, key;
    int64_t min_ns, max_ns; /* The user must extend them to at least one entry. */
    /* For the user: its pieces in the segment, plus 1. Zero at first. */
    uint32_t first_piece, last_piece;
};

struct tide__logs_generation {
    uint32_t count;
    uint32_t *numbers; /* After the merge: the number in the block for each id. */
    /* For each stream in order: id, key, min_ms, max_ms, packed labels. */
    struct tide_spill_stream records;
};

/* Empty if all fields but `spill` are zero. */
struct tide__logs_stream_table {
    struct tide_spill *spill; /* Borrowed. */
    struct tide_map current;
    struct tide_arena *arena;
    struct tide_buf packed;
    uint64_t label_bytes;                /* The labels of all generations have this size. */
    struct tide__logs_generation *ended; /* The current one will have the index ended_count. */
    size_t ended_count, ended_capacity;
};

void tide__logs_stream_table_deinit(struct tide__logs_stream_table *table);
/* Finds a stream in the current generation, or adds it. */
TIDE_CHECK_RESULT enum tide_err tide__logs_stream_table_get(struct tide__logs_stream_table *table,
                                                            struct tide_labels labels, uint32_t key,
                                                            struct tide__logs_stream **out);
/* Returns the memory of the current generation. */
size_t tide__logs_stream_table_bytes(const struct tide__logs_stream_table *table);
/* Ends the current generation, unless it is empty. */
TIDE_CHECK_RESULT enum tide_err tide__logs_stream_table_spill(struct tide__logs_stream_table *table,
                                                              struct tide_diag *diag);
/* Adds the streams of all ended generations to an index, and gets their number. Errors: also those
 * of the index. */
TIDE_CHECK_RESULT enum tide_err tide__logs_stream_table_merge(struct tide__logs_stream_table *table,
                                                              struct tide_block_index_writer *index,
                                                              uint64_t *count,
                                                              struct tide_diag *diag);
/* Sorts streams in the order of a block. */
void tide__logs_streams_sort(struct tide__logs_stream **streams, size_t count);

#endif
