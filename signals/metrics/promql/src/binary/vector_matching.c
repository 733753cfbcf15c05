/* Operators between two vectors, one to one or with group_left and group_right. At each step the
 * "one" side has at most one series in a match group; the "many" side may have several. The groups
 * are computed once for each series. The steps are then processed as words of 64 presence bits. */
#include "histograms_private.h"

#include "tide/base/mem.h"

#include <stdlib.h>

struct match {
    struct tide__eval *eval;
    struct tide_promql_range pos;
    const struct tide_binary *binary;
    const struct tide_matching *matching;
    const struct tide__matrix *many;
    const struct tide__matrix *one;
    bool swapped; /* The "many" side is on the right. */
    bool has_fill_many;
    bool has_fill_one;
    double fill_many;
    double fill_one;

    struct tide__label_map map;
    uint32_t *many_group;
    uint32_t *one_group;
    uint32_t *one_head; /* For each group: number + 1 of its first row on the "one" side. */
    /* For each row on the "one" side: number + 1 of the next row in its group. */
    uint32_t *one_next;
    uint64_t *one_any; /* For each group: the steps at which the "one" side has a point. */
    /* For each group: the steps at which two points were matched and could be computed. Steps that
     * a comparison filtered out are included. */
    uint64_t *met;
    /* The same for each row of the result. Used only for filtering comparisons with group_left or
     * group_right; otherwise NULL, because the row has points at exactly these steps. */
    uint64_t *row_met;
    uint64_t *active;
    struct tide__matrix *out;
};

static bool drops_name(enum tide_binary_op op)
{
    return tide_binary_op_is_arithmetic(op);
}

/* Builds the labels of a result row. It has the labels of the "many" side and those that group_left
 * or group_right include from the "one" side. One-to-one matching keeps only the matched labels. */
static enum tide_err result_labels(struct match *m, struct tide_labels many, struct tide_labels one,
                                   struct tide_labels *out)
{
    const struct tide_matching *matching = m->matching;
    enum tide__drop drop = drops_name(m->binary->op) ? TIDE__DROP_METADATA : TIDE__DROP_NOTHING;
    struct tide_label *pairs;
    size_t count;

