#include "tide/labels/builder.h"

#include "tide/codec/yaml.h"

static bool reserve(struct tide_label_builder *b, struct tide_labels from, size_t more)
{
    struct tide_label *pairs = tide_arena_alloc(b->arena, (from.count + more + 1) * sizeof(*pairs));

    if (pairs == NULL) {
        b->failed = true;
        return false;
    }
    tide_copy(pairs, from.pairs, from.count * sizeof(*pairs));
    b->pairs = pairs;
    b->count = from.count;
    b->capacity = from.count + more + 1;
    return true;
}

bool tide_label_builder_init(struct tide_labels from, size_t more, struct tide_arena *arena,
                             struct tide_label_builder *out)
{
    *out = (struct tide_label_builder){.arena = arena};
    return reserve(out, from, more);
}

/* Returns whether there is a label with the name. *at is its place, or where it belongs. */
static bool find(const struct tide_label_builder *b, struct tide_slice name, size_t *at)
{
    *at = 0;
    for (size_t end = b->count; *at < end;) {
        const size_t middle = *at + (end - *at) / 2;

        if (tide_slice_cmp(b->pairs[middle].name, name) < 0)
            *at = middle + 1;
        else
            end = middle;
    }
    return *at < b->count && tide_slice_eq(b->pairs[*at].name, name);
}

static void insert(struct tide_label_builder *b, size_t at, struct tide_label label)
{
    if (label.value.len == 0 ||
        (b->count == b->capacity && !reserve(b, tide_label_builder_view(b), b->count + 16)))
        return;
    memmove(&b->pairs[at + 1], &b->pairs[at], (b->count++ - at) * sizeof(label));
    b->pairs[at] = label;
}

void tide_label_builder_set(struct tide_label_builder *b, struct tide_slice name,
                            struct tide_slice value)
{
    size_t at;

    if (!find(b, name, &at))
        insert(b, at, (struct tide_label){name, value});
    else if (value.len > 0)
        b->pairs[at].value = value;
    else
        memmove(&b->pairs[at], &b->pairs[at + 1], (--b->count - at) * sizeof(*b->pairs));
}

void tide_label_builder_fill(struct tide_label_builder *b, struct tide_labels defaults)
{
    for (size_t i = 0, at; i < defaults.count; i++)
        if (!find(b, defaults.pairs[i].name, &at))
            insert(b, at, defaults.pairs[i]);
}

enum tide_err tide_yaml_labels(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_label_builder b;
    size_t count = 0;
    enum tide_err err = tide_yaml_pairs(yaml, node, &count);

    if (!tide_label_builder_init((struct tide_labels){0}, count, yaml->arena, &b))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *key;
        const struct yaml_node_s *value = tide_yaml_pair(yaml, node, i, &key);
        struct tide_label label = {{0}, {0}};

        err = tide_yaml_string(yaml, key, &label.name);
        if (err == TIDE_OK)
            err = tide_yaml_string(yaml, value, &label.value);
        if (err == TIDE_OK &&
            (label.name.len == 0 || tide_slice_eq(label.name, TIDE_SLICE(TIDE_LABEL_METRIC))))
            err = tide_yaml_fail(yaml, key, "invalid name: \"%.*s\"", TIDE_SLICE_ARGS(label.name));
        if (label.value.len > 0)
            b.pairs[b.count++] = label;
    }
    tide_labels_sort(b.pairs, b.count);
    for (size_t i = 1; i < b.count && err == TIDE_OK; i++)
        if (tide_slice_eq(b.pairs[i - 1].name, b.pairs[i].name))
            err = tide_yaml_fail(yaml, node, "name \"%.*s\" occurs twice",
                                 TIDE_SLICE_ARGS(b.pairs[i].name));
    *(struct tide_labels *)out = tide_label_builder_view(&b);
    return err;
}

enum tide_err tide_yaml_external_labels(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out)
{
    struct tide_yaml expanding = *yaml;

    expanding.expand_env = expanding.allows_unset_env = true;
    return tide_yaml_labels(&expanding, node, out);
}
