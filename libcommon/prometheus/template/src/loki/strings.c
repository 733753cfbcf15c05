/* Loki's functions for texts. Those with a capital letter take the text first, as Go's package
 * strings does. The others take it last, so that it can come from a pipe. */
#include "functions_private.h"

#include "tide/base/hex.h"
#include "tide/base/unicode.h"

#include <ctype.h>
#include <openssl/evp.h>

/* Bits of a variant. */
enum { LEFT = 1, RIGHT = 2, TEXT_LAST = 4 };

/* Returns a part of a text. */
static struct tide_slice part(struct tide_slice text, size_t start, size_t end)
{
    return start == end ? TIDE_SLICE("") : (struct tide_slice){text.ptr + start, end - start};
}

static enum tide_err return_text(const struct tide__call *c, struct tide_slice text)
{
    *c->out = tide__string(text);
    return TIDE_OK;
}

/* Counts a search for a needle, which may be compared at each position. */
static enum tide_err count_search(const struct tide__call *c, struct tide_slice text,
                                  struct tide_slice needle)
{
    return tide__run_count(c->run, text.len / 16 * (1 + needle.len / 64));
}

/* Appends a text `count` times, or until the result is too long. */
static void append_times(struct tide_buf *out, struct tide_slice text, int64_t count)
{
    for (; count > 0 && text.len > 0 && !tide__text_is_full(out); count--)
        tide_buf_slice(out, text);
}

/* Returns a text that was appended in small pieces. */
static enum tide_err return_made(const struct tide__call *c, struct tide_buf *made)
{
    c->run->steps += made->len / 4;
    return tide__run_text(c->run, made, c->out);
}

/* ---- Case ---- */

/* Unlike the function of Prometheus, this one begins a word after any ASCII punctuation. */
static void append_title(struct tide_slice text, struct tide_buf *out)
{
    uint32_t before = ' ';

    for (size_t at = 0; at < text.len;) {
        const uint32_t rune = tide_utf8_decode(text, &at);
        const bool is_first = before < 0x80 && before != '_' && !isalnum((int)before);

        tide_utf8_append(out, is_first ? tide_rune_to_title(rune) : rune);
        before = rune;
    }
}

static enum tide_err call_case(const struct tide__call *c)
{
    return tide__change_case(c->run, &c->args[0],
                             c->variant == 'u'   ? tide_unicode_upper
                             : c->variant == 'l' ? tide_unicode_lower
                                                 : append_title,
                             c->out);
}

/* ---- Searching and trimming ---- */

/* The variant is the side where the first argument must be, or 0 for anywhere. */
static enum tide_err call_contains(const struct tide__call *c)
{
    const struct tide_slice needle = c->args[0].u.text, text = c->args[1].u.text;
    const enum tide_err err = c->variant == 0 ? count_search(c, text, needle) : TIDE_OK;

    if (err == TIDE_OK)
        *c->out = tide__bool(c->variant == LEFT    ? tide_slice_starts(text, needle)
                             : c->variant == RIGHT ? tide_slice_ends(text, needle)
                                                   : tide_slice_find(text, needle) != SIZE_MAX);
    return err;
}

static enum tide_err call_trim_affix(const struct tide__call *c)
{
    const bool text_last = (c->variant & TEXT_LAST) != 0;
    const struct tide_slice text = c->args[text_last].u.text, affix = c->args[!text_last].u.text;

    if ((c->variant & LEFT) != 0)
        return return_text(c, part(text, tide_slice_starts(text, affix) ? affix.len : 0, text.len));
    return return_text(c, part(text, 0, text.len - (tide_slice_ends(text, affix) ? affix.len : 0)));
}

/* Removes the characters of a set, or white space if there is only one argument. */
static enum tide_err call_trim(const struct tide__call *c)
{
    static const char spaces[] =
        " \t\n\v\f\r\xc2\x85\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006"
        "\u2007\u2008\u2009\u200a\u2028\u2029\u202f\u205f\u3000";
    const bool text_last = (c->variant & TEXT_LAST) != 0;
    const struct tide_slice text = c->args[text_last].u.text;
    const struct tide_slice set =
        c->count == 1 ? tide_slice_str(spaces) : c->args[!text_last].u.text;
    const enum tide_err err = count_search(c, text, set);
    size_t start = 0, end = text.len;

