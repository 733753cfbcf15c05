/* Writes a block. One page is open for each time slice, so that each series can be added at once
 * with all its samples. */
#include "build_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>
#include <unistd.h>

#define SLICE_MS_MAX ((int64_t)1 << 40)
#define TABLE_PIECE_BYTES ((size_t)1 << 20)

struct tide_block_builder {
    char *path;
    struct tide_file_writer *writer;
    bool high_compression;
    struct tide_index *index;
    struct tide_arena *arena; /* Holds the labels of the current series. */
    struct tide_hash128 identity;
    struct tide_labels labels;
    bool begun;   /* The current series is not in the index yet. */
    uint32_t ref; /* Reference of the current series, if has_ref. */
    bool has_ref;
    int64_t last_ms;
    struct tide__page_build **open; /* Sorted by slice. */
    size_t open_count, open_capacity;
    struct tide__page_entry *pages;
    size_t page_count, page_capacity;
    struct tide_buf raw, stored;
    struct tide_block_info info;
};

/* ---- Creating and freeing ---- */

void tide_block_builder_abort(struct tide_block_builder *b)
{
    if (b == NULL)
        return;
    tide_file_writer_abort(b->writer);
    tide_index_free(b->index);
    tide_arena_free(b->arena);
    for (size_t i = 0; i < b->open_count; i++) {
        tide__page_build_deinit(b->open[i]);
        tide_mem_free(b->open[i]);
    }
    tide_mem_free(b->open);
    tide_mem_free(b->pages);
    tide_mem_free(b->path);
    tide_buf_deinit(&b->raw);
    tide_buf_deinit(&b->stored);
    tide_mem_free(b);
}

enum tide_err tide_block_builder_new(const struct tide_block_builder_options *options,
                                     const char *path, struct tide_block_builder **out,
                                     struct tide_diag *diag)
{
    struct tide_block_builder *b;
    enum tide_err err;

    if (options->tenant.len > TIDE_BLOCK_TENANT_BYTES_MAX || options->slice_ms < 1 ||
        options->slice_ms > SLICE_MS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "block: tenant or slice out of range");
    b = tide_mem_new(sizeof(*b));
    if (b == NULL)
        return TIDE_ERR_NO_MEMORY;
    b->high_compression = options->high_compression;
    memcpy(b->info.tenant, options->tenant.ptr, options->tenant.len);
    b->info.shard = options->shard;
    b->info.level = options->level;
    b->info.slice_ms = options->slice_ms;
    b->info.min_ms = INT64_MAX;
    b->info.max_ms = INT64_MIN;
    b->arena = tide_arena_new(0);
    b->path = tide_mem_alloc(strlen(path) + 1);
    if (b->path != NULL)
        memcpy(b->path, path, strlen(path) + 1);
    err = b->arena == NULL || b->path == NULL ? TIDE_ERR_NO_MEMORY : tide_index_new(&b->index);
    if (err == TIDE_OK)
        err = tide_file_writer_begin(path, &b->writer, diag);
    if (err == TIDE_OK)
        err = tide_file_writer_add(b->writer, TIDE_SLICE(TIDE__BLOCK_MAGIC), diag);
    if (err != TIDE_OK) {
        tide_block_builder_abort(b);
        return err;
    }
    *out = b;
    return TIDE_OK;
}

/* ---- Series ---- */

void tide__builder_series_borrowed(struct tide_block_builder *b, struct tide_hash128 identity,
                                   struct tide_labels labels)
{
    b->labels = labels;
    b->identity = identity;
    b->begun = true;
    b->has_ref = false;
    b->last_ms = INT64_MIN;
}

void tide__builder_prefetch(const struct tide_block_builder *b, struct tide_hash128 identity)
{
    tide_index_prefetch_identity(b->index, identity);
}

enum tide_err tide_block_builder_series(struct tide_block_builder *b, struct tide_hash128 identity,
                                        struct tide_labels labels, struct tide_diag *diag)
{
    struct tide_label *pairs;

