/* The bounds of what a machine may use. */
#ifndef SIM_RESOURCES_H
#define SIM_RESOURCES_H

#include "os/os.h"

#define RESOURCES_MONTH_DAYS 30

/* Checks the bounds, and adds the largest usage of a machine to sums[]. */
void resources_check(int64_t sums[SIM_RESOURCES]);
/* Takes the sums of the daily checks of two months, and checks that the mean of the second is not
 * clearly higher. A leak raises the mean, while a late compaction raises only the peak. */
void resources_check_growth(const int64_t before[SIM_RESOURCES],
                            const int64_t after[SIM_RESOURCES]);

#endif
