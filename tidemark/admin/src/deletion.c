/* Turns a request to delete log lines or spans into a tombstone. Loki queues such requests for a
 * day. Here they take effect before the response, so none is ever pending. */
#include "tide/admin/deletion.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/number.h"
#include "tide/logql/parse.h"

#include <ctype.h>

#define FORM_BYTES_MAX (256u << 10)
#define DEADLINE_MS 3600000
/* Later times are in the wrong unit: read as seconds, an end would include everything. */
#define TIME_MS_MAX INT64_C(100000000000000)

/* ---- Line filters ---- */

static void append_literal(struct tide_buf *regex, struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < 0x80 && !isalnum(text.ptr[i]))
            tide_buf_printf(regex, "\\x%02x", text.ptr[i]);
        else
            tide_buf_byte(regex, text.ptr[i]);
    }
}

/* Returns a regular expression that is found where any term is, or NULL if there is no memory. */
static struct tide_slice alternation(const struct tide_logql_line_filter *filter,
                                     struct tide_arena *arena)
{
    struct tide_buf regex = {0};
    struct tide_slice copy = {NULL, 0};

    for (size_t i = 0; i < filter->term_count; i++) {
        tide_buf_str(&regex, i == 0 ? "(?:" : "|(?:");
        if (filter->op == TIDE_LOGQL_LINE_REGEX)
            tide_buf_slice(&regex, filter->terms[i].text);
        else
            append_literal(&regex, filter->terms[i].text);
        tide_buf_byte(&regex, ')');
    }
    if (!regex.failed)
        copy = tide_arena_copy(arena, tide_buf_view(&regex));
    tide_buf_deinit(&regex);
    return copy;
}

static bool is_supported(const struct tide_logql_stage *stage)
{
    const struct tide_logql_line_filter *filter = &stage->line_filter;

    if (stage->kind != TIDE_LOGQL_LINE_FILTER || filter->op == TIDE_LOGQL_LINE_PATTERN)
        return false;
    for (size_t i = 0; i < filter->term_count; i++)
        if (filter->terms[i].is_ip)
            return false;
    return true;
}

static enum tide_err filter_of(const struct tide_logql_stage *stage, struct tide_arena *arena,
                               struct tide_line_filter *out, struct tide_diag *diag)
{
    const struct tide_logql_line_filter *filter = &stage->line_filter;
    struct tide_regex *regex;
    enum tide_err err;

    if (!is_supported(stage))
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "a deletion takes a stream selector and the line filters |=, !=, |~ "
                             "and !~, but no other stage, pattern or ip()");
    if (filter->op == TIDE_LOGQL_LINE_CONTAINS && filter->term_count == 1) {
        *out = (struct tide_line_filter){.op = filter->negated ? TIDE_MATCH_NE : TIDE_MATCH_EQ,
                                         .text = filter->terms[0].text};
        return TIDE_OK;
    }
    *out = (struct tide_line_filter){.op = filter->negated ? TIDE_MATCH_NRE : TIDE_MATCH_RE,
                                     .text = alternation(filter, arena)};
    err =
        out->text.ptr == NULL ? TIDE_ERR_NO_MEMORY : tide_regex_new_search(out->text, &regex, diag);
    if (err == TIDE_OK)
        tide_regex_free(regex); /* The shards compile it themselves. */
    return err;
}

/* ---- Requests ---- */

/* Leaves *out_ms as it is if the parameter is missing or empty. */
static enum tide_err time_param(const struct tide_http_exchange *x, const char *name,
                                int64_t *out_ms, struct tide_diag *diag)
{
    struct tide_slice text;

    if (!tide_http_param(x, name, &text) || text.len == 0)
        return TIDE_OK;
    if (tide_time_parse(text, out_ms) && *out_ms >= 0 && *out_ms <= TIME_MS_MAX)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "invalid %s time: expected Unix seconds or RFC 3339", name);
}

static enum tide_err read_scope(const struct tide_http_exchange *x, enum tide_signal_id signal,
                                struct tide_tombstone *out, struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct tide_tombstone){
        .signal = signal, .tenant = tide_http_tenant(x), .min_ms = -1, .max_ms = INT64_MAX};
    err = tide_tenant_check("X-Scope-OrgID", out->tenant, diag);
    if (err == TIDE_OK)
        err = tide_tenant_writable(out->tenant, diag);
    if (err == TIDE_OK)
        err = time_param(x, "start", &out->min_ms, diag);
    if (err == TIDE_OK)
        err = time_param(x, "end", &out->max_ms, diag);
    if (err == TIDE_OK && out->min_ms < 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the parameter \"start\" is missing");
    if (err == TIDE_OK && out->min_ms > out->max_ms)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the start time is after the end time");
    return err;
}

