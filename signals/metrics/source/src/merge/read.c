/* Reads a merged set. First each input that has some of the wanted series reads them; then the
 * samples of each series are put together. Samples that only one input has are passed through as
 * they are. */
#include "merge_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* The merged timestamps that are kept between reads take at most this part of the query's memory
 * limit. */
#define KEPT_TIMES_INPUT 16

/* If a run has to be read again within this many runs, such series are taken to be common. */
#define RELAPSE_RUNS 16u

/* Several series are read ahead when each input has at most this many samples of a series. */
#define AHEAD_INPUT_SAMPLES 1024u

/* The state of an input for one thread that reads. */
struct input_read {
    struct tide_batch batch; /* It has no arena while the input is not read. */
    uint64_t run;            /* The last run that the input was read for. */
    bool times_kept;         /* batch.times_kept of the last read. */
    size_t next;             /* The next series of the batch to take. */
};

/* The fragments that one input has of the series that is being gathered. */
struct share {
    const struct tide__merge_input *input;
    size_t fragment_first, fragment_end;
};

/* Which inputs return all samples, although the caller needs only some. */
enum full_reads { FULL_NONE, FULL_WITH_TOMBSTONES, FULL_ALL };

/* The state that is kept with a caller's batch between reads. */
struct reader {
    struct tide__merge *merge;
    uint64_t merge_id;
    struct tide_query_memory memory;
    struct input_read *inputs;
    size_t input_count;
    uint64_t run; /* Counts the runs that were read. */
    /* What the inputs have of the current run, and of the series that the caller will read next. */
    struct tide__merge_ranges ranges, announced;
    uint32_t *open; /* The inputs whose batches have an arena. */
    size_t open_count;
    struct share *shares; /* Only of inputs that override or are overridden. */
    size_t share_count;
    size_t read_first;        /* The first series of the run. */
    size_t next, read_end;    /* Series that were read and not handed out yet, */
    int64_t mint_ms, maxt_ms; /* and the range that was read. */
    size_t announced_end;     /* The caller said that it will read up to here. */
    size_t mean_samples;      /* Mean samples of a series; 0: not known yet. */
    /* Room in the caller's arena for a series that is read alone. Inputs put its values there side
     * by side if they can, and timestamps that they do not keep. */
    double *room;
    int64_t *times_room;
    size_t room_count, room_used;
    bool has_histograms;   /* The last series had some. They are too large to be read ahead. */
    bool was_reduced;      /* The last series was, so the next one will hardly need the room. */
    uint64_t inputs_bytes; /* Memory of the inputs' batches. */
    struct tide__merge_memo *memo;
    struct tide__fragments fragments;      /* The samples of one series, by input. */
    const struct tide_window_edges *edges; /* See tide_batch. */
    /* Some series cannot be put together from the needed samples alone, so inputs return all
     * samples for some time. The run is read again while `full_needed` is more than `full`. */
    enum full_reads full, full_needed;
    uint64_t all_runs;      /* The length of that time. It doubles if it is needed again soon. */
    uint64_t all_end;       /* The last run of that time. */
    struct tide_diag *diag; /* For errors of this read. */
    /* For each sample of a fragment, whether downsampled data overrides it. */
    struct tide_buf replaced;
    /* The tombstones whose matchers accept the series. There is room for all. */
    const struct tide_tombstone **matched;
    size_t matched_count;
    bool knows_matched;
};

/* ---- Fragments ---- */

static enum tide_err matches(struct reader *rd, size_t series, const struct tide_tombstone *t,
                             bool *out)
{
    enum tide_err err = TIDE_OK;

    *out = true;
    for (size_t i = 0; i < t->matcher_count && *out; i++) {
        struct tide_slice value;

        err = tide_series_label_values(&rd->merge->base, series, 1, t->matchers[i].name, &value);
        *out = err == TIDE_OK && tide_matcher_match(&t->matchers[i], value);
    }
    return err;
}

/* Sets rd->matched, unless that is known. */
static enum tide_err matched_find(struct reader *rd, size_t series)
{
    const struct tide__tombstone_index *index = &rd->merge->tombstone_index;
    const struct tide_tombstone **end = rd->matched;
    enum tide_err err = TIDE_OK;

