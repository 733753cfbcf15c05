#include "utf8_private.h"

#include "tide/base/utf8.h"

/* Returns the length of the valid sequence at p, or 0. The range of the second byte depends on the
 * first, which excludes overlong forms (E0, F0), surrogates (ED) and code points above U+10FFFF
 * (F4). RFC 3629, section 4. */
static size_t sequence(const uint8_t *p, size_t len)
{
    uint8_t low = 0x80;
    uint8_t high = 0xbf;
    size_t need;

    if (p[0] < 0x80)
        return 1;
    if (p[0] < 0xc2 || p[0] > 0xf4)
        return 0;
    need = p[0] < 0xe0 ? 2 : p[0] < 0xf0 ? 3 : 4;
    if (len < need)
        return 0;
    if (p[0] == 0xe0)
        low = 0xa0;
    else if (p[0] == 0xed)
        high = 0x9f;
    else if (p[0] == 0xf0)
        low = 0x90;
    else if (p[0] == 0xf4)
        high = 0x8f;
    if (p[1] < low || p[1] > high)
        return 0;
    for (size_t i = 2; i < need; i++)
        if (!tide_utf8_is_continuation(p[i]))
            return 0;
    return need;
}

size_t tide__utf8_run(const uint8_t *p, size_t len)
{
    size_t at = 0;

    while (at < len) {
        uint64_t word;
        size_t step;

        /* Label values are nearly all ASCII, so take eight bytes at a time. */
        while (len - at >= sizeof(word)) {
            memcpy(&word, p + at, sizeof(word));
            if ((word & 0x8080808080808080U) != 0)
                break;
            at += sizeof(word);
        }
        if (at == len)
            break;
        step = sequence(p + at, len - at);
        if (step == 0)
            break;
        at += step;
    }
    return at;
}

bool tide__utf8_is_prefix(const uint8_t *p, size_t len)
{
    uint8_t whole[4] = {0};
    static const uint8_t fillers[] = {0x80, 0x90, 0xa0};

    if (len == 0 || len > 3)
        return false;
    for (size_t f = 0; f < sizeof(fillers); f++) {
        memcpy(whole, p, len);
        memset(whole + len, 0x80, sizeof(whole) - len);
        whole[len] = fillers[f];
        if (sequence(whole, sizeof(whole)) > len)
            return true;
    }
    return false;
}

bool tide_slice_is_utf8(struct tide_slice s)
{
    return s.len == 0 || tide__utf8_run(s.ptr, s.len) == s.len;
}

struct tide_slice tide_slice_cut_utf8(struct tide_slice s, size_t bytes_max)
{
    if (s.len <= bytes_max)
        return s;
    s.len = bytes_max;
    while (s.len > 0 && tide_utf8_is_continuation(s.ptr[s.len]))
        s.len--;
    return s;
}

size_t tide_utf8_sequence_len(struct tide_slice text)
{
    return sequence(text.ptr, text.len);
}

uint32_t tide_utf8_decode(struct tide_slice text, size_t *at)
{
    const uint8_t *p = text.ptr + *at;
    const size_t len = sequence(p, text.len - *at);
    uint32_t rune = len == 1 ? p[0] : p[0] & (0x7fU >> len);

    for (size_t i = 1; i < len; i++)
        rune = rune << 6 | (p[i] & 0x3fU);
    *at += len == 0 ? 1 : len;
    return len == 0 ? TIDE_RUNE_ERROR : rune;
}

size_t tide_utf8_encode(uint32_t rune, uint8_t out[TIDE_UTF8_BYTES_MAX])
{
    static const uint8_t marks[] = {0, 0xc0, 0xe0, 0xf0};
    size_t more;

    if (!tide_rune_is_valid(rune))
        rune = TIDE_RUNE_ERROR;
    more = rune < 0x80 ? 0 : rune < 0x800 ? 1 : rune < 0x10000 ? 2 : 3;
    out[0] = (uint8_t)(marks[more] | rune >> (6 * more));
    for (size_t i = 1; i <= more; i++)
        out[i] = (uint8_t)(0x80 | (rune >> (6 * (more - i)) & 0x3f));
    return more + 1;
}

void tide_utf8_append(struct tide_buf *out, uint32_t rune)
{
    uint8_t bytes[TIDE_UTF8_BYTES_MAX];

    if (rune < 0x80)
        tide_buf_byte(out, (uint8_t)rune);
    else
        tide_buf_add(out, bytes, tide_utf8_encode(rune, bytes));
}

size_t tide_utf8_count(struct tide_slice text)
{
    size_t count = 0;

    for (size_t i = 0; i < text.len; i++)
        count += !tide_utf8_is_continuation(text.ptr[i]);
    return count;
}
