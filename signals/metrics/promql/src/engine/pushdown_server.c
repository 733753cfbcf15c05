/* The ingester's side of pushdown: evaluates subexpressions for queriers. */
#include "tide/promql/pushdown.h"

#include "context/interval_private.h"
#include "pushdown/broadcast_private.h"
#include "pushdown/wire_private.h"
#include "query_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

struct tide_pushdown {
    struct tide_pushdown_options options;
    struct tide_source source;
};

/* A response that is buffered until all targets are evaluated. */
struct response {
    struct response *next;
    struct tide_buf text;
};

/* A shard that could not be read. */
struct lost {
    uint32_t shard;
    enum tide_err why;
    struct tide_diag detail;
};

struct serving {
    const struct tide_pushdown *pushdown;
    struct tide__pushdown_request *requests; /* Only a batch has more than one. */
    size_t request_count;
    bool is_batch;
    const struct tide__pushdown_request *request; /* The one that is being evaluated. */
    struct tide_query_limits *limits;
    struct tide_source source; /* Selects from `shards` only. */
    uint32_t *shards;
    size_t shard_count;
    size_t target; /* The number of the target that is being evaluated. */
    struct response *first;
    struct response **end;
    struct tide_query_memory memory; /* For the responses. */
    struct tide__query *query;

    pthread_mutex_t lock; /* Protects the members below. No other lock is taken while it is held. */
    struct lost *lost;    /* Room for all shards. */
    size_t lost_count;
    enum tide_err unreadable; /* Why a block cannot be read. */
};

/* ---- Shards ---- */

/* Returns the error of an evaluation for the querier. If the limits here or a block are the cause,
 * it is TIDE_ERR_TOO_LARGE: the querier then reads the series itself, by its own limits, and knows
 * what to do if a block is missing. */
static enum tide_err error_for_querier(const struct serving *a, enum tide_err err)
{
    switch (err) {
    case TIDE_OK:
    case TIDE_ERR_INVALID:
    case TIDE_ERR_EXECUTION:
    case TIDE_ERR_CANCELED:
    case TIDE_ERR_TIMEOUT:
    case TIDE_ERR_NOT_LEADER:
    case TIDE_ERR_STALE_ROUTING:
        return err;
    case TIDE_ERR_NEWER:
        return TIDE_ERR_UNSUPPORTED;
    case TIDE_ERR_UNAVAILABLE:
        return atomic_load(&a->limits->block_missed_ms) == 0 ? err : TIDE_ERR_TOO_LARGE;
    default:
        return TIDE_ERR_TOO_LARGE;
    }
}

/* Returns why the last selection does not have all shards, or TIDE_OK if it has them. */
static enum tide_err find_missing(struct serving *a)
{
    enum tide_err err;

    (void)pthread_mutex_lock(&a->lock);
    err = a->unreadable != TIDE_OK ? a->unreadable
          : a->lost_count > 0      ? TIDE_ERR_NOT_LEADER
                                   : TIDE_OK;
    (void)pthread_mutex_unlock(&a->lock);
    return err;
}

static void on_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    struct serving *a = context;
    size_t i = 0;

    atomic_store_explicit(&a->query->storage.is_incomplete, true, memory_order_relaxed);
    (void)pthread_mutex_lock(&a->lock);
    while (i < a->lost_count && a->lost[i].shard != shard)
        i++;
    if (error_for_querier(a, why) == TIDE_ERR_TOO_LARGE)
        a->unreadable = TIDE_ERR_TOO_LARGE;
    else if (i == a->lost_count && i < a->shard_count) {
        a->lost[i] = (struct lost){.shard = shard, .why = why};
        tide_diag_set(&a->lost[i].detail, "%s", detail == NULL ? "" : detail);
        a->lost_count++;
    }
    (void)pthread_mutex_unlock(&a->lock);
}

/* Implements tide_query_limits.stalled. The request is declined, so that it holds no thread that
 * all queries need: the querier waits for the object store itself. */
static bool on_stalled(void *context)
{
    struct serving *a = context;

    (void)pthread_mutex_lock(&a->lock);
    a->unreadable = TIDE_ERR_TOO_LARGE;
    (void)pthread_mutex_unlock(&a->lock);
    return false;
}

/* Implements tide_source.select for the evaluation. Fails if a shard is missing, because other
 * selections of the query may have it. */
