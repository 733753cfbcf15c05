/* Reads samples from a block. Series are read in order of identity, but their chunks are scattered,
 * so each chunk costs several cache misses. To make these overlap, a read is planned for many
 * chunks at once, in passes that prefetch what the next pass needs. Then the chunks are decoded. */
#include "read_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Most chunks and series that are planned at once: enough to overlap cache misses, few enough to
 * stay in the cache. */
#define PLAN_STRETCHES 512u
#define PLAN_SERIES 64u
/* Pages that a read finds again without a lookup in the cache. */
#define FOUND 64u
/* Most bytes of timestamps kept between reads, and most as a fraction of the query's memory
 * limit. */
#define KEPT_TIMES_BYTES (32u << 20)
#define KEPT_TIMES_PART 16
/* If hardly any series share timestamps, only this much is kept, so that the memory stays in the
 * processor's cache. */
#define LONE_TIMES_BYTES (128u << 10)
/* Most bytes of pages that stay with a set if the query has no limit. */
#define KEPT_PAGES_BYTES (16u << 20)
/* Smaller amounts are not charged, because the arena has that much room anyway. */
#define CHARGE_BYTES_MIN (32u << 10)
/* Number of columns for which the part within the time range is remembered. */
#define BOUNDS 256u

/* The chunks of one series in one page. */
struct stretch {
    const struct tide__page *page;
    uint32_t number; /* Number of the page. */
    uint32_t series; /* Index of the series in the page. */
    uint32_t first, end;
    bool whole; /* The whole page is within the time range. */
};

/* Kept with the caller's batch, if the caller wants that. */
struct reader {
    uint64_t set_id;
    struct tide_query_limits *limits;
    bool keeps;
    uint64_t times_charged;
    struct tide__times_memo times; /* In the reader's own arena, or in that of the batch. */
    size_t unchecked;              /* Stretches since the last check of the limits. */

    /* The following fields belong to the current read. */
    struct tide__block_set *set;
    struct tide_arena *arena;
    struct tide_diag *diag;
    int64_t mint_ms, maxt_ms;
    size_t slice_low, slice_high;     /* Time slices that overlap the time range. */
    struct tide__span bounds[BOUNDS]; /* Parts of columns at the ends of the time range. high is 0
                                   in free entries. */
    uint64_t uncharged, charged;      /* Bytes of columns not charged yet, and charged. */
    bool gave_own_times; /* Some series have timestamps that are freed after this read. */
    const struct tide_ends *window_ends; /* Says which samples are needed. NULL: all. */
    struct tide__decoded *decoded;
    int64_t *times_room; /* The caller's room for the next series. */
    size_t room_count;

    struct stretch *stretches; /* Chunks of the planned series, */
    size_t stretch_count, stretch_capacity;
    size_t ends[PLAN_SERIES]; /* and the end of each series in this array. */
    struct tide__spans spans; /* The samples to read of one series. */
    /* Pages that do not stay with the set, and are held until the read ends. `found` has some of
     * them by number. */
    struct tide__page **unkept;
    size_t unkept_count, unkept_capacity;
    struct {
        size_t number;
        struct tide__page *page; /* NULL if the entry is free. */
    } found[FOUND];
};

static void uncharge(struct tide_query_limits *limits, uint64_t bytes)
{
    enum tide_err err = tide_query_charge(limits, -(int64_t)bytes);

    TIDE_ASSERT(err == TIDE_OK); /* Giving memory back cannot fail. */
}

/* ---- Pages ---- */

void tide__block_pages_release(struct tide__block_set *set)
{
    tide__page_slot *pages = atomic_load_explicit(&set->pages, memory_order_acquire);
    const uint64_t bytes = atomic_load_explicit(&set->pages_bytes, memory_order_relaxed);

    for (size_t i = 0; pages != NULL && i < set->block->page_count; i++)
        tide__page_unref(atomic_load_explicit(&pages[i], memory_order_acquire));
    tide_mem_free(pages);
    uncharge(set->limits, bytes);
}

static enum tide_err pages_begin(struct tide__block_set *set)
{
    tide__page_slot *none = NULL, *pages;

