/* Appends out-of-order samples: checks whether the timestamp exists, finds the place for the
 * sample, and decides when samples are compressed. */
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* The result of looking for a timestamp: a value, or the gap between two samples around it. */
struct lookup {
    bool found;
    uint64_t bits;
    int64_t gap_low_ms;
    int64_t gap_high_ms;
};

static uint64_t bits_at(const double *values, size_t i)
{
    uint64_t bits;

    memcpy(&bits, &values[i], sizeof(bits));
    return bits;
}

/* Looks up ts_ms in a chunk that follows a column. Values are decoded only if the timestamp
 * exists. */
static enum tide_err find_in_rows(struct tide__scratch *scratch, const struct tide__column *column,
                                  uint32_t first, uint32_t count, struct tide_slice stream,
                                  bool packed, int64_t ts_ms, struct lookup *out)
{
    uint32_t row = tide__column_row(column, first, (uint32_t)(ts_ms - column->start_ms));
    double value = 0;
    enum tide_err err;

    TIDE_ASSERT(row < first + count);
    if (tide__column_ms(column, row) != ts_ms) {
        TIDE_ASSERT(row > first);
        out->gap_low_ms = tide__column_ms(column, row - 1);
        out->gap_high_ms = tide__column_ms(column, row);
        return TIDE_OK;
    }
    err = tide__decode_values(stream, packed, row - first, 1, scratch->values, &value);
    out->found = true;
    out->bits = bits_at(&value, 0);
    return err;
}

static enum tide_err find_in_timed(struct tide__scratch *scratch, int64_t start_ms, size_t count,
                                   struct tide_slice stream, int64_t ts_ms, struct lookup *out)
{
    size_t i = 0;
    enum tide_err err =
        tide_chunk_decode_timed(stream, count, start_ms, scratch->times, scratch->values);

    if (err != TIDE_OK)
        return err;
    while (i < count && scratch->times[i] < ts_ms)
        i++;
    out->found = i < count && scratch->times[i] == ts_ms;
    if (out->found)
        out->bits = bits_at(scratch->values, i);
    else if (i == 0 || i == count) /* The checkpoint was corrupt. */
        return TIDE_ERR_CORRUPT;
    if (!out->found) {
        out->gap_low_ms = scratch->times[i - 1];
        out->gap_high_ms = scratch->times[i];
    }
    return TIDE_OK;
}

/* Looks up ts_ms, which is before the newest sample, in the chunks that are not out of order. */
static enum tide_err look_up(struct tide_head *head, const struct tide__record *r, int64_t ts_ms,
                             struct lookup *out)
{
    struct tide__scratch scratch;
    struct tide__sealed *chunk;
    int64_t first_ms = tide__open_first_ms(head, r), last_ms;

    if (ts_ms >= first_ms) {
        struct tide_slice stream = {scratch.bytes,
                                    tide_chunk_copy(&head->segments, &r->open, scratch.bytes,
                                                    sizeof(scratch.bytes) - TIDE_CHUNK_PAD)};

        if (r->open.owner & TIDE__TIMED)
            return find_in_timed(&scratch, tide__clock(&head->clocks, r->column)->start_ms,
                                 r->count, stream, ts_ms, out);
        return find_in_rows(&scratch, head->columns.items[r->column], r->row, r->count, stream,
                            false, ts_ms, out);
    }
    out->gap_high_ms = first_ms;
    for (uint32_t id = r->sealed; (chunk = tide__chain_at(head, r, id)) != NULL;
         id = chunk->older) {
        tide__sealed_range(head, id, chunk, &first_ms, &last_ms);
        if (ts_ms > last_ms) {
            out->gap_low_ms = last_ms;
            return TIDE_OK;
        }
        if (ts_ms >= first_ms) {
            if (chunk->timed)
                return find_in_timed(&scratch, tide__slab_pool_start(&head->slab_pool, id),
                                     chunk->count, tide__sealed_stream(chunk), ts_ms, out);
            return find_in_rows(&scratch, head->columns.items[chunk->first], chunk->row,
                                chunk->count, tide__sealed_stream(chunk), chunk->packed, ts_ms,
                                out);
        }
        out->gap_high_ms = first_ms;
    }
    out->gap_low_ms = INT64_MIN;
    return TIDE_OK;
}

/* Looks up ts_ms among the out-of-order samples of the series. */
static enum tide_err look_up_ooo(struct tide_head *head, const struct tide__ooo *ooo, int64_t ts_ms,
                                 struct lookup *out)
{
    int64_t start_ms = tide__partition_start(head, ts_ms);
    uint32_t offset = (uint32_t)(ts_ms - start_ms);
    struct tide__ooo_place place = tide__ooo_seek(ooo, ts_ms);
    const struct tide_sample *sample = tide__ooo_next(ooo, &place);
    struct tide__scratch scratch;
    enum tide_err err;

