/* Adds spans to rows, sends these, and merges them. */
#include "metrics_private.h"

#include <math.h>

/* compare() counts at most this many values of an attribute in each thread. Attributes with more
 * are ids, whose most frequent values say nothing. */
#define COMPARE_VALUES_MAX 2000u

static bool has_buckets(enum tide_traceql_function function)
{
    return function == TIDE_TRACEQL_QUANTILE || function == TIDE_TRACEQL_HISTOGRAM;
}

/* Returns NULL, and sets *err, on a failure. */
static struct tide__traces_row *row_of(const struct tide__traces_rows *rows,
                                       struct tide_slice labels, enum tide_err *err)
{
    struct tide_query_limits *limits = rows->memory->limits;
    struct tide__traces_row *row =
        tide_query_memory_entry(rows->memory, rows->table, labels, sizeof(*row), err);

    if (row == NULL || row->cells != NULL)
        return row;
    /* The other functions have fewer series than rows. */
    if (limits->series_max > 0 && rows->table->count > limits->series_max &&
        rows->function != TIDE_TRACEQL_QUANTILE && rows->function != TIDE_TRACEQL_COMPARE)
        *err = tide_diag_err(rows->diag, tide_query_count_series(limits, rows->table->count),
                             "query exceeded the limit on series");
    row->cells = tide_query_memory_array(rows->memory, tide__step_count(rows->request),
                                         sizeof(*row->cells), err);
    return row->cells == NULL ? NULL : row;
}

/* -0 is below 0. With fmin() and fmax(), the order of the spans and the processor would decide. */
static bool is_below(double a, double b)
{
    return a < b || (a == b && signbit(a));
}

static void merge(const struct tide__traces_rows *rows, struct tide__traces_row *row, size_t step,
                  struct tide__traces_cell more)
{
    struct tide__traces_cell *cell = &row->cells[step];

    if (cell->count == 0)
        cell->value = more.value;
    else if (rows->function == TIDE_TRACEQL_MIN)
        cell->value = is_below(more.value, cell->value) ? more.value : cell->value;
    else if (rows->function == TIDE_TRACEQL_MAX)
        cell->value = is_below(cell->value, more.value) ? more.value : cell->value;
    else
        cell->value += more.value;
    cell->count += more.count;
    row->count += more.count;
}

static void offer_exemplar(const struct tide__traces_rows *rows, struct tide__traces_slot offer)
{
    const struct tide__traces_request *request = rows->request;
    const int64_t slot_ns = (request->end_ns - request->start_ns - 1) / request->limit + 1;
    struct tide__traces_slot *slot = &rows->slots[(offer.start_ns - request->start_ns) / slot_ns];
    const uint64_t identity[] = {offer.trace_id.hi, offer.trace_id.lo, offer.span_id,
                                 (uint64_t)offer.start_ns};

    offer.hash = tide_hash64(TIDE_MAP_KEY(identity), 0);
    if (slot->row == NULL || offer.hash < slot->hash)
        *slot = offer;
}

/* ---- Spans ---- */

struct observer {
    const struct tide_traceql_node *metric;
    struct tide__traces_worker *worker;
    struct tide__traces_rows rows;
    /* The current span. */
    size_t step;
    uint64_t count;   /* As in a cell. */
    bool is_selected; /* By compare(). */
    enum tide_err err;
};

static void pack_label(struct tide_buf *out, const struct tide_traceql_field *field,
                       struct tide_traceql_value value)
{
    const struct tide_slice name = tide_slice_str(tide_traceql_sources[field->source].name);

    tide_buf_uvarint(out, name.len + field->key.len);
    tide_buf_slice(out, name);
    tide_buf_slice(out, field->key);
    tide_traceql_value_pack(out, value);
}

/* Adds the current span to the row whose labels are in the first buffer. */
static struct tide__traces_row *add(struct observer *observer, double value)
{
    const struct tide_buf *labels = &observer->worker->buffers[0];
    struct tide__traces_row *row = NULL;

