/* Compiles the filters of a pipeline to a predicate on stored entries. It may let through more than
 * the pipeline does, so NULL is always correct (docs/design/predicates.md).
 *
 * A filter sees a label or a line that earlier stages may have made. So the compiler walks back
 * from the filter, and joins by `or` all places that the value may have come from:
 *
 *   | json | label_format user=uid | user="7"
 *
 *   the field uid is 7, or the stream's uid, or the metadata uid, or one of the three for user
 *
 * It never concludes that a stage has replaced a value, since a stage may fail or find nothing. If
 * the filter also passes an entry without the label, one more alternative is that no place has it.
 */
#include "pipeline_private.h"

#include "tide/base/ascii.h"
#include "tide/base/regex_groups.h"
#include "tide/template/log_template.h"

/* Chains of renamed labels multiply the places of a value. These two bound the walk. */
#define VISITS_MAX 65536u
#define DEPTH_MAX 8u
#define TEMPLATE_PARTS_MAX 16u
/* Storage runs no regular expression that may take longer than 10 ms for a value. */
#define REGEX_COST_MAX (UINT64_C(1) << 20)
/* The costs of leaves. Of texts in lines, the longer ones come first, because they are rarer. */
#define COST_STORED_LABEL 0u
#define COST_FIELD 1u
#define COST_TEXT_MAX 40u

/* A stage, or one argument of a parser or of label_format. */
struct step {
    const struct tide_logql_stage *stage;
    const struct tide_logql_param *param; /* NULL if it is the whole stage. */
    size_t snapshot;                      /* A template sees the labels from before this step. */
    bool sees_stored_line;
};

struct compiler {
    struct tide_predicate_builder builder;
    struct step *steps;
    size_t step_count;
    size_t visits, depth;
    size_t search_budget; /* For tide__window_search_init(). */
};

/* What a filter asks of a value. */
struct test {
    struct tide_predicate leaf;             /* Without a field. */
    const struct tide_logql_filter *filter; /* Tests a value further. May be NULL. */
    bool passes_empty;
};

/* ---- Tests ---- */

static bool filter_accepts(const struct tide_logql_filter *filter, struct tide_slice value)
{
    const struct tide_matcher *m = filter->matcher;

    if (filter->kind != TIDE_LOGQL_FILTER_STRING)
        return tide__comparison_passes(filter, value);
    if (m->regex != NULL ? tide_regex_cost(m->regex, value.len) > REGEX_COST_MAX
                         : value.len * (m->prefix.len / 256) > REGEX_COST_MAX)
        return true;
    return tide_matcher_match(m, value);
}

static bool accepts(const void *context, const void *value)
{
    return filter_accepts(((const struct tide__leaf_context *)context)->filter,
                          *(const struct tide_slice *)value);
}

static bool passes(const struct test *test, struct tide_slice value)
{
    return tide_predicate_allows_text(&test->leaf, value) &&
           (test->filter == NULL || filter_accepts(test->filter, value));
}

/* Returns whether each value that passes contains one of the leaf's texts, and none is empty. */
static bool has_texts(const struct test *test)
{
    for (size_t i = 0; i < test->leaf.text_count; i++)
        if (test->leaf.texts[i].len == 0)
            return false;
    return test->leaf.op != TIDE_PREDICATE_EXISTS;
}

/* Returns the test that a value contains one of some texts. */
static struct test containing(const struct tide_slice *texts, size_t count, bool ignores_case)
{
    return (struct test){.leaf = {.op = TIDE_PREDICATE_CONTAINS,
                                  .texts = texts,
                                  .text_count = count,
                                  .ignores_case = ignores_case}};
}

static struct tide_slice lower_case(struct compiler *c, struct tide_slice text)
{
    uint8_t *lower = tide_predicate_array(&c->builder, text.len, 1);

    for (size_t i = 0; lower != NULL && i < text.len; i++)
        lower[i] = tide_is_alpha(text.ptr[i]) ? text.ptr[i] | 0x20 : text.ptr[i];
    return (struct tide_slice){lower, lower == NULL ? 0 : text.len};
}

