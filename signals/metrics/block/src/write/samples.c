/* Cuts series into chunks, collects neighbouring series in a group, and divides each group into
 * pages by time. A group ends when it has about one page for each time slice of an average series.
 * So a short query reads one small page of each group, and a long one reads adjacent pages. */
#include "samples_write_private.h"

#include "query/summary_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/block/name.h"

#include <stdlib.h>

/* What a chunk adds to the size besides its bytes: about half of what describes it in memory. Pages
 * of tiny chunks are thus small in the file, and take little time to parse for a single series. */
#define CHUNK_OVERHEAD_BYTES 32u
/* After this many pages of a group, more than there were block ranges since 1970, a page may have
 * slices that are far apart. The entries of a group must fit into one node of the page table. */
#define GROUP_PAGES_APART_MAX 2048u

struct tide__samples_writer {
    struct tide_page_writer *writer;
    struct tide_block_info *info;
    int64_t last_ms; /* The last series ends at this time. */

    /* The group. */
    uint32_t first_series, series;
    uint64_t slices; /* Sum over its series of the slices in which they have samples. */
    struct tide__new_chunk *chunks;
    size_t chunk_count, chunk_capacity;
    struct tide_buf content;

    struct tide__page_build build;
    struct tide__columns_writer columns;
    struct tide__table_writer table;
    struct tide__summaries_writer summaries;
};

enum tide_err tide__samples_writer_new(struct tide_page_writer *writer,
                                       struct tide_block_info *info,
                                       struct tide__samples_writer **out)
{
    struct tide__samples_writer *w = tide_mem_new(sizeof(*w));

    if (w == NULL)
        return TIDE_ERR_NO_MEMORY;
    w->writer = w->columns.writer = writer;
    w->info = w->columns.info = info;
    *out = w;
    return TIDE_OK;
}

void tide__samples_writer_free(struct tide__samples_writer *w)
{
    if (w == NULL)
        return;
    tide_mem_free(w->chunks);
    tide_buf_deinit(&w->content);
    tide__page_build_deinit(&w->build);
    tide__columns_writer_deinit(&w->columns);
    tide__table_writer_deinit(&w->table);
    tide__summaries_writer_deinit(&w->summaries);
    tide_mem_free(w);
}

void tide__samples_share_memory(struct tide__samples_writer *w, size_t others)
{
    w->columns.others = others;
}

size_t tide__samples_buffered_bytes(const struct tide__samples_writer *w)
{
    return w->content.len;
}

/* ---- Groups ---- */

static size_t group_bytes(const struct tide__samples_writer *w)
{
    return w->content.len + w->chunk_count * CHUNK_OVERHEAD_BYTES;
}

static bool group_is_full(const struct tide__samples_writer *w)
{
    const uint64_t bytes = group_bytes(w);

    return w->series > 0 && (bytes * w->series >= tide_knobs.block_sample_page_bytes * w->slices ||
                             bytes >= tide_knobs.block_group_bytes_max ||
                             w->chunk_count >= tide_knobs.block_group_chunks_max);
}

/* The bytes of chunks lie in the order of series and time, so `at` stands for that order. */
static int by_slice(const void *a, const void *b)
{
    const struct tide__new_chunk *x = a, *y = b;

    if (x->slice != y->slice)
        return x->slice < y->slice ? -1 : 1;
    return x->at < y->at ? -1 : x->at > y->at;
}

static int by_series(const void *a, const void *b)
{
    const struct tide__new_chunk *x = a, *y = b;

    return x->at < y->at ? -1 : x->at > y->at;
}

static bool are_far_apart(const struct tide__samples_writer *w, int64_t slice, int64_t later_slice)
{
    return (uint64_t)later_slice - (uint64_t)slice >
           (uint64_t)((TIDE_BLOCK_RANGE_MS - 1) / w->info->slice_ms);
}

/* Writes chunks that are sorted by series as a page. */
static enum tide_err page_write(struct tide__samples_writer *w,
                                const struct tide__new_chunk *chunks, size_t count,
                                struct tide_diag *diag)
{
    struct tide__table_entry entry = {
        .first = w->first_series, .count = w->series, .min_ms = INT64_MAX, .max_ms = INT64_MIN};
    enum tide_err err;

    for (size_t i = 0; i < count; i++) {
        entry.min_ms = chunks[i].min_ms < entry.min_ms ? chunks[i].min_ms : entry.min_ms;
        entry.max_ms = chunks[i].max_ms > entry.max_ms ? chunks[i].max_ms : entry.max_ms;
    }
    err =
        tide__page_encode(&w->build, &entry, chunks, count, w->content.ptr, &w->info->times_bytes);
    if (err == TIDE_OK)
        err = tide_page_writer_add(w->writer, tide_buf_view(&w->build.raw), &entry.extent, diag);
    if (err != TIDE_OK)
        return err;
    w->info->pages++;
    w->info->sample_bytes += entry.extent.bytes;
    return tide__table_add(&w->table, w->writer, &entry, diag);
}

