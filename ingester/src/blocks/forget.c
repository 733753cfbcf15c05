/* Gives up a lost block at the request of an operator. */
#include "blocks_private.h"

#include "tide/base/log.h"

/* Only the right store counts, and only its clear answer. The peer store gives that if every
 * ingester has responded. */
static enum tide_err check_lost(struct tide_ingester *ingester, const char *name,
                                struct tide_diag *diag)
{
    struct tide_diag why = {{0}};
    struct tide_blob blob;
    enum tide_err err;

    if (ingester->options.objects == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "there is no store for blocks (blocks.store)");
    err = tide__ownership_check(ingester, tide__tier_of(tide_slice_str(name)), &why);
    if (err == TIDE_OK) {
        err = tide_objects_get(ingester->options.objects, name, &blob, &why);
        if (err == TIDE_ERR_NOT_FOUND)
            return TIDE_OK;
    }
    if (err != TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_IO, "cannot tell whether %s is lost: %s", name,
                             why.text);
    tide_blob_close(&blob);
    return tide_diag_err(diag, TIDE_ERR_INVALID, "%s is not lost: the object store has it", name);
}

enum tide_err tide__block_forget(struct tide_ingester *ingester, uint32_t id, const char *name,
                                 struct tide_diag *diag)
{
    Store__Forget forget = STORE__FORGET__INIT;
    struct tide_buf item = {0};
    struct tide_shard *shard;
    enum tide_err err = check_lost(ingester, name, diag);

    if (err != TIDE_OK)
        return err;
    shard = tide__shard_use(ingester, id);
    if (shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    forget.name = tide_proto_bytes(tide_slice_str(name));
    tide__item_write(TIDE__ITEM_FORGET, &forget, &item);
    err = tide__shard_propose_wait(shard, &item, NULL);
    tide__shard_release(shard);
    if (err == TIDE_ERR_NOT_FOUND)
        return tide_diag_err(diag, err, "shard %u has no block %s", id, name);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester", "forgot a lost block on request; its data is gone",
                 "shard=%u block=%s", id, name);
    return err;
}
