#include "tide/codec/json.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/base/utf8.h"

#include <math.h>

/* Longest sample: a timestamp of up to 21 bytes, a value of up to 26, quotes, comma and
 * brackets. */
#define SAMPLE_BYTES_MAX 64
/* Room is reserved for this many samples at a time. */
#define SAMPLES_AT_ONCE 1024

static uint64_t bit(const struct tide_json *json)
{
    return (uint64_t)1 << (json->depth - 1);
}

/* Writes a comma if the next value needs one. */
static void before_value(struct tide_json *json)
{
    if (json->depth == 0)
        return;
    if ((json->is_object & bit(json)) != 0) {
        TIDE_ASSERT(json->after_key);
        json->after_key = false;
        return;
    }
    if ((json->has_items & bit(json)) != 0)
        tide_buf_byte(json->out, ',');
    json->has_items |= bit(json);
}

static void begin(struct tide_json *json, uint8_t bracket, bool is_object)
{
    before_value(json);
    TIDE_ASSERT(json->depth < TIDE_JSON_DEPTH_MAX);
    json->depth++;
    json->has_items &= ~bit(json);
    json->is_object &= ~bit(json);
    if (is_object)
        json->is_object |= bit(json);
    tide_buf_byte(json->out, bracket);
}

static void end(struct tide_json *json, uint8_t bracket, bool is_object)
{
    TIDE_ASSERT(json->depth > 0);
    TIDE_ASSERT(((json->is_object & bit(json)) != 0) == is_object);
    TIDE_ASSERT(!json->after_key);
    json->depth--;
    tide_buf_byte(json->out, bracket);
}

void tide_json_object_begin(struct tide_json *json)
{
    begin(json, '{', true);
}

void tide_json_object_end(struct tide_json *json)
{
    end(json, '}', true);
}

void tide_json_array_begin(struct tide_json *json)
{
    begin(json, '[', false);
}

void tide_json_array_end(struct tide_json *json)
{
    end(json, ']', false);
}

/* ---- Strings ---- */

static bool is_plain(uint8_t c)
{
    return c >= 0x20 && c < 0x7f && c != '"' && c != '\\';
}

#define WORD_BYTES sizeof(uint64_t)
#define EACH_BYTE UINT64_C(0x0101010101010101)

/* Returns whether is_plain() is true for each byte of a word. */
static bool is_plain_word(const uint8_t *text)
{
    uint64_t word, quotes, slashes;

    memcpy(&word, text, WORD_BYTES);
    quotes = word ^ EACH_BYTE * '"';
    slashes = word ^ EACH_BYTE * '\\';
    /* Subtracting borrows from the highest bit of bytes that are too small, and adding 1 to 0x7f
     * sets it. If a byte borrows from the next one, the result is false anyway. */
    return ((word | (word + EACH_BYTE) | (word - EACH_BYTE * 0x20) | (quotes - EACH_BYTE) |
             (slashes - EACH_BYTE)) &
            EACH_BYTE * 0x80) == 0;
}

/* Returns how many bytes at the beginning of text need no escapes. */
static size_t plain_bytes(const uint8_t *text, size_t len)
{
    size_t n = 0;

    while (len - n >= WORD_BYTES && is_plain_word(text + n))
        n += WORD_BYTES;
    /* The rest is checked together with some bytes before it. */
    if (n > 0 && len - n < WORD_BYTES && is_plain_word(text + len - WORD_BYTES))
        return len;
    while (n < len && is_plain(text[n]))
        n++;
    return n;
}

static void put_ascii(struct tide_buf *out, uint8_t c)
{
    static const char hex[] = "0123456789abcdef";
    char escaped[6] = {'\\', 'u', '0', '0', hex[c >> 4], hex[c & 15]};

    switch (c) {
    case '"':
    case '\\':
        escaped[1] = (char)c;
        break;
    case '\b':
        escaped[1] = 'b';
        break;
    case '\f':
        escaped[1] = 'f';
        break;
    case '\n':
        escaped[1] = 'n';
        break;
    case '\r':
        escaped[1] = 'r';
        break;
    case '\t':
        escaped[1] = 't';
        break;
    case 0x7f: /* Go does not escape it either. */
        tide_buf_byte(out, c);
        return;
    default:
        tide_buf_add(out, escaped, 6);
        return;
    }
    tide_buf_add(out, escaped, 2);
}

/* Writes a string that needs no escapes. */
static void put_plain(struct tide_buf *out, struct tide_slice text)
{
    uint8_t *to = tide_buf_reserve(out, text.len + 2);

    if (to == NULL)
        return;
    to[0] = '"';
    tide_copy(to + 1, text.ptr, text.len);
    to[text.len + 1] = '"';
    out->len += text.len + 2;
}