/* Returns the end of the page that begins with a chunk, if chunks are sorted by slice. *left is the
 * size of the chunks that have no page yet. */
static size_t page_end(const struct tide__samples_writer *w, size_t first, bool keeps_apart,
                       size_t *left)
{
    size_t end = first, bytes = 0;

    do {
        bytes += w->chunks[end++].len + CHUNK_OVERHEAD_BYTES;
        if (end < w->chunk_count && w->chunks[end].slice != w->chunks[end - 1].slice &&
            ((bytes >= tide_knobs.block_sample_page_bytes * 3 / 4 &&
              *left - bytes >= tide_knobs.block_sample_page_bytes / 2) ||
             (keeps_apart && are_far_apart(w, w->chunks[first].slice, w->chunks[end].slice))))
            break;
    } while (end < w->chunk_count && bytes < tide_knobs.block_sample_page_bytes_max);
    *left -= bytes;
    return end;
}

/* Returns whether the group is a single page, which saves sorting it. */
static bool is_one_page(const struct tide__samples_writer *w)
{
    int64_t first = INT64_MAX, last = INT64_MIN;

    for (size_t i = 0; i < w->chunk_count; i++) {
        first = w->chunks[i].slice < first ? w->chunks[i].slice : first;
        last = w->chunks[i].slice > last ? w->chunks[i].slice : last;
    }
    return group_bytes(w) < (first == last ? tide_knobs.block_sample_page_bytes_max
                                           : tide_knobs.block_sample_page_bytes * 5 / 4) &&
           !are_far_apart(w, first, last);
}

static enum tide_err pages_write(struct tide__samples_writer *w, struct tide_diag *diag)
{
    size_t left = group_bytes(w);
    enum tide_err err = TIDE_OK;

    if (is_one_page(w))
        return page_write(w, w->chunks, w->chunk_count, diag);
    qsort(w->chunks, w->chunk_count, sizeof(*w->chunks), by_slice);
    for (size_t first = 0, pages = 0, end; err == TIDE_OK && first < w->chunk_count; first = end) {
        end = page_end(w, first, pages++ < GROUP_PAGES_APART_MAX, &left);
        if (w->chunks[first].slice != w->chunks[end - 1].slice)
            qsort(w->chunks + first, end - first, sizeof(*w->chunks), by_series);
        err = page_write(w, w->chunks + first, end - first, diag);
    }
    return err;
}

static enum tide_err group_write(struct tide__samples_writer *w, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (tide_level_resolution_ms(w->info->level) == 0)
        err = tide__summaries_stage(&w->summaries, w->first_series, w->chunks, w->chunk_count,
                                    &w->content);
    if (err == TIDE_OK)
        err = pages_write(w, diag);
    if (err == TIDE_OK)
        err = tide__summaries_commit(&w->summaries, w->writer, diag);
    w->info->values_bytes += w->content.len;
    w->first_series += w->series;
    w->series = 0;
    w->slices = w->chunk_count = w->content.len = 0;
    return err;
}

/* ---- Chunks ---- */

static bool is_histogram(const struct tide_series_samples *s, size_t i)
{
    return s->histograms != NULL && s->histograms[i] != NULL;
}

/* Describes the chunk that begins with a sample: one time slice, one kind, increasing timestamps,
 * at most TIDE_VALUES_MAX. */
static void chunk_cut(const struct tide_series_samples *s, size_t first, int64_t slice_ms,
                      struct tide__new_chunk *chunk)
{
    const int64_t *times_ms = s->times_ms + first;
    const size_t most = s->count - first < TIDE_VALUES_MAX ? s->count - first : TIDE_VALUES_MAX;
    const int64_t rest_ms = times_ms[0] % slice_ms;
    const uint64_t room_ms = (uint64_t)(rest_ms < 0 ? -rest_ms : slice_ms - rest_ms);
    const bool histograms = is_histogram(s, first);
    uint64_t step_ms = 1, other = 0;
    size_t n = 1;

    for (; n < most && times_ms[n] > times_ms[n - 1] &&
           (uint64_t)times_ms[n] - (uint64_t)times_ms[0] < room_ms &&
           is_histogram(s, first + n) == histograms;
         n++) {
        const uint64_t distance_ms = (uint64_t)times_ms[n] - (uint64_t)times_ms[n - 1];

        step_ms = n == 1 ? distance_ms : step_ms;
        other |= distance_ms ^ step_ms;
    }
    *chunk = (struct tide__new_chunk){.slice = times_ms[0] / slice_ms - (rest_ms < 0),
                                      .min_ms = times_ms[0],
                                      .max_ms = times_ms[n - 1],
                                      .step_ms = other == 0 ? step_ms : 0,
                                      .count = (uint16_t)n};
}