    if (rd->knows_matched)
        return TIDE_OK;
    rd->knows_matched = true;
    rd->matched_count = 0;
    for (size_t i = 0; err == TIDE_OK && i < index->name_count; i++) {
        struct tide_label label = {.name = index->names[i]};

        if (label.name.len > 0)
            err = tide_series_label_values(&rd->merge->base, series, 1, label.name, &label.value);
        if (err == TIDE_OK)
            end = tide__tombstone_index_find(index, label, end);
    }
    TIDE_ASSERT((size_t)(end - rd->matched) <= rd->merge->tombstone_count);
    for (const struct tide_tombstone **t = rd->matched; err == TIDE_OK && t < end; t++) {
        bool is_match;

        err = matches(rd, series, *t, &is_match);
        if (is_match)
            rd->matched[rd->matched_count++] = *t;
    }
    return err;
}

/* Returns whether a fragment may have only the needed samples, or histograms that stand in for
 * others. Its input has tombstones. */
static bool may_be_partial(const struct reader *rd, const struct tide_series_samples *fragment)
{
    return rd->edges != NULL && rd->full == FULL_NONE &&
           (fragment->omitted > 0 || fragment->histograms != NULL);
}

/* Removes the samples that tombstones delete from the fragments from first on, which are of one
 * input. Raises rd->full_needed instead if that needs all samples. */
static enum tide_err fragments_delete(struct reader *rd, const struct tide__merge_input *input,
                                      size_t series, size_t first)
{
    const bool is_partial = may_be_partial(rd, &rd->fragments.of[first]);
    enum tide_err err = matched_find(rd, series);

    for (size_t k = 0; err == TIDE_OK && k < rd->matched_count; k++) {
        const struct tide_tombstone *tombstone = rd->matched[k];
        /* A partial fragment also counts samples before its first and after its last one. */
        bool overlaps =
            is_partial && rd->mint_ms <= tombstone->max_ms && rd->maxt_ms >= tombstone->min_ms;

        for (size_t i = first; i < rd->fragments.count && !overlaps; i++)
            overlaps =
                rd->fragments.of[i].times_ms[0] <= tombstone->max_ms &&
                rd->fragments.of[i].times_ms[rd->fragments.of[i].count - 1] >= tombstone->min_ms;
        if (!overlaps || !tide__merge_may_delete(tombstone, input))
            continue;
        /* If the last sample of a window is deleted, the one before it is needed. */
        if (is_partial)
            rd->full_needed = FULL_WITH_TOMBSTONES;
        else
            err = tide__fragments_delete(&rd->fragments, first, tombstone);
    }
    return err;
}

/* ---- Downsampled data that overrides samples ---- */

/* Returns whether raw samples stand for an interval, although downsampled data has it, too. They
 * are then the same data in more detail. But a single one is a late sample beside all those that
 * the aggregates stand for, unless the range that is read has only a part of the interval. */
static bool has_raw_samples(const struct reader *rd, int64_t ts_ms, int64_t resolution_ms)
{
    const int64_t begin_ms = tide_downsample_interval_start(ts_ms, resolution_ms);
    const int64_t end_ms = tide_downsample_interval_end(ts_ms, resolution_ms);
    size_t count = 0;

    for (const struct share *share = rd->shares; share < rd->shares + rd->share_count; share++) {
        for (size_t k = share->fragment_first;
             share->input->resolution_ms == 0 && k < share->fragment_end; k++)
            count += tide__time_find(&rd->fragments.of[k], end_ms + 1) -
                     tide__time_find(&rd->fragments.of[k], begin_ms);
    }
    return count > (begin_ms >= rd->mint_ms && end_ms <= rd->maxt_ms ? 1 : 0);
}

/* Marks the samples of a downsampled fragment whose intervals have raw samples. */
static void mark_raw_intervals(const struct reader *rd, const struct tide_series_samples *fragment,
                               int64_t resolution_ms, uint8_t *marks)
{
    for (size_t i = 0; i < fragment->count;) {
        const int64_t end_ms = tide_downsample_interval_end(fragment->times_ms[i], resolution_ms);
        const bool is_raw = has_raw_samples(rd, fragment->times_ms[i], resolution_ms);

        for (; i < fragment->count && fragment->times_ms[i] <= end_ms; i++)
            marks[i] |= is_raw;
    }
}

