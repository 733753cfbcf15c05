/* Errors between processes, as numbers of push.Error in proto/push.proto. */
#ifndef TIDE_SHARDRPC_ERROR_CODES_PRIVATE_H
#define TIDE_SHARDRPC_ERROR_CODES_PRIVATE_H

#include "tide/base/slice.h"

/* Convert an error other than TIDE_OK to its number, and back. Unknown numbers become
 * TIDE_ERR_INTERNAL. */
uint32_t tide__error_code(enum tide_err err);
enum tide_err tide__error_of_code(uint64_t number);

/* Append and read that number as a uvarint. */
void tide__error_code_append(struct tide_buf *out, enum tide_err err);
enum tide_err tide__error_code_read(struct tide_reader *r);

#endif
