/* Scenarios in which the new series of one Prometheus do not fit into memory. */
#ifndef SIM_FLOODS_H
#define SIM_FLOODS_H

void floods_flood(void);
void floods_rollout(void);
/* Its memory suffices, but it is always minutes behind, as it is during a long flood. */
void floods_late_sender(void);
/* It catches up at critical memory pressure. At high pressure its ended series are evicted. */
void floods_memory_pressure(void);

#endif
