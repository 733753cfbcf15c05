/* sort(), sort_desc(), sort_by_label(), sort_by_label_desc(). */
#include "functions_private.h"

#include "tide/base/number.h"

#include <math.h>
#include <stdlib.h>

struct sort_item {
    struct tide__row row;
    const struct tide_slice *labels;
    size_t label_count;
    bool descending;
};

/* Sorts NaN last in both directions, and equal values by their labels. */
static int by_value(const void *x, const void *y)
{
    const struct sort_item *a = x;
    const struct sort_item *b = y;
    double va = a->row.values[0];
    double vb = b->row.values[0];

    if (isnan(va) || isnan(vb)) {
        if (isnan(va) && isnan(vb))
            return tide__rows_compare(&a->row, &b->row);
        return isnan(va) ? 1 : -1;
    }
    if (va == vb)
        return tide__rows_compare(&a->row, &b->row);
    return (va < vb) == a->descending ? 1 : -1;
}

/* Returns the leading digits, or the leading characters that are not digits. */
static struct tide_slice next_chunk(struct tide_slice *rest)
{
    size_t len = 1;
    bool digits = rest->ptr[0] >= '0' && rest->ptr[0] <= '9';
    struct tide_slice chunk;

    while (len < rest->len && (rest->ptr[len] >= '0' && rest->ptr[len] <= '9') == digits)
        len++;
    chunk = (struct tide_slice){rest->ptr, len};
    *rest = (struct tide_slice){rest->ptr + len, rest->len - len};
    return chunk;
}

/* Compares in natural order: digits are compared as numbers, so "node2" comes before "node10". */
static int natural_order(struct tide_slice a, struct tide_slice b)
{
    while (a.len > 0 && b.len > 0) {
        struct tide_slice ca = next_chunk(&a);
        struct tide_slice cb = next_chunk(&b);
        int64_t na;
        int64_t nb;
        int order;

        if (tide_number_parse_i64(ca, &na) && tide_number_parse_i64(cb, &nb)) {
            if (na != nb)
                return na < nb ? -1 : 1;
            continue;
        }
        order = tide_slice_cmp(ca, cb);
        if (order != 0)
            return order;
    }
    if (a.len == 0 && b.len == 0)
        return 0;
    return a.len == 0 ? -1 : 1;
}

static int by_label(const void *x, const void *y)
{
    const struct sort_item *a = x;
    const struct sort_item *b = y;
    int order = 0;

    for (size_t i = 0; i < a->label_count && order == 0; i++) {
        struct tide_slice va = tide_labels_get(a->row.labels, a->labels[i]);
        struct tide_slice vb = tide_labels_get(b->row.labels, a->labels[i]);

        if (tide_slice_eq(va, vb))
            continue;
        order = natural_order(va, vb);
        if (order == 0) /* "01" and "1" are equal as numbers but not as text. */
            order = tide_slice_cmp(va, vb);
    }
    if (order == 0)
        order = tide__rows_compare(&a->row, &b->row);
    return a->descending ? -order : order;
}

struct order {
    bool by_label;
    bool descending;
};

static bool some_row_has(const struct tide__matrix *m, struct tide_slice name)
{
    for (size_t i = 0; i < m->row_count; i++)
        if (tide_labels_get(m->rows[i].labels, name).len > 0)
            return true;
    return false;
}

/* Gets the labels to sort by, without those that decide nothing: a query may name 100,000 labels,
 * and a sort cannot be interrupted. */
static enum tide_err labels_to_compare(const struct tide__call *call, const struct tide__matrix *m,
                                       struct tide_slice **out, size_t *count)
{
    struct tide_slice *names = tide__eval_alloc(call->eval, call->arg_count * sizeof(*names));

    if (names == NULL)
        return tide__eval_no_memory(call->eval);
    *out = names;
    *count = 0;
    for (size_t a = 1; a < call->arg_count; a++) {
        const struct tide_slice name = call->args[a].string;
        enum tide_err err = tide__eval_check(call->eval);
        bool again = false;

        if (err != TIDE_OK)
            return err;
        for (size_t i = 0; i < *count && !again; i++)
            again = tide_slice_eq(names[i], name);
        if (!again && some_row_has(m, name))
            names[(*count)++] = name;
    }
    return TIDE_OK;
}

static enum tide_err sort_rows(struct tide__eval *eval, const struct tide__call *call,
                               struct order order, struct tide__matrix *m)
{
    struct tide_slice *labels;
    size_t label_count;
    struct sort_item *items;
    enum tide_err err = labels_to_compare(call, m, &labels, &label_count);

    if (err != TIDE_OK)
        return err;
    items = tide__eval_alloc(eval, (m->row_count + 1) * sizeof(*items));
    if (items == NULL)
        return tide__eval_no_memory(eval);
    for (size_t i = 0; i < m->row_count; i++)
        items[i] = (struct sort_item){
            .row = m->rows[i],
            .labels = labels,
            .label_count = label_count,
            .descending = order.descending,
        };
    qsort(items, m->row_count, sizeof(*items), order.by_label ? by_label : by_value);
    for (size_t i = 0; i < m->row_count; i++)
        m->rows[i] = items[i].row;
    return TIDE_OK;
}

static enum tide_err sort(const struct tide__call *call, struct order order,
                          struct tide__matrix **out)
{
    struct tide__matrix *m;
    enum tide_err err;

    if (call->step_count > 1 || (!call->eval->settings.instant && !call->is_step_invariant))
        tide__call_warn(call, SIZE_MAX,
                        "sort is ineffective for range queries since results are always ordered by "
                        "labels");
    err = tide__matrix_own(call->args[0].matrix, out);
    if (err != TIDE_OK)
        return err;
    m = *out;
    /* Histograms cannot be sorted by value. They are removed even if the order is not visible. */
    for (size_t i = 0; !order.by_label && i < m->row_count; i++)
        (void)tide__row_drop_histograms(&m->rows[i], m->step_count);
    tide__matrix_compact(m);
    /* With more than one step, in a range query or a subquery, the order is not visible. */
    return m->step_count == 1 ? sort_rows(call->eval, call, order, m) : TIDE_OK;
}

enum tide_err tide__fn_sort(const struct tide__call *call, struct tide__matrix **out)
{
    return sort(call, (struct order){.by_label = false, .descending = false}, out);
}

enum tide_err tide__fn_sort_desc(const struct tide__call *call, struct tide__matrix **out)
{
    return sort(call, (struct order){.by_label = false, .descending = true}, out);
}

enum tide_err tide__fn_sort_by_label(const struct tide__call *call, struct tide__matrix **out)
{
    return sort(call, (struct order){.by_label = true, .descending = false}, out);
}

enum tide_err tide__fn_sort_by_label_desc(const struct tide__call *call, struct tide__matrix **out)
{
    return sort(call, (struct order){.by_label = true, .descending = true}, out);
}
