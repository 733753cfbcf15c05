/* Notes which functions the seeds enter, without an instrumented build. Each function begins with a
 * breakpoint, which is removed when it is first reached, so the runs stay the same. The script
 * scripts/sim_coverage.py provides the addresses, and reports the result. */
#ifndef SIM_COVERAGE_H
#define SIM_COVERAGE_H

/* Maps a file with two 64-bit numbers for each function: its address, in rising order, and whether
 * it was entered. The processes of all seeds share the mapping. Returns false if that fails, or if
 * the processor is not an amd64. */
bool coverage_open(const char *path);
/* Sets the breakpoints in this process, if a file is open. */
void coverage_begin(void);

#endif
