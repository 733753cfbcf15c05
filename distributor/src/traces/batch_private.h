/* The batch of a request with spans (bulk/bulk_batch_private.h). It validates spans, sorts them by
 * shard, and encodes the pushes.
 *
 * A decoder packs attributes, events and links into the buffers here, and then passes a span. The
 * other texts of spans, resources and scopes are borrowed until the batch ends. */
#ifndef TIDE_DISTRIBUTOR_TRACES_BATCH_PRIVATE_H
#define TIDE_DISTRIBUTOR_TRACES_BATCH_PRIVATE_H

#include "bulk/bulk_batch_private.h"
#include "tide/tracechunk/push.h"

/* The buffers of a batch. Each is empty again after tide__bulk_take(). */
enum {
    TIDE__SPAN_ATTRIBUTES,
    TIDE__SPAN_EVENTS,
    TIDE__SPAN_LINKS,
    TIDE__ITEM_ATTRIBUTES, /* It holds the attributes of an event or a link. */
    TIDE__NESTED_VALUES,   /* Arrays and maps have one of these for each depth. */
    TIDE__TRACES_BUFFERS = TIDE__NESTED_VALUES + TIDE_ATTRIBUTE_DEPTH_MAX
};

struct tide__traces_shard;

struct tide__traces_batch {
    struct tide__bulk_batch base;
    struct tide_span_metrics_settings span_metrics; /* For the pushes. */
    struct tide_buf buffers[TIDE__TRACES_BUFFERS];
    struct tide_slice problem; /* Why the next span is invalid; empty if it is not. Borrowed. */

    struct tide__traces_shard
        *shards;                  /* Like those of the routing, in the arena. NULL: no span yet. */
    const struct tide_span *last; /* The span that was accepted last, or NULL. */
    const struct tide_span_resource *owned; /* The last one whose owner was needed, or NULL. */
    struct tide_slice owner;                /* Its owner. */
    struct tide_traces_builder *builder;
    struct tide_traces_encoder *encoder;
};

struct tide__traces_batch *tide__traces_batch_new(void);        /* NULL: no memory. */
void tide__traces_batch_free(struct tide__traces_batch *batch); /* NULL is allowed. */
/* Forgets the spans. Call it before tide__bulk_batch_end(). */
void tide__traces_batch_clear(struct tide__traces_batch *batch);

/* Makes the next span invalid. `problem` is static; the first one is kept. */
void tide__traces_problem(struct tide__traces_batch *batch, const char *problem);
/* These return a copy in the arena that has the attributes of TIDE__SPAN_ATTRIBUTES, or NULL if the
 * request has failed. */
const struct tide_span_resource *tide__traces_resource(struct tide__traces_batch *batch,
                                                       struct tide_span_resource resource);
const struct tide_span_scope *tide__traces_scope(struct tide__traces_batch *batch,
                                                 struct tide_span_scope scope);
/* Accepts or rejects a span. Its attributes, events and links are taken from the buffers. Its start
 * and duration may be any numbers that are not negative. */
void tide__traces_span(struct tide__traces_batch *batch, struct tide_trace_id trace_id,
                       struct tide_span *span);

/* Encodes the accepted spans, shard by shard. A shard with many gets several
 * pushes. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_TOO_LARGE, those of the sink. */
TIDE_CHECK_RESULT enum tide_err tide__traces_batch_encode(struct tide__traces_batch *batch,
                                                          tide__bulk_push_sink sink, void *context);
/* Implements tide__bulk_signal.reroute. */
TIDE_CHECK_RESULT enum tide_err tide__traces_reroute(struct tide__bulk_batch *base,
                                                     struct tide_slice bytes,
                                                     tide__bulk_push_sink sink, void *context);

/* ---- Decoders. Each passes the spans of a decompressed body to a batch. ---- */

typedef void (*tide__traces_decoder)(struct tide__traces_batch *batch, struct tide_slice body);

/* These fail the batch if the body is malformed. */
void tide__traces_decode_otlp_protobuf(struct tide__traces_batch *batch, struct tide_slice body);
void tide__traces_decode_otlp_json(struct tide__traces_batch *batch, struct tide_slice body);
void tide__traces_decode_zipkin(struct tide__traces_batch *batch, struct tide_slice body);
/* Decodes datagrams for Jaeger's agent, each written by tide_buf_bytes(). A malformed one counts as
 * one rejected span. */
void tide__traces_decode_jaeger(struct tide__traces_batch *batch, struct tide_slice body);
/* Sets the field of a span or its scope that a tag of Jaeger or Zipkin stands for. Returns false if
 * there is none. */
bool tide__traces_set_field(const struct tide_attribute *tag, struct tide_span *span,
                            struct tide_span_scope *scope);
/* Converts their microseconds. If these are out of range, the next span is invalid. */
int64_t tide__traces_nanoseconds(struct tide__traces_batch *batch, int64_t us);

#endif
