/* Recognises regular expressions that need no regex engine. */
#ifndef TIDE_LABELS_MATCHER_PRIVATE_H
#define TIDE_LABELS_MATCHER_PRIVATE_H

#include "tide/labels/matcher.h"

/* Maximum number of strings from a product of groups such as `(a|b)(c|d)`. */
#define LITERALS_PRODUCT_MAX 256
/* Maximum number of alternatives in a list. The "all pods" variable of a dashboard can be long. */
#define LITERALS_MAX 65536
/* Maximum bytes of all alternatives together. */
#define LITERALS_BYTES_MAX TIDE_REGEX_BYTES_MAX
/* Limits what the parser of a pattern allocates, because each factor of a product copies all
 * strings so far. Any pattern may use the base, and more for each of its bytes, up to the maximum.
 * That is enough for the longest list of alternatives. A pattern that needs more is left to RE2. */
#define PARSER_BYTES_BASE (256u << 10)
#define PARSER_BYTES_PER_BYTE 128u
#define PARSER_BYTES_MAX (32u << 20)
/* Deeper nested groups are left to RE2. */
#define LITERALS_DEPTH_MAX 16

/* If pattern is a simple form, sets *simple and the fields kind, literals, prefix and needs_more of
 * m. For values in valid UTF-8 it then matches exactly what RE2 would match. Otherwise m is
 * unchanged, and RE2 must compile the pattern and report its errors.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__matcher_parse(struct tide_matcher *m,
                                                    struct tide_slice pattern,
                                                    struct tide_arena *arena, bool *simple);

/* Gets a pattern that matches the same values and is cheaper for RE2, or else `pattern` itself.
 * Alternatives that begin and end with a wildcard become one: `.*a.*|.*b.*` is `.*(?:a|b).*`. As
 * they are written, the automaton needs a state for each set of them that have matched.
 * out  In arena, or borrowed from pattern. Its groups may have other numbers.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__matcher_factor(struct tide_slice pattern, struct tide_arena *arena, struct tide_slice *out);

#endif
