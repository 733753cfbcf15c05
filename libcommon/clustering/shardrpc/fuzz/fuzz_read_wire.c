/* Property: any bytes are a request or a response of the read protocol, or corrupt. What decodes
 * can be encoded again. The first byte selects the decoder. */
#include "read_wire_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_err(enum tide_err err)
{
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_CORRUPT);
}

static void check_request(struct tide_slice bytes, struct tide_arena *arena)
{
    struct tide_read_consistency consistency;
    struct tide_query_limits limits = {.read_consistency = &consistency};
    struct tide_read_fanout fanout = {.limits = &limits};
    struct tide__read_call_options options = {.timeout_ms = 1};
    const Read__Request *request, *same;
    struct tide_buf again = {0};
    const enum tide_err err = tide__read_request_read(bytes, arena, &request, &consistency);

    check_err(err);
    if (err != TIDE_OK)
        return;
    fanout.tenant = tide_proto_slice(request->tenant);
    options.shards = request->shards;
    options.shard_count = request->n_shards;
    TIDE_ASSERT(tide__read_request_write(&fanout, &options, &again) == TIDE_OK);
    TIDE_ASSERT(tide__read_request_read(tide_buf_view(&again), arena, &same, &consistency) ==
                TIDE_OK);
    TIDE_ASSERT(same->n_shards == request->n_shards && same->n_after == request->n_after);
    tide_buf_deinit(&again);
}

/* A decoded catalog can be encoded and decoded again. */
static void check_catalog(struct tide_slice catalog)
{
    struct tide_buf again = {0}, third = {0};
    const struct tide_catalog_sink sink = tide_catalog_encoder(&again);
    const struct tide_catalog_sink next = tide_catalog_encoder(&third);

    check_err(tide_catalog_decode(catalog, &sink));
    TIDE_ASSERT(tide_catalog_decode(tide_buf_view(&again), &next) == TIDE_OK);
    TIDE_ASSERT(tide_slice_eq(tide_buf_view(&again), tide_buf_view(&third)));
    tide_buf_deinit(&again);
    tide_buf_deinit(&third);
}

static void check_response(struct tide_slice bytes, struct tide_arena *arena)
{
    enum tide_err err;
    const Read__Response *response =
        tide_proto_read(&read__response__descriptor, bytes, arena, &err);

    (void)tide__read_part_of(tide__read_responses_of(bytes).rest);
    if (response == NULL)
        check_err(err);
    else if (response->part_case == READ__RESPONSE__PART_CATALOG)
        check_catalog(tide_proto_slice(response->catalog));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_arena *arena = tide_arena_new(0);

    TIDE_ASSERT(arena != NULL);
    if (size > 0 && data[0] % 2 == 0)
        check_request((struct tide_slice){data + 1, size - 1}, arena);
    else if (size > 0)
        check_response((struct tide_slice){data + 1, size - 1}, arena);
    tide_arena_free(arena);
    return 0;
}
