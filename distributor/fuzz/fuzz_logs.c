/* Property: whatever the bytes, a decoder of logs ends with TIDE_OK, INVALID or TOO_LARGE, and says
 * why. The pushes pass the check of the ingesters, go to the shard of their keys, and have no more
 * entries than were accepted. The items of _bulk are JSON. The first byte chooses the decoder. */
#include "logs/decoders_private.h"

#include "tide/base/assert.h"
#include "tide/codec/compression.h"

#define SHARDS 2u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err check_push(void *context, uint32_t shard, struct tide_buf *bytes)
{
    struct tide_push_summary summary;
    struct tide_logs_push push;

    TIDE_ASSERT(tide_logs_push_check(NULL, tide_buf_view(bytes), &summary, NULL) == TIDE_OK);
    TIDE_ASSERT(tide_key_shard(summary.keys.first, SHARDS) == shard);
    TIDE_ASSERT(tide_key_shard(summary.keys.last, SHARDS) == shard);
    TIDE_ASSERT(tide_logs_push_read(tide_buf_view(bytes), &push, NULL) == TIDE_OK);
    *(uint64_t *)context += push.count;
    return TIDE_OK;
}

static void check_items(struct tide__logs_batch *batch, struct tide_slice items)
{
    const struct tide_json_value *root;
    struct tide_buf array = {0};

    tide_buf_byte(&array, '[');
    tide_buf_slice(&array, items);
    tide_buf_byte(&array, ']');
    TIDE_ASSERT(tide_json_read(batch->base.json, tide_buf_view(&array), &root, NULL) == TIDE_OK);
    tide_buf_deinit(&array);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const tide__logs_decoder decoders[] = {
        tide__logs_decode_loki_json, tide__logs_decode_loki_protobuf,
        tide__logs_decode_otlp_json, tide__logs_decode_otlp_protobuf,
        tide__logs_decode_lines,     tide__logs_decode_bulk};
    const uint8_t choice = size > 0 ? data[0] : 0;
    const tide__logs_decoder decode = decoders[(choice & 7u) % 6];
    const struct tide__logs_params params = {.label_fields = TIDE_SLICE("a,b.c")};
    _Atomic int64_t arrival_ns = 0;
    struct tide__recent_keys recent;
    struct tide_tenant_routing routing;
    const struct tide__bulk_rules rules = {.tenant = TIDE_SLICE("t"),
                                           .routing = &routing,
                                           .limits = tide_write_limits_default,
                                           .record_bytes_max = 1000,
                                           .now_ns = 1000000,
                                           .max_ns = INT64_MAX - 1};
    struct tide_slice body = {size > 0 ? data + 1 : data, size - (size > 0)};
    struct tide__logs_batch *batch = tide__logs_batch_new();
    struct tide__bulk_outcome outcome = {0};
    struct tide_buf compressed = {0};
    struct tide_diag diag = {{0}};
    uint64_t pushed = 0;

    if (decode == tide__logs_decode_loki_protobuf) {
        TIDE_ASSERT(tide_write_compress(body, &compressed) == TIDE_OK);
        body = tide_buf_view(&compressed);
    }
    batch->discovery = (struct tide_logs_discovery){(choice & 16) != 0, (choice & 32) != 0};
    batch->arrival_ns = &arrival_ns;
    batch->streams_max = choice >> 6;
    batch->active_streams = batch->undated_documents = &recent;
    tide__recent_keys_init(&recent, 4);
    TIDE_ASSERT(tide_tenant_routing_init(tide_routing_initial(SHARDS), rules.tenant, &routing) ==
                TIDE_OK);
    tide__bulk_batch_begin(&batch->base, &rules, &outcome, &diag);
    decode(batch, body, &params);
    if (batch->base.err == TIDE_OK) {
        TIDE_ASSERT(tide__logs_batch_encode(batch, check_push, &pushed) == TIDE_OK);
        TIDE_ASSERT(pushed <= outcome.accepted && (pushed > 0) == (outcome.accepted > 0));
        TIDE_ASSERT((outcome.rejected > 0) == (outcome.first.text[0] != '\0'));
        check_items(batch, tide_buf_view(&outcome.items));
    } else {
        TIDE_ASSERT(batch->base.err == TIDE_ERR_INVALID || batch->base.err == TIDE_ERR_TOO_LARGE);
        TIDE_ASSERT(diag.text[0] != '\0');
    }
    tide__logs_batch_clear(batch);
    tide__logs_batch_free(batch);
    tide__recent_keys_deinit(&recent);
    tide_tenant_routing_deinit(&routing);
    tide_buf_deinit(&outcome.items);
    tide_buf_deinit(&compressed);
    return 0;
}
