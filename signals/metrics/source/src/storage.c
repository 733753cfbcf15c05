/* The source over heads and blocks. */
#include "storage_private.h"

#include "tide/base/mem.h"

/* ---- Questions ---- */

static enum tide_err tier_ask(void *context, const struct tide_source_request *question,
                              struct tide_query_limits *limits, struct tide_response_sink sink,
                              struct tide_diag *diag)
{
    struct tide_storage *tier = context;

    switch (question->kind) {
    case TIDE_REQUEST_LABELS:
        return tide__tier_labels(tier, question, limits, sink, diag);
    case TIDE_REQUEST_STATS:
        return tide__tier_stats(tier, question, limits, sink, diag);
    case TIDE_REQUEST_PAIRS:
        return tide__tier_pairs(tier, question, limits, sink, diag);
    default: /* Only heads have exemplars and metadata. */
        return tier->recent->request(tier->recent->context, question, limits, sink, diag);
    }
}

/* Implements tide_source.changes. recent knows about the changes of blocks, because it tells which
 * blocks exist. */
static enum tide_err tier_changes(void *context, const struct tide_select *select, uint64_t since,
                                  const struct tide_query_limits *limits,
                                  const struct tide_changes_sink *sink, struct tide_diag *diag)
{
    const struct tide_storage *tier = context;

    return tier->recent->changes(tier->recent->context, select, since, limits, sink, diag);
}

/* ---- The tier ---- */

enum tide_err tide_storage_new(const struct tide_storage_options *options,
                               struct tide_storage **out)
{
    struct tide_storage *tier = tide_mem_new(sizeof(*tier));
    enum tide_err err;

    if (tier == NULL)
        return TIDE_ERR_NO_MEMORY;
    tier->recent = options->recent;
    tier->objects = options->objects;
    tier->cache_bytes_max = options->cache_bytes_max;
    tier->identity_seed = options->identity_seed;
    err = tide__open_blocks_new(options->objects, options->cache_bytes_max, &tier->blocks);
    if (err != TIDE_OK) {
        tide_mem_free(tier);
        return err;
    }
    *out = tier;
    return TIDE_OK;
}

void tide_storage_free(struct tide_storage *tier)
{
    if (tier == NULL)
        return;
    tide__open_blocks_free(tier->blocks);
    tide_mem_free(tier);
}

struct tide_source tide_storage_source(struct tide_storage *tier)
{
    return (struct tide_source){.context = tier,
                                .select = tide__tier_select,
                                .request = tier_ask,
                                .changes = tier->recent->changes == NULL ? NULL : tier_changes};
}
