#include "compaction_policy_private.h"

#include <stdlib.h>
#include <string.h>

#include "tide/base/integer.h"
#include "tide/base/knobs.h"

/* The levels of time ranges: everything, block ranges and days. */
enum { EVERYTHING, BLOCK_RANGES, DAYS, LEVELS };
static const int64_t range_ms[LEVELS] = {0, TIDE_BLOCK_RANGE_MS, TIDE__DAY_MS};
/* Marks a block that no single range of a level contains. */
#define NONE INT64_MAX

/* A range may be merged when 1/DELAY_DIVISOR of its length has passed since its end. Most
 * out-of-order samples have arrived by then. */
#define DELAY_DIVISOR 4
/* New blocks that make up less than 1/REWRITE_DIVISOR of a range are not merged into it at once,
 * because the whole range must be written again. They wait for 1/WAIT_DIVISOR of the range's age,
 * within the limits below. However often out-of-order samples arrive, the range is thus rewritten
 * only each time its age has doubled. */
#define REWRITE_DIVISOR 4
#define WAIT_DIVISOR 2
#define WAIT_MS_MIN TIDE__DAY_MS
#define WAIT_MS_MAX (28 * TIDE__DAY_MS)

/* Size tiers: a large block is only rewritten into one that is this many times as large, up to
 * tide_knobs.compaction_tier_bytes_max. */
#define TIER_GROWTH 8u

struct planner {
    struct tide__plan_block *blocks;
    const struct tide__plan_options *options;
    struct tide__plan *out;
};

/* ---- Order ---- */

static int by_range(const void *a, const void *b)
{
    const struct tide__plan_block *x = a, *y = b;

    for (unsigned level = 1; level < LEVELS; level++) {
        if (x->ranges[level - 1] != y->ranges[level - 1])
            return x->ranges[level - 1] < y->ranges[level - 1] ? -1 : 1;
    }
    if (x->min_ms != y->min_ms)
        return x->min_ms < y->min_ms ? -1 : 1;
    return x->id < y->id ? -1 : x->id > y->id;
}

static int by_time(const void *a, const void *b)
{
    const struct tide__plan_block *x = a, *y = b;

    return x->min_ms != y->min_ms ? (x->min_ms < y->min_ms ? -1 : 1) : by_range(a, b);
}

static int by_bytes(const void *a, const void *b)
{
    const struct tide__plan_block *x = a, *y = b;

    if (x->bytes != y->bytes)
        return x->bytes < y->bytes ? -1 : 1;
    return by_range(a, b);
}

/* ---- Merges ---- */

static void merge_add(struct planner *p, size_t first, size_t end, bool erases)
{
    struct tide__plan *out = p->out;
    uint64_t bytes = 0;

    out->merges++;
    for (size_t i = first; i < end; i++) {
        p->blocks[i].merge = out->merges;
        bytes += p->blocks[i].bytes;
    }
    out->bytes += bytes;
    /* Start with the smallest merge, which removes the most blocks for its cost. */
    if (out->next == 0 || (!erases && out->next_erases) ||
        (erases == out->next_erases && bytes < out->next_bytes)) {
        out->next = out->merges;
        out->next_bytes = bytes;
        out->next_erases = erases;
    }
}

/* Plans a merge of the smallest of these blocks. Takes as many as one merge may have, while the
 * result is at least `growth` times as large as its largest block. Plans nothing for fewer than
 * `min` blocks. */
static void merge_smallest(struct planner *p, size_t first, size_t end, size_t min, uint64_t growth)
{
    const struct tide__plan_options *options = p->options;
    uint64_t bytes = 0;
    size_t good = first;

    qsort(p->blocks + first, end - first, sizeof(*p->blocks), by_bytes);
    for (size_t i = first; i < end && i - first < options->blocks_max; i++) {
        bytes += p->blocks[i].bytes;
        if (bytes > options->bytes_max && i > first) /* A single block is always split. */
            break;
        if (bytes / growth >= p->blocks[i].bytes)
            good = i + 1;
    }
    if (good - first >= min)
        merge_add(p, first, good, false);
}

/* ---- Ranges ---- */

