#include "tide/base/regex.h"

#include "tide/base/ascii.h"
#include "tide/base/mem.h"
#include "tide/base/regex_groups.h"
#include "tide/base/utf8.h"

#include "cxx_shim_private.h"

struct tide_regex {
    void *re2;
    int group_count; /* Without group 0. */
};

/* ---- From Go's syntax to RE2's ---- */

/* Put around a pattern: RE2 reports the bounds of matches only if the pattern contains its
 * anchors. */
#define ANCHOR_START "^(?:"
#define ANCHOR_END ")$"
/* Maximum number of classes such as \pL in a pattern. RE2 needs several KiB for each while it
 * parses, before its limit of memory applies. */
#define UNICODE_CLASSES_MAX 1000u

/* Returns the index behind the character class that opens at pattern.ptr[at], or SIZE_MAX if it is
 * not closed. A `]` right after the opening is a member, and so is everything in `[:name:]`. */
static size_t class_end(struct tide_slice pattern, size_t at)
{
    at++;
    if (at < pattern.len && pattern.ptr[at] == '^')
        at++;
    if (at < pattern.len && pattern.ptr[at] == ']')
        at++;
    while (at < pattern.len && pattern.ptr[at] != ']') {
        if (pattern.ptr[at] == '\\') {
            at += 2;
            continue;
        }
        if (pattern.ptr[at] == '[' && at + 1 < pattern.len && pattern.ptr[at + 1] == ':') {
            struct tide_slice rest = {pattern.ptr + at + 2, pattern.len - at - 2};
            size_t close = tide_slice_find(rest, TIDE_SLICE(":]"));

            if (close != SIZE_MAX)
                at += close + 3; /* Points at the closing bracket, which the line below skips. */
        }
        at++;
    }
    return at < pattern.len ? at + 1 : SIZE_MAX;
}

/* Returns the index behind the escape at pattern.ptr[at], or SIZE_MAX if it is incomplete. `\Q`
 * extends to `\E`. */
static size_t escape_end(struct tide_slice pattern, size_t at)
{
    struct tide_slice rest;
    size_t close;

    if (at + 1 >= pattern.len)
        return SIZE_MAX;
    if (pattern.ptr[at + 1] != 'Q')
        return at + 2;
    rest = (struct tide_slice){pattern.ptr + at + 2, pattern.len - at - 2};
    close = tide_slice_find(rest, TIDE_SLICE("\\E"));
    return close == SIZE_MAX ? SIZE_MAX : at + 2 + close + 2;
}

static bool opens_named_group(struct tide_slice pattern, size_t at)
{
    struct tide_slice rest = {pattern.ptr + at, pattern.len - at};

    /* (?<= and (?<! are lookbehind, which RE2 refuses, as Go does. */
    return tide_slice_starts(rest, TIDE_SLICE("(?<")) && rest.len > 3 && rest.ptr[3] != '=' &&
           rest.ptr[3] != '!';
}

/* Translates Go's syntax to that of this version of RE2: (?<name> becomes (?P<name>, and \C is an
 * error. *closed is set if all groups, classes and escapes of the pattern are closed within it:
 * only then can anchors be put around it. */
static enum tide_err translate(struct tide_slice pattern, struct tide_buf *out, bool *closed,
                               struct tide_diag *diag)
{
    size_t depth = 0;
    size_t at = 0;

    *closed = true;

    while (at < pattern.len) {
        size_t next = at + 1;

        if (pattern.ptr[at] == '\\') {
            if (at + 1 < pattern.len && pattern.ptr[at + 1] == 'C')
                return tide_diag_err(diag, TIDE_ERR_INVALID, "invalid escape sequence: \\C");
            next = escape_end(pattern, at);
        } else if (pattern.ptr[at] == '[') {
            next = class_end(pattern, at);
        } else if (pattern.ptr[at] == ')') {
            *closed = *closed && depth > 0;
            depth -= depth > 0;
        } else if (pattern.ptr[at] == '(') {
            depth++;
            if (opens_named_group(pattern, at)) {
                tide_buf_str(out, "(?P<");
                at += 3;
                continue;
            }
        }
        if (next == SIZE_MAX) {
            *closed = false;
            next = pattern.len;
        }
        tide_buf_add(out, pattern.ptr + at, next - at);
        at = next;
    }
    *closed = *closed && depth == 0;
    return tide_buf_ok(out);
}

