/* Scenarios in which clients are so busy that they meet each step of the background work. */
#ifndef SIM_BUSY_H
#define SIM_BUSY_H

/* Heads are flushed all the time. */
void busy_heads_run(void);
/* One split follows another. */
void busy_splits_run(void);
/* Series and whole heads are removed all the time, and come back with other references. */
void busy_references_run(void);

#endif