struct run {
    size_t first, end;
    uint64_t bytes, bytes_largest;
    int64_t seen_ms; /* When the oldest block except the largest was first seen. */
};

static struct run run_of(const struct planner *p, size_t first, size_t end)
{
    struct run run = {.first = first, .end = end, .seen_ms = INT64_MAX};
    size_t largest = first;

    for (size_t i = first; i < end; i++) {
        run.bytes += p->blocks[i].bytes;
        if (p->blocks[i].bytes > p->blocks[largest].bytes)
            largest = i;
    }
    run.bytes_largest = p->blocks[largest].bytes;
    for (size_t i = first; i < end; i++) {
        if (i != largest && p->blocks[i].seen_ms < run.seen_ms)
            run.seen_ms = p->blocks[i].seen_ms;
    }
    return run;
}

/* Returns how long new blocks wait before an old range is rewritten for them. */
static int64_t wait_ms(int64_t range, int64_t length_ms, int64_t now_ms)
{
    int64_t wait;

    /* Beyond this, computing the end of the range could overflow. */
    if (tide_floor_div(now_ms, length_ms) - range > WAIT_DIVISOR * WAIT_MS_MAX / length_ms)
        return WAIT_MS_MAX;
    wait = (now_ms - (range + 1) * length_ms) / WAIT_DIVISOR;
    return wait < WAIT_MS_MIN ? WAIT_MS_MIN : wait > WAIT_MS_MAX ? WAIT_MS_MAX : wait;
}

/* Returns the most bytes that a range of this level may have to become one block. */
static uint64_t range_bytes_max(const struct planner *p, unsigned level)
{
    const struct tide__plan_options *options = p->options;

    if (level == DAYS && options->day_bytes_max > options->bytes_max)
        return options->day_bytes_max;
    return options->bytes_max;
}

/* Returns true if it is time to merge blocks of a range into one, whatever their size. */
static bool has_waited(const struct planner *p, const struct run *run, unsigned level,
                       int64_t range)
{
    const int64_t length_ms = range_ms[level], now_ms = p->options->now_ms;

    if (run->end - run->first < 2)
        return false;
    if (p->options->all)
        return true;
    if (range >= tide_floor_div(now_ms - length_ms / DELAY_DIVISOR, length_ms))
        return false;
    return run->bytes - run->bytes_largest >= run->bytes / REWRITE_DIVISOR ||
           p->options->mono_ms - run->seen_ms >= wait_ms(range, length_ms, now_ms);
}

/* Returns true if the blocks of a range should be merged into one. */
static bool is_due(const struct planner *p, const struct run *run, unsigned level, int64_t range)
{
    return run->bytes <= range_bytes_max(p, level) && has_waited(p, run, level, range);
}

/* Moves the blocks for which is_so() is true to the front. Returns the index of the first other
 * block. */
static size_t part(struct planner *p, size_t first, size_t end,
                   bool (*is_so)(const struct tide__plan_block *block))
{
    for (size_t i = first; i < end; i++) {
        const struct tide__plan_block block = p->blocks[i];

        if (!is_so(&block))
            continue;
        p->blocks[i] = p->blocks[first];
        p->blocks[first++] = block;
    }
    return first;
}

static bool needs_split(const struct tide__plan_block *block)
{
    return !block->merged;
}

/* Half of the limit for sparse blocks, so that merging several of them reduces their number. */
static bool is_small(const struct tide__plan_block *block)
{
    return block->bytes < TIDE_BLOCK_SPARSE_BYTES / 2;
}

/* Plans the blocks that span several block ranges. Blocks of heads are split. The sparse blocks
 * that remain are merged if there are many. */
static void plan_wide(struct planner *p, size_t first, size_t end)
{
    const size_t sparse = part(p, first, end, needs_split);
    const size_t large = part(p, sparse, end, is_small);
    int64_t seen_ms = INT64_MAX;

    for (size_t i = first; i < sparse; i++)
        seen_ms = p->blocks[i].seen_ms < seen_ms ? p->blocks[i].seen_ms : seen_ms;
    if (sparse > first &&
        (p->options->all || sparse - first > tide_knobs.compaction_waiting_blocks_max ||
         p->options->mono_ms - seen_ms >= tide_knobs.compaction_late_wait_ms)) {
        /* Split first. A block range that is merged before would be written again for its new part.
         */
        p->out->next = 0;
        merge_smallest(p, first, sparse, 1, 1);
    } else if (large - sparse > tide_knobs.compaction_waiting_blocks_max) {
        merge_smallest(p, sparse, large, tide_knobs.compaction_waiting_blocks_max, 1);
    }
}

