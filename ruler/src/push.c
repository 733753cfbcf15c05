#include "push_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/mem.h"

#include <pthread.h>

struct sending {
    pthread_mutex_t lock; /* Guards the fields below while pushes are in flight. */
    pthread_cond_t done;
    size_t pending;
    enum tide_err err;
    tide__push_done take; /* May be NULL. */
    void *context;
};

struct sent {
    struct sending *sending;
    uint32_t shard;
};

static void pushed(void *context, const struct tide_push_result *result)
{
    const struct sent *sent = context;
    struct sending *sending = sent->sending;

    pthread_mutex_lock(&sending->lock);
    /* The sink completes each push exactly once. */
    TIDE_ASSERT(sending->pending > 0);
    if (result->err != TIDE_OK)
        sending->err = result->err;
    else if (sending->take != NULL)
        sending->take(sending->context, sent->shard, result);
    sending->pending--;
    pthread_cond_signal(&sending->done);
    pthread_mutex_unlock(&sending->lock);
}

static void sending_init(struct sending *sending, tide__push_done take, void *context)
{
    *sending = (struct sending){.err = TIDE_OK, .take = take, .context = context};
    pthread_mutex_init(&sending->lock, NULL);
    pthread_cond_init(&sending->done, NULL);
}

static void send_push(const struct tide_push_sink *sink, struct sent *sent, struct tide_buf *bytes)
{
    pthread_mutex_lock(&sent->sending->lock);
    sent->sending->pending++;
    pthread_mutex_unlock(&sent->sending->lock);
    sink->push(sink->context, sent->shard, bytes, pushed, sent);
}

/* Waits for all responses, and returns the error of one that has failed. */
static enum tide_err sending_finish(struct sending *sending, const struct tide_push_sink *sink)
{
    if (sink->flush != NULL)
        sink->flush(sink->context);
    pthread_mutex_lock(&sending->lock);
    while (sending->pending > 0)
        pthread_cond_wait(&sending->done, &sending->lock);
    pthread_mutex_unlock(&sending->lock);
    pthread_cond_destroy(&sending->done);
    pthread_mutex_destroy(&sending->lock);
    return sending->err;
}

static enum tide_err send_all(const struct tide__appender *store, struct tide_slice tenant,
                              bool late, struct tide_push_builder *builders,
                              struct sending *sending, struct sent *sent)
{
    const int64_t now_ms = tide_clock_wall_ms();
    enum tide_err err = TIDE_OK;

    for (uint32_t s = 0; s < store->sink->shard_count && err == TIDE_OK; s++) {
        struct tide_buf bytes = {0};

        if (tide_push_builder_empty(&builders[s]))
            continue;
        builders[s].results = tide_format() >= TIDE_FORMAT_RESULTS;
        builders[s].replaces = builders[s].results && late;
        err = tide_push_encode(&builders[s], tenant, now_ms, &bytes);
        if (err != TIDE_OK) {
            tide_buf_deinit(&bytes);
            break;
        }
        sent[s] = (struct sent){sending, s};
        send_push(store->sink, &sent[s], &bytes);
    }
    return err;
}

enum tide_err tide__push_all(const struct tide__appender *store, struct tide_slice tenant,
                             bool late, struct tide_push_builder *builders, tide__push_done take,
                             void *context)
{
    struct sending sending;
    struct sent *sent = tide_mem_array(store->sink->shard_count, sizeof(*sent));
    enum tide_err err, failure;

    if (sent == NULL)
        return TIDE_ERR_NO_MEMORY;
    sending_init(&sending, take, context);
    err = send_all(store, tenant, late, builders, &sending, sent);
    failure = sending_finish(&sending, store->sink);
    tide_mem_free(sent);
    return err != TIDE_OK ? err : failure;
}

enum tide_err tide__push_one(const struct tide_push_sink *sink, uint32_t shard,
                             struct tide_buf *bytes)
{
    struct sending sending;
    struct sent sent = {&sending, shard};

    sending_init(&sending, NULL, NULL);
    send_push(sink, &sent, bytes);
    return sending_finish(&sending, sink);
}
