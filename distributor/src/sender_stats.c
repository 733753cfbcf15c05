#include "sender_stats_private.h"

#include "distributor_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/top_k.h"

#include <stdio.h>

/* Senders that are remembered, of all tenants together. */
#define SENDERS_MAX 256
#define AGENT_BYTES_MAX 100

/* A sender that is silent for so long gives way to new ones, since pods change their addresses. */
#define SILENT_MS 3600000
#define DEMOTION_INTERVAL_MS 60000

struct tide__sender_stats {
    pthread_mutex_t lock; /* Guards the lists; taken alone. */
    /* By tide__sender.is_unverified, so that strangers cannot displace the senders of a tenant. */
    struct tide_top_k *top[2];
    int64_t demotion_ms; /* When silent senders are next looked for, by tide_clock_mono_ms(). */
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
    char error[400];
};

struct tide__sender_stats *tide__sender_stats_new(void)
{
    struct tide__sender_stats *senders = tide_mem_new(sizeof(*senders));

    if (senders == NULL)
        return NULL;
    pthread_mutex_init(&senders->lock, NULL);
    senders->top[false] = tide_top_k_new(SENDERS_MAX, sizeof(struct record));
    senders->top[true] = tide_top_k_new(SENDERS_MAX / 4, sizeof(struct record));
    if (senders->top[false] != NULL && senders->top[true] != NULL)
        return senders;
    tide__sender_stats_free(senders);
    return NULL;
}

void tide__sender_stats_free(struct tide__sender_stats *senders)
{
    if (senders == NULL)
        return;
    tide_top_k_free(senders->top[false]);
    tide_top_k_free(senders->top[true]);
    pthread_mutex_destroy(&senders->lock);
    tide_mem_free(senders);
}

static uint64_t rejected_items(const struct tide__sent *sent)
{
    uint64_t count = 0;

    for (size_t i = 0; i < TIDE__CLIENT_ERROR_COUNT; i++)
        count += sent->errors->rejected[i];
    return count;
}

static void demote_silent_locked(struct tide__sender_stats *senders)
{
    const int64_t before_ms = tide_clock_wall_ms() - SILENT_MS;
    struct tide_slice owner, key;
    const struct record *record;

    for (size_t i = 0; i < 2; i++)
        for (size_t n = 0; (record = tide_top_k_at(senders->top[i], n, &owner, &key)) != NULL; n++)
            if (record->last_ms < before_ms)
                tide_top_k_demote(senders->top[i], n);
    senders->demotion_ms = tide_clock_mono_ms() + DEMOTION_INTERVAL_MS;
}

static void add(struct record *record, const struct tide__sender *sender,
                const struct tide__sent *sent, int64_t now_ms)
{
    const char *text = sent->text != NULL ? sent->text : sent->errors->first.text;

    record->requests++;
    record->requests_refused += sent->status >= 400 && sent->status < 500;
    record->requests_failed += sent->status >= 500;
    if (sent->signal != TIDE_SIGNALS) {
        record->stored[sent->signal] += sent->stored;
        record->refused[sent->signal] += rejected_items(sent);
    }
    record->bytes += sent->bytes;
    record->last_ms = now_ms;
    /* Many clients do not show the text of a partial success, so it is kept like an error. */
    if (sent->status < 400 && text[0] == '\0')
        return;
    if (sender->is_unverified && sent->status == 403) /* It may name a user of another tenant. */
        text = "the sender has no right to write to this tenant: see the log";
    record->error_ms = now_ms;
    snprintf(
        record->error, sizeof(record->error), "%d %.*s", sent->status,
        TIDE_SLICE_ARGS(tide_slice_cut_utf8(tide_slice_str(text), sizeof(record->error) - 16)));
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
    /* A sender without items has a weight, too. */
    const double weight = (double)(1 + sent->stored + sent->duplicates + rejected_items(sent));
    struct record *record;

    if (len < 0 || (size_t)len >= sizeof(name))
        return;
    pthread_mutex_lock(&senders->lock);
    if (tide_clock_mono_ms() >= senders->demotion_ms)
        demote_silent_locked(senders);
    record = tide_top_k_add(senders->top[sender->is_unverified], sender->tenant, key, weight);
    if (record != NULL) { /* Without memory this sender is missing in the list. */
        record->address_len = sender->address.len;
        add(record, sender, sent, tide_clock_wall_ms());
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
    for (size_t i = 0; i < 2; i++)
        for (size_t n = 0; (record = tide_top_k_at(senders->top[i], n, &owner, &key)) != NULL; n++)
            if (tide_slice_eq(owner, tenant))
                write_record(json, key, record);
    pthread_mutex_unlock(&senders->lock);
    tide_json_array_end(json);
}
