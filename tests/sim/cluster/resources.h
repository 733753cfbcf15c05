/* The bounds of what a machine may use. */
#ifndef SIM_RESOURCES_H
#define SIM_RESOURCES_H

#include "os/os.h"

/* Checks the bounds, and raises peaks[] to the largest usage of a machine. */
void resources_check(int64_t peaks[SIM_RESOURCES]);
/* Checks that the peaks of one month are not clearly above those of the month before. */
void resources_check_growth(const int64_t before[SIM_RESOURCES],
                            const int64_t after[SIM_RESOURCES]);

#endif
