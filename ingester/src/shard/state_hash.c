/* The digest of a shard is a hash of its state. It covers all that readers and later items of the
 * Raft log can see, in an order that depends only on the log. So a replica that was restored from a
 * checkpoint has the same digest as one that has applied the whole log. */
#include "shard_private.h"

#include "tide/base/mem.h"

static enum tide_err add_head(const struct head *head, struct tide_buf *out)
{
    struct tide_hash128 hash;
    const enum tide_err err = head->signal->heads->digest(head->data, &hash);

    if (err != TIDE_OK)
        return err;
    tide_buf_byte(out, (uint8_t)head->signal->id);
    tide_buf_bytes(out, head->tenant);
    tide_buf_u32(out, head->ref_base);
    tide_buf_u64(out, hash.hi);
    tide_buf_u64(out, hash.lo);
    return TIDE_OK;
}

enum tide_err tide__digest(struct shard_state *state, struct tide_hash128 *out)
{
    struct head **heads = tide_mem_array(state->head_count, sizeof(struct head *));
    struct tide_buf bytes = {0};
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    if (heads == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE__EACH_HEAD (head, state)
        heads[count++] = head;
    tide__heads_sort(heads, count);
    /* Replicas may differ in deletion marks from format level 7, where each kept its own. */
    tide__state_write(state, 0, 0, TIDE_SLICE(""), &bytes);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = add_head(heads[i], &bytes);
    if (err == TIDE_OK)
        err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        *out = tide_hash128(tide_buf_view(&bytes), 0);
    tide_mem_free(heads);
    tide_buf_deinit(&bytes);
    return err;
}
