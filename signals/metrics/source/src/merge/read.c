/* Reads a merged set. First each part that has some of the wanted series reads them; then the
 * samples of each series are put together. Samples that only one part has are handed on as they
 * are. */
#include "merge_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

/* Bytes of merged timestamps that are kept from read to read; at most this part of the memory that
 * the query may use. */
#define KEPT_TIMES_BYTES (32u << 20)
#define KEPT_TIMES_PART 16

/* A part is released after this many reads that did not need it. */
#define IDLE_READS_MAX 64u

/* Several series are read ahead when each part has few samples of a series: at most this many
 * samples together, so that they stay in the processor's cache. */
#define AHEAD_SAMPLES ((size_t)512 << 10)
#define AHEAD_PART_SAMPLES 1024u

/* A part is told of at most so many merged series that will be read next. */
#define ANNOUNCED_SERIES_MAX 1024u

/* The state of a part for one thread that reads. */
struct part_read {
    struct tide_batch batch; /* It has no arena while the part is not read. */
    uint64_t run;            /* The last run that the part was read for. */
    bool times_kept;         /* batch.times_kept of the last read. */
    size_t next;             /* The next series of the batch to take. */
};

/* The pieces that one part has of the series that is being gathered. */
struct share {
    const struct tide__merge_part *part;
    size_t piece_first, piece_end;
};

/* The state that is kept with a caller's batch between reads. */
struct reader {
    struct tide__merge *merge;
    uint64_t merge_id;
    struct tide_query_limits *limits;
    uint64_t charged;
    struct part_read *parts;
    size_t part_count;
    uint64_t run; /* Counts the runs that were read. */
    /* What the parts have of the current run, and of the series that the caller will read next. */
    struct tide__merge_ranges ranges, announced;
    uint32_t *open; /* The parts whose batches have an arena. */
    size_t open_count;
    struct share *shares; /* Only of parts that override or are overridden. */
    size_t share_count;
    size_t read_first;        /* The first series of the run. */
    size_t next, read_end;    /* Series that were read and not handed out yet, */
    int64_t mint_ms, maxt_ms; /* and the range that was read. */
    size_t announced_end;     /* The caller said that it will read up to here. */
    size_t row_samples;       /* Mean samples of a series; 0: not known yet. */
    /* Room in the caller's arena for a series that is read alone. Parts put its values there side
     * by side if they can, and timestamps that they do not keep. */
    double *room;
    int64_t *times_room;
    size_t room_count, room_used;
    uint64_t parts_bytes; /* Memory of the parts' batches. */
    struct tide__merge_memo *memo;
    struct tide__pieces pieces;           /* The samples of one series, by part. */
    const struct tide_window_edges *ends; /* See tide_batch. */
    /* Some series cannot be put together from the needed samples alone, so from now on the parts
     * give all samples. The run is read again. */
    bool reads_all, again;
    struct tide_diag *diag;   /* For errors of this read. */
    struct tide_buf replaced; /* For each sample of a piece, whether a row takes its place. */
    uint8_t *matched;         /* For each tombstone, whether its matchers accept the series. */
};
enum { NOT_ASKED, MATCHES, OTHER };

/* ---- Pieces ---- */

/* Finds out whether the matchers of a tombstone accept the series, unless that is known. */
static enum tide_err match_find(struct reader *rd, size_t series, size_t tombstone)
{
    const struct tide_tombstone *t = &rd->merge->tombstones[tombstone];
    enum tide_err err = TIDE_OK;

    if (rd->matched[tombstone] != NOT_ASKED)
        return TIDE_OK;
    rd->matched[tombstone] = MATCHES;
    for (size_t i = 0; i < t->matcher_count && rd->matched[tombstone] == MATCHES; i++) {
        struct tide_slice value;

        err = tide_series_label_values(&rd->merge->base, series, 1, t->matchers[i].name, &value);
        if (err != TIDE_OK || !tide_matcher_match(&t->matchers[i], value))
            rd->matched[tombstone] = OTHER;
    }
    return err;
}

