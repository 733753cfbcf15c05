/* Merges the series of several blocks in order, with a cursor for each block. */
#include "tide/source/block_merge.h"

#include "downsample/downsample_private.h"
#include "sample_fragments_private.h"
#include "tombstone_index_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/block/exemplars.h"

#include <stdio.h>
#include <stdlib.h>

/* The limits are checked after this many series. */
#define CHECK_SERIES 1024u
/* A series is not read in shorter batches, because a chunk is always decoded as a whole. */
#define BATCH_MS_MIN 60000u

struct input {
    const struct tide_block_merge_source *source;
    struct tide_select select; /* The cursor borrows it. */
    struct tide_block_cursor *cursor;
    struct tide_labels labels; /* The series that the cursor is at has these labels. */
    struct tide_block_series series;
    struct input *same; /* Another input that is at the same series. */
};

struct tide_block_merge {
    struct tide_block_merge_options options;
    struct input *inputs;
    size_t input_count;
    /* The exemplars of the current series, and their labels. NULL until a series has needed it. */
    struct tide_arena *exemplar_arena;
    struct tide_buf exemplars;
    /* One input for each series that inputs are at, the last series first. A sorted array takes
     * fewer comparisons than a heap, and most of all if all blocks have the same series. */
    struct input **queue;
    size_t queue_count;
    unsigned unchecked;
    /* The tombstones that apply to some block, and those that match the current series. */
    const struct tide_tombstone **tombstones, **matched;
    size_t tombstone_count, matched_count;
    struct tide__tombstone_index tombstone_index;
    struct tide_arena *index_arena;

    struct input *current;  /* The inputs that have the current series. */
    int64_t min_ms, max_ms; /* The times of its samples, within those of the selection. */
    bool is_read;           /* All its samples were given. */
    /* Only for a series that is read in batches: */
    /* The length to try for the next batch. 0: it is not read in batches so far. */
    uint64_t batch_ms;
    int64_t from_ms; /* Where the next batch begins. */
    /* Aggregates follow each other in time, so all batches are read once for each. */
    unsigned aggregate;

    struct tide_block_cursor **read; /* Those that the last samples came from. */
    size_t read_count;
    struct tide__fragments fragments;
    struct tide__merge_memo *memo; /* NULL until a series has several pieces. */
    struct tide_arena *arena;      /* Holds the samples of the last read. */
};

/* ---- Series ---- */

/* Puts an input into the queue. `last` is the one that was put there before, or NULL. */
static void queue_insert(struct tide_block_merge *m, struct input *input, struct input *last)
{
    size_t low = 0, high = m->queue_count;

    if (last != NULL && last->series.key == input->series.key &&
        tide_labels_cmp(last->labels, input->labels) == 0) {
        input->same = last->same;
        last->same = input;
        return;
    }
    /* Begins at the end, because the next series is often in the same block. */
    for (size_t mid = high - 1; low < high; mid = low + (high - low) / 2) {
        const int order = tide_series_cmp(input->labels, m->queue[mid]->labels);

        if (order == 0) {
            input->same = m->queue[mid]->same;
            m->queue[mid]->same = input;
            return;
        }
        if (order < 0)
            low = mid + 1;
        else
            high = mid;
    }
    memmove(&m->queue[low + 1], &m->queue[low], (m->queue_count - low) * sizeof(struct input *));
    m->queue[low] = input;
    m->queue_count++;
    input->same = NULL;
}

/* Moves the inputs of the current series to their next ones. */
static enum tide_err advance(struct tide_block_merge *m, struct tide_diag *diag)
{
    struct input *last = NULL;