    (void)diag;
    tide_arena_reset(b->arena);
    pairs = tide_arena_alloc(b->arena, labels.count * sizeof(*pairs));
    if (pairs == NULL && labels.count > 0)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < labels.count; i++) {
        pairs[i].name = tide_arena_copy(b->arena, labels.pairs[i].name);
        pairs[i].value = tide_arena_copy(b->arena, labels.pairs[i].value);
        if ((pairs[i].name.ptr == NULL && pairs[i].name.len > 0) ||
            (pairs[i].value.ptr == NULL && pairs[i].value.len > 0))
            return TIDE_ERR_NO_MEMORY;
    }
    tide__builder_series_borrowed(b, identity, (struct tide_labels){pairs, labels.count});
    return TIDE_OK;
}

static enum tide_err series_number(struct tide_block_builder *b, struct tide_diag *diag)
{
    bool created = false;
    enum tide_err err;

    if (b->has_ref)
        return TIDE_OK;
    if (!b->begun)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "block: samples before the first series");
    err = tide_index_add(b->index, b->identity, b->labels, &b->ref, &created);
    if (err == TIDE_OK && !created)
        err = tide_diag_err(diag, TIDE_ERR_EXISTS, "block: a series was added twice");
    if (err != TIDE_OK)
        return err;
    b->has_ref = true;
    b->info.series++;
    return TIDE_OK;
}

/* ---- Pages ---- */

static enum tide_err page_end(struct tide_block_builder *b, struct tide__page_build *page,
                              struct tide_diag *diag)
{
    struct tide__page_entry entry;
    enum tide_err err;

    if (tide__page_build_empty(page))
        return TIDE_OK;
    b->info.times_bytes += page->columns.len;
    b->info.values_bytes += page->chunks.len;
    b->info.chunks += page->kinds.len;
    b->stored.len = 0;
    err = tide__page_build_write(page, b->high_compression, &b->raw, &b->stored, &entry);
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&b->pages, &b->page_capacity, b->page_count + 1,
                            sizeof(*b->pages));
    if (err != TIDE_OK)
        return err;
    entry.offset = tide_file_writer_bytes(b->writer);
    entry.bytes = (uint32_t)b->stored.len;
    b->pages[b->page_count++] = entry;
    return tide_file_writer_add(b->writer, tide_buf_view(&b->stored), diag);
}

static int64_t slice_of(int64_t ts_ms, int64_t slice_ms)
{
    int64_t q = ts_ms / slice_ms;

    return ts_ms % slice_ms < 0 ? q - 1 : q;
}

static enum tide_err page_of(struct tide_block_builder *b, int64_t slice,
                             struct tide__page_build **out)
{
    size_t low = 0, high = b->open_count;
    struct tide__page_build *page;
    enum tide_err err;

    TIDE_SEARCH(low, high, mid, b->open[mid]->slice < slice);
    if (low < b->open_count && b->open[low]->slice == slice) {
        *out = b->open[low];
        return TIDE_OK;
    }
    err = tide_mem_grow((void **)&b->open, &b->open_capacity, b->open_count + 1,
                        sizeof(struct tide__page_build *));
    if (err != TIDE_OK)
        return err;
    page = tide_mem_new(sizeof(*page));
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    page->slice = slice;
    memmove(b->open + low + 1, b->open + low,
            (b->open_count - low) * sizeof(struct tide__page_build *));
    b->open[low] = page;
    b->open_count++;
    *out = page;
    return TIDE_OK;
}

/* ---- Samples ---- */

/* Returns how many samples from first on can form one chunk: same time slice, same kind, at most
 * TIDE_VALUES_MAX. */
static size_t chunk_count(const struct tide_series_samples *s, size_t first, int64_t slice,
                          int64_t slice_ms)
{
    const bool is_histogram = s->histograms != NULL && s->histograms[first] != NULL;
    size_t end = first;

    while (end < s->count && end - first < TIDE_VALUES_MAX &&
           slice_of(s->times_ms[end], slice_ms) == slice &&
           (s->histograms != NULL && s->histograms[end] != NULL) == is_histogram)
        end++;
    return end - first;
}

