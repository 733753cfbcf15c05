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
/* Replaces an ingester with an empty machine of the same name, and waits until that is ready. */
void faults_replace(struct sim_machine *machine);
/* Splits a random shard, and waits for that. */
void faults_split(void);
/* Lets time pass quickly: all machines are suspended for minutes, and run for seconds, in turns. */
void faults_fast_forward(int64_t duration_us);

#endif
