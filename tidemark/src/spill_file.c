/* The spill file is an arena of jemalloc, which manages its space. The arena's own data
 * is resident, so that the allocator's figures can be read while the disk hangs.
 *
 * The file is mapped once, with far more address space than it will need, and an address stands for
 * the same offset for good. The arena *commits* pages before it uses them, which allocates their
 * blocks on the disk. So a full disk fails an allocation, and raises no signal. When the arena
 * *decommits* free pages, they become a hole, which reads as zeros and is never written.
 *
 * The file has no name, so a crash leaves nothing behind. It is never closed, because its memory
 * may be in use until the process exits.
 *
 * Source: jemalloc(3), "arena.<i>.extent_hooks". */
#define _GNU_SOURCE /* fallocate(), mkostemp(), sync_file_range() */
#include "spill_file.h"

#ifdef TIDE_JEMALLOC

#include "tide/base/log.h"

#include <errno.h>
#include <fcntl.h>
#include <jemalloc/jemalloc.h>
#include <linux/fs.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define NAME "spill-XXXXXX"
/* The mapping is as large as the system allows, within these bounds. */
#define MAPPING_BYTES_MAX ((size_t)1 << 42)
#define MAPPING_BYTES_MIN ((size_t)1 << 30)
#define LOG_FLUSH_MS 1000

static struct {
    char dir[4096];
    uint64_t free_bytes_min;
    atomic_int error;

    /* Held while the next three fields are set, which happens once. Only the allocator's locks are
     * taken under it. */
    pthread_mutex_t lock;
    int fd;
    uint8_t *memory;
    size_t mapping_bytes;

    pthread_mutex_t verify_lock; /* Only the locks of the log are taken under it. */
    _Atomic size_t used_bytes;   /* The part of the mapping that the arena has got. */
    atomic_uint arena;           /* 0 until the file and the arena exist. */
} file = {.lock = PTHREAD_MUTEX_INITIALIZER, .verify_lock = PTHREAD_MUTEX_INITIALIZER, .fd = -1};

/* ---- The hooks of the arena. As jemalloc wants it, true stands for a failure. ---- */

static off_t offset_of(const void *extent, size_t offset)
{
    return (off_t)((size_t)((const uint8_t *)extent - file.memory) + offset);
}

static bool leaves_reserve(size_t bytes)
{
    struct statvfs system;

    return fstatvfs(file.fd, &system) != 0 ||
           (uint64_t)system.f_bavail * system.f_frsize >= file.free_bytes_min + bytes;
}

static bool commit(extent_hooks_t *hooks, void *extent, size_t extent_bytes, size_t offset,
                   size_t bytes, unsigned arena)
{
    const int error = leaves_reserve(bytes)
                          ? posix_fallocate(file.fd, offset_of(extent, offset), (off_t)bytes)
                          : ENOSPC;

    (void)hooks, (void)extent_bytes, (void)arena;
    atomic_store(&file.error, error);
    return error != 0;
}

/* On a file system without holes, the pages stay committed, and are used again. */
static bool decommit(extent_hooks_t *hooks, void *extent, size_t extent_bytes, size_t offset,
                     size_t bytes, unsigned arena)
{
    (void)hooks, (void)extent_bytes, (void)arena;
    return fallocate(file.fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset_of(extent, offset),
                     (off_t)bytes) != 0;
}

/* Takes the next unused part of the mapping. */
static void *extend(extent_hooks_t *hooks, void *wanted, size_t bytes, size_t alignment,
                    bool *is_zeroed, bool *is_committed, unsigned arena)
{
    size_t used = atomic_load(&file.used_bytes), begin;

    if (wanted != NULL)
        return NULL;
    if (!leaves_reserve(bytes)) { /* Else each failed attempt would use up address space. */
        atomic_store(&file.error, ENOSPC);
        return NULL;
    }
    do {
        const size_t misalignment = ((uintptr_t)file.memory + used) % alignment;

        begin = misalignment == 0 ? used : used + alignment - misalignment;
        if (begin > file.mapping_bytes || bytes > file.mapping_bytes - begin)
            return NULL;
    } while (!atomic_compare_exchange_weak(&file.used_bytes, &used, begin + bytes));
    if (*is_committed && commit(hooks, file.memory + begin, bytes, 0, bytes, arena))
        return NULL;
    *is_zeroed = true;
    return file.memory + begin;
}

