/* Services that call each other, and the traces that they would record. A trace is a function of
 * the graph, its number and its start. A caller may change latencies and error ratios between two
 * traces, to stage an incident. Threads: any, while the graph does not change. */
#ifndef TIDE_LOADGEN_SERVICE_GRAPH_H
#define TIDE_LOADGEN_SERVICE_GRAPH_H

#include "tide/tracemodel/span.h"

#define TIDE_SERVICE_CALLS_MAX 6u
/* A trace makes no further calls when it has this many spans. */
#define TIDE_SIMULATED_SPANS_MAX 256u

/* How an operation is called. That decides the kinds and attributes of its spans. */
enum tide_call_protocol {
    /* These have a span in the caller, if there is one, and a span in the operation's service. */
    TIDE_CALL_HTTP,  /* The name is a method and a route, such as "GET /cart". */
    TIDE_CALL_RPC,   /* The name is a service and a method, such as "shop.Cart/Get". */
    TIDE_CALL_QUEUE, /* The name is a topic. The caller does not wait. */
    /* These have one span, in the caller's service. */
    TIDE_CALL_DATABASE, /* The name is a statement and a table, such as "SELECT orders". */
    TIDE_CALL_INTERNAL
};

struct tide_service_call {
    uint32_t operation; /* An index of the graph's operations. */
    double probability; /* 0 to 1. 0 in the calls that are not used. */
};

struct tide_service_operation {
    uint32_t service; /* An index of the graph's services. */
    const char *name;
    enum tide_call_protocol protocol;
    double latency_ms; /* The median of its own work, which is log-normal. At most an hour. */
    /* Its own work fails so often. It also fails if a call fails that it waits for. */
    double error_ratio;
    const char *error;     /* The message of its own errors. May be NULL if it has none. */
    const char *error_log; /* What it logs about its own errors. NULL: nothing. */
    bool is_parallel;      /* It makes its calls at once. Otherwise they follow each other until one
                              fails. */
    struct tide_service_call calls[TIDE_SERVICE_CALLS_MAX];
};

struct tide_service_graph {
    uint64_t seed;
    const char **services;
    struct tide_service_operation *operations;
    uint32_t entry_count; /* Traces begin at so many first operations, equally often. Above 0. */
    const char *environment;
    const char **versions; /* Each service has a version. May be NULL. */
    /* Services have four pods and all attributes that an instrumentation agent adds: 18 for a
     * resource, about 20 for a span, and stack traces. Otherwise they have one pod and the main
     * attributes. */
    bool is_detailed;
};

/* Makes a detailed graph of "service-0" and so on, in five tiers, in the arena. From five services
 * on, its traces have about 18 spans, and some percent of them have errors. service_count: 1 to
 * 100,000. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_service_graph_make(uint64_t seed, uint32_t service_count,
                                                        struct tide_arena *arena,
                                                        struct tide_service_graph *out);

struct tide_simulated_span {
    struct tide_trace_id trace_id;
    uint64_t id, parent_id;
    int64_t start_ns, duration_ns;
    uint32_t service; /* The one that records it. */
    uint32_t pod;     /* The pods of that service count from 0. */
    const struct tide_service_operation *operation;
    enum tide_span_kind kind;
    const char *error; /* NULL: it has succeeded. Otherwise the message of the operation that has
                          failed first. */
    bool is_cause;     /* The error is its own. It has an event `exception`. */
};

/* Writes the spans of a trace, each before its children, and returns how many there are. The root
 * has the attribute request.id, with its span id in 16 hexadecimal digits. */
size_t tide_service_graph_trace(const struct tide_service_graph *graph, uint64_t number,
                                int64_t start_ns,
                                struct tide_simulated_span out[TIDE_SIMULATED_SPANS_MAX]);

/* Sorts spans by pod, and appends them as OTLP's ExportTraceServiceRequest in protobuf.
 * `instance` is a part of the names of their pods and nodes. Check tide_buf_ok() afterwards. */
void tide_service_graph_export(const struct tide_service_graph *graph,
                               struct tide_simulated_span *spans, size_t count, uint32_t instance,
                               struct tide_buf *out);
/* Does the same with the lines that the spans log, as ExportLogsServiceRequest: one for each server
 * or consumer span, and the error_log of those that cause an error. */
void tide_service_graph_export_logs(const struct tide_service_graph *graph,
                                    struct tide_simulated_span *spans, size_t count,
                                    uint32_t instance, struct tide_buf *out);

/* Returns whether a span is that of a request or a message in the service that handles it. */
static inline bool tide_span_kind_is_inbound(enum tide_span_kind kind)
{
    return kind == TIDE_SPAN_KIND_SERVER || kind == TIDE_SPAN_KIND_CONSUMER;
}

#endif
