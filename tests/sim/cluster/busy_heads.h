#ifndef SIM_BUSY_HEADS_H
#define SIM_BUSY_HEADS_H

/* The scenario in which everything happens to a few heads at once. */
void busy_heads_run(void);

#endif
