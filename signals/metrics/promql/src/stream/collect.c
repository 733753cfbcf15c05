/* Collects the rows of a stream in a matrix. */
#include "stream_private.h"

#include "context/interval_private.h"

/* Rows get their memory in blocks of at most this size, unless one row needs more. */
#define BLOCK_BYTES ((size_t)1 << 20)

/* ---- Rows of a matrix, which are changed in place ---- */

/* Stores a segment in a row, which has no other points afterwards. */
static enum tide_err store(const struct tide__batch_run *run, const struct tide__segment *segment,
                           struct tide__row *row)
{
    struct tide__eval *eval = run->stream->eval;
    const struct tide__grid *grid = run->stream->grid;
    struct tide_arena *arena;

    memset(row->present, 0, grid->word_count * sizeof(*row->present));
    tide__bits_add(row->present, segment->first, segment->present, segment->count);
    memcpy(row->values + segment->first, segment->values, segment->count * sizeof(double));
    row->histograms = NULL;
    if (segment->histograms == NULL)
        return TIDE_OK;
    /* The histograms must outlive the worker. */
    arena = tide__slot_arena(eval, run->slot);
    if (tide__row_keep(row, segment, grid->step_count, arena) != TIDE_OK)
        return tide__arena_no_memory(eval, arena);
    return tide_query_memory_charge(&eval->slot_memory[run->slot], 0);
}

static enum tide_err change_batch(void *context, struct tide__batch_run *run)
{
    struct tide__matrix *m = context;
    enum tide_err err = TIDE_OK;

    for (size_t k = 0; err == TIDE_OK && k < run->count; k++) {
        struct tide__row *row = &m->rows[run->first + k];
        struct tide__segment segment;

        err = tide__stream_row(run, k, &segment);
        if (err == TIDE_OK && run->stream->op_count > 0)
            err = store(run, &segment, row);
        row->drop_name = tide__stream_drops_name(run->stream, run->first + k);
    }
    return err;
}

static enum tide_err change_rows(struct tide__stream *stream, struct tide__matrix **out)
{
    const enum tide_err err = tide__matrix_own(stream->rows, out);

    if (err != TIDE_OK)
        return err;
    stream->rows = *out;
    stream->owns_rows = false;
    return tide__stream_run(stream, *out, change_batch);
}

/* ---- Rows of series, which get memory only if they have points ---- */

struct collector {
    /* The unused rest of the last block of each thread: room for `rows` rows. */
    struct room {
        uint64_t *at;
        size_t rows;
    } rooms[TIDE__SLOTS_MAX];

    /* Protects the members below. Only the lock of tide__eval_fail() is taken while it is held. */
    pthread_mutex_t lock;
    struct tide__matrix *m;
    size_t series; /* Series whose batch is done. */
    uint64_t points;
};

/* Gives memory to the row of series k of a batch. */
static enum tide_err row_alloc(struct collector *c, const struct tide__batch_run *run, size_t k,
                               struct tide__row *row)
{
    const struct tide__grid *grid = run->stream->grid;
    const size_t words = grid->word_count + grid->step_count;
    struct room *room = &c->rooms[run->slot];

    if (room->rows == 0) {
        const size_t most = BLOCK_BYTES / sizeof(uint64_t) / words + 1;
        const size_t rows = run->count - k < most ? run->count - k : most;
        void *block;
        enum tide_err err = TIDE_OK;

        (void)pthread_mutex_lock(&c->lock);
        block = tide_query_memory_alloc(&c->m->memory, rows * words, sizeof(uint64_t), &err);
        (void)pthread_mutex_unlock(&c->lock);
        if (err != TIDE_OK)
            return err;
        *room = (struct room){block, rows};
    }
    row->present = room->at;
    row->values = (double *)(void *)(room->at + grid->word_count);
    room->at += words;
    room->rows--;
    return TIDE_OK;
}

/* Appends the rows of a batch, and requests a shorter interval if the matrix has become too
 * large. */
static enum tide_err append_locked(struct collector *c, const struct tide__batch_run *run,
                                   const struct tide__row *rows, size_t count, uint64_t points)
{
    struct tide__matrix *m = c->m;
    const enum tide_err err = count == 0 ? TIDE_OK : tide__matrix_append(m, rows, count);

    c->series += run->count;
    c->points += points;
    if (err != TIDE_OK)
        return err;
    return tide__interval_check(
        m->eval,
        &(struct tide__size){.step_count = m->step_count,
                             .rows = m->row_count,
                             .points = c->points,
                             .step_bytes = m->row_count * m->step_count * sizeof(double),
                             .done = (double)c->series / (double)run->stream->series_count});
}

static enum tide_err collect_batch(void *context, struct tide__batch_run *run)
{
    struct collector *c = context;
    struct tide__row rows[TIDE__BATCH_SERIES_MAX];
    size_t count = 0;
    uint64_t points = 0;
    enum tide_err err = TIDE_OK;

    for (size_t k = 0; k < run->count; k++) {
        struct tide__row *row = &rows[count];
        struct tide__segment segment;

        err = tide__stream_row(run, k, &segment);
        if (err != TIDE_OK)
            return err;
        if (!tide__segment_has_points(&segment))
            continue;
        *row =
            (struct tide__row){.drop_name = tide__stream_drops_name(run->stream, run->first + k)};
        err = row_alloc(c, run, k, row);
        if (err == TIDE_OK)
            err = store(run, &segment, row);
        if (err == TIDE_OK)
            err = tide__stream_labels(run->stream, run->slot, run->first + k, &row->labels);
        if (err != TIDE_OK)
            return err;
        points += tide__bits_count(segment.present, tide__word_count(segment.count));
        count++;
    }
    (void)pthread_mutex_lock(&c->lock);
    err = append_locked(c, run, rows, count, points);
    (void)pthread_mutex_unlock(&c->lock);
    return err;
}

static enum tide_err collect_rows(struct tide__stream *stream, struct tide__matrix **out)
{
    struct collector c = {.series = 0};
    enum tide_err err = tide__matrix_new(stream->eval, 0, out);

    if (err != TIDE_OK)
        return err;
    c.m = *out;
    (void)pthread_mutex_init(&c.lock, NULL);
    err = tide__stream_run(stream, &c, collect_batch);
    (void)pthread_mutex_destroy(&c.lock);
    return err;
}

enum tide_err tide__stream_collect(struct tide__stream *stream, struct tide__matrix **out)
{
    struct tide__matrix *m = NULL;
    const enum tide_err err =
        stream->kind == TIDE__STREAM_ROWS ? change_rows(stream, &m) : collect_rows(stream, &m);

    tide__stream_close(stream);
    if (err != TIDE_OK) {
        tide__matrix_free(m);
        return err;
    }
    *out = m;
    return TIDE_OK;
}
