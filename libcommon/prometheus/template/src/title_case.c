/* The template function `title`. */
#include "exec_private.h"

#include "tide/base/unicode.h"

/* Returns whether one such character between letters belongs to their word, as in "it's" and
 * "example.org". Source: Unicode Standard Annex 29, MidLetter, MidNumLet and Single_Quote. */
static bool joins_letters(uint32_t rune)
{
    return rune == '.' || rune == ':' || rune == '\'' || rune == 0xb7 || rune == 0x2018 ||
           rune == 0x2019 || rune == 0x2024 || rune == 0x2027;
}

/* Returns whether a character without case continues a word. Ideographs and Hiragana do not. */
static bool continues_word(uint32_t rune)
{
    const bool stands_alone = rune >= 0x3040 && rune <= 0x9fff;

    return rune == '_' || (!stands_alone && tide_rune_is_alnum(rune));
}

void tide__append_title(struct tide_slice text, struct tide_buf *out)
{
    const uint32_t sharp_s = 0xdf;
    bool has_letter = false; /* The current word has had one with a case. */
    uint32_t before = ' ';

    for (size_t at = 0; at < text.len;) {
        const uint32_t rune = tide_utf8_decode(text, &at);
        const bool has_case = tide_rune_is_cased(rune);

        if (has_letter || !has_case)
            tide_utf8_append(out, rune);
        else if (rune == sharp_s)
            tide_buf_str(out, "Ss");
        else
            tide_utf8_append(out, tide_rune_to_title(rune));
        if (has_case)
            has_letter = true;
        else if (joins_letters(rune) ? joins_letters(before) : !continues_word(rune))
            has_letter = false;
        before = rune;
    }
}
