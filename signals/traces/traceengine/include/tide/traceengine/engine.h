/* Queries over the traces of one process or of a cluster. They run where the spans are stored.
 * Results do not depend on threads, shards or nodes, except for their statistics and for the
 * rounding of sums.
 *
 * All queries take these parameters:
 * params  Borrowed during the call, like all other parameters.
 * limits  Deadline, cancellation, memory, series, missing shards and consistency. Not NULL. It must
 *         outlive the result, whose memory is charged to it.
 * out     Set on TIDE_OK. The caller frees it with tide_traces_result_free().
 * diag    Receives a message for the user who sent the query.
 * Errors: TIDE_ERR_INVALID if the text or a parameter is invalid or not supported; TIDE_ERR_LIMIT;
 * TIDE_ERR_UNAVAILABLE and TIDE_ERR_NOT_LEADER, the query may be repeated; those of the source.
 * Threads: any. */
#ifndef TIDE_TRACEENGINE_ENGINE_H
#define TIDE_TRACEENGINE_ENGINE_H

#include "tide/base/thread.h"
#include "tide/tracemodel/source.h"

struct tide_cluster_view;
struct tide_matches;
struct tide_traces_engine;

/* The traces of this process, and the threads that read them. Both are borrowed. */
struct tide_traces_local {
    const struct tide_traces_source *source;
    struct tide_thread_pool *pool;
};

/* Everything is borrowed until the engine is freed. */
struct tide_traces_engine_options {
    struct tide_traces_local local; /* Zeroed if the process is no ingester. */
    struct tide_cluster_view *view; /* NULL: there is no cluster, and `local` has all shards. */
    uint32_t local_node;            /* The node of this process, or 0. */
};

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_engine_new(const struct tide_traces_engine_options *options,
                       struct tide_traces_engine **out);
void tide_traces_engine_free(struct tide_traces_engine *engine); /* NULL is allowed. */

/* ---- Parameters ---- */

/* The highest limit on traces, on spans of a span set, on tags and on exemplars. */
#define TIDE_TRACES_LIMIT_MAX 100000u
/* The most steps of a metrics query. */
#define TIDE_TRACES_STEPS_MAX 11001u
/* The most tags of a filter. */
#define TIDE_TRACES_CRITERIA_TAGS_MAX 100u
/* The defaults of the limits on a trace. */
#define TIDE_TRACES_SPANS_PER_TRACE 100000u
#define TIDE_TRACES_BYTES_PER_TRACE ((size_t)64 << 20)

struct tide_traces_params {
    /* One tenant, or several as in "a|b". Each is searched by itself, but whole traces with one id
     * are joined. */
    struct tide_slice tenant;
    /* A query reads the traces with a span that starts in this range. The start is inclusive and
     * not negative, the end is exclusive: 0 and INT64_MAX select all. */
    int64_t start_ns, end_ns;
    struct tide_slice expr; /* TraceQL, where a function says so. Empty means "{}". */
    unsigned threads_max;   /* For each process, the caller included. 0: the engine's setting. */
    struct tide_trace_limits per_trace; /* 0: the default. */
    bool reads_expired;                 /* For deletions: the retention hides no span. */
};

/* Jaeger's search: one span starts in the range, and satisfies all of these. */
struct tide_traces_criteria {
    struct tide_slice service, name;          /* Empty: any. */
    int64_t duration_min_ns, duration_max_ns; /* Inclusive. 0: no bound. */
    /* All values are strings, and are compared with the text of an attribute of the span, of its
     * resource or scope, or of an event or link. As in Jaeger, these keys also name fields: error,
     * span.kind, span.status, otel.status_code, otel.status_description, scope.name, scope.version,
     * otel.scope.name, otel.scope.version, event (the name of one) and resource.KEY. */
    const struct tide_attribute *tags;
    size_t tag_count;
};

struct tide_traces_search {
    const struct tide_traces_criteria *filter; /* NULL: params->expr is used. */
    uint32_t limit;                            /* Traces: from 1 to TIDE_TRACES_LIMIT_MAX. */
    uint32_t spans_per_set_max;                /* Spans that a span set lists. May be 0. */
    bool whole_traces;                         /* Sets `traces` as well. */
};

