/* The compiled arguments of filters and parsers. They live in the query's arena and do not change,
 * so any number of threads may use them. */
#ifndef TIDE_LOGQL_MATCH_PRIVATE_H
#define TIDE_LOGQL_MATCH_PRIVATE_H

#include "tide/logql/ast.h"

/* ---- literal.c ---- */

/* Longest literal that may ignore case. */
#define TIDE__FOLDED_BYTES_MAX 64u

/* A text to search for. */
struct tide__literal {
    struct tide_slice text;
    uint64_t
        folded; /* Bit i is set if byte i is a small ASCII letter that matches its capital too. */
    /* In a prefilter: whatever contains the literal matches, and needs no further check. */
    bool sufficient;
    size_t probes[2]; /* Offsets of two rare bytes, which are compared first. */
};

/* Chooses the probes of a literal whose text is set. */
void tide__literal_prepare(struct tide__literal *literal);
/* Returns the offset of the first occurrence, or SIZE_MAX. It reads no byte outside of the text. */
size_t tide__literal_find(const struct tide__literal *literal, struct tide_slice text);

/* ---- prefilter.c ---- */

/* Literals of which every matching text contains at least one. There is always one; it is empty if
 * nothing is known. */
struct tide_logql_prefilter {
    struct tide__literal *literals;
    size_t count;
    /* Another one that every matching text passes, as for `b` in `abc.*b`. May be NULL. */
    const struct tide_logql_prefilter *also;
};

enum tide__verdict { TIDE__NO_MATCH, TIDE__MAY_MATCH, TIDE__MATCH };

/* Derives the prefilter of a valid regular expression. `sufficient` holds for a search, not for a
 * match of the whole text. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__prefilter_of_regex(struct tide_slice pattern,
                                                         struct tide_arena *arena,
                                                         struct tide_logql_prefilter *out);
/* Tests only its own literals, and not those of `also`. */
enum tide__verdict tide__prefilter_test(const struct tide_logql_prefilter *prefilter,
                                        struct tide_slice text);

/* ---- pattern.c ---- */

/* `prefix<a>literal<b>…`. Only the last literal may be empty. */
struct tide_logql_pattern {
    struct tide__literal prefix;
    struct tide__capture {
        struct tide_slice name; /* Empty for <_>. */
        struct tide__literal until;
    } * captures;
    size_t capture_count;
};

/* Compiles the pattern of a line filter or of a parser, and borrows its text.
 * Errors: TIDE_ERR_INVALID with diag, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__pattern_init(struct tide_logql_pattern *pattern,
                                                   struct tide_slice text, bool is_filter,
                                                   struct tide_arena *arena,
                                                   struct tide_diag *diag);
/* Returns whether a line passes the filter `|>`. */
bool tide__pattern_matches(const struct tide_logql_pattern *pattern, struct tide_slice line);

/* ---- ip.c ---- */

/* Addresses in network byte order, both included. */
struct tide_logql_ip_range {
    uint8_t first[16], last[16];
    size_t bytes; /* 4 or 16. */
};

/* Reads an address, a network such as 10.0.0.0/8, or a range such as 10.0.0.1-10.0.0.9. */
bool tide__ip_range_parse(struct tide_slice text, struct tide_logql_ip_range *out);
/* Returns whether an address of the range stands anywhere in the text. */
bool tide__ip_range_found(const struct tide_logql_ip_range *range, struct tide_slice text);

/* ---- path.c ---- */

/* The way to a value in a JSON text, such as a.b[0]["c d"], or the key of a logfmt pair. */
struct tide_logql_path {
    struct tide__step {
        struct tide_slice key;
        size_t index; /* In an array; SIZE_MAX if the step is a key. */
    } * steps;
    size_t count; /* At least 1. For logfmt it is 1. */
};

/* Compiles a path, and borrows its text. Errors: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__path_init(struct tide_logql_path *path,
                                                struct tide_slice text, bool is_json,
                                                struct tide_arena *arena);

/* ---- Filters ---- */

/* One term of a line filter. At most one of the pointers is set; it decides about the lines for
 * which the prefilter says TIDE__MAY_MATCH. */
struct tide_logql_line_matcher {
    struct tide_logql_prefilter prefilter;
    const struct tide_regex *regex;
    const struct tide_logql_pattern *pattern;
    const struct tide_logql_ip_range *range;
};

/* Sets the prefilter, after the pointers. `text` is the term's. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__line_matcher_init(struct tide_logql_line_matcher *matcher,
                                                        struct tide_slice text,
                                                        struct tide_arena *arena);

/* Returns the result of a comparison. */
static inline bool tide__logql_compare(enum tide_binary_op op, double a, double b)
{
    return op == TIDE_OP_EQ   ? a == b
           : op == TIDE_OP_NE ? a != b
           : op == TIDE_OP_GT ? a > b
           : op == TIDE_OP_LT ? a < b
           : op == TIDE_OP_GE ? a >= b
                              : a <= b;
}

/* Returns whether two short texts of this length are equal. A call of memcmp() would take longer.
 */
static inline bool tide__same_bytes(const uint8_t *a, const uint8_t *b, size_t len)
{
    size_t at = 0;

    for (; len - at >= 4; at += 4)
        if (memcmp(a + at, b + at, 4) != 0)
            return false;
    for (; at < len; at++)
        if (a[at] != b[at])
            return false;
    return true;
}

static inline bool tide__same_name(struct tide_slice a, struct tide_slice b)
{
    return a.len == b.len && tide__same_bytes(a.ptr, b.ptr, a.len);
}

#endif
