/* The endpoints of the Prometheus HTTP API for rules, alerts and Alertmanagers, and those for
 * silences, which have the same envelope. */
#include "api_private.h"

#include "silences/silences_private.h"

#include "tide/base/clock.h"
#include "tide/http/api.h"
#include "tide/http/label_policy.h"
#include "tide/signal/query_memory.h"

#define JSON_TYPE "application/json"
/* A response of this size counts against the memory of its tenant until the client has it. */
#define LARGE_BYTES (128u << 10)

struct request {
    struct tide_ruler *ruler;
    struct tide_http_exchange *x;
    struct tide_slice tenant;
    struct tide_arena *arena; /* Only for /api/v1/rules. */
    struct tide_query_limits limits;
    struct tide_buf body;
    struct tide_json json; /* Writes the value of "data". */
    struct tide_diag diag;
};

/* ---- Parameters of /api/v1/rules ---- */

static enum tide_err read_kind(struct request *r, struct tide__rules_filter *filter)
{
    struct tide_slice text;

    filter->alerting = filter->recording = true;
    if (!tide_http_param(r->x, "type", &text) || text.len == 0)
        return TIDE_OK;
    filter->alerting = tide_slice_eq(text, TIDE_SLICE("alert"));
    filter->recording = tide_slice_eq(text, TIDE_SLICE("record"));
    if (filter->alerting || filter->recording)
        return TIDE_OK;
    return tide_diag_err(&r->diag, TIDE_ERR_INVALID,
                         "invalid parameter \"type\": not supported value \"%.*s\"",
                         (int)(text.len > 100 ? 100 : text.len), (const char *)text.ptr);
}

static enum tide_err read_page(struct request *r, struct tide__rules_filter *filter)
{
    struct tide_slice text;
    enum tide_err err =
        tide_http_api_param_limit(r->x, "group_limit", &filter->groups_max, &r->diag);

    if (err == TIDE_OK && filter->groups_max == 0 && tide_http_param(r->x, "group_limit", &text) &&
        text.len > 0)
        return tide_diag_err(&r->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"group_limit\": group_limit needs to be greater "
                             "than 0");
    if (err == TIDE_OK && tide_http_param(r->x, "group_next_token", &text))
        filter->next_token = text;
    if (err == TIDE_OK && filter->groups_max == 0 && filter->next_token.len > 0)
        return tide_diag_err(&r->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"group_next_token\": group_limit needs to be "
                             "present in order to paginate over the groups");
    return err;
}

/* Reads all values of a parameter. */
static enum tide_err read_list(struct request *r, const char *name, const struct tide_slice **out,
                               size_t *count)
{
    struct tide_slice text;
    struct tide_slice *list;
    size_t n = 0;

    for (size_t at = 0; tide_http_param_next(r->x, name, &at, &text);)
        n++;
    list = tide_arena_new_array(r->arena, n + 1, sizeof(*list));
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t at = 0; *count < n && tide_http_param_next(r->x, name, &at, &text);)
        list[(*count)++] = text;
    *out = list;
    return TIDE_OK;
}

/* The same for a parameter that Mimir and Prometheus name differently. Grafana takes this server
 * for Mimir. */
static enum tide_err read_names(struct request *r, const char *name, const char *mimir_name,
                                const struct tide_slice **out, size_t *count)
{
    const enum tide_err err = read_list(r, name, out, count);

    return err == TIDE_OK && *count == 0 ? read_list(r, mimir_name, out, count) : err;
}

/* Parses the values of match[]. The caller releases the selectors, also after an error. */
static enum tide_err read_selectors(struct request *r, struct tide__rules_filter *filter)
{
    const struct tide_slice *texts = NULL;
    struct tide_promql *selectors = NULL;
    size_t count = 0;
    enum tide_err err = read_list(r, "match[]", &texts, &count);

    if (err == TIDE_OK)
        selectors = tide_arena_new_array(r->arena, count + 1, sizeof(*selectors));
    if (selectors == NULL)
        return TIDE_ERR_NO_MEMORY;
    filter->selectors = selectors;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct tide_diag diag = {{0}};

        err = tide_promql_parse_selector(texts[i], r->arena, &selectors[i], &diag);
        if (err != TIDE_OK) {
            tide_diag_set(&r->diag, "invalid parameter \"match[]\": %s", diag.text);
            break;
        }
        filter->selector_count++;
        err = tide_http_disconnected(r->x) ? TIDE_ERR_CANCELED : tide_query_check(&r->limits);
    }
    return err;
}

static enum tide_err read_filter(struct request *r, struct tide__rules_filter *filter)
{
    enum tide_err err = read_kind(r, filter);

    if (err == TIDE_OK)
        err = tide_http_api_param_bool(r->x, "exclude_alerts", &filter->exclude_alerts, &r->diag);
    if (err == TIDE_OK)
        err = read_page(r, filter);
    if (err == TIDE_OK)
        err = read_names(r, "rule_name[]", "rule_name", &filter->names, &filter->name_count);
    if (err == TIDE_OK)
        err = read_names(r, "rule_group[]", "rule_group", &filter->groups, &filter->group_count);
    if (err == TIDE_OK)
        err = read_names(r, "file[]", "file", &filter->files, &filter->file_count);
    return err == TIDE_OK ? read_selectors(r, filter) : err;
}

/* ---- Responses ---- */

static void begin(struct request *r, struct tide_ruler *ruler, struct tide_http_exchange *x)
{
    *r = (struct request){.ruler = ruler, .x = x};
    r->limits.deadline_mono_ms = tide_clock_mono_ms() + ruler->options.query_timeout_ms;
    r->json = tide_json(&r->body);
    tide_json_object_begin(&r->json);
    tide_json_field_str(&r->json, "status", "success");
    tide_json_key_str(&r->json, "data");
}