/* All extents are parts of one mapping, so nothing has to be done to split or merge them. */
static bool split(extent_hooks_t *hooks, void *extent, size_t bytes, size_t first_bytes,
                  size_t second_bytes, bool is_committed, unsigned arena)
{
    (void)hooks, (void)extent, (void)bytes, (void)first_bytes, (void)second_bytes;
    (void)is_committed, (void)arena;
    return false;
}

static bool merge(extent_hooks_t *hooks, void *first, size_t first_bytes, void *second,
                  size_t second_bytes, bool is_committed, unsigned arena)
{
    (void)hooks, (void)first, (void)first_bytes, (void)second, (void)second_bytes;
    (void)is_committed, (void)arena;
    return false;
}

/* ---- The file ---- */

/* Btrfs would need new blocks for each write of a page, and raise SIGBUS if it has none. */
static void disable_copy_on_write(int fd)
{
    int flags = 0;

    if (ioctl(fd, FS_IOC_GETFLAGS, &flags) != 0)
        return;
    flags |= FS_NOCOW_FL;
    (void)ioctl(fd, FS_IOC_SETFLAGS, &flags);
}

/* Returns an errno, or 0. After a failure, the next call goes on where this one has stopped. */
static int map_locked(void)
{
    char path[sizeof(file.dir) + sizeof("/" NAME)];

    if (file.fd < 0) {
        (void)snprintf(path, sizeof(path), "%s/" NAME, file.dir);
        file.fd = mkostemp(path, O_CLOEXEC);
        if (file.fd < 0)
            return errno;
        (void)unlink(path);
        disable_copy_on_write(file.fd);
    }
    for (size_t bytes = MAPPING_BYTES_MAX; file.memory == NULL; bytes /= 2) {
        void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file.fd, 0);

        if (memory == MAP_FAILED && bytes == MAPPING_BYTES_MIN)
            return errno;
        if (memory == MAP_FAILED)
            continue;
        (void)madvise(memory, bytes, MADV_DONTDUMP);
        /* Pages that were read ahead would displace those in use. */
        (void)madvise(memory, bytes, MADV_RANDOM);
        file.memory = memory;
        file.mapping_bytes = bytes;
    }
    return 0;
}

/* Calls "arena.ARENA.NAME" with a new value, which may be NULL. Returns whether that succeeded. */
static bool control_arena(unsigned arena, const char *name, void *value, size_t value_bytes)
{
    char path[64];

    (void)snprintf(path, sizeof(path), "arena.%u.%s", arena, name);
    return mallctl(path, NULL, NULL, value, value_bytes) == 0;
}

/* Hooks that an arena is created with would also provide the memory for its own data. */
static void create_locked(void)
{
    static extent_hooks_t hooks = {
        .alloc = extend, .commit = commit, .decommit = decommit, .split = split, .merge = merge};
    extent_hooks_t *wanted = &hooks;
    ssize_t never = -1;
    unsigned arena = 0;
    size_t size = sizeof(arena);
    const int error = map_locked();

    atomic_store(&file.error, error);
    if (error == 0 && mallctl("arenas.create", &arena, &size, NULL, 0) == 0 &&
        control_arena(arena, "extent_hooks", &wanted, sizeof(extent_hooks_t *)) &&
        control_arena(arena, "dirty_decay_ms", &never, sizeof(never)))
        atomic_store(&file.arena, arena);
}