static void put_string(struct tide_buf *out, struct tide_slice text)
{
    size_t at = 0;

    if (plain_bytes(text.ptr, text.len) == text.len) { /* Nearly all strings. */
        put_plain(out, text);
        return;
    }
    tide_buf_byte(out, '"');
    while (at < text.len) {
        const uint8_t *p = text.ptr + at;
        size_t rest = text.len - at;
        size_t n = plain_bytes(p, rest);

        tide_buf_add(out, p, n);
        at += n;
        if (n == rest)
            break;
        p += n;
        rest -= n;
        if (*p < 0x80) {
            put_ascii(out, *p);
            at++;
            continue;
        }
        n = tide_utf8_sequence_len((struct tide_slice){p, rest});
        if (n == 0) {
            tide_buf_str(out, "\\ufffd");
            n = 1;
        } else if (n == 3 && p[0] == 0xe2 && p[1] == 0x80 && (p[2] & 0xfe) == 0xa8) {
            tide_buf_str(out, (p[2] & 1) != 0 ? "\\u2029" : "\\u2028");
        } else {
            tide_buf_add(out, p, n);
        }
        at += n;
    }
    tide_buf_byte(out, '"');
}

void tide_json_key(struct tide_json *json, struct tide_slice key)
{
    TIDE_ASSERT(json->depth > 0);
    TIDE_ASSERT((json->is_object & bit(json)) != 0);
    TIDE_ASSERT(!json->after_key);
    if ((json->has_items & bit(json)) != 0)
        tide_buf_byte(json->out, ',');
    json->has_items |= bit(json);
    json->after_key = true;
    put_string(json->out, key);
    tide_buf_byte(json->out, ':');
}

void tide_json_key_str(struct tide_json *json, const char *key)
{
    tide_json_key(json, tide_slice_str(key));
}

void tide_json_string(struct tide_json *json, struct tide_slice text)
{
    before_value(json);
    put_string(json->out, text);
}

void tide_json_str(struct tide_json *json, const char *text)
{
    tide_json_string(json, tide_slice_str(text));
}

/* ---- Other values ---- */

void tide_json_i64(struct tide_json *json, int64_t v)
{
    char text[24];
    char *to = text;

    if (v < 0)
        *to++ = '-';
    to = tide_number_put_u64(to, tide_magnitude(v));
    before_value(json);
    tide_buf_add(json->out, text, (size_t)(to - text));
}

void tide_json_u64(struct tide_json *json, uint64_t v)
{
    char text[24];

    before_value(json);
    tide_buf_add(json->out, text, (size_t)(tide_number_put_u64(text, v) - text));
}

void tide_json_number(struct tide_json *json, double v)
{
    if (!isfinite(v)) {
        tide_json_null(json);
        return;
    }
    before_value(json);
    tide_buf_number(json->out, v, tide_number_format_api);
}

void tide_json_bool(struct tide_json *json, bool v)
{
    tide_json_raw(json, v ? TIDE_SLICE("true") : TIDE_SLICE("false"));
}

void tide_json_null(struct tide_json *json)
{
    tide_json_raw(json, TIDE_SLICE("null"));
}

void tide_json_raw(struct tide_json *json, struct tide_slice text)
{
    before_value(json);
    tide_buf_slice(json->out, text);
}

/* ---- Samples ---- */

static char *put_timestamp(char *to, int64_t ms)
{
    uint64_t left = tide_magnitude(ms);
    unsigned fraction = (unsigned)(left % 1000);

    if (ms < 0)
        *to++ = '-';
    to = tide_number_put_u64(to, left / 1000);
    if (fraction != 0) {
        *to++ = '.';
        *to++ = (char)('0' + fraction / 100);
        *to++ = (char)('0' + fraction / 10 % 10);
        *to++ = (char)('0' + fraction % 10);
    }
    return to;
}

static char *put_value(char *to, double v)
{
    *to++ = '"';
    to += tide_number_format_api(v, to);
    *to++ = '"';
    return to;
}

static char *put_sample(char *to, int64_t ms, double v)
{
    *to++ = '[';
    to = put_timestamp(to, ms);
    *to++ = ',';
    to = put_value(to, v);
    *to++ = ']';
    return to;
}

void tide_json_timestamp(struct tide_json *json, int64_t ms)
{
    char text[SAMPLE_BYTES_MAX];

    before_value(json);
    tide_buf_add(json->out, text, (size_t)(put_timestamp(text, ms) - text));
}

void tide_json_value(struct tide_json *json, double v)
{
    char text[SAMPLE_BYTES_MAX];

    before_value(json);
    tide_buf_add(json->out, text, (size_t)(put_value(text, v) - text));
}

void tide_json_sample(struct tide_json *json, int64_t ms, double v)
{
    tide_json_samples(json, &ms, &v, 1);
}

void tide_json_samples(struct tide_json *json, const int64_t *ms, const double *v, size_t count)
{
    while (count > 0) {
        size_t now = count < SAMPLES_AT_ONCE ? count : SAMPLES_AT_ONCE;
        char *start;
        char *to;

        before_value(json);
        start = to = (char *)tide_buf_reserve(json->out, now * SAMPLE_BYTES_MAX);
        if (to == NULL)
            return;
        for (size_t i = 0; i < now; i++) {
            if (i > 0)
                *to++ = ',';
            to = put_sample(to, ms[i], v[i]);
        }
        json->out->len += (size_t)(to - start);
        ms += now;
        v += now;
        count -= now;
    }
}
