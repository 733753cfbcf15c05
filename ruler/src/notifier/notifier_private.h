/* Notifies Alertmanagers of alerts. Each has a thread and a list of its own, so that one that hangs
 * does not delay the others. The list has the newest state of each alert, which is sent until the
 * Alertmanager has accepted it. Source: Alertmanager API v2, POST /api/v2/alerts. */
#ifndef TIDE_RULER_NOTIFIER_NOTIFIER_PRIVATE_H
#define TIDE_RULER_NOTIFIER_NOTIFIER_PRIVATE_H

#include "config_snapshot_private.h"

#include "tide/base/hash.h"
#include "tide/codec/json.h"

/* Each Alertmanager has a thread. */
#define TIDE__ALERTMANAGERS_MAX 100u

struct tide__notifier;

/* An Alertmanager, and the settings that say how it is reached. */
struct tide__alertmanager_target {
    const char *url; /* With the path of the API. */
    struct tide_ruler_settings *settings;
    const struct tide__alertmanager_config *config; /* One of the settings. */
    size_t entry; /* So many earlier entries have the same URL. Each has a queue of its own. */
};

TIDE_CHECK_RESULT enum tide_err tide__notifier_new(struct tide__notifier **out);
/* Stops at once. What was not sent is sent again by the next ruler, after the resend delay. NULL is
 * allowed. */
void tide__notifier_free(struct tide__notifier *notifier);
/* Sets the Alertmanagers, whose URLs differ. One that was there before keeps its list. Threads: one
 * at a time. Errors: TIDE_ERR_NO_MEMORY, and some are missing. */
TIDE_CHECK_RESULT enum tide_err tide__notifier_set(struct tide__notifier *notifier,
                                                   const struct tide__alertmanager_target *targets,
                                                   size_t count);
/* Gets the Alertmanagers, those that accept alerts first, and returns their number. The URLs are in
 * arena. The caller frees the settings of each. Threads: any. */
size_t tide__notifier_targets(struct tide__notifier *notifier, struct tide_arena *arena,
                              struct tide__alertmanager_target out[TIDE__ALERTMANAGERS_MAX]);

/* Numbers of Alertmanagers. */
struct tide__notifier_status {
    uint64_t count;
    uint64_t failing;  /* Alerts wait for them, and the last request has failed. */
    uint64_t dropping; /* An alert for them was given up in the last five minutes. */
};
struct tide__notifier_status tide__notifier_status(struct tide__notifier *notifier);

/* The group that an alert is from. */
struct tide__alert_origin {
    uint64_t group;  /* Identifies it. */
    bool is_managed; /* Its alerts count against the limit of its tenant in each list. */
    uint8_t bucket;  /* The bucket of its tenant. */
};
/* Queues the state of an alert in place of an older one with this key.
 *
 * config   Its Alertmanagers are notified of the alert. NULL: all that have no
 * alert_relabel_configs of their own. Threads: any. */
void tide__notifier_add(struct tide__notifier *notifier,
                        const struct tide__alertmanager_config *config,
                        struct tide__alert_origin origin, struct tide_hash128 key,
                        struct tide_slice json);
/* Sends no more alerts of a group, because another ruler has it now. That one sends all of them
 * again. An Alertmanager that was down would otherwise receive the older state after the newer one.
 * Threads: any. */
void tide__notifier_forget(struct tide__notifier *notifier, uint64_t group);

#endif
