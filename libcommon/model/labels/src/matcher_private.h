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
/* Deeper nested groups are left to RE2. */
#define LITERALS_DEPTH_MAX 16

/* If pattern is a simple form, sets *simple and the fields kind, literals, prefix and needs_more of
 * m. For values in valid UTF-8 it then matches exactly what RE2 would match. Otherwise m is
 * unchanged, and RE2 must compile the pattern and report its errors.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__matcher_parse(struct tide_matcher *m,
                                                    struct tide_slice pattern,
                                                    struct tide_arena *arena, bool *simple);

#endif
