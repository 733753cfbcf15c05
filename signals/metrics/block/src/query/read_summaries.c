/* Reads a series through its summary. summary_private.h says what a summary has.
 *
 * The caller names the windows of its query. The start and the end of a window are its edges. All
 * edges together divide the series into runs, and the samples of one run are in exactly the same
 * windows. So no window can tell the inner samples of a run apart, and they may be replaced by
 * their number and by one result: their minimum, maximum or sum.
 *
 *   samples        a b c d e f | g h i j k | l m n      (| is an edge)
 *   for a rate     a         f | g       k | l   n
 *   for a maximum  a         * |         * |     *      (* has the maximum of its run)
 *
 * The result of a read is such points. Each has the time of a sample, and stands for it and for the
 * samples that were omitted before it (struct tide_series_samples).
 *
 * The reader passes over the slices once, and alternates between two steps:
 *
 *   1. slices_skip() takes the slices up to the next one that must be decoded from the summary.
 *   2. slice_decode() reads the chunks of that slice, and divides them at the edges.
 *
 * decoded_find() chooses these slices. One must be decoded if it has an edge, or the sample next to
 * an edge, or a flag that matters to the query. All samples of a flagged slice are kept. The ends
 * of a decoded chunk are kept too, which only divides a run further. A series without edges and
 * flags needs no chunk at all, because the summary has its first and its last sample.
 *
 * A summary and its chunks come from a disk. If they disagree, the read fails as corrupt. */
#include "summary_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Decoded columns that are kept: neighbouring series often have the same ones at both edges. */
#define KEPT_COLUMNS 2u
/* With edges in more slices, one round of requests for each takes longer than reading all pages. */
#define AHEAD_SLICES_MAX 2u
/* Series do not share the work for an edge here, which takes as long as reading this many samples.
 */
#define EDGE_SAMPLES 16u
/* Points are charged to the query only once they are complete. So a series with more samples in
 * slices with flags is read in full, which checks the limits on memory and time first. */
#define FLAGGED_SAMPLES_MAX (1u << 17)

struct point {
    int64_t time_ms;
    double value;
    uint32_t weight;
};

struct tide__summary_reader {
    const struct tide__block_set *set;
    uint64_t *used_bytes;
    int64_t slice_ms, mint_ms, maxt_ms;
    enum tide__summary_column column; /* TIDE__SUMMARY_COLUMNS: the caller needs none. */
    uint32_t decoded_flags;           /* Slices with these flags are decoded. */
    bool needs_starts;
    size_t slices;      /* How many slices the time range has, */
    size_t edge_slices; /* and how many of them have an edge. */
    struct tide__summary_cursor cursor;
    struct tide__pins pins;
    size_t ahead_end; /* All pages of the set's series before this one were prefetched. */
    struct kept_column {
        uint32_t ref; /* 0 if the entry is free. */
        int64_t *times_ms;
    } kept[KEPT_COLUMNS];
    size_t next_kept;

    /* The following fields belong to the current series. */
    const struct tide__series_summary *summary;
    struct tide_diag *diag;
    int64_t from_ms;     /* The start of the slice that is being decoded. */
    bool is_at_edge;     /* That slice is decoded for an edge, as it will be for the next series. */
    bool reduces;        /* Skipped samples are replaced by the result for the column. */
    const int64_t *edge; /* The first edge that is not before the last sample so far. */
    struct point *points;
    size_t count, capacity;
    uint32_t skipped; /* Samples since the last point, */
    double result;    /* and their minimum, maximum or sum. */

    /* An edge lies between its time and the next millisecond. They rise, and end with INT64_MAX. */
    size_t edge_count;
    int64_t edges_ms[];
};

/* ---- Points ---- */

/* Makes room for this many calls of keep(). */
static enum tide_err reserve(struct tide__summary_reader *r, size_t calls)
{
    const size_t count = r->count + calls;

    return count <= r->capacity
               ? TIDE_OK
               : tide_mem_grow((void **)&r->points, &r->capacity, count, sizeof(*r->points));
}

/* Omits some samples, whose minimum, maximum or sum is `result`. */
static void skip(struct tide__summary_reader *r, uint32_t samples, double result)
{
    if (r->reduces && samples > 0)
        r->result = r->skipped == 0
                        ? result
                        : tide__summary_reduce(r->column, (double[]){r->result, result}, 2);
    r->skipped += samples;
}