/* Returns the test for the literals of a prefilter, or one that any value passes. */
static struct test test_of_prefilter(struct compiler *c,
                                     const struct tide_logql_prefilter *prefilter)
{
    struct tide_slice *texts = tide_predicate_array(&c->builder, prefilter->count, sizeof(*texts));
    const struct test any = {.passes_empty = true};
    bool ignores_case = false;
    struct test test;

    if (texts == NULL)
        return any;
    for (size_t i = 0; i < prefilter->count; i++)
        ignores_case |= prefilter->literals[i].folded != 0;
    for (size_t i = 0; i < prefilter->count; i++)
        texts[i] =
            ignores_case ? lower_case(c, prefilter->literals[i].text) : prefilter->literals[i].text;
    test = containing(texts, prefilter->count, ignores_case);
    return has_texts(&test) ? test : any;
}

static struct test test_of_filter(struct compiler *c, const struct tide_logql_filter *filter)
{
    const struct tide_matcher *m = filter->matcher;
    const bool is_positive = filter->kind == TIDE_LOGQL_FILTER_STRING &&
                             (m->op == TIDE_MATCH_EQ || m->op == TIDE_MATCH_RE);
    struct test test = {.filter = NULL};

    if (is_positive && m->kind == TIDE_MATCH_LITERALS)
        test.leaf = (struct tide_predicate){
            .op = TIDE_PREDICATE_IN, .texts = m->literals, .text_count = m->literal_count};
    else if (is_positive && filter->prefilter != NULL)
        test = test_of_prefilter(c, filter->prefilter);
    else if (is_positive && m->prefix.len > 0)
        test = containing(&m->prefix, 1, false);
    if (is_positive && m->kind == TIDE_MATCH_PREFIX && m->prefix.len > 0)
        test.leaf.op = TIDE_PREDICATE_PREFIX;
    test.filter = test.leaf.op == TIDE_PREDICATE_IN ? NULL : filter;
    test.passes_empty = passes(&test, TIDE_SLICE(""));
    return test;
}

/* ---- Leaves ---- */

static unsigned cost_of(const struct tide_predicate *leaf)
{
    size_t shortest = COST_TEXT_MAX - COST_FIELD - 1;

    if (leaf->source == TIDE_LOGS_FIELD_STREAM || leaf->source == TIDE_LOGS_FIELD_METADATA)
        return COST_STORED_LABEL;
    if (leaf->source != TIDE_LOGS_FIELD_LINE && leaf->source != TIDE_LOGS_FIELD_PARSED)
        return COST_FIELD;
    for (size_t i = 0; i < leaf->text_count; i++)
        if (leaf->texts[i].len < shortest)
            shortest = leaf->texts[i].len;
    return COST_TEXT_MAX - (unsigned)shortest;
}

static const struct tide_predicate *leaf_new(struct compiler *c, unsigned source,
                                             struct tide_slice name, const struct test *test)
{
    struct tide_predicate leaf = test->leaf;
    struct tide__leaf_context *context;

    if (c->builder.leaf_count == TIDE_PREDICATE_LEAVES_MAX)
        return NULL;
    context = tide_predicate_array(&c->builder, 1, sizeof(*context));
    if (context == NULL)
        return NULL;
    leaf.source = source;
    leaf.name = name;
    leaf.cost = cost_of(&leaf);
    leaf.accepts = test->filter != NULL ? accepts : NULL;
    leaf.context = context;
    context->filter = test->filter;
    tide__window_search_init(&c->builder, &leaf, &c->search_budget, &context->search);
    return tide_predicate_leaf(&c->builder, leaf);
}

static const struct tide_predicate *absent(struct compiler *c, unsigned source,
                                           struct tide_slice name)
{
    struct tide_predicate field = {.source = source, .name = name};

    field.cost = cost_of(&field);
    return tide_predicate_absent(&c->builder, field);
}

/* Returns what follows if a part of the stored line passes a test: one as it is written for
 * TIDE_LOGS_FIELD_LINE, or else one that a parser has taken from it. */
static const struct tide_predicate *in_stored_line(struct compiler *c, unsigned source,
                                                   const struct test *test)
{
    struct test texts =
        containing(test->leaf.texts, test->leaf.text_count, test->leaf.ignores_case);

    if (source == TIDE_LOGS_FIELD_PARSED)
        texts.leaf.op = test->leaf.op;
    return has_texts(test) ? leaf_new(c, source, TIDE_SLICE(""), &texts) : NULL;
}

