/* Sends one request to all shards, while shards may be split.
 *
 * A new shard has a higher number than its parent, and inherits what was done to the parent before
 * the split. Each response names the last shard that had been split from its sender when the
 * request was done. So the shards are called by rising number, and a response may raise the number
 * up to which that goes on. Then no data is missed, however old the caller's cluster map is. */
#include "tide/shardrpc/client.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/thread.h"
#include "tide/shardrpc/request_table.h"

#include "shard.pb-c.h"

#include <pthread.h>
#include <stdatomic.h>

struct broadcast {
    const struct tide_shard_client *client;
    const Shard__Request *request;
    const struct tide_all_shards_options *options;
    int64_t begun_ms; /* By tide_clock_mono_ms(). */

    pthread_mutex_t lock; /* Guards the rest. No other lock is taken under it. */
    uint32_t next;        /* The shard that is called next. */
    uint32_t count;       /* The number of shards. It rises if a response reports a split. */
    uint32_t failed;      /* The first shard that has failed, or UINT32_MAX. */
    enum tide_err err;
    struct tide_diag diag;
};

/* Sends the request to one shard, and raises *count if the shard has been split. */
static enum tide_err call_shard(const struct broadcast *broadcast, const Shard__Request *request,
                                uint32_t *count, struct tide_diag *diag)
{
    const struct tide_all_shards_options *options = broadcast->options;
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t deadline_ms = options->deadline_ms;
    Shard__Response *response = NULL;
    struct tide_arena *arena;
    enum tide_err err;

    if (options->stop != NULL && atomic_load_explicit(options->stop, memory_order_relaxed))
        return TIDE_ERR_CANCELED;
    if (now_ms >= deadline_ms)
        return TIDE_ERR_TIMEOUT;
    if (options->shard_timeout_ms > 0)
        deadline_ms = tide_min_i64(deadline_ms, now_ms + options->shard_timeout_ms);
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_shard_call(broadcast->client, request, deadline_ms, arena, &response, diag);
    if (err == TIDE_OK)
        *count = tide_shard_count_after(response, *count);
    if (err == TIDE_OK && options->take != NULL)
        err = options->take(options->context, response);
    tide_arena_free(arena);
    return err;
}

static bool call_shards(void *context, size_t thread)
{
    struct broadcast *broadcast = context;
    Shard__Request request = *broadcast->request;

    if (thread > 0)
        tide_thread_lower_priority();
    pthread_mutex_lock(&broadcast->lock);
    while (broadcast->next < broadcast->count && broadcast->next < broadcast->failed) {
        struct tide_diag diag = {{0}};
        uint32_t count = broadcast->count;
        enum tide_err err;

        request.shard = broadcast->next++;
        request.age_ms = (uint64_t)(tide_clock_mono_ms() - broadcast->begun_ms);
        pthread_mutex_unlock(&broadcast->lock);
        err = call_shard(broadcast, &request, &count, &diag);
        pthread_mutex_lock(&broadcast->lock);
        if (count > broadcast->count)
            broadcast->count = count;
        if (err != TIDE_OK && request.shard < broadcast->failed) {
            broadcast->failed = request.shard;
            broadcast->err = err;
            broadcast->diag = diag;
        }
    }
    pthread_mutex_unlock(&broadcast->lock);
    return false; /* No shard is left, or one has failed. */
}

enum tide_err tide_shard_call_all(const struct tide_shard_client *client,
                                  const Shard__Request *request,
                                  const struct tide_all_shards_options *options,
                                  struct tide_diag *diag)
{
    const struct tide_shard_method *row = tide_shard_method_find((int)request->ask);
    struct broadcast broadcast = {.client = client,
                                  .request = request,
                                  .options = options,
                                  .begun_ms = tide_clock_mono_ms(),
                                  .count = tide_shard_client_count(client),
                                  .failed = UINT32_MAX};

    TIDE_ASSERT(row != NULL);
    TIDE_ASSERT(row->scope == TIDE_METHOD_ALL_SHARDS); /* Other responses report no splits. */
    TIDE_ASSERT(options->take == NULL || options->threads <= 1);
    if (broadcast.count == 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
    pthread_mutex_init(&broadcast.lock, NULL);
    tide_thread_parallel_for(&tide_thread_pool_default, options->threads > 1 ? options->threads : 1,
                             call_shards, &broadcast);
    pthread_mutex_destroy(&broadcast.lock);
    /* An error of `take` has no text here, and may have put its own into diag. */
    if (broadcast.diag.text[0] != '\0')
        tide_diag_set(diag, "%s", broadcast.diag.text);
    return broadcast.err;
}
