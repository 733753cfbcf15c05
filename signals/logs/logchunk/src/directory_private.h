/* The directory at the start of a chunk, and access to the sections that it lists. */
#ifndef TIDE_LOGCHUNK_DIRECTORY_PRIVATE_H
#define TIDE_LOGCHUNK_DIRECTORY_PRIVATE_H

#include "tide/logchunk/chunk.h"

/* Metadata with further names shares one column, so that the directory stays small and assembling
 * an entry takes a bounded number of steps. */
#define TIDE__LOGS_NAMED_COLUMNS_MAX 64u
#define TIDE__LOGS_COLUMNS_MAX (TIDE__LOGS_NAMED_COLUMNS_MAX + 1)

/* The names of further fields of lines are not listed. */
#define TIDE__LOGS_FIELDS_MAX 255u
#define TIDE__LOGS_FIELD_NAME_BYTES_MAX 127u

/* The unit of fetching and of checksums. */
struct tide__logs_section {
    size_t offset; /* From the end of the directory. */
    uint32_t len, crc;
};

/* The sections of a column, in the order in which they are stored. */
enum tide__logs_part {
    TIDE__LOGS_ROWS,      /* The entries that have a value; empty if all do. */
    TIDE__LOGS_LENGTHS,   /* Suffices to compute the length of each value. */
    TIDE__LOGS_IDS,       /* Hexadecimal ids; only with templates. */
    TIDE__LOGS_TEXT,      /* The templates, or the values if there are none. */
    TIDE__LOGS_VARIABLES, /* All other variables; only with templates. */
    TIDE__LOGS_PARTS
};

/* The lines, the metadata values of one name, or the packed metadata without columns. */
struct tide__logs_column {
    struct tide_slice name; /* Empty for the lines and for packed metadata. */
    uint32_t count, bytes;  /* These are the number and the size of the values. */
    bool has_templates;
    /* A run of this many hexadecimal digits with a letter occurs only in ids. 0: it is unknown. */
    uint8_t id_part_digits;
    struct tide__logs_section sections[TIDE__LOGS_PARTS];
};

/* A field that some lines have (fields_private.h). */
struct tide__logs_field {
    struct tide_slice name;
    struct tide__logs_section section; /* Empty if it has no column. */
};

struct tide__logs_directory {
    struct tide_logs_run *runs;
    size_t run_count;
    struct tide__logs_section times;
    struct tide__logs_column lines;     /* Its count is that of the entries. */
    struct tide__logs_column *metadata; /* Sorted by name. */
    size_t metadata_count;
    struct tide__logs_section syntaxes; /* Empty if the chunk knows nothing about fields. */
    struct tide__logs_field *fields;
    size_t field_count;
    bool has_all_fields;
    struct tide_slice levels; /* Their counts (counts_private.h). May be empty. */
};

/* Returns the section of all that was written since `start`. */
struct tide__logs_section tide__logs_section_end(const struct tide_frame_writer *writer,
                                                 size_t start);
/* Appends the directory and the writer's sections to out. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__logs_chunk_write(const struct tide__logs_directory *directory,
                                                       struct tide_frame_writer *writer,
                                                       struct tide_buf *out);

/* A chunk that is being read. */
struct tide__logs_input {
    struct tide_frame_reader reader;
    struct tide_slice chunk; /* Without the pages of the pager. */
    struct tide_pager pager;
    size_t sections_offset;
    struct tide_diag *diag; /* The current call explains its errors here. */
    struct tide__logs_directory directory;
    const int64_t *times_ns; /* NULL until they are read. */
    const uint8_t *syntaxes; /* The same. */
};

/* Reads and checks the directory. Returns false if the reader has failed. */
bool tide__logs_directory_read(struct tide__logs_input *input);
/* Checks a section, and points the reader at it. Returns false if the reader has failed. */
bool tide__logs_section_open(struct tide__logs_input *input,
                             const struct tide__logs_section *section);
/* Checks that all of the section was read. Returns false if the reader has failed. */
static inline bool tide__logs_section_close(struct tide__logs_input *input)
{
    return tide_frame_expect(&input->reader, input->reader.section.rest.len == 0);
}

#endif
