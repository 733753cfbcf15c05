#include "dependencies_private.h"

#include "tide/base/mem.h"
#include "tide/promql/parse.h"

#include <stdatomic.h>
#include <stdlib.h>

/* ---- What an expression reads ---- */

static void add_selector(struct tide__rule *rule, const struct tide_selector *selector)
{
    for (size_t i = 0; i < selector->matcher_count; i++) {
        const struct tide_matcher *matcher = &selector->matchers[i];
        const uint64_t metric = tide_late_metric(matcher->value);

        if (matcher->op != TIDE_MATCH_EQ || matcher->value.len == 0 ||
            !tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_METRIC)))
            continue;
        if (!tide__rule_reads(rule, metric))
            rule->metrics[rule->metric_count++] = metric;
        return;
    }
    rule->any_metric = true;
}

static bool calls(const struct tide_expr *expr, enum tide_fn fn)
{
    const struct tide_expr *child;

    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        if (calls(child, fn))
            return true;
    return expr->kind == TIDE_EXPR_CALL && expr->u.call.fn == fn;
}

static bool has(const struct tide__rule *rule, const char *text)
{
    return tide_slice_find(rule->expr, tide_slice_str(text)) != SIZE_MAX;
}

enum tide_err tide__metrics_find(const struct tide_promql *query, struct tide_arena *arena,
                                 struct tide__rule *rule)
{
    rule->metrics = tide_arena_new_array(arena, query->selector_count + 1, sizeof(*rule->metrics));
    for (size_t i = 0; rule->metrics != NULL && i < query->selector_count; i++)
        add_selector(rule, &query->selectors[i]->u.selector);
    rule->any_metric = rule->any_metric || calls(query->root, TIDE_FN_INFO);
    return rule->metrics == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

bool tide__rule_reads(const struct tide__rule *rule, uint64_t metric)
{
    if (rule->any_metric || metric == 0)
        return true;
    for (size_t i = 0; i < rule->metric_count; i++)
        if (rule->metrics[i] == metric)
            return true;
    return false;
}

bool tide__rule_depends_on_late(const struct tide__rule *rule, const struct tide__rule_deps *reads,
                                const struct tide_late_samples *late, int64_t data_ms)
{
    return tide__rule_reads(rule, late->metric) &&
           (!reads->is_steady || (late->max_ms >= data_ms - reads->needs.before_ms &&
                                  late->min_ms <= data_ms + reads->needs.after_ms));
}

/* Makes the calls of logql() below a node look like calls of vector(). They read no samples either,
 * and their value at a time does not depend on the other steps of a query. */
static void ignore_logs(struct tide_expr *expr)
{
    struct tide_expr *child;

    if (expr->kind == TIDE_EXPR_CALL && expr->u.call.fn == TIDE_FN_LOGQL)
        expr->u.call.fn = TIDE_FN_VECTOR;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        ignore_logs(child);
}

static enum tide_err find_needs(const struct tide__rule *rule, int64_t lookback_ms,
                                struct tide__rule_deps *out)
{
    const struct tide_promql_times times = {0, 0, 0};
    struct tide_arena *texts = tide_arena_new(0);
    struct tide_promql query = {0};
    enum tide_err err =
        texts == NULL ? TIDE_ERR_NO_MEMORY : tide_promql_parse(rule->expr, texts, &query, NULL);

    if (err == TIDE_OK)
        ignore_logs(query.root);
    /* Durations may depend on the step of a query, which one evaluation time does not have. */
    if (err == TIDE_OK)
        out->is_steady = tide_promql_resolve(&query, &times, NULL) == TIDE_OK &&
                         tide_promql_sample_range(query.root, lookback_ms, &out->needs) &&
                         !has(rule, "step()") && !has(rule, "range()");
    if (query.root != NULL)
        tide_promql_release(&query);
    tide_arena_free(texts);
    return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK; /* Evaluations will report other errors. */
}

/* ---- Groups ---- */

/* Identifies the rule that writes a metric. */
struct result {
    uint64_t metric;
    size_t rule;
};

static int compare_results(const void *a, const void *b)
{
    const struct result *x = a, *y = b;

    if (x->metric != y->metric)
        return x->metric < y->metric ? -1 : 1;
    return (x->rule > y->rule) - (x->rule < y->rule);
}

/* Returns the index of the first result whose metric is not below this one. */
static size_t first_result(const struct result *results, size_t count, uint64_t metric)
{
    size_t first = 0;

    while (first < count) {
        const size_t middle = first + (count - first) / 2;

        if (results[middle].metric < metric)
            first = middle + 1;
        else
            count = middle;
    }
    return first;
}

static struct result *list_results(const struct tide__group *group, size_t *count)
{
    struct result *results = tide_mem_array(2 * group->rule_count + 1, sizeof(*results));

