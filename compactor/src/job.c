/* Runs one job: the signal writes new blocks from the source blocks; they are verified and
 * uploaded; then the catalog replaces the sources. Until it does, the sources stay valid. */
#include "job_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/mover/upload.h"
#include "tide/proto/proto.h"

#include "store.pb-c.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* The least space that a file takes on a disk. No raw block is smaller than a block of this size.
 */
#define FILE_BYTES_MIN 4096u

struct run {
    struct tide__job_env *env;
    const struct tide__planner *planner;
    const struct tide__job *job;
    const struct tide_block_ops *ops;
    _Atomic uint64_t *bytes_read;
    struct tide_arena *arena;
    struct tide_compaction compaction;
    struct tide_upload upload; /* All zeros if there are no new blocks. */
    uint64_t duplicates;
    bool erases; /* The new blocks lack data of the sources. */
    struct tide__job_result *result;
};

/* ---- Source blocks ---- */

static int by_time(const void *a, const void *b)
{
    const struct tide_block_entry *x = a, *y = b;

    return x->min_ms != y->min_ms ? (x->min_ms < y->min_ms ? -1 : 1)
                                  : tide_slice_cmp(x->name, y->name);
}

static enum tide_err source_open(void *context, const struct tide_block_entry *entry,
                                 struct tide_blob *out, struct tide_diag *diag)
{
    struct run *run = context;
    struct tide_block_name name;
    enum tide_err err;

    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(entry->name));
    err = tide_objects_get(run->env->objects, name.text, out, diag);
    return err != TIDE_OK ? err
                          : tide__throttle_wrap(&run->env->throttle, run->compaction.limits,
                                                run->bytes_read, out);
}

static enum tide_err input_init(struct run *run)
{
    const struct tide__job *job = run->job;
    struct tide_block_entry *entries =
        tide_arena_new_array(run->arena, job->count, sizeof(*entries));
    struct tide_tombstone *tombstones =
        tide_arena_new_array(run->arena, job->tombstone_count, sizeof(*tombstones));

    if (entries == NULL || tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < job->count; i++) {
        TIDE_ASSERT(job->blocks[i] < run->planner->block_count);
        entries[i] = run->planner->blocks[job->blocks[i]].entry;
        TIDE_ASSERT(entries[i].signal == job->signal);
        TIDE_ASSERT(tide_slice_eq(entries[i].tenant, job->tenant));
        /* Downsampled blocks are neither merged with others nor downsampled again. */
        TIDE_ASSERT((job->count == 1 && job->kind != TIDE_COMPACTION_DOWNSAMPLE) ||
                    tide_level_resolution_ms(entries[i].level) == 0);
    }
    qsort(entries, job->count, sizeof(*entries), by_time);
    for (size_t i = 0; i < job->tombstone_count; i++)
        tombstones[i] = job->tombstones[i].tombstone;
    run->compaction.input = (struct tide_block_input){.entries = entries,
                                                      .count = job->count,
                                                      .tombstones = tombstones,
                                                      .tombstone_count = job->tombstone_count,
                                                      .context = run,
                                                      .open = source_open,
                                                      .identity_seed = run->env->identity_seed};
    return TIDE_OK;
}

/* Finds the neighbours of the only source block. */
static enum tide_err neighbours_init(struct run *run)
{
    const struct tide__planner *planner = run->planner;
    const struct tide_block_entry *source = &planner->blocks[run->job->blocks[0]].entry;
    const int64_t margin_ms = run->ops->neighbour_ms;
    struct tide_block_entry *entries =
        tide_arena_new_array(run->arena, planner->block_count, sizeof(*entries));

    if (entries == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < planner->block_count; i++) {
        const struct tide_block_entry *entry = &planner->blocks[i].entry;

        if (entry != source && entry->signal == source->signal &&
            tide_slice_eq(entry->tenant, source->tenant) &&
            entry->min_ms - margin_ms <= source->max_ms &&
            entry->max_ms >= source->min_ms - margin_ms)
            entries[run->compaction.neighbour_count++] = *entry;
    }
    run->compaction.neighbours = entries;
    return TIDE_OK;
}

