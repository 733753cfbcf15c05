/* Reads the samples of many series, a slice at a time under the lock. Each slice takes several
 * passes, so that cache misses of many series overlap: records; first segments and chunk headers;
 * the plan (which rows of which chunks); the remaining segments; decoding. */
#include "read_private.h"
#include "reader_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Number of row ranges that are prefetched at a time. */
#define PREFETCH_RANGES ((size_t)16)
/* Slots that may hold an entry, beginning at its hash. */
#define SHARED_PROBES 8u
/* If a read spans more than 1/WALK_PART of a partition and has at least WALK_SERIES_MIN series,
 * their chains of chunks are walked first. */
#define WALK_PART 4
#define WALK_SERIES_MIN 4u
/* At most this fraction of the query's memory limit. */
#define KEPT_TIMES_PART 16

/* ---- Decode ---- */

static struct tide_slice stream_of(struct tide__reader *rd, const struct tide__read_plan *plan,
                                   const struct tide__chunk_slice *piece)
{
    if (piece->stream != NULL)
        return (struct tide_slice){piece->stream, piece->bytes};
    return (struct tide_slice){
        rd->scratch.bytes, tide_chunk_copy(&rd->head->segments, &plan->r->open, rd->scratch.bytes,
                                           sizeof(rd->scratch.bytes) - TIDE_CHUNK_PAD)};
}

static enum tide_err decode_rows(struct tide__reader *rd, const struct tide__read_plan *plan,
                                 const struct tide__chunk_slice *piece, double *values)
{
    return tide__decode_values(stream_of(rd, plan, piece), piece->packed, piece->skip, piece->count,
                               rd->scratch.values, values);
}

/* Decodes a timed chunk, and keeps the samples in the time range. */
static enum tide_err decode_timed(struct tide__reader *rd, struct tide_slice stream, size_t count,
                                  int64_t start_ms, int64_t *times, double *values, size_t *n)
{
    struct tide__scratch *s = &rd->scratch;
    size_t low = 0;
    enum tide_err err = tide_chunk_decode_timed(stream, count, start_ms, s->times, s->values);

    if (err != TIDE_OK)
        return err;
    while (low < count && s->times[low] < rd->mint_ms)
        low++;
    while (count > low && s->times[count - 1] > rd->maxt_ms)
        count--;
    memcpy(times, s->times + low, (count - low) * sizeof(*times));
    memcpy(values, s->values + low, (count - low) * sizeof(*values));
    *n += count - low;
    return TIDE_OK;
}

static void fill_times(const struct tide__column *column, uint32_t low, uint32_t high,
                       int64_t *times)
{
    const uint32_t *offsets = column->offsets;
    int64_t start_ms = column->start_ms, step_ms = column->step;

    if (offsets != NULL) {
        for (uint32_t row = low; row < high; row++)
            *times++ = start_ms + offsets[row];
        return;
    }
    start_ms += column->first + low * step_ms;
    for (uint32_t row = low; row < high; row++, start_ms += step_ms)
        *times++ = start_ms;
}

/* Prefetches the rows of upcoming ranges, and the columns of the ranges after those. They are
 * scattered in memory. */
static void prefetch_rows(const struct tide__reader *rd, const struct tide__read_range *ranges,
                          size_t count, size_t from)
{
    struct tide__column *const *items = rd->head->columns.items;
    size_t rows_end = from + 2 * PREFETCH_RANGES < count ? from + 2 * PREFETCH_RANGES : count;
    size_t end = from + 3 * PREFETCH_RANGES < count ? from + 3 * PREFETCH_RANGES : count;

    for (size_t i = from == 0 ? 0 : from + 2 * PREFETCH_RANGES; i < end; i++)
        __builtin_prefetch(items[ranges[i].column]);
    for (size_t i = from == 0 ? 0 : from + PREFETCH_RANGES; i < rows_end; i++) {
        const uint32_t *offsets = items[ranges[i].column]->offsets;

        for (uint32_t row = ranges[i].low; offsets != NULL && row < ranges[i].high; row += 16)
            __builtin_prefetch(offsets + row);
    }
}

