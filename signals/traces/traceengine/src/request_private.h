/* Requests to the processes that store traces, and the kinds of their records. Format:
 * docs/format/traces-read-rpc.md. */
#ifndef TIDE_TRACEENGINE_REQUEST_PRIVATE_H
#define TIDE_TRACEENGINE_REQUEST_PRIVATE_H

#include "tide/traceengine/engine.h"

/* The values are those of traces.Query.Kind. */
enum tide__traces_kind {
    TIDE__LOOKUP,
    TIDE__SEARCH,
    TIDE__OPERATIONS,
    TIDE__TAG_NAMES,
    TIDE__TAG_VALUES,
    TIDE__DEPENDENCIES,
    TIDE__METRIC,
    TIDE__MATCHES
};

/* The first byte of a record. */
enum tide__traces_record {
    TIDE__RECORD_TRACE,
    TIDE__RECORD_HIT,
    TIDE__RECORD_COUNT,
    TIDE__RECORD_ROW,
    TIDE__RECORD_EXEMPLAR,
    TIDE__RECORD_STATS = 255
};

/* proto/traces.proto describes the members. Everything is borrowed. */
struct tide__traces_request {
    enum tide__traces_kind kind;
    struct tide_slice expr;
    int64_t start_ns, end_ns;
    unsigned threads_max;
    struct tide_trace_limits per_trace;
    bool reads_expired;
    struct tide_trace_id id;
    uint32_t limit, spans_per_set_max;
    bool whole_traces, has_filter;
    struct tide_slice service, name;
    int64_t duration_min_ns, duration_max_ns;
    struct tide_slice tags;
    uint32_t scopes;
    struct tide_slice tag;
    uint32_t metric_index;
    int64_t step_ns;
    bool fine_quantiles, extrapolates;
};

/* Checks the numbers of a request. Errors: TIDE_ERR_INVALID, with diag. */
TIDE_CHECK_RESULT enum tide_err
tide__traces_request_check(const struct tide__traces_request *request, struct tide_diag *diag);
/* Appends a traces.Query. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__traces_request_write(const struct tide__traces_request *request, struct tide_buf *out);
/* Reads it into arena, and checks it. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_UNSUPPORTED,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__traces_request_read(struct tide_slice message,
                                                          struct tide_arena *arena,
                                                          struct tide__traces_request *out);

static inline void tide__buf_trace_id(struct tide_buf *out, struct tide_trace_id id)
{
    tide_buf_u64(out, id.hi);
    tide_buf_u64(out, id.lo);
}

static inline struct tide_trace_id tide__get_trace_id(struct tide_reader *in)
{
    const uint64_t hi = tide_get_u64(in);

    return (struct tide_trace_id){hi, tide_get_u64(in)};
}

/* Reads a time or a duration. */
static inline int64_t tide__get_ns(struct tide_reader *in)
{
    return (int64_t)tide_get_uvarint_max(in, INT64_MAX);
}

/* Reads packed attributes after their length, and checks them. */
static inline struct tide_slice tide__get_attributes(struct tide_reader *in)
{
    const struct tide_slice attributes = tide_get_bytes(in);

    if (!tide_attributes_are_valid(attributes))
        tide_get_fail(in);
    return attributes;
}

#endif