/* Returns the planner's entry for a source block. */
static const struct tide_block_entry *planned_entry(const struct run *run,
                                                    const struct tide_block_entry *source)
{
    const struct tide_block_entry *found = NULL;

    for (size_t i = 0; found == NULL && i < run->job->count; i++)
        if (tide_slice_eq(run->planner->blocks[run->job->blocks[i]].entry.name, source->name))
            found = &run->planner->blocks[run->job->blocks[i]].entry;
    TIDE_ASSERT(found != NULL);
    return found;
}

/* Returns whether there is a deletion that is newer than the only source block. */
static bool has_deletion(const struct tide_block_input *input)
{
    for (size_t i = 0; i < input->tombstone_count; i++)
        if (!tide_tombstone_is_retention(&input->tombstones[i]) &&
            input->tombstones[i].index > input->entries[0].index)
            return true;
    return false;
}

/* ---- New blocks ---- */

static enum tide_err output_add(void *context, const struct tide_block_entry *entry,
                                const char *path, struct tide_diag *diag)
{
    struct run *run = context;
    struct tide__job_result *result = run->result;
    const struct tide_block_entry *source = &run->compaction.input.entries[0];
    const char *copy = tide_arena_printf(run->arena, "%s", path);
    struct tide__new_block *block;

    (void)diag;
    TIDE_ASSERT(entry->signal == source->signal && entry->shard == source->shard);
    TIDE_ASSERT(tide_slice_eq(entry->tenant, source->tenant));
    TIDE_ASSERT(entry->min_ms <= entry->max_ms && entry->samples > 0 && entry->share == 0);
    /* Only downsampling changes the resolution. */
    TIDE_ASSERT(
        (tide_level_resolution_ms(entry->level) != tide_level_resolution_ms(source->level)) ==
        (run->job->kind == TIDE_COMPACTION_DOWNSAMPLE));
    if (copy == NULL || tide_mem_grow((void **)&result->blocks, &result->capacity,
                                      result->count + 1, sizeof(*result->blocks)) != TIDE_OK) {
        (void)unlink(path);
        return TIDE_ERR_NO_MEMORY;
    }
    block = &result->blocks[result->count++];
    *block = (struct tide__new_block){.entry = *entry, .path = copy};
    block->entry.tenant = run->job->tenant;
    /* The samples must outlive their retention as before, and are to be downsampled again. */
    for (size_t i = 0; i < run->compaction.input.count; i++)
        if ((source[i].skipped_resolutions > 0 || run->job->stays_downsampled) &&
            run->job->kind != TIDE_COMPACTION_DOWNSAMPLE)
            block->entry.skipped_resolutions = 1;
    return TIDE_OK;
}

/* Discards the finest of the new downsampled blocks until the others together are smaller than
 * their raw block. Returns the number of resolutions in whose place the raw block has to stay. It
 * does not stay for a resolution that was never wanted, unless the next one is discarded. */
static uint32_t skip_large_resolutions(struct run *run)
{
    struct tide__job_result *result = run->result;
    uint64_t bytes = 0;
    size_t skipped = result->count;

    for (; skipped > 0; skipped--) {
        const uint64_t own = result->blocks[skipped - 1].entry.bytes;

        bytes += own;
        if (bytes >= run->compaction.input.entries[0].bytes && own > FILE_BYTES_MIN)
            break;
    }
    for (size_t i = 0; i < skipped; i++)
        (void)unlink(result->blocks[i].path);
    result->count -= skipped;
    for (size_t i = 0; i < result->count; i++)
        result->blocks[i] = result->blocks[i + skipped];
    return skipped == 0 ? 0 : run->compaction.first_resolution + (uint32_t)skipped;
}

/* Reads the new blocks back, because the sources will be deleted. */
static enum tide_err verify_blocks(const struct run *run, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < run->result->count; i++) {
        const struct tide__new_block *block = &run->result->blocks[i];
        struct tide_blob file;

        err = tide_blob_open_file(block->path, &file, diag);
        if (err == TIDE_OK)
            err = run->ops->verify(&file, &block->entry, run->compaction.memory_bytes, diag);
    }
    return err;
}

/* Checks that the new blocks do not have more items than the sources. They must have exactly as
 * many, but for duplicates, if nothing was deleted and the sources neither overlap nor are shared.
 */