/* Sends a large body, which blocks while the client is slow. After an error, nothing was sent. */
static enum tide_err stream(struct request *r)
{
    struct tide_ruler *ruler = r->ruler;
    struct tide_query_memory memory = {.limits = &r->limits};
    struct tide__quota *quota;
    enum tide_err err;

    pthread_mutex_lock(&ruler->lock);
    quota = tide__quota_ref(&ruler->api_quotas, r->tenant, TIDE_SLICE(""), 0, &ruler->api_budget);
    pthread_mutex_unlock(&ruler->lock);
    if (quota == NULL)
        return TIDE_ERR_NO_MEMORY;
    r->limits.budget = &quota->queries;
    err = tide_query_memory_charge(&memory, r->body.len);
    if (err == TIDE_OK) {
        tide_http_set_write_deadline(r->x, r->limits.deadline_mono_ms, &r->limits.canceled);
        tide_http_begin(r->x, 200, JSON_TYPE);
        tide_http_end(r->x, tide_http_write(r->x, tide_buf_view(&r->body)) == TIDE_OK);
        tide_query_memory_deinit(&memory);
    } else {
        tide_diag_set(&r->diag, "the response needs more memory than is available for it");
    }
    pthread_mutex_lock(&ruler->lock);
    tide__quota_unref(quota);
    pthread_mutex_unlock(&ruler->lock);
    return err;
}

static void respond(struct request *r, enum tide_err err)
{
    if (err == TIDE_OK) {
        tide_json_object_end(&r->json);
        err = tide_buf_ok(&r->body);
    }
    if (err == TIDE_OK && r->body.len < LARGE_BYTES)
        tide_http_respond(r->x, 200, JSON_TYPE, &r->body);
    else if (err == TIDE_OK)
        err = stream(r);
    if (err != TIDE_OK)
        tide_http_api_respond_error(r->x, err, r->diag.text);
    tide_buf_deinit(&r->body);
}

void tide__handle_rules(void *context, struct tide_http_exchange *x)
{
    struct tide__rules_filter filter = {.selector_count = 0};
    struct request r;
    enum tide_err err;

    begin(&r, context, x);
    r.arena = tide_arena_new(r.ruler->options.query_memory_bytes_max);
    err = r.arena == NULL ? TIDE_ERR_NO_MEMORY : r.ruler->options.tenant(x, &r.tenant, &r.diag);
    filter.tenant = tide_http_restrict(x, r.tenant);
    if (err == TIDE_OK)
        err = read_filter(&r, &filter);
    if (err == TIDE_OK)
        err = tide__rules_write_json(r.ruler, &filter, &r.json, &r.diag);
    for (size_t i = 0; i < filter.selector_count; i++)
        tide_promql_release(&filter.selectors[i]);
    tide_arena_free(r.arena);
    respond(&r, err);
}

void tide__handle_alerts(void *context, struct tide_http_exchange *x)
{
    struct request r;
    enum tide_err err;

    begin(&r, context, x);
    err = r.ruler->options.tenant(x, &r.tenant, &r.diag);
    if (err == TIDE_OK)
        err = tide__alerts_write_json(r.ruler, tide_http_restrict(x, r.tenant), &r.json, &r.diag);
    respond(&r, err);
}

void tide__handle_alertmanagers(void *context, struct tide_http_exchange *x)
{
    struct request r;

    begin(&r, context, x);
    tide_json_object_begin(&r.json);
    tide__discovery_write_json(r.ruler->discovery, &r.json);
    tide_json_object_end(&r.json);
    respond(&r, TIDE_OK);
}

void tide__handle_notifications(void *context, struct tide_http_exchange *x)
{
    struct tide__rulers_status status;
    struct request r;
    enum tide_err err;

    begin(&r, context, x);
    err = tide__rulers_status(r.ruler, &status, &r.diag);
    tide_json_object_begin(&r.json);
    tide_json_field_u64(&r.json, "rulers", status.ruler_count);
    tide_json_field_u64(&r.json, "alertmanagers", status.highest.count);
    tide_json_field_u64(&r.json, "failing", status.highest.failing);
    tide_json_field_u64(&r.json, "dropping", status.highest.dropping);
    tide_json_object_end(&r.json);
    respond(&r, err);
}

void tide__handle_silences(void *context, struct tide_http_exchange *x)
{
    struct tide__silence_call call = {.action = TIDE__SILENCES_LIST, .user = tide_http_user(x)};
    struct tide_buf data = {0};
    struct request r;
    enum tide_err err;

    if (tide_slice_eq(tide_http_method(x), TIDE_SLICE("POST"))) {
        call.action = TIDE__SILENCE_CREATE;
        call.argument = tide_http_body(x);
    } else if (tide_slice_eq(tide_http_method(x), TIDE_SLICE("DELETE"))) {
        call.action = TIDE__SILENCE_EXPIRE;
        call.argument = tide_slice_cut_utf8(tide_http_path_arg(x), TIDE__SILENCE_BYTES_MAX);
    }
    begin(&r, context, x);
    err = r.ruler->options.tenant(x, &r.tenant, &r.diag);
    call.tenant = r.tenant;
    (void)!tide_http_slot_release(tide_http_slot()); /* An Alertmanager may hang. */
    if (err == TIDE_OK)
        err = tide__silence_relay_call(r.ruler, &call, &data, &r.diag);
    if (err == TIDE_OK)
        tide_json_raw(&r.json, tide_buf_view(&data));
    tide_buf_deinit(&data);
    respond(&r, err);
}