/* Marks the samples of a fragment that are in the same interval as a sample of `downsampled`. */
static void mark_replaced(const struct reader *rd, const struct tide_series_samples *fragment,
                          const struct tide__merge_input *input,
                          const struct tide_series_samples *downsampled,
                          const struct tide__merge_input *by, uint8_t *marks)
{
    const int64_t resolution_ms =
        input->resolution_ms > by->resolution_ms ? input->resolution_ms : by->resolution_ms;
    /* Other samples may share the first or the last interval, but they are not in it. */
    const int64_t min_ms = input->resolution_ms > 0 ? INT64_MIN : by->min_ms,
                  max_ms = input->resolution_ms > 0 ? INT64_MAX : by->samples_max_ms;
    size_t at = tide__time_find(
        fragment, tide_downsample_interval_start(downsampled->times_ms[0], resolution_ms));

    for (size_t i = 0; i < downsampled->count && at < fragment->count; i++) {
        const int64_t begin_ms =
                          tide_downsample_interval_start(downsampled->times_ms[i], resolution_ms),
                      end_ms =
                          tide_downsample_interval_end(downsampled->times_ms[i], resolution_ms);
        const bool overrides = at < fragment->count && fragment->times_ms[at] <= end_ms &&
                               (input->resolution_ms > 0 || by->stands_in ||
                                !has_raw_samples(rd, end_ms, resolution_ms));

        for (; at < fragment->count && fragment->times_ms[at] <= end_ms; at++)
            marks[at] |= overrides && fragment->times_ms[at] >= begin_ms &&
                         fragment->times_ms[at] >= min_ms && fragment->times_ms[at] <= max_ms;
    }
}

/* Gets which samples of a fragment the data of other inputs overrides. */
static enum tide_err replaced_find(struct reader *rd, const struct tide__merge_input *input,
                                   const struct tide_series_samples *fragment, uint8_t **marks)
{
    const int64_t min_ms =
                      tide_saturating_add(fragment->times_ms[0], -TIDE_MERGE_RESOLUTION_MS_MAX),
                  max_ms = tide_saturating_add(fragment->times_ms[fragment->count - 1],
                                               TIDE_MERGE_RESOLUTION_MS_MAX);

    *marks = tide_buf_reserve(&rd->replaced, fragment->count);
    if (*marks == NULL)
        return TIDE_ERR_NO_MEMORY;
    memset(*marks, 0, fragment->count);
    if (input->resolution_ms > 0 && !input->stands_in)
        mark_raw_intervals(rd, fragment, input->resolution_ms, *marks);
    for (size_t i = 0; input->overridden && i < rd->share_count; i++) {
        const struct share *share = &rd->shares[i];
        const struct tide__merge_input *by = share->input;

        if (by->precedence <= input->precedence || by->min_ms > max_ms || by->max_ms < min_ms)
            continue;
        for (size_t k = share->fragment_first; k < share->fragment_end; k++)
            mark_replaced(rd, fragment, input, &rd->fragments.of[k], by, *marks);
    }
    return TIDE_OK;
}

/* Adds what is left of a fragment as new fragments: the samples in the requested range, unless
 * other data overrides them. */
static enum tide_err fragment_keep(struct reader *rd, const struct tide__merge_input *input,
                                   size_t i)
{
    const struct tide_series_samples fragment = rd->fragments.of[i];
    const size_t high =
        rd->maxt_ms == INT64_MAX ? fragment.count : tide__time_find(&fragment, rd->maxt_ms + 1);
    size_t low = tide__time_find(&fragment, rd->mint_ms);
    uint8_t *marks;
    enum tide_err err = replaced_find(rd, input, &fragment, &marks);

    while (err == TIDE_OK && low < high) {
        size_t end = low;

        while (end < high && !marks[end])
            end++;
        err = tide__fragments_add(&rd->fragments, &fragment, low, end);
        low = end + 1;
    }
    return err;
}

/* Omits overridden samples, and the downsampled data that was only read to find them. */
static enum tide_err fragments_override(struct reader *rd)
{
    enum tide_err err = TIDE_OK;

    /* The old fragments stay as they are until all new ones are made. */
    for (int drops = 0; drops < 2; drops++) {
        for (size_t i = 0; i < rd->share_count; i++) {
            const struct share *share = &rd->shares[i];

            for (size_t k = share->fragment_first; err == TIDE_OK && k < share->fragment_end; k++) {
                if (drops)
                    rd->fragments.of[k].count = 0;
                else
                    err = fragment_keep(rd, share->input, k);
            }
        }
    }
    tide__fragments_drop_empty(&rd->fragments, 0);
    return err;
}

/* ---- All fragments of a series ---- */

/* Gathers the fragments of a series, input by input. */
static enum tide_err fragments_gather(struct reader *rd, size_t series)
{
    const struct tide__merge *merge = rd->merge;
    const struct tide__merge_word *word = merge->words + merge->starts[series / 64],
                                  *end = merge->words + merge->starts[series / 64 + 1];
    bool overrides = false;
    enum tide_err err = TIDE_OK;

