/* Base64 with padding. Source: RFC 4648, section 4. */
#ifndef TIDE_BASE_BASE64_H
#define TIDE_BASE_BASE64_H

#include "tide/base/slice.h"

/* Appends bytes as text. */
void tide_base64_encode(struct tide_slice bytes, struct tide_buf *out);
/* Decodes text of either alphabet, with or without padding, into arena. Errors: TIDE_ERR_INVALID;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_base64_decode(struct tide_slice text, struct tide_arena *arena,
                                                   struct tide_slice *out);
/* Returns the value of a digit, also of the URL-safe alphabet (section 5), or -1. */
int tide_base64_digit(uint32_t c);

#endif
