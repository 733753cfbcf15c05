#include "tide/base/hex.h"

char *tide_hex_encode(const void *bytes, size_t len, char *text)
{
    static const char digits[] = "0123456789abcdef";
    const uint8_t *from = bytes;

    for (size_t i = 0; i < len; i++) {
        text[2 * i] = digits[from[i] >> 4];
        text[2 * i + 1] = digits[from[i] & 15];
    }
    text[2 * len] = '\0';
    return text;
}

bool tide_hex_decode(struct tide_slice text, void *out, size_t len)
{
    uint8_t *to = out;

    if (text.len != 2 * len)
        return false;
    for (size_t i = 0; i < len; i++) {
        uint64_t byte;

        if (!tide_hex_parse_u64((struct tide_slice){text.ptr + 2 * i, 2}, &byte))
            return false;
        to[i] = (uint8_t)byte;
    }
    return true;
}

bool tide_hex_parse_u64(struct tide_slice text, uint64_t *out)
{
    uint64_t value = 0;

    if (text.len == 0 || text.len > 16)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        const int digit = tide_hex_digit(text.ptr[i]);

        if (digit < 0)
            return false;
        value = value << 4 | (uint64_t)digit;
    }
    *out = value;
    return true;
}
