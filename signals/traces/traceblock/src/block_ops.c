#include "tide/traceblock/block_ops.h"

#include "rewrite_private.h"

#include "tide/base/assert.h"
#include "tide/blockfile/days.h"
#include "tide/traceblock/sampling.h"

/* The memory of a flush and of resharding. */
#define MEMORY_BYTES ((size_t)32 << 20)
/* The part of the memory for pages. */
#define CACHE_PART 8u

/* ---- Writing ---- */

enum tide_err tide_traces_flush(struct tide_slice tenant, const struct tide_traces_chunk *chunks,
                                size_t count, const struct tide_flush *flush,
                                struct tide_diag *diag)
{
    struct tide__sources sources = {
        .pushes = chunks, .count = count, .stop = flush->stop, .diag = diag};
    struct tide__rewrite job = {.sources = &sources,
                                .memory_bytes = MEMORY_BYTES,
                                .entry = {.shard = flush->shard, .tenant = tenant},
                                .flush = flush};
    enum tide_err err = tide__sources_open(&sources, 0);

    if (err == TIDE_OK)
        err = tide__rewrite_days(&job);
    tide__sources_close(&sources);
    return err;
}

/* A block that spans days stays one. It is cut by its first merge, or not at all. */
static enum tide_err erase(const struct tide_compaction *compaction, struct tide__rewrite *job)
{
    enum tide_err err = tide__sampler_new(compaction, job->sources, &job->sampler);

    job->only_if_changed = true;
    job->entry.level = compaction->input.entries->level;
    if (err == TIDE_OK)
        err = tide__rewrite_range(job, TIDE__ALL_TIMES);
    tide__sampler_free(job->sampler);
    return err;
}

static enum tide_err compact(const struct tide_compaction *compaction,
                             const struct tide_block_entry **bad, struct tide_diag *diag)
{
    const struct tide_block_input *input = &compaction->input;
    const struct tide_waiter before = tide_waiter_set(tide_query_waiter(compaction->limits));
    struct tide__sources sources = {.input = input, .limits = compaction->limits, .diag = diag};
    struct tide__rewrite job = {.sources = &sources,
                                .memory_bytes = (size_t)compaction->memory_bytes,
                                .entry = input->entries[0],
                                .output = &compaction->output};
    bool cuts;
    enum tide_err err = tide__sources_open(&sources, compaction->memory_bytes / CACHE_PART);

    TIDE_ASSERT(compaction->kind != TIDE_COMPACTION_DOWNSAMPLE);
    job.entry.level = tide_days_merge_level(input, &cuts);
    if (err == TIDE_OK && compaction->kind == TIDE_COMPACTION_ERASE)
        err = erase(compaction, &job);
    else if (err == TIDE_OK)
        err = cuts ? tide__rewrite_days(&job) : tide__rewrite_range(&job, TIDE__ALL_TIMES);
    if (sources.bad != NULL)
        *bad = sources.bad;
    if (compaction->duplicates != NULL)
        *compaction->duplicates += job.duplicates;
    tide__sources_close(&sources);
    tide_waiter_set(before);
    return err;
}

static enum tide_err reshard(const struct tide_reshard *request, struct tide_diag *diag)
{
    struct tide__sources sources = {.input = &request->input, .diag = diag};
    struct tide__rewrite job = {.sources = &sources,
                                .memory_bytes = MEMORY_BYTES,
                                .entry = {.tenant = request->tenant},
                                .output = &request->output,
                                .sharding = &request->sharding};
    enum tide_err err = tide__sources_open(&sources, MEMORY_BYTES / CACHE_PART);

    if (err == TIDE_OK)
        err = tide__rewrite_range(&job, TIDE__ALL_TIMES);
    tide__sources_close(&sources);
    return err;
}

/* ---- Checking ---- */

struct key_search {
    struct tide_block_index_reader reader;
    uint64_t identity_seed;
    struct tide_key_range keys;
};

static enum tide_err keys_add(void *context, const struct tide_traces_chunk_info *chunk)
{
    struct key_search *c = context;
    struct tide_traces_chunk_pages pages = {.table = NULL};
    struct tide_trace_fragment fragment;
    struct tide_traces_table table;
    const enum tide_err err = tide_traces_chunk_load(&c->reader, chunk, false, &pages);

    (void)tide_traces_table_open(pages.chunk.table, &table);
    while (err == TIDE_OK && tide_traces_table_next(&table, &fragment))
        c->keys = tide_keys_extend(c->keys, tide_trace_id_key(fragment.id, c->identity_seed));
    tide_traces_chunk_release(&pages);
    return err;
}

/* Opens and verifies a block. Unref *out also on failure. */
static enum tide_err open_verified(struct tide_blob *blob, const struct tide_block_entry *entry,
                                   struct tide_blockfile **out, struct tide_diag *diag)
{
    const enum tide_err err =
        tide_blockfile_open(&tide_traces_block_format, blob, entry, NULL, out, diag);

    return err == TIDE_OK ? tide_traces_block_verify(*out, diag) : err;
}

static enum tide_err verify(struct tide_blob *blob, const struct tide_block_entry *entry,
                            uint64_t memory_bytes, struct tide_diag *diag)
{
    struct tide_blockfile *block = NULL;
    const enum tide_err err = open_verified(blob, entry, &block, diag);

    (void)memory_bytes; /* It holds one chunk at a time. */
    tide_blockfile_unref(block);
    return err;
}

static enum tide_err inspect(struct tide_blob *blob, uint64_t identity_seed,
                             struct tide_arena *arena, struct tide_block_entry *out,
                             struct tide_diag *diag)
{
    struct key_search c = {{NULL, NULL, diag}, identity_seed, TIDE_KEYS_NONE};
    enum tide_err err = open_verified(blob, NULL, &c.reader.block, diag);

    if (err == TIDE_OK)
        err = tide_traces_block_chunks(&c.reader, keys_add, &c);
    if (err == TIDE_OK) {
        *out = c.reader.block->entry;
        out->keys = c.keys;
        out->tenant = tide_arena_copy(arena, out->tenant);
        err = out->tenant.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    tide_blockfile_unref(c.reader.block);
    return err;
}

const struct tide_block_ops tide_traces_block_ops = {.is_size_tiered = true,
                                                     .neighbour_ms = TIDE_TRACES_SAMPLING_MARGIN_MS,
                                                     .verify = verify,
                                                     .compact = compact,
                                                     .reshard = reshard,
                                                     .inspect = inspect};
