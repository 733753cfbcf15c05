/* Writes a block: passes series to the index and samples to their pages. */
#include "builder_private.h"

#include "exemplars_private.h"
#include "query/time_filter_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#define SLICE_MS_MAX ((int64_t)1 << 40)

struct tide_block_builder {
    struct tide_page_writer *writer;
    struct tide__samples_writer *samples;
    struct tide_block_index_writer *index;
    struct tide_buf copy;   /* Holds the labels of the current series. */
    struct tide_buf metric; /* The metric name of the last series with samples. */
    uint32_t key;
    struct tide_labels labels;
    bool begun;                /* There is a current series, */
    bool is_indexed;           /* and it has had samples, */
    int64_t first_ms, last_ms; /* of these times. */
    struct tide__exemplars_writer exemplars;
    struct tide_block_info info;
};

/* ---- Creating and freeing ---- */

void tide_block_builder_abort(struct tide_block_builder *b)
{
    if (b == NULL)
        return;
    tide__samples_writer_free(b->samples);
    tide__exemplars_writer_deinit(&b->exemplars);
    tide_page_writer_free(b->writer);
    tide_block_index_writer_free(b->index);
    tide_buf_deinit(&b->copy);
    tide_buf_deinit(&b->metric);
    tide_mem_free(b);
}

enum tide_err tide_block_builder_new(const struct tide_block_builder_options *options,
                                     const char *path, struct tide_block_builder **out,
                                     struct tide_diag *diag)
{
    const struct tide_block_index_options index = {.format = &tide_metrics_block_format,
                                                   .has_fingerprints = true,
                                                   .seed = options->identity_seed,
                                                   .memory_bytes_max = options->memory_bytes_max};
    struct tide_block_builder *b;
    enum tide_err err;

    if (options->tenant.len > TIDE_BLOCK_TENANT_BYTES_MAX || options->slice_ms < 1 ||
        options->slice_ms > SLICE_MS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "block: the tenant name or the slice length is out of range");
    b = tide_mem_new(sizeof(*b));
    if (b == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(b->info.tenant, options->tenant.ptr, options->tenant.len);
    b->info.shard = options->shard;
    b->info.level = options->level;
    b->info.slice_ms = options->slice_ms;
    b->info.min_ms = INT64_MAX;
    b->info.max_ms = INT64_MIN;
    err = tide_block_index_writer_new(&index, path, &b->index);
    if (err == TIDE_OK)
        err = tide_page_writer_new(&tide_metrics_block_format, path, options->high_compression,
                                   &b->writer, diag);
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
    b->key = (uint32_t)(identity.hi >> 32);
    b->begun = true;
    b->is_indexed = false;
}

void tide__builder_join(struct tide_block_builder *b, struct tide_block_index_base *base,
                        size_t count)
{
    tide_block_index_writer_follow(b->index, base);
    tide__samples_share_memory(b->samples, count - 1);
}

void tide__builder_seed(struct tide_block_builder *b, uint64_t identity_seed)
{
    tide_block_index_writer_seed(b->index, identity_seed);
}

enum tide_err tide_block_builder_series(struct tide_block_builder *b, struct tide_hash128 identity,
                                        struct tide_labels labels, struct tide_diag *diag)
{
    size_t bytes = labels.count * sizeof(*labels.pairs);
    struct tide_label *pairs;
    uint8_t *texts;

    (void)diag;
    for (size_t i = 0; i < labels.count; i++)
        bytes += labels.pairs[i].name.len + labels.pairs[i].value.len;
    tide_buf_reset(&b->copy);
    pairs = (void *)tide_buf_reserve(&b->copy, bytes);
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    texts = (uint8_t *)(pairs + labels.count);
    for (size_t i = 0; i < labels.count; i++) {
        pairs[i].name = tide_slice_copy_to(&texts, labels.pairs[i].name);
        pairs[i].value = tide_slice_copy_to(&texts, labels.pairs[i].value);
    }
    tide__builder_series_borrowed(b, identity, (struct tide_labels){pairs, labels.count});
    return TIDE_OK;
}

/* Notifies the writer of samples if the current series begins another metric. */
static enum tide_err metric_track(struct tide_block_builder *b, struct tide_diag *diag)
{
    const struct tide_slice name = tide_labels_get(b->labels, TIDE_SLICE("__name__"));

