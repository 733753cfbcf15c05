/* Merges the series of blocks into one block for each block range, or downsamples a block. */
#include "input_blocks_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/block/exemplars.h"
#include "tide/block/split.h"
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
/* Ranges get longer than a block range rather than more than this. Timestamps may be millions of
 * years apart. */
#define RANGES_MAX 4096u
/* One pass writes a block for each so many bytes of a merge's memory. Each takes a quarter of that
 * for its buffers. */
#define PASS_BLOCK_BYTES ((uint64_t)4 << 20)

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
    int64_t range_length;       /* In block ranges, until neighbours are joined. */
    struct tide_block *written; /* The last new block of the passes so far, or NULL. */
};

/* One pass over the sources. It writes the parts from `first` on. */
struct pass {
    size_t first, count;
    struct tide_block_builder *builders[TIDE_KNOB_MAX(compaction_pass_blocks_max)];
    int64_t min_ms[TIDE_KNOB_MAX(compaction_pass_blocks_max)],
        max_ms[TIDE_KNOB_MAX(compaction_pass_blocks_max)];
    struct tide_block_split *split;
    struct tide_block_merge *merge;
    bool has_exemplars;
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

    if (c->range_count <= tide_knobs.compaction_own_ranges_max)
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
    if (c->job->kind != TIDE_COMPACTION_DOWNSAMPLE)
        return c->input.resolution_ms;
    TIDE_ASSERT(c->job->first_resolution + i < TIDE_RESOLUTIONS);
    return tide_resolutions_ms[c->job->first_resolution + i];
}

