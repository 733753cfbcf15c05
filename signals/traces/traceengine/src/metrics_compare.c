/* compare() counts every field of every span. Labels are packed only for a new value. The entries
 * of a chunk's dictionaries and the attributes of a resource are counted once for all their spans
 * in a step. */
#include "metrics_private.h"

#include "tide/base/mem.h"

/* compare() counts at most this many values of an attribute in each thread. Attributes with more
 * are mostly ids, but a frequent value may come late, so the result is partial then. */
#define COMPARE_VALUES_MAX 2000u
/* Likewise for the attributes of each scope and side, whose keys may have ids in them. */
#define COMPARE_FIELDS_MAX 2000u
/* The most memory of the resources whose spans are not in the rows yet. */
#define PENDING_BYTES_MAX ((size_t)4 << 20)
#define SLOT_BITS 13u
/* About as many loads from memory as a processor has under way at once. */
#define QUEUE_LENGTH 32u

/* A value is identified by its keyed hash. With so few values, a wrong count is less likely than
 * one in a million for a billion spans, and a search touches one line of the processor's cache. */
struct value {
    uint64_t hash;
    struct tide__traces_cell *cells; /* NULL: the entry is free. */
};

/* The values of one type that a field has in the baseline or in the selection. */
struct field {
    struct tide_map_node node; /* Its key is `variant`, followed by `key`. */
    struct tide_slice key;
    uint32_t variant;            /* Its source, the type, and whether it is of the selection. */
    struct field *successors[2]; /* The fields that came after it last, the latest first. */
    struct tide__traces_row *total;
    struct value *values; /* A hash table that is at most half full. */
    uint32_t value_count, capacity;
};

struct pending_resource {
    struct tide_map_node node; /* Its key is its attributes. */
    size_t step;
    uint64_t counts[2]; /* The baseline and the selection each have a count. */
};

/* The spans with a text of trace->coded that are not in the rows yet. */
struct tally {
    uint64_t counts[2]; /* The baseline and the selection each have a count. */
    uint32_t step;
    uint32_t end; /* The copy of its text ends here. It follows that of the previous tally. */
};

/* The cells of a value and of its total. */
struct target {
    struct tide__traces_cell *value, *total;
};

/* Caches what belongs to an intrinsic or to a resource, by its address or number. */
struct slot {
    uint64_t generation, address, rest;
    union {
        struct target target;
        struct pending_resource *resource;
    };
};

/* A count that waits while the processor loads the entry of its value, and then its cell. */
struct queued {
    struct field *field;
    struct tide_traceql_value value;
    uint64_t hash, count;
    size_t step;
};

struct tide__comparison {
    const struct tide_traceql_node *metric;
    struct tide__traces_worker *worker;
    const struct tide__traces_rows *rows;
    struct tide_map fields, pending;
    size_t pending_bytes;
    struct field first; /* It only has successors. */
    struct field *previous;
    struct tide__traces_cell *discarded; /* For what has no row. */
    const struct tide_trace *trace;
    struct tide_traceql_value root_name, root_service;
    struct target roots[2][2]; /* Theirs for each side; zeroed until they are needed. */
    struct queued queue[QUEUE_LENGTH];
    size_t queued_count;
    uint64_t generation, flush_count;
    struct slot *slots;
    struct tally *tallies;
    uint8_t *texts; /* Copied, because they are counted after their epoch. */
    size_t tally_count, tally_capacity, text_capacity;
    uint32_t field_counts[TIDE_TRACEQL_SOURCES][2];
    /* The spans that are being counted. */
    size_t step;
    uint64_t count;
    bool is_selected;
    bool is_partial; /* A field or a value was left out. */
    enum tide_err err;
};

struct tide__comparison *tide__comparison_new(const struct tide_traceql_node *metric,
                                              struct tide__traces_worker *worker,
                                              const struct tide__traces_rows *rows,
                                              enum tide_err *err)
{
    struct slot *slots =
        tide_query_memory_calloc(&worker->memory, 1u << SLOT_BITS, sizeof(*slots), err);
    struct tide__traces_cell *discarded = tide_query_memory_array(
        &worker->memory, tide__step_count(rows->request), sizeof(*discarded), err);
    struct tide__comparison *c = tide_query_memory_array(&worker->memory, 1, sizeof(*c), err);

    if (c != NULL)
        *c = (struct tide__comparison){.metric = metric,
                                       .worker = worker,
                                       .rows = rows,
                                       .previous = &c->first,
                                       .slots = slots,
                                       .discarded = discarded};
    return c;
}

