/* Adds the spans of a scan to rows. Packing labels and searching them costs more than decoding a
 * span, so the group of a span is cached by the addresses of its fields. */
#include "metrics_private.h"

#define GROUP_SLOT_BITS 11u
#define BUCKET_SLOT_BITS 13u
#define RESOLUTION_MAX 8
#define MANTISSA_BITS 52u
#define MANTISSA_MASK ((UINT64_C(1) << MANTISSA_BITS) - 1)

/* The spans with the same values in the fields of by(). */
struct group {
    struct tide_map_node node;    /* Its key is its labels. */
    struct tide__traces_row *row; /* For functions without buckets. NULL until it is needed. */
};

/* What decides the group of a span within an epoch. What by() does not read is 0. */
struct group_key {
    uint64_t attributes, resource, name; /* Addresses. */
    uint64_t rest;                       /* Lengths, kind and status. */
};

struct group_slot {
    struct group_key key;
    struct group *group;
    uint64_t generation;
};

struct bucket_slot {
    const struct group *group;
    uint64_t bucket;
    struct tide__traces_row *row;
};

/* Divides the range into intervals. It keeps the last one, because a division is slow. */
struct intervals {
    int64_t length_ns, start_ns; /* The start counts from that of the range. */
    size_t index;
};

struct observer {
    const struct tide_traceql_node *metric;
    struct tide__traces_worker *worker;
    struct tide__traces_rows rows;
    struct tide__comparison *comparison; /* NULL for other functions. */
    struct intervals steps, slots;
    struct tide_map groups;
    struct group_slot *group_slots; /* NULL: a key does not have all that by() reads. */
    struct group_key key_mask;
    uint64_t generation; /* Counts the changes of the epoch. */
    struct bucket_slot *bucket_slots;
    uint64_t mantissas[RESOLUTION_MAX]; /* Of the bounds of buckets, ascending from 0. */
    uint32_t epoch;
    enum tide_err err;
};

static inline size_t interval_of(struct intervals *intervals, int64_t offset_ns)
{
    if ((uint64_t)(offset_ns - intervals->start_ns) >= (uint64_t)intervals->length_ns) {
        intervals->index = (size_t)(offset_ns / intervals->length_ns);
        intervals->start_ns = (int64_t)intervals->index * intervals->length_ns;
    }
    return intervals->index;
}

/* ---- Groups ---- */

/* Adds what a field depends on to a mask. Returns false if a key does not have that. */
static bool key_mask_add(struct group_key *mask, enum tide_traceql_source source)
{
    switch (source) {
    case TIDE_TRACEQL_UNSCOPED:
        return key_mask_add(mask, TIDE_TRACEQL_SPAN) && key_mask_add(mask, TIDE_TRACEQL_RESOURCE);
    case TIDE_TRACEQL_SPAN:
        mask->attributes = UINT64_MAX;
        mask->rest |= UINT64_C(0xffffff) << 40;
        return true;
    case TIDE_TRACEQL_RESOURCE:
        mask->resource = UINT64_MAX;
        return true;
    case TIDE_TRACEQL_SPAN_NAME:
        mask->name = UINT64_MAX;
        mask->rest |= UINT64_C(0xffffff) << 16;
        return true;
    case TIDE_TRACEQL_SPAN_KIND:
    case TIDE_TRACEQL_SPAN_STATUS:
        mask->rest |= 0xffff;
        return true;
    default:
        return false;
    }
}

/* This and the following functions return NULL, and set o->err, on a failure. */
static struct group *group_find(struct observer *o, uint32_t index)
{
    const struct tide_traceql_node *metric = o->metric;
    struct tide_buf *labels = &o->worker->buffers[0];

    tide_buf_reset(labels);
    for (size_t i = 0; i < metric->field_count; i++) {
        const struct tide_traceql_value key =
            tide_traceql_field_value(o->worker->evaluator, &metric->fields[i], index);

        if (key.type != TIDE_TRACEQL_NIL)
            tide__traces_pack_label(labels, &metric->fields[i], key);
    }
    if (metric->field_count > 0 && labels->len == 0) /* As in Tempo, a group has a label. */
        tide__traces_pack_label(labels, &metric->fields[0], (struct tide_traceql_value){0});
    o->err = tide_buf_ok(labels);
    if (o->err == TIDE_OK && labels->len > TIDE__LONG_LABELS_BYTES)
        o->err = tide_query_check(o->worker->memory.limits);
    return o->err != TIDE_OK
               ? NULL
               : tide_query_memory_entry(&o->worker->memory, &o->groups, tide_buf_view(labels),
                                         sizeof(struct group), &o->err);
}

