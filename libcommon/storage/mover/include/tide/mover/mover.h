/* The mover copies blocks: it downloads one into a temporary file, verifies it, puts it into the
 * destination, and reads it back. It needs a few MiB of memory for a block of any size.
 *
 * Threads: one at a time for each mover. Any thread may set *stop. */
#ifndef TIDE_MOVER_MOVER_H
#define TIDE_MOVER_MOVER_H

#include "tide/object/object.h"
#include "tide/signal/signal.h"

/* The caller sets the first group of fields, and zeroes the rest. It may change them between calls.
 * All pointers are borrowed. There is nothing to free. */
struct tide_mover {
    const struct tide_signals *signals; /* They verify the blocks. */
    /* The file that holds a block during a copy. The same name with ".tmp" is used, too. Both are
     * gone when a call returns. Only tide_mover_copy() needs it. */
    const char *temp_path;
    uint64_t bytes_per_s; /* Limits the rate at which originals are read. 0: no limit. */
    /* A copy must leave this much free on the disk of temp_path, and on that of a destination that
     * is a folder (tide_objects_folder()). 0: it may fill the disks. */
    uint64_t reserve_bytes;
    const _Atomic bool *stop; /* Set it to end a call with TIDE_ERR_CANCELED. May be NULL. */
    /* A copy calls this with `context` once the original has proved intact, and before it touches
     * the destination. An error ends the copy. May be NULL. */
    enum tide_err (*before_store)(void *context, struct tide_diag *diag);
    void *context;

    int64_t ready_ns;  /* When the rate allows the next read, by tide_clock_mono_ns(). */
    int64_t retry_ms;  /* The end of the pause after a failure, by tide_clock_mono_ms(). */
    uint32_t failures; /* Consecutive ones, as told to tide_mover_note_result(). */
};

/* Where a block comes from. Exactly one of the two functions is set. Both return
 * TIDE_ERR_NOT_FOUND if the source lacks the block. */
struct tide_block_source {
    void *context;
    /* Opens the block. The mover reads it from the start to the end, and closes it. */
    enum tide_err (*open)(void *context, const char *name, struct tide_blob *out,
                          struct tide_diag *diag);
    /* Writes the whole block to `path`. This is for a transport that limits its own rate, and
     * resumes its own transfers. */
    enum tide_err (*fetch)(void *context, const char *name, const char *path,
                           struct tide_diag *diag);
};
/* Returns the source that reads from a store, which it borrows. */
struct tide_block_source tide_block_source_of(struct tide_objects *store);

/* Copies the block that the source has under block->name, and stores it as new_name. That replaces
 * an object of this name. On TIDE_OK the copy is intact and durable. After an error it may exist or
 * not, but one that was seen to differ has been removed if possible.
 *
 * Errors, with diag:
 * - TIDE_ERR_NOT_FOUND, TIDE_ERR_CORRUPT: the original is missing, or is damaged or another block.
 *   These two never describe the destination, which has not been touched.
 * - TIDE_ERR_DISK_FULL: a disk is full, or the block would not leave its reserve.
 * - TIDE_ERR_IO: also if the copy is missing or differs when it is read back.
 * - TIDE_ERR_CANCELED; the others of tide_mover_verify(), of the source and of the destination. */
TIDE_CHECK_RESULT enum tide_err tide_mover_copy(struct tide_mover *mover,
                                                struct tide_block_source source,
                                                const struct tide_block_entry *block,
                                                struct tide_objects *destination,
                                                const char *new_name, struct tide_diag *diag);

/* Reads the object `name` of a store, and checks that it is an intact block. It counts towards the
 * rate. `block` is the entry that the object must match, under any name; NULL if there is none.
 *
 * Errors, with diag, which names the object: TIDE_ERR_NOT_FOUND; TIDE_ERR_CORRUPT;
 * TIDE_ERR_UNSUPPORTED, the signal or the format is unknown; TIDE_ERR_CANCELED; those of the
 * store. */
TIDE_CHECK_RESULT enum tide_err tide_mover_verify(struct tide_mover *mover,
                                                  struct tide_objects *store, const char *name,
                                                  const struct tide_block_entry *block,
                                                  struct tide_diag *diag);

/* Deletes the object of a block, and logs that with the reason, which is one word. No block of a
 * running installation is deleted in any other way. Errors: those of the store. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_block_remove(struct tide_objects *store, const char *name,
                                                  const char *reason, struct tide_diag *diag);

/* Returns whether an error of tide_mover_copy() concerns only that block, so that other blocks can
 * still be copied. */
static inline bool tide_mover_is_bad_original(enum tide_err err)
{
    return err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT;
}

/* The next two functions pace a worker that copies in the background. */

/* Records how a step of the work has ended. A failure begins a pause, which doubles from 1 s to
 * 30 s while failures follow each other. TIDE_OK ends it. */
void tide_mover_note_result(struct tide_mover *mover, enum tide_err err);
/* Returns the milliseconds until that pause is over and the rate allows a read; 0 if both hold. The
 * functions above wait for the rate by themselves, but not for the pause. */
int64_t tide_mover_delay_ms(const struct tide_mover *mover);

#endif
