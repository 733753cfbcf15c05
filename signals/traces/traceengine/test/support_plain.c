#include "support_plain.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define COUNT(array) ((int)(sizeof(array) / sizeof((array)[0])))
#define PICK(array) ((array)[below(COUNT(array))])
#define IS(a, b) (strcmp(a, b) == 0)
#define KEYS 2

/* The types: 0 nil, b, i, f, d (duration), s, w (kind or status), a (array of the two items). */
struct value {
    char type;
    double number;
    const char *text;
    const struct value *items;
};

/* An event or a link. */
struct part {
    struct value own, attributes[KEYS];
};

struct span {
    int id, parent_id, parent, duration_ms, kind, status, left, right;
    const char *name, *service, *message;
    /* The span, its resource and its scope each have attributes. */
    struct value attributes[3][KEYS];
    struct part parts[2][2]; /* Events, links. */
    int part_counts[2];
};

struct trace {
    struct span spans[PLAIN_SPANS_MAX];
    int count;
};

struct node {
    const char *op; /* An operator, a function or a field; NULL for a literal. */
    const char *comparison;
    const struct node *left, *right;
    struct value value;
};

static const char *const words[] = {"x", "xy", "y"}, *const keys[KEYS] = {"a", "b"};
static const char *const kinds[] = {"unspecified", "internal", "server", "client"};
static const char *const statuses[] = {"unset", "ok", "error"};
static const char *const comparisons[] = {"=", "!=", "<", "<=", ">", ">="};
/* Regular expressions, and all words that they match. */
static const char *const patterns[][2] = {
    {"x", " x "}, {"x.*", " x xy "}, {"x|y", " x y "}, {".?y", " xy y "}};

static uint64_t state;
static struct trace traces[PLAIN_TRACES];
static struct node nodes[1000];
static const struct node *root;
static int node_count;
static char text[16384];
static size_t text_len;

void plain_seed(uint64_t seed)
{
    state = seed;
}

static int below(int count)
{
    state = state * 6364136223846793005u + 1442695040888963407u;
    return (int)((state >> 33) % (uint64_t)count);
}

static struct value number(char type, double value)
{
    return (struct value){.type = type, .number = value};
}

static struct value word(char type, const char *value)
{
    return (struct value){.type = type, .text = value};
}

/* ---- Random traces ---- */

static struct value random_attribute(void)
{
    static const struct value arrays[][2] = {{{'s', 0, "x", NULL}, {'s', 0, "y", NULL}},
                                             {{'i', 1, NULL, NULL}, {'i', 2, NULL, NULL}},
                                             {{'i', 1, NULL, NULL}, {'s', 0, "xy", NULL}}};
    const int choice = below(12);

    if (choice < 3)
        return number('i', below(4));
    if (choice < 6)
        return word('s', PICK(words));
    if (choice < 8)
        return choice == 6 ? number('f', below(6) / 2.0) : number('b', below(2));
    return choice == 8 ? (struct value){.type = 'a', .items = PICK(arrays)} : (struct value){0};
}

static void pack_value(struct tide_buf *out, struct value value)
{
    struct tide_attribute_value packed = {TIDE_ATTRIBUTE_INT, .integer = (int64_t)value.number};
    struct tide_buf items = {0};

    if (value.type == 's')
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_STRING,
                                               .bytes = tide_slice_str(value.text)};
    if (value.type == 'f')
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_DOUBLE, .number = value.number};
    if (value.type == 'b')
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_BOOL, .boolean = value.number != 0};
    if (value.type == 'a') {
        pack_value(&items, value.items[0]);
        pack_value(&items, value.items[1]);
        packed =
            (struct tide_attribute_value){TIDE_ATTRIBUTE_ARRAY, .bytes = tide_buf_view(&items)};
    }
    tide_attribute_value_pack(out, &packed);
    tide_buf_deinit(&items);
}

static struct tide_slice keep(struct tide_arena *arena, struct tide_buf *bytes)
{
    const struct tide_slice copy = tide_arena_copy(arena, tide_buf_view(bytes));

    tide_buf_deinit(bytes);
    return copy;
}

