/* Property: reading any bytes as a push stays within them. A push that passes the check can be
 * encoded again, as a flush does, and then passes it too, with as many spans. */
#include "tide/tracechunk/push.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns whether all spans could be read. */
static bool spans_copy(struct tide_traces_decoder *decoder, const struct tide_traces_push *push,
                       struct tide_traces_builder *builder)
{
    struct tide_trace trace;
    bool any;

    if (tide_traces_decoder_open(decoder, push->chunk, NULL) != TIDE_OK)
        return false;
    for (unsigned source = TIDE_SPAN_FIELD_ATTRIBUTE; source <= TIDE_SPAN_FIELD_LINK_SPAN_ID;
         source++) {
        const struct tide_predicate leaf = {TIDE_PREDICATE_RANGE, source, TIDE_SLICE("db"),
                                            .max = 1};

        if (tide_traces_decoder_match(decoder, &leaf, true, NULL, &any, NULL) != TIDE_OK)
            return false;
    }
    for (size_t i = 0; i < push->table.fragment_count; i++) {
        if (tide_traces_decoder_trace(decoder, i, TIDE_SPAN_COLUMNS_ALL, &trace, NULL) != TIDE_OK)
            return false;
        for (size_t j = 0; builder != NULL && j < trace.span_count; j++)
            TIDE_ASSERT(tide_traces_builder_add(builder, trace.id, &trace.spans[j]) == TIDE_OK);
    }
    return true;
}

static void encode_again(struct tide_traces_decoder *decoder, const struct tide_traces_push *push)
{
    struct tide_traces_builder *builder = tide_traces_builder_new();
    struct tide_traces_encoder *encoder = tide_traces_encoder_new();
    struct tide_push_summary summary;
    struct tide_traces_push again;
    struct tide_buf out = {0};

    TIDE_ASSERT(spans_copy(decoder, push, builder));
    TIDE_ASSERT(tide_traces_push_encode(push->tenant, 0, 0, push->span_metrics, builder, encoder,
                                        &out) == TIDE_OK);
    TIDE_ASSERT(tide_traces_push_check(decoder, tide_buf_view(&out), 0, &summary, NULL) == TIDE_OK);
    TIDE_ASSERT(tide_traces_push_read(tide_buf_view(&out), &again, NULL) == TIDE_OK);
    TIDE_ASSERT(again.table.span_count == push->table.span_count);
    tide_traces_builder_free(builder);
    tide_traces_encoder_free(encoder);
    tide_buf_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct tide_slice input = {data, size};
    struct tide_traces_decoder *decoder = tide_traces_decoder_new();
    struct tide_push_summary summary;
    struct tide_traces_push push;

    if (tide_traces_push_check(decoder, input, 0, &summary, NULL) == TIDE_OK)
        TIDE_ASSERT(summary.min_ms <= summary.max_ms);
    if (tide_traces_push_read(input, &push, NULL) == TIDE_OK && spans_copy(decoder, &push, NULL) &&
        tide_traces_decoder_check(decoder, NULL) == TIDE_OK)
        encode_again(decoder, &push);
    tide_traces_decoder_free(decoder);
    return 0;
}
