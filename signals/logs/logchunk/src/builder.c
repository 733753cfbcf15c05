#include "builder_private.h"

#include "counts_private.h"
#include "fields_private.h"
#include "metadata_private.h"
#include "times_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <stdlib.h>

struct row {
    int64_t time_ns;
    uint32_t stream;
    uint32_t order;  /* This is the order of arrival. */
    uint32_t offset; /* The line begins here in `text`. The metadata follows it. */
    uint32_t line_bytes, metadata_bytes;
    bool is_duplicate;
};

struct tide_logs_builder {
    struct tide_buf text;
    struct row *rows;
    size_t row_count, row_capacity;
    struct tide_logs_run_stats *runs;
    size_t run_count, run_capacity;
    struct tide_frame_writer writer;
};

struct tide_logs_builder *tide_logs_builder_new(void)
{
    struct tide_logs_builder *builder = tide_mem_new(sizeof(*builder));

    if (builder == NULL)
        return NULL;
    builder->writer.arena = tide_arena_new(0);
    if (builder->writer.arena == NULL) {
        tide_mem_free(builder);
        return NULL;
    }
    return builder;
}

void tide_logs_builder_free(struct tide_logs_builder *builder)
{
    if (builder == NULL)
        return;
    tide_buf_deinit(&builder->text);
    tide_mem_free(builder->rows);
    tide_mem_free(builder->runs);
    tide_frame_writer_deinit(&builder->writer);
    tide_mem_free(builder);
}

void tide_logs_builder_reset(struct tide_logs_builder *builder)
{
    tide_buf_reset(&builder->text);
    builder->row_count = 0;
    tide_buf_reset(&builder->writer.out);
    tide_arena_reset(builder->writer.arena);
}

size_t tide_logs_builder_bytes(const struct tide_logs_builder *builder)
{
    return builder->text.len + builder->row_count * TIDE_LOGS_ENTRY_OVERHEAD_BYTES;
}

enum tide_err tide_logs_builder_add(struct tide_logs_builder *builder, uint32_t stream,
                                    const struct tide_logs_entry *entry)
{
    const size_t bytes = entry->line.len + entry->metadata.len;

    if (bytes > TIDE_LOGS_ENTRY_BYTES_MAX ||
        tide_logs_builder_bytes(builder) + bytes + TIDE_LOGS_ENTRY_OVERHEAD_BYTES >
            TIDE_LOGS_CHUNK_BYTES_MAX)
        return TIDE_ERR_TOO_LARGE;
    if (entry->time_ns < 0 || !tide__logs_metadata_is_valid(entry->metadata))
        return TIDE_ERR_INVALID;
    if (tide_mem_grow((void **)&builder->rows, &builder->row_capacity, builder->row_count + 1,
                      sizeof(*builder->rows)) != TIDE_OK ||
        tide_buf_reserve(&builder->text, bytes) == NULL) {
        builder->text.failed = false;
        return TIDE_ERR_NO_MEMORY;
    }
    builder->rows[builder->row_count] = (struct row){
        .time_ns = entry->time_ns,
        .stream = stream,
        .order = (uint32_t)builder->row_count,
        .offset = (uint32_t)builder->text.len,
        .line_bytes = (uint32_t)entry->line.len,
        .metadata_bytes = (uint32_t)entry->metadata.len,
    };
    builder->row_count++;
    tide_buf_slice(&builder->text, entry->line);
    tide_buf_slice(&builder->text, entry->metadata);
    return TIDE_OK;
}

/* ---- Order and duplicates ---- */

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static int compare_rows(const void *left, const void *right)
{
    const struct row *a = left, *b = right;

    if (a->stream != b->stream)
        return COMPARE(a->stream, b->stream);
    return a->time_ns != b->time_ns ? COMPARE(a->time_ns, b->time_ns) : COMPARE(a->order, b->order);
}

struct content {
    const uint8_t *text;
    struct row *row;
};

/* Any total order will do, and lengths are the cheapest to compare. */
static int compare_contents(const struct content *a, const struct content *b)
{
    if (a->row->line_bytes != b->row->line_bytes)
        return COMPARE(a->row->line_bytes, b->row->line_bytes);
    if (a->row->metadata_bytes != b->row->metadata_bytes)
        return COMPARE(a->row->metadata_bytes, b->row->metadata_bytes);
    return memcmp(a->text, b->text, a->row->line_bytes + a->row->metadata_bytes);
}

static int compare_contents_then_order(const void *left, const void *right)
{
    const struct content *a = left, *b = right;
    const int order = compare_contents(a, b);

    return order != 0 ? order : COMPARE(a->row->order, b->row->order);
}

/* Marks the duplicates among rows of one stream and time. `spare` has room for all of them. */
static void mark_duplicates(const uint8_t *text, struct row *rows, size_t count,
                            struct content *spare)
{
    for (size_t i = 0; i < count; i++)
        spare[i] = (struct content){text + rows[i].offset, &rows[i]};
    qsort(spare, count, sizeof(*spare), compare_contents_then_order);
    for (size_t i = 1; i < count; i++)
        spare[i].row->is_duplicate = compare_contents(&spare[i - 1], &spare[i]) == 0;
}

