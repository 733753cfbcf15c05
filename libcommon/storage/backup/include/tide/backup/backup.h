/* Copies the blocks of a running store into a repository, and back into any store. */
#ifndef TIDE_BACKUP_BACKUP_H
#define TIDE_BACKUP_BACKUP_H

#include "tide/backup/repository.h"
#include "tide/backup/store.h"

/* The part of a backup that is restored. */
struct tide_backup_selection {
    int64_t start_ms, end_ms; /* Both inclusive. INT64_MIN and INT64_MAX: no limit. */
    /* Series and log streams must satisfy all of these. If there are any, no span is selected. */
    const struct tide_matcher *matchers;
    size_t matcher_count;
};

/* The usual value of tide_backup_options.verify_bytes_min. Reading this much takes about a second.
 */
#define TIDE_BACKUP_VERIFY_BYTES ((uint64_t)64 << 20)

/* Everything is borrowed during a call. */
struct tide_backup_options {
    struct tide_repository *repository;
    const struct tide_backup_store *store;
    struct tide_signals signals;
    struct tide_slice tenant; /* Only the data of this tenant. Empty: all tenants. */
    /* A backup verifies a thirtieth of the copies that it shares with earlier ones, or this many
     * bytes if that is more. UINT64_MAX: all. */
    uint64_t verify_bytes_min;
    /* For a backup: the copies leave this much free on local disks, and are read at this rate at
     * most. 0: no limit. */
    uint64_t reserve_bytes, bytes_per_s;
    struct tide_backup_keep keep; /* For tide_backup_run(): see tide_repository_prune(). */
    /* The backup records its weeks and months of `keep`, and no other one deletes what they keep.
     */
    bool is_scheduled;
    const _Atomic bool *stop; /* Set it to end a call with TIDE_ERR_CANCELED. May be NULL. */
    const struct tide_backup_selection *selection; /* For a restore. NULL: everything. */

    /* The callbacks may be NULL. They are never called by two threads at once. */
    void *context;
    /* Reports that `done` of `count` blocks have been processed. */
    void (*progress)(void *context, size_t done, size_t count);
    /* Reports a block that is missing or corrupt. `why` may name the block, too. */
    void (*bad_block)(void *context, struct tide_slice name, const char *why);
    /* For a backup: reports a damaged copy in the repository, before it is copied again. */
    void (*bad_copy)(void *context, const char *why);
    /* For a backup: reports an old one, before it is deleted. */
    void (*deleting)(void *context, const char *title);
    /* Reports what the operator should know, such as what the check of the retention has found. */
    void (*notice)(void *context, const char *text);
};

struct tide_backup_result {
    /* Lists the blocks that are in the repository, sorted by tenant. The caller may add to it, and
     * completes the backup with tide_backup_write(). */
    struct Backup__Backup *manifest;
    uint64_t copied, copied_bytes; /* Blocks that the repository did not have yet. */
    uint64_t skipped;              /* Blocks that are missing or corrupt in the store. */
    uint64_t verified;             /* Copies of earlier backups that were read and checked. */
    uint64_t repaired;             /* Damaged copies that were replaced. They count as copied. */
    /* Set by tide_backup_run(): the backup exists, and has this title. */
    bool is_written;
    struct tide_backup_title title;
};

/* Makes a backup: copies the blocks, adds the state of rules and the metadata, and writes the
 * manifests. Unless blocks were skipped, it then tells the store, and prunes. *out is set also
 * after an error, which is one of pruning if is_written is set. Errors with diag: those of
 * tide_backup_copy(), tide_backup_write() and tide_repository_prune(). */
TIDE_CHECK_RESULT enum tide_err tide_backup_run(const struct tide_backup_options *options,
                                                struct tide_arena *arena,
                                                struct tide_backup_result *out,
                                                struct tide_diag *diag);

/* Flushes all shards, claims the repository, and copies the blocks that the repository lacks. All
 * data that was acknowledged before the call is in them. Each new copy is read back. A part of the
 * older copies is verified, and those that are damaged are replaced. The manifest is in arena,
 * which is reset. Errors with diag: those of the store and of the repository. */
TIDE_CHECK_RESULT enum tide_err tide_backup_copy(const struct tide_backup_options *options,
                                                 struct tide_arena *arena,
                                                 struct tide_backup_result *out,
                                                 struct tide_diag *diag);

/* Returns whether a block may have data of the tenant and the selection of the options. */
bool tide_backup_selects(const struct tide_backup_options *options,
                         const struct Store__BlockEntry *block);

/* Reads and verifies the selected blocks of a backup, and counts them and those that are missing or
 * corrupt. It does not use the store. Errors with diag: TIDE_ERR_CORRUPT for an invalid manifest;
 * TIDE_ERR_NO_MEMORY; those of the network. */
TIDE_CHECK_RESULT enum tide_err tide_backup_verify(const struct tide_backup_options *options,
                                                   const struct Backup__Backup *manifest,
                                                   size_t *count, size_t *bad,
                                                   struct tide_diag *diag);

/* The store that gets a restore, and what the operator accepts. */
struct tide_backup_target {
    const struct Backup__Backup *listing; /* What it has before the restore. */
    const struct tide_sharding *sharding;
    struct tide_slice as;    /* The tenant that gets the data. Empty: the same tenant. */
    bool skips_expired;      /* Data may be left out because its retention is shorter. */
    bool ignores_size_limit; /* Its size limit may delete data. */
};

/* Checks that the retention of the store would neither drop the selected data nor delete other data
 * to make room for it. Removes the blocks from the manifest that are not selected or have expired,
 * and reorders the others. The store is not changed. Errors with diag: TIDE_ERR_LIMIT after a
 * notice for each objection; TIDE_ERR_TOO_OLD if all has expired; those of tide_backup_restore().
 */
TIDE_CHECK_RESULT enum tide_err
tide_backup_check_retention(const struct tide_backup_options *options,
                            const struct tide_backup_target *target,
                            struct Backup__Backup *manifest, struct tide_diag *diag);

/* Rewrites the selected data of a backup for the sharding of the store, without deleted data, and
 * adds it, the newest first. The store keeps what it has. Blocks that are missing or corrupt are
 * reported to bad_block and left out, which is no error.
 * as     The tenant that gets the data. Empty: the same tenant.
 * items  Set to the number of items of each signal that were added, also after an error.
 * Errors with diag: those of the repository, of files and of the store. */
TIDE_CHECK_RESULT enum tide_err
tide_backup_restore(const struct tide_backup_options *options,
                    const struct Backup__Backup *manifest, const struct tide_sharding *sharding,
                    struct tide_slice as, uint64_t items[TIDE_SIGNALS], struct tide_diag *diag);

#endif