static struct group *group_of(struct observer *o, const struct tide_span *span, uint32_t index)
{
    const struct group_key *mask = &o->key_mask;
    const struct group_key key = {
        (uintptr_t)span->attributes.ptr & mask->attributes,
        (uintptr_t)span->resource & mask->resource, (uintptr_t)span->name.ptr & mask->name,
        ((uint64_t)span->attributes.len << 40 | (uint64_t)span->name.len << 16 |
         (uint64_t)span->kind << 8 | span->status) &
            mask->rest};
    struct group_slot *slot;

    if (o->group_slots == NULL)
        return group_find(o, index);
    slot = &o->group_slots[tide__cache_slot(
        key.attributes + 31 * key.resource + 1023 * key.name + key.rest, GROUP_SLOT_BITS)];
    if (slot->generation != o->generation || slot->key.attributes != key.attributes ||
        slot->key.resource != key.resource || slot->key.name != key.name ||
        slot->key.rest != key.rest)
        *slot = (struct group_slot){key, group_find(o, index), o->generation};
    return slot->group;
}

/* ---- Buckets ---- */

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

static uint64_t bits_of(double number)
{
    uint64_t bits;

    memcpy(&bits, &number, sizeof(bits));
    return bits;
}

static void mantissas_init(struct observer *o)
{
    double bound = 1;

    for (size_t i = 1; i < RESOLUTION_MAX; i++) {
        bound =
            bucket_of(tide_traceql_float(nextafter(bound, 2)), tide__bucket_resolution(&o->rows));
        o->mantissas[i] = bound < 2 ? bits_of(bound) & MANTISSA_MASK : MANTISSA_MASK;
    }
}

/* Returns a number that only values of the same bucket share. The values of one field are all
 * durations, or none is. */
static uint64_t bucket_key(const struct observer *o, struct tide_traceql_value value)
{
    const uint64_t bits =
        bits_of(value.type == TIDE_TRACEQL_FLOAT ? value.number : (double)value.integer);
    const uint64_t mantissa = bits & MANTISSA_MASK;
    size_t below = 0;

    if (mantissa == 0 || mantissa == bits) /* A power of two, or subnormal. */
        return bits;
    for (size_t half = RESOLUTION_MAX / 2; half > 0; half /= 2)
        below += half * (o->mantissas[below + half] < mantissa);
    return bits - mantissa + 1 + below;
}

static struct tide__traces_row *bucket_row(struct observer *o, const struct group *group,
                                           struct tide_traceql_value value)
{
    const uint64_t bucket = bucket_key(o, value);
    struct bucket_slot *slot =
        &o->bucket_slots[(tide__cache_slot((uintptr_t)group, BUCKET_SLOT_BITS) +
                          (bucket >> MANTISSA_BITS) * RESOLUTION_MAX + bucket) %
                         (1u << BUCKET_SLOT_BITS)];
    struct tide_buf *labels = &o->worker->buffers[0];

    if (slot->group == group && slot->bucket == bucket)
        return slot->row;
    tide_buf_reset(labels);
    tide_buf_slice(labels, group->node.key);
    tide_buf_bytes(labels, TIDE_SLICE("__bucket"));
    tide_traceql_value_pack(
        labels, tide_traceql_float(bucket_of(value, tide__bucket_resolution(&o->rows))));
    o->err = tide_buf_ok(labels);
    *slot = (struct bucket_slot){
        group, bucket,
        labels->failed ? NULL : tide__traces_row_of(&o->rows, tide_buf_view(labels), &o->err)};
    return slot->row;
}

/* ---- Spans ---- */

static void observe(struct observer *o, const struct tide_trace *trace, uint32_t index, size_t step,
                    uint64_t count)
{
    const struct tide__traces_request *request = o->rows.request;
    const struct tide_traceql_node *field = o->metric->right;
    const struct tide_span *span = &trace->spans[index];
    struct tide_traceql_value argument =
        tide_traceql_integer(TIDE_TRACEQL_DURATION, span->duration_ns);
    struct tide__traces_row *row;
    struct group *group;
    double value = 0, weight = 1;

    if (field != NULL && field->field.source != TIDE_TRACEQL_SPAN_DURATION) {
        argument = tide_traceql_field_value(o->worker->evaluator, &field->field, index);
        value = tide_traceql_value_sample(argument);
    } else if (field != NULL) {
        value = tide_units_seconds(span->duration_ns);
    }
    if (isnan(value) || (group = group_of(o, span, index)) == NULL)
        return;
    if (o->bucket_slots == NULL && group->row == NULL)
        group->row = tide__traces_row_of(&o->rows, group->node.key, &o->err);
    row = o->bucket_slots == NULL ? group->row : bucket_row(o, group, argument);
    if (row == NULL)
        return;
    if (o->rows.function == TIDE_TRACEQL_SUM || o->rows.function == TIDE_TRACEQL_AVG)
        weight = tide__count_of(request, count);
    tide__row_merge(&o->rows, row, step, (struct tide__traces_cell){count, value * weight});
    if (request->limit > 0)
        tide__slot_offer(&o->rows.slots[interval_of(&o->slots, span->start_ns - request->start_ns)],
                         (struct tide__traces_slot){.row = row,
                                                    .trace_id = trace->id,
                                                    .span_id = span->id,
                                                    .start_ns = span->start_ns,
                                                    .value = value});
}

