/* Turns Jaeger's search into one filter of TraceQL, so that it has the same evaluator and hints. */
#include "job_private.h"

#include <ctype.h>

/* Tags that Jaeger shows for fields of a span. An attribute with such a key matches as well. */
static const struct {
    const char *key;
    enum tide_traceql_source source;
} field_tags[] = {
    {"span.kind", TIDE_TRACEQL_SPAN_KIND},
    {"span.status", TIDE_TRACEQL_SPAN_STATUS},
    {"otel.status_code", TIDE_TRACEQL_SPAN_STATUS},
    {"otel.status_description", TIDE_TRACEQL_SPAN_STATUS_MESSAGE},
    {"scope.name", TIDE_TRACEQL_INSTRUMENTATION_NAME},
    {"otel.scope.name", TIDE_TRACEQL_INSTRUMENTATION_NAME},
    {"scope.version", TIDE_TRACEQL_INSTRUMENTATION_VERSION},
    {"otel.scope.version", TIDE_TRACEQL_INSTRUMENTATION_VERSION},
    {"event", TIDE_TRACEQL_EVENT_NAME},
};

struct builder {
    struct tide_arena *arena;
    const struct tide_traceql_node *all; /* The conditions so far. */
    bool has_failed;
};

static const struct tide_traceql_node *node_of(struct builder *b, struct tide_traceql_node node)
{
    const struct tide_traceql_node *copy = tide_traceql_node_new(b->arena, &node);

    b->has_failed = b->has_failed || copy == NULL;
    return copy;
}

static const struct tide_traceql_node *binary(struct builder *b,
                                              const struct tide_traceql_node *left,
                                              enum tide_traceql_op op,
                                              const struct tide_traceql_node *right)
{
    return node_of(b, (struct tide_traceql_node){.op = op, .left = left, .right = right});
}

static const struct tide_traceql_node *comparison(struct builder *b,
                                                  struct tide_traceql_field field,
                                                  enum tide_traceql_op op,
                                                  struct tide_traceql_value value)
{
    return binary(
        b, node_of(b, (struct tide_traceql_node){.op = TIDE_TRACEQL_FIELD, .field = field}), op,
        node_of(b, (struct tide_traceql_node){.op = TIDE_TRACEQL_LITERAL, .value = value}));
}

static void add(struct builder *b, const struct tide_traceql_node *condition)
{
    b->all = b->all == NULL ? condition : binary(b, b->all, TIDE_TRACEQL_AND, condition);
}

static void add_intrinsic(struct builder *b, enum tide_traceql_source source,
                          enum tide_traceql_op op, struct tide_traceql_value value)
{
    add(b, comparison(b, (struct tide_traceql_field){.source = source}, op, value));
}

/* Reads a keyword in any case. Returns other text as a string. */
static struct tide_traceql_value keyword_of(struct tide_slice text)
{
    struct tide_traceql_value value = tide_traceql_string(text);
    uint8_t lower[16];

    for (size_t i = 0; i < text.len && i < sizeof(lower); i++)
        lower[i] = (uint8_t)tolower(text.ptr[i]);
    if (text.len <= sizeof(lower))
        (void)tide_traceql_keyword((struct tide_slice){lower, text.len}, &value);
    return value;
}

static void add_tag(struct builder *b, struct tide_slice key, struct tide_slice text)
{
    const struct tide_traceql_value keyword = keyword_of(text);
    struct tide_traceql_node tag = {.op = TIDE_TRACEQL_TAG, .value = tide_traceql_string(text)};
    const struct tide_traceql_node *condition;

    if (tide_slice_eq(key, TIDE_SLICE("error")) && keyword.type == TIDE_TRACEQL_BOOL) {
        add_intrinsic(b, TIDE_TRACEQL_SPAN_STATUS,
                      keyword.integer != 0 ? TIDE_TRACEQL_EQ : TIDE_TRACEQL_NE,
                      tide_traceql_integer(TIDE_TRACEQL_STATUS, TIDE_SPAN_STATUS_ERROR));
        return;
    }
    if (!tide_traceql_field_of(key, &tag.field) || tag.field.source != TIDE_TRACEQL_RESOURCE)
        tag.field = (struct tide_traceql_field){TIDE_TRACEQL_UNSCOPED, key};
    condition = node_of(b, tag);
    for (size_t i = 0; i < sizeof(field_tags) / sizeof(field_tags[0]); i++) {
        const struct tide_traceql_field field = {.source = field_tags[i].source};
        const bool is_text = tide_traceql_sources[field.source].type == TIDE_TRACEQL_STRING;

        if (tide_slice_eq(key, tide_slice_str(field_tags[i].key)))
            condition =
                binary(b, comparison(b, field, TIDE_TRACEQL_EQ, is_text ? tag.value : keyword),
                       TIDE_TRACEQL_OR, condition);
    }
    add(b, condition);
}

enum tide_err tide__traces_jaeger_filter(const struct tide__traces_request *request,
                                         struct tide_arena *arena,
                                         const struct tide_traceql_node **out,
                                         struct tide_diag *diag)
{
    const struct tide_traceql_field service = {TIDE_TRACEQL_RESOURCE, TIDE_SLICE("service.name")};
    struct tide_reader tags = tide_reader(request->tags);
    struct builder b = {.arena = arena};
    size_t count = 0;

    if (request->service.len > 0)
        add(&b, comparison(&b, service, TIDE_TRACEQL_EQ, tide_traceql_string(request->service)));
    if (request->name.len > 0)
        add_intrinsic(&b, TIDE_TRACEQL_SPAN_NAME, TIDE_TRACEQL_EQ,
                      tide_traceql_string(request->name));
    if (request->duration_min_ns > 0)
        add_intrinsic(&b, TIDE_TRACEQL_SPAN_DURATION, TIDE_TRACEQL_GE,
                      tide_traceql_integer(TIDE_TRACEQL_INT, request->duration_min_ns));
    if (request->duration_max_ns > 0)
        add_intrinsic(&b, TIDE_TRACEQL_SPAN_DURATION, TIDE_TRACEQL_LE,
                      tide_traceql_integer(TIDE_TRACEQL_INT, request->duration_max_ns));
    add_intrinsic(&b, TIDE_TRACEQL_SPAN_START, TIDE_TRACEQL_GE,
                  tide_traceql_integer(TIDE_TRACEQL_INT, request->start_ns));
    add_intrinsic(&b, TIDE_TRACEQL_SPAN_START, TIDE_TRACEQL_LT,
                  tide_traceql_integer(TIDE_TRACEQL_INT, request->end_ns));
    for (struct tide_attribute tag; tide_attribute_next(&tags, &tag);) {
        if (++count > TIDE_TRACES_CRITERIA_TAGS_MAX || tag.value.type != TIDE_ATTRIBUTE_STRING)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "a search takes at most %u tags, whose values are strings",
                                 TIDE_TRACES_CRITERIA_TAGS_MAX);
        add_tag(&b, tag.key, tag.value.bytes);
    }
    *out = node_of(&b, (struct tide_traceql_node){.op = TIDE_TRACEQL_FILTER, .left = b.all});
    return b.has_failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}
