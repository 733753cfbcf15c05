/* What Jaeger's and Tempo's APIs share (docs/reference/traces-api.md): requests to the engine, and
 * OTLP in responses. Their calls have the same life cycle as those of PromQL. */
#ifndef TIDE_QUERIER_TRACES_PRIVATE_H
#define TIDE_QUERIER_TRACES_PRIVATE_H

#include "querier_private.h"
#include "tide/base/units.h"
#include "tide/traceengine/engine.h"
#include "tide/tracemodel/attribute_json.h"

/* What responses say about a trace, and about other results, if a limit has cut a trace. */
#define TIDE__TRACE_TRUNCATED "the trace is truncated: it exceeds " TIDE__TRACE_LIMITS
#define TIDE__TRACES_TRUNCATED "spans are missing: some traces exceed " TIDE__TRACE_LIMITS
#define TIDE__TRACE_LIMITS                                                                         \
    "max_spans_per_trace or max_bytes_per_trace (in traces or limits.tenants)"

/* ---- request.c. Errors are explained in call->diag. ---- */

/* A request to the engine. Each kind uses the members that its function has as parameters. */
struct traces_request {
    enum {
        TIDE__TRACES_LOOKUP,
        TIDE__TRACES_OPERATIONS,
        TIDE__TRACES_SEARCH,
        TIDE__TRACES_TAG_NAMES,
        TIDE__TRACES_TAG_VALUES,
        TIDE__TRACES_DEPENDENCIES,
        TIDE__TRACES_METRICS,
    } kind;
    struct tide_traces_params params; /* The caller sets the times and the query. */
    struct tide_trace_id id;
    struct tide_slice name; /* This names a service or a tag. */
    struct tide_traces_search search;
    unsigned scopes;
    uint32_t limit;
    struct tide_traces_metrics metrics;
};

/* Checks a request against the limits of the tenant and runs it, again while shards have no leader.
 * Errors: TIDE_ERR_LIMIT, those of the engine. */
TIDE_CHECK_RESULT enum tide_err tide__traces_run(struct call *call, struct traces_request *request,
                                                 struct tide_traces_result **out);
/* Looks up the trace whose id is `text`. The result may have none. Errors: as above,
 * TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide__traces_lookup(struct call *call, struct tide_slice text,
                                                    struct tide_traces_result **out);
/* Does the same for the id in the path, but returns TIDE_ERR_NOT_FOUND if there is no trace. */
TIDE_CHECK_RESULT enum tide_err tide__traces_get(struct call *call,
                                                 struct tide_traces_result **out);
/* Reads the limit of a search. If it is absent or 0, it is `fallback`, or the highest limit that
 * the tenant may use. Errors: TIDE_ERR_INVALID, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__traces_limit(struct call *call, const char *name,
                                                   uint32_t fallback, uint32_t *out);
/* Reads the bounds on a duration, such as "1.5s". An absent one is 0. Errors: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide__traces_durations(struct call *call, const char *min_name,
                                                       const char *max_name, int64_t *min_ns,
                                                       int64_t *max_ns);
/* Returns why a trace may lack spans, or NULL. trace is NULL if none was found. */
const char *tide__trace_why_partial(const struct call *call, const struct tide_trace *trace);
/* Ends a JSON response, with a warning if traces were truncated. */
void tide__traces_response_end(struct response *response, const struct tide_traces_result *result);
/* Appends a regular expression that matches just this text. */
void tide__regex_literal(struct tide_slice text, struct tide_buf *out);

/* ---- text.c ---- */

/* Write an id in hexadecimal as a field. As in Jaeger, a trace id of 64 bits has 16 digits, unless
 * is_padded is set. */
void tide__json_trace_id(struct tide_json *json, const char *key, struct tide_trace_id id,
                         bool is_padded);
void tide__json_span_id(struct tide_json *json, const char *key, uint64_t id);
static inline void tide__json_field_int64(struct tide_json *json, const char *key, int64_t value)
{
    tide_json_key_str(json, key);
    tide_attribute_json_int64(json, value);
}
/* Returns the name of a kind as Jaeger's API has it, such as "server", or as OTLP does. */
const char *tide__span_kind_name(uint8_t kind);
const char *tide__span_kind_otlp_name(uint8_t kind);

/* ---- otlp.c ---- */

enum otlp_encoding {
    TIDE__OTLP_JSON,        /* As OTLP specifies it: ids in hexadecimal, enumerations as numbers. */
    TIDE__OTLP_TEMPO_JSON,  /* The general mapping of protobuf: ids in base64, names. */
    TIDE__OTLP_PROTOBUF,    /* Field 1 of a message. */
    TIDE__OTLP_PROTOBUF_V2, /* Field 1 of a message that is itself field 1. */
};

/* Returns the spans of a trace in the order of their resources and scopes, and then by start. The
 * caller frees the array with tide_mem_free(). NULL: there is no memory, and the response has
 * failed. */
const struct tide_span **tide__spans_by_resource(struct response *response,
                                                 const struct tide_trace *trace);
/* Returns 0 if two resources are equal. */
int tide__resource_compare(const struct tide_span_resource *a, const struct tide_span_resource *b);
/* Writes a trace as ResourceSpans, in JSON into the open array, and flushes the response. */
void tide__otlp_write(struct response *response, enum otlp_encoding encoding,
                      const struct tide_trace *trace);
/* Writes packed attributes as an array of KeyValue in JSON, which may be empty. */
void tide__otlp_write_attributes(struct response *response, const char *key,
                                 struct tide_slice attributes);

#endif
