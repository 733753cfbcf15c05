/* A temporary directory that is removed however this process ends, also by SIGKILL. */
#ifndef TIDE_CAPACITY_WORKSPACE_PRIVATE_H
#define TIDE_CAPACITY_WORKSPACE_PRIVATE_H

#include "tide/base/err.h"

#include <sys/types.h>

#define WORKSPACE_PATH_BYTES 1024

struct workspace {
    char path[WORKSPACE_PATH_BYTES]; /* Only its owner can read it. */
    bool is_in_memory;               /* It is on a tmpfs. */
    pid_t cleaner;                   /* The process that removes it. */
    /* The cleaner waits until nobody has this end of a pipe any more. Child processes inherit it,
     * so the directory is not removed while one of them still writes there. */
    int lifeline;
};

/* Creates the directory below `parent`. It forks, so no other thread may run.
 * Errors, with diag: those of tide_file_failure(); TIDE_ERR_INVALID, the path is too long. */
TIDE_CHECK_RESULT enum tide_err tide__workspace_open(const char *parent, struct workspace *out,
                                                     struct tide_diag *diag);
/* Waits until the directory is removed. All other child processes must have ended. */
void tide__workspace_close(struct workspace *workspace);

/* Checks that the machine has so much more room, beyond a reserve for its other programs.
 * Errors, with diag: TIDE_ERR_LIMIT; those of tide_file_free_bytes(). */
TIDE_CHECK_RESULT enum tide_err tide__workspace_check_room(const struct workspace *workspace,
                                                           double memory_bytes, double disk_bytes,
                                                           struct tide_diag *diag);

/* Removes a directory with all that is in it, as far as it can. It follows no links. */
void tide__remove_tree(const char *path);
/* Returns the size of all files below a directory. Those that vanish meanwhile are left out. */
double tide__tree_bytes(const char *path);

#endif
