/* One merge: opens the source blocks, merges their series, writes a block for each
 * fortnight, verifies the new blocks, uploads them and asks the catalog to replace the sources.
 * Until the catalog agrees, the sources stay valid. */
#include "job_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/block/values.h"
#include "tide/source/block_merge.h"
#include "tide/source/downsampled.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* The parts of a merge's memory for the page cache, for the index of the new block, and for the
 * samples of a series, which exist in several copies. */
#define CACHE_PART 2u
#define INDEX_PART 4u
#define READ_PART 16u
/* The slice length of heads. No slice is shorter. */
#define SLICE_MS (INT64_C(2) * 3600 * 1000)
/* Up to this many fortnights always get their own blocks. With more, neighbours with little data
 * share a block; otherwise one sample in each fortnight since 1970 would give 1,500 blocks. */
#define RANGES_OWN_MAX 64u
/* Ranges get longer than a fortnight rather than more than this. Timestamps may be millions of
 * years apart. */
#define RANGES_MAX 4096u
#define PATH_BYTES (TIDE__TEMP_PATH_BYTES + 32u)

/* Consecutive fortnights by their numbers. */
struct range {
    int64_t first, last;
    uint64_t bytes; /* Approximate size of the source pages in this range. */
};

struct compaction {
    struct tide__job_env *env;
    const struct tide__planner *planner;
    const struct tide__job *job;
    const char *path;
    struct tide_query_limits *limits;
    _Atomic uint64_t *bytes_read;
    struct tide__job_result *out;
    int64_t resolution_ms; /* The row length if the only source is a downsampled block. 0 if the
                       sources have samples. */
    struct tide_block_cache *cache;
    const struct tide_block_entry **entries; /* Sorted by time. */
    struct tide_block_merge_source *sources; /* The block of each entry. */
    struct tide_tombstone *tombstones;       /* The tombstones of the tenant. */
    size_t tombstone_count;
    struct range *ranges; /* The time range of each new block, sorted. */
    size_t range_count, range_capacity;
    int64_t range_length; /* The length of each range, until neighbours are joined. */
};

/* ---- Sources ---- */

static int by_time(const void *a, const void *b)
{
    const struct tide_block_entry *x = *(const struct tide_block_entry *const *)a;
    const struct tide_block_entry *y = *(const struct tide_block_entry *const *)b;

    return x->min_ms != y->min_ms ? (x->min_ms < y->min_ms ? -1 : 1)
                                  : tide_slice_cmp(x->name, y->name);
}

/* Copies a block's name to `out`, because names in the survey are not NUL-terminated. Returns the
 * text. */
static const char *name_text(const struct tide_block_entry *entry, struct tide_block_name *out)
{
    const size_t len =
        entry->name.len < TIDE_BLOCK_NAME_BYTES_MAX ? entry->name.len : TIDE_BLOCK_NAME_BYTES_MAX;

    memcpy(out->text, entry->name.ptr, len);
    out->text[len] = '\0';
    return out->text;
}

static enum tide_err source_open(struct compaction *c, const struct tide_block_entry *entry,
                                 struct tide_block **out, struct tide_diag *diag)
{
    struct tide_block_name name;
    struct tide_diag cause = {""};
    struct tide_blob blob;
    enum tide_err err = tide_objects_get(c->env->objects, name_text(entry, &name), &blob, diag);

    if (err == TIDE_OK)
        err = tide__throttle_wrap(&c->env->throttle, c->limits, c->bytes_read, &blob);
    if (err != TIDE_OK)
        return err;
    err = tide_block_open_entry(&blob, entry, c->cache, out, &cause);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s: %s", name.text,
                             cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    return TIDE_OK;
}

static enum tide_err sources_open(struct compaction *c, struct tide_diag *diag)
{
    enum tide_err err = tide_block_cache_new(c->env->memory_bytes / CACHE_PART, &c->cache);

    for (size_t i = 0; i < c->job->count; i++)
        c->entries[i] = &c->planner->blocks[c->job->blocks[i]].entry;
    qsort(c->entries, c->job->count, sizeof(struct tide_block_entry *), by_time);
    for (size_t i = 0; err == TIDE_OK && i < c->job->count; i++) {
        c->sources[i].shard = c->entries[i]->shard;
        c->sources[i].index = c->entries[i]->index;
        err = source_open(c, c->entries[i], &c->sources[i].block, diag);
        if (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_NOT_FOUND)
            c->out->bad = c->entries[i];
    }
    return err;
}

