/* What a search says about a trace: its totals, its services and its span sets. */
#include "engine_private.h"

#include <stdlib.h>

/* A summary lists at most this many span sets, and no more spans once it has this size. */
#define SETS_MAX 1000u
#define SUMMARY_BYTES_MAX ((size_t)4 << 20)

/* ---- The fields of spans ---- */

static void show(struct tide__shown_fields *shown, const struct tide_traceql_field *field)
{
    const enum tide_traceql_source source = field->source;

    /* The summary has these anyway. */
    if (source == TIDE_TRACEQL_SPAN_NAME || source == TIDE_TRACEQL_SPAN_DURATION ||
        source == TIDE_TRACEQL_SPAN_ID ||
        (source >= TIDE_TRACEQL_TRACE_ID && source <= TIDE_TRACEQL_TRACE_ROOT_SERVICE))
        return;
    for (size_t i = 0; i < shown->count; i++)
        if (shown->fields[i]->source == source && tide_slice_eq(shown->fields[i]->key, field->key))
            return;
    if (shown->count < TIDE__SHOWN_FIELDS_MAX)
        shown->fields[shown->count++] = field;
    else
        shown->has_more = true;
}

void tide__traces_shown_fields_add(struct tide__shown_fields *shown,
                                   const struct tide_traceql_node *node)
{
    if (node == NULL)
        return;
    if (node->op == TIDE_TRACEQL_FIELD)
        show(shown, &node->field);
    for (size_t i = 0; i < node->field_count; i++)
        show(shown, &node->fields[i]);
    tide__traces_shown_fields_add(shown, node->left);
    tide__traces_shown_fields_add(shown, node->right);
}

/* ---- Writing ---- */

static int compare_services(const void *a, const void *b)
{
    return tide_slice_cmp(((const struct tide_traces_service_stats *)a)->service,
                          ((const struct tide_traces_service_stats *)b)->service);
}

static void write_services(struct tide__traces_worker *worker, const struct tide_trace *trace)
{
    struct tide_traces_service_stats *services =
        tide_traceql_scratch(worker->evaluator, trace->span_count, sizeof(*services));
    struct tide_buf *out = &worker->buffers[0];
    size_t count = 0;

    if (services == NULL)
        return;
    for (size_t i = 0; i < trace->span_count; i++)
        services[i] = (struct tide_traces_service_stats){
            trace->spans[i].resource->service, 1, trace->spans[i].status == TIDE_SPAN_STATUS_ERROR};
    qsort(services, trace->span_count, sizeof(*services), compare_services);
    for (size_t i = 0; i < trace->span_count; i++) {
        if (count == 0 || compare_services(&services[count - 1], &services[i]) != 0) {
            services[count++] = services[i];
            continue;
        }
        services[count - 1].span_count++;
        services[count - 1].error_count += services[i].error_count;
    }
    tide_buf_uvarint(out, count);
    for (size_t i = 0; i < count; i++) {
        tide_buf_bytes(out, services[i].service);
        tide_buf_uvarint(out, services[i].span_count);
        tide_buf_uvarint(out, services[i].error_count);
    }
}

/* Moves the attributes in the second buffer to the first. */
static void write_attributes(struct tide__traces_worker *worker)
{
    tide_buf_bytes(&worker->buffers[0], tide_buf_view(&worker->buffers[1]));
    worker->buffers[0].failed |= worker->buffers[1].failed;
    tide_buf_reset(&worker->buffers[1]);
}

static void pack(struct tide_buf *out, struct tide_slice key, struct tide_traceql_value value)
{
    if (out->len >= SUMMARY_BYTES_MAX)
        return;
    tide_buf_bytes(out, key);
    tide_traceql_value_pack(out, value);
}

static void pack_set_attributes(struct tide_buf *out, const struct tide_traceql_set_attribute *last)
{
    if (last == NULL)
        return;
    pack_set_attributes(out, last->previous);
    pack(out, last->name, last->value);
}

/* Each event or link that has the field repeats its key. */
static bool pack_field(void *context, const struct tide_traceql_field *field,
                       struct tide_traceql_value value)
{
    pack(context,
         tide_traceql_is_attribute(field->source)
             ? field->key
             : tide_slice_str(tide_traceql_sources[field->source].name),
         value);
    return true;
}

static void write_set(struct tide__traces_worker *worker, const struct tide_trace *trace,
                      const struct tide__shown_fields *shown, const struct tide_traceql_set *set)
{
    struct tide_buf *out = &worker->buffers[0];

    tide_buf_uvarint(out, set->count);
    pack_set_attributes(&worker->buffers[1], set->attributes);
    write_attributes(worker);
    for (size_t i = 0;
         i < set->count && i < shown->spans_per_set_max && out->len < SUMMARY_BYTES_MAX; i++) {
        const struct tide_span *span = &trace->spans[set->spans[i]];

        tide_buf_byte(out, 1);
        tide_buf_u64(out, span->id);
        tide_buf_uvarint(out, (uint64_t)span->start_ns);
        tide_buf_uvarint(out, (uint64_t)span->duration_ns);
        tide_buf_bytes(out, span->name);
        for (size_t k = 0; k < shown->count; k++)
            tide_traceql_field_values(worker->evaluator, shown->fields[k], set->spans[i],
                                      pack_field, &worker->buffers[1]);
        write_attributes(worker);
    }
    tide_buf_byte(out, 0);
}

