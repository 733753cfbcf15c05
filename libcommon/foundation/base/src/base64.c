#include "tide/base/base64.h"

void tide_base64_encode(struct tide_slice bytes, struct tide_buf *out)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

    for (size_t i = 0; i < bytes.len; i += 3) {
        const size_t left = bytes.len - i;
        const uint32_t group = (uint32_t)bytes.ptr[i] << 16 |
                               (left > 1 ? (uint32_t)bytes.ptr[i + 1] << 8 : 0) |
                               (left > 2 ? bytes.ptr[i + 2] : 0);

        tide_buf_byte(out, (uint8_t)digits[group >> 18]);
        tide_buf_byte(out, (uint8_t)digits[group >> 12 & 63]);
        tide_buf_byte(out, left > 1 ? (uint8_t)digits[group >> 6 & 63] : '=');
        tide_buf_byte(out, left > 2 ? (uint8_t)digits[group & 63] : '=');
    }
}

int tide_base64_digit(uint32_t c)
{
    if (c >= 'A' && c <= 'Z')
        return (int)c - 'A';
    if (c >= 'a' && c <= 'z')
        return (int)c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return (int)c - '0' + 52;
    return c == '-' || c == '+' ? 62 : c == '_' || c == '/' ? 63 : -1;
}

enum tide_err tide_base64_decode(struct tide_slice text, struct tide_arena *arena,
                                 struct tide_slice *out)
{
    uint8_t *to = tide_arena_alloc(arena, text.len + 1);
    uint32_t bits = 0;
    size_t len = 0;

    if (to == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (text.len > 0 && text.ptr[text.len - 1] == '=')
        text.len--;
    if (text.len % 4 == 1)
        return TIDE_ERR_INVALID;
    for (size_t i = 0; i < text.len; i++) {
        const int value = tide_base64_digit(text.ptr[i]);

        if (value < 0)
            return TIDE_ERR_INVALID;
        bits = bits << 6 | (uint32_t)value;
        if (i % 4 != 0) /* Each digit but the first of four completes a byte. */
            to[len++] = (uint8_t)(bits >> (6 - 2 * (i % 4)));
    }
    *out = (struct tide_slice){to, len};
    return TIDE_OK;
}
