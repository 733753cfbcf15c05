/* Evaluates expressions over one span. */
#include "evaluator_private.h"

#include "tide/base/regex.h"
#include "tide/labels/matcher.h"
#include "tide/tracemodel/attribute_json.h"

#define NIL ((struct tide_traceql_value){0})
/* Reading this many bytes is one unit of work. */
#define WORK_BYTES 16u

/* A span, and perhaps one of its events and one of its links. Without them, a field has the value
 * of the one that has passed a filter, or else of the first that has it. */
struct cursor {
    struct tide_traceql_evaluator *evaluator;
    uint32_t index;
    const struct tide_span_event *event;
    const struct tide_span_link *link;
    const struct tide_traceql_value
        *given; /* If this is set, there is no span, and fields have it. */
};

static struct tide_traceql_value boolean(bool value)
{
    return tide_traceql_integer(TIDE_TRACEQL_BOOL, value);
}

static bool is_true(struct tide_traceql_value value)
{
    return value.type == TIDE_TRACEQL_BOOL && value.integer != 0;
}

static const struct tide_span *span_of(const struct cursor *at)
{
    return &at->evaluator->trace->spans[at->index];
}

/* ---- Fields ---- */

static struct tide_traceql_value id_value(uint64_t hi, uint64_t lo)
{
    return (struct tide_traceql_value){.type = TIDE_TRACEQL_ID, .id = {hi, lo}};
}

static struct tide_traceql_value attribute(const struct cursor *at, struct tide_slice attributes,
                                           struct tide_slice key)
{
    struct tide_attribute_value value;

    return tide__traceql_work(at->evaluator, attributes.len / WORK_BYTES) &&
                   tide_attribute_find(attributes, key, &value)
               ? tide_traceql_value_of(&value)
               : NIL;
}

static struct tide_traceql_value resource_attribute(const struct cursor *at, struct tide_slice key)
{
    const struct tide_span_resource *resource = span_of(at)->resource;

    return tide_slice_eq(key, TIDE_SLICE("service.name"))
               ? tide_traceql_string(resource->service)
               : attribute(at, resource->attributes, key);
}

static struct tide_traceql_value event_field(const struct cursor *at,
                                             const struct tide_traceql_field *field)
{
    if (field->source == TIDE_TRACEQL_EVENT)
        return attribute(at, at->event->attributes, field->key);
    return field->source == TIDE_TRACEQL_EVENT_NAME
               ? tide_traceql_string(at->event->name)
               : tide_traceql_integer(TIDE_TRACEQL_DURATION,
                                      at->event->time_ns - span_of(at)->start_ns);
}

static struct tide_traceql_value link_field(const struct cursor *at,
                                            const struct tide_traceql_field *field)
{
    if (field->source == TIDE_TRACEQL_LINK)
        return attribute(at, at->link->attributes, field->key);
    return field->source == TIDE_TRACEQL_LINK_SPAN_ID
               ? id_value(0, at->link->span_id)
               : id_value(at->link->trace_id.hi, at->link->trace_id.lo);
}

static struct tide_traceql_value trace_field(struct tide_traceql_evaluator *evaluator,
                                             enum tide_traceql_source source)
{
    const struct tide_trace *trace = evaluator->trace;
    const struct tide_span *root;

    for (size_t i = 0; !evaluator->known.has_totals && i < trace->span_count; i++) {
        const struct tide_span *span = &trace->spans[i];
        const int64_t end_ns = span->start_ns - trace->spans[0].start_ns + span->duration_ns;

        if (end_ns > evaluator->known.duration_ns)
            evaluator->known.duration_ns = end_ns;
        if (span->parent_id == 0 && evaluator->known.root == NULL)
            evaluator->known.root = span;
    }
    evaluator->known.has_totals = true;
    root = evaluator->known.root;
    if (source == TIDE_TRACEQL_TRACE_DURATION)
        return tide_traceql_integer(TIDE_TRACEQL_DURATION, evaluator->known.duration_ns);
    if (root == NULL)
        return tide_traceql_string(TIDE_SLICE(""));
    return tide_traceql_string(source == TIDE_TRACEQL_TRACE_ROOT_NAME ? root->name
                                                                      : root->resource->service);
}

static struct tide_traceql_value tree_field(const struct cursor *at,
                                            enum tide_traceql_source source)
{
    const struct tide__nested *nested = tide__traceql_nested(at->evaluator);
    int64_t number;

