#ifndef TIDE_CODEC_SNAPPY_PRIVATE_H
#define TIDE_CODEC_SNAPPY_PRIVATE_H

#include "tide/base/slice.h"

/* Decodes the elements of a Snappy block, which follow its length. Returns whether they are valid
 * and fill out exactly. After false, out may have anything. */
bool tide__snappy_decode(struct tide_slice elements, uint8_t *out, size_t len);

#endif