    if (tide_slice_eq(name, tide_buf_view(&b->metric)))
        return TIDE_OK;
    b->metric.len = 0;
    tide_buf_slice(&b->metric, name);
    return b->metric.failed ? TIDE_ERR_NO_MEMORY : tide__samples_metric_ends(b->samples, diag);
}

static void times_index(struct tide_block_builder *b, const int64_t *times_ms, size_t count)
{
    struct tide_block_time_range times = {times_ms[0], times_ms[count - 1], 0};
    uint64_t gaps = 0;

    if (tide_level_resolution_ms(b->info.level) > 0) {
        times = (struct tide_block_time_range){INT64_MAX, INT64_MIN, 64};
        for (size_t i = 0; i < count; i++) {
            const int64_t ts_ms = tide__time_unshifted(times_ms[i]);

            times.min_ms = ts_ms < times.min_ms ? ts_ms : times.min_ms;
            times.max_ms = ts_ms > times.max_ms ? ts_ms : times.max_ms;
        }
    } else {
        for (size_t i = 1; i < count; i++)
            gaps |= (uint64_t)times_ms[i] - (uint64_t)times_ms[i - 1];
        times.gap_bits = gaps == 0 ? 0 : 64 - (uint32_t)__builtin_clzll(gaps);
    }
    tide_block_index_writer_times(b->index, &times);
}

enum tide_err tide__builder_add(struct tide_block_builder *b, const struct tide_series_samples *s,
                                struct tide__source_chunks *sources, size_t source_count,
                                struct tide_diag *diag)
{
    enum tide_err err;

    if (s->count == 0)
        return TIDE_OK;
    if (!b->begun)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "block: samples were added before the first series");
    if (!b->is_indexed) {
        err = tide_block_index_writer_series(b->index, b->key, b->labels, diag);
        if (err == TIDE_OK)
            err = metric_track(b, diag);
        if (err != TIDE_OK)
            return err;
        b->is_indexed = true;
        b->first_ms = s->times_ms[0];
        b->info.series++;
    }
    b->last_ms = s->times_ms[s->count - 1];
    err =
        tide__samples_add(b->samples, (uint32_t)b->info.series - 1, s, sources, source_count, diag);
    if (err == TIDE_OK)
        times_index(b, s->times_ms, s->count);
    return err;
}

enum tide_err tide_block_builder_add(struct tide_block_builder *b,
                                     const struct tide_series_samples *s, struct tide_diag *diag)
{
    return tide__builder_add(b, s, NULL, 0, diag);
}

enum tide_err tide_block_builder_add_exemplars(struct tide_block_builder *b,
                                               const struct tide_exemplar *list, size_t count,
                                               struct tide_diag *diag)
{
    if (count == 0 || !b->is_indexed)
        return TIDE_OK;
    return tide__exemplars_add(&b->exemplars, b->writer, (uint32_t)b->info.series - 1, b->first_ms,
                               b->last_ms, list, count, diag);
}

uint64_t tide_block_builder_sample_bytes(const struct tide_block_builder *b)
{
    return tide_page_writer_bytes(b->writer) + tide__samples_buffered_bytes(b->samples);
}

/* ---- Finishing ---- */

enum tide_err tide_block_builder_finish(struct tide_block_builder *b, struct tide_block_info *info,
                                        struct tide_diag *diag)
{
    struct tide_buf index_root = {0}, header = {0};
    struct tide__roots roots;
    enum tide_err err =
        b->info.samples == 0 ? TIDE_END : tide__samples_finish(b->samples, &roots, diag);

    if (err == TIDE_OK)
        err = tide__exemplars_finish(&b->exemplars, b->writer, &roots.exemplars, diag);
    if (err == TIDE_OK)
        err = tide_block_index_writer_finish(b->index, b->writer, &index_root, &b->info.index_bytes,
                                             diag);
    if (err == TIDE_OK) {
        TIDE_ASSERT(b->info.series <= b->info.chunks);
        roots.index = tide_buf_view(&index_root);
        tide__header_write(&b->info, &roots, &header);
        err = tide_buf_ok(&header);
    }
    if (err == TIDE_OK)
        err = tide_page_writer_finish(b->writer, tide_buf_view(&header), &b->info.bytes,
                                      &b->info.tail_hash, diag);
    if (err == TIDE_OK)
        *info = b->info;
    tide_buf_deinit(&index_root);
    tide_buf_deinit(&header);
    tide_block_builder_abort(b);
    return err;
}