static struct tide_slice random_attributes(struct tide_arena *arena, struct value *values,
                                           const char *service)
{
    struct tide_buf out = {0};

    for (int i = 0; i < KEYS; i++) {
        values[i] = random_attribute();
        if (values[i].type != 0) {
            tide_buf_bytes(&out, tide_slice_str(keys[i]));
            pack_value(&out, values[i]);
        }
    }
    if (service != NULL) {
        tide_buf_bytes(&out, TIDE_SLICE("service.name"));
        pack_value(&out, word('s', service));
    }
    return keep(arena, &out);
}

static void random_parts(struct tide_arena *arena, struct span *span, struct tide_span *out)
{
    struct tide_buf events = {0}, links = {0};

    span->part_counts[0] = below(3);
    span->part_counts[1] = below(3);
    for (struct part *it = span->parts[0]; it < span->parts[0] + span->part_counts[0]; it++) {
        it->own = word('s', PICK(words));
        tide_span_event_pack(
            &events, out->start_ns,
            &(struct tide_span_event){out->start_ns, tide_slice_str(it->own.text),
                                      random_attributes(arena, it->attributes, NULL), 0});
    }
    for (struct part *it = span->parts[1]; it < span->parts[1] + span->part_counts[1]; it++)
        tide_span_link_pack(&links, &(struct tide_span_link){.attributes = random_attributes(
                                                                 arena, it->attributes, NULL)});
    out->events = keep(arena, &events);
    out->links = keep(arena, &links);
}

static void random_span(struct tide_arena *arena, struct span *span, int index,
                        struct tide_span *out)
{
    struct tide_span_resource *resource = tide_arena_new_array(arena, 1, sizeof(*resource));
    struct tide_span_scope *scope = tide_arena_new_array(arena, 1, sizeof(*scope));

    /* Some ids are repeated, some parents are missing, and some spans form cycles. */
    *span = (struct span){.id = below(10) == 0 ? 1 + below(4) : index + 1};
    span->parent_id = below(6) == 0 ? below(PLAIN_SPANS_MAX + 2)
                      : index == 0  ? 0
                                    : 1 + below(index);
    span->duration_ms = below(5);
    span->kind = below(COUNT(kinds));
    span->status = below(COUNT(statuses));
    span->name = PICK(words);
    span->service = PICK(words);
    span->message = PICK(words);
    resource->attributes = random_attributes(arena, span->attributes[1], span->service);
    resource->service = tide_slice_str(span->service);
    scope->attributes = random_attributes(arena, span->attributes[2], NULL);
    *out = (struct tide_span){.id = (uint64_t)span->id,
                              .parent_id = (uint64_t)span->parent_id,
                              .start_ns = out->start_ns,
                              .duration_ns = span->duration_ms * PLAIN_MS,
                              .resource = resource,
                              .scope = scope,
                              .name = tide_slice_str(span->name),
                              .status_message = tide_slice_str(span->message),
                              .kind = (uint8_t)span->kind,
                              .status = (uint8_t)span->status};
    out->attributes = random_attributes(arena, span->attributes[0], NULL);
    random_parts(arena, span, out);
}

static bool is_above(const struct trace *trace, int upper, int lower)
{
    for (int steps = 0; steps < trace->count && lower >= 0; steps++)
        if ((lower = trace->spans[lower].parent) == upper)
            return true;
    return false;
}

static int enumerate(struct trace *trace, int at, int last)
{
    trace->spans[at].left = ++last;
    for (int i = 0; i < trace->count; i++)
        if (trace->spans[i].parent == at)
            last = enumerate(trace, i, last);
    return trace->spans[at].right = last + 1;
}