/* Finds the corrupt block after a read returned TIDE_ERR_CORRUPT, and names it in diag. */
static void find_corrupt_source(struct compaction *c, struct tide_diag *diag)
{
    for (size_t i = 0; i < c->job->count; i++) {
        struct tide_diag cause = {""};
        struct tide_block_name name;

        if (tide_block_verify(c->sources[i].block, &cause) != TIDE_ERR_CORRUPT)
            continue;
        c->out->bad = c->entries[i];
        tide_diag_set(diag, "%s: %s", name_text(c->entries[i], &name), cause.text);
        return;
    }
}

/* Returns the options for a merge of the sources between two times. */
static struct tide_block_merge_options merge_options(const struct compaction *c, int64_t min_ms,
                                                     int64_t max_ms)
{
    return (struct tide_block_merge_options){.sources = c->sources,
                                             .source_count = c->job->count,
                                             .select = {.mint_ms = min_ms, .maxt_ms = max_ms},
                                             .read_bytes_max = c->env->memory_bytes / READ_PART,
                                             .limits = c->limits};
}

/* ---- Deleted samples ---- */

static void tombstone_add(struct compaction *c, const struct tide_tombstone *t)
{
    if (c->resolution_ms == 0)
        c->tombstones[c->tombstone_count++] = *t;
    else
        c->tombstone_count +=
            tide_downsampled_tombstones(c->entries[0], t, &c->tombstones[c->tombstone_count]);
}

static enum tide_err tombstones_take(struct compaction *c)
{
    const struct tide__job *job = c->job;
    const size_t each = c->resolution_ms == 0 ? 1 : TIDE_DOWNSAMPLE_AGGREGATES;

    c->tombstones = tide_mem_array(job->tombstone_count * each, sizeof(*c->tombstones));
    if (c->tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < job->tombstone_count; i++)
        tombstone_add(c, &job->tombstones[i].tombstone);
    return TIDE_OK;
}

/* Sets *out if the sources have a sample in the series and the time range of a tombstone. */
static enum tide_err any_sample(const struct compaction *c, const struct tide_tombstone *t,
                                bool *out, struct tide_diag *diag)
{
    struct tide_block_merge_options options = merge_options(c, t->min_ms, t->max_ms);
    struct tide_block_merge *merge = NULL;
    struct tide_series_samples samples;
    struct tide_labels labels;
    uint32_t key;
    enum tide_err err;

    options.select.matchers = t->matchers;
    options.select.matcher_count = t->matcher_count;
    err = tide_block_merge_new(&options, &merge, diag);
    while (err == TIDE_OK && !*out &&
           (err = tide_block_merge_next(merge, &labels, &key, diag)) == TIDE_OK) {
        err = tide_block_merge_read(merge, &samples, diag);
        *out = err == TIDE_OK;
        err = err == TIDE_END ? TIDE_OK : err;
    }
    tide_block_merge_free(merge);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Searches the only source block for samples to erase. A tombstone has matchers, and most shards
 * have no series that match them. */
static enum tide_err find_deleted(const struct compaction *c, bool *out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && !*out && i < c->tombstone_count; i++)
        if (c->tombstones[i].index > c->entries[0]->index)
            err = any_sample(c, &c->tombstones[i], out, diag);
    return err;
}

/* Returns whether there is a deletion that is newer than the only source block. c->tombstones lacks
 * those that leave rows as they are. */
static bool has_deletion(const struct compaction *c)
{
    for (size_t i = 0; i < c->job->tombstone_count; i++) {
        const struct tide_tombstone *t = &c->job->tombstones[i].tombstone;

        if (!tide_tombstone_is_retention(t) && t->index > c->entries[0]->index)
            return true;
    }
    return false;
}

/* ---- The new blocks ---- */

/* Adds bytes to the range that begins with a fortnight. */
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
        const int64_t first = tide__range_of(c->ranges[i].first, length) * length;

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

        if (last != NULL && last->bytes < TIDE__SPARSE_BYTES &&
            c->ranges[i].bytes < TIDE__SPARSE_BYTES) {
            last->last = c->ranges[i].last;
            last->bytes += c->ranges[i].bytes;
        } else {
            c->ranges[kept++] = c->ranges[i];
        }
    }
    c->range_count = kept;
}