static enum tide_err select_shards(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    struct serving *a = context;
    const struct tide_source *samples = a->pushdown->options.samples;
    struct tide_select own = *select;
    enum tide_err err;

    own.shards = a->shards;
    own.shard_count = a->shard_count;
    err = samples->select(samples->context, &own, limits, out, diag);
    if (err != TIDE_OK || find_missing(a) == TIDE_OK)
        return err;
    (*out)->ops->free(*out);
    return find_missing(a);
}

/* Implements tide_source.changes for the evaluation. */
static enum tide_err changes_of_shards(void *context, const struct tide_select *select,
                                       uint64_t since, const struct tide_query_limits *limits,
                                       const struct tide_changes_sink *sink, struct tide_diag *diag)
{
    struct serving *a = context;
    const struct tide_source *samples = a->pushdown->options.samples;
    struct tide_select own = *select;
    enum tide_err err;

    own.shards = a->shards;
    own.shard_count = a->shard_count;
    err = samples->changes(samples->context, &own, since, limits, sink, diag);
    return err == TIDE_OK ? find_missing(a) : err;
}

/* Reports the missing shards to the caller, and continues without them. */
static void drop_lost_shards(struct serving *a)
{
    size_t kept = 0;

    for (size_t i = 0; i < a->shard_count; i++) {
        size_t k = 0;

        while (k < a->lost_count && a->lost[k].shard != a->shards[i])
            k++;
        if (k == a->lost_count)
            a->shards[kept++] = a->shards[i];
    }
    a->shard_count = kept;
    for (size_t i = 0; i < a->lost_count; i++)
        a->limits->missing(a->limits->missing_context, a->lost[i].shard, a->lost[i].why,
                           a->lost[i].detail.text);
    a->lost_count = 0;
}

/* ---- Responses ---- */

static void responses_free(struct serving *a)
{
    tide_query_memory_deinit(&a->memory);
    while (a->first != NULL) {
        struct response *next = a->first->next;

        tide_buf_deinit(&a->first->text);
        tide_mem_free(a->first);
        a->first = next;
    }
    a->end = &a->first;
}

/* Buffers a response. Takes ownership of its text. */
static enum tide_err response_add(struct serving *a, struct tide_buf *text)
{
    struct response *response = tide_mem_new(sizeof(*response));
    enum tide_err err;

    if (a->is_batch) /* The last byte says which request it belongs to. */
        tide_buf_byte(text, (uint8_t)(a->request - a->requests));
    err = response == NULL ? TIDE_ERR_NO_MEMORY : tide_buf_ok(text);
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&a->memory, text->len);
    if (err != TIDE_OK) {
        tide_buf_deinit(text);
        tide_mem_free(response);
        return err;
    }
    response->text = *text;
    *a->end = response;
    a->end = &response->next;
    return TIDE_OK;
}

static enum tide_err take_piece(void *context, struct tide_slice piece)
{
    struct serving *a = context;
    struct tide_buf text = {0};

    tide_buf_byte(&text, TIDE__PUSHDOWN_PIECE);
    tide_buf_uvarint(&text, a->target);
    tide_buf_slice(&text, piece);
    return response_add(a, &text);
}

/* ---- Evaluation ---- */

/* Returns the first vector with a hash, or NULL. It may be a wrapper, but not one of those that the
 * querier and this file stand in for. */
static struct tide__node *find_node(struct tide__node *node, struct tide_hash128 hash)
{
    struct tide__node *found = NULL;

    /* The scan of a range has the hash of an instant selector, but reads summaries of windows. */
    if (node->op == TIDE__PLAN_RANGE)
        return NULL;
    if (node->expr->type != TIDE_PROMQL_VECTOR || !tide_hash128_eq(node->hash, hash)) {
        for (uint32_t i = 0; found == NULL && i < node->input_count; i++)
            found = find_node(node->inputs[i], hash);
        return found;
    }
    for (found = node; tide__is_wrapper(node); node = node->inputs[0])
        if (node->op == TIDE__PLAN_SPLIT || node->op == TIDE__PLAN_CACHE)
            found = node->inputs[0];
    return found;
}

/* Returns whether a pushed-down node joins a metric with itself. All other joins are broadcast. */
static bool has_self_join(const struct tide__node *node)
{
    bool has = node->op == TIDE__PLAN_JOIN && !tide__has_pass(node, TIDE_PASS_BROADCAST_JOIN);

    for (uint32_t i = 0; !has && i < node->input_count; i++)
        has = has_self_join(node->inputs[i]);
    return has;
}

