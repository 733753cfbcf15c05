#include "backup_client.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#include "backup.pb-c.h"
#include "store.pb-c.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>

#define RESPONSE_BYTES_MAX ((size_t)1 << 30)
#define IDLE_MAX 8u
#define PROGRESS_MS 10000

struct backup_client {
    struct tide_backup_store store;
    struct tide_client_options options;
    pthread_mutex_t lock; /* Guards the rest. No other lock is taken under it. */
    struct tide_client *idle[IDLE_MAX];
    size_t idle_count;
};

/* ---- Requests ---- */

static enum tide_err connection_take(struct backup_client *client, struct tide_client **out,
                                     struct tide_diag *diag)
{
    pthread_mutex_lock(&client->lock);
    *out = client->idle_count > 0 ? client->idle[--client->idle_count] : NULL;
    pthread_mutex_unlock(&client->lock);
    return *out != NULL ? TIDE_OK : tide_client_new(&client->options, out, diag);
}

static void connection_return(struct backup_client *client, struct tide_client *http)
{
    bool kept;

    pthread_mutex_lock(&client->lock);
    kept = http != NULL && client->idle_count < IDLE_MAX;
    if (kept)
        client->idle[client->idle_count++] = http;
    pthread_mutex_unlock(&client->lock);
    if (!kept)
        tide_client_free(http);
}

/* Sends a POST request, or a GET request if body is NULL. */
static enum tide_err request(struct backup_client *client, const char *path,
                             struct tide_slice value, const struct tide_slice *body,
                             struct tide_buf *out, size_t bytes_max, struct tide_diag *diag)
{
    struct tide_client_buffer response = {out, out == NULL ? 0 : out->len, bytes_max};
    const struct tide_client_sink sink = tide_client_buffer_sink(&response);
    struct tide_client *http = NULL;
    struct tide_client_answer result;
    struct tide_buf url = {0};
    enum tide_err err;

    tide_buf_str(&url, path);
    tide_buf_percent_encoded(&url, value);
    tide_buf_byte(&url, '\0');
    err = tide_buf_ok(&url);
    if (err == TIDE_OK)
        err = connection_take(client, &http, diag);
    if (err == TIDE_OK && body == NULL)
        err = tide_client_get(http, (const char *)url.ptr, &sink, &result, diag);
    else if (err == TIDE_OK)
        err = tide_client_post(http, (const char *)url.ptr, *body, out == NULL ? NULL : &sink,
                               &result, diag);
    connection_return(client, http);
    tide_buf_deinit(&url);
    if (err != TIDE_OK || result.status == (out == NULL ? 204 : 200))
        return err;
    return tide_diag_err(diag,
                         result.status == 404   ? TIDE_ERR_NOT_FOUND
                         : result.status == 422 ? TIDE_ERR_CORRUPT
                                                : TIDE_ERR_INVALID,
                         "the server responded with status %ld: %s", result.status, result.text);
}

enum tide_err backup_client_post(struct backup_client *client, const char *path,
                                 struct tide_slice value, struct tide_slice body,
                                 struct tide_buf *out, struct tide_diag *diag)
{
    return request(client, path, value, &body, out, RESPONSE_BYTES_MAX, diag);
}

/* ---- The store ---- */

static enum tide_err store_list(void *client, const struct tide_backup_listing *listing,
                                struct tide_buf *out, struct tide_diag *diag)
{
    char path[128], shard[64] = "";

    if (listing->shard != TIDE_BACKUP_ALL_SHARDS)
        snprintf(shard, sizeof(shard), "&shard=%" PRIu32 "&age_ms=%" PRId64, listing->shard,
                 listing->age_ms);
    snprintf(path, sizeof(path), "/api/v1/admin/backup?flush=%s%s%s",
             listing->flushes ? "true" : "false", shard, listing->tenant.len > 0 ? "&tenant=" : "");
    return backup_client_post(client, path, listing->tenant, TIDE_SLICE("-"), out, diag);
}

static enum tide_err store_read(void *client, const char *name, uint64_t offset,
                                struct tide_buf *out, struct tide_diag *diag)
{
    char path[128];

    snprintf(path, sizeof(path), "/api/v1/admin/backup/block?offset=%" PRIu64 "&name=", offset);
    return request(client, path, tide_slice_str(name), NULL, out, TIDE_BACKUP_READ_BYTES_MAX, diag);
}

static enum tide_err store_add(void *client, const struct tide_backup_upload *upload,
                               struct tide_slice block, struct tide_diag *diag)
{
    char path[160];

