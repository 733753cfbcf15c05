/* The names and values of tags, for the completion in editors. A key is a byte for the scope of a
 * name or the type of a value, and then the text. */
#include "engine_private.h"

/* A search for tags ends when so many matching spans, or so many spans in all, have added nothing.
 */
#define STALE_MATCHES_MAX 100000u
#define STALE_SPANS_MAX 2000000u
/* Longer texts are left out, since nobody picks them from a list. */
#define TEXT_BYTES_MAX 2048u
/* The most conditions of an invalid query that are tried. */
#define CONDITIONS_MAX 32u

static const struct {
    const char *name;
    enum tide_traceql_source source;
} scope_infos[TIDE_TRACES_TAG_SCOPES] = {
    [TIDE_TRACES_TAGS_RESOURCE] = {"resource", TIDE_TRACEQL_RESOURCE},
    [TIDE_TRACES_TAGS_SPAN] = {"span", TIDE_TRACEQL_SPAN},
    [TIDE_TRACES_TAGS_EVENT] = {"event", TIDE_TRACEQL_EVENT},
    [TIDE_TRACES_TAGS_LINK] = {"link", TIDE_TRACEQL_LINK},
    [TIDE_TRACES_TAGS_INSTRUMENTATION] = {"instrumentation", TIDE_TRACEQL_INSTRUMENTATION},
    [TIDE_TRACES_TAGS_INTRINSIC] = {"intrinsic", TIDE_TRACEQL_SPAN_NAME}};

/* The types of values, by their byte in a key. */
enum value_type { STRING, INT, FLOAT, BOOL, DURATION, KEYWORD };
static const char *const type_names[] = {"string", "int", "float", "bool", "duration", "keyword"};

const char *tide_traces_tag_scope_name(enum tide_traces_tag_scope scope)
{
    return scope_infos[scope].name;
}

/* ---- Where the traces are ---- */

struct collector {
    struct tide__traces_job *job;
    struct tide_traceql_field field;         /* For values. */
    unsigned sources;                        /* For names: those that are not full yet. */
    uint32_t counts[TIDE_TRACES_TAG_SCOPES]; /* Values use the first. */
    uint64_t stale_matches, stale_spans;
    enum tide_err err;
};

/* Adds a key. One more than the limit is kept, which shows the querier that there are more. Returns
 * whether there is room for another. */
static bool add(struct collector *collector, uint32_t *count, uint8_t kind, struct tide_slice text)
{
    struct tide__traces_worker *worker = &collector->job->workers[0];
    const size_t before = worker->table.count;

    if (collector->err == TIDE_OK && *count <= collector->job->request->limit &&
        text.len <= TEXT_BYTES_MAX) {
        tide_buf_byte(&worker->buffers[0], kind);
        tide_buf_slice(&worker->buffers[0], text);
        collector->err = tide__traces_count(worker);
    }
    if (worker->table.count > before) {
        collector->stale_matches = collector->stale_spans = 0;
        (*count)++;
    }
    return *count <= collector->job->request->limit;
}

static bool add_name(void *context, const struct tide_traceql_field *field,
                     struct tide_traceql_value value)
{
    struct collector *collector = context;
    uint8_t scope = 0;

    (void)value;
    while (scope_infos[scope].source != field->source)
        scope++;
    if (!add(collector, &collector->counts[scope], scope, field->key))
        collector->sources &= ~(1u << field->source);
    return true;
}

static bool add_value(void *context, const struct tide_traceql_field *field,
                      struct tide_traceql_value value)
{
    static const uint8_t types[TIDE_TRACEQL_ANY] = {
        [TIDE_TRACEQL_INT] = INT,        [TIDE_TRACEQL_FLOAT] = FLOAT,
        [TIDE_TRACEQL_BOOL] = BOOL,      [TIDE_TRACEQL_DURATION] = DURATION,
        [TIDE_TRACEQL_STATUS] = KEYWORD, [TIDE_TRACEQL_KIND] = KEYWORD};
    struct collector *collector = context;
    char room[TIDE_TRACEQL_TEXT_BYTES];
    struct tide_reader in;

