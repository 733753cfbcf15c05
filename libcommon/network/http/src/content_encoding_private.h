/* Chooses the encoding of compressed responses, and compresses them. */
#ifndef TIDE_HTTP_CONTENT_ENCODING_PRIVATE_H
#define TIDE_HTTP_CONTENT_ENCODING_PRIVATE_H

#include "tide/base/slice.h"

enum tide__http_coding { TIDE__HTTP_IDENTITY, TIDE__HTTP_GZIP, TIDE__HTTP_ZSTD };

/* Returns the name for the header, such as "gzip", or NULL for identity. */
const char *tide__http_coding_name(enum tide__http_coding coding);
/* Returns the client's preferred encoding from its Accept-Encoding header (RFC 9110, section
 * 12.5.3). If several are equally welcome, gzip is chosen, because its encoder is the fastest
 * here. */
enum tide__http_coding tide__http_coding_of(struct tide_slice accept);

struct tide__http_encoder;

/* Creates an encoder for gzip or zstd. Returns NULL if there is no memory. */
struct tide__http_encoder *tide__http_encoder_new(enum tide__http_coding coding);
void tide__http_encoder_free(struct tide__http_encoder *encoder); /* NULL is allowed. */
/* Compresses bytes and appends the result to out. The encoder may hold output back until later.
 * last: also writes the end of the stream. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__http_encode(struct tide__http_encoder *encoder,
                                                  struct tide_slice bytes, bool last,
                                                  struct tide_buf *out);

#endif
