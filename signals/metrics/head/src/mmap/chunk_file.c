/* The file is divided into segments, each with a read-only mapping. Extents are appended to the
 * current segment with pwrite(), never through the mapping, so a full disk is an error code and not
 * a signal. A released extent becomes a hole, and a segment without extents is used again. */
#define _GNU_SOURCE /* fallocate(), mkostemp(), sync_file_range() */
#include "chunk_file_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/idle.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_limit.h"
#include "tide/base/worker.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/vfs.h>
#include <unistd.h>

#define NAME "chunks_head-XXXXXX"
#define SEGMENT_BYTES ((size_t)32 << 20)
/* 512 GiB, with a quarter of the mappings that Linux allows a process by default. */
#define SEGMENTS_MAX 16384u
/* Extents share no block of the disk, so that each block is written once and can become a hole. */
#define BLOCK_BYTES ((size_t)4096)
#define RETRY_MS 5000
#define LOG_FLUSH_MS 1000

struct segment {
    uint8_t *memory;
    size_t taken; /* Bytes of its extents, until they are holes. */
};

struct tide_chunk_file {
    char dir[4096];
    uint64_t free_bytes_min;
    struct tide_worker *worker;

    pthread_mutex_t lock; /* Level 5 in docs/design/locks.md. Guards the fields below. */
    int fd;               /* -1 until the first write. Does not change after that. */
    struct segment *segments;
    size_t segment_count, segment_capacity;
    uint32_t current;        /* The segment to which extents are appended, … */
    size_t end;              /* … and where the next one begins in it. */
    struct tide_buf release; /* Array of struct tide__extent: those that will become holes. */
    TAILQ_HEAD(task_list, tide__chunk_task) tasks;
    struct tide__chunk_task *running;
    pthread_cond_t has_run;
    struct tide_chunk_file_stats stats;
    bool is_failing; /* The last write failed. */
};

/* ---- Chunks that are lost ---- */

[[noreturn]] static void exit_to_restore(const char *why)
{
    tide_log(TIDE_LOG_ERROR, "head",
             "failed to read a memory-mapped file; exiting, so that the next start restores the "
             "heads from checkpoints and the Raft log",
             "error=%s", why);
    tide_log_flush(LOG_FLUSH_MS);
    _exit(1);
}

/* The kernel reports a failed read of a mapped page to the thread that touched it. That thread is
 * reading a file's bytes, and is not inside the allocator or the log, so it may log. */