    rd->fragments.count = rd->share_count = 0;
    rd->knows_matched = false;
    for (; err == TIDE_OK && word < end; word++) {
        const struct tide__merge_input *input = &merge->inputs[word->input];
        struct input_read *read = &rd->inputs[word->input];
        const struct tide_series_samples *samples;
        const size_t first = rd->fragments.count;

        if (!tide__merge_has(word, series) || read->run != rd->run)
            continue;
        samples = &read->batch.series[read->next++];
        if (samples->count == 0)
            continue;
        err = tide__fragments_add(&rd->fragments, samples, 0, samples->count);
        if (err == TIDE_OK && input->has_tombstones)
            err = fragments_delete(rd, input, series, first);
        if ((input->overrides || input->overridden) && rd->fragments.count > first) {
            rd->shares[rd->share_count++] = (struct share){input, first, rd->fragments.count};
            overrides = overrides || input->overrides;
        }
    }
    if (err == TIDE_OK && overrides)
        err = fragments_override(rd);
    return err;
}

/* ---- Samples ---- */

/* Returns whether the values that inputs have put into the room are in their final place, with
 * space for all others. */
static bool is_room_in_order(const struct reader *rd, const struct tide__merge_times *times,
                             size_t count)
{
    uintptr_t low, high;
    size_t at = 0;

    if (rd->room == NULL || times->runs != NULL || count > rd->room_count)
        return false;
    low = (uintptr_t)rd->room;
    high = (uintptr_t)(rd->room + rd->room_count);
    for (size_t i = 0; i < rd->fragments.count; i++) {
        const uintptr_t values = (uintptr_t)rd->fragments.of[i].values;

        if (values >= low && values < high && rd->fragments.of[i].values != rd->room + at)
            return false;
        at += rd->fragments.of[i].count;
    }
    return true;
}

/* Returns whether the timestamps of all fragments but the last are adjacent in the room, and those
 * of the last fit behind them. Then no other series shares them, and no merging is needed. */
static bool are_times_in_room(const struct reader *rd, size_t *count)
{
    size_t at = 0;

    for (size_t i = 0; rd->room != NULL && i < rd->fragments.count; i++) {
        const struct tide_series_samples *fragment = &rd->fragments.of[i];

        if (fragment->weights != NULL ||
            (i + 1 < rd->fragments.count && fragment->times_ms != rd->times_room + at))
            return false;
        at += fragment->count;
    }
    *count = at;
    return rd->room != NULL && at <= rd->room_count;
}

static enum tide_err times_make(struct reader *rd, bool overlap, struct tide__merge_times *own,
                                const struct tide__merge_times **out)
{
    const struct tide_series_samples *last = &rd->fragments.of[rd->fragments.count - 1];
    size_t count = 0;

    if (overlap || !are_times_in_room(rd, &count))
        return tide__merge_times(rd->memo, rd->fragments.of, rd->fragments.count, overlap, out);
    if (last->times_ms != rd->times_room + (count - last->count))
        memmove(rd->times_room + (count - last->count), last->times_ms,
                last->count * sizeof(*rd->times_room));
    *own = (struct tide__merge_times){.times_ms = rd->times_room, .count = count};
    *out = own;
    return TIDE_OK;
}

static enum tide_err fragments_join(struct reader *rd, const struct tide__summary *sum,
                                    struct tide_arena *arena, struct tide_series_samples *out)
{
    const struct tide__merge_times *times;
    struct tide__merge_times own_times;
    const enum tide_err err = times_make(rd, sum->overlap, &own_times, &times);

    if (err != TIDE_OK)
        return err;
    return tide__fragments_join(&rd->fragments, sum, times,
                                is_room_in_order(rd, times, sum->values) ? rd->room : NULL, arena,
                                out);
}

/* Returns whether the points of fragments with omitted samples give the result of these in the
 * whole series, too. That needs one fragment to follow the other. */
static bool points_hold(const struct reader *rd, const struct tide__summary *sum)
{
    bool hold = !sum->overlap && !sum->histograms && sum->omitted <= INT32_MAX &&
                !(sum->starts && rd->edges->summary == TIDE_WINDOW_RESETS_AND_STARTS);
    double total = 0;

    for (size_t i = 0; hold && rd->edges->summary == TIDE_WINDOW_SUM && i < rd->fragments.count;
         i++)
        hold =
            tide_values_add_exactly(rd->fragments.of[i].values, rd->fragments.of[i].count, &total);
    return hold;
}

