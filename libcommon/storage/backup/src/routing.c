/* The routing of a store in a listing. */
#include "routing_private.h"

#include "tide/proto/proto.h"

#include "backup.pb-c.h"

void tide__backup_routing_write(struct tide_routing routing, struct tide_buf *out)
{
    Backup__Split split = BACKUP__SPLIT__INIT, *splits = &split;
    Backup__Backup message = BACKUP__BACKUP__INIT;

    message.initial_shards = routing.initial_count;
    tide_proto_write(&message, out);
    message.initial_shards = 0;
    message.n_splits = 1;
    message.splits = &splits;
    for (uint32_t i = routing.initial_count; i < routing.shard_count; i++) {
        split.parent = tide_routing_split(&routing, i).parent;
        split.position = tide_routing_split(&routing, i).position;
        tide_proto_write(&message, out);
    }
}

enum tide_err tide_backup_routing_read(const Backup__Backup *listing,
                                       struct tide_split_table *table, struct tide_routing *out)
{
    const uint32_t initial_count =
        listing->initial_shards > 0 ? listing->initial_shards : listing->shards;

    if (initial_count == 0 || initial_count > TIDE_SHARDS_MAX ||
        listing->n_splits > TIDE_SHARDS_MAX - initial_count)
        return TIDE_ERR_CORRUPT;
    *out = (struct tide_routing){table, initial_count, initial_count};
    for (size_t i = 0; i < listing->n_splits; i++) {
        const struct tide_split split = {listing->splits[i]->parent, listing->splits[i]->position};
        struct tide_shard_range range;

        if (split.parent >= out->shard_count)
            return TIDE_ERR_CORRUPT;
        range = tide_routing_range(out, split.parent);
        if (split.position <= range.first || split.position > range.last)
            return TIDE_ERR_CORRUPT;
        tide_split_table_add(table, out->shard_count++, split);
    }
    return TIDE_OK;
}