static void on_bus_error(int number, siginfo_t *info, void *context)
{
    (void)context;
    if (info->si_code == BUS_ADRERR)
        exit_to_restore("input/output error");
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

void tide__extent_verify(const struct tide__extent *extent)
{
    if (tide_crc32c(0, (struct tide_slice){extent->memory, extent->bytes}) != extent->crc)
        exit_to_restore("a checksum in the head chunk file does not match");
}

/* ---- Space ---- */

static size_t room_of(size_t bytes)
{
    return (bytes + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
}

static off_t offset_locked(const struct tide_chunk_file *file, const struct tide__extent *extent)
{
    return (off_t)(extent->segment * SEGMENT_BYTES) +
           (extent->memory - file->segments[extent->segment].memory);
}

/* Not every file system has O_TMPFILE. A crash before the name is removed leaves an empty file. */
static enum tide_err create_locked(struct tide_chunk_file *file, struct tide_diag *diag)
{
    char path[sizeof(file->dir) + sizeof("/" NAME)];

    (void)snprintf(path, sizeof(path), "%s/" NAME, file->dir);
    file->fd = mkostemp(path, O_CLOEXEC);
    if (file->fd < 0)
        return tide_file_failure(diag, "create", path, errno);
    (void)unlink(path);
    return TIDE_OK;
}

static enum tide_err add_segment_locked(struct tide_chunk_file *file, struct tide_diag *diag)
{
    void *memory;
    enum tide_err err = tide_mem_grow((void **)&file->segments, &file->segment_capacity,
                                      file->segment_count + 1, sizeof(*file->segments));

    if (err == TIDE_OK && file->segment_count == SEGMENTS_MAX)
        err = tide_diag_err(diag, TIDE_ERR_DISK_FULL,
                            "the file has reached its maximum size of %zu GiB",
                            SEGMENTS_MAX * SEGMENT_BYTES >> 30);
    if (err == TIDE_OK && file->fd < 0)
        err = create_locked(file, diag);
    if (err != TIDE_OK)
        return err;
    memory = mmap(NULL, SEGMENT_BYTES, PROT_READ, MAP_SHARED, file->fd,
                  (off_t)(file->segment_count * SEGMENT_BYTES));
    if (memory == MAP_FAILED)
        return tide_file_failure(diag, "map a file in", file->dir, errno);
    file->segments[file->segment_count++] = (struct segment){.memory = memory};
    return TIDE_OK;
}

/* Finds the place for an extent of extent->bytes. */
static enum tide_err take_locked(struct tide_chunk_file *file, struct tide__extent *extent,
                                 struct tide_diag *diag)
{
    const size_t room = room_of(extent->bytes);

    if (file->segment_count == 0 || room > SEGMENT_BYTES - file->end) {
        uint32_t empty = 0;

        while (empty < file->segment_count && file->segments[empty].taken > 0)
            empty++;
        if (empty == file->segment_count) {
            const enum tide_err err = add_segment_locked(file, diag);

            if (err != TIDE_OK)
                return err;
        }
        file->current = empty;
        file->end = 0;
    }
    extent->segment = file->current;
    extent->memory = file->segments[file->current].memory + file->end;
    file->end += room;
    file->segments[file->current].taken += room;
    file->stats.bytes += room;
    return TIDE_OK;
}

static void give_locked(struct tide_chunk_file *file, const struct tide__extent *extent)
{
    file->segments[extent->segment].taken -= room_of(extent->bytes);
    file->stats.bytes -= room_of(extent->bytes);
}

void tide__chunk_file_release(struct tide_chunk_file *file, const struct tide__extent *extent)
{
    pthread_mutex_lock(&file->lock);
    tide_buf_add(&file->release, extent, sizeof(*extent));
    if (file->release.failed) /* No hole, then: the space is used again with its segment. */
        give_locked(file, extent);
    pthread_mutex_unlock(&file->lock);
    tide_worker_wake(file->worker);
}

/* Frees the disk space of released extents. A file system that has no holes keeps the largest size
 * that the file ever had. */
static void punch_holes(struct tide_chunk_file *file)
{
    struct tide_buf release;

    pthread_mutex_lock(&file->lock);
    release = file->release;
    file->release = (struct tide_buf){0};
    for (size_t at = 0; at < release.len; at += sizeof(struct tide__extent)) {
        const struct tide__extent *extent = (const void *)(release.ptr + at);
        const off_t offset = offset_locked(file, extent);

        pthread_mutex_unlock(&file->lock);
        if (!tide_worker_stopping(file->worker))
            (void)fallocate(file->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset,
                            (off_t)room_of(extent->bytes));
        pthread_mutex_lock(&file->lock);
        give_locked(file, extent);
    }
    pthread_mutex_unlock(&file->lock);
    tide_buf_deinit(&release);
}

/* ---- Writing ---- */

static enum tide_err check_space(const struct tide_chunk_file *file, size_t bytes,
                                 struct tide_diag *diag)
{
    uint64_t free_bytes;
    const enum tide_err err = tide_file_free_bytes(file->dir, &free_bytes, diag);

    if (err != TIDE_OK || (free_bytes >= bytes && free_bytes - bytes >= file->free_bytes_min))
        return err;
    return tide_diag_err(diag, TIDE_ERR_DISK_FULL, "%s has %llu bytes free, and %llu are reserved",
                         file->dir, (unsigned long long)free_bytes,
                         (unsigned long long)file->free_bytes_min);
}

/* Waiting needs no fsync(), which would commit the file system's journal and delay the Raft log. */
static enum tide_err write_at(const struct tide_chunk_file *file, struct tide_slice bytes,
                              off_t offset, bool waits, struct tide_diag *diag)
{
    const unsigned completely =
        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;

    for (size_t done = 0; done < bytes.len;) {
        const ssize_t written =
            pwrite(file->fd, bytes.ptr + done, bytes.len - done, offset + (off_t)done);

        if (written > 0)
            done += (size_t)written;
        else if (written == 0 || errno != EINTR)
            return tide_file_failure(diag, "write a file in", file->dir, written < 0 ? errno : EIO);
    }
    if (waits && sync_file_range(file->fd, offset, (off_t)bytes.len, completely) != 0 &&
        errno != ENOSYS)
        return tide_file_failure(diag, "write a file in", file->dir, errno);
    return TIDE_OK;
}

/* Counts failures, and logs when they begin and end. */
static void log_write_result(struct tide_chunk_file *file, enum tide_err err,
                             const struct tide_diag *diag)
{
    bool was_failing;

    pthread_mutex_lock(&file->lock);
    was_failing = file->is_failing;
    file->is_failing = err != TIDE_OK;
    file->stats.write_failures += err != TIDE_OK;
    pthread_mutex_unlock(&file->lock);
    if (err != TIDE_OK && !was_failing)
        tide_log(TIDE_LOG_WARN, "head", "cannot write the head chunk file; chunks stay in memory",
                 "error=%s", diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    if (err == TIDE_OK && was_failing)
        tide_log(TIDE_LOG_INFO, "head", "writing to the head chunk file has resumed", NULL);
}

enum tide_err tide__chunk_file_write(struct tide_chunk_file *file, struct tide_slice bytes,
                                     bool waits, struct tide__extent *out)
{
    struct tide_diag diag = {{0}};
    off_t offset = 0;
    enum tide_err err = check_space(file, bytes.len, &diag);

    TIDE_ASSERT(bytes.len > 0 && bytes.len <= TIDE__EXTENT_BYTES_MAX);
    *out = (struct tide__extent){.bytes = (uint32_t)bytes.len, .crc = tide_crc32c(0, bytes)};
    pthread_mutex_lock(&file->lock);
    if (err == TIDE_OK)
        err = take_locked(file, out, &diag);
    if (err == TIDE_OK)
        offset = offset_locked(file, out);
    pthread_mutex_unlock(&file->lock);
    if (err == TIDE_OK) {
        err = write_at(file, bytes, offset, waits, &diag);
        if (err != TIDE_OK)
            tide__chunk_file_release(file, out);
    }
    log_write_result(file, err, &diag);
    return err;
}

/* ---- The thread ---- */

static void unschedule_locked(struct tide_chunk_file *file, struct tide__chunk_task *task)
{
    if (task->is_scheduled)
        TAILQ_REMOVE(&file->tasks, task, link);
    task->is_scheduled = false;
}

void tide__chunk_file_schedule(struct tide_chunk_file *file, struct tide__chunk_task *task)
{
    pthread_mutex_lock(&file->lock);
    if (!task->is_scheduled) {
        TAILQ_INSERT_TAIL(&file->tasks, task, link);
        task->is_scheduled = true;
        tide_worker_wake(file->worker);
    }
    pthread_mutex_unlock(&file->lock);
}

void tide__chunk_file_cancel(struct tide_chunk_file *file, struct tide__chunk_task *task)
{
    pthread_mutex_lock(&file->lock);
    while (file->running == task)
        pthread_cond_wait(&file->has_run, &file->lock);
    unschedule_locked(file, task);
    pthread_mutex_unlock(&file->lock);
}

static int64_t run_next_task(void *context)
{
    struct tide_chunk_file *file = context;
    struct tide__chunk_task *task;
    bool has_worked;

    punch_holes(file);
    pthread_mutex_lock(&file->lock);
    task = file->running = TAILQ_FIRST(&file->tasks);
    if (task != NULL)
        unschedule_locked(file, task);
    pthread_mutex_unlock(&file->lock);
    if (task == NULL)
        return TIDE_WORKER_IDLE;
    has_worked = task->run(task);
    pthread_mutex_lock(&file->lock);
    file->running = NULL;
    pthread_cond_broadcast(&file->has_run);
    pthread_mutex_unlock(&file->lock);
    if (!has_worked)
        tide_worker_sleep(file->worker, RETRY_MS);
    return 0;
}

/* ---- Opening and closing ---- */

bool tide_chunk_file_saves_memory(const char *dir)
{
    struct statfs system;

    if (statfs(dir, &system) == 0 && (system.f_type == TMPFS_MAGIC || system.f_type == RAMFS_MAGIC))
        return false;
    return tide_address_space_limit() == UINT64_MAX;
}

enum tide_err tide_chunk_file_open(const char *dir, uint64_t free_bytes_min,
                                   struct tide_chunk_file **out)
{
    struct sigaction action = {.sa_flags = SA_SIGINFO};
    struct tide_chunk_file *file = tide_mem_new(sizeof(*file));
    enum tide_err err;

    if (file == NULL)
        return TIDE_ERR_NO_MEMORY;
    (void)snprintf(file->dir, sizeof(file->dir), "%s", dir);
    file->free_bytes_min = free_bytes_min;
    file->fd = -1;
    TAILQ_INIT(&file->tasks);
    pthread_mutex_init(&file->lock, NULL);
    pthread_cond_init(&file->has_run, NULL);
    err = tide_worker_new(run_next_task, file, 1, &file->worker);
    tide_worker_watch(file->worker, "the head chunk file");
    if (err != TIDE_OK) {
        tide_chunk_file_close(file);
        return err;
    }
    action.sa_sigaction = on_bus_error;
    (void)sigaction(SIGBUS, &action, NULL);
    *out = file;
    return TIDE_OK;
}

void tide_chunk_file_close(struct tide_chunk_file *file)
{
    if (file == NULL)
        return;
    tide_worker_free(file->worker);
    TIDE_ASSERT(TAILQ_EMPTY(&file->tasks));
    for (size_t i = 0; i < file->segment_count; i++)
        (void)munmap(file->segments[i].memory, SEGMENT_BYTES);
    if (file->fd >= 0)
        (void)close(file->fd);
    tide_mem_free(file->segments);
    tide_buf_deinit(&file->release);
    pthread_cond_destroy(&file->has_run);
    pthread_mutex_destroy(&file->lock);
    tide_mem_free(file);
}

struct tide_chunk_file_stats tide_chunk_file_stats(struct tide_chunk_file *file)
{
    struct tide_chunk_file_stats stats = {0};

    if (file != NULL) {
        pthread_mutex_lock(&file->lock);
        stats = file->stats;
        pthread_mutex_unlock(&file->lock);
    }
    return stats;
}
