/* Runs discovery on a script, without threads and sockets.
 *
 * A script has sections, between which there is a line "====". The first is the YAML of a job's
 * discovery. Each further one is the input of one refresh, for the providers in turn. It is a file,
 * a DNS response, or the bodies of HTTP responses, between which there is a line "----". A
 * response such as "HTTP 429" has that status, and "CUT" is a connection that fails. */
#ifndef TIDE_DISCOVERY_SUPPORT_SCRIPT_H
#define TIDE_DISCOVERY_SUPPORT_SCRIPT_H

#include "tide/discovery/discovery.h"

/* Zero it at first. It must not move afterwards. */
struct script {
    struct tide_arena *arena;
    struct tide_sd_configs configs;
    struct tide_discovery *discovery;
    struct tide_slice refreshes; /* The sections after the first. */
    struct tide_slice input;     /* What the current refresh has not read yet. */
    struct tide_diag failure; /* This is from the first refresh that has failed in the last run. */
    char urls[2048];          /* The first requests have their URLs here, each on a line. */
};

/* Reads the configuration. Borrows the text. Errors: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
enum tide_err script_open(struct script *script, struct tide_slice text);
/* Runs all refreshes. Errors: TIDE_ERR_NO_MEMORY, a provider cannot be started. */
enum tide_err script_run(struct script *script);
/* Frees everything, also after an error. */
void script_close(struct script *script);

#endif
