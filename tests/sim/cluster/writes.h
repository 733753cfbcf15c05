/* The requests with which a client changes its items. Each returns when it has been acknowledged,
 * and keeps the model up to date. A client sends one at a time. */
#ifndef SIM_WRITES_H
#define SIM_WRITES_H

#include "model.h"

/* Writes an item of each series, at a time at which the client has none. */
void writes_send_batch(struct client *client, int64_t time_ms);
/* Do the same for items with times of their own: call the first for each, and then the second. */
void writes_add_item(struct client *client, int64_t time_ms);
void writes_send_added(struct client *client);
/* Deletes items. Returns whether an earlier attempt may still take effect. */
bool writes_delete(struct client *client, const struct deletion *deletion);
/* Stores a new version of a dashboard, or deletes it. They return the same. */
bool writes_put_dashboard(struct client *client, int64_t uid);
bool writes_delete_dashboard(struct client *client, int64_t uid);

#endif
