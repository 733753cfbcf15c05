/* Tells a reader (blocks.read_only) from an installation that may write to its stores. */
#include "shard_private.h"

#include "tide/object/migration.h"

bool tide__stores_are_read_only(const struct tide_ingester *ingester)
{
    struct tide_objects *objects = ingester->options.objects;
    struct tide_objects *store = NULL;

    if (objects != NULL && tide_objects_is_configured(objects))
        store = tide_objects_current(objects);
    return store != NULL && tide_objects_is_read_only(store);
}