static void link_spans(struct trace *trace)
{
    bool is_on_cycle[PLAIN_SPANS_MAX] = {0};
    int last = 0;

    for (struct span *span = trace->spans; span < trace->spans + trace->count; span++) {
        const int wanted =
            span->kind == TIDE_SPAN_KIND_SERVER ? TIDE_SPAN_KIND_CLIENT : TIDE_SPAN_KIND_SERVER;

        span->parent = -1;
        for (int i = 0; i < trace->count; i++)
            if (trace->spans[i].id == span->parent_id &&
                (span->parent < 0 ||
                 (trace->spans[i].kind == wanted && trace->spans[span->parent].kind != wanted)))
                span->parent = i;
        for (int i = trace->count; span->kind == TIDE_SPAN_KIND_SERVER && i-- > 0;)
            if (trace->spans[i].id == span->id && trace->spans[i].kind == TIDE_SPAN_KIND_CLIENT)
                span->parent = i;
    }
    for (int i = 0; i < trace->count; i++)
        is_on_cycle[i] = is_above(trace, i, i);
    for (int i = 0; i < trace->count; i++)
        if (is_on_cycle[i])
            trace->spans[i].parent = -1;
    for (int orphans = 0; orphans < 2; orphans++)
        for (int i = 0; i < trace->count; i++)
            if (trace->spans[i].parent < 0 && (trace->spans[i].parent_id != 0) == orphans)
                last = enumerate(trace, i, last);
}

const struct tide_trace *plain_traces(struct tide_arena *arena)
{
    struct tide_trace *out = tide_arena_new_array(arena, PLAIN_TRACES, sizeof(*out));

    for (int t = 0; t < PLAIN_TRACES; t++) {
        struct tide_span *spans = tide_arena_new_array(arena, PLAIN_SPANS_MAX, sizeof(*spans));

        traces[t].count = 1 + below(PLAIN_SPANS_MAX);
        for (int i = 0; i < traces[t].count; i++) {
            spans[i].start_ns = ((PLAIN_TRACES - t) * 1000 + i) * PLAIN_MS;
            random_span(arena, &traces[t].spans[i], i, &spans[i]);
        }
        link_spans(&traces[t]);
        out[t] = (struct tide_trace){
            .id = {0, (uint64_t)t + 1}, .spans = spans, .span_count = (size_t)traces[t].count};
    }
    return out;
}

/* ---- Random queries. Each function appends the text of its node. ---- */

TIDE_PRINTF(1, 2) static void put(const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    text_len += (size_t)vsnprintf(text + text_len, sizeof(text) - text_len, format, arguments);
    va_end(arguments);
}

static struct node *node_of(const char *op)
{
    nodes[node_count] = (struct node){.op = op};
    return &nodes[node_count++];
}

static const struct node *literal(struct value value)
{
    struct node *node = node_of(NULL);

    node->value = value;
    if (value.text != NULL)
        put(value.type == 's' ? "\"%s\"" : "%s", value.text);
    else
        put(value.type == 'f' ? "%.1f" : value.type == 'd' ? "%.0fns" : "%.0f", value.number);
    return node;
}

static const struct node *field(const char *name)
{
    put("%s ", name);
    return node_of(name);
}

static const struct node *attribute(void)
{
    static const char *const names[] = {
        ".a",      ".b",      "span.a", "span.b", "resource.a", "resource.b", "instrumentation.a",
        "event.a", "event.b", "link.a"};

    return field(PICK(names));
}

static const struct node *numeric(int depth)
{
    static const char *const names[] = {"span:childCount", "nestedSetLeft", "nestedSetRight",
                                        "nestedSetParent"};
    static const char *const operators[] = {"+", "-", "*", "/", "%", "neg"};
    struct node *node;

    if (depth == 0 || below(3) > 0)
        return below(3) > 0 ? attribute() : field(PICK(names));
    node = node_of(PICK(operators));
    put(IS(node->op, "neg") ? "(-" : "(");
    node->left = numeric(depth - 1);
    if (!IS(node->op, "neg")) {
        put(" %s ", node->op);
        node->right = below(2) ? numeric(0) : literal(number('i', below(3)));
    }
    put(")");
    return node;
}

