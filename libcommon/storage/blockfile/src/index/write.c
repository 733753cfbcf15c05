/* Collects the series of a new block in runs, and spills each run with its pairs sorted. */
#include "index_write_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

TIDE_COUNTER(copies, "tide_block_index_copies_total", "",
             "New blocks whose index was copied from a block with the same series.");

/* The memory of a run at its peak, with the spare capacity of arrays: for each label of a series,
 * and for each distinct pair. */
#define CELL_BYTES 12u
#define PAIR_BYTES 192u
/* Ends the labels of a series in `cells`. */
#define SERIES_END UINT32_MAX

struct tide_block_index_writer {
    struct tide__index_runs runs;
    size_t run_bytes_max;
    int (*compare)(struct tide_labels a, struct tide_labels b);

    /* While the series are the first `followed` of a base, only their times are kept. */
    struct tide_block_index_base *base;
    uint32_t followed;
    struct tide_spill_stream followed_times;

    /* The current run. */
    struct tide_dictionary dictionary;
    struct tide__symbol_summary *summaries; /* Indexed by the ids of the dictionary. */
    size_t summary_capacity;
    uint32_t *cells; /* The ids of the pairs of all series. */
    size_t cell_count, cell_capacity;
    uint32_t run_series;

    /* The current series, if run_series is not 0. */
    size_t first_cell;
    size_t cells_before;      /* The number of pairs of the run's series before it, or 0. */
    struct tide_label *pairs; /* Their texts are in the dictionary. */
    size_t pair_count, pair_capacity;
    uint32_t key;
    bool has_times;
    struct tide_block_time_range times;
};

enum tide_err tide_block_index_writer_new(const struct tide_block_index_options *options,
                                          const char *path, struct tide_block_index_writer **out)
{
    const size_t bytes = options->memory_bytes_max > 0 ? options->memory_bytes_max
                                                       : tide_knobs.block_index_memory_bytes;
    struct tide_block_index_writer *w = tide_mem_new(sizeof(*w));

    if (w == NULL || tide_spill_new(path, bytes / 4, &w->runs.spill) != TIDE_OK) {
        tide_mem_free(w);
        return TIDE_ERR_NO_MEMORY;
    }
    w->run_bytes_max = bytes / 2; /* The last quarter is for the buffers of the merge. */
    w->compare = options->format->compare;
    w->runs.has_fingerprints = options->has_fingerprints;
    tide_block_index_writer_seed(w, options->seed);
    *out = w;
    return TIDE_OK;
}

static void run_free(struct tide_block_index_writer *w)
{
    tide_dictionary_deinit(&w->dictionary);
    tide_mem_free(w->summaries);
    tide_mem_free(w->cells);
    w->summaries = NULL;
    w->cells = NULL;
    w->summary_capacity = w->cell_capacity = w->cell_count = w->pair_count = 0;
    w->run_series = 0;
}

void tide_block_index_writer_free(struct tide_block_index_writer *w)
{
    if (w == NULL)
        return;
    run_free(w);
    for (size_t i = 0; i < w->runs.count; i++)
        tide_spill_stream_deinit(&w->runs.of[i].dictionary);
    tide_mem_free(w->runs.of);
    tide_spill_stream_deinit(&w->runs.rows);
    tide_spill_stream_deinit(&w->followed_times);
    tide_spill_free(w->runs.spill);
    tide_mem_free(w->pairs);
    tide_mem_free(w);
}

void tide_block_index_writer_seed(struct tide_block_index_writer *w, uint64_t seed)
{
    if (w->runs.series == 0)
        w->runs.seed = w->dictionary.seed = seed;
}

/* ---- Summaries ---- */

void tide__symbol_summary_join(struct tide__symbol_summary *summary,
                               const struct tide__symbol_summary *other)
{
    if (summary->series == 0) {
        *summary = *other;
        return;
    }
    summary->series += other->series;
    summary->first = other->first < summary->first ? other->first : summary->first;
    summary->last = other->last > summary->last ? other->last : summary->last;
    tide_block_time_range_join(&summary->times, &other->times);
}

