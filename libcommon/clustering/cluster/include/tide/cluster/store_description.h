/* What a new installation takes from an existing object store (docs/design/history.md). */
#ifndef TIDE_CLUSTER_STORE_DESCRIPTION_H
#define TIDE_CLUSTER_STORE_DESCRIPTION_H

#include "tide/base/mem.h"
#include "tide/base/slice.h"
#include "tide/signal/routing.h"

/* What the manifests in a store say of the installation that has written them. */
struct tide_store_description {
    uint64_t identity_seed;
    uint64_t store_id;   /* See tide/object/claim.h. 0: it has none. */
    bool has_cold_store; /* It is blocks.store, although tiering.store is set. */
    uint32_t initial_count, shard_count;
    struct tide_split *splits;        /* Owned. One for each shard after the initial ones. */
    struct tide_buf cluster_settings; /* See tide/cluster/settings.h. Empty: it was no cluster. */
};

static inline void tide_store_description_deinit(struct tide_store_description *description)
{
    tide_mem_free(description->splits);
    tide_buf_deinit(&description->cluster_settings);
    description->splits = NULL;
}

#endif
