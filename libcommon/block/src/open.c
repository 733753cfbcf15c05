/* Opens blocks: reads footer, properties, page table and index. */
#include "block_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

/* The end of the file is read at once. For most blocks it contains everything but the pages. */
#define TAIL_BYTES ((uint64_t)256 << 10)
/* Enough for some tens of millions of series. */
#define INDEX_RAW_MAX ((uint64_t)4 << 30)
#define TABLE_RAW_MAX ((uint64_t)1 << 30)
/* Approximate size of a restored index in memory, relative to its compressed size. */
#define INDEX_MEMORY_FACTOR 8u

/* A damaged block is read again from this many other copies. */
#define OTHER_COPIES_MAX 3

/* ---- Sections ---- */

static enum tide_err pieces_read(struct tide_slice in, uint64_t raw_max, uint64_t offset,
                                 const char *what, struct tide_buf *out, struct tide_diag *diag)
{
    while (in.len > 0) {
        size_t used = 0;
        enum tide_err err = tide__piece_read(in, out, &used);

        if (err == TIDE_OK && out->len > raw_max)
            err = TIDE_ERR_CORRUPT;
        if (err == TIDE_ERR_CORRUPT)
            tide_diag_set(diag, "block: %s is corrupt at offset %llu", what,
                          (unsigned long long)offset);
        if (err != TIDE_OK)
            return err;
        in.ptr += used;
        in.len -= used;
        offset += used;
    }
    return TIDE_OK;
}

struct opening {
    struct tide_block *block;
    struct tide_buf tail; /* The last bytes of the file. */
    uint64_t tail_offset;
    struct tide_buf stored; /* A section that lies before the tail. */
    struct tide_buf raw;
};

static enum tide_err section_read(struct opening *o, const struct tide__section *section,
                                  uint64_t raw_max, const char *what, struct tide_diag *diag)
{
    const struct tide_blob *file = &o->block->file;
    struct tide_slice in;

    o->raw.len = 0;
    if (section->offset >= o->tail_offset) {
        in = (struct tide_slice){o->tail.ptr + (section->offset - o->tail_offset),
                                 (size_t)section->bytes};
    } else {
        enum tide_err err;

        o->stored.len = 0;
        err = file->read(file->context, section->offset, (size_t)section->bytes, &o->stored, diag);
        if (err != TIDE_OK)
            return err;
        in = tide_buf_view(&o->stored);
    }
    return pieces_read(in, raw_max, section->offset, what, &o->raw, diag);
}

static enum tide_err index_open(struct opening *o, const struct tide__section *section,
                                struct tide_diag *diag)
{
    struct tide_block *block = o->block;
    struct tide_reader r;
    enum tide_err err = section_read(o, section, INDEX_RAW_MAX, "the index", diag);

    if (err != TIDE_OK)
        return err;
    if (block->info.series > TIDE_INDEX_REF_MAX)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "block: it claims more series than an index can hold");
    r = tide_reader(tide_buf_view(&o->raw));
    err = tide_index_restore(&r, (uint32_t)block->info.series, &block->index, diag);
    if (err == TIDE_OK &&
        (r.rest.len != 0 || tide_index_series_count(block->index) != block->info.series))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT,
                            "block: the index has another number of series than the info section");
    if (err != TIDE_OK)
        return err;
    block->fingerprints = tide_mem_array((size_t)block->info.series, sizeof(uint64_t));
    return block->fingerprints == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err slices_make(struct tide_block *block)
{
    size_t n = 0;

    for (size_t i = 0; i < block->page_count; i++)
        n += i == 0 || block->pages[i].slice != block->pages[i - 1].slice;
    block->slices = tide_mem_array(n + 1, sizeof(*block->slices));
    if (block->slices == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < block->page_count; i++) {
        const struct tide__page_entry *page = &block->pages[i];
        struct tide__slice *slice;

        if (i == 0 || page->slice != page[-1].slice)
            block->slices[block->slice_count++] =
                (struct tide__slice){i, page->min_ms, page->max_ms};
        slice = &block->slices[block->slice_count - 1];
        slice->min_ms = page->min_ms < slice->min_ms ? page->min_ms : slice->min_ms;
        slice->max_ms = page->max_ms > slice->max_ms ? page->max_ms : slice->max_ms;
    }
    block->slices[n].first_page = block->page_count;
    return TIDE_OK;
}

static enum tide_err sections_open(struct opening *o, struct tide_diag *diag)
{
    struct tide_block *block = o->block;
    const struct tide_slice tail = tide_buf_view(&o->tail);
    struct tide__footer footer;
    enum tide_err err = tide__footer_read(
        (struct tide_slice){tail.ptr + tail.len - TIDE__FOOTER_BYTES, TIDE__FOOTER_BYTES},
        block->file.size, &footer, diag);

