/* Writes a block: passes series to the index and samples to their pages. */
#include "build_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define SLICE_MS_MAX ((int64_t)1 << 40)

struct tide_block_builder {
    struct tide__writer *writer;
    struct tide__samples_writer *samples;
    struct tide_index *index;
    struct tide_arena *arena; /* Holds the labels of the current series. */
    struct tide_hash128 identity;
    struct tide_labels labels;
    bool begun;   /* The current series is not in the index yet. */
    uint32_t ref; /* Reference of the current series, if has_ref. */
    bool has_ref;
    struct tide_block_info info;
};

/* ---- Creating and freeing ---- */

void tide_block_builder_abort(struct tide_block_builder *b)
{
    if (b == NULL)
        return;
    tide__samples_writer_free(b->samples);
    tide__writer_free(b->writer);
    tide_index_free(b->index);
    tide_arena_free(b->arena);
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
    memcpy(b->info.tenant, options->tenant.ptr, options->tenant.len);
    b->info.shard = options->shard;
    b->info.level = options->level;
    b->info.slice_ms = options->slice_ms;
    b->info.min_ms = INT64_MAX;
    b->info.max_ms = INT64_MIN;
    b->arena = tide_arena_new(0);
    err = b->arena == NULL ? TIDE_ERR_NO_MEMORY : tide_index_new(&b->index);
    if (err == TIDE_OK)
        err = tide__writer_new(path, options->high_compression, &b->writer, diag);
    if (err == TIDE_OK)
        err = tide__samples_writer_new(b->writer, &b->info, &b->samples);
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

enum tide_err tide_block_builder_add(struct tide_block_builder *b,
                                     const struct tide_series_samples *s, struct tide_diag *diag)
{
    enum tide_err err;

    if (s->count == 0)
        return TIDE_OK;
    err = series_number(b, diag);
    return err == TIDE_OK ? tide__samples_add(b->samples, b->ref, s, diag) : err;
}

/* ---- Finishing ---- */

static enum tide_err index_write(struct tide_block_builder *b, struct tide_buf *root,
                                 struct tide_diag *diag)
{
    struct tide_index_frozen *frozen = NULL;
    struct tide_buf raw = {0};
    enum tide_err err = tide_index_freeze(b->index, &frozen);
    enum tide_err more = TIDE_OK;

    while (err == TIDE_OK && more == TIDE_OK) {
        struct tide__extent extent;

        raw.len = 0;
        more = tide_index_frozen_next(frozen, &raw);
        err = more == TIDE_END ? tide_buf_ok(&raw) : more;
        if (err == TIDE_OK)
            err = tide__writer_page(b->writer, tide_buf_view(&raw), &extent, diag);
        if (err != TIDE_OK)
            break;
        tide_buf_uvarint(root, extent.offset);
        tide_buf_uvarint(root, extent.bytes);
        b->info.index_bytes += extent.bytes;
    }
    tide_index_frozen_free(frozen);
    tide_buf_deinit(&raw);
    return err == TIDE_OK ? tide_buf_ok(root) : err;
}

enum tide_err tide_block_builder_finish(struct tide_block_builder *b, struct tide_block_info *info,
                                        struct tide_diag *diag)
{
    struct tide_buf index_root = {0};
    struct tide__roots roots;
    enum tide_err err =
        b->info.samples == 0 ? TIDE_END : tide__samples_finish(b->samples, &roots, diag);

    if (err == TIDE_OK)
        err = index_write(b, &index_root, diag);
    if (err == TIDE_OK) {
        TIDE_ASSERT(b->info.series <= b->info.chunks);
        roots.index = tide_buf_view(&index_root);
        err = tide__writer_finish(b->writer, &b->info, &roots, diag);
    }
    if (err == TIDE_OK)
        *info = b->info;
    tide_buf_deinit(&index_root);
    tide_block_builder_abort(b);
    return err;
}
