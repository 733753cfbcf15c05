/* Reads ranges of a block file, and shares them among all threads that need them.
 *
 * A fetch is one request for one range. The block lists its fetches from when they are planned
 * until their last holder lets go. A thread that needs a range takes a reference to the fetches
 * that overlap it, and makes new ones for the rest:
 *
 *   listed      [--a--)     [-b-)
 *   wanted          [--------------------)
 *   held        [--a--)[-c-)[-b-)[---d---)
 *
 * So the fetches of a block never overlap, and no byte is requested twice at a time. A thread runs
 * its own fetches before it waits for those of others, so no two threads wait for each other. If
 * the fetch of another thread fails, as it does when that query is canceled, this one plans again.
 */
#include "file_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/cond.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"
#include "tide/base/thread.h"

TIDE_COUNTER(reads, "tide_block_reads_total", "", "Range reads of blocks.");
TIDE_COUNTER(read_bytes, "tide_block_read_bytes_total", "", "Bytes read from blocks.");

/* When a remote store last returned bytes, by tide_clock_mono_ms(). Relaxed: only a hint. */
static _Atomic int64_t received_ms;

enum fetch_state { PENDING, DONE, FAILED };

struct tide_fetch {
    struct tide__byte_range range;
    struct tide_buf bytes; /* Only the thread that runs the fetch uses them while it is pending. */
    /* The lock of the block guards these. A fetch that has failed is no longer listed. */
    enum fetch_state state;
    size_t refs;
};

enum tide_err tide__file_read(const struct tide_blob *file, uint64_t offset, size_t len,
                              struct tide_buf *out, struct tide_diag *diag)
{
    const enum tide_err err = file->read(file->context, offset, len, out, diag);

    if (file->remote)
        tide_waiter_count_wait();
    if (file->remote && err == TIDE_OK)
        atomic_store_explicit(&received_ms, tide_clock_mono_ms(), memory_order_relaxed);
    if (err == TIDE_OK) {
        tide_metric_add(&reads, 1);
        tide_metric_add(&read_bytes, (int64_t)len);
    }
    return err;
}

bool tide__file_retries(const struct tide_blob *file, enum tide_err err, int *tries, uint64_t *size)
{
    return err == TIDE_ERR_CORRUPT && (*tries)++ < TIDE__OTHER_COPIES_MAX &&
           file->try_other_copy != NULL && file->try_other_copy(file->context, size);
}

bool tide__file_has_stalled(int64_t since_ms)
{
    const int64_t last_ms = atomic_load_explicit(&received_ms, memory_order_relaxed);

    return tide_clock_mono_ms() - tide_max_i64(since_ms, last_ms) >= TIDE_WAITER_STALL_MS;
}

/* ---- Ranges ---- */

size_t tide__extents_coalesce(const struct tide_blob *file, const struct tide_extent *extents,
                              size_t count, struct tide__byte_range *out)
{
    const uint64_t gap_max =
        file->remote ? tide_knobs.page_remote_gap_bytes_max : tide_knobs.page_local_gap_bytes_max;
    const uint64_t unit = tide_max_u64(file->alignment, 1);
    size_t range_count = 0;

    for (size_t i = 0; i < count; i++) {
        const uint64_t begin = extents[i].offset / unit * unit;
        const uint64_t end = tide_min_u64(
            (extents[i].offset + extents[i].bytes + unit - 1) / unit * unit, file->size);

        TIDE_ASSERT(i == 0 || extents[i].offset >= extents[i - 1].offset + extents[i - 1].bytes);
        if (range_count == 0 || begin > out[range_count - 1].end + gap_max)
            out[range_count++].begin = begin;
        out[range_count - 1].end = end;
    }
    return range_count;
}

/* ---- The fetches of a block ---- */

/* Returns the position of the first listed fetch that ends after an offset. */
static size_t position_locked(const struct tide_blockfile *block, uint64_t offset)
{
    size_t low = 0, high = block->fetch_count;

    TIDE_SEARCH(low, high, mid, block->fetches[mid]->range.end <= offset);
    return low;
}

