/* Predicates on log entries, for tests of storage. They borrow their texts. */
#ifndef TIDE_TEST_SUPPORT_PREDICATES_H
#define TIDE_TEST_SUPPORT_PREDICATES_H

#include "tide/logmodel/entry.h"

static inline const struct tide_predicate *line_contains(struct tide_predicate_builder *tree,
                                                         const struct tide_slice *text)
{
    return tide_predicate_leaf(tree, (struct tide_predicate){TIDE_PREDICATE_CONTAINS,
                                                             TIDE_LOGS_FIELD_LINE, .texts = text,
                                                             .text_count = 1});
}

/* Returns the predicate that the stream or the metadata has a pair. */
static inline const struct tide_predicate *has_label(struct tide_predicate_builder *tree,
                                                     const struct tide_label *pair)
{
    struct tide_predicate leaf = {TIDE_PREDICATE_IN, TIDE_LOGS_FIELD_STREAM, pair->name,
                                  .texts = &pair->value, .text_count = 1};
    const struct tide_predicate *of_stream = tide_predicate_leaf(tree, leaf);

    leaf.source = TIDE_LOGS_FIELD_METADATA;
    return tide_predicate_or(tree, of_stream, tide_predicate_leaf(tree, leaf));
}

/* An entry with its stream, for entry_leaf_test(). */
struct tested_entry {
    struct tide_labels stream;
    struct tide_logs_entry entry;
};

/* Implements tide_predicate_tester without a parser. */
static inline enum tide_truth entry_leaf_test(void *context, const struct tide_predicate *leaf)
{
    const struct tested_entry *tested = context;
    struct tide_slice value = tested->entry.line;
    bool exists = true;

    if (leaf->source == TIDE_LOGS_FIELD_STREAM) {
        value = tide_labels_get(tested->stream, leaf->name);
        exists = value.len > 0;
    } else if (leaf->source == TIDE_LOGS_FIELD_METADATA) {
        exists = tide_logs_metadata_get(tested->entry.metadata, leaf->name, &value);
    } else if (leaf->source != TIDE_LOGS_FIELD_LINE) {
        return TIDE_TRUTH_MAYBE;
    }
    return tide_truth_of(exists && tide_predicate_allows_text(leaf, value) &&
                         (leaf->accepts == NULL || leaf->accepts(leaf->context, &value)));
}

#endif
