/* Compression of messages with LZ4, where that pays. */
#ifndef TIDE_SHARDRPC_LZ4_COMPRESSION_PRIVATE_H
#define TIDE_SHARDRPC_LZ4_COMPRESSION_PRIVATE_H

#include "tide/base/slice.h"

/* Replaces message by mark, its length and its LZ4 block if that is shorter than 7/8 of it.
 * Otherwise, or if there is no memory, message does not change. */
void tide__compress(struct tide_buf *message, uint8_t mark);
/* Returns whether compressing a message takes less time than sending it as it is: always if it is
 * short, otherwise if a part from its middle shrinks to half. Values of series rarely do. */
bool tide__is_compressible(struct tide_slice message);
/* Restores a message that begins with mark; others do not change. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__decompress(struct tide_buf *message, uint8_t mark);

#endif
