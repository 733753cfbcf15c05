/* What the commands add to tide/http/client.h: the base URL, the tenant, the user's credentials,
 * and errors of the API as one line for a terminal. */
#include "tide/command/client.h"

#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/http/client.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#define CONNECT_TIMEOUT_MS 10000
/* A query may take two minutes before its first byte. */
#define IDLE_TIMEOUT_MS 300000
/* A handover, an undelete or the flush for a backup responds only when all shards are done. */
#define ADMIN_IDLE_TIMEOUT_MS 3600000
#define CONFIG_BYTES_MAX 65536u

struct tide_client {
    struct tide_client_options options;
    struct tide_http_client *http;
    struct tide_http_client_config config;
    struct tide_arena *arena; /* Holds the texts of the config. */
    char tenant_header[256];

    /* For the current request. */
    const struct tide_client_sink *sink;
    bool has_retried;
};

/* ---- Credentials ---- */

static enum tide_err read_config_file(struct tide_client *client, struct tide_diag *diag)
{
    static const struct tide_yaml_key keys[] = {{"basic_auth", tide_http_yaml_basic_auth, 0},
                                                {"authorization", tide_http_yaml_authorization, 0},
                                                {"tls_config", tide_http_yaml_tls_config, 0}};
    struct tide_diag cause = {""};
    struct tide_yaml yaml = {.arena = client->arena, .path = client->options.login, .diag = &cause};
    const struct yaml_node_s *root;
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(yaml.path, CONFIG_BYTES_MAX, &text, diag);

    if (err == TIDE_OK)
        err = tide_yaml_open(&yaml, tide_buf_view(&text), &root);
    if (err == TIDE_OK)
        err = tide_yaml_keys(&yaml, root, keys, sizeof(keys) / sizeof(keys[0]), &client->config);
    if (err == TIDE_OK)
        err = tide_http_client_config_validate(&yaml, root, &client->config);
    if (err == TIDE_OK)
        err = tide_http_client_config_load(&client->config, client->arena, &cause);
    tide_yaml_close(&yaml);
    tide_buf_deinit(&text);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s: %s", yaml.path, cause.text);
}

static struct tide_slice variable(const char *name)
{
    const char *value = getenv(name);

    return tide_slice_str(value != NULL ? value : "");
}

static void read_environment(struct tide_http_client_config *config)
{
    config->credentials.text = variable("TIDEMARK_TOKEN");
    if (config->credentials.text.len == 0) {
        config->username.text = variable("TIDEMARK_USER");
        config->password.text = variable("TIDEMARK_PASSWORD");
    }
}

void tide_client_set_tenant(struct tide_client *client, const char *tenant)
{
    snprintf(client->tenant_header, sizeof(client->tenant_header), "X-Scope-OrgID: %s", tenant);
}

enum tide_err tide_client_new(const struct tide_client_options *options, struct tide_client **out,
                              struct tide_diag *diag)
{
    struct tide_client *client;
    enum tide_err err;

    if (strncmp(options->url, "http://", 7) != 0 && strncmp(options->url, "https://", 8) != 0)
        /* The address may have a password, so it is not repeated. */
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--url: the address must begin with http:// or https://");
    if (options->tenant != NULL && strlen(options->tenant) > 150)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the tenant's name has more than 150 bytes");
    client = tide_mem_new(sizeof(*client));
    if (client == NULL)
        return TIDE_ERR_NO_MEMORY;
    client->options = *options;
    if (options->tenant != NULL)
        tide_client_set_tenant(client, options->tenant);
    client->arena = tide_arena_new(0);
    err = client->arena == NULL ? TIDE_ERR_NO_MEMORY : tide_http_client_new(&client->http);
    if (err == TIDE_OK && !options->is_anonymous && options->login != NULL)
        err = read_config_file(client, diag);
    else if (!options->is_anonymous)
        read_environment(&client->config);
    if (err != TIDE_OK) {
        tide_client_free(client);
        return err;
    }
    *out = client;
    return TIDE_OK;
}