static const struct tide_predicate *either(struct compiler *c, const struct tide_predicate *a,
                                           const struct tide_predicate *b)
{
    return tide_predicate_or(&c->builder, a, b);
}

/* ---- Where a value comes from. `end` is the step that sees it. ---- */

static const struct tide_predicate *label_has(struct compiler *c, struct tide_slice name,
                                              size_t end, const struct test *test);
static const struct tide_predicate *line_has(struct compiler *c, size_t end,
                                             const struct test *test);

/* The labels of errors are not stored, and several places compete for those of clashes. */
static bool is_made_up(struct tide_slice name)
{
    return tide_slice_starts(name, TIDE_SLICE("__error_")) ||
           tide_slice_ends(name, TIDE_SLICE(TIDE_LOGS_EXTRACTED));
}

static bool removes(const struct step *step, struct tide_slice name)
{
    const struct tide_logql_stage *stage = step->stage;

    if (stage->kind == TIDE_LOGQL_LABEL_FORMAT)
        return step->param->template == NULL && tide_slice_eq(step->param->value, name);
    if (stage->kind != TIDE_LOGQL_DROP && stage->kind != TIDE_LOGQL_KEEP)
        return false;
    for (size_t i = 0; i < stage->param_count; i++)
        if (tide_slice_eq(stage->params[i].name, name) &&
            (stage->kind == TIDE_LOGQL_DROP || stage->params[i].matcher == NULL))
            return stage->kind == TIDE_LOGQL_DROP;
    return stage->kind == TIDE_LOGQL_KEEP;
}

/* Returns false if the walk has taken too long to visit a step. */
static bool visit(struct compiler *c, const struct step *step)
{
    c->visits += 1 + (step->param == NULL ? step->stage->param_count : 0);
    return c->visits <= VISITS_MAX;
}

/* Returns what follows if an entry does not have a label. It leaves out the empty fields that
 * logfmt skips, because label_has() covers those for a test that passes an empty value. */
static const struct tide_predicate *label_is_missing(struct compiler *c, struct tide_slice name,
                                                     size_t end)
{
    const struct tide_predicate *tree;
    unsigned parsers = 0;

    for (const struct step *step = c->steps; step < c->steps + end; step++) {
        if (!visit(c, step) || removes(step, name))
            return NULL;
        if (step->param == NULL && step->sees_stored_line && !step->stage->strict)
            parsers |= tide__parser_bit(step->stage);
    }
    tree = absent(c, TIDE_LOGS_FIELD_STREAM, name);
    tree = tide_predicate_and(&c->builder, tree, absent(c, TIDE_LOGS_FIELD_METADATA, name));
    return parsers == 0 ? tree : tide_predicate_and(&c->builder, tree, absent(c, parsers, name));
}

/* Returns what follows if a label passes a test, where a missing one counts as empty. */
static const struct tide_predicate *label_passes(struct compiler *c, struct tide_slice name,
                                                 size_t end, const struct test *test)
{
    const struct tide_predicate *missing =
        test->passes_empty ? label_is_missing(c, name, end) : &tide_predicate_never;

    return missing == NULL ? NULL : either(c, label_has(c, name, end, test), missing);
}

/* Returns a test for the longest piece of each text without the bytes that a template prints
 * itself. If the output contains a text, one of the inserted values contains that piece. */
static struct test test_of_pieces(struct compiler *c, const struct test *test, const bool *printed)
{
    const size_t count = test->leaf.text_count;
    struct tide_slice *pieces = tide_predicate_array(&c->builder, count, sizeof(*pieces));

    if (pieces == NULL)
        return (struct test){.passes_empty = true};
    for (size_t i = 0; i < count; i++) {
        const struct tide_slice text = test->leaf.texts[i];

        for (size_t start = 0, end = 0; start < text.len; start = ++end) {
            while (end < text.len && !printed[text.ptr[end]])
                end++;
            if (end - start > pieces[i].len)
                pieces[i] = (struct tide_slice){text.ptr + start, end - start};
        }
        c->visits += 1 + text.len / 64;
    }
    return containing(pieces, count, test->leaf.ignores_case);
}

