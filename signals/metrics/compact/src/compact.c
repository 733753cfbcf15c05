/* Merges the series of blocks into one block for each block range, or downsamples a block. */
#include "input_blocks_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/block/values.h"
#include "tide/signal/block_name.h"
#include "tide/source/downsampled.h"

/* The parts of a merge's memory for the page cache, for the index of the new block, and for the
 * samples of a series, which exist in several copies. */
#define CACHE_PART 2u
#define INDEX_PART 4u
#define READ_PART 16u
/* The slice length of heads. No slice is shorter. */
#define SLICE_MS (INT64_C(2) * 3600 * 1000)
/* Up to this many block ranges always get their own blocks. With more, neighbours with little data
 * share a block; otherwise one sample in each block range since 1970 would give 1,500 blocks. */
#define RANGES_OWN_MAX 64u
/* Ranges get longer than a block range rather than more than this. Timestamps may be millions of
 * years apart. */
#define RANGES_MAX 4096u

/* Consecutive block ranges by their numbers. */
struct range {
    int64_t first, last;
    uint64_t bytes; /* Approximate size of the source pages in this range. */
};

struct compaction {
    const struct tide_compaction *job;
    struct tide__input input;
    struct range *ranges; /* The time range of each new block, sorted. */
    size_t range_count, range_capacity;
    int64_t range_length; /* In block ranges, until neighbours are joined. */
};

/* ---- Sources ---- */

/* Returns the corrupt block after a read has failed with TIDE_ERR_CORRUPT, and names it in diag.
 * Returns NULL if all are intact. */
static const struct tide_block_entry *find_corrupt_source(const struct tide__input *input,
                                                          struct tide_diag *diag)
{
    for (size_t i = 0; i < input->count; i++) {
        struct tide_diag cause = {""};

        if (tide_block_verify(input->sources[i].block, &cause) != TIDE_ERR_CORRUPT)
            continue;
        tide_diag_set(diag, "%.*s: %s", TIDE_SLICE_ARGS(input->entries[i].name), cause.text);
        return &input->entries[i];
    }
    return NULL;
}

/* Returns the options for a merge of the sources between two times. */
static struct tide_block_merge_options merge_options(const struct compaction *c, int64_t min_ms,
                                                     int64_t max_ms)
{
    return (struct tide_block_merge_options){.sources = c->input.sources,
                                             .source_count = c->input.count,
                                             .select = {.mint_ms = min_ms, .maxt_ms = max_ms},
                                             .read_bytes_max = c->job->memory_bytes / READ_PART,
                                             .limits = c->job->limits};
}

/* ---- Deleted samples ---- */

/* Returns the options for a merge of the series and the time range of a tombstone. */
static struct tide_block_merge_options tombstone_options(const struct compaction *c,
                                                         const struct tide_tombstone *t)
{
    struct tide_block_merge_options options = merge_options(c, t->min_ms, t->max_ms);

    options.select.matchers = t->matchers;
    options.select.matcher_count = t->matcher_count;
    return options;
}

/* Sets *out if the sources have a sample in the series and the time range of a tombstone. */
static enum tide_err any_sample(const struct compaction *c, const struct tide_tombstone *t,
                                bool *out, struct tide_diag *diag)
{
    const struct tide_block_merge_options options = tombstone_options(c, t);
    struct tide_block_merge *merge = NULL;
    struct tide_series_samples samples;
    struct tide_labels labels;
    uint32_t key;
    enum tide_err err = tide_block_merge_new(&options, &merge, diag);

    while (err == TIDE_OK && !*out &&
           (err = tide_block_merge_next(merge, &labels, &key, diag)) == TIDE_OK) {
        err = tide_block_merge_read(merge, &samples, diag);
        *out = err == TIDE_OK;
        err = err == TIDE_END ? TIDE_OK : err;
    }
    tide_block_merge_free(merge);
    return err == TIDE_END ? TIDE_OK : err;
}

static bool note_found(void *found, struct tide_labels series, const struct tide_exemplar *exemplar)
{
    (void)series;
    (void)exemplar;
    *(bool *)found = true;
    return false;
}

/* Does the same for exemplars. */
static enum tide_err any_exemplar(const struct compaction *c, const struct tide_tombstone *t,
                                  bool *out, struct tide_diag *diag)
{
    const struct tide_block_merge_options options = tombstone_options(c, t);

    return tide_block_merge_each_exemplar(&options, note_found, out, diag);
}

/* Searches the only source block for data to erase. A tombstone has matchers, and most shards
 * have no series that match them. */
static enum tide_err find_deleted(const struct compaction *c, bool *out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && !*out && i < c->input.tombstone_count; i++) {
        err = any_sample(c, &c->input.tombstones[i], out, diag);
        if (err == TIDE_OK && !*out)
            err = any_exemplar(c, &c->input.tombstones[i], out, diag);
    }
    return err;
}

/* ---- The new blocks ---- */

/* Adds bytes to the range that starts with the block range `first`. */
static enum tide_err range_add(struct compaction *c, int64_t first, uint64_t bytes)
{
    size_t at = 0, high = c->range_count;
    enum tide_err err;