static void chunk_count(struct tide__samples_writer *w, const struct tide__new_chunk *chunk)
{
    struct tide_block_info *info = w->info;

    w->slices +=
        w->chunk_count == 0 || chunk[-1].series != chunk->series || chunk[-1].slice != chunk->slice;
    w->chunk_count++;
    w->last_ms = chunk->max_ms;
    info->chunks++;
    info->samples += chunk->count;
    info->histograms += (chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0 ? chunk->count : 0;
    info->min_ms = chunk->min_ms < info->min_ms ? chunk->min_ms : info->min_ms;
    info->max_ms = chunk->max_ms > info->max_ms ? chunk->max_ms : info->max_ms;
}

/* Returns the encoding of a chunk's values if a source has it. Encoding takes most of the time of a
 * compaction, which leaves most chunks as they are. */
static struct tide_slice encoding_find(struct tide__source_chunks *sources, size_t count,
                                       const struct tide__new_chunk *chunk, const double *values)
{
    for (struct tide__source_chunks *s = sources; count > 0; s++, count--) {
        const struct tide__chunk *found;

        for (; s->count > 0 && s->ranges->min_ms < chunk->min_ms; s->count--, s->taken++)
            s->values += tide__chunk_range_samples(s->ranges++);
        if (s->count == 0 || s->ranges->min_ms != chunk->min_ms)
            continue;
        found = s->taken->chunk;
        if (!found->is_random_access && found->count == chunk->count &&
            tide__chunk_range_samples(s->ranges) == chunk->count &&
            memcmp((const void *)s->values, (const void *)values, chunk->count * sizeof(*values)) ==
                0)
            return found->bytes;
    }
    return (struct tide_slice){NULL, 0};
}

/* Adds the chunk that begins with sample *first, and advances *first. */
static enum tide_err chunk_add(struct tide__samples_writer *w, const struct tide_series_samples *s,
                               size_t *first, struct tide__source_chunks *sources,
                               size_t source_count, struct tide_diag *diag)
{
    struct tide__new_chunk *chunk;
    enum tide_err err = w->chunk_count < w->chunk_capacity
                            ? TIDE_OK
                            : tide_mem_grow((void **)&w->chunks, &w->chunk_capacity,
                                            w->chunk_count + 1, sizeof(*w->chunks));

    if (err != TIDE_OK)
        return err;
    chunk = &w->chunks[w->chunk_count];
    chunk_cut(s, *first, w->info->slice_ms, chunk);
    chunk->series = w->series - 1;
    chunk->at = w->content.len;
    err = tide__chunk_encode(s, *first, &chunk->count,
                             encoding_find(sources, source_count, chunk, s->values + *first),
                             &w->content, &chunk->kind);
    chunk->max_ms = s->times_ms[*first + chunk->count - 1];
    chunk->len = (uint32_t)(w->content.len - chunk->at);
    if (err == TIDE_OK && chunk->step_ms == 0 && !is_histogram(s, *first))
        err = tide__columns_intern(&w->columns, chunk->slice, s->times_ms + *first, chunk->count,
                                   &chunk->ref, diag);
    chunk_count(w, chunk);
    *first += chunk->count;
    return err;
}

enum tide_err tide__samples_add(struct tide__samples_writer *w, uint32_t series,
                                const struct tide_series_samples *s,
                                struct tide__source_chunks *sources, size_t source_count,
                                struct tide_diag *diag)
{
    const bool is_new = series == w->first_series + w->series;
    enum tide_err err = is_new && group_is_full(w) ? group_write(w, diag) : TIDE_OK;

    w->series += is_new;
    TIDE_ASSERT(s->count > 0 && series + 1 == w->first_series + w->series);
    for (size_t i = 0; err == TIDE_OK && i < s->count;) {
        if ((i > 0 || !is_new) && s->times_ms[i] <= w->last_ms)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "block: timestamps are not strictly increasing");
        err = chunk_add(w, s, &i, sources, source_count, diag);
    }
    return err;
}

enum tide_err tide__samples_metric_ends(struct tide__samples_writer *w, struct tide_diag *diag)
{
    /* The pages of a group that ends early cover several slices. */
    return group_bytes(w) >= tide_knobs.block_sample_page_bytes / 2 ? group_write(w, diag)
                                                                    : TIDE_OK;
}

enum tide_err tide__samples_finish(struct tide__samples_writer *w, struct tide__roots *roots,
                                   struct tide_diag *diag)
{
    enum tide_err err = w->chunk_count > 0 ? group_write(w, diag) : TIDE_OK;

    if (err == TIDE_OK)
        err = tide__columns_finish(&w->columns, &roots->columns, diag);
    if (err == TIDE_OK)
        err = tide__summaries_finish(&w->summaries, w->writer, &roots->summaries, diag);
    return err == TIDE_OK ? tide__table_finish(&w->table, w->writer, &roots->samples, diag) : err;
}
