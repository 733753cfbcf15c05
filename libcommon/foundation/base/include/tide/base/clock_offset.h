/* System tests choose the time of day, because blocks are cut at fixed hours. They set the
 * environment variable TIDEMARK_TEST_CLOCK_OFFSET_S to a number of seconds, and the wall clock of
 * clock.h is then ahead of the kernel's by so much. Other libraries keep the kernel's clock. */
#ifndef TIDE_BASE_CLOCK_OFFSET_H
#define TIDE_BASE_CLOCK_OFFSET_H

#include <stdint.h>
#include <time.h>

/* Converts a time of the kernel, such as that of a file, so that it can be compared with
 * tide_clock_wall_ms(). Threads: any. */
int64_t tide_clock_wall_ms_of(struct timespec kernel_time);

#endif
