#include "tide/base/unicode.h"

#include <utf8proc.h>

/* libutf8proc maps it to U+1E9E, but in Unicode's data it has no simple upper-case mapping. */
#define SHARP_S 0xdfu

/* ---- Properties ---- */

/* The categories are numbered by class: letters, marks, numbers, punctuation, symbols, others. */
static bool is_in(uint32_t rune, utf8proc_category_t first, utf8proc_category_t last)
{
    const utf8proc_category_t category = utf8proc_category((utf8proc_int32_t)rune);

    return category >= first && category <= last;
}

bool tide_rune_is_print(uint32_t rune)
{
    if (rune < 0x80)
        return rune >= ' ' && rune != 0x7f;
    return is_in(rune, UTF8PROC_CATEGORY_LU, UTF8PROC_CATEGORY_SO);
}

bool tide_rune_is_cased(uint32_t rune)
{
    return is_in(rune, UTF8PROC_CATEGORY_LU, UTF8PROC_CATEGORY_LT);
}

bool tide_rune_is_letter(uint32_t rune)
{
    const utf8proc_category_t category = utf8proc_category((utf8proc_int32_t)rune);

    return category >= UTF8PROC_CATEGORY_LU && category <= UTF8PROC_CATEGORY_LO;
}

bool tide_rune_is_alnum(uint32_t rune)
{
    return is_in(rune, UTF8PROC_CATEGORY_LU, UTF8PROC_CATEGORY_ND);
}

/* ---- Case ---- */

static uint32_t map_case(utf8proc_int32_t (*mapping)(utf8proc_int32_t), uint32_t rune)
{
    return rune == SHARP_S ? rune : (uint32_t)mapping((utf8proc_int32_t)rune);
}

uint32_t tide_rune_to_title(uint32_t rune)
{
    return map_case(utf8proc_totitle, rune);
}

void tide_unicode_upper(struct tide_slice text, struct tide_buf *out)
{
    for (size_t at = 0; at < text.len;)
        tide_utf8_append(out, map_case(utf8proc_toupper, tide_utf8_decode(text, &at)));
}

void tide_unicode_lower(struct tide_slice text, struct tide_buf *out)
{
    for (size_t at = 0; at < text.len;)
        tide_utf8_append(out, map_case(utf8proc_tolower, tide_utf8_decode(text, &at)));
}

/* ---- Quoting ---- */

static void append_escaped(uint32_t rune, uint8_t quote, bool ascii_only, struct tide_buf *out)
{
    if (rune == quote || rune == '\\')
        tide_buf_printf(out, "\\%c", (int)rune);
    else if (tide_rune_is_print(rune) && (!ascii_only || rune < 0x80))
        tide_utf8_append(out, rune);
    else if (rune >= '\a' && rune <= '\r')
        tide_buf_printf(out, "\\%c", "abtnvfr"[rune - '\a']);
    else if (rune < 0x80)
        tide_buf_printf(out, "\\x%02x", rune);
    else
        tide_buf_printf(out, rune < 0x10000 ? "\\u%04x" : "\\U%08x", rune);
}

void tide_unicode_quote(struct tide_slice text, bool ascii_only, struct tide_buf *out)
{
    tide_buf_byte(out, '"');
    for (size_t at = 0; at < text.len;) {
        const size_t start = at;
        const uint32_t rune = tide_utf8_decode(text, &at);

        if (rune == TIDE_RUNE_ERROR && at == start + 1)
            tide_buf_printf(out, "\\x%02x", text.ptr[start]);
        else
            append_escaped(rune, '"', ascii_only, out);
    }
    tide_buf_byte(out, '"');
}

void tide_unicode_quote_rune(uint32_t rune, bool ascii_only, struct tide_buf *out)
{
    tide_buf_byte(out, '\'');
    append_escaped(tide_rune_is_valid(rune) ? rune : TIDE_RUNE_ERROR, '\'', ascii_only, out);
    tide_buf_byte(out, '\'');
}