/* Returns whether the fragments lack samples that the series needs. */
static bool lacks_samples(const struct reader *rd, const struct tide__summary *sum)
{
    if (sum->histograms && sum->overlap && rd->edges != NULL && rd->full != FULL_ALL)
        return true; /* Some may stand in for those that were not needed. */
    return rd->edges != NULL && sum->omitted > 0 && !points_hold(rd, sum);
}

static enum tide_err series_read(struct reader *rd, size_t series, struct tide_arena *arena,
                                 struct tide_series_samples *out)
{
    enum tide_err err = fragments_gather(rd, series);

    *out = (struct tide_series_samples){.count = 0};
    if (err != TIDE_OK || rd->full_needed > rd->full || rd->fragments.count == 0)
        return err;
    if (rd->fragments.count == 1) {
        *out = rd->fragments.of[0];
    } else {
        const struct tide__summary sum = tide__fragments_sort(&rd->fragments);

        if (lacks_samples(rd, &sum))
            rd->full_needed = FULL_ALL;
        else
            err = fragments_join(rd, &sum, arena, out);
    }
    if (err == TIDE_OK)
        tide__samples_trim(out);
    return err;
}

/* ---- Inputs ---- */

static void input_end(struct input_read *read)
{
    tide_batch_end(&read->batch);
    tide_arena_free(read->batch.arena);
    *read = (struct input_read){.next = 0};
}

/* Reserves room for samples that were read, also when they are not in the room: they may be copied
 * there later. */
static void room_pass(struct reader *rd, const struct tide_series_samples *samples)
{
    const uintptr_t values = (uintptr_t)samples->values, room = (uintptr_t)rd->room;

    if (rd->room != NULL && values >= room && values < (uintptr_t)(rd->room + rd->room_count))
        rd->room_used = (values - room) / sizeof(*rd->room);
    rd->room_used += samples->count;
}

/* Reads the series that the input has of the run. Clears *kept if timestamps of earlier reads are
 * gone, or those of this read will go. */
static enum tide_err input_read(struct reader *rd, uint32_t number, int64_t mint_ms,
                                int64_t maxt_ms, bool *kept)
{
    const struct tide__merge_input *input = &rd->merge->inputs[number];
    const struct tide__merge_range range = rd->ranges.of[number];
    const bool reads_all = input->overridden || rd->full == FULL_ALL ||
                           (rd->full == FULL_WITH_TOMBSTONES && input->has_tombstones);
    struct input_read *read = &rd->inputs[number];
    struct tide_batch *batch = &read->batch;
    enum tide_err err;

    if (batch->arena == NULL) {
        batch->arena = tide_arena_new_small();
        if (batch->arena == NULL)
            return TIDE_ERR_NO_MEMORY;
        batch->keeps = true;
        rd->open[rd->open_count++] = number;
    }
    batch->ahead = rd->announced.of[number].count;
    batch->times_kept = false;
    batch->diag = rd->diag;
    batch->edges = reads_all ? NULL : rd->edges;
    batch->room = NULL;
    if (rd->room != NULL && rd->room_used < rd->room_count) {
        batch->room = rd->room + rd->room_used;
        batch->times_room = rd->times_room + rd->room_used;
        batch->room_count = rd->room_count - rd->room_used;
    }
    err = input->set->ops->read(input->set, range.first, range.count, mint_ms, maxt_ms, batch);
    if (err != TIDE_OK) {
        read->times_kept = false;
        return err;
    }
    TIDE_ASSERT(batch->count == range.count);
    room_pass(rd, &batch->series[0]);
    rd->has_histograms = batch->series[range.count - 1].histograms != NULL;
    *kept = *kept && batch->times_kept && read->times_kept;
    read->times_kept = batch->times_kept;
    read->run = rd->run;
    read->next = 0;
    return TIDE_OK;
}

/* Releases the inputs that have no series from `first` on, and those that were not needed for
 * long. */
static void inputs_trim(struct reader *rd, size_t first, bool *kept)
{
    for (size_t i = 0; i < rd->open_count;) {
        struct input_read *read = &rd->inputs[rd->open[i]];

        if (rd->merge->inputs[rd->open[i]].end_row > first / 64 &&
            rd->run - read->run <= tide_knobs.merge_idle_reads_max) {
            i++;
            continue;
        }
        input_end(read);
        rd->open[i] = rd->open[--rd->open_count];
        *kept = false; /* Timestamps that were handed out are freed, too. */
    }
}

