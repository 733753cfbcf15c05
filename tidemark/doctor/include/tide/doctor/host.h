/* Identifies the machine and the file systems of this process, so that `tidemark doctor` can tell
 * which copies of the data would be lost together. Threads: any. */
#ifndef TIDE_DOCTOR_HOST_H
#define TIDE_DOCTOR_HOST_H

#include <stdint.h>

/* Two processes have the same id if they run on the same kernel, even in different containers.
 * Virtual machines on one host have different ids. An id changes when the machine starts. */
struct tide_machine_id {
    char text[17]; /* Hexadecimal digits, or "" if the kernel does not tell. */
};
struct tide_machine_id tide_machine_id(void);

struct tide_file_system {
    /* "tmpfs", "ramfs" or "overlay", whose files end with the machine or the container, or else
     * "other". It is a literal. */
    const char *type;
    uint64_t device; /* It is equal for two paths of one file system, on one machine. */
};
/* Finds the file system that has a path, or that would have it once it is created. Returns false
 * if the path cannot be examined. Blocks while the file system hangs. */
bool tide_file_system_of(const char *path, struct tide_file_system *out);

#endif