    if (sample != NULL && sample->ts_ms == ts_ms) {
        *out = (struct lookup){.found = true, .bits = sample->bits};
        return TIDE_OK;
    }
    for (size_t i = tide__ooo_chunk_at(ooo, start_ms); i < ooo->chunk_count; i++) {
        const struct tide__ooo_chunk *chunk = ooo->chunks[i];

        if (chunk->start_ms != start_ms || chunk->first > offset)
            break;
        if (chunk->last < offset)
            continue;
        err = find_in_timed(&scratch, start_ms, chunk->count,
                            (struct tide_slice){chunk->data, chunk->bytes}, ts_ms, out);
        if (err != TIDE_OK || out->found)
            return err;
    }
    return TIDE_OK;
}

static enum tide_err decode_ooo(struct tide__scratch *scratch, const struct tide__ooo_chunk *chunk,
                                struct tide_sample *out)
{
    enum tide_err err =
        tide_chunk_decode_timed((struct tide_slice){chunk->data, chunk->bytes}, chunk->count,
                                chunk->start_ms, scratch->times, scratch->values);

    for (size_t i = 0; i < chunk->count && err == TIDE_OK; i++)
        out[i] =
            (struct tide_sample){.ts_ms = scratch->times[i], .bits = bits_at(scratch->values, i)};
    return err;
}

/* Removes the out-of-order chunks low … high-1. */
static enum tide_err remove_chunks(struct tide_head *head, struct tide__ooo *ooo, size_t low,
                                   size_t high)
{
    enum tide_err err = tide__head_reserve_deferred(head, high - low);

    if (err != TIDE_OK || high == low)
        return err;
    for (size_t i = low; i < high; i++) {
        struct tide__ooo_chunk *chunk = ooo->chunks[i];

        head->ooo.chunks--;
        head->ooo.samples -= chunk->count;
        head->ooo.bytes -= tide__ooo_chunk_bytes(chunk);
        tide__head_defer_free_chunk(head, chunk, tide__ooo_chunk_bytes(chunk), &head->ooo.mapped);
    }
    memmove(&ooo->chunks[low], &ooo->chunks[high],
            (ooo->chunk_count - high) * sizeof(struct tide__ooo_chunk *));
    ooo->chunk_count -= (uint32_t)(high - low);
    return TIDE_OK;
}

/* Moves the chunks from index `added` on, which were appended, to their places in the sorted
 * array. */
static void sort_in(struct tide__ooo *ooo, size_t added)
{
    for (size_t i = added; i < ooo->chunk_count; i++) {
        struct tide__ooo_chunk *chunk = ooo->chunks[i];
        size_t low = 0, high = i;

        TIDE_SEARCH(low, high, mid,
                    ooo->chunks[mid]->start_ms < chunk->start_ms ||
                        (ooo->chunks[mid]->start_ms == chunk->start_ms &&
                         ooo->chunks[mid]->first <= chunk->first));
        memmove(&ooo->chunks[low + 1], &ooo->chunks[low],
                (i - low) * sizeof(struct tide__ooo_chunk *));
        ooo->chunks[low] = chunk;
    }
}

/* Replaces the out-of-order chunks low … high-1 of one partition by chunks with their samples and
 * those of the run. */
static enum tide_err rewrite(struct tide_head *head, struct tide__ooo *ooo, size_t low, size_t high,
                             int64_t start_ms, const struct tide_sample *run, size_t run_count)
{
    size_t total = run_count, n = 0, added;
    struct tide_sample *all;
    struct tide__scratch scratch;
    enum tide_err err = TIDE_OK;

    for (size_t i = low; i < high; i++)
        total += ooo->chunks[i]->count;
    all = tide_mem_array(total, sizeof(*all));
    if (all == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = low; i < high && err == TIDE_OK; i++) {
        err = decode_ooo(&scratch, ooo->chunks[i], all + n);
        n += ooo->chunks[i]->count;
    }
    if (run_count > 0)
        memcpy(all + n, run, run_count * sizeof(*run));
    if (err == TIDE_OK) {
        tide__ooo_sort(all, total);
        for (size_t i = 1; i < total && err == TIDE_OK; i++)
            if (all[i - 1].ts_ms == all[i].ts_ms)
                err = TIDE_ERR_CORRUPT; /* An intact head never has a sample twice. */
    }
    if (err == TIDE_OK)
        err = remove_chunks(head, ooo, low, high);
    added = ooo->chunk_count;
    for (size_t i = 0; i < total && err == TIDE_OK; i += head->options.chunk_samples) {
        size_t part =
            total - i < head->options.chunk_samples ? total - i : head->options.chunk_samples;
        struct tide__ooo_chunk *chunk;

        err = tide__ooo_encode(&head->segments, start_ms, all + i, part, &chunk);
        if (err != TIDE_OK)
            break;
        err = tide__ooo_add_chunk(&head->ooo, ooo, chunk);
        if (err != TIDE_OK)
            tide_mem_free(chunk);
        else if (run_count > 0) /* Chunks that overlapped will probably be merged again soon. */
            tide__map_later(head, TIDE__KIND_OOO, ooo->ref, chunk, tide__ooo_chunk_bytes(chunk));
    }
    sort_in(ooo, added);
    tide_mem_free(all);
    return err;
}