static void inputs_end(struct reader *rd)
{
    while (rd->open_count > 0)
        input_end(&rd->inputs[rd->open[--rd->open_count]]);
}

/* Reads the series from the inputs that have them. */
static enum tide_err inputs_read(struct reader *rd, size_t first, size_t count, size_t ahead,
                                 int64_t mint_ms, int64_t maxt_ms, bool *kept)
{
    const struct tide__prefetch_run run = {
        first, count, &rd->ranges, {mint_ms, maxt_ms, rd->edges, NULL}};
    bool has_waited = false;
    enum tide_err err = TIDE_OK;

    if (++rd->run > rd->all_end && rd->full != FULL_NONE) {
        inputs_end(rd);
        rd->full = rd->full_needed = FULL_NONE;
        *kept = false;
    }
    inputs_trim(rd, first, kept);
    tide__merge_ranges_find(&rd->ranges, rd->merge, first, count);
    tide__merge_ranges_find(&rd->announced, rd->merge, first + count,
                            ahead < tide_knobs.merge_announced_series_max
                                ? ahead
                                : tide_knobs.merge_announced_series_max);
    tide__merge_prefetch(rd->merge, &run);
    for (size_t i = 0; err == TIDE_OK && i < rd->ranges.count; i++) {
        const struct tide__merge_input *input = &rd->merge->inputs[rd->ranges.inputs[i]];
        const int64_t from_ms = tide_saturating_add(mint_ms, -tide__merge_margin_ms(input)),
                      to_ms = tide_saturating_add(maxt_ms, tide__merge_margin_ms(input));
        const uint64_t waits = tide_waiter_waits();

        if (input->min_ms <= to_ms && input->max_ms >= from_ms)
            err = input_read(rd, rd->ranges.inputs[i], from_ms, to_ms, kept);
        /* If the pages of one input were not cached, those of the others probably are not
         * either. */
        if (err == TIDE_OK && !has_waited && input->is_remote && tide_waiter_waits() != waits) {
            has_waited = true;
            tide__merge_prefetch_missed(rd->merge, &run);
        }
    }
    tide__merge_prefetch_done(rd->merge, &run);
    rd->inputs_bytes = 0;
    for (size_t i = 0; i < rd->open_count; i++)
        rd->inputs_bytes += tide_arena_bytes(rd->inputs[rd->open[i]].batch.arena);
    return err;
}

/* ---- The reader ---- */

static void reader_free(void *kept)
{
    struct reader *rd = kept;

    tide_query_memory_deinit(&rd->memory);
    inputs_end(rd);
    tide__merge_ranges_deinit(&rd->ranges);
    tide__merge_ranges_deinit(&rd->announced);
    tide__merge_memo_free(rd->memo);
    tide_mem_free(rd->inputs);
    tide_mem_free(rd->open);
    tide_mem_free(rd->shares);
    tide_mem_free(rd->fragments.of);
    tide_mem_free(rd->matched);
    tide_buf_deinit(&rd->replaced);
    tide_mem_free(rd);
}

static enum tide_err reader_new(struct tide__merge *merge, struct reader **out)
{
    struct reader *rd = tide_mem_new(sizeof(*rd));

    if (rd == NULL)
        return TIDE_ERR_NO_MEMORY;
    *rd = (struct reader){
        .merge = merge,
        .merge_id = merge->id,
        .memory.limits = merge->memory.limits,
        .input_count = merge->input_count,
        .inputs = tide_mem_array(merge->input_count, sizeof(*rd->inputs)),
        .open = tide_mem_array(merge->input_count, sizeof(*rd->open)),
        .shares = tide_mem_array(merge->input_count, sizeof(*rd->shares)),
        .matched = tide_mem_array(merge->tombstone_count, sizeof(const struct tide_tombstone *))};
    if (rd->inputs == NULL || rd->open == NULL || rd->shares == NULL || rd->matched == NULL ||
        tide__merge_ranges_init(&rd->ranges, merge) != TIDE_OK ||
        tide__merge_ranges_init(&rd->announced, merge) != TIDE_OK ||
        tide__merge_memo_new(merge->base.count, &rd->memo) != TIDE_OK) {
        reader_free(rd);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = rd;
    return TIDE_OK;
}

/* Returns the reader that is kept with the batch, or a new one. */
static enum tide_err reader_of(struct tide__merge *merge, struct tide_batch *batch,
                               struct reader **out)
{
    struct reader *rd = batch->free_kept == reader_free ? batch->kept : NULL;
    enum tide_err err = TIDE_OK;