static enum tide_err page_note(void *context, const struct tide_block_page *page)
{
    struct compaction *c = context;
    int64_t first, last;
    enum tide_err err = TIDE_OK;

    for (;; ranges_widen(c)) {
        first = tide__range_of(page->min_ms, c->range_length * TIDE__BLOCK_RANGE_MS);
        last = tide__range_of(page->max_ms, c->range_length * TIDE__BLOCK_RANGE_MS);
        if (c->range_count + (uint64_t)(last - first) < RANGES_MAX)
            break;
    }
    /* A page may cover several ranges. */
    for (int64_t range = first; err == TIDE_OK && range <= last; range++)
        err = range_add(c, range * c->range_length,
                        page->stored_bytes / (uint64_t)(last - first + 1));
    return err;
}

/* Finds the fortnights that have samples by the time ranges of the pages, because samples may be
 * years apart. */
static enum tide_err ranges_take(struct compaction *c, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    c->range_length = 1;
    for (size_t i = 0; err == TIDE_OK && i < c->job->count; i++)
        err = tide_block_pages(c->sources[i].block, page_note, c, diag);
    if (err == TIDE_OK)
        ranges_join(c);
    return err;
}

/* Gets the path of the file for part i. */
static void part_path(const struct compaction *c, size_t part, char out[PATH_BYTES])
{
    snprintf(out, PATH_BYTES, "%s-%zu", c->path, part);
}

/* Estimates the number of samples in a slice of most series. Uses the larger of two estimates: one
 * is too low if series start or end within the block, the other if chunks are not full. */
static double samples_in(const struct compaction *c, int64_t slice_ms)
{
    double samples = 0, series_ms = 0, chunks_ms = 0;

    for (size_t i = 0; i < c->job->count; i++) {
        const struct tide_block_info *info = tide_block_info(c->sources[i].block);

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
    static const int64_t lengths[] = {168, 84, 24, 12, 6, 4, 3, 2}; /* They divide a fortnight. */

    /* Allow 1 % more. Otherwise most series would have a full chunk and a tiny one. */
    for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++)
        if (samples_in(c, lengths[i] * SLICE_MS) <= TIDE_VALUES_MAX * 1.01)
            return lengths[i] * SLICE_MS;
    return SLICE_MS;
}

/* Returns the row length of part i, or 0 if it has samples. */
static int64_t rows_of(const struct compaction *c, size_t i)
{
    return c->job->rows ? tide_resolutions_ms[i] : c->resolution_ms;
}

static void options_init(const struct compaction *c, size_t i,
                         struct tide_block_builder_options *options)
{
    *options =
        (struct tide_block_builder_options){.tenant = c->entries[0]->tenant,
                                            .shard = c->entries[0]->shard,
                                            .high_compression = true,
                                            .identity_seed = c->env->identity_seed,
                                            .memory_bytes_max = c->env->memory_bytes / INDEX_PART};
    if (rows_of(c, i) > 0) {
        options->slice_ms = rows_of(c, i) * TIDE_DOWNSAMPLE_INTERVALS_PER_SLICE;
        options->level = tide_resolution_level(rows_of(c, i));
        return;
    }
    options->slice_ms = slice_choose(c);
    for (size_t k = 0; k < c->job->count; k++)
        if (c->entries[k]->level >= options->level)
            options->level = c->entries[k]->level + 1;
}

/* Adds all series of a merge to a block. */
static enum tide_err series_copy(const struct tide_block_merge_options *options,
                                 struct tide_block_builder *builder, struct tide_diag *diag)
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
    }
    tide_block_merge_free(merge);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Writes part i in one pass over the sources. Returns TIDE_END and leaves no file if it would be
 * empty. */
static enum tide_err write_part(struct compaction *c, size_t i, const char *path,
                                struct tide_block_info *info, struct tide_diag *diag)
{
    struct tide_block_merge_options merging = merge_options(c, INT64_MIN, INT64_MAX);
    struct tide_block_builder_options options;
    struct tide_block_builder *builder;
    enum tide_err err;

