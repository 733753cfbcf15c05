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

/* Returns whether a head is still to be listed for a request. */
static bool is_due(const void *context, const struct head *head)
{
    const Shard__Request *request = context;
    const struct tide_slice tenant = tide_proto_slice(request->tenant);

    return head->signal->backups != NULL &&
           (tenant.len == 0 || tide_slice_eq(head->tenant, tenant)) &&
           compare_to_cursor(head, request->cursor) >= 0;
}

struct listing {
    struct tide_shard *shard;
    struct tide_arena *arena;
    Shard__Response *response;
    size_t bytes; /* The pushes in the response have this size. */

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
    struct head_list list;
    enum tide_err err = tide__state_list_heads(state, is_due, request, &list);

    l->response->pushes = tide_arena_new_array(l->arena, tide_knobs.backup_state_response_pushes,
                                               sizeof(*l->response->pushes));
    if (l->response->pushes == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        qsort(list.heads, list.count, sizeof(struct head *), compare_heads);
    for (size_t i = 0; err == TIDE_OK && i < list.count && l->response->cursor == NULL; i++) {
        l->head = list.heads[i];
        l->position =
            compare_to_cursor(l->head, request->cursor) == 0 ? request->cursor->position : 0;
        err = list_head(l);
    }
    tide__head_list_deinit(&list);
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
