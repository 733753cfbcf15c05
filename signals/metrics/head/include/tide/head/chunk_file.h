/* The head chunk file: a memory-mapped file into which heads move their sealed chunks, so that the
 * kernel can drop them from memory. It serves the purpose of Prometheus' chunks_head directory. All
 * heads of a process share one (tide_head_options.chunk_file).
 *
 * It holds only copies of what checkpoints and the Raft log have. So it is never synced, and has no
 * name: its space is free when the process ends, also after kill -9.
 *
 * Chunks that cannot be written stay on the heap. If chunks that were written cannot be read, or
 * have changed on the disk, the process logs an error and exits with status 1, because only a start
 * can restore them. */
#ifndef TIDE_HEAD_CHUNK_FILE_H
#define TIDE_HEAD_CHUNK_FILE_H

#include "tide/base/err.h"

#include <stdint.h>

struct tide_chunk_file;

/* Returns whether a file in dir would save memory. It does not if the file system is in memory
 * itself, or if the process has a limit on its address space, which counts mappings, too. */
bool tide_chunk_file_saves_memory(const char *dir);

/* Starts the thread that moves chunks, and installs a handler of SIGBUS. The file is created in
 * dir when it is first needed.
 * free_bytes_min  Nothing is written while the disk has less free space.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_chunk_file_open(const char *dir, uint64_t free_bytes_min,
                                                     struct tide_chunk_file **out);
/* Call it after all its heads are freed. NULL is allowed. */
void tide_chunk_file_close(struct tide_chunk_file *file);

struct tide_chunk_file_stats {
    uint64_t bytes;          /* Disk space in use. */
    uint64_t write_failures; /* Includes writes that were rejected for lack of space. */
};
/* file may be NULL. Threads: any. */
struct tide_chunk_file_stats tide_chunk_file_stats(struct tide_chunk_file *file);

#endif