/* Adds a point for a sample and for those that were omitted before it. */
static void keep(struct tide__summary_reader *r, int64_t time_ms, double value)
{
    TIDE_ASSERT_SLOW(r->count < r->capacity); /* The caller has called reserve(). */
    skip(r, 1, value);
    r->points[r->count++] = (struct point){time_ms, r->reduces ? r->result : value, r->skipped};
    r->skipped = 0;
}

/* Takes slices without an edge from the summary. They may begin or end the series. */
static enum tide_err slices_skip(struct tide__summary_reader *r, uint32_t samples, double result,
                                 bool begins, bool ends)
{
    const struct tide__series_summary *s = r->summary;
    const enum tide_err err = reserve(r, 2);

    /* Parsing has checked that the first and the last slice have samples. */
    TIDE_ASSERT(samples >= (uint32_t)begins + ends);
    if (err != TIDE_OK)
        return err;
    if (r->column == TIDE__SUMMARY_SUM)
        result -= (begins ? s->first : 0) + (ends ? s->last : 0);
    if (begins)
        keep(r, s->first_ms, s->first);
    skip(r, samples - begins - ends, result);
    if (ends)
        keep(r, s->last_ms, s->last);
    return TIDE_OK;
}

/* ---- Chunks ---- */

/* Gives access to the samples of a chunk. */
struct view {
    const struct tide__chunk *chunk;
    const struct tide__column *column;
    const int64_t *times_ms; /* NULL: the column is regular, or only its ends are needed. */
    const double *values;    /* NULL: the chunk has random access. */
};

static enum tide_err times_decode(struct tide__summary_reader *r, uint32_t ref, struct view *v)
{
    struct kept_column *kept = r->kept;

    while (kept < r->kept + KEPT_COLUMNS && kept->ref != ref)
        kept++;
    if (kept == r->kept + KEPT_COLUMNS) {
        kept = &r->kept[r->next_kept++ % KEPT_COLUMNS];
        if (kept->times_ms == NULL)
            kept->times_ms = tide_mem_alloc(TIDE_VALUES_MAX * sizeof(*kept->times_ms));
        if (kept->times_ms == NULL)
            return TIDE_ERR_NO_MEMORY;
        tide__column_decode(v->column, kept->times_ms);
        kept->ref = ref;
        *r->used_bytes += v->column->len;
    }
    v->times_ms = kept->times_ms;
    return TIDE_OK;
}

static int64_t time_at(const struct view *v, uint32_t i)
{
    if (v->times_ms != NULL)
        return v->times_ms[i];
    return i + 1 == v->column->count
               ? v->column->max_ms
               : (int64_t)((uint64_t)v->column->min_ms + i * v->column->step_ms);
}

/* Returns how many samples are not later than a time. The first one is not. */
static uint32_t samples_until(const struct view *v, int64_t at_ms)
{
    if (at_ms >= v->column->max_ms)
        return v->column->count;
    if (v->times_ms != NULL)
        return (uint32_t)tide_search_times(v->times_ms, v->column->count, at_ms + 1);
    return (uint32_t)(((uint64_t)at_ms - (uint64_t)v->column->min_ms) / v->column->step_ms + 1);
}

static void sample_keep(struct tide__summary_reader *r, const struct view *v, uint32_t i)
{
    double value;

    if (v->values != NULL)
        value = v->values[i];
    else
        tide__random_access_pick(v->chunk, &(struct tide_value_picks){&i, 1, 0}, &value);
    keep(r, time_at(v, i), value);
}

/* Takes the samples from low to high - 1, between which there is no edge. */
static enum tide_err run_take(struct tide__summary_reader *r, const struct view *v, uint32_t low,
                              uint32_t high, bool keeps_all)
{
    const uint32_t last = high - 1;
    const enum tide_err err = reserve(r, keeps_all ? high - low : 2);

    if (err != TIDE_OK)
        return err;
    if (keeps_all || high - low <= 2) {
        while (low < high)
            sample_keep(r, v, low++);
        return TIDE_OK;
    }
    /* The first point of a read shows the merge from when on other samples overlap these. */
    if (!r->reduces || r->count == 0)
        sample_keep(r, v, low++);
    TIDE_ASSERT(!r->reduces || v->values != NULL);
    skip(r, last - low,
         r->reduces ? tide__summary_reduce(r->column, v->values + low, last - low) : 0);
    sample_keep(r, v, last);
    return TIDE_OK;
}

