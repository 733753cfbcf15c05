/* Builds a label set in an arena. Threads: one at a time. */
#ifndef TIDE_LABELS_BUILDER_H
#define TIDE_LABELS_BUILDER_H

#include "tide/labels/labels.h"

/* Sorted pairs, which borrow their texts. An empty one needs only `arena`. */
struct tide_label_builder {
    struct tide_arena *arena;
    struct tide_label *pairs;
    size_t count, capacity;
    bool failed; /* There was no memory, and a label is missing. */
};

/* Begins with a copy of the pairs. Adding up to `more` others cannot fail. Returns false, and sets
 * `failed`, if there is no memory. */
bool tide_label_builder_init(struct tide_labels from, size_t more, struct tide_arena *arena,
                             struct tide_label_builder *out);
/* Sets a label; an empty value removes it. */
void tide_label_builder_set(struct tide_label_builder *b, struct tide_slice name,
                            struct tide_slice value);
/* Sets those of the labels that the builder does not have yet. They need not be sorted. */
void tide_label_builder_fill(struct tide_label_builder *b, struct tide_labels defaults);
/* Returns a formatted text in the builder's arena. Sets `failed` if there is no memory. */
#define TIDE_LABEL_PRINTF(b, ...)                                                                  \
    tide_label_builder_text(b, tide_arena_printf((b)->arena, __VA_ARGS__))
static inline struct tide_slice tide_label_builder_text(struct tide_label_builder *b,
                                                        const char *text)
{
    b->failed |= text == NULL;
    return tide_slice_str(text == NULL ? "" : text);
}
/* Returns the labels. They are valid until the next change. */
static inline struct tide_labels tide_label_builder_view(const struct tide_label_builder *b)
{
    return (struct tide_labels){b->pairs, b->count};
}

struct tide_yaml;
struct yaml_node_s;
/* Reads a mapping, for tide_yaml_key.read. `out` is a struct tide_labels. Empty values are left
 * out, and a metric name is an error. */
enum tide_err tide_yaml_labels(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out);
/* Does the same for Prometheus' external_labels, in which ${VAR} is an environment variable. */
enum tide_err tide_yaml_external_labels(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out);

#endif
