/* Silences are kept by the Alertmanagers, which all tenants share. A silence belongs to the tenant
 * that its matcher for TIDE__TENANT_LABEL selects. Source: Alertmanager API v2. */
#ifndef TIDE_RULER_SILENCES_SILENCES_PRIVATE_H
#define TIDE_RULER_SILENCES_SILENCES_PRIVATE_H

#include "ruler_private.h"

#define TIDE__SILENCE_BYTES_MAX 8192u
/* For all requests to Alertmanagers that one call needs. */
#define TIDE__SILENCE_TIMEOUT_MS 20000

/* The numbers are sent between processes. */
enum tide__silence_action { TIDE__SILENCES_LIST, TIDE__SILENCE_CREATE, TIDE__SILENCE_EXPIRE };

struct tide__silence_call {
    enum tide__silence_action action;
    struct tide_slice tenant;
    struct tide_slice user;     /* Empty if there are no users. */
    struct tide_slice argument; /* The JSON of a new silence, or the id of one to expire. */
};

/* ---- alertmanager.c ---- */

/* Carries out a call with this ruler's Alertmanagers, and appends a JSON object of less than
 * TIDE_CLUSTER_RESPONSE_BYTES_MAX. Blocks. Errors with diag: TIDE_ERR_INVALID; TIDE_ERR_NOT_FOUND,
 * the tenant has no such silence; TIDE_ERR_LIMIT; TIDE_ERR_UNSUPPORTED, there is no Alertmanager;
 * TIDE_ERR_UNAVAILABLE. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__silence_execute(struct tide_ruler *ruler,
                                                      const struct tide__silence_call *call,
                                                      struct tide_buf *out, struct tide_diag *diag);

/* ---- relay.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__silence_relay_new(struct tide_ruler *ruler,
                                                        struct tide__silence_relay **out);
void tide__silence_relay_free(struct tide__silence_relay *relay); /* NULL is allowed. */

/* Is like tide__silence_execute(), but on another ruler if this process sends no alerts. */
TIDE_CHECK_RESULT enum tide_err tide__silence_relay_call(struct tide_ruler *ruler,
                                                         const struct tide__silence_call *call,
                                                         struct tide_buf *out,
                                                         struct tide_diag *diag);

struct tide__rulers_status {
    uint64_t ruler_count;                       /* Those that have responded. */
    uint64_t best_id;                           /* The ruler that reaches the most Alertmanagers. */
    struct tide__notifier_status best, highest; /* Its numbers, and the maximum of each. */
};
/* Asks all rulers about their Alertmanagers. Blocks for up to two seconds. Errors with diag: those
 * of tide_cluster_broadcast(). */
TIDE_CHECK_RESULT enum tide_err tide__rulers_status(struct tide_ruler *ruler,
                                                    struct tide__rulers_status *out,
                                                    struct tide_diag *diag);

#endif
