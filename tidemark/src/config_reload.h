/* The configuration, read again while the process runs. */
#ifndef TIDE_TIDEMARK_CONFIG_RELOAD_H
#define TIDE_TIDEMARK_CONFIG_RELOAD_H

#include "process.h"

/* Reads the configuration file again and applies what may change while the process runs. Keys that
 * differ from the file at the start and need a restart are named in the log. An invalid file
 * changes nothing. The outcome is logged. Threads: any; one reload at a time. Errors with diag:
 * those of tide_config_load(). */
TIDE_CHECK_RESULT enum tide_err process_reload(struct process *process, struct tide_diag *diag);
/* The outcome of the reloads so far. Reading the file at the start counts as the first. */
struct process_reload_status {
    int64_t success_ms; /* The wall time of the last one that succeeded, to the second. */
    bool is_successful; /* The last one succeeded. */
};
struct process_reload_status process_reload_status(void); /* Threads: any. */
/* Exposes whether the last reload worked. */
void process_reload_metrics_register(void);

#endif