/* Looks at all targets before the first is evaluated, because they share their selections. */
static bool serves_self_join(const struct serving *a)
{
    for (size_t i = 0; i < a->request->count; i++) {
        const struct tide__node *node = find_node(a->query->plan.root, a->request->targets[i].node);

        if (node != NULL && has_self_join(node))
            return true;
    }
    return false;
}

/* Evaluates a node with the filters and the broadcast of its target. */
static enum tide_err evaluate_node(struct serving *a, struct tide__node *node)
{
    const struct tide__pushdown_target *target = &a->request->targets[a->target];
    const struct tide__partial_sink sink = {a, take_piece};
    struct tide__execution *x = &a->query->execution;
    struct tide__node *scan = tide__lineage_scan(node);
    enum tide_err err = TIDE_OK;

    if (target->filters == NULL && target->broadcast.len == 0)
        return tide__cache_partial(x, node, sink);
    if (scan == NULL || !a->query->plan.is_optimized)
        return TIDE_ERR_NEWER;
    scan->scan->filters = target->filters;
    if (target->broadcast.len > 0) {
        a->query->cache.results = NULL; /* The result depends on samples of other shards. */
        err = tide__broadcast_read(x, node, target->broadcast);
    }
    if (err == TIDE_OK)
        err = tide__cache_partial(x, node, sink);
    scan->scan->filters = NULL;
    return err;
}

static enum tide_err evaluate_target(struct serving *a, struct tide__eval *eval)
{
    const struct tide__pushdown_target *target = &a->request->targets[a->target];
    struct tide__node *node = find_node(a->query->plan.root, target->node);
    const uint64_t samples = atomic_load(&a->limits->samples);
    const int64_t start_ns = tide_clock_mono_ns();
    struct tide_node_stats *before;
    struct tide_buf cost = {0};
    enum tide_err err;

    if (node == NULL) /* The querier is of another version. */
        return TIDE_ERR_NEWER;
    err = tide__grid_new(eval, target->start_ms, target->step_ms, (size_t)target->step_count,
                         &eval->grid);
    before = tide__node_enter(eval, node->expr);
    if (err == TIDE_OK)
        err = evaluate_node(a, node);
    tide__node_leave(eval, before);
    if (err != TIDE_OK || !eval->settings.wants_sample_stats)
        return err;
    tide_buf_byte(&cost, TIDE__PUSHDOWN_COST);
    tide_buf_uvarint(&cost, a->target);
    tide_buf_uvarint(&cost, atomic_load(&a->limits->samples) - samples);
    tide_buf_uvarint(&cost, (uint64_t)(tide_clock_mono_ns() - start_ns));
    return response_add(a, &cost);
}

/* Adds the summary of an evaluation, which comes after all its targets. */
static enum tide_err summarize(struct serving *a, struct tide__eval *eval, uint64_t series,
                               uint64_t samples)
{
    struct tide_buf summary = {0};
    enum tide_err err;

    tide__pushdown_summary_write(&eval->annotations, series, samples, &summary);
    err = response_add(a, &summary);
    for (const struct tide__sample_stats *counts = eval->stats->samples;
         err == TIDE_OK && counts != NULL; counts = counts->next) {
        struct tide_buf text = {0};

        tide_buf_byte(&text, TIDE__PUSHDOWN_USAGE);
        tide__sample_stats_write(counts, &text);
        err = response_add(a, &text);
    }
    if (err == TIDE_OK && eval->stats->nodes != NULL && !eval->settings.explains) {
        struct tide_buf text = {0};

        tide_buf_byte(&text, TIDE__PUSHDOWN_NODES);
        tide__node_stats_write(eval, &a->query->plan, &text);
        err = response_add(a, &text);
    }
    return err;
}

/* Replaces all responses with the instruction to split the steps. */
static enum tide_err request_split(struct serving *a, const struct tide__interval *interval)
{
    struct tide_buf text = {0};

    responses_free(a);
    tide_buf_byte(&text, TIDE__PUSHDOWN_TOO_LONG);
    tide_buf_uvarint(&text, atomic_load(&interval->is_too_long) ? atomic_load(&interval->load) : 0);
    return response_add(a, &text);
}

/* Replaces all responses with the guard that has failed. */
static enum tide_err report_guard(struct serving *a)
{
    struct tide_buf text = {0};

    responses_free(a);
    tide_buf_byte(&text, TIDE__PUSHDOWN_REFUTED);
    tide_buf_u32(&text, a->query->storage.refuted_guard);
    return response_add(a, &text);
}

