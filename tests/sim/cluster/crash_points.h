#ifndef SIM_CRASH_POINTS_H
#define SIM_CRASH_POINTS_H

/* The scenario in which a process crashes right after each kind of change to its directories. */
void crash_points_run(void);
/* Turns tiering on, and crashes ingesters after each kind of change that the migration makes to
 * their directories or to the bucket. Begins and ends with a stable cluster. */
void crash_points_migrate(void);

#endif