static void time_range_put(const struct tide_block_time_range *times, struct tide_buf *out)
{
    tide_buf_u64(out, (uint64_t)times->min_ms);
    tide_buf_uvarint(out, (uint64_t)times->max_ms - (uint64_t)times->min_ms);
    tide_buf_byte(out, (uint8_t)times->gap_bits);
}

struct tide_block_time_range tide__time_range_get(struct tide_reader *r)
{
    const uint64_t min_ms = tide_get_u64(r), length_ms = tide_get_uvarint(r);

    return (struct tide_block_time_range){(int64_t)min_ms, (int64_t)(min_ms + length_ms),
                                          tide_get_byte(r)};
}

/* ---- Runs ---- */

static enum tide_err pair_spill(struct tide_block_index_writer *w, struct tide_spill_stream *stream,
                                uint32_t id, const uint32_t *postings, struct tide_diag *diag)
{
    const struct tide__symbol_summary *summary = &w->summaries[id];
    struct tide_buf *out = &stream->buf;
    enum tide_err err = TIDE_OK;

    tide_buf_bytes(out, w->dictionary.entries[id].pair.name);
    tide_buf_bytes(out, w->dictionary.entries[id].pair.value);
    tide_buf_uvarint(out, id);
    tide_buf_uvarint(out, summary->series);
    tide_buf_uvarint(out, summary->first);
    tide_buf_uvarint(out, summary->last - summary->first);
    time_range_put(&summary->times, out);
    /* Consecutive series need no postings. */
    for (uint32_t i = 1;
         err == TIDE_OK && i < summary->series && summary->series <= summary->last - summary->first;
         i++) {
        if (i % tide_knobs.block_spilled_postings == 0)
            err = tide_spill_put(w->runs.spill, stream, diag);
        tide_buf_uvarint(out, postings[i] - postings[i - 1]);
    }
    return err == TIDE_OK ? tide_spill_put(w->runs.spill, stream, diag) : err;
}

/* Sorts the series of the run by pair. ends[id] becomes the end of a pair's series in postings. */
static void postings_sort(const struct tide_block_index_writer *w, uint32_t *ends,
                          uint32_t *postings)
{
    uint32_t sum = 0, series = w->runs.series - w->run_series;

    for (size_t id = 0; id < w->dictionary.count; id++) {
        ends[id] = sum;
        sum += w->summaries[id].series;
    }
    for (size_t i = 0; i < w->cell_count; i++) {
        if (w->cells[i] == SERIES_END)
            series++;
        else
            postings[ends[w->cells[i]]++] = series;
    }
}

static enum tide_err run_end(struct tide_block_index_writer *w, struct tide_diag *diag)
{
    struct tide__index_runs *runs = &w->runs;
    const size_t pairs = w->dictionary.count;
    uint32_t *ends = tide_mem_alloc((pairs + w->cell_count) * sizeof(*ends)), *ids = NULL;
    enum tide_err err =
        ends == NULL ? TIDE_ERR_NO_MEMORY : tide_dictionary_sort(&w->dictionary, &ids);

    if (err == TIDE_OK)
        err =
            tide_mem_grow((void **)&runs->of, &runs->capacity, runs->count + 1, sizeof(*runs->of));
    if (err == TIDE_OK) {
        struct tide__index_run *run = &runs->of[runs->count++];
        uint32_t *postings = ends + pairs;

        *run = (struct tide__index_run){.series = w->run_series, .pairs = (uint32_t)pairs};
        postings_sort(w, ends, postings);
        for (size_t i = 0; err == TIDE_OK && i < pairs; i++)
            err = pair_spill(w, &run->dictionary, ids[i],
                             postings + (ends[ids[i]] - w->summaries[ids[i]].series), diag);
        if (err == TIDE_OK)
            err = tide_spill_close(runs->spill, &run->dictionary, diag);
    }
    tide_mem_free(ids);
    tide_mem_free(ends);
    run_free(w);
    return err;
}

/* ---- Series ---- */