void tide_client_free(struct tide_client *client)
{
    if (client == NULL)
        return;
    tide_http_client_free(client->http);
    tide_arena_free(client->arena);
    tide_mem_free(client);
}

/* ---- Responses ---- */

/* Cuts text after its first line and replaces bytes that could confuse a terminal. */
static void clean(char *text)
{
    const bool is_utf8 = tide_slice_is_utf8(tide_slice_str(text));

    text[strcspn(text, "\r\n")] = '\0';
    for (char *c = text; *c != '\0'; c++)
        if ((unsigned char)*c < ' ' || *c == 0x7f || ((unsigned char)*c > 0x7f && !is_utf8))
            *c = '?';
}

static bool is_unavailable(int status)
{
    return status == 429 || status >= 500;
}

/* Sets out->text from the body of an error response, or from the reason why there was none. */
static void describe(int status, struct tide_slice why, struct tide_client_answer *out)
{
    json_t *root = why.len > 0 ? json_loadb((const char *)why.ptr, why.len, 0, NULL) : NULL;
    const char *error = json_string_value(json_object_get(root, "error"));
    const int at =
        is_unavailable(status) ? snprintf(out->text, sizeof(out->text), "status %d: ", status) : 0;
    const struct tide_slice text = tide_slice_cut_utf8(error != NULL ? tide_slice_str(error) : why,
                                                       sizeof(out->text) - 1 - (size_t)at);

    tide_copy(out->text + at, text.ptr, text.len);
    out->text[(size_t)at + text.len] = '\0';
    clean(out->text);
    json_decref(root);
}

const char *tide_client_header(const struct tide_client *client, const char *name)
{
    return tide_http_client_header(client->http, name);
}

static uint64_t header_number(const struct tide_client *client, const char *name)
{
    return strtoull(tide_client_header(client, name), NULL, 10);
}

/* ---- Requests ---- */

static enum tide_err begin_body(const struct tide_client *client, struct tide_diag *diag)
{
    return client->sink == NULL ? TIDE_OK : client->sink->begin(client->sink->context, diag);
}

static enum tide_err on_body(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    const struct tide_client_sink *sink = ((const struct tide_client *)context)->sink;

    return sink == NULL ? TIDE_OK : sink->take(sink->context, bytes, diag);
}

static enum tide_err on_retry(void *context, int status, struct tide_slice why,
                              struct tide_diag *diag)
{
    struct tide_client *client = context;
    struct tide_client_answer answer;

    if (!client->has_retried) {
        describe(status, why, &answer);
        fprintf(stderr, "tidemark %s: %s; trying again\n", client->options.command, answer.text);
    }
    client->has_retried = true;
    return begin_body(client, diag);
}

static enum tide_err check_canceled(void *context, bool has_progressed)
{
    const atomic_bool *canceled = ((const struct tide_client *)context)->options.canceled;

    (void)has_progressed;
    return canceled != NULL && atomic_load(canceled) ? TIDE_ERR_CANCELED : TIDE_OK;
}

static const char *const body_headers[][3] = {
    [TIDE_CLIENT_BODY_SAMPLES] = {"Content-Type: application/x-protobuf",
                                  "Content-Encoding: snappy"},
    [TIDE_CLIENT_BODY_SAMPLES_2] =
        {"Content-Type: application/x-protobuf;proto=io.prometheus.write.v2.Request",
         "Content-Encoding: snappy", "X-Prometheus-Remote-Write-Version: 2.0.0"},
    [TIDE_CLIENT_BODY_PROTOBUF] = {"Content-Type: application/x-protobuf"},
    [TIDE_CLIENT_BODY_FILE] = {"Content-Type: application/octet-stream"},
};

