/* Values that are kept for later nodes, and the operator `materialize`. */
#include "operators_private.h"

enum tide_err tide__kept_add(struct tide__execution *x, struct tide_hash128 key,
                             struct tide__matrix *m)
{
    struct tide__kept *kept = tide__eval_alloc(x->eval, sizeof(*kept));

    if (kept == NULL) {
        tide__matrix_free(m);
        return tide__eval_no_memory(x->eval);
    }
    *kept = (struct tide__kept){.key = key, .matrix = m, .next = x->kept};
    x->kept = kept;
    m->cached = true;
    return TIDE_OK;
}

struct tide__matrix *tide__kept_find(const struct tide__execution *x, struct tide_hash128 key)
{
    for (const struct tide__kept *kept = x->kept; kept != NULL; kept = kept->next)
        if (tide_hash128_eq(kept->key, key))
            return kept->matrix;
    return NULL;
}

enum tide_err tide__keep(struct tide__execution *x, const struct tide__node *node,
                         struct tide__matrix *m)
{
    return tide__kept_add(x, tide__node_key(node, x->eval->grid), m);
}

struct tide__matrix *tide__kept_matrix(const struct tide__execution *x,
                                       const struct tide__node *node)
{
    return x->kept == NULL ? NULL : tide__kept_find(x, tide__node_key(node, x->eval->grid));
}

void tide__kept_drop(struct tide__execution *x, const struct tide__kept *last)
{
    for (; x->kept != last; x->kept = x->kept->next) {
        x->kept->matrix->cached = false;
        tide__matrix_free(x->kept->matrix);
    }
}

enum tide_err tide__materialize_evaluate(struct tide__execution *x, struct tide__node *node,
                                         struct tide__matrix **out)
{
    enum tide_err err;

    *out = tide__kept_matrix(x, node);
    if (*out != NULL)
        return TIDE_OK;
    err = tide__evaluate(x, node->inputs[0], out);
    /* A matrix that is already kept came from a node further down, and must be freed only once. */
    return err == TIDE_OK && !(*out)->cached ? tide__keep(x, node, *out) : err;
}