static enum tide_err series_end(struct tide_block_index_writer *w, struct tide_diag *diag)
{
    const uint32_t number = w->runs.series - 1, *ids = w->cells + w->first_cell;
    const struct tide__symbol_summary own = {1, number, number, w->times};
    struct tide_buf *out = &w->runs.rows.buf;

    for (size_t i = 0; i < w->pair_count; i++)
        tide__symbol_summary_join(&w->summaries[ids[i]], &own);
    if (number == 0)
        w->runs.times = w->times;
    tide_block_time_range_join(&w->runs.times, &w->times);
    tide_buf_u32(out, w->key);
    time_range_put(&w->times, out);
    tide_buf_uvarint(out, w->pair_count);
    for (size_t i = 0; i < w->pair_count; i++) {
        const uint32_t before =
            i < w->cells_before ? w->cells[w->first_cell - 1 - w->cells_before + i] : 0;

        tide_buf_varint(out, (int64_t)ids[i] - before);
    }
    return tide_spill_put(w->runs.spill, &w->runs.rows, diag);
}

/* Gets the id of a pair that the series before does not have in the same place. */
static enum tide_err pair_add(struct tide_block_index_writer *w, const struct tide_label *pair,
                              uint32_t *id, struct tide_diag *diag)
{
    const size_t known = w->dictionary.count;
    enum tide_err err;

    if (pair->name.len == 0 || pair->value.len == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "block: a label has no name or no value");
    err = known < w->summary_capacity ? TIDE_OK
                                      : tide_mem_grow((void **)&w->summaries, &w->summary_capacity,
                                                      known + 1, sizeof(*w->summaries));
    if (err == TIDE_OK)
        err = tide_dictionary_add(&w->dictionary, pair, id);
    if (err == TIDE_OK && *id == known)
        w->summaries[known].series = 0;
    return err;
}

static enum tide_err series_begin(struct tide_block_index_writer *w, uint32_t key,
                                  struct tide_labels labels, struct tide_diag *diag)
{
    enum tide_err err = tide_mem_grow((void **)&w->cells, &w->cell_capacity,
                                      w->cell_count + labels.count + 1, sizeof(*w->cells));

    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&w->pairs, &w->pair_capacity, labels.count, sizeof(*w->pairs));
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++) {
        uint32_t *id = &w->cells[w->cell_count + i];

        if (i < w->pair_count && tide_label_pair_eq(&w->pairs[i], &labels.pairs[i])) {
            *id = w->cells[w->first_cell + i];
            continue;
        }
        err = pair_add(w, &labels.pairs[i], id, diag);
        if (err == TIDE_OK)
            w->pairs[i] = w->dictionary.entries[*id].pair;
    }
    if (err != TIDE_OK)
        return err;
    w->first_cell = w->cell_count;
    w->cells_before = w->pair_count;
    w->pair_count = labels.count;
    w->cell_count += labels.count;
    w->cells[w->cell_count++] = SERIES_END;
    w->key = key;
    w->has_times = false;
    w->run_series++;
    w->runs.series++;
    return TIDE_OK;
}

static enum tide_err series_add(struct tide_block_index_writer *w, uint32_t key,
                                struct tide_labels labels, struct tide_diag *diag)
{
    const int order =
        w->run_series == 0 ? -1 : w->compare((struct tide_labels){w->pairs, w->pair_count}, labels);
    const size_t run_bytes =
        w->cell_count * CELL_BYTES + w->dictionary.count * PAIR_BYTES + w->dictionary.text_bytes;
    enum tide_err err;

    if (order == 0)
        return tide_diag_err(diag, TIDE_ERR_EXISTS, "block: a series was added twice");
    if (order > 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "block: series were not added in order");
    if (w->runs.series == TIDE_BLOCK_INDEX_SERIES_MAX)
        return tide_diag_err(diag, TIDE_ERR_LIMIT, "block: too many series");
    err = w->run_series == 0 ? TIDE_OK : series_end(w, diag);
    if (err == TIDE_OK && run_bytes > w->run_bytes_max)
        err = run_end(w, diag);
    return err == TIDE_OK ? series_begin(w, key, labels, diag) : err;
}

