/* Aggregations that need all series of a group at once: topk, bottomk, limitk, limit_ratio,
 * quantile and count_values. */
#include "grouped_private.h"

#include "histogram/hist_private.h"

#include "tide/base/hash.h"
#include "tide/base/heap.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/text.h"

#include <math.h>
#include <stdlib.h>

/* ---- Groups ---- */

static enum tide_err find_groups(struct tide__grouped *w)
{
    struct tide_matching matching = {
        .on = !w->agg->without, .labels = w->names, .label_count = w->name_count};
    enum tide_err err;

    w->row_group = tide_mem_array(w->in->row_count + 1, sizeof(*w->row_group));
    w->members = tide_mem_array(w->in->row_count + 1, sizeof(*w->members));
    if (w->row_group == NULL || w->members == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__match_groups(w->eval, &matching, w->in, &w->map, w->row_group);
    if (err != TIDE_OK)
        return err;
    w->first = tide_mem_array(w->map.count + 2, sizeof(*w->first));
    if (w->first == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < w->in->row_count; i++)
        if (w->row_group[i] != UINT32_MAX)
            w->first[w->row_group[i] + 2]++;
    for (size_t g = 2; g < w->map.count + 2; g++)
        w->first[g] += w->first[g - 1];
    for (size_t i = 0; i < w->in->row_count; i++)
        if (w->row_group[i] != UINT32_MAX)
            w->members[w->first[w->row_group[i] + 1]++] = (uint32_t)i;
    return TIDE_OK;
}

void tide__grouped_ignore_histograms(struct tide__grouped *w)
{
    bool any = false;

    for (size_t i = 0; i < w->in->row_count; i++)
        any = tide__row_drop_histograms(&w->in->rows[i], w->in->step_count) || any;
    if (any)
        tide__annotate(w->eval, true, w->agg->expr->pos, "ignored histogram in %s aggregation",
                       tide_aggregate_text(w->agg->op));
}

/* ---- topk, bottomk, limitk ---- */

struct pick {
    double v;
    uint32_t row;
};

static bool row_precedes(const struct tide__grouped *w, uint32_t a, uint32_t b)
{
    return w->is_sorted ? a < b : tide__rows_compare(&w->in->rows[a], &w->in->rows[b]) < 0;
}

/* Returns true if `a` ranks before `b`. NaN ranks last. Equal values rank in the order of their
 * labels. limitk() uses only that order. */
static bool better(const struct tide__grouped *w, struct pick a, struct pick b)
{
    if (a.v == b.v || (isnan(a.v) && isnan(b.v)) || w->agg->op == TIDE_AGG_LIMITK)
        return row_precedes(w, a.row, b.row);
    if (isnan(a.v) || isnan(b.v))
        return isnan(b.v);
    return w->agg->op == TIDE_AGG_TOPK ? a.v > b.v : a.v < b.v;
}

static bool worse(const void *context, const void *a, const void *b)
{
    return better(context, *(const struct pick *)b, *(const struct pick *)a);
}

/* Restores the order of a heap whose root is the worst pick. */
static void sift_down(const struct tide__grouped *w, struct pick *heap, size_t count, size_t at)
{
    const struct pick pick = heap[at];

    tide_heap_replace(heap, count, at, &pick, sizeof(pick), worse, w);
}

/* Moves the k best picks to the front and returns their number. If `sorted`, the best one comes
 * first. */
static size_t select_best(const struct tide__grouped *w, struct pick *picks, size_t count, size_t k,
                          bool sorted)
{
    if (k > count)
        k = count;
    if (k == 0)
        return 0;
    for (size_t i = k / 2; i-- > 0;)
        sift_down(w, picks, k, i);
    for (size_t i = k; i < count; i++) {
        if (better(w, picks[i], picks[0])) {
            picks[0] = picks[i];
            sift_down(w, picks, k, 0);
        }
    }
    for (size_t left = k; sorted && left > 1; left--) {
        struct pick worst = picks[0];

        picks[0] = picks[left - 1];
        picks[left - 1] = worst;
        sift_down(w, picks, left - 1, 0);
    }
    return k;
}

static enum tide_err refuse_count(struct tide__grouped *w, double k, const char *how)
{
    char text[TIDE_NUMBER_TEXT_MAX];
    size_t len = tide_number_format_g(k, text);

    return tide__eval_fail(w->eval, TIDE_ERR_EXECUTION, "Scalar value %.*s %s int64", (int)len,
                           text, how);
}

/* Converts the parameter of topk, bottomk or limitk at one step to a count, as Go converts it. */
static enum tide_err count_param(struct tide__grouped *w, size_t s, size_t *out)
{
    double k = w->param[s];

