/* Finds out whether a pipeline may run on the representatives of groups instead of on entries, and
 * what it does with each label. A representative has the fields and the metadata with some names,
 * and nothing else of its entries: neither their time nor the rest of their lines. */
#include "pipeline_private.h"

#include "tide/base/compare.h"
#include "tide/template/log_template.h"

#include <math.h>

static bool reads_only_labels(const struct tide_template *template)
{
    const struct tide_template_inputs *inputs = tide_template_inputs(template);

    return !inputs->line && !inputs->clock && !inputs->timestamp;
}

/* Returns whether a stage treats an entry like its representative. */
static bool suits_groups(const struct tide_logql_stage *stage, bool sees_stored_line)
{
    const bool has_columns = tide__parser_bit(stage) != 0;

    for (const struct tide_logql_param *param = stage->params;
         stage->param_count > 0 && param < stage->params + stage->param_count; param++)
        if (has_columns ? tide__key_of(param).len == 0
                        : param->template != NULL && !reads_only_labels(param->template))
            return false;
    if (has_columns)
        return sees_stored_line && !stage->strict && !stage->keep_empty;
    if (stage->kind == TIDE_LOGQL_LINE_FORMAT)
        return reads_only_labels(stage->template);
    return stage->kind == TIDE_LOGQL_LABEL_FILTER || stage->kind == TIDE_LOGQL_LABEL_FORMAT ||
           stage->kind == TIDE_LOGQL_UNWRAP || stage->kind == TIDE_LOGQL_DROP ||
           stage->kind == TIDE_LOGQL_KEEP;
}

/* ---- What a pipeline does with the value of a label ---- */

struct uses {
    struct tide_slice name;
    size_t count;
    double threshold; /* A comparison with a number has this threshold; otherwise it is NaN. */
    const struct tide_logql_stage *unwrap; /* May be NULL. */
};

static void uses_in_filter(struct uses *uses, const struct tide_logql_filter *filter)
{
    const struct tide_matcher *m = filter->matcher;

    if (filter->lhs != NULL) {
        uses_in_filter(uses, filter->lhs);
        uses_in_filter(uses, filter->rhs);
        return;
    }
    if (!tide_slice_eq(filter->name, uses->name))
        return;
    /* A filter on __error__ does not see a field of that name, and all numbers are not empty. */
    if (filter->kind == TIDE_LOGQL_FILTER_STRING &&
        (tide_slice_eq(filter->name, TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR)) ||
         (m->op == TIDE_MATCH_NE && m->value.len == 0)))
        return;
    if (filter->kind == TIDE_LOGQL_FILTER_NUMBER)
        uses->threshold = filter->value;
    uses->count++;
}

static void uses_in_template(struct uses *uses, const struct tide_template *template)
{
    const struct tide_template_inputs *inputs = tide_template_inputs(template);

    for (size_t i = 0; i < inputs->label_count; i++)
        uses->count += tide_slice_eq(inputs->labels[i], uses->name);
}

/* A value that moves from one name to another counts as a use of both. */
static void uses_in_param(struct uses *uses, const struct tide_logql_stage *stage,
                          const struct tide_logql_param *param)
{
    const bool is_target = tide_slice_eq(param->name, uses->name);

    if (tide__is_parser(stage))
        uses->count += is_target != tide_slice_eq(tide__key_of(param), uses->name);
    else if (stage->kind != TIDE_LOGQL_DROP || param->matcher != NULL)
        uses->count += is_target;
    if (param->template != NULL)
        uses_in_template(uses, param->template);
    else if (stage->kind == TIDE_LOGQL_LABEL_FORMAT)
        uses->count += tide_slice_eq(param->value, uses->name);
}

static struct uses uses_of(const struct tide_logql_pipeline *p, struct tide_slice name)
{
    struct uses uses = {name, tide__names_have(p->grouping.labels, p->grouping.label_count, name),
                        (double)NAN, NULL};

    for (size_t i = 0; i < p->stage_count; i++) {
        const struct tide_logql_stage *stage = p->stages[i];

        if (stage->kind == TIDE_LOGQL_LABEL_FILTER)
            uses_in_filter(&uses, stage->label_filter);
        if (stage->kind == TIDE_LOGQL_LINE_FORMAT)
            uses_in_template(&uses, stage->template);
        if (stage->kind == TIDE_LOGQL_UNWRAP && tide_slice_eq(stage->text, name)) {
            uses.unwrap = stage;
            uses.count++;
        }
        for (size_t k = 0; k < stage->param_count; k++)
            uses_in_param(&uses, stage, &stage->params[k]);
    }
    return uses;
}