    pairs = tide__eval_alloc(m->eval, (many.count + matching->include_count + 1) * sizeof(*pairs));
    if (pairs == NULL)
        return tide__eval_no_memory(m->eval);
    if (matching->card == TIDE_CARD_ONE_TO_ONE)
        count = tide__labels_filter(many, matching->labels, matching->label_count, matching->on,
                                    drop, pairs);
    else
        count = tide__labels_filter(many, NULL, 0, false, drop, pairs);
    for (size_t i = 0; i < matching->include_count; i++)
        count = tide__labels_set(pairs, count, matching->include[i],
                                 tide_labels_get(one, matching->include[i]));
    *out = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

/* Computes the steps of word w whose bits are set in `both`. Writes the values to `out` and returns
 * the bits of the steps that remain. */
static uint64_t compute_word(const struct match *m, uint64_t both, size_t w, const double *many,
                             const double *one, double *out)
{
    uint64_t kept = 0;

    for (; both != 0; both &= both - 1) {
        size_t bit = (size_t)__builtin_ctzll(both);
        size_t s = w * TIDE__WORD_STEPS + bit;
        double lhs = m->swapped ? one[s] : many[s];
        double rhs = m->swapped ? many[s] : one[s];
        bool keep;
        double v = tide__binary_number(m->binary->op, lhs, rhs, &keep);

        if (m->binary->return_bool) {
            v = keep ? 1 : 0;
            keep = true;
        }
        if (keep) {
            out[s] = v;
            kept |= (uint64_t)1 << bit;
        }
    }
    return kept;
}

/* Computes a word in which all 64 steps are present. Returns false if the operator is not one of +
 * - * /. */
static bool compute_full_word(const struct match *m, size_t w, const double *many,
                              const double *one, double *out)
{
    const double *lhs = (m->swapped ? one : many) + w * TIDE__WORD_STEPS;
    const double *rhs = (m->swapped ? many : one) + w * TIDE__WORD_STEPS;

    out += w * TIDE__WORD_STEPS;
    switch (m->binary->op) {
    case TIDE_OP_ADD:
        for (size_t i = 0; i < TIDE__WORD_STEPS; i++)
            out[i] = lhs[i] + rhs[i];
        return true;
    case TIDE_OP_SUB:
        for (size_t i = 0; i < TIDE__WORD_STEPS; i++)
            out[i] = lhs[i] - rhs[i];
        return true;
    case TIDE_OP_MUL:
        for (size_t i = 0; i < TIDE__WORD_STEPS; i++)
            out[i] = lhs[i] * rhs[i];
        return true;
    case TIDE_OP_DIV:
        for (size_t i = 0; i < TIDE__WORD_STEPS; i++)
            out[i] = lhs[i] / rhs[i];
        return true;
    default:
        return false;
    }
}

/* Gets the histogram array of a result row. Allocates it at the first call. Returns NULL if there
 * is no memory. */
static const struct tide_histogram **own_histograms(struct match *m, struct tide__row *row)
{
    size_t bytes = m->out->step_count * sizeof(struct tide_histogram *);
    const struct tide_histogram **histograms;

    if (row->histograms != NULL)
        return (const struct tide_histogram **)row->histograms;
    histograms = tide__eval_alloc(m->eval, bytes);
    if (histograms != NULL)
        memset(histograms, 0, bytes);
    row->histograms = histograms;
    return histograms;
}

/* Does the same as compute_word() if one side has histograms or the operator needs them. Removes
 * from *met the steps at which the operator is not defined. */
static enum tide_err compute_mixed(struct match *m, size_t w, const struct tide__row *many,
                                   const struct tide__row *one, struct tide__row *row,
                                   uint64_t *met, uint64_t *kept)
{
    const struct tide__row *left = m->swapped ? one : many;
    const struct tide__row *right = m->swapped ? many : one;

    for (uint64_t both = *met; both != 0; both &= both - 1) {
        uint64_t bit = both & (0 - both);
        size_t s = w * TIDE__WORD_STEPS + (size_t)__builtin_ctzll(both);
        struct tide__operand lhs = {left->values[s], tide__row_histogram(left, s)};
        struct tide__operand rhs = {right->values[s], tide__row_histogram(right, s)};
        struct tide__operand out = {0};
        const struct tide_histogram **histograms;
        enum tide__mixed_result result;

        if (lhs.h == NULL && rhs.h == NULL && !tide__is_trim(m->binary->op)) {
            *kept |= compute_word(m, bit, w, many->values, one->values, row->values);
            continue;
        }
        result = tide__binary_mixed(m->eval, m->pos, m->binary->op, m->eval->memory.arena, lhs, rhs,
                                    &out);
        if (result == TIDE__MIXED_NO_MEMORY)
            return TIDE_ERR_NO_MEMORY;
        if (result == TIDE__MIXED_NOTHING) {
            *met &= ~bit;
            continue;
        }
        if (m->binary->return_bool)
            out = (struct tide__operand){result == TIDE__MIXED_VALUE ? 1 : 0, NULL};
        else if (result == TIDE__MIXED_FALSE)
            continue;
        row->values[s] = out.v;
        if (out.h != NULL) {
            histograms = own_histograms(m, row);
            if (histograms == NULL)
                return tide__eval_no_memory(m->eval);
            histograms[s] = out.h;
        }
        *kept |= bit;
    }
    return tide_query_memory_charge(&m->eval->memory, 0);
}

/* Computes the steps of one word that are set in `met`, and records them in m->met. */
static enum tide_err compute(struct match *m, uint32_t group, size_t w, uint64_t met,
                             const struct tide__row *many, const struct tide__row *one,
                             struct tide__row *row)
{
    uint64_t kept = 0;
    uint64_t *group_met = &m->met[group * m->out->word_count + w];

