/* Property: whatever the bytes, a decoder of spans ends with TIDE_OK, INVALID or TOO_LARGE, and
 * says why. The pushes pass the check of the ingesters, go to the shard of their keys, and have no
 * more spans than were accepted. The first byte chooses the decoder. */
#include "traces/batch_private.h"

#include "tide/base/assert.h"

#define SHARDS 2u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err check_push(void *context, uint32_t shard, struct tide_buf *bytes)
{
    struct tide_push_summary summary;
    struct tide_traces_push push;

    TIDE_ASSERT(tide_traces_push_check(NULL, tide_buf_view(bytes), 0, &summary, NULL) == TIDE_OK);
    TIDE_ASSERT(tide_traces_push_read(tide_buf_view(bytes), &push, NULL) == TIDE_OK);
    TIDE_ASSERT(tide_key_shard(push.keys.first, SHARDS) == shard);
    TIDE_ASSERT(tide_key_shard(push.keys.last, SHARDS) == shard);
    *(uint64_t *)context += push.table.span_count;
    return TIDE_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const tide__traces_decoder decoders[] = {
        tide__traces_decode_otlp_json, tide__traces_decode_otlp_protobuf,
        tide__traces_decode_jaeger, tide__traces_decode_zipkin};
    const tide__traces_decoder decode = decoders[size > 0 ? data[0] % 4 : 0];
    struct tide_tenant_routing routing;
    const struct tide__bulk_rules rules = {.tenant = TIDE_SLICE("t"),
                                           .routing = &routing,
                                           .limits = tide_write_limits_default,
                                           .record_bytes_max = 2000,
                                           .now_ns = 1000000,
                                           .max_ns = INT64_MAX - 1};
    struct tide_slice body = {size > 0 ? data + 1 : data, size - (size > 0)};
    struct tide__traces_batch *batch = tide__traces_batch_new();
    struct tide__bulk_outcome outcome = {0};
    struct tide_buf datagrams = {0};
    struct tide_diag diag = {{0}};
    uint64_t pushed = 0;

    if (decode == tide__traces_decode_jaeger) {
        tide_buf_bytes(&datagrams, body);
        body = tide_buf_view(&datagrams);
    }
    TIDE_ASSERT(tide_tenant_routing_init(tide_routing_initial(SHARDS), rules.tenant, &routing) ==
                TIDE_OK);
    tide__bulk_batch_begin(&batch->base, &rules, &outcome, &diag);
    decode(batch, body);
    if (batch->base.err == TIDE_OK) {
        TIDE_ASSERT(tide__traces_batch_encode(batch, check_push, &pushed) == TIDE_OK);
        TIDE_ASSERT(pushed <= outcome.accepted && (pushed > 0) == (outcome.accepted > 0));
        TIDE_ASSERT((outcome.rejected > 0) == (outcome.first.text[0] != '\0'));
    } else {
        TIDE_ASSERT(batch->base.err == TIDE_ERR_INVALID || batch->base.err == TIDE_ERR_TOO_LARGE);
        TIDE_ASSERT(diag.text[0] != '\0');
    }
    tide__traces_batch_free(batch);
    tide_tenant_routing_deinit(&routing);
    tide_buf_deinit(&datagrams);
    return 0;
}