    if (nested == NULL)
        return NIL;
    if (source == TIDE_TRACEQL_SPAN_CHILD_COUNT)
        number = nested[at->index].child_count;
    else if (source == TIDE_TRACEQL_NESTED_SET_LEFT)
        number = nested[at->index].left;
    else if (source == TIDE_TRACEQL_NESTED_SET_RIGHT)
        number = nested[at->index].right;
    else if (at->evaluator->known.parents[at->index] != TIDE_TRACEQL_NO_SPAN)
        number = nested[at->evaluator->known.parents[at->index]].left;
    else
        number = span_of(at)->parent_id == 0 ? -1 : 0;
    return tide_traceql_integer(TIDE_TRACEQL_INT, number);
}

static bool take_first(void *context, const struct tide_traceql_field *field,
                       struct tide_traceql_value value)
{
    (void)field;
    *(struct tide_traceql_value *)context = value;
    return false;
}

static struct tide_traceql_value item_field(struct cursor at,
                                            const struct tide_traceql_field *field)
{
    const bool is_event = tide_traceql_sources[field->source].column == TIDE_SPAN_COLUMN_EVENTS;
    const struct tide__matched *matched = at.evaluator->known.matched;
    struct tide_reader in = tide_reader(matched == NULL ? TIDE_SLICE("")
                                        : is_event      ? matched[at.index].events
                                                        : matched[at.index].links);
    struct tide_traceql_value value = NIL;
    struct tide_span_event event;
    struct tide_span_link link;

    if (is_event && at.event == NULL && tide_span_event_next(&in, span_of(&at)->start_ns, &event))
        at.event = &event;
    if (!is_event && at.link == NULL && tide_span_link_next(&in, &link))
        at.link = &link;
    if (is_event && at.event != NULL)
        return event_field(&at, field);
    if (!is_event && at.link != NULL)
        return link_field(&at, field);
    tide_traceql_field_values(at.evaluator, field, at.index, take_first, &value);
    return value;
}

static struct tide_traceql_value field_value(const struct cursor *at,
                                             const struct tide_traceql_field *field)
{
    const struct tide_span *span = span_of(at);
    struct tide_traceql_value value;

    switch (field->source) {
    case TIDE_TRACEQL_UNSCOPED:
        value = attribute(at, span->attributes, field->key);
        return value.type != TIDE_TRACEQL_NIL ? value : resource_attribute(at, field->key);
    case TIDE_TRACEQL_RESOURCE:
        return resource_attribute(at, field->key);
    case TIDE_TRACEQL_SPAN:
        return attribute(at, span->attributes, field->key);
    case TIDE_TRACEQL_INSTRUMENTATION:
        return attribute(at, span->scope->attributes, field->key);
    case TIDE_TRACEQL_SPAN_NAME:
        return tide_traceql_string(span->name);
    case TIDE_TRACEQL_SPAN_START:
        return tide_traceql_integer(TIDE_TRACEQL_INT, span->start_ns);
    case TIDE_TRACEQL_SPAN_DURATION:
        return tide_traceql_integer(TIDE_TRACEQL_DURATION, span->duration_ns);
    case TIDE_TRACEQL_SPAN_KIND:
        return tide_traceql_integer(TIDE_TRACEQL_KIND, span->kind);
    case TIDE_TRACEQL_SPAN_STATUS:
        return tide_traceql_integer(TIDE_TRACEQL_STATUS, span->status);
    case TIDE_TRACEQL_SPAN_STATUS_MESSAGE:
        return tide_traceql_string(span->status_message);
    case TIDE_TRACEQL_SPAN_ID:
        return id_value(0, span->id);
    case TIDE_TRACEQL_SPAN_PARENT_ID:
        return id_value(0, span->parent_id);
    case TIDE_TRACEQL_SPAN_CHILD_COUNT:
    case TIDE_TRACEQL_NESTED_SET_LEFT:
    case TIDE_TRACEQL_NESTED_SET_RIGHT:
    case TIDE_TRACEQL_NESTED_SET_PARENT:
        return tree_field(at, field->source);
    case TIDE_TRACEQL_TRACE_ID:
        return id_value(at->evaluator->trace->id.hi, at->evaluator->trace->id.lo);
    case TIDE_TRACEQL_TRACE_DURATION:
    case TIDE_TRACEQL_TRACE_ROOT_NAME:
    case TIDE_TRACEQL_TRACE_ROOT_SERVICE:
        return trace_field(at->evaluator, field->source);
    case TIDE_TRACEQL_INSTRUMENTATION_NAME:
        return tide_traceql_string(span->scope->name);
    case TIDE_TRACEQL_INSTRUMENTATION_VERSION:
        return tide_traceql_string(span->scope->version);
    default:
        return item_field(*at, field);
    }
}

