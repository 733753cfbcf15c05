/* The messages of "/tide.Files/Fetch": proto/push.proto has those that begin a stream. Layout:
 * docs/format/fetch-rpc.md. Pure. */
#ifndef TIDE_SHARDRPC_FILE_TRANSFER_WIRE_PRIVATE_H
#define TIDE_SHARDRPC_FILE_TRANSFER_WIRE_PRIVATE_H

#include "tide/shardrpc/fetch.h"

struct tide__fetch_request {
    uint32_t shard;
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1];
    uint64_t offset; /* Offset of the first byte to send. */
};

void tide__fetch_request_write(struct tide_buf *out, const struct tide__fetch_request *request);
/* Write and read a request. Errors: TIDE_ERR_CORRUPT, also if the name is not allowed;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__fetch_request_read(struct tide_slice bytes,
                                                         struct tide__fetch_request *out);

/* Write and read the first response: the size of the file. Errors: TIDE_ERR_CORRUPT;
 * TIDE_ERR_UNSUPPORTED, the pieces have another format; TIDE_ERR_NO_MEMORY. */
void tide__fetch_size_write(struct tide_buf *out, uint64_t size);
TIDE_CHECK_RESULT enum tide_err tide__fetch_size_read(struct tide_slice bytes, uint64_t *size);

/* Write one of the other responses, a piece of the file. begin returns where the caller must put
 * len bytes, or NULL if there is no memory. end completes the response. */
uint8_t *tide__fetch_piece_begin(struct tide_buf *out, size_t len);
void tide__fetch_piece_end(struct tide_buf *out, uint64_t offset, size_t len);
/* Reads a piece, which borrows from bytes. Errors: TIDE_ERR_CORRUPT, also if the checksum is wrong.
 */
TIDE_CHECK_RESULT enum tide_err tide__fetch_piece_read(struct tide_slice bytes, uint64_t *offset,
                                                       struct tide_slice *piece);

#endif
