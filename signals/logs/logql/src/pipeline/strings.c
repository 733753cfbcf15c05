/* Strings in double quotes, as JSON and logfmt write them. */
#include "match/byte_vector_private.h"
#include "pipeline_private.h"

#include "tide/base/hex.h"
#include "tide/base/text.h"
#include "tide/base/utf8.h"

/* Returns the address of the next quote or backslash, or `end`. Adds to *high the highest bits of
 * the bytes before it, and perhaps of a few more. */
static inline const uint8_t *find_special(const uint8_t *at, const uint8_t *end, uint32_t *high)
{
    for (; end - at >= TIDE__LANES; at += TIDE__LANES) {
        const tide__bytes bytes = tide__bytes_load(at);
        const uint32_t mask = tide__bytes_mask((bytes == '"') | (bytes == '\\'));

        *high |= tide__bytes_mask(bytes);
        if (mask != 0)
            return at + __builtin_ctz(mask);
    }
    for (; at < end && *at != '"' && *at != '\\'; at++)
        *high |= *at & 0x80u;
    return at;
}

const uint8_t *tide__string_scan(const uint8_t *at, const uint8_t *end, struct tide__string *out)
{
    const uint8_t *start = at;
    bool has_escapes = false;
    uint32_t high = 0;

    for (;; at += 2) {
        at = find_special(at, end, &high);
        if (at < end && *at == '"')
            break;
        if (end - at < 2)
            return NULL;
        has_escapes = true;
        high |= at[1] == 'u' || at[1] >= 0x80;
    }
    *out = (struct tide__string){{start, (size_t)(at - start)}, has_escapes, high == 0};
    return at + 1;
}

/* Reads `\uXXXX`. Returns a number above 0xffff if the text begins otherwise. */
static uint32_t code_unit(struct tide_slice text)
{
    uint64_t unit;

    return text.len >= 6 && text.ptr[0] == '\\' && text.ptr[1] == 'u' &&
                   tide_hex_parse_u64((struct tide_slice){text.ptr + 2, 4}, &unit)
               ? (uint32_t)unit
               : UINT32_MAX;
}

/* Reads the escape that a text begins with. Returns its length, or 0 if it is invalid. */
static size_t read_escape(struct tide_slice text, uint32_t *rune)
{
    static const char names[] = "nt\"\\/r'bf", values[] = "\n\t\"\\/\r'\b\f";
    const char *name = memchr(names, text.ptr[1], sizeof(names) - 1);
    uint32_t low;

    if (name != NULL) {
        *rune = (uint8_t)values[name - names];
        return 2;
    }
    *rune = code_unit(text);
    if (*rune > 0xffff)
        return 0;
    low = code_unit(tide_slice_from(text, 6));
    if (*rune >> 10 != 0xd800 >> 10 || low >> 10 != 0xdc00 >> 10)
        return 6;
    *rune = 0x10000 + ((*rune & 0x3ff) << 10 | (low & 0x3ff));
    return 12;
}

bool tide__string_unescape(struct tide_logql_runner *r, const struct tide__string *string,
                           struct tide_slice *out)
{
    struct tide_slice rest = string->text;
    uint8_t *made =
        string->has_escapes ? tide__runner_alloc(r, rest.len + TIDE_UTF8_BYTES_MAX) : NULL;
    size_t len = 0;

    *out = rest;
    if (made == NULL)
        return true;
    for (;;) {
        const uint8_t *escape = memchr(rest.ptr, '\\', rest.len);
        size_t used = escape == NULL ? rest.len : (size_t)(escape - rest.ptr);
        uint32_t rune;

        memcpy(made + len, rest.ptr, used);
        len += used;
        if (escape == NULL)
            break;
        rest = tide_slice_from(rest, used);
        used = read_escape(rest, &rune);
        if (used == 0)
            return false;
        len += tide_utf8_encode(rune, made + len);
        rest = tide_slice_from(rest, used);
    }
    *out = (struct tide_slice){made, len};
    return true;
}

struct tide_slice tide__string_clean(struct tide_logql_runner *r, struct tide_slice text)
{
    uint8_t *made;
    size_t len = 0;

    if (tide_slice_is_utf8(text) && tide_slice_find(text, TIDE_SLICE("\ufffd")) == SIZE_MAX)
        return text;
    made = tide__runner_alloc(r, text.len + TIDE_UTF8_BYTES_MAX);
    for (size_t at = 0; made != NULL && at < text.len;) {
        const uint32_t rune = tide_utf8_decode(text, &at);

        len += tide_utf8_encode(rune == TIDE_RUNE_ERROR ? ' ' : rune, made + len);
    }
    return made == NULL ? text : (struct tide_slice){made, len};
}
