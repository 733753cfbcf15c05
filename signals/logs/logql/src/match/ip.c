/* Ranges of IPv4 and IPv6 addresses, for ip("…"). */
#include "match_private.h"

#include "tide/base/hex.h"
#include "tide/base/number.h"
#include "tide/base/text.h"

#include <arpa/inet.h>

static bool parse_address(struct tide_slice text, size_t bytes, uint8_t *out)
{
    char copy[INET6_ADDRSTRLEN];

    if (text.len == 0 || text.len >= sizeof(copy) || memchr(text.ptr, '\0', text.len) != NULL)
        return false;
    memcpy(copy, text.ptr, text.len);
    copy[text.len] = '\0';
    return inet_pton(bytes == 4 ? AF_INET : AF_INET6, copy, out) == 1;
}

bool tide__ip_range_parse(struct tide_slice text, struct tide_logql_ip_range *out)
{
    const size_t slash = tide_slice_find(text, TIDE_SLICE("/")),
                 dash = tide_slice_find(text, TIDE_SLICE("-"));
    const size_t separator = slash < dash ? slash : dash;
    const struct tide_slice first = {text.ptr, separator == SIZE_MAX ? text.len : separator};
    int64_t bits;

    out->bytes = tide_slice_find(first, TIDE_SLICE(":")) == SIZE_MAX ? 4 : 16;
    if (!parse_address(first, out->bytes, out->first))
        return false;
    memcpy(out->last, out->first, out->bytes);
    if (separator == SIZE_MAX)
        return true;
    text = tide_slice_from(text, separator + 1);
    if (separator == dash)
        return parse_address(text, out->bytes, out->last) &&
               memcmp(out->first, out->last, out->bytes) <= 0;
    if (!tide_number_parse_i64(text, &bits) || text.ptr[0] < '0' || (uint64_t)bits > 8 * out->bytes)
        return false;
    for (size_t bit = (size_t)bits; bit < 8 * out->bytes; bit++) {
        out->first[bit / 8] &= (uint8_t) ~(0x80u >> bit % 8);
        out->last[bit / 8] |= (uint8_t)(0x80u >> bit % 8);
    }
    return true;
}

static bool is_address_byte(uint8_t c, size_t bytes)
{
    return c == '.' || (bytes == 4 ? c >= '0' && c <= '9' : c == ':' || tide_hex_digit(c) >= 0);
}

/* Removes the punctuation around an address: dots, and colons that are not part of a "::". */
static struct tide_slice trim(struct tide_slice word)
{
    while (word.len > 1 && (word.ptr[0] == '.' || (word.ptr[0] == ':' && word.ptr[1] != ':')))
        word = tide_slice_from(word, 1);
    while (word.len > 1 && (word.ptr[word.len - 1] == '.' ||
                            (word.ptr[word.len - 1] == ':' && word.ptr[word.len - 2] != ':')))
        word.len--;
    return word;
}

bool tide__ip_range_found(const struct tide_logql_ip_range *range, struct tide_slice text)
{
    const uint8_t separator = range->bytes == 4 ? '.' : ':';

    for (size_t start = 0; start < text.len; start++) {
        size_t end = start, separators = 0;
        uint8_t address[16];

        for (; end < text.len && is_address_byte(text.ptr[end], range->bytes); end++)
            separators += text.ptr[end] == separator;
        if (separators >= 2 &&
            parse_address(trim((struct tide_slice){text.ptr + start, end - start}), range->bytes,
                          address) &&
            memcmp(range->first, address, range->bytes) <= 0 &&
            memcmp(address, range->last, range->bytes) <= 0)
            return true;
        start = end;
    }
    return false;
}