    while (m->current != NULL) {
        struct input *input = m->current;
        const enum tide_err err =
            tide_block_cursor_next(input->cursor, &input->labels, &input->series, diag);

        m->current = input->same;
        if (err == TIDE_END)
            continue;
        if (err != TIDE_OK)
            return err;
        /* For a downsampled block, the cursor returns the times of the first aggregate. */
        if (tide_level_resolution_ms(tide_block_info(input->source->block)->level) > 0)
            input->series.max_ms += (TIDE_DOWNSAMPLE_AGGREGATES - 1) * TIDE_DOWNSAMPLE_SHIFT_MS;
        queue_insert(m, input, last);
        last = input;
    }
    return TIDE_OK;
}

static void find_matched(struct tide_block_merge *m)
{
    const struct tide__tombstone_index *index = &m->tombstone_index;
    const struct tide_labels labels = m->current->labels;
    const struct tide_tombstone **end = m->matched;

    for (size_t i = 0; i < index->name_count; i++)
        end = tide__tombstone_index_find(
            index, (struct tide_label){index->names[i], tide_labels_get(labels, index->names[i])},
            end);
    TIDE_ASSERT((size_t)(end - m->matched) <= m->tombstone_count);
    m->matched_count = 0;
    for (const struct tide_tombstone **t = m->matched; t < end; t++)
        if ((*t)->min_ms <= m->max_ms && (*t)->max_ms >= m->min_ms &&
            tide_matchers_match((*t)->matchers, (*t)->matcher_count, labels))
            m->matched[m->matched_count++] = *t;
}

static void series_begin(struct tide_block_merge *m)
{
    const struct tide_select *select = &m->options.select;
    int64_t min_ms = INT64_MAX, max_ms = INT64_MIN;

    TIDE_ASSERT(m->current != NULL);
    for (const struct input *input = m->current; input != NULL; input = input->same) {
        min_ms = input->series.min_ms < min_ms ? input->series.min_ms : min_ms;
        max_ms = input->series.max_ms > max_ms ? input->series.max_ms : max_ms;
    }
    m->from_ms = m->min_ms = min_ms > select->mint_ms ? min_ms : select->mint_ms;
    m->max_ms = max_ms < select->maxt_ms ? max_ms : select->maxt_ms;
    m->is_read = m->min_ms > m->max_ms;
    m->batch_ms = m->aggregate = 0;
    find_matched(m);
}

enum tide_err tide_block_merge_next(struct tide_block_merge *m, struct tide_labels *labels,
                                    uint32_t *key, struct tide_diag *diag)
{
    enum tide_err err = m->unchecked++ % CHECK_SERIES == 0 && m->options.limits != NULL
                            ? tide_query_check(m->options.limits)
                            : TIDE_OK;

    if (err == TIDE_OK)
        err = advance(m, diag);
    if (err != TIDE_OK)
        return err;
    if (m->queue_count == 0)
        return TIDE_END;
    m->current = m->queue[--m->queue_count];
    series_begin(m);
    *labels = m->current->labels;
    *key = m->current->series.key;
    return TIDE_OK;
}

/* ---- Samples ---- */

static bool deletes(const struct tide_tombstone *t, const struct tide_block_merge_source *source)
{
    return t->shard == source->shard && t->index > source->index;
}

/* Collects the pieces of the series in a time range. Errors: also TIDE_ERR_TOO_LARGE if a block has
 * more than bytes_max of them. */
static enum tide_err fragments_read(struct tide_block_merge *m, int64_t min_ms, int64_t max_ms,
                                    uint64_t bytes_max, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    m->fragments.count = m->read_count = 0;
    for (struct input *input = m->current; err == TIDE_OK && input != NULL; input = input->same) {
        const size_t first = m->fragments.count;
        struct tide_series_samples samples;

        if (input->series.min_ms > max_ms || input->series.max_ms < min_ms)
            continue;
        m->read[m->read_count++] = input->cursor;
        err = tide_block_cursor_read(input->cursor, min_ms, max_ms, bytes_max, &samples, diag);
        if (err == TIDE_OK)
            err = tide__fragments_add(&m->fragments, &samples, 0, samples.count);
        for (size_t i = 0; err == TIDE_OK && i < m->matched_count; i++)
            if (deletes(m->matched[i], input->source))
                err = tide__fragments_delete(&m->fragments, first, m->matched[i]);
    }
    return err;
}

