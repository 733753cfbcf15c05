/* Reads samples from a block: collects the chunks of a series in the pinned pages of its group, and
 * decodes them. When a page is not in the cache, those of the set's next series are read with it.
 */
#include "read_private.h"

#include "encoding/histograms_private.h"
#include "summary_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"

TIDE_COUNTER(needed_bytes, "tide_block_needed_bytes_total", "",
             "Encoded bytes of the values and timestamps that reads of blocks have used.");
TIDE_COUNTER(summarized_samples, "tide_block_summarized_samples_total", "",
             "Samples for which reads of blocks have returned a summary.");

/* Series whose numbers are looked up in one call. */
#define NUMBERS 128u
/* How far ahead the descriptions of chunks and columns are prefetched. */
#define PREFETCH_ITEMS 6
/* The limits of the query are checked after about this many chunks. */
#define CHECK_CHUNKS 512u
/* The timestamps that are kept between reads take at most this part of the query's memory limit. */
#define KEPT_TIMES_PART 16
/* If hardly any series share timestamps, only this much is kept, so that the memory stays in the
 * processor's cache. */
#define LONE_TIMES_BYTES (128u << 10)
/* Pages stay pinned between reads while a query uses less than its memory limit divided by this. */
#define KEPT_PAGES_PART 4
/* Smaller amounts are not charged, because that would take longer than reading them. */
#define CHARGE_BYTES_MIN (32u << 10)
/* A cursor reads this many chunks whatever their size. Shorter reads would decode the same chunks
 * repeatedly, and a merge would write them in fragments. */
#define FEW_CHUNKS 4u
/* Number of stored columns for which the part within the time range is remembered. */
#define BOUNDS 128u

struct bounds {
    uint32_t ref; /* 0 if the entry is free. */
    uint16_t low, high;
};

/* Kept with the caller's batch, if the caller wants that. */
struct reader {
    uint64_t set_id;
    struct tide_query_memory
        memory; /* For its own timestamps, and the columns of the current read. */
    struct tide_query_memory pins_memory;
    bool keeps;
    struct tide__times_memo times; /* In the reader's own arena, or in that of the batch. */
    size_t unchecked;              /* Chunks since the last check of the limits. */
    /* These depend on the time range, which is that of the pins. */
    struct tide__pins pins;
    struct bounds bounds[BOUNDS];
    size_t ahead_first, ahead_end;          /* The series of the set that were prefetched last. */
    bool knows_summaries;                   /* The next field is set. */
    struct tide__summary_reader *summaries; /* NULL if they are of no use. */

    /* The following fields belong to the current read. */
    struct tide__block_set *set;
    struct tide_arena *arena;
    struct tide_diag *diag;
    size_t position;    /* Index of the current series in the set. */
    uint64_t uncharged; /* Bytes of columns that are not charged yet. */
    uint64_t chunk_bytes, summarized;
    bool gave_own_times; /* Some series have timestamps that are freed after this read. */
    const struct tide_window_edges *window_edges; /* Says which samples are needed. NULL: all. */
    struct tide__decoded *decoded;
    int64_t *times_room; /* The caller's room for the next series. */
    size_t room_count;

    struct tide__chunk_ranges ranges; /* The samples to read of the current series, */
    unsigned kinds;                   /* and the kinds of their chunks, combined. */
};

/* ---- Sets ---- */

void tide__set_begin(struct tide__block_set *set, struct tide_block *block,
                     struct tide_query_limits *limits)
{
    static _Atomic uint64_t sets;

    set->id = atomic_fetch_add_explicit(&sets, 1, memory_order_relaxed);
    set->block = tide_block_ref(block);
    set->limits = limits;
}

/* ---- Read-ahead ---- */

void tide_block_set_read_in_turns(struct tide_series_set *set, size_t set_count)
{
    ((struct tide__block_set *)set)->sets_in_turns = set_count;
}

enum tide_err tide__set_prefetch(const struct tide__block_set *set, size_t first, size_t *count,
                                 struct tide_series_prefetch prefetch, struct tide_diag *diag)
{
    uint32_t *numbers;
    enum tide_err err;