    if (met == 0)
        return TIDE_OK;
    if (many->histograms != NULL || one->histograms != NULL || tide__is_trim(m->binary->op)) {
        enum tide_err err = compute_mixed(m, w, many, one, row, &met, &kept);

        if (err != TIDE_OK)
            return err;
    } else if (met == UINT64_MAX &&
               compute_full_word(m, w, many->values, one->values, row->values)) {
        kept = met;
    } else {
        kept = compute_word(m, met, w, many->values, one->values, row->values);
    }
    row->present[w] |= kept;
    if (m->row_met != NULL)
        m->row_met[(size_t)(row - m->out->rows) * m->out->word_count + w] |= met;
    if (m->matching->card == TIDE_CARD_ONE_TO_ONE && (*group_met & met) != 0)
        return tide__eval_fail(m->eval, TIDE_ERR_EXECUTION,
                               "multiple matches for labels: many-to-one matching must be explicit "
                               "(group_left/group_right)");
    *group_met |= met;
    return TIDE_OK;
}

/* Reports two series of one match group. `a` comes before `b` by its labels. */
static enum tide_err fail_duplicate(struct match *m, uint32_t group, const struct tide__row *a,
                                    const struct tide__row *b)
{
    struct tide_buf text = {0};
    enum tide_err err;

    tide_buf_str(&text, "found duplicate series for the match group ");
    tide__labels_print(m->map.labels[group], &text);
    tide_buf_printf(&text, " on the %s hand-side of the operation: [",
                    m->swapped ? "left" : "right");
    tide__labels_print(a->labels, &text);
    tide_buf_str(&text, ", ");
    tide__labels_print(b->labels, &text);
    tide_buf_str(&text,
                 "];many-to-many matching not allowed: matching labels must be unique on one "
                 "side");
    err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        err = tide__eval_fail(m->eval, TIDE_ERR_EXECUTION, "%.*s",
                              TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
    return err;
}

static bool rows_meet(const struct match *m, const struct tide__row *a, const struct tide__row *b)
{
    for (size_t w = 0; w < m->many->word_count; w++)
        if ((a->present[w] & b->present[w] & m->active[w]) != 0)
            return true;
    return false;
}

static int compare_row_pointers(const void *a, const void *b)
{
    return tide__rows_compare(*(const struct tide__row *const *)a,
                              *(const struct tide__row *const *)b);
}

/* Finds the first series on the "one" side that meets an earlier one of its group, in the order of
 * their labels, and reports both. There must be one. */
static enum tide_err fail_first_duplicate(struct match *m)
{
    const size_t count = m->one->row_count;
    const struct tide__row **rows = tide_mem_array(count, sizeof(struct tide__row *));
    enum tide_err err = rows == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        rows[i] = &m->one->rows[i];
    if (err == TIDE_OK)
        qsort(rows, count, sizeof(struct tide__row *), compare_row_pointers);
    memset(m->one_any, 0, m->map.count * m->one->word_count * sizeof(*m->one_any));
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const uint32_t group = m->one_group[rows[i] - m->one->rows];
        const struct tide__row any = {
            .present = group == UINT32_MAX ? NULL : &m->one_any[group * m->one->word_count]};
        size_t before = 0;

        if (group == UINT32_MAX)
            continue;
        if (!rows_meet(m, &any, rows[i])) {
            for (size_t w = 0; w < m->one->word_count; w++)
                any.present[w] |= rows[i]->present[w];
            continue;
        }
        while (m->one_group[rows[before] - m->one->rows] != group ||
               !rows_meet(m, rows[before], rows[i]))
            before++;
        err = fail_duplicate(m, group, rows[before], rows[i]);
    }
    tide_mem_free(rows);
    return err;
}

/* Finds the steps at which both sides have points, or any side if there is a fill value. Nothing
 * else is checked at the other steps, not even for duplicates. */
static void set_active(struct match *m)
{
    for (size_t w = 0; w < m->many->word_count; w++) {
        uint64_t many = 0;
        uint64_t one = 0;

        for (size_t i = 0; i < m->many->row_count; i++)
            many |= m->many->rows[i].present[w];
        for (size_t i = 0; i < m->one->row_count; i++)
            one |= m->one->rows[i].present[w];
        m->active[w] = m->has_fill_many || m->has_fill_one ? many | one : many & one;
    }
}

static enum tide_err index_one_side(struct match *m)
{
    size_t words = m->one->word_count;

