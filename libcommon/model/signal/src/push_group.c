#include "tide/signal/push_group.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"

/* A new shard elects its leader within an election timeout, unless its nodes fail. */
#define ROUTING_WAIT_MS 5000
#define ROUTING_POLL_MS 10

struct sent {
    struct tide_push_group *group;
    uint32_t shard;
    tide_push_applied applied;
    void *context;
};

static void pushed(void *context, const struct tide_push_result *result)
{
    const struct sent sent = *(struct sent *)context;
    struct tide_push_group *group = sent.group;

    tide_mem_free(context);
    pthread_mutex_lock(&group->lock);
    /* The sink completes each push exactly once. */
    TIDE_ASSERT(group->pending > 0);
    if (result->err != TIDE_OK)
        group->err = result->err;
    else if (sent.applied != NULL)
        sent.applied(sent.context, sent.shard, result);
    group->pending--;
    pthread_cond_signal(&group->done);
    pthread_mutex_unlock(&group->lock);
}

void tide_push_group_begin(struct tide_push_group *group, const struct tide_push_sink *sink)
{
    *group = (struct tide_push_group){.sink = sink, .err = TIDE_OK};
    pthread_mutex_init(&group->lock, NULL);
    pthread_cond_init(&group->done, NULL);
}

void tide_push_group_send(struct tide_push_group *group, uint32_t shard, struct tide_buf *bytes,
                          tide_push_applied applied, void *context)
{
    struct sent *sent = bytes->failed ? NULL : tide_mem_alloc(sizeof(*sent));

    pthread_mutex_lock(&group->lock);
    if (sent == NULL)
        group->err = TIDE_ERR_NO_MEMORY;
    else
        group->pending++;
    pthread_mutex_unlock(&group->lock);
    if (sent == NULL) {
        tide_buf_deinit(bytes);
        return;
    }
    *sent = (struct sent){group, shard, applied, context};
    group->sink->push(group->sink->context, shard, bytes, pushed, sent);
}

enum tide_err tide_push_group_wait(struct tide_push_group *group)
{
    if (group->sink->flush != NULL)
        group->sink->flush(group->sink->context);
    pthread_mutex_lock(&group->lock);
    while (group->pending > 0)
        pthread_cond_wait(&group->done, &group->lock);
    pthread_mutex_unlock(&group->lock);
    pthread_cond_destroy(&group->done);
    pthread_mutex_destroy(&group->lock);
    return group->err;
}

bool tide_push_await_routing(const struct tide_push_sink *sink, uint32_t shard_count)
{
    const int64_t until_ms = tide_clock_mono_ms() + ROUTING_WAIT_MS;

    while (sink->routing(sink->context).shard_count <= shard_count) {
        if (tide_clock_mono_ms() >= until_ms)
            return false;
        tide_clock_sleep_ms(ROUTING_POLL_MS);
    }
    return true;
}
