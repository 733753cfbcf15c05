/* Finds out which series have a sample in a time range. The first and last timestamps of chunks
 * nearly always tell, and so do the rows of timestamp columns. Samples are decoded only if the
 * range lies strictly within a chunk that has its own timestamps. */
#include "read_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"

/* In rising order, so that the answer for a series is the greatest one for its chunks. */
enum presence { ABSENT, UNCERTAIN, PRESENT };

struct slice {
    struct tide_head *head;
    int64_t mint_ms, maxt_ms;
    const uint32_t *refs;
    size_t count;
    const struct tide__record *records[TIDE_KNOB_MAX(head_presence_slice_series)];
    /* The sealed chunk that is examined next, or 0. */
    uint32_t next[TIDE_KNOB_MAX(head_presence_slice_series)];
    enum presence found[TIDE_KNOB_MAX(head_presence_slice_series)];
};

static enum presence greater(enum presence a, enum presence b)
{
    return a > b ? a : b;
}

/* Tests a chunk by the times of its first and last sample. */
static enum presence test_span(const struct slice *s, int64_t first_ms, int64_t last_ms)
{
    if (last_ms < s->mint_ms || first_ms > s->maxt_ms)
        return ABSENT;
    return first_ms >= s->mint_ms || last_ms <= s->maxt_ms ? PRESENT : UNCERTAIN;
}

/* Tests a chunk that follows a column from a row on, and has samples on both sides of the range. */
static enum presence test_rows(const struct slice *s, uint32_t column_id, uint32_t row)
{
    const struct tide__column *column = s->head->columns.items[column_id];

    row = tide__column_row(column, row, (uint32_t)(s->mint_ms - column->start_ms));
    TIDE_ASSERT(row < column->count);
    return tide__column_ms(column, row) <= s->maxt_ms ? PRESENT : ABSENT;
}

static enum presence test_histograms(const struct slice *s, uint32_t ref)
{
    const struct tide__histograms *series = tide__histograms_find(&s->head->histograms, ref);
    enum presence found = test_span(s, series->open.first_ms, series->open.last_ms);

    for (size_t k = series->count; k-- > 0 && found != PRESENT;) {
        if (series->chunks[k]->last_ms < s->mint_ms)
            break;
        found =
            greater(found, test_span(s, series->chunks[k]->first_ms, series->chunks[k]->last_ms));
    }
    return found;
}

static enum presence test_out_of_order(const struct slice *s, uint32_t ref)
{
    const struct tide__ooo *ooo = tide__ooo_at(&s->head->ooo, ref);
    enum presence found =
        tide__ooo_count_between(ooo, s->mint_ms, s->maxt_ms) > 0 ? PRESENT : ABSENT;

    for (size_t k = 0; k < ooo->chunk_count && found != PRESENT; k++) {
        const struct tide__ooo_chunk *chunk = ooo->chunks[k];

        found = greater(
            found, test_span(s, chunk->start_ms + chunk->first, chunk->start_ms + chunk->last));
    }
    return found;
}

/* Tests a series with replicas. A sample of one may not be chosen, but then a sample is chosen that
 * is less than a margin away. So the newest sample decides if it is well within the range. */
static enum presence test_replicas(const struct slice *s, uint32_t ref)
{
    int64_t newest_ms;

    if (!tide_head_newest_ms(s->head, ref, &newest_ms) || newest_ms < s->mint_ms)
        return ABSENT;
    if (newest_ms - (tide__may_be_slow(s->head->replicas, ref) ? TIDE__SLOW_MARGIN_MS
                                                               : TIDE__MARGIN_MS_MAX) >=
            s->mint_ms &&
        newest_ms <= s->maxt_ms)
        return PRESENT;
    return UNCERTAIN;
}

/* Tests all of series i but its sealed chunks, and notes whether those have to be examined. */
static void test_record(struct slice *s, size_t i)
{
    const struct tide__record *r = s->records[i];
    enum presence found = ABSENT;

    if (r->open.owner & TIDE__HAS_REPLICAS) {
        s->found[i] = test_replicas(s, s->refs[i]);
        return;
    }
    if (r->count > 0) {
        const int64_t first_ms = tide__open_first_ms(s->head, r);

        found = test_span(s, first_ms, tide__open_last_ms(s->head, r));
        if (found == UNCERTAIN && (r->open.owner & TIDE__TIMED) == 0)
            found = test_rows(s, r->column, r->row);
        if (first_ms > s->maxt_ms)
            s->next[i] = r->sealed;
    }
    if (found != PRESENT && (r->open.owner & TIDE__HISTOGRAMS) != 0)
        found = greater(found, test_histograms(s, s->refs[i]));
    if (found != PRESENT && (r->open.owner & TIDE__OOO) != 0)
        found = greater(found, test_out_of_order(s, s->refs[i]));
    if (found == PRESENT)
        s->next[i] = 0;
    s->found[i] = found;
}

