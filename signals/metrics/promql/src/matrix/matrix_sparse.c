#include "matrix_sparse_private.h"

#include "histogram/hist_private.h"

#include "tide/base/mem.h"

/* Rows after which the deadline is checked. */
#define CHECK_EVERY 1024u

/* Row i has block i of the matrix: `capacity` values, then as many times if it has gaps, then as
 * many histograms if it has any. A row without gaps uses the times of the grid. */
struct tide__sparse_row {
    size_t capacity;
    size_t end; /* The step after its last point. */
    bool has_gaps;
    bool has_histograms;
};

static_assert(sizeof(struct tide_histogram *) <= sizeof(double), "all columns have 8 bytes");

static size_t block_bytes(const struct tide__sparse_row *layout)
{
    return layout->capacity * sizeof(double) * (1u + layout->has_gaps + layout->has_histograms);
}

enum tide_err tide__sparse_begin(struct tide__sparse *sparse, struct tide__eval *eval)
{
    enum tide_err err;

    *sparse = (struct tide__sparse){.grid = eval->grid, .map_room = 16};
    err = tide__matrix_new(eval, 0, &sparse->m);
    if (err != TIDE_OK)
        return err;
    sparse->m->is_sparse = true;
    sparse->m->memory.arena = tide__arena_new(eval);
    if (sparse->m->memory.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    return tide__label_map_init(&sparse->map, eval, sparse->map_room);
}

enum tide_err tide__sparse_end(struct tide__sparse *sparse, enum tide_err err,
                               struct tide__matrix **out)
{
    tide__label_map_deinit(&sparse->map);
    tide_mem_free(sparse->rows);
    if (err == TIDE_OK)
        *out = sparse->m;
    else
        tide__matrix_free(sparse->m);
    return err;
}

/* Finds the row with the labels of `from`, or adds one without points. */
static enum tide_err find_row(struct tide__sparse *sparse, const struct tide__row *from,
                              uint32_t *out)
{
    struct tide__matrix *m = sparse->m;
    struct tide__row row = {.drop_name = from->drop_name};
    enum tide_err err = TIDE_OK;

    if (sparse->map.count == sparse->map_room) {
        sparse->map_room *= 2;
        err = tide__label_map_grow(&sparse->map, sparse->map_room);
    }
    if (err != TIDE_OK)
        return err;
    *out = tide__label_map_put_tagged(&sparse->map, from->labels, from->drop_name);
    if (*out < m->row_count)
        return TIDE_OK;
    if (tide_labels_copy(m->memory.arena, from->labels, &row.labels) != TIDE_OK)
        return tide__arena_no_memory(m->eval, m->memory.arena);
    sparse->map.labels[*out] = row.labels;
    err = tide_query_memory_grow(&m->memory, (void **)&sparse->rows, &sparse->row_capacity,
                                 m->row_count + 1, sizeof(*sparse->rows));
    if (err == TIDE_OK)
        err = tide_query_memory_grow(&m->memory, (void **)&m->blocks, &m->block_capacity,
                                     m->row_count + 1, sizeof(*m->blocks));
    if (err != TIDE_OK)
        return err;
    sparse->rows[*out] = (struct tide__sparse_row){.capacity = 0};
    m->blocks[m->block_count++] = NULL;
    return tide__matrix_append(m, &row, 1);
}

/* Moves row i to a block with another layout. */
static enum tide_err move_row(struct tide__sparse *sparse, uint32_t i,
                              const struct tide__sparse_row *layout)
{
    struct tide__matrix *m = sparse->m;
    struct tide__row *row = &m->rows[i];
    const size_t count = row->point_count,
                 more = block_bytes(layout) - block_bytes(&sparse->rows[i]);
    const enum tide_err err = tide_query_memory_charge(&m->memory, more);
    double *block;

    if (err != TIDE_OK)
        return err;
    block = tide_mem_alloc(block_bytes(layout));
    if (block == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(block, row->values, count * sizeof(*block));
    row->values = block;
    if (layout->has_gaps)
        row->times_ms = memcpy(block + layout->capacity, row->times_ms, count * sizeof(int64_t));
    if (layout->has_histograms) {
        void *column = block + layout->capacity * (1u + layout->has_gaps);

        memset(column, 0, layout->capacity * sizeof(struct tide_histogram *));
        if (row->histograms != NULL)
            memcpy(column, row->histograms, count * sizeof(struct tide_histogram *));
        row->histograms = column;
    }
    tide_mem_free(m->blocks[i]);
    m->blocks[i] = block;
    return TIDE_OK;
}

/* Makes room in row i for the points of a segment whose step 0 is step `at`. */
static enum tide_err make_room(struct tide__sparse *sparse, uint32_t i,
                               const struct tide__segment *segment, size_t at)
{
    struct tide__row *row = &sparse->m->rows[i];
    struct tide__sparse_row layout = sparse->rows[i];
    const size_t first = at + tide__next_step(segment->present, 0, segment->count, true);
    const size_t end = at + segment->count;
    const size_t more = tide__bits_count(segment->present, tide__word_count(segment->count));
    const size_t count = row->point_count + more, most = count + sparse->grid->step_count - end;
    enum tide_err err = TIDE_OK;

    if (count > UINT32_MAX)
        return tide__eval_fail(sparse->m->eval, TIDE_ERR_EXECUTION, "a series has too many points");
    if (row->point_count == 0)
        row->times_ms = sparse->grid->times_ms + first;
    else if (first < layout.end)
        return tide__eval_fail(sparse->m->eval, TIDE_ERR_EXECUTION, TIDE__SAME_LABELS);
    layout.has_gaps =
        layout.has_gaps || more < end - first || (row->point_count > 0 && first > layout.end);
    layout.has_histograms = layout.has_histograms || segment->histograms != NULL;
    layout.end = end;
    if (count > layout.capacity) {
        layout.capacity += layout.capacity / 2;
        layout.capacity = layout.capacity < count  ? count
                          : layout.capacity > most ? most
                                                   : layout.capacity;
    }
    if (block_bytes(&layout) > block_bytes(&sparse->rows[i]))
        err = move_row(sparse, i, &layout);
    if (err == TIDE_OK)
        sparse->rows[i] = layout;
    return err;
}

/* Copies `count` histograms, some of which may be NULL. */
static bool copy_histograms(struct tide_arena *arena, const struct tide_histogram *const *from,
                            size_t count, const struct tide_histogram **to)
{
    for (size_t k = 0; k < count; k++) {
        if (from[k] == NULL)
            continue;
        /* Consecutive steps often have the same sample. */
        to[k] = k > 0 && from[k] == from[k - 1] ? to[k - 1] : tide__hist_copy(from[k], arena);
        if (to[k] == NULL)
            return false;
    }
    return true;
}

static enum tide_err append_row(struct tide__sparse *sparse, const struct tide__row *from,
                                size_t step_count, size_t at)
{
    const struct tide__segment segment = tide__row_segment(from, step_count);
    struct tide__matrix *m = sparse->m;
    struct tide__run run = {0, 0};
    struct tide__row *row;
    uint32_t i = 0;
    enum tide_err err = find_row(sparse, from, &i);

    at += segment.first;
    if (err == TIDE_OK)
        err = make_room(sparse, i, &segment, at);
    if (err != TIDE_OK)
        return err;
    row = &m->rows[i];
    while (tide__next_run(segment.present, segment.count, &run)) {
        const size_t count = run.end - run.first;

        memcpy(row->values + row->point_count, segment.values + run.first, count * sizeof(double));
        if (sparse->rows[i].has_gaps)
            memcpy((int64_t *)(uintptr_t)row->times_ms + row->point_count,
                   sparse->grid->times_ms + at + run.first, count * sizeof(int64_t));
        if (segment.histograms != NULL &&
            !copy_histograms(m->memory.arena, segment.histograms + run.first, count,
                             (const struct tide_histogram **)(uintptr_t)row->histograms +
                                 row->point_count))
            return tide__arena_no_memory(m->eval, m->memory.arena);
        row->point_count += (uint32_t)count;
    }
    return tide_query_memory_charge(&m->memory, 0);
}

enum tide_err tide__sparse_append(struct tide__sparse *sparse, const struct tide__matrix *m,
                                  size_t at)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < m->row_count; i++) {
        if (i % CHECK_EVERY == 0)
            err = tide__eval_check(m->eval);
        if (err == TIDE_OK && tide__any_present(m->rows[i].present, m->word_count))
            err = append_row(sparse, &m->rows[i], m->step_count, at);
    }
    return err;
}