static enum tide_err send_request(struct tide_client *client, const char *method, const char *path,
                                  struct tide_slice body, const struct tide_client_sink *sink,
                                  struct tide_client_answer *out, struct tide_diag *diag)
{
    const struct tide_client_options *options = &client->options;
    const char *const *format = body_headers[options->body];
    const char *const headers[] = {client->tenant_header, options->header, format[0], format[1],
                                   format[2]};
    const bool is_admin = tide_slice_starts(tide_slice_str(path), TIDE_SLICE("/api/v1/admin/"));
    struct tide_http_client_request request = {.method = method,
                                               .headers = headers,
                                               .header_count = sizeof(headers) / sizeof(headers[0]),
                                               .body = body,
                                               .config = &client->config,
                                               .is_from_user = true,
                                               .timeout_ms = options->timeout_ms,
                                               .connect_timeout_ms = CONNECT_TIMEOUT_MS,
                                               .idle_timeout_ms = is_admin ? ADMIN_IDLE_TIMEOUT_MS
                                                                           : IDLE_TIMEOUT_MS,
                                               .on_body = on_body,
                                               .check = check_canceled,
                                               .retry_for_ms = options->retry_for_ms,
                                               .on_retry = on_retry,
                                               .context = client};
    const size_t url_len = strlen(options->url);
    struct tide_http_client_response response = {.status = 0};
    struct tide_diag why = {""};
    struct tide_buf url = {0};
    enum tide_err err;

    client->sink = sink;
    client->has_retried = false;
    tide_buf_printf(&url, "%.*s%s%c", (int)(url_len - (options->url[url_len - 1] == '/')),
                    options->url, path, '\0');
    request.url = (const char *)url.ptr;
    err = url.failed ? TIDE_ERR_NO_MEMORY : begin_body(client, &why);
    if (err == TIDE_OK)
        err = tide_http_client_do(client->http, &request, &response, &why);
    tide_buf_deinit(&url);
    *out = (struct tide_client_answer){.status = response.status,
                                       .retry_after_s = response.retry_after_ms / 1000};
    describe(response.status, err == TIDE_OK ? response.error_body : tide_slice_str(why.text), out);
    if (err == TIDE_OK)
        out->written = header_number(client, "X-Prometheus-Remote-Write-Samples-Written") +
                       header_number(client, "X-Prometheus-Remote-Write-Histograms-Written");
    if (err == TIDE_OK ? is_unavailable(response.status) : response.is_transport_error)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "%s: %s", tide_log_url(options->url),
                             out->text);
    if (err == TIDE_OK && response.status / 100 == 2 && tide_http_client_is_html(client->http))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s: the response is a web page, perhaps the login of a proxy",
                             tide_log_url(options->url));
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
}

enum tide_err tide_client_post(struct tide_client *client, const char *path, struct tide_slice body,
                               const struct tide_client_sink *sink, struct tide_client_answer *out,
                               struct tide_diag *diag)
{
    return send_request(client, "POST", path, body, sink, out, diag);
}

enum tide_err tide_client_get(struct tide_client *client, const char *path,
                              const struct tide_client_sink *sink, struct tide_client_answer *out,
                              struct tide_diag *diag)
{
    return send_request(client, "GET", path, (struct tide_slice){0}, sink, out, diag);
}

static enum tide_err buffer_begin(void *context, struct tide_diag *diag)
{
    struct tide_client_buffer *buffer = context;

    (void)diag;
    buffer->out->len = buffer->start;
    buffer->out->failed &= buffer->start > 0; /* Only kept bytes can still be incomplete. */
    return TIDE_OK;
}

static enum tide_err buffer_add(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide_client_buffer *buffer = context;

    if (bytes.len > buffer->bytes_max - (buffer->out->len - buffer->start))
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "the server's response is too large");
    tide_buf_slice(buffer->out, bytes);
    return tide_buf_ok(buffer->out);
}

struct tide_client_sink tide_client_buffer_sink(struct tide_client_buffer *buffer)
{
    return (struct tide_client_sink){buffer_begin, buffer_add, buffer};
}
