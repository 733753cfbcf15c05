/* Appends samples: decides to which chunk, and to which row of which column, a sample goes. */
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* Samples whose memory is prefetched together. It fits into the first level of the cache. */
#define GROUP_SAMPLES 128u
/* Samples that are appended in the time of a cache miss. */
#define MISS_SAMPLES 12u

/* Returns a hash of the labels job and instance, which identify a scrape target, or 0 if one of
 * them is missing. If two targets have the same hash, they share columns, which only costs
 * space. Each HA replica scrapes a target at its own times, and so has its own hash. */
static uint64_t target_of(struct tide_head *head, uint32_t ref)
{
    const struct tide_index *index = tide__head_index_briefly(head);
    const struct tide__replica *replica = tide__replica(head->replicas, ref);
    const uint32_t series = replica == NULL ? ref : replica->series;
    struct tide_slice job = tide_index_label(index, series, TIDE_SLICE("job"));
    struct tide_slice instance = tide_index_label(index, series, TIDE_SLICE("instance"));
    uint64_t hash;

    if (job.len == 0 || instance.len == 0)
        return 0;
    hash = tide_hash64(instance, tide_hash64(job, replica == NULL ? 0 : replica->id));
    return hash == 0 ? 1 : hash;
}

/* ---- Chunks ---- */

/* Gets the stream that an open chunk is sealed as. It lies in the scratch buffers. Packed streams
 * decode several times faster, so they are preferred unless they are more than an eighth longer.
 * Values that hardly ever change are such a case, but their plain streams decode quickly, too. */
static struct tide_slice sealed_stream(const struct tide_head *head, const struct tide__record *r,
                                       struct tide__scratch *scratch, bool *packed)
{
    const size_t bytes = tide_chunk_copy(&head->segments, &r->open, scratch->bytes,
                                         sizeof(scratch->bytes) - TIDE_CHUNK_PAD);
    size_t packed_bytes = 0, packed_max = bytes + bytes / 8 + 8;

    if (packed_max > sizeof(scratch->packed))
        packed_max = sizeof(scratch->packed);
    /* A stream from a corrupt checkpoint may not decode: then it is kept as it is. */
    if ((r->open.owner & TIDE__TIMED) == 0 &&
        tide_chunk_decode((struct tide_slice){scratch->bytes, bytes}, r->count, scratch->values) ==
            TIDE_OK)
        packed_bytes = tide_chunk_pack(scratch->values, r->count, scratch->packed, packed_max);
    *packed = packed_bytes > 0;
    return *packed ? (struct tide_slice){scratch->packed, packed_bytes}
                   : (struct tide_slice){scratch->bytes, bytes};
}

/* Moves the samples of the open chunk to the out-of-order samples, instead of sealing it. A newer
 * sample follows them. */
static enum tide_err scatter(struct tide_head *head, uint32_t ref, struct tide__record *r)
{
    const bool timed = (r->open.owner & TIDE__TIMED) != 0;
    const uint32_t count = r->count;
    struct tide__scratch scratch;
    const struct tide_slice stream = {scratch.bytes,
                                      tide_chunk_copy(&head->segments, &r->open, scratch.bytes,
                                                      sizeof(scratch.bytes) - TIDE_CHUNK_PAD)};
    enum tide_err err;

    if (timed) {
        err = tide_chunk_decode_timed(stream, count, tide__open_start_ms(head, r), scratch.times,
                                      scratch.values);
    } else {
        err = tide_chunk_decode(stream, count, scratch.values);
        for (uint32_t i = 0; i < count; i++)
            scratch.times[i] =
                tide__column_ms(head->columns.items[r->column], (uint32_t)r->row + i);
        /* Discourages the series from using columns that no other series shares. */
        if (r->misfits < UINT8_MAX)
            r->misfits++;
    }
    tide__open_drop(head, r);
    for (uint32_t i = 0; i < count && err == TIDE_OK; i++) {
        uint64_t bits;

        memcpy(&bits, &scratch.values[i], sizeof(bits));
        err = tide__ooo_put(head, ref, r, scratch.times[i], bits);
    }
    return err;
}