    if (err != TIDE_OK)
        return err;
    for (size_t next = 0; (c->variant & LEFT) != 0 && start < end; start = next) {
        (void)tide_utf8_decode(text, &next);
        if (tide_slice_find(set, part(text, start, next)) == SIZE_MAX)
            break;
    }
    for (size_t last = end; (c->variant & RIGHT) != 0 && start < end; end = last) {
        do
            last--;
        while (last > start && tide_utf8_is_continuation(text.ptr[last]));
        if (tide_slice_find(set, part(text, last, end)) == SIZE_MAX)
            break;
    }
    return return_text(c, part(text, start, end));
}

/* ---- Replacing ---- */

/* Appends the text with the first `count` occurrences of `old` replaced, or all if it is negative.
 * An empty `old` is found around each character. */
static void append_replaced(struct tide_slice text, struct tide_slice old, struct tide_slice new,
                            int64_t count, struct tide_buf *out)
{
    size_t at = 0;

    for (int64_t done = 0; done != count && !tide__text_is_full(out); done++) {
        size_t found = tide_slice_find(part(text, at, text.len), old);

        if (found == SIZE_MAX || (old.len == 0 && done > 0 && at == text.len))
            break;
        found += at;
        if (old.len == 0 && done > 0)
            (void)tide_utf8_decode(text, &found);
        tide_buf_slice(out, part(text, at, found));
        tide_buf_slice(out, new);
        at = found + old.len;
    }
    tide_buf_slice(out, part(text, at, text.len));
}

static enum tide_err call_replace(const struct tide__call *c)
{
    const bool text_last = c->variant == TEXT_LAST;
    const struct tide_slice text = c->args[text_last ? 2 : 0].u.text;
    const struct tide__value *old = &c->args[!text_last];
    const enum tide_err err = count_search(c, text, old->u.text);
    struct tide_buf made;

    if (err != TIDE_OK)
        return err;
    made = tide__run_buffer(c->run);
    append_replaced(text, old[0].u.text, old[1].u.text, text_last ? -1 : c->args[3].u.integer,
                    &made);
    return return_made(c, &made);
}

/* The arguments are the pattern, the text and the replacement, which is literal in variant 1. */
static enum tide_err call_regex_replace(const struct tide__call *c)
{
    struct tide__value replacement = c->args[2];

    if (c->variant == 1) {
        struct tide_buf made = tide__run_buffer(c->run);
        enum tide_err err;

        append_replaced(replacement.u.text, TIDE_SLICE("$"), TIDE_SLICE("$$"), -1, &made);
        err = tide__run_text(c->run, &made, &replacement);
        if (err != TIDE_OK)
            return err;
    }
    return tide__regex_replace(c->run, c->args[0].u.text, replacement.u.text, c->args[1].u.text,
                               c->out);
}

/* Counts the matches of a pattern: the text grows by one byte for each. */
static enum tide_err call_count(const struct tide__call *c)
{
    const struct tide_slice text = c->args[1].u.text;
    const enum tide_err err =
        tide__regex_replace(c->run, c->args[0].u.text, TIDE_SLICE("${0}."), text, c->out);

    if (err == TIDE_OK)
        *c->out = tide__int(TIDE__INT, (int64_t)(c->out->u.text.len - text.len));
    return err;
}

/* ---- Lengths ---- */

/* Keeps the first bytes, or the last ones if the count is negative. */
static enum tide_err call_trunc(const struct tide__call *c)
{
    const struct tide_slice text = c->args[1].u.text;
    const int64_t count = c->args[0].u.integer, len = (int64_t)text.len;

    if (count >= len || count <= -len)
        return return_text(c, text);
    return return_text(c, count >= 0 ? part(text, 0, (size_t)count)
                                     : part(text, (size_t)(len + count), text.len));
}

