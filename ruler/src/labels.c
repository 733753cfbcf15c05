#include "labels_private.h"

#include "rules_private.h"

#include "tide/model/sample.h"

/* Beyond this, no more names are noted. */
#define NAMES_BYTES_MAX 4096u

enum tide_err tide__text_keep(struct tide_buf *text, struct tide_arena *arena,
                              struct tide_slice *out)
{
    const bool failed = text->failed;

    *out = tide_arena_copy(arena, tide_buf_view(text));
    tide_buf_deinit(text);
    return failed || out->ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

bool tide__rule_labels(const struct tide__rule *rule, struct tide_labels from,
                       struct tide_arena *arena, struct tide_labels *out)
{
    struct tide_label_builder edit;

    if (!tide_label_builder_init(from, rule->label_count + 1, arena, &edit))
        return false;
    tide_label_builder_set(&edit, TIDE_SLICE(TIDE_LABEL_METRIC), rule->name);
    /* What a rule makes of deltas must not be added up like them. The label stays, because a series
     * from before its sender has turned to deltas may have the same other labels. */
    if (tide_slice_eq(tide_labels_get(from, TIDE_SLICE(TIDE_LABEL_TEMPORALITY)),
                      TIDE_SLICE(TIDE_TEMPORALITY_DELTA)))
        tide_label_builder_set(&edit, TIDE_SLICE(TIDE_LABEL_TEMPORALITY),
                               TIDE_SLICE("unspecified"));
    for (size_t i = 0; i < rule->label_count; i++)
        tide_label_builder_set(&edit, rule->labels[i].name, rule->labels[i].text);
    *out = (struct tide_labels){edit.pairs, edit.count};
    return true;
}

struct tide_slice tide__rule_label(const struct tide__rule *rule, struct tide_slice name)
{
    for (size_t i = 0; i < rule->label_count; i++)
        if (tide_slice_eq(rule->labels[i].name, name))
            return rule->labels[i].text;
    return (struct tide_slice){0};
}

/* Returns whether no name is missing. */
static bool is_complete(const struct tide_buf *names)
{
    return !names->failed && names->len <= NAMES_BYTES_MAX;
}

static bool has_name(const struct tide_buf *names, struct tide_slice name)
{
    struct tide_reader r = tide_reader(tide_buf_view(names));

    while (r.rest.len > 0)
        if (tide_slice_eq(tide_get_bytes(&r), name))
            return true;
    return false;
}

void tide__names_add(struct tide_buf *names, struct tide_labels labels)
{
    for (size_t i = 0; i < labels.count && is_complete(names); i++)
        if (!has_name(names, labels.pairs[i].name))
            tide_buf_bytes(names, labels.pairs[i].name);
}

bool tide__names_cover(const struct tide_buf *names, struct tide_labels stored)
{
    for (size_t i = 0; i < stored.count && is_complete(names); i++)
        if (!has_name(names, stored.pairs[i].name))
            return false;
    return true;
}
