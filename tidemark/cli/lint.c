#include "cli.h"

#include "tide/base/text.h"
#include "tide/command/client.h"
#include "tide/tenant/tenant.h"

#include <jansson.h>
#include <stdio.h>

#define QUERY_TRIED_MS 3000
/* A query has at most one result, or one for each bound of a histogram. */
#define ANSWER_BYTES_MAX ((size_t)16 << 20)

struct store {
    const char *url;
    char tenant[TIDE_TENANTS_MAX * (TIDE_TENANT_BYTES_MAX + 1)]; /* Those of the client. */
    struct tide_client *client;
    struct tide_buf request, answer;
};

/* ---- Responses ---- */

/* Copies the first label value of each series. */
static enum tide_err read_series(const json_t *list, struct tide_arena *arena,
                                 struct tide_lint_result *out)
{
    const size_t count = json_array_size(list);
    struct tide_slice *values = tide_arena_new_array(arena, count + 1, sizeof(*values));

    if (values == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        json_t *labels = json_object_get(json_array_get(list, i), "metric");
        const char *value = json_string_value(json_object_iter_value(json_object_iter(labels)));

        values[i] = tide_arena_copy(arena, tide_slice_str(value == NULL ? "" : value));
    }
    *out = (struct tide_lint_result){values, count};
    return TIDE_OK;
}

static enum tide_err read_answer(const struct store *store, struct tide_arena *arena,
                                 struct tide_lint_result *out, struct tide_diag *diag)
{
    json_t *root = json_loadb((const char *)store->answer.ptr, store->answer.len, 0, NULL);
    const json_t *list = json_object_get(json_object_get(root, "data"), "result");
    enum tide_err err =
        json_is_array(list)
            ? read_series(list, arena, out)
            : tide_diag_err(diag, TIDE_ERR_CORRUPT,
                            "the query response is not in the format of the Prometheus API");

    json_decref(root);
    return err;
}

/* Explains a response with a status of 4xx. */
static enum tide_err read_error(const struct tide_client_answer *answer, struct tide_diag *diag)
{
    tide_diag_set(diag, "%s", answer->text);
    /* The expression is at fault, and not the address or the tenant. */
    return answer->status == 400 || answer->status == 422
               ? TIDE_ERR_EXECUTION
               : tide_diag_err(diag, TIDE_ERR_INVALID, "the store returned status %ld",
                               answer->status);
}

/* ---- Requests ---- */

/* Makes a client for a tenant, unless the present one is for it. */
static enum tide_err use_tenant(struct store *store, struct tide_slice tenant,
                                struct tide_diag *diag)
{
    const struct tide_client_options options = {.command = "check-config",
                                                .url = store->url,
                                                .tenant = store->tenant,
                                                .body = TIDE_CLIENT_BODY_FORM,
                                                .retry_for_ms = QUERY_TRIED_MS};

    if (store->client != NULL && tide_slice_eq(tenant, tide_slice_str(store->tenant)))
        return TIDE_OK;
    tide_client_free(store->client);
    store->client = NULL;
    (void)snprintf(store->tenant, sizeof(store->tenant), "%.*s", TIDE_SLICE_ARGS(tenant));
    return tide_client_new(&options, &store->client, diag);
}

static enum tide_err query(void *context, struct tide_slice tenant, struct tide_slice expr,
                           struct tide_arena *arena, struct tide_lint_result *out,
                           struct tide_diag *diag)
{
    struct store *store = context;
    struct tide_client_buffer body = {&store->answer, 0, ANSWER_BYTES_MAX};
    const struct tide_client_sink sink = tide_client_buffer_sink(&body);
    struct tide_client_answer answer;
    enum tide_err err;

    tide_buf_reset(&store->request);
    tide_buf_str(&store->request, "query=");
    tide_buf_percent_encoded(&store->request, expr);
    err = tide_buf_ok(&store->request);
    if (err == TIDE_OK)
        err = use_tenant(store, tenant, diag);
    if (err == TIDE_OK)
        err = tide_client_post(store->client, "/api/v1/query", tide_buf_view(&store->request),
                               &sink, &answer, diag);
    if (err != TIDE_OK)
        return err;
    return answer.status < 300 ? read_answer(store, arena, out, diag) : read_error(&answer, diag);
}

enum tide_err lint_rules(const struct tide_ruler_settings *settings, const char *url,
                         uint64_t *faults, struct tide_diag *diag)
{
    struct store store = {.url = url};
    const struct tide_lint_source calls = {&store, query};
    struct tide_buf report = {0};
    const enum tide_err err = tide_ruler_lint(settings, &calls, &report, faults, diag);

    if (err == TIDE_OK && report.len > 0)
        (void)fwrite(report.ptr, 1, report.len, stdout);
    tide_buf_deinit(&report);
    tide_buf_deinit(&store.request);
    tide_buf_deinit(&store.answer);
    tide_client_free(store.client);
    return err;
}
