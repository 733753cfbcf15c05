/* Unicode character properties, case conversion and quoting, with the results of Go's packages
 * unicode, strings and strconv. The data comes from libutf8proc and does not depend on the locale.
 * Version 2.8 has Unicode 15.0, as Go 1.21 to 1.25 do. All functions are pure. */
#ifndef TIDE_BASE_UNICODE_H
#define TIDE_BASE_UNICODE_H

#include "tide/base/utf8.h"

/* Returns whether a code point is a letter, mark, number, punctuation, symbol or the ASCII space,
 * as unicode.IsPrint() does. */
bool tide_rune_is_print(uint32_t rune);
/* Returns whether a code point is an upper-case, lower-case or title-case letter. */
bool tide_rune_is_cased(uint32_t rune);
/* Returns whether a code point is a letter, as unicode.IsLetter() does. */
bool tide_rune_is_letter(uint32_t rune);
/* Returns whether a code point is a letter, a combining mark or a decimal digit. */
bool tide_rune_is_alnum(uint32_t rune);
/* Returns the simple title-case mapping, as unicode.ToTitle() does. */
uint32_t tide_rune_to_title(uint32_t rune);

/* Append text in upper or lower case, as strings.ToUpper() and strings.ToLower() do: by the simple
 * mapping of each code point, with U+FFFD for each invalid byte. */
void tide_unicode_upper(struct tide_slice text, struct tide_buf *out);
void tide_unicode_lower(struct tide_slice text, struct tide_buf *out);

/* Append a Go string literal in double quotes, or a rune literal in single quotes, as
 * strconv.Quote() and strconv.QuoteRune() do. ascii_only: as their variants that end in ToASCII. */
void tide_unicode_quote(struct tide_slice text, bool ascii_only, struct tide_buf *out);
void tide_unicode_quote_rune(uint32_t rune, bool ascii_only, struct tide_buf *out);
/* Gets the value of a string literal, into arena. `quoted` includes its quotes; text in backticks
 * has no escapes. Errors: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_unicode_unquote(struct tide_slice quoted, struct tide_arena *arena, struct tide_slice *out);

#endif