/* Plans blocks that belong to no smaller range, in a range that is not merged as a whole. */
static void plan_rest(struct planner *p, size_t first, size_t end)
{
    if (p->options->all)
        merge_smallest(p, first, end, 2, 1);
    else if (end - first > tide_knobs.compaction_waiting_blocks_max)
        merge_smallest(p, first, end, tide_knobs.compaction_waiting_blocks_max / 4, 2);
}

static bool is_in_one_day(const struct tide__plan_block *block)
{
    return block->ranges[DAYS - 1] != NONE;
}

/* Returns the end of the blocks from `first` on that are connected by common days. The blocks are
 * sorted by time. */
static size_t days_end(const struct planner *p, size_t first, size_t end)
{
    int64_t max_ms = p->blocks[first].max_ms;

    while (++first < end && tide_floor_div(p->blocks[first].min_ms, TIDE__DAY_MS) <=
                                tide_floor_div(max_ms, TIDE__DAY_MS))
        max_ms = p->blocks[first].max_ms > max_ms ? p->blocks[first].max_ms : max_ms;
    return first;
}

static bool fits(const struct planner *p, const struct run *run, unsigned level)
{
    return run->bytes <= range_bytes_max(p, level) &&
           run->end - run->first <= p->options->blocks_max;
}

/* Plans a block range that is too large for one block: as many consecutive days as fit become one.
 * No day is divided, because only one block of a day can be downsampled. For the same reason, days
 * that a late block connects may exceed the limit as a single one may: they would never count as
 * downsampled, and so never expire. */
static void plan_large(struct planner *p, size_t first, size_t end)
{
    const int64_t block_range = p->blocks[first].ranges[BLOCK_RANGES - 1];

    qsort(p->blocks + first, end - first, sizeof(*p->blocks), by_time);
    while (first < end) {
        struct run run = run_of(p, first, days_end(p, first, end));

        while (run.end < end) {
            const struct run longer = run_of(p, first, days_end(p, run.end, end));

            if (!fits(p, &longer, BLOCK_RANGES))
                break;
            run = longer;
        }
        if (fits(p, &run, p->options->downsamples ? DAYS : BLOCK_RANGES) &&
            has_waited(p, &run, BLOCK_RANGES, block_range))
            merge_add(p, first, run.end, false);
        else
            plan_rest(p, part(p, first, run.end, is_in_one_day), run.end);
        first = run.end;
    }
}

/* Plans the blocks of one range, which are adjacent in p->blocks. */
static void plan_range(struct planner *p, size_t first, size_t end, unsigned level)
{
    const struct run run = run_of(p, first, end);
    const bool is_due_whole =
        level > 0 && is_due(p, &run, level, p->blocks[first].ranges[level - 1]);
    const uint32_t merges = p->out->merges;
    size_t own = first;

    if (is_due_whole && fits(p, &run, level)) {
        merge_add(p, first, end, false);
        return;
    }
    /* Plan the smaller ranges within this one first, then the blocks that belong to none of
     * them. */
    while (level + 1 < LEVELS && own < end && p->blocks[own].ranges[level] != NONE) {
        size_t next = own + 1;

        while (next < end && p->blocks[next].ranges[level] == p->blocks[own].ranges[level])
            next++;
        plan_range(p, own, next, level + 1);
        own = next;
    }
    if (level == EVERYTHING) {
        if (own < end)
            plan_wide(p, own, end);
    } else if (is_due_whole) {
        /* The range is too large for one merge, and its parts need no merges. */
        if (p->out->merges == merges)
            merge_smallest(p, first, end, 2, 1);
    } else if (level == BLOCK_RANGES && run.bytes > p->options->bytes_max) {
        if (p->out->merges == merges)
            plan_large(p, first, end);
    } else {
        plan_rest(p, own, end);
    }
}

/* ---- Size tiers ---- */

