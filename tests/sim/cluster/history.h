/* The scenarios with buckets. Each chooses a single process or a cluster, and its stores. It runs
 * random operations before and after its own event, while readers attach at random moments. */
#ifndef SIM_HISTORY_H
#define SIM_HISTORY_H

void history_ordinary(void);
void history_all_disks_lost(void);
void history_rollback(void);
void history_clone(void);
void history_recover(void);
void history_migration(void);
void history_upgrade(void);

#endif
