#include "broadcast_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"

/* Each ingester gets these bytes. With the query and its filters they must fit into the 1 MiB that
 * may wait to be sent. */
#define BROADCAST_BYTES_MAX (640u << 10)

static enum tide_err append_piece(void *context, struct tide_slice piece)
{
    struct tide_buf *out = context;

    if (out->len + piece.len > BROADCAST_BYTES_MAX)
        return TIDE_END;
    tide_buf_bytes(out, piece);
    return TIDE_OK;
}

/* Returns TIDE_END if the value is too large. */
static enum tide_err write_value(struct tide__execution *x, struct tide__node *node,
                                 struct tide_buf *out)
{
    struct tide__matrix *m;
    size_t bytes = out->len, count = 0;
    enum tide_err err = tide__evaluate(x, node, &m);

    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(m->cached); /* The plan materializes it. */
    for (size_t i = 0; i < m->row_count; i++) {
        const size_t points = tide__bits_count(m->rows[i].present, m->word_count);

        bytes += points * sizeof(double);
        count += points > 0;
        if (bytes > BROADCAST_BYTES_MAX || count > tide_knobs.pushdown_broadcast_rows_max)
            return TIDE_END;
    }
    err = tide__partial_of_rows(m, (struct tide__partial_sink){out, append_piece});
    tide_buf_uvarint(out, 0);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

enum tide_err tide__broadcast_write(struct tide__execution *x, struct tide__node *node,
                                    struct tide_buf *out)
{
    enum tide_err err = TIDE_OK;

    for (node = tide__unwrap(node); err == TIDE_OK && node != NULL; node = tide__input_of(node))
        if (node->op == TIDE__PLAN_JOIN)
            err = write_value(x, *tide__lookup_of(node), out);
    if (err != TIDE_END)
        return err;
    tide_buf_reset(out);
    return TIDE_OK;
}

static enum tide_err read_value(struct tide__execution *x, struct tide__node *node,
                                struct tide_reader *r)
{
    struct tide__partial *partial = NULL;
    struct tide__matrix *m = NULL;
    struct tide_slice piece;
    enum tide_err err = tide__partial_new(x->eval, NULL, &partial);

    while (err == TIDE_OK && (piece = tide_get_bytes(r)).len > 0)
        err = tide__partial_add(partial, 0, piece);
    if (err == TIDE_OK)
        err = tide__partial_finish(partial, NULL, &m);
    tide__partial_free(partial);
    return err == TIDE_OK ? tide__keep(x, node, m) : err;
}

enum tide_err tide__broadcast_read(struct tide__execution *x, struct tide__node *node,
                                   struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    enum tide_err err = TIDE_OK;

    for (node = tide__unwrap(node); err == TIDE_OK && node != NULL; node = tide__input_of(node))
        if (node->op == TIDE__PLAN_JOIN)
            err = read_value(x, *tide__lookup_of(node), &r);
    return err == TIDE_OK ? tide_get_end(&r) : err;
}