/* Merges out-of-order samples into the n samples read so far. The arrays have room for them. */
static enum tide_err merge_ooo(struct tide__reader *rd, const struct tide__read_plan *plan,
                               int64_t *times, double *values, size_t *n)
{
    const struct tide__ooo *ooo = plan->ooo;
    struct tide__ooo_place place = tide__ooo_seek(ooo, rd->mint_ms);
    const struct tide_sample *sample;
    size_t capacity = plan->samples, count = 0, at, low, high;
    struct tide_sample *samples = tide_arena_alloc(rd->arena, capacity * sizeof(*samples));
    int64_t *ooo_times = tide_arena_alloc(rd->arena, capacity * sizeof(*ooo_times));
    double *ooo_values = tide_arena_alloc(rd->arena, capacity * sizeof(*ooo_values));
    enum tide_err err = TIDE_OK;

    if (samples == NULL || ooo_times == NULL || ooo_values == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__ooo_range(rd, ooo, &low, &high);
    for (size_t i = low; i < high && err == TIDE_OK; i++) {
        const struct tide__ooo_chunk *chunk = ooo->chunks[i];
        size_t got = 0;

        if (!tide__ooo_overlaps(rd, chunk))
            continue;
        err = decode_timed(rd, (struct tide_slice){chunk->data, chunk->bytes}, chunk->count,
                           chunk->start_ms, ooo_times, ooo_values, &got);
        for (size_t k = 0; k < got; k++) {
            samples[count].ts_ms = ooo_times[k];
            memcpy(&samples[count++].bits, &ooo_values[k], sizeof(uint64_t));
        }
    }
    if (err != TIDE_OK)
        return err;
    while ((sample = tide__ooo_next(ooo, &place)) != NULL && sample->ts_ms <= rd->maxt_ms)
        samples[count++] = *sample;
    tide__ooo_sort(samples, count);
    at = *n + count;
    TIDE_ASSERT(at <= capacity);
    for (size_t i = *n, k = count; k > 0;) { /* Merges in place, beginning at the end. */
        at--;
        if (i > 0 && times[i - 1] > samples[k - 1].ts_ms) {
            i--;
            times[at] = times[i];
            memcpy(&values[at], &values[i], sizeof(*values));
        } else {
            k--;
            times[at] = samples[k].ts_ms;
            memcpy(&values[at], &samples[k].bits, sizeof(*values));
        }
    }
    *n += count;
    return TIDE_OK;
}

/* Returns the edges for reading a chunk of histograms: see tide_histogram_read.edges. */
static const struct tide_window_edges *histogram_edges(const struct tide__reader *rd,
                                                       const struct tide__read_plan *plan,
                                                       int64_t first_ms, int64_t last_ms)
{
    if (plan->starts != NULL && tide__starts_next_change_ms(plan->starts, first_ms) <= last_ms)
        return NULL;
    return plan->samples == plan->histogram_samples ? rd->edges : NULL;
}

/* Decodes the histograms in the time range. Sets *n to their number. */
static enum tide_err decode_histograms(struct tide__reader *rd, const struct tide__read_plan *plan,
                                       int64_t *times, const struct tide_histogram **histograms,
                                       size_t *n)
{
    const struct tide__histograms *series = plan->histograms;

    for (size_t k = plan->histogram_low; k < plan->histogram_high; k++) {
        struct tide_histogram_read read = {.mint_ms = rd->mint_ms,
                                           .maxt_ms = rd->maxt_ms,
                                           .arena = rd->arena,
                                           .times_ms = times + *n,
                                           .histograms = histograms + *n};
        enum tide_err err;

        if (k == series->count) {
            const struct tide_histogram_chunk *open = &series->open;

            read.edges = histogram_edges(rd, plan, open->first_ms, open->last_ms);
            err = tide_histogram_chunk_read(tide_buf_view(&open->stream), open->count, &read);
        } else {
            const struct tide__histogram_chunk *chunk = series->chunks[k];

            read.edges = histogram_edges(rd, plan, chunk->first_ms, chunk->last_ms);
            err = tide_histogram_chunk_read(tide__histogram_stream(chunk), chunk->count, &read);
        }
        if (err != TIDE_OK)
            return err;
        *n += read.count;
    }
    return TIDE_OK;
}

/* Merges histograms into the n floats read so far. The arrays have room for them. */
static enum tide_err merge_histograms(struct tide__reader *rd, const struct tide__read_plan *plan,
                                      int64_t *times, double *values, size_t *n,
                                      const struct tide_histogram *const **out)
{
    size_t capacity = plan->samples, count = 0, at;
    const struct tide_histogram **merged =
        tide_arena_new_array(rd->arena, capacity, sizeof(struct tide_histogram *));
    const struct tide_histogram **histograms =
        tide_arena_alloc(rd->arena, plan->histogram_samples * sizeof(struct tide_histogram *));
    int64_t *histogram_times =
        tide_arena_alloc(rd->arena, plan->histogram_samples * sizeof(*histogram_times));
    enum tide_err err;

    if (merged == NULL || histograms == NULL || histogram_times == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = decode_histograms(rd, plan, histogram_times, histograms, &count);
    if (err != TIDE_OK || count == 0)
        return err;
    at = *n + count;
    TIDE_ASSERT(at <= capacity);
    for (size_t i = *n, k = count; k > 0;) { /* Merges in place, beginning at the end. */
        at--;
        if (i > 0 && times[i - 1] > histogram_times[k - 1]) {
            i--;
            times[at] = times[i];
            memcpy(&values[at], &values[i], sizeof(*values));
        } else {
            k--;
            times[at] = histogram_times[k];
            values[at] = 0;
            merged[at] = histograms[k];
        }
    }
    *n += count;
    *out = merged;
    return TIDE_OK;
}

static enum tide_err decode_own(struct tide__reader *rd, const struct tide__read_plan *plan,
                                int64_t *times, double *values, size_t *n)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t i = plan->piece_count; i-- > 0 && err == TIDE_OK;) {
        const struct tide__chunk_slice *piece = &rd->pieces[plan->piece + i];

        if (piece->column == TIDE__COLUMN_NONE) {
            err = decode_timed(rd, stream_of(rd, plan, piece), piece->count, piece->start_ms,
                               times + *n, values + *n, n);
        } else {
            err = decode_rows(rd, plan, piece, values + *n);
            fill_times(rd->head->columns.items[piece->column], piece->row,
                       (uint32_t)piece->row + piece->count, times + *n);
            *n += piece->count;
        }
    }
    return err == TIDE_OK && plan->ooo != NULL ? merge_ooo(rd, plan, times, values, n) : err;
}

