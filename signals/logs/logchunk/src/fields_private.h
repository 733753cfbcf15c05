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
/* The other bits say that a parser with a key as its argument finds what the columns have. Chunks
 * before format level 8 have none of them. */
#define TIDE__LOGS_HIDES_NO_KEY 8u /* No field has the key of an earlier member that is none. */
/* It has no array, null or object, or no word by itself. */
#define TIDE__LOGS_HAS_ONLY_FIELDS 16u
#define TIDE__LOGS_KEYS_ARE_NAMES 32u /* It has no nested key, and none that a name changes. */
#define TIDE__LOGS_KEY_BITS                                                                        \
    (TIDE__LOGS_HIDES_NO_KEY | TIDE__LOGS_HAS_ONLY_FIELDS | TIDE__LOGS_KEYS_ARE_NAMES)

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

/* ---- fields_read.c ---- */

/* Returns the syntax of each entry. Returns NULL if the chunk has none, or the reader has failed.
 */
const uint8_t *tide__logs_syntaxes_read(struct tide__logs_input *input);

struct tide__logs_field_column {
    struct tide_slice *values; /* As they were written. Padding follows each. */
    size_t count;
    /* By entry: the index of its value + 1, or 0 for none. NULL if no line has the field. */
    uint16_t *codes;
};

/* Decodes a new copy of the column of a field, which the caller may change. Returns false if the
 * field has no column, or if the reader has failed. */
bool tide__logs_field_read(struct tide__logs_input *input, struct tide_slice name,
                           struct tide__logs_field_column *out);
/* Gets what parsers make of a value of a column. Returns false if only they know that. */
bool tide__logs_field_text(struct tide_slice written, struct tide_slice *out);
/* Returns whether the column of a name has for a line what some parsers find with that name as
 * their argument. has_value: the column has a value for the line. */
bool tide__logs_key_is_decided(uint8_t syntax, unsigned parsers, struct tide_slice key,
                               bool has_value);

/* ---- groups.c ---- */

struct tide__logs_groups {
    bool is_tried;
    const uint16_t *numbers; /* By entry. NULL if the entries cannot be grouped. */
    struct tide_logs_batch representatives;
    /* By entry, as in a batch, for the name with this index in the hints. May be NULL. */
    const double *values;
    size_t value_name;
    /* By group: the names that a stream must have as labels for the columns to suffice. Bit i
     * stands for name i of the hints. A higher one is set if they never do. NULL if they always do.
     */
    const uint16_t *required;
    bool *decided; /* Room for the `selected` of the representatives. */
};

/* Groups the entries of a chunk by what the hints need, unless that was tried. `metadata` has the
 * directory's columns. Returns whether there are groups; false, too, if the reader has failed. */
bool tide__logs_groups_read(struct tide__logs_input *input, const struct tide_logs_hints *hints,
                            struct tide__logs_decoded *metadata, struct tide__logs_groups *groups);
/* Selects the representatives that can stand for the entries of a stream. Returns whether all do.
 */
bool tide__logs_groups_decide(struct tide__logs_groups *groups, const struct tide_logs_hints *hints,
                              struct tide_labels stream);

#endif