    options_init(c, i, &options);
    if (rows_of(c, i) == 0) {
        merging.select.mint_ms = c->ranges[i].first * TIDE__BLOCK_RANGE_MS;
        merging.select.maxt_ms =
            c->ranges[i].last * TIDE__BLOCK_RANGE_MS + (TIDE__BLOCK_RANGE_MS - 1);
    }
    merging.tombstones = c->tombstones;
    merging.tombstone_count = c->tombstone_count;
    merging.resolution_ms = c->job->rows ? rows_of(c, i) : 0;
    merging.slice_ms = options.slice_ms;
    err = tide_block_builder_new(&options, path, &builder, diag);
    if (err != TIDE_OK)
        return err;
    err = series_copy(&merging, builder, diag);
    if (err != TIDE_OK) {
        tide_block_builder_abort(builder);
        return err;
    }
    err = tide_block_builder_finish(builder, info, diag);
    /* Use the time range of the samples, because lanes have other timestamps. */
    if (err == TIDE_OK && rows_of(c, i) > 0) {
        info->min_ms = c->entries[0]->min_ms;
        info->max_ms = c->entries[0]->max_ms;
    }
    return err;
}

/* Reads a new block completely to verify it, because the sources will be deleted. */
static enum tide_err verify_part(const struct compaction *c, const char *path,
                                 struct tide_diag *diag)
{
    struct tide_block *block;
    struct tide_blob file;
    enum tide_err err = tide_blob_open_file(path, &file, diag);

    if (err == TIDE_OK)
        err = tide_block_open(&file, c->cache, &block, diag);
    if (err != TIDE_OK)
        return err;
    err = tide_block_verify(block, diag);
    tide_block_unref(block);
    return err;
}

static enum tide_err write_parts(struct compaction *c, struct tide_diag *diag)
{
    const size_t count = c->job->rows           ? TIDE_RESOLUTIONS
                         : c->resolution_ms > 0 ? 1
                                                : c->range_count;
    struct tide__job_result *out = c->out;
    enum tide_err err = TIDE_OK;

    out->made = tide_mem_array(count, sizeof(*out->made));
    if (out->made == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        char path[PATH_BYTES];

        part_path(c, out->count, path);
        err = write_part(c, i, path, &out->made[out->count].info, diag);
        if (err == TIDE_END) {
            err = TIDE_OK;
            continue;
        }
        out->count += err == TIDE_OK;
        if (err == TIDE_OK)
            err = verify_part(c, path, diag);
    }
    return err;
}

/* Checks that the result does not have more samples than the sources. It must have exactly as many
 * if no samples were deleted and the sources do not overlap. */
static enum tide_err count_samples(const struct compaction *c, struct tide_diag *diag)
{
    uint64_t before = 0, after = 0;
    bool disjoint = c->tombstone_count == 0;

    if (c->job->rows)
        return TIDE_OK;
    for (size_t i = 0; i < c->job->count; i++) {
        before += c->entries[i]->samples;
        disjoint = disjoint && (i == 0 || c->entries[i]->min_ms > c->entries[i - 1]->max_ms);
    }
    for (size_t i = 0; i < c->out->count; i++)
        after += c->out->made[i].info.samples;
    if (after > before || (disjoint && after != before))
        return tide_diag_err(diag, TIDE_ERR_INTERNAL,
                             "merging %llu samples gave %llu samples; the old blocks are kept",
                             (unsigned long long)before, (unsigned long long)after);
    return TIDE_OK;
}

/* ---- Uploading and replacing ---- */

