/* For LD_PRELOAD: clocks that a test moves. They are ahead by the seconds that stand, as two 64-bit
 * numbers in the machine's byte order, in the file that MOVED_CLOCK names: first those of the wall
 * clock, then those of the monotonic clock, which only moves in a build with MOVED_CLOCK_WAITS. */
#define _GNU_SOURCE /* syscall(), pthread_cond_clockwait() */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

enum { WALL, MONOTONIC, CLOCKS };

static const volatile int64_t *map_seconds(void)
{
    const char *path = getenv("MOVED_CLOCK");
    const int fd = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    void *map =
        fd < 0 ? MAP_FAILED : mmap(NULL, CLOCKS * sizeof(int64_t), PROT_READ, MAP_SHARED, fd, 0);

    if (map == MAP_FAILED)
        abort();
    close(fd);
    return map;
}

static time_t seconds_ahead(int clock)
{
    static const volatile int64_t *_Atomic seconds;

    if (seconds == NULL)
        seconds = map_seconds();
    return (time_t)seconds[clock];
}

/* By the system call: an allocator asks for the time before the C library could be asked for its
 * function. */
int clock_gettime(clockid_t clock, struct timespec *time)
{
    const long result = syscall(SYS_clock_gettime, clock, time);

    if (result == 0 && clock == CLOCK_REALTIME)
        time->tv_sec += seconds_ahead(WALL);
#ifdef MOVED_CLOCK_WAITS
    if (result == 0 && clock == CLOCK_MONOTONIC)
        time->tv_sec += seconds_ahead(MONOTONIC);
#endif
    return (int)result;
}

#ifdef MOVED_CLOCK_WAITS
/* jemalloc and RocksDB take their deadlines from this. By the real clock they would have passed
 * already, and the waiting threads would spin. */
int gettimeofday(struct timeval *restrict time, void *restrict zone)
{
    const long result = syscall(SYS_gettimeofday, time, zone);

    time->tv_sec += seconds_ahead(WALL);
    return (int)result;
}

/* Time passes for the file system, too. Otherwise a block that was just put into the store would
 * look so old that it could be removed as an orphan before it is published. */
int utimensat(int dir, const char *path, const struct timespec times[2], int flags)
{
    struct timespec now[2];

    (void)clock_gettime(CLOCK_REALTIME, &now[0]);
    now[1] = now[0];
    return (int)syscall(SYS_utimensat, dir, path, times != NULL ? times : now, flags);
}

/* Waits for the moved clocks. Each wait ends after a second at the latest, as if by a signal, so
 * that threads notice when a clock has moved. */
int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *lock,
                           const struct timespec *until)
{
    /* No machine has been running for thirty years. */
    const int clock = until->tv_sec < 1000000000 ? MONOTONIC : WALL;
    const clockid_t id = clock == MONOTONIC ? CLOCK_MONOTONIC : CLOCK_REALTIME;
    struct timespec end = {until->tv_sec - seconds_ahead(clock), until->tv_nsec}, soon;
    int result;

    (void)syscall(SYS_clock_gettime, id, &soon);
    soon.tv_sec++;
    if (end.tv_sec < soon.tv_sec || (end.tv_sec == soon.tv_sec && end.tv_nsec <= soon.tv_nsec))
        return pthread_cond_clockwait(cond, lock, id, &end);
    result = pthread_cond_clockwait(cond, lock, id, &soon);
    return result == ETIMEDOUT ? 0 : result;
}
#endif
