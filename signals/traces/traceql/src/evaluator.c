/* Evaluates operators and pipelines over span sets. Each takes a list of sets, and yields subsets
 * of them, so the sets of a list never overlap. */
#include "evaluator_private.h"

#include "tide/base/compare.h"
#include "tide/base/mem.h"

#include <math.h>
#include <stdlib.h>

enum tide_err tide_traceql_evaluator_new(struct tide_query_limits *limits,
                                         struct tide_traceql_evaluator **out)
{
    struct tide_traceql_evaluator *evaluator = tide_mem_new(sizeof(*evaluator));

    if (evaluator == NULL || tide_query_memory_init(&evaluator->memory, limits) != TIDE_OK) {
        tide_traceql_evaluator_free(evaluator);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = evaluator;
    return TIDE_OK;
}

void tide_traceql_evaluator_free(struct tide_traceql_evaluator *evaluator)
{
    if (evaluator != NULL)
        tide_query_memory_deinit(&evaluator->memory);
    tide_mem_free(evaluator);
}

enum tide_err tide_traceql_evaluator_error(const struct tide_traceql_evaluator *evaluator)
{
    return evaluator->err;
}

void tide_traceql_load(struct tide_traceql_evaluator *evaluator, const struct tide_trace *trace)
{
    tide_arena_reuse(evaluator->memory.arena);
    memset(&evaluator->known, 0, sizeof(evaluator->known));
    evaluator->trace = trace;
    (void)tide__traceql_work(evaluator, trace->span_count);
}

void *tide_traceql_scratch(struct tide_traceql_evaluator *evaluator, size_t count,
                           size_t bytes_each)
{
    return tide_query_memory_array(&evaluator->memory, count, bytes_each, &evaluator->err);
}

/* ---- Lists of sets ---- */

struct output {
    struct tide_traceql_evaluator *evaluator;
    struct tide_traceql_set *first, *last;
};

static void emit(struct output *out, struct tide__spans spans,
                 const struct tide_traceql_set_attribute *attributes)
{
    struct tide_traceql_set *set =
        spans.count == 0 ? NULL : tide_traceql_scratch(out->evaluator, 1, sizeof(*set));

    if (set == NULL)
        return;
    *set = (struct tide_traceql_set){NULL, spans.items, spans.count, attributes};
    if (out->last == NULL)
        out->first = set;
    else
        out->last->next = set;
    out->last = set;
}

/* Emits spans of a set, with one more attribute. */
static void emit_with(struct output *out, const struct tide_traceql_set *set,
                      struct tide__spans spans, struct tide_slice name,
                      struct tide_traceql_value value)
{
    struct tide_traceql_set_attribute *attribute =
        tide_traceql_scratch(out->evaluator, 1, sizeof(*attribute));

    if (attribute == NULL)
        return;
    *attribute = (struct tide_traceql_set_attribute){set->attributes, name, value};
    emit(out, spans, attribute);
}

static struct tide__spans spans_of(const struct tide_traceql_set *set)
{
    return (struct tide__spans){set->spans, set->count};
}

static struct tide__spans coalesce(struct tide_traceql_evaluator *evaluator,
                                   const struct tide_traceql_set *sets)
{
    size_t count = 0;
    uint32_t *all;

    if (sets == NULL || sets->next == NULL)
        return sets == NULL ? (struct tide__spans){0} : spans_of(sets);
    for (const struct tide_traceql_set *set = sets; set != NULL; set = set->next)
        count += set->count;
    all = tide_traceql_scratch(evaluator, count, sizeof(*all));
    if (all == NULL)
        return (struct tide__spans){0};
    for (size_t at = 0; sets != NULL; at += sets->count, sets = sets->next)
        memcpy(all + at, sets->spans, sets->count * sizeof(*all));
    qsort(all, count, sizeof(*all), tide_compare_u32);
    return (struct tide__spans){all, count};
}

static struct tide__spans unite(struct tide_traceql_evaluator *evaluator, struct tide__spans a,
                                struct tide__spans b)
{
    size_t i = 0, k = 0, count = 0;
    uint32_t *all;

