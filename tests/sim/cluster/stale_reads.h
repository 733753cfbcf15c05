#ifndef SIM_STALE_READS_H
#define SIM_STALE_READS_H

/* The scenario in which a replica that lags serves many reads at once. */
void stale_reads_run(void);

#endif