static enum tide_err chunk_take(struct tide__summary_reader *r, struct view v, uint32_t ref,
                                bool keeps_all)
{
    double values[TIDE_VALUES_MAX];
    size_t used;
    enum tide_err err = TIDE_OK;

    if (v.column->max_ms < r->mint_ms || v.column->min_ms > r->maxt_ms)
        return TIDE_OK;
    *r->used_bytes += v.chunk->bytes.len;
    if (ref != 0 && (keeps_all || *r->edge < v.column->max_ms))
        err = times_decode(r, ref, &v);
    if (err == TIDE_OK && (keeps_all || r->reduces || !v.chunk->is_random_access)) {
        err = tide__floats_decode(v.chunk, (uint64_t *)(void *)values, &used);
        v.values = values;
    }
    for (uint32_t low = 0, high; err == TIDE_OK && low < v.chunk->count; low = high) {
        const int64_t first_ms = time_at(&v, low);

        while (*r->edge < first_ms)
            r->edge++;
        high = samples_until(&v, *r->edge);
        if (first_ms >= r->mint_ms && first_ms <= r->maxt_ms)
            err = run_take(r, &v, low, high, keeps_all);
    }
    return err;
}

/* ---- Slices ---- */

static enum tide_err mismatch(const struct tide__summary_reader *r)
{
    tide_diag_set(r->diag, "block: the summary of series %u does not match its samples",
                  r->summary->series);
    return TIDE_ERR_CORRUPT;
}

/* Implements tide__pins.missed for a remote block. */
static enum tide_err read_ahead(void *context, struct tide_diag *diag)
{
    struct tide__summary_reader *r = context;
    const struct tide_series_prefetch slice = {.mint_ms = r->from_ms,
                                               .maxt_ms = r->from_ms + r->slice_ms - 1},
                                      all = {.mint_ms = r->mint_ms, .maxt_ms = r->maxt_ms};
    const size_t position = r->cursor.position;
    size_t count = r->set->base.count - position;
    enum tide_err err;

    if (position < r->ahead_end)
        return TIDE_OK;
    if (r->is_at_edge && r->edge_slices <= AHEAD_SLICES_MAX)
        return tide__set_prefetch(r->set, position, &count, slice, diag);
    err = tide__set_prefetch(r->set, position, &count, all, diag);
    r->ahead_end = position + count;
    return err;
}

static enum tide_err view_of(struct tide__summary_reader *r, const struct tide__page *page,
                             uint32_t chunk, struct view *v)
{
    *v = (struct view){.chunk = &page->chunks[chunk]};
    if ((v->chunk->kind & ~TIDE__CHUNK_STARTS) != TIDE__CHUNK_FLOATS)
        return mismatch(r);
    v->column = &page->columns[v->chunk->column];
    return v->column->ref == 0 ? TIDE_OK
                               : tide__pins_column(&r->pins, v->column, &v->column, r->diag);
}

/* Iterates over the chunks of the current series from r->from_ms on. */
struct chunk_iterator {
    size_t next_page;
    const struct tide__page *page;
    uint32_t next, end;
};

static enum tide_err chunks_begin(struct tide__summary_reader *r, int64_t from_ms, bool is_at_edge,
                                  struct chunk_iterator *it)
{
    const struct tide__table_cursor *table = &r->pins.samples;
    enum tide_err err = TIDE_OK;
    size_t high;

    r->from_ms = from_ms;
    r->is_at_edge = is_at_edge;
    *it = (struct chunk_iterator){.page = NULL};
    if (!tide__pins_are_at(&r->pins, r->summary->series))
        err = tide__pins_seek(&r->pins, r->summary->series, r->diag);
    high = err == TIDE_OK ? table->group_count : 0;
    TIDE_SEARCH(it->next_page, high, mid, table->group[mid].max_ms < from_ms);
    return err;
}

/* Moves the iterator to the first chunk of its page that begins at r->from_ms or later. This is a
 * binary search, of which each step may have to load a column of timestamps. */