    TIDE_SEARCH(at, high, mid, c->ranges[mid].first < first);
    if (at < c->range_count && c->ranges[at].first == first) {
        c->ranges[at].bytes += bytes;
        return TIDE_OK;
    }
    err = tide_mem_grow((void **)&c->ranges, &c->range_capacity, c->range_count + 1,
                        sizeof(*c->ranges));
    if (err != TIDE_OK)
        return err;
    memmove(&c->ranges[at + 1], &c->ranges[at], (c->range_count++ - at) * sizeof(*c->ranges));
    c->ranges[at] = (struct range){first, first + c->range_length - 1, bytes};
    return TIDE_OK;
}

/* Doubles the length of all ranges. */
static void ranges_widen(struct compaction *c)
{
    const int64_t length = c->range_length *= 2;
    size_t kept = 0;

    for (size_t i = 0; i < c->range_count; i++) {
        const int64_t first = tide_floor_div(c->ranges[i].first, length) * length;

        if (kept > 0 && c->ranges[kept - 1].first == first)
            c->ranges[kept - 1].bytes += c->ranges[i].bytes;
        else
            c->ranges[kept++] = (struct range){first, first + length - 1, c->ranges[i].bytes};
    }
    c->range_count = kept;
}

/* If there are very many ranges, joins neighbours that have little data. */
static void ranges_join(struct compaction *c)
{
    size_t kept = 0;

    if (c->range_count <= RANGES_OWN_MAX)
        return;
    for (size_t i = 0; i < c->range_count; i++) {
        struct range *last = kept == 0 ? NULL : &c->ranges[kept - 1];

        if (last != NULL && last->bytes < TIDE_BLOCK_SPARSE_BYTES &&
            c->ranges[i].bytes < TIDE_BLOCK_SPARSE_BYTES) {
            last->last = c->ranges[i].last;
            last->bytes += c->ranges[i].bytes;
        } else {
            c->ranges[kept++] = c->ranges[i];
        }
    }
    c->range_count = kept;
}

static enum tide_err page_add(void *context, const struct tide_block_page *page)
{
    struct compaction *c = context;
    int64_t first, last;
    enum tide_err err = TIDE_OK;

    for (;; ranges_widen(c)) {
        first = tide_floor_div(page->min_ms, c->range_length * TIDE_BLOCK_RANGE_MS);
        last = tide_floor_div(page->max_ms, c->range_length * TIDE_BLOCK_RANGE_MS);
        if (c->range_count + (uint64_t)(last - first) < RANGES_MAX)
            break;
    }
    /* A page may cover several ranges. */
    for (int64_t range = first; err == TIDE_OK && range <= last; range++)
        err = range_add(c, range * c->range_length,
                        page->stored_bytes / (uint64_t)(last - first + 1));
    return err;
}

/* Finds the block ranges that have samples by the time ranges of the pages, because samples may be
 * years apart. */
static enum tide_err ranges_find(struct compaction *c, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    c->range_length = 1;
    for (size_t i = 0; err == TIDE_OK && i < c->input.count; i++)
        err = tide_block_pages(c->input.sources[i].block, page_add, c, diag);
    if (err == TIDE_OK)
        ranges_join(c);
    return err;
}

/* Estimates the number of samples in a slice of most series. Uses the larger of two estimates: one
 * is too low if series start or end within the block, the other if chunks are not full. */
static double samples_in(const struct compaction *c, int64_t slice_ms)
{
    double samples = 0, series_ms = 0, chunks_ms = 0;

    for (size_t i = 0; i < c->input.count; i++) {
        const struct tide_block_info *info = tide_block_info(c->input.sources[i].block);

        samples += (double)info->samples;
        series_ms += (double)info->series * ((double)info->max_ms - (double)info->min_ms + 1);
        chunks_ms += (double)info->chunks * (double)info->slice_ms;
    }
    return samples * (double)slice_ms / (series_ms < chunks_ms ? series_ms : chunks_ms);
}

/* Chooses a slice length that fills the chunks of most series. Few long chunks take less space and
 * are faster to read over weeks. */
static int64_t slice_choose(const struct compaction *c)
{
    static const int64_t lengths[] = {168, 84, 24, 12, 6, 4, 3, 2}; /* They divide a block range. */

    /* Allow 1 % more. Otherwise most series would have a full chunk and a tiny one. */
    for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++)
        if (samples_in(c, lengths[i] * SLICE_MS) <= TIDE_VALUES_MAX * 1.01)
            return lengths[i] * SLICE_MS;
    return SLICE_MS;
}

/* Returns the resolution of part i, or 0 if it is raw. */
static int64_t resolution_of(const struct compaction *c, size_t i)
{
    return c->job->kind == TIDE_COMPACTION_DOWNSAMPLE ? tide_resolutions_ms[i]
                                                      : c->input.resolution_ms;
}