/* ---- Compiling and matching ---- */

/* Compiles a pattern in RE2's syntax. */
static enum tide_err compile(struct tide_slice text, struct tide_regex **out,
                             struct tide_diag *diag)
{
    struct tide_regex *regex = tide_mem_new(sizeof(*regex));
    char reason[TIDE__RE2_ERROR_BYTES];
    enum tide_err err;

    if (regex == NULL)
        return TIDE_ERR_NO_MEMORY;
    switch (tide__re2_new((const char *)text.ptr, text.len, &regex->re2, reason)) {
    case TIDE__RE2_OK:
        regex->group_count = tide__re2_group_count(regex->re2);
        *out = regex;
        return TIDE_OK;
    case TIDE__RE2_BAD_PATTERN:
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s", reason);
        break;
    default:
        err = TIDE_ERR_NO_MEMORY;
        break;
    }
    tide_regex_free(regex);
    return err;
}

static enum tide_err check_length(struct tide_slice pattern, struct tide_diag *diag)
{
    size_t classes = 0;

    for (size_t i = 0; i + 1 < pattern.len; i++)
        if (pattern.ptr[i] == '\\')
            classes += (pattern.ptr[++i] | 0x20) == 'p';
    if (classes > UNICODE_CLASSES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "regular expression has %zu Unicode classes, at most %u are accepted",
                             classes, UNICODE_CLASSES_MAX);
    if (pattern.len > TIDE_REGEX_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "regular expression has %zu bytes, at most %u are accepted",
                             pattern.len, TIDE_REGEX_BYTES_MAX);
    return TIDE_OK;
}

enum tide_err tide_regex_new(struct tide_slice pattern, struct tide_regex **out,
                             struct tide_diag *diag)
{
    struct tide_buf translated = {0};
    struct tide_slice text;
    bool closed = false;
    enum tide_err err = check_length(pattern, diag);

    tide_buf_str(&translated, ANCHOR_START);
    if (err == TIDE_OK)
        err = translate(pattern, &translated, &closed, diag);
    if (closed)
        tide_buf_str(&translated, ANCHOR_END);
    if (err == TIDE_OK)
        err = tide_buf_ok(&translated);
    text = tide_buf_view(&translated);
    if (err == TIDE_OK && !closed) {
        /* Without anchors, RE2 reports the error, or accepts the pattern but knows no bounds. */
        text.ptr += strlen(ANCHOR_START);
        text.len -= strlen(ANCHOR_START);
    }
    if (err == TIDE_OK)
        err = compile(text, out, diag);
    tide_buf_deinit(&translated);
    return err;
}

enum tide_err tide_regex_new_search(struct tide_slice pattern, struct tide_regex **out,
                                    struct tide_diag *diag)
{
    struct tide_buf translated = {0};
    bool closed;
    enum tide_err err = check_length(pattern, diag);

    tide_buf_str(&translated, "(?-s)"); /* tide__re2_new() lets a dot match newlines. */
    if (err == TIDE_OK)
        err = translate(pattern, &translated, &closed, diag);
    if (err == TIDE_OK)
        err = compile(tide_buf_view(&translated), out, diag);
    tide_buf_deinit(&translated);
    return err;
}

void tide_regex_free(struct tide_regex *regex)
{
    if (regex == NULL)
        return;
    tide__re2_free(regex->re2);
    tide_mem_free(regex);
}

size_t tide_regex_instructions(const struct tide_regex *regex)
{
    return (size_t)tide__re2_instructions(regex->re2);
}

bool tide_regex_match(const struct tide_regex *regex, struct tide_slice text)
{
    return tide__re2_match(regex->re2, (const char *)text.ptr, text.len);
}

/* ---- Templates ---- */

/* Reads the name after a `$`. *used is the length of the name with its braces. Returns false if it
 * is malformed: then the `$` stands for itself. */