static enum tide_err chunks_seek(struct tide__summary_reader *r, struct chunk_iterator *it)
{
    uint32_t high = it->end;

    while (it->next < high) {
        const uint32_t middle = it->next + (high - it->next) / 2;
        struct view v;
        const enum tide_err err = view_of(r, it->page, middle, &v);

        if (err != TIDE_OK)
            return err;
        if (v.column->min_ms < r->from_ms)
            it->next = middle + 1;
        else
            high = middle;
    }
    return TIDE_OK;
}

/* Moves the iterator to the next page of the series. */
static enum tide_err page_next(struct tide__summary_reader *r, struct chunk_iterator *it)
{
    const uint32_t index = r->summary->series - r->pins.first_series;
    const size_t at = it->next_page++;
    enum tide_err err;

    if (at >= r->pins.page_count)
        return mismatch(r);
    err = tide__pins_page(&r->pins, at, r->summary->series, r->diag);
    if (err != TIDE_OK)
        return err;
    it->page = r->pins.pages[at].page;
    it->next = it->page->first_chunks[index];
    it->end = it->page->first_chunks[index + 1];
    return r->pins.samples.group[at].min_ms < r->from_ms ? chunks_seek(r, it) : TIDE_OK;
}

/* Gets the next chunk, which the summary has promised. */
static enum tide_err chunk_next(struct tide__summary_reader *r, struct chunk_iterator *it,
                                struct view *v)
{
    while (it->next >= it->end) {
        const enum tide_err err = page_next(r, it);

        if (err != TIDE_OK)
            return err;
    }
    return view_of(r, it->page, it->next++, v);
}

/* Takes the slice that begins at from_ms from its chunks. */
static enum tide_err slice_decode(struct tide__summary_reader *r, int64_t from_ms,
                                  struct tide__slice_state state)
{
    const bool keeps_all = (state.flags & r->decoded_flags) != 0;
    struct chunk_iterator it;
    struct view v;
    enum tide_err err = chunks_begin(r, from_ms, !keeps_all, &it);

    for (uint32_t left = state.samples; err == TIDE_OK && left > 0;) {
        err = chunk_next(r, &it, &v);
        if (err != TIDE_OK)
            return err;
        if (v.chunk->count > left)
            return mismatch(r);
        left -= v.chunk->count;
        err = chunk_take(r, v, it.page->columns[v.chunk->column].ref, keeps_all);
    }
    return err;
}

/* Finds out whether the next edge lies before all samples of a slice, which has some. */
static enum tide_err edge_precedes(struct tide__summary_reader *r, int64_t from_ms, bool *out)
{
    struct chunk_iterator it;
    struct view v;
    enum tide_err err;

    *out = *r->edge < from_ms;
    if (*out || *r->edge >= from_ms + r->slice_ms)
        return TIDE_OK;
    err = chunks_begin(r, from_ms, true, &it);
    if (err == TIDE_OK)
        err = chunk_next(r, &it, &v);
    *out = err == TIDE_OK && *r->edge < v.column->min_ms;
    return err;
}

/* The decoded summary of the current series. */
struct slices {
    int64_t from_ms;
    uint32_t count;
    struct tide__slice_state states[TIDE__SUMMARY_SLICES_MAX];
    double results[TIDE__SUMMARY_SLICES_MAX]; /* The column, if the reader reduces. */
};

/* Returns the slice with a time: 0 before the series, and their count from its last sample on. */
static uint32_t slice_of(const struct tide__summary_reader *r, const struct slices *s,
                         int64_t at_ms)
{
    if (at_ms >= r->summary->last_ms)
        return s->count;
    return at_ms <= s->from_ms ? 0 : (uint32_t)((at_ms - s->from_ms) / r->slice_ms);
}

/* Gets the first slice from `first` on that has to be decoded, or their count. */
static enum tide_err decoded_find(struct tide__summary_reader *r, const struct slices *s,
                                  uint32_t first, uint32_t *out)
{
    const uint32_t at_edge = slice_of(r, s, *r->edge);
    uint32_t at = first;
    bool precedes = false;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(at_edge <= s->count);
    /* Without flags, nothing before the next edge has to be looked at. */
    if ((r->summary->all.flags & r->decoded_flags) == 0 && at_edge > at)
        at = at_edge;
    for (; at < s->count; at++) {
        const struct tide__slice_state state = s->states[at];

        if (state.samples > 0 && (at >= at_edge || (state.flags & r->decoded_flags) != 0))
            break;
    }
    if (at > first && at < s->count)
        err = edge_precedes(r, s->from_ms + at * r->slice_ms, &precedes);
    /* The sample before the edge is needed, too. It is in the last earlier slice with samples. */
    if (precedes) {
        do
            at--;
        while (at > first && s->states[at].samples == 0);
    }
    *out = at;
    return err;
}

