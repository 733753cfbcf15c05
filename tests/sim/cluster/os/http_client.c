/* Replaces the HTTP client of libcommon/network/http. The host of a URL is the S3 server, a service
 * that a workload provides, or a machine. */
#include "s3_private.h"

#include "tide/http/client_loop.h"

#define SERVICES_MAX 8
#define SCHEME "http://"
/* The program's commands set only a timeout for idle connections. */
#define DEFAULT_TIMEOUT_US SIM_MINUTE
#define RETRY_US (500 * SIM_MS)

struct tide_http_client {
    struct s3_response response; /* The response of any server is kept here. */
    struct tide_buf headers;     /* Those of the response, with a NUL behind each. */
};

static const struct sim_service *services[SERVICES_MAX];
static size_t service_count;

void sim_serve(const struct sim_service *service)
{
    TIDE_ASSERT(service_count < SERVICES_MAX);
    services[service_count++] = service;
}

static enum tide_err sim_tide_http_client_new(struct tide_http_client **out)
{
    *out = os_new(sizeof(**out));
    return TIDE_OK;
}
REPLACE(tide_http_client_new);

static void sim_tide_http_client_free(struct tide_http_client *client)
{
    if (client == NULL)
        return;
    tide_buf_deinit(&client->response.body);
    tide_buf_deinit(&client->headers);
    free(client);
}
REPLACE(tide_http_client_free);

static const char *sim_tide_http_client_header(struct tide_http_client *client, const char *name)
{
    if (strcmp(name, "Content-Range") == 0)
        return client->response.content_range;
    if (strcmp(name, "x-amz-request-id") == 0) /* Only the bucket's client asks for it. */
        return "1";
    for (size_t at = 0; at < client->headers.len;) {
        const char *line = (const char *)client->headers.ptr + at;

        if (strncasecmp(line, name, strlen(name)) == 0 && line[strlen(name)] == ':')
            return line + strlen(name) + strlen(": ");
        at += strlen(line) + 1;
    }
    return "";
}
REPLACE(tide_http_client_header);

/* ---- One attempt. Errors: TIDE_ERR_UNAVAILABLE, there was no response. ---- */

static bool has_host(const char *url, const char *host)
{
    const char *start = url + strlen(SCHEME);

    return strcspn(start, ":/") == strlen(host) && strncmp(start, host, strlen(host)) == 0;
}

static const char *path_of(const struct tide_http_client_request *http)
{
    return strchrnul(http->url + strlen(SCHEME), '/');
}

static const char *method_of(const struct tide_http_client_request *http)
{
    return http->method == NULL ? "GET" : http->method;
}

static enum tide_err send_to_service(const struct sim_service *service,
                                     const struct tide_http_client_request *http,
                                     struct tide_http_client *client)
{
    struct s3_response *out = &client->response;
    const struct sim_service_request request = {os_process->machine, method_of(http), path_of(http),
                                                http->body};

    sim_sleep(sim_between(1, os_process->machine->latency_us));
    os_trace(http->body.ptr, http->body.len);
    tide_buf_printf(&client->headers, "Content-Type: %s%c", service->content_type, '\0');
    out->status = service->respond(&request, &out->body);
    return out->status == 0 ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
}

/* Returns false if the response is incomplete. */
static bool parse_response(struct tide_http_client *client, struct tide_slice text)
{
    const size_t head_len = tide_slice_find(text, TIDE_SLICE("\r\n\r\n"));
    const char *length;

    if (head_len == SIZE_MAX)
        return false;
    for (size_t i = 0; i <= head_len; i++)
        if (text.ptr[i] != '\n')
            tide_buf_byte(&client->headers, text.ptr[i] == '\r' ? '\0' : text.ptr[i]);
    client->response.status = atoi((const char *)client->headers.ptr + strlen("HTTP/1.0 "));
    tide_buf_add(&client->response.body, text.ptr + head_len + strlen("\r\n\r\n"),
                 text.len - head_len - strlen("\r\n\r\n"));
    client->response.content_length = client->response.body.len;
    length = sim_tide_http_client_header(client, "Content-Length");
    return *length == '\0' || strtoull(length, NULL, 10) == client->response.body.len;
}

/* The sender must not be killed meanwhile, because sim_exchange() waits in a queue on its stack. So
 * only the program's commands call machines. */
static enum tide_err send_to_machine(struct sim_machine *machine, struct tide_http_client *client,
                                     const struct tide_http_client_request *http)
{
    const int64_t timeout_us =
        http->timeout_ms > 0 ? http->timeout_ms * SIM_MS : DEFAULT_TIMEOUT_US;
    struct tide_buf request = {0}, response = {0};
    bool has_response;

    tide_buf_printf(&request, "%s %s HTTP/1.0\r\nHost: localhost\r\n", method_of(http),
                    path_of(http));
    tide_buf_str(&request, "Authorization: Bearer " SIM_TOKEN "\r\n");
    for (size_t i = 0; i < http->header_count; i++)
        if (http->headers[i] != NULL && http->headers[i][0] != '\0')
            tide_buf_printf(&request, "%s\r\n", http->headers[i]);
    tide_buf_printf(&request, "Content-Length: %zu\r\n\r\n", http->body.len);
    tide_buf_slice(&request, http->body);
    has_response = sim_exchange(machine, tide_buf_view(&request), timeout_us, &response) &&
                   parse_response(client, tide_buf_view(&response));
    tide_buf_deinit(&response);
    tide_buf_deinit(&request);
    return has_response ? TIDE_OK : TIDE_ERR_UNAVAILABLE;
}

