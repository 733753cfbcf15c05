/* Regular expressions that match as Go's regexp does. RE2 does the work, and this file makes up for
 * the three ways in which the results of RE2 (2022) differ:
 *
 * 1. It merges alternatives that are, after a common prefix, one character each into a class. If
 *    such a character stands for both of its cases, as [Ee] and (?i)e do, the class comes out
 *    wrong: `[a-z]|[Ee]` lacks E, and `a|[Kk]` gains the Kelvin sign. translate() ends those
 *    alternatives with an empty group, so that they are not merged.
 * 2. Nothing matches a byte that is not valid UTF-8. Go reads each as U+FFFD. So RE2 gets a
 *    repaired copy of such a text: see struct subject.
 * 3. It finds \B between the bytes of one character. find() skips those matches. */
#include "tide/base/regex.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/regex_groups.h"
#include "tide/base/utf8.h"

#include "cxx_shim_private.h"
#include "utf8_private.h"

struct tide_regex {
    void *re2;
    struct tide_memory_reservation automaton; /* RE2 builds it while it matches. */
    uint64_t stored_bytes;                    /* Its part of stored_total. */
    int group_count;                          /* Without group 0. */
    /* Set if a search may have \B, and so match inside a character. It skips whole characters, and
     * its group 1 is the first match behind them. */
    struct tide_regex *aligned;
};

/* ---- From Go's syntax to RE2's ---- */

/* Put around a pattern: RE2 reports the bounds of matches only if the pattern contains its
 * anchors. */
#define ANCHOR_START "^(?:"
#define ANCHOR_END ")$"
/* Maximum number of classes such as \pL in a pattern. RE2 needs several KiB for each while it
 * parses, before its limit of memory applies. */
#define UNICODE_CLASSES_MAX 1000u
/* Maximum number of repetitions in a pattern. Nothing can interrupt RE2 while it compiles, which
 * takes time in their square: a tenth of a second for so many. */
#define REPETITIONS_MAX 5000u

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

/* Returns the index behind the flags of a group that opens at pattern.ptr[at], such as `(?i-s`. */
static size_t flags_end(struct tide_slice pattern, size_t at)
{
    at++;
    if (at == pattern.len || pattern.ptr[at] != '?')
        return at;
    do
        at++;
    while (at < pattern.len && tide_is_one_of(pattern.ptr[at], "imsU-"));
    return at;
}

struct translation {
    struct tide_buf *out;
    /* A byte for the pattern and for each open group in it: whether it has had a `|`. */
    struct tide_buf alternations;
    size_t repetitions;
    bool closed;       /* See translate(). */
    bool may_fold;     /* The flag i has been mentioned. */
    bool ends_in_char; /* The last piece is a character, an operator or a class such as \d. */
};

/* Ends an alternative. Unless its end is known to stand for one case only, an empty group keeps RE2
 * from merging it with others. Long lists of names get none. */
static void end_alternative(struct translation *t)
{
    const bool has_others = t->alternations.ptr[t->alternations.len - 1] != 0;

    if (has_others && (t->may_fold || !t->ends_in_char))
        tide_buf_str(t->out, "(?:)");
}

/* Translates what opens a group, or sets flags, and returns the index behind it. */
static size_t translate_opening(struct translation *t, struct tide_slice pattern, size_t at)
{
    size_t next = flags_end(pattern, at);

    if (opens_named_group(pattern, at)) {
        tide_buf_byte(&t->alternations, 0);
        tide_buf_str(t->out, "(?P<");
        return at + 3;
    }
    t->may_fold = t->may_fold || memchr(pattern.ptr + at, 'i', next - at) != NULL;
    if (next > at + 1 && next < pattern.len && pattern.ptr[next] == ')')
        next++; /* Only flags, which open no group. */
    else
        tide_buf_byte(&t->alternations, 0);
    tide_buf_add(t->out, pattern.ptr + at, next - at);
    return next;
}

/* Returns how many repetitions the character at pattern.ptr[at] begins. RE2 writes x{2,5} as two x
 * and three x?. */
