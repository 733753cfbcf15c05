/* Plans a read: which rows of which chunks it takes. */
#include "reader_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* ---- Walking along chains of chunks ---- */

/* Each link of a chain of sealed chunks is a cache miss. So the chains of all series that this read
 * and the next ones need are walked together, one link of each at a time, and the ids are
 * remembered. That stays valid, because chains grow only at their front, and dropping chunks
 * changes the epoch. */
enum tide_err tide__read_walk(struct tide__reader *rd, const uint32_t *refs, size_t count)
{
    const struct tide_head *head = rd->head;
    /* Indexes of the walks that are not at their end. */
    uint32_t at[TIDE_KNOB_MAX(head_read_slice_series)];
    const struct tide__record *records[TIDE_KNOB_MAX(head_read_slice_series)];
    size_t n = 0, links = 0, capacity;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(count > 0);
    rd->walk_count = rd->walk_at = 0;
    rd->walk_epoch = head->epoch;
    if (count > tide_knobs.head_read_slice_series)
        count = tide_knobs.head_read_slice_series;
    TIDE_ASSERT(count > 0);
    for (size_t i = 0; i < count; i++) {
        const struct tide__record *r = tide__record(&head->records, refs[i]);

        rd->walks[i] = (struct tide__read_walk){.ref = refs[i]};
        if (r == NULL || r->count == 0 || r->sealed == 0)
            continue;
        rd->walks[i].next = r->sealed;
        records[i] = r;
        at[n++] = (uint32_t)i;
    }
    rd->walk_count = count;
    /* All series have about the same number of chunks, so links form a table with a column for each
     * series. */
    for (capacity = rd->link_capacity / count; n > 0; links++) {
        size_t left = 0;

        if (links == capacity) {
            err = tide_mem_grow((void **)&rd->links, &rd->link_capacity, (links + 64) * count,
                                sizeof(*rd->links));
            if (err != TIDE_OK)
                break;
            capacity = rd->link_capacity / count;
        }
        for (size_t k = 0; k < n; k++) {
            struct tide__read_walk *w = &rd->walks[at[k]];
            const struct tide__sealed *chunk = tide__chain_at(head, records[at[k]], w->next);
            int64_t start_ms;

            if (chunk == NULL)
                continue;
            rd->links[links * count + at[k]] = w->next;
            w->count++;
            start_ms = tide__slab_pool_start(&head->slab_pool, w->next);
            if (start_ms < rd->mint_ms &&
                (uint64_t)rd->mint_ms - (uint64_t)start_ms >= (uint64_t)head->options.partition_ms)
                continue; /* The whole partition is before the time range. */
            w->next = chunk->older;
            if (w->next != 0)
                at[left++] = at[k];
        }
        n = left;
    }
    if (err != TIDE_OK)
        rd->walk_count = 0;
    return err;
}

/* Returns the remembered walk of a series, or NULL. */
static const struct tide__read_walk *walk_of(const struct tide__reader *rd, uint32_t ref,
                                             uint32_t newest)
{
    if (rd->walk_epoch != rd->head->epoch)
        return NULL;
    for (size_t i = rd->walk_at; i < rd->walk_count; i++)
        if (rd->walks[i].ref == ref)
            return rd->walks[i].count > 0 && rd->links[i] == newest ? &rd->walks[i] : NULL;
    return NULL;
}

/* ---- Planning ---- */

static const struct tide__read_window *window_of(struct tide__reader *rd,
                                                 const struct tide__column *column)
{
    struct tide__read_window *w = &rd->windows[column->id % TIDE__READ_WINDOWS];
    uint32_t low = 0, high = column->count;

    if (w->column == column && w->count == column->count)
        return w;
    if (rd->mint_ms > column->start_ms) {
        uint64_t offset = (uint64_t)rd->mint_ms - (uint64_t)column->start_ms;

        low = offset > UINT32_MAX ? high : tide__column_row(column, 0, (uint32_t)offset);
    }
    if (rd->maxt_ms < column->start_ms) {
        high = low;
    } else {
        uint64_t offset = (uint64_t)rd->maxt_ms - (uint64_t)column->start_ms;

        if (offset < UINT32_MAX)
            high = tide__column_row(column, low, (uint32_t)offset + 1);
    }
    *w = (struct tide__read_window){
        .column = column, .count = column->count, .low = low, .high = high};
    return w;
}

