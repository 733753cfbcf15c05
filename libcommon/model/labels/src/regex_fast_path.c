/* Recognises the regular expressions that dashboards usually send: alternatives of literals, and
 * one literal with `.*` or `.+` next to it. All others are left to RE2, and one shape that is
 * slow there is rewritten first. */
#include "matcher_private.h"

#include <stdlib.h>

#include "tide/base/ascii.h"
#include "tide/base/compare.h"

/* All strings that a part of a pattern without wildcards matches. */
struct literals {
    struct tide_slice *items;
    size_t count;
    size_t capacity;
    size_t bytes;
};

struct parser {
    struct tide_slice pattern;
    size_t at;
    struct tide_arena *arena;
    size_t allocated_bytes;
    bool no_memory;
};

/* Returns NULL if there is no memory, or if the pattern has used up its share. */
static void *parser_alloc(struct parser *p, size_t bytes)
{
    void *memory;

    p->allocated_bytes += bytes;
    if (p->allocated_bytes > PARSER_BYTES_MAX ||
        p->allocated_bytes > PARSER_BYTES_BASE + PARSER_BYTES_PER_BYTE * p->pattern.len)
        return NULL;
    memory = tide_arena_alloc(p->arena, bytes);
    p->no_memory = p->no_memory || memory == NULL;
    return memory;
}

static bool literals_add(struct parser *p, struct literals *set, struct tide_slice text)
{
    if (set->count >= LITERALS_MAX || text.len > LITERALS_BYTES_MAX - set->bytes)
        return false;
    if (set->count == set->capacity) {
        size_t capacity = set->capacity == 0 ? 1 : set->capacity * 2;
        struct tide_slice *items = parser_alloc(p, capacity * sizeof(*items));

        if (items == NULL)
            return false;
        tide_copy(items, set->items, set->count * sizeof(*items));
        set->items = items;
        set->capacity = capacity;
    }
    set->items[set->count++] = text;
    set->bytes += text.len;
    return true;
}

static bool join(struct parser *p, struct tide_slice a, struct tide_slice b, struct tide_slice *out)
{
    uint8_t *text;

    if (a.len == 0 || b.len == 0) {
        *out = a.len == 0 ? b : a;
        return true;
    }
    text = parser_alloc(p, a.len + b.len);
    if (text == NULL)
        return false;
    memcpy(text, a.ptr, a.len);
    memcpy(text + a.len, b.ptr, b.len);
    *out = (struct tide_slice){text, a.len + b.len};
    return true;
}

/* Replaces *set by each of its strings followed by each string of tail. */
static bool literals_product(struct parser *p, struct literals *set, const struct literals *tail)
{
    struct literals product = {0};

    /* Nothing precedes it, so the tail can be taken as it is. */
    if (set->count == 1 && set->items[0].len == 0) {
        *set = *tail;
        return true;
    }
    if (set->count * tail->count > LITERALS_PRODUCT_MAX &&
        !(tail->count == 1 && tail->items[0].len == 0))
        return false;
    for (size_t i = 0; i < set->count; i++) {
        for (size_t k = 0; k < tail->count; k++) {
            struct tide_slice text;

            if (!join(p, set->items[i], tail->items[k], &text) || !literals_add(p, &product, text))
                return false;
        }
    }
    *set = product;
    return true;
}

static bool at_end(const struct parser *p)
{
    return p->at == p->pattern.len;
}

static uint8_t peek(const struct parser *p)
{
    return at_end(p) ? 0 : p->pattern.ptr[p->at];
}

/* Returns whether a repetition follows, which no simple form has. */
static bool repetition_follows(const struct parser *p)
{
    return tide_is_one_of(peek(p), "*+?{");
}

static bool alternation(struct parser *p, unsigned depth, struct literals *out);

/* Reads plain and escaped characters up to the next special one. */
static bool literal_run(struct parser *p, struct tide_slice *out)
{
    size_t start = p->at;
    size_t escapes = 0;
    uint8_t *text;
    size_t len = 0;

    while (!at_end(p) && !tide_is_one_of(peek(p), "|().*+?[]{}^$")) {
        if (peek(p) == '\\') {
            escapes++;
            p->at++;
            /* Only escaped punctuation stands for itself. Letters and digits would be classes, and
             * RE2 rejects `\_`. */
            if (!tide_is_one_of(peek(p), "!\"#$%&'()*+,-./:;<=>?@[\\]^`{|}~ "))
                return false;
        }
        p->at++;
    }
    if (p->at == start || repetition_follows(p))
        return false;
    *out = (struct tide_slice){p->pattern.ptr + start, p->at - start};
    if (escapes == 0)
        return true;
    text = parser_alloc(p, out->len - escapes);
    if (text == NULL)
        return false;
    for (size_t i = 0; i < out->len; i++) {
        if (out->ptr[i] == '\\')
            i++;
        text[len++] = out->ptr[i];
    }
    *out = (struct tide_slice){text, len};
    return true;
}

