/* A backup repository: a directory or a bucket. It is a store like that of a running Tidemark, with
 * blocks and manifests, in which each backup is one snapshot of each shard. Layout:
 * docs/format/backup.md. Threads: one at a time. */
#ifndef TIDE_BACKUP_REPOSITORY_H
#define TIDE_BACKUP_REPOSITORY_H

#include "tide/backup/keep.h"
#include "tide/backup/timeline.h"
#include "tide/manifest/manifest.h"

struct Backup__Backup; /* All that one backup has, in memory: proto/backup.proto. */

struct tide_repository_object {
    const char *name;
    uint64_t bytes;
    int64_t modified_ms; /* By the clock of the object store. */
};

/* A complete backup in a repository. */
struct tide_backup_entry {
    const struct tide_repository_object *object; /* The one that was written last. */
    /* The id of its manifests. For a backup of 0.1.0 or 0.2.0, the number is its time. */
    struct tide_manifest_id id;
    bool is_legacy; /* It is of 0.1.0 or 0.2.0, and `object` is all that describes it. */
};

struct tide_repository {
    const char *url; /* Borrowed. */
    struct tide_objects *objects;
    char temp_path[4200]; /* A file that the caller may write. It is removed on close. */
    char lock_name[48];   /* The object that tells others of this running backup, or "". */

    /* The rest is as of tide_repository_list(). */
    struct tide_arena *arena;
    struct tide_repository_object *list; /* Sorted by name. */
    size_t count, capacity;
    struct tide_backup_entry *backups; /* The oldest first. */
    size_t backup_count;
};

struct tide_repository_options {
    struct tide_objects_options store;
    /* A folder for temporary files that no other process uses. NULL: $TMPDIR or /tmp. */
    const char *temp_dir;
};

/* Opens a repository, without reading or changing it. Call tide_repository_close() also after an
 * error. Errors with diag: those of tide_objects_open(). */
TIDE_CHECK_RESULT enum tide_err tide_repository_open(const struct tide_repository_options *options,
                                                     struct tide_repository *repository,
                                                     struct tide_diag *diag);
void tide_repository_close(struct tide_repository *repository);
/* Lists the objects and the backups. Errors with diag: TIDE_ERR_INVALID if it is the block store of
 * a Tidemark; those of the object store. */
TIDE_CHECK_RESULT enum tide_err tide_repository_list(struct tide_repository *repository,
                                                     struct tide_diag *diag);
/* Lists the repository, and marks it as one that holds backups. This must come before any other
 * write. Until tide_backup_write() or close, but at most for a day, no prune that begins later
 * deletes a block. Errors with diag: those of tide_repository_list(); TIDE_ERR_INVALID also if it
 * has blocks that no backup has put there; those of files. */
TIDE_CHECK_RESULT enum tide_err tide_repository_claim(struct tide_repository *repository,
                                                      struct tide_diag *diag);
/* Returns an object of the list, or NULL. */
const struct tide_repository_object *tide_repository_find(const struct tide_repository *repository,
                                                          struct tide_slice name);

/* The name of a backup for users: its time and a random number. NUL-terminated. */
struct tide_backup_title {
    char text[64];
};
/* Returns the title of a backup that has been read. */
struct tide_backup_title tide_backup_title(const struct tide_backup_entry *entry,
                                           const struct Backup__Backup *backup);
/* Returns the number by which users know the installation that a backup or a listing is of. It
 * changes whenever that may have lost data: by an attach, a recovery or a rollback. */
uint64_t tide_backup_installation(const struct Backup__Backup *backup);
/* Returns whether two backups are of the same installation, and of the same tenant or of all. */
bool tide_backups_have_same_source(const struct Backup__Backup *a, const struct Backup__Backup *b);

/* Reads a backup into arena. Its blocks have the names of their objects. Shards whose manifest is
 * missing or corrupt are left out, and listed in damaged_shards. Errors with diag, which names the
 * entry's object: TIDE_ERR_CORRUPT, that one is damaged; TIDE_ERR_NEWER, a later version of
 * Tidemark wrote it; those of the object store. */
TIDE_CHECK_RESULT enum tide_err
tide_backup_read(struct tide_repository *repository, const struct tide_backup_entry *entry,
                 struct tide_arena *arena, struct Backup__Backup **out, struct tide_diag *diag);
/* Writes the manifests of a backup, which becomes the newest one whatever the clock says, and gets
 * their id. Errors with diag: TIDE_ERR_CONFLICT, the repository lacks one of its blocks;
 * TIDE_ERR_CORRUPT, the backup is inconsistent; those of files and of the object store. */
TIDE_CHECK_RESULT enum tide_err tide_backup_write(struct tide_repository *repository,
                                                  const struct Backup__Backup *backup,
                                                  struct tide_manifest_id *id,
                                                  struct tide_diag *diag);

struct tide_prune_options {
    const struct Backup__Backup *backup; /* It was just written, and has this id. */
    struct tide_manifest_id id;
    const struct tide_timeline *timeline; /* Backups that it does not have are left alone. */
    struct tide_backup_keep keep;         /* keep.last is at least 1. */
    void *context;
    void (*deleting)(void *context, const char *title); /* Called before. May be NULL. */
};
/* Deletes the backups of the same installation and tenant as the new one that `keep` does not want,
 * and then the old objects that no backup needs. Errors with diag: TIDE_ERR_CORRUPT, a backup that
 * stays is damaged, so no block was deleted; those of tide_backup_read(). */
TIDE_CHECK_RESULT enum tide_err tide_repository_prune(struct tide_repository *repository,
                                                      const struct tide_prune_options *options,
                                                      struct tide_diag *diag);

#endif