    *count = 0;
    for (size_t i = 0; i < group->rule_count && results != NULL; i++) {
        results[(*count)++] = (struct result){tide__rule_metric(&group->rules[i]), i};
        if (group->rules[i].alerts)
            results[(*count)++] =
                (struct result){tide_late_metric(TIDE_SLICE("ALERTS_FOR_STATE")), i};
    }
    if (*count > 0)
        qsort(results, *count, sizeof(*results), compare_results);
    return results;
}

/* Returns whether a template of the rule makes a query. */
static bool has_queries(const struct tide__rule *rule)
{
    for (size_t i = 0; i < rule->label_count + rule->annotation_count; i++) {
        const struct tide__named_text *text =
            i < rule->label_count ? &rule->labels[i] : &rule->annotations[i - rule->label_count];

        if (text->t != NULL && tide_slice_find(text->text, TIDE_SLICE("query")) != SIZE_MAX)
            return true;
    }
    return false;
}

/* Finds out which results of its group a rule reads. */
static void find_results(const struct tide__rule *rule, size_t i, const struct result *results,
                         size_t count, struct tide__rule_deps *out)
{
    out->reads_back = rule->any_metric;
    out->reads_before = rule->any_metric || has_queries(rule);
    for (size_t m = 0; m < rule->metric_count; m++)
        for (size_t k = first_result(results, count, rule->metrics[m]);
             k < count && results[k].metric == rule->metrics[m]; k++)
            *(results[k].rule < i ? &out->reads_before : &out->reads_back) = true;
}

enum tide_err tide__group_deps_new(const struct tide__group *group, int64_t lookback_ms,
                                   struct tide__group_deps **out)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__group_deps *reads =
        arena == NULL ? NULL : tide_arena_new_array(arena, 1, sizeof(*reads));
    size_t count;
    struct result *results = list_results(group, &count);
    enum tide_err err = results == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (reads != NULL) {
        reads->arena = arena;
        reads->lookback_ms = lookback_ms;
        reads->rules = tide_arena_new_array(arena, group->rule_count + 1, sizeof(*reads->rules));
    }
    if (reads == NULL || reads->rules == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < group->rule_count && err == TIDE_OK; i++) {
        const struct tide__rule *rule = &group->rules[i];

        err = find_needs(rule, lookback_ms, &reads->rules[i]);
        find_results(rule, i, results, count, &reads->rules[i]);
        reads->reads_back = reads->reads_back || (reads->rules[i].reads_back && !rule->alerts);
    }
    tide_mem_free(results);
    if (err != TIDE_OK) {
        tide_arena_free(arena);
        return err;
    }
    *out = reads;
    return TIDE_OK;
}

void tide__group_deps_free(struct tide__group_deps *reads)
{
    if (reads != NULL)
        tide_arena_free(reads->arena);
}

/* ---- Readers ---- */

struct reader {
    uint64_t metric;
    uint64_t tenant;                 /* Hash of its name. */
    const struct tide__group *group; /* Only compared: it may be gone. */
};

struct tide__dependents {
    atomic_uint uses;
    struct reader *list; /* Sorted by metric. */
    size_t count;
};

static uint64_t tenant_of(const struct tide__group *group)
{
    return tide_hash64(group->tenant, 0);
}

static int compare_readers(const void *a, const void *b)
{
    const struct reader *x = a, *y = b;

    return (x->metric > y->metric) - (x->metric < y->metric);
}

enum tide_err tide__dependents_new(struct tide__group *const *groups, size_t count,
                                   struct tide__dependents **out)
{
    struct tide__dependents *made = tide_mem_new(sizeof(*made));
    size_t capacity = 0;
    enum tide_err err = made == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t g = 0; g < count; g++) {
        for (size_t i = 0; i < groups[g]->rule_count && err == TIDE_OK; i++) {
            const struct tide__rule *rule = &groups[g]->rules[i];

            if (rule->alerts)
                continue;
            err = tide_mem_grow((void **)&made->list, &capacity, made->count + rule->metric_count,
                                sizeof(*made->list));
            for (size_t m = 0; m < rule->metric_count && err == TIDE_OK; m++)
                made->list[made->count++] =
                    (struct reader){rule->metrics[m], tenant_of(groups[g]), groups[g]};
        }
    }
    if (made != NULL)
        atomic_init(&made->uses, 1);
    if (err != TIDE_OK) {
        tide__dependents_unref(made);
        return err;
    }
    if (made->count > 0)
        qsort(made->list, made->count, sizeof(*made->list), compare_readers);
    *out = made;
    return TIDE_OK;
}

struct tide__dependents *tide__dependents_ref(struct tide__dependents *readers)
{
    /* Relaxed: the caller has a reference, so no thread frees them meanwhile. */
    atomic_fetch_add_explicit(&readers->uses, 1, memory_order_relaxed);
    return readers;
}