static size_t repetitions_at(struct tide_slice pattern, size_t at)
{
    size_t bounds[2] = {0, 0}, bound = 0;

    if (pattern.ptr[at] != '{')
        return tide_is_one_of(pattern.ptr[at], "*+?");
    for (at++; at < pattern.len && bounds[bound] <= REPETITIONS_MAX; at++) {
        if (pattern.ptr[at] == ',' && bound == 0)
            bound++;
        else if (tide_is_digit(pattern.ptr[at]))
            bounds[bound] = bounds[bound] * 10 + (size_t)(pattern.ptr[at] - '0');
        else
            break;
    }
    if (at == pattern.len || pattern.ptr[at] != '}')
        return 0;
    return bounds[1] > bounds[0] ? bounds[1] - bounds[0] : bound;
}

/* Translates the character, escape, class or parenthesis at pattern.ptr[at], and returns the index
 * behind it. */
static size_t translate_piece(struct translation *t, struct tide_slice pattern, size_t at)
{
    const uint8_t first = pattern.ptr[at];
    const bool is_quote = first == '\\' && at + 1 < pattern.len && pattern.ptr[at + 1] == 'Q';
    size_t next = at + 1;

    if (first == '(')
        return translate_opening(t, pattern, at);
    t->repetitions += repetitions_at(pattern, at);
    if (first == '\\') {
        next = escape_end(pattern, at);
    } else if (first == '[') {
        next = class_end(pattern, at);
    } else if (first == '|') {
        t->alternations.ptr[t->alternations.len - 1] = 1;
        end_alternative(t);
    } else if (first == ')' && t->alternations.len > 1) {
        end_alternative(t);
        t->alternations.len--;
    } else if (first == ')') {
        t->closed = false;
    }
    t->ends_in_char = first != '[' && first != ')' && !is_quote;
    tide_buf_add(t->out, pattern.ptr + at, (next == SIZE_MAX ? pattern.len : next) - at);
    if (next != SIZE_MAX)
        return next;
    if (is_quote)
        tide_buf_str(t->out, "\\E"); /* A quote may last until the end of the pattern. */
    else
        t->closed = false;
    return pattern.len;
}

/* Translates Go's syntax to that of this version of RE2: (?<name> becomes (?P<name>, \C is an
 * error, and alternatives are kept apart. *closed is set if all groups, classes and escapes of the
 * pattern are closed within it: only then can anchors be put around it. */
static enum tide_err translate(struct tide_slice pattern, struct tide_buf *out, bool *closed,
                               bool is_stored, struct tide_diag *diag)
{
    struct translation t = {.out = out, .closed = true, .ends_in_char = true};
    enum tide_err err = TIDE_OK;

    tide_buf_byte(&t.alternations, 0);
    for (size_t at = 0; err == TIDE_OK && at < pattern.len && !t.alternations.failed;) {
        if (pattern.ptr[at] == '\\' && at + 1 < pattern.len && pattern.ptr[at + 1] == 'C')
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "invalid escape sequence: \\C");
        at = translate_piece(&t, pattern, at);
    }
    if (err == TIDE_OK && !is_stored && t.repetitions > REPETITIONS_MAX)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "regular expression has %zu repetitions, at most %u are accepted",
                            t.repetitions, REPETITIONS_MAX);
    if (err == TIDE_OK)
        err = tide_buf_ok(&t.alternations);
    *closed = err == TIDE_OK && t.closed && t.alternations.len == 1;
    if (*closed)
        end_alternative(&t);
    tide_buf_deinit(&t.alternations);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* ---- Texts that are not UTF-8 ---- */

#define REPLACEMENT "\xef\xbf\xbd" /* U+FFFD. */
#define REPLACEMENT_GROWTH (sizeof(REPLACEMENT) - 2)

/* A text in which RE2 searches. Most are valid UTF-8, and need no memory. */
struct subject {
    struct tide_slice original;
    struct tide_slice text;   /* What RE2 reads: the original or the repaired copy. */
    struct tide_buf repaired; /* The original with U+FFFD in the place of each invalid byte. */
    struct tide_buf ends;     /* size_t, rising: the offset in `repaired` behind each of those. */
};