/* Compresses a run of samples of one partition. Adds them to an existing chunk that has room, to
 * avoid many small chunks, or else creates a new one. */
static enum tide_err compress_run(struct tide_head *head, struct tide__ooo *ooo, int64_t start_ms,
                                  const struct tide_sample *run, size_t run_count)
{
    size_t low = tide__ooo_chunk_at(ooo, start_ms), high = low, into, overlaps = 0;
    uint32_t last = 0;
    enum tide_err err;

    while (high < ooo->chunk_count && ooo->chunks[high]->start_ms == start_ms)
        high++;
    into = high;
    while (into > low && ooo->chunks[into - 1]->count + run_count > head->options.chunk_samples)
        into--;
    if (into > low) {
        TIDE_CODE_PROBE("head: out-of-order samples join a chunk");
        err = rewrite(head, ooo, into - 1, into, start_ms, run, run_count);
    } else {
        err = rewrite(head, ooo, low, low, start_ms, run, run_count);
    }
    if (err != TIDE_OK)
        return err;
    for (high = low; high < ooo->chunk_count && ooo->chunks[high]->start_ms == start_ms; high++) {
        if (high > low && ooo->chunks[high]->first <= last)
            overlaps++;
        if (ooo->chunks[high]->last > last)
            last = ooo->chunks[high]->last;
    }
    if (overlaps <= tide_knobs.head_ooo_overlaps_max)
        return TIDE_OK;
    return rewrite(head, ooo, low, high, start_ms, NULL, 0);
}

/* Copies the uncompressed out-of-order samples of a partition to run, at most
 * tide_knobs.head_ooo_run_samples_max. Returns how many. */
static size_t run_of(const struct tide_head *head, const struct tide__ooo *ooo, int64_t start_ms,
                     struct tide_sample *run)
{
    struct tide__ooo_place place = tide__ooo_seek(ooo, start_ms);
    const struct tide_sample *sample;
    size_t count = 0;

    while (count < tide_knobs.head_ooo_run_samples_max &&
           (sample = tide__ooo_next(ooo, &place)) != NULL &&
           sample->ts_ms - start_ms < head->options.partition_ms)
        run[count++] = *sample;
    return count;
}

/* Compresses the out-of-order samples of a partition if there are at least count_min. */
static enum tide_err compress(struct tide_head *head, struct tide__ooo *ooo, int64_t start_ms,
                              size_t count_min, size_t *count)
{
    struct tide_sample run[TIDE_KNOB_MAX(head_ooo_run_samples_max)];
    enum tide_err err;

    *count = tide__ooo_count_between(ooo, start_ms, start_ms + head->options.partition_ms - 1);
    if (*count < count_min)
        return TIDE_OK;
    *count = run_of(head, ooo, start_ms, run);
    err = compress_run(head, ooo, start_ms, run, *count);
    if (err == TIDE_OK)
        tide__ooo_take(&head->ooo, ooo, start_ms, *count);
    return err;
}

/* Inserts an out-of-order sample. When samples are compressed depends only on those present, so
 * that all replicas that apply the same log do the same, also after restoring a checkpoint. */