/* Does for a template that joins texts, labels and the line what from_template() does. */
static const struct tide_predicate *from_parts(struct compiler *c, size_t at,
                                               const struct tide_template_part *parts, size_t count,
                                               const struct test *test)
{
    const struct tide_predicate *tree = &tide_predicate_never;
    bool printed[UINT8_MAX + 1] = {false};
    struct test pieces;

    for (size_t i = 0; i < count; i++) {
        /* A piece could reach from one value into the next. */
        if (parts[i].kind == TIDE_TEMPLATE_LINE_CONTAINS ||
            (i > 0 && parts[i].kind != TIDE_TEMPLATE_TEXT &&
             parts[i - 1].kind != TIDE_TEMPLATE_TEXT))
            return NULL;
        for (size_t k = 0; parts[i].kind == TIDE_TEMPLATE_TEXT && k < parts[i].text.len; k++) {
            const uint8_t byte = parts[i].text.ptr[k];

            printed[test->leaf.ignores_case && tide_is_alpha(byte) ? byte | 0x20 : byte] = true;
        }
        c->visits += parts[i].text.len / 64;
    }
    pieces = test_of_pieces(c, test, printed);
    if (!has_texts(test) || !has_texts(&pieces))
        return NULL;
    for (size_t i = 0; i < count && tree != NULL; i++)
        if (parts[i].kind == TIDE_TEMPLATE_LABEL)
            tree = either(c, tree, label_has(c, parts[i].text, c->steps[at].snapshot, &pieces));
        else if (parts[i].kind == TIDE_TEMPLATE_LINE)
            tree = either(c, tree, line_has(c, at, &pieces));
    return tree;
}

/* Returns what follows if the output of the template of a step passes a test. */
static const struct tide_predicate *from_template(struct compiler *c, size_t at,
                                                  const struct tide_template *template,
                                                  const struct test *test)
{
    struct tide_template_part parts[TEMPLATE_PARTS_MAX];
    struct tide_slice *text;
    struct test contains;
    size_t count = 0;

    if (!tide_template_parts(template, parts, TEMPLATE_PARTS_MAX, &count))
        return NULL;
    if (count == 1 && parts[0].kind == TIDE_TEMPLATE_LABEL)
        return label_passes(c, parts[0].text, c->steps[at].snapshot, test);
    if (count != 1 || parts[0].kind != TIDE_TEMPLATE_LINE_CONTAINS)
        return from_parts(c, at, parts, count, test);
    text = tide_predicate_array(&c->builder, 1, sizeof(*text));
    if (text == NULL || passes(test, TIDE_SLICE("false")))
        return NULL;
    *text = parts[0].text;
    contains = containing(text, 1, false);
    return line_has(c, at, &contains);
}

static bool captures(const struct tide_logql_stage *stage, struct tide_slice name)
{
    const bool is_pattern = stage->kind == TIDE_LOGQL_PATTERN;
    const size_t count =
        is_pattern ? stage->pattern->capture_count : tide_regex_group_count(stage->regex);

    /* Group 0 is the whole match. The name of another one may get an underscore in front, and has
     * one in the place of each character that is not ASCII. */
    for (size_t i = is_pattern ? 0 : 1; i < count; i++) {
        const struct tide_slice own =
            is_pattern ? stage->pattern->captures[i].name : stage->group_names[i];

        if (own.len > 0 && (tide_slice_eq(own, name) || !tide_is_identifier(own, false)))
            return true;
    }
    return false;
}

/* Returns what follows if the label of an argument of json or logfmt passes a test. */
static const struct tide_predicate *from_argument(struct compiler *c, const struct step *step,
                                                  const struct test *test)
{
    const unsigned source = tide__parser_bit(step->stage) | TIDE_LOGS_FIELD_BY_KEY;
    const struct tide_slice key = tide__key_of(step->param);
    const struct tide_predicate *has;

    if (key.len == 0)
        return in_stored_line(c, TIDE_LOGS_FIELD_PARSED, test);
    has = leaf_new(c, source, key, test);
    return test->passes_empty ? either(c, has, absent(c, source, key)) : has;
}

/* Returns what follows if a step gives a label a value that passes a test. For json and logfmt
 * without arguments it adds to *parsers instead, so that `| json | logfmt` makes one leaf. */
