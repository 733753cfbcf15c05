#include "dependencies_private.h"

bool tide__selector_metric(const struct tide_selector *selector, uint64_t *out)
{
    for (size_t i = 0; i < selector->matcher_count; i++) {
        const struct tide_matcher *matcher = &selector->matchers[i];
        const bool is_state = tide_slice_eq(matcher->value, TIDE_SLICE("ALERTS_FOR_STATE"));

        if (matcher->op == TIDE_MATCH_EQ && matcher->value.len > 0 &&
            tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_METRIC))) {
            *out = tide__name_hash(is_state ? TIDE_SLICE("ALERTS") : matcher->value);
            return true;
        }
    }
    return false;
}

static bool calls(const struct tide_expr *expr, enum tide_fn fn)
{
    const struct tide_expr *child;

    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        if (calls(child, fn))
            return true;
    return expr->kind == TIDE_EXPR_CALL && expr->u.call.fn == fn;
}

enum tide_err tide__metrics_find(const struct tide_promql *query, struct tide_arena *arena,
                                 struct tide__rule *rule)
{
    rule->metrics = tide_arena_new_array(arena, query->selector_count + 1, sizeof(*rule->metrics));
    for (size_t i = 0; rule->metrics != NULL && i < query->selector_count; i++) {
        uint64_t metric;

        if (!tide__selector_metric(&query->selectors[i]->u.selector, &metric))
            rule->any_metric = true;
        else if (!tide__rule_reads(rule, metric))
            rule->metrics[rule->metric_count++] = metric;
    }
    rule->any_metric = rule->any_metric || calls(query->root, TIDE_FN_INFO);
    return rule->metrics == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

bool tide__rule_reads(const struct tide__rule *rule, uint64_t metric)
{
    if (rule->any_metric)
        return true;
    for (size_t i = 0; i < rule->metric_count; i++)
        if (rule->metrics[i] == metric)
            return true;
    return false;
}

bool tide__rule_has_template_queries(const struct tide__rule *rule)
{
    for (size_t i = 0; i < rule->label_count + rule->annotation_count; i++) {
        const struct tide__named_text *text =
            i < rule->label_count ? &rule->labels[i] : &rule->annotations[i - rule->label_count];

        if (text->t != NULL && tide_slice_find(text->text, TIDE_SLICE("query")) != SIZE_MAX)
            return true;
    }
    return false;
}
