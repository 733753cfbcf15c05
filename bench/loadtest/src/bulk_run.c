#include "bulk_run_private.h"

#include "run/run_private.h"
#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/codec/compression.h"

#include <ctype.h>
#include <math.h>
#include <pthread.h>
#include <unistd.h>

#define HOUR_MS INT64_C(3600000)
#define CONNECTIONS_MAX 256
#define SERVICES_MAX 100000
#define OWN_OPTIONS_MAX 4u

enum tide_err tide__bulk_options_read(const char *command, const struct tide_options *own, int argc,
                                      char **argv, struct bulk_options *out, struct tide_diag *diag)
{
    int64_t history_ms = 24 * HOUR_MS, end_ms = tide_clock_wall_ms() / HOUR_MS * HOUR_MS;
    const struct tide_option_row shared[] = {
        {"--url URL", TIDE_OPTION_TEXT, &out->client.url,
         "The store, such as http://localhost:9009."},
        {"--history DURATION", TIDE_OPTION_DURATION, &history_ms,
         "Time range of the data (default: 1d)."},
        {"--end TIME", TIDE_OPTION_TIMESTAMP, &end_ms, "Its end (default: the last full hour)."},
        {"--services N", TIDE_OPTION_COUNT, &out->service_count,
         "Services of the simulated fleet (default: 100)."},
        {"--seed N", TIDE_OPTION_SEED, &out->seed, "Seed of the fleet (default: 1)."},
        {"--connections N", TIDE_OPTION_COUNT, &out->connections,
         "Concurrent write connections (default: 4)."},
        {"--compact", TIDE_OPTION_FLAG, &out->compacts,
         "Make a Tidemark flush and compact before the queries."},
        {"--no-writes", TIDE_OPTION_FLAG, &out->no_writes,
         "Only query the data of an earlier run with the same options."},
        {"--no-queries", TIDE_OPTION_FLAG, &out->no_queries, "Only write."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &out->client.tenant, "Sent as X-Scope-OrgID."},
        TIDE_CLIENT_LOGIN_OPTION(&out->client.login),
        {"--process [ROLE=]PID|URL", TIDE_OPTION_TEXTS, &out->processes,
         "A process of the store, or its /metrics page. May be repeated (default: the store's "
         "/metrics)."},
    };
    struct tide_option_row rows[sizeof(shared) / sizeof(shared[0]) + OWN_OPTIONS_MAX];
    const struct tide_options all = {own->usage, rows,
                                     own->count + sizeof(shared) / sizeof(shared[0])};
    enum tide_err err;

    TIDE_ASSERT(own->count <= OWN_OPTIONS_MAX);
    memcpy(rows, own->rows, own->count * sizeof(*rows));
    memcpy(rows + own->count, shared, sizeof(shared));
    *out = (struct bulk_options){.client = {.command = command, .retry_for_ms = 300000},
                                 .seed = 1,
                                 .service_count = 100,
                                 .connections = 4};
    err = tide_options_read(&all, argc, argv, NULL, diag);
    if (err != TIDE_OK)
        return err;
    if (out->client.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--url is required");
    if (out->connections > CONNECTIONS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--connections must be at most %d",
                             CONNECTIONS_MAX);
    if (out->service_count > SERVICES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--services must be at most %d", SERVICES_MAX);
    if (end_ms < history_ms || end_ms > INT64_MAX / 1000000 - HOUR_MS)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the history must be between 1970 and 2262");
    out->start_ns = (end_ms - history_ms) * 1000000;
    out->end_ns = end_ms * 1000000;
    (void)setvbuf(stdout, NULL, _IOLBF, 0); /* A run takes long, and is often piped to a file. */
    return TIDE_OK;
}

static double seconds_since(int64_t start_ns)
{
    return (double)(tide_clock_mono_ns() - start_ns) / 1e9;
}

/* ---- Writes ---- */

/* Shared by the senders. Relaxed: only `failure` needs an order, which joining them gives. */
struct writes {
    const struct bulk_options *options;
    const struct bulk_workload *workload;
    atomic_uint_fast64_t next_push, pushes_done, amount;
    atomic_bool has_failed;
    struct tide_diag failure; /* Written by the sender that has set has_failed. */
};

static enum tide_err begin_response(void *context, struct tide_diag *diag)
{
    (void)context, (void)diag;
    return TIDE_OK;
}

/* A successful response has a body only if it is a partial success of OTLP, which ends with a text.
 */
static enum tide_err take_response(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    size_t start = bytes.len;

    (void)context;
    while (start > 0 && isprint(bytes.ptr[start - 1]))
        start--;
    return bytes.len == 0
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_EXECUTION, "a part of a push was rejected: %.*s",
                               (int)(bytes.len - start), (const char *)bytes.ptr + start);
}

static void *send_pushes(void *context)
{
    const struct tide_client_sink sink = {begin_response, take_response, NULL};
    struct writes *w = context;
    const struct bulk_workload *workload = w->workload;
    struct tide_buf message = {0}, body = {0};
    struct tide_diag diag = {{0}};
    struct tide_client *client = NULL;
    enum tide_err err = tide_client_new(&w->options->client, &client, &diag);
    uint64_t push;

    while (err == TIDE_OK && !w->has_failed && (push = w->next_push++) < workload->push_count) {
        struct tide_client_answer answer;

        message.len = body.len = 0;
        w->amount += workload->make_push(workload->context, push, &message);
        err = tide_buf_ok(&message);
        if (err == TIDE_OK)
            err = tide_write_compress(tide_buf_view(&message), &body);
        if (err == TIDE_OK)
            err = tide_client_post(client, workload->path, tide_buf_view(&body), &sink, &answer,
                                   &diag);
        if (err == TIDE_OK && answer.status >= 300)
            err = tide_diag_err(&diag, TIDE_ERR_EXECUTION, "a push failed: status %ld: %.400s",
                                answer.status, answer.text);
        if (++w->pushes_done % 100 == 0 && isatty(STDERR_FILENO))
            fprintf(stderr, "\r\033[Kwriting: %.1f %s", (double)w->amount / 1e6,
                    workload->millions);
    }
    if (err != TIDE_OK && !atomic_exchange(&w->has_failed, true))
        tide_diag_set(&w->failure, "%s", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    tide_client_free(client);
    tide_buf_deinit(&message);
    tide_buf_deinit(&body);
    return NULL;
}

static enum tide_err write_history(const struct bulk_options *options,
                                   const struct bulk_workload *workload, struct tide_diag *diag)
{
    const int64_t start_ns = tide_clock_mono_ns();
    struct writes w = {.options = options, .workload = workload};
    pthread_t threads[CONNECTIONS_MAX];
    uint32_t count = 0;

    while (count < options->connections &&
           pthread_create(&threads[count], NULL, send_pushes, &w) == 0)
        count++;
    if (count == 0)
        return TIDE_ERR_NO_MEMORY;
    while (count > 0)
        pthread_join(threads[--count], NULL);
    if (isatty(STDERR_FILENO))
        fputs("\r\033[K", stderr);
    if (w.has_failed)
        return tide_diag_err(diag, TIDE_ERR_EXECUTION, "%s", w.failure.text);
    printf("Wrote %.3f %s in %.1f s: %.3f %s/s.\n", (double)w.amount / 1e6, workload->millions,
           seconds_since(start_ns), (double)w.amount / 1e6 / seconds_since(start_ns),
           workload->millions);
    return TIDE_OK;
}

/* ---- Queries ---- */

enum tide_err tide__bulk_query(struct bulk_queries *queries, struct tide_buf *path, double *seconds,
                               struct tide_diag *diag)
{
    const int64_t start_ns = tide_clock_mono_ns();
    uint8_t *end = tide_buf_reserve(path, 1);
    enum tide_err err;

    if (end == NULL)
        return TIDE_ERR_NO_MEMORY;
    *end = '\0';
    err = tide_api_get(&queries->api, (const char *)path->ptr, diag);
    *seconds = seconds_since(start_ns);
    return err;
}

void tide__bulk_print_head(const char *title, const char *first, const char *second)
{
    printf("\n%-32s %11s %11s\n", title, first, second);
}

void tide__bulk_print_row(struct bulk_queries *queries, const char *name, const double seconds[2],
                          double result, double expected)
{
    printf("%-32s %8.1f ms %8.1f ms", name, seconds[0] * 1000, seconds[1] * 1000);
    if (result != expected) {
        printf("   wrong: %.0f instead of %.0f", result, expected);
        queries->wrong++;
    }
    putchar('\n');
}

/* ---- The run ---- */

static void print_usage_of(struct processes *processes)
{
    const struct processes_sum used = tide__processes_sum(processes);

    if (!isnan(used.cpu_s))
        printf("  The store used %.1f CPU s, and at most %.0f MiB.\n", used.cpu_s,
               used.rss_bytes_max / (1 << 20));
}

static enum tide_err run_steps(const struct bulk_options *options,
                               const struct bulk_workload *workload, struct processes *processes,
                               struct bulk_queries *queries, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (!options->no_writes) {
        tide__processes_mark(processes);
        err = write_history(options, workload, diag);
        print_usage_of(processes);
    }
    if (err == TIDE_OK && options->compacts) {
        const int64_t start_ns = tide_clock_mono_ns();

        tide__processes_mark(processes);
        err = tide_api_post(&queries->api, "/api/v1/admin/compact?wait=true", diag);
        printf("Flush and compaction took %.1f s.\n", seconds_since(start_ns));
        print_usage_of(processes);
    }
    if (err == TIDE_OK && !options->no_queries) {
        tide__processes_mark(processes);
        err = workload->measure(workload->context, queries, diag);
        print_usage_of(processes);
    }
    return err;
}

int tide__bulk_run(const struct bulk_options *options, const struct bulk_workload *workload)
{
    struct tide_client_options reader = options->client;
    struct processes *processes = NULL;
    struct bulk_queries queries = {.wrong = 0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    reader.retry_for_ms = 0;
    reader.timeout_ms = 6 * HOUR_MS; /* A compaction sends nothing until it is done. */
    err = tide_api_open(&reader, "", &queries.api, &diag);
    if (err == TIDE_OK)
        err = tide__processes_new(&options->processes, &(struct tide_option_texts){.count = 0},
                                  &reader, &processes, &diag);
    if (err == TIDE_OK)
        err = run_steps(options, workload, processes, &queries, &diag);
    tide__processes_free(processes);
    tide_api_close(&queries.api);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark %s: %s\n", options->client.command,
                diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
    return err != TIDE_OK ? 1 : queries.wrong > 0 ? 3 : 0;
}