    if (isnan(k))
        return tide__eval_fail(w->eval, TIDE_ERR_EXECUTION, "Parameter value is NaN");
    if (k >= 9223372036854775808.0)
        return refuse_count(w, k, "overflows");
    if (k <= -9223372036854775808.0)
        return refuse_count(w, k, "underflows");
    *out = k < 1 ? 0 : (size_t)k;
    return TIDE_OK;
}

/* Returns true if the parameter selects no series at any step. Prometheus then ignores everything
 * else, errors included. */
static bool picks_none(const struct tide__grouped *w)
{
    for (size_t s = 0; s < w->in->step_count; s++)
        if (!(w->param[s] < 1))
            return false;
    return true;
}

static size_t group_picks(const struct tide__grouped *w, size_t group, size_t s, struct pick *picks)
{
    size_t count = 0;

    for (size_t m = w->first[group]; m < w->first[group + 1]; m++) {
        uint32_t row = w->members[m];

        if (tide__bit(w->in->rows[row].present, s))
            picks[count++] = (struct pick){w->in->rows[row].values[s], row};
    }
    return count;
}

struct group_place {
    struct tide_labels labels;
    size_t group;
};

static int compare_places(const void *a, const void *b)
{
    const struct group_place *x = a;
    const struct group_place *y = b;

    return tide_labels_cmp(x->labels, y->labels);
}

/* Lists the groups by their labels. */
static struct group_place *sorted_groups(const struct tide__grouped *w)
{
    struct group_place *places = tide_mem_array(w->map.count + 1, sizeof(*places));

    if (places == NULL)
        return NULL;
    for (size_t g = 0; g < w->map.count; g++)
        places[g] = (struct group_place){w->map.labels[g], g};
    qsort(places, w->map.count, sizeof(*places), compare_places);
    return places;
}

/* Sets a bit in `chosen` (word_count words for each row) for each step at which a row is selected.
 * For a single step, also writes the selected rows to `ordered`: group by group, the best first. */
static enum tide_err pick_rows(struct tide__grouped *w, const struct group_place *groups,
                               uint64_t *chosen, struct pick *picks, struct tide__row *ordered,
                               size_t *ordered_count)
{
    for (size_t s = 0; s < w->in->step_count; s++) {
        size_t k = 0;
        enum tide_err err = count_param(w, s, &k);

        if (err == TIDE_OK)
            err = tide__eval_check(w->eval);
        if (err != TIDE_OK)
            return err;
        for (size_t g = 0; g < w->map.count; g++) {
            size_t count = group_picks(w, groups[g].group, s, picks);

            count = select_best(w, picks, count, k, w->in->step_count == 1);
            for (size_t i = 0; i < count; i++) {
                tide__bit_set(chosen + picks[i].row * w->in->word_count, s);
                if (w->in->step_count == 1)
                    ordered[(*ordered_count)++] = w->in->rows[picks[i].row];
            }
        }
    }
    return TIDE_OK;
}

static enum tide_err grouped_pick(struct tide__grouped *w)
{
    struct tide__matrix *m = w->in;
    uint64_t *chosen = tide_mem_array(m->row_count * m->word_count + 1, sizeof(*chosen));
    struct pick *picks = tide_mem_array(m->row_count + 1, sizeof(*picks));
    struct tide__row *ordered = tide_mem_array(m->row_count + 1, sizeof(*ordered));
    struct group_place *groups = sorted_groups(w);
    size_t ordered_count = 0;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (chosen != NULL && picks != NULL && ordered != NULL && groups != NULL)
        err = pick_rows(w, groups, chosen, picks, ordered, &ordered_count);
    if (err == TIDE_OK && m->step_count == 1) {
        memcpy(m->rows, ordered, ordered_count * sizeof(*ordered));
        m->row_count = ordered_count;
    } else if (err == TIDE_OK) {
        for (size_t i = 0; i < m->row_count; i++)
            for (size_t word = 0; word < m->word_count; word++)
                m->rows[i].present[word] &= chosen[i * m->word_count + word];
    }
    tide_mem_free(chosen);
    tide_mem_free(picks);
    tide_mem_free(ordered);
    tide_mem_free(groups);
    return err;
}

/* ---- limit_ratio ---- */

/* Appends a text with its length, in the encoding of Prometheus' label sets: one byte, or 255 and
 * three bytes, little-endian. */
static void add_sized(struct tide_buf *out, struct tide_slice text)
{
    if (text.len < 255)
        tide_buf_byte(out, (uint8_t)text.len);
    else
        tide_buf_u32(out, 255 | (uint32_t)text.len << 8);
    tide_buf_slice(out, text);
}

/* Returns the position of a series in [0, 1], which is derived from the hash of its labels. It is
 * the same at every step and in every query, and equals that of Prometheus.
 * bytes  Scratch memory.
 * Source: Prometheus, model/labels/labels_stringlabels.go; promql/engine.go, RatioSampler. */
static double ratio_place(struct tide_labels labels, struct tide_buf *bytes)
{
    bytes->len = 0;
    for (size_t i = 0; i < labels.count; i++) {
        add_sized(bytes, labels.pairs[i].name);
        add_sized(bytes, labels.pairs[i].value);
    }
    return (double)tide_hash_xxh64(tide_buf_view(bytes)) / 18446744073709551615.0;
}

static enum tide_err ratio_param(struct tide__grouped *w, size_t s, double *out)
{
    double ratio = w->param[s];

