/* Rewrites blocks for another store: merges them, and distributes their series to its shards. */
#include "input_blocks_private.h"

#include "tide/signal/tenant_routing.h"

#define CACHE_BYTES ((uint64_t)16 << 20)
/* Most blocks that are written at once, and the memory for the index of each. With more shards, the
 * input is read several times. */
#define PARTS_MAX 16u
#define PART_MEMORY_BYTES ((uint64_t)2 << 20)
/* A new block ends when it may have this size. The store's compactor merges them later. */
#define PART_BYTES ((uint64_t)12 << 20)
/* Most memory for the samples that are added to a block at once. They are smaller in the file. */
#define READ_BYTES_MAX ((uint64_t)8 << 20)
static_assert(PART_BYTES + 2 * READ_BYTES_MAX <= TIDE_RESHARD_BLOCK_BYTES_MAX,
              "a block may be too large to be sent");
/* The index of a block takes at most this much for a label, besides its text. */
#define LABEL_BYTES_MAX 16u

/* A block that is being written. */
struct part {
    struct tide_block_builder *builder; /* NULL until it has a series. */
    uint64_t index_bytes_max;
};

struct resharding {
    const struct tide_reshard *job;
    struct tide__input input;
    struct tide_tenant_routing routing;
    int64_t slice_ms;             /* Slice length of the largest input block. */
    struct part parts[PARTS_MAX]; /* That of the tenant's nth shard is at n % PARTS_MAX. */
};

static enum tide_err part_begin(struct resharding *r, uint32_t nth, struct tide_diag *diag)
{
    const struct tide_block_builder_options options = {
        .tenant = r->job->tenant,
        .shard = r->routing.shards[nth].shard,
        .level = tide_resolution_level(r->input.resolution_ms),
        .slice_ms = r->slice_ms,
        .identity_seed = r->job->sharding.identity_seed,
        .memory_bytes_max = PART_MEMORY_BYTES};
    struct part *part = &r->parts[nth % PARTS_MAX];
    char path[TIDE__PATH_BYTES];

    tide__output_path(&r->job->output, nth % PARTS_MAX, path);
    part->index_bytes_max = 0;
    return tide_block_builder_new(&options, path, &part->builder, diag);
}

static enum tide_err part_finish(struct resharding *r, struct part *part, struct tide_diag *diag)
{
    struct tide_block_builder *builder = part->builder;
    char path[TIDE__PATH_BYTES];

    part->builder = NULL;
    tide__output_path(&r->job->output, (size_t)(part - r->parts), path);
    return tide__output_finish(&r->job->output, &r->input, builder, path, NULL, diag);
}

/* Adds the current series to the block of its shard. A long one may continue in the next block. */
static enum tide_err series_copy(struct resharding *r, struct tide_block_merge *merge,
                                 struct tide_labels labels, struct tide_hash128 identity,
                                 uint32_t nth, struct tide_diag *diag)
{
    struct part *part = &r->parts[nth % PARTS_MAX];
    struct tide_series_samples samples;
    bool begun = false;
    enum tide_err err;

    for (; (err = tide_block_merge_read(merge, &samples, diag)) == TIDE_OK;
         begun = part->builder != NULL) {
        if (part->builder == NULL)
            err = part_begin(r, nth, diag);
        if (err == TIDE_OK && !begun)
            err = tide_block_builder_series(part->builder, identity, labels, diag);
        for (size_t i = 0; !begun && i < labels.count; i++)
            part->index_bytes_max +=
                labels.pairs[i].name.len + labels.pairs[i].value.len + LABEL_BYTES_MAX;
        if (err == TIDE_OK)
            err = tide_block_merge_add(merge, &samples, part->builder, diag);
        if (err == TIDE_OK &&
            tide_block_builder_sample_bytes(part->builder) + part->index_bytes_max >= PART_BYTES) {
            err = tide_block_merge_add_exemplars(merge, INT64_MIN, INT64_MAX, part->builder, diag);
            if (err == TIDE_OK)
                err = part_finish(r, part, diag);
        }
        if (err != TIDE_OK)
            return err;
    }
    if (err == TIDE_END && begun)
        err = tide_block_merge_add_exemplars(merge, INT64_MIN, INT64_MAX, part->builder, diag);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Writes the series that belong to PARTS_MAX shards of the tenant, from `first` on. */
static enum tide_err write_shards(struct resharding *r, uint32_t first, struct tide_diag *diag)
{
    const struct tide_sharding *sharding = &r->job->sharding;
    const struct tide_block_merge_options options = {
        .sources = r->input.sources,
        .source_count = r->input.count,
        .select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX},
        .tombstones = r->input.tombstones,
        .tombstone_count = r->input.tombstone_count,
        .read_bytes_max = READ_BYTES_MAX,
        .slice_ms = r->slice_ms};
    struct tide_block_merge *merge = NULL;
    struct tide_labels labels;
    uint32_t key;
    enum tide_err err = tide_block_merge_new(&options, &merge, diag);

    while (err == TIDE_OK && (err = tide_block_merge_next(merge, &labels, &key, diag)) == TIDE_OK) {
        const struct tide_hash128 identity =
            tide_labels_identity(r->job->tenant, labels, sharding->identity_seed);
        const uint32_t nth = tide_tenant_routing_find(&r->routing, tide_identity_key(identity));

        if (nth - first < PARTS_MAX)
            err = series_copy(r, merge, labels, identity, nth, diag);
    }
    tide_block_merge_free(merge);
    if (err == TIDE_END)
        err = TIDE_OK;
    for (struct part *part = r->parts; part < r->parts + PARTS_MAX; part++) {
        if (err == TIDE_OK && part->builder != NULL)
            err = part_finish(r, part, diag);
        tide_block_builder_abort(part->builder);
        part->builder = NULL;
    }
    return err;
}

enum tide_err tide__reshard(const struct tide_reshard *reshard, struct tide_diag *diag)
{
    struct resharding r = {.job = reshard};
    const struct tide_block_entry *bad;
    uint64_t largest = 0;
    enum tide_err err = tide__input_open(&reshard->input, CACHE_BYTES, &r.input, &bad, diag);

    for (size_t i = 0; err == TIDE_OK && i < r.input.count; i++) {
        if (r.input.entries[i].bytes > largest) {
            largest = r.input.entries[i].bytes;
            r.slice_ms = tide_block_info(r.input.sources[i].block)->slice_ms;
        }
    }
    if (err == TIDE_OK)
        err = tide_tenant_routing_init(reshard->sharding.routing, reshard->tenant, &r.routing);
    for (uint32_t i = 0; err == TIDE_OK && i < r.routing.count; i += PARTS_MAX)
        err = write_shards(&r, i, diag);
    tide_tenant_routing_deinit(&r.routing);
    tide__input_close(&r.input);
    return err;
}
