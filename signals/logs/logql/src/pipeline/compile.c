/* Orders the stages of a pipeline, and finds out what they need of the entries. */
#include "pipeline_private.h"

#include "tide/base/compare.h"
#include "tide/template/log_template.h"

/* ---- Lists, which are collected in a buffer ---- */

static void add_name(struct tide_buf *names, struct tide_slice name)
{
    tide_buf_add(names, &name, sizeof(name));
}

/* Moves a list to the arena. Returns NULL if there is no memory. */
static void *finish_list(struct tide_buf *list, size_t bytes_each, struct tide_arena *arena,
                         size_t *count)
{
    void *items = list->failed ? NULL : tide_arena_alloc(arena, list->len);

    *count = items == NULL ? 0 : list->len / bytes_each;
    if (*count > 0)
        memcpy(items, list->ptr, list->len);
    tide_buf_deinit(list);
    return items;
}

/* Does the same for names, which it sorts, without duplicates. */
static struct tide_slice *finish_names(struct tide_buf *list, struct tide_arena *arena,
                                       size_t *count)
{
    size_t all;
    struct tide_slice *names = finish_list(list, sizeof(*names), arena, &all);

    *count = 0;
    tide_sort(names, all, sizeof(*names), tide_compare_slices);
    for (size_t i = 0; i < all; i++)
        if (*count == 0 || !tide_slice_eq(names[*count - 1], names[i]))
            names[(*count)++] = names[i];
    return names;
}

/* ---- Kinds of stages ---- */

static bool reads_line(const struct tide_logql_stage *stage)
{
    for (size_t i = 0; i < stage->param_count; i++)
        if (stage->params[i].template != NULL &&
            tide_template_inputs(stage->params[i].template)->line)
            return true;
    return stage->kind == TIDE_LOGQL_LINE_FILTER || tide__is_parser(stage) ||
           tide__changes_line(stage);
}

/* Returns whether a stage is a filter such as `|= ""`, which dashboards send for empty variables.
 */
static bool keeps_every_line(const struct tide_logql_stage *stage)
{
    for (size_t i = 0; i < stage->line_filter.term_count; i++) {
        const struct tide__literal *literal =
            stage->line_filter.terms[i].compiled->prefilter.literals;

        if (literal->text.len == 0 && literal->sufficient)
            return !stage->line_filter.negated;
    }
    return false;
}

/* ---- The labels that are needed ---- */

/* A label that ends in _extracted may come from a field without that suffix. */
static void need(struct tide_buf *names, struct tide_slice name)
{
    add_name(names, name);
    for (int i = 0; i < 2 && tide_slice_ends(name, TIDE_SLICE(TIDE_LOGS_EXTRACTED)); i++) {
        name.len -= strlen(TIDE_LOGS_EXTRACTED);
        add_name(names, name);
    }
}

static void need_for_filter(struct tide_buf *names, const struct tide_logql_filter *filter)
{
    if (filter->lhs == NULL) {
        need(names, filter->name);
        return;
    }
    need_for_filter(names, filter->lhs);
    need_for_filter(names, filter->rhs);
}

static void need_for_template(struct tide_logql_pipeline *p, struct tide_buf *names,
                              const struct tide_template *t)
{
    const struct tide_template_inputs *inputs = tide_template_inputs(t);

    p->reads_clock = p->reads_clock || inputs->clock;
    p->needs_all = p->needs_all || inputs->all_labels;
    for (size_t i = 0; i < inputs->label_count; i++)
        need(names, inputs->labels[i]);
}

static void need_for_stage(struct tide_logql_pipeline *p, struct tide_buf *names,
                           const struct tide_logql_stage *stage)
{
    if (stage->kind == TIDE_LOGQL_LABEL_FILTER)
        need_for_filter(names, stage->label_filter);
    else if (stage->kind == TIDE_LOGQL_UNWRAP)
        need(names, stage->text);
    else if (stage->kind == TIDE_LOGQL_LINE_FORMAT)
        need_for_template(p, names, stage->template);
    for (size_t i = 0; i < stage->param_count && stage->kind == TIDE_LOGQL_LABEL_FORMAT; i++) {
        if (stage->params[i].template != NULL)
            need_for_template(p, names, stage->params[i].template);
        else
            need(names, stage->params[i].value);
    }
}

/* Returns the last `keep` if no parser follows it, or else NULL. */
static const struct tide_logql_stage *final_keep(const struct tide_logql_log *log)
{
    for (size_t i = log->stage_count; i > 0 && !tide__is_parser(&log->stages[i - 1]); i--)
        if (log->stages[i - 1].kind == TIDE_LOGQL_KEEP)
            return &log->stages[i - 1];
    return NULL;
}