    if (observer->err == TIDE_OK)
        observer->err = tide_buf_ok(labels);
    /* The evaluator checks the deadline by the number of spans, whatever their labels cost. */
    if (observer->err == TIDE_OK && labels->len > 4096)
        observer->err = tide_query_check(observer->worker->memory.limits);
    if (observer->err == TIDE_OK)
        row = row_of(&observer->rows, tide_buf_view(labels), &observer->err);
    if (observer->rows.function == TIDE_TRACEQL_SUM || observer->rows.function == TIDE_TRACEQL_AVG)
        value *= tide__count_of(observer->rows.request, observer->count);
    if (row != NULL)
        merge(&observer->rows, row, observer->step,
              (struct tide__traces_cell){observer->count, value});
    return row;
}

/* Returns the upper bound of a value's bucket: a power of 2^(1/resolution), in nanoseconds for a
 * duration. */
static double bucket_of(struct tide_traceql_value value, int resolution)
{
    const double number = value.type == TIDE_TRACEQL_FLOAT ? value.number : (double)value.integer;
    double bound;
    int exponent;

    if (number <= 0 || isinf(number))
        return number <= 0 ? 0 : number;
    bound = frexp(number, &exponent) == 0.5 ? number : ldexp(1, exponent);
    /* A binary search within the doubling. Square roots are the same on all processors. */
    for (double factor = 2; resolution > 1; resolution /= 2) {
        factor = sqrt(factor);
        bound = number <= bound / factor ? bound / factor : bound;
    }
    return value.type == TIDE_TRACEQL_DURATION ? bound / 1e9 : bound;
}

static void observe(struct observer *observer, const struct tide_trace *trace, uint32_t index)
{
    const struct tide_traceql_node *metric = observer->metric;
    struct tide_traceql_evaluator *evaluator = observer->worker->evaluator;
    struct tide_buf *labels = &observer->worker->buffers[0];
    const struct tide_traceql_value argument =
        metric->right == NULL ? tide_traceql_float(0)
                              : tide_traceql_field_value(evaluator, &metric->right->field, index);
    const double value = tide_traceql_value_sample(argument);
    const struct tide__traces_row *row;

    if (isnan(value))
        return;
    tide_buf_reset(labels);
    for (size_t i = 0; i < metric->field_count; i++) {
        const struct tide_traceql_value key =
            tide_traceql_field_value(evaluator, &metric->fields[i], index);

        if (key.type != TIDE_TRACEQL_NIL)
            pack_label(labels, &metric->fields[i], key);
    }
    if (metric->field_count > 0 && labels->len == 0) /* As in Tempo, a group has a label. */
        pack_label(labels, &metric->fields[0], (struct tide_traceql_value){0});
    if (has_buckets(metric->function)) {
        tide_buf_bytes(labels, TIDE_SLICE("__bucket"));
        tide_traceql_value_pack(labels, tide_traceql_float(bucket_of(
                                            argument, tide__bucket_resolution(&observer->rows))));
    }
    row = add(observer, value);
    if (row != NULL && observer->rows.request->limit > 0)
        offer_exemplar(&observer->rows,
                       (struct tide__traces_slot){.row = row,
                                                  .trace_id = trace->id,
                                                  .span_id = trace->spans[index].id,
                                                  .start_ns = trace->spans[index].start_ns,
                                                  .value = value});
}

static void pack_compare_labels(struct observer *observer, bool is_total,
                                const struct tide_traceql_field *field,
                                struct tide_traceql_value value)
{
    const struct tide_slice types[2][2] = {
        {TIDE_SLICE("baseline"), TIDE_SLICE("baseline_total")},
        {TIDE_SLICE("selection"), TIDE_SLICE("selection_total")}};
    struct tide_buf *labels = &observer->worker->buffers[0];

    tide_buf_reset(labels);
    tide_buf_bytes(labels, TIDE_SLICE("__meta_type"));
    tide_traceql_value_pack(labels, tide_traceql_string(types[observer->is_selected][is_total]));
    pack_label(labels, field, value);
}

static bool compare_field(void *context, const struct tide_traceql_field *field,
                          struct tide_traceql_value value)
{
    struct observer *observer = context;
    const struct tide__traces_cell one = {observer->count, 0};
    struct tide__traces_row *row, *total;

