/* Encodes partial results, in pieces. */
#include "format_private.h"

#include "tide/labels/label_table.h"

/* Pieces are sent when they have this many bytes. */
#define PIECE_BYTES ((size_t)1 << 20)
/* Room for the form and two numbers before the items of a piece. */
#define HEAD_BYTES_MAX 24

struct writer {
    struct tide__eval *eval;
    const struct tide_expr *aggregation;
    struct tide__partial_sink sink;
    struct tide_buf piece; /* HEAD_BYTES_MAX bytes, then the items. */
    /* The labels of the items. NULL: none yet. */
    struct tide_labels_encoder *labels;
};

/* Begins a piece. */
static void writer_reset(struct writer *w)
{
    static const uint8_t head[HEAD_BYTES_MAX];

    tide_buf_reset(&w->piece);
    tide_buf_add(&w->piece, head, sizeof(head));
    tide_labels_encoder_free(w->labels);
    w->labels = NULL;
}

static struct writer writer_begin(struct tide__eval *eval, const struct tide_expr *aggregation,
                                  struct tide__partial_sink sink)
{
    struct writer w = {.eval = eval, .aggregation = aggregation, .sink = sink};

    writer_reset(&w);
    return w;
}

static enum tide_err writer_flush(struct writer *w)
{
    const size_t item_bytes = w->piece.len - HEAD_BYTES_MAX;
    const uint8_t form =
        tide__has_group_states(w->aggregation) ? TIDE__FORM_GROUPS : TIDE__FORM_ROWS;
    struct tide_buf head = {0};
    struct tide_slice piece;
    enum tide_err err;

    tide_buf_byte(&head, form);
    tide_buf_uvarint(&head, w->eval->grid->step_count);
    tide_buf_uvarint(&head, item_bytes);
    err = tide_labels_encoder_take(w->labels, &w->piece);
    if (err == TIDE_OK)
        err = tide_buf_ok(&w->piece);
    if (err == TIDE_OK)
        err = tide_buf_ok(&head);
    if (err == TIDE_OK) {
        piece = tide_buf_view(&w->piece);
        piece.ptr += HEAD_BYTES_MAX - head.len;
        piece.len -= HEAD_BYTES_MAX - head.len;
        memcpy(w->piece.ptr + HEAD_BYTES_MAX - head.len, head.ptr, head.len);
        err = w->sink.take(w->sink.context, piece);
    }
    tide_buf_deinit(&head);
    writer_reset(w);
    return err;
}

static enum tide_err item_begin(struct writer *w, struct tide_labels labels)
{
    if (w->labels == NULL)
        w->labels = tide_labels_encoder_new();
    return w->labels == NULL ? TIDE_ERR_NO_MEMORY : tide_labels_encoder_add(w->labels, labels);
}

static enum tide_err item_end(struct writer *w)
{
    const size_t labels = tide_labels_encoder_bytes(w->labels);

    return w->piece.len + labels < PIECE_BYTES ? TIDE_OK : writer_flush(w);
}

static void write_group(struct writer *w, const struct tide__group *group)
{
    const enum tide_aggregate op = w->aggregation->u.aggregation.op;
    const size_t step_count = w->eval->grid->step_count;
    const bool by_step = !tide__accumulator_has_columns(&group->accumulator);

    tide_buf_byte(&w->piece, (uint8_t)((group->drop_name ? TIDE__GROUP_DROPS_NAME : 0u) |
                                       (by_step ? TIDE__GROUP_BY_STEP : 0u)));
    if (!by_step)
        tide__accumulator_write_columns(&group->accumulator, step_count, &w->piece);
    else
        tide__accumulator_write(op, &group->accumulator, 0, step_count, &w->piece);
}

static enum tide_err write_groups(struct writer *w, struct tide__group **groups, size_t count)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        if (groups[i]->accumulator.native == NULL &&
            !tide__any_present(groups[i]->accumulator.present, w->eval->grid->word_count))
            continue;
        err = item_begin(w, groups[i]->labels);
        if (err != TIDE_OK)
            return err;
        write_group(w, groups[i]);
        err = item_end(w);
    }
    return err;
}

static void write_histograms(const struct tide__row *row, size_t step_count, struct tide_buf *out)
{
    const struct tide_histogram *before = NULL;

    for (size_t s = 0; s < step_count; s++) {
        const struct tide_histogram *h;

        if (!tide__bit(row->present, s))
            continue;
        h = row->histograms[s];
        tide_buf_byte(out, h == NULL     ? TIDE__POINT_FLOAT
                           : h == before ? TIDE__POINT_AS_BEFORE
                                         : TIDE__POINT_HISTOGRAM);
        if (h != NULL && h != before)
            tide_histogram_encode(h, out);
        before = h != NULL ? h : before;
    }
}

static enum tide_err write_rows(struct writer *w, const struct tide__matrix *m)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < m->row_count; i++) {
        const struct tide__row *row = &m->rows[i];
        struct tide__run run = {0, 0};

        if (!tide__any_present(row->present, m->word_count))
            continue;
        err = item_begin(w, row->labels);
        if (err != TIDE_OK)
            return err;
        tide_buf_byte(&w->piece,
                      (uint8_t)((row->drop_name ? TIDE__ROW_DROPS_NAME : 0u) |
                                (row->histograms != NULL ? TIDE__ROW_HAS_HISTOGRAMS : 0u)));
        tide_buf_add(&w->piece, row->present, m->word_count * sizeof(uint64_t));
        while (tide__next_run(row->present, m->step_count, &run))
            tide_buf_add(&w->piece, &row->values[run.first],
                         (run.end - run.first) * sizeof(double));
        if (row->histograms != NULL)
            write_histograms(row, m->step_count, &w->piece);
        err = item_end(w);
    }
    return err;
}

/* Sends what is left, and frees the writer. */
static enum tide_err writer_end(struct writer *w, enum tide_err err)
{
    if (err == TIDE_OK && w->labels != NULL)
        err = writer_flush(w);
    tide_labels_encoder_free(w->labels);
    tide_buf_deinit(&w->piece);
    return err;
}

enum tide_err tide__partial_of_rows(const struct tide__matrix *m, struct tide__partial_sink sink)
{
    struct writer w = writer_begin(m->eval, NULL, sink);

    return writer_end(&w, write_rows(&w, m));
}

enum tide_err tide__groups_write(struct tide__eval *eval, const struct tide_expr *aggregation,
                                 struct tide__group **groups, size_t count,
                                 struct tide__partial_sink sink)
{
    struct writer w = writer_begin(eval, aggregation, sink);

    return writer_end(&w, write_groups(&w, groups, count));
}