/* Takes the slices from `first` to before `end` from the summary. The first one has samples. */
static enum tide_err range_skip(struct tide__summary_reader *r, const struct slices *s,
                                uint32_t first, uint32_t end)
{
    uint32_t samples = 0;
    double result = 0;

    /* An empty slice has the extremes of the one before it, which must be among these. */
    TIDE_ASSERT(s->states[first].samples > 0);
    for (size_t i = first; i < end; i++)
        samples += s->states[i].samples;
    if (r->reduces)
        result = tide__summary_reduce(r->column, s->results + first, end - first);
    return slices_skip(r, samples, result, first == 0, end == s->count);
}

/* Returns whether so many samples are in flagged slices that the summary should not be used. */
static bool has_many_flagged(const struct tide__summary_reader *r, const struct slices *s)
{
    uint32_t flagged = 0;

    if ((r->summary->all.flags & r->decoded_flags) == 0)
        return false;
    for (size_t i = 0; i < s->count; i++)
        if ((s->states[i].flags & r->decoded_flags) != 0)
            flagged += s->states[i].samples;
    /* Beyond a quarter, reading all is faster, because series share its work on timestamps. */
    return flagged > r->summary->all.samples / 4 || flagged > FLAGGED_SAMPLES_MAX;
}

/* Takes the slices in the time range. Adds no points if reading all samples is faster. */
static enum tide_err slices_take(struct tide__summary_reader *r)
{
    const struct tide__series_summary *summary = r->summary;
    struct slices s;
    uint32_t at;
    enum tide_err err = TIDE_OK;

    s.count = summary->slices;
    s.from_ms = tide_floor_div(summary->first_ms, r->slice_ms) * r->slice_ms;
    if ((summary->last_ms - s.from_ms) / r->slice_ms + 1 != s.count)
        return mismatch(r);
    tide__summary_decode_states(summary, s.states);
    if (has_many_flagged(r, &s))
        return TIDE_OK;
    if (r->reduces)
        tide__summary_decode_column(summary, r->column, s.results);
    at = slice_of(r, &s, r->mint_ms - 1);
    while (err == TIDE_OK && at < s.count && s.from_ms + at * r->slice_ms <= r->maxt_ms) {
        uint32_t decoded;

        if (s.states[at].samples == 0) {
            at++;
            continue;
        }
        err = decoded_find(r, &s, at, &decoded);
        if (err == TIDE_OK && decoded > at)
            err = range_skip(r, &s, at, decoded);
        if (err == TIDE_OK && decoded < s.count)
            err = slice_decode(r, s.from_ms + decoded * r->slice_ms, s.states[decoded]);
        at = decoded + 1;
    }
    return err;
}

/* ---- Series ---- */

static enum tide_err points_copy(const struct tide__summary_reader *r, struct tide_arena *arena,
                                 struct tide_series_samples *out)
{
    const size_t count = r->count;
    int64_t *times_ms = tide_arena_alloc(arena, count * sizeof(*times_ms));
    double *values = tide_arena_alloc(arena, count * sizeof(*values));
    uint32_t *weights = tide_arena_alloc(arena, count * sizeof(*weights));
    uint32_t omitted = 0;

    if (times_ms == NULL || values == NULL || weights == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        times_ms[i] = r->points[i].time_ms;
        values[i] = r->points[i].value;
        weights[i] = r->points[i].weight;
        omitted += weights[i] - 1;
        if (i > 0 && times_ms[i] <= times_ms[i - 1])
            return mismatch(r);
    }
    if (omitted > 0)
        *out = (struct tide_series_samples){
            .times_ms = times_ms,
            .values = values,
            .count = count,
            .weights = weights,
            .omitted = omitted,
            .no_nan = (r->summary->all.flags & TIDE__SLICE_UNORDERED) == 0};
    return TIDE_OK;
}

