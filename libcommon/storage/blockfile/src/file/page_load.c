/* Reads pages from the file into the cache: one that is needed now, or many that are needed soon.
 * A thread claims the pages that it reads, so that others wait for them instead of reading them
 * again. */
#include "file_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/cond.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"
#include "tide/base/thread.h"

#include <stdlib.h>

TIDE_COUNTER(reads, "tide_block_reads_total", "", "Range reads of blocks.");
TIDE_COUNTER(read_bytes, "tide_block_read_bytes_total", "", "Bytes read from blocks.");

/* A set prefetches its share of the cache divided by this. Parsed pages are larger than stored
 * ones, and several threads may read a set. */
#define PREFETCH_PART 16u

enum tide_err tide__file_read(const struct tide_blob *file, uint64_t offset, size_t len,
                              struct tide_buf *out, struct tide_diag *diag)
{
    const enum tide_err err = file->read(file->context, offset, len, out, diag);

    if (file->remote)
        tide_waiter_count_wait();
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

uint64_t tide_page_prefetch_bytes(const struct tide_blockfile *block)
{
    const uint64_t bytes = tide_block_cache_share_bytes(block->owner.cache) / PREFETCH_PART;
    const uint64_t most = block->blob.remote ? tide_knobs.page_remote_prefetch_bytes
                                             : tide_knobs.page_local_prefetch_bytes;

    return bytes < most ? bytes : most;
}

static bool extent_is_valid(const struct tide_blockfile *block, struct tide_extent extent)
{
    const uint64_t end = block->footer.header.offset;

    return extent.bytes >= TIDE_PAGE_FRAME_HEAD_BYTES &&
           extent.bytes <= TIDE_PAGE_FRAME_BYTES_MAX && extent.offset <= end &&
           extent.bytes <= end - extent.offset;
}

/* raw is scratch space. */
static enum tide_err page_parse(const struct tide_page_type *type, struct tide_slice stored,
                                struct tide_buf *raw, struct tide_cached_page **out)
{
    const enum tide_err err = tide__page_frame_read(stored, raw);

    return err == TIDE_OK ? type->parse(tide_buf_view(raw), out) : err;
}

/* ---- Claims ---- */

struct tide_page_claim {
    const struct tide_extent *extents; /* Sorted by offset. */
    size_t count;
    struct tide_page_claim *next;
};

static bool is_claimed_locked(const struct tide_blockfile *block, uint64_t offset)
{
    for (const struct tide_page_claim *claim = block->claims; claim != NULL; claim = claim->next) {
        size_t low = 0, high = claim->count;

        TIDE_SEARCH(low, high, mid, claim->extents[mid].offset < offset);
        if (low < claim->count && claim->extents[low].offset == offset)
            return true;
    }
    return false;
}

static void claim_begin_locked(struct tide_blockfile *block, struct tide_page_claim *claim)
{
    claim->next = block->claims;
    block->claims = claim;
}

static void claim_end(struct tide_blockfile *block, struct tide_page_claim *claim)
{
    struct tide_page_claim **link = &block->claims;

    pthread_mutex_lock(&block->lock);
    while (*link != claim)
        link = &(*link)->next;
    *link = claim->next;
    pthread_cond_broadcast(&block->claim_ended);
    pthread_mutex_unlock(&block->lock);
}

/* Waits until the page of the claim is in the cache, or no other thread reads it. In the second
 * case *out is NULL, and the claim has begun. */
static enum tide_err find_or_claim(struct tide_blockfile *block, const struct tide_page_type *type,
                                   struct tide_page_claim *claim, struct tide_cached_page **out)
{
    const uint64_t offset = claim->extents[0].offset;
    const int64_t stall_ms = tide_clock_mono_ms() + TIDE_WAITER_STALL_MS;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK) {
        bool waits;

        pthread_mutex_lock(&block->lock);
        *out = tide_page_find(block, type, offset);
        waits = *out == NULL && is_claimed_locked(block, offset);
        if (waits) {
            TIDE_CODE_PROBE("read: a page is being loaded by another thread");
            (void)tide_cond_wait_ms(&block->claim_ended, &block->lock, TIDE_WAITER_POLL_MS);
        } else if (*out == NULL) {
            claim_begin_locked(block, claim);
        }
        pthread_mutex_unlock(&block->lock);
        if (!waits)
            break;
        err = tide_waiter_check(tide_clock_mono_ms() >= stall_ms);
    }
    return err;
}

/* ---- One page ---- */

static enum tide_err page_read(struct tide_blockfile *block, const struct tide_page_type *type,
                               struct tide_extent extent, struct tide_cached_page **out,
                               struct tide_diag *diag)
{
    struct tide_buf stored = {0}, raw = {0};
    uint64_t size;
    int tries = 0;
    enum tide_err err;

    do {
        tide_buf_reset(&stored);
        err = tide__file_read(&block->blob, extent.offset, extent.bytes, &stored, diag);
        if (err == TIDE_OK)
            err = page_parse(type, tide_buf_view(&stored), &raw, out);
    } while (tide__file_retries(&block->blob, err, &tries, &size));
    tide_buf_deinit(&stored);
    tide_buf_deinit(&raw);
    if (err == TIDE_OK)
        tide_block_cache_put(&block->owner, type, extent.offset, true, *out);
    return err;
}

enum tide_err tide_page_load(struct tide_blockfile *block, const struct tide_page_type *type,
                             struct tide_extent extent, struct tide_cached_page **out,
                             struct tide_diag *diag)
{
    struct tide_page_claim claim = {.extents = &extent, .count = 1};
    struct tide_cached_page *page = tide_page_find(block, type, extent.offset);
    enum tide_err err = TIDE_OK;

