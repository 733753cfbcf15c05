/* The interface through which queries read the traces of this process: heads and blocks. A trace is
 * in one shard, but its spans may have arrived at any times. A source joins them, so a query always
 * sees a trace as a whole, and once. */
#ifndef TIDE_TRACEMODEL_SOURCE_H
#define TIDE_TRACEMODEL_SOURCE_H

#include "tide/signal/query_limits.h"
#include "tide/tracemodel/condition.h"

/* Parts of a span that a query may do without. Ids, times, name, kind, status, resource and scope
 * are always read. */
enum tide_span_column {
    TIDE_SPAN_COLUMN_ATTRIBUTES = 1,
    TIDE_SPAN_COLUMN_EVENTS = 2,
    TIDE_SPAN_COLUMN_LINKS = 4,
    TIDE_SPAN_COLUMN_REST = 8, /* Status message, trace state, flags and dropped counts. */
    TIDE_SPAN_COLUMNS_ALL = 15,
    /* These are the attributes of the span that have the keys of the hints.
       TIDE_SPAN_COLUMN_ATTRIBUTES includes them. */
    TIDE_SPAN_COLUMN_NAMED = 16,
    /* With TIDE_SPAN_COLUMN_ATTRIBUTES: they may be in tide_trace.coded instead. Its spans then
       have only the named ones. */
    TIDE_SPAN_COLUMN_CODED = 32,
};

/* The spans of many whole traces as columns, for aggregations. A class is the spans that are equal
 * in all that the query reads, apart from their ids and times. So a query evaluates its expressions
 * once for each class. */
struct tide_span_batch {
    /* A span for each class, with its start and with what the hints name. Only the spans and the
     * epoch are set, and the spans are in any order. */
    struct tide_trace representatives;
    const struct tide_batch_trace {
        struct tide_trace_id id;
        uint32_t first_row, end_row; /* The end is exclusive. */
    } * traces;
    size_t trace_count;
    /* These are indexed by row. Rows of none of the traces do not count. */
    const uint32_t *classes;     /* Indexes of representatives. */
    const int64_t *starts_ns;    /* Ascending within a trace. */
    const int64_t *durations_ns; /* NULL without TIDE_BATCH_DURATIONS. */
};

/* What a batch has besides the `columns` of the hints. */
enum tide_batch_part {
    TIDE_BATCH_OPERATION = 1, /* Name, kind, status and scope. */
    TIDE_BATCH_RESOURCE = 2,
    TIDE_BATCH_DURATIONS = 4,
    TIDE_BATCH_SERVICE = 8, /* The batch has only this part of the resource. */
};

/* Which attributes a query lists. */
struct tide_dictionary_request {
    unsigned places; /* A set of 1 << tide_attribute_place. */
    /* The key whose values are listed. If it is empty, keys are, and of a value only the type may
     * be set. */
    struct tide_slice key;
    bool lists_all_values; /* Without a key, the values of all are listed. */
};

/* Receives an attribute, which is borrowed during the call. An error ends the read. */
typedef enum tide_err (*tide_attribute_sink)(void *context, enum tide_attribute_place place,
                                             const struct tide_attribute *attribute);

/* What a query needs. A reader may use it to skip work, and may also ignore it: the query applies
 * its filters to all traces that it gets. */
struct tide_traces_hints {
    unsigned columns; /* A set of tide_span_column. Those that were not read are empty. */
    /* Each trace of the result has a span for each of these conditions (condition.h). */
    const struct tide_predicate *const *conditions;
    size_t condition_count;
    const struct tide_slice *keys; /* For TIDE_SPAN_COLUMN_NAMED. */
    size_t key_count;
    /* There is one condition, and the query looks at no other spans. A trace that must be truncated
     * loses these first. */
    bool ignores_other_spans;
    unsigned batch_parts; /* A set of tide_batch_part. */
    /* Unless this is NULL, a scan may pass traces to it instead of the sink, with the same context.
     * The batch is borrowed during the call, and its traces are not truncated. */
    enum tide_err (*batch_sink)(void *context, const struct tide_span_batch *batch);
    /* Unless this is NULL, the query only asks which attributes the spans in the time range have.
     * A scan may then pass the attributes of such spans to it, with the context of the sink. It may
     * pass the other spans to the sink in any groups and more than once, not as whole traces. */
    tide_attribute_sink attribute_sink;
    struct tide_dictionary_request dictionaries;
};