/* Gets the timestamps of a series whose samples all follow columns. Series with the same rows get
 * the same array. */
static enum tide_err share_times(struct tide__reader *rd, const struct tide__read_plan *plan,
                                 size_t n, const int64_t **out)
{
    size_t count = 0;
    uint64_t hash = 0;
    /* Afterwards a slot where the array can be remembered. */
    struct tide__read_shared *shared = NULL;
    struct tide__read_range *ranges;
    int64_t *times;
    enum tide_err err;

    if (rd->range_capacity < plan->piece_count) {
        err = tide_mem_grow((void **)&rd->ranges, &rd->range_capacity, plan->piece_count,
                            sizeof(*rd->ranges));
        if (err != TIDE_OK)
            return err;
    }
    for (uint32_t i = plan->piece_count; i-- > 0;) {
        const struct tide__chunk_slice *piece = &rd->pieces[plan->piece + i];
        struct tide__read_range *before = count > 0 ? &rd->ranges[count - 1] : NULL;
        uint16_t high = (uint16_t)(piece->row + piece->count);

        if (before != NULL && before->column == piece->column && before->high == piece->row)
            before->high = high;
        else
            rd->ranges[count++] =
                (struct tide__read_range){.column = piece->column, .low = piece->row, .high = high};
    }
    for (size_t i = 0; i < count; i++)
        hash = (hash ^ (uint64_t)rd->ranges[i].column << 32 ^ (uint64_t)rd->ranges[i].low << 16 ^
                rd->ranges[i].high) *
               0x9e3779b97f4a7c15u;
    for (size_t i = 0; i < SHARED_PROBES; i++) {
        shared = &rd->shared[((hash >> 32) + i) % rd->shared_slots];
        if (shared->hash == hash && shared->range_count == count &&
            memcmp(shared->ranges, rd->ranges, count * sizeof(*ranges)) == 0) {
            *out = shared->times;
            return TIDE_OK;
        }
        if (shared->range_count == 0)
            break;
    }
    ranges = tide_arena_alloc(rd->times, count * sizeof(*ranges));
    times = tide_arena_alloc(rd->times, n * sizeof(*times));
    if (ranges == NULL || times == NULL)
        return TIDE_ERR_NO_MEMORY;
    n = 0;
    for (size_t i = 0; i < count; i++) {
        if (i % PREFETCH_RANGES == 0)
            prefetch_rows(rd, rd->ranges, count, i);
        ranges[i] = rd->ranges[i];
        fill_times(rd->head->columns.items[ranges[i].column], ranges[i].low, ranges[i].high,
                   times + n);
        n += (size_t)ranges[i].high - ranges[i].low;
    }
    if (shared->range_count > 0) /* The array that it evicts is about as long. */
        rd->evicted_bytes += n * sizeof(*times);
    *shared = (struct tide__read_shared){
        .hash = hash, .ranges = ranges, .range_count = count, .times = times};
    *out = times;
    return TIDE_OK;
}

