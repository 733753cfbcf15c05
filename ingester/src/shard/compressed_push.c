/* Logs the labels of a series once. The leader has the signal compress a push against the tenant's
 * head, and each replica has it decompressed against the same head before it is applied.
 *
 * The head may lose a series in between, by a flush, a deletion or a split. Then all replicas skip
 * the item, and the push must be proposed again. In a cluster the push client does so, because it
 * keeps each push for retries anyway. A single process has no such client, so the proposal keeps
 * the push, for which its sender has reserved memory.
 *
 *     item := TIDE__ITEM_COMPRESSED kind bytes(compressed) padding
 *
 * The kind of the push stays readable, so that an older replica stops before one it does not know.
 */
#include "shard_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/mem.h"

/* The Raft layer bounds its queues and the work of a turn by the size of items. So an item is
 * padded to this part of its push. */
#define RATIO_MAX 256u
#define RETRY_MS 10

/* A compressed push on its way through the Raft log. */
struct proposal {
    struct tide_shard *shard; /* It outlives the proposals of its group. */
    struct tide_buf original; /* Empty in a cluster. */
    tide_push_done done;
    void *done_context;
};

/* Returns whether `out` has the item with the compressed form of a push. */
static bool compress(struct tide_shard *shard, struct tide_slice push, struct tide_buf *out)
{
    const struct tide_signal *signal = tide__push_signal(shard->ingester, push);
    struct shard_state *state;
    struct head *head;
    struct tide_slice tenant;
    struct tide_buf compressed = {0};
    bool has_series;
    enum tide_err err;

    if (signal == NULL || signal->references == NULL ||
        !signal->pushes->peek(push, &tenant, &has_series) || !has_series ||
        !tide__shard_proposes(shard))
        return false;
    state = tide__shard_state(shard);
    head = tide__state_head_use(state, signal->id, tenant);
    err = signal->references->compress(head == NULL ? NULL : head->data, push, &compressed);
    tide__state_head_unref(head);
    tide__state_unref(state);
    if (err == TIDE_OK) {
        tide_buf_byte(out, TIDE__ITEM_COMPRESSED);
        tide_buf_byte(out, push.ptr[0]);
        tide_buf_bytes(out, tide_buf_view(&compressed));
        while (!out->failed && out->len < push.len / RATIO_MAX)
            tide_buf_byte(out, 0);
    }
    tide_buf_deinit(&compressed);
    return err == TIDE_OK && !out->failed && out->len < push.len;
}

static void applied(void *context, const struct tide_push_result *result)
{
    struct proposal *proposal = context;

    if (result->err != TIDE_ERR_NOT_FOUND) {
        proposal->done(proposal->done_context, result);
    } else if (proposal->original.len == 0) {
        TIDE_CODE_PROBE("references: a compressed push goes back to its sender");
        proposal->done(proposal->done_context,
                       &(struct tide_push_result){.err = TIDE_ERR_UNAVAILABLE});
    } else {
        tide__shard_propose(proposal->shard, &proposal->original, proposal->done,
                            proposal->done_context, NULL);
    }
    tide_buf_deinit(&proposal->original);
    tide_mem_free(proposal);
}

void tide__shard_propose_push(struct tide_shard *shard, struct tide_buf *item, tide_push_done done,
                              void *done_context)
{
    struct tide_buf compressed = {0};
    struct proposal *proposal = compress(shard, tide_buf_view(item), &compressed)
                                    ? tide_mem_alloc(sizeof(*proposal))
                                    : NULL;

    if (proposal == NULL) {
        tide_buf_deinit(&compressed);
        tide__shard_propose_more(shard, item, done, done_context);
        return;
    }
    *proposal = (struct proposal){shard, *item, done, done_context};
    *item = (struct tide_buf){0};
    if (shard->ingester->replicas != NULL)
        tide_buf_deinit(&proposal->original);
    tide__shard_propose_more(shard, &compressed, applied, proposal);
}

enum tide_err tide__push_decompress(struct tide_shard *shard, struct tide_slice item,
                                    struct tide_buf *out)
{
    struct tide_reader r = tide_reader((struct tide_slice){item.ptr + 1, item.len - 1});
    const struct tide_signal *signal = tide__push_signal(shard->ingester, tide_get_slice(&r, 1));
    const struct tide_slice compressed = tide_get_bytes(&r);
    struct tide_slice tenant;
    struct head *head;
    bool has_series;

    if (r.failed || signal == NULL || signal->references == NULL ||
        !signal->pushes->peek(compressed, &tenant, &has_series))
        return TIDE_ERR_CORRUPT;
    head = tide__state_head_find(shard->state, signal->id, tenant);
    for (;;) {
        const enum tide_err err =
            signal->references->decompress(shard->ingester->contexts[signal->id],
                                           head == NULL ? NULL : head->data, compressed, out);

        if (err != TIDE_ERR_NO_MEMORY)
            return err;
        /* The applier's own allocations wait for memory, but those of a library do not. */
        tide_buf_deinit(out);
        tide_clock_sleep_ms(RETRY_MS);
    }
}
