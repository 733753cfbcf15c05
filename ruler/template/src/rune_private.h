/* Single characters in UTF-8. */
#ifndef TIDE_TEMPLATE_RUNE_PRIVATE_H
#define TIDE_TEMPLATE_RUNE_PRIVATE_H

#include "tide/base/slice.h"

/* Stands for a byte that is not valid UTF-8. */
#define TIDE__RUNE_ERROR 0xfffdu

/* Returns the character at *at, which must be in the text, and moves *at behind it. If the text is
 * not valid UTF-8 there, returns TIDE__RUNE_ERROR and moves by one byte. */
uint32_t tide__rune_get(struct tide_slice text, size_t *at);
/* Writes a character, and returns its length. */
size_t tide__rune_put(uint32_t rune, uint8_t to[4]);
void tide__rune_append(uint32_t rune, struct tide_buf *out);
/* Returns whether a number is a character: a code point that is no surrogate. */
bool tide__rune_is_valid(int64_t rune);
/* Returns whether a character is visible or the space, as Go's unicode.IsPrint() does. */
bool tide__rune_is_printable(uint32_t rune);

/* Append a text in upper case, in lower case, or with the first letter of each word in title case.
 */
void tide__append_upper(struct tide_slice text, struct tide_buf *out);
void tide__append_lower(struct tide_slice text, struct tide_buf *out);
void tide__append_title(struct tide_slice text, struct tide_buf *out);

#endif
