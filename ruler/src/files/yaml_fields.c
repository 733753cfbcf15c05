#include "yaml_fields_private.h"

#include <stdlib.h>

static int compare_texts(const void *a, const void *b)
{
    return tide_slice_cmp(((const struct tide__named_text *)a)->name,
                          ((const struct tide__named_text *)b)->name);
}

enum tide_err tide__yaml_named_texts(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *out)
{
    struct tide__named_texts *texts = out;
    size_t count;
    enum tide_err err = tide_yaml_pairs(yaml, node, &count);

    if (err != TIDE_OK || count == 0)
        return err;
    texts->list = tide_arena_new_array(yaml->arena, count + 1, sizeof(*texts->list));
    if (texts->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const struct yaml_node_s *key;
        const struct yaml_node_s *value = tide_yaml_pair(yaml, node, i, &key);
        struct tide__named_text *text = &texts->list[texts->count++];

        err = tide_yaml_string(yaml, key, &text->name);
        if (err == TIDE_OK)
            err = tide_yaml_string(yaml, value, &text->text);
        if (err != TIDE_OK)
            return err;
        if (text->name.len == 0 || tide_slice_eq(text->name, TIDE_SLICE(TIDE_LABEL_METRIC)))
            return tide_yaml_fail(yaml, key, "invalid name: \"%.*s\"", TIDE_SLICE_ARGS(text->name));
    }
    qsort(texts->list, texts->count, sizeof(*texts->list), compare_texts);
    for (size_t i = 1; i < texts->count; i++)
        if (tide_slice_eq(texts->list[i - 1].name, texts->list[i].name))
            return tide_yaml_fail(yaml, node, "name \"%.*s\" occurs twice",
                                  TIDE_SLICE_ARGS(texts->list[i].name));
    return TIDE_OK;
}

enum tide_err tide__named_texts_join(struct tide_yaml *yaml, const struct tide__named_texts *outer,
                                     struct tide__named_texts *inner)
{
    const size_t total = outer->count + inner->count;
    struct tide__named_text *list;
    size_t count = 0, o = 0, i = 0;
    const enum tide_err err = tide_yaml_charge(yaml, total * sizeof(*list));

    if (err != TIDE_OK)
        return err;
    list = tide_arena_new_array(yaml->arena, total + 1, sizeof(*list));
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (o < outer->count || i < inner->count) {
        int order = o == outer->count   ? 1
                    : i == inner->count ? -1
                                        : tide_slice_cmp(outer->list[o].name, inner->list[i].name);

        o += order == 0;
        list[count++] = order < 0 ? outer->list[o++] : inner->list[i++];
    }
    *inner = (struct tide__named_texts){list, count};
    return TIDE_OK;
}
