/* Notes which probes of the program (tide/base/code_probe.h) the seeds reach. */
#ifndef SIM_PROBES_H
#define SIM_PROBES_H

/* Makes all seeds that start from now on append to a file: one line with the name of each probe
 * that they reach. So several runs can add to the same file. Returns false, with errno set, if it
 * cannot be opened. The schedule of a seed does not change. */
bool probes_record(const char *path);
/* Prints each probe with the number of seeds that have reached it according to such a file. Returns
 * whether all were reached. */
bool probes_report(const char *path);

#endif