/* Returns whether two series have the same rows of the same columns, as neighbours of a scrape
 * target usually do. */
static bool has_same_rows(const struct tide__reader *rd, const struct tide__read_plan *a,
                          const struct tide__read_plan *b)
{
    const struct tide__chunk_slice *x = &rd->pieces[a->piece], *y = &rd->pieces[b->piece];

    if (a->piece_count != b->piece_count)
        return false;
    for (uint32_t k = 0; k < a->piece_count; k++)
        if (x[k].column != y[k].column || x[k].row != y[k].row || x[k].count != y[k].count)
            return false;
    return true;
}

/* ---- Reading a slice ---- */

/* Looks up the records, and prefetches what planning will read. */
static void prepare(struct tide__reader *rd, const uint32_t *refs, size_t count)
{
    const struct tide_head *head = rd->head;

    for (size_t i = 0; i < count; i++) {
        const struct tide__record *r = tide__record(&head->records, refs[i]);

        rd->plans[i] = (struct tide__read_plan){.r = r};
        if (r != NULL)
            __builtin_prefetch(r);
    }
    for (size_t i = 0; i < count; i++) {
        const struct tide__record *r = rd->plans[i].r;
        const struct tide__slab *slab;

        if (r == NULL)
            continue;
        if (r->count == 0) { /* The series was removed in the meantime, or it has no floats. */
            if ((r->open.owner & TIDE__HISTOGRAMS) == 0)
                rd->plans[i].r = NULL;
            continue;
        }
        if (r->open.newest != 0)
            __builtin_prefetch(tide_segment_at(&head->segments, r->open.newest));
        if (r->sealed == 0 || tide__open_first_ms(head, r) <= rd->mint_ms)
            continue;
        slab = tide__slab_pool_slab(&head->slab_pool, r->sealed);
        if (slab->memory != NULL)
            __builtin_prefetch(tide__slab_chunk(slab->memory, r->sealed));
    }
}

/* Walks through the segments of all open chunks that will be decoded, one step of each at a time,
 * so that their cache misses overlap. */
static void prefetch_segments(const struct tide__reader *rd, size_t count)
{
    const struct tide_segments *pool = &rd->head->segments;
    uint32_t chains[TIDE_KNOB_MAX(head_read_slice_series)];
    size_t n = 0;

    for (size_t i = 0; i < count; i++) {
        const struct tide__read_plan *plan = &rd->plans[i];

        if (plan->piece_count > 0 && !plan->skips_values &&
            rd->pieces[plan->piece].stream == NULL && plan->r->open.newest != 0)
            chains[n++] = plan->r->open.newest;
    }
    while (n > 0) {
        size_t left = 0;

        for (size_t i = 0; i < n; i++) {
            uint32_t next = tide_segment_at(pool, chains[i])->next;

            if (next != 0) {
                __builtin_prefetch(tide_segment_at(pool, next));
                chains[left++] = next;
            }
        }
        n = left;
    }
}

static enum tide_err read_starts(struct tide__reader *rd, const struct tide__read_plan *plan,
                                 struct tide_series_samples *out)
{
    int64_t *starts = tide_arena_alloc(rd->arena, out->count * sizeof(*starts));