static bool reference(struct tide_slice text, struct tide_slice *name, size_t *used)
{
    bool braces = text.len > 0 && text.ptr[0] == '{';
    size_t start = braces ? 1 : 0;
    size_t end = start;

    while (end < text.len && tide_is_word_char(text.ptr[end]))
        end++;
    if (end == start || (braces && (end == text.len || text.ptr[end] != '}')))
        return false;
    *name = (struct tide_slice){text.ptr + start, end - start};
    *used = braces ? end + 1 : end;
    return true;
}

/* Returns the index of the group that a name refers to, or -1. A number without leading zeros is
 * an index. */
static int group_of(const struct tide_regex *regex, const struct tide__re2_text *groups,
                    struct tide_slice name)
{
    int index = 0;

    for (size_t i = 0; i < name.len; i++) {
        if (name.ptr[i] < '0' || name.ptr[i] > '9' || index >= 100000000)
            return tide__re2_group_named(regex->re2, (const char *)name.ptr, name.len, groups);
        index = index * 10 + (name.ptr[i] - '0');
    }
    if (name.len > 1 && name.ptr[0] == '0')
        return -1;
    return index <= regex->group_count ? index : -1;
}

/* Appends the text that `rest` becomes. If out then has more than len_max bytes, sets out->failed.
 */
static void expand(const struct tide_regex *regex, const struct tide__re2_text *groups,
                   struct tide_slice rest, size_t len_max, struct tide_buf *out)
{
    while (rest.len > 0 && !out->failed) {
        const uint8_t *dollar = memchr(rest.ptr, '$', rest.len);
        size_t plain = dollar == NULL ? rest.len : (size_t)(dollar - rest.ptr);
        struct tide_slice name;
        size_t used;
        int group;

        tide_buf_add(out, rest.ptr, plain);
        out->failed = out->failed || out->len > len_max;
        if (dollar == NULL)
            return;
        rest = (struct tide_slice){dollar + 1, rest.len - plain - 1};
        if (rest.len > 0 && rest.ptr[0] == '$') {
            used = 1;
            tide_buf_byte(out, '$');
        } else if (reference(rest, &name, &used)) {
            group = group_of(regex, groups, name);
            if (group >= 0 && groups[group].ptr != NULL)
                tide_buf_add(out, groups[group].ptr, groups[group].len);
            out->failed = out->failed || out->len > len_max;
        } else {
            used = 0;
            tide_buf_byte(out, '$');
        }
        rest = (struct tide_slice){rest.ptr + used, rest.len - used};
    }
}

/* Returns room for all groups of a match: `few` if that is enough, or else memory that
 * groups_free() frees. Returns NULL and sets out->failed if there is none. */
static struct tide__re2_text *groups_new(const struct tide_regex *regex, struct tide__re2_text *few,
                                         struct tide_buf *out)
{
    size_t count = (size_t)regex->group_count + 1;
    struct tide__re2_text *groups =
        count <= TIDE__RE2_GROUPS_FEW ? few : tide_mem_array(count, sizeof(*groups));

    if (groups == NULL)
        out->failed = true;
    return groups;
}

static void groups_free(struct tide__re2_text *groups, const struct tide__re2_text *few)
{
    if (groups != few)
        tide_mem_free(groups);
}

bool tide_regex_expand(const struct tide_regex *regex, struct tide_slice text,
                       struct tide_slice template_text, size_t bytes_max, struct tide_buf *out)
{
    const size_t len_max = bytes_max > SIZE_MAX - out->len ? SIZE_MAX : out->len + bytes_max;
    size_t count = (size_t)regex->group_count + 1;
    struct tide__re2_text few[TIDE__RE2_GROUPS_FEW];
    struct tide__re2_text *groups = groups_new(regex, few, out);
    bool matched;

    if (groups == NULL)
        return false;
    matched =
        tide__re2_match_groups(regex->re2, (const char *)text.ptr, text.len, groups, (int)count);
    if (matched)
        expand(regex, groups, template_text, len_max, out);
    groups_free(groups, few);
    return matched;
}

/* ---- Searching ---- */

bool tide_regex_found(const struct tide_regex *regex, struct tide_slice text)
{
    return tide__re2_find(regex->re2, (const char *)text.ptr, text.len, 0, NULL, 0);
}

