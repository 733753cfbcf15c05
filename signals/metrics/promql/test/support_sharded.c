#include "support_sharded.h"

#include "tide/base/assert.h"

#include <stdlib.h>

static enum tide_err sharded_select(void *context, const struct tide_select *select,
                                    struct tide_query_limits *limits, struct tide_series_set **out,
                                    struct tide_diag *diag)
{
    struct support_sharded *sharded = context;
    const struct tide_source *all = &sharded->all->source;

    sharded->selections++;
    return all->select(all->context, select, limits, out, diag);
}

struct spoiled_sink {
    struct support_sharded *sharded;
    struct tide_response_sink sink;
};

static bool take(void *context, const union tide_source_response *answer)
{
    struct spoiled_sink *s = context;
    struct support_sharded *sharded = s->sharded;
    struct tide_slice text = answer->text;

    if (sharded->spoil != NULL)
        text = sharded->spoil(sharded->spoil_context, text);
    return s->sink.take(s->sink.context, &(union tide_source_response){.text = text});
}

static enum tide_err sharded_request(void *context, const struct tide_source_request *request,
                                     struct tide_query_limits *limits,
                                     struct tide_response_sink sink, struct tide_diag *diag)
{
    struct support_sharded *sharded = context;
    struct spoiled_sink spoiled = {sharded, sink};

    sharded->requests++;
    for (uint32_t i = 0; i < sharded->shard_count; i++) {
        const struct tide_source *shard = tide_pushdown_source(sharded->pushdowns[i]);
        struct tide_source_request own = *request;
        struct tide_query_limits own_limits = {.memory_bytes_max = limits->memory_bytes_max,
                                               .deadline_mono_ms = limits->deadline_mono_ms};
        enum tide_err err;

        own.select.shards = &i;
        own.select.shard_count = 1;
        err = shard->request(shard->context, &own, &own_limits,
                             (struct tide_response_sink){&spoiled, take}, diag);
        TIDE_ASSERT(atomic_load(&own_limits.memory_bytes) == 0);
        if (err != TIDE_OK)
            return err;
    }
    sharded->answered++;
    return sharded->last;
}

void support_sharded_init(struct support_sharded *sharded, const struct support_source *all,
                          uint32_t shard_count, struct tide_engine *engine)
{
    TIDE_ASSERT(shard_count <= SUPPORT_SHARDS_MAX);
    *sharded = (struct support_sharded){
        .source = {.context = sharded, .select = sharded_select, .request = sharded_request},
        .all = all,
        .shard_count = shard_count,
    };
    for (uint32_t i = 0; i < shard_count; i++) {
        struct support_source *shard = support_source_new();
        const struct tide_pushdown_options options = {.engine = engine, .samples = &shard->source};
        enum tide_err err = tide_pushdown_new(&options, &sharded->pushdowns[i]);

        TIDE_ASSERT(err == TIDE_OK);
        shard->share_times = all->share_times;
        for (size_t k = 0; k < all->count; k++)
            if (tide_labels_fingerprint(all->series[k].labels, 1) % shard_count == i)
                *support_source_add(shard, all->series[k].labels) = all->series[k];
        sharded->shards[i] = shard;
    }
}

void support_sharded_deinit(struct support_sharded *sharded)
{
    for (uint32_t i = 0; i < sharded->shard_count; i++) {
        sharded->shards[i]->count = 0; /* The samples are not its own. */
        support_source_free(sharded->shards[i]);
        tide_pushdown_free(sharded->pushdowns[i]);
    }
}