bool tide__traces_summary_write(struct tide__traces_worker *worker, const struct tide_trace *trace,
                                const struct tide__shown_fields *shown,
                                const struct tide_traceql_set *sets)
{
    const struct tide_traceql_field duration = {.source = TIDE_TRACEQL_TRACE_DURATION};
    const uint32_t *parents = tide_traceql_parents(worker->evaluator);
    struct tide_buf *out = &worker->buffers[0];
    const struct tide_span *root = NULL;
    const bool has_sets = sets != NULL;
    size_t orphans = 0;

    for (size_t i = trace->span_count; parents != NULL && i-- > 0;) {
        if (trace->spans[i].parent_id == 0)
            root = &trace->spans[i];
        else
            orphans += parents[i] == TIDE_TRACEQL_NO_SPAN;
    }
    tide_buf_uvarint(out, (uint64_t)trace->spans[0].start_ns);
    tide__buf_trace_id(out, trace->id);
    tide_buf_uvarint(out,
                     (uint64_t)tide_traceql_field_value(worker->evaluator, &duration, 0).integer);
    tide_buf_uvarint(out, orphans);
    tide_buf_byte(out, trace->is_truncated);
    tide_buf_byte(out, root != NULL);
    if (root != NULL) {
        tide_buf_bytes(out, root->resource->service);
        tide_buf_bytes(out, root->name);
    }
    write_services(worker, trace);
    for (size_t i = 0; sets != NULL && i < SETS_MAX && (i == 0 || out->len < SUMMARY_BYTES_MAX);
         i++, sets = sets->next)
        write_set(worker, trace, shown, sets);
    tide_buf_uvarint(out, 0);
    return sets == NULL && out->len < SUMMARY_BYTES_MAX && !(has_sets && shown->has_more);
}

/* ---- Reading ---- */

static uint32_t get_u32(struct tide_reader *in)
{
    return (uint32_t)tide_get_uvarint_max(in, UINT32_MAX);
}

/* Reads the span sets. With NULL for both arrays it only counts them and their spans. */
static size_t read_sets(struct tide_reader *in, struct tide_traces_span_set *sets,
                        struct tide_traces_set_span *spans, size_t *span_count)
{
    size_t count = 0;

    *span_count = 0;
    for (struct tide_traces_span_set set = {0}; (set.matched = get_u32(in)) > 0; count++) {
        set.attributes = tide__get_attributes(in);
        set.spans = spans == NULL ? NULL : spans + *span_count;
        for (set.span_count = 0; tide_get_kind(in, 1) != 0; set.span_count++, (*span_count)++) {
            struct tide_traces_set_span span = {.id = tide_get_u64(in)};

            span.start_ns = tide__get_ns(in);
            span.duration_ns = tide__get_ns(in);
            span.name = tide_get_bytes(in);
            span.attributes = tide__get_attributes(in);
            if (spans != NULL)
                spans[*span_count] = span;
        }
        if (sets != NULL)
            sets[count] = set;
    }
    return count;
}

enum tide_err tide__traces_summary_read(struct tide_query_memory *memory, struct tide_reader *in,
                                        struct tide_traces_summary *out)
{
    struct tide_traces_service_stats *services;
    struct tide_traces_span_set *sets;
    struct tide_traces_set_span *spans;
    struct tide_reader ahead;
    enum tide_err err = TIDE_OK;
    size_t span_count;

    *out = (struct tide_traces_summary){.start_ns = tide__get_ns(in)};
    out->id = tide__get_trace_id(in);
    out->duration_ns = (int64_t)tide_get_uvarint_max(in, (uint64_t)(INT64_MAX - out->start_ns));
    out->orphan_count = get_u32(in);
    out->is_truncated = tide_get_kind(in, 1) != 0;
    out->has_root = tide_get_kind(in, 1) != 0;
    out->root_service = out->has_root ? tide_get_bytes(in) : TIDE_SLICE("");
    out->root_name = out->has_root ? tide_get_bytes(in) : TIDE_SLICE("");
    out->service_count = tide_get_count(in, 3);
    out->services = services =
        tide_query_memory_array(memory, out->service_count, sizeof(*services), &err);
    for (size_t i = 0; services != NULL && i < out->service_count; i++) {
        services[i].service = tide_get_bytes(in);
        out->span_count += services[i].span_count = get_u32(in);
        out->error_count += services[i].error_count = get_u32(in);
    }
    ahead = *in;
    out->set_count = read_sets(&ahead, NULL, NULL, &span_count);
    out->sets = sets = tide_query_memory_array(memory, out->set_count, sizeof(*sets), &err);
    spans = tide_query_memory_array(memory, span_count, sizeof(*spans), &err);
    if (err != TIDE_OK)
        return err;
    (void)read_sets(in, sets, spans, &span_count);
    return tide_get_ok(in);
}
