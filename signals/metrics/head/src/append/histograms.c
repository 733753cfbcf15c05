/* Appends native histograms, and inserts those that are older than the newest one of their
 * series. */
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* How many histograms ahead the memory of their series is prefetched. */
#define PREFETCH_HISTOGRAMS 2u

/* ---- Decoding and encoding one chunk ---- */

/* The decoded samples of a chunk, with room for one more. */
struct run {
    int64_t *times_ms;
    struct tide_histogram *histograms;
    size_t count;
};

static enum tide_err decode_run(struct tide_slice stream, size_t count, struct tide_arena *arena,
                                struct run *out)
{
    out->times_ms = tide_arena_alloc(arena, (count + 1) * sizeof(*out->times_ms));
    out->histograms = tide_arena_alloc(arena, (count + 1) * sizeof(*out->histograms));
    out->count = count;
    if (out->times_ms == NULL || out->histograms == NULL)
        return TIDE_ERR_NO_MEMORY;
    return tide_histogram_chunk_decode(stream, count, arena, out->times_ms, out->histograms);
}

/* Returns the index of the first sample at or after ts_ms. */
static size_t position(const struct run *run, int64_t ts_ms)
{
    size_t at = 0;

    while (at < run->count && run->times_ms[at] < ts_ms)
        at++;
    return at;
}

/* Encodes the samples low … high-1 as an open chunk. */
static enum tide_err encode_run(const struct run *run, size_t low, size_t high,
                                struct tide_histogram_chunk *out)
{
    for (size_t i = low; i < high; i++) {
        enum tide_err err = tide_histogram_chunk_append(out, run->times_ms[i], &run->histograms[i]);

        if (err != TIDE_OK) {
            tide_histogram_chunk_deinit(out);
            return err;
        }
    }
    return TIDE_OK;
}

/* ---- Finding a timestamp ---- */

static int64_t first_ms(const struct tide__histograms *series, size_t k)
{
    return k == series->count ? series->open.first_ms : series->chunks[k]->first_ms;
}

static struct tide_slice stream_of(const struct tide__histograms *series, size_t k, uint32_t *count)
{
    if (k == series->count) {
        *count = series->open.count;
        return tide_buf_view(&series->open.stream);
    }
    *count = series->chunks[k]->count;
    return tide__histogram_stream(series->chunks[k]);
}

/* Returns the index of the first chunk that ends at or after ts_ms; the open chunk has index
 * series->count. ts_ms must not be after its end. */
static size_t chunk_at(const struct tide__histograms *series, int64_t ts_ms)
{
    size_t low = 0, high = series->count;

    TIDE_SEARCH(low, high, mid, series->chunks[mid]->last_ms < ts_ms);
    return low;
}

static bool is_full(uint32_t count, size_t bytes)
{
    return count >= TIDE__HISTOGRAM_SAMPLES || bytes >= TIDE__HISTOGRAM_BYTES ||
           (count >= TIDE__HISTOGRAM_SAMPLES_MIN &&
            bytes * (count + 2) > (size_t)tide_knobs.head_histogram_open_bytes * count);
}

/* Returns whether chunk k can be extended by a sample at ts_ms, which is outside its range. */
static bool has_room(const struct tide_head *head, const struct tide__histograms *series, size_t k,
                     int64_t ts_ms)
{
    uint32_t count;
    struct tide_slice stream = stream_of(series, k, &count);

    return !is_full(count, stream.len) &&
           tide__partition_start(head, first_ms(series, k)) == tide__partition_start(head, ts_ms);
}

enum tide_err tide__histogram_exists(struct tide_head *head, uint32_t ref, int64_t ts_ms,
                                     bool *exists)
{
    const struct tide__histograms *series = tide__histograms_find(&head->histograms, ref);
    struct tide_arena *arena;
    struct tide_slice stream;
    struct run run;
    uint32_t count;
    size_t k;
    enum tide_err err;

    TIDE_ASSERT(series != NULL);
    *exists = false;
    if (ts_ms > series->open.last_ms)
        return TIDE_OK;
    k = chunk_at(series, ts_ms);
    if (ts_ms < first_ms(series, k))
        return TIDE_OK;
    arena = tide__histogram_arena(&head->histograms);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    stream = stream_of(series, k, &count);
    err = decode_run(stream, count, arena, &run);
    if (err == TIDE_OK)
        *exists = run.times_ms[position(&run, ts_ms)] == ts_ms;
    return err;
}

/* ---- Inserting ---- */

static void map_later(struct tide_head *head, uint32_t ref, struct tide__histogram_chunk *chunk)
{
    tide__map_later(head, TIDE__KIND_HISTOGRAMS, ref, chunk, tide__histogram_chunk_bytes(chunk));
}

