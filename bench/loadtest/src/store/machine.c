#include "tide/loadtest/machine.h"

#include <stdio.h>
#include <unistd.h>

/* Other programs may have this share of the time of all processors. */
#define OTHERS_SHARE_MAX 0.15

struct tide_machine_times tide_machine_times(void)
{
    const double tick_s = 1 / (double)sysconf(_SC_CLK_TCK);
    struct tide_machine_times times = {0, 0};
    unsigned long long t[8]; /* user nice system idle iowait irq softirq steal */
    FILE *file = fopen("/proc/stat", "re");

    if (file == NULL)
        return times;
    if (fscanf(file, "cpu %llu %llu %llu %llu %llu %llu %llu %llu", &t[0], &t[1], &t[2], &t[3],
               &t[4], &t[5], &t[6], &t[7]) == 8) {
        times.cpu_s = (double)(t[0] + t[1] + t[2] + t[5] + t[6] + t[7]) * tick_s;
        times.io_wait_s = (double)t[4] * tick_s;
    }
    (void)fclose(file);
    return times;
}

bool tide_machine_is_disturbed(double others_cpu_s, double seconds)
{
    return others_cpu_s > OTHERS_SHARE_MAX * (double)sysconf(_SC_NPROCESSORS_ONLN) * seconds;
}
