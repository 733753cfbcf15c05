/* Turns the bytes of a file into pages of the cache: one that is needed now, or many that are
 * needed soon. */
#include "file_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* A reader prefetches at most the size of the cache divided by this into it. Parsed pages are
 * larger than stored ones, and others use the cache too. */
#define PREFETCH_PART 16u

uint64_t tide_page_prefetch_bytes(const struct tide_blockfile *block, size_t block_count)
{
    const uint64_t bytes = tide_block_cache_reader_bytes(block->owner.cache) / PREFETCH_PART;

    return tide_min_u64(bytes / tide_max_u64(block_count, 1),
                        block->blob.remote ? tide_knobs.page_remote_prefetch_bytes
                                           : tide_knobs.page_local_prefetch_bytes);
}

static bool extent_is_valid(const struct tide_blockfile *block, struct tide_extent extent)
{
    const uint64_t end = block->footer.header.offset;

    return extent.bytes >= TIDE_PAGE_FRAME_HEAD_BYTES &&
           extent.bytes <= TIDE_PAGE_FRAME_BYTES_MAX && extent.offset <= end &&
           extent.bytes <= end - extent.offset;
}

/* A page as it is stored, and after decompression. */
struct scratch {
    struct tide_buf stored, raw;
};

static void scratch_deinit(struct scratch *scratch)
{
    tide_buf_deinit(&scratch->stored);
    tide_buf_deinit(&scratch->raw);
}

static enum tide_err page_parse(const struct tide_page_type *type, struct scratch *scratch,
                                struct tide_cached_page **out)
{
    const enum tide_err err = tide__page_frame_read(tide_buf_view(&scratch->stored), &scratch->raw);

    return err == TIDE_OK ? type->parse(tide_buf_view(&scratch->raw), out) : err;
}

/* ---- Pages that need no read ---- */

/* Parses a page into the cache if its bytes have been fetched. Returns a reference, or NULL. */
static struct tide_cached_page *fetched_parse(struct tide_blockfile *block,
                                              const struct tide_page_type *type,
                                              struct tide_extent extent, bool is_used,
                                              struct scratch *scratch)
{
    struct tide_cached_page *page;

    if (!extent_is_valid(block, extent) || !tide__fetched_copy(block, extent, &scratch->stored) ||
        page_parse(type, scratch, &page) != TIDE_OK)
        return NULL;
    tide_block_cache_put(&block->owner, type, extent.offset, is_used, page);
    return page;
}

static struct tide_cached_page *find(struct tide_blockfile *block,
                                     const struct tide_page_type *type, struct tide_extent extent,
                                     bool is_used)
{
    struct tide_cached_page *page =
        tide_block_cache_get(&block->owner, type, extent.offset, is_used);

    if (page == NULL) {
        struct scratch scratch = {{0}, {0}};

        page = fetched_parse(block, type, extent, is_used, &scratch);
        scratch_deinit(&scratch);
    }
    return page;
}

struct tide_cached_page *tide_page_find(struct tide_blockfile *block,
                                        const struct tide_page_type *type,
                                        struct tide_extent extent)
{
    return find(block, type, extent, true);
}

struct tide_cached_page *tide_page_peek(struct tide_blockfile *block,
                                        const struct tide_page_type *type,
                                        struct tide_extent extent)
{
    return find(block, type, extent, false);
}

/* ---- One page ---- */

/* Reads a page that could not be parsed, without sharing the read, and then from other copies. */
static enum tide_err page_reread(struct tide_blockfile *block, const struct tide_page_type *type,
                                 struct tide_extent extent, struct tide_cached_page **out,
                                 struct tide_diag *diag)
{
    struct scratch scratch = {{0}, {0}};
    uint64_t size;
    int tries = 0;
    enum tide_err err;

    do {
        tide_buf_reset(&scratch.stored);
        err = tide__file_read(&block->blob, extent.offset, extent.bytes, &scratch.stored, diag);
        if (err == TIDE_OK)
            err = page_parse(type, &scratch, out);
    } while (tide__file_retries(&block->blob, err, &tries, &size));
    scratch_deinit(&scratch);
    if (err == TIDE_OK)
        tide_block_cache_put(&block->owner, type, extent.offset, true, *out);
    return err;
}

static enum tide_err page_read(struct tide_blockfile *block, const struct tide_page_type *type,
                               struct tide_extent extent, struct tide_cached_page **out,
                               struct tide_diag *diag)
{
    struct tide__fetch_list fetches;
    struct tide__byte_range range;
    enum tide_err err;

    (void)tide__extents_coalesce(&block->blob, &extent, 1, &range);
    err = tide__ranges_fetch(block, &range, 1, &fetches, diag);
    if (err != TIDE_OK && err != TIDE_ERR_CORRUPT)
        return err;
    *out = tide_page_find(block, type, extent);
    tide__fetch_list_release(&fetches);
    return *out != NULL ? TIDE_OK : page_reread(block, type, extent, out, diag);
}