    pack_compare_labels(observer, false, field, value);
    if (observer->worker->buffers[0].failed) {
        observer->err = TIDE_ERR_NO_MEMORY;
        return false;
    }
    row = tide_map_get(observer->rows.table, tide_buf_view(&observer->worker->buffers[0]));
    if (row != NULL && row->total != NULL) {
        merge(&observer->rows, row, observer->step, one);
        merge(&observer->rows, row->total, observer->step, one);
        return true;
    }
    pack_compare_labels(observer, true, field, (struct tide_traceql_value){0});
    total = add(observer, 0);
    if (total == NULL || total->value_count == COMPARE_VALUES_MAX)
        return total != NULL;
    total->value_count++;
    pack_compare_labels(observer, false, field, value);
    row = add(observer, 0);
    if (row != NULL)
        row->total = total;
    return row != NULL;
}

static void compare(struct observer *observer, const struct tide_span *span, uint32_t index)
{
    static const enum tide_traceql_source intrinsics[] = {
        TIDE_TRACEQL_SPAN_NAME,       TIDE_TRACEQL_SPAN_KIND,
        TIDE_TRACEQL_SPAN_STATUS,     TIDE_TRACEQL_SPAN_STATUS_MESSAGE,
        TIDE_TRACEQL_TRACE_ROOT_NAME, TIDE_TRACEQL_TRACE_ROOT_SERVICE,
        TIDE_TRACEQL_EVENT_NAME};
    const struct tide_traceql_node *metric = observer->metric;
    struct tide_traceql_evaluator *evaluator = observer->worker->evaluator;

    observer->is_selected = (metric->end_ns == 0 || (span->start_ns > metric->start_ns &&
                                                     span->start_ns <= metric->end_ns)) &&
                            tide_traceql_matches(evaluator, metric->right, index);
    for (size_t i = 0; i < sizeof(intrinsics) / sizeof(intrinsics[0]); i++)
        tide_traceql_field_values(evaluator, &(struct tide_traceql_field){.source = intrinsics[i]},
                                  index, compare_field, observer);
    tide_traceql_attributes(evaluator, ~0u, index, compare_field, observer);
}

static enum tide_err take_trace(void *context, struct tide__traces_worker *worker,
                                const struct tide_trace *trace)
{
    const struct tide__traces_job *job = context;
    struct observer *observer = worker->state;

    for (const struct tide_traceql_set *set =
             tide_traceql_evaluate(worker->evaluator, observer->metric->left);
         set != NULL; set = set->next)
        for (size_t i = 0; i < set->count && observer->err == TIDE_OK; i++) {
            const struct tide_span *span = &trace->spans[set->spans[i]];

            if (!tide__starts_in(span, &job->select))
                continue;
            observer->step = tide__step_of(job->request, span->start_ns);
            observer->count =
                job->request->extrapolates ? tide_span_adjusted_count(span->trace_state) : 1;
            if (observer->metric->function == TIDE_TRACEQL_COMPARE)
                compare(observer, span, set->spans[i]);
            else
                observe(observer, trace, set->spans[i]);
        }
    return observer->err;
}

/* ---- Records ---- */

static void put_double(struct tide_buf *out, double value)
{
    uint64_t bits;

    memcpy(&bits, &value, sizeof(bits));
    tide_buf_u64(out, bits);
}

static double get_double(struct tide_reader *in)
{
    const uint64_t bits = tide_get_u64(in);
    double value;

    memcpy(&value, &bits, sizeof(value));
    return value;
}

static bool has_values(enum tide_traceql_function function)
{
    return function >= TIDE_TRACEQL_MIN && function <= TIDE_TRACEQL_AVG;
}

static enum tide_err send_rows(const struct tide__traces_rows *rows, struct tide_buf *record,
                               struct tide_record_sink sink)
{
    const size_t step_count = tide__step_count(rows->request);
    enum tide_err err = TIDE_OK;

    tide_buf_reset(record);
    for (const struct tide__traces_row *row = tide_map_first(rows->table);
         row != NULL && err == TIDE_OK; row = tide_map_next(row)) {
        tide_buf_byte(record, TIDE__RECORD_ROW);
        tide_buf_bytes(record, row->node.key);
        for (size_t step = 0; step < step_count; step++) {
            if (row->cells[step].count == 0)
                continue;
            tide_buf_uvarint(record, step);
            tide_buf_uvarint(record, row->cells[step].count);
            if (has_values(rows->function))
                put_double(record, row->cells[step].value);
        }
        err = tide_record_send(sink, record);
    }
    for (size_t i = 0; i < rows->request->limit && err == TIDE_OK; i++) {
        const struct tide__traces_slot *slot = &rows->slots[i];

        if (slot->row == NULL)
            continue;
        tide_buf_byte(record, TIDE__RECORD_EXEMPLAR);
        tide_buf_bytes(record, slot->row->node.key);
        tide__buf_trace_id(record, slot->trace_id);
        tide_buf_u64(record, slot->span_id);
        tide_buf_uvarint(record, (uint64_t)slot->start_ns);
        put_double(record, slot->value);
        err = tide_record_send(sink, record);
    }
    return err;
}