/* ---- Following a base ---- */

void tide_block_index_writer_follow(struct tide_block_index_writer *w,
                                    struct tide_block_index_base *base)
{
    if (base->labels.reader.block->index.seed_check != tide_block_index_seed_check(w->runs.seed))
        return;
    w->base = base;
    base->copying_writers++;
}

/* Records the times of the current series, if there is one. */
static enum tide_err followed_series_end(struct tide_block_index_writer *w, struct tide_diag *diag)
{
    if (w->followed == 0)
        return TIDE_OK;
    if (w->followed == 1)
        w->runs.times = w->times;
    tide_block_time_range_join(&w->runs.times, &w->times);
    time_range_put(&w->times, &w->followed_times.buf);
    w->has_times = false;
    return tide_spill_put(w->runs.spill, &w->followed_times, diag);
}

/* Gives up copying, and adds the series so far with the labels that they have in the base. */
static enum tide_err base_leave(struct tide_block_index_writer *w, struct tide_diag *diag)
{
    enum tide_err err = tide_spill_close(w->runs.spill, &w->followed_times, diag);

    for (uint32_t number = 0; err == TIDE_OK && number < w->followed; number++) {
        struct tide_labels labels;
        uint32_t key;

        err = tide__base_series(w->base, number, &key, &labels, diag);
        if (err == TIDE_OK)
            err = series_add(w, key, labels, diag);
        if (err == TIDE_OK)
            err = tide_spill_get(w->runs.spill, &w->followed_times, diag);
        w->times = tide__time_range_get(&w->followed_times.rest);
    }
    w->base->copying_writers--;
    w->base = NULL;
    return err;
}

/* Returns whether the index of the base is that of the new block, but for the times. Damaged
 * postings need not stop a compaction, because they can be built again. */
static bool can_copy(const struct tide_block_index_writer *w)
{
    return w->followed == w->base->labels.reader.block->index.series_count &&
           tide__base_has_intact_postings(w->base);
}

/* ---- Adding and finishing ---- */

enum tide_err tide_block_index_writer_series(struct tide_block_index_writer *w, uint32_t key,
                                             struct tide_labels labels, struct tide_diag *diag)
{
    enum tide_err err;

    if (w->base == NULL)
        return series_add(w, key, labels, diag);
    err = followed_series_end(w, diag);
    if (w->base->is_match && w->base->matched == w->followed + 1) {
        w->followed++;
        return err;
    }
    if (err == TIDE_OK)
        err = base_leave(w, diag);
    return err == TIDE_OK ? series_add(w, key, labels, diag) : err;
}

void tide_block_index_writer_times(struct tide_block_index_writer *w,
                                   const struct tide_block_time_range *times)
{
    if (w->has_times)
        tide_block_time_range_join(&w->times, times);
    else
        w->times = *times;
    w->has_times = true;
}

enum tide_err tide_block_index_writer_finish(struct tide_block_index_writer *w,
                                             struct tide_page_writer *file, struct tide_buf *header,
                                             uint64_t *bytes, struct tide_diag *diag)
{
    enum tide_err err = w->base == NULL ? TIDE_OK : followed_series_end(w, diag);

    if (err == TIDE_OK && w->base != NULL && can_copy(w)) {
        tide_metric_add(&copies, 1);
        err = tide_spill_close(w->runs.spill, &w->followed_times, diag);
        return err == TIDE_OK ? tide__index_copy(w->base, &w->runs, &w->followed_times, file,
                                                 header, bytes, diag)
                              : err;
    }
    if (err == TIDE_OK && w->base != NULL)
        err = base_leave(w, diag);
    if (err == TIDE_OK)
        err = series_end(w, diag);
    if (err == TIDE_OK)
        err = run_end(w, diag);
    if (err == TIDE_OK)
        err = tide_spill_close(w->runs.spill, &w->runs.rows, diag);
    return err == TIDE_OK ? tide__index_merge(&w->runs, file, header, bytes, diag) : err;
}