/* Lists a new fetch without references at a position. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err insert_locked(struct tide_blockfile *block, size_t at,
                                   struct tide__byte_range range)
{
    const enum tide_err err = tide_mem_grow((void **)&block->fetches, &block->fetch_capacity,
                                            block->fetch_count + 1, sizeof(struct tide_fetch *));
    struct tide_fetch *fetch = err == TIDE_OK ? tide_mem_new(sizeof(*fetch)) : NULL;

    if (fetch == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_ASSERT(at == 0 || block->fetches[at - 1]->range.end <= range.begin);
    TIDE_ASSERT(at == block->fetch_count || range.end <= block->fetches[at]->range.begin);
    fetch->range = range;
    memmove(block->fetches + at + 1, block->fetches + at,
            (block->fetch_count++ - at) * sizeof(struct tide_fetch *));
    block->fetches[at] = fetch;
    return TIDE_OK;
}

static void remove_locked(struct tide_blockfile *block, const struct tide_fetch *fetch)
{
    const size_t at = position_locked(block, fetch->range.begin);

    TIDE_ASSERT(at < block->fetch_count && block->fetches[at] == fetch);
    memmove(block->fetches + at, block->fetches + at + 1,
            (--block->fetch_count - at) * sizeof(struct tide_fetch *));
}

bool tide__fetched_copy(struct tide_blockfile *block, struct tide_extent extent,
                        struct tide_buf *out)
{
    const uint64_t end = extent.offset + extent.bytes;
    uint64_t at = extent.offset;

    tide_buf_reset(out);
    pthread_mutex_lock(&block->lock);
    for (size_t i = position_locked(block, at); at < end && i < block->fetch_count; i++) {
        const struct tide_fetch *fetch = block->fetches[i];
        const uint64_t until = tide_min_u64(fetch->range.end, end);

        if (fetch->range.begin > at || fetch->state != DONE)
            break;
        tide_buf_add(out, fetch->bytes.ptr + (at - fetch->range.begin), (size_t)(until - at));
        at = until;
    }
    pthread_mutex_unlock(&block->lock);
    return at == end && !out->failed;
}

void tide__fetch_list_release(struct tide__fetch_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        struct tide_fetch *fetch = list->fetches[i];
        bool is_last;

        pthread_mutex_lock(&list->block->lock);
        is_last = --fetch->refs == 0;
        TIDE_ASSERT(!is_last || fetch->state != PENDING); /* Whoever runs it has a reference. */
        if (is_last && fetch->state == DONE)
            remove_locked(list->block, fetch);
        pthread_mutex_unlock(&list->block->lock);
        if (is_last) {
            tide_buf_deinit(&fetch->bytes);
            tide_mem_free(fetch);
        }
    }
    tide_mem_free(list->fetches);
    *list = (struct tide__fetch_list){.block = list->block};
}

/* ---- Planning ---- */

struct plan {
    struct tide__fetch_list list; /* The plan's own fetches come first. */
    size_t own_count;
    uint64_t covered_end;      /* The list has all wanted bytes before this offset. */
    _Atomic enum tide_err err; /* The first error. The thread that sets it writes diag. */
    struct tide_diag *diag;
};

static uint64_t request_bytes_max(const struct tide_blob *file)
{
    const uint64_t unit = tide_max_u64(file->alignment, 1);

    return tide_max_u64(tide_knobs.page_request_bytes_max / unit, 1) * unit;
}

/* Adds the fetch that has the first byte of a range, or a new one. */
static enum tide_err plan_add_locked(struct plan *plan, struct tide__byte_range range)
{
    struct tide__fetch_list *list = &plan->list;
    struct tide_blockfile *block = list->block;
    const size_t at = position_locked(block, range.begin);
    const uint64_t next = at < block->fetch_count ? block->fetches[at]->range.begin : UINT64_MAX;
    const bool is_new = next > range.begin;
    struct tide_fetch *fetch;
    enum tide_err err = tide_mem_grow((void **)&list->fetches, &list->capacity, list->count + 1,
                                      sizeof(struct tide_fetch *));

    range.end = tide_min_u64(range.end, range.begin + request_bytes_max(&block->blob));
    range.end = tide_min_u64(range.end, next);
    if (err == TIDE_OK && is_new)
        err = insert_locked(block, at, range);
    if (err != TIDE_OK)
        return err;
    fetch = block->fetches[at];
    fetch->refs++;
    list->fetches[list->count++] = fetch;
    list->bytes += fetch->range.end - fetch->range.begin;
    plan->covered_end = fetch->range.end;
    if (is_new) {
        list->fetches[list->count - 1] = list->fetches[plan->own_count];
        list->fetches[plan->own_count++] = fetch;
    }
    return TIDE_OK;
}

