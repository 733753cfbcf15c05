/* Deletes log lines. Loki queues such requests for a day. Here they take effect before the
 * response, so none is ever pending.
 *
 * A tombstone has either the ids of the lines or the query itself, which each reader, flush and
 * compaction then evaluates. So the query is stored only if it is cheap: a selector without regular
 * expressions, or a search for texts that matches too many lines to list them. */
#include "deletion_private.h"

#include "tide/base/knobs.h"
#include "tide/logengine/engine.h"
#include "tide/logql/parse.h"

/* Limits of a query that is stored in a tombstone. */
#define FILTERS_MAX 8u
#define INSTRUCTIONS_MAX 1000u

/* ---- Queries in tombstones ---- */

/* Returns whether a stage searches for one text, which is all that a tombstone may do. */
static bool is_text_search(const struct tide_logql_stage *stage)
{
    const struct tide_logql_line_filter *filter = &stage->line_filter;

    return stage->kind == TIDE_LOGQL_LINE_FILTER && filter->op == TIDE_LOGQL_LINE_CONTAINS &&
           filter->term_count == 1 && !filter->terms[0].is_ip;
}

/* Adds a query to a tombstone, which borrows `filters`. Returns false if it cannot be stored. */
static bool tombstone_of(const struct tide_logql_log *log,
                         struct tide_line_filter filters[FILTERS_MAX], struct tide_tombstone *out)
{
    size_t instructions = 0;

    if (log->stage_count > FILTERS_MAX)
        return false;
    for (size_t i = 0; i < log->stage_count; i++) {
        const struct tide_logql_line_filter *filter = &log->stages[i].line_filter;

        if (!is_text_search(&log->stages[i]))
            return false;
        filters[i] = (struct tide_line_filter){
            .op = filter->negated ? TIDE_MATCH_NE : TIDE_MATCH_EQ, .text = filter->terms[0].text};
    }
    for (size_t i = 0; i < log->matcher_count; i++)
        if (log->matchers[i].kind == TIDE_MATCH_REGEX)
            instructions += tide_regex_instructions(log->matchers[i].regex);
    out->matchers = log->matchers;
    out->matcher_count = log->matcher_count;
    out->line_filters = filters;
    out->line_filter_count = log->stage_count;
    return instructions <= INSTRUCTIONS_MAX;
}

/* ---- Requests ---- */

static enum tide_err search(struct deletion *deletion, struct tide_matches *matches,
                            struct tide_diag *diag)
{
    struct call *call = deletion->call;
    const struct tide_logs_params params = {.tenant = call->tenant,
                                            .expr = tide__param_text(call, "query"),
                                            .start_ns = deletion->start_ns,
                                            .end_ns = deletion->end_ns,
                                            .threads_max = tide__call_threads(call)};

    return tide_logs_matches(call->querier->options.logs, &params, &call->limits, matches, diag);
}

static enum tide_err delete_matching(struct deletion *deletion, const struct tide_logql_log *log)
{
    struct tide_line_filter filters[FILTERS_MAX];
    struct tide_tombstone tombstone = deletion->scope;

    if (deletion->is_dry_run || !tombstone_of(log, filters, &tombstone))
        return tide__deletion_by_ids(deletion, search, TIDE__DELETION_IDS_MAX, NULL);
    if (log->stage_count == 0 && !tide_tombstone_has_regex(&tombstone))
        return tide__deletion_apply(deletion, &tombstone);
    return tide__deletion_by_ids(deletion, search, tide_knobs.deletion_ids_preferred_max,
                                 &tombstone);
}

/* Returns whether a matcher selects what lacks its label. With __error__ that is the usual way to
 * leave out lines that cannot be parsed. */
static bool is_empty_match(const struct tide_matcher *matcher)
{
    return matcher->value.len == 0 && tide_matcher_matches_empty(matcher) &&
           !tide_slice_starts(matcher->name, TIDE_SLICE("__error"));
}

/* The parser limits the depth of filters. */
static bool has_empty_match(const struct tide_logql_filter *filter)
{
    if (filter->kind == TIDE_LOGQL_FILTER_AND || filter->kind == TIDE_LOGQL_FILTER_OR)
        return has_empty_match(filter->lhs) || has_empty_match(filter->rhs);
    return filter->kind == TIDE_LOGQL_FILTER_STRING && is_empty_match(filter->matcher);
}

static bool has_empty_term(const struct tide_logql_line_filter *filter)
{
    for (size_t i = 0; !filter->negated && i < filter->term_count; i++)
        if (filter->terms[i].text.len == 0)
            return true;
    return false;
}

/* Returns whether a query looks for an empty text, as it does if a script lacks a variable. It then
 * selects far more than was meant. */
static bool has_empty_text(const struct tide_logql_log *log)
{
    for (size_t i = 0; i < log->matcher_count; i++)
        if (is_empty_match(&log->matchers[i]))
            return true;
    for (size_t i = 0; i < log->stage_count; i++) {
        const struct tide_logql_stage *stage = &log->stages[i];

        if (stage->kind == TIDE_LOGQL_LINE_FILTER
                ? has_empty_term(&stage->line_filter)
                : stage->kind == TIDE_LOGQL_LABEL_FILTER && has_empty_match(stage->label_filter))
            return true;
    }
    return false;
}

static enum tide_err serve(struct deletion *deletion)
{
    struct call *call = deletion->call;
    const struct tide_slice text = tide__param_text(call, "query");
    struct tide_logql query;
    enum tide_err err = tide__deletion_read_range(deletion, true);

    if (err != TIDE_OK)
        return err;
    if (text.len == 0)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID, "the parameter \"query\" is missing");
    err = tide_logql_parse_log(text, TIDE_LOGQL_ANY_MATCHERS, &call->limits, call->memory.arena,
                               &query, &call->diag);
    if (err == TIDE_OK && has_empty_text(&query.root->u.log))
        err = tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                            "the query looks for an empty text, perhaps of a missing variable; for "
                            "lines without a label, write name!~\".+\"");
    if (err == TIDE_OK)
        err = delete_matching(deletion, &query.root->u.log);
    tide_logql_release(&query);
    return err;
}

void tide__handle_delete_lines(void *context, struct tide_http_exchange *x)
{
    tide__deletion_handle(context, x, TIDE_SIGNAL_LOGS, serve);
}

void tide__handle_pending_deletions(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};

    (void)context;
    if (tide_slice_eq(tide_http_method(x), TIDE_SLICE("DELETE"))) {
        tide__respond_error(
            x, TIDE_ERR_NOT_FOUND,
            "there is no pending deletion to cancel: deletions take effect at once");
        return;
    }
    tide_buf_str(&body, "[]\n");
    tide_http_respond(x, 200, "application/json", &body);
}
