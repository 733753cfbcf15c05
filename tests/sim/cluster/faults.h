/* What happens to a cluster: faults, and the commands of its operator. */
#ifndef SIM_FAULTS_H
#define SIM_FAULTS_H

#include "os/os.h"

/* Gives one ingester of a stable cluster a fault for 12 to 16 s, perhaps during an operation. The
 * cluster must serve throughout. Returns when it is stable again. */
void faults_inject_one(void);
/* Gives any machines any faults and runs operations for a time, during which the cluster need not
 * serve. Returns when it is stable again. */
void faults_inject_many(int64_t duration_us);
/* Fills the disks of all ingesters during a compaction, for a quarter of an hour. Returns when the
 * cluster is stable again. */
void faults_fill_disks(void);
/* Makes a process write its last checkpoint, and ends it during that or soon after. It is for
 * cluster_stop(). */
void faults_crash_in_checkpoint(struct sim_machine *machine);
/* Replaces an ingester with an empty machine of the same name, and waits until that is ready. */
void faults_replace(struct sim_machine *machine);
/* Splits a random shard, and waits for that. */
void faults_split(void);
/* Lets time pass quickly: all machines are suspended for minutes, and run for seconds, in turns.
 * From then on the cluster need not serve. */
void faults_pass_time(int64_t duration_us);
/* Does the same, and returns when the cluster is stable and must serve again. */
void faults_fast_forward(int64_t duration_us);
/* Gives some or all machines a fault of their requests to S3, and ends all such faults. */
void faults_disturb_s3(void);
void faults_heal_s3(void);

/* In so many percent of the seeds, lets one stall follow another until the next function is called.
 * Each stops some kinds of threads on one machine or on all, and delays one method of RPC. */
void faults_begin_stalls(int percent);
void faults_end_stalls(void);
/* Returns just before the present stall ends, or at once if there is none. */
void faults_await_end_of_stall(void);

#endif
