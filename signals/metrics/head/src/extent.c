/* Finds the number and the time range of the samples of a series, without decoding any. */
#include "head_private.h"

bool tide__newest_ms(const struct tide_head *head, uint32_t ref, const struct tide__record *r,
                     int64_t *ts_ms)
{
    if (r->count > 0)
        *ts_ms = tide__open_last_ms(head, r);
    if (r->open.owner & TIDE__HISTOGRAMS) {
        int64_t newest_ms = tide__histograms_find(&head->histograms, ref)->open.last_ms;

        if (r->count == 0 || newest_ms > *ts_ms)
            *ts_ms = newest_ms;
        return true;
    }
    return r->count > 0;
}

bool tide__ends_stale(const struct tide_head *head, uint32_t ref, int64_t ts_ms)
{
    const struct tide__record *r = tide__record(&head->records, ref);

    if (r->count > 0 && tide__open_last_ms(head, r) == ts_ms)
        return r->open.last == TIDE_STALE_BITS;
    return tide__histograms_find(&head->histograms, ref)->open.ends_stale;
}

static void include(struct tide_head_extent *extent, uint64_t samples, int64_t first_ms,
                    int64_t last_ms)
{
    if (extent->samples == 0 || first_ms < extent->first_ms)
        extent->first_ms = first_ms;
    if (extent->samples == 0 || last_ms > extent->last_ms)
        extent->last_ms = last_ms;
    extent->samples += samples;
}

static void include_ooo(struct tide_head_extent *extent, const struct tide__ooo *ooo)
{
    if (ooo->count > 0) {
        struct tide__ooo_place first = {0, 0};

        include(extent, ooo->count, tide__ooo_next(ooo, &first)->ts_ms,
                tide__ooo_before(ooo, INT64_MAX)->ts_ms);
    }
    for (size_t i = 0; i < ooo->chunk_count; i++) {
        const struct tide__ooo_chunk *chunk = ooo->chunks[i];

        include(extent, chunk->count, chunk->start_ms + chunk->first,
                chunk->start_ms + chunk->last);
    }
}

static void include_histograms(struct tide_head_extent *extent,
                               const struct tide__histograms *series)
{
    for (size_t i = 0; i < series->count; i++)
        include(extent, series->chunks[i]->count, series->chunks[i]->first_ms,
                series->chunks[i]->last_ms);
    include(extent, series->open.count, series->open.first_ms, series->open.last_ms);
}

static void include_record(struct tide_head_extent *extent, const struct tide_head *head,
                           uint32_t ref)
{
    const struct tide__record *r = tide__record(&head->records, ref);
    struct tide__sealed *chunk;

    if (r == NULL)
        return;
    if (r->count > 0)
        include(extent, r->count, tide__open_first_ms(head, r), tide__open_last_ms(head, r));
    for (uint32_t id = r->sealed; (chunk = tide__chain_at(head, r, id)); id = chunk->older) {
        int64_t first_ms, last_ms;

        tide__sealed_range(head, id, chunk, &first_ms, &last_ms);
        include(extent, chunk->count, first_ms, last_ms);
    }
    if (r->open.owner & TIDE__OOO)
        include_ooo(extent, tide__ooo_at(&head->ooo, ref));
    if (r->open.owner & TIDE__HISTOGRAMS)
        include_histograms(extent, tide__histograms_find(&head->histograms, ref));
}

void tide__series_extent(const struct tide_head *head, uint32_t ref, struct tide_head_extent *out)
{
    *out = (struct tide_head_extent){.samples = 0};
    include_record(out, head, ref);
    for (uint32_t next = tide__first_replica(head->replicas, ref); next != 0;
         next = tide__next_replica(head->replicas, next))
        include_record(out, head, next);
}

void tide_head_extent(struct tide_head *head, uint32_t ref, struct tide_head_extent *out)
{
    tide__head_lock_read(head);
    tide__series_extent(head, ref, out);
    tide__head_unlock(head);
}

bool tide__has_since(const struct tide_head *head, uint32_t ref, const struct tide__record *r,
                     int64_t mint_ms)
{
    int64_t newest_ms;

    if (tide__newest_ms(head, ref, r, &newest_ms) && newest_ms >= mint_ms)
        return true;
    if ((r->open.owner & TIDE__HAS_REPLICAS) == 0)
        return false;
    for (uint32_t next = tide__first_replica(head->replicas, ref); next != 0;
         next = tide__next_replica(head->replicas, next))
        if (tide__newest_ms(head, next, tide__record(&head->records, next), &newest_ms) &&
            newest_ms >= mint_ms)
            return true;
    return false;
}

bool tide_head_newest_ms(struct tide_head *head, uint32_t ref, int64_t *ts_ms)
{
    const struct tide__record *r = tide__record(&head->records, ref);
    bool has_samples;

    if (!tide__is_series(r))
        return false;
    has_samples = tide__newest_ms(head, ref, r, ts_ms);
    for (uint32_t next = tide__first_replica(head->replicas, ref); next != 0;
         next = tide__next_replica(head->replicas, next)) {
        int64_t newest_ms;

        if (!tide__newest_ms(head, next, tide__record(&head->records, next), &newest_ms))
            continue;
        if (!has_samples || newest_ms > *ts_ms)
            *ts_ms = newest_ms;
        has_samples = true;
    }
    return has_samples;
}