/* Reads a group whose opening parenthesis has been read. */
static bool group(struct parser *p, unsigned depth, struct literals *out)
{
    if (depth >= LITERALS_DEPTH_MAX)
        return false;
    if (peek(p) == '?') {
        if (p->pattern.len - p->at < 2 || p->pattern.ptr[p->at + 1] != ':')
            return false; /* Flags and named groups. */
        p->at += 2;
    }
    if (!alternation(p, depth + 1, out) || peek(p) != ')')
        return false;
    p->at++;
    return !repetition_follows(p);
}

/* Reads literals and groups that follow each other, and extends *set by them. Stops at anything
 * else. */
static bool sequence(struct parser *p, unsigned depth, struct literals *set)
{
    while (!at_end(p) && !tide_is_one_of(peek(p), "|).$")) {
        struct literals part = {0};
        struct tide_slice text = {0};

        if (peek(p) == '(') {
            p->at++;
            if (!group(p, depth, &part))
                return false;
        } else if (!literal_run(p, &text) || !literals_add(p, &part, text)) {
            return false;
        }
        if (!literals_product(p, set, &part))
            return false;
    }
    return true;
}

static bool alternation(struct parser *p, unsigned depth, struct literals *out)
{
    for (;;) {
        struct literals branch = {0};

        if (!literals_add(p, &branch, (struct tide_slice){0}) || !sequence(p, depth, &branch))
            return false;
        for (size_t i = 0; i < branch.count; i++)
            if (!literals_add(p, out, branch.items[i]))
                return false;
        if (peek(p) != '|')
            return true;
        p->at++;
    }
}

static void sort_distinct(struct literals *set)
{
    size_t kept = 0;

    if (set->count < 2)
        return;
    qsort(set->items, set->count, sizeof(*set->items), tide_compare_slices);
    for (size_t i = 0; i < set->count; i++)
        if (kept == 0 || !tide_slice_eq(set->items[kept - 1], set->items[i]))
            set->items[kept++] = set->items[i];
    set->count = kept;
}

/* Reads `.*` or `.+`. *any is set for the first. */
static bool wildcard(struct parser *p, bool *any)
{
    uint8_t sign;

    if (p->pattern.len - p->at < 2 || peek(p) != '.')
        return false;
    sign = p->pattern.ptr[p->at + 1];
    if (sign != '*' && sign != '+')
        return false;
    p->at += 2;
    *any = sign == '*';
    return !repetition_follows(p); /* `.*?` matches the same strings, but is rare. */
}

/* Removes a leading `^` and a trailing `$`, since patterns are anchored anyway. They bind closer
 * than `|`, so they apply to the first and the last branch only, but only at the positions where
 * anchoring applies as well. */
static void strip_anchors(struct parser *p)
{
    size_t slashes = 0;

    if (peek(p) == '^')
        p->at++;
    if (p->pattern.len <= p->at || p->pattern.ptr[p->pattern.len - 1] != '$')
        return;
    while (slashes + 1 < p->pattern.len - p->at &&
           p->pattern.ptr[p->pattern.len - 2 - slashes] == '\\')
        slashes++;
    if (slashes % 2 == 0)
        p->pattern.len--;
}

static bool one_literal(struct parser *p, struct tide_slice *out)
{
    struct literals set = {0};

    if (!literals_add(p, &set, (struct tide_slice){0}) || !sequence(p, 0, &set) || set.count != 1)
        return false;
    *out = set.items[0];
    return true;
}

/* Reads `.*`, `.+`, `.*literal` or `.*literal.*`. */
static bool starts_wild(struct parser *p, struct tide_matcher *m)
{
    struct tide_slice literal = {0};
    bool any;
    bool any_behind;

    if (!wildcard(p, &any))
        return false;
    if (at_end(p)) {
        m->kind = any ? TIDE_MATCH_ALL : TIDE_MATCH_NONEMPTY;
        return true;
    }
    if (!any || !one_literal(p, &literal) || literal.len == 0)
        return false;
    if (at_end(p)) {
        m->kind = TIDE_MATCH_SUFFIX;
    } else {
        if (!wildcard(p, &any_behind) || !any_behind || !at_end(p))
            return false;
        m->kind = TIDE_MATCH_CONTAINS;
    }
    m->prefix = literal;
    return true;
}

