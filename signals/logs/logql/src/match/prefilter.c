/* Finds the literals that a regular expression requires. RE2 has accepted the pattern before. What
 * this file does not understand gives no literal, which is always correct.
 * Source: Russ Cox, "Regular Expression Matching with a Trigram Index". */
#include "match_private.h"

#include "tide/base/ascii.h"
#include "tide/base/mem.h"
#include "tide/base/utf8.h"

/* Each literal costs one pass over the text. With more, RE2 alone is as fast. */
#define LITERALS_MAX 24u
/* A class with more members would multiply the literals around it for little gain. */
#define CLASS_MEMBERS_MAX 4u
#define DEPTH_MAX 8u
/* So many further pieces of a pattern are searched for, if they have so few literals each. */
#define FURTHER_MAX 2u
#define FURTHER_LITERALS_MAX 2u
/* Longer literals are not taken to be rarer. */
#define LENGTH_SCORE_MAX 8u

struct word {
    uint8_t bytes[TIDE__FOLDED_BYTES_MAX];
    uint8_t len;
    bool sufficient;
    uint64_t folded;
};

/* What is known of a part of a pattern: each of its matches contains one of the words. */
struct words {
    bool exact; /* The words are its matches, wherever they stand. */
    size_t count;
    struct word items[LITERALS_MAX];
};

/* The sets that one level of groups works with. They are too large for the stack. */
struct level {
    struct words branch, run, item, product;
};

struct analysis {
    struct tide_reader pattern; /* It fails at what is not understood. */
    bool fold;                  /* (?i) is in effect. */
    bool folds_k, folds_s;
    struct level levels[DEPTH_MAX];
    struct words result;
    /* The next best pieces of the whole pattern, in any order. */
    struct words further[FURTHER_MAX];
    size_t further_count;
};

static void read_alternation(struct analysis *a, size_t depth, struct words *out);

/* ---- Sets ---- */

/* Sets what is known if the empty text is all that a match must contain. */
static void set_empty(struct words *set, bool sufficient, bool exact)
{
    set->exact = exact;
    set->count = 1;
    set->items[0] = (struct word){.sufficient = sufficient};
}

static void set_unknown(struct words *set)
{
    set_empty(set, false, false);
}

static void copy(struct words *to, const struct words *from)
{
    to->exact = from->exact;
    to->count = from->count;
    memcpy(to->items, from->items, from->count * sizeof(from->items[0]));
}

/* Returns whether the part matches the empty text, wherever it stands. */
static bool is_optional(const struct words *set)
{
    for (size_t i = 0; i < set->count; i++)
        if (set->items[i].len == 0 && set->items[i].sufficient)
            return true;
    return false;
}

/* Returns a number that is higher if the set excludes more texts. It is 0 if it excludes none. */
static size_t score(const struct words *set)
{
    size_t shortest = LENGTH_SCORE_MAX;

    for (size_t i = 0; i < set->count; i++)
        if (set->items[i].len < shortest)
            shortest = set->items[i].len;
    return shortest == 0 ? 0 : shortest * (LITERALS_MAX + 1) - set->count;
}

/* Sets `out` to each word of `a` followed by each of `b`. Returns false if that is too much. */
static bool multiply(const struct words *a, const struct words *b, struct words *out)
{
    if (a->count * b->count > LITERALS_MAX)
        return false;
    out->exact = true;
    out->count = 0;
    for (const struct word *x = a->items; x < a->items + a->count; x++)
        for (const struct word *y = b->items; y < b->items + b->count; y++) {
            struct word *made = &out->items[out->count++];

            if (x->len + y->len > (int)TIDE__FOLDED_BYTES_MAX)
                return false;
            *made = *x;
            memcpy(made->bytes + x->len, y->bytes, y->len);
            made->len = (uint8_t)(x->len + y->len);
            made->folded |= y->len == 0 ? 0 : y->folded << x->len;
        }
    return true;
}

/* ---- Characters ---- */

static uint8_t peek(const struct analysis *a, size_t ahead)
{
    return ahead < a->pattern.rest.len ? a->pattern.rest.ptr[ahead] : 0;
}

static bool take(struct analysis *a, uint8_t c)
{
    return peek(a, 0) == c && tide_get_byte(&a->pattern) == c;
}

/* Moves past the next occurrence of a byte. */
static void skip_past(struct analysis *a, uint8_t c)
{
    while (!a->pattern.failed && tide_get_byte(&a->pattern) != c)
        continue;
}