/* ---- Fields. These functions return NULL, and set c->err, on a failure. ---- */

/* The value of a total is nil. */
static struct tide__traces_row *row_of(struct tide__comparison *c, const struct field *field,
                                       struct tide_traceql_value value)
{
    const struct tide_traceql_field name = {field->variant >> 16, field->key};
    const struct tide_slice types[2][2] = {
        {TIDE_SLICE("baseline"), TIDE_SLICE("baseline_total")},
        {TIDE_SLICE("selection"), TIDE_SLICE("selection_total")}};
    struct tide_buf *labels = &c->worker->buffers[0];

    tide_buf_reset(labels);
    tide_buf_bytes(labels, TIDE_SLICE("__meta_type"));
    tide_traceql_value_pack(
        labels, tide_traceql_string(types[field->variant & 1][value.type == TIDE_TRACEQL_NIL]));
    tide__traces_pack_label(labels, &name, value);
    c->err = tide_buf_ok(labels);
    return labels->failed ? NULL : tide__traces_row_of(c->rows, tide_buf_view(labels), &c->err);
}

/* Also returns NULL if there are too many fields. */
static struct field *field_find(struct tide__comparison *c, const struct tide_traceql_field *name,
                                uint32_t variant)
{
    struct tide_buf *key = &c->worker->buffers[0];
    uint32_t *count = &c->field_counts[name->source][c->is_selected];
    struct field *field;

    tide_buf_reset(key);
    tide_buf_u32(key, variant);
    tide_buf_slice(key, name->key);
    c->err = tide_buf_ok(key);
    if (key->failed)
        return NULL;
    field = *count == COMPARE_FIELDS_MAX
                ? tide_map_get(&c->fields, tide_buf_view(key))
                : tide_query_memory_entry(&c->worker->memory, &c->fields, tide_buf_view(key),
                                          sizeof(*field), &c->err);
    c->is_partial |= field == NULL;
    if (field == NULL || field->total != NULL)
        return field;
    ++*count;
    field->variant = variant;
    field->key = (struct tide_slice){field->node.key.ptr + sizeof(variant), name->key.len};
    field->total = row_of(c, field, (struct tide_traceql_value){0});
    return field->total == NULL ? NULL : field;
}

/* Instrumentation sets attributes in a fixed order, so a field is rarely searched. */
static inline struct field *field_of(struct tide__comparison *c,
                                     const struct tide_traceql_field *name,
                                     enum tide_traceql_type type)
{
    const uint32_t variant = (uint32_t)name->source << 16 | (uint32_t)type << 8 | c->is_selected;
    struct field **guesses = c->previous->successors;

    for (size_t i = 0; i < 2 && guesses[i] != NULL; i++)
        if (guesses[i]->variant == variant && tide_slice_eq(guesses[i]->key, name->key))
            return guesses[i];
    guesses[1] = guesses[0];
    return guesses[0] = field_find(c, name, variant);
}

/* Returns the entry that has a hash, or the free one for it. The capacity is a power of two. */
static struct value *value_place(struct value *values, size_t capacity, uint64_t hash)
{
    size_t i = hash & (capacity - 1);

    while (values[i].cells != NULL && values[i].hash != hash)
        i = (i + 1) & (capacity - 1);
    return &values[i];
}

static struct value *values_grow(struct tide__comparison *c, struct field *field)
{
    const uint32_t capacity = field->capacity == 0 ? 4 : 4 * field->capacity;
    struct value *values =
        tide_query_memory_array(&c->worker->memory, capacity, sizeof(*values), &c->err);

    if (values == NULL)
        return NULL;
    for (size_t i = 0; i < field->capacity; i++)
        if (field->values[i].cells != NULL)
            *value_place(values, capacity, field->values[i].hash) = field->values[i];
    field->capacity = capacity;
    return field->values = values;
}

/* Returns c->discarded instead, also if the field has too many values. */
static struct tide__traces_cell *cells_of(struct tide__comparison *c, struct field *field,
                                          const struct tide_traceql_value *value, uint64_t hash)
{
    const struct tide__traces_row *row;
    struct value *place;

    if (c->err != TIDE_OK ||
        (2 * field->value_count == field->capacity && values_grow(c, field) == NULL))
        return c->discarded;
    place = value_place(field->values, field->capacity, hash);
    if (place->cells == NULL && field->total->value_count < COMPARE_VALUES_MAX &&
        (row = row_of(c, field, *value)) != NULL) {
        *place = (struct value){hash, row->cells};
        field->value_count++;
        field->total->value_count++;
    }
    c->is_partial |= place->cells == NULL;
    return place->cells != NULL ? place->cells : c->discarded;
}

