/* The data directory of an ingester before it is opened: docs/format/store.md. */
#ifndef TIDE_INGESTER_DATA_DIR_H
#define TIDE_INGESTER_DATA_DIR_H

#include "tide/base/err.h"

#include <stdint.h>

struct tide_cluster_map;

/* What a cluster takes over from the directory of a standalone process. */
struct tide_standalone_dir {
    uint32_t shard_count; /* 0: the directory is new, or that of a member of a cluster. */
    uint32_t format_level;
    uint64_t identity_seed;
    uint64_t store_id;  /* 0: it has never used a block store. */
    uint64_t writer_id; /* See tide/manifest/writers.h. 0: it has none yet. */
    bool is_new;        /* No process has used it yet. */
    bool is_attached; /* It began on an existing object store, which has decided its shard count. */
    bool has_splits;  /* Some of the shards in that store had been split. */
};

/* Checks the directory as far as that does not depend on a node number. Call it before joining: a
 * node that has joined keeps its address in the cluster map, even if tide_ingester_open() then
 * fails. Changes nothing. The directory need not exist.
 *
 * Errors with diag: TIDE_ERR_NEWER, TIDE_ERR_CORRUPT, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_ingester_inspect_dir(const char *dir, struct tide_standalone_dir *out, struct tide_diag *diag);

/* Returns whether a folder is a part of the data directory, and so is lost with it. A symbolic link
 * or another file system in it is not. Paths that exist may be spelled in any way. */
bool tide_ingester_dir_contains(const char *dir, const char *folder);

/* Makes the directory of a standalone process that of the only node in a cluster's first map, with
 * the replicas that the map names. It cannot be undone. After a crash or an error, call it again
 * with the same map. Errors with diag: those of files and of the Raft log. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_convert_dir(const char *dir,
                                                          const struct tide_cluster_map *map,
                                                          struct tide_diag *diag);

#endif