/* Errors: also those of http->check. */
static enum tide_err send_once(struct tide_http_client *client,
                               const struct tide_http_client_request *http)
{
    tide_buf_reset(&client->headers);
    tide_buf_reset(&client->response.body);
    client->response = (struct s3_response){.body = client->response.body};
    if (strncmp(http->url, SIM_S3_ENDPOINT "/", strlen(SIM_S3_ENDPOINT "/")) == 0)
        return s3_send(http, &client->response);
    for (size_t i = 0; i < service_count; i++)
        if (has_host(http->url, services[i]->host))
            return send_to_service(services[i], http, client);
    /* A clone has the name of its original, which comes first. */
    for (size_t i = 0; i < SIM_MACHINES_MAX; i++)
        if (has_host(http->url, sim_machines[i].name))
            return send_to_machine(&sim_machines[i], client, http);
    sim_fail("no server has the URL %s", http->url);
}

/* ---- Requests ---- */

/* Appends to a buffer in the heap of the running process. */
static void append_in_process(struct tide_buf *to, const struct tide_buf *bytes)
{
    if (to->capacity - to->len < bytes->len) {
        uint8_t *larger = sim_malloc(to->len + bytes->len);

        tide_copy(larger, to->ptr, to->len);
        sim_free(to->ptr);
        to->ptr = larger;
        to->capacity = to->len + bytes->len;
    }
    tide_copy(to->ptr + to->len, bytes->ptr, bytes->len);
    to->len += bytes->len;
}

static enum tide_err attempt(struct tide_http_client *client,
                             const struct tide_http_client_request *http,
                             struct tide_http_client_response *out, struct tide_diag *diag)
{
    const enum tide_err err = send_once(client, http);
    const struct tide_buf *body = &client->response.body;

    *out = (struct tide_http_client_response){.content_length = UINT64_MAX};
    if (err == TIDE_ERR_UNAVAILABLE) {
        out->is_transport_error = out->is_retryable = true;
        tide_diag_set(diag, "the connection has failed");
    }
    if (err != TIDE_OK)
        return err;
    out->status = client->response.status;
    out->is_retryable = tide_http_status_is_retryable(out->status);
    out->content_length = client->response.content_length;
    out->received_bytes = body->len;
    if (out->status / 100 != 2)
        out->error_body = tide_buf_view(body);
    else if (http->into != NULL)
        append_in_process(http->into, body);
    else if (http->on_body != NULL && body->len > 0)
        return http->on_body(http->context, tide_buf_view(body), diag);
    return TIDE_OK;
}

static enum tide_err sim_tide_http_client_do(struct tide_http_client *client,
                                             const struct tide_http_client_request *http,
                                             struct tide_http_client_response *out,
                                             struct tide_diag *diag)
{
    const int64_t last_start_us = sim_now() + http->retry_for_ms * SIM_MS;

    for (;; sim_sleep(RETRY_US)) {
        enum tide_err err = attempt(client, http, out, diag);

        if (!out->is_retryable || sim_now() + RETRY_US > last_start_us)
            return err;
        if (http->on_retry == NULL)
            continue;
        err = http->on_retry(http->context, out->status, out->error_body, diag);
        if (err != TIDE_OK)
            return err;
    }
}
REPLACE(tide_http_client_do);

/* ---- Loops. They carry out each request when it begins. ---- */

struct tide_http_client_loop {
    tide_http_client_done done;
    struct tide_http_client client;
    struct tide_list waiters;
    bool is_woken;
};

static enum tide_err sim_tide_http_client_loop_new(tide_http_client_done done,
                                                   struct tide_http_client_loop **out)
{
    *out = sim_calloc(1, sizeof(**out));
    (*out)->done = done;
    return TIDE_OK;
}
REPLACE(tide_http_client_loop_new);

static void sim_tide_http_client_loop_free(struct tide_http_client_loop *loop)
{
    if (loop == NULL)
        return;
    tide_buf_deinit(&loop->client.response.body);
    tide_buf_deinit(&loop->client.headers);
    sim_free(loop);
}
REPLACE(tide_http_client_loop_free);

static void sim_tide_http_client_loop_start(struct tide_http_client_loop *loop,
                                            const struct tide_http_client_request *http)
{
    struct tide_http_client_response response;
    struct tide_diag diag = {""};
    const enum tide_err err = attempt(&loop->client, http, &response, &diag);

    loop->done(http->context, err, &diag, response.status, &loop->client);
}
REPLACE(tide_http_client_loop_start);

static void sim_tide_http_client_loop_run(struct tide_http_client_loop *loop, int64_t wait_ms)
{
    if (!loop->is_woken && wait_ms > 0)
        os_wait(&loop->waiters,
                wait_ms > SIM_DAY / SIM_MS ? SIM_NEVER : sim_now() + wait_ms * SIM_MS);
    loop->is_woken = false;
}
REPLACE(tide_http_client_loop_run);

static void sim_tide_http_client_loop_wake(struct tide_http_client_loop *loop)
{
    loop->is_woken = true;
    os_wake_all(&loop->waiters);
}
REPLACE(tide_http_client_loop_wake);