/* Returns one side of a comparison of a type. */
static const struct node *side(int type, bool is_literal)
{
    static const char *const strings[] = {
        "name",          "span:name", "resource.service.name", ".service.name",
        "statusMessage", "rootName",  "trace:rootService",     "event:name"};
    static const char *const ids[] = {"1", "02", "0000000000000003"};

    switch (type) {
    case 0:
        return is_literal ? literal(word('w', PICK(kinds))) : field("kind");
    case 1:
        return is_literal ? literal(word('w', PICK(statuses))) : field("status");
    case 2:
        return is_literal ? literal(word('s', PICK(ids)))
                          : field(below(2)   ? "trace:id"
                                  : below(2) ? "span:id"
                                             : "span:parentID");
    case 3:
        return is_literal ? literal(number('d', below(5) * 1e6))
                          : field(below(4) ? "duration" : "traceDuration");
    case 4:
    case 5:
        return is_literal ? literal(below(3) ? number('i', below(4)) : number('f', below(6) / 2.0))
                          : numeric(2);
    default:
        return is_literal ? literal(word('s', PICK(words)))
               : below(2) ? attribute()
                          : field(PICK(strings));
    }
}

static const struct node *condition(int depth)
{
    const int choice = below(depth == 0 ? 13 : 20), type = below(8);
    struct node *node = node_of("");

    put("(");
    if (choice < 10) {
        const bool is_flipped = below(5) == 0;

        node->op = below(3) == 0 ? "=" : comparisons[below(type < 3 ? 2 : 6)];
        node->left = side(type, is_flipped);
        put(" %s ", node->op);
        node->right = side(type, !is_flipped && (type < 3 || below(8) > 0));
    } else if (choice == 10) {
        const int pattern = below(COUNT(patterns));

        node->op = below(2) ? "=~" : "!~";
        node->left = side(6, false);
        node->value.text = patterns[pattern][1];
        put("%s `%s`", node->op, patterns[pattern][0]);
    } else if (choice < 13) {
        node->op = choice == 11 ? "" : below(2) ? "!= nil" : "= nil";
        node->left = attribute();
        put("%s", node->op);
    } else if (choice == 13) {
        put("%s", node->op = "!");
        node->left = condition(depth - 1);
    } else {
        node->left = condition(depth - 1);
        put(" %s ", node->op = below(2) ? "&&" : "||");
        node->right = condition(depth - 1);
    }
    put(")");
    return node;
}

static const struct node *pipeline(int depth);

static const struct node *sets(int depth)
{
    static const char *const operators[] = {"&&", "||", "||", ">",   "<",   ">>",
                                            "<<", "~",  "!>", "!<",  "!>>", "!<<",
                                            "!~", "&>", "&<", "&>>", "&<<", "&~"};
    struct node *node = node_of("{}");

    if (depth == 0 || below(2) == 0) {
        put("{");
        node->left = below(6) == 0 ? NULL : condition(below(3));
        put("}");
        return node;
    }
    node->left = pipeline(depth - 1);
    put(" %s ", node->op = PICK(operators));
    node->right = pipeline(depth - 1);
    return node;
}

static const struct node *stage(int depth)
{
    static const char *const names[] = {"by",  "by",  "coalesce", "select", "count",
                                        "min", "max", "sum",      "avg"};
    struct node *node;

    if (below(4) == 0)
        return sets(depth);
    node = node_of(PICK(names));
    put("%s(", node->op);
    if (IS(node->op, "by") || IS(node->op, "select"))
        node->left = IS(node->op, "by") && below(2) ? numeric(1) : side(6, false);
    else if (!IS(node->op, "coalesce") && !IS(node->op, "count"))
        node->left = numeric(1);
    put(")");
    if (!IS(node->op, "by") && !IS(node->op, "select") && !IS(node->op, "coalesce")) {
        put(" %s ", node->comparison = PICK(comparisons));
        node->right = literal(number('i', 1 + below(3)));
    }
    return node;
}

static const struct node *pipeline(int depth)
{
    const struct node *last;

    put("(");
    last = sets(depth);
    for (int i = 0; i < 3 && below(3) == 0; i++) {
        struct node *pipe = node_of("|");

        put(" | ");
        pipe->left = last;
        pipe->right = stage(depth > 0);
        last = pipe;
    }
    put(")");
    return last;
}

const char *plain_query(void)
{
    bool has_result = false;

    /* Queries without a result show little, so most of them are replaced. */
    for (int tries = 0; tries < 2 && !has_result; tries++) {
        node_count = 0;
        text_len = 0;
        root = pipeline(2);
        for (int i = 0; i < PLAIN_TRACES && !has_result; i++)
            has_result = plain_evaluate(i).count > 0;
    }
    return text;
}

