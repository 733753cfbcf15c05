/* The messages that lead to the parts form a tree of fixed depth, which the table `rules`
 * describes. All other fields are skipped. */
#include "tide/recording/span_parts.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/codec/protobuf.h"

#define TRACE_ID_BYTES 16u
#define SPAN_ID_BYTES 8u
#define TIME_BYTES 8u

/* The tags of the fields that are not in the table. */
#define SPAN_TRACE_ID TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES)
#define SPAN_ID TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES)
#define SPAN_START TIDE_WIRE_TAG(7, TIDE_WIRE_64)
#define ANY_STRING TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES)

/* What a field holds: a message, or from ATTRIBUTE on a part. */
enum content {
    REQUEST,
    RESOURCE_SPANS,
    RESOURCE,
    SCOPE_SPANS,
    SPAN,
    EVENT,
    LINK,
    ATTRIBUTE,
    TRACE_ID,
    ID_OF_SPAN,
    TIME
};

static const struct rule {
    enum content message;
    uint32_t number;
    enum content content;
} rules[] = {
    {REQUEST, 1, RESOURCE_SPANS},
    {RESOURCE_SPANS, 1, RESOURCE},
    {RESOURCE_SPANS, 2, SCOPE_SPANS},
    {RESOURCE, 1, ATTRIBUTE},
    {SCOPE_SPANS, 2, SPAN},
    {SPAN, 1, TRACE_ID},
    {SPAN, 2, ID_OF_SPAN},
    {SPAN, 4, ID_OF_SPAN}, /* The parent. */
    {SPAN, 8, TIME},
    {SPAN, 9, ATTRIBUTE},
    {SPAN, 11, EVENT},
    {SPAN, 13, LINK},
    {EVENT, 1, TIME},
    {EVENT, 3, ATTRIBUTE},
    {LINK, 1, TRACE_ID},
    {LINK, 2, ID_OF_SPAN},
    {LINK, 4, ATTRIBUTE},
};

struct walk {
    tide_span_part_visitor visit;
    void *context;
    struct tide_slice trace_id; /* The current span is in this trace. */
};

/* Reads the next field. `value` gets its bytes, unless it is a varint or has 32 bits. Returns false
 * at the end, or with wire->why if the message is malformed. */
static bool next_field(struct tide_wire *wire, uint32_t *tag, struct tide_slice *value)
{
    *value = (struct tide_slice){0};
    if (wire->at == wire->end || !tide_wire_tag(wire, tag))
        return false;
    if ((*tag & 7) == TIDE_WIRE_BYTES)
        return tide_wire_bytes(wire, value);
    if ((*tag & 7) == TIDE_WIRE_64)
        *value = (struct tide_slice){wire->at, TIME_BYTES};
    return tide_wire_skip(wire, *tag);
}

/* Returns the last value with a tag, which is the one that counts, or an empty slice. */
static struct tide_slice last_value(struct tide_slice message, uint32_t wanted)
{
    struct tide_wire wire = tide_wire_of(message);
    struct tide_slice found = {0}, value;
    uint32_t tag;

    while (next_field(&wire, &tag, &value))
        if (tag == wanted)
            found = value;
    return found;
}

static bool is_zero(struct tide_slice bytes)
{
    for (size_t i = 0; i < bytes.len; i++)
        if (bytes.ptr[i] != 0)
            return false;
    return true;
}

static void pass(const struct walk *walk, enum tide_span_part_kind kind, struct tide_slice bytes,
                 struct tide_slice key)
{
    walk->visit(walk->context, &(struct tide_span_part){kind, bytes, key, walk->trace_id});
}

static const char *visit_id(const struct walk *walk, struct tide_slice id, size_t bytes)
{
    if (id.len != 0 && id.len != bytes)
        return "an ID has the wrong length";
    if (!is_zero(id))
        pass(walk, TIDE_SPAN_PART_ID, id, (struct tide_slice){0});
    return NULL;
}

static const char *visit_time(const struct walk *walk, enum tide_span_part_kind kind,
                              struct tide_slice time)
{
    TIDE_ASSERT(time.len == TIME_BYTES);
    if (tide_load_le64(time.ptr) > INT64_MAX)
        return "a time is after the year 2262";
    if (!is_zero(time))
        pass(walk, kind, time, (struct tide_slice){0});
    return NULL;
}

