/* Finds the fields of a line, by the rules of docs/format/log-chunk.md. These cover only what is
 * usual. The parsers of LogQL deal with the rest. */
#include "fields_private.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"

#define DEPTH_MAX 8u
/* A line with more members that are no fields may hide a key, as far as its syntax says. */
#define SKIPPED_KEYS_MAX 16u

/* Functions that take one return false for what the rules do not cover. */
struct scanner {
    const uint8_t *at, *end;
    tide__logs_field_sink sink;
    void *context;
    unsigned key_bits; /* Those of the syntax that hold so far. */
    /* The keys of the outermost object so far whose values are no fields. */
    struct tide_slice skipped_keys[SKIPPED_KEYS_MAX];
    size_t skipped_key_count;
    uint8_t name[TIDE__LOGS_FIELD_NAME_BYTES_MAX];
};

/* Appends a key to the first `len` bytes of the name. Returns the new length, or 0. */
static size_t name_append(struct scanner *s, size_t len, const uint8_t *key, const uint8_t *end)
{
    if (key == end || len + 1 + (size_t)(end - key) > sizeof(s->name))
        return 0;
    if (len > 0 || tide_is_digit(*key)) {
        s->name[len++] = '_';
        s->key_bits &= ~TIDE__LOGS_KEYS_ARE_NAMES;
    }
    for (; key < end; key++) {
        if (tide_is_word_char(*key)) {
            s->name[len++] = *key;
            continue;
        }
        if (!tide_is_one_of(*key, ".-@$:/"))
            return 0;
        s->name[len++] = '_';
        s->key_bits &= ~TIDE__LOGS_KEYS_ARE_NAMES;
    }
    return len;
}

static void emit(const struct scanner *s, size_t name_len, const uint8_t *value)
{
    TIDE_ASSERT_SLOW(name_len > 0);
    TIDE_ASSERT_SLOW(s->at <= s->end);
    s->sink(s->context, (struct tide_slice){s->name, name_len},
            (struct tide_slice){value, (size_t)(s->at - value)});
}

/* Moves from behind an opening quote to behind the closing one. */
static bool skip_string(struct scanner *s)
{
    TIDE_ASSERT_SLOW(s->at[-1] == '"'); /* It ends the search for backslashes below. */
    for (const uint8_t *quote; (quote = memchr(s->at, '"', (size_t)(s->end - s->at))) != NULL;) {
        const uint8_t *escapes = quote;

        while (escapes[-1] == '\\')
            escapes--;
        s->at = quote + 1;
        if ((quote - escapes) % 2 == 0)
            return true;
    }
    return false;
}

/* ---- JSON ---- */

/* Moves past white space, and then past c if that is next. */
static inline bool take(struct scanner *s, uint8_t c)
{
    while (s->at < s->end && tide_is_space(*s->at))
        s->at++;
    if (s->at == s->end || *s->at != c)
        return false;
    s->at++;
    return true;
}

static bool skip_array(struct scanner *s)
{
    size_t open = 1;

    while (open > 0 && s->at < s->end) {
        const uint8_t c = *s->at++;

        if (c == '"' && !skip_string(s))
            return false;
        open += c == '[' || c == '{';
        open -= c == ']' || c == '}';
    }
    return open == 0;
}

static bool scan_scalar(struct scanner *s, size_t name_len)
{
    struct tide_slice text = {s->at, 0};

    while (s->at < s->end && *s->at != ',' && *s->at != '}' && *s->at != ']' &&
           !tide_is_space(*s->at))
        s->at++;
    text.len = (size_t)(s->at - text.ptr);
    if (text.len == 0 ||
        (text.ptr[0] != '-' && !tide_is_digit(text.ptr[0]) &&
         !tide_slice_eq(text, TIDE_SLICE("true")) && !tide_slice_eq(text, TIDE_SLICE("false"))))
        return tide_slice_eq(text, TIDE_SLICE("null"));
    emit(s, name_len, text.ptr);
    return true;
}

static bool scan_object(struct scanner *s, size_t prefix_len, size_t depth);

