/* An upload is the set of new objects that one job writes and then publishes: a flush, a
 * compaction, or a restore. The names of its objects carry its random id.
 * The job announces this id in the Raft log of the shard before it writes anything, and names it
 * again in its publication. If no publication comes, the leader of the shard recognises the objects
 * by their names, and deletes them (docs/design/history.md).
 *
 * Threads: one at a time for each upload. */
#ifndef TIDE_MOVER_UPLOAD_H
#define TIDE_MOVER_UPLOAD_H

#include "tide/object/object.h"
#include "tide/signal/block_name.h"

struct tide_upload {
    uint64_t id;           /* Never 0, which stands for no upload in messages. */
    struct tide_buf names; /* Those that were given out. A NUL follows each. */
    uint32_t count;
};

/* Draws the id. Call tide_upload_deinit() also after an error. Errors with diag: TIDE_ERR_IO. */
TIDE_CHECK_RESULT enum tide_err tide_upload_init(struct tide_upload *upload,
                                                 struct tide_diag *diag);
void tide_upload_deinit(struct tide_upload *upload);

/* Makes a name from tide_block_name_new() one of the upload. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_upload_add(struct tide_upload *upload,
                                                struct tide_block_name *name);
/* Deletes the objects of an upload that has surely not been published, and never will be. This
 * frees their space at once. It gives up at the first error, and leaves the rest to the leader. */
void tide_upload_discard(const struct tide_upload *upload, struct tide_objects *store);

/* Returns the id that the upload of an object had, if it had one. For other objects the result is
 * 0 or a random number. Pure. */
uint64_t tide_upload_id_of(const char *name);

#endif