/* Returns whether logfmt leaves a label as it is once json, the stream or the metadata has it. */
static bool is_final(const struct tide_logql_pipeline *p, struct tide_slice name)
{
    bool is_parsed = false, may_be_removed = false;

    for (size_t i = 0; i < p->stage_count; i++) {
        const struct tide_logql_stage *stage = p->stages[i];
        const bool is_json = stage->kind == TIDE_LOGQL_JSON;

        if (stage->kind == TIDE_LOGQL_LOGFMT &&
            (!is_parsed || may_be_removed || stage->param_count > 0))
            return false;
        is_parsed |= is_json && stage->param_count == 0;
        may_be_removed |= stage->kind == TIDE_LOGQL_KEEP || stage->kind == TIDE_LOGQL_LABEL_FORMAT;
        for (size_t k = 0; k < stage->param_count; k++) {
            if (!tide_slice_eq(stage->params[k].name, name))
                continue;
            is_parsed |= is_json && tide_slice_eq(tide__key_of(&stage->params[k]), name);
            may_be_removed |= stage->kind == TIDE_LOGQL_DROP;
        }
    }
    return true;
}

static bool unwrap_convert(const void *stage, struct tide_slice text, double *out)
{
    return tide__convert(((const struct tide_logql_stage *)stage)->conversion, text, out);
}

static struct tide_logs_name_use use_of(const struct tide_logql_pipeline *p, struct tide_slice name)
{
    const struct uses uses = uses_of(p, name);
    struct tide_logs_name_use use = {.threshold = uses.count == 1 ? uses.threshold : (double)NAN,
                                     .is_final = is_final(p, name)};
    bool finds_all = false; /* A parser has no arguments. */

    if (uses.count == 1 && uses.unwrap != NULL) {
        use.convert = unwrap_convert;
        use.context = uses.unwrap;
    }
    for (size_t i = 0; i < p->stage_count; i++) {
        const struct tide_logql_stage *stage = p->stages[i];

        finds_all |= tide__is_parser(stage) && stage->param_count == 0;
        for (size_t k = 0; tide__is_parser(stage) && k < stage->param_count; k++)
            if (tide_slice_eq(tide__key_of(&stage->params[k]), name))
                use.keyed_by |= tide__parser_bit(stage);
    }
    use.is_no_field = !finds_all && use.keyed_by == 0;
    return use;
}

/* ---- The names of groups ---- */

/* Returns false if there are too many names, or if this one rules out groups. */
static bool name_add(struct tide__groups *groups, struct tide_slice name)
{
    if (tide__names_have(groups->names, groups->name_count, name))
        return true;
    /* Two fields may compete for such a label, and a representative has them in another order. */
    if (groups->name_count == TIDE_LOGS_GROUP_NAMES_MAX ||
        tide_slice_ends(name, TIDE_SLICE(TIDE_LOGS_EXTRACTED)))
        return false;
    groups->names[groups->name_count++] = name;
    tide_sort(groups->names, groups->name_count, sizeof(name), tide_compare_slices);
    return true;
}

static bool names_find(const struct tide_logql_pipeline *p, struct tide__groups *groups)
{
    for (size_t i = 0; i < p->needed_count; i++) {
        const bool is_error = tide_slice_eq(p->needed[i], TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR));

        if ((!is_error || uses_of(p, p->needed[i]).count > 0) && !name_add(groups, p->needed[i]))
            return false;
    }
    for (size_t i = 0; i < p->stage_count; i++)
        for (size_t k = 0; tide__is_parser(p->stages[i]) && k < p->stages[i]->param_count; k++)
            if (!name_add(groups, tide__key_of(&p->stages[i]->params[k])))
                return false;
    return true;
}

void tide__plan_groups(struct tide_logql_pipeline *p)
{
    struct tide__groups *groups = &p->groups;

    if (p->needs_all || p->leading_count > 0)
        return;
    for (size_t i = 0; i < p->stage_count; i++) {
        if (!suits_groups(p->stages[i], !groups->changes_lines))
            return;
        groups->changes_lines |= tide__changes_line(p->stages[i]);
        groups->parsers |= tide__parser_bit(p->stages[i]);
    }
    groups->are_allowed = names_find(p, groups);
    for (size_t i = 0; groups->are_allowed && i < groups->name_count; i++)
        groups->uses[i] = use_of(p, groups->names[i]);
}

void tide_logql_pipeline_allow_groups(const struct tide_logql_pipeline *p, bool needs_lengths,
                                      struct tide_logs_hints *hints)
{
    if (!p->groups.are_allowed || (needs_lengths && p->groups.changes_lines))
        return;
    hints->allows_groups = true;
    hints->parsers = p->groups.parsers;
    hints->metadata_names = p->groups.names;
    hints->metadata_name_count = p->groups.name_count;
    hints->uses = p->groups.uses;
}
