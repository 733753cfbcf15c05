/* What heads need of the chunk file: space in it, and its thread. Threads: any; the lock of a head
 * may be held, except where noted. */
#ifndef TIDE_HEAD_MMAP_CHUNK_FILE_PRIVATE_H
#define TIDE_HEAD_MMAP_CHUNK_FILE_PRIVATE_H

#include "tide/head/chunk_file.h"

#include "tide/base/slice.h"

#include <sys/queue.h>

#define TIDE__EXTENT_BYTES_MAX ((size_t)2 << 20)

/* The bytes of one write. They never change. */
struct tide__extent {
    uint8_t *memory; /* Mapped read-only, and aligned to a page. */
    uint32_t segment;
    uint32_t bytes;
    uint32_t crc;
    uint32_t chunks; /* For the head: how many slabs and chunks in it are still in use. */
};

/* Writes 1 to TIDE__EXTENT_BYTES_MAX bytes. Must be called without the lock of a head.
 * waits  Returns only when they are on the disk. So all errors are known, and their pages can be
 *        dropped at once.
 * Errors, which are logged: TIDE_ERR_DISK_FULL, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__chunk_file_write(struct tide_chunk_file *file,
                                                       struct tide_slice bytes, bool waits,
                                                       struct tide__extent *out);
/* Frees an extent that is no longer read. The thread of the file frees the disk space. */
void tide__chunk_file_release(struct tide_chunk_file *file, const struct tide__extent *extent);
/* Ends the process if an extent does not have the bytes that were written. */
void tide__extent_verify(const struct tide__extent *extent);

/* Work for the thread of the file. A zeroed task is not scheduled. */
struct tide__chunk_task {
    /* Returns false after a failure. Then all tasks pause for some seconds. */
    bool (*run)(struct tide__chunk_task *task);
    TAILQ_ENTRY(tide__chunk_task) link; /* Guarded by the lock of the file, like the next field. */
    bool is_scheduled;
};
/* Has a task run once after those that are waiting. It may schedule itself again. */
void tide__chunk_file_schedule(struct tide_chunk_file *file, struct tide__chunk_task *task);
/* Unschedules a task, and waits for it if it is running. Must be called without the lock of a
 * head. */
void tide__chunk_file_cancel(struct tide_chunk_file *file, struct tide__chunk_task *task);

#endif