/* Makes the plan that the querier has made, except that nothing is pushed down. */
static enum tide_err prepare(struct serving *a, struct tide__interval *interval)
{
    const struct tide__pushdown_request *request = a->request;
    struct tide__eval *eval = &a->query->eval;
    struct tide__plan_options options = request->options;
    enum tide_err err;

    eval->settings.subquery_step_ms = request->subquery_step_ms;
    eval->settings.use_start_timestamps = request->use_start_timestamps;
    if (request->matrix_bytes_max > 0) {
        eval->splitting.interval = interval;
        if (request->matrix_bytes_max < eval->splitting.matrix_bytes_max)
            eval->splitting.matrix_bytes_max = request->matrix_bytes_max;
    }
    /* The cache is used although shards may be missing: see on_missing(). */
    a->query->cache.scope = tide_hash64(
        (struct tide_slice){(const uint8_t *)a->shards, a->shard_count * sizeof(*a->shards)}, 0);
    options.disabled_passes |= TIDE_PASS_BIT(TIDE_PASS_PUSHDOWN);
    err = tide__query_parse(a->query, &request->params);
    return err == TIDE_OK ? tide__query_plan(a->query, &options, request->params.wants_node_stats)
                          : err;
}

static enum tide_err evaluate(struct serving *a, struct tide_diag *diag)
{
    const uint64_t series = atomic_load(&a->limits->series);
    const uint64_t samples = atomic_load(&a->limits->samples);
    const uint64_t matrix_bytes_max = a->request->matrix_bytes_max;
    struct tide__interval interval = {.steps_max = SIZE_MAX}; /* The querier limits the steps. */
    struct tide__eval *eval;
    enum tide_err err = tide__query_new(a->pushdown->options.engine, &a->request->params,
                                        &a->source, a->limits, &a->query);

    if (err != TIDE_OK)
        return err;
    eval = &a->query->eval;
    err = prepare(a, &interval);
    if (err != TIDE_OK) {
        tide__query_end(a->query, err, diag);
        return err;
    }
    a->query->storage.serves_self_join = serves_self_join(a);
    if (eval->settings.explains)
        err = tide__query_run(a->query);
    for (a->target = 0; err == TIDE_OK && a->target < a->request->count; a->target++)
        err = evaluate_target(a, eval);
    if (err == TIDE_OK)
        err = summarize(a, eval, atomic_load(&a->limits->series) - series,
                        atomic_load(&a->limits->samples) - samples);
    else if (matrix_bytes_max > 0 && !a->is_batch && tide__is_memory_limit(eval, err))
        err = request_split(a, &interval);
    else if (err == TIDE_ERR_EXECUTION && a->query->storage.refuted_guard != 0 && !a->is_batch &&
             a->request->version == TIDE__PUSHDOWN_OPTIONS)
        err = report_guard(a);
    if (err == TIDE_OK) /* Blocks that cannot be read are omitted, without an error. */
        err = find_missing(a);
    /* If a shard was lost, the evaluation is repeated, and nothing of this one counts. */
    if (find_missing(a) == TIDE_ERR_NOT_LEADER) {
        atomic_store(&a->limits->series, series);
        atomic_store(&a->limits->samples, samples);
        diag = NULL;
    }
    tide__query_end(a->query, err, diag);
    return err;
}

/* Evaluates all requests on the same shards. The querier asks another node for a lost shard with
 * the whole batch, so a loss stops this, and no response may keep data of that shard. */
static enum tide_err evaluate_all(struct serving *a, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < a->request_count; i++) {
        a->request = &a->requests[i];
        err = evaluate(a, diag);
    }
    return err;
}

static enum tide_err serve_all(struct serving *a, struct tide_response_sink sink,
                               struct tide_diag *diag)
{
    void (*const missing)(void *, uint32_t, enum tide_err, const char *) = a->limits->missing;
    void *const missing_context = a->limits->missing_context;
    bool (*const stalled)(void *) = a->limits->stalled;
    void *const stalled_context = a->limits->stalled_context;
    enum tide_err err = TIDE_OK;