static enum tide_err chunk_add(struct tide_block_builder *b, const struct tide_series_samples *s,
                               size_t first, int64_t slice, size_t count, struct tide_diag *diag)
{
    const int64_t *times_ms = s->times_ms + first;
    const int64_t *starts_ms = s->starts_ms == NULL ? NULL : s->starts_ms + first;
    struct tide__page_build *page;
    uint64_t bits[TIDE_VALUES_MAX];
    enum tide_err err = page_of(b, slice, &page);

    if (err == TIDE_OK && tide__page_build_full(page))
        err = page_end(b, page, diag);
    if (err != TIDE_OK)
        return err;
    if (s->histograms != NULL && s->histograms[first] != NULL) {
        b->info.histograms += count;
        return tide__page_build_histograms(page, b->ref, times_ms, s->histograms + first, starts_ms,
                                           count);
    }
    memcpy(bits, s->values + first, count * sizeof(*bits));
    return tide__page_build_floats(page, b->ref, times_ms, bits, starts_ms, count);
}

enum tide_err tide_block_builder_add(struct tide_block_builder *b,
                                     const struct tide_series_samples *s, struct tide_diag *diag)
{
    enum tide_err err = s->count == 0 ? TIDE_OK : series_number(b, diag);

    for (size_t i = 0, count; err == TIDE_OK && i < s->count; i += count) {
        const int64_t slice = slice_of(s->times_ms[i], b->info.slice_ms);

        if (s->times_ms[i] <= b->last_ms && b->last_ms != INT64_MIN)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "block: timestamps do not rise");
        count = chunk_count(s, i, slice, b->info.slice_ms);
        err = chunk_add(b, s, i, slice, count, diag);
        b->last_ms = s->times_ms[i + count - 1];
        b->info.samples += count;
        b->info.min_ms = s->times_ms[i] < b->info.min_ms ? s->times_ms[i] : b->info.min_ms;
        b->info.max_ms = b->last_ms > b->info.max_ms ? b->last_ms : b->info.max_ms;
    }
    return err;
}

/* ---- Finishing ---- */

static enum tide_err piece_add(struct tide_block_builder *b, struct tide_slice raw,
                               struct tide_diag *diag)
{
    enum tide_err err;

    b->stored.len = 0;
    err = tide__piece_write(raw, b->high_compression, &b->stored);
    return err == TIDE_OK ? tide_file_writer_add(b->writer, tide_buf_view(&b->stored), diag) : err;
}

static enum tide_err index_write(struct tide_block_builder *b, struct tide_diag *diag)
{
    struct tide_index_frozen *frozen;
    enum tide_err err = tide_index_freeze(b->index, &frozen);
    enum tide_err more = TIDE_OK;

    while (err == TIDE_OK && more == TIDE_OK) {
        b->raw.len = 0;
        more = tide_index_frozen_next(frozen, &b->raw);
        err = more == TIDE_END ? TIDE_OK : more;
        if (err == TIDE_OK)
            err = tide_buf_ok(&b->raw);
        if (err == TIDE_OK)
            err = piece_add(b, tide_buf_view(&b->raw), diag);
        if (err != TIDE_OK)
            break;
    }
    tide_index_frozen_free(frozen);
    return err;
}

static int pages_compare(const void *a, const void *b)
{
    const struct tide__page_entry *x = a, *y = b;

    if (x->slice != y->slice)
        return x->slice < y->slice ? -1 : 1;
    /* Pages were written by rising series, then time. */
    return x->offset < y->offset ? -1 : x->offset > y->offset;
}

