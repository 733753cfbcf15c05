/* Neither a request to an ingester nor the records that a querier receives can crash the process or
 * leak memory. The first byte of the input chooses the side, and for records the function. */
#include "support_source.h"

#include "hits_private.h"
#include "patterns/patterns_private.h"
#include "range/values_private.h"

#include "tide/base/assert.h"
#include "tide/logengine/read_ops.h"

#define MEMORY_BYTES ((uint64_t)16 << 20)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err flush(void *context)
{
    tide_buf_reset(context);
    return TIDE_OK;
}

static void serve(struct tide_slice message, struct tide_query_limits *limits,
                  struct tide_arena *arena)
{
    static struct fake_source fake;
    static const uint32_t shard = 0;
    struct tide_logs_local local = {.source = &fake.source};
    struct tide_buf results = {0};
    const struct tide_read_request request = {.message = message,
                                              .arena = arena,
                                              .tenant = TIDE_SLICE("t"),
                                              .shards = &shard,
                                              .shard_count = 1,
                                              .limits = limits,
                                              .results = &results,
                                              .context = &results,
                                              .flush = flush};
    struct tide_read_cursor cursor = {0};

    fake_reset(&fake);
    for (unsigned i = 0; i < 12; i++)
        fake_add(&fake, i % FAKE_STREAMS, i * TIDE_NS_PER_MS, "v=%u", i);
    TIDE_ASSERT(tide_engine_new(&(struct tide_engine_options){.cache_bytes_max = 1u << 20},
                                &local.engine) == TIDE_OK);
    for (int i = 0; i < 2; i++) /* The second time it may come from the cache. */
        (void)tide_logs_read_ops.open(&local, &request, &cursor, NULL);
    tide_engine_free(local.engine);
    tide_buf_deinit(&results);
    fake_reset(&fake);
}

static void take_hits(struct tide_reader in, struct tide_query_limits *limits,
                      struct tide_arena *arena)
{
    struct tide__hits hits;
    struct tide_logs_hit hit;
    enum tide_err err = tide__hits_init(&hits, &(struct tide__request){.limit = 3}, limits);

    while (err == TIDE_OK && in.rest.len > 0)
        err = tide__hits_take(&hits, tide_get_bytes(&in));
    tide__hits_sort(&hits);
    for (size_t i = 0; err == TIDE_OK && i < hits.count; i++)
        err = tide__hit_decode(hits.items[i], arena, &hit);
    tide__hits_deinit(&hits);
}

static void take_templates(struct tide_reader in, struct tide_query_limits *limits)
{
    struct tide__template_table table = {.step_count = 8, .memory.limits = limits};

    while (in.rest.len > 0 && tide__template_table_take(&table, tide_get_bytes(&in)) == TIDE_OK)
        continue;
    tide__template_table_deinit(&table);
}

static void take_cells(struct tide_reader in, enum tide_logql_range_op op,
                       struct tide_query_limits *limits)
{
    const struct tide_logql_range range = {
        .op = op, .has_unwrap = true, .range_ns = 25, .quantile = 0.5};
    struct tide_buf nonempty = {0};
    struct tide__windows windows;
    struct tide__range_table table;
    struct tide__values values;
    struct tide__merge merge = {.table = &table, .nonempty = &nonempty};
    enum tide_err err = tide__windows_init(&windows, &range, 30, 10, 8, NULL);

    TIDE_ASSERT(err == TIDE_OK);
    err = tide__range_table_init(&table, &range, &windows, limits);
    while (err == TIDE_OK && in.rest.len > 0)
        err = tide__merge_take(&merge, tide_get_bytes(&in));
    if (err == TIDE_OK)
        err = tide__values_init(&values, &table, &range, &windows);
    TIDE_MAP_EACH (struct tide__series, series, &table.series)
        if (err == TIDE_OK)
            err = tide__values_compute(&values, series);
    tide__range_table_deinit(&table);
    tide_buf_deinit(&nonempty);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_query_limits limits = {.memory_bytes_max = MEMORY_BYTES};
    struct tide_reader in = tide_reader((struct tide_slice){data, size});
    const uint8_t choice = tide_get_byte(&in);
    struct tide_arena *arena = tide_arena_new(0);

    TIDE_ASSERT(arena != NULL);
    if (choice < TIDE_LOGQL_RANGE_OPS)
        take_cells(in, (enum tide_logql_range_op)choice, &limits);
    else if (choice == 'P')
        take_templates(in, &limits);
    else if (choice < 128)
        take_hits(in, &limits, arena);
    else
        serve(in.rest, &limits, arena);
    tide_arena_free(arena);
    TIDE_ASSERT(limits.memory_bytes == 0);
    return 0;
}