/* ---- Counting ---- */

/* No field of compare() is an id. */
static inline uint64_t hash_of(const struct tide_traceql_value *value)
{
    return tide_hash_keyed(value->type == TIDE_TRACEQL_STRING || value->type == TIDE_TRACEQL_ARRAY
                               ? value->bytes
                               : TIDE_MAP_KEY(value->integer));
}

static struct target target_find(struct tide__comparison *c, const struct tide_traceql_field *name,
                                 struct tide_traceql_value value)
{
    struct field *field =
        c->err == TIDE_OK && value.type != TIDE_TRACEQL_NIL ? field_of(c, name, value.type) : NULL;

    if (field == NULL)
        return (struct target){c->discarded, c->discarded};
    c->previous = field;
    return (struct target){cells_of(c, field, &value, hash_of(&value)), field->total->cells};
}

static void queue_flush(struct tide__comparison *c)
{
    const size_t count = c->queued_count;
    struct tide__traces_cell *cells[QUEUE_LENGTH];

    for (size_t i = 0; i < count; i++) {
        const struct queued *item = &c->queue[i];

        cells[i] = cells_of(c, item->field, &item->value, item->hash) + item->step;
        __builtin_prefetch(cells[i]);
    }
    for (size_t i = 0; i < count; i++)
        cells[i]->count += c->queue[i].count;
    c->queued_count = 0;
}

/* Implements tide_traceql_visitor. It borrows the value until queue_flush(). */
static bool field_queue(void *context, const struct tide_traceql_field *name,
                        struct tide_traceql_value value)
{
    struct tide__comparison *c = context;
    struct field *field = c->err == TIDE_OK ? field_of(c, name, value.type) : NULL;
    const uint64_t hash = hash_of(&value);

    if (field == NULL)
        return c->err == TIDE_OK;
    c->previous = field;
    field->total->cells[c->step].count += c->count;
    if (field->capacity > 0)
        __builtin_prefetch(&field->values[hash & (field->capacity - 1)]);
    c->queue[c->queued_count++] = (struct queued){field, value, hash, c->count, c->step};
    if (c->queued_count == QUEUE_LENGTH)
        queue_flush(c);
    return c->err == TIDE_OK;
}

static inline void target_count(struct target target, size_t step, uint64_t count)
{
    target.value[step].count += count;
    target.total[step].count += count;
}

/* Implements tide_traceql_visitor. */
static bool field_count(void *context, const struct tide_traceql_field *name,
                        struct tide_traceql_value value)
{
    struct tide__comparison *c = context;

    target_count(target_find(c, name, value), c->step, c->count);
    return c->err == TIDE_OK;
}

static inline struct slot *slot_of(const struct tide__comparison *c,
                                   enum tide_traceql_source source, uint64_t address,
                                   uint64_t detail)
{
    return &c->slots[tide__cache_slot(address + ((detail << 8 | source) << 24), SLOT_BITS)];
}

/* Gets the slot for a key, and returns whether it had that key before. */
static inline bool slot_take(struct tide__comparison *c, enum tide_traceql_source source,
                             uint64_t generation, uint64_t address, uint64_t detail,
                             struct slot **out)
{
    const uint64_t rest = detail << 8 | source;
    struct slot *slot = *out = slot_of(c, source, address, detail);

    if (slot->generation == generation && slot->address == address && slot->rest == rest)
        return true;
    *slot = (struct slot){.generation = generation, .address = address, .rest = rest};
    return false;
}

static inline struct target intrinsic_target(struct tide__comparison *c,
                                             enum tide_traceql_source source,
                                             const struct tide_traceql_value *value)
{
    const bool is_text = value->type == TIDE_TRACEQL_STRING;
    struct slot *slot;

    if (!slot_take(c, source, c->generation,
                   is_text ? (uintptr_t)value->bytes.ptr : (uint64_t)value->integer,
                   (is_text ? 2 * value->bytes.len : 0) + c->is_selected, &slot))
        slot->target = target_find(c, &(struct tide_traceql_field){.source = source}, *value);
    return slot->target;
}

/* Queues packed attributes for the rows of both sides, and clears their counts. */
static void attributes_flush(struct tide__comparison *c, struct tide_slice attributes,
                             enum tide_traceql_source source, size_t step, uint64_t counts[2])
{
    for (unsigned side = 0; side < 2; side++) {
        c->step = step;
        c->count = counts[side];
        c->is_selected = side != 0;
        counts[side] = 0;
        if (c->count > 0)
            (void)tide_traceql_visit(attributes, source, field_queue, c);
    }
}

