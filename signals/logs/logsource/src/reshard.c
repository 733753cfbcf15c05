/* Rewrites blocks for another store: merges them, and distributes their streams to its shards. */
#include "rewrite_private.h"

#include "tide/signal/tenant_routing.h"

#include <stdio.h>

#define CACHE_BYTES ((uint64_t)16 << 20)
/* The most blocks that are written at once, and the memory of each. With more shards, the input is
 * read several times. */
#define WRITERS_MAX 8u
#define WRITER_MEMORY_BYTES ((size_t)4 << 20)
/* A new block ends when it may have this size. The store's compactor merges them later. */
#define BLOCK_BYTES ((uint64_t)8 << 20)
/* A batch takes at most its size, and half of that for its Bloom filter. */
static_assert(BLOCK_BYTES + TIDE_LOGS_CHUNK_BYTES_MAX * 3 / 2 <= TIDE_RESHARD_BLOCK_BYTES_MAX,
              "a block may be too large to be sent");

struct resharding {
    const struct tide_reshard *job;
    struct tide_tenant_routing routing;
    uint32_t first; /* The index in the routing of the shard of the first writer. */
    struct tide_logs_writer *writers[WRITERS_MAX]; /* NULL until they have an entry. */
    struct tide_diag *diag;
};

static void path_of(const struct resharding *r, uint32_t i, char out[TIDE__PATH_BYTES])
{
    snprintf(out, TIDE__PATH_BYTES, "%s-%u", r->job->output.temp_prefix, (unsigned)i);
}

static enum tide_err block_begin(struct resharding *r, uint32_t i)
{
    const struct tide_logs_writer_options options = {.tenant = r->job->tenant,
                                                     .shard = r->routing.shards[r->first + i].shard,
                                                     .memory_bytes_max = WRITER_MEMORY_BYTES};
    char path[TIDE__PATH_BYTES];

    path_of(r, i, path);
    return tide_logs_writer_new(&options, path, &r->writers[i], r->diag);
}

static enum tide_err block_finish(struct resharding *r, uint32_t i)
{
    const struct tide_block_output *output = &r->job->output;
    struct tide_block_entry entry;
    char path[TIDE__PATH_BYTES];
    const enum tide_err err = tide_logs_writer_finish(r->writers[i], &entry, r->diag);

    r->writers[i] = NULL;
    path_of(r, i, path);
    return err == TIDE_OK ? output->add(output->context, &entry, path, r->diag) : err;
}

static enum tide_err batch_route(void *context, uint32_t old_key,
                                 const struct tide_logs_batch *batch)
{
    struct resharding *r = context;
    const struct tide_hash128 identity =
        tide_labels_identity(r->job->tenant, batch->stream, r->job->sharding.identity_seed);
    const uint32_t key = tide_identity_key(identity);
    const uint32_t i = tide_tenant_routing_find(&r->routing, key) - r->first;
    enum tide_err err;

    (void)old_key;
    if (i >= WRITERS_MAX)
        return TIDE_OK;
    err = r->writers[i] == NULL ? block_begin(r, i) : TIDE_OK;
    if (err == TIDE_OK)
        err = tide_logs_writer_add(r->writers[i], key, batch, r->diag);
    return err == TIDE_OK && tide_logs_writer_bytes(r->writers[i]) >= BLOCK_BYTES
               ? block_finish(r, i)
               : err;
}

enum tide_err tide__logs_reshard(const struct tide_reshard *reshard, struct tide_diag *diag)
{
    struct resharding r = {.job = reshard, .diag = diag};
    const struct tide__part_sink sink = {.context = &r, .batch = batch_route};
    struct tide_logs_view *view = NULL;
    enum tide_err err = tide__view_of_input(&reshard->input, CACHE_BYTES, NULL, &view);

    if (err == TIDE_OK)
        err = tide_tenant_routing_init(reshard->sharding.routing, reshard->tenant, &r.routing);
    for (; err == TIDE_OK && r.first < r.routing.count; r.first += WRITERS_MAX) {
        err = tide__view_each(view, tide__view_span(view), &TIDE_LOGS_HINTS_NONE, &sink, diag);
        for (uint32_t i = 0; i < WRITERS_MAX; i++) {
            if (err == TIDE_OK && r.writers[i] != NULL)
                err = block_finish(&r, i);
            tide_logs_writer_abort(r.writers[i]);
            r.writers[i] = NULL;
        }
    }
    tide_tenant_routing_deinit(&r.routing);
    tide_logs_view_free(view);
    return err;
}