void tide__dependents_unref(struct tide__dependents *readers)
{
    /* acq_rel: the last user frees them after the others have finished. */
    if (readers == NULL || atomic_fetch_sub_explicit(&readers->uses, 1, memory_order_acq_rel) > 1)
        return;
    tide_mem_free(readers->list);
    tide_mem_free(readers);
}

bool tide__has_dependents(const struct tide__dependents *readers, uint64_t metric,
                          const struct tide__group *group)
{
    size_t first = 0, end = readers == NULL ? 0 : readers->count;

    while (first < end) {
        const size_t middle = first + (end - first) / 2;

        if (readers->list[middle].metric < metric)
            first = middle + 1;
        else
            end = middle;
    }
    for (; readers != NULL && first < readers->count && readers->list[first].metric == metric;
         first++)
        if (readers->list[first].group != group && readers->list[first].tenant == tenant_of(group))
            return true;
    return false;
}

/* ---- The results of the evaluation time before ---- */

struct masked_set {
    struct tide_series_set base;
    struct tide_series_set *all;
    struct tide__masked_source masked;
};

/* Returns whether a series has the name and the labels that a rule gives its results. */
static bool is_result(struct tide_labels labels, const struct tide__rule *rule)
{
    const struct tide_slice metric = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));

    if (rule->alerts)
        return tide_slice_starts(metric, TIDE_SLICE("ALERTS")) &&
               tide_slice_eq(tide_labels_get(labels, TIDE_SLICE("alertname")), rule->name);
    if (!tide_slice_eq(metric, rule->name))
        return false;
    for (size_t k = 0; k < rule->label_count; k++)
        if (!tide_slice_eq(tide_labels_get(labels, rule->labels[k].name), rule->labels[k].text))
            return false;
    return true;
}

static enum tide_err masked_labels(struct tide_series_set *base, size_t i, struct tide_arena *arena,
                                   struct tide_labels *out)
{
    struct tide_series_set *all = ((struct masked_set *)base)->all;

    return all->ops->labels(all, i, arena, out);
}

static enum tide_err masked_label_values(struct tide_series_set *base, size_t first, size_t count,
                                         struct tide_slice name, struct tide_slice *out)
{
    return tide_series_label_values(((struct masked_set *)base)->all, first, count, name, out);
}

static enum tide_err masked_read(struct tide_series_set *base, size_t first, size_t count,
                                 int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    const struct masked_set *set = (const struct masked_set *)base;
    const struct tide__masked_source *e = &set->masked;
    enum tide_err err;

    batch->edges = NULL; /* The sample before one that is hidden is needed, too. */
    err = set->all->ops->read(set->all, first, count, mint_ms, maxt_ms, batch);

    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct tide_series_samples *s = &batch->series[i];
        struct tide_labels labels;

        if (s->count == 0 || s->times_ms[s->count - 1] != e->time_ms)
            continue;
        err = set->all->ops->labels(set->all, first + i, batch->arena, &labels);
        for (size_t k = e->rule; err == TIDE_OK && k < e->group->rule_count; k++)
            if (is_result(labels, &e->group->rules[k])) {
                s->count--;
                break;
            }
    }
    return err;
}

static void masked_free(struct tide_series_set *base)
{
    struct masked_set *set = (struct masked_set *)base;

    set->all->ops->free(set->all);
    tide_mem_free(set);
}

static const struct tide_series_set_ops masked_ops = {.labels = masked_labels,
                                                      .label_values = masked_label_values,
                                                      .read = masked_read,
                                                      .free = masked_free};

static enum tide_err masked_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct tide__masked_source *masked = context;
    struct masked_set *set = tide_mem_new(sizeof(*set));
    enum tide_err err;

    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = masked->all->select(masked->all->context, select, limits, &set->all, diag);
    if (err != TIDE_OK) {
        tide_mem_free(set);
        return err;
    }
    set->base = (struct tide_series_set){&masked_ops, set->all->count};
    set->masked = *masked;
    *out = &set->base;
    return TIDE_OK;
}

/* The engine then evaluates everything itself. TIDE_ERR_UNSUPPORTED would disable pushdown for all
 * other queries, too. */
static enum tide_err masked_request(void *context, const struct tide_source_request *source_request,
                                    struct tide_query_limits *limits,
                                    struct tide_response_sink sink, struct tide_diag *diag)
{
    (void)context;
    (void)source_request;
    (void)limits;
    (void)sink;
    (void)diag;
    return TIDE_ERR_TOO_LARGE;
}

void tide__masked_source_init(struct tide__masked_source *masked, const struct tide_source *all,
                              const struct tide__group *group, size_t rule, int64_t time_ms)
{
    *masked = (struct tide__masked_source){
        .source = {.context = masked, .select = masked_select, .request = masked_request},
        .all = all,
        .group = group,
        .rule = rule,
        .time_ms = time_ms};
}
