/* What worker.c tells idle.c. */
#ifndef TIDE_BASE_IDLE_PRIVATE_H
#define TIDE_BASE_IDLE_PRIVATE_H

#include "tide/base/idle.h"

#define TIDE__IDLE_NOTE_BYTES 160

/* The part of a worker that checks use. The lock of idle.c guards all writes. */
struct tide__idle_watch {
    struct tide__idle_watch *next;
    struct tide_worker *worker;
    const char *name;
    /* The last check that the worker has passed; UINT64_MAX while it is not watched. Relaxed: it is
     * read without the lock only to skip the lock. */
    _Atomic uint64_t passed;
    char note[TIDE__IDLE_NOTE_BYTES]; /* Its last iteration for a check has left this note. */
};

void tide__idle_watch_init(struct tide__idle_watch *watch, struct tide_worker *worker);
void tide__idle_watch_add(struct tide__idle_watch *watch, const char *name);
/* Has no effect on a worker that is not watched. */
void tide__idle_watch_remove(struct tide__idle_watch *watch);

/* Calls the function of a worker once, records whether it has passed a check, and returns its
 * result. */
int64_t tide__idle_iterate(struct tide__idle_watch *watch, int64_t (*turn)(void *context),
                           void *context);

#endif
