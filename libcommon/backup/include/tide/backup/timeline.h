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

struct tide_timeline_position {
    uint64_t timeline; /* Random. 0 is the first one. */
    uint64_t serial;   /* The upper half counts the backups, and the lower half is random. */
};

/* Gets the current timeline. Errors with diag: those of the KV store. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_timeline_get(const struct tide_kv *kv, uint64_t *timeline,
                                                  struct tide_diag *diag);
/* Stores a serial for a new backup, and gets its position. `previous` is the serial of the newest
 * backup of the current timeline in its place, or 0 if there is none. Errors with diag: those of
 * the KV store and of tide_random_bytes(). Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_timeline_advance(const struct tide_kv *kv, uint64_t previous,
                                                      struct tide_timeline_position *out,
                                                      struct tide_diag *diag);

#endif