    if (value.type != TIDE_TRACEQL_ARRAY)
        return add(collector, &collector->counts[0], types[value.type],
                   tide_traceql_value_text(value, room));
    in = tide_reader(value.bytes);
    for (struct tide_attribute_value item; tide_attribute_value_next(&in, &item);) {
        value = tide_traceql_value_of(&item);
        if (value.type != TIDE_TRACEQL_NIL && value.type != TIDE_TRACEQL_ARRAY)
            (void)add_value(context, field, value);
    }
    return true;
}

static bool is_done(void *context, int64_t bound_ns)
{
    struct collector *collector = context;
    const struct tide__traces_request *request = collector->job->request;

    (void)bound_ns;
    collector->job->is_partial =
        collector->stale_matches >= STALE_MATCHES_MAX ||
        collector->stale_spans >= STALE_SPANS_MAX ||
        (request->kind == TIDE__TAG_NAMES ? collector->sources == 0
                                          : collector->counts[0] > request->limit);
    return collector->job->is_partial;
}

static enum tide_err take_trace(void *context, struct tide__traces_worker *worker,
                                const struct tide_trace *trace)
{
    struct collector *collector = context;

    collector->stale_spans += trace->span_count;
    for (const struct tide_traceql_set *set =
             tide_traceql_evaluate(worker->evaluator, collector->job->query.root);
         set != NULL; set = set->next)
        for (size_t i = 0; i < set->count; i++) {
            collector->stale_matches++;
            if (collector->job->request->kind == TIDE__TAG_NAMES)
                tide_traceql_attributes(worker->evaluator, collector->sources, set->spans[i],
                                        add_name, collector);
            else
                tide_traceql_field_values(worker->evaluator, &collector->field, set->spans[i],
                                          add_value, collector);
        }
    return collector->err;
}

static enum tide_err take_operation(void *context, const struct tide_span_operation *operation)
{
    struct collector *collector = context;
    const enum tide_traceql_source source = collector->field.source;

    (void)add_value(collector, NULL,
                    source == TIDE_TRACEQL_SPAN_KIND
                        ? tide_traceql_integer(TIDE_TRACEQL_KIND, operation->kind)
                        : tide_traceql_string(source == TIDE_TRACEQL_SPAN_NAME
                                                  ? operation->name
                                                  : operation->service));
    return collector->err;
}

/* Returns whether the index of operations has the values, and gets the service of the query. */
static bool is_indexed(const struct tide_traceql_field *field,
                       const struct tide_traceql_node *query, struct tide_slice *service)
{
    const struct tide_traceql_node *condition = query->left;

    *service = TIDE_SLICE("");
    if (query->op != TIDE_TRACEQL_FILTER ||
        (!tide_traceql_is_service(field) && field->source != TIDE_TRACEQL_SPAN_NAME &&
         field->source != TIDE_TRACEQL_SPAN_KIND))
        return false;
    if (condition == NULL || condition->op == TIDE_TRACEQL_LITERAL)
        return condition == NULL || condition->value.integer != 0;
    if (condition->op != TIDE_TRACEQL_EQ || !tide_traceql_is_service(&condition->left->field) ||
        condition->right->value.type != TIDE_TRACEQL_STRING)
        return false;
    *service = condition->right->value.bytes;
    return service->len > 0;
}

static struct tide_traceql_field field_of(struct tide_slice tag)
{
    struct tide_traceql_field field;

    if (!tide_traceql_field_of(tag, &field))
        field = (struct tide_traceql_field){TIDE_TRACEQL_UNSCOPED, tag};
    if (field.key.len >= 2 && field.key.ptr[0] == '"' && field.key.ptr[field.key.len - 1] == '"')
        field.key = (struct tide_slice){field.key.ptr + 1, field.key.len - 2};
    /* Old clients ask for the services in this way. */
    if (field.source == TIDE_TRACEQL_UNSCOPED &&
        tide_slice_eq(field.key, TIDE_SLICE("service.name")))
        field.source = TIDE_TRACEQL_RESOURCE;
    return field;
}

