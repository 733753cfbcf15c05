/* Parses request heads and chunked bodies. Uses no socket, clock or lock.
 * Whatever two implementations could understand differently is refused, because a proxy in front of
 * this server may be the other one (RFC 9112, section 11.2). */
#ifndef TIDE_HTTP_PARSE_PRIVATE_H
#define TIDE_HTTP_PARSE_PRIVATE_H

#include "tide/base/slice.h"

/* The parsed head of a request. Slices borrow from its text. */
struct tide__http_head {
    struct tide_slice method;
    struct tide_slice target;
    struct tide_slice fields; /* All header lines, already checked, for tide__http_field_next(). */
    /* HTTP/1.0: no chunked encoding, and connections end after a response by default. */
    bool is_1_0;
    bool keeps_alive;      /* The client wants to reuse the connection. */
    bool expects_continue; /* The client waits for "100 Continue" before it sends the body. */
    bool is_chunked;
    bool lacks_length;   /* It has neither Content-Length nor Transfer-Encoding. */
    uint64_t body_bytes; /* Content-Length; 0 if there is none, UINT64_MAX if it is too large. */
};

/* Returns the length of the head at the beginning of bytes, including its empty line, or 0 if it is
 * incomplete. *seen must be 0 at first; it remembers how far the bytes were searched. */
size_t tide__http_head_end(struct tide_slice bytes, size_t *seen);

/* Parses a complete head. Returns 0, or the HTTP status of an error, with the reason in diag. After
 * an error the connection must be closed, because it is not known where the next request begins. */
int tide__http_head_parse(struct tide_slice text, struct tide__http_head *out,
                          struct tide_diag *diag);

/* Takes the next header from *fields. Returns false if there are none left. */
bool tide__http_field_next(struct tide_slice *fields, struct tide_slice *name,
                           struct tide_slice *value);

/* Takes the next item from a list, without the blanks around it. */
struct tide_slice tide__http_list_next(struct tide_slice *list, uint8_t separator);

/* ---- Chunked bodies ---- */

enum tide__http_chunk_state {
    TIDE__CHUNK_SIZE_FIRST, /* 0, the initial state. */
    TIDE__CHUNK_SIZE,
    TIDE__CHUNK_SIZE_BLANK,
    TIDE__CHUNK_EXTENSION,
    TIDE__CHUNK_SIZE_END,
    TIDE__CHUNK_DATA,
    TIDE__CHUNK_DATA_CR,
    TIDE__CHUNK_DATA_END,
    TIDE__CHUNK_TRAILER_FIRST,
    TIDE__CHUNK_TRAILER,
    TIDE__CHUNK_TRAILER_END,
    TIDE__CHUNK_LAST_END
};

struct tide__http_chunks {
    enum tide__http_chunk_state state;
    uint32_t digits;   /* Digits of the current size so far. */
    uint32_t overhead; /* Bytes of extensions or trailers so far. */
    uint64_t left;     /* Bytes of the current chunk that are still to come. */
};

enum tide__http_chunk_result {
    TIDE__HTTP_CHUNK_MORE, /* All bytes were used; more are needed. */
    TIDE__HTTP_CHUNK_DATA, /* *data is a part of the body. */
    TIDE__HTTP_CHUNK_END,  /* The body is complete. The next request follows. */
    TIDE__HTTP_CHUNK_BAD
};

/* Reads up to the next part of the body. *used is set to the number of bytes processed. */
enum tide__http_chunk_result tide__http_chunks_next(struct tide__http_chunks *chunks,
                                                    struct tide_slice bytes, size_t *used,
                                                    struct tide_slice *data);

#endif