bool spill_file_prepare(const char *dir, uint64_t free_bytes_min)
{
    (void)snprintf(file.dir, sizeof(file.dir), "%s", dir);
    file.free_bytes_min = free_bytes_min;
    return true;
}

void *spill_file_allocate(size_t bytes, bool is_zeroed)
{
    unsigned arena;

    if (atomic_load(&file.arena) == 0) {
        pthread_mutex_lock(&file.lock);
        if (atomic_load(&file.arena) == 0)
            create_locked();
        pthread_mutex_unlock(&file.lock);
    }
    arena = atomic_load(&file.arena);
    if (arena == 0)
        return NULL;
    /* The cache of the thread would return resident memory. */
    return mallocx(bytes,
                   MALLOCX_ARENA(arena) | MALLOCX_TCACHE_NONE | (is_zeroed ? MALLOCX_ZERO : 0));
}

bool spill_file_has(const void *memory)
{
    return (uintptr_t)memory - (uintptr_t)file.memory < file.mapping_bytes;
}

/* In the cache of the thread, the memory would be handed to whoever calls malloc() next, such as
 * OpenSSL for a key. */
void spill_file_free(void *memory)
{
    dallocx(memory, MALLOCX_TCACHE_NONE);
}

/* The kernel drops a page that it could not write, and later reads the old content. It reports that
 * to whoever waits for any part of the file, so this waits for a part that is never written. It
 * reports it only once, so the thread that learns of it keeps the lock, and stops all others. */
void spill_file_verify(void)
{
    pthread_mutex_lock(&file.verify_lock);
    if (sync_file_range(file.fd, (off_t)file.mapping_bytes, 1, SYNC_FILE_RANGE_WAIT_BEFORE) == 0 ||
        errno == ENOSYS || errno == EPERM) { /* A sandbox may lack the call. */
        pthread_mutex_unlock(&file.verify_lock);
        return;
    }
    tide_log(TIDE_LOG_ERROR, "memory",
             "failed to write the spill file; exiting, so that the next start restores the heads "
             "from checkpoints and the Raft log",
             "dir=%s", file.dir);
    tide_log_flush(LOG_FLUSH_MS);
    _exit(1);
}

void spill_file_purge(void)
{
    const unsigned arena = atomic_load(&file.arena);

    if (arena != 0)
        (void)control_arena(arena, "purge", NULL, 0);
}

bool spill_file_is_arena(unsigned arena)
{
    return arena != 0 && arena == atomic_load(&file.arena);
}

static size_t allocator_size(const char *name)
{
    size_t value = 0, size = sizeof(value);

    return mallctl(name, &value, &size, NULL, 0) == 0 ? value : 0;
}

uint64_t spill_file_bytes(void)
{
    const unsigned arena = atomic_load(&file.arena);
    uint64_t epoch = 1;
    char name[48];

    if (arena == 0)
        return 0;
    (void)mallctl("epoch", NULL, NULL, &epoch, sizeof(epoch)); /* Refreshes the figures. */
    (void)snprintf(name, sizeof(name), "stats.arenas.%u.pactive", arena);
    return (uint64_t)allocator_size(name) * allocator_size("arenas.page");
}

int spill_file_error(void)
{
    return atomic_load(&file.error);
}

#else

bool spill_file_prepare(const char *dir, uint64_t free_bytes_min)
{
    (void)dir, (void)free_bytes_min;
    return false;
}

void *spill_file_allocate(size_t bytes, bool is_zeroed)
{
    (void)bytes, (void)is_zeroed;
    return NULL;
}

uint64_t spill_file_bytes(void)
{
    return 0;
}

bool spill_file_has(const void *memory)
{
    (void)memory;
    return false;
}

void spill_file_free(void *memory)
{
    (void)memory;
}

void spill_file_verify(void)
{
}

void spill_file_purge(void)
{
}

int spill_file_error(void)
{
    return 0;
}

#endif
