#include "tide/shardrpc/client.h"

#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/mem.h"
#include "tide/base/waiter.h"
#include "tide/proto/proto.h"
#include "tide/shardrpc/request_table.h"

#include "shard.pb-c.h"

#define POLL_MS 20
/* How long tide_shard_call() waits for a leader. */
#define LEADER_MS 10000
/* A request without a response checks this often whether its caller still waits, and one that
 * is resent also whether its shard has another leader. */
#define SUSPECT_MS 250

/* A call that its caller may abandon. */
struct pending {
    pthread_mutex_t lock; /* Guards all fields. */
    pthread_cond_t done;
    int refs; /* The caller and the call. */
    enum tide_err err;
    struct tide_diag detail;
    struct tide_buf response;
};

static void pending_unref_unlock(struct pending *pending)
{
    const bool is_last = --pending->refs == 0;

    pthread_cond_signal(&pending->done);
    pthread_mutex_unlock(&pending->lock);
    if (!is_last)
        return;
    tide_buf_deinit(&pending->response);
    pthread_cond_destroy(&pending->done);
    pthread_mutex_destroy(&pending->lock);
    tide_mem_free(pending);
}

static void on_response(void *context, enum tide_err err, const char *detail,
                        struct tide_buf *response)
{
    struct pending *pending = context;

    pthread_mutex_lock(&pending->lock);
    pending->err = err;
    tide_diag_set(&pending->detail, "%s", detail);
    pending->response = *response;
    *response = (struct tide_buf){0};
    pending_unref_unlock(pending);
}

/* Returns whether a request turns to a new leader. One that any replica answers has no need to. */
static bool resends(const Shard__Request *request)
{
    const struct tide_shard_method *row = tide_shard_method_find((int)request->ask);

    return row != NULL && row->waiting == TIDE_METHOD_RESENDS && !request->allows_stale;
}

static bool is_deposed(struct tide_cluster_view *view, uint32_t shard, uint32_t node)
{
    const uint32_t leader = tide_cluster_view_leader(view, shard, NULL);

    return leader != 0 ? leader != node : tide_cluster_view_is_leaderless(view, shard);
}

static enum tide_err call(struct tide_cluster_view *view, uint32_t node,
                          const Shard__Request *request, int64_t timeout_ms,
                          struct tide_buf *response, struct tide_diag *diag)
{
    struct tide_rpc_channel *channel = tide_cluster_view_channel(view, node);
    struct tide_buf bytes = {0};
    struct pending *pending;
    enum tide_err err = TIDE_OK;

    if (channel == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no node %u", node);
    pending = tide_mem_new(sizeof(*pending));
    if (pending == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&pending->lock, NULL);
    tide_cond_init(&pending->done);
    pending->refs = 2;
    pending->err = TIDE_ERR_NOT_LEADER;
    tide_proto_write(request, &bytes);
    tide_rpc_call(channel, TIDE_SHARD_METHOD, &bytes, timeout_ms, on_response, pending);
    pthread_mutex_lock(&pending->lock);
    while (pending->refs == 2) {
        if (tide_cond_wait_ms(&pending->done, &pending->lock, SUSPECT_MS))
            continue;
        pthread_mutex_unlock(&pending->lock);
        err = tide_waiter_check(false);
        pthread_mutex_lock(&pending->lock);
        if (err != TIDE_OK)
            break;
        if (!resends(request))
            continue;
        tide_cluster_view_probe(view, node);
        if (is_deposed(view, request->shard, node))
            break;
    }
    if (err == TIDE_OK)
        err = pending->err;
    if (err != TIDE_OK)
        tide_diag_set(diag, "%s",
                      pending->detail.text[0] != '\0' ? pending->detail.text : tide_err_text(err));
    *response = pending->response;
    pending->response = (struct tide_buf){0};
    pending_unref_unlock(pending);
    return err;
}

enum tide_err tide_shard_call_node(struct tide_cluster_view *view, uint32_t node,
                                   const Shard__Request *request, int64_t timeout_ms,
                                   struct tide_arena *arena, Shard__Response **out,
                                   struct tide_diag *diag)
{
    struct tide_buf response = {0};
    enum tide_err err = call(view, node, request, timeout_ms, &response, diag);

    if (err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_TIMEOUT)
        tide_cluster_view_probe(view, node);
    if (err == TIDE_OK && out != NULL)
        *out = tide_proto_read(&shard__response__descriptor, tide_buf_view(&response), arena, &err);
    tide_buf_deinit(&response);
    return err;
}

enum tide_err tide_shard_call_leader(struct tide_cluster_view *view, const Shard__Request *request,
                                     int64_t retry_for_ms, int64_t deadline_ms,
                                     struct tide_arena *arena, Shard__Response **out,
                                     struct tide_diag *diag)
{
    int64_t waited_ms = 0; /* The time in which a leader works on the request does not count. */
    struct tide_diag cause;
    enum tide_err err;

    while (true) {
        const uint32_t leader = tide_cluster_view_leader(view, request->shard, NULL);
        const int64_t left_ms = deadline_ms - tide_clock_mono_ms();

        cause.text[0] = '\0';
        err = leader == 0 ? tide_diag_err(&cause, TIDE_ERR_NOT_LEADER, "it has no leader")
                          : tide_shard_call_node(view, leader, request, left_ms > 1 ? left_ms : 1,
                                                 arena, out, &cause);
        if ((err != TIDE_ERR_NOT_LEADER && err != TIDE_ERR_UNAVAILABLE) ||
            waited_ms >= retry_for_ms || tide_clock_mono_ms() >= deadline_ms ||
            (resends(request) && tide_cluster_view_is_leaderless(view, request->shard)))
            break;
        err = tide_waiter_check(false);
        if (err != TIDE_OK)
            break;
        tide_clock_sleep_ms(POLL_MS);
        waited_ms += POLL_MS;
    }
    if (err != TIDE_OK)
        tide_diag_set(diag, "shard %u: %s", request->shard,
                      cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    return err;
}

struct tide_routing tide_shard_client_routing(const struct tide_shard_client *client)
{
    return client->view == NULL ? client->routing : tide_cluster_view_routing(client->view);
}

uint32_t tide_shard_client_count(const struct tide_shard_client *client)
{
    return tide_shard_client_routing(client).shard_count;
}

uint32_t tide_shard_count_after(const Shard__Response *response, uint32_t count)
{
    return response->routing_epoch >= count && response->routing_epoch < TIDE_SHARDS_MAX
               ? response->routing_epoch + 1
               : count;
}

enum tide_err tide_shard_call(const struct tide_shard_client *client, const Shard__Request *request,
                              int64_t deadline_ms, struct tide_arena *arena, Shard__Response **out,
                              struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    enum tide_err err;

    if (client->view != NULL)
        return tide_shard_call_leader(client->view, request, LEADER_MS, deadline_ms, arena, out,
                                      diag);
    err = client->handle(client->context, request, &bytes, diag);
    if (err == TIDE_OK && out != NULL)
        *out = tide_proto_read(&shard__response__descriptor, tide_buf_view(&bytes), arena, &err);
    tide_buf_deinit(&bytes);
    return err;
}
