/* For LD_PRELOAD: a disk that takes its time to sync, and now and then a long time. Most of what a
 * program does while it waits for its disk never happens on the disks that tests run on.
 *
 * If $DISK_FAULT is set, the test controls the disk instead (gray_failures.py). It is the path of a
 * symbolic link to "stalled", "failing", "stuck", "reads" or the milliseconds of a sync. */
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#define FAULT_BYTES 16

/* Returns a function of the C library, which this file replaces. */
static void *original(const char *name)
{
    void *library = dlopen("libc.so.6", RTLD_LAZY);
    void *function = library == NULL ? NULL : dlsym(library, name);

    if (function == NULL)
        abort();
    return function;
}

/* Waits while the fault is `blocking`, and gets the one after it. Returns false if the test does
 * not control the disk. */
static bool read_fault(const char *blocking, char out[FAULT_BYTES])
{
    const char *path = getenv("DISK_FAULT");

    while (path != NULL) {
        memset(out, 0, FAULT_BYTES);
        if (readlink(path, out, FAULT_BYTES - 1) < 0 || strcmp(out, blocking) != 0)
            return true;
        nanosleep(&(struct timespec){.tv_nsec = 50000000}, NULL);
    }
    return false;
}

/* 5 ms each second time, 400 ms each twentieth. */
static void wait_for_the_disk(void)
{
    static thread_local unsigned seed;
    struct timespec time;
    unsigned percent;

    if (seed == 0) {
        clock_gettime(CLOCK_MONOTONIC, &time);
        seed = (unsigned)time.tv_nsec | 1u;
    }
    percent = (unsigned)rand_r(&seed) % 100;
    time = (struct timespec){.tv_nsec = percent < 50   ? 5000000
                                        : percent < 80 ? 30000000
                                        : percent < 95 ? 120000000
                                                       : 400000000};
    nanosleep(&time, NULL);
}

static int sync_slowly(const char *name, int fd)
{
    char fault[FAULT_BYTES];
    int (*next)(int);

    if (!read_fault("stalled", fault)) {
        wait_for_the_disk();
    } else if (strcmp(fault, "failing") == 0) {
        errno = EIO;
        return -1;
    } else {
        const long ms = strtol(fault, NULL, 10);

        nanosleep(&(struct timespec){.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000}, NULL);
    }
    *(void **)&next = original(name);
    return next(fd);
}

int fsync(int fd)
{
    return sync_slowly("fsync", fd);
}

int fdatasync(int fd)
{
    return sync_slowly("fdatasync", fd);
}

/* The first of the threads that apply entries also watches the free space, so it gets stuck here.
 */
int statvfs(const char *restrict path, struct statvfs *restrict out)
{
    int (*next)(const char *, struct statvfs *);
    char fault[FAULT_BYTES];

    (void)read_fault("stuck", fault);
    *(void **)&next = original("statvfs");
    return next(path, out);
}

/* With the fault "reads", only those of blocks hang, as if they had a disk of their own. */
ssize_t pread(int fd, void *out, size_t len, off_t offset)
{
    ssize_t (*next)(int, void *, size_t, off_t);
    char name[32], path[4096] = "", fault[FAULT_BYTES];

    snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
    if (readlink(name, path, sizeof(path) - 1) > 0 && strstr(path, ".block") != NULL)
        (void)read_fault("reads", fault);
    *(void **)&next = original("pread");
    return next(fd, out, len, offset);
}
