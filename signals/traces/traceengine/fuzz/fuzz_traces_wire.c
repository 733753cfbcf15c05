/* Neither a query, nor a request to an ingester, nor the records that a querier receives can crash
 * the process or leak memory. The first byte of the input chooses among them. */
#include "support_plain.h"
#include "support_source.h"

#include "metrics_private.h"

#include "tide/base/assert.h"
#include "tide/traceengine/read_ops.h"

#define SECOND INT64_C(1000000000)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct input {
    struct tide_slice bytes;
    struct tide_traces_engine engine;
    struct tide_traces_params params;
    struct tide_query_limits limits;
    struct tide_arena *arena;
};

static void query(struct input *input)
{
    struct tide_traces_result *results[3] = {NULL};
    enum tide_err errs[3];

    input->params.expr = input->bytes;
    errs[0] = tide_traces_search(&input->engine, &input->params,
                                 &(struct tide_traces_search){NULL, 3, 3, true}, &input->limits,
                                 &results[0], NULL);
    errs[1] = tide_traces_metrics(&input->engine, &input->params,
                                  &(struct tide_traces_metrics){SECOND, false, 4}, &input->limits,
                                  &results[1], NULL);
    errs[2] = tide_traces_tag_values(&input->engine, &input->params, TIDE_SLICE(".a"), 3,
                                     &input->limits, &results[2], NULL);
    for (size_t i = 0; i < 3; i++) {
        TIDE_ASSERT(errs[i] == TIDE_OK || errs[i] == TIDE_ERR_LIMIT ||
                    (errs[i] == TIDE_ERR_INVALID && i < 2));
        tide_traces_result_free(results[i]);
    }
}

static enum tide_err flush(void *context)
{
    tide_buf_reset(context);
    return TIDE_OK;
}

static void serve(struct input *input)
{
    struct tide_buf results = {0};
    struct tide_read_request request = {
        .message = input->bytes, .arena = input->arena, .limits = &input->limits};

    request.results = request.context = &results;
    request.flush = flush;
    (void)tide_traces_read_ops.open(&input->engine.options.local, &request,
                                    &(struct tide_read_cursor){0}, NULL);
    tide_buf_deinit(&results);
}

static enum tide_err take_rows(struct tide__traces_result *result, struct tide_reader in,
                               const char *expr)
{
    struct tide__traces_rows rows = {
        .request = &result->request, .memory = &result->memory, .table = &result->table};
    struct tide__series_list list;
    enum tide_err err = tide__traces_parse(result, tide_slice_str(expr), NULL);

    TIDE_ASSERT(err == TIDE_OK);
    result->request.step_ns = SECOND;
    result->request.limit = 3;
    rows.function = result->query.root->function;
    rows.slots = tide_query_memory_array(&result->memory, 3, sizeof(*rows.slots), &err);
    while (err == TIDE_OK && in.rest.len > 0)
        err = tide__traces_rows_take(&rows, tide_get_bytes(&in));
    return err == TIDE_OK
               ? tide__traces_series_of(&rows, result->query.root, &result->memory, &list)
               : err;
}

static void take_records(struct input *input, size_t choice)
{
    static const char *const metrics[] = {
        "{} | avg_over_time(.a)", "{} | quantile_over_time(.a, .5, 1)", "{} | compare({}, 1)"};
    struct tide_reader in = tide_reader(input->bytes);
    struct tide_traces_result *base = NULL;
    struct tide_traces_summary summary;
    struct tide__traces_result *result;
    enum tide_err err = tide__traces_begin(&input->engine, &input->params, TIDE__METRIC,
                                           &input->limits, &result, NULL);

    TIDE_ASSERT(err == TIDE_OK);
    err = choice < 3 ? take_rows(result, in, metrics[choice])
                     : tide__traces_summary_read(&result->memory, &in, &summary);
    if (choice >= 3 && err == TIDE_OK)
        err = tide__traces_spans_read(result, summary.id, &in, &summary.is_truncated);
    (void)tide__traces_end(result, err, &base);
    tide_traces_result_free(base);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_reader in = tide_reader((struct tide_slice){data, size});
    const size_t choice = tide_get_byte(&in) % 8u;
    struct input input = {.bytes = in.rest,
                          .params = {.tenant = TIDE_SLICE("t"), .end_ns = 10 * SECOND},
                          .limits.memory_bytes_max = (uint64_t)16 << 20,
                          .arena = tide_arena_new(0)};
    struct tide_traces_local *local = &input.engine.options.local;
    struct fake_traces fake;

    TIDE_ASSERT(input.arena != NULL);
    TIDE_ASSERT(tide_thread_pool_new(1, &local->pool) == TIDE_OK);
    plain_seed(1);
    fake_init(&fake, plain_traces(input.arena), PLAIN_TRACES, 3);
    local->source = &fake.source;
    if (choice < 4)
        take_records(&input, choice);
    else if (choice == 4)
        serve(&input);
    else
        query(&input);
    tide_thread_pool_free(local->pool);
    tide_arena_free(input.arena);
    TIDE_ASSERT(input.limits.memory_bytes == 0);
    return 0;
}
