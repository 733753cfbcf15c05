/* Gives up a lost block at the request of an operator. */
#include "blocks_state_private.h"

#include "tide/base/format.h"
#include "tide/base/log.h"

/* The change of a mark is tried so often, because flushes and compactions change the catalog. */
#define TRIES 10u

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
    err = tide__ownership_check(ingester, &why);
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

/* A restorable block counts, too: repair and a migration would wait for it until its delay is over.
 * Replicas may differ in their marks, so the item Forget cannot do that. */
static enum tide_err forget(struct tide_ingester *ingester, uint32_t shard, struct tide_slice name)
{
    Store__Forget item = STORE__FORGET__INIT;
    enum tide_err err = TIDE_ERR_CONFLICT;

    for (unsigned i = 0; err == TIDE_ERR_CONFLICT && i < TRIES; i++)
        err = tide__gc_finalize_block(ingester, shard, name);
    if (err != TIDE_ERR_NOT_FOUND)
        return err;
    item.name = tide_proto_bytes(name);
    item.begins_incarnation = tide_format() >= TIDE_FORMAT_0_5;
    return tide__history_propose(ingester, shard, TIDE__ITEM_FORGET, &item);
}

enum tide_err tide__block_forget(struct tide_ingester *ingester, uint32_t id, const char *name,
                                 struct tide_diag *diag)
{
    enum tide_err err = check_lost(ingester, name, diag);

    if (err != TIDE_OK)
        return err;
    err = forget(ingester, id, tide_slice_str(name));
    if (err == TIDE_ERR_NOT_FOUND)
        return tide_diag_err(diag, err, "shard %u has no block %s", id, name);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester", "forgot a lost block on request; its data is gone",
                 "shard=%u block=%s", id, name);
    return err;
}