/* Seals the open chunk. Afterwards the record has none, and its clock, if it had one, is free. */
static enum tide_err seal(struct tide_head *head, uint32_t ref, struct tide__record *r)
{
    bool timed = (r->open.owner & TIDE__TIMED) != 0, packed = false;
    size_t skip = timed ? sizeof(uint32_t) : 0;
    struct tide__scratch scratch;
    struct tide_slice stream;
    struct tide__sealed *chunk;
    uint32_t id;
    enum tide_err err;

    if (!tide__slab_pool_wants(&head->slab_pool, tide__open_start_ms(head, r), r->count))
        return scatter(head, ref, r);
    stream = sealed_stream(head, r, &scratch, &packed);
    err = tide__slab_pool_add(&head->slab_pool, tide__open_start_ms(head, r), stream.len + skip,
                              r->count, r->sealed, &id);
    if (err != TIDE_OK)
        return err;
    chunk = tide__slab_pool_at(&head->slab_pool, id);
    chunk->packed = packed;
    if (timed) {
        const struct tide__clock *clock = tide__clock(&head->clocks, r->column);

        chunk->timed = 1;
        chunk->first = clock->first;
        memcpy(tide__sealed_data(chunk), &clock->clock.last, sizeof(uint32_t));
    } else {
        chunk->first = r->column;
        chunk->row = r->row;
    }
    memcpy(tide__sealed_data(chunk) + skip, stream.ptr, stream.len);
    r->sealed = id;
    tide__map_slab_later(head, &head->slab_pool, &head->mapping.queue);
    if (r->count >= TIDE__FIT_SAMPLES)
        r->misfits = 0;
    tide__open_drop(head, r);
    return TIDE_OK;
}

/* Returns the number of samples after which a new chunk is cut. The length of the first chunk of
 * each partition depends on the identity of the series, so that a million chunks are not sealed in
 * the same second. */
static uint16_t choose_cut(struct tide_head *head, uint32_t ref, const struct tide__record *r,
                           int64_t start_ms)
{
    uint32_t samples = head->options.chunk_samples;

    if (tide__slab_pool_at(&head->slab_pool, r->sealed) != NULL &&
        tide__slab_pool_start(&head->slab_pool, r->sealed) == start_ms)
        return (uint16_t)samples;
    if (r->open.owner & TIDE__IS_REPLICA)
        ref = tide__replica(head->replicas, ref)->series;
    return (uint16_t)(samples - samples / 2 +
                      tide_index_order_key(tide__head_index_briefly(head), ref) % samples);
}

static enum tide_err begin_timed(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                 int64_t start_ms, int64_t ts_ms, uint64_t bits)
{
    struct tide__clock *clock;
    uint32_t id;
    enum tide_err err = tide__clock_take(head, &id);

    if (err != TIDE_OK)
        return err;
    clock = tide__clock(&head->clocks, id);
    *clock = (struct tide__clock){.start_ms = start_ms, .first = (uint32_t)(ts_ms - start_ms)};
    r->open.owner |= TIDE__TIMED;
    r->column = id;
    r->row = 0;
    r->count = 1;
    r->cut = choose_cut(head, ref, r, start_ms);
    head->open_samples++;
    return tide_chunk_append_timed(&head->segments, &r->open, &clock->clock, clock->first, bits);
}

static enum tide_err begin_at_row(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                  const struct tide__column *column, uint32_t row, uint64_t bits)
{
    r->column = column->id;
    r->row = (uint16_t)row;
    r->count = 1;
    r->cut = choose_cut(head, ref, r, column->start_ms);
    head->open_samples++;
    return tide_chunk_append(&head->segments, &r->open, bits);
}

static enum tide_err add_row(struct tide_head *head, struct tide__column *column, uint32_t offset)
{
    void *old = NULL;
    enum tide_err err = TIDE_OK;

