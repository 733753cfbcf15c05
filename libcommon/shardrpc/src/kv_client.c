/* Implements tide_kv with requests to the shards. */
#include "tide/shardrpc/client.h"

#include "tide/base/clock.h"
#include "tide/proto/proto.h"

#include "shard.pb-c.h"

/* Time limit for one request, which includes the wait for a new leader. */
#define REQUEST_MS 10000

static enum tide_err ask(const struct tide_shard_client *client, const Shard__Request *request,
                         struct tide_arena *arena, Shard__Response **out, struct tide_diag *diag)
{
    return tide_shard_call(client, request, tide_clock_mono_ms() + REQUEST_MS, arena, out, diag);
}

static enum tide_err no_shards(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the cluster map is not known yet");
}

static enum tide_err change(struct tide_shard_client *client, Store__Put *put, uint64_t *version,
                            struct tide_diag *diag)
{
    const uint32_t count = tide_shard_client_routing(client).initial_count;
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    Shard__Request request;
    enum tide_err err;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__KV_PUT;
    request.put = put;
    request.shard = count == 0 ? 0 : tide_kv_shard(tide_proto_slice(put->key), count);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY
          : count == 0  ? no_shards(diag)
                        : ask(client, &request, arena, &response, diag);
    if (response != NULL && version != NULL)
        *version = response->index;
    tide_arena_free(arena);
    return err;
}

static enum tide_err put(void *context, struct tide_slice key, struct tide_slice value,
                         uint64_t seen, uint64_t *version, struct tide_diag *diag)
{
    Store__Put message;

    store__put__init(&message);
    message.key = tide_proto_bytes(key);
    message.value = tide_proto_bytes(value);
    message.seen = seen;
    return change(context, &message, version, diag);
}

static enum tide_err remove_document(void *context, struct tide_slice key, uint64_t seen,
                                     struct tide_diag *diag)
{
    Store__Put message;

    store__put__init(&message);
    message.key = tide_proto_bytes(key);
    message.seen = seen;
    message.remove = true;
    return change(context, &message, NULL, diag);
}

/* Passes the entries of one shard to the sink, some megabytes at a time. */
static enum tide_err list_shard(struct tide_shard_client *client, Shard__Request *request,
                                tide_kv_sink sink, void *sink_context, struct tide_diag *diag)
{
    struct tide_buf after = {0};
    size_t count = 0;
    enum tide_err err;

    do {
        struct tide_arena *arena = tide_arena_new(0);
        Shard__Response *response = NULL;

        request->after = tide_proto_bytes(tide_buf_view(&after));
        err = arena == NULL ? TIDE_ERR_NO_MEMORY : ask(client, request, arena, &response, diag);
        count = response != NULL ? response->n_kv_entries : 0;
        for (size_t i = 0; i < count; i++) {
            const Store__KvEntry *message = response->kv_entries[i];
            const struct tide_kv_entry kv_entry = {
                tide_proto_slice(message->key), tide_proto_slice(message->value), message->version};

            sink(sink_context, &kv_entry);
            tide_buf_reset(&after);
            tide_buf_slice(&after, kv_entry.key);
        }
        tide_arena_free(arena);
        if (err == TIDE_OK)
            err = tide_buf_ok(&after);
    } while (err == TIDE_OK && count > 0);
    tide_buf_deinit(&after);
    return err;
}

struct wanted {
    struct tide_slice key;
    tide_kv_sink sink;
    void *context;
};

static void pick(void *context, const struct tide_kv_entry *kv_entry)
{
    const struct wanted *wanted = context;

    if (tide_slice_eq(kv_entry->key, wanted->key))
        wanted->sink(wanted->context, kv_entry);
}

static enum tide_err get(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag)
{
    struct tide_shard_client *client = context;
    const uint32_t count = tide_shard_client_routing(client).initial_count;
    struct wanted wanted = {key, sink, sink_context};
    Shard__Request request;

    if (count == 0)
        return no_shards(diag);
    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__KV_LIST;
    request.shard = tide_kv_shard(key, count);
    request.prefix = tide_proto_bytes(key);
    return list_shard(client, &request, pick, &wanted, diag);
}

static enum tide_err list(void *context, struct tide_slice prefix, tide_kv_sink sink,
                          void *sink_context, struct tide_diag *diag)
{
    struct tide_shard_client *client = context;
    const uint32_t count = tide_shard_client_routing(client).initial_count;
    const bool is_tagged = tide_kv_hash_tag(prefix).len > 0;
    const uint32_t first = is_tagged && count > 0 ? tide_kv_shard(prefix, count) : 0;
    enum tide_err err = count == 0 ? no_shards(diag) : TIDE_OK;

    for (uint32_t shard = first; shard < (is_tagged ? first + 1 : count) && err == TIDE_OK;
         shard++) {
        Shard__Request request;

        shard__request__init(&request);
        request.ask = SHARD__REQUEST__METHOD__KV_LIST;
        request.shard = shard;
        request.prefix = tide_proto_bytes(prefix);
        err = list_shard(client, &request, sink, sink_context, diag);
    }
    return err;
}

struct tide_kv tide_shard_client_kv(struct tide_shard_client *client)
{
    return (struct tide_kv){client, put, remove_document, get, list};
}
