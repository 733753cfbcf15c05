/* Notices that an installation has been rolled back, so that it does not take the backups that were
 * made since for its own, and prune them.
 *
 * Each backup gets a serial number, which the installation stores in its KV store before the backup
 * is written. So it knows the serial of every backup in its own past. If a place has one that it
 * does not know, another copy of it has made that backup, which may have data that it lacks. It
 * then begins a new timeline, as PostgreSQL does after a recovery, and counts as another
 * installation from then on. */
#ifndef TIDE_BACKUP_TIMELINE_H
#define TIDE_BACKUP_TIMELINE_H

#include "tide/signal/kv.h"

/* The number of serials that an installation remembers. It takes older ones for its own. */
#define TIDE_TIMELINE_SERIALS_MAX 1024u

/* What an installation knows of its backups. The functions may be called on any thread. */
struct tide_timeline {
    uint64_t id; /* Random. 0 is the first timeline. */
    /* Ascending. The upper half of each counts the backups, and the lower half is random. */
    uint64_t serials[TIDE_TIMELINE_SERIALS_MAX];
    size_t count;
};

/* Returns whether a backup is in the past of the timeline. Those of 0.2.0, whose serial is 0, count
 * as that. */
bool tide_timeline_has(const struct tide_timeline *timeline, uint64_t serial);

/* Gets the current timeline. Errors with diag: those of the KV store. */
TIDE_CHECK_RESULT enum tide_err
tide_timeline_get(const struct tide_kv *kv, struct tide_timeline *out, struct tide_diag *diag);
/* Stores a serial for a new backup, and gets the timeline that ends with it. `previous` is the
 * serial of the installation's newest backup in the same place, or 0 if there is none. Errors with
 * diag: those of the KV store and of tide_random_bytes(). */
TIDE_CHECK_RESULT enum tide_err tide_timeline_advance(const struct tide_kv *kv, uint64_t previous,
                                                      struct tide_timeline *out,
                                                      struct tide_diag *diag);

/* Append and read a message backup.Timeline. Errors: TIDE_ERR_CORRUPT; TIDE_ERR_NO_MEMORY. */
void tide_timeline_write(const struct tide_timeline *timeline, struct tide_buf *out);
TIDE_CHECK_RESULT enum tide_err tide_timeline_read(struct tide_slice bytes,
                                                   struct tide_timeline *out);

#endif
