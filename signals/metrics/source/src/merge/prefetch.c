/* Plans the reads of a merged set whose inputs are in a bucket.
 *
 * Readers go through the set in order, and each series needs a few pages of many blocks. One at a
 * time, these would cost a round trip each. So the first reader that reaches a series beyond the
 * current prefetch window begins the next one:
 *
 *   1. A dry run finds the pages of the following series in all inputs, and adds up their sizes.
 *   2. The window is shortened until they fit into a prefetch buffer.
 *   3. All inputs fetch their pages into that buffer at once.
 *
 * The round trips thus follow the bytes, and neither the blocks nor the series. The window before
 * stays, because other threads may still be reading its last series. Windows only move forward, so
 * one pass over the set plans each series once, or twice if its summaries do not suffice.
 *
 * Nothing is planned until a read has had to wait: with all pages in the cache, planning would only
 * cost time. A reader may also be outside of the windows, because it jumps back or the query has no
 * memory for them. The inputs of its run then read ahead into the page cache, all at once. */
#include "merge_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/thread.h"
#include "tide/blockfile/prefetch_buffer.h"

/* A window fills its buffer divided by this. The rest is for pages of timestamps, which the dry run
 * cannot know, and for the other bytes of fetches that are shared with other queries. */
#define BUFFER_PART 2u

struct tide__prefetch_window {
    size_t first, end;    /* Its series. */
    bool has_all_samples; /* Otherwise it may have summaries in their place. */
    struct tide_prefetch_buffer buffer;
};

struct filling {
    const struct tide__merge *merge;
    const struct tide__merge_ranges *ranges;
    struct tide_series_prefetch prefetch;
};

static bool input_fill(void *context, size_t i)
{
    const struct filling *f = context;
    const struct tide__merge_input *input = &f->merge->inputs[f->ranges->inputs[i]];
    const struct tide__merge_range range = f->ranges->of[f->ranges->inputs[i]];
    /* Without a buffer, the input decides how far it reads ahead. */
    const size_t count = f->prefetch.buffer != NULL ? range.count : input->set->count - range.first;
    const int64_t margin_ms = tide__merge_margin_ms(input);
    struct tide_series_prefetch prefetch = f->prefetch;

    prefetch.mint_ms = tide_saturating_add(prefetch.mint_ms, -margin_ms);
    prefetch.maxt_ms = tide_saturating_add(prefetch.maxt_ms, margin_ms);
    if (input->overridden)
        prefetch.edges = NULL;
    if (input->is_remote)
        input->set->ops->prefetch(input->set, range.first, count, prefetch);
    return tide_query_check(f->merge->memory.limits) == TIDE_OK;
}

/* Prefetches `count` series from `first` on. `ranges` is scratch space. */
static void fill(const struct tide__merge *merge, struct tide__merge_ranges *ranges, size_t first,
                 size_t count, struct tide_series_prefetch prefetch)
{
    tide__merge_ranges_find(ranges, merge, first, count);
    tide_thread_parallel_for(&tide_thread_pool_io, ranges->count, input_fill,
                             &(struct filling){merge, ranges, prefetch});
}

/* Returns how many of `count` series from `first` on fit into a buffer, which may be none. */
static size_t count_fitting(const struct tide__merge *merge, struct tide__merge_ranges *ranges,
                            size_t first, size_t count, struct tide_series_prefetch prefetch)
{
    const uint64_t bytes_max = prefetch.buffer->bytes_max / BUFFER_PART;

    while (count > 0 && bytes_max > 0) {
        struct tide_prefetch_buffer dry_run;
        uint64_t bytes;

        tide_prefetch_buffer_init(&dry_run, NULL);
        dry_run.is_dry_run = true;
        prefetch.buffer = &dry_run;
        fill(merge, ranges, first, count, prefetch);
        bytes = dry_run.bytes;
        tide_prefetch_buffer_deinit(&dry_run);
        if (bytes <= bytes_max)
            return count;
        /* Series differ in size. A tenth less makes sure that few tries are needed. */
        count = (size_t)(0.9 * (double)count * (double)bytes_max / (double)bytes);
    }
    return 0;
}

static void window_free(struct tide__prefetch_window *window)
{
    if (window != NULL)
        tide_prefetch_buffer_deinit(&window->buffer);
    tide_mem_free(window);
}