static void defer_free(struct tide_head *head, struct tide__histogram_chunk *chunk)
{
    tide__head_defer_free_chunk(head, chunk, tide__histogram_chunk_bytes(chunk),
                                &head->histograms.mapped);
}

enum tide_err tide__head_seal_histograms(struct tide_head *head, uint32_t ref,
                                         struct tide__histograms *series)
{
    const enum tide_err err = tide__histograms_seal(&head->histograms, series);

    if (err == TIDE_OK)
        map_later(head, ref, series->chunks[series->count - 1]);
    return err;
}

/* Inserts a sealed copy of an open chunk at index k. */
static enum tide_err insert_copy(struct tide_head *head, struct tide__histograms *series, size_t k,
                                 const struct tide_histogram_chunk *open)
{
    struct tide__histogram_chunk *chunk = tide__histogram_chunk_new(open);
    const enum tide_err err = chunk == NULL
                                  ? TIDE_ERR_NO_MEMORY
                                  : tide__histograms_insert(&head->histograms, series, k, chunk);

    if (err != TIDE_OK)
        tide_mem_free(chunk);
    return err;
}

static enum tide_err remove_sealed(struct tide_head *head, struct tide__histograms *series,
                                   size_t k)
{
    struct tide__histogram_chunk *old = series->chunks[k];
    const enum tide_err err = tide__head_reserve_deferred(head, 1);

    if (err != TIDE_OK)
        return err;
    tide__histograms_take(&head->histograms, series, k, 1);
    defer_free(head, old);
    return TIDE_OK;
}

/* Inserts a sealed chunk with the samples low … high-1 of the run at index k. */
static enum tide_err insert_sealed(struct tide_head *head, struct tide__histograms *series,
                                   size_t k, const struct run *run, size_t low, size_t high)
{
    struct tide_histogram_chunk open = {0};
    enum tide_err err = encode_run(run, low, high, &open);

    if (err == TIDE_OK)
        err = insert_copy(head, series, k, &open);
    tide_histogram_chunk_deinit(&open);
    return err;
}

/* Replaces chunk k by one with the samples of the run, or by two if `splits` is set. */
static enum tide_err replace(struct tide_head *head, struct tide__histograms *series, size_t k,
                             const struct run *run, bool splits)
{
    size_t half = splits ? run->count / 2 : 0;
    struct tide_histogram_chunk open = {0};
    enum tide_err err;

    if (k == series->count) {
        err = half > 0 ? insert_sealed(head, series, k, run, 0, half) : TIDE_OK;
        if (err == TIDE_OK)
            err = encode_run(run, half, run->count, &open);
        if (err == TIDE_OK)
            tide__histograms_set_open(&head->histograms, series, &open);
        return err;
    }
    err = remove_sealed(head, series, k);
    if (err == TIDE_OK)
        err = insert_sealed(head, series, k, run, half, run->count);
    if (err == TIDE_OK && half > 0)
        err = insert_sealed(head, series, k, run, 0, half);
    return err;
}

/* Appends a histogram to the sealed chunk k, which has room for it. */
static enum tide_err extend(struct tide_head *head, uint32_t ref, struct tide__histograms *series,
                            size_t k, int64_t ts_ms, const struct tide_histogram *h,
                            struct tide_arena *arena)
{
    struct tide_histogram_chunk *encoder = &head->histograms.extended;
    const struct tide_slice stream = tide__histogram_stream(series->chunks[k]);
    enum tide_err err = TIDE_OK;

    /* The bytes determine the state of an encoder, whichever chunk it was made for. */
    if (!tide_slice_eq(stream, tide_buf_view(&encoder->stream)))
        err = tide_histogram_chunk_resume(encoder, stream, series->chunks[k]->count, arena);
    if (err == TIDE_OK)
        err = tide_histogram_chunk_append(encoder, ts_ms, h);
    if (err == TIDE_OK)
        err = remove_sealed(head, series, k);
    if (err == TIDE_OK)
        err = insert_copy(head, series, k, encoder);
    if (err == TIDE_OK && !is_full(encoder->count, encoder->stream.len))
        return TIDE_OK;
    if (err == TIDE_OK)
        map_later(head, ref, series->chunks[k]);
    tide_histogram_chunk_deinit(encoder);
    return err;
}

/* Inserts a histogram that is not newer than all others. */
static enum tide_err insert(struct tide_head *head, uint32_t ref, struct tide__histograms *series,
                            int64_t ts_ms, const struct tide_histogram *h, struct tide_arena *arena,
                            enum tide__outcome *outcome)
{
    size_t k = chunk_at(series, ts_ms), at;
    struct tide_slice stream;
    struct run run;
    uint32_t count;
    enum tide_err err;

