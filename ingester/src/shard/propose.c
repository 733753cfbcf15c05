/* Encodes items, appends them to the Raft log of a shard, and delivers their results. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* The caller that waits for the result of an item of the Raft log. */
struct push_token {
    tide_push_done done; /* May be NULL. */
    void *context;
    uint64_t *index;           /* Gets the log index of the item. May be NULL. */
    _Atomic uint32_t *pending; /* Is lowered when the proposal has ended. May be NULL. */
};

static void finish(const struct push_token *token, const struct tide_push_result *result)
{
    if (token->done != NULL)
        token->done(token->context, result);
    if (token->pending != NULL)
        atomic_fetch_sub(token->pending, 1);
}

void tide__item_write(uint8_t kind, const void *message, struct tide_buf *out)
{
    tide_buf_byte(out, kind);
    tide_proto_write(message, out);
}

const ProtobufCMessageDescriptor *tide__item_type(uint8_t kind)
{
    switch (kind) {
#define TYPE(name, byte, message, uses_reserve)                                                    \
    case byte:                                                                                     \
        return &message##__descriptor;
        TIDE__COMMANDS(TYPE) /* NOLINT(bugprone-branch-clone): some kinds share a message. */
#undef TYPE
    case TIDE__ITEM_NEXT:
        return &store__clock__descriptor;
    default:
        return NULL;
    }
}

enum tide_err tide__item_check(struct tide_slice item)
{
    const ProtobufCMessageDescriptor *type = item.len == 0 ? NULL : tide__item_type(item.ptr[0]);
    struct tide_arena *arena;
    enum tide_err err;

    if (type == NULL)
        return TIDE_OK;
    if (tide_proto_read_new(type, (struct tide_slice){item.ptr + 1, item.len - 1}, &arena, &err) ==
            NULL &&
        err == TIDE_ERR_CORRUPT)
        err = TIDE_ERR_INVALID;
    tide_arena_free(arena);
    return err;
}

void tide__proposal_done(struct push_token *token, uint64_t index,
                         const struct tide_push_result *result)
{
    if (token == NULL)
        return; /* No caller waits: the item is replayed, or another process has proposed it. */
    TIDE_ASSERT(result->err != TIDE_OK || index > 0); /* Only what is in the log is acknowledged. */
    if (token->index != NULL)
        *token->index = index;
    finish(token, result);
    tide_mem_free(token);
}

/* Proposes an item by tide_raft_propose() or tide_raft_propose_more(). */
static void propose(struct tide_shard *shard, struct tide_buf *item,
                    const struct push_token *caller,
                    void (*how)(struct tide_raft_group *, struct tide_buf *, void *))
{
    struct push_token *token = tide_mem_alloc(sizeof(*token));

    if (token == NULL) {
        const struct tide_push_result result = {.err = TIDE_ERR_NO_MEMORY};

        tide_buf_deinit(item);
        finish(caller, &result);
        return;
    }
    *token = *caller;
    how(shard->group, item, token);
}

void tide__shard_propose(struct tide_shard *shard, struct tide_buf *item, tide_push_done done,
                         void *done_context, uint64_t *index)
{
    propose(shard, item, &(struct push_token){done, done_context, index, NULL}, tide_raft_propose);
}

void tide__shard_propose_background(struct tide_shard *shard, struct tide_buf *item,
                                    tide_push_done done, void *done_context)
{
    _Atomic uint32_t *pending = &shard->ingester->background_proposals;

    atomic_fetch_add(pending, 1);
    propose(shard, item, &(struct push_token){done, done_context, NULL, pending},
            tide_raft_propose);
}

void tide__shard_propose_more(struct tide_shard *shard, struct tide_buf *item, tide_push_done done,
                              void *done_context)
{
    propose(shard, item, &(struct push_token){done, done_context, NULL, NULL},
            tide_raft_propose_more);
}

struct waiting {
    pthread_mutex_t lock;
    pthread_cond_t wake;
    bool done;
    enum tide_err err;
};

static void waited(void *context, const struct tide_push_result *result)
{
    struct waiting *waiting = context;

    pthread_mutex_lock(&waiting->lock);
    waiting->err = result->err;
    waiting->done = true;
    pthread_cond_signal(&waiting->wake);
    pthread_mutex_unlock(&waiting->lock);
}

enum tide_err tide__shard_propose_wait(struct tide_shard *shard, struct tide_buf *item,
                                       uint64_t *index)
{
    struct waiting waiting = {.done = false};
    uint64_t at = 0;
    enum tide_err err = tide_buf_ok(item);

    if (err == TIDE_OK)
        err = tide__item_check(tide_buf_view(item));
    if (err != TIDE_OK) {
        tide_buf_deinit(item);
        return err;
    }
    pthread_mutex_init(&waiting.lock, NULL);
    pthread_cond_init(&waiting.wake, NULL);
    tide__shard_propose(shard, item, waited, &waiting, &at);
    pthread_mutex_lock(&waiting.lock);
    while (!waiting.done)
        pthread_cond_wait(&waiting.wake, &waiting.lock);
    pthread_mutex_unlock(&waiting.lock);
    pthread_cond_destroy(&waiting.wake);
    pthread_mutex_destroy(&waiting.lock);
    if (waiting.err == TIDE_OK && index != NULL)
        *index = at;
    return waiting.err;
}
