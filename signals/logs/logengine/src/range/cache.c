/* Keeps the cells of a range aggregation in the results cache. A later query with the same text and
 * step takes those whose entries have not changed since (tide/signal/changes.h), and scans only the
 * other panes. A cached result is its first step and the number of steps, and then its records,
 * each after its length. */
#include "aggregate_private.h"

#include "tide/base/metrics.h"
#include "tide/promql/logs.h"

TIDE_COUNTER(panes_reused, "tide_logs_query_cache_hit_panes_total", "",
             "Intervals between the edges of windows that range aggregations over logs took from "
             "the results cache.");

/* Results with more steps are not cached. */
#define STEPS_MAX 65536u
/* A query has at most this many scans. The last one covers all that is left. */
#define SCANS_MAX 4u

struct span {
    int64_t from_ns, to_ns;
};

struct cached {
    struct tide__aggregation *aggregation;
    struct tide_hash128 key;
    struct tide_buf bytes; /* First the old result, then the new one. */
    bool is_too_large;
    bool *is_valid; /* For each new pane: the old result has all its entries. */
};

bool tide__aggregation_is_cacheable(const struct tide__aggregation *aggregation)
{
    const struct tide__job *job = aggregation->job;
    const struct tide__windows *windows = &aggregation->windows;

    /* The source of a single process may leave out data, and tell only the querier. */
    if (job->request->shards == NULL && job->limits->missing != NULL)
        return false;
    return !job->request->no_cache && !tide_logql_pipeline_reads_clock(job->pipeline) &&
           job->local->source->changes != NULL &&
           tide_engine_cache_item_bytes_max(job->local->engine) > 0 && windows->count > 1 &&
           windows->count <= STEPS_MAX && windows->start_ns >= 0;
}

/* Queries of very different length have different keys, or a short one would replace the result of
 * a long one. */
static enum tide_err make_key(struct cached *cached)
{
    const struct tide__request *request = cached->aggregation->job->request;
    const struct tide__windows *windows = &cached->aggregation->windows;
    struct tide_buf buf = {0};
    enum tide_err err;

    tide_buf_bytes(&buf, request->tenant); /* With its policy, if it is restricted. */
    tide_buf_bytes(&buf, request->expr);
    tide_buf_byte(&buf, request->is_federated);
    tide_buf_u64(&buf, (uint64_t)windows->step_ns);
    tide_buf_u64(&buf, (uint64_t)(windows->start_ns % windows->step_ns));
    tide_buf_byte(&buf, (uint8_t)__builtin_clz(windows->count));
    for (size_t i = 0; i < request->shard_count; i++)
        tide_buf_u32(&buf, request->shards[i]);
    err = tide_buf_ok(&buf);
    cached->key = tide_hash128(tide_buf_view(&buf), 1); /* PromQL has the seed 0. */
    tide_buf_deinit(&buf);
    return err;
}

/* ---- The old result ---- */

/* Returns whether the times of a pane are those of whole panes of other windows. */
static bool is_made_of(const struct tide__pane *pane, const struct tide__windows *old)
{
    return pane->from_ns > old->start_ns && pane->to_ns <= old->end_ns &&
           tide__pane_at(old, pane->from_ns).from_ns == pane->from_ns &&
           tide__pane_at(old, pane->to_ns - 1).to_ns == pane->to_ns;
}

/* Implements tide_changes_sink.take. */
static void take_change(void *context, int64_t min_ms, int64_t max_ms)
{
    struct cached *cached = context;
    const struct tide__windows *windows = &cached->aggregation->windows;
    const int64_t first_ns = windows->start_ns + 1, last_ns = windows->end_ns - 1;
    uint32_t first, last;

    if (min_ms > max_ms || min_ms > tide_logs_ms(last_ns) || max_ms < tide_logs_ms(first_ns))
        return;
    first =
        tide__pane_at(windows, min_ms > tide_logs_ms(first_ns) ? min_ms * TIDE_NS_PER_MS : first_ns)
            .number;
    last = tide__pane_at(windows, max_ms < tide_logs_ms(last_ns) ? (max_ms + 1) * TIDE_NS_PER_MS - 1
                                                                 : last_ns)
               .number;
    memset(cached->is_valid + first, 0, (last - first + 1) * sizeof(bool));
}

static enum tide_err find_valid(struct cached *cached, const struct tide__windows *old,
                                uint64_t epoch)
{
    struct tide__job *job = cached->aggregation->job;
    const struct tide_logs_source *source = job->local->source;
    const struct tide__windows *windows = &cached->aggregation->windows;
    const struct tide_changes_sink sink = {cached, take_change};
    enum tide_err err = TIDE_OK;

    cached->is_valid =
        tide_query_memory_array(&job->memory, 2 * (size_t)windows->count, sizeof(bool), &err);
    if (cached->is_valid == NULL)
        return err;
    for (int64_t time_ns = windows->start_ns + 1; time_ns < windows->end_ns;) {
        const struct tide__pane pane = tide__pane_at(windows, time_ns);

        cached->is_valid[pane.number] = is_made_of(&pane, old);
        time_ns = pane.to_ns;
    }
    job->select.start_ns = windows->start_ns + 1;
    job->select.end_ns = windows->end_ns;
    return source->changes(source->context, &job->select, epoch, &sink, job->diag);
}