    *count = *count < TIDE__PREFETCH_SERIES_MAX ? *count : TIDE__PREFETCH_SERIES_MAX;
    numbers = tide_mem_alloc(*count * sizeof(*numbers));
    if (numbers == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__set_numbers(set, first, *count, numbers);
    err = tide__samples_prefetch(set->block, numbers, count, prefetch,
                                 tide_page_prefetch_bytes(&set->block->file, set->sets_in_turns),
                                 diag);
    tide_mem_free(numbers);
    return err;
}

void tide__block_prefetch(struct tide_series_set *base, size_t first, size_t count,
                          struct tide_series_prefetch prefetch)
{
    const struct tide__block_set *set = (const struct tide__block_set *)base;
    const struct tide_waiter before = tide_waiter_set(tide_query_waiter(set->limits));
    struct tide__summary_reader *summaries = NULL;
    enum tide_err err = TIDE_OK;

    if (prefetch.edges != NULL)
        err = tide__summary_reader_new(set, prefetch.edges, prefetch.mint_ms, prefetch.maxt_ms,
                                       NULL, &summaries);
    for (size_t done = 0, taken; err == TIDE_OK && done < count; done += taken) {
        taken = count - done;
        err = summaries != NULL
                  ? tide__summary_reader_prefetch(summaries, first + done, &taken, prefetch.buffer)
                  : tide__set_prefetch(set, first + done, &taken, prefetch, NULL);
        if (prefetch.buffer == NULL) /* More would not stay in the page cache. */
            break;
    }
    tide__summary_reader_free(summaries);
    tide_waiter_set(before);
}

/* Implements tide__pins.missed. A page that is missing although it was prefetched is corrupt or has
 * been evicted, and another try would not help. */
static enum tide_err read_ahead(void *context, struct tide_diag *diag)
{
    struct reader *rd = context;
    const struct tide_series_prefetch prefetch = {.mint_ms = rd->pins.mint_ms,
                                                  .maxt_ms = rd->pins.maxt_ms};
    size_t count = rd->set->base.count - rd->position;
    enum tide_err err;

    if (rd->position >= rd->ahead_first && rd->position < rd->ahead_end)
        return TIDE_OK;
    err = tide__set_prefetch(rd->set, rd->position, &count, prefetch, diag);
    rd->ahead_first = rd->position;
    rd->ahead_end = rd->position + count;
    return err;
}

/* ---- Selecting samples of a series ---- */

/* Returns how many samples of a regular column are not later than a time. */
static uint16_t regular_until(const struct tide__column *column, int64_t at_ms)
{
    if (at_ms >= column->max_ms)
        return column->count;
    return (uint16_t)(((uint64_t)at_ms - (uint64_t)column->min_ms) / column->step_ms + 1);
}

/* Limits a chunk range to the samples within the time range. */
static void column_cut(struct reader *rd, const struct tide__column *column,
                       struct tide__chunk_range *range)
{
    const int64_t mint_ms = rd->pins.mint_ms, maxt_ms = rd->pins.maxt_ms;
    struct bounds *known =
        &rd->bounds[range->ref * UINT32_C(0x9e3779b1) / (UINT32_MAX / BOUNDS + 1)];
    int64_t times_ms[TIDE_VALUES_MAX];

    if (column->min_ms >= mint_ms && column->max_ms <= maxt_ms)
        return;
    if (column->min_ms > maxt_ms || column->max_ms < mint_ms) {
        range->high = 0;
    } else if (range->ref == 0) {
        range->low = column->min_ms >= mint_ms ? 0 : regular_until(column, mint_ms - 1);
        range->high = regular_until(column, maxt_ms);
    } else if (known->ref == range->ref) {
        range->low = known->low;
        range->high = known->high;
    } else {
        tide__column_decode(column, times_ms);
        range->low = (uint16_t)tide_search_times(times_ms, column->count, mint_ms);
        if (column->max_ms > maxt_ms)
            range->high = (uint16_t)tide_search_times(times_ms, column->count, maxt_ms + 1);
        *known = (struct bounds){range->ref, range->low, range->high};
    }
}

static enum tide_err ranges_grow(struct tide__chunk_ranges *ranges)
{
    const enum tide_err err = tide_mem_grow((void **)&ranges->taken, &ranges->taken_capacity,
                                            ranges->count + 1, sizeof(*ranges->taken));

