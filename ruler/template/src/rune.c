#include "rune_private.h"

#include <locale.h>
#include <pthread.h>
#include <wctype.h>

/* ---- UTF-8 ---- */

uint32_t tide__rune_get(struct tide_slice text, size_t *at)
{
    const uint8_t first = text.ptr[(*at)++];
    size_t more = first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3;
    uint32_t rune = first & (0x3fU >> more);

    if (first < 0x80)
        return first;
    if (more > text.len - *at ||
        !tide_slice_is_utf8((struct tide_slice){text.ptr + *at - 1, more + 1}))
        return TIDE__RUNE_ERROR;
    for (; more > 0; more--)
        rune = rune << 6 | (text.ptr[(*at)++] & 0x3fU);
    return rune;
}

size_t tide__rune_put(uint32_t rune, uint8_t to[4])
{
    static const uint8_t marks[] = {0, 0xc0, 0xe0, 0xf0};
    size_t more = rune < 0x80 ? 0 : rune < 0x800 ? 1 : rune < 0x10000 ? 2 : 3;

    to[0] = (uint8_t)(marks[more] | rune >> (6 * more));
    for (size_t i = 1; i <= more; i++)
        to[i] = (uint8_t)(0x80 | (rune >> (6 * (more - i)) & 0x3f));
    return more + 1;
}

void tide__rune_append(uint32_t rune, struct tide_buf *out)
{
    uint8_t bytes[4];

    tide_buf_add(out, bytes, tide__rune_put(rune, bytes));
}

bool tide__rune_is_valid(int64_t rune)
{
    return rune >= 0 && rune <= 0x10ffff && (rune < 0xd800 || rune > 0xdfff);
}

/* ---- Classes of characters ---- */

/* Static, because loading it takes longer than most templates. NULL if the system lacks it: then
 * only ASCII has letters. */
static locale_t utf8;

static void load_locale(void)
{
    utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
}

static bool has_locale(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, load_locale);
    return utf8 != (locale_t)0;
}

static bool is_in(uint32_t rune, const char *class)
{
    return has_locale() ? iswctype_l(rune, wctype_l(class, utf8), utf8) != 0
                        : iswctype(rune, wctype(class)) != 0;
}

static uint32_t to_upper(uint32_t rune)
{
    return has_locale() ? towupper_l(rune, utf8) : towupper(rune);
}

static uint32_t to_lower(uint32_t rune)
{
    return has_locale() ? towlower_l(rune, utf8) : towlower(rune);
}

static uint32_t to_title(uint32_t rune)
{
    return has_locale() ? towctrans_l(rune, wctrans_l("totitle", utf8), utf8) : towupper(rune);
}

bool tide__rune_is_printable(uint32_t rune)
{
    /* The C library also counts spaces, format characters and those for private use. */
    static const uint32_t hidden[][2] = {{0xa0, 0xa0},     {0xad, 0xad},       {0x600, 0x605},
                                         {0x61c, 0x61c},   {0x1680, 0x1680},   {0x180e, 0x180e},
                                         {0x2000, 0x200f}, {0x2028, 0x202f},   {0x205f, 0x206f},
                                         {0x3000, 0x3000}, {0xe000, 0xf8ff},   {0xfeff, 0xfeff},
                                         {0xfff9, 0xfffb}, {0xe0000, 0xe007f}, {0xf0000, 0x10ffff}};

    if (rune < 0x80)
        return rune >= ' ' && rune != 0x7f;
    for (size_t i = 0; i < sizeof(hidden) / sizeof(hidden[0]); i++)
        if (rune >= hidden[i][0] && rune <= hidden[i][1])
            return false;
    return is_in(rune, "print");
}

/* ---- Case ---- */

void tide__append_upper(struct tide_slice text, struct tide_buf *out)
{
    for (size_t at = 0; at < text.len;)
        tide__rune_append(to_upper(tide__rune_get(text, &at)), out);
}

void tide__append_lower(struct tide_slice text, struct tide_buf *out)
{
    for (size_t at = 0; at < text.len;)
        tide__rune_append(to_lower(tide__rune_get(text, &at)), out);
}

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
    const bool is_accent = rune >= 0x300 && rune <= 0x36f;
    const bool stands_alone = rune >= 0x3040 && rune <= 0x9fff;

    return rune == '_' || is_accent || (!stands_alone && is_in(rune, "alnum"));
}

void tide__append_title(struct tide_slice text, struct tide_buf *out)
{
    const uint32_t sharp_s = 0xdf;
    bool has_letter = false; /* The current word has had one with a case. */
    uint32_t before = ' ';

    for (size_t at = 0; at < text.len;) {
        const uint32_t rune = tide__rune_get(text, &at);
        const bool has_case = is_in(rune, "lower") || is_in(rune, "upper");

        if (has_letter || !has_case)
            tide__rune_append(rune, out);
        else if (rune == sharp_s)
            tide_buf_str(out, "Ss");
        else
            tide__rune_append(to_title(rune), out);
        if (has_case)
            has_letter = true;
        else if (joins_letters(rune) ? joins_letters(before) : !continues_word(rune))
            has_letter = false;
        before = rune;
    }
}
