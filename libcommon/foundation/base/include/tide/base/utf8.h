/* UTF-8 (RFC 3629), one code point at a time, with the semantics of Go's unicode/utf8. slice.h
 * validates and truncates whole strings. All functions are pure. */
#ifndef TIDE_BASE_UTF8_H
#define TIDE_BASE_UTF8_H

#include "tide/base/slice.h"

/* U+FFFD, which stands for an invalid byte or code point. */
#define TIDE_RUNE_ERROR 0xfffdu
#define TIDE_UTF8_BYTES_MAX 4

/* Returns whether a number is a Unicode scalar value: a code point that is not a surrogate. */
static inline bool tide_rune_is_valid(int64_t rune)
{
    return rune >= 0 && rune <= 0x10ffff && (rune < 0xd800 || rune > 0xdfff);
}

/* Returns whether a byte is the second, third or fourth one of a sequence. */
static inline bool tide_utf8_is_continuation(uint8_t byte)
{
    return (byte & 0xc0) == 0x80;
}

/* Returns the length of the sequence at the start of a non-empty text, or 0 if it is invalid. */
size_t tide_utf8_sequence_len(struct tide_slice text);
/* Returns the code point at offset *at, which must be below text.len, and advances *at past it. For
 * an invalid sequence, returns TIDE_RUNE_ERROR and advances by one byte. */
uint32_t tide_utf8_decode(struct tide_slice text, size_t *at);
/* Encodes a code point, or TIDE_RUNE_ERROR if it is not valid, and returns the length. */
size_t tide_utf8_encode(uint32_t rune, uint8_t out[TIDE_UTF8_BYTES_MAX]);
/* Does the same, and appends the result. */
void tide_utf8_append(struct tide_buf *out, uint32_t rune);
/* Returns the number of code points in valid UTF-8. */
size_t tide_utf8_count(struct tide_slice text);

#endif
