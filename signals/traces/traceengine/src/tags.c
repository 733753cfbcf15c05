/* The names and values of tags, for the completion in editors. A key is a byte for the scope of a
 * name or the type of a value, and then the text.
 *
 * A list is complete unless it exceeds its limit. It takes the cheapest of four ways: the index of
 * operations; the dictionaries of chunks, if the query has no condition; one span of each class of
 * a batch; or each span. */
#include "engine_private.h"

#include "tide/labels/policy.h"

#include <stdatomic.h>

/* Longer texts are left out, since nobody picks them from a list. */
#define TEXT_BYTES_MAX 2048u
/* The most conditions of an invalid query that are tried. */
#define CONDITIONS_MAX 32u

static const struct {
    const char *name;
    enum tide_traceql_source source;
    enum tide_attribute_place place;
} scope_infos[TIDE_TRACES_TAG_SCOPES] = {
    [TIDE_TRACES_TAGS_RESOURCE] = {"resource", TIDE_TRACEQL_RESOURCE, TIDE_PLACE_RESOURCE},
    [TIDE_TRACES_TAGS_SPAN] = {"span", TIDE_TRACEQL_SPAN, TIDE_PLACE_SPAN},
    [TIDE_TRACES_TAGS_EVENT] = {"event", TIDE_TRACEQL_EVENT, TIDE_PLACE_EVENTS},
    [TIDE_TRACES_TAGS_LINK] = {"link", TIDE_TRACEQL_LINK, TIDE_PLACE_LINKS},
    [TIDE_TRACES_TAGS_INSTRUMENTATION] = {"instrumentation", TIDE_TRACEQL_INSTRUMENTATION,
                                          TIDE_PLACE_SCOPE},
    [TIDE_TRACES_TAGS_INTRINSIC] = {"intrinsic", TIDE_TRACEQL_SPAN_NAME, TIDE_PLACES}};

/* The types of values, by their byte in a key. */
enum value_type { STRING, INT, FLOAT, BOOL, DURATION, KEYWORD };
static const char *const type_names[] = {"string", "int", "float", "bool", "duration", "keyword"};

const char *tide_traces_tag_scope_name(enum tide_traces_tag_scope scope)
{
    return scope_infos[scope].name;
}

/* ---- Where the traces are ---- */

/* What the threads of a job share. The names of each scope are a list, and values are list 0. */
struct listing {
    struct tide__traces_job *job;
    struct tide_traceql_field field; /* For values. */
    unsigned sources;                /* The kinds of attributes that are listed, if any. */
    unsigned lists;                  /* A bit for each list. */
    atomic_uint full; /* The lists that exceed the limit in some thread. Relaxed: it only stops. */
    bool takes_every_span; /* The query has no condition, and attributes are listed. */
};

/* The state of one worker, whose table has the keys. */
struct collector {
    struct listing *listing;
    struct tide__traces_worker *worker;
    uint32_t counts[TIDE_TRACES_TAG_SCOPES];
    bool has_long_text;
    enum tide_err err;
};

static bool lists_names(const struct listing *listing)
{
    return listing->job->request->kind == TIDE__TAG_NAMES;
}

/* Adds a key. One more than the limit is kept, which shows the querier that there are more. Returns
 * whether there is room for another. */
static bool add(struct collector *collector, uint8_t kind, struct tide_slice text)
{
    struct tide__traces_worker *worker = collector->worker;
    const uint32_t limit = collector->listing->job->request->limit;
    const unsigned list = lists_names(collector->listing) ? kind : 0;
    const size_t before = worker->table.count;

    if (collector->err != TIDE_OK || collector->counts[list] > limit)
        return false;
    if (text.len > TEXT_BYTES_MAX) {
        collector->has_long_text = true;
        return true;
    }
    tide_buf_byte(&worker->buffers[0], kind);
    tide_buf_slice(&worker->buffers[0], text);
    collector->err = tide__traces_count(worker);
    collector->counts[list] += worker->table.count > before;
    if (collector->counts[list] > limit)
        atomic_fetch_or_explicit(&collector->listing->full, 1u << list, memory_order_relaxed);
    return collector->counts[list] <= limit;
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
        return add(collector, types[value.type], tide_traceql_value_text(value, room));
    in = tide_reader(value.bytes);
    for (struct tide_attribute_value item; tide_attribute_value_next(&in, &item);) {
        value = tide_traceql_value_of(&item);
        if (value.type != TIDE_TRACEQL_NIL && value.type != TIDE_TRACEQL_ARRAY)
            (void)add_value(context, field, value);
    }
    return true;
}

/* Adds the name of an attribute, or its values if it has the listed key. */
static bool add_attribute(void *context, const struct tide_traceql_field *field,
                          struct tide_traceql_value value)
{
    struct collector *collector = context;
    uint8_t scope = 0;

    if (!lists_names(collector->listing)) {
        if (tide_slice_eq(field->key, collector->listing->field.key))
            (void)add_value(collector, field, value);
        return true;
    }
    while (scope_infos[scope].source != field->source)
        scope++;
    (void)add(collector, scope, field->key);
    return true;
}