/* Adds an ASCII character to an exact set of single characters, which has room for it. */
static void add_ascii(struct analysis *a, uint8_t c, struct words *set)
{
    const bool is_letter = (uint8_t)((c | 0x20) - 'a') < 26;
    struct word *word = set->items;

    while (word < set->items + set->count &&
           (word->bytes[0] | (is_letter ? 0x20 : 0)) != (c | (is_letter ? 0x20 : 0)))
        word++;
    if (word == set->items + set->count)
        set->items[set->count++] = (struct word){.bytes = {c}, .len = 1, .sufficient = true};
    if (is_letter && (a->fold || word->bytes[0] != c)) { /* The latter as in [Ee]. */
        word->bytes[0] |= 0x20;
        word->folded = 1;
        a->folds_k = a->folds_k || word->bytes[0] == 'k';
        a->folds_s = a->folds_s || word->bytes[0] == 's';
    }
}

/* Reads what follows a backslash. Returns the ASCII character that it stands for, or -1. */
static int read_escape(struct analysis *a)
{
    static const char controls[] = "a\af\fn\nr\rt\tv\v";
    const uint8_t c = tide_get_byte(&a->pattern);

    if (tide_is_one_of(c, "afnrtv"))
        return strchr(controls, c)[1];
    if (c < 0x80 && !tide_is_word_char(c))
        return c;
    if ((c == 'p' || c == 'P') && tide_get_byte(&a->pattern) == '{')
        skip_past(a, '}');
    else if (!tide_is_one_of(c, "pPdDsSwWbBAz"))
        tide_get_fail(&a->pattern);
    return -1;
}

/* Reads a member of a class. Returns it if it is one ASCII character, or else -1. */
static int read_member(struct analysis *a)
{
    const uint8_t c = tide_get_byte(&a->pattern);

    if (c == '[' && peek(a, 0) == ':') /* Whether a named class begins here depends on much. */
        tide_get_fail(&a->pattern);
    return c == '\\' ? read_escape(a) : c < 0x80 ? c : -1;
}

/* Reads a class behind its opening bracket. A closing bracket at its start is a member. */
static void read_class(struct analysis *a, struct words *out)
{
    bool known = !take(a, '^');

    do {
        const int first = read_member(a);
        int last = first;

        if (peek(a, 0) == '-' && peek(a, 1) != ']' && take(a, '-'))
            last = read_member(a);
        known = known && first >= 0 && last >= 0;
        for (int c = first; known && c <= last; c++) {
            add_ascii(a, (uint8_t)c, out);
            known = out->count <= CLASS_MEMBERS_MAX;
        }
    } while (!a->pattern.failed && !take(a, ']'));
    if (!known || a->pattern.failed)
        set_unknown(out);
}

/* Reads a character that is not ASCII. Its other cases are left to RE2, and so is U+FFFD, which
 * also matches each byte that is not valid UTF-8. */
static void read_rune(struct analysis *a, struct words *out)
{
    const size_t len = tide_utf8_sequence_len(a->pattern.rest);

    set_empty(out, true, true);
    out->items[0].len = (uint8_t)len;
    tide_get_copy(&a->pattern, out->items[0].bytes, len);
    if (len == 0)
        tide_get_fail(&a->pattern);
    if (a->fold ||
        tide_slice_eq((struct tide_slice){out->items[0].bytes, len}, TIDE_SLICE("\ufffd")))
        set_unknown(out);
}

/* ---- Expressions ---- */

/* Reads flags such as `i-s`. */
static void read_flags(struct analysis *a)
{
    bool on = true;

    while (tide_is_one_of(peek(a, 0), "imsU-")) {
        const uint8_t flag = tide_get_byte(&a->pattern);

        on = on && flag != '-';
        a->fold = flag == 'i' ? on : a->fold;
    }
}

/* Reads a group behind its opening parenthesis. */
static void read_group(struct analysis *a, size_t depth, struct words *out)
{
    const bool fold = a->fold;

    if (take(a, '?')) {
        read_flags(a);
        if (take(a, ')')) {
            /* The flags hold until the enclosing group ends. A repetition would apply to what
             * stands before them. */
            if (tide_is_one_of(peek(a, 0), "*+?{"))
                tide_get_fail(&a->pattern);
            set_empty(out, true, true);
            return;
        }
        if (!take(a, ':'))
            skip_past(a, '>');
    }
    if (depth + 1 == DEPTH_MAX) {
        tide_get_fail(&a->pattern);
        set_unknown(out);
        return;
    }
    read_alternation(a, depth + 1, out);
    if (!take(a, ')'))
        tide_get_fail(&a->pattern);
    a->fold = fold;
}