    if (atomic_load_explicit(&set->pages, memory_order_acquire) != NULL)
        return TIDE_OK;
    pages = tide_mem_array(set->block->page_count, sizeof(*pages));
    if (pages == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* Release, so that other threads see the zeroed array. */
    if (!atomic_compare_exchange_strong_explicit(&set->pages, &none, pages, memory_order_acq_rel,
                                                 memory_order_acquire))
        tide_mem_free(pages);
    return TIDE_OK;
}

/* Returns whether the query can afford to keep a page: it must leave half of the memory limit for
 * other purposes. */
static bool pages_have_room(struct tide__block_set *set, uint64_t bytes)
{
    struct tide_query_limits *limits = set->limits;
    const struct tide_query_budget *budget = limits == NULL ? NULL : limits->budget;

    if (limits == NULL || limits->memory_bytes_max == 0)
        return atomic_load_explicit(&set->pages_bytes, memory_order_relaxed) + bytes <=
               KEPT_PAGES_BYTES;
    if (atomic_load_explicit(&limits->memory_bytes, memory_order_relaxed) + bytes >
        limits->memory_bytes_max / 2)
        return false;
    return budget == NULL || budget->memory_bytes_max == 0 ||
           atomic_load_explicit(&budget->memory_bytes, memory_order_relaxed) + bytes <=
               budget->memory_bytes_max / 2;
}

/* Keeps a page with the set if there is room, and returns whether it did. *page is then the page to
 * use, because another thread may have loaded it first. */
static bool page_stays(struct tide__block_set *set, tide__page_slot *slot, struct tide__page **page)
{
    const int64_t bytes = (int64_t)(*page)->memory_bytes;
    struct tide__page *there = NULL;

    if (!pages_have_room(set, (uint64_t)bytes) || tide_query_charge(set->limits, bytes) != TIDE_OK)
        return false;
    if (atomic_compare_exchange_strong_explicit(slot, &there, *page, memory_order_acq_rel,
                                                memory_order_acquire)) {
        atomic_fetch_add_explicit(&set->pages_bytes, (uint64_t)bytes, memory_order_relaxed);
        return true;
    }
    tide__page_unref(*page);
    *page = there;
    uncharge(set->limits, (uint64_t)bytes);
    return true;
}

static enum tide_err page_load(struct reader *rd, size_t number, tide__page_slot *slot,
                               const struct tide__page **out)
{
    struct tide__page *page = rd->found[number % FOUND].page;
    enum tide_err err;

    if (page != NULL && rd->found[number % FOUND].number == number) {
        *out = page;
        return TIDE_OK;
    }
    err = tide_mem_grow((void **)&rd->unkept, &rd->unkept_capacity, rd->unkept_count + 1,
                        sizeof(struct tide__page *));
    if (err == TIDE_OK) {
        const struct tide_waiter before = tide_waiter_set(tide_query_waiter(rd->set->limits));

        err = tide__block_page(rd->set->block, number, &page, rd->diag);
        tide_waiter_set(before);
    }
    if (err != TIDE_OK)
        return err;
    if (!page_stays(rd->set, slot, &page)) {
        rd->unkept[rd->unkept_count++] = page;
        rd->found[number % FOUND].number = number;
        rd->found[number % FOUND].page = page;
    }
    *out = page;
    return TIDE_OK;
}

static void unkept_release(struct reader *rd)
{
    if (rd->unkept_count == 0)
        return;
    for (size_t i = 0; i < rd->unkept_count; i++)
        tide__page_unref(rd->unkept[i]);
    rd->unkept_count = 0;
    memset(rd->found, 0, sizeof(rd->found));
}

/* ---- Planning ---- */

/* Returns the first page from low on, but before high, whose last series is `series` or a later
 * one. */
static size_t page_find(const struct tide_block *block, size_t low, size_t high, uint32_t series)
{
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        const struct tide__page_entry *p = &block->pages[mid];

        if (p->first_series + (p->series - 1) < series)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

static enum tide_err stretch_add(struct reader *rd, size_t number, uint32_t series)
{
    const struct tide__page_entry *entry = &rd->set->block->pages[number];
    tide__page_slot *slot = &atomic_load_explicit(&rd->set->pages, memory_order_relaxed)[number];
    const struct tide__page *page = atomic_load_explicit(slot, memory_order_acquire);
    enum tide_err err = TIDE_OK;

    if (entry->max_ms < rd->mint_ms || entry->min_ms > rd->maxt_ms)
        return TIDE_OK;
    if (page == NULL)
        err = page_load(rd, number, slot, &page);
    if (err == TIDE_OK && rd->stretch_count == rd->stretch_capacity)
        err = tide_mem_grow((void **)&rd->stretches, &rd->stretch_capacity, rd->stretch_count + 1,
                            sizeof(*rd->stretches));
    if (err != TIDE_OK)
        return err;
    __builtin_prefetch(page);
    rd->stretches[rd->stretch_count++] =
        (struct stretch){.page = page,
                         .number = (uint32_t)number,
                         .series = series - entry->first_series,
                         .whole = entry->min_ms >= rd->mint_ms && entry->max_ms <= rd->maxt_ms};
    return TIDE_OK;
}

static enum tide_err series_plan(struct reader *rd, uint32_t series)
{
    const struct tide_block *block = rd->set->block;
    enum tide_err err = TIDE_OK;

    for (size_t i = rd->slice_low; err == TIDE_OK && i < rd->slice_high; i++) {
        const size_t end = block->slices[i + 1].first_page;

        for (size_t k = page_find(block, block->slices[i].first_page, end, series);
             err == TIDE_OK && k < end && block->pages[k].first_series <= series; k++)
            err = stretch_add(rd, k, series);
    }
    return err;
}

/* Looks up the chunks of all planned series. Each pass prefetches what the next one reads. */
static void stretches_look(struct reader *rd)
{
    for (size_t i = 0; i < rd->stretch_count; i++)
        __builtin_prefetch(&rd->stretches[i].page->first_chunks[rd->stretches[i].series]);
    for (size_t i = 0; i < rd->stretch_count; i++) {
        struct stretch *s = &rd->stretches[i];

        s->first = s->page->first_chunks[s->series];
        s->end = s->page->first_chunks[s->series + 1];
        __builtin_prefetch(&s->page->chunks[s->first]);
    }
    for (size_t i = 0; i < rd->stretch_count; i++) {
        const struct stretch *s = &rd->stretches[i];
        const struct tide__chunk *chunk = &s->page->chunks[s->first];

        if (s->first == s->end)
            continue;
        __builtin_prefetch(&s->page->columns[chunk->column]);
        __builtin_prefetch(chunk->bytes.ptr);
        __builtin_prefetch(chunk->bytes.ptr + 64);
    }
}

/* Plans at least one series, and sets *planned to their number. */
static enum tide_err plan(struct reader *rd, const uint32_t *refs, size_t count, size_t *planned)
{
    enum tide_err err = TIDE_OK;
    size_t n = 0;

    rd->stretch_count = 0;
    while (err == TIDE_OK && n < count && n < PLAN_SERIES && rd->stretch_count < PLAN_STRETCHES) {
        err = series_plan(rd, refs[n]);
        rd->ends[n++] = rd->stretch_count;
    }
    if (err == TIDE_OK)
        stretches_look(rd);
    *planned = n;
    return err;
}

/* ---- Selecting samples of a series ---- */

static size_t time_find(const int64_t *times_ms, size_t count, int64_t from_ms)
{
    size_t low = 0, high = count;

    TIDE_SEARCH(low, high, mid, times_ms[mid] < from_ms);
    return low;
}

/* Limits a span to the samples within the time range. */
static void column_cut(struct reader *rd, const struct stretch *stretch, struct tide__span *span)
{
    const struct tide__column *column = &stretch->page->columns[span->column];
    struct tide__span *known = &rd->bounds[(stretch->number * 31 + span->column) % BOUNDS];
    int64_t times_ms[TIDE_VALUES_MAX];

    if (column->min_ms >= rd->mint_ms && column->max_ms <= rd->maxt_ms)
        return;
    if (known->high == 0 || known->page != span->page || known->column != span->column) {
        if (column->min_ms > rd->maxt_ms || column->max_ms < rd->mint_ms) {
            span->high = 0;
            return;
        }
        tide__column_decode(stretch->page, span->column, times_ms);
        span->low = (uint32_t)time_find(times_ms, column->count, rd->mint_ms);
        if (column->max_ms > rd->maxt_ms)
            span->high = (uint32_t)time_find(times_ms, column->count, rd->maxt_ms + 1);
        *known = *span;
    }
    *span = *known;
}

static enum tide_err span_add(struct reader *rd, const struct stretch *stretch,
                              const struct tide__chunk *chunk)
{
    struct tide__span span = {stretch->number, chunk->column, 0, chunk->count};
    struct tide__spans *spans = &rd->spans;
    enum tide_err err = TIDE_OK;

    /* The timestamps of histograms are known only after decoding. */
    if (!stretch->whole && (chunk->kind & TIDE__CHUNK_HISTOGRAMS) == 0) {
        column_cut(rd, stretch, &span);
        if (span.low >= span.high)
            return TIDE_OK;
    }
    if (spans->count == spans->capacity)
        err = tide_mem_grow((void **)&spans->of, &spans->capacity, spans->count + 1,
                            sizeof(*spans->of));
    if (err == TIDE_OK && spans->count >= spans->taken_capacity)
        err = tide_mem_grow((void **)&spans->taken, &spans->taken_capacity, spans->count + 1,
                            sizeof(*spans->taken));
    if (err != TIDE_OK)
        return err;
    spans->taken[spans->count] = (struct tide__taken){stretch->page, chunk};
    spans->of[spans->count++] = span;
    return TIDE_OK;
}

/* Collects the spans of a series. *samples is the most samples that they may have. */
static enum tide_err spans_of(struct reader *rd, size_t first, size_t end, size_t *samples)
{
    enum tide_err err = TIDE_OK;

    rd->spans.count = 0;
    *samples = 0;
    for (size_t i = first; i < end; i++) {
        const struct stretch *s = &rd->stretches[i];

        for (uint32_t k = s->first; err == TIDE_OK && k < s->end; k++)
            err = span_add(rd, s, &s->page->chunks[k]);
    }
    for (size_t i = 0; i < rd->spans.count; i++)
        *samples += rd->spans.of[i].high - rd->spans.of[i].low;
    return err;
}

/* ---- Timestamps ---- */

/* Gets the timestamps of a series. Series with the same rows of the same columns get the same
 * array. */
static enum tide_err times_share(struct reader *rd, size_t samples, const int64_t **out)
{
    struct tide__shared_times *shared;
    int64_t *times_ms = rd->times_room;
    bool lone;
    enum tide_err err = tide__times_find(&rd->times, &rd->spans, true, &shared);

    if (err != TIDE_OK || shared->span_count > 0) {
        if (err == TIDE_OK)
            *out = shared->times_ms;
        return err;
    }
    lone = times_ms != NULL && samples <= rd->room_count && tide__times_are_lone(&rd->times);
    if (!lone)
        times_ms = tide_arena_alloc(rd->times.arena, samples * sizeof(*times_ms));
    if (times_ms == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = times_ms;
    for (size_t i = 0; i < rd->spans.count; i++) {
        tide__span_times(rd->spans.taken[i].page, &rd->spans.of[i], times_ms);
        times_ms += tide__span_samples(&rd->spans.of[i]);
    }
    if (lone) {
        rd->gave_own_times = true;
        return TIDE_OK;
    }
    shared->times_ms = *out;
    return tide__times_keep(&rd->times, &rd->spans, shared);
}

/* ---- Samples ---- */

/* Charges memory for the current read. At its end the charge is given back, because the owner of
 * the arena accounts for it. */
static enum tide_err charge(struct reader *rd, uint64_t bytes)
{
    enum tide_err err;

    rd->uncharged += bytes;
    if (rd->uncharged < CHARGE_BYTES_MIN)
        return TIDE_OK;
    err = tide_query_charge(rd->limits, (int64_t)rd->uncharged);
    if (err != TIDE_OK)
        return err;
    rd->charged += rd->uncharged;
    rd->uncharged = 0;
    return TIDE_OK;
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

static enum tide_err optional_columns(struct reader *rd, struct columns *c)
{
    const struct tide__decoded *d = rd->decoded;

    if (d->histograms != NULL && c->histograms == NULL) {
        c->histograms = tide_arena_new_array(rd->arena, c->room, sizeof(struct tide_histogram *));
        if (c->histograms == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    if (d->has_starts && c->starts_ms == NULL) {
        c->starts_ms = tide_arena_new_array(rd->arena, c->room, sizeof(*c->starts_ms));
        if (c->starts_ms == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    return TIDE_OK;
}

/* Adds the histograms of a chunk that are within the time range, and sets *count to their number.
 * Returns the index of the first one. */
static size_t histograms_add(struct reader *rd, struct columns *c, size_t *count)
{
    const struct tide__decoded *d = rd->decoded;
    const size_t low = time_find(d->times_ms, d->count, rd->mint_ms),
                 high = rd->maxt_ms == INT64_MAX
                            ? d->count
                            : time_find(d->times_ms, d->count, rd->maxt_ms + 1);

    /* series_decode() allocated it, because some chunk has histograms. */
    TIDE_ASSERT(c->times_ms != NULL);
    *count = high > low ? high - low : 0;
    memcpy(c->times_ms + c->count, d->times_ms + low, *count * sizeof(*c->times_ms));
    memset(c->values + c->count, 0, *count * sizeof(*c->values));
    for (size_t k = 0; k < *count; k++)
        c->histograms[c->count + k] = &d->histograms[low + k];
    return low;
}

static enum tide_err span_decode(struct reader *rd, size_t i, struct columns *c)
{
    const struct tide__span *span = &rd->spans.of[i];
    const struct tide__taken *taken = &rd->spans.taken[i];
    struct tide__decoded *d = rd->decoded;
    const bool whole = span->low == 0 && span->high == taken->chunk->count;
    uint64_t *to = (uint64_t *)(void *)(c->values + c->count); /* Values are copied as bits. */
    uint64_t bits[TIDE_VALUES_MAX];
    size_t low = span->low, count = span->high - span->low;
    enum tide_err err = tide__chunk_decode(taken->chunk, rd->arena, whole ? to : bits, d);

    if (err == TIDE_OK && (d->histograms != NULL || d->has_starts))
        err = optional_columns(rd, c);
    if (err != TIDE_OK)
        return err;
    c->no_nan = c->no_nan && d->no_nan;
    if (d->histograms != NULL) {
        low = histograms_add(rd, c, &count);
    } else {
        if (!whole)
            memcpy(to, bits + low, count * sizeof(*to));
        if (c->times_ms != NULL)
            tide__span_times(taken->page, span, c->times_ms + c->count);
    }
    if (d->has_starts)
        memcpy(c->starts_ms + c->count, d->starts_ms + low, count * sizeof(*c->starts_ms));
    c->count += count;
    return TIDE_OK;
}

/* Returns whether samples of the series may be left out. */
static bool may_leave_out(const struct reader *rd, size_t samples)
{
    if (samples == 0 || rd->window_ends == NULL ||
        !tide__ends_pay(rd->window_ends, &rd->spans, samples))
        return false;
    for (size_t i = 0; i < rd->spans.count; i++)
        if (rd->spans.taken[i].chunk->kind != TIDE__CHUNK_FLOATS)
            return false;
    return true;
}

/* Decodes the samples of one series. If room is not NULL, values are written there. If `needed` is
 * not NULL, it has the timestamps that are needed. */
static enum tide_err series_decode(struct reader *rd, size_t samples, double *room,
                                   const struct tide__shared_times *needed,
                                   struct tide_series_samples *out)
{
    struct columns c = {.values = room, .room = samples, .no_nan = true};
    const int64_t *times_ms = needed == NULL ? NULL : needed->times_ms;
    bool own_times = false; /* Needed if there are histograms. */
    enum tide_err err = charge(rd, samples * 2 * sizeof(double));

    for (size_t i = 0; i < rd->spans.count; i++)
        own_times |= (rd->spans.taken[i].chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0;
    rd->gave_own_times |= own_times;
    if (err == TIDE_OK && !own_times && needed == NULL)
        err = times_share(rd, samples, &times_ms);
    if (err != TIDE_OK)
        return err;
    if (room == NULL)
        c.values = tide_arena_alloc(rd->arena, samples * sizeof(*c.values));
    if (times_ms == NULL)
        times_ms = c.times_ms = tide_arena_alloc(rd->arena, samples * sizeof(*c.times_ms));
    if (c.values == NULL || times_ms == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < rd->spans.count; i++) {
        tide__span_fetch(&rd->spans, i + 1);
        err = span_decode(rd, i, &c);
    }
    if (err != TIDE_OK || c.count == 0)
        return err;
    *out = (struct tide_series_samples){.times_ms = times_ms,
                                        .values = c.values,
                                        .histograms = c.histograms,
                                        .starts_ms = c.starts_ms,
                                        .count = c.count,
                                        .no_nan = c.no_nan};
    if (needed != NULL) {
        out->count = needed->count;
        out->places = needed->places;
        out->all_count = c.count;
        out->all_values = true;
    }
    return TIDE_OK;
}

/* Like series_decode(), but may leave out samples. */
static enum tide_err needed_decode(struct reader *rd, size_t samples, double *room,
                                   struct tide_series_samples *out)
{
    struct tide__shared_times *needed;
    enum tide_err err;

    if (rd->window_ends->all_values) {
        err = tide__ends_times(rd->window_ends, &rd->spans, &rd->times, &needed);
        return err == TIDE_OK ? series_decode(rd, samples, room, needed, out) : err;
    }
    err = tide__ends_read(rd->window_ends, &rd->spans, samples, &rd->times, rd->arena, out);
    if (err == TIDE_OK && out->count == 0)
        return series_decode(rd, samples, room, NULL, out);
    return err == TIDE_OK ? charge(rd, out->count * 2 * sizeof(double)) : err;
}

static enum tide_err read_all(struct reader *rd, const uint32_t *refs, size_t count,
                              const struct tide_batch *batch)
{
    struct tide_series_samples *out = batch->series;
    uint64_t total = 0;
    enum tide_err err = TIDE_OK;

    for (size_t done = 0, planned; err == TIDE_OK && done < count; done += planned) {
        size_t first = 0;

        err = plan(rd, refs + done, count - done, &planned);
        rd->unchecked += rd->stretch_count;
        if (err == TIDE_OK && rd->unchecked >= PLAN_STRETCHES) {
            err = tide_query_check(rd->limits);
            rd->unchecked = 0;
        }
        for (size_t i = 0; err == TIDE_OK && i < planned; i++) {
            const bool has_room = done + i == 0 && batch->room != NULL;
            double *room;
            size_t samples;

            err = spans_of(rd, first, rd->ends[i], &samples);
            first = rd->ends[i];
            rd->times_room = has_room ? batch->times_room : NULL;
            rd->room_count = has_room ? batch->room_count : 0;
            room = samples <= rd->room_count ? batch->room : NULL;
            if (err == TIDE_OK && may_leave_out(rd, samples))
                err = needed_decode(rd, samples, room, &out[done + i]);
            else if (err == TIDE_OK && samples > 0)
                err = series_decode(rd, samples, room, NULL, &out[done + i]);
            total += tide_samples_all(&out[done + i]);
        }
    }
    return err == TIDE_OK ? tide_query_count_samples(rd->limits, total) : err;
}

/* ---- Reading a batch ---- */

static void reader_free(void *kept)
{
    struct reader *rd = kept;

    uncharge(rd->limits, rd->times_charged);
    if (rd->keeps)
        tide_arena_free(rd->times.arena);
    tide_mem_free(rd->times.slots);
    tide_mem_free(rd->stretches);
    tide_mem_free(rd->spans.of);
    tide_mem_free(rd->spans.taken);
    tide_mem_free(rd->unkept);
    tide_mem_free(rd);
}

static enum tide_err reader_new(struct tide__block_set *set, struct tide_batch *batch,
                                struct reader **out)
{
    struct reader *rd = tide_mem_new(sizeof(*rd));

    if (rd == NULL)
        return TIDE_ERR_NO_MEMORY;
    rd->set_id = set->id;
    rd->limits = set->limits;
    rd->keeps = batch->keeps;
    rd->times.arena = batch->keeps ? tide_arena_new(0) : batch->arena;
    rd->unchecked = PLAN_STRETCHES; /* Makes the first read check the limits. */
    if (rd->times.arena == NULL) {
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
    const uint64_t part = rd->limits == NULL ? 0 : rd->limits->memory_bytes_max / KEPT_TIMES_PART;

    if (tide__times_are_lone(&rd->times))
        return LONE_TIMES_BYTES;
    return part > 0 && part < KEPT_TIMES_BYTES ? part : KEPT_TIMES_BYTES;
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
    if (tide_arena_bytes(rd->times.arena) > kept_times_max(rd)) {
        tide_arena_reuse(rd->times.arena);
        tide__times_forget(&rd->times);
        batch->times_kept = false;
    }
    *out = rd;
    return TIDE_OK;
}

/* Charges the query for the reader's own arena of timestamps. */
static enum tide_err charge_times(struct reader *rd)
{
    const uint64_t bytes = rd->keeps ? tide_arena_bytes(rd->times.arena) : 0;
    enum tide_err err = TIDE_OK;

    if (bytes != rd->times_charged)
        err = tide_query_charge(rd->limits, (int64_t)bytes - (int64_t)rd->times_charged);
    if (err == TIDE_OK)
        rd->times_charged = bytes;
    return err;
}

/* Finds the time slices that overlap the time range. */
static void slices_of(struct reader *rd, int64_t mint_ms, int64_t maxt_ms)
{
    const struct tide_block *block = rd->set->block;

    rd->mint_ms = mint_ms;
    rd->maxt_ms = maxt_ms;
    memset(rd->bounds, 0, sizeof(rd->bounds));
    for (rd->slice_low = 0; rd->slice_low < block->slice_count; rd->slice_low++)
        if (block->slices[rd->slice_low].max_ms >= mint_ms)
            break;
    for (rd->slice_high = block->slice_count; rd->slice_high > rd->slice_low; rd->slice_high--)
        if (block->slices[rd->slice_high - 1].min_ms <= maxt_ms)
            break;
}

enum tide_err tide__block_read(struct tide__block_set *set, const uint32_t *refs, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch,
                               struct tide_diag *diag)
{
    /* Not part of the reader, so that readers of many blocks share this memory. */
    struct tide__decoded decoded;
    struct reader *rd;
    enum tide_err err = pages_begin(set);

    if (err == TIDE_OK)
        err = reader_of(set, batch, &rd);
    if (err != TIDE_OK)
        return err;
    rd->set = set;
    rd->arena = batch->arena;
    rd->diag = diag;
    rd->decoded = &decoded;
    rd->gave_own_times = false;
    rd->window_ends = batch->ends;
    if (rd->slice_high == 0 || rd->mint_ms != mint_ms || rd->maxt_ms != maxt_ms)
        slices_of(rd, mint_ms, maxt_ms);
    err = read_all(rd, refs, count, batch);
    uncharge(rd->limits, rd->charged);
    rd->charged = rd->uncharged = 0;
    unkept_release(rd);
    if (rd->gave_own_times)
        batch->times_kept = false;
    if (err == TIDE_OK)
        err = charge_times(rd);
    if (!batch->keeps)
        reader_free(rd);
    return err;
}

/* Returns the most memory that the samples of the collected spans need. Each count of a histogram
 * has at least one byte in its chunk, and 8 in memory. */
static uint64_t bytes_of(const struct reader *rd, size_t samples)
{
    uint64_t bytes = samples * 2 * sizeof(double);

    for (size_t i = 0; i < rd->spans.count; i++) {
        const struct tide__chunk *chunk = rd->spans.taken[i].chunk;

        if ((chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0)
            bytes += chunk->count * sizeof(struct tide_histogram) + chunk->bytes.len * 8;
    }
    return bytes;
}

enum tide_err tide__block_count(struct tide__block_set *set, const uint32_t *refs, size_t count,
                                int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                struct tide_diag *diag)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct reader *rd = NULL;
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : pages_begin(set);

    if (err == TIDE_OK)
        err = reader_new(set, &batch, &rd);
    if (err == TIDE_OK) {
        rd->set = set;
        rd->diag = diag;
        slices_of(rd, mint_ms, maxt_ms);
    }
    for (size_t done = 0, planned; err == TIDE_OK && done < count; done += planned) {
        size_t first = 0;

        err = plan(rd, refs + done, count - done, &planned);
        for (size_t i = 0; err == TIDE_OK && i < planned; i++) {
            size_t more = 0;

            err = spans_of(rd, first, rd->ends[i], &more);
            first = rd->ends[i];
            size->readers = 1;
            size->samples += more;
            size->bytes += bytes_of(rd, more);
        }
        if (err == TIDE_OK)
            err = tide_query_check(rd->limits);
    }
    if (rd != NULL) {
        unkept_release(rd);
        reader_free(rd);
    }
    tide_arena_free(batch.arena);
    return err;
}