static const struct tide_predicate *from_step(struct compiler *c, size_t at, struct tide_slice name,
                                              const struct test *test, unsigned *parsers)
{
    const struct step *step = &c->steps[at];
    const struct tide_logql_stage *stage = step->stage;
    const bool is_capture = stage->kind == TIDE_LOGQL_REGEXP || stage->kind == TIDE_LOGQL_PATTERN;

    if (step->param != NULL ? !tide_slice_eq(step->param->name, name)
                            : !tide__is_parser(stage) || (is_capture && !captures(stage, name)))
        return &tide_predicate_never;
    if (stage->kind == TIDE_LOGQL_LABEL_FORMAT)
        return step->param->template != NULL ? from_template(c, at, step->param->template, test)
                                             : label_has(c, step->param->value, at, test);
    /* A key without a value is no field. */
    if (!step->sees_stored_line || (stage->keep_empty && test->passes_empty))
        return NULL;
    if (is_capture || stage->kind == TIDE_LOGQL_UNPACK)
        return in_stored_line(c, is_capture ? TIDE_LOGS_FIELD_LINE : TIDE_LOGS_FIELD_PARSED, test);
    if (step->param != NULL)
        return stage->strict && test->passes_empty ? NULL : from_argument(c, step, test);
    *parsers |= tide__parser_bit(stage);
    return &tide_predicate_never;
}

/* Returns what follows if an entry has a label, and its value passes a test. */
static const struct tide_predicate *label_has(struct compiler *c, struct tide_slice name,
                                              size_t end, const struct test *test)
{
    const struct tide_predicate *tree = &tide_predicate_never;
    unsigned parsers = 0;

    if (is_made_up(name) || c->depth == DEPTH_MAX)
        return NULL;
    c->depth++;
    for (size_t at = 0; at < end && tree != NULL; at++)
        tree = visit(c, &c->steps[at]) ? either(c, tree, from_step(c, at, name, test, &parsers))
                                       : NULL;
    c->depth--;
    if (tree == NULL)
        return NULL;
    /* The field is the likeliest place. If it may pass, the others are not tested. */
    if (parsers != 0)
        tree = either(c, leaf_new(c, parsers, name, test), tree);
    tree = either(c, tree, leaf_new(c, TIDE_LOGS_FIELD_STREAM, name, test));
    return either(c, tree, leaf_new(c, TIDE_LOGS_FIELD_METADATA, name, test));
}

/* Returns what follows if the line passes a test of the kind that containing() makes. */
static const struct tide_predicate *line_has(struct compiler *c, size_t end,
                                             const struct test *test)
{
    const struct tide_predicate *tree;

    if (c->depth == DEPTH_MAX)
        return NULL;
    tree = in_stored_line(c, TIDE_LOGS_FIELD_LINE, test);
    c->depth++;
    for (size_t at = 0; at < end && tree != NULL; at++) {
        const struct step *step = &c->steps[at];

        if (!visit(c, step) || step->stage->kind == TIDE_LOGQL_DECOLORIZE)
            tree = NULL;
        else if (step->stage->kind == TIDE_LOGQL_LINE_FORMAT)
            tree = either(c, tree, from_template(c, at, step->stage->template, test));
        else if (step->stage->kind == TIDE_LOGQL_UNPACK)
            tree = step->sees_stored_line
                       ? either(c, tree, in_stored_line(c, TIDE_LOGS_FIELD_PARSED, test))
                       : NULL;
    }
    c->depth--;
    return tree;
}

/* ---- Filters ---- */

static const struct tide_predicate *
of_prefilter(struct compiler *c, const struct tide_logql_prefilter *prefilter, size_t at)
{
    const struct tide_predicate *tree = NULL;

    for (; prefilter != NULL; prefilter = prefilter->also) {
        const struct test test = test_of_prefilter(c, prefilter);

        tree = tide_predicate_and(&c->builder, tree, line_has(c, at, &test));
    }
    return tree;
}