    if (a.count == 0 || b.count == 0)
        return a.count == 0 ? b : a;
    all = tide_traceql_scratch(evaluator, a.count + b.count, sizeof(*all));
    while (all != NULL && (i < a.count || k < b.count)) {
        const uint32_t x = i < a.count ? a.items[i] : TIDE_TRACEQL_NO_SPAN;
        const uint32_t y = k < b.count ? b.items[k] : TIDE_TRACEQL_NO_SPAN;

        all[count++] = x < y ? x : y;
        i += x <= y;
        k += y <= x;
    }
    return (struct tide__spans){all, count};
}

/* ---- Stages. Each gets one set. ---- */

static const struct tide_traceql_set *evaluate(struct tide_traceql_evaluator *evaluator,
                                               const struct tide_traceql_node *node,
                                               const struct tide_traceql_set *sets);

static void filter(struct output *out, const struct tide_traceql_node *node,
                   const struct tide_traceql_set *set)
{
    uint32_t *kept = tide_traceql_scratch(out->evaluator, set->count, sizeof(*kept));
    size_t count = 0;

    for (size_t i = 0; kept != NULL && i < set->count; i++)
        if (tide_traceql_matches(out->evaluator, node, set->spans[i]))
            kept[count++] = set->spans[i];
    emit(out, (struct tide__spans){kept, count}, set->attributes);
}

static void join(struct output *out, const struct tide_traceql_node *node,
                 const struct tide_traceql_set *set)
{
    static const enum tide_traceql_relation inverse[] = {
        [TIDE_TRACEQL_CHILD] = TIDE_TRACEQL_PARENT,
        [TIDE_TRACEQL_PARENT] = TIDE_TRACEQL_CHILD,
        [TIDE_TRACEQL_DESCENDANT] = TIDE_TRACEQL_ANCESTOR,
        [TIDE_TRACEQL_ANCESTOR] = TIDE_TRACEQL_DESCENDANT,
        [TIDE_TRACEQL_SIBLING] = TIDE_TRACEQL_SIBLING};
    struct tide_traceql_evaluator *evaluator = out->evaluator;
    const struct tide_traceql_set alone = {.spans = set->spans, .count = set->count};
    const bool is_negated = node->join == TIDE_TRACEQL_UNRELATED;
    struct tide__spans left, right;

    right = coalesce(evaluator, evaluate(evaluator, node->right, &alone));
    if (right.count == 0 && node->op != TIDE_TRACEQL_EITHER)
        return;
    left = coalesce(evaluator, evaluate(evaluator, node->left, &alone));
    if (left.count == 0) {
        if (node->op == TIDE_TRACEQL_EITHER || is_negated)
            emit(out, right, set->attributes);
        return;
    }
    if (node->op == TIDE_TRACEQL_STRUCTURAL) {
        right = tide__traceql_related(evaluator, node->relation, is_negated, left, right);
        left = node->join == TIDE_TRACEQL_UNION && right.count > 0
                   ? tide__traceql_related(evaluator, inverse[node->relation], false, right, left)
                   : (struct tide__spans){0};
    }
    emit(out, unite(evaluator, left, right), set->attributes);
}

struct keyed_span {
    struct tide_traceql_value key;
    uint32_t span;
};

static int compare_keyed(const void *a, const void *b)
{
    const struct keyed_span *x = a, *y = b;
    const int order = tide_traceql_value_order(x->key, y->key);

    return order != 0 ? order : tide_compare_u32(&x->span, &y->span);
}

static void group(struct output *out, const struct tide_traceql_node *node,
                  const struct tide_traceql_set *set)
{
    struct keyed_span *keyed = tide_traceql_scratch(out->evaluator, set->count, sizeof(*keyed));
    uint32_t *spans = tide_traceql_scratch(out->evaluator, set->count, sizeof(*spans));

    if (keyed == NULL || spans == NULL)
        return;
    for (size_t i = 0; i < set->count; i++)
        keyed[i] = (struct keyed_span){
            tide__traceql_span_value(out->evaluator, node->left, set->spans[i]), set->spans[i]};
    qsort(keyed, set->count, sizeof(*keyed), compare_keyed);
    for (size_t first = 0, end = 0; first < set->count; first = end) {
        for (; end < set->count && tide_traceql_value_order(keyed[first].key, keyed[end].key) == 0;
             end++)
            spans[end] = keyed[end].span;
        emit_with(out, set, (struct tide__spans){spans + first, end - first}, node->text,
                  keyed[first].key);
    }
}

/* Returns nil if no span has a number. */
static struct tide_traceql_value aggregate(struct tide_traceql_evaluator *evaluator,
                                           const struct tide_traceql_node *node,
                                           const struct tide_traceql_set *set)
{
    const enum tide_traceql_op better =
        node->function == TIDE_TRACEQL_MIN ? TIDE_TRACEQL_LT : TIDE_TRACEQL_GT;
    struct tide_traceql_value best = {0};
    bool is_whole = true; /* No number is a float. */
    size_t count = 0;
    double sum = 0;

    if (node->function == TIDE_TRACEQL_COUNT)
        return tide_traceql_integer(TIDE_TRACEQL_INT, (int64_t)set->count);
    for (size_t i = 0; i < set->count; i++) {
        const struct tide_traceql_value value =
            tide__traceql_span_value(evaluator, node->left, set->spans[i]);

        if (isnan(tide_traceql_value_sample(value)))
            continue;
        is_whole = is_whole && value.type != TIDE_TRACEQL_FLOAT;
        sum += value.type == TIDE_TRACEQL_FLOAT ? value.number : (double)value.integer;
        if (count++ == 0 || tide_traceql_apply(better, value, best).integer != 0)
            best = value;
    }
    if (count == 0 || node->function == TIDE_TRACEQL_MIN || node->function == TIDE_TRACEQL_MAX)
        return best;
    if (node->function == TIDE_TRACEQL_AVG) {
        sum /= (double)count;
        is_whole = best.type == TIDE_TRACEQL_DURATION;
    }
    return is_whole && fabs(sum) < 0x1p63 ? tide_traceql_integer(best.type, (int64_t)sum)
                                          : tide_traceql_float(sum);
}

static void filter_by_aggregate(struct output *out, const struct tide_traceql_node *node,
                                const struct tide_traceql_set *set)
{
    const struct tide_traceql_value value = aggregate(out->evaluator, node->left, set);

    if (tide_traceql_apply(node->inner, value, node->value).integer != 0)
        emit_with(out, set, spans_of(set), node->left->text, value);
}

static const struct tide_traceql_set *evaluate(struct tide_traceql_evaluator *evaluator,
                                               const struct tide_traceql_node *node,
                                               const struct tide_traceql_set *sets)
{
    struct output out = {.evaluator = evaluator};

    if (node->op == TIDE_TRACEQL_PIPE)
        return evaluate(evaluator, node->right, evaluate(evaluator, node->left, sets));
    if (node->op == TIDE_TRACEQL_SELECT || (node->op == TIDE_TRACEQL_FILTER && node->left == NULL))
        return sets;
    if (node->op == TIDE_TRACEQL_COALESCE) {
        emit(&out, coalesce(evaluator, sets), NULL);
        return out.first;
    }
    for (; sets != NULL && tide__traceql_work(evaluator, sets->count); sets = sets->next) {
        if (node->op == TIDE_TRACEQL_FILTER)
            filter(&out, node, sets);
        else if (node->op == TIDE_TRACEQL_BY)
            group(&out, node, sets);
        else if (node->op == TIDE_TRACEQL_AGGREGATE_FILTER)
            filter_by_aggregate(&out, node, sets);
        else
            join(&out, node, sets);
    }
    return out.first;
}

const struct tide_traceql_set *tide_traceql_evaluate(struct tide_traceql_evaluator *evaluator,
                                                     const struct tide_traceql_node *query)
{
    const size_t count = evaluator->trace->span_count;
    uint32_t *spans = tide_traceql_scratch(evaluator, count, sizeof(*spans));
    struct output all = {.evaluator = evaluator};
    const struct tide_traceql_set *sets;

    if (spans == NULL)
        return NULL;
    for (uint32_t i = 0; i < count; i++)
        spans[i] = i;
    emit(&all, (struct tide__spans){spans, count}, NULL);
    sets = evaluate(evaluator, query, all.first);
    return evaluator->err == TIDE_OK ? sets : NULL;
}