    if (column->count == column->capacity)
        err = tide__head_reserve_deferred(head, 1);
    if (err == TIDE_OK)
        err = tide__columns_add_row(&head->columns, column, offset, &old);
    if (old != NULL)
        tide__head_defer_free(head, old);
    return err;
}

/* ---- Beginning a chunk ---- */

/* Returns the row at which a chunk can begin whose first sample has this offset: an existing row,
 * or the next one (column->count) if may_add is set. Returns TIDE__COLUMN_ROWS_MAX if there is
 * none. */
static uint32_t row_for(const struct tide__column *column, uint32_t offset, bool may_add)
{
    uint32_t row;

    if (column->count > 0 && tide__column_offset(column, column->count - 1) == offset)
        return column->count - 1;
    if (column->count == 0 || tide__column_offset(column, column->count - 1) < offset)
        return may_add ? column->count : TIDE__COLUMN_ROWS_MAX;
    row = tide__column_row(column, 0, offset);
    return tide__column_offset(column, row) == offset ? row : TIDE__COLUMN_ROWS_MAX;
}

/* Begins a chunk and chooses its timestamps. In order of preference: a column of the target that
 * has this timestamp as a row; the column of the given track, if the timestamp can be added to it;
 * a new track; a timed chunk.
 * avoid  A column that the series has just left, or TIDE__COLUMN_NONE. */
static enum tide_err begin_in_columns(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                      uint64_t target, uint32_t track, uint32_t avoid,
                                      int64_t start_ms, int64_t ts_ms, uint64_t bits)
{
    uint32_t offset = (uint32_t)(ts_ms - start_ms), row, row_of_track = 0, used = 0;
    struct tide__column *column = NULL, *of_track = NULL;
    enum tide_err err;

    if (r->misfits <= TIDE__MISFITS_TIMED)
        column = tide__columns_find(&head->columns, target, start_ms);
    while (column != NULL) {
        used |= 1u << column->track;
        if (column->id != avoid) {
            row = row_for(column, offset, column->track == track);
            if (row < column->count)
                return begin_at_row(head, ref, r, column, row, bits);
            if (row < TIDE__COLUMN_ROWS_MAX) {
                of_track = column;
                row_of_track = row;
            }
        }
        column = column->next_track == TIDE__COLUMN_NONE ? NULL
                                                         : head->columns.items[column->next_track];
    }
    if (r->misfits >= TIDE__MISFITS_TIMED)
        return begin_timed(head, ref, r, start_ms, ts_ms, bits);
    if (of_track == NULL) {
        if (track >= TIDE__TRACKS_MAX || used >> track & 1)
            track = (uint32_t)__builtin_ctz(~used);
        if (track >= TIDE__TRACKS_MAX)
            return begin_timed(head, ref, r, start_ms, ts_ms, bits);
        err = tide__columns_add(&head->columns, target, start_ms, track, &of_track);
        if (err != TIDE_OK)
            return err;
    }
    err = add_row(head, of_track, offset);
    return err == TIDE_OK ? begin_at_row(head, ref, r, of_track, row_of_track, bits) : err;
}

/* Begins a chunk for a series that does not follow a column at present. */
static enum tide_err begin_chunk(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                 int64_t ts_ms, uint64_t bits)
{
    int64_t start_ms = tide__partition_start(head, ts_ms);
    uint64_t target = target_of(head, ref);

    if (target == 0)
        return begin_timed(head, ref, r, start_ms, ts_ms, bits);
    return begin_in_columns(head, ref, r, target, 0, TIDE__COLUMN_NONE, start_ms, ts_ms, bits);
}

/* ---- Appending the next sample ---- */

/* Appends a sample that is newer than all others of the series, whose open chunk is timed. */
static enum tide_err append_timed(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                  int64_t ts_ms, uint64_t bits)
{
    struct tide__clock *clock = tide__clock(&head->clocks, r->column);
    int64_t start_ms = clock->start_ms;
    enum tide_err err;