/* Removes the samples that tombstones hide from the pieces from first on, which are of one part. */
static enum tide_err pieces_hide(struct reader *rd, const struct tide__merge_part *part,
                                 size_t series, size_t first)
{
    enum tide_err err = TIDE_OK;

    for (size_t k = 0; err == TIDE_OK && k < part->tombstone_count; k++) {
        const size_t t = part->tombstones[k];
        const struct tide_tombstone *tombstone = &rd->merge->tombstones[t];
        bool overlaps = false;

        for (size_t i = first; i < rd->pieces.count && !overlaps; i++)
            overlaps = rd->pieces.of[i].times_ms[0] <= tombstone->max_ms &&
                       rd->pieces.of[i].times_ms[rd->pieces.of[i].count - 1] >= tombstone->min_ms;
        if (overlaps)
            err = match_find(rd, series, t);
        if (overlaps && rd->matched[t] == MATCHES)
            err = tide__pieces_hide(&rd->pieces, first, tombstone);
    }
    return err;
}

/* ---- Rows in place of samples ---- */

/* Marks the samples of a piece that are in the same row as a sample of `rows`. */
static void mark_replaced(const struct tide_series_samples *piece,
                          const struct tide__merge_part *part,
                          const struct tide_series_samples *rows, const struct tide__merge_part *by,
                          uint8_t *marks)
{
    const int64_t resolution_ms =
        part->resolution_ms > by->resolution_ms ? part->resolution_ms : by->resolution_ms;
    /* Other samples may share the first or the last row, but they are not in it. */
    const int64_t min_ms = part->resolution_ms > 0 ? INT64_MIN : by->min_ms,
                  max_ms = part->resolution_ms > 0 ? INT64_MAX : by->samples_max_ms;
    size_t at =
        tide__time_find(piece, tide_downsample_interval_start(rows->times_ms[0], resolution_ms));

    for (size_t i = 0; i < rows->count && at < piece->count; i++) {
        const int64_t begin_ms = tide_downsample_interval_start(rows->times_ms[i], resolution_ms),
                      end_ms = tide_downsample_interval_end(rows->times_ms[i], resolution_ms);

        for (; at < piece->count && piece->times_ms[at] <= end_ms; at++)
            marks[at] |= piece->times_ms[at] >= begin_ms && piece->times_ms[at] >= min_ms &&
                         piece->times_ms[at] <= max_ms;
    }
}

/* Gets which samples of a piece the rows of other parts replace. *marks is NULL if no rows are
 * near. */
static enum tide_err replaced_find(struct reader *rd, const struct tide__merge_part *part,
                                   const struct tide_series_samples *piece, uint8_t **marks)
{
    const int64_t min_ms = tide__time_moved(piece->times_ms[0], -TIDE_MERGE_RESOLUTION_MS_MAX),
                  max_ms = tide__time_moved(piece->times_ms[piece->count - 1],
                                            TIDE_MERGE_RESOLUTION_MS_MAX);

    *marks = NULL;
    for (size_t i = 0; part->overridden && i < rd->share_count; i++) {
        const struct share *share = &rd->shares[i];
        const struct tide__merge_part *by = share->part;

        if (by->precedence <= part->precedence || by->min_ms > max_ms || by->max_ms < min_ms)
            continue;
        for (size_t k = share->piece_first; k < share->piece_end; k++) {
            if (*marks == NULL) {
                *marks = tide_buf_reserve(&rd->replaced, piece->count);
                if (*marks == NULL)
                    return TIDE_ERR_NO_MEMORY;
                memset(*marks, 0, piece->count);
            }
            mark_replaced(piece, part, &rd->pieces.of[k], by, *marks);
        }
    }
    return TIDE_OK;
}

/* Adds what is left of a piece as new pieces: the samples in the range that was asked for, unless
 * rows replace them. */
static enum tide_err piece_keep(struct reader *rd, const struct tide__merge_part *part, size_t i)
{
    const struct tide_series_samples piece = rd->pieces.of[i];
    const size_t high =
        rd->maxt_ms == INT64_MAX ? piece.count : tide__time_find(&piece, rd->maxt_ms + 1);
    size_t low = tide__time_find(&piece, rd->mint_ms);
    uint8_t *marks;
    enum tide_err err = replaced_find(rd, part, &piece, &marks);

    while (err == TIDE_OK && low < high) {
        size_t end = marks == NULL ? high : low;

        while (end < high && !marks[end])
            end++;
        err = tide__pieces_add(&rd->pieces, &piece, low, end);
        low = end + 1;
    }
    return err;
}

/* Leaves out what rows replace, and the rows that were only read to find that out. */
static enum tide_err pieces_override(struct reader *rd)
{
    enum tide_err err = TIDE_OK;