/* A trace with more spans, or with more bytes in its spans, is truncated. */
struct tide_trace_limits {
    uint64_t spans_max, bytes_max;
};

/* Everything is borrowed until the read ends. */
struct tide_traces_select {
    struct tide_slice tenant;
    const uint32_t *shards; /* NULL: all. */
    size_t shard_count;
    /* A trace is selected if one of its spans starts in this range. The start is inclusive, the end
     * is not. A selected trace also has its spans outside of the range. */
    int64_t start_ns, end_ns;
    struct tide_traces_hints hints;
    struct tide_trace_limits per_trace; /* Both are above 0. */
    /* A deletion must also find what a longer retention would show again. */
    bool reads_expired;
    struct tide_query_limits *limits; /* May be NULL. */
    /* If this is not NULL, `operations` skips blocks that are damaged or lost, and counts them
     * here. */
    uint64_t *damaged_blocks;
};

/* A part of a scan that is read at once: some thousand spans. */
struct tide_traces_part {
    /* The first span of no trace of this part, or of a later one, starts after this time. So a
     * search for the newest traces knows when to stop. */
    int64_t bound_ns;
    void *state;
};

/* The selected traces, roughly the newest first. Each is in exactly one part. Parts are found as
 * they are requested, so a scan that ends early does not open all blocks. */
struct tide_traces_scan {
    void *state;
    /* Gets the next part, or returns TIDE_END. Pass each part to `read`. Threads: one at a time. */
    enum tide_err (*next)(void *state, struct tide_traces_part *out, struct tide_diag *diag);
    /* Passes the traces of a part to sink, in any order, and releases the part. With a NULL sink it
     * only does the latter. *scratch is NULL at first, and keeps the buffers of one thread between
     * reads. Threads: several may read at once, and while another calls `next`. */
    enum tide_err (*read)(void *state, struct tide_traces_part *part, void **scratch,
                          tide_trace_sink sink, void *context, struct tide_diag *diag);
    void (*scratch_free)(void *scratch); /* NULL is allowed. */
    void (*close)(void *state);
};

struct tide_span_operation {
    struct tide_slice service, name;
    uint8_t kind; /* enum tide_span_kind */
};

/* Receives an operation, which is borrowed during the call. An error ends the read. */
typedef enum tide_err (*tide_span_operation_sink)(void *context,
                                                  const struct tide_span_operation *operation);

/* Errors of all operations, with diag: those of tide_ingester_pin(), of tide_query_check() and
 * query_memory.h, of the object store and of sinks; TIDE_ERR_CORRUPT; TIDE_ERR_UNAVAILABLE,
 * the query must start again. Threads: any. */
struct tide_traces_source {
    void *context;
    enum tide_err (*scan)(void *context, const struct tide_traces_select *select,
                          struct tide_traces_scan *out, struct tide_diag *diag);
    /* Passes the trace with an id to sink, if one of the selected shards has it. It ignores the
     * times and conditions of the selection. */
    enum tide_err (*lookup)(void *context, const struct tide_traces_select *select,
                            struct tide_trace_id id, tide_trace_sink sink, void *sink_context,
                            struct tide_diag *diag);
    /* Passes the operations of a service, or of all services if `service` is empty. It decodes no
     * spans. An operation may be passed several times, and may be from outside of the time range.
     */
    enum tide_err (*operations)(void *context, const struct tide_traces_select *select,
                                struct tide_slice service, tide_span_operation_sink sink,
                                void *sink_context, struct tide_diag *diag);
    /* Returns tide_trace_id_key() of a trace that the source has passed to a sink. */
    uint32_t (*key)(void *context, struct tide_trace_id id);
};

#endif