    if (ts_ms - start_ms < head->options.partition_ms && r->count < r->cut) {
        r->count++;
        head->open_samples++;
        return tide_chunk_append_timed(&head->segments, &r->open, &clock->clock,
                                       (uint32_t)(ts_ms - start_ms), bits);
    }
    err = seal(head, ref, r);
    if (err != TIDE_OK)
        return err;
    if (ts_ms - start_ms < head->options.partition_ms)
        return begin_timed(head, ref, r, start_ms, ts_ms, bits);
    /* In a new partition the series may be in step with its target again, so it gets one more
     * attempt. */
    if (r->misfits > TIDE__MISFITS_TIMED)
        r->misfits = TIDE__MISFITS_TIMED;
    return begin_chunk(head, ref, r, ts_ms, bits);
}

/* Appends a sample that is newer than all others of the series, whose open chunk follows a column,
 * but whose timestamp is not the next row of it. */
static enum tide_err append_beside(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                   int64_t ts_ms, uint64_t bits)
{
    struct tide__column *column = head->columns.items[r->column];
    uint32_t next = (uint32_t)r->row + r->count, row, offset;
    uint64_t target = column->target;
    bool is_short = r->count < TIDE__MISFIT_SAMPLES;
    enum tide_err err = seal(head, ref, r);

    if (err != TIDE_OK)
        return err;
    if (ts_ms - column->start_ms >= head->options.partition_ms)
        return begin_in_columns(head, ref, r, target, column->track, TIDE__COLUMN_NONE,
                                tide__partition_start(head, ts_ms), ts_ms, bits);
    offset = (uint32_t)(ts_ms - column->start_ms);
    row = row_for(column, offset, true);
    if (row != next && is_short && r->misfits < UINT8_MAX)
        r->misfits++;
    if (row == TIDE__COLUMN_ROWS_MAX ||
        (row != next && is_short && r->misfits >= TIDE__MISFITS_MOVE))
        return begin_in_columns(head, ref, r, target, UINT32_MAX, column->id, column->start_ms,
                                ts_ms, bits);
    if (row == column->count) {
        err = add_row(head, column, offset);
        if (err != TIDE_OK)
            return err;
    }
    return begin_at_row(head, ref, r, column, row, bits);
}

static enum tide_err append_slow(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                 int64_t ts_ms, uint64_t bits, enum tide__outcome *outcome)
{
    int64_t last_ms;

    *outcome = TIDE__STORED;
    if (r->count == 0)
        return begin_chunk(head, ref, r, ts_ms, bits);
    last_ms = tide__open_last_ms(head, r);
    if (ts_ms < last_ms)
        return tide__ooo_append(head, ref, r, ts_ms, bits, outcome);
    if (ts_ms == last_ms) {
        *outcome = bits == r->open.last ? TIDE__DUPLICATE : TIDE__CONFLICT;
        return TIDE_OK;
    }
    /* The open chunk may have to be sealed now. A truncation must not lose the samples that it
     * keeps, so it may use the reserve of slab numbers. */
    if (!tide__slab_pool_accepts(&head->slab_pool) && head->truncation == NULL) {
        *outcome = TIDE__FULL;
        return TIDE_OK;
    }
    return r->open.owner & TIDE__TIMED ? append_timed(head, ref, r, ts_ms, bits)
                                       : append_beside(head, ref, r, ts_ms, bits);
}

/* Appends a sample. In the common case its timestamp is the next row of the column, which another
 * series of the target has already added, or which is added now. */
