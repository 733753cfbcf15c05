/* Calls to several nodes at once. The memory is shared with the calls that are under way, so the
 * caller need not wait for all of them. */
#include "parallel_calls_private.h"

#include "tide/base/cond.h"
#include "tide/base/mem.h"

#include <stdio.h>

/* How often *stop is checked. */
#define POLL_MS 50

struct slot {
    struct tide__calls *calls;
    bool ended; /* The response waits to be taken. */
    struct tide__response response;
};

struct tide__calls {
    pthread_mutex_t lock; /* Guards the rest. */
    pthread_cond_t changed;
    uint32_t users; /* The caller, and each call that is under way. */
    uint32_t count;
    struct slot slots[];
};

struct tide__calls *tide__calls_new(uint32_t count)
{
    struct tide__calls *calls = tide_mem_new(sizeof(*calls) + count * sizeof(calls->slots[0]));

    if (calls == NULL)
        return NULL;
    pthread_mutex_init(&calls->lock, NULL);
    tide_cond_init(&calls->changed);
    calls->users = 1;
    calls->count = count;
    for (uint32_t i = 0; i < count; i++)
        calls->slots[i].calls = calls;
    return calls;
}

static void unuse(struct tide__calls *calls)
{
    bool last;

    pthread_mutex_lock(&calls->lock);
    last = --calls->users == 0;
    pthread_mutex_unlock(&calls->lock);
    if (!last)
        return;
    for (uint32_t i = 0; i < calls->count; i++)
        tide_buf_deinit(&calls->slots[i].response.bytes);
    pthread_cond_destroy(&calls->changed);
    pthread_mutex_destroy(&calls->lock);
    tide_mem_free(calls);
}

void tide__calls_free(struct tide__calls *calls)
{
    if (calls != NULL)
        unuse(calls);
}

static void answered(void *context, enum tide_err err, const char *detail, struct tide_buf *reply)
{
    struct slot *slot = context;
    struct tide__calls *calls = slot->calls;

    pthread_mutex_lock(&calls->lock);
    slot->ended = true;
    slot->response.err = err;
    snprintf(slot->response.why, sizeof(slot->response.why), "%s", detail);
    if (err == TIDE_OK) {
        slot->response.bytes = *reply;
        *reply = (struct tide_buf){0};
    }
    pthread_cond_signal(&calls->changed);
    pthread_mutex_unlock(&calls->lock);
    unuse(calls);
}

void tide__calls_begin(struct tide__calls *calls, uint32_t slot, struct tide_rpc_channel *channel,
                       const char *method, struct tide_buf *request, int64_t timeout_ms)
{
    pthread_mutex_lock(&calls->lock);
    calls->users++;
    pthread_mutex_unlock(&calls->lock);
    if (channel != NULL && tide_buf_ok(request) == TIDE_OK) {
        tide_rpc_call(channel, method, request, timeout_ms, answered, &calls->slots[slot]);
        return;
    }
    answered(&calls->slots[slot], channel == NULL ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_NO_MEMORY,
             channel == NULL ? "no such node" : "", NULL);
    tide_buf_deinit(request);
}

enum tide_err tide__calls_next(struct tide__calls *calls, int64_t until_ms, const atomic_bool *stop,
                               uint32_t *slot, struct tide__response *response)
{
    enum tide_err err =
        atomic_load_explicit(stop, memory_order_relaxed) ? TIDE_ERR_CANCELED : TIDE_ERR_TIMEOUT;

    pthread_mutex_lock(&calls->lock);
    while (err == TIDE_ERR_TIMEOUT) {
        const int64_t now_ms = tide_clock_mono_ms();

        for (uint32_t i = 0; i < calls->count && err != TIDE_OK; i++) {
            if (!calls->slots[i].ended)
                continue;
            calls->slots[i].ended = false;
            *slot = i;
            *response = calls->slots[i].response;
            calls->slots[i].response.bytes = (struct tide_buf){0};
            err = TIDE_OK;
        }
        if (err == TIDE_OK || now_ms >= until_ms)
            break;
        if (atomic_load_explicit(stop, memory_order_relaxed))
            err = TIDE_ERR_CANCELED;
        else
            tide_cond_wait_until(&calls->changed, &calls->lock,
                                 until_ms < now_ms + POLL_MS ? until_ms : now_ms + POLL_MS);
    }
    pthread_mutex_unlock(&calls->lock);
    return err;
}