/* Where an attribute is. In the order of Tempo's responses. */
enum tide_traces_tag_scope {
    TIDE_TRACES_TAGS_RESOURCE,
    TIDE_TRACES_TAGS_SPAN,
    TIDE_TRACES_TAGS_EVENT,
    TIDE_TRACES_TAGS_LINK,
    TIDE_TRACES_TAGS_INSTRUMENTATION,
    TIDE_TRACES_TAGS_INTRINSIC,
    TIDE_TRACES_TAG_SCOPES
};
/* Returns "resource", "span", "event", "link", "instrumentation" or "intrinsic". */
const char *tide_traces_tag_scope_name(enum tide_traces_tag_scope scope);

struct tide_traces_metrics {
    /* Above 0, and rounded up to milliseconds. As in Tempo, the range is widened to multiples of
     * the step, and a sample is for the spans that start in the step that ends at its time. Ignored
     * if `instant` is set. */
    int64_t step_ns;
    bool instant;           /* One sample for the whole range, at its end. */
    uint32_t exemplars_max; /* In all series together. with(exemplars=...) replaces it. */
};

/* ---- Results ---- */

/* In the attributes of results, durations are integers in nanoseconds, and kinds and statuses are
 * their names in TraceQL. */

struct tide_traces_set_span {
    uint64_t id;
    int64_t start_ns, duration_ns;
    struct tide_slice name;
    /* Packed: what the query filters by or selects, under the names that Tempo gives them. */
    struct tide_slice attributes;
};

struct tide_traces_span_set {
    const struct tide_traces_set_span *spans; /* The first that match, by start. */
    size_t span_count;
    uint32_t matched;             /* All spans of the set. */
    struct tide_slice attributes; /* Packed: the values of by() and of aggregates. */
};

struct tide_traces_service_stats {
    struct tide_slice service;
    uint32_t span_count, error_count;
};

struct tide_traces_summary {
    struct tide_trace_id id;
    int64_t start_ns, duration_ns; /* From the first start to the last end of its spans. */
    bool has_root;                 /* A span has no parent. Otherwise the next two are empty. */
    struct tide_slice root_service, root_name;
    uint32_t span_count, error_count;
    uint32_t orphan_count; /* Spans whose parent is missing. */
    bool is_truncated;
    const struct tide_traces_service_stats *services; /* Sorted by name. */
    size_t service_count;
    const struct tide_traces_span_set *sets; /* From 1 to 1,000; none with a filter. */
    size_t set_count;
};

struct tide_traces_tag {
    enum tide_traces_tag_scope scope; /* Only for names. */
    /* Only for values: "string", "int", "float", "bool", "duration" or "keyword". Static. */
    const char *type;
    struct tide_slice text; /* The name, or the value without quotes. */
};

struct tide_traces_dependency {
    struct tide_slice parent, child; /* Different services. */
    uint64_t call_count;
};

struct tide_traces_sample {
    int64_t time_ms;
    double value;
};

struct tide_traces_exemplar {
    struct tide_trace_id trace_id;
    int64_t time_ms;
    /* This is the span's value; for rates and counts that of the series at this time. */
    double value;
};

struct tide_traces_series {
    struct tide_slice
        labels; /* Packed attributes, with Tempo's names: also p, __bucket, __name__. */
    const struct tide_traces_sample *samples; /* Sorted by time. At least one; no NaN. */
    size_t sample_count;
    const struct tide_traces_exemplar *exemplars; /* Sorted by time. */
    size_t exemplar_count;
};

/* The work of all processes together. */
struct tide_traces_stats {
    uint64_t parts; /* Parts of scans that were read. */
    uint64_t traces, spans;
    uint64_t bytes;     /* The names, attributes, events and links of these spans have this size. */
    uint64_t truncated; /* Traces that were cut by a limit. */
    uint64_t damaged_blocks; /* Those that tide_traces_operations() has skipped. */
};