struct tide_traceql_value tide_traceql_field_value(struct tide_traceql_evaluator *evaluator,
                                                   const struct tide_traceql_field *field,
                                                   uint32_t span)
{
    return tide__traceql_work(evaluator, 1)
               ? field_value(&(struct cursor){.evaluator = evaluator, .index = span}, field)
               : NIL;
}

void tide_traceql_field_values(struct tide_traceql_evaluator *evaluator,
                               const struct tide_traceql_field *field, uint32_t span,
                               tide_traceql_visitor visitor, void *context)
{
    const unsigned column = tide_traceql_sources[field->source].column;
    const struct tide_span *stored = &evaluator->trace->spans[span];
    struct tide_reader in =
        tide_reader(column == TIDE_SPAN_COLUMN_EVENTS ? stored->events : stored->links);
    struct tide_span_event event;
    struct tide_span_link link;
    const struct cursor at = {evaluator, span, &event, &link, NULL};

    for (bool more = true; more && tide__traceql_work(evaluator, 1);) {
        struct tide_traceql_value value;

        if (column == TIDE_SPAN_COLUMN_EVENTS) {
            if (!tide_span_event_next(&in, stored->start_ns, &event))
                return;
            value = event_field(&at, field);
        } else if (column == TIDE_SPAN_COLUMN_LINKS) {
            if (!tide_span_link_next(&in, &link))
                return;
            value = link_field(&at, field);
        } else {
            value = tide_traceql_field_value(evaluator, field, span);
            more = false;
        }
        if (value.type != TIDE_TRACEQL_NIL && !visitor(context, field, value))
            return;
    }
}

bool tide_traceql_visit(struct tide_slice attributes, enum tide_traceql_source source,
                        tide_traceql_visitor visitor, void *context)
{
    struct tide_reader in = tide_reader(attributes);

    for (struct tide_attribute item; tide_attribute_next(&in, &item);) {
        const struct tide_traceql_value value = tide_traceql_value_of(&item.value);

        if (value.type != TIDE_TRACEQL_NIL &&
            !visitor(context, &(struct tide_traceql_field){source, item.key}, value))
            return false;
    }
    return true;
}

void tide_traceql_attributes(struct tide_traceql_evaluator *evaluator, unsigned sources,
                             uint32_t span, tide_traceql_visitor visitor, void *context)
{
    const struct tide_span *stored = &evaluator->trace->spans[span];
    const size_t bytes = stored->attributes.len + stored->events.len + stored->links.len +
                         stored->resource->attributes.len + stored->scope->attributes.len;
    struct tide_reader events = tide_reader(stored->events), links = tide_reader(stored->links);
    struct tide_span_event event;
    struct tide_span_link link;
    bool more = tide__traceql_work(evaluator, bytes / WORK_BYTES);

    if (more && sources & 1u << TIDE_TRACEQL_SPAN)
        more = tide_traceql_visit(stored->attributes, TIDE_TRACEQL_SPAN, visitor, context);
    if (more && sources & 1u << TIDE_TRACEQL_RESOURCE)
        more = tide_traceql_visit(stored->resource->attributes, TIDE_TRACEQL_RESOURCE, visitor,
                                  context);
    if (more && sources & 1u << TIDE_TRACEQL_INSTRUMENTATION)
        more = tide_traceql_visit(stored->scope->attributes, TIDE_TRACEQL_INSTRUMENTATION, visitor,
                                  context);
    while (more && sources & 1u << TIDE_TRACEQL_EVENT &&
           tide_span_event_next(&events, stored->start_ns, &event))
        more = tide_traceql_visit(event.attributes, TIDE_TRACEQL_EVENT, visitor, context);
    while (more && sources & 1u << TIDE_TRACEQL_LINK && tide_span_link_next(&links, &link))
        more = tide_traceql_visit(link.attributes, TIDE_TRACEQL_LINK, visitor, context);
}

/* ---- Jaeger's tags ---- */

struct tag_search {
    const struct tide_traceql_node *tag;
    bool is_found, has_failed;
};

static bool has_text(struct tide_traceql_value value, struct tide_slice text)
{
    char room[TIDE_TRACEQL_TEXT_BYTES];

    return value.type != TIDE_TRACEQL_ARRAY && value.type != TIDE_TRACEQL_NIL &&
           tide_slice_eq(tide_traceql_value_text(value, room), text);
}