static inline enum tide_err append_one(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                       int64_t ts_ms, uint64_t bits, enum tide__outcome *outcome)
{
    if (r->count > 0 && r->count < r->cut && (r->open.owner & TIDE__TIMED) == 0) {
        struct tide__column *column = head->columns.items[r->column];
        uint32_t row = (uint32_t)r->row + r->count;
        uint64_t offset = (uint64_t)ts_ms - (uint64_t)column->start_ms;

        if (row == column->count && offset < (uint64_t)head->options.partition_ms &&
            offset > tide__column_offset(column, row - 1) && row < TIDE__COLUMN_ROWS_MAX) {
            enum tide_err err = add_row(head, column, (uint32_t)offset);

            if (err != TIDE_OK)
                return err;
        }
        if (row < column->count && offset == tide__column_offset(column, row)) {
            r->count++;
            head->open_samples++;
            *outcome = TIDE__STORED;
            return tide_chunk_append(&head->segments, &r->open, bits);
        }
    }
    return append_slow(head, ref, r, ts_ms, bits, outcome);
}

enum tide_err tide__sample_append(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                  int64_t ts_ms, uint64_t bits, enum tide__outcome *outcome)
{
    tide__zone_extend(tide__zone_of(&head->zones, ref), ts_ms);
    return append_one(head, ref, r, ts_ms, bits, outcome);
}

enum tide_err tide__start_store(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                int64_t ts_ms, int64_t start_ms)
{
    int64_t newest_ms = ts_ms;
    bool any;
    enum tide_err err;

    if (start_ms == 0 && (r->open.owner & TIDE__STARTS) == 0)
        return TIDE_OK;
    (void)tide__newest_ms(head, ref, r, &newest_ms);
    err = tide__starts_set(&head->starts, ref, ts_ms, start_ms, ts_ms == newest_ms, &any);
    if (err != TIDE_OK)
        return err;
    if (any)
        r->open.owner |= TIDE__STARTS;
    else
        r->open.owner &= (uint8_t)~TIDE__STARTS;
    return TIDE_OK;
}

struct tide_head_time_range tide__head_time_range(const struct tide_head_time_range *time_range)
{
    struct tide_head_time_range accepted = {-TIDE_HEAD_TIME_MS_MAX, TIDE_HEAD_TIME_MS_MAX};

    if (time_range != NULL && time_range->oldest_ms > accepted.oldest_ms)
        accepted.oldest_ms = time_range->oldest_ms;
    if (time_range != NULL && time_range->newest_ms < accepted.newest_ms)
        accepted.newest_ms = time_range->newest_ms;
    return accepted;
}

enum tide_err tide__head_reject(struct tide_head_rejects *rejects, size_t index, enum tide_err why)
{
    enum tide_err err = tide_mem_grow((void **)&rejects->items, &rejects->capacity,
                                      rejects->count + 1, sizeof(*rejects->items));

    if (err == TIDE_OK)
        rejects->items[rejects->count++] =
            (struct tide_push_reject){.index = (uint32_t)index, .why = why};
    return err;
}

void tide__head_duplicate(struct tide_head_rejects *rejects, size_t index)
{
    const uint32_t narrow = (uint32_t)index;

    rejects->duplicates++;
    if (rejects->duplicate_indexes != NULL)
        tide_buf_add(rejects->duplicate_indexes, &narrow, sizeof(narrow));
}

/* ---- Prefetching ---- */

/* The next segments of the open chunks that a group of samples will seal. */
struct chains {
    uint32_t ids[GROUP_SAMPLES];
    size_t count;
};

static bool follows_column(const struct tide__record *r)
{
    return r->count > 0 && (r->open.owner & TIDE__TIMED) == 0;
}

/* Prefetches the next segment of each chain. A chunk may have been sealed meanwhile. Its segments
 * are then free or in another chain, which only makes the prefetch useless. */
static void chains_step(const struct tide_head *head, struct chains *chains)
{
    size_t left = 0;

    for (size_t i = 0; i < chains->count; i++) {
        const uint32_t next = tide_segment_at(&head->segments, chains->ids[i])->next;

        if (next != 0) {
            __builtin_prefetch(tide_segment_at(&head->segments, next));
            chains->ids[left++] = next;
        }
    }
    chains->count = left;
}

