/* Sends a backup to a Tidemark, which may have other shards. */
#ifndef TIDEMARK_RESTORE_H
#define TIDEMARK_RESTORE_H

#include "backups.h"
#include "http_client.h"

#include <pthread.h>

struct restore {
    const char *tenant; /* The tenant whose data is restored; NULL: all tenants. */
    const char *as;     /* The tenant that gets it; NULL: the same. */

    struct backup_place place;
    struct tide_arena *arena; /* Holds the backup. */
    Backup__Backup *backup;
    struct tide_block_entry *blocks; /* To be restored. */
    size_t block_count;
    struct tide_tombstone *tombstones;
    size_t tombstone_count;

    /* The store that gets them. */
    const Backup__Backup *store; /* What it had before. */
    uint64_t identity_seed;
    uint32_t shard_count;

    pthread_mutex_t lock; /* Guards the next four, while blocks are sent. */
    size_t blocks_taken;
    enum tide_err err;
    struct tide_diag diag;
    int64_t printed_ms;

    uint64_t samples; /* Sent. */
};

/* Sends all blocks. Errors with diag: those of the backup, of files and of the server. */
TIDE_CHECK_RESULT enum tide_err restore_blocks(struct restore *restore,
                                               const struct http_client_options *client,
                                               struct tide_diag *diag);

/* Sends metadata, exemplars and the states of rules. Errors with diag: TIDE_ERR_CORRUPT; those of
 * the server. */
TIDE_CHECK_RESULT enum tide_err restore_state(const struct restore *restore,
                                              const struct http_client_options *options,
                                              struct tide_diag *diag);

/* Prints how far a long step is, but not too often. */
void restore_tell(struct restore *restore, const char *what, size_t done);

#endif