    if (err == TIDE_OK)
        err = section_read(o, &footer.info, TIDE__PIECE_RAW_MAX, "the info section", diag);
    if (err == TIDE_OK && tide__info_read(tide_buf_view(&o->raw), &block->info) != TIDE_OK)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: the info section is inconsistent");
    block->info.bytes = block->file.size;
    if (err == TIDE_OK)
        err = section_read(o, &footer.table, TABLE_RAW_MAX, "the page table", diag);
    if (err == TIDE_OK) {
        err = tide__table_read(tide_buf_view(&o->raw), footer.index.offset, block->info.series,
                               &block->pages, &block->page_count);
        if (err == TIDE_ERR_CORRUPT)
            tide_diag_set(diag, "block: the page table is inconsistent");
    }
    if (err == TIDE_OK && block->page_count != block->info.pages)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: %zu pages instead of %llu",
                            block->page_count, (unsigned long long)block->info.pages);
    if (err == TIDE_OK)
        err = slices_make(block);
    return err == TIDE_OK ? index_open(o, &footer.index, diag) : err;
}

static enum tide_err tail_read(const struct tide_blob *file, struct tide_buf *tail, uint64_t *hash,
                               struct tide_diag *diag)
{
    const uint64_t bytes = file->size < TAIL_BYTES ? file->size : TAIL_BYTES;
    const enum tide_err err =
        file->read(file->context, file->size - bytes, (size_t)bytes, tail, diag);

    if (err == TIDE_OK)
        *hash = tide_hash64(tide_buf_view(tail), 0);
    return err;
}

enum tide_err tide__block_tail_hash(const char *path, uint64_t *out, struct tide_diag *diag)
{
    struct tide_buf tail = {0};
    struct tide_blob file;
    enum tide_err err = tide_blob_open_file(path, &file, diag);

    if (err != TIDE_OK)
        return err;
    err = tail_read(&file, &tail, out, diag);
    tide_buf_deinit(&tail);
    tide_blob_close(&file);
    return err;
}

/* The entry of a downsampled block has the times of its samples, which the block does not know. */
static enum tide_err entry_check(const struct tide_block_info *info,
                                 const struct tide_block_entry *entry, struct tide_diag *diag)
{
    const int64_t row_ms = tide_level_row_ms(entry->level);

    if (tide_slice_eq(tide_slice_str(info->tenant), entry->tenant) && info->shard == entry->shard &&
        tide_level_row_ms(info->level) == row_ms && info->samples == entry->samples &&
        (row_ms > 0 || (info->min_ms == entry->min_ms && info->max_ms == entry->max_ms)) &&
        (entry->tail_hash == 0 || info->tail_hash == entry->tail_hash))
        return TIDE_OK;
    /* The text says nothing about the content, which may be another tenant's. */
    return tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: it is another block than the listed one");
}

/* Opens one copy of the block. If that fails, the file stays open. entry may be NULL. */
static enum tide_err open_copy(const struct tide_blob *file, const struct tide_block_entry *entry,
                               struct tide_block_cache *cache, struct tide_block **out,
                               struct tide_diag *diag)
{
    struct tide_block *block = tide_mem_new(sizeof(*block));
    struct opening o = {.block = block};
    uint64_t tail_hash = 0;
    enum tide_err err = TIDE_OK;

    if (block == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&block->refs, 1);
    block->file = *file;
    block->cache = cache;
    if (cache != NULL)
        block->cache_id = tide__cache_block_id(cache);
    if (file->size < TIDE__BLOCK_MAGIC_BYTES + TIDE__FOOTER_BYTES)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: a file of %llu bytes is too short",
                            (unsigned long long)file->size);
    if (err == TIDE_OK)
        err = tail_read(file, &o.tail, &tail_hash, diag);
    o.tail_offset = file->size - o.tail.len;
    if (err == TIDE_OK)
        err = sections_open(&o, diag);
    block->info.tail_hash = tail_hash;
    if (err == TIDE_OK && entry != NULL)
        err = entry_check(&block->info, entry, diag);
    tide_buf_deinit(&o.tail);
    tide_buf_deinit(&o.stored);
    tide_buf_deinit(&o.raw);
    if (err != TIDE_OK) {
        block->file.close = NULL;
        tide_block_unref(block);
        return err;
    }
    *out = block;
    return TIDE_OK;
}

enum tide_err tide_block_open(const struct tide_blob *file, struct tide_block_cache *cache,
                              struct tide_block **out, struct tide_diag *diag)
{
    return tide_block_open_entry(file, NULL, cache, out, diag);
}

enum tide_err tide_block_open_entry(const struct tide_blob *file,
                                    const struct tide_block_entry *entry,
                                    struct tide_block_cache *cache, struct tide_block **out,
                                    struct tide_diag *diag)
{
    struct tide_blob copy = *file;
    enum tide_err err = open_copy(&copy, entry, cache, out, diag);

