#include "gather_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"
#include "tide/tenant/tenant.h"

/* The status of a cluster with thousands of shards takes a few megabytes. */
#define RESPONSE_BYTES_MAX ((size_t)16 << 20)

/* These counters begin with their first rejection, which increase() does not see. Senders retry
 * what is throttled or unavailable, and relabeling drops items on purpose. */
#define REJECTED(metric) metric "{reason!~\"relabeling|throttled|unavailable\",signal!=\"unknown\"}"
#define RECENTLY(counter)                                                                          \
    "increase(" counter "[1h]) > 0 or (" counter " > 0 unless last_over_time(" counter             \
    "[1h] offset 1h))"
#define BY_CAUSE(series) "count by (tenant, signal, reason) (" series ")"
static const char refusals_query[] =
    BY_CAUSE(RECENTLY(REJECTED("tide_distributor_rejected_items_total"))) " or " BY_CAUSE(
        RECENTLY(REJECTED("tide_distributor_rejected_requests_total")));

/* A flush that fails is repeated several times a minute. */
static const char flushes_query[] = "sum(increase(tide_ingester_flush_failures_total[5m])) > 0";

/* Returns the tenants to which samples were written since the distributors have started. */
static const char tenants_query[] =
    "count by (tenant) (tide_distributor_stored_items_total{signal=\"metrics\","
    "tenant!~\"|" TIDE_TENANT_INTERNAL "\"})";

struct session {
    struct tide_client *client;
    /* Once the credentials are rejected, no more are sent, or the server would lock the user out.
     * This then has the reason. */
    struct tide_diag denied;
};

static void explain_status(const char *path, const struct tide_client_answer *answer,
                           struct tide_diag *out)
{
    const int path_len = (int)strcspn(path, "?");

    if (answer->status == 401)
        tide_diag_set(out, "The server wants valid credentials. Put them into --http-config-file. "
                           "Without that option, set TIDEMARK_TOKEN.");
    else if (answer->status == 403)
        tide_diag_set(out, "The user needs the permission to read all tenants: %.200s",
                      answer->text);
    else if (answer->status == 404)
        tide_diag_set(out, "This process lacks %.*s. It is not a querier.", path_len, path);
    else
        tide_diag_set(out, "%.*s has the status %ld: %.200s", path_len, path, answer->status,
                      answer->text);
}

