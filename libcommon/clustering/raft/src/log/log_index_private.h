/* An index of the log in memory, for each group: its records, and where its entries are in the
 * files. Built from the batches, at the start and whenever one was written. */
#ifndef TIDE_RAFT_LOG_LOG_INDEX_PRIVATE_H
#define TIDE_RAFT_LOG_LOG_INDEX_PRIVATE_H

#include "record_private.h"
#include "segments_private.h"

#include "tide/base/map.h"

/* Where the value of an entry is. */
struct tide__entry_location {
    uint32_t segment;
    uint32_t at;
    uint32_t bytes; /* 0: the entry was not found yet. */
};

/* A record of an entry that begins a term or changes the configuration. */
struct tide__marked {
    uint64_t index;
    uint8_t value[TIDE__MARK_BYTES];
};

struct tide__group_index {
    struct tide_map_node node;
    uint32_t group;
    struct tide_buf meta, snapshot; /* Values of these records; empty if there are none. */
    struct tide__marked *marks;     /* Sorted. */
    size_t mark_count, mark_capacity;
    uint64_t first; /* Index of the first entry, whose location is places[front]. */
    struct tide__entry_location *locations;
    size_t front, count, capacity;
};

/* A zeroed structure is empty. */
struct tide__log_index {
    struct tide_map groups; /* struct tide__group_index, by group. */
};

void tide__log_index_deinit(struct tide__log_index *contents);
/* Returns the index of a group, or NULL. */
struct tide__group_index *tide__log_index_find(const struct tide__log_index *contents,
                                               uint32_t group);
/* Returns the location of an entry, or NULL. */
const struct tide__entry_location *tide__group_index_find(const struct tide__group_index *content,
                                                          uint64_t index);
/* Applies the records of a batch, and counts the used bytes of all segments. After an error only a
 * part was applied. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__log_index_apply(struct tide__log_index *contents,
                                                      struct tide__segments *segments,
                                                      const struct tide__batch_view *batch);
/* Checks the values of a batch. Returns false if one is damaged. */
bool tide__values_intact(const struct tide__batch_view *batch);

#endif
