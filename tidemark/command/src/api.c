#include "tide/command/api.h"

#include "tide/base/number.h"
#include "tide/base/text.h"

#include <jansson.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* More than a dashboard or the metrics of a large server need. */
#define ANSWER_BYTES_MAX ((size_t)256 << 20)

enum tide_err tide_api_open(const struct tide_client_options *options, const char *prefix,
                            struct tide_api *out, struct tide_diag *diag)
{
    struct tide_client_options form = *options;

    form.body = TIDE_CLIENT_BODY_FORM;
    *out = (struct tide_api){.prefix = prefix};
    return tide_client_new(&form, &out->client, diag);
}

void tide_api_close(struct tide_api *api)
{
    tide_client_free(api->client);
    tide_buf_deinit(&api->request);
    tide_buf_deinit(&api->answer);
    *api = (struct tide_api){0};
}

static enum tide_err end(struct tide_api *api, enum tide_err err)
{
    if (err != TIDE_OK)
        return err;
    tide_buf_byte(&api->answer, '\0');
    if (api->answer.failed)
        return TIDE_ERR_NO_MEMORY;
    api->answer.len--;
    return TIDE_OK;
}

enum tide_err tide_api_get(struct tide_api *api, const char *path, struct tide_diag *diag)
{
    struct tide_client_buffer body = {&api->answer, 0, ANSWER_BYTES_MAX};
    const struct tide_client_sink sink = tide_client_buffer_sink(&body);
    struct tide_client_answer answer;
    enum tide_err err = tide_client_get(api->client, path, &sink, &answer, diag);

    if (err == TIDE_OK && answer.status >= 300)
        err = tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "%s: status %ld", path, answer.status);
    return end(api, err);
}

enum tide_err tide_api_post(struct tide_api *api, const char *path, struct tide_diag *diag)
{
    struct tide_client_buffer body = {&api->answer, 0, ANSWER_BYTES_MAX};
    const struct tide_client_sink sink = tide_client_buffer_sink(&body);
    struct tide_client_answer answer;
    enum tide_err err = tide_client_post(api->client, path, TIDE_SLICE(""), &sink, &answer, diag);

    if (err == TIDE_OK && answer.status >= 300)
        err = tide_diag_err(diag, TIDE_ERR_EXECUTION, "status %ld: %.200s", answer.status,
                            answer.text);
    return end(api, err);
}

enum tide_err tide_api_query(struct tide_api *api, const char *query,
                             const struct tide_api_range *range, bool fresh, struct tide_diag *diag)
{
    struct tide_client_buffer body = {&api->answer, 0, ANSWER_BYTES_MAX};
    const struct tide_client_sink sink = tide_client_buffer_sink(&body);
    struct tide_client_answer answer;
    char path[128];
    enum tide_err err;

    (void)snprintf(path, sizeof(path), "%s/api/v1/query%s", api->prefix,
                   range->step_s > 0 ? "_range" : "");
    tide_buf_reset(&api->request);
    tide_buf_str(&api->request, "query=");
    tide_buf_percent_encoded(&api->request, tide_slice_str(query));
    if (range->step_s > 0)
        tide_buf_printf(&api->request, "&start=%.3f&end=%.3f&step=%.3f", range->start_s,
                        range->end_s, range->step_s);
    else
        tide_buf_printf(&api->request, "&time=%.3f", range->end_s);
    if (fresh)
        tide_buf_str(&api->request, "&nocache=1");
    if (api->is_browsing)
        tide_buf_str(&api->request, "&browse=1");
    err = tide_buf_ok(&api->request);
    if (err == TIDE_OK)
        err =
            tide_client_post(api->client, path, tide_buf_view(&api->request), &sink, &answer, diag);
    if (err == TIDE_OK && answer.status >= 300)
        err = tide_diag_err(diag, TIDE_ERR_EXECUTION, "a query failed: status %ld: %.200s",
                            answer.status, answer.text);
    return end(api, err);
}

double tide_api_value(const struct tide_api *api)
{
    json_t *root = json_loadb((const char *)api->answer.ptr, api->answer.len, 0, NULL);
    const json_t *result = json_object_get(json_object_get(root, "data"), "result");
    const json_t *sample = json_object_get(json_array_get(result, 0), "value");
    const char *text = json_string_value(json_array_get(sample, 1));
    double value = NAN;

    if (text == NULL || !tide_number_parse(tide_slice_str(text), &value))
        value = NAN;
    json_decref(root);
    return value;
}

bool tide_api_is_empty(const struct tide_api *api)
{
    const char *at = strstr((const char *)api->answer.ptr, "\"result\"");

    if (at == NULL)
        return true;
    at += strlen("\"result\"");
    return at[strspn(at, " \t\r\n:[")] == ']';
}

double tide_api_metric(const struct tide_api *api, const char *name)
{
    size_t len = strlen(name);

    for (const char *line = (const char *)api->answer.ptr; line != NULL;
         line = strchr(line, '\n')) {
        line += *line == '\n';
        if (strncmp(line, name, len) == 0 && line[len] == ' ')
            return strtod(line + len, NULL);
    }
    return NAN;
}