/* ---- The evaluator ---- */

/* A span, with one of its events and links, or -1 for the first that has a field. */
struct place {
    const struct trace *trace;
    const struct span *span;
    int parts[2];
};

static struct value part_value(struct place at, int kind, const char *name)
{
    for (int i = 0; i < at.span->part_counts[kind]; i++) {
        const struct part *part = &at.span->parts[kind][i];
        const struct value value =
            IS(name, "event:name") ? part->own : part->attributes[name[strlen(name) - 1] - 'a'];

        if (at.parts[kind] < 0 ? value.type != 0 : at.parts[kind] == i)
            return value;
    }
    return (struct value){0};
}

static struct value trace_value(const struct trace *trace, const char *name)
{
    const struct span *first = NULL;
    int end_ms = 0;

    for (int i = trace->count; i-- > 0;) {
        first = trace->spans[i].parent_id == 0 ? &trace->spans[i] : first;
        end_ms =
            i + trace->spans[i].duration_ms > end_ms ? i + trace->spans[i].duration_ms : end_ms;
    }
    if (IS(name, "trace:id"))
        return number('i', (double)(trace - traces + 1));
    if (IS(name, "traceDuration"))
        return number('d', end_ms * 1e6);
    return word('s', first == NULL ? "" : IS(name, "rootName") ? first->name : first->service);
}

static struct value field_value(struct place at, const char *name)
{
    const struct span *span = at.span;
    const int key = name[strlen(name) - 1] - 'a';
    int children = 0;

    if (strncmp(name, "event", 5) == 0 || strncmp(name, "link", 4) == 0)
        return part_value(at, name[0] == 'l', name);
    if (strncmp(name, "trace", 5) == 0 || IS(name, "rootName"))
        return trace_value(at.trace, name);
    if (strstr(name, "service.name") != NULL)
        return word('s', span->service);
    if (name[0] == '.')
        return span->attributes[span->attributes[0][key].type == 0][key];
    if (strchr(name, '.') != NULL)
        return span->attributes[name[0] == 's' ? 0 : name[0] == 'r' ? 1 : 2][key];
    if (IS(name, "name") || IS(name, "span:name") || IS(name, "statusMessage"))
        return word('s', IS(name, "statusMessage") ? span->message : span->name);
    if (IS(name, "kind") || IS(name, "status"))
        return word('w', IS(name, "kind") ? kinds[span->kind] : statuses[span->status]);
    if (IS(name, "duration"))
        return number('d', span->duration_ms * 1e6);
    if (IS(name, "span:id") || IS(name, "span:parentID"))
        return number('i', IS(name, "span:id") ? span->id : span->parent_id);
    if (IS(name, "nestedSetParent"))
        return number('i', span->parent >= 0 ? at.trace->spans[span->parent].left
                                             : -(span->parent_id == 0));
    for (int i = 0; i < at.trace->count; i++)
        children += at.trace->spans[i].parent == span - at.trace->spans;
    return number('i', IS(name, "nestedSetLeft")    ? span->left
                       : IS(name, "nestedSetRight") ? span->right
                                                    : children);
}

static bool is_number(struct value value)
{
    return value.type == 'i' || value.type == 'f' || value.type == 'd';
}

static bool holds(const char *op, struct value a, struct value b)
{
    char spaced[16];

    if (a.type == 0 || b.type == 0 || (a.type == 'a' && b.type == 'a'))
        return false;
    if (a.type == 'a' || b.type == 'a') {
        const bool first = a.type == 'a' ? holds(op, a.items[0], b) : holds(op, a, b.items[0]);
        const bool second = a.type == 'a' ? holds(op, a.items[1], b) : holds(op, a, b.items[1]);

        return op[0] == '!' ? first && second : first || second;
    }
    if ((a.type != b.type && !(is_number(a) && is_number(b))) ||
        (a.type == 'b' && (op[0] == '<' || op[0] == '>')))
        return false;
    if (op[1] == '~') {
        (void)snprintf(spaced, sizeof(spaced), " %s ", a.text);
        return (strstr(b.text, spaced) != NULL) == (op[0] == '=');
    }
    if (a.text != NULL)
        a.number = strcmp(a.text, b.text);
    if (op[0] == '!')
        return a.number != b.number;
    return (strchr(op, '=') != NULL && a.number == b.number) ||
           (op[0] == '<' && a.number < b.number) || (op[0] == '>' && a.number > b.number);
}

