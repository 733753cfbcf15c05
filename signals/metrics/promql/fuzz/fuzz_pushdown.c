/* Whatever bytes a querier or an ingester sends for pushdown: they are rejected or used, and all
 * memory is given back. The first byte says whether the others are a request or a response. */
#include "support_sharded.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define MEMORY_MAX (UINT64_C(64) << 20)

struct fuzz {
    struct support_source *samples;
    struct tide_engine *engines[2];
    struct support_sharded sharded;
    struct tide_slice bytes;
};
static struct fuzz fuzz;

static struct tide_slice spoil(void *context, struct tide_slice answer)
{
    (void)answer;
    return ((const struct fuzz *)context)->bytes;
}

static void fuzz_start(void)
{
    static const char *const series[] = {"a{i=\"1\"}", "a{i=\"2\"}", "b{i=\"1\"}"};

    fuzz.samples = support_source_new();
    for (size_t i = 0; i < 3; i++)
        for (int64_t t = 0; t < 20; t++)
            support_series_append(support_source_series(fuzz.samples, series[i]), t * 15000,
                                  (double)t * 1.1);
    for (size_t i = 0; i < 2; i++) {
        enum tide_err err = tide_engine_new(
            &(struct tide_engine_options){.threads = 1, .uses_pushdown = i == 1}, &fuzz.engines[i]);

        TIDE_ASSERT(err == TIDE_OK);
    }
    support_sharded_init(&fuzz.sharded, fuzz.samples, 1, fuzz.engines[0]);
    fuzz.sharded.spoil = spoil;
    fuzz.sharded.spoil_context = &fuzz;
}

static bool take(void *context, const union tide_source_response *answer)
{
    (void)context;
    (void)answer;
    return true;
}

static void ask(void)
{
    static const uint32_t shard = 0;
    const struct tide_source *source = tide_pushdown_source(fuzz.sharded.pushdowns[0]);
    const struct tide_source_request request = {.kind = TIDE_REQUEST_PUSHDOWN,
                                                .select = {.shards = &shard, .shard_count = 1},
                                                .pushdown.encoded = fuzz.bytes};
    struct tide_query_limits limits = {.memory_bytes_max = MEMORY_MAX};
    struct tide_diag diag = {{0}};
    enum tide_err err = source->request(source->context, &request, &limits,
                                        (struct tide_response_sink){.take = take}, &diag);

    TIDE_ASSERT(err == TIDE_OK || diag.text[0] != '\0');
    TIDE_ASSERT(atomic_load(&limits.memory_bytes) == 0);
}

static void answer(uint8_t which)
{
    static const char *const queries[] = {"quantile(0.5, a)", "avg(a)",
                                          "stddev(a)",        "min by (i) (a)",
                                          "count(a)",         "a",
                                          "topk(1, a)",       "group(a) + b",
                                          "rate(a[1m])",      "count_values(\"v\", a)",
                                          "sum by (i) (a)"};
    const struct tide_engine_params params = {
        .expr = tide_slice_str(queries[which % (sizeof(queries) / sizeof(queries[0]))]),
        .start_ms = 0,
        .end_ms = 300000,
        .step_ms = 30000};
    struct tide_query_limits limits = {.memory_bytes_max = MEMORY_MAX};
    struct tide_engine_result *result = NULL;
    struct tide_diag diag = {{0}};
    enum tide_err err =
        tide_engine_query(fuzz.engines[1], &params, &fuzz.sharded.source, &limits, &result, &diag);

    TIDE_ASSERT(err == TIDE_OK || diag.text[0] != '\0');
    tide_engine_result_free(result);
    TIDE_ASSERT(atomic_load(&limits.memory_bytes) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    if (fuzz.samples == NULL)
        fuzz_start();
    fuzz.bytes = (struct tide_slice){data + 1, size - 1};
    if (data[0] == 0)
        ask();
    else
        answer(data[0]);
    return 0;
}