    /* The old pieces stay as they are until all new ones are made. */
    for (int drops = 0; drops < 2; drops++) {
        for (size_t i = 0; i < rd->share_count; i++) {
            const struct share *share = &rd->shares[i];

            for (size_t k = share->piece_first; err == TIDE_OK && k < share->piece_end; k++) {
                if (drops)
                    rd->pieces.of[k].count = 0;
                else
                    err = piece_keep(rd, share->part, k);
            }
        }
    }
    tide__pieces_drop_empty(&rd->pieces, 0);
    return err;
}

/* ---- All pieces of a series ---- */

/* Gathers the pieces of a series, part by part. */
static enum tide_err pieces_gather(struct reader *rd, size_t series)
{
    const struct tide__merge *merge = rd->merge;
    const struct tide__merge_word *word = merge->words + merge->starts[series / 64],
                                  *end = merge->words + merge->starts[series / 64 + 1];
    bool overrides = false;
    enum tide_err err = TIDE_OK;

    rd->pieces.count = rd->share_count = 0;
    memset(rd->matched, NOT_ASKED, merge->tombstone_count);
    for (; err == TIDE_OK && word < end; word++) {
        const struct tide__merge_part *part = &merge->parts[word->part];
        struct part_read *read = &rd->parts[word->part];
        const struct tide_series_samples *samples;
        const size_t first = rd->pieces.count;

        if (!tide__merge_has(word, series) || read->run != rd->run)
            continue;
        samples = &read->batch.series[read->next++];
        if (samples->count == 0)
            continue;
        err = tide__pieces_add(&rd->pieces, samples, 0, samples->count);
        if (err == TIDE_OK && part->tombstone_count > 0)
            err = pieces_hide(rd, part, series, first);
        if ((part->overrides || part->overridden) && rd->pieces.count > first) {
            rd->shares[rd->share_count++] = (struct share){part, first, rd->pieces.count};
            overrides = overrides || part->overrides;
        }
    }
    if (err == TIDE_OK && overrides)
        err = pieces_override(rd);
    return err;
}

/* ---- Samples ---- */

/* Returns whether the values that parts have put into the room are in their final place, with space
 * for all others. */
static bool is_room_in_order(const struct reader *rd, const struct tide__merge_times *times,
                             size_t count)
{
    uintptr_t low, high;
    size_t at = 0;

    if (rd->room == NULL || times->runs != NULL || count > rd->room_count)
        return false;
    low = (uintptr_t)rd->room;
    high = (uintptr_t)(rd->room + rd->room_count);
    for (size_t i = 0; i < rd->pieces.count; i++) {
        const uintptr_t values = (uintptr_t)rd->pieces.of[i].values;

        if (values >= low && values < high && rd->pieces.of[i].values != rd->room + at)
            return false;
        at += tide_samples_values(&rd->pieces.of[i]);
    }
    return true;
}

/* Returns whether the timestamps of all pieces but the last stand side by side in the room, and
 * those of the last fit behind them. Then no other series shares them, and no merging is needed. */
static bool are_times_in_room(const struct reader *rd, size_t *count)
{
    size_t at = 0;

    for (size_t i = 0; rd->room != NULL && i < rd->pieces.count; i++) {
        const struct tide_series_samples *piece = &rd->pieces.of[i];

        if (piece->places != NULL ||
            (i + 1 < rd->pieces.count && piece->times_ms != rd->times_room + at))
            return false;
        at += piece->count;
    }
    *count = at;
    return rd->room != NULL && at <= rd->room_count;
}

static enum tide_err times_make(struct reader *rd, bool overlap, struct tide__merge_times *own,
                                const struct tide__merge_times **out)
{
    const struct tide_series_samples *last = &rd->pieces.of[rd->pieces.count - 1];
    size_t count = 0;

    if (overlap || !are_times_in_room(rd, &count))
        return tide__merge_times(rd->memo, rd->pieces.of, rd->pieces.count, overlap, out);
    if (last->times_ms != rd->times_room + (count - last->count))
        memmove(rd->times_room + (count - last->count), last->times_ms,
                last->count * sizeof(*rd->times_room));
    *own = (struct tide__merge_times){.times_ms = rd->times_room, .count = count};
    *out = own;
    return TIDE_OK;
}