/* ---- Coded attributes ---- */

static void tally_flush(struct tide__comparison *c, struct tally *tally)
{
    const uint32_t start = tally == c->tallies ? 0 : tally[-1].end;

    attributes_flush(c, (struct tide_slice){c->texts + start, tally->end - start},
                     TIDE_TRACEQL_SPAN, tally->step, tally->counts);
}

/* The texts of a field are adjacent, so its values stay in the processor's cache. */
static void tallies_flush(struct tide__comparison *c)
{
    for (size_t i = 0; i < c->tally_count && c->err == TIDE_OK; i++)
        tally_flush(c, &c->tallies[i]);
    queue_flush(c);
    c->tally_count = 0;
}

static void tallies_begin(struct tide__comparison *c, const struct tide_coded_attributes *coded)
{
    struct tide_query_memory *memory = &c->worker->memory;
    size_t bytes = 1, end = 0; /* So that c->texts is never NULL. */

    tallies_flush(c);
    for (size_t i = 0; i < coded->text_count; i++)
        bytes += coded->texts[i].len;
    if (c->err == TIDE_OK)
        c->err = tide_query_memory_grow(memory, (void **)&c->texts, &c->text_capacity, bytes, 1);
    if (c->err == TIDE_OK)
        c->err = tide_query_memory_grow(memory, (void **)&c->tallies, &c->tally_capacity,
                                        coded->text_count, sizeof(*c->tallies));
    if (c->err != TIDE_OK)
        return;
    c->tally_count = coded->text_count;
    for (size_t i = 0; i < coded->text_count; i++) {
        tide_copy(c->texts + end, coded->texts[i].ptr, coded->texts[i].len);
        end += coded->texts[i].len;
        c->tallies[i] = (struct tally){.end = (uint32_t)end};
    }
}

/* Counts the attributes of the current span, which is no longer current afterwards. */
static void coded_count(struct tide__comparison *c, uint32_t row)
{
    const struct tide_coded_attributes coded = *c->trace->coded;
    const uint32_t step = (uint32_t)c->step;
    const uint64_t count = c->count;
    const bool is_selected = c->is_selected;

    for (uint32_t i = coded.starts[row], end = coded.starts[row + 1]; i < end; i++) {
        struct tally *tally = &c->tallies[coded.numbers[i]];

        /* One branch, because each condition alone cannot be predicted. */
        if ((tally->step != step) & ((tally->counts[0] | tally->counts[1]) != 0))
            tally_flush(c, tally);
        tally->step = step;
        tally->counts[is_selected] += count;
    }
}

/* ---- Resources ---- */

static void resource_flush(struct tide__comparison *c, struct pending_resource *resource)
{
    attributes_flush(c, resource->node.key, TIDE_TRACEQL_RESOURCE, resource->step,
                     resource->counts);
}

static void pending_flush(struct tide__comparison *c)
{
    TIDE_MAP_EACH (struct pending_resource, resource, &c->pending)
        resource_flush(c, resource);
    queue_flush(c);
    tide_map_clear(&c->pending, tide_mem_free);
    tide_query_memory_release(&c->worker->memory, c->pending_bytes);
    c->pending_bytes = 0;
    c->flush_count++;
}

static struct pending_resource *pending_of(struct tide__comparison *c, struct tide_slice attributes)
{
    struct pending_resource *resource = tide_map_get(&c->pending, attributes);

    if (resource != NULL)
        return resource;
    if (c->pending_bytes > PENDING_BYTES_MAX)
        pending_flush(c);
    if (c->err == TIDE_OK)
        c->err = tide_query_memory_charge(&c->worker->memory, sizeof(*resource) + attributes.len);
    if (c->err != TIDE_OK)
        return NULL;
    c->pending_bytes += sizeof(*resource) + attributes.len;
    resource = tide_map_add(&c->pending, attributes, sizeof(*resource));
    if (resource == NULL)
        c->err = TIDE_ERR_NO_MEMORY;
    return resource;
}

/* ---- Spans ---- */