/* A negative start is the start of the text. An end outside of the text is its end. */
static enum tide_err call_substr(const struct tide__call *c)
{
    const struct tide_slice text = c->args[2].u.text;
    const uint64_t start = c->args[0].u.integer < 0 ? 0 : (uint64_t)c->args[0].u.integer;
    const uint64_t end =
        (uint64_t)c->args[1].u.integer < text.len ? (uint64_t)c->args[1].u.integer : text.len;

    if (start > end)
        return tide__run_fail(c->run, "error calling substr: slice bounds out of range");
    return return_text(c, part(text, start, end));
}

/* Returns the offset behind the first `count` characters, and lowers `count` by those it finds. */
static size_t skip_runes(struct tide_slice text, int64_t *count)
{
    size_t at = 0;

    for (; *count > 0 && at < text.len; (*count)--)
        (void)tide_utf8_decode(text, &at);
    return at;
}

/* Pads or cuts a text to a number of characters. The variant is the side that stays. */
static enum tide_err call_align(const struct tide__call *c)
{
    const struct tide_slice text = c->args[1].u.text;
    int64_t width = c->args[0].u.integer, unused = INT64_MAX, excess;
    struct tide_buf made;

    if (width < 0)
        return return_text(c, text);
    c->run->steps += skip_runes(text, &unused) / 4;
    excess = INT64_MAX - unused - width;
    if (excess >= 0)
        return return_text(c, c->variant == LEFT ? part(text, 0, skip_runes(text, &width))
                                                 : part(text, skip_runes(text, &excess), text.len));
    made = tide__run_buffer(c->run);
    append_times(&made, TIDE_SLICE(" "), c->variant == RIGHT ? -excess : 0);
    tide_buf_slice(&made, text);
    append_times(&made, TIDE_SLICE(" "), c->variant == LEFT ? -excess : 0);
    return return_made(c, &made);
}

static enum tide_err call_repeat(const struct tide__call *c)
{
    struct tide_buf made;

    if (c->args[0].u.integer < 0)
        return tide__run_fail(c->run, "error calling repeat: negative count");
    made = tide__run_buffer(c->run);
    append_times(&made, c->args[1].u.text, c->args[0].u.integer);
    return return_made(c, &made);
}

/* Indents each line. The variant is the number of newlines to begin with. */
static enum tide_err call_indent(const struct tide__call *c)
{
    const struct tide_slice text = c->args[1].u.text;
    struct tide_buf made;

    if (c->args[0].u.integer < 0)
        return tide__run_fail(c->run, "error calling indent: negative count");
    made = tide__run_buffer(c->run);
    append_times(&made, TIDE_SLICE("\n"), c->variant);
    for (size_t i = 0; i <= text.len; i++) {
        if (i == 0 || text.ptr[i - 1] == '\n')
            append_times(&made, TIDE_SLICE(" "), c->args[0].u.integer);
        if (i < text.len)
            tide_buf_byte(&made, text.ptr[i]);
    }
    return return_made(c, &made);
}

/* ---- Encodings ---- */

static enum tide_err call_urlencode(const struct tide__call *c)
{
    c->run->steps += c->args[0].u.text.len;
    return tide__template_builtin(TIDE_SLICE("urlquery"))->call(c->run, c->args, 1, c->out);
}

static enum tide_err call_urldecode(const struct tide__call *c)
{
    const struct tide_slice text = c->args[0].u.text;
    struct tide_buf made = tide__run_buffer(c->run);

    for (size_t at = 0; at < text.len; at++) {
        uint8_t byte = text.ptr[at] == '+' ? ' ' : text.ptr[at];

        if (byte == '%') {
            if (text.len - at < 3 || !tide_hex_decode(part(text, at + 1, at + 3), &byte, 1)) {
                tide_buf_deinit(&made);
                return tide__run_fail(c->run, "invalid URL escape at byte %zu", at);
            }
            at += 2;
        }
        tide_buf_byte(&made, byte);
    }
    return return_made(c, &made);
}

static enum tide_err call_b64enc(const struct tide__call *c)
{
    const struct tide_slice text = c->args[0].u.text;
    struct tide_buf made = tide__run_buffer(c->run);
    uint8_t *to = tide_buf_reserve(&made, text.len / 3 * 4 + 5);