    return err != TIDE_OK ? err
                          : tide_mem_grow((void **)&ranges->of, &ranges->capacity,
                                          ranges->count + 1, sizeof(*ranges->of));
}

/* Returns whether a column begins before the last range has ended. The room for the samples at the
 * edges of windows is computed from the first and the last range, so that must not happen. */
static bool overlaps_last(const struct tide__chunk_ranges *ranges,
                          const struct tide__column *column)
{
    const struct tide__column *last =
        ranges->count > 0 ? ranges->taken[ranges->count - 1].column : NULL;

    return last != NULL && column->min_ms <= last->max_ms;
}

static enum tide_err range_add(struct reader *rd, const struct tide__pinned *pinned,
                               const struct tide__chunk *chunk, size_t *samples)
{
    struct tide__chunk_ranges *ranges = &rd->ranges;
    const struct tide__column *column = NULL;
    struct tide__chunk_range *range;

    if ((ranges->count == ranges->capacity || ranges->count == ranges->taken_capacity) &&
        ranges_grow(ranges) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    range = &ranges->of[ranges->count];
    *range = (struct tide__chunk_range){.high = chunk->count};
    /* The timestamps of histograms are known only after decoding. */
    if ((chunk->kind & TIDE__CHUNK_HISTOGRAMS) == 0) {
        column = &pinned->page->columns[chunk->column];
        range->ref = column->ref;
        if (range->ref != 0) {
            const enum tide_err err = tide__pins_column(&rd->pins, column, &column, rd->diag);

            if (err != TIDE_OK)
                return err;
        }
        if (overlaps_last(ranges, column))
            return tide_diag_err(rd->diag, TIDE_ERR_CORRUPT,
                                 "block: the chunks of a series are not in the order of time");
        range->min_ms = column->min_ms;
        range->step_ms = column->step_ms;
        if (!pinned->whole)
            column_cut(rd, column, range);
        if (range->low >= range->high)
            return TIDE_OK;
    }
    __builtin_prefetch(chunk->bytes.ptr);
    __builtin_prefetch(chunk->bytes.ptr + 64);
    /* A query reads many pages in turn, more than the processor can follow by itself. */
    if (pinned->page->chunks + pinned->page->chunk_count - chunk > PREFETCH_ITEMS)
        __builtin_prefetch(chunk + PREFETCH_ITEMS);
    if (pinned->page->column_count - chunk->column > PREFETCH_ITEMS)
        __builtin_prefetch(&pinned->page->columns[chunk->column + PREFETCH_ITEMS]);
    ranges->taken[ranges->count++] = (struct tide__taken){column, chunk};
    rd->kinds |= chunk->kind;
    rd->chunk_bytes += chunk->bytes.len;
    *samples += tide__chunk_range_samples(range);
    return TIDE_OK;
}

/* Collects the chunk ranges of a series. *samples is the most samples that they may have. */
static enum tide_err ranges_of(struct reader *rd, uint32_t series, size_t *samples)
{
    enum tide_err err = TIDE_OK;

    rd->unchecked += rd->ranges.count + 1;
    if (rd->unchecked >= CHECK_CHUNKS) {
        err = tide_query_check(rd->memory.limits);
        rd->unchecked = 0;
    }
    rd->ranges.count = 0;
    rd->kinds = 0;
    *samples = 0;
    if (err == TIDE_OK && !tide__pins_are_at(&rd->pins, series))
        err = tide__pins_seek(&rd->pins, series, rd->diag);
    for (size_t i = 0; err == TIDE_OK && i < rd->pins.page_count; i++) {
        const struct tide__pinned *pinned = &rd->pins.pages[i];
        const uint32_t *first = &pinned->page->first_chunks[series - rd->pins.first_series];

        for (uint32_t k = first[0]; err == TIDE_OK && k < first[1]; k++)
            err = range_add(rd, pinned, &pinned->page->chunks[k], samples);
    }
    return err;
}

/* Returns the most memory that the samples of the collected ranges need. */
static uint64_t bytes_of(const struct reader *rd, size_t samples)
{
    uint64_t bytes = samples * 2 * sizeof(double);

    for (size_t i = 0; i < rd->ranges.count; i++) {
        const struct tide__chunk *chunk = rd->ranges.taken[i].chunk;
        struct tide_reader r = tide_reader(chunk->bytes);

        if ((chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0)
            bytes += tide__histograms_decoded_bytes(tide__histograms_get_encoded(&r, chunk->count));
    }
    return bytes;
}

/* ---- Timestamps ---- */

/* Gets the timestamps of a series. Series with the same rows of the same columns get the same
 * array. */
static enum tide_err times_share(struct reader *rd, size_t samples, const int64_t **out)
{
    struct tide__shared_times *shared;
    int64_t *times_ms = rd->times_room;
    bool lone;
    enum tide_err err = tide__times_find(&rd->times, &rd->ranges, true, &shared);

    if (err != TIDE_OK || shared->range_count > 0) {
        if (err == TIDE_OK)
            *out = shared->times_ms;
        return err;
    }
    lone = times_ms != NULL && samples <= rd->room_count && tide__times_are_unshared(&rd->times);
    if (!lone)
        times_ms = tide_arena_alloc(rd->times.arena, samples * sizeof(*times_ms));
    if (times_ms == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = times_ms;
    for (size_t i = 0; i < rd->ranges.count; i++) {
        tide__chunk_range_times(&rd->ranges, i, times_ms);
        times_ms += tide__chunk_range_samples(&rd->ranges.of[i]);
    }
    if (lone) {
        rd->gave_own_times = true;
        return TIDE_OK;
    }
    shared->times_ms = *out;
    return tide__times_keep(&rd->times, &rd->ranges, shared);
}

/* ---- Samples ---- */

/* Charges memory for the current read. At its end the charge is given back, because the owner of
 * the arena accounts for it. */
static enum tide_err charge(struct reader *rd, uint64_t bytes)
{
    bytes += rd->uncharged;
    rd->uncharged = bytes < CHARGE_BYTES_MIN ? bytes : 0;
    return bytes < CHARGE_BYTES_MIN ? TIDE_OK : tide_query_memory_charge(&rd->memory, bytes);
}

/* The columns of one series while they are filled. */
struct columns {
    double *values;
    int64_t *times_ms;                        /* NULL if the timestamps are shared. */
    const struct tide_histogram **histograms; /* NULL until the first histogram. */
    int64_t *starts_ms;                       /* NULL until the first start timestamp. */
    size_t room, count;
    bool no_nan;
};

/* Ends the addition of `count` samples of the decoded chunk, from index `low` on. */
static enum tide_err columns_advance(struct reader *rd, struct columns *c, size_t low, size_t count)
{
    const struct tide__decoded *d = rd->decoded;

    if (d->has_starts) {
        if (c->starts_ms == NULL)
            c->starts_ms = tide_arena_new_array(rd->arena, c->room, sizeof(*c->starts_ms));
        if (c->starts_ms == NULL)
            return TIDE_ERR_NO_MEMORY;
        memcpy(c->starts_ms + c->count, d->starts_ms + low, count * sizeof(*c->starts_ms));
    }
    c->no_nan = c->no_nan && d->no_nan;
    c->count += count;
    return TIDE_OK;
}

/* Adds the histograms of a chunk that are within the time range. */
static enum tide_err histograms_add(struct reader *rd, const struct tide__chunk *chunk,
                                    struct columns *c)
{
    struct tide_histogram_read read = {.mint_ms = rd->pins.mint_ms,
                                       .maxt_ms = rd->pins.maxt_ms,
                                       .edges = rd->window_edges,
                                       .arena = rd->arena};
    enum tide_err err;

    if (c->histograms == NULL)
        c->histograms = tide_arena_new_array(rd->arena, c->room, sizeof(struct tide_histogram *));
    if (c->histograms == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* series_decode() allocated it, because some chunk has histograms. */
    TIDE_ASSERT(c->times_ms != NULL);
    read.times_ms = c->times_ms + c->count;
    read.histograms = c->histograms + c->count;
    err = tide__chunk_read_histograms(chunk, &read, rd->decoded);
    if (err != TIDE_OK)
        return err;
    memset(c->values + c->count, 0, read.count * sizeof(*c->values));
    return columns_advance(rd, c, read.first, read.count);
}

static enum tide_err range_decode(struct reader *rd, size_t i, struct columns *c)
{
    const struct tide__chunk_range *range = &rd->ranges.of[i];
    const struct tide__taken *taken = &rd->ranges.taken[i];
    const bool whole = range->low == 0 && range->high == taken->chunk->count;
    uint64_t *to = (uint64_t *)(void *)(c->values + c->count); /* Values are copied as bits. */
    uint64_t bits[TIDE_VALUES_MAX];
    const size_t count = tide__chunk_range_samples(range);
    enum tide_err err;

    if ((taken->chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0)
        return histograms_add(rd, taken->chunk, c);
    err = tide__chunk_decode(taken->chunk, rd->arena, whole ? to : bits, rd->decoded);
    if (err != TIDE_OK)
        return err;
    if (!whole)
        memcpy(to, bits + range->low, count * sizeof(*to));
    if (c->times_ms != NULL)
        tide__chunk_range_times(&rd->ranges, i, c->times_ms + c->count);
    return columns_advance(rd, c, range->low, count);
}

/* Returns whether samples of the series may be omitted. */
static bool may_skip_samples(const struct reader *rd, size_t samples)
{
    return rd->window_edges != NULL && rd->kinds == TIDE__CHUNK_FLOATS &&
           samples > 2 * rd->ranges.count &&
           tide__edges_are_cheaper(rd->window_edges, &rd->ranges, samples);
}

/* Decodes the samples of one series. If room is not NULL, values are written there. */
static enum tide_err series_decode(struct reader *rd, size_t samples, double *room,
                                   struct tide_series_samples *out)
{
    struct columns c = {.values = room, .room = samples, .no_nan = true};
    const int64_t *times_ms = NULL;
    const bool own_times = (rd->kinds & TIDE__CHUNK_HISTOGRAMS) != 0;
    enum tide_err err = charge(rd, samples * 2 * sizeof(double));

    rd->gave_own_times |= own_times;
    if (err == TIDE_OK && !own_times)
        err = times_share(rd, samples, &times_ms);
    if (err != TIDE_OK)
        return err;
    if (room == NULL)
        c.values = tide_arena_alloc(rd->arena, samples * sizeof(*c.values));
    if (times_ms == NULL)
        times_ms = c.times_ms = tide_arena_alloc(rd->arena, samples * sizeof(*c.times_ms));
    if (c.values == NULL || times_ms == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < rd->ranges.count; i++) {
        tide__chunk_range_fetch(&rd->ranges, i + 1);
        err = range_decode(rd, i, &c);
    }
    if (err != TIDE_OK || c.count == 0)
        return err;
    *out = (struct tide_series_samples){.times_ms = times_ms,
                                        .values = c.values,
                                        .histograms = c.histograms,
                                        .starts_ms = c.starts_ms,
                                        .count = c.count,
                                        .no_nan = c.no_nan};
    return TIDE_OK;
}

/* Like series_decode(), but may omit samples. */
static enum tide_err needed_decode(struct reader *rd, size_t samples, double *room,
                                   struct tide_series_samples *out)
{
    const enum tide_err err =
        tide__edges_read(rd->window_edges, &rd->ranges, samples, &rd->times, rd->arena, out);

    if (err == TIDE_OK && out->count == 0)
        return series_decode(rd, samples, room, out);
    return err == TIDE_OK ? charge(rd, out->count * 2 * sizeof(double)) : err;
}

/* Returns whether the series is one whole chunk of a few floats at regular times, as most are with
 * long intervals or much churn. */
static bool is_short(const struct reader *rd, size_t samples)
{
    return samples <= TIDE__SHORT_SAMPLES_MAX && rd->ranges.count == 1 &&
           rd->kinds == TIDE__CHUNK_FLOATS && rd->ranges.of[0].ref == 0 &&
           samples == rd->ranges.taken[0].chunk->count;
}

/* Like series_decode(), whose preparations would take longer than decoding a short series. */
static enum tide_err short_decode(struct reader *rd, double *room, struct tide_series_samples *out)
{
    const struct tide__chunk *chunk = rd->ranges.taken[0].chunk;
    const int64_t *times_ms = tide__short_times(&rd->times, rd->ranges.taken[0].column);
    double *values =
        room != NULL ? room : tide_arena_alloc(rd->arena, chunk->count * sizeof(*values));
    size_t used;

    if (times_ms == NULL || values == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (tide__floats_decode(chunk, (uint64_t *)(void *)values, &used) != TIDE_OK ||
        used != chunk->bytes.len)
        return TIDE_ERR_CORRUPT;
    out->times_ms = times_ms;
    out->values = values;
    out->count = chunk->count;
    out->no_nan = chunk->is_random_access || tide_values_have_no_nan(chunk->bytes);
    return charge(rd, out->count * 2 * sizeof(double));
}

/* Sets *out if the summary of the series can stand for most of its samples. */
static enum tide_err summary_read(struct reader *rd, uint32_t series,
                                  struct tide_series_samples *out)
{
    enum tide_err err = TIDE_OK;

    if (!rd->knows_summaries)
        err = tide__summary_reader_new(rd->set, rd->window_edges, rd->pins.mint_ms,
                                       rd->pins.maxt_ms, &rd->chunk_bytes, &rd->summaries);
    rd->knows_summaries = true;
    if (err == TIDE_OK && rd->summaries != NULL)
        err = tide__summary_read(rd->summaries, rd->position, series, rd->arena, out, rd->diag);
    if (err != TIDE_OK || out->count == 0)
        return err;
    rd->gave_own_times = true;
    rd->summarized += out->omitted;
    return charge(rd, out->count * 3 * sizeof(double));
}

static void summaries_forget(struct reader *rd)
{
    tide__summary_reader_free(rd->summaries);
    rd->summaries = NULL;
    rd->knows_summaries = false;
}

static enum tide_err read_all(struct reader *rd, size_t first, size_t count,
                              const struct tide_batch *batch)
{
    uint32_t numbers[NUMBERS];
    uint64_t total = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_series_samples *out = &batch->series[i];
        const bool has_room = i == 0 && batch->room != NULL;
        double *room;
        size_t samples;

        rd->position = first + i;
        if (i % NUMBERS == 0)
            tide__set_numbers(rd->set, first + i, count - i < NUMBERS ? count - i : NUMBERS,
                              numbers);
        if (rd->window_edges != NULL)
            err = summary_read(rd, numbers[i % NUMBERS], out);
        if (err != TIDE_OK || out->count > 0) {
            total += tide_samples_all(out);
            continue;
        }
        err = ranges_of(rd, numbers[i % NUMBERS], &samples);
        if (err == TIDE_OK && rd->set->series_bytes_max > 0 && rd->ranges.count > FEW_CHUNKS &&
            bytes_of(rd, samples) > rd->set->series_bytes_max)
            err = TIDE_ERR_TOO_LARGE;
        if (err != TIDE_OK || samples == 0)
            continue;
        rd->times_room = has_room ? batch->times_room : NULL;
        rd->room_count = has_room ? batch->room_count : 0;
        room = samples <= rd->room_count ? batch->room : NULL;
        if (is_short(rd, samples))
            err = short_decode(rd, room, out);
        else if (may_skip_samples(rd, samples))
            err = needed_decode(rd, samples, room, out);
        else
            err = series_decode(rd, samples, room, out);
        total += tide_samples_all(out);
    }
    return err == TIDE_OK ? tide_query_count_samples(rd->memory.limits, total) : err;
}

/* ---- Reading a batch ---- */

static void reader_free(void *kept)
{
    struct reader *rd = kept;

    tide_query_memory_deinit(&rd->memory);
    tide_query_memory_deinit(&rd->pins_memory);
    if (rd->keeps)
        tide_arena_free(rd->times.arena);
    tide__pins_deinit(&rd->pins);
    summaries_forget(rd);
    tide_mem_free(rd->times.slots);
    tide_mem_free(rd->ranges.of);
    tide_mem_free(rd->ranges.taken);
    tide_mem_free(rd);
}

static enum tide_err reader_new(struct tide__block_set *set, struct tide_batch *batch,
                                struct reader **out)
{
    struct reader *rd = tide_mem_new(sizeof(*rd));

    if (rd == NULL)
        return TIDE_ERR_NO_MEMORY;
    rd->set_id = set->id;
    rd->memory.limits = rd->pins_memory.limits = set->limits;
    rd->keeps = batch->keeps;
    rd->times.arena = batch->keeps ? tide_arena_new_small() : batch->arena;
    tide__pins_init(&rd->pins, set->block);
    rd->pins.set_id = set->id;
    rd->pins.missed = read_ahead;
    rd->pins.context = rd;
    rd->unchecked = CHECK_CHUNKS; /* Makes the first read check the limits. */
    if (batch->keeps && rd->times.arena == NULL) {
        tide_mem_free(rd);
        return TIDE_ERR_NO_MEMORY;
    }
    if (batch->keeps) {
        batch->kept = rd;
        batch->free_kept = reader_free;
    }
    *out = rd;
    return TIDE_OK;
}

static uint64_t kept_times_max(const struct reader *rd)
{
    const uint64_t part =
        rd->memory.limits == NULL ? 0 : rd->memory.limits->memory_bytes_max / KEPT_TIMES_PART;

    if (tide__times_are_unshared(&rd->times) || rd->times.made == 0) /* Or all were short. */
        return LONE_TIMES_BYTES;
    return part > 0 && part < tide_knobs.block_read_kept_times_bytes
               ? part
               : tide_knobs.block_read_kept_times_bytes;
}

/* Gets the reader that is kept with the batch, or a new one. */
static enum tide_err reader_of(struct tide__block_set *set, struct tide_batch *batch,
                               struct reader **out)
{
    struct reader *rd = batch->kept;

    if (rd != NULL && (batch->free_kept != reader_free || rd->set_id != set->id)) {
        tide_batch_end(batch);
        rd = NULL;
    }
    batch->times_kept = rd != NULL;
    if (rd == NULL)
        return reader_new(set, batch, out);
    /* Cursors keep little, because a merge has many. */
    if (tide_arena_bytes(rd->times.arena) >
        (set->series_bytes_max > 0 ? LONE_TIMES_BYTES : kept_times_max(rd))) {
        /* Memory that stayed in the arena would exceed the limit again with the next series. */
        (set->series_bytes_max > 0 ? tide_arena_reset : tide_arena_reuse)(rd->times.arena);
        tide__times_forget(&rd->times);
        batch->times_kept = false;
    }
    *out = rd;
    return TIDE_OK;
}

static bool can_keep(const _Atomic uint64_t *bytes, uint64_t bytes_max, uint64_t more)
{
    return bytes_max == 0 ||
           atomic_load_explicit(bytes, memory_order_relaxed) + more <= bytes_max / KEPT_PAGES_PART;
}

/* Keeps the pinned pages for the next read if the query can afford that, and charges them. */
static void pins_keep(struct reader *rd)
{
    struct tide_query_limits *limits = rd->memory.limits;
    const uint64_t held = rd->pins_memory.heap_bytes;
    const uint64_t bytes = rd->pins.bytes + tide__summary_reader_bytes(rd->summaries);
    const uint64_t more = bytes > held ? bytes - held : 0;

    if (limits == NULL || more == 0)
        return;
    if (can_keep(&limits->memory_bytes, limits->memory_bytes_max, more) &&
        (limits->budget == NULL ||
         can_keep(&limits->budget->memory_bytes, limits->budget->memory_bytes_max, more)) &&
        tide_query_memory_charge(&rd->pins_memory, more) == TIDE_OK)
        return;
    tide__pins_release(&rd->pins);
    summaries_forget(rd);
    rd->ranges.count = 0;
    tide_query_memory_deinit(&rd->pins_memory);
}

static void read_begin(struct reader *rd, struct tide__block_set *set, int64_t mint_ms,
                       int64_t maxt_ms, struct tide_diag *diag)
{
    rd->set = set;
    rd->diag = diag;
    if (rd->pins.mint_ms == mint_ms && rd->pins.maxt_ms == maxt_ms)
        return;
    tide__pins_release(&rd->pins);
    summaries_forget(rd);
    rd->pins.mint_ms = mint_ms;
    rd->pins.maxt_ms = maxt_ms;
    rd->ahead_end = 0;
    memset(rd->bounds, 0, sizeof(rd->bounds));
}

enum tide_err tide__block_read(struct tide__block_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch,
                               struct tide_diag *diag)
{
    /* Not part of the reader, so that readers of many blocks share this memory. */
    struct tide__decoded decoded;
    struct tide_waiter before;
    struct reader *rd;
    enum tide_err err = reader_of(set, batch, &rd);

    if (err != TIDE_OK)
        return err;
    read_begin(rd, set, mint_ms, maxt_ms, diag);
    rd->arena = batch->arena;
    rd->decoded = &decoded;
    rd->gave_own_times = false;
    rd->window_edges = batch->edges;
    before = tide_waiter_set(tide_query_waiter(set->limits));
    err = read_all(rd, first, count, batch);
    tide_waiter_set(before);
    tide_metric_add(&needed_bytes, (int64_t)(rd->chunk_bytes + rd->times.column_bytes));
    if (rd->summarized > 0)
        tide_metric_add(&summarized_samples, (int64_t)rd->summarized);
    rd->uncharged = rd->summarized = rd->chunk_bytes = rd->times.column_bytes = 0;
    if (rd->gave_own_times)
        batch->times_kept = false;
    if (err == TIDE_OK)
        err =
            tide_query_memory_hold(&rd->memory, rd->keeps ? tide_arena_bytes(rd->times.arena) : 0);
    else
        tide_query_memory_deinit(&rd->memory); /* A partial response goes on without this block. */
    if (batch->keeps)
        pins_keep(rd);
    else
        reader_free(rd);
    return err;
}

struct tide__source_chunks tide__block_last_chunks(const struct tide_batch *batch)
{
    const struct reader *rd = batch->kept;

    /* After a failed read the series has no samples. */
    if (rd == NULL || batch->series == NULL || batch->series[0].count == 0 ||
        rd->kinds != TIDE__CHUNK_FLOATS)
        return (struct tide__source_chunks){.count = 0};
    return (struct tide__source_chunks){rd->ranges.of, rd->ranges.taken, rd->ranges.count,
                                        batch->series[0].values};
}

enum tide_err tide__block_count(struct tide__block_set *set, size_t first, size_t count,
                                int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                struct tide_diag *diag)
{
    struct tide_batch batch = {.keeps = false};
    uint32_t numbers[NUMBERS];
    struct tide_waiter before;
    struct reader *rd;
    enum tide_err err = reader_new(set, &batch, &rd);

    if (err != TIDE_OK)
        return err;
    read_begin(rd, set, mint_ms, maxt_ms, diag);
    before = tide_waiter_set(tide_query_waiter(set->limits));
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        size_t samples;

        rd->position = first + i;
        if (i % NUMBERS == 0)
            tide__set_numbers(set, first + i, count - i < NUMBERS ? count - i : NUMBERS, numbers);
        err = ranges_of(rd, numbers[i % NUMBERS], &samples);
        size->samples += samples;
        size->bytes += bytes_of(rd, samples);
    }
    tide_waiter_set(before);
    reader_free(rd);
    return err;
}