static enum tide_err add_chunk_slice(struct tide__reader *rd, struct tide__read_plan *plan,
                                     const struct tide__chunk_slice *piece)
{
    enum tide_err err = TIDE_OK;

    if (rd->piece_count == rd->piece_capacity)
        err = tide_mem_grow((void **)&rd->pieces, &rd->piece_capacity, rd->piece_count + 1,
                            sizeof(*rd->pieces));
    if (err != TIDE_OK)
        return err;
    rd->pieces[rd->piece_count++] = *piece;
    plan->piece_count++;
    plan->samples += piece->count;
    return TIDE_OK;
}

/* Plans the rows of a chunk that are in the time range. */
static enum tide_err plan_rows(struct tide__reader *rd, struct tide__read_plan *plan,
                               const struct tide__column *column, uint32_t row, uint32_t count,
                               struct tide__chunk_slice *piece)
{
    const struct tide__read_window *w = window_of(rd, column);
    uint32_t low = row > w->low ? row : w->low;
    uint32_t high = row + count < w->high ? row + count : w->high;

    if (low >= high)
        return TIDE_OK;
    piece->column = column->id;
    piece->row = (uint16_t)low;
    piece->skip = (uint16_t)(low - row);
    piece->count = (uint16_t)(high - low);
    return add_chunk_slice(rd, plan, piece);
}

static enum tide_err plan_timed(struct tide__reader *rd, struct tide__read_plan *plan,
                                int64_t first_ms, int64_t last_ms, uint32_t count,
                                struct tide__chunk_slice *piece)
{
    if (first_ms > rd->maxt_ms || last_ms < rd->mint_ms)
        return TIDE_OK;
    piece->column = TIDE__COLUMN_NONE;
    piece->count = (uint16_t)count;
    plan->has_own_times = true;
    return add_chunk_slice(rd, plan, piece);
}

/* Plans a sealed chunk. Sets *done if the chunk begins before the time range. */
static enum tide_err plan_chunk(struct tide__reader *rd, struct tide__read_plan *plan, uint32_t id,
                                struct tide__sealed *chunk, bool *done)
{
    const struct tide_head *head = rd->head;
    struct tide_slice stream = tide__sealed_stream(chunk);
    struct tide__chunk_slice piece = {
        .stream = stream.ptr, .bytes = (uint32_t)stream.len, .packed = chunk->packed};
    int64_t start_ms = tide__slab_pool_start(&head->slab_pool, id), first_ms, last_ms;

    for (size_t at = 0; at < stream.len && at < 256; at += 64)
        __builtin_prefetch(stream.ptr + at);
    if (!chunk->timed && start_ms >= rd->mint_ms && start_ms <= rd->whole_max_ms) {
        /* The common case with long ranges: the whole partition is in the range, so the rows need
         * not be checked. */
        piece.column = chunk->first;
        piece.row = chunk->row;
        piece.count = chunk->count;
        return add_chunk_slice(rd, plan, &piece);
    }
    tide__sealed_range(head, id, chunk, &first_ms, &last_ms);
    *done = first_ms <= rd->mint_ms;
    if (last_ms < rd->mint_ms)
        return TIDE_OK;
    if (!chunk->timed)
        return plan_rows(rd, plan, head->columns.items[chunk->first], chunk->row, chunk->count,
                         &piece);
    piece.start_ms = start_ms;
    return plan_timed(rd, plan, first_ms, last_ms, chunk->count, &piece);
}

/* Plans the sealed chunks, newest first, up to the one that begins before the time range. */
static enum tide_err plan_sealed(struct tide__reader *rd, uint32_t ref,
                                 struct tide__read_plan *plan)
{
    const struct tide__slab_pool *slab_pool = &rd->head->slab_pool;
    const struct tide__read_walk *w =
        rd->walk_at < rd->walk_count ? walk_of(rd, ref, plan->r->sealed) : NULL;
    struct tide__sealed *chunk;
    uint32_t id = plan->r->sealed;
    bool done = false;
    enum tide_err err = TIDE_OK;

