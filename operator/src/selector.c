#include "selector_private.h"

#include "tide/base/ascii.h"

struct tide__requirements tide__requirements_of(const struct tide_json_value *selector)
{
    const struct tide_json_value *pairs = tide__field_map(selector, "matchLabels");
    const struct tide_json_value *expressions = tide__field_list(selector, "matchExpressions");

    return (struct tide__requirements){.pair = pairs + 1,
                                       .pairs_end = pairs + pairs->span,
                                       .expression = expressions + 1,
                                       .expressions_end = expressions + expressions->span};
}

/* Returns whether a text has only the characters of keys and values of labels. Others would have a
 * meaning in a regular expression, or in the text of a selector. */
static bool is_label_text(struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (!tide_is_alnum(text.ptr[i]) && !tide_is_one_of(text.ptr[i], "-_./"))
            return false;
    return true;
}

static const char *check_texts(const struct tide__requirement *requirement)
{
    if (requirement->key.len == 0 || !is_label_text(requirement->key))
        return "a key is not the name of a label";
    for (size_t i = 0; i < requirement->value_count; i++)
        if (requirement->values[i].type != TIDE_JSON_STRING ||
            !is_label_text(requirement->values[i].as.text))
            return "a value is not that of a label";
    return NULL;
}

static const char *read_expression(const struct tide_json_value *expression,
                                   struct tide__requirement *out)
{
    const struct tide_json_value *values = tide__field_list(expression, "values");
    const bool is_not_in = tide__field_is(expression, "operator", "NotIn");
    const bool is_missing = tide__field_is(expression, "operator", "DoesNotExist");

    *out = (struct tide__requirement){.key = tide__field_text(expression, "key"),
                                      .is_negated = is_not_in || is_missing,
                                      .values = values + 1,
                                      .value_count = values->span - 1};
    if (is_not_in || tide__field_is(expression, "operator", "In"))
        return out->value_count > 0 ? NULL : "the operators In and NotIn need values";
    if (is_missing || tide__field_is(expression, "operator", "Exists"))
        return out->value_count == 0 ? NULL
                                     : "the operators Exists and DoesNotExist take no values";
    return "the operator must be In, NotIn, Exists or DoesNotExist";
}

bool tide__requirements_next(struct tide__requirements *all, struct tide__requirement *out)
{
    if (all->error != NULL)
        return false;
    if (all->pair < all->pairs_end) {
        const struct tide_json_value *value = all->pair + 1;

        *out = (struct tide__requirement){
            .key = all->pair->as.text, .values = value, .value_count = 1};
        all->pair = value + value->span;
    } else if (all->expression < all->expressions_end) {
        all->error = read_expression(all->expression, out);
        all->expression += all->expression->span;
    } else {
        return false;
    }
    if (all->error == NULL)
        all->error = check_texts(out);
    return all->error == NULL;
}

const char *tide__selector_error(const struct tide_json_value *selector)
{
    struct tide__requirements all = tide__requirements_of(selector);
    struct tide__requirement requirement;

    while (tide__requirements_next(&all, &requirement))
        continue;
    return all.error;
}

bool tide__selector_is_empty(const struct tide_json_value *selector)
{
    const struct tide__requirements all = tide__requirements_of(selector);

    return all.pair == all.pairs_end && all.expression == all.expressions_end;
}

static bool is_met(const struct tide__requirement *requirement,
                   const struct tide_json_value *labels)
{
    const struct tide_json_value *label =
        tide_json_member(tide__field_map(labels, ""), requirement->key);
    bool is_found = label != NULL && requirement->value_count == 0;

    for (size_t i = 0; label != NULL && i < requirement->value_count; i++)
        is_found |= tide_slice_eq(tide__field_text(label, ""), requirement->values[i].as.text);
    return is_found != requirement->is_negated;
}

bool tide__selector_matches(const struct tide_json_value *selector,
                            const struct tide_json_value *labels)
{
    struct tide__requirements all = tide__requirements_of(selector);
    struct tide__requirement requirement;

    while (tide__requirements_next(&all, &requirement))
        if (!is_met(&requirement, labels))
            return false;
    return all.error == NULL;
}

static void print_requirement(const struct tide__requirement *requirement, struct tide_buf *out)
{
    if (requirement->value_count == 0 && requirement->is_negated)
        tide_buf_byte(out, '!');
    tide_buf_slice(out, requirement->key);
    if (requirement->value_count == 0)
        return;
    tide_buf_str(out, requirement->is_negated ? " notin (" : " in (");
    for (size_t i = 0; i < requirement->value_count; i++) {
        tide_buf_str(out, i > 0 ? "," : "");
        tide_buf_slice(out, requirement->values[i].as.text);
    }
    tide_buf_byte(out, ')');
}

void tide__selector_print(const struct tide_json_value *selector, struct tide_buf *out)
{
    struct tide__requirements all = tide__requirements_of(selector);
    struct tide__requirement requirement;

    for (size_t i = 0; tide__requirements_next(&all, &requirement); i++) {
        tide_buf_str(out, i > 0 ? "," : "");
        print_requirement(&requirement, out);
    }
}
