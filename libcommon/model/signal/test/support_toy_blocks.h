/* The blocks of a toy signal, for tests of everything that must not depend on a real one. A block
 * is an array of records with a checksum. Tombstones delete by time only. */
#ifndef TIDE_SIGNAL_SUPPORT_TOY_BLOCKS_H
#define TIDE_SIGNAL_SUPPORT_TOY_BLOCKS_H

#include "tide/signal/block_ops.h"

#define TOY_SIGNAL TIDE_SIGNAL_LOGS
/* A downsampled block has the sum of each key's values in intervals of this length. */
#define TOY_RESOLUTION_MS INT64_C(3600000)

/* If two records have the same key and time, the larger value counts. */
struct toy_record {
    uint64_t key; /* The top 32 bits select the shard, whatever the identity seed. */
    int64_t time_ms;
    uint64_t value;
};

uint32_t toy_shard_of(uint64_t key, uint32_t shard_count);
/* Sorts records by key and time, removes duplicates, and returns the new count. */
size_t toy_records_sort(struct toy_record *records, size_t count);

/* Writes at least one record into a file. The caller sets the tenant, shard and level of the entry,
 * and this function the rest, except for name and index. */
TIDE_CHECK_RESULT enum tide_err toy_block_write(const char *path, const struct toy_record *records,
                                                size_t count, struct tide_block_entry *entry);
/* Appends the records of a block to an array of struct toy_record, and closes the blob. */
TIDE_CHECK_RESULT enum tide_err toy_block_read(struct tide_blob *blob, struct tide_buf *records,
                                               struct tide_diag *diag);

extern const struct tide_block_ops toy_block_ops;

#endif
