/* Classes of ASCII characters. Unlike those of <ctype.h>, they are inline and ignore the locale.
 * c is a byte or a code point. */
#ifndef TIDE_BASE_ASCII_H
#define TIDE_BASE_ASCII_H

#include "tide/base/slice.h"

static inline bool tide_is_digit(uint32_t c)
{
    return c - '0' < 10;
}

static inline bool tide_is_alpha(uint32_t c)
{
    return (c | 0x20) - 'a' < 26;
}

static inline bool tide_is_alnum(uint32_t c)
{
    return tide_is_alpha(c) || tide_is_digit(c);
}

/* The class \w of regular expressions. */
static inline bool tide_is_word_char(uint32_t c)
{
    return tide_is_alnum(c) || c == '_';
}

static inline bool tide_is_blank(uint32_t c)
{
    return c == ' ' || c == '\t';
}

/* White space as in JSON, without form feed and vertical tab. */
static inline bool tide_is_space(uint32_t c)
{
    return c <= ' ' && (tide_is_blank(c) || c == '\n' || c == '\r');
}

/* NUL is in no set. */
static inline bool tide_is_one_of(uint8_t c, const char *set)
{
    return c != 0 && strchr(set, c) != NULL;
}

/* Returns whether name matches [a-zA-Z_][a-zA-Z0-9_]*, as label names without quotes do. With
 * `colons`, a colon counts as a letter, as in metric names. */
static inline bool tide_is_identifier(struct tide_slice name, bool colons)
{
    for (size_t i = 0; i < name.len; i++)
        if (!tide_is_word_char(name.ptr[i]) && !(colons && name.ptr[i] == ':'))
            return false;
    return name.len > 0 && !tide_is_digit(name.ptr[0]);
}

/* These two compare texts and ignore the case of ASCII letters. */
static inline bool tide_equal_fold(struct tide_slice a, struct tide_slice b)
{
    if (a.len != b.len)
        return false;
    for (size_t i = 0; i < a.len; i++)
        if (a.ptr[i] != b.ptr[i] && !((a.ptr[i] ^ b.ptr[i]) == 0x20 && tide_is_alpha(a.ptr[i])))
            return false;
    return true;
}

static inline bool tide_equal_fold_str(struct tide_slice a, const char *b)
{
    return tide_equal_fold(a, (struct tide_slice){(const uint8_t *)b, strlen(b)});
}

#endif