enum tide_err tide__traces_job_metric(struct tide__traces_job *job)
{
    enum tide_err err = tide__traces_job_parse(job);
    const struct tide_traceql_node *metric =
        err == TIDE_OK ? job->query.metrics[job->request->metric_index] : NULL;

    for (unsigned i = 0; metric != NULL && i < job->threads; i++) {
        struct tide__traces_worker *worker = &job->workers[i];
        struct observer *observer =
            tide_query_memory_array(&worker->memory, 1, sizeof(*observer), &err);
        struct tide__traces_slot *slots =
            tide_query_memory_array(&worker->memory, job->request->limit, sizeof(*slots), &err);

        if (err != TIDE_OK)
            return err;
        *observer = (struct observer){.metric = metric,
                                      .worker = worker,
                                      .rows = {job->request, metric->function, &worker->memory,
                                               &worker->table, &worker->diag, slots}};
        worker->state = observer;
    }
    if (err == TIDE_OK)
        err = tide__traces_scan(
            job, (struct tide__traces_consumer){
                     .take = take_trace,
                     .context = job,
                     .query = metric,
                     .columns = job->request->extrapolates ? TIDE_SPAN_COLUMN_REST : 0u});
    for (unsigned i = 0; err == TIDE_OK && i < job->threads; i++)
        err = send_rows(&((struct observer *)job->workers[i].state)->rows,
                        &job->workers[i].buffers[0], job->shared->sink);
    return err;
}

static bool ends_with_bucket(struct tide_slice labels)
{
    const size_t len = labels.len - TIDE__BUCKET_BYTES;

    return labels.len >= TIDE__BUCKET_BYTES &&
           tide_slice_starts((struct tide_slice){labels.ptr + len, TIDE__BUCKET_BYTES},
                             TIDE_SLICE(TIDE__BUCKET_PREFIX)) &&
           tide_attributes_are_valid((struct tide_slice){labels.ptr, len});
}

static enum tide_err take_exemplar(const struct tide__traces_rows *rows,
                                   const struct tide__traces_row *row, struct tide_reader *in)
{
    struct tide__traces_slot slot = {.row = row, .trace_id = tide__get_trace_id(in)};

    slot.span_id = tide_get_u64(in);
    slot.start_ns = tide__get_ns(in);
    slot.value = get_double(in);
    if (tide_get_end(in) != TIDE_OK || rows->request->limit == 0 ||
        rows->function == TIDE_TRACEQL_COMPARE || slot.start_ns < rows->request->start_ns ||
        slot.start_ns >= rows->request->end_ns)
        return TIDE_ERR_CORRUPT;
    offer_exemplar(rows, slot);
    return TIDE_OK;
}

enum tide_err tide__traces_rows_take(void *context, struct tide_slice record)
{
    const struct tide__traces_rows *rows = context;
    struct tide_reader in = tide_reader(record);
    const uint8_t kind = tide_get_byte(&in);
    const struct tide_slice labels = tide__get_attributes(&in);
    struct tide__traces_row *row;
    enum tide_err err;

    if (in.failed || (kind != TIDE__RECORD_ROW && kind != TIDE__RECORD_EXEMPLAR) ||
        (has_buckets(rows->function) && !ends_with_bucket(labels)))
        return TIDE_ERR_CORRUPT;
    row = row_of(rows, labels, &err);
    if (row == NULL)
        return err;
    if (kind == TIDE__RECORD_EXEMPLAR)
        return take_exemplar(rows, row, &in);
    while (in.rest.len > 0) {
        const size_t step = (size_t)tide_get_uvarint_max(&in, tide__step_count(rows->request) - 1);
        struct tide__traces_cell cell = {.count = tide_get_uvarint(&in)};

        if (has_values(rows->function))
            cell.value = get_double(&in);
        merge(rows, row, step, cell);
    }
    return tide_get_ok(&in);
}