/* Compares two samples as a write does: zeros are equal whatever their sign. */
static bool same_value(const struct tide_series_samples *a, size_t i,
                       const struct tide_series_samples *b, size_t k)
{
    const struct tide_histogram *x = a->histograms == NULL ? NULL : a->histograms[i];
    const struct tide_histogram *y = b->histograms == NULL ? NULL : b->histograms[k];

    if (x != NULL || y != NULL)
        return x != NULL && y != NULL && tide_histogram_eq(x, y);
    return a->values[i] == b->values[k] ||
           tide_value_bits(a->values[i]) == tide_value_bits(b->values[k]);
}

static void conflict_add(struct tide_conflicts *conflicts, struct tide_labels labels, int64_t ts_ms)
{
    struct tide_buf text = {0};

    if (conflicts->count++ > 0)
        return;
    conflicts->first_ms = ts_ms;
    tide_labels_print(labels, &text);
    if (tide_buf_ok(&text) == TIDE_OK)
        snprintf(conflicts->first_series, sizeof(conflicts->first_series), "%.*s",
                 TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
}

/* Counts the samples of the fragments whose values the joined series does not have, unless they
 * were replaced on purpose. */
static void conflicts_count(const struct tide_block_merge *m, const struct tide__merge_times *times,
                            const struct tide_series_samples *joined)
{
    for (size_t i = 0; times->runs != NULL && i < times->run_count; i++) {
        const struct tide__merge_run *run = &times->runs[i];

        for (size_t k = 0; k < run->count; k++)
            if (!same_value(&m->fragments.of[run->fragment], run->from + k, joined, run->to + k) &&
                (joined->starts_ms == NULL ||
                 tide_sample_revision(joined->starts_ms[run->to + k]) == 0))
                conflict_add(m->options.conflicts, m->current->labels,
                             joined->times_ms[run->to + k]);
    }
}

static enum tide_err fragments_join(struct tide_block_merge *m, struct tide_series_samples *out)
{
    const struct tide__merge_times *times;
    struct tide__summary sum;
    enum tide_err err = TIDE_OK;

    *out = m->fragments.count == 1 ? m->fragments.of[0] : (struct tide_series_samples){.count = 0};
    if (m->fragments.count < 2)
        return TIDE_OK;
    if (m->memo == NULL)
        err = tide__merge_memo_new(1, &m->memo);
    if (err != TIDE_OK)
        return err;
    tide__merge_memo_forget(m->memo); /* Cursors use the same memory for other timestamps. */
    sum = tide__fragments_sort(&m->fragments);
    err = tide__merge_times(m->memo, m->fragments.of, m->fragments.count, sum.overlap, &times);
    if (err == TIDE_OK)
        err = tide__fragments_join(&m->fragments, &sum, times, NULL, m->arena, out);
    if (err == TIDE_OK && m->options.conflicts != NULL && out->count < sum.values)
        conflicts_count(m, times, out);
    return err;
}

/* Returns the last time of a batch of about batch_ms. A batch never ends within a downsampling
 * interval. */
static int64_t batch_end(const struct tide_block_merge *m)
{
    const int64_t slice_ms = m->options.slice_ms;
    uint64_t length_ms = m->batch_ms;
    int64_t end_ms;

    if (length_ms > (uint64_t)m->max_ms - (uint64_t)m->from_ms)
        return m->max_ms;
    end_ms = (int64_t)((uint64_t)m->from_ms + length_ms);
    if (m->options.resolution_ms > 0) {
        end_ms = tide_downsample_interval_end(end_ms, m->options.resolution_ms);
        return end_ms < m->max_ms ? end_ms : m->max_ms;
    }
    if (slice_ms > 0 && length_ms > (uint64_t)slice_ms)
        end_ms -= (end_ms % slice_ms + slice_ms) % slice_ms;
    return end_ms - 1;
}

/* Collects the fragments of the next batch, which is as long as the memory allows. */
static enum tide_err batch_read(struct tide_block_merge *m, uint64_t bytes_max,
                                struct tide_diag *diag)
{
    int64_t end_ms;
    enum tide_err err;

    for (;; m->batch_ms /= 2) {
        end_ms = batch_end(m);
        err = fragments_read(m, m->from_ms, end_ms,
                             m->batch_ms <= BATCH_MS_MIN ? UINT64_MAX : bytes_max, diag);
        if (err != TIDE_ERR_TOO_LARGE || m->batch_ms <= BATCH_MS_MIN)
            break;
    }
    /* Later samples may be far apart. */
    m->batch_ms += m->batch_ms < UINT64_MAX / 2 ? m->batch_ms / 4 + 1 : 0;
    m->is_read = end_ms == m->max_ms;
    m->from_ms = m->is_read ? m->min_ms : end_ms + 1;
    return err;
}

/* Collects the fragments of the whole series, or of its next batch. */
static enum tide_err next_read(struct tide_block_merge *m, struct tide_diag *diag)
{
    const struct tide_select *select = &m->options.select;
    const uint64_t bytes_max =
        m->options.read_bytes_max == 0 ? UINT64_MAX : m->options.read_bytes_max / m->input_count;

    if (m->batch_ms == 0) {
        /* With the same range for all series, the cursors keep their pages. */
        const enum tide_err err =
            fragments_read(m, select->mint_ms, select->maxt_ms, bytes_max, diag);

        m->is_read = err != TIDE_ERR_TOO_LARGE;
        if (m->is_read)
            return err;
        m->batch_ms = ((uint64_t)m->max_ms - (uint64_t)m->min_ms) / 2 + 1;
    }
    return batch_read(m, bytes_max, diag);
}

/* Replaces samples by their aggregates: all aggregates of a whole series, or the current aggregate
 * of a batch. */
static enum tide_err downsample(struct tide_block_merge *m, struct tide_series_samples *samples)
{
    const unsigned aggregates = m->batch_ms == 0
                                    ? TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_AGGREGATES) - 1
                                    : TIDE_DOWNSAMPLE_BIT(m->aggregate);

    if (m->batch_ms > 0 && m->is_read)
        m->is_read = ++m->aggregate == TIDE_DOWNSAMPLE_AGGREGATES;
    return tide__downsample(samples, m->options.resolution_ms, aggregates, m->arena, samples);
}