    if (page == NULL)
        err = extent_is_valid(block, extent) ? find_or_claim(block, type, &claim, &page)
                                             : TIDE_ERR_CORRUPT;
    if (err == TIDE_OK && page == NULL) {
        err = page_read(block, type, extent, &page, diag);
        claim_end(block, &claim);
    }
    if (err == TIDE_ERR_CORRUPT) {
        TIDE_CODE_PROBE("read: a page is corrupted");
        tide_diag_set(diag, "block: %s at offset %llu is corrupt", type->name,
                      (unsigned long long)extent.offset);
    }
    if (err == TIDE_OK)
        *out = page;
    return err;
}

/* ---- Many pages ---- */

struct prefetch {
    struct tide_blockfile *block;
    const struct tide_page_type *type;
    const struct tide_extent *extents;
    size_t *firsts;            /* The first extent of each request, and the end of the last. */
    _Atomic enum tide_err err; /* The first error. The thread that sets it writes diag. */
    struct tide_diag *diag;
};

static bool request_run(void *context, size_t i)
{
    struct prefetch *p = context;
    const struct tide_extent *first = &p->extents[p->firsts[i]],
                             *last = &p->extents[p->firsts[i + 1] - 1];
    struct tide_buf stored = {0}, raw = {0};
    struct tide_diag why = {""};
    enum tide_err err, none = TIDE_OK;

    if (atomic_load(&p->err) != TIDE_OK)
        return false;
    err = tide__file_read(&p->block->blob, first->offset,
                          (size_t)(last->offset + last->bytes - first->offset), &stored, &why);
    for (const struct tide_extent *e = first; err == TIDE_OK && e <= last; e++) {
        const struct tide_slice piece = {stored.ptr + (e->offset - first->offset), e->bytes};
        struct tide_cached_page *page = NULL;

        err = page_parse(p->type, piece, &raw, &page);
        if (err != TIDE_OK)
            break;
        tide_block_cache_put(&p->block->owner, p->type, e->offset, false, page);
        tide_page_unref(page);
    }
    tide_buf_deinit(&stored);
    tide_buf_deinit(&raw);
    if (err != TIDE_OK && err != TIDE_ERR_CORRUPT &&
        atomic_compare_exchange_strong(&p->err, &none, err) && why.text[0] != '\0')
        tide_diag_set(p->diag, "%s", why.text);
    return true;
}

/* Divides extents that do not overlap into requests, and returns their number. */
static size_t coalesce(const struct tide_blockfile *block, const struct tide_extent *extents,
                       size_t count, size_t *firsts)
{
    const uint64_t gap_max = block->blob.remote ? tide_knobs.page_remote_gap_bytes_max
                                                : tide_knobs.page_local_gap_bytes_max;
    uint64_t begin = 0, end = 0;
    size_t requests = 0;

    for (size_t i = 0; i < count; i++) {
        const struct tide_extent e = extents[i];

        if (i == 0 || e.offset - end > gap_max ||
            e.offset + e.bytes - begin > tide_knobs.page_request_bytes_max) {
            firsts[requests++] = i;
            begin = e.offset;
        }
        end = e.offset + e.bytes;
    }
    firsts[requests] = count;
    return requests;
}

static int by_offset(const void *a, const void *b)
{
    const struct tide_extent *x = a, *y = b;

    return x->offset < y->offset ? -1 : x->offset > y->offset;
}

/* Moves the sorted extents that must be read to the front, and returns their number. */
static size_t missing_locked(struct tide_blockfile *block, const struct tide_page_type *type,
                             struct tide_extent *extents, size_t count)
{
    uint64_t end = 0;
    size_t kept = 0;

    for (size_t i = 0; i < count; i++) {
        const struct tide_extent e = extents[i];
        struct tide_cached_page *page;

        if (e.offset < end || !extent_is_valid(block, e))
            continue;
        end = e.offset + e.bytes;
        page = tide_page_peek(block, type, e.offset);
        if (page == NULL && !is_claimed_locked(block, e.offset)) {
            extents[i] = extents[kept];
            extents[kept++] = e;
        }
        tide_page_unref(page);
    }
    return kept;
}

enum tide_err tide_page_prefetch(struct tide_blockfile *block, const struct tide_page_type *type,
                                 struct tide_extent *extents, size_t count, struct tide_diag *diag)
{
    struct prefetch p = {.block = block, .type = type, .extents = extents, .diag = diag};
    struct tide_page_claim claim = {.extents = extents};
    size_t requests;

    if (count == 0)
        return TIDE_OK;
    p.firsts = tide_mem_array(count + 1, sizeof(*p.firsts));
    if (p.firsts == NULL)
        return TIDE_ERR_NO_MEMORY;
    qsort(extents, count, sizeof(*extents), by_offset);
    pthread_mutex_lock(&block->lock);
    claim.count = missing_locked(block, type, extents, count);
    claim_begin_locked(block, &claim);
    pthread_mutex_unlock(&block->lock);
    requests = coalesce(block, extents, claim.count, p.firsts);
    if (block->blob.remote)
        tide_thread_parallel_for(&tide_thread_pool_io, requests, request_run, &p);
    else
        for (size_t i = 0; i < requests; i++)
            request_run(&p, i);
    claim_end(block, &claim);
    tide_mem_free(p.firsts);
    return atomic_load(&p.err);
}