/* Returns whether the tag has the text with which Jaeger's API shows an array. */
static bool is_shown_as(struct tag_search *search, struct tide_slice array)
{
    const struct tide_slice text = search->tag->value.bytes;
    struct tide_buf shown = {0};
    bool is_equal;

    if (!tide_slice_starts(text, TIDE_SLICE("[")))
        return false;
    tide_attribute_print(&(struct tide_attribute_value){TIDE_ATTRIBUTE_ARRAY, .bytes = array},
                         &shown);
    is_equal = tide_slice_eq(tide_buf_view(&shown), text);
    search->has_failed |= shown.failed;
    tide_buf_deinit(&shown);
    return is_equal;
}

static bool find_tag(void *context, const struct tide_traceql_field *field,
                     struct tide_traceql_value value)
{
    struct tag_search *search = context;
    const struct tide_slice text = search->tag->value.bytes;

    if (!tide_slice_eq(field->key, search->tag->field.key))
        return true;
    search->is_found = has_text(value, text);
    if (value.type == TIDE_TRACEQL_ARRAY) {
        struct tide_reader in = tide_reader(value.bytes);

        search->is_found = is_shown_as(search, value.bytes);
        for (struct tide_attribute_value item;
             !search->is_found && tide_attribute_value_next(&in, &item);)
            search->is_found = has_text(tide_traceql_value_of(&item), text);
    }
    return !search->is_found;
}

static bool has_tag(const struct cursor *at, const struct tide_traceql_node *tag)
{
    const unsigned sources =
        tag->field.source == TIDE_TRACEQL_RESOURCE ? 1u << TIDE_TRACEQL_RESOURCE : ~0u;
    struct tag_search search = {.tag = tag};

    tide_traceql_attributes(at->evaluator, sources, at->index, find_tag, &search);
    if (search.has_failed)
        at->evaluator->err = TIDE_ERR_NO_MEMORY;
    return search.is_found;
}

/* ---- Operators ---- */

static uint64_t match_cost(const struct tide_matcher *matcher, size_t bytes)
{
    return matcher->regex != NULL ? tide_regex_cost(matcher->regex, bytes)
                                  : (bytes + 1) * (1 + matcher->prefix.len / WORK_BYTES);
}

static bool compare_scalars(const struct cursor *at, const struct tide_traceql_node *node,
                            struct tide_traceql_value a, struct tide_traceql_value b)
{
    char room[TIDE_TRACEQL_TEXT_BYTES];
    struct tide_slice text;

    if (node->regex == NULL)
        return tide__traceql_work(at->evaluator,
                                  a.type == TIDE_TRACEQL_STRING ? a.bytes.len / WORK_BYTES : 1) &&
               is_true(tide_traceql_apply(node->op, a, b));
    if (a.type != TIDE_TRACEQL_STRING && a.type != TIDE_TRACEQL_ID)
        return false;
    text = tide_traceql_value_text(a, room);
    return tide__traceql_work(at->evaluator, match_cost(node->regex, text.len)) &&
           tide_matcher_match(node->regex, text) == (node->op == TIDE_TRACEQL_MATCH);
}

/* With an array, != and !~ must hold for all elements, and the other operators for one. */
static bool compare(const struct cursor *at, const struct tide_traceql_node *node,
                    struct tide_traceql_value a, struct tide_traceql_value b)
{
    const bool needs_all = node->op == TIDE_TRACEQL_NE || node->op == TIDE_TRACEQL_NOT_MATCH;
    struct tide_traceql_value *array = a.type == TIDE_TRACEQL_ARRAY ? &a : &b;
    struct tide_reader in;

    if (a.type == TIDE_TRACEQL_NIL || b.type == TIDE_TRACEQL_NIL)
        return false;
    if ((a.type == TIDE_TRACEQL_ARRAY) == (b.type == TIDE_TRACEQL_ARRAY))
        return compare_scalars(at, node, a, b);
    in = tide_reader(array->bytes);
    for (struct tide_attribute_value item; tide_attribute_value_next(&in, &item);) {
        *array = tide_traceql_value_of(&item);
        if (compare_scalars(at, node, a, b) != needs_all)
            return !needs_all;
    }
    return needs_all;
}

