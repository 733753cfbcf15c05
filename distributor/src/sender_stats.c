#include "sender_stats_private.h"

#include "distributor_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/top_k.h"

#include <stdio.h>

/* Senders that are remembered, of all tenants together. */
#define SENDERS_MAX 256
#define AGENT_BYTES_MAX 100

struct tide__sender_stats {
    pthread_mutex_t lock; /* Guards the list; taken alone. */
    struct tide_top_k *top;
};

/* The key of a sender is its address, and after it its User-Agent. */
struct record {
    size_t address_len;
    uint64_t requests;
    uint64_t requests_refused;
    uint64_t requests_failed;
    uint64_t stored[TIDE_SIGNALS], refused[TIDE_SIGNALS];
    uint64_t bytes;
    int64_t last_ms;
    int64_t error_ms; /* 0: no request has failed. */
    char error[256];
};

struct tide__sender_stats *tide__sender_stats_new(void)
{
    struct tide__sender_stats *senders = tide_mem_new(sizeof(*senders));

    if (senders == NULL)
        return NULL;
    pthread_mutex_init(&senders->lock, NULL);
    senders->top = tide_top_k_new(SENDERS_MAX, sizeof(struct record));
    if (senders->top != NULL)
        return senders;
    tide__sender_stats_free(senders);
    return NULL;
}

void tide__sender_stats_free(struct tide__sender_stats *senders)
{
    if (senders == NULL)
        return;
    tide_top_k_free(senders->top);
    pthread_mutex_destroy(&senders->lock);
    tide_mem_free(senders);
}

static void add(struct record *record, const struct tide__sent *sent, int64_t now_ms)
{
    record->requests++;
    for (int i = 0; i < TIDE_SIGNALS; i++) {
        record->stored[i] += sent->stored[i];
        record->refused[i] += sent->refused[i];
    }
    record->bytes += sent->bytes;
    record->last_ms = now_ms;
    if (sent->status < 400)
        return;
    if (sent->status < 500)
        record->requests_refused++;
    else
        record->requests_failed++;
    record->error_ms = now_ms;
    snprintf(record->error, sizeof(record->error), "%d %s", sent->status,
             sent->text != NULL ? sent->text : "");
}

void tide__sender_stats_add(struct tide__sender_stats *senders, const struct tide__sender *sender,
                            const struct tide__sent *sent)
{
    char name[256];
    const int len =
        snprintf(name, sizeof(name), "%.*s%.*s", TIDE_SLICE_ARGS(sender->address),
                 (int)(sender->agent.len < AGENT_BYTES_MAX ? sender->agent.len : AGENT_BYTES_MAX),
                 (const char *)sender->agent.ptr);
    const struct tide_slice key = {(const uint8_t *)name, (size_t)len};
    double weight = 1; /* A sender that is only rejected has a weight, too. */
    struct record *record;

    if (len < 0 || (size_t)len >= sizeof(name))
        return;
    for (int i = 0; i < TIDE_SIGNALS; i++)
        weight += (double)(sent->stored[i] + sent->refused[i]);
    pthread_mutex_lock(&senders->lock);
    record = tide_top_k_add(senders->top, sender->tenant, key, weight);
    if (record != NULL) { /* Without memory this sender is missing in the list. */
        record->address_len = sender->address.len;
        add(record, sent, tide_clock_wall_ms());
    }
    pthread_mutex_unlock(&senders->lock);
}

static void write_record(struct tide_json *json, struct tide_slice key, const struct record *record)
{
    static const struct {
        const char *stored, *refused;
    } keys[TIDE_SIGNALS] = {[TIDE_SIGNAL_METRICS] = {"samplesStored", "samplesRefused"},
                            [TIDE_SIGNAL_LOGS] = {"entriesStored", "entriesRefused"},
                            [TIDE_SIGNAL_TRACES] = {"spansStored", "spansRefused"}};
    const size_t address_len = record->address_len;

    tide_json_object_begin(json);
    tide_json_field_string(json, "address", (struct tide_slice){key.ptr, address_len});
    tide_json_field_string(json, "userAgent",
                           (struct tide_slice){key.ptr + address_len, key.len - address_len});
    tide_json_field_u64(json, "requests", record->requests);
    tide_json_field_u64(json, "requestsRefused", record->requests_refused);
    tide_json_field_u64(json, "requestsFailed", record->requests_failed);
    for (int i = 0; i < TIDE_SIGNALS; i++) {
        tide_json_field_u64(json, keys[i].stored, record->stored[i]);
        tide_json_field_u64(json, keys[i].refused, record->refused[i]);
    }
    tide_json_field_u64(json, "bytes", record->bytes);
    tide_json_key_str(json, "last");
    tide_json_timestamp(json, record->last_ms);
    if (record->error_ms > 0) {
        tide_json_key_str(json, "lastErrorTime");
        tide_json_timestamp(json, record->error_ms);
        tide_json_field_str(json, "lastError", record->error);
    }
    tide_json_object_end(json);
}

void tide_distributor_senders_write_json(struct tide_distributor *distributor,
                                         struct tide_slice tenant, struct tide_json *json)
{
    struct tide__sender_stats *senders = distributor->senders;
    struct tide_slice owner, key;
    const struct record *record;

    tide_json_array_begin(json);
    pthread_mutex_lock(&senders->lock);
    for (size_t n = 0; (record = tide_top_k_at(senders->top, n, &owner, &key)) != NULL; n++)
        if (tide_slice_eq(owner, tenant))
            write_record(json, key, record);
    pthread_mutex_unlock(&senders->lock);
    tide_json_array_end(json);
}