    for (size_t i = m->one->row_count; i-- > 0;) {
        uint32_t group = m->one_group[i];

        if (group == UINT32_MAX)
            continue;
        m->one_next[i] = m->one_head[group];
        m->one_head[group] = (uint32_t)i + 1;
    }
    for (size_t i = 0; i < m->one->row_count; i++) {
        const struct tide__row *row = &m->one->rows[i];
        uint32_t group = m->one_group[i];

        for (size_t w = 0; group != UINT32_MAX && w < words; w++) {
            uint64_t *any = &m->one_any[group * words + w];

            if ((*any & row->present[w] & m->active[w]) != 0)
                return fail_first_duplicate(m);
            *any |= row->present[w];
        }
    }
    return TIDE_OK;
}

/* Returns an upper bound for the number of result rows. */
static size_t count_results(const struct match *m)
{
    size_t count = m->has_fill_many ? m->one->row_count : 0;

    for (size_t i = 0; i < m->many->row_count; i++) {
        uint32_t group = m->many_group[i];

        if (group == UINT32_MAX)
            continue;
        if (m->matching->include_count == 0) {
            count++;
            continue;
        }
        count += m->has_fill_one;
        for (uint32_t at = m->one_head[group]; at != 0; at = m->one_next[at - 1])
            count += rows_meet(m, &m->many->rows[i], &m->one->rows[at - 1]);
    }
    return count;
}

/* Returns whether group_left or group_right takes the metric name from the "one" side. */
static bool includes_name(const struct match *m)
{
    for (size_t i = 0; i < m->matching->include_count; i++)
        if (tide__is_metric_name(m->matching->include[i]))
            return true;
    return false;
}

/* Gets a row for the next result. Without included labels all partners of a row give the same
 * labels, so the row before is used again. */
static enum tide_err result_row(struct match *m, const struct tide__row *many,
                                struct tide_labels one, struct tide__row **row)
{
    if (*row != NULL && m->matching->include_count == 0)
        return TIDE_OK;
    *row = &m->out->rows[m->out->row_count++];
    /* A name that a function has marked for removal stays marked: `rate(x) > y` has no name.
     * Arithmetic removes the name right away, with the labels below. */
    (*row)->drop_name = m->binary->return_bool ||
                        (many->drop_name && !drops_name(m->binary->op) && !includes_name(m));
    return result_labels(m, many->labels, one, &(*row)->labels);
}

static enum tide_err fill_one(struct match *m, const struct tide__row *many, uint32_t group,
                              const struct tide__row *fill, struct tide__row *row)
{
    size_t words = m->out->word_count;
    enum tide_err err = result_row(m, many, m->map.labels[group], &row);

    for (size_t w = 0; err == TIDE_OK && w < words; w++)
        err = compute(m, group, w, many->present[w] & ~m->one_any[group * words + w], many, fill,
                      row);
    return err;
}

static enum tide_err match_many_row(struct match *m, size_t i, const struct tide__row *fill)
{
    const struct tide__row *many = &m->many->rows[i];
    uint32_t group = m->many_group[i];
    struct tide__row *row = NULL;
    enum tide_err err = TIDE_OK;

    for (uint32_t at = m->one_head[group]; err == TIDE_OK && at != 0; at = m->one_next[at - 1]) {
        const struct tide__row *one = &m->one->rows[at - 1];

        if (!rows_meet(m, many, one))
            continue;
        err = result_row(m, many, one->labels, &row);
        for (size_t w = 0; err == TIDE_OK && w < m->out->word_count; w++)
            err = compute(m, group, w, many->present[w] & one->present[w], many, one, row);
    }
    if (err == TIDE_OK && m->has_fill_one)
        err = fill_one(m, many, group, fill, row);
    return err;
}

/* Adds the rows of the "one" side that found no partner at some step and have a fill value. */
static enum tide_err fill_many(struct match *m, double *fill)
{
    size_t words = m->out->word_count;

    for (size_t i = 0; i < m->one->row_count; i++) {
        const struct tide__row *one = &m->one->rows[i];
        struct tide__row many = {.values = fill};
        uint32_t group = m->one_group[i];
        struct tide__row *row = NULL;
        enum tide_err err;

        if (group == UINT32_MAX)
            continue;
        many.labels = m->map.labels[group];
        err = result_row(m, &many, one->labels, &row);
        for (size_t w = 0; err == TIDE_OK && w < words; w++)
            err =
                compute(m, group, w, one->present[w] & ~m->met[group * words + w], &many, one, row);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

static double *filled(size_t step_count, double v)
{
    double *values = tide_mem_array(step_count, sizeof(*values));

    for (size_t s = 0; values != NULL && s < step_count; s++)
        values[s] = v;
    return values;
}

static bool filters(const struct match *m)
{
    return tide_binary_op_is_comparison(m->binary->op) && !m->binary->return_bool;
}

#define NOT_UNIQUE "multiple matches for labels: grouping labels must ensure unique matches"

/* With group_left and group_right, no two results may have the same labels at the same step. This
 * includes results that a comparison filtered out. */
static enum tide_err check_unique(struct match *m)
{
    size_t words = m->out->word_count;
    struct tide__label_map map;
    enum tide_err err;

    if (m->row_met == NULL)
        return TIDE_OK;
    err = tide__label_map_init(&map, m->eval, m->out->row_count);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; err == TIDE_OK && i < m->out->row_count; i++) {
        size_t known = map.count;
        size_t at = tide__label_map_put(&map, m->out->rows[i].labels);
        uint64_t *met = &m->row_met[i * words];
        /* Row `at` collects the steps of all rows with these labels. */
        uint64_t *all = &m->row_met[at * words];

        if (at == known) {
            memmove(all, met, words * sizeof(*all));
            continue;
        }
        for (size_t w = 0; err == TIDE_OK && w < words; w++) {
            if ((all[w] & met[w]) != 0)
                err = tide__eval_fail(m->eval, TIDE_ERR_EXECUTION, NOT_UNIQUE);
            all[w] |= met[w];
        }
    }
    tide__label_map_deinit(&map);
    return err;
}

static enum tide_err match_rows(struct match *m)
{
    double *fill_of_one = filled(m->out->step_count, m->fill_one);
    double *fill_of_many = filled(m->out->step_count, m->fill_many);
    struct tide__row fill_row = {.values = fill_of_one};
    enum tide_err err = fill_of_one == NULL || fill_of_many == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    m->out->row_count = 0;
    for (size_t i = 0; err == TIDE_OK && i < m->many->row_count; i++) {
        if (m->many_group[i] != UINT32_MAX)
            err = match_many_row(m, i, &fill_row);
        if (err == TIDE_OK && i % 1024 == 0)
            err = tide__eval_check(m->eval);
    }
    if (err == TIDE_OK && m->has_fill_many)
        err = fill_many(m, fill_of_many);
    tide_mem_free(fill_of_one);
    tide_mem_free(fill_of_many);
    if (err == TIDE_OK)
        err = check_unique(m);
    if (err != TIDE_OK)
        return err;
    return tide__matrix_merge_same(
        m->out, m->matching->card == TIDE_CARD_ONE_TO_ONE ? TIDE__SAME_LABELS : NOT_UNIQUE);
}

static enum tide_err match_all(struct match *m)
{
    size_t words = m->many->word_count;
    enum tide_err err = tide__match_groups(m->eval, m->matching, m->many, &m->map, m->many_group);

