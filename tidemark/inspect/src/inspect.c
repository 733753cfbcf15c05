#include "tide/inspect/inspect.h"

#include "tide/base/number.h"
#include "tide/base/rfc3339.h"
#include "tide/block/block.h"
#include "tide/codec/json.h"
#include "tide/logblock/block.h"
#include "tide/source/block_merge.h"
#include "tide/traceblock/block.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define READ_BYTES_MAX ((uint64_t)8 << 20)
/* Text that waits to be printed. */
#define TEXT_BYTES ((size_t)1 << 20)

/* ---- A file ---- */

static enum tide_err file_open(const char *path, struct tide_block_cache *cache,
                               struct tide_block **out, struct tide_diag *diag)
{
    struct tide_blob file;
    enum tide_err err = tide_blob_open_file(path, &file, diag);

    return err == TIDE_OK ? tide_block_open(&file, cache, out, diag) : err;
}

/* ---- Series ---- */

struct listed {
    struct tide_labels labels;
    int64_t min_ms, max_ms;
    uint64_t samples;
};

/* Calls visit for each series, in the order of the block. */
static enum tide_err series_each(struct tide_block *block,
                                 void (*visit)(void *context, const struct listed *series),
                                 void *context, struct tide_diag *diag)
{
    const struct tide_block_merge_source source = {.block = block};
    const struct tide_block_merge_options options = {
        .sources = &source,
        .source_count = 1,
        .select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX},
        .read_bytes_max = READ_BYTES_MAX};
    struct tide_block_merge *merge = NULL;
    struct tide_series_samples samples;
    struct listed s;
    uint32_t key;
    enum tide_err err = tide_block_merge_new(&options, &merge, diag);

    while (err == TIDE_OK &&
           (err = tide_block_merge_next(merge, &s.labels, &key, diag)) == TIDE_OK) {
        s = (struct listed){.labels = s.labels};
        while ((err = tide_block_merge_read(merge, &samples, diag)) == TIDE_OK) {
            s.min_ms = s.samples == 0 ? samples.times_ms[0] : s.min_ms;
            s.max_ms = samples.times_ms[samples.count - 1];
            s.samples += samples.count;
        }
        if (err == TIDE_END) {
            visit(context, &s);
            err = TIDE_OK;
        }
    }
    tide_block_merge_free(merge);
    return err == TIDE_END ? TIDE_OK : err;
}

/* ---- For people ---- */

static double per(uint64_t bytes, uint64_t count)
{
    return count == 0 ? 0 : (double)bytes / (double)count;
}

static void print_series(void *context, const struct listed *s)
{
    struct tide_buf labels = {0};
    char from[TIDE_RFC3339_TEXT_MAX], to[TIDE_RFC3339_TEXT_MAX];

    (void)context;
    tide_labels_print(s->labels, &labels);
    printf("  %s  %s  %8" PRIu64 "  %.*s\n", tide_rfc3339_write(s->min_ms, 1000, 3, from),
           tide_rfc3339_write(s->max_ms, 1000, 3, to), s->samples,
           TIDE_SLICE_ARGS(tide_buf_view(&labels)));
    tide_buf_deinit(&labels);
}

static void print_text(const char *path, const struct tide_block *block)
{
    const struct tide_block_info *info = tide_block_info(block);
    const uint64_t pages = info->sample_bytes;
    const int64_t resolution_ms = tide_level_resolution_ms(info->level);
    char from[TIDE_RFC3339_TEXT_MAX], to[TIDE_RFC3339_TEXT_MAX], slice[64];

    slice[tide_duration_format(info->slice_ms, slice)] = '\0';
    printf("%s\n", path);
    printf("  tenant      %s\n  shard       %" PRIu32 "\n  level       %" PRIu32 "\n", info->tenant,
           info->shard, info->level);
    printf("  times       %s to %s\n", tide_rfc3339_write(info->min_ms, 1000, 3, from),
           tide_rfc3339_write(info->max_ms, 1000, 3, to));
    if (resolution_ms > 0)
        printf("  downsampled to %" PRId64
               " minutes; the aggregates of a series are stored at shifted timestamps\n",
               resolution_ms / 60000);
    printf("  series      %" PRIu64 "\n", info->series);
    printf("  samples     %" PRIu64 ", of them %" PRIu64 " histograms\n", info->samples,
           info->histograms);
    printf("  bytes       %" PRIu64 ", %.3f a sample\n", info->bytes,
           per(info->bytes, info->samples));
    printf("    samples   %" PRIu64 ", %.3f a sample\n", pages, per(pages, info->samples));
    printf("    index     %" PRIu64 ", %.1f a series\n", info->index_bytes,
           per(info->index_bytes, info->series));
    printf("    rest      %" PRIu64 "\n", info->bytes - pages - info->index_bytes);
    printf("  raw bytes   %" PRIu64 " for timestamps, %" PRIu64 " for values\n", info->times_bytes,
           info->values_bytes);
    printf("  pages       %" PRIu64 ", each of %s, with %" PRIu64 " chunks\n", info->pages, slice,
           info->chunks);
}

