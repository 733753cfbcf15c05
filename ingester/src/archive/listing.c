/* What the WAL archive in a store has: its periods, what they are about, and what is missing.
 *
 * Each header describes its whole period up to that segment. So one request for each period tells
 * who needs it, and whether it may be deleted. */
#include "archive_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/object/claim.h"

static int compare_periods(const struct period_id *a, const struct period_id *b)
{
    if (a->start_ms != b->start_ms)
        return a->start_ms < b->start_ms ? -1 : 1;
    if (a->node != b->node)
        return a->node < b->node ? -1 : 1;
    return (a->random > b->random) - (a->random < b->random);
}

static int compare_segments(const void *a, const void *b)
{
    const struct segment *x = a, *y = b;
    const int order = compare_periods(&x->period, &y->period);

    return order != 0 ? order : (x->number > y->number) - (x->number < y->number);
}

static const struct segment *last_of(const struct period *period)
{
    TIDE_ASSERT(period->count > 0);
    return &period->segments[period->count - 1];
}

/* ---- Listing ---- */

static void forget_tail(struct period *period)
{
    if (period->older != NULL)
        tide_arena_free(period->older->arena);
    tide_mem_free(period->older);
    period->older = NULL;
}

void tide__listing_deinit(struct archive_listing *listing)
{
    for (size_t i = 0; i < listing->count; i++) {
        tide_arena_free(listing->periods[i].arena);
        tide_arena_free(listing->periods[i].loss.arena);
        forget_tail(&listing->periods[i]);
    }
    tide_mem_free(listing->periods);
    tide_mem_free(listing->segments);
    *listing = (struct archive_listing){.count = 0};
}

struct collecting {
    struct archive_listing *listing;
    enum tide_err err;
};

static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct collecting *collecting = context;
    struct archive_listing *listing = collecting->listing;
    struct segment segment = {.bytes = size, .modified_ms = modified_ms};

    if (!tide__segment_parse_name(name, &segment))
        return true;
    collecting->err = tide_mem_grow((void **)&listing->segments, &listing->segment_capacity,
                                    listing->segment_count + 1, sizeof(segment));
    if (collecting->err == TIDE_OK)
        listing->segments[listing->segment_count++] = segment;
    return collecting->err == TIDE_OK;
}

/* Divides the sorted segments into periods. */
static enum tide_err find_periods(struct archive_listing *listing)
{
    size_t capacity = 0;

    for (size_t i = 0; i < listing->segment_count; i++) {
        const struct segment *segment = &listing->segments[i];

        if (i > 0 && compare_periods(&segment->period, &segment[-1].period) == 0) {
            listing->periods[listing->count - 1].count++;
            continue;
        }
        if (tide_mem_grow((void **)&listing->periods, &capacity, listing->count + 1,
                          sizeof(*listing->periods)) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        listing->periods[listing->count++] =
            (struct period){.id = segment->period, .segments = segment, .count = 1};
    }
    return TIDE_OK;
}

struct period *tide__listing_find(const struct archive_listing *listing, struct period_id id)
{
    size_t at = 0, high = listing->count;

    TIDE_SEARCH(at, high, mid, compare_periods(&listing->periods[mid].id, &id) < 0);
    return at < listing->count && compare_periods(&listing->periods[at].id, &id) == 0
               ? &listing->periods[at]
               : NULL;
}

static void keep_summaries(struct archive_listing *before, struct archive_listing *now)
{
    for (size_t i = 0; before->store == now->store && i < now->count; i++) {
        struct period *period = &now->periods[i], *old = tide__listing_find(before, period->id);

        if (old == NULL)
            continue;
        period->loss = old->loss;
        old->loss.arena = NULL;
        if (old->summary == NULL || last_of(old)->number != last_of(period)->number ||
            last_of(old)->bytes != last_of(period)->bytes)
            continue;
        period->summary = old->summary;
        period->is_summarized = true;
        /* Earlier segments may have come or gone, but the damaged ones at the end are the same. */
        period->summarized_count =
            tide_excess_u64(period->count, old->count - old->summarized_count);
        period->arena = old->arena;
        old->arena = NULL;
    }
}

enum tide_err tide__listing_update(struct archive_listing *listing, struct tide_objects *store,
                                   struct tide_diag *diag)
{
    struct archive_listing now = {.store = store};
    struct collecting collecting = {&now, TIDE_OK};
    /* What a listing lacks is never replayed, and a folder can come or go at any time. */
    enum tide_err err = tide_objects_check_mounted(store, diag);