/* Each function says which arrays it sets. The others are empty. */
struct tide_traces_result {
    const struct tide_trace *traces; /* Spans with equal resources or scopes share them. */
    size_t trace_count;
    const struct tide_traces_summary *summaries;
    size_t summary_count;
    const struct tide_span_operation *operations;
    size_t operation_count;
    const struct tide_traces_tag *tags;
    size_t tag_count;
    const struct tide_traces_dependency *dependencies;
    size_t dependency_count;
    const struct tide_traces_series *series;
    size_t series_count;
    bool is_partial; /* A bound has left out tags, values of compare() or parts of a summary. */
    struct tide_traces_stats stats;
};

void tide_traces_result_free(struct tide_traces_result *result); /* NULL is allowed. */

/* ---- Queries ---- */

/* Sets `traces` to the trace with an id, or to none. It ignores the times. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_lookup(struct tide_traces_engine *engine, const struct tide_traces_params *params,
                   struct tide_trace_id id, struct tide_query_limits *limits,
                   struct tide_traces_result **out, struct tide_diag *diag);

/* Sets `operations` to those of a service. If that is empty, each service has at least one, whose
 * name and kind mean nothing. They are sorted by service, name and kind, without duplicates. It
 * reads only indexes, so some may be from outside of the range. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_operations(struct tide_traces_engine *engine, const struct tide_traces_params *params,
                       struct tide_slice service, struct tide_query_limits *limits,
                       struct tide_traces_result **out, struct tide_diag *diag);

/* Sets `summaries` to the newest traces that match: sorted by start, the latest first, and then by
 * id. With whole_traces, traces[i] belongs to summaries[i]. A metrics query is invalid. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_search(struct tide_traces_engine *engine, const struct tide_traces_params *params,
                   const struct tide_traces_search *search, struct tide_query_limits *limits,
                   struct tide_traces_result **out, struct tide_diag *diag);

/* Adds the spans of one tenant that params->expr matches, and that start in the range, to `matches`
 * (tide/scatter/matches.h). It truncates no trace. After an error, `matches` is incomplete. */
TIDE_CHECK_RESULT enum tide_err tide_traces_matches(struct tide_traces_engine *engine,
                                                    const struct tide_traces_params *params,
                                                    struct tide_query_limits *limits,
                                                    struct tide_matches *matches,
                                                    struct tide_diag *diag);

/* The next two set `tags` from the spans that start in the range and match params->expr. An editor
 * sends unfinished queries, so they ignore what is invalid in it. `limit` is from 1 to
 * TIDE_TRACES_LIMIT_MAX. They are complete unless they set is_partial; then they have tags of the
 * newest spans. */

/* Finds the names of attributes, sorted by scope and name. `scopes` is a set of 1 << scope, and the
 * limit is for each scope. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_tag_names(struct tide_traces_engine *engine, const struct tide_traces_params *params,
                      unsigned scopes, uint32_t limit, struct tide_query_limits *limits,
                      struct tide_traces_result **out, struct tide_diag *diag);
/* Finds the values of a field, sorted by text. `tag` is as in TraceQL, such as span.http.method,
 * .a or name, but needs no quotes. Any other text is the key of an attribute without a scope. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_tag_values(struct tide_traces_engine *engine, const struct tide_traces_params *params,
                       struct tide_slice tag, uint32_t limit, struct tide_query_limits *limits,
                       struct tide_traces_result **out, struct tide_diag *diag);

/* Sets `dependencies`, sorted by parent and child. A call is a span that starts in the range, and
 * whose parent is of another service. */
TIDE_CHECK_RESULT enum tide_err tide_traces_dependencies(struct tide_traces_engine *engine,
                                                         const struct tide_traces_params *params,
                                                         struct tide_query_limits *limits,
                                                         struct tide_traces_result **out,
                                                         struct tide_diag *diag);

/* Evaluates the metrics query params->expr. Sets `series`, in the order of their labels. Their
 * number counts against limits->series_max. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_metrics(struct tide_traces_engine *engine, const struct tide_traces_params *params,
                    const struct tide_traces_metrics *metrics, struct tide_query_limits *limits,
                    struct tide_traces_result **out, struct tide_diag *diag);

#endif
