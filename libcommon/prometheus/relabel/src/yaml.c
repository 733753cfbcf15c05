#include "tide/relabel/yaml.h"

struct relabel_node {
    struct tide_slice separator, regex, modulus, target_label, replacement, action;
    struct tide_yaml_strings source_labels;
};

/* Returns a NUL-terminated copy, or NULL if the key was not given. */
static char *string_of(struct tide_yaml *yaml, struct tide_slice text)
{
    return text.ptr == NULL ? NULL : tide_arena_printf(yaml->arena, "%.*s", TIDE_SLICE_ARGS(text));
}

enum tide_err tide_yaml_relabel_rule(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *rule)
{
    static const struct tide_yaml_key keys[] = {
        {"source_labels", tide_yaml_list, offsetof(struct relabel_node, source_labels)},
        {"separator", tide_yaml_string, offsetof(struct relabel_node, separator)},
        {"regex", tide_yaml_string, offsetof(struct relabel_node, regex)},
        {"modulus", tide_yaml_string, offsetof(struct relabel_node, modulus)},
        {"target_label", tide_yaml_string, offsetof(struct relabel_node, target_label)},
        {"replacement", tide_yaml_string, offsetof(struct relabel_node, replacement)},
        {"action", tide_yaml_string, offsetof(struct relabel_node, action)},
    };
    struct tide_relabel_rule *out = rule;
    struct relabel_node from = {.source_labels = {NULL, 0}};
    enum tide_err err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    if (err != TIDE_OK)
        return err;
    *out = (struct tide_relabel_rule){
        .source_labels =
            tide_arena_new_array(yaml->arena, from.source_labels.count + 1, sizeof(char *)),
        .source_labels_count = (unsigned)from.source_labels.count,
        .separator = string_of(yaml, from.separator),
        .regex = string_of(yaml, from.regex),
        .modulus = string_of(yaml, from.modulus),
        .target_label = string_of(yaml, from.target_label),
        .replacement = string_of(yaml, from.replacement),
        .action = string_of(yaml, from.action),
    };
    for (size_t i = 0; i < from.source_labels.count && out->source_labels != NULL; i++)
        out->source_labels[i] = string_of(yaml, from.source_labels.list[i]);
    return out->source_labels == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide_yaml_relabel(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    void *rules = NULL;
    struct tide_diag why = {{0}};
    size_t count = 0;
    enum tide_err err = tide_yaml_array(yaml, node, tide_yaml_relabel_rule,
                                        sizeof(struct tide_relabel_rule), &rules, &count);

    if (err == TIDE_OK && count > 0)
        err = tide_relabel_new(rules, count, out, &why);
    if (err == TIDE_ERR_INVALID && why.text[0] != '\0')
        return tide_yaml_fail(yaml, node, "%s", why.text);
    return err;
}