static void read_atom(struct analysis *a, size_t depth, struct words *out)
{
    int c = peek(a, 0);

    out->exact = true;
    out->count = 0;
    if (c >= 0x80) {
        read_rune(a, out);
    } else if (take(a, '(')) {
        read_group(a, depth, out);
    } else if (take(a, '[')) {
        read_class(a, out);
    } else {
        (void)tide_get_byte(&a->pattern);
        /* A repetition of a repetition, or a brace that RE2 may take for one. */
        if (tide_is_one_of((uint8_t)c, "*+?") ||
            (c == '{' && tide_is_one_of(peek(a, 0), "0123456789")))
            tide_get_fail(&a->pattern);
        c = c == '\\' ? read_escape(a) : tide_is_one_of((uint8_t)c, ".^$") ? -1 : c;
        if (c < 0)
            set_unknown(out);
        else
            add_ascii(a, (uint8_t)c, out);
    }
}

/* Reads a count of a repetition. Returns 0, 1, or 2 for all larger ones. */
static int read_count(struct analysis *a)
{
    const int first = tide_get_byte(&a->pattern) - '0';
    size_t digits = 1;

    for (; tide_is_one_of(peek(a, 0), "0123456789"); digits++)
        (void)tide_get_byte(&a->pattern);
    /* RE2 takes the braces as literals if a number begins with 0, or is very long. */
    if (first < 0 || first > 9 || (first == 0 && digits > 1) || digits > 4)
        tide_get_fail(&a->pattern);
    return first > 1 || digits > 1 ? 2 : first;
}

/* Applies the repetition that follows an atom, if there is one. */
static void read_repetition(struct analysis *a, struct words *atom)
{
    const uint8_t op = peek(a, 0);
    int least = op == '+';

    if (!tide_is_one_of(op, "*+?") && (op != '{' || !tide_is_one_of(peek(a, 1), "0123456789")))
        return;
    (void)tide_get_byte(&a->pattern);
    if (op == '{') {
        least = read_count(a);
        if (take(a, ',') && peek(a, 0) != '}')
            (void)read_count(a);
        if (!take(a, '}'))
            tide_get_fail(&a->pattern);
    }
    (void)take(a, '?');
    if (op == '?' && atom->exact && atom->count < LITERALS_MAX) {
        atom->items[atom->count++] = (struct word){.sufficient = true};
    } else if (least == 0) {
        set_empty(atom, true, false);
    } else {
        atom->exact = false;
        for (size_t i = 0; i < atom->count && least > 1; i++)
            atom->items[i].sufficient = false;
    }
}

/* Keeps a piece of the whole pattern that is not its best, in the place of a worse one. */
static void keep_further(struct analysis *a, const struct words *piece)
{
    struct words *worst = a->further;

    /* A single character is in nearly every line. */
    if (piece->count > FURTHER_LITERALS_MAX || score(piece) <= LITERALS_MAX)
        return;
    if (a->further_count < FURTHER_MAX) {
        copy(&a->further[a->further_count++], piece);
        return;
    }
    for (struct words *other = a->further; other < a->further + FURTHER_MAX; other++)
        worst = score(other) < score(worst) ? other : worst;
    if (score(piece) > score(worst))
        copy(worst, piece);
}

/* Takes a piece of a concatenation as its set if it is the best so far. *required counts the pieces
 * that are not optional. */
static void consider(struct analysis *a, size_t depth, const struct words *piece, size_t *required)
{
    struct words *best = &a->levels[depth].branch;

    if (is_optional(piece))
        return;
    const bool is_best = *required == 0 || score(piece) > score(best);

    if ((*required)++ > 0 && depth == 0)
        keep_further(a, is_best ? best : piece);
    if (is_best)
        copy(best, piece);
}

/* Reads a concatenation into the level's `branch`. Neighbours that are exact form a run. */
static void read_branch(struct analysis *a, size_t depth)
{
    struct level *l = &a->levels[depth];
    size_t required = 0;
    bool exact = true;

    set_empty(&l->branch, true, false);
    set_empty(&l->run, true, true);
    while (a->pattern.rest.len > 0 && peek(a, 0) != '|' && peek(a, 0) != ')') {
        read_atom(a, depth, &l->item);
        read_repetition(a, &l->item);
        if (l->item.exact && multiply(&l->run, &l->item, &l->product)) {
            copy(&l->run, &l->product);
            continue;
        }
        exact = false;
        consider(a, depth, &l->run, &required);
        if (l->item.exact) {
            copy(&l->run, &l->item);
        } else {
            consider(a, depth, &l->item, &required);
            set_empty(&l->run, true, true);
        }
    }
    if (exact)
        copy(&l->branch, &l->run);
    else
        consider(a, depth, &l->run, &required);
    l->branch.exact = exact;
    for (size_t i = 0; i < l->branch.count && required > 1; i++)
        l->branch.items[i].sufficient = false;
}