static void get(struct session *session, const char *path, struct response *out)
{
    struct tide_client_buffer buffer = {&out->body, 0, RESPONSE_BYTES_MAX};
    const struct tide_client_sink sink = tide_client_buffer_sink(&buffer);
    struct tide_client_answer answer;
    struct tide_diag cause = {""};
    enum tide_err err;

    if (session->denied.text[0] != '\0') {
        out->failure = session->denied;
        return;
    }
    err = tide_client_get(session->client, path, &sink, &answer, &cause);
    if (err != TIDE_OK)
        tide_diag_set(&out->failure, "The request for %.*s has failed: %.300s",
                      (int)strcspn(path, "?"), path,
                      cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    else if (answer.status != 200)
        explain_status(path, &answer, &out->failure);
    if (err == TIDE_OK && answer.status == 401)
        session->denied = out->failure;
}

static void query(struct session *session, struct tide_slice expression, struct response *out)
{
    struct tide_buf path = {0};

    /* With `browse`, the server does not record the query as a use of its metrics. */
    tide_buf_str(&path, "/api/v1/query?browse=1&query=");
    tide_buf_percent_encoded(&path, expression);
    tide_buf_byte(&path, '\0');
    if (tide_buf_ok(&path) == TIDE_OK)
        get(session, (const char *)path.ptr, out);
    else
        tide_diag_set(&out->failure, "There is no memory for a query.");
    tide_buf_deinit(&path);
}

/* One process of a cluster does not have the metrics of the others, but all of them store theirs.
 */
static void query_gauges(struct session *session, struct response *out)
{
    struct tide_buf expression = {0};

    tide_buf_str(&expression, "max by (__name__) ({__name__=~\"");
    for (int i = 0; i < GAUGE_COUNT; i++)
        tide_buf_printf(&expression, "%s%s", i > 0 ? "|" : "", tide__doctor_gauge_names[i]);
    tide_buf_str(&expression, "\"} >= 0)"); /* That leaves out those that are NaN. */
    if (tide_buf_ok(&expression) == TIDE_OK)
        query(session, tide_buf_view(&expression), out);
    else
        tide_diag_set(&out->failure, "There is no memory for a query.");
    tide_buf_deinit(&expression);
}

/* Asks each tenant of a list from tide__doctor_read_tenants() for its pairs, until one fails. The
 * body becomes {"data":{"tenants":[{"tenant":…,"response":…}]}}. */
static void get_pairs_of(struct session *session, struct tide_slice tenants, struct response *out)
{
    struct tide_json json = tide_json(&out->body);

    tide_json_object_begin(&json);
    tide_json_field_object(&json, "data");
    tide_json_field_array(&json, "tenants");
    while (tenants.len > 0 && out->failure.text[0] == '\0') {
        const char *tenant = (const char *)tide_slice_split(&tenants, '\0').ptr;
        struct response response = {0};

        tide_client_set_tenant(session->client, tenant);
        get(session, "/api/v1/status/ha_pairs", &response);
        out->failure = response.failure;
        tide_json_object_begin(&json);
        tide_json_field_str(&json, "tenant", tenant);
        tide_json_key_str(&json, "response");
        tide_json_raw(&json, tide_buf_view(&response.body));
        tide_json_object_end(&json);
        tide_buf_deinit(&response.body);
        if (tide_buf_ok(&out->body) != TIDE_OK || out->body.len > RESPONSE_BYTES_MAX)
            tide_diag_set(&out->failure, "The responses about pairs are too large.");
    }
    tide_json_array_end(&json);
    tide_json_object_end(&json);
    tide_json_object_end(&json);
    tide_client_set_tenant(session->client, TIDE_TENANT_INTERNAL);
}

static void get_pairs(struct session *session, struct response *out)
{
    struct response writers = {0};
    struct tide_buf tenants = {0};

    query(session, tide_slice_str(tenants_query), &writers);
    out->failure = writers.failure;
    if (out->failure.text[0] == '\0' &&
        tide__doctor_read_tenants(&writers, &tenants, &out->failure))
        get_pairs_of(session, tide_buf_view(&tenants), out);
    tide_buf_deinit(&tenants);
    tide_buf_deinit(&writers.body);
}

/* Checks that a Tidemark responds, by a path that every version and role serves to everybody. */
static enum tide_err identify(struct tide_client *client, const char *url, struct tide_diag *diag)
{
    struct tide_buf body = {0};
    struct tide_client_buffer buffer = {&body, 0, RESPONSE_BYTES_MAX};
    const struct tide_client_sink sink = tide_client_buffer_sink(&buffer);
    struct tide_client_answer answer;
    enum tide_err err = tide_client_get(client, "/-/healthy", &sink, &answer, diag);

    if (err == TIDE_OK && answer.status == 400 && strncmp(url, "https:", 6) != 0)
        err = tide_diag_err(
            diag, TIDE_ERR_UNAVAILABLE,
            "%s responds with the status 400. If it has HTTPS, begin --url with https://",
            tide_log_url(url));
    else if (err == TIDE_OK && answer.status != 200)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                            "%s is not a Tidemark, or a proxy is in the way: /-/healthy has the "
                            "status %ld",
                            tide_log_url(url), answer.status);
    else if (err == TIDE_OK && !tide_slice_starts(tide_buf_view(&body), TIDE_SLICE("Tidemark ")))
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                            "%s is not a Tidemark: /-/healthy has the text of another program",
                            tide_log_url(url));
    tide_buf_deinit(&body);
    return err;
}

enum tide_err tide__doctor_gather(const struct tide_client_options *options, struct responses *out,
                                  struct tide_diag *diag)
{
    struct tide_client_options own_tenant = *options;
    struct session session = {.client = NULL};
    enum tide_err err;

    own_tenant.tenant = TIDE_TENANT_INTERNAL;
    own_tenant.body = TIDE_CLIENT_BODY_FORM;
    err = tide_client_new(&own_tenant, &session.client, diag);
    if (err == TIDE_OK)
        err = identify(session.client, options->url, diag);
    if (err != TIDE_OK) {
        tide_client_free(session.client);
        return err;
    }

    out->own_machine = tide_machine_id();
    get(&session, "/api/v1/status/cluster", &out->of[SOURCE_CLUSTER]);
    out->asked_ms = tide_clock_wall_ms();
    get(&session, "/api/v1/status/installation", &out->of[SOURCE_SETTINGS]);
    out->answered_ms = tide_clock_wall_ms();
    if (tide__doctor_is_single_process(&out->of[SOURCE_CLUSTER]))
        get(&session, "/metrics", &out->of[SOURCE_GAUGES]);
    else
        query_gauges(&session, &out->of[SOURCE_GAUGES]);
    query(&session, TIDE_SLICE("count(up)"), &out->of[SOURCE_SELF_SCRAPES]);
    query(&session, tide_slice_str(refusals_query), &out->of[SOURCE_REFUSALS]);
    query(&session, tide_slice_str(flushes_query), &out->of[SOURCE_FLUSHES]);
    get(&session, "/api/v1/status/notifications", &out->of[SOURCE_NOTIFICATIONS]);
    get(&session, "/api/v1/silences", &out->of[SOURCE_SILENCES]);
    get(&session, "/api/v1/alerts", &out->of[SOURCE_ALERTS]);
    get_pairs(&session, &out->of[SOURCE_PAIRS]);
    tide_client_free(session.client);
    return TIDE_OK;
}

void tide__doctor_responses_deinit(struct responses *responses)
{
    for (int i = 0; i < SOURCE_COUNT; i++)
        tide_buf_deinit(&responses->of[i].body);
}
