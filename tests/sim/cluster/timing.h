/* Scenarios whose subject is a time. With real processes, a stall of the machine would decide them.
 */
#ifndef SIM_TIMING_H
#define SIM_TIMING_H

/* Queries avoid an idle ingester with a slow disk. No disk is blamed if all are slow. */
void timing_slow_disks(void);
/* While one ingester after another is restarted, no write is refused or waits for an election. */
void timing_rolling_restart(void);
/* While no replica is late, a cluster fetches a range of a block once, also through a restart. */
void timing_bucket_reads(void);

#endif
