/* Reads a block from the disk caches of other processes while its bucket does not respond. */
#ifndef TIDE_OBJECT_PEER_CACHES_PRIVATE_H
#define TIDE_OBJECT_PEER_CACHES_PRIVATE_H

#include "tide/object/backend.h"

/* Makes the blob of a block fall back on *cluster, which may become NULL between reads. Does
 * nothing if the blob is not remote, or there is no memory. */
void tide__peer_caches_wrap(struct tide_objects *_Atomic const *cluster, const char *name,
                            struct tide_blob *blob);

#endif
