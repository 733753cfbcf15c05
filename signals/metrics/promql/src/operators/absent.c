/* The operator `absent`, for absent() and absent_over_time(). */
#include "operators_private.h"

#include <pthread.h>

struct absent_any {
    pthread_mutex_t lock; /* Protects `any`. No other lock is taken while it is held. */
    uint64_t *any;        /* A bit for each step at which some series has a point. */
};

static enum tide_err absent_batch(void *context, struct tide__batch_run *run)
{
    struct absent_any *any = context;

    for (size_t k = 0; k < run->count; k++) {
        struct tide__segment row;
        enum tide_err err = tide__stream_row(run, k, &row);

        if (err != TIDE_OK)
            return err;
        (void)pthread_mutex_lock(&any->lock);
        tide__bits_add(any->any, row.first, row.present, row.count);
        (void)pthread_mutex_unlock(&any->lock);
    }
    return TIDE_OK;
}

/* Gets the labels of the result: those that the selector compares for equality. As in Prometheus, a
 * label with a second matcher is omitted, even if both matchers are equal. */
static enum tide_err absent_labels(struct tide__eval *eval, const struct tide_expr *arg,
                                   struct tide_labels *out)
{
    const struct tide_selector *selector;
    struct tide_label *pairs;
    size_t count = 0;

    *out = (struct tide_labels){0};
    arg = tide_expr_unparen(arg);
    if (arg->kind == TIDE_EXPR_MATRIX)
        arg = arg->u.matrix.selector;
    if (arg->kind != TIDE_EXPR_SELECTOR)
        return TIDE_OK;
    selector = &arg->u.selector;
    pairs = tide__eval_alloc(eval, (selector->matcher_count + 1) * sizeof(*pairs));
    if (pairs == NULL)
        return tide__eval_no_memory(eval);
    for (size_t i = 0; i < selector->matcher_count; i++) {
        const struct tide_matcher *m = &selector->matchers[i];
        bool again = false;
        enum tide_err err = tide__eval_check(eval); /* Selectors may have 100,000 matchers. */

        if (err != TIDE_OK)
            return err;
        /* A matcher may have an empty name, but a label may not. */
        if (m->name.len == 0 || tide__is_metadata_label(m->name))
            continue;
        for (size_t before = 0; before < i && !again; before++)
            again = selector->matchers[before].op == TIDE_MATCH_EQ &&
                    tide_slice_eq(selector->matchers[before].name, m->name);
        count = tide__labels_set(pairs, count, m->name,
                                 m->op == TIDE_MATCH_EQ && !again ? m->value : TIDE_SLICE(""));
    }
    *out = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

static enum tide_err absent_stream(struct tide__execution *x, struct tide__node *node,
                                   struct tide__stream **out)
{
    if (node->inputs[0]->expr->type == TIDE_PROMQL_MATRIX)
        return tide__open_windows(x, node, tide__function(TIDE_FN_PRESENT_OVER_TIME), out);
    return tide__open_rows(x, node->inputs[0], out);
}

enum tide_err tide__absent_evaluate(struct tide__execution *x, struct tide__node *node,
                                    struct tide__matrix **out)
{
    struct tide__eval *eval = x->eval;
    struct tide__stream *stream;
    struct tide__matrix *m;
    struct absent_any any;
    enum tide_err err = tide__matrix_new(eval, 1, &m);

    if (err != TIDE_OK)
        return err;
    err = absent_stream(x, node, &stream);
    if (err != TIDE_OK) {
        tide__matrix_free(m);
        return err;
    }
    any = (struct absent_any){.any = m->rows[0].present};
    (void)pthread_mutex_init(&any.lock, NULL);
    err = tide__stream_run(stream, &any, absent_batch);
    (void)pthread_mutex_destroy(&any.lock);
    tide__stream_close(stream);
    if (err == TIDE_OK)
        err = absent_labels(eval, node->inputs[0]->expr, &m->rows[0].labels);
    if (err != TIDE_OK) {
        tide__matrix_free(m);
        return err;
    }
    for (size_t w = 0; w < m->word_count; w++)
        any.any[w] = ~any.any[w];
    any.any[m->word_count - 1] &= tide__last_word_mask(m->step_count);
    for (size_t s = 0; s < m->step_count; s++)
        m->rows[0].values[s] = 1;
    *out = m;
    return TIDE_OK;
}