    if (ts_ms < first_ms(series, k) && k > 0 && has_room(head, series, k - 1, ts_ms))
        return extend(head, ref, series, k - 1, ts_ms, h, arena);
    if (ts_ms < first_ms(series, k) && !has_room(head, series, k, ts_ms)) {
        struct tide_histogram copy = *h;

        run = (struct run){&ts_ms, &copy, 1};
        return insert_sealed(head, series, k, &run, 0, 1);
    }
    stream = stream_of(series, k, &count);
    err = decode_run(stream, count, arena, &run);
    if (err != TIDE_OK)
        return err;
    at = position(&run, ts_ms);
    if (at < count && run.times_ms[at] == ts_ms) {
        *outcome = tide_histogram_eq(&run.histograms[at], h) ? TIDE__DUPLICATE : TIDE__CONFLICT;
        return TIDE_OK;
    }
    memmove(&run.times_ms[at + 1], &run.times_ms[at], (count - at) * sizeof(*run.times_ms));
    memmove(&run.histograms[at + 1], &run.histograms[at], (count - at) * sizeof(*run.histograms));
    run.times_ms[at] = ts_ms;
    run.histograms[at] = *h;
    run.count++;
    err = replace(head, series, k, &run, is_full(count, stream.len));
    if (err != TIDE_OK || k == series->count)
        return err;
    /* Each older histogram rewrites a chunk. So a chunk is written to the file again only when it
     * has become full, or was split into k and the next. */
    if (is_full(count, stream.len) && k + 1 < series->count)
        map_later(head, ref, series->chunks[k + 1]);
    if (is_full(count, stream.len) || is_full(series->chunks[k]->count, series->chunks[k]->bytes))
        map_later(head, ref, series->chunks[k]);
    return TIDE_OK;
}

/* ---- Append ---- */

static enum tide_err append_one(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                int64_t ts_ms, const struct tide_histogram *h,
                                struct tide_arena *arena, enum tide__outcome *outcome)
{
    struct tide__histogram_table *table = &head->histograms;
    struct tide__histograms *series;
    bool exists;
    enum tide_err err = tide__sample_exists(head, ref, r, ts_ms, &exists);

    tide__zone_extend(tide__zone_of(&head->zones, ref), ts_ms);
    *outcome = exists ? TIDE__CONFLICT : TIDE__STORED;
    if (err != TIDE_OK || exists)
        return err;
    err = tide__histograms_get(table, ref, &series);
    if (err != TIDE_OK)
        return err;
    if (series->open.count > 0 && ts_ms <= series->open.last_ms)
        return insert(head, ref, series, ts_ms, h, arena, outcome);
    if (series->open.count > 0 && !has_room(head, series, series->count, ts_ms))
        err = tide__head_seal_histograms(head, ref, series);
    if (err == TIDE_OK)
        err = tide__histograms_add(table, series, ts_ms, h);
    if (err == TIDE_OK)
        r->open.owner |= TIDE__HISTOGRAMS;
    return err;
}

enum tide_err tide__histogram_append(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                     int64_t ts_ms, const struct tide_histogram *h,
                                     enum tide__outcome *outcome)
{
    struct tide_arena *arena = tide__histogram_arena(&head->histograms);

    return arena == NULL ? TIDE_ERR_NO_MEMORY : append_one(head, ref, r, ts_ms, h, arena, outcome);
}

enum tide_err tide__histogram_take(struct tide_head *head, struct tide__record *r,
                                   const struct tide__journal_entry *sample,
                                   const uint8_t *histogram, enum tide_err *why)
{
    struct tide_arena *arena = tide__histogram_arena(&head->histograms);
    struct tide_reader reader =
        tide_reader((struct tide_slice){histogram, sample->histogram_bytes});
    struct tide_histogram h;
    enum tide__outcome outcome;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_ASSERT(r->generation == head->generation);
    err = tide_histogram_decode(&reader, arena, &h);
    if (err == TIDE_OK && reader.rest.len > 0)
        err = TIDE_ERR_CORRUPT;
    if (err == TIDE_OK)
        err = append_one(head, sample->ref, r, sample->ts_ms, &h, arena, &outcome);
    if (err != TIDE_OK)
        return err;
    *why = outcome == TIDE__CONFLICT    ? TIDE_ERR_DUPLICATE_TIMESTAMP
           : outcome == TIDE__DUPLICATE ? TIDE_ERR_EXISTS
                                        : TIDE_OK;
    if (outcome != TIDE__STORED)
        return TIDE_OK;
    tide__journals_add(head, sample, histogram);
    tide__head_track_sample(head, sample->ts_ms);
    return tide__start_store(head, sample->ref, r, sample->ts_ms, sample->start_ms);
}