enum tide_err tide__sparse_merge_row(struct tide__matrix *m, struct tide__row *to,
                                     const struct tide__row *from, const char *conflict)
{
    const size_t count = (size_t)to->point_count + from->point_count;
    const bool has_histograms = to->histograms != NULL || from->histograms != NULL;
    double *values = tide__eval_alloc(m->eval, count * sizeof(*values) * (2u + has_histograms));
    const struct tide_histogram **histograms = NULL;
    int64_t *times_ms;

    if (values == NULL)
        return tide__eval_no_memory(m->eval);
    times_ms = (int64_t *)(void *)(values + count);
    if (has_histograms)
        histograms = (const struct tide_histogram **)(void *)(times_ms + count);
    for (size_t k = 0, a = 0, b = 0; k < count; k++) {
        const bool is_own =
            b == from->point_count || (a < to->point_count && to->times_ms[a] < from->times_ms[b]);
        const struct tide__row *row = is_own ? to : from;
        const size_t i = is_own ? a++ : b++;

        times_ms[k] = row->times_ms[i];
        values[k] = row->values[i];
        if (histograms != NULL)
            histograms[k] = tide__row_histogram(row, i);
        if (k > 0 && times_ms[k] == times_ms[k - 1])
            return tide__eval_fail(m->eval, TIDE_ERR_EXECUTION, "%s", conflict);
    }
    to->point_count = (uint32_t)count;
    to->times_ms = times_ms;
    to->values = values;
    to->histograms = histograms;
    return TIDE_OK;
}

enum tide_err tide__sparse_to_dense(const struct tide__matrix *m, struct tide__matrix **out)
{
    const struct tide__grid *grid = m->eval->grid;
    struct tide__matrix *dense = NULL;
    enum tide_err err = tide__matrix_new(m->eval, m->row_count, &dense);

    for (size_t i = 0; err == TIDE_OK && i < m->row_count; i++) {
        const struct tide__row *from = &m->rows[i];
        struct tide__row *to = &dense->rows[i];
        const struct tide_histogram **histograms = NULL;

        if (from->histograms != NULL)
            histograms = tide_query_memory_alloc(&dense->memory, m->step_count,
                                                 sizeof(struct tide_histogram *), &err);
        to->labels = from->labels;
        to->drop_name = from->drop_name;
        to->histograms = histograms;
        for (size_t k = 0; err == TIDE_OK && k < from->point_count; k++) {
            const size_t s = (size_t)((from->times_ms[k] - grid->start_ms) / grid->step_ms);

            tide__bit_set(to->present, s);
            to->values[s] = from->values[k];
            if (histograms != NULL)
                histograms[s] = from->histograms[k];
        }
    }
    if (err == TIDE_OK)
        *out = dense;
    else
        tide__matrix_free(dense);
    return err;
}