static void drop_duplicates(struct tide_logs_builder *builder)
{
    struct row *rows = builder->rows;
    const size_t count = builder->row_count;
    struct content *spare = tide_frame_writer_array(&builder->writer, count, sizeof(*spare));
    size_t kept = 0;

    for (size_t first = 0, end = 0; first < count && spare != NULL; first = end) {
        while (end < count && rows[end].time_ns == rows[first].time_ns &&
               rows[end].stream == rows[first].stream)
            end++;
        if (end - first > 1)
            mark_duplicates(builder->text.ptr, rows + first, end - first, spare);
        for (size_t i = first; i < end; i++)
            if (!rows[i].is_duplicate)
                rows[kept++] = rows[i];
    }
    builder->row_count = kept;
}

static void find_runs(struct tide_logs_builder *builder)
{
    struct tide_logs_run_stats *run = NULL;

    builder->run_count = 0;
    for (size_t i = 0; i < builder->row_count; i++) {
        const struct row *row = &builder->rows[i];

        /* Streams and times are encoded as differences without a sign. */
        TIDE_ASSERT_SLOW(i == 0 || compare_rows(row - 1, row) < 0);
        if (run == NULL || run->stream != row->stream) {
            if (tide_mem_grow((void **)&builder->runs, &builder->run_capacity,
                              builder->run_count + 1, sizeof(*run)) != TIDE_OK) {
                builder->writer.out.failed = true;
                builder->run_count = 0;
                return;
            }
            run = &builder->runs[builder->run_count++];
            *run = (struct tide_logs_run_stats){.stream = row->stream, .min_ns = row->time_ns};
        }
        run->count++;
        run->bytes += row->line_bytes + row->metadata_bytes;
        run->max_ns = row->time_ns;
    }
}

void tide__logs_builder_sort(struct tide_logs_builder *builder)
{
    for (size_t i = 1; i < builder->row_count; i++) {
        if (compare_rows(&builder->rows[i - 1], &builder->rows[i]) > 0) {
            qsort(builder->rows, builder->row_count, sizeof(*builder->rows), compare_rows);
            break;
        }
    }
    drop_duplicates(builder);
    find_runs(builder);
}

const struct tide_logs_run_stats *tide_logs_builder_runs(const struct tide_logs_builder *builder,
                                                         size_t *count)
{
    *count = builder->run_count;
    return builder->runs;
}

/* ---- Encoding ---- */

static void write_sections(struct tide_logs_builder *builder,
                           struct tide__logs_directory *directory)
{
    struct tide_frame_writer *writer = &builder->writer;
    const size_t count = builder->row_count;
    int64_t *times_ns = tide_frame_writer_array(writer, count, sizeof(*times_ns));
    struct tide_slice *texts = tide_frame_writer_array(writer, count, sizeof(*texts));
    const struct tide__logs_values values = {.count = count, .texts = texts, .times_ns = times_ns};

    if (times_ns == NULL || texts == NULL)
        return;
    for (size_t i = 0; i < count; i++) {
        const struct row *row = &builder->rows[i];

        times_ns[i] = row->time_ns;
        texts[i] = (struct tide_slice){builder->text.ptr + row->offset, row->line_bytes};
    }
    tide__logs_times_write(writer, times_ns, directory);
    tide__logs_column_write(writer, &values, &directory->lines);
    for (size_t i = 0; i < count; i++)
        texts[i] =
            (struct tide_slice){texts[i].ptr + texts[i].len, builder->rows[i].metadata_bytes};
    tide__logs_metadata_write(writer, &values, directory);
    if (writer->compression != TIDE_FRAME_DENSE)
        return;
    tide__logs_levels_write(writer, texts, directory);
    for (size_t i = 0; i < count; i++)
        texts[i] = (struct tide_slice){builder->text.ptr + builder->rows[i].offset,
                                       builder->rows[i].line_bytes};
    tide__logs_fields_write(writer, &values, directory);
}

enum tide_err tide__logs_builder_write(struct tide_logs_builder *builder,
                                       enum tide_frame_compression compression, bool renumbers,
                                       struct tide_buf *out)
{
    struct tide__logs_directory directory = {.run_count = builder->run_count};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    /* Readers refuse a larger chunk. */
    TIDE_ASSERT(tide_logs_builder_bytes(builder) <= TIDE_LOGS_CHUNK_BYTES_MAX);
    builder->writer.compression = compression;
    directory.runs =
        tide_frame_writer_array(&builder->writer, directory.run_count, sizeof(*directory.runs));
    if (directory.runs != NULL) {
        for (uint32_t i = 0; i < directory.run_count; i++)
            directory.runs[i] = (struct tide_logs_run){renumbers ? i : builder->runs[i].stream,
                                                       builder->runs[i].count};
        write_sections(builder, &directory);
        err = tide__logs_chunk_write(&directory, &builder->writer, out);
    }
    tide_logs_builder_reset(builder);
    return err;
}

enum tide_err tide_logs_builder_encode(struct tide_logs_builder *builder,
                                       enum tide_frame_compression compression,
                                       struct tide_buf *out)
{
    tide__logs_builder_sort(builder);
    return tide__logs_builder_write(builder, compression, false, out);
}