static bool scan_value(struct scanner *s, size_t name_len, size_t depth)
{
    const uint8_t *value;

    if (take(s, '{'))
        return depth < DEPTH_MAX && scan_object(s, name_len, depth + 1);
    value = s->at;
    if (!take(s, '"'))
        return take(s, '[') ? skip_array(s) : scan_scalar(s, name_len);
    if (!skip_string(s))
        return false;
    emit(s, name_len, value);
    return true;
}

/* Notes a member of the outermost object, whose value is next. A parser with its key as an argument
 * takes the first member with that key, even if that is no field. */
static void member_note(struct scanner *s, struct tide_slice key)
{
    while (s->at < s->end && tide_is_space(*s->at))
        s->at++;
    for (size_t i = 0; i < s->skipped_key_count; i++)
        if (tide_slice_eq(s->skipped_keys[i], key))
            s->key_bits &= ~TIDE__LOGS_HIDES_NO_KEY;
    if (s->at == s->end || (*s->at != '{' && *s->at != '[' && *s->at != 'n'))
        return;
    s->key_bits &= ~TIDE__LOGS_HAS_ONLY_FIELDS;
    if (s->skipped_key_count < SKIPPED_KEYS_MAX)
        s->skipped_keys[s->skipped_key_count++] = key;
    else
        s->key_bits &= ~TIDE__LOGS_HIDES_NO_KEY;
}

static bool scan_object(struct scanner *s, size_t prefix_len, size_t depth)
{
    if (take(s, '}'))
        return true;
    while (take(s, '"')) {
        const uint8_t *key = s->at;
        const size_t name_len = skip_string(s) ? name_append(s, prefix_len, key, s->at - 1) : 0;
        const uint8_t *key_end = s->at - 1;

        if (name_len == 0 || !take(s, ':'))
            return false;
        if (depth == 1)
            member_note(s, (struct tide_slice){key, (size_t)(key_end - key)});
        if (!scan_value(s, name_len, depth))
            return false;
        if (!take(s, ','))
            return take(s, '}');
    }
    return false;
}

/* ---- logfmt ---- */

static void skip_word(struct scanner *s)
{
    while (s->at != s->end && *s->at > ' ')
        s->at++;
}

static bool scan_logfmt(struct scanner *s)
{
    while (s->at < s->end) {
        const uint8_t *key = s->at, *value;
        size_t name_len;

        while (s->at != s->end && *s->at > ' ' && *s->at != '=' && *s->at != '"')
            s->at++;
        if (s->at == s->end || s->at == key || *s->at != '=') {
            skip_word(s);
            if (s->at != key)
                s->key_bits &= ~TIDE__LOGS_HAS_ONLY_FIELDS;
            s->at += s->at < s->end;
            continue;
        }
        name_len = name_append(s, 0, key, s->at);
        value = ++s->at;
        if (name_len == 0)
            return false;
        if (s->at == s->end || *s->at != '"') {
            skip_word(s);
        } else {
            s->at++;
            if (!skip_string(s))
                return false;
        }
        emit(s, name_len, value);
    }
    return true;
}

uint8_t tide__logs_fields_scan(struct tide_slice line, tide__logs_field_sink sink, void *context)
{
    struct scanner s; /* Its arrays are not zeroed, because this runs for each line. */
    bool may_have_pairs;
    unsigned syntax;

    if (line.len == 0)
        return 0;
    s.at = line.ptr;
    s.end = line.ptr + line.len;
    s.sink = sink;
    s.context = context;
    s.key_bits = TIDE__LOGS_KEY_BITS;
    s.skipped_key_count = 0;
    may_have_pairs = memchr(line.ptr, '=', line.len) != NULL;
    if (take(&s, '{'))
        syntax = TIDE__LOGS_IS_OBJECT | (may_have_pairs ? TIDE_LOGS_LOGFMT : 0u) |
                 (scan_object(&s, 0, 1) ? s.key_bits : TIDE_LOGS_JSON);
    else if (may_have_pairs)
        syntax = scan_logfmt(&s) ? s.key_bits & TIDE__LOGS_HAS_ONLY_FIELDS : TIDE_LOGS_LOGFMT;
    else
        syntax = 0;
    return (uint8_t)syntax;
}
