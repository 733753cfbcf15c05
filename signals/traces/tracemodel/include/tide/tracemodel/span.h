/* Spans and traces, as in OpenTelemetry's trace.proto.
 *
 * Spans that are equal in all fields, and in their resource and scope, count once. Different spans
 * with the same id are all kept, because Zipkin's clients and servers share one. Everything in
 * these structs is borrowed, and all `attributes` are packed (attributes.h). Threads: any. */
#ifndef TIDE_TRACEMODEL_SPAN_H
#define TIDE_TRACEMODEL_SPAN_H

#include "tide/base/hash.h"
#include "tide/base/units.h"
#include "tide/tracemodel/attributes.h"

/* No tenant's limit on a span, with its resource and scope, can be higher. */
#define TIDE_SPAN_BYTES_MAX ((size_t)4 << 20)

/* The 16 bytes of an id as a big-endian number. An id of 64 bits has a `hi` of 0. Never all 0. */
struct tide_trace_id {
    uint64_t hi, lo;
};

static inline bool tide_trace_id_eq(struct tide_trace_id a, struct tide_trace_id b)
{
    return a.hi == b.hi && a.lo == b.lo;
}

static inline int tide_trace_id_compare(struct tide_trace_id a, struct tide_trace_id b)
{
    return a.hi != b.hi ? (a.hi < b.hi ? -1 : 1) : (a.lo > b.lo) - (a.lo < b.lo);
}

/* Returns the key that decides the shard of a trace. Senders choose ids, so it is a hash, with the
 * identity seed of the store. */
uint32_t tide_trace_id_key(struct tide_trace_id id, uint64_t identity_seed);
/* Reads 1 to 32 hexadecimal digits. Returns false for other text. */
bool tide_trace_id_parse(struct tide_slice text, struct tide_trace_id *out);

/* Both have the numbers of OTLP. */
enum tide_span_kind {
    TIDE_SPAN_KIND_UNSPECIFIED,
    TIDE_SPAN_KIND_INTERNAL,
    TIDE_SPAN_KIND_SERVER,
    TIDE_SPAN_KIND_CLIENT,
    TIDE_SPAN_KIND_PRODUCER,
    TIDE_SPAN_KIND_CONSUMER,
};

enum tide_span_status {
    TIDE_SPAN_STATUS_UNSET,
    TIDE_SPAN_STATUS_OK,
    TIDE_SPAN_STATUS_ERROR,
};

/* Spans often share a resource and a scope, but equal ones may also have different addresses. */
struct tide_span_resource {
    struct tide_slice attributes;
    /* The string attribute service.name, or "unknown_service" if it is missing or empty. */
    struct tide_slice service;
    struct tide_slice schema_url;
    uint32_t dropped_attributes;
    /* The tide_hash_keyed() of its attributes, by which queries cache results; 0 if it is not
     * known. It is no part of the resource. */
    uint64_t fingerprint;
};

struct tide_span_scope {
    struct tide_slice name, version, attributes, schema_url;
    uint32_t dropped_attributes;
};

/* Both return 0 exactly if all fields are equal. */
int tide_span_resource_compare(const struct tide_span_resource *a,
                               const struct tide_span_resource *b);
int tide_span_scope_compare(const struct tide_span_scope *a, const struct tide_span_scope *b);

/* Returns the value for tide_span_resource.service. */
struct tide_slice tide_span_service(struct tide_slice resource_attributes);

struct tide_span {
    uint64_t id, parent_id; /* Big-endian numbers. A root has the parent 0. */
    int64_t start_ns;       /* Since the Unix epoch; not negative. The timestamp of the span. */
    int64_t duration_ns;    /* Not negative, and the end does not overflow. */
    const struct tide_span_resource *resource; /* Never NULL. */
    const struct tide_span_scope *scope;       /* Never NULL. */
    struct tide_slice name;
    struct tide_slice attributes;
    struct tide_slice events; /* Packed by tide_span_event_pack(), one after the other. */
    struct tide_slice links;  /* Packed by tide_span_link_pack(), one after the other. */
    struct tide_slice status_message;
    struct tide_slice trace_state;
    uint32_t flags;
    uint32_t dropped_attributes, dropped_events, dropped_links;
    uint8_t kind;   /* enum tide_span_kind */
    uint8_t status; /* enum tide_span_status */
    uint32_t row; /* Its index in tide_trace.coded, if there is that. It is no part of the span. */
};

/* An adjusted count of 1. Counts have a fixed point, so that their sums are exact in any order. */
#define TIDE_ADJUSTED_COUNT_ONE (UINT64_C(1) << 16)
/* Returns how many spans a sampled span represents: from 1 to 2^20 times TIDE_ADJUSTED_COUNT_ONE.
 * It is 1 without a valid threshold. Source: OpenTelemetry, "TraceState: Probability Sampling". */
uint64_t tide_span_adjusted_count(struct tide_slice trace_state);

/* Returns the millisecond of a time that is not negative. */
static inline int64_t tide_span_ms(int64_t time_ns)
{
    return time_ns / TIDE_NS_PER_MS;
}

struct tide_span_event {
    int64_t time_ns; /* Since the Unix epoch; not negative. */
    struct tide_slice name, attributes;
    uint32_t dropped_attributes;
};

struct tide_span_link {
    struct tide_trace_id trace_id; /* May be 0. */
    uint64_t span_id;
    struct tide_slice trace_state, attributes;
    uint32_t flags, dropped_attributes;
};

/* The time of an event is packed relative to the start of its span, which compresses better. */
void tide_span_event_pack(struct tide_buf *out, int64_t span_start_ns,
                          const struct tide_span_event *event);
void tide_span_link_pack(struct tide_buf *out, const struct tide_span_link *link);
/* Both return false at the end, or if the bytes are invalid; the reader has then failed. */
bool tide_span_event_next(struct tide_reader *events, int64_t span_start_ns,
                          struct tide_span_event *out);
bool tide_span_link_next(struct tide_reader *links, struct tide_span_link *out);

/* Orders the spans of a trace by start, then by id, then by all other fields. Returns 0 exactly for
 * duplicates. */
int tide_span_compare(const struct tide_span *a, const struct tide_span *b);

/* The attributes of many spans, as numbers of a dictionary. */
struct tide_coded_attributes {
    const struct tide_slice *texts; /* One packed attribute each, or empty. */
    size_t text_count;
    const uint32_t *numbers; /* Indexes of texts. */
    const uint32_t
        *starts; /* The numbers of a span are those from starts[row] to before starts[row + 1]. */
};

struct tide_trace {
    struct tide_trace_id id;
    const struct tide_span *spans; /* In the order of tide_span_compare(), without duplicates. */
    size_t span_count;             /* Above 0. */
    bool is_truncated;             /* More spans are stored than a limit allows to be read. */
    /* Unless it is 0: in consecutive traces of one thread with the same epoch, texts, resources and
     * scopes with equal addresses and lengths are equal. So results can be cached by address. */
    uint32_t epoch;
    /* NULL, unless a query has allowed it (source.h). It is the same throughout an epoch. */
    const struct tide_coded_attributes *coded;
};

/* Receives a trace, which is borrowed during the call. An error ends the read. */
typedef enum tide_err (*tide_trace_sink)(void *context, const struct tide_trace *trace);

#endif