/* Returns whether the samples that a summary spares outweigh the work for the edges. */
static bool is_worthwhile(const struct tide__summary_reader *r,
                          const struct tide__series_summary *s)
{
    const uint64_t spared = (uint64_t)(s->all.samples / s->slices) * (r->slices - r->edge_slices);

    /* A few edges cost less than finding the chunks of the other slices. */
    return r->edge_count <= r->slices || spared >= EDGE_SAMPLES * (uint64_t)r->edge_count;
}

enum tide_err tide__summary_read(struct tide__summary_reader *r, size_t position, uint32_t series,
                                 struct tide_arena *arena, struct tide_series_samples *out,
                                 struct tide_diag *diag)
{
    const struct tide__series_summary *s;
    enum tide_err err;

    TIDE_ASSERT(position < r->set->base.count);
    r->cursor.position = position;
    err = tide__summary_find(&r->cursor, series, &s, diag);
    if (err != TIDE_OK || s == NULL || (s->has_starts && r->needs_starts) ||
        s->last_ms < r->mint_ms || s->first_ms > r->maxt_ms || !is_worthwhile(r, s))
        return err;
    /* A series without extremes rises, so they are at the ends of runs. */
    r->reduces = r->column < TIDE__SUMMARY_COLUMNS && s->columns[r->column].len > 0;
    if (r->column == TIDE__SUMMARY_SUM && !r->reduces)
        return TIDE_OK;
    TIDE_ASSERT(s->series == series);
    r->summary = s;
    r->diag = diag;
    r->count = r->skipped = 0;
    r->edge = r->edges_ms + tide_search_times(r->edges_ms, r->edge_count, s->first_ms);
    if (*r->edge >= s->last_ms && (s->all.flags & r->decoded_flags) == 0)
        err = slices_skip(r, s->all.samples, r->reduces ? s->totals[r->column] : 0, true, true);
    else
        err = slices_take(r);
    return err == TIDE_OK && r->count > 0 ? points_copy(r, arena, out) : err;
}

/* ---- The reader ---- */

/* Some times, which do not decrease. */
struct times {
    const int64_t *next, *end;
};

static struct times times_between(const int64_t *times_ms, size_t count, int64_t from_ms,
                                  int64_t to_ms)
{
    return (struct times){times_ms + tide_search_steps(times_ms, count, from_ms),
                          times_ms + tide_search_steps(times_ms, count, to_ms)};
}

/* Merges the edges of the windows and of the time range. Returns false if most slices have one. */
static bool edges_merge(struct tide__summary_reader *r, struct times a, struct times b)
{
    const struct tide_block_info *info = &r->set->block->info;
    int64_t slice_end_ms = INT64_MIN;

    r->slices = (size_t)((r->maxt_ms - r->mint_ms) / r->slice_ms + 1);
    if (r->mint_ms > info->min_ms)
        r->edges_ms[r->edge_count++] = r->mint_ms - 1;
    while (a.next < a.end || b.next < b.end)
        r->edges_ms[r->edge_count++] =
            b.next == b.end || (a.next < a.end && *a.next < *b.next) ? *a.next++ : *b.next++;
    if (r->maxt_ms < info->max_ms)
        r->edges_ms[r->edge_count++] = r->maxt_ms;
    r->edges_ms[r->edge_count] = INT64_MAX;
    for (size_t i = 0; i < r->edge_count; i++) {
        if (r->edges_ms[i] < slice_end_ms)
            continue;
        slice_end_ms = (tide_floor_div(r->edges_ms[i], r->slice_ms) + 1) * r->slice_ms;
        r->edge_slices++;
    }
    return 2 * r->edge_slices <= r->slices;
}

enum tide_err tide__summary_reader_new(const struct tide__block_set *set,
                                       const struct tide_window_edges *edges, int64_t mint_ms,
                                       int64_t maxt_ms, uint64_t *used_bytes,
                                       struct tide__summary_reader **out)
{
    struct tide_block *block = set->block;
    struct tide__summary_reader *r;
    struct times starts, ends;