static struct value calculate(char op, struct value a, struct value b)
{
    const bool is_whole = a.type == 'i' && b.type == 'i';
    const double x = a.number, y = b.number;
    double result;

    if (!is_number(a) || !is_number(b) || (is_whole && y == 0 && (op == '/' || op == '%')))
        return (struct value){0};
    result = op == '+'   ? x + y
             : op == '-' ? x - y
             : op == '*' ? x * y
             : op == '/' ? x / y
                         : fmod(x, y);
    return is_whole ? number('i', (double)(int64_t)result) : number('f', result);
}

static bool is_true(struct value value)
{
    return value.type == 'b' && value.number != 0;
}

static bool is_id(const struct node *node)
{
    return node->op != NULL && (strstr(node->op, ":id") != NULL || strstr(node->op, "ID") != NULL);
}

static struct value value_of(struct place at, const struct node *node)
{
    const char *op = node->op;
    struct value a, b;

    if (node->left == NULL)
        return op == NULL ? node->value : field_value(at, op);
    a = value_of(at, node->left);
    if (IS(op, "") || strstr(op, "nil") != NULL)
        return IS(op, "") ? a : number('b', (a.type == 0) == (op[0] == '='));
    if (IS(op, "!"))
        return a.type == 'b' ? number('b', a.number == 0) : (struct value){0};
    if (IS(op, "neg"))
        return calculate('*', a, number('i', -1));
    if (node->right == NULL)
        return number('b', holds(op, a, word('s', node->value.text)));
    b = value_of(at, node->right);
    if (op[0] == '&' || op[0] == '|')
        return number('b', op[0] == '&' ? is_true(a) && is_true(b) : is_true(a) || is_true(b));
    if (is_id(node->left))
        b = number('i', strtod(b.text, NULL));
    if (is_id(node->right))
        a = number('i', strtod(a.text, NULL));
    return strchr("+-*/%", op[0]) != NULL ? calculate(op[0], a, b) : number('b', holds(op, a, b));
}

/* For each span: the event and the link with which it has first passed a filter, or -1. */
static int matched[PLAIN_SPANS_MAX][2];

static bool names(const struct node *node, const char *scope)
{
    return node != NULL && ((node->op != NULL && strncmp(node->op, scope, strlen(scope)) == 0) ||
                            names(node->left, scope) || names(node->right, scope));
}

static bool passes(const struct trace *trace, int index, const struct node *test)
{
    const struct span *span = &trace->spans[index];

    for (int event = 0; event == 0 || event < span->part_counts[0]; event++)
        for (int link = 0; link == 0 || link < span->part_counts[1]; link++)
            if (test == NULL ||
                is_true(value_of((struct place){trace, span, {event, link}}, test))) {
                if (matched[index][0] < 0 && names(test, "event"))
                    matched[index][0] = event;
                if (matched[index][1] < 0 && names(test, "link"))
                    matched[index][1] = link;
                return true;
            }
    return false;
}

static bool is_related(const struct trace *trace, const char *op, int left, int right)
{
    const struct span *a = &trace->spans[left], *b = &trace->spans[right];

    if (op[0] == '~')
        return a != b &&
               ((a->parent >= 0 && a->parent == b->parent) ||
                (a->parent_id == 0 && b->parent_id == 0 && a->parent < 0 && b->parent < 0));
    if (op[0] == '>')
        return op[1] == 0 ? b->parent == left : is_above(trace, left, right);
    return op[1] == 0 ? a->parent == right : is_above(trace, right, left);
}

static struct plain_sets run(const struct trace *trace, const struct node *node,
                             struct plain_sets in);