    if (err == TIDE_OK)
        err = tide__match_groups(m->eval, m->matching, m->one, &m->map, m->one_group);
    if (err != TIDE_OK)
        return err;
    m->one_head = tide_mem_array(m->map.count + 1, sizeof(*m->one_head));
    m->one_next = tide_mem_array(m->one->row_count + 1, sizeof(*m->one_next));
    m->one_any = tide_mem_array(m->map.count * words + 1, sizeof(*m->one_any));
    m->met = tide_mem_array(m->map.count * words + 1, sizeof(*m->met));
    m->active = tide_mem_array(words, sizeof(*m->active));
    if (m->one_head == NULL || m->one_next == NULL || m->one_any == NULL || m->met == NULL ||
        m->active == NULL)
        return TIDE_ERR_NO_MEMORY;
    set_active(m);
    err = index_one_side(m);
    if (err == TIDE_OK)
        err = tide__matrix_new(m->eval, count_results(m), &m->out);
    if (err == TIDE_OK && m->matching->card != TIDE_CARD_ONE_TO_ONE && filters(m)) {
        m->row_met = tide_mem_array(m->out->row_count * words + 1, sizeof(*m->row_met));
        err = m->row_met == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    if (err == TIDE_OK)
        err = match_rows(m);
    return err;
}

enum tide_err tide__binary_match(struct tide__eval *eval, const struct tide_expr *expr,
                                 const struct tide__matrix *lhs, const struct tide__matrix *rhs,
                                 struct tide__matrix **out)
{
    const struct tide_binary *binary = &expr->u.binary;
    const struct tide_matching *matching = &binary->matching;
    bool swapped = matching->card == TIDE_CARD_ONE_TO_MANY;
    struct match m = {
        .eval = eval,
        .pos = expr->pos,
        .binary = binary,
        .matching = matching,
        .many = swapped ? rhs : lhs,
        .one = swapped ? lhs : rhs,
        .swapped = swapped,
        .has_fill_many = swapped ? matching->has_fill_right : matching->has_fill_left,
        .has_fill_one = swapped ? matching->has_fill_left : matching->has_fill_right,
        .fill_many = swapped ? matching->fill_right : matching->fill_left,
        .fill_one = swapped ? matching->fill_left : matching->fill_right,
    };
    enum tide_err err = tide__label_map_init(&m.map, eval, lhs->row_count + rhs->row_count);

    if (err != TIDE_OK)
        return err;
    m.many_group = tide_mem_array(m.many->row_count + 1, sizeof(*m.many_group));
    m.one_group = tide_mem_array(m.one->row_count + 1, sizeof(*m.one_group));
    err = m.many_group == NULL || m.one_group == NULL ? TIDE_ERR_NO_MEMORY : match_all(&m);
    tide__label_map_deinit(&m.map);
    tide_mem_free(m.many_group);
    tide_mem_free(m.one_group);
    tide_mem_free(m.one_head);
    tide_mem_free(m.one_next);
    tide_mem_free(m.one_any);
    tide_mem_free(m.met);
    tide_mem_free(m.row_met);
    tide_mem_free(m.active);
    if (err != TIDE_OK) {
        tide__matrix_free(m.out);
        return err;
    }
    *out = m.out;
    return TIDE_OK;
}