    *out = NULL;
    mint_ms = tide_max_i64(tide_max_i64(mint_ms, block->info.min_ms), -TIDE__SUMMARY_TIME_MS_MAX);
    maxt_ms = tide_min_i64(tide_min_i64(maxt_ms, block->info.max_ms), TIDE__SUMMARY_TIME_MS_MAX);
    if (block->summaries == NULL || edges->summary == TIDE_WINDOW_SAMPLES || mint_ms > maxt_ms ||
        maxt_ms - mint_ms < block->info.slice_ms ||
        block->info.slice_ms > TIDE__SUMMARY_TIME_MS_MAX)
        return TIDE_OK;
    TIDE_ASSERT(block->info.slice_ms > 0); /* Opening the block has checked it. */
    starts = times_between(edges->start_ms, edges->count, mint_ms, maxt_ms);
    ends = times_between(edges->end_ms, edges->count, mint_ms, maxt_ms);
    r = tide_mem_new(sizeof(*r) +
                     (size_t)((starts.end - starts.next) + (ends.end - ends.next) + 3) *
                         sizeof(*r->edges_ms));
    if (r == NULL)
        return TIDE_ERR_NO_MEMORY;
    r->set = set;
    r->used_bytes = used_bytes;
    r->slice_ms = block->info.slice_ms;
    r->mint_ms = mint_ms;
    r->maxt_ms = maxt_ms;
    if (!edges_merge(r, starts, ends)) {
        tide_mem_free(r);
        return TIDE_OK;
    }
    r->column = tide__summary_column_for(edges->summary);
    r->needs_starts = edges->summary == TIDE_WINDOW_RESETS_AND_STARTS;
    r->decoded_flags = TIDE__SLICE_UNORDERED;
    if (r->needs_starts || edges->summary == TIDE_WINDOW_RESETS)
        r->decoded_flags |= TIDE__SLICE_FALLS;
    r->cursor.table = (struct tide__table_cursor){.block = block, .root = block->summaries};
    tide__pins_init(&r->pins, block);
    r->pins.set_id = set->id;
    r->pins.is_lazy = true;
    /* The pages that are needed are not adjacent, so a disk gains nothing from read-ahead. */
    if (tide_block_is_remote(block)) {
        r->cursor.set = set;
        r->pins.missed = read_ahead;
        r->pins.context = r;
    }
    *out = r;
    return TIDE_OK;
}

enum tide_err tide__summary_reader_prefetch(const struct tide__summary_reader *r, size_t first,
                                            size_t *count, struct tide_prefetch_buffer *buffer)
{
    struct tide_series_prefetch prefetch = {
        .mint_ms = r->mint_ms, .maxt_ms = r->maxt_ms, .buffer = buffer};
    int64_t slice_end_ms = INT64_MIN;
    enum tide_err err = tide__summaries_prefetch(r->set, first, count, buffer, NULL);

    if (err == TIDE_OK && r->edge_slices > AHEAD_SLICES_MAX)
        return tide__set_prefetch(r->set, first, count, prefetch, NULL);
    for (size_t i = 0; err == TIDE_OK && i < r->edge_count; i++) {
        const int64_t slice = tide_floor_div(r->edges_ms[i], r->slice_ms);

        if (r->edges_ms[i] < slice_end_ms)
            continue;
        slice_end_ms = (slice + 1) * r->slice_ms;
        /* The samples next to the edge may be in the slices beside its own. */
        prefetch.mint_ms = (slice - 1) * r->slice_ms;
        prefetch.maxt_ms = slice_end_ms + r->slice_ms - 1;
        err = tide__set_prefetch(r->set, first, count, prefetch, NULL);
    }
    return err;
}

void tide__summary_reader_free(struct tide__summary_reader *r)
{
    if (r == NULL)
        return;
    tide__summary_cursor_release(&r->cursor);
    tide__pins_deinit(&r->pins);
    for (size_t i = 0; i < KEPT_COLUMNS; i++)
        tide_mem_free(r->kept[i].times_ms);
    tide_mem_free(r->points);
    tide_mem_free(r);
}

uint64_t tide__summary_reader_bytes(const struct tide__summary_reader *r)
{
    if (r == NULL)
        return 0;
    return r->pins.bytes + r->capacity * sizeof(*r->points) + r->edge_count * sizeof(*r->edges_ms) +
           (r->cursor.page == NULL ? 0 : r->cursor.page->base.memory_bytes);
}
