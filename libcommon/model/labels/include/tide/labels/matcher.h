/* Label matchers: =, !=, =~ and !~ on one label. Simple regular expressions are recognised and
 * matched without a regex engine. */
#ifndef TIDE_LABELS_MATCHER_H
#define TIDE_LABELS_MATCHER_H

#include "tide/base/regex.h"
#include "tide/labels/labels.h"

enum tide_match_op { TIDE_MATCH_EQ, TIDE_MATCH_NE, TIDE_MATCH_RE, TIDE_MATCH_NRE };

/* How a pattern is matched, cheapest first. */
enum tide_match_kind {
    /* = and !=, and patterns that are alternations of literals, sorted. Products such as
     * `(a|b)(c|d)` count up to 256 strings. */
    TIDE_MATCH_LITERALS,
    TIDE_MATCH_ALL,      /* `.*`: any value, also the empty one. */
    TIDE_MATCH_NONEMPTY, /* `.+`. */
    TIDE_MATCH_PREFIX,   /* `literal.*`, or `literal.+` with needs_more. */
    TIDE_MATCH_CONTAINS, /* `.*literal.*` */
    TIDE_MATCH_SUFFIX,   /* `.*literal`. */
    TIDE_MATCH_REGEX /* Anything else, with RE2. prefix may hold the literal that all matches begin
                        with. */
};

struct tide_matcher {
    enum tide_match_op op;
    enum tide_match_kind kind;
    struct tide_slice name;      /* Copied into the arena. */
    struct tide_slice value;     /* The text of the query, copied into the arena. */
    struct tide_slice *literals; /* LITERALS: sorted, distinct. */
    size_t literal_count;
    /* PREFIX, CONTAINS, SUFFIX: the literal. REGEX: the beginning of every match. */
    struct tide_slice prefix;
    struct tide_regex *regex; /* REGEX only. Freed by tide_matcher_release(), */
    bool borrows_regex;       /* unless it belongs to another matcher: see tide_matcher_like(). */
    bool needs_more;          /* PREFIX with `.+`: at least one more byte must follow. */
};

/* Compiles a matcher into arena. After success, the caller calls tide_matcher_release() before it
 * frees the arena.
 * Errors: TIDE_ERR_INVALID, with the reason in diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_matcher_init(struct tide_matcher *m, enum tide_match_op op,
                                                  struct tide_slice name, struct tide_slice value,
                                                  struct tide_arena *arena, struct tide_diag *diag);
/* Does the same for a matcher that has been accepted before; see tide_regex_restore(). */
TIDE_CHECK_RESULT enum tide_err
tide_matcher_restore(struct tide_matcher *m, enum tide_match_op op, struct tide_slice name,
                     struct tide_slice value, struct tide_arena *arena, struct tide_diag *diag);
/* Returns a regex matcher for another label or operator that shares the compiled pattern of `like`.
 * Release `like` last, or both together. */
struct tide_matcher tide_matcher_like(const struct tide_matcher *like, enum tide_match_op op,
                                      struct tide_slice name);
void tide_matcher_release(struct tide_matcher *m);
/* Releases count matchers, which are not used again. */
void tide_matchers_release(const struct tide_matcher *matchers, size_t count);
/* Returns whether a label value satisfies the matcher. Pass an empty value if the series does not
 * have the label. */
bool tide_matcher_match(const struct tide_matcher *m, struct tide_slice value);
/* Returns whether series without the label satisfy the matcher. */
bool tide_matcher_matches_empty(const struct tide_matcher *m);
/* Returns whether a label set satisfies all matchers. */
bool tide_matchers_match(const struct tide_matcher *m, size_t count, struct tide_labels labels);

#endif
