/* Derives the conditions with which storage skips chunks: from the line filters that see the stored
 * line, and from filters on what parsers take out of it. */
#include "pipeline_private.h"

/* The first ones leave few chunks. */
#define CONDITIONS_MAX 8u

struct conditions {
    struct tide_logs_condition *items;
    size_t count;
    struct tide_arena *arena;
    bool has_captures; /* A parser so far may begin or end a value inside of a word. */
};

/* All functions return false if there is no memory. */

static void add(struct conditions *c, struct tide_logs_condition condition)
{
    for (size_t i = 0; i < condition.needle_count; i++)
        if (condition.needles[i].len == 0)
            return;
    if (c->count < CONDITIONS_MAX)
        c->items[c->count++] = condition;
}

static bool add_for_line_filter(struct conditions *c, const struct tide_logql_line_filter *filter)
{
    struct tide_slice *needles;
    size_t count = 0;

    for (size_t i = 0; i < filter->term_count; i++)
        count += filter->terms[i].compiled->prefilter.count;
    needles = tide_arena_new_array(c->arena, count, sizeof(*needles));
    if (needles == NULL)
        return false;
    for (size_t i = 0, n = 0; i < filter->term_count; i++)
        for (size_t k = 0; k < filter->terms[i].compiled->prefilter.count; k++)
            needles[n++] = filter->terms[i].compiled->prefilter.literals[k].text;
    add(c, (struct tide_logs_condition){.needles = needles, .needle_count = count});
    return true;
}

static bool add_for_matcher(struct conditions *c, const struct tide_matcher *m)
{
    struct tide_logs_condition condition = {.label = {m->name, TIDE_SLICE("")}};
    struct tide_logql_prefilter prefilter;
    struct tide_slice *needles;

    if (m->kind == TIDE_MATCH_LITERALS) {
        condition.needles = m->literals;
        condition.needle_count = m->literal_count;
        condition.is_field = !c->has_captures;
        if (m->literal_count == 1)
            condition.label.value = m->literals[0];
    } else {
        if (tide__prefilter_of_regex(m->value, c->arena, &prefilter) != TIDE_OK)
            return false;
        condition.needles = needles =
            tide_arena_new_array(c->arena, prefilter.count, sizeof(*needles));
        if (needles == NULL)
            return false;
        for (; condition.needle_count < prefilter.count; condition.needle_count++)
            needles[condition.needle_count] = prefilter.literals[condition.needle_count].text;
    }
    add(c, condition);
    return true;
}

static bool add_for_label_filter(struct conditions *c, const struct tide_logql_filter *filter)
{
    if (filter->kind == TIDE_LOGQL_FILTER_AND)
        return add_for_label_filter(c, filter->lhs) && add_for_label_filter(c, filter->rhs);
    return c->count == CONDITIONS_MAX || !tide__requires_value(filter) ||
           add_for_matcher(c, filter->matcher);
}

bool tide__find_conditions(struct tide_logql_pipeline *p, struct tide_arena *arena)
{
    struct conditions c = {.items = tide_arena_new_array(arena, CONDITIONS_MAX, sizeof(*c.items)),
                           .arena = arena};
    bool ok = c.items != NULL, is_parsed = false;

    for (size_t i = 0; ok && i < p->leading_count; i++)
        ok = p->leading[i]->negated || add_for_line_filter(&c, p->leading[i]);
    for (size_t i = 0; ok && i < p->stage_count; i++) {
        const struct tide_logql_stage *stage = p->stages[i];

        if (tide__changes_line(stage) || stage->kind == TIDE_LOGQL_LABEL_FORMAT)
            break;
        is_parsed |= tide__is_parser(stage);
        c.has_captures |= stage->kind == TIDE_LOGQL_REGEXP || stage->kind == TIDE_LOGQL_PATTERN;
        if (is_parsed && stage->kind == TIDE_LOGQL_LABEL_FILTER)
            ok = add_for_label_filter(&c, stage->label_filter);
    }
    p->hints.conditions = c.items;
    p->hints.condition_count = c.count;
    return ok;
}