    while (a->shard_count > 0) {
        if (missing != NULL) {
            a->limits->missing = on_missing;
            a->limits->missing_context = a;
        }
        a->limits->stalled = on_stalled;
        a->limits->stalled_context = a;
        err = evaluate_all(a, diag);
        a->limits->stalled = stalled;
        a->limits->stalled_context = stalled_context;
        a->limits->missing = missing;
        a->limits->missing_context = missing_context;
        if (err == TIDE_ERR_UNAVAILABLE && find_missing(a) == TIDE_ERR_TOO_LARGE)
            err = TIDE_ERR_TOO_LARGE;
        if (find_missing(a) != TIDE_ERR_NOT_LEADER)
            break;
        responses_free(a);
        drop_lost_shards(a);
        err = TIDE_OK;
    }
    for (struct response *response = a->first; err == TIDE_OK && response != NULL;
         response = response->next)
        if (!sink.take(sink.context,
                       &(union tide_source_response){.text = tide_buf_view(&response->text)}))
            break;
    return err;
}

/* Decodes a single request or a batch into arena. */
static enum tide_err read_requests(struct serving *a, const struct tide_source_request *request,
                                   struct tide_arena *arena)
{
    struct tide_slice encoded[TIDE_PUSHDOWN_BATCH_MAX] = {request->pushdown.encoded};
    size_t count = 0;
    enum tide_err err = tide__pushdown_batch_read(request->pushdown.encoded, encoded, &count);

    if (err != TIDE_OK)
        return err;
    a->is_batch = count > 0;
    a->request_count = a->is_batch ? count : 1;
    a->requests = tide_arena_new_array(arena, a->request_count, sizeof(*a->requests));
    if (a->requests == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < a->request_count; i++) {
        err = tide__pushdown_request_read(encoded[i], arena, &a->requests[i]);
        a->requests[i].params.tenant = request->select.tenant;
    }
    return err;
}

static enum tide_err serve_request(const struct tide_pushdown *pushdown,
                                   const struct tide_source_request *request,
                                   struct tide_query_limits *limits, struct tide_response_sink sink,
                                   struct tide_diag *diag)
{
    const size_t count = request->select.shard_count;
    struct serving a = {.pushdown = pushdown, .limits = limits, .memory.limits = limits};
    struct tide_arena *arena;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (request->select.shards == NULL || limits == NULL)
        return TIDE_ERR_UNSUPPORTED;
    arena = tide_arena_new(0);
    a.end = &a.first;
    a.source = (struct tide_source){.context = &a, .select = select_shards};
    if (pushdown->options.samples->changes != NULL)
        a.source.changes = changes_of_shards;
    (void)pthread_mutex_init(&a.lock, NULL);
    if (arena != NULL) {
        a.shards = tide_arena_new_array(arena, count, sizeof(*a.shards));
        a.lost = tide_arena_new_array(arena, count, sizeof(*a.lost));
    }
    if (a.shards != NULL && a.lost != NULL)
        err = read_requests(&a, request, arena);
    if (err == TIDE_OK) {
        tide_copy(a.shards, request->select.shards, count * sizeof(*a.shards));
        a.shard_count = count;
        err = serve_all(&a, sink, diag);
    }
    err = error_for_querier(&a, err);
    responses_free(&a);
    (void)pthread_mutex_destroy(&a.lock);
    tide_arena_free(arena);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", tide_err_text(err));
}

/* ---- The source ---- */

static enum tide_err source_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct tide_source *others = ((const struct tide_pushdown *)context)->options.others;

    return others->select(others->context, select, limits, out, diag);
}

static enum tide_err source_request(void *context, const struct tide_source_request *request,
                                    struct tide_query_limits *limits,
                                    struct tide_response_sink sink, struct tide_diag *diag)
{
    const struct tide_pushdown *pushdown = context;
    const struct tide_source *others = pushdown->options.others;

    return request->kind == TIDE_REQUEST_PUSHDOWN
               ? serve_request(pushdown, request, limits, sink, diag)
               : others->request(others->context, request, limits, sink, diag);
}

enum tide_err tide_pushdown_new(const struct tide_pushdown_options *options,
                                struct tide_pushdown **out)
{
    struct tide_pushdown *pushdown = tide_mem_new(sizeof(*pushdown));

    if (pushdown == NULL)
        return TIDE_ERR_NO_MEMORY;
    pushdown->options = *options;
    pushdown->source = (struct tide_source){
        .context = pushdown, .select = source_select, .request = source_request};
    *out = pushdown;
    return TIDE_OK;
}

void tide_pushdown_free(struct tide_pushdown *pushdown)
{
    tide_mem_free(pushdown);
}

const struct tide_source *tide_pushdown_source(const struct tide_pushdown *pushdown)
{
    return &pushdown->source;
}