/* Finds the times to scan, and returns their number. Valid panes within them lose that mark. */
static size_t plan_scans(struct cached *cached, struct span spans[SCANS_MAX])
{
    const struct tide__windows *windows = &cached->aggregation->windows;
    size_t count = 0;
    bool is_open = false;
    uint32_t first = 0;

    for (int64_t time_ns = windows->start_ns + 1; time_ns < windows->end_ns;) {
        const struct tide__pane pane = tide__pane_at(windows, time_ns);

        time_ns = pane.to_ns;
        if (!pane.is_used)
            continue;
        if (cached->is_valid[pane.number]) {
            is_open = false;
            continue;
        }
        if (!is_open && count < SCANS_MAX)
            spans[count++].from_ns = pane.from_ns;
        else
            memset(cached->is_valid + first, 0, (pane.number - first) * sizeof(bool));
        spans[count - 1].to_ns = pane.to_ns;
        first = pane.number;
        is_open = true;
    }
    return count;
}

/* Adds the valid cells of the old result to the first table. */
static enum tide_err add_valid(struct cached *cached, const struct tide__windows *old,
                               struct tide_reader *records)
{
    struct tide__aggregation *aggregation = cached->aggregation;
    const struct tide__windows *windows = &aggregation->windows;
    enum tide_err err;
    struct tide__merge merge = {.table = tide__aggregation_table(aggregation, 0, &err),
                                .pane_count = 2 * old->count,
                                .diag = aggregation->job->diag};
    uint32_t *panes =
        tide_query_memory_array(&aggregation->job->memory, merge.pane_count, sizeof(*panes), &err);
    int64_t reused = 0;

    if (panes == NULL)
        return err;
    for (int64_t time_ns = old->start_ns + 1; time_ns < old->end_ns;) {
        const struct tide__pane pane = tide__pane_at(old, time_ns);
        uint32_t number = TIDE__PANE_NONE;

        if (time_ns > windows->start_ns && time_ns < windows->end_ns)
            number = tide__pane_at(windows, time_ns).number;
        if (number != TIDE__PANE_NONE && !cached->is_valid[number])
            number = TIDE__PANE_NONE;
        panes[pane.number] = number;
        reused += number != TIDE__PANE_NONE;
        time_ns = pane.to_ns;
    }
    tide_metric_add(&panes_reused, reused);
    merge.panes = panes;
    while (err == TIDE_OK && records->rest.len > 0)
        err = tide__merge_take(&merge, tide_get_bytes(records));
    return err;
}

/* Fills the tables from the old result in cached->bytes, and from scans of the other panes. */
static enum tide_err use_old(struct cached *cached, uint64_t epoch)
{
    struct tide__aggregation *aggregation = cached->aggregation;
    struct tide_reader in = tide_reader(tide_buf_view(&cached->bytes));
    const int64_t first_step_ns = tide_get_varint(&in);
    struct tide__windows old;
    struct span spans[SCANS_MAX];
    size_t span_count;
    enum tide_err err =
        tide__windows_init(&old, aggregation->leaf.range, first_step_ns,
                           aggregation->windows.step_ns, tide_get_uvarint(&in), NULL);

    if (err == TIDE_OK)
        err = find_valid(cached, &old, epoch);
    if (err != TIDE_OK)
        return err;
    span_count = plan_scans(cached, spans);
    err = add_valid(cached, &old, &in);
    for (size_t i = 0; err == TIDE_OK && i < span_count; i++)
        err = tide__aggregation_scan(aggregation, spans[i].from_ns, spans[i].to_ns);
    return err;
}

static enum tide_err fill(struct cached *cached)
{
    struct tide__aggregation *aggregation = cached->aggregation;
    uint64_t epoch;

    if (tide_engine_cache_get(aggregation->job->local->engine, cached->key, &cached->bytes, &epoch))
        return cached->bytes.failed ? TIDE_ERR_NO_MEMORY : use_old(cached, epoch);
    return tide__aggregation_scan(aggregation, aggregation->windows.start_ns + 1,
                                  aggregation->windows.end_ns);
}

/* ---- The new result ---- */

/* Keeps a record, and passes it on. */
static enum tide_err keep_record(void *context, struct tide_slice record)
{
    struct cached *cached = context;
    const struct tide__job *job = cached->aggregation->job;

    if (cached->bytes.len + record.len > tide_engine_cache_item_bytes_max(job->local->engine))
        cached->is_too_large = true;
    if (cached->is_too_large)
        tide_buf_deinit(&cached->bytes);
    else
        tide_buf_bytes(&cached->bytes, record);
    return job->sink.take(job->sink.context, record);
}

enum tide_err tide__aggregation_run_cached(struct tide__aggregation *aggregation)
{
    struct tide__job *job = aggregation->job;
    const uint64_t epoch = tide_epoch_end(); /* Changes that the scans miss get a later one. */
    struct cached cached = {.aggregation = aggregation};
    enum tide_err err = make_key(&cached);

    if (err == TIDE_OK)
        err = fill(&cached);
    if (err == TIDE_OK)
        err = tide_job_check_shards(job->shared);
    tide_buf_deinit(&cached.bytes);
    tide_buf_varint(&cached.bytes, job->request->start_ns);
    tide_buf_uvarint(&cached.bytes, aggregation->windows.count);
    if (err == TIDE_OK)
        err = tide__aggregation_send(aggregation, (struct tide_record_sink){keep_record, &cached});
    if (err == TIDE_OK && !cached.is_too_large && !cached.bytes.failed)
        tide_engine_cache_put(job->local->engine, cached.key, job->select.tenant, epoch,
                              &cached.bytes);
    tide_buf_deinit(&cached.bytes);
    return err;
}