    if (isnan(ratio))
        return tide__eval_fail(w->eval, TIDE_ERR_EXECUTION, "Ratio value is NaN");
    if (ratio < -1 || ratio > 1) {
        char text[TIDE_NUMBER_TEXT_MAX];
        size_t len = tide_number_format_g(ratio, text);

        tide__annotate(w->eval, false, tide_expr_unparen(w->agg->param)->pos,
                       "ratio value should be between -1 and 1, got %.*s, capping to %d", (int)len,
                       text, ratio < 0 ? -1 : 1);
        ratio = ratio < 0 ? -1 : 1;
    }
    *out = ratio;
    return TIDE_OK;
}

static enum tide_err grouped_ratio(struct tide__grouped *w)
{
    struct tide__matrix *m = w->in;
    struct tide_buf bytes = {0};
    double *ratios = tide_mem_array(m->step_count, sizeof(*ratios));
    enum tide_err err = ratios == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t s = 0; err == TIDE_OK && s < m->step_count; s++)
        err = ratio_param(w, s, &ratios[s]);
    for (size_t i = 0; err == TIDE_OK && i < m->row_count; i++) {
        double place = ratio_place(m->rows[i].labels, &bytes);

        err = tide_buf_ok(&bytes);
        for (size_t s = 0; s < m->step_count; s++) {
            double r = ratios[s];
            /* A negative ratio r selects the series that 1 + r does not select. */
            bool keep = (r > 0 && (place < r || r == 1)) || (r < 0 && place >= 1 + r);

            if (!keep)
                tide__bit_clear(m->rows[i].present, s);
        }
    }
    tide_buf_deinit(&bytes);
    tide_mem_free(ratios);
    return err;
}

/* ---- count_values ---- */

/* Maps a group and a value to the row of the result that counts them. */
struct value_slot {
    uint64_t bits; /* The bits of a float, or the hash of a histogram's text. */
    bool is_histogram;
    uint32_t group;
    uint32_t row_plus1; /* 0 if the slot is free. */
};

struct value_counts {
    struct tide__grouped *w;
    struct tide_slice label;
    bool label_dropped; /* `without` removes the label again. */
    struct value_slot *slots;
    size_t slot_count;
    struct tide__row *rows;
    size_t row_count;
    size_t row_capacity;
};

/* A counted value: its key and the text that becomes the label's value. */
struct counted {
    uint64_t bits;
    bool is_histogram;
    struct tide_slice text;
};

static size_t value_slot_of(const struct value_counts *c, uint32_t group, uint64_t bits,
                            bool is_histogram)
{
    uint64_t hash = (bits ^ (uint64_t)group * 0xff51afd7ed558ccdULL) * 0x9e3779b97f4a7c15ULL;
    size_t at = (size_t)(hash >> 32) & (c->slot_count - 1);

    while (c->slots[at].row_plus1 != 0 &&
           (c->slots[at].bits != bits || c->slots[at].is_histogram != is_histogram ||
            c->slots[at].group != group))
        at = (at + 1) & (c->slot_count - 1);
    return at;
}

static enum tide_err value_slots_grow(struct value_counts *c)
{
    struct value_slot *old = c->slots;
    size_t old_count = c->slot_count;

    c->slot_count = old_count == 0 ? 256 : 2 * old_count;
    c->slots = tide_mem_array(c->slot_count, sizeof(*c->slots));
    if (c->slots == NULL) {
        c->slots = old;
        return TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < old_count; i++)
        if (old[i].row_plus1 != 0)
            c->slots[value_slot_of(c, old[i].group, old[i].bits, old[i].is_histogram)] = old[i];
    tide_mem_free(old);
    return TIDE_OK;
}

