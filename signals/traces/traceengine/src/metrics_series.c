/* Turns the merged rows of a function over time into series. */
#include "metrics_private.h"

#include "tide/base/units.h"

#include <math.h>
#include <stdlib.h>

struct builder {
    const struct tide__traces_rows *rows;
    const struct tide_traceql_node *metric;
    struct tide_query_memory *memory;
    struct tide__series_list list;
    size_t step_count;
    enum tide_err err;
};

static int compare_labels(struct tide_slice a, struct tide_slice b)
{
    struct tide_reader x = tide_reader(a), y = tide_reader(b);

    for (;;) {
        struct tide_attribute p, q;
        const bool has_p = tide_attribute_next(&x, &p), has_q = tide_attribute_next(&y, &q);
        int order;

        if (!has_p || !has_q)
            return has_p - has_q;
        order = tide_slice_cmp(p.key, q.key);
        if (order == 0)
            order = tide_traceql_value_order(tide_traceql_value_of(&p.value),
                                             tide_traceql_value_of(&q.value));
        if (order != 0)
            return order;
    }
}

int tide__traces_series_compare(const void *a, const void *b)
{
    return compare_labels(((const struct tide__traces_series *)a)->labels,
                          ((const struct tide__traces_series *)b)->labels);
}

static int compare_rows(const void *a, const void *b)
{
    return compare_labels((*(struct tide__traces_row *const *)a)->node.key,
                          (*(struct tide__traces_row *const *)b)->node.key);
}

/* Appends a series whose labels have two parts, and returns its values. NULL after an error. */
static double *add_series(struct builder *b, struct tide_slice labels, struct tide_slice more)
{
    uint8_t *copy = tide_query_memory_array(b->memory, labels.len + more.len, 1, &b->err);
    double *values = tide_query_memory_array(b->memory, b->step_count, sizeof(*values), &b->err);

    if (copy == NULL || values == NULL || (b->err = tide_query_check(b->memory->limits)) != TIDE_OK)
        return NULL;
    memcpy(copy, labels.ptr, labels.len);
    memcpy(copy + labels.len, more.ptr, more.len);
    b->list.items[b->list.count++] =
        (struct tide__traces_series){.labels = {copy, labels.len + more.len},
                                     .values = values,
                                     .has_span_values = b->metric->right != NULL};
    return values;
}

static double cell_value(const struct builder *b, struct tide__traces_cell cell)
{
    const double count = tide__count_of(b->rows->request, cell.count);

    switch (b->metric->function) {
    case TIDE_TRACEQL_MIN:
    case TIDE_TRACEQL_MAX:
    case TIDE_TRACEQL_SUM:
        return cell.count == 0 ? (double)NAN : cell.value;
    case TIDE_TRACEQL_AVG:
        return cell.count == 0 ? (double)NAN : cell.value / count;
    case TIDE_TRACEQL_RATE:
        return count / tide_units_seconds(b->rows->request->step_ns);
    default:
        return count;
    }
}

static void add_row(struct builder *b, struct tide__traces_row *row)
{
    double *values;

    row->series = b->list.count;
    values = add_series(b, row->node.key, TIDE_SLICE(""));
    for (size_t step = 0; values != NULL && step < b->step_count; step++)
        values[step] = cell_value(b, row->cells[step]);
}

/* ---- Quantiles. Their rows are the buckets of a group, in ascending order. ---- */

static struct tide_slice group_of(const struct tide__traces_row *row)
{
    return (struct tide_slice){row->node.key.ptr, row->node.key.len - TIDE__BUCKET_BYTES};
}

static double bound_of(const struct tide__traces_row *row)
{
    struct tide_attribute_value bound = {0};

    (void)tide_attribute_find(
        (struct tide_slice){row->node.key.ptr + group_of(row).len, TIDE__BUCKET_BYTES},
        TIDE_SLICE("__bucket"), &bound);
    return bound.number;
}

/* Finds the bucket of the nearest rank, and interpolates exponentially within it. */
static double quantile_of(const struct builder *b, struct tide__traces_row *const *rows,
                          size_t count, size_t step, double quantile)
{
    double rank = 0;

    for (size_t i = 0; i < count; i++)
        rank += (double)rows[i]->cells[step].count;
    rank = fmax(1, ceil(quantile * rank));
    for (size_t i = 0; i < count; i++) {
        const double own = (double)rows[i]->cells[step].count;

        if (rank <= own) /* libm's exp2() has other last bits on arm64 than on amd64. */
            return bound_of(rows[i]) * pow(2, (rank / own - 1) / tide__bucket_resolution(b->rows));
        rank -= own;
    }
    return NAN;
}