static enum tide_err table_write(struct tide_block_builder *b, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (b->page_count > 1)
        qsort(b->pages, b->page_count, sizeof(*b->pages), pages_compare);
    b->raw.len = 0;
    tide__table_write(b->pages, b->page_count, &b->raw);
    err = tide_buf_ok(&b->raw);
    for (size_t at = 0; err == TIDE_OK && at < b->raw.len; at += TABLE_PIECE_BYTES)
        err = piece_add(b,
                        (struct tide_slice){b->raw.ptr + at, b->raw.len - at < TABLE_PIECE_BYTES
                                                                 ? b->raw.len - at
                                                                 : TABLE_PIECE_BYTES},
                        diag);
    return err;
}

/* Calls write, and sets *out to the position and size of what it wrote. */
static enum tide_err section(struct tide_block_builder *b, struct tide__section *out,
                             enum tide_err (*write)(struct tide_block_builder *,
                                                    struct tide_diag *),
                             struct tide_diag *diag)
{
    enum tide_err err;

    out->offset = tide_file_writer_bytes(b->writer);
    err = write(b, diag);
    out->bytes = tide_file_writer_bytes(b->writer) - out->offset;
    return err;
}

static enum tide_err info_write(struct tide_block_builder *b, struct tide_diag *diag)
{
    enum tide_err err;

    b->raw.len = 0;
    tide__info_write(&b->info, &b->raw);
    err = tide_buf_ok(&b->raw);
    return err == TIDE_OK ? piece_add(b, tide_buf_view(&b->raw), diag) : err;
}

/* Checks that the numbers counted while samples were added agree with the written block. */
static void assert_counts(const struct tide_block_builder *b)
{
    const struct tide_block_info *info = &b->info;
    int64_t min_ms = INT64_MAX, max_ms = INT64_MIN;

    for (size_t i = 0; i < b->open_count; i++)
        TIDE_ASSERT(tide__page_build_empty(b->open[i]));
    for (size_t i = 0; i < b->page_count; i++) {
        min_ms = b->pages[i].min_ms < min_ms ? b->pages[i].min_ms : min_ms;
        max_ms = b->pages[i].max_ms > max_ms ? b->pages[i].max_ms : max_ms;
    }
    TIDE_ASSERT(min_ms == info->min_ms);
    TIDE_ASSERT(max_ms == info->max_ms);
    TIDE_ASSERT(info->series == tide_index_series_count(b->index));
    TIDE_ASSERT(info->series <= info->chunks);
    TIDE_ASSERT(info->chunks <= info->samples);
    TIDE_ASSERT(info->histograms <= info->samples);
}

enum tide_err tide_block_builder_finish(struct tide_block_builder *b, struct tide_block_info *info,
                                        struct tide_diag *diag)
{
    struct tide__footer footer = {.index.offset = 0};
    enum tide_err err = b->info.samples == 0 ? TIDE_END : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < b->open_count; i++)
        err = page_end(b, b->open[i], diag);
    b->info.pages = b->page_count;
    if (err == TIDE_OK)
        assert_counts(b);
    if (err == TIDE_OK)
        err = section(b, &footer.index, index_write, diag);
    if (err == TIDE_OK)
        err = section(b, &footer.table, table_write, diag);
    b->info.index_bytes = footer.index.bytes;
    if (err == TIDE_OK)
        err = section(b, &footer.info, info_write, diag);
    if (err == TIDE_OK) {
        b->stored.len = 0;
        tide__footer_write(&footer, &b->stored);
        err = tide_buf_ok(&b->stored);
    }
    if (err == TIDE_OK)
        err = tide_file_writer_add(b->writer, tide_buf_view(&b->stored), diag);
    if (err == TIDE_OK) {
        b->info.bytes = tide_file_writer_bytes(b->writer);
        err = tide_file_writer_commit(b->writer, diag);
        b->writer = NULL; /* tide_file_writer_commit() has freed it, even if it failed. */
    }
    if (err == TIDE_OK) {
        err = tide__block_tail_hash(b->path, &b->info.tail_hash, diag);
        if (err != TIDE_OK)
            (void)unlink(b->path);
        *info = b->info;
    }
    tide_block_builder_abort(b);
    return err;
}