    if (rd == NULL || rd->merge_id != merge->id) {
        tide_batch_end(batch);
        err = reader_new(merge, &rd);
        if (err != TIDE_OK)
            return err;
        batch->kept = rd;
        batch->free_kept = reader_free;
    }
    *out = rd;
    return err;
}

static uint64_t kept_bytes_max(const struct tide_query_limits *limits)
{
    const uint64_t input = limits == NULL ? 0 : limits->memory_bytes_max / KEPT_TIMES_INPUT;

    return input > 0 && input < tide_knobs.merge_kept_times_bytes
               ? input
               : tide_knobs.merge_kept_times_bytes;
}

/* Charges the query for the memory that the reader holds. */
static enum tide_err charge_held(struct reader *rd)
{
    const uint64_t bytes = rd->inputs_bytes + tide__merge_memo_bytes(rd->memo) +
                           rd->fragments.capacity * sizeof(*rd->fragments.of) +
                           rd->replaced.capacity + rd->input_count * sizeof(*rd->inputs);

    return tide_query_memory_hold(&rd->memory, bytes);
}

/* ---- Runs ---- */

/* Returns how many series to read at once: at least count. */
static size_t run_length(const struct reader *rd, size_t first, size_t count)
{
    const size_t announced = rd->announced_end > first ? rd->announced_end - first : 0;
    size_t run;

    if (rd->mean_samples == 0 || rd->has_histograms || rd->ranges.count == 0 ||
        rd->mean_samples / rd->ranges.count > AHEAD_INPUT_SAMPLES)
        return count;
    run = tide_knobs.merge_ahead_samples / rd->mean_samples;
    run = run < announced ? run : announced;
    /* A read that went beyond the end of the run would make it be read again. */
    return run > count ? run - run % count : count;
}

static enum tide_err room_make(struct reader *rd, struct tide_arena *arena)
{
    /* A little more, since not all series have the same number of samples. */
    rd->room_count = rd->mean_samples + rd->mean_samples / 64;
    rd->room = tide_arena_alloc(arena, rd->room_count * sizeof(*rd->room));
    rd->times_room = tide_arena_alloc(arena, rd->room_count * sizeof(*rd->times_room));
    return rd->room == NULL || rd->times_room == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Returns how many samples the series of the run have that were not taken yet, with those that were
 * omitted. */
static uint64_t run_samples(const struct reader *rd)
{
    uint64_t samples = 0;

    for (size_t i = 0; i < rd->ranges.count; i++) {
        const struct input_read *read = &rd->inputs[rd->ranges.inputs[i]];

        for (size_t k = read->next; read->run == rd->run && k < read->batch.count; k++)
            samples += tide_samples_all(&read->batch.series[k]);
    }
    return samples;
}

/* Makes a series of the run the next one to take. */
static void run_seek(struct reader *rd, size_t series)
{
    const size_t first = rd->read_first;

    tide__merge_ranges_find(&rd->announced, rd->merge, first, series - first);
    for (size_t i = 0; i < rd->ranges.count; i++)
        rd->inputs[rd->ranges.inputs[i]].next = rd->announced.of[rd->ranges.inputs[i]].count;
    rd->next = series;
}

/* Reads the series, and some of the next ones if that pays. */
static enum tide_err run_read(struct reader *rd, size_t first, size_t count, int64_t mint_ms,
                              int64_t maxt_ms, struct tide_arena *arena, bool *kept)
{
    const size_t run = run_length(rd, first, count);
    uint64_t samples;
    enum tide_err err = TIDE_OK;

    rd->read_end = 0; /* Stays so after a failure. */
    rd->room = NULL;
    rd->room_used = 0;
    if (run == 1 && rd->mean_samples > 0 && !rd->was_reduced)
        err = room_make(rd, arena);
    if (err != TIDE_OK)
        return err;
    err = inputs_read(rd, first, run,
                      rd->announced_end > first + run ? rd->announced_end - first - run : 0,
                      mint_ms, maxt_ms, kept);
    if (err != TIDE_OK)
        return err;
    rd->next = rd->read_first = first;
    rd->read_end = first + run;
    rd->mint_ms = mint_ms;
    rd->maxt_ms = maxt_ms;
    samples = run_samples(rd); /* The next series may need all. */
    rd->mean_samples = (size_t)(samples / run) + 1;
    return charge_held(rd);
}

/* Makes the series first … first+count-1 the next ones to hand out. Clears *kept like input_read().
 * A series that was read ahead is handed out once: if it is read again, its samples count again. */
static enum tide_err run_of(struct reader *rd, size_t first, size_t count, int64_t mint_ms,
                            int64_t maxt_ms, struct tide_arena *arena, bool *kept)
{
    if (first < rd->next || first + count > rd->read_end || rd->mint_ms != mint_ms ||
        rd->maxt_ms != maxt_ms)
        return run_read(rd, first, count, mint_ms, maxt_ms, arena, kept);
    if (first != rd->next)
        run_seek(rd, first);
    return TIDE_OK;
}

/* Forgets the current run, so that it is read again with all samples, from series `first` on. */
static enum tide_err run_forget(struct reader *rd, size_t first)
{
    uint64_t counted;

