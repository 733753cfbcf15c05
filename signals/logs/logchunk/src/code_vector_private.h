/* Vectors of the codes of a dictionary column. */
#ifndef TIDE_LOGCHUNK_CODE_VECTOR_PRIVATE_H
#define TIDE_LOGCHUNK_CODE_VECTOR_PRIVATE_H

#include "tide/base/slice.h"

/* Loops take so many entries at once, and end within the padding of their arrays. */
#define LANES 8u

typedef uint16_t code_vector __attribute__((vector_size(LANES * sizeof(uint16_t))));

static inline code_vector codes_load(const uint16_t *from)
{
    code_vector codes;

    memcpy(&codes, from, sizeof(codes));
    return codes;
}

static inline code_vector bytes_load(const uint8_t *from)
{
    uint8_t bytes __attribute__((vector_size(LANES)));

    memcpy(&bytes, from, sizeof(bytes));
    return __builtin_convertvector(bytes, code_vector);
}

static inline void codes_store(uint16_t *to, code_vector codes)
{
    memcpy(to, &codes, sizeof(codes));
}

#endif
