/* Base64 with padding. Source: RFC 4648, section 4. */
#ifndef TIDE_BASE_BASE64_H
#define TIDE_BASE_BASE64_H

#include "tide/base/slice.h"

/* Appends bytes as text. */
void tide_base64_encode(struct tide_slice bytes, struct tide_buf *out);

#endif