/* Tests the next sealed chunk of series i. The first that does not lie after the range decides. */
static void test_sealed(struct slice *s, size_t i)
{
    struct tide__sealed *chunk = tide__chain_at(s->head, s->records[i], s->next[i]);
    int64_t first_ms, last_ms;
    enum presence found;

    if (chunk == NULL) {
        s->next[i] = 0;
        return;
    }
    tide__sealed_range(s->head, s->next[i], chunk, &first_ms, &last_ms);
    found = test_span(s, first_ms, last_ms);
    if (found == UNCERTAIN && !chunk->timed)
        found = test_rows(s, chunk->first, chunk->row);
    s->found[i] = greater(s->found[i], found);
    s->next[i] = first_ms > s->maxt_ms ? chunk->older : 0;
}

/* Each record, and each link of a chain of chunks, is a cache miss. So all series take one step at
 * a time, and what they read in it is prefetched. The caller holds the lock. */
static void test_slice(struct slice *s)
{
    bool has_more = true;

    for (size_t i = 0; i < s->count; i++) {
        s->records[i] = tide__zone_excludes(&s->head->zones, s->refs[i], s->mint_ms, s->maxt_ms)
                            ? NULL
                            : tide__record(&s->head->records, s->refs[i]);
        s->next[i] = 0;
        s->found[i] = ABSENT;
        __builtin_prefetch(s->records[i]);
    }
    for (size_t i = 0; i < s->count; i++)
        if (s->records[i] != NULL && s->mint_ms <= s->maxt_ms)
            test_record(s, i);
    while (has_more) {
        has_more = false;
        for (size_t i = 0; i < s->count; i++)
            __builtin_prefetch(tide__slab_pool_at(&s->head->slab_pool, s->next[i]));
        for (size_t i = 0; i < s->count; i++) {
            if (s->next[i] != 0)
                test_sealed(s, i);
            has_more = has_more || s->next[i] != 0;
        }
    }
}

/* Decides the uncertain series of a slice by their samples. */
static enum tide_err read_uncertain(struct slice *s, uint64_t flushes,
                                    struct tide_query_limits *limits)
{
    const struct tide__view view = {tide__read_chosen_slice, flushes, INT64_MIN};
    uint32_t refs[TIDE_KNOB_MAX(head_presence_slice_series)];
    struct tide_batch batch = {.arena = NULL};
    size_t count = 0;
    enum tide_err err;

    for (size_t i = 0; i < s->count; i++)
        if (s->found[i] == UNCERTAIN)
            refs[count++] = s->refs[i];
    if (count == 0)
        return TIDE_OK;
    batch.arena = tide_arena_new(0);
    if (batch.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__head_read(s->head, refs, count, s->mint_ms, s->maxt_ms, &view, limits, &batch);
    for (size_t i = 0, k = 0; err == TIDE_OK && i < s->count; i++)
        if (s->found[i] == UNCERTAIN)
            s->found[i] = batch.series[k++].count > 0 ? PRESENT : ABSENT;
    tide_arena_free(batch.arena);
    return err;
}

enum tide_err tide__head_find_present(struct tide_head *head, const uint32_t *refs, size_t count,
                                      int64_t mint_ms, int64_t maxt_ms, uint64_t flushes,
                                      struct tide_query_limits *limits, bool *present)
{
    struct slice s = {.head = head, .maxt_ms = maxt_ms};
    enum tide_err err = TIDE_OK;

    for (size_t first = 0; err == TIDE_OK && first < count; first += s.count) {
        s.refs = refs + first;
        s.count = count - first < tide_knobs.head_presence_slice_series
                      ? count - first
                      : tide_knobs.head_presence_slice_series;
        tide__head_lock_read(head);
        s.mint_ms = mint_ms > head->floor_ms ? mint_ms : head->floor_ms;
        if (tide__head_has_flushed(head, flushes, mint_ms))
            err = TIDE_ERR_UNAVAILABLE;
        else
            test_slice(&s);
        tide__head_unlock(head);
        if (err == TIDE_OK)
            err = read_uncertain(&s, flushes, limits);
        for (size_t i = 0; err == TIDE_OK && i < s.count; i++)
            present[first + i] = s.found[i] == PRESENT;
        if (err == TIDE_OK && first + s.count < count)
            err = tide_query_check(limits);
    }
    return err;
}
