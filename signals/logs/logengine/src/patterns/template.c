/* Makes the template of a line, and compares templates.
 *
 * A line consists of words and the delimiters between them. A word is a variable if it has a digit,
 * is long, or has bytes that a pattern cannot have. The template has <_> in its place:
 *
 *   line       level=info user=u17 msg="took 12ms"
 *   template   level=info user=<_> msg="took <_>"
 *
 * Users pass a template to the filter |>, so the line must match it. That filter ends a <_> at the
 * first occurrence of the text behind it. That is the right one, because this text begins with a
 * delimiter that the replaced word cannot contain. */
#include "patterns_private.h"

#include "tide/base/text.h"

#define WILDCARD TIDE_SLICE("<_>")
/* A longer word is a variable, and a longer run of delimiters ends the template. */
#define TOKEN_BYTES_MAX 48u

enum {
    DELIMITER = 1,
    JOINER = 2,   /* A delimiter, except behind a variable: a time or a path is one word. */
    VARIABLE = 4, /* Digits, and what a pattern in a query cannot have as text. */
};

static const uint8_t classes[256] = {
    [' '] = DELIMITER, ['\t'] = DELIMITER, ['\n'] = DELIMITER, ['\r'] = DELIMITER,
    ['"'] = DELIMITER, ['\''] = DELIMITER, [','] = DELIMITER,  [';'] = DELIMITER,
    ['='] = DELIMITER, ['('] = DELIMITER,  [')'] = DELIMITER,  ['['] = DELIMITER,
    [']'] = DELIMITER, ['{'] = DELIMITER,  ['}'] = DELIMITER,  ['|'] = DELIMITER,
    ['&'] = DELIMITER, ['?'] = DELIMITER,  [':'] = JOINER,     ['/'] = JOINER,
    ['0'] = VARIABLE,  ['1'] = VARIABLE,   ['2'] = VARIABLE,   ['3'] = VARIABLE,
    ['4'] = VARIABLE,  ['5'] = VARIABLE,   ['6'] = VARIABLE,   ['7'] = VARIABLE,
    ['8'] = VARIABLE,  ['9'] = VARIABLE,   ['<'] = VARIABLE,   ['`'] = VARIABLE,
    [0] = VARIABLE};

static inline struct tide_slice take(struct tide_slice *rest, size_t len)
{
    const struct tide_slice taken = {rest->ptr, len};

    *rest = tide_slice_from(*rest, len);
    return taken;
}

static inline struct tide_slice take_delimiters(struct tide_slice *rest)
{
    size_t len = 0;

    while (len < rest->len && len < TOKEN_BYTES_MAX &&
           (classes[rest->ptr[len]] & (DELIMITER | JOINER)) != 0)
        len++;
    return take(rest, len);
}

/* Returns WILDCARD for a variable. */
static inline struct tide_slice take_word(struct tide_slice *rest)
{
    unsigned seen = 0, bits = 0;
    size_t len = 0;

    for (; len < rest->len && (classes[rest->ptr[len]] & (DELIMITER | JOINER)) == 0; len++) {
        seen |= classes[rest->ptr[len]];
        bits |= rest->ptr[len];
    }
    if (seen == 0 && len <= TOKEN_BYTES_MAX &&
        (bits < 0x80 || tide_slice_is_utf8((struct tide_slice){rest->ptr, len})))
        return take(rest, len);
    while (len < rest->len && classes[rest->ptr[len]] != DELIMITER)
        len++;
    (void)take(rest, len);
    return WILDCARD;
}

size_t tide__template_of(struct tide_slice line, size_t words_max, struct tide_buf *out)
{
    const uint8_t *copied = line.ptr; /* Text is copied only when a variable ends it. */
    size_t words = 0;

    tide_buf_reset(out);
    while (line.len > 0) {
        const bool is_cut = take_delimiters(&line).len == TOKEN_BYTES_MAX || words == words_max;
        const uint8_t *start = line.ptr;

        if (line.len == 0)
            break;
        words += !is_cut;
        if (is_cut)
            (void)take(&line, line.len);
        else if (take_word(&line).ptr == start)
            continue;
        tide_buf_add(out, copied, (size_t)(start - copied));
        tide_buf_slice(out, WILDCARD);
        copied = line.ptr;
    }
    if (copied != line.ptr)
        tide_buf_add(out, copied, (size_t)(line.ptr - copied));
    return words;
}

/* Delimiters and the keys of fields must be equal, and so must two thirds of the other words. */
bool tide__templates_join(struct tide_slice a, struct tide_slice b,
                          struct tide__wildcards *wildcards)
{
    struct tide__wildcards joined = *wildcards;
    size_t equal = 0, different = 0;

    for (size_t i = 0; i <= TIDE__TEMPLATE_WORDS_MAX && (a.len > 0 || b.len > 0); i++) {
        struct tide_slice x, y;
        bool is_key;

        if (!tide_slice_eq(take_delimiters(&a), take_delimiters(&b)))
            return false;
        x = take_word(&a);
        y = take_word(&b);
        is_key = tide_slice_starts(a, TIDE_SLICE("=")) || tide_slice_starts(a, TIDE_SLICE("\":"));
        if (tide_slice_eq(x, y)) {
            equal += !is_key && x.len > 0 && !tide_slice_eq(x, WILDCARD);
        } else if (is_key || x.len == 0 || y.len == 0) {
            return false;
        } else {
            joined.at[i] = true;
            different++;
        }
    }
    if (equal < 2 * different)
        return false;
    *wildcards = joined;
    return true;
}

void tide__template_print(struct tide_slice text, const struct tide__wildcards *wildcards,
                          struct tide_buf *out)
{
    tide_buf_reset(out);
    for (size_t i = 0; i <= TIDE__TEMPLATE_WORDS_MAX && text.len > 0; i++) {
        struct tide_slice word;

        tide_buf_slice(out, take_delimiters(&text));
        word = take_word(&text);
        tide_buf_slice(out, wildcards->at[i] ? WILDCARD : word);
    }
}
