/* Scenarios in which the new series of one Prometheus do not fit into memory. */
#ifndef SIM_FLOODS_H
#define SIM_FLOODS_H

void floods_flood(void);
void floods_rollout(void);

#endif