    if (starts == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (tide__starts_fill(plan->starts, out->times_ms, out->count, starts))
        out->starts_ms = starts;
    return TIDE_OK;
}

static enum tide_err decode_slice(struct tide__reader *rd, size_t count, size_t values_count,
                                  size_t times_count, struct tide_series_samples *out)
{
    double *values = tide_arena_alloc(rd->arena, values_count * sizeof(*values));
    int64_t *times = tide_arena_alloc(rd->arena, times_count * sizeof(*times));
    /* The last records with shared timestamps: those whose values are read, and the others. */
    size_t sharing[2] = {SIZE_MAX, SIZE_MAX};
    enum tide_err err = TIDE_OK;

    if (values == NULL || times == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct tide__read_plan *plan = &rd->plans[i];
        size_t n = 0;

        out[i] = (struct tide_series_samples){0};
        if (plan->samples == 0)
            continue;
        out[i].values = plan->skips_values ? NULL : values;
        if (plan->has_own_times) {
            out[i].times_ms = times;
            rd->gave_own_times = true;
            err = decode_own(rd, plan, times, values, &n);
            if (err == TIDE_OK && plan->histograms != NULL)
                err = merge_histograms(rd, plan, times, values, &n, &out[i].histograms);
            times += plan->samples;
        } else {
            const size_t like = sharing[plan->skips_values];

            n = plan->skips_values ? plan->samples : 0;
            for (uint32_t k = plan->piece_count; n < plan->samples && err == TIDE_OK;) {
                err = decode_rows(rd, plan, &rd->pieces[plan->piece + --k], values + n);
                n += rd->pieces[plan->piece + k].count;
            }
            if (err == TIDE_OK && like != SIZE_MAX && has_same_rows(rd, &rd->plans[like], plan))
                out[i].times_ms = out[like].times_ms;
            else if (err == TIDE_OK)
                err = share_times(rd, plan, n, &out[i].times_ms);
            sharing[plan->skips_values] = i;
        }
        out[i].count = n;
        if (plan->skips_values)
            continue;
        if (err == TIDE_OK && plan->starts != NULL)
            err = read_starts(rd, plan, &out[i]);
        values += plan->samples;
    }
    return err;
}

/* Forgets remembered columns and timestamps, because a new column may have the address of an old
 * one. */
static void begin_epoch(struct tide__reader *rd)
{
    rd->epoch = rd->head->epoch;
    rd->mint_ms = rd->wanted_mint_ms > rd->head->floor_ms ? rd->wanted_mint_ms : rd->head->floor_ms;
    memset(rd->windows, 0, sizeof(rd->windows));
    memset(rd->shared, 0, rd->shared_slots * sizeof(*rd->shared));
}

/* The columns that the planned series need. */
struct room {
    size_t values, times, starts; /* Numbers of samples. */
    uint64_t histogram_bytes;
};

/* Plans at least one of the count series, and sets *done to their number. The caller holds the
 * lock. */
static enum tide_err plan_slice(struct tide__reader *rd, const uint32_t *refs, size_t count,
                                size_t walk_count, struct room *room, size_t *done)
{
    size_t n = 0;
    enum tide_err err = TIDE_OK;

    *room = (struct room){0};
    *done = 0;
    if (count > tide_knobs.head_read_slice_series)
        count = tide_knobs.head_read_slice_series;
    if (rd->epoch != rd->head->epoch)
        begin_epoch(rd);
    if (walk_count > 0)
        err = tide__read_walk(rd, refs, walk_count);
    prepare(rd, refs, count);
    rd->piece_count = 0;
    while (n < count &&
           room->values + room->histogram_bytes / sizeof(double) <
               tide_knobs.head_read_slice_samples &&
           err == TIDE_OK) {
        struct tide__read_plan *plan = &rd->plans[n];

        plan->piece = (uint32_t)rd->piece_count;
        err = tide__read_plan(rd, refs[n], plan);
        room->values += plan->samples;
        room->times += plan->has_own_times ? plan->samples : 0;
        room->starts += plan->starts != NULL ? plan->samples : 0;
        room->histogram_bytes += plan->histogram_bytes;
        n++;
    }
    *done = n;
    return err;
}

/* Decodes the count series that have just been planned. */
static enum tide_err decode_planned(struct tide__reader *rd, size_t count, const struct room *room,
                                    struct tide_series_samples *out)
{
    const uint64_t bytes =
        (room->values + room->times + room->starts) * sizeof(double) + room->histogram_bytes;
    const enum tide_err err = tide_query_memory_charge(&rd->memory, bytes);

