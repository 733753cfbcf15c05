/* Checks that a store belongs to this process or cluster, and that it is the same store as before.
 * The first user of a store puts an object there whose name contains its identity and a random
 * store ID, and remembers the store ID elsewhere. If there is an object of another installation,
 * the store must not be used: their manifests have the same names, and their series different
 * hashes. If the remembered store ID is missing, this is not the store that was used before, but
 * perhaps the empty folder where it should be mounted. A cluster's own store
 * (tide_objects_is_peerstore()) contains no such object. It always belongs to that cluster, and has
 * whichever store ID is remembered. */
#ifndef TIDE_OBJECT_CLAIM_H
#define TIDE_OBJECT_CLAIM_H

#include "tide/object/object.h"

/* The folder that a repository of backups has, and a store of blocks has not. No tenant's folder
 * has a file with such a name, because its blocks are in folders. */
#define TIDE_OBJECTS_BACKUPS "backups/"
/* The object that a repository of backups has in place of a claim. Those that only 0.1.0
 * and 0.2.0 have written to lack it. */
#define TIDE_OBJECTS_REPOSITORY TIDE_OBJECTS_BACKUPS "0-repository"

struct tide_objects_claim {
    uint64_t identity; /* Identity seed of the process or cluster that owns the store. */
    uint64_t store_id; /* The remembered store ID; 0 if the store has never been used. */
};

/* Returns whether a name is that of a claim, and only then sets *out. */
bool tide_objects_parse_claim(const char *name, struct tide_objects_claim *out);
/* Sets *holds to whether the store has the object TIDE_OBJECTS_REPOSITORY. Errors with diag: those
 * of the store. */
TIDE_CHECK_RESULT enum tide_err tide_objects_holds_backups(struct tide_objects *objects,
                                                           bool *holds, struct tide_diag *diag);
/* Returns TIDE_OK unless the store is a folder with nothing of any installation, as a mount point
 * is. Call it before concluding anything from an object that is missing. Errors with diag:
 * TIDE_ERR_IO, it is such a folder; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide_objects_check_mounted(struct tide_objects *objects,
                                                           struct tide_diag *diag);
/* Returns TIDE_OK if the store belongs to the installation of the claim and has the store ID. If
 * claim->store_id is 0, *store_id is set to the one found. A read-only store of backups belongs to
 * anybody, and has any store ID. Errors, with an explanation in diag: TIDE_ERR_EXISTS, the store
 * belongs to another installation, or holds backups; TIDE_ERR_NOT_FOUND, the store has no store ID,
 * or another one; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide_objects_check_claim(struct tide_objects *objects,
                                                         const struct tide_objects_claim *claim,
                                                         uint64_t *store_id,
                                                         struct tide_diag *diag);
/* Puts the claim into the store. temp_path is a file that may be written for this. Errors:
 * those of files and of the store. */
TIDE_CHECK_RESULT enum tide_err tide_objects_claim(struct tide_objects *objects,
                                                   const struct tide_objects_claim *claim,
                                                   const char *temp_path, struct tide_diag *diag);
/* Removes the claim from the store, if it is there. Errors: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide_objects_release(struct tide_objects *objects,
                                                     const struct tide_objects_claim *claim,
                                                     struct tide_diag *diag);

#endif