static const struct tide_predicate *
of_line_filter(struct compiler *c, const struct tide_logql_line_filter *filter, size_t at)
{
    /* No index knows that each line contains a text. */
    const struct tide_predicate *tree = filter->negated ? NULL : &tide_predicate_never;

    for (size_t i = 0; i < filter->term_count && tree != NULL; i++)
        tree = either(c, tree, of_prefilter(c, &filter->terms[i].compiled->prefilter, at));
    return tree;
}

static const struct tide_predicate *
of_label_filter(struct compiler *c, const struct tide_logql_filter *filter, size_t at)
{
    struct test test;

    if (filter->kind == TIDE_LOGQL_FILTER_AND || filter->kind == TIDE_LOGQL_FILTER_OR) {
        const struct tide_predicate *left = of_label_filter(c, filter->lhs, at);
        const struct tide_predicate *right = of_label_filter(c, filter->rhs, at);

        return filter->kind == TIDE_LOGQL_FILTER_OR ? either(c, left, right)
                                                    : tide_predicate_and(&c->builder, left, right);
    }
    /* The first passes all entries with an error. The second is what dashboards send for "All". */
    if (filter->kind == TIDE_LOGQL_FILTER_IP ||
        (filter->kind == TIDE_LOGQL_FILTER_STRING && filter->matcher->kind == TIDE_MATCH_ALL))
        return NULL;
    test = test_of_filter(c, filter);
    return filter->kind == TIDE_LOGQL_FILTER_STRING ? label_passes(c, filter->name, at, &test)
                                                    : label_has(c, filter->name, at, &test);
}

static size_t step_count_of(const struct tide_logql_stage *stage)
{
    return stage->param_count == 0 || stage->kind == TIDE_LOGQL_DROP ||
                   stage->kind == TIDE_LOGQL_KEEP
               ? 0
               : stage->param_count;
}

static bool steps_list(struct compiler *c, const struct tide_logql_pipeline *p)
{
    bool sees_stored_line = true;
    size_t count = p->stage_count;

    for (size_t i = 0; i < p->stage_count; i++)
        count += step_count_of(p->stages[i]);
    c->steps = tide_predicate_array(&c->builder, count, sizeof(*c->steps));
    for (size_t i = 0; c->steps != NULL && i < p->stage_count; i++) {
        const struct tide_logql_stage *stage = p->stages[i];
        struct step step = {stage, NULL, c->step_count, sees_stored_line};
        bool has_template = false;

        if (step_count_of(stage) == 0)
            c->steps[c->step_count++] = step;
        for (size_t k = 0; k < step_count_of(stage); k++) {
            step.param = &stage->params[k];
            if (!has_template)
                step.snapshot = c->step_count;
            has_template = has_template || step.param->template != NULL;
            c->steps[c->step_count++] = step;
        }
        sees_stored_line = sees_stored_line && !tide__changes_line(stage);
    }
    return c->steps != NULL;
}

bool tide__compile_predicate(struct tide_logql_pipeline *p, struct tide_arena *arena)
{
    struct compiler c = {.builder.arena = arena};
    const struct tide_predicate *all = NULL, *late = NULL;
    bool is_late = false; /* A stage so far takes longer than a search in the line. */

    if (!steps_list(&c, p))
        return false;
    for (size_t i = 0; i < p->leading_count; i++)
        all = tide_predicate_and(&c.builder, all, of_line_filter(&c, p->leading[i], 0));
    c.search_budget = TIDE__WINDOW_LITERALS_MAX;
    for (size_t at = 0; at < c.step_count; at++) {
        const struct tide_logql_stage *stage = c.steps[at].stage;
        const struct tide_predicate *tree = NULL;

        if (stage->kind == TIDE_LOGQL_LINE_FILTER)
            tree = of_line_filter(&c, &stage->line_filter, at);
        else if (stage->kind == TIDE_LOGQL_LABEL_FILTER)
            tree = of_label_filter(&c, stage->label_filter, at);
        else if (stage->kind != TIDE_LOGQL_DROP && stage->kind != TIDE_LOGQL_KEEP)
            is_late = true;
        all = tide_predicate_and(&c.builder, all, tree);
        if (is_late && tide_predicate_has_leaf(tree, tide__window_can_search))
            late = tide_predicate_and(&c.builder, late, tree);
    }
    p->hints.predicate = all;
    p->window_predicate = late;
    return !c.builder.failed;
}