enum tide_err tide_block_merge_read(struct tide_block_merge *m, struct tide_series_samples *out,
                                    struct tide_diag *diag)
{
    while (!m->is_read) {
        enum tide_err err = next_read(m, diag);

        tide_arena_reuse(m->arena);
        if (err == TIDE_OK)
            err = fragments_join(m, out);
        if (err == TIDE_OK)
            tide__samples_trim(out);
        if (err == TIDE_OK && m->options.resolution_ms > 0)
            err = downsample(m, out);
        if (err != TIDE_OK || out->count > 0)
            return err;
    }
    return TIDE_END;
}

enum tide_err tide_block_merge_add(const struct tide_block_merge *m,
                                   const struct tide_series_samples *samples,
                                   struct tide_block_builder *builder, struct tide_diag *diag)
{
    return tide_block_builder_add_merged(builder, samples, m->read, m->read_count, diag);
}

/* ---- Exemplars ---- */

static struct tide_exemplar *exemplars_of(const struct tide_block_merge *m, size_t *count)
{
    *count = m->exemplars.len / sizeof(struct tide_exemplar);
    return (struct tide_exemplar *)(void *)m->exemplars.ptr;
}

/* Removes the exemplars from `first` on that a tombstone deletes. All tombstones are tried, because
 * one may miss the samples of the series and still hit an exemplar. */