static enum tide_err value_row_new(struct value_counts *c, uint32_t group, struct tide_slice text)
{
    struct tide__eval *eval = c->w->eval;
    struct tide_labels from = c->w->map.labels[group];
    size_t steps = c->w->in->step_count;
    size_t words = c->w->in->word_count;
    void *rows = c->rows;
    struct tide_label *pairs = tide__eval_alloc(eval, (from.count + 1) * sizeof(*pairs) + text.len);
    double *values = tide__eval_alloc(eval, steps * sizeof(*values));
    uint64_t *present = tide__eval_alloc(eval, words * sizeof(*present));
    uint8_t *value;
    size_t count = from.count;
    enum tide_err err;

    if (pairs == NULL || values == NULL || present == NULL)
        return tide__eval_no_memory(eval);
    err = tide_mem_grow(&rows, &c->row_capacity, c->row_count + 1, sizeof(*c->rows));
    if (err != TIDE_OK)
        return err;
    c->rows = rows;
    value = (uint8_t *)(pairs + from.count + 1);
    memcpy(value, text.ptr, text.len);
    memset(values, 0, steps * sizeof(*values));
    memset(present, 0, words * sizeof(*present));
    tide_copy(pairs, from.pairs, from.count * sizeof(*pairs));
    if (!c->label_dropped)
        count = tide__labels_set(pairs, count, c->label, (struct tide_slice){value, text.len});
    c->rows[c->row_count++] =
        (struct tide__row){.labels = {pairs, count}, .values = values, .present = present};
    return TIDE_OK;
}

static enum tide_err count_value(struct value_counts *c, uint32_t group, size_t s,
                                 const struct counted *v)
{
    /* Without the label, all values of a group count in one row. */
    uint64_t bits = c->label_dropped ? 0 : v->bits;
    bool is_histogram = !c->label_dropped && v->is_histogram;
    struct value_slot *slot;
    enum tide_err err;

    if (c->slot_count < 2 * (c->row_count + 1)) {
        err = value_slots_grow(c);
        if (err != TIDE_OK)
            return err;
    }
    slot = &c->slots[value_slot_of(c, group, bits, is_histogram)];
    if (slot->row_plus1 == 0) {
        err = value_row_new(c, group, v->text);
        if (err != TIDE_OK)
            return err;
        *slot = (struct value_slot){bits, is_histogram, group, (uint32_t)c->row_count};
    }
    c->rows[slot->row_plus1 - 1].values[s]++;
    tide__bit_set(c->rows[slot->row_plus1 - 1].present, s);
    return TIDE_OK;
}

static enum tide_err count_point(struct value_counts *c, size_t i, size_t s)
{
    const struct tide__row *row = &c->w->in->rows[i];
    const struct tide_histogram *h = tide__row_histogram(row, s);
    char number[TIDE_NUMBER_TEXT_MAX];
    struct tide_buf text = {0};
    struct counted v = {.is_histogram = h != NULL};
    enum tide_err err;

    if (h == NULL) {
        v.bits = isnan(row->values[s]) ? TIDE_NAN_BITS : tide_value_bits(row->values[s]);
        v.text = (struct tide_slice){(const uint8_t *)number,
                                     tide_number_format(row->values[s], number)};
        return count_value(c, c->w->row_group[i], s, &v);
    }
    tide_promql_print_histogram(h, &text);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK) {
        v.text = tide_buf_view(&text);
        v.bits = tide_hash64(v.text, 0);
        err = count_value(c, c->w->row_group[i], s, &v);
    }
    tide_buf_deinit(&text);
    return err;
}

static enum tide_err count_all(struct value_counts *c)
{
    const struct tide__matrix *in = c->w->in;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < in->row_count; i++) {
        err = tide__eval_check(c->w->eval);
        for (size_t s = 0; err == TIDE_OK && s < in->step_count; s++)
            if (tide__bit(in->rows[i].present, s))
                err = count_point(c, i, s);
    }
    return err;
}

static enum tide_err grouped_count_values(struct tide__grouped *w, struct tide__matrix **out)
{
    struct value_counts c = {.w = w, .label = tide_expr_unparen(w->agg->param)->u.string};
    struct tide__matrix *m = NULL;
    enum tide_err err;