/* ---- For programs ---- */

static void flush_text(struct tide_buf *text)
{
    fwrite(text->ptr, 1, text->len, stdout);
    text->len = 0;
}

static void labels_json(struct tide_json *json, struct tide_labels labels)
{
    tide_json_field_object(json, "labels");
    for (size_t k = 0; k < labels.count; k++) {
        tide_json_key(json, labels.pairs[k].name);
        tide_json_string(json, labels.pairs[k].value);
    }
    tide_json_object_end(json);
}

static void series_json(void *context, const struct listed *s)
{
    struct tide_json *json = context;

    tide_json_object_begin(json);
    labels_json(json, s->labels);
    tide_json_field_i64(json, "minTimeMs", s->min_ms);
    tide_json_field_i64(json, "maxTimeMs", s->max_ms);
    tide_json_field_u64(json, "samples", s->samples);
    tide_json_object_end(json);
    if (json->out->len > TEXT_BYTES)
        flush_text(json->out);
}

static enum tide_err print_json(const char *path, struct tide_block *block, bool with_series,
                                struct tide_diag *diag)
{
    const struct tide_block_info *info = tide_block_info(block);
    const uint64_t pages = info->sample_bytes;
    struct tide_buf text = {0};
    struct tide_json json = tide_json(&text);
    enum tide_err err = TIDE_OK;

    tide_json_object_begin(&json);
    tide_json_field_str(&json, "file", path);
    tide_json_field_str(&json, "tenant", info->tenant);
    tide_json_field_u64(&json, "shard", info->shard);
    tide_json_field_u64(&json, "level", info->level);
    if (tide_level_resolution_ms(info->level) > 0)
        tide_json_field_i64(&json, "rowMs", tide_level_resolution_ms(info->level));
    tide_json_field_i64(&json, "minTimeMs", info->min_ms);
    tide_json_field_i64(&json, "maxTimeMs", info->max_ms);
    tide_json_field_u64(&json, "series", info->series);
    tide_json_field_u64(&json, "samples", info->samples);
    tide_json_field_u64(&json, "histograms", info->histograms);
    tide_json_field_u64(&json, "chunks", info->chunks);
    tide_json_field_u64(&json, "pages", info->pages);
    tide_json_field_i64(&json, "pageMs", info->slice_ms);
    tide_json_field_u64(&json, "bytes", info->bytes);
    tide_json_field_u64(&json, "sampleBytes", pages);
    tide_json_field_u64(&json, "indexBytes", info->index_bytes);
    tide_json_field_u64(&json, "rawTimestampBytes", info->times_bytes);
    tide_json_field_u64(&json, "rawValueBytes", info->values_bytes);
    if (with_series) {
        tide_json_field_array(&json, "labelSets");
        err = series_each(block, series_json, &json, diag);
        tide_json_array_end(&json);
    }
    tide_json_object_end(&json);
    tide_buf_byte(&text, '\n');
    if (err == TIDE_OK)
        err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        flush_text(&text);
    tide_buf_deinit(&text);
    return err;
}

/* ---- Blocks of logs and of traces ---- */

static const struct chunked_format {
    const struct tide_block_format *format;
    enum tide_err (*verify)(struct tide_blockfile *block, struct tide_diag *diag);
    const char *item, *items, *series; /* The words for what its catalog entry counts. */
} chunked_formats[] = {
    {&tide_logs_block_format, tide_logs_block_verify, "line", "lines", "streams"},
    {&tide_traces_block_format, tide_traces_block_verify, "span", "spans", "traces"}};

/* Returns NULL for other files. */
static const struct chunked_format *chunked_format_of(const char *path)
{
    char magic[TIDE_BLOCK_MAGIC_BYTES];
    FILE *file = fopen(path, "rb");
    const bool has_magic = file != NULL && fread(magic, sizeof(magic), 1, file) == 1;

    if (file != NULL)
        fclose(file);
    for (size_t i = 0; has_magic && i < sizeof(chunked_formats) / sizeof(*chunked_formats); i++)
        if (memcmp(magic, chunked_formats[i].format->magic, sizeof(magic)) == 0)
            return &chunked_formats[i];
    return NULL;
}

/* Appends the labels of each stream to json->out: as JSON, or on lines of their own. */
static enum tide_err print_streams(struct tide_blockfile *block, bool as_json,
                                   struct tide_json *json, struct tide_diag *diag)
{
    struct tide_block_labels reader;
    enum tide_err err = TIDE_OK;

    tide_block_labels_init(&reader, (struct tide_block_index_reader){block, NULL, diag});
    for (uint32_t n = 0; n < block->index.series_count; n++) {
        struct tide_labels labels;

        err = tide_logs_stream_read(&reader, n, &labels, NULL);
        if (err != TIDE_OK)
            break;
        if (as_json) {
            tide_json_object_begin(json);
            labels_json(json, labels);
            tide_json_object_end(json);
        } else {
            tide_buf_str(json->out, "  ");
            tide_labels_print(labels, json->out);
            tide_buf_byte(json->out, '\n');
        }
        if (json->out->len > TEXT_BYTES)
            flush_text(json->out);
    }
    tide_block_labels_deinit(&reader);
    return err;
}

