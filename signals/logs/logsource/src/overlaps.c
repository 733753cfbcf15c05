/* Finds the runs that may have duplicates of a part's entries, from their keys and time ranges
 * alone. Two streams with the same key only cost a comparison of their timestamps. */
#include "scan_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <stdlib.h>

/* The size of a bitmap that keeps out most runs of other streams. */
#define KEY_BITS 32768u

int tide__chunks_cmp(const struct tide__chunk *a, const struct tide__chunk *b)
{
    if (a->push != NULL && b->push != NULL && a->push->sequence != b->push->sequence)
        return a->push->sequence < b->push->sequence ? -1 : 1;
    if (a->origin != b->origin)
        return a->origin < b->origin ? -1 : 1;
    return a == b ? 0 : a->info->number < b->info->number ? -1 : 1;
}

static int by_key_and_time(const void *a, const void *b)
{
    const struct tide__run *x = ((const struct tide__overlap *)a)->run,
                           *y = ((const struct tide__overlap *)b)->run;

    if (x->key != y->key)
        return x->key < y->key ? -1 : 1;
    return (x->span.min_ns > y->span.min_ns) - (x->span.min_ns < y->span.min_ns);
}

static int by_place(const void *a, const void *b)
{
    const struct tide__overlap *x = a, *y = b;

    return x->chunk != y->chunk ? tide__chunks_cmp(x->chunk, y->chunk)
                                : (x->run > y->run) - (x->run < y->run);
}

/* What the own chunks of a part have. */
struct summary {
    struct tide__time_span span;
    uint64_t keys[KEY_BITS / 64];
};

static void summarize(const struct tide__part *part, struct summary *out)
{
    memset(out, 0, sizeof(*out));
    out->span = TIDE__SPAN_EMPTY;
    for (size_t i = 0; i < part->chunk_count; i++) {
        const struct tide__chunk *chunk = part->chunks[i];

        out->span = tide__span_join(out->span, chunk->span);
        for (size_t k = 0; k < chunk->run_count; k++)
            out->keys[chunk->runs[k].key % KEY_BITS / 64] |= UINT64_C(1) << chunk->runs[k].key % 64;
    }
}

/* Puts the runs that may have an own stream and time into part->overlaps, and gets their number. */
static enum tide_err candidates_gather(struct tide__part *part, struct tide__chunk *const *loaded,
                                       size_t loaded_count, size_t *count)
{
    struct summary own;

    summarize(part, &own);
    for (size_t i = 0; i < loaded_count; i++) {
        struct tide__chunk *chunk = loaded[i];

        if (!tide__spans_overlap(chunk->span, own.span))
            continue;
        if (tide_mem_grow((void **)&part->overlaps, &part->overlap_capacity,
                          *count + chunk->run_count, sizeof(*part->overlaps)) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        for (const struct tide__run *run = chunk->runs; run < chunk->runs + chunk->run_count; run++)
            if ((own.keys[run->key % KEY_BITS / 64] >> run->key % 64 & 1) != 0 &&
                tide__spans_overlap(run->span, own.span))
                part->overlaps[(*count)++] =
                    (struct tide__overlap){chunk, run, TIDE__SPAN_EMPTY, chunk->is_own, false};
    }
    return TIDE_OK;
}

/* Sets the shared time of runs that are sorted by their start. If pushes have overtaken each other
 * before a flush, that is only a short part of two long runs. */
static void shared_times_set(struct tide__overlap *overlaps, size_t count)
{
    int64_t earlier_max_ns = -1;

    for (size_t i = 0; i < count; i++) {
        const struct tide__time_span span = overlaps[i].run->span;
        struct tide__time_span *shared = &overlaps[i].shared;

        if (earlier_max_ns >= span.min_ns)
            *shared = tide__span_intersect(span, (struct tide__time_span){0, earlier_max_ns});
        if (i + 1 < count && overlaps[i + 1].run->span.min_ns <= span.max_ns)
            *shared = tide__span_join(
                *shared, (struct tide__time_span){overlaps[i + 1].run->span.min_ns, span.max_ns});
        earlier_max_ns = span.max_ns > earlier_max_ns ? span.max_ns : earlier_max_ns;
    }
}

/* Keeps those of some connected runs that matter: the own ones, and those that arrived before one
 * of them; but none if these have a single origin. */
static void group_keep(struct tide__part *part, size_t first, size_t end)
{
    const size_t start = part->overlap_count;
    struct tide__overlap last = {.is_own = false};
    size_t kept = start;
    bool has_several_origins = false;

    TIDE_ASSERT(start <= first); /* Kept runs overwrite only those that have been examined. */
    for (size_t i = first; i < end; i++)
        if (part->overlaps[i].is_own &&
            (!last.is_own || tide__overlap_is_earlier(&last, &part->overlaps[i])))
            last = part->overlaps[i];
    for (size_t i = first; last.is_own && i < end; i++) {
        const struct tide__overlap overlap = part->overlaps[i];

        if (!overlap.is_own && !tide__overlap_is_earlier(&overlap, &last))
            continue;
        has_several_origins |= overlap.chunk->origin != last.chunk->origin;
        part->overlaps[kept++] = overlap;
    }
    shared_times_set(part->overlaps + start, kept - start);
    while (has_several_origins && part->overlap_count < kept)
        (void)tide__chunk_ref(part->overlaps[part->overlap_count++].chunk);
}

enum tide_err tide__overlaps_find(struct tide__part *part, struct tide__chunk *const *loaded,
                                  size_t loaded_count)
{
    size_t count = 0;
    enum tide_err err;

    TIDE_ASSERT(part->overlap_count == 0); /* Else their references would be overwritten. */
    for (size_t i = 0; i < part->chunk_count; i++)
        part->chunks[i]->is_own = true;
    err = candidates_gather(part, loaded, loaded_count, &count);
    for (size_t i = 0; i < part->chunk_count; i++)
        part->chunks[i]->is_own = false;
    if (err != TIDE_OK || count == 0)
        return err;
    qsort(part->overlaps, count, sizeof(*part->overlaps), by_key_and_time);
    for (size_t first = 0, end; first < count; first = end) {
        const uint32_t key = part->overlaps[first].run->key;
        struct tide__time_span span = part->overlaps[first].run->span;

        for (end = first + 1; end < count && part->overlaps[end].run->key == key &&
                              part->overlaps[end].run->span.min_ns <= span.max_ns;
             end++)
            span = tide__span_join(span, part->overlaps[end].run->span);
        group_keep(part, first, end);
    }
    qsort(part->overlaps, part->overlap_count, sizeof(*part->overlaps), by_place);
    return TIDE_OK;
}