static void add_span(struct collector *collector, uint32_t span)
{
    const struct listing *listing = collector->listing;
    struct tide_traceql_evaluator *evaluator = collector->worker->evaluator;

    /* Where dictionaries may be read, a span adds just what they would. */
    if (lists_names(listing) || listing->takes_every_span)
        tide_traceql_attributes(evaluator, listing->sources, span, add_attribute, collector);
    else
        tide_traceql_field_values(evaluator, &listing->field, span, add_value, collector);
}

/* Several threads stop at the first full list, because collect() then begins again with one. */
static bool is_done(void *context, int64_t bound_ns)
{
    struct listing *listing = context;
    const unsigned full = atomic_load_explicit(&listing->full, memory_order_relaxed);

    (void)bound_ns;
    return listing->job->threads > 1 ? full != 0 : full == listing->lists;
}

static enum tide_err take_trace(void *context, struct tide__traces_worker *worker,
                                const struct tide_trace *trace)
{
    const struct tide__traces_job *job = ((const struct listing *)context)->job;
    struct collector *collector = worker->state;

    for (const struct tide_traceql_set *set =
             tide_traceql_evaluate(worker->evaluator, job->query.root);
         set != NULL; set = set->next)
        for (size_t i = 0; i < set->count; i++)
            if (tide__starts_in(&trace->spans[set->spans[i]], &job->select))
                add_span(collector, set->spans[i]);
    return collector->err;
}

static enum tide_err take_batch(void *context, struct tide__traces_worker *worker,
                                const struct tide_span_batch *batch)
{
    const struct tide__traces_job *job = ((const struct listing *)context)->job;
    struct collector *collector = worker->state;
    bool *is_selected = tide_traceql_scratch(worker->evaluator, batch->representatives.span_count,
                                             sizeof(*is_selected));

    if (is_selected == NULL)
        return tide_traceql_evaluator_error(worker->evaluator);
    for (size_t i = 0; i < batch->trace_count; i++) {
        const struct tide_batch_trace trace = tide__batch_clip(batch, i, &job->select);

        for (size_t row = trace.first_row; row < trace.end_row; row++)
            is_selected[batch->classes[row]] = true;
    }
    for (uint32_t i = 0; i < batch->representatives.span_count; i++)
        if (is_selected[i] && tide_traceql_matches(worker->evaluator, job->query.root, i))
            add_span(collector, i);
    return collector->err;
}

static enum tide_err take_attribute(void *context, struct tide__traces_worker *worker,
                                    enum tide_attribute_place place,
                                    const struct tide_attribute *attribute)
{
    const struct tide_traceql_value value = tide_traceql_value_of(&attribute->value);
    struct collector *collector = worker->state;
    size_t scope = 0;

    (void)context;
    while (scope_infos[scope].place != place)
        scope++;
    if (value.type != TIDE_TRACEQL_NIL)
        (void)add_attribute(collector,
                            &(struct tide_traceql_field){scope_infos[scope].source, attribute->key},
                            value);
    return collector->err;
}

static enum tide_err take_operation(void *context, const struct tide_span_operation *operation)
{
    struct collector *collector = context;
    const enum tide_traceql_source source = collector->listing->field.source;

    (void)add_value(collector, NULL,
                    source == TIDE_TRACEQL_SPAN_KIND
                        ? tide_traceql_integer(TIDE_TRACEQL_KIND, operation->kind)
                        : tide_traceql_string(source == TIDE_TRACEQL_SPAN_NAME
                                                  ? operation->name
                                                  : operation->service));
    return collector->err;
}