static enum tide_err verify_count(struct run *run, struct tide_diag *diag)
{
    const struct tide_block_input *input = &run->compaction.input;
    uint64_t before = 0, after = 0;
    bool exact = input->tombstone_count == 0, is_shared = false;

    for (size_t i = 0; i < input->count; i++) {
        before += input->entries[i].samples;
        is_shared = is_shared || input->entries[i].share != 0;
        exact = exact && !is_shared &&
                (i == 0 || input->entries[i].min_ms > input->entries[i - 1].max_ms);
    }
    for (size_t i = 0; i < run->result->count; i++)
        after += run->result->blocks[i].entry.samples;
    if (after > before || (exact && after + run->duplicates != before))
        return tide_diag_err(diag, TIDE_ERR_INTERNAL,
                             "compaction of %llu samples resulted in %llu samples; keeping the "
                             "source blocks",
                             (unsigned long long)before, (unsigned long long)after);
    /* What a shared block has for other shards is left out, too, but is not lost. */
    run->erases = after + run->duplicates < before && (input->tombstone_count > 0 || !is_shared);
    return TIDE_OK;
}

/* ---- Uploading and replacing ---- */

static enum tide_err replace(struct run *run, const struct tide_block_entry *with,
                             size_t with_count, struct tide_diag *diag)
{
    const struct tide_catalog *catalog = run->env->catalog;
    const struct tide_block_input *input = &run->compaction.input;
    Store__Replace change = STORE__REPLACE__INIT;

    TIDE_ASSERT(!run->result->from_catalog); /* A job changes the catalog at most once. */
    change.seen = run->planner->index;
    change.erases = run->erases;
    change.upload = run->upload.id;
    change.n_names = input->count;
    change.names = tide_arena_new_array(run->arena, change.n_names, sizeof(*change.names));
    change.n_with = with_count;
    change.with = tide_block_entries_to_messages(with, with_count, run->arena);
    if (change.names == NULL || change.with == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < change.n_names; i++)
        change.names[i] = tide_proto_bytes(input->entries[i].name);
    run->result->from_catalog = true;
    return catalog->replace(catalog->context, input->entries[0].shard, &change, diag);
}

static enum tide_err announce(struct run *run, uint64_t bytes, struct tide_diag *diag)
{
    const struct tide_catalog *catalog = run->env->catalog;
    enum tide_err err = tide_upload_init(&run->upload, diag);

    if (err != TIDE_OK || catalog->announce == NULL)
        return err;
    err = catalog->announce(catalog->context, run->compaction.input.entries[0].shard,
                            run->upload.id, bytes, diag);
    run->result->from_catalog = err != TIDE_OK;
    return err;
}

static uint64_t bytes_of(const struct tide__job_result *result)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < result->count; i++)
        bytes += result->blocks[i].entry.bytes;
    return bytes;
}

/* Names and uploads the new blocks. */
static enum tide_err upload(struct run *run, struct tide_diag *diag)
{
    const uint64_t bytes = bytes_of(run->result);
    const int64_t until_ms =
        tide_clock_mono_ms() + TIDE_BLOCK_PUBLISH_MS + tide_block_transfer_ms(bytes);
    enum tide_err err = run->result->count > 0 ? announce(run, bytes, diag) : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < run->result->count; i++) {
        struct tide__new_block *block = &run->result->blocks[i];

        err = tide_block_name_new(&block->entry, &block->name, diag);
        if (err == TIDE_OK)
            err = tide_upload_add(&run->upload, &block->name);
        if (err != TIDE_OK)
            break;
        block->entry.name = tide_slice_str(block->name.text);
        err = tide_objects_put(run->env->objects, block->name.text, block->path, diag);
        if (err == TIDE_OK)
            err = tide_query_check(run->compaction.limits);
        if (err == TIDE_OK && tide_clock_mono_ms() > until_ms)
            err = tide_diag_err(diag, TIDE_ERR_TIMEOUT, "uploading the new blocks took too long");
    }
    return err;
}

static enum tide_err publish(struct run *run, struct tide_diag *diag)
{
    const struct tide__job_result *result = run->result;
    struct tide_block_entry *with =
        tide_arena_new_array(run->arena, result->count + 1, sizeof(*with));
    size_t count = 0;
    enum tide_err err = with == NULL ? TIDE_ERR_NO_MEMORY : upload(run, diag);