    run_seek(rd, first);
    counted = run_samples(rd);
    rd->full = rd->full_needed;
    rd->all_runs = rd->run <= rd->all_end + RELAPSE_RUNS ? 2 * rd->all_runs + 1 : 1;
    rd->all_end = rd->run + rd->all_runs;
    rd->read_end = 0;
    rd->mean_samples = 0; /* Series have far more samples now. */
    inputs_end(rd);
    return tide_query_count_samples(rd->memory.limits, 0 - counted);
}

/* Puts the next series together. Clears *kept like input_read(). */
static enum tide_err run_take(struct reader *rd, size_t first, struct tide_batch *batch, bool *kept)
{
    enum tide_err err = TIDE_OK;

    if (!*kept || tide__merge_memo_bytes(rd->memo) > kept_bytes_max(rd->memory.limits)) {
        tide__merge_memo_forget(rd->memo);
        *kept = false;
    }
    for (size_t i = 0; err == TIDE_OK && rd->full_needed == rd->full && i < batch->count; i++)
        err = series_read(rd, first + i, batch->arena, &batch->series[i]);
    rd->was_reduced = batch->series[batch->count - 1].omitted > 0;
    return err;
}

/* Implements tide__merge_read() for a batch that keeps a reader. */
static enum tide_err read_keeping(struct tide__merge *merge, size_t first, size_t count,
                                  int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    const size_t rest = merge->base.count - first - count,
                 ahead = batch->ahead < rest ? batch->ahead : rest;
    bool kept = true;
    struct reader *rd;
    enum tide_err err = reader_of(merge, batch, &rd);

    if (err != TIDE_OK)
        return err;
    tide_arena_reuse(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (batch->series == NULL)
        return TIDE_ERR_NO_MEMORY;
    rd->diag = batch->diag;
    /* The caller declares how far it will read with the first of consecutive reads. The sequence
     * ends when it reads another series than the next one. */
    if (ahead > 0 || first >= rd->announced_end || first != rd->next)
        rd->announced_end = first + count + ahead;
    rd->edges = batch->edges;
    err = run_of(rd, first, count, mint_ms, maxt_ms, batch->arena, &kept);
    if (err == TIDE_OK)
        err = run_take(rd, first, batch, &kept);
    while (err == TIDE_OK && rd->full_needed > rd->full) {
        err = run_forget(rd, first);
        if (err == TIDE_OK)
            err = run_of(rd, first, count, mint_ms, maxt_ms, batch->arena, &kept);
        if (err == TIDE_OK)
            err = run_take(rd, first, batch, &kept);
    }
    rd->next = first + count;
    if (err != TIDE_OK)
        rd->read_end = 0;
    batch->times_kept = kept;
    return err == TIDE_OK ? charge_held(rd) : err;
}

enum tide_err tide__merge_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct tide__merge *merge = (struct tide__merge *)set; /* base is its first member. */
    struct tide_batch own = {.keeps = true, .ahead = batch->ahead, .diag = batch->diag};
    enum tide_err err = tide_query_check(merge->memory.limits);

    TIDE_ASSERT(first < set->count && count > 0 && count <= set->count - first);
    if (err != TIDE_OK)
        return err;
    if (batch->keeps)
        return read_keeping(merge, first, count, mint_ms, maxt_ms, batch);
    own.arena = tide_arena_new(0);
    if (own.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = read_keeping(merge, first, count, mint_ms, maxt_ms, &own);
    tide_arena_reset(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (err == TIDE_OK && batch->series == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = tide_batch_copy(batch, 0, &own);
    tide_batch_end(&own);
    tide_arena_free(own.arena);
    return err;
}