static enum tide_err replace(struct compaction *c, const struct tide_block_entry *with,
                             size_t with_count, struct tide_diag *diag)
{
    const struct tide_catalog *catalog = c->env->catalog;
    struct tide_arena *arena = tide_arena_new(0);
    Store__Replace change = STORE__REPLACE__INIT;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    change.seen = c->planner->index;
    change.n_names = c->job->count;
    change.names = tide_arena_new_array(arena, change.n_names, sizeof(*change.names));
    for (size_t i = 0; change.names != NULL && i < change.n_names; i++)
        change.names[i] = tide_proto_bytes(c->entries[i]->name);
    change.n_with = with_count;
    change.with = tide_block_entries_to_messages(with, with_count, arena);
    err = change.names == NULL || change.with == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    if (err == TIDE_OK) {
        c->out->from_catalog = true;
        err = catalog->replace(catalog->context, c->entries[0]->shard, &change, diag);
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err put_parts(struct compaction *c, struct tide_block_entry *entries, size_t *put,
                               struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + TIDE_BLOCK_PUBLISH_MS;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < c->out->count; i++) {
        struct tide__new_block *made = &c->out->made[i];
        char path[PATH_BYTES];

        part_path(c, i, path);
        err = tide_block_name_of(&made->info, &made->name, diag);
        if (err != TIDE_OK)
            break;
        *put = i + 1; /* Count it even if the upload fails, because the object may exist. */
        entries[i] = tide_block_entry_of(&made->info, &made->name);
        err = tide_objects_put(c->env->objects, made->name.text, path, diag);
        if (err == TIDE_OK)
            err = tide_query_check(c->limits);
        if (err == TIDE_OK && tide_clock_mono_ms() > until_ms)
            err = tide_diag_err(diag, TIDE_ERR_TIMEOUT, "the object store took too long");
    }
    return err;
}

static enum tide_err publish(struct compaction *c, struct tide_diag *diag)
{
    /* Rows are added next to the block of samples, which stays. */
    const size_t stay = c->job->rows ? 1 : 0;
    struct tide_block_entry *entries = tide_mem_array(c->out->count + stay, sizeof(*entries));
    size_t put = 0;
    enum tide_err err =
        entries == NULL ? TIDE_ERR_NO_MEMORY : put_parts(c, entries + stay, &put, diag);

    if (err == TIDE_OK) {
        if (stay > 0)
            entries[0] = *c->entries[0];
        err = replace(c, entries, c->out->count + stay, diag);
    }
    /* Remove the new objects only if the catalog surely does not list them. The owner of the shard
     * removes any that remain. */
    if (err != TIDE_OK && (!c->out->from_catalog || err == TIDE_ERR_BUSY)) {
        for (size_t i = 0; i < put; i++) {
            const enum tide_err removed =
                tide_objects_remove(c->env->objects, c->out->made[i].name.text, NULL);

            (void)removed; /* If this fails, the owner of the shard removes the object. */
        }
    }
    tide_mem_free(entries);
    return err;
}

/* ---- The whole merge ---- */

static enum tide_err compact(struct compaction *c, struct tide_diag *diag)
{
    bool deleted = false;
    enum tide_err err;

    c->resolution_ms = tide_level_resolution_ms(c->planner->blocks[c->job->blocks[0]].entry.level);
    err = sources_open(c, diag);

    if (err == TIDE_OK)
        err = tombstones_take(c);
    if (err == TIDE_OK && c->job->erases) {
        err = find_deleted(c, &deleted, diag);
        /* The block has no deleted samples. It replaces itself, so that it counts as newer than the
         * deletion. */
        if (err == TIDE_OK && !deleted) {
            if (has_deletion(c))
                err = replace(c, c->entries[0], 1, diag);
            return err == TIDE_OK ? TIDE_END : err;
        }
    }
    if (err == TIDE_OK) {
        if (c->resolution_ms == 0 && !c->job->rows)
            err = ranges_take(c, diag);
        if (err == TIDE_OK)
            err = write_parts(c, diag);
        if (err == TIDE_ERR_CORRUPT)
            find_corrupt_source(c, diag);
    }
    if (err == TIDE_OK)
        err = count_samples(c, diag);
    return err == TIDE_OK ? publish(c, diag) : err;
}

enum tide_err tide__job_run(struct tide__job_env *env, const struct tide__planner *planner,
                            const struct tide__job *job, const char *path,
                            struct tide_query_limits *limits, _Atomic uint64_t *bytes_read,
                            struct tide__job_result *out, struct tide_diag *diag)
{
    struct compaction c = {.env = env,
                           .planner = planner,
                           .job = job,
                           .path = path,
                           .limits = limits,
                           .bytes_read = bytes_read,
                           .out = out,
                           .entries = tide_mem_array(job->count, sizeof(struct tide_block_entry *)),
                           .sources =
                               tide_mem_array(job->count, sizeof(struct tide_block_merge_source))};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    *out = (struct tide__job_result){.made = NULL};
    if (c.entries != NULL && c.sources != NULL)
        err = compact(&c, diag);
    for (size_t i = 0; i <= out->count; i++) { /* Some of the files may not exist. */
        char part[PATH_BYTES];

        part_path(&c, i, part);
        unlink(part);
    }
    for (size_t i = 0; c.sources != NULL && i < job->count; i++)
        tide_block_unref(c.sources[i].block);
    tide_block_cache_free(c.cache);
    tide_mem_free(c.ranges);
    tide_mem_free(c.tombstones);
    tide_mem_free(c.sources);
    tide_mem_free(c.entries);
    return err;
}
