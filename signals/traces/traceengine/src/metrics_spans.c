/* Adds the spans of a scan to rows. Packing labels and searching them costs more than decoding a
 * span, so the group of a span is cached by the addresses of its fields. In a batch, it is found
 * once for each class. */
#include "metrics_private.h"

#define GROUP_SLOT_BITS 12u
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
    uint64_t attributes, resource, name; /* Addresses, or the fingerprint of the resource. */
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

/* What a span adds to the rows, apart from its times. The spans of a class share it. */
struct observation {
    struct tide__traces_row *row; /* NULL if it depends on the duration. */
    const struct group *group;    /* NULL: the span does not count. */
    uint64_t count;               /* As in a cell. 0 for a class without spans. */
    double value;                 /* The argument has this value, unless it is the duration. */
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
    /* The bounds of buckets have these mantissas, ascending from 0. */
    uint64_t mantissas[RESOLUTION_MAX];
    bool is_of_durations;
    uint32_t epoch;
    enum tide_err err;
};

static inline bool interval_has(const struct intervals *intervals, int64_t offset_ns)
{
    return (uint64_t)(offset_ns - intervals->start_ns) < (uint64_t)intervals->length_ns;
}

static inline size_t interval_of(struct intervals *intervals, int64_t offset_ns)
{
    if (!interval_has(intervals, offset_ns)) {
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

static inline bool slot_has(const struct group_slot *slot, struct group_key key,
                            uint64_t generation)
{
    return slot->generation == generation && slot->key.attributes == key.attributes &&
           slot->key.resource == key.resource && slot->key.name == key.name &&
           slot->key.rest == key.rest;
}

static struct group *group_of(struct observer *o, const struct tide_span *span, uint32_t index)
{
    const struct group_key *mask = &o->key_mask;
    const uint64_t fingerprint = mask->resource != 0 ? span->resource->fingerprint : 0;
    const struct group_key key = {
        (uintptr_t)span->attributes.ptr & mask->attributes,
        fingerprint != 0 ? fingerprint : (uintptr_t)span->resource & mask->resource,
        (uintptr_t)span->name.ptr & mask->name,
        ((uint64_t)span->attributes.len << 40 | (uint64_t)span->name.len << 16 |
         (uint64_t)span->kind << 8 | span->status) &
            mask->rest};
    /* A key without addresses holds in all epochs. */
    const uint64_t generation =
        fingerprint != 0 && (key.attributes | key.name) == 0 ? UINT64_MAX : o->generation;
    struct group_slot *pair;

    if (o->group_slots == NULL)
        return group_find(o, index);
    pair = &o->group_slots[2 * tide__cache_slot(key.attributes + 31 * key.resource +
                                                    1023 * key.name + key.rest,
                                                GROUP_SLOT_BITS - 1)];
    for (size_t i = 0; i < 2; i++)
        if (slot_has(&pair[i], key, generation))
            return pair[i].group;
    pair[1] = pair[0];
    pair[0] = (struct group_slot){key, group_find(o, index), generation};
    return pair[0].group;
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
static inline uint64_t bucket_key(const struct observer *o, struct tide_traceql_value value)
{
    const uint64_t bits =
        bits_of(value.type == TIDE_TRACEQL_FLOAT ? value.number : (double)value.integer);
    const uint64_t mantissa = bits & MANTISSA_MASK;
    size_t below = 0;

    if (mantissa == 0 || mantissa == bits) /* A power of two, or subnormal. */
        return bits;
    for (size_t half = (size_t)tide__bucket_resolution(&o->rows) / 2; half > 0; half /= 2)
        below += half * (o->mantissas[below + half] < mantissa);
    return bits - mantissa + 1 + below;
}

static struct tide__traces_row *bucket_find(struct observer *o, const struct group *group,
                                            double bound)
{
    struct tide_buf *labels = &o->worker->buffers[0];

    if (o->err != TIDE_OK)
        return NULL;
    tide_buf_reset(labels);
    tide_buf_slice(labels, group->node.key);
    tide_buf_bytes(labels, TIDE_SLICE("__bucket"));
    tide_traceql_value_pack(labels, tide_traceql_float(bound));
    o->err = tide_buf_ok(labels);
    return labels->failed ? NULL : tide__traces_row_of(&o->rows, tide_buf_view(labels), &o->err);
}

static inline __attribute__((always_inline)) struct tide__traces_row *
bucket_row(struct observer *o, const struct group *group, struct tide_traceql_value value)
{
    const uint64_t bucket = bucket_key(o, value);
    const size_t index =
        (bucket >> MANTISSA_BITS) * (size_t)tide__bucket_resolution(&o->rows) + bucket;
    struct bucket_slot *slot =
        &o->bucket_slots[(tide__cache_slot((uintptr_t)group, BUCKET_SLOT_BITS) + index) %
                         (1u << BUCKET_SLOT_BITS)];

    if (slot->group != group || slot->bucket != bucket)
        *slot = (struct bucket_slot){
            group, bucket,
            bucket_find(o, group, bucket_of(value, tide__bucket_resolution(&o->rows)))};
    return slot->row;
}

/* ---- Spans ---- */

static uint64_t count_of(const struct observer *o, const struct tide_span *span)
{
    return o->rows.request->extrapolates ? tide_span_adjusted_count(span->trace_state) : 1;
}

/* Evaluates a span of the evaluator. */
static inline void observe(struct observer *o, const struct tide_span *span, uint32_t index,
                           struct observation *out)
{
    struct tide_traceql_value argument = {0};
    struct group *group;

    *out = (struct observation){.count = count_of(o, span)};
    if (o->metric->right != NULL && !o->is_of_durations) {
        argument = tide_traceql_field_value(o->worker->evaluator, &o->metric->right->field, index);
        out->value = tide_traceql_value_sample(argument);
    }
    if (isnan(out->value) || (group = group_of(o, span, index)) == NULL)
        return;
    if (o->bucket_slots == NULL && group->row == NULL)
        group->row = tide__traces_row_of(&o->rows, group->node.key, &o->err);
    out->row =
        o->bucket_slots == NULL || o->is_of_durations ? group->row : bucket_row(o, group, argument);
    out->group = o->err == TIDE_OK ? group : NULL;
}

/* Also returns NULL if the span does not count. */
static inline __attribute__((always_inline)) struct tide__traces_row *
row_of(struct observer *o, const struct observation *seen, int64_t duration_ns)
{
    return seen->row != NULL || seen->group == NULL
               ? seen->row
               : bucket_row(o, seen->group,
                            tide_traceql_integer(TIDE_TRACEQL_DURATION, duration_ns));
}

static inline double value_of(const struct observer *o, const struct observation *seen,
                              int64_t duration_ns)
{
    return o->is_of_durations ? tide_units_seconds(duration_ns) : seen->value;
}

static inline void cell_add(struct observer *o, struct tide__traces_row *row, size_t step,
                            const struct observation *seen, int64_t duration_ns)
{
    const bool is_sum =
        o->rows.function == TIDE_TRACEQL_SUM || o->rows.function == TIDE_TRACEQL_AVG;
    const double weight = is_sum ? tide__count_of(o->rows.request, seen->count) : 1;

    tide__row_merge(
        &o->rows, row, step,
        (struct tide__traces_cell){seen->count, value_of(o, seen, duration_ns) * weight});
}

static inline void exemplar_offer(struct observer *o, const struct observation *seen,
                                  struct tide_trace_id trace_id, int64_t start_ns,
                                  int64_t duration_ns)
{
    const struct tide__traces_row *row = row_of(o, seen, duration_ns);

    if (row != NULL)
        tide__slot_offer(
            &o->rows.slots[interval_of(&o->slots, start_ns - o->rows.request->start_ns)],
            (struct tide__traces_slot){.row = row,
                                       .trace_id = trace_id,
                                       .start_ns = start_ns,
                                       .value = value_of(o, seen, duration_ns)});
}

static void span_add(struct observer *o, const struct tide_trace *trace, uint32_t index,
                     size_t step)
{
    const struct tide_span *span = &trace->spans[index];
    struct observation seen;

    observe(o, span, index, &seen);
    seen.row = row_of(o, &seen, span->duration_ns);
    if (seen.row == NULL)
        return;
    cell_add(o, seen.row, step, &seen, span->duration_ns);
    if (o->rows.request->limit > 0)
        exemplar_offer(o, &seen, trace->id, span->start_ns, span->duration_ns);
}

static void epoch_enter(struct observer *o, uint32_t epoch)
{
    o->generation += epoch == 0 || epoch != o->epoch;
    o->epoch = epoch;
}

static enum tide_err take_trace(void *context, struct tide__traces_worker *worker,
                                const struct tide_trace *trace)
{
    const struct tide__traces_job *job = context;
    struct observer *o = worker->state;

    epoch_enter(o, trace->epoch);
    if (o->comparison != NULL && o->err == TIDE_OK)
        o->err = tide__comparison_load(o->comparison, trace, o->generation);
    for (const struct tide_traceql_set *set =
             tide_traceql_evaluate(worker->evaluator, o->metric->left);
         set != NULL; set = set->next)
        for (size_t i = 0; i < set->count && o->err == TIDE_OK; i++) {
            const struct tide_span *span = &trace->spans[set->spans[i]];
            size_t step;

            if (!tide__starts_in(span, &job->select))
                continue;
            step = interval_of(&o->steps, span->start_ns - job->request->start_ns);
            if (o->comparison != NULL)
                o->err =
                    tide__comparison_add(o->comparison, set->spans[i], step, count_of(o, span));
            else
                span_add(o, trace, set->spans[i], step);
        }
    return o->err;
}

/* ---- Batches ---- */

/* Returns whether a function can take batches, and gets the parts that it needs. */
static bool metric_parts(const struct observer *o, unsigned *parts)
{
    const struct tide_traceql_node *metric = o->metric;

    *parts = o->is_of_durations ? TIDE_BATCH_DURATIONS : 0u;
    for (size_t i = 0; i < metric->field_count; i++)
        if (!tide__batch_add_field(&metric->fields[i], parts))
            return false;
    return o->comparison == NULL && metric->left->op == TIDE_TRACEQL_FILTER &&
           tide__batch_add_expression(metric->left, parts) &&
           (o->is_of_durations || tide__batch_add_expression(metric->right, parts));
}

/* Evaluates only the classes with a span in the range, because that adds their rows. */
static void classes_observe(struct observer *o, const struct tide_span_batch *batch,
                            const struct tide_traces_select *select, struct observation *classes)
{
    const struct tide_trace *all = &batch->representatives;

    for (uint32_t i = 0; i < all->span_count; i++)
        __builtin_prefetch(&all->spans[i].resource->fingerprint);
    for (size_t i = 0; i < batch->trace_count; i++) {
        const struct tide_batch_trace trace = tide__batch_clip(batch, i, select);

        for (size_t row = trace.first_row; row < trace.end_row; row++)
            classes[batch->classes[row]].count = 1;
    }
    for (uint32_t i = 0; i < all->span_count && o->err == TIDE_OK; i++)
        if (classes[i].count > 0 && tide_traceql_matches(o->worker->evaluator, o->metric->left, i))
            observe(o, &all->spans[i], i, &classes[i]);
    /* The spans of a chunk are close in time, so most of a class are in one cell. */
    for (uint32_t i = 0; i < all->span_count; i++)
        if (classes[i].row != NULL && tide__starts_in(&all->spans[i], select))
            __builtin_prefetch(&classes[i].row->cells[interval_of(
                &o->steps, all->spans[i].start_ns - o->rows.request->start_ns)]);
}

static bool is_current(const struct observer *o, int64_t offset_ns)
{
    return interval_has(&o->steps, offset_ns) && interval_has(&o->slots, offset_ns);
}

/* Adds spans of the current step and slot. The loops are short, so that the processor overlaps
 * their loads from memory. */
static void run_add(struct observer *o, const struct tide_span_batch *batch,
                    const struct observation *classes, struct tide_batch_trace run)
{
    const struct tide__traces_slot *slots = o->rows.slots;
    const size_t step = o->steps.index;
    const bool only_counts = !tide__has_values(o->rows.function);

    for (size_t i = run.first_row; i < run.end_row; i++) {
        const struct observation *seen = &classes[batch->classes[i]];
        const int64_t duration_ns = batch->durations_ns != NULL ? batch->durations_ns[i] : 0;
        struct tide__traces_row *row = row_of(o, seen, duration_ns);

        if (row != NULL && only_counts)
            row->cells[step].count += seen->count;
        else if (row != NULL)
            cell_add(o, row, step, seen, duration_ns);
    }
    if (o->rows.request->limit == 0 ||
        (slots[o->slots.index].row != NULL &&
         slots[o->slots.index].hash < tide__exemplar_hash_min(run.id)))
        return;
    for (size_t i = run.first_row; i < run.end_row; i++)
        exemplar_offer(o, &classes[batch->classes[i]], run.id, batch->starts_ns[i],
                       batch->durations_ns != NULL ? batch->durations_ns[i] : 0);
}

static enum tide_err take_batch(void *context, struct tide__traces_worker *worker,
                                const struct tide_span_batch *batch)
{
    const struct tide__traces_job *job = context;
    const int64_t from_ns = job->request->start_ns, *starts_ns = batch->starts_ns;
    struct observer *o = worker->state;
    struct observation *classes = tide_traceql_scratch(
        worker->evaluator, batch->representatives.span_count, sizeof(*classes));

    if (classes == NULL)
        return tide_traceql_evaluator_error(worker->evaluator);
    epoch_enter(o, batch->representatives.epoch);
    classes_observe(o, batch, &job->select, classes);
    for (size_t i = 0; i < batch->trace_count && o->err == TIDE_OK; i++) {
        struct tide_batch_trace run = tide__batch_clip(batch, i, &job->select);

        for (const uint32_t end = run.end_row; run.first_row < end; run.first_row = run.end_row) {
            (void)interval_of(&o->steps, starts_ns[run.first_row] - from_ns);
            (void)interval_of(&o->slots, starts_ns[run.first_row] - from_ns);
            run.end_row = is_current(o, starts_ns[end - 1] - from_ns) ? end : run.first_row + 1;
            run_add(o, batch, classes, run);
        }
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
        .is_of_durations =
            metric->right != NULL && metric->right->field.source == TIDE_TRACEQL_SPAN_DURATION,
        .steps.length_ns = request->step_ns,
        .slots.length_ns = request->limit > 0 ? tide__slot_ns(request) : INT64_MAX};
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
    struct tide__traces_consumer consumer = {
        .take = take_trace,
        .context = job,
        .query = metric,
        .columns = job->request->extrapolates ? TIDE_SPAN_COLUMN_REST : 0u};

    for (unsigned i = 0; err == TIDE_OK && i < job->threads; i++)
        err = observer_new(job->request, metric, &job->workers[i]);
    if (err == TIDE_OK && metric_parts(job->workers[0].state, &consumer.batch_parts))
        consumer.take_batch = take_batch;
    if (err == TIDE_OK)
        err = tide__traces_scan(job, consumer);
    for (unsigned i = 0; i < job->threads && job->workers[i].state != NULL; i++) {
        struct observer *o = job->workers[i].state;

        tide_map_clear(&o->groups, NULL);
        err = tide__comparison_end(o->comparison, err, &job->is_partial);
        if (err == TIDE_OK)
            err = tide__traces_rows_send(&o->rows, &job->workers[i].buffers[0], job->shared->sink);
    }
    return err;
}