static enum tide_err delete_matching(const struct tide_querier_admin *admin,
                                     const struct tide_logql_log *log, struct tide_arena *arena,
                                     struct tide_tombstone tombstone, struct tide_diag *diag)
{
    struct tide_line_filter *filters =
        tide_arena_new_array(arena, log->stage_count, sizeof(*filters));
    enum tide_err err = filters == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < log->stage_count; i++)
        err = filter_of(&log->stages[i], arena, &filters[i], diag);
    if (err != TIDE_OK)
        return err;
    tombstone.matchers = log->matchers;
    tombstone.matcher_count = log->matcher_count;
    tombstone.line_filters = filters;
    tombstone.line_filter_count = log->stage_count;
    return admin->delete_series(admin->context, &tombstone, tide_clock_mono_ms() + DEADLINE_MS,
                                diag);
}

static enum tide_err delete_lines(const struct tide_admin *admin,
                                  const struct tide_http_exchange *x, struct tide_diag *diag)
{
    struct tide_arena *arena;
    struct tide_tombstone tombstone;
    struct tide_logql query;
    struct tide_slice text;
    enum tide_err err = read_scope(x, TIDE_SIGNAL_LOGS, &tombstone, diag);

    if (err != TIDE_OK)
        return err;
    if (!tide_http_param(x, "query", &text))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the parameter \"query\" is missing");
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_logql_parse_log(text, TIDE_LOGQL_ANY_MATCHERS, NULL, arena, &query, diag);
    if (err == TIDE_OK) {
        err = delete_matching(tide_admin_api(admin), &query.root->u.log, arena, tombstone, diag);
        tide_logql_release(&query);
    }
    tide_arena_free(arena);
    if (err == TIDE_OK) /* Not the query: it may have just what was to be deleted. */
        tide_log(TIDE_LOG_INFO, "tidemark", "deleted log lines on request",
                 "tenant=%.*s start_ms=%lld end_ms=%lld", TIDE_SLICE_ARGS(tombstone.tenant),
                 (long long)tombstone.min_ms, (long long)tombstone.max_ms);
    return err;
}

static void respond(struct tide_http_exchange *x, enum tide_err err, const struct tide_diag *diag)
{
    struct tide_buf body = {0};

    if (err != TIDE_OK)
        tide_buf_printf(&body, "%s\n", diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    tide_http_respond(x, err == TIDE_OK ? 204 : tide_err_http_status(err),
                      "text/plain; charset=utf-8", &body);
}

static void handle_logs(void *context, struct tide_http_exchange *x)
{
    const struct tide_slice method = tide_http_method(x);
    struct tide_diag diag = {""};
    struct tide_buf body = {0};
    enum tide_err err;

    if (tide_slice_eq(method, TIDE_SLICE("GET"))) {
        tide_buf_str(&body, "[]\n");
        tide_http_respond(x, 200, "application/json", &body);
        return;
    }
    if (tide_slice_eq(method, TIDE_SLICE("DELETE")))
        err =
            tide_diag_err(&diag, TIDE_ERR_NOT_FOUND,
                          "there is no pending deletion to cancel: deletions take effect at once");
    else
        err = delete_lines(context, x, &diag);
    respond(x, err, &diag);
}

static void handle_traces(void *context, struct tide_http_exchange *x)
{
    const struct tide_querier_admin *admin = tide_admin_api(context);
    struct tide_diag diag = {""};
    struct tide_tombstone tombstone;
    enum tide_err err = read_scope(x, TIDE_SIGNAL_TRACES, &tombstone, &diag);

    if (err == TIDE_OK)
        err = admin->delete_series(admin->context, &tombstone, tide_clock_mono_ms() + DEADLINE_MS,
                                   &diag);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_INFO, "tidemark", "deleted spans on request",
                 "tenant=%.*s start_ms=%lld end_ms=%lld", TIDE_SLICE_ARGS(tombstone.tenant),
                 (long long)tombstone.min_ms, (long long)tombstone.max_ms);
    respond(x, err, &diag);
}

struct tide_http_route tide_log_deletion_route(struct tide_admin *admin)
{
    return (struct tide_http_route){"POST,PUT,GET,DELETE",
                                    "/loki/api/v1/delete",
                                    TIDE_HTTP_ADMIN,
                                    TIDE_HTTP_POOL_QUERY,
                                    FORM_BYTES_MAX,
                                    handle_logs,
                                    admin};
}

struct tide_http_route tide_trace_deletion_route(struct tide_admin *admin)
{
    return (struct tide_http_route){"POST,PUT",
                                    "/api/v1/admin/traces/delete",
                                    TIDE_HTTP_ADMIN,
                                    TIDE_HTTP_POOL_QUERY,
                                    FORM_BYTES_MAX,
                                    handle_traces,
                                    admin};
}