    if (err != TIDE_OK)
        return err;
    prefetch_segments(rd, count);
    return decode_slice(rd, count, room->values, room->times, out);
}

void tide__reader_set_range(struct tide__reader *rd, int64_t mint_ms, int64_t maxt_ms)
{
    const int64_t partition_ms = rd->head->options.partition_ms;

    if (rd->wanted_mint_ms == mint_ms && rd->maxt_ms == maxt_ms)
        return;
    rd->wanted_mint_ms = mint_ms;
    rd->maxt_ms = maxt_ms;
    rd->whole_max_ms = maxt_ms < INT64_MIN + partition_ms ? INT64_MIN : maxt_ms - partition_ms + 1;
    rd->epoch = 0;
    rd->walk_count = 0;
}

enum tide_err tide__read_stored_slice(struct tide__reader *rd,
                                      const struct tide__read_request *read, size_t *done)
{
    struct room room;
    enum tide_err err;

    tide__reader_set_range(rd, read->mint_ms, read->maxt_ms);
    err = plan_slice(rd, read->refs, read->count, read->walk_count, &room, done);
    return err == TIDE_OK ? decode_planned(rd, *done, &room, read->out) : err;
}

/* Returns whether it pays to walk the chains of so many series first. */
static bool is_worth_walking(const struct tide_head *head, size_t count, int64_t mint_ms,
                             int64_t maxt_ms)
{
    const int64_t long_ms = head->options.partition_ms / WALK_PART;

    return count >= WALK_SERIES_MIN && maxt_ms > INT64_MIN + long_ms && mint_ms < maxt_ms - long_ms;
}

enum tide_err tide__read_records(struct tide__reader *rd, const uint32_t *refs, size_t count,
                                 const bool *begins_series, struct tide_series_samples *out)
{
    const bool walks = is_worth_walking(rd->head, count, rd->wanted_mint_ms, rd->maxt_ms);
    bool has_values = false; /* An earlier record of the group has samples. */
    enum tide_err err = TIDE_OK;

    rd->walk_count = 0;
    for (size_t first = 0, done = 0; err == TIDE_OK && first < count; first += done) {
        struct room room;

        err = plan_slice(rd, refs + first, count - first, walks && first == 0 ? count : 0, &room,
                         &done);
        for (size_t i = 0; err == TIDE_OK && begins_series != NULL && i < done; i++) {
            struct tide__read_plan *plan = &rd->plans[i];

            has_values = has_values && !begins_series[first + i];
            plan->skips_values = has_values && !plan->has_own_times;
            room.values -= plan->skips_values ? plan->samples : 0;
            has_values = has_values || plan->samples > 0;
        }
        if (err == TIDE_OK)
            err = decode_planned(rd, done, &room, out + first);
    }
    return err;
}

/* Reads at least one of the series. *done is the number read. */
static enum tide_err read_slice(struct tide__reader *rd, const struct tide__view *view,
                                const struct tide__read_request *read,
                                struct tide_query_limits *limits, size_t *done)
{
    uint64_t total = 0;
    enum tide_err err;

    tide__head_lock_read(rd->head);
    if (tide__head_has_flushed(rd->head, view->flushes, read->mint_ms)) {
        TIDE_CODE_PROBE("read: a flush ends while a head is read");
        err = TIDE_ERR_UNAVAILABLE;
    } else {
        err = view->read_slice(rd, read, done);
    }
    tide__head_unlock(rd->head);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < *done; i++)
        total += read->out[i].count;
    return tide_query_count_samples(limits, total);
}

/* ---- Reading a batch ---- */

