/* Lists the state of series in the heads of a shard, for a backup. Only the applier may read it, so
 * it is read in small steps, between which writes go on. */
#include "shard_requests_private.h"

#include "tide/base/knobs.h"
#include "tide/proto/proto.h"

#include "shard.pb-c.h"

#include <stdlib.h>

/* A response ends when it has this many bytes. */
#define RESPONSE_BYTES ((size_t)2 << 20)

static int compare_to(const struct head *head, uint32_t signal, struct tide_slice tenant)
{
    if (head->signal->id != signal)
        return head->signal->id < signal ? -1 : 1;
    return tide_slice_cmp(head->tenant, tenant);
}

static int compare_heads(const void *a, const void *b)
{
    const struct head *other = *(struct head *const *)b;

    return compare_to(*(struct head *const *)a, other->signal->id, other->tenant);
}

static int compare_to_cursor(const struct head *head, const Shard__Cursor *cursor)
{
    return cursor == NULL ? 1 : compare_to(head, cursor->signal, tide_proto_slice(cursor->tenant));
}

/* Returns the sorted heads that are still to be listed, each with a reference, or NULL if there is
 * no memory. */
static struct head **use_heads(struct shard_state *state, const Shard__Request *request,
                               struct tide_arena *arena, size_t *count)
{
    const struct tide_slice tenant = tide_proto_slice(request->tenant);
    struct head **heads;

    pthread_rwlock_rdlock(&state->lock);
    heads = tide_arena_new_array(arena, state->head_count + 1, sizeof(struct head *));
    if (heads == NULL) {
        pthread_rwlock_unlock(&state->lock);
        return NULL;
    }
    TIDE__EACH_HEAD (head, state)
        if (head->signal->backups != NULL &&
            (tenant.len == 0 || tide_slice_eq(head->tenant, tenant)) &&
            compare_to_cursor(head, request->cursor) >= 0)
            heads[(*count)++] = tide__state_head_ref(head);
    pthread_rwlock_unlock(&state->lock);
    qsort(heads, *count, sizeof(struct head *), compare_heads);
    return heads;
}

struct listing {
    struct tide_shard *shard;
    struct tide_arena *arena;
    Shard__Response *response;
    size_t bytes; /* Of its pushes. */

    /* The current step. */
    const struct head *head;
    uint32_t position;
    struct tide_buf push;
    enum tide_err err;
};

/* On the applier. */
static void read_step(void *context, uint64_t applied)
{
    struct listing *l = context;

    (void)applied;
    tide_buf_reset(&l->push);
    l->err = l->head->signal->backups->series_states(l->head->data, &l->position, &l->push);
}

static enum tide_err add_cursor(const struct listing *l)
{
    Shard__Cursor *cursor = tide_arena_alloc(l->arena, sizeof(*cursor));
    const struct tide_slice tenant = tide_arena_copy(l->arena, l->head->tenant);

    if (cursor == NULL || tenant.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    shard__cursor__init(cursor);
    cursor->signal = l->head->signal->id;
    cursor->tenant = tide_proto_bytes(tenant);
    cursor->position = l->position;
    l->response->cursor = cursor;
    return TIDE_OK;
}

/* Adds the pushes of a head, or a cursor once the response is full. */
static enum tide_err list_head(struct listing *l)
{
    while (l->bytes < RESPONSE_BYTES &&
           l->response->n_pushes < tide_knobs.backup_state_response_pushes) {
        const enum tide_err err = tide_raft_group_call(l->shard->group, read_step, l);
        struct tide_slice push;

        if (err != TIDE_OK)
            return err;
        if (l->err != TIDE_OK)
            return l->err == TIDE_END ? TIDE_OK : l->err;
        if (l->push.len == 0)
            continue;
        push = tide_arena_copy(l->arena, tide_buf_view(&l->push));
        if (push.ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
        l->response->pushes[l->response->n_pushes++] = tide_proto_bytes(push);
        l->bytes += push.len;
    }
    return add_cursor(l);
}

static enum tide_err list_heads(struct listing *l, const Shard__Request *request)
{
    struct shard_state *state = tide__shard_state(l->shard);
    size_t count = 0;
    struct head **heads = use_heads(state, request, l->arena, &count);
    enum tide_err err;

    l->response->pushes = tide_arena_new_array(l->arena, tide_knobs.backup_state_response_pushes,
                                               sizeof(*l->response->pushes));
    err = heads == NULL || l->response->pushes == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    for (size_t i = 0; err == TIDE_OK && i < count && l->response->cursor == NULL; i++) {
        l->head = heads[i];
        l->position =
            compare_to_cursor(heads[i], request->cursor) == 0 ? request->cursor->position : 0;
        err = list_head(l);
    }
    for (size_t i = 0; heads != NULL && i < count; i++)
        tide__state_head_unref(heads[i]);
    tide__state_unref(state);
    return err;
}

enum tide_err tide__handle_series_states(struct request_call *call)
{
    struct listing listing = {.shard = tide__shard_use(call->ingester, call->request->shard),
                              .arena = call->arena,
                              .response = call->response};
    enum tide_err err = TIDE_ERR_NOT_LEADER;

    if (listing.shard == NULL)
        return err;
    if (tide__shard_proposes(listing.shard))
        err = list_heads(&listing, call->request);
    tide_buf_deinit(&listing.push);
    tide__shard_release(listing.shard);
    return err;
}
