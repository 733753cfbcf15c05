/* The decoded columns of the open chunk. */
#ifndef TIDE_TRACECHUNK_DECODER_PRIVATE_H
#define TIDE_TRACECHUNK_DECODER_PRIVATE_H

#include "chunk_private.h"

/* Text 0 is the empty one, and the others are numbered from 1 to `count`. */
struct tide__texts {
    struct tide_slice *texts;
    uint32_t count;
    uint32_t *rows; /* The number of each span's text. */
};

/* A column of attributes. Each text is a packed attribute, or in column 0 several. A plain chunk
 * has only that column. */
struct tide__column {
    struct tide_slice key, prefix;
    size_t start, end; /* Its offsets in the chunk. */
    bool is_open;
    struct tide_slice encoded; /* What is not decoded yet, once it is open. */
    struct tide_slice entries; /* The values as they are stored, once it is open. Empty
                                  for integers and in a plain chunk. */
    struct tide__texts values; /* Each array is NULL until it is decoded. */
};

/* The attributes of rows, put together again. */
struct tide__projection {
    bool is_ready;
    bool has_column[TIDE__COLUMNS_MAX];
    const struct tide__texts *only; /* If one column has the results as they are. */
    struct tide_slice *rows;        /* Otherwise the results so far; a NULL ptr for the others. */
    size_t bytes;                   /* These results have this size. */
};

struct tide__attributes {
    struct tide__column *columns;
    uint32_t count;
    size_t text_bytes;          /* The columns that are decoded have so much text. */
    struct tide__texts schemas; /* Its `rows` are NULL until they are decoded. */
    const struct tide_slice *keys;
    size_t key_count;
    struct tide__projection all, named;
    struct tide_coded_attributes coded; /* Zeroed until it is needed. */
};

/* In a typed chunk it stands for a group, and has one of the resources of its service. */
struct tide__operation {
    struct tide_slice name;
    uint32_t resource, scope;
    uint8_t kind, status;
};

/* The arrays are in the reader's arena, and are valid once their section is decoded. */
struct tide_traces_decoder {
    struct tide_frame_reader reader;
    struct tide_traces_table table;
    struct tide_trace_fragment *fragments;
    /* Each fragment has its first row here, and the number of spans follows. */
    uint32_t *first_rows;
    struct tide_slice first_page;
    struct tide_pager pager;
    /* Each section has its offset here, and that of the end follows. */
    size_t offsets[TIDE__SECTIONS + 1];
    unsigned decoded; /* A bit for each section. */

    struct tide__texts columns[TIDE__TEXT_SECTIONS];
    struct tide__attributes attributes;
    const struct tide_traces_resources *resource_table; /* NULL: the chunk is plain. */
    uint32_t *row_resources;
    /* These three are indexed from 1, like texts. */
    struct tide__operation *operations;
    const struct tide_span_resource **resources;
    struct tide_span_scope *scopes;
    uint32_t resource_count, scope_count;
    const int64_t *starts_ns, *durations_ns;
    const uint8_t *ids; /* Eight bytes for each span. */
    uint64_t *parents;
    bool *marks;    /* Room for the arrays of a match; NULL before the first. */
    uint32_t epoch; /* Counts the chunks. */

    struct tide_span *spans; /* These are the spans of the last trace, on the heap. */
    size_t span_capacity;
};

/* Sets the name, kind, status and scope of a span by its row. The operations are decoded. */
static inline void tide__operation_get(const struct tide_traces_decoder *d, struct tide_span *span)
{
    const struct tide__operation *operation =
        &d->operations[d->columns[TIDE__OPERATIONS].rows[span->row]];

    span->scope = &d->scopes[operation->scope];
    span->name = operation->name;
    span->kind = operation->kind;
    span->status = operation->status;
}

/* Points the reader at the bytes between two offsets. Returns false if it has failed. */
bool tide__bytes_open(struct tide_traces_decoder *decoder, size_t start, size_t end);
/* Decodes only starts_ns, unless that is done. */
void tide__starts_decode(struct tide_traces_decoder *decoder);
/* Sets the events, the links and the rest of a span by its row, if they are among `columns`. */
void tide__details_get(struct tide_traces_decoder *decoder, unsigned columns,
                       struct tide_span *span);
/* Decodes a section and those that it refers to, unless that is done. Returns false if the reader
 * has failed. */
bool tide__section_decode(struct tide_traces_decoder *decoder, enum tide__section section);
/* Returns the error of the reader, and describes it. */
enum tide_err tide__decoder_result(const struct tide_traces_decoder *decoder,
                                   struct tide_diag *diag);

/* ---- attributes_read.c. Those with a result return false if the reader has failed. ---- */

/* Lists the columns of attributes. For a plain chunk, its texts have been read. */
void tide__attributes_open(struct tide_traces_decoder *decoder);
/* These decode `entries` and values.count, also values.texts, and all of `values`, unless that is
 * done. */
bool tide__column_open(struct tide_traces_decoder *decoder, struct tide__column *column);
bool tide__column_texts(struct tide_traces_decoder *decoder, struct tide__column *column);
bool tide__column_rows(struct tide_traces_decoder *decoder, struct tide__column *column);
/* Returns NULL if column 0 has attributes, or if the reader has failed. */
const struct tide_coded_attributes *tide__attributes_coded(struct tide_traces_decoder *decoder);
/* Returns the projection of all attributes, or of the named ones, with its columns chosen. */
struct tide__projection *tide__projection_of(struct tide_traces_decoder *decoder, bool all);
/* Sets all attributes, or only the named ones, in the spans of `count` rows. */
void tide__attributes_get(struct tide_traces_decoder *decoder, bool all, size_t first_row,
                          size_t count, struct tide_span *spans);

/* ---- values.c. A place has distinct fields, which are numbered from 1. Not for TIDE_PLACE_SPAN.
 * ---- */

/* Decodes a place, and returns the number of its fields; 0 if the reader has failed. */
uint32_t tide__place_count(struct tide_traces_decoder *decoder, enum tide_attribute_place place);
struct tide_slice tide__place_field(const struct tide_traces_decoder *decoder,
                                    enum tide_attribute_place place, uint32_t number);

#endif