static void reader_free(void *kept)
{
    struct tide__reader *rd = kept;

    tide_query_memory_deinit(&rd->memory);
    if (rd->owns_times)
        tide_arena_free(rd->times);
    tide_mem_free(rd->pieces);
    tide_mem_free(rd->ranges);
    tide_mem_free(rd->links);
    tide_mem_free(rd);
}

/* Returns how many slots to use. Clearing all of them would take longer than to read some series.
 */
static uint32_t shared_slots(const struct tide_batch *batch)
{
    uint32_t slots = TIDE__READ_SHARED / 64;

    while (slots < TIDE__READ_SHARED && slots < 4 * (batch->count + batch->ahead))
        slots *= 2;
    return slots;
}

static enum tide_err reader_new(struct tide_head *head, struct tide_query_limits *limits,
                                const struct tide_batch *batch, struct tide__reader **out)
{
    /* Most of it is scratch memory, which need not be zeroed. */
    struct tide__reader *rd = tide_mem_alloc(sizeof(*rd));

    if (rd == NULL)
        return TIDE_ERR_NO_MEMORY;
    rd->head = head;
    rd->memory = (struct tide_query_memory){.limits = limits};
    rd->owns_times = batch->keeps;
    rd->times = batch->keeps ? tide_arena_new(0) : batch->arena;
    rd->evicted_bytes = 0;
    rd->gave_own_times = false;
    rd->wanted_mint_ms = INT64_MAX; /* No read has this range. */
    rd->maxt_ms = INT64_MIN;
    rd->epoch = 0; /* The head's epoch is never 0. */
    rd->shared_slots = shared_slots(batch);
    rd->pieces = NULL;
    rd->piece_count = rd->piece_capacity = 0;
    rd->ranges = NULL;
    rd->range_capacity = 0;
    rd->walk_count = rd->walk_at = 0;
    rd->links = NULL;
    rd->link_capacity = 0;
    if (rd->times == NULL) {
        tide_mem_free(rd);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = rd;
    return TIDE_OK;
}

static uint64_t kept_bytes(const struct tide_query_limits *limits)
{
    uint64_t part = limits == NULL ? 0 : limits->memory_bytes_max / KEPT_TIMES_PART;

    return part > 0 && part < tide_knobs.head_read_kept_times_bytes
               ? part
               : tide_knobs.head_read_kept_times_bytes;
}

/* Returns whether most of the kept timestamps can no longer be found. That happens when there are
 * more targets than slots, as in a flush, which reads one metric of all targets after another. */
static bool is_mostly_evicted(const struct tide__reader *rd)
{
    return rd->evicted_bytes > tide_knobs.head_read_evicted_bytes_min &&
           rd->evicted_bytes > tide_arena_bytes(rd->times) / 2;
}

/* Returns the reader that is kept with the batch, or a new one, which is kept if the caller wants
 * that. */
static enum tide_err reader_of(struct tide_head *head, struct tide_query_limits *limits,
                               struct tide_batch *batch, struct tide__reader **out)
{
    struct tide__reader *rd = batch->kept;
    enum tide_err err = TIDE_OK;

    if (rd != NULL && (batch->free_kept != reader_free || rd->head != head)) {
        tide_batch_end(batch);
        rd = NULL;
    }
    batch->times_kept = rd != NULL;
    if (rd == NULL)
        err = reader_new(head, limits, batch, &rd);
    if (err != TIDE_OK)
        return err;
    if (batch->keeps) {
        batch->kept = rd;
        batch->free_kept = reader_free;
        if (tide_arena_bytes(rd->times) > kept_bytes(limits) || is_mostly_evicted(rd)) {
            rd->evicted_bytes = 0;
            tide_arena_reset(rd->times);
            memset(rd->shared, 0, rd->shared_slots * sizeof(*rd->shared));
            batch->times_kept = false;
        }
    }
    rd->gave_own_times = false;
    rd->arena = batch->arena;
    rd->edges = batch->edges;
    *out = rd;
    return TIDE_OK;
}

enum tide_err tide__head_read(struct tide_head *head, const uint32_t *refs, size_t count,
                              int64_t mint_ms, int64_t maxt_ms, const struct tide__view *view,
                              struct tide_query_limits *limits, struct tide_batch *batch)
{
    struct tide__reader *rd;
    size_t done = 0;
    bool walks;
    enum tide_err err;

    tide_arena_reset(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (batch->series == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = reader_of(head, limits, batch, &rd);
    if (err != TIDE_OK)
        return err;
    rd->sealed_ms = view->sealed_ms;
    /* Walk the chains at the first of several reads, when it is known which series follow. */
    walks = (batch->ahead > 0 || rd->walk_at >= rd->walk_count) &&
            is_worth_walking(head, count + batch->ahead, mint_ms, maxt_ms);
    while (done < count && err == TIDE_OK && mint_ms <= maxt_ms) {
        const struct tide__read_request read = {.refs = refs + done,
                                                .count = count - done,
                                                .walk_count =
                                                    done == 0 && walks ? count + batch->ahead : 0,
                                                .mint_ms = mint_ms,
                                                .maxt_ms = maxt_ms,
                                                .out = batch->series + done};
        size_t n = 0;

        err = tide_query_check(limits);
        if (err == TIDE_OK)
            err = read_slice(rd, view, &read, limits, &n);
        done += n;
    }
    if (rd->gave_own_times)
        batch->times_kept = false;
    /* From now on, the owner of the batch's arena accounts for the columns. */
    if (err == TIDE_OK)
        err = tide_query_memory_hold(&rd->memory, rd->owns_times ? tide_arena_bytes(rd->times) : 0);
    if (!batch->keeps)
        reader_free(rd);
    return err;
}

enum tide_err tide__head_read_locked(struct tide_head *head, const uint32_t *refs, size_t count,
                                     int64_t maxt_ms, struct tide_batch *batch,
                                     struct tide_series_samples *out)
{
    struct tide__reader *rd;
    enum tide_err err;

    tide_arena_reset(batch->arena);
    batch->count = count;
    err = reader_of(head, NULL, batch, &rd);
    if (err != TIDE_OK)
        return err;
    tide__reader_set_range(rd, INT64_MIN, maxt_ms);
    err = tide__read_records(rd, refs, count, NULL, out);
    if (!batch->keeps)
        reader_free(rd);
    return err;
}

/* Adds the size of at least one of the count records, and sets *done to their number. The caller
 * holds the lock. */
static enum tide_err count_records(struct tide__reader *rd, const uint32_t *refs, size_t count,
                                   struct tide_read_size *size, size_t *done)
{
    struct room room;
    const enum tide_err err = plan_slice(rd, refs, count, 0, &room, done);

    size->samples += room.values;
    size->bytes += 2 * room.values * sizeof(double) + room.histogram_bytes;
    return err;
}

/* Does the same for series. Any sample of their replicas may be chosen. */
static enum tide_err count_series(struct tide__reader *rd, const uint32_t *refs, size_t count,
                                  struct tide_read_size *size, size_t *done)
{
    const struct tide__replica_table *table = rd->head->replicas;
    enum tide_err err = count_records(rd, refs, count, size, done);

    for (size_t i = 0, one; tide__replicas_total(table) > 0 && i < *done; i++)
        for (uint32_t ref = tide__first_replica(table, refs[i]); err == TIDE_OK && ref != 0;
             ref = tide__next_replica(table, ref))
            err = count_records(rd, &ref, 1, size, &one);
    return err;
}

enum tide_err tide__head_count(struct tide_head *head, const uint32_t *refs, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, uint64_t flushes,
                               struct tide_query_limits *limits, struct tide_read_size *size)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide__reader *rd = NULL;
    enum tide_err err =
        batch.arena == NULL ? TIDE_ERR_NO_MEMORY : reader_of(head, limits, &batch, &rd);

    if (err == TIDE_OK)
        tide__reader_set_range(rd, mint_ms, maxt_ms);
    for (size_t done = 0, n = 0; err == TIDE_OK && done < count && mint_ms <= maxt_ms; done += n) {
        err = tide_query_check(limits);
        if (err != TIDE_OK)
            break;
        tide__head_lock_read(head);
        err = tide__head_has_flushed(head, flushes, mint_ms)
                  ? TIDE_ERR_UNAVAILABLE
                  : count_series(rd, refs + done, count - done, size, &n);
        tide__head_unlock(head);
    }
    if (rd != NULL)
        reader_free(rd);
    tide_arena_free(batch.arena);
    return err;
}