    if (to != NULL && text.len > 0)
        made.len = (size_t)EVP_EncodeBlock(to, text.ptr, (int)text.len);
    return return_made(c, &made);
}

/* The padding may be missing. The result of an invalid text is a message, as in Loki. */
static enum tide_err call_b64dec(const struct tide__call *c)
{
    struct tide_slice text = c->args[0].u.text;
    struct tide_buf made = tide__run_buffer(c->run);

    while (text.len > 0 && text.ptr[text.len - 1] == '=')
        text.len--;
    for (size_t at = 0; at < text.len; at += 4) {
        const size_t len = text.len - at < 4 ? text.len - at : 4;
        uint8_t group[4] = {'A', 'A', 'A', 'A'}, bytes[3];

        memcpy(group, text.ptr + at, len);
        if (len == 1 || memchr(group, '=', 4) != NULL || EVP_DecodeBlock(bytes, group, 4) != 3) {
            tide_buf_reset(&made);
            tide_buf_printf(&made, "illegal base64 data at input byte %zu", at);
            break;
        }
        tide_buf_add(&made, bytes, len - 1);
    }
    return return_made(c, &made);
}

const struct tide__loki_function tide__loki_string_functions[] = {
    TIDE__FIXED("Replace", "sssi", call_replace, 0),
    TIDE__FIXED("ToLower", "s", call_case, 'l'),
    TIDE__FIXED("ToUpper", "s", call_case, 'u'),
    TIDE__FIXED("Trim", "ss", call_trim, LEFT | RIGHT),
    TIDE__FIXED("TrimLeft", "ss", call_trim, LEFT),
    TIDE__FIXED("TrimPrefix", "ss", call_trim_affix, LEFT),
    TIDE__FIXED("TrimRight", "ss", call_trim, RIGHT),
    TIDE__FIXED("TrimSpace", "s", call_trim, LEFT | RIGHT),
    TIDE__FIXED("TrimSuffix", "ss", call_trim_affix, RIGHT),
    TIDE__FIXED("alignLeft", "is", call_align, LEFT),
    TIDE__FIXED("alignRight", "is", call_align, RIGHT),
    TIDE__FIXED("b64dec", "s", call_b64dec, 0),
    TIDE__FIXED("b64enc", "s", call_b64enc, 0),
    TIDE__FIXED("contains", "ss", call_contains, 0),
    TIDE__FIXED("count", "ss", call_count, 0),
    TIDE__FIXED("hasPrefix", "ss", call_contains, LEFT),
    TIDE__FIXED("hasSuffix", "ss", call_contains, RIGHT),
    TIDE__FIXED("indent", "is", call_indent, 0),
    TIDE__FIXED("lower", "s", call_case, 'l'),
    TIDE__FIXED("nindent", "is", call_indent, 1),
    TIDE__FIXED("regexReplaceAll", "sss", call_regex_replace, 0),
    TIDE__FIXED("regexReplaceAllLiteral", "sss", call_regex_replace, 1),
    TIDE__FIXED("repeat", "is", call_repeat, 0),
    TIDE__FIXED("replace", "sss", call_replace, TEXT_LAST),
    TIDE__FIXED("substr", "iis", call_substr, 0),
    TIDE__FIXED("title", "s", call_case, 't'),
    TIDE__FIXED("trim", "s", call_trim, LEFT | RIGHT),
    TIDE__FIXED("trimAll", "ss", call_trim, LEFT | RIGHT | TEXT_LAST),
    TIDE__FIXED("trimPrefix", "ss", call_trim_affix, LEFT | TEXT_LAST),
    TIDE__FIXED("trimSuffix", "ss", call_trim_affix, RIGHT | TEXT_LAST),
    TIDE__FIXED("trunc", "is", call_trunc, 0),
    TIDE__FIXED("upper", "s", call_case, 'u'),
    TIDE__FIXED("urldecode", "s", call_urldecode, 0),
    TIDE__FIXED("urlencode", "s", call_urlencode, 0),
    {.builtin.name = NULL},
};