static bool is_not_large(const struct tide__plan_block *block)
{
    return block->bytes < tide_knobs.compaction_large_block_bytes;
}

/* The small blocks of a day become one when the day is over. Other blocks are merged only if the
 * day has many. */
static void plan_day(struct planner *p, size_t first, size_t end)
{
    const int64_t day = p->blocks[first].ranges[DAYS - 1];
    const size_t large = part(p, first, end, is_not_large);
    const struct run small = large > first ? run_of(p, first, large) : (struct run){.bytes = 0};

    if (is_due(p, &small, DAYS, day))
        merge_smallest(p, first, large, 2, 1);
    else if (end - first > tide_knobs.compaction_waiting_blocks_max)
        merge_smallest(p, first, end, TIER_GROWTH, TIER_GROWTH);
}

/* Returns the end of the blocks from `first` on that are in the same range of a level. */
static size_t range_end(const struct planner *p, size_t first, size_t end, unsigned level)
{
    const int64_t range = p->blocks[first].ranges[level - 1];

    while (first < end && p->blocks[first].ranges[level - 1] == range)
        first++;
    return first;
}

/* Plans each day of a block range by itself. When the range is over, its tiny blocks become one. */
static void plan_days(struct planner *p, size_t first, size_t end)
{
    const int64_t range = p->blocks[first].ranges[BLOCK_RANGES - 1];
    const uint32_t merges = p->out->merges;

    for (size_t day = first, next; day < end; day = next) {
        next = range_end(p, day, end, DAYS);
        plan_day(p, day, next);
    }
    if (p->out->merges == merges && range < tide_floor_div(p->options->now_ms, TIDE_BLOCK_RANGE_MS))
        merge_smallest(p, first, part(p, first, end, is_small), 2, 1);
}

static void plan_tiers(struct planner *p, size_t count)
{
    const size_t wide = part(p, 0, count, is_in_one_day);

    qsort(p->blocks, wide, sizeof(*p->blocks), by_range);
    for (size_t first = 0, end; first < wide; first = end) {
        end = range_end(p, first, wide, BLOCK_RANGES);
        plan_days(p, first, end);
    }
    if (wide < count)
        plan_wide(p, wide, count);
}

/* ---- Deleted samples ---- */

bool tide__plan_deleted(const struct tide__plan_block *block,
                        const struct tide__plan_tombstone *tombstones, size_t count,
                        const struct tide__plan_options *options)
{
    for (size_t i = 0; i < count; i++) {
        const struct tide__plan_tombstone *t = &tombstones[i];

        if (t->index > block->index && t->min_ms <= block->max_ms && t->max_ms >= block->min_ms &&
            (options->all || options->mono_ms - t->seen_ms >= tide_knobs.compaction_erase_wait_ms))
            return true;
    }
    return false;
}

void tide__plan(struct tide__plan_block *blocks, size_t count,
                const struct tide__plan_tombstone *tombstones, size_t tombstone_count,
                const struct tide__plan_options *options, struct tide__plan *out)
{
    struct tide__plan_options own = *options;
    struct planner p = {blocks, &own, out};

    memset(out, 0, sizeof(*out));
    if (count == 0)
        return;
    for (size_t i = 0; i < count; i++) {
        blocks[i].merge = 0;
        for (unsigned level = 1; level < LEVELS; level++) {
            const int64_t range = tide_floor_div(blocks[i].min_ms, range_ms[level]);

            blocks[i].ranges[level - 1] =
                range == tide_floor_div(blocks[i].max_ms, range_ms[level]) ? range : NONE;
        }
    }
    if (options->size_tiered) {
        own.bytes_max = own.bytes_max < tide_knobs.compaction_tier_bytes_max
                            ? own.bytes_max
                            : tide_knobs.compaction_tier_bytes_max;
        plan_tiers(&p, count);
    } else {
        qsort(blocks, count, sizeof(*blocks), by_range);
        plan_range(&p, 0, count, EVERYTHING);
    }
    for (size_t i = 0; i < count; i++) {
        if (blocks[i].merge == 0 &&
            tide__plan_deleted(&blocks[i], tombstones, tombstone_count, options))
            merge_add(&p, i, i + 1, true);
    }
}