static enum tide_err plan_make(struct plan *plan, const struct tide__byte_range *ranges,
                               size_t count)
{
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&plan->list.block->lock);
    for (size_t i = 0; i < count; i++) {
        while (err == TIDE_OK && plan->covered_end < ranges[i].end) {
            const uint64_t begin = tide_max_u64(ranges[i].begin, plan->covered_end);

            err = plan_add_locked(plan, (struct tide__byte_range){begin, ranges[i].end});
        }
    }
    pthread_mutex_unlock(&plan->list.block->lock);
    return err;
}

/* ---- Running ---- */

/* Runs one of the plan's own fetches. After an error it only marks them as failed. */
static bool fetch_run(void *context, size_t i)
{
    struct plan *plan = context;
    struct tide_blockfile *block = plan->list.block;
    struct tide_fetch *fetch = plan->list.fetches[i];
    struct tide_diag why;
    enum tide_err err = atomic_load(&plan->err), none = TIDE_OK;

    why.text[0] = '\0';
    if (err == TIDE_OK)
        err = tide__file_read(&block->blob, fetch->range.begin,
                              (size_t)(fetch->range.end - fetch->range.begin), &fetch->bytes, &why);
    /* The caller deals with corruption, and its error names the page. */
    if (err != TIDE_OK && atomic_compare_exchange_strong(&plan->err, &none, err) &&
        err != TIDE_ERR_CORRUPT && why.text[0] != '\0')
        tide_diag_set(plan->diag, "%s", why.text);
    pthread_mutex_lock(&block->lock);
    TIDE_ASSERT(fetch->state == PENDING);
    fetch->state = err == TIDE_OK ? DONE : FAILED;
    if (err != TIDE_OK)
        remove_locked(block, fetch);
    pthread_cond_broadcast(&block->fetch_ended);
    pthread_mutex_unlock(&block->lock);
    return true;
}

/* Returns the state of a fetch, after waiting for at most wait_ms if it is pending. */
static enum fetch_state state_of(struct tide_blockfile *block, const struct tide_fetch *fetch,
                                 int64_t wait_ms)
{
    enum fetch_state state;

    pthread_mutex_lock(&block->lock);
    if (fetch->state == PENDING && wait_ms > 0)
        (void)tide_cond_wait_ms(&block->fetch_ended, &block->lock, wait_ms);
    state = fetch->state;
    pthread_mutex_unlock(&block->lock);
    return state;
}

/* Waits for the fetch of another thread. Returns TIDE_END if it has failed. */
static enum tide_err fetch_await(struct tide_blockfile *block, const struct tide_fetch *fetch)
{
    const int64_t begun_ms = tide_clock_mono_ms();
    enum fetch_state state = state_of(block, fetch, 0);

    if (state == PENDING && block->blob.remote)
        tide_waiter_count_wait();
    if (state == PENDING && block->is_in_bucket)
        tide_waiter_yield();
    while (state == PENDING) {
        const enum tide_err err = tide_waiter_check(tide__file_has_stalled(begun_ms));

        TIDE_CODE_PROBE("read: a page is being loaded by another thread");
        if (err != TIDE_OK)
            return err;
        state = state_of(block, fetch, TIDE_WAITER_POLL_MS);
    }
    return state == DONE ? TIDE_OK : TIDE_END;
}

static enum tide_err plan_run(struct plan *plan)
{
    struct tide_blockfile *block = plan->list.block;
    enum tide_err err;

    if (block->blob.remote)
        tide_thread_parallel_for(&tide_thread_pool_io, plan->own_count, fetch_run, plan);
    else
        for (size_t i = 0; i < plan->own_count; i++)
            fetch_run(plan, i);
    err = atomic_load(&plan->err);
    for (size_t i = plan->own_count; err == TIDE_OK && i < plan->list.count; i++)
        err = fetch_await(block, plan->list.fetches[i]);
    return err;
}

enum tide_err tide__ranges_fetch(struct tide_blockfile *block,
                                 const struct tide__byte_range *ranges, size_t count,
                                 struct tide__fetch_list *out, struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct tide__fetch_list){.block = block};
    do {
        struct plan plan = {.list.block = block, .diag = diag};

        plan.err = plan_make(&plan, ranges, count);
        tide__fetch_list_release(out); /* The new plan has taken over what has succeeded. */
        err = plan_run(&plan);
        *out = plan.list;
    } while (err == TIDE_END);
    if (err != TIDE_OK)
        tide__fetch_list_release(out);
    return err;
}
