/* A backup repository: a directory or a bucket. It holds blocks under the names that they had in
 * their store, and a manifest for each backup, which lists its blocks. Layout:
 * docs/format/backup.md. Threads: one at a time. */
#ifndef TIDE_BACKUP_REPOSITORY_H
#define TIDE_BACKUP_REPOSITORY_H

#include "tide/object/object.h"

struct Backup__Backup; /* A manifest: proto/backup.proto. */

struct tide_repository_object {
    const char *name;
    uint64_t bytes;
    int64_t modified_ms; /* By the clock of the object store. */
};

struct tide_repository {
    const char *url; /* Borrowed. */
    struct tide_objects *objects;
    char temp_path[4200]; /* A file that the caller may write. It is removed on close. */
    struct tide_arena *arena;
    struct tide_repository_object *list; /* Sorted by name, as of tide_repository_list(). */
    size_t count, capacity;
};

struct tide_repository_options {
    const char *url; /* A directory, or "s3://BUCKET/PREFIX". */
    bool path_style; /* See struct tide_objects_options. */
    bool writes;     /* Backups will be added. Otherwise the repository is not changed. */
};

/* Opens a repository and lists it. Call tide_repository_close() also after an error. Errors with
 * diag: TIDE_ERR_INVALID if it is the block store of a Tidemark; those of the object store. */
TIDE_CHECK_RESULT enum tide_err tide_repository_open(const struct tide_repository_options *options,
                                                     struct tide_repository *repository,
                                                     struct tide_diag *diag);
void tide_repository_close(struct tide_repository *repository);
/* Lists the objects again. Errors with diag: those of the object store. */
TIDE_CHECK_RESULT enum tide_err tide_repository_list(struct tide_repository *repository,
                                                     struct tide_diag *diag);
/* Returns an object of the list, or NULL. */
const struct tide_repository_object *tide_repository_find(const struct tide_repository *repository,
                                                          struct tide_slice name);

/* Returns whether an object is a manifest. The names of manifests sort by time. */
bool tide_is_manifest(const struct tide_repository_object *object);
/* Returns the part of a manifest's name that is shown to users: its time and a random number. */
const char *tide_manifest_title(const char *name);
/* Returns whether two backups are of the same installation, and of the same tenant or of all. */
bool tide_manifests_have_same_source(const struct Backup__Backup *a,
                                     const struct Backup__Backup *b);
/* Reads a manifest into arena. Errors with diag, which names the object: TIDE_ERR_CORRUPT;
 * TIDE_ERR_NEWER if a later version of Tidemark wrote it; those of the object store. */
TIDE_CHECK_RESULT enum tide_err tide_manifest_read(struct tide_repository *repository,
                                                   const char *name, struct tide_arena *arena,
                                                   struct Backup__Backup **out,
                                                   struct tide_diag *diag);
/* Writes a manifest, all of whose blocks must be in the repository, and gets its name. Errors with
 * diag: those of files and of the object store. */
TIDE_CHECK_RESULT enum tide_err tide_manifest_write(struct tide_repository *repository,
                                                    const struct Backup__Backup *manifest,
                                                    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1],
                                                    struct tide_diag *diag);

/* Deletes all but the newest `keep` backups of the same store and tenant as a manifest that was
 * just written under `name`, and then the blocks that no manifest lists. Calls `deleting` before it
 * deletes a manifest. Errors with diag: those of tide_manifest_read() and of the object store. */
TIDE_CHECK_RESULT enum tide_err tide_repository_prune(struct tide_repository *repository,
                                                      const struct Backup__Backup *manifest,
                                                      const char *name, uint32_t keep,
                                                      void (*deleting)(const char *title),
                                                      struct tide_diag *diag);

#endif
