/* Parses the label set of a series in PromQL notation. */
#include "tide/promql/parse.h"

/* Returns whether the text is {} without labels, which is no selector. */
static bool is_empty_set(struct tide_slice text)
{
    static const uint8_t set[] = {'{', '}'};
    size_t braces = 0;

    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] != ' ' && (braces > 1 || text.ptr[i] != set[braces++]))
            return false;
    return braces == 2;
}

enum tide_err tide_promql_parse_series(struct tide_slice text, struct tide_arena *arena,
                                       struct tide_labels *out, struct tide_diag *diag)
{
    struct tide_promql selector;
    struct tide_label *pairs;
    size_t count;
    enum tide_err err;

    *out = (struct tide_labels){NULL, 0};
    if (is_empty_set(text))
        return TIDE_OK;
    err = tide_promql_parse_selector(text, arena, &selector, diag);
    if (err != TIDE_OK)
        return err;
    count = selector.root->u.selector.matcher_count;
    pairs = tide_arena_new_array(arena, count, sizeof(*pairs));
    if (pairs == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_matcher *matcher = &selector.root->u.selector.matchers[i];

        pairs[i] = (struct tide_label){matcher->name, matcher->value};
        if (matcher->op != TIDE_MATCH_EQ)
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "label %.*s: only = is allowed in the labels of a series",
                                TIDE_SLICE_ARGS(matcher->name));
    }
    tide_promql_release(&selector);
    if (err != TIDE_OK)
        return err;
    tide_labels_sort(pairs, count);
    for (size_t i = 1; i < count; i++)
        if (tide_slice_eq(pairs[i - 1].name, pairs[i].name))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "duplicate label %.*s",
                                 TIDE_SLICE_ARGS(pairs[i].name));
    out->pairs = pairs;
    for (size_t i = 0; i < count; i++)
        if (pairs[i].value.len > 0)
            pairs[out->count++] = pairs[i];
    return TIDE_OK;
}