static enum tide_err pieces_join(struct reader *rd, const struct tide__summary *sum,
                                 struct tide_arena *arena, struct tide_series_samples *out)
{
    const struct tide__merge_times *times;
    struct tide__merge_times own_times;
    const enum tide_err err = times_make(rd, sum->overlap, &own_times, &times);

    if (err != TIDE_OK)
        return err;
    return tide__pieces_join(&rd->pieces, sum, times,
                             is_room_in_order(rd, times, sum->values) ? rd->room : NULL, arena,
                             out);
}

/* Returns whether the pieces lack samples that the series needs. The needed samples of two pieces
 * are those of the series only if one follows the other, and the reader expects all samples if
 * there are histograms or start timestamps. */
static bool lacks_samples(const struct tide__summary *sum)
{
    return sum->partly && (sum->overlap || sum->histograms || sum->starts);
}

static enum tide_err series_read(struct reader *rd, size_t series, struct tide_arena *arena,
                                 struct tide_series_samples *out)
{
    enum tide_err err = pieces_gather(rd, series);

    *out = (struct tide_series_samples){.count = 0};
    if (err != TIDE_OK || rd->pieces.count == 0)
        return err;
    if (rd->pieces.count == 1) {
        *out = rd->pieces.of[0];
    } else {
        const struct tide__summary sum = tide__pieces_sort(&rd->pieces);

        if (lacks_samples(&sum))
            rd->again = true;
        else
            err = pieces_join(rd, &sum, arena, out);
    }
    if (err == TIDE_OK)
        tide__samples_trim(out);
    return err;
}

/* ---- Parts ---- */

static void part_end(struct part_read *read)
{
    tide_batch_end(&read->batch);
    tide_arena_free(read->batch.arena);
    *read = (struct part_read){.next = 0};
}

/* Reserves room for samples that were read, also when they are not in the room: they may be copied
 * there later. */
static void room_pass(struct reader *rd, const struct tide_series_samples *samples)
{
    const uintptr_t values = (uintptr_t)samples->values, room = (uintptr_t)rd->room;

    if (rd->room != NULL && values >= room && values < (uintptr_t)(rd->room + rd->room_count))
        rd->room_used = (values - room) / sizeof(*rd->room);
    rd->room_used += tide_samples_values(samples);
}

/* Reads the series that the part has of the run. Clears *kept if timestamps of earlier reads are
 * gone, or those of this read will go. */
static enum tide_err part_read(struct reader *rd, uint32_t number, int64_t mint_ms, int64_t maxt_ms,
                               bool *kept)
{
    const struct tide__merge_part *part = &rd->merge->parts[number];
    const struct tide__merge_range range = rd->ranges.of[number];
    struct part_read *read = &rd->parts[number];
    struct tide_batch *batch = &read->batch;
    enum tide_err err;

    if (batch->arena == NULL) {
        batch->arena = tide_arena_new(0);
        if (batch->arena == NULL)
            return TIDE_ERR_NO_MEMORY;
        batch->keeps = true;
        rd->open[rd->open_count++] = number;
    }
    batch->ahead = rd->announced.of[number].count;
    batch->times_kept = false;
    batch->diag = rd->diag;
    /* If the last sample of a window is hidden, the one before it is needed. */
    batch->ends = rd->reads_all || part->tombstone_count > 0 || part->overridden ? NULL : rd->ends;
    batch->room = NULL;
    if (rd->room != NULL && rd->room_used < rd->room_count) {
        batch->room = rd->room + rd->room_used;
        batch->times_room = rd->times_room + rd->room_used;
        batch->room_count = rd->room_count - rd->room_used;
    }
    err = part->set->ops->read(part->set, range.first, range.count, mint_ms, maxt_ms, batch);
    if (err != TIDE_OK) {
        read->times_kept = false;
        return err;
    }
    TIDE_ASSERT(batch->count == range.count);
    room_pass(rd, &batch->series[0]);
    *kept = *kept && batch->times_kept && read->times_kept;
    read->times_kept = batch->times_kept;
    read->run = rd->run;
    read->next = 0;
    return TIDE_OK;
}

/* Releases the parts that have no series from `first` on, and those that were not needed for long.
 */