static void add_quantiles(struct builder *b, struct tide__traces_row *const *rows, size_t count)
{
    struct tide_buf label = {0};

    for (size_t i = 0; i < count; i++)
        rows[i]->series = b->list.count;
    for (size_t i = 0; i < b->metric->quantile_count && b->err == TIDE_OK; i++) {
        double *values;

        tide_buf_reset(&label);
        tide_buf_bytes(&label, TIDE_SLICE("p"));
        tide_traceql_value_pack(&label, tide_traceql_float(b->metric->quantiles[i]));
        b->err = tide_buf_ok(&label);
        values = add_series(b, group_of(rows[0]), tide_buf_view(&label));
        for (size_t step = 0; values != NULL && step < b->step_count; step++)
            values[step] = quantile_of(b, rows, count, step, b->metric->quantiles[i]);
    }
    tide_buf_deinit(&label);
}

/* ---- compare(). Its rows are the values of an attribute on one side. ---- */

/* Returns the labels without the value of the attribute. */
static struct tide_slice attribute_of(const struct tide__traces_row *row)
{
    struct tide_reader in = tide_reader(row->node.key);
    struct tide_attribute side;

    (void)tide_attribute_next(&in, &side);
    (void)tide_get_bytes(&in);
    return (struct tide_slice){row->node.key.ptr, row->node.key.len - in.rest.len};
}

static int compare_frequencies(const void *a, const void *b)
{
    const uint64_t x = (*(struct tide__traces_row *const *)a)->count,
                   y = (*(struct tide__traces_row *const *)b)->count;

    return x != y ? (x > y ? -1 : 1) : compare_rows(a, b);
}

static void add_most_frequent(struct builder *b, struct tide__traces_row **rows, size_t count)
{
    qsort(rows, count, sizeof(struct tide__traces_row *), compare_frequencies);
    for (size_t i = 0; i < count && i < (size_t)b->metric->count; i++)
        add_row(b, rows[i]);
}

/* ---- All functions ---- */

static void add_rows(struct builder *b, struct tide__traces_row **rows, size_t count)
{
    const enum tide_traceql_function function = b->metric->function;
    struct tide_slice (*const key_of)(const struct tide__traces_row *) =
        function == TIDE_TRACEQL_QUANTILE ? group_of : attribute_of;

    qsort(rows, count, sizeof(struct tide__traces_row *), compare_rows);
    for (size_t first = 0, end; first < count && b->err == TIDE_OK; first = end) {
        end = first + 1;
        if (function != TIDE_TRACEQL_QUANTILE && function != TIDE_TRACEQL_COMPARE) {
            add_row(b, rows[first]);
            continue;
        }
        while (end < count && tide_slice_eq(key_of(rows[first]), key_of(rows[end])))
            end++;
        if (function == TIDE_TRACEQL_QUANTILE)
            add_quantiles(b, rows + first, end - first);
        else
            add_most_frequent(b, rows + first, end - first);
    }
    /* Without a grouping, no span is a count of 0. */
    if (count == 0 && b->metric->field_count == 0 && b->metric->right == NULL)
        (void)add_series(b, TIDE_SLICE(""), TIDE_SLICE(""));
}

/* Gives an exemplar to the series of its row, or to the quantile that is closest to it. */
static void add_exemplar(struct builder *b, const struct tide__traces_slot *slot)
{
    const size_t step = tide__step_of(b->rows->request, slot->start_ns);
    struct tide__exemplar_node *node =
        tide_query_memory_array(b->memory, 1, sizeof(*node), &b->err);
    struct tide__traces_series *first, *best;

    if (node == NULL)
        return;
    best = first = &b->list.items[slot->row->series];
    for (size_t i = 1; i < b->metric->quantile_count; i++)
        if (fabs(first[i].values[step] - slot->value) < fabs(best->values[step] - slot->value))
            best = &first[i];
    *node = (struct tide__exemplar_node){best->exemplars, *slot};
    best->exemplars = node;
}

enum tide_err tide__traces_series_of(const struct tide__traces_rows *rows,
                                     const struct tide_traceql_node *metric,
                                     struct tide_query_memory *memory,
                                     struct tide__series_list *out)
{
    const size_t count = rows->table->count;
    struct builder b = {.rows = rows,
                        .metric = metric,
                        .memory = memory,
                        .step_count = tide__step_count(rows->request)};
    struct tide__traces_row **sorted =
        tide_query_memory_array(rows->memory, count, sizeof(struct tide__traces_row *), &b.err);
    size_t at = 0;

    b.list.items = tide_query_memory_array(
        memory, count * (metric->quantile_count > 0 ? metric->quantile_count : 1) + 1,
        sizeof(*b.list.items), &b.err);
    if (b.err != TIDE_OK)
        return b.err;
    TIDE_MAP_EACH (struct tide__traces_row, row, rows->table)
        sorted[at++] = row;
    add_rows(&b, sorted, at);
    for (size_t i = rows->request->limit; i-- > 0;)
        if (rows->slots[i].row != NULL)
            add_exemplar(&b, &rows->slots[i]);
    qsort(b.list.items, b.list.count, sizeof(*b.list.items), tide__traces_series_compare);
    *out = b.list;
    return b.err;
}
