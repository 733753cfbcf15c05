/* Finds the Alertmanagers of the configuration, and passes their URLs to the notifier.
 * Source: Prometheus documentation, "Configuration", alertmanager_config. */
#ifndef TIDE_RULER_NOTIFIER_DISCOVERY_PRIVATE_H
#define TIDE_RULER_NOTIFIER_DISCOVERY_PRIVATE_H

#include "notifier_private.h"

struct tide__discovery;

/* The notifier is borrowed until free. Its Alertmanagers are set by this alone. */
TIDE_CHECK_RESULT enum tide_err tide__discovery_new(struct tide__notifier *notifier,
                                                    struct tide__discovery **out);
void tide__discovery_free(struct tide__discovery *discovery); /* NULL is allowed. */
/* Applies new settings. Addresses that were looked up before stay until they are looked up again.
 * Errors: TIDE_ERR_NO_MEMORY, and some Alertmanagers are missing. */
TIDE_CHECK_RESULT enum tide_err tide__discovery_apply_config(struct tide__discovery *discovery,
                                                             struct tide_ruler_settings *settings);
/* Appends the fields activeAlertmanagers and droppedAlertmanagers. Threads: any. */
void tide__discovery_write_json(struct tide__discovery *discovery, struct tide_json *json);

#endif
