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

/* The place of a chain among head->chain_ids. A chain leads only to older chunks, so without an
 * index, a long series that is sent again would take quadratic time. */
struct chain_index {
    size_t first, end;
};

/* Makes the index of a chain, unless it has one. Without memory for it, searches are only slower.
 */
static void index_chain(struct tide_head *head, uint32_t ref, const struct tide__record *r)
{
    struct tide_buf *ids = &head->chain_ids;
    struct chain_index *index;
    struct tide__sealed *chunk;

    if (ids->failed ||
        tide_sparse_add(&head->chain_indexes, ref, sizeof(*index), (void **)&index) != TIDE_OK ||
        index->end != 0)
        return;
    index->first = ids->len / sizeof(uint32_t);
    for (uint32_t id = r->sealed; (chunk = tide__chain_at(head, r, id)) != NULL; id = chunk->older)
        tide_buf_add(ids, &id, sizeof(id));
    index->end = ids->len / sizeof(uint32_t);
}

static bool begins_after(const struct tide_head *head, uint32_t id, int64_t ts_ms)
{
    int64_t first_ms, last_ms;

    tide__sealed_range(head, id, tide__slab_pool_at(&head->slab_pool, id), &first_ms, &last_ms);
    return first_ms > ts_ms;
}

/* Returns the oldest indexed chunk that begins after ts_ms, or else the newest of the chain. Chunks
 * that were sealed after the index was made are newer than all of it. */
static uint32_t skip_chunks(const struct tide_head *head, uint32_t ref,
                            const struct tide__record *r, int64_t ts_ms)
{
    const struct chain_index *index = tide_sparse_find(&head->chain_indexes, ref, sizeof(*index));
    const uint32_t *ids = (const uint32_t *)(const void *)head->chain_ids.ptr;
    size_t low, high;

    if (index == NULL)
        return r->sealed;
    TIDE_CODE_PROBE("head: a chain is searched by its index");
    low = index->first;
    high = index->end;
    TIDE_SEARCH(low, high, mid, begins_after(head, ids[mid], ts_ms));
    return low == index->first ? r->sealed : ids[low - 1];
}