enum tide_err tide_page_load(struct tide_blockfile *block, const struct tide_page_type *type,
                             struct tide_extent extent, struct tide_cached_page **out,
                             struct tide_diag *diag)
{
    struct tide_cached_page *page = tide_page_find(block, type, extent);
    enum tide_err err = TIDE_OK;

    if (page == NULL)
        err = extent_is_valid(block, extent) ? page_read(block, type, extent, &page, diag)
                                             : TIDE_ERR_CORRUPT;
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

static int by_offset(const void *a, const void *b)
{
    const struct tide_extent *x = a, *y = b;

    return x->offset < y->offset ? -1 : x->offset > y->offset;
}

/* Sorts extents, moves those of pages that are not in the cache to the front, and returns their
 * number. */
static size_t missing_find(struct tide_blockfile *block, const struct tide_page_type *type,
                           struct tide_extent *extents, size_t count)
{
    uint64_t end = 0;
    size_t kept = 0;

    tide_sort(extents, count, sizeof(*extents), by_offset);
    for (size_t i = 0; i < count; i++) {
        const struct tide_extent e = extents[i];
        struct tide_cached_page *page;

        if (e.offset < end || !extent_is_valid(block, e))
            continue;
        end = e.offset + e.bytes;
        page = tide_block_cache_get(&block->owner, type, e.offset, false);
        if (page == NULL) {
            extents[i] = extents[kept];
            extents[kept++] = e;
        }
        tide_page_unref(page);
    }
    return kept;
}

enum tide_err tide__missing_pages_find(struct tide_blockfile *block,
                                       const struct tide_page_type *type,
                                       struct tide_extent *extents, size_t count,
                                       struct tide__missing_pages *out)
{
    *out = (struct tide__missing_pages){.count = missing_find(block, type, extents, count)};
    if (out->count == 0)
        return TIDE_OK;
    out->ranges = tide_mem_array(out->count, sizeof(*out->ranges));
    if (out->ranges == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->range_count = tide__extents_coalesce(&block->blob, extents, out->count, out->ranges);
    for (size_t i = 0; i < out->range_count; i++)
        out->bytes += out->ranges[i].end - out->ranges[i].begin;
    return TIDE_OK;
}

/* Returns how many of some sorted pages to fetch at once, at least one. They are held until all
 * have arrived, and the alignment of the file can make them many times as large. */
static size_t batch_count(const struct tide_blockfile *block, const struct tide_extent *extents,
                          size_t count)
{
    uint64_t bytes = 0, end = 0;

    for (size_t i = 0; i < count; i++) {
        struct tide__byte_range range;

        (void)tide__extents_coalesce(&block->blob, &extents[i], 1, &range);
        bytes += range.end - tide_max_u64(range.begin, end);
        end = range.end;
        if (i > 0 && bytes > tide_knobs.page_remote_prefetch_bytes)
            return i;
    }
    return count;
}

static enum tide_err batch_prefetch(struct tide_blockfile *block, const struct tide_page_type *type,
                                    struct tide_extent *extents, size_t count,
                                    struct tide_diag *diag)
{
    struct scratch scratch = {{0}, {0}};
    struct tide__missing_pages missing;
    struct tide__fetch_list fetches;
    enum tide_err err = tide__missing_pages_find(block, type, extents, count, &missing);

    if (err != TIDE_OK || missing.count == 0)
        return err;
    err = tide__ranges_fetch(block, missing.ranges, missing.range_count, &fetches, diag);
    for (size_t i = 0; err == TIDE_OK && i < missing.count; i++) {
        /* A thread that has shared the fetch may have been faster. */
        struct tide_cached_page *page =
            tide_block_cache_get(&block->owner, type, extents[i].offset, false);

        tide_page_unref(page != NULL ? page
                                     : fetched_parse(block, type, extents[i], false, &scratch));
    }
    tide__fetch_list_release(&fetches);
    scratch_deinit(&scratch);
    tide_mem_free(missing.ranges);
    return err == TIDE_ERR_CORRUPT ? TIDE_OK : err;
}

enum tide_err tide_page_prefetch(struct tide_blockfile *block, const struct tide_page_type *type,
                                 struct tide_extent *extents, size_t count, struct tide_diag *diag)
{
    const size_t missing_count = missing_find(block, type, extents, count);
    enum tide_err err = TIDE_OK;

    for (size_t first = 0; err == TIDE_OK && first < missing_count; first += count) {
        count = batch_count(block, extents + first, missing_count - first);
        err = batch_prefetch(block, type, extents + first, count, diag);
    }
    return err;
}