static void read_alternation(struct analysis *a, size_t depth, struct words *out)
{
    const struct words *branch = &a->levels[depth].branch;
    size_t branch_count = 0;
    bool fits = true;

    out->exact = true;
    out->count = 0;
    do {
        read_branch(a, depth);
        branch_count++;
        fits = fits && out->count + branch->count <= LITERALS_MAX;
        for (size_t i = 0; fits && i < branch->count; i++)
            out->items[out->count++] = branch->items[i];
        out->exact = out->exact && branch->exact;
    } while (take(a, '|'));
    if (!fits)
        set_unknown(out);
    if (depth == 0 && branch_count > 1) /* A match needs the pieces of only one branch. */
        a->further_count = 0;
}

/* ---- Prefilters ---- */

static bool is_understood(const struct analysis *a)
{
    return a->pattern.rest.len == 0 && !a->pattern.failed;
}

static enum tide_err to_prefilter(const struct analysis *a, struct words *set,
                                  struct tide_arena *arena, struct tide_logql_prefilter *out)
{
    const bool is_useful = is_understood(a) && score(set) > 0;

    if (!is_useful)
        set_empty(set, is_understood(a) && is_optional(set), false);
    out->also = NULL;
    out->literals = tide_arena_new_array(arena, set->count + 2, sizeof(*out->literals));
    if (out->literals == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (out->count = 0; out->count < set->count; out->count++) {
        const struct word *word = &set->items[out->count];
        const struct tide_slice text =
            tide_arena_copy(arena, (struct tide_slice){word->bytes, word->len});

        if (text.ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
        out->literals[out->count] = (struct tide__literal){
            .text = text, .folded = word->folded, .sufficient = word->sufficient};
    }
    /* Only two other characters fold to ASCII letters: the Kelvin sign and the long s. RE2 decides
     * about the texts that have them. */
    if (is_useful && a->folds_k)
        out->literals[out->count++].text = TIDE_SLICE("\u212a");
    if (is_useful && a->folds_s)
        out->literals[out->count++].text = TIDE_SLICE("\u017f");
    for (size_t i = 0; i < out->count; i++)
        tide__literal_prepare(&out->literals[i]);
    return TIDE_OK;
}

enum tide_err tide__prefilter_of_regex(struct tide_slice pattern, struct tide_arena *arena,
                                       struct tide_logql_prefilter *out)
{
    struct analysis *a = tide_mem_alloc(sizeof(*a));
    enum tide_err err;

    if (a == NULL)
        return TIDE_ERR_NO_MEMORY;
    a->pattern = tide_reader(pattern);
    a->fold = a->folds_k = a->folds_s = false;
    a->further_count = 0;
    read_alternation(a, 0, &a->result);
    err = to_prefilter(a, &a->result, arena, out);
    for (size_t i = 0; err == TIDE_OK && is_understood(a) && i < a->further_count; i++) {
        struct tide_logql_prefilter *also = tide_arena_new_array(arena, 1, sizeof(*also));

        err = also == NULL ? TIDE_ERR_NO_MEMORY : to_prefilter(a, &a->further[i], arena, also);
        out->also = also;
        out = also;
    }
    tide_mem_free(a);
    return err;
}

enum tide_err tide__line_matcher_init(struct tide_logql_line_matcher *matcher,
                                      struct tide_slice text, struct tide_arena *arena)
{
    const struct tide_logql_pattern *pattern = matcher->pattern;
    struct tide__literal *literal;

    if (matcher->regex != NULL)
        return tide__prefilter_of_regex(text, arena, &matcher->prefilter);
    literal = tide_arena_new_array(arena, 1, sizeof(*literal));
    if (literal == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (pattern != NULL) {
        *literal = pattern->prefix;
        for (size_t i = 0; i < pattern->capture_count; i++)
            if (pattern->captures[i].until.text.len > literal->text.len)
                *literal = pattern->captures[i].until;
    } else if (matcher->range == NULL) {
        *literal = (struct tide__literal){.text = text, .sufficient = true};
        tide__literal_prepare(literal);
    }
    matcher->prefilter = (struct tide_logql_prefilter){literal, 1, NULL};
    return TIDE_OK;
}

enum tide__verdict tide__prefilter_test(const struct tide_logql_prefilter *prefilter,
                                        struct tide_slice text)
{
    enum tide__verdict verdict = TIDE__NO_MATCH;

    for (const struct tide__literal *l = prefilter->literals;
         l < prefilter->literals + prefilter->count; l++) {
        if ((l->sufficient || verdict == TIDE__NO_MATCH) && tide__literal_find(l, text) != SIZE_MAX)
            verdict = l->sufficient ? TIDE__MATCH : TIDE__MAY_MATCH;
        if (verdict == TIDE__MATCH)
            break;
    }
    return verdict;
}
