/* The postings of all pairs are one increasing sequence of positions: pair * series of the block +
 * series. A row of their tree has one position as its key, and the distances to the following ones
 * as its text. Equal distances are run-length encoded, because series with the same label are often
 * neighbours or at a constant stride. */
#include "tide/blockfile/file.h"

#include "tide/base/knobs.h"

#include <stdckdint.h>

/* Rows are the places to which a reader can skip. */
#define ROW_BYTES 64u

/* ---- Writing ---- */

void tide_block_postings_writer_deinit(struct tide_block_postings_writer *w)
{
    tide_btree_writer_deinit(&w->tree);
    tide_buf_deinit(&w->row);
}

static void deltas_flush(struct tide_block_postings_writer *w)
{
    if (w->repeats > 0)
        tide_buf_uvarint(&w->row, w->delta << 1 | (w->repeats > 1));
    if (w->repeats > 1)
        tide_buf_uvarint(&w->row, w->repeats - 2);
    w->repeats = 0;
}

static enum tide_err row_flush(struct tide_block_postings_writer *w, struct tide_diag *diag)
{
    const uint64_t values[TIDE_BTREE_COLUMNS_COMMON] = {[TIDE_BTREE_COLUMN_KEY] = w->key};
    enum tide_err err = tide_buf_ok(&w->row);

    if (err == TIDE_OK && w->has_row)
        err = tide_btree_add(&w->tree, values, tide_buf_view(&w->row), diag);
    w->row.len = 0;
    return err;
}

enum tide_err tide_block_postings_write(struct tide_block_postings_writer *w, uint64_t position,
                                        struct tide_diag *diag)
{
    const uint64_t delta = position - w->last;
    enum tide_err err;

    w->last = position;
    if (w->repeats > 0 && delta == w->delta) {
        w->repeats++;
        return TIDE_OK;
    }
    deltas_flush(w);
    if (w->has_row && w->row.len < ROW_BYTES) {
        w->delta = delta;
        w->repeats = 1;
        return TIDE_OK;
    }
    err = row_flush(w, diag);
    w->has_row = true;
    w->key = position;
    return err;
}

enum tide_err tide_block_postings_finish(struct tide_block_postings_writer *w,
                                         struct tide_buf *header, struct tide_diag *diag)
{
    enum tide_err err;

    deltas_flush(w);
    err = row_flush(w, diag);
    return err == TIDE_OK ? tide_btree_finish(&w->tree, header, diag) : err;
}

/* ---- Reading ---- */

static void postings_ahead(void *context, struct tide_btree_prefetch *prefetch, uint64_t key)
{
    const struct tide_block_postings_reader *p = context;
    const uint64_t series = p->cursor.reader->block->index.series_count;
    uint64_t pair = key / series;
    size_t i = 0;

    for (unsigned n = 0; n < tide_knobs.postings_ahead_pairs_max; n++, pair++) {
        i = tide_ranges_find(p->pairs, i, pair);
        if (i == p->pairs->count)
            return;
        if (pair < tide_ranges_at(p->pairs, i).first)
            pair = tide_ranges_at(p->pairs, i).first;
        if (!tide_btree_prefetch_ranges(prefetch, pair * series, p->candidates, key))
            return;
    }
}

void tide_block_postings_begin(struct tide_block_postings_reader *p,
                               const struct tide_block_index_reader *reader,
                               const struct tide_ranges *pairs,
                               const struct tide_ranges *candidates)
{
    *p = (struct tide_block_postings_reader){.cursor = {.reader = reader,
                                                        .tree = &reader->block->index.postings,
                                                        .ahead = postings_ahead,
                                                        .context = p},
                                             .pairs = pairs,
                                             .candidates = candidates};
}

struct intersection {
    const struct tide_ranges *candidates;
    size_t at;     /* The range of candidates that has `next`. */
    uint64_t base; /* The position of series 0. */
    uint64_t next; /* The position of the first candidate that is undecided. */
    uint64_t end;  /* The position after the last series with the pair. */
    struct tide_ranges *out;
    size_t ranges_max;
};