static void parts_trim(struct reader *rd, size_t first, bool *kept)
{
    for (size_t i = 0; i < rd->open_count;) {
        struct part_read *read = &rd->parts[rd->open[i]];

        if (rd->merge->parts[rd->open[i]].end_row > first / 64 &&
            rd->run - read->run <= IDLE_READS_MAX) {
            i++;
            continue;
        }
        part_end(read);
        rd->open[i] = rd->open[--rd->open_count];
        *kept = false; /* Timestamps that were handed out are freed, too. */
    }
}

static void parts_end(struct reader *rd)
{
    while (rd->open_count > 0)
        part_end(&rd->parts[rd->open[--rd->open_count]]);
}

/* Reads the series from the parts that have them. */
static enum tide_err parts_read(struct reader *rd, size_t first, size_t count, size_t ahead,
                                int64_t mint_ms, int64_t maxt_ms, bool *kept)
{
    const uint64_t waits = tide_waiter_waits();
    bool prefetched = false;
    enum tide_err err = TIDE_OK;

    rd->run++;
    parts_trim(rd, first, kept);
    tide__merge_ranges_find(&rd->ranges, rd->merge, first, count);
    tide__merge_ranges_find(&rd->announced, rd->merge, first + count,
                            ahead < ANNOUNCED_SERIES_MAX ? ahead : ANNOUNCED_SERIES_MAX);
    for (size_t i = 0; err == TIDE_OK && i < rd->ranges.count; i++) {
        const struct tide__merge_part *part = &rd->merge->parts[rd->ranges.parts[i]];
        /* A row replaces samples also if the range has only a part of its time. */
        const int64_t more_ms = part->overrides ? TIDE_MERGE_RESOLUTION_MS_MAX : 0;
        const int64_t from_ms = tide__time_moved(mint_ms, -more_ms),
                      to_ms = tide__time_moved(maxt_ms, more_ms);

        if (part->min_ms <= to_ms && part->max_ms >= from_ms)
            err = part_read(rd, rd->ranges.parts[i], from_ms, to_ms, kept);
        /* If the pages of one part were not cached, those of the others probably are not either. */
        if (err == TIDE_OK && !prefetched && part->prefetch_series > 0 &&
            tide_waiter_waits() != waits) {
            tide__merge_prefetch(rd->merge, &rd->ranges, mint_ms, maxt_ms);
            prefetched = true;
        }
    }
    rd->parts_bytes = 0;
    for (size_t i = 0; i < rd->open_count; i++)
        rd->parts_bytes += tide_arena_bytes(rd->parts[rd->open[i]].batch.arena);
    return err;
}

/* ---- The reader ---- */

static void reader_free(void *kept)
{
    struct reader *rd = kept;

    if (rd->charged > 0) {
        enum tide_err freed = tide_query_charge(rd->limits, -(int64_t)rd->charged);

        TIDE_ASSERT(freed == TIDE_OK);
    }
    parts_end(rd);
    tide__merge_ranges_deinit(&rd->ranges);
    tide__merge_ranges_deinit(&rd->announced);
    tide__merge_memo_free(rd->memo);
    tide_mem_free(rd->parts);
    tide_mem_free(rd->open);
    tide_mem_free(rd->shares);
    tide_mem_free(rd->pieces.of);
    tide_mem_free(rd->matched);
    tide_buf_deinit(&rd->replaced);
    tide_mem_free(rd);
}

static enum tide_err reader_new(struct tide__merge *merge, struct reader **out)
{
    struct reader *rd = tide_mem_new(sizeof(*rd));

    if (rd == NULL)
        return TIDE_ERR_NO_MEMORY;
    *rd = (struct reader){.merge = merge,
                          .merge_id = merge->id,
                          .limits = merge->limits,
                          .part_count = merge->part_count,
                          .parts = tide_mem_array(merge->part_count, sizeof(*rd->parts)),
                          .open = tide_mem_array(merge->part_count, sizeof(*rd->open)),
                          .shares = tide_mem_array(merge->part_count, sizeof(*rd->shares)),
                          .matched = tide_mem_array(merge->tombstone_count, 1)};
    if (rd->parts == NULL || rd->open == NULL || rd->shares == NULL || rd->matched == NULL ||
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
    const uint64_t part = limits == NULL ? 0 : limits->memory_bytes_max / KEPT_TIMES_PART;

    return part > 0 && part < KEPT_TIMES_BYTES ? part : KEPT_TIMES_BYTES;
}

/* Charges the query for the memory that the reader holds. */
static enum tide_err charge_held(struct reader *rd)
{
    const uint64_t bytes = rd->parts_bytes + tide__merge_memo_bytes(rd->memo) +
                           rd->pieces.capacity * sizeof(*rd->pieces.of) + rd->replaced.capacity +
                           rd->part_count * sizeof(*rd->parts);
    enum tide_err err = TIDE_OK;