size_t tide_regex_group_count(const struct tide_regex *regex)
{
    return (size_t)regex->group_count + 1;
}

struct tide_slice tide_regex_group_name(const struct tide_regex *regex, size_t group)
{
    const struct tide__re2_text name = tide__re2_group_name(regex->re2, (int)group);

    return (struct tide_slice){(const uint8_t *)name.ptr, name.len};
}

enum tide_err tide_regex_find_groups(const struct tide_regex *regex, struct tide_slice text,
                                     struct tide_slice *out)
{
    struct tide__re2_text few[TIDE__RE2_GROUPS_FEW];
    struct tide_buf status = {0};
    struct tide__re2_text *groups = groups_new(regex, few, &status);
    bool found;

    if (groups == NULL)
        return TIDE_ERR_NO_MEMORY;
    found = tide__re2_find(regex->re2, (const char *)text.ptr, text.len, 0, groups,
                           regex->group_count + 1);
    for (int i = 0; found && i <= regex->group_count; i++)
        out[i] = (struct tide_slice){(const uint8_t *)groups[i].ptr, groups[i].len};
    groups_free(groups, few);
    return found ? TIDE_OK : TIDE_END;
}

/* Returns the position where the next search begins, after a match that ended at `end`. An empty
 * match moves it by one character. */
static size_t next_search(struct tide_slice text, size_t at, size_t end)
{
    if (end > at)
        return end;
    do
        at++;
    while (at < text.len && tide_utf8_is_continuation(text.ptr[at]));
    return at;
}

uint64_t tide_regex_cost(const struct tide_regex *regex, size_t bytes)
{
    /* At worst each instruction runs for each byte, and copies the bounds of all groups. */
    return ((uint64_t)bytes + 1) * tide_regex_instructions(regex) *
           (1 + (uint64_t)regex->group_count / 16);
}

void tide_regex_replace(const struct tide_regex *regex, struct tide_slice text,
                        struct tide_slice template_text, const struct tide_regex_limits *limits,
                        struct tide_buf *out)
{
    struct tide__re2_text few[TIDE__RE2_GROUPS_FEW];
    struct tide__re2_text *groups = groups_new(regex, few, out);
    const size_t len_max = out->len + limits->bytes_max;
    size_t copied = 0; /* The text up to here has been appended. */
    size_t at = 0;

    if (groups == NULL)
        return;
    if (text.len == 0)
        text = TIDE_SLICE(""); /* It may be a null pointer, to which nothing can be added. */
    while (at <= text.len && !out->failed) {
        size_t start, end;

        out->failed = !limits->may_search(limits->context, text.len - at + template_text.len);
        if (out->failed || !tide__re2_find(regex->re2, (const char *)text.ptr, text.len, at, groups,
                                           regex->group_count + 1))
            break;
        start = (size_t)(groups[0].ptr - (const char *)text.ptr);
        end = start + groups[0].len;
        tide_buf_add(out, text.ptr + copied, start - copied);
        /* An empty match right behind another one does not count. */
        if (end > copied || start == 0)
            expand(regex, groups, template_text, len_max, out);
        copied = end;
        at = next_search(text, at, end);
        out->failed = out->failed || out->len > len_max;
    }
    tide_buf_add(out, text.ptr + copied, text.len - copied);
    groups_free(groups, few);
}

bool tide_regex_range(const struct tide_regex *regex, struct tide_buf *low, struct tide_buf *high)
{
    char low_text[TIDE__RE2_RANGE_BYTES_MAX];
    char high_text[TIDE__RE2_RANGE_BYTES_MAX];
    size_t low_len;
    size_t high_len;

    if (!tide__re2_range(regex->re2, low_text, &low_len, high_text, &high_len))
        return false;
    /* These bounds include every code point, so they are useless. */
    if ((low_len == 0 || low_text[0] == '\0') && high_len > 0 && (uint8_t)high_text[0] >= 0xf4)
        return false;
    tide_buf_add(low, low_text, low_len);
    tide_buf_add(high, high_text, high_len);
    return true;
}
