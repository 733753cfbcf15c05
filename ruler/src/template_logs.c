/* The template function logs, which puts log lines into the text of an alert. */
#include "logs/logs_private.h"
#include "template_queries_private.h"

#include "tide/logengine/engine.h"

/* Longer lines are cut, so that notifications stay readable and small. */
#define LINE_BYTES_MAX 1024u

#define TEXT_OMITTED "<omitted: too many alerts of this rule show log lines>"

/* Appends the lines of a backward query, the oldest first. */
static void join_lines(const struct tide_logs_result *result, struct tide_buf *out)
{
    for (size_t i = result->hit_count; i-- > 0;) {
        const struct tide_slice line = result->hits[i].line;

        tide_buf_slice(out, tide_slice_cut_utf8(line, LINE_BYTES_MAX));
        if (line.len > LINE_BYTES_MAX)
            tide_buf_str(out, "…");
        if (i > 0)
            tide_buf_byte(out, '\n');
    }
}

/* Returns the end of a query that includes the time `before_ns` before `time_ns`. */
static int64_t end_before(int64_t time_ns, int64_t before_ns)
{
    if (before_ns < 0 && time_ns >= INT64_MAX + before_ns)
        return INT64_MAX;
    return before_ns > time_ns ? 0 : time_ns - before_ns + 1;
}

/* Fails for a metric query, which the engine would evaluate, too. */
static enum tide_err check_log_query(struct tide_slice text, const struct tide_query_limits *limits,
                                     struct tide_diag *diag)
{
    struct tide_arena *nodes = tide_arena_new(limits->memory_bytes_max);
    struct tide_logql query = {.root = NULL};
    const enum tide_err err = nodes == NULL
                                  ? TIDE_ERR_NO_MEMORY
                                  : tide_logql_parse_log(text, 0, limits, nodes, &query, diag);

    tide_logql_release(&query);
    tide_arena_free(nodes);
    return err;
}

/* Appends the newest lines of a query within the rule's range, or else within the lookback delta.
 */
static enum tide_err read_lines(const struct tide__template_queries *queries,
                                const struct tide_logql_range *range,
                                const struct tide__template_lines *wanted, struct tide_buf *out,
                                struct tide_diag *diag)
{
    const int64_t range_ns = range != NULL
                                 ? range->range_ns
                                 : tide_engine_lookback_ms(queries->env->engine) * TIDE_NS_PER_MS;
    const int64_t end_ns =
        end_before(queries->logs.data_ms * TIDE_NS_PER_MS, range != NULL ? range->offset_ns : 0);
    const struct tide_logs_params params = {.tenant = queries->tenant,
                                            .expr = wanted->query,
                                            .start_ns = end_ns > range_ns ? end_ns - range_ns : 0,
                                            .end_ns = end_ns,
                                            .limit = wanted->count};
    struct tide_query_limits limits = {0};
    struct tide_logs_result *result = NULL;
    enum tide_err err = tide__rule_query_begin(queries->env, &limits, diag);

    if (err == TIDE_OK)
        err = check_log_query(wanted->query, &limits, diag);
    if (err == TIDE_OK)
        err = tide_logs_query(queries->env->logs, &params, &limits, &result, diag);
    if (err == TIDE_OK)
        join_lines(result, out);
    tide_logs_result_free(result);
    tide__rule_query_end(&limits, NULL);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* Gets the text for a query. A query that fails counts against the limit, too. */
static enum tide_err find_text(struct tide__template_queries *queries,
                               const struct tide_logql_range *range, struct tide_slice query,
                               uint32_t count, struct tide_slice *out, struct tide_diag *diag)
{
    struct tide__template_logs *logs = &queries->logs;
    struct tide__template_lines *lines;
    struct tide_buf text = {0};
    enum tide_err err;

    for (size_t i = 0; i < logs->result_count; i++)
        if (logs->results[i].count == count && tide_slice_eq(logs->results[i].query, query)) {
            *out = logs->results[i].text;
            return TIDE_OK;
        }
    if (logs->result_count == TIDE__TEMPLATE_LOGS_MAX) {
        *out = TIDE_SLICE(TEXT_OMITTED);
        return TIDE_OK;
    }
    lines = &logs->results[logs->result_count++];
    *lines =
        (struct tide__template_lines){.query = tide_arena_copy(logs->arena, query), .count = count};
    err = lines->query.ptr == NULL ? TIDE_ERR_NO_MEMORY
                                   : read_lines(queries, range, lines, &text, diag);
    if (err == TIDE_OK) {
        *out = lines->text = tide_arena_copy(logs->arena, tide_buf_view(&text));
        err = out->len == text.len ? TIDE_OK : TIDE_ERR_NO_MEMORY;
    }
    if (err != TIDE_OK)
        lines->count = 0; /* No call has this count. */
    tide_buf_deinit(&text);
    return err;
}

enum tide_err tide__template_logs(void *context, struct tide_labels labels, struct tide_slice query,
                                  uint32_t count, struct tide_slice *out, struct tide_diag *diag)
{
    struct tide__template_queries *queries = context;
    struct tide__template_logs *logs = &queries->logs;
    const struct tide_logql_range *range;
    struct tide_buf source = {0};
    enum tide_err err = TIDE_OK;

    if (queries->env->logs == NULL)
        return tide_diag_err(diag, TIDE_ERR_EXECUTION, "logs cannot be read here");
    if (logs->arena == NULL && (logs->arena = tide_arena_new(0)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (logs->parsed.root == NULL && logs->logql.len > 0)
        err = tide_logql_parse(logs->logql, NULL, logs->arena, &logs->parsed, diag);
    if (err != TIDE_OK)
        return err;
    range = logs->parsed.root == NULL ? NULL : tide__logql_first_range(logs->parsed.root);
    if (query.len > 0)
        return find_text(queries, range, query, count, out, diag);
    if (range == NULL)
        return tide_diag_err(diag, TIDE_ERR_EXECUTION,
                             "the rule reads no logs, so logs needs a query as second argument");
    tide__logql_print_source(logs->parsed.root, labels, &source);
    err = tide_buf_ok(&source);
    if (err == TIDE_OK)
        err = find_text(queries, range, tide_buf_view(&source), count, out, diag);
    tide_buf_deinit(&source);
    return err;
}

void tide__template_logs_deinit(struct tide__template_logs *logs)
{
    tide_logql_release(&logs->parsed);
    tide_arena_free(logs->arena);
}