    if (bytes != rd->charged)
        err = tide_query_charge(rd->limits, (int64_t)bytes - (int64_t)rd->charged);
    if (err == TIDE_OK)
        rd->charged = bytes;
    return err;
}

/* ---- Runs ---- */

/* Returns how many series to read at once: at least count. */
static size_t run_length(const struct reader *rd, size_t first, size_t count)
{
    const size_t announced = rd->announced_end > first ? rd->announced_end - first : 0;
    size_t run;

    if (rd->row_samples == 0 || rd->ranges.count == 0 ||
        rd->row_samples / rd->ranges.count > AHEAD_PART_SAMPLES)
        return count;
    run = AHEAD_SAMPLES / rd->row_samples;
    run = run < announced ? run : announced;
    /* A read that went beyond the end of the run would make it be read again. */
    return run > count && count > 0 ? run - run % count : count;
}

static enum tide_err room_make(struct reader *rd, struct tide_arena *arena)
{
    /* A little more, since not all series have the same number of samples. */
    rd->room_count = rd->row_samples + rd->row_samples / 64;
    rd->room = tide_arena_alloc(arena, rd->room_count * sizeof(*rd->room));
    rd->times_room = tide_arena_alloc(arena, rd->room_count * sizeof(*rd->times_room));
    return rd->room == NULL || rd->times_room == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Returns how many samples the series of the run have that were not taken yet, with those that were
 * left out. */
static uint64_t run_samples(const struct reader *rd)
{
    uint64_t samples = 0;

    for (size_t i = 0; i < rd->ranges.count; i++) {
        const struct part_read *read = &rd->parts[rd->ranges.parts[i]];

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
        rd->parts[rd->ranges.parts[i]].next = rd->announced.of[rd->ranges.parts[i]].count;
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
    if (run == 1 && rd->row_samples > 0)
        err = room_make(rd, arena);
    if (err != TIDE_OK)
        return err;
    err = parts_read(rd, first, run,
                     rd->announced_end > first + run ? rd->announced_end - first - run : 0, mint_ms,
                     maxt_ms, kept);
    if (err != TIDE_OK)
        return err;
    rd->next = rd->read_first = first;
    rd->read_end = first + run;
    rd->mint_ms = mint_ms;
    rd->maxt_ms = maxt_ms;
    samples = run_samples(rd); /* The next series may need all. */
    rd->row_samples = (size_t)(samples / run) + 1;
    return charge_held(rd);
}

/* Makes the series first … first+count-1 the next ones to hand out. Clears *kept like part_read().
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
    rd->again = false;
    rd->reads_all = true;
    rd->read_end = 0;
    rd->row_samples = 0; /* Series have far more samples now. */
    parts_end(rd);
    return tide_query_count_samples(rd->limits, 0 - counted);
}

/* Puts the next series together. Clears *kept like part_read(). */
static enum tide_err run_take(struct reader *rd, size_t first, struct tide_batch *batch, bool *kept)
{
    enum tide_err err = TIDE_OK;

    if (!*kept || tide__merge_memo_bytes(rd->memo) > kept_bytes_max(rd->limits)) {
        tide__merge_memo_forget(rd->memo);
        *kept = false;
    }
    for (size_t i = 0; err == TIDE_OK && !rd->again && i < batch->count; i++)
        err = series_read(rd, first + i, batch->arena, &batch->series[i]);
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
    /* The caller says how far it will read with the first read of a row. The row ends when it reads
     * another series than the next one. */
    if (ahead > 0 || first >= rd->announced_end || first != rd->next)
        rd->announced_end = first + count + ahead;
    rd->ends = batch->ends;
    err = run_of(rd, first, count, mint_ms, maxt_ms, batch->arena, &kept);
    if (err == TIDE_OK)
        err = run_take(rd, first, batch, &kept);
    if (err == TIDE_OK && rd->again) {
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
    enum tide_err err = tide_query_check(merge->limits);

    TIDE_ASSERT(first <= set->count && count <= set->count - first);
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