    if (c.label.len == 0 || !tide_slice_is_utf8(c.label))
        return tide__eval_fail(w->eval, TIDE_ERR_EXECUTION, "invalid label name \"%.*s\"",
                               TIDE_SLICE_ARGS(c.label));
    c.label_dropped =
        w->agg->without && (tide_slices_contain(w->agg->labels, w->agg->label_count, c.label) ||
                            tide__is_metadata_label(c.label));
    err = count_all(&c);
    if (err == TIDE_OK)
        err = tide__matrix_new(w->eval, c.row_count, &m);
    for (size_t i = 0; err == TIDE_OK && i < c.row_count; i++) {
        m->rows[i].labels = c.rows[i].labels;
        memcpy(m->rows[i].values, c.rows[i].values, m->step_count * sizeof(double));
        memcpy(m->rows[i].present, c.rows[i].present, m->word_count * sizeof(uint64_t));
    }
    tide_mem_free(c.slots);
    tide_mem_free(c.rows);
    *out = m;
    return err;
}

/* Computes the label names to group by. The new label replaces an old one of the same name, so the
 * old value must not affect the grouping. */
static enum tide_err value_names(struct tide__grouped *w)
{
    struct tide_slice label = tide_expr_unparen(w->agg->param)->u.string;
    size_t count = w->agg->label_count;
    struct tide_slice *names = tide__eval_alloc(w->eval, (count + 1) * sizeof(*names));
    size_t kept = 0;

    if (names == NULL)
        return tide__eval_no_memory(w->eval);
    for (size_t i = 0; i < count; i++)
        if (!tide_slice_eq(w->agg->labels[i], label))
            names[kept++] = w->agg->labels[i];
    if (w->agg->without)
        names[kept++] = label;
    return tide__names_sorted(w->eval, names, kept, &w->names, &w->name_count);
}

/* ---- The whole ---- */

static enum tide_err grouped_run(struct tide__grouped *w, struct tide__matrix **out)
{
    enum tide_err err = TIDE_OK;

    switch (w->agg->op) {
    case TIDE_AGG_QUANTILE:
        tide__grouped_ignore_histograms(w);
        return tide__grouped_quantile(w, out);
    case TIDE_AGG_COUNT_VALUES:
        return grouped_count_values(w, out);
    case TIDE_AGG_LIMIT_RATIO:
        err = grouped_ratio(w);
        break;
    default:
        if (picks_none(w)) {
            w->in->row_count = 0;
            break;
        }
        if (w->agg->op != TIDE_AGG_LIMITK)
            tide__grouped_ignore_histograms(w);
        err = grouped_pick(w);
        break;
    }
    if (err != TIDE_OK)
        return err;
    *out = w->in; /* It was reduced in place. */
    w->in = NULL;
    return TIDE_OK;
}

enum tide_err tide__grouped_open(struct tide__eval *eval, const struct tide_expr *expr,
                                 const double *param, struct tide__matrix *m,
                                 struct tide__grouped *w)
{
    enum tide_err err = TIDE_OK;

    *w = (struct tide__grouped){
        .eval = eval, .expr = expr, .agg = &expr->u.aggregation, .in = m, .param = param};
    if (w->agg->op != TIDE_AGG_COUNT_VALUES) /* The others change it. */
        err = tide__matrix_own(m, &w->in);
    /* At many steps, or for limitk, sorting once takes less time than comparing equal values. */
    w->is_sorted = err == TIDE_OK && w->agg->op <= TIDE_AGG_LIMITK &&
                   w->agg->op != TIDE_AGG_QUANTILE &&
                   (w->in->step_count > 1 || w->agg->op == TIDE_AGG_LIMITK);
    if (w->is_sorted)
        tide__rows_sort(w->in->rows, w->in->row_count);
    if (err == TIDE_OK)
        err = tide__label_map_init(&w->map, eval, w->in->row_count);
    if (err != TIDE_OK)
        return err;
    if (w->agg->op == TIDE_AGG_COUNT_VALUES)
        err = value_names(w);
    else
        err = tide__names_sorted(eval, w->agg->labels, w->agg->label_count, &w->names,
                                 &w->name_count);
    return err == TIDE_OK ? find_groups(w) : err;
}

void tide__grouped_close(struct tide__grouped *w)
{
    tide__label_map_deinit(&w->map);
    tide_mem_free(w->row_group);
    tide_mem_free(w->members);
    tide_mem_free(w->first);
    tide__matrix_free(w->in);
}

enum tide_err tide__aggregate_grouped(struct tide__eval *eval, const struct tide_expr *expr,
                                      const double *param, struct tide__matrix *m,
                                      struct tide__matrix **out)
{
    struct tide__grouped w;
    enum tide_err err = tide__grouped_open(eval, expr, param, m, &w);

    if (err == TIDE_OK)
        err = grouped_run(&w, out);
    tide__grouped_close(&w);
    return err;
}