static void subject_repair(struct subject *s)
{
    for (size_t at = 0; at < s->original.len;) {
        const size_t valid = tide__utf8_run(s->original.ptr + at, s->original.len - at);

        tide_buf_add(&s->repaired, s->original.ptr + at, valid);
        at += valid;
        if (at == s->original.len)
            break;
        tide_buf_str(&s->repaired, REPLACEMENT);
        tide_buf_add(&s->ends, &s->repaired.len, sizeof(size_t));
        at++;
    }
    s->text = tide_buf_view(&s->repaired);
}

/* Returns false if there is no memory. Call subject_deinit() in any case. */
static bool subject_init(struct subject *s, struct tide_slice text)
{
    if (text.len == 0)
        text = TIDE_SLICE(""); /* It may be a null pointer, to which nothing can be added. */
    *s = (struct subject){.original = text, .text = text};
    if (!tide_slice_is_utf8(text))
        subject_repair(s);
    return !s->repaired.failed && !s->ends.failed;
}

static void subject_deinit(struct subject *s)
{
    if (s->text.ptr == s->original.ptr) /* Nothing was repaired. */
        return;
    tide_buf_deinit(&s->repaired);
    tide_buf_deinit(&s->ends);
}

/* Returns the offset in the original that corresponds to the start of a character in s->text. */
static size_t original_offset(const struct subject *s, size_t offset)
{
    const size_t *ends = (const size_t *)(const void *)s->ends.ptr;
    size_t low = 0, high = s->ends.len / sizeof(size_t);

    while (low < high) { /* Counts the replacements before the offset. */
        const size_t middle = low + (high - low) / 2;

        if (ends[middle] <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    TIDE_ASSERT(offset - low * REPLACEMENT_GROWTH <= s->original.len);
    return offset - low * REPLACEMENT_GROWTH;
}

/* Returns the offset in s->text at which a group begins. */
static size_t group_start(const struct subject *s, struct tide__re2_text group)
{
    return (size_t)(group.ptr - (const char *)s->text.ptr);
}

/* Makes the groups of a match in s->text refer to the original. */
static void groups_to_original(const struct subject *s, struct tide__re2_text *groups, int count)
{
    for (int i = 0; s->ends.len > 0 && i < count; i++) {
        size_t start, end;

        if (groups[i].ptr == NULL)
            continue;
        start = original_offset(s, group_start(s, groups[i]));
        end = original_offset(s, group_start(s, groups[i]) + groups[i].len);
        groups[i] = (struct tide__re2_text){(const char *)s->original.ptr + start, end - start};
    }
}

/* ---- Compiling and matching ---- */

/* What the automata of stored patterns can take. No query reserves them, so beyond the limit,
 * further ones are lean. That is enough for short, ordinary patterns, and slows the others. */
static _Atomic uint64_t stored_total;
#define STORED_BYTES_MAX (32u << 20)

/* Compiles a pattern in RE2's syntax. A query does not pay for a stored one, which it cannot avoid.
 */
static enum tide_err compile(struct tide_slice text, bool is_stored, struct tide_regex **out,
                             struct tide_diag *diag)
{
    struct tide_regex *regex = tide_mem_new(sizeof(*regex));
    const bool is_lean = is_stored && stored_total >= STORED_BYTES_MAX;
    char reason[TIDE__RE2_ERROR_BYTES];
    enum tide_err err;

    if (regex == NULL)
        return TIDE_ERR_NO_MEMORY;
    switch (tide__re2_new((const char *)text.ptr, text.len, is_lean, &regex->re2, reason)) {
    case TIDE__RE2_OK:
        err = TIDE_ERR_NO_MEMORY;
        if (is_stored)
            regex->stored_bytes = tide__re2_bytes_max(regex->re2);
        else if (!tide_memory_reserve_here(tide__re2_bytes_max(regex->re2), &regex->automaton))
            break;
        stored_total += regex->stored_bytes;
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

static enum tide_err new_anchored(struct tide_slice pattern, bool is_stored,
                                  struct tide_regex **out, struct tide_diag *diag)
{
    struct tide_buf translated = {0};
    struct tide_slice text;
    bool closed = false;
    enum tide_err err = check_length(pattern, diag);

    tide_buf_str(&translated, ANCHOR_START);
    if (err == TIDE_OK)
        err = translate(pattern, &translated, &closed, is_stored, diag);
    if (closed)
        tide_buf_str(&translated, ANCHOR_END);
    if (err == TIDE_OK)
        err = tide_buf_ok(&translated);
    text = tide_buf_view(&translated);
    if (err == TIDE_OK && !closed) {
        /* Without anchors, RE2 reports the error. */
        text.ptr += strlen(ANCHOR_START);
        text.len -= strlen(ANCHOR_START);
    }
    if (err == TIDE_OK)
        err = compile(text, is_stored, out, diag);
    tide_buf_deinit(&translated);
    return err;
}

/* Sets regex->aligned for its valid pattern in RE2's syntax. */
static enum tide_err compile_aligned(struct tide_regex *regex, struct tide_slice text,
                                     bool is_stored, struct tide_diag *diag)
{
    struct tide_buf wrapped = {0};
    enum tide_err err;

    TIDE_ASSERT(regex != NULL);
    tide_buf_str(&wrapped, "(?s:.*?)(");
    tide_buf_slice(&wrapped, text);
    tide_buf_str(&wrapped, ")");
    err = tide_buf_ok(&wrapped);
    if (err == TIDE_OK)
        err = compile(tide_buf_view(&wrapped), is_stored, &regex->aligned, diag);
    tide_buf_deinit(&wrapped);
    return err;
}

static enum tide_err new_search(struct tide_slice pattern, bool is_stored, struct tide_regex **out,
                                struct tide_diag *diag)
{
    struct tide_buf translated = {0};
    struct tide_regex *regex = NULL;
    bool closed;
    enum tide_err err = check_length(pattern, diag);

    tide_buf_str(&translated, "(?-s)"); /* tide__re2_new() lets a dot match newlines. */
    if (err == TIDE_OK)
        err = translate(pattern, &translated, &closed, is_stored, diag);
    if (err == TIDE_OK)
        err = compile(tide_buf_view(&translated), is_stored, &regex, diag);
    if (err == TIDE_OK && tide_slice_find(pattern, TIDE_SLICE("\\B")) != SIZE_MAX)
        err = compile_aligned(regex, tide_buf_view(&translated), is_stored, diag);
    if (err == TIDE_OK)
        *out = regex;
    else
        tide_regex_free(regex);
    tide_buf_deinit(&translated);
    return err;
}

enum tide_err tide_regex_new(struct tide_slice pattern, struct tide_regex **out,
                             struct tide_diag *diag)
{
    return new_anchored(pattern, false, out, diag);
}

enum tide_err tide_regex_new_search(struct tide_slice pattern, struct tide_regex **out,
                                    struct tide_diag *diag)
{
    return new_search(pattern, false, out, diag);
}

enum tide_err tide_regex_restore(struct tide_slice pattern, struct tide_regex **out,
                                 struct tide_diag *diag)
{
    return new_anchored(pattern, true, out, diag);
}

enum tide_err tide_regex_restore_search(struct tide_slice pattern, struct tide_regex **out,
                                        struct tide_diag *diag)
{
    return new_search(pattern, true, out, diag);
}

void tide_regex_free(struct tide_regex *regex)
{
    if (regex == NULL)
        return;
    tide_regex_free(regex->aligned);
    tide__re2_free(regex->re2);
    tide_memory_release_here(regex->automaton);
    stored_total -= regex->stored_bytes;
    tide_mem_free(regex);
}

size_t tide_regex_instructions(const struct tide_regex *regex)
{
    return (size_t)tide__re2_instructions(regex->re2);
}

bool tide_regex_match(const struct tide_regex *regex, struct tide_slice text)
{
    struct subject s;
    const bool matches =
        subject_init(&s, text) && tide__re2_match(regex->re2, (const char *)s.text.ptr, s.text.len);

    subject_deinit(&s);
    return matches;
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
    struct subject s;
    bool matched = false;

    if (groups == NULL)
        return false;
    if (subject_init(&s, text))
        matched = tide__re2_match_groups(regex->re2, (const char *)s.text.ptr, s.text.len, groups,
                                         (int)count);
    else
        out->failed = true;
    if (matched) {
        groups_to_original(&s, groups, (int)count);
        expand(regex, groups, template_text, len_max, out);
    }
    subject_deinit(&s);
    groups_free(groups, few);
    return matched;
}

/* ---- Searching ---- */

static bool begins_inside_character(const struct subject *s, struct tide__re2_text match)
{
    const size_t at = group_start(s, match);

    return at < s->text.len && tide_utf8_is_continuation(s->text.ptr[at]);
}

/* Finds the leftmost match from the start of a character on. Its groups, at least one, refer to
 * s->text. Searching again behind each match inside a character would take quadratic time, because
 * each search may read all the rest. */
static bool find(const struct tide_regex *regex, const struct subject *s, size_t at,
                 struct tide__re2_text *groups, int count)
{
    const char *text = (const char *)s->text.ptr;
    struct tide__re2_text aligned[2];

    if (!tide__re2_find(regex->re2, text, s->text.len, at, groups, count))
        return false;
    if (regex->aligned == NULL || !begins_inside_character(s, groups[0]))
        return true;
    return tide__re2_find(regex->aligned->re2, text, s->text.len, at, aligned, 2) &&
           !begins_inside_character(s, aligned[1]) &&
           tide__re2_find(regex->re2, text, s->text.len, group_start(s, aligned[1]), groups, count);
}

bool tide_regex_found(const struct tide_regex *regex, struct tide_slice text)
{
    struct tide__re2_text match;
    struct subject s;
    bool found = subject_init(&s, text);

    /* RE2 is faster if it need not say where the match is. */
    found = found && tide__re2_find(regex->re2, (const char *)s.text.ptr, s.text.len, 0, NULL, 0);
    if (found && regex->aligned != NULL)
        found = find(regex, &s, 0, &match, 1);
    subject_deinit(&s);
    return found;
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
    const int count = regex->group_count + 1;
    struct subject s;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (groups == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (subject_init(&s, text))
        err = find(regex, &s, 0, groups, count) ? TIDE_OK : TIDE_END;
    if (err == TIDE_OK)
        groups_to_original(&s, groups, count);
    for (int i = 0; err == TIDE_OK && i < count; i++)
        out[i] = (struct tide_slice){(const uint8_t *)groups[i].ptr, groups[i].len};
    subject_deinit(&s);
    groups_free(groups, few);
    return err;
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
    const int count = regex->group_count + 1;
    struct subject s;
    size_t copied = 0; /* The original text up to here has been appended. */
    size_t at = 0;     /* Where the next search begins in s.text. */

    if (groups == NULL)
        return;
    if (!subject_init(&s, text))
        out->failed = true;
    while (at <= s.text.len && !out->failed) {
        size_t start, end;

        out->failed = !limits->may_search(limits->context, s.text.len - at + template_text.len);
        if (out->failed || !find(regex, &s, at, groups, count))
            break;
        at = next_search(s.text, at, group_start(&s, groups[0]) + groups[0].len);
        groups_to_original(&s, groups, count);
        start = (size_t)(groups[0].ptr - (const char *)s.original.ptr);
        end = start + groups[0].len;
        tide_buf_add(out, s.original.ptr + copied, start - copied);
        /* An empty match right behind another one does not count. */
        if (end > copied || start == 0)
            expand(regex, groups, template_text, len_max, out);
        copied = end;
        out->failed = out->failed || out->len > len_max;
    }
    tide_buf_add(out, s.original.ptr + copied, s.original.len - copied);
    subject_deinit(&s);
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