/* Begins a window with a run, and as many more series as fit. Returns false if the run does not. */
static bool window_begin_locked(struct tide__merge *merge, const struct tide__prefetch_run *run,
                                const struct tide_window_edges *edges)
{
    struct tide__merge_prefetcher *p = &merge->prefetcher;
    struct tide__prefetch_window *window = tide_mem_new(sizeof(*window));
    struct tide_series_prefetch prefetch = {p->mint_ms, p->maxt_ms, edges, NULL};
    struct tide__merge_ranges ranges;
    uint64_t most = tide_knobs.prefetch_series_max;
    size_t count = 0;

    if (window == NULL)
        return false;
    /* Otherwise the dry runs of short windows would take a time that is quadratic in the series. */
    if (p->current != NULL)
        most = tide_min_u64(most, 2 * (uint64_t)(p->current->end - p->current->first));
    most = tide_min_u64(tide_max_u64(most, run->count), merge->base.count - run->first);
    window_free(p->previous);
    p->previous = NULL;
    prefetch.buffer = &window->buffer;
    tide_prefetch_buffer_init(&window->buffer, merge->memory.limits);
    if (tide__merge_ranges_init(&ranges, merge) == TIDE_OK)
        count = count_fitting(merge, &ranges, run->first, (size_t)most, prefetch);
    if (count >= run->count) {
        TIDE_CODE_PROBE("read: the pages of many blocks are prefetched");
        TIDE_ASSERT(count <= merge->base.count - run->first);
        fill(merge, &ranges, run->first, count, prefetch);
        window->first = run->first;
        window->end = run->first + count;
        window->has_all_samples = edges == NULL;
        p->previous = p->current;
        p->current = window;
    } else {
        window_free(window);
        /* Memory is short, and the readers have left that window. */
        if (p->current != NULL && run->first >= p->current->end) {
            tide_prefetch_buffer_deinit(&p->current->buffer);
            tide_prefetch_buffer_init(&p->current->buffer, merge->memory.limits);
        }
    }
    tide__merge_ranges_deinit(&ranges);
    return count >= run->count;
}

/* Begins a window if a run is beyond the current one, or needs more than its summaries. Returns
 * whether it has. */
static bool window_advance(struct tide__merge *merge, const struct tide__prefetch_run *run,
                           bool has_missed)
{
    struct tide__merge_prefetcher *p = &merge->prefetcher;
    const struct tide__prefetch_window *current;
    bool has_begun = false;

    pthread_mutex_lock(&p->lock);
    current = p->current;
    if (current == NULL || run->first + run->count > current->end) {
        has_begun = window_begin_locked(merge, run, run->wanted.edges);
        /* Without memory for a window, the next try is only after the next wait. */
        atomic_store_explicit(&p->is_active, has_begun, memory_order_relaxed);
    } else if (has_missed && run->first >= current->first && !current->has_all_samples) {
        has_begun = window_begin_locked(merge, run, NULL);
    }
    pthread_mutex_unlock(&p->lock);
    return has_begun;
}

void tide__merge_prefetch(struct tide__merge *merge, const struct tide__prefetch_run *run)
{
    if (atomic_load_explicit(&merge->prefetcher.is_active, memory_order_relaxed))
        (void)window_advance(merge, run, false);
}

void tide__merge_prefetch_missed(struct tide__merge *merge, const struct tide__prefetch_run *run)
{
    if (merge->prefetcher.plans && window_advance(merge, run, true))
        return;
    tide_thread_parallel_for(&tide_thread_pool_io, run->ranges->count, input_fill,
                             &(struct filling){merge, run->ranges, run->wanted});
}

/* A query keeps its sets until it ends, and its other operators may need the memory. */
void tide__merge_prefetch_done(struct tide__merge *merge, const struct tide__prefetch_run *run)
{
    struct tide__merge_prefetcher *p = &merge->prefetcher;

    if (atomic_fetch_add_explicit(&p->read_count, run->count, memory_order_relaxed) + run->count >=
        merge->base.count)
        tide__merge_prefetcher_reset(p);
}

void tide__merge_prefetcher_reset(struct tide__merge_prefetcher *prefetcher)
{
    pthread_mutex_lock(&prefetcher->lock);
    window_free(prefetcher->current);
    window_free(prefetcher->previous);
    prefetcher->current = prefetcher->previous = NULL;
    atomic_store_explicit(&prefetcher->read_count, 0, memory_order_relaxed);
    atomic_store_explicit(&prefetcher->is_active, false, memory_order_relaxed);
    pthread_mutex_unlock(&prefetcher->lock);
}