/* Looks up ts_ms, which is before the newest sample, in the chunks that are not out of order. */
static enum tide_err look_up(struct tide_head *head, uint32_t ref, const struct tide__record *r,
                             int64_t ts_ms, struct lookup *out)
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
    for (uint32_t id = skip_chunks(head, ref, r, ts_ms), passed = 0;
         (chunk = tide__chain_at(head, r, id)) != NULL; id = chunk->older, passed++) {
        if (passed == tide_knobs.head_chain_walk_chunks)
            index_chain(head, ref, r);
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

/* Returns the index of the first out-of-order chunk that ends at ts_ms or later. */
static size_t chunk_from(const struct tide__ooo *ooo, int64_t ts_ms)
{
    size_t low = 0, high = ooo->chunk_count;

    TIDE_SEARCH(low, high, mid, ooo->chunks[mid]->start_ms + ooo->chunks[mid]->last < ts_ms);
    return low;
}

/* Looks up ts_ms among the out-of-order samples of the series. */
static enum tide_err look_up_ooo(const struct tide__ooo *ooo, int64_t ts_ms, struct lookup *out)
{
    struct tide__ooo_place place = tide__ooo_seek(ooo, ts_ms);
    const struct tide_sample *sample = tide__ooo_next(ooo, &place);
    const size_t at = chunk_from(ooo, ts_ms);
    const struct tide__ooo_chunk *chunk = at < ooo->chunk_count ? ooo->chunks[at] : NULL;
    struct tide__scratch scratch;

    if (sample != NULL && sample->ts_ms == ts_ms) {
        *out = (struct lookup){.found = true, .bits = sample->bits};
        return TIDE_OK;
    }
    if (chunk == NULL || chunk->start_ms + chunk->first > ts_ms)
        return TIDE_OK;
    return find_in_timed(&scratch, chunk->start_ms, chunk->count,
                         (struct tide_slice){chunk->data, chunk->bytes}, ts_ms, out);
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

/* Lets the chunks from index `added` on, which were appended, replace the chunks low … high-1. They
 * take their places as far as possible, so that a long array need not be moved. */
static enum tide_err replace_chunks(struct tide_head *head, struct tide__ooo *ooo, size_t low,
                                    size_t high, size_t added)
{
    const size_t swapped =
        high - low < ooo->chunk_count - added ? high - low : ooo->chunk_count - added;
    enum tide_err err;

    for (size_t i = 0; i < swapped; i++) {
        struct tide__ooo_chunk *old = ooo->chunks[low + i];

        ooo->chunks[low + i] = ooo->chunks[added + i];
        ooo->chunks[added + i] = old;
    }
    err = remove_chunks(head, ooo, added, added + swapped);
    if (err == TIDE_OK)
        err = remove_chunks(head, ooo, low + swapped, high);
    if (err == TIDE_OK)
        sort_in(ooo, added - (high - low - swapped));
    return err;
}

/* Samples of one partition in rising order, and the out-of-order chunks low … high-1 of it that are
 * merged with them. */
struct merge {
    int64_t start_ms;
    const struct tide_sample *samples;
    size_t count;
    size_t low, high;
    /* The samples are between those of a chunk. More are likely to follow, so the new chunks are
     * not worth a place in the chunk file. */
    bool is_interleaved;
};

/* Appends chunks with these samples. They get equal shares, so that each has room for more. */
static enum tide_err encode_chunks(struct tide_head *head, struct tide__ooo *ooo,
                                   const struct merge *merge, const struct tide_sample *all,
                                   size_t total)
{
    const size_t parts = (total + head->options.chunk_samples - 1) / head->options.chunk_samples;

    for (size_t i = 0; i < parts; i++) {
        const size_t first = total * i / parts, end = total * (i + 1) / parts;
        struct tide__ooo_chunk *chunk;
        enum tide_err err =
            tide__ooo_encode(&head->segments, merge->start_ms, all + first, end - first, &chunk);

        if (err != TIDE_OK)
            return err;
        err = tide__ooo_add_chunk(&head->ooo, ooo, chunk);
        if (err != TIDE_OK) {
            tide_mem_free(chunk);
            return err;
        }
        if (!merge->is_interleaved)
            tide__map_later(head, TIDE__KIND_OOO, ooo->ref, chunk, tide__ooo_chunk_bytes(chunk));
    }
    return TIDE_OK;
}

static enum tide_err rewrite(struct tide_head *head, struct tide__ooo *ooo,
                             const struct merge *merge)
{
    const size_t added = ooo->chunk_count;
    size_t total = merge->count, n = 0;
    struct tide_sample *all;
    struct tide__scratch scratch;
    enum tide_err err = TIDE_OK;

    for (size_t i = merge->low; i < merge->high; i++)
        total += ooo->chunks[i]->count;
    all = tide_mem_array(total, sizeof(*all));
    if (all == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = merge->low; i < merge->high && err == TIDE_OK; i++) {
        err = decode_ooo(&scratch, ooo->chunks[i], all + n);
        n += ooo->chunks[i]->count;
    }
    tide_copy(all + n, merge->samples, merge->count * sizeof(*all));
    if (err == TIDE_OK) {
        tide__ooo_sort(all, total);
        for (size_t i = 1; i < total && err == TIDE_OK; i++)
            if (all[i - 1].ts_ms == all[i].ts_ms)
                err = TIDE_ERR_CORRUPT; /* An intact head never has a sample twice. */
    }
    if (err == TIDE_OK)
        err = encode_chunks(head, ooo, merge, all, total);
    tide_mem_free(all);
    return err == TIDE_OK ? replace_chunks(head, ooo, merge->low, merge->high, added) : err;
}

/* A backfill may be about to fill a long gap. Within a chunk, each of its samples would decode that
 * chunk, and keep it on the heap. So the next two functions leave such gaps between chunks. */

/* Returns how many samples come before a gap that is longer than the rest of them, or else all. */
static size_t count_before_gap(const struct tide_sample *samples, size_t count)
{
    const int64_t span_ms = samples[count - 1].ts_ms - samples[0].ts_ms;

    for (size_t i = 1; count >= tide_knobs.head_ooo_run_samples_min && i < count; i++)
        if (samples[i].ts_ms - samples[i - 1].ts_ms > span_ms / 2)
            return i;
    return count;
}

/* Returns whether there is such a chunk, and it should take the samples of a merge beside it. */
static bool has_room(const struct tide_head *head, const struct tide__ooo *ooo, size_t at,
                     const struct merge *merge)
{
    const struct tide__ooo_chunk *chunk = at < ooo->chunk_count ? ooo->chunks[at] : NULL;

    if (chunk == NULL || chunk->start_ms != merge->start_ms ||
        chunk->count + merge->count > head->options.chunk_samples)
        return false;
    const int64_t first = merge->samples[0].ts_ms - merge->start_ms;
    const int64_t last = merge->samples[merge->count - 1].ts_ms - merge->start_ms;
    const int64_t gap_ms = first > chunk->last ? first - chunk->last : chunk->first - last;

    return chunk->count + merge->count < tide_knobs.head_ooo_run_samples_min ||
           gap_ms <= last - first + (chunk->last - chunk->first);
}

/* Plans the merge of the first samples of a run: all that are in the same chunk, or in the same gap
 * between two. The latter join a neighbour that has room, to avoid many small chunks. */
static struct merge plan_merge(const struct tide_head *head, const struct tide__ooo *ooo,
                               int64_t start_ms, const struct tide_sample *run, size_t run_count)
{
    const size_t at = chunk_from(ooo, run[0].ts_ms);
    struct merge merge = {.start_ms = start_ms, .samples = run, .low = at, .high = at};
    int64_t end_ms = INT64_MAX;

    if (at < ooo->chunk_count) {
        const struct tide__ooo_chunk *chunk = ooo->chunks[at];

        merge.is_interleaved = chunk->start_ms + chunk->first <= run[0].ts_ms;
        end_ms = chunk->start_ms + (merge.is_interleaved ? chunk->last : chunk->first);
    }
    /* No chunk has the first sample, so it is before end_ms. */
    merge.count = 1;
    while (merge.count < run_count && run[merge.count].ts_ms < end_ms)
        merge.count++;
    if (!merge.is_interleaved)
        merge.count = count_before_gap(run, merge.count);
    if (!merge.is_interleaved && at > 0 && has_room(head, ooo, at - 1, &merge))
        merge.low--;
    else if (merge.is_interleaved || has_room(head, ooo, at, &merge))
        merge.high++;
    return merge;
}

/* Compresses a run of samples of one partition. The chunks stay disjoint, so in any order a sample
 * costs at most the rewrite of one chunk. */
static enum tide_err compress_run(struct tide_head *head, struct tide__ooo *ooo, int64_t start_ms,
                                  const struct tide_sample *run, size_t run_count)
{
    enum tide_err err = TIDE_OK;

    for (size_t done = 0; err == TIDE_OK && done < run_count;) {
        const struct merge merge = plan_merge(head, ooo, start_ms, run + done, run_count - done);

        if (merge.high > merge.low)
            TIDE_CODE_PROBE("head: out-of-order samples join a chunk");
        err = rewrite(head, ooo, &merge);
        done += merge.count;
    }
    return err;
}

enum tide_err tide__ooo_merge_overlaps(struct tide_head *head, struct tide__ooo *ooo)
{
    enum tide_err err = TIDE_OK;

    for (size_t low = 0; err == TIDE_OK && low < ooo->chunk_count; low++) {
        struct merge merge = {.start_ms = ooo->chunks[low]->start_ms, .low = low, .high = low + 1};
        uint32_t last = ooo->chunks[low]->last;

        for (; merge.high < ooo->chunk_count; merge.high++) {
            const struct tide__ooo_chunk *next = ooo->chunks[merge.high];

            if (next->start_ms != merge.start_ms || next->first > last)
                break;
            last = next->last > last ? next->last : last;
        }
        if (merge.high > low + 1)
            err = rewrite(head, ooo, &merge);
    }
    return err;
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
        err = look_up_ooo(ooo, ts_ms, &lookup);
    }
    if (err == TIDE_OK && !lookup.found &&
        (ooo == NULL || ts_ms <= ooo->gap_low_ms || ts_ms >= ooo->gap_high_ms)) {
        err = look_up(head, ref, r, ts_ms, &lookup);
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
        err = look_up_ooo(tide__ooo_at(&head->ooo, ref), ts_ms, &lookup);
    if (err == TIDE_OK && !lookup.found)
        err = look_up(head, ref, r, ts_ms, &lookup);
    *exists = lookup.found;
    return err;
}