static unsigned all_of(struct plain_sets in)
{
    unsigned mask = 0;

    for (int i = 0; i < in.count; i++)
        mask |= in.masks[i];
    return mask;
}

static unsigned join(const struct trace *trace, const struct node *node, unsigned mask)
{
    const unsigned right = all_of(run(trace, node->right, (struct plain_sets){{mask}, 1}));
    const char *op = node->op;
    /* The order decides which filter a span passes first. */
    const unsigned left = right == 0 && !IS(op, "||")
                              ? 0
                              : all_of(run(trace, node->left, (struct plain_sets){{mask}, 1}));
    unsigned lefts = 0, rights = 0;

    if (IS(op, "&&") || IS(op, "||"))
        return op[0] == '|' || (left != 0 && right != 0) ? left | right : 0;
    for (int a = 0; a < trace->count; a++)
        for (int b = 0; b < trace->count; b++)
            if (left >> a & 1 && right >> b & 1 &&
                is_related(trace, op + (op[0] == '!' || op[0] == '&'), a, b)) {
                lefts |= 1u << a;
                rights |= 1u << b;
            }
    return op[0] == '!' ? right & ~rights : op[0] == '&' ? lefts | rights : rights;
}

static struct value value_at(const struct trace *trace, int index, const struct node *node)
{
    return value_of(
        (struct place){trace, &trace->spans[index], {matched[index][0], matched[index][1]}}, node);
}

static bool aggregate_holds(const struct trace *trace, const struct node *node, unsigned mask)
{
    double count = 0, sum = 0, min = INFINITY, max = -INFINITY;
    const char *op = node->op;

    for (int i = 0; i < trace->count; i++) {
        const struct value value =
            node->left == NULL ? number('i', 1) : value_at(trace, i, node->left);

        if (mask >> i & 1 && is_number(value) && !isnan(value.number)) {
            count++;
            sum += value.number;
            min = fmin(min, value.number);
            max = fmax(max, value.number);
        }
    }
    return count > 0 && holds(node->comparison,
                              number('f', IS(op, "min")   ? min
                                          : IS(op, "max") ? max
                                          : IS(op, "avg") ? sum / count
                                                          : sum),
                              node->right->value);
}

static bool is_same(struct value a, struct value b)
{
    return a.type == b.type && a.items == b.items &&
           (a.text != NULL ? IS(a.text, b.text)
                           : a.number == b.number || (isnan(a.number) && isnan(b.number)));
}

/* Returns the first set that a stage makes of *mask, and removes the spans that it has decided on.
 */
static unsigned take(const struct trace *trace, const struct node *node, unsigned *mask)
{
    const unsigned all = *mask;
    const bool is_by = IS(node->op, "by");
    unsigned kept = 0;

    *mask = 0;
    if (node->comparison != NULL)
        return aggregate_holds(trace, node, all) ? all : 0;
    if (!is_by && !IS(node->op, "{}"))
        return IS(node->op, "select") ? all : join(trace, node, all);
    for (int i = 0; i < trace->count; i++)
        if (all >> i & 1 && (is_by ? is_same(value_at(trace, i, node->left),
                                             value_at(trace, __builtin_ctz(all), node->left))
                                   : passes(trace, i, node->left)))
            kept |= 1u << i;
    *mask = is_by ? all & ~kept : 0;
    return kept;
}

static struct plain_sets run(const struct trace *trace, const struct node *node,
                             struct plain_sets in)
{
    struct plain_sets out = {{0}, 0};

    if (IS(node->op, "|"))
        return run(trace, node->right, run(trace, node->left, in));
    if (IS(node->op, "coalesce"))
        return (struct plain_sets){{all_of(in)}, in.count > 0};
    for (int i = 0; i < in.count; i++)
        while (in.masks[i] != 0) {
            const unsigned kept = take(trace, node, &in.masks[i]);

            if (kept != 0)
                out.masks[out.count++] = kept;
        }
    return out;
}

struct plain_sets plain_evaluate(int trace)
{
    memset(matched, -1, sizeof(matched));
    return run(&traces[trace], root, (struct plain_sets){{(1u << traces[trace].count) - 1}, 1});
}
