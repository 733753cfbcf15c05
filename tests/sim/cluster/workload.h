/* The threads of the clients, which write, delete and query at random until the end of the run. */
#ifndef SIM_WORKLOAD_H
#define SIM_WORKLOAD_H

#include "model.h"

/* Copies a client, writes batches that are spread over the last history_us, and starts it. */
struct client *workload_add(struct client client, int64_t history_us, int history_batches);
/* While this is on, clients neither delete nor change dashboards. It waits for those that do. */
void workload_hold_deletions(bool is_held);
/* While this is on, clients begin no request that changes anything. */
void workload_hold_changes(bool is_held);
bool workload_holds_changes(void);
/* Waits until each client that deletes has deleted something more. */
void workload_await_deletions(void);
/* Waits for the requests in progress, and checks all that each client has written, and
 * each of the seed's workloads. */
void workload_verify(void);

#endif
