/* Calls about rules and alerts. A ruler answers them; without one, the answers are empty. */
#include "querier_private.h"

#include "tide/promql/parse.h"

/* ---- Parameters of /api/v1/rules ---- */

static enum tide_err read_kind(struct call *call, struct tide_rules_filter *filter)
{
    struct tide_slice text;

    filter->alerting = filter->recording = true;
    if (!tide_http_param(call->x, "type", &text) || text.len == 0)
        return TIDE_OK;
    filter->alerting = tide_slice_eq(text, TIDE_SLICE("alert"));
    filter->recording = tide_slice_eq(text, TIDE_SLICE("record"));
    if (filter->alerting || filter->recording)
        return TIDE_OK;
    return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                         "invalid parameter \"type\": not supported value \"%.*s\"",
                         (int)(text.len > 100 ? 100 : text.len), (const char *)text.ptr);
}

static enum tide_err read_page(struct call *call, struct tide_rules_filter *filter)
{
    struct tide_slice text;
    enum tide_err err = tide__param_limit(call, "group_limit", &filter->groups_max);

    if (err == TIDE_OK && filter->groups_max == 0 &&
        tide_http_param(call->x, "group_limit", &text) && text.len > 0)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"group_limit\": group_limit needs to be greater "
                             "than 0");
    if (err == TIDE_OK && tide_http_param(call->x, "group_next_token", &text))
        filter->next_token = text;
    if (err == TIDE_OK && filter->groups_max == 0 && filter->next_token.len > 0)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"group_next_token\": group_limit needs to be "
                             "present in order to paginate over the groups");
    return err;
}

/* Reads all values of a parameter. */
static enum tide_err read_list(struct call *call, const char *name, const struct tide_slice **out,
                               size_t *count)
{
    struct tide_slice text;
    struct tide_slice *list;
    size_t n = 0;

    for (size_t at = 0; tide_http_param_next(call->x, name, &at, &text);)
        n++;
    list = tide_arena_new_array(call->arena, n + 1, sizeof(*list));
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t at = 0; *count < n && tide_http_param_next(call->x, name, &at, &text);)
        list[(*count)++] = text;
    *out = list;
    return TIDE_OK;
}

/* The same for a parameter that Mimir and Prometheus name differently. Grafana takes this server
 * for Mimir. */
static enum tide_err read_names(struct call *call, const char *name, const char *mimir_name,
                                const struct tide_slice **out, size_t *count)
{
    const enum tide_err err = read_list(call, name, out, count);

    return err == TIDE_OK && *count == 0 ? read_list(call, mimir_name, out, count) : err;
}

/* Parses the values of match[]. The caller releases the selectors, also after an error. */
static enum tide_err read_selectors(struct call *call, struct tide_rules_filter *filter)
{
    const struct tide_slice *texts = NULL;
    struct tide_promql *selectors = NULL;
    size_t count = 0;
    enum tide_err err = read_list(call, "match[]", &texts, &count);

    if (err == TIDE_OK)
        selectors = tide_arena_new_array(call->arena, count + 1, sizeof(*selectors));
    if (selectors == NULL)
        return TIDE_ERR_NO_MEMORY;
    filter->selectors = selectors;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct tide_diag diag = {{0}};

        err = tide_promql_parse_selector(texts[i], call->arena, &selectors[i], &diag);
        if (err != TIDE_OK) {
            tide_diag_set(&call->diag, "invalid parameter \"match[]\": %s", diag.text);
            break;
        }
        filter->selector_count++;
        err = tide_query_check(&call->limits);
    }
    return err;
}

static enum tide_err read_filter(struct call *call, struct tide_rules_filter *filter)
{
    struct tide_slice text;
    enum tide_err err = read_kind(call, filter);

