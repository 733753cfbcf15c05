/* Structured metadata as columns: one for each name, and one with the packed pairs of all other
 * names. Pushes have only the latter. */
#ifndef TIDE_LOGCHUNK_METADATA_PRIVATE_H
#define TIDE_LOGCHUNK_METADATA_PRIVATE_H

#include "column_private.h"

/* Returns whether metadata is packed as entry.h says, with lengths in their shortest form. */
bool tide__logs_metadata_is_valid(struct tide_slice packed);

/* Writes the columns for the packed metadata of all entries, and adds them to the directory. */
void tide__logs_metadata_write(struct tide_frame_writer *writer,
                               const struct tide__logs_values *packed,
                               struct tide__logs_directory *directory);

/* Returns the index of the column that has the values of a name: its own, or the packed one.
 * SIZE_MAX: no entry has that name. */
size_t tide__logs_metadata_find(const struct tide__logs_directory *directory,
                                struct tide_slice name);

/* As the metadata and its offsets in a batch. */
struct tide__logs_packed {
    const uint8_t *bytes;
    const uint32_t *offsets;
};

/* Packs the pairs of some decoded columns, which are sorted by name. Returns false if the reader
 * has failed. */
bool tide__logs_metadata_pack(struct tide__logs_input *input,
                              struct tide__logs_decoded *const *columns, size_t column_count,
                              struct tide__logs_packed *out);

#endif
