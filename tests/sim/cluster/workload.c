#include "workload.h"

#include "cluster.h"

#include "tide/base/assert.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define CLIENTS_MAX 16
#define OUTAGE_US_MAX (10 * SIM_SECOND)
#define ATTEMPT_US (3 * SIM_SECOND)
#define RETRY_US (200 * SIM_MS)

struct batch {
    int64_t time_ms;
    int64_t sum;
};

static struct client clients[CLIENTS_MAX];
static size_t client_count;
static int64_t expected_since_us;

void workload_expect_service(bool is_expected)
{
    expected_since_us = is_expected ? sim_now() : SIM_NEVER;
}

static int64_t batch_count(const struct client *client)
{
    return (int64_t)(client->batches.len / sizeof(struct batch));
}

static struct batch batch_at(const struct client *client, int64_t index)
{
    return ((const struct batch *)(const void *)client->batches.ptr)[index];
}

/* Retries as Prometheus does. Returns the body of the response that has succeeded. */
static json_t *request(const struct client *client, const char *path, const char *body)
{
    const char *kind = body == NULL ? "query" : "write";

    for (const int64_t start_us = sim_now();; sim_sleep(RETRY_US)) {
        /* A query gets the time to go on to other replicas by itself. */
        const struct response response = cluster_request(GATEWAY, client->tenant, path, body,
                                                         body == NULL ? OUTAGE_US_MAX : ATTEMPT_US);
        const int64_t since_us = start_us > expected_since_us ? start_us : expected_since_us;

        if (sim_now() - since_us >= OUTAGE_US_MAX)
            sim_fail("no service for 10 s: a %s of %s: %d %s", kind, client->tenant,
                     response.status, response.text);
        if (response.status / 100 == 2 && (body != NULL || response.json != NULL))
            return response.json;
        if (response.status / 100 == 4 && response.status != 429 && response.status != 408)
            sim_fail("a %s of %s is rejected: %d %s", kind, client->tenant, response.status,
                     response.text);
        sim_log("a %s of %s is retried: %d %s", kind, client->tenant, response.status,
                response.text);
        json_decref(response.json);
    }
}

/* ---- Writes ---- */

/* The next two append an item, and return what it adds to the sum. */
static int64_t add_sample(const struct client *client, int64_t series, int64_t time_ms,
                          struct tide_buf *body)
{
    const int64_t value = sim_between(1, 1000000);

    tide_buf_printf(body, "m{id=\"%0*" PRId64 "\"} %" PRId64 " %" PRId64 "\n",
                    client->padding_bytes, series, value, time_ms);
    return value;
}

static int64_t add_line(const struct client *client, int64_t stream, int64_t time_ms,
                        struct tide_buf *body)
{
    const int64_t len = client->padding_bytes + sim_between(1, 100);

    tide_buf_printf(body,
                    "%s{\"stream\":{\"job\":\"m\",\"id\":\"%" PRId64 "\"},\"values\":[[\"%" PRId64
                    "000000\",\"",
                    body->len == 0 ? "{\"streams\":[" : ",", stream, time_ms);
    for (int64_t i = 0; i < len; i++)
        tide_buf_byte(body, (uint8_t)sim_between('a', 'z'));
    tide_buf_str(body, "\"]]}");
    return len;
}

static void write_batch(struct client *client, int64_t time_us)
{
    const int64_t first =
        client->lifetime_us == 0 ? 0 : time_us / (client->lifetime_us / client->series);
    struct batch batch = {.time_ms = time_us / SIM_MS};
    struct tide_buf body = {0};

    for (int64_t i = first; i < first + client->series; i++)
        batch.sum += (client->is_logs ? add_line : add_sample)(client, i, batch.time_ms, &body);
    tide_buf_str(&body, client->is_logs ? "]}" : "");
    tide_buf_byte(&body, '\0');
    client->batches_sent++;
    json_decref(request(client, client->is_logs ? "/loki/api/v1/push" : "/api/v1/import/prometheus",
                        (const char *)body.ptr));
    tide_buf_deinit(&body);
    tide_buf_add(&client->batches, &batch, sizeof(batch));
}

/* ---- Queries ---- */

static int64_t value_of(const json_t *point)
{
    return point == NULL ? 0 : (int64_t)atof(json_string_value(json_array_get(point, 1)));
}

