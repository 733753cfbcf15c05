/* The body of a target's response: first while it arrives, and then while it is parsed.
 *
 * A body is parsed only when all of it has arrived, so that a slow target holds no parser. Until
 * then a large one is kept compressed. The parser then sees it through a small window. */
#ifndef TIDE_SCRAPER_RESPONSE_PRIVATE_H
#define TIDE_SCRAPER_RESPONSE_PRIVATE_H

#include "append_private.h"

#include "tide/codec/decompressor.h"

/* A zeroed one is empty. */
struct tide__scrape_response {
    struct tide_buf frames; /* The start of a large plain body, as zstd frames. */
    struct tide_buf bytes;  /* The rest, as it has arrived. */
    uint64_t received_bytes;
    enum tide_write_encoding encoding; /* That of the header Content-Encoding. */
};

/* Returns the memory that a response takes. */
static inline size_t tide__scrape_response_bytes(const struct tide__scrape_response *r)
{
    return r->frames.len + r->bytes.len;
}

/* Appends bytes that have arrived. A plain body is compressed once it exceeds plain_bytes_max.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__scrape_response_add(struct tide__scrape_response *r,
                                                          struct tide_slice bytes,
                                                          size_t plain_bytes_max);
/* Is called when all bytes have arrived. Errors: TIDE_ERR_INVALID with diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__scrape_response_complete(struct tide__scrape_response *r,
                                                               enum tide_write_encoding encoding,
                                                               struct tide_diag *diag);
void tide__scrape_response_deinit(struct tide__scrape_response *r);

/* Reports that a body exceeds the body_size_limit of its job. Returns TIDE_ERR_TOO_LARGE. */
enum tide_err tide__scrape_response_too_large(uint64_t bytes_max, struct tide_diag *diag);

/* A zeroed one is ready. It keeps its window for the next response. */
struct tide__response_reader {
    struct tide__body body; /* For the appender. The caller sets its `check` and `context`. */
    struct tide_decompressor *decompressor;
    struct tide_buf window;
    uint64_t read_bytes; /* How much of the plain body was in the window so far. */
    uint64_t bytes_max;  /* 0: no limit. */
};

/* Makes the start of a response the reader's body. The caller calls tide__scrape_response_close(),
 * also after an error. Errors with diag, also of the body's read_more(): TIDE_ERR_INVALID;
 * TIDE_ERR_TOO_LARGE, the plain body exceeds bytes_max unless that is 0; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__scrape_response_open(const struct tide__scrape_response *r,
                                                           uint64_t bytes_max,
                                                           struct tide__response_reader *reader,
                                                           struct tide_diag *diag);
void tide__scrape_response_close(struct tide__response_reader *reader);

#endif
