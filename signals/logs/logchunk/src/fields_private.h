/* Dictionary columns for the fields of JSON and logfmt lines that have few values. They repeat what
 * the lines have, so that an aggregation need not decode these. A value is stored as it was
 * written. A query puts it into a short line again, and runs its own parser on that. So chunks know
 * only where a field begins and ends, and mark the lines for which that is ambiguous. */
#ifndef TIDE_LOGCHUNK_FIELDS_PRIVATE_H
#define TIDE_LOGCHUNK_FIELDS_PRIVATE_H

#include "column_private.h"

#define TIDE__LOGS_FIELD_VALUES_MAX 4095u
#define TIDE__LOGS_FIELD_VALUE_BYTES_MAX 255u

/* The syntax of a line is this bit, and each tide_logs_parser that may find other fields in it than
 * the columns have, or a mistake. */
#define TIDE__LOGS_IS_OBJECT 4u

/* ---- fields_scan.c ---- */

/* `name` is a valid name of a label, and is borrowed during the call. `value` is part of the line.
 */
typedef void (*tide__logs_field_sink)(void *context, struct tide_slice name,
                                      struct tide_slice value);

/* Passes the fields of a line to a sink, and returns its syntax. */
uint8_t tide__logs_fields_scan(struct tide_slice line, tide__logs_field_sink sink, void *context);

/* ---- fields_write.c ---- */

/* Writes the last sections of a chunk, if it is worth having them. */
void tide__logs_fields_write(struct tide_frame_writer *writer,
                             const struct tide__logs_values *lines,
                             struct tide__logs_directory *directory);

/* ---- groups.c ---- */

struct tide__logs_groups {
    bool is_tried;
    const uint8_t *syntaxes; /* By entry. NULL if they are all the same. */
    uint8_t syntax;          /* That of the first. 0 if the hints have no parser. */
    const uint16_t *numbers; /* By entry. NULL if the entries cannot be grouped. */
    struct tide_logs_batch representatives;
};

/* Groups the entries of a chunk by what the hints need, unless that was tried. `metadata` has the
 * directory's columns. Returns whether the groups can stand for the entries from `first` to before
 * `end`. Returns false, too, if the reader has failed. */
bool tide__logs_groups_read(struct tide__logs_input *input, const struct tide_logs_hints *hints,
                            struct tide__logs_decoded *metadata, size_t first, size_t end,
                            struct tide__logs_groups *groups);

#endif