static void exemplars_delete(struct tide_block_merge *m, const struct input *input, size_t first)
{
    for (size_t i = 0; i < m->tombstone_count; i++) {
        const struct tide_tombstone *t = m->tombstones[i];
        size_t count, kept = first;
        struct tide_exemplar *list = exemplars_of(m, &count);

        if (count == first || !deletes(t, input->source) ||
            !tide_matchers_match(t->matchers, t->matcher_count, input->labels))
            continue;
        for (size_t k = first; k < count; k++)
            if (list[k].ts_ms < t->min_ms || list[k].ts_ms > t->max_ms ||
                !tide_tombstone_hits(t, list[k].ts_ms))
                list[kept++] = list[k];
        m->exemplars.len = kept * sizeof(*list);
    }
}

/* Collects the exemplars of the series in a time range, block by block. */
static enum tide_err exemplars_read(struct tide_block_merge *m, int64_t min_ms, int64_t max_ms,
                                    struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    tide_buf_reset(&m->exemplars);
    if (m->exemplar_arena != NULL)
        tide_arena_reuse(m->exemplar_arena);
    for (struct input *input = m->current; err == TIDE_OK && input != NULL; input = input->same) {
        const size_t first = m->exemplars.len / sizeof(struct tide_exemplar);

        if (!tide_block_has_exemplars(input->source->block))
            continue;
        if (m->exemplar_arena == NULL && (m->exemplar_arena = tide_arena_new(0)) == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = tide_block_cursor_exemplars(input->cursor, min_ms, max_ms, m->exemplar_arena,
                                          &m->exemplars, diag);
        exemplars_delete(m, input, first);
    }
    return err;
}

enum tide_err tide_block_merge_add_exemplars(struct tide_block_merge *m, int64_t min_ms,
                                             int64_t max_ms, struct tide_block_builder *builder,
                                             struct tide_diag *diag)
{
    const enum tide_err err = exemplars_read(m, min_ms, max_ms, diag);
    size_t count;
    struct tide_exemplar *list = exemplars_of(m, &count);

    if (err != TIDE_OK || count == 0)
        return err;
    qsort(list, count, sizeof(*list), tide_exemplar_cmp);
    return tide_block_builder_add_exemplars(builder, list, count, diag);
}

enum tide_err tide_block_merge_each_exemplar(const struct tide_block_merge_options *options,
                                             tide_block_exemplar_sink sink, void *context,
                                             struct tide_diag *diag)
{
    const int64_t min_ms = options->select.mint_ms, max_ms = options->select.maxt_ms;
    const int64_t margin_ms = TIDE_BLOCK_EXEMPLAR_MARGIN_MS;
    struct tide_block_merge_options wider = *options;
    struct tide_block_merge *m = NULL;
    struct tide_labels labels;
    bool more = false;
    uint32_t key;
    enum tide_err err;

    for (size_t i = 0; i < options->source_count; i++)
        more = more || tide_block_has_exemplars(options->sources[i].block);
    if (!more)
        return TIDE_OK;
    /* Series are selected by the times of their samples. */
    wider.select.mint_ms = min_ms < INT64_MIN + margin_ms ? INT64_MIN : min_ms - margin_ms;
    wider.select.maxt_ms = max_ms > INT64_MAX - margin_ms ? INT64_MAX : max_ms + margin_ms;
    err = tide_block_merge_new(&wider, &m, diag);
    if (m == NULL)
        return err;
    while (err == TIDE_OK && more &&
           (err = tide_block_merge_next(m, &labels, &key, diag)) == TIDE_OK) {
        const struct tide_exemplar *list;
        size_t count;

        err = exemplars_read(m, min_ms, max_ms, diag);
        list = exemplars_of(m, &count);
        for (size_t i = 0; err == TIDE_OK && more && i < count; i++)
            more = sink(context, labels, &list[i]);
    }
    tide_block_merge_free(m);
    return err == TIDE_END ? TIDE_OK : err;
}

/* ---- Creating and freeing ---- */

void tide_block_merge_free(struct tide_block_merge *m)
{
    if (m == NULL)
        return;
    for (size_t i = 0; m->inputs != NULL && i < m->input_count; i++)
        tide_block_cursor_free(m->inputs[i].cursor);
    tide_mem_free(m->inputs);
    tide_mem_free(m->queue);
    tide_mem_free(m->read);
    tide_mem_free(m->tombstones);
    tide_arena_free(m->index_arena);
    tide_mem_free(m->fragments.of);
    tide__merge_memo_free(m->memo);
    tide_arena_free(m->arena);
    tide_arena_free(m->exemplar_arena);
    tide_buf_deinit(&m->exemplars);
    tide_mem_free(m);
}

/* Opens a cursor for each block with samples of the selected time. All begin as inputs of the
 * current series, so that the first call of tide_block_merge_next() moves them to their first. */
static enum tide_err inputs_open(struct tide_block_merge *m)
{
    const struct tide_block_merge_options *options = &m->options;

    for (size_t i = 0; i < options->source_count; i++) {
        const struct tide_block_info *info = tide_block_info(options->sources[i].block);
        struct input *input = &m->inputs[m->input_count];
        enum tide_err err;

        if (info->min_ms > options->select.maxt_ms || info->max_ms < options->select.mint_ms)
            continue;
        *input = (struct input){
            .source = &options->sources[i], .select = options->select, .same = m->current};
        input->select.keys = input->source->keys;
        err = tide_block_cursor_new(input->source->block, &input->select, options->limits,
                                    &input->cursor);
        if (err != TIDE_OK)
            return err;
        m->current = input;
        m->input_count++;
    }
    return TIDE_OK;
}

static enum tide_err tombstones_choose(struct tide_block_merge *m)
{
    for (size_t i = 0; i < m->options.tombstone_count; i++) {
        const struct tide_tombstone *t = &m->options.tombstones[i];
        bool applies = false;

        for (size_t k = 0; k < m->input_count && !applies; k++) {
            const struct tide_block_info *info = tide_block_info(m->inputs[k].source->block);

            applies = deletes(t, m->inputs[k].source) && t->min_ms <= info->max_ms &&
                      t->max_ms >= info->min_ms;
        }
        if (applies)
            m->tombstones[m->tombstone_count++] = t;
    }
    if (m->tombstone_count == 0)
        return TIDE_OK;
    m->index_arena = tide_arena_new(0);
    if (m->index_arena != NULL)
        m->matched = tide_arena_new_array(m->index_arena, m->tombstone_count,
                                          sizeof(const struct tide_tombstone *));
    if (m->matched == NULL)
        return TIDE_ERR_NO_MEMORY;
    return tide__tombstone_index_init(m->tombstones, m->tombstone_count, m->index_arena,
                                      &m->tombstone_index);
}

enum tide_err tide_block_merge_new(const struct tide_block_merge_options *options,
                                   struct tide_block_merge **out, struct tide_diag *diag)
{
    struct tide_block_merge *m = tide_mem_new(sizeof(*m));
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (m != NULL) {
        m->options = *options;
        m->is_read = true;
        m->inputs = tide_mem_array(options->source_count, sizeof(*m->inputs));
        m->queue = tide_mem_array(options->source_count, sizeof(struct input *));
        m->tombstones = tide_mem_array(options->tombstone_count, sizeof(struct tide_tombstone *));
        m->read = tide_mem_array(options->source_count, sizeof(struct tide_block_cursor *));
        m->arena = tide_arena_new(0);
        if (m->inputs != NULL && m->queue != NULL && m->read != NULL && m->tombstones != NULL &&
            m->arena != NULL)
            err = inputs_open(m);
    }
    if (err == TIDE_OK)
        err = tombstones_choose(m);
    if (err != TIDE_OK) {
        tide_block_merge_free(m);
        return tide_diag_err(diag, err, "failed to start merging blocks: %s", tide_err_text(err));
    }
    *out = m;
    return TIDE_OK;
}