/* Gets the records of a group of samples, and prefetches what appending them will read. All of that
 * has left the cache since the last scrape, and each address is known only after the read before
 * it. So each pass does one step for all samples, and their cache misses overlap. */
static void prefetch_group(const struct tide_head *head, const uint32_t *refs, size_t count,
                           struct tide__record **records, struct chains *chains)
{
    TIDE_ASSERT(count > 0);
    chains->count = 0;
    for (size_t i = 0; i < count; i++) {
        records[i] = tide__record(&head->records, refs[i]);
        __builtin_prefetch(records[i], 1);
        if (head->ooo.count > 0)
            __builtin_prefetch(tide__ooo_slot(&head->ooo, refs[i]));
    }
    if (head->segments.free != 0)
        __builtin_prefetch(tide_segment_at(&head->segments, head->segments.free), 1);
    for (size_t i = 0; i < count; i++) {
        const struct tide__record *r = records[i];

        if (r == NULL)
            continue;
        if (follows_column(r))
            __builtin_prefetch(&head->columns.items[r->column]);
        if ((r->open.owner & TIDE__OOO) != 0)
            __builtin_prefetch(tide__ooo_at(&head->ooo, refs[i]), 1);
        if (r->count == r->cut && r->open.newest != 0) {
            __builtin_prefetch(tide_segment_at(&head->segments, r->open.newest));
            chains->ids[chains->count++] = r->open.newest;
        }
    }
    for (size_t i = 0; i < count; i++) {
        const struct tide__record *r = records[i];

        if (r != NULL && follows_column(r))
            __builtin_prefetch(head->columns.items[r->column], 1);
        if (r != NULL && (r->open.owner & TIDE__OOO) != 0)
            tide__ooo_prefetch(tide__ooo_at(&head->ooo, refs[i]));
    }
}

/* ---- Appending many samples ---- */

/* Checks the rare reasons to reject a sample: its series is unknown, its timestamp is out of range,
 * or the series has a histogram at that time. *why is TIDE_OK if there is no such reason. */
static enum tide_err check_odd(struct tide_head *head, uint32_t ref, const struct tide__record *r,
                               int64_t ts_ms, const struct tide_head_time_range *time_range,
                               enum tide_err *why)
{
    bool exists = false;
    enum tide_err err = TIDE_OK;

    *why = TIDE_ERR_NOT_FOUND;
    if (tide__is_series(r))
        *why = tide_head_time_range_check(time_range, ts_ms);
    if (*why == TIDE_OK)
        err = tide__histogram_exists(head, ref, ts_ms, &exists);
    if (exists)
        *why = TIDE_ERR_DUPLICATE_TIMESTAMP;
    return err;
}

/* Times for which tide__head_track_sample() need not be called again while the lock is held: they
 * are in one bucket of the changes, and within the time range of the head. */
struct tracked {
    int64_t from_ms;
    uint64_t length_ms;
};

static struct tracked track(struct tide_head *head, int64_t ts_ms)
{
    int64_t from_ms = ts_ms & -TIDE_CHANGES_BUCKET_MS;
    int64_t last_ms = from_ms + TIDE_CHANGES_BUCKET_MS - 1;

    tide__head_track_sample(head, ts_ms);
    if (head->truncation != NULL) /* Its own time range must see each sample. */
        return (struct tracked){0, 0};
    from_ms = from_ms > head->min_ms ? from_ms : head->min_ms;
    last_ms = last_ms < head->max_ms ? last_ms : head->max_ms;
    return (struct tracked){from_ms, (uint64_t)(last_ms - from_ms) + 1};
}

static enum tide_err append_slice(struct tide_head *head, const uint32_t *refs,
                                  const int64_t *times_ms, const uint64_t *bits,
                                  const int64_t *starts_ms, size_t first, size_t end,
                                  const struct tide_head_time_range *time_range,
                                  struct tide_head_rejects *rejects)
{
    const int64_t oldest_ms = time_range->oldest_ms, newest_ms = time_range->newest_ms;
    struct tide__record *records[GROUP_SAMPLES];
    struct chains chains;
    struct tracked tracked = {0, 0};
    /* The samples of a scrape have one time, and mostly the zone of the one before. */
    uint32_t noted_zone = UINT32_MAX;
    int64_t noted_ms = 0;
    enum tide_err err = TIDE_OK;

