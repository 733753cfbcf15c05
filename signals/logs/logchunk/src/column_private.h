/* Columns of byte strings: the lines, and the values of metadata. */
#ifndef TIDE_LOGCHUNK_COLUMN_PRIVATE_H
#define TIDE_LOGCHUNK_COLUMN_PRIVATE_H

#include "directory_private.h"

/* The input for a column. */
struct tide__logs_values {
    size_t count;
    struct tide_slice *texts;
    uint32_t *rows;          /* The entry of each value, ascending. NULL: value i is of entry i. */
    const int64_t *times_ns; /* By entry. */
};

/* Writes the sections of a column, and sets all of `out` but the name. */
void tide__logs_column_write(struct tide_frame_writer *writer,
                             const struct tide__logs_values *values, struct tide__logs_column *out);

/* What has been decoded of a column. It is zeroed at first, except for `column`. */
struct tide__logs_decoded {
    const struct tide__logs_column *column;
    const uint32_t *rows;    /* As in tide__logs_values. Set with `offsets`. */
    const uint32_t *offsets; /* Like line_offsets of a batch. */
    const uint8_t *text;     /* Like the lines of a batch. */

    /* In a column without templates, each value counts as its own template. */
    size_t template_count;
    const uint32_t *template_numbers; /* By value; NULL without templates. */
    const uint32_t *template_offsets;
    const uint8_t *templates;
    struct tide_slice ids; /* Packed. */
};

static inline size_t tide__logs_row(const uint32_t *rows, size_t index)
{
    return rows == NULL ? index : rows[index];
}

static inline struct tide_slice tide__logs_value(const struct tide__logs_decoded *decoded,
                                                 size_t index)
{
    return (struct tide_slice){decoded->text + decoded->offsets[index],
                               decoded->offsets[index + 1] - decoded->offsets[index] - 1};
}

/* These decode what is still missing, and return false if the reader has failed. */

/* Sets `rows`, `offsets` and all about templates but their text. */
bool tide__logs_column_read_lengths(struct tide__logs_input *input,
                                    struct tide__logs_decoded *decoded);
/* Also sets `templates`. */
bool tide__logs_column_read_templates(struct tide__logs_input *input,
                                      struct tide__logs_decoded *decoded);
/* Sets only `ids`, for a column with templates. */
bool tide__logs_column_read_ids(struct tide__logs_input *input, struct tide__logs_decoded *decoded);
/* Sets `text`, and all that it depends on. */
bool tide__logs_column_read(struct tide__logs_input *input, struct tide__logs_decoded *decoded);

#endif