/* Decodes and appends one histogram of a series. *why is as for tide__histogram_take(). */
static enum tide_err take(struct tide_head *head, uint32_t ref, int64_t ts_ms,
                          struct tide_slice bytes, int64_t start_ms,
                          const struct tide_head_time_range *time_range, enum tide_err *why)
{
    struct tide__record *r = tide__record(&head->records, ref);
    const struct tide__journal_entry sample = {
        .ref = ref, .histogram_bytes = (uint32_t)bytes.len, .ts_ms = ts_ms, .start_ms = start_ms};

    *why = tide__is_series(r) ? tide_head_time_range_check(time_range, ts_ms) : TIDE_ERR_NOT_FOUND;
    return *why == TIDE_OK ? tide__histogram_take(head, r, &sample, bytes.ptr, why) : TIDE_OK;
}

/* Prefetches the entry of the second series, and what that of the first one points to. GCC would
 * remove the call of a function that does nothing else. */
static inline __attribute__((always_inline)) void prefetch(const struct tide_head *head,
                                                           const uint32_t refs[PREFETCH_HISTOGRAMS])
{
    const struct tide__histograms *near = tide__histograms_find(&head->histograms, refs[0]);
    const struct tide__histograms *far = tide__histograms_find(&head->histograms, refs[1]);

    if (far != NULL) {
        __builtin_prefetch(&far->open.stream);
        __builtin_prefetch(&far->open.layout);
        __builtin_prefetch(&far->open.decoded_bytes);
    }
    if (near == NULL || near->open.count == 0)
        return;
    __builtin_prefetch(near->open.layout.ptr);
    for (size_t i = near->open.stream.len;
         i < near->open.stream.capacity && i <= near->open.stream.len + 64; i += 64)
        __builtin_prefetch(near->open.stream.ptr + i);
    for (size_t i = 0; i < near->open.count_capacity && i < 64; i += 8)
        __builtin_prefetch(near->open.counts + i);
}

enum tide_err tide_head_append_histograms(
    struct tide_head *head, const uint32_t *refs, const int64_t *times_ms,
    const struct tide_slice *histograms, const int64_t *starts_ms, size_t count, size_t first_index,
    const struct tide_head_time_range *time_range, struct tide_head_rejects *rejects)
{
    const struct tide_head_time_range accepted = tide__head_time_range(time_range);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count && err == TIDE_OK;) {
        size_t end = count - i < tide_knobs.head_append_slice_histograms
                         ? count
                         : i + tide_knobs.head_append_slice_histograms;

        tide__head_lock_write(head);
        tide__mark_choice_changed(head, refs + i, times_ms + i, end - i);
        for (; i < end && err == TIDE_OK; i++) {
            enum tide_err why;

            if (i + PREFETCH_HISTOGRAMS < count)
                prefetch(head, refs + i + 1);
            err = take(head, refs[i], times_ms[i], histograms[i],
                       starts_ms == NULL ? 0 : starts_ms[i], &accepted, &why);
            if (why == TIDE_ERR_EXISTS)
                tide__head_duplicate(rejects, first_index + i);
            else if (err == TIDE_OK && why != TIDE_OK)
                err = tide__head_reject(rejects, first_index + i, why);
        }
        tide__head_unlock(head);
    }
    return err;
}

/* ---- Truncate ---- */

enum tide_err tide__histograms_truncate(struct tide_head *head, uint32_t ref, int64_t cut_ms)
{
    struct tide__histograms *series = tide__histograms_find(&head->histograms, ref);
    size_t gone = 0;
    enum tide_err err;

    while (gone < series->count && series->chunks[gone]->first_ms < cut_ms)
        gone++;
    err = tide__head_reserve_deferred(head, gone);
    if (err != TIDE_OK)
        return err;
    /* One by one, because tide__histograms_take() reads the chunk. */
    for (size_t i = 0; i < gone; i++) {
        struct tide__histogram_chunk *chunk = series->chunks[gone - 1 - i];

        tide__histograms_take(&head->histograms, series, gone - 1 - i, 1);
        defer_free(head, chunk);
    }
    if (series->count == 0 && series->open.first_ms < cut_ms) {
        struct tide__record *r = tide__record(&head->records, ref);

        TIDE_ASSERT(r != NULL);
        r->open.owner &= (uint8_t)~TIDE__HISTOGRAMS;
        tide__histograms_remove(&head->histograms, ref);
    }
    return TIDE_OK;
}