/* Sums are pushed down to the ingesters. Raw samples take another path, through the querier. */
static int64_t query_sum(const struct client *client, int64_t from_ms, int64_t to_ms, bool is_raw)
{
    const char *start = client->is_logs ? "/loki/api/v1/query?query=sum(bytes_over_time({job=\"m\"}"
                        : is_raw        ? "/api/v1/query?query=((m"
                                        : "/api/v1/query?query=sum(sum_over_time(m";
    const json_t *result;
    json_t *response;
    char path[256];
    int64_t sum = 0;

    snprintf(path, sizeof(path),
             client->is_logs ? "%s[%" PRId64 "ms]))&time=%" PRId64 "%03d000000"
                             : "%s[%" PRId64 "ms]))&time=%" PRId64 ".%03d",
             start, to_ms - from_ms, to_ms / 1000, (int)(to_ms % 1000));
    response = request(client, path, NULL);
    result = json_object_get(json_object_get(response, "data"), "result");
    for (size_t i = 0; i < json_array_size(result); i++) {
        const json_t *points = json_object_get(json_array_get(result, i), "values");

        sum += value_of(json_object_get(json_array_get(result, i), "value"));
        for (size_t k = 0; k < json_array_size(points); k++)
            sum += value_of(json_array_get(points, k));
    }
    json_decref(response);
    return sum;
}

static void verify(const struct client *client, int64_t from_ms, int64_t to_ms, bool is_raw,
                   int64_t retention_us)
{
    const int64_t found = query_sum(client, from_ms, to_ms, is_raw);
    int64_t written = 0, expired = 0;

    for (int64_t i = batch_count(client); i-- > 0 && batch_at(client, i).time_ms > from_ms;) {
        const struct batch batch = batch_at(client, i);

        if (batch.time_ms > to_ms)
            continue;
        written += batch.sum;
        /* This happens during the query. The second is for the error of the clocks. */
        if (retention_us != 0 && batch.time_ms * SIM_MS < sim_wall() + SIM_SECOND - retention_us)
            expired += batch.sum;
    }
    if (found > written || found < written - expired)
        sim_fail("wrong result: the %s of %s in (%" PRId64 ", %" PRId64 "] add up to %" PRId64
                 ", not %" PRId64,
                 client->is_logs ? "lines" : "samples", client->tenant, from_ms, to_ms, found,
                 written);
}

void workload_verify_range(const struct client *client, int64_t from_ms, int64_t to_ms)
{
    verify(client, from_ms, to_ms, false, 0);
}

static void verify_batches(const struct client *client, int64_t first, int64_t last)
{
    while (client->retention_us != 0 && first <= last &&
           batch_at(client, first).time_ms * SIM_MS < sim_wall() - client->retention_us)
        first++;
    if (first <= last)
        verify(client, batch_at(client, first).time_ms - 1, batch_at(client, last).time_ms,
               (last - first + 1) * client->series < 100 && sim_one_in(2), client->retention_us);
}

void workload_verify(void)
{
    for (size_t i = 0; i < client_count; i++) {
        const int64_t sent = clients[i].batches_sent;

        while (batch_count(&clients[i]) < sent)
            sim_sleep(RETRY_US);
        verify_batches(&clients[i], 0, sent - 1);
    }
}

void workload_verify_deleted(const struct client *client, int64_t age_us)
{
    const int64_t from_ms = batch_at(client, 0).time_ms - 1, to_ms = (sim_wall() - age_us) / SIM_MS;

    TIDE_ASSERT(from_ms < to_ms);
    if (query_sum(client, from_ms, to_ms, false) != 0)
        sim_fail("%s has items that are older than %" PRId64 " days", client->tenant,
                 age_us / SIM_DAY);
}

/* ---- Threads ---- */

static void *write_forever(void *context)
{
    for (struct client *client = context;;) {
        sim_sleep(sim_between(2 * SIM_MS, 2 * client->interval_us));
        write_batch(client, sim_wall());
        if (sim_one_in(2)) /* A stale read is most likely now. */
            verify_batches(client, batch_count(client) - 1, batch_count(client) - 1);
    }
    return context;
}

static void *query_forever(void *context)
{
    for (const struct client *client = context;;) {
        int64_t first;

        sim_sleep(sim_between(0, 8 * client->interval_us));
        first = sim_between(0, batch_count(client) - 1);
        verify_batches(client, first, sim_one_in(2) ? first : batch_count(client) - 1);
    }
    return context;
}

struct client *workload_add(struct client client, int64_t history_us, int history_batches)
{
    struct client *added = &clients[client_count++];

    TIDE_ASSERT(client_count <= CLIENTS_MAX && history_batches > 0);
    *added = client;
    for (int left = history_batches; left > 0; left--)
        write_batch(added, sim_wall() - history_us / history_batches * left);
    sim_spawn(write_forever, added);
    sim_spawn(query_forever, added);
    return added;
}