    if (err == TIDE_OK) {
        /* The catalog must not list a missing object. */
        TIDE_ASSERT(run->upload.count == result->count);
        if (run->job->kind == TIDE_COMPACTION_DOWNSAMPLE) { /* The raw block stays. */
            with[count] = run->compaction.input.entries[0];
            with[count++].skipped_resolutions = run->result->skipped_resolutions;
        }
        for (size_t i = 0; i < result->count; i++)
            with[count++] = result->blocks[i].entry;
        err = replace(run, with, count, diag);
    }
    /* After any other error of the catalog, only its shard knows whether it lists the objects. */
    if (err != TIDE_OK && (!result->from_catalog || err == TIDE_ERR_CONFLICT))
        tide_upload_discard(&run->upload, run->env->objects);
    tide_upload_deinit(&run->upload);
    return err;
}

/* ---- The whole job ---- */

static enum tide_err run_job(struct run *run, struct tide_diag *diag)
{
    const struct tide_block_input *input = &run->compaction.input;
    const struct tide_block_entry *bad = NULL;
    enum tide_err err = input_init(run);

    if (err == TIDE_OK && run->job->kind == TIDE_COMPACTION_ERASE && run->ops->neighbour_ms > 0)
        err = neighbours_init(run);
    if (err == TIDE_OK)
        err = run->ops->compact(&run->compaction, &bad, diag);
    if (bad != NULL) {
        TIDE_ASSERT(err != TIDE_OK && err != TIDE_END);
        run->result->bad = planned_entry(run, bad);
    }
    if (err == TIDE_END) {
        TIDE_ASSERT(run->job->kind == TIDE_COMPACTION_ERASE && run->result->count == 0);
        /* The block replaces itself, so that it counts as newer than the deletion. */
        err = has_deletion(input) ? replace(run, input->entries, 1, diag) : TIDE_OK;
        return err == TIDE_OK ? TIDE_END : err;
    }
    if (err == TIDE_OK && run->job->kind == TIDE_COMPACTION_DOWNSAMPLE)
        run->result->skipped_resolutions = skip_large_resolutions(run);
    if (err == TIDE_OK)
        err = verify_blocks(run, diag);
    if (err == TIDE_OK && run->job->kind != TIDE_COMPACTION_DOWNSAMPLE)
        err = verify_count(run, diag);
    return err == TIDE_OK ? publish(run, diag) : err;
}

enum tide_err tide__job_run(struct tide__job_env *env, const struct tide__planner *planner,
                            const struct tide__job *job, const char *path, uint64_t memory_bytes,
                            struct tide_query_limits *limits, _Atomic uint64_t *bytes_read,
                            struct tide__job_result *out, struct tide_diag *diag)
{
    struct run run = {.env = env,
                      .planner = planner,
                      .job = job,
                      .ops = tide_signals_block_ops(&env->signals, job->signal),
                      .bytes_read = bytes_read,
                      .arena = tide_arena_new(0),
                      .compaction = {.kind = job->kind,
                                     .output = {path, &run, output_add},
                                     .memory_bytes = memory_bytes,
                                     .limits = limits,
                                     .exemplar_traces = env->exemplar_traces,
                                     .duplicates = &run.duplicates,
                                     .conflicts = &out->conflicts},
                      .result = out};
    enum tide_err err;

    TIDE_ASSERT(run.ops != NULL); /* The planner skips unknown signals. */
    TIDE_ASSERT(job->count == 1 || (job->count > 1 && job->kind == TIDE_COMPACTION_MERGE));
    *out = (struct tide__job_result){.blocks = NULL};
    if (env->oldest_exemplar != NULL)
        run.compaction.oldest_exemplar_ms = env->oldest_exemplar(env->context, job->tenant);
    if (env->downsamples_hourly_only != NULL && env->downsamples_hourly_only(env->context))
        run.compaction.first_resolution = TIDE_RESOLUTIONS - 1;
    err = run.arena == NULL ? TIDE_ERR_NO_MEMORY : run_job(&run, diag);
    for (size_t i = 0; i < out->count; i++) {
        (void)unlink(out->blocks[i].path);
        out->blocks[i].path = NULL;
    }
    tide_arena_free(run.arena);
    return err;
}