static void options_init(const struct compaction *c, size_t i,
                         struct tide_block_builder_options *options)
{
    *options =
        (struct tide_block_builder_options){.tenant = c->input.entries[0].tenant,
                                            .shard = c->input.entries[0].shard,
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

/* ---- Passes ---- */

/* Returns the source with the most series. */
static struct tide_block *widest_source(const struct compaction *c)
{
    struct tide_block *widest = c->input.sources[0].block;

    for (size_t i = 1; i < c->input.count; i++)
        if (tide_block_info(c->input.sources[i].block)->series > tide_block_info(widest)->series)
            widest = c->input.sources[i].block;
    return widest;
}

/* Returns how many parts the next pass writes. If most series have a few samples in each part,
 * finding the series takes longer than writing the samples, so it is done once for many parts. The
 * previous part stands for the following ones of about its size. */
static size_t pass_blocks(const struct compaction *c, size_t first)
{
    const struct tide_block_info *last = c->written == NULL ? NULL : tide_block_info(c->written);
    size_t count = 0;

    if (last == NULL || last->samples > last->series * TIDE_BLOCK_FEW_SAMPLES ||
        last->series < tide_block_info(widest_source(c))->series / 2)
        return 1;
    while (count < tide_knobs.compaction_pass_blocks_max &&
           count < c->job->memory_bytes / PASS_BLOCK_BYTES && first + count < c->range_count &&
           c->ranges[first + count].bytes <= 4 * last->bytes)
        count++;
    return count > 0 ? count : 1;
}

static enum tide_err pass_open(const struct compaction *c, struct pass *pass,
                               struct tide_block *base, struct tide_diag *diag)
{
    const int64_t resolution_ms = resolution_of(c, pass->first);
    struct tide_block_merge_options merging;
    struct tide_block_builder_options options;
    enum tide_err err;

    options_init(c, pass->first, &options);
    options.memory_bytes_max /= pass->count;
    /* With a few samples for each series, it would take a fifth of the time, and save 2 %. */
    options.high_compression = pass->count == 1;
    for (size_t i = 0; i < pass->count; i++) {
        const struct range *range = resolution_ms > 0 ? NULL : &c->ranges[pass->first + i];
        char path[TIDE__PATH_BYTES];

        pass->min_ms[i] = range == NULL ? INT64_MIN : range->first * TIDE_BLOCK_RANGE_MS;
        pass->max_ms[i] = range == NULL
                              ? INT64_MAX
                              : range->last * TIDE_BLOCK_RANGE_MS + (TIDE_BLOCK_RANGE_MS - 1);
        tide__output_path(&c->job->output, pass->first + i, path);
        err = tide_block_builder_new(&options, path, &pass->builders[i], diag);
        if (err != TIDE_OK)
            return err;
    }
    merging = merge_options(c, pass->min_ms[0], pass->max_ms[pass->count - 1]);
    merging.tombstones = c->input.tombstones;
    merging.tombstone_count = c->input.tombstone_count;
    merging.resolution_ms = c->job->kind == TIDE_COMPACTION_DOWNSAMPLE ? resolution_ms : 0;
    merging.slice_ms = options.slice_ms;
    merging.conflicts = c->job->conflicts;
    for (size_t i = 0; resolution_ms == 0 && i < c->input.count; i++)
        pass->has_exemplars |= tide_block_has_exemplars(c->input.sources[i].block);
    err = tide_block_split_new(pass->builders, pass->count, base, c->job->limits, &pass->split);
    return err == TIDE_OK ? tide_block_merge_new(&merging, &pass->merge, diag) : err;
}

/* Adds each sample to the block of its time. */
static enum tide_err samples_divide(const struct pass *pass, const struct tide_series_samples *all,
                                    struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (pass->count == 1)
        return tide_block_merge_add(pass->merge, all, pass->builders[0], diag);
    for (size_t i = 0, at = 0; err == TIDE_OK && i < pass->count; i++) {
        struct tide_series_samples part = {
            .times_ms = all->times_ms + at,
            .values = all->values + at,
            .histograms = all->histograms == NULL ? NULL : all->histograms + at,
            .starts_ms = all->starts_ms == NULL ? NULL : all->starts_ms + at};

        for (; at < all->count && all->times_ms[at] <= pass->max_ms[i]; at++)
            part.count++;
        err = tide_block_builder_add(pass->builders[i], &part, diag);
    }
    return err;
}

/* Adds the next series to the blocks. Returns TIDE_END after the last one. */
static enum tide_err series_copy(const struct compaction *c, const struct pass *pass,
                                 struct tide_diag *diag)
{
    const int64_t oldest_ms =
        c->job->oldest_exemplar_ms > 0 ? c->job->oldest_exemplar_ms : INT64_MIN;
    struct tide_series_samples samples;
    struct tide_labels labels;
    uint32_t key;
    enum tide_err err = tide_block_merge_next(pass->merge, &labels, &key, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_block_split_series(pass->split, key, labels, diag);
    while (err == TIDE_OK && (err = tide_block_merge_read(pass->merge, &samples, diag)) == TIDE_OK)
        err = samples_divide(pass, &samples, diag);
    err = err == TIDE_END ? TIDE_OK : err;
    for (size_t i = 0; err == TIDE_OK && pass->has_exemplars && i < pass->count; i++)
        err = tide_block_merge_add_exemplars(
            pass->merge, oldest_ms > pass->min_ms[i] ? oldest_ms : pass->min_ms[i], pass->max_ms[i],
            pass->builders[i], diag);
    return err;
}

/* Writes the parts of a pass, except for empty ones. */
static enum tide_err pass_run(struct compaction *c, struct pass *pass, bool is_last,
                              struct tide_diag *diag)
{
    struct tide_block *base = tide_block_ref(c->written != NULL ? c->written : widest_source(c));
    enum tide_err err = pass_open(c, pass, base, diag);

    while (err == TIDE_OK)
        err = series_copy(c, pass, diag);
    tide_block_merge_free(pass->merge);
    for (size_t i = 0; i < pass->count; i++) {
        char path[TIDE__PATH_BYTES];

        tide__output_path(&c->job->output, pass->first + i, path);
        if (err == TIDE_OK || err == TIDE_END)
            err = tide__output_finish(&c->job->output, &c->input, pass->builders[i], path,
                                      is_last ? NULL : &c->written, diag);
        else
            tide_block_builder_abort(pass->builders[i]);
    }
    tide_block_split_free(pass->split);
    tide_block_unref(base);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err write_parts(struct compaction *c, struct tide_diag *diag)
{
    size_t count = c->job->kind == TIDE_COMPACTION_DOWNSAMPLE
                       ? TIDE_RESOLUTIONS - c->job->first_resolution
                       : 1;
    enum tide_err err = TIDE_OK;

    if (resolution_of(c, 0) == 0) {
        err = ranges_find(c, diag);
        count = c->range_count;
    }
    for (size_t first = 0; err == TIDE_OK && first < count;) {
        struct pass pass = {.first = first, .count = pass_blocks(c, first)};

        first += pass.count;
        err = pass_run(c, &pass, first == count, diag);
    }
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
    tide_block_unref(c.written);
    tide__input_close(&c.input);
    tide_mem_free(c.ranges);
    return err;
}
