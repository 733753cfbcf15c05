#ifndef SIM_CRASH_POINTS_H
#define SIM_CRASH_POINTS_H

/* The scenario in which a process crashes right after each kind of change to its directories. */
void crash_points_run(void);

#endif
