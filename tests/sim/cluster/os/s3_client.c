/* Replaces the HTTP client of libcommon/http by a connection to the simulated S3 server, with the
 * faults of a machine. So the program's own code signs, retries and interprets the requests. */
#include "s3_private.h"

#include "tide/http/client.h"

/* The longest delay of a request that arrives after its sender has given up. */
#define LATE_US_MAX (20 * SIM_SECOND)

struct tide_http_client {
    struct s3_request request;
    struct s3_response response;
};

static int late_count;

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
    tide_buf_deinit(&client->request.body);
    tide_buf_deinit(&client->response.body);
    free(client);
}
REPLACE(tide_http_client_free);

static const char *sim_tide_http_client_header(struct tide_http_client *client, const char *name)
{
    return strcmp(name, "Content-Range") == 0 ? client->response.content_range : "";
}
REPLACE(tide_http_client_header);

/* ---- Requests that arrive late ---- */

static void *serve_late(void *argument)
{
    struct tide_http_client *copy = argument;

    sim_sleep(sim_between(0, LATE_US_MAX));
    s3_serve(&copy->request, &copy->response);
    sim_tide_http_client_free(copy);
    late_count--;
    return NULL;
}

static void send_late(const struct s3_request *request)
{
    struct tide_http_client *copy;

    if (strcmp(request->method, "PUT") != 0 && strcmp(request->method, "DELETE") != 0)
        return;
    copy = os_new(sizeof(*copy));
    copy->request = *request;
    copy->request.body = (struct tide_buf){0};
    tide_buf_slice(&copy->request.body, tide_buf_view(&request->body));
    late_count++;
    sim_spawn(serve_late, copy);
}

void sim_s3_await_late_requests(void)
{
    while (late_count > 0)
        sim_sleep(FAULT_POLL_US);
}

/* ---- One attempt ---- */

static void read_request(const struct tide_http_client_request *http, struct s3_request *out)
{
    static const char start[] = SIM_S3_ENDPOINT "/", range[] = "range: bytes=";

    if (strncmp(http->url, start, strlen(start)) != 0)
        sim_fail("no server has the URL %s", http->url);
    tide_buf_reset(&out->body);
    *out = (struct s3_request){.body = out->body, .network = os_process->machine->network};
    snprintf(out->method, sizeof(out->method), "%s", http->method);
    snprintf(out->target, sizeof(out->target), "%s", http->url + strlen(start));
    tide_buf_slice(&out->body, http->body);
    for (size_t i = 0; i < http->header_count; i++) {
        if (strncmp(http->headers[i], range, strlen(range)) == 0)
            snprintf(out->range, sizeof(out->range), "%s", http->headers[i] + strlen(range));
        if (strstr(http->headers[i], "x-amz-copy-source:") != NULL)
            sim_fail("the S3 server does not simulate CopyObject");
    }
    os_trace(out->target, strlen(out->target));
}

/* Waits as a transfer does, which the program can cancel, and which has a timeout. */
static enum tide_err wait_for(const struct tide_http_client_request *http, int64_t duration_us,
                              int64_t deadline_us)
{
    const int64_t end_us = sim_now() + duration_us;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && sim_now() < end_us) {
        sim_sleep(end_us - sim_now() < SIM_SECOND ? end_us - sim_now() : SIM_SECOND);
        err = sim_now() >= deadline_us ? TIDE_ERR_UNAVAILABLE : http->check(http->context, false);
    }
    return err;
}

/* Lets the server carry out the request, and waits for the response. Errors: TIDE_ERR_UNAVAILABLE,
 * there was none; those of http->check. */
static enum tide_err exchange(struct tide_http_client *client,
                              const struct tide_http_client_request *http, enum sim_s3_fault fault)
{
    const int64_t deadline_us = sim_now() + http->timeout_ms * SIM_MS;
    const int64_t latency_us =
        fault == SIM_S3_SLOW ? 3 * SIM_SECOND : os_process->machine->latency_us;
    const enum tide_err err = wait_for(http, sim_between(1, latency_us), deadline_us);

    if (err != TIDE_OK)
        return err;
    if (fault == SIM_S3_LATE)
        send_late(&client->request);
    if (fault == SIM_S3_LATE || fault == SIM_S3_DOWN)
        return TIDE_ERR_UNAVAILABLE;
    if (fault == SIM_S3_FLAKY) { /* The program retries after 503, and gives up after 403. */
        tide_buf_reset(&client->response.body);
        client->response.status = sim_one_in(2) ? 503 : 403;
        return TIDE_OK;
    }
    s3_serve(&client->request, &client->response);
    if (fault == SIM_S3_SILENT) /* The connection is reset after a while. */
        return wait_for(http, SIM_DAY, sim_now() + sim_between(0, 2 * SIM_SECOND));
    return wait_for(http, sim_between(1, latency_us), deadline_us);
}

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

static enum tide_err sim_tide_http_client_do(struct tide_http_client *client,
                                             const struct tide_http_client_request *http,
                                             struct tide_http_client_response *out,
                                             struct tide_diag *diag)
{
    enum sim_s3_fault fault = os_process->machine->s3_fault;
    enum tide_err err;

    /* If the choice falls on SIM_S3_FLAKY itself, the request gets an error status. */
    if (fault == SIM_S3_FLAKY)
        fault =
            sim_one_in(2) ? SIM_S3_HEALTHY : (enum sim_s3_fault)sim_between(1, SIM_S3_FAULTS - 1);
    read_request(http, &client->request);
    err = exchange(client, http, fault);
    *out = (struct tide_http_client_response){.content_length = UINT64_MAX};
    if (err == TIDE_ERR_UNAVAILABLE) {
        out->is_transport_error = out->is_retryable = true;
        tide_diag_set(diag, "the connection has failed");
    }
    if (err != TIDE_OK)
        return err;
    out->status = client->response.status;
    out->content_length = client->response.content_length;
    out->received_bytes = client->response.body.len;
    if (out->status / 100 == 2 && http->into != NULL)
        append_in_process(http->into, &client->response.body);
    return TIDE_OK;
}
REPLACE(tide_http_client_do);