    if (err == TIDE_OK && tide_http_param(call->x, "exclude_alerts", &text) && text.len > 0 &&
        !tide__bool_parse(text, &filter->exclude_alerts))
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"exclude_alerts\": neither true nor false");
    if (err == TIDE_OK)
        err = read_page(call, filter);
    if (err == TIDE_OK)
        err = read_names(call, "rule_name[]", "rule_name", &filter->names, &filter->name_count);
    if (err == TIDE_OK)
        err = read_names(call, "rule_group[]", "rule_group", &filter->groups, &filter->group_count);
    if (err == TIDE_OK)
        err = read_names(call, "file[]", "file", &filter->files, &filter->file_count);
    return err == TIDE_OK ? read_selectors(call, filter) : err;
}

static void release_selectors(const struct tide_rules_filter *filter)
{
    for (size_t i = 0; i < filter->selector_count; i++) {
        struct tide_promql selector = filter->selectors[i];

        tide_promql_release(&selector);
    }
}

/* ---- Answers ---- */

/* Answers with what was written to data, which it frees, or with the error. */
static void response(struct call *call, enum tide_err err, struct tide_buf *data)
{
    struct response response;

    if (err == TIDE_OK)
        err = tide_buf_ok(data);
    if (err == TIDE_OK) {
        tide__response_begin(&response, call);
        tide_json_raw(&response.json, tide_buf_view(data));
        tide_buf_deinit(data); /* The client may take long, and only the answer is charged. */
        tide__response_end(&response, NULL, 0, NULL, 0);
    } else {
        tide__call_fail(call, err);
    }
    tide_buf_deinit(data);
    tide__call_finish(call);
}

void tide__handle_rules(void *context, struct tide_http_exchange *x)
{
    struct tide_querier *querier = context;
    const struct tide_querier_rules *rules = querier->options.rules;
    struct tide_rules_filter filter = {.selector_count = 0};
    struct tide_buf data = {0};
    struct tide_json json = tide_json(&data);
    struct call call;
    enum tide_err err;

    if (tide__call_begin(&call, querier, x) != TIDE_OK)
        return;
    filter.tenant = call.tenant;
    err = tide_tenant_check("X-Scope-OrgID", call.tenant, &call.diag); /* Only one. */
    if (err == TIDE_OK)
        err = read_filter(&call, &filter);
    if (err == TIDE_OK && rules == NULL)
        tide_buf_str(&data, "{\"groups\":[]}");
    else if (err == TIDE_OK)
        err = rules->groups(rules->context, &filter, &json, &call.diag);
    release_selectors(&filter);
    response(&call, err, &data);
}

void tide__handle_alerts(void *context, struct tide_http_exchange *x)
{
    struct tide_querier *querier = context;
    const struct tide_querier_rules *rules = querier->options.rules;
    struct tide_buf data = {0};
    struct tide_json json = tide_json(&data);
    struct call call;
    enum tide_err err;

    if (tide__call_begin(&call, querier, x) != TIDE_OK)
        return;
    err = tide_tenant_check("X-Scope-OrgID", call.tenant, &call.diag); /* Only one. */
    if (err == TIDE_OK && rules == NULL)
        tide_buf_str(&data, "{\"alerts\":[]}");
    else if (err == TIDE_OK)
        err = rules->alerts(rules->context, call.tenant, &json, &call.diag);
    response(&call, err, &data);
}

void tide__handle_alertmanagers(void *context, struct tide_http_exchange *x)
{
    struct tide_querier *querier = context;
    const struct tide_querier_rules *rules = querier->options.rules;
    struct tide_buf data = {0};
    struct tide_json json = tide_json(&data);
    struct call call;
    enum tide_err err = TIDE_OK;

    if (tide__call_begin(&call, querier, x) != TIDE_OK)
        return;
    if (rules == NULL)
        tide_buf_str(&data, "{\"activeAlertmanagers\":[],\"droppedAlertmanagers\":[]}");
    else
        err = rules->alertmanagers(rules->context, &json, &call.diag);
    response(&call, err, &data);
}