static void options_init(const struct compaction *c, size_t i,
                         struct tide_block_builder_options *options)
{
    *options =
        (struct tide_block_builder_options){.tenant = c->input.entries[0].tenant,
                                            .shard = c->input.entries[0].shard,
                                            .high_compression = true,
                                            .identity_seed = c->job->input.identity_seed,
                                            .memory_bytes_max = c->job->memory_bytes / INDEX_PART};
    if (resolution_of(c, i) > 0) {
        options->slice_ms = resolution_of(c, i) * TIDE_DOWNSAMPLE_INTERVALS_PER_SLICE;
        options->level = tide_resolution_level(resolution_of(c, i));
        return;
    }
    options->slice_ms = slice_choose(c);
    for (size_t k = 0; k < c->input.count; k++)
        if (c->input.entries[k].level >= options->level)
            options->level = c->input.entries[k].level + 1;
    if (tide_level_resolution_ms(options->level) > 0) /* Higher levels mean downsampled. */
        options->level--;
}

/* Adds all series of a merge to a block, with their exemplars unless it downsamples them. */
static enum tide_err series_copy(const struct tide_block_merge_options *options,
                                 int64_t oldest_exemplar_ms, struct tide_block_builder *builder,
                                 struct tide_diag *diag)
{
    struct tide_block_merge *merge = NULL;
    struct tide_series_samples samples;
    struct tide_labels labels;
    uint32_t key;
    enum tide_err err = tide_block_merge_new(options, &merge, diag);

    while (err == TIDE_OK && (err = tide_block_merge_next(merge, &labels, &key, diag)) == TIDE_OK) {
        err = tide_block_builder_series(builder, (struct tide_hash128){.hi = (uint64_t)key << 32},
                                        labels, diag);
        while (err == TIDE_OK && (err = tide_block_merge_read(merge, &samples, diag)) == TIDE_OK)
            err = tide_block_merge_add(merge, &samples, builder, diag);
        err = err == TIDE_END ? TIDE_OK : err;
        if (err == TIDE_OK && options->resolution_ms == 0)
            err = tide_block_merge_add_exemplars(merge, oldest_exemplar_ms, builder, diag);
    }
    tide_block_merge_free(merge);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Writes part i in one pass over the sources, unless it would be empty. */
static enum tide_err write_part(struct compaction *c, size_t i, struct tide_diag *diag)
{
    const int64_t oldest_ms = c->job->oldest_exemplar_ms;
    struct tide_block_merge_options merging = merge_options(c, INT64_MIN, INT64_MAX);
    struct tide_block_builder_options options;
    struct tide_block_builder *builder;
    char path[TIDE__PATH_BYTES];
    enum tide_err err;

    options_init(c, i, &options);
    if (resolution_of(c, i) == 0) {
        merging.select.mint_ms = c->ranges[i].first * TIDE_BLOCK_RANGE_MS;
        merging.select.maxt_ms =
            c->ranges[i].last * TIDE_BLOCK_RANGE_MS + (TIDE_BLOCK_RANGE_MS - 1);
    }
    merging.tombstones = c->input.tombstones;
    merging.tombstone_count = c->input.tombstone_count;
    merging.resolution_ms = c->job->kind == TIDE_COMPACTION_DOWNSAMPLE ? resolution_of(c, i) : 0;
    merging.slice_ms = options.slice_ms;
    merging.conflicts = c->job->conflicts;
    tide__output_path(&c->job->output, i, path);
    err = tide_block_builder_new(&options, path, &builder, diag);
    if (err != TIDE_OK)
        return err;
    err = series_copy(&merging, oldest_ms > 0 ? oldest_ms : INT64_MIN, builder, diag);
    if (err != TIDE_OK) {
        tide_block_builder_abort(builder);
        return err;
    }
    err = tide__output_finish(&c->job->output, &c->input, builder, path, diag);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err write_parts(struct compaction *c, struct tide_diag *diag)
{
    size_t count = c->job->kind == TIDE_COMPACTION_DOWNSAMPLE ? TIDE_RESOLUTIONS : 1;
    enum tide_err err = TIDE_OK;

    if (resolution_of(c, 0) == 0) {
        err = ranges_find(c, diag);
        count = c->range_count;
    }
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = write_part(c, i, diag);
    return err;
}

enum tide_err tide__compact(const struct tide_compaction *compaction,
                            const struct tide_block_entry **bad, struct tide_diag *diag)
{
    struct compaction c = {.job = compaction};
    bool has_work = compaction->kind != TIDE_COMPACTION_ERASE;
    enum tide_err err = tide__input_open(&compaction->input, compaction->memory_bytes / CACHE_PART,
                                         &c.input, bad, diag);

    if (err == TIDE_OK && !has_work)
        err = find_deleted(&c, &has_work, diag);
    if (err == TIDE_OK) {
        err = has_work ? write_parts(&c, diag) : TIDE_END;
        if (err == TIDE_ERR_CORRUPT)
            *bad = find_corrupt_source(&c.input, diag);
    }
    tide__input_close(&c.input);
    tide_mem_free(c.ranges);
    return err;
}