static enum tide_err collect_values(struct collector *collector,
                                    struct tide__traces_consumer consumer)
{
    struct tide__traces_job *job = collector->job;
    const struct tide_traces_source *source = job->local->source;
    /* `query | { field != nil }` lets the source skip what does not have the attribute. */
    const struct tide_traceql_node field = {.op = TIDE_TRACEQL_FIELD, .field = collector->field};
    const struct tide_traceql_node exists = {.op = TIDE_TRACEQL_EXISTS, .left = &field};
    const struct tide_traceql_node filter = {.op = TIDE_TRACEQL_FILTER, .left = &exists};
    const struct tide_traceql_node both = {
        .op = TIDE_TRACEQL_PIPE,
        .left = consumer.query,
        .right = &filter,
        .columns = consumer.query->columns | tide_traceql_sources[collector->field.source].column};
    struct tide_slice service;

    if (is_indexed(&collector->field, consumer.query, &service))
        return source->operations(source->context, &job->select, service, take_operation, collector,
                                  job->shared->diag);
    consumer.columns = 0;
    consumer.query = &both;
    return tide__traces_scan(job, consumer);
}

enum tide_err tide__traces_job_tags(struct tide__traces_job *job)
{
    struct collector collector = {.job = job, .field = field_of(job->request->tag)};
    struct tide__traces_consumer consumer = {
        .take = take_trace, .is_done = is_done, .context = &collector};
    enum tide_err err = tide__traces_job_parse(job);

    if (err != TIDE_OK)
        return err;
    consumer.query = job->query.root;
    for (unsigned scope = 0; scope < TIDE_TRACES_TAGS_INTRINSIC; scope++)
        if (job->request->scopes & 1u << scope) {
            collector.sources |= 1u << scope_infos[scope].source;
            consumer.columns |= tide_traceql_sources[scope_infos[scope].source].column;
        }
    if (job->request->kind == TIDE__TAG_VALUES)
        err = collect_values(&collector, consumer);
    else if (collector.sources != 0)
        err = tide__traces_scan(job, consumer);
    return err == TIDE_OK ? tide__traces_counts_send(job) : err;
}

/* ---- The querier ---- */

/* Returns TIDE_END if a text is no query for span sets. */
static enum tide_err try_query(struct tide__traces_result *result, struct tide_slice text)
{
    const enum tide_err err = tide__traces_parse(result, text, NULL);

    return err == TIDE_ERR_INVALID || result->query.metric_count > 0 ? TIDE_END : err;
}

/* Appends a filter with the valid conditions of the first `{ a && b && …` in a text. */
static enum tide_err repair(struct tide__traces_result *result, struct tide_slice text,
                            struct tide_buf *out)
{
    const size_t open = tide_slice_find(text, TIDE_SLICE("{")),
                 close = tide_slice_find(text, TIDE_SLICE("}"));
    const size_t end = close < text.len ? close : text.len;
    /* With ||, leaving a condition out could lose spans. */
    size_t at = open < end && tide_slice_find(text, TIDE_SLICE("||")) == SIZE_MAX ? open + 1 : end;
    enum tide_err err = TIDE_OK;

    tide_buf_str(out, "{");
    for (unsigned i = 0; at < end && i < CONDITIONS_MAX && (err == TIDE_OK || err == TIDE_END);
         i++) {
        struct tide_slice condition = {text.ptr + at, end - at};
        const size_t len = tide_slice_find(condition, TIDE_SLICE("&&")), kept = out->len;

        condition.len = len < condition.len ? len : condition.len;
        at += condition.len + 2;
        tide_buf_str(out, kept > 1 ? "&&" : "");
        tide_buf_slice(out, condition);
        tide_buf_str(out, "}");
        err = out->failed ? TIDE_ERR_NO_MEMORY : try_query(result, tide_buf_view(out));
        out->len = err == TIDE_OK && result->query.root->left != NULL ? out->len - 1 : kept;
    }
    tide_buf_str(out, "}");
    return err == TIDE_OK || err == TIDE_END ? tide_buf_ok(out) : err;
}