    for (int i = 0; i < OTHER_COPIES_MAX && err == TIDE_ERR_CORRUPT && copy.doubt != NULL &&
                    copy.doubt(copy.context, &copy.size);
         i++)
        err = open_copy(&copy, entry, cache, out, diag);
    if (err != TIDE_OK)
        tide_blob_close(&copy);
    return err;
}

struct tide_block *tide_block_ref(struct tide_block *block)
{
    atomic_fetch_add_explicit(&block->refs, 1, memory_order_relaxed);
    return block;
}

void tide_block_unref(struct tide_block *block)
{
    if (block == NULL || atomic_fetch_sub_explicit(&block->refs, 1, memory_order_acq_rel) != 1)
        return;
    if (block->cache != NULL)
        tide__cache_drop_block(block->cache, block->cache_id);
    tide_index_free(block->index);
    tide_mem_free(block->pages);
    tide_mem_free(block->slices);
    tide_mem_free(block->fingerprints);
    if (block->file.close != NULL)
        block->file.close(block->file.context);
    tide_mem_free(block);
}

bool tide_block_is_shared(const struct tide_block *block)
{
    return atomic_load_explicit(&block->refs, memory_order_acquire) > 1;
}

bool tide_block_is_deleted(const struct tide_block *block)
{
    return block->file.gone != NULL && block->file.gone(block->file.context);
}

const struct tide_block_info *tide_block_info(const struct tide_block *block)
{
    return &block->info;
}

uint64_t tide_block_memory_bytes(const struct tide_block *block)
{
    return sizeof(*block) + block->page_count * sizeof(*block->pages) +
           block->slice_count * sizeof(*block->slices) +
           block->info.series * sizeof(*block->fingerprints) +
           block->info.index_bytes * INDEX_MEMORY_FACTOR;
}

/* ---- Pages ---- */

static enum tide_err page_read(const struct tide_block *block, size_t page, struct tide__page **out,
                               struct tide_diag *diag)
{
    const struct tide__page_entry *entry = &block->pages[page];
    struct tide_buf stored = {0}, raw = {0};
    size_t used = 0;
    enum tide_err err =
        block->file.read(block->file.context, entry->offset, entry->bytes, &stored, diag);

    if (err == TIDE_OK)
        err = tide__piece_read(tide_buf_view(&stored), &raw, &used);
    tide_buf_deinit(&stored);
    if (err == TIDE_OK)
        err = tide__page_parse(&raw, out);
    tide_buf_deinit(&raw);
    if (err == TIDE_OK &&
        (used != entry->bytes || (*out)->slice != entry->slice ||
         (*out)->first_series != entry->first_series || (*out)->series != entry->series)) {
        tide__page_unref(*out);
        err = TIDE_ERR_CORRUPT;
    }
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "block: page %zu at offset %llu is corrupt", page,
                      (unsigned long long)entry->offset);
    return err;
}

/* Changes a page that is read often to the form that is fastest to read. */
static void page_convert(struct tide_block *block, size_t number, struct tide__page **page)
{
    struct tide__page *converted;

    if (tide__page_convert(*page, &converted) != TIDE_OK)
        return; /* Without memory, the page stays as it is. */
    tide__cache_replace(block->cache, block->cache_id, number, converted);
    tide__page_unref(*page);
    *page = converted;
}

enum tide_err tide__block_page(struct tide_block *block, size_t page, struct tide__page **out,
                               struct tide_diag *diag)
{
    uint64_t size;
    bool often = false;
    enum tide_err err;

    if (block->cache != NULL) {
        *out = tide__cache_get(block->cache, block->cache_id, page, &often);
        if (often)
            page_convert(block, page, out);
        if (*out != NULL)
            return TIDE_OK;
    }
    err = page_read(block, page, out, diag);
    for (int i = 0; i < OTHER_COPIES_MAX && err == TIDE_ERR_CORRUPT && block->file.doubt != NULL &&
                    block->file.doubt(block->file.context, &size);
         i++)
        err = page_read(block, page, out, diag);
    if (err == TIDE_OK && block->cache != NULL)
        tide__cache_put(block->cache, block->cache_id, page, *out);
    return err;
}

size_t tide_block_page_count(const struct tide_block *block)
{
    return block->page_count;
}

void tide_block_page(const struct tide_block *block, size_t i, struct tide_block_page *out)
{
    const struct tide__page_entry *p = &block->pages[i];

    *out = (struct tide_block_page){
        .slice_ms = (int64_t)((uint64_t)p->slice * (uint64_t)block->info.slice_ms),
        .min_ms = p->min_ms,
        .max_ms = p->max_ms,
        .offset = p->offset,
        .stored_bytes = p->bytes,
        .first_series = p->first_series,
        .series = p->series};
}
