/* The running store that is backed up or restored into. tide_backup_store_new() implements the
 * interface on top of the shards; the command line implements it with HTTP requests to a process
 * that serves that implementation (docs/reference/api.md, "Backups"). */
#ifndef TIDE_BACKUP_STORE_H
#define TIDE_BACKUP_STORE_H

#include "tide/backup/timeline.h"
#include "tide/object/object.h"
#include "tide/shardrpc/client.h"
#include "tide/signal/block_ops.h"
#include "tide/signal/signal.h"

struct Backup__Backup;

/* Most bytes of a block that one read returns. */
#define TIDE_BACKUP_READ_BYTES_MAX ((size_t)16 << 20)
/* Limit for the metadata and exemplars in a backup. A manifest is read and written as a whole. */
#define TIDE_BACKUP_STATE_BYTES_MAX ((size_t)128 << 20)
#define TIDE_BACKUP_ALL_SHARDS UINT32_MAX

struct tide_backup_listing {
    struct tide_slice tenant; /* Empty: all tenants. */
    uint32_t shard;           /* Or TIDE_BACKUP_ALL_SHARDS. */
    bool flushes;             /* Flushes the heads into blocks first, which may take minutes. */
    /* The backup has begun so long ago. The flush awaits no later scrapes of HA replicas. */
    int64_t age_ms;
    /* Ends the listing with TIDE_ERR_CANCELED if it returns true. May be NULL. */
    bool (*is_canceled)(void *context);
    void *context;
};

/* The properties of a restored block that are not stored in its file. */
struct tide_backup_upload {
    enum tide_signal_id signal;
    /* The time range of a downsampled block. min_ms > max_ms if it is unknown. */
    int64_t min_ms, max_ms;
};

/* All functions describe their errors in diag. Threads: any. */
struct tide_backup_store {
    void *context;
    /* Appends an encoded backup.Backup with the blocks, the deletions, the settings and the
     * sharding. A listing of all shards has each key in one of them. */
    enum tide_err (*list)(void *context, const struct tide_backup_listing *listing,
                          struct tide_buf *out, struct tide_diag *diag);
    /* Appends 1 to TIDE_BACKUP_READ_BYTES_MAX bytes of a block. Errors: TIDE_ERR_NOT_FOUND;
     * TIDE_ERR_CORRUPT if the store cannot read it, so that retrying does not help. */
    enum tide_err (*read)(void *context, const char *name, uint64_t offset, struct tide_buf *out,
                          struct tide_diag *diag);
    /* Verifies a block and adds it to its shard. If that has been split since the block was
     * written, the shards that own its keys share it. Errors: TIDE_ERR_INVALID if it is corrupt or
     * was written for another store; TIDE_ERR_DISK_FULL if it would use the reserve of a disk. */
    enum tide_err (*add)(void *context, const struct tide_backup_upload *upload,
                         struct tide_slice block, struct tide_diag *diag);
    /* Appends an encoded backup.Backup with the retention of a tenant for each signal, and the
     * store's time in taken_ms. */
    enum tide_err (*retention)(void *context, struct tide_slice tenant, struct tide_buf *out,
                               struct tide_diag *diag);

    /* The rest needs more than the shards, so tide_backup_store_new() leaves it NULL. */

    /* Appends an encoded backup.Backup with the metadata and exemplars of a tenant, or with the
     * states of all rule groups if tenant is empty. */
    enum tide_err (*state)(void *context, struct tide_slice tenant, struct tide_buf *out,
                           struct tide_diag *diag);
    /* Does what tide_timeline_advance() does. */
    enum tide_err (*announce)(void *context, uint64_t previous, struct tide_timeline *out,
                              struct tide_diag *diag);
    /* Records that a complete backup of all tenants has just ended. */
    enum tide_err (*record_backup)(void *context, struct tide_diag *diag);
};

struct tide_backup_store_options {
    const struct tide_shard_client *client;
    struct tide_objects *objects;
    struct tide_signals signals;
    uint64_t identity_seed;
    uint64_t reserve_bytes; /* An added block leaves this much free on local disks. */
    const char *temp_dir;   /* Holds the file of the block that is being added. */
};

/* Everything in options is borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_backup_store_new(const struct tide_backup_store_options *options,
                      struct tide_backup_store **out);
void tide_backup_store_free(struct tide_backup_store *store); /* NULL is allowed. */

/* Gets the routing of a listing, and adds its splits to an empty table. Errors: TIDE_ERR_CORRUPT.
 */
TIDE_CHECK_RESULT enum tide_err tide_backup_routing_read(const struct Backup__Backup *listing,
                                                         struct tide_split_table *table,
                                                         struct tide_routing *out);

#endif