static void visit_attribute(const struct walk *walk, enum content owner,
                            struct tide_slice attribute)
{
    const struct tide_slice key = last_value(attribute, TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES));
    const struct tide_slice value = last_value(attribute, TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES));
    const struct tide_slice text = last_value(value, ANY_STRING);

    if (text.len > 0)
        pass(walk, owner == RESOURCE ? TIDE_SPAN_PART_RESOURCE_TEXT : TIDE_SPAN_PART_TEXT, text,
             key);
}

/* Fields may come in any order, so the trace and the start of a span are looked up first. */
static const char *begin_span(struct walk *walk, struct tide_slice span)
{
    const struct tide_slice start = last_value(span, SPAN_START);

    walk->trace_id = last_value(span, SPAN_TRACE_ID);
    if (walk->trace_id.len != TRACE_ID_BYTES || is_zero(walk->trace_id))
        return "a span has no valid trace ID";
    if (is_zero(last_value(span, SPAN_ID)))
        return "a span has no ID";
    if (is_zero(start))
        return "a span has no start time";
    return visit_time(walk, TIDE_SPAN_PART_START, start);
}

static const struct rule *find_rule(enum content message, uint32_t tag)
{
    for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++)
        if (rules[i].message == message && rules[i].number == TIDE_WIRE_FIELD(tag))
            return &rules[i];
    return NULL;
}

static const char *visit_message(struct walk *walk, enum content message, struct tide_slice bytes)
{
    struct tide_wire wire = tide_wire_of(bytes);
    const char *defect = message == SPAN ? begin_span(walk, bytes) : NULL;
    struct tide_slice value;
    uint32_t tag;

    while (defect == NULL && next_field(&wire, &tag, &value)) {
        const struct rule *rule = find_rule(message, tag);

        if (rule == NULL)
            continue;
        if ((tag & 7) != (rule->content == TIME ? TIDE_WIRE_64 : TIDE_WIRE_BYTES))
            defect = "a field has the wrong wire type";
        else if (rule->content == TIME)
            defect = visit_time(walk, TIDE_SPAN_PART_TIME, value);
        else if (rule->content == TRACE_ID)
            defect = visit_id(walk, value, TRACE_ID_BYTES);
        else if (rule->content == ID_OF_SPAN)
            defect = visit_id(walk, value, SPAN_ID_BYTES);
        else if (rule->content == ATTRIBUTE)
            visit_attribute(walk, message, value);
        else
            defect = visit_message(walk, rule->content, value);
    }
    if (message == SPAN)
        walk->trace_id = (struct tide_slice){0};
    return defect != NULL ? defect : wire.why;
}

const char *tide_span_parts_visit(struct tide_slice request, tide_span_part_visitor visit,
                                  void *context)
{
    struct walk walk = {.visit = visit, .context = context};

    return visit_message(&walk, REQUEST, request);
}

struct counting {
    struct tide_span_census census;
    int64_t end_ns; /* The latest time of the current span; 0: there is no span. */
};

static void finish_span(struct counting *counting)
{
    struct tide_span_census *census = &counting->census;

    if (counting->end_ns == 0)
        return;
    if (census->span_count == 0 || counting->end_ns < census->first_end_ns)
        census->first_end_ns = counting->end_ns;
    census->last_end_ns = tide_max_i64(census->last_end_ns, counting->end_ns);
    census->span_count++;
    counting->end_ns = 0;
}

static void count_span(void *context, const struct tide_span_part *part)
{
    struct counting *counting = context;

    if (part->kind == TIDE_SPAN_PART_START)
        finish_span(counting);
    if (part->kind == TIDE_SPAN_PART_START || part->kind == TIDE_SPAN_PART_TIME)
        counting->end_ns = tide_max_i64(counting->end_ns, (int64_t)tide_load_le64(part->bytes.ptr));
}

const char *tide_span_census_add(struct tide_span_census *census, struct tide_slice request)
{
    struct counting counting = {.census = *census};
    const char *defect = tide_span_parts_visit(request, count_span, &counting);

    finish_span(&counting);
    if (defect == NULL)
        *census = counting.census;
    return defect;
}