enum tide_err tide__comparison_load(struct tide__comparison *c, const struct tide_trace *trace,
                                    uint64_t generation)
{
    struct tide_traceql_evaluator *evaluator = c->worker->evaluator;

    if (trace->coded != NULL && generation != c->generation)
        tallies_begin(c, trace->coded);
    for (const struct tide_span *span = trace->spans; span < trace->spans + trace->span_count;
         span++) {
        __builtin_prefetch(
            slot_of(c, TIDE_TRACEQL_RESOURCE, span->resource->fingerprint, c->flush_count)
                ->resource);
        __builtin_prefetch(
            slot_of(c, TIDE_TRACEQL_SPAN_NAME, (uintptr_t)span->name.ptr, 2 * span->name.len));
    }
    c->trace = trace;
    memset(c->roots, 0, sizeof(c->roots));
    c->generation = generation;
    c->root_name = tide_traceql_field_value(
        evaluator, &(struct tide_traceql_field){.source = TIDE_TRACEQL_TRACE_ROOT_NAME}, 0);
    c->root_service = tide_traceql_field_value(
        evaluator, &(struct tide_traceql_field){.source = TIDE_TRACEQL_TRACE_ROOT_SERVICE}, 0);
    return c->err;
}

static void intrinsics_count(struct tide__comparison *c, const struct tide_span *span,
                             uint32_t index)
{
    const struct tide_traceql_value name = tide_traceql_string(span->name),
                                    message = tide_traceql_string(span->status_message);
    const struct tide_traceql_value kind = tide_traceql_integer(TIDE_TRACEQL_KIND, span->kind),
                                    status =
                                        tide_traceql_integer(TIDE_TRACEQL_STATUS, span->status);
    struct target *roots = c->roots[c->is_selected];

    if (roots[0].total == NULL) {
        roots[0] = intrinsic_target(c, TIDE_TRACEQL_TRACE_ROOT_NAME, &c->root_name);
        roots[1] = intrinsic_target(c, TIDE_TRACEQL_TRACE_ROOT_SERVICE, &c->root_service);
    }
    target_count(roots[0], c->step, c->count);
    target_count(roots[1], c->step, c->count);
    target_count(intrinsic_target(c, TIDE_TRACEQL_SPAN_NAME, &name), c->step, c->count);
    target_count(intrinsic_target(c, TIDE_TRACEQL_SPAN_KIND, &kind), c->step, c->count);
    target_count(intrinsic_target(c, TIDE_TRACEQL_SPAN_STATUS, &status), c->step, c->count);
    target_count(intrinsic_target(c, TIDE_TRACEQL_SPAN_STATUS_MESSAGE, &message), c->step,
                 c->count);
    if (span->events.len > 0)
        tide_traceql_field_values(c->worker->evaluator,
                                  &(struct tide_traceql_field){.source = TIDE_TRACEQL_EVENT_NAME},
                                  index, field_count, c);
}

enum tide_err tide__comparison_add(struct tide__comparison *c, uint32_t index, size_t step,
                                   uint64_t count)
{
    const struct tide_traceql_node *metric = c->metric;
    const struct tide_span *span = &c->trace->spans[index];
    struct tide_traceql_evaluator *evaluator = c->worker->evaluator;
    const unsigned counted =
        1u << TIDE_TRACEQL_RESOURCE | (c->trace->coded != NULL ? 1u << TIDE_TRACEQL_SPAN : 0);
    struct pending_resource *resource;
    const uint64_t fingerprint = span->resource->fingerprint; /* It holds in all epochs. */
    struct slot *slot;

    if (!slot_take(c, TIDE_TRACEQL_RESOURCE, fingerprint != 0 ? UINT64_MAX : c->generation,
                   fingerprint != 0 ? fingerprint : (uintptr_t)span->resource, c->flush_count,
                   &slot))
        slot->resource = pending_of(c, span->resource->attributes);
    resource = slot->resource;
    if (resource == NULL)
        return c->err;
    if (resource->step != step)
        resource_flush(c, resource);
    c->step = resource->step = step;
    c->count = count;
    c->is_selected = (metric->end_ns == 0 ||
                      (span->start_ns > metric->start_ns && span->start_ns <= metric->end_ns)) &&
                     tide_traceql_matches(evaluator, metric->right, index);
    resource->counts[c->is_selected] += count;
    c->previous = &c->first;
    intrinsics_count(c, span, index);
    tide_traceql_attributes(evaluator, ~counted, index, field_count, c);
    if (c->trace->coded != NULL)
        coded_count(c, span->row);
    return c->err == TIDE_OK ? tide_traceql_evaluator_error(evaluator) : c->err;
}

enum tide_err tide__comparison_end(struct tide__comparison *c, enum tide_err err, bool *is_partial)
{
    if (c == NULL)
        return err;
    c->err = err;
    tallies_flush(c);
    pending_flush(c);
    *is_partial |= c->is_partial;
    tide_map_clear(&c->fields, NULL);
    tide_mem_free(c->tallies);
    tide_mem_free(c->texts);
    return c->err;
}