/* Moves to the first candidate at or after a position. Returns TIDE_END if there is none. */
static enum tide_err skip_to(struct intersection *x, uint64_t position)
{
    uint64_t first;

    if (position >= x->end)
        return TIDE_END;
    x->at = tide_ranges_find(x->candidates, x->at, position - x->base);
    if (x->at == x->candidates->count)
        return TIDE_END;
    first = x->base + tide_ranges_at(x->candidates, x->at).first;
    x->next = position > first ? position : first;
    return x->next < x->end ? TIDE_OK : TIDE_END;
}

/* Takes the candidates among the positions first, first + step, … last. */
static enum tide_err progression_take(struct intersection *x, uint64_t first, uint64_t step,
                                      uint64_t last)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && x->next <= last) {
        uint64_t end = x->base + tide_ranges_at(x->candidates, x->at).end;

        if (first < x->next)
            first += x->next - first <= step ? step : (x->next - first + step - 1) / step * step;
        if (first > x->next) {
            err = skip_to(x, first);
            continue;
        }
        end = step > 1 ? first + 1 : end <= last ? end : last + 1;
        end = end < x->end ? end : x->end;
        err = tide_ranges_add(x->out, (uint32_t)(first - x->base), (uint32_t)(end - x->base));
        if (err == TIDE_OK)
            err = x->out->count >= x->ranges_max ? TIDE_END : skip_to(x, end);
    }
    return err;
}

static enum tide_err row_take(struct intersection *x, const struct tide_btree_cursor *cursor,
                              uint32_t row)
{
    struct tide_reader r = tide_reader(tide_btree_text(cursor->leaf, row));
    uint64_t last = tide_btree_get(cursor->leaf, TIDE_BTREE_COLUMN_KEY, row);
    enum tide_err err = progression_take(x, last, 1, last);

    while (err == TIDE_OK && r.rest.len > 0) {
        const uint64_t token = tide_get_uvarint(&r), step = token >> 1, first = last + step;
        const uint64_t count = (token & 1) != 0 ? tide_get_uvarint_max(&r, INT64_MAX) + 2 : 1;
        uint64_t distance;

        if (r.failed || step == 0 || ckd_mul(&distance, step, count) || distance > INT64_MAX - last)
            return tide_block_index_corrupt(cursor->reader, "postings are out of range");
        last += distance;
        if (last >= x->next)
            err = progression_take(x, first, step, last);
    }
    return err;
}

enum tide_err tide_block_postings_intersect(struct tide_block_postings_reader *p,
                                            const struct tide_block_symbol *pair, uint32_t from,
                                            size_t ranges_max, struct tide_ranges *out)
{
    struct tide_btree_cursor *cursor = &p->cursor;
    const uint64_t base = (uint64_t)pair->id * cursor->reader->block->index.series_count;
    const uint64_t first = base + pair->extent.first, last = base + pair->extent.end - 1;
    struct intersection x = {.candidates = p->candidates,
                             .base = base,
                             .end = last + 1,
                             .out = out,
                             .ranges_max = ranges_max};
    enum tide_err err = skip_to(&x, from > pair->extent.first ? base + from : first);

    if (err == TIDE_OK && !tide_block_symbol_has_postings(pair)) {
        err = progression_take(&x, first, pair->series == 2 ? last - first : 1, last);
        return err == TIDE_END ? TIDE_OK : err;
    }
    while (err == TIDE_OK) {
        uint64_t following;
        uint32_t row;

        err = tide_btree_seek(cursor, x.next);
        if (err != TIDE_OK)
            break;
        if (cursor->leaf->rows == 0)
            return tide_block_index_corrupt(cursor->reader, "postings are missing");
        row = tide_btree_row(cursor->leaf, x.next);
        following = row + 1 < cursor->leaf->rows
                        ? tide_btree_get(cursor->leaf, TIDE_BTREE_COLUMN_KEY, row + 1)
                        : cursor->end;
        err = row_take(&x, cursor, row);
        if (err == TIDE_OK && x.next < following)
            err = skip_to(&x, following);
    }
    return err == TIDE_END ? TIDE_OK : err;
}
