/* The limits that the system sets for this process, and how much memory it uses. */
#ifndef TIDE_BASE_MEMORY_LIMIT_H
#define TIDE_BASE_MEMORY_LIMIT_H

#include <stdint.h>

/* Returns the smallest of these limits in bytes: the machine's memory, the process's control group
 * and its parents (version 1 and 2, wherever they are mounted), and the address space. root is ""
 * or, in tests, a folder that takes the place of /. */
uint64_t tide_memory_limit(const char *root);
/* Returns the limit of the process's address space (ulimit -v, LimitAS=) in bytes, or UINT64_MAX if
 * there is none. Reserved address space counts towards it even if it is never used. */
uint64_t tide_address_space_limit(void);
/* Returns the CPU quota of the process's control group and its parents in cores, rounded up, or
 * UINT64_MAX if there is none. root is as for tide_memory_limit(). */
uint64_t tide_cpu_quota(const char *root);
/* Returns how many cores the process can keep busy: those of the machine, or its quota if that is
 * less. At least 1. */
uint32_t tide_cpu_count(void);

/* In bytes. */
struct tide_memory_use {
    uint64_t resident; /* Anonymous memory. The kernel can drop the pages of mapped files. */
    uint64_t address;  /* Address space. */
};

/* Returns what this process uses now, or zeros if that is unavailable. The first call opens a
 * file that stays open, so later calls are cheap, and also work when no descriptor is free. May be
 * called from any thread, but not by a child after fork(). Source: /proc/pid/statm in proc(5). */
struct tide_memory_use tide_memory_use(void);

#endif
