/* Checks that a push is well formed and belongs to its shard, and summarizes it. */
#include "service_state_private.h"

#include "tide/tenant/tenant.h"

enum tide_err tide__write_check(const struct tide_ingester *ingester, struct write *write,
                                struct tide_diag *diag)
{
    const struct tide_slice push = tide_buf_view(&write->bytes);
    const struct tide_routing routing = tide_ingester_routing(ingester);
    enum tide_err err;

    if (write->is_checked)
        return TIDE_OK;
    if (push.len > 0 && push.ptr[0] >= TIDE__ITEM_FIRST)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "only the leader itself writes items of kind 0x%02x", push.ptr[0]);
    if (write->signal == NULL)
        return tide_diag_err(diag, TIDE_ERR_NEWER,
                             "the push is of a signal that this process does not store");
    err = write->signal->pushes->check(ingester->contexts[write->signal->id], push, &write->summary,
                                       diag);
    if (err != TIDE_OK)
        return err;
    if (tide_tenant_check("push", write->summary.tenant, diag) != TIDE_OK)
        return TIDE_ERR_CORRUPT;
    /* Whether the shard still owns the keys is decided when the push is applied. */
    if (write->shard < routing.shard_count &&
        !tide_keys_contain(tide_routing_range(&routing, write->shard).keys, write->summary.keys))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the push has a series of another shard");
    write->is_checked = true;
    return TIDE_OK;
}