static enum tide_err print_chunked(const struct tide_inspect_options *how,
                                   const struct chunked_format *of, const char *path,
                                   struct tide_blockfile *block, struct tide_diag *diag)
{
    const struct tide_block_entry *entry = &block->entry;
    struct tide_buf text = {0};
    struct tide_json json = tide_json(&text);
    char from[TIDE_RFC3339_TEXT_MAX], to[TIDE_RFC3339_TEXT_MAX];
    enum tide_err err = TIDE_OK;

    if (how->json) {
        tide_json_object_begin(&json);
        tide_json_field_str(&json, "file", path);
        tide_json_field_string(&json, "tenant", entry->tenant);
        tide_json_field_u64(&json, "shard", entry->shard);
        tide_json_field_u64(&json, "level", entry->level);
        tide_json_field_i64(&json, "minTimeMs", entry->min_ms);
        tide_json_field_i64(&json, "maxTimeMs", entry->max_ms);
        tide_json_field_u64(&json, of->series, entry->series);
        tide_json_field_u64(&json, of->items, entry->samples);
        tide_json_field_u64(&json, "bytes", entry->bytes);
        if (how->series) {
            tide_json_field_array(&json, "labelSets");
            err = print_streams(block, true, &json, diag);
            tide_json_array_end(&json);
        }
        tide_json_object_end(&json);
        tide_buf_byte(&text, '\n');
    } else {
        tide_buf_printf(
            &text, "%s\n  tenant      %.*s\n  shard       %" PRIu32 "\n  level       %" PRIu32 "\n",
            path, TIDE_SLICE_ARGS(entry->tenant), entry->shard, entry->level);
        tide_buf_printf(&text, "  times       %s to %s\n",
                        tide_rfc3339_write(entry->min_ms, 1000, 3, from),
                        tide_rfc3339_write(entry->max_ms, 1000, 3, to));
        tide_buf_printf(&text, "  %-12s%" PRIu64 "\n  %-12s%" PRIu64 "\n", of->series,
                        entry->series, of->items, entry->samples);
        tide_buf_printf(&text, "  bytes       %" PRIu64 ", %.1f a %s\n", entry->bytes,
                        per(entry->bytes, entry->samples), of->item);
        if (how->series)
            err = print_streams(block, false, &json, diag);
    }
    if (err == TIDE_OK)
        err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        flush_text(&text);
    tide_buf_deinit(&text);
    return err;
}

static enum tide_err chunked_file(const struct tide_inspect_options *how,
                                  const struct chunked_format *of, const char *path,
                                  struct tide_diag *diag)
{
    struct tide_blockfile *block = NULL;
    struct tide_blob file;
    enum tide_err err = tide_blob_open_file(path, &file, diag);

    if (err == TIDE_OK)
        err = tide_blockfile_open(of->format, &file, NULL, how->cache, &block, diag);
    if (err == TIDE_OK)
        err = how->verify ? of->verify(block, diag) : print_chunked(how, of, path, block, diag);
    if (err == TIDE_OK && how->verify)
        printf("%s: sound, %" PRIu64 " %s in %" PRIu64 " %s\n", path, block->entry.samples,
               of->items, block->entry.series, of->series);
    tide_blockfile_unref(block);
    return err;
}

/* ---- Blocks of metrics ---- */

static enum tide_err inspect_file(const struct tide_inspect_options *how, const char *path,
                                  struct tide_diag *diag)
{
    struct tide_block *block = NULL;
    enum tide_err err = file_open(path, how->cache, &block, diag);

    if (err == TIDE_OK && how->json)
        err = print_json(path, block, how->series, diag);
    else if (err == TIDE_OK)
        print_text(path, block);
    if (err == TIDE_OK && how->series && !how->json)
        err = series_each(block, print_series, NULL, diag);
    tide_block_unref(block);
    return err;
}

static enum tide_err verify_file(const struct tide_inspect_options *how, const char *path,
                                 struct tide_diag *diag)
{
    struct tide_block *block = NULL;
    enum tide_err err = file_open(path, how->cache, &block, diag);

    if (err == TIDE_OK)
        err = tide_block_verify(block, diag);
    if (err == TIDE_OK)
        printf("%s: sound, %" PRIu64 " samples in %" PRIu64 " series\n", path,
               tide_block_info(block)->samples, tide_block_info(block)->series);
    tide_block_unref(block);
    return err;
}

enum tide_err tide_inspect_block(const struct tide_inspect_options *options, const char *path,
                                 struct tide_diag *diag)
{
    const struct chunked_format *format = chunked_format_of(path);

    if (format != NULL)
        return chunked_file(options, format, path, diag);
    return options->verify ? verify_file(options, path, diag) : inspect_file(options, path, diag);
}
