/* Tells whether other programs have disturbed a measurement on this machine. Threads: any. */
#ifndef TIDE_LOADTEST_MACHINE_H
#define TIDE_LOADTEST_MACHINE_H

/* Sums over all processors since the machine was started. */
struct tide_machine_times {
    double cpu_s, io_wait_s;
};

/* Returns the present times, or zeros if the system does not have them. */
struct tide_machine_times tide_machine_times(void);
/* Returns whether a measurement is unreliable if other programs have used so much CPU time during
 * its `seconds`. */
bool tide_machine_is_disturbed(double others_cpu_s, double seconds);

#endif