    chains.count = 0;
    for (size_t i = first; i < end && err == TIDE_OK; i++) {
        const size_t at = (i - first) % GROUP_SAMPLES;
        struct tide__record *r;
        enum tide__outcome outcome;
        enum tide_err why;

        if (at == 0)
            prefetch_group(head, refs + i, end - i < GROUP_SAMPLES ? end - i : GROUP_SAMPLES,
                           records, &chains);
        if (at % MISS_SAMPLES == 0)
            chains_step(head, &chains);
        r = records[at];
        if (r == NULL ||
            (r->open.owner & (TIDE__LIVE | TIDE__HISTOGRAMS | TIDE__IS_REPLICA)) != TIDE__LIVE ||
            times_ms[i] < oldest_ms || times_ms[i] > newest_ms) {
            err = check_odd(head, refs[i], r, times_ms[i], time_range, &why);
            if (err == TIDE_OK && why != TIDE_OK) {
                err = tide__head_reject(rejects, i, why);
                continue;
            }
            if (err != TIDE_OK)
                break;
        }
        TIDE_ASSERT(r->generation == head->generation);
        err = append_one(head, refs[i], r, times_ms[i], bits[i], &outcome);
        if (err != TIDE_OK)
            break;
        if (outcome == TIDE__STORED) {
            if (head->journals != NULL) {
                const struct tide__journal_entry entry = {.ref = refs[i],
                                                          .ts_ms = times_ms[i],
                                                          .start_ms =
                                                              starts_ms == NULL ? 0 : starts_ms[i],
                                                          .bits = bits[i]};

                tide__journals_add(head, &entry, NULL);
            }
            if (refs[i] / TIDE__ZONE_REFS != noted_zone || times_ms[i] != noted_ms) {
                noted_zone = refs[i] / TIDE__ZONE_REFS;
                noted_ms = times_ms[i];
                tide__zone_extend(tide__zone_of(&head->zones, refs[i]), noted_ms);
            }
            if ((uint64_t)times_ms[i] - (uint64_t)tracked.from_ms >= tracked.length_ms)
                tracked = track(head, times_ms[i]);
            if (starts_ms != NULL || (r->open.owner & TIDE__STARTS) != 0)
                err = tide__start_store(head, refs[i], r, times_ms[i],
                                        starts_ms == NULL ? 0 : starts_ms[i]);
        } else if (outcome == TIDE__DUPLICATE) {
            tide__head_duplicate(rejects, i);
        } else {
            err = tide__head_reject(
                rejects, i, outcome == TIDE__FULL ? TIDE_ERR_LIMIT : TIDE_ERR_DUPLICATE_TIMESTAMP);
        }
    }
    return err;
}

enum tide_err tide_head_append(struct tide_head *head, const uint32_t *refs,
                               const int64_t *times_ms, const uint64_t *bits,
                               const int64_t *starts_ms, size_t count,
                               const struct tide_head_time_range *time_range,
                               struct tide_head_rejects *rejects)
{
    const struct tide_head_time_range accepted = tide__head_time_range(time_range);
    enum tide_err err = TIDE_OK;

    for (size_t first = 0; first < count && err == TIDE_OK;
         first += tide_knobs.head_append_slice_samples) {
        size_t end = count - first < tide_knobs.head_append_slice_samples
                         ? count
                         : first + tide_knobs.head_append_slice_samples;

        tide__head_lock_write(head);
        err = append_slice(head, refs, times_ms, bits, starts_ms, first, end, &accepted, rejects);
        tide__mark_choice_changed(head, refs + first, times_ms + first, end - first);
        tide__head_unlock(head);
    }
    return err;
}
