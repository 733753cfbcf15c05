/* Cuts a long deletion into steps. The applier of a shard works for all tenants, and applies other
 * items of the Raft log between them. */
#include "ingest_private.h"

#include "tide/base/knobs.h"

/* Cuts a deletion in memory into parts: adds the last key of each part but the last to ends
 * (uint32_t). */
static enum tide_err plan_parts(struct tide_head *head, const struct tide_tombstone *t,
                                struct tide_buf *ends)
{
    struct tide_series_set *set;
    uint64_t cost = 0;
    enum tide_err err = tide__delete_select(head, t, NULL, &set);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < set->count; i++) {
        const uint32_t key = set->ops->order_key(set, i);

        cost += tide__delete_cost(head, tide_head_set_ref(set, i), t);
        if (cost < tide_knobs.deletion_part_samples || i + 1 == set->count ||
            set->ops->order_key(set, i + 1) == key)
            continue;
        tide_buf_add(ends, &key, sizeof(key));
        cost = 0;
    }
    set->ops->free(set);
    return tide_buf_ok(ends);
}

enum tide_err tide__delete_plan(void *head, const struct tide_tombstone *t,
                                const struct tide_deletion_sink *sink)
{
    struct tenant *tenant = head;
    struct tide_deletion step = {.tombstone = t, .items = true};
    struct tide_buf ends = {0};
    enum tide_err err;

    if (tide_tombstone_has_regex(t))
        return tide__delete_matched(tenant, t, sink);
    err = plan_parts(tenant->head, t, &ends);
    if (err == TIDE_ERR_UNAVAILABLE) /* A flush is ending, after which few samples are left. */
        err = TIDE_OK;
    for (size_t at = 0; err == TIDE_OK && at < ends.len; at += sizeof(step.keys.last)) {
        memcpy(&step.keys.last, ends.ptr + at, sizeof(step.keys.last));
        err = sink->step(sink->context, &step);
        step.keys.first = step.keys.last + 1;
    }
    tide_buf_deinit(&ends);
    return err;
}
