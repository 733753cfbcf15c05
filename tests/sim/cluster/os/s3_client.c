/* The connection of the HTTP client to the simulated S3 server, with the faults of a machine. So
 * the program's own code builds, retries and interprets the requests. */
#include "s3_private.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>

/* The longest delay of a request that arrives after its sender has given up. */
#define LATE_US_MAX (20 * SIM_SECOND)

static int late_count;

/* The server accepts any signature, and computing them would take a twentieth of a run. */
static unsigned char *sim_HMAC(const EVP_MD *type, const void *key, int key_len,
                               const unsigned char *data, size_t len, unsigned char *out,
                               unsigned *out_len)
{
    (void)type, (void)key, (void)key_len, (void)data, (void)len;
    if (out_len != NULL)
        *out_len = SHA256_DIGEST_LENGTH;
    return memset(out, 0, SHA256_DIGEST_LENGTH);
}
REPLACE(HMAC);

/* ---- Requests that arrive late ---- */

static void *serve_late(void *argument)
{
    struct s3_request *copy = argument;
    struct s3_response response = {0};

    sim_sleep(sim_between(0, LATE_US_MAX));
    s3_serve(copy, &response);
    tide_buf_deinit(&response.body);
    tide_buf_deinit(&copy->body);
    free(copy);
    late_count--;
    return NULL;
}

static void send_late(const struct s3_request *request)
{
    struct s3_request *copy;

    if (strcmp(request->method, "PUT") != 0 && strcmp(request->method, "DELETE") != 0)
        return;
    copy = os_new(sizeof(*copy));
    *copy = *request;
    copy->body = (struct tide_buf){0};
    tide_buf_slice(&copy->body, tide_buf_view(&request->body));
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

    *out = (struct s3_request){.network = os_process->machine->network,
                               .replication_delay_us = os_process->machine->replication_delay_us};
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
static enum tide_err exchange(const struct s3_request *request, struct s3_response *response,
                              const struct tide_http_client_request *http, enum sim_s3_fault fault)
{
    const int64_t deadline_us = sim_now() + http->timeout_ms * SIM_MS;
    const struct sim_machine *machine = os_process->machine;
    const int64_t latency_us = fault == SIM_S3_SLOW ? 3 * SIM_SECOND : machine->latency_us;
    const bool is_upload = request->body.len > 0 && strstr(request->target, ".block") != NULL;
    const enum tide_err err = wait_for(
        http, sim_between(1, latency_us + (is_upload ? machine->upload_delay_us : 0)), deadline_us);

    if (err != TIDE_OK)
        return err;
    if (fault == SIM_S3_LATE)
        send_late(request);
    if (fault == SIM_S3_LATE || fault == SIM_S3_DOWN)
        return TIDE_ERR_UNAVAILABLE;
    if (fault == SIM_S3_FLAKY) { /* The program retries after 503, and gives up after 403. */
        response->status = sim_one_in(2) ? 503 : 403;
        return TIDE_OK;
    }
    s3_serve(request, response);
    if (fault == SIM_S3_SILENT) /* The connection is reset after a while. */
        return wait_for(http, SIM_DAY, sim_now() + sim_between(0, 2 * SIM_SECOND));
    return wait_for(http, sim_between(1, latency_us), deadline_us);
}

enum tide_err s3_send(const struct tide_http_client_request *http, struct s3_response *out)
{
    struct s3_request request;
    enum sim_s3_fault fault = os_process->machine->s3_fault;
    enum tide_err err;

    /* If the choice falls on SIM_S3_FLAKY itself, the request gets an error status. */
    if (fault == SIM_S3_FLAKY)
        fault =
            sim_one_in(2) ? SIM_S3_HEALTHY : (enum sim_s3_fault)sim_between(1, SIM_S3_FAULTS - 1);
    read_request(http, &request);
    err = exchange(&request, out, http, fault);
    tide_buf_deinit(&request.body);
    return err;
}