static void read_name(struct tide_reader *key, uint64_t count, void *item)
{
    struct tide_traces_tag *tag = item;

    (void)count;
    tag->scope = (enum tide_traces_tag_scope)tide_get_kind(key, TIDE_TRACES_TAGS_INTRINSIC);
    tag->text = tide_get_slice(key, key->rest.len);
}

static void read_value(struct tide_reader *key, uint64_t count, void *item)
{
    struct tide_traces_tag *tag = item;

    (void)count;
    tag->type = type_names[tide_get_kind(key, KEYWORD)];
    tag->text = tide_get_slice(key, key->rest.len);
}

static int compare_tags(const void *a, const void *b)
{
    const struct tide_traces_tag *x = a, *y = b;
    const int order =
        x->scope != y->scope ? (int)x->scope - (int)y->scope : tide_slice_cmp(x->text, y->text);

    return order != 0 || x->type == NULL ? order : strcmp(x->type, y->type);
}

static enum tide_err add_intrinsics(struct tide__traces_result *result, struct tide_buf *key)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 2 * (size_t)TIDE_TRACEQL_SPAN_NAME;
         i < 2 * (size_t)TIDE_TRACEQL_SPAN_START && err == TIDE_OK; i++) {
        const struct tide_traceql_source_info *info = &tide_traceql_sources[i / 2];
        const char *name = i % 2 == 0 ? info->name : info->scoped_name;

        if (name == NULL)
            continue;
        tide_buf_byte(key, TIDE_TRACES_TAGS_INTRINSIC);
        tide_buf_str(key, name);
        err = tide_buf_ok(key);
        if (err == TIDE_OK)
            (void)tide_query_memory_entry(&result->memory, &result->table, tide_buf_view(key),
                                          sizeof(struct tide__count), &err);
        tide_buf_reset(key);
    }
    return err;
}

static enum tide_err fetch_tags(struct tide__traces_result *result, uint32_t limit,
                                struct tide_traces_result **out)
{
    struct tide__traces_request *request = &result->request;
    const struct tide__count_items items = {
        sizeof(struct tide_traces_tag), request->kind == TIDE__TAG_NAMES ? read_name : read_value,
        compare_tags};
    uint32_t counts[TIDE_TRACES_TAG_SCOPES] = {0};
    struct tide_traces_tag *tags;
    struct tide_buf text = {0};
    enum tide_err err = TIDE_OK;

    request->limit = limit;
    if (request->scopes & 1u << TIDE_TRACES_TAGS_INTRINSIC)
        err = add_intrinsics(result, &text);
    if (err == TIDE_OK)
        err = try_query(result, request->expr);
    if (err == TIDE_END) {
        err = repair(result, request->expr, &text);
        request->expr = tide_buf_view(&text);
    }
    result->base.tags = tags = tide__traces_counts_fetch(result, &items, &err);
    for (size_t i = 0; tags != NULL && i < result->table.count; i++) {
        if (counts[tags[i].scope]++ < limit)
            tags[result->base.tag_count++] = tags[i];
        else
            result->base.is_partial = true;
    }
    tide_buf_deinit(&text);
    return tide__traces_end(result, err, out);
}

enum tide_err tide_traces_tag_names(struct tide_traces_engine *engine,
                                    const struct tide_traces_params *params, unsigned scopes,
                                    uint32_t limit, struct tide_query_limits *limits,
                                    struct tide_traces_result **out, struct tide_diag *diag)
{
    struct tide__traces_result *result;
    const enum tide_err err =
        tide__traces_begin(engine, params, TIDE__TAG_NAMES, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    result->request.scopes = scopes;
    return fetch_tags(result, limit, out);
}

enum tide_err tide_traces_tag_values(struct tide_traces_engine *engine,
                                     const struct tide_traces_params *params, struct tide_slice tag,
                                     uint32_t limit, struct tide_query_limits *limits,
                                     struct tide_traces_result **out, struct tide_diag *diag)
{
    struct tide__traces_result *result;
    const enum tide_err err =
        tide__traces_begin(engine, params, TIDE__TAG_VALUES, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    result->request.tag = tag;
    return fetch_tags(result, limit, out);
}