static bool is_by(const struct tide_logql_grouping *grouping)
{
    return grouping->written && !grouping->without;
}

static bool find_needed(struct tide_logql_pipeline *p, const struct tide_logql_log *log,
                        struct tide_arena *arena)
{
    const bool by = is_by(&p->grouping);
    const struct tide_logql_stage *keep = by ? NULL : final_keep(log);
    struct tide_buf names = {0};

    p->needs_all = !by && keep == NULL;
    for (size_t i = 0; by && i < p->grouping.label_count; i++)
        need(&names, p->grouping.labels[i]);
    for (size_t i = 0; keep != NULL && i < keep->param_count; i++)
        need(&names, keep->params[i].name);
    for (size_t i = 0; i < log->stage_count; i++)
        need_for_stage(p, &names, &log->stages[i]);
    p->needed = finish_names(&names, arena, &p->needed_count);
    p->needed_lengths = p->needs_all ? UINT64_MAX : 0;
    for (size_t i = 0; i < p->needed_count; i++)
        p->needed_lengths |= UINT64_C(1) << p->needed[i].len % 64;
    p->parsed_enough = by && !p->needs_all ? p->needed_count : SIZE_MAX;
    p->keeps_parser_errors =
        by && tide__names_have(p->needed, p->needed_count, TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR));
    return p->needed != NULL;
}

static bool copy_grouping(struct tide_logql_pipeline *p, const struct tide_logql_log *log,
                          const struct tide_logql_grouping *grouping, struct tide_arena *arena)
{
    struct tide_buf names = {0};

    p->grouping = (struct tide_logql_grouping){.written = true, .without = !is_by(grouping)};
    for (size_t i = 0; i < grouping->label_count; i++)
        add_name(&names, grouping->labels[i]);
    for (size_t i = 0; i < log->stage_count && p->grouping.without; i++)
        if (log->stages[i].kind == TIDE_LOGQL_UNWRAP)
            add_name(&names, log->stages[i].text);
    p->grouping.labels = finish_names(&names, arena, &p->grouping.label_count);
    return p->grouping.labels != NULL;
}

/* ---- The order of stages ---- */

static bool order_stages(struct tide_logql_pipeline *p, const struct tide_logql_log *log,
                         struct tide_arena *arena)
{
    bool is_stored_line = true;

    p->leading = tide_arena_new_array(arena, log->stage_count, sizeof(const void *));
    p->stages = tide_arena_new_array(arena, log->stage_count, sizeof(const void *));
    if (p->leading == NULL || p->stages == NULL)
        return false;
    for (size_t i = 0; i < log->stage_count; i++) {
        const struct tide_logql_stage *stage = &log->stages[i];

        /* A parser of which no label is needed does not run, and cannot fail, as in Loki. */
        if (keeps_every_line(stage) ||
            (p->parsed_enough == 0 && tide__is_parser(stage) && !tide__changes_line(stage)))
            continue;
        if (stage->kind == TIDE_LOGQL_LINE_FILTER && is_stored_line)
            p->leading[p->leading_count++] = &stage->line_filter;
        else
            p->stages[p->stage_count++] = stage;
        is_stored_line = is_stored_line && !tide__changes_line(stage);
        p->hints.needs_lines = p->hints.needs_lines || reads_line(stage);
    }
    return true;
}

/* ---- Pipelines ---- */

enum tide_err tide_logql_pipeline_new(const struct tide_logql_log *log,
                                      const struct tide_logql_output *output,
                                      struct tide_arena *arena,
                                      const struct tide_logql_pipeline **out)
{
    struct tide_logql_pipeline *p = tide_arena_new_array(arena, 1, sizeof(*p));

    if (p == NULL)
        return TIDE_ERR_NO_MEMORY;
    p->hints.needs_lines = output->needs_lines;
    if (!copy_grouping(p, log, &output->grouping, arena) || !find_needed(p, log, arena) ||
        !order_stages(p, log, arena) || !tide__compile_predicate(p, arena))
        return TIDE_ERR_NO_MEMORY;
    p->hints.needs_all_metadata = p->needs_all;
    p->hints.metadata_names = p->needed;
    p->hints.metadata_name_count = p->needed_count;
    tide__plan_groups(p);
    *out = p;
    return TIDE_OK;
}

struct tide_logs_hints tide_logql_pipeline_hints(const struct tide_logql_pipeline *pipeline)
{
    return pipeline->hints;
}

bool tide_logql_pipeline_reads_clock(const struct tide_logql_pipeline *pipeline)
{
    return pipeline->reads_clock;
}