    snprintf(path, sizeof(path),
             "/api/v1/admin/restore/block?signal=%u&min_ms=%" PRId64 "&max_ms=%" PRId64,
             (unsigned)upload->signal, upload->min_ms, upload->max_ms);
    return backup_client_post(client, path, TIDE_SLICE(""), block, NULL, diag);
}

static enum tide_err store_retention(void *client, struct tide_slice tenant, struct tide_buf *out,
                                     struct tide_diag *diag)
{
    return backup_client_post(client, "/api/v1/admin/backup/retention?tenant=", tenant,
                              TIDE_SLICE("-"), out, diag);
}

static enum tide_err store_state(void *client, struct tide_slice tenant, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    return backup_client_post(client,
                              tenant.len == 0 ? "/api/v1/admin/backup/state"
                                              : "/api/v1/admin/backup/state?tenant=",
                              tenant, TIDE_SLICE("-"), out, diag);
}

static enum tide_err store_announce(void *client, uint64_t previous, struct tide_timeline *out,
                                    struct tide_diag *diag)
{
    struct tide_buf body = {0};
    char text[24];
    enum tide_err err;

    snprintf(text, sizeof(text), "%" PRIu64, previous);
    err =
        backup_client_post(client, "/api/v1/admin/backup/announce?previous=", tide_slice_str(text),
                           TIDE_SLICE("-"), &body, diag);
    if (err == TIDE_OK)
        err = tide_timeline_read(tide_buf_view(&body), out);
    tide_buf_deinit(&body);
    return err;
}

static enum tide_err store_record_backup(void *client, struct tide_diag *diag)
{
    return backup_client_post(client, "/api/v1/admin/backup/done", TIDE_SLICE(""), TIDE_SLICE("-"),
                              NULL, diag);
}

enum tide_err backup_client_new(const struct tide_client_options *options,
                                struct backup_client **out, struct tide_diag *diag)
{
    struct backup_client *client = tide_mem_new(sizeof(*client));
    enum tide_err err;

    if (client == NULL)
        return TIDE_ERR_NO_MEMORY;
    client->store = (struct tide_backup_store){.context = client,
                                               .list = store_list,
                                               .read = store_read,
                                               .add = store_add,
                                               .retention = store_retention,
                                               .state = store_state,
                                               .announce = store_announce,
                                               .record_backup = store_record_backup};
    client->options = *options;
    err = tide_client_new(options, &client->idle[0], diag);
    if (err != TIDE_OK) {
        tide_mem_free(client);
        return err;
    }
    client->idle_count = 1;
    pthread_mutex_init(&client->lock, NULL);
    *out = client;
    return TIDE_OK;
}

void backup_client_free(struct backup_client *client)
{
    if (client == NULL)
        return;
    for (size_t i = 0; i < client->idle_count; i++)
        tide_client_free(client->idle[i]);
    pthread_mutex_destroy(&client->lock);
    tide_mem_free(client);
}

const struct tide_backup_store *backup_client_store(const struct backup_client *client)
{
    return &client->store;
}

void backup_progress_print(void *context, size_t done, size_t count)
{
    struct backup_progress *progress = context;
    const int64_t now_ms = tide_clock_mono_ms();

    if (now_ms - progress->printed_ms < PROGRESS_MS)
        return;
    progress->printed_ms = now_ms;
    printf("  %s %zu of %zu blocks\n", progress->verb, done, count);
    fflush(stdout);
}

/* ---- Summaries ---- */

void backup_count_items(const Backup__Backup *backup, uint64_t items[TIDE_SIGNALS])
{
    memset(items, 0, TIDE_SIGNALS * sizeof(*items));
    for (size_t i = 0; i < backup->n_blocks; i++) {
        struct tide_block_entry entry;

        if (tide_block_entry_from_message(backup->blocks[i], &entry) == TIDE_OK)
            items[entry.signal] += tide_block_part(&entry, entry.samples);
    }
}

const char *backup_items_text(const uint64_t items[TIDE_SIGNALS],
                              char text[BACKUP_ITEMS_TEXT_BYTES])
{
    size_t len = (size_t)snprintf(text, BACKUP_ITEMS_TEXT_BYTES, "%" PRIu64 " samples",
                                  items[TIDE_SIGNAL_METRICS]);

    if (items[TIDE_SIGNAL_LOGS] > 0)
        len += (size_t)snprintf(text + len, BACKUP_ITEMS_TEXT_BYTES - len,
                                ", %" PRIu64 " log lines", items[TIDE_SIGNAL_LOGS]);
    if (items[TIDE_SIGNAL_TRACES] > 0)
        snprintf(text + len, BACKUP_ITEMS_TEXT_BYTES - len, ", %" PRIu64 " spans",
                 items[TIDE_SIGNAL_TRACES]);
    return text;
}
