/* The operator `join`. With a dynamic filter, it evaluates one side first (the build side), and
 * lets the scan of the other (the probe side) select only series with label values that the first
 * has. */
#include "operators_private.h"

#include "plan/proofs_private.h"

#include "tide/base/ascii.h"
#include "tide/base/compare.h"
#include "tide/base/mem.h"

/* A build side with more rows, or with more values of a label, is not small. Each value is looked
 * up in the index of each shard and block. */
#define BUILD_ROWS_MAX 1024u
#define VALUES_MAX 128u

/* Gets the sorted, distinct values of a label in the rows that have points. Returns their number.
 */
static size_t values_of(const struct tide__matrix *m, struct tide_slice label,
                        struct tide_slice *values)
{
    size_t count = 0, distinct = 0;

    for (size_t i = 0; i < m->row_count; i++)
        if (tide__any_present(m->rows[i].present, m->word_count))
            values[count++] = tide_labels_get(m->rows[i].labels, label);
    tide_sort(values, count, sizeof(*values), tide_compare_slices);
    for (size_t i = 0; i < count; i++)
        if (distinct == 0 || !tide_slice_eq(values[distinct - 1], values[i]))
            values[distinct++] = values[i];
    return distinct;
}

/* Adds a filter for these values, unless they are too long or cannot be written as a pattern. */
static enum tide_err add_values(struct tide__eval *eval, struct tide_slice label,
                                const struct tide_slice *values, size_t count,
                                const struct tide__matcher_list **filters)
{
    struct tide_buf pattern = {0};
    enum tide_err err;

    for (size_t i = 0; i < count; i++) {
        if (i > 0)
            tide_buf_byte(&pattern, '|');
        for (size_t k = 0; k < values[i].len && pattern.len <= TIDE__FILTER_BYTES_MAX; k++) {
            if (tide_is_one_of(values[i].ptr[k], "\\|().*+?[]{}^$"))
                tide_buf_byte(&pattern, '\\');
            tide_buf_byte(&pattern, values[i].ptr[k]);
        }
    }
    err = tide_buf_ok(&pattern);
    if (err == TIDE_OK && label.len + pattern.len <= TIDE__FILTER_BYTES_MAX)
        err = tide__filter_add(filters, label, tide_buf_view(&pattern), eval->memory.arena);
    tide_buf_deinit(&pattern);
    return err == TIDE_ERR_INVALID ? TIDE_OK : err;
}

/* Adds filters for those of `labels` that all rows of the build side have. Adds none if a label has
 * many values, because the others would then hardly exclude anything. */
static enum tide_err add_labels(struct tide__eval *eval, const struct tide__node *join,
                                const struct tide__matrix *build, struct tide_labels labels,
                                const struct tide__matcher_list **filters)
{
    const struct tide__matcher_list *before = *filters;
    struct tide_slice *values = tide_mem_alloc(BUILD_ROWS_MAX * sizeof(*values));
    enum tide_err err = values == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0, added = 0; err == TIDE_OK && i < labels.count; i++) {
        const struct tide_slice name = labels.pairs[i].name;
        size_t count;

        if (!tide__can_filter_by(join, join->inputs[join->probe], name))
            continue;
        count = values_of(build, name, values);
        if (count > VALUES_MAX) {
            *filters = before;
            break;
        }
        if (count > 0 && values[0].len > 0 && added++ < TIDE__FILTER_LABELS_MAX)
            err = add_values(eval, name, values, count, filters);
    }
    tide_mem_free(values);
    return err;
}