static enum tide_err take_trace(void *context, struct tide__traces_worker *worker,
                                const struct tide_trace *trace)
{
    const struct tide__traces_job *job = context;
    struct observer *o = worker->state;

    o->generation += trace->epoch == 0 || trace->epoch != o->epoch;
    o->epoch = trace->epoch;
    if (o->comparison != NULL && o->err == TIDE_OK)
        o->err = tide__comparison_load(o->comparison, trace, o->generation);
    for (const struct tide_traceql_set *set =
             tide_traceql_evaluate(worker->evaluator, o->metric->left);
         set != NULL; set = set->next)
        for (size_t i = 0; i < set->count && o->err == TIDE_OK; i++) {
            const struct tide_span *span = &trace->spans[set->spans[i]];
            uint64_t count;
            size_t step;

            if (!tide__starts_in(span, &job->select))
                continue;
            step = interval_of(&o->steps, span->start_ns - job->request->start_ns);
            count = job->request->extrapolates ? tide_span_adjusted_count(span->trace_state) : 1;
            if (o->comparison != NULL)
                o->err = tide__comparison_add(o->comparison, set->spans[i], step, count);
            else
                observe(o, trace, set->spans[i], step, count);
        }
    return o->err;
}

/* ---- The job ---- */

static enum tide_err observer_new(const struct tide__traces_request *request,
                                  const struct tide_traceql_node *metric,
                                  struct tide__traces_worker *worker)
{
    struct tide_query_memory *memory = &worker->memory;
    enum tide_err err = TIDE_OK;
    struct tide__traces_slot *slots =
        tide_query_memory_array(memory, request->limit, sizeof(*slots), &err);
    struct observer *o = worker->state = tide_query_memory_array(memory, 1, sizeof(*o), &err);
    bool has_key = true;

    if (o == NULL)
        return err;
    *o = (struct observer){
        .metric = metric,
        .worker = worker,
        .rows = {request, metric->function, memory, &worker->table, &worker->diag, slots},
        .steps.length_ns = request->step_ns,
        .slots.length_ns = request->limit > 0 ? tide__slot_ns(request) : 1};
    for (size_t i = 0; i < metric->field_count; i++)
        has_key &= key_mask_add(&o->key_mask, metric->fields[i].source);
    if (metric->function == TIDE_TRACEQL_COMPARE)
        o->comparison = tide__comparison_new(metric, worker, &o->rows, &err);
    else if (has_key)
        o->group_slots =
            tide_query_memory_calloc(memory, 1u << GROUP_SLOT_BITS, sizeof(*o->group_slots), &err);
    if (tide__has_buckets(metric->function)) {
        o->bucket_slots = tide_query_memory_calloc(memory, 1u << BUCKET_SLOT_BITS,
                                                   sizeof(*o->bucket_slots), &err);
        mantissas_init(o);
    }
    return err;
}

enum tide_err tide__traces_job_metric(struct tide__traces_job *job)
{
    enum tide_err err = tide__traces_job_parse(job);
    const struct tide_traceql_node *metric =
        err == TIDE_OK ? job->query.metrics[job->request->metric_index] : NULL;

    for (unsigned i = 0; err == TIDE_OK && i < job->threads; i++)
        err = observer_new(job->request, metric, &job->workers[i]);
    if (err == TIDE_OK)
        err = tide__traces_scan(
            job, (struct tide__traces_consumer){
                     .take = take_trace,
                     .context = job,
                     .query = metric,
                     .columns = job->request->extrapolates ? TIDE_SPAN_COLUMN_REST : 0u});
    for (unsigned i = 0; i < job->threads && job->workers[i].state != NULL; i++) {
        struct observer *o = job->workers[i].state;

        tide_map_clear(&o->groups, NULL);
        err = tide__comparison_end(o->comparison, err);
        if (err == TIDE_OK)
            err = tide__traces_rows_send(&o->rows, &job->workers[i].buffers[0], job->shared->sink);
    }
    return err;
}
