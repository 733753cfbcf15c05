/* The documents in the shards (tide/signal/kv.h) for services of any process. */
#ifndef TIDE_MAINTENANCE_DOCUMENTS_H
#define TIDE_MAINTENANCE_DOCUMENTS_H

#include "tide/cluster/view.h"
#include "tide/ingester/ingester.h"
#include "tide/signal/kv.h"

/* The place of the documents and of all shards. Must outlive the value of tide_shard_client_kv().
 */
struct tide_shard_client {
    struct tide_ingester *ingester; /* NULL in a cluster, where view leads to them. */
    struct tide_cluster_view *view;
};
struct tide_kv tide_shard_client_kv(struct tide_shard_client *client);

#endif
