/* Reads string literals, with the escapes of Go. */
#include "tide/base/unicode.h"

#include "tide/base/hex.h"

/* Parses the escape sequence after a backslash. Returns its length, or 0 if it is invalid. \x and
 * octal escapes give a byte, \u and \U a code point. */
static size_t unescape(struct tide_slice s, uint32_t *value, bool *is_byte)
{
    static const char names[] = "abtnvfr";
    const char *name;
    size_t digits;
    size_t skip = 1;
    uint32_t base = 16;

    *is_byte = false;
    if (s.len == 0)
        return 0;
    name = s.ptr[0] == '\0' ? NULL : strchr(names, s.ptr[0]);
    if (name != NULL) {
        *value = 7 + (uint32_t)(name - names);
        return 1;
    }
    switch (s.ptr[0]) {
    case 'x':
        digits = 2;
        *is_byte = true;
        break;
    case 'u':
        digits = 4;
        break;
    case 'U':
        digits = 8;
        break;
    case '\\':
    case '"':
    case '\'':
        *value = s.ptr[0];
        return 1;
    default:
        digits = 3;
        base = 8;
        skip = 0;
        *is_byte = true;
        break;
    }
    if (s.len < skip + digits)
        return 0;
    *value = 0;
    for (size_t i = skip; i < skip + digits; i++) {
        uint32_t digit = (uint32_t)tide_hex_digit(s.ptr[i]);

        if (digit >= base || *value > 0x10ffff)
            return 0;
        *value = *value * base + digit;
    }
    if (*value > (*is_byte ? 0xffu : 0x10ffffu) || (*value >= 0xd800 && *value <= 0xdfff))
        return 0;
    return skip + digits;
}

enum tide_err tide_unicode_unquote(struct tide_slice quoted, struct tide_arena *arena,
                                   struct tide_slice *out)
{
    struct tide_slice s;
    uint8_t *bytes;
    size_t len = 0;

    if (quoted.len < 2 || quoted.ptr[0] != quoted.ptr[quoted.len - 1])
        return TIDE_ERR_INVALID;
    s = (struct tide_slice){quoted.ptr + 1, quoted.len - 2};
    /* An escape sequence is never shorter than its value. */
    bytes = tide_arena_alloc(arena, s.len > 0 ? s.len : 1);
    if (bytes == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (s.len > 0) {
        size_t step = 1;

        if (s.ptr[0] == '\\' && quoted.ptr[0] != '`') {
            struct tide_slice rest = {s.ptr + 1, s.len - 1};
            uint32_t value;
            bool is_byte;
            size_t escape = unescape(rest, &value, &is_byte);

            if (escape == 0)
                return TIDE_ERR_INVALID;
            step += escape;
            if (is_byte)
                bytes[len++] = (uint8_t)value;
            else
                len += tide_utf8_encode(value, bytes + len);
        } else {
            bytes[len++] = s.ptr[0];
        }
        s.ptr += step;
        s.len -= step;
    }
    *out = (struct tide_slice){bytes, len};
    return TIDE_OK;
}
