/* The start of the header of a block of logs or traces: its catalog entry, and the number of its
 * chunks. Layout: docs/format/log-block.md. Threads: any. */
#ifndef TIDE_BLOCKFILE_ENTRY_HEADER_H
#define TIDE_BLOCKFILE_ENTRY_HEADER_H

#include "tide/blockfile/file.h"

void tide_entry_header_write(const struct tide_block_entry *entry, uint32_t chunk_count,
                             struct tide_buf *out);
/* Completes an entry that has the size of the file, and returns the number of chunks. The entry
 * then borrows `tenant`. The reader fails if the values are inconsistent. */
uint32_t tide_entry_header_read(struct tide_reader *r, char tenant[TIDE_BLOCK_TENANT_BYTES_MAX],
                                struct tide_block_entry *entry);

#endif
