#ifndef SIM_CORRUPTION_H
#define SIM_CORRUPTION_H

/* The scenario in which a disk corrupts bytes. */
void corruption_run(void);

#endif
