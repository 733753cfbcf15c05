/* All roles in one process, from opening the data directory to the last checkpoint. */
#ifndef TIDEMARK_RUN_H
#define TIDEMARK_RUN_H

#include "tide/config/config.h"

/* Work that goes on while the process serves requests. The main thread calls both functions. */
struct run_companion {
    void (*start)(void *context, uint16_t http_port);
    void (*stop)(void *context); /* Only after start, and before the process drains. */
    void *context;
};

/* Runs until SIGTERM or SIGINT, then drains: completes the requests in flight, checkpoints, closes.
 * A second signal ends at once. SIGHUP reads the configuration again by flags. Errors, before
 * anything was served: with diag, such as TIDE_ERR_BUSY when the directory or the address is in
 * use. companion may be NULL. */
TIDE_CHECK_RESULT enum tide_err run(const struct tide_config_flags *flags,
                                    const struct tide_config *config,
                                    const struct run_companion *companion, struct tide_diag *diag);

#endif