/* Reads `literal.*`, `literal.+`, or alternatives of literals. */
static bool starts_literal(struct parser *p, struct tide_matcher *m)
{
    size_t start = p->at;
    struct tide_slice literal = {0};
    struct literals set = {0};
    bool any;

    if (one_literal(p, &literal) && peek(p) == '.') {
        if (!wildcard(p, &any) || !at_end(p))
            return false;
        m->kind = TIDE_MATCH_PREFIX;
        m->prefix = literal;
        m->needs_more = !any;
        return true;
    }
    p->at = start;
    if (!alternation(p, 0, &set) || !at_end(p))
        return false;
    sort_distinct(&set);
    m->kind = TIDE_MATCH_LITERALS;
    m->literals = set.items;
    m->literal_count = set.count;
    return true;
}

enum tide_err tide__matcher_parse(struct tide_matcher *m, struct tide_slice pattern,
                                  struct tide_arena *arena, bool *simple)
{
    struct parser p = {.pattern = pattern, .arena = arena};

    *simple = false;
    if (!tide_slice_is_utf8(pattern)) /* RE2 will report the error. */
        return TIDE_OK;
    strip_anchors(&p);
    *simple = peek(&p) == '.' ? starts_wild(&p, m) : starts_literal(&p, m);
    return p.no_memory ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* ---- Alternatives with wildcards ---- */

/* The alternatives of a pattern, as text. */
struct branches {
    struct tide_buf inner;  /* What is between `.*` and `.*`, separated by `|`. */
    struct tide_buf others; /* Each is preceded by `|`. */
    size_t inner_count;
};

static bool skip(struct parser *p, struct tide_slice text)
{
    if (!tide_slice_starts((struct tide_slice){p->pattern.ptr + p->at, p->pattern.len - p->at},
                           text))
        return false;
    p->at += text.len;
    return true;
}

/* Reads an alternative of literals, groups of literals, dots and wildcards. Returns false if it has
 * anything else, such as a flag that would apply to later alternatives. */
static bool wild_branch(struct parser *p, struct branches *out)
{
    const size_t start = p->at;
    const bool starts_any = skip(p, TIDE_SLICE(".*"));
    bool ends_any = false;

    while (!at_end(p) && !tide_is_one_of(peek(p), "|)")) {
        struct literals set = {0};

        ends_any = skip(p, TIDE_SLICE(".*"));
        if (ends_any || skip(p, TIDE_SLICE(".+")) || skip(p, TIDE_SLICE(".")))
            continue;
        if (peek(p) == '$' || !literals_add(p, &set, (struct tide_slice){0}) ||
            !sequence(p, 0, &set))
            return false;
    }
    if (starts_any && ends_any) {
        if (out->inner_count++ > 0)
            tide_buf_byte(&out->inner, '|');
        tide_buf_add(&out->inner, p->pattern.ptr + start + 2, p->at - start - 4);
    } else {
        tide_buf_byte(&out->others, '|');
        tide_buf_add(&out->others, p->pattern.ptr + start, p->at - start);
    }
    return true;
}

/* Reads the rest of a pattern. Grafana puts the values of a variable into a group. */
static bool wild_alternation(struct parser *p, struct branches *out)
{
    const bool is_grouped = skip(p, TIDE_SLICE("(?:")) || skip(p, TIDE_SLICE("("));

    do {
        if (!wild_branch(p, out))
            return false;
    } while (skip(p, TIDE_SLICE("|")));
    if (is_grouped && !skip(p, TIDE_SLICE(")")))
        return false;
    return at_end(p);
}

enum tide_err tide__matcher_factor(struct tide_slice pattern, struct tide_arena *arena,
                                   struct tide_slice *out)
{
    struct parser p = {.pattern = pattern, .arena = arena};
    struct branches branches = {.inner_count = 0};
    struct tide_buf text = {0};

    *out = pattern;
    /* RE2 reports these errors, for the pattern as it was written. */
    if (pattern.len == 0 || pattern.len > TIDE_REGEX_BYTES_MAX || !tide_slice_is_utf8(pattern))
        return TIDE_OK;
    if (skip(&p, TIDE_SLICE("(?i)")))
        tide_buf_str(&text, "(?i)");
    strip_anchors(&p);
    if (wild_alternation(&p, &branches) && branches.inner_count > 1) {
        tide_buf_str(&text, ".*(?:");
        tide_buf_add(&text, branches.inner.ptr, branches.inner.len);
        tide_buf_str(&text, ").*");
        tide_buf_add(&text, branches.others.ptr, branches.others.len);
        *out = tide_arena_copy(arena, tide_buf_view(&text));
    }
    if (out->ptr == NULL || text.failed || branches.inner.failed || branches.others.failed)
        p.no_memory = true;
    tide_buf_deinit(&text);
    tide_buf_deinit(&branches.inner);
    tide_buf_deinit(&branches.others);
    return p.no_memory ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}
