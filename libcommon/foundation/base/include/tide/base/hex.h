/* Hexadecimal text. All functions are pure. */
#ifndef TIDE_BASE_HEX_H
#define TIDE_BASE_HEX_H

#include "tide/base/slice.h"

/* Returns the value of a hexadecimal digit in either case, or -1 for any other character. */
static inline int tide_hex_digit(uint32_t c)
{
    if (c >= '0' && c <= '9')
        return (int)(c - '0');
    c |= 'a' - 'A';
    return c >= 'a' && c <= 'f' ? (int)(c - 'a') + 10 : -1;
}

/* Writes two lower-case digits for each of len bytes, then a NUL: 2 * len + 1 bytes. Returns text.
 */
char *tide_hex_encode(const void *bytes, size_t len, char *text);
/* Decodes exactly len bytes. Returns false, with out undefined, unless text consists of 2 * len
 * digits in either case. */
bool tide_hex_decode(struct tide_slice text, void *out, size_t len);
/* Parses a number of 1 to 16 digits in either case. Returns false for any other text. */
bool tide_hex_parse_u64(struct tide_slice text, uint64_t *out);

#endif
