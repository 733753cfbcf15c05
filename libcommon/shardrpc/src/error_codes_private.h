/* Errors between processes, as numbers of push.Error in proto/push.proto. */
#ifndef TIDE_SHARDRPC_ERROR_CODES_PRIVATE_H
#define TIDE_SHARDRPC_ERROR_CODES_PRIVATE_H

#include "tide/base/slice.h"

/* Convert an error other than TIDE_OK to its number, and back. Unknown numbers become
 * TIDE_ERR_INTERNAL. */
uint32_t tide__wire_err_number(enum tide_err err);
enum tide_err tide__wire_err_of(uint64_t number);

/* Append and read that number as a uvarint. */
void tide__wire_err_add(struct tide_buf *out, enum tide_err err);
enum tide_err tide__wire_err_get(struct tide_reader *r);

#endif
