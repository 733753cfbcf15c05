/* The parts of relabelling: rules (rule.c) are applied to labels (apply.c). */
#ifndef TIDE_RELABEL_PRIVATE_H
#define TIDE_RELABEL_PRIVATE_H

#include "tide/base/regex.h"
#include "tide/relabel/relabel.h"

#define TIDE__RELABEL_ACTIONS(X)                                                                   \
    X(REPLACE, "replace")                                                                          \
    X(KEEP, "keep")                                                                                \
    X(DROP, "drop")                                                                                \
    X(KEEPEQUAL, "keepequal")                                                                      \
    X(DROPEQUAL, "dropequal")                                                                      \
    X(HASHMOD, "hashmod")                                                                          \
    X(LABELMAP, "labelmap")                                                                        \
    X(LABELDROP, "labeldrop")                                                                      \
    X(LABELKEEP, "labelkeep")                                                                      \
    X(LOWERCASE, "lowercase")                                                                      \
    X(UPPERCASE, "uppercase")

enum tide__relabel_action {
#define TIDE__RELABEL_ENUM(name, text) TIDE__RELABEL_##name,
    TIDE__RELABEL_ACTIONS(TIDE__RELABEL_ENUM)
#undef TIDE__RELABEL_ENUM
};

/* A compiled rule. Its texts are in the arena of its struct tide_relabel. */
struct tide__rule {
    enum tide__relabel_action action;
    struct tide_slice *source_labels;
    size_t source_label_count;
    struct tide_slice separator;
    struct tide_slice target_label;
    struct tide_slice replacement;
    struct tide_regex *regex;
    uint64_t modulus;
};

struct tide_relabel {
    struct tide_arena *texts;
    size_t count;
    struct tide__rule rules[];
};

/* Gets the last eight bytes of the MD5 digest of text as a big-endian number, as hashmod defines
 * it. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__md5_tail(struct tide_slice text, uint64_t *out);

#endif