static struct tide_traceql_value value_of(const struct cursor *at,
                                          const struct tide_traceql_node *node)
{
    struct tide_traceql_value left, right;

    if (node->op == TIDE_TRACEQL_LITERAL)
        return node->value;
    if (!tide__traceql_work(at->evaluator, 1))
        return NIL;
    if (node->op == TIDE_TRACEQL_FIELD)
        return at->given != NULL ? *at->given : field_value(at, &node->field);
    if (node->op == TIDE_TRACEQL_TAG)
        return boolean(has_tag(at, node));
    left = value_of(at, node->left);
    switch (node->op) {
    case TIDE_TRACEQL_NEGATE:
        return tide_traceql_negate(left);
    case TIDE_TRACEQL_NOT:
        return left.type == TIDE_TRACEQL_BOOL ? boolean(left.integer == 0) : NIL;
    case TIDE_TRACEQL_EXISTS:
        return boolean(left.type != TIDE_TRACEQL_NIL);
    case TIDE_TRACEQL_AND:
        return boolean(is_true(left) && is_true(value_of(at, node->right)));
    case TIDE_TRACEQL_OR:
        return boolean(is_true(left) || is_true(value_of(at, node->right)));
    default:
        right = value_of(at, node->right);
        return node->op < TIDE_TRACEQL_ADD ? boolean(compare(at, node, left, right))
                                           : tide_traceql_apply(node->op, left, right);
    }
}

struct tide_traceql_value tide__traceql_span_value(struct tide_traceql_evaluator *evaluator,
                                                   const struct tide_traceql_node *node,
                                                   uint32_t span)
{
    return value_of(&(struct cursor){.evaluator = evaluator, .index = span}, node);
}

unsigned tide__traceql_outcome(const struct tide_traceql_node *node,
                               struct tide_query_limits *limits, struct tide_traceql_value value)
{
    /* Work does not add up between calls, so the deadline is checked after less of it. */
    struct tide_traceql_evaluator evaluator = {
        .memory.limits = limits, .work = TIDE__WORK_PER_CHECK - TIDE__WORK_PER_CHECK / 50};
    struct tag_search search = {.tag = node};
    const struct tide_traceql_value result =
        node->op == TIDE_TRACEQL_TAG
            ? boolean(!find_tag(&search, &node->field, value))
            : value_of(&(struct cursor){.evaluator = &evaluator, .given = &value}, node);

    if (search.has_failed || evaluator.err != TIDE_OK)
        return TIDE__OUTCOME_TRUE | TIDE__OUTCOME_FALSE | TIDE__OUTCOME_OTHER;
    if (result.type != TIDE_TRACEQL_BOOL)
        return TIDE__OUTCOME_OTHER;
    return is_true(result) ? TIDE__OUTCOME_TRUE : TIDE__OUTCOME_FALSE;
}

/* ---- Filters. All fields of events are those of one event, and likewise for links. ---- */

/* Notes the event or the link with which a span has passed. Returns false after an error. */
static bool note_match(const struct cursor *at, bool is_event, struct tide_slice from)
{
    struct tide_traceql_evaluator *evaluator = at->evaluator;
    struct tide__matched *matched = evaluator->known.matched;
    struct tide_slice *list;

    if (matched == NULL)
        matched = evaluator->known.matched =
            tide_traceql_scratch(evaluator, evaluator->trace->span_count, sizeof(*matched));
    if (matched == NULL)
        return false;
    list = is_event ? &matched[at->index].events : &matched[at->index].links;
    *list = list->len > 0 ? *list : from;
    return true;
}

static bool holds_for_a_link(struct cursor at, const struct tide_traceql_node *condition)
{
    struct tide_reader in = tide_reader(span_of(&at)->links);
    struct tide_span_link link;

    if (in.rest.len == 0 || !(condition->field_columns & TIDE_SPAN_COLUMN_LINKS))
        return is_true(value_of(&at, condition));
    at.link = &link;
    for (struct tide_slice from = in.rest;
         at.evaluator->err == TIDE_OK && tide_span_link_next(&in, &link); from = in.rest)
        if (is_true(value_of(&at, condition)))
            return note_match(&at, false, from);
    return false;
}

bool tide_traceql_matches(struct tide_traceql_evaluator *evaluator,
                          const struct tide_traceql_node *filter, uint32_t span)
{
    const struct tide_span *stored = &evaluator->trace->spans[span];
    struct cursor at = {.evaluator = evaluator, .index = span};
    struct tide_reader in = tide_reader(stored->events);
    struct tide_span_event event;

    if (filter->left == NULL)
        return true;
    if (in.rest.len == 0 || !(filter->field_columns & TIDE_SPAN_COLUMN_EVENTS))
        return holds_for_a_link(at, filter->left);
    at.event = &event;
    for (struct tide_slice from = in.rest;
         evaluator->err == TIDE_OK && tide_span_event_next(&in, stored->start_ns, &event);
         from = in.rest)
        if (holds_for_a_link(at, filter->left))
            return note_match(&at, true, from);
    return false;
}