    if (w != NULL) {
        const uint32_t *link = rd->links + (w - rd->walks);

        rd->walk_at = (size_t)(w - rd->walks) + 1;
        for (uint32_t k = 0; k < w->count && !done && err == TIDE_OK; k++) {
            id = link[k * rd->walk_count];
            chunk = tide__slab_pool_at(slab_pool, id);
            if (chunk == NULL) /* A truncation is in progress, and has dropped this chunk. */
                break;
            err = plan_chunk(rd, plan, id, chunk, &done);
        }
        return err;
    }
    for (; !done && err == TIDE_OK && (chunk = tide__chain_at(rd->head, plan->r, id)) != NULL;
         id = chunk->older)
        err = plan_chunk(rd, plan, id, chunk, &done);
    return err;
}

static void plan_histograms(struct tide__reader *rd, uint32_t ref, struct tide__read_plan *plan)
{
    const struct tide__histograms *series = tide__histograms_find(&rd->head->histograms, ref);
    const struct tide_histogram_chunk *open = &series->open;
    size_t low = series->count, high = series->count;

    while (low > 0 && series->chunks[low - 1]->last_ms >= rd->mint_ms)
        low--;
    while (high > low && series->chunks[high - 1]->first_ms > rd->maxt_ms)
        high--;
    for (size_t k = low; k < high; k++) {
        plan->histogram_samples += series->chunks[k]->count;
        plan->histogram_bytes += series->chunks[k]->decoded_bytes;
    }
    if (open->first_ms <= rd->maxt_ms && open->last_ms >= rd->mint_ms) {
        plan->histogram_samples += open->count;
        plan->histogram_bytes += open->decoded_bytes;
        high++;
    }
    if (plan->histogram_samples == 0)
        return;
    plan->histograms = series;
    plan->histogram_low = low;
    plan->histogram_high = high;
    plan->samples += plan->histogram_samples;
    plan->has_own_times = true;
}

/* Plans the out-of-order samples of a series. If there are none in the time range, the series still
 * shares its timestamps with others, which makes queries several times faster while old samples
 * arrive. */
static void plan_ooo(const struct tide__reader *rd, uint32_t ref, struct tide__read_plan *plan)
{
    struct tide__ooo *ooo = tide__ooo_at(&rd->head->ooo, ref);
    uint32_t samples = tide__ooo_count_between(ooo, rd->mint_ms, rd->maxt_ms);
    size_t low, high;

    tide__ooo_range(rd, ooo, &low, &high);
    for (size_t i = low; i < high; i++)
        if (tide__ooo_overlaps(rd, ooo->chunks[i]))
            samples += ooo->chunks[i]->count;
    if (samples == 0)
        return;
    plan->ooo = ooo;
    plan->has_own_times = true;
    plan->samples += samples;
}

enum tide_err tide__read_plan(struct tide__reader *rd, uint32_t ref, struct tide__read_plan *plan)
{
    const struct tide_head *head = rd->head;
    const struct tide__record *r = plan->r;
    struct tide__chunk_slice piece = {0};
    int64_t first_ms;
    enum tide_err err;

    if (r == NULL)
        return TIDE_OK;
    if (r->open.owner & TIDE__HISTOGRAMS)
        plan_histograms(rd, ref, plan);
    if (r->open.owner & TIDE__STARTS)
        plan->starts = tide__starts_find(&head->starts, ref);
    if (r->count == 0)
        return TIDE_OK;
    first_ms = tide__open_first_ms(head, r);
    if (r->open.owner & TIDE__TIMED) {
        piece.start_ms = tide__open_start_ms(head, r);
        err = plan_timed(rd, plan, first_ms, tide__open_last_ms(head, r), r->count, &piece);
    } else {
        err = plan_rows(rd, plan, head->columns.items[r->column], r->row, r->count, &piece);
    }
    if (err == TIDE_OK && first_ms > rd->mint_ms)
        err = plan_sealed(rd, ref, plan);
    if (err == TIDE_OK && r->open.owner & TIDE__OOO && rd->mint_ms <= head->ooo.last_ms)
        plan_ooo(rd, ref, plan);
    return err;
}