/* Finds out whether two rows of a match group have a point at the same step. */
static enum tide_err find_duplicates(struct tide__eval *eval, const struct tide_matching *matching,
                                     const struct tide__matrix *m, bool *found)
{
    struct tide__label_map map = {0};
    struct tide_query_memory memory = {.limits = eval->limits};
    enum tide_err err = tide__label_map_init(&map, eval, m->row_count);
    uint32_t *groups = tide_query_memory_alloc(&memory, m->row_count, sizeof(*groups), &err);
    uint64_t *seen;

    if (err == TIDE_OK)
        err = tide__match_groups(eval, matching, m, &map, groups);
    seen = tide_query_memory_calloc(&memory, map.count, m->word_count * sizeof(*seen), &err);
    for (size_t i = 0; err == TIDE_OK && i < m->row_count; i++) {
        for (size_t w = 0; groups[i] != UINT32_MAX && w < m->word_count; w++) {
            *found = *found || (seen[groups[i] * m->word_count + w] & m->rows[i].present[w]) != 0;
            seen[groups[i] * m->word_count + w] |= m->rows[i].present[w];
        }
    }
    tide_query_memory_deinit(&memory);
    tide__label_map_deinit(&map);
    return err;
}

static enum tide_err add_filters(struct tide__eval *eval, const struct tide__node *join,
                                 const struct tide__matrix *build,
                                 const struct tide__matcher_list **filters)
{
    const struct tide__matcher_list *before = *filters;
    struct tide_labels some = {0};
    size_t rows = 0;
    bool has_duplicates = false;
    enum tide_err err;

    for (size_t i = 0; i < build->row_count; i++) {
        if (!tide__any_present(build->rows[i].present, build->word_count))
            continue;
        if (++rows > BUILD_ROWS_MAX)
            return TIDE_OK;
        some = build->rows[i].labels;
    }
    if (rows == 0) /* No series is needed. */
        return tide__filter_add(filters, TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE(""),
                                eval->memory.arena);
    err = add_labels(eval, join, build, some, filters);
    /* Duplicates in the lookup side are an error if the input has any row, even an unmatched one.
     */
    if (err == TIDE_OK && *filters != before && !tide_binary_op_is_set(join->expr->u.binary.op) &&
        join->probe == join->lineage)
        err = find_duplicates(eval, &join->expr->u.binary.matching, build, &has_duplicates);
    if (has_duplicates)
        *filters = before;
    return err;
}

/* Evaluates both inputs of a join that has a dynamic filter. The caller frees the matrices that
 * were set, also after a failure. */
static enum tide_err evaluate_filtered(struct tide__execution *x, struct tide__node *join,
                                       struct tide__matrix *sides[2])
{
    const uint32_t probe = join->probe, build = 1 - probe;
    struct tide__scan *scan = tide__lineage_scan(join->inputs[probe])->scan;
    const struct tide__matcher_list *outer_filters = scan->filters;
    enum tide_err err = tide__evaluate(x, join->inputs[build], &sides[build]);

    if (err == TIDE_OK)
        err = add_filters(x->eval, join, sides[build], &scan->filters);
    if (err == TIDE_OK)
        err = tide__evaluate(x, join->inputs[probe], &sides[probe]);
    scan->filters = outer_filters;
    return err;
}

enum tide_err tide__join_evaluate(struct tide__execution *x, struct tide__node *node,
                                  struct tide__matrix **out)
{
    const struct tide_expr *expr = node->expr;
    struct tide__matrix *sides[2] = {NULL, NULL};
    enum tide_err err;

    /* A query that is only explained has no values to filter by. */
    if (node->probe != TIDE__NO_INPUT && !x->eval->settings.explains) {
        err = evaluate_filtered(x, node, sides);
    } else {
        err = tide__evaluate(x, node->inputs[0], &sides[0]);
        if (err == TIDE_OK)
            err = tide__evaluate(x, node->inputs[1], &sides[1]);
    }
    if (err == TIDE_OK)
        err = tide_binary_op_is_set(expr->u.binary.op)
                  ? tide__binary_set(x->eval, expr, sides[0], sides[1], out)
                  : tide__binary_match(x->eval, expr, sides[0], sides[1], out);
    tide__matrix_free(sides[1]);
    tide__matrix_free(sides[0]);
    return err;
}
