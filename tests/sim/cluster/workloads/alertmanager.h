/* The Alertmanager of the workload `alerts`. It notes the alerts that the original installation
 * sends, and fails some of these requests. It also keeps a silence. */
#ifndef SIM_ALERTMANAGER_H
#define SIM_ALERTMANAGER_H

#include "../protocols.h"

#define ALERTMANAGER_URL "http://alertmanager:9093"

/* Starts it. `receive` gets each alert in the form of Alertmanager's API v2, and must not wait. */
void alertmanager_start(void (*receive)(const json_t *alert, bool is_firing));
/* Returns a time of that API in Unix milliseconds. */
int64_t alertmanager_time_ms(const json_t *time);

#endif
