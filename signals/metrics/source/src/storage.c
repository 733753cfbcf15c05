/* The source over heads and blocks. */
#include "storage_private.h"

#include "tide/base/mem.h"

/* ---- Requests ---- */

static enum tide_err storage_request(void *context, const struct tide_source_request *request,
                                     struct tide_query_limits *limits,
                                     struct tide_response_sink sink, struct tide_diag *diag)
{
    struct tide_storage *storage = context;

    switch (request->kind) {
    case TIDE_REQUEST_LABELS:
        return tide__storage_labels(storage, request, limits, sink, diag);
    case TIDE_REQUEST_STATS:
        return tide__storage_stats(storage, request, limits, sink, diag);
    case TIDE_REQUEST_PAIRS:
        return tide__storage_pairs(storage, request, limits, sink, diag);
    case TIDE_REQUEST_EXEMPLARS:
        return tide__storage_exemplars(storage, request, limits, sink, diag);
    default: /* Only heads have metadata. */
        return storage->recent->request(storage->recent->context, request, limits, sink, diag);
    }
}

/* Implements tide_source.changes. recent knows about the changes of blocks, because it lists the
 * blocks. */
static enum tide_err storage_changes(void *context, const struct tide_select *select,
                                     uint64_t since, const struct tide_query_limits *limits,
                                     const struct tide_changes_sink *sink, struct tide_diag *diag)
{
    const struct tide_storage *storage = context;

    return storage->recent->changes(storage->recent->context, select, since, limits, sink, diag);
}

/* ---- The storage ---- */

enum tide_err tide_storage_new(const struct tide_storage_options *options,
                               struct tide_storage **out)
{
    struct tide_storage *storage = tide_mem_new(sizeof(*storage));
    enum tide_err err;

    if (storage == NULL)
        return TIDE_ERR_NO_MEMORY;
    storage->recent = options->recent;
    storage->objects = options->objects;
    storage->identity_seed = options->identity_seed;
    storage->oldest_exemplar = options->oldest_exemplar;
    storage->context = options->context;
    err = tide_open_blocks_new(&tide_metrics_block_format, options->objects,
                               options->cache_bytes_max, &storage->blocks);
    if (err != TIDE_OK) {
        tide_mem_free(storage);
        return err;
    }
    *out = storage;
    return TIDE_OK;
}

void tide_storage_identity_seed_set(struct tide_storage *storage, uint64_t identity_seed)
{
    storage->identity_seed = identity_seed;
}

void tide_storage_free(struct tide_storage *storage)
{
    if (storage == NULL)
        return;
    tide_open_blocks_free(storage->blocks);
    tide_mem_free(storage);
}

struct tide_source tide_storage_source(struct tide_storage *storage)
{
    return (struct tide_source){.context = storage,
                                .select = tide__storage_select,
                                .request = storage_request,
                                .changes =
                                    storage->recent->changes == NULL ? NULL : storage_changes};
}
