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
    uint32_t *first_rows; /* Of each fragment, and then the number of spans. */
    struct tide_slice sections[TIDE__SECTIONS];
    unsigned decoded; /* A bit for each section. */

    struct tide__texts columns[TIDE__TEXT_SECTIONS];
    /* These three are indexed from 1, like texts. */
    struct tide__operation *operations;
    struct tide_span_resource *resources;
    struct tide_span_scope *scopes;
    uint32_t resource_count, scope_count;
    const int64_t *starts_ns, *durations_ns;
    const uint8_t *ids; /* Eight bytes for each span. */
    uint64_t *parents;
    uint32_t *candidates; /* Room for the rows of a match; NULL before the first. */

    struct tide_span *spans; /* Of the last trace. On the heap. */
    size_t span_capacity;
};

/* Decodes a section unless it is decoded. Returns false if the reader has failed. */
bool tide__section_decode(struct tide_traces_decoder *decoder, enum tide__section section);
/* Returns the error of the reader, and describes it. */
enum tide_err tide__decoder_result(const struct tide_traces_decoder *decoder,
                                   struct tide_diag *diag);

#endif
