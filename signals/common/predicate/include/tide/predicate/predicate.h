/* Predicates: trees of conditions, with which storage skips what a query cannot match. A subject is
 * whatever a tree is tested for, such as a chunk or a row. Design: docs/design/predicates.md.
 *
 * NULL is the predicate that says nothing: each subject may satisfy it. All functions take it.
 * Threads: a tree is immutable, so any number may test it at once. */
#ifndef TIDE_PREDICATE_PREDICATE_H
#define TIDE_PREDICATE_PREDICATE_H

#include "tide/base/slice.h"

enum tide_predicate_op {
    /* A leaf holds if the subject has its field with such a value, which `accepts` also accepts. */
    TIDE_PREDICATE_EXISTS,   /* Any value. */
    TIDE_PREDICATE_IN,       /* One of the texts, which are sorted. */
    TIDE_PREDICATE_PREFIX,   /* A text that begins with one of the texts. */
    TIDE_PREDICATE_CONTAINS, /* A text that contains one of the texts. */
    TIDE_PREDICATE_RANGE,    /* A number from min to max, both inclusive. */

    TIDE_PREDICATE_NOT, /* Its one child is a leaf without `accepts`. */
    TIDE_PREDICATE_AND,
    TIDE_PREDICATE_OR /* Without children, nothing satisfies it. */
};

/* Everything is borrowed. */
struct tide_predicate {
    enum tide_predicate_op op;
    unsigned source; /* With the name, it is the field of a leaf. Each signal defines its own. */
    struct tide_slice name;
    const struct tide_slice *texts;
    size_t text_count;
    double min, max;
    /* A further test of a value, whose type the signal defines. It may also accept a value that
     * would take too long to test. Any thread may call it. May be NULL. */
    bool (*accepts)(const void *context, const void *value);
    const void *context;
    const struct tide_predicate *const *children;
    size_t child_count;
    unsigned cost;     /* The children of an `and` are tested from the lowest cost on. */
    bool ignores_case; /* For CONTAINS, whose texts then have no capital ASCII letters. */
};

/* Nothing satisfies it. */
extern const struct tide_predicate tide_predicate_never;

/* ---- Building ---- */

/* Each leaf may cost a pass over each chunk, so a query has no more. */
#define TIDE_PREDICATE_LEAVES_MAX 256u

/* Set the arena, which gets the nodes, and zero the rest. Without memory, and beyond the limit of
 * leaves, functions return a tree that says less. So the caller checks `failed` only at the end. */
struct tide_predicate_builder {
    struct tide_arena *arena;
    size_t leaf_count;
    bool failed; /* There was no memory. */
};

/* Returns a zeroed array for a leaf to point to, or NULL if there is no memory. */
void *tide_predicate_array(struct tide_predicate_builder *builder, size_t count, size_t bytes_each);
/* Returns a copy of a leaf. */
const struct tide_predicate *tide_predicate_leaf(struct tide_predicate_builder *builder,
                                                 struct tide_predicate leaf);
/* Returns the predicate that a subject does not have a field. */
const struct tide_predicate *tide_predicate_absent(struct tide_predicate_builder *builder,
                                                   struct tide_predicate field);
const struct tide_predicate *tide_predicate_and(struct tide_predicate_builder *builder,
                                                const struct tide_predicate *a,
                                                const struct tide_predicate *b);
const struct tide_predicate *tide_predicate_or(struct tide_predicate_builder *builder,
                                               const struct tide_predicate *a,
                                               const struct tide_predicate *b);

/* ---- Leaves. These compare values with the operator, and do not call `accepts`. ---- */

bool tide_predicate_allows_text(const struct tide_predicate *leaf, struct tide_slice text);
/* Returns whether it allows some number from min to max, both inclusive. */
bool tide_predicate_allows_range(const struct tide_predicate *leaf, double min, double max);

/* Returns whether `is_wanted` is true for some leaf of a tree. */
bool tide_predicate_has_leaf(const struct tide_predicate *tree,
                             bool (*is_wanted)(const struct tide_predicate *leaf));

/* ---- Evaluation, in Kleene's three-valued logic ---- */

enum tide_truth { TIDE_TRUTH_NO, TIDE_TRUTH_MAYBE, TIDE_TRUTH_YES };

static inline enum tide_truth tide_truth_of(bool holds)
{
    return holds ? TIDE_TRUTH_YES : TIDE_TRUTH_NO;
}

/* Returns what is known about a leaf. TIDE_TRUTH_MAYBE is always correct. */
typedef enum tide_truth (*tide_predicate_tester)(void *context, const struct tide_predicate *leaf);

/* Evaluates a tree for one subject. It tests no more leaves than the result needs. */
enum tide_truth tide_predicate_test(const struct tide_predicate *tree, tide_predicate_tester tester,
                                    void *context);

/* Clears the candidates for which a leaf is known to be `excluded`. That is TIDE_TRUTH_NO, or
 * TIDE_TRUTH_YES for a negated leaf. It is always correct to clear fewer. At least one is set. */
typedef void (*tide_predicate_narrower)(void *context, const struct tide_predicate *leaf,
                                        enum tide_truth excluded, bool *candidates);

/* Each `or` within another one takes two arrays. Deeper ones exclude nothing. */
#define TIDE_PREDICATE_SCRATCH_ARRAYS 8u

struct tide_predicate_selector {
    size_t count;  /* There are so many subjects. */
    bool *scratch; /* Room for TIDE_PREDICATE_SCRATCH_ARRAYS * count items. */
    tide_predicate_narrower narrow;
    void *context;
};

/* Evaluates a tree for many subjects, one leaf at a time. It clears the candidates for which the
 * tree is TIDE_TRUTH_NO, and returns whether any is left. */
bool tide_predicate_select(const struct tide_predicate *tree,
                           const struct tide_predicate_selector *selector, bool *candidates);

#endif
