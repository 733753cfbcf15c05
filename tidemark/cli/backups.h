/* A place with backups: a folder or a bucket. It has blocks under the names that they had in their
 * store, and an object for each backup, which lists its blocks. Layout: docs/format/backup.md. */
#ifndef TIDEMARK_BACKUPS_H
#define TIDEMARK_BACKUPS_H

#include "tide/object/object.h"
#include "tide/signal/catalog.h"

#include "backup.pb-c.h"

struct backup_object {
    const char *name;
    uint64_t bytes;
    int64_t modified_ms; /* By the clock of the store. */
};

/* Threads: one at a time. */
struct backup_place {
    const char *url; /* Borrowed. */
    struct tide_objects *objects;
    char temp_path[4200]; /* A file that the caller may write. It is removed in the end. */
    struct tide_arena *arena;
    struct backup_object *list; /* By rising name, as of the last backup_place_list(). */
    size_t count, capacity;
};

struct backup_place_options {
    const char *url; /* A folder, or "s3://BUCKET/PREFIX". */
    bool path_style; /* See struct tide_objects_options. */
    bool writes;     /* Backups will be added. Otherwise nothing in the place is changed. */
};
/* Opens a place and lists it. The caller calls backup_place_close() also after an error. Errors
 * with diag: TIDE_ERR_INVALID, a Tidemark uses it as its store of blocks; those of the store. */
TIDE_CHECK_RESULT enum tide_err backup_place_open(const struct backup_place_options *options,
                                                  struct backup_place *place,
                                                  struct tide_diag *diag);
void backup_place_close(struct backup_place *place);
/* Lists the objects again. Errors with diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err backup_place_list(struct backup_place *place,
                                                  struct tide_diag *diag);
/* Returns an object of the list, or NULL. */
const struct backup_object *backup_place_find(const struct backup_place *place,
                                              struct tide_slice name);

/* Returns whether an object describes a backup. Their names rise with the time of the backup. */
bool backup_is_one(const struct backup_object *object);
/* Returns the name of a backup for people: its time, and a random number. */
const char *backup_title(const char *name);
/* Reads a backup into arena. Errors with diag, which names the object: TIDE_ERR_CORRUPT;
 * TIDE_ERR_NEWER, a later version of Tidemark made it; those of the store. */
TIDE_CHECK_RESULT enum tide_err backup_read(struct backup_place *place, const char *name,
                                            struct tide_arena *arena, Backup__Backup **out,
                                            struct tide_diag *diag);
/* Writes a backup whose blocks are all there, and gets its name. Errors with diag: those of files
 * and of the store. */
TIDE_CHECK_RESULT enum tide_err backup_write(struct backup_place *place,
                                             const Backup__Backup *backup,
                                             char name[TIDE_OBJECT_NAME_BYTES_MAX + 1],
                                             struct tide_diag *diag);

/* Reads a whole block, and checks that it is the one of the entry. Takes over file. Errors with
 * diag, which names the block: TIDE_ERR_CORRUPT; those of the file. */
TIDE_CHECK_RESULT enum tide_err backup_check_block(const struct tide_blob *file,
                                                   const struct tide_block_entry *entry,
                                                   struct tide_diag *diag);

#endif