static enum tide_err insert(struct tide_head *head, struct tide__ooo *ooo, int64_t ts_ms,
                            uint64_t bits)
{
    const int64_t start_ms = tide__partition_start(head, ts_ms);
    struct tide__ooo_place place;
    const struct tide_sample *beside;
    size_t count;
    enum tide_err err =
        tide__ooo_insert(&head->ooo, ooo, (struct tide_sample){.ts_ms = ts_ms, .bits = bits});

    if (err != TIDE_OK || ooo->count < tide_knobs.head_ooo_run_samples_min)
        return err;
    err = compress(head, ooo, start_ms, tide_knobs.head_ooo_run_samples_max, &count);
    if (err != TIDE_OK || count > 1)
        return err;
    /* This is the first sample of its partition, so a backfill has probably finished the partition
     * before or after it. */
    beside = tide__ooo_before(ooo, start_ms);
    if (beside != NULL)
        err = compress(head, ooo, tide__partition_start(head, beside->ts_ms),
                       tide_knobs.head_ooo_run_samples_min, &count);
    place = tide__ooo_seek(ooo, start_ms + head->options.partition_ms);
    beside = tide__ooo_next(ooo, &place);
    if (err == TIDE_OK && beside != NULL) {
        TIDE_CODE_PROBE("head: out-of-order samples of a neighbour are compressed");
        err = compress(head, ooo, tide__partition_start(head, beside->ts_ms),
                       tide_knobs.head_ooo_run_samples_min, &count);
    }
    return err;
}

enum tide_err tide__ooo_put(struct tide_head *head, uint32_t ref, struct tide__record *r,
                            int64_t ts_ms, uint64_t bits)
{
    struct tide__ooo *ooo;
    enum tide_err err = tide__ooo_get(&head->ooo, ref, &ooo);

    if (err != TIDE_OK)
        return err;
    r->open.owner |= TIDE__OOO;
    return insert(head, ooo, ts_ms, bits);
}

enum tide_err tide__ooo_append(struct tide_head *head, uint32_t ref, struct tide__record *r,
                               int64_t ts_ms, uint64_t bits, enum tide__outcome *outcome)
{
    struct tide__ooo *ooo = NULL;
    struct lookup lookup = {0};
    enum tide_err err = TIDE_OK;

    if (r->open.owner & TIDE__OOO) {
        ooo = tide__ooo_at(&head->ooo, ref);
        TIDE_ASSERT(ooo != NULL);
        err = look_up_ooo(head, ooo, ts_ms, &lookup);
    }
    if (err == TIDE_OK && !lookup.found &&
        (ooo == NULL || ts_ms <= ooo->gap_low_ms || ts_ms >= ooo->gap_high_ms)) {
        err = look_up(head, r, ts_ms, &lookup);
        if (err == TIDE_OK && !lookup.found) {
            err = tide__ooo_get(&head->ooo, ref, &ooo);
            if (err == TIDE_OK) {
                r->open.owner |= TIDE__OOO;
                ooo->gap_low_ms = lookup.gap_low_ms;
                ooo->gap_high_ms = lookup.gap_high_ms;
            }
        }
    }
    if (err != TIDE_OK)
        return err;
    if (lookup.found) {
        TIDE_CODE_PROBE("head: an old sample arrives again");
        *outcome = lookup.bits == bits ? TIDE__DUPLICATE : TIDE__CONFLICT;
        return TIDE_OK;
    }
    *outcome = TIDE__STORED;
    return insert(head, ooo, ts_ms, bits);
}

enum tide_err tide__ooo_truncate(struct tide_head *head, uint32_t ref, int64_t cut_ms)
{
    struct tide__ooo *ooo = tide__ooo_at(&head->ooo, ref);
    size_t chunks = 0;
    enum tide_err err;

    while (chunks < ooo->chunk_count && ooo->chunks[chunks]->start_ms < cut_ms)
        chunks++;
    tide__ooo_take(&head->ooo, ooo, INT64_MIN, tide__ooo_count_between(ooo, INT64_MIN, cut_ms - 1));
    err = remove_chunks(head, ooo, 0, chunks);
    if (err == TIDE_OK && ooo->chunk_count == 0 && ooo->count == 0) {
        tide__record(&head->records, ref)->open.owner &= (uint8_t)~TIDE__OOO;
        tide__ooo_remove(&head->ooo, ooo);
    }
    return err;
}

enum tide_err tide__sample_exists(struct tide_head *head, uint32_t ref,
                                  const struct tide__record *r, int64_t ts_ms, bool *exists)
{
    struct lookup lookup = {0};
    int64_t last_ms;
    enum tide_err err = TIDE_OK;

    *exists = false;
    if (r->count == 0)
        return TIDE_OK;
    last_ms = tide__open_last_ms(head, r);
    if (ts_ms >= last_ms) {
        *exists = ts_ms == last_ms;
        return TIDE_OK;
    }
    if (r->open.owner & TIDE__OOO)
        err = look_up_ooo(head, tide__ooo_at(&head->ooo, ref), ts_ms, &lookup);
    if (err == TIDE_OK && !lookup.found)
        err = look_up(head, r, ts_ms, &lookup);
    *exists = lookup.found;
    return err;
}