    if (err == TIDE_OK)
        err = tide_objects_list(store, TIDE__SEGMENT_PREFIX, see_object, &collecting, diag);
    if (err == TIDE_OK)
        err = collecting.err;
    if (err == TIDE_OK)
        err = tide_objects_check_mounted(store, diag);
    tide_sort(now.segments, now.segment_count, sizeof(*now.segments), compare_segments);
    if (err == TIDE_OK)
        err = find_periods(&now);
    if (err != TIDE_OK) {
        tide__listing_deinit(&now);
        return err;
    }
    keep_summaries(listing, &now);
    tide__listing_deinit(listing);
    *listing = now;
    return TIDE_OK;
}

/* ---- Summaries ---- */

enum tide_err tide__period_summarize(const struct archive_listing *listing, struct period *period,
                                     struct tide_diag *diag)
{
    for (size_t i = period->count; !period->is_summarized && i-- > 0;) {
        struct segment_reader reader;
        struct tide_diag why = {{0}};
        const enum tide_err err =
            tide__segment_reader_open(listing->store, &period->segments[i], &reader, &why);

        if (err == TIDE_OK) {
            period->summary = reader.header;
            period->is_summarized = true;
            period->summarized_count = i + 1;
            period->arena = reader.arena;
            reader.arena = NULL;
        }
        tide__segment_reader_close(&reader);
        if (err != TIDE_OK && err != TIDE_ERR_CORRUPT && err != TIDE_ERR_NOT_FOUND)
            return tide_diag_err(diag, err, "%s", why.text);
    }
    period->is_summarized = true;
    return TIDE_OK;
}

enum tide_err tide__listing_summarize(struct archive_listing *listing, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < listing->count; i++)
        err = tide__period_summarize(listing, &listing->periods[i], diag);
    return err;
}

/* ---- Tails ---- */

int64_t tide__summary_newest_ms(const Archive__Header *summary)
{
    int64_t newest_ms = INT64_MIN;

    for (size_t i = 0; summary != NULL && i < summary->n_totals; i++)
        newest_ms =
            tide_max_i64(newest_ms, tide__extent_from_message(summary->totals[i]).times.max_ms);
    return newest_ms;
}

/* Takes over a first part of a period, as far as its summary goes. */
static enum tide_err keep_older(struct period *period, struct period part)
{
    forget_tail(period);
    period->older = tide_mem_alloc(sizeof(part));
    if (period->older == NULL) {
        tide_arena_free(part.arena);
        return TIDE_ERR_NO_MEMORY;
    }
    part.count = part.summarized_count;
    *period->older = part;
    return TIDE_OK;
}

/* The newest item can only rise from header to header, so they are bisected. */
void tide__period_find_tail(const struct archive_listing *listing, struct period *period,
                            int64_t since_ms)
{
    size_t low = 0, high = period->summarized_count;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && low < high) {
        const size_t count = high - (high - low) / 2;
        struct period part = {.id = period->id, .segments = period->segments, .count = count};

        err = tide__period_summarize(listing, &part, NULL);
        if (part.summary != NULL && tide__summary_newest_ms(part.summary) <= since_ms) {
            err = keep_older(period, part);
            low = count;
        } else {
            tide_arena_free(part.arena);
            high = count - 1;
        }
    }
}

struct period tide__period_tail(const struct period *period)
{
    const size_t older_count = period->older == NULL ? 0 : period->older->count;

    return (struct period){.id = period->id,
                           .segments = period->segments + older_count,
                           .count = period->count - older_count,
                           .summary = period->summary};
}

/* ---- What is missing ---- */

/* Returns the period that says which segment was the last of another one, and gets that segment.
 * Returns NULL if none does. */
static const struct period *find_successor(const struct archive_listing *listing,
                                           const struct period *period, struct segment *last)
{
    for (const struct period *next = period + 1; next < listing->periods + listing->count; next++)
        if (next->summary != NULL && tide__segment_parse_name(next->summary->previous, last) &&
            compare_periods(&last->period, &period->id) == 0)
            return next;
    return NULL;
}

bool tide__period_has_ended(const struct archive_listing *listing, const struct period *period)
{
    struct segment last;

    return find_successor(listing, period, &last) != NULL;
}

bool tide__period_is_described(const struct archive_listing *listing, const struct period *period)
{
    struct segment last;

    if (period->summarized_count < period->count)
        return false;
    return find_successor(listing, period, &last) == NULL || last.number <= last_of(period)->number;
}

void tide__period_each_hole(const struct archive_listing *listing, const struct period *period,
                            void (*sink)(void *context, const struct hole *hole), void *context)
{
    struct hole hole = {.first = {.period = period->id}, .from_ms = period->id.start_ms};
    struct segment last;
    const struct period *successor = find_successor(listing, period, &last);

    for (size_t i = 0; i < period->count; i++) {
        const struct segment *segment = &period->segments[i];

        /* A store might list an object twice. */
        hole.count = (uint32_t)tide_excess_u64(segment->number, hole.first.number);
        hole.to_ms = segment->modified_ms;
        if (hole.count > 0)
            sink(context, &hole);
        hole.first.number = segment->number + 1;
        hole.from_ms = segment->modified_ms;
    }
    if (successor == NULL || last.number < hole.first.number)
        return;
    hole.count = last.number + 1 - hole.first.number;
    hole.to_ms = successor->id.start_ms;
    sink(context, &hole);
}

int64_t tide__period_time_ms(const struct period *period, int64_t writer_ms)
{
    return tide_min_i64(writer_ms, last_of(period)->modified_ms);
}

int64_t tide__listing_newest_ms(const struct archive_listing *listing)
{
    int64_t newest_ms = INT64_MIN;

    for (size_t i = 0; i < listing->count; i++) {
        const struct period *period = &listing->periods[i];

        if (period->summary != NULL)
            newest_ms =
                tide_max_i64(newest_ms, tide__period_time_ms(period, period->summary->taken_ms));
    }
    return newest_ms;
}