/* Returns whether a query is `{}` or `{ true }`. */
static bool matches_every_span(const struct tide_traceql_node *query)
{
    const struct tide_traceql_node *condition = query->left;

    return query->op == TIDE_TRACEQL_FILTER &&
           (condition == NULL ||
            (condition->op == TIDE_TRACEQL_LITERAL && condition->value.integer != 0));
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
        return matches_every_span(query);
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

/* Moves the keys of another worker to the first one. */
static enum tide_err merge(struct collector *first, struct collector *other)
{
    TIDE_MAP_EACH (const struct tide__count, entry, &other->worker->table) {
        const struct tide_slice key = entry->node.key;

        (void)add(first, key.ptr[0], (struct tide_slice){key.ptr + 1, key.len - 1});
    }
    tide_map_clear(&other->worker->table, NULL);
    first->has_long_text = first->has_long_text || other->has_long_text;
    return first->err;
}

/* Scans on all threads, and leaves the keys with the first worker. Which keys the threads find
 * before a list is full is a matter of chance. So then one thread begins again, and the same query
 * returns the same list. It does not take long, because there are many keys. */
static enum tide_err collect(struct listing *listing, struct tide__traces_consumer consumer)
{
    struct tide__traces_job *job = listing->job;
    struct collector *first = job->workers[0].state;
    const unsigned threads = job->threads;
    enum tide_err err = tide__traces_scan(job, consumer);

    for (unsigned i = 1; err == TIDE_OK && i < threads; i++)
        err = merge(first, job->workers[i].state);
    if (err != TIDE_OK || threads == 1 || atomic_load(&listing->full) == 0)
        return err;
    tide_map_clear(&first->worker->table, NULL);
    memset(first->counts, 0, sizeof(first->counts));
    atomic_store(&listing->full, 0);
    job->threads = 1;
    err = tide__traces_scan(job, consumer);
    job->threads = threads;
    return err;
}

/* Lets the source read dictionaries, if the query has no condition. */
static void use_dictionaries(struct listing *listing, struct tide__traces_consumer *consumer)
{
    listing->takes_every_span =
        listing->sources != 0 && matches_every_span(listing->job->query.root);
    if (!listing->takes_every_span)
        return;
    consumer->take_attribute = take_attribute;
    for (unsigned scope = 0; scope < TIDE_TRACES_TAGS_INTRINSIC; scope++)
        if (listing->sources & 1u << scope_infos[scope].source)
            consumer->dictionaries.places |= 1u << scope_infos[scope].place;
}

static enum tide_err collect_names(struct listing *listing, struct tide__traces_consumer consumer)
{
    for (unsigned scope = 0; scope < TIDE_TRACES_TAGS_INTRINSIC; scope++)
        if (listing->job->request->scopes & 1u << scope) {
            listing->lists |= 1u << scope;
            listing->sources |= 1u << scope_infos[scope].source;
            consumer.columns |= tide_traceql_sources[scope_infos[scope].source].column;
        }
    use_dictionaries(listing, &consumer);
    return listing->lists == 0 ? TIDE_OK : collect(listing, consumer);
}

static enum tide_err collect_values(struct listing *listing, struct tide__traces_consumer consumer)
{
    struct tide__traces_job *job = listing->job;
    const struct tide_traces_source *source = job->local->source;
    const struct tide_traceql_node *query = job->query.root;
    /* `query | { field != nil }` lets the source skip what does not have the attribute. */
    const struct tide_traceql_node field = {.op = TIDE_TRACEQL_FIELD, .field = listing->field};
    const struct tide_traceql_node exists = {.op = TIDE_TRACEQL_EXISTS, .left = &field};
    const struct tide_traceql_node filter = {.op = TIDE_TRACEQL_FILTER, .left = &exists};
    const struct tide_traceql_node both = {
        .op = TIDE_TRACEQL_PIPE,
        .left = query,
        .right = &filter,
        .columns = query->columns | tide_traceql_sources[listing->field.source].column};
    struct tide_slice service;

    if (is_indexed(&listing->field, query, &service))
        return source->operations(source->context, &job->select, service, take_operation,
                                  job->workers[0].state, job->shared->diag);
    listing->lists = 1;
    if (tide_traceql_is_attribute(listing->field.source) && listing->field.key.len > 0)
        listing->sources = listing->field.source == TIDE_TRACEQL_UNSCOPED
                               ? 1u << TIDE_TRACEQL_SPAN | 1u << TIDE_TRACEQL_RESOURCE
                               : 1u << listing->field.source;
    consumer.query = &both;
    consumer.dictionaries.key = listing->field.key;
    use_dictionaries(listing, &consumer);
    if (!listing->takes_every_span && query->op == TIDE_TRACEQL_FILTER &&
        tide__batch_add_expression(query, &consumer.batch_parts) &&
        tide__batch_add_field(&listing->field, &consumer.batch_parts))
        consumer.take_batch = take_batch;
    return collect(listing, consumer);
}

enum tide_err tide__traces_job_tags(struct tide__traces_job *job)
{
    struct listing listing = {.job = job, .field = field_of(job->request->tag)};
    struct tide__traces_consumer consumer = {
        .take = take_trace, .is_done = is_done, .context = &listing};
    enum tide_err err = tide__traces_job_parse(job);
    struct collector *collectors =
        tide_query_memory_array(&job->memory, job->threads, sizeof(*collectors), &err);

    if (collectors == NULL)
        return err;
    for (unsigned i = 0; i < job->threads; i++) {
        collectors[i] = (struct collector){.listing = &listing, .worker = &job->workers[i]};
        job->workers[i].state = &collectors[i];
    }
    consumer.query = job->query.root;
    err = lists_names(&listing) ? collect_names(&listing, consumer)
                                : collect_values(&listing, consumer);
    job->is_partial = atomic_load(&listing.full) != 0 || collectors[0].has_long_text;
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
    /* A process stops at the limit, with what its order of chunks has brought first. That order
     * depends on hidden spans, so the list of a restricted user is cut only after it is sorted. */
    if (tide_policy_restricts(result->tenant) && limit > 0 && limit < TIDE_TRACES_LIMIT_MAX)
        request->limit = TIDE_TRACES_LIMIT_MAX;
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
